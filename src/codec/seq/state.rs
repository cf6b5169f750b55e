//! The elements and deletions of a saved sequence: entries in the order of their dots, in four
//! packed columns.
//!
//! ```text
//! written       "tex", backspace, "a"; a write elsewhere; then "!" at the beginning
//! entries       A1 len 3, at the top | A4 deletes A3 | A5 right of A2 | A7 left of A1
//! kinds         TOP                  | TOGETHER, ONE | RIGHT, ONE     | LEFT, ONE, GAP, NEAR
//! lengths       3
//! gaps                                                                | 1
//! references                                                          | -4
//! ```
//!
//! An entry refers to its parent or victim. Usually that is the element before the writer's cursor,
//! and needs no bytes. An element that a deletion names is deleted, so only settled tombstones have
//! a flag.

use alloc::vec::Vec;

use smallvec::SmallVec;

use crate::causality::{Dot, Names, Tag};
use crate::codec::facts::{FactReader, FactWriter};
use crate::codec::{BLOCK, DecodeError, DecodeErrorKind, Element, Few, Input, Output, pack};
use crate::kernel::Deletion;
use crate::kernel::seq::{Chain, Direction, Hold, Saved};

/// The lowest bits of a kind are the sort of the entry.
const SORT: u8 = 7;
/// A chain of elements, of which the first is a right child, a left child, or at the top.
const RIGHT: u8 = 0;
const LEFT: u8 = 1;
const TOP: u8 = 2;
/// Visible elements that continue the chain before them, each after the same gap.
const STRIDE: u8 = 3;
/// One event with a run of victims, and a further run of the same event.
const TOGETHER: u8 = 4;
const MORE: u8 = 5;
/// Events with one victim each.
const FORWARDS: u8 = 6;
const BACKWARDS: u8 = 7;

/// The elements are deleted, although no deletion names them.
const DELETED: u8 = 8;
/// The length is 1, and is not written.
const ONE: u8 = 16;
/// Dots are skipped before the entry. A gap of 0 leads to the next replica.
const GAP: u8 = 32;
/// The reference is a difference to the cursor.
const NEAR: u8 = 64;
/// The reference is a replica and a counter. The number after the last replica is followed by an id.
const FAR: u8 = 128;

/// No kind, but the prefix of one: the chain is adjacent to its parent, or the deletion has a hold.
const PREFIX: u8 = NEAR | FAR;

/// The maximum number of elements in a chain.
const MAX_LEN: u64 = u32::MAX as u64;

#[derive(Clone, Copy)]
struct Entry {
    /// The sort, and `DELETED`.
    kind: u8,
    first: Tag,
    len: u64,
    /// The difference between the dots of two elements.
    stride: u8,
    /// The parent of the first element, or the first victim.
    target: Option<Tag>,
    /// True if these are elements that can be read. Others take too much memory to be in a stride.
    is_visible: bool,
    is_adjacent: bool,
    hold: Option<Hold>,
}

/// Returns a tag of the same replica, if there is such a counter.
fn with_counter(tag: Tag, counter: Option<u64>) -> Option<Tag> {
    counter
        .filter(|counter| (1..=Dot::MAX_COUNTER).contains(counter))
        .map(|counter| Tag::new(tag.slot(), counter))
}

impl Entry {
    fn is_chain(&self) -> bool {
        self.kind & SORT < TOGETHER
    }

    /// Returns the counter of the last event.
    fn last(&self) -> u64 {
        let events = if matches!(self.kind, TOGETHER | MORE) { 1 } else { self.len };
        self.first.counter() + (events - 1) * u64::from(self.stride)
    }

    /// Returns the distance from the target to the element that is referred to. Victims that end at
    /// the cursor are more frequent than those that begin there.
    fn reach(&self) -> u64 {
        if matches!(self.kind, TOGETHER | BACKWARDS) { self.len - 1 } else { 0 }
    }

    /// Returns the element before the cursor afterwards.
    fn cursor(&self) -> Tag {
        match self.target.filter(|_| !self.is_chain()) {
            Some(victim) => Tag::new(victim.slot(), 1.max(victim.counter() - 1)),
            None => Tag::new(self.first.slot(), self.last()),
        }
    }

    /// Returns the distance from `last`, if this is a chain that hangs on the right of that one.
    fn distance_from(&self, last: &Entry) -> Option<u8> {
        let follows = self.kind & SORT == RIGHT
            && !self.is_adjacent
            && last.is_chain()
            && self.first.slot() == last.first.slot();
        (follows && self.target == Some(last.cursor()))
            .then(|| (self.first.counter() - last.last()).try_into().ok())?
    }

    /// Returns the stride with which this entry continues `last`, if it is visible.
    fn stride_from(&self, last: &Entry) -> Option<u8> {
        (self.kind == RIGHT && self.len == 1)
            .then(|| self.distance_from(last).filter(|stride| *stride > 1))?
    }

    /// Returns true if `last` could have the first element of this entry.
    fn continues(&self, last: &Entry) -> bool {
        self.distance_from(last) == Some(1)
            && self.kind & DELETED == last.kind & DELETED
            && last.len < MAX_LEN
    }
}

/// Returns the entries of a sequence.
fn entries(saved: &Saved, table: &Names) -> Vec<Entry> {
    let tag = |dot| table.tag(dot).expect("victims were seen, or are ahead");
    let deletions = saved.deletions.iter().flat_map(|Deletion { dot, victims, direction, hold }| {
        victims.iter().enumerate().map(move |(at, (victim, len))| {
            let kind = match direction {
                Direction::Together if at > 0 => MORE,
                Direction::Together => TOGETHER,
                Direction::Forwards => FORWARDS,
                Direction::Backwards => BACKWARDS,
            };
            Entry {
                kind,
                first: tag(*dot),
                len: *len,
                stride: 1,
                target: Some(tag(*victim)),
                is_visible: false,
                is_adjacent: false,
                hold: hold.filter(|_| at == 0),
            }
        })
    });
    let (mut all, mut deletions) = (Vec::<Entry>::new(), deletions.peekable());
    saved.cut(
        table,
        |Chain { first, parent, len, is_left, is_adjacent, is_deleted, is_waiting, .. }, is_named| {
            all.extend(core::iter::from_fn(|| deletions.next_if(|deletion| deletion.first < first)));
            let sort = parent.map_or(TOP, |_| if is_left { LEFT } else { RIGHT });
            let kind = sort | if is_deleted && !is_named { DELETED } else { 0 };
            let mut entry = Entry {
                kind,
                first,
                len: len.into(),
                stride: 1,
                target: parent,
                is_visible: !is_deleted && !is_waiting,
                is_adjacent,
                hold: None,
            };
            if let Some(last) = all.last_mut().filter(|last| entry.continues(last)) {
                let taken = entry.len.min(MAX_LEN - last.len);
                (last.len, entry.len) = (last.len + taken, entry.len - taken);
                if entry.len == 0 {
                    return;
                }
                (entry.first, entry.target) = (Tag::new(first.slot(), last.last() + 1), Some(last.cursor()));
            }
            all.push(entry);
        },
    );
    all.extend(deletions);
    // Whether an element is single is known only now.
    all.dedup_by(|entry, last| {
        let Some(stride) = entry.stride_from(last).filter(|_| entry.is_visible) else { return false };
        (entry.kind, entry.stride, entry.target) = (STRIDE, stride, None);
        last.len += u64::from(last.stride == stride);
        last.stride == stride
    });
    all
}

pub(super) fn write(saved: &Saved, table: &Names, writer: &mut FactWriter<'_, '_>) {
    let entries = entries(saved, table);
    let replicas = entries.chunk_by(|a, b| a.first.slot() == b.first.slot());
    let starts: Vec<(u32, u64)> =
        replicas.map(|entries| (entries[0].first.slot(), entries[0].first.counter())).collect();
    writer.out.count(starts.len());
    if starts.is_empty() {
        return;
    }
    starts.chunks(BLOCK).for_each(|starts| writer.dots(starts));
    let (mut kinds, [mut lengths, mut gaps, mut references]) =
        (Vec::new(), [(); 3].map(|()| Output::default()));
    let mut last: Option<&Entry> = None;
    for entry in &entries {
        let mut kind = entry.kind;
        kinds.extend((entry.is_adjacent || entry.hold.is_some()).then_some(PREFIX));
        entry.hold.into_iter().for_each(|hold| super::write_hold(hold, &mut lengths));
        if entry.len == 1 {
            kind |= ONE;
        } else {
            lengths.number(entry.len - 2);
        }
        if let Some(last) = last.filter(|_| entry.kind != MORE) {
            let is_next_replica = last.first.slot() != entry.first.slot();
            let gap = if is_next_replica { 0 } else { entry.first.counter() - last.last() - 1 };
            if is_next_replica || gap > 0 {
                kind |= GAP;
                gaps.number(gap);
            }
        }
        let cursor = last.map_or(entry.first, Entry::cursor);
        if let Some(parent) = saved.unnamed.get(&entry.first) {
            kind |= FAR;
            references.count(table.len());
            parent.write(&mut references);
        } else if let Some(target) = entry.target {
            let counter = target.counter() + entry.reach();
            if target.slot() != cursor.slot() {
                kind |= FAR;
                references.number(target.slot());
                references.number(counter);
            } else if counter != cursor.counter() {
                kind |= NEAR;
                references.signed(counter.cast_signed() - cursor.counter().cast_signed());
            }
        }
        kinds.push(kind);
        last = Some(entry);
    }
    let (mut packed, count) = (Output::default(), kinds.len());
    for column in [kinds, lengths.finish(), gaps.finish(), references.finish()] {
        pack::write(&column, &mut packed);
    }
    let mut packed = packed.finish();
    // A reader grants memory for each byte, and an entry needs as much as that.
    packed.resize(packed.len().max(count), 0);
    writer.out.put(&packed);
}

/// A sequence while its entries are read. Each method returns `None` if they are wrong, or if the
/// same sequence has another form.
struct Reading<'a> {
    lengths: Input<'a>,
    gaps: Input<'a>,
    references: Input<'a>,
    /// The first event of each further replica.
    starts: &'a [Tag],
    table: &'a Names,
    /// Its chains are not yet cut where deletions name them.
    saved: Saved,
    /// The single elements that would be part of a stride if they were visible.
    singles: Vec<Tag>,
}

impl Reading<'_> {
    #[inline]
    fn entry(&mut self, kind: u8, has_prefix: bool, last: Option<&Entry>) -> Option<Entry> {
        let (sort, has) = (kind & SORT, |flag: u8| kind & flag > 0);
        let (is_adjacent, hold) = match sort {
            _ if !has_prefix => (false, None),
            RIGHT | LEFT => (true, None),
            TOGETHER => (false, Some(super::read_hold(&mut self.lengths).ok()?)),
            _ => return None,
        };
        let len = if has(ONE) { 1 } else { self.lengths.number::<u64>().ok()?.checked_add(2)? };
        let gap = if has(GAP) { Some(self.gaps.number::<u64>().ok()?) } else { None };
        let first = match (last, gap) {
            (Some(last), None) if sort == MORE => last.first,
            _ if sort == MORE => return None,
            (None, None) | (Some(_), Some(0)) => *self.starts.split_off_first()?,
            (Some(last), gap) => with_counter(last.first, (last.last() + 1).checked_add(gap.unwrap_or(0)))?,
            (None, Some(_)) => return None,
        };
        let mut entry = Entry {
            kind: kind & (SORT | DELETED),
            first,
            len,
            stride: 1,
            target: None,
            is_visible: false,
            is_adjacent,
            hold,
        };
        let max_len = if entry.is_chain() { MAX_LEN } else { Dot::MAX_COUNTER };
        if len > max_len || has(DELETED) && sort > TOP || len == 1 && sort >= FORWARDS {
            return None;
        }
        if sort == STRIDE {
            entry.stride = u8::try_from(gap.filter(|gap| *gap > 0)?).ok()?.checked_add(1)?;
        }
        with_counter(first, Some(entry.last()))?;
        if matches!(sort, TOP | STRIDE) {
            return (!has(NEAR | FAR)).then_some(entry);
        }
        let to = self.reference(kind, &entry, last.map_or(first, Entry::cursor))?;
        let target = with_counter(to, to.counter().checked_sub(entry.reach()))?;
        entry.target = Some(target);
        (entry.is_chain() || target.counter() + (len - 1) <= Dot::MAX_COUNTER).then_some(entry)
    }

    #[inline]
    fn reference(&mut self, kind: u8, entry: &Entry, cursor: Tag) -> Option<Tag> {
        let input = &mut self.references;
        match kind & (NEAR | FAR) {
            0 => Some(cursor),
            NEAR => with_counter(
                cursor,
                cursor.counter().checked_add_signed(input.signed().ok().filter(|by| *by != 0)?),
            ),
            FAR => match input.number::<u32>().ok()? {
                slot if (slot as usize) < self.table.len() && slot != cursor.slot() => {
                    with_counter(Tag::new(slot, 1), input.number().ok())
                }
                slot if slot as usize == self.table.len() && entry.is_chain() => {
                    let parent = Dot::read(input).ok().filter(|parent| self.table.tag(*parent).is_none())?;
                    self.saved.unnamed.insert(entry.first, parent);
                    Some(entry.first)
                }
                _ => None,
            },
            _ => None,
        }
    }

    #[inline]
    fn add(&mut self, entry: &Entry, last: Option<&Entry>) -> Option<()> {
        let (Entry { kind, first, len, stride, target, is_adjacent, hold, .. }, table) = (*entry, self.table);
        if entry.is_chain() {
            let parent = match (kind, last) {
                (STRIDE, Some(last)) if last.is_chain() && last.stride != stride => Some(last.cursor()),
                (STRIDE, _) => return None,
                (_, Some(last)) if entry.continues(last) => return None,
                _ => target,
            };
            self.singles.extend(last.and_then(|last| entry.stride_from(last)).map(|_| first));
            let (is_left, is_deleted) = (kind & SORT == LEFT, kind & DELETED > 0);
            self.saved.chains.push(Chain {
                first,
                parent,
                len: len.try_into().ok()?,
                stride,
                is_left,
                is_adjacent,
                is_deleted,
                is_waiting: false,
            });
            return Some(());
        }
        let (victim, deletions) = (table.dot(target?), &mut self.saved.deletions);
        let direction = match kind {
            MORE => {
                let victims = &mut deletions.last_mut()?.victims;
                let follows = matches!(last?.kind, TOGETHER | MORE) && super::is_apart(victims, victim);
                return follows.then(|| victims.push((victim, len)));
            }
            FORWARDS => Direction::Forwards,
            BACKWARDS => Direction::Backwards,
            _ => Direction::Together,
        };
        deletions.push(Deletion {
            dot: table.dot(first),
            victims: SmallVec::from([(victim, len)]),
            direction,
            hold,
        });
        Some(())
    }

    /// Deletes the elements that deletions name.
    fn finish(self) -> Option<Saved> {
        let Reading { lengths, gaps, references, starts, table, saved, singles } = self;
        let mut is_sound = starts.is_empty()
            && [lengths, gaps, references].iter_mut().all(Input::is_at_end)
            && saved.deletions.array_windows().all(|[a, b]| a.continued_by(b).is_none());
        let victims: usize = saved.deletions.iter().map(|deletion| deletion.victims.len()).sum();
        let mut chains = Vec::with_capacity(saved.chains.len() + 2 * victims);
        let mut singles = singles.into_iter().peekable();
        saved.cut(table, |chain, is_named| {
            let is_single = singles.next_if_eq(&chain.first).is_some();
            is_sound &= !is_named || !chain.is_deleted && chain.stride == 1;
            // A forged stride is not cut into any number of parts.
            if is_sound {
                chains.push(Chain {
                    is_deleted: chain.is_deleted || is_named,
                    is_waiting: is_single && !is_named,
                    ..chain
                });
            }
        });
        is_sound.then_some(Saved { chains, ..saved })
    }
}

/// The bytes of memory that an entry takes until its sequence is built.
pub(super) type EntryRoom = [u8; 216];

/// Reads a sequence without its values. Also returns the number of entries that were charged.
pub(super) fn read(table: &Names, reader: &mut FactReader<'_, '_>) -> Result<(Saved, usize), DecodeError> {
    let replicas = reader.input.count()?;
    if replicas == 0 {
        return Ok((Saved::default(), 0));
    }
    reader.input.check(replicas <= table.len(), DecodeErrorKind::Replica)?;
    let mut starts: Few<Tag> = Few::new();
    while starts.len() < replicas {
        starts.extend(reader.dots(BLOCK.min(replicas - starts.len()))?);
    }
    reader.input.check(starts.is_sorted_by(|a, b| a.slot() < b.slot()), DecodeErrorKind::Order)?;
    let start = reader.input.at();
    let mut column = || pack::read(reader.input);
    let [kinds, lengths, gaps, references] = [column()?, column()?, column()?, column()?];
    for _ in reader.input.at() - start..kinds.len() as u64 {
        let padding = reader.input.byte()?;
        reader.input.check(padding == 0, DecodeErrorKind::Number)?;
    }
    reader.input.allow(kinds.len() as u64)?;
    reader.input.room::<EntryRoom>(kinds.len())?;
    let [lengths, gaps, references] =
        [&lengths, &gaps, &references].map(|bytes| Input::of(bytes, &reader.input.limits));
    let deletions = kinds.iter().filter(|kind| *kind & SORT >= TOGETHER).count();
    let saved = Saved {
        chains: Vec::with_capacity(kinds.len() - deletions),
        deletions: Vec::with_capacity(deletions),
        ..Saved::default()
    };
    let mut reading =
        Reading { lengths, gaps, references, starts: &starts, table, saved, singles: Vec::new() };
    let (mut last, mut rest) = (None, kinds.iter());
    while let Some(first) = rest.next() {
        let has_prefix = *first == PREFIX;
        let kind = if has_prefix { rest.next() } else { Some(first) };
        let entry = kind.and_then(|kind| reading.entry(*kind, has_prefix, last.as_ref()));
        let entry = reader.input.ok(entry, DecodeErrorKind::Number)?;
        let Entry { first, len, stride, .. } = entry;
        match entry.kind {
            MORE => {}
            STRIDE => {
                // Each element has a value, whose bytes pay for it.
                reader.input.room::<[Tag; 3]>(usize::try_from(len).unwrap_or(usize::MAX))?;
                let mut counters = (first.counter()..=entry.last()).step_by(stride.into());
                counters.try_for_each(|counter| reader.claim(Tag::new(first.slot(), counter), 1))?;
            }
            _ => reader.claim(first, entry.last() - first.counter() + 1)?,
        }
        entry
            .target
            .filter(|_| !entry.is_chain())
            .into_iter()
            .for_each(|victim| reader.note_victims(victim, len));
        reader.input.ok(reading.add(&entry, last.as_ref()), DecodeErrorKind::Order)?;
        last = Some(entry);
    }
    Ok((reader.input.ok(reading.finish(), DecodeErrorKind::Order)?, kinds.len()))
}
