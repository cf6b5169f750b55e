//! Decides whether a node has caught up far enough for a load balancer to send it clients.
//!
//! A starting node tries each other node once, and fetches the events that those report which
//! answer. Later it becomes unready only if it lacks more events than it has: it has then joined
//! another store. A restart does not end a join: the node then waits for a member. So does one that was salvaged.
//! JetStream can take the place of that member.

use std::collections::BTreeMap;

use rejoin::Version;
use rejoin::sync::Link;
use tracing::info;

use crate::cluster::{Cluster, Event, Streams};
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;
use crate::keyspace::sharding::CLUSTER;
use crate::storage::identity::Identity;

/// The time within which the hub of a peer is linked too, if it has one, in milliseconds.
const HUB_TIMEOUT: u64 = 2_000;
/// The events of the cluster's replica that a store without data may have.
const LIST_EVENTS: u128 = 1_000;

/// A catch-up of the keys that is complete. The objects and the documents may still be on their way.
#[derive(Clone, Copy)]
pub(crate) struct CatchUp {
    pub(crate) number: u64,
    /// The number of peers, or 0 if they have had the time to link their hubs.
    pub(crate) new_peers: usize,
    /// True if the node has joined a store, in this run or an earlier one, and has yet to fetch its chunks.
    pub(crate) lacks_chunks: bool,
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Default)]
pub(super) struct Readiness {
    has_started: bool,
    targets: BTreeMap<NodeId, Target>,
    /// A number that grows whenever this node begins to catch up.
    catch_ups: u64,
    /// The monotonic time of the last first report of a peer.
    reported_at: u64,
    /// True once this node has all events of one of the targets.
    has_reached_one: bool,
    /// True until this node has had the data of a peer. The identity remembers it.
    pub(super) is_joining: bool,
    /// True while a join continues that an earlier run or a salvage has begun, or whose source is unknown.
    is_resuming: bool,
    /// The events that this node still lacks of those that its peers had at its start, or at that of a transfer.
    missed: Version,
}

/// The first report of a peer that has events which this node lacks.
struct Target {
    /// A version for each shard, and one for the cluster.
    versions: Vec<Version>,
    /// True if this node lacked more events than it had.
    is_join: bool,
}

impl Cluster {
    /// Returns true once the first attempts to connect are over, and the peers have reported.
    pub(crate) fn has_started(&self) -> bool {
        self.readiness.has_started
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.has_started() && self.readiness.targets.is_empty() && !self.readiness.is_resuming
    }

    /// Returns the last catch-up, if the node is ready.
    pub(crate) fn last_catch_up(&self) -> Option<CatchUp> {
        let new_peers =
            if self.uptime < self.readiness.reported_at + HUB_TIMEOUT { self.peers.len() } else { 0 };
        let lacks_chunks = self.identity.lacks_chunks && self.expects_peers();
        self.is_ready().then_some(CatchUp { number: self.readiness.catch_ups, new_peers, lacks_chunks })
    }

    /// Returns true if other nodes may have chunks. JetStream has only the manifests, so it does not replace them.
    pub(crate) fn expects_peers(&self) -> bool {
        !self.members.is_empty()
            || !self.peers.is_empty()
            || self.has_jetstream() && self.readiness.is_joining
    }

    /// Ends a join, once the peers were asked for the chunks of a catch-up.
    pub(crate) fn record_fetched_chunks(&mut self, number: u64) {
        let is_last = self.is_ready() && self.readiness.catch_ups == number && !self.readiness.is_joining;
        if is_last && std::mem::take(&mut self.identity.lacks_chunks) {
            self.events.push_back(Event::IdentityChanged);
        }
    }

    /// Returns true while the node knows that it lacks data, and waits for a member that has them.
    pub(crate) fn awaits_member(&self) -> bool {
        self.readiness.is_resuming
    }

    /// Returns true while this node lacks most of the data of a store that it joins.
    pub(crate) fn is_joining(&self) -> bool {
        self.readiness.is_joining && !self.is_ready() || self.readiness.is_resuming
    }

    /// Returns true until this node has the writes that it has missed, as long as a peer can send them. A transfer
    /// may be given up for another one meanwhile.
    pub(crate) fn lacks_old_writes(&mut self, keys: &Keyspace, is_receiving: bool) -> bool {
        let answers = |id: NodeId| self.peers.iter().any(|peer| peer.id == id && peer.answers);
        let links = self.links.all.values().filter(|open| answers(open.peer.id));
        let mut versions = links.map(|open| open.links[0].peer_version());
        let (is_starting, missed) = (self.catch_up.is_starting, &mut self.readiness.missed);
        if is_starting || is_receiving && missed.is_empty() {
            versions.clone().for_each(|version| _ = missed.union(version));
        }
        missed.subtract(keys.replica(0).version());
        if !missed.is_empty() && !versions.any(|version| version.intersects(missed)) {
            *missed = Version::new();
        }
        is_starting || is_receiving || !missed.is_empty() || self.readiness.is_resuming
    }

    /// Continues a join that was interrupted.
    pub(super) fn resume_joining(&mut self, keys: &Keyspace) {
        self.readiness.is_joining = self.identity.is_joining;
        self.readiness.is_resuming = self.lacks_data_of_members(keys);
    }

    fn lacks_data_of_members(&self, keys: &Keyspace) -> bool {
        let Identity { was_unlinked, has_read_engine, .. } = self.identity;
        let is_joining = self.readiness.is_joining && !has_read_engine && self.identity.knows_members(keys);
        // A node without links reads each shard before it uses it. Once it has links, its peers may lack the same ones.
        !self.is_unlinked() && (is_joining || was_unlinked && self.has_jetstream())
    }

    /// Handles the first versions that a peer has reported on a connection.
    fn handle_first_report(&mut self, keys: &Keyspace, peer: NodeId, versions: Vec<Version>) {
        let shards = || keys.shards().iter().map(|shard| shard.version());
        let lacks: u128 =
            versions.iter().zip(shards()).map(|(theirs, ours)| theirs.difference(ours).dot_count()).sum();
        let cluster = keys.cluster().version();
        let lacks_of_cluster = versions.last().map_or(0, |theirs| theirs.difference(cluster).dot_count());
        let is_join = if self.readiness.is_resuming {
            lacks + lacks_of_cluster > 0
        } else {
            lacks > shards().map(Version::dot_count).sum()
                || lacks_of_cluster > cluster.dot_count() + LIST_EVENTS
        };
        // The list of members comes behind the bounded counters, and the connection may end before it.
        if is_join && !std::mem::replace(&mut self.identity.has_had_members, true) {
            self.events.push_back(Event::IdentityChanged);
        }
        self.readiness.reported_at = self.uptime;
        // The events of a small store may have arrived together with this report, so that none is lacking.
        if (is_join || self.readiness.is_joining) && !std::mem::replace(&mut self.identity.lacks_chunks, true)
        {
            self.events.push_back(Event::IdentityChanged);
        }
        self.readiness.catch_ups += u64::from(self.readiness.is_joining);
        // A peer that has less does not end a join that is under way.
        self.readiness.is_joining =
            is_join || self.readiness.is_joining && !self.readiness.targets.is_empty();
        if lacks + lacks_of_cluster > 0 && (is_join || !self.is_ready()) {
            if self.readiness.targets.is_empty() {
                info!(%peer, events = lacks, "catching up");
                self.readiness.has_reached_one = false;
                self.readiness.catch_ups += 1;
            }
            let is_join = is_join || self.readiness.targets.get(&peer).is_some_and(|target| target.is_join);
            self.readiness.targets.insert(peer, Target { versions, is_join });
        } else {
            self.readiness.targets.entry(peer).and_modify(|target| target.versions = versions);
        }
    }

    /// Ends the start once all attempts to connect are over. It is called at each tick.
    pub(super) fn update_readiness(&mut self, keys: &Keyspace, streams: Option<&dyn Streams>) {
        self.update_targets(keys);
        self.readiness.is_resuming = (self.readiness.is_resuming || self.members.is_empty())
            && self.lacks_data_of_members(keys)
            && !streams.is_some_and(Streams::has_read_all);
        if !self.readiness.has_started {
            let has_reports = self.links.all.values().all(|open| open.has_reported);
            let is_reading = streams.is_some_and(Streams::is_reading_all);
            let is_connecting = self.breakers.values().any(|breaker| breaker.is_untried());
            self.readiness.has_started = has_reports && !is_connecting && !is_reading;
        }
    }

    /// Takes the first reports of peers, and drops the targets that are reached. It is called in each iteration, so that
    /// the beginning and the end of a join are stored with its data.
    pub(super) fn update_targets(&mut self, keys: &Keyspace) {
        if self.readiness.targets.is_empty() && self.links.all.values().all(|open| open.has_reported) {
            return;
        }
        let mut reports = Vec::new();
        for open in self.links.all.values_mut().filter(|open| !open.has_reported) {
            open.has_reported = open.links.iter().all(Link::has_peer_version);
            if open.has_reported {
                reports.push((
                    open.peer.id,
                    open.links.iter().map(|link| link.peer_version().clone()).collect(),
                ));
            }
        }
        reports.into_iter().for_each(|(peer, versions)| self.handle_first_report(keys, peer, versions));
        let Cluster { readiness, peers, members, .. } = self;
        let was_behind = !readiness.targets.is_empty();
        let Readiness { targets, has_reached_one, is_joining, .. } = readiness;
        targets.retain(|id, target| {
            let mut roots = keys.sharding().all().chain([CLUSTER]).zip(&target.versions);
            let is_reached = roots.all(|(root, theirs)| keys.replica(root).has(theirs));
            *has_reached_one |= is_reached;
            *is_joining &= !is_reached;
            // A lost connection is a partition, unless the node would serve with most of the data missing.
            let is_only_source = target.is_join && !*has_reached_one && members.contains_key(id);
            !is_reached && (is_only_source || peers.iter().any(|peer| peer.id == *id))
        });
        if was_behind && targets.is_empty() {
            info!("caught up");
        }
    }
}
