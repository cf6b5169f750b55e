//! The numbers of a cache that have many unsettled increments, because a member is away.
//!
//! A reset removes all increments of a number in one event. A snapshot or a transfer that runs meanwhile copies them
//! several times.
//! A hot counter is the last key that a policy evicts, so by then that would be far beyond the limit.

use std::collections::BTreeSet;

use super::Keyspace;
use super::entry::{Added, Blob};

/// The memory that a reset takes for each increment, with a margin for the allocator.
const RESET_BYTES: u64 = 128;
/// The share of the limit up to which a reset always has room.
const SPARE_SHARE: u64 = 32;

#[derive(Default)]
pub(super) struct LargeCounters {
    /// The number of increments beyond which a counter is large; `None` while none is tracked.
    min_len: Option<u64>,
    /// The key of each, and its field or member.
    all: BTreeSet<(Blob, Option<Blob>)>,
}

impl Keyspace {
    /// Records that a number was added to.
    #[inline]
    pub(super) fn note_increment(&mut self, key: &[u8], member: Option<&[u8]>) {
        if self.large_counters.min_len.is_some_and(|min| self.count_increments(key, member) > min) {
            self.large_counters.all.insert((key.into(), member.map(Blob::from)));
        }
    }

    /// Tracks the counters that are large for a limit, or none. It forgets those that were reset or settled.
    pub(crate) fn track_large_counters(&mut self, limit: Option<u64>) {
        let min_len = limit.map(|limit| limit / SPARE_SHARE / RESET_BYTES);
        if self.large_counters.all.is_empty() {
            self.large_counters.min_len = min_len;
            return;
        }
        let mut all = std::mem::take(&mut self.large_counters.all);
        all.retain(|(key, member)| {
            min_len.is_some_and(|min| self.count_increments(key, member.as_deref()) > min)
        });
        self.large_counters = LargeCounters { min_len, all };
    }

    /// Returns the evictable keys with a large counter whose reset would take more than some bytes.
    pub(crate) fn counters_beyond(&self, bytes: u64) -> impl Iterator<Item = &Blob> {
        let is_beyond = move |(key, member): &&(Blob, Option<Blob>)| {
            self.count_increments(key, member.as_deref()) * RESET_BYTES > bytes && self.policy_permits(key)
        };
        self.large_counters.all.iter().filter(is_beyond).map(|(key, _)| key)
    }

    fn count_increments(&self, key: &[u8], member: Option<&[u8]>) -> u64 {
        let view = self.view(key).into_iter();
        view.flat_map(|view| view.increments(member).take(1)).map(Added::len).sum::<usize>() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::zset::Condition;

    #[test]
    fn a_counter_is_due_once_its_reset_would_exceed_the_free_memory() {
        const LIMIT: u64 = 100 * SPARE_SHARE * RESET_BYTES;
        let writes: [fn(&mut Keyspace) -> bool; 5] = [
            |keys| keys.increment(b"hits", 1).is_ok(),
            |keys| keys.increment_float(b"hits", b"0.5").is_ok(),
            |keys| keys.increment_field(b"hits", b"home", 1).is_ok(),
            |keys| keys.increment_field_float(b"hits", b"home", b"0.5").is_ok(),
            |keys| keys.increment_score(b"hits", b"home", 1.0, Condition::default()).is_ok(),
        ];
        for write in writes {
            let keys = &mut Keyspace::new(Sharding::default());
            let due = |keys: &mut Keyspace, room| {
                keys.track_large_counters(Some(LIMIT));
                keys.counters_beyond(room * RESET_BYTES).next().cloned()
            };
            assert!((0..100).all(|_| due(keys, 0).is_none() && write(keys)));
            assert!((100..200).all(|_| write(keys) && due(keys, 200).is_none()));
            assert_eq!(due(keys, 199).as_deref(), Some(&b"hits"[..]), "other keys have taken the room");
            keys.delete(b"hits");
            assert!(write(keys) && due(keys, 0).is_none());
        }
    }
}
