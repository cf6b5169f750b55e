//! The keys as one replica that is sent, stored, joined and settled in slices, a few in each iteration of
//! the event loop: see [`Replica::use_slices`](rejoin::Replica::use_slices).
//!
//! After a join, the keys of the other node are merged in the background. A request waits until its own
//! keys are merged, and these come first.

use rejoin::Version;
use rejoin::replica::LogBounds;

use super::Keyspace;
use super::entry::Blob;

/// The size of a slice, in bytes: about a millisecond of work.
const SLICE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };
/// The number of steps in an iteration, in the background and for waiting requests.
const STEPS: usize = 3;
/// The number of facts that a step visits, if it copies none.
const FACTS_PER_STEP: u64 = SLICE_BYTES as u64 / 64;

/// The maximum size of the log of the writes that a member lacks, in bytes. It has room for the largest
/// value. A node that has missed more is brought up to date by a transfer.
pub(super) const MAX_LOG_BYTES: usize = 80 << 20;
/// The bytes of that size for which the log may have one write. A small write takes half as much memory.
/// Tests have short logs, so that they cause transfers.
const BYTES_PER_ENTRY: u64 = if cfg!(test) { 4 << 20 } else { 320 };

#[derive(Default)]
pub(super) struct Merging {
    /// The version before the last join.
    before: Version,
    /// The remaining budget of merge steps for requests in this iteration.
    steps: usize,
    /// The number of steps of the last settling.
    settling_steps: u64,
}

impl Keyspace {
    /// Uses slices from now on, if there is one shard.
    pub(crate) fn use_slices(&mut self) {
        if let [keys] = &mut self.all[..] {
            keys.use_slices(SLICE_BYTES);
            self.merging = Some(Merging::default());
        }
    }

    pub(crate) fn uses_slices(&self) -> bool {
        self.merging.is_some()
    }

    pub(crate) fn has_work(&self) -> bool {
        self.all[0].has_work()
    }

    pub(crate) fn is_merging(&self) -> bool {
        self.all[0].is_merging()
    }

    pub(crate) fn is_merged(&self, key: &[u8]) -> bool {
        !self.is_merging() || self.all[0].is_merged(&key.into())
    }

    /// Returns true if some requests may have to wait for their keys, or for a transfer.
    pub(crate) fn may_delay(&self) -> bool {
        self.is_removing() || self.is_merging() || self.is_backlogged()
    }

    /// Returns true if writers must wait for transfers and snapshots.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.all[0].is_backlogged()
    }

    /// Does the work of an iteration at a monotonic time. At a tick, it also gives up stalled transfers.
    pub(crate) fn work(&mut self, uptime: u64, is_tick: bool) {
        // The slices that arrive must be stored.
        let steps =
            if is_tick { 1 } else { STEPS * usize::from(self.disk_error.is_none() || self.is_merging()) };
        for _ in 0..steps {
            let (Some(merging), keys) = (&mut self.merging, &mut self.all[0]) else { return };
            let (has_work, was_merging) = (keys.has_work(), keys.is_merging());
            if !has_work && !is_tick {
                return;
            }
            if !was_merging {
                merging.before.clone_from(keys.version());
            }
            merging.steps = STEPS;
            let is_settling = has_work && !was_merging && keys.transfers().next().is_none();
            merging.settling_steps += u64::from(is_settling);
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
        }
    }

    /// Begins to count the facts that a new settling visits.
    pub(crate) fn count_settling(&mut self) {
        self.merging.iter_mut().for_each(|merging| merging.settling_steps = 0);
    }

    /// Estimates how many facts the last settling in slices has visited. One key may have millions.
    pub(crate) fn settled_facts(&self) -> u64 {
        self.merging.as_ref().map_or(0, |merging| merging.settling_steps * FACTS_PER_STEP)
    }

    /// Merges a key as far as this iteration allows. Returns true if it is merged.
    pub(crate) fn merge(&mut self, key: &[u8]) -> bool {
        while !self.is_merged(key) {
            let Some(merging) = self.merging.as_mut().filter(|merging| merging.steps > 0) else {
                return false;
            };
            merging.steps -= 1;
            self.merge_slice_of(key);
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

    fn merge_slice_of(&mut self, key: &[u8]) {
        self.all[0].merge_key(&key.into());
        self.store_later(0);
        self.follow_merge(true);
    }

    /// Updates the indexes for the keys that were merged, and notifies clients.
    fn follow_merge(&mut self, was_merging: bool) {
        let Some(before) =
            self.merging.as_ref().filter(|_| was_merging).map(|merging| merging.before.clone())
        else {
            return;
        };
        let keys: Vec<Blob> = self.all[0].take_merged_keys();
        let touched = keys.into_iter().map(|key| self.touch(0, key, &before)).collect();
        self.notify_merged(touched);
        if !self.is_merging() {
            // Blocked clients were passed over while one of their keys was not merged.
            self.signal_all_ready();
        }
    }

    /// Drops the writes from the log that all members have.
    pub(crate) fn forget(&mut self, known: &Version) {
        if self.uses_slices() {
            self.all[0].forget(known);
        }
    }

    /// Lets the log take an eighth of a limit on the memory at most.
    pub(crate) fn bound_log(&mut self, memory: Option<u64>) {
        if self.uses_slices() && self.logs.is_some() {
            let bytes = (memory.unwrap_or(u64::MAX) / 8).clamp(1 << 20, MAX_LOG_BYTES as u64);
            self.all[0].keep_log(LogBounds { entries: bytes.div_ceil(BYTES_PER_ENTRY) as usize, bytes });
        }
    }
}
