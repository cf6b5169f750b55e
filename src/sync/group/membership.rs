//! The rules of a group: which replicas are members, which have left, and which messages count.
//!
//! ```text
//! founder <- (itself)          a founding event: an admission of its own writer
//! b <- founder:4               an admission: the event by which a member has let b in
//! c <- b:1                     a chain: c counts where founder:4 is known, as long as b has not left
//! other founder <- c:9         a union: all that the other founder has admitted are members too
//! ```
//!
//! Membership is a function of a replica's state and of the peer's version; nothing else is
//! remembered. A [`Members`] is a view of one replica's state. A [`Peer`](crate::sync::peer::Peer)
//! consults it for a link.
//!
//! # Chains of admissions
//!
//! A replica settles the events that all members have acknowledged. An event that arrives later
//! must therefore be by a member that the replica has waited for, or by a replica that such a
//! member admitted afterwards, which so began with everything that the member had acknowledged.
//! Each event is checked for this: a chain of admissions must lead from its writer back to an
//! admission that is known here. The chain may not pass through a replica that has left, because
//! no member waits for the acknowledgements of those.
//!
//! # Unions
//!
//! Groups that were founded separately have not waited for each other's acknowledgements. A group
//! therefore unites with another only when it is quiescent: a member has settled everything that it
//! has seen. No other member has settled more than that, since each settles only what this member
//! has acknowledged, and none will before it knows of the union and waits for the other group too.
//! The facts that a group settled before the union travel as a whole state and never event by
//! event: see [`Members::needs_state`].

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::causality::{Dot, Names, ReplicaId, Version};
use crate::kernel::{Data, DeltaOf, Newtype};
use crate::replica::Replica;
use crate::sync::LinkError;
use crate::types::{Map, OrSet};

/// The relation of a replica to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The replica may write.
    Member,
    /// No admission of the replica is known here.
    Stranger,
    /// The replica has left, or was removed.
    Left,
}

/// An event that admitted a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Admission {
    pub(crate) by: Dot,
    /// True if the admitted replica is the founder of another group, which unites with this one.
    pub(crate) is_union: bool,
}

impl Admission {
    /// Returns true if the replica admitted itself, which founded a group.
    fn is_founding(&self, of: ReplicaId) -> bool {
        !self.is_union && self.by.replica() == of
    }
}

/// The admissions in a state or a delta, and for each replica the admissions that it had seen when
/// it began.
#[derive(Debug, Default)]
pub(crate) struct MemberList {
    admissions: BTreeMap<ReplicaId, Vec<Admission>>,
    begun: BTreeMap<ReplicaId, Vec<Dot>>,
}

/// The events of a delta, and the admissions among them.
pub(crate) type Brought<'a> = (&'a Version, MemberList);

impl MemberList {
    pub(crate) fn admit(&mut self, id: ReplicaId, admission: Admission) {
        self.admissions.entry(id).or_default().push(admission);
    }

    pub(crate) fn begin(&mut self, id: ReplicaId, with: Dot) {
        self.begun.entry(id).or_default().push(with);
    }
}

/// The maximum number of admissions of one replica that are examined. Each of its messages walks
/// through them, so a hostile member must not be able to add many.
const MAX_ADMISSIONS: usize = 1_024;

/// The membership data of a state. It leaves out the shared data, so that the rules are compiled
/// once for all types.
#[derive(Clone, Copy)]
pub(crate) struct Roster<'a> {
    pub(super) admitted: &'a OrSet<ReplicaId>,
    pub(super) left: &'a OrSet<ReplicaId>,
    pub(super) united: &'a OrSet<ReplicaId>,
    pub(super) begun: &'a Map<ReplicaId, OrSet<Dot>>,
    pub(super) names: &'a Names,
    pub(super) version: &'a Version,
    pub(super) horizon: &'a Version,
}

impl<'a> Roster<'a> {
    /// Returns the events that put `id` into a set, except for those that were replaced.
    fn dots_in(self, set: &'a OrSet<ReplicaId>, id: ReplicaId) -> impl Iterator<Item = Dot> {
        let facts = set.inner().get(&id).into_iter().flat_map(|dots| dots.with_dots(self.names));
        facts.map(|(dot, ())| dot).take(MAX_ADMISSIONS)
    }

    fn admissions(self, id: ReplicaId) -> Vec<Admission> {
        let plain = self.dots_in(self.admitted, id).map(|by| Admission { by, is_union: false });
        // A union admits the founder of another group, and through it that whole group.
        plain.chain(self.dots_in(self.united, id).map(|by| Admission { by, is_union: true })).collect()
    }

    /// Returns the admissions that a replica had seen when it began, as it recorded them.
    fn begun(self, id: ReplicaId) -> Vec<Dot> {
        self.begun.get(&id).into_iter().flat_map(OrSet::iter).copied().take(MAX_ADMISSIONS).collect()
    }

    /// Returns the events that removed a replica.
    pub(super) fn departures(self, id: ReplicaId) -> impl Iterator<Item = Dot> {
        self.dots_in(self.left, id)
    }

    fn has_left(self, id: ReplicaId) -> bool {
        self.departures(id).next().is_some()
    }

    /// Returns the founders of the groups that this one has united with, each with the event that
    /// did it.
    fn unions(self) -> impl Iterator<Item = (ReplicaId, Dot)> {
        self.united.iter().flat_map(move |id| self.dots_in(self.united, *id).map(|by| (*id, by)))
    }

    fn member_list(self) -> MemberList {
        let mut member_list = MemberList::default();
        let ids: BTreeSet<ReplicaId> = self.admitted.iter().chain(self.united.iter()).copied().collect();
        for id in ids {
            self.admissions(id).into_iter().for_each(|admission| member_list.admit(id, admission));
            self.begun(id).into_iter().for_each(|with| member_list.begin(id, with));
        }
        member_list
    }

    fn membership(self, id: ReplicaId) -> Membership {
        if self.has_left(id) {
            Membership::Left
        } else if self.dots_in(self.admitted, id).next().is_some() {
            Membership::Member
        } else {
            Membership::Stranger
        }
    }
}

/// How the rules read and write the membership data of a state of type `T`.
pub(crate) struct Rules<T: Data> {
    pub(crate) roster: fn(&T::State) -> Roster<'_>,
    pub(crate) brought: fn(&DeltaOf<T>) -> Brought<'_>,
    pub(crate) admit: fn(&mut Replica<T>, ReplicaId),
    /// Reverts an admission that was never used.
    pub(crate) withdraw: fn(&mut Replica<T>, ReplicaId),
    pub(crate) unite: fn(&mut Replica<T>, ReplicaId),
    pub(crate) retire: fn(&mut Replica<T>, ReplicaId),
    /// Records the admissions that this replica had seen when it began.
    pub(crate) begin: fn(&mut Replica<T>, Vec<Dot>),
}

impl<T: Data> Clone for Rules<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: Data> Copy for Rules<T> {}

/// A group, as the state of one replica describes it.
pub(crate) struct Members<'a> {
    pub(super) roster: Roster<'a>,
    /// The id of this replica in the group.
    pub(crate) me: ReplicaId,
}

impl Members<'_> {
    pub(crate) fn membership(&self, id: ReplicaId) -> Membership {
        self.roster.membership(id)
    }

    pub(crate) fn own_membership(&self) -> Membership {
        self.membership(self.me)
    }

    /// Returns true if the replica was ever admitted or removed.
    fn is_known(&self, id: ReplicaId) -> bool {
        self.roster.has_left(id) || !self.roster.admissions(id).is_empty()
    }

    /// Returns true if the replica is a member and has seen an event that admitted it, so its
    /// acknowledgements count.
    pub(crate) fn counts(&self, id: ReplicaId, has_seen: impl Fn(Dot) -> bool) -> bool {
        // A union stands for the founder's whole group, and is not an admission of the founder
        // itself.
        let is_seen = |admission: &Admission| !admission.is_union && has_seen(admission.by);
        self.membership(id) == Membership::Member
            && self.valid(id, &MemberList::default()).iter().any(is_seen)
    }

    /// Returns the admissions that this replica began with, unless it has recorded them.
    pub(crate) fn unwritten(&self) -> Vec<Dot> {
        let is_written = !self.roster.begun(self.me).is_empty();
        let admissions = self.roster.admissions(self.me);
        // A founder began with its own founding, and has no admission to record.
        if is_written || admissions.iter().any(|admission| admission.is_founding(self.me)) {
            return Vec::new();
        }
        let plain = admissions.into_iter().filter(|admission| !admission.is_union);
        plain.map(|admission| admission.by).collect()
    }

    /// Checks that a replica at version `seen` may bring these events, and that each was written by
    /// an admitted replica.
    pub(crate) fn check_events(
        &self,
        from: ReplicaId,
        seen: &Version,
        (events, brought): Brought<'_>,
    ) -> Result<(), LinkError> {
        // Its events may depend on facts that others have dropped since they removed it.
        if self.roster.has_left(from) {
            return Err(LinkError::HasLeft(from));
        }
        // The events may include the peer's own admission, if the member that admitted it has left
        // since.
        let has_seen = |admission: &Admission| {
            !admission.is_union && (seen.contains(admission.by) || events.contains(admission.by))
        };
        if !self.leads_here(from, &brought, has_seen) {
            return Err(LinkError::Stranger(from));
        }
        let new_events = events.difference(self.roster.version);
        self.stranger_among(&new_events, &brought, false).map_or(Ok(()), |id| Err(LinkError::Stranger(id)))
    }

    /// Returns true if every event of the delta was written by an admitted replica.
    /// This is the check for deltas that come by other ways than a link.
    pub(crate) fn admits(&self, (events, brought): Brought<'_>) -> bool {
        self.stranger_among(&events.difference(self.roster.version), &brought, false).is_none()
    }

    /// Checks that a replica may bring a state. `peer_version` is the version that it last
    /// reported; `seen` is the version of the state, or of the facts that this replica completed
    /// its own state with. If the replicas that have this version know that this one is a member,
    /// they have waited for it before they settled anything.
    pub(crate) fn check_state(
        &self,
        from: ReplicaId,
        peer_version: &Version,
        state: Roster<'_>,
        seen: &Version,
    ) -> Result<(), LinkError> {
        if self.roster.has_left(from) {
            return Err(LinkError::HasLeft(from));
        }
        let brought = state.member_list();
        let is_answered = self.answers_union(seen, &brought);
        let has_seen = |admission: &Admission| {
            let is_seen = peer_version.contains(admission.by) || seen.contains(admission.by);
            is_seen || admission.is_union && is_answered
        };
        if !self.leads_here(from, &brought, has_seen) {
            return Err(LinkError::Stranger(from));
        }
        // All members have acknowledged the settled events.
        let mut new_events = seen.difference(self.roster.version);
        new_events.subtract(state.horizon);
        if let Some(id) = self.stranger_among(&new_events, &brought, true) {
            return Err(LinkError::Stranger(id));
        }
        // A state of replicas that do not know this one may have settled without waiting for it.
        match self.membership_among(seen, &brought, |id| state.has_left(id)) {
            Membership::Member => Ok(()),
            Membership::Left => Err(LinkError::Left),
            Membership::Stranger => Err(LinkError::Outside),
        }
    }

    /// Returns how replicas at version `seen` regard this replica, which has seen all of `seen`
    /// too.
    pub(crate) fn standing_with(&self, seen: &Version) -> Membership {
        let has_left = |id| self.roster.departures(id).any(|dot| seen.contains(dot));
        self.membership_among(seen, &MemberList::default(), has_left)
    }

    fn membership_among(
        &self,
        seen: &Version,
        brought: &MemberList,
        has_left: impl Fn(ReplicaId) -> bool,
    ) -> Membership {
        // A removal here outweighs any chain of admissions.
        if has_left(self.me) {
            return Membership::Left;
        }
        let is_known = |admission: &Admission| seen.contains(admission.by);
        let leads_there = leads_back(self.me, |id| self.valid(id, brought), |_| true, is_known, has_left);
        if leads_there { Membership::Member } else { Membership::Stranger }
    }

    /// Returns true if a chain of admissions that `has_seen` accepts leads from a replica to an
    /// admission that is known here.
    fn leads_here(&self, id: ReplicaId, brought: &MemberList, has_seen: impl Fn(&Admission) -> bool) -> bool {
        let is_known = |admission: &Admission| self.roster.version.contains(admission.by);
        leads_back(id, |id| self.valid(id, brought), has_seen, is_known, |id| self.roster.has_left(id))
    }

    /// Returns the known or brought admissions of a replica that determine the version with which
    /// it began. A replica may have been admitted twice, and have written before it knew of the
    /// second admission; only the admissions that it recorded when it began count. For a founder,
    /// only its founding counts.
    fn valid(&self, id: ReplicaId, brought: &MemberList) -> Vec<Admission> {
        let mut valid = self.roster.admissions(id);
        valid.extend(brought.admissions.get(&id).into_iter().flatten());
        let mut begun = self.roster.begun(id);
        begun.extend(brought.begun.get(&id).into_iter().flatten());
        // A founder records no admissions, because it began with its own founding.
        if begun.is_empty() {
            begun.extend(
                valid.iter().filter(|admission| admission.is_founding(id)).map(|admission| admission.by),
            );
        }
        if !begun.is_empty() {
            begun.sort_unstable();
            valid.retain(|admission| admission.is_union || begun.binary_search(&admission.by).is_ok());
        }
        valid
    }

    /// Returns true if a state at version `seen` belongs to a separately founded group that has
    /// united with this one and has none of its events yet.
    fn answers_union(&self, seen: &Version, brought: &MemberList) -> bool {
        let is_founder =
            |id: ReplicaId| self.roster.admissions(id).iter().any(|admission| admission.is_founding(id));
        let names_us = |(id, admissions): (&ReplicaId, &Vec<Admission>)| {
            admissions.iter().any(|admission| admission.is_union) && is_founder(*id)
        };
        brought.admissions.iter().any(names_us) && !seen.intersects(self.roster.version)
    }

    /// Returns a writer of `new_events` that no known or brought event admits. A union counts as an
    /// admission only if `crosses` is true, for events that come in a state. A writer that has left
    /// is not a stranger: other members may have applied its events before they knew that it had
    /// left.
    fn stranger_among(&self, new_events: &Version, brought: &MemberList, crosses: bool) -> Option<ReplicaId> {
        let is_admitted =
            |id| self.roster.admissions(id).iter().any(|admission| crosses || !admission.is_union);
        let unknown: Vec<ReplicaId> = new_events.replicas().filter(|id| !is_admitted(*id)).collect();
        if unknown.is_empty() {
            return None;
        }
        // The search starts at replicas that are known here and follows the brought admissions
        // forwards. It visits each one once, however they are chained.
        let mut admitted_by: BTreeMap<ReplicaId, Vec<ReplicaId>> = BTreeMap::new();
        for (id, admissions) in &brought.admissions {
            for admission in admissions.iter().filter(|admission| crosses || !admission.is_union) {
                admitted_by.entry(admission.by.replica()).or_default().push(*id);
            }
        }
        let mut known: BTreeSet<ReplicaId> = BTreeSet::new();
        let mut waiting: Vec<ReplicaId> = admitted_by.keys().copied().filter(|id| is_admitted(*id)).collect();
        while let Some(id) = waiting.pop() {
            let others = admitted_by.get(&id).into_iter().flatten();
            waiting.extend(others.filter(|id| known.insert(**id)));
        }
        unknown.into_iter().find(|id| !known.contains(id))
    }

    /// Returns true if this replica is new and may begin with `state`, in which both it and `giver`
    /// are members.
    pub(crate) fn may_begin_with(&self, state: Roster<'_>, giver: ReplicaId) -> bool {
        self.roster.version.is_empty()
            && [self.me, giver].into_iter().all(|id| state.membership(id) == Membership::Member)
    }

    /// Returns a founder of the group, found by following the admissions from this replica back.
    pub(crate) fn founder(&self) -> Option<ReplicaId> {
        let (mut visited, mut waiting) = (BTreeSet::from([self.me]), Vec::from([self.me]));
        while let Some(id) = waiting.pop() {
            // A union leads to another group, which has a founder of its own.
            for admission in self.roster.admissions(id).into_iter().filter(|admission| !admission.is_union) {
                if admission.is_founding(id) {
                    return Some(id);
                }
                let by = admission.by.replica();
                if visited.insert(by) {
                    waiting.push(by);
                }
            }
        }
        None
    }

    /// Returns true if the peer belongs to a group that `founder` founded separately and that this
    /// group may unite with. The two must have no event in common: a part that split off by mistake
    /// is not another group.
    pub(crate) fn is_apart(&self, peer: ReplicaId, founder: ReplicaId, seen: &Version) -> bool {
        self.membership(peer) == Membership::Stranger
            && (!self.is_known(founder) || self.is_pending(founder))
            && seen.last(founder) > 0
            && !seen.intersects(self.roster.version)
    }

    /// Returns true if an admitted peer reports that it began in another group. It will never write
    /// in this one, so no member needs to wait for it.
    pub(crate) fn is_elsewhere(&self, peer: ReplicaId, founder: ReplicaId, seen: &Version) -> bool {
        // Without common events, it cannot have begun with a state of this group.
        self.membership(peer) == Membership::Member
            && !self.is_known(founder)
            && !seen.is_empty()
            && !seen.intersects(self.roster.version)
    }

    /// Returns true if this group has united with the group of `founder` and has not received its
    /// state yet.
    pub(crate) fn is_pending(&self, founder: ReplicaId) -> bool {
        let admissions = self.roster.admissions(founder);
        !admissions.is_empty()
            && admissions.iter().all(|admission| admission.is_union)
            && !self.roster.has_left(founder)
    }

    /// Returns true if everything that was seen here is settled, so the group may unite with
    /// another. Events that record unions are exempt, because three groups that each wait for the
    /// next one would wait forever.
    pub(crate) fn is_quiescent(&self) -> bool {
        let mut unsettled = self.roster.version.difference(self.roster.horizon);
        unsettled.subtract(&self.roster.unions().map(|(_, by)| by).collect());
        unsettled.is_empty() && self.own_membership() == Membership::Member
    }

    /// Returns true if a replica at version `seen` must be sent a whole state, because it has not
    /// seen a union after which this replica received facts that the other group had settled. Event
    /// by event, those could be read differently.
    pub(crate) fn needs_state(&self, seen: &Version) -> bool {
        self.roster.unions().any(|(founder, by)| !seen.contains(by) && !self.is_pending(founder))
    }
}

/// Returns true if a chain of admissions that `counts` accepts leads from a replica back to one
/// that `is_known`, without passing through a replica that has left. Each replica is visited once,
/// so hostile admissions cost no more than honest ones.
fn leads_back(
    from: ReplicaId,
    admissions: impl Fn(ReplicaId) -> Vec<Admission>,
    counts: impl Fn(&Admission) -> bool,
    is_known: impl Fn(&Admission) -> bool,
    has_left: impl Fn(ReplicaId) -> bool,
) -> bool {
    let (mut visited, mut waiting) = (BTreeSet::from([from]), Vec::from([from]));
    while let Some(id) = waiting.pop() {
        for admission in admissions(id).into_iter().filter(&counts) {
            if is_known(&admission) {
                return true;
            }
            let by = admission.by.replica();
            // No member waits for the acknowledgements of a replica that has left, so nothing
            // follows from the admissions that it made.
            if visited.insert(by) && !has_left(by) {
                waiting.push(by);
            }
        }
    }
    false
}

#[cfg(test)]
pub(crate) mod tests;
