//! The requests that must wait until a node has caught up.
//!
//! **After a restart**, a key may look expired that the others have prolonged, and a write would replace
//! it. So a node with expiring keys holds its clients until a majority has answered a
//! [round](super::expiry::rounds), and has confirmed its time.
//!
//! **An older copy** of a directory, a backup or an empty directory lacks increments that the node has
//! reported before. The others may have combined them with earlier ones since, and a reset that names only
//! a part of such a sum is read differently on each node, forever. So the node resets no such counter,
//! and its reports do not count for settling, until all members have answered its [`roll_call`].

mod roll_call;

use std::collections::BTreeSet;

use tracing::{error, info, warn};

use self::roll_call::RollCall;
use crate::db::Db;
use crate::storage::identity::NodeId;

/// The longest time for which a request is held, in milliseconds.
pub(crate) const HOLD_TIMEOUT: u64 = 5_000;

/// The time within which running members usually connect to a node. It ends before a held request fails.
const CALL_TIMEOUT: u64 = HOLD_TIMEOUT - 500;

#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// True while all requests for data are held.
    pub(crate) is_starting: bool,
    /// True if this start is the first one from a copy or a backup.
    is_restored: bool,
    roll_call: RollCall,
    /// True once all members have answered the roll call.
    is_done: bool,
    /// The Redis clients that are held: their slots and ids.
    pub(crate) held: Vec<(usize, u64)>,
}

impl Db {
    /// Prepares the first iteration of the event loop.
    pub(crate) fn begin_catching_up(&mut self) {
        let has_others = !self.cluster.members.is_empty() || self.engine.is_some();
        // A lazy node does not know whether its closed shards have deadlines.
        self.catch_up.is_starting = has_others && self.keys.has_deadlines() || self.is_lazy();
        if self.is_older_copy() && self.node.identity.copy_writers.as_ref().is_some_and(BTreeSet::is_empty) {
            self.catch_up.is_restored = self.keys.stored() > 0;
            // The increments under the former ids may have been combined elsewhere, and their rights used.
            let replicas = self.keys.all.iter_mut().chain([&mut self.keys.cluster]);
            for shard in replicas.filter(|shard| shard.version().last(shard.id()) > 0) {
                shard.renew_at_next_write();
                shard.renew_identity();
            }
        }
        self.record_writers();
        self.record_members();
        if self.may_have_members(0) {
            warn!(
                "this data is from a store with other members, so no key is freed and no counter reset until one \
                 connects: pass its address, or see --alone in `rejoin restore --help`"
            );
        }
        self.resume_joining();
    }

    /// Returns true if this node may lack events that it has once reported.
    pub(crate) fn is_older_copy(&self) -> bool {
        // With an engine, increments are never combined.
        self.node.identity.copy_writers.is_some() && !self.store_has_engine()
    }

    /// Returns the writers whose increments this node may reset; `None` if it may reset all.
    pub(crate) fn own_writers(&self) -> Option<&BTreeSet<u128>> {
        let writers = self.node.identity.copy_writers.as_ref();
        let has_members = || !self.cluster.members.is_empty() || self.may_have_members(CALL_TIMEOUT);
        writers.filter(|_| has_members() && self.is_older_copy())
    }

    /// Returns true for some time after a restored node has started without addresses of other nodes.
    /// It may belong to a store whose members are about to connect to it. A node that has had members,
    /// and has lost their list to damage or in a backup, waits for them without a limit.
    pub(crate) fn may_have_members(&self, millis: u64) -> bool {
        let has_lost_list = || self.node.identity.has_had_members && self.cluster.retired.is_empty();
        self.cluster.members.is_empty()
            && self.engine.is_none()
            && (self.catch_up.is_restored && self.expiry.uptime < millis || has_lost_list())
    }

    /// Ends the waits that are over. `connected` are the peers that have delivered their list of
    /// members. It is called at each tick.
    pub(crate) fn update_catch_up(&mut self, connected: &BTreeSet<NodeId>) {
        if self.catch_up.is_starting {
            let (rounds, mut shards) = (&self.expiry.rounds, self.keys.sharding.all());
            let with_majority = shards.all(|at| rounds.get(&at).is_some_and(|of| of.last_with_majority > 0));
            let has_answers = self
                .engine
                .as_ref()
                .map_or(with_majority && self.expiry.has_checked_time, |places| places.has_read_all());
            if has_answers || self.expiry.uptime >= HOLD_TIMEOUT {
                info!(has_answers, millis = self.expiry.uptime, "serving clients");
                self.catch_up.is_starting = false;
                self.changed.send_replace(());
            }
        }
        if self.may_have_members(HOLD_TIMEOUT) {
            // Held requests check again.
            self.changed.send_replace(());
        }
        self.record_members();
        self.record_writers();
        self.catch_up.is_done = self.call_the_roll(connected);
    }

    fn record_members(&mut self) {
        if !self.node.identity.has_had_members
            && (self.keys.is_from_shared_store() || self.keys.listed().any(|id| id != self.id()))
        {
            self.node.identity.has_had_members = true;
            self.store_identity();
        }
    }

    /// Adds the present ids of the shards to the writers, which a restart must not forget.
    fn record_writers(&mut self) {
        if !self.is_older_copy() {
            return;
        }
        let ids = self.keys.all.iter().map(|shard| shard.id().as_u128());
        if let Some(writers) = &mut self.node.identity.copy_writers
            && ids.fold(false, |is_new, id| writers.insert(id) | is_new)
        {
            self.store_identity();
        }
    }

    /// Removes the marks of a node that has caught up. It is called when the events that it has fetched
    /// are on the disk.
    pub(crate) fn finish_catching_up(&mut self) {
        if self.node.identity.is_joining != self.readiness.is_joining {
            self.node.identity.is_joining = self.readiness.is_joining;
            self.store_identity();
        }
        if !std::mem::take(&mut self.catch_up.is_done) {
            return;
        }
        info!("caught up with all members");
        self.node.identity.copy_writers = None;
        self.store_identity();
        self.keys.events.ready.extend(self.awaited.keys().cloned());
        self.changed.send_replace(());
    }

    fn store_identity(&self) {
        // With the former file, the next start is only more cautious.
        if let Err(error) = self.node.identity.save() {
            error!("the identity cannot be stored: {error}");
        }
    }

    /// Returns true if a write must wait, because it would reset increments that others may have
    /// combined. `args` are those of a Redis command, and `keys` the keys among them.
    pub(crate) fn would_reset(&self, name: &str, args: &[&[u8]], keys: &[&[u8]]) -> bool {
        let Some(own) = self.own_writers() else { return false };
        let is_option = |word: &&&[u8]| {
            [b"nx", b"xx", b"gt", b"lt", b"ch"].iter().any(|option| word.eq_ignore_ascii_case(*option))
        };
        let only_adds =
            || args.iter().skip(2).take_while(is_option).any(|word| word.eq_ignore_ascii_case(b"nx"));
        let is_whole = |key: &[u8]| self.keys.has_foreign_increments(key, None, own);
        let targets = match name {
            "flushall" | "flushdb" => {
                return self.keys.all.iter().flat_map(|shard| shard.iter()).any(|(key, _)| is_whole(key));
            }
            // The other keys of these commands are only read.
            "copy" | "sort" => keys.get(1..).unwrap_or_default(),
            _ if name == "bitop" || name.ends_with("store") && name != "restore" => {
                &keys[..keys.len().min(1)]
            }
            _ => keys,
        };
        targets.iter().any(|key| {
            let is_among = |first: usize, step: usize| {
                let mut members = args.iter().skip(first).step_by(step);
                members.any(|member| self.keys.has_foreign_increments(key, Some(member), own))
            };
            match name {
                // These do nothing to an invisible key, and add nothing but a deadline to a visible one.
                "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex" => false,
                "del" | "unlink" | "getdel" | "hdel" | "zrem" if !self.keys.has(key) => false,
                // Any other write replaces what is left of an invisible key.
                _ if !self.keys.has(key) => is_whole(key),
                "hset" | "hmset" => is_among(2, 2),
                "hdel" | "zrem" => is_among(2, 1),
                // An infinite score is set, and not added.
                "zincrby" => {
                    args.get(2).is_some_and(|more| more.last().is_some_and(u8::is_ascii_alphabetic))
                        && is_among(3, 1)
                }
                "zadd" => !only_adds() && is_among(3, 1),
                "set" => !args.iter().skip(3).any(|word| word.eq_ignore_ascii_case(b"nx")) && is_whole(key),
                _ if name.contains("incr") || name.contains("decr") || name.ends_with("setnx") => false,
                _ => is_whole(key),
            }
        })
    }
}
