//! The removal of keys with many members, a part in each iteration of the event loop. Other clients
//! are served in between, and no longer see the key. The client that removes it waits, since after a
//! crash the remaining members would be back. If it leaves, its keys are still removed.

use super::Db;
use super::waits::Wake;
use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;
use crate::system::allocated;

impl Db {
    /// Returns true while the removals of a cache wait for a peer. A log that overflows would cause a transfer.
    pub(super) fn removals_wait(&self) -> bool {
        self.keys.is_cache() && !self.is_stopping && self.keys.is_far_ahead_of_peers()
    }

    /// Removes the next members: some milliseconds of work.
    pub(super) fn free_some(&mut self) {
        if !self.keys.is_removing() && self.waits.removing.is_empty() {
            return;
        }
        let must_wait = self.removals_wait();
        let Db { keys, waits, memory, .. } = self;
        if !keys.is_merging() {
            keys.flush_some();
        }
        // No client waits for the keys that are evicted.
        let (extra, max_logged) = if keys.is_cache() {
            (keys.pace().written, memory.heap.max_logged(allocated()))
        } else {
            (0, u64::MAX)
        };
        if !must_wait {
            keys.remove_any(MAX_REMOVED_MEMBERS + extra, max_logged);
        }
        // A request may wait for many keys, so they are not all visited in each iteration.
        for (unfinished, _) in &mut waits.removing {
            while unfinished.pop_if(|key| !keys.is_removing_key(key) && !keys.is_flushing(key)).is_some() {}
        }
        if !waits.holds_removals() {
            let ended: Vec<_> =
                waits.removing.extract_if(.., |(unfinished, _)| unfinished.is_empty()).collect();
            ended.into_iter().for_each(|(_, ticket)| waits.wake(ticket, Wake::Removed));
        }
    }
}
