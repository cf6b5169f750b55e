//! The writes that a node accepts although its process exceeds the memory limit.
//!
//! Deleted keys leave holes in the allocator's pages. These stay resident until new keys fill them, so by its
//! resident memory alone a full node would never accept those keys. Two bounds take the place of the limit:
//!
//! | bytes | bound |
//! |---|---|
//! | allocated | the *capacity*: as many as fit within the limit without holes |
//! | resident | the *ceiling*, since values of another size cannot use the holes |

/// The resident memory that is neither code nor allocated: stacks, and the allocator's own.
const RUNTIME_BYTES: u64 = 8 << 20;
/// The growth that a raised ceiling allows at least: two huge pages.
const MIN_TRIAL_BYTES: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct Fragmentation {
    /// The most allocated bytes while the process was within the limit.
    fitted: u64,
    /// The ceiling, if deletions have raised it, and the most allocated bytes since then.
    raised: u64,
    peak: u64,
}

impl Fragmentation {
    /// Returns the capacity of a process with some bytes of resident code.
    pub(super) fn capacity(&self, limit: u64, code: u64) -> u64 {
        // A node may start beyond its limit. The allocator adds at most a quarter to a block.
        self.fitted.max(limit.saturating_sub(code + RUNTIME_BYTES) / 5 * 4)
    }

    pub(super) fn ceiling(&self, limit: u64) -> u64 {
        limit.saturating_add(limit / 4).max(self.raised)
    }

    /// Records a measurement.
    pub(super) fn follow(&mut self, limit: u64, resident: u64, allocated: u64) {
        // A buffer that was never written counts as allocated, and proves nothing.
        if allocated > resident {
            return;
        }
        if resident <= limit {
            self.fitted = self.fitted.max(allocated);
        }
        let trial = resident + MIN_TRIAL_BYTES.max(limit / 64);
        (self.raised, self.peak) = if allocated + limit / 16 < self.peak {
            // Further deletions have left new holes. Writes may try these until the process grows again.
            (trial, allocated)
        } else {
            (self.raised.min(trial), self.peak.max(allocated))
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deletions_raise_the_ceiling() {
        let (mut state, limit) = (Fragmentation::default(), 640 << 20);
        // The resident and the allocated MiB, the capacity and the ceiling.
        for (step, [resident, allocated], expected) in [
            ("the start", [30, 1], [486, 800]),
            ("a reserved buffer", [40, 620], [486, 800]),
            ("full", [640, 560], [560, 800]),
            ("scattered deletions", [650, 280], [560, 800]),
            ("values of another size", [802, 430], [560, 800]),
            ("a few deletions", [802, 420], [560, 800]),
            ("more deletions", [802, 300], [560, 812]),
            ("values that fit the holes", [803, 400], [560, 812]),
            ("values that do not", [813, 410], [560, 812]),
            ("whole pages are freed", [700, 200], [560, 800]),
        ] {
            state.follow(limit, resident << 20, allocated << 20);
            assert_eq!(
                [state.capacity(limit, 24 << 20) >> 20, state.ceiling(limit) >> 20],
                expected,
                "{step}"
            );
        }
    }
}
