//! The past of a replica: its records, and the state at any version.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use super::RecordError;
use super::recovery::{Checkpoint, Part, Recovery, complete, is_whole, join};
use crate::causality::{Dot, ReplicaId, Version};
use crate::codec::Columns;
use crate::kernel::observe::{Diff, Observe};
use crate::kernel::{Causal, DotStore, Events, Root};
use crate::replica::durability::Series;
use crate::replica::{Portable, Replicated};

/// The size of records after which a checkpoint is made, in bytes. Decoding them takes some
/// microseconds.
const MIN_CHECKPOINT_BYTES: usize = if cfg!(test) { 100 } else { 4 << 10 };

/// The past of a replica: what was written when, and the state at any version.
///
/// It is made of the replica's [records](crate::persist::Record). A `Folder` that
/// keeps them returns it: see `Folder::keep_history`. Applications with a
/// database [add](Self::add) the records that they have there.
///
/// ```
/// use rejoin::persist::History;
/// use rejoin::kernel::Newtype;
/// use rejoin::{OrSet, Replica};
///
/// let mut list = Replica::<OrSet<String>>::new();
/// let mut history = History::<OrSet<String>>::new();
/// for (time, item) in [(1_000, "tea"), (2_000, "milk")] {
///     list.edit(|list| list.insert(item.into()));
///     if let Some(record) = list.unstored() {
///         history.add(record.bytes, Some(time))?;
///         list.stored(record.mark);
///     }
/// }
///
/// let then = history.at(&history.version_at(1_500)).unwrap();
/// assert!(then.contains("tea") && !then.contains("milk"));
/// assert_eq!(then.diff_to(list.state()).added, ["milk"]);
///
/// let milk = history.blame(|list| list.inner().get("milk")); // the writer, and the time
/// assert!(matches!(milk[..], [(event, Some(2_000))] if event.replica() == list.id()));
/// # Ok::<(), rejoin::persist::RecordError>(())
/// ```
///
/// # Available versions
///
/// The history has the versions that the replica has had since the first record, and all others
/// whose events arrived since, one by one. What came at once is one step: a
/// [joined](crate::Replica::join) state, or what a link has found in a reconciliation after a long
/// time apart.
///
/// The state at a version consists of the events of that version, applied to an empty state. What
/// was [settled](Causal::settle) at that time is settled in it; then the version must be one that
/// some replica has had.
///
/// # Cost
///
/// It holds all records in memory, the latest state, and earlier ones in encoded form, which
/// together take no more bytes than the records. [`at`](Self::at) decodes the last one within the
/// version, and the records after it: about as many bytes again.
pub struct History<D: Replicated> {
    latest: Recovery<D>,
    /// The version after the last record. `latest` may have a part of a refused one.
    version: Version,
    records: Vec<Kept>,
    changes: Vec<Change>,
    /// The last event of each run, with the counter of its first one, and the number of its change.
    runs: BTreeMap<Dot, (u64, usize)>,
    /// Events that the replica once had, and has lost.
    lost: Version,
    ids: Vec<ReplicaId>,
    /// The size of the last whole state among the records, and of the records after it.
    sizes: (usize, usize),
}

/// Events that were stored together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The time when they were stored here, in milliseconds since the Unix epoch; `None` if it is
    /// not known.
    pub at: Option<u64>,
    /// The events. Their dots name the replicas that have written them.
    pub events: Version,
}

struct Kept {
    bytes: Vec<u8>,
    /// The version of the state, if the record has it as a whole, or if there is a checkpoint.
    whole: Option<Version>,
    /// The state after the record. Reading a later version begins here.
    checkpoint: Option<Box<Checkpoint>>,
    /// The number of changes up to here.
    changes: usize,
    /// True if the state lacks events that it had before: the disk was damaged, and the replica has
    /// lost them.
    is_setback: bool,
}

impl<D: Replicated> Default for History<D> {
    fn default() -> Self {
        History {
            latest: Recovery::new(),
            version: Version::new(),
            records: Vec::new(),
            changes: Vec::new(),
            runs: BTreeMap::new(),
            lost: Version::new(),
            ids: Vec::new(),
            sizes: (0, 0),
        }
    }
}

impl<D: Replicated> History<D> {
    /// Creates a history without records.
    pub fn new() -> Self {
        History::default()
    }

    /// Adds the next record, with the time when it was stored. Records whose changes are here
    /// already have no effect.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if the record does not follow the one before. It is left out, and so are the
    /// next ones, until one has the [whole](crate::persist::Record::is_whole) state. The history
    /// lacks the versions between.
    pub fn add(&mut self, record: Vec<u8>, at: Option<u64>) -> Result<(), RecordError> {
        let added = self.add_next(record, at);
        if added.is_err() {
            // Later records must not use what this one has defined.
            self.latest.series = Series::anew(self.latest.number(), None);
        }
        added
    }

    fn add_next(&mut self, record: Vec<u8>, at: Option<u64>) -> Result<(), RecordError> {
        let Some((series, parts)) = self.latest.decode(&record)? else { return Ok(()) };
        let is_whole = is_whole(&parts);
        let mut events = Version::new();
        let mut has_other_parts = false;
        for part in &parts {
            match part {
                Part::Events(delta) => _ = events.union(delta.events()),
                _ => has_other_parts = true,
            }
        }
        self.latest.apply(series, parts)?;
        if let Some(id) = self.latest.series.id.filter(|id| self.ids.last() != Some(id)) {
            self.ids.push(id);
        }
        let version = self.latest.state().version();
        // A state or the result of a reconciliation does not show which of its events are new.
        if has_other_parts {
            events = version.clone();
        }
        events.subtract(&self.version);
        // Only a whole state can lack events of earlier records.
        let is_setback = is_whole && !version.covers(&self.version);
        if is_setback {
            self.lost.union(&self.version.difference(version));
            self.version = version.clone();
        } else {
            self.version.union(&events);
        }
        if !events.is_empty() {
            // Lost events that return were written when they first came.
            for (replica, first, last) in events.difference(&self.lost).intervals() {
                Dot::new(replica, last).map(|last| self.runs.insert(last, (first, self.changes.len())));
            }
            // The events of the first state may be older than its record, unless it is the very
            // first one.
            let is_known = !(is_whole && self.records.is_empty()) || self.latest.number() == 1;
            self.changes.push(Change { at: at.filter(|_| is_known), events });
        }
        let checkpoint = self.checkpoint_after(&record, is_whole);
        let whole = (is_whole || checkpoint.is_some()).then(|| self.version.clone());
        let changes = self.changes.len();
        self.records.push(Kept { bytes: record, whole, checkpoint, changes, is_setback });
        Ok(())
    }

    /// Returns a checkpoint if the records since the last whole state have become as large as that.
    fn checkpoint_after(&mut self, record: &[u8], is_whole: bool) -> Option<Box<Checkpoint>> {
        let (state, later) = &mut self.sizes;
        if is_whole {
            self.sizes = (record.len(), 0);
            return None;
        }
        *later += record.len();
        // So checkpoints take no more memory than the records, and writing them no more time than
        // applying these.
        if *later <= MIN_CHECKPOINT_BYTES.max(*state) || self.latest.staged.is_some() {
            return None;
        }
        let checkpoint = self.latest.checkpoint();
        self.sizes = (checkpoint.state.len(), 0);
        Some(Box::new(checkpoint))
    }

    /// Returns what was stored, in order. The first change may be a whole state.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Returns the state at the end of the history.
    pub fn state(&self) -> &D::State {
        self.latest.state()
    }

    /// Returns the ids under which the replica has written, the present one last. Dots with other
    /// ones are of other replicas.
    pub fn ids(&self) -> &[ReplicaId] {
        &self.ids
    }

    /// Returns the change that an event belongs to: when it was stored here. `O(log n)`
    pub fn change_with(&self, event: Dot) -> Option<&Change> {
        let (last, (first, change)) = self.runs.range(event..).next()?;
        let has = last.replica() == event.replica() && *first <= event.counter();
        has.then(|| &self.changes[*change])
    }

    /// Returns the version at a time, in milliseconds since the Unix epoch.
    pub fn version_at(&self, time: u64) -> Version {
        let later = self.changes.iter().position(|change| change.at.is_some_and(|at| at > time));
        let changes = &self.changes[..later.unwrap_or(self.changes.len())];
        // A whole state that lacks earlier events is the start for everything after it.
        let setback =
            self.records.iter().rfind(|record| record.is_setback && record.changes <= changes.len());
        let (mut version, from) = setback.map_or_else(Default::default, |record| {
            (record.whole.clone().unwrap_or_default(), record.changes)
        });
        changes[from..].iter().for_each(|change| _ = version.union(&change.events));
        version
    }

    /// Returns the state at a version; `None` if the version is older than the history, has events
    /// that never arrived, or lies within a change that came as a whole.
    pub fn at(&self, version: &Version) -> Option<D::State> {
        // After a setback, the version may lack events that an earlier state has.
        self.records.chunk_by(|_, next| !next.is_setback).rev().find_map(|records| {
            let is_within = |record: &Kept| record.whole.as_ref().is_some_and(|whole| version.covers(whole));
            let base = records.iter().rposition(is_within);
            let checkpoint = base.and_then(|base| Some((base, records[base].checkpoint.as_ref()?)));
            let Some((base, checkpoint)) = checkpoint else {
                let (state, reader) = (D::State::default(), Recovery::new());
                return replay::<D>(state, reader, &records[base.unwrap_or(0)..], version);
            };
            let (state, reader) = checkpoint.resume::<D>()?;
            replay(state, reader, &records[base + 1..], version)
        })
    }
}

/// Returns the state at a version, from an earlier state and the records after it.
fn replay<D: Replicated>(
    mut state: D::State,
    mut reader: Recovery<D>,
    records: &[Kept],
    version: &Version,
) -> Option<D::State> {
    // True while the state is the one that the replica had.
    let mut has_all = true;
    for record in records {
        let (series, parts) = reader.decode(&record.bytes).ok()??;
        reader.series = series;
        for part in parts {
            if state.version() == version {
                return Some(state);
            }
            match part {
                Part::Whole(whole) if version.covers(whole.version()) => (state, has_all) = (whole, true),
                Part::Completion(rest) if has_all && version.covers(&rest.seen) => {
                    complete(&mut state, rest).ok()?;
                }
                Part::Join(after, staged) if has_all && version.covers(&after) => {
                    join(&mut state, &after, staged).ok()?;
                }
                Part::Settled(horizon) if has_all => drop(state.settle(&horizon)),
                Part::Events(delta) if version.covers(delta.events()) => drop(state.try_apply(delta).ok()?),
                Part::Events(delta) => {
                    has_all = false;
                    // The delta of a plain value cannot be taken apart.
                    if D::State::HAS_FACTS {
                        state.try_apply(delta.without(&delta.events().difference(version))).ok()?;
                    }
                }
                _ => has_all = false,
            }
        }
    }
    (state.version() == version).then_some(state)
}

impl<S: DotStore + Columns + 'static> History<S> {
    /// Returns the events of the facts in a place at the end of the history, each with the time
    /// when it was stored here. The replica of the dot is the writer.
    ///
    /// Concurrent writes are all there; [`Causal::writer`] returns which of them an
    /// [`LwwRegister`](crate::LwwRegister) shows. A text or a list has an event for each element,
    /// so ask [`Causal::writers`] for ranges of them.
    ///
    /// ```
    /// use rejoin::persist::History;
    /// use rejoin::kernel::Newtype;
    /// use rejoin::{LwwMap, Replica};
    ///
    /// let mut ada = Replica::<LwwMap<String, u32>>::new();
    /// let mut history = History::<LwwMap<String, u32>>::new();
    /// ada.edit(|prices| prices.extend([("milk".into(), 1), ("tea".into(), 3)]));
    /// history.add(ada.save().bytes, Some(1_000))?;
    /// let mut ben = ada.fork();
    /// ada.apply(ben.edit(|prices| prices.insert("tea".into(), 4)).delta);
    /// history.add(ada.save().bytes, Some(2_000))?;
    ///
    /// let tea = history.blame(|prices| prices.inner().get("tea"));
    /// assert!(matches!(tea[..], [(event, Some(2_000))] if event.replica() == ben.id()));
    /// # Ok::<(), rejoin::persist::RecordError>(())
    /// ```
    ///
    /// Costs as much as cloning the place, and `O(log n)` for each fact.
    pub fn blame<P: DotStore>(&self, place: impl FnOnce(&S) -> Option<&P>) -> Vec<(Dot, Option<u64>)> {
        let events = self.latest.state().token(place);
        events.dots().map(|event| (event, self.change_with(event).and_then(|change| change.at))).collect()
    }
}

impl<S: Observe + Columns> History<S> {
    /// Calls `visit` for each change that a reader has seen, in order: with its events and their
    /// time, with the difference, and with the state after it. What came at once is one change,
    /// such as the state with which the history begins.
    ///
    /// ```
    /// use rejoin::persist::History;
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut list = Replica::<OrSet<String>>::new();
    /// let mut history = History::<OrSet<String>>::new();
    /// list.edit(|list| list.extend(["tea".into(), "milk".into()]));
    /// history.add(list.save().bytes, Some(1_000))?;
    /// list.edit(|list| list.remove("tea"));
    /// history.add(list.save().bytes, Some(2_000))?;
    ///
    /// let mut removed = Vec::new();
    /// history.replay(|change, diff, _| removed.extend(diff.removed.iter().map(|item| (change.at, item.clone()))));
    /// assert_eq!(removed, [(Some(2_000), "tea".into())]);
    /// # Ok::<(), rejoin::persist::RecordError>(())
    /// ```
    ///
    /// Costs as much as applying all deltas, and decoding all snapshots.
    pub fn replay(&self, mut visit: impl FnMut(&Change, &Diff<S>, &Causal<S>)) {
        let (mut reader, mut state) = (Recovery::<S>::new(), Causal::<S>::default());
        for record in &self.records {
            // A record that only repeats earlier changes has nothing to show.
            let Ok(Some((series, parts))) = reader.decode(&record.bytes) else { continue };
            reader.series = series;
            let at = record.changes.checked_sub(1).and_then(|last| self.changes[last].at);
            for part in parts {
                let before = state.version().clone();
                let diff = match part {
                    // A snapshot of the present state is not a change.
                    Part::Whole(whole) if *whole.version() == before => {
                        state = whole;
                        continue;
                    }
                    Part::Whole(whole) => state.observe(|state| *state = whole),
                    Part::Events(delta) => match state.try_apply_observed(delta) {
                        Ok(Some(diff)) => diff,
                        _ => continue,
                    },
                    Part::Completion(rest) => state.observe(|state| _ = complete(state, rest)),
                    Part::Join(after, staged) => state.observe(|state| _ = join(state, &after, staged)),
                    Part::Settled(horizon) => {
                        state.settle(&horizon);
                        continue;
                    }
                };
                if diff != Diff::<S>::default() {
                    visit(&Change { at, events: state.version().difference(&before) }, &diff, &state);
                }
            }
        }
    }
}

impl<D: Replicated> fmt::Debug for History<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").field("changes", &self.changes).finish_non_exhaustive()
    }
}
