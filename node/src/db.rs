//! Everything that requests read and write. Only one thread has access to it, so nothing here is
//! locked.

pub(crate) mod budget;
pub(crate) mod handle;
pub(crate) mod inbox;
pub(crate) mod lazy_free;
pub(crate) mod slowlog;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use rejoin::Version;
use tokio::sync::watch;

use crate::cluster::breaker::Breaker;
use crate::cluster::catch_up::CatchUp;
use crate::cluster::digests::Digests;
use crate::cluster::escrow::{Claim, RightsRequest};
use crate::cluster::expiry::Expiry;
use crate::cluster::expiry::rounds::Periods;
use crate::cluster::membership::{Cluster, MemberState};
use crate::cluster::quorum::QuorumWaits;
use crate::cluster::readiness::Readiness;
use crate::cluster::swim::Liveness;
use crate::db::budget::Usage;
use crate::db::lazy_free::LazyFree;
use crate::db::slowlog::SlowLog;
use crate::error::Error;
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;
use crate::storage::identity::{Identity, NodeId};

/// The data of a node, and the state that its clients share.
pub(crate) struct Db {
    pub(crate) keys: Keyspace,
    pub(crate) node: Node,
    /// The state of the shards in an engine, if there is one.
    pub(crate) engine: Option<ShardCache>,
    pub(crate) stats: Stats,
    /// The settings that clients can read and change.
    pub(crate) settings: BTreeMap<&'static str, String>,
    pub(crate) channels: Channels,
    pub(crate) slow: SlowLog,
    /// The keys after which scans continue, by the number in their cursors.
    pub(crate) cursors: Cursors,
    /// The clients that wait for each key: their numbers, in whose order they are served, and their
    /// slots.
    pub(crate) awaited: HashMap<Blob, BTreeSet<(u64, usize)>>,
    /// The number of the last wait, which ranks those for one key.
    pub(crate) last_wait: u64,
    /// The number of waiting clients.
    pub(crate) waits: usize,
    /// The other nodes that are connected, as of the last iteration.
    pub(crate) peers: Vec<Peer>,
    pub(crate) cluster: Cluster,
    pub(crate) liveness: Liveness,
    /// The breakers, by the addresses of other nodes.
    pub(crate) breakers: BTreeMap<String, Breaker>,
    pub(crate) quorum_waits: QuorumWaits,
    pub(crate) lazy_free: LazyFree,
    /// Published messages that are still to be sent to the other nodes.
    pub(crate) published: Vec<Message>,
    /// Requests for rights to bounded counters that are still to be sent to the other nodes.
    pub(crate) rights_requests: Vec<RightsRequest>,
    pub(crate) claim: Option<Claim>,
    pub(crate) readiness: Readiness,
    pub(crate) expiry: Expiry,
    pub(crate) catch_up: CatchUp,
    pub(crate) digests: Digests,
    /// Notifies waiting tasks that something was written, here or on another node.
    pub(crate) changed: watch::Sender<()>,
    /// True while the process takes more memory than its limit.
    pub(crate) is_full: bool,
    pub(crate) usage: Usage,
    /// True if a client has asked to stop the node.
    pub(crate) is_over: bool,
    /// The error of the disk, while it fails.
    pub(crate) problem: Option<String>,
}

/// The settings of a node that `INFO`, `CONFIG` and the status show.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// The address under which the other nodes know this one.
    pub(crate) name: String,
    pub(crate) identity: Identity,
    pub(crate) port: u16,
    pub(crate) redis: Option<u16>,
    pub(crate) password: Option<String>,
    /// The names of the other nodes in the options.
    pub(crate) peers: Vec<String>,
    /// The limit for memory, in bytes.
    pub(crate) memory: Option<u64>,
    pub(crate) periods: Periods,
    /// The time of the start, in milliseconds since the Unix epoch.
    pub(crate) begun: u64,
}

/// Another node.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    /// The number of events here that the node has not confirmed.
    pub(crate) lacks: u128,
    /// False while the node hangs, or the network drops its packets.
    pub(crate) answers: bool,
}

/// Returns the memory that the process takes, in bytes; 0 on systems other than Linux.
pub(crate) fn resident() -> u64 {
    // `/proc/self/statm` would be shorter, but counts pages, whose size differs between machines.
    let about = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident = about.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
    resident.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1_024
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stats {
    pub(crate) commands: u64,
    pub(crate) connections: u64,
}

/// The subscribers of each channel, by their slots.
#[derive(Debug, Default)]
pub(crate) struct Channels {
    pub(crate) exact: BTreeMap<Blob, BTreeSet<usize>>,
    pub(crate) patterns: BTreeMap<Blob, BTreeSet<usize>>,
    pub(crate) shards: BTreeMap<Blob, BTreeSet<usize>>,
    /// The clients that receive all requests: those that have sent `MONITOR`.
    pub(crate) monitors: BTreeSet<usize>,
    /// Published messages that are not delivered yet.
    pub(crate) messages: VecDeque<Message>,
}

#[derive(Clone, Debug)]
pub(crate) struct Message {
    pub(crate) channel: Blob,
    pub(crate) text: Blob,
    /// True if the message is for the subscribers of shard channels.
    pub(crate) is_shard: bool,
}

/// The keys after which scans continue. Only the latest are kept. A scan whose cursor is gone
/// begins again.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    places: VecDeque<Blob>,
    /// The number of places that were dropped.
    first: u64,
    /// The size of the places, in bytes.
    size: usize,
}

const MAX_CURSORS: usize = 10_000;
const MAX_CURSOR_BYTES: usize = 16 << 20;

impl Cursors {
    /// Keeps a place. Returns its number, which is never 0: that is the cursor of a finished scan.
    pub(crate) fn keep(&mut self, last: Blob) -> u64 {
        // Clients may abandon a scan, and nothing says so.
        self.size += last.len();
        while (self.places.len() >= MAX_CURSORS || self.size > MAX_CURSOR_BYTES)
            && let Some(oldest) = self.places.pop_front()
        {
            self.size -= oldest.len();
            self.first += 1;
        }
        self.places.push_back(last);
        self.first + self.places.len() as u64
    }

    pub(crate) fn find(&self, number: u64) -> Option<&Blob> {
        // The place may have been dropped, and clients can send any number.
        let at = number.checked_sub(self.first + 1)?;
        self.places.get(usize::try_from(at).ok()?)
    }
}

impl Db {
    pub(crate) fn new(keys: Keyspace, node: Node) -> Self {
        Db {
            expiry: Expiry::new(keys.now),
            keys,
            liveness: Liveness::new(node.identity.id),
            node,
            engine: None,
            stats: Stats::default(),
            settings: BTreeMap::new(),
            channels: Channels::default(),
            slow: SlowLog::new(),
            cursors: Cursors::default(),
            awaited: HashMap::new(),
            last_wait: 0,
            waits: 0,
            peers: Vec::new(),
            cluster: Cluster::default(),
            breakers: BTreeMap::new(),
            quorum_waits: QuorumWaits::default(),
            lazy_free: LazyFree::default(),
            published: Vec::new(),
            rights_requests: Vec::new(),
            claim: None,
            readiness: Readiness::default(),
            catch_up: CatchUp::default(),
            digests: Digests::default(),
            changed: watch::Sender::new(()),
            is_full: false,
            usage: Usage::default(),
            is_over: false,
            problem: None,
        }
    }

    /// Fails while the disk fails, and from a retirement until this node has caught up again.
    pub(crate) fn may_write(&self) -> Result<(), Error> {
        match (&self.problem, self.member_state()) {
            (Some(problem), _) => Err(Error::DiskFailed(problem.as_str().into())),
            (None, MemberState::Member) => Ok(()),
            (None, MemberState::Retired) => Err(Error::Retired),
            (None, MemberState::Returning) => Err(Error::Returning),
        }
    }

    /// Fails if a write cannot be accepted now, whatever its arguments are.
    pub(crate) fn admit_write(&self, adds_data: bool) -> Result<(), Error> {
        self.may_write()?;
        // Removals must work, or a full node could never become less full.
        if self.is_full && adds_data { Err(Error::MemoryFull) } else { Ok(()) }
    }

    /// Queues the pending keyspace notifications for their subscribers.
    pub(crate) fn publish_events(&mut self) {
        let (events, messages) = (&mut self.keys.events, &mut self.channels.messages);
        if !events.pending.is_empty() {
            for (event, key) in std::mem::take(&mut events.pending) {
                // The letters K and E in the setting enable these two kinds of channels.
                let kinds = [
                    (b'K', "keyspace", &*key, event.as_bytes()),
                    (b'E', "keyevent", event.as_bytes(), &*key),
                ];
                for (_, name, about, text) in kinds.into_iter().filter(|kind| events.is_enabled(kind.0)) {
                    let channel = [format!("__{name}@0__:").as_bytes(), about].concat().into();
                    messages.push_back(Message { channel, text: text.into(), is_shard: false });
                }
            }
        }
    }

    /// Queues a message for the other nodes, if there are any.
    pub(crate) fn broadcast(&mut self, message: &Message) {
        if !self.peers.is_empty() || self.engine.is_some() {
            self.published.push(message.clone());
        }
    }

    /// Updates the keyspace after another node has written since `before`, and notifies clients.
    pub(crate) fn merged(&mut self, shard: usize, before: &Version) {
        if let Some(touched) = self.keys.touched(shard, before) {
            return self.keys.notify_merged(touched);
        }
        // The events came as a state, so any key may have changed.
        let awaited = self.awaited.keys().filter(|key| self.keys.sharding.of(key) == shard);
        self.keys.events.ready.extend(awaited.cloned());
    }
}
