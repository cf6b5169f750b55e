//! Decides whether a node has caught up far enough for a load balancer to send it clients.
//!
//! A starting node tries each other node once, and fetches the events that those report which
//! answer. Later it becomes unready only if it lacks more events than it has: it has then joined
//! another store. A restart does not end a join: the node then waits for a member.

use std::collections::BTreeMap;

use rejoin::Version;
use tracing::info;

use crate::db::Db;
use crate::keyspace::sharding::CLUSTER;
use crate::storage::identity::NodeId;

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// True once the first attempts to connect are over, and the peers have reported.
    has_started: bool,
    targets: BTreeMap<NodeId, Target>,
    /// True once this node has all events of one of the targets.
    has_reached_one: bool,
    /// True until this node has had the data of a peer. The identity remembers it.
    pub(crate) is_joining: bool,
    /// True while a join continues that an earlier run has begun.
    is_resuming: bool,
}

/// The first report of a peer that has events which this node lacks.
#[derive(Debug)]
struct Target {
    /// A version for each shard, and one for the cluster.
    versions: Vec<Version>,
    /// True if this node lacked more events than it had.
    is_join: bool,
}

impl Readiness {
    pub(crate) fn has_started(&self) -> bool {
        self.has_started
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.has_started && self.targets.is_empty() && !self.is_resuming
    }
}

impl Db {
    /// Continues a join that was interrupted.
    pub(crate) fn resume_joining(&mut self) {
        self.readiness.is_joining = self.node.identity.is_joining;
        // A node with an engine finds the data there.
        self.readiness.is_resuming =
            self.readiness.is_joining && self.engine.is_none() && self.knows_members();
    }

    fn knows_members(&self) -> bool {
        self.keys.listed().any(|id| id != self.id())
    }

    /// Handles the first versions that a peer has reported on a connection.
    pub(crate) fn handle_first_report(&mut self, peer: NodeId, versions: Vec<Version>) {
        let shards = || self.keys.all.iter().map(|shard| shard.version());
        let lacks: u128 =
            versions.iter().zip(shards()).map(|(theirs, ours)| theirs.difference(ours).dot_count()).sum();
        let is_join =
            lacks > if self.readiness.is_resuming { 0 } else { shards().map(Version::dot_count).sum() };
        // A peer that has less does not end a join that is under way.
        self.readiness.is_joining =
            is_join || self.readiness.is_joining && !self.readiness.targets.is_empty();
        if lacks > 0 && (is_join || !self.readiness.is_ready()) {
            if self.readiness.targets.is_empty() {
                info!(%peer, events = lacks, "catching up");
                self.readiness.has_reached_one = false;
            }
            let is_join = is_join || self.readiness.targets.get(&peer).is_some_and(|target| target.is_join);
            self.readiness.targets.insert(peer, Target { versions, is_join });
        } else {
            self.readiness.targets.entry(peer).and_modify(|target| target.versions = versions);
        }
    }

    /// Drops the targets that are reached. `has_reports` is true if each connected peer has reported.
    pub(crate) fn update_readiness(&mut self, has_reports: bool) {
        self.readiness.is_resuming =
            self.readiness.is_resuming && self.readiness.is_joining && self.knows_members();
        let Db { readiness, keys, peers, cluster, .. } = self;
        if !readiness.has_started {
            let is_reading = self.engine.as_ref().is_some_and(|places| places.is_reading_all());
            let is_connecting = self.breakers.values().any(|breaker| breaker.is_untried());
            readiness.has_started = has_reports && !is_connecting && !is_reading;
        }
        let was_behind = !readiness.targets.is_empty();
        let Readiness { targets, has_reached_one, is_joining, .. } = readiness;
        targets.retain(|id, target| {
            let mut roots = keys.sharding.all().chain([CLUSTER]).zip(&target.versions);
            let is_reached = roots.all(|(root, theirs)| keys.replica(root).has(theirs));
            *has_reached_one |= is_reached;
            *is_joining &= !is_reached;
            // A lost connection is a partition, unless the node would serve with most of the data missing.
            let is_only_source = target.is_join && !*has_reached_one && cluster.members.contains_key(id);
            !is_reached && (is_only_source || peers.iter().any(|peer| peer.id == *id))
        });
        if was_behind && targets.is_empty() {
            info!("caught up");
        }
    }
}
