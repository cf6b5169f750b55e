//! The ids of the entries of a stream.
//!
//! ```text
//! one node alone   1700000000000-0              1700000000000-1
//! one of several   1700000000000-482915730064   1700000000000-1482915730064   12 digits of the node's id
//! ```

use std::cmp::Ordering;
use std::fmt;

use rejoin::element;

use crate::keyspace::members::NodeId;

/// The number of different endings that nodes give their sequence numbers.
const ENDINGS: u64 = 1_000_000_000_000;

element! {
    /// A time in milliseconds since the Unix epoch, and a sequence number.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub(crate) struct Id {
        pub(crate) ms: u64,
        pub(crate) seq: u64,
    }
}

impl Id {
    pub(crate) const MIN: Id = Id { ms: 0, seq: 0 };
    pub(crate) const MAX: Id = Id { ms: u64::MAX, seq: u64::MAX };

    /// Returns the least id after this one that a node may generate in a millisecond. A node that is
    /// alone passes `None`, and may use every sequence number.
    pub(crate) fn next_in(self, ms: u64, node: Option<NodeId>) -> Option<Id> {
        let (step, ending) = node.map_or((1, 0), |node| (ENDINGS, node.0 % ENDINGS));
        let least = match ms.cmp(&self.ms) {
            Ordering::Less => return None,
            Ordering::Equal => self.seq.checked_add(1)?,
            Ordering::Greater => 0,
        };
        Some(Id {
            ms,
            seq: least.saturating_sub(ending).div_ceil(step).checked_mul(step)?.checked_add(ending)?,
        })
    }

    /// Does the same for the earliest possible millisecond from `now` on.
    pub(crate) fn next_from(self, now: u64, node: Option<NodeId>) -> Option<Id> {
        self.next_in(now.max(self.ms), node).or_else(|| self.next_in(self.ms.checked_add(1)?, node))
    }
}

impl From<Id> for u128 {
    fn from(id: Id) -> Self {
        u128::from(id.ms) << 64 | u128::from(id.seq)
    }
}

impl From<u128> for Id {
    fn from(bits: u128) -> Self {
        Id { ms: (bits >> 64) as u64, seq: bits as u64 }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_generate_different_ids_after_any_id() {
        let nodes = [None, Some(NodeId(5)), Some(NodeId(3 * ENDINGS + 7))];
        for (seq, now, expected) in [
            (0, 10, ["10-0", "10-5", "10-7"]),
            (5, 9, ["9-6", "9-1000000000005", "9-7"]),
            (7, 1, ["9-8", "9-1000000000005", "9-1000000000007"]),
            (u64::MAX - 1, 9, ["9-18446744073709551615", "10-5", "10-7"]),
        ] {
            assert_eq!(
                nodes.map(|node| Id { ms: 9, seq }.next_from(now, node).unwrap().to_string()),
                expected
            );
        }
        assert_eq!(nodes.map(|node| Id::MAX.next_from(1, node)), [None; 3]);
    }
}
