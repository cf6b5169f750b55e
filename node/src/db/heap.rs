//! The bytes that a node which evicts may allocate.
//!
//! `--memory` limits the resident memory, which does not fall when a key is freed: the allocator keeps
//! the space for the next one. So keys are evicted while the allocated bytes exceed a budget, and the
//! budget follows the resident memory:
//!
//! ```text
//! resident < target      the budget grows by half of the room that is left
//! resident > target      it shrinks as the resident memory reaches new peaks
//! ```
//!
//! Buffers come and go, so the resident memory crosses the target again and again. If each crossing counted as a new
//! peak, the cache would shrink until it was empty.

/// The target for the resident memory, in percent of the limit. The rest is for one iteration's writes.
const TARGET_PERCENT: u64 = 88;
/// The resident memory below which former peaks are forgotten, in percent of the limit.
const LOW_PERCENT: u64 = 75;

#[derive(Default)]
pub(super) struct HeapBudget {
    /// The bytes that may be allocated.
    pub(super) bytes: u64,
    /// The most resident memory since it was last low.
    peak: u64,
    /// True if the last iteration has not evicted all that it could and should.
    pub(super) is_behind: bool,
    /// True during an outgoing transfer, a merge or a snapshot. These take memory for a while, and keep what is evicted.
    pub(super) is_copying: bool,
    /// The bytes that the writes of clients have added since the last eviction.
    pub(super) written: u64,
    /// True if the last iteration has found no key to evict.
    pub(super) is_exhausted: bool,
}

impl HeapBudget {
    /// Adjusts the budget after a measurement.
    pub(super) fn follow(&mut self, limit: u64, resident: u64, allocated: u64) {
        let target = limit / 100 * TARGET_PERCENT;
        if resident <= target {
            self.bytes = self.bytes.max(allocated + (target - resident) / 2);
            self.peak = if resident < limit / 100 * LOW_PERCENT { target } else { self.peak.max(target) };
        } else if resident > self.peak {
            // A new budget leaves an eighth for the allocator.
            let bytes = allocated.min(if self.peak == 0 { target / 8 * 7 } else { self.bytes });
            // Memory that is not in keys, or only for a moment, must not empty the cache.
            let step = (resident - self.peak.max(target)).min(limit / 64);
            if self.peak == 0 || !self.is_copying {
                self.bytes = bytes.saturating_sub(step).max(limit / 8);
            }
            self.peak = resident;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_follows_the_resident_memory() {
        let mut budget = HeapBudget::default();
        let mut after = |resident, allocated| {
            budget.follow(1_000, resident, allocated);
            budget.bytes
        };
        assert_eq!([after(80, 0), after(680, 500), after(880, 600)], [400, 600, 600]);
        // Freed memory stays resident, which is no reason to evict more.
        assert_eq!([after(890, 600), after(890, 590), after(885, 100)], [590; 3]);
        assert_eq!([after(880, 590), after(890, 590), after(880, 590), after(890, 590)], [590; 4]);
        assert_eq!(after(5_000, 590), 575, "a peak");
        budget.is_copying = true;
        budget.follow(1_000, 6_000, 900);
        assert_eq!(budget.bytes, 575);
    }
}
