//! The removal of keys with many members, a part in each iteration of the event loop. Other clients
//! are served in between, and no longer see the key. The client that removes it waits, since after a
//! crash the remaining members would be back. If it leaves, its keys are still removed.

use super::Db;
use super::waits::Wake;
use crate::keyspace::database::Database;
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

    /// Removes the next members: some milliseconds of work.
    pub(super) fn free_some(&mut self) {
        let Db { keys, waits, .. } = self;
        if !waits.flushing.is_empty() && keys.flush_some() {
            std::mem::take(&mut waits.flushing)
                .into_iter()
                .for_each(|ticket| waits.wake(ticket, Wake::Removed));
        }
        let Some((unfinished, _)) = waits.removing.front_mut() else { return keys.remove_any() };
        unfinished.pop_if(|key| keys.remove_some(key));
        if unfinished.is_empty()
            && let Some((_, ticket)) = waits.removing.pop_front()
        {
            waits.wake(ticket, Wake::Removed);
        }
    }
}
