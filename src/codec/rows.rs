//! One store in a row of bytes, which never leaves the memory of its state.
//!
//! ```text
//! { milk: A2 A5, tea: A1 }       2   milk 2 +2 +3   tea 1 -4   0
//! ```
//!
//! Each map and each leaf begins with its length, and a tag is written as the difference to the previous
//! one. The last byte has the bits [`MAY_SETTLE`] and [`FLAGGED`].
//!
//! Unlike the [columns](super::columns), a row has no names of fields or replicas, and is not
//! validated. So it takes a few instructions for each byte.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::{Columns, DecodeError, DecodeErrorKind, Element, Input, Limits, Output, time};
use crate::blocks::{Blocks, Few};
use crate::causality::Tag;
use crate::kernel::{Boxed, DotMap, Dots, Newtype, Settled};
use crate::sorted_map::SortedMap;

/// Set if settling may change the store.
pub(super) const MAY_SETTLE: u8 = 1;
/// Set if the store [is flagged](super::Pack::is_flagged).
pub(super) const FLAGGED: u8 = 2;

/// The output for a row.
#[derive(Debug)]
pub struct RowWriter {
    out: Output<'static>,
    last_tag: u64,
    facts: usize,
    may_settle: bool,
    /// True if the values are left out.
    is_dry: bool,
}

impl RowWriter {
    fn new(bytes: Vec<u8>, last_tag: u64) -> Self {
        let out = Output { base: Some(time::ALONE), ..Output::after(bytes) };
        RowWriter { out, last_tag, facts: 0, may_settle: false, is_dry: false }
    }
}

/// The input of a row.
#[derive(Debug)]
pub struct RowReader<'a> {
    input: Input<'a>,
    last_tag: u64,
}

/// Returns the row of a store that [has ranges](Columns::has_ranges).
pub(super) fn write<S: Columns>(store: &S, is_flagged: bool) -> Box<[u8]> {
    let mut writer = RowWriter::new(Vec::with_capacity(256), 0);
    store.write_row(&mut writer);
    writer.out.number(u8::from(writer.may_settle) * MAY_SETTLE + u8::from(is_flagged) * FLAGGED);
    // Allocators do not shrink a small block, so the bytes are copied.
    writer.out.finish()[..].into()
}

/// Replaces `row` with one that follows a tag, and has no last byte. Returns its last tag, and true if
/// settling may change it.
pub(super) fn write_after<S: Columns>(last_tag: u64, store: &S, row: &mut Vec<u8>) -> (u64, bool) {
    row.clear();
    let mut writer = RowWriter::new(core::mem::take(row), last_tag);
    store.write_row(&mut writer);
    *row = writer.out.finish();
    (writer.last_tag, writer.may_settle)
}

/// Reads a row that follows a tag. One that stands alone follows 0.
pub(super) fn read_after<S: Columns>(last_tag: u64, row: &[u8]) -> Result<S, DecodeError> {
    let limits = Limits { replicas: usize::MAX, depth: u32::MAX, memory: u64::MAX, ..Limits::DEFAULT };
    let mut reader = RowReader { input: Input::of(row, &limits), last_tag };
    reader.input.base = Some(time::ALONE);
    S::read_row(&mut reader)
}

/// Returns true if settling may change a store. It copies no values.
pub(super) fn may_settle<S: Columns>(store: &S) -> bool {
    let mut writer = RowWriter { is_dry: true, ..RowWriter::new(Vec::new(), 0) };
    store.write_row(&mut writer);
    writer.may_settle
}

pub(super) fn has(row: &[u8], bit: u8) -> bool {
    row.last().is_some_and(|last| last & bit != 0)
}

pub(super) fn write_dots<V: Element>(dots: &Dots<V>, writer: &mut RowWriter) {
    writer.facts += dots.len();
    if writer.is_dry {
        return;
    }
    writer.out.count(dots.len());
    for (tag, value) in dots.facts.iter() {
        writer.out.signed(tag.bits().wrapping_sub(writer.last_tag).cast_signed());
        writer.last_tag = tag.bits();
        value.write(&mut writer.out);
    }
}

#[inline]
pub(super) fn read_dots<V: Element>(reader: &mut RowReader<'_>) -> Result<Dots<V>, DecodeError> {
    let facts = match reader.input.number::<usize>()? {
        0 => Blocks::default(),
        1 => Blocks::one(read_fact(reader)?),
        len => Few::from_vec(read_many(len, || read_fact(reader))?).into(),
    };
    Ok(Dots { facts })
}

fn read_fact<V: Element>(reader: &mut RowReader<'_>) -> Result<(Tag, V), DecodeError> {
    reader.last_tag = reader.last_tag.wrapping_add_signed(reader.input.signed()?);
    let tag = reader.input.ok(Tag::from_bits(reader.last_tag), DecodeErrorKind::Number)?;
    Ok((tag, V::read(&mut reader.input)?))
}

/// Unlike `collect`, it leaves no spare room.
fn read_many<T>(len: usize, mut read: impl FnMut() -> Result<T, DecodeError>) -> Result<Vec<T>, DecodeError> {
    let mut all = Vec::with_capacity(len);
    for _ in 0..len {
        all.push(read()?);
    }
    Ok(all)
}

pub(super) fn write_map<K: Element, S: Columns>(map: &DotMap<K, S>, writer: &mut RowWriter) {
    writer.out.count(map.len());
    for (key, child) in map {
        key.write(&mut writer.out);
        child.write_row(writer);
    }
}

#[inline]
pub(super) fn read_map<K: Element, S: Columns>(
    reader: &mut RowReader<'_>,
) -> Result<DotMap<K, S>, DecodeError> {
    let len = reader.input.number()?;
    if len == 0 {
        return Ok(DotMap::default());
    }
    let children = read_many(len, || Ok((K::read(&mut reader.input)?, S::read_row(reader)?)))?;
    Ok(DotMap { children: SortedMap::from_sorted(children) })
}

pub(super) fn write_boxed<S: Columns>(boxed: &Boxed<S>, writer: &mut RowWriter) {
    writer.out.number(boxed.get().is_some());
    boxed.get().into_iter().for_each(|content| content.write_row(writer));
}

pub(super) fn read_boxed<S: Columns>(reader: &mut RowReader<'_>) -> Result<Boxed<S>, DecodeError> {
    let content = if reader.input.byte()? == 0 { None } else { Some(Box::new(S::read_row(reader)?)) };
    Ok(Boxed { content })
}

pub(super) fn write_newtype<T: Newtype<Inner: Columns>>(store: &T, writer: &mut RowWriter) {
    let before = writer.facts;
    store.inner().write_row(writer);
    writer.may_settle |= match T::SETTLED {
        Settled::Kept => false,
        Settled::Dropped => writer.facts > before,
        Settled::Combined => writer.facts > before + 1,
    };
}

pub(super) fn read_newtype<T: Newtype<Inner: Columns>>(reader: &mut RowReader<'_>) -> Result<T, DecodeError> {
    let mut store = T::default();
    *store.inner_mut() = T::Inner::read_row(reader)?;
    store.follow();
    Ok(store)
}
