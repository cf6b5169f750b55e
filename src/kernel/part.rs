//! Parts of states: the exact difference that two replicas have found, and the steps of a join in
//! slices.

use alloc::sync::Arc;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::context::{AppliedRuns, Selection};
use super::unwinding::guarded;
use super::{Applying, Change, Delta, DotStore, Earlier, Full, Merging, Settling};
use crate::causality::{Names, Version};
use crate::kernel::Causal;

/// The part that a state lacks to become the join of itself and another state.
///
/// It was determined for the state at version `base`. The state may have applied and settled more
/// events since.
#[derive(Clone, Debug, Default)]
pub struct Rest<D> {
    /// The version of the state when the two were compared.
    pub(crate) base: Version,
    /// Its horizon at that time.
    pub(crate) horizon: Version,
    /// The union of both horizons, which the state must settle once it is completed.
    pub(crate) settled: Version,
    /// The other state's version.
    pub(crate) seen: Version,
    /// The facts that the other state has killed before they arrived.
    pub(crate) ahead: Version,
    /// The facts within `base` that the other state has removed.
    pub(crate) gone: Version,
    /// The other state's live facts outside `base`.
    pub(crate) facts: D,
}

impl<S: DotStore> Rest<Delta<S>> {
    /// Returns the facts that are dead in the other state, and may be live here.
    pub(super) fn dead(&self) -> Version {
        // The other state has listed its live facts outside the base. All others that it knows are
        // dead, even if their events have arrived here by another way since.
        let mut dead = self.seen.difference(&self.base);
        dead.subtract(&self.facts.events);
        dead.union(&self.ahead);
        dead.union(&self.gone);
        dead
    }
}

impl<S: DotStore> Causal<S> {
    /// Returns what this state keeps of the wanted events: live facts, and the elements and
    /// deletions of sequences.
    ///
    /// Do not apply it: it only serves to complete another state.
    pub(crate) fn facts_of(&self, wanted: &Version) -> Delta<S> {
        let change = self.store.export(&self.context.names, &Selection::new(&self.context.names, wanted));
        let mut steps = Vec::new();
        change.visit(&mut |step| steps.push((step.dot, step.len)));
        Delta { events: Version::from_runs(steps), change, ..Delta::default() }
    }

    /// Joins with another state, of which only the missing part was sent. If the other one has
    /// settled more, this one must settle the same next.
    ///
    /// # Errors
    ///
    /// [`Full`] if the state has no room for the replica ids of both; nothing has changed.
    pub(crate) fn complete(&mut self, rest: Rest<Delta<S>>) -> Result<(), Full> {
        let mut gone = rest.dead();
        let Rest { horizon, seen, ahead, facts, .. } = rest;
        self.context.name_all(&seen, Names::FOR_OTHERS)?;
        // A fact is new only if its event is. Otherwise it is live here already, or was killed.
        let fresh = facts.events.difference(&self.context.seen).intersection(&seen);
        let (killed, applied) = (&mut Vec::new(), &mut SmallVec::new());
        let (context, runs) = (&self.context, &mut AppliedRuns::default());
        let mut applying = Applying { context, fresh: &fresh, killed, applied, runs, sweeping: Vec::new() };
        guarded(
            &mut self.store,
            |store| store.apply(facts.change, &mut applying),
            |store| store.prune(&Selection::of_undone(&self.context.names, &fresh)),
        );
        gone = gone.intersection(&self.context.seen);
        self.context.see(&seen, &ahead);
        // An honest peer has listed these as ahead.
        self.context.see(Version::EMPTY, &runs.killed);
        // As in a join, a place that was settled here since may have become empty for a reader.
        self.bury(&gone, None, *self.context.horizon != horizon);
        Ok(())
    }
}

impl<S: DotStore> Causal<S> {
    /// Returns a state with this context and other facts, whose tags are those of this state.
    pub(crate) fn with_store(&self, store: S) -> Self {
        Causal { context: self.context.clone(), store }
    }

    pub(crate) fn into_store(self) -> S {
        self.store
    }

    pub(crate) fn store_mut(&mut self) -> (&mut S, &Names) {
        (&mut self.store, &self.context.names)
    }

    /// Returns true if both have the same context, and give dots the same tags.
    pub(crate) fn same_context(&self, other: &Self) -> bool {
        self.context == other.context && self.names().ids() == other.names().ids()
    }

    /// Returns copies of the facts that a delta is about to kill, and perhaps of others. If
    /// `is_written` is true, it is the last transaction, and still has the facts that it has killed.
    pub(crate) fn killed_by(&self, delta: &Delta<S>, is_written: bool) -> S {
        let written = if is_written { delta.events() } else { Version::EMPTY };
        let sweeping = &if is_written { Vec::new() } else { delta.sweeps.by_event() };
        let earlier = Earlier { names: self.names(), written, sweeping, is_for_kills: true };
        self.store.before(&delta.change, &earlier)
    }

    /// Joins the context with that of another state, and returns it as it was before, without
    /// facts. The facts must be [merged](Self::merging) next.
    ///
    /// # Errors
    ///
    /// [`Full`] if the state has no room for the replica ids of both; nothing has changed.
    pub(crate) fn join_context(&mut self, other: &Self) -> Result<Self, Full> {
        if self.context.seen.is_empty() && other.names().len() <= Names::FOR_OTHERS as usize {
            // The facts can then move in with the tags that they have.
            self.context.names = other.names().clone();
        }
        self.context.name_all(other.version(), Names::FOR_OTHERS)?;
        let before = self.with_store(S::default());
        self.context.see(other.version(), other.ahead());
        Arc::make_mut(&mut self.context.horizon).union(other.horizon());
        self.context.assert_invariants();
        Ok(before)
    }

    /// Returns the context for merging the facts of another state, whose replicas have names here.
    pub(crate) fn merging<'a>(&'a self, other: &'a Self) -> Merging<'a> {
        Merging::new(&self.context, &other.context)
    }

    /// Returns the context for settling the facts between an earlier horizon and the present one.
    pub(crate) fn settling_since(&self, before: &Version) -> Settling {
        Settling::new(self.names(), before, &self.context.horizon)
    }
}
