//! The place of a new element in the tree, and so in the reading order.

use super::content::{Content, Position, Spot, key};
use super::span::Span;
use super::values::Values;
use crate::causality::{Names, Tag};

/// An element among its siblings: whether it is adjacent, and its event.
type Sibling = (bool, Tag);

/// Returns true if `a` is closer to the parent than `b`.
fn is_greater(names: &Names, a: Sibling, b: Sibling) -> bool {
    match (a, b) {
        ((a, _), (b, _)) if a != b => a,
        ((_, a), (_, b)) if a.slot() == b.slot() => a.counter() > b.counter(),
        ((_, a), (_, b)) => names.id(a.slot()) > names.id(b.slot()),
    }
}

/// The number of spans after which a search among siblings skips leaves.
const MANY: usize = 64;

impl<V: Values> Content<V> {
    /// Returns the position of a new element among its siblings, and its numbers of steps.
    pub(super) fn open(
        &mut self,
        names: &Names,
        new: Sibling,
        parent: Option<Spot>,
        is_left: bool,
    ) -> (Position, u64, u32) {
        let Some(spot) = parent else { return (self.at_top(names, new), 1, 0) };
        let span = self.span(spot.position);
        let (rights, lefts) = (span.rights + u64::from(spot.offset), span.lefts);
        let parent = span.at(spot.offset);
        let is_closest = new.0 && !self.with_adjacent.contains(key(parent));
        if is_closest {
            self.with_adjacent.insert_run(key(parent).replica(), parent.counter(), parent.counter());
        }
        if is_left {
            // An element within a run has no left children yet, or the run would end before it.
            let before = self.split(spot);
            let position = if spot.offset > 0 || is_closest {
                before
            } else {
                self.before_parent(names, new, parent, before, lefts)
            };
            return (position, rights, lefts + 1);
        }
        let next = spot.offset + 1;
        let after = Position { at: spot.position.at + 1, ..spot.position };
        let position = if next == span.len && is_closest {
            after
        } else if next == span.len {
            self.after_parent(names, new, Some(parent), after, rights, false)
        } else if is_greater(names, new, (false, span.at(next))) {
            self.split(Spot { offset: next, ..spot })
        } else {
            // The run continues with a greater sibling.
            self.after_parent(names, new, Some(parent), after, rights, true)
        };
        (position, rights + 1, lefts)
    }

    /// Returns the position of a new element without a parent.
    pub(super) fn at_top(&self, names: &Names, new: Sibling) -> Position {
        let first = Position { leaf: self.order.leaves().next().unwrap_or_default(), at: 0 };
        self.after_parent(names, new, None, first, 0, false)
    }

    /// Returns the position of a new right child, given the one after its parent: after the
    /// subtrees of greater siblings. With `is_inside`, the position is within the subtree of such a
    /// sibling.
    fn after_parent(
        &self,
        names: &Names,
        new: Sibling,
        parent: Option<Tag>,
        from: Position,
        rights: u64,
        mut is_inside: bool,
    ) -> Position {
        // The end of the subtree of the last greater sibling.
        let (mut end, mut at, mut steps) = (from, from, 0);
        while let Some(position) = self.next(at) {
            steps += 1;
            if steps % MANY == 0
                && let Some(greater) = self.greater_sibling(names, new, parent, position.leaf, false)
            {
                (at, is_inside) = (Position { at: greater.at + 1, ..greater }, true);
                continue;
            }
            let span = self.span(position);
            if span.rights <= rights {
                break;
            }
            // This element is a sibling, or on the left side of one. So the subtree of the sibling
            // before it has ended.
            if span.rights - 1 == rights {
                if core::mem::take(&mut is_inside) {
                    end = at;
                }
                if !span.is_left {
                    if is_greater(names, new, (span.is_adjacent, span.first)) {
                        return end;
                    }
                    is_inside = true;
                }
            }
            at = Position { at: position.at + 1, ..position };
        }
        if is_inside { at } else { end }
    }

    /// Returns the position of a new left child, given the one before its parent: before the
    /// subtrees of greater siblings.
    fn before_parent(
        &self,
        names: &Names,
        new: Sibling,
        parent: Tag,
        from: Position,
        lefts: u32,
    ) -> Position {
        let (mut begin, mut at, mut is_inside, mut steps) = (from, from, false, 0);
        while let Some(position) = self.previous(at) {
            steps += 1;
            if steps % MANY == 0
                && let Some(greater) = self.greater_sibling(names, new, Some(parent), position.leaf, true)
            {
                (at, is_inside) = (greater, true);
                continue;
            }
            let span = self.span(position);
            if span.lefts <= lefts {
                break;
            }
            if span.lefts - 1 == lefts {
                if core::mem::take(&mut is_inside) {
                    begin = at;
                }
                if span.is_left {
                    if is_greater(names, new, (span.is_adjacent, span.first)) {
                        return begin;
                    }
                    is_inside = true;
                }
            }
            at = position;
        }
        if is_inside { at } else { begin }
    }

    /// Returns a sibling that is greater than a new element, as far beyond `leaf` as some steps of
    /// growing length find one. Without this, many siblings at one place would take quadratic time.
    fn greater_sibling(
        &self,
        names: &Names,
        new: Sibling,
        parent: Option<Tag>,
        mut leaf: u32,
        is_left: bool,
    ) -> Option<Position> {
        let (mut found, mut step, mut grows) = (None, 1, true);
        // The steps double while they reach greater siblings, and then halve: a search without an
        // index of siblings.
        while step > 0 {
            let next = if is_left { self.order.back(leaf, step) } else { self.order.ahead(leaf, step) };
            let is_greater = |span: &Span| {
                (span.parent, span.is_left) == (parent, is_left)
                    && is_greater(names, (span.is_adjacent, span.first), new)
            };
            let position = next.and_then(|leaf| {
                let mut spans = self.leaves[leaf as usize].spans.iter();
                let at = if is_left { spans.position(is_greater) } else { spans.rposition(is_greater) };
                at.map(|at| Position { leaf, at })
            });
            if let Some(position) = position {
                (found, leaf) = (Some(position), position.leaf);
            }
            grows &= position.is_some();
            step = if grows { step * 2 } else { step / 2 };
        }
        found
    }

    /// Returns the place of a new element before the visible one at `at`: its parent, and whether
    /// it is a left child.
    pub(super) fn parent_for(&mut self, at: usize) -> (Option<Spot>, bool) {
        let Some(before) = at.checked_sub(1) else {
            // The new first element is a left child of the present one.
            return ((self.len > 0).then(|| self.visible(0)), self.len > 0);
        };
        self.order.go_to(before);
        let before = self.visible(before);
        let span = self.span(before.position);
        if before.offset + 1 < span.len {
            return (Some(Spot { offset: before.offset + 1, ..before }), true);
        }
        // The next visible element is the parent if it is in the right subtree of the one before.
        let rights = span.rights + u64::from(before.offset);
        let (mut position, mut steps, mut neighbours) = (before.position, 0, None);
        let below = loop {
            let next = self.next(Position { at: position.at + 1, ..position });
            let Some(next) = next.filter(|next| self.span(*next).rights > rights) else { break None };
            if !self.span(next).is_deleted {
                break Some(Spot { position: next, offset: 0 });
            }
            (position, steps) = (next, steps + 1);
            // A place that is rewritten again and again has ever more tombstones, and the same two
            // neighbours.
            if steps == MANY {
                let Some(after) = (at < self.len).then(|| self.visible(at)) else { break None };
                neighbours = Some([self.tag(before), self.tag(after)]);
                if let Some((_, is_below)) = self.neighbours.filter(|(known, _)| Some(*known) == neighbours) {
                    break is_below.then_some(after);
                }
            }
        };
        if let Some(neighbours) = neighbours {
            self.neighbours = Some((neighbours, below.is_some()));
        }
        (Some(below.unwrap_or(before)), below.is_some())
    }
}
