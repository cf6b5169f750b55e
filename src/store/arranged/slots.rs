//! The slots of all lists in reading order, and the items that are shown in them.
//!
//! ```text
//! hanging    head - a - c       left children in ascending order of their dots, then the slot,
//!                  /            then right children in descending order: as in a text
//!                 b
//! reading    b a c              a balanced tree (AVL) for each list, which counts the shown slots
//! ```
//!
//! A slot has the number of its fact. It does not know its children: it has a *depth* for each side,
//! the number of steps to that side on the way from the head. Its descendants on one side end at the
//! first slot that is not deeper to that side. Each node of the balanced tree knows the shallowest
//! slot below it, so a new slot finds its place in `O(log n)`, however many siblings and hidden
//! slots are there.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::num::NonZeroU32;
use core::ops::{Index, IndexMut, Range};

use super::Place;
use super::dot_map::{DotMap, push};
use crate::Dot;

/// The number of no slot and no item.
const NONE: u32 = u32::MAX;

pub(super) const LEFT: usize = 0;
pub(super) const RIGHT: usize = 1;

/// The children of an item, or the items at the top.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct List(NonZeroU32);

/// A position in a list, named by the event that has made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    pub(super) dot: Dot,
    pub(super) list: List,
    pub(super) number: u32,
}

/// The place where a slot hangs.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hook {
    Head(List),
    /// Another slot, and a side of it.
    Slot(u32, usize),
}

#[derive(Clone)]
pub(super) struct Slots {
    /// One for each fact.
    nodes: Vec<Node>,
    items: Vec<Item>,
    numbers: DotMap<u32>,
    /// The root of the list at the top.
    top: u32,
}

#[derive(Clone, Copy)]
pub(super) struct Node {
    /// `None` if the fact has no slot, or waits.
    list: Option<List>,
    item: u32,
    is_right: bool,
    depths: [u32; 2],
    // The rest is about the balanced tree.
    up: u32,
    down: [u32; 2],
    height: u8,
    /// The numbers of shown slots below, on each side.
    counts: [u32; 2],
    /// For each side, the first slot of this subtree by [`Slots::is_shallower`].
    shallowest: [u32; 2],
}

#[derive(Clone)]
struct Item {
    place: Place,
    slot: u32,
    /// The root of the list of its children.
    root: u32,
}

/// Compares the dots of two slots.
type Order<'a> = &'a dyn Fn(u32, u32) -> Ordering;

/// Returns a number of facts or items. 2³² of them would take more than 500 GB.
pub(super) fn small(n: usize) -> u32 {
    u32::try_from(n).expect("fewer than 2³² facts")
}

impl List {
    pub(super) const TOP: List = List(NonZeroU32::MAX);

    pub(super) fn below(item: usize) -> Self {
        List(NonZeroU32::MIN.saturating_add(small(item)))
    }

    pub(super) fn parent(self) -> Option<usize> {
        (self != List::TOP).then(|| self.0.get() as usize - 1)
    }
}

impl Node {
    const UNPLACED: Node = Node {
        list: None,
        item: NONE,
        is_right: true,
        depths: [0, 1],
        up: NONE,
        down: [NONE; 2],
        height: 0,
        counts: [0; 2],
        shallowest: [NONE; 2],
    };

    /// Returns the number of shown slots of its subtree, without those on the right.
    fn through(&self) -> u32 {
        self.counts[LEFT] + u32::from(self.item != NONE)
    }

    fn count(&self) -> u32 {
        self.through() + self.counts[RIGHT]
    }
}

/// Returns the depths of a child on one side.
fn deeper(mut depths: [u32; 2], side: usize) -> [u32; 2] {
    depths[side] += 1;
    depths
}

/// Items.
impl Slots {
    pub(super) fn items(&self) -> usize {
        self.items.len()
    }

    pub(super) fn item(&self, place: &Place) -> Option<usize> {
        self.numbers.get(place.0).map(|item| *item as usize)
    }

    /// Returns the number of an item, which gets one if it has none.
    pub(super) fn intern(&mut self, place: Place) -> usize {
        let item = *self.numbers.get_or(place.0, small(self.items.len())) as usize;
        if item == self.items.len() {
            push(&mut self.items, Item { place, slot: NONE, root: NONE });
        }
        item
    }

    #[inline]
    pub(super) fn place(&self, item: usize) -> &Place {
        &self.items[item].place
    }

    /// Returns the slot in which an item is shown.
    #[inline]
    pub(super) fn slot_of(&self, item: usize) -> Option<u32> {
        Some(self.items[item].slot).filter(|slot| *slot != NONE)
    }

    /// Returns the item that a slot shows.
    pub(super) fn item_in(&self, slot: u32) -> Option<&Place> {
        self.items.get(self[slot].item as usize).map(|item| &item.place)
    }

    /// Shows an item in a hidden slot or in none, and hides its former one.
    pub(super) fn show(&mut self, item: usize, slot: Option<u32>) {
        let new = slot.unwrap_or(NONE);
        let old = core::mem::replace(&mut self.items[item].slot, new);
        for (mut at, item, by) in [(old, NONE, -1), (new, small(item), 1)] {
            let Some(node) = self.nodes.get_mut(at as usize) else { continue };
            node.item = item;
            let mut up = node.up;
            while let Some(above) = self.nodes.get_mut(up as usize) {
                let count = &mut above.counts[usize::from(above.down[RIGHT] == at)];
                *count = count.wrapping_add_signed(by);
                (at, up) = (up, above.up);
            }
        }
    }
}

/// Positions.
impl Slots {
    /// Returns the list of a slot; `None` if the fact has no slot, or waits.
    #[inline]
    pub(super) fn list(&self, slot: u32) -> Option<List> {
        self[slot].list
    }

    pub(super) fn len(&self, list: List) -> usize {
        self.get(self.root(list)).map_or(0, Node::count) as usize
    }

    /// Returns the number of shown slots before a slot, in its list.
    pub(super) fn index(&self, slot: Slot) -> usize {
        let before = self.path(slot.number).map(|(above, side)| above.through() as usize * side);
        self[slot.number].counts[LEFT] as usize + before.sum::<usize>()
    }

    /// Returns a value that is greater for later slots of a list, also among hidden neighbours.
    pub(super) fn rank(&self, slot: Slot) -> (List, u64) {
        // The turns from the root, of which there are at most 46, and then a 1.
        (slot.list, self.path(slot.number).fold(1 << 63, |rank, (_, side)| rank >> 1 | (side as u64) << 63))
    }

    /// Returns the shown slot at a position.
    pub(super) fn at(&self, list: List, at: usize) -> Option<u32> {
        let (mut slot, mut rest) = (self.root(list), u32::try_from(at).ok()?);
        loop {
            let node = self.get(slot)?;
            let through = node.through();
            if node.counts[LEFT] <= rest && rest < through {
                return Some(slot);
            }
            let is_after = rest >= through;
            (slot, rest) = (node.down[usize::from(is_after)], rest - through * u32::from(is_after));
        }
    }

    /// Returns the parent and the side of a new slot between the shown ones at two positions;
    /// `None` if the list has neither.
    pub(super) fn between(&self, list: List, before: Option<usize>, after: usize) -> Option<(u32, usize)> {
        let [before, after] = [before, Some(after)].map(|at| self.at(list, at?));
        // The second one has more steps to the right if it is below the first, and does not if the
        // first is below it. If neither is below the other, both will do. So the hidden slots between
        // them, of which moves leave many, are not visited.
        let rights = |slot| self[slot].depths[RIGHT];
        Some(if after.map(rights) > before.map(rights) { (after?, LEFT) } else { (before?, RIGHT) })
    }

    /// Returns the items of a list, in order.
    pub(super) fn iter(&self, list: List) -> Iter<'_> {
        Iter { list: Some((self, list)), rest: 0..self.len(list), last: [None; 2] }
    }

    #[inline]
    fn get(&self, slot: u32) -> Option<&Node> {
        self.nodes.get(slot as usize)
    }

    fn root(&self, list: List) -> u32 {
        list.parent().map_or(self.top, |item| self.items[item].root)
    }

    fn root_mut(&mut self, list: List) -> &mut u32 {
        list.parent().map_or(&mut self.top, |item| &mut self.items[item].root)
    }

    /// Returns the nodes above a slot, each with the side on which that is.
    fn path(&self, mut slot: u32) -> impl Iterator<Item = (&Node, usize)> {
        core::iter::from_fn(move || {
            let up = self[slot].up;
            let above = self.get(up)?;
            Some((above, usize::from(above.down[RIGHT] == core::mem::replace(&mut slot, up))))
        })
    }

    /// Returns the nearest slot on one side of another that `is` accepts. `has` tells whether a
    /// subtree has any such slot.
    fn nearest(
        &self,
        mut from: u32,
        side: usize,
        has: impl Fn(&Node) -> bool,
        is: impl Fn(u32) -> bool,
    ) -> Option<u32> {
        let has = |subtree| self.get(subtree).is_some_and(&has);
        while !has(self[from].down[side]) {
            while self.get(self[from].up)?.down[side] == from {
                from = self[from].up;
            }
            from = self[from].up;
            if is(from) {
                return Some(from);
            }
        }
        let mut at = self[from].down[side];
        loop {
            at = match self[at].down {
                down if has(down[1 - side]) => down[1 - side],
                _ if is(at) => return Some(at),
                down => down[side],
            };
        }
    }

    /// Returns the last slot on one side of a subtree.
    fn end(&self, mut slot: u32, side: usize) -> u32 {
        while self[slot].down[side] != NONE {
            slot = self[slot].down[side];
        }
        slot
    }

    /// Compares slots by their depth to one side. At the same depth, the children on that side come
    /// first, by their dots.
    #[inline]
    fn is_shallower(&self, a: u32, b: u32, side: usize, order: Order<'_>) -> bool {
        let by_dots = || match [a, b].map(|slot| usize::from(self[slot].is_right) == side) {
            [true, true] => order(a, b),
            [a, b] => b.cmp(&a),
        };
        self[a].depths[side].cmp(&self[b].depths[side]).then_with(by_dots).is_lt()
    }
}

/// Adding and removing slots.
impl Slots {
    /// Creates room for some facts, without slots.
    pub(super) fn new(facts: usize) -> Self {
        Slots {
            nodes: alloc::vec![Node::UNPLACED; facts],
            items: Vec::new(),
            numbers: DotMap::default(),
            top: NONE,
        }
    }

    /// Makes room for another fact.
    pub(super) fn grow(&mut self) {
        push(&mut self.nodes, Node::UNPLACED);
    }

    /// Adds all slots at once, in `O(n)`, except for those that are not connected to a head. The
    /// facts must be numbered in the order of their dots.
    pub(super) fn add_all(&mut self, mut hook: impl FnMut(u32, &mut Self) -> Option<Hook>) {
        // For now, `down` has the greatest child on each side, and `up` the next lesser sibling.
        for slot in 0..small(self.nodes.len()) {
            let (greatest, side) = match hook(slot, self) {
                Some(Hook::Head(list)) => (self.root_mut(list), RIGHT),
                Some(Hook::Slot(parent, side)) => (&mut self[parent].down[side], side),
                None => continue,
            };
            let lesser = core::mem::replace(greatest, slot);
            (self[slot].up, self[slot].is_right) = (lesser, side == RIGHT);
        }
        let (mut read, mut next) = (Vec::new(), Vec::new());
        for list in (0..self.items.len()).map(List::below).chain([List::TOP]) {
            next.push((self.root(list), Node::UNPLACED.depths));
            while let Some((slot, depths)) = next.pop() {
                let Some(node) = self.nodes.get_mut(slot as usize) else { continue };
                // The second visit comes after the left children.
                if node.list.replace(list).is_some() {
                    read.push(slot);
                    continue;
                }
                node.depths = depths;
                let [mut left, right] = node.down;
                next.extend(node.is_right.then_some((node.up, depths)));
                next.extend([(right, deeper(depths, RIGHT)), (slot, depths)]);
                while left != NONE {
                    next.push((left, deeper(depths, LEFT)));
                    left = self[left].up;
                }
            }
            *self.root_mut(list) = self.build(&read, NONE);
            read.clear();
        }
    }

    /// Adds a hidden slot. Its parent must be there.
    pub(super) fn add(&mut self, slot: u32, hook: Hook, order: Order<'_>) {
        let (list, side, depths) = match hook {
            Hook::Head(list) => (list, RIGHT, Node::UNPLACED.depths),
            Hook::Slot(parent, side) => {
                (self[parent].list.expect("the parent has a slot"), side, deeper(self[parent].depths, side))
            }
        };
        self[slot] = Node { list: Some(list), is_right: side == RIGHT, depths, ..Node::UNPLACED };
        let (root, back) = (self.root(list), 1 - side);
        if root == NONE {
            *self.root_mut(list) = slot;
            return self.refresh(slot, order);
        }
        // Greater siblings are nearer to the parent. After them comes a lesser one, or a slot that
        // is not below the parent.
        let is_beyond = |other| self.is_shallower(other, slot, side, order);
        let after = |from| self.nearest(from, side, |node| is_beyond(node.shallowest[side]), is_beyond);
        let beyond = match hook {
            Hook::Head(_) => Some(self.end(root, LEFT))
                .filter(|first| is_beyond(*first))
                .or_else(|| after(self.end(root, LEFT))),
            Hook::Slot(parent, _) => after(parent),
        };
        let (neighbour, side) = match beyond {
            // The descendants of the sibling stay beside it.
            Some(sibling) if self[sibling].depths[side] == depths[side] => {
                let is_outside = |other: u32| self[other].depths[back] <= self[sibling].depths[back];
                let outside =
                    self.nearest(sibling, back, |node| is_outside(node.shallowest[back]), is_outside);
                outside.map_or_else(|| (self.end(root, back), back), |outside| (outside, side))
            }
            Some(beyond) => (beyond, back),
            None => (self.end(root, side), side),
        };
        match self[neighbour].down[side] {
            NONE => self.link(neighbour, side, slot),
            below => self.link(self.end(below, 1 - side), 1 - side, slot),
        }
        // Above a subtree with the same height and the same shallowest slots, nothing changes.
        let mut at = slot;
        while let Some(&Node { height, shallowest, up, .. }) = self.get(at) {
            let balanced = self.balance(at, order);
            at = if (self[balanced].height, self[balanced].shallowest) == (height, shallowest) {
                NONE
            } else {
                up
            };
        }
    }

    /// Keeps only the first facts and items. No slot that stays may hang on one that goes, or be in
    /// the list of an item that goes.
    pub(super) fn truncate(&mut self, facts: usize, items: usize, order: Order<'_>) {
        for slot in (small(facts)..small(self.nodes.len())).rev() {
            if self[slot].item != NONE {
                self.show(self[slot].item as usize, None);
            }
            if self[slot].list.is_some() {
                self.unlink(slot, order);
            }
        }
        for item in items..self.items.len() {
            self.show(item, None);
            self.numbers.remove(self.items[item].place.0);
        }
        self.nodes.truncate(facts);
        self.items.truncate(items);
    }

    fn unlink(&mut self, slot: u32, order: Order<'_>) {
        let Node { mut up, down: [left, right], .. } = self[slot];
        if left == NONE || right == NONE {
            self.replace(slot, left.min(right));
        } else {
            let next = self.end(right, LEFT);
            up = if next == right { next } else { self[next].up };
            self.replace(next, self[next].down[RIGHT]);
            self.replace(slot, next);
            [LEFT, RIGHT].into_iter().for_each(|side| self.link(next, side, self[slot].down[side]));
        }
        while up != NONE {
            let balanced = self.balance(up, order);
            up = self[balanced].up;
        }
    }

    /// Makes a balanced tree of slots whose numbers are in the order of their dots. Returns its root.
    fn build(&mut self, slots: &[u32], up: u32) -> u32 {
        let (before, rest) = slots.split_at(slots.len() / 2);
        let Some((&root, after)) = rest.split_first() else { return NONE };
        let down = [self.build(before, root), self.build(after, root)];
        (self[root].up, self[root].down) = (up, down);
        self.refresh(root, &|a, b| a.cmp(&b));
        root
    }

    fn link(&mut self, above: u32, side: usize, below: u32) {
        self[above].down[side] = below;
        self.nodes.get_mut(below as usize).into_iter().for_each(|below| below.up = above);
    }

    /// Puts a subtree where another one is.
    fn replace(&mut self, old: u32, new: u32) {
        let Node { up, list, .. } = self[old];
        if let Some(above) = self.get(up) {
            return self.link(up, usize::from(above.down[RIGHT] == old), new);
        }
        list.into_iter().for_each(|list| *self.root_mut(list) = new);
        self.nodes.get_mut(new as usize).into_iter().for_each(|new| new.up = NONE);
    }

    /// Computes a node from its children.
    fn refresh(&mut self, slot: u32, order: Order<'_>) {
        let (mut height, mut counts, mut shallowest) = (0, [0; 2], [slot; 2]);
        for (count, below) in counts.iter_mut().zip(self[slot].down) {
            let Some(below) = self.get(below) else { continue };
            (height, *count) = (height.max(below.height), below.count());
            for side in [LEFT, RIGHT] {
                if self.is_shallower(below.shallowest[side], shallowest[side], side, order) {
                    shallowest[side] = below.shallowest[side];
                }
            }
        }
        let node = &mut self[slot];
        (node.height, node.counts, node.shallowest) = (height + 1, counts, shallowest);
    }

    /// Balances and refreshes a node. Returns the one that is in its place then.
    fn balance(&mut self, slot: u32, order: Order<'_>) -> u32 {
        let heights =
            |slot: u32| self[slot].down.map(|below| self.get(below).map_or(0, |below| below.height));
        let [left, right] = heights(slot);
        if left.abs_diff(right) < 2 {
            self.refresh(slot, order);
            return slot;
        }
        let side = usize::from(right > left);
        let higher = self[slot].down[side];
        if heights(higher)[1 - side] > heights(higher)[side] {
            self.rotate(higher, 1 - side, order);
        }
        self.rotate(slot, side, order)
    }

    /// Lifts the child on one side of a node above that, and returns it.
    fn rotate(&mut self, slot: u32, side: usize, order: Order<'_>) -> u32 {
        let child = self[slot].down[side];
        self.replace(slot, child);
        self.link(slot, side, self[child].down[1 - side]);
        self.link(child, 1 - side, slot);
        self.refresh(slot, order);
        self.refresh(child, order);
        child
    }
}

impl Index<u32> for Slots {
    type Output = Node;

    #[inline]
    fn index(&self, slot: u32) -> &Node {
        &self.nodes[slot as usize]
    }
}

impl IndexMut<u32> for Slots {
    #[inline]
    fn index_mut(&mut self, slot: u32) -> &mut Node {
        &mut self.nodes[slot as usize]
    }
}

/// The items of a list.
#[derive(Default)]
pub(crate) struct Iter<'a> {
    /// `None` only if there are no items.
    list: Option<(&'a Slots, List)>,
    rest: Range<usize>,
    /// For steps to each side, the slot of the previous one.
    last: [Option<u32>; 2],
}

impl<'a> Iter<'a> {
    /// Returns the number of the next item.
    pub(super) fn next_item(&mut self) -> Option<usize> {
        self.next()?;
        Some(self.list?.0[self.last[RIGHT]?].item as usize)
    }

    /// Returns the item at a position, which is next to the previous one in that direction.
    fn step(&mut self, at: usize, side: usize) -> Option<&'a Place> {
        let (slots, list) = self.list?;
        self.last[side] = match self.last[side] {
            Some(last) => slots.nearest(last, side, |node| node.count() > 0, |slot| slots[slot].item != NONE),
            None => slots.at(list, at),
        };
        slots.item_in(self.last[side]?)
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = &'a Place;

    fn next(&mut self) -> Option<&'a Place> {
        self.rest.next().and_then(|at| self.step(at, RIGHT))
    }

    fn nth(&mut self, n: usize) -> Option<&'a Place> {
        self.last[RIGHT] = None;
        self.rest.nth(n).and_then(|at| self.step(at, RIGHT))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.rest.size_hint()
    }
}

impl DoubleEndedIterator for Iter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.rest.next_back().and_then(|at| self.step(at, LEFT))
    }
}

impl ExactSizeIterator for Iter<'_> {}

#[cfg(test)]
mod tests {
    use core::cell::Cell;

    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;
    use crate::ReplicaId;

    fn place(slot: u32) -> Place {
        Place(Dot::trusted(ReplicaId::from_u128(1), u64::from(slot) + 1))
    }

    /// Appends the descendants of a slot, or of the head, in reading order.
    fn read(hooks: &[(u32, Hook)], parent: Option<u32>, all: &mut Vec<u32>) {
        let children = |side| {
            let is_child = |hook: &Hook| match *hook {
                Hook::Head(_) => (None, RIGHT) == (parent, side),
                Hook::Slot(other, on) => (Some(other), on) == (parent, side),
            };
            let mut children: Vec<u32> =
                hooks.iter().filter(|(_, hook)| is_child(hook)).map(|(slot, _)| *slot).collect();
            children.sort_unstable();
            children.into_iter()
        };
        children(LEFT).for_each(|child| read(hooks, Some(child), all));
        all.extend(parent);
        children(RIGHT).rev().for_each(|child| read(hooks, Some(child), all));
    }

    /// Returns the height of a subtree.
    fn assert_invariants(slots: &Slots, slot: u32, up: u32) -> u8 {
        let Some(node) = slots.get(slot) else { return 0 };
        let [left, right] = node.down.map(|below| assert_invariants(slots, below, slot));
        assert!(left.abs_diff(right) < 2 && node.height == left.max(right) + 1 && node.up == up);
        assert_eq!(node.counts, node.down.map(|below| slots.get(below).map_or(0, Node::count)));
        node.height
    }

    /// Compares with the plain walk. `numbers` has the number of each slot of the hooks.
    fn check(slots: &Slots, hooks: &[(u32, Hook)], number: impl Fn(u32) -> u32) {
        assert_invariants(slots, slots.top, NONE);
        let (mut all, mut shown) = (Vec::new(), Vec::new());
        read(hooks, None, &mut all);
        let slot = |name: &u32| Slot { dot: place(*name).0, list: List::TOP, number: number(*name) };
        assert!(all.iter().map(|name| slots.rank(slot(name))).is_sorted_by(|a, b| a < b));
        for name in &all {
            assert_eq!(slots.index(slot(name)), shown.len());
            shown.extend((name % 3 == 0).then(|| place(*name)));
        }
        assert!(slots.iter(List::TOP).eq(&shown) && slots.iter(List::TOP).rev().eq(shown.iter().rev()));
        assert!((0..=shown.len()).all(|at| slots.iter(List::TOP).nth(at) == shown.get(at)));
    }

    fn show(slots: &mut Slots, name: u32, number: u32) {
        let item = slots.intern(place(name));
        slots.show(item, (name % 3 == 0).then_some(number));
    }

    proptest! {
        #[test]
        fn slots_are_in_the_order_of_a_plain_walk(
            names in Just((0..80).collect::<Vec<u32>>()).prop_shuffle(),
            parents in prop::collection::vec((any::<Index>(), 0..2_usize), 80),
            (reach, kept) in (1..80_usize, 0..80_usize),
        ) {
            let hooks = (0..80).zip(parents).map(|(at, (parent, side))| match parent.index(reach.min(at + 1)) {
                0 => (names[at], Hook::Head(List::TOP)),
                parent => (names[at], Hook::Slot(names[parent - 1], side)),
            });
            let hooks: Vec<_> = hooks.collect();
            let number = |name| small(names.iter().position(|other| *other == name).unwrap());
            let order = &|a: u32, b: u32| names[a as usize].cmp(&names[b as usize]);
            let mut slots = Slots::new(0);
            // The second time, slots are added to what the truncation has left.
            for from in [0, kept] {
                for (name, hook) in &hooks[from..] {
                    slots.grow();
                    let hook = if let Hook::Slot(parent, side) = *hook { Hook::Slot(number(parent), side) } else { *hook };
                    slots.add(number(*name), hook, order);
                    show(&mut slots, *name, number(*name));
                }
                check(&slots, &hooks, number);
                slots.truncate(kept, kept, order);
                check(&slots, &hooks[..kept], number);
            }
            let mut slots = Slots::new(80);
            slots.add_all(|name, _| Some(hooks[number(name) as usize].1).filter(|_| (number(name) as usize) < kept));
            names[..kept].iter().for_each(|name| show(&mut slots, *name, *name));
            for (name, hook) in &hooks[kept..] {
                slots.add(*name, *hook, &|a, b| a.cmp(&b));
                show(&mut slots, *name, *name);
            }
            check(&slots, &hooks, |name| name);
        }
    }

    #[test]
    fn a_slot_among_many_siblings_takes_few_comparisons() {
        for side in [LEFT, RIGHT] {
            let (mut slots, comparisons) = (Slots::new(10_000), Cell::new(0));
            // Each one is less than all before it, so it is the farthest from the parent.
            let order = &|a: u32, b: u32| {
                comparisons.set(comparisons.get() + 1);
                b.cmp(&a)
            };
            slots.add(0, Hook::Head(List::TOP), order);
            (1..10_000).for_each(|slot| slots.add(slot, Hook::Slot(0, side), order));
            assert!(comparisons.get() < 10_000 * 100, "{comparisons:?}");
        }
    }
}
