//! The versions that the members of a group have acknowledged, and the events that are therefore
//! stable.

use alloc::collections::BTreeMap;

use crate::causality::{ReplicaId, Version};

/// The versions that the members of a group have acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Acknowledgements {
    by: BTreeMap<ReplicaId, Reports>,
}

#[derive(Debug, Default)]
struct Reports {
    /// The last acknowledged version.
    last: Version,
    /// The last one for which this replica had all the events that it must have.
    sound: Version,
}

impl Acknowledgements {
    /// Records the version that a member has acknowledged. The latest one counts, unless it is a
    /// part of the one before. So a false report takes no more room than itself, and the next true
    /// one that has something new replaces it.
    pub(crate) fn record(&mut self, from: ReplicaId, version: &Version) {
        let reported = self.by.entry(from).or_default();
        if !reported.last.covers(version) {
            reported.last = version.clone();
        }
    }

    /// Returns the events that are stable, given the sorted `members` without `me`. `leaves` are
    /// the events that removed members.
    pub(crate) fn stable(
        &mut self,
        me: ReplicaId,
        members: &[ReplicaId],
        leaves: &Version,
        seen: &Version,
    ) -> Version {
        let mut stable = seen.clone();
        for member in members.iter().filter(|member| **member != me) {
            let Some(reported) = self.by.get_mut(member) else { return Version::new() };
            // The events of other members are checked with the acknowledgements of those members.
            let must_be_seen = |id: ReplicaId| id == *member || members.binary_search(&id).is_err();
            if reported
                .last
                .intervals()
                .filter(|(id, _, _)| must_be_seen(*id))
                .all(|(id, first, last)| seen.has_run(id, first, last))
            {
                reported.sound = reported.last.clone();
            }
            // A member that does not know that another one has left may still accept events of it,
            // even if these were written without knowledge of the stable ones.
            if !reported.sound.covers(leaves) {
                return Version::new();
            }
            let unreported = stable.difference(&reported.sound);
            stable.subtract(&unreported);
        }
        self.by.retain(|id, _| members.binary_search(id).is_ok());
        stable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u128) -> ReplicaId {
        ReplicaId::from_u128(n)
    }

    fn version(runs: &[(u128, u64)]) -> Version {
        let mut version = Version::new();
        for (replica, last) in runs {
            version.insert_run(id(*replica), 1, *last);
        }
        version
    }

    /// The stable events of replica 1, at version `seen`, in a group with 2 and 3 that have both
    /// acknowledged `reported`.
    fn stable(reported: &Version, leaves: &Version, seen: &Version) -> Version {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.record(id(2), reported);
        acknowledgements.record(id(3), reported);
        acknowledgements.stable(id(1), &[1, 2, 3].map(id), leaves, seen)
    }

    #[test]
    fn events_that_all_members_have_acknowledged_are_stable() {
        let reported = version(&[(1, 3), (2, 2), (3, 2)]);
        let seen = version(&[(1, 5), (2, 2), (3, 2)]);
        assert_eq!(stable(&reported, &Version::new(), &seen), reported);
        let mut silent = Acknowledgements::default();
        silent.record(id(2), &reported);
        assert!(
            silent.stable(id(1), &[1, 2, 3].map(id), &Version::new(), &seen).is_empty(),
            "3 has reported nothing"
        );
    }

    /// A report counts once the writes of its sender, and of replicas that are not members, have
    /// arrived.
    #[test]
    fn a_report_counts_once_the_writes_of_its_sender_and_of_strangers_are_here() {
        let reported = version(&[(1, 3), (2, 2), (4, 1)]);
        let none = Version::new();
        assert!(
            stable(&reported, &none, &version(&[(1, 5), (2, 1), (4, 1)])).is_empty(),
            "a write of 2 is on its way"
        );
        assert!(
            stable(&reported, &none, &version(&[(1, 5), (2, 2)])).is_empty(),
            "a write of 4 is on its way"
        );
        let seen = version(&[(1, 2), (2, 2), (4, 1)]);
        assert_eq!(stable(&reported, &none, &seen), seen, "each report counts for its own member");
    }

    #[test]
    fn the_version_of_a_member_that_has_left_is_not_kept() {
        let (mut acknowledgements, reported) = (Acknowledgements::default(), version(&[(1, 3)]));
        [2, 3].into_iter().for_each(|n| acknowledgements.record(id(n), &reported));
        assert_eq!(acknowledgements.stable(id(1), &[1, 2].map(id), &Version::new(), &reported), reported);
        assert!(acknowledgements.by.into_keys().eq([id(2)]));
    }

    #[test]
    fn nothing_is_stable_before_all_members_know_of_a_departure() {
        let (reported, leaves) = (version(&[(1, 3)]), version(&[(1, 4)]));
        assert!(stable(&reported, &leaves, &version(&[(1, 5)])).is_empty());
        assert_eq!(stable(&reported, &version(&[(1, 3)]), &version(&[(1, 5)])), reported);
    }
}
