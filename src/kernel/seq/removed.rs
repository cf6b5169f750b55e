//! The bytes that a sequence keeps of removed elements until they are settled.
//!
//! ```text
//! deletion     kind and length, event, victim     then kind, length and victim for each further run
//! hold         kind and day                       before its deletion
//! tombstone    kind and length, first element, parent
//! ```
//!
//! Dots are differences to the ones before, so a backspace takes three bytes. Entries are only
//! appended, and are never searched: exporting, merging and settling read all of them.

use alloc::boxed::Box;

use smallvec::SmallVec;

use super::change::Run;
use super::deletion::{Deletion, Direction, Hold, Victims};
use super::holds::Holds;
use super::span::Span;
use crate::causality::{Dot, Names, ReplicaId, Tag};

/// The deletions of a sequence, and the tombstones that have left its tree, in the order of
/// arrival.
#[derive(Clone, Default)]
pub(super) struct Removed {
    bytes: Bytes,
    last: Last,
    pub(super) has_tombstones: bool,
    /// True if a deletion was not held when it came, or ends holds. Otherwise settling forgets none.
    pub(super) has_unheld: bool,
    pub(super) holds: Option<Box<Holds>>,
}

/// A removed note fits without an allocation.
type Bytes = SmallVec<u8, 16>;

/// The bits of the last event and of the last element.
#[derive(Clone, Copy, Default)]
struct Last {
    event: u64,
    element: u64,
}

pub(super) enum Entry<V> {
    Deletion(Deletion),
    Tombstones(Run<V>),
}

const TOGETHER: u64 = 0;
/// As `TOGETHER`, and another run of victims follows.
const MORE: u64 = 1;
const FORWARDS: u64 = 2;
const BACKWARDS: u64 = 3;
/// Marks a victim whose replica has no name, because none of its events has arrived. The dot follows
/// in full.
const UNNAMED: u64 = 4;
/// Tombstones with a parent. The two lowest bits are `LEFT` and `ADJACENT`.
const CHILD: u64 = 8;
const LEFT: u64 = 1;
const ADJACENT: u64 = 2;
const TOP: u64 = 12;
const BEGIN: u64 = 13;
const END: u64 = 14;
const KINDS: u64 = 16;

impl Removed {
    pub(super) fn push_deletion(&mut self, names: &Names, deletion: &Deletion) {
        let event = names.tag(deletion.dot).expect("the replicas of all events have names");
        if let Some(hold) = deletion.hold {
            self.holds.get_or_insert_default().add(event, hold, &deletion.victims);
            let head = if let Hold::Begin { day } = hold { u64::from(day) * KINDS + BEGIN } else { END };
            put(&mut self.bytes, head);
        }
        let is_held = |holds: &Holds| holds.open_until(names, event).next().is_some();
        self.has_unheld = self.has_unheld
            || deletion.hold == Some(Hold::End)
            || !self.holds.as_deref().is_some_and(is_held);
        for (at, (first, len)) in deletion.victims.iter().enumerate() {
            let kind = match deletion.direction {
                Direction::Together if at + 1 < deletion.victims.len() => MORE,
                Direction::Together => TOGETHER,
                Direction::Forwards => FORWARDS,
                Direction::Backwards => BACKWARDS,
            };
            let tag = names.tag(*first);
            put(&mut self.bytes, len * KINDS + kind + tag.map_or(UNNAMED, |_| 0));
            if at == 0 {
                put(&mut self.bytes, step(&mut self.last.event, event));
            }
            if let Some(tag) = tag {
                put(&mut self.bytes, step(&mut self.last.element, tag));
            } else {
                self.bytes.extend_from_slice_copy(&first.replica().as_u128().to_le_bytes());
                put(&mut self.bytes, first.counter());
            }
        }
    }

    pub(super) fn push_tombstones(&mut self, span: &Span) {
        let side = u64::from(span.is_left) * LEFT + u64::from(span.is_adjacent) * ADJACENT;
        let kind = span.parent.map_or(TOP, |_| CHILD + side);
        put(&mut self.bytes, u64::from(span.len) * KINDS + kind);
        for element in [span.first].into_iter().chain(span.parent) {
            put(&mut self.bytes, step(&mut self.last.element, element));
        }
        self.has_tombstones = true;
    }

    pub(super) fn entries<'a, V>(&'a self, names: &'a Names) -> impl Iterator<Item = Entry<V>> {
        let mut reader = Reader { bytes: self.bytes.iter(), last: Last::default(), names };
        core::iter::from_fn(move || reader.entry())
    }
}

#[inline]
fn put(bytes: &mut Bytes, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

/// Moves `last` to a tag, and returns a number that is small if the two are close.
fn step(last: &mut u64, to: Tag) -> u64 {
    let difference = to.bits().wrapping_sub(core::mem::replace(last, to.bits())).cast_signed();
    ((difference << 1) ^ (difference >> 63)).cast_unsigned()
}

/// Moves `last` by the result of [`step`].
fn follow(last: &mut u64, step: u64) -> Option<Tag> {
    *last = last.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg());
    Tag::from_bits(*last)
}

/// Reads bytes that this module has written, so `None` means their end.
struct Reader<'a> {
    bytes: core::slice::Iter<'a, u8>,
    last: Last,
    names: &'a Names,
}

impl Reader<'_> {
    fn entry<V>(&mut self) -> Option<Entry<V>> {
        let (mut kind, mut len) = self.head()?;
        let hold = match kind {
            CHILD..=TOP => {
                let first = self.element(CHILD)?;
                let parent = if kind == TOP { None } else { Some(self.element(CHILD)?) };
                let (is_left, is_adjacent) = (kind & LEFT > 0, kind & ADJACENT > 0);
                return Some(Entry::Tombstones(Run {
                    first,
                    len,
                    parent,
                    is_left,
                    is_adjacent,
                    values: None,
                }));
            }
            BEGIN => Some(Hold::Begin { day: len.try_into().ok()? }),
            END => Some(Hold::End),
            _ => None,
        };
        if hold.is_some() {
            (kind, len) = self.head()?;
        }
        let step = self.number()?;
        let (dot, mut victims) = (self.names.dot(follow(&mut self.last.event, step)?), Victims::new());
        while kind & !UNNAMED == MORE {
            victims.push((self.element(kind)?, len));
            (kind, len) = self.head()?;
        }
        victims.push((self.element(kind)?, len));
        let direction = match kind & !UNNAMED {
            FORWARDS => Direction::Forwards,
            BACKWARDS => Direction::Backwards,
            _ => Direction::Together,
        };
        Some(Entry::Deletion(Deletion { dot, victims, direction, hold }))
    }

    fn head(&mut self) -> Option<(u64, u64)> {
        self.number().map(|head| (head % KINDS, head / KINDS))
    }

    fn element(&mut self, kind: u64) -> Option<Dot> {
        if kind & UNNAMED > 0 {
            let id = core::array::from_fn(|_| self.bytes.next().copied().unwrap_or_default());
            return Dot::new(ReplicaId::from_u128(u128::from_le_bytes(id)), self.number()?);
        }
        let step = self.number()?;
        follow(&mut self.last.element, step).map(|tag| self.names.dot(tag))
    }

    fn number(&mut self) -> Option<u64> {
        let (mut number, mut shift) = (0, 0);
        loop {
            let byte = *self.bytes.next()?;
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Some(number);
            }
            shift += 7;
        }
    }
}
