//! Raft's log and vote, in [segments](crate::storage::strong::segments). One thread writes all changes that have
//! gathered as one record with one fsync, whatever `--durability` is: Raft counts a node only for what it cannot
//! forget.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::{Bound, Range, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, mpsc};
use std::{io, thread};

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{Types, blocking, lock};
use crate::db::proposal::{decode, encode};
use crate::storage::strong::segments::{Location, Segments, damaged};

/// The size of the stored entries that stay in memory, and of those that one call sends, in bytes.
const TAIL_BYTES: usize = 4 << 20;

pub(super) type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;

#[derive(Clone)]
pub(super) struct Log {
    directory: PathBuf,
    /// Locked while entries are read, so their segments are not removed meanwhile.
    stored: Arc<Mutex<Stored>>,
    memory: Arc<Mutex<Memory>>,
    jobs: mpsc::Sender<Job>,
}

/// The record of each entry on the disk, by its index.
type Stored = BTreeMap<u64, Location>;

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

/// A record is a list of these. Each has the marks, so the last record is enough to find them.
#[derive(Serialize, Deserialize)]
struct Change {
    removed: Range<u64>,
    added: Vec<Entry>,
    marks: Marks,
}

struct Job {
    change: Change,
    done: Box<dyn FnOnce(io::Result<()>) + Send>,
}

/// Returns the approximate size of an entry, in bytes.
pub(super) fn size(entry: &Entry) -> usize {
    128 + if let EntryPayload::Normal(record) = &entry.payload { record.0.len() } else { 0 }
}

impl Log {
    pub(super) async fn open(directory: &Path) -> io::Result<Self> {
        let directory = directory.to_owned();
        blocking(move || Log::read(directory)).await
    }

    fn read(directory: PathBuf) -> io::Result<Self> {
        let (mut stored, mut marks) = (Stored::new(), Marks::default());
        let segments = Segments::open(&directory, |location, record| {
            for change in changes(record)? {
                change.apply(&mut stored, location);
                marks = change.marks;
            }
            Ok(())
        })?;
        // Raft may have learnt of a commit from a snapshot that a crash has taken.
        marks.committed.take_if(|committed| Some(&committed.index) > stored.keys().next_back());
        let (stored, memory) = (Arc::new(Mutex::new(stored)), Arc::new(Mutex::new(Memory::default())));
        lock(&memory).marks = marks;
        let (jobs, waiting) = mpsc::channel();
        let log = Log { directory, stored: stored.clone(), memory: memory.clone(), jobs };
        let write = move || write_all(segments, &stored, &memory, &waiting);
        thread::Builder::new().name("raft-log".into()).spawn(write)?;
        Ok(log)
    }

    /// Returns the entries on the disk in a range, up to the first one without room.
    fn read_stored(
        &self,
        range: Range<u64>,
        mut has_room: impl FnMut(&Entry) -> bool,
    ) -> io::Result<Vec<Entry>> {
        let (mut entries, mut read, mut record) = (Vec::new(), None, BTreeMap::new());
        for (index, location) in lock(&self.stored).range(range) {
            if read.replace(*location) != Some(*location) {
                let added = changes(&location.read(&self.directory)?)?.into_iter().flat_map(|it| it.added);
                record.clear();
                record.extend(added.map(|entry| (entry.log_id.index, entry)));
            }
            let entry = record.remove(index).ok_or_else(damaged)?;
            if !has_room(&entry) {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn last_id(&self) -> io::Result<Option<LogId>> {
        if let Some((_, last)) = lock(&self.memory).tail.last_key_value() {
            return Ok(Some(last.log_id));
        }
        let last = lock(&self.stored).keys().next_back().copied().unwrap_or(0);
        Ok(self.read_stored(last..u64::MAX, |_| true)?.last().map(|entry| entry.log_id))
    }

    /// Returns the first entries in a range: about so many bytes, and at least one.
    pub(super) fn entries(&self, range: Range<u64>, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut bytes = 0;
        let mut has_room = |entry: &Entry| {
            bytes += size(entry);
            bytes - size(entry) < max_bytes
        };
        // Only this thread shortens the tail, so no entry leaves it meanwhile.
        let first = lock(&self.memory).tail.keys().next().map_or(u64::MAX, |first| *first).min(range.end);
        let mut entries = Vec::new();
        if range.start < first {
            entries = self.read_stored(range.start..first, &mut has_room)?;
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
        let change = Change { removed, added, marks: lock(&self.memory).marks };
        if let Err(mpsc::SendError(job)) = self.jobs.send(Job { change, done: Box::new(done) }) {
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

impl Change {
    fn apply(&self, stored: &mut Stored, location: Location) {
        if !self.removed.is_empty() {
            stored.retain(|index, _| !self.removed.contains(index));
        }
        stored.extend(self.added.iter().map(|entry| (entry.log_id.index, location)));
    }
}

fn changes(record: &[u8]) -> io::Result<Vec<Change>> {
    decode(record).map_err(|_| damaged())
}

fn write_all(
    mut segments: Segments,
    stored: &Mutex<Stored>,
    memory: &Mutex<Memory>,
    waiting: &mpsc::Receiver<Job>,
) {
    while let Ok(first) = waiting.recv() {
        let jobs = [first].into_iter().chain(waiting.try_iter());
        let (changes, ends): (Vec<_>, Vec<_>) = jobs.map(|job| (job.change, job.done)).unzip();
        let outcome = commit(&mut segments, stored, &changes).map_err(|error| error.to_string());
        if let (Ok(()), Some(last)) = (&outcome, changes.iter().flat_map(|it| &it.added).next_back()) {
            lock(memory).unstored = last.log_id.index + 1;
        }
        ends.into_iter().for_each(|done| done(outcome.clone().map_err(io::Error::other)));
        // A later entry would leave a gap.
        if outcome.is_err() {
            return;
        }
    }
}

fn commit(segments: &mut Segments, stored: &Mutex<Stored>, changes: &[Change]) -> io::Result<()> {
    let location = segments.append(&encode(&changes))?;
    let mut stored = lock(stored);
    changes.iter().for_each(|change| change.apply(&mut stored, location));
    if changes.iter().all(|change| change.removed.is_empty()) {
        return Ok(());
    }
    let first = stored.values().min().copied().unwrap_or(location);
    drop(stored);
    segments.remove_before(first)
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let index = |bound: Bound<&u64>, is_end: bool| match bound {
            Bound::Included(index) => index.saturating_add(is_end.into()),
            Bound::Excluded(index) => index.saturating_add((!is_end).into()),
            Bound::Unbounded => u64::MAX * u64::from(is_end),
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
        self.write(last.map_or(0, |last| last.index + 1)..u64::MAX).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        lock(&self.memory).marks.purged = Some(last);
        self.write(0..last.index + 1).await
    }
}
