//! Opening a folder, and recovering its replicas.

use std::io;

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::{ControlFlow, Range};

use super::damage::verify;
use super::disk::Disk;
use super::frames::{self, End, Kind, Reader, Writer};
use super::history::{Past, SETTINGS, former};
use super::names::{escaped, parse};
use super::snapshot::{RECORD, TIME};
use super::{
    Durability, Expected, Folder, FolderError, LOG, Log, MANIFEST, OnProgress, Progress, Root, SMALL,
    SNAPSHOT, TEMPORARY, UNSYNCED,
};
use crate::causality::ReplicaId;
use crate::persist::Recovery;
use crate::replica::{LogBounds, Replica, Replicated};

/// If a folder has more logs than this when it is opened, new snapshots are due, whatever the size
/// of the logs. Each opening begins another log.
pub(super) const MAX_LOGS: usize = 16;

/// The maximum number of bytes of a replica's name in the names of files, which have 255 at most.
const MAX_NAME_BYTES: usize = 200;

/// The number of bytes after which a step of a recovery ends: a few milliseconds of work with small values.
const MAX_STEP_BYTES: u64 = 64 << 10;
/// The bytes of a snapshot that take as long as one of a record, whose facts are applied one by one.
const RECORD_WEIGHT: u64 = 4;

impl Folder {
    /// Opens a folder on a disk.
    pub(crate) fn on(disk: Box<dyn Disk>, durability: Durability) -> Result<Self, FolderError> {
        // An empty snapshot marks a deleted replica, which is never recovered. It may have been
        // cut.
        verify(&*disk, |len| len <= frames::EMPTY)?;
        let (mut logs, mut roots) = (BTreeMap::new(), BTreeMap::<String, Root>::new());
        let (mut was_unsynced, mut grown, mut stale) = (false, 0, Vec::new());
        let (mut keeps_history, mut last_kept) = (false, 0);
        for (name, len) in disk.list()? {
            was_unsynced |= name == UNSYNCED;
            keeps_history |= name == SETTINGS;
            last_kept = former(&name).map_or(last_kept, |(_, time)| time.max(last_kept));
            let is_ours = |file: &str| {
                [UNSYNCED, SETTINGS, MANIFEST].contains(&file)
                    || parse(file.strip_suffix(SNAPSHOT).unwrap_or(file)).is_some()
            };
            // A crash leaves the temporary file of a snapshot. Those of other programs stay.
            if name.strip_suffix(TEMPORARY).is_some_and(is_ours) {
                stale.push(name);
            } else if let Some(number) = name.strip_suffix(LOG).and_then(|number| number.parse().ok()) {
                logs.insert(number, Log::default());
                grown += len;
            } else if let Some((root, log)) = name.strip_suffix(SNAPSHOT).and_then(parse) {
                let root = roots.entry(root).or_default();
                // A crash between writing a snapshot and removing the earlier one leaves both.
                let (newer, older) = match root.snapshot.take() {
                    Some(other) if other.1 > log => (other, Some(name)),
                    other => ((name, log, len), other.map(|(file, ..)| file)),
                };
                root.snapshot = Some(newer);
                stale.extend(older);
            }
        }
        for (number, log) in &mut logs {
            disk.sync_file(&format!("{number}{LOG}"))?;
            read_log(&*disk, *number, log, &mut roots)?;
        }
        // A deleted replica has an empty snapshot, which makes its records in older logs void. It
        // can go once these logs have gone.
        let oldest = logs.first_key_value().map_or(u64::MAX, |(number, _)| *number);
        let is_deleted = |root: &Root| {
            let is_empty = root.snapshot.as_ref().is_some_and(|(.., len)| *len == frames::EMPTY);
            is_empty && root.found.is_empty()
        };
        let deleted = roots.values().filter(|root| is_deleted(root)).filter_map(|root| root.snapshot.clone());
        let deleted: Vec<_> = deleted.filter(|(_, log, _)| *log <= oldest).collect();
        roots.retain(|_, root| !is_deleted(root));
        let past = if keeps_history { Past::read(&*disk, last_kept)? } else { None };
        let has_many = logs.len() > MAX_LOGS;
        // The last incomplete log stays until each replica that may lack records is saved.
        let torn = logs.iter_mut().rfind(|(_, log)| log.end.is_some_and(|end| end != End::Clean));
        let (torn, mut losers) = torn.map_or((None, None), |(at, log)| (Some(*at), Some(&mut log.roots)));
        for (name, root) in &mut roots {
            let since = root.snapshot.as_ref().map_or(0, |(_, log, _)| *log);
            if torn.is_some_and(|torn| torn >= since) {
                root.has_lost = true;
                losers.iter_mut().for_each(|losers| _ = losers.insert(name.clone()));
            }
            // The history of each replica begins with a snapshot.
            let is_older = past.is_some_and(|past| since < past.since);
            root.must_save = root.has_lost || has_many || is_older;
        }

        let mut folder = Folder {
            disk,
            durability,
            logs,
            writer: Writer::new(Kind::Log),
            names: 0,
            // This is more than any limit, so the next write takes snapshots. Half of the range
            // leaves room for the bytes that are added until then.
            grown: if has_many { u64::MAX >> 1 } else { grown },
            ahead: 0,
            roots,
            carried: 0,
            snapshots: 0,
            least: SMALL,
            spare: 0,
            log_bounds: LogBounds::default(),
            expected: Expected::Any,
            due: BTreeSet::new(),
            saving: None,
            owed: 0,
            is_dirty: false,
            // No log is selected yet.
            has_failed: true,
            complete_since: 0,
            has_dropped: false,
            past,
            on_progress: None,
            on_snapshot: None,
        };
        stale.iter().try_for_each(|file| folder.retire(file))?;
        if durability == Durability::OnClose {
            folder.disk.replace(UNSYNCED, b"")?;
        }
        folder.begin_log()?;
        // The manifest no longer lists these.
        deleted.iter().try_for_each(|(file, ..)| folder.retire(file))?;
        if was_unsynced {
            // The marker is removed last: after a crash before that, the next start must renew the
            // ids too.
            folder.renew_ids()?;
            if durability == Durability::Always {
                folder.disk.remove(UNSYNCED)?;
            }
        }
        Ok(folder)
    }

    /// Gives new ids to the replicas that are recovered from now on, also after later starts. Call
    /// it after the folder was copied or restored from a backup: others may know writes that it
    /// lacks.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn renew_ids(&mut self) -> Result<(), FolderError> {
        for root in self.roots.values_mut() {
            (root.has_lost, root.must_save) = (root.mark.is_none(), true);
        }
        // An incomplete record at the end of the log shows later openings that records may be
        // missing. It counts until each replica has a new snapshot.
        if let Some(mut log) = self.logs.last_entry() {
            log.get_mut().roots = self.roots.keys().cloned().collect();
        }
        self.has_failed = true;
        self.disk.append(&[frames::TORN])?;
        Ok(self.begin_log()?)
    }

    /// Returns a replica as it was last stored, or a new one if the folder has none of this name.
    ///
    /// If records may be missing at the end, it has a new id. Its links only send what is
    /// [stored](Self::store). If the replica belongs to a group, call
    /// [`enter_group`](Replica::enter_group) next.
    ///
    /// # Errors
    ///
    /// [`FolderError`] if the replica is damaged or of another type, or was recovered before; or if
    /// its name is too long for a file. A name may take 200 bytes, where a lowercase letter, a
    /// digit, `-` and `_` take one byte each, and every other byte takes three.
    pub fn recover<D: Replicated>(&mut self, name: &str) -> Result<Replica<D>, FolderError> {
        self.recover_with_ids(name, ReplicaId::random)
    }

    /// Recovers a replica like [`recover`](Self::recover), with a source for new ids.
    ///
    /// # Errors
    ///
    /// As [`recover`](Self::recover).
    pub fn recover_with_ids<D: Replicated>(
        &mut self,
        name: &str,
        ids: impl Fn() -> ReplicaId + Send + Sync + 'static,
    ) -> Result<Replica<D>, FolderError> {
        let mut partial = self.begin_recovery(name)?;
        self.read_some(&mut partial, u64::MAX)?;
        Ok(self.finish_recovery(partial, ids))
    }

    /// Begins to [recover](Self::recover) a replica in steps. A program that opens large replicas on demand can do
    /// other work between them.
    ///
    /// # Errors
    ///
    /// As [`recover`](Self::recover).
    pub fn begin_recovery<D: Replicated>(&mut self, name: &str) -> Result<PartialRecovery<D>, FolderError> {
        if escaped(name).len() > MAX_NAME_BYTES {
            let error = "the name of the replica is too long for a file";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, error).into());
        }
        let root = self.roots.entry(name.to_owned()).or_default();
        if root.mark.is_some() {
            return Err(FolderError::InUse);
        }
        let mut recovery = Recovery::<D>::trusting();
        recovery.bound_log(self.log_bounds);
        recovery.settle_late();
        let len = root.snapshot.as_ref().map_or(0, |(_, _, len)| *len);
        let total = len + root.found.iter().map(|(_, frame)| frame.end - frame.start).sum::<u64>();
        let meter = Meter { root: name.to_owned(), done: 0, reported: 0, total };
        Ok(PartialRecovery {
            recovery,
            meter,
            recoveries: root.recoveries,
            frames: 0,
            records: 0,
            has_gap: false,
        })
    }

    /// Reads about 64 KiB of the [slices](Replica::use_slices) of the snapshot, or 16 KiB of the records after it. The
    /// last step yields the replica.
    ///
    /// # Errors
    ///
    /// As [`recover`](Self::recover), also if the replica was recovered or removed since the first step.
    pub fn recover_some<D: Replicated>(
        &mut self,
        mut partial: PartialRecovery<D>,
    ) -> Result<ControlFlow<Replica<D>, PartialRecovery<D>>, FolderError> {
        if self.read_some(&mut partial, MAX_STEP_BYTES)? {
            return Ok(ControlFlow::Break(self.finish_recovery(partial, ReplicaId::random)));
        }
        Ok(ControlFlow::Continue(partial))
    }

    /// Reads frames until they have `max_bytes`. Returns true after the last one.
    fn read_some<D: Replicated>(
        &mut self,
        partial: &mut PartialRecovery<D>,
        max_bytes: u64,
    ) -> Result<bool, FolderError> {
        let root = self.roots.get(&partial.meter.root).filter(|root| root.recoveries == partial.recoveries);
        let (root, end) = (root.ok_or(FolderError::InUse)?, partial.meter.done.saturating_add(max_bytes));
        if let Some((file, ..)) = root.snapshot.as_ref().filter(|_| partial.records == 0)
            && !partial.read_snapshot(&*self.disk, file, end, &mut self.on_progress)?
        {
            return Ok(false);
        }
        // Records that are carried over to another log keep their order.
        let (rest, mut at) = (root.found.get(partial.records..).unwrap_or_default(), partial.meter.done);
        let begins_in_time = |(_, frame): &&(u64, Range<u64>)| {
            let start = at;
            at += RECORD_WEIGHT * (frame.end - frame.start);
            start < end
        };
        let count = rest.iter().take_while(begins_in_time).count();
        read_records(&*self.disk, &rest[..count], |record, file, frame| {
            partial.replay(record)?;
            let start = frame.end - record.len() as u64;
            partial.recovery.spill(|at, facts| self.disk.spilled(file, start + at as u64, facts));
            partial.meter.advance(frame.end - frame.start, &mut self.on_progress);
            Ok(())
        })?;
        Ok(count == rest.len())
    }

    fn finish_recovery<D: Replicated>(
        &mut self,
        PartialRecovery { recovery, meter, has_gap, .. }: PartialRecovery<D>,
        ids: impl Fn() -> ReplicaId + Send + Sync + 'static,
    ) -> Replica<D> {
        let first_number = self.first_number();
        let root = self.roots.entry(meter.root).or_default();
        root.has_lost |= has_gap;
        root.must_save |= has_gap;
        let is_new = recovery.number() == 0;
        let mut replica =
            if root.has_lost { recovery.renew_with_ids(ids) } else { recovery.resume_with_ids(ids) };
        if is_new {
            replica.number_records_after(first_number);
        }
        (root.found, root.slices, root.bytes) = (Vec::new(), Vec::new(), meter.total);
        root.mark = replica.durable.mark();
        root.uses_slices = self.expected == Expected::Sliced;
        root.recoveries += 1;
        self.snapshots += root.snapshot.as_ref().map_or(0, |(.., len)| *len);
        replica
    }
}

/// A replica that is being [recovered in steps](Folder::begin_recovery). Dropping it changes nothing in the folder.
pub struct PartialRecovery<D: Replicated> {
    recovery: Recovery<D>,
    meter: Meter,
    /// The value of [`Root::recoveries`] at the start.
    recoveries: u64,
    /// The number of frames of the snapshot that were read, and that of the records after it.
    frames: usize,
    records: usize,
    /// True if some of those records were missing.
    has_gap: bool,
}

impl<D: Replicated> PartialRecovery<D> {
    /// Reads the frames of the snapshot that begin before a position. Returns true at its end.
    fn read_snapshot(
        &mut self,
        disk: &dyn Disk,
        file: &str,
        end: u64,
        on_progress: &mut Option<OnProgress>,
    ) -> Result<bool, FolderError> {
        let PartialRecovery { recovery, meter, frames, .. } = self;
        let mut reader = Reader::open(disk, Kind::Snapshot, file)?;
        reader.at = reader.at.max(meter.done);
        // The snapshot of a deleted replica has no frame.
        loop {
            meter.advance(reader.at - meter.done, on_progress);
            if reader.at >= end {
                return Ok(false);
            }
            let Some((_, frame)) = reader.next_frame()? else { break };
            let read = match *frames {
                RECORD => recovery.replay(frame).map(drop),
                TIME => Ok(()),
                _ => recovery.add_slice(frame),
            };
            read.map_err(|error| FolderError::Record { root: meter.root.clone(), error })?;
            *frames += 1;
        }
        if reader.end()? == End::Clean { Ok(true) } else { Err(FolderError::Damaged { file: file.into() }) }
    }

    fn replay(&mut self, record: &[u8]) -> Result<(), FolderError> {
        let (next, number) = (self.recovery.number() + 1, frames::split_number(record, 0..record.len()));
        let mut replayed = self.recovery.replay(record).map(drop);
        if replayed.is_err() && (self.has_gap || number.is_some_and(|(number, _)| number > next)) {
            // The folder was salvaged, or a failing disk has dropped unconfirmed records. The
            // later ones are still worth having.
            self.has_gap = true;
            replayed = self.recovery.skip_to(record).map(drop);
        }
        self.records += 1;
        replayed.map_err(|error| FolderError::Record { root: self.meter.root.clone(), error })
    }
}

impl<D: Replicated> fmt::Debug for PartialRecovery<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartialRecovery").field("root", &self.meter.root).finish_non_exhaustive()
    }
}

/// The bytes of a recovery: those that were read, those of the last report, and all.
struct Meter {
    root: String,
    done: u64,
    reported: u64,
    total: u64,
}

impl Meter {
    fn advance(&mut self, bytes: u64, on_progress: &mut Option<OnProgress>) {
        self.done += bytes;
        if let Some(call) = on_progress
            && (self.done == self.total || self.done - self.reported > 1 << 20)
        {
            self.reported = self.done;
            call(Progress { root: &self.root, done: self.done, total: self.total });
        }
    }
}

/// Reads a log, and gives each replica the positions of its records.
pub(super) fn read_log(
    disk: &dyn Disk,
    number: u64,
    log: &mut Log,
    roots: &mut BTreeMap<String, Root>,
) -> io::Result<()> {
    let (end, durable) = each_record(disk, &format!("{number}{LOG}"), |name, frame, _, _| {
        let root = match roots.get_mut(name) {
            Some(root) => root,
            None => roots.entry(name.to_owned()).or_default(),
        };
        // The snapshot has the records of older logs.
        if root.snapshot.as_ref().is_none_or(|(_, since, _)| number >= *since) {
            root.found.push((number, frame));
            if !log.roots.contains(name) {
                log.roots.insert(name.to_owned());
            }
        }
    })?;
    (log.end, log.durable) = (Some(end), durable);
    Ok(())
}

/// Calls `visit` for each record of a log, with the name of its replica, the positions of its frame, its bytes,
/// and the time when it was written. Returns what is at the end of the log, and the length of its intact part.
pub(super) fn each_record(
    disk: &dyn Disk,
    file: &str,
    mut visit: impl FnMut(&str, Range<u64>, &[u8], Option<u64>),
) -> io::Result<(End, u64)> {
    let (mut reader, mut names, mut time) = (Reader::open(disk, Kind::Log, file)?, Vec::new(), None);
    while let Some((positions, frame)) = reader.next_frame()? {
        let Some((root, content)) = frames::split_number(frame, 0..frame.len()) else { continue };
        if root == 0 {
            names.push(String::from_utf8_lossy(&frame[content]).into_owned());
        } else if root == frames::TIME {
            time = frames::split_number(frame, content).map(|(time, _)| time);
        } else if root == frames::BATCH {
            let count = frames::split_number(frame, content).map_or(0, |(count, _)| count);
            if !skip_records(&mut reader, count)? {
                let end = if reader.end()? == End::Damaged { End::Damaged } else { End::Torn };
                return Ok((end, positions.start));
            }
            reader.at = positions.end;
        } else if let Some(name) = usize::try_from(root - 1).ok().and_then(|at| names.get(at)) {
            visit(name, positions, &frame[content], time);
        }
    }
    Ok((reader.end()?, reader.at))
}

/// Passes over some records. Returns false if the log ends before.
fn skip_records(reader: &mut Reader<'_>, mut count: u64) -> io::Result<bool> {
    while count > 0
        && let Some((_, frame)) = reader.next_frame()?
    {
        let number = frames::split_number(frame, 0..frame.len());
        count -= u64::from(number.is_some_and(|(number, _)| (1..frames::BATCH).contains(&number)));
    }
    Ok(count == 0)
}

/// Reads the records that [`read_log`] has found, and calls `visit` for each, with its file and its frame there.
pub(super) fn read_records(
    disk: &dyn Disk,
    found: &[(u64, Range<u64>)],
    mut visit: impl FnMut(&[u8], &str, &Range<u64>) -> Result<(), FolderError>,
) -> Result<(), FolderError> {
    for in_log in found.chunk_by(|a, b| a.0 == b.0) {
        let file = format!("{}{LOG}", in_log[0].0);
        let mut reader = Reader::open(disk, Kind::Log, &file)?;
        for (_, positions) in in_log {
            reader.at = positions.start;
            let record = reader.next_frame()?.and_then(|(_, frame)| {
                frames::split_number(frame, 0..frame.len()).map(|(_, record)| &frame[record])
            });
            let record = record.ok_or_else(|| FolderError::Damaged { file: file.clone() })?;
            visit(record, &file, positions)?;
        }
    }
    Ok(())
}
