//! Raft's state machine. The keys are in memory, on their event loop; a start reads the snapshot and the
//! entries after it.

use std::fs::File;
use std::io::{self, ErrorKind, Seek};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, LogIdOptionExt};
use rejoin::{Causal, Replica};
use tokio::sync::mpsc;

use super::log::{Entry, size};
use super::{Types, blocking, lock};
use crate::db::Db;
use crate::db::handle::Handle;
use crate::db::proposal::{Head, decode, encode};
use crate::error::Error;
use crate::keyspace::entry::Keys;
use crate::keyspace::indexing::Indexed;
use crate::storage::parts::read_part;
use crate::storage::strong::{ADVICE, Image, NewFile, SNAPSHOT};

/// The least size of the entries after a snapshot for which a new one is written, in bytes. Beyond it they
/// may be as large as the snapshot, so each byte is written a few times at most.
const MIN_LOG_BYTES: u64 = 4 << 20;
/// The size of the entries that one iteration of the event loop applies.
const APPLY_BYTES: usize = 256 << 10;

/// The last entry that a snapshot covers, and the members then.
pub(super) type Position = SnapshotMetaOf<Types>;
pub(super) type Snapshot = SnapshotOf<Types, File>;

pub(super) struct Machine {
    handle: Handle,
    files: Arc<Files>,
    position: Position,
    /// The size of the entries since the last snapshot.
    log_bytes: u64,
    wants_snapshot: mpsc::Sender<()>,
}

struct Files {
    directory: PathBuf,
    /// Held while the snapshot is replaced. One that is built here may end after a later one has arrived.
    replacing: Mutex<()>,
    snapshot_bytes: AtomicU64,
}

impl Machine {
    /// Returns the machine, and its requests for snapshots.
    pub(super) fn open(directory: &Path, handle: Handle) -> io::Result<(Self, mpsc::Receiver<()>)> {
        let files =
            Files { directory: directory.into(), replacing: Mutex::default(), snapshot_bytes: 0.into() };
        files.current()?;
        let ((wants_snapshot, requests), position) = (mpsc::channel(1), Position::default());
        Ok((Machine { handle, files: Arc::new(files), position, log_bytes: 0, wants_snapshot }, requests))
    }

    async fn apply_all(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        for entry in &entries {
            self.position.last_log_id = Some(entry.log_id);
            if let EntryPayload::Membership(members) = &entry.payload {
                self.position.last_membership =
                    StoredMembershipOf::<Types>::new(Some(entry.log_id), members.clone());
            }
        }
        let voters = self.position.last_membership.voter_ids().count();
        let work = move |db: &mut Db| {
            db.set_voters(voters);
            entries.iter().try_for_each(|entry| apply(db, entry))
        };
        self.handle.run(work).await.flatten().map_err(io::Error::other)
    }
}

pub(super) fn apply(db: &mut Db, entry: &Entry) -> Result<(), Error> {
    let record = if let EntryPayload::Normal(record) = &entry.payload { Some(&*record.0) } else { None };
    db.apply(entry.log_id.index, record)
}

pub(super) fn damaged() -> io::Error {
    io::Error::other(format!("a snapshot is damaged: {ADVICE}"))
}

/// Reads a whole snapshot, or the keys of a backup.
pub(super) fn read(file: &File) -> io::Result<(Vec<u8>, Head, Causal<Keys>)> {
    let Image { position, head, state } = Image::read(file).map_err(|_| damaged())?;
    Ok((position, decode(&head).map_err(|_| damaged())?, state))
}

/// Returns the snapshot in a file, of which it reads only the position.
pub(super) fn open(mut file: File) -> io::Result<Snapshot> {
    let meta = decode(&read_part(&mut file).map_err(|_| damaged())?).map_err(|_| damaged())?;
    file.rewind()?;
    Ok(Snapshot { meta, snapshot: file })
}

/// Checks the digests of a snapshot, and rewinds it.
pub(super) fn verify(mut file: File) -> io::Result<File> {
    while !read_part(&mut file).map_err(|_| damaged())?.is_empty() {}
    file.rewind().map(|()| file)
}

/// Opens a file that may be missing.
pub(super) fn find(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => file.map(Some),
    }
}

impl Files {
    fn current(&self) -> io::Result<Option<Snapshot>> {
        let Some(file) = find(&self.directory.join(SNAPSHOT))? else { return Ok(None) };
        self.snapshot_bytes.store(file.metadata()?.len(), Relaxed);
        open(file).map(Some)
    }

    fn covers(&self, position: &Position) -> io::Result<bool> {
        Ok(self.current()?.is_some_and(|current| current.meta.last_log_id >= position.last_log_id))
    }

    fn replace(&self, mut new: NewFile, position: &Position) -> io::Result<()> {
        new.finish()?;
        let _replacing = lock(&self.replacing);
        if self.covers(position)? { Ok(()) } else { new.keep(SNAPSHOT) }
    }
}

/// The committed keys of one moment, in the parts of a backup. Entries are applied between two parts.
pub(crate) struct Capture {
    handle: Handle,
    /// The index of the first entry that it lacks.
    pub(super) next_index: u64,
    head: Option<Head>,
    slices: Option<rejoin::sync::Snapshot>,
}

impl Capture {
    pub(crate) async fn begin(handle: &Handle) -> Result<Self, Error> {
        let (next_index, head, slices) = handle.run(Db::capture).await?.ok_or(Error::Busy)?;
        Ok(Capture { handle: handle.clone(), next_index, head: Some(head), slices: Some(slices) })
    }

    /// Returns the head, each slice, and an empty part.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<u8>>, Error> {
        if let Some(head) = self.head.take() {
            return Ok(Some(encode(&head)));
        }
        let Some(mut slices) = self.slices.take() else { return Ok(None) };
        match self.handle.run(|db| (db.keys.replica_mut(0).next_slice(&mut slices), slices)).await? {
            (Some(slice), slices) => {
                self.slices = Some(slices);
                Ok(Some(slice))
            }
            (None, slices) if slices.is_done() => Ok(Some(Vec::new())),
            // A snapshot of the leader has replaced the keys, or the reader has stalled.
            (None, _) => Err(Error::Busy),
        }
    }
}

pub(super) struct Builder {
    files: Arc<Files>,
    position: Position,
    capture: Option<Capture>,
}

impl Builder {
    async fn write(&self, mut capture: Capture) -> io::Result<()> {
        let mut new = NewFile::create(&self.files.directory)?;
        let mut next = Ok(Some(encode(&self.position)));
        while let Ok(Some(part)) = next {
            new = blocking(move || new.write_part(&part).map(|()| new)).await?;
            next = capture.next().await;
        }
        let (files, position) = (self.files.clone(), self.position.clone());
        // Without all parts, the last snapshot stays.
        if next.is_ok() { blocking(move || files.replace(new, &position)).await } else { Ok(()) }
    }
}

impl RaftSnapshotBuilder<Types> for Builder {
    type SnapshotData = File;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        if let Some(capture) = self.capture.take() {
            self.write(capture).await?;
        }
        self.files.current()?.ok_or_else(damaged)
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = File;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.position.last_log_id, self.position.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        loop {
            let (mut some, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
            while bytes < APPLY_BYTES
                && let Some((entry, responder)) = entries.next().await.transpose()?
            {
                bytes += size(&entry);
                some.push(entry);
                responders.extend(responder);
            }
            if some.is_empty() {
                return Ok(());
            }
            self.apply_all(some).await?;
            responders.into_iter().for_each(|responder| responder.send(()));
            self.log_bytes += bytes as u64;
            if self.log_bytes > self.files.snapshot_bytes.load(Relaxed).max(MIN_LOG_BYTES) {
                self.log_bytes = 0;
                _ = self.wants_snapshot.try_send(());
            }
        }
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        // After Raft has started again, the keys are ahead of this machine for a while.
        let is_here = |capture: &Capture| capture.next_index == self.position.last_log_id.next_index();
        let capture = Capture::begin(&self.handle).await.ok().filter(is_here);
        Builder { files: self.files.clone(), position: self.position.clone(), capture }
    }

    async fn install_snapshot(&mut self, position: &Position, mut file: File) -> io::Result<()> {
        let (files, at) = (self.files.clone(), position.clone());
        let store = move || {
            let (_, head, state) = read(&file)?;
            if !files.covers(&at)? {
                let mut new = NewFile::create(&files.directory)?;
                file.rewind()?;
                io::copy(&mut file, new.output())?;
                files.replace(new, &at)?;
            }
            Ok((head, Indexed::new(Replica::over(state))))
        };
        let ((head, keys), next_index) = (blocking(store).await?, position.last_log_id.next_index());
        self.handle.run(move |db| db.install(next_index, head, keys)).await.map_err(io::Error::other)?;
        (self.position, self.log_bytes) = (position.clone(), 0);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.files.current()
    }
}
