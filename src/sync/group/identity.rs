//! The id of a replica in its group, and the change to another one.
//!
//! A replica that has forgotten writes of its own takes a new id for its next write. In a group, a
//! member must admit the new id first. Until then the replica stays the member that it was: it
//! receives and acknowledges events under the old id, and asks the members that have authenticated
//! it to admit the new one. Its first event under the new id retires the old one. Nothing is
//! forgotten on the way, and no member waits for acknowledgements of an id that is no longer in
//! use.

use alloc::collections::BTreeSet;

use super::acknowledged::Acknowledgements;
use super::membership::{Members, Membership, Rules};
use crate::causality::{ReplicaId, Version};
use crate::kernel::{Data, DeltaOf};
use crate::replica::{Replica, Replicated};

/// The maximum number of groups that may wait until this one is quiescent. Others must ask again.
const MAX_WAITING: usize = 16;

/// The data about its group that a replica keeps beside its state.
pub(crate) struct GroupData<T: Data> {
    pub(crate) rules: Rules<T>,
    pub(crate) acknowledgements: Acknowledgements,
    /// The last id under which the replica was a member.
    name: ReplicaId,
    /// The founders of the groups that this one will unite with once it is quiescent.
    waiting_founders: BTreeSet<ReplicaId>,
}

impl<T: Data> GroupData<T> {
    pub(crate) fn new(rules: Rules<T>, name: ReplicaId) -> Self {
        GroupData {
            rules,
            acknowledgements: Acknowledgements::default(),
            name,
            waiting_founders: BTreeSet::new(),
        }
    }
}

/// Passes a version that the application trusts to a replica. If the version names writes of the
/// replica that it does not know, it has forgotten them and takes a new id before its next write.
///
/// Links do this for [authenticated](crate::sync::Link::authenticated_as) peers, within bounds.
/// Reports of other peers are only [recorded](claimed).
pub fn trust<T: Replicated>(replica: &mut Replica<T>, version: &Version) {
    let made = version.last(replica.id());
    if replica.shared.group_data.is_none() {
        replica.writer.handle_count(made);
    } else if replica.writer.is_behind(made) {
        // The replica stays a member under its old id until the next one is admitted.
        replica.writer.reserve();
    }
}

/// Returns the number of writes of a replica that a peer has reported, if that is more than the
/// replica has made and the report was not trusted: the peer is not
/// [authenticated](crate::sync::Link::authenticated_as), or has used up its quota of ids. Such a
/// report has no other effect.
///
/// The report is false unless the replica was restored from an old copy. If that is possible, ask a
/// replica that you trust, and call [`trust`] with its version.
pub fn claimed<T: Replicated>(replica: &Replica<T>) -> Option<u64> {
    let (id, made) = replica.shared.claimed?;
    (id == replica.id() && replica.writer.is_behind(made)).then_some(made)
}

/// Detection of forgotten writes.
impl<T: Replicated> Replica<T> {
    /// Records a report that is not trusted.
    pub(crate) fn claim(&mut self, made: u64) {
        let id = self.id();
        let before = self.shared.claimed.filter(|(of, _)| *of == id);
        self.shared.claimed = before.max(Some((id, made)));
    }
}

/// Membership.
impl<T: Data> Replica<T> {
    /// Returns the replica's group, if it is in one.
    pub(crate) fn group(&self) -> Option<Members<'_>> {
        let GroupData { rules, name, .. } = self.shared.group_data.as_deref()?;
        let mut group = Members { roster: (rules.roster)(self.state()), me: self.id() };
        if group.own_membership() == Membership::Stranger {
            // No member has admitted the present id yet, so the replica remains the member that it
            // was.
            group.me = *name;
        }
        Some(group)
    }

    pub(crate) fn rules(&self) -> Option<&Rules<T>> {
        self.shared.group_data.as_ref().map(|group_data| &group_data.rules)
    }

    /// Returns false if the replica is in a group, and a stranger has written some of the delta.
    pub(crate) fn admits(&self, delta: &DeltaOf<T>) -> bool {
        self.group().zip(self.rules()).is_none_or(|(group, rules)| group.admits((rules.brought)(delta)))
    }

    /// Returns the id that a member must admit before the replica can write; `None` if it can write
    /// under its present id.
    pub(crate) fn successor(&self) -> Option<ReplicaId> {
        let group = self.group()?;
        if group.me == self.id() { self.writer.reserved() } else { Some(self.id()) }
    }

    /// Returns true if the replica has written under an id that no member has admitted yet.
    pub(crate) fn awaits_admission(&self) -> bool {
        self.group().is_some_and(|group| group.me != self.id()) && self.version().last(self.id()) > 0
    }

    /// Changes to another id if that is necessary and the id is admitted.
    pub(crate) fn keep_membership(&mut self) {
        let is_member = |replica: &Self, id| {
            replica.group().is_some_and(|group| group.membership(id) == Membership::Member)
        };
        // The next id is only reserved here: a member must admit it before it is used.
        if self.writer.has_forgotten() && is_member(self, self.id()) {
            self.writer.reserve();
        }
        if self.writer.reserved().is_some_and(|id| is_member(self, id)) {
            self.writer.check_identity();
        }
        if !is_member(self, self.id()) {
            return;
        }
        let (me, unwritten) = (self.id(), self.group().map(|group| group.unwritten()));
        let Some(group_data) = &mut self.shared.group_data else { return };
        let name = core::mem::replace(&mut group_data.name, me);
        let (retire, begin) = (group_data.rules.retire, group_data.rules.begin);
        // This must be the first event under the id: others check later ones by the admissions that
        // it records.
        if let Some(unwritten) = unwritten.filter(|unwritten| !unwritten.is_empty()) {
            begin(self, unwritten);
        }
        if name != me {
            retire(self, name);
        }
    }

    /// Records the version that a member has acknowledged.
    pub(crate) fn record_acknowledgement(&mut self, member: ReplicaId, version: &Version) {
        if let Some(group_data) = &mut self.shared.group_data {
            group_data.acknowledgements.record(member, version);
        }
    }

    /// Admits a replica with an empty state, or a member under its next id.
    pub(crate) fn admit_newcomer(&mut self, id: ReplicaId) {
        if let Some(&Rules { admit, .. }) = self.rules() {
            admit(self, id);
        }
    }

    /// Reverts an admission that was never used.
    pub(crate) fn withdraw(&mut self, id: ReplicaId) {
        if let Some(&Rules { withdraw, .. }) = self.rules() {
            withdraw(self, id);
        }
    }

    /// Returns true if the group of `founder` waits until this one is quiescent.
    pub(crate) fn will_unite_with(&self, founder: ReplicaId) -> bool {
        self.shared
            .group_data
            .as_ref()
            .is_some_and(|group_data| group_data.waiting_founders.contains(&founder))
    }

    /// Unites with the group of another founder, now or as soon as this one is quiescent.
    pub(crate) fn unite_when_quiescent(&mut self, founder: ReplicaId) {
        if let Some(group_data) = &mut self.shared.group_data
            && group_data.waiting_founders.len() < MAX_WAITING
        {
            group_data.waiting_founders.insert(founder);
        }
        self.unite_if_quiescent();
    }

    /// Unites with the waiting groups if this one is quiescent.
    pub(crate) fn unite_if_quiescent(&mut self) {
        let Some(group_data) = &mut self.shared.group_data else { return };
        let unite = group_data.rules.unite;
        for founder in core::mem::take(&mut group_data.waiting_founders) {
            let Some(group) = self.group() else { return };
            if group.membership(founder) != Membership::Stranger || group.is_pending(founder) {
                continue;
            }
            if group.is_quiescent() {
                unite(self, founder);
            } else if let Some(group_data) = &mut self.shared.group_data {
                group_data.waiting_founders.insert(founder);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use core::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::sync::Group;
    use crate::{Causal, Counter, Replica};

    type Team = Group<Counter>;

    fn id(n: u128) -> ReplicaId {
        ReplicaId::from_u128(n)
    }

    fn founder() -> Replica<Team> {
        let next = AtomicU32::new(1);
        let ids = move || id(next.fetch_add(1_000, Ordering::Relaxed).into());
        Replica::<Team>::with_ids(Causal::default(), ids).found_group()
    }

    #[test]
    fn sixteen_groups_at_most_wait_for_one_that_is_not_quiescent() {
        let mut replica = founder();
        (2..30).for_each(|n| replica.unite_when_quiescent(id(n)));
        assert!(replica.united.is_empty(), "its founding is not settled");
        let waiting: Vec<u128> = (2..30).filter(|n| replica.will_unite_with(id(*n))).collect();
        assert_eq!(waiting, (2..18).collect::<Vec<u128>>());
        assert!(replica.settle_stable());
        assert_eq!(replica.united.len(), 16);
        assert!((2..30).all(|n| !replica.will_unite_with(id(n))));
    }

    #[test]
    fn a_group_does_not_unite_with_a_replica_that_has_left_it() {
        let mut replica = founder();
        replica.admit(id(2)).unwrap();
        replica.retire(id(2)).unwrap();
        replica.unite_when_quiescent(id(2));
        assert!(replica.settle_stable() && replica.united.is_empty());
        replica.unite_when_quiescent(id(3));
        assert!(replica.settle_stable() || !replica.united.is_empty());
        assert_eq!(replica.united.len(), 1);
    }

    #[test]
    fn the_greatest_of_untrusted_reports_counts() {
        let mut replica = founder();
        [10, 20, 5].into_iter().for_each(|made| replica.claim(made));
        assert_eq!(crate::sync::claimed(&replica), Some(20));
    }

    /// A new id alone does not hold back the writes of others; a write under it does.
    #[test]
    fn a_replica_waits_to_be_admitted_once_it_has_written_under_another_id() {
        let mut replica = founder();
        let before = replica.id();
        let mut claim = Version::new();
        claim.insert_run(before, 1, 100);
        crate::sync::trust(&mut replica, &claim);
        assert!(!replica.awaits_admission());
        assert!(replica.renew_identity().is_some());
        assert_ne!(replica.id(), before);
        assert_eq!(replica.successor(), Some(replica.id()));
        assert!(!replica.awaits_admission());
        replica.edit_at(0, |shared| shared.data.add(1));
        assert!(replica.awaits_admission());
    }
}
