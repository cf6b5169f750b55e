//! Settling: the increments of counters that every node has are combined. Before that, a concurrent
//! deletion on another node may have seen some of them and not others, so each is kept. While a node
//! is away, nothing is settled.

use rejoin::Version;

use super::Cluster;
use super::replication::{Open, Report};
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;

/// The least number of new events for which a shard is settled.
pub(super) const MIN_EVENTS: usize = 32;

#[derive(Default)]
pub(super) struct Stability {
    /// The shard that is examined first.
    next: usize,
    /// The retired nodes, and the version of the list at their last change.
    retired: (Vec<NodeId>, Version),
    /// True if peers may have reported their versions before they knew of a retirement.
    has_old_reports: bool,
}

impl Cluster {
    /// Settles at most one shard, which may take tens of milliseconds, or begins to settle in slices.
    /// Returns true if it has.
    pub(crate) fn settle(&mut self, keys: &mut Keyspace) -> bool {
        // Any number of nodes may write to the shards in JetStream, and no list has all of them.
        if self.store_has_jetstream(keys) || self.own_writers(keys).is_some() {
            return false;
        }
        let (links, shards) = (&mut self.links, keys.shards().len());
        // A peer that has not received a retirement may still apply events of the retired node.
        let is_informed = |open: &Open| {
            open.has_list && open.links[shards].peer_version().covers(&self.stability.retired.1)
        };
        let is_ready = |id: &NodeId| links.all.values().any(|open| open.peer.id == *id && is_informed(open));
        if !self.members.keys().all(is_ready) {
            return false;
        }
        for shard in (self.stability.next..shards).chain(0..self.stability.next) {
            let all = keys.replica(shard).version().clone();
            let mut stable = keys.removed_versions(shard).fold(all, |stable, seen| stable.intersection(seen));
            let (uses_slices, replica) = (keys.uses_slices(), keys.replica_mut(shard));
            for open in links.all.values_mut() {
                // This node covers the report now. So every event that is still to arrive was
                // written by a node that already had the events of the report.
                let Some(Report { met, next }) = &mut open.reports[shard] else { return false };
                if replica.version().covers(next) {
                    *met = std::mem::replace(next, open.links[shard].peer_version().clone());
                }
                let missing = stable.difference(met);
                stable.subtract(&missing);
            }
            // Settling visits the whole shard, which is worth it once there are as many new events as
            // keys. In slices it visits only the counters that have changed.
            let changed = stable.difference(replica.state().horizon()).dot_count();
            let min_events = if uses_slices { 0 } else { replica.len() };
            if changed >= min_events.max(MIN_EVENTS) as u128 {
                // A peer may have received a deletion from the retired node after its report. New
                // connections begin with new reports.
                if std::mem::take(&mut self.stability.has_old_reports) {
                    links.all.clear();
                    links.is_surveyed = false;
                    return false;
                }
                if !replica.settle(&stable) {
                    return false;
                }
                keys.changed(shard);
                self.stability.next = (shard + 1) % shards;
                return true;
            }
        }
        false
    }

    /// Notices changes of the retired nodes, after the list was read.
    pub(super) fn track_retirements(&mut self, keys: &Keyspace) {
        let stability = &mut self.stability;
        if self.retired.keys().ne(&stability.retired.0) {
            stability.has_old_reports = true;
            stability.retired = (self.retired.keys().copied().collect(), keys.cluster().version().clone());
        }
    }
}
