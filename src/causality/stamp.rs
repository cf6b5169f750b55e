//! Times that replicas compare to find the latest write.

use core::fmt;

use crate::causality::ReplicaId;

/// A time and a replica, as returned by a [`HybridClock`](crate::HybridClock).
///
/// Stamps are totally ordered, by time and then by the whole replica id, so two replicas always
/// agree which of two stamps is greater. Time is in milliseconds since the Unix epoch, with a
/// 16-bit fraction that counts the stamps within a millisecond. After 65,536 stamps the next ones
/// borrow from the following millisecond.
///
/// Clocks accept no time after the [year 9999](Ticks::LAST_MILLIS). The later times, some 10¹⁸ of
/// them, are for writes that replace a value with a wrong time: such a write gets the next tick.
///
/// ```
/// use rejoin::causality::Ticks;
/// use rejoin::{ReplicaId, Stamp};
///
/// let (a, b) = (ReplicaId::from_u128(1), ReplicaId::from_u128(2));
/// let time = Ticks::at_millis(1_700_000_000_000);
/// assert!(Stamp::new(time, a) < Stamp::new(time, b)); // the time is equal, so the ids decide
/// assert!(Stamp::new(time, b) < Stamp::new(time.next().unwrap(), a));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    time: Ticks,
    replica: ReplicaId,
}

/// The time of a [`Stamp`]: milliseconds since the Unix epoch, times 2¹⁶, and a fraction.
///
/// In serde it is a pair of milliseconds and fraction, since neither is too large for JSON's
/// numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticks(u64);

impl Ticks {
    /// The greatest time.
    pub const MAX: Ticks = Ticks(u64::MAX - 1);

    /// The last millisecond that a wall clock may show, at the end of the year 9999. A greater
    /// number is a time in another unit, such as microseconds.
    pub const LAST_MILLIS: u64 = 253_402_300_799_999;

    const FRACTION_BITS: u32 = 16;

    /// Creates the time of a number of ticks; returns `None` beyond [`MAX`](Self::MAX).
    pub const fn new(ticks: u64) -> Option<Self> {
        if ticks > Self::MAX.0 { None } else { Some(Ticks(ticks)) }
    }

    /// Returns the first tick of a millisecond; for later ones, that of the [last
    /// one](Self::LAST_MILLIS).
    pub const fn at_millis(millis: u64) -> Self {
        let millis = if millis > Self::LAST_MILLIS { Self::LAST_MILLIS } else { millis };
        Ticks(millis << Self::FRACTION_BITS)
    }

    /// Returns the time at a fraction of a millisecond; `None` if it does not exist.
    pub(crate) const fn of_parts(millis: u64, fraction: u64) -> Option<Self> {
        // A longer fraction would reach into the milliseconds.
        let in_bounds = millis <= Self::MAX.millis() && fraction >> Self::FRACTION_BITS == 0;
        if in_bounds { Self::new(millis << Self::FRACTION_BITS | fraction) } else { None }
    }

    /// Returns the number of ticks.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn millis(self) -> u64 {
        self.0 >> Self::FRACTION_BITS
    }

    /// Returns the number of ticks since the start of the millisecond.
    pub const fn fraction(self) -> u64 {
        self.0 & ((1 << Self::FRACTION_BITS) - 1)
    }

    /// Returns the next tick; `None` after the greatest time.
    pub const fn next(self) -> Option<Self> {
        // `MAX` is less than `u64::MAX`, so this does not overflow.
        Self::new(self.0 + 1)
    }
}

impl Stamp {
    /// Creates the stamp of `replica` at `time`.
    pub const fn new(time: Ticks, replica: ReplicaId) -> Self {
        Stamp { time, replica }
    }

    /// Returns the time.
    pub const fn time(self) -> Ticks {
        self.time
    }

    /// Returns the time in milliseconds since the Unix epoch.
    pub const fn millis(self) -> u64 {
        self.time.millis()
    }

    /// Returns the replica.
    pub const fn replica(self) -> ReplicaId {
        self.replica
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}ms+{}@{}", self.time.millis(), self.time.fraction(), self.replica)
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Stamp {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.time, self.replica).serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Stamp {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <(Ticks, ReplicaId)>::deserialize(deserializer).map(|(time, replica)| Stamp { time, replica })
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for Ticks {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.millis(), self.fraction()).serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Ticks {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (millis, fraction) = <(u64, u64)>::deserialize(deserializer)?;
        Ticks::of_parts(millis, fraction)
            .ok_or_else(|| serde::de::Error::custom("the time of a stamp is out of bounds"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn milliseconds_beyond_the_last_are_the_last() {
        let last = Ticks::at_millis(Ticks::LAST_MILLIS);
        assert_eq!((last.millis(), last.fraction()), (Ticks::LAST_MILLIS, 0));
        for beyond in [Ticks::LAST_MILLIS + 1, Ticks::MAX.millis(), Ticks::MAX.millis() + 1, u64::MAX] {
            assert_eq!(Ticks::at_millis(beyond), last);
        }
        assert!(Ticks::MAX.get() - last.get() > 1 << 60, "room for writes that replace wrong times");
    }

    #[test]
    fn ticks_return_the_number_that_they_were_created_from() {
        for ticks in [0, 1, 65_535, 65_536, u64::MAX - 1] {
            assert_eq!(Ticks::new(ticks).map(Ticks::get), Some(ticks));
        }
    }
}
