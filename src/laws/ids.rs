//! The ids of the replicas in a history.

use core::fmt;

use crate::causality::ReplicaId;

/// The number of common bits of similar ids.
const ALIKE: [u32; 5] = [8, 16, 32, 64, 96];

/// Odd, so that multiples differ in their last bits, and without a pattern in its bits.
const SPREAD: u128 = 0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835;

/// The kind of ids that replicas have.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Ids {
    /// Small numbers.
    Small,
    /// Numbers from the whole range that agree in their last bits.
    SameEnd(u32),
    /// Numbers from the whole range that agree in their first bits.
    SameBeginning(u32),
}

impl Ids {
    /// The smallest number of a [`History`](super::History) whose replicas have similar ids.
    pub(super) const FIRST_ALIKE: u8 = 129;

    /// The number after which the kinds of ids repeat.
    pub(super) const LAST_ALIKE: u8 = Self::FIRST_ALIKE + 3 * 2 * 5 - 1;

    /// Returns the ids of the replicas of a [`History`](super::History). Three successive numbers,
    /// which stand for different numbers of replicas, have the same.
    pub(super) fn new(replicas: u8) -> Self {
        let Some(kind) = replicas.checked_sub(Self::FIRST_ALIKE).map(|n| usize::from(n / 3)) else {
            return Ids::Small;
        };
        let bits = ALIKE[kind % 5];
        if kind / 5 % 2 == 0 { Ids::SameEnd(bits) } else { Ids::SameBeginning(bits) }
    }

    pub(super) fn id(self, replica: usize) -> ReplicaId {
        let own = (replica as u128 + 1).wrapping_mul(SPREAD);
        ReplicaId::from_u128(match self {
            // The order of ids differs from that of the names, so no test can rely on it.
            Ids::Small => [3, 1, 4, 2, 5][replica % 5] + 5 * (replica / 5) as u128,
            Ids::SameEnd(bits) => own << bits | SPREAD >> (128 - bits),
            Ids::SameBeginning(bits) => own << bits >> bits | SPREAD << (128 - bits),
        })
    }
}

impl fmt::Display for Ids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ids::Small => f.write_str("ids are small numbers"),
            Ids::SameEnd(bits) => write!(f, "the ids of all replicas agree in their last {bits} bits"),
            Ids::SameBeginning(bits) => write!(f, "the ids of all replicas agree in their first {bits} bits"),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn similar_ids_agree_in_some_bits_and_differ_in_others() {
        let mut kinds = BTreeSet::new();
        for number in 0..=u8::MAX {
            let ids = Ids::new(number);
            let first: Vec<u128> = (0..1_000).map(|n| ids.id(n).as_u128()).collect();
            let (ends, beginnings) =
                (first.iter().map(|id| id ^ first[0]), first.iter().map(|id| id ^ first[0]));
            let same_end = ends.skip(1).map(|differs| differs.trailing_zeros()).min();
            let same_beginning = beginnings.skip(1).map(|differs| differs.leading_zeros()).min();
            match ids {
                Ids::Small => assert!(number < 129 && first.iter().max() == Some(&1_000)),
                Ids::SameEnd(bits) => assert_eq!((same_end, same_beginning), (Some(bits), Some(0))),
                Ids::SameBeginning(bits) => assert_eq!((same_end, same_beginning), (Some(0), Some(bits))),
            }
            assert_eq!(first.iter().collect::<BTreeSet<_>>().len(), 1_000);
            kinds.insert(alloc::format!("{ids}"));
        }
        assert_eq!(kinds.len(), 11);
        assert_eq!(Ids::new(Ids::LAST_ALIKE), Ids::SameBeginning(96));
        assert_eq!(Ids::new(Ids::LAST_ALIKE + 1), Ids::SameEnd(8));
    }
}
