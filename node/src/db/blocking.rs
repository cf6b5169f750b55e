//! Clients that wait for members of a key, such as those with `BLPOP`.

use std::collections::{BTreeMap, HashSet};

use super::Db;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

#[derive(Default)]
pub(super) struct Blocking {
    /// The clients that wait for each key, by their ranks. Lower ones are served first.
    keys: BTreeMap<Blob, BTreeMap<u64, Ticket>>,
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
            blocking.keys.entry(key.clone()).or_default().insert(rank, ticket);
        }
        self.keys.set_has_waiters(!blocking.keys.is_empty());
        rank
    }

    pub(crate) fn unblock(&mut self, keys: &[Blob], rank: u64) {
        let blocking = &mut self.blocking;
        blocking.count -= 1;
        for key in keys {
            if let Some(clients) = blocking.keys.get_mut(key)
                && clients.remove(&rank).is_some()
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

    /// Takes the keys that may have gained members while clients wait, each once.
    pub(crate) fn take_ready_keys(&mut self) -> Vec<Blob> {
        let Some(mut keys) = self.keys.take_ready() else {
            return self.blocking.keys.keys().cloned().collect();
        };
        keys.retain(|key| self.blocking.keys.contains_key(key));
        if keys.len() > 1 {
            let mut seen = HashSet::new();
            keys.retain(|key| seen.insert(key.clone()));
        }
        keys
    }

    /// Returns the client that waits for a key and is served next after a rank, with its own rank. Ranks begin at 1.
    pub(crate) fn next_blocked(&self, key: &Blob, after: u64) -> Option<(u64, Ticket)> {
        self.blocking.keys.get(key)?.range(after + 1..).next().map(|(rank, ticket)| (*rank, *ticket))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::keyspace::Keyspace;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::list::End;

    #[test]
    fn a_key_is_ready_once_however_often_it_was_written() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let [a, b] = [b"a", b"b"].map(|key| Blob::from(&key[..]));
        db.block(Ticket::Task(1), &[a.clone(), b.clone()], None);
        for key in [b"b", b"c", b"a"].repeat(10) {
            db.keys.push(key, End::Left, &[b"item"]).unwrap();
        }
        assert_eq!(db.take_ready_keys(), [b, a]);
    }
}
