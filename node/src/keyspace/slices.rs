//! The keys as one replica that is sent, stored, joined and settled in slices, a few in each iteration of
//! the event loop: see [`Replica::use_slices`](rejoin::Replica::use_slices).
//!
//! After a join, the keys of the other node are merged in the background. A request waits until its own
//! keys are merged and have their ranks, and these come first.
//!
//! The cluster's replica uses slices too, since it may have millions of bounded counters. Its other keys
//! are merged with the join, and a counter when it is used.

use std::collections::BTreeSet;

use rejoin::Version;
use rejoin::replica::LogBounds;

use super::Keyspace;
use super::entry::{Blob, Sorted, View};
use super::members::{HAS_JETSTREAM, MEMBERS, checkpoints_key};
use super::sharding::CLUSTER;
use crate::config::Policy;

/// The size of a slice, in bytes: a few milliseconds of work with small keys.
const SLICE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 128 << 10 };
/// A cache has this many slices in its limit, but none below a minimum. Transfers and snapshots keep up to 160
/// of them in memory, and eviction cannot make room for those.
const CACHE_SLICES: u64 = 4_096;
const MIN_SLICE_BYTES: usize = SLICE_BYTES / 8;
/// The number of writes that one tick drops from the log: a few milliseconds of work, and more than arrive meanwhile.
const MAX_FORGOTTEN: u64 = 50_000;
/// The number of steps in an iteration, in the background and for waiting requests.
const STEPS: usize = 3;
/// The number of members of a sorted set that a step ranks.
const RANKS_PER_STEP: usize = SLICE_BYTES / 128;

/// The maximum size of the log of the writes that a member lacks, in bytes. It has room for the largest
/// value. A node that has missed more is brought up to date by a transfer.
const MAX_LOG_BYTES: u64 = 80 << 20;
/// The bytes of that size for which the log may have one write. A small write takes half as much memory.
/// Tests have short logs, so that they cause transfers.
const BYTES_PER_ENTRY: u64 = if cfg!(test) { 4 << 20 } else { 320 };

#[derive(Default)]
pub(super) struct Merging {
    slice_bytes: usize,
    /// The version before the last join.
    before: Version,
    /// The remaining budget of merge steps for requests in this iteration.
    steps: usize,
    /// The number of steps of the present incoming transfer, and of its merge.
    received_steps: u64,
    /// The large sorted sets that were merged, and whose ranks are not complete.
    unranked: BTreeSet<Blob>,
    /// The size of the log, and the bytes by which transfers have lengthened it.
    log_bytes: u64,
    extra_log_bytes: u64,
    /// The weight of the log beyond which writers wait.
    max_weight: Option<u64>,
    /// True while they wait in any case.
    holds_writers: bool,
}

impl Keyspace {
    /// Uses slices from now on, if there is one shard.
    pub(crate) fn use_slices(&mut self) {
        if let [keys] = &mut self.all[..] {
            keys.use_slices(SLICE_BYTES);
            self.cluster.use_slices(SLICE_BYTES);
            self.merging =
                Some(Merging { slice_bytes: SLICE_BYTES, log_bytes: MAX_LOG_BYTES, ..Merging::default() });
        }
    }

    pub(crate) fn uses_slices(&self) -> bool {
        self.merging.is_some()
    }

    pub(crate) fn has_work(&self) -> bool {
        self.all[0].has_work() || self.cluster.has_work() || self.unranked().is_some()
    }

    pub(crate) fn has_transfer(&self, is_incoming: bool) -> bool {
        self.uses_slices() && self.all[0].transfers().any(|transfer| transfer.is_incoming == is_incoming)
    }

    pub(crate) fn is_merging(&self) -> bool {
        self.all[0].is_merging()
    }

    pub(crate) fn is_merged(&self, key: &[u8]) -> bool {
        !self.is_merging() || self.all[0].is_merged(&key.into())
    }

    /// Returns true if a key is merged, and has its ranks.
    pub(crate) fn is_usable(&self, key: &[u8]) -> bool {
        self.is_merged(key) && self.unranked().is_none_or(|keys| !keys.contains(key))
    }

    pub(crate) fn are_all_usable(&self) -> bool {
        !self.is_merging() && self.unranked().is_none()
    }

    /// Returns the sorted sets whose ranks are being built, if there are any.
    fn unranked(&self) -> Option<&BTreeSet<Blob>> {
        self.merging.as_ref().map(|merging| &merging.unranked).filter(|keys| !keys.is_empty())
    }

    /// Returns true if some requests may have to wait for their keys, or for a transfer.
    pub(crate) fn may_delay(&self) -> bool {
        self.is_removing() || !self.are_all_usable() || self.is_backlogged()
    }

    /// Returns true if writers must wait for transfers and snapshots.
    pub(crate) fn is_backlogged(&self) -> bool {
        let must_wait = |merging: &Merging| {
            merging.holds_writers || merging.max_weight.is_some_and(|max| self.log_weight() > max)
        };
        self.all[0].is_backlogged() || self.merging.as_ref().is_some_and(must_wait)
    }

    pub(crate) fn hold_writers(&mut self, must_wait: bool) {
        self.merging.iter_mut().for_each(|merging| merging.holds_writers = must_wait);
    }

    pub(crate) fn slice_bytes(&self) -> u64 {
        self.merging.as_ref().map_or(0, |merging| merging.slice_bytes as u64)
    }

    /// Returns the size of all writes that were ever logged. It counts against both bounds of the log.
    pub(crate) fn log_weight(&self) -> u64 {
        self.all[0].logged_bytes() + self.all[0].log_position() * BYTES_PER_ENTRY
    }

    /// Returns the [weight](Self::log_weight) of the writes that a step of a peer's transfer permits. A slice takes
    /// three steps, so the backlog stays below a twentieth of the keys.
    pub(crate) fn credit_per_step(&self) -> u64 {
        if cfg!(test) { BYTES_PER_ENTRY / 4 } else { self.slice_bytes() / 64 }
    }

    pub(crate) fn received_steps(&self) -> u64 {
        self.merging.as_ref().map_or(0, |merging| merging.received_steps)
    }

    /// Lets writers wait once the weight exceeds `limit` by a fifth of the log, and lengthens the log. The
    /// rest is room for the largest value, and for the writes of other nodes that are on their way.
    pub(crate) fn limit_writers(&mut self, limit: u64, extra_log_bytes: u64) {
        if let Some(merging) = &mut self.merging {
            merging.max_weight = limit.checked_add(merging.log_bytes / 5);
            merging.extra_log_bytes = extra_log_bytes;
        }
        self.resize_log();
    }

    /// Does the work of an iteration at a monotonic time. At a tick, it also gives up stalled transfers.
    pub(crate) fn work(&mut self, uptime: u64, is_tick: bool) {
        if let Some(key) = self.unranked().and_then(BTreeSet::first).cloned() {
            self.merging.iter_mut().for_each(|merging| merging.steps = STEPS);
            self.rank_some(&key);
        }
        // The slices that arrive must be stored.
        let steps =
            if is_tick { 1 } else { STEPS * usize::from(self.disk_error.is_none() || self.is_merging()) };
        for _ in 0..steps {
            let (Some(merging), keys) = (&mut self.merging, &mut self.all[0]) else { return };
            let (has_work, was_merging) = (keys.has_work(), keys.is_merging());
            if !has_work && !is_tick {
                return;
            }
            let is_receiving = was_merging || keys.transfers().any(|transfer| transfer.is_incoming);
            merging.received_steps =
                if is_receiving { merging.received_steps + u64::from(has_work) } else { 0 };
            if !was_merging {
                merging.before.clone_from(keys.version());
            }
            merging.steps = STEPS;
            keys.work(uptime);
            if has_work {
                // A quorum may wait for the version after a join.
                if !was_merging && self.is_merging() {
                    self.changed(0)
                } else {
                    self.store_later(0)
                }
                self.follow_merge(was_merging);
            }
            // A step of a merge takes as long as several others.
            if was_merging {
                return;
            }
        }
    }

    /// Does a step for the cluster's replica. Returns true if it has joined the state of a peer.
    pub(crate) fn work_on_cluster(&mut self, uptime: u64, is_tick: bool) -> bool {
        let (has_work, was_merging) = (self.cluster.has_work(), self.cluster.is_merging());
        if !(is_tick || has_work && self.disk_error.is_none()) {
            return false;
        }
        self.cluster.work(uptime);
        let has_joined = !was_merging && self.cluster.is_merging();
        if has_joined {
            self.changed(CLUSTER);
            let checkpoints = self.cluster.version().replicas().map(checkpoints_key);
            let names: Vec<_> = checkpoints.chain([MEMBERS, HAS_JETSTREAM].map(Vec::from)).collect();
            names.iter().for_each(|name| self.merge_cluster_key(name));
        } else if has_work {
            self.store_later(CLUSTER);
        }
        self.cluster.take_merged_keys();
        has_joined
    }

    /// Merges a key of the cluster's replica. Each is small.
    pub(crate) fn merge_cluster_key(&mut self, name: &[u8]) {
        while self.cluster.is_merging() && !self.cluster.merge_key(&name.into()) {}
    }

    /// Merges a key as far as this iteration allows. Returns true if it [is usable](Self::is_usable).
    pub(crate) fn merge(&mut self, key: &[u8]) -> bool {
        while !self.is_usable(key) {
            let Some(merging) = self.merging.as_mut().filter(|merging| merging.steps > 0) else {
                return false;
            };
            merging.steps -= 1;
            if self.is_merged(key) { self.rank_some(key) } else { self.merge_slice_of(key) }
        }
        true
    }

    /// Merges a key, however long that takes. A request has waited for its keys before.
    #[inline]
    pub(super) fn finish_merging(&mut self, key: &[u8]) {
        while !self.is_merged(key) {
            self.merge_slice_of(key);
        }
    }

    /// Ends the merge and the removal of a key, for a script or a blocked client that has not waited for it.
    pub(crate) fn make_readable(&mut self, key: &[u8]) {
        self.finish_merging(key);
        if self.must_await_removal(Some(key), false) {
            self.finish_removal(key);
        }
    }

    /// Does the same for all keys, however long that takes. `uptime` is the monotonic time.
    pub(crate) fn make_all_readable(&mut self, uptime: u64) {
        while self.is_merging() {
            self.work(uptime, false);
        }
        let removed = self.hidden.keys().chain(&self.overwritten).chain(self.trims.keys());
        let removed: Vec<Blob> = removed.cloned().collect();
        removed.iter().for_each(|key| self.make_readable(key));
    }

    fn merge_slice_of(&mut self, key: &[u8]) {
        self.all[0].merge_key(&key.into());
        self.store_later(0);
        self.follow_merge(true);
    }

    /// Returns the sorted set of a key, if building its ranks would take longer than a step.
    fn without_ranks(&self, key: &[u8]) -> Option<&Sorted> {
        self.view(key).and_then(View::ranked).filter(|sorted| sorted.needs_ranks(RANKS_PER_STEP))
    }

    fn rank_some(&mut self, key: &[u8]) {
        if self.without_ranks(key).is_none_or(|sorted| sorted.rank_some(RANKS_PER_STEP)) {
            self.merging.iter_mut().for_each(|merging| _ = merging.unranked.remove(key));
            self.signal_usable();
        }
    }

    /// Blocked clients were passed over while one of their keys was not usable.
    fn signal_usable(&mut self) {
        if self.are_all_usable() {
            self.signal_all_ready();
        }
    }

    /// Updates the indexes for the keys that were merged, and notifies clients.
    fn follow_merge(&mut self, was_merging: bool) {
        let Some(before) =
            self.merging.as_ref().filter(|_| was_merging).map(|merging| merging.before.clone())
        else {
            return;
        };
        let keys: Vec<Blob> = self.all[0].take_merged_keys();
        let unranked: Vec<Blob> =
            keys.iter().filter(|key| self.without_ranks(key).is_some()).cloned().collect();
        self.merging.iter_mut().for_each(|merging| merging.unranked.extend(unranked.iter().cloned()));
        let touched = keys.into_iter().map(|key| self.touch(0, key, &before)).collect();
        self.notify_merged(touched);
        self.pack_batch();
        self.signal_usable();
    }

    /// Drops some writes from the log that all members have.
    pub(crate) fn forget(&mut self, known: &Version) {
        if self.uses_slices() {
            self.all[0].forget_at_most(known, MAX_FORGOTTEN);
        }
    }

    /// Fits the log and the slices to a limit on the memory. The log takes an eighth of it at most.
    pub(crate) fn bound_buffers(&mut self, memory: Option<u64>) {
        let Some(merging) = &mut self.merging else { return };
        merging.log_bytes = (memory.unwrap_or(u64::MAX) / 8).clamp(1 << 20, MAX_LOG_BYTES);
        let of_cache = memory.filter(|_| self.policy != Policy::Noeviction).map(|limit| limit / CACHE_SLICES);
        merging.slice_bytes = of_cache
            .map_or(SLICE_BYTES, |bytes| bytes.clamp(MIN_SLICE_BYTES as u64, SLICE_BYTES as u64) as usize);
        self.all[0].use_slices(merging.slice_bytes);
        self.resize_log();
    }

    fn resize_log(&mut self) {
        if let Some(merging) = self.merging.as_ref().filter(|_| self.logs.is_some()) {
            let bytes = merging.log_bytes.saturating_add(merging.extra_log_bytes);
            self.all[0].keep_log(LogBounds { entries: bytes.div_ceil(BYTES_PER_ENTRY) as usize, bytes });
        }
    }
}
