//! Writes values as their Rust types do. The values of a column have one type, so the first one
//! determines its form.

use smallvec::SmallVec;

use super::{Value, Variant};
use crate::causality::Ticks;
use crate::codec::described::Types;
use crate::codec::{BLOCK, Element, Output, text_keys};

/// Collects the values of a column. That of a single event needs no heap.
pub(super) fn collect<'a>(values: impl Iterator<Item = &'a Value>) -> SmallVec<&'a Value, 4> {
    // A vector is faster to fill.
    if values.size_hint().0 > 4 { SmallVec::from_vec(values.collect()) } else { values.collect() }
}

/// Writes a key that comes after `previous`, or a single value.
pub(super) fn key(value: &Value, previous: Option<&Value>, out: &mut Output<'_>) {
    match (value, previous) {
        (Value::Unsigned(n), Some(Value::Unsigned(previous))) => n.write_key(Some(previous), out),
        (Value::Signed(n), Some(Value::Signed(previous))) => n.write_key(Some(previous), out),
        (Value::U128(n), Some(Value::U128(previous))) => n.write_key(Some(previous), out),
        (Value::I128(n), Some(Value::I128(previous))) => n.write_key(Some(previous), out),
        (Value::Place(place), Some(Value::Place(previous))) => place.write_key(Some(previous), out),
        (Value::String(text), Some(Value::String(previous))) => {
            text_keys::write_after(text.as_bytes(), previous.as_bytes(), out);
        }
        (Value::Variant(variant), Some(Value::Variant(previous))) => {
            Variants(SmallVec::from([(previous.0, codes(previous))])).write(variant, out);
        }
        _ => single(value, out),
    }
}

/// Writes a long block of keys if they are strings.
pub(super) fn packed_keys(keys: &mut dyn Iterator<Item = &Value>, out: &mut Output<'_>) -> bool {
    let texts =
        keys.map_while(|key| if let Value::String(text) = key { Some(text.as_bytes()) } else { None });
    let mut texts = texts.peekable();
    let are_texts = texts.peek().is_some();
    if are_texts {
        text_keys::write_packed(&mut texts, out);
    }
    are_texts
}

fn single(value: &Value, out: &mut Output<'_>) {
    match value {
        Value::Unit => {}
        Value::Bool(value) => value.write(out),
        Value::Byte(value) => value.write(out),
        Value::Unsigned(value) => value.write(out),
        Value::Signed(value) => value.write(out),
        Value::U128(value) => value.write(out),
        Value::I128(value) => value.write(out),
        Value::F32(bytes) => out.put(bytes),
        Value::F64(bytes) => out.put(bytes),
        Value::Char(value) => value.write(out),
        Value::String(text) => counted(text.as_bytes(), out),
        Value::Array(bytes) => out.put(bytes),
        Value::Bytes(bytes) => counted(bytes, out),
        Value::Uuid(value) => value.write(out),
        Value::Option(value) => {
            value.is_some().write(out);
            value.iter().for_each(|value| single(value, out));
        }
        Value::Pair(_) | Value::Tuple(_) => value.parts().iter().for_each(|part| single(part, out)),
        Value::Vec(values) => {
            out.count(values.len());
            values.chunks(BLOCK).for_each(|values| block(&collect(values.iter()), out));
        }
        Value::Set(keys) => entries(keys.iter().map(|key| (key, &Value::Unit)), out),
        Value::Map(pairs) => entries(pairs.iter().map(|(key, value)| (key, value)), out),
        Value::Variant(variant) => Variants::default().write(variant, out),
        Value::Replica(value) => value.write(out),
        Value::Dot(value) => value.write(out),
        Value::Ticks(value) => value.write(out),
        Value::Stamp(value) => value.write(out),
        Value::Version(events) => events.0.write(out),
        Value::Place(value) => value.write(out),
        Value::After(_) | Value::Before(_) => value.anchor().iter().for_each(|anchor| anchor.write(out)),
    }
}

fn counted(bytes: &[u8], out: &mut Output<'_>) {
    out.count(bytes.len());
    out.put(bytes);
}

fn entries<'a>(pairs: impl ExactSizeIterator<Item = (&'a Value, &'a Value)>, out: &mut Output<'_>) {
    out.count(pairs.len());
    let mut previous = None;
    for (next, value) in pairs {
        key(next, previous.replace(next), out);
        single(value, out);
    }
}

/// Writes a block of a vector or a sequence.
pub(super) fn block(values: &[&Value], out: &mut Output<'_>) {
    if let Some(Value::Unit) = values.first() {
        values.iter().for_each(|_| out.put(&[0]));
    }
    column(values, out);
}

pub(super) fn column(values: &[&Value], out: &mut Output<'_>) {
    let all = values.iter();
    let bit = |is_set: bool| if is_set { &true } else { &false };
    match values.first() {
        None | Some(Value::Unit) => {}
        Some(Value::Bool(_)) => {
            bool::write_column(all.map(|value| bit(matches!(value, Value::Bool(true)))), out)
        }
        // The bytes of a number do not depend on the width of its type.
        Some(Value::Unsigned(_)) => u64::write_column(
            all.filter_map(|value| if let Value::Unsigned(n) = value { Some(n) } else { None }),
            out,
        ),
        Some(Value::Signed(_)) => i64::write_column(
            all.filter_map(|value| if let Value::Signed(n) = value { Some(n) } else { None }),
            out,
        ),
        Some(Value::Ticks(_)) => {
            let times =
                all.filter_map(|value| if let Value::Ticks(time) = value { Some(time) } else { None });
            Ticks::write_column(times, out);
        }
        Some(Value::Option(_)) => {
            let options =
                all.map(|value| if let Value::Option(inner) = value { inner.as_deref() } else { None });
            bool::write_column(options.clone().map(|option| bit(option.is_some())), out);
            column(&collect(options.flatten()), out);
        }
        Some(first @ (Value::Pair(_) | Value::Tuple(_))) => {
            for at in 0..first.parts().len() {
                column(&collect(all.clone().map(|value| &value.parts()[at])), out);
            }
        }
        Some(Value::Variant(..)) => {
            let mut variants = Variants::default();
            for value in all {
                if let Value::Variant(variant) = value {
                    variants.write(variant, out);
                }
            }
        }
        Some(_) => all.for_each(|value| single(value, out)),
    }
}

/// The latest description of each variant in a column.
#[derive(Default)]
struct Variants<'a>(SmallVec<(u8, &'a [u8]), 4>);

impl<'a> Variants<'a> {
    fn write(&mut self, value: &'a Variant, out: &mut Output<'_>) {
        let (variant, parts, codes) = (value.0, &value.1, codes(value));
        let at = self.0.iter().position(|(known, _)| *known == variant).unwrap_or_else(|| {
            self.0.push((variant, &[]));
            self.0.len() - 1
        });
        // Values of writers that disagree about a variant can be in one column.
        let is_described = core::mem::replace(&mut self.0[at].1, codes) != codes;
        out.number(u16::from(variant) << 1 | u16::from(is_described));
        if is_described {
            Types::write(codes, out);
        }
        if let Some(parts) = parts {
            out.enter();
            parts.values.iter().for_each(|part| single(part, out));
            out.leave();
        }
    }
}

/// Returns the description of the parts of a variant.
fn codes(Variant(_, parts): &Variant) -> &[u8] {
    parts.as_ref().map_or(&[], |parts| parts.types.codes())
}
