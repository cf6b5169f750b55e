//! Settling is garbage collection by causal stability: facts that are needed only against
//! concurrent events are combined or dropped.
//!
//! ```text
//! horizon   A 1..=4   B 1..=2              a prefix for each replica, within `seen`
//!
//! counter   A2=+1 A4=+2 A5=+1 B2=+7        becomes   A4=+3 A5=+1 B2=+7      one fact of each replica, the last of them
//! removals  tea: A3=out                    becomes   -                      if all that is known of it is settled
//! ```
//!
//! When a replica settles, every event that has not arrived yet was made by a writer that knew all
//! settled events. Such an event therefore kills either all or none of the facts that were combined
//! or dropped together. But it cannot always name them: a fact that was combined elsewhere is still
//! several here, and a removal that was dropped elsewhere still exists here. So an event may
//! [sweep](Sweep): beside the facts that it names, it kills everything within its writer's horizon,
//! in its place.
//!
//! **The rule.** In a type that settles, an event kills all facts that its writer sees in the leaf,
//! or it only adds one; and where settling drops facts, it never only adds. An event that breaks
//! the rule is read differently by replicas that settle before and after it arrives, although their
//! versions are equal:
//!
//! ```text
//! counter   A1=+5 A2=+7     an event kills A1 alone: settled before, A2=+12 stays; otherwise A2=+7
//! removals  A1=out          an event adds B1=in and kills nothing: in where A1 was dropped, out elsewhere
//! ```
//!
//! [`Settled`] lists the types to which it applies. Transactions check it, and so does the [law
//! kit](crate::laws::Law::Settling).
//!
//! A receiver may have settled more than the writer. Then nothing special happens: a new event was
//! made by a writer that knew everything that is settled here, so it names all or none of the facts
//! that were combined, and the last of them is the combined one. The others that it names are known
//! and gone. (Some kills of a forged event may name nothing, which does no harm.)

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::sync::atomic::AtomicBool;
use core::sync::atomic::Ordering::Relaxed;

use super::{DotStore, Selection};
use crate::blocks::Blocks;
use crate::causality::{Dot, Names, Tag, Version};
use crate::counts::compared;

/// The effect of settling on the facts of a [`Newtype`](crate::kernel::Newtype).
///
/// Events that are made later must fit what other replicas have settled. So where facts are
/// combined, an event kills all facts that its writer sees in the leaf, or it only adds one. Where
/// facts are dropped, it kills all of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Settled {
    /// They stay as they are.
    #[default]
    Kept,
    /// They are [combined](crate::kernel::Dots::fold), as in a [`Counter`](crate::Counter).
    Combined,
    /// They are [dropped](crate::kernel::Dots::drop_settled), as in an [`RwSet`](crate::RwSet).
    Dropped,
}

/// A horizon that advances: the previously settled events, and the new ones.
#[derive(Debug)]
pub struct Settling {
    pub(super) names: Names,
    pub(super) horizon: Arc<Version>,
    /// True after a join of states with different horizons, where any settled fact may be due.
    pub(super) is_join: bool,
    /// The last previously settled counter, by slot.
    before: Vec<u64>,
    now: Vec<u64>,
    /// The first dot of the facts that are combined now, and the one after them; `None` for all facts.
    pub(super) part: Option<[Option<Dot>; 2]>,
    /// True if the whole store is settled. The flags are atomic so that a list of facts is `Sync`.
    is_done: AtomicBool,
    /// True if places may have become empty.
    has_dropped: AtomicBool,
}

impl Settling {
    pub(crate) fn new(names: &Names, before: &Version, now: &Arc<Version>) -> Self {
        // A horizon has no gaps, so one counter for each replica determines whether a fact is
        // settled.
        let by_slot = |horizon: &Version| names.ids().iter().map(|id| horizon.last(*id)).collect();
        Settling {
            names: names.clone(),
            horizon: Arc::clone(now),
            is_join: before == &**now,
            before: by_slot(before),
            now: by_slot(now),
            part: None,
            is_done: AtomicBool::default(),
            has_dropped: AtomicBool::default(),
        }
    }

    /// Returns the same for a part of a long leaf. The parts must be [folded](super::Dots::fold) in their order.
    pub(crate) fn of_part(&self, part: [Option<Dot>; 2]) -> Self {
        let new = Settling::new(&self.names, &self.horizon, &self.horizon);
        Settling { is_join: self.is_join, before: self.before.clone(), part: Some(part), ..new }
    }

    /// Settles a store, and then removes the places that became empty. Settled facts are combined
    /// only once, even if dropping a key panics and this is called again.
    pub(super) fn settle<S: DotStore>(&self, store: &mut S) {
        if !self.is_done.load(Relaxed) {
            store.settle(self);
            self.is_done.store(true, Relaxed);
        }
        if self.has_dropped.load(Relaxed) {
            // Pruning nothing removes empty places.
            store.prune(&Selection::new(&self.names, Version::EMPTY));
        }
    }

    pub(super) fn note_drop(&self) {
        self.has_dropped.store(true, Relaxed);
    }

    pub(crate) fn covers(&self, tag: Tag) -> bool {
        tag.counter() <= self.now[tag.slot() as usize]
    }

    /// Returns true if the event was not settled before.
    pub(crate) fn is_new(&self, tag: Tag) -> bool {
        self.covers(tag) && tag.counter() > self.before[tag.slot() as usize]
    }
}

/// Events that also kill everything that is settled in their places.
///
/// Such an event is in a place where settling combines or drops facts, so it may have seen facts
/// that its writer could no longer name: see [`Causal::settle`](crate::Causal::settle). A [large
/// reset](crate::Replica::sweep_resets_beyond) sweeps unsettled facts too.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Sweep {
    pub(crate) events: Version,
    /// If it is the whole one, it is shared with the writer's state and its other deltas.
    pub(crate) horizon: Arc<Version>,
}

impl Sweep {
    /// Returns the events.
    pub fn events(&self) -> &Version {
        &self.events
    }

    /// Returns the horizon of their writer, or where facts are combined, its part for the replicas that had some
    /// there. For a large reset it is that part of the writer's version. A receiver must have seen all of it.
    pub fn horizon(&self) -> &Version {
        &self.horizon
    }

    fn first(&self) -> Option<Dot> {
        self.events.dots().next()
    }
}

/// The sweeps of a delta, in the order of their horizons. No two have the same horizon, none is
/// empty, and each event is in one at most.
///
/// A pointer, because there are nearly always none, and deltas are moved often.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sweeps(Option<Box<Blocks<Sweep>>>);

static NONE: Blocks<Sweep> = Blocks::NONE;

impl Sweeps {
    /// Creates the sweeps of some events with one horizon.
    pub(super) fn one(events: Version, horizon: Arc<Version>) -> Self {
        Sweeps(Some(Box::new(Blocks::one(Sweep { events, horizon }))))
    }

    /// Checks decoded sweeps, which are in the order of their first events. Returns `None` if they
    /// cannot belong to a delta with `events`.
    pub(crate) fn checked(mut sweeps: Vec<Sweep>, events: &Version) -> Option<Self> {
        let is_sound = |Sweep { events: these, horizon }: &Sweep| {
            let is_some = !these.is_empty() && !horizon.is_empty();
            // An event cannot be settled before it is made, so it is outside of its horizon.
            is_some && events.covers(these) && horizon.is_prefix() && !horizon.intersects(these)
        };
        // Equal deltas must have one encoded form, so any other order or grouping is refused.
        let is_one_form = sweeps.iter().all(is_sound)
            && sweeps.is_sorted_by_key(Sweep::first)
            && by_event(sweeps.iter()).array_windows().all(|[a, b]| a.last() < b.first);
        sweeps.sort_unstable_by(by_horizon);
        let is_one_form = is_one_form && sweeps.array_windows().all(|[a, b]| a.horizon != b.horizon);
        is_one_form.then(|| sweeps.into_iter().collect())
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the sweeps in the order of their horizons.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Sweep> {
        self.0.as_deref().unwrap_or(&NONE).iter()
    }

    /// Returns the sweeps in the order of their first events, as they are written.
    pub(crate) fn in_order(&self) -> Vec<&Sweep> {
        // The order of horizons is arbitrary. The written one must be the same on all replicas.
        let mut sweeps: Vec<_> = self.iter().collect();
        sweeps.sort_unstable_by_key(|sweep| sweep.first());
        sweeps
    }

    /// Returns the events that sweep, in order.
    #[inline]
    pub(super) fn by_event(&self) -> Vec<Sweeping<'_>> {
        if self.is_empty() { Vec::new() } else { by_event(self.iter()) }
    }

    /// Adds sweeps. No event may be in both.
    pub(super) fn union(&mut self, other: Self) {
        let mine = self.0.get_or_insert_default();
        for sweep in other.0.into_iter().flat_map(|theirs| theirs.into_few()) {
            match mine.find(|mine| by_horizon(mine, &sweep)) {
                // Events with one horizon are one sweep, so a writer that settles rarely has few.
                Ok(place) => _ = mine.get_mut(place).map(|mine| mine.events.union(&sweep.events)),
                Err(place) => mine.insert(place, sweep),
            }
        }
    }

    /// Returns the sweeps of the given events.
    pub(super) fn select(&self, wanted: &Version) -> Self {
        let each = self.iter().map(|sweep| (sweep.events.intersection(wanted), &sweep.horizon));
        // No sweep of a delta is empty, so that equal deltas have one form.
        let some = each.filter(|(events, _)| !events.is_empty());
        some.map(|(events, horizon)| Sweep { events, horizon: Arc::clone(horizon) }).collect()
    }

    /// Returns true if `seen` and `fresh` together contain all events that they sweep.
    #[inline]
    pub(super) fn are_within(&self, seen: &Version, fresh: &Version) -> bool {
        self.iter()
            .all(|Sweep { horizon, .. }| seen.covers(horizon) || fresh.covers(&horizon.difference(seen)))
    }
}

/// The sweeps must be in the order of their horizons.
impl FromIterator<Sweep> for Sweeps {
    fn from_iter<I: IntoIterator<Item = Sweep>>(sweeps: I) -> Self {
        let sweeps: Blocks<Sweep> = sweeps.into_iter().collect();
        Sweeps((!sweeps.is_empty()).then(|| Box::new(sweeps)))
    }
}

fn by_event<'a>(sweeps: impl Iterator<Item = &'a Sweep>) -> Vec<Sweeping<'a>> {
    let each = sweeps.flat_map(|Sweep { events, horizon }| {
        events.intervals().map(move |(replica, first, last)| Sweeping {
            first: Dot::trusted(replica, first),
            last,
            horizon,
        })
    });
    let mut all: Vec<_> = each.collect();
    all.sort_unstable_by_key(|sweeping| sweeping.first);
    all
}

/// Consecutive events of one replica that sweep up to `horizon`.
#[derive(Debug)]
pub(super) struct Sweeping<'a> {
    first: Dot,
    last: u64,
    pub(super) horizon: &'a Version,
}

impl Sweeping<'_> {
    fn last(&self) -> Dot {
        Dot::trusted(self.first.replica(), self.last)
    }

    /// Returns the one with the event, among sorted ones.
    pub(super) fn find(sorted: &[Self], event: Dot) -> Option<&Self> {
        let at = sorted.partition_point(|sweeping| sweeping.last() < event);
        // The event may be in the gap before that one.
        sorted.get(at).filter(|sweeping| sweeping.first <= event)
    }
}

/// An arbitrary order, used to find a horizon.
fn by_horizon(a: &Sweep, b: &Sweep) -> Ordering {
    compared();
    // The deltas of a writer share its horizon, which may be long.
    if Arc::ptr_eq(&a.horizon, &b.horizon) {
        return Ordering::Equal;
    }
    a.horizon.intervals().cmp(b.horizon.intervals())
}

#[cfg(test)]
mod tests {
    use smallvec::SmallVec;

    use crate::kernel::{DotsChange, Event};
    use crate::{Causal, Counter, Crdt, Delta, Dot, Replica, ReplicaId};

    /// The reason for the rule: no transaction makes such an event.
    #[test]
    fn an_event_that_kills_one_of_two_increments_is_read_in_two_ways() {
        let mut a = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        let first = a.edit_at(0, |count| count.add(5)).events().dots().next();
        a.edit_at(0, |count| count.add(7));
        let dot = Dot::trusted(ReplicaId::from_u128(2), 1);
        let event = Event { dot, add: None, kills: SmallVec::from([first.unwrap()]) };
        let partial = Delta::<Counter> {
            events: [dot].into_iter().collect(),
            change: DotsChange::new([event].into_iter().collect()),
            ..Delta::default()
        };
        let read = |settles_first: bool| {
            let mut state: Causal<Counter> = a.state().clone();
            let both = state.version().clone();
            if settles_first {
                state.settle(&both);
            }
            state.apply(partial.clone());
            state.settle(&both);
            state.get()
        };
        assert_eq!((read(true), read(false)), (12, 7));
    }
}
