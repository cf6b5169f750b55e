//! Deltas of causal states: groups of events that can be joined and split.

use core::fmt;

use super::{Change, DotStore, Events, Sweep, Sweeps};
use crate::causality::{Dot, Version};
use crate::lattice::Lattice;

/// The delta of one or several transactions on a [`Causal`](super::Causal); also its operation for
/// the trait [`OpBased`](crate::OpBased).
///
/// It lists its events, with the fact that each adds and those that it kills. Deltas may be lost,
/// duplicated, reordered, and grouped by joining; [`without`](Self::without) and
/// [`only`](Self::only) split a group again, between any two events. A single growing delta can
/// serve as a log to answer peers from: `log.without(their_version)`.
///
/// ```
/// use rejoin::{Lattice, OrSet, Replica};
///
/// let mut phone = Replica::<OrSet<&str>>::new();
/// let mut laptop = Replica::<OrSet<&str>>::new();
/// let tea = phone.edit(|cart| cart.insert("tea")).delta;
/// let milk = phone.edit(|cart| cart.insert("milk")).delta;
///
/// let mut log = tea.clone();
/// log.join(milk.clone());
/// laptop.apply(tea);
/// assert_eq!(log.without(laptop.state().version()), milk); // what the laptop lacks
/// ```
pub struct Delta<S: DotStore> {
    pub(crate) events: Version,
    pub(crate) change: S::Change,
    pub(crate) sweeps: Sweeps,
}

impl<S: DotStore> Delta<S> {
    /// Returns its events.
    pub fn events(&self) -> &Version {
        &self.events
    }

    /// Returns the changes of its events, place by place.
    #[doc(hidden)]
    pub fn change(&self) -> &S::Change {
        &self.change
    }

    /// Returns the event, if there is a single one that changes something, and nothing else.
    pub(crate) fn event(&self) -> Option<Dot> {
        self.events.only().filter(|_| self.sweeps.is_empty() && !self.change.is_empty())
    }

    /// Returns the events that also kill everything that is settled in their places. There are none
    /// unless the writer has [settled](super::Causal::settle) something.
    #[doc(hidden)]
    pub fn sweeps(&self) -> impl ExactSizeIterator<Item = &Sweep> {
        self.sweeps.iter()
    }

    /// Returns true if it has no events, so it need not be sent.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns the part for a receiver at version `seen`. `O(delta)`; only that part is cloned.
    pub fn without(&self, seen: &Version) -> Self {
        if seen.covers(&self.events) {
            return Delta::default();
        }
        // Peers usually lack the whole delta, which is cloned without looking at each event.
        if self.events.intersects(seen) { self.select(self.events.difference(seen)) } else { self.clone() }
    }

    /// Returns the given events, as far as they are in this delta. `O(delta)`; only these are
    /// cloned.
    pub fn only(&self, wanted: &Version) -> Self {
        self.select(self.events.intersection(wanted))
    }

    fn select(&self, events: Version) -> Self {
        // Nearly always there are none.
        let sweeps = if self.sweeps.is_empty() { Sweeps::default() } else { self.sweeps.select(&events) };
        Delta { change: self.change.select(&events), events, sweeps }
    }

    #[cfg(feature = "serde")]
    pub(super) fn from_parts(
        events: Version,
        change: S::Change,
        sweeps: alloc::vec::Vec<Sweep>,
    ) -> Result<Self, &'static str> {
        let mut runs = alloc::vec::Vec::new();
        change.visit(&mut |step| runs.push((step.dot, step.len)));
        let last = |(dot, len): &(Dot, u64)| dot.counter() + (len - 1);
        if !runs.iter().all(|run| events.has_run(run.0.replica(), run.0.counter(), last(run))) {
            return Err("a change is not among the delta's events");
        }
        // Each event changes one place. Otherwise a receiver with a part of the delta would miss
        // the rest of the event.
        runs.sort_unstable();
        let overlap = |pair: &[(Dot, u64)]| {
            pair[0].0.replica() == pair[1].0.replica() && last(&pair[0]) >= pair[1].0.counter()
        };
        if runs.windows(2).any(overlap) {
            return Err("an event is in two places");
        }
        let sweeps = Sweeps::checked(sweeps, &events).ok_or("events cannot have this horizon")?;
        Ok(Delta { events, change, sweeps })
    }
}

impl<S: DotStore> Default for Delta<S> {
    fn default() -> Self {
        Delta { events: Version::new(), change: S::Change::default(), sweeps: Sweeps::default() }
    }
}

impl<S: DotStore> Lattice for Delta<S> {
    /// Adds the events of another delta. If the code of a key or value panics, this delta is empty.
    fn join(&mut self, other: Self) -> bool {
        if self.events.covers(&other.events) {
            return false;
        }
        // Each event is added once, so that not even forged deltas can bring one into two places.
        let unseen = if self.events.intersects(&other.events) { other.without(&self.events) } else { other };
        // If a key panics when it is compared, half of a change could be left, so the delta is
        // emptied first.
        let Delta { mut events, mut change, mut sweeps } = core::mem::take(self);
        change.union(unseen.change);
        events.union(&unseen.events);
        if !unseen.sweeps.is_empty() {
            sweeps.union(unseen.sweeps);
        }
        *self = Delta { events, change, sweeps };
        true
    }
}

impl<S: DotStore> Events for Delta<S> {
    fn events(&self) -> &Version {
        self.events()
    }

    fn without(&self, seen: &Version) -> Self {
        self.without(seen)
    }
}

impl<S: DotStore> Clone for Delta<S> {
    fn clone(&self) -> Self {
        Delta { events: self.events.clone(), change: self.change.clone(), sweeps: self.sweeps.clone() }
    }
}

impl<S: DotStore<Change: PartialEq>> PartialEq for Delta<S> {
    fn eq(&self, other: &Self) -> bool {
        self.events == other.events && self.change == other.change && self.sweeps == other.sweeps
    }
}

impl<S: DotStore<Change: Eq>> Eq for Delta<S> {}

impl<S: DotStore<Change: fmt::Debug>> fmt::Debug for Delta<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut delta = f.debug_struct("Delta");
        delta.field("events", &self.events).field("change", &self.change);
        if !self.sweeps.is_empty() {
            delta.field("sweeps", &self.sweeps);
        }
        delta.finish()
    }
}

#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Wire<C> {
    events: Version,
    change: C,
    #[serde(default = "alloc::vec::Vec::new")]
    sweeps: alloc::vec::Vec<Sweep>,
}

#[cfg(feature = "serde")]
impl<S: DotStore<Change: serde::Serialize>> serde::Serialize for Delta<S> {
    fn serialize<Z: serde::Serializer>(&self, serializer: Z) -> Result<Z::Ok, Z::Error> {
        use serde::ser::SerializeStruct;

        // Formats that identify fields by position need them all.
        let sweeps = !serializer.is_human_readable() || !self.sweeps.is_empty();
        let mut wire = serializer.serialize_struct("Delta", if sweeps { 3 } else { 2 })?;
        wire.serialize_field("events", &self.events)?;
        wire.serialize_field("change", &self.change)?;
        if sweeps {
            wire.serialize_field("sweeps", &self.sweeps.in_order())?;
        } else {
            wire.skip_field("sweeps")?;
        }
        wire.end()
    }
}

#[cfg(feature = "serde")]
impl<'de, S: DotStore<Change: serde::Deserialize<'de>>> serde::Deserialize<'de> for Delta<S> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let wire = Wire::<S::Change>::deserialize(deserializer)?;
        let mut is_of_state = false;
        wire.change.visit(&mut |step| is_of_state |= step.is_of_state);
        if is_of_state {
            return Err(serde::de::Error::custom("an event has a form that only states have"));
        }
        Delta::from_parts(wire.events, wire.change, wire.sweeps).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::kernel::{DotsChange, Root};
    use crate::{Causal, Counter, Crdt, EwFlag, HybridClock, MvRegister, ReplicaId};

    fn author(id: u128) -> crate::kernel::Author {
        let mut author = crate::kernel::Author::new(HybridClock::new(ReplicaId::from_u128(id)));
        author.begin(Some(0));
        author
    }

    fn write<S: DotStore + 'static>(
        state: &mut Causal<S>,
        id: u128,
        write: impl FnOnce(&mut S::Edit<'_>),
    ) -> Delta<S> {
        let write = |edit: &mut S::Edit<'_>| {
            write(edit);
            Ok::<(), ()>(())
        };
        let mut delta = Delta::default();
        state.edit(&mut author(id), &mut delta, write, |_| true).unwrap();
        delta
    }

    fn dots<V>(change: &DotsChange<V>) -> Vec<(u128, u64)> {
        change.events().map(|e| (e.dot().replica().as_u128(), e.dot().counter())).collect()
    }

    #[test]
    fn a_group_is_the_sorted_union_of_its_events() {
        let (mut a, mut b) = (Causal::<MvRegister<u8>>::default(), Causal::<MvRegister<u8>>::default());
        let mut from_b = Delta::default();
        for value in 0..4 {
            from_b.join(write(&mut b, 2, |register| register.set(value)));
        }
        let mut group = write(&mut a, 9, |register| register.set(7));
        group.join(write(&mut a, 1, |register| register.set(8)));
        let before = group.clone();
        assert!(group.join(from_b.clone()));
        assert_eq!(dots(group.change()), [(1, 1), (2, 1), (2, 2), (2, 3), (2, 4), (9, 1)]);
        assert!(!group.join(before) && !group.join(from_b));
        assert_eq!(group.change().events().len(), 6, "nothing twice");
        let mut change = group.change().clone();
        for part in [&write(&mut a, 1, |register| register.clear()), &group] {
            change.union(part.change().clone());
            change.union(part.change().clone());
            assert_eq!(change.events().len(), 7, "not even of changes without their versions");
        }
    }

    #[test]
    fn a_group_can_be_split_between_any_two_events() {
        let mut a = Causal::<MvRegister<u8>>::default();
        let mut group = Delta::default();
        for value in 0..4 {
            group.join(write(&mut a, 1, |register| register.set(value)));
        }
        for known in 0..=4 {
            let mut b = Causal::<MvRegister<u8>>::default();
            let seen: Version = group.events().dots().take(known).collect();
            b.apply(group.only(&seen));
            assert_eq!(b.version(), &seen);
            let expected = known.checked_sub(1).map(|last| u8::try_from(last).unwrap());
            assert_eq!(b.get().copied(), expected);
            b.apply(group.without(b.version()));
            assert_eq!(a, b);
        }
        assert!(group.without(group.events()).is_empty());
    }

    #[test]
    fn increments_of_one_transaction_are_one_event_unless_they_do_not_fit() {
        let mut a = Causal::<Counter>::default();
        let one = write(&mut a, 1, |counter| (0..10).for_each(|n| counter.add(n)));
        assert_eq!((one.events().dot_count(), a.get()), (1, 45));
        let two = write(&mut a, 1, |counter| {
            counter.add(i64::MAX);
            counter.add(i64::MAX);
        });
        assert_eq!(two.events().dot_count(), 2);
        let reset = write(&mut a, 1, |counter| {
            counter.add(5);
            counter.reset();
            counter.add(1);
        });
        assert_eq!((reset.events().dot_count(), a.get()), (3, 1));
        let mut b = Causal::<Counter>::default();
        for delta in [reset, two, one] {
            b.apply(delta);
        }
        assert_eq!(a, b);
    }

    #[test]
    fn writes_that_change_nothing_use_no_dots() {
        let mut a = Causal::<EwFlag>::default();
        assert!(write(&mut a, 1, |flag| flag.disable()).is_empty());
        assert!(a.version().is_empty());
    }
}
