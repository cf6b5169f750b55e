//! The root of a causal state: applying, joining and settling, each as a whole even if the code of
//! a key or value panics.

#[cfg(feature = "serde")]
mod serialized;

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::ops::Deref;

use smallvec::SmallVec;

use super::context::{AppliedRuns, Context};
use super::unwinding::guarded;
use super::{
    ApplyError, Applying, Delta, DotStore, Dots, Full, Merging, Selection, Settling, Translation, bury,
};
use crate::causality::{Dot, Names, ReplicaId, Version};
use crate::lattice::{Crdt, Lattice};

/// The root of a causal state: a store, and the version that names it.
///
/// It is the whole [state](crate::Replica::state) of a [`Replica`](crate::Replica), to be stored,
/// sent or merged. It dereferences to its store for reading: a `Causal<OrSet<T>>` has the methods
/// of [`OrSet<T>`](crate::OrSet) that take `&self`.
///
/// ```
/// use rejoin::{Causal, Crdt, OrSet, Replica};
///
/// let mut shop = Replica::<OrSet<&str>>::new();
/// let delta = shop.edit(|set| set.insert("milk")).delta;
///
/// let mut by_delta = Causal::<OrSet<&str>>::default();
/// assert!(by_delta.apply(delta.clone()));
/// assert!(!by_delta.apply(delta)); // nothing new in it
///
/// let mut by_state = Causal::<OrSet<&str>>::default();
/// by_state.join_ref(shop.state());
/// assert_eq!(by_state, by_delta);
/// assert!(by_state.contains("milk"));
/// ```
///
/// # Cost
///
/// | | |
/// |---|---|
/// | [`same_version`](Self::same_version) | `O(replicas)` |
/// | [`apply`](Crdt::apply) | `O(delta · log n)` |
/// | [`join`](Lattice::join), [`join_ref`](Self::join_ref), nothing new in the other | `O(replicas)` |
/// | `join`, nothing here that the other lacks | `O(replicas)`: the other state moves in; and the old one is dropped |
/// | `join` of states that have diverged | `O(n)` |
/// | memory beside the store | some 100 bytes per replica: 32 in the version, 20 in the table of names, and slack |
///
/// # Elements
///
/// Keys and values must behave as usual: `Ord` is total, `Eq` agrees with it, `Clone` returns an
/// equal value, and equal values are indistinguishable.
///
/// If `Ord`, `Clone` or `Drop` panics, the panic unwinds, and the state is valid. A join or a
/// settling has happened as a whole or not at all. Of a delta, some events may have been applied,
/// as the [version](Self::version) shows, and the others can be applied again.
///
/// # Equality
///
/// `==` compares facts and dots, one by one. States of one root with equal versions are equal, so
/// [`same_version`](Self::same_version) gives the same answer faster. Stores (`*state`) are
/// compared by their readings, without dots.
#[derive(Clone, Default)]
pub struct Causal<S> {
    pub(super) context: Context,
    pub(super) store: S,
}

impl<S: Default> Causal<S> {
    /// Creates the empty state.
    pub fn new() -> Self {
        Causal::default()
    }
}

impl<S> Causal<S> {
    /// Returns the events of this state. They name the state, and serve as a token for reading your
    /// own writes.
    pub fn version(&self) -> &Version {
        &self.context.seen
    }

    /// Returns the facts that were killed before their own events arrived.
    ///
    /// It is always empty if deltas arrive in causal order.
    pub fn ahead(&self) -> &Version {
        &self.context.ahead
    }

    /// Returns the settled events: see [`settle`](Self::settle).
    pub fn horizon(&self) -> &Version {
        &self.context.horizon
    }

    /// Returns true if both states have the same events and have settled the same. States of one
    /// root are then equal. `O(replicas)`.
    pub fn same_version(&self, other: &Self) -> bool {
        self.context.seen == other.context.seen && self.context.horizon == other.context.horizon
    }

    /// Returns the facts of one leaf with the dots of their events, in the order of the dots; none
    /// if `leaf` finds no leaf.
    ///
    /// ```
    /// use rejoin::kernel::Newtype;
    /// use rejoin::{MvRegister, Replica};
    ///
    /// let mut a = Replica::<MvRegister<u8>>::new();
    /// let mut b = Replica::<MvRegister<u8>>::new();
    /// a.edit(|register| register.set(7));
    /// b.edit(|register| register.set(7));
    /// a.join_ref(b.state());
    ///
    /// assert_eq!(a.get(), Some(&7)); // one value,
    /// let writers: Vec<_> = a.facts(|register| Some(register.inner())).map(|(dot, _)| dot.replica()).collect();
    /// assert_eq!(writers.len(), 2); // written twice
    /// ```
    pub fn facts<V: 'static>(
        &self,
        leaf: impl for<'s> FnOnce(&'s S) -> Option<&'s Dots<V>>,
    ) -> impl Iterator<Item = (Dot, &V)> {
        leaf(&self.store).into_iter().flat_map(|dots| dots.with_dots(&self.context.names))
    }

    /// Returns the names that resolve the tags of this state.
    #[doc(hidden)]
    pub fn names(&self) -> &Names {
        &self.context.names
    }
}

impl<S: DotStore> Causal<S> {
    /// Joins with a borrowed state, and clones its new facts.
    ///
    /// Returns true if any event was new, or newly settled. `O(replicas)` if none was.
    ///
    /// # Panics
    ///
    /// If the state has no room for the replica ids of both: see [`try_join`](Self::try_join).
    pub fn join_ref(&mut self, other: &Self) -> bool {
        self.try_join(Cow::Borrowed(other)).unwrap_or_else(|full| panic!("{full}"))
    }

    /// Joins with a state, or refuses it as a whole.
    ///
    /// # Errors
    ///
    /// [`Full`] if the two have more than about a million replicas together; nothing has changed.
    pub fn try_join(&mut self, other: Cow<'_, Self>) -> Result<bool, Full> {
        // A replica that has seen as much can settle the same events.
        if self.context.seen.covers(&other.context.seen) {
            return Ok(!other.context.horizon.is_empty() && self.settle(&other.context.horizon));
        }
        // A state that has seen everything here takes the place of this one, if its names leave
        // room for those of local writers.
        if other.context.seen.covers(&self.context.seen)
            && other.context.names.len() <= Names::FOR_STATES as usize
        {
            let before = core::mem::replace(self, other.into_owned());
            self.settle(&before.context.horizon);
            return Ok(true);
        }
        self.context.name_all(&other.context.seen, Names::FOR_OTHERS)?;
        let (theirs, store) = match other {
            Cow::Borrowed(Causal { context, store }) => (Cow::Borrowed(context), Cow::Borrowed(store)),
            Cow::Owned(Causal { context, store }) => (Cow::Owned(context), Cow::Owned(store)),
        };
        let merging = Merging::new(&self.context, &theirs);
        let fresh = theirs.seen.difference(&self.context.seen);
        // Dropping the previous store may panic, so this comes last.
        let mut before = merging.changes_values().then(|| self.store.clone());
        let mut dead = S::Change::default();
        guarded(
            &mut self.store,
            |mine| mine.merge(store, &merging, &mut dead),
            |mine| match before.take() {
                Some(before) => *mine = before,
                None => mine.prune(&Selection::of_undone(&self.context.names, &fresh)),
            },
        );
        let (events, has_places) = merging.into_dead();
        self.context.see(&theirs.seen, &theirs.ahead);
        let has_settled_otherwise = self.context.horizon != theirs.horizon;
        if has_settled_otherwise {
            Arc::make_mut(&mut self.context.horizon).union(&theirs.horizon);
        }
        let events = events.into_iter().map(|tag| self.context.names.dot(tag)).collect();
        // Dropping a key may panic, so the places that are not used are dropped last.
        let (places, _unused) = if has_places { (Some(dead), None) } else { (None, Some(dead)) };
        self.bury(&events, places, has_settled_otherwise);
        Ok(true)
    }

    /// Drops the facts of `dead` events, by a change that kills them if there is one; and empty
    /// remove-wins places of which each of two joined states had settled a part.
    pub(super) fn bury(
        &mut self,
        dead: &Version,
        mut change: Option<S::Change>,
        has_settled_otherwise: bool,
    ) {
        let Causal { context, store } = self;
        let Context { names, horizon, .. } = &*context;
        let settling = has_settled_otherwise.then(|| Settling::new(names, horizon, horizon));
        bury(store, |store| {
            // If a key panics when it is looked up, the facts are found by their events the next
            // time.
            if let Some(change) = change.take() {
                let (killed, applied) = (&mut Vec::new(), &mut SmallVec::new());
                let runs = &mut AppliedRuns::default();
                let mut applying =
                    Applying { context, fresh: dead, killed, applied, runs, sweeping: Vec::new() };
                store.apply(change, &mut applying);
            } else if !dead.is_empty() {
                store.prune(&Selection::new(names, dead));
            }
            // Nothing is left to combine: common facts have the value of the side that has settled
            // more. But each side may have settled a part of a remove-wins place, which can be
            // dropped now.
            if let Some(settling) = &settling {
                settling.settle(store);
            }
        });
        self.context.assert_invariants();
    }

    /// Settles stable events (garbage collection): combines or drops facts that are needed only
    /// against concurrent events. No reading changes. Returns true if anything was settled that was
    /// not before.
    ///
    /// | type | what is settled |
    /// |---|---|
    /// | [`Counter`](crate::Counter) | becomes one increment for each replica (a few, if a sum does not fit 64 bits) |
    /// | [`RwSet`](crate::RwSet), [`DwFlag`](crate::DwFlag) | removals and disablings are dropped |
    /// | [`Text`](crate::Text), [`List`](crate::List), [`RichText`](crate::RichText) | deletions are dropped, and so are tombstones, unless others hang on them |
    /// | [`ListOf`](crate::ListOf), [`MovableTree`](crate::MovableTree) | removed items and earlier moves are dropped, except for positions that others hang on |
    /// | all others | stays as it is |
    ///
    /// A [`Document`](crate::Document) and a [`Shared`](crate::Shared) record settle nothing.
    ///
    /// **This loses data unless `horizon` is stable.** An event is stable here if every replica
    /// that may write has acknowledged a version which contains the event, *and* this state has all
    /// events of that replica in that version. Every event that has not arrived here was then made
    /// by a replica that had seen the stable one. It is not enough that every replica has seen it
    /// by now: a removal that was made without seeing it may be in flight.
    ///
    /// For each replica, the part of `horizon` up to the first gap is used, as far as this state
    /// has seen it. The rest has no effect.
    ///
    /// The [`horizon`](Self::horizon) is part of the state, of its equality, its bytes and its
    /// digest, and is joined like the version. States of one root that have seen and settled the
    /// same, and have the causes of all their events, are equal. A replica that has not seen the
    /// settled events may have to refuse deltas of a writer that has settled them: see
    /// [`try_apply`](Self::try_apply).
    ///
    /// ```
    /// use rejoin::{Counter, Replica};
    ///
    /// let mut a = Replica::<Counter>::new();
    /// for _ in 0..100 {
    ///     a.edit(|visits| visits.add(1));
    /// }
    /// let mut state = a.into_state(); // there is no other replica, so all of it is stable
    /// let all = state.version().clone();
    /// assert!(state.settle(&all));
    /// assert_eq!(state.get(), 100);
    /// assert_eq!(state.facts(|visits| Some(rejoin::kernel::Newtype::inner(visits))).count(), 1);
    /// ```
    ///
    /// # Cost
    ///
    /// `O(n)` if there is anything to settle, otherwise `O(replicas)`. So settle periodically, not
    /// after each delta.
    pub fn settle(&mut self, horizon: &Version) -> bool {
        let Some(before) = self.advance_horizon(horizon) else { return false };
        let settling = Settling::new(&self.context.names, &before, &self.context.horizon);
        bury(&mut self.store, |store| settling.settle(store));
        self.context.assert_invariants();
        true
    }

    /// Advances the horizon, and returns the former one unless it stays. The facts must be settled
    /// next.
    pub(crate) fn advance_horizon(&mut self, horizon: &Version) -> Option<Arc<Version>> {
        let mut newly_settled = Version::new();
        for replica in horizon.replicas() {
            // Without gaps, one counter for each replica decides whether a fact is settled.
            let last = horizon.prefix(replica).min(self.context.seen.prefix(replica));
            if last > self.context.horizon.last(replica) {
                newly_settled.insert_run(replica, 1, last);
            }
        }
        if newly_settled.is_empty() || !S::CAN_SETTLE {
            return None;
        }
        let before = Arc::clone(&self.context.horizon);
        Arc::make_mut(&mut self.context.horizon).union(&newly_settled);
        Some(before)
    }

    /// Applies a delta, or refuses it as a whole.
    ///
    /// # Errors
    ///
    /// [`ApplyError::Full`] if the state has no room for the replica ids of the delta.
    /// [`ApplyError::Behind`] if the delta depends on [settled](Self::settle) events that neither
    /// this state nor the delta has. Nothing has changed.
    pub fn try_apply(&mut self, delta: Delta<S>) -> Result<bool, ApplyError> {
        self.apply_within(delta, Names::FOR_OTHERS)
    }

    pub(super) fn apply_within(&mut self, delta: Delta<S>, max_names: u32) -> Result<bool, ApplyError> {
        self.apply_by(delta, max_names, S::apply).map(|applied| applied.is_some())
    }

    /// Applies a delta by calling `apply` with its change. Returns `None` if it has no new events.
    #[inline]
    pub(crate) fn apply_by<R>(
        &mut self,
        delta: Delta<S>,
        max_names: u32,
        apply: impl FnOnce(&mut S, S::Change, &mut Applying<'_>) -> R,
    ) -> Result<Option<R>, ApplyError> {
        let mut fresh = delta.events;
        fresh.subtract(&self.context.seen);
        if fresh.is_empty() {
            return Ok(None);
        }
        // A swept fact that arrives after its sweep would be live, so all of them must have been
        // seen.
        if !delta.sweeps.are_within(&self.context.seen, &fresh) {
            return Err(ApplyError::Behind);
        }
        self.context.name_all(&fresh, max_names)?;
        let mut applied = (self, fresh, Vec::new(), SmallVec::new(), AppliedRuns::default());
        let applied_by = guarded(
            &mut applied,
            |(state, fresh, killed, applied, runs)| {
                let (context, sweeping) = (&state.context, delta.sweeps.by_event());
                let mut applying = Applying { context, fresh, killed, applied, runs, sweeping };
                apply(&mut state.store, delta.change, &mut applying)
            },
            |(state, _, killed, applied, runs)| {
                // The state has the events of the finished places, and no others.
                runs.applied.extend(applied.drain(..));
                state.context.add_delta(&runs.applied, killed, &runs.killed);
                // A place may have been left empty.
                state.store.prune(&Selection::new(&state.context.names, Version::EMPTY));
            },
        );
        let (state, fresh, killed, _, runs) = &mut applied;
        state.context.add_delta(fresh, killed, &runs.killed);
        state.context.work += runs.work;
        Ok(Some(applied_by))
    }
}

impl<S> Causal<S> {
    /// Creates a state from parts that were read and checked, and in which replicas are indices
    /// into `replicas`.
    pub(crate) fn from_decoded(
        replicas: Vec<ReplicaId>,
        seen: Version,
        ahead: Version,
        horizon: Version,
        store: S,
    ) -> Option<Self> {
        (replicas.len() <= Names::FOR_SAVED as usize).then(|| Causal {
            context: Context {
                names: Names::sorted(replicas),
                seen,
                ahead,
                horizon: horizon.into(),
                work: 0,
            },
            store,
        })
    }
}

impl<S> Deref for Causal<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.store
    }
}

impl<S: DotStore> Lattice for Causal<S> {
    /// # Panics
    ///
    /// If the state has no room for the replica ids of both: see [`Causal::try_join`].
    fn join(&mut self, other: Self) -> bool {
        self.try_join(Cow::Owned(other)).unwrap_or_else(|full| panic!("{full}"))
    }
}

impl<S: DotStore> Crdt for Causal<S> {
    type Delta = Delta<S>;

    /// # Panics
    ///
    /// If the state has no room for the replica ids, or lacks events that the delta's writer had
    /// settled: see [`Causal::try_apply`].
    fn apply(&mut self, delta: Delta<S>) -> bool {
        self.try_apply(delta).unwrap_or_else(|refused| panic!("{refused}"))
    }
}

impl<S: DotStore> PartialEq for Causal<S> {
    fn eq(&self, other: &Self) -> bool {
        self.context == other.context
            && self.store.same(&other.store, &Translation::new(&self.context.names, &other.context.names))
    }
}

impl<S: DotStore> Eq for Causal<S> {}

impl<S: fmt::Debug> fmt::Debug for Causal<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut state = f.debug_struct("Causal");
        state
            .field("store", &self.store)
            .field("version", &self.context.seen)
            .field("ahead", &self.context.ahead);
        if !self.context.horizon.is_empty() {
            state.field("horizon", &self.context.horizon);
        }
        state.finish_non_exhaustive()
    }
}
