//! Distinguishes damage from the torn tail that a crash leaves, and salvages a damaged folder.
//!
//! A crash may tear any bytes after the last fsync, and no others. So a folder records what is
//! durable, and everything that is recorded must be readable:
//!
//! ```text
//! the head of each file   the length that is durable; a log updates it after each fsync
//! the manifest            the logs with their durable lengths, and the snapshots
//! a log                   the first snapshot of a replica, until the manifest has it
//! ```
//!
//! Each of these is written after the fsync that it reports, so a crash never looks like damage.

use std::io;
use std::path::Path;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::disk::{Directory, Disk, LOCK};
use super::frames::{self, End, Kind, Reader};
use super::history::{SETTINGS, former, log_of};
use super::names::{escaped, parse};
use super::{DAMAGED, Folder, FolderError, LOG, MANIFEST, SNAPSHOT, UNSYNCED};

/// The findings of [`Folder::check`] on a file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FileReport {
    /// The name.
    pub name: String,
    /// The number of intact records.
    pub records: usize,
    /// The number of bytes after them. If the file is not damaged, they are a torn tail: a write
    /// that a crash has interrupted, and that was never confirmed.
    pub lost_bytes: u64,
    /// True if the file is missing, or if bytes that were durable cannot be read.
    pub is_damaged: bool,
}

impl Folder {
    /// Reads all files of a folder, and reports on each, also on those that are missing. Changes
    /// nothing.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), except for `Damaged`.
    pub fn check(path: impl AsRef<Path>) -> Result<Vec<FileReport>, FolderError> {
        inspect(&Directory::open(path.as_ref())?.ok_or(FolderError::Locked)?, |_, _| true)
    }

    /// Reads the snapshots and logs of all replicas. Otherwise damage to a snapshot is noticed only
    /// when its replica is [recovered](Self::recover).
    ///
    /// # Errors
    ///
    /// [`FolderError::Damaged`], or an error of the disk.
    pub fn verify(&self) -> Result<(), FolderError> {
        verify(&*self.disk, |_| true)
    }

    /// Makes a damaged folder usable with what is readable, and returns the damaged files.
    ///
    /// A log loses its records from the damage on, and a snapshot is lost as a whole. Each damaged
    /// file is kept under a name that ends in `.damaged`. All replicas get new ids, and links bring
    /// back what other replicas have. An intact folder is not changed.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check). After an error of the disk, call it again.
    pub fn salvage(path: impl AsRef<Path>) -> Result<Vec<FileReport>, FolderError> {
        salvage(&mut Directory::open(path.as_ref())?.ok_or(FolderError::Locked)?)
    }

    /// Records the files that the next start needs. A log must leave the manifest before it is
    /// removed.
    pub(super) fn write_manifest(&mut self) -> io::Result<()> {
        let last = self.last_log();
        let logs = self.logs.iter().filter(|(number, log)| **number == last || !log.roots.is_empty());
        let logs = logs.map(|(number, log)| (format!("{number}{LOG}"), log.durable));
        let snapshots = self.roots.values().filter_map(|root| Some((root.snapshot.as_ref()?.0.clone(), 0)));
        self.disk.replace(MANIFEST, &encode(logs.chain(snapshots)))
    }
}

/// Encodes a manifest: the names of files, each with its durable length if it is a log.
fn encode(files: impl Iterator<Item = (String, u64)>) -> Vec<u8> {
    let lines: Vec<String> = files.map(|(name, len)| format!("{name} {len}\n")).collect();
    frames::file(Kind::Text, &[lines.concat().as_bytes()])
}

fn decode(manifest: &[u8]) -> Option<BTreeMap<String, u64>> {
    let lines = frames::text(manifest)?.lines().map(|line| line.split_once(' '));
    lines.map(|line| line.and_then(|(name, len)| Some((name.into(), len.parse().ok()?)))).collect()
}

/// Returns the kind of a file, unless it belongs to another program.
fn kind_of(name: &str) -> Option<Kind> {
    let file = former(name).map_or(name, |(file, _)| file);
    if [MANIFEST, SETTINGS].contains(&name) {
        return Some(Kind::Text);
    }
    log_of(file).map(|_| if file.ends_with(LOG) { Kind::Log } else { Kind::Snapshot })
}

/// Fails if a file is damaged that recovery needs. `reads` selects snapshots by their size.
pub(super) fn verify(disk: &dyn Disk, reads: impl Fn(u64) -> bool) -> Result<(), FolderError> {
    let is_wanted = |name: &str, len| former(name).is_none() && (!name.ends_with(SNAPSHOT) || reads(len));
    let damaged = inspect(disk, is_wanted)?.into_iter().find(|report| report.is_damaged);
    damaged.map_or(Ok(()), |report| Err(FolderError::Damaged { file: report.name }))
}

/// Reports on the missing files, and on those that `is_wanted` selects by name and size.
fn inspect(disk: &dyn Disk, is_wanted: impl Fn(&str, u64) -> bool) -> Result<Vec<FileReport>, FolderError> {
    let files: BTreeMap<String, u64> = disk.list()?.into_iter().collect();
    let manifest = files.contains_key(MANIFEST).then(|| disk.read(MANIFEST)).transpose()?;
    let mut needed = manifest.and_then(|manifest| decode(&manifest)).unwrap_or_default();
    // Only a crash during the first opening leaves no manifest. Nothing was stored then.
    let is_used = |(name, len): (&String, &u64)| match kind_of(name) {
        Some(kind) => kind != Kind::Log || *len > frames::EMPTY,
        None => name == LOCK && *len > 0,
    };
    if files.iter().any(is_used) {
        needed.insert(MANIFEST.into(), 0);
    }
    let (mut reports, mut has_format) = (Vec::new(), [false; 2]);
    for (name, len) in files.iter().filter(|(name, len)| is_wanted(name, **len)) {
        let Some(kind) = kind_of(name) else { continue };
        let (mut reader, mut records) = (Reader::open(disk, kind, name)?, 0);
        reader.has_format.into_iter().for_each(|is_ours| has_format[usize::from(is_ours)] = true);
        let listed = needed.get(name).copied().unwrap_or(0);
        while let Some((positions, frame)) = reader.next_frame()? {
            records += 1;
            if let Some(log) = name.strip_suffix(LOG).filter(|_| positions.end > listed)
                && let Some((frames::SAVED, root)) = frames::split_number(frame, 0..frame.len())
            {
                let root = escaped(&String::from_utf8_lossy(&frame[root]));
                needed.insert(format!("{root}.{log}{SNAPSHOT}"), 0);
            }
        }
        let is_damaged = reader.end()? == End::Damaged || reader.at < listed;
        let lost_bytes = len.saturating_sub(reader.at);
        reports.push(FileReport { name: name.clone(), records, lost_bytes, is_damaged });
    }
    // A folder has several files, so one flipped bit does not pass for another format.
    if has_format == [true, false] {
        return Err(FolderError::OtherFormat);
    }
    let snapshot = |name: &str| name.strip_suffix(SNAPSHOT).and_then(parse);
    let mut latest = BTreeMap::new();
    for (root, log) in files.keys().filter_map(|name| snapshot(name)) {
        let latest = latest.entry(root).or_insert(log);
        *latest = log.max(*latest);
    }
    let is_missing = |name: &String| match snapshot(name) {
        // A later snapshot replaces an earlier one without a new manifest.
        Some((root, log)) => latest.get(&root).is_none_or(|latest| *latest < log),
        None => !files.contains_key(name),
    };
    let missing = needed.into_keys().filter(is_missing);
    reports.extend(missing.map(|name| FileReport { name, records: 0, lost_bytes: 0, is_damaged: true }));
    reports.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(reports)
}

pub(super) fn salvage(disk: &mut dyn Disk) -> Result<Vec<FileReport>, FolderError> {
    let (mut reports, files) = (inspect(disk, |_, _| true)?, disk.list()?);
    let last = reports.iter().filter_map(|report| log_of(&report.name)).max().unwrap_or(0);
    reports.retain(|report| report.is_damaged);
    if reports.is_empty() {
        return Ok(reports);
    }
    // This comes first: no later start may continue under the old ids.
    disk.replace(UNSYNCED, b"")?;
    // Without it, new logs could get numbers that snapshots cover, and would be ignored.
    disk.replace(&format!("{}{LOG}", last.saturating_add(1)), &frames::file(Kind::Log, &[]))?;
    for (name, _) in files.iter().filter(|(name, _)| reports.iter().any(|report| report.name == *name)) {
        let (file, aside) = (disk.read(name)?, format!("{name}.{}{DAMAGED}", disk.now()));
        if kind_of(name) == Some(Kind::Log) {
            disk.replace(&aside, &file)?;
            let intact: Vec<&[u8]> =
                frames::read(Kind::Log, &file).0.into_iter().map(|at| &file[at]).collect();
            disk.replace(name, &frames::file(Kind::Log, &intact))?;
        } else {
            disk.rename(name, &aside)?;
        }
    }
    // Each log is listed with its whole intact part, so the snapshots that it names are not needed.
    let mut left = Vec::new();
    for (name, _) in disk.list()?.into_iter().filter(|(name, _)| log_of(name).is_some()) {
        let log =
            name.ends_with(LOG).then(|| disk.sync_file(&name).and_then(|()| disk.read(&name))).transpose()?;
        left.push((name, log.map_or(0, |log| frames::intact(&frames::read(Kind::Log, &log).0))));
    }
    disk.replace(MANIFEST, &encode(left.into_iter()))?;
    Ok(reports)
}
