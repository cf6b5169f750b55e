//! Connections with other nodes. Each begins as an HTTP request, and becomes a stream of frames. So
//! a node needs one port.
//!
//! ```text
//! node that connects                            node that accepts
//! GET /v1/link, Upgrade: rejoin-link   ->
//!                                      <-       101 Switching Protocols
//! SPAKE2, then Noise                  <->       SPAKE2, then Noise             only with a secret
//! version, shards, own address        <->       version, shards, own address
//! own id, fork                        <->       own id, fork
//! own term, term of the other         <->       own term, term of the other    see `cluster`
//! frames: length (4), content         <->       frames: length (4), content
//! ```
//!
//! A message that does not fit in a frame is a series of them, of which only the last one is not full.
//!
//! With a secret, both sides prove that they know it, and everything is encrypted (Noise,
//! `NNpsk0`). The secret may be the password of the clients, which may be weak. So the key for Noise
//! comes from SPAKE2, which allows one guess for each connection and none offline. Without a secret,
//! only nodes on the same machine can connect. If the address of a node begins with `https://`, all
//! of this happens inside TLS.
//!
//! Nodes with documents have a second connection for their [hubs], and more for the [calls] of Raft and
//! about chunks.

pub(crate) mod calls;
pub(crate) mod hubs;
#[cfg_attr(not(feature = "nats"), allow(dead_code, reason = "no other engine uses these parts"))]
pub(crate) mod jetstream;
pub(crate) mod strangers;

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rejoin::{Codec, Version};
use snow::{Builder, StatelessTransportState};
use spake2::{Ed25519Group, Identity, Password, Spake2};
use tokio::io::{
    AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadHalf, WriteHalf,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use crate::cluster::TICK;
use crate::cluster::membership::{Handshake, MemberState, Refusal, Term};
use crate::cluster::quorum::{Consistency, Wanted};
use crate::cluster::replication::MAX_FRAMES;
use crate::config::{Address, InvalidValue, Sharding};
use crate::db::Db;
use crate::db::handle::{Class, Handle, Message};
use crate::db::waits::Wake;
use crate::documents::Documents;
use crate::keyspace::members::{Fork, NodeId};
use crate::peers::hubs::Callers;
use crate::peers::strangers::Visitor;
use crate::tls::{Stream, Tls};

/// The path, and the name of the protocol.
pub(crate) const PATH: &str = "/v1/link";
pub(crate) const PROTOCOL: &str = "rejoin-link";
/// The status line with which a port for TLS answers plain HTTP.
pub(crate) const NEEDS_TLS: &str = "400 HTTPS Only";

/// The version of the frames. It changes whenever older nodes could not read them any more.
const VERSION: u8 = 18;
const NOISE: &str = "Noise_NNpsk0_25519_ChaChaPoly_BLAKE2s";

/// The first byte from a node with a secret. Any other node begins with its version.
const HAS_SECRET: u8 = 0;

/// The largest frame that Noise allows, in bytes. Frames of links have at most 16 KiB.
const MAX_FRAME_BYTES: usize = 65_535;
/// The content of a full frame. Encryption appends 16 bytes.
const FULL_BYTES: usize = MAX_FRAME_BYTES - 16;
/// The largest message: the largest entry of Raft's log, after some smaller ones.
const MAX_MESSAGE_BYTES: usize = 96 << 20;
/// The number of bytes that are read or written with one system call.
const BUFFER_BYTES: usize = 64 << 10;
/// The largest frame before the other side has proved that it knows the secret.
const MAX_HANDSHAKE_BYTES: usize = 512;
/// The timeout for the handshake, and for writing a frame.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which a connection that brings nothing is given up. An idle node sends a frame for
/// each shard every 5 seconds. Without this, a network that drops all packets, or a node that hangs,
/// would pass for connected.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time during which the same error is printed only once.
const LOG_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of errors that are printed during that time.
const MAX_LOGGED_ERRORS: usize = 1_000;

/// The reason why there is no connection with a node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("it does not answer")]
    Timeout,
    #[error("it speaks TLS: write its address as https://")]
    NeedsTls,
    #[error("it has --nats and no addresses of nodes, so it takes no links")]
    Unlinked,
    #[error("it has no --access-key, so it gets no documents")]
    NoHub,
    #[error("the program that answers there is not a node, or refuses connections from nodes")]
    NoNode,
    #[error("the connection has ended during the handshake")]
    Ended,
    #[error("the other side speaks another protocol")]
    OtherProtocol,
    #[error("it does not know the secret: compare --secret of both, or else --password")]
    WrongSecret,
    #[error("it has a --secret or --password, and this node has neither")]
    HasSecret,
    #[error("it has neither --secret nor --password, and this node has one")]
    NoSecret,
    #[error("it runs another version of rejoin: upgrade all nodes")]
    OtherVersion,
    #[error(
        "it has {theirs} shards, and this node has {ours}: start the newer node with an empty directory, and with \
         the --shards of the other"
    )]
    OtherSharding { theirs: u8, ours: Sharding },
    #[error("its address is invalid")]
    Address(#[from] InvalidValue),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error(transparent)]
    Noise(#[from] snow::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Connects to other nodes, and accepts their connections.
#[derive(Clone)]
pub(crate) struct Peers {
    pub(crate) handle: Handle,
    pub(crate) id: NodeId,
    /// The address of this node.
    pub(crate) name: Address,
    pub(crate) secret: Option<Arc<[u8]>>,
    pub(crate) tls: Arc<Tls>,
    pub(crate) documents: Option<Arc<Documents>>,
    pub(crate) callers: Callers,
    /// The errors that were printed lately, with their times.
    pub(crate) logged: Arc<Mutex<HashMap<String, Instant>>>,
    /// The number of bytes that were sent to other nodes.
    pub(crate) sent: Arc<AtomicU64>,
}

impl Peers {
    /// Connects to the other nodes whenever their breakers allow it. Without `discovers`, these are
    /// only the nodes in the options.
    pub(crate) async fn keep_connected(self, discovers: bool) {
        let (handle, mut attempts) = (self.handle.of(Class::Peers), JoinSet::new());
        let poll = move |db: &mut Db| (db.cluster.poll_attempts(discovers), db.node.attempt_due.clone());
        while let Ok((due, next)) = handle.run(poll).await {
            for address in due {
                attempts.spawn(self.clone().attempt(address));
            }
            while attempts.try_join_next().is_some() {}
            next.notified().await;
        }
    }

    /// Sends the clients of the hub to other nodes while this one is retired. Their edits would not
    /// spread from here.
    pub(crate) async fn dismiss_clients(self) {
        let (Some(documents), handle) = (self.documents, self.handle.of(Class::Peers)) else { return };
        while let Ok(state) = handle.run(|db| db.cluster.member_state()).await {
            if state == MemberState::Retired {
                documents.hub.disconnect_clients();
            }
            sleep(TICK * 5).await;
        }
    }

    /// Lets this node take writes after it was admitted again, once it has everything that a quorum
    /// has. An earlier deletion could name some of the increments that were combined in its absence.
    pub(crate) async fn catch_up(self) {
        let handle = self.handle.of(Class::Peers);
        let is_returning = |db: &mut Db| db.cluster.member_state() == MemberState::Returning;
        while let Ok(is_behind) = handle.run(is_returning).await {
            let read_quorum = |db: &mut Db, ticket| {
                let shards = db.keys.sharding().all().map(|shard| (shard, Version::new())).collect();
                db.ask(ticket, shards, Wanted::Level(Consistency::Quorum), 60_000);
            };
            if is_behind
                && let Ok(Wake::Quorum(outcome)) = handle.wait(read_quorum).await
                && outcome.shortfall.is_none()
            {
                // The node may have been retired again in the meantime.
                let finish = move |db: &mut Db| {
                    is_returning(db).then(|| {
                        db.cluster.set_member_state(&mut db.keys, db.cluster.id(), MemberState::Member)
                    })
                };
                handle.spawn(finish).await;
            }
            sleep(TICK * 5).await;
        }
    }

    /// Connects to a node, and notifies its breaker when that has failed or ended.
    async fn attempt(self, address: String) {
        let result = async { self.connect(&address.parse()?).await }.await;
        let end = move |db: &mut Db| db.cluster.handle_attempt_end(&address).then_some(address);
        if let (Ok(Some(address)), Err(error)) = (self.handle.of(Class::Peers).run(end).await, result) {
            self.log_once(format!("node {address}: {error}"));
        }
    }

    /// Connects to a node, and transfers frames until the connection ends.
    pub(crate) async fn connect(&self, peer: &Address) -> Result<(), PeerError> {
        match timeout(TIMEOUT, self.call(peer, PROTOCOL)).await.map_err(|_| PeerError::Timeout)? {
            Ok(stream) => self.serve(stream, None, &mut peer.to_string()).await,
            // The node does not run. That is usual while a cluster starts, so nothing is printed.
            Err(PeerError::Io(error))
                if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset) =>
            {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Returns true if the program at an address is a node that knows the secret.
    pub(crate) async fn is_authentic(&self, peer: &Address) -> bool {
        let handshake = async {
            let (mut reader, mut writer) = tokio::io::split(self.call(peer, PROTOCOL).await.ok()?);
            let keys = self.authenticate(&mut reader, &mut writer, false).await.ok()?;
            // An empty greeting tells the other side that no link was wanted.
            Half::new(writer, keys.clone()).write(&[]).await.ok()?;
            Half::new(reader, keys).read().await.ok()
        };
        matches!(timeout(TIMEOUT, handshake).await, Ok(Some(_)))
    }

    /// Opens a connection to a node, and asks for the upgrade.
    async fn call(&self, peer: &Address, protocol: &str) -> Result<BufReader<Box<dyn Stream>>, PeerError> {
        let mut stream = BufReader::new(self.tls.connect(peer).await?);
        let request = format!(
            "GET {PATH} HTTP/1.1\r\nHost: {}:{}\r\nConnection: upgrade\r\nUpgrade: {protocol}\r\n\r\n",
            peer.host, peer.port
        );
        stream.write_all(request.as_bytes()).await?;
        let (mut line, mut is_welcome) = (String::new(), None);
        // The other program may be anything. An answer with a longer head than this is not from a
        // node.
        for _ in 0..100 {
            line.clear();
            let mut head = (&mut stream).take(1_000);
            if head.read_line(&mut line).await? == 0 {
                break;
            }
            if is_welcome.is_none() && line.contains(NEEDS_TLS) {
                return Err(PeerError::NeedsTls);
            }
            if is_welcome.is_none() && line.contains(" 409 ") {
                return Err(PeerError::Unlinked);
            }
            if is_welcome.is_none() && protocol == hubs::PROTOCOL && line.contains(" 404 ") {
                return Err(PeerError::NoHub);
            }
            let is_first = *is_welcome.get_or_insert_with(|| line.contains(" 101 "));
            if line == "\r\n" && is_first {
                return Ok(stream);
            }
        }
        Err(PeerError::NoNode)
    }

    /// Serves a connection that another node has opened.
    pub(crate) async fn accept(&self, stream: impl AsyncRead + AsyncWrite, visitor: &Visitor) {
        let mut name = "of unknown address".to_owned();
        if let Err(error) = self.serve(stream, Some(visitor), &mut name).await {
            self.log_once(format!("node {name}: {error}"));
        }
    }

    /// Logs why there is no connection, unless the same line was printed lately.
    pub(crate) fn log_once(&self, text: String) {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        if logged.len() >= MAX_LOGGED_ERRORS {
            return;
        }
        logged.entry(text).or_insert_with_key(|text| {
            warn!("{text}");
            Instant::now()
        });
    }

    /// Performs the handshake, and transfers frames until the connection ends. Only an incoming
    /// connection has a visitor.
    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite,
        visitor: Option<&Visitor>,
        name: &mut String,
    ) -> Result<(), PeerError> {
        let is_incoming = visitor.is_some();
        let (mut reader, mut writer) = tokio::io::split(stream);
        let greet = async {
            let channel = self.authenticate(&mut reader, &mut writer, is_incoming).await?;
            visitor.into_iter().for_each(Visitor::authenticate);
            let reader = BufReader::with_capacity(BUFFER_BYTES, reader);
            let (mut input, mut output) = (Half::new(reader, channel.clone()), Half::new(writer, channel));
            // Both sides send first and read afterwards, so neither waits for the other.
            let hello =
                [&[VERSION, self.handle.sharding.count() as u8], format!("{}/", self.name).as_bytes()]
                    .concat();
            output.write(&hello).await.map_err(|_| PeerError::Ended)?;
            let theirs = input.read().await.map_err(|_| PeerError::Ended)?;
            Ok::<_, PeerError>((input, output, theirs))
        };
        let (mut input, mut output, hello) =
            timeout(TIMEOUT, greet).await.map_err(|_| PeerError::Timeout)??;
        let [version, shards, theirs @ ..] = &hello[..] else {
            let is_check = is_incoming && hello.is_empty();
            return if is_check { Ok(()) } else { Err(PeerError::OtherProtocol) };
        };
        if *version == HAS_SECRET {
            return Err(PeerError::HasSecret);
        }
        if *version != VERSION {
            return Err(PeerError::OtherVersion);
        }
        let ours = self.handle.sharding;
        if usize::from(*shards) != ours.count() {
            return Err(PeerError::OtherSharding { theirs: *shards, ours });
        }
        let address: Address = String::from_utf8_lossy(theirs).parse()?;
        let called = std::mem::replace(name, address.to_string());
        let (handle, known) = (self.handle.of(Class::Peers), name.clone());
        let introduced = timeout(TIMEOUT, self.introduce(known, is_incoming, &mut input, &mut output)).await;
        // The node has passed the handshake, so it is stopping or hangs.
        let Ok(Some(introduced)) = introduced else { return Ok(()) };
        let peer = introduced?;
        let id = peer.id;
        match (id == self.id, address == self.name) {
            (true, false) => return Err(Refusal::SameIdentity("this node".into()).into()),
            (false, true) => {
                return Err(PeerError::Refused(Refusal::SameAddress("this node")));
            }
            _ => {}
        }
        let (frames, mut waiting) = mpsc::channel::<Vec<u8>>(MAX_FRAMES);
        // The options may name this node itself, by another address.
        let connected = if id == self.id { None } else { handle.connected(peer, frames).await? };
        let hubs = self.link_hubs(id, called.parse().ok().filter(|_| !is_incoming));
        // This comes after the connection, so that the node counts at every moment.
        if !is_incoming && called != *name {
            _ = handle.run(move |db| db.cluster.found_alias(&mut db.keys, &called, id)).await;
        }
        let Some((connection, handle)) = connected else { return Ok(()) };
        info!(peer = %name, %id, "peer connected");
        let read = async {
            loop {
                let mut frame = Vec::new();
                match input.read_message(&mut frame, IDLE_TIMEOUT).await {
                    Ok(()) if frame.is_empty() => {}
                    Ok(()) => handle.send(Message::Frame { connection, frame }).await,
                    Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                        return "the other side has closed the connection".into();
                    }
                    Err(error) if error.kind() == ErrorKind::TimedOut => {
                        return format!("it has sent nothing for {IDLE_TIMEOUT:?}");
                    }
                    Err(error) => return error.to_string(),
                }
            }
        };
        // The event loop closes a connection by dropping the sender, which ends this loop.
        let write = async {
            // Encoding a large shard blocks the event loop. Empty frames keep the connection meanwhile, or
            // each attempt would end before the shard is sent.
            let mut was_full = false;
            while let Some(frame) =
                timeout(IDLE_TIMEOUT / 2, waiting.recv()).await.unwrap_or(Some(Vec::new()))
            {
                let more = std::iter::from_fn(|| {
                    was_full |= waiting.len() >= MAX_FRAMES / 2;
                    waiting.try_recv().ok()
                });
                // A node that no longer reads must not occupy memory here.
                match timeout(TIMEOUT, output.write_some(&frame, more)).await {
                    Ok(Ok(len)) => self.sent.fetch_add(len as u64, Relaxed),
                    Ok(Err(error)) => return error.to_string(),
                    Err(_) => return format!("it has read nothing for {TIMEOUT:?}"),
                };
                // The event loop waits for room only after it has filled the queue.
                if waiting.is_empty() && std::mem::take(&mut was_full) {
                    handle.send(Message::Written).await;
                }
            }
            "this node has closed the connection".into()
        };
        let reason: String = tokio::select! {
            reason = read => reason,
            reason = write => reason,
            never = hubs => match never {},
        };
        warn!(peer = %name, %id, "peer disconnected: {reason}");
        handle.send(Message::Closed { connection }).await;
        Ok(())
    }

    /// Exchanges ids, forks and terms with the node that has an address.
    async fn introduce(
        &self,
        name: String,
        is_incoming: bool,
        input: &mut Half<impl AsyncRead + Unpin>,
        output: &mut Half<impl AsyncWrite + Unpin>,
    ) -> Option<Result<Handshake, Refusal>> {
        let (handle, address) = (self.handle.of(Class::Peers), name.clone());
        let own = handle.run(|db| db.cluster.identity().clone()).await.ok()?;
        output.write(&(self.id, own.original, own.fork.clone()).encode()).await.ok()?;
        let (id, original, fork) =
            <(NodeId, Option<NodeId>, Option<Fork>)>::decode(&input.read().await.ok()?).ok()?;
        let common = own.fork.or_else(|| fork.clone());
        let terms = move |db: &mut Db| {
            db.cluster.check_fork(&db.keys, fork).ok()?;
            db.cluster.check_newcomer(&mut db.keys, id, original, &address);
            Some((db.keys.term(db.cluster.id()).0, db.keys.term(id).0))
        };
        // A node that refuses the other one's store sends no terms.
        let sent = handle.run(terms).await.ok()?;
        output.write(&sent.encode()).await.ok()?;
        let received = <Option<(u32, u32)>>::decode(&input.read().await.ok()?).ok()?;
        let Some((theirs, ours)) = sent.and(received) else { return Some(Err(Refusal::OtherStore)) };
        Some(Ok(Handshake { id, terms: [Term(theirs), Term(ours)], fork: common, name, is_incoming }))
    }

    async fn secure<S: Stream>(&self, stream: S, is_incoming: bool) -> Result<Halves<S>, PeerError> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let keys = self.authenticate(&mut reader, &mut writer, is_incoming).await?;
        Ok((Half::new(reader, keys.clone()), Half::new(writer, keys)))
    }

    /// Authenticates both sides, if there is a secret. Returns the keys of the connection.
    async fn authenticate(
        &self,
        reader: &mut (impl AsyncRead + Unpin),
        writer: &mut (impl AsyncWrite + Unpin),
        is_incoming: bool,
    ) -> Result<Option<Arc<StatelessTransportState>>, PeerError> {
        let Some(secret) = &self.secret else { return Ok(None) };
        let (password, protocol) = (Password::new(secret), Identity::new(PROTOCOL.as_bytes()));
        let start = if is_incoming { Spake2::<Ed25519Group>::start_b } else { Spake2::start_a };
        let (exchange, ours) = start(&password, &protocol, &protocol);
        write_frame(writer, &[&[HAS_SECRET], &ours[..]].concat()).await.map_err(|_| PeerError::Ended)?;
        let theirs = read_frame(reader, MAX_HANDSHAKE_BYTES).await.map_err(|_| PeerError::Ended)?;
        let [HAS_SECRET, theirs @ ..] = &theirs[..] else {
            return Err(PeerError::NoSecret);
        };
        // Different secrets give different keys, which only Noise notices.
        let key = exchange.finish(theirs).ok().and_then(|key| <[u8; 32]>::try_from(key).ok());
        let key = key.ok_or(PeerError::WrongSecret)?;
        let builder = NOISE.parse().map(Builder::new).and_then(|builder| builder.psk(0, &key))?;
        let mut noise = if is_incoming { builder.build_responder() } else { builder.build_initiator() }?;
        let mut buffer = [0; MAX_HANDSHAKE_BYTES];
        // The pattern `NN` has two messages, the first one from the node that has connected.
        for is_reading in [is_incoming, !is_incoming] {
            if is_reading {
                let message = read_frame(reader, MAX_HANDSHAKE_BYTES).await.map_err(|_| PeerError::Ended)?;
                if noise.read_message(&message, &mut buffer).is_err() {
                    // An empty frame lets the other side tell a refusal from a cut connection.
                    _ = write_frame(writer, &[]).await;
                    return Err(PeerError::WrongSecret);
                }
            } else {
                let len = noise.write_message(&[], &mut buffer)?;
                write_frame(writer, &buffer[..len]).await.map_err(|_| PeerError::Ended)?;
            }
        }
        Ok(Some(Arc::new(noise.into_stateless_transport_mode()?)))
    }
}

async fn read_frame(reader: &mut (impl AsyncRead + Unpin), max_bytes: usize) -> io::Result<Vec<u8>> {
    let len = reader.read_u32_le().await? as usize;
    if len > max_bytes {
        return Err(io::ErrorKind::InvalidData.into());
    }
    // Unlike `read_exact`, this need not fill the buffer with zeros first.
    let (mut frame, mut rest) = (Vec::with_capacity(len), reader.take(len as u64));
    while frame.len() < len {
        if rest.read_buf(&mut frame).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame)
}

/// Writes a frame in plain text.
async fn write_frame(writer: &mut (impl AsyncWrite + Unpin), frame: &[u8]) -> io::Result<usize> {
    Half::new(writer, None).write(frame).await
}

/// Returns the contents of the frames of a message.
fn pieces(message: &[u8]) -> impl Iterator<Item = &[u8]> {
    (0..=message.len())
        .step_by(FULL_BYTES)
        .map(|start| &message[start..message.len().min(start + FULL_BYTES)])
}

type Halves<S> = (Half<ReadHalf<S>>, Half<WriteHalf<S>>);

/// One direction of a connection.
struct Half<S> {
    stream: S,
    keys: Option<Arc<StatelessTransportState>>,
    /// The number of frames so far. Noise uses it as the nonce, so a frame that is repeated or
    /// missing is noticed.
    count: u64,
}

impl<S> Half<S> {
    fn new(stream: S, keys: Option<Arc<StatelessTransportState>>) -> Self {
        Half { stream, keys, count: 0 }
    }
}

impl<S: AsyncRead + Unpin> Half<S> {
    async fn read(&mut self) -> io::Result<Vec<u8>> {
        let frame = read_frame(&mut self.stream, MAX_FRAME_BYTES).await?;
        let Some(keys) = &self.keys else { return Ok(frame) };
        let mut text = vec![0; frame.len()];
        let len = keys.read_message(self.count, &frame, &mut text).map_err(io::Error::other)?;
        self.count += 1;
        text.truncate(len);
        Ok(text)
    }

    /// Appends the frames of the next message, with a timeout for each.
    async fn read_message(&mut self, message: &mut Vec<u8>, max_wait: Duration) -> io::Result<()> {
        while !self.read_piece(message, max_wait).await? {}
        Ok(())
    }

    /// Appends the next frame to a message. Returns true if it was the last one.
    async fn read_piece(&mut self, message: &mut Vec<u8>, max_wait: Duration) -> io::Result<bool> {
        if message.len() >= MAX_MESSAGE_BYTES {
            return Err(ErrorKind::InvalidData.into());
        }
        let frame = timeout(max_wait, self.read()).await??;
        let is_last = frame.len() < FULL_BYTES;
        if message.capacity() == 0 {
            *message = frame
        } else {
            message.extend_from_slice(&frame)
        }
        Ok(is_last)
    }
}

impl<S: AsyncWrite + Unpin> Half<S> {
    async fn write(&mut self, frame: &[u8]) -> io::Result<usize> {
        let mut bytes = Vec::new();
        self.append(frame, &mut bytes)?;
        self.flush(&bytes).await
    }

    /// Writes a message, and as many more as fill a buffer, in one call. Returns the number of bytes.
    async fn write_some(&mut self, first: &[u8], more: impl Iterator<Item = Vec<u8>>) -> io::Result<usize> {
        let mut bytes = Vec::new();
        pieces(first).try_for_each(|frame| self.append(frame, &mut bytes))?;
        for message in more {
            // A buffer that doubles would copy the frames again.
            bytes.reserve(if message.len() > 1_024 {
                (2 * BUFFER_BYTES).saturating_sub(bytes.len())
            } else {
                0
            });
            pieces(&message).try_for_each(|frame| self.append(frame, &mut bytes))?;
            if bytes.len() >= BUFFER_BYTES {
                break;
            }
        }
        self.flush(&bytes).await
    }

    async fn flush(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await?;
        Ok(bytes.len())
    }

    /// Appends a frame with its length.
    fn append(&mut self, frame: &[u8], bytes: &mut Vec<u8>) -> io::Result<()> {
        // Encryption appends a tag of 16 bytes.
        let len = frame.len() + if self.keys.is_some() { 16 } else { 0 };
        bytes.reserve(4 + len);
        bytes.extend(u32::try_from(len).unwrap_or(u32::MAX).to_le_bytes());
        if let Some(keys) = &self.keys {
            let at = bytes.len();
            bytes.resize(at + len, 0);
            keys.write_message(self.count, frame, &mut bytes[at..]).map_err(io::Error::other)?;
            self.count += 1;
        } else {
            rejoin::codec::append(bytes, frame);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A version of 3,500 writers fills a frame, and each restart of a node may add one.
    #[tokio::test]
    async fn a_link_carries_messages_of_any_length() {
        let messages = [1, FULL_BYTES - 1, FULL_BYTES, 0, 3 * FULL_BYTES + 1].map(|len| vec![7; len]);
        let (mut output, mut unsent) = (Half::new(Vec::new(), None), messages.clone().into_iter());
        while let Some(first) = unsent.next() {
            output.write_some(&first, &mut unsent).await.unwrap();
        }
        let mut input = Half::new(&output.stream[..], None);
        for message in messages {
            let mut read = Vec::new();
            input.read_message(&mut read, TIMEOUT).await.unwrap();
            assert!(read == message);
        }
    }
}
