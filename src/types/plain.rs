//! Transactions of a [`Replica`](crate::Replica) on plain lattices: [`Max`], [`Min`], and maps and
//! pairs of plain types.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;

use crate::kernel::{Data, Draft, Edit, EditContext, Editable, Kept, Plain, Versioned};
use crate::lattice::{Crdt, Max, Min};

impl<T: Ord + Clone> Edit<'_, Max<T>> {
    /// Joins with a value.
    pub fn offer(&mut self, value: T) {
        if self.state.get().is_none_or(|best| value > *best) {
            // Cloning may panic, so it comes before any change.
            let copy = Max::new(value.clone());
            self.change.replace(self.state, Max::new(value), copy);
        }
    }
}

impl<T: Ord + Clone> Editable for Max<T> {
    type Change = Kept<Self>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        T: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<T: Ord + Clone> Plain for Max<T> {}

impl<T: Ord + Clone + 'static> Data for Max<T> {
    type State = Versioned<Self>;
}

impl<T: Ord + Clone> Edit<'_, Min<T>> {
    /// Joins with a value.
    pub fn offer(&mut self, value: T) {
        if self.state.get().is_none_or(|best| value < *best) {
            // Cloning may panic, so it comes before any change.
            let copy = Min::new(value.clone());
            self.change.replace(self.state, Min::new(value), copy);
        }
    }
}

impl<T: Ord + Clone> Editable for Min<T> {
    type Change = Kept<Self>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        T: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<T: Ord + Clone> Plain for Min<T> {}

impl<T: Ord + Clone + 'static> Data for Min<T> {
    type State = Versioned<Self>;
}

impl<K: Ord + Clone, L: Plain> Edit<'_, BTreeMap<K, L>> {
    /// Returns a handle to the value of `key`, which exists from now on: a map of lattices never
    /// removes keys.
    pub fn entry(&mut self, key: K) -> L::Edit<'_> {
        self.change.is_all |= self.state.is_empty();
        let place = self.change.places.entry(key.clone()).or_default();
        let value = match self.state.entry(key) {
            Entry::Occupied(value) => {
                // An earlier call may have created the key in the same transaction. Then it stays
                // new.
                place.is_new.get_or_insert(false);
                value.into_mut()
            }
            Entry::Vacant(vacant) => {
                place.is_new = Some(true);
                vacant.insert(L::default())
            }
        };
        value.edit(&mut place.draft, self.cx)
    }
}

/// The writes of a transaction on a map of plain values.
#[derive(Clone, Debug)]
pub struct MapDraft<K, D> {
    places: BTreeMap<K, Place<D>>,
    /// True if all keys are new. The first of them was compared with none, so comparing it may
    /// still panic.
    is_all: bool,
}

impl<K, D> Default for MapDraft<K, D> {
    fn default() -> Self {
        MapDraft { places: BTreeMap::new(), is_all: false }
    }
}

/// The writes of a transaction under one key of a map of plain values.
#[derive(Clone, Debug, Default)]
struct Place<D> {
    draft: D,
    /// True if the transaction created the key; `None` if that is unknown, because comparing the
    /// key has panicked.
    is_new: Option<bool>,
}

impl<K: Ord + Clone, L: Plain> Draft<BTreeMap<K, L>> for MapDraft<K, L::Change> {
    fn outline(&self) -> BTreeMap<K, L> {
        self.places.iter().map(|(key, place)| (key.clone(), place.draft.outline())).collect()
    }

    fn swap(&mut self, outline: &mut BTreeMap<K, L>) {
        // Both have the same keys in the same order. Looking them up could panic, which `swap` must
        // not do.
        for (place, delta) in self.places.values_mut().zip(outline.values_mut()) {
            place.draft.swap(delta);
        }
    }

    fn undo(&mut self, map: &mut BTreeMap<K, L>) {
        if self.is_all {
            // Comparing the first key may panic, so it must not be searched for. The map was empty
            // before.
            *map = BTreeMap::new();
            return;
        }
        while let Some(mut last) = self.places.last_entry() {
            // If comparing the key has panicked in `entry`, nothing was written under it.
            if last.get().is_new.is_some()
                && let Some(value) = map.get_mut(last.key())
            {
                last.get_mut().draft.undo(value);
            }
            // Keys that were there before stay.
            if last.get().is_new == Some(true) {
                map.remove(last.key());
            }
            last.remove();
        }
    }
}

impl<K: Ord + Clone, L: Plain> Editable for BTreeMap<K, L> {
    type Change = MapDraft<K, L::Change>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        Self: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

/// Stock of many articles, likes of many posts: one replica for a map of plain lattices.
///
/// `entry` creates the key, even if nothing is written under it. (std's maps need keys that are
/// strings in JSON.)
///
/// ```
/// use rejoin::{BoundedCounter, NotEnough, Replica};
/// use std::collections::BTreeMap;
///
/// let mut shop = Replica::<BTreeMap<&str, BoundedCounter>>::new();
/// shop.try_edit(|stock| stock.entry("tea").increment(3))?;
/// assert!(shop.try_edit(|stock| stock.entry("tea").decrement(4)).is_err());
/// assert_eq!(shop["tea"].get(), 3);
/// # Ok::<(), rejoin::EditError<NotEnough>>(())
/// ```
impl<K: Ord + Clone, L: Plain> Plain for BTreeMap<K, L> {}

impl<K: Ord + Clone + 'static, L: Plain + 'static> Data for BTreeMap<K, L> {
    type State = Versioned<Self>;
}

impl<A: Plain, B: Plain> Editable for (A, B) {
    type Change = (A::Change, B::Change);
    type Edit<'a>
        = (A::Edit<'a>, B::Edit<'a>)
    where
        Self: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Self::Edit<'a> {
        (self.0.edit(&mut change.0, cx), self.1.edit(&mut change.1, cx))
    }
}

impl<A: Crdt, B: Crdt, C: Draft<A>, D: Draft<B>> Draft<(A, B)> for (C, D) {
    fn outline(&self) -> (A, B) {
        (self.0.outline(), self.1.outline())
    }

    fn swap(&mut self, outline: &mut (A, B)) {
        self.0.swap(&mut outline.0);
        self.1.swap(&mut outline.1);
    }

    fn undo(&mut self, pair: &mut (A, B)) {
        self.0.undo(&mut pair.0);
        self.1.undo(&mut pair.1);
    }
}

impl<A: Plain, B: Plain> Plain for (A, B) {}

impl<A: Plain + 'static, B: Plain + 'static> Data for (A, B) {
    type State = Versioned<Self>;
}
