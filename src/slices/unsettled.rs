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

/// The number of places that are examined together. Their keys are still in the processor's cache.
const MAX_RECENT_PLACES: usize = 32;

/// The cost of the search for a place, which takes as long as the visit of some facts.
const SEARCH_COST: usize = 4 * FACT_COST;
/// The budget that a new place adds to the next step. It exceeds its cost, so settling overtakes the writers.
const CREDIT: usize = 2 * SEARCH_COST;
/// The maximum budget of a step with credit, as a multiple of the usual one.
const MAX_STEP: usize = 16;

pub(crate) struct Unsettled<K> {
    places: Index<K>,
    /// The places of the last deltas of other replicas, which enter the index if settling may change them.
    recent: Vec<(K, Place)>,
    /// The place that the last own write has put into the index, while it is there. A hot counter needs no search.
    latest: Option<(K, Place)>,
    /// The keys from which the last delta has only removed facts.
    shrunk: Vec<K>,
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
            recent: Vec::new(),
            latest: None,
            shrunk: Vec::new(),
            events: Version::new(),
            due: None,
            cursor: Path::new(),
            credit: 0,
        }
    }

    pub(crate) fn is_settling(&self) -> bool {
        self.due.is_some()
    }

    /// Notes the places of a delta. The state has all earlier deltas, and this one if `is_applied` is true.
    pub(crate) fn add<S: Columns>(
        &mut self,
        state: &Causal<DotMap<K, S>>,
        delta: &Delta<DotMap<K, S>>,
        is_applied: bool,
    ) {
        if !self.shrunk.is_empty() {
            self.drop_removed(state);
        }
        if self.recent.len() >= MAX_RECENT_PLACES {
            self.index_recent(state);
        }
        self.events.union(delta.events());
        // An earlier increment that is missing may come by a join, which notes no places.
        let follows_gap =
            || delta.events().intervals().any(|(id, first, _)| state.version().prefix(id) + 1 < first);
        let mut is_after_gap = None;
        for (key, change) in delta.change.iter() {
            let mut found = Places::new();
            S::find_places(change, &mut found);
            self.credit = self.credit.saturating_add(found.len() * CREDIT);
            while let Some(place) = found.pop() {
                let is_same = |(other_key, other): &(K, Place)| other_key == key && *other == place;
                if self.latest.as_ref().is_some_and(is_same) {
                    continue;
                }
                if *is_after_gap.get_or_insert_with(follows_gap) {
                    self.places.insert((key.clone(), place));
                } else if is_applied {
                    // The search follows the path of the write, and costs less now than later.
                    if may_settle(state, key, &place) {
                        self.places.insert(self.latest.insert((key.clone(), place)).clone());
                    }
                } else if !self.recent.last().is_some_and(is_same) {
                    self.recent.push((key.clone(), place));
                }
            }
            // A solid change adds facts, and is recognised faster.
            if !self.places.is_empty() && !change.is_solid() {
                let mut adds = false;
                change.visit(&mut |step| adds |= step.adds);
                self.shrunk.extend((!adds).then(|| key.clone()));
            }
        }
    }

    /// Moves the recent places into the index. The state has their deltas, or has refused them. This must
    /// precede a join in slices, whose version has events before the places have their facts.
    pub(crate) fn index_recent<S: Columns>(&mut self, state: &Causal<DotMap<K, S>>) {
        // The events of a refused delta may come by a join instead.
        self.events = self.events.intersection(state.version());
        self.places.extend(self.recent.drain(..).filter(|(key, place)| may_settle(state, key, place)));
        self.recent.shrink_to(2 * MAX_RECENT_PLACES);
    }

    /// Drops the places of the keys that are gone. While a replica is away nothing is settled, and
    /// short-lived counters would fill the index.
    fn drop_removed<S>(&mut self, state: &DotMap<K, S>) {
        self.latest = None;
        for key in core::mem::take(&mut self.shrunk).into_iter().filter(|key| state.get(key).is_none()) {
            let own = self.places.range((key.clone(), Place::new())..).take_while(|(other, _)| *other == key);
            let own: Vec<_> = own.take(MAX_DROPPED_PLACES).cloned().collect();
            own.iter().for_each(|place| _ = self.places.remove(place));
        }
    }

    /// Begins to settle the places, after the horizon has advanced from `before`. Returns false if the
    /// index may lack some.
    pub(crate) fn begin<S: Columns>(&mut self, state: &Causal<DotMap<K, S>>, before: &Arc<Version>) -> bool {
        self.index_recent(state);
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

/// Returns false if settling cannot change a place as it is now.
fn may_settle<K: Ord, S: Columns>(state: &DotMap<K, S>, key: &K, place: &Place) -> bool {
    state.get(key).is_some_and(|child| child.may_settle_place(&mut Input::of(place, &own_limits())))
}

/// Returns the limits for reading a place, which this replica has written.
fn own_limits() -> Limits {
    Limits { memory: u64::MAX, ..Limits::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::LogBounds;
    use crate::{Counter, Replica, ReplicaId};

    #[test]
    fn a_removed_key_leaves_the_index() {
        let mut replica = Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(1));
        let mut unsettled = Unsettled::new();
        for key in 0..100 {
            for _ in 0..2 {
                let added = replica.edit_at(1, |counters| counters.entry(key).add(1));
                unsettled.add(replica.state(), &added.delta, true);
            }
            if key % 50 != 49 {
                let removed = replica.edit_at(1, |counters| counters.remove(&key));
                unsettled.add(replica.state(), &removed.delta, true);
            }
        }
        assert!(unsettled.places.iter().map(|(key, _)| *key).eq([49, 99]));
    }

    #[test]
    fn a_counter_enters_the_index_with_its_second_increment() {
        let mut replica = Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(1));
        let [mut own, mut received] = [(); 2].map(|()| Unsettled::new());
        for key in (0..100).chain([7, 70]) {
            let before = replica.state().clone();
            let added = replica.edit_at(1, |counters| counters.entry(key).add(1));
            own.add(replica.state(), &added.delta, true);
            received.add(&before, &added.delta, false);
        }
        received.index_recent(replica.state());
        for unsettled in [own, received] {
            assert!(unsettled.places.iter().map(|(key, _)| *key).eq([7, 70]));
        }
    }

    #[test]
    fn a_hot_counter_enters_the_index_again_after_a_settling_and_after_its_removal() {
        let mut replica = Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(1));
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
        let [mut writer, mut reader] =
            [1, 2].map(|id| Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(id)));
        reader.use_slices(1 << 10);
        reader.keep_log(LogBounds::default());
        writer.edit_at(1, |counters| counters.entry(7).add(1));
        let first = writer.state().clone();
        reader.apply(writer.edit_at(1, |counters| counters.entry(7).add(1)).delta);
        // These fill the list of recent places.
        (100..200).for_each(|key| _ = reader.apply(writer.edit_at(1, |all| all.entry(key).add(1)).delta));
        reader.join_ref(&first);
        for stable in [first.version(), &writer.version().clone()] {
            assert!(reader.settle(stable) && writer.settle(stable));
            reader.finish_slices();
        }
        assert_eq!(reader.state(), writer.state());
    }

    #[test]
    fn the_events_of_a_refused_delta_do_not_count_as_indexed() {
        let mut replica = Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(1));
        let mut unsettled = Unsettled::new();
        let first = replica.edit_at(1, |counters| counters.entry(7).add(1));
        unsettled.add(replica.state(), &first.delta, true);
        let before = replica.state().clone();
        unsettled.add(&before, &replica.edit_at(1, |counters| counters.entry(7).add(1)).delta, false);
        unsettled.index_recent(&before);
        let mut joined = replica.state().clone();
        let horizon = joined.advance_horizon(replica.version()).unwrap();
        assert!(!unsettled.begin(&joined, &horizon));
    }

    #[test]
    fn settling_keeps_pace_with_writers_that_exceed_its_budget() {
        let mut replica = Replica::<DotMap<u32, Counter>>::with_id(ReplicaId::from_u128(1));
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
