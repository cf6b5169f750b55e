//! The leaf of each element of a sequence, by dot. An entry has consecutive elements in one leaf,
//! so a text that was typed in a row needs few entries.

use alloc::vec::Vec;
use core::cmp::Ordering;

use super::content::{Leaf, is_next, later};
use super::radix;
use crate::blocks::{Blocks, Few, Place};
use crate::causality::Tag;

/// Sorted entries that do not overlap.
#[derive(Clone, Default)]
pub(super) struct Index {
    entries: Blocks<Entry>,
}

/// A range of dots. All elements with such dots are in one leaf.
#[derive(Clone, Copy)]
struct Entry {
    first: Tag,
    last: Tag,
    leaf: u32,
}

/// The place of an entry that was found, if any.
pub(super) type Near = Option<Place>;

impl Entry {
    /// Compares with an element, which is `Equal` if the entry has it.
    fn place_of(&self, tag: Tag) -> Ordering {
        match (self.first.cmp(&tag), self.last.cmp(&tag)) {
            (Ordering::Greater, _) => Ordering::Greater,
            (_, Ordering::Less) => Ordering::Less,
            _ => Ordering::Equal,
        }
    }

    /// Compares with an entry that is `Equal` if the two overlap, or if it continues in the same
    /// leaf.
    fn compare(&self, new: &Entry) -> Ordering {
        if self.last < new.first && !(self.leaf == new.leaf && is_next(self.last, new.first)) {
            Ordering::Less
        } else if self.first > new.last {
            Ordering::Greater
        } else {
            Ordering::Equal
        }
    }
}

impl Index {
    /// Creates the index of all elements in some leaves.
    pub(super) fn of<V>(leaves: &[Leaf<V>]) -> Self {
        let mut entries: Vec<Entry> = Vec::with_capacity(leaves.iter().map(|leaf| leaf.spans.len()).sum());
        for (leaf, Leaf { spans, .. }) in (0..).zip(leaves) {
            entries.extend(spans.iter().map(|span| Entry { first: span.first, last: span.last(), leaf }));
        }
        radix::sort(&mut entries, |entry| entry.first.bits());
        entries.dedup_by(|next, last| {
            let is_joined = last.leaf == next.leaf && is_next(last.last, next.first);
            if is_joined {
                last.last = next.last;
            }
            is_joined
        });
        Index { entries: Few::from_vec(entries).into() }
    }

    /// Returns the leaf of an element. `near` is the place of the entry that was found before, and
    /// is moved to the one of this element.
    pub(super) fn find(&self, tag: Tag, near: &mut Near) -> Option<u32> {
        // A walk over many events nearly always continues in the next entry.
        if let Some((block, at)) = *near {
            for next in [(block, at + 1), (block + 1, 0)] {
                if let Some(entry) = self.entries.get(next).filter(|entry| entry.place_of(tag).is_eq()) {
                    *near = Some(next);
                    return Some(entry.leaf);
                }
            }
        }
        let place = self.entries.find(|entry| entry.place_of(tag)).ok()?;
        *near = Some(place);
        self.entries.get(place).map(|entry| entry.leaf)
    }

    /// Returns the first dot of the first entry that begins after `tag`.
    pub(super) fn next(&self, tag: Tag) -> Option<Tag> {
        let place = self.entries.find(|entry| entry.first.cmp(&tag).then(Ordering::Less));
        let place = place.unwrap_or_else(|place| place);
        self.entries.get(place).map(|entry| entry.first)
    }

    /// Returns the last dot of the last entry that ends before `tag`.
    pub(super) fn previous(&self, tag: Tag) -> Option<Tag> {
        let mut last = None;
        // A binary search compares with both neighbours of the place that it finds.
        _ = self.entries.find(|entry| {
            last = last.max(Some(entry.last).filter(|last| *last < tag));
            entry.last.cmp(&tag).then(Ordering::Greater)
        });
        last
    }

    /// Records the leaf of some elements, wherever they were before.
    pub(super) fn note(&mut self, first: Tag, last: Tag, leaf: u32) {
        let mut new = Entry { first, last, leaf };
        loop {
            let place = match self.entries.find(|entry| entry.compare(&new)) {
                Ok(place) => place,
                Err(place) => return self.entries.insert(place, new),
            };
            let Some(old) = self.entries.get_mut(place) else { return };
            // The elements are noted there already.
            if old.leaf == leaf && old.first <= new.first && new.last <= old.last {
                return;
            }
            // The same elements are in another leaf now, so the entry keeps its place.
            if old.first == new.first && old.last == new.last {
                old.leaf = leaf;
                return;
            }
            let old = *old;
            self.entries.remove(place);
            if old.leaf == leaf {
                // The longer entry may touch the next one, which is joined in the next round.
                (new.first, new.last) = (new.first.min(old.first), new.last.max(old.last));
                continue;
            }
            // The elements beside the new ones stay where they were.
            if old.first < new.first {
                self.insert(Entry { last: Tag::new(new.first.slot(), new.first.counter() - 1), ..old });
            }
            if old.last > new.last {
                self.insert(Entry { first: later(new.last, 1), ..old });
            }
        }
    }

    fn insert(&mut self, entry: Entry) {
        let place = self.entries.find(|other| other.first.cmp(&entry.first));
        self.entries.insert(place.unwrap_or_else(|place| place), entry);
    }
}
