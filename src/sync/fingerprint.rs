//! Fingerprints of versions, with which two replicas find out that they are equal.

use super::hash::mix;
use crate::causality::{ReplicaId, Version};
use crate::counts::compared;

/// A short name of a version that is cheap to update: the fingerprint of the union of two disjoint
/// sets is the sum of theirs, so new events cost their own size, however large the version is.
///
/// It is salted with a number that is drawn for the conversation, so nobody can prepare events with
/// fingerprints that cancel out. The peer knows the salt, but can only misreport its own version
/// with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    salt: u32,
    sum: u128,
}

impl Fingerprint {
    /// Returns the fingerprint of the empty set.
    pub(super) fn new(salt: u32) -> Self {
        Fingerprint { salt, sum: 0 }
    }

    pub(super) fn clear(&mut self) {
        self.sum = 0;
    }

    pub(crate) fn of(version: &Version, salt: u32) -> Self {
        let mut print = Fingerprint::new(salt);
        print.add(version);
        print
    }

    /// Adds events, none of which may be in the set.
    pub(super) fn add(&mut self, events: &Version) {
        for (replica, first, last) in events.intervals() {
            compared();
            // Where one run continues another, the ends in between cancel out.
            let run = self.end(replica, last + 1).wrapping_sub(self.end(replica, first));
            self.sum = self.sum.wrapping_add(run);
        }
    }

    #[allow(clippy::cast_possible_truncation, reason = "the id is taken in two halves")]
    fn end(self, replica: ReplicaId, counter: u64) -> u128 {
        let id = replica.as_u128();
        // Each step depends on the one before, so that no part of the input can cancel out another.
        let a = mix(u64::from(self.salt) ^ id as u64);
        let b = mix(a ^ (id >> 64) as u64);
        let c = mix(b ^ counter);
        let d = mix(c.rotate_left(32) ^ u64::from(self.salt) << 32 ^ a);
        u128::from(c) << 64 | u128::from(d)
    }

    /// Returns 96 bits of it.
    pub(super) fn long(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes.copy_from_slice(&self.sum.to_le_bytes()[4..]);
        bytes
    }

    /// Returns 64 bits of it.
    pub(crate) fn short(self) -> u64 {
        u64::try_from(self.sum >> 64).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Dot;

    /// A peer of another build must compute the same.
    #[test]
    fn a_fingerprint_has_a_fixed_value() {
        let mut version = Version::new();
        version.insert_run(ReplicaId::from_u128(0x0123_4567_89AB_CDEF_FEDC_BA98_7654_3210), 3, 9);
        version.insert_run(ReplicaId::from_u128(5 << 64), 1, 1);
        let mut print = Fingerprint::of(&version, 0xC0FF_EE11);
        let golden = 0xA863_9BEA_6395_3E22_9367_6C1C_D0AB_5B7E_u128;
        assert_eq!(print.sum, golden);
        assert_eq!(u128::from(print.short()), golden >> 64);
        assert_eq!(print.long(), golden.to_le_bytes()[4..]);
        print.clear();
        assert_eq!(print, Fingerprint::new(0xC0FF_EE11));
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn the_fingerprint_of_a_union_is_the_sum_of_both(dots in prop::collection::vec((0..3_u128, 1..40_u64, any::<bool>()), 0..60), salt: u32) {
            let mut parts = [Version::new(), Version::new()];
            for (id, counter, second) in dots {
                let dot = Dot::new(ReplicaId::from_u128(id << 70), counter).unwrap();
                if !parts.iter().any(|part| part.contains(dot)) {
                    parts[usize::from(second)].insert(dot);
                }
            }
            let mut sum = Fingerprint::of(&parts[0], salt);
            sum.add(&parts[1]);
            let [mut all, rest] = parts;
            all.union(&rest);
            prop_assert_eq!(sum, Fingerprint::of(&all, salt));
            prop_assert_eq!(sum.short() == Fingerprint::new(salt).short(), all.is_empty());
            prop_assert!(all.is_empty() || sum != Fingerprint::of(&all, salt ^ 1));
        }
    }
}
