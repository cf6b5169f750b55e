//! The removal of keys with many members, a part in each iteration of the event loop. Other clients
//! are served in between, and no longer see the key. The client that removes it waits, since after a
//! crash the remaining members would be back. If it leaves, its keys are still removed.

use std::collections::VecDeque;

use super::Db;
use super::waits::Wake;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

#[derive(Debug, Default)]
pub(super) struct LazyFree {
    keys: VecDeque<(Blob, Ticket)>,
    /// The clients that wait until all keys are removed.
    flushing: Vec<Ticket>,
}

impl LazyFree {
    pub(super) fn has_work(&self) -> bool {
        !self.keys.is_empty() || !self.flushing.is_empty()
    }
}

impl Db {
    /// Starts to remove a key with many members. Returns false, and does nothing, if it has few.
    pub(crate) fn delete_lazily(&mut self, key: &[u8], ticket: Ticket) -> bool {
        let is_large = self.keys.hide(key);
        self.waits.lazy_free.keys.extend(is_large.then(|| (key.into(), ticket)));
        is_large
    }

    /// Starts to remove all keys. Returns false, and does nothing, if there are few.
    pub(crate) fn flush_lazily(&mut self, ticket: Ticket) -> bool {
        let is_large = self.keys.hide_all();
        self.waits.lazy_free.flushing.extend(is_large.then_some(ticket));
        is_large
    }

    /// Removes the next members: some milliseconds of work.
    pub(super) fn free_some(&mut self) {
        let Db { keys, waits, .. } = self;
        if !waits.lazy_free.flushing.is_empty() && keys.flush_some() {
            std::mem::take(&mut waits.lazy_free.flushing)
                .into_iter()
                .for_each(|ticket| waits.wake(ticket, Wake::Removed));
        }
        if waits.lazy_free.keys.front().is_some_and(|(key, _)| keys.remove_some(key))
            && let Some((_, ticket)) = waits.lazy_free.keys.pop_front()
        {
            waits.wake(ticket, Wake::Removed);
        }
    }
}
