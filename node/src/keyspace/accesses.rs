//! The keys that were used lately, for eviction.
//!
//! A read must not write to an entry, which is replicated. So the uses are in a table of their own, which
//! is set-associative, like the cache of a processor:
//!
//! ```text
//! hash of a key -> bucket of 8 slots, each: rank (48 bits), tag of the key (16 bits)
//! ```
//!
//! A clock counts the uses. For LRU, the rank of a key is the time of its last use. For LFU, each use adds
//! a bonus, which the clock catches up with (LFU with dynamic aging; Arlitt et al., 2000). A new key takes
//! the slot with the lowest rank, and a key without a slot has the rank 0.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

const SLOTS: usize = 8;
/// The number of buckets in a chunk, and that of the chunks that one call adds: 1 MiB.
const CHUNK: usize = 1_024;
const MAX_NEW_CHUNKS: usize = 16;
const TAG_BITS: u32 = 16;
/// The maximum number of bonuses by which a rank is ahead of the clock.
const MAX_BONUSES: u64 = 16;

pub(super) struct Accesses {
    /// The buckets. They are split a chunk at a time (linear hashing), since doubling them at once would pause the clients.
    chunks: Vec<Box<[[Cell<u64>; SLOTS]]>>,
    hasher: RandomState,
    counts_uses: bool,
    clock: Cell<u64>,
    /// The hash of the key that was used last. A command may look its key up several times.
    last: Cell<u64>,
    /// True if the further lookups of the present command are no uses.
    pub(super) is_paused: bool,
}

impl Accesses {
    pub(super) fn new(counts_uses: bool) -> Self {
        let (hasher, clock, last) = Default::default();
        Accesses {
            chunks: vec![vec![Default::default(); CHUNK].into()],
            hasher,
            counts_uses,
            clock,
            last,
            is_paused: false,
        }
    }

    /// Takes a step towards a slot for each key.
    pub(super) fn reserve(&mut self, keys: usize) {
        let (len, wanted) = (self.chunks.len(), keys.div_ceil(CHUNK * SLOTS).next_power_of_two());
        for at in len..wanted.min(len + MAX_NEW_CHUNKS) {
            // Each key finds its slot in either copy. The other one ages, and is replaced.
            self.chunks.push(self.chunks[at - at.isolate_highest_one()].clone());
        }
    }

    fn slots(&self) -> u64 {
        (self.chunks.len() * CHUNK * SLOTS) as u64
    }

    /// Records a use of a key.
    pub(super) fn touch(&self, key: &[u8]) {
        let hash = self.hasher.hash_one(key);
        if self.is_paused || self.last.replace(hash) == hash {
            return;
        }
        let now = self.clock.get() + 1;
        self.clock.set(now);
        let bonus = if self.counts_uses { self.slots() } else { 0 };
        let (slot, rank) = self.find(hash);
        let rank = (rank.max(now) + bonus).min(now + MAX_BONUSES * bonus);
        slot.set(rank << TAG_BITS | tag_of(hash));
    }

    pub(super) fn end_command(&mut self) {
        (self.last, self.is_paused) = Default::default();
    }

    /// Returns the rank of a key. Keys with lower ones are evicted first.
    pub(super) fn rank(&self, key: &[u8]) -> u64 {
        self.find(self.hasher.hash_one(key)).1
    }

    /// Returns the number of a key's uses that still count, at most [`MAX_BONUSES`]; `None` without LFU.
    pub(super) fn frequency(&self, key: &[u8]) -> Option<u64> {
        let bonus = self.slots();
        self.counts_uses.then(|| self.rank(key).saturating_sub(self.clock.get()).div_ceil(bonus))
    }

    /// Returns the slot of a key, or else the one that it would take, and the rank of the key.
    fn find(&self, hash: u64) -> (&Cell<u64>, u64) {
        let at = (hash as usize / CHUNK) & (self.chunks.len().next_power_of_two() - 1);
        let chunk = self.chunks.get(at).unwrap_or_else(|| &self.chunks[at - at.isolate_highest_one()]);
        let bucket = &chunk[hash as usize % CHUNK];
        match bucket.iter().find(|slot| slot.get() % (1 << TAG_BITS) == tag_of(hash)) {
            Some(slot) => (slot, slot.get() >> TAG_BITS),
            None => (bucket.iter().min().unwrap_or(&bucket[0]), 0),
        }
    }
}

fn tag_of(hash: u64) -> u64 {
    hash >> (u64::BITS - TAG_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_grows_in_steps_and_keeps_the_ranks() {
        let (mut accesses, keys) = (Accesses::new(false), (0..500_u32).map(u32::to_be_bytes));
        keys.clone().for_each(|key| accesses.touch(&key));
        let ranks = |accesses: &Accesses| keys.clone().map(|key| accesses.rank(&key)).collect::<Vec<_>>();
        let before = ranks(&accesses);
        for chunks in [17, 33, 49, 64, 64] {
            accesses.reserve(40 * CHUNK * SLOTS);
            assert_eq!(accesses.chunks.len(), chunks);
            assert_eq!(ranks(&accesses), before);
        }
    }
}
