//! The differences between two readings of a list or a tree.
//!
//! After a transaction or a delta, the trail has the former slot of each item that has changed. Such
//! a slot is hidden now and still has its position, so only these items are visited. Whole states
//! are compared list by list.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::change::trail_of;
use super::layout::{Board, Trail};
use super::{Arranged, Place, Rules, Slot};
use crate::kernel::observe::{Entry, Observe, each_key};
use crate::kernel::{Applying, Between, Change, Comparison, DotStore, Splice};

type Splices = Vec<Splice<Vec<Place>>>;

/// The items whose slots differ, each with the earlier one.
type Moved = BTreeMap<Place, Option<Slot>>;

/// The changes of an [`Arranged`]. `D` is the difference of an item's content.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rearranged<D> {
    /// The changes among the children of each parent that exists now.
    pub(crate) order: BTreeMap<Option<Place>, Splices>,
    pub(crate) items: BTreeMap<Place, Entry<D>>,
}

/// Returns the changes of the order, from slots that have lost (true) or gained an item.
fn splices_of(mut slots: Vec<(Slot, bool, Place)>, board: &Board) -> BTreeMap<Option<Place>, Splices> {
    let mut order = BTreeMap::<_, Splices>::new();
    slots.sort_by_cached_key(|(slot, ..)| board.slots.rank(*slot));
    for (slot, is_old, item) in slots {
        let splices = order.entry(board.parent(slot.list).copied()).or_default();
        Splice::add(splices, board.slots.index(slot), is_old, Vec::from([item]));
    }
    order
}

impl<R: Rules, S: DotStore> Arranged<R, S> {
    fn moved(&self, trail: Trail) -> Moved {
        // The first entry for an item has the slot before the whole change.
        let mut moved = Moved::new();
        trail.into_iter().for_each(|(item, old)| _ = moved.entry(item).or_insert(old));
        moved.retain(|item, old| *old != self.slot(item));
        moved
    }

    /// Returns the changes of the order, from earlier slots of this store.
    fn splices(&self, moved: &Moved) -> BTreeMap<Option<Place>, Splices> {
        let Some(board) = self.layout().map(|layout| &layout.board) else { return BTreeMap::new() };
        let slots =
            moved.iter().flat_map(|(item, old)| [(*old, true, *item), (self.slot(item), false, *item)]);
        let mut slots: Vec<_> =
            slots.filter_map(|(slot, is_old, item)| Some((slot?, is_old, item))).collect();
        slots.retain(|(slot, ..)| self.has(board.parent(slot.list)));
        splices_of(slots, board)
    }

    /// Returns the items whose slots differ from those in an earlier store, and the changes of the
    /// order. `O(n log n)`.
    fn compare(&self, before: &Self) -> (Moved, BTreeMap<Option<Place>, Splices>) {
        let dot = |slot: Option<Slot>| slot.map(|slot| slot.dot);
        let all = before.walk(None).chain(self.walk(None)).map(|(_, item)| (*item, before.slot(item)));
        let (mut moved, mut order) = (Moved::new(), BTreeMap::new());
        moved.extend(all.filter(|(item, old)| dot(*old) != dot(self.slot(item))));
        let parents = moved.keys().flat_map(|item| [before, self].map(|store| store.parent(item).copied()));
        order.extend(
            parents.filter(|parent| self.has(parent.as_ref())).map(|parent| (parent, Splices::new())),
        );
        for (parent, splices) in &mut order {
            let mut old = before.children(parent.as_ref()).peekable();
            // The items that have kept their slots are in the same order in both.
            for (at, new) in self.children(parent.as_ref()).map(Some).chain([None]).enumerate() {
                while let Some(gone) = old.next_if(|item| moved.contains_key(item)) {
                    Splice::add(splices, at, true, Vec::from([*gone]));
                }
                match new.filter(|item| moved.contains_key(item)) {
                    Some(new) => Splice::add(splices, at, false, Vec::from([*new])),
                    None => _ = old.next(),
                }
            }
        }
        (moved, order)
    }
}

impl<R: Rules, S: Observe> Arranged<R, S> {
    /// Returns the whole difference, given those within the items that were there before and after.
    fn rearranged(
        &self,
        (moved, mut order): (Moved, BTreeMap<Option<Place>, Splices>),
        changed: Vec<(Place, S::Diff)>,
        names: Between<'_>,
    ) -> Rearranged<S::Diff> {
        order.retain(|_, splices| {
            // An item can be moved to where it is.
            splices.retain(|splice| splice.removed != splice.inserted);
            !splices.is_empty()
        });
        let changed =
            changed.into_iter().filter(|(item, diff)| *diff != S::Diff::default() && self.has(Some(item)));
        let (nothing, mut items) = (S::default(), BTreeMap::new());
        items.extend(changed.map(|(item, diff)| (item, Entry::Changed(diff))));
        for (item, old) in moved {
            match (old, self.get(&item)) {
                (_, None) => items.insert(item, Entry::Removed),
                // The content may be older than the change, as that of a node that leaves the trash.
                (None, Some(after)) => {
                    let content = S::diff(Comparison { before: &nothing, after, change: None, names });
                    items.insert(item, Entry::Added(content))
                }
                (Some(_), Some(_)) => None,
            };
        }
        Rearranged { order, items }
    }
}

impl<R: Rules, S: DotStore> Comparison<'_, Arranged<R, S>> {
    /// Returns the items that a transaction has moved; `None` if the earlier store is whole.
    fn journal(self) -> Option<Moved> {
        self.change
            .filter(|_| self.before.is_excerpt)
            .map(|change| self.after.moved(trail_of(change.journal.as_deref())))
    }

    pub(super) fn had_items(self) -> bool {
        let Some(moved) = self.journal() else { return self.earlier().is_present() };
        moved.values().any(Option::is_some) || self.after.len() > moved.len()
    }
}

impl<R: Rules, S: Observe> Observe for Arranged<R, S> {
    type Diff = Rearranged<S::Diff>;

    fn diff(stores: Comparison<'_, Self>) -> Self::Diff {
        let Comparison { before, after, change, names } = stores;
        if change.is_some_and(Change::is_empty) {
            return Rearranged::default();
        }
        let (nothing, mut changed) = (S::default(), Vec::new());
        each_key(
            stores.part(|store| &store.contents, |change| &change.contents),
            |item, contents, change| {
                let [before, after] = contents.map(|content| content.unwrap_or(&nothing));
                changed.push((*item, S::diff(Comparison { before, after, change, names })));
            },
        );
        let order = match stores.journal() {
            Some(moved) => {
                let order = after.splices(&moved);
                (moved, order)
            }
            None => after.compare(before),
        };
        after.rearranged(order, changed, names)
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        let mut trail = Some(Trail::new());
        let changed = self.apply_with(change, applying, &mut trail, |contents, change, applying| {
            contents.apply_observing(change, |content, change| Some(content.apply_observed(change, applying)))
        });
        let (moved, names) = (self.moved(trail.unwrap_or_default()), &applying.context.names);
        let order = self.splices(&moved);
        self.rearranged((moved, order), changed, Between { before: names, after: names })
    }
}
