//! Parts of states, for two replicas that have compared their states and know the exact difference.

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::context::{AppliedRuns, Selection};
use super::unwinding::guarded;
use super::{Applying, Change, Delta, DotStore, Full};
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
