//! The time that a script may take.
//!
//! A write cannot be undone, so a stopped script may leave its keys inconsistent. Only runaway scripts should be
//! stopped: the timeout counts CPU time, which excludes a pause of the process, and begins anew while the script writes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::system::thread_time;

/// The maximum number of timeouts for a script that writes in each.
const MAX_PERIODS: u32 = 10;

/// The interpreter and the commands of a script share it.
#[derive(Clone)]
pub(crate) struct Deadline(Arc<Mutex<Period>>);

struct Period {
    number: u32,
    timeout: Duration,
    /// The CPU time of the thread at which the period ends.
    end: Duration,
    /// The earliest moment of that. Reading the CPU time takes a system call.
    earliest: Instant,
    has_written: bool,
}

impl Period {
    fn begin(number: u32, timeout: Duration) -> Self {
        Period {
            number,
            timeout,
            end: thread_time() + timeout,
            earliest: Instant::now() + timeout,
            has_written: false,
        }
    }
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        Deadline(Arc::new(Mutex::new(Period::begin(1, timeout))))
    }

    pub(crate) fn record_write(&self) {
        self.period().has_written = true;
    }

    pub(crate) fn is_past(&self) -> bool {
        let (mut period, now) = (self.period(), Instant::now());
        if now < period.earliest {
            return false;
        }
        let left = period.end.saturating_sub(thread_time());
        if !left.is_zero() {
            period.earliest = now + left;
        } else if period.has_written && period.number < MAX_PERIODS {
            *period = Period::begin(period.number + 1, period.timeout);
        }
        period.earliest <= now
    }

    fn period(&self) -> MutexGuard<'_, Period> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
                if deadline.period().number <= writing {
                    deadline.record_write();
                }
            }
            assert_eq!(deadline.period().number, periods);
        }
    }
}
