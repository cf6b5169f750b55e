//! Elements that have arrived before their parents. They have no place in the reading order yet.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::change::Run;
use super::values::Values;
use crate::causality::{Dot, Version};

/// Runs that wait for their parents, found by parent and by event.
#[derive(Clone)]
pub(super) struct Waiting<V> {
    /// By their first elements. They do not overlap.
    runs: BTreeMap<Dot, Run<V>>,
    /// The first elements of the runs that wait for each parent.
    by_parent: BTreeMap<Dot, SmallVec<Dot, 1>>,
}

impl<V: Values> Waiting<V> {
    pub(super) fn new() -> Self {
        Waiting { runs: BTreeMap::new(), by_parent: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns true if a run waits for one of `len` elements from `first` on.
    #[inline]
    pub(super) fn awaits(&self, first: Dot, len: u64) -> bool {
        !self.is_empty() && self.by_parent.range(first..=first.plus(len - 1)).next().is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Run<V>> {
        self.runs.values()
    }

    pub(super) fn into_runs(self) -> impl Iterator<Item = Run<V>> {
        self.runs.into_values()
    }

    pub(super) fn add(&mut self, parent: Dot, run: Run<V>) {
        self.by_parent.entry(parent).or_default().push(run.first);
        self.runs.insert(run.first, run);
    }

    /// Removes the children of the first parent from `first` to `last` that has any. Returns them
    /// in descending order.
    pub(super) fn children(&mut self, first: Dot, last: Dot) -> Option<Vec<Run<V>>> {
        let parent = *self.by_parent.range(first..=last).next()?.0;
        let mut children = self.by_parent.remove(&parent)?;
        // The caller takes them from the end, the least one first.
        children.sort_unstable_by_key(|child| core::cmp::Reverse(*child));
        Some(children.iter().filter_map(|child| self.runs.remove(child)).collect())
    }

    /// Deletes elements, and moves their values to `dead`.
    pub(super) fn delete(&mut self, victims: &Version, dead: &mut V) {
        for (replica, first, last) in victims.intervals() {
            let (from, to) = (Dot::trusted(replica, first), Dot::trusted(replica, last));
            // The run before the victims may reach into them.
            let before = self.runs.range(..from).next_back().filter(|(_, run)| run.last() >= from);
            let met = before.into_iter().chain(self.runs.range(from..=to));
            let met: Vec<Dot> =
                met.filter(|(_, run)| run.values.is_some()).map(|(first, _)| *first).collect();
            for run in met.iter().filter_map(|first| self.runs.remove(first)).collect::<Vec<_>>() {
                let start = run.first;
                run.split_by(victims, |mut run, is_gone| {
                    if is_gone {
                        run.values.take().into_iter().for_each(|values| dead.append(values));
                    }
                    // The parts after the first wait for it.
                    match run.parent.filter(|_| run.first != start) {
                        Some(parent) => self.add(parent, run),
                        None => _ = self.runs.insert(run.first, run),
                    }
                });
            }
        }
    }

    /// Returns the elements that are not deleted.
    pub(super) fn living(&self) -> impl Iterator<Item = (Dot, u64)> {
        self.iter().filter(|run| run.values.is_some()).map(|run| (run.first, run.len))
    }
}
