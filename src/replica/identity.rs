//! The identity of a replica: the right to write under one id.

use alloc::collections::VecDeque;
use alloc::sync::Arc;

use crate::causality::{Dot, HybridClock, ReplicaId, Ticks};
use crate::codec::{DecodeError, Element, Input, Output, Shape};
use crate::kernel::{Author, EditError, Handle, Root};

/// The number of events after which a replica takes a new id. A million million more are left for
/// the transaction that exceeds it.
pub(crate) const MAX_MADE: u64 = Dot::MAX_COUNTER - (1 << 40);

/// A source of replica ids that never returns the same one twice.
pub(crate) type Ids = Arc<dyn Fn() -> ReplicaId + Send + Sync>;

/// A state, and the exclusive right to write to it under one replica id.
pub(crate) struct Writer<T: Root> {
    pub(super) author: Author,
    identity: Identity,
    state: T,
    /// The changes of id that were not returned yet.
    renewals: VecDeque<Renewal>,
    /// The id for the next write, if it had to be chosen in advance.
    reserved: Option<ReplicaId>,
    ids: Ids,
}

/// A stored identity: the right to write under one replica id after a restart.
///
/// It is not `Clone`, and must never be copied. Store it together with the state, in one atomic
/// write, *before* any delta is sent, and resume it once.
///
/// ```
/// use rejoin::{Causal, Codec, Identity, OrSet, Replica};
///
/// let mut cart = Replica::<OrSet<String>>::new();
/// cart.edit(|cart| cart.insert("tea".into()));
/// let (id, identity, state) = (cart.id(), cart.identity().encode(), cart.state().encode());
/// drop(cart);
///
/// // After a restart:
/// let state = Causal::<OrSet<String>>::decode(&state).unwrap();
/// let mut cart = Replica::resume(Identity::decode(&identity).unwrap(), state);
/// cart.edit(|cart| cart.insert("milk".into()));
/// assert_eq!((cart.id(), cart.len()), (id, 2));
/// ```
#[derive(Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Identity {
    pub(crate) replica: ReplicaId,
    /// The number of events that this replica has written.
    pub(crate) made: u64,
    /// The last time of the clock.
    pub(crate) clock: Ticks,
}

impl Identity {
    /// Returns the replica id.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    /// Returns a copy, as a disk holds it. The simulator ensures that only one of them writes.
    #[cfg(feature = "sim")]
    pub(crate) fn duplicate(&self) -> Self {
        Identity { ..*self }
    }
}

impl Element for Identity {
    fn shape(shape: &mut Shape) {
        shape.name("Identity");
    }

    fn write(&self, out: &mut Output<'_>) {
        self.replica.write(out);
        self.made.write(out);
        self.clock.write(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(Identity { replica: ReplicaId::read(input)?, made: u64::read(input)?, clock: Ticks::read(input)? })
    }
}

/// A change of a replica's id: see [`Replica::renewed`](crate::Replica::renewed).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Renewal {
    /// The previous id. Events that were written under it stay valid.
    pub old: ReplicaId,
    /// The new id.
    pub new: ReplicaId,
    /// The reason.
    pub reason: RenewalReason,
}

/// The reason why a replica has taken a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RenewalReason {
    /// The state and the identity disagree about the replica's own events: one of them is older, or
    /// another replica has used the same id.
    Forgotten,
    /// The replica has used nearly all of its 2⁴⁴ dots.
    Exhausted,
}

impl<T: Root> Writer<T> {
    pub(crate) fn new(state: T, clock: HybridClock, ids: Ids) -> Self {
        let identity = Identity { replica: clock.replica(), made: 0, clock: clock.last() };
        Writer { author: Author::new(clock), identity, state, renewals: VecDeque::new(), reserved: None, ids }
    }

    /// Continues under a stored identity.
    pub(crate) fn resume(identity: Identity, state: T, ids: Ids) -> Self {
        let clock = HybridClock::resume(identity.replica, identity.clock);
        Writer { identity, ..Writer::new(state, clock, ids) }
    }

    /// Creates a second writer with a copy of the state and an id of its own.
    pub(crate) fn fork(&self) -> Self {
        let clock = self.author.clock_of((self.ids)());
        Writer::new(self.state.clone(), clock, Arc::clone(&self.ids))
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn state(&self) -> &T {
        &self.state
    }

    /// Returns the state, to apply events of other replicas.
    pub(crate) fn state_mut(&mut self) -> &mut T {
        &mut self.state
    }

    pub(crate) fn into_parts(self) -> (Identity, T) {
        (self.identity, self.state)
    }

    /// Sets the number of milliseconds by which a stamp may be ahead of the wall clock for this
    /// writer's clock to follow it.
    pub(crate) fn set_max_drift(&mut self, millis: u64) {
        let clock = self.author.clock();
        *clock = HybridClock::resume(clock.replica(), clock.last()).with_max_drift(millis);
    }

    /// Runs a transaction. `admit` may refuse its delta as too deep.
    #[inline]
    pub(crate) fn transact<R, E>(
        &mut self,
        now: Option<u64>,
        delta: &mut T::Delta,
        write: impl FnOnce(&mut Handle<'_, T::Target>) -> Result<R, E>,
        admit: impl FnOnce(&T::Delta) -> bool,
    ) -> Result<R, EditError<E>> {
        if now.is_some_and(|now| now > Ticks::LAST_MILLIS) {
            return Err(EditError::NotMillis);
        }
        self.check_identity();
        self.author.begin(now);
        // The identity is also updated after a panic, since some writes may remain.
        let book = Bookkeeping(self);
        let Writer { state, author, .. } = &mut *book.0;
        state.edit(author, delta, write, admit)
    }

    /// Checks now, rather than at the next write, whether a new id is needed.
    #[inline]
    pub(crate) fn check_identity(&mut self) {
        let (made, known) = (self.state.last_of(self.identity.replica), self.identity.made);
        if made != known || made > MAX_MADE || self.reserved.is_some() {
            self.repair_identity(made, known);
        }
    }

    #[cold]
    fn repair_identity(&mut self, made: u64, known: u64) {
        // The identity counts the events that were written here. If the state has fewer, some were
        // lost, and their dots must not be used again. If it has more, a copy of this replica may
        // still write under the same id.
        if self.reserved.is_some() {
            self.renew(RenewalReason::Forgotten);
        } else if made == known {
            self.renew(RenewalReason::Exhausted);
        } else if made < known || made > MAX_MADE || self.state.has_room() {
            self.renew(RenewalReason::Forgotten);
        } else {
            // Other replicas would have no room for a new id. The state has all events of the
            // present one, so the writer can continue after them.
            self.identity.made = made;
        }
    }

    /// Takes a new id if another replica has reported more events of this writer than the state
    /// has: the rest were forgotten here.
    pub(crate) fn handle_count(&mut self, made: u64) {
        if self.is_behind(made) && self.state.has_room() {
            self.renew(RenewalReason::Forgotten);
        }
    }

    /// Returns true if the state has fewer events of this replica.
    pub(crate) fn is_behind(&self, made: u64) -> bool {
        made > self.state.last_of(self.identity.replica)
    }

    /// Returns true if the next write takes a new id because events were forgotten.
    pub(crate) fn has_forgotten(&self) -> bool {
        self.reserved.is_some() || self.state.last_of(self.identity.replica) != self.identity.made
    }

    /// Chooses the id for the next write, in place of the present one.
    pub(crate) fn reserve(&mut self) {
        if self.reserved.is_none() {
            self.reserved = Some(self.draw());
        }
    }

    /// Returns the id for the next write, if it was [chosen](Self::reserve) already.
    pub(crate) fn reserved(&self) -> Option<ReplicaId> {
        self.reserved
    }

    /// Returns the oldest change of id that has not been returned yet.
    pub(crate) fn renewed(&mut self) -> Option<Renewal> {
        self.renewals.pop_front()
    }

    fn renew(&mut self, reason: RenewalReason) {
        let old = self.identity.replica;
        let new = self.reserved.take().unwrap_or_else(|| self.draw());
        // The clock continues, so that later writes win over those under the old id.
        *self.author.clock() = self.author.clock_of(new);
        self.identity.replica = new;
        // Usually 0. A hostile peer may have guessed the id and written under it.
        self.identity.made = self.state.last_of(new);
        self.renewals.push_back(Renewal { old, new, reason });
    }

    /// Returns an unused id.
    fn draw(&self) -> ReplicaId {
        // Hostile peers may have used ids that can be predicted. A state names a limited number of
        // replicas, so this ends.
        loop {
            let id = (self.ids)();
            if self.state.last_of(id) <= MAX_MADE {
                return id;
            }
        }
    }
}

/// Updates a writer's identity when a transaction ends, even by a panic.
struct Bookkeeping<'a, T: Root>(&'a mut Writer<T>);

impl<T: Root> Drop for Bookkeeping<'_, T> {
    fn drop(&mut self) {
        let writer = &mut *self.0;
        writer.identity.made = writer.state.last_of(writer.identity.replica);
        writer.identity.clock = writer.author.clock().last();
    }
}
