//! The documents on the disk, in one redb database.
//!
//! ```text
//! records     (name, number) -> bytes    a snapshot, and the records of the changes since
//! catalogue   name -> entry              a hash of the version, or the mark of a deleted document
//! summary                                the number of documents, and a digest of the catalogue
//! ```

use std::collections::HashMap;
use std::io::{Read, Write};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, PoisonError, RwLock, mpsc};
use std::{fs, thread};

use redb::backends::{FileBackend, InMemoryBackend};
use redb::{
    Database, ReadOnlyTable, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition,
    WriteTransaction,
};
use rejoin::persist::{Record, Recovery};
use rejoin::{Codec, Document, Replica, element};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::disk::{Disk, Health};
use crate::Error;
use crate::runtime::lock;

const FILE: &str = "documents.redb";
const RECORDS: TableDefinition<(&str, u64), &[u8]> = TableDefinition::new("records");
const CATALOGUE: TableDefinition<&str, &[u8]> = TableDefinition::new("catalogue");
const SUMMARY: TableDefinition<(), (u64, u128)> = TableDefinition::new("summary");

/// The cache of the database. Open documents are in memory anyway, and the system caches the file.
const CACHE_BYTES: usize = 2 << 20;
/// The bytes that a record takes beside its content, and the least that the records after a snapshot may take.
const RECORD_OVERHEAD: u64 = 48;
const MIN_LOG_BYTES: u64 = 8 << 10;
const BACKUP_SIGNATURE: &[u8; 16] = b"rejoin hub 1\0\0\0\0";

type Failure = Box<dyn std::error::Error + Send + Sync>;
type Outcome = oneshot::Receiver<Result<(), Error>>;

element! {
    /// The entry of a document in the catalogue.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Entry {
        Deleted = 0,
        /// The digest of the version; and that of the state, unless it has changed since the last release.
        Live(u128, Option<u128>) = 1,
    }
}

/// A summary of the catalogue, which each transaction keeps up to date.
#[derive(Clone, Copy, Default)]
pub(super) struct Summary {
    pub(super) documents: u64,
    /// The XOR of a hash of each name with its version.
    pub(super) digest: u128,
}

impl Summary {
    fn read(writing: &WriteTransaction) -> Result<Self, Failure> {
        let (documents, digest) = writing.open_table(SUMMARY)?.get(())?.map_or((0, 0), |row| row.value());
        Ok(Summary { documents, digest })
    }

    fn replace(&mut self, name: &str, before: Option<Entry>, after: Entry) {
        let version = |entry| if let Entry::Live(version, _) = entry { Some(version) } else { None };
        for entry in before.into_iter().chain([after]) {
            self.digest ^= (name.to_owned(), version(entry)).digest();
        }
        self.documents += u64::from(version(after).is_some());
        self.documents -= u64::from(before.and_then(version).is_some());
    }

    fn commit(self, writing: WriteTransaction) -> Result<(), Failure> {
        writing.open_table(SUMMARY)?.insert((), (self.documents, self.digest))?;
        Ok(writing.commit()?)
    }
}

/// A document that was loaded.
pub(super) struct Stored {
    pub(super) replica: Replica<Document>,
    pub(super) entry: Option<Entry>,
    /// The size of its snapshot on the disk, and of the records after it.
    pub(super) snapshot_bytes: u64,
    pub(super) log_bytes: u64,
}

impl Stored {
    /// Returns the changes to write. They are a snapshot once the log is larger than the last one.
    pub(super) fn next_record(&mut self) -> Option<Record> {
        if self.replica.is_stored() {
            return None;
        }
        let is_long = self.log_bytes > self.snapshot_bytes.max(MIN_LOG_BYTES);
        let record = if is_long { self.replica.save() } else { self.replica.unstored()? };
        self.count(record.is_whole, record.bytes.len());
        Some(record)
    }

    fn count(&mut self, is_snapshot: bool, len: usize) {
        if is_snapshot {
            (self.snapshot_bytes, self.log_bytes) = (len as u64, 0);
        } else {
            self.log_bytes += len as u64 + RECORD_OVERHEAD;
        }
    }
}

/// A write that waits for the next transaction.
struct Pending {
    name: Arc<str>,
    entry: Entry,
    record: Option<Record>,
    done: oneshot::Sender<Result<(), Error>>,
}

pub(super) struct Store {
    file: Arc<File>,
    writes: mpsc::Sender<Pending>,
    /// The documents with a write that waits for a failing disk. They cannot be loaded before its result.
    in_doubt: Mutex<HashMap<Arc<str>, Outcome>>,
}

/// The part of the store that its thread shares.
struct File {
    path: Option<PathBuf>,
    database: RwLock<State>,
    summary: Mutex<Summary>,
    health: Arc<Health>,
}

enum State {
    Open(Database),
    /// The disk has failed, and the database could not be opened again yet.
    Failed(Error),
    Closed,
}

impl Store {
    pub(super) fn open(directory: Option<&Path>) -> Result<Self, Error> {
        directory.map(fs::create_dir_all).transpose().map_err(Error::storage)?;
        let path = directory.map(|directory| directory.join(FILE));
        let health = Arc::default();
        let database = open(path.as_deref(), &health).map_err(Error::storage)?;
        Store::start(path, database, health)
    }

    pub(super) fn start(
        path: Option<PathBuf>,
        database: Database,
        health: Arc<Health>,
    ) -> Result<Self, Error> {
        let file = Arc::new(File {
            path,
            database: RwLock::new(State::Open(database)),
            summary: Mutex::default(),
            health,
        });
        // This creates the tables.
        file.commit(&[])?;
        let ((writes, pending), shared) = (mpsc::channel(), file.clone());
        let thread = thread::Builder::new().name("rejoin-store".into()).spawn(move || shared.run(&pending));
        thread.map_err(Error::storage)?;
        Ok(Store { file, writes, in_doubt: Mutex::default() })
    }

    pub(super) fn summary(&self) -> Summary {
        *lock(&self.file.summary)
    }

    pub(super) fn close(&self) {
        self.file.health.is_closing.store(true, SeqCst);
        *self.file.database.write().unwrap_or_else(PoisonError::into_inner) = State::Closed;
    }

    /// Writes an entry and a record, and returns once they are durable. After an error they may still be written.
    pub(super) async fn write(
        &self,
        name: Arc<str>,
        entry: Entry,
        record: Option<Record>,
    ) -> Result<(), Error> {
        let ((done, mut result), mut failures) = (oneshot::channel(), self.file.health.failure.subscribe());
        failures.borrow().clone().map_or(Ok(()), Err)?;
        let changed = (record.is_some() || entry == Entry::Deleted).then(|| name.clone());
        _ = self.writes.send(Pending { name, entry, record, done });
        let failure = tokio::select! {
            biased;
            result = &mut result => return result.unwrap_or(Err(Error::Stopped)),
            failure = failures.wait_for(Option::is_some) => failure.ok().and_then(|it| it.clone()),
        };
        lock(&self.in_doubt).extend(changed.map(|name| (name, result)));
        Err(failure.unwrap_or(Error::Stopped))
    }

    pub(super) fn load(&self, name: &str) -> Result<Stored, Error> {
        {
            let mut in_doubt = lock(&self.in_doubt);
            if in_doubt
                .get_mut(name)
                .is_some_and(|write| matches!(write.try_recv(), Err(TryRecvError::Empty)))
            {
                let failure = self.file.health.failure.borrow().clone();
                return Err(failure.unwrap_or_else(|| Error::storage("a write is still pending")));
            }
            in_doubt.remove(name);
        }
        self.file.with(|database| {
            let (reading, mut recovery, mut sizes) =
                (database.begin_read()?, Recovery::trusting(), Vec::new());
            for row in reading.open_table(RECORDS)?.range((name, 0)..=(name, u64::MAX))? {
                let (_, record) = row?;
                recovery.replay(record.value())?;
                sizes.push(record.value().len());
            }
            let entry = entry(&reading.open_table(CATALOGUE)?, name)?;
            let mut stored = Stored { replica: recovery.resume(), entry, snapshot_bytes: 0, log_bytes: 0 };
            sizes.into_iter().enumerate().for_each(|(at, len)| stored.count(at == 0, len));
            Ok(stored)
        })
    }

    pub(super) fn entry(&self, name: &str) -> Result<Option<Entry>, Error> {
        self.file.with(|database| entry(&database.begin_read()?.open_table(CATALOGUE)?, name))
    }

    /// Returns each of another hub's entries with the one that is stored here.
    pub(super) fn beside(
        &self,
        entries: Vec<(String, Entry)>,
    ) -> Result<Vec<(String, Entry, Option<Entry>)>, Error> {
        self.file.with(|database| {
            let catalogue = database.begin_read()?.open_table(CATALOGUE)?;
            entries
                .into_iter()
                .map(|(name, remote)| entry(&catalogue, &name).map(|local| (name, remote, local)))
                .collect()
        })
    }

    /// Returns the first entries after a name, also those of deleted documents.
    pub(super) fn page(&self, after: &str, limit: usize) -> Result<Vec<(String, Entry)>, Error> {
        self.file.with(|database| {
            entries(&database.begin_read()?.open_table(CATALOGUE)?, Bound::Excluded(after))?
                .take(limit)
                .collect()
        })
    }

    pub(super) fn list(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        self.file.with(|database| {
            let start = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
            let (catalogue, mut names) = (database.begin_read()?.open_table(CATALOGUE)?, Vec::new());
            for row in entries(&catalogue, start)? {
                let (name, entry) = row?;
                if names.len() == limit || !name.starts_with(prefix) {
                    break;
                }
                names.extend((entry != Entry::Deleted).then_some(name));
            }
            Ok(names)
        })
    }

    /// Writes a signature, and then frames: a length, a digest, and a document or nothing at the end.
    pub(super) fn backup(&self, out: &mut dyn Write) -> Result<(), Error> {
        // A transaction outlives the lock, so a slow reader of the backup does not delay reopening.
        let reading = self.file.with(|database| Ok(database.begin_read()?))?;
        let mut write = || -> Result<(), Failure> {
            let (catalogue, records) = (reading.open_table(CATALOGUE)?, reading.open_table(RECORDS)?);
            out.write_all(BACKUP_SIGNATURE)?;
            for row in entries(&catalogue, Bound::Unbounded)? {
                let (name, entry) = row?;
                let rows = records.range((&*name, 0)..=(&*name, u64::MAX))?;
                let rows = rows.map(|row| row.map(|(key, bytes)| (key.value().1, bytes.value().to_vec())));
                let rows = rows.collect::<Result<_, _>>()?;
                write_frame(&Some((name, entry, rows)), out)?;
            }
            write_frame(&None, out)
        };
        write().map_err(Error::storage)
    }

    pub(super) fn restore(&self, backup: &mut dyn Read) -> Result<(), Error> {
        self.file.with(|database| {
            if read_array(backup)? != *BACKUP_SIGNATURE {
                return Err("this is not the backup of a hub".into());
            }
            let (writing, mut summary) = (database.begin_write()?, Summary::default());
            {
                let (mut catalogue, mut records) =
                    (writing.open_table(CATALOGUE)?, writing.open_table(RECORDS)?);
                if !catalogue.is_empty()? {
                    return Err("the directory has documents already".into());
                }
                while let Some((name, entry, rows)) = read_frame(backup)? {
                    catalogue.insert(&*name, &*entry.encode())?;
                    summary.replace(&name, None, entry);
                    for (number, bytes) in rows {
                        records.insert((&*name, number), &*bytes)?;
                    }
                }
            }
            summary.commit(writing)
        })
    }
}

impl File {
    fn with<R>(&self, work: impl FnOnce(&Database) -> Result<R, Failure>) -> Result<R, Error> {
        match &*self.database.read().unwrap_or_else(PoisonError::into_inner) {
            State::Open(database) => work(database).map_err(Error::storage),
            State::Failed(error) => Err(error.clone()),
            State::Closed => Err(Error::Stopped),
        }
    }

    /// Commits all waiting writes in one transaction (group commit).
    fn run(&self, pending: &mpsc::Receiver<Pending>) {
        while let Ok(first) = pending.recv() {
            let batch: Vec<Pending> = [first].into_iter().chain(pending.try_iter()).collect();
            self.health.is_patient.store(true, SeqCst);
            let result = self.commit(&batch);
            self.health.is_patient.store(false, SeqCst);
            self.health.failure.send_if_modified(|failure| failure.take().is_some());
            // A failed transaction may be on the disk all the same. Rooms load their documents again, and
            // must see what the next start would see.
            let is_open = result.is_ok() || self.reopen();
            batch.into_iter().for_each(|write| _ = write.done.send(result.clone()));
            while !is_open && !self.reopen() {
                thread::sleep(std::time::Duration::from_secs(1));
            }
        }
    }

    /// Opens the database again, since it refuses all work after a failed read. Returns false if
    /// that must be repeated.
    fn reopen(&self) -> bool {
        let mut state = self.database.write().unwrap_or_else(PoisonError::into_inner);
        if self.path.is_some() && !matches!(*state, State::Closed) {
            // The former database must release the file first.
            *state = State::Closed;
            *state = open(self.path.as_deref(), &self.health)
                .map_or_else(|error| State::Failed(Error::storage(error)), State::Open);
        }
        !matches!(*state, State::Failed(_))
    }

    fn commit(&self, batch: &[Pending]) -> Result<(), Error> {
        self.with(|database| {
            let writing = database.begin_write()?;
            let mut summary = Summary::read(&writing)?;
            {
                let (mut catalogue, mut records) =
                    (writing.open_table(CATALOGUE)?, writing.open_table(RECORDS)?);
                for Pending { name, entry, record, .. } in batch {
                    let name = &**name;
                    let before = catalogue.insert(name, &*entry.encode())?;
                    summary.replace(name, before.map(|it| Entry::decode(it.value())).transpose()?, *entry);
                    if *entry == Entry::Deleted || record.as_ref().is_some_and(|record| record.is_whole) {
                        records.retain_in((name, 0)..=(name, u64::MAX), |_, _| false)?;
                    }
                    if let Some(record) = record {
                        records.insert((name, record.number), &*record.bytes)?;
                    }
                }
            }
            summary.commit(writing)?;
            *lock(&self.summary) = summary;
            Ok(())
        })
    }
}

/// Verifies the checksum of each page, and loads each document. Returns their number.
pub(super) fn check(directory: &Path) -> Result<u64, Error> {
    let file = FileBackend::new(fs::File::open(directory.join(FILE)).map_err(Error::storage)?);
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    let database = builder.create_with_backend(Disk::read_only(file)).map_err(Error::storage)?;
    let (store, mut after) = (Store::start(None, database, Arc::default())?, String::new());
    let mut load_all = || {
        while let Some((name, entry)) = store.page(&after, 1)?.pop() {
            let version = store.load(&name).map(|stored| stored.replica.version().digest());
            if matches!(entry, Entry::Live(expected, _) if version.ok() != Some(expected)) {
                return Err(Error::storage(format!("the document {name:?} cannot be loaded")));
            }
            after = name;
        }
        Ok(store.summary().documents)
    };
    let result = load_all();
    store.close();
    result
}

fn open(path: Option<&Path>, health: &Arc<Health>) -> Result<Database, Failure> {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES);
    let Some(path) = path else {
        return Ok(builder.create_with_backend(InMemoryBackend::new())?);
    };
    let file = fs::File::options().read(true).write(true).create(true).truncate(false).open(path)?;
    let database = builder.create_with_backend(Disk::new(FileBackend::new(file), health.clone()))?;
    // A new file, and a new directory, survive a crash only once the directory above has been synced.
    #[cfg(unix)]
    for directory in fs::canonicalize(path)?.ancestors().skip(1).take(2) {
        _ = fs::File::open(directory).and_then(|directory| directory.sync_all());
    }
    Ok(database)
}

type Catalogue = ReadOnlyTable<&'static str, &'static [u8]>;

fn entry(catalogue: &Catalogue, name: &str) -> Result<Option<Entry>, Failure> {
    Ok(catalogue.get(name)?.map(|entry| Entry::decode(entry.value())).transpose()?)
}

fn entries<'a>(
    catalogue: &'a Catalogue,
    start: Bound<&'a str>,
) -> Result<impl Iterator<Item = Result<(String, Entry), Failure>>, Failure> {
    Ok(catalogue.range((start, Bound::Unbounded))?.map(|row| {
        let (name, entry) = row?;
        Ok((name.value().to_owned(), Entry::decode(entry.value())?))
    }))
}

/// A document in a backup, with its numbered records. `None` marks the end.
type Frame = Option<(String, Entry, Vec<(u64, Vec<u8>)>)>;

fn write_frame(frame: &Frame, out: &mut dyn Write) -> Result<(), Failure> {
    let bytes = frame.encode();
    out.write_all(
        &[&(bytes.len() as u64).to_le_bytes()[..], &frame.digest().to_le_bytes(), &bytes].concat(),
    )?;
    Ok(())
}

fn read_frame(backup: &mut dyn Read) -> Result<Frame, Failure> {
    let (len, digest) = (u64::from_le_bytes(read_array(backup)?), u128::from_le_bytes(read_array(backup)?));
    let mut bytes = Vec::new();
    backup.take(len).read_to_end(&mut bytes)?;
    Ok(Frame::decode(&bytes).ok().filter(|frame| frame.digest() == digest).ok_or("the backup is damaged")?)
}

fn read_array<const N: usize>(backup: &mut dyn Read) -> Result<[u8; N], Failure> {
    let mut bytes = [0; N];
    backup.read_exact(&mut bytes).map_err(|error| format!("the backup ends too early: {error}"))?;
    Ok(bytes)
}
