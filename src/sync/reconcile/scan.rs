//! The data about one state that a reconciliation needs.

use crate::causality::{Dot, Tag, Version};
use crate::codec::FactList;
use crate::counts::moved;
use crate::kernel::Rest;
use crate::replica::Portable;

/// The number of new facts from which on a state is [mostly new](Scan::is_mostly_new), and their ratio to the others.
const MIN_NEW_FACTS: u64 = 20_000;
const NEW_FACTS_PER_OTHER: u64 = 8;

/// The live facts of a state and its versions, collected in one walk and shared by all
/// reconciliations of that state.
///
/// It takes 16 bytes for each fact. The state itself is not held, so its owner can keep writing.
#[derive(Debug)]
pub(in crate::sync) struct Scan {
    pub(super) seen: Version,
    pub(super) ahead: Version,
    horizon: Version,
    /// The horizon at which the facts are listed: that of the state, joined with the peer's.
    pub(super) settled: Version,
    pub(super) facts: FactList,
}

impl Scan {
    /// Walks through `state`, for a peer with the horizon `peer_horizon`.
    pub(in crate::sync) fn new<T: Portable>(state: &T, peer_horizon: &Version) -> Self {
        let settled = joined_horizon(state, peer_horizon);
        let facts = state.list_facts(&settled);
        moved(facts.facts.len() + facts.hidden.len());
        Scan { seen: state.version().clone(), ahead: state.ahead(), horizon: state.horizon(), settled, facts }
    }

    /// Returns true if it is the scan that [`new`](Self::new) would return.
    pub(in crate::sync) fn is_for<T: Portable>(&self, state: &T, peer_horizon: &Version) -> bool {
        self.is_of(state) && self.settled == joined_horizon(state, peer_horizon)
    }

    /// Returns true if the facts are listed at the horizon of the state itself.
    pub(super) fn is_at_own_horizon(&self) -> bool {
        self.settled == self.horizon
    }

    /// Returns true if `state` is still as it was when it was scanned.
    pub(in crate::sync) fn is_of<T: Portable>(&self, state: &T) -> bool {
        // Settling changes a state, but not its version.
        self.seen == *state.version() && self.horizon == state.horizon()
    }

    /// Returns its approximate size in bytes.
    pub(in crate::sync) fn bytes(&self) -> usize {
        let intervals = [&self.seen, &self.ahead, &self.horizon, &self.settled].map(Version::interval_count);
        let facts = self.facts.facts.capacity() * 16 + self.facts.hidden.capacity() * 24;
        size_of::<Self>() + facts + intervals.iter().sum::<usize>() * 32
    }

    /// Returns the maximum number of facts that one step of a reconciliation visits: asking,
    /// serving or handling a message. That is two passes, for an estimate or a table and for its
    /// result, and a walk through the state for new facts and removals.
    pub(in crate::sync) fn cost(&self) -> u64 {
        3 * (self.facts.facts.len() + self.facts.hidden.len()) as u64 + self.facts.runs
    }

    /// Returns the live facts that are not listed.
    pub(super) fn hidden(&self) -> Version {
        self.facts.hidden.iter().map(|(tag, _)| self.dot(*tag)).collect()
    }

    /// Returns the live facts that the peer does not have, given the listed ones among them.
    pub(super) fn gone(&self, mut listed: Version) -> Version {
        // A sum stands for its parts. The peer has shown that it lists no fact that is hidden here.
        let is_gone = |sum: Option<Tag>| sum.is_none_or(|sum| listed.contains(self.dot(sum)));
        let hidden = self.facts.hidden.iter().filter(|(_, sum)| is_gone(*sum));
        listed.union(&hidden.map(|(tag, _)| self.dot(*tag)).collect());
        listed
    }

    fn dot(&self, tag: Tag) -> Dot {
        Dot::trusted(self.facts.replicas[tag.slot() as usize], tag.counter())
    }

    /// Returns the missing part of a state that has nothing which this one lacks.
    pub(super) fn rest<D: Default>(&self) -> Rest<D> {
        let [base, horizon, settled] = [&self.seen, &self.horizon, &self.settled].map(Version::clone);
        Rest { base, horizon, settled, ..Rest::default() }
    }

    /// Returns true if the state is large, and so few of its facts are `common` with a peer that it is sent
    /// as a whole. As a delta, the others would take about as many bytes, and several times its memory.
    pub(super) fn is_mostly_new(&self, common: u64) -> bool {
        let new = (self.facts.facts.len() as u64).saturating_sub(common);
        new >= MIN_NEW_FACTS && new / NEW_FACTS_PER_OTHER >= common + self.facts.elements
    }

    /// Returns the live facts that a peer at version `peer_version` does not know.
    pub(super) fn new_facts<T: Portable>(&self, state: &T, peer_version: &Version) -> T::Delta {
        debug_assert!(self.is_of(state), "facts are taken from the state that was scanned");
        let wanted = self.seen.difference(peer_version);
        // Without this, a peer that lacks nothing would cause another walk through the state.
        if wanted.is_empty() { T::Delta::default() } else { state.facts_of(&wanted) }
    }
}

/// Returns the horizon of a state, joined with another one if the state has seen all of that.
fn joined_horizon<T: Portable>(state: &T, peer_horizon: &Version) -> Version {
    let mut horizon = state.horizon();
    if peer_horizon.is_prefix() && state.version().covers(peer_horizon) {
        horizon.union(peer_horizon);
    }
    horizon
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OrSet, Replica, ReplicaId};

    #[test]
    fn the_size_of_a_scan_is_that_of_its_facts_and_intervals() {
        let mut set = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(1));
        let bytes =
            |set: &Replica<OrSet<u64>>| Scan::new(set.state(), Version::EMPTY).bytes() - size_of::<Scan>();
        assert_eq!(bytes(&set), 0);
        set.edit_at(0, |set| set.extend(0..100));
        assert!((32 + 100 * 16..32 + 200 * 16).contains(&bytes(&set)));
        set.edit_at(0, |set| set.clear());
        assert_eq!(bytes(&set), 32);
        set.settle(&set.version().clone());
        assert_eq!(bytes(&set), 3 * 32);
    }
}
