//! Settling must be invisible: a replica reads the same whether it settles early, late or never.

use alloc::format;
use alloc::vec::Vec;

use super::{Informed, World};
use crate::lattice::Crdt;
use crate::laws::story::Line;
use crate::laws::values::{Verdict, alike, broken};
use crate::laws::{Law, Subject};

/// The number of states that settle early in each history.
const SETTLED_EARLY: usize = 8;

impl<S: Subject> World<'_, S> {
    /// Lets replicas settle, before and after the last events arrive.
    pub(super) fn settle(&mut self) -> Verdict {
        let all: Vec<usize> = (0..self.events.len()).collect();
        let whole = all.iter().fold(S::State::default(), |mut whole, event| {
            whole.apply(self.deltas[*event].clone());
            whole
        });
        let mut settled = whole.clone();
        // Nothing was settled, so there is nothing to compare.
        if !self.subject.settle(&mut settled, &self.group(&all)) {
            return Ok(());
        }
        self.story.push(Line::Settles(all.clone(), all));
        self.reads_the_same(&settled, &whole)?;
        self.story.pop();
        for at in (0..self.met.len()).rev().take(SETTLED_EARLY) {
            self.settle_early(at, &settled)?;
        }
        self.write_settled(&settled, &whole)
    }

    fn reads_the_same(&self, settled: &S::State, plain: &S::State) -> Verdict {
        let (settled, plain) = (self.subject.read(settled), self.subject.read(plain));
        if settled == plain {
            return Ok(());
        }
        broken(Law::Settling, format!("settled, it reads {settled:?}\notherwise         {plain:?}"))
    }

    /// Settles one of the states that occurred, as far as it is stable there, and then delivers the
    /// rest. `settled` has received everything before it was settled.
    fn settle_early(&mut self, at: usize, settled: &S::State) -> Verdict {
        let Informed { state, knows } = self.met[at].clone();
        let missing: Vec<usize> = (0..self.events.len()).filter(|event| !knows.contains(*event)).collect();
        // The writers of the missing events knew the stable ones.
        let is_stable = |event: &usize| missing.iter().all(|late| self.events[*late].knew.contains(*event));
        let stable: Vec<usize> = knows.iter().filter(is_stable).collect();
        let mut early = state.clone();
        // A state with all events was checked before.
        if missing.is_empty() || !self.subject.settle(&mut early, &self.group(&stable)) {
            return Ok(());
        }
        self.story.push(Line::Settles(knows.iter().collect(), stable));
        self.reads_the_same(&early, &state)?;
        missing.iter().for_each(|event| _ = early.apply(self.deltas[*event].clone()));
        // Everything is stable once all events have arrived. Settling in two steps must lead to the
        // same state.
        self.subject.settle(&mut early, &self.group(&(0..self.events.len()).collect::<Vec<_>>()));
        alike(self.subject, Law::Settling, settled, &early)?;
        self.story.pop();
        Ok(())
    }

    /// Writes to the settled state of everything, and delivers that to a replica that has not
    /// settled.
    fn write_settled(&mut self, settled: &S::State, whole: &S::State) -> Verdict {
        for mutation in self.subject.mutations() {
            let (mut here, mut there) = (settled.clone(), whole.clone());
            let delta = self.subject.write(&mut here, &mut self.hands[0].duplicate(), &mutation);
            there.apply(delta);
            self.story.push(Line::WritesSettled(format!("{mutation:?}")));
            self.reads_the_same(&here, &there)?;
            self.story.pop();
        }
        Ok(())
    }
}
