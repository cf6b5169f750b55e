//! The slots of all lists in reading order, and the items that are shown in them.
//!
//! ```text
//! hanging    head - a - c       left children in ascending order of their dots, then the slot,
//!                  /            then right children in descending order: as in a text
//!                 b
//! reading    b a c              a B-tree for each list, which counts the shown slots
//! ```
//!
//! A slot has the number of its fact. It does not know its children: it has a *depth* for each side,
//! the number of steps to that side on the way from the head. Its descendants on one side end at the
//! first slot that is not deeper to that side. Each entry of the B-tree knows the shallowest slot
//! below it, so a new slot finds its place in `O(log n)`, however many siblings and hidden slots are
//! there.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::num::NonZeroU32;
use core::ops::Range;

use smallvec::SmallVec;

use super::Place;
use super::by_dot::{ByDot, push};
use crate::causality::Dot;

/// The number of no slot, item or node.
const NONE: u32 = u32::MAX;

/// A node with so many entries is split. Tests have small nodes, so that their trees are high.
const FULL: usize = if cfg!(test) { 4 } else { 32 };

/// The depths of a child of the head.
const FIRST: [u32; 2] = [0, 1];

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
    held: Vec<Held>,
    items: Vec<Item>,
    numbers: ByDot<u32>,
    top: Root,
    nodes: Vec<Node>,
    /// The first unused node. The others follow by `up`.
    free: u32,
}

#[derive(Clone, Copy)]
struct Held {
    /// `None` if the fact has no slot, or waits.
    list: Option<List>,
    leaf: u32,
    item: u32,
    is_right: bool,
    depths: [u32; 2],
}

#[derive(Clone)]
struct Item {
    place: Place,
    slot: u32,
    children: Root,
}

#[derive(Clone, Copy)]
struct Root {
    node: u32,
    /// The number of shown slots.
    len: u32,
}

#[derive(Clone)]
struct Node {
    up: u32,
    is_leaf: bool,
    /// At least one.
    entries: SmallVec<Entry, 1>,
}

#[derive(Clone, Copy)]
struct Entry {
    /// A node; in a leaf, a slot.
    below: u32,
    /// The number of shown slots there.
    count: u32,
    /// For each side, the first slot there by [`Slots::is_shallower`].
    shallowest: [u32; 2],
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

impl Held {
    const UNPLACED: Held = Held { list: None, leaf: NONE, item: NONE, is_right: true, depths: FIRST };
}

impl Root {
    const EMPTY: Root = Root { node: NONE, len: 0 };
}

impl Node {
    fn position(&self, below: u32) -> usize {
        self.entries.iter().position(|entry| entry.below == below).expect("each has an entry above it")
    }
}

impl Entry {
    fn hidden(slot: u32) -> Self {
        Entry { below: slot, count: 0, shallowest: [slot; 2] }
    }
}

/// Returns the first entry on the way to one side that `has` accepts.
fn first(entries: &[Entry], side: usize, has: impl Fn(&Entry) -> bool) -> Option<u32> {
    let mut found = entries.iter().filter(|entry| has(entry));
    if side == RIGHT { found.next() } else { found.next_back() }.map(|entry| entry.below)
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
            push(&mut self.items, Item { place, slot: NONE, children: Root::EMPTY });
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
        self.items.get(self.held(slot).item as usize).map(|item| &item.place)
    }

    /// Shows an item in a hidden slot or in none, and hides its former one.
    pub(super) fn show(&mut self, item: usize, slot: Option<u32>) {
        let new = slot.unwrap_or(NONE);
        let old = core::mem::replace(&mut self.items[item].slot, new);
        for (slot, item, by) in [(old, NONE, -1), (new, small(item), 1)] {
            let Some(held @ &mut Held { list: Some(list), .. }) = self.held.get_mut(slot as usize) else {
                continue;
            };
            held.item = item;
            let (mut below, mut above) = (slot, held.leaf);
            while let Some(node) = self.nodes.get_mut(above as usize) {
                let at = node.position(below);
                node.entries[at].count = node.entries[at].count.wrapping_add_signed(by);
                (below, above) = (above, node.up);
            }
            self.root_mut(list).len = self.root(list).len.wrapping_add_signed(by);
        }
    }
}

/// Positions.
impl Slots {
    /// Returns the list of a slot; `None` if the fact has no slot, or waits.
    #[inline]
    pub(super) fn list(&self, slot: u32) -> Option<List> {
        self.held(slot).list
    }

    pub(super) fn len(&self, list: List) -> usize {
        self.root(list).len as usize
    }

    /// Returns the number of shown slots before a slot, in its list.
    pub(super) fn index(&self, slot: Slot) -> usize {
        let before = self.path(slot.number).flat_map(|(node, at)| &node.entries[..at]);
        before.map(|entry| entry.count as usize).sum()
    }

    /// Returns a value that is greater for later slots of a list, also among hidden neighbours.
    pub(super) fn rank(&self, slot: Slot) -> (List, u128) {
        (slot.list, self.path(slot.number).fold(0, |rank, (_, at)| rank >> 5 | (at as u128) << 123))
    }

    /// Returns the shown slot at a position.
    pub(super) fn at(&self, list: List, at: usize) -> Option<u32> {
        let mut rest = u32::try_from(at).ok()?;
        self.descend(self.root(list).node, |entries| {
            let is_there = |entry: &&Entry| rest.checked_sub(entry.count).map(|after| rest = after).is_none();
            entries.iter().find(is_there).map(|entry| entry.below)
        })
    }

    /// Returns the parent and the side of a new slot between the shown ones at two positions;
    /// `None` if the list has neither.
    pub(super) fn between(&self, list: List, before: Option<usize>, after: usize) -> Option<(u32, usize)> {
        let [before, after] = [before, Some(after)].map(|at| self.at(list, at?));
        // The second one has more steps to the right if it is below the first, and does not if the
        // first is below it. If neither is below the other, both will do. So the hidden slots between
        // them, of which moves leave many, are not visited.
        let rights = |slot| self.held(slot).depths[RIGHT];
        Some(if after.map(rights) > before.map(rights) { (after?, LEFT) } else { (before?, RIGHT) })
    }

    /// Returns the items of a list, in order.
    pub(super) fn iter(&self, list: List) -> Iter<'_> {
        Iter { list: Some((self, list)), rest: 0..self.len(list), last: [None; 2] }
    }

    #[inline]
    fn held(&self, slot: u32) -> &Held {
        &self.held[slot as usize]
    }

    fn root(&self, list: List) -> Root {
        list.parent().map_or(self.top, |item| self.items[item].children)
    }

    fn root_mut(&mut self, list: List) -> &mut Root {
        list.parent().map_or(&mut self.top, |item| &mut self.items[item].children)
    }

    /// Returns the nodes above a slot from its leaf on, each with the position of that in it.
    fn path(&self, slot: u32) -> impl Iterator<Item = (&Node, usize)> {
        let (mut below, mut above) = (slot, self.held(slot).leaf);
        core::iter::from_fn(move || {
            let node = self.nodes.get(above as usize)?;
            let at = node.position(below);
            (below, above) = (above, node.up);
            Some((node, at))
        })
    }

    /// Returns the slot below a node to which `choose` leads.
    fn descend(&self, mut below: u32, mut choose: impl FnMut(&[Entry]) -> Option<u32>) -> Option<u32> {
        loop {
            let node = self.nodes.get(below as usize)?;
            below = choose(&node.entries)?;
            if node.is_leaf {
                return Some(below);
            }
        }
    }

    /// Returns the nearest slot of some kind on one side of another. `has` returns true if an entry
    /// has any such slot.
    fn nearest(&self, from: u32, side: usize, has: impl Fn(&Entry) -> bool) -> Option<u32> {
        self.path(from).find_map(|(node, at)| {
            let found =
                first(if side == RIGHT { &node.entries[at + 1..] } else { &node.entries[..at] }, side, &has)?;
            if node.is_leaf { Some(found) } else { self.descend(found, |entries| first(entries, side, &has)) }
        })
    }

    /// Compares slots by their depth to one side. At the same depth, the children on that side come
    /// first, by their dots.
    #[inline]
    fn is_shallower(&self, a: u32, b: u32, side: usize, order: Order<'_>) -> bool {
        let by_dots = || match [a, b].map(|slot| usize::from(self.held(slot).is_right) == side) {
            [true, true] => order(a, b),
            [a, b] => b.cmp(&a),
        };
        self.held(a).depths[side].cmp(&self.held(b).depths[side]).then_with(by_dots).is_lt()
    }
}

/// Adding and removing slots.
impl Slots {
    /// Creates room for some facts, without slots.
    pub(super) fn new(facts: usize) -> Self {
        let (held, (items, numbers, nodes)) = (alloc::vec![Held::UNPLACED; facts], Default::default());
        Slots { held, items, numbers, top: Root::EMPTY, nodes, free: NONE }
    }

    /// Makes room for another fact.
    pub(super) fn grow(&mut self) {
        push(&mut self.held, Held::UNPLACED);
    }

    /// Adds all slots at once, in `O(n)`, except for those that are not connected to a head. The
    /// facts must be numbered in the order of their dots.
    pub(super) fn add_all(&mut self, mut hook: impl FnMut(u32, &mut Self) -> Option<Hook>) {
        // The greatest child on each side, and the next lesser sibling. For now, each root has the
        // greatest child of its head.
        let mut links = alloc::vec![([NONE; 2], NONE); self.held.len()];
        for slot in 0..small(links.len()) {
            let greatest = match hook(slot, self) {
                Some(Hook::Head(list)) => &mut self.root_mut(list).node,
                Some(Hook::Slot(parent, side)) => &mut links[parent as usize].0[side],
                None => continue,
            };
            links[slot as usize].1 = core::mem::replace(greatest, slot);
        }
        self.walk(&links);
    }

    /// Builds the B-trees in reading order, from the links of [`add_all`](Self::add_all).
    fn walk(&mut self, links: &[([u32; 2], u32)]) {
        const ORDER: Order<'_> = &|a, b| a.cmp(&b);
        // New nodes have room for more.
        const SIZE: usize = FULL * 3 / 4;
        let (mut next, mut read, mut level) = (Vec::new(), Vec::new(), Vec::new());
        for list in (0..self.items.len()).map(List::below).chain([List::TOP]) {
            // A slot is visited before its left children, and read after them.
            next.push((self.root(list).node, true, FIRST, false));
            while let Some((slot, is_right, depths, is_read)) = next.pop() {
                if is_read {
                    self.held[slot as usize] = Held { list: Some(list), is_right, depths, ..Held::UNPLACED };
                    read.push(Entry::hidden(slot));
                } else if let Some(&([mut left, right], lesser)) = links.get(slot as usize) {
                    next.extend((is_right && lesser != NONE).then_some((lesser, true, depths, false)));
                    next.extend((right != NONE).then_some((right, true, deeper(depths, RIGHT), false)));
                    next.push((slot, is_right, depths, true));
                    while left != NONE {
                        next.push((left, false, deeper(depths, LEFT), false));
                        left = links[left as usize].1;
                    }
                }
                if read.len() == SIZE || next.is_empty() && !read.is_empty() {
                    level.push(self.add_node(&read, true, ORDER));
                    read.clear();
                }
            }
            while level.len() > 1 {
                level = level.chunks(SIZE).map(|entries| self.add_node(entries, false, ORDER)).collect();
            }
            self.root_mut(list).node = level.pop().map_or(NONE, |root| root.below);
        }
    }

    /// Adds a hidden slot. Its parent must be there.
    pub(super) fn add(&mut self, slot: u32, hook: Hook, order: Order<'_>) {
        let (list, side, depths) = match hook {
            Hook::Head(list) => (list, RIGHT, FIRST),
            Hook::Slot(parent, side) => {
                let Held { list, depths, .. } = *self.held(parent);
                (list.expect("the parent has a slot"), side, deeper(depths, side))
            }
        };
        self.held[slot as usize] =
            Held { list: Some(list), is_right: side == RIGHT, depths, ..Held::UNPLACED };
        let (root, back) = (self.root(list).node, 1 - side);
        // Greater siblings are nearer to the parent. After them comes a lesser one, or a slot that
        // is not below the parent.
        let is_beyond = |entry: &Entry| self.is_shallower(entry.shallowest[side], slot, side, order);
        let beyond = match hook {
            Hook::Head(_) => self.descend(root, |entries| first(entries, side, is_beyond)),
            Hook::Slot(parent, _) => self.nearest(parent, side, is_beyond),
        };
        let end = |side| Some((self.descend(root, |entries| first(entries, 1 - side, |_| true))?, side));
        let beside = match beyond {
            // The descendants of the sibling stay beside it.
            Some(sibling) if self.held(sibling).depths[side] == depths[side] => {
                let is_outside =
                    |entry: &Entry| self.held(entry.shallowest[back]).depths[back] <= depths[back];
                self.nearest(sibling, back, is_outside).map(|outside| (outside, side)).or_else(|| end(back))
            }
            Some(beyond) => Some((beyond, back)),
            None => end(side),
        };
        match beside {
            Some((neighbour, side)) => self.insert(slot, list, neighbour, side, order),
            None => self.root_mut(list).node = self.add_node(&[Entry::hidden(slot)], true, order).below,
        }
    }

    /// Keeps only the first facts and items. No slot that stays may hang on one that goes, or be in
    /// the list of an item that goes.
    pub(super) fn truncate(&mut self, facts: usize, items: usize, order: Order<'_>) {
        for slot in small(facts)..small(self.held.len()) {
            let Held { list: Some(list), item, .. } = *self.held(slot) else { continue };
            if item != NONE {
                self.show(item as usize, None);
            }
            self.remove(slot, list, order);
        }
        for item in items..self.items.len() {
            self.show(item, None);
            self.numbers.remove(self.items[item].place.0);
        }
        self.held.truncate(facts);
        self.items.truncate(items);
    }

    /// Puts a hidden slot on one side of another.
    fn insert(&mut self, slot: u32, list: List, neighbour: u32, side: usize, order: Order<'_>) {
        let mut number = self.held(neighbour).leaf;
        self.held[slot as usize].leaf = number;
        let leaf = &mut self.nodes[number as usize];
        leaf.entries.insert(leaf.position(neighbour) + side, Entry::hidden(slot));
        loop {
            let Node { up, is_leaf, ref mut entries } = self.nodes[number as usize];
            let half = (entries.len() == FULL).then(|| entries[FULL / 2..].to_vec());
            if let Some(half) = half {
                entries.truncate(FULL / 2);
                entries.shrink_to_fit();
                let halves = [self.entry(number, order), self.add_node(&half, is_leaf, order)];
                let Some(above) = self.nodes.get_mut(up as usize) else {
                    return self.root_mut(list).node = self.add_node(&halves, false, order).below;
                };
                let at = above.position(number);
                above.entries[at] = halves[0];
                above.entries.insert(at + 1, halves[1]);
                self.nodes[halves[1].below as usize].up = up;
            } else {
                let Some(above) = self.nodes.get(up as usize) else { return };
                let at = above.position(number);
                let old = above.entries[at].shallowest;
                let new = [LEFT, RIGHT].map(|side| self.shallower(slot, old[side], side, order));
                if new == old {
                    return;
                }
                self.nodes[up as usize].entries[at].shallowest = new;
            }
            number = up;
        }
    }

    /// Takes out a hidden slot. Nodes are not merged, since only the latest slots go.
    fn remove(&mut self, slot: u32, list: List, order: Order<'_>) {
        let (mut below, mut rest, mut number) = (slot, None, self.held(slot).leaf);
        while let Some(node) = self.nodes.get_mut(number as usize) {
            let (at, up) = (node.position(below), node.up);
            match rest {
                Some(rest) => node.entries[at] = rest,
                None => _ = node.entries.remove(at),
            }
            if node.entries.is_empty() {
                node.up = core::mem::replace(&mut self.free, number);
            } else {
                rest = Some(self.entry(number, order));
            }
            (below, number) = (number, up);
        }
        self.root_mut(list).node = rest.map_or(NONE, |root| root.below);
    }

    /// Makes a node above some entries, and returns the entry for it.
    fn add_node(&mut self, entries: &[Entry], is_leaf: bool, order: Order<'_>) -> Entry {
        let (node, mut number) = (Node { up: NONE, is_leaf, entries: entries.into() }, self.free);
        if let Some(free) = self.nodes.get_mut(number as usize) {
            self.free = core::mem::replace(free, node).up;
        } else {
            number = small(self.nodes.len());
            push(&mut self.nodes, node);
        }
        for below in entries.iter().map(|entry| entry.below as usize) {
            *if is_leaf { &mut self.held[below].leaf } else { &mut self.nodes[below].up } = number;
        }
        self.entry(number, order)
    }

    /// Computes the entry for a node.
    fn entry(&self, node: u32, order: Order<'_>) -> Entry {
        let entries = &self.nodes[node as usize].entries;
        entries[1..].iter().fold(Entry { below: node, ..entries[0] }, |all, entry| Entry {
            below: node,
            count: all.count + entry.count,
            shallowest: [LEFT, RIGHT]
                .map(|side| self.shallower(entry.shallowest[side], all.shallowest[side], side, order)),
        })
    }

    fn shallower(&self, a: u32, b: u32, side: usize, order: Order<'_>) -> u32 {
        if self.is_shallower(a, b, side, order) { a } else { b }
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
        Some(self.list?.0.held(self.last[RIGHT]?).item as usize)
    }

    /// Returns the item at a position, which is next to the previous one in that direction.
    fn step(&mut self, at: usize, side: usize) -> Option<&'a Place> {
        let (slots, list) = self.list?;
        self.last[side] = match self.last[side] {
            Some(slot) => slots.nearest(slot, side, |entry| entry.count > 0),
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

    fn assert_invariants(slots: &Slots, number: u32, up: u32) {
        let Some(node) = slots.nodes.get(number as usize) else { return };
        assert!(node.up == up && (1..FULL).contains(&node.entries.len()));
        for entry in &node.entries {
            if node.is_leaf {
                assert_eq!(slots.held(entry.below).leaf, number);
            } else {
                assert_invariants(slots, entry.below, number);
            }
        }
    }

    /// Compares with the plain walk. `numbers` has the number of each slot of the hooks.
    fn check(slots: &Slots, hooks: &[(u32, Hook)], number: impl Fn(u32) -> u32) {
        assert_invariants(slots, slots.top.node, NONE);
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
        slots.show(item, name.is_multiple_of(3).then_some(number));
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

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
            slots.add_all(|name, _| ((number(name) as usize) < kept).then_some(hooks[number(name) as usize].1));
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
