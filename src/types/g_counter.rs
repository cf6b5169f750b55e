//! The counter that only goes up.
//!
//! ```text
//! shares   A: 2   B: 3      reads 5
//! ```
//!
//! A replica raises only its own share, and a merge takes the greater ones.

use alloc::collections::BTreeMap;
use core::fmt;

use crate::causality::ReplicaId;
use crate::kernel::{Data, Edit, EditContext, Editable, KeptPart, Partial, Plain, Versioned};
use crate::lattice::{Crdt, Lattice, join_counts};

/// A counter that only goes up.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `increment(m)` | `increment(n)` | `m + n` more |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `increment(n)`.
///
/// # Example
///
/// ```
/// use rejoin::{GCounter, Replica};
///
/// let mut a = Replica::<GCounter>::new();
/// let mut b = Replica::<GCounter>::new();
/// let from_a = a.try_edit(|likes| likes.increment(2))?.delta;
/// let from_b = b.try_edit(|likes| likes.increment(3))?.delta;
///
/// a.apply(from_b.clone());
/// a.apply(from_b); // twice is once
/// b.apply(from_a);
/// assert_eq!(a.get(), 5);
/// assert_eq!(a.state(), b.state());
/// # Ok::<(), rejoin::EditError<rejoin::Overflow>>(())
/// ```
///
/// # Cost
///
/// 24 bytes for each replica that ever counted. Incrementing is `O(log r)`, and reading `O(r)`. The
/// delta is one entry.
///
/// # Not for
///
/// Counts that go down: use a [`PnCounter`](crate::PnCounter). Counts that are reset or removed:
/// use a [`Counter`](crate::Counter). Unique numbers: two replicas may read the same count.
///
/// # Where it comes from
///
/// The G-Counter of Shapiro et al. (2011). It reads as `u128`, which no sum of `u64` shares
/// overflows.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct GCounter {
    /// The count of each replica; never 0.
    pub(crate) shares: BTreeMap<ReplicaId, u64>,
}

impl GCounter {
    /// Creates a counter at 0.
    pub fn new() -> Self {
        GCounter::default()
    }

    /// Returns the count. `O(r)`.
    pub fn get(&self) -> u128 {
        // The shares fit 64 bits, and their sum may not.
        self.shares.values().map(|n| u128::from(*n)).sum()
    }

    /// Returns the share of `replica`.
    pub fn share(&self, replica: ReplicaId) -> u64 {
        self.shares.get(&replica).copied().unwrap_or(0)
    }

    /// Adds `n` for `replica`, and returns the delta.
    ///
    /// A [`Replica`](crate::Replica) does this under its own id. No two programs may count under
    /// one id.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the share of the replica would exceed `u64::MAX`; nothing has changed.
    pub fn increment(&mut self, replica: ReplicaId, n: u64) -> Result<Self, Overflow> {
        // The delta has the new share and not `n`, so applying it twice counts once. No entry is
        // ever 0, so that equal counters are equal maps.
        let mut delta = GCounter::new();
        if n > 0 {
            let share = self.share(replica).checked_add(n).ok_or(Overflow)?;
            self.shares.insert(replica, share);
            delta.shares.insert(replica, share);
        }
        Ok(delta)
    }
}

/// The share of a replica would exceed `u64::MAX`. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overflow;

impl fmt::Display for Overflow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the replica's share of the counter would exceed 64 bits; nothing was counted")
    }
}

impl core::error::Error for Overflow {}

impl Edit<'_, GCounter> {
    /// Adds `n`.
    ///
    /// # Errors
    ///
    /// [`Overflow`] if the share of this replica would exceed `u64::MAX`; nothing has changed.
    pub fn increment(&mut self, n: u64) -> Result<(), Overflow> {
        let replica = self.cx.replica();
        // Only the first write of the transaction is noted: an undo leads back to the share before
        // all.
        self.change.before().get_or_insert((replica, self.state.share(replica)));
        let delta = self.state.increment(replica, n)?;
        self.change.join(delta);
        Ok(())
    }
}

impl Editable for GCounter {
    type Change = KeptPart<Self>;
    type Edit<'a> = Edit<'a, Self>;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl Partial for GCounter {
    /// The share of the replica that writes.
    type Part = Option<(ReplicaId, u64)>;

    fn put_back(&mut self, part: Self::Part) {
        match part {
            // There was no entry before the transaction.
            Some((replica, 0)) => drop(self.shares.remove(&replica)),
            Some((replica, share)) => drop(self.shares.insert(replica, share)),
            None => {}
        }
    }
}

impl Plain for GCounter {}

impl Data for GCounter {
    type State = Versioned<Self>;
}

impl Lattice for GCounter {
    fn join(&mut self, other: Self) -> bool {
        join_counts(&mut self.shares, other.shares)
    }
}

impl Crdt for GCounter {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl fmt::Debug for GCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("GCounter").field(&self.shares).finish()
    }
}

#[cfg(feature = "serde")]
impl serde::Serialize for GCounter {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::sorted::pairs::serialize(&self.shares, serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for GCounter {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let shares = crate::sorted::pairs::deserialize_each(deserializer, |share: u64| {
            // Equal counters have one encoded form.
            if share == 0 { Err("a share is empty") } else { Ok(share) }
        })?;
        Ok(GCounter { shares: shares.into_iter().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ReplicaId = ReplicaId::from_u128(1);
    const B: ReplicaId = ReplicaId::from_u128(2);

    #[test]
    fn a_full_share_refuses_more_and_the_count_may_exceed_64_bits() {
        let mut counter = GCounter::new();
        counter.increment(A, u64::MAX - 1).unwrap();
        counter.increment(A, 1).unwrap();
        assert_eq!(counter.increment(A, 1), Err(Overflow));
        assert_eq!(counter.increment(A, 0), Ok(GCounter::new()));
        counter.increment(B, u64::MAX).unwrap();
        assert_eq!(counter.get(), 2 * u128::from(u64::MAX));
    }
}
