//! Clients that wait for members of a key, such as those with `BLPOP`.

use std::collections::{BTreeMap, HashSet};

use super::Db;
use super::waits::RemovalHold;
use crate::keyspace::entry::Blob;
use crate::ticket::Ticket;

#[derive(Default)]
pub(super) struct Blocking {
    /// The clients in each queue, by their ranks. Lower ones are served first.
    queues: BTreeMap<Queue, BTreeMap<u64, Ticket>>,
    /// All clients, including those that wait for no key, by their deadlines and ranks.
    deadlines: BTreeMap<(u64, u64), Ticket>,
    last_rank: u64,
    /// The hold of the clients that were passed over during a trim. They share it, since one that finds no member
    /// afterwards is not tried again, and would keep its own.
    removal_hold: Option<RemovalHold>,
}

/// The clients that compete for the same members: those of a key, or the readers of one of its consumer groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Queue {
    pub(crate) key: Blob,
    pub(crate) group: Option<Blob>,
}

/// The place of a client in its queues.
pub(crate) struct Wait {
    pub(crate) queues: Vec<Queue>,
    /// The monotonic time of the timeout.
    pub(crate) deadline: u64,
    pub(crate) rank: u64,
}

impl Db {
    /// Adds a client to some queues, at the end unless it has a rank.
    pub(crate) fn block(
        &mut self,
        ticket: Ticket,
        queues: Vec<Queue>,
        deadline: u64,
        rank: Option<u64>,
    ) -> Wait {
        let blocking = &mut self.blocking;
        blocking.last_rank += 1;
        let rank = rank.unwrap_or(blocking.last_rank);
        for queue in &queues {
            blocking.queues.entry(queue.clone()).or_default().insert(rank, ticket);
        }
        blocking.deadlines.insert((deadline, rank), ticket);
        self.keys.set_has_waiters(!blocking.queues.is_empty());
        Wait { queues, deadline, rank }
    }

    pub(crate) fn unblock(&mut self, wait: &Wait) {
        let blocking = &mut self.blocking;
        blocking.deadlines.remove(&(wait.deadline, wait.rank));
        for queue in &wait.queues {
            if let Some(clients) = blocking.queues.get_mut(queue)
                && clients.remove(&wait.rank).is_some()
                && clients.is_empty()
            {
                blocking.queues.remove(queue);
            }
        }
        self.keys.set_has_waiters(!blocking.queues.is_empty());
    }

    /// Returns true if a blocked client must be passed over, since this key of its request is being trimmed.
    pub(crate) fn awaits_trim(&mut self, key: &[u8]) -> bool {
        let is_trimming = self.keys.is_trimming(key);
        if is_trimming {
            self.blocking.removal_hold.get_or_insert_with(|| self.waits.removal_hold.clone());
        }
        is_trimming
    }

    /// Records that the blocked clients have had their turn.
    pub(crate) fn end_blocked_turn(&mut self) {
        self.blocking.removal_hold.take_if(|_| !self.keys.has_trims());
    }

    /// Returns the clients whose deadlines have passed.
    pub(crate) fn timed_out(&self) -> Vec<Ticket> {
        let over = self.blocking.deadlines.range(..=(self.cluster.uptime(), u64::MAX));
        over.map(|(_, ticket)| *ticket).collect()
    }

    pub(crate) fn blocked_clients(&self) -> usize {
        self.blocking.deadlines.len()
    }

    /// Takes the queues of the keys that may have gained members, each once.
    pub(crate) fn take_ready_queues(&mut self) -> Vec<Queue> {
        let queues = &self.blocking.queues;
        let Some(keys) = self.keys.take_ready() else { return queues.keys().cloned().collect() };
        let (mut ready, mut seen) = (Vec::new(), HashSet::new());
        for key in &keys {
            let first = Queue { key: key.clone(), group: None };
            let all = queues.range(first..).map(|(queue, _)| queue);
            let mut own = all.take_while(|queue| queue.key == *key).peekable();
            if own.peek().is_some() && (keys.len() == 1 || seen.insert(key)) {
                ready.extend(own.cloned());
            }
        }
        ready
    }

    /// Returns the client in a queue that is served next after a rank, with its own rank. Ranks begin at 1.
    pub(crate) fn next_blocked(&self, queue: &Queue, after: u64) -> Option<(u64, Ticket)> {
        self.blocking.queues.get(queue)?.range(after + 1..).next().map(|(rank, ticket)| (*rank, *ticket))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Settings;
    use crate::keyspace::Keyspace;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::trim::Trimmed;
    use crate::keyspace::types::list::End;

    #[test]
    fn a_client_that_is_passed_over_holds_removals_until_a_turn_without_trims() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        assert!(!db.awaits_trim(b"a") && !db.waits.holds_removals());
        [b"a", b"b"].into_iter().for_each(|key| db.keys.begin_trim(key, Trimmed::Items(Vec::new())));
        assert!(db.awaits_trim(b"a"));
        for (key, holds) in [(b"a", true), (b"b", false)] {
            db.keys.finish_removal(key);
            assert!(db.waits.holds_removals());
            db.end_blocked_turn();
            assert_eq!(db.waits.holds_removals(), holds);
        }
    }

    #[test]
    fn a_key_is_ready_once_however_often_it_was_written() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
        let queue =
            |key: &[u8], group: Option<&[u8]>| Queue { key: key.into(), group: group.map(Blob::from) };
        let [a, b, group] = [queue(b"a", None), queue(b"b", None), queue(b"a", Some(b"workers"))];
        db.block(Ticket::Task(1), vec![a.clone(), b.clone()], u64::MAX, None);
        db.block(Ticket::Task(2), vec![group.clone(), queue(b"d", None)], u64::MAX, None);
        for key in [b"b", b"c", b"a"].repeat(10) {
            db.keys.push(key, End::Left, &[b"item"]).unwrap();
        }
        assert_eq!(db.take_ready_queues(), [b, a, group]);
    }
}
