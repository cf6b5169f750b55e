//! The durable part of a replica, which bounds what its links may send: see [`Mark`].
//!
//! ```text
//! changes   0 ............ mark ............ now
//!           stored         not stored
//! links     may send       wait
//! ```

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::sync::atomic::{AtomicUsize, Ordering};

use super::{PortableDelta, Replica, Replicated};
use crate::causality::{Dot, ReplicaId};
use crate::codec::{Element, Output};
use crate::kernel::{Data, DeltaOf, Full, Rest};

/// A moment in the life of a replica, up to which its changes are [stored](Replica::stored).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub(crate) moment: Moment,
    /// The definitions of the records up to here.
    pub(crate) series: Series,
    /// The first id of the replica that it belongs to.
    pub(crate) origin: ReplicaId,
}

/// The number of changes of each sort.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Moment {
    /// The number of deltas that were ever in the log.
    pub(crate) deltas: u64,
    /// The number of changes that are not in the log, such as joined states and staged slices.
    pub(crate) jumps: u64,
    /// The number of settlings.
    pub(crate) settlings: u64,
}

impl Moment {
    /// Returns the number of changes.
    pub(crate) fn changes(self) -> u64 {
        self.deltas + self.jumps + self.settlings
    }
}

/// The definitions of earlier records that the next one may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Series {
    /// The number of records so far.
    pub(crate) records: u64,
    /// False if the next record begins a series.
    pub(crate) is_open: bool,
    /// The id that is stored.
    pub(crate) id: Option<ReplicaId>,
    pub(crate) clock: u64,
    /// The number of defined names, and whether the base of times is defined.
    pub(crate) names: u32,
    pub(crate) has_base: bool,
    /// The last event: its successor needs no dot.
    pub(crate) last: Option<Dot>,
}

impl Series {
    /// Returns the value after `records` records that define nothing for the next one but the id.
    pub(crate) fn anew(records: u64, id: Option<ReplicaId>) -> Self {
        Series { records, id, ..Series::default() }
    }
}

/// The kind of a change that is not in the log, and that a record can have without the whole state.
#[derive(Debug)]
pub(crate) enum Unlogged {
    /// The result of a reconciliation.
    Rest,
    /// The version for which a peer was asked for slices.
    Base,
    /// One of those, with its facts. They follow the other bytes, and are shared with the staged slice.
    Slice { facts: Arc<Vec<u8>>, may_spill: bool },
    /// Their join.
    Join,
}

/// An encoded change that is not in the log.
#[derive(Debug)]
pub(crate) struct Completion {
    /// The number of the jump that it has caused.
    pub(crate) jump: u64,
    pub(crate) kind: Unlogged,
    /// The number of deltas before it.
    pub(crate) deltas: u64,
    pub(crate) bytes: Vec<u8>,
}

/// The durable part of a replica. Links send nothing that would be lost in a crash: neither events
/// nor reports of them, by this replica or by its forks.
#[derive(Debug)]
pub(crate) struct Durable {
    /// The first id of the replica.
    pub(crate) origin: ReplicaId,
    stored: Stored,
    /// The results of reconciliations that are not stored yet, so that the next record need not
    /// have the whole state.
    pub(crate) completions: Vec<Completion>,
    /// The number of the last record that was handed out, confirmed or not.
    pub(crate) issued: u64,
    /// The number of stored changes, for the forks that wait for them.
    confirmed: Arc<AtomicUsize>,
    /// The parents that had not stored their state when this replica was forked. For each, the
    /// number of changes that it has confirmed, and of those that it had then.
    waits_for: Vec<(Arc<AtomicUsize>, usize)>,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stored {
    /// The application stores nothing, or does not confirm it. Links need not wait.
    #[default]
    Untracked,
    /// Nothing of this fork is stored.
    Nothing,
    UpTo(Mark),
}

impl Durable {
    /// Returns the value for a replica that is not stored yet, with its first id.
    pub(crate) fn new(origin: ReplicaId) -> Self {
        Durable {
            origin,
            stored: Stored::Untracked,
            completions: Vec::new(),
            issued: 0,
            confirmed: Arc::default(),
            waits_for: Vec::new(),
        }
    }

    /// Records that the state was stored at a moment. A mark that is older than the last one, or of
    /// another replica, changes nothing.
    pub(crate) fn stored(&mut self, mark: Mark) {
        // A record without changes has a mark, too, so the number of records decides between equal
        // ones.
        let age = |mark: Mark| (mark.moment.changes(), mark.series.records);
        if mark.origin != self.origin || self.mark().is_some_and(|before| age(before) > age(mark)) {
            return;
        }
        self.stored = Stored::UpTo(mark);
        self.issued = self.issued.max(mark.series.records);
        self.completions.retain(|completion| completion.jump > mark.moment.jumps);
        // A fork may be on another thread.
        self.confirmed.store(saturated(mark.moment.changes()), Ordering::Release);
    }

    /// Returns the moment up to which everything is stored.
    pub(crate) fn mark(&self) -> Option<Mark> {
        if let Stored::UpTo(mark) = self.stored { Some(mark) } else { None }
    }

    /// Returns true if the application stores the replica.
    pub(crate) fn is_tracked(&self) -> bool {
        !matches!(self.stored, Stored::Untracked)
    }

    /// Returns the number of changes that links may send.
    #[inline]
    pub(crate) fn limit(&self) -> u64 {
        match self.stored {
            Stored::Untracked => u64::MAX,
            Stored::Nothing => 0,
            Stored::UpTo(mark) => mark.moment.changes(),
        }
    }

    /// Returns true if links may send anything at all: something of a fork is stored, and so is
    /// what its parents had.
    #[inline]
    pub(crate) fn may_send(&self) -> bool {
        !matches!(self.stored, Stored::Nothing) && self.waits_for.iter().all(is_done)
    }

    /// Returns true if the state after `changes` changes is stored, and so are those of the
    /// parents.
    pub(crate) fn is_stored(&self, changes: u64) -> bool {
        self.may_send() && self.limit() >= changes
    }

    /// Returns the value for a fork of this replica after `changes` changes. The fork stores its
    /// own state, and sends nothing until its parent has stored the state that it has now.
    /// Otherwise the parent could crash, forget events, and reuse their dots for other events.
    pub(crate) fn fork(&self, origin: ReplicaId, changes: u64) -> Self {
        let mut waits_for = self.waits_for.clone();
        // The fork has the events of earlier parents, too, so it also waits for those.
        waits_for.retain(|parent| !is_done(parent));
        // A parent that has stored everything by now cannot forget what the fork has.
        if self.limit() < changes {
            waits_for.push((Arc::clone(&self.confirmed), saturated(changes)));
        }
        let stored = if self.is_tracked() { Stored::Nothing } else { Stored::Untracked };
        Durable { stored, waits_for, ..Durable::new(origin) }
    }
}

impl<D: Data> Replica<D> {
    /// Returns the present moment, to be passed to [`stored`](Self::stored) once the present
    /// [identity](Self::identity) and state are stored. [Records](Self::unstored) have marks of
    /// their own.
    pub fn mark(&self) -> Mark {
        let records = self.durable.mark().map_or(0, |mark| mark.series.records);
        self.mark_after(Series::anew(records, Some(self.id())))
    }

    /// Returns the present moment, with what the records up to here have defined.
    pub(crate) fn mark_after(&self, series: Series) -> Mark {
        Mark { moment: self.moment(), series, origin: self.durable.origin }
    }

    /// Gives the first record a number that is greater than this one.
    #[cfg(feature = "std")]
    pub(crate) fn number_records_after(&mut self, number: u64) {
        self.durable.issued = self.durable.issued.max(number);
    }

    /// Returns true if a mark belongs to this replica.
    #[cfg(feature = "std")]
    pub(crate) fn owns(&self, mark: Mark) -> bool {
        mark.origin == self.durable.origin
    }

    /// Confirms that everything up to a mark is durable, so that it survives a crash. From the
    /// first call on, links only send changes that are stored, and the log keeps the others. A mark
    /// that is older than the last one, or of another replica, changes nothing.
    ///
    /// ```
    /// use rejoin::sync::{Config, Link};
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut shop = Replica::<OrSet<String>>::new();
    /// let mut link = Link::random(Config::default());
    /// shop.stored(shop.mark()); // there is nothing yet
    /// shop.edit(|books| books.insert("Emma".into()));
    ///
    /// assert!(link.poll_frame(&mut shop, 0).is_none());
    /// let (identity, state, mark) = (shop.identity(), shop.state(), shop.mark()); // to the disk
    /// # let _ = (identity, state);
    /// shop.stored(mark);
    /// assert!(link.poll_frame(&mut shop, 0).is_some());
    /// ```
    pub fn stored(&mut self, up_to: Mark) {
        self.durable.stored(up_to);
        if let Some(mark) = self.durable.mark() {
            self.log.stored(mark.moment.deltas);
        }
    }

    /// Returns true if everything here is [stored](Self::stored), or `stored` was never called; and
    /// if the parent that this replica was [forked](Self::fork) from has stored what it had then.
    /// While this is false, some frames wait, and polling links again is useless until more is
    /// stored.
    pub fn is_stored(&self) -> bool {
        self.durable.is_stored(self.changes())
    }
}

impl<D: Replicated> Replica<D> {
    /// Completes the state with the facts that it lacks of another one.
    pub(crate) fn complete(&mut self, rest: Rest<DeltaOf<D>>) -> Result<bool, Full> {
        let mut bytes = Vec::new();
        // Only the next record needs these bytes.
        if self.durable.is_tracked() {
            let mut out = Output::within(bytes, self.name_table());
            write_rest(&rest, &mut out);
            bytes = out.finish();
        }
        let has_grown = self.jump(rest)?;
        if has_grown {
            self.keep_for_record(Unlogged::Rest, bytes);
        }
        Ok(has_grown)
    }

    /// Counts a step of a transfer in slices as a change, which the next record gets from `write`.
    pub(crate) fn record_step(&mut self, kind: Unlogged, write: impl FnOnce(&mut Output<'_>)) {
        *(if matches!(kind, Unlogged::Join) { &mut self.jumps } else { &mut self.staged }) += 1;
        if self.durable.is_tracked() {
            let mut out = Output::within(Vec::new(), self.name_table());
            write(&mut out);
            let bytes = out.finish();
            self.keep_for_record(kind, bytes);
        }
    }

    fn keep_for_record(&mut self, kind: Unlogged, bytes: Vec<u8>) {
        self.flush_log();
        let Moment { deltas, jumps: jump, .. } = self.moment();
        if self.durable.is_tracked() {
            self.durable.completions.push(Completion { jump, kind, deltas, bytes });
        }
    }
}

fn write_rest<D: PortableDelta>(rest: &Rest<D>, out: &mut Output<'_>) {
    for version in [&rest.base, &rest.horizon, &rest.settled, &rest.seen, &rest.ahead, &rest.gone] {
        version.write(out);
    }
    rest.facts.write_part(out);
}

fn is_done((confirmed, changes): &(Arc<AtomicUsize>, usize)) -> bool {
    confirmed.load(Ordering::Acquire) >= *changes
}

/// Returns a number of changes as one that every processor has atomics for.
fn saturated(changes: u64) -> usize {
    usize::try_from(changes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: ReplicaId = ReplicaId::from_u128(1);

    fn mark(changes: u64) -> Mark {
        let moment = Moment { deltas: changes, ..Moment::default() };
        Mark { moment, series: Series::default(), origin: ID }
    }

    #[test]
    fn links_may_send_until_something_is_stored_for_the_first_time() {
        let mut durable = Durable::new(ID);
        assert!(durable.is_stored(0) && durable.is_stored(7));
        durable.stored(mark(7));
        assert!(durable.is_stored(7) && !durable.is_stored(8) && durable.may_send());
        durable.stored(mark(3));
        assert!(durable.is_stored(7), "an older mark takes nothing back");
        assert!(!durable.fork(ID, 7).may_send(), "nothing of the fork is stored");
    }

    /// The parent's disk is behind: what it confirms last was written before the fork.
    #[test]
    fn a_fork_sends_nothing_when_only_an_earlier_write_is_confirmed() {
        let mut parent = Durable::new(ID);
        parent.stored(mark(1));
        let [mut early, mut late] = [3, 5].map(|changes| parent.fork(ID, changes));
        [&mut early, &mut late].into_iter().for_each(|fork| fork.stored(mark(0)));
        for (stored, expected) in [(2, (false, false)), (4, (true, false)), (5, (true, true))] {
            parent.stored(mark(stored));
            assert_eq!((early.may_send(), late.may_send()), expected, "stored up to {stored}");
        }
    }

    #[test]
    fn a_fork_waits_until_its_parents_have_stored_their_states() {
        let mut parent = Durable::new(ID);
        parent.stored(mark(1));
        let [mut early, mut late] = [parent.fork(ID, 1), parent.fork(ID, 2)];
        let mut child = late.fork(ID, 0);
        [&mut early, &mut late, &mut child].into_iter().for_each(|fork| fork.stored(mark(0)));
        assert!(early.is_stored(0), "the parent had stored all");
        assert!(!late.is_stored(0) && !child.is_stored(0));
        parent.stored(mark(2));
        assert!(late.is_stored(0) && child.is_stored(0));
        assert!(late.fork(ID, 0).waits_for.is_empty(), "what is stored is not waited for");
    }
}
