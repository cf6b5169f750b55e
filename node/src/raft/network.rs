//! Calls between the nodes of a group. They have [connections of their own](crate::peers::calls), so they
//! never wait behind a repair of the eventual keys.
//!
//! Each call names the group and the id that it is meant for. A node refuses those of another group, and
//! those for a node that had its address before. It joins a group with the first call for its id.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::VoteOf;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::machine::{self, Snapshot};
use super::{Group, HEARTBEAT, Member, RESTART_PAUSE, Types, blocking, lock};
use crate::db::handle::Class;
use crate::db::proposal::{Request, decode, encode};
use crate::keyspace::entry::Blob;
use crate::peers::Peers;
use crate::peers::calls::Connection;
use crate::peers::strangers::Visitor;
use crate::storage::strong::NewFile;
use crate::tls::Stream;

/// The timeout of each step of a call, and the least bytes per second at which the other node works on it.
const TIMEOUT: Duration = Duration::from_secs(3);
const MIN_RATE: u64 = 1 << 20;
/// The time for which an idle connection is used again. The other side closes it after twice as long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of calls to one address at a time.
const MAX_CALLS: usize = 32;
const CHUNK_BYTES: u64 = 1 << 20;

/// The id of a group, and that of a node in it.
pub(super) type Target = [u64; 2];

#[derive(Serialize, Deserialize)]
pub(super) enum Call {
    /// Asks any node for its ids. With a group, it reserves the node for that one for a moment.
    Hello {
        claim: Option<u64>,
    },
    Append(AppendEntriesRequest<Types>),
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    /// A part of a snapshot. All parts and `Install` take one connection.
    Chunk(Blob),
    Install(VoteOf<Types>),
    Forward {
        epoch: u64,
        batch: [u64; 2],
        requests: Vec<Request>,
    },
    TransferLeader(TransferLeaderRequest<Types>),
}

#[derive(Serialize, Deserialize)]
pub(super) enum Reply {
    Hello(Hello),
    Appended(StreamAppendResult<Types>),
    Voted(VoteResponse<Types>),
    Received(bool),
    Installed(SnapshotResponse<Types>),
    Transferred(TransferLeaderResponse<Types>),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) id: u64,
    pub(super) member: Member,
    pub(super) group: Option<u64>,
    /// True if another node is founding a group with this one.
    pub(super) is_claimed: bool,
    /// True if the node has the keys of a backup, and waits to found their group.
    pub(super) is_restored: bool,
}

#[derive(Clone)]
pub(super) struct Network {
    peers: Peers,
    pools: Arc<Mutex<HashMap<String, Arc<Pool>>>>,
    /// The addresses at which ids have answered lately. Raft may know older ones.
    found: Arc<Mutex<HashMap<u64, String>>>,
    /// Asks for a new snapshot.
    pub(super) damaged_snapshot: Arc<Notify>,
    /// The addresses that a demo has cut off.
    cuts: Arc<Mutex<Vec<String>>>,
}

/// The connections to one address.
struct Pool {
    idle: Mutex<Vec<(Connection, Instant)>>,
    calls: Arc<Semaphore>,
}

impl Network {
    pub(super) fn new(peers: Peers) -> Self {
        let (pools, found, damaged_snapshot, cuts) = Default::default();
        Network { peers, pools, found, damaged_snapshot, cuts }
    }

    pub(super) fn set_addresses(&self, running: &BTreeMap<u64, Member>) {
        *lock(&self.found) = running.iter().map(|(id, member)| (*id, member.address.clone())).collect();
    }

    fn address_of(&self, id: u64, known: &str) -> String {
        lock(&self.found).get(&id).map_or(known, String::as_str).into()
    }

    pub(super) fn of(&self, group: u64) -> Client {
        Client { network: self.clone(), target: [group, 0], address: String::new(), is_heartbeat: false }
    }

    #[cfg(feature = "demo")]
    pub(super) fn cut(&self, addresses: Vec<String>) {
        *lock(&self.cuts) = addresses;
    }

    /// Makes a call, which may be repeated without harm. It continues if its caller gives up, so even a
    /// handshake that outlasts a heartbeat leaves a connection for the next one.
    pub(super) async fn call(&self, address: &str, target: Target, call: &Call) -> io::Result<Reply> {
        let address = self.address_of(target[1], address);
        let new = || Arc::new(Pool { idle: Mutex::default(), calls: Arc::new(Semaphore::new(MAX_CALLS)) });
        let pool = lock(&self.pools).entry(address.clone()).or_insert_with(new).clone();
        let permit = pool.calls.clone().try_acquire_owned().map_err(io::Error::other)?;
        let (network, message) = (self.clone(), encode(&(target, call)));
        let work = async move {
            let (_permit, idle) = (permit, lock(&pool.idle).pop());
            if let Some((mut connection, _)) = idle.filter(|(_, since)| since.elapsed() < IDLE_TIMEOUT) {
                if let Ok(reply) = network.exchange(&address, &mut connection, &message, 0).await {
                    lock(&pool.idle).push((connection, Instant::now()));
                    return reply;
                }
                // The node may have restarted.
                lock(&pool.idle).clear();
            }
            let mut connection = network.connect(&address).await?;
            let reply = network.exchange(&address, &mut connection, &message, 0).await?;
            lock(&pool.idle).push((connection, Instant::now()));
            reply
        };
        tokio::spawn(work).await?.inspect_err(|_| _ = lock(&self.found).remove(&target[1]))
    }

    async fn connect(&self, address: &str) -> io::Result<Connection> {
        self.check(address)?;
        let address = address.parse().map_err(io::Error::other)?;
        timeout(TIMEOUT, self.peers.open_calls(&address, crate::peers::calls::PROTOCOL))
            .await?
            .map_err(io::Error::other)
    }

    fn check(&self, address: &str) -> io::Result<()> {
        let is_cut = lock(&self.cuts).iter().any(|cut| cut == address);
        if is_cut { Err(io::ErrorKind::HostUnreachable.into()) } else { Ok(()) }
    }

    /// Returns the reply or the refusal. Fails if the connection is of no further use. `work` is the number of
    /// bytes that the other node must read from its disk.
    async fn exchange(
        &self,
        address: &str,
        connection: &mut Connection,
        message: &[u8],
        work: u64,
    ) -> io::Result<io::Result<Reply>> {
        self.check(address)?;
        let work = Duration::from_secs((message.len() as u64 + work) / MIN_RATE);
        let reply: Result<Reply, String> =
            decode(&connection.call(message, TIMEOUT, work).await?).map_err(io::Error::other)?;
        Ok(reply.map_err(io::Error::other))
    }
}

/// The calls of Raft to one node.
#[derive(Clone)]
pub(super) struct Client {
    network: Network,
    target: Target,
    address: String,
    is_heartbeat: bool,
}

impl Client {
    async fn call<R>(&self, call: Call, read: fn(Reply) -> Option<R>) -> Result<R, RPCError<Types>> {
        // Raft sends no heartbeat while the last one is unanswered, so one stalled connection would cause an election.
        let limit = if self.is_heartbeat { Duration::from_millis(HEARTBEAT) } else { Duration::MAX };
        let reply = timeout(limit, self.network.call(&self.address, self.target, &call)).await;
        let reply = reply.unwrap_or_else(|elapsed| Err(elapsed.into()));
        Ok(reply.and_then(|reply| expected(read(reply))).map_err(|error| Unreachable::new(&error))?)
    }

    async fn send_snapshot(&self, vote: VoteOf<Types>, mut file: std::fs::File) -> io::Result<Reply> {
        let Client { network, target, address, .. } = self;
        let address = &network.address_of(target[1], address);
        let (mut connection, size) = (network.connect(address).await?, file.metadata()?.len());
        file = blocking(move || machine::verify(file)).await.inspect_err(|_| {
            warn!("the snapshot of the strong keys is damaged: writing a new one");
            network.damaged_snapshot.notify_one();
        })?;
        for _ in 0..size.div_ceil(CHUNK_BYTES) {
            let read = move || {
                let mut chunk = Vec::new();
                (&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk).map(|_| (chunk, file))
            };
            let chunk;
            (chunk, file) = blocking(read).await?;
            network
                .exchange(address, &mut connection, &encode(&(target, Call::Chunk(chunk.into()))), 0)
                .await??;
        }
        network.exchange(address, &mut connection, &encode(&(target, Call::Install(vote))), size).await?
    }
}

pub(super) fn expected<R>(reply: Option<R>) -> io::Result<R> {
    reply.ok_or_else(|| io::Error::other("it has sent the reply to another call"))
}

fn voted(reply: Reply) -> Option<VoteResponse<Types>> {
    if let Reply::Voted(vote) = reply { Some(vote) } else { None }
}

impl RaftNetworkFactory<Types> for Client {
    type Network = Self;

    async fn new_client(&mut self, id: u64, member: &Member) -> Self {
        Client {
            network: self.network.clone(),
            target: [self.target[0], id],
            address: member.address.clone(),
            is_heartbeat: false,
        }
    }

    async fn new_heartbeat_client(&mut self, id: u64, member: &Member) -> Self {
        Client { is_heartbeat: true, ..self.new_client(id, member).await }
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = std::fs::File;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let read = |reply| if let Reply::Appended(response) = reply { Some(response) } else { None };
        Ok(self.call(Call::Append(request), read).await?.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(Call::Vote(request), voted).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(Call::PreVote(request), voted).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let read = |reply| if let Reply::Transferred(response) = reply { Some(response) } else { None };
        self.call(Call::TransferLeader(request), read).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: Snapshot,
        cancelled: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let reply = tokio::select! {
            reply = self.send_snapshot(vote, snapshot.snapshot) => reply,
            closed = cancelled => return Err(closed.into()),
        };
        let read =
            |reply| expected(if let Reply::Installed(response) = reply { Some(response) } else { None });
        Ok(reply.and_then(read).map_err(|error| Unreachable::new(&error))?)
    }
}

impl Group {
    /// Answers the calls on a connection that another node has opened.
    pub(crate) async fn accept(&self, stream: impl Stream + 'static, visitor: &Visitor) {
        let Ok(Ok(mut connection)) = timeout(TIMEOUT, self.peers.accept_calls(stream)).await else { return };
        visitor.authenticate();
        let mut snapshot = None;
        while let Ok(message) = connection.receive_call(2 * IDLE_TIMEOUT).await {
            let reply = match decode(&message) {
                Ok((target, call)) => self.answer(target, call, &mut snapshot).await,
                Err(_) => Err(io::Error::other("it runs another version of rejoin")),
            };
            let reply = encode(&reply.map_err(|error| error.to_string()));
            if connection.send_within(&reply, TIMEOUT).await.is_err() {
                return;
            }
        }
    }

    pub(super) async fn answer(
        &self,
        [group, id]: Target,
        call: Call,
        snapshot: &mut Option<NewFile>,
    ) -> io::Result<Reply> {
        if let Call::Hello { claim } = call {
            return self.hello(claim).await.map(Reply::Hello);
        }
        if id != self.id {
            return Err(io::Error::other("another node has that address now"));
        }
        if self.join(group).await != group {
            return Err(io::Error::other("it belongs to another group"));
        }
        let mut running = self.raft.subscribe();
        let raft =
            timeout(TIMEOUT / 2, async { running.wait_for(Option::is_some).await.ok()?.clone() }).await;
        let raft = raft.ok().flatten().ok_or_else(|| io::Error::other("Raft does not run there"))?;
        match call {
            Call::Hello { .. } => unreachable!("it was answered"),
            Call::Append(request) => {
                let result = raft.append_entries(request).await.map_err(io::Error::other)?;
                Ok(Reply::Appended(result.map_err(Into::into)))
            }
            Call::PreVote(request) => {
                raft.pre_vote(request).await.map(Reply::Voted).map_err(io::Error::other)
            }
            Call::Vote(request) => raft.vote(request).await.map(Reply::Voted).map_err(io::Error::other),
            Call::TransferLeader(request) => {
                raft.handle_transfer_leader(request).await.map(Reply::Transferred).map_err(io::Error::other)
            }
            Call::Chunk(chunk) => {
                let (begun, directory) = (snapshot.take(), self.directory.clone());
                let write = move || {
                    let mut new = begun.map_or_else(|| NewFile::create(&directory), Ok)?;
                    new.output().write_all(&chunk).map(|()| new)
                };
                match blocking(write).await {
                    Ok(new) => *snapshot = Some(new),
                    Err(error) => {
                        self.report(&error);
                        // The leader begins anew at once.
                        sleep(RESTART_PAUSE).await;
                        return Err(error);
                    }
                }
                Ok(Reply::Received(true))
            }
            Call::Install(vote) => {
                let mut new = expected(snapshot.take())?;
                let (snapshot, _new) = blocking(move || Ok((machine::open(new.finish()?)?, new))).await?;
                raft.install_full_snapshot(vote, snapshot)
                    .await
                    .map(Reply::Installed)
                    .map_err(io::Error::other)
            }
            Call::Forward { epoch, batch, requests } => {
                let handle = self.handle.of(Class::Peers);
                let received = handle.run(move |db| db.receive(epoch, batch, requests)).await;
                received.map(Reply::Received).map_err(io::Error::other)
            }
        }
    }
}
