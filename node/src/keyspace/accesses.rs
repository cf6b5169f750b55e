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
const TAG_BITS: u32 = 16;
/// The maximum number of bonuses by which a rank is ahead of the clock.
const MAX_BONUSES: u64 = 16;

pub(super) struct Accesses {
    /// Their number is a power of two.
    buckets: Vec<[Cell<u64>; SLOTS]>,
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
            buckets: vec![Default::default(); 1_024],
            hasher,
            counts_uses,
            clock,
            last,
            is_paused: false,
        }
    }

    /// Grows the table until it has a slot for each key.
    pub(super) fn reserve(&mut self, keys: usize) {
        while self.buckets.len() * SLOTS < keys {
            // Each key finds its slot in either half. The other copy ages, and is replaced.
            self.buckets.extend_from_within(..);
        }
    }

    /// Records a use of a key.
    pub(super) fn touch(&self, key: &[u8]) {
        let hash = self.hasher.hash_one(key);
        if self.is_paused || self.last.replace(hash) == hash {
            return;
        }
        let now = self.clock.get() + 1;
        self.clock.set(now);
        let bonus = if self.counts_uses { (self.buckets.len() * SLOTS) as u64 } else { 0 };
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
        let bonus = (self.buckets.len() * SLOTS) as u64;
        self.counts_uses.then(|| self.rank(key).saturating_sub(self.clock.get()).div_ceil(bonus))
    }

    /// Returns the slot of a key, or else the one that it would take, and the rank of the key.
    fn find(&self, hash: u64) -> (&Cell<u64>, u64) {
        let bucket = &self.buckets[hash as usize & (self.buckets.len() - 1)];
        match bucket.iter().find(|slot| slot.get() % (1 << TAG_BITS) == tag_of(hash)) {
            Some(slot) => (slot, slot.get() >> TAG_BITS),
            None => (bucket.iter().min().unwrap_or(&bucket[0]), 0),
        }
    }
}

fn tag_of(hash: u64) -> u64 {
    hash >> (u64::BITS - TAG_BITS)
}
