//! The counter that goes up and down.
//!
//! ```text
//! shares   A: +2 -0   B: +0 -5      reads -3
//! ```
//!
//! A merge could not determine whether 3 or 5 is the later count of a replica. So each replica has
//! two totals that only grow, and a merge takes the greater ones.

use alloc::collections::BTreeMap;
use core::fmt;

use crate::causality::ReplicaId;
use crate::kernel::{Data, Edit, EditContext, Editable, KeptPart, Partial, Plain, Versioned};
use crate::lattice::{Crdt, Lattice};
use crate::types::Overflow;

/// A counter that goes up and down.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `add(m)` | `add(n)` | `m + n` more |
/// | `add(m)` | `subtract(n)` | `m - n` more |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `add(n)`,
/// `subtract(n)`.
///
/// # Example
///
/// ```
/// use rejoin::{PnCounter, Replica};
///
/// let mut a = Replica::<PnCounter>::new();
/// let mut b = Replica::<PnCounter>::new();
/// let from_a = a.try_edit(|balance| balance.add(2))?.delta;
/// let from_b = b.try_edit(|balance| balance.subtract(5))?.delta;
///
/// a.apply(from_b);
/// b.apply(from_a);
/// assert_eq!(a.get(), -3);
/// assert_eq!(a.state(), b.state());
/// # Ok::<(), rejoin::EditError<rejoin::Overflow>>(())
/// ```
///
/// # Cost
///
/// 32 bytes for each replica that ever counted. Counting is `O(log r)`, and reading `O(r)`. The
/// delta is one entry.
///
/// # Not for
///
/// Stock that must not fall below zero: use [`BoundedCounter`](crate::BoundedCounter). Counts that
/// are reset or removed: use [`Counter`](crate::Counter).
///
/// # Where it comes from
///
/// The PN-Counter of Shapiro et al. (2011). It reads as `i128`, which no sum of shares overflows.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct PnCounter {
    /// The totals that each replica has added and subtracted; not both 0.
    pub(crate) shares: BTreeMap<ReplicaId, (u64, u64)>,
}

impl PnCounter {
    /// Creates a counter at 0.
    pub fn new() -> Self {
        PnCounter::default()
    }

    /// Returns the count. `O(r)`.
    pub fn get(&self) -> i128 {
        // The totals fit 64 bits, and their difference may not.
        self.shares.values().map(|(added, subtracted)| i128::from(*added) - i128::from(*subtracted)).sum()
    }

    /// Returns the totals that `replica` has added and subtracted.
    pub fn share(&self, replica: ReplicaId) -> (u64, u64) {
        self.shares.get(&replica).copied().unwrap_or_default()
    }

    /// Adds `n` for `replica`, and returns the delta.
    ///
    /// A [`Replica`](crate::Replica) does this under its own id. No two programs may count under
    /// one id.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the total that the replica has added would exceed `u64::MAX`; nothing has
    /// changed.
    pub fn add(&mut self, replica: ReplicaId, n: u64) -> Result<Self, Overflow> {
        let (added, subtracted) = self.share(replica);
        Ok(self.set(replica, (added.checked_add(n).ok_or(Overflow)?, subtracted), n))
    }

    /// Subtracts `n` for `replica`, and returns the delta.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the total that the replica has subtracted would exceed `u64::MAX`; nothing
    /// has changed.
    pub fn subtract(&mut self, replica: ReplicaId, n: u64) -> Result<Self, Overflow> {
        let (added, subtracted) = self.share(replica);
        Ok(self.set(replica, (added, subtracted.checked_add(n).ok_or(Overflow)?), n))
    }

    /// Sets the share of `replica` after a change by `n`, and returns the delta.
    fn set(&mut self, replica: ReplicaId, share: (u64, u64), n: u64) -> Self {
        let mut delta = PnCounter::new();
        if n > 0 {
            // The delta has the new totals and not `n`, so applying it twice counts once.
            self.shares.insert(replica, share);
            delta.shares.insert(replica, share);
        }
        delta
    }
}

impl Edit<'_, PnCounter> {
    /// Adds `n`.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the total that this replica has added would exceed `u64::MAX`; nothing has
    /// changed.
    pub fn add(&mut self, n: u64) -> Result<(), Overflow> {
        let replica = self.cx.replica();
        // Only the first write of the transaction is noted: an undo leads back to the share before
        // all.
        self.change.before().get_or_insert((replica, self.state.share(replica)));
        let delta = self.state.add(replica, n)?;
        self.change.join(delta);
        Ok(())
    }

    /// Subtracts `n`.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the total that this replica has subtracted would exceed `u64::MAX`; nothing
    /// has changed.
    pub fn subtract(&mut self, n: u64) -> Result<(), Overflow> {
        let replica = self.cx.replica();
        self.change.before().get_or_insert((replica, self.state.share(replica)));
        let delta = self.state.subtract(replica, n)?;
        self.change.join(delta);
        Ok(())
    }
}

impl Editable for PnCounter {
    type Change = KeptPart<Self>;
    type Edit<'a> = Edit<'a, Self>;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl Partial for PnCounter {
    /// The share of the replica that writes.
    type Part = Option<(ReplicaId, (u64, u64))>;

    fn put_back(&mut self, part: Self::Part) {
        match part {
            // There was no entry before the transaction.
            Some((replica, (0, 0))) => drop(self.shares.remove(&replica)),
            Some((replica, share)) => drop(self.shares.insert(replica, share)),
            None => {}
        }
    }
}

impl Plain for PnCounter {}

impl Data for PnCounter {
    type State = Versioned<Self>;
}

impl Lattice for PnCounter {
    fn join(&mut self, other: Self) -> bool {
        other.shares.into_iter().fold(false, |grew, (replica, theirs)| {
            let mine = self.shares.entry(replica).or_insert((0, 0));
            let both = (mine.0.max(theirs.0), mine.1.max(theirs.1));
            let is_greater = both != *mine;
            *mine = both;
            is_greater | grew
        })
    }
}

impl Crdt for PnCounter {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl fmt::Debug for PnCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PnCounter").field(&self.shares).finish()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for PnCounter {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::sorted::pairs::serialize(&self.shares, serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for PnCounter {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let shares = crate::sorted::pairs::deserialize_each(deserializer, |share: (u64, u64)| {
            // Equal counters have one encoded form.
            if share == (0, 0) { Err("a share is empty") } else { Ok(share) }
        })?;
        Ok(PnCounter { shares: shares.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_totals_refuse_more_and_the_count_may_exceed_64_bits() {
        let (a, b) = (ReplicaId::from_u128(1), ReplicaId::from_u128(2));
        let mut counter = PnCounter::new();
        counter.subtract(a, u64::MAX).unwrap();
        counter.subtract(b, u64::MAX).unwrap();
        assert_eq!(counter.subtract(a, 1), Err(Overflow));
        assert_eq!(counter.get(), -2 * i128::from(u64::MAX));
        counter.add(a, u64::MAX).unwrap();
        assert_eq!(counter.add(a, 1), Err(Overflow));
        assert_eq!(counter.get(), -i128::from(u64::MAX));
    }
}
