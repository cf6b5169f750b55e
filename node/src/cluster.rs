//! The other nodes of a store, as a state machine without I/O and without a clock.
//!
//! ```text
//! membership    the replicated list of members
//! swim          failure detection
//! breaker       a circuit breaker for each address
//! replication   anti-entropy: a link to each peer for each shard
//! backpressure  the writers that wait while a peer receives a transfer
//! batching      the writes of a busy millisecond, which are sent together
//! stability     the events that all members have, up to which counters are settled
//! wire          the frames between nodes
//! quorum        the consistency levels `quorum` and `all`, and `WAIT`
//! messages      published messages, on their way to the other nodes
//! subscribers   the numbers of subscribers on the other nodes
//! escrow        counters that never fall below zero
//! expiry        the time of the node, and the rounds that permit a purge
//! catch_up      the requests that wait after a restart, or on an older copy
//! digests       the check that equal versions have equal data
//! relays        the delay of writes that a peer also gets from their writer
//! readiness     whether the node has caught up
//! ```
//!
//! Each iteration of the event loop calls [`set_time`](Cluster::set_time), the `handle_*` methods,
//! [`tick`](Cluster::tick) if one is due, and [`resume`](Cluster::resume). After the fsync it calls
//! [`handle_stored`](Cluster::handle_stored) and [`send`](Cluster::send). Any call may queue an
//! [`Event`].

mod backpressure;
mod batching;
pub(crate) mod breaker;
pub(crate) mod catch_up;
mod digests;
pub(crate) mod escrow;
pub(crate) mod expiry;
pub(crate) mod membership;
pub(crate) mod messages;
pub(crate) mod quorum;
pub(crate) mod readiness;
mod relays;
pub(crate) mod replication;
mod stability;
pub(crate) mod subscribers;
mod swim;
pub(crate) mod wire;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use rejoin::Version;

use self::backpressure::Backpressure;
use self::breaker::Breaker;
use self::catch_up::CatchUp;
use self::digests::Digests;
use self::escrow::Claim;
use self::expiry::Expiry;
use self::expiry::rounds::Periods;
use self::membership::{MemberState, Term};
use self::messages::Messages;
use self::quorum::{Outcome, QuorumWaits};
use self::readiness::Readiness;
use self::replication::{Links, Peer};
use self::stability::Stability;
use self::subscribers::Subscribers;
use self::swim::Liveness;
use self::wire::{Frame, Message};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{NEVER, StringValue, set};
use crate::keyspace::members::{HAS_JETSTREAM, NodeId};
use crate::storage::identity::Identity;
use crate::ticket::Ticket;

/// The time between two calls of [`Cluster::tick`].
pub(crate) const TICK: Duration = Duration::from_millis(100);

pub(crate) struct Cluster {
    /// The address under which the other nodes know this one.
    name: String,
    identity: Identity,
    /// The addresses of other nodes in the options.
    seeds: Vec<String>,
    periods: Periods,
    mode: Mode,
    /// The monotonic time, in milliseconds since the start.
    uptime: u64,
    /// The other members and the retired nodes with their addresses, and the term of this node, as of
    /// the last call of [`read_list`](Self::read_list).
    members: BTreeMap<NodeId, String>,
    retired: BTreeMap<NodeId, String>,
    term: Term,
    /// The entries of the list that this node has removed since its start.
    removed: BTreeSet<(NodeId, String)>,
    /// The connected nodes, as of the last [survey](Self::survey).
    peers: Vec<Peer>,
    links: Links,
    backpressure: Backpressure,
    stability: Stability,
    liveness: Liveness,
    /// The breakers, by the addresses of other nodes.
    breakers: BTreeMap<String, Breaker>,
    quorum_waits: QuorumWaits,
    /// The frames that are still to be sent to all nodes: messages, reports of subscribers, and requests for rights.
    broadcasts: Vec<Frame<'static>>,
    messages: Messages,
    subscribers: Subscribers,
    claim: Option<Claim>,
    readiness: Readiness,
    expiry: Expiry,
    catch_up: CatchUp,
    digests: Digests,
    events: VecDeque<Event>,
}

/// The options of a node that concern the others.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) name: String,
    pub(crate) identity: Identity,
    pub(crate) seeds: Vec<String>,
    pub(crate) periods: Periods,
}

/// The ways by which a node exchanges events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Links,
    /// Such a node is no member: it neither registers nor connects.
    JetStream,
    Both,
}

pub(crate) enum Event {
    /// A client of another node has published a message.
    Published(Message),
    QuorumEnded(Ticket, Outcome),
    /// The [identity](Cluster::identity) must be stored before the next fsync or frame.
    IdentityChanged,
}

/// The state of the streams in JetStream, which stand for a majority of the nodes.
pub(crate) trait Streams {
    /// Returns true once the time follows the clock of JetStream.
    fn has_time(&self) -> bool;

    /// Returns true while a node that holds all shards reads their streams for the first time.
    fn is_reading_all(&self) -> bool;

    /// Returns true once the node has the time, and all open shards have read their streams.
    fn has_read_all(&self) -> bool;

    /// Returns true once the stream has a version of a replica, and was read to its end after that.
    /// Call it with the same `question` until then.
    fn has_read(&self, root: usize, version: &Version, question: &mut Option<u64>) -> bool;

    fn is_closed_and_reachable(&self, shard: usize) -> bool;
}

impl Cluster {
    /// Creates the state of a node that has just started. Its time begins with that of `keys`.
    pub(crate) fn new(
        keys: &Keyspace,
        Settings { name, identity, seeds, periods }: Settings,
        mode: Mode,
    ) -> Self {
        let mut cluster = Cluster {
            name,
            liveness: Liveness::new(identity.id),
            identity,
            seeds,
            periods,
            mode,
            uptime: 0,
            members: BTreeMap::new(),
            retired: BTreeMap::new(),
            term: Term::default(),
            removed: BTreeSet::new(),
            peers: Vec::new(),
            links: Links::default(),
            backpressure: Backpressure::default(),
            stability: Stability::default(),
            breakers: BTreeMap::new(),
            quorum_waits: QuorumWaits::default(),
            broadcasts: Vec::new(),
            messages: Messages::default(),
            subscribers: Subscribers::default(),
            claim: None,
            readiness: Readiness::default(),
            expiry: Expiry::new(keys.now()),
            catch_up: CatchUp::default(),
            digests: Digests::default(),
            events: VecDeque::new(),
        };
        // The first request needs the size of a quorum, and the member state of this node.
        cluster.read_list(keys);
        cluster
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn periods(&self) -> Periods {
        self.periods
    }

    /// Returns the monotonic time, in milliseconds since the start.
    pub(crate) fn uptime(&self) -> u64 {
        self.uptime
    }

    /// Returns the other members, with their addresses.
    pub(crate) fn members(&self) -> &BTreeMap<NodeId, String> {
        &self.members
    }

    /// Returns the other nodes that are retired, with their last addresses.
    pub(crate) fn retired(&self) -> &BTreeMap<NodeId, String> {
        &self.retired
    }

    /// Returns the connected nodes.
    pub(crate) fn peers(&self) -> &[Peer] {
        &self.peers
    }

    /// Returns the addresses of the connected nodes that answer.
    pub(crate) fn answering(&self) -> Vec<String> {
        self.peers.iter().filter(|peer| peer.answers).map(|peer| peer.name.clone()).collect()
    }

    /// Returns true if a node answers this one or, without a connection, one that this one reaches.
    pub(crate) fn answers(&self, id: NodeId) -> bool {
        let peer = self.peers.iter().find(|peer| peer.id == id);
        peer.map_or_else(|| self.liveness.answers(id), |peer| peer.answers)
    }

    /// Fails while the disk fails, and from a retirement until this node has caught up again.
    pub(crate) fn may_write(&self, keys: &Keyspace) -> Result<(), Error> {
        match (keys.disk_error(), self.member_state()) {
            (Some(cause), _) => Err(Error::DiskFailed(cause.clone())),
            (None, MemberState::Member) => Ok(()),
            (None, MemberState::Retired) => Err(Error::Retired),
            (None, MemberState::Returning) => Err(Error::Returning),
        }
    }

    /// Returns the frames that the next call of [`send`](Self::send) passes to all peers.
    pub(crate) fn broadcasts(&self) -> &[Frame<'static>] {
        &self.broadcasts
    }

    /// Does the periodic work. `system_clock` was read between the monotonic time `before` and the
    /// present one.
    pub(crate) fn tick(
        &mut self,
        keys: &mut Keyspace,
        streams: Option<&dyn Streams>,
        system_clock: u64,
        before: u64,
    ) {
        self.links.is_surveyed &= !keys.work_on_cluster(self.uptime, true);
        self.survey(keys);
        // Nodes that only have links learn in this way that the store has JetStream.
        if self.mode == Mode::Both && keys.cluster().get(HAS_JETSTREAM).is_none() {
            keys.edit_cluster(HAS_JETSTREAM, |entry| set(entry, StringValue::new(&b"nats"[..], NEVER)));
        }
        self.handle_system_clock(system_clock, before);
        // The held requests that this tick releases must see the corrected time.
        self.set_time(keys, self.uptime, system_clock);
        self.run_rounds(keys, streams);
        self.tick_links(keys);
        self.update_catch_up(keys, streams);
        self.quorum_waits.review();
        self.update_readiness(keys, streams);
        self.pass_on_rights(keys, streams);
    }

    /// Continues the work that earlier iterations have begun.
    pub(crate) fn resume(&mut self, keys: &mut Keyspace) {
        self.links.is_surveyed &= !keys.work_on_cluster(self.uptime, false);
        self.survey(keys);
        self.handle_held(keys);
        self.update_targets(keys);
        self.release_messages(keys);
        self.end_quorum_waits(keys);
        if !keys.is_merging() && !keys.is_cleanup_paused() {
            self.purge(keys);
        }
    }

    /// Handles the moment at which all events are on the disk.
    pub(crate) fn handle_stored(&mut self, keys: &mut Keyspace) {
        self.finish_catching_up();
        self.answer(keys);
    }

    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn has_jetstream(&self) -> bool {
        self.mode != Mode::Links
    }

    fn is_unlinked(&self) -> bool {
        self.mode == Mode::JetStream
    }

    /// Returns true if any node of the store uses, or has used, JetStream.
    fn store_has_jetstream(&self, keys: &Keyspace) -> bool {
        self.has_jetstream() || keys.cluster().get(HAS_JETSTREAM).is_some()
    }
}
