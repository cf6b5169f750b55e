//! Records: the changes of a replica as bytes for a disk or a database, and how they are read.
//!
//! ```text
//! record      its number, then parts
//! TYPE        a hash of the type. A series begins: what earlier records have defined is void
//! ID          the replica's id, whenever it is another one
//! CLOCK       how much later the clock is
//! NAMES       numbers for replica ids, as links send them
//! EVENTS      how many deltas, and these in the bytes in which links send them
//! COMPLETION  what a reconciliation with a peer has added
//! SETTLED     the settled events
//! WHOLE       the state, up to the end of the record
//! BASE        the version and the horizon for which a peer was asked for slices
//! SLICE       the number of one of these, and the slice
//! JOIN        the version after their join
//! REPEATED    how many records before this one may be missing, because it has their changes too
//! ```

use alloc::vec::Vec;
use core::ops::Range;

use crate::codec::{Codec, Element, Output, append};
use crate::replica::durability::{Series, Unlogged};
use crate::replica::{Mark, Portable, Replica, Replicated};
use crate::sync::message;
use crate::sync::shared::batch::Batch;

pub(crate) const TYPE: u8 = 1;
pub(crate) const ID: u8 = 2;
pub(crate) const CLOCK: u8 = 3;
pub(crate) const NAMES: u8 = 4;
pub(crate) const EVENTS: u8 = 5;
pub(crate) const COMPLETION: u8 = 6;
pub(crate) const SETTLED: u8 = 7;
pub(crate) const WHOLE: u8 = 8;
pub(crate) const REPEATED: u8 = 9;
pub(crate) const BASE: u8 = 10;
pub(crate) const SLICE: u8 = 11;
pub(crate) const JOIN: u8 = 12;

/// A part of what a replica has to store: see [`Replica::unstored`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The position among the replica's records, from 1 on: a key for a table in a database. A
    /// record that was not confirmed is followed by one that has its changes too, so it may be
    /// missing.
    pub number: u64,
    /// The content.
    pub bytes: Vec<u8>,
    /// The moment up to which the replica is [stored](Replica::stored) with this record.
    pub mark: Mark,
    /// True if the record has the whole state, so that earlier ones are no longer needed. Delete
    /// those, and write none of them any more.
    pub is_whole: bool,
    /// The staged slices that may be spilled: the numbers of their jumps, and their facts in the bytes.
    pub(crate) slices: Vec<(u64, Range<usize>)>,
}

impl<D: Replicated> Replica<D> {
    /// Returns what has changed since the last [stored](Self::stored) record, as one record; `None`
    /// if nothing has. Append it to a file or a table, confirm it, and then poll links, because
    /// they only send what is stored.
    ///
    /// Several records may be on their way to the disk at once, and be confirmed in any order.
    ///
    /// A record costs about as many bytes as its events take on a link. It has the whole state if
    /// nothing of the replica is stored yet, or if it has [joined](Self::join) another state.
    ///
    /// ```
    /// use std::collections::BTreeMap;
    ///
    /// use rejoin::OrSet;
    /// use rejoin::persist::Recovery;
    ///
    /// let mut table = BTreeMap::new(); // a table in a database
    /// let mut shop = Recovery::<OrSet<String>>::new().resume();
    /// for title in ["Emma", "Persuasion"] {
    ///     shop.edit(|books| books.insert(title.into()));
    ///     if let Some(record) = shop.unstored() {
    ///         table.insert(record.number, record.bytes); // in one transaction
    ///         shop.stored(record.mark); // once it is committed
    ///     }
    /// }
    ///
    /// let mut recovery = Recovery::<OrSet<String>>::new();
    /// for record in table.values() {
    ///     recovery.replay(record)?;
    /// }
    /// let again = recovery.resume();
    /// assert_eq!((again.id(), again.state()), (shop.id(), shop.state()));
    /// # Ok::<(), rejoin::persist::RecordError>(())
    /// ```
    pub fn unstored(&mut self) -> Option<Record> {
        // Without a log, every later record would have the whole state too.
        self.need_log();
        match self.durable.mark() {
            Some(mark) if self.has_changes_since(mark) => self.record_since(mark),
            Some(mark) => Some(self.whole_record(mark.series.records)),
            None => (self.durable.is_tracked() || !self.version().is_empty()).then(|| self.save()),
        }
    }

    /// Returns true if the replica still has the single changes since a mark. The log forgets them if
    /// the replica is stored elsewhere too, and a joined state is in no log.
    pub(crate) fn has_changes_since(&self, before: Mark) -> bool {
        // The bytes of reconciliations and slices are kept until they are stored.
        let kept = self.durable.completions.iter().filter(|completion| completion.jump > before.moment.jumps);
        self.log.span().0 <= before.moment.deltas
            && kept.count() as u64 == self.moment().jumps - before.moment.jumps
    }

    /// Returns those changes, after a mark that is not older than the last stored one.
    pub(crate) fn record_since(&mut self, before: Mark) -> Option<Record> {
        self.need_log();
        let (moment, mut series) = (self.moment(), before.series);
        if moment == before.moment && series.id == Some(self.id()) {
            return None;
        }
        if self.durable.issued > series.records {
            // Others were handed out since, and may be read before this one.
            series = Series::anew(series.records, series.id);
        }
        let completions = core::mem::take(&mut self.durable.completions);
        let known = completions.partition_point(|completion| completion.jump <= before.moment.jumps);
        // The names go ahead of the parts. The events have theirs since they were logged, and the
        // horizon gets them here.
        let mut settled = Vec::new();
        if moment.settlings > before.moment.settlings {
            let horizon = self.state().horizon();
            let mut out = Output::within(settled, self.name_table());
            out.put(&[SETTLED]);
            horizon.write(&mut out);
            settled = out.finish();
        }
        let (mut bytes, mut from, mut slices) =
            (self.begin_record(&mut series), before.moment.deltas, Vec::new());
        self.put_names(&mut series, &mut bytes);
        for completion in &completions[known..] {
            self.put_events(from..completion.deltas, &mut series, &mut bytes);
            bytes.push(match completion.kind {
                Unlogged::Rest => COMPLETION,
                Unlogged::Base => BASE,
                Unlogged::Slice { .. } => SLICE,
                Unlogged::Join => JOIN,
            });
            append(&mut bytes, &completion.bytes);
            if let Unlogged::Slice { facts, may_spill } = &completion.kind {
                slices.extend(may_spill.then(|| (completion.jump, bytes.len()..bytes.len() + facts.len())));
                append(&mut bytes, facts);
            }
            // The reader does not continue from the events before a completion either.
            series.last = None;
            from = completion.deltas;
        }
        self.durable.completions = completions;
        self.put_events(from..moment.deltas, &mut series, &mut bytes);
        bytes.extend_from_slice(&settled);
        debug_assert_eq!(series.names as usize, self.name_table().len(), "all names are in the record");
        Some(Record { number: series.records, bytes, mark: self.mark_after(series), is_whole: false, slices })
    }

    /// Returns the whole replica as a record that replaces all earlier ones: its identity, and its
    /// state.
    ///
    /// Applications with little data can store this and nothing else. Others store it from time to
    /// time, and [`unstored`](Self::unstored) records between.
    ///
    /// ```
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut shop = Replica::<OrSet<String>>::new();
    /// shop.edit(|books| books.insert("Emma".into()));
    /// let record = shop.save();
    /// let file = record.bytes; // write it to another file, and rename that
    /// shop.stored(record.mark);
    ///
    /// let again = Replica::<OrSet<String>>::load(&file)?;
    /// assert_eq!((again.id(), again.state()), (shop.id(), shop.state()));
    /// # Ok::<(), rejoin::persist::RecordError>(())
    /// ```
    pub fn save(&mut self) -> Record {
        self.whole_record(self.durable.mark().map_or(0, |mark| mark.series.records))
    }

    /// Returns the whole replica as the record after `records` others.
    pub(crate) fn whole_record(&mut self, records: u64) -> Record {
        // The records with the slices that are staged are no longer read.
        self.interrupt_slices();
        let mut record = self.empty_record(records);
        record.bytes.push(WHOLE);
        self.state().encode_into(&mut record.bytes);
        Record { is_whole: true, ..record }
    }

    /// Returns a record without changes that begins a series, after `records` others.
    pub(crate) fn empty_record(&mut self, records: u64) -> Record {
        self.flush_log();
        let mut series = Series::anew(records.max(self.durable.issued), None);
        let bytes = self.begin_record(&mut series);
        Record {
            number: series.records,
            bytes,
            mark: self.mark_after(series),
            is_whole: false,
            slices: Vec::new(),
        }
    }

    /// Returns the beginning of a record.
    fn begin_record(&mut self, series: &mut Series) -> Vec<u8> {
        // The records that were handed out and not confirmed may be missing. This one repeats them,
        // under a number of its own.
        let repeated = self.durable.issued.saturating_sub(series.records);
        series.records += repeated + 1;
        self.durable.issued = series.records;
        let (identity, mut out) = (self.identity(), Output::default());
        out.number(series.records);
        let begins = !core::mem::replace(&mut series.is_open, true);
        // A series can be read without the records before it, so it defines everything anew.
        if begins {
            out.put(&[TYPE]);
            out.put(&message::shape::<D>().to_le_bytes());
        }
        if repeated > 0 {
            out.put(&[REPEATED]);
            out.number(repeated);
        }
        if series.id.replace(identity.replica) != Some(identity.replica) || begins {
            out.put(&[ID]);
            out.put(&identity.replica.as_u128().to_be_bytes());
        }
        let clock = identity.clock.get();
        if clock != series.clock {
            out.put(&[CLOCK]);
            out.signed(i128::from(clock) - i128::from(series.clock));
            series.clock = clock;
        }
        out.finish()
    }

    /// Writes the names that were given since the last record.
    fn put_names(&mut self, series: &mut Series, bytes: &mut Vec<u8>) {
        let name_table = self.name_table();
        let names = u32::try_from(name_table.len()).unwrap_or(u32::MAX);
        // Number 0 stands for the base of times, which gets its value with the first time.
        let base = (name_table.has_base() && !series.has_base).then_some(0);
        let new_names: Vec<u32> = base.into_iter().chain(series.names + 1..=names).collect();
        if !new_names.is_empty() {
            let mut out = Output::after(core::mem::take(bytes));
            out.put(&[NAMES]);
            name_table.write_names(&new_names, &mut out);
            *bytes = out.finish();
        }
        (series.names, series.has_base) = (names, name_table.has_base());
    }

    fn put_events(&mut self, numbers: Range<u64>, series: &mut Series, bytes: &mut Vec<u8>) {
        let entries = numbers.clone().filter_map(|number| self.log.get(number));
        // An entry has some bytes before it: its kind, and perhaps its dot.
        let len = entries.map(|entry| 16 + entry.bytes.len()).sum();
        if len == 0 {
            return;
        }
        // The log has these deltas in encoded form, so their bytes are copied once.
        let (mut batch, count_at) = (Batch::after(series.last), bytes.len() + 1);
        batch.bytes = core::mem::take(bytes);
        batch.bytes.reserve(len);
        batch.bytes.extend([EVENTS, 0]);
        for number in numbers {
            if let Some((entry, name_table)) = self.log.get_with_name_table(number) {
                batch.add(entry, name_table);
            }
        }
        // The deltas move only if their count takes more than a byte.
        let mut count = Output::default();
        count.number(batch.deltas);
        batch.bytes.splice(count_at..=count_at, count.finish());
        (series.last, *bytes) = (batch.last, batch.bytes);
    }
}
