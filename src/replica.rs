//! A [`Replica`] is a state and the right to write to it, with a log of its latest deltas.
//!
//! | item | use |
//! |---|---|
//! | [`Identity`], [`Renewal`] | writing under the same id after a restart, and the change to another one |
//! | [`LogBounds`], [`LogBudget`] | the memory of the log |
//! | [`LogCopy`] | sending a long log without a pause |
//! | [`Mark`] | confirming what is durable |
//! | [`Replicated`] | functions that are generic over data with a binary format |
//! | [`UndoLog`] | undo and redo |

mod budget;
mod coalescing;
pub(crate) mod durability;
pub(crate) mod identity;
pub(crate) mod log;
mod logged;
#[cfg(feature = "std")]
mod packing;
mod replicated;
mod resets;
pub(crate) mod slicer;
mod undo;
pub(crate) mod watcher;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;
use core::ops::Deref;

pub use self::budget::LogBudget;
use self::coalescing::Logging;
pub use self::durability::Mark;
use self::durability::{Durable, Moment};
use self::identity::Writer;
pub use self::identity::{Identity, Renewal, RenewalReason};
use self::log::Log;
pub use self::log::{LogBounds, LogCopy};
pub use self::replicated::Replicated;
#[doc(hidden)]
pub use self::replicated::{Portable, PortableDelta};
pub use self::slicer::MergedKey;
use self::slicer::Slicer;
pub use self::undo::{UndoLog, Undone};
use self::watcher::Observer;
use crate::causality::{HybridClock, ReplicaId, Version};
use crate::kernel::{
    ApplyError, Commit, Data, DeltaOf, EditError, Events, Full, Handle, MAX_DEPTH, Rest, Root,
};
#[cfg(feature = "sync")]
use crate::sync::shared::Shared;

/// One of the copies of some data that is written in several places: a state, and the exclusive
/// right to write to it under one replica id.
///
/// A transaction is a closure. It gets a handle that reads and writes like the plain collection.
/// [`edit`](Self::edit) returns its value and the *delta*, which you send to the other replicas, in
/// any order and any number of times.
///
/// ```
/// use rejoin::{OrSet, Replica};
///
/// let mut phone = Replica::<OrSet<&str>>::new();
/// let mut laptop = Replica::<OrSet<&str>>::new();
///
/// let delta = phone.edit(|cart| cart.extend(["milk", "bread"])).delta;
/// laptop.apply(delta);
/// let removal = laptop.edit(|cart| cart.remove("milk")).delta;
/// let again = phone.edit(|cart| cart.insert("milk")).delta; // at the same time
///
/// phone.apply(removal);
/// laptop.apply(again);
/// assert!(phone.contains("milk")); // the removal had not seen the second milk
/// assert_eq!(phone.state(), laptop.state());
/// ```
///
/// Instead of carrying deltas yourself, you can let a [`Link`](crate::sync::Link) keep a replica in
/// step with another one, over any transport that carries bytes. A replica does no I/O.
///
/// # Identity
///
/// Two replicas with one id break every CRDT, so a replica is not `Clone`: [`fork`](Self::fork)
/// creates a second one with an id of its own. Copy states, never identities.
///
/// Each start takes a new id, unless a stored [`Identity`] is [resumed](Self::resume). If the state
/// has more of the replica's events than the replica has written, or fewer, it has forgotten
/// something, because a backup was restored or an id was copied. It then takes a new id before its
/// next write, and [reports the change](Self::renewed). If the state already names a million
/// replicas, there is no room for another id; the replica then keeps its id, and continues after
/// all events of it that the state knows.
///
/// # Reading one's own writes
///
/// A version is a causal context, and serves as a token. A client that keeps the
/// [`version`](Self::version) after each of its writes and reads, and uses only replicas for which
/// [`has`](Self::has) returns true for it, reads its own writes, never reads backwards, and writes
/// after what it has read. The [few events](Commit::events) of a transaction serve for a single
/// write: links deliver in causal order, so a replica that has them also has everything that they
/// depend on.
///
/// # The log
///
/// [`keep_log`](Self::keep_log) keeps the latest deltas, to [send](Self::since) them to replicas
/// that lack them, and to [watch](Self::watch) what changes. Links turn it on.
pub struct Replica<D: Data> {
    pub(crate) writer: Writer<D::State>,
    pub(crate) log: Log<DeltaOf<D>>,
    /// The number of changes that are not in the log, such as joined states.
    pub(crate) jumps: u64,
    /// The number of records about slices that were staged.
    pub(crate) staged: u64,
    /// The number of settlings.
    pub(crate) settled: u64,
    pub(crate) durable: Durable,
    on_change: Option<Arc<dyn Fn() + Send + Sync>>,
    /// Records changes while there are watchers.
    pub(crate) observer: Option<Box<dyn Observer<D::State>>>,
    /// The work on slices, if the replica uses them.
    pub(crate) slicer: Option<Box<dyn Slicer<D::State>>>,
    /// The data of its links and of its group.
    #[cfg(feature = "sync")]
    pub(crate) shared: Shared<D>,
}

#[cfg(feature = "std")]
impl<D: Data> Replica<D> {
    /// Creates a replica with an empty state and a random id.
    #[allow(clippy::new_without_default, reason = "two defaults of one type would be two different replicas")]
    pub fn new() -> Self {
        Replica::with_id(ReplicaId::random())
    }

    /// Creates a replica with a given state and a random id: for data from elsewhere, and after a
    /// restart from a backup.
    pub fn over<S: Root<Target = D>>(state: S) -> Self
    where
        D: Data<State = S>,
    {
        Replica::with_ids(state, ReplicaId::random)
    }

    /// Creates a replica with an empty state and an id that is known to be unique: for reproducible
    /// tests, and where an authority assigns ids.
    pub fn with_id(id: ReplicaId) -> Self {
        Replica::of(Writer::new(D::State::default(), HybridClock::new(id), Arc::new(ReplicaId::random)))
    }

    /// Resumes a stored identity. Load it, then apply the events that other replicas know, then
    /// write. A replica that has lost its latest events notices when it receives them; if it writes
    /// before that, two events have the same dot.
    ///
    /// The state must be the one that was stored with the identity, possibly with later events.
    /// Otherwise the replica takes a new id before its next write.
    pub fn resume<S: Root<Target = D>>(identity: Identity, state: S) -> Self
    where
        D: Data<State = S>,
    {
        Replica::resume_with_ids(identity, state, ReplicaId::random)
    }

    /// Runs a transaction at the system's time.
    ///
    /// If the closure panics, nothing is written.
    ///
    /// # Panics
    ///
    /// As [`edit_at`](Self::edit_at).
    pub fn edit<R>(&mut self, write: impl FnOnce(&mut Handle<'_, D>) -> R) -> Commit<R, DeltaOf<D>> {
        self.transact(None, None, surely::<D, R>(write)).unwrap_or_else(EditError::raise)
    }

    /// Runs a transaction that may fail, at the system's time.
    ///
    /// # Errors
    ///
    /// As [`try_edit_at`](Self::try_edit_at): all or nothing.
    pub fn try_edit<R, E>(
        &mut self,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<Commit<R, DeltaOf<D>>, EditError<E>> {
        self.transact(None, None, write)
    }
}

impl<D: Data> Replica<D> {
    fn of(writer: Writer<D::State>) -> Self {
        Replica {
            durable: Durable::new(writer.identity().replica()),
            writer,
            log: Log::default(),
            jumps: 0,
            staged: 0,
            settled: 0,
            on_change: None,
            observer: None,
            slicer: None,
            #[cfg(feature = "sync")]
            shared: Shared::default(),
        }
    }

    /// Creates a replica with a given state, and ids from the given source, which must never return
    /// the same one twice.
    ///
    /// The source is called now, by each [`fork`](Self::fork), and when the replica needs a new id.
    pub fn with_ids<S: Root<Target = D>>(
        state: S,
        ids: impl Fn() -> ReplicaId + Send + Sync + 'static,
    ) -> Self
    where
        D: Data<State = S>,
    {
        let clock = HybridClock::new(ids());
        Replica::of(Writer::new(state, clock, Arc::new(ids)))
    }

    /// Resumes like [`resume`](Self::resume), with a source for new ids, should they be needed.
    pub fn resume_with_ids<S: Root<Target = D>>(
        identity: Identity,
        state: S,
        ids: impl Fn() -> ReplicaId + Send + Sync + 'static,
    ) -> Self
    where
        D: Data<State = S>,
    {
        Replica::of(Writer::resume(identity, state, Arc::new(ids)))
    }

    /// Creates a second replica with a copy of the state, an id of its own, and an empty log. If
    /// this one is in a [group](crate::sync::Group), so is the other, and a member must admit it.
    ///
    /// If this replica has changes that are not [stored](Self::stored) yet, the fork's links send
    /// nothing until they are. If this replica crashes before that, discard the fork: it has events
    /// whose ids may be used again.
    ///
    /// # Panics
    ///
    /// While the replica is merging or settling [in slices](Self::use_slices).
    pub fn fork(&self) -> Self {
        assert!(
            self.slicer.as_ref().is_none_or(|slicer| slicer.is_finished()),
            "the replica has slices to merge"
        );
        let mut fork = Self::of(self.writer.fork());
        fork.log = self.log.new_like();
        // The links of the fork wait until this replica has stored its present state.
        fork.durable = self.durable.fork(fork.id(), self.changes());
        #[cfg(feature = "sync")]
        fork.shared.follow(&self.shared, fork.id());
        fork
    }

    /// Returns the id that the next transaction writes under, unless the replica must take a new
    /// one.
    pub fn id(&self) -> ReplicaId {
        self.writer.identity().replica()
    }

    /// Returns the identity, to be stored with the [state](Self::state), in one atomic write and
    /// *before* any of it is sent: see [`Identity`]. The replica can then be
    /// [resumed](Self::resume) under the same id.
    ///
    /// Links send acknowledgements too, and other replicas may settle what was acknowledged;
    /// [`stored`](Self::stored) makes links wait. If your storage cannot write both atomically,
    /// store the state alone and continue with [`over`](Self::over).
    pub fn identity(&self) -> &Identity {
        self.writer.identity()
    }

    /// Returns the state, to read, send or store it. A replica also dereferences to it.
    pub fn state(&self) -> &D::State {
        self.writer.state()
    }

    /// Returns the events that the state has.
    pub fn version(&self) -> &Version {
        self.state().version()
    }

    /// Returns true if the state has all events of `token`. `O(log replicas)` for a token of one
    /// write.
    pub fn has(&self, token: &Version) -> bool {
        self.version().covers(token)
    }

    /// Consumes the replica, and returns the state.
    ///
    /// The id is never used again. To continue under it later, store the
    /// [`identity`](Self::identity).
    pub fn into_state(self) -> D::State {
        self.suspend().1
    }

    /// Consumes the replica, and returns the identity and the state, to [resume](Self::resume) both
    /// together, once.
    pub fn suspend(mut self) -> (Identity, D::State) {
        self.finish_slices();
        self.writer.into_parts()
    }

    /// Sets the number of milliseconds by which a stamp may be ahead of the wall clock for this
    /// replica's clock to follow it. See [`HybridClock`].
    pub fn set_max_drift(&mut self, millis: u64) {
        self.writer.set_max_drift(millis);
    }

    /// Checks now, rather than at the next write, whether the replica must take a new id, because
    /// it has forgotten writes of its own. Returns the change of id, as [`renewed`](Self::renewed)
    /// does.
    ///
    /// Call it after a restart, once events of other replicas have been applied and before anything
    /// is written: from here on [`id`](Self::id) is the id that writes.
    pub fn renew_identity(&mut self) -> Option<Renewal> {
        self.writer.check_identity();
        self.renewed()
    }

    /// Makes the next write take a new id.
    ///
    /// A disk or a virtual machine can be set back to an earlier moment, and the replica on it
    /// cannot detect that. It would give its next events the names of events that others know, and
    /// the values would differ forever. A peer informs it of the events that it has forgotten. So
    /// call this after a restart, before the first write, if no peer has sent anything yet.
    ///
    /// ```
    /// use rejoin::{Counter, Replica};
    ///
    /// let mut visits = Replica::<Counter>::new();
    /// visits.edit(|visits| visits.add(1));
    /// let before = visits.id();
    /// visits.renew_at_next_write();
    /// visits.edit(|visits| visits.add(1));
    /// assert_ne!(visits.id(), before);
    /// assert_eq!(visits.get(), 2);
    /// ```
    pub fn renew_at_next_write(&mut self) {
        self.writer.reserve();
    }

    /// Returns the next change of id that has not been returned yet, the oldest first.
    pub fn renewed(&mut self) -> Option<Renewal> {
        self.writer.renewed()
    }

    /// Runs a transaction at the given time, in milliseconds since the Unix epoch.
    ///
    /// If the closure panics, nothing is written.
    ///
    /// # Panics
    ///
    /// If [`try_edit_at`](Self::try_edit_at) would return `TooDeep`, `Full`, `Stale` or
    /// `NotMillis`; nothing is written. So use this for types that do not contain themselves, for
    /// states of fewer than a million replicas, and for times in milliseconds.
    pub fn edit_at<R>(
        &mut self,
        now: u64,
        write: impl FnOnce(&mut Handle<'_, D>) -> R,
    ) -> Commit<R, DeltaOf<D>> {
        self.transact(Some(now), None, surely::<D, R>(write)).unwrap_or_else(EditError::raise)
    }

    /// Runs a transaction that may fail at the given time, in milliseconds since the Unix epoch.
    ///
    /// If it fails or panics, the state is as before, and no other replica ever sees any of it.
    ///
    /// ```
    /// use rejoin::{EditError, OrSet, Replica};
    ///
    /// let mut seats = Replica::<OrSet<u32>>::new();
    /// seats.edit_at(1, |seats| seats.extend([11, 13]));
    ///
    /// let booked = seats.try_edit_at(2, |seats| {
    ///     for seat in [11, 12, 13] {
    ///         if !seats.remove(&seat) {
    ///             return Err("taken");
    ///         }
    ///     }
    ///     Ok(())
    /// });
    /// assert_eq!(booked, Err(EditError::Failed("taken")));
    /// assert!(seats.iter().eq(&[11, 13]));
    /// ```
    ///
    /// # Errors
    ///
    /// [`EditError::Failed`] with the closure's error. [`EditError::TooDeep`] if the transaction
    /// writes more than 64 levels deep into a record that contains itself; the levels of keys and
    /// values count once there is a [log](Self::keep_log). [`EditError::Full`] if the state names
    /// about a million replicas and has no room for this one. [`EditError::Stale`] if a
    /// [token](crate::Edit::replacing) is too old. [`EditError::NotMillis`] if `now` is
    /// after the year 9999, because it is in microseconds or nanoseconds. Nothing is written.
    ///
    /// # Panics
    ///
    /// If the closure panics, or `Ord`, `Clone` or `Drop` of a key or value; nothing is written.
    /// There is one exception: replaced values are dropped after the write has taken effect. If
    /// that panics, the write stays, and no delta has it. Links send it all the same; without them,
    /// send the state.
    ///
    /// # Cost
    ///
    /// A successful transaction costs as much as it would without the possibility to fail. Undoing
    /// costs as much as writing, which is `O(k)` for a register or flag with `k` concurrent values.
    /// After a panic, undoing also walks through the state.
    pub fn try_edit_at<R, E>(
        &mut self,
        now: u64,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<Commit<R, DeltaOf<D>>, EditError<E>> {
        self.transact(Some(now), None, write)
    }

    /// Runs a transaction, and appends its delta to the log. An undo log passes the day, and gets
    /// a delta with the facts that were killed.
    pub(crate) fn transact<R, E>(
        &mut self,
        now: Option<u64>,
        undoable_on: Option<u32>,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<Commit<R, DeltaOf<D>>, EditError<E>> {
        self.flush_log();
        let mut delta = DeltaOf::<D>::default();
        let value = self.transact_as(now, undoable_on, Logging::Append, &mut delta, write)?;
        Ok(Commit { value, delta })
    }

    /// Records a transaction in an empty delta. Returning one would copy it at each level.
    #[inline]
    fn transact_as<R, E>(
        &mut self,
        now: Option<u64>,
        undoable_on: Option<u32>,
        logging: Logging,
        delta: &mut DeltaOf<D>,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<R, EditError<E>> {
        if !cfg!(debug_assertions) {
            return self.run(now, undoable_on, logging, delta, write);
        }
        // Each closure gets its own copy of the code around it. That makes optimised writes fast,
        // and only makes other builds slow.
        let (mut write, mut result) = (Some(write), None);
        let erased: &mut dyn FnMut(&mut Handle<'_, D>) -> Result<(), ()> = &mut |edit| {
            result = write.take().map(|write| write(edit));
            if matches!(result, Some(Ok(_))) { Ok(()) } else { Err(()) }
        };
        match (self.run(now, undoable_on, logging, delta, erased), result) {
            (Ok(()), Some(Ok(value))) => Ok(value),
            (_, Some(Err(error))) => Err(EditError::Failed(error)),
            (Err(EditError::TooDeep), _) => Err(EditError::TooDeep),
            (Err(EditError::Full), _) => Err(EditError::Full),
            (Err(EditError::Stale), _) => Err(EditError::Stale),
            (Err(EditError::NotMillis), _) => Err(EditError::NotMillis),
            (Err(EditError::Unmerged), _) => Err(EditError::Unmerged),
            (Ok(()) | Err(EditError::Failed(())), _) => unreachable!("the closure has run"),
        }
    }

    #[inline]
    fn run<R, E>(
        &mut self,
        now: Option<u64>,
        undoable_on: Option<u32>,
        logging: Logging,
        delta: &mut DeltaOf<D>,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<R, EditError<E>> {
        self.stop_observing_for_nobody();
        let mut growing = Growing { replica: self, is_unlogged: false };
        let Replica { writer, log, observer, slicer, .. } = &mut *growing.replica;
        // Watchers compare the readings before and after, which takes the replaced facts.
        let keeps_lost = undoable_on.is_some();
        let is_capturing = slicer.as_ref().is_some_and(|slicer| slicer.is_capturing());
        writer.author.keeps_lost = keeps_lost || observer.is_some() || is_capturing;
        writer.author.undoable_on = undoable_on;
        if !log.is_on() {
            let value = writer.transact(now, delta, write, |_| true)?;
            // Links cannot send this write from a log, so they reconcile states instead.
            growing.is_unlogged = !delta.events().is_empty();
            slicer.iter_mut().for_each(|slicer| slicer.index(writer.state(), delta));
            if let Some(observer) = observer {
                observer.written(writer.state(), delta, 0, keeps_lost);
            }
            return Ok(value);
        }
        let (names, mut entry, mut is_unmerged) = (log.name_table().len(), None, false);
        let result = writer.transact(now, delta, write, |delta| {
            // A transaction without events has nothing to send.
            if delta.events().is_empty() {
                return true;
            }
            if slicer.as_ref().is_some_and(|slicer| !slicer.is_merged(delta)) {
                is_unmerged = true;
                return false;
            }
            let encoded = if logging == Logging::Append { log.encode(delta) } else { None };
            // A reader refuses data that is nested more deeply, so such a write must fail here.
            let is_readable = encoded.as_ref().is_none_or(|(_, depth)| *depth <= MAX_DEPTH);
            entry = encoded.map(|(entry, _)| entry);
            is_readable
        });
        let value = match result {
            Ok(value) => value,
            Err(error) => {
                // No bytes use the names that the refused delta has added to the name table.
                log.refused(names);
                return Err(if is_unmerged { EditError::Unmerged } else { error });
            }
        };
        if let Some(slicer) = slicer.as_mut().filter(|_| is_capturing) {
            slicer.written(writer.state(), delta, keeps_lost || observer.is_some());
        }
        if let Some(entry) = entry {
            let size = entry.bytes.len();
            log.push_own(entry);
            slicer.iter_mut().for_each(|slicer| slicer.index(writer.state(), delta));
            if let Some(observer) = observer {
                observer.written(writer.state(), delta, size, keeps_lost);
            }
            growing.replica.changed();
        }
        Ok(value)
    }

    /// Applies a delta of another replica. Returns true if the state has grown.
    ///
    /// # Panics
    ///
    /// If [`try_apply`](Self::try_apply) would refuse it.
    pub fn apply(&mut self, delta: DeltaOf<D>) -> bool {
        self.try_apply(delta).unwrap_or_else(|refused| panic!("{refused}"))
    }

    /// Applies a delta like [`apply`](Self::apply), for deltas from untrusted peers.
    ///
    /// # Errors
    ///
    /// [`ApplyError`] if the state has no room for the replica ids of the delta, or lacks events
    /// that the delta depends on; nothing has changed. In a [group](crate::sync::Group),
    /// [`ApplyError::Behind`] is also returned if a replica wrote some of it that nobody has
    /// admitted, as far as this replica and the delta know: the admission, or a state, must come
    /// first.
    pub fn try_apply(&mut self, delta: DeltaOf<D>) -> Result<bool, ApplyError> {
        let mut growing = Growing { replica: self, is_unlogged: true };
        if !growing.replica.log.is_on() {
            let grew = growing.replica.apply_observed(delta, 0);
            growing.is_unlogged = grew == Ok(true);
            return grew;
        }
        // `apply_logged` has a guard of its own.
        growing.is_unlogged = false;
        drop(growing);
        self.apply_logged(delta)
    }

    fn apply_logged(&mut self, delta: DeltaOf<D>) -> Result<bool, ApplyError> {
        if self.has(delta.events()) {
            return Ok(false);
        }
        self.flush_log();
        // The log must have each event once.
        let new_events =
            if self.version().intersects(delta.events()) { delta.without(self.version()) } else { delta };
        // A group refuses the events of strangers, whichever way they come.
        #[cfg(feature = "sync")]
        if !self.admits(&new_events) {
            return Err(ApplyError::Behind);
        }
        if let Some(slicer) = &mut self.slicer {
            slicer.prepare(self.writer.state_mut(), &new_events);
        }
        let names = self.log.name_table().len();
        let entry = self.log.encode(&new_events);
        let mut growing = Growing { replica: self, is_unlogged: true };
        let taken = growing
            .replica
            .apply_observed(new_events, entry.as_ref().map_or(0, |(entry, _)| entry.bytes.len()));
        growing.is_unlogged = false;
        drop(growing);
        if let Err(refused) = taken {
            self.log.refused(names);
            return Err(refused);
        }
        if let Some((entry, _)) = entry {
            self.log.push(entry);
        }
        self.changed();
        Ok(true)
    }

    /// Applies a delta that takes `size` bytes.
    fn apply_observed(&mut self, delta: DeltaOf<D>, size: usize) -> Result<bool, ApplyError> {
        self.stop_observing_for_nobody();
        let state = self.writer.state_mut();
        let mut observed =
            self.observer.as_mut().map(|it| move |state: &mut _, delta| it.apply(state, delta, size));
        match (self.slicer.as_mut().filter(|_| self.log.is_on()), &mut observed) {
            (Some(slicer), observed) => slicer.apply(state, delta, observed.as_mut().map(|apply| apply as _)),
            (None, Some(apply)) => apply(state, delta),
            (None, None) => state.try_apply(delta),
        }
    }

    /// Changes the state in any place, and notifies watchers.
    pub(crate) fn observed<R>(&mut self, work: impl FnOnce(&mut D::State) -> R) -> R {
        self.stop_observing_for_nobody();
        let Some(observer) = &mut self.observer else { return work(self.writer.state_mut()) };
        let (mut work, mut value) = (Some(work), None);
        observer.observe(self.writer.state_mut(), &mut |state| {
            value = work.take().map(|work| work(state));
        });
        value.expect("the observer does the work")
    }

    #[inline]
    fn stop_observing_for_nobody(&mut self) {
        // An observer computes a difference for each change, whether it has watchers or not.
        if self.observer.as_ref().is_some_and(|observer| !observer.has_watchers()) {
            self.observer = None;
        }
    }

    /// Joins with the state of another replica. Returns true if this state has grown.
    ///
    /// # Panics
    ///
    /// If [`try_join`](Self::try_join) would refuse it.
    pub fn join(&mut self, other: D::State) -> bool {
        self.try_join(Cow::Owned(other)).unwrap_or_else(|full| panic!("{full}"))
    }

    /// Joins with the state of another replica, cloning only what is new in it. Returns true if
    /// anything was.
    ///
    /// # Panics
    ///
    /// If [`try_join`](Self::try_join) would refuse it.
    pub fn join_ref(&mut self, other: &D::State) -> bool {
        self.try_join(Cow::Borrowed(other)).unwrap_or_else(|full| panic!("{full}"))
    }

    /// Joins like [`join`](Self::join) and [`join_ref`](Self::join_ref), for states from untrusted
    /// peers.
    ///
    /// # Errors
    ///
    /// [`Full`] if the state cannot name the replicas of both; nothing has changed.
    pub fn try_join(&mut self, other: Cow<'_, D::State>) -> Result<bool, Full> {
        self.interrupt_slices();
        let mut growing = Growing { replica: self, is_unlogged: true };
        // The log has no delta for a joined state, so this counts as a jump.
        let grew = growing.replica.observed(|state| state.try_join(other));
        growing.is_unlogged = grew == Ok(true);
        grew
    }

    /// Settles stable events: see [`Causal::settle`](crate::Causal::settle) for what that means. It
    /// loses data if the events are not stable. Returns true if anything was settled.
    /// [Groups](crate::sync::Group) know which events are stable.
    ///
    /// A replica that [uses slices](Self::use_slices) only advances its horizon here, and leaves the
    /// facts to [`work`](Self::work). It settles nothing while it has other work on slices. It
    /// keeps an index of the counters and remove-wins types that deltas have changed, and visits only
    /// these, unless some of the events came with a state.
    pub fn settle(&mut self, stable: &Version) -> bool {
        let mut growing = Growing { replica: self, is_unlogged: true };
        // Settlings have a count of their own: unlike a joined state, a record can store them
        // without the whole state.
        let Replica { writer, slicer, .. } = &mut *growing.replica;
        let is_new = match slicer {
            Some(slicer) => slicer.settle(writer.state_mut(), stable),
            None => writer.state_mut().settle(stable),
        };
        growing.is_unlogged = false;
        drop(growing);
        self.settled += u64::from(is_new);
        is_new
    }

    /// Sets a function that is called after the state has grown, to wake those that
    /// [watch](Self::watch). It must not block.
    pub fn on_change(&mut self, call: impl Fn() + Send + Sync + 'static) {
        self.on_change = Some(Arc::new(call));
    }

    /// Merges and settles the facts that are still to be, so that the whole state can be read.
    pub(crate) fn finish_slices(&mut self) {
        self.slicer.iter_mut().for_each(|slicer| slicer.finish(self.writer.state_mut()));
    }

    /// Does the same before the state changes or is stored as a whole, and gives up all transfers.
    pub(crate) fn interrupt_slices(&mut self) {
        self.slicer.iter_mut().for_each(|slicer| slicer.interrupt(self.writer.state_mut()));
    }

    pub(crate) fn changed(&self) {
        if let Some(on_change) = &self.on_change {
            on_change();
        }
    }

    /// Returns the number of changes of the state, of each sort. Coalesced deltas do not count, since a
    /// mark with them would also cover those that join them later.
    #[inline]
    pub(crate) fn moment(&self) -> Moment {
        Moment { deltas: self.log.span().1, jumps: self.jumps + self.staged, settlings: self.settled }
    }

    /// Returns the number of changes that must be stored for the present state.
    #[inline]
    pub(crate) fn changes(&self) -> u64 {
        self.moment().changes() + u64::from(self.log.has_coalesced())
    }

    /// Completes the state by the result of a reconciliation, which the log does not have. Returns
    /// true if it has other events.
    pub(crate) fn jump(&mut self, rest: Rest<DeltaOf<D>>) -> Result<bool, Full>
    where
        D::State: Portable,
    {
        self.stop_observing_for_nobody();
        self.interrupt_slices();
        let before = self.version().clone();
        let mut growing = Growing { replica: self, is_unlogged: true };
        let Replica { writer, observer, .. } = &mut *growing.replica;
        let completed = match observer {
            Some(observer) => observer.complete(writer.state_mut(), rest),
            None => writer.state_mut().complete(rest),
        };
        // `complete` may fail after it has changed the state, so the versions decide.
        growing.is_unlogged = before != *growing.replica.version();
        completed.map(|()| growing.is_unlogged)
    }
}

/// Turns a closure that cannot fail into one that could.
fn surely<D: Data, R>(
    write: impl FnOnce(&mut Handle<'_, D>) -> R,
) -> impl FnOnce(&mut Handle<'_, D>) -> Result<R, !> {
    |edit| Ok(write(edit))
}

/// A change of a replica's state. If something panics before the change is in the log, it is
/// counted as a jump: the state does not count as stored, and links reconcile states to send the
/// change.
struct Growing<'a, D: Data> {
    replica: &'a mut Replica<D>,
    /// True while the state may have events that are not in the log.
    is_unlogged: bool,
}

impl<D: Data> Drop for Growing<'_, D> {
    #[inline]
    fn drop(&mut self) {
        if self.is_unlogged || self.replica.writer.author.is_unreported {
            self.replica.jumps += 1;
            self.replica.changed();
        }
    }
}

impl<D: Data> Deref for Replica<D> {
    type Target = D::State;

    fn deref(&self) -> &D::State {
        self.state()
    }
}

/// Compares the data, with whatever it can be compared with.
///
/// ```
/// use rejoin::{OrSet, Replica};
/// use std::collections::BTreeSet;
///
/// let mut cart = Replica::<OrSet<String>>::new();
/// cart.edit(|cart| cart.insert("tea".into()));
/// assert_eq!(cart, BTreeSet::from(["tea"]));
/// ```
///
/// To compare two replicas, compare their [states](Replica::state).
impl<D: Data + PartialEq<T>, T> PartialEq<T> for Replica<D> {
    fn eq(&self, other: &T) -> bool {
        **self.state() == *other
    }
}

impl<D: Data<State: fmt::Debug>> fmt::Debug for Replica<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica").field("id", &self.id()).field("state", self.state()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
