//! The hub for documents: a [`Hub`] with the limits of the options, which checks [tokens](token).
//!
//! Documents are apart from the keys. They have a database of their own in the data directory, and threads
//! of their own, so a large merge delays neither HTTP nor the event loop.

#[cfg_attr(not(feature = "nats"), allow(dead_code, reason = "no other engine uses these parts"))]
mod engine;
pub(crate) mod token;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use rejoin_net::protocol::is_name;
use rejoin_net::{Hub, Options};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;

use self::engine::Engine;
use self::token::AccessKey;
use crate::cluster::readiness::CatchUp;
use crate::config::{Durability, Origin, Serve};
use crate::error::Error;
use crate::storage::files::DOCUMENTS;
use crate::system::file_limit;

/// The name of the threads.
pub(crate) const THREAD: &str = "hub";
/// The maximum number of connected clients, if the limit on open files allows twice as many.
const MAX_CLIENTS: u64 = 100_000;
/// The maximum number of documents that are converted to JSON at a time. Each is loaded for that.
const MAX_READINGS: usize = 2;

/// The reason why the hub does not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error(
        "the documents in {} cannot be used: {}. If they are damaged, move that directory away: linked nodes, \
         or NATS, send them again",
        .0.display(),
        .1
    )]
    Storage(PathBuf, rejoin_net::Error),
    #[error("the system refuses the threads of the hub: {0}")]
    Threads(#[from] io::Error),
}

pub(crate) struct Documents {
    pub(crate) hub: Hub,
    /// The runtime for all work on documents.
    pub(crate) runtime: Handle,
    /// The owner of that runtime, until the drop.
    threads: Option<Runtime>,
    /// The link with the stream of the documents, with `--nats`.
    pub(crate) engine: Option<Arc<Engine>>,
    pub(crate) origins: Vec<Origin>,
    max_clients: usize,
    readings: Arc<Semaphore>,
    /// The number of the last [catch-up](Self::has_caught_up) that is complete, plus one.
    caught_up: AtomicU64,
}

impl Documents {
    /// Opens the documents in a node's data directory, which the node has locked.
    pub(crate) fn open(options: &Serve, key: AccessKey, data: &Path) -> Result<Self, OpenError> {
        let threads = Builder::new_multi_thread().thread_name(THREAD).enable_all().build()?;
        let (runtime, directory) = (threads.handle().clone(), data.join(DOCUMENTS));
        // The disk and the other connections need file descriptors too.
        let max_clients = MAX_CLIENTS.min(file_limit() / 2) as usize;
        let (engine, queues) = options.nats.is_some().then(Engine::new).unzip();
        let opened = {
            let engine = engine.clone();
            let _entered = runtime.enter();
            let directory = (options.durability != Durability::None).then_some(&*directory);
            Hub::open_with(directory, limits(options, max_clients), move |token, name| {
                let grant = key.check(&token, &name);
                let engine = engine.clone().filter(|_| grant.is_some());
                async move {
                    if let Some(engine) = engine {
                        Box::pin(engine.fetch(&name)).await;
                    }
                    grant
                }
            })
        };
        let opened = opened
            .and_then(|hub| engine.iter().try_for_each(|engine| hub.mirror_to(engine.clone())).map(|()| hub));
        let hub = match opened {
            Ok(hub) => hub,
            Err(error) => {
                threads.shutdown_background();
                return Err(OpenError::Storage(directory, error));
            }
        };
        let documents = Documents {
            hub,
            runtime,
            threads: Some(threads),
            engine,
            origins: options.hub_origins.clone(),
            max_clients,
            readings: Arc::new(Semaphore::new(MAX_READINGS)),
            caught_up: AtomicU64::new(0),
        };
        #[cfg(feature = "nats")]
        if let Some((engine, queues)) = documents.engine.clone().zip(queues) {
            engine::tasks::spawn(options, documents.hub.clone(), engine, queues)?;
        }
        #[cfg(not(feature = "nats"))]
        drop(queues);
        Ok(documents)
    }

    /// Fails if the node has not yet read all documents from NATS, so a list or a backup would lack some.
    pub(crate) async fn check_complete(&self) -> Result<(), Error> {
        match &self.engine {
            Some(engine) if !engine.has_all().await => Err(Error::Behind),
            _ => Ok(()),
        }
    }

    /// Returns true once the hub has had the documents of all linked ones after a catch-up of the keys.
    pub(crate) fn has_caught_up(&self, CatchUp { number, new_peers, .. }: CatchUp) -> bool {
        let stats = self.hub.stats();
        if stats.peers_ahead == 0 && stats.peers >= new_peers {
            self.caught_up.fetch_max(number + 1, Relaxed);
        }
        self.caught_up.load(Relaxed) > number
    }

    /// Returns true if no further client may connect.
    pub(crate) fn is_full(&self) -> bool {
        self.hub.stats().clients >= self.max_clients
    }

    /// Loads a document, and converts it on a thread that may block. Returns `None` if it is empty or
    /// deleted.
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        name: String,
        convert: impl FnOnce(&rejoin::Document) -> R + Send + 'static,
    ) -> Result<Option<R>, rejoin_net::Error> {
        if let Some(engine) = self.engine.as_ref().filter(|_| is_name(&name)) {
            engine.fetch(&name).await;
        }
        let (hub, turn) = (self.hub.clone(), self.readings.clone().acquire_owned().await);
        // The task keeps the turn even if the client leaves, since the work cannot be cancelled.
        let task = self.runtime.spawn(async move {
            let (_turn, state) = (turn, hub.read(&name).await?);
            Ok(tokio::task::block_in_place(|| state.map(|state| convert(&state))))
        });
        task.await.unwrap_or(Err(rejoin_net::Error::Stopped))
    }
}

impl Drop for Documents {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which a task of another runtime must not do.
        self.threads.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The memory that a connection without a valid token can take, and the number of those that any node allows.
const STRANGER_BYTES: u64 = 128 << 10;
const MIN_STRANGERS: u64 = 64;

fn limits(options: &Serve, max_clients: usize) -> Options {
    let mut limits = Options::default();
    limits.max_document_bytes = options.hub_document_size.unwrap_or(limits.max_document_bytes);
    limits.max_documents = options.hub_open_documents.unwrap_or(limits.max_documents);
    limits.max_bytes_per_second = options.hub_rate.unwrap_or(limits.max_bytes_per_second);
    // Otherwise strangers could take all places.
    limits.max_strangers = limits.max_strangers.min(max_clients / 2);
    // Or the memory, for which a cache would evict its keys.
    let affordable =
        options.memory.map_or(u64::MAX, |limit| (limit / 16 / STRANGER_BYTES).max(MIN_STRANGERS));
    limits.max_strangers = affordable.min(limits.max_strangers as u64) as usize;
    limits.linger = options.hub_linger.map_or(limits.linger, |seconds| Duration::from_secs(seconds.into()));
    limits.accept_foreign_edits = options.hub_accept_foreign_edits;
    limits
}
