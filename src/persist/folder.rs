//! Replicas in files: a write-ahead log of records, and snapshots.
//!
//! ```text
//! 7.log                records of all replicas, in the order in which they were written
//! cart.6.snapshot      the replica `cart`, as it was while 6.log was written
//! lock                 locked while the folder is open; contains its own place on the disk
//! manifest             the logs and snapshots that must be there
//! 5.log.17664.damaged  a damaged file that a salvage has kept for inspection
//! 5.log.1766450000123  a log that is kept for the history
//! ```

mod checksum;
mod damage;
pub(crate) mod disk;
mod error;
mod files;
mod frames;
mod history;
mod names;
mod open;
mod snapshot;
mod spill;
#[cfg(test)]
mod tests;

use core::fmt;
use std::io;
use std::path::Path;

use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

pub use self::damage::FileReport;
use self::disk::{Directory, Disk};
pub use self::error::FolderError;
use self::frames::{End, Writer};
pub use self::history::Keep;
use self::history::Past;
pub use self::open::PartialRecovery;
use self::snapshot::Saving;
use self::spill::LoggedSlice;
use crate::persist::Record;
use crate::replica::{LogBounds, Mark, Replica, Replicated};

/// A folder that holds replicas: after a crash, each is as it was when it was last stored.
///
/// ```
/// use rejoin::{Folder, OrSet, Replica};
/// # let path = std::env::temp_dir().join(format!("rejoin-{}", std::process::id()));
///
/// let mut folder = Folder::open(&path)?;
/// let mut cart: Replica<OrSet<String>> = folder.recover("cart")?; // empty the first time
/// cart.edit(|cart| cart.insert("tea".into()));
/// folder.store("cart", &mut cart)?; // now links may send it
/// drop((folder, cart));
///
/// let again: Replica<OrSet<String>> = Folder::open(&path)?.recover("cart")?;
/// assert!(again.contains("tea"));
/// # std::fs::remove_dir_all(&path)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Group commit
///
/// An fsync takes a millisecond or more, whatever the size of the write. So collect the writes of
/// some milliseconds: [`append`](Self::append) writes the changes of one replica, and
/// [`sync`](Self::sync) commits those of all replicas of the folder with one fsync. Then confirm to
/// each replica that it is [stored](Replica::stored).
///
/// ```
/// use rejoin::{Counter, Folder, OrSet, Replica};
/// # let path = std::env::temp_dir().join(format!("rejoin-many-{}", std::process::id()));
///
/// let mut folder = Folder::open(&path)?;
/// let mut books: Replica<OrSet<String>> = folder.recover("books")?;
/// let mut visits: Replica<Counter> = folder.recover("visits")?;
/// books.edit(|books| books.insert("Emma".into()));
/// visits.edit(|visits| visits.add(1));
///
/// let marks = (folder.append("books", &mut books)?, folder.append("visits", &mut visits)?);
/// folder.sync()?;
/// books.stored(marks.0);
/// visits.stored(marks.1);
/// # std::fs::remove_dir_all(&path)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Crashes
///
/// | crash | afterwards |
/// |---|---|
/// | before the fsync of a write | the write is there or not; no other replica has received it |
/// | while the changes of several replicas were written | any of them may be there; all or none with [`append_batch`](Self::append_batch) |
/// | while a record was written | everything before that record is there, and the replicas continue under new ids |
/// | the disk has changed or lost a file, or durable bytes | [`FolderError::Damaged`], until the folder is [salvaged](Self::salvage) |
/// | the folder was copied, or restored from a backup | everything is there, and the replicas continue under new ids. A copy of the whole disk is not detected: call [`renew_ids`](Self::renew_ids) before you recover the replicas |
///
/// # Size
///
/// The write-ahead log is at most as large as the snapshots of the replicas in memory, or
/// [4 MiB](Self::set_min_log_bytes).
/// Beyond that, each replica's next call of [`append`](Self::append) writes a snapshot, which takes
/// as long as encoding the state. So everything is written about twice. If many are appended for one
/// [`sync`](Self::sync), their snapshots are spread over several. The records of idle replicas are copied
/// into a later log.
///
/// The snapshot of a replica that [uses slices](Replica::use_slices) is spread over many calls: see
/// [`is_saving`](Self::is_saving).
pub struct Folder {
    disk: Box<dyn Disk>,
    durability: Durability,
    /// The write-ahead logs by number. The last one is written to.
    logs: BTreeMap<u64, Log>,
    writer: Writer,
    /// The number of names that the present log has defined.
    names: u64,
    /// The number of bytes in the logs since snapshots were last called for.
    grown: u64,
    /// The bytes by which the snapshots since the last [`sync`](Self::sync) exceed twice those of the records.
    ahead: u64,
    roots: BTreeMap<String, Root>,
    /// The number of bytes in the log that idle replicas have there.
    carried: u64,
    /// The size of the snapshots of the recovered replicas. The others do not count, because the
    /// next start reads the whole log, and a folder may be far larger than the memory.
    snapshots: u64,
    /// The size below which the log calls for no snapshots.
    least: u64,
    /// See [`set_spare_log_bytes`](Self::set_spare_log_bytes).
    spare: u64,
    /// The bounds of the in-memory logs of the replicas that are recovered.
    log_bounds: LogBounds,
    expected: Expected,
    /// The replicas with slices whose snapshots are due, and the one of these snapshots that has begun.
    due: BTreeSet<String>,
    saving: Option<Saving>,
    /// The work on these snapshots that is due because the log has grown, in bytes of large values.
    owed: u64,
    /// True if records were written since the last fsync.
    is_dirty: bool,
    /// True after an error, until a new log has begun.
    has_failed: bool,
    /// The first log after the last error or the opening. Records may be missing before it.
    complete_since: u64,
    /// True after the disk has dropped records whose marks were returned, until
    /// [`sync`](Self::sync) has reported it.
    has_dropped: bool,
    /// The settings, if the history is kept.
    past: Option<Past>,
    on_progress: Option<OnProgress>,
    on_snapshot: Option<OnSnapshot>,
}

/// The replicas that will be recovered: see [`Folder::expect_slices`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Any,
    Sliced,
}

type OnProgress = Box<dyn FnMut(Progress<'_>) + Send>;
type OnSnapshot = Box<dyn FnMut(&str, u64) + Send>;

/// The fsync policy of a folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// With each [`sync`](Folder::sync) and [`store`](Folder::store). Nothing that other replicas
    /// have received is lost, whatever crashes.
    #[default]
    Always,
    /// Only when the folder is [closed](Folder::close) or dropped. Writes cost nearly nothing, and
    /// survive a crash of the process. After a crash, the replicas continue under new ids, because
    /// it may have been the machine that crashed and lost writes that others know.
    OnClose,
}

/// The progress of a [recovery](Folder::recover), in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress<'a> {
    /// The name of the replica.
    pub root: &'a str,
    /// The number of bytes that were read.
    pub done: u64,
    /// The number of bytes in all.
    pub total: u64,
}

#[derive(Debug, Default)]
struct Log {
    /// The roots with records here that no snapshot has.
    roots: BTreeSet<String>,
    end: Option<End>,
    /// The length up to which the log is known to be durable.
    durable: u64,
    /// The length after the last [batch](Folder::append_batch) that was written.
    batch_end: u64,
}

/// A replica in the folder.
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Default)]
struct Root {
    /// The name of its snapshot, the log that was written to when it was taken, and its size.
    snapshot: Option<(String, u64, u64)>,
    /// The records that were found, until the replica is recovered: the numbers of their logs, and
    /// their frames there.
    found: Vec<(u64, Range<u64>)>,
    /// The bytes of its snapshot and its later records, once it is recovered.
    bytes: u64,
    /// Its [logged events](Replica::logged_events) at the last append.
    events: u64,
    /// The number of times that it was recovered. Its snapshot changes only afterwards.
    recoveries: u64,
    /// The number in the present log, once it has one.
    number: Option<u64>,
    /// The moment up to which it is written; `None` until it is recovered.
    mark: Option<Mark>,
    /// True if records may be missing at the end.
    has_lost: bool,
    /// True if the next write must be a snapshot.
    must_save: bool,
    /// True if a full log calls for a snapshot, which may wait for those of other replicas.
    is_due: bool,
    /// True if the replica uses slices. Its due snapshot is then in [`Folder::due`].
    uses_slices: bool,
    /// The staged slices in its records that it may spill once they are durable.
    slices: Vec<LoggedSlice>,
}

/// The default of [`Folder::least`].
const SMALL: u64 = 4 << 20;

/// The value of [`Folder::ahead`] from which on due snapshots wait.
const MAX_AHEAD_BYTES: u64 = 512 << 10;

/// The number of logs that may stay for replicas with slices that are not recovered.
const MAX_KEPT_LOGS: usize = 4;

/// The cost of creating, syncing and renaming the file of a snapshot in slices, in bytes.
const FILE_COST: u64 = 128 << 10;

/// The file that exists while a folder is open under [`Durability::OnClose`]. If the next start
/// finds it, the folder was not closed, and writes may be missing.
const UNSYNCED: &str = "unsynced";

/// The end of the name of a file that is being written.
const TEMPORARY: &str = ".tmp";

const MANIFEST: &str = "manifest";
const LOG: &str = ".log";
const DAMAGED: &str = ".damaged";
const SNAPSHOT: &str = ".snapshot";

impl Folder {
    /// Opens a folder, and creates it if it is missing. It is locked until it is dropped.
    ///
    /// # Errors
    ///
    /// [`FolderError::Locked`] if it is open already, here or in another process;
    /// [`FolderError::Damaged`] and [`FolderError::OtherFormat`].
    pub fn open(path: impl AsRef<Path>) -> Result<Self, FolderError> {
        Folder::open_with(path, Durability::Always)
    }

    /// Opens a folder that calls fsync less often.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with(path: impl AsRef<Path>, durability: Durability) -> Result<Self, FolderError> {
        let directory = Directory::open(path.as_ref())?.ok_or(FolderError::Locked)?;
        let origin = directory.origin()?;
        let mut folder = Folder::on(Box::new(directory), durability)?;
        if origin.is_other() {
            if !folder.roots.is_empty() {
                folder.renew_ids()?;
            }
            // This comes last: if the process is killed before, the next one finds the copy again.
            origin.sign()?;
        }
        Ok(folder)
    }

    /// Opens the first free folder in a directory: `0`, `1`, `2` and so on.
    ///
    /// Short-lived processes, such as workers, should not create a replica each time, because each
    /// id stays in all versions forever. With slots there are only as many ids as there were
    /// processes at one time.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open), except for `Locked`.
    pub fn open_slot(directory: impl AsRef<Path>) -> Result<Self, FolderError> {
        for slot in 0_u64.. {
            match Folder::open(directory.as_ref().join(format!("{slot}"))) {
                Err(FolderError::Locked) => {}
                opened => return opened,
            }
        }
        Err(FolderError::Locked)
    }

    /// Returns the names of the replicas that the folder has.
    pub fn roots(&self) -> impl Iterator<Item = &str> {
        self.roots.keys().map(String::as_str)
    }

    /// Sets a function that is called while a replica is [recovered](Self::recover).
    pub fn on_progress(&mut self, call: impl FnMut(Progress<'_>) + Send + 'static) {
        self.on_progress = Some(Box::new(call));
    }

    /// Sets a function that is called after each snapshot, with the name of the replica and the
    /// size in bytes.
    pub fn on_snapshot(&mut self, call: impl FnMut(&str, u64) + Send + 'static) {
        self.on_snapshot = Some(Box::new(call));
    }

    /// Sets the size up to which the write-ahead log causes no snapshots; 4 MiB by default. With more,
    /// small replicas are written less often, and a recovery takes more time.
    pub fn set_min_log_bytes(&mut self, bytes: u64) {
        self.least = bytes;
    }

    /// Sets the size up to which the log may grow faster than a snapshot [in slices](Replica::use_slices); 0 by
    /// default. Beyond it, an [`append`](Self::append) writes twice as many bytes of the snapshot as of the log,
    /// which takes long if large values are written beside many small ones.
    pub fn set_spare_log_bytes(&mut self, bytes: u64) {
        self.spare = bytes;
    }

    /// Declares that the replicas which are recovered from now on will [use slices](Replica::use_slices).
    ///
    /// No [`append`](Self::append) then copies the records of idle replicas, which reads the old logs in one step. Instead their
    /// snapshots become [due](Self::due_snapshots). A log with records of a replica that is not recovered stays until it is, or
    /// until this call finds more than four logs, and copies those records.
    ///
    /// # Errors
    ///
    /// An error of the disk. The declaration holds nevertheless, and the old logs stay.
    pub fn expect_slices(&mut self) -> Result<(), FolderError> {
        self.expected = Expected::Sliced;
        let has_many = self.logs.len() > MAX_KEPT_LOGS;
        self.carry_over(|_, root| has_many && root.mark.is_none())
    }

    /// Sets the bounds of the in-memory [log](Replica::keep_log) with which replicas are
    /// [recovered](Self::recover). The default ones take about 20 MB while the records are replayed.
    pub fn set_log_bounds(&mut self, bounds: LogBounds) {
        self.log_bounds = bounds;
    }

    /// Stores the changes of a replica, and then confirms them to it: [`append`](Self::append),
    /// [`sync`](Self::sync), [`stored`](Replica::stored).
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn store<D: Replicated>(&mut self, name: &str, replica: &mut Replica<D>) -> Result<(), FolderError> {
        let mark = self.append(name, replica)?;
        self.sync()?;
        replica.stored(mark);
        Ok(())
    }

    /// Writes the changes of a replica, without an fsync. Returns the mark to pass to
    /// [`stored`](Replica::stored) after the next [`sync`](Self::sync).
    ///
    /// # Errors
    ///
    /// [`FolderError::InUse`] if the replica was not [recovered](Self::recover) from here. After an
    /// error of the disk, call it again: it then writes a snapshot, unless [`repair`](Self::repair) has done so.
    pub fn append<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
    ) -> Result<Mark, FolderError> {
        let before = self.mark_of(name, replica)?;
        self.roots.get_mut(name).into_iter().for_each(|root| root.uses_slices = replica.slicer.is_some());
        self.spill(name, replica);
        self.rotate(name)?;
        let grown = self.grown;
        let has_changes = replica.has_changes_since(before);
        let is_next = |root: &Root| root.must_save || root.is_due && self.ahead < MAX_AHEAD_BYTES;
        let must_save = !has_changes || self.roots.get(name).is_some_and(is_next);
        let mut mark = before;
        // The history has each change as a record, also those right before a snapshot.
        if (!must_save || has_changes && self.past.is_some())
            && let Some(record) = replica.record_since(before)
        {
            mark = self.write(name, &record)?;
        }
        if must_save {
            return self.save_all(name, replica, mark);
        }
        self.save_some(name, replica, mark, self.grown - grown)
    }

    /// Appends the changes of several replicas atomically: a crash keeps all of them or none. Use it when
    /// data has moved from one replica to another. Returns their marks, in the same order.
    ///
    /// A replica whose [log](Replica::keep_log) no longer has its changes is written whole, in one step.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn append_batch<D: Replicated>(
        &mut self,
        replicas: &mut [(&str, &mut Replica<D>)],
    ) -> Result<Vec<Mark>, FolderError> {
        for (name, replica) in &*replicas {
            self.mark_of(name, replica)?;
            self.rotate(name)?;
        }
        let mut records = Vec::new();
        for (name, replica) in &mut *replicas {
            let before = self.mark_of(name, replica)?;
            let may_have_gap = |root: &Root| {
                root.must_save && root.snapshot.as_ref().is_none_or(|(_, log, _)| *log < self.complete_since)
            };
            // A recovery could not use a record after a gap. The history needs it nevertheless.
            let may_continue = self.past.is_some() || !self.roots.get(*name).is_some_and(may_have_gap);
            let record = if may_continue && replica.has_changes_since(before) {
                replica.record_since(before)
            } else {
                Some(replica.whole_record(before.series.records))
            };
            records.extend(record.map(|record| (*name, record)));
        }
        let written = self.log_batch(&records);
        for (name, record) in &records {
            let root = self.roots.entry((*name).to_owned()).or_default();
            (root.mark, root.must_save) = (Some(record.mark), root.must_save || written.is_err());
            root.bytes += record.bytes.len() as u64;
        }
        self.has_failed |= written.is_err();
        written?;
        // These calls write only the snapshots that are due.
        replicas.iter_mut().map(|(name, replica)| self.append(name, replica)).collect()
    }

    /// Begins another log if the present one is full or has failed. `name` is about to be written.
    fn rotate(&mut self, name: &str) -> Result<(), FolderError> {
        // Snapshots are due when the log has grown as large as they are: then everything is written
        // about twice, however long the folder is in use.
        let is_full = self.grown > (self.snapshots + self.carried).max(self.least) && !self.is_saving();
        if self.has_failed || is_full {
            let has_failed = self.has_failed;
            // Unfinished snapshots belong to the last log, and a full disk needs their room.
            self.abandon_saving(|_| true);
            self.begin_log()?;
            if is_full {
                // These have written no snapshot since it was due.
                let may_copy = self.expected == Expected::Any;
                self.carry_over(|other, root| may_copy && other != name && (root.must_save || root.is_due))?;
                // A replica that receives a large state writes no snapshot meanwhile, so the logs double.
                self.carried += if self.due.is_empty() { 0 } else { self.grown.min(u64::MAX >> 8) * 2 };
            }
            self.grown = 0;
            // A log stays until no replica has records in it that no snapshot has.
            for name in self.logs.values().flat_map(|log| &log.roots) {
                match self.roots.get_mut(name) {
                    Some(root) if has_failed => root.must_save = true,
                    Some(root) if root.uses_slices => _ = self.due.insert(name.clone()),
                    // Its first append would write the whole snapshot.
                    Some(root) if self.expected == Expected::Sliced && root.mark.is_none() => {}
                    root => root.into_iter().for_each(|root| root.is_due = true),
                }
            }
        }
        Ok(())
    }

    /// Writes a record, and returns its mark.
    fn write(&mut self, name: &str, record: &Record) -> Result<Mark, FolderError> {
        self.roots.get_mut(name).into_iter().for_each(|root| root.bytes += record.bytes.len() as u64);
        let written = if record.is_whole { self.save(name, record) } else { self.log(name, record) };
        self.note_written(name, record.mark, written)
    }

    fn note_written(&mut self, name: &str, mark: Mark, written: io::Result<()>) -> Result<Mark, FolderError> {
        let root = self.roots.entry(name.to_owned()).or_default();
        // A part of the record may be on the disk, so its number is taken.
        root.mark = Some(mark);
        root.must_save = written.is_err();
        self.has_failed |= written.is_err();
        written?;
        Ok(mark)
    }

    /// Returns the mark up to which a replica is written.
    fn mark_of<D: Replicated>(&self, name: &str, replica: &Replica<D>) -> Result<Mark, FolderError> {
        let mark = self.roots.get(name).and_then(|root| root.mark);
        // A replica that is stored under the name of another would replace its data.
        mark.filter(|mark| replica.owns(*mark)).ok_or(FolderError::InUse)
    }

    /// Makes everything that was written durable, with an fsync.
    ///
    /// # Errors
    ///
    /// An error of the disk. Nothing since the last successful call is stored; the next
    /// [`append`](Self::append) of each replica writes a snapshot.
    pub fn sync(&mut self) -> Result<(), FolderError> {
        let is_always = self.durability == Durability::Always;
        self.ahead = 0;
        // Callers still hold marks of the dropped records, and would confirm them to their
        // replicas.
        let must_report = self.has_failed || is_always && self.has_dropped;
        self.has_dropped &= !is_always;
        if must_report {
            return Err(FolderError::Io(io::Error::other("the last write has failed: append again")));
        }
        if self.is_dirty && is_always { Ok(self.sync_now()?) } else { Ok(()) }
    }

    /// Stores a replica and drops it, so that it can be [recovered](Self::recover) again later: for
    /// programs that have only some of their replicas in memory. Writes a snapshot if there are
    /// newer records. Returns the state, since a large one is better freed on another thread.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append). The replica is gone then, and can be recovered as it was last
    /// stored once the folder is opened again. To keep it, call [`compact`](Self::compact) first.
    pub fn release<D: Replicated>(
        &mut self,
        name: &str,
        mut replica: Replica<D>,
    ) -> Result<D::State, FolderError> {
        self.compact(name, &mut replica)?;
        if let Some(root) = self.roots.get_mut(name) {
            (root.mark, root.number, root.uses_slices) = (None, None, false);
            self.snapshots -= root.snapshot.as_ref().map_or(0, |(.., len)| *len);
        }
        Ok(replica.into_state())
    }

    /// Stores a replica as a snapshot, unless the last one has everything. This takes as long as
    /// encoding the state.
    ///
    /// # Errors
    ///
    /// As [`append`](Self::append).
    pub fn compact<D: Replicated>(
        &mut self,
        name: &str,
        replica: &mut Replica<D>,
    ) -> Result<(), FolderError> {
        let mut mark = self.append(name, replica)?;
        if self.past.is_some() && self.is_dirty && self.durability == Durability::Always {
            // A snapshot does not replace the records before it in the history.
            self.sync_now()?;
        }
        // The next `recover` reads the snapshot, and not the records that were written since the
        // start.
        if self.logs.values().any(|log| log.roots.contains(name)) {
            mark = self.save_all(name, replica, mark)?;
        }
        // Forks wait until the state that they began with is stored.
        replica.stored(mark);
        Ok(())
    }

    /// Deletes a replica, whether it was recovered or not. Drop the [`Replica`] first: its later
    /// writes are refused.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn remove(&mut self, name: &str) -> Result<(), FolderError> {
        let Some(root) = self.roots.get(name) else { return Ok(()) };
        let is_logged = self.logs.values().any(|log| log.roots.contains(name));
        // A write that has failed may be on the disk too.
        if is_logged || root.snapshot.is_some() || root.must_save {
            // The new log ends a failure. The other replicas must learn before that their records may be lost.
            if self.has_failed {
                self.rotate(name)?;
            }
            // Older logs may have records of it, which an empty snapshot makes void.
            self.begin_log()?;
            self.save_frames(name, &[])?;
        }
        self.roots.remove(name);
        Ok(())
    }

    /// Closes the folder: calls fsync, and releases the lock. Dropping it does the same, and
    /// ignores errors.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub fn close(mut self) -> Result<(), FolderError> {
        self.finish()
    }

    fn finish(&mut self) -> Result<(), FolderError> {
        // After a failure the marker file stays, so that the replicas take new ids at the next
        // start.
        if core::mem::take(&mut self.durability) == Durability::OnClose
            && !(self.has_failed || self.has_dropped)
        {
            self.sync_now()?;
            self.disk.remove(UNSYNCED)?;
        }
        Ok(())
    }

    fn sync_now(&mut self) -> io::Result<()> {
        let synced = self.sync_log();
        self.is_dirty = synced.is_err();
        if synced.is_err() {
            // The disk may have dropped any part of what was written.
            self.has_failed = true;
            self.roots.values_mut().for_each(|root| root.must_save = true);
        }
        synced
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        _ = self.finish();
    }
}

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Folder").field("logs", &self.logs).finish_non_exhaustive()
    }
}
