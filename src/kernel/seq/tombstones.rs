//! The garbage collection of tombstones: a tombstone is packed when nothing is visible, and dropped
//! when it is settled.
//!
//! ```text
//! before    a - (b) - c - (d) - (e)       b, d and e are deleted, and that is stable
//! settled   a - (b) - c                   b stays, because c hangs on it
//! ```
//!
//! A writer names only elements that it sees, and tombstones that it sees pinned or
//! [held](super::holds). Every event that has not arrived was written after the stable deletions, so
//! none needs a dropped tombstone.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::content::{Content, Position, Spot, small};
use super::removed::{Entry, Removed};
use super::span::Span;
use super::{Deletion, Seq, Values};
use crate::causality::{Dot, Names, Tag, Version};
use crate::kernel::Settling;

impl<V: Values> Seq<V> {
    pub(super) fn entries<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = Entry<V>> {
        self.removed.iter().flat_map(|removed| removed.entries(names))
    }

    /// Returns the unsettled deletions, in the order of their arrival.
    pub(super) fn deletions<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = Deletion> {
        self.entries(names).filter_map(|entry| match entry {
            Entry::Deletion(deletion) => Some(deletion),
            Entry::Tombstones(_) => None,
        })
    }

    pub(super) fn keep_deletion(&mut self, names: &Names, deletion: &Deletion) {
        self.removed.get_or_insert_default().push_deletion(names, deletion);
    }

    pub(crate) fn is_packed(&self) -> bool {
        self.removed.as_ref().is_some_and(|removed| removed.has_tombstones)
    }

    /// Packs the tombstones if there are no other elements, and returns the tree that had them.
    pub(super) fn pack(&mut self) -> Option<Box<Content<V>>> {
        let content = self.content.take_if(|content| {
            // Otherwise each pair of an insertion and a deletion could move all tombstones twice.
            let is_cheap = !content.was_unpacked || content.leaves.len() == 1;
            content.len == 0 && content.waiting.is_empty() && is_cheap
        })?;
        content.spans().for_each(|span| self.removed.get_or_insert_default().push_tombstones(span));
        Some(content)
    }

    /// Puts the packed tombstones back into the tree.
    pub(crate) fn unpack(&mut self, names: &Names) {
        if self.is_packed() {
            self.unpack_without(names, Version::EMPTY);
            self.content().was_unpacked = true;
        }
    }

    /// Puts the packed tombstones back into the tree, and forgets the deletions by some events.
    pub(super) fn unpack_without(&mut self, names: &Names, events: &Version) {
        let removed: Option<Box<Removed>> = self.removed.take();
        for entry in removed.iter().flat_map(|removed| removed.entries(names)) {
            match entry {
                Entry::Tombstones(run) => self.content().add(names, run),
                Entry::Deletion(deletion) => deletion.split_by(events, |deletion, is_forgotten| {
                    if !is_forgotten {
                        self.keep_deletion(names, &deletion);
                    }
                }),
            }
        }
    }

    /// Drops the settled deletions, and the tombstones that nothing needs any more.
    ///
    /// `pins` are elements that other facts refer to. A transaction that releases a pin must
    /// [delete the element again](crate::Edit::delete_again), or a descendant of it. Then the
    /// element stays until that transaction is settled.
    pub(crate) fn settle_except(&mut self, settling: &Settling, pins: impl IntoIterator<Item = Dot>) {
        let (names, horizon) = (&settling.names, &*settling.horizon);
        if !self.may_drop(settling) {
            return;
        }
        self.unpack_without(names, &self.unheld(names, horizon));
        let victims = self.deletions(names).flat_map(|deletion| deletion.victims);
        let referred = Version::from_runs(victims.chain(pins.into_iter().map(|pin| (pin, 1))));
        if let Some(content) = &mut self.content {
            content.drop_tombstones(|span| {
                let (first, last) = (names.dot(span.first), span.last().counter());
                // The last element of a span needs all others as its ancestors.
                if last > horizon.last(first.replica()) {
                    return span.len;
                }
                let parts = referred.parts(first.replica(), first.counter(), last);
                let needed = parts.filter(|(.., is_in)| *is_in).last();
                needed.map_or(0, |(_, to, _)| small(to - first.counter() + 1))
            });
        }
        self.pack();
        if self.is_empty_store() {
            settling.note_drop();
        }
    }

    /// Returns false if settling certainly changes nothing here, as in most texts most of the time.
    fn may_drop(&self, settling: &Settling) -> bool {
        let (names, is_new) = (&settling.names, |last: Tag| settling.is_join || settling.is_new(last));
        let forgets = || {
            let unheld = self.unheld(names, &settling.horizon);
            self.deletions(names).any(|deletion| unheld.contains(deletion.dot))
        };
        let is_due =
            |entry| matches!(entry, Entry::Tombstones(run) if names.tag(run.last()).is_some_and(is_new));
        let mut spans = self.content.iter().flat_map(|content| content.spans());
        self.removed.as_ref().is_some_and(|removed| removed.has_unheld) && forgets()
            || self.is_packed() && self.entries(names).any(is_due)
            || spans.any(|span| span.is_deleted && is_new(span.last()))
    }
}

impl<V: Values> Content<V> {
    /// Drops tombstones. `needed` returns the number of elements that stay at the beginning of a
    /// deleted span. The ancestors of all elements that stay, stay too.
    fn drop_tombstones(&mut self, needed: impl Fn(&Span) -> u32) {
        let needed = |span| if Span::visible(span) > 0 { span.len } else { needed(span) };
        let mut kept: Vec<Vec<u32>> =
            self.leaves.iter().map(|leaf| leaf.spans.iter().map(needed).collect()).collect();
        let spans = self.leaves.iter().zip(&kept).flat_map(|(leaf, kept)| leaf.spans.iter().zip(kept));
        let mut parents: Vec<Tag> =
            spans.clone().filter(|(_, kept)| **kept > 0).filter_map(|(span, _)| span.parent).collect();
        if spans.into_iter().all(|(span, kept)| span.len == *kept) {
            return;
        }
        while let Some(parent) = parents.pop() {
            let Some(Spot { position, offset }) = self.find(parent) else { continue };
            let Position { leaf, at } = position;
            let kept = &mut kept[leaf as usize][at];
            if *kept == 0 {
                parents.extend(self.span(position).parent);
            }
            *kept = (offset + 1).max(*kept);
        }
        let (mut spans, mut values) = (Vec::new(), V::default());
        for leaf in self.order.leaves().map(|leaf| leaf as usize) {
            let stay = self.leaves[leaf].spans.iter().zip(&kept[leaf]).filter(|(_, len)| **len > 0);
            stay.for_each(|(span, len)| super::loading::add(&mut spans, Span { len: *len, ..*span }));
            values.append(core::mem::take(&mut self.leaves[leaf].values));
        }
        self.waiting = core::mem::replace(self, Content::of_spans(spans, values)).waiting;
    }
}
