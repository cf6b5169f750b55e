//! The time that a script may take.
//!
//! A write cannot be undone, so a stopped script may leave its keys inconsistent. Only runaway scripts should be
//! stopped: the timeout counts CPU time, which excludes a pause of the process, and begins anew while the script writes.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::system::{allocated, thread_time};

/// The maximum number of timeouts for a script that writes in each.
const MAX_PERIODS: u32 = 10;
/// The growth of the heap after which a script gets no further one. All its writes stay in memory until it ends.
const MAX_GROWTH_BYTES: u64 = 512 << 20;
/// The same for a script that moves values. They are in Lua, in two entries of the log, and in their new key.
const MAX_MOVING_BYTES: u64 = 3 * MAX_GROWTH_BYTES;

/// The time after which the CPU time begins to count. Most scripts end earlier, and need no system call.
const UNCOUNTED: Duration = Duration::from_millis(1);

/// The interpreter and the commands of a script share it.
#[derive(Clone)]
pub(crate) struct Deadline(Rc<RefCell<Period>>);

struct Period {
    number: u32,
    timeout: Duration,
    /// The CPU time of the thread at which the period ends, once it counts.
    end: Option<Duration>,
    /// The earliest moment of that. Reading the CPU time takes a system call.
    earliest: Instant,
    has_written: bool,
    is_moving: bool,
    /// The allocated bytes at the beginning.
    bytes: u64,
}

impl Period {
    /// Returns the allocated bytes from which on no further period begins.
    fn max_bytes(&self) -> u64 {
        self.bytes + if self.is_moving { MAX_MOVING_BYTES } else { MAX_GROWTH_BYTES }
    }
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Deadline(Rc::new(RefCell::new(Period {
            number: 1,
            timeout,
            end: None,
            earliest: Instant::now() + UNCOUNTED,
            has_written: false,
            is_moving: false,
            bytes: allocated(),
        })))
    }

    pub(crate) fn record_write(&self, is_move: bool) {
        let mut period = self.0.borrow_mut();
        period.has_written = true;
        period.is_moving |= is_move;
    }

    /// Stops the script now. Unlike an error, it cannot catch that.
    pub(crate) fn expire(&self) {
        let mut period = self.0.borrow_mut();
        (period.end, period.earliest, period.has_written) = (Some(Duration::ZERO), Instant::now(), false);
    }

    pub(crate) fn is_moving(&self) -> bool {
        self.0.borrow().is_moving
    }

    pub(crate) fn is_past(&self) -> bool {
        let (mut period, now) = (self.0.borrow_mut(), Instant::now());
        if now < period.earliest {
            return false;
        }
        let (spent, timeout) = (thread_time(), period.timeout);
        let left = period.end.get_or_insert(spent + timeout).saturating_sub(spent);
        if !left.is_zero() {
            period.earliest = now + left;
        } else if period.has_written && period.number < MAX_PERIODS && allocated() < period.max_bytes() {
            (period.number, period.has_written) = (period.number + 1, false);
            (period.end, period.earliest) = (Some(spent + timeout), now + timeout);
        }
        period.earliest <= now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(10);

    #[cfg(unix)]
    #[test]
    fn a_pause_of_the_process_does_not_count() {
        let deadline = Deadline::after(TIMEOUT);
        std::thread::sleep(3 * TIMEOUT);
        assert!(!deadline.is_past());
    }

    #[test]
    fn each_period_with_a_write_is_followed_by_another_one_up_to_a_limit() {
        for (writing, periods) in [(0, 1), (2, 3), (u32::MAX, MAX_PERIODS)] {
            let deadline = Deadline::after(TIMEOUT);
            while !deadline.is_past() {
                if deadline.0.borrow().number <= writing {
                    deadline.record_write(false);
                }
            }
            assert_eq!(deadline.0.borrow().number, periods);
        }
    }
}
