//! The chunks of this node, with a reference count for each.
//!
//! Each manifest and each running request has a [`Hold`] on its chunks. Dropping a hold only queues it. The
//! [collector](super::Objects::collect) takes that queue, counts all manifests that were written until
//! then, waits for their fsync, and only then [releases](Chunks::release) the holds. So a chunk passes from
//! an upload to its manifest without a gap, and no crash brings back a manifest whose chunks are deleted.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant};
use std::{fs, io};

use tracing::warn;

use crate::keyspace::objects::manifest::{ChunkId, Extent};
use crate::storage::chunks::{Buffer, ChunkFiles};

/// The time for which the disk counts as failing after a chunk could not be stored.
const FAILURE_MEMORY: Duration = Duration::from_secs(5);

pub(super) struct Chunks {
    pub(super) files: ChunkFiles,
    table: Mutex<Table>,
    /// Locked while a file gets or loses its name, so that a deletion cannot hit a chunk that is stored again.
    naming: Mutex<()>,
    /// The time and the error of the last attempt to store a chunk, if that has failed.
    failure: Mutex<Option<(Instant, io::ErrorKind)>>,
    dropped: (mpsc::Sender<Vec<ChunkId>>, Mutex<mpsc::Receiver<Vec<ChunkId>>>),
}

#[derive(Default)]
struct Table {
    all: BTreeMap<ChunkId, Entry>,
    /// The missing chunks, numbered in the order in which they were found missing.
    missing: BTreeMap<u64, ChunkId>,
    /// Those that no peer was asked for yet, and those that none has had.
    wanted: VecDeque<ChunkId>,
    retries: VecDeque<ChunkId>,
    counts: Counts,
}

#[derive(Default)]
struct Entry {
    holds: usize,
    /// True if a client has uploaded it, and no peer has fetched it since.
    is_unsent: bool,
    state: State,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum State {
    /// Only requests hold it, and they store or fetch it themselves.
    #[default]
    Pending,
    /// Its number in [`Table::missing`].
    Missing(u64),
    /// Its length.
    Stored(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Counts {
    pub(crate) stored: usize,
    pub(crate) bytes: u64,
    pub(crate) missing: usize,
    /// The number of the next chunk that is found missing, and that of the first one that still is.
    pub(crate) wanted: u64,
    pub(crate) fetched: u64,
    /// The chunks that were found damaged since the start.
    pub(crate) damaged: u64,
}

/// Keeps some chunks from being deleted. It may be dropped on the event loop, since that takes no lock.
pub(crate) struct Hold {
    ids: Vec<ChunkId>,
    dropped: mpsc::Sender<Vec<ChunkId>>,
}

impl Hold {
    pub(crate) fn ids(&self) -> &[ChunkId] {
        &self.ids
    }

    pub(super) fn append(&mut self, mut other: Hold) {
        self.ids.append(&mut other.ids);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if !self.ids.is_empty() {
            _ = self.dropped.send(std::mem::take(&mut self.ids));
        }
    }
}

impl Table {
    fn state(&self, id: ChunkId) -> State {
        self.all.get(&id).map_or(State::Pending, |entry| entry.state)
    }

    fn is_missing(&self, id: ChunkId) -> bool {
        matches!(self.state(id), State::Missing(_))
    }

    fn set_missing(&mut self, id: ChunkId) {
        if !self.is_missing(id) {
            self.set(id, State::Missing(self.counts.wanted));
            self.counts.wanted += 1;
        }
    }

    /// Changes the state of a chunk that is held.
    fn set(&mut self, id: ChunkId, state: State) {
        let Some(entry) = self.all.get_mut(&id).filter(|entry| entry.state != state) else { return };
        let counts = &mut self.counts;
        match std::mem::replace(&mut entry.state, state) {
            State::Pending => {}
            State::Missing(number) => _ = self.missing.remove(&number),
            State::Stored(len) => (counts.stored, counts.bytes) = (counts.stored - 1, counts.bytes - len),
        }
        match state {
            State::Pending => {}
            State::Missing(number) => {
                self.missing.insert(number, id);
                self.wanted.push_back(id);
            }
            State::Stored(len) => (counts.stored, counts.bytes) = (counts.stored + 1, counts.bytes + len),
        }
    }
}

impl Chunks {
    /// Finds the chunks in a data directory. Those that no manifest names stay until the hold is dropped.
    pub(super) fn open(data: &Path) -> io::Result<(Self, Hold)> {
        let (files, (sender, receiver)) = (ChunkFiles::new(data), mpsc::channel());
        files.recover()?;
        let found = files.list()?;
        let chunks = Chunks {
            files,
            table: Mutex::default(),
            naming: Mutex::default(),
            failure: Mutex::default(),
            dropped: (sender, receiver.into()),
        };
        let hold = chunks.hold(found.iter().map(|(id, _)| *id).collect());
        for (id, len) in found {
            lock(&chunks.table).set(id, State::Stored(len));
        }
        Ok((chunks, hold))
    }

    pub(super) fn hold(&self, ids: Vec<ChunkId>) -> Hold {
        let mut table = lock(&self.table);
        ids.iter().for_each(|id| table.all.entry(*id).or_default().holds += 1);
        Hold { ids, dropped: self.dropped.0.clone() }
    }

    /// Holds the chunks of a manifest, and queues those that must be fetched.
    pub(super) fn want(&self, chunks: &[Extent]) -> Hold {
        let (hold, mut table) = (self.hold(chunks.iter().map(|(id, _)| *id).collect()), lock(&self.table));
        for (id, bytes) in chunks {
            match table.state(*id) {
                State::Stored(len) if len >= bytes.end as u64 => continue,
                // A copy of the directory that has failed leaves short files.
                State::Stored(_) => table.counts.damaged += 1,
                State::Pending | State::Missing(_) => {}
            }
            table.set_missing(*id);
        }
        hold
    }

    pub(super) fn is_stored(&self, id: ChunkId) -> bool {
        matches!(lock(&self.table).state(id), State::Stored(_))
    }

    pub(super) fn is_missing(&self, id: ChunkId) -> bool {
        lock(&self.table).is_missing(id)
    }

    pub(super) fn missing(&self) -> Vec<ChunkId> {
        lock(&self.table).missing.values().copied().collect()
    }

    pub(super) fn counts(&self) -> Counts {
        let Table { counts, missing, .. } = &*lock(&self.table);
        let fetched = missing.keys().next().copied().unwrap_or(counts.wanted);
        Counts { missing: missing.len(), fetched, ..*counts }
    }

    pub(super) fn set_unsent(&self, id: ChunkId, is_unsent: bool) {
        lock(&self.table).all.entry(id).and_modify(|entry| entry.is_unsent = is_unsent);
    }

    /// Returns the uploaded chunks that may be on no other node.
    pub(super) fn unsent(&self) -> Vec<ChunkId> {
        lock(&self.table).all.iter().filter(|(_, entry)| entry.is_unsent).map(|(id, _)| *id).collect()
    }

    /// Returns the stored chunks whose hashes begin with a byte.
    pub(super) fn beginning_with(&self, first: u8) -> Vec<ChunkId> {
        let mut start = ChunkId([0; 32]);
        start.0[0] = first;
        let table = lock(&self.table);
        let all = table.all.range(start..).take_while(|(id, _)| id.0[0] == first);
        all.filter(|(_, entry)| matches!(entry.state, State::Stored(_))).map(|(id, _)| *id).collect()
    }

    /// Takes the next missing chunk from the queues, and says whether it was tried before. A fetcher takes no
    /// hold: those of several would overlap, and keep a chunk missing that nothing names any more.
    pub(super) fn next_missing(&self) -> Option<(ChunkId, bool)> {
        let mut table = lock(&self.table);
        loop {
            let is_retry = table.wanted.is_empty();
            let id = if is_retry { table.retries.pop_front() } else { table.wanted.pop_front() }?;
            if table.is_missing(id) {
                return Some((id, is_retry));
            }
        }
    }

    pub(super) fn retry_later(&self, id: ChunkId) {
        lock(&self.table).retries.push_back(id);
    }

    /// Lets all missing chunks be tried again without pauses.
    pub(super) fn retry_all(&self) {
        let Table { wanted, retries, .. } = &mut *lock(&self.table);
        wanted.append(retries);
    }

    /// Reads a stored chunk. One that is damaged or unreadable counts as missing from then on. This blocks.
    pub(super) fn read(&self, id: ChunkId) -> Option<Buffer> {
        let _hold = self.is_stored(id).then(|| self.hold(vec![id]))?;
        let read = self.is_stored(id).then(|| self.files.read(id))?;
        // The file stays until it is replaced, since the error may pass.
        read.inspect_err(|error| {
            // A process without file descriptors says nothing about the disk.
            #[cfg(unix)]
            if let Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE) =
                rustix::io::Errno::from_io_error(error)
            {
                return;
            }
            warn!(file = %self.files.path(id).display(), "a chunk is damaged, and is fetched again: {error}");
            let mut table = lock(&self.table);
            table.set_missing(id);
            table.counts.damaged += 1;
        })
        .ok()
    }

    /// Makes a chunk durable. `id` must be the hash of its content. This blocks.
    pub(super) fn store(&self, id: ChunkId, content: &[u8]) -> io::Result<Hold> {
        let hold = self.hold(vec![id]);
        // The file of an earlier upload may be damaged, and this one would be confirmed with it.
        if self.read(id).is_none() {
            let written = self.write(id, content);
            *lock(&self.failure) = written.as_ref().err().map(|error| (Instant::now(), error.kind()));
            written?;
            lock(&self.table).set(id, State::Stored(content.len() as u64));
        }
        Ok(hold)
    }

    fn write(&self, id: ChunkId, content: &[u8]) -> io::Result<()> {
        let new = self.files.prepare(content)?;
        let naming = lock(&self.naming);
        self.files.publish(&new, id)?;
        drop(naming);
        self.files.sync(id)
    }

    /// Fails if a chunk that is fetched now could probably not be stored.
    pub(super) fn check_writable(&self) -> io::Result<()> {
        let failure = lock(&self.failure).filter(|(at, _)| at.elapsed() < FAILURE_MEMORY);
        failure.map_or_else(|| self.files.check_room(), |(_, kind)| Err(kind.into()))
    }

    /// Takes the chunks of the holds that were dropped.
    pub(super) fn take_dropped(&self) -> Vec<ChunkId> {
        lock(&self.dropped.1).try_iter().flatten().collect()
    }

    /// Ends a hold on each of some chunks, and deletes those that had no other one. This blocks.
    pub(super) fn release(&self, ids: Vec<ChunkId>) {
        for id in ids {
            let _naming = lock(&self.naming);
            let mut table = lock(&self.table);
            let entry = table.all.get_mut(&id).expect("a chunk with a hold has an entry");
            entry.holds -= 1;
            if entry.holds == 0 {
                table.set(id, State::Pending);
                table.all.remove(&id);
                drop(table);
                // A file that stays is found at the next start.
                _ = fs::remove_file(self.files.path(id));
            }
        }
    }
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_chunks(name: &str, test: impl FnOnce(&Path, Chunks)) {
        let data = std::env::temp_dir().join(format!("rejoin-chunks-{name}-{}", std::process::id()));
        fs::create_dir_all(&data).unwrap();
        test(&data, Chunks::open(&data).unwrap().0);
        fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn a_chunk_is_deleted_with_its_last_hold() {
        with_chunks("holds", |data, chunks| {
            let id = ChunkId::of(b"a");
            let (upload, manifest) = (chunks.store(id, b"a").unwrap(), chunks.want(&[(id, 0..1)]));
            drop(upload);
            chunks.release(chunks.take_dropped());
            assert_eq!((chunks.read(id).unwrap().len(), chunks.counts().missing), (1, 0));

            // After a crash, no manifest names it.
            std::mem::forget(manifest);
            let chunks = Chunks::open(data).unwrap().0;
            assert_eq!(chunks.counts(), Counts { stored: 1, bytes: 1, ..Counts::default() });
            chunks.release(chunks.take_dropped());
            assert_eq!((chunks.files.list().unwrap(), chunks.counts()), (vec![], Counts::default()));
        });
    }

    #[test]
    fn a_damaged_chunk_is_never_read_and_an_upload_repairs_it() {
        with_chunks("damage", |_, chunks| {
            let id = ChunkId::of(b"a");
            let _hold = chunks.store(id, b"a").unwrap();
            fs::write(chunks.files.path(id), b"b").unwrap();
            assert!(chunks.read(id).is_none());
            assert_eq!(chunks.next_missing(), Some((id, false)));
            for _ in 0..2 {
                chunks.store(id, b"a").unwrap();
                assert_eq!(*chunks.files.read(id).unwrap(), b"a");
                fs::write(chunks.files.path(id), b"b").unwrap();
            }
        });
    }

    #[test]
    fn a_short_file_counts_as_missing_without_being_read() {
        with_chunks("short", |data, chunks| {
            let id = ChunkId::of(b"ab");
            std::mem::forget(chunks.store(id, b"ab").unwrap());
            fs::write(chunks.files.path(id), b"a").unwrap();
            let (chunks, _found) = Chunks::open(data).unwrap();
            let _hold = chunks.want(&[(id, 0..2)]);
            assert_eq!(chunks.counts(), Counts { missing: 1, wanted: 1, damaged: 1, ..Counts::default() });
            chunks.store(id, b"ab").unwrap();
            assert_eq!((chunks.counts().missing, chunks.counts().fetched), (0, 1));
        });
    }

    #[test]
    fn attempts_to_get_a_chunk_do_not_keep_it_missing() {
        with_chunks("missing", |_, chunks| {
            let id = ChunkId::of(b"a");
            drop(chunks.want(&[(id, 0..1)]));
            let (dropped, _fetching) = (chunks.take_dropped(), chunks.next_missing().unwrap());
            assert!(chunks.read(id).is_none());
            chunks.retry_later(id);
            chunks.release(dropped);
            assert_eq!((chunks.counts().missing, chunks.next_missing()), (0, None));
        });
    }

    #[test]
    fn a_chunk_that_is_stored_while_it_is_collected_stays() {
        with_chunks("race", |_, chunks| {
            let id = ChunkId::of(b"a");
            std::thread::scope(|scope| {
                let writer = scope.spawn(|| {
                    for _ in 0..200 {
                        let _hold = chunks.store(id, b"a").unwrap();
                        assert_eq!(*chunks.files.read(id).unwrap(), b"a");
                    }
                });
                while !writer.is_finished() {
                    chunks.release(chunks.take_dropped());
                }
            });
        });
    }
}
