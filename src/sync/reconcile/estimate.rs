//! An estimate of the number of facts that differ, from some bytes of each side.
//!
//! After Thorup and Zhang, *Tabulation based 4-universal hashing with applications to second moment
//! estimation* (2004). Each fact adds 1 to one of the buckets, or subtracts 1, as its hash
//! determines. Common facts add the same to both sides, so the difference of the buckets is that of
//! the differing facts. Because the signs are random, the squares of these differences add up to
//! the number of differing facts on average. The result is exact if no two of them share a bucket;
//! otherwise its relative error is about one over the square root of half the number of buckets.

use alloc::vec::Vec;

use super::common::Common;
use crate::codec::FactList;
use crate::sync::hash::high;

/// A byte each: differences are some tens for each bucket at most, so overflows do no harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Estimator {
    buckets: Vec<u8>,
    /// The number of facts.
    facts: u64,
}

impl Estimator {
    pub(super) const MIN_BUCKETS: usize = 32;
    pub(super) const MAX_BUCKETS: usize = 4_096;

    /// Returns the number of buckets that are worth their bytes if one side lacks this many events:
    /// errors of the estimate cost cells.
    pub(super) fn worth(events: u128) -> usize {
        let events = usize::try_from(events).unwrap_or(usize::MAX);
        // For `d` differences the best number is about `(10 d) ^ (2/3)`, and `d` is a part of the
        // events.
        let sizes =
            [(24, 32), (100, 64), (400, 128), (1_500, 256), (5_000, 512), (20_000, 1_024), (80_000, 2_048)];
        sizes.iter().find(|(most, _)| events <= *most).map_or(Self::MAX_BUCKETS, |(_, buckets)| *buckets)
    }

    pub(super) fn new(common: &Common, list: &FactList, buckets: usize) -> Self {
        let mut estimator = Estimator { buckets: alloc::vec![0; buckets], facts: 0 };
        let mask = buckets - 1;
        common.each(list, |fact| {
            let bucket = &mut estimator.buckets[high(fact.hash) as usize & mask];
            *bucket = bucket.wrapping_add(if fact.hash >> 63 == 1 { 1 } else { u8::MAX });
            estimator.facts += 1;
        });
        estimator
    }

    /// Creates an estimator from buckets that were sent, if their number is valid.
    pub(super) fn read(buckets: Vec<u8>, facts: u64) -> Option<Self> {
        let len = buckets.len();
        (len.is_power_of_two() && (Self::MIN_BUCKETS..=Self::MAX_BUCKETS).contains(&len))
            .then_some(Estimator { buckets, facts })
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.buckets
    }

    pub(super) fn facts(&self) -> u64 {
        self.facts
    }

    pub(super) fn len(&self) -> usize {
        self.buckets.len()
    }

    /// Estimates the number of facts that only one side has, from the buckets of both. It is too
    /// low in a few cases in a hundred.
    pub(super) fn differing(&self, other: &Estimator) -> u64 {
        let off = |(a, b): (&u8, &u8)| u64::from(a.wrapping_sub(*b).cast_signed().unsigned_abs()).pow(2);
        let likely: u64 = self.buckets.iter().zip(&other.buckets).map(off).sum();
        // The relative error is one over this root. Twice the error is added.
        let root = (self.len() as u64 / 2).isqrt();
        likely * root / (root - 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Causal, OrSet, Replica, ReplicaId, Version};

    /// Returns the estimate for a set that lacks `d` of `n` members, and the greatest one expected.
    fn differing(n: u64, d: u64, buckets: usize, salt: u64) -> u64 {
        let id = || ReplicaId::from_u128(5);
        let lists = [0, d].map(|from| {
            let mut set = Replica::<OrSet<u64>>::with_ids(Causal::default(), id);
            set.edit_at(1, |set| set.extend(0..n));
            set.edit_at(1, |set| {
                (0..from).for_each(|n| {
                    set.remove(&n);
                })
            });
            set.state().list_facts(Version::EMPTY)
        });
        let version: Version =
            lists[0].facts.iter().map(|(tag, _)| crate::Dot::new(id(), tag.counter()).unwrap()).collect();
        let common = Common::new(&version, &version, salt).unwrap();
        let [local, remote] = lists.map(|list| Estimator::new(&common, &list, buckets));
        assert_eq!((local.facts(), remote.facts()), (n, n - d));
        assert_eq!(Estimator::read(local.bytes().to_vec(), n), Some(local.clone()));
        assert_eq!(local.differing(&remote), remote.differing(&local));
        local.differing(&remote)
    }

    #[test]
    fn equal_sets_are_estimated_exactly_and_one_difference_nearly() {
        for salt in 0..50 {
            assert_eq!(differing(300, 0, 32, salt), 0);
            assert_eq!(differing(300, 1, 32, salt), 2);
        }
    }

    #[test]
    fn an_estimate_is_rarely_too_low_and_never_far_too_high() {
        for (d, buckets) in [(20, 32), (100, 64), (400, 128)] {
            let estimates: Vec<u64> = (0..200).map(|salt| differing(500, d, buckets, salt)).collect();
            let too_few = estimates.iter().filter(|estimate| **estimate < d).count();
            assert!(too_few <= 8, "{too_few} of 200 for {d}");
            let mean = estimates.iter().sum::<u64>() / 200;
            assert!((d * 5 / 4..=d * 9 / 4).contains(&mean), "{mean} for {d}");
        }
    }

    #[test]
    fn more_events_are_worth_more_buckets() {
        let worth = [0, 9, 100, 101, 20_000, u128::MAX].map(Estimator::worth);
        assert_eq!(worth, [32, 32, 64, 128, 1_024, 4_096]);
    }

    #[test]
    fn other_numbers_of_buckets_are_refused() {
        for len in [0, 1, 8, 16, 31, 33, 48, 8_192] {
            assert_eq!(Estimator::read(alloc::vec![0; len], 3), None, "{len}");
        }
    }
}
