//! The hub: a server that merges and stores documents of any type.
//!
//! ```text
//! clients ---> session ---+                        +---> store: one transaction for all rooms
//!                         +---> room of a document +
//! other hubs -> peer -----+                        +---> outbox of each connection
//! ```
//!
//! Each open document has a task, its room. A room applies all frames that have arrived, waits until they
//! are stored, and only then sends and confirms them. No task waits for a socket of another connection.

mod connection;
mod disk;
mod mirror;
mod peer;
mod rate;
mod room;
mod session;
mod size;
mod store;
#[cfg(all(test, feature = "client"))]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use axum::extract::WebSocketUpgrade;
use axum::response::Response;
use axum::routing::MethodRouter;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Sink, Stream};
use rejoin::{Causal, Document};
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::timeout;

use self::connection::Connection;
pub use self::mirror::Mirror;
use self::rate::Rates;
use self::room::{Input, Mailbox};
use self::store::{Store, Summary};
use crate::protocol::{MAX_MESSAGE_BYTES, is_name};
use crate::runtime::lock;
use crate::{Access, Error};

/// The maximum number of short reads of the store at a time, and the time after which one counts as long.
const MAX_SHORT_READS: usize = 2;
const LONG_READ: Duration = Duration::from_millis(20);

/// A server for [clients](crate::Client): it merges their documents, stores them, and passes edits on.
///
/// It needs none of their types, and keeps no history of overwritten values. A document leaves memory some
/// time after its last client. Clones are handles to the same hub.
#[derive(Clone)]
pub struct Hub(Arc<Inner>);

/// The access of a token to a document, with the time at which it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Grant {
    access: Access,
    expires_at: Option<SystemTime>,
}

impl Access {
    /// Limits the access to a time. Then the hub closes the document with [`Expired`](crate::Refusal::Expired).
    pub fn until(self, expires_at: SystemTime) -> Grant {
        Grant { access: self, expires_at: Some(expires_at) }
    }
}

impl From<Access> for Grant {
    fn from(access: Access) -> Self {
        Grant { access, expires_at: None }
    }
}

/// The limits of a hub. Begin with [`Options::default()`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// The encoded size beyond which the edits of clients are refused. It is measured from time to time, so
    /// a document may exceed it by a sixteenth. A document whose nested maps take thousands of times its
    /// bytes in memory is refused too. Default: 8 MiB.
    pub max_document_bytes: u64,
    /// The maximum number of open documents on one connection. Default: 1,000.
    pub max_documents: usize,
    /// The bytes per second that the hub reads from one device, over all its connections. A faster one is
    /// slowed down, and so is one that takes more than a fifth of a core. If that lasts for five seconds, and
    /// for twice the bytes of the largest document, it is refused with [`TooFast`](crate::Refusal::TooFast).
    /// All devices with one token share four times this rate, and are only slowed down. Default: 4 MiB.
    pub max_bytes_per_second: u64,
    /// The maximum number of connections without a valid token. The oldest one is closed for a new
    /// one. Default: 4,096.
    pub max_strangers: usize,
    /// The time for which a document without clients stays in memory. Default: 30 seconds.
    pub linger: Duration,
    /// Lets writers bring the edits of other devices, which also lets them forge those. Turn it on for a
    /// while after restoring a backup, so that clients return what it lacks. Default: false.
    pub accept_foreign_edits: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            max_document_bytes: 8 << 20,
            max_documents: 1_000,
            max_bytes_per_second: 4 << 20,
            max_strangers: 4_096,
            linger: Duration::from_secs(30),
            accept_foreign_edits: false,
        }
    }
}

/// The figures of a hub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// The number of stored documents, without the deleted ones.
    pub documents: u64,
    /// A digest of the names and versions of all stored documents. It is equal on hubs that are in step.
    pub digest: u128,
    /// The number of documents in memory.
    pub open_documents: usize,
    /// The number of connected clients.
    pub clients: usize,
    /// The number of linked hubs.
    pub peers: usize,
    /// The number of those whose documents this hub is still fetching, since their link began.
    pub peers_ahead: usize,
    /// The bytes of all messages that were sent to linked hubs.
    pub peer_bytes: u64,
    /// The number of refusals.
    pub refusals: u64,
    /// The number of times that a linked hub had another state at the same version. A writer has then sent
    /// two hubs different edits under one event, and the log names the document.
    pub splits: u64,
}

type AccessFn = Box<dyn Fn(String, String) -> BoxFuture<'static, Option<Grant>> + Send + Sync>;

struct Inner {
    options: Options,
    access: AccessFn,
    runtime: Handle,
    store: Store,
    short_reads: Semaphore,
    rooms: Mutex<HashMap<Arc<str>, Arc<Mailbox>>>,
    /// The number of rooms that have clients.
    rooms_in_use: AtomicUsize,
    peers: Mutex<Vec<Arc<Connection>>>,
    mirror: OnceLock<Arc<dyn Mirror>>,
    rates: Rates,
    /// The latest connections of clients. One that has no valid token is closed when it drops out.
    newcomers: Mutex<VecDeque<Weak<Connection>>>,
    is_closed: watch::Sender<bool>,
    /// Ends the connections of the present clients.
    dismissed: Notify,
    clients: AtomicUsize,
    peer_bytes: AtomicU64,
    refusals: AtomicU64,
    splits: AtomicU64,
}

impl Hub {
    /// Opens or creates a hub in a directory. Its tasks run on the present runtime of tokio.
    ///
    /// `access` is called with a client's token and the name of a document, each time that one is opened.
    /// It returns an [`Access`], one [with an expiry](Access::until), or `None` to refuse.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the data is damaged, or open elsewhere; [`Error::Config`] outside of a runtime.
    pub fn open<F, G>(
        directory: impl AsRef<Path>,
        access: impl Fn(String, String) -> F + Send + Sync + 'static,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Option<G>> + Send + 'static,
        G: Into<Grant>,
    {
        Hub::open_with(Some(directory.as_ref()), Options::default(), access)
    }

    /// Opens a hub with other limits. Without a directory, it keeps its documents in memory only.
    ///
    /// # Errors
    ///
    /// As [`open`](Self::open).
    pub fn open_with<F, G>(
        directory: Option<&Path>,
        options: Options,
        access: impl Fn(String, String) -> F + Send + Sync + 'static,
    ) -> Result<Self, Error>
    where
        F: Future<Output = Option<G>> + Send + 'static,
        G: Into<Grant>,
    {
        let access = move |token, name| access(token, name).map(|grant| grant.map(G::into)).boxed();
        Hub::start(Store::open(directory)?, options, Box::new(access))
    }

    fn start(store: Store, options: Options, access: AccessFn) -> Result<Self, Error> {
        Ok(Hub(Arc::new(Inner {
            options,
            access,
            runtime: Handle::try_current().map_err(|_| Error::Config("a hub needs a runtime of tokio"))?,
            store,
            short_reads: Semaphore::new(MAX_SHORT_READS),
            rooms: Mutex::default(),
            rooms_in_use: AtomicUsize::new(0),
            peers: Mutex::default(),
            mirror: OnceLock::new(),
            rates: Rates::default(),
            newcomers: Mutex::default(),
            is_closed: watch::Sender::new(false),
            dismissed: Notify::new(),
            clients: AtomicUsize::new(0),
            peer_bytes: AtomicU64::new(0),
            refusals: AtomicU64::new(0),
            splits: AtomicU64::new(0),
        })))
    }

    /// Returns the route at which clients connect. Set `TCP_NODELAY` on the server's connections, as with
    /// `axum::serve::ListenerExt::tap_io`: otherwise an edit may wait for 40 ms.
    pub fn route<S: Clone + Send + Sync + 'static>(&self) -> MethodRouter<S> {
        let hub = self.clone();
        axum::routing::get(async move |upgrade: WebSocketUpgrade| hub.accept(upgrade))
    }

    /// Answers a client's request, for a handler with checks of its own.
    pub fn accept(&self, upgrade: WebSocketUpgrade) -> Response {
        let hub = self.0.clone();
        let upgrade = upgrade.read_buffer_size(4 << 10).write_buffer_size(16 << 10);
        // Each ping of a client adds a pong to this buffer, even if the client never reads.
        let upgrade = upgrade.max_write_buffer_size(128 << 10);
        let upgrade = upgrade.max_message_size(MAX_MESSAGE_BYTES).max_frame_size(MAX_MESSAGE_BYTES);
        upgrade.on_upgrade(move |socket| session::run(hub, socket))
    }

    /// Keeps all documents equal with those of another hub, until the connection ends. The other hub calls
    /// this too, and exactly one of the two passes `is_dialer`.
    ///
    /// The connection carries whole messages of up to 32 KiB, in order. The other hub can read and write
    /// everything, so authenticate it. Both send their catalogues once, some 45 bytes and the name for each
    /// document. Afterwards only documents that change or are in use cause traffic. Edits and presence also
    /// pass through a third hub.
    pub async fn link(
        &self,
        is_dialer: bool,
        incoming: impl Stream<Item = Vec<u8>> + Send,
        outgoing: impl Sink<Vec<u8>> + Send,
    ) {
        peer::run(&self.0, is_dialer, incoming, outgoing).await;
    }

    /// Returns the stored state of a document, or `None` if it is empty or deleted.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn read(&self, name: &str) -> Result<Option<Causal<Document>>, Error> {
        let name = name.to_owned();
        let state = self.0.read(move |store| store.load(&name)).await?.replica.into_state();
        Ok((!state.version().is_empty()).then_some(state))
    }

    /// Returns up to `limit` names that begin with `prefix` and come after `after`, in order.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn list(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<String>, Error> {
        let (prefix, after) = (prefix.to_owned(), after.to_owned());
        self.0.read(move |store| store.list(&prefix, &after, limit)).await
    }

    /// Deletes a document here and on all linked hubs. Its name stays marked, so no client and no hub with an
    /// older copy can bring it back.
    ///
    /// # Errors
    ///
    /// [`Error::Name`] and [`Error::Storage`].
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        if !is_name(name) {
            return Err(Error::Name);
        }
        let (done, result) = oneshot::channel();
        self.0.send(name, Input::Delete(done), None);
        result.await.unwrap_or(Err(Error::Stopped))
    }

    /// Writes all documents as they are stored at one moment. This blocks, and clients go on meanwhile.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`], also for an error of `out`.
    pub fn backup(&self, out: &mut dyn io::Write) -> Result<(), Error> {
        self.0.store.backup(out)
    }

    /// Creates the directory of a hub from a [backup](Self::backup), and reads nothing after its end.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the directory has documents already, or the backup is damaged. Nothing was
    /// restored then.
    pub fn restore(directory: impl AsRef<Path>, backup: &mut dyn io::Read) -> Result<(), Error> {
        let store = Store::open(Some(directory.as_ref()))?;
        let restored = store.restore(backup);
        store.close();
        restored
    }

    /// Reads all documents in the directory of a closed hub, and returns their number. Nothing is changed.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if the data is damaged, or open elsewhere.
    pub fn check(directory: impl AsRef<Path>) -> Result<u64, Error> {
        store::check(directory.as_ref())
    }

    /// Returns the figures of the hub.
    pub fn stats(&self) -> Stats {
        let hub = &self.0;
        let (open_documents, peers) = (lock(&hub.rooms).len(), hub.peers());
        let Summary { documents, digest } = hub.store.summary();
        Stats {
            documents,
            digest,
            open_documents,
            clients: hub.clients.load(Relaxed),
            peers: peers.len(),
            peers_ahead: peers.iter().filter(|peer| !peer.has_caught_up.load(Relaxed)).count(),
            peer_bytes: hub.peer_bytes.load(Relaxed),
            refusals: hub.refusals.load(Relaxed),
            splits: hub.splits.load(Relaxed),
        }
    }

    /// Ends the connections of all clients. They connect again, to another hub if they know one.
    pub fn disconnect_clients(&self) {
        self.0.dismissed.notify_waiters();
    }

    /// Ends all connections, and closes the directory. Confirmed edits are safe without this call, but the
    /// next start then checks the whole file.
    pub async fn close(&self) {
        self.0.is_closed.send_replace(true);
        lock(&self.0.rooms).values().for_each(|room| room.wake());
        let hub = self.0.clone();
        _ = self.0.runtime.spawn_blocking(move || hub.store.close()).await;
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hub").field(&self.stats()).finish()
    }
}

impl Inner {
    /// Passes an input to the room of a document, and starts the room if needed.
    fn send(self: &Arc<Self>, name: &str, input: Input, permit: Option<room::Permit>) -> Arc<Mailbox> {
        let mut rooms = lock(&self.rooms);
        let mailbox = rooms.get(name).cloned().unwrap_or_else(|| {
            let mailbox = Arc::new(Mailbox::new(name));
            rooms.insert(mailbox.name.clone(), mailbox.clone());
            self.runtime.spawn(room::run(self.clone(), mailbox.clone()));
            mailbox
        });
        // A room ends only while it holds the same lock, so it cannot miss this input.
        mailbox.push(input, permit);
        mailbox
    }

    fn peers(&self) -> Vec<Arc<Connection>> {
        lock(&self.peers).clone()
    }

    /// Uses the store on a thread that may block.
    async fn read<R: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&Store) -> Result<R, Error> + Send + 'static,
    ) -> Result<R, Error> {
        // Without turns, a client that opens many documents would start hundreds of threads, each with
        // a stack and a heap. A long read gives up its turn, so that it delays no other document.
        let (hub, turn) = (self.clone(), self.short_reads.acquire().await);
        let mut task = self.runtime.spawn_blocking(move || read(&hub.store));
        let result = timeout(LONG_READ, &mut task).await;
        drop(turn);
        if let Ok(result) = result { result } else { task.await }.map_err(Error::storage)?
    }

    async fn closed(&self) {
        _ = self.is_closed.subscribe().wait_for(|is_closed| *is_closed).await;
    }
}
