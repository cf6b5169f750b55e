//! The requests that must wait until a node has caught up.
//!
//! **After a restart**, a key may look expired that the others have prolonged, and a write would replace
//! it. So a node with expiring keys holds its clients until a majority has answered a
//! [round](super::expiry::rounds), and has confirmed its time. It does the same after a pause of its process.
//! The missed writes may take longer than that hold, and a partition has none. So while a peer is ahead, writes that
//! would begin a new value in such a key wait.
//!
//! **An older copy** of a directory, a backup or an empty directory lacks increments that the node has
//! reported before. The others may have combined them with earlier ones since, and a reset that names only
//! a part of such a sum is read differently on each node, forever. So the node resets no such counter,
//! and its reports do not count for settling, until all members have answered its [`roll_call`].

pub(super) mod roll_call;

use std::collections::BTreeSet;

use tracing::{info, warn};

use self::roll_call::RollCall;
use super::{Cluster, Event, Streams};
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;
use crate::keyspace::sharding::CLUSTER;

/// The longest time for which a request is held, in milliseconds.
pub(crate) const HOLD_TIMEOUT: u64 = 5_000;

/// The time within which running members usually connect to a node. It ends before a held request fails.
const CALL_TIMEOUT: u64 = HOLD_TIMEOUT - 500;

#[derive(Default)]
pub(super) struct CatchUp {
    /// True while all requests for data are held.
    pub(super) is_starting: bool,
    /// The monotonic time at which that began, and the last round before it.
    held_since: u64,
    stale_round: u64,
    /// True if this start is the first one from a copy or a backup.
    is_restored: bool,
    roll_call: RollCall,
    /// True once all members have answered the roll call.
    is_done: bool,
    /// The time of the keys since which a peer may have writes that this node has missed.
    behind_since: Option<u64>,
}

/// The effect of a write on the increments under its key.
pub(crate) enum Effect<'a> {
    /// A visible value keeps its increments.
    Add,
    /// A value is written whatever the key has, as by `SET`.
    Overwrite,
    /// Any other write.
    Replace,
    Delete,
    SetMembers(Vec<&'a [u8]>),
    RemoveMembers(Vec<&'a [u8]>),
}

impl Cluster {
    /// Returns true while all requests for data are held.
    pub(crate) fn is_starting(&self) -> bool {
        self.catch_up.is_starting
    }

    /// Prepares the first iteration of the event loop.
    pub(crate) fn begin_catching_up(&mut self, keys: &mut Keyspace) {
        let has_others = !self.members.is_empty() || self.has_jetstream();
        // A lazy node does not know whether its closed shards have deadlines.
        self.catch_up.is_starting = has_others && keys.has_deadlines() || self.is_unlinked();
        if self.is_older_copy(keys) && self.identity.copy_writers.as_ref().is_some_and(BTreeSet::is_empty) {
            self.catch_up.is_restored = keys.stored() > 0;
            // The increments under the former ids may have been combined elsewhere, and their rights used.
            for root in keys.sharding().all().chain([CLUSTER]) {
                let replica = keys.replica_mut(root);
                if replica.version().last(replica.id()) > 0 {
                    replica.renew_at_next_write();
                    replica.renew_identity();
                }
            }
        }
        if !self.is_older_copy(keys) {
            keys.resume_evictions();
        }
        self.record_writers(keys);
        self.record_members(keys);
        self.record_fork(keys);
        if self.may_have_members(0) {
            warn!(
                "this data is from a store with other members, so no key is freed and no counter reset until one \
                 connects: pass its address, or see --alone in `rejoin restore --help`"
            );
        }
        self.resume_joining(keys);
    }

    /// Postpones the timeouts after a pause, and holds the requests for data. A node that was cut off
    /// before would wait in vain.
    pub(crate) fn handle_pause(&mut self, keys: &Keyspace, millis: u64) {
        self.quorum_waits.postpone(millis);
        let answering = self.peers.iter().filter(|peer| peer.answers).count();
        let had_majority = answering >= self.members.len().div_ceil(2).max(1);
        if had_majority && keys.has_deadlines() && !self.has_jetstream() {
            self.catch_up.stale_round = self.next_round() - 1;
            // With a very slow disk each iteration is a pause, and the hold must still time out.
            if !std::mem::replace(&mut self.catch_up.is_starting, true) {
                self.catch_up.held_since = self.uptime;
            }
        }
    }

    /// Returns true if this node may lack events that it has once reported.
    pub(super) fn is_older_copy(&self, keys: &Keyspace) -> bool {
        // With JetStream, increments are never combined.
        self.identity.copy_writers.is_some() && !self.store_has_jetstream(keys)
    }

    /// Returns the writers whose increments this node may reset; `None` if it may reset all.
    pub(crate) fn own_writers(&self, keys: &Keyspace) -> Option<&BTreeSet<u128>> {
        let writers = self.identity.copy_writers.as_ref();
        let has_members = || !self.members.is_empty() || self.may_have_members(CALL_TIMEOUT);
        writers.filter(|_| has_members() && self.is_older_copy(keys))
    }

    /// Returns true for some time after a restored node has started without addresses of other nodes.
    /// It may belong to a store whose members are about to connect to it. A node that has had members,
    /// and has lost their list to damage or in a backup, waits for them without a limit.
    pub(super) fn may_have_members(&self, millis: u64) -> bool {
        let has_lost_list = || self.identity.has_had_members && self.retired.is_empty();
        self.members.is_empty()
            && !self.has_jetstream()
            && (self.catch_up.is_restored && self.uptime < millis || has_lost_list())
    }

    /// Ends the waits that are over.
    pub(super) fn update_catch_up(&mut self, keys: &mut Keyspace, streams: Option<&dyn Streams>) {
        self.update_behind(keys);
        if self.catch_up.is_starting {
            let (rounds, mut shards) = (&self.expiry.rounds, keys.sharding().all());
            let with_majority = shards.all(|at| {
                rounds.get(&at).is_some_and(|of| of.last_with_majority > self.catch_up.stale_round)
            });
            let millis = self.uptime - self.catch_up.held_since;
            let has_answers =
                streams.map_or(with_majority && self.expiry.has_checked_time, Streams::has_read_all);
            if has_answers || millis >= HOLD_TIMEOUT {
                info!(has_answers, millis, "serving clients");
                self.catch_up.is_starting = false;
            }
        }
        self.record_members(keys);
        self.record_writers(keys);
        self.record_fork(keys);
        self.record_mode(streams);
        let connected = self.links.all.values().filter(|open| open.has_list).map(|open| open.peer.id);
        self.catch_up.is_done = self.call_the_roll(keys, &connected.collect());
    }

    /// Notes whether a peer may have writes that this node has missed. That begins with a connection, a pause or a
    /// transfer, and ends once this node covers the peer's last report.
    pub(super) fn update_behind(&mut self, keys: &Keyspace) {
        let is_late = self.catch_up.is_starting || keys.has_transfer(true);
        for open in self.links.all.values_mut().filter(|open| open.ahead_since.is_some() || is_late) {
            let is_ahead = keys.sharding().all().zip(&open.links).any(|(shard, link)| {
                keys.loaded().contains(shard)
                    && !(link.has_peer_version() && keys.replica(shard).has(link.peer_version()))
            });
            open.ahead_since = is_ahead.then(|| open.ahead_since.unwrap_or(keys.now()));
        }
        let answering = self.links.all.values().filter(|open| open.answers(&self.liveness));
        self.catch_up.behind_since = answering.filter_map(|open| open.ahead_since).max();
    }

    fn record_members(&mut self, keys: &Keyspace) {
        if !self.identity.has_had_members
            && (keys.is_from_shared_store() || keys.listed().any(|id| id != self.id()))
        {
            self.identity.has_had_members = true;
            self.events.push_back(Event::IdentityChanged);
        }
    }

    /// Notes that shards are left to JetStream, or that the node has all of them again.
    fn record_mode(&mut self, streams: Option<&dyn Streams>) {
        let is_settled = if self.is_unlinked() {
            streams.is_some_and(Streams::has_time)
        } else {
            self.is_ready() && streams.map_or(!self.peers.is_empty(), Streams::has_read_all)
        };
        let mode = (self.is_unlinked(), self.has_jetstream() && !self.is_unlinked());
        if is_settled && (self.identity.was_unlinked, self.identity.has_read_engine) != mode {
            (self.identity.was_unlinked, self.identity.has_read_engine) = mode;
            self.events.push_back(Event::IdentityChanged);
        }
    }

    /// Adds the present ids of the shards to the writers, which a restart must not forget.
    fn record_writers(&mut self, keys: &Keyspace) {
        if !self.is_older_copy(keys) {
            return;
        }
        let ids = keys.shards().iter().map(|shard| shard.id().as_u128());
        if let Some(writers) = &mut self.identity.copy_writers
            && ids.fold(false, |is_new, id| writers.insert(id) | is_new)
        {
            self.events.push_back(Event::IdentityChanged);
        }
    }

    /// Removes the marks of a node that has caught up. It is called when the events that it has fetched
    /// are on the disk.
    pub(super) fn finish_catching_up(&mut self) {
        if self.identity.is_joining != self.readiness.is_joining {
            self.identity.is_joining = self.readiness.is_joining;
            self.events.push_back(Event::IdentityChanged);
        }
        if !std::mem::take(&mut self.catch_up.is_done) {
            return;
        }
        info!("caught up with all members");
        self.identity.copy_writers = None;
        self.events.push_back(Event::IdentityChanged);
    }

    /// Returns true if events from JetStream may be here without earlier ones that it has lost, and that a member has.
    pub(crate) fn may_have_gaps(&self) -> bool {
        let is_reached = |id: &NodeId| {
            let mut links = self.links.all.values();
            links
                .any(|open| open.peer.id == *id && open.ahead_since.is_none() && open.answers(&self.liveness))
        };
        self.has_jetstream() && !self.members.keys().all(is_reached)
    }

    /// Returns true if some writes [would reset](Self::would_reset) their keys, and must wait.
    pub(crate) fn holds_resets(&self, keys: &Keyspace) -> bool {
        self.catch_up.behind_since.is_some() || self.own_writers(keys).is_some()
    }

    /// Returns true if a script must wait, because it may reach an expired value without declaring its key, and would
    /// end half done. Few scripts do, so the others are served again before their hold times out.
    pub(crate) fn holds_scripts(&self, keys: &Keyspace) -> bool {
        self.catch_up.behind_since.is_some_and(|since| keys.now() < since + CALL_TIMEOUT)
            && keys.has_expired_values()
    }

    /// Returns true if a write must wait, because it would reset a value that others may have prolonged, or
    /// increments that they may have combined.
    pub(crate) fn would_reset(&self, keys: &Keyspace, key: &[u8], effect: &Effect<'_>) -> bool {
        let may_begin_value = matches!(effect, Effect::Add | Effect::Replace | Effect::SetMembers(_));
        if may_begin_value
            && self.catch_up.behind_since.is_some_and(|since| keys.has_expired_value(key, since))
        {
            return true;
        }
        let Some(own) = self.own_writers(keys) else { return false };
        match (effect, keys.has(key)) {
            (Effect::Add, true) | (Effect::Delete | Effect::RemoveMembers(_), false) => false,
            (Effect::SetMembers(members) | Effect::RemoveMembers(members), true) => {
                members.iter().any(|member| keys.has_foreign_increments(key, Some(member), own))
            }
            // Any other write also replaces what is left of an invisible key.
            _ => keys.has_foreign_increments(key, None, own),
        }
    }
}
