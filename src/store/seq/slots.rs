//! Many lists in one sequence, with elements that can be shown and hidden again.
//!
//! ```text
//! top of the tree      (head 2)        (head 1)          a head is never visible
//!                          \               \
//!                           x               a            each list is the subtree of its head,
//!                          /                 \           and so one range of the reading order
//!                        (y)                  b
//! ```
//!
//! Slots are an index: they are never saved or sent. So they have names of their own, and can be
//! read without those of the root.

use alloc::vec::Vec;
use core::num::NonZeroU32;
use core::ops::Range;
use core::slice;

use super::change::Run;
use super::content::{Content, Spot, small};
use crate::causality::Names;
use crate::{Dot, ReplicaId};

/// The number of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct List(NonZeroU32);

impl List {
    /// The list that always exists.
    pub(crate) const FIRST: List = List(NonZeroU32::MIN);

    /// Returns the number of lists that were added before this one.
    pub(crate) fn index(self) -> usize {
        self.0.get() as usize - 1
    }
}

/// A position in a list, named by the event that has made it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slot {
    pub(crate) dot: Dot,
    pub(crate) list: List,
}

#[derive(Clone)]
pub(crate) struct Slots<T> {
    content: Content<Vec<T>>,
    /// The first name is that of the heads, and of no slot.
    names: Names,
    /// The number of visible slots in each list.
    lens: Vec<usize>,
}

impl<T: Clone> Slots<T> {
    pub(crate) fn new() -> Self {
        let names = Names::sorted(Vec::from([ReplicaId::from_u128(u128::MAX / 3)]));
        let mut slots = Slots { content: Content::new(), names, lens: Vec::new() };
        slots.add_list();
        slots
    }

    pub(crate) fn add_list(&mut self) -> List {
        let list = List(NonZeroU32::MIN.saturating_add(small(self.lens.len())));
        self.lens.push(0);
        // It is the greatest of its siblings, so it goes to the front without a search.
        self.add_hidden(self.head(list), None, false);
        list
    }

    fn head(&self, list: List) -> Dot {
        Dot::trusted(self.names.id(0), list.0.get().into())
    }

    /// Adds a hidden slot on one side of another one in its list, or else as a child of the head.
    pub(crate) fn add(&mut self, slot: Slot, parent: Option<Dot>, is_left: bool) {
        if slot.dot.replica() == self.names.id(0) {
            self.rename_heads();
        }
        // The root has names for the writers of all slots, and fewer than a table has room for.
        self.names.intern(slot.dot.replica());
        self.add_hidden(slot.dot, Some(parent.unwrap_or(self.head(slot.list))), is_left);
    }

    fn add_hidden(&mut self, first: Dot, parent: Option<Dot>, is_left: bool) {
        self.content.add(&self.names, Run { first, len: 1, parent, is_left, values: None });
    }

    /// Gives the heads an id that no writer has. Heads are compared only with one another, so their
    /// order stays.
    #[cold]
    fn rename_heads(&mut self) {
        let taken = self.names.id(0).as_u128();
        let ids = (1..=Names::SLOTS).map(|by| ReplicaId::from_u128(taken.wrapping_add(by.into())));
        let free = ids.filter(|id| self.names.slot(*id).is_none()).take(1);
        let mut names = Names::new();
        free.chain(self.names.ids()[1..].iter().copied()).for_each(|id| _ = names.intern(id));
        self.names = names;
    }

    fn find(&self, dot: Dot) -> Option<Spot> {
        self.content.find(self.names.tag(dot)?)
    }

    /// Shows a value in a hidden slot.
    pub(crate) fn show(&mut self, slot: Slot, value: T) {
        let Some(tag) = self.names.tag(slot.dot) else { return };
        self.content.revive(tag, Vec::from([value]));
        self.lens[slot.list.index()] += 1;
    }

    /// Hides a visible slot.
    pub(crate) fn hide(&mut self, slot: Slot) {
        let Some(found) = self.find(slot.dot) else { return };
        self.content.bury(found, 1, &mut Vec::new());
        self.lens[slot.list.index()] -= 1;
    }

    /// Returns the value in a slot; `None` if that is hidden.
    pub(crate) fn value(&self, slot: Dot) -> Option<&T> {
        let Spot { position, offset } = self.find(slot).filter(|spot| self.content.is_visible(*spot))?;
        let leaf = self.content.leaf(position);
        leaf.values.get(leaf.before(position.at) + offset as usize)
    }

    pub(crate) fn len(&self, list: List) -> usize {
        self.lens[list.index()]
    }

    /// Returns the number of visible slots of all lists before an element.
    fn before(&self, dot: Dot) -> usize {
        let Some(spot @ Spot { position, offset }) = self.find(dot) else { return 0 };
        let within = if self.content.is_visible(spot) { offset as usize } else { 0 };
        self.content.order.before(position.leaf) + self.content.leaf(position).before(position.at) + within
    }

    fn range(&self, list: List) -> Range<usize> {
        let len = self.len(list);
        // The first list is the last one in reading order.
        let start = if list == List::FIRST { self.content.len - len } else { self.before(self.head(list)) };
        start..start + len
    }

    /// Returns the number of visible slots before a slot, in its list.
    pub(crate) fn index(&self, slot: Slot) -> usize {
        self.before(slot.dot) - self.range(slot.list).start
    }

    /// Returns a value that is greater for later slots, also among hidden neighbours.
    pub(crate) fn rank(&self, slot: Slot) -> impl Ord + use<T> {
        let rank = |Spot { position, offset }| (self.content.order.rank(position.leaf), position.at, offset);
        self.find(slot.dot).map(rank)
    }

    /// Returns the values of a list, in order.
    pub(crate) fn iter(&self, list: List) -> Iter<'_, T> {
        Iter { content: Some(&self.content), rest: self.range(list), ..Iter::default() }
    }

    /// Returns the visible slot at `at`.
    pub(crate) fn at(&self, list: List, at: usize) -> Option<Dot> {
        Some(self.dot(self.content.visible(self.range(list).nth(at)?)))
    }

    fn dot(&self, spot: Spot) -> Dot {
        self.names.dot(self.content.tag(spot))
    }

    /// Returns the parent of a new slot between the visible ones at two positions, and whether it
    /// is a left child; `None` if the list has neither.
    pub(crate) fn between(&self, list: List, before: Option<usize>, after: usize) -> Option<(Dot, bool)> {
        let range = self.range(list);
        let [before, after] =
            [before, Some(after)].map(|at| Some(self.content.visible(range.clone().nth(at?)?)));
        let rights = |spot: Spot| self.content.span(spot.position).rights + u64::from(spot.offset);
        // The second one has more steps to the right if it is below the first, and does not if the
        // first is below it. If neither is below the other, both will do. So the hidden slots between
        // them, of which moves leave many, are not visited.
        let is_left = after.map(rights) > before.map(rights);
        Some((self.dot(if is_left { after? } else { before? }), is_left))
    }
}

/// The values of a list. Each leaf takes one search.
pub(crate) struct Iter<'a, T> {
    /// `None` only if there are no values.
    content: Option<&'a Content<Vec<T>>>,
    front: slice::Iter<'a, T>,
    /// The positions between `front` and `back`.
    rest: Range<usize>,
    back: slice::Iter<'a, T>,
}

impl<'a, T> Iter<'a, T> {
    /// Returns the values of the leaf with a position, and the index of that position there.
    fn leaf(&self, at: usize) -> Option<(&'a [T], usize)> {
        let (leaf, at) = self.content?.order.find(at);
        Some((&self.content?.leaves[leaf as usize].values, at))
    }
}

impl<T> Default for Iter<'_, T> {
    fn default() -> Self {
        Iter { content: None, front: [].iter(), rest: 0..0, back: [].iter() }
    }
}

impl<'a, T> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        if self.front.len() == 0 && !self.rest.is_empty() {
            let (values, at) = self.leaf(self.rest.start)?;
            self.front = values[at..values.len().min(at + self.rest.len())].iter();
            self.rest.start += self.front.len();
        }
        self.front.next().or_else(|| self.back.next())
    }

    fn nth(&mut self, mut n: usize) -> Option<&'a T> {
        if n < self.front.len() {
            return self.front.nth(n);
        }
        n -= core::mem::take(&mut self.front).len();
        let skipped = n.min(self.rest.len());
        self.rest.start += skipped;
        if self.rest.is_empty() { self.back.nth(n - skipped) } else { self.next() }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let len = self.front.len() + self.rest.len() + self.back.len();
        (len, Some(len))
    }
}

impl<T> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.back.len() == 0 && !self.rest.is_empty() {
            let (values, at) = self.leaf(self.rest.end - 1)?;
            self.back = values[(at + 1).saturating_sub(self.rest.len())..=at].iter();
            self.rest.end -= self.back.len();
        }
        self.back.next_back().or_else(|| self.front.next_back())
    }
}

impl<T> ExactSizeIterator for Iter<'_, T> {}
