//! Sets of events, as sorted intervals of counters. This file has the set operations, and `runs.rs`
//! the storage.

mod runs;
#[cfg(feature = "serde")]
mod serialized;

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use self::runs::{Run, Runs};
use crate::causality::{Dot, ReplicaId};
use crate::counts::moved;
use crate::lattice::{Crdt, Lattice};

/// A set of events: the causal context of a state.
///
/// A version lists exactly the events that a state has. It consists of intervals of counters,
/// nearly always one for each replica, `1..=n`. Gaps are possible, so events may arrive in any
/// order.
///
/// The partial order is that of sets: `a <= b` iff `b` [covers](Self::covers) `a`. Versions of
/// which neither covers the other are not comparable.
///
/// ```
/// use rejoin::{Dot, ReplicaId, Version};
///
/// let a = ReplicaId::from_u128(1);
/// let dot = |counter| Dot::new(a, counter).unwrap();
///
/// let mut seen: Version = [dot(1), dot(2), dot(5)].into_iter().collect();
/// assert!(seen.contains(dot(2)) && !seen.contains(dot(3)));
///
/// let received: Version = [dot(4), dot(5)].into_iter().collect();
/// assert_eq!(received.difference(&seen).dots().collect::<Vec<_>>(), [dot(4)]);
/// assert!(seen.union(&received));
/// assert!(received < seen);
/// ```
///
/// # Cost
///
/// `n` is the number of intervals: one for each replica, and one for each gap. An interval takes 32
/// bytes, and up to 64 if many were added one by one. Looking up, adding and removing an event are
/// `O(log n)`. Set operations with a set of `m` intervals are `O(m log n)`, and at most `O(m + n)`;
/// those that create a new set also copy up to `n` intervals in blocks. Collecting `n` dots is
/// `O(n)` if they ascend or descend, and otherwise `O(n log n)`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Version {
    /// Sorted. Intervals neither overlap nor touch, so equal sets have equal lists.
    runs: Runs,
}

impl Version {
    /// The empty set, to borrow.
    pub(crate) const EMPTY: &'static Version = &Version::new();

    /// Creates the empty set.
    pub const fn new() -> Self {
        Version { runs: Runs::None }
    }

    /// Returns true if the set is empty.
    pub fn is_empty(&self) -> bool {
        matches!(self.runs, Runs::None)
    }

    /// Returns true if the event is in the set.
    pub fn contains(&self, dot: Dot) -> bool {
        self.has_run(dot.replica(), dot.counter(), dot.counter())
    }

    /// Returns the greatest counter of `replica` in the set; 0 if there is none.
    #[inline]
    pub fn last(&self, replica: ReplicaId) -> u64 {
        let run = match &self.runs {
            Runs::None => None,
            Runs::One(only) => Some(only),
            // The last interval that starts before the greatest possible event of the replica.
            Runs::Many(_) => self.runs.up_to((replica, Dot::MAX_COUNTER)),
        };
        run.filter(|run| run.replica == replica).map_or(0, |run| run.last)
    }

    /// Creates the set of one event.
    pub(crate) fn of_one(dot: Dot) -> Self {
        let (replica, counter) = (dot.replica(), dot.counter());
        Version { runs: Runs::One(Run { replica, first: counter, last: counter }) }
    }

    /// Returns the event, if it is the only one.
    pub(crate) fn only(&self) -> Option<Dot> {
        match self.runs {
            Runs::One(Run { replica, first, last }) if first == last => Some(Dot::trusted(replica, first)),
            _ => None,
        }
    }

    /// Creates the set of the events of some runs, in any order.
    fn of_runs(runs: impl Iterator<Item = Run>) -> Self {
        let mut all: Vec<Run> = Vec::new();
        for run in runs {
            // Most input is in order, so it shrinks to a few runs before it is sorted.
            match all.last_mut() {
                Some(last) if last.leads_to(&run) => _ = last.extend(&run),
                _ => all.push(run),
            }
        }
        // By now most input is a single run, and needs no sorting.
        if all.len() > 1 {
            moved(all.len());
            // A stable sort is fast for input that is partly sorted: dots in a row, or two versions
            // one after the other.
            all.sort_by_key(Run::start);
            all.dedup_by(|next, before| {
                let is_one = before.leads_to(next);
                if is_one {
                    before.extend(next);
                }
                is_one
            });
        }
        Version { runs: all.into() }
    }

    /// Adds an event. Returns true if it was not in the set.
    pub fn insert(&mut self, dot: Dot) -> bool {
        self.insert_run(dot.replica(), dot.counter(), dot.counter())
    }

    /// Adds the events of `replica` from `first` to `last`, which must be in bounds. Returns true
    /// if any was not in the set.
    #[inline]
    pub(crate) fn insert_run(&mut self, replica: ReplicaId, first: u64, last: u64) -> bool {
        debug_assert!(1 <= first && first <= last && last <= Dot::MAX_COUNTER);
        let run = Run { replica, first, last };
        match &mut self.runs {
            // The usual case in deltas, and in states with one writer.
            Runs::One(only) if only.leads_to(&run) => only.extend(&run),
            Runs::None => {
                self.runs = Runs::One(run);
                true
            }
            _ => self.insert_anywhere(run),
        }
    }

    /// Adds a run, and merges it with those that it touches or overlaps.
    fn insert_anywhere(&mut self, run: Run) -> bool {
        // One counter more at each end also finds the runs that touch this one.
        self.runs.change((run.replica, run.first - 1), (run.replica, run.last + 1), |runs, met| {
            let Some(last) = runs[met.clone()].last().map(|met| met.last) else {
                moved(runs.len() - met.start);
                runs.insert(met.start, run);
                return true;
            };
            let whole = &mut runs[met.start];
            let before = *whole;
            (whole.first, whole.last) = (run.first.min(whole.first), run.last.max(last));
            let grows = *whole != before;
            // The new run has closed the gaps between these.
            if met.len() > 1 {
                runs.drain(met.start + 1..met.end);
            }
            grows
        })
    }

    /// Removes the events of a run, of which the set may have some.
    fn remove_run(&mut self, cut: &Run) {
        // A log removes the beginning of its only run for each delta, which needs no allocation.
        if let Runs::One(only) = &mut self.runs
            && cut.meets(only)
            && cut.first <= only.first
        {
            only.first = cut.last + 1;
            if only.first > only.last {
                self.runs = Runs::None;
            }
            return;
        }
        self.runs.change(cut.start(), cut.end(), |runs, met| {
            // The events at both ends of the cut stay, as up to two runs.
            let before = runs[met.clone()].first().filter(|met| met.first < cut.first);
            let before = before.map(|met| Run { last: cut.first - 1, ..*met });
            let after = runs[met.clone()].last().filter(|met| met.last > cut.last);
            let after = after.map(|met| Run { first: cut.last + 1, ..*met });
            moved(runs.len() - met.end);
            runs.splice(met, before.into_iter().chain(after));
        });
    }

    /// Returns true if every event of `other` is in this set.
    #[inline]
    pub fn covers(&self, other: &Version) -> bool {
        match (&self.runs, &other.runs) {
            (runs, Runs::One(run)) => runs.at(run.start()).is_some_and(|mine| mine.covers(run)),
            // Versions of the same replicas have their runs side by side, and need no search.
            _ => self.runs.are_alike(&other.runs, Run::covers) || self.lacking(other, 1).is_empty(),
        }
    }

    /// Returns the runs of `other` with events that are not in this set, but no more than `max`.
    fn lacking(&self, other: &Version, max: usize) -> Vec<Run> {
        let mut mine = self.runs.cursor();
        let is_lacking = |run: &&Run| !mine.seek(run.start()).is_some_and(|mine| mine.covers(run));
        other.runs.iter().filter(is_lacking).take(max).copied().collect()
    }

    /// Returns true if the sets have a common event.
    #[inline]
    pub fn intersects(&self, other: &Version) -> bool {
        match (&self.runs, &other.runs) {
            (Runs::None, _) | (_, Runs::None) => false,
            (runs, Runs::One(run)) | (Runs::One(run), runs) => {
                runs.at(run.start()).is_some_and(|mine| mine.meets(run))
            }
            _ => {
                let (few, many) = self.by_size(other);
                few.runs.iter().any(|run| many.runs.at(run.start()).is_some_and(|mine| mine.meets(run)))
            }
        }
    }

    /// Returns the set with fewer intervals first.
    fn by_size<'a>(&'a self, other: &'a Version) -> (&'a Version, &'a Version) {
        if self.interval_count() < other.interval_count() { (self, other) } else { (other, self) }
    }

    /// Returns true if adding or removing `n` intervals one by one is faster than a walk over all.
    fn are_few(&self, n: usize) -> bool {
        n <= 4 || n <= self.interval_count() / 64
    }

    /// Adds all events of `other`. Returns true if any was not in this set.
    #[inline]
    pub fn union(&mut self, other: &Version) -> bool {
        match other.runs {
            // Most deltas are a single interval.
            Runs::One(run) => self.insert_run(run.replica, run.first, run.last),
            _ => self.union_any(other),
        }
    }

    fn union_any(&mut self, other: &Version) -> bool {
        if self.runs.are_alike(&other.runs, |mine, run| mine.start() == run.start()) {
            // No run is new, so all blocks keep their lengths.
            return self.runs.extend_alike(&other.runs);
        }
        let missing = self.lacking(other, usize::MAX);
        let grows = !missing.is_empty();
        // A few runs move only their own blocks. Many are sorted together with the others.
        if self.are_few(missing.len()) {
            missing.into_iter().for_each(|run| _ = self.insert_anywhere(run));
        } else {
            *self = Version::of_runs(self.runs.iter().copied().chain(missing));
        }
        grows
    }

    /// Adds `other` if both sets are one interval and its events directly follow those of this set.
    /// Returns false, without a change, otherwise.
    #[inline]
    pub(crate) fn append(&mut self, other: &Version) -> bool {
        let (Runs::One(mine), Runs::One(run)) = (&mut self.runs, &other.runs) else { return false };
        let is_next = mine.replica == run.replica && mine.last + 1 == run.first;
        if is_next {
            mine.last = run.last;
        }
        is_next
    }

    /// Removes all events of `other`.
    pub fn subtract(&mut self, other: &Version) {
        // Removing a run copies the block around it if a clone shares that block.
        if !self.intersects(other) {
            return;
        }
        if matches!(self.runs, Runs::One(_)) && other.covers(self) {
            self.runs = Runs::None;
            return;
        }
        if self.are_few(other.interval_count()) {
            other.runs.iter().for_each(|cut| self.remove_run(cut));
            return;
        }
        let (mut left, mut cuts) = (Runs::None, other.runs.cursor());
        for run in self.runs.iter() {
            let mut rest = *run;
            // The cut that ends this run may extend into the next one.
            while rest.first <= rest.last
                && let Some(cut) = cuts.seek(rest.start())
                && cut.start() <= rest.end()
            {
                // The events before the cut stay.
                if rest.first < cut.first {
                    left.push(Run { last: cut.first - 1, ..rest });
                }
                rest.first = cut.last + 1;
            }
            if rest.first <= rest.last {
                left.push(rest);
            }
        }
        self.runs = left;
    }

    /// Returns the events of this set that are not in `other`: those that a peer at version `other`
    /// lacks.
    pub fn difference(&self, other: &Version) -> Version {
        let mut left = self.clone();
        left.subtract(other);
        left
    }

    /// Returns the events in both sets: those that two replicas at these versions have in common.
    ///
    /// The intersection of the versions that all replicas have acknowledged is a horizon to
    /// [settle](crate::Causal::settle), for a state that has all events of these versions.
    ///
    /// ```
    /// use rejoin::{Counter, Replica};
    ///
    /// let mut here = Replica::<Counter>::new();
    /// here.edit(|visits| visits.add(1));
    /// let mut there = here.fork();
    /// there.edit(|visits| visits.add(1));
    /// here.edit(|visits| visits.add(1));
    ///
    /// here.join_ref(there.state());
    /// let stable = here.version().intersection(there.version());
    /// assert_eq!(stable.dot_count(), 2);
    /// assert!(here.settle(&stable));
    /// ```
    pub fn intersection(&self, other: &Version) -> Version {
        let (few, many) = self.by_size(other);
        // In terms of the shorter set, so the longer one is only searched.
        few.difference(&few.difference(many))
    }

    /// Returns true if all events of `replica` from `first` to `last` are in the set.
    pub(crate) fn has_run(&self, replica: ReplicaId, first: u64, last: u64) -> bool {
        self.runs.at((replica, first)).is_some_and(|mine| mine.covers(&Run { replica, first, last }))
    }

    /// Returns the number of events of `replica` before the first missing one.
    pub(crate) fn prefix(&self, replica: ReplicaId) -> u64 {
        // Only an interval that begins at 1 has no gap before it.
        self.runs_of(replica).next().map_or(0, |(first, last)| if first == 1 { last } else { 0 })
    }

    /// Returns true if no event before the last one of its replica is missing.
    pub(crate) fn is_prefix(&self) -> bool {
        self.runs.iter().all(|run| run.first == 1)
    }

    /// Returns the replicas with an event in the set, in order.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let mut before = None;
        let ids = self.runs.iter().map(|run| run.replica);
        // A replica with gaps has several intervals in a row.
        ids.filter(move |replica| before.replace(*replica) != Some(*replica))
    }

    /// Returns the intervals as (replica, first counter, last counter), in order.
    pub fn intervals(&self) -> impl Iterator<Item = (ReplicaId, u64, u64)> + '_ {
        self.runs.iter().map(|run| (run.replica, run.first, run.last))
    }

    /// Returns the events one by one, ordered by replica and then by counter.
    ///
    /// A few bytes can encode a version with any number of events, so do not collect those of an
    /// untrusted one.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        self.intervals().flat_map(|(replica, first, last)| {
            (first..=last).map(move |counter| Dot::trusted(replica, counter))
        })
    }

    /// Returns the number of events. `O(replicas + gaps)`.
    #[inline]
    pub fn dot_count(&self) -> u128 {
        self.intervals().map(|(_, first, last)| u128::from(last - first + 1)).sum()
    }

    /// Returns the number of intervals: as many as replicas, unless there are gaps.
    pub fn interval_count(&self) -> usize {
        self.runs.len()
    }

    /// Returns the intervals of one replica.
    pub(crate) fn runs_of(&self, replica: ReplicaId) -> impl Iterator<Item = (u64, u64)> + Clone {
        let runs = self.runs.from((replica, 0));
        runs.take_while(move |run| run.replica == replica).map(|run| (run.first, run.last))
    }

    /// Splits the events of `replica` from `first` to `last` into those that are in the set and
    /// those that are not. Returns each part as its first counter, its last counter, and true if
    /// the set has it.
    pub(crate) fn parts(
        &self,
        replica: ReplicaId,
        first: u64,
        last: u64,
    ) -> impl Iterator<Item = (u64, u64, bool)> + '_ {
        let mut runs = self.runs.from((replica, first)).take_while(move |run| run.replica == replica);
        let (mut run, mut next) = (runs.next(), first);
        core::iter::from_fn(move || {
            let from = next;
            let (to, is_in) = match run {
                _ if from > last => return None,
                // The events up to the next interval are missing.
                Some(run) if run.first > from => (last.min(run.first - 1), false),
                Some(here) => {
                    run = runs.next();
                    (last.min(here.last), true)
                }
                None => (last, false),
            };
            next = to + 1;
            Some((from, to, is_in))
        })
    }

    /// Returns the part of one replica, for many lookups.
    pub(crate) fn of(&self, replica: ReplicaId) -> Counters<'_> {
        let mut runs = self.runs_of(replica);
        let (first, last) = runs.next().unwrap_or((1, 0));
        Counters { first, last, others: runs.next().map(|_| (self, replica)) }
    }

    /// Adds the intervals of a replica that comes after all others. They must be in bounds and in
    /// order, with gaps between them, and there must be at least one. Otherwise returns false, and
    /// the version must not be used.
    pub(crate) fn push(&mut self, replica: ReplicaId, runs: impl IntoIterator<Item = (u64, u64)>) -> bool {
        let mut before = None;
        for (first, last) in runs {
            // Touching intervals are refused too, because equal sets must have equal lists.
            let follows = before.is_none_or(|before| before + 1 < first);
            if first == 0 || first > last || last > Dot::MAX_COUNTER || !follows {
                return false;
            }
            self.runs.push(Run { replica, first, last });
            before = Some(last);
        }
        before.is_some()
    }
}

/// The part of one replica in a [`Version`], for many lookups.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counters<'a> {
    /// The first interval, which is nearly always the only one.
    first: u64,
    last: u64,
    /// The version in which the other intervals are looked up; `None` if there are no others.
    others: Option<(&'a Version, ReplicaId)>,
}

impl Counters<'_> {
    /// Returns the least counter; 1 if there is none.
    pub(crate) fn first(self) -> u64 {
        self.first
    }

    /// Returns the greatest counter; 0 if there is none.
    pub(crate) fn last(self) -> u64 {
        self.others.map_or(self.last, |(version, replica)| version.last(replica))
    }

    /// Returns true if all events from `first` to `last` are there.
    pub(crate) fn has_run(self, first: u64, last: u64) -> bool {
        self.first <= first && last <= self.last
            || self.others.is_some_and(|(version, replica)| version.has_run(replica, first, last))
    }

    #[inline]
    pub(crate) fn contains(self, counter: u64) -> bool {
        (self.first..=self.last).contains(&counter)
            || self.others.is_some_and(|(version, replica)| version.has_run(replica, counter, counter))
    }
}

impl Default for Version {
    fn default() -> Self {
        Version::new()
    }
}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        match (self.covers(other), other.covers(self)) {
            (true, true) => Some(Ordering::Equal),
            (true, false) => Some(Ordering::Greater),
            (false, true) => Some(Ordering::Less),
            (false, false) => None,
        }
    }
}

impl Lattice for Version {
    fn join(&mut self, other: Self) -> bool {
        if self.is_empty() {
            // The other set is taken over as it is, and its blocks are not copied.
            *self = other;
            return !self.is_empty();
        }
        self.union(&other)
    }
}

impl Crdt for Version {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl Version {
    /// Creates a version of runs of consecutive dots, each with its length.
    pub(crate) fn from_runs(runs: impl IntoIterator<Item = (Dot, u64)>) -> Self {
        let run = |(dot, len): (Dot, u64)| {
            let first = dot.counter();
            Run { replica: dot.replica(), first, last: first + (len - 1) }
        };
        Version::of_runs(runs.into_iter().map(run))
    }
}

impl FromIterator<Dot> for Version {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        Version::from_runs(dots.into_iter().map(|dot| (dot, 1)))
    }
}

impl Extend<Dot> for Version {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, dots: I) {
        let more: Version = dots.into_iter().collect();
        if !more.is_empty() {
            self.join(more);
        }
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs = |replica| -> Vec<_> { self.runs_of(replica).map(|(first, last)| first..=last).collect() };
        f.debug_map().entries(self.replicas().map(|replica| (replica, runs(replica)))).finish()
    }
}

#[cfg(test)]
mod tests;
