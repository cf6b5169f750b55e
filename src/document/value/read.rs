//! Reads values by their type. Each allocation is charged.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::{Events, MAX_SHORT_BYTES, Parts, Str, Thin, Value, Variant};
use crate::causality::{Ticks, Version};
use crate::codec::collection::read_few;
use crate::codec::described::{Type, Types};
use crate::codec::{BLOCK, DecodeError, DecodeErrorKind, Element, Input, shape, text_keys};
use crate::kernel::Anchor;

type Result<T> = core::result::Result<T, DecodeError>;

/// Reads a key that comes after `previous`, or a single value.
pub(super) fn key(of: Type<'_>, previous: Option<&Value>, input: &mut Input<'_>) -> Result<Value> {
    // These kinds recurse, so they are apart from the others, whose stack frame is large.
    match of.code() {
        shape::OPTION => option(of.first(), input),
        shape::TUPLE => tuple(of, input),
        shape::VEC => vector(of.first(), input),
        shape::SET | shape::MAP => entries(of, input),
        shape::ENUM => Variants::after(previous).read(input),
        _ => scalar(of, previous, input),
    }
}

fn scalar(of: Type<'_>, previous: Option<&Value>, input: &mut Input<'_>) -> Result<Value> {
    match (of.code(), previous) {
        (shape::UNIT, _) => Ok(Value::Unit),
        (shape::BOOL, _) => bool::read(input).map(Value::Bool),
        (shape::U8, _) => input.byte().map(Value::Byte),
        (shape::U16, _) => unsigned::<u16>(previous, input),
        (shape::U32, _) => unsigned::<u32>(previous, input),
        (shape::U64, _) => unsigned::<u64>(previous, input),
        (shape::U128, Some(Value::U128(previous))) => Box::read_key(Some(previous), input).map(Value::U128),
        (shape::U128, _) => Box::read(input).map(Value::U128),
        (shape::I8, _) => signed::<i8>(previous, input),
        (shape::I16, _) => signed::<i16>(previous, input),
        (shape::I32, _) => signed::<i32>(previous, input),
        (shape::I64, _) => signed::<i64>(previous, input),
        (shape::I128, Some(Value::I128(previous))) => Box::read_key(Some(previous), input).map(Value::I128),
        (shape::I128, _) => Box::read(input).map(Value::I128),
        (shape::F32, _) => input.array().map(Value::F32),
        (shape::F64, _) => input.array().map(Value::F64),
        (shape::CHAR, _) => char::read(input).map(Value::Char),
        (shape::STRING, _) => string(previous, input),
        (shape::ARRAY, _) => thin(input.bytes(of.len())?, input).map(Value::Array),
        (shape::UUID, _) => Box::read(input).map(Value::Uuid),
        (shape::REPLICA, _) => Box::read(input).map(Value::Replica),
        (shape::DOT, _) => Box::read(input).map(Value::Dot),
        (shape::TICKS, _) => Ticks::read(input).map(Value::Ticks),
        (shape::STAMP, _) => Box::read(input).map(Value::Stamp),
        (shape::VERSION, _) => boxed(Events(Version::read(input)?), input).map(Value::Version),
        (shape::PLACE, Some(Value::Place(previous))) => {
            Box::read_key(Some(previous), input).map(Value::Place)
        }
        (shape::PLACE, _) => Box::read(input).map(Value::Place),
        (shape::ANCHOR, _) => anchor(input),
        _ => Err(input.error(DecodeErrorKind::Type)),
    }
}

fn unsigned<N: Element + TryFrom<u64> + Into<u64>>(
    previous: Option<&Value>,
    input: &mut Input<'_>,
) -> Result<Value> {
    let previous = if let Some(Value::Unsigned(n)) = previous { N::try_from(*n).ok() } else { None };
    N::read_key(previous.as_ref(), input).map(|n| Value::Unsigned(n.into()))
}

fn signed<N: Element + TryFrom<i64> + Into<i64>>(
    previous: Option<&Value>,
    input: &mut Input<'_>,
) -> Result<Value> {
    let previous = if let Some(Value::Signed(n)) = previous { N::try_from(*n).ok() } else { None };
    N::read_key(previous.as_ref(), input).map(|n| Value::Signed(n.into()))
}

fn string(previous: Option<&Value>, input: &mut Input<'_>) -> Result<Value> {
    let text = if let Some(Value::String(previous)) = previous {
        Some(Str::new(text_keys::read_after(previous.as_bytes(), input)?))
    } else {
        match input.number()? {
            len @ ..=MAX_SHORT_BYTES => str::from_utf8(input.fetch(len)?).ok().and_then(Str::short),
            len => String::from_utf8(input.bytes(len)?).ok().map(Str::new),
        }
    };
    charged(input.ok(text, DecodeErrorKind::Value("a text"))?, input)
}

/// Reads a long block of keys; nothing unless they are strings.
pub(super) fn packed_keys(of: Type<'_>, n: usize, input: &mut Input<'_>) -> Result<Vec<Value>> {
    let keys = if of.code() == shape::STRING { text_keys::read_packed(n, input)? } else { Vec::new() };
    keys.into_iter().map(|key| charged(Str::new(key), input)).collect()
}

fn charged(text: Str, input: &mut Input<'_>) -> Result<Value> {
    if let Str::Long(bytes) = &text {
        input.room::<u8>(size_of::<Box<[u8]>>() + bytes.len())?;
    }
    Ok(Value::String(text))
}

fn anchor(input: &mut Input<'_>) -> Result<Value> {
    let anchor = Anchor::read(input)?;
    let element = anchor.element().map(|dot| boxed(dot, input)).transpose()?;
    Ok(if let Anchor::After(_) = anchor { Value::After(element) } else { Value::Before(element) })
}

fn boxed<T>(value: T, input: &mut Input<'_>) -> Result<Box<T>> {
    input.room::<T>(1).map(|()| Box::new(value))
}

/// Puts values that were charged behind a thin pointer.
fn thin<T>(values: Vec<T>, input: &mut Input<'_>) -> Result<Thin<T>> {
    boxed(values.into(), input)
}

fn option(of: Type<'_>, input: &mut Input<'_>) -> Result<Value> {
    let value = if bool::read(input)? { Some(boxed(key(of, None, input)?, input)?) } else { None };
    Ok(Value::Option(value))
}

/// Reads a single value of each type.
fn row<'a>(types: impl Iterator<Item = Type<'a>> + Clone, input: &mut Input<'_>) -> Result<Vec<Value>> {
    let n = types.clone().count();
    input.room::<Value>(n)?;
    let mut values = Vec::with_capacity(n);
    for of in types {
        values.push(key(of, None, input)?);
    }
    Ok(values)
}

fn tuple(of: Type<'_>, input: &mut Input<'_>) -> Result<Value> {
    input.room::<Box<[Value]>>(usize::from(of.len() != 2))?;
    row(of.parts(), input).map(tuple_of)
}

fn tuple_of(parts: Vec<Value>) -> Value {
    parts.into_boxed_slice().try_into().map_or_else(|parts| Value::Tuple(Box::new(parts)), Value::Pair)
}

fn vector(of: Type<'_>, input: &mut Input<'_>) -> Result<Value> {
    let n = input.count()?;
    if of.code() == shape::U8 {
        return thin(input.bytes(n)?, input).map(Value::Bytes);
    }
    input.room::<Value>(n)?;
    let mut values = Vec::with_capacity(n);
    while values.len() < n {
        block(of, BLOCK.min(n - values.len()), input, &mut |value| values.push(value))?;
    }
    thin(values, input).map(Value::Vec)
}

/// Reads a set or a map.
fn entries(of: Type<'_>, input: &mut Input<'_>) -> Result<Value> {
    let n = input.count()?;
    let Some(of_values) = of.parts().nth(1) else {
        input.room::<Value>(n)?;
        let mut keys = Vec::with_capacity(n);
        while keys.len() < n {
            keys.push(next_key(of.first(), keys.last(), input)?);
        }
        return thin(keys, input).map(Value::Set);
    };
    input.room::<(Value, Value)>(n)?;
    let mut pairs: Vec<(Value, Value)> = Vec::with_capacity(n);
    while pairs.len() < n {
        let next = next_key(of.first(), pairs.last().map(|(last, _)| last), input)?;
        pairs.push((next, key(of_values, None, input)?));
    }
    thin(pairs, input).map(Value::Map)
}

fn next_key(of: Type<'_>, previous: Option<&Value>, input: &mut Input<'_>) -> Result<Value> {
    let next = key(of, previous, input)?;
    input.check(previous < Some(&next), DecodeErrorKind::Order).map(|()| next)
}

/// Reads a block of a vector or a sequence.
pub(super) fn block(
    of: Type<'_>,
    n: usize,
    input: &mut Input<'_>,
    take: &mut dyn FnMut(Value),
) -> Result<()> {
    for _ in 0..if of.code() == shape::UNIT { n } else { 0 } {
        let byte = input.byte()?;
        input.check(byte == 0, DecodeErrorKind::Value("0"))?;
    }
    column(of, n, input, take)
}

/// Reads `n` values, at most a block, and passes them on one by one.
pub(super) fn column(
    of: Type<'_>,
    n: usize,
    input: &mut Input<'_>,
    take: &mut dyn FnMut(Value),
) -> Result<()> {
    match of.code() {
        // Walking a large type would take time, and no bytes.
        _ if n == 0 => Ok(()),
        shape::BOOL => bool::read_column(n, input, &mut |value| take(Value::Bool(value))),
        shape::U16 => u16::read_column(n, input, &mut |value| take(Value::Unsigned(value.into()))),
        shape::U32 => u32::read_column(n, input, &mut |value| take(Value::Unsigned(value.into()))),
        shape::U64 => u64::read_column(n, input, &mut |value| take(Value::Unsigned(value))),
        shape::I8 => i8::read_column(n, input, &mut |value| take(Value::Signed(value.into()))),
        shape::I16 => i16::read_column(n, input, &mut |value| take(Value::Signed(value.into()))),
        shape::I32 => i32::read_column(n, input, &mut |value| take(Value::Signed(value.into()))),
        shape::I64 => i64::read_column(n, input, &mut |value| take(Value::Signed(value))),
        shape::TICKS => Ticks::read_column(n, input, &mut |value| take(Value::Ticks(value))),
        shape::OPTION => options(of.first(), n, input, take),
        shape::TUPLE => tuples(of, n, input, take),
        shape::ENUM => {
            let mut variants = Variants::default();
            (0..n).try_for_each(|_| variants.read(input).map(&mut *take))
        }
        _ => (0..n).try_for_each(|_| key(of, None, input).map(&mut *take)),
    }
}

fn options(of: Type<'_>, n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Value)) -> Result<()> {
    let are_some = read_few::<bool>(n, input)?;
    let some = are_some.iter().filter(|is_some| **is_some).count();
    input.room::<(Box<Value>, Value)>(some)?;
    let mut values = Vec::with_capacity(some);
    column(of, some, input, &mut |value| values.push(Box::new(value)))?;
    input.release::<bool>(n);
    input.release::<Box<Value>>(some);
    let mut values = values.into_iter();
    are_some.into_iter().for_each(|is_some| take(Value::Option(if is_some { values.next() } else { None })));
    Ok(())
}

fn tuples(of: Type<'_>, n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Value)) -> Result<()> {
    input.room::<Value>(n * (of.len() + usize::from(of.len() != 2)))?;
    input.room::<Vec<Value>>(n)?;
    let mut tuples: Vec<Vec<Value>> = (0..n).map(|_| Vec::with_capacity(of.len())).collect();
    for part in of.parts() {
        let mut tuples = tuples.iter_mut();
        column(part, n, input, &mut |value| tuples.next().expect("a part for each tuple").push(value))?;
    }
    input.release::<Vec<Value>>(n);
    tuples.into_iter().map(tuple_of).for_each(take);
    Ok(())
}

/// The latest description of each variant in a column.
#[derive(Default)]
struct Variants(SmallVec<(u8, Arc<Types>), 2>);

impl Variants {
    /// Returns the column that a key continues.
    fn after(previous: Option<&Value>) -> Self {
        let Some(Value::Variant(previous)) = previous else { return Variants::default() };
        Variants(previous.1.iter().map(|parts| (previous.0, Arc::clone(&parts.types))).collect())
    }

    fn read(&mut self, input: &mut Input<'_>) -> Result<Value> {
        let head: u16 = input.number()?;
        let variant = input.ok(u8::try_from(head >> 1).ok(), DecodeErrorKind::Number)?;
        if head & 1 == 1 {
            self.describe(variant, input)?;
        }
        let Some((_, types)) = self.0.iter().find(|(known, _)| *known == variant) else {
            return boxed(Variant(variant, None), input).map(Value::Variant);
        };
        input.enter()?;
        let values = input.below(types, |input| row(types.iter(), input))?.into();
        input.leave();
        boxed(Variant(variant, Some(Parts { types: Arc::clone(types), values })), input).map(Value::Variant)
    }

    fn describe(&mut self, variant: u8, input: &mut Input<'_>) -> Result<()> {
        let types = Types::read(input)?;
        let before =
            self.0.iter().position(|(known, _)| *known == variant).map(|at| self.0.swap_remove(at).1);
        // A description that changes nothing would be a second form.
        let is_new = before.as_ref().map_or(&[][..], |before| before.codes()) != types.codes();
        if !types.codes().is_empty() {
            self.0.push((variant, Arc::new(types)));
        }
        input.check(is_new, DecodeErrorKind::Type)
    }
}
