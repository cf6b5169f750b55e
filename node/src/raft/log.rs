//! Raft's log and vote, in redb. One thread writes all changes that have gathered with one fsync, whatever
//! `--durability` is: Raft counts a node only for what it cannot forget.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, Range, RangeBounds};
use std::path::Path;
use std::sync::{Arc, Mutex, mpsc};
use std::{io, thread};

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{Types, lock};
use crate::db::proposal::{decode, encode};
use crate::storage::parts::{part, read_part};
use crate::storage::strong::LOG;

/// The name of the thread. A panic on a damaged file stops only Raft.
pub(crate) const THREAD: &str = "raft-log";

/// The entries by their indices, and the [`Marks`] under the last one. A change thus writes one path of the tree.
const ENTRIES: TableDefinition<u64, &[u8]> = TableDefinition::new("entries");
const MARKS: u64 = u64::MAX;

const CACHE_BYTES: usize = 4 << 20;
/// The size of the stored entries that stay in memory, and of those that one call sends, in bytes.
const TAIL_BYTES: usize = 4 << 20;

pub(super) type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;

#[derive(Clone)]
pub(super) struct Log {
    database: Arc<Database>,
    memory: Arc<Mutex<Memory>>,
    jobs: mpsc::Sender<Job>,
}

#[derive(Default)]
struct Memory {
    marks: Marks,
    /// The last entries. Those from the index `unstored` on are nowhere else yet.
    tail: BTreeMap<u64, Entry>,
    tail_bytes: usize,
    unstored: u64,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
struct Marks {
    vote: Option<VoteOf<Types>>,
    purged: Option<LogId>,
    /// It is stored with the next change. After a restart without a majority, a backup has the keys up to it.
    committed: Option<LogId>,
}

struct Job {
    removed: Range<u64>,
    added: Vec<Entry>,
    marks: Marks,
    done: Box<dyn FnOnce(io::Result<()>) + Send>,
}

/// Returns the approximate size of an entry, in bytes.
pub(super) fn size(entry: &Entry) -> usize {
    128 + if let EntryPayload::Normal(record) = &entry.payload { record.0.len() } else { 0 }
}

impl Log {
    pub(super) async fn open(directory: &Path) -> io::Result<Self> {
        let (path, (opened, log), (jobs, waiting)) =
            (directory.join(LOG), oneshot::channel(), mpsc::channel());
        thread::Builder::new().name(THREAD.into()).spawn(move || {
            let log = Log::read(&path, jobs);
            let parts = log.as_ref().ok().map(|log| (log.database.clone(), log.memory.clone()));
            _ = opened.send(log);
            parts.into_iter().for_each(|(database, memory)| write_all(&database, &memory, &waiting));
        })?;
        log.await.map_err(|_| damaged())?
    }

    fn read(path: &Path, jobs: mpsc::Sender<Job>) -> io::Result<Self> {
        let database =
            Database::builder().set_cache_size(CACHE_BYTES).create(path).map_err(io::Error::other)?;
        let log = Log { database: Arc::new(database), memory: Arc::default(), jobs };
        let mut marks: Marks =
            log.stored(MARKS..=MARKS, |mut rows| rows.next().transpose())?.unwrap_or_default();
        // Raft may have learnt of a commit from a snapshot that a crash has taken.
        let last = log.last_id()?;
        marks.committed.take_if(|committed| Some(committed.index) > last.map(|last| last.index));
        lock(&log.memory).marks = marks;
        Ok(log)
    }

    /// Calls `read` with the stored values in a range.
    fn stored<T: DeserializeOwned, R: Default>(
        &self,
        range: impl RangeBounds<u64>,
        read: impl FnOnce(Box<dyn DoubleEndedIterator<Item = io::Result<T>> + '_>) -> io::Result<R>,
    ) -> io::Result<R> {
        let table = match self.database.begin_read().map_err(io::Error::other)?.open_table(ENTRIES) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(R::default()),
            table => table.map_err(io::Error::other)?,
        };
        let bounds = (range.start_bound().cloned(), range.end_bound().cloned());
        read(Box::new(table.range(bounds).map_err(io::Error::other)?.map(|row| {
            let content = read_part(&mut row.map_err(io::Error::other)?.1.value()).map_err(|_| damaged())?;
            decode(&content).map_err(|_| damaged())
        })))
    }

    fn last_id(&self) -> io::Result<Option<LogId>> {
        if let Some((_, last)) = lock(&self.memory).tail.last_key_value() {
            return Ok(Some(last.log_id));
        }
        let last: Option<Entry> = self.stored(..MARKS, |mut rows| rows.next_back().transpose())?;
        Ok(last.map(|entry| entry.log_id))
    }

    /// Returns the first entries in a range: about so many bytes, and at least one.
    pub(super) fn entries(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut bytes = 0;
        let mut has_room = |entry: &Entry| {
            bytes += size(entry);
            bytes - size(entry) < max_bytes
        };
        // Only this thread shortens the tail, so no entry leaves it meanwhile.
        let first = lock(&self.memory).tail.keys().next().map_or(MARKS, |first| *first).min(range.end);
        let mut entries = Vec::new();
        if range.start < first {
            entries = self.stored(range.start..first, |rows| {
                rows.take_while(|row| row.as_ref().map_or(true, &mut has_room)).collect()
            })?;
        }
        let memory = lock(&self.memory);
        let tail = memory.tail.range(range.start.min(range.end)..range.end).map(|(_, entry)| entry);
        entries.extend(tail.take_while(|entry| has_room(entry)).cloned());
        Ok(entries)
    }

    fn queue(
        &self,
        removed: Range<u64>,
        added: Vec<Entry>,
        done: impl FnOnce(io::Result<()>) + Send + 'static,
    ) {
        let marks = lock(&self.memory).marks;
        if let Err(mpsc::SendError(job)) = self.jobs.send(Job { removed, added, marks, done: Box::new(done) })
        {
            (job.done)(Err(damaged()));
        }
    }

    /// Stores the marks, removes some entries, and waits for the fsync.
    async fn write(&self, removed: Range<u64>) -> io::Result<()> {
        let (done, written) = oneshot::channel();
        self.queue(removed.clone(), Vec::new(), |outcome| _ = done.send(outcome));
        written.await.map_err(|_| damaged())??;
        let memory = &mut *lock(&self.memory);
        memory.tail.retain(|index, _| !removed.contains(index));
        memory.tail_bytes = memory.tail.values().map(size).sum();
        Ok(())
    }
}

fn damaged() -> io::Error {
    io::Error::other("the log is damaged: remove the directory `strong`, and the node joins its group again")
}

fn write_all(database: &Database, memory: &Mutex<Memory>, waiting: &mpsc::Receiver<Job>) {
    while let Ok(first) = waiting.recv() {
        let jobs: Vec<Job> = [first].into_iter().chain(waiting.try_iter()).collect();
        let outcome = commit(database, &jobs).map_err(|error| error.to_string());
        if let (Ok(()), Some(last)) = (&outcome, jobs.iter().flat_map(|job| &job.added).next_back()) {
            lock(memory).unstored = last.log_id.index + 1;
        }
        jobs.into_iter().for_each(|job| (job.done)(outcome.clone().map_err(io::Error::other)));
        // A later entry would leave a gap.
        if outcome.is_err() {
            return;
        }
    }
}

fn commit(database: &Database, jobs: &[Job]) -> Result<(), redb::Error> {
    let transaction = database.begin_write()?;
    let mut table = transaction.open_table(ENTRIES)?;
    for Job { removed, added, .. } in jobs {
        if !removed.is_empty() {
            table.retain_in(removed.clone(), |_, _| false)?;
        }
        for entry in added {
            table.insert(entry.log_id.index, &*part(&encode(entry)))?;
        }
    }
    if let Some(last) = jobs.last() {
        table.insert(MARKS, &*part(&encode(&last.marks)))?;
    }
    drop(table);
    Ok(transaction.commit()?)
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let index = |bound: Bound<&u64>, is_end: bool| match bound {
            Bound::Included(index) => index.saturating_add(is_end.into()),
            Bound::Excluded(index) => index.saturating_add((!is_end).into()),
            Bound::Unbounded => MARKS * u64::from(is_end),
        };
        self.entries(index(range.start_bound(), false)..index(range.end_bound(), true), usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.entries(start..end, TAIL_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(lock(&self.memory).marks.vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let purged = lock(&self.memory).marks.purged;
        Ok(LogState { last_purged_log_id: purged, last_log_id: self.last_id()?.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        lock(&self.memory).marks.vote = Some(*vote);
        self.write(0..0).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        lock(&self.memory).marks.committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(lock(&self.memory).marks.committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry, IntoIter: Send> + Send,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        {
            let Memory { tail, tail_bytes, unstored, .. } = &mut *lock(&self.memory);
            for entry in &entries {
                *unstored = entry.log_id.index.min(*unstored);
                *tail_bytes += size(entry);
                tail.insert(entry.log_id.index, entry.clone());
            }
            while *tail_bytes > TAIL_BYTES
                && let Some(first) = tail.first_entry().filter(|first| first.key() < unstored)
            {
                *tail_bytes -= size(&first.remove());
            }
        }
        self.queue(0..0, entries, |outcome| flushed.io_completed(outcome));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write(last.map_or(0, |last| last.index + 1)..MARKS).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        lock(&self.memory).marks.purged = Some(last);
        self.write(0..last.index + 1).await
    }
}
