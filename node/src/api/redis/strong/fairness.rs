//! The order of the blocking pops of all nodes, on the leader. A pop waits on its own node, which tries it again when
//! a key is filled. The nearest node would win each such race, and the clients of the others would starve.
//!
//! ```text
//! follower   BLPOP -> Blocked, rank 1                            applies the push, tries again -> the item
//! leader              BLPOP -> Blocked, rank 2    RPUSH, tries again -> Deferred, tries again -> Blocked
//! ```
//!
//! The order only delays pops, so nothing is lost if it is wrong. A client may have left, and a new leader knows nobody.

use std::collections::{BTreeMap, HashMap};

use crate::keyspace::murmur::murmur;

/// The wait from which on a client keeps its place, in milliseconds. A busy queue has shorter ones, and would only be slowed.
const MIN_WAIT: u64 = 20;
/// The longest time for which the members of a key are kept for earlier clients, in milliseconds.
const GRACE: u64 = 100;
/// The time between two removals of the waits that have timed out, in milliseconds.
const SWEEP_INTERVAL: u64 = 1_000;
/// The number of members from which on no pop is deferred. Each takes a step for each member.
const MAX_MEMBERS: usize = 64;
/// The maximum number of keys for which a client has a place, and of all places.
const MAX_KEYS: usize = 16;
const MAX_PLACES: usize = 50_000;

#[derive(Default)]
pub(super) struct Fairness {
    /// By the hashes of their keys, which may be long.
    queues: HashMap<u64, Queue>,
    /// At least the number of places in all queues.
    places: usize,
    last_rank: u64,
    sweep_at: u64,
}

#[derive(Default)]
struct Queue {
    /// The rank of each client, and the time at which it loses its place.
    clients: BTreeMap<u64, u64>,
    /// The time of the first pop that was deferred since the key was last empty.
    deferred_at: Option<u64>,
}

impl Fairness {
    /// Returns true if the members of a key are due to clients that have waited longer. A new request has no rank.
    pub(super) fn defers(&mut self, key: &[u8], members: usize, rank: Option<u64>, now: u64) -> bool {
        self.sweep(now);
        let Some(queue) = self.queues.get_mut(&murmur(key)).filter(|_| members < MAX_MEMBERS) else {
            return false;
        };
        let rank = rank.unwrap_or(u64::MAX).min(first_rank_at(now.saturating_sub(MIN_WAIT)));
        let mut earlier = queue.clients.range(..rank).filter(|(_, until)| now < **until);
        if earlier.nth(members.saturating_sub(1)).is_some() {
            if now < *queue.deferred_at.get_or_insert(now) + GRACE {
                return true;
            }
            // One at a time, the clients of a dead node would each cost the grace.
            queue.clients = queue.clients.split_off(&rank);
        }
        // While members are left, some may be kept for clients that have left, and their grace must not begin again.
        queue.deferred_at.take_if(|_| members <= 1);
        false
    }

    /// Gives a client its place for some keys until a timeout, and returns its rank.
    pub(super) fn enqueue(&mut self, keys: &[&[u8]], rank: Option<u64>, now: u64, timeout: u64) -> u64 {
        self.sweep(now);
        self.last_rank = (self.last_rank + 1).max(first_rank_at(now));
        let rank = rank.unwrap_or(self.last_rank);
        // Most are those of clients that have left. The others get theirs back when they lose a race.
        if self.places >= MAX_PLACES {
            (self.queues, self.places) = Default::default();
        }
        for key in keys.iter().take(MAX_KEYS) {
            let queue = self.queues.entry(murmur(key)).or_default();
            self.places += usize::from(queue.clients.insert(rank, now.saturating_add(timeout)).is_none());
            queue.deferred_at = None;
        }
        rank
    }

    /// Removes a client that was served.
    pub(super) fn remove(&mut self, keys: &[&[u8]], rank: u64) {
        for key in keys.iter().take(MAX_KEYS) {
            let removed = self.queues.get_mut(&murmur(key)).and_then(|queue| queue.clients.remove(&rank));
            self.places -= usize::from(removed.is_some());
        }
    }

    fn sweep(&mut self, now: u64) {
        if now < self.sweep_at {
            return;
        }
        self.queues.values_mut().for_each(|queue| queue.clients.retain(|_, until| now < *until));
        self.queues.retain(|_, queue| !queue.clients.is_empty());
        self.places = self.queues.values().map(|queue| queue.clients.len()).sum();
        self.sweep_at = now + SWEEP_INTERVAL;
    }
}

/// The time of the keys never goes back, so the ranks of an earlier leader are lower.
fn first_rank_at(time: u64) -> u64 {
    time << 16
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = b"jobs";

    #[test]
    fn a_pop_is_deferred_while_earlier_clients_need_all_members() {
        let mut fairness = Fairness::default();
        let [first, second] = [(); 2].map(|()| fairness.enqueue(&[b"other", KEY], None, 1, 50));
        let deferred = |fairness: &mut Fairness, members, now| {
            [Some(first), Some(second), None].map(|rank| fairness.defers(KEY, members, rank, now))
        };
        assert_eq!(deferred(&mut fairness, 1, MIN_WAIT), [false; 3], "the waits are short");
        assert_eq!(deferred(&mut fairness, 1, 30), [false, true, true]);
        assert_eq!(deferred(&mut fairness, 2, 30), [false, false, true]);
        assert_eq!(deferred(&mut fairness, 3, 30), [false; 3]);
        fairness.remove(&[b"other", KEY], first);
        assert_eq!(deferred(&mut fairness, 1, 30), [false, false, true]);
        assert_eq!(deferred(&mut fairness, 1, 51), [false; 3], "the wait has timed out");
    }

    #[test]
    fn all_clients_that_have_left_cost_one_grace() {
        let mut fairness = Fairness::default();
        let ranks = [(); 9].map(|()| fairness.enqueue(&[KEY], None, 1, u64::MAX));
        let deferred = [30, 29 + GRACE, 30 + GRACE, 31 + GRACE].map(|now| fairness.defers(KEY, 1, None, now));
        assert_eq!(deferred, [true, true, false, false]);

        // A client that was only slow has its rank again after its next try, also with another leader.
        for mut fairness in [fairness, Fairness::default()] {
            let later = fairness.enqueue(&[KEY], None, 200, u64::MAX);
            fairness.enqueue(&[KEY], Some(ranks[8]), 200, u64::MAX);
            assert!(fairness.defers(KEY, 1, Some(later), 230));
        }
    }

    #[test]
    fn other_pops_do_not_prolong_the_grace() {
        let mut fairness = Fairness::default();
        let [_left, live, _also_left, last] = [(); 4].map(|()| fairness.enqueue(&[KEY], None, 1, u64::MAX));
        assert!(fairness.defers(KEY, 1, Some(live), 30));
        assert!(!fairness.defers(KEY, 2, Some(live), 80), "a further push");
        fairness.remove(&[KEY], live);
        assert!(!fairness.defers(KEY, 1, Some(last), 30 + GRACE));
    }

    #[test]
    fn the_places_are_bounded_and_last_as_long_as_their_waits() {
        let mut fairness = Fairness::default();
        for n in 0..2 * MAX_PLACES {
            fairness.enqueue(&[&n.to_be_bytes()], None, 1, 50);
            assert!(fairness.queues.len() <= MAX_PLACES);
        }
        fairness.enqueue(&[KEY], None, 1 + SWEEP_INTERVAL, u64::MAX);
        assert!(fairness.defers(KEY, 1, None, 86_400_000) && fairness.queues.len() == 1);
    }
}
