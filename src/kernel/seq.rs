//! A sequence: elements in an order on which all replicas agree, wherever they were inserted.
//!
//! Each element is a node of a tree. Its place is its parent, and the side on which it hangs:
//!
//! ```text
//!                 h            reading order: the left children, the node, the right children
//!                  \
//!                   e          "hey" typed by A, one element after the other
//!                    \
//!                     y
//!                    /  \
//!               (ll)      !    between e and y: B has inserted "ll" to the left of y; C has added "!"
//! ```
//!
//! To insert between two visible elements, a replica takes the second one as the parent if it is in
//! the right subtree of the first, and otherwise the first one. So the characters that one writer
//! types in a row stay together, forwards and backwards, whatever others type there at the same
//! time. Siblings are ordered by their dots: ascending on the left side, descending on the right
//! one. The elements that an undo puts back are *adjacent*: closer to their parent than all others.
//!
//! A deleted element becomes a tombstone: it loses its value and keeps its place, because other
//! elements may hang on it. The state is therefore a union of elements, of which some are deleted,
//! and it does not depend on the order of arrival. An element waits until its parent has arrived,
//! and cannot be read before.
//!
//! The events that have deleted elements are kept, too. So a state can give a peer exactly the
//! events that it lacks, and knows when a tombstone is [settled](tombstones).
//!
//! ```text
//! leaves    runs of elements in reading order, and the values of those that are not deleted
//! order     the order of the leaves, with counts: position -> leaf
//! index     dot -> leaf
//! removed   the unsettled deletions, and the tombstones of a sequence that was emptied
//! ```
//!
//! The tree is that of Fugue: Weidner and Kleppmann, *The Art of the Fugue* (2023).

mod anchor;
mod capturing;
mod change;
mod content;
mod deletion;
mod holds;
mod index;
mod loading;
mod order;
mod placing;
mod radix;
mod removed;
mod reverting;
mod saved;
mod span;
mod splices;
mod tombstones;
mod values;
mod waiting;
mod writers;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use smallvec::SmallVec;

pub use self::anchor::Anchor;
pub(crate) use self::change::MAX_ELEMENTS;
pub(crate) use self::change::give_values;
use self::change::{Lost, whole};
pub use self::change::{Run, SeqChange};
use self::content::{Content, later, small};
pub use self::deletion::Deletion;
pub(crate) use self::deletion::{Direction, Hold, Victims};
use self::removed::{Entry, Removed};
pub(crate) use self::reverting::Pins;
pub(crate) use self::saved::{Chain, Saved};
pub use self::splices::Splice;
pub use self::values::{Chars, Values};
use super::context::Context;
use super::{
    Applying, Capturing, Change, DotStore, Earlier, Edit, EditContext, Editable, Merging, Reverting,
    Selection, Settled, Settling, Translation,
};
use crate::causality::{Dot, Names, Tag, Version};

/// The length above which a deletion of a run is remembered.
const LONG_RUN: u64 = 32;

/// A store of elements in an order.
#[derive(Clone)]
pub struct Seq<V> {
    /// `None` if there are no elements, or only packed tombstones.
    content: Option<Box<Content<V>>>,
    removed: Option<Box<Removed>>,
}

impl<V: Values> Seq<V> {
    /// Returns the number of visible elements.
    pub fn len(&self) -> usize {
        self.content.as_ref().map_or(0, |content| content.len)
    }

    /// Returns true if no element is visible.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the values in order, in parts of neighbouring ones.
    pub fn parts(&self) -> impl DoubleEndedIterator<Item = &V> {
        let leaves = self
            .content
            .iter()
            .flat_map(|content| content.order.leaves().map(|leaf| &content.leaves[leaf as usize].values));
        // A leaf may have only deleted elements.
        leaves.filter(|values| values.len() > 0)
    }

    /// Returns the part with an element, and its place there; `None` beyond the end.
    pub fn part_with(&self, at: usize) -> Option<(&V, usize)> {
        let content = self.content.as_ref().filter(|content| at < content.len)?;
        let (leaf, place) = content.order.find(at);
        Some((&content.leaves[leaf as usize].values, place))
    }

    /// Returns the events that `version` has, or those that it lacks.
    fn events(&self, names: &Names, version: &Version, has: bool) -> SeqChange<V> {
        let mut runs = self.content.as_ref().map_or_default(|content| content.runs(names, version, has));
        let deletions = self.removed_events(names, version, has, |run| runs.push(run));
        SeqChange::of_parts(SeqChange::of_runs(runs).runs, deletions)
    }

    /// Returns the deletions that `version` has or lacks, in order and as long as possible, and
    /// passes on such tombstones that are packed.
    fn removed_events(
        &self,
        names: &Names,
        version: &Version,
        has: bool,
        mut take: impl FnMut(Run<V>),
    ) -> Vec<Deletion> {
        let mut deletions = Vec::new();
        for entry in self.entries(names) {
            match entry {
                Entry::Tombstones(run) => {
                    run.split_by(version, |run, is_in| _ = (is_in == has).then(|| take(run)))
                }
                Entry::Deletion(deletion) => deletion.split_by(version, |deletion, is_in| {
                    _ = (is_in == has).then(|| deletion.push_to(&mut deletions));
                }),
            }
        }
        if !deletions.is_sorted_by_key(|deletion| deletion.dot) {
            deletions.sort_unstable_by_key(|deletion| deletion.dot);
            core::mem::take(&mut deletions).into_iter().for_each(|deletion| deletion.push_to(&mut deletions));
        }
        deletions
    }

    /// Returns the elements that are not deleted, also those that wait for their parents.
    fn living(&self, names: &Names) -> Version {
        let Some(content) = &self.content else { return Version::new() };
        let visible = content.visible_spans().map(|span| (names.dot(span.first), span.len.into()));
        Version::from_runs(visible.chain(content.waiting.living()))
    }

    fn is_empty_store(&self) -> bool {
        self.content.is_none() && self.removed.is_none()
    }

    fn all(&self) -> V {
        let mut all = V::default();
        self.parts().for_each(|part| all.append(part.clone()));
        all
    }

    #[inline]
    fn content(&mut self) -> &mut Content<V> {
        self.content.get_or_insert_with(|| Box::new(Content::new()))
    }
}

impl<V> Default for Seq<V> {
    fn default() -> Self {
        Seq { content: None, removed: None }
    }
}

impl<V: Values + PartialEq> PartialEq for Seq<V> {
    fn eq(&self, other: &Self) -> bool {
        // The parts may be cut differently, so they are joined before they are compared.
        self.len() == other.len() && self.all() == other.all()
    }
}

impl<V: Values + Eq> Eq for Seq<V> {}

impl<V: Values + fmt::Debug> fmt::Debug for Seq<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.all().fmt(f)
    }
}

impl<V: Values> Editable for Seq<V> {
    type Change = SeqChange<V>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        V: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

#[doc(hidden)]
impl<V: Values + Eq> Edit<'_, Seq<V>> {
    /// Inserts elements before the visible one at `at`, or at the end.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end.
    pub fn insert(&mut self, at: usize, values: &V::Slice) {
        assert!(at <= self.state.len(), "there is no place {at} in a sequence of {}", self.state.len());
        let len = V::count(values);
        // An insertion of nothing is not an event.
        if len == 0 {
            return;
        }
        let (names, content) = (self.cx.names(), self.state.content());
        let tag = self.cx.mint_many(len as u64);
        let first = self.cx.dot(tag);
        // Copying a value may panic. If the change has the run by then, the state is cleaned.
        // The usual case, a character after the last one, needs no search for its place.
        let mut place = (None, false);
        let typing = content.typing_at(at, (tag, first), len).or_else(|| {
            place = content.parent_for(at);
            // After a leaf was split, only the search has counted the elements before it.
            content.typing_at(at, (tag, first), len)
        });
        if let Some(parent) = typing {
            self.change.insert(first, len, (Some(self.cx.dot(parent)), false), values);
            return content.type_on(tag, len, |all, at| all.insert_copy(at, values));
        }
        let (spot, is_left) = place;
        let parent = spot.map(|spot| names.dot(content.tag(spot)));
        self.change.insert(first, len, (parent, is_left), values);
        let run =
            Run { first, len: len as u64, parent, is_left, is_adjacent: false, values: Some(V::default()) };
        content.put_copy(names, run, spot, values);
    }

    /// Removes visible elements.
    ///
    /// # Panics
    ///
    /// If the range ends beyond the end, or before it begins.
    pub fn remove(&mut self, range: Range<usize>) {
        let len = self.state.len();
        assert!(
            range.start <= range.end && range.end <= len,
            "there is no range {range:?} in a sequence of {len}"
        );
        let Some(content) = self.state.content.as_mut().filter(|_| !range.is_empty()) else { return };
        // Elements that the token does not have must stay.
        if self.cx.has_token() {
            let victims = content.elements(range);
            self.state.delete(victims, self.change, self.cx);
            return;
        }
        // One event deletes the whole range, span by span. The position stays, since the rest moves
        // up to it.
        let dot = self.cx.dot(self.cx.mint());
        let (mut victims, mut left) = (SmallVec::<_, 1>::new(), range.len());
        while left > 0 {
            content.order.go_to(range.start);
            let spot = content.visible(range.start);
            let count = content.span(spot.position).consecutive(spot.offset).min(small(left));
            let victim = (content.tag(spot), u64::from(count));
            if self.cx.is_undoable() {
                self.change.lost().lefts.push((victim.0, content.visible_left(spot)));
            }
            content.bury(spot, count, &mut self.change.lost().values);
            self.change.lost().runs.push(victim);
            victims.push(victim);
            left -= count as usize;
        }
        self.state.write_deletion(dot, &mut victims, None, self.change, self.cx);
    }

    /// Deletes the tombstones among some elements once more, so that they stay until this
    /// transaction is settled.
    pub(crate) fn delete_again(&mut self, elements: impl IntoIterator<Item = Dot>) {
        let names = self.cx.names();
        let elements: BTreeSet<Tag> = elements.into_iter().filter_map(|dot| names.tag(dot)).collect();
        if !elements.is_empty() {
            self.state.unpack(names);
        }
        let Some(content) = &self.state.content else { return };
        let is_tombstone = |tag: &Tag| content.find(*tag).is_some_and(|spot| !content.is_visible(spot));
        let mut victims: Vec<_> = elements.into_iter().filter(is_tombstone).map(|tag| (tag, 1)).collect();
        if !victims.is_empty() {
            self.state.write_deletion(self.cx.dot(self.cx.mint()), &mut victims, None, self.change, self.cx);
        }
    }
}

impl<V: Values> Seq<V> {
    /// Deletes the visible ones of some elements by one event of the running transaction, as far as
    /// it replaces them. Returns true if there were any.
    fn delete(
        &mut self,
        mut elements: Vec<(Tag, u64)>,
        change: &mut SeqChange<V>,
        cx: &EditContext<'_>,
    ) -> bool {
        if cx.has_token() {
            let tags = elements.into_iter().flat_map(|(first, len)| (0..len).map(move |at| later(first, at)));
            elements = tags.filter(|tag| cx.replaces(*tag)).map(|tag| (tag, 1)).collect();
        }
        let Some(content) = &mut self.content else { return false };
        let (mut victims, mut values) = (Vec::new(), V::default());
        for (tag, len) in elements {
            content.delete_with(tag, len, &mut values, |content, spot, len| {
                let tag = content.tag(spot);
                match victims.last_mut() {
                    Some((first, before)) if later(*first, *before) == tag => *before += len,
                    _ => victims.push((tag, len)),
                }
                if cx.is_undoable() {
                    change.lost().lefts.push((tag, content.visible_left(spot)));
                }
            });
        }
        if victims.is_empty() {
            return false;
        }
        let lost = change.lost();
        lost.runs.extend_from_slice_copy(&victims);
        lost.values.append(values);
        self.write_deletion(cx.dot(cx.mint()), &mut victims, None, change, cx);
        true
    }

    /// Records that an event of the running transaction has deleted some elements.
    fn write_deletion(
        &mut self,
        dot: Dot,
        victims: &mut [(Tag, u64)],
        hold: Option<Hold>,
        change: &mut SeqChange<V>,
        cx: &EditContext<'_>,
    ) {
        cx.note_kill();
        // Victims come in reading order. Sorted by event, neighbours are one run.
        victims.sort_unstable_by_key(|(tag, _)| cx.names().dot(*tag));
        let mut runs = Victims::new();
        for (tag, len) in victims {
            let dot = cx.names().dot(*tag);
            match runs.last_mut() {
                Some((first, before))
                    if first.replica() == dot.replica() && first.counter() + *before == dot.counter() =>
                {
                    *before += *len;
                }
                _ => runs.push((dot, *len)),
            }
        }
        // An undo log begins one hold a day.
        let day = cx.undoable_on().filter(|day| self.held_since(cx.names(), dot) != Some(*day));
        let deletion =
            Deletion { hold: hold.or(day.map(|day| Hold::Begin { day })), ..Deletion::new(dot, runs) };
        self.keep_deletion(cx.names(), &deletion);
        change.deletions.push(deletion);
        let lost = change.lost();
        if let Some(emptied) = self.pack() {
            lost.emptied.get_or_insert(emptied);
        }
    }

    /// Adds a run of another replica.
    fn add(&mut self, names: &Names, run: Run<V>) {
        let has_place = |parent| self.content.as_ref()?.find(names.tag(parent)?);
        if self.is_packed() && run.parent.is_some_and(|parent| has_place(parent).is_none()) {
            self.unpack(names);
        }
        self.content().add(names, run);
    }

    /// Applies new deletions of another replica. The values move to `dead`, and victims that may
    /// wait for their parents are added to `waiting`.
    fn apply_deletion(
        &mut self,
        deletion: &Deletion,
        applying: &mut Applying<'_>,
        waiting: &mut Vec<(Dot, u64)>,
        dead: &mut V,
    ) {
        let (Context { names, seen, .. }, fresh) = (applying.context, applying.fresh);
        // A join removes its dead elements by deletions in the names of these, which are no events.
        if !seen.contains(deletion.dot) {
            self.keep_deletion(names, deletion);
        }
        for &(first, len) in &deletion.victims {
            let (replica, last) = (first.replica(), first.counter() + (len - 1));
            let mut parts = SmallVec::<_, 1>::from([(first.counter(), last)]);
            // Otherwise many deletions of a few bytes could each walk all spans.
            if let Some(content) = self.content.as_mut().filter(|_| len > LONG_RUN) {
                let new =
                    content.emptied.parts(replica, first.counter(), last).filter(|(.., is_known)| !is_known);
                parts = new.map(|(from, to, _)| (from, to)).collect();
                content.emptied.insert_run(replica, first.counter(), last);
            }
            for (from, to) in parts {
                // Victims that have not arrived yet will be deleted when they do.
                for (from, to, _) in seen.parts(replica, from, to).filter(|(.., is_seen)| !is_seen) {
                    let missing = fresh.parts(replica, from, to).filter(|(.., is_fresh)| !is_fresh);
                    missing.for_each(|(from, to, _)| _ = applying.runs.killed.insert_run(replica, from, to));
                }
                let (first, len) = (Dot::trusted(replica, from), to - from + 1);
                if let Some((content, tag)) = self.content.as_mut().zip(names.tag(first)) {
                    content.delete(tag, len, dead);
                    waiting.extend((!content.waiting.is_empty()).then_some((first, len)));
                }
            }
        }
        match deletion.direction {
            Direction::Together => applying.applied.push(deletion.dot),
            _ => {
                _ = applying.runs.applied.insert_run(
                    deletion.dot.replica(),
                    deletion.dot.counter(),
                    deletion.last().counter(),
                )
            }
        }
    }
}

impl<V: Values + Eq> DotStore for Seq<V> {
    fn is_empty(&self) -> bool {
        self.is_empty_store()
    }

    fn is_present(&self) -> bool {
        !self.is_empty()
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let victims = self.content.as_ref().map(|content| content.elements(0..content.len));
        self.delete(victims.unwrap_or_default(), change, cx);
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        let (context, fresh) = (applying.context, applying.fresh);
        let (names, mut dead) = (&context.names, V::default());
        for run in change.runs {
            let (replica, first, last) = (run.first.replica(), run.first.counter(), run.last().counter());
            // Usually the whole run is new. Splitting it would copy its values several times.
            if context.ahead.is_empty() && fresh.has_run(replica, first, last) {
                applying.runs.applied.insert_run(replica, first, last);
                self.add(names, run);
                continue;
            }
            run.split_by(fresh, |run, is_new| {
                if !is_new {
                    return;
                }
                applying.runs.applied.insert_run(replica, run.first.counter(), run.last().counter());
                run.split_by(&context.ahead, |mut run, is_gone| {
                    if is_gone {
                        run.values.take().into_iter().for_each(|values| dead.append(values));
                    }
                    self.add(names, run);
                });
            });
        }
        let mut waiting = Vec::new();
        for deletion in change.deletions {
            deletion.split_by(fresh, |deletion, is_new| {
                if is_new {
                    self.apply_deletion(&deletion, applying, &mut waiting, &mut dead);
                }
            });
        }
        if let Some(content) = self.content.as_mut().filter(|_| !waiting.is_empty()) {
            content.waiting.delete(&Version::from_runs(waiting), &mut dead);
        }
        self.pack();
        // Dropping a value may panic. By then everything is done here.
        drop(dead);
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        let Merging { here, there, names, .. } = *merging;
        // Copying a value may panic, so that comes first.
        let unseen = other.events(&there.names, &here.seen, false);
        // An element is dead if the other state knows it and does not have it alive. It is dropped
        // after the merge.
        let missing = self.living(names).difference(&other.living(&there.names));
        let mut gone = missing.intersection(&there.seen);
        gone.union(&missing.intersection(&there.ahead));
        for (replica, first, last) in gone.intervals() {
            let (dot, len) = (Dot::trusted(replica, first), last - first + 1);
            let tags = names.tag(dot).into_iter().flat_map(|tag| (0..len).map(move |at| later(tag, at)));
            tags.for_each(|tag| _ = merging.notes_dead(tag));
            dead.deletions.push(Deletion::new(dot, SmallVec::from([(dot, len)])));
        }
        for run in unseen.runs {
            run.split_by(&here.ahead, |mut run, is_gone| {
                // Elements that were deleted before they arrived only need their places.
                run.values = run.values.filter(|_| !is_gone);
                self.add(names, run);
            });
        }
        self.drop_holds(names, &other, &there.names, &there.horizon);
        unseen.deletions.iter().for_each(|deletion| self.keep_deletion(names, deletion));
        self.pack();
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        self.events(naming.mine, Version::EMPTY, false) == other.events(naming.theirs, Version::EMPTY, false)
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        let (events, has) = wanted.events().map_or((Version::EMPTY, false), |(_, events)| (events, true));
        self.events(names, events, has)
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        // Everything is gone.
        let Some((names, events)) = gone.events() else { return *self = Seq::default() };
        if events.is_empty() {
            return;
        }
        let mut dead = V::default();
        if gone.is_undone() {
            self.unpack_without(names, events);
            self.content.iter_mut().for_each(|content| dead = content.take_back(names, events));
        } else {
            let victims = self.living(names).intersection(events);
            if let Some(content) = &mut self.content {
                for (replica, first, last) in victims.intervals() {
                    let tag = names.tag(Dot::trusted(replica, first));
                    tag.into_iter().for_each(|tag| content.delete(tag, last - first + 1, &mut dead));
                }
                content.waiting.delete(&victims, &mut dead);
            }
        }
        self.pack();
        // Dropping a value may panic. By then everything is done here.
        drop(dead);
    }

    fn settle(&mut self, settling: &Settling) {
        self.settle_except(settling, []);
    }

    fn keeps_rule(_: &Self::Change, _: &EditContext<'_>, _: Settled) -> bool {
        true
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let Lost { runs: lost, mut values, .. } = change.take_lost();
        let SeqChange { runs, deletions, .. } = core::mem::take(change);
        let (mut minted, mut dead) = (Version::new(), V::default());
        cx.minted().into_iter().for_each(|(first, last)| _ = minted.insert_run(cx.replica(), first, last));
        if !deletions.is_empty() {
            self.unpack_without(cx.names(), &minted);
        }
        if let Some(content) = &mut self.content {
            // The values were appended in this order, so the last ones are taken off first.
            for (tag, len) in lost.into_iter().rev() {
                content.revive(tag, values.split_off(values.len() - whole(len)));
            }
            // A transaction that has only deleted leaves no elements to take back.
            if !runs.is_empty() {
                dead = content.take_back(cx.names(), &minted);
            }
        }
        self.pack();
        // Dropping a value may panic. By then everything is done here.
        drop((runs, dead));
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        self.touched(change, earlier)
    }

    fn tidy(&mut self, _: &mut Self::Change, _: &EditContext<'_>) {}

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        if !change.is_empty() {
            self.capture_elements(change, inverse, capturing);
        }
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.other_element(names, own)
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        self.expired_holds(names, before)
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        if !inverse.is_empty() {
            edit.revert_elements(inverse, &Pins::default(), reverting);
        }
    }
}

#[cfg(test)]
mod tests;
