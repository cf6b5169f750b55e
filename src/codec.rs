//! The binary format: compact, canonical, and safe to read from untrusted peers.
//!
//! ```
//! use rejoin::codec::Limits;
//! use rejoin::{Causal, Codec, Delta, OrSet, Replica};
//!
//! let mut shop = Replica::<OrSet<String>>::new();
//! let delta = shop.edit(|set| set.insert("milk".into())).delta;
//!
//! let bytes = delta.encode(); // no feature is needed, nor std
//! let mut elsewhere = Replica::<OrSet<String>>::new();
//! elsewhere.apply(Delta::decode(&bytes)?);
//!
//! assert_eq!(shop.state().encode(), elsewhere.state().encode()); // equal states are equal bytes,
//! assert_eq!(shop.state().digest(), elsewhere.state().digest()); // and have one digest
//!
//! let mut limits = Limits::default(); // for untrusted bytes
//! limits.bytes = 1 << 20;
//! assert!(Causal::<OrSet<String>>::decode_within(&bytes, &limits).is_err()); // it is a delta
//! # Ok::<(), rejoin::codec::DecodeError>(())
//! ```
//!
//! | trait | use |
//! |---|---|
//! | [`Codec`] | `encode`, `decode`, `encode_to`, `decode_from`, `encoded_len`, `digest` |
//! | [`Element`] | keys and values of your own types; [`element!`](crate::element) implements it |
//! | [`Columns`] | stores; `#[derive(Codec)]` inside [`record!`](crate::record) implements it for records |
//! | [`Pack`] | stores that a large map keeps as bytes, in a [`Packed`] or a [`PackedMap`] |
//!
//! The [guide](crate::guide::format) describes the format.
//!
//! # Choosing between this format and serde
//!
//! This format is smaller and faster, has one form for each value, is validated against malformed
//! and hostile input, and later versions will read it. Use serde if something else determines the
//! format, such as JSON for a browser, or a document that contains a state.

mod arranged;
mod bit_packing;
mod boxed;
mod causality;
pub(crate) mod collection;
mod columns;
mod copy;
#[doc(hidden)]
pub mod declared;
pub(crate) mod described;
pub(crate) mod digest;
mod element;
mod error;
mod event;
mod fact_list;
mod facts;
mod head;
mod input;
pub(crate) mod name_table;
mod number;
mod output;
mod pack;
#[cfg(feature = "std")]
mod packed;
#[cfg(feature = "std")]
mod packed_map;
#[doc(hidden)]
pub mod places;
mod plain;
#[doc(hidden)]
pub mod range;
#[doc(hidden)]
pub mod record;
mod roots;
#[cfg_attr(not(feature = "std"), allow(dead_code, reason = "only packed values have rows"))]
mod rows;
mod seq;
pub(crate) mod shape;
pub(crate) mod text_keys;
mod time;
#[doc(hidden)]
pub mod variants;

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::kernel::MAX_DEPTH;

pub use columns::Columns;
#[doc(hidden)]
pub use copy::append;
pub use element::Element;
pub use error::{DecodeError, DecodeErrorKind};
#[doc(hidden)]
pub use fact_list::FactList;
#[doc(hidden)]
pub use facts::{FactReader, FactWriter};
pub use input::Input;
pub use output::Output;
#[cfg(feature = "std")]
pub use packed::{Pack, Packed};
#[cfg(feature = "std")]
pub use packed_map::{PackedKey, PackedMap, PackedValue};
#[doc(hidden)]
pub use rows::{RowReader, RowWriter};
pub use shape::Shape;

/// The number of elements in a block of a column. Readers and writers buffer one block at a time.
pub(crate) const BLOCK: usize = 1 << 10;

/// A short-lived list, which needs no heap for a delta of one change.
type Few<T> = SmallVec<T, 2>;

#[doc(hidden)]
#[inline]
pub fn few<T>(items: impl ExactSizeIterator<Item = T>) -> Few<T> {
    // Each field of each record gets a copy of this function. `collect` would add a dozen others to each copy.
    let mut few = Few::with_capacity(items.len());
    for item in items {
        few.push(item);
    }
    few
}

/// The kind of an encoded value.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[repr(u8)]
pub enum Kind {
    // These numbers are a part of the format, so none of them may ever change.
    /// A plain value.
    Value = 0,
    /// A causal state.
    State = 1,
    /// A delta of a causal state.
    Delta = 2,
    /// A causal state with settled events.
    Settled = 3,
    /// A delta of a causal state with events that remove settled facts.
    Sweeping = 4,
    /// A delta of a causal state with a single event.
    Event = 5,
}

/// The limits of a reader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The maximum number of bytes.
    pub bytes: u64,
    /// The maximum number of elements in collections.
    pub elements: u64,
    /// The maximum number of replicas in one version.
    pub replicas: usize,
    /// The maximum nesting depth of records, keys and values: 64, which is also the limit for the
    /// writes of a [`Replica`](crate::Replica).
    pub depth: u32,
    /// The bytes of memory for decoded values, beside 256 for each byte of input.
    ///
    /// Values can be larger than their encoding: a `None` takes a bit, and as much memory as a
    /// `Some`. Many wide records with few fields in use need more than 256 times their bytes.
    pub memory: u64,
}

impl Limits {
    const DEFAULT: Self =
        Limits { bytes: u64::MAX, elements: u64::MAX, replicas: 1 << 20, depth: MAX_DEPTH, memory: 16 << 20 };
}

impl Default for Limits {
    fn default() -> Self {
        Limits::DEFAULT
    }
}

/// The resources that decoding some bytes takes.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    pub bytes: u64,
    /// The nested levels of records, keys and values.
    pub depth: u32,
}

/// A value that can be encoded and decoded: a state, a delta, a version or a plain value.
///
/// Every [`Element`] is one, so implement that trait for your own keys and values, and not this
/// one.
///
/// See [the module](self) for an example.
pub trait Codec: Sized {
    /// The kinds that values of this type can have.
    #[doc(hidden)]
    const KINDS: &'static [Kind];

    /// Returns the kind of this value: one of [`KINDS`](Self::KINDS).
    #[doc(hidden)]
    fn kind(&self) -> Kind {
        Self::KINDS[0]
    }

    /// Describes the type.
    #[doc(hidden)]
    fn shape(shape: &mut Shape);

    /// Writes everything after the head.
    #[doc(hidden)]
    fn write_body(&self, out: &mut Output<'_>);

    /// Reads everything after the head.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write_body` writes.
    #[doc(hidden)]
    fn read_body(kind: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError>;

    /// Encodes the value.
    fn encode(&self) -> Vec<u8> {
        // Enough for a delta with one change.
        let mut bytes = Vec::with_capacity(96);
        self.encode_into(&mut bytes);
        bytes
    }

    /// Encodes the value, and appends it to `bytes`.
    fn encode_into(&self, bytes: &mut Vec<u8>) {
        // The output continues in the same buffer, so the earlier bytes are not copied.
        let mut out = Output::after(core::mem::take(bytes));
        self.write_all(&mut out);
        *bytes = out.finish();
    }

    /// Writes the head and the body.
    #[doc(hidden)]
    fn write_all(&self, out: &mut Output<'_>) {
        head::write::<Self>(self.kind(), out);
        self.write_body(out);
    }

    /// Reads the head and the body.
    #[doc(hidden)]
    fn read_all(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let kind = head::read::<Self>(input)?;
        // Taking the value out of the result would copy it.
        let value = Self::read_body(kind, input);
        if value.is_ok() && !input.is_at_end() {
            return Err(input.error(DecodeErrorKind::Trailing));
        }
        value
    }

    /// Writes the kind and the body, as a part of something that names the type.
    #[doc(hidden)]
    fn write_part(&self, out: &mut Output<'_>) {
        out.put(&[self.kind() as u8]);
        self.write_body(out);
    }

    #[doc(hidden)]
    fn read_part(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        // The surrounding bytes name the type, and not which of its kinds this is.
        let kind = input.byte()?;
        let known = Self::KINDS.iter().copied().find(|known| *known as u8 == kind);
        let kind = input.ok(known, DecodeErrorKind::Kind(kind))?;
        Self::read_body(kind, input)
    }

    /// Decodes a value from all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if they are not what `encode` returns.
    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_within(bytes, &Limits::DEFAULT)
    }

    /// Returns a hash of the encoded value, which is the same for equal values everywhere:
    /// `SipHash-2-4` with a key of zeroes and a result of 128 bits.
    ///
    /// It distinguishes the values of honest replicas. An attacker can find two values with the
    /// same digest.
    fn digest(&self) -> u128 {
        let mut digest = digest::Digest::new();
        self.write_by(&mut |bytes| digest.write(bytes));
        digest.finish()
    }

    /// Returns the length of the encoded value, for example to write a frame around it. It takes
    /// the time of encoding, and no memory.
    fn encoded_len(&self) -> u64 {
        self.size().bytes
    }

    /// Returns the length, and the number of nested levels.
    #[doc(hidden)]
    fn size(&self) -> Size {
        let mut bytes = 0;
        let depth = self.write_by(&mut |more| bytes += more.len() as u64);
        Size { bytes, depth }
    }

    /// Passes the bytes on while they are written, and returns the number of nested levels.
    #[doc(hidden)]
    fn write_by(&self, write: &mut dyn FnMut(&[u8])) -> u32 {
        let mut drain = output::Drain(write);
        let mut out = Output::draining(&mut drain);
        self.write_all(&mut out);
        let depth = out.deepest();
        out.finish();
        depth
    }

    /// Writes the encoded value piece by piece, without holding all of it in memory.
    ///
    /// # Errors
    ///
    /// The first error of `writer`.
    #[cfg(feature = "std")]
    fn encode_to(&self, mut writer: impl std::io::Write) -> std::io::Result<()> {
        let mut result = Ok(());
        self.write_by(&mut |bytes| {
            // Encoding cannot be stopped, so after an error the rest is dropped.
            if result.is_ok() {
                result = writer.write_all(bytes);
            }
        });
        result
    }

    /// Reads a value piece by piece, up to the end, without holding all of its bytes in memory.
    ///
    /// # Errors
    ///
    /// The first error of `reader`; or a [`DecodeError`], as the source of an error of the kind
    /// [`InvalidData`](std::io::ErrorKind::InvalidData).
    #[cfg(feature = "std")]
    fn decode_from(mut reader: impl std::io::Read, limits: &Limits) -> std::io::Result<Self> {
        let mut result = Ok(());
        let value = Self::decode_by(
            &mut |bytes| {
                use std::io::Read;
                // After an error nothing more is read. The value then ends too early, and the error
                // of the reader is returned in place of that.
                if result.is_ok() {
                    result = reader.by_ref().take(input::CHUNK as u64).read_to_end(bytes).map(drop);
                }
            },
            limits,
        );
        result?;
        value.map_err(|error| std::io::Error::new(std::io::ErrorKind::InvalidData, error))
    }

    /// Like `decode_from`, without `std`: `more` appends some bytes, or none at the end.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `encode` returns, or exceed the limits.
    fn decode_by(more: &mut dyn FnMut(&mut Vec<u8>), limits: &Limits) -> Result<Self, DecodeError> {
        Self::read_all(&mut Input::from(more, limits))
    }

    /// Decodes a value from all of `bytes`, within limits.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if they are not what `encode` returns, or exceed the limits.
    fn decode_within(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        Self::read_all(&mut Input::of(bytes, limits))
    }
}

impl<T: Element> Codec for T {
    const KINDS: &'static [Kind] = &[Kind::Value];

    fn shape(shape: &mut Shape) {
        T::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        self.write(out);
    }

    fn read_body(_: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Self::read(input)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_sizes_are_those_of_the_documented_format() {
        assert_eq!(super::BLOCK, 1_024, "the format's");
        assert_eq!((super::input::CHUNK, super::output::ENOUGH), (32_768, 32_768));
    }
}
