//! The data about one state that a comparison needs.

use crate::Version;
use crate::codec::FactList;
use crate::counts::moved;
use crate::store::Rest;
use crate::sync::Portable;

/// The live facts of a state and its versions, collected in one walk and shared by all comparisons
/// of that state.
///
/// It takes 16 bytes for each fact. The state itself is not held, so its owner can go on writing.
#[derive(Debug)]
pub(in crate::sync) struct Scan {
    pub(super) seen: Version,
    pub(super) ahead: Version,
    pub(super) horizon: Version,
    pub(super) facts: FactList,
}

impl Scan {
    /// Walks through `state`.
    pub(in crate::sync) fn new<T: Portable>(state: &T) -> Self {
        let facts = state.list_facts();
        moved(facts.facts.len());
        Scan { seen: state.version().clone(), ahead: state.ahead(), horizon: state.horizon(), facts }
    }

    /// Returns true if `state` is still as it was when it was scanned.
    pub(in crate::sync) fn is_of<T: Portable>(&self, state: &T) -> bool {
        // Settling changes a state, but not its version.
        self.seen == *state.version() && self.horizon == state.horizon()
    }

    /// Returns its approximate size in bytes.
    pub(in crate::sync) fn bytes(&self) -> usize {
        let intervals = [&self.seen, &self.ahead, &self.horizon].map(Version::interval_count);
        size_of::<Self>() + self.facts.facts.capacity() * 16 + intervals.iter().sum::<usize>() * 32
    }

    /// Returns the most facts that one step of a comparison visits: asking, serving or handling a
    /// message. That is two passes, for an estimate or a table and for its result, and a walk
    /// through the state for news and removals.
    pub(in crate::sync) fn cost(&self) -> u64 {
        3 * self.facts.facts.len() as u64 + self.facts.runs
    }

    /// Returns the missing part of a state that has nothing which this one lacks.
    pub(super) fn rest<D: Default>(&self) -> Rest<D> {
        Rest { base: self.seen.clone(), horizon: self.horizon.clone(), ..Rest::default() }
    }

    /// Returns the live facts that a peer at version `theirs` does not know.
    pub(super) fn news<T: Portable>(&self, state: &T, theirs: &Version) -> T::Delta {
        debug_assert!(self.is_of(state), "facts are taken from the state that was scanned");
        let wanted = self.seen.difference(theirs);
        // Without this, a peer that lacks nothing would cause another walk through the state.
        if wanted.is_empty() { T::Delta::default() } else { state.facts_of(&wanted) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OrSet, Replica, ReplicaId};

    #[test]
    fn the_size_of_a_scan_is_that_of_its_facts_and_intervals() {
        let mut set = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(1));
        let bytes = |set: &Replica<OrSet<u64>>| Scan::new(set.state()).bytes() - size_of::<Scan>();
        assert_eq!(bytes(&set), 0);
        set.edit_at(0, |set| set.extend(0..100));
        assert!((32 + 100 * 16..32 + 200 * 16).contains(&bytes(&set)));
        set.edit_at(0, |set| set.clear());
        assert_eq!(bytes(&set), 32);
        set.settle(&set.version().clone());
        assert_eq!(bytes(&set), 2 * 32);
    }
}
