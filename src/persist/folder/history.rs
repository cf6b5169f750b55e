//! The history of a folder: files that are no longer needed to recover its replicas.
//!
//! ```text
//! history                          the number of days, and the first log that is kept
//! 5.log.1766450000123              a log, and the time since when it is not needed
//! cart.5.snapshot.1766450000123    a snapshot that was replaced at that time
//! ```
//!
//! The state at any time can be recovered from the files that were needed then. So a file may go
//! once it has not been needed for as many days as the history goes back.

use std::io;
use std::path::Path;

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::disk::{Directory, Disk};
use super::frames::{self, End, Kind};
use super::names::parse;
use super::open::each_record;
use super::snapshot::whole_record;
use super::{Folder, FolderError, LOG, SNAPSHOT};
use crate::persist::{History, RecordError};
use crate::replica::Replicated;

/// The file with the settings.
pub(super) const SETTINGS: &str = "history";

/// The records of a replica that is created while history is kept have numbers from a multiple of
/// this on. Those of a deleted replica with the same name have lower ones.
const LIFE: u64 = 1 << 32;

const DAY: u64 = 24 * 60 * 60 * 1_000;

/// The part of the past that a [`Folder`] keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Keep {
    /// Nothing but what is needed to recover the replicas.
    #[default]
    Nothing,
    /// This many days.
    Days(u32),
    /// Everything since [`Folder::keep_history`] was called.
    Everything,
}

/// The settings of a folder that keeps its history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Past {
    keep: Keep,
    /// The first log that is kept. The records of earlier ones have no times, and may belong to a
    /// deleted replica.
    pub(super) since: u64,
    /// The time of the records in the present log, or 0.
    pub(super) time: u64,
    /// The time in the name of the last file that was kept.
    last: u64,
}

impl Past {
    /// Reads the settings of a folder in which the last file was kept at a time.
    pub(super) fn read(disk: &dyn Disk, last: u64) -> io::Result<Option<Self>> {
        let file = disk.read(SETTINGS)?;
        let text = frames::text(&file).unwrap_or_default();
        let parsed = text.split_once(' ').and_then(|(days, since)| {
            let keep = if days == "all" { Keep::Everything } else { Keep::Days(days.parse().ok()?) };
            Some(Past { keep, since: since.parse().ok()?, time: 0, last })
        });
        Ok(parsed)
    }

    /// Returns the name for a file that is kept. No two are equal.
    fn name(&mut self, file: &str, now: u64) -> String {
        // The clock may stand still or be set back.
        self.last = now.max(self.last + 1);
        format!("{file}.{}", self.last)
    }
}

/// Returns the former name of a file that is kept for the history, and the time since when it is
/// not needed.
pub(super) fn former(name: &str) -> Option<(&str, u64)> {
    let (file, time) = name.rsplit_once('.')?;
    (file.ends_with(LOG) || file.ends_with(SNAPSHOT)).then_some((file, time.parse().ok()?))
}

/// Returns the number of the log that a file is, or that was written to when a snapshot was taken.
pub(super) fn log_of(file: &str) -> Option<u64> {
    match file.strip_suffix(SNAPSHOT) {
        Some(snapshot) => parse(snapshot).map(|(_, log)| log),
        None => file.strip_suffix(LOG)?.parse().ok(),
    }
}

impl Folder {
    /// Keeps logs and snapshots that are no longer needed to recover the replicas, so that the
    /// [history](Self::history) of each one goes back so far. The folder stores this setting.
    /// `Keep::Nothing` deletes the history.
    ///
    /// ```
    /// use rejoin::persist::folder::Keep;
    /// use rejoin::{Folder, OrSet, Replica};
    /// # let path = std::env::temp_dir().join(format!("rejoin-keep-{}", std::process::id()));
    ///
    /// let mut folder = Folder::open(&path)?;
    /// folder.keep_history(Keep::Days(30))?;
    /// let mut cart: Replica<OrSet<String>> = folder.recover("cart")?;
    /// cart.edit(|cart| cart.insert("tea".into()));
    /// folder.store("cart", &mut cart)?;
    /// let before = cart.version().clone();
    /// cart.edit(|cart| cart.clear());
    /// folder.store("cart", &mut cart)?;
    ///
    /// let then = folder.history::<OrSet<String>>("cart")?.at(&before).unwrap();
    /// assert!(then.contains("tea") && cart.is_empty());
    /// # std::fs::remove_dir_all(&path)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// The disk then holds everything that was written in this time about twice: as records and in
    /// snapshots. Each [joined](crate::Replica::join) state is a snapshot, too. Writes take some
    /// bytes more, and no more time.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn keep_history(&mut self, keep: Keep) -> Result<(), FolderError> {
        if self.past.map_or(Keep::Nothing, |past| past.keep) == keep {
            return Ok(());
        }
        if keep == Keep::Nothing {
            self.remove_past(|_| true)?;
            self.disk.remove(SETTINGS)?;
            self.past = None;
            return Ok(());
        }
        let since = if let Some(past) = self.past {
            past.since
        } else {
            // Only the records of later logs have times.
            self.begin_log()?;
            // The history of each replica begins with a snapshot.
            self.roots.values_mut().for_each(|root| root.must_save = true);
            self.last_log()
        };
        let days = if let Keep::Days(days) = keep { format!("{days}") } else { "all".into() };
        self.disk.replace(SETTINGS, &frames::file(Kind::Text, &[format!("{days} {since}").as_bytes()]))?;
        self.past = Some(Past { keep, since, time: 0, last: 0 });
        Ok(())
    }

    /// Returns what was stored of a replica, and when: up to now, and as far back as the folder
    /// [keeps](Self::keep_history) it, or else from the last snapshot on. Reads all logs of that
    /// time.
    ///
    /// Where a file is damaged or missing, the history lacks the versions up to the next snapshot.
    ///
    /// # Errors
    ///
    /// [`FolderError`] if the disk fails, or if the replica is of another type.
    pub fn history<D: Replicated>(&self, name: &str) -> Result<History<D>, FolderError> {
        read(&*self.disk, self.past, name)
    }

    /// Returns the [history](Self::history) of a replica in a folder that is not open. Changes
    /// nothing there.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open) and [`history`](Self::history).
    pub fn read_history<D: Replicated>(
        path: impl AsRef<Path>,
        name: &str,
    ) -> Result<History<D>, FolderError> {
        let disk = Directory::open(path.as_ref())?.ok_or(FolderError::Locked)?;
        let has_settings = disk.list()?.iter().any(|(name, _)| name == SETTINGS);
        let past = if has_settings { Past::read(&disk, 0)? } else { None };
        read(&disk, past, name)
    }

    /// Returns the number before that of the first record of a replica that is created now.
    pub(super) fn first_number(&self) -> u64 {
        if self.past.is_some() { self.last_log() * LIFE } else { 0 }
    }

    pub(super) fn last_log(&self) -> u64 {
        self.logs.last_key_value().map_or(0, |(number, _)| *number)
    }

    fn keeps(&self, file: &str) -> bool {
        self.past.is_some_and(|past| log_of(file).is_some_and(|log| log >= past.since))
    }

    /// Removes a file that is no longer needed, or keeps it for the history.
    pub(super) fn retire(&mut self, file: &str) -> io::Result<()> {
        let (mut keeps, now) = (self.keeps(file), self.disk.now());
        // A failing disk begins a log with each attempt.
        if keeps && file.ends_with(LOG) {
            keeps = !self.disk.read_at(file, frames::EMPTY, 1).is_ok_and(|records| records.is_empty());
        }
        match &mut self.past {
            Some(past) if keeps => self.disk.rename(file, &past.name(file, now)),
            _ => self.disk.remove(file),
        }
    }

    /// Keeps a copy of a file that is about to be replaced.
    pub(super) fn keep_copy(&mut self, file: &str) -> io::Result<()> {
        let (keeps, now) = (self.keeps(file), self.disk.now());
        match &mut self.past {
            Some(past) if keeps => {
                // A crash before the replacement must find the file under its own name.
                let content = self.disk.read(file)?;
                self.disk.replace(&past.name(file, now), &content)
            }
            _ => Ok(()),
        }
    }

    /// Removes the files that were kept for long enough.
    pub(super) fn forget_past(&mut self) -> io::Result<()> {
        let Some(Past { keep: Keep::Days(days), .. }) = self.past else { return Ok(()) };
        let oldest = self.disk.now().saturating_sub(u64::from(days) * DAY);
        self.remove_past(|time| time < oldest)
    }

    fn remove_past(&mut self, is_over: impl Fn(u64) -> bool) -> io::Result<()> {
        let files = self.disk.list()?.into_iter().map(|(name, _)| name);
        let mut over = files.filter(|name| former(name).is_some_and(|(_, time)| is_over(time)));
        over.try_for_each(|name| self.disk.remove(&name))
    }
}

/// Records by their numbers, each with its time.
type Records = BTreeMap<u64, (Option<u64>, Vec<u8>)>;

/// Collects the records of a replica from logs and snapshots.
fn records_of<D: Replicated>(
    disk: &dyn Disk,
    past: Option<Past>,
    name: &str,
) -> Result<Records, FolderError> {
    let (mut logs, mut snapshots, mut latest) = (BTreeMap::new(), Vec::new(), 0);
    for (path, _) in disk.list()? {
        let file = former(&path).map_or(&*path, |(file, _)| file);
        if let Some((of, log)) = file.strip_suffix(SNAPSHOT).and_then(parse) {
            if of == name {
                // The present snapshot has no time in its name.
                latest = if file == path { log.max(latest) } else { latest };
                snapshots.push((log, path));
            }
        } else if let Some(log) = log_of(file) {
            logs.insert(log, path);
        }
    }
    // Logs before the last snapshot may have records of a deleted replica, unless they are kept for
    // the history.
    let kept_since = past.map_or(u64::MAX, |past| past.since);
    let since = latest.min(kept_since);
    let mut records = BTreeMap::new();
    for path in logs.range(since..).map(|(_, path)| path) {
        each_record(disk, path, |of, _, record, at| {
            if of == name
                && let Some((number, _)) = frames::split_number(record, 0..record.len())
            {
                // A later log may have a copy of the record, without its time.
                records.entry(number).or_insert_with(|| (at, record.to_owned()));
            }
        })?;
    }
    for (_, path) in snapshots.into_iter().filter(|(log, _)| *log >= since) {
        let file = disk.read(&path)?;
        let (frames, end) = frames::read(Kind::Snapshot, &file);
        let mut frames = frames.into_iter();
        // Without its last slices, a state would count their facts as removed.
        if end == End::Clean
            && let Some(record) = frames.next()
            && let Some((number, _)) = frames::split_number(&file, record.clone())
        {
            let at = frames.next().and_then(|time| frames::split_number(&file, time));
            let record = whole_record::<D>(&file[record], frames.map(|slice| &file[slice]));
            records.extend(record.map(|record| (number, (at.map(|(time, _)| time), record))));
        }
    }
    let last = records.last_key_value().map_or(0, |(number, _)| *number);
    // Lower numbers belong to a deleted replica of this name.
    Ok(records.split_off(&(last / LIFE * LIFE)))
}

/// Reads the history of a replica.
fn read<D: Replicated>(disk: &dyn Disk, past: Option<Past>, name: &str) -> Result<History<D>, FolderError> {
    let mut history = History::new();
    for (at, record) in records_of::<D>(disk, past, name)?.into_values() {
        // Any other error means that an earlier record is missing. The history then lacks some
        // versions.
        if let Err(error @ RecordError::OtherType) = history.add(record, at) {
            return Err(FolderError::Record { root: name.to_owned(), error });
        }
    }
    Ok(history)
}

#[cfg(test)]
mod tests;
