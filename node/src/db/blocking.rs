//! Clients that wait for members of a key, such as those with `BLPOP`.

use std::collections::{BTreeSet, HashMap};

use super::Db;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

#[derive(Default)]
pub(super) struct Blocking {
    /// The clients that wait for each key, with their ranks. Lower ones are served first.
    keys: HashMap<Blob, BTreeSet<(u64, Ticket)>>,
    last_rank: u64,
    /// The number of clients, including those that wait for no key.
    count: usize,
    /// No wait ends before this monotonic time.
    first_deadline: u64,
}

impl Db {
    /// Adds a client to the queues of some keys, at the end unless it has a rank. Returns its rank.
    pub(crate) fn block(&mut self, ticket: Ticket, keys: &[Blob], rank: Option<u64>) -> u64 {
        let blocking = &mut self.blocking;
        (blocking.last_rank, blocking.count) = (blocking.last_rank + 1, blocking.count + 1);
        let rank = rank.unwrap_or(blocking.last_rank);
        for key in keys {
            blocking.keys.entry(key.clone()).or_default().insert((rank, ticket));
        }
        self.keys.set_has_waiters(!blocking.keys.is_empty());
        rank
    }

    pub(crate) fn unblock(&mut self, ticket: Ticket, keys: &[Blob], rank: u64) {
        let blocking = &mut self.blocking;
        blocking.count -= 1;
        for key in keys {
            if let Some(clients) = blocking.keys.get_mut(key)
                && clients.remove(&(rank, ticket))
                && clients.is_empty()
            {
                blocking.keys.remove(key);
            }
        }
        self.keys.set_has_waiters(!blocking.keys.is_empty());
    }

    pub(crate) fn record_deadline(&mut self, deadline: u64) {
        self.blocking.first_deadline = self.blocking.first_deadline.min(deadline);
    }

    /// Returns true if a wait may have timed out. The caller must then record the remaining deadlines again.
    pub(crate) fn take_due_deadline(&mut self) -> bool {
        let is_due = self.blocking.count > 0 && self.blocking.first_deadline <= self.cluster.uptime();
        if is_due {
            self.blocking.first_deadline = u64::MAX;
        }
        is_due
    }

    pub(crate) fn blocked_clients(&self) -> usize {
        self.blocking.count
    }

    /// Takes the keys that may have gained members while clients wait.
    pub(crate) fn take_ready_keys(&mut self) -> Vec<Blob> {
        self.keys.take_ready().unwrap_or_else(|| self.blocking.keys.keys().cloned().collect())
    }

    /// Returns the clients that wait for a key, in the order in which they are served.
    pub(crate) fn blocked_on(&self, key: &Blob) -> Vec<Ticket> {
        self.blocking.keys.get(key).into_iter().flatten().map(|(_, ticket)| *ticket).collect()
    }
}
