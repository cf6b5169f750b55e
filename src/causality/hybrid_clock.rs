//! The clock that assigns timestamps to writes.

use core::fmt;

use super::Ticks;
use crate::causality::{ReplicaId, Stamp};

/// A hybrid logical clock: close to the wall clock, and never behind a stamp that it has returned
/// or observed.
///
/// The clock reads no system clock: the time, in milliseconds since the Unix epoch, is an argument.
/// Every stamp is greater than the one before it, even if the wall clock stands still or runs
/// backwards.
///
/// ```
/// use rejoin::{HybridClock, ReplicaId};
///
/// let mut a = HybridClock::new(ReplicaId::from_u128(1));
/// let mut b = HybridClock::new(ReplicaId::from_u128(2));
///
/// let sent = a.tick(1_000_000).unwrap();
/// b.observe(sent, 999_000).unwrap(); // b's wall clock is a second slow
/// let answer = b.tick(999_000).unwrap();
/// assert!(answer > sent);
/// ```
///
/// # Bounds
///
/// *Drift*: [`observe`](Self::observe) ignores stamps that are ahead of the wall clock by more than
/// [`max_drift`](Self::max_drift) (one minute by default), so a replica with a broken clock cannot
/// drag all the others into the future. Types do not refuse the stamp itself: see
/// [`Latest`](crate::Latest).
///
/// *Unit*: a time after the [year 9999](Ticks::LAST_MILLIS) is not in milliseconds, and is refused.
///
/// *Restart*: store [`last`](Self::last) with the data and continue with [`resume`](Self::resume).
/// A new clock under a new replica id needs nothing.
///
/// # Where it comes from
///
/// Kulkarni, Demirbas et al., *Logical Physical Clocks* (2014). Here time and count are one number,
/// so the count carries into the time instead of overflowing.
#[derive(Debug)]
pub struct HybridClock {
    replica: ReplicaId,
    last: Ticks,
    /// The greatest time that was returned for a floor that the clock did not follow.
    beyond: Ticks,
    max_drift: u64,
}

impl HybridClock {
    /// Creates a clock that has returned no time yet.
    pub fn new(replica: ReplicaId) -> Self {
        HybridClock { replica, last: Ticks::default(), beyond: Ticks::default(), max_drift: 60_000 }
    }

    /// Creates a clock that continues after `last`, the [`last`](Self::last) time of its
    /// predecessor.
    pub fn resume(replica: ReplicaId, last: Ticks) -> Self {
        HybridClock { last, ..HybridClock::new(replica) }
    }

    /// Returns a copy of the clock for a transaction, which gives it back.
    pub(crate) fn duplicate(&self) -> Self {
        HybridClock { ..*self }
    }

    /// Sets the number of milliseconds by which a stamp may be ahead of the wall clock to be
    /// followed.
    pub fn with_max_drift(mut self, millis: u64) -> Self {
        self.max_drift = millis;
        self
    }

    /// Returns the number of milliseconds by which a stamp may be ahead of the wall clock to be
    /// followed.
    pub fn max_drift(&self) -> u64 {
        self.max_drift
    }

    /// Returns the replica of the clock.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns the last time that was returned or followed. Store it to survive a restart.
    pub fn last(&self) -> Ticks {
        self.last
    }

    /// Returns a stamp for now, greater than every stamp returned or followed before.
    ///
    /// # Errors
    ///
    /// [`ClockError::NotMillis`] if `now` is not in milliseconds; [`ClockError::Exhausted`] if no
    /// greater stamp exists. The clock is unchanged.
    pub fn tick(&mut self, now: u64) -> Result<Stamp, ClockError> {
        self.last = self.next(now)?;
        Ok(Stamp::new(self.last, self.replica))
    }

    /// Returns a stamp for now that is also greater than `floor`, however far ahead that is.
    ///
    /// The clock itself follows `floor` only within its drift bound, so replacing a value from the
    /// far future does not move the clock there: [`last`](Self::last) stays as it was. Two returned
    /// stamps differ, unless one of the floors is after the year 9999.
    ///
    /// # Errors
    ///
    /// As [`tick`](Self::tick); the clock is unchanged.
    pub fn tick_above(&mut self, floor: Stamp, now: u64) -> Result<Stamp, ClockError> {
        match self.observe(floor, now) {
            Ok(()) => return self.tick(now),
            // The write must win over its floor regardless, without moving the clock there.
            Err(ClockError::Drift { .. }) => {}
            Err(error) => return Err(error),
        }
        if floor.millis() > Ticks::LAST_MILLIS {
            // No clock shows such a time: the stamp is forged, or was written over a forged one.
            // `beyond` must not follow it, or one forged stamp would move writes of other values
            // there, too.
            let above = floor.time().next().ok_or(ClockError::Exhausted)?;
            return Ok(Stamp::new(above, self.replica));
        }
        // Two writes over the same value from the far future must not get the same stamp.
        self.beyond = self.beyond.max(floor.time()).next().ok_or(ClockError::Exhausted)?;
        Ok(Stamp::new(self.beyond, self.replica))
    }

    /// Follows a stamp from another replica: later stamps of this clock will be greater.
    ///
    /// # Errors
    ///
    /// [`ClockError::Drift`] if the stamp is too far ahead of `now`, or after the [year
    /// 9999](Ticks::LAST_MILLIS); [`ClockError::NotMillis`] if `now` is not in milliseconds. The
    /// clock is unchanged.
    pub fn observe(&mut self, stamp: Stamp, now: u64) -> Result<(), ClockError> {
        check(now)?;
        let ahead = stamp.millis().saturating_sub(now);
        let is_far = ahead > self.max_drift || stamp.millis() > Ticks::LAST_MILLIS;
        // A stamp up to `last` does not move the clock, however far ahead it is.
        if is_far && stamp.time() > self.last {
            return Err(ClockError::Drift { ahead });
        }
        self.last = self.last.max(stamp.time());
        Ok(())
    }

    fn next(&self, now: u64) -> Result<Ticks, ClockError> {
        check(now)?;
        let after = self.last.next().ok_or(ClockError::Exhausted)?;
        Ok(Ticks::at_millis(now).max(after))
    }
}

/// Refuses a time in another unit.
fn check(now: u64) -> Result<(), ClockError> {
    if now > Ticks::LAST_MILLIS { Err(ClockError::NotMillis) } else { Ok(()) }
}

/// The reason why a [`HybridClock`] returned no stamp, or did not follow one. The clock is
/// unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClockError {
    /// The stamp is further in the future than the clock's drift bound.
    #[non_exhaustive]
    Drift {
        /// The number of milliseconds by which it is ahead of the wall clock.
        ahead: u64,
    },
    /// No greater stamp exists.
    Exhausted,
    /// The time is after the [year 9999](Ticks::LAST_MILLIS), so it is not in milliseconds since
    /// the Unix epoch.
    NotMillis,
}

impl fmt::Display for ClockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ClockError::Drift { ahead } => {
                write!(f, "the stamp is {ahead} ms ahead of this clock, which does not follow it")
            }
            ClockError::Exhausted => f.write_str("there is no greater stamp; nothing was written"),
            ClockError::NotMillis => f.write_str("the time is not in milliseconds since the Unix epoch"),
        }
    }
}

impl core::error::Error for ClockError {}

#[cfg(test)]
mod tests {
    use core::assert_matches;

    use super::*;

    fn clock() -> HybridClock {
        HybridClock::new(ReplicaId::from_u128(1))
    }

    #[test]
    fn a_millisecond_never_runs_out() {
        let mut clock = clock();
        let mut last = clock.tick(5).unwrap();
        for _ in 0..200_000 {
            let next = clock.tick(5).unwrap();
            assert!(next > last);
            last = next;
        }
        assert_eq!(last.millis(), 5 + 200_000 / 65_536);
    }

    #[test]
    fn a_wall_clock_that_goes_back_is_ignored() {
        let mut clock = clock();
        let late = clock.tick(1_000).unwrap();
        assert!(clock.tick(10).unwrap() > late);
    }

    #[test]
    fn the_far_future_is_not_followed_but_can_be_replaced() {
        let mut clock = clock();
        let far = Stamp::new(Ticks::at_millis(1 << 44), ReplicaId::from_u128(9));
        assert_matches!(clock.observe(far, 1_000), Err(ClockError::Drift { .. }));
        assert!(clock.tick_above(far, 1_000).unwrap() > far);
        assert_eq!(clock.tick(1_001).unwrap().millis(), 1_001);
    }

    #[test]
    fn a_clock_that_is_far_ahead_itself_follows_its_own_last_stamp() {
        let mut clock = HybridClock::resume(ReplicaId::from_u128(1), Ticks::at_millis(1 << 44));
        let own = clock.tick(1_000).unwrap();
        clock.observe(own, 1_000).unwrap();
        let above = clock.tick_above(own, 1_000).unwrap();
        assert!(above > own && clock.tick(1_000).unwrap() > above, "each stamp is returned once");
    }

    #[test]
    fn a_near_future_is_followed() {
        let mut clock = clock().with_max_drift(10);
        let near = Stamp::new(Ticks::at_millis(1_010), ReplicaId::from_u128(9));
        clock.observe(near, 1_000).unwrap();
        assert!(clock.tick(1_000).unwrap() > near);
    }

    #[test]
    fn stamps_above_the_far_future_are_unique() {
        let mut clock = clock();
        let far = |millis| Stamp::new(Ticks::at_millis(millis), ReplicaId::from_u128(9));
        let floors = [1 << 44, 1 << 44, 1 << 43, 1 << 45, 1 << 44, 1 << 43].map(far);
        let mut stamps = floors.map(|floor| clock.tick_above(floor, 1_000).unwrap());
        assert!(stamps.iter().zip(&floors).all(|(stamp, floor)| stamp > floor));
        stamps.sort_unstable();
        assert!(stamps.array_windows().all(|[a, b]| a < b), "{stamps:?}");
        assert_eq!(clock.last(), Ticks::default());
        // A forged stamp at the greatest time does not move other writes there.
        let end = Stamp::new(Ticks::new(u64::MAX - 2).unwrap(), ReplicaId::from_u128(9));
        assert_eq!(clock.tick_above(end, 0).unwrap().time(), Ticks::MAX);
        assert_eq!(clock.tick_above(far(1 << 44), 1_000).unwrap().millis(), 1 << 45);
    }

    #[test]
    fn a_time_in_another_unit_is_refused_and_changes_nothing() {
        let mut clock = clock();
        let stamp = clock.tick(5).unwrap();
        let micros = 1_800_000_000_000_000;
        for now in [Ticks::LAST_MILLIS + 1, micros, 1_000 * micros, u64::MAX] {
            assert_eq!(clock.tick(now), Err(ClockError::NotMillis));
            assert_eq!(clock.tick_above(stamp, now), Err(ClockError::NotMillis));
            assert_eq!(clock.observe(stamp, now), Err(ClockError::NotMillis));
        }
        assert_eq!(clock.last(), stamp.time());
        assert_eq!(clock.tick(Ticks::LAST_MILLIS).unwrap().millis(), Ticks::LAST_MILLIS);
    }

    #[test]
    fn no_drift_bound_lets_a_clock_reach_the_last_stamp() {
        let mut clock = clock().with_max_drift(u64::MAX);
        let last = Stamp::new(Ticks::MAX, ReplicaId::from_u128(9));
        assert_matches!(clock.observe(last, 1_000), Err(ClockError::Drift { .. }));
        assert_eq!(clock.tick(1_000).unwrap().millis(), 1_000);
    }

    #[test]
    fn the_end_of_time_is_an_error_and_changes_nothing() {
        let mut clock = HybridClock::resume(ReplicaId::from_u128(1), Ticks::new(u64::MAX - 2).unwrap());
        assert_eq!(clock.tick(0).unwrap().time(), Ticks::MAX);
        assert_eq!(clock.tick(0), Err(ClockError::Exhausted));
        let greatest = Stamp::new(Ticks::MAX, ReplicaId::from_u128(9));
        assert_eq!(clock.tick_above(greatest, 0), Err(ClockError::Exhausted));
        assert_eq!(Ticks::new(u64::MAX), None);
    }

    #[test]
    fn a_resumed_clock_is_ahead_of_the_one_before() {
        let mut before = clock();
        let last = before.tick(77).unwrap();
        let mut after = HybridClock::resume(ReplicaId::from_u128(1), before.last());
        assert!(after.tick(3).unwrap() > last);
    }
}
