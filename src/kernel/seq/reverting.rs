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
//! inserted at a position, like new ones.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::change::{Run, whole};
use super::content::{Content, Position, Spot};
use super::deletion::Hold;
use super::{Anchor, Seq, SeqChange, Values};
use crate::causality::{Dot, Names, Version};
use crate::kernel::{Edit, Reverting};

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
            self.restore(inverse.runs, pins, reverting);
        }
        // Others may have deleted all elements that the transactions had inserted.
        if !self.state.delete(elements, self.change, self.cx) && !has_restored {
            reverting.blocked += usize::from(!own.is_empty());
        }
    }

    /// Puts back deleted elements.
    fn restore(&mut self, runs: Vec<Run<V>>, pins: &Pins, reverting: &mut Reverting<'_>) {
        let names = self.cx.names();
        self.state.unpack(names);
        let mut cuts = pins.elements.clone();
        cuts.extend(pins.before_marks.iter().filter_map(|dot| dot.next()));
        let mut unheld = Vec::new();
        for run in runs {
            let is_held = run.parent.is_some_and(|deletion| self.state.held_since(names, deletion).is_some());
            for part in self.state.content().cut(names, run, &cuts) {
                // After its tombstone, the element would be within the mark that begins there.
                let is_left = pins.before_marks.contains(&part.first);
                match names.tag(part.last()).and_then(|last| self.state.content().find(last)) {
                    Some(spot) if is_held => {
                        self.put_back(Run { is_left, is_adjacent: true, ..part }, Some(spot), reverting);
                    }
                    _ => unheld.push(part),
                }
            }
        }
        let content = self.state.content();
        let locate = |part: Run<V>| {
            let near =
                names.tag(part.first).and_then(|tag| content.find(tag).or_else(|| content.typed_before(tag)));
            (near.map(|spot| (content.count_through(spot), content.rank(spot))), part)
        };
        let mut unheld: Vec<_> = unheld.into_iter().map(locate).collect();
        unheld.sort_by_key(|(near, _)| *near);
        // The last part comes first, so that the positions of the others stay.
        for (near, part) in unheld.into_iter().rev() {
            let (parent, is_left) = self.state.content().parent_for(near.map_or(0, |(at, _)| at));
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
        let part = |((at, len), values)| Run { first: run.first.plus(at), len, values: Some(values), ..run };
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
