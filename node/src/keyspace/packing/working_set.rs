//! The keys of the small collections that were used lately.
//!
//! ```text
//! hash of a key -> one slot: tag of the key (16 bits), tick of its last use (8), uses in a row (8)
//! ```
//!
//! The table is a direct-mapped cache. A key displaces the one in its slot, so the working set is bounded. A wrong
//! answer only packs a value earlier or later, so clients gain nothing from colliding keys.

use std::cell::{Cell, OnceCell};
use std::hash::BuildHasher;

use rustc_hash::FxBuildHasher;

const SLOTS: usize = if cfg!(test) { 1 << 10 } else { 1 << 18 };

#[derive(Clone, Copy, Default)]
struct Use {
    /// It is 0 in an empty slot.
    tag: u16,
    tick: u8,
    streak: u8,
}

#[derive(Default)]
pub(super) struct WorkingSet {
    /// The table is allocated for the first key.
    slots: OnceCell<Box<[Cell<Use>]>>,
    /// The number of ticks, which wraps around.
    tick: u8,
}

impl WorkingSet {
    pub(super) fn tick(&mut self) {
        self.tick = self.tick.wrapping_add(1);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.get().is_none()
    }

    /// Records a use of a key. It does not read the slot, and so does not wait for the memory.
    pub(super) fn touch(&self, key: &[u8]) {
        let (slot, tag) = self.slot(key);
        slot.set(Use { tag, tick: self.tick, streak: 1 });
    }

    /// Does the same, and returns the number of the last uses that have each followed another within some ticks.
    pub(super) fn count_use(&self, key: &[u8], ticks: u8) -> u8 {
        let (slot, tag) = self.slot(key);
        let streak = if self.was_used_within(key, ticks) { slot.get().streak.saturating_add(1) } else { 1 };
        slot.set(Use { tag, tick: self.tick, streak });
        streak
    }

    /// Returns true if a key was used less than a number of ticks ago.
    pub(super) fn was_used_within(&self, key: &[u8], ticks: u8) -> bool {
        let found = (!self.is_empty()).then(|| self.slot(key));
        found.is_some_and(|(slot, tag)| {
            slot.get().tag == tag && self.tick.wrapping_sub(slot.get().tick) < ticks
        })
    }

    /// Returns the slot and the tag of a key.
    fn slot(&self, key: &[u8]) -> (&Cell<Use>, u16) {
        let hash = FxBuildHasher.hash_one(key) as usize;
        let slots = self.slots.get_or_init(|| vec![Cell::default(); SLOTS].into());
        (&slots[hash % SLOTS], ((hash / SLOTS) as u16).max(1))
    }
}
