//! The snapshots of replicas that use [slices](crate::slices). They are written a few slices at a time,
//! while the replica goes on writing to the log.
//!
//! ```text
//! log        .. 41  42 (empty)  43  44 ..                      recovery passes over the records up to 42
//! snapshot          42 (a state without facts)  time  slice  slice ..
//! ```
//!
//! The empty record keeps the log complete in case the snapshot is never finished. A folder writes one such
//! snapshot at a time, so a round of appends to many replicas takes no longer than one step.

use std::io;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::frames::{self, Kind, Writer};
use super::names::escaped;
use super::{FILE_COST, Folder, FolderError, MAX_AHEAD_BYTES, Root, SMALL, SNAPSHOT, TEMPORARY};
use crate::codec::Codec;
use crate::codec::range::FACT_COST;
use crate::persist::record::WHOLE;
use crate::persist::{Record, Recovery};
use crate::replica::slicer::Claim;
use crate::replica::{Mark, Replica, Replicated};
use crate::slices::Base;

/// The positions of the frames with a snapshot's record and its time. Later frames are slices.
pub(super) const RECORD: usize = 0;
pub(super) const TIME: usize = 1;

/// The number of bytes after which a snapshot gets an fsync, so that the last one is short.
const SYNC_BYTES: u64 = 4 << 20;

/// The weight of the part of a slice's budget that has gone into visiting facts, and not into bytes. By its bytes alone,
/// a snapshot of small facts would take many times as long as the large writes that it makes up for.
const VISIT_WEIGHT: u64 = 6;
/// The least weight in a slice that has only passed over newer facts. Without one, a step would pass over all.
const MIN_EMPTY_WEIGHT: u64 = 2;

/// The bytes after which a call ends, and the same for the budgets of its slices. A packed slice has few bytes, and takes
/// as long as any other.
const MAX_STEP_BYTES: u64 = 512 << 10;
const MAX_STEP_BUDGET: usize = 256 << 10;
/// It goes on until it has done this part of the work by which the snapshot is behind the log. A huge record is made up
/// for in many calls, and many of them still cannot outrun the snapshot.
const STEPS_TO_CATCH_UP: u64 = 64;

/// The largest replica whose compaction is one step.
const MAX_PLAIN_BYTES: u64 = 1 << 20;

/// A snapshot that is being written.
pub(super) struct Saving {
    pub(super) root: String,
    claim: Claim,
    /// The mark of its record.
    mark: Mark,
    /// The log that was written to when it began.
    log: u64,
    /// The name of its temporary file.
    file: String,
    writer: Writer,
    /// The record that begins it, until the first slice is written.
    record: Option<Vec<u8>>,
    /// The length of the file at its last fsync.
    synced: u64,
    /// The cost of passing over the facts that were written since the last step. It does not count for the next one.
    new_visits: u64,
}

impl Folder {
    /// Returns true while a snapshot [in slices](Replica::use_slices) is being written. Each
    /// [`append`](Self::append) of its replica writes some of them, so call that even without changes.
    pub fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Returns the names of the replicas whose snapshots [in slices](Replica::use_slices) are due, beginning with
    /// the one that [is being written](Self::is_saving). The next one begins with an [`append`](Self::append) of its
    /// replica, at the latest after a [`sync`](Self::sync). Old logs stay until all are written.
    pub fn due_snapshots(&self) -> impl Iterator<Item = &str> {
        let running = self.saving.as_ref().map(|saving| saving.root.as_str());
        running
            .into_iter()
            .chain(self.due.iter().map(String::as_str).filter(move |name| Some(*name) != running))
    }

    /// Does what [`compact`](Self::compact) does, and returns true; or a step of it, if the replica is large and
    /// [uses slices](Replica::use_slices). Then call this again, and [`sync`](Self::sync) and [`work`](Replica::work)
    /// in between. It ends only if the replica does not change during a whole snapshot.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn compact_some<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
    ) -> Result<bool, FolderError> {
        self.append(name, replica)?;
        let is_large = |root: &Root| root.uses_slices && root.bytes > self.least.min(MAX_PLAIN_BYTES);
        if self.roots.get(name).is_some_and(is_large)
            && self.logs.values().any(|log| log.roots.contains(name))
        {
            self.due.insert(name.into());
            return Ok(false);
        }
        self.compact(name, replica).map(|()| true)
    }

    /// Gives up the running snapshot if it meets a condition. It stays due.
    pub(super) fn abandon_saving(&mut self, condition: impl FnOnce(&mut Saving) -> bool) {
        if let Some(saving) = self.saving.take_if(condition) {
            _ = self.disk.remove(&saving.file);
            self.owed = 0;
        }
    }

    /// Does so if its replica has given it up, or another log has begun.
    fn abandon_stale_saving(&mut self) {
        let log = self.last_log();
        self.abandon_saving(|saving| !saving.claim.is_valid() || saving.log != log);
    }

    /// Writes a slice of the snapshot that a replica needs after an error of the disk. Returns true once it needs
    /// none, or if it does not [use slices](Replica::use_slices). Until then, call this and
    /// [`work`](Replica::work) instead of [`append`](Self::append), which would write all slices at once.
    ///
    /// The replica gives up its transfers and its other snapshots.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append). The next call begins again.
    pub fn repair<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
    ) -> Result<bool, FolderError> {
        let mark = self.mark_of(name, replica)?;
        self.rotate(name)?;
        let must_save = self.roots.get(name).is_some_and(|root| root.must_save);
        let Some(slicer) = replica.slicer.as_ref().filter(|_| must_save) else { return Ok(true) };
        if !slicer.is_finished() {
            return Ok(false);
        }
        // Each error begins another log, so a snapshot of the present one comes from an earlier call.
        self.abandon_stale_saving();
        if let Some(other) = self.saving.as_ref().filter(|saving| saving.root != name) {
            if self.roots.get(&other.root).is_some_and(|root| root.must_save) {
                return Ok(false);
            }
            self.abandon_saving(|_| true);
        }
        let saving = self.saving.take().map_or_else(|| self.begin_repair(name, replica, mark), Ok);
        let written = saving.and_then(|saving| Ok(self.write_slices(name, replica, saving, false)?));
        let is_done = written.is_ok() && !self.is_saving();
        self.roots.get_mut(name).into_iter().for_each(|root| root.must_save = !is_done);
        self.has_failed |= written.is_err();
        written.map(|()| is_done)
    }

    fn begin_repair<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
        mut mark: Mark,
    ) -> Result<Saving, FolderError> {
        // The history has each change as a record.
        if self.past.is_some()
            && replica.has_changes_since(mark)
            && let Some(record) = replica.record_since(mark)
        {
            mark = self.write(name, &record)?;
        }
        replica.interrupt_slices();
        let claim = capture(replica).ok_or(FolderError::InUse)?;
        let record = replica.empty_record(mark.series.records);
        // A part of the snapshot may reach the disk, so its number is taken.
        self.roots.get_mut(name).into_iter().for_each(|root| root.mark = Some(record.mark));
        Ok(self.begin_saving(name, claim, record)?)
    }

    /// Begins a snapshot that is due, if the replica is ready, and makes up for `logged` bytes of the log, in
    /// this call or in the next ones. Returns the mark up to which the replica is written.
    pub(super) fn save_some<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
        mut mark: Mark,
        logged: u64,
    ) -> Result<Mark, FolderError> {
        self.abandon_stale_saving();
        let events = replica.logged_events();
        let before = self.roots.get_mut(name).map_or(0, |root| core::mem::replace(&mut root.events, events));
        // The snapshot must advance faster than the log grows, even if it has to pass over each new fact.
        let visits = events.saturating_sub(before).saturating_mul(FACT_COST as u64);
        let work = visits.saturating_mul(self.visit_weight()).saturating_add(2 * logged);
        // A snapshot may wait for a long transfer, and must not make up for that in long steps.
        let max_owed = if self.is_saving() { u64::MAX } else { self.owed.max(MAX_STEP_BYTES) };
        if !self.due.is_empty() {
            self.owed = self.owed.saturating_add(work).min(max_owed);
        }
        if self.saving.as_ref().is_some_and(|saving| saving.root != name) {
            return Ok(mark);
        }
        let mut saving = match self.saving.take() {
            Some(saving) => saving,
            None if !self.due.contains(name) || self.ahead >= MAX_AHEAD_BYTES => return Ok(mark),
            None => {
                // A snapshot makes the earlier records void, also those with staged slices.
                let is_staging = replica.slicer.as_ref().is_some_and(|slicer| slicer.is_staging());
                let Some(claim) = (!is_staging).then(|| capture(replica)).flatten() else { return Ok(mark) };
                let record = replica.empty_record(mark.series.records);
                (mark, self.owed) = (self.write(name, &record)?, self.owed.max(work));
                self.ahead += FILE_COST;
                self.begin_saving(name, claim, record)?
            }
        };
        saving.new_visits = visits;
        self.write_slices(name, replica, saving, false)?;
        Ok(mark)
    }

    /// Returns 0 once the log has used its spare room. Then only bytes count, or the log could fill the disk.
    fn visit_weight(&self) -> u64 {
        if self.grown < self.spare { VISIT_WEIGHT } else { 0 }
    }

    /// Writes a whole snapshot now. Slices take three times as long, but no copy of a large state in memory.
    pub(super) fn save_all<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
        mark: Mark,
    ) -> Result<Mark, FolderError> {
        self.abandon_saving(|saving| saving.root == name);
        replica.interrupt_slices();
        let is_large = !replica.has_changes_since(mark)
            || self.roots.get(name).is_some_and(|root| root.bytes > self.least.min(SMALL));
        let Some(claim) = is_large.then(|| capture(replica)).flatten() else {
            return self.write(name, &replica.whole_record(mark.series.records));
        };
        let record = replica.empty_record(mark.series.records);
        let mark = record.mark;
        let written = self
            .begin_saving(name, claim, record)
            .and_then(|saving| self.write_slices(name, replica, saving, true));
        self.note_written(name, mark, written)
    }

    fn begin_saving(&mut self, name: &str, claim: Claim, record: Record) -> io::Result<Saving> {
        let (log, writer) = (self.last_log(), Writer::new(Kind::Snapshot));
        let file = format!("{}.{log}{TEMPORARY}", escaped(name));
        self.disk.replace(&file, &writer.head())?;
        Ok(Saving {
            root: name.into(),
            claim,
            mark: record.mark,
            log,
            file,
            writer,
            record: Some(record.bytes),
            synced: 0,
            new_visits: 0,
        })
    }

    /// Writes some slices, or all. After an error the temporary file is gone, and the snapshot is still due.
    fn write_slices<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
        mut saving: Saving,
        is_whole: bool,
    ) -> io::Result<()> {
        match self.try_write_slices(replica, &mut saving, is_whole) {
            Ok(true) => {
                let file = format!("{}.{}{SNAPSHOT}", escaped(name), saving.log);
                let is_latest =
                    is_whole || self.roots.get(name).is_some_and(|root| root.mark == Some(saving.mark));
                self.install(name, &file, saving.writer.len, is_latest, |disk| {
                    disk.rename(&saving.file, &file)
                })
            }
            Ok(false) => {
                self.due.insert(name.into());
                self.saving = Some(saving);
                Ok(())
            }
            Err(error) => {
                // On a full disk, the log needs the room.
                _ = self.disk.remove(&saving.file);
                Err(error)
            }
        }
    }

    /// Returns true once the file is complete and durable.
    fn try_write_slices<D: Replicated>(
        &mut self,
        replica: &mut Replica<D>,
        saving: &mut Saving,
        is_whole: bool,
    ) -> io::Result<bool> {
        let (begin, Replica { slicer, writer, .. }) = (saving.writer.len, replica);
        let (max_owed, mut spent) = (self.owed - self.owed / STEPS_TO_CATCH_UP, 0);
        while let Some(captured) =
            slicer.as_mut().and_then(|slicer| slicer.next_slice(writer.state(), &saving.claim))
        {
            let (at, mut bytes, facts) = (saving.writer.len, Vec::new(), &captured.slice.facts);
            if let Some(record) = saving.record.take() {
                saving.writer.write(&[&record, &[WHOLE], facts], &mut bytes);
                saving.writer.write(&[&frames::number(self.disk.now())], &mut bytes);
            } else if !facts.is_empty() {
                saving.writer.write(&[facts], &mut bytes);
            }
            let syncs = saving.writer.len - saving.synced > SYNC_BYTES;
            self.disk.write_at(&saving.file, at, &bytes, syncs)?;
            saving.synced = if syncs { saving.writer.len } else { saving.synced };
            let weight = self.visit_weight().max(if bytes.is_empty() { MIN_EMPTY_WEIGHT } else { 0 });
            let visits = (captured.budget.saturating_sub(bytes.len()) as u64).saturating_mul(weight);
            self.owed = self.owed.saturating_sub(visits.saturating_add(bytes.len() as u64));
            if captured.slice.is_last() {
                return self.disk.write_at(&saving.file, 0, &saving.writer.head(), true).map(|()| true);
            }
            if bytes.is_empty() && saving.new_visits > 0 {
                saving.new_visits = saving.new_visits.saturating_sub(captured.budget as u64);
                continue;
            }
            spent = captured.budget.saturating_add(spent);
            let is_long = self.owed <= max_owed
                && (saving.writer.len - begin >= MAX_STEP_BYTES || spent >= MAX_STEP_BUDGET);
            // The first slice has no facts. A small state is written with the second.
            if !is_whole && at > frames::EMPTY && (is_long || self.owed == 0 && !captured.is_behind) {
                break;
            }
        }
        Ok(false)
    }
}

/// Begins a capture of the whole state, if the replica uses slices and has no other work.
fn capture<D: Replicated>(replica: &mut Replica<D>) -> Option<Claim> {
    replica.slicer.as_mut()?.capture(replica.writer.state(), &Base::default())
}

/// Returns the record of a snapshot with the facts of its slices; `None` if one is malformed.
pub(super) fn whole_record<'a, D: Replicated>(
    record: &[u8],
    mut slices: impl ExactSizeIterator<Item = &'a [u8]>,
) -> Option<Vec<u8>> {
    let mut recovery = Recovery::<D>::trusting();
    // The caller reports a record that cannot be read.
    if slices.len() == 0 || recovery.replay(record).is_err() {
        return Some(record.into());
    }
    let mut bytes = record.strip_suffix(&*recovery.state().encode())?.to_vec();
    slices.try_for_each(|slice| recovery.add_slice(slice)).ok()?;
    recovery.state().encode_into(&mut bytes);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use alloc::boxed::Box;

    use super::*;
    use crate::LwwRegister;
    use crate::kernel::DotMap;
    use crate::persist::folder::Durability;
    use crate::replica::LogBounds;
    use crate::sim::SimulatedDisk;

    type Texts = Replica<DotMap<u32, LwwRegister<String>>>;

    /// Returns a folder that has begun the snapshot of some empty texts.
    fn saving(len: u32) -> (Folder, Texts) {
        let mut folder = Folder::on(Box::new(SimulatedDisk::default()), Durability::Always).unwrap();
        let mut texts: Texts = folder.recover("texts").unwrap();
        texts.use_slices(16 << 10);
        texts.keep_log(LogBounds { bytes: 32 << 20, ..LogBounds::default() });
        texts.edit_at(1, |all| (0..len).for_each(|n| all.entry(n).set(String::new())));
        (folder.least, folder.spare) = (0, u64::MAX);
        while !folder.is_saving() {
            texts.edit_at(2, |all| all.entry(0).set("a".repeat(100_000)));
            folder.store("texts", &mut texts).unwrap();
        }
        (folder, texts)
    }

    #[test]
    fn a_large_write_lengthens_the_steps_through_small_facts_only_without_spare_room() {
        for (spare, expected) in [(20 << 20, 8..20), (10 << 20, 1..4)] {
            let (mut folder, mut texts) = saving(50_000);
            folder.set_spare_log_bytes(spare);
            texts.edit_at(3, |all| all.entry(0).set("b".repeat(16 << 20)));
            let mut steps = 0;
            while folder.is_saving() {
                folder.append("texts", &mut texts).unwrap();
                steps += 1;
            }
            assert!(expected.contains(&steps), "{steps} steps with {spare} bytes");
        }
    }

    /// Returns a replica with a text that is stored.
    fn written(folder: &mut Folder, name: &str) -> Texts {
        let mut texts: Texts = folder.recover(name).unwrap();
        texts.use_slices(16 << 10);
        texts.edit_at(1, |all| all.entry(0).set(name.into()));
        folder.store(name, &mut texts).unwrap();
        texts
    }

    #[test]
    fn many_small_snapshots_are_spread_over_several_syncs() {
        let mut folder = Folder::on(Box::new(SimulatedDisk::default()), Durability::Always).unwrap();
        let names: Vec<String> = (0..40).map(|n| format!("{n}")).collect();
        let mut all: Vec<Texts> = names.iter().map(|name| written(&mut folder, name)).collect();
        folder.least = 0;
        folder.rotate("").unwrap();
        folder.least = u64::MAX;
        let mut due = names.len();
        while due > 0 {
            names.iter().zip(&mut all).for_each(|(name, texts)| _ = folder.append(name, texts).unwrap());
            folder.sync().unwrap();
            let saved = core::mem::replace(&mut due, folder.due.len()) - due;
            assert!((1..=5).contains(&saved), "{saved}");
        }
    }

    #[test]
    fn with_slices_the_records_of_a_closed_replica_stay_in_their_log() {
        let disk = SimulatedDisk::default();
        written(&mut Folder::open_simulated(&disk).unwrap(), "closed");
        let mut folder = Folder::open_simulated(&disk.crash(|len| len)).unwrap();
        folder.expect_slices().unwrap();
        folder.least = 1_000;
        let (first, mut busy) = (*folder.logs.keys().next().unwrap(), written(&mut folder, "busy"));
        let mut fill = |folder: &mut Folder| {
            for n in 0..100 {
                busy.edit_at(2, |all| all.entry(0).set(format!("{n:200}")));
                folder.store("busy", &mut busy).unwrap();
            }
        };
        fill(&mut folder);
        let has_closed = |log: &super::super::Log| log.roots.contains("closed");
        assert!(has_closed(&folder.logs[&first]) && folder.logs.len() <= 3 && folder.last_log() > first + 9);

        let mut closed: Texts = folder.recover("closed").unwrap();
        assert_eq!(closed.get(&0).and_then(LwwRegister::get).map(String::as_str), Some("closed"));
        closed.use_slices(16 << 10);
        fill(&mut folder);
        assert!(folder.due_snapshots().any(|name| name == "closed"));
        folder.store("closed", &mut closed).unwrap();
        assert!(!folder.logs.contains_key(&first));
    }

    #[test]
    fn closed_replicas_keep_few_logs_over_many_starts() {
        let mut disk = SimulatedDisk::default();
        for start in 0..40 {
            let mut folder = Folder::open_simulated(&disk).unwrap();
            folder.expect_slices().unwrap();
            assert!(folder.logs.len() <= 4 && folder.roots.values().all(|root| !root.must_save), "{start}");
            written(&mut folder, &format!("{start}"));
            disk = disk.crash(|len| len);
        }
        let mut folder = Folder::open_simulated(&disk).unwrap();
        folder.expect_slices().unwrap();
        for name in (0..40).map(|start| format!("{start}")) {
            let texts: Texts = folder.recover(&name).unwrap();
            assert_eq!(texts.get(&0).and_then(LwwRegister::get), Some(&name));
        }
    }

    #[test]
    fn a_start_that_fails_to_copy_the_records_loses_none() {
        let (names, mut failures) = (["a", "b", "c", "d"], 0);
        for operations in 0..12 {
            let mut disk = SimulatedDisk::default();
            for name in names {
                written(&mut Folder::open_simulated(&disk).unwrap(), name);
                disk = disk.crash(|len| len);
            }
            let mut folder = Folder::open_simulated(&disk).unwrap();
            disk.fail_in(operations);
            failures += u32::from(folder.expect_slices().is_err());
            disk.fail_in(u32::MAX);
            written(&mut folder, "later");
            let mut restarted = Folder::open_simulated(&disk.crash(|_| 0)).unwrap();
            for folder in [&mut folder, &mut restarted] {
                for name in names {
                    let texts: Texts = folder.recover(name).unwrap();
                    assert_eq!(texts.get(&0).and_then(LwwRegister::get).map(String::as_str), Some(name));
                }
            }
        }
        assert!(failures > 3, "{failures}");
    }

    #[test]
    fn ascending_keys_do_not_outrun_a_snapshot() {
        for (spare, len) in [(u64::MAX, 150), (0, 1)] {
            let (mut folder, mut texts) = saving(20_000);
            folder.set_spare_log_bytes(spare);
            // The shortest step passes over 4,096 facts.
            for first in (20_000..).step_by(4_200) {
                texts
                    .edit_at(3, |all| (first..first + 4_200).for_each(|n| all.entry(n).set("c".repeat(len))));
                folder.append("texts", &mut texts).unwrap();
                if !folder.is_saving() {
                    break;
                }
                assert!(first < 600_000, "the snapshot does not end with {spare} spare bytes");
            }
        }
    }
}
