//! The contents of objects. Manifests spread by the links like all keys. This module keeps the chunks on the
//! disk equal to those that the manifests name: it fetches missing ones, and deletes the others.
//!
//! ```text
//! chunks     the reference counts, and the states of the files
//! exchange   the calls between nodes: fetching chunks, and staging them
//! missing    fetching the missing chunks in the background, and before the node is ready
//! quorum     the chunks of a write that waits for other nodes
//! content    reading and writing whole contents, a chunk at a time
//! ```
//!
//! Garbage collection needs no clock, grace period or agreement: a manifest that was removed never returns,
//! and the writer of a new one has all its chunks.
//!
//! Every linked node with a disk does this, with or without `--s3`. It happens on threads of their own, so
//! the event loop never touches a chunk.

mod chunks;
pub(crate) mod content;
mod exchange;
mod missing;
mod quorum;

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::runtime::{self, Builder, Runtime};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::{JoinError, JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use utoipa::ToSchema;

pub(crate) use self::chunks::Hold;
use self::chunks::{Chunks, Counts};
use self::exchange::Exchange;
pub(crate) use self::exchange::PROTOCOL;
use crate::cluster::TICK;
use crate::db::Db;
use crate::db::handle::{Class, Handle};
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::keyspace::objects::manifest::{ChunkId, Extent, Manifest};
use crate::peers::Peers;
use crate::storage::files;
use crate::system::clock;

/// The name of the threads.
pub(crate) const THREAD: &str = "objects";
/// The maximum number of files that are written at a time, and the further threads. Writers wait for each other while
/// keys are written, so reads need threads that they cannot take.
const MAX_STORES: usize = 12;
const READ_THREADS: usize = 8;
/// The number of missing chunks that are fetched at a time, in the background and for one request.
const FETCHERS: usize = 4;
/// The pause between two searches for abandoned uploads.
const SWEEP_PAUSE: Duration = Duration::from_secs(2);
/// The time in which all chunks are checked once (scrubbing), in milliseconds, and the pause after each.
const SCRUB_PERIOD: u64 = 30 * 24 * 3_600_000;
const SCRUB_PAUSE: Duration = Duration::from_millis(10);
/// The file with the number of the next of the 256 steps of a scrub, counted from the Unix epoch.
const SCRUB_FILE: &str = "objects/scrub";
/// The longest time for which the status waits until the manifests are counted, and a health check for chunks.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub(crate) enum ChunkError {
    #[error("a chunk of the object is missing or damaged here, and no reachable node has it")]
    Unavailable,
    #[error("the running downloads and requests leave no memory for this one")]
    Busy,
    #[error("a chunk cannot be stored: {0}")]
    Disk(#[from] io::Error),
}

/// The state of the objects on a node.
#[derive(Clone, Copy, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct ObjectStatus {
    /// The number of objects in all buckets.
    pub(crate) count: usize,
    /// The number of chunks on the disk, and their bytes.
    pub(crate) chunks: usize,
    pub(crate) bytes: u64,
    /// The chunks that manifests name, and that this node lacks.
    pub(crate) missing: usize,
    /// The number of times since the start that a chunk was found missing, and how many of the first ones are over.
    pub(crate) wanted: u64,
    pub(crate) fetched: u64,
    /// The chunks that were found damaged since the start.
    pub(crate) damaged: u64,
    /// True if `missing` does not cover all manifests yet.
    pub(crate) is_counting: bool,
}

#[derive(Clone)]
pub(crate) struct Objects(Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) runtime: runtime::Handle,
    /// The owner of that runtime, until the drop.
    threads: Option<Runtime>,
    handle: Handle,
    chunks: Chunks,
    /// The holds of the manifests, by the keys of their registers.
    named: Mutex<HashMap<Blob, Hold>>,
    exchange: Exchange,
    /// The room for the chunks that downloads have in memory.
    readings: Semaphore,
    /// The same for those that uploads are writing to the disk, and for the unsent pieces of downloads.
    writings: Arc<Semaphore>,
    pieces: Arc<Semaphore>,
    /// The threads that may write files.
    stores: Semaphore,
    /// Each backup has a clone until it has listed its chunks.
    backups: Arc<()>,
    /// The number of the last [catch-up](Objects::has_caught_up) whose chunks were fetched.
    caught_up: Arc<Mutex<Option<u64>>>,
}

impl Deref for Objects {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        // A runtime must not wait for its threads inside of a task.
        self.threads.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Objects {
    /// Finds the chunks in a data directory, which the node has locked, and starts the background work.
    pub(crate) fn start(data: &Path, peers: Peers, tasks: &mut JoinSet<()>) -> io::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        builder.thread_name(THREAD).max_blocking_threads(MAX_STORES + READ_THREADS).enable_all();
        // Hashing takes all cores, and the event loop must not wait for one. Only Linux has a priority for
        // each thread.
        #[cfg(target_os = "linux")]
        builder.on_thread_start(|| _ = rustix::process::nice(10));
        let ((chunks, found), threads) = (Chunks::open(data)?, builder.build()?);
        let objects = Objects(Arc::new(Inner {
            runtime: threads.handle().clone(),
            threads: Some(threads),
            handle: peers.handle.of(Class::Peers),
            chunks,
            named: Mutex::default(),
            exchange: Exchange::new(peers),
            readings: Semaphore::new(content::MAX_READINGS),
            writings: Arc::new(Semaphore::new(content::MAX_WRITINGS)),
            pieces: Arc::new(Semaphore::new(content::MAX_PIECES)),
            stores: Semaphore::new(MAX_STORES),
            backups: Arc::default(),
            caught_up: Arc::default(),
        }));
        let [starter, collector, sweeper] = [(); 3].map(|()| objects.clone());
        tasks.spawn_on(async move { _ = starter.release_found(found).await }, &objects.runtime);
        tasks.spawn_on(async move { _ = collector.collect().await }, &objects.runtime);
        tasks.spawn_on(async move { _ = sweeper.sweep_uploads().await }, &objects.runtime);
        tasks.spawn_on(objects.clone().scrub(), &objects.runtime);
        tasks.spawn_on(objects.clone().keep_offering(), &objects.runtime);
        tasks.spawn_on(objects.clone().log_missing(), &objects.runtime);
        tasks.spawn_on(objects.clone().end_joins(), &objects.runtime);
        for _ in 0..FETCHERS {
            tasks.spawn_on(objects.clone().fetch_missing(), &objects.runtime);
        }
        Ok(objects)
    }

    /// Fails if the disk is nearly full.
    pub(crate) fn check_room(&self) -> Result<(), ChunkError> {
        Ok(self.chunks.files.check_room()?)
    }

    /// Keeps some chunks from being deleted.
    pub(crate) fn hold(&self, ids: Vec<ChunkId>) -> Hold {
        self.chunks.hold(ids)
    }

    /// Keeps all chunks from being deleted until the result is dropped, also those that are stored later.
    pub(crate) fn hold_all(&self) -> Arc<()> {
        self.backups.clone()
    }

    /// Returns the chunks that the present manifests name.
    pub(crate) async fn named_chunks(&self) -> Result<BTreeSet<ChunkId>, Error> {
        self.count().await?;
        Ok(self.named.lock().await.values().flat_map(Hold::ids).copied().collect())
    }

    pub(crate) fn stored_chunks(&self) -> impl Iterator<Item = ChunkId> {
        (0..=u8::MAX).flat_map(|first| self.chunks.beginning_with(first))
    }

    pub(crate) async fn status(&self) -> ObjectStatus {
        let count = timeout(STATUS_TIMEOUT, self.count()).await.ok().and_then(Result::ok);
        let Counts { stored: chunks, bytes, missing, wanted, fetched, damaged } = self.chunks.counts();
        let (count, is_counting) = (count.unwrap_or_default(), count.is_none());
        ObjectStatus { count, chunks, bytes, missing, wanted, fetched, damaged, is_counting }
    }

    /// Takes holds for all manifests that were written before this call. Returns the number of objects.
    async fn count(&self) -> Result<usize, Error> {
        let objects = self.clone();
        // A report that was taken and not counted would lose its chunks, so callers cannot cancel this.
        self.runtime.spawn(async move { objects.read_reports().await }).await.map_err(|_| Error::Stopped)?
    }

    async fn read_reports(&self) -> Result<usize, Error> {
        let mut named = self.named.lock().await;
        loop {
            let take = |db: &mut Db| {
                (db.cluster.answering(), db.keys.take_changed_objects(), db.keys.object_count())
            };
            let (peers, report, count) = self.handle.run(take).await?;
            self.set_peers(peers);
            let Some(report) = report else {
                sleep(TICK).await;
                continue;
            };
            if report.is_restart {
                named.clear();
            }
            for (key, manifests) in report.registers {
                // Every concurrent version keeps its chunks: it is read once the others are deleted.
                let chunks: Vec<Extent> = manifests.iter().flat_map(Manifest::chunks_of).collect();
                _ = if chunks.is_empty() {
                    named.remove(&key)
                } else {
                    named.insert(key, self.chunks.want(&chunks))
                };
            }
            if report.is_complete {
                return Ok(count);
            }
        }
    }

    fn set_peers(&self, peers: Vec<String>) {
        if self.exchange.set_peers(peers) {
            self.chunks.retry_all();
        }
    }

    /// Holds the chunks without a manifest that were found at the start, until this node has caught up with all members.
    /// If it has lost keys, as by a salvage, it gets their manifests again, and may have the only copy of their chunks.
    async fn release_found(&self, found: Hold) -> Result<(), Error> {
        let named = self.named_chunks().await?;
        let unnamed = self.hold(found.ids().iter().copied().filter(|id| !named.contains(id)).collect());
        drop((found, named));
        while !unnamed.ids().is_empty() && !self.handle.run(|db| has_all_manifests(db)).await? {
            sleep(TICK).await;
        }
        Ok(())
    }

    /// Deletes the chunks that nothing holds. [`chunks`] explains the order of the steps.
    async fn collect(&self) -> Result<(), Error> {
        let mut dropped = Vec::new();
        loop {
            dropped.append(&mut self.chunks.take_dropped());
            self.count().await?;
            if !dropped.is_empty() && Arc::strong_count(&self.backups) == 1 {
                self.handle.run_stored(|_| ()).await?;
                let ids = std::mem::take(&mut dropped);
                self.blocking(move |chunks| chunks.release(ids)).await;
            }
            sleep(TICK).await;
        }
    }

    async fn sweep_uploads(&self) -> Result<(), Error> {
        let mut position = None;
        loop {
            sleep(if position.is_none() { SWEEP_PAUSE } else { TICK }).await;
            let sweep = move |db: &mut Db| {
                let may_sweep = db.may_write().is_ok() && has_all_manifests(db) && !db.keys.is_merging();
                let next = may_sweep
                    .then(|| db.keys.sweep_uploads(position, db.cluster.has_checked_time()))
                    .flatten();
                db.keys.end_request();
                next
            };
            position = match self.handle.run(sweep).await {
                Err(Error::Stopped) => return Err(Error::Stopped),
                next => next.unwrap_or_default(),
            };
        }
    }

    /// Checks the hashes of all chunks once in [`SCRUB_PERIOD`]. It makes up for the time that the node was down.
    async fn scrub(self) {
        let data = self.chunks.files.data();
        let mut next = files::read(data, SCRUB_FILE).ok().flatten().and_then(|line| line.parse::<u64>().ok());
        loop {
            let due = clock() / (SCRUB_PERIOD / 256);
            let step = next.unwrap_or(due).clamp(due.saturating_sub(255), due + 1);
            if step > due || self.chunks.counts().stored == 0 {
                sleep(Duration::from_secs(60)).await;
                continue;
            }
            for id in self.chunks.beginning_with(step as u8) {
                self.blocking(move |chunks| drop(chunks.read(id))).await;
                sleep(SCRUB_PAUSE).await;
            }
            next = Some(step + 1);
            // After a failure, the next start only repeats some steps.
            let save =
                move |chunks: &Chunks| files::write(chunks.files.data(), SCRUB_FILE, &(step + 1).to_string());
            _ = self.blocking(save).await;
        }
    }

    /// Starts work that blocks. It runs to its end even if the result is dropped.
    fn blocking<R: Send + 'static, F: FnOnce(&Chunks) -> R + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = R> + use<R, F> {
        let objects = self.clone();
        result_of(self.runtime.spawn_blocking(move || work(&objects.chunks)))
    }

    /// Does the same for work that stores a chunk.
    fn storing<R: Send + 'static, F: FnOnce(&Chunks) -> R + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = R> + use<R, F> {
        let objects = self.clone();
        result_of(self.runtime.spawn(async move {
            let _thread = objects.stores.acquire().await;
            objects.blocking(work).await
        }))
    }
}

async fn result_of<R>(task: JoinHandle<R>) -> R {
    match task.await.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The node is stopping.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Returns false while the node may lack manifests that it has had, or that its other ones depend on.
fn has_all_manifests(db: &Db) -> bool {
    db.cluster.is_ready() && db.may_reset_all() && !db.cluster.may_have_gaps()
}
