//! The keys are sent, stored, joined and settled in slices, a few in each iteration of the event loop: see
//! [`Replica::use_slices`](rejoin::Replica::use_slices). The shards that have such work take turns.
//!
//! After a join, the keys of the other node are merged in the background. A request waits until its own
//! keys are merged and have their ranks, and these come first.
//!
//! The cluster's replica uses slices too, since it may have millions of bounded counters. Its other keys
//! are merged with the join, and a counter when it is used.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::replica::{LogBounds, LogBudget};
use rejoin::{Replica, Version};

use super::Keyspace;
use super::entry::{Blob, Keys, Sorted, View};
use super::members::{HAS_JETSTREAM, MEMBERS, checkpoints_key};
use super::sharding::CLUSTER;
use super::summary::Summary;

/// The size of a slice, in bytes: a few milliseconds of work with small keys.
const SLICE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 128 << 10 };
/// The same with several shards. They are transferred side by side, each with a window of its own.
pub(crate) const SHARD_SLICE_BYTES: usize = SLICE_BYTES / 4;
/// A cache has this many slices in its limit, but none below an eighth of the usual size. Transfers and snapshots keep up to 160
/// of them in memory, and eviction cannot make room for those.
const CACHE_SLICES: u64 = 4_096;
/// The number of writes that one tick drops from the log: a few milliseconds of work, and more than arrive meanwhile.
const MAX_FORGOTTEN: u64 = 50_000;
/// The number of steps in an iteration, in the background and for waiting requests.
const STEPS: usize = 3;
/// The number of increments that a reset names at most: a fraction of a millisecond of work.
const MAX_NAMED_INCREMENTS: usize = if cfg!(test) { 2 } else { 1_024 };
/// The number of members of a sorted set that a step ranks.
const RANKS_PER_STEP: usize = SLICE_BYTES / 128;

/// The maximum size of the log of the writes that a member lacks, in bytes. It has room for the largest
/// value. A node that has missed more is brought up to date by a transfer.
const MAX_LOG_BYTES: u64 = 80 << 20;
/// The size of the logs of several shards together, in bytes. In memory they take about four times as much.
const SHARED_LOG_BYTES: u64 = 3 << 20;
/// Their maximum size on a node without links, and the share of its memory that they may have.
const MAX_LAZY_LOG_BYTES: u64 = 32 << 20;
const LAZY_LOG_SHARE: u64 = 32;
/// The bytes of that size for which the log may have one write. A small write takes half as much memory.
/// Tests have short logs, so that they cause transfers.
const BYTES_PER_ENTRY: u64 = if cfg!(test) { 4 << 20 } else { 320 };

/// The size from which on a write is large: about 20 to 50 ms of the event loop of a node that applies it.
const LARGE_WRITE_BYTES: u64 = 8 << 20;
const LARGE_WRITE_EVENTS: u64 = 50_000;

/// The number of shards without work that are visited in a millisecond, on average. They give up stalled
/// transfers and snapshots then.
const VISITS_PER_MILLI: u64 = 16;

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Default)]
pub(super) struct Merging {
    slice_bytes: usize,
    /// True if the node evicts. It makes room for the slices that it receives, and learns from them which keys are hot.
    is_cache: bool,
    has_jetstream: bool,
    /// The shards with work, a transfer or a backlog. A request examines only these.
    busy: BTreeSet<usize>,
    /// Those that have joined a state, each with its version before, until all merged keys are in the indexes.
    joined: BTreeMap<usize, Version>,
    /// The shard whose turn is next, and the monotonic time of the next visit of all.
    next: usize,
    visit_at: u64,
    /// The remaining budget of merge steps for requests in this iteration.
    steps: usize,
    /// The number of steps of the present incoming transfer, and of its merge.
    received_steps: u64,
    /// The large sorted sets that were merged, and whose ranks are not complete.
    unranked: BTreeSet<Blob>,
    /// The size of the log, and the bytes by which transfers have lengthened it.
    log_bytes: u64,
    extra_log_bytes: u64,
    /// The size of the logs of several shards, if the node has no links.
    lazy_log_bytes: u64,
    /// The weight of the writes that a peer may lack, and the weight of the log beyond which writers wait.
    max_backlog: u64,
    max_weight: Option<u64>,
    /// True while they wait in any case.
    holds_writers: bool,
    /// The logged bytes and events after the last request or message, and whether one has been large.
    logged: (u64, u64),
    has_large_write: bool,
}

impl Keyspace {
    /// Uses slices from now on, also in the shards that are loaded later.
    pub(crate) fn use_slices(&mut self) {
        let (slice_bytes, log_bytes) = (self.max_slice_bytes(), self.max_log_bytes());
        let logged = (self.logged_bytes(), self.logged_events());
        self.merging = Some(Merging {
            logged,
            slice_bytes,
            log_bytes,
            max_backlog: log_bytes / 5,
            ..Merging::default()
        });
        self.cluster.use_slices(SLICE_BYTES);
        self.use_slices_in_all();
    }

    fn max_slice_bytes(&self) -> usize {
        if self.all.len() == 1 { SLICE_BYTES } else { SHARD_SLICE_BYTES }
    }

    fn use_slices_in_all(&mut self) {
        self.loaded.members().to_vec().into_iter().for_each(|root| self.use_slices_in(root));
    }

    pub(super) fn use_slices_in(&mut self, root: usize) {
        if let Some((merging, keys)) = self.merging.as_ref().zip(self.all.get_mut(root)) {
            keys.use_slices(merging.slice_bytes);
            keys.stage_in_memory(merging.is_cache);
            // A stream may give up a lost write, and would then lose each reset that sweeps it.
            keys.sweep_resets_beyond(if merging.has_jetstream { usize::MAX } else { MAX_NAMED_INCREMENTS });
            keys.summarize_merged_keys(|entry| Summary::of(entry).to_bits());
        }
    }

    /// Records that the node has JetStream.
    pub(crate) fn use_jetstream(&mut self) {
        self.merging.iter_mut().for_each(|merging| merging.has_jetstream = true);
        self.use_slices_in_all();
    }

    /// Returns true if the node has one shard and no JetStream. Then one log has all writes in their order, and
    /// keeps them until all members have them.
    pub(crate) fn has_one_log(&self) -> bool {
        self.all.len() == 1 && self.merging.as_ref().is_some_and(|merging| !merging.has_jetstream)
    }

    /// Notes that a shard may have work now, a transfer or a backlog.
    #[inline]
    pub(crate) fn review(&mut self, shard: usize) {
        if let Some((merging, keys)) = self.merging.as_mut().zip(self.all.get(shard))
            && !merging.busy.contains(&shard)
            && is_busy(keys)
        {
            merging.busy.insert(shard);
        }
    }

    /// Does the same after writes, which can only cause a backlog.
    #[inline]
    pub(super) fn review_backlog(&mut self, shard: usize) {
        if self.all[shard].is_backlogged() {
            self.review(shard);
        }
    }

    /// Measures the request or the message that was just logged, if the node has one log.
    #[inline]
    pub(super) fn measure_write(&mut self) {
        let (Some(merging), [keys]) = (&mut self.merging, &self.all[..]) else { return };
        let (bytes, events) =
            std::mem::replace(&mut merging.logged, (keys.logged_bytes(), keys.logged_events()));
        merging.has_large_write |=
            merging.logged.0 > bytes + LARGE_WRITE_BYTES || merging.logged.1 > events + LARGE_WRITE_EVENTS;
    }

    /// Returns true if one was large since the last call.
    pub(crate) fn take_large_write(&mut self) -> bool {
        self.merging.as_mut().is_some_and(|merging| std::mem::take(&mut merging.has_large_write))
    }

    pub(crate) fn is_busy(&self, shard: usize) -> bool {
        is_busy(&self.all[shard]) || self.unindexed.contains_key(&shard)
    }

    /// Returns the shards that may have work, a transfer or a backlog. No other one has any.
    pub(crate) fn busy(&self) -> impl Iterator<Item = &Replica<Keys>> {
        self.merging.iter().flat_map(|merging| &merging.busy).map(|shard| &self.all[*shard])
    }

    /// Returns true if there are such shards. Each request asks several times, and usually there is none.
    #[inline]
    fn has_busy(&self) -> bool {
        self.merging.as_ref().is_some_and(|merging| !merging.busy.is_empty())
    }

    pub(crate) fn has_work(&self) -> bool {
        self.busy().any(Replica::has_work) || self.cluster.has_work() || !self.has_all_indexes()
    }

    pub(crate) fn has_transfer(&self, is_incoming: bool) -> bool {
        self.busy().flat_map(Replica::transfers).any(|transfer| transfer.is_incoming == is_incoming)
    }

    pub(crate) fn is_merging(&self) -> bool {
        self.has_busy() && self.busy().any(Replica::is_merging)
    }

    /// Returns the version that a shard had before its join, until all keys are merged.
    pub(super) fn version_before_join(&self, shard: usize) -> Option<&Version> {
        self.merging.as_ref()?.joined.get(&shard)
    }

    pub(crate) fn is_merged(&self, key: &[u8]) -> bool {
        !self.is_merging() || self.all[self.of(key)].is_merged(&key.into())
    }

    /// Returns true if a key is merged and indexed, and has its ranks.
    pub(crate) fn is_usable(&self, key: &[u8]) -> bool {
        self.is_merged(key) && self.is_indexed(key) && self.unranked().is_none_or(|keys| !keys.contains(key))
    }

    fn is_indexed(&self, key: &[u8]) -> bool {
        self.unindexed.is_empty() || !self.unindexed.contains_key(&self.of(key))
    }

    fn has_all_indexes(&self) -> bool {
        self.unindexed.is_empty() && self.unranked().is_none()
    }

    pub(crate) fn are_all_usable(&self) -> bool {
        !self.is_merging() && self.has_all_indexes()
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
        self.keeps_many_old_values()
            || self.merging.as_ref().is_some_and(|merging| merging.holds_writers)
            || self.is_ahead_of_peers()
    }

    /// Returns true if they must wait because transfers and snapshots still need too many replaced values.
    pub(crate) fn keeps_many_old_values(&self) -> bool {
        self.has_busy() && self.busy().any(Replica::is_backlogged)
    }

    /// Returns true if they must wait because a peer lacks too many writes.
    pub(crate) fn is_ahead_of_peers(&self) -> bool {
        self.exceeds_backlog_by(0)
    }

    /// Returns true if a peer lacks a further fifth of the log. Removals wait for that, and writers earlier, so these cannot starve them.
    pub(crate) fn is_far_ahead_of_peers(&self) -> bool {
        self.exceeds_backlog_by(self.log_bytes().1 / 5)
    }

    fn exceeds_backlog_by(&self, weight: u64) -> bool {
        let max = self.merging.as_ref().and_then(|merging| merging.max_weight);
        max.is_some_and(|max| self.log_weight() > max.saturating_add(weight))
    }

    /// Returns the bytes in the logs, and their maximum.
    pub(crate) fn log_bytes(&self) -> (u64, u64) {
        let max = self.merging.as_ref().map_or(0, |merging| merging.log_bytes);
        (self.all.iter().map(|keys| keys.log_len().1).sum(), max)
    }

    /// Returns true if the log of a cache is so long that it should not wait for the next tick to be shortened.
    pub(crate) fn log_displaces_keys(&self) -> bool {
        let (len, max) = if self.is_cache() && self.has_one_log() { self.log_bytes() } else { return false };
        len > max / 8
    }

    /// Returns the bytes of all writes that were ever logged.
    pub(crate) fn logged_bytes(&self) -> u64 {
        self.all.iter().map(Replica::logged_bytes).sum()
    }

    pub(crate) fn logged_events(&self) -> u64 {
        self.all.iter().map(Replica::logged_events).sum()
    }

    pub(crate) fn hold_writers(&mut self, must_wait: bool) {
        self.merging.iter_mut().for_each(|merging| merging.holds_writers = must_wait);
    }

    pub(crate) fn slice_bytes(&self) -> u64 {
        self.merging.as_ref().map_or(0, |merging| merging.slice_bytes as u64)
    }

    /// Returns the size of all writes that were ever logged. It counts against both bounds of the log.
    pub(crate) fn log_weight(&self) -> u64 {
        let writes = self.all.iter().map(Replica::log_position).sum::<u64>() + self.coalescing.joined;
        self.logged_bytes() + writes * BYTES_PER_ENTRY
    }

    /// Returns the [weight](Self::log_weight) of the writes that a step of a peer's transfer permits. A slice takes
    /// three steps, so the backlog stays below a twentieth of the keys.
    pub(crate) fn credit_per_step(&self) -> u64 {
        if cfg!(test) { BYTES_PER_ENTRY / 4 } else { self.slice_bytes() / 64 }
    }

    pub(crate) fn received_steps(&self) -> u64 {
        self.merging.as_ref().map_or(0, |merging| merging.received_steps)
    }

    /// Lets writers wait once the weight exceeds `limit` by a fifth of the usual log, and lengthens the log. The
    /// rest is room for the largest value, and for the writes of other nodes that are on their way.
    pub(crate) fn limit_writers(&mut self, limit: u64, extra_log_bytes: u64) {
        let Some(merging) = &mut self.merging else { return };
        merging.max_weight = limit.checked_add(merging.max_backlog);
        if std::mem::replace(&mut merging.extra_log_bytes, extra_log_bytes) != extra_log_bytes {
            self.resize_logs();
        }
    }

    /// Does the work of an iteration at a monotonic time. At a tick, it also gives up stalled transfers.
    pub(crate) fn work(&mut self, uptime: u64, is_tick: bool) {
        let is_idle = |it: &Merging| it.busy.is_empty() && it.joined.is_empty() && it.received_steps == 0;
        if !is_tick && self.has_all_indexes() && self.merging.as_ref().is_none_or(is_idle) {
            return;
        }
        self.index_some();
        if let Some(key) = self.unranked().and_then(BTreeSet::first).cloned() {
            self.merging.iter_mut().for_each(|merging| merging.steps = STEPS);
            self.rank_some(&key);
        }
        // Storing a shard after a failure of the disk completes its merge.
        let joined = self.merging.iter().flat_map(|merging| merging.joined.keys().copied());
        let completed: Vec<usize> = joined.filter(|shard| !self.all[*shard].is_merging()).collect();
        completed.into_iter().for_each(|shard| self.follow_merge(shard));
        let Some(merging) = &mut self.merging else { return };
        merging.busy.retain(|shard| is_busy(&self.all[*shard]));
        if is_tick && uptime >= merging.visit_at {
            merging.visit_at = uptime + self.loaded.members().len() as u64 / VISITS_PER_MILLI;
            for shard in self.loaded.members().to_vec().into_iter().filter(|root| *root != CLUSTER) {
                if !self.all[shard].has_work() {
                    self.step(shard, uptime);
                }
                self.review(shard);
            }
        }
        // The slices that arrive must be stored.
        let steps =
            if is_tick { 1 } else { STEPS * usize::from(self.disk_error.is_none() || self.is_merging()) };
        // Each key that is merged may have a notification.
        for _ in 0..if self.events.has_backlog && self.is_merging() { 0 } else { steps } {
            let Some(shard) = self.take_turn() else { break };
            let was_merging = self.all[shard].is_merging();
            self.step(shard, uptime);
            // A step of a merge takes as long as several others.
            if was_merging {
                break;
            }
        }
        if self.received_steps() > 0 && !self.busy().any(is_receiving) {
            self.merging.iter_mut().for_each(|merging| merging.received_steps = 0);
        }
    }

    /// Returns the next shard that has work.
    fn take_turn(&mut self) -> Option<usize> {
        let Merging { busy, next, .. } = self.merging.as_mut()?;
        let mut shards = busy.range(*next..).chain(busy.range(..*next)).copied();
        shards.find(|shard| self.all[*shard].has_work()).inspect(|shard| *next = shard + 1)
    }

    fn step(&mut self, shard: usize, uptime: u64) {
        let (Some(merging), keys) = (&mut self.merging, &mut self.all[shard]) else { return };
        let (has_work, was_merging, before) = (keys.has_work(), keys.is_merging(), keys.version().clone());
        merging.received_steps += u64::from(has_work && is_receiving(keys));
        merging.steps = STEPS;
        keys.work(uptime);
        if !was_merging && keys.is_merging() {
            merging.joined.insert(shard, before);
            self.invalidate_increments();
            self.changes.end_absences(|key| self.sharding.of(key) == shard);
            // A quorum may wait for the version after a join.
            self.changed(shard);
        } else if has_work {
            self.store_later(shard);
        }
        if was_merging {
            self.follow_merge(shard);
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
        if !self.is_indexed(key) {
            return false;
        }
        while !self.is_usable(key) {
            let Some(merging) = self.merging.as_mut().filter(|merging| merging.steps > 0) else {
                return false;
            };
            merging.steps -= 1;
            if self.is_merged(key) { self.rank_some(key) } else { self.merge_slice_of(key) }
        }
        true
    }

    /// Does the same. Returns true if a request need not wait for the key, nor for its removal.
    pub(crate) fn prepare(&mut self, key: &[u8], is_write: bool) -> bool {
        self.merge(key) && !self.must_await_removal(Some(key), is_write)
    }

    /// Does the same, but merges one slice in any case. A script need not begin again for a small key then.
    pub(crate) fn prepare_briefly(&mut self, key: &[u8], is_write: bool) -> bool {
        if !self.is_merged(key) {
            self.merge_slice_of(key);
        }
        self.prepare(key, is_write)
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
        while self.is_merging() || !self.unindexed.is_empty() {
            self.work(uptime, false);
        }
        let removed: Vec<Blob> = self.removed_keys().cloned().collect();
        removed.iter().for_each(|key| self.make_readable(key));
    }

    fn merge_slice_of(&mut self, key: &[u8]) {
        let shard = self.of(key);
        self.all[shard].merge_key(&key.into());
        self.store_later(shard);
        self.follow_merge(shard);
    }

    /// Returns the sorted set of a key, if building its ranks would take longer than a step.
    fn without_ranks(&self, key: &[u8]) -> Option<&Sorted> {
        self.view(key).and_then(View::ranked).filter(|sorted| sorted.needs_ranks(RANKS_PER_STEP))
    }

    pub(super) fn rank_later(&mut self, keys: Vec<Blob>) {
        if let Some(merging) = &mut self.merging {
            merging.unranked.extend(keys);
        }
    }

    fn rank_some(&mut self, key: &[u8]) {
        if self.without_ranks(key).is_none_or(|sorted| sorted.rank_some(RANKS_PER_STEP)) {
            self.merging.iter_mut().for_each(|merging| _ = merging.unranked.remove(key));
            self.signal_usable();
        }
    }

    /// Blocked clients were passed over while one of their keys was not usable.
    pub(super) fn signal_usable(&mut self) {
        if self.are_all_usable() {
            self.signal_all_ready();
        }
    }

    /// Updates the indexes for the keys that were merged, and notifies clients.
    fn follow_merge(&mut self, shard: usize) {
        let Some(Merging { joined, .. }) = &mut self.merging else { return };
        let before =
            if self.all[shard].is_merging() { joined.get(&shard).cloned() } else { joined.remove(&shard) };
        let Some(before) = before else { return };
        let keys = self.all[shard].take_merged_keys();
        let unranked = keys.iter().map(|it| &it.key).filter(|key| self.without_ranks(key).is_some());
        self.rank_later(unranked.cloned().collect());
        let touched = keys.into_iter().map(|key| self.touch(shard, key, &before)).collect();
        if !self.muted.contains(shard) {
            self.notify_merged(touched, &before);
        }
        self.pack_batch();
        self.signal_usable();
    }

    /// Drops some writes from the log that all members have.
    pub(crate) fn forget(&mut self, known: &Version) {
        if self.has_one_log() {
            self.all[0].forget_at_most(known, MAX_FORGOTTEN);
        }
    }

    /// Keeps recent writes in a log from now on. The links and the disk need it; a node without
    /// either does not.
    pub(crate) fn keep_logs(&mut self) {
        if self.logs.is_none() {
            self.share_logs(0);
        }
    }

    /// Lets the logs share a budget, so that a busy shard can use what the others leave.
    fn share_logs(&mut self, extra_bytes: u64) {
        let usual = self.merging.as_ref().map_or(0, |merging| merging.lazy_log_bytes).max(SHARED_LOG_BYTES);
        // A single shard has bounds of its own.
        let bytes = if self.all.len() == 1 { u64::MAX } else { usual.saturating_add(extra_bytes) };
        let budget = self.logs.insert(LogBudget::new(bytes.try_into().unwrap_or(usize::MAX)));
        for root in self.loaded.members() {
            self.all.get_mut(*root).unwrap_or(&mut self.cluster).share_log(budget);
        }
    }

    /// Lengthens the logs of a node without links. They keep only the writes that JetStream lacks, and an overflow takes
    /// a snapshot of each shard.
    pub(crate) fn bound_lazy_logs(&mut self, memory: Option<u64>) {
        let bytes = (memory.unwrap_or(u64::MAX) / LAZY_LOG_SHARE).min(MAX_LAZY_LOG_BYTES);
        if let Some(merging) = &mut self.merging
            && std::mem::replace(&mut merging.lazy_log_bytes, bytes) != bytes
        {
            self.resize_logs();
        }
    }

    /// Returns the greatest [weight](Self::log_weight) of the logs. Only one log is long, since the others keep
    /// the writes that all members have.
    fn max_log_bytes(&self) -> u64 {
        let has_jetstream = self.merging.as_ref().is_some_and(|merging| merging.has_jetstream);
        if self.all.len() == 1 && !has_jetstream { MAX_LOG_BYTES } else { 4 * SHARED_LOG_BYTES }
    }

    /// Fits the log and the slices to a limit on the memory. The log takes an eighth of it at most, or in a cache as much
    /// as its largest write has taken: each node may have such a write on its way.
    pub(crate) fn bound_buffers(&mut self, memory: Option<u64>, largest_write: u64) {
        let (max_log_bytes, max_slice_bytes) = (self.max_log_bytes(), self.max_slice_bytes());
        let of_cache = memory.filter(|_| self.is_cache()).map(|limit| limit / CACHE_SLICES);
        let Some(merging) = &mut self.merging else { return };
        let usual = (memory.unwrap_or(u64::MAX) / 8).clamp(1 << 20, max_log_bytes);
        merging.log_bytes = usual.max(of_cache.map_or(0, |_| largest_write.min(max_log_bytes)));
        // With a fifth of the longer log, each node could have two such writes on their way.
        merging.max_backlog = usual / 5;
        let bytes = of_cache.map_or(max_slice_bytes, |bytes| {
            (bytes as usize / self.all.len()).clamp(max_slice_bytes / 8, max_slice_bytes)
        });
        if (merging.slice_bytes, merging.is_cache) != (bytes, of_cache.is_some()) {
            (merging.slice_bytes, merging.is_cache) = (bytes, of_cache.is_some());
            self.use_slices_in_all();
        }
        if self.has_one_log() {
            self.resize_logs();
        }
    }

    fn resize_logs(&mut self) {
        let Some(merging) = self.merging.as_ref().filter(|_| self.logs.is_some()) else { return };
        let extra = merging.extra_log_bytes;
        let bounds = if self.has_one_log() {
            let bytes = merging.log_bytes.saturating_add(extra);
            LogBounds { entries: bytes.div_ceil(BYTES_PER_ENTRY) as usize, bytes }
        } else {
            self.share_logs(extra);
            let LogBounds { entries, bytes } = LogBounds::default();
            LogBounds {
                entries: entries + (extra / BYTES_PER_ENTRY) as usize,
                bytes: bytes.saturating_add(extra),
            }
        };
        self.all.iter_mut().for_each(|keys| keys.keep_log(bounds));
    }
}

fn is_busy(keys: &Replica<Keys>) -> bool {
    keys.has_work() || keys.is_backlogged() || keys.transfers().next().is_some()
}

fn is_receiving(keys: &Replica<Keys>) -> bool {
    keys.is_merging() || keys.transfers().any(|transfer| transfer.is_incoming)
}
