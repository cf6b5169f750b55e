//! Undoing earlier transactions in a sequence, element by element.
//!
//! ```text
//! deleted     a (b) (c) d             the tombstones of b and c are held
//! undone      a (b) (c) b' c' d       new elements, adjacent to them
//! undone      a (b) b' x (c) c' d     if others have inserted x between the two
//! ```
//!
//! So the elements that any users put back, in any order, are in the order of the old ones. After
//! its [hold](super::holds) has ended, a tombstone may be gone elsewhere. Then the elements are
//! inserted like new ones, after their former left neighbours.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::change::{Run, whole};
use super::content::{Content, Position, Spot};
use super::deletion::Hold;
use super::{Anchor, Seq, SeqChange, Values};
use crate::causality::{Dot, Names, Version};
use crate::kernel::{Edit, Reverting, Successors};

/// The marks of a text, as far as an undo of its characters needs them.
#[derive(Default)]
pub(crate) struct Pins {
    /// The elements to which marks are attached.
    pub(crate) elements: BTreeSet<Dot>,
    /// Those after which a mark of another user begins.
    pub(crate) before_marks: BTreeSet<Dot>,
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
        let names = self.cx.names();
        if inverse.deletions.first().is_some_and(|deletion| deletion.hold == Some(Hold::End)) {
            let holds = inverse.victims().filter_map(|(dot, len)| Some((names.tag(dot)?, len)));
            let (dot, mut holds) = (self.cx.dot(self.cx.mint()), holds.collect::<Vec<_>>());
            return self.state.write_deletion(dot, &mut holds, Some(Hold::End), self.change, self.cx);
        }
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
            self.restore(inverse, pins, reverting);
        }
        // Others may have deleted all elements that the transactions had inserted.
        if !self.state.delete(elements, self.change, self.cx) && !has_restored {
            reverting.blocked += usize::from(!own.is_empty());
        }
    }

    /// Puts back deleted elements.
    fn restore(&mut self, inverse: SeqChange<V>, pins: &Pins, reverting: &mut Reverting<'_>) {
        let names = self.cx.names();
        self.state.unpack(names);
        let mut cuts = pins.elements.clone();
        cuts.extend(pins.before_marks.iter().filter_map(|dot| dot.next()));
        let (held, mut unheld) = (self.state.held_victims(names, reverting.events), BTreeMap::new());
        let is_held = |Run { first, len, .. }: &Run<V>| {
            held.as_ref()
                .is_none_or(|held| held.has_run(first.replica(), first.counter(), first.counter() + len - 1))
        };
        let before = reverting.put_back.len();
        let runs = if held.is_some() { inverse.cut_runs().into_owned() } else { inverse.runs };
        for run in runs {
            for part in self.state.content().cut(names, run, &cuts) {
                // After its tombstone, the element would be within the mark that begins there.
                let is_left = pins.before_marks.contains(&part.first);
                match names.tag(part.last()).and_then(|last| self.state.content().find(last)) {
                    Some(spot) if is_held(&part) => {
                        self.put_back(Run { is_left, is_adjacent: true, ..part }, Some(spot), reverting);
                    }
                    _ => _ = unheld.insert(part.first, part),
                }
            }
        }
        if !unheld.is_empty() {
            self.restore_after_neighbours(unheld, before, reverting);
        }
    }

    /// Puts back each part after its former left neighbour. The elements of this sequence are in
    /// `reverting.put_back` from `noted` on.
    fn restore_after_neighbours(
        &mut self,
        mut parts: BTreeMap<Dot, Run<V>>,
        mut noted: usize,
        reverting: &mut Reverting<'_>,
    ) {
        let (names, mut pending, mut new) = (self.cx.names(), Vec::new(), Successors::default());
        while let Some(part) = pending.pop().or_else(|| Some(parts.pop_first()?.1)) {
            // A neighbour that returns, too, comes first.
            let left = part
                .parent
                .and_then(|left| parts.range(..=left).next_back().filter(|(_, other)| other.last() >= left));
            if let Some(left) = left.map(|(first, _)| *first).and_then(|first| parts.remove(&first)) {
                pending.extend([part, left]);
                continue;
            }
            new.extend(reverting.put_back[noted..].iter().copied());
            noted = reverting.put_back.len();
            let content = self.state.content();
            let left = part.parent.and_then(|left| names.tag(new.now(reverting.now(left))));
            let left = left.and_then(|left| content.find(left).or_else(|| content.typed_before(left)));
            let (parent, is_left) = content.parent_for(left.map_or(0, |left| content.count_through(left)));
            self.put_back(Run { is_left, ..part }, parent, reverting);
        }
    }

    /// Inserts the values of a deleted run as new elements, below `parent`.
    fn put_back(&mut self, old: Run<V>, parent: Option<Spot>, reverting: &mut Reverting<'_>) {
        let (names, content) = (self.cx.names(), self.state.content());
        let first = self.cx.dot(self.cx.mint_many(old.len));
        reverting.put_back.push((old.first, old.len, first));
        let run = Run { first, parent: parent.map(|spot| names.dot(content.tag(spot))), ..old };
        // Copying a value may panic. If the change has the run by then, the state is cleaned.
        self.change.push(run.clone());
        content.put(names, run, parent);
    }
}

impl<V: Values> Content<V> {
    /// Cuts deleted elements where their tombstones are apart, and before each of `anchors`.
    fn cut(&self, names: &Names, run: Run<V>, anchors: &BTreeSet<Dot>) -> Vec<Run<V>> {
        let mut starts = Vec::from([0, run.len]);
        if let Some(first) = names.tag(run.first) {
            self.parts(first, run.len, |at, _, _| starts.push(at));
        }
        starts.extend(anchors.range(run.first..=run.last()).map(|dot| dot.counter() - run.first.counter()));
        starts.sort_unstable();
        starts.dedup();
        let parts = || starts.windows(2).map(|pair| (pair[0], pair[1] - pair[0]));
        let values = run.values.unwrap_or_default().into_parts(parts().map(|(_, len)| whole(len)));
        let part = |((at, len), values): ((u64, u64), V)| {
            let parent = if at == 0 { run.parent } else { Some(run.first.plus(at - 1)) };
            Run { first: run.first.plus(at), len, parent, values: Some(values), ..run }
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
