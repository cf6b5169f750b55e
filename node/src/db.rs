//! Everything that requests read and write. Only one thread has access to it, so nothing here is
//! locked.

pub(crate) mod budget;
pub(crate) mod handle;
pub(crate) mod inbox;
pub(crate) mod slowlog;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use rejoin::Version;
use tokio::sync::watch;

use crate::cluster::breaker::Breaker;
use crate::cluster::catch_up::CatchUp;
use crate::cluster::digests::Digests;
use crate::cluster::escrow::{Claim, RightsRequest};
use crate::cluster::expiry::Expiry;
use crate::cluster::expiry::rounds::Periods;
use crate::cluster::membership::{Cluster, MemberState, WAY_BACK};
use crate::cluster::quorum::QuorumWaits;
use crate::cluster::readiness::Readiness;
use crate::cluster::swim::Liveness;
use crate::db::budget::Usage;
use crate::db::slowlog::SlowLog;
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Kind};
use crate::keyspace::expiry::TOMBSTONE;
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
    /// The letters of the classes of events that are published, as in `notify-keyspace-events`.
    pub(crate) events: Vec<u8>,
    /// The clients that wait for each key: their numbers, in whose order they are served, and their
    /// slots.
    pub(crate) awaited: HashMap<Blob, BTreeSet<(u64, usize)>>,
    /// The number of the last wait, which ranks those for one key.
    pub(crate) last_wait: u64,
    /// The number of waiting clients.
    pub(crate) waits: usize,
    /// The awaited keys that have members now.
    pub(crate) ready: Vec<Blob>,
    /// The other nodes that are connected, as of the last turn.
    pub(crate) peers: Vec<Peer>,
    pub(crate) cluster: Cluster,
    pub(crate) liveness: Liveness,
    /// The breakers, by the addresses of other nodes.
    pub(crate) breakers: BTreeMap<String, Breaker>,
    pub(crate) quorum_waits: QuorumWaits,
    /// The large keys that are being removed, each with the slot and the id of the client that
    /// removes it.
    pub(crate) removals: VecDeque<(Blob, usize, u64)>,
    /// The clients that wait until all keys are removed: their slots and ids.
    pub(crate) flushing: Vec<(usize, u64)>,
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
    pub(crate) expired: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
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
            events: Vec::new(),
            awaited: HashMap::new(),
            last_wait: 0,
            waits: 0,
            ready: Vec::new(),
            peers: Vec::new(),
            cluster: Cluster::default(),
            breakers: BTreeMap::new(),
            quorum_waits: QuorumWaits::default(),
            removals: VecDeque::new(),
            flushing: Vec::new(),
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
    pub(crate) fn may_write(&self) -> Result<(), Cow<'static, str>> {
        match &self.problem {
            None => match self.member_state() {
                MemberState::Member => Ok(()),
                MemberState::Retired => Err(format!("READONLY this node was retired: {WAY_BACK}").into()),
                MemberState::Returning => Err("READONLY this node was retired, and is catching up".into()),
            },
            Some(problem) => {
                // Redis uses this code when it cannot store its data.
                Err(format!("MISCONF writes are refused while the disk fails: {problem}").into())
            }
        }
    }

    /// Publishes an event of a key, if its class is enabled.
    pub(crate) fn notify(&mut self, class: u8, event: &str, key: &[u8]) {
        // The end of an old value precedes the event of the write that has replaced it.
        self.notify_expired();
        // By default no class is enabled, and a write must not pay for the channels.
        if !self.events.contains(&class) {
            return;
        }
        let mut publish = |letter, name: &str, about: &[u8], text: &[u8]| {
            if self.events.contains(&letter) {
                let channel = [format!("__{name}@0__:").as_bytes(), about].concat().into();
                self.channels.messages.push_back(Message { channel, text: text.into(), is_shard: false });
            }
        };
        // The letters K and E in the setting enable these two kinds of channels.
        publish(b'K', "keyspace", key, event.as_bytes());
        publish(b'E', "keyevent", event.as_bytes(), key);
    }

    /// Counts the expired values that are gone, and publishes their events.
    pub(crate) fn notify_expired(&mut self) {
        if !self.keys.expired.is_empty() {
            for key in std::mem::take(&mut self.keys.expired) {
                self.stats.expired += 1;
                self.notify(b'x', "expired", &key);
            }
        }
    }

    /// Queues a message for the other nodes, if there are any.
    pub(crate) fn broadcast(&mut self, message: &Message) {
        if !self.peers.is_empty() || self.engine.is_some() {
            self.published.push(message.clone());
        }
    }

    /// Records that a key has new members. Clients may be waiting for them.
    pub(crate) fn grown(&mut self, key: &[u8]) {
        if !self.awaited.is_empty() && self.awaited.contains_key(key) {
            self.ready.push(key.into());
        }
    }

    /// Updates the index after another node has written since `before`, and notifies clients.
    pub(crate) fn merged(&mut self, shard: usize, before: &Version) {
        let Some(touched) = self.keys.touched(shard, before) else {
            // The events came as a state, so any key may have changed.
            self.ready.extend(self.awaited.keys().filter(|key| self.keys.of(key) == shard).cloned());
            return;
        };
        if self.awaited.is_empty() && self.events.is_empty() {
            return;
        }
        for (key, deadline) in touched {
            // A value that has begun after the deadline has replaced an expired one.
            if let Some(deadline) = deadline.filter(|deadline| *deadline != TOMBSTONE)
                && self.keys.get(&key).is_some_and(|entry| entry.view().began() >= deadline)
            {
                self.notify(b'x', "expired", &key);
            }
            // The delta shows which keys have changed, but not by which command. So the event is
            // that of the usual command for the type.
            let (class, event) = match self.keys.get(&key).and_then(|entry| entry.view().kind()) {
                None if deadline == Some(TOMBSTONE) => continue,
                None if deadline.is_some_and(|deadline| deadline <= self.keys.now) => (b'x', "expired"),
                None => (b'g', "del"),
                Some(Kind::Text) => (b'$', "set"),
                Some(Kind::Set) => (b's', "sadd"),
                Some(Kind::Hash) => (b'h', "hset"),
                Some(Kind::List) => (b'l', "rpush"),
                Some(Kind::Sorted) => (b'z', "zadd"),
            };
            self.notify(class, event, &key);
            self.grown(&key);
        }
    }
}
