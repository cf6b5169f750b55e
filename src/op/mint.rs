//! The source of the dots of one replica.

use crate::causality::{Dot, ReplicaId};

/// The only source of the dots of one replica.
///
/// Use it for op-based types that number their own operations, such as [`OpSet`](crate::op::OpSet). It
/// is not `Clone`, because no dot may be used twice. Types in a [`Causal`](crate::Causal) do not
/// need one: they take dots from the version of their root.
///
/// ```
/// use rejoin::{ReplicaId, op::Mint};
///
/// let mut mint = Mint::new(ReplicaId::from_u128(1));
/// assert_eq!(mint.mint().counter(), 1);
/// assert_eq!(mint.mint().counter(), 2);
/// ```
#[derive(Debug)]
pub struct Mint {
    replica: ReplicaId,
    /// The counter of the last dot; 0 before the first.
    last: u64,
}

impl Mint {
    /// Creates the source of the dots of `replica`. There must be no other one.
    pub fn new(replica: ReplicaId) -> Self {
        Mint { replica, last: 0 }
    }

    /// Continues after `last`, after a restart from durable storage. `last` must have been durable
    /// before its operation was sent.
    ///
    /// ```
    /// use rejoin::{ReplicaId, op::Mint};
    ///
    /// let last = Mint::new(ReplicaId::from_u128(1)).mint();
    /// assert_eq!(Mint::resume(last).mint().counter(), 2);
    /// ```
    pub fn resume(last: Dot) -> Self {
        Mint { replica: last.replica(), last: last.counter() }
    }

    /// Returns the replica of the dots.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns the counter of the last dot; 0 before the first.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Returns the next dot.
    ///
    /// # Panics
    ///
    /// If all 2⁴⁴ − 1 dots are used up, which takes half a year at a million a second.
    pub fn mint(&mut self) -> Dot {
        // `last` belongs to a valid dot, so the sum does not overflow.
        let dot = Dot::new(self.replica, self.last + 1)
            .expect("this replica has used all its dots: continue under a new replica id");
        self.last = dot.counter();
        dot
    }
}
