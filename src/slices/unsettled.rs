//! An index of the [places](crate::codec::places) with unsettled facts, so that settling need not
//! visit the others.
//!
//! A counter with a single increment has nothing to combine, and stays out of the index until its next one.

use alloc::collections::btree_set::{BTreeSet, IntoIter};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter::Peekable;

use crate::causality::Version;
use crate::codec::places::{Place, Places, Visit, settle_child};
use crate::codec::range::{FACT_COST, Path};
use crate::codec::{Columns, Input, Limits};
use crate::kernel::{Causal, Change, Delta, DotMap};

/// Keys of the root, each with a place below it.
type Index<K> = BTreeSet<(K, Place)>;
type Unvisited<K> = Peekable<IntoIter<(K, Place)>>;

/// The maximum number of places that leave the index with their key. Further ones wait for a settlement.
const MAX_DROPPED_PLACES: usize = 1_024;

/// The cost of the search for a place, which takes as long as the visit of some facts.
const SEARCH_COST: usize = 4 * FACT_COST;
/// The budget that a new place adds to the next step. It exceeds its cost, so settling overtakes the writers.
const CREDIT: usize = 2 * SEARCH_COST;
/// The maximum budget of a step with credit, as a multiple of the usual one.
const MAX_STEP: usize = 16;

pub(crate) struct Unsettled<K> {
    places: Index<K>,
    /// The place that the last write has put into the index, while it is there. A hot counter needs no search.
    latest: Option<(K, Place)>,
    /// The events whose places were noted. Those of a joined or recovered state are not.
    events: Version,
    /// The former horizon of a running settlement, and the places that it has not visited.
    due: Option<(Arc<Version>, Unvisited<K>)>,
    /// The position within the first of those, if it takes several steps.
    cursor: Path,
    /// The budget that new places have added, and that the running settlement has not used.
    credit: usize,
}

impl<K: Ord + Clone> Unsettled<K> {
    pub(crate) fn new() -> Self {
        Unsettled {
            places: BTreeSet::new(),
            latest: None,
            events: Version::new(),
            due: None,
            cursor: Path::new(),
            credit: 0,
        }
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.due.is_some()
    }

    /// Notes the places of an own transaction, which the state has.
    pub(crate) fn add_own<S: Columns>(&mut self, state: &Causal<DotMap<K, S>>, delta: &Delta<DotMap<K, S>>) {
        self.add_events(delta.events());
        for (key, change) in delta.change.iter() {
            // These searches follow the path of the write. Most changes are solid: they add facts.
            self.add(key, places_in::<S>(change), |place| {
                follows_gap(state.version(), delta.events())
                    || state.get(key).is_some_and(|child| may_settle(child, place))
            });
            if !self.places.is_empty() && !change.is_solid() && state.get(key).is_none() {
                self.remove(key);
            }
        }
    }

    /// Notes the places at which a delta of another replica has changed the child of a key.
    pub(crate) fn add_received<S: Columns>(&mut self, key: &K, child: &S, places: Places, follows_gap: bool) {
        if child.is_empty() {
            self.remove(key);
        } else {
            self.add(key, places, |place| follows_gap || may_settle(child, place));
        }
    }

    /// Records that the places of some events were noted.
    pub(crate) fn add_events(&mut self, events: &Version) {
        self.events.union(events);
    }

    #[inline]
    fn add(&mut self, key: &K, mut places: Places, may_settle: impl Fn(&Place) -> bool) {
        self.credit = self.credit.saturating_add(places.len() * CREDIT);
        while let Some(place) = places.pop() {
            let is_latest = self.latest.as_ref().is_some_and(|latest| latest.0 == *key && latest.1 == place);
            if !is_latest && may_settle(&place) {
                self.places.insert(self.latest.insert((key.clone(), place)).clone());
            }
        }
    }

    /// Drops the places of a key that is gone. While a replica is away nothing is settled, and
    /// short-lived counters would fill the index.
    fn remove(&mut self, key: &K) {
        if self.places.is_empty() {
            return;
        }
        self.latest = None;
        let own = self.places.range((key.clone(), Place::new())..).take_while(|(other, _)| other == key);
        let own: Vec<_> = own.take(MAX_DROPPED_PLACES).cloned().collect();
        own.iter().for_each(|place| _ = self.places.remove(place));
    }

    /// Begins to settle the places, after the horizon has advanced from `before`. Returns false if the
    /// index may lack some.
    pub(crate) fn begin<S: Columns>(&mut self, state: &Causal<DotMap<K, S>>, before: &Arc<Version>) -> bool {
        let is_complete = self.events.covers(&state.horizon().difference(before));
        if is_complete && !self.places.is_empty() {
            self.due = Some((Arc::clone(before), core::mem::take(&mut self.places).into_iter().peekable()));
            (self.credit, self.latest) = (0, None);
        }
        is_complete
    }

    /// Settles the next places. Those with facts beyond the horizon stay in the index.
    pub(crate) fn step<S: Columns>(&mut self, state: &mut Causal<DotMap<K, S>>, budget: usize) {
        let Some((before, due)) = &mut self.due else { return };
        let (settling, horizon) = (&state.settling_since(before), &state.horizon().clone());
        let (limits, mut cost) = (own_limits(), 0);
        let (store, names) = state.store_mut();
        let credit = self.credit.min(budget.saturating_mul(MAX_STEP - 1));
        self.credit -= credit;
        while cost < budget.saturating_add(credit)
            && let Some((key, place)) = due.peek()
        {
            let way = Input::of(place, &limits);
            let mut visit = Visit {
                place: way,
                names,
                horizon,
                settling,
                from: core::mem::take(&mut self.cursor),
                to: Path::new(),
                budget,
                cost: SEARCH_COST,
                has_unsettled: false,
            };
            settle_child(store, key, &mut visit);
            cost += visit.cost;
            self.cursor = visit.to;
            if visit.has_unsettled {
                self.places.insert((key.clone(), place.clone()));
            }
            drop(visit.place);
            due.next_if(|_| self.cursor.is_empty());
        }
        self.due.take_if(|(_, due)| due.len() == 0);
    }
}

/// Returns the places that a change touches.
#[inline]
pub(crate) fn places_in<S: Columns>(change: &S::Change) -> Places {
    let mut found = Places::new();
    S::find_places(change, &mut found);
    found
}

/// Returns true if a version lacks events before those of a delta. An earlier increment may come by a join
/// then, which notes no places.
pub(crate) fn follows_gap(version: &Version, events: &Version) -> bool {
    events.intervals().any(|(id, first, _)| version.prefix(id) + 1 < first)
}

/// Returns false if settling cannot change a place as it is now.
fn may_settle<S: Columns>(child: &S, place: &Place) -> bool {
    child.may_settle_place(&mut Input::of(place, &own_limits()))
}

/// Returns the limits for reading a place, which this replica has written.
fn own_limits() -> Limits {
    Limits { memory: u64::MAX, ..Limits::default() }
}

#[cfg(test)]
mod tests {
    use core::any::Any;

    use super::*;
    use crate::replica::LogBounds;
    use crate::replica::slicer::Slices;
    use crate::{Counter, Replica, ReplicaId};

    type Counters = Replica<DotMap<u32, Counter>>;

    /// Returns the keys in the indexes of a writer, of a replica that receives its deltas, and of a watched one.
    fn indexed(write: impl FnOnce(&mut dyn FnMut(u32, Option<i64>))) -> [Vec<u32>; 3] {
        let mut all = [1, 2, 3].map(|id| Counters::with_id(ReplicaId::from_u128(id)));
        for replica in &mut all {
            replica.use_slices(1 << 10);
            replica.keep_log(LogBounds::default());
        }
        let _watcher = all[2].watch();
        write(&mut |key, increment| {
            let written = all[0].edit_at(1, |counters| match increment {
                Some(increment) => counters.entry(key).add(increment),
                None => _ = counters.remove(&key),
            });
            all[1..].iter_mut().for_each(|reader| _ = reader.apply(written.delta.clone()));
        });
        all.map(|replica| {
            let any: &dyn Any = &*replica.slicer.unwrap();
            let slices: &Slices<u32, Counter> = any.downcast_ref().unwrap();
            slices.unsettled.places.iter().map(|(key, _)| *key).collect()
        })
    }

    #[test]
    fn a_removed_key_leaves_the_index() {
        let keys = indexed(|write| {
            for key in 0..100 {
                (0..2).for_each(|_| write(key, Some(1)));
                if key % 50 != 49 {
                    write(key, None);
                }
            }
        });
        assert_eq!(keys, [[49, 99]; 3]);
    }

    #[test]
    fn a_counter_enters_the_index_with_its_second_increment() {
        assert_eq!(
            indexed(|write| (0..100).chain([7, 70]).for_each(|key| write(key, Some(1)))),
            [[7, 70]; 3]
        );
    }

    #[test]
    fn a_hot_counter_enters_the_index_again_after_a_settling_and_after_its_removal() {
        let mut replica = Counters::with_id(ReplicaId::from_u128(1));
        replica.use_slices(1 << 10);
        for round in 0..4 {
            for is_removal in [false, false, round % 2 == 1, false, false] {
                replica.edit_at(1, |all| if is_removal { _ = all.remove(&7) } else { all.entry(7).add(1) });
            }
            let (mut whole, stable) = (replica.state().clone(), replica.version().clone());
            assert!(whole.settle(&stable) && replica.settle(&stable));
            replica.finish_slices();
            assert_eq!(*replica.state(), whole);
        }
    }

    #[test]
    fn an_increment_is_combined_with_an_earlier_one_that_a_later_join_brings() {
        let [mut writer, mut reader] = [1, 2].map(|id| Counters::with_id(ReplicaId::from_u128(id)));
        reader.use_slices(1 << 10);
        reader.keep_log(LogBounds::default());
        writer.edit_at(1, |counters| counters.entry(7).add(1));
        let first = writer.state().clone();
        reader.apply(writer.edit_at(1, |counters| counters.entry(7).add(1)).delta);
        reader.join_ref(&first);
        for stable in [first.version(), &writer.version().clone()] {
            assert!(reader.settle(stable) && writer.settle(stable));
            reader.finish_slices();
        }
        assert_eq!(reader.state(), writer.state());
    }

    #[test]
    fn settling_keeps_pace_with_writers_that_exceed_its_budget() {
        let mut replica = Counters::with_id(ReplicaId::from_u128(1));
        // This is the budget for about three counters.
        replica.use_slices(1 << 10);
        for round in 0..200 {
            for key in (0..40).map(|n| round * 20 + n / 2) {
                replica.edit_at(1, |counters| counters.entry(key).add(1));
            }
            replica.settle(&replica.version().clone());
            replica.work(0);
            let behind = replica.version().difference(replica.state().horizon()).dot_count();
            assert!(behind <= 400, "{behind} events in round {round}");
        }
    }
}
