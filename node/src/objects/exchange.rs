//! The [calls](crate::peers::calls) between nodes about chunks. They have connections of their own, so a
//! large object delays neither keys nor failure detection.
//!
//! ```text
//! Get(id)            ->   the content, or nothing
//! Stage(put, ids)    ->   one byte once these chunks are on the disk. They stay until the next line
//! Confirm(version)   ->   one byte once the manifests of this version are on the disk
//! Version(put)       ->   the version of the manifests, or nothing while that put is running
//! Offer(address)          no reply: from now on, the other side calls
//! ```
//!
//! If a writer leaves after `Stage`, its manifest may still arrive by way of another node. So the chunks stay until this
//! node has caught up with the writer.
//!
//! A node with chunks keeps one offered connection open to each peer. So a peer that cannot connect to it, as
//! through a NAT, still gets them.

use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use rejoin::{Codec, Version};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::chunks::lock;
use super::{ChunkError, FETCHERS, Hold, Objects};
use crate::cluster::TICK;
use crate::config::Consistency;
use crate::db::Db;
use crate::db::request::{Operation, Request};
use crate::db::waits::Condition;
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::keyspace::objects::manifest::{CHUNK_BYTES, ChunkId};
use crate::peers::Peers;
use crate::peers::calls::Connection;
use crate::peers::strangers::Visitor;
use crate::storage::chunks::Buffer;
use crate::tls::Stream;

/// The name of the protocol.
pub(crate) const PROTOCOL: &str = "rejoin-chunks";

/// The timeout for each frame, and for an idle connection. A call ends earlier if its peer stops answering.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for opening a connection. Another peer may have the chunk.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time for which a peer waits for a manifest that it is to confirm, in milliseconds.
const MANIFEST_TIMEOUT: u64 = 10_000;
/// The time for which a node that cannot connect to a peer waits for its offer, and the pause after a failed offer.
const OFFER_PAUSE: Duration = Duration::from_secs(1);
/// The pause before each attempt to catch up with a writer that has left its staged chunks.
const CATCH_UP_PAUSE: Duration = Duration::from_secs(1);
/// The time for which a peer is asked last for chunks, after a call has failed.
const FAILURE_MEMORY: Duration = Duration::from_secs(300);
/// The longest time for which a node checks the chunks of one put. Clients give up after a minute.
const MAX_VERIFICATION: Duration = Duration::from_secs(20);
/// The maximum number of chunks that a node fetches at a time. If all shared a slow network, none would finish.
const MAX_FETCHES: usize = 16;
/// The maximum number of idle connections with one peer.
const MAX_IDLE_CONNECTIONS: usize = 16;

#[derive(Serialize, Deserialize)]
pub(super) enum Call {
    Get(ChunkId),
    Stage(Put, Vec<ChunkId>),
    /// The encoded version of the shard with the objects.
    Confirm(Vec<u8>),
    Offer(String),
    Version(Put),
}

/// A write that stages chunks: the address of its node, and a random number.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Put {
    writer: String,
    number: u64,
}

impl Call {
    /// Returns the reply; `None` if the connection has failed.
    pub(super) async fn send(&self, connection: &mut Connection) -> Option<Buffer> {
        connection.send_within(&postcard::to_vec(self).ok()?, TIMEOUT).await.ok()?;
        // The peer fetches the chunks meanwhile, with timeouts of its own.
        let max_wait = if matches!(self, Call::Stage(..)) { 60 * TIMEOUT } else { TIMEOUT };
        let mut reply = Buffer::with_capacity(if matches!(self, Call::Get(_)) { CHUNK_BYTES } else { 1 });
        connection.receive_within(&mut reply, max_wait).await.ok().map(|()| reply)
    }

    async fn receive(connection: &mut Connection) -> Option<Self> {
        let mut message = Vec::new();
        connection.receive_within(&mut message, TIMEOUT).await.ok()?;
        postcard::from_bytes(&message).ok()
    }
}

pub(super) struct Exchange {
    peers: Peers,
    /// The addresses of the connected nodes that answer.
    answering: watch::Sender<Vec<String>>,
    idle: Mutex<HashMap<String, Vec<Connection>>>,
    has_idle: Notify,
    failed_at: Mutex<HashMap<String, Instant>>,
    running: Mutex<HashSet<Put>>,
    /// A lock for each first byte of a hash, so that a reader and a fetcher do not fetch one chunk twice.
    fetching: [tokio::sync::Mutex<()>; 256],
    fetches: Semaphore,
}

impl Exchange {
    pub(super) fn new(peers: Peers) -> Self {
        let (answering, idle, has_idle, failed_at, running) = Default::default();
        Exchange {
            peers,
            answering,
            idle,
            has_idle,
            failed_at,
            running,
            fetching: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            fetches: Semaphore::new(MAX_FETCHES),
        }
    }

    /// Sets the peers that answer. Returns true if they have changed.
    pub(super) fn set_peers(&self, mut peers: Vec<String>) -> bool {
        lock(&self.idle).retain(|peer, _| peers.contains(peer));
        self.answering.send_if_modified(|known| {
            std::mem::swap(known, &mut peers);
            *known != peers
        })
    }

    pub(super) fn watch_peers(&self) -> watch::Receiver<Vec<String>> {
        self.answering.subscribe()
    }

    pub(super) fn has_failed_since(&self, time: Instant) -> bool {
        lock(&self.failed_at).values().any(|at| *at >= time)
    }

    pub(super) fn begin_put(&self) -> Put {
        let put = Put { writer: self.peers.name.to_string(), number: fastrand::u64(..) };
        lock(&self.running).insert(put.clone());
        put
    }

    pub(super) fn end_put(&self, put: &Put) {
        lock(&self.running).remove(put);
    }

    /// Runs `work` for as long as a peer answers.
    pub(super) async fn with<R>(&self, peer: &str, work: impl Future<Output = Option<R>>) -> Option<R> {
        let mut answering = self.answering.subscribe();
        tokio::select! {
            biased;
            () = async { _ = answering.wait_for(|peers| peers.iter().all(|other| other != peer)).await } => None,
            result = work => result,
        }
    }

    /// Makes a call on any connection with a peer. Returns that connection, and the reply.
    pub(super) async fn call(&self, peer: &str, call: &Call) -> Option<(Connection, Buffer)> {
        let open = async {
            let opened =
                timeout(CONNECT_TIMEOUT, self.peers.open_calls(&peer.parse().ok()?, PROTOCOL)).await.ok()?;
            if let Err(error) = &opened {
                let text = format!("node {peer} gives no chunks: {error}");
                sleep(OFFER_PAUSE).await;
                self.peers.log_once(text);
            }
            opened.ok()
        };
        let mut open = std::pin::pin!(open);
        loop {
            let (mut connection, is_new) = tokio::select! {
                biased;
                idle = self.take_idle(peer) => (idle, false),
                opened = &mut open => (opened?, true),
            };
            match call.send(&mut connection).await {
                Some(reply) => return Some((connection, reply)),
                None if is_new => return None,
                // The peer has closed the idle connection.
                None => {}
            }
        }
    }

    async fn take_idle(&self, peer: &str) -> Connection {
        loop {
            let added = self.has_idle.notified();
            let idle = lock(&self.idle).get_mut(peer).and_then(Vec::pop);
            match idle {
                Some(connection) => return connection,
                None => added.await,
            }
        }
    }

    pub(super) fn put_idle(&self, peer: &str, connection: Connection) {
        let mut idle = lock(&self.idle);
        let idle = idle.entry(peer.into()).or_default();
        idle.push(connection);
        idle.drain(..idle.len().saturating_sub(MAX_IDLE_CONNECTIONS));
        self.has_idle.notify_waiters();
    }

    /// Makes a single call. Returns `None` if it fails, or if the reply is empty.
    async fn ask(&self, peer: &str, call: &Call) -> Option<Buffer> {
        let Some((connection, reply)) = self.with(peer, self.call(peer, call)).await else {
            lock(&self.failed_at).insert(peer.into(), Instant::now());
            return None;
        };
        self.put_idle(peer, connection);
        Some(reply).filter(|reply| !reply.is_empty())
    }

    /// Returns the peers in the order in which they are asked for a chunk: first its writer, if that is known.
    fn sources(&self, writer: Option<&str>) -> Vec<String> {
        let (mut peers, mut failed_at) = (self.answering.borrow().clone(), lock(&self.failed_at));
        failed_at.retain(|_, at| at.elapsed() < FAILURE_MEMORY);
        fastrand::shuffle(&mut peers);
        peers.sort_by_key(|peer| (Some(&**peer) != writer, failed_at.contains_key(peer)));
        peers
    }

    /// Offers a connection to a peer. Returns it with the peer's first call.
    async fn offer(&self, peer: &str) -> Option<(Connection, Call)> {
        let mut connection =
            timeout(TIMEOUT, self.peers.open_calls(&peer.parse().ok()?, PROTOCOL)).await.ok()?.ok()?;
        let offer = postcard::to_vec(&Call::Offer(self.peers.name.to_string())).ok()?;
        connection.send_within(&offer, TIMEOUT).await.ok()?;
        let first = Call::receive(&mut connection).await?;
        Some((connection, first))
    }
}

/// A wait until this node has the events of a version.
struct Arrival(Version);

impl Operation for Arrival {
    fn would_reset(&self, _: &Db) -> bool {
        false
    }

    fn missing_context(&self, db: &Db, shards: &[usize]) -> Option<Condition> {
        let (version, shards) = (self.0.clone(), shards.to_vec());
        let has_arrived =
            move |db: &Db| shards.iter().all(|shard| db.keys.replica(*shard).version().covers(&version));
        (!has_arrived(db)).then(|| Box::new(has_arrived) as Condition)
    }

    fn keys(&self) -> Option<Vec<Blob>> {
        Some(Vec::new())
    }

    fn is_write(&self) -> bool {
        false
    }

    fn run(&mut self, _: &mut Db, _: &[usize]) -> bool {
        false
    }
}

impl Objects {
    /// Returns a chunk from the disk, or else from a peer.
    pub(crate) async fn read(&self, id: ChunkId) -> Result<Buffer, ChunkError> {
        let local = async || self.blocking(move |chunks| chunks.read(id)).await;
        match local().await {
            Some(content) => Ok(content),
            None => match self.fetch(id, None).await? {
                Some(content) => Ok(content),
                None => local().await.ok_or(ChunkError::Unavailable),
            },
        }
    }

    /// Fetches those of some chunks that are not on the disk, and fails unless all are there afterwards.
    pub(crate) async fn fetch_all(&self, hold: &Hold, writer: Option<&str>) -> Result<(), ChunkError> {
        let fetch = |id| async move {
            self.fetch(id, writer).await?;
            if self.chunks.is_stored(id) {
                return Ok(());
            }
            self.chunks.check_writable()?;
            Err(ChunkError::Unavailable)
        };
        stream::iter(0..hold.ids().len())
            .map(|at| fetch(hold.ids()[at]))
            .buffer_unordered(FETCHERS)
            .try_collect()
            .await
    }

    /// Reads some chunks, after which the damaged ones count as missing. Otherwise a new object could be confirmed
    /// with the damaged file of another one. `spent` is the time that this has taken for the same put.
    pub(crate) async fn verify(&self, hold: &Hold, spent: &mut Duration) {
        for &id in hold.ids() {
            if *spent < MAX_VERIFICATION {
                let begun = Instant::now();
                self.blocking(move |chunks| drop(chunks.read(id))).await;
                *spent += begun.elapsed();
            }
        }
    }

    /// Gets a chunk that is not stored, and tries to store it. Returns `None` if it is stored already.
    pub(super) async fn fetch(
        &self,
        id: ChunkId,
        writer: Option<&str>,
    ) -> Result<Option<Buffer>, ChunkError> {
        if self.chunks.is_stored(id) {
            return Ok(None);
        }
        let _fetching = self.exchange.fetching[usize::from(id.0[0])].lock().await;
        if self.chunks.is_stored(id) {
            return Ok(None);
        }
        let _room = self.exchange.fetches.acquire().await;
        let mut peers = self.exchange.sources(writer).into_iter();
        // The error that has made the chunk count as missing may have passed.
        let mut content = self.blocking(move |chunks| chunks.files.read(id).ok()).await;
        loop {
            if let Some(content) = content
                && let Some(content) = self.keep(id, content).await
            {
                return Ok(Some(content));
            }
            content = self.exchange.ask(&peers.next().ok_or(ChunkError::Unavailable)?, &Call::Get(id)).await;
        }
    }

    /// Stores and returns a content, if it has the right hash. A reader can use it even if the disk is full.
    async fn keep(&self, id: ChunkId, content: Buffer) -> Option<Buffer> {
        let keep = move |chunks: &super::Chunks| {
            (ChunkId::of(&content) == id).then(|| {
                _ = chunks
                    .store(id, &content)
                    .inspect_err(|error| warn!("a chunk cannot be stored: {error}"));
                content
            })
        };
        self.storing(keep).await
    }

    /// Keeps a connection on offer to each peer, once this node has chunks.
    pub(super) async fn keep_offering(self) {
        let mut answering = self.exchange.answering.subscribe();
        while self.chunks.counts().stored == 0 {
            sleep(TICK).await;
        }
        loop {
            let offers = answering.borrow_and_update().clone().into_iter().map(|peer| self.offer_to(peer));
            // The offers never end by themselves, but there may be none.
            tokio::select! {
                _ = answering.changed() => {}
                _ = async { (join_all(offers).await, std::future::pending::<()>().await) } => {}
            }
        }
    }

    async fn offer_to(&self, peer: String) {
        loop {
            match self.exchange.offer(&peer).await {
                Some((connection, first)) => {
                    _ = self.runtime.spawn(self.clone().serve(connection, Some(first)))
                }
                None => sleep(OFFER_PAUSE).await,
            }
        }
    }

    /// Serves a connection that another node has opened.
    pub(crate) async fn accept(&self, stream: impl Stream + 'static, visitor: &Visitor) {
        if let Ok(connection) = self.exchange.peers.accept_calls(stream).await {
            visitor.authenticate();
            // Encrypting the chunks would delay the links, which share the present thread.
            self.runtime.spawn(self.clone().serve(connection, None));
        }
    }

    async fn serve(self, connection: Connection, first: Option<Call>) {
        let mut staged = Vec::new();
        self.answer_calls(connection, first, &mut staged).await;
        if let Some((put, _)) = staged.first() {
            self.catch_up_with(put).await;
        }
    }

    /// Answers until the connection ends. `staged` has the unconfirmed chunks of a put.
    async fn answer_calls(
        &self,
        mut connection: Connection,
        mut first: Option<Call>,
        staged: &mut Vec<(Put, Hold)>,
    ) -> Option<()> {
        let (done, mut verification) = (|()| Buffer::from(vec![1]), Duration::ZERO);
        loop {
            let reply =
                match if first.is_some() { first.take() } else { Call::receive(&mut connection).await }? {
                    // This fetches nothing, or two nodes without the chunk would ask each other forever.
                    Call::Get(id) => {
                        let content = self.blocking(move |chunks| chunks.read(id)).await;
                        connection.send_within(&content.unwrap_or_default(), TIMEOUT).await.ok()?;
                        self.chunks.set_unsent(id, false);
                        continue;
                    }
                    Call::Stage(put, ids) => {
                        verification = if staged.is_empty() { Duration::ZERO } else { verification };
                        let hold = self.stage(&put.writer, ids, &mut verification).await;
                        hold.map(|hold| staged.push((put, hold))).map(done)
                    }
                    Call::Confirm(version) => {
                        self.await_stored(&version).await.map(|()| staged.clear()).map(done)
                    }
                    Call::Version(put) if lock(&self.exchange.running).contains(&put) => None,
                    Call::Version(_) => self.version().await.ok().map(Buffer::from),
                    Call::Offer(peer) => {
                        self.exchange.put_idle(&peer, connection);
                        return None;
                    }
                };
            connection.send_within(&reply.unwrap_or_default(), TIMEOUT).await.ok()?;
        }
    }

    /// Returns a hold once some chunks are on the disk.
    async fn stage(&self, writer: &str, ids: Vec<ChunkId>, verification: &mut Duration) -> Option<Hold> {
        let hold = self.hold(ids);
        self.verify(&hold, verification).await;
        self.fetch_all(&hold, Some(writer)).await.ok().map(|()| hold)
    }

    /// Returns the encoded version of the shard with the manifests.
    pub(super) async fn version(&self) -> Result<Vec<u8>, Error> {
        self.handle.run(|db| db.keys.replica(db.keys.sharding().of_objects()).version().encode()).await
    }

    /// Waits until this node has any manifest of a put, or until its writer is no member.
    async fn catch_up_with(&self, put: &Put) {
        loop {
            sleep(CATCH_UP_PAUSE).await;
            let name = put.writer.clone();
            let is_member = self.handle.run(move |db| db.cluster.members().values().any(|it| *it == name));
            if matches!(is_member.await, Ok(false) | Err(Error::Stopped)) {
                return;
            }
            if let Some(version) = self.exchange.ask(&put.writer, &Call::Version(put.clone())).await
                && self.await_stored(&version).await.is_some()
            {
                return;
            }
        }
    }

    /// Waits until the manifests of a version are on the disk.
    async fn await_stored(&self, version: &[u8]) -> Option<()> {
        let request =
            Request::new([self.handle.sharding.of_objects()][..].into(), Consistency::One, MANIFEST_TIMEOUT);
        self.handle.submit(request, Arrival(Version::decode(version).ok()?)).await.ok()?;
        timeout(TIMEOUT, self.handle.run_stored(|_| ())).await.ok()?.ok()
    }
}
