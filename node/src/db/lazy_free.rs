//! The removal of keys with many members, a part in each iteration of the event loop. Other clients
//! are served in between, and no longer see the key. The client that removes it waits, since after a
//! crash the remaining members would be back.

use std::collections::VecDeque;

use tokio::sync::oneshot;

use super::Db;
use crate::keyspace::entry::Blob;

/// A client that waits for a removal. If it has left, its keys are still removed.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// A Redis client: its slot and its id.
    Client(usize, u64),
    Task(oneshot::Sender<()>),
}

#[derive(Debug, Default)]
pub(crate) struct LazyFree {
    keys: VecDeque<(Blob, Waiter)>,
    /// The clients that wait until all keys are removed.
    flushing: Vec<Waiter>,
    /// The Redis clients of which a removal has ended, once for each.
    pub(crate) finished: Vec<(usize, u64)>,
}

impl LazyFree {
    pub(crate) fn has_work(&self) -> bool {
        !self.keys.is_empty() || !self.flushing.is_empty()
    }

    fn wake(&mut self, waiter: Waiter) {
        match waiter {
            Waiter::Client(slot, id) => self.finished.push((slot, id)),
            Waiter::Task(sender) => _ = sender.send(()),
        }
    }
}

impl Db {
    /// Starts to remove a key with many members. Returns false, and does nothing, if it has few.
    pub(crate) fn delete_lazily(&mut self, key: &[u8], waiter: Waiter) -> bool {
        let is_large = self.keys.hide(key);
        self.lazy_free.keys.extend(is_large.then(|| (key.into(), waiter)));
        is_large
    }

    /// Starts to remove all keys. Returns false, and does nothing, if there are few.
    pub(crate) fn flush_lazily(&mut self, waiter: Waiter) -> bool {
        let is_large = self.keys.hide_all();
        self.lazy_free.flushing.extend(is_large.then_some(waiter));
        is_large
    }

    /// Removes the next members: some milliseconds of work.
    pub(crate) fn free_some(&mut self) {
        let Db { keys, lazy_free, .. } = self;
        if !lazy_free.flushing.is_empty() && keys.flush_some() {
            std::mem::take(&mut lazy_free.flushing).into_iter().for_each(|waiter| lazy_free.wake(waiter));
        }
        if lazy_free.keys.front().is_some_and(|(key, _)| keys.remove_some(key))
            && let Some((_, waiter)) = lazy_free.keys.pop_front()
        {
            lazy_free.wake(waiter);
        }
    }
}
