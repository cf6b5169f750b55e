//! Keys and values of any type.
//!
//! A value takes 16 bytes, so everything larger is behind a thin pointer. It does not point to its
//! type: all values in a place have that of their field, and each has enough of it to be written.

mod read;
mod write;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use uuid::Uuid;

use crate::causality::{Dot, ReplicaId, Stamp, Ticks, Version};
use crate::codec::described::{Type, Types};
use crate::codec::{DecodeError, DecodeErrorKind, Element, Input, Output, Shape};
use crate::kernel::Anchor;
use crate::types::Place;

/// A key or value. Among values of one type, the derived order is that of the Rust type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(private_interfaces, reason = "no other crate can name it")]
pub enum Value {
    /// Any value that takes no bytes.
    Unit,
    Bool(bool),
    Byte(u8),
    Unsigned(u64),
    Signed(i64),
    U128(Box<u128>),
    I128(Box<i128>),
    /// A float as it is written: its bytes have its order.
    F32([u8; 4]),
    F64([u8; 8]),
    Char(char),
    String(Str),
    Array(Thin<u8>),
    /// A `Vec<u8>`.
    Bytes(Thin<u8>),
    Uuid(Box<Uuid>),
    Option(Option<Box<Value>>),
    /// A tuple of two, as every register has it.
    Pair(Box<[Value; 2]>),
    Tuple(Thin<Value>),
    Vec(Thin<Value>),
    Set(Thin<Value>),
    Map(Thin<(Value, Value)>),
    Variant(Box<Variant>),
    Replica(Box<ReplicaId>),
    Dot(Box<Dot>),
    Ticks(Ticks),
    Stamp(Box<Stamp>),
    Version(Box<Events>),
    Place(Box<Place>),
    After(Option<Box<Dot>>),
    Before(Option<Box<Dot>>),
}

/// A slice behind a pointer of one word.
type Thin<T> = Box<Box<[T]>>;

impl Value {
    /// Returns the parts of a tuple; none for other values.
    pub(super) fn parts(&self) -> &[Value] {
        match self {
            Value::Pair(parts) => &parts[..],
            Value::Tuple(parts) => parts,
            _ => &[],
        }
    }

    /// Returns the anchor that this value is.
    pub(super) fn anchor(&self) -> Option<Anchor> {
        match self {
            Value::After(element) => Some(Anchor::After(element.as_deref().copied())),
            Value::Before(element) => Some(Anchor::Before(element.as_deref().copied())),
            _ => None,
        }
    }
}

/// The kernel's shapes read their keys and values through this trait, and the input has the type.
impl Element for Value {
    // A field describes its whole type.
    fn shape(_: &mut Shape) {}

    fn write(&self, out: &mut Output<'_>) {
        write::key(self, None, out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Value::read_key(None, input)
    }

    fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
        write::key(self, previous, out);
    }

    fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        with_type(input, |of, input| read::key(of, previous, input))
    }

    fn write_packed_keys(keys: &mut dyn Iterator<Item = &Self>, out: &mut Output<'_>) -> bool {
        write::packed_keys(keys, out)
    }

    fn read_packed_keys(n: usize, input: &mut Input<'_>) -> Result<Vec<Self>, DecodeError> {
        with_type(input, |of, input| read::packed_keys(of, n, input))
    }

    fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>) {
        write::column(&write::collect(values), out);
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        with_type(input, |of, input| read::column(of, n, input, take))
    }
}

/// Calls `read` with the type of the keys or values of the store that is being read.
fn with_type<T>(
    input: &mut Input<'_>,
    read: impl FnOnce(Type<'_>, &mut Input<'_>) -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let Some((field, store)) = input.store.take() else { return Err(input.error(DecodeErrorKind::Type)) };
    let value = read(field.types().at(store).first(), input);
    input.store = Some((field, store));
    value
}

/// A value in a sequence, where one without bytes is followed by a zero.
#[derive(Clone, PartialEq, Eq)]
pub struct Item(pub(super) Value);

impl Element for Item {
    fn shape(_: &mut Shape) {}

    fn write(&self, out: &mut Output<'_>) {
        self.0.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Value::read(input).map(Item)
    }

    fn write_column<'a>(items: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>) {
        write::block(&write::collect(items.map(|item| &item.0)), out);
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        with_type(input, |of, input| read::block(of, n, input, &mut |value| take(Item(value))))
    }
}

impl fmt::Debug for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A value of an enum.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Variant(pub(super) u8, pub(super) Option<Parts>);

/// The parts of a variant. Writers may disagree about their types, so these are compared first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Parts {
    types: Arc<Types>,
    pub(super) values: Box<[Value]>,
}

impl fmt::Debug for Parts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.values.fmt(f)
    }
}

/// A string, which needs no allocation if it is short.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Str {
    /// The length, and the bytes with zeroes after them.
    Short(u8, [u8; MAX_SHORT_BYTES]),
    Long(Thin<u8>),
}

const MAX_SHORT_BYTES: usize = 14;

impl Str {
    fn new(text: alloc::string::String) -> Self {
        Str::short(&text).unwrap_or_else(|| Str::Long(Box::new(text.into_bytes().into())))
    }

    fn short(text: &str) -> Option<Self> {
        let mut bytes = [0; MAX_SHORT_BYTES];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(Str::Short(text.len().try_into().ok()?, bytes))
    }

    fn as_bytes(&self) -> &[u8] {
        match self {
            Str::Short(len, bytes) => &bytes[..usize::from(*len)],
            Str::Long(bytes) => bytes,
        }
    }

    pub(super) fn as_str(&self) -> &str {
        str::from_utf8(self.as_bytes()).expect("it was made of a string")
    }
}

impl Ord for Str {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl PartialOrd for Str {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for Str {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

/// A version with a total order. No Rust type has one as a key, but a description may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Events(pub(super) Version);

impl Ord for Events {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.intervals().cmp(other.0.intervals())
    }
}

impl PartialOrd for Events {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
