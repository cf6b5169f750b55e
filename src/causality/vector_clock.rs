//! The ordinary vector clock, for protocols of the application.

use alloc::collections::BTreeMap;
use core::cmp::Ordering;
use core::fmt;

use crate::causality::ReplicaId;
use crate::lattice::{Crdt, Lattice, join_counts};

/// An ordinary vector clock: the number of events of each replica that were seen.
///
/// The partial order distinguishes before (`<`), after (`>`), equal, and
/// [concurrent](Self::is_concurrent_with) (neither). The types of this crate do not use it: they
/// keep a [`Version`](crate::Version), which can have gaps. It is for your own protocols with
/// causal order.
///
/// ```
/// use rejoin::{Lattice, ReplicaId, VectorClock};
///
/// let (a, b) = (ReplicaId::from_u128(1), ReplicaId::from_u128(2));
/// let mut at_a = VectorClock::new();
/// at_a.increment(a).unwrap();
/// let mut at_b = at_a.clone();
/// at_b.increment(b).unwrap();
/// assert!(at_a < at_b);
///
/// at_a.increment(a).unwrap();
/// assert!(at_a.is_concurrent_with(&at_b));
/// at_a.join(at_b);
/// assert_eq!(at_a.get(a), 2);
/// assert_eq!(at_a.get(b), 1);
/// ```
///
/// # Cost
///
/// Reading and counting are `O(log n)` for `n` replicas. Joining with a clock of `m` replicas is
/// `O(m log n)`, and comparing the two is `O(m log n + n log m)`.
///
/// # Where it comes from
///
/// Fidge (1988) and Mattern (1989).
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct VectorClock {
    /// No count is 0: a replica without events has no entry.
    pub(crate) counts: BTreeMap<ReplicaId, u64>,
}

impl VectorClock {
    /// Creates the clock before the first event.
    pub fn new() -> Self {
        VectorClock::default()
    }

    /// Returns the number of events of `replica`.
    pub fn get(&self, replica: ReplicaId) -> u64 {
        self.counts.get(&replica).copied().unwrap_or(0)
    }

    /// Counts one more event of `replica`, and returns the new count; `None`, without a change, if
    /// it would exceed `u64::MAX`.
    pub fn increment(&mut self, replica: ReplicaId) -> Option<u64> {
        let next = self.get(replica).checked_add(1)?;
        self.counts.insert(replica, next);
        Some(next)
    }

    /// Returns true if neither clock covers the other.
    pub fn is_concurrent_with(&self, other: &Self) -> bool {
        self.partial_cmp(other).is_none()
    }

    /// Returns the counts that are not 0, by replica.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (ReplicaId, u64)> + '_ {
        self.counts.iter().map(|(replica, count)| (*replica, *count))
    }

    fn covers(&self, other: &Self) -> bool {
        other.iter().all(|(replica, count)| self.get(replica) >= count)
    }
}

impl PartialOrd for VectorClock {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self.covers(other), other.covers(self)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (false, false) => None,
        }
    }
}

impl Lattice for VectorClock {
    fn join(&mut self, other: Self) -> bool {
        join_counts(&mut self.counts, other.counts)
    }
}

impl Crdt for VectorClock {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

/// If a replica occurs several times, the greatest count is used.
impl FromIterator<(ReplicaId, u64)> for VectorClock {
    fn from_iter<I: IntoIterator<Item = (ReplicaId, u64)>>(counts: I) -> Self {
        let mut clock = VectorClock::new();
        clock.extend(counts);
        clock
    }
}

/// If a replica occurs several times, the greatest count is used.
impl Extend<(ReplicaId, u64)> for VectorClock {
    fn extend<I: IntoIterator<Item = (ReplicaId, u64)>>(&mut self, counts: I) {
        // An entry of 0 would make this clock differ from an equal one without the entry.
        join_counts(&mut self.counts, counts.into_iter().filter(|(_, count)| *count > 0));
    }
}

impl fmt::Debug for VectorClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for VectorClock {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::sorted::pairs::serialize(&self.counts, serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for VectorClock {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let counts = crate::sorted::pairs::deserialize_each(deserializer, |count: u64| {
            // Equal clocks have one encoded form.
            if count == 0 { Err("a count of a vector clock is 0") } else { Ok(count) }
        })?;
        Ok(VectorClock { counts: counts.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_count_is_not_passed() {
        let a = ReplicaId::from_u128(1);
        let mut clock = VectorClock::from_iter([(a, u64::MAX)]);
        assert_eq!(clock.increment(a), None);
        assert_eq!(clock.get(a), u64::MAX);
    }

    #[test]
    fn counts_of_0_leave_no_entry() {
        let a = ReplicaId::from_u128(1);
        assert_eq!(VectorClock::from_iter([(a, 0)]), VectorClock::new());
    }
}
