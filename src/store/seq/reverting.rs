//! Undoing earlier transactions in a sequence, element by element.
//!
//! ```text
//! deleted     a (b) (c) d             the places of b and c stay, until they are settled
//! undone      a b' c' (b) (c) d       new elements, next to the same visible ones
//! undone      a b' (b) x c' (c) d     if others have inserted x between the two
//! ```
//!
//! In the inverse, runs are elements to be put back, each with its former event, and with its left
//! neighbour as its parent. Deletions name elements that were there afterwards.
//!
//! Another replica may have dropped a tombstone already. So new elements hang only on *kept* ones:
//! those that are visible, and those to which marks are attached.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::iter;

use super::change::{Lost, Run, whole};
use super::content::{Content, Position, Spot};
use super::{Anchor, Deletion, Seq, SeqChange, Values, Victims};
use crate::causality::{Names, Tag};
use crate::store::{Capturing, Edit, Reverting, Successors};
use crate::{Dot, Version};

/// The most removed elements on each side of an anchor among which one that was put back is sought.
const MAX_ANCHOR_SEARCH: usize = 4_096;

impl<V: Values> SeqChange<V> {
    fn victims(&self) -> impl Iterator<Item = (Dot, u64)> + '_ {
        self.deletions.iter().flat_map(|deletion| deletion.victims.iter().copied())
    }

    /// Returns a change that names some elements.
    pub(super) fn naming(elements: &Version) -> Self {
        let runs = elements.intervals();
        let victims: Victims =
            runs.map(|(replica, first, last)| (Dot::trusted(replica, first), last - first + 1)).collect();
        let deletion = victims.first().map(|(dot, _)| *dot).map(|dot| Deletion::new(dot, victims));
        SeqChange::of_parts(Vec::new(), deletion.into_iter().collect())
    }
}

impl<V: Values> Seq<V> {
    /// Adds the last transaction to an inverse.
    pub(super) fn capture_elements(
        &self,
        change: &mut SeqChange<V>,
        inverse: &mut SeqChange<V>,
        capturing: Capturing<'_>,
    ) {
        let Capturing { names, all, .. } = capturing;
        let Lost { runs: lost, values, emptied } = change.take_lost();
        let lost: Vec<(Dot, u64)> = lost.into_iter().map(|(tag, len)| (names.dot(tag), len)).collect();
        let inserted = change.runs.iter().map(|run| (run.first, run.len));
        let mut left = Version::from_runs(inverse.victims().chain(inserted));
        left.subtract(&Version::from_runs(lost.iter().copied()));
        let mut runs = core::mem::take(&mut inverse.runs);
        let parts = values.into_parts(lost.iter().map(|(_, len)| whole(*len)));
        for ((first, len), values) in lost.iter().copied().zip(parts) {
            let run = Run { first, len, parent: None, is_left: false, values: Some(values) };
            run.split_by(all, |run, is_own| runs.extend(Some(run).filter(|_| !is_own)));
        }
        if let Some(content) = emptied.as_ref().or(self.content.as_ref()).filter(|_| !lost.is_empty()) {
            runs = content.with_neighbours(names, runs);
        }
        *inverse =
            SeqChange::of_parts(SeqChange::of_runs(runs).runs, SeqChange::<V>::naming(&left).deletions);
    }

    pub(super) fn other_element(&self, names: &Names, own: &Version) -> Option<SeqChange<V>> {
        let mut others = self.content.iter().flat_map(|content| content.visible_spans()).filter_map(|span| {
            let (first, last) = (names.dot(span.first), span.last().counter());
            let mut parts = own.parts(first.replica(), first.counter(), last);
            let (counter, ..) = parts.find(|(.., is_own)| !is_own)?;
            Some(Dot::trusted(first.replica(), counter))
        });
        others.next().map(|dot| SeqChange::naming(&Version::of_one(dot)))
    }

    /// Returns an anchor at a visible element, for one that may be at a removed element. `now`
    /// returns the event that stands for an element.
    pub(crate) fn visible_anchor(
        &self,
        names: &Names,
        anchor: Anchor,
        now: impl Fn(Dot) -> Dot,
    ) -> Option<Anchor> {
        let anchor = anchor.map(&now);
        let (Some(dot), Some(content)) = (anchor.element(), &self.content) else {
            return anchor.element().is_none().then_some(anchor);
        };
        let find = |dot| content.find(names.tag(dot)?);
        let restored = |old| Some(now(old)).filter(|new| *new != old).and_then(find);
        let at = match find(dot) {
            Some(spot) if content.is_visible(spot) => return Some(anchor),
            // The neighbours of the tombstone may have been put back on either side of it.
            Some(spot) => {
                let nearest = |step: fn(&Content<V>, Spot) -> Option<Spot>| {
                    let all =
                        iter::successors(Some(spot), |spot| step(content, *spot)).take(MAX_ANCHOR_SEARCH);
                    all.take_while(|spot| !content.is_visible(*spot))
                        .find_map(|spot| restored(names.dot(content.tag(spot))))
                };
                let after = nearest(Content::before).map(|left| content.count_through(left));
                after.unwrap_or_else(|| content.count_before(nearest(Content::after).unwrap_or(spot)))
            }
            // The tombstone is settled. The elements that were typed before it are the best guess.
            None => {
                let earlier = (1..dot.counter()).rev().map(|counter| Dot::trusted(dot.replica(), counter));
                content.count_through(earlier.take(MAX_ANCHOR_SEARCH).find_map(|dot| find(now(dot)))?)
            }
        };
        // If the element is put back later, it is on the same side of the anchor as before.
        match anchor {
            Anchor::Before(_) => self.after(names, at),
            Anchor::After(_) => self.before(names, at),
        }
    }
}

impl<V: Values> Edit<'_, Seq<V>> {
    /// Deletes the elements that the transactions have inserted, and puts back those that they have
    /// deleted.
    pub(super) fn revert_elements(&mut self, inverse: SeqChange<V>, reverting: &mut Reverting<'_>) {
        let names = self.pen.names();
        // The inverse also names elements of others, as witnesses that an entry existed. Only own
        // ones are deleted.
        let own = reverting.made_among(&Version::from_runs(inverse.victims()));
        let mut elements = Vec::new();
        for (replica, first, last) in own.intervals() {
            reverting.each_now(Dot::trusted(replica, first), last - first + 1, |first, len| {
                elements.extend(names.tag(first).map(|tag| (tag, len)));
            });
        }
        let has_restored = !inverse.runs.is_empty();
        if has_restored {
            self.restore(inverse.runs, reverting);
        }
        // Others may have deleted all elements that the transactions had inserted.
        if !self.state.delete(elements, self.change, self.pen) && !has_restored {
            reverting.blocked += usize::from(!own.is_empty());
        }
    }

    /// Puts back deleted elements, each after its left neighbour.
    fn restore(&mut self, runs: Vec<Run<V>>, reverting: &mut Reverting<'_>) {
        let names = self.pen.names();
        self.state.unpack(names);
        let content = self.state.content();
        let parts = runs.into_iter().flat_map(|run| content.cut(names, run, &reverting.anchors));
        let mut parts: BTreeMap<Dot, Run<V>> = parts.map(|(part, _)| (part.first, part)).collect();
        let anchors = reverting.anchors.iter().filter_map(|dot| content.find(names.tag(*dot)?));
        let mut pinned: Vec<Spot> = anchors.filter(|spot| !content.is_visible(*spot)).collect();
        pinned.sort_by_cached_key(|spot| content.rank(*spot));
        let pinned: Vec<Tag> = pinned.into_iter().map(|spot| content.tag(spot)).collect();
        let (mut pending, mut new) = (Vec::new(), Successors::default());
        while let Some(part) = pending.pop().or_else(|| Some(parts.pop_first()?.1)) {
            let left = part
                .parent
                .and_then(|left| parts.range(..=left).next_back().filter(|(_, other)| other.last() >= left));
            if let Some(left) = left.map(|(first, _)| *first).and_then(|first| parts.remove(&first)) {
                pending.extend([part, left]);
                continue;
            }
            let is_own = |first, len| {
                let first = names.dot(first);
                // Elements that this undo deletes must not keep a part from its marks.
                let goes = reverting.own.has_run(first.replica(), first.counter(), first.counter() + len - 1);
                reverting.is_of_user(first, self.pen) && !goes
            };
            let restoring = Restoring { content, names, pinned: &pinned };
            let left = restoring.restored_before(part.first, reverting);
            let left = left.or(part.parent.map(|left| new.now(reverting.now(left))));
            let (spot, is_left) = restoring.parent_after(restoring.kept_before(&part, left, is_own));
            let first = self.pen.dot(self.pen.mint_many(part.len));
            let put_back = (part.first, part.len, first);
            let run = Run { first, parent: spot.map(|spot| names.dot(content.tag(spot))), is_left, ..part };
            // Copying a value may panic. If the change has the run by then, the state is cleaned.
            self.change.push(run.clone());
            content.put(names, run, spot);
            new.extend([put_back]);
            reverting.put_back.push(put_back);
        }
    }
}

/// A sequence into which deleted elements are put back.
struct Restoring<'a, V> {
    content: &'a Content<V>,
    names: &'a Names,
    /// The tombstones to which marks are attached, in reading order.
    pinned: &'a [Tag],
}

impl<V: Values> Restoring<'_, V> {
    fn find(&self, dot: Dot) -> Option<Spot> {
        self.content.find(self.names.tag(dot)?)
    }

    /// Returns the successor of the element that was typed right before a tombstone, if an earlier
    /// step has deleted that one and was undone first.
    fn restored_before(&self, dot: Dot, reverting: &Reverting<'_>) -> Option<Dot> {
        let before = self.names.dot(self.content.tag(self.content.before(self.find(dot)?)?));
        let new = reverting.now_since(before);
        let is_back = self.find(new).is_some_and(|spot| self.content.is_visible(spot));
        (before.next() == Some(dot) && new != before && is_back && !reverting.own.contains(new))
            .then_some(new)
    }

    /// Returns the kept element after which a part returns; `None` for the beginning. `left` is its
    /// left neighbour now.
    fn kept_before(
        &self,
        part: &Run<V>,
        left: Option<Dot>,
        is_own: impl Fn(Tag, u64) -> bool,
    ) -> Option<Spot> {
        let (content, tombstone) = (self.content, self.find(part.first));
        let left = match left.map(|left| self.find(left).ok_or(left)).transpose() {
            Ok(left) => left,
            Err(dropped) => return self.last_kept(tombstone.or_else(|| self.typed_before(dropped))?),
        };
        let is_later = |spot: &Spot| left.is_none_or(|left| content.rank(left) < content.rank(*spot));
        let Some(tombstone) = tombstone.filter(is_later) else { return self.last_kept(left?) };
        // The tombstone orders the part among the insertions of others. Own elements were put back
        // without regard to it.
        let from = left.map_or(0, |left| content.count_through(left));
        let (mut at, end) = (from, content.count_before(tombstone));
        while at < end {
            let spot = content.visible(at);
            let len = content.span(spot.position).consecutive(spot.offset);
            if is_own(content.tag(spot), len.into()) {
                return if at == from { self.last_kept(left?) } else { Some(content.visible(at - 1)) };
            }
            at += len as usize;
        }
        self.last_kept(tombstone)
    }

    /// Returns the last element that the writer of `dot` has inserted before it.
    fn typed_before(&self, dot: Dot) -> Option<Spot> {
        let tag = self.names.tag(dot)?;
        let lasts = self.content.spans().filter(|span| span.first < tag).map(|span| span.last());
        self.content.find(lasts.max().filter(|last| last.slot() == tag.slot())?)
    }

    /// Returns the number of pinned tombstones up to an element.
    fn pinned_through(&self, spot: Spot) -> usize {
        let rank = |tag: &Tag| self.content.find(*tag).map(|spot| self.content.rank(spot));
        self.pinned.partition_point(|tag| rank(tag) <= Some(self.content.rank(spot)))
    }

    /// Returns the last kept element up to `spot`.
    fn last_kept(&self, spot: Spot) -> Option<Spot> {
        let content = self.content;
        let visible = content.count_through(spot).checked_sub(1).map(|at| content.visible(at));
        let pinned = self.pinned[..self.pinned_through(spot)].last().and_then(|tag| content.find(*tag));
        visible.into_iter().chain(pinned).max_by_key(|spot| content.rank(*spot))
    }

    /// Returns the place of a new element right after a kept one, or at the beginning: its parent,
    /// and whether it is a left child.
    fn parent_after(&self, left: Option<Spot>) -> (Option<Spot>, bool) {
        let content = self.content;
        let (visible, pinned) =
            left.map_or((0, 0), |left| (content.count_through(left), self.pinned_through(left)));
        let visible = (visible < content.len).then(|| content.visible(visible));
        let pinned = self.pinned.get(pinned).and_then(|tag| content.find(*tag));
        let next = visible.into_iter().chain(pinned).min_by_key(|spot| content.rank(*spot));
        // The next one has more steps to the right if it is below the left one, and has not if the left
        // one is below it. If neither is below the other, both can be the parent.
        let rights = |spot: Spot| content.span(spot.position).rights + u64::from(spot.offset);
        if next.map(rights) > left.map(rights) { (next, true) } else { (left, false) }
    }
}

impl<V: Values> Content<V> {
    /// Cuts deleted elements where their tombstones are apart, and before each anchor. Returns each
    /// part with its first tombstone, unless that is settled.
    fn cut(&self, names: &Names, run: Run<V>, anchors: &BTreeSet<Dot>) -> Vec<(Run<V>, Option<Spot>)> {
        let mut starts = BTreeSet::from([0, run.len]);
        names
            .tag(run.first)
            .into_iter()
            .for_each(|first| self.parts(first, run.len, |at, _, _| _ = starts.insert(at)));
        starts.extend(anchors.range(run.first..=run.last()).map(|dot| dot.counter() - run.first.counter()));
        let parts = || starts.iter().zip(starts.iter().skip(1)).map(|(from, to)| (*from, to - from));
        let values = run.values.unwrap_or_default().into_parts(parts().map(|(_, len)| whole(len)));
        let part = |((at, len), values): ((u64, u64), V)| {
            let (first, parent) =
                (run.first.plus(at), if at == 0 { run.parent } else { Some(run.first.plus(at - 1)) });
            (
                Run { first, len, parent, is_left: false, values: Some(values) },
                names.tag(first).and_then(|tag| self.find(tag)),
            )
        };
        parts().zip(values).map(part).collect()
    }

    /// Gives deleted runs their left neighbours, among these runs and the visible elements.
    fn with_neighbours(&self, names: &Names, runs: Vec<Run<V>>) -> Vec<Run<V>> {
        let mut parts: Vec<_> =
            runs.into_iter().flat_map(|run| self.cut(names, run, &BTreeSet::new())).collect();
        parts.sort_by_cached_key(|(_, spot)| spot.map(|spot| self.rank(spot)));
        let mut last = None;
        for (part, spot) in &mut parts {
            let Some(at) = spot.map(|spot| self.count_before(spot)) else { continue };
            let deleted =
                last.replace((at, part.last())).filter(|(before, _)| *before == at).map(|(_, dot)| dot);
            part.parent = deleted.or_else(|| Some(names.dot(self.tag(self.visible(at.checked_sub(1)?)))));
        }
        parts.into_iter().map(|(part, _)| part).collect()
    }

    /// Returns the element before another one, deleted or not.
    fn before(&self, Spot { position, offset }: Spot) -> Option<Spot> {
        match offset.checked_sub(1) {
            Some(offset) => Some(Spot { position, offset }),
            None => {
                self.previous(position).map(|position| Spot { position, offset: self.span(position).len - 1 })
            }
        }
    }

    /// Returns the element after another one, deleted or not.
    fn after(&self, Spot { position, offset }: Spot) -> Option<Spot> {
        if offset + 1 < self.span(position).len {
            return Some(Spot { position, offset: offset + 1 });
        }
        self.next(Position { at: position.at + 1, ..position }).map(|position| Spot { position, offset: 0 })
    }
}
