//! Streams in the binary format of Redis.
//!
//! ```text
//! stream   blocks   length   last id   first id   greatest deleted id   entries added   groups
//! block    base id, and a listpack:   live   deleted   the common names   0   entries
//! entry    flags   id minus the base   names and values, or only the values   the number of these elements
//! group    name   position   entries read   deliveries   consumers, each with its pending ids
//! ```

use std::collections::BTreeMap;

use super::{Input, packed, put, put_len};
use crate::db::budget::{ELEMENT_BYTES, Lease, size_of_all};
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::stream::{
    ConsumerContents, Contents, Delivery, Fields, Group, GroupContents, Id, MAX_NAME_BYTES, Mark, Stream,
    StreamEntry, Summary,
};
use crate::keyspace::members::NodeId;

/// The types of streams in Redis 5, 7.0 and 7.2. Each adds fields to the one before.
pub(super) const TYPES: [u8; 3] = [15, 19, 21];

const DELETED: i64 = 1;
const HAS_COMMON_NAMES: i64 = 2;
const BLOCK_ENTRIES: usize = 100;

/// The elements of a listpack that is being written.
#[derive(Default)]
struct Listpack {
    bytes: Vec<u8>,
    len: usize,
}

impl Listpack {
    fn number(&mut self, number: u64) {
        if number < 0x80 { self.add(&[number as u8], &[]) } else { self.add(&[0xf4], &number.to_le_bytes()) }
    }

    fn text(&mut self, text: &[u8]) {
        if text.len() < 0x40 {
            self.add(&[0x80 | text.len() as u8], text);
        } else {
            self.add(&[&[0xf0][..], &(text.len() as u32).to_le_bytes()].concat(), text);
        }
    }

    fn add(&mut self, head: &[u8], content: &[u8]) {
        self.bytes.extend(head.iter().chain(content));
        let len = head.len() + content.len();
        let digits = super::digits_after(len);
        let digit = |at: usize| (len >> (7 * at)) as u8 & 0x7f | if at + 1 < digits { 0x80 } else { 0 };
        self.bytes.extend((0..digits).rev().map(digit));
        self.len += 1;
    }

    fn finish(self) -> Vec<u8> {
        // The greatest number of elements stands for an unknown one.
        let (size, len) = (self.bytes.len() as u32 + 7, u16::try_from(self.len).unwrap_or(u16::MAX));
        [&size.to_le_bytes()[..], &len.to_le_bytes(), &self.bytes, &[0xff]].concat()
    }
}

fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    numbers.into_iter().for_each(|number| put_len(out, number as usize));
}

/// Writes a stream. Redis allows an id only once, so of several entries with one id the first is kept.
/// Its times are those of the system clock, which is `lag` milliseconds ahead of the keys.
pub(super) fn write(out: &mut Vec<u8>, stream: &Stream, lag: i64) {
    let (mut entries, summary) = (stream.iter().collect::<Vec<_>>(), stream.summary());
    entries.dedup_by_key(|entry| entry.id);
    out.push(TYPES[1]);
    put_len(out, entries.len().div_ceil(BLOCK_ENTRIES));
    entries.chunks(BLOCK_ENTRIES).for_each(|block| write_block(out, block));
    put_len(out, entries.len());
    [summary.last, summary.first, summary.max_deleted]
        .iter()
        .for_each(|id| put_numbers(out, [id.ms, id.seq]));
    put_numbers(out, [summary.added, stream.all_groups().count() as u64]);
    for (name, group) in stream.all_groups() {
        put(out, name);
        // Redis has one position. With entries that have arrived late, it must be before the first of them.
        let mut position = group.position();
        if let Some(late) = stream.undelivered(group).next().filter(|entry| entry.id <= position.id) {
            position = Mark { id: Id::from(u128::from(late.id) - 1), count: None };
        }
        put_numbers(out, [position.id.ms, position.id.seq, position.count.unwrap_or(u64::MAX)]);
        write_consumers(out, group, lag);
    }
}

fn write_block(out: &mut Vec<u8>, entries: &[StreamEntry<'_>]) {
    let (base, mut block) = (entries[0].id, Listpack::default());
    [entries.len() as u64, 0, 0, 0].into_iter().for_each(|number| block.number(number));
    for StreamEntry { id, body, .. } in entries {
        let body = body.peek();
        let bytes = body.block().into_bytes();
        let pairs = Fields(&bytes).count() / 2;
        let head = [0, id.ms - base.ms, id.seq.wrapping_sub(base.seq), pairs as u64];
        head.into_iter().for_each(|number| block.number(number));
        Fields(&bytes).take(2 * pairs).for_each(|text| block.text(text));
        block.number((2 * pairs + head.len()) as u64);
    }
    put(out, &u128::from(base).to_be_bytes());
    put(out, &block.finish());
}

/// Writes the deliveries and the consumers of a group. Redis allows one consumer for each pending entry.
fn write_consumers(out: &mut Vec<u8>, group: &Group, lag: i64) {
    let all: BTreeMap<_, _> = group.pending(Id::MIN..=Id::MAX).map(|pending| (pending.id, pending)).collect();
    put_len(out, all.len());
    for (id, pending) in &all {
        out.extend(u128::from(*id).to_be_bytes());
        out.extend(pending.delivery.at.saturating_add_signed(lag).to_le_bytes());
        put_numbers(out, [pending.delivery.count]);
    }
    put_len(out, group.consumers.len());
    for (name, consumer) in &group.consumers {
        put(out, name);
        out.extend(consumer.seen_at().saturating_add_signed(lag).to_le_bytes());
        let is_own = |id: &&Id| all.get(*id).is_some_and(|pending| pending.consumer == &name[..]);
        let ids: Vec<&Id> = consumer.pending.iter().map(|(id, _)| id).filter(is_own).collect();
        put_len(out, ids.len());
        out.extend(ids.into_iter().flat_map(|id| u128::from(*id).to_be_bytes()));
    }
}

/// Turns the times of a stream that was read into those of the keys.
pub(super) fn subtract_lag(stream: &mut Contents, lag: i64) {
    for consumer in stream.groups.iter_mut().flat_map(|group| &mut group.consumers) {
        let deliveries = consumer.pending.iter_mut().map(|(_, delivery)| &mut delivery.at);
        deliveries.chain([&mut consumer.seen_at]).for_each(|at| *at = at.saturating_add_signed(-lag));
    }
}

impl Input<'_> {
    /// Reads a stream of one of the [`TYPES`], as the entries of one writer.
    pub(super) fn stream(&mut self, kind: u8, writer: NodeId, lease: &mut Lease) -> Option<Contents> {
        let mut entries = Vec::new();
        for _ in 0..self.count()? {
            let base = Id::from(u128::from_be_bytes(self.text(lease)?.try_into().ok()?));
            let block = read_block(base, &packed(&self.text(lease)?, lease)?, lease)?;
            entries.extend(block.into_iter().map(|(id, fields)| (writer, id, fields)));
        }
        let (len, last) = (self.number()?, self.id()?);
        let (_first, max_deleted, added) =
            if kind == TYPES[0] { (Id::MIN, Id::MIN, len) } else { (self.id()?, self.id()?, self.number()?) };
        let is_sound = entries.len() as u64 == len
            && entries.is_sorted_by(|one, next| one.1 < next.1)
            && entries.last().is_none_or(|entry| entry.1 <= last);
        let first = entries.first().map_or(Id::MIN, |entry| entry.1);
        let summary = Summary { len, added, first, last, max_deleted };
        let groups = (0..self.count()?).map(|_| self.group(kind, &summary, lease)).collect::<Option<_>>()?;
        let heads = vec![(writer, Mark { id: last, count: Some(added) })];
        is_sound.then_some(Contents { heads, entries, max_deleted, groups })
    }

    fn group(&mut self, kind: u8, summary: &Summary, lease: &mut Lease) -> Option<GroupContents> {
        let (name, id) = (self.name(lease)?, self.id()?);
        let count = if kind == TYPES[0] {
            summary.rank(id)
        } else {
            Some(self.number()?).filter(|count| *count != u64::MAX)
        };
        let len = self.count()?;
        let delivery = |_| {
            lease.add(2 * ELEMENT_BYTES).ok()?;
            Some((self.raw_id()?, Delivery { at: u64::from_le_bytes(self.array()?), count: self.number()? }))
        };
        let mut deliveries: BTreeMap<Id, Delivery> = (0..len).map(delivery).collect::<Option<_>>()?;
        let mut consumers = Vec::new();
        for _ in 0..self.count()? {
            let (name, seen_at) = (self.name(lease)?, u64::from_le_bytes(self.array()?));
            if kind == TYPES[2] {
                self.take(8)?;
            }
            let count = self.count()?;
            lease.add(count.saturating_mul(name.len())).ok()?;
            let pending =
                (0..count).map(|_| deliveries.remove_entry(&self.raw_id()?)).collect::<Option<_>>()?;
            consumers.push(ConsumerContents { name, seen_at, pending });
        }
        deliveries.is_empty().then_some(GroupContents {
            name,
            start: Mark { id, count },
            cursors: Vec::new(),
            consumers,
        })
    }

    fn name(&mut self, lease: &mut Lease) -> Option<Blob> {
        self.text(lease).filter(|name| name.len() <= MAX_NAME_BYTES).map(Blob::from)
    }

    fn number(&mut self) -> Option<u64> {
        Some(self.len()?.ok()? as u64)
    }

    fn id(&mut self) -> Option<Id> {
        Some(Id { ms: self.number()?, seq: self.number()? })
    }

    fn raw_id(&mut self) -> Option<Id> {
        Some(Id::from(u128::from_be_bytes(self.array()?)))
    }
}

/// Reads the entries of a block that are not deleted.
fn read_block(base: Id, mut rest: &[Vec<u8>], lease: &mut Lease) -> Option<Vec<(Id, Blob)>> {
    let number = |rest: &mut &[Vec<u8>]| integer(rest.split_off_first()?);
    let count = |rest: &mut &[Vec<u8>]| usize::try_from(number(rest)?).ok();
    rest.split_off(..2)?;
    let len = count(&mut rest)?;
    let (names, mut entries) = (rest.split_off(..len)?, Vec::new());
    rest.split_off_first()?;
    while !rest.is_empty() {
        let (flags, ms, seq) = (number(&mut rest)?, number(&mut rest)?, number(&mut rest)?);
        let fields: Vec<&Vec<u8>> = if flags & HAS_COMMON_NAMES == 0 {
            let len = count(&mut rest)?.checked_mul(2)?;
            rest.split_off(..len)?.iter().collect()
        } else {
            names.iter().zip(rest.split_off(..names.len())?).flat_map(<[_; 2]>::from).collect()
        };
        rest.split_off_first()?;
        // The common names are stored with each entry.
        lease.add(size_of_all(&fields)).ok()?;
        if flags & DELETED == 0 {
            let id = Id { ms: base.ms.wrapping_add_signed(ms), seq: base.seq.wrapping_add_signed(seq) };
            entries.push((id, Fields::pack(&fields)));
        }
    }
    Some(entries)
}
