//! The moment and the amount of eviction.
//!
//! Keys are evicted while the allocated bytes exceed [their budget](super::heap).

use super::Db;
use super::budget::size_from_samples;
use crate::cluster::catch_up::Effect;
use crate::keyspace::entry::{Blob, View};
use crate::system::allocated;

/// The maximum number of keys that are chosen together.
const MAX_BATCH_KEYS: u64 = 64;
/// The keys and members that one iteration evicts beyond those that it has written: some milliseconds of work.
const MAX_EVICTED: usize = 4_000;
/// The members that take as long as the choice of a key. A key that makes room for a write counts as one.
const KEY_COST: usize = 10;
/// The time for which the writers of a cache wait while those of its peers go on, in milliseconds.
const MAX_UNFAIR_WAIT: u64 = 250;

/// Estimates the bytes that the eviction of a key frees.
fn size(key: &[u8], view: View<'_>) -> u64 {
    (key.len() + size_from_samples(view, 5)) as u64
}

impl Db {
    /// Returns true if eviction makes room for writes.
    pub(super) fn can_evict(&self) -> bool {
        self.keys.is_cache() && !self.memory.heap.is_exhausted
    }

    /// Gives up the log for the absent members once it has cost half of the keys that can be evicted.
    fn bound_log_of_absent(&mut self, is_over: bool) {
        let (evictable, heap) = (self.keys.evictable(), &mut self.memory.heap);
        heap.most_evictable = if heap.absent > 0 { heap.most_evictable.max(evictable) } else { evictable };
        if is_over && evictable <= heap.most_evictable / 2 {
            self.cluster.keep_no_log_for_absent();
        }
    }

    /// Evicts keys, and lets writers wait if they outrun that. It runs between requests, so no key
    /// vanishes within a transaction or a script.
    pub(super) fn evict(&mut self) {
        self.keys.reserve_accesses();
        (self.memory.heap.is_behind, self.memory.heap.is_exhausted) = (false, false);
        let Some(limit) = self.memory.limit().filter(|_| self.keys.is_cache()) else {
            self.keys.track_large_counters(None);
            self.cluster.pause_peers(false);
            return self.keys.hold_writers(false);
        };
        let written = std::mem::take(&mut self.memory.heap.written);
        let saved = self.disk.is_saving().then(|| self.keys.slice_bytes());
        let outruns_snapshot = self.memory.heap.outruns_snapshot(limit, written, saved);
        self.evict_to_budget(limit, written);
        let is_starved = self.are_writers_starved();
        let (heap, keys) = (&self.memory.heap, &self.keys);
        let is_saving = keys.keeps_many_old_values() && !heap.is_transferring;
        let is_freeing = heap.is_behind || (keys.is_removing() || is_saving) && self.may_write().is_ok();
        let is_outrun = outruns_snapshot && keys.disk_error().is_none()
            || heap.outruns_eviction(limit)
            || is_freeing && heap.lacks_room_for_write(limit, allocated());
        // An iteration evicts more for the writes of its own clients, but not for those of peers.
        let is_flooded = (is_freeing || keys.is_ahead_of_peers()) && heap.is_far_over(limit, allocated());
        self.cluster.pause_peers(is_outrun || is_flooded || is_starved);
        let is_paused = self.cluster.poll_pause() && !self.is_stopping;
        self.keys.hold_writers(is_outrun || is_paused);
    }

    /// Evicts a counter that has grown for an absent member, while there is still room for its reset.
    fn evict_large_counter(&mut self, limit: u64, has_old_expiries: bool) {
        self.keys.track_large_counters((self.memory.heap.absent > 0).then_some(limit));
        let room = limit.saturating_sub(self.memory.heap.resident());
        let key = self.keys.counters_beyond(room).find(|key| self.may_evict(key)).cloned();
        if let Some(key) = key.filter(|_| !has_old_expiries && self.may_write().is_ok()) {
            self.keys.evict(&key);
        }
    }

    fn may_evict(&self, key: &[u8]) -> bool {
        self.keys.is_merged(key)
            && !self.keys.is_removing_key(key)
            && self.keys.search_in_steps(|| self.would_reset(key, &Effect::Overwrite)) == Some(false)
    }

    /// Returns true if writers have long been waiting for a peer. The writes of other nodes, and the evictions for
    /// them, may keep the log full.
    fn are_writers_starved(&mut self) -> bool {
        let (now, since) = (self.cluster.uptime(), &mut self.memory.waiting_since);
        *since = (self.waits.has_writers() && self.keys.is_ahead_of_peers()).then(|| since.unwrap_or(now));
        since.is_some_and(|since| now > since + MAX_UNFAIR_WAIT)
    }

    /// Evicts keys until the allocated bytes are within the budget. Clients have `written` bytes since the last call.
    fn evict_to_budget(&mut self, limit: u64, written: u64) {
        // The slices of an incoming transfer become keys, so old keys make room for them.
        let is_receiving = self.keys.has_transfer(true);
        // All nodes keep their logs for a receiver, and not only its sender. That explains only a small excess.
        let keeps_log = self.cluster.has_receiving_peer()
            && !is_receiving
            && self.memory.heap.excess(allocated()) < limit / 16;
        let is_sending = self.keys.has_transfer(false) || keeps_log;
        // The other nodes may have removed an expiry that this one still sees.
        let has_old_expiries =
            self.keys.policy().is_volatile() && self.cluster.lacks_old_writes(&self.keys, is_receiving);
        self.evict_large_counter(limit, has_old_expiries);
        // While its clients are held, a node cannot learn which keys are hot.
        let may_guess =
            !has_old_expiries && (!self.cluster.is_starting() || self.memory.heap.is_alarmed(limit));
        if !is_receiving {
            self.memory.searched = Blob::EMPTY;
        }
        let heap = &mut self.memory.heap;
        heap.is_transferring = is_sending || self.keys.is_merging();
        heap.peers = self.cluster.peers().len();
        heap.absent = self.cluster.absent_members();
        let keys = self.keys.stored();
        heap.turnover += keys.abs_diff(std::mem::replace(&mut heap.keys, keys));
        let log_end = self.keys.logged_bytes() + heap.max_logged(allocated());
        if heap.takes_sample(self.keys.logged_bytes()) {
            let sample = self.keys.victims(1, |_| true);
            for (key, entry) in sample {
                heap.add_sample([
                    size(key, entry.view()),
                    (key.len() + entry.view().removal_bytes(5)) as u64,
                ]);
            }
        }
        heap.set_log(self.keys.log_bytes(), self.keys.evictable());
        let (mut excess, mut allowance) = (heap.excess(allocated()), heap.allowance(written));
        // Large writes cannot wait for the end of a snapshot, which soon writes and frees the few keys that go for them.
        if heap.has_large_writes(limit) && !heap.is_transferring && !self.keys.keeps_many_old_values() {
            allowance = u64::MAX;
        }
        let base = if self.pubsub.backlog > 0 { 0 } else { MAX_EVICTED };
        let (mut room, mut visits) = (base + self.keys.pace().written, MAX_EVICTED);
        let (is_over, mut unpaid) = (excess.min(allowance) > 0, written);
        self.bound_log_of_absent(is_over);
        if is_over {
            // Removals are freeing memory already.
            let removed = self.keys.removed_size(|view| size_from_samples(view, 5));
            excess = excess.saturating_sub(removed.unwrap_or(u64::MAX));
        }
        excess = excess.min(allowance);
        while excess > 0 && room > 0 && self.may_write().is_ok() {
            // Writers wait as well, and eviction goes on before them.
            if self.keys.is_ahead_of_peers() && self.memory.heap.follows_peers(limit, allocated()) {
                return;
            }
            let average = allocated() / self.keys.stored().max(1) as u64;
            let n = excess.div_ceil(average.max(1)).min(MAX_BATCH_KEYS) as usize;
            let mut victims = match (is_receiving, may_guess) {
                (true, _) => self.keys.victims_for_transfer(n, &mut self.memory.searched, &mut visits),
                (false, true) => Vec::new(),
                (false, false) => return,
            };
            victims.retain(|(key, _)| self.may_evict(key));
            if victims.is_empty() && may_guess {
                victims = self.keys.victims(n, |key| self.may_evict(key));
            }
            let victims: Vec<_> = victims
                .into_iter()
                .map(|(key, entry)| (key.clone(), entry.view().removal_weight(), size(key, entry.view())))
                .collect();
            if victims.is_empty() {
                let is_busy = self.keys.is_merging()
                    || self.keys.is_removing()
                    || self.keys.is_search_paused()
                    || is_receiving;
                self.memory.heap.is_exhausted = allocated() > self.memory.heap.steady && !is_busy;
                return;
            }
            for (key, weight, bytes) in victims {
                if excess > 0 && room > 0 {
                    self.keys.evict(&key);
                    let heap = &mut self.memory.heap;
                    heap.surplus += bytes.saturating_sub(excess);
                    excess = excess.saturating_sub(bytes).min(heap.excess(allocated()));
                    room = room.saturating_sub(weight + if unpaid > 0 { 0 } else { KEY_COST - 1 });
                    room = if weight > 1 && self.keys.logged_bytes() > log_end { 0 } else { room };
                    unpaid = unpaid.saturating_sub(bytes);
                }
            }
            self.memory.heap.keys = self.keys.stored();
        }
        self.memory.heap.is_behind =
            (excess > 0 || is_over && self.keys.is_removing()) && self.may_write().is_ok();
    }
}
