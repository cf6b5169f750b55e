//! Write coalescing: the deltas of consecutive transactions are joined, and become one entry of the log.
//!
//! ```text
//! log   [ entry ] [ entry ] [ entry ]   delta ⊔ delta ⊔ delta
//!       encoded                         in memory, until the log is flushed
//! ```
//!
//! Most of the time for a small delta goes into the way to its leaves, and into its version. A joined
//! delta has these once, for its writer and for each replica that decodes, applies and logs it.

use super::{Growing, Replica};
use crate::causality::Version;
use crate::kernel::{Data, DeltaOf, EditError, Events, Handle, MAX_DEPTH};
use crate::lattice::Lattice;

/// The way of a transaction's delta into the log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Logging {
    Append,
    /// The caller passes the delta to [`Replica::coalesce`].
    Coalesce,
}

impl<D: Data> Replica<D> {
    /// Runs a transaction like [`try_edit_at`](Self::try_edit_at), and joins its delta with those of the
    /// preceding such transactions (write coalescing). Returns the closure's value and the events.
    ///
    /// The joined deltas become one entry of the [log](Self::keep_log) when it is
    /// [flushed](Self::flush_log). Some dozens of small writes then take less time and fewer bytes on
    /// disks and links, and peers apply all of them or none. Nothing is coalesced while the replica has
    /// no log, or has [watchers](Self::watch).
    ///
    /// ```
    ///
    /// use rejoin::replica::LogBounds;
    /// use rejoin::{Counter, Map, Replica};
    ///
    /// let mut visits = Replica::<Map<u32, Counter>>::new();
    /// visits.keep_log(LogBounds::default());
    /// for page in 0..20 {
    ///     visits.try_edit_coalesced(1, |visits| Ok::<_, !>(visits.entry(page).add(1)))?;
    /// }
    /// visits.flush_log();
    /// assert_eq!((visits.log_position(), visits.logged_events()), (1, 20));
    /// # Ok::<(), rejoin::EditError<!>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As [`try_edit_at`](Self::try_edit_at); the earlier transactions stay. The delta is not encoded yet,
    /// so the levels of keys and values are not counted, as in a replica without a log.
    ///
    /// # Panics
    ///
    /// As [`try_edit_at`](Self::try_edit_at). If a key panics while the deltas are joined, the write stays,
    /// and links send it as a part of the state.
    #[inline]
    pub fn try_edit_coalesced<R, E>(
        &mut self,
        now: u64,
        write: impl FnOnce(&mut Handle<'_, D>) -> Result<R, E>,
    ) -> Result<(R, Version), EditError<E>> {
        self.stop_observing_for_nobody();
        // The queues of watchers are bounded by the encoded sizes of the deltas.
        let logging = if self.log.is_on() && self.observer.is_none() {
            Logging::Coalesce
        } else {
            self.flush_log();
            Logging::Append
        };
        let mut delta = DeltaOf::<D>::default();
        let value = self.transact_as(Some(now), None, logging, &mut delta, write)?;
        let events = delta.events().clone();
        if logging == Logging::Coalesce && !events.is_empty() {
            self.coalesce(delta);
        }
        Ok((value, events))
    }

    /// Appends the [coalesced](Self::try_edit_coalesced) deltas to the log, if there are any. `O(bytes)`.
    ///
    /// Any other write does this too, and so do links and records. Call it to bound the size of an entry,
    /// and before a [`mark`](Self::mark): until then the deltas are in no mark, and in no count of the log.
    #[inline]
    pub fn flush_log(&mut self) {
        if self.log.has_coalesced() {
            self.append_coalesced();
        }
    }

    fn coalesce(&mut self, delta: DeltaOf<D>) {
        let mut growing = Growing { replica: self, is_unlogged: true };
        let Replica { writer, log, slicer, .. } = &mut *growing.replica;
        slicer.iter_mut().for_each(|slicer| slicer.index(writer.state(), &delta));
        match &mut log.coalesced {
            Some(earlier) => _ = earlier.join(delta),
            none => *none = Some(delta),
        }
        growing.is_unlogged = false;
        growing.replica.changed();
    }

    #[inline(never)]
    fn append_coalesced(&mut self) {
        let mut growing = Growing { replica: self, is_unlogged: true };
        let log = &mut growing.replica.log;
        // A join that has panicked leaves an empty delta.
        let Some(delta) = log.coalesced.take().filter(|delta| !delta.events().is_empty()) else { return };
        let names = log.name_table().len();
        // No reader takes a delta that is nested too deeply, and it is too late to refuse its write.
        match log.encode(&delta).filter(|(_, depth)| *depth <= MAX_DEPTH) {
            Some((entry, _)) => {
                log.push_own(entry);
                growing.is_unlogged = false;
            }
            None => log.refused(names),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::replica::LogBounds;
    use crate::{OrSet, ReplicaId};

    type Set = Replica<OrSet<u32>>;

    fn logged(id: u128) -> Set {
        let mut replica = Set::with_id(ReplicaId::from_u128(id));
        replica.keep_log(LogBounds::default());
        replica
    }

    fn insert(replica: &mut Set, n: u32) {
        replica.try_edit_coalesced(0, |set| Ok::<_, ()>(set.insert(n))).unwrap();
    }

    #[test]
    fn a_failed_transaction_leaves_the_earlier_ones() {
        let (mut writer, mut reader) = (logged(1), logged(2));
        insert(&mut writer, 1);
        let failed = writer.try_edit_coalesced(0, |set| Err::<(), _>((set.remove(&1), set.insert(2))));
        assert_eq!(failed, Err(EditError::Failed((true, true))));
        insert(&mut writer, 3);
        reader.apply(writer.since(reader.version()).unwrap());
        assert!(reader.iter().eq(&[1, 3]) && reader.state() == writer.state());
        assert_eq!(writer.log_position(), 0);
    }

    #[test]
    fn the_log_has_the_order_of_the_writes() {
        let (mut writer, mut other) = (logged(1), logged(2));
        (0..3).for_each(|n| insert(&mut writer, n));
        writer.edit_at(0, |set| set.remove(&0));
        (3..5).for_each(|n| insert(&mut writer, n));
        writer.apply(other.edit_at(0, |set| set.insert(9)).delta);
        let counts: Vec<_> = (0..5).filter_map(|number| Some(writer.log.get(number)?.count())).collect();
        assert_eq!(counts, [3, 1, 2, 1]);
    }

    #[test]
    fn a_mark_covers_no_later_write() {
        let mut writer = logged(1);
        writer.stored(writer.mark());
        insert(&mut writer, 1);
        let (mark, mut fork) = (writer.mark(), writer.fork());
        fork.stored(fork.mark());
        assert!(!writer.is_stored() && !fork.is_stored());
        insert(&mut writer, 2);
        writer.flush_log();
        writer.stored(mark);
        assert!(!writer.is_stored() && writer.log.sendable_end() == 0);
        writer.stored(writer.mark());
        assert!(writer.is_stored() && fork.is_stored() && writer.log.sendable_end() == 1);
    }

    #[test]
    fn combined_entries_end_with_their_request() {
        let mut writer = logged(1);
        for request in 0..3 {
            let start = writer.log_position();
            insert(&mut writer, 2 * request);
            writer.flush_log();
            insert(&mut writer, 2 * request + 1);
            writer.combine_since(start);
        }
        let combined = (0..6).map(|number| writer.log.get(number).unwrap().is_combined);
        assert!(combined.eq([false, true].repeat(3)));
    }
}
