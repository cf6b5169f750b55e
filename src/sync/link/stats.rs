//! The traffic of a link, as applications and benchmarks read it.

use alloc::vec::Vec;
use core::ops::AddAssign;

/// The traffic of a [`Link`](super::Link).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The frames sent, including retransmissions.
    pub frames: u64,
    /// The bytes of these frames.
    pub bytes: u64,
    /// The events sent, each counted once.
    pub events: u64,
    /// The deltas sent.
    pub deltas: u64,
    /// The whole states sent.
    pub states: u64,
    /// The reconciliations that this side has asked for and solved.
    pub comparisons: u64,
    /// The cells of IBLTs received for them.
    pub cells: u64,
    /// The tables of cells received for them.
    pub asked: u64,
    /// An upper bound of the facts visited for reconciliations.
    pub visited: u64,
    /// The reconciliations in which an event had two values: a replica has forged one of them.
    pub disagreed: u64,
    /// The bytes of memory that the received messages took when they were decoded.
    pub decoded: u64,
}

impl Stats {
    /// Counts a frame that is sent.
    #[inline]
    pub(super) fn count(&mut self, frame: Option<Vec<u8>>) -> Option<Vec<u8>> {
        if let Some(frame) = &frame {
            self.frames += 1;
            self.bytes += frame.len() as u64;
        }
        frame
    }
}

impl AddAssign for Stats {
    fn add_assign(&mut self, other: Stats) {
        self.frames += other.frames;
        self.bytes += other.bytes;
        self.events += other.events;
        self.deltas += other.deltas;
        self.states += other.states;
        self.comparisons += other.comparisons;
        self.cells += other.cells;
        self.asked += other.asked;
        self.visited += other.visited;
        self.disagreed += other.disagreed;
        self.decoded += other.decoded;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stats(by: u64) -> Stats {
        let n = |place| place * by;
        Stats {
            frames: n(1),
            bytes: n(2),
            events: n(3),
            deltas: n(4),
            states: n(5),
            comparisons: n(6),
            cells: n(7),
            asked: n(8),
            visited: n(9),
            disagreed: n(10),
            decoded: n(11),
        }
    }

    #[test]
    fn stats_add_up_one_by_one() {
        let mut sum = stats(1);
        sum += stats(10);
        assert_eq!(sum, stats(11));
    }
}
