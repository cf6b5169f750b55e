//! The files that a folder writes: write-ahead logs, and snapshots.

use std::io;

use alloc::borrow::ToOwned;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::disk::Disk;
use super::frames::{self, End, Kind, Writer};
use super::names::escaped;
use super::open::{read_log, read_records};
use super::{Folder, FolderError, LOG, Log, Root, SNAPSHOT};
use crate::persist::Record;

/// The length of a record beyond which a second system call costs less than a copy.
pub(super) const MAX_COPIED_BYTES: usize = 1 << 15;

impl Folder {
    /// Begins a new log, which all later records go to.
    pub(super) fn begin_log(&mut self) -> io::Result<()> {
        let number = self.last_log() + 1;
        // The next `sync` only reaches the new log, so everything in the earlier one must be
        // durable by now. After any error from here on, the next write must begin another log.
        let is_whole = !core::mem::replace(&mut self.has_failed, true);
        // After a failure, an fsync may succeed although bytes are missing.
        if let Err(error) = if is_whole { self.sync_log() } else { self.disk.sync() } {
            self.has_dropped |= self.is_dirty;
            return Err(error);
        }
        self.complete_since = if is_whole { self.complete_since } else { number };
        let (name, writer) = (format!("{number}{LOG}"), Writer::new(Kind::Log));
        self.disk.replace(&name, &writer.head())?;
        self.disk.select(&name)?;
        self.writer = writer;
        self.logs.insert(number, Log::default());
        self.roots.values_mut().for_each(|root| root.number = None);
        self.names = 0;
        if let Some(past) = &mut self.past {
            // A log states the time of its records itself, so the first one must write it.
            past.time = 0;
        }
        self.forget_past()?;
        self.drop_logs(true)?;
        self.has_failed = false;
        Ok(())
    }

    /// Calls fsync on the present log, and records its length in its head. The head needs no fsync
    /// of its own: an older one only claims less.
    pub(super) fn sync_log(&mut self) -> io::Result<()> {
        self.disk.sync()?;
        if let Some(mut log) = self.logs.last_entry() {
            log.get_mut().durable = self.writer.len;
        }
        self.disk.overwrite(&self.writer.head())
    }

    /// Copies the records of idle replicas into the present log. The old logs would have to stay for them.
    pub(super) fn carry_over(&mut self, is_idle: impl Fn(&str, &Root) -> bool) -> Result<(), FolderError> {
        let is_idle = |name: &&String| self.roots.get(*name).is_some_and(|root| is_idle(name, root));
        let roots = self.logs.values().flat_map(|log| &log.roots);
        let mut idle: BTreeSet<String> = roots.filter(is_idle).cloned().collect();
        self.carried = 0;
        if idle.is_empty() {
            return Ok(());
        }
        let last = self.last_log();
        let mut copies: BTreeMap<String, Root> = BTreeMap::new();
        for name in &idle {
            let snapshot = self.roots.get(name).and_then(|root| root.snapshot.clone());
            copies.insert(name.clone(), Root { snapshot, ..Root::default() });
        }
        for (number, log) in self.logs.range(..last) {
            if log.roots.is_disjoint(&idle) {
                continue;
            }
            let mut found = Log::default();
            read_log(&*self.disk, *number, &mut found, &mut copies)?;
            if found.end != Some(End::Clean) {
                // This log shows later starts that its replicas need new ids, so it must stay.
                idle.retain(|name| !log.roots.contains(name));
            }
        }
        // If this fails, a part of a frame may be in the log, and no record may follow it.
        self.has_failed = true;
        for name in &idle {
            let (found, mut records) = (copies.remove(name).unwrap_or_default().found, Vec::new());
            read_records(&*self.disk, &found, |record, _, _| {
                records.push(record.to_vec());
                Ok(())
            })?;
            let mut bytes = Vec::new();
            for record in records {
                let rest = self.put_record(name, &record, &mut bytes);
                bytes.extend_from_slice(rest);
            }
            self.carried += bytes.len() as u64;
            self.disk.append(&bytes)?;
        }
        self.sync_log()?;
        self.has_failed = false;
        // A replica that is not recovered yet will read the copies.
        let mut moved = BTreeMap::new();
        read_log(&*self.disk, last, &mut Log::default(), &mut moved)?;
        for (name, root) in self.roots.iter_mut().filter(|(_, root)| !root.found.is_empty()) {
            moved.remove(name).into_iter().for_each(|copies| root.found = copies.found);
        }
        // Only now that the copies are durable may the old logs go.
        for log in self.logs.range_mut(..last).map(|(_, log)| log) {
            log.roots.retain(|name| !idle.contains(name));
        }
        Ok(self.drop_logs(false)?)
    }

    /// Appends a record to the log.
    pub(super) fn log(&mut self, name: &str, record: &Record) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.put_time(&mut bytes);
        let rest = self.put_record(name, &record.bytes, &mut bytes);
        let len = (bytes.len() + rest.len()) as u64;
        (self.grown, self.ahead) = (self.grown + len, self.ahead.saturating_sub(2 * len));
        self.is_dirty = true;
        self.disk.append(&bytes)?;
        if !rest.is_empty() {
            self.disk.append(rest)?;
        }
        self.note_slices(name, record);
        Ok(())
    }

    /// Appends records that a recovery takes only together.
    pub(super) fn log_batch(&mut self, records: &[(&str, Record)]) -> io::Result<()> {
        let mut bytes = Vec::new();
        self.writer
            .write(&[&frames::number(frames::BATCH), &frames::number(records.len() as u64)], &mut bytes);
        self.grown += bytes.len() as u64;
        self.is_dirty = true;
        self.disk.append(&bytes)?;
        records.iter().try_for_each(|(name, record)| self.log(name, record))?;
        self.logs.last_entry().into_iter().for_each(|mut log| log.get_mut().batch_end = self.writer.len);
        Ok(())
    }

    /// Appends the time of the following records to `bytes`, if the history is kept.
    fn put_time(&mut self, bytes: &mut Vec<u8>) {
        let Some(past) = &mut self.past else { return };
        let now = self.disk.now();
        // Records of the same millisecond share one time.
        if now != past.time {
            past.time = now;
            self.writer.write(&[&frames::number(frames::TIME), &frames::number(now)], bytes);
        }
    }

    /// Appends the frames of a record for the present log to `bytes`.
    /// A long record is returned instead of copied, and must follow `bytes` in the file.
    fn put_record<'r>(&mut self, name: &str, record: &'r [u8], bytes: &mut Vec<u8>) -> &'r [u8] {
        let Some(root) = self.roots.get_mut(name) else { return &[] };
        // A log contains the name of each replica once, and its number in each record.
        let number = *root.number.get_or_insert_with(|| {
            self.writer.write(&[&[0], name.as_bytes()], bytes);
            self.names += 1;
            self.names
        });
        let (copied, rest) = record.split_at(if record.len() <= MAX_COPIED_BYTES { record.len() } else { 0 });
        self.writer.write_start(&[&frames::number(number), copied, rest], 2, bytes);
        if let Some(mut log) = self.logs.last_entry()
            && !log.get().roots.contains(name)
        {
            log.get_mut().roots.insert(name.to_owned());
        }
        rest
    }

    /// Writes a snapshot, and removes what it replaces.
    pub(super) fn save(&mut self, name: &str, record: &Record) -> io::Result<()> {
        if self.past.is_none() {
            return self.save_frames(name, &[&record.bytes]);
        }
        self.save_frames(name, &[&record.bytes, &frames::number(self.disk.now())])
    }

    /// Writes a snapshot with its frames, or with none for a replica that was deleted.
    pub(super) fn save_frames(&mut self, name: &str, frames: &[&[u8]]) -> io::Result<()> {
        let log = self.last_log();
        let file = format!("{}.{log}{SNAPSHOT}", escaped(name));
        let bytes = frames::file(Kind::Snapshot, frames);
        self.install(name, &file, bytes.len() as u64, true, |disk| disk.replace(&file, &bytes))
    }

    /// Lets `put` give a snapshot of `len` bytes its name, and removes what it replaces. `is_latest` is
    /// false if the present log has later records.
    pub(super) fn install(
        &mut self,
        name: &str,
        file: &str,
        len: u64,
        is_latest: bool,
        put: impl FnOnce(&mut dyn Disk) -> io::Result<()>,
    ) -> io::Result<()> {
        // A crash must not keep a snapshot with one part of a batch, and lose the other parts.
        if self.logs.last_key_value().is_some_and(|(_, log)| log.durable < log.batch_end) {
            self.sync_now()?;
        }
        let log = self.last_log();
        if self.roots.get(name).and_then(|root| root.snapshot.as_ref()).is_some_and(|(name, ..)| name == file)
        {
            self.keep_copy(file)?;
        }
        put(&mut *self.disk)?;
        if let Some(call) = &mut self.on_snapshot {
            call(name, len);
        }
        self.abandon_saving(|saving| saving.root == name);
        let Some(root) = self.roots.get_mut(name) else { return Ok(()) };
        (root.has_lost, root.is_due, root.bytes) = (false, false, len);
        self.ahead += len;
        if self.due.remove(name) && self.due.is_empty() {
            (self.carried, self.owed) = (0, 0);
        }
        // The new snapshot is durable before anything that it replaces is removed.
        let before = root.snapshot.replace((file.into(), log, len));
        if root.mark.is_some() {
            self.snapshots += len;
            self.snapshots -= before.as_ref().map_or(0, |(.., len)| *len);
        }
        if before.is_none() && len > frames::EMPTY {
            // A new manifest for each new replica would take quadratic time.
            let mut note = Vec::new();
            self.writer.write(&[&frames::number(frames::SAVED), name.as_bytes()], &mut note);
            self.is_dirty = true;
            self.disk.append(&note)?;
        }
        if let Some((before, ..)) = before.filter(|(before, ..)| before != file) {
            self.retire(&before)?;
        }
        for (_, log) in self.logs.iter_mut().filter(|(number, _)| is_latest || **number < log) {
            log.roots.remove(name);
        }
        self.drop_logs(false)
    }

    /// Removes the logs whose records are in snapshots. `is_new` is true if the manifest lacks the
    /// present log.
    fn drop_logs(&mut self, is_new: bool) -> io::Result<()> {
        let last = self.last_log();
        let done: Vec<u64> = self
            .logs
            .range(..last)
            .filter(|(_, log)| log.roots.is_empty())
            .map(|(number, _)| *number)
            .collect();
        if is_new || !done.is_empty() {
            self.write_manifest()?;
        }
        for number in done {
            self.retire(&format!("{number}{LOG}"))?;
            self.logs.remove(&number);
        }
        Ok(())
    }
}
