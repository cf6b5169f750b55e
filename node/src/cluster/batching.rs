//! A busy node sends its writes once in a millisecond. A frame for each iteration of the event loop takes
//! more time on both nodes than its few writes.

/// The number of events for each millisecond from which on those of the next one are sent together.
const MIN_EVENTS: u64 = 8;
/// The size of a batch from which on waiting gains nothing.
const MAX_BYTES: u64 = 64 << 10;

/// The totals of the log.
#[derive(Clone, Copy, Default)]
pub(super) struct Logged {
    pub(super) events: u64,
    pub(super) bytes: u64,
}

#[derive(Default)]
pub(super) struct Batching {
    /// The present millisecond, and the log at its first iteration.
    now: u64,
    at_start: Logged,
    /// True if the time before it had many events.
    is_busy: bool,
    /// True if the links were passed over since their last turn.
    is_holding: bool,
}

impl Batching {
    /// Returns true if the links should skip this iteration. They never do if something waits for their frames.
    pub(super) fn hold(&mut self, now: u64, logged: Logged, is_awaited: bool) -> bool {
        let is_first = now != self.now;
        if is_first {
            self.is_busy = logged.events >= self.at_start.events + MIN_EVENTS * now.abs_diff(self.now);
            (self.now, self.at_start) = (now, logged);
        }
        let is_small = logged.bytes < self.at_start.bytes + MAX_BYTES;
        self.is_holding = self.is_busy && is_small && !is_first && !is_awaited;
        self.is_holding
    }

    /// Returns the monotonic time of the next turn, while the links wait for it.
    pub(super) fn timeout(&self) -> Option<u64> {
        self.is_holding.then_some(self.now + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of iterations in which the links may send, in ten milliseconds with a write in each iteration.
    fn turns(writes_per_milli: u64, bytes: u64, is_awaited: bool) -> usize {
        let mut batching = Batching::default();
        let mut is_sent = |events: u64| {
            let now = events / writes_per_milli;
            let is_held = batching.hold(now, Logged { events, bytes: events * bytes }, is_awaited);
            assert_eq!(batching.timeout(), is_held.then_some(now + 1));
            !is_held
        };
        (0..10 * writes_per_milli).filter(|events| is_sent(*events)).count()
    }

    #[test]
    fn only_many_small_writes_that_nothing_waits_for_are_batched() {
        assert_eq!(turns(100, 50, false), 100 + 9);
        assert_eq!(
            [turns(7, 50, false), turns(100, 50, true), turns(100, 100_000, false)],
            [70, 1_000, 1_000]
        );
    }
}
