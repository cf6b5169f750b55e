//! Anti-entropy. Each connection carries a link for every shard, one for the cluster's replica, and
//! the other [frames](super::wire).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use rejoin::causality::Ticks;
use rejoin::sync::{Config, Link, PeerName, Transfer, Transport};
use rejoin::{Replica, Version};

use super::backpressure::{Credit, Pauses};
use super::batching::{Batching, Logged};
use super::breaker::GRACE;
use super::expiry::clock::Reading;
use super::expiry::rounds::MAX_OPEN;
use super::membership::{Handshake, Refusal};
use super::messages::Backlog;
use super::relays::Relays;
use super::swim::Liveness;
use super::wire::{Frame, Question, tagged};
use super::{Cluster, TICK};
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Keys;
use crate::keyspace::members::NodeId;
use crate::keyspace::sharding::CLUSTER;

/// The maximum number of frames that wait to be written to a connection. Links produce the next
/// ones only when there is room.
pub(crate) const MAX_FRAMES: usize = 64;
/// The time between two requests for a peer's clock, and between two digests, in milliseconds.
const PING_INTERVAL: u64 = 1_000;
/// The maximum number of urgent frames that wait for a connection, so that a peer that does not
/// read cannot fill the memory.
const MAX_URGENT_FRAMES: usize = 1_024;
/// The maximum number of questions of a node that wait for their answers. More of them are dropped,
/// so that a peer cannot fill the memory.
const MAX_QUESTIONS: usize = 10_000;

/// The maximum number of frames that are held back during a merge. A link sends far fewer without an
/// acknowledgement.
const MAX_HELD_FRAMES: usize = 1_024;
/// The time between two lines in the log about a transfer, in milliseconds.
const PROGRESS_INTERVAL: u64 = 5_000;
/// The number of bounded counters beyond which their transfer is shown.
const MIN_SHOWN_COUNTERS: u64 = 1_000;
/// The time between two reports of the version while the log of a cache is long, in milliseconds.
const URGENT_REPORT_INTERVAL: u64 = 10;
/// The logged bytes after which it is reported in any case. A short log reuses its memory, and causes no page faults.
const MAX_UNREPORTED_BYTES: u64 = 512 << 10;
/// The time for which a transfer can resume after a cut, in milliseconds.
const RESUME_TIMEOUT: u64 = 30_000;

/// The queues of outgoing frames, by the numbers of their connections.
pub(crate) trait Outbox {
    fn has_room(&self, connection: u64) -> bool;

    /// Queues a frame. Without room, it is lost.
    fn push(&mut self, connection: u64, frame: Vec<u8>);

    /// Returns true if the work since the last call took so long that clients are served first. After
    /// a long absence of a node, a link compares all facts.
    fn must_yield(&mut self) -> bool;
}

/// A connected node.
#[derive(Clone)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    /// The number of events here that the node has not confirmed.
    pub(crate) lacks: u128,
    /// False while the node hangs, or the network drops its packets.
    pub(crate) answers: bool,
}

#[derive(Default)]
pub(super) struct Links {
    pub(super) all: BTreeMap<u64, Open>,
    /// The number of the latest connection.
    last: u64,
    /// True if the last iteration had no time for all shards.
    is_late: bool,
    batching: Batching,
    /// False if the connections or the list may have changed since the last survey.
    pub(super) is_surveyed: bool,
    /// The monotonic time of the next requests for clocks.
    ping_at: u64,
    /// The version that was last reported early, with the monotonic time and the logged bytes of that report.
    reported: (Version, u64, u64),
    /// The same time and bytes for each of several shards.
    reported_shards: Vec<(u64, u64)>,
    /// The members without a connection, each with the version of this node when that began, and the monotonic time
    /// until which the log is kept in any case; `None` if none is kept for it.
    absent: BTreeMap<NodeId, Option<(Version, u64)>>,
    /// The peers and directions of the running transfers, each with the time of its next line in the log.
    transfers: BTreeMap<(String, bool), u64>,
}

impl Links {
    /// Returns true if received frames wait for their link.
    fn is_holding(&self) -> bool {
        self.all.values().any(|open| !open.held.is_empty())
    }
}

/// The progress of a transfer of the keys.
pub(crate) struct Progress {
    pub(crate) node: String,
    pub(crate) is_incoming: bool,
    /// The part of the keys that was sent or compared.
    pub(crate) percent: u64,
    pub(crate) bytes: u64,
}

/// An open connection, with the state of its links.
pub(super) struct Open {
    pub(super) peer: Handshake,
    /// A link for each shard, and one for the cluster.
    pub(super) links: Vec<Link<Keys>>,
    /// The versions that the node has reported, by shard; `None` while it may be an older copy.
    pub(super) reports: Vec<Option<Report>>,
    /// True once this node has sent its first reports.
    has_sent_reports: bool,
    /// The peer's [ceilings](super::stability) for settling, and the last ones that it was sent.
    pub(super) ceilings: Vec<Version>,
    sent_ceilings: Vec<Version>,
    /// The frames that are sent before those of links, since clients wait for them.
    urgent: VecDeque<Vec<u8>>,
    /// The published messages, which follow the writes that they may wait for, and the other broadcasts.
    messages: Backlog,
    broadcasts: Backlog,
    /// The peer's questions of quorums and of rounds. Each is answered once its version is on the disk
    /// here.
    owed: Vec<Question>,
    owed_rounds: Vec<Question>,
    /// For each link, the frames that have arrived while a delta waited for a merge. Only those links are here.
    held: BTreeMap<usize, VecDeque<Vec<u8>>>,
    /// The shard with which the next iteration begins.
    next: usize,
    /// The number of the first request whose questions were not sent yet.
    first_unsent: u64,
    /// True once this node has the peer's list of members.
    pub(super) has_list: bool,
    /// True once the peer has reported its version of each shard.
    pub(super) has_reported: bool,
    /// The time of the keys since which this node is [catching up](super::catch_up) with the peer.
    pub(super) ahead_since: Option<u64>,
    /// The time since the last frame.
    pub(super) silence: Duration,
    pub(super) relays: Relays,
    pub(super) pauses: Pauses,
    pub(super) credit: Credit,
}

/// The versions of a shard that another node has reported.
#[derive(Clone, Default)]
pub(super) struct Report {
    /// The last reported version that this node covers.
    pub(super) met: Version,
    /// A later version, which this node may not cover yet.
    pub(super) next: Version,
}

impl Open {
    fn new(peer: Handshake, keys: &Keyspace) -> Self {
        let (mut config, shards) = (Config::default(), keys.shards().len());
        // TCP loses nothing, so links need no retransmission while the connection lasts.
        config.transport = Transport::Ordered;
        // A transaction is one message, and the peer has authenticated itself.
        config.limits.bytes = u64::MAX;
        // With slices, no request of the peer makes this node visit all keys at once.
        config.max_work_rate = 1 << 40;
        // A single link may have to carry all writes.
        config.window = 1 << 20;
        let link = |_| Link::new(fastrand::u32(..), config.clone()).authenticated_as(peer_name(&peer.name));
        Open {
            links: (0..=shards).map(link).collect(),
            peer,
            held: BTreeMap::new(),
            reports: vec![None; shards],
            has_sent_reports: false,
            ceilings: Vec::new(),
            sent_ceilings: Vec::new(),
            urgent: VecDeque::new(),
            messages: Backlog::default(),
            broadcasts: Backlog::default(),
            owed: Vec::new(),
            owed_rounds: Vec::new(),
            next: 0,
            // A waiting request may need the answer of this very node.
            first_unsent: 0,
            has_list: false,
            has_reported: false,
            ahead_since: Some(keys.now()),
            silence: Duration::ZERO,
            relays: Relays::default(),
            pauses: Pauses::default(),
            credit: Credit::default(),
        }
    }

    /// Queues a frame, unless the peer does not read them. It must be one that is repeated.
    pub(super) fn push(&mut self, frame: &Frame<'_>) {
        if self.has_room() {
            self.urgent.push_back(frame.encode());
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.urgent.len() < MAX_URGENT_FRAMES
    }

    pub(super) fn answers(&self, liveness: &Liveness) -> bool {
        // The verdict of SWIM may come from a node that is cut off, so a recent frame overrules it.
        self.silence < GRACE || liveness.answers(self.peer.id)
    }
}

/// Leaves the events out of a question or an answer that the peer is known to have. It only checks that it covers
/// the version, and a whole one grows with each writer that there ever was.
fn abridge(links: &[Link<Keys>], mut question: Question) -> Question {
    question.version.subtract(links[question.shard].peer_version());
    question
}

/// Returns the number by which links identify a node: FNV-1a of its address, with 128 bits.
fn peer_name(address: &str) -> PeerName {
    PeerName::from_u128(address.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u128, byte| {
        (hash ^ u128::from(byte)).wrapping_mul(0x0100_0000_0000_0000_0000_013b)
    }))
}

impl Cluster {
    /// Adds a connection. Returns its number, or `None` if the node is connected already. If both
    /// nodes have connected at the same time, both keep the connection that the node with the
    /// lesser name has opened.
    pub(crate) fn connect(&mut self, keys: &mut Keyspace, peer: Handshake) -> Result<Option<u64>, Refusal> {
        // A node without peers keeps no log of recent writes. Its links need one from now on.
        keys.keep_logs();
        self.meet(keys, &peer)?;
        let all = &mut self.links.all;
        if let Some(twin) = all.values().find(|open| open.peer.id == peer.id && open.peer.name != peer.name) {
            return Err(Refusal::SameIdentity(twin.peer.name.clone()));
        }
        if let Some((&number, other)) = all.iter().find(|(_, other)| other.peer.name == peer.name) {
            // The new node would take the running one for its predecessor, and retire it.
            if other.peer.id != peer.id && other.answers(&self.liveness) {
                return Err(Refusal::SameAddress("a running member"));
            }
            // Both nodes compare the same two names. If each kept its own connection, both would be
            // closed.
            let opener = |is_incoming| if is_incoming { &peer.name } else { &self.name };
            if opener(other.peer.is_incoming) <= opener(peer.is_incoming) {
                return Ok(None);
            }
            all.remove(&number);
        }
        self.links.last += 1;
        all.insert(self.links.last, Open::new(peer, keys));
        self.links.is_surveyed = false;
        self.update_behind(keys);
        Ok(Some(self.links.last))
    }

    pub(crate) fn disconnect(&mut self, connection: u64) {
        self.links.is_surveyed = false;
        self.links.all.remove(&connection);
    }

    /// Returns false once a connection must be closed.
    pub(crate) fn is_connected(&self, connection: u64) -> bool {
        self.links.all.contains_key(&connection)
    }

    pub(crate) fn handle_frame(&mut self, keys: &mut Keyspace, connection: u64, frame: &[u8]) {
        let Some(open) = self.links.all.get_mut(&connection) else { return };
        open.silence = Duration::ZERO;
        // A malformed frame is ignored: the peer has authenticated itself, and may run a newer version.
        let Some(frame) = Frame::decode(frame, keys.shards().len()) else { return };
        let Handshake { id, name, .. } = &open.peer;
        match frame {
            Frame::Link(link, bytes) => match open.held.get_mut(&link.into()) {
                Some(held) if held.len() < MAX_HELD_FRAMES => held.push_back(bytes.into()),
                Some(_) => self.disconnect(connection),
                None => self.handle_link_frame(keys, connection, link.into(), Some(bytes)),
            },
            Frame::Meshed(is_meshed) => {
                open.relays.handle_meshed(&mut open.links[0], keys.replica(0).log_position(), is_meshed)
            }
            Frame::Probe(probe) => self.digests.handle_probe(keys, *id, name, probe),
            Frame::FirstReport(Question { shard, version, .. }) => {
                open.reports[shard] = Some(Report { met: Version::new(), next: version });
            }
            Frame::Ceilings(versions) => open.ceilings = versions,
            Frame::Steps(steps) => self.backpressure.handle_steps(keys, *id, steps, self.uptime),
            Frame::Credit(weight) => open.credit.handle(weight, self.backpressure.own_weight(keys)),
            Frame::Pause(is_on) => open.pauses.received = is_on,
            Frame::Ping(sent) => open.push(&Frame::Pong(sent, self.expiry.system_clock(self.uptime))),
            // Later times cannot be written.
            Frame::Pong(sent, time) if time < Ticks::LAST_MILLIS / 2 => {
                let (id, name) = (*id, name.clone());
                self.handle_peer_clock(id, &name, Reading::new(time, sent, self.uptime));
            }
            Frame::Round(new) => {
                // The peer has given up the earlier rounds.
                let recent = new.number.saturating_sub(MAX_OPEN as u64)..new.number;
                open.owed_rounds.retain(|old| old.shard != new.shard || recent.contains(&old.number));
                open.owed_rounds.push(new);
            }
            Frame::RoundAnswer(time, answer) => self.expiry.handle_answer(*id, answer, time),
            Frame::Swim(packet) => self.liveness.handle_packet(packet),
            Frame::Question(question) if open.owed.len() < MAX_QUESTIONS => {
                open.relays.release(&mut open.links[0], keys.replica(0).log_position());
                open.owed.push(question);
            }
            Frame::Answer(answer) => self.quorum_waits.handle_answer(*id, name, answer),
            Frame::Rights(_) | Frame::Published(_) | Frame::Subscribers(_) => {
                self.handle_broadcast(keys, frame)
            }
            Frame::Pong(..) | Frame::Question(_) => {}
        }
    }

    /// Handles one of the [broadcasts](Self::broadcasts) of another node, and ignores other frames.
    pub(crate) fn handle_broadcast(&mut self, keys: &mut Keyspace, frame: Frame<'_>) {
        match frame {
            Frame::Published(part) => self.handle_part(&part),
            Frame::Subscribers(report) => self.handle_subscribers(report),
            Frame::Rights(request) => self.grant(keys, request),
            _ => {}
        }
    }

    /// Resumes each link that waits for a merge, or else handles its next frame that was held back. So it
    /// can send between two frames.
    pub(super) fn handle_held(&mut self, keys: &mut Keyspace) {
        if !self.links.is_holding() {
            return;
        }
        let all = self.links.all.iter();
        let holding: Vec<_> =
            all.flat_map(|(number, open)| open.held.keys().map(|link| (*number, *link))).collect();
        for (connection, link) in holding {
            let open = self.links.all.get_mut(&connection).filter(|open| !open.links[link].is_deferring());
            let frame = open.and_then(|open| open.held.get_mut(&link)?.pop_front());
            self.handle_link_frame(keys, connection, link, frame.as_deref());
        }
    }

    /// Without a frame, the link is resumed. While the disk fails, the connection is closed instead: the
    /// events could not be stored.
    fn handle_link_frame(
        &mut self,
        keys: &mut Keyspace,
        connection: u64,
        number: usize,
        frame: Option<&[u8]>,
    ) {
        let Some(open) = self.links.all.get_mut(&connection) else { return };
        let root = if number < keys.shards().len() { number } else { CLUSTER };
        let Some(link) = open.links.get_mut(number).filter(|_| keys.disk_error().is_none()) else {
            return self.disconnect(connection);
        };
        self.links.is_surveyed &= root != CLUSTER;
        // The link would do this too, and the writes would count as the peer's.
        keys.flush_log();
        let (before, weight) = (keys.watch(root), keys.log_weight());
        let replica = keys.replica_mut(root);
        let handled = match frame {
            Some(frame) => link.handle_frame(replica, self.uptime, frame),
            None => link.resume(replica, self.uptime),
        };
        // The peer has reported its version, or has answered and lacks nothing.
        if !link.peer_version().is_empty() || link.is_idle(replica) {
            keys.record_peer_version(root);
        }
        if link.is_deferring() {
            open.held.entry(number).or_default();
        } else if open.held.get(&number).is_some_and(VecDeque::is_empty) {
            open.held.remove(&number);
        }
        keys.review(root);
        if root != CLUSTER && *keys.replica(root).version() != before {
            keys.merged(root, &before);
            let weight = keys.log_weight().saturating_sub(weight);
            self.backpressure.handle_writes(open.peer.id, weight, open.relays.is_peer_meshed());
        }
        if let Err(error) = handled {
            tracing::warn!(peer = %open.peer.name, "a frame was refused: {error}");
            // After some errors the link recovers by itself. Otherwise a new connection begins with
            // a comparison of versions.
            if !error.should_wait() {
                self.disconnect(connection);
            }
        }
    }

    /// Passes frames to the connections, as many as there is room for. Links send only durable events.
    pub(crate) fn send(&mut self, keys: &mut Keyspace, outbox: &mut impl Outbox) {
        let (broadcasts, asks_peers) = (std::mem::take(&mut self.broadcasts), !self.has_jetstream());
        let rounds: Vec<_> = std::mem::take(&mut self.expiry.questions);
        self.links.is_late = false;
        self.keep_no_large_write_for_absent(keys);
        self.shorten_logs(keys);
        self.report_shards(keys);
        self.apply_backpressure(keys);
        if self.links.all.is_empty() {
            self.links.batching = Batching::default();
            return;
        }
        self.update_ceilings(keys, false);
        let [messages, broadcasts] = [true, false].map(|is_message| -> Vec<Arc<[u8]>> {
            let frames = broadcasts.iter().filter(|frame| matches!(frame, Frame::Published(_)) == is_message);
            frames.map(|frame| frame.encode().into()).collect()
        });
        // Clients of this node or of a peer may wait for the writes, and a transfer is slow enough.
        let is_awaited = self.waiting() > 0
            || !messages.is_empty()
            || self.links.all.values().any(|open| !open.urgent.is_empty() || !open.owed.is_empty())
            || keys.busy().next().is_some();
        let logged = Logged { events: keys.logged_events(), bytes: keys.logged_bytes() };
        let is_held = self.links.batching.hold(self.uptime, logged, is_awaited);
        for (&connection, open) in &mut self.links.all {
            // Without the list, a new node would take itself and this peer for all members, or for a
            // quorum.
            if open.has_list {
                for round in &rounds {
                    open.push(&Frame::Round(abridge(&open.links, round.clone())));
                }
                // Questions are taken only when there is room, so none pile up for a node that hangs.
                while asks_peers
                    && open.urgent.len() < MAX_FRAMES
                    && let Some((number, questions)) = self.quorum_waits.first_from(open.first_unsent)
                {
                    let frames = questions.map(|question| Frame::Question(abridge(&open.links, question)));
                    open.urgent.extend(frames.map(|frame| frame.encode()));
                    open.first_unsent = number + 1;
                }
            }
            open.messages.extend(&messages, &open.peer.name);
            open.broadcasts.extend(&broadcasts, &open.peer.name);
            if open.sent_ceilings != self.stability.ceilings {
                // No report may overtake them.
                if !outbox.has_room(connection) {
                    continue;
                }
                open.sent_ceilings.clone_from(&self.stability.ceilings);
                outbox.push(connection, Frame::Ceilings(open.sent_ceilings.clone()).encode());
            }
            while outbox.has_room(connection)
                && let Some(frame) = open.urgent.pop_front().or_else(|| open.broadcasts.pop())
            {
                outbox.push(connection, frame);
            }
            if is_held {
                continue;
            }
            // An iteration begins where the last one has ended, so that a busy shard does not hold
            // up the others.
            for root in (open.next..open.links.len()).chain(0..open.next) {
                while outbox.has_room(connection)
                    && let Some(frame) = open.links[root].poll_frame(keys.replica_mut(root), self.uptime)
                {
                    outbox.push(connection, tagged(root as u8, frame));
                }
                if outbox.must_yield() {
                    (open.next, self.links.is_late) = ((root + 1) % open.links.len(), true);
                    break;
                }
            }
            while outbox.has_room(connection)
                && let Some(frame) = open.messages.pop()
            {
                outbox.push(connection, frame);
            }
        }
    }

    /// Reports the versions of several shards as early as that of a single one. After a transfer, the writers of the
    /// peers [wait](super::backpressure) for these reports.
    fn report_shards(&mut self, keys: &Keyspace) {
        if keys.shards().len() == 1 || self.has_jetstream() {
            return;
        }
        let Links { all, reported_shards, .. } = &mut self.links;
        reported_shards.resize(keys.shards().len(), (0, 0));
        let max_bytes = MAX_UNREPORTED_BYTES / keys.shards().len() as u64;
        for (shard, (replica, (at, bytes))) in keys.shards().iter().zip(reported_shards).enumerate() {
            let grown = replica.logged_bytes().abs_diff(*bytes);
            let is_due = grown >= max_bytes || grown > 0 && self.uptime >= *at + TICK.as_millis() as u64;
            if is_due && replica.is_stored() {
                (*at, *bytes) = (self.uptime, replica.logged_bytes());
                all.values_mut().for_each(|open| open.links[shard].report_version());
            }
        }
    }

    /// Drops the writes from the log that all members have, and lets the members do the same. A member that has
    /// missed more than the log holds needs a transfer anyway, so nothing is kept for it.
    fn shorten_logs(&mut self, keys: &mut Keyspace) {
        let (Links { all, reported: (reported, reported_at, reported_bytes), absent, .. }, replica) =
            (&mut self.links, keys.replica(0));
        let is_alone = all.is_empty() && self.members.is_empty();
        if is_alone && replica.log_len().0 == 0 && self.uptime == *reported_at {
            return;
        }
        let is_urgent = keys.log_displaces_keys();
        let interval = if is_urgent { URGENT_REPORT_INTERVAL } else { TICK.as_millis() as u64 };
        let has_grown = replica.logged_bytes() >= *reported_bytes + MAX_UNREPORTED_BYTES;
        // A report that is delayed until the fsync would arrive late, and the peer would send events twice.
        let is_due = is_alone || (has_grown || self.uptime >= *reported_at + interval) && replica.is_stored();
        if !(keys.has_one_log() && (is_due || is_urgent)) {
            return;
        }
        if is_due && reported != replica.version() {
            reported.clone_from(replica.version());
            all.values_mut().for_each(|open| open.links[0].report_version());
        }
        if is_due {
            (*reported_at, *reported_bytes) = (self.uptime, replica.logged_bytes());
        }
        let is_connected = |id: &NodeId| all.values().any(|open| open.peer.id == *id);
        absent.retain(|id, _| self.members.contains_key(id) && !is_connected(id));
        let mut needs_log = false;
        for id in self.members.keys().filter(|id| !is_connected(id)) {
            let kept = absent
                .entry(*id)
                .or_insert_with(|| Some((replica.version().clone(), self.uptime + RESUME_TIMEOUT)));
            needs_log |= kept
                .as_ref()
                .is_some_and(|(version, until)| self.uptime < *until || replica.reaches(version));
        }
        if !needs_log {
            let known = all.values().map(|open| open.links[0].peer_version());
            keys.forget(&known.fold(replica.version().clone(), |all, version| all.intersection(version)));
        }
    }

    /// Lets the members without a connection catch up by a transfer if this iteration has logged a large write. From the
    /// log, they would apply it in one step.
    fn keep_no_large_write_for_absent(&mut self, keys: &mut Keyspace) {
        // A transfer that resumes needs the log.
        if keys.take_large_write() && !keys.has_transfer(false) {
            let absent =
                self.members.keys().filter(|id| self.links.all.values().all(|open| open.peer.id != **id));
            self.links.absent = absent.map(|id| (*id, None)).collect();
        }
    }

    /// Drops the writes that only the members without a connection lack. Those will need a transfer.
    pub(crate) fn keep_no_log_for_absent(&mut self) {
        self.links.absent.values_mut().for_each(|kept| *kept = None);
    }

    /// Returns the running transfers of the keys.
    pub(crate) fn transfers(&self, keys: &Keyspace) -> Vec<Progress> {
        let names = || self.peers.iter().map(|peer| &peer.name).chain(self.members.values());
        let mut all: BTreeMap<(PeerName, bool), Vec<Transfer>> = BTreeMap::new();
        for shard in keys.busy().flat_map(Replica::transfers) {
            all.entry((shard.peer, shard.is_incoming)).or_default().push(shard);
        }
        // The bounded counters are shown if they take longer than the keys.
        for counters in keys.cluster().transfers().filter(|counters| counters.total_keys > MIN_SHOWN_COUNTERS)
        {
            all.entry((counters.peer, counters.is_incoming)).or_insert(vec![counters]);
        }
        let progress = all.into_iter().filter_map(|((peer, is_incoming), shards)| {
            let node = names().find(|name| peer_name(name) == peer)?.clone();
            let sum = |figure: fn(&Transfer) -> u64| shards.iter().map(figure).sum::<u64>();
            // Keys that were written since the start count too.
            let percent = (100 * sum(|shard| shard.keys) / sum(|shard| shard.total_keys).max(1)).min(99);
            Some(Progress { node, is_incoming, percent, bytes: sum(|shard| shard.bytes) })
        });
        progress.collect()
    }

    /// Logs the progress of the transfers that take longer than a tick.
    fn log_transfers(&mut self, keys: &Keyspace) {
        let mut ended = std::mem::take(&mut self.links.transfers);
        for Progress { node, is_incoming, percent, bytes } in self.transfers(keys) {
            let transfer = (node, is_incoming);
            let mut next = ended.remove(&transfer).unwrap_or_default();
            if self.uptime >= next {
                let message = if is_incoming { "receiving keys" } else { "sending keys" };
                tracing::info!(peer = %transfer.0, percent, bytes, "{message}");
                next = self.uptime + PROGRESS_INTERVAL;
            }
            self.links.transfers.insert(transfer, next);
        }
        ended.into_keys().for_each(|(node, _)| tracing::info!(peer = %node, "transfer ended"));
    }

    /// Returns the monotonic time at which there is work, if nothing happens before.
    pub(crate) fn poll_timeout(&self, outbox: &impl Outbox) -> Option<u64> {
        if self.links.is_late || self.expiry.is_purging() || self.links.is_holding() {
            return Some(0);
        }
        if let Some(at) = self.links.batching.timeout() {
            return Some(at);
        }
        // A connection without room wakes the event loop itself when it has written its frames.
        let ready = self.links.all.iter().filter(|(connection, _)| outbox.has_room(**connection));
        ready.flat_map(|(_, open)| &open.links).filter_map(Link::poll_timeout).min()
    }

    /// Answers the questions whose version is covered here. Everything must be on the disk.
    pub(super) fn answer(&mut self, keys: &Keyspace) {
        // An older copy may have forgotten a reset that is still on its way to the peer.
        let may_report = !self.is_older_copy(keys);
        for Open { links, urgent, owed, owed_rounds, has_sent_reports, .. } in self.links.all.values_mut() {
            if may_report && !std::mem::replace(has_sent_reports, true) {
                urgent.extend(keys.shards().iter().enumerate().map(|(shard, replica)| {
                    Frame::FirstReport(Question { number: 0, shard, version: replica.version().clone() })
                        .encode()
                }));
            }
            let mut answer = |owed: &mut Vec<Question>, frame: &dyn Fn(Question) -> Frame<'static>| {
                owed.retain(|question| {
                    let version = keys.replica(question.shard).version();
                    let is_due = urgent.len() < MAX_URGENT_FRAMES && version.covers(&question.version);
                    if is_due {
                        let answer = Question { version: version.clone(), ..*question };
                        urgent.push_back(frame(abridge(links, answer)).encode());
                    }
                    !is_due
                });
            };
            answer(owed_rounds, &|answer| Frame::RoundAnswer(keys.now(), answer));
            answer(owed, &Frame::Answer);
        }
    }

    /// Advances the time of SWIM and of the breakers by a tick, and sends pings and digests.
    pub(super) fn tick_links(&mut self, keys: &mut Keyspace) {
        let all = &mut self.links.all;
        all.values_mut().for_each(|open| open.silence += TICK);
        for id in self.liveness.pass(TICK, all.values().map(|open| open.peer.id)) {
            if let Some(breaker) = self.members.get(&id).and_then(|at| self.breakers.get_mut(at)) {
                breaker.skip_pause();
            }
        }
        while let Some((to, packet)) = self.liveness.poll_packet() {
            if let Some(open) = all.values_mut().find(|open| open.peer.id == to) {
                open.push(&Frame::Swim(&packet));
            }
        }
        self.links.is_surveyed = false;
        self.survey(keys);
        self.pass_breakers(TICK);
        self.log_transfers(keys);
        self.tick_relays(keys);
        self.update_ceilings(keys, true);
        if self.uptime >= self.links.ping_at && !self.links.all.is_empty() {
            self.links.ping_at = self.uptime + PING_INTERVAL;
            let probes = self.digests.poll_probes(keys, self.uptime).into_iter().map(Frame::Probe);
            for frame in [Frame::Ping(self.uptime)].into_iter().chain(probes) {
                self.links.all.values_mut().for_each(|open| open.push(&frame));
            }
        }
    }

    fn tick_relays(&mut self, keys: &Keyspace) {
        let is_direct = |id: &NodeId| self.peers.iter().any(|peer| peer.id == *id && peer.answers);
        // With one peer, a relayed write has no other way.
        let is_meshed = keys.has_one_log() && self.peers.len() > 1 && self.members.keys().all(is_direct);
        for open in self.links.all.values_mut() {
            let message = open.relays.tick(&mut open.links[0], keys.replica(0).log_position(), is_meshed);
            open.urgent.extend(message.map(|frame| frame.encode()));
        }
    }

    /// Returns true if the peers that answer have acknowledged all writes of this node.
    pub(crate) fn has_delivered(&self, keys: &Keyspace) -> bool {
        let answering = self.links.all.values().filter(|open| open.answers(&self.liveness));
        let mut each = answering.flat_map(|open| open.links.iter().zip(keys.shards()));
        each.all(|(link, shard)| link.peer_version().last(shard.id()) >= shard.version().last(shard.id()))
    }

    /// Updates the peers, the members and the breakers, if they may have changed.
    pub(super) fn survey(&mut self, keys: &mut Keyspace) {
        if std::mem::replace(&mut self.links.is_surveyed, true) {
            return;
        }
        let is_retired = keys.is_retired(self.id());
        // The next handshake reports the reason.
        self.links.all.retain(|_, open| !is_retired && !keys.is_retired(open.peer.id));
        for open in self.links.all.values_mut().filter(|open| !open.has_list) {
            let link = &open.links[keys.shards().len()];
            let has_reported = !link.peer_version().is_empty() || link.is_idle(keys.cluster());
            open.has_list = has_reported && keys.cluster().version().covers(link.peer_version());
            if open.has_list {
                // Clients may be waiting for the answers of this peer.
                (self.expiry.next_at, self.links.ping_at) = (0, 0);
            }
        }
        let peer = |open: &Open| {
            let each = open.links.iter().zip(keys.shards());
            let lacks =
                each.map(|(link, shard)| shard.version().difference(link.peer_version()).dot_count()).sum();
            Peer {
                id: open.peer.id,
                name: open.peer.name.clone(),
                lacks,
                answers: open.answers(&self.liveness),
            }
        };
        self.peers = self.links.all.values().map(peer).collect();
        self.read_list(keys);
        keys.set_catching_up(self.own_writers(keys).is_some());
        self.register(keys);
        self.pass_breakers(Duration::ZERO);
        self.track_retirements(keys);
    }
}

#[cfg(test)]
pub(crate) mod tests;
