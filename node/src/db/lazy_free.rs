//! The removal of keys with many members, a part in each iteration of the event loop. Other clients
//! are served in between, and no longer see the key. The client that removes it waits, since after a
//! crash the remaining members would be back. If it leaves, its keys are still removed.

use super::Db;
use super::waits::Wake;
use crate::keyspace::database::Database;
use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;
use crate::system::allocated;
use crate::ticket::Ticket;

impl Db {
    /// Starts to remove all keys of some databases. Returns false if there were few, which are gone.
    pub(crate) fn flush_lazily(&mut self, databases: &[Database], ticket: Ticket) -> bool {
        let mut is_large = false;
        for database in databases {
            if self.keys.hide_all(*database) {
                is_large = true;
            } else {
                self.keys.clear(*database, self.keys.sharding().all());
            }
        }
        self.waits.flushing.extend(is_large.then_some(ticket));
        is_large
    }

    /// Returns true while the removals of a cache wait for a peer. A log that overflows would cause a transfer.
    pub(super) fn removals_wait(&self) -> bool {
        self.keys.is_cache() && !self.is_stopping && self.keys.is_far_ahead_of_peers()
    }

    /// Removes the next members: some milliseconds of work.
    pub(super) fn free_some(&mut self) {
        if !self.keys.is_removing() && self.waits.flushing.is_empty() && self.waits.removing.is_empty() {
            return;
        }
        let must_wait = self.removals_wait();
        let Db { keys, waits, memory, .. } = self;
        if !waits.flushing.is_empty() && !keys.is_merging() && keys.flush_some() {
            std::mem::take(&mut waits.flushing)
                .into_iter()
                .for_each(|ticket| waits.wake(ticket, Wake::Removed));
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
            while unfinished.pop_if(|key| !keys.is_removing_key(key)).is_some() {}
        }
        if !waits.holds_removals() {
            let ended: Vec<_> =
                waits.removing.extract_if(.., |(unfinished, _)| unfinished.is_empty()).collect();
            ended.into_iter().for_each(|(_, ticket)| waits.wake(ticket, Wake::Removed));
        }
    }
}
