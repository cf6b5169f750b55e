//! A group: a store that knows its members, with the methods to admit, retire and settle. The rules
//! are in `membership`.

mod acknowledged;
pub(super) mod identity;
pub(super) mod membership;

use alloc::vec::Vec;
use core::fmt;

use super::group::identity::GroupData;
use super::group::membership::{Admission, Brought, MemberList, Membership, Roster, Rules};
use crate::causality::{Dot, ReplicaId, Version};
use crate::codec::Columns;
use crate::kernel::{Causal, Delta, DotStore};
use crate::record;
use crate::replica::Replica;
use crate::types::{Map, OrSet};

record! {
    /// A store that a group of replicas shares. The list of members is part of the data.
    ///
    /// Joining and leaving are writes, so membership is a function of the version, like everything
    /// else. A replica can therefore determine which events are *stable*, and
    /// [settle](Replica::settle_stable) them: counters become one number for each replica again,
    /// and removals of [`RwSet`](crate::RwSet)s are forgotten.
    ///
    /// ```
    /// use rejoin::sync::{Config, Group, Link};
    /// use rejoin::{Counter, Replica};
    ///
    /// type Shop = Group<Counter>;
    /// let mut berlin = Replica::<Shop>::new().found_group(); // begins a group
    /// let mut lyon = Replica::<Shop>::new().enter_group(); // is empty, and waits for a state
    /// berlin.admit(lyon.id())?;
    /// for _ in 0..10 {
    ///     berlin.edit(|shared| shared.data.add(1));
    /// }
    ///
    /// let (mut there, mut back) = (Link::random(Config::default()), Link::random(Config::default()));
    /// for now in (0..20_000).step_by(100) {
    ///     while let Some(frame) = there.poll_frame(&mut berlin, now) {
    ///         back.handle_frame(&mut lyon, now, &frame)?;
    ///     }
    ///     while let Some(frame) = back.poll_frame(&mut lyon, now) {
    ///         there.handle_frame(&mut berlin, now, &frame)?;
    ///     }
    /// }
    /// assert!(berlin.settle_stable()); // lyon has acknowledged all events
    /// assert_eq!(berlin.data.get(), 10);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Rules
    ///
    /// * Events of a replica that is not a member are refused, unless a chain of admissions leads
    ///   from it back to one that is known. A newcomer has an empty state, must be
    ///   [admitted](Replica::admit) by a member, and accepts nothing but the state of a member that
    ///   knows of it. It records the admission with which it began; then it may write.
    /// * A link to an [authenticated](super::Link::authenticated_as) peer admits newcomers
    ///   automatically.
    /// * An event is stable here once every member has acknowledged it and knows which members have
    ///   left, and once this replica has everything that the member and those that have left had
    ///   written by then. Every event that has not arrived yet was then written by a member that
    ///   knew the stable event.
    /// * A member that [has left](Replica::retire) or was removed accepts nothing more. Its writes
    ///   are refused, and it is notified. It must begin with an empty state, under a new id. Writes
    ///   that it had not sent to anybody are lost, and so are the admissions among them.
    /// * Other members may settle what a member has acknowledged, so the member must still have it
    ///   after a restart: store [identity](Replica::identity) and [state](Replica::state) after
    ///   frames have come in and before links are polled, and confirm it with
    ///   [`stored`](Replica::stored), which makes links wait. A replica that may have forgotten
    ///   something must begin with an empty state, under a new id, and be admitted again.
    /// * A member that must take another id, because a peer knows writes of it that it does not
    ///   know itself, stays a member under the old id until the new one is admitted. Over an
    ///   authenticated link this happens automatically. Then it retires the old id.
    /// * Groups that were founded separately unite when members of both have authenticated each
    ///   other, each at a moment when it is quiescent, which means that it has settled everything
    ///   that it has seen; a founder without other members always can. The two settled states are
    ///   joined as they are: a removal that one group had settled, and so forgotten, removes
    ///   nothing in the other. Between the union and the arrival of the other state nothing more is
    ///   settled. To give up a union that does not complete, [retire](Replica::retire) the other
    ///   founder. If the member that unites is retired meanwhile, the other group is excluded with
    ///   it, so unite through members that stay.
    /// * A member that is away for long keeps the others from settling. Retire it.
    #[derive(Codec, Observe)]
    pub struct Group<S: DotStore> {
        /// The replicas that were ever admitted. Never remove one here: see [`Replica::retire`].
        pub admitted: OrSet<ReplicaId>,
        /// The replicas that have left. Never remove one.
        pub left: OrSet<ReplicaId>,
        /// The shared data.
        pub data: S,
        /// The founders of other groups that have united with this one. Links write it; never
        /// remove one.
        pub united: OrSet<ReplicaId>,
        /// The admissions that each newcomer had seen when it began, which it records before
        /// anything else. Links write it.
        pub begun: Map<ReplicaId, OrSet<Dot>>,
    }
}

impl<S: Columns + fmt::Debug> fmt::Debug for Group<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group")
            .field("admitted", &self.admitted)
            .field("left", &self.left)
            .field("data", &self.data)
            .field("united", &self.united)
            .field("begun", &self.begun)
            .finish()
    }
}

impl<S: Columns> Group<S> {
    /// Returns the replicas that may write.
    pub fn members(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.admitted.iter().copied().filter(|id| !self.left.contains(id))
    }

    /// Returns whether a replica is a member, has left, or was never admitted.
    pub fn membership(&self, id: ReplicaId) -> Membership {
        match (self.admitted.contains(&id), self.left.contains(&id)) {
            // Retirement is permanent, so it counts more than any admission.
            (_, true) => Membership::Left,
            (true, false) => Membership::Member,
            (false, false) => Membership::Stranger,
        }
    }
}

fn roster<S: Columns>(state: &Causal<Group<S>>) -> Roster<'_> {
    let Group { admitted, left, united, begun, .. } = &**state;
    let (names, version, horizon) = (state.names(), state.version(), state.horizon());
    Roster { admitted, left, united, begun, names, version, horizon }
}

fn brought<S: Columns>(delta: &Delta<Group<S>>) -> Brought<'_> {
    let (mut member_list, change) = (MemberList::default(), delta.change());
    for (set, is_union) in [(&change.admitted, false), (&change.united, true)] {
        for (id, change) in set.iter() {
            // An event that only kills withdraws an admission, and makes none.
            let added = change.events().filter(|event| event.add().is_some());
            added.for_each(|event| member_list.admit(*id, Admission { by: event.dot(), is_union }));
        }
    }
    for (id, change) in change.begun.iter() {
        change.iter().for_each(|(with, _)| member_list.begin(*id, *with));
    }
    (delta.events(), member_list)
}

fn rules<S: Columns + 'static>() -> Rules<Group<S>> {
    Rules {
        roster,
        brought,
        // Sets have no times, so these edits need no clock.
        admit: |replica, id| drop(replica.edit_at(0, |shared| shared.admitted.insert(id)).delta),
        withdraw: |replica, id| drop(replica.edit_at(0, |shared| shared.admitted.remove(&id)).delta),
        unite: |replica, founder| drop(replica.edit_at(0, |shared| shared.united.insert(founder)).delta),
        retire: |replica, id| drop(replica.retire(id)),
        begin: |replica, with| {
            let id = replica.id();
            drop(replica.edit_at(0, |shared| shared.begun.entry(id).extend(with)).delta);
        },
    }
}

/// The reason why a replica was not admitted or retired. Nothing was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unchanged {
    /// The replica has left and cannot return under this id. It can begin with an empty state,
    /// under a new one.
    HasLeft(ReplicaId),
    /// The replica was never admitted, so it cannot be retired.
    Stranger(ReplicaId),
}

impl fmt::Display for Unchanged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unchanged::HasLeft(id) => write!(f, "{id} has left the group: it must take a new id"),
            Unchanged::Stranger(id) => write!(f, "{id} is not in the group"),
        }
    }
}

impl core::error::Error for Unchanged {}

impl<S: Columns + 'static> Replica<Group<S>> {
    /// Begins a group, of which this replica is the only member.
    ///
    /// ```
    /// use rejoin::sync::Group;
    /// use rejoin::{Counter, Replica};
    ///
    /// let founder = Replica::<Group<Counter>>::new().found_group();
    /// assert!(founder.is_member());
    /// ```
    pub fn found_group(self) -> Self {
        let mut replica = self.enter_group();
        // A founder admits itself. Each chain of admissions ends at such an event.
        let id = replica.id();
        replica.admit_newcomer(id);
        replica
    }

    /// Makes this replica a member of the group in its state, after a restart. If the state is
    /// empty, a member must [admit](Self::admit) the replica first.
    ///
    /// A [`Shared`](crate::Shared) record cannot settle, so a group of one does not compile:
    ///
    /// ```compile_fail,E0080
    /// rejoin::Replica::<rejoin::sync::Group<rejoin::Json>>::new().enter_group();
    /// ```
    pub fn enter_group(mut self) -> Self {
        const { assert!(S::CAN_SETTLE, "a `Group` settles, which a `Shared` record cannot: derive `Codec`") };
        // The log must also have the events from before the first link.
        self.need_log();
        self.shared.group_data = Some(GroupData::new(rules(), self.id()).into());
        self
    }

    /// Admits a replica. Returns the admission as a token for [`has`](Self::has): the newcomer must
    /// have it before it writes. If the replica is a member already, nothing is written.
    ///
    /// The newcomer's state must be empty. A replica with data that is refused as a stranger was
    /// admitted by a member that has left since; it must begin with an empty state, under a new id.
    ///
    /// # Errors
    ///
    /// [`Unchanged::HasLeft`] if the replica has left; nothing was written.
    pub fn admit(&mut self, id: ReplicaId) -> Result<Version, Unchanged> {
        match self.state().membership(id) {
            Membership::Member => Ok(self.version().clone()),
            Membership::Left => Err(Unchanged::HasLeft(id)),
            Membership::Stranger => Ok(self.edit_at(0, |shared| shared.admitted.insert(id)).delta.events),
        }
    }

    /// Removes a member, which may be this replica itself. Its writes are refused from now on, so
    /// let it send everything that it has before. Replicas that it had admitted without the
    /// knowledge of other members must begin anew as well.
    ///
    /// Retiring the founder of another group gives up a [union](Group::united) with that group if
    /// nothing of it has arrived yet.
    ///
    /// # Errors
    ///
    /// [`Unchanged`] if the replica has left already or was never admitted; nothing was written.
    pub fn retire(&mut self, id: ReplicaId) -> Result<Version, Unchanged> {
        match self.state().membership(id) {
            Membership::Left => Err(Unchanged::HasLeft(id)),
            // The founder of a united group may be retired, which gives up the union.
            Membership::Stranger if !self.state().united.contains(&id) => Err(Unchanged::Stranger(id)),
            Membership::Member | Membership::Stranger => {
                Ok(self.edit_at(0, |shared| shared.left.insert(id)).delta.events)
            }
        }
    }

    /// Returns true if this replica is a member, as far as it knows.
    pub fn is_member(&self) -> bool {
        self.group().is_some_and(|group| group.own_membership() == Membership::Member)
    }

    /// Creates a second member with a copy of this one's state and an id of its own. As with
    /// [`fork`](Self::fork), its links send nothing before this replica is [stored](Self::stored).
    pub fn fork_member(&mut self) -> Self {
        let mut fork = self.fork();
        self.admit_newcomer(fork.id());
        // The fork must have seen its admission before it writes.
        let joined = fork.try_join(alloc::borrow::Cow::Borrowed(self.state()));
        debug_assert!(joined.is_ok(), "it is one event more");
        fork.keep_membership();
        fork.durable = self.durable.fork(fork.id(), self.changes());
        fork
    }

    /// Returns the stable events: see [`Group`].
    pub fn stable(&mut self) -> Version {
        let Some(me) = self.group().map(|group| group.me) else { return Version::new() };
        // Nothing is settled between a union and the arrival of the other group's state.
        let state = self.state();
        let mut members: Vec<ReplicaId> = state.members().collect();
        members.extend(state.united.iter().filter(|id| state.membership(**id) == Membership::Stranger));
        members.sort_unstable();
        if members.binary_search(&me).is_err() {
            return Version::new();
        }
        let seen = self.version().clone();
        let leaves = state.left.iter().flat_map(|id| roster(state).departures(*id)).collect();
        let acknowledgements =
            self.shared.group_data.as_mut().map(|group_data| &mut group_data.acknowledgements);
        acknowledgements.map_or_else(Version::new, |acknowledgements| {
            acknowledgements.stable(me, &members, &leaves, &seen)
        })
    }

    /// Settles the stable events, and removes the deltas from the log that all members have.
    /// Returns true if anything was settled.
    ///
    /// Once everything here is settled, this replica unites with the groups that its
    /// [authenticated](super::Link::authenticated_as) peers belong to, if those were founded
    /// separately.
    ///
    /// Costs `O(n)` if there is anything to settle: call it periodically.
    pub fn settle_stable(&mut self) -> bool {
        let stable = self.stable();
        // All members have these events, so no link needs them from the log.
        self.forget(&stable);
        let is_new = self.settle(&stable);
        // With everything settled, waiting unions can take place.
        self.unite_if_quiescent();
        is_new
    }

    /// Records that a member has acknowledged `version` by other means than a
    /// [`Link`](super::Link).
    pub fn handle_acknowledgement(&mut self, member: ReplicaId, version: &Version) {
        self.record_acknowledgement(member, version);
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::Counter;

    type Team = Replica<Group<Counter>>;

    #[test]
    fn a_newcomer_is_not_a_member_before_it_is_admitted() {
        let [one, two] = [1, 2].map(|n| Team::with_id(ReplicaId::from_u128(n)));
        let (founder, newcomer) = (one.found_group(), two.enter_group());
        assert!(founder.is_member() && !newcomer.is_member());
        assert!(!Team::with_id(ReplicaId::from_u128(3)).is_member(), "it is in no group");
    }

    /// The admission, and what the newcomer wrote, in one delta.
    #[test]
    fn a_delta_may_bring_the_events_of_a_replica_that_it_admits() {
        let ids = core::sync::atomic::AtomicU32::new(1);
        let ids =
            move || ReplicaId::from_u128(ids.fetch_add(1, core::sync::atomic::Ordering::Relaxed).into());
        let mut founder = Team::with_ids(Causal::default(), ids).found_group();
        let mut member = founder.fork_member();
        member.try_join(alloc::borrow::Cow::Borrowed(founder.state())).unwrap();
        let mut newcomer = founder.fork_member();
        newcomer.edit_at(0, |shared| shared.data.add(1));
        founder.try_apply(newcomer.since(founder.version()).unwrap()).unwrap();
        let delta = founder.since(member.version()).expect("the log reaches back so far");
        assert_eq!(member.try_apply(delta), Ok(true));
        assert_eq!(member.data.get(), 1);
    }

    #[test]
    fn groups_and_their_errors_can_be_printed() {
        let id = ReplicaId::from_u128(7);
        let founder = Team::with_id(id).found_group();
        let shared: &Group<Counter> = founder.state();
        assert!(format!("{shared:?}").starts_with("Group { admitted: "));
        for (reason, text) in [
            (Unchanged::HasLeft(id), "has left the group: it must take a new id"),
            (Unchanged::Stranger(id), "is not in the group"),
        ] {
            assert_eq!(format!("{reason}"), format!("{id} {text}"));
        }
    }
}
