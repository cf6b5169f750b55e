//! Settling: the increments of counters that every node has are combined. Before that, a concurrent
//! deletion on another node may have seen some of them and not others, so each is kept. While a node
//! is away, nothing is settled.
//!
//! Peers report their versions on their links. If no node is linked to all others, each also posts them as a
//! notice in the list of members.
//!
//! A removal in parts spares the increments that arrive meanwhile, so no node may combine them with earlier ones. The node
//! that removes sends its peers *ceilings*, before any version beyond them.

use rejoin::Version;

use super::Cluster;
use super::replication::{Open, Report};
use crate::keyspace::Keyspace;
use crate::keyspace::members::{NodeId, Topic};

/// The least number of new events for which a shard is settled.
pub(super) const MIN_EVENTS: usize = 32;
/// The milliseconds between two settlings of a shard. Each visits all counters with unsettled increments, also those
/// whose increments are not stable yet. At every tick that was three visits for an increment.
const INTERVAL: u64 = 1_000;
/// A shard is settled earlier once it has an event for this many bytes of the log's limit. An unsettled increment
/// takes up to a fifth of that.
const LOG_BYTES_PER_EVENT: u64 = 1 << 10;

/// The number of unsettled events from which on a node posts its versions, and the milliseconds between two posts.
const MIN_POSTED_EVENTS: u128 = 1_000;
const POST_INTERVAL: u64 = 5_000;

/// The sum of the terms that a member has known, and its version of each shard.
type Posted = (u64, Vec<Version>);

#[derive(Default)]
pub(super) struct Stability {
    /// The shard that is examined first.
    next: usize,
    /// The monotonic time from which on few events suffice for the next settling.
    due_at: u64,
    /// The retired nodes, and the version of the list at their last change.
    retired: (Vec<NodeId>, Version),
    /// True if peers may have reported their versions before they knew of a retirement.
    has_old_reports: bool,
    /// The monotonic time of the next post.
    post_at: u64,
    /// The version of each shard beyond which peers must not settle. There are none without a removal.
    pub(super) ceilings: Vec<Version>,
}

impl Cluster {
    /// Begins to settle at most one shard. Returns true if it has.
    pub(crate) fn settle(&mut self, keys: &mut Keyspace) -> bool {
        // Any number of nodes may write to the shards in JetStream, and no list has all of them.
        if self.store_has_jetstream(keys) || self.own_writers(keys).is_some() {
            return false;
        }
        self.post_versions(keys);
        let Some(posted) = self.posted_versions(keys) else { return false };
        let (links, shards) = (&mut self.links, keys.shards().len());
        // A peer that has not received a retirement may still apply events of the retired node.
        let is_informed = |open: &Open| {
            open.has_list && open.links[shards].peer_version().covers(&self.stability.retired.1)
        };
        if !links.all.values().filter(|open| self.members.contains_key(&open.peer.id)).all(is_informed) {
            return false;
        }
        let many =
            if self.uptime < self.stability.due_at { keys.log_bytes().1 / LOG_BYTES_PER_EVENT } else { 0 };
        let min_events = u128::from(many).max(MIN_EVENTS as u128);
        for shard in (self.stability.next..shards).chain(0..self.stability.next) {
            let ceilings = links.all.values().filter_map(|open| open.ceilings.get(shard));
            let bounds = posted.iter().map(|versions| &versions[shard]).chain(ceilings);
            let mut stable = bounds.fold(keys.settleable(shard), |all, bound| all.intersection(bound));
            let replica = keys.replica_mut(shard);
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
            if stable.difference(replica.state().horizon()).dot_count() >= min_events {
                // A peer may have received a deletion from the retired node after its report. New
                // connections begin with new reports.
                if std::mem::take(&mut self.stability.has_old_reports) {
                    links.all.clear();
                    links.is_surveyed = false;
                    return false;
                }
                if !replica.settle(&stable) {
                    continue;
                }
                keys.changed(shard);
                keys.review(shard);
                self.stability.next = (shard + 1) % shards;
                self.stability.due_at = self.uptime + INTERVAL / shards as u64;
                return true;
            }
        }
        false
    }

    /// Sets the ceilings when removals begin or end, and raises them at a tick. Those of later removals are higher anyway.
    pub(super) fn update_ceilings(&mut self, keys: &Keyspace, is_tick: bool) {
        let is_needed = keys.is_removing() && !self.has_jetstream();
        if is_tick || is_needed == self.stability.ceilings.is_empty() {
            let shards = keys.sharding().all().filter(|_| is_needed);
            self.stability.ceilings = shards.map(|shard| keys.settleable(shard)).collect();
        }
    }

    fn unlinked_members(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied().filter(|id| self.links.all.values().all(|open| open.peer.id != *id))
    }

    /// Posts the versions of this node, if a running member cannot get them on a link.
    fn post_versions(&mut self, keys: &mut Keyspace) {
        if self.uptime < self.stability.post_at || self.may_write(keys).is_err() {
            return;
        }
        self.stability.post_at = self.uptime + POST_INTERVAL;
        let unsettled = keys.shards().iter().map(|shard| shard.version().difference(shard.state().horizon()));
        if self.unlinked_members().any(|id| self.liveness.answers(id))
            && unsettled.map(|events| events.dot_count()).sum::<u128>() >= MIN_POSTED_EVENTS
            // The links with a node that was just retired may not be closed yet.
            && self.links.is_surveyed
            && !self.is_older_copy(keys)
        {
            let versions = keys.sharding().all().map(|shard| keys.settleable(shard)).collect();
            let posted: Posted = (sum_of_terms(keys), versions);
            keys.withdraw(Topic::Report, |node| !self.members.contains_key(&node));
            keys.post(Topic::Report, self.id(), Some(&posted));
        }
    }

    /// Returns the versions of all members without a link. This node must cover them, as it must cover a report.
    fn posted_versions(&self, keys: &Keyspace) -> Option<Vec<Vec<Version>>> {
        let of = |member: NodeId| {
            let (_, (terms, versions)) =
                keys.notices::<Posted>(Topic::Report).find(|(node, _)| *node == member)?;
            let is_covered = versions.len() == keys.shards().len()
                && keys.shards().iter().zip(&versions).all(|(shard, theirs)| shard.version().covers(theirs));
            // A member that calls the roll is an older copy, and the notice may be that of its predecessor.
            let is_calling = keys.notices::<u64>(Topic::Call).any(|(node, _)| node == member);
            (is_covered && !is_calling && terms == sum_of_terms(keys)).then_some(versions)
        };
        self.unlinked_members().map(of).collect()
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

/// Returns a number that grows with each retirement and admission.
fn sum_of_terms(keys: &Keyspace) -> u64 {
    keys.members().terms.keys().map(|id| u64::from(keys.term(*id).0)).sum()
}
