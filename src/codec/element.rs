//! Elements: the keys and values of stores.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use uuid::Uuid;

use super::bit_packing::{self, MIN_WIDTH};
use super::{DecodeError, DecodeErrorKind, Input, Output, Shape, shape, text_keys};
use crate::types::Total;

/// A key or value that can be encoded.
///
/// For your own enums and structs, [`element!`](crate::element) writes the implementation:
///
/// ```
/// use rejoin::{Causal, Codec, OrSet, Replica, element};
///
/// element! {
///     #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
///     enum Color {
///         Red = 0,
///         Blue = 1,
///     }
/// }
///
/// let mut colors = Replica::<OrSet<Color>>::new();
/// colors.edit(|set| set.insert(Color::Blue));
/// let bytes = colors.state().encode();
/// assert_eq!(&Causal::decode(&bytes).unwrap(), colors.state());
/// ```
///
/// For all other types, implement the first three methods. `read` must read everything that `write`
/// writes, and each value must have one form: `write` must reproduce the bytes that `read` accepts.
/// If `read` allocates memory outside of `Self`, it charges for it first, with [`Input::room`].
///
/// ```
/// use rejoin::codec::{DecodeError, Element, Input, Output, Shape, DecodeErrorKind};
///
/// /// A percentage.
/// #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
/// struct Percent(u8);
///
/// impl Element for Percent {
///     fn shape(shape: &mut Shape) {
///         shape.name("Percent");
///     }
///
///     fn write(&self, out: &mut Output<'_>) {
///         out.put(&[self.0]);
///     }
///
///     fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
///         match input.byte()? {
///             percent @ 0..=100 => Ok(Percent(percent)),
///             _ => Err(input.error(DecodeErrorKind::Value("a percentage"))),
///         }
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no binary format",
    label = "`{Self}` cannot be encoded",
    note = "for keys and values of a type of your own, declare the type inside `rejoin::element!`",
    note = "`&str` can be encoded but not decoded: write `String`"
)]
pub trait Element: Sized {
    /// False if values take no bytes, like `()`. This is a property of the description, so a
    /// `Box<()>` has it too.
    #[doc(hidden)]
    const HAS_BYTES: bool = size_of::<Self>() > 0;

    /// Describes the type, so that bytes of another type are refused. Give your type a
    /// [name](Shape::name): types with the same description must have the same bytes and the same
    /// order, also as keys and in columns.
    fn shape(shape: &mut Shape);

    /// Writes the value.
    fn write(&self, out: &mut Output<'_>);

    /// Reads a value.
    ///
    /// # Errors
    ///
    /// [`Input::error`] if the bytes are not what `write` writes.
    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError>;

    /// Writes a key that comes after `previous`, so a common part can be left out.
    fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
        let _ = previous;
        self.write(out);
    }

    /// Reads a key that comes after `previous`. The caller checks the order.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let _ = previous;
        Self::read(input)
    }

    /// Writes a block of the keys of a large state. Returns false, and writes nothing, if the type has no form for that.
    #[doc(hidden)]
    fn write_packed_keys(_: &mut dyn Iterator<Item = &Self>, _: &mut Output<'_>) -> bool {
        false
    }

    /// Reads such a block; nothing if the type has no form for it. The caller checks the order.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    #[doc(hidden)]
    fn read_packed_keys(_: usize, _: &mut Input<'_>) -> Result<Vec<Self>, DecodeError> {
        Ok(Vec::new())
    }

    /// Writes many values.
    fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>)
    where
        Self: 'a,
    {
        values.for_each(|value| value.write(out));
    }

    /// Reads `n` values, and passes them on one by one.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        (0..n).try_for_each(|_| Self::read(input).map(&mut *take))
    }
}

impl Element for () {
    fn shape(shape: &mut Shape) {
        shape.code(shape::UNIT);
    }

    fn write(&self, _: &mut Output<'_>) {}

    fn read(_: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(())
    }
}

/// A single value takes a byte; in a column, a bit.
impl Element for bool {
    fn shape(shape: &mut Shape) {
        shape.code(shape::BOOL);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.put(&[u8::from(*self)]);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        match input.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(input.error(DecodeErrorKind::Value("false or true"))),
        }
    }

    fn write_column<'a>(mut values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>) {
        while let Some(first) = values.next() {
            let others = (1..8).zip(values.by_ref());
            out.put(&[others.fold(u8::from(*first), |bits, (at, value)| bits | u8::from(*value) << at)]);
        }
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        for first in (0..n).step_by(8) {
            let (bits, len) = (input.byte()?, 8.min(n - first));
            // Other bits after the last value would be a second form.
            input.check(len == 8 || bits >> len == 0, DecodeErrorKind::Value("false or true"))?;
            (0..len).for_each(|at| take(bits >> at & 1 == 1));
        }
        Ok(())
    }
}

impl Element for u8 {
    fn shape(shape: &mut Shape) {
        shape.code(shape::U8);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.put(&[*self]);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.byte()
    }
}

/// Numbers. A key is written as its difference to the previous key, minus one. Long columns are
/// [bit-packed](bit_packing), unless the numbers have 128 bits.
macro_rules! integers {
    ($($int:ident $code:ident $method:ident $wide:ty;)+) => {
        $(
            #[allow(
                clippy::cast_lossless,
                clippy::cast_possible_truncation,
                clippy::cast_possible_wrap,
                clippy::cast_sign_loss,
                reason = "a long column has the bits of each number in an `i64`, and its reader checks them"
            )]
            impl Element for $int {
                fn shape(shape: &mut Shape) {
                    shape.code(shape::$code);
                }

                fn write(&self, out: &mut Output<'_>) {
                    out.$method(*self);
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    input.$method()
                }

                fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
                    match previous {
                        // Keys ascend, so the difference is never 0.
                        Some(previous) => out.number(self.abs_diff(*previous) - 1),
                        None => self.write(out),
                    }
                }

                fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    let Some(previous) = previous else { return Self::read(input) };
                    let more: $wide = input.number()?;
                    let key = more.checked_add(1).and_then(|more| integers!(@add $method previous more));
                    input.ok(key, DecodeErrorKind::Number)
                }

                fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>) {
                    if Self::BITS > 64 || !out.packs(values.clone()) {
                        return values.for_each(|value| value.write(out));
                    }
                    let mut numbers = Vec::with_capacity(values.size_hint().0);
                    values.for_each(|value| numbers.push(*value as i64));
                    bit_packing::write(&numbers, MIN_WIDTH, out);
                }

                fn read_column(
                    n: usize,
                    input: &mut Input<'_>,
                    take: &mut dyn FnMut(Self),
                ) -> Result<(), DecodeError> {
                    if Self::BITS > 64 || !input.is_packed(n) {
                        return (0..n).try_for_each(|_| Self::read(input).map(&mut *take));
                    }
                    for number in bit_packing::read(n, MIN_WIDTH, input)? {
                        input.check(number as Self as i64 == number, DecodeErrorKind::Number)?;
                        take(number as Self);
                    }
                    Ok(())
                }
            }
        )+
    };
    (@add number $previous:ident $more:ident) => { $previous.checked_add($more) };
    (@add signed $previous:ident $more:ident) => { $previous.checked_add_unsigned($more) };
}

integers! {
    u16 U16 number u16;
    u32 U32 number u32;
    u64 U64 number u64;
    u128 U128 number u128;
    i8 I8 signed u8;
    i16 I16 signed u16;
    i32 I32 signed u32;
    i64 I64 signed u64;
    i128 I128 signed u128;
}

/// Floats, written in the total order of their bits. So each of them has one form, including each
/// `NaN`.
macro_rules! floats {
    ($($float:ident $code:ident $bits:ty, $signed:ty;)+) => {
        $(
            impl Element for $float {
                fn shape(shape: &mut Shape) {
                    shape.code(shape::$code);
                }

                fn write(&self, out: &mut Output<'_>) {
                    // All bits of a negative float are inverted, and only the sign of others. So
                    // the bytes have the order of the floats.
                    let bits = self.to_bits();
                    let mask = (bits.cast_signed() >> (<$bits>::BITS - 1)).cast_unsigned() | 1 << (<$bits>::BITS - 1);
                    out.put(&(bits ^ mask).to_be_bytes());
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    let bits = <$bits>::from_be_bytes(input.array()?);
                    let mask = (!bits.cast_signed() >> (<$bits>::BITS - 1)).cast_unsigned() | 1 << (<$bits>::BITS - 1);
                    Ok($float::from_bits(bits ^ mask))
                }
            }

            /// Written as its float.
            impl Element for Total<$float> {
                fn shape(shape: &mut Shape) {
                    $float::shape(shape);
                }

                fn write(&self, out: &mut Output<'_>) {
                    self.get().write(out);
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    let float = $float::read(input)?;
                    let total = Total::new(float);
                    // `Total::new` replaces -0.0 and most kinds of `NaN`, which would be second
                    // forms here.
                    let has_one_form = total.get().to_bits() == float.to_bits();
                    input.check(has_one_form, DecodeErrorKind::Value("the one form of 0 or `NaN`"))?;
                    Ok(total)
                }
            }
        )+
    };
}

floats! {
    f32 F32 u32, i32;
    f64 F64 u64, i64;
}

impl Element for char {
    fn shape(shape: &mut Shape) {
        shape.code(shape::CHAR);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.number(u32::from(*self));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let code: u32 = input.number()?;
        input.ok(char::from_u32(code), DecodeErrorKind::Value("a character"))
    }
}

/// Texts. [Keys](text_keys) share their prefixes.
macro_rules! texts {
    ($($text:ty),+) => {
        $(
            impl Element for $text {
                fn shape(shape: &mut Shape) {
                    shape.code(shape::STRING);
                }

                fn write(&self, out: &mut Output<'_>) {
                    write_text(self, out);
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    read_text(input).map(Into::into)
                }

                fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
                    match previous {
                        Some(previous) => text_keys::write_after(self.as_bytes(), previous.as_bytes(), out),
                        None => self.write(out),
                    }
                }

                fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    match previous {
                        Some(previous) => text_keys::read_after(previous.as_bytes(), input).map(Into::into),
                        None => Self::read(input),
                    }
                }

                fn write_packed_keys(keys: &mut dyn Iterator<Item = &Self>, out: &mut Output<'_>) -> bool {
                    text_keys::write_packed(&mut keys.map(|key| key.as_bytes()), out);
                    true
                }

                fn read_packed_keys(n: usize, input: &mut Input<'_>) -> Result<Vec<Self>, DecodeError> {
                    Ok(text_keys::read_packed(n, input)?.into_iter().map(Into::into).collect())
                }
            }
        )+
    };
}

texts!(String, Box<str>, Arc<str>);

pub(super) fn write_text(text: &str, out: &mut Output<'_>) {
    out.count(text.len());
    out.put(text.as_bytes());
}

pub(super) fn read_text(input: &mut Input<'_>) -> Result<String, DecodeError> {
    let n = input.number()?;
    let text = String::from_utf8(input.bytes(n)?);
    input.ok(text.ok(), DecodeErrorKind::Value("a text"))
}

impl<const N: usize> Element for [u8; N] {
    fn shape(shape: &mut Shape) {
        shape.code(shape::ARRAY);
        shape.number(N as u64);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.put(self);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        // `Input::array` only takes as many bytes as a stream fetches at once, and `N` may be
        // greater.
        let bytes = input.bytes(N)?;
        input.ok(bytes.try_into().ok(), DecodeErrorKind::Truncated)
    }
}

impl Element for Uuid {
    fn shape(shape: &mut Shape) {
        shape.code(shape::UUID);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.put(self.as_bytes());
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.array().map(Uuid::from_bytes)
    }
}
