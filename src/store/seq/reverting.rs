//! Undoing earlier transactions in a sequence, element by element.
//!
//! ```text
//! deleted     a (b) (c) d             the places of b and c stay, until they are settled
//! undone      a b' c' (b) (c) d       new elements, next to the same visible ones
//! undone      a b' (b) x c' (c) d     if others have inserted x between the two
//! ```
//!
//! Another replica may have dropped a tombstone already. So new elements hang only on *kept* ones:
//! those that are visible, and those to which marks are attached.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::change::{Run, whole};
use super::content::{Content, Position, Spot};
use super::{Anchor, Seq, SeqChange, Values};
use crate::causality::{Names, Tag};
use crate::store::{Edit, Reverting, Successors};
use crate::{Dot, Version};

/// The marks of a text, as far as an undo of its characters needs them.
#[derive(Default)]
pub(crate) struct Pins {
    /// The elements to which marks are attached.
    pub(crate) elements: BTreeSet<Dot>,
    /// Those after which a mark of another user begins.
    pub(crate) before_marks: BTreeSet<Dot>,
    /// Those of the marks of others, each with the anchor that was at its position before the
    /// transactions.
    pub(crate) former: Vec<(Dot, Anchor)>,
}

impl<V: Values> Seq<V> {
    /// Returns an anchor at a visible element, for one that may be at a removed element.
    pub(crate) fn visible_anchor(&self, names: &Names, anchor: Anchor) -> Option<Anchor> {
        let guess = || {
            let content = self.content.as_ref()?;
            Some(content.count_through(content.typed_before(names.tag(anchor.element()?)?)?))
        };
        let at = self.position(names, &anchor).or_else(guess)?;
        match anchor {
            Anchor::Before(_) => self.before(names, at),
            Anchor::After(_) => self.after(names, at),
        }
    }
}

impl<V: Values> Edit<'_, Seq<V>> {
    /// Deletes the elements that the transactions have inserted, and puts back those that they have
    /// deleted.
    pub(crate) fn revert_elements(
        &mut self,
        inverse: SeqChange<V>,
        pins: &Pins,
        reverting: &mut Reverting<'_>,
    ) {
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
            self.restore(inverse.runs, pins, reverting);
        }
        // Others may have deleted all elements that the transactions had inserted.
        if !self.state.delete(elements, self.change, self.pen) && !has_restored {
            reverting.blocked += usize::from(!own.is_empty());
        }
    }

    /// Puts back deleted elements, each after its left neighbour.
    fn restore(&mut self, runs: Vec<Run<V>>, pins: &Pins, reverting: &mut Reverting<'_>) {
        let names = self.pen.names();
        self.state.unpack(names);
        let content = self.state.content();
        let find = |dot: &Dot| content.find(names.tag(*dot)?).filter(|spot| !content.is_visible(*spot));
        // The pinned tombstones that were right before an element, or right after one.
        let (mut gaps, mut cuts) = (BTreeMap::<_, Vec<Dot>>::new(), pins.elements.clone());
        for (pin, anchor) in pins.former.iter().filter(|(pin, _)| find(pin).is_some()) {
            let (element, is_after) = (anchor.element(), matches!(anchor, Anchor::After(_)));
            gaps.entry((element, is_after)).or_default().push(*pin);
            cuts.extend(element.and_then(|dot| if is_after { dot.next() } else { Some(dot) }));
        }
        cuts.extend(pins.before_marks.iter().filter_map(|dot| dot.next()));
        let parts = runs.into_iter().flat_map(|run| content.cut(names, run, &cuts));
        let mut parts: BTreeMap<Dot, Run<V>> = parts.map(|part| (part.first, part)).collect();
        let mut pinned: Vec<Spot> = pins.elements.iter().filter_map(find).collect();
        pinned.sort_by_cached_key(|spot| content.rank(*spot));
        let pinned: Vec<Tag> = pinned.into_iter().map(|spot| content.tag(spot)).collect();
        // The parts that have tombstones return in their order, each after the last element so far.
        let mut ranked: Vec<_> =
            parts.keys().filter_map(|dot| Some((content.rank(find(dot)?), *dot))).collect();
        ranked.sort_unstable();
        let (mut ranked, mut last_ranked) = (ranked.into_iter().map(|(_, dot)| dot).peekable(), None);
        let (mut pending, mut new) = (Vec::new(), Successors::default());
        while let Some(part) =
            pending.pop().or_else(|| parts.remove(ranked.peek()?)).or_else(|| Some(parts.pop_first()?.1))
        {
            let left = part
                .parent
                .and_then(|left| parts.range(..=left).next_back().filter(|(_, other)| other.last() >= left));
            if let Some(left) = left.map(|(first, _)| *first).and_then(|first| parts.remove(&first)) {
                pending.extend([part, left]);
                continue;
            }
            let goes = |&(first, len): &(Tag, u64)| {
                reverting.own.has_run(names.dot(first).replica(), first.counter(), first.counter() + len - 1)
            };
            // Elements that this undo deletes must not keep a part from its marks.
            let is_own =
                |first, len| reverting.is_of_user(names.dot(first), self.pen) && !goes(&(first, len));
            let restoring = Restoring { content, names, pinned: &pinned, before_marks: &pins.before_marks };
            let left = part.parent.map(|left| new.now(reverting.now(left)));
            let left = left.into_iter().chain(restoring.restored_before(part.first, reverting));
            let left = left.max_by_key(|left| restoring.find(*left).map(|spot| content.rank(spot)));
            // Without its own tombstone, a part would come before the ends of marks that it has followed.
            let passed = [(Some(part.first), false), (part.parent, true)].map(|gap| gaps.get(&gap));
            let passed = passed.into_iter().flatten().flatten().filter_map(|pin| restoring.find(*pin));
            let kept = restoring.kept_before(&part, left, is_own);
            let at = kept.map_or(0, |kept| content.count_through(kept));
            let is_free = !pins.before_marks.contains(&part.first);
            let is_near = |pin: &Spot| content.elements(at..content.count_before(*pin)).iter().all(goes);
            // Others may have removed what was between two parts, which must not swap then.
            let is_ranked = ranked.next_if_eq(&part.first).is_some();
            let earlier = if is_ranked {
                last_ranked
            } else {
                left.and_then(|left| restoring.typed_before(left, &new))
            };
            let earlier = earlier.and_then(|dot| restoring.find(dot));
            let kept = passed.filter(|pin| is_free && is_near(pin)).chain(kept).chain(earlier);
            let (spot, is_left) = restoring.parent_after(kept.max_by_key(|spot| content.rank(*spot)));
            let first = self.pen.dot(self.pen.mint_many(part.len));
            let put_back = (part.first, part.len, first);
            last_ranked = if is_ranked { Some(first.plus(part.len - 1)) } else { last_ranked };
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
    before_marks: &'a BTreeSet<Dot>,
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

    /// Returns the last element of the part that was typed most closely before a dropped element, if
    /// no other element of the sequence was.
    fn typed_before(&self, dropped: Dot, new: &Successors) -> Option<Dot> {
        let (old, (len, first)) =
            new.runs.range(..dropped).next_back().filter(|_| self.find(dropped).is_none())?;
        let other = self.content.typed_before(self.names.tag(dropped)?);
        let is_closest = other.is_none_or(|other| self.names.dot(self.content.tag(other)) < *old);
        (old.replica() == dropped.replica() && is_closest).then(|| first.plus(len - 1))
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
            Err(dropped) => {
                return self.last_kept(tombstone.or_else(|| content.typed_before(self.names.tag(dropped)?))?);
            }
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
        // After its tombstone, the element would be within the mark that begins there.
        self.last_kept(if self.before_marks.contains(&part.first) {
            content.before(tombstone)?
        } else {
            tombstone
        })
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
    /// Cuts deleted elements where their tombstones are apart, and before each of `anchors`.
    fn cut(&self, names: &Names, run: Run<V>, anchors: &BTreeSet<Dot>) -> Vec<Run<V>> {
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
            Run { first, len, parent, is_left: false, values: Some(values) }
        };
        parts().zip(values).map(part).collect()
    }

    /// Returns the element before another one, deleted or not.
    pub(super) fn before(&self, Spot { position, offset }: Spot) -> Option<Spot> {
        match offset.checked_sub(1) {
            Some(offset) => Some(Spot { position, offset }),
            None => {
                self.previous(position).map(|position| Spot { position, offset: self.span(position).len - 1 })
            }
        }
    }

    /// Returns the element after another one, deleted or not.
    pub(super) fn after(&self, Spot { position, offset }: Spot) -> Option<Spot> {
        if offset + 1 < self.span(position).len {
            return Some(Spot { position, offset: offset + 1 });
        }
        self.next(Position { at: position.at + 1, ..position }).map(|position| Spot { position, offset: 0 })
    }
}
