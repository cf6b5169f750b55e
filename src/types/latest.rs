//! The plain register in which the latest write wins: one value with its stamp.

use core::fmt;

use crate::causality::{ClockError, Stamp};
use crate::kernel::{Data, Edit, EditContext, Editable, Kept, Plain, Versioned};
use crate::lattice::{Crdt, Lattice};

/// A single value. Of concurrent writes, the latest wins, by clock.
///
/// This register stands alone and keeps nothing but its value. In records and maps use
/// [`LwwRegister`](crate::LwwRegister), which can be removed.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `set(x)` at 3 o'clock | `set(y)` at 4 o'clock | `y` |
/// | `set(x)` | `set(y)` under the same time | the write of the greater replica id |
/// | `set(x)` | `set(y)` under the same stamp, by mistake | the greater value |
///
/// A write that has *seen* another comes after it, whatever the clocks say. A stamp from the far
/// future is accepted, because refusing it would cut off its writer. The next write gets a stamp
/// above it, and the local clock does not follow it: see [`HybridClock`](crate::HybridClock). Only
/// a forged stamp, for the last moment of the year 10889, has none above it.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `set(value)`.
///
/// # Example
///
/// ```
/// use rejoin::{Latest, Replica};
///
/// let mut a = Replica::<Latest<&str>>::new();
/// let mut b = Replica::<Latest<&str>>::new();
/// let late = a.try_edit_at(4_000, |color| color.set("red"))?.delta;
/// let early = b.try_edit_at(3_000, |color| color.set("blue"))?.delta;
///
/// a.apply(early);
/// b.apply(late);
/// assert_eq!(a.get(), Some(&"red"));
/// assert_eq!(a.state(), b.state());
/// # Ok::<(), rejoin::EditError<rejoin::ClockError>>(())
/// ```
///
/// # Cost
///
/// 32 bytes and the value. It does not grow.
///
/// # Not for
///
/// Values of which none may be lost: use [`MvRegister`](crate::MvRegister).
///
/// # Where it comes from
///
/// Johnson and Thomas (1975), with the hybrid clocks of Kulkarni et al. (2014). Time, the whole
/// replica id and the value are compared in this order, so no tie remains.
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Latest<V> {
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "crate::lossless::serialize", bound(serialize = "V: serde::Serialize"))
    )]
    pub(crate) latest: Option<(Stamp, V)>,
}

impl<V> Latest<V> {
    /// Creates a register without a value.
    pub fn new() -> Self {
        Latest::default()
    }

    /// Creates a register with one write.
    pub fn written(stamp: Stamp, value: V) -> Self {
        Latest { latest: Some((stamp, value)) }
    }

    /// Returns the latest value.
    pub fn get(&self) -> Option<&V> {
        self.latest.as_ref().map(|(_, value)| value)
    }

    /// Returns the time and the replica of the latest write.
    pub fn stamp(&self) -> Option<Stamp> {
        self.latest.as_ref().map(|(stamp, _)| *stamp)
    }
}

impl<V: Ord + Clone> Edit<'_, Latest<V>> {
    /// Sets the value.
    ///
    /// # Errors
    ///
    /// [`ClockError::Exhausted`] if the present value has the greatest possible stamp, which no
    /// clock shows before the year 10889 but a hostile peer may send; nothing has changed.
    pub fn set(&mut self, value: V) -> Result<(), ClockError> {
        let stamp = self.cx.stamp_above(self.stamp())?;
        let copy = Latest::written(stamp, value.clone());
        // A later stamp wins whatever the values are.
        self.change.replace(self.state, Latest::written(stamp, value), copy);
        Ok(())
    }
}

impl<V: Ord + Clone> Editable for Latest<V> {
    type Change = Kept<Self>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        V: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<V: Ord + Clone> Plain for Latest<V> {}

impl<V: Ord + Clone + 'static> Data for Latest<V> {
    type State = Versioned<Self>;
}

impl<V> Default for Latest<V> {
    fn default() -> Self {
        Latest { latest: None }
    }
}

impl<V: Ord> Lattice for Latest<V> {
    fn join(&mut self, other: Self) -> bool {
        // `None` is less than any write. Stamps are compared first, and then the values, in case
        // two writes have the same stamp by mistake.
        let wins = other.latest > self.latest;
        if wins {
            *self = other;
        }
        wins
    }
}

impl<V: Ord> Crdt for Latest<V> {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl<V: fmt::Debug> fmt::Debug for Latest<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Latest").field(&self.latest).finish()
    }
}
