//! The peer of a link: its identity, how far it is trusted, and what it may do.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::LinkError;
use super::group::membership::{Members, Membership};
use super::shared::id_quota::PeerName;
use crate::causality::{ReplicaId, Version};
use crate::codec::{DecodeError, Element, Input, Output};
use crate::kernel::{DeltaOf, Events};
use crate::replica::{Portable, Replica, Replicated};

/// The minimum time between two settlings that the same peer's reports cause, in milliseconds.
const SETTLES_AFTER: u64 = 1_000;
/// The minimum time between two checks of long versions of the same peer, in milliseconds.
const NOTES_AFTER: u64 = 1_000;
/// The maximum number of version intervals that are examined after each message.
const FEW: usize = 64;
/// The maximum number of ids under which a peer may announce, if it may use only some.
const MAX_ANNOUNCERS: usize = 8;

/// The introduction that a replica sends in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    /// The id of the replica in the group.
    pub(crate) id: ReplicaId,
    /// A founder of its group; `None` if it is in no group yet.
    pub(crate) founder: Option<ReplicaId>,
    /// The id that the replica will write under next, if it has changed. A member must admit it
    /// first.
    pub(crate) successor: Option<ReplicaId>,
}

impl Name {
    pub(super) fn write(&self, out: &mut Output<'_>) {
        self.id.write(out);
        self.founder.write(out);
        self.successor.write(out);
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Name {
            id: ReplicaId::read(input)?,
            founder: Option::read(input)?,
            successor: Option::read(input)?,
        })
    }
}

/// The peer of one link.
///
/// Outside groups, events are accepted from every peer. Only an authenticated peer can make this
/// replica give up an id, or have its [horizon](Self::note) accepted.
#[derive(Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "each is known or done at a time of its own")]
pub(super) struct Peer {
    /// The name that the application has authenticated the peer by, if it has.
    authenticated: Option<PeerName>,
    pub(super) permissions: Permissions,
    /// True if the peer has been notified that its link is read-only.
    knows_read_only: bool,
    /// True if the peer's state was empty at the handshake.
    is_new: bool,
    /// The peer's introduction.
    name: Option<Name>,
    /// The introduction that was sent to the peer.
    sent_name: Option<Name>,
    /// True if events of the peer were refused because it is a stranger.
    was_refused: bool,
    /// True if the peer has been notified that it is not a member.
    is_notified: bool,
    /// True if the peer runs older code and accepts no events.
    pub(super) is_outdated: bool,
    /// The horizon that the peer last reported.
    settled: Option<Settled>,
    /// The earliest time for the next settling that the peer's reports cause. Each one walks
    /// through the whole state.
    settles_from: u64,
    /// The earliest time for the next check of a long version.
    notes_from: u64,
}

/// The limits that the application has set for the writes of a peer.
#[derive(Clone, Default)]
pub(super) struct Permissions {
    pub(super) is_read_only: bool,
    /// Returns true for the ids that the peer may use. Without it, the peer may use all.
    pub(super) ids: Option<Arc<dyn Fn(ReplicaId) -> bool + Send + Sync>>,
    /// The ids under which the peer has announced, if it may use only some.
    pub(super) announcers: Vec<ReplicaId>,
}

impl Permissions {
    /// Returns true if the peer may announce under an id. With many, it could crowd out all others.
    pub(super) fn may_announce(&mut self, id: ReplicaId) -> bool {
        let Some(ids) = &self.ids else { return true };
        if !self.announcers.contains(&id) && self.announcers.len() < MAX_ANNOUNCERS && ids(id) {
            self.announcers.push(id);
        }
        self.announcers.contains(&id)
    }

    /// Decides whether a replica at version `known` accepts data with these events from the peer.
    pub(super) fn judge(
        &self,
        known: &Version,
        events: &Version,
        is_settled: impl FnOnce() -> bool,
    ) -> Result<Verdict, LinkError> {
        if self.is_read_only {
            return Ok(Verdict::Ignore);
        }
        let Some(ids) = &self.ids else { return Ok(Verdict::Yes) };
        if is_settled() {
            // Settling acts on the events of all writers.
            return Err(LinkError::Protocol("a peer that may use only some ids has settled events"));
        }
        let new_events = events.difference(known);
        match new_events.replicas().find(|id| !ids(*id)) {
            Some(id) => Err(LinkError::Forbidden(id)),
            // A forged state without new events could still remove facts, by leaving them out.
            None if new_events.is_empty() => Ok(Verdict::Ignore),
            None => Ok(Verdict::Yes),
        }
    }
}

impl fmt::Debug for Permissions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Permissions").field("is_read_only", &self.is_read_only).finish_non_exhaustive()
    }
}

/// The peer's horizon, and the peer's version when it reported that, or later.
#[derive(Debug)]
struct Settled {
    horizon: Version,
    seen: Option<Version>,
}

/// The content of a message that may change the state.
pub(super) enum Content<'a, T: Replicated> {
    Events(&'a DeltaOf<T>),
    /// Facts from a reconciliation, before it is known which state they complete.
    Facts,
    /// A state of the peer, or one that its facts completed; and the peer's version at that time.
    State(&'a T::State, &'a Version),
}

/// The notice to a peer that its writes are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Outside {
    /// True if the peer was a member before.
    pub(crate) has_left: bool,
}

impl Outside {
    /// Returns the error that the replica with this notice reports.
    pub(super) fn refused(self) -> LinkError {
        if self.has_left { LinkError::Left } else { LinkError::Outside }
    }
}

/// The decision about the content of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Yes,
    /// The content is valid but of no use to this replica.
    Ignore,
}

/// The form in which the peer receives the events that it lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// Nothing is sent for now.
    Nothing,
    Events,
    /// A whole state, even where the log reaches back far enough.
    State,
}

impl Peer {
    /// Returns the name of the peer if it is authenticated, and may bring any events.
    pub(super) fn unrestricted(&self) -> Option<PeerName> {
        self.authenticated.filter(|_| self.permissions.ids.is_none())
    }

    /// Creates a peer that has not sent anything yet. `authenticated` is its name if the transport
    /// has authenticated it.
    pub(super) fn new(authenticated: Option<PeerName>) -> Self {
        Peer { authenticated, ..Peer::default() }
    }

    /// Marks the peer as authenticated under a name.
    pub(super) fn authenticate(&mut self, name: PeerName) {
        self.authenticated = Some(name);
    }

    /// Returns true once in each conversation of a read-only link.
    pub(super) fn must_notify_read_only(&mut self) -> bool {
        self.permissions.is_read_only && !core::mem::replace(&mut self.knows_read_only, true)
    }

    /// Returns true if the peer is authenticated.
    pub(super) fn is_authenticated(&self) -> bool {
        self.authenticated.is_some()
    }

    /// Returns the same peer at the start of a new conversation.
    pub(super) fn anew(&self) -> Self {
        // A refusal ends the conversation, so the peer is notified in the next one. The two times
        // bound the work for a peer that starts anew again and again.
        let Peer { was_refused, settles_from, notes_from, .. } = *self;
        let permissions = self.permissions.clone();
        Peer { permissions, was_refused, settles_from, notes_from, ..Peer::new(self.authenticated) }
    }

    /// Returns the number of version intervals that are held for the peer.
    pub(super) fn intervals(&self) -> usize {
        let of = |Settled { horizon, seen }: &Settled| {
            horizon.interval_count() + seen.as_ref().map_or(0, Version::interval_count)
        };
        self.settled.as_ref().map_or(0, of)
    }

    /// Records the peer's handshake, and whether its state was empty.
    pub(super) fn handle_handshake(&mut self, is_new: bool) {
        self.is_new = is_new;
    }

    /// Records the peer's introduction.
    pub(super) fn named(&mut self, name: Name) {
        if self.name.replace(name).is_some_and(|before| before.id != name.id) {
            self.is_notified = false;
        }
    }

    /// Records the peer's horizon.
    pub(super) fn settled(&mut self, horizon: Version) {
        self.settled = Some(Settled { horizon, seen: None });
    }

    /// Returns this replica's introduction if the peer does not have it yet. It goes before
    /// everything else. After a change of ids the version must follow before other messages do: an
    /// acknowledgement counts only from a member that has reported its own admission.
    pub(super) fn must_name<T: Replicated>(&mut self, replica: &Replica<T>) -> Option<Name> {
        let group = replica.group()?;
        let (id, successor) = (group.me, replica.successor());
        let is_current = |sent_name: &Name| {
            sent_name.id == id
                && sent_name.successor == successor
                && (sent_name.founder.is_some() || replica.version().is_empty())
        };
        if self.sent_name.as_ref().is_some_and(is_current) {
            return None;
        }
        let name = Name { id, founder: group.founder(), successor };
        (self.sent_name.replace(name) != Some(name)).then_some(name)
    }

    /// Returns a notice, once, if the peer is not a member and its writes are therefore refused.
    pub(super) fn must_reject<T: Replicated>(
        &mut self,
        replica: &Replica<T>,
        peer_version: &Version,
    ) -> Option<Outside> {
        if self.is_notified {
            return None;
        }
        let (group, name) = replica.group().zip(self.name)?;
        let outside = match group.membership(name.id) {
            Membership::Left => Outside { has_left: true },
            // The refused events came after the peer had reported its version.
            _ if self.was_refused && !peer_version.is_empty() && self.is_stranger(replica, peer_version) => {
                Outside { has_left: false }
            }
            _ => return None,
        };
        (self.is_notified, self.was_refused) = (true, false);
        Some(outside)
    }

    /// Returns true if nothing may be sent before both replicas are members: the peer's state is
    /// empty, so it would ask for a state at once, and must be a member in that state.
    pub(super) fn must_wait<T: Replicated>(&self, replica: &Replica<T>, peer_version: &Version) -> bool {
        let Some(group) = replica.group() else { return false };
        let is_member = |id| group.membership(id) == Membership::Member;
        let are_members = is_member(group.me) && self.name.is_some_and(|name| is_member(name.id));
        self.is_newcomer(peer_version) && !replica.version().is_empty() && !are_members
    }

    fn is_newcomer(&self, peer_version: &Version) -> bool {
        self.is_new && peer_version.is_empty()
    }

    /// Returns the form in which the peer, at version `peer_version`, receives what it lacks.
    pub(super) fn delivery<T: Replicated>(&self, replica: &Replica<T>, peer_version: &Version) -> Delivery {
        if self.is_outdated {
            return Delivery::Nothing;
        }
        let Some(group) = replica.group() else { return Delivery::Events };
        // A newcomer asks for a state itself. Events that were written under an id that nobody has
        // admitted would be refused.
        if peer_version.is_empty() || replica.awaits_admission() {
            return Delivery::Nothing;
        }
        match self.founder_apart(&group, peer_version) {
            Some(founder) if group.is_pending(founder) => Delivery::State,
            // The other group can accept nothing before both groups are quiescent.
            Some(_) => Delivery::Nothing,
            None => Delivery::Events,
        }
    }

    /// Returns true if this replica may ask for the peer's state or for a reconciliation. It may
    /// not ask another group before the two have united.
    pub(super) fn may_ask<T: Replicated>(&self, replica: &Replica<T>, peer_version: &Version) -> bool {
        replica.group().is_none_or(|group| {
            self.founder_apart(&group, peer_version).is_none_or(|founder| group.is_pending(founder))
        })
    }

    /// Returns the founder of the peer's group if it was founded separately and the peer is
    /// authenticated.
    fn founder_apart(&self, group: &Members<'_>, peer_version: &Version) -> Option<ReplicaId> {
        let name = self.name.filter(|_| self.authenticated.is_some())?;
        let founder = name.founder?;
        let is_apart =
            group.own_membership() == Membership::Member && group.is_apart(name.id, founder, peer_version);
        is_apart.then_some(founder)
    }

    /// Returns true if the peer is not in this replica's group, so no facts are compared with it.
    pub(super) fn is_stranger<T: Replicated>(&self, replica: &Replica<T>, peer_version: &Version) -> bool {
        let is_stranger = |(group, name): (Members<'_>, Name)| {
            group.membership(name.id) != Membership::Left
                && !group.counts(name.id, |dot| peer_version.contains(dot))
        };
        replica.group().zip(self.name).is_some_and(is_stranger)
    }

    /// Decides whether the peer, at version `peer_version`, may bring the content of a message.
    ///
    /// # Errors
    ///
    /// [`LinkError`]; the caller must accept nothing of the message.
    pub(super) fn may_bring<T: Replicated>(
        &mut self,
        replica: &Replica<T>,
        peer_version: &Version,
        content: &Content<'_, T>,
    ) -> Result<Verdict, LinkError> {
        let permitted = match content {
            Content::Events(delta) => self.permissions.judge(replica.version(), delta.events(), || false)?,
            Content::State(state, seen) => {
                self.permissions.judge(replica.version(), seen, || !state.horizon().is_empty())?
            }
            // These are judged once it is known which state they complete.
            Content::Facts => Verdict::Yes,
        };
        if permitted == Verdict::Ignore {
            return Ok(permitted);
        }
        let verdict = self.judge(replica, peer_version, content);
        if let (Err(LinkError::Stranger(id)), Some(name)) = (&verdict, self.name) {
            self.was_refused |= *id == name.id;
        }
        verdict
    }

    fn judge<T: Replicated>(
        &self,
        replica: &Replica<T>,
        peer_version: &Version,
        content: &Content<'_, T>,
    ) -> Result<Verdict, LinkError> {
        let Some((group, rules)) = replica.group().zip(replica.rules()) else { return Ok(Verdict::Yes) };
        let roster = rules.roster;
        let Some(name) = self.name else { return Err(LinkError::Protocol("in a group, a name comes first")) };
        match (group.own_membership(), content) {
            // A replica that has left still sends its events, but accepts none.
            (Membership::Left, _) => return Ok(Verdict::Ignore),
            (Membership::Stranger, Content::State(state, _))
                if group.may_begin_with(roster(state), name.id) =>
            {
                return Ok(Verdict::Yes);
            }
            (Membership::Stranger, _) => return Err(LinkError::Outside),
            (Membership::Member, _) => {}
        }
        match content {
            Content::Events(delta) => group.check_events(name.id, peer_version, (rules.brought)(delta))?,
            Content::State(state, seen) => group.check_state(name.id, peer_version, roster(state), seen)?,
            Content::Facts if group.membership(name.id) == Membership::Left => {
                return Err(LinkError::HasLeft(name.id));
            }
            // The peer is sent the whole state instead.
            Content::Facts if self.is_stranger(replica, peer_version) => return Ok(Verdict::Ignore),
            Content::Facts => {}
        }
        Ok(Verdict::Yes)
    }

    /// Handles a report of events by this replica that it does not know itself. Either it has
    /// forgotten them or the report is false, so it gives up its id only if the peer is
    /// authenticated, and only as often as the peer's id quota permits.
    pub(super) fn handle_claim<T: Replicated>(
        &self,
        replica: &mut Replica<T>,
        new_events: &Version,
        now: u64,
    ) {
        let (id, made) = (replica.id(), new_events.last(replica.id()));
        if !replica.writer.is_behind(made) || replica.successor().is_some() {
            return;
        }
        let is_believed = self.authenticated.is_some_and(|peer| replica.shared.id_quota.spend(peer, id, now));
        if is_believed {
            super::trust(replica, new_events);
        } else {
            replica.claim(made);
        }
    }

    /// Records the version and the horizon of the peer, and admits authenticated replicas. Call it
    /// after a message was applied.
    ///
    /// # Errors
    ///
    /// [`LinkError::Left`] or [`LinkError::Outside`] if the peer has settled events without waiting
    /// for this replica.
    pub(super) fn note<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        peer_version: &Version,
        now: u64,
    ) -> Result<(), LinkError> {
        replica.keep_membership();
        self.admit_newcomer(replica, peer_version, now);
        let counts = match (replica.group(), self.name) {
            // Outside groups only the application knows which replicas had to acknowledge settled
            // events.
            (None, _) => self.authenticated.is_some(),
            (Some(group), Some(name)) => group.counts(name.id, |dot| peer_version.contains(dot)),
            (Some(_), None) => false,
        };
        // This follows each message, even one of a byte, and walks through these versions.
        let is_long = peer_version.interval_count() + self.intervals() > FEW;
        let is_restricted = self.permissions.is_read_only || self.permissions.ids.is_some();
        if !counts || is_restricted || is_long && now < self.notes_from {
            return Ok(());
        }
        self.notes_from = now.saturating_add(NOTES_AFTER);
        if let Some(name) = self.name {
            replica.record_acknowledgement(name.id, peer_version);
        }
        if let Some(settled) = self.settled.as_mut().filter(|settled| settled.seen.is_none()) {
            if now < self.settles_from {
                return Ok(());
            }
            self.settles_from = now.saturating_add(SETTLES_AFTER);
            settled.seen = Some(peer_version.clone());
        }
        self.settle(replica)
    }

    /// Settles the events that the peer has settled, once this replica has seen everything that the
    /// peer had seen.
    fn settle<T: Replicated>(&mut self, replica: &mut Replica<T>) -> Result<(), LinkError> {
        let has_seen = |settled: &mut Settled| settled.seen.as_ref().is_some_and(|seen| replica.has(seen));
        let Some(Settled { horizon, seen: Some(seen) }) = self.settled.take_if(has_seen) else {
            return Ok(());
        };
        if let Some(group) = replica.group() {
            match (group.own_membership(), group.standing_with(&seen)) {
                (Membership::Member, Membership::Member) => {}
                (Membership::Member, Membership::Left) => return Err(LinkError::Left),
                (Membership::Member, Membership::Stranger) => return Err(LinkError::Outside),
                (Membership::Stranger | Membership::Left, _) => return Ok(()),
            }
        }
        replica.settle(&horizon);
        Ok(())
    }

    /// Admits the peer, its next id, or its group, if the peer is authenticated.
    fn admit_newcomer<T: Replicated>(&self, replica: &mut Replica<T>, peer_version: &Version, now: u64) {
        let (Some(authenticated), Some(name), Some(group)) = (self.authenticated, self.name, replica.group())
        else {
            return;
        };
        if group.own_membership() != Membership::Member {
            return;
        }
        let is_elsewhere = |founder| group.is_elsewhere(name.id, founder, peer_version);
        // The peer was admitted here while its state was empty, and has then begun in another
        // group.
        if name.founder.is_some_and(is_elsewhere) && replica.shared.id_quota.has_spent(authenticated, name.id)
        {
            replica.withdraw(name.id);
            return;
        }
        if let Some(founder) = self.founder_apart(&group, peer_version) {
            // The founder's id stays in every version, so it is paid for like that of a newcomer.
            let is_wanted = !group.is_pending(founder)
                && (replica.will_unite_with(founder)
                    || replica.shared.id_quota.spend(authenticated, founder, now));
            if is_wanted {
                replica.unite_when_quiescent(founder);
            }
            return;
        }
        let counts = group.counts(name.id, |dot| peer_version.contains(dot));
        let newcomer = match name.successor {
            // A member continues under another id. It still has everything that it ever
            // acknowledged.
            Some(successor) if counts => successor,
            None if self.is_newcomer(peer_version) => name.id,
            _ => return,
        };
        if group.membership(newcomer) == Membership::Stranger
            && replica.shared.id_quota.spend(authenticated, newcomer, now)
        {
            replica.admit_newcomer(newcomer);
        }
    }
}

#[cfg(test)]
mod tests;
