//! The links to other nodes. Each connection carries a link for every shard, and one for the list
//! of nodes.
//!
//! ```text
//! frame    number of the shard (1)      a frame of its link
//!          f5                           a digest of some keys: see `digests`
//!          f6                           the version from which on the sender's reports count for settling
//!          f7, f8                       the sender's system clock, and a request for it
//!          f9, fa                       an answer, and a question of a round: see `expiry`
//!          fb                           a packet of SWIM: see `liveness`
//!          fc                           a request for rights to a bounded counter
//!          fd, fe                       an answer, and a question: see `agreement`
//!          ff                           a published message
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use rejoin::Version;
use rejoin::causality::Ticks;
use rejoin::codec::Codec;
use rejoin::sync::{Config, Link, PeerName, Transport};
use tokio::sync::mpsc;

use super::breaker::GRACE;
use super::digests::Probe;
use super::escrow::RightsRequest;
use super::expiry::clock::Reading;
use super::expiry::rounds::MAX_OPEN;
use super::membership::Term;
use super::quorum::Question;
use crate::db::{Db, Message, Peer};
use crate::keyspace::entry::{Blob, Keys};
use crate::keyspace::sharding::CLUSTER;
use crate::storage::identity::NodeId;

/// The maximum number of frames that wait to be written to a connection. Links produce the next
/// ones only when there is room.
pub(crate) const MAX_FRAMES: usize = 64;
/// The first byte of a frame with a published message. Frames of links begin with the number of a
/// shard.
const MESSAGE: u8 = 0xff;
/// The first bytes of a question about a shard, and of its answer.
const QUESTION: u8 = 0xfe;
const ANSWER: u8 = 0xfd;
/// The first byte of a request for rights to a bounded counter.
const WISH: u8 = 0xfc;
/// The first byte of a packet of SWIM.
const SWIM: u8 = 0xfb;
/// The first bytes of the question of a round, and of its answer.
const ROUND: u8 = 0xfa;
const ROUND_ANSWER: u8 = 0xf9;
/// The first bytes of a request for the system clock, and of its answer.
const PING: u8 = 0xf8;
const PONG: u8 = 0xf7;
/// The first byte of the first report that counts for settling.
const FIRST_REPORT: u8 = 0xf6;
/// The first byte of a digest.
const PROBE: u8 = 0xf5;
/// The time between two requests for a peer's clock, and between two digests, in milliseconds.
const PING_INTERVAL: u64 = 1_000;
/// The maximum number of urgent frames that wait for a connection, so that a peer that does not
/// read cannot fill the memory.
const MAX_URGENT_FRAMES: usize = 1_024;
/// The maximum number of questions of a node that wait for their answers. More of them are dropped,
/// so that a peer cannot fill the memory.
const MAX_QUESTIONS: usize = 10_000;
/// The time for one shard after which the clients are served first. After a long absence of a node,
/// all facts are compared.
const LONG: Duration = Duration::from_millis(10);
/// The largest published message that is passed on, in bytes. It must fit in a frame: see
/// [`peers`](crate::peers).
const MAX_TEXT_BYTES: usize = 60_000;
/// The least number of new events for which a shard is settled.
const FEW: usize = 32;

/// A connection with another node.
pub(crate) struct Connection {
    pub(crate) id: NodeId,
    /// The terms of that node and of this one, as that node knows them.
    pub(crate) terms: [Term; 2],
    /// The address of the node, as the node itself has reported it.
    pub(crate) name: String,
    /// True if that node has opened the connection.
    pub(crate) is_incoming: bool,
    pub(crate) frames: mpsc::Sender<Vec<u8>>,
}

/// An open connection, with the state of its links.
struct Open {
    connection: Connection,
    /// A link for each shard, and one for the cluster.
    links: Vec<Link<Keys>>,
    /// The versions that the node has reported, by shard; `None` while it may be an older copy.
    reports: Vec<Option<Report>>,
    /// True once this node has sent its first reports.
    has_vouched: bool,
    /// Questions and answers. They are sent before the frames of links, since clients wait for
    /// them.
    urgent: VecDeque<Vec<u8>>,
    /// Questions of the node that are not answered yet. Each is answered once its version is on the
    /// disk here.
    owed: Vec<Question>,
    /// The same for the questions of rounds.
    owed_rounds: Vec<Question>,
    /// The shard with which the next iteration begins.
    next: usize,
    /// The number of the first request whose questions were not sent yet.
    asked: u64,
    /// True once this node has the peer's list of members.
    has_list: bool,
    /// True once the peer has reported its version of each shard.
    has_reported: bool,
    /// The time since the last frame.
    silence: Duration,
}

impl Open {
    /// Queues a frame, unless the peer does not read them. It must be one that is repeated.
    fn push(&mut self, frame: Vec<u8>) {
        if self.urgent.len() < MAX_URGENT_FRAMES {
            self.urgent.push_back(frame);
        }
    }

    /// Handles a frame about rounds, clocks, reports or digests; `None` if it is malformed.
    fn handle_control(&mut self, first: u8, content: &[u8], db: &mut Db) -> Option<()> {
        let (id, shards) = (self.connection.id, db.keys.all.len());
        let question = |(number, shard, version): (u64, u16, Version)| {
            Some(Question { number, shard: shard.into(), version }).filter(|question| question.shard < shards)
        };
        match first {
            ROUND => {
                let new = question(Codec::decode(content).ok()?)?;
                // The peer has given up the earlier rounds.
                let first = new.number.saturating_sub(MAX_OPEN as u64);
                self.owed_rounds
                    .retain(|old| old.shard != new.shard || (first..new.number).contains(&old.number));
                self.owed_rounds.push(new);
            }
            ROUND_ANSWER => {
                let (time, answer) = Codec::decode(content).ok()?;
                db.expiry.handle_answer(id, question(answer)?, time);
            }
            PING => self.push(frame(PONG, &(u64::decode(content).ok()?, db.expiry.system_clock()))),
            PONG => {
                let (sent, time): (u64, u64) = Codec::decode(content).ok()?;
                // Later times cannot be written.
                let time = Some(time).filter(|time| *time < Ticks::LAST_MILLIS / 2)?;
                db.handle_peer_clock(id, &self.connection.name, Reading::new(time, sent, db.expiry.uptime));
            }
            FIRST_REPORT => {
                let Question { shard, version, .. } = question(Codec::decode(content).ok()?)?;
                self.reports[shard] = Some(Report { met: Version::new(), next: version });
            }
            _ => db.handle_probe(id, &self.connection.name, Probe::decode(content).ok()?),
        }
        Some(())
    }

    fn answers(&self, db: &Db) -> bool {
        // The verdict of SWIM may come from a node that is cut off, so a recent frame overrules it.
        self.silence < GRACE || db.liveness.answers(self.connection.id)
    }
}

/// The versions of a shard that another node has reported.
#[derive(Clone, Debug, Default)]
struct Report {
    /// The last reported version that this node covers.
    met: Version,
    /// A later version, which this node may not cover yet.
    next: Version,
}

pub(crate) struct Links {
    all: BTreeMap<u64, Open>,
    /// The name of this node.
    name: String,
    /// The number of the next connection.
    next: u64,
    begun: Instant,
    /// True if the last iteration had no time for all shards.
    is_late: bool,
    /// The shard that is settled next, and the earliest time for that.
    next_settled: (usize, Instant),
    /// True if the connections or the list may have changed since the last survey.
    has_news: bool,
    /// The retired nodes, and the version of the list at their last change.
    retired: (Vec<NodeId>, Version),
    /// True if peers may have reported their versions before they knew of a retirement.
    has_old_reports: bool,
    /// The monotonic time of the next requests for clocks.
    ping_at: u64,
}

impl Links {
    pub(crate) fn new(name: String) -> Self {
        let begun = Instant::now();
        Links {
            all: BTreeMap::new(),
            name,
            next: 0,
            begun,
            is_late: false,
            next_settled: (0, begun),
            has_news: true,
            retired: Default::default(),
            has_old_reports: false,
            ping_at: 0,
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Adds a connection. Returns its number, or `None` if the node is connected already. If both
    /// nodes have connected at the same time, both keep the connection that the node with the
    /// lesser name has opened.
    pub(crate) fn connect(&mut self, connection: Connection, db: &mut Db) -> Result<Option<u64>, String> {
        db.meet(connection.id, connection.terms)?;
        self.drop_closed();
        let mut others = self.all.values().map(|other| &other.connection);
        if let Some(twin) = others.find(|other| other.id == connection.id && other.name != connection.name) {
            return Err(same_identity(&twin.name));
        }
        // The new node would take the running one for its predecessor, and retire it.
        let is_rival = |open: &Open| {
            open.connection.id != connection.id && open.connection.name == connection.name && open.answers(db)
        };
        if self.all.values().any(is_rival) {
            return Err("it has the address of a running member: give each its own --advertise".into());
        }
        let name_of_opener = |connection: &Connection| {
            if connection.is_incoming { &connection.name } else { &self.name }.clone()
        };
        // Both nodes compare the same two names. If each kept its own connection, both would be
        // closed.
        let before = self.all.iter().find(|(_, other)| other.connection.name == connection.name);
        if let Some((number, other)) = before {
            if name_of_opener(&other.connection) <= name_of_opener(&connection) {
                return Ok(None);
            }
            let number = *number;
            self.all.remove(&number);
        }
        let mut config = Config::default();
        // TCP loses nothing, so links need no retransmission while the connection lasts.
        config.transport = Transport::Ordered;
        // A whole shard is one message, and the peer has authenticated itself.
        config.limits.bytes = u64::MAX;
        // FNV-1a with 128 bits. The links identify a peer by a number.
        let name = connection.name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash: u128, byte| {
            (hash ^ u128::from(byte)).wrapping_mul(0x0100_0000_0000_0000_0000_013b)
        });
        let name = PeerName::from_u128(name);
        let shards = db.keys.all.len();
        let links = (0..=shards).map(|_| Link::random(config.clone()).authenticated_as(name)).collect();
        let reports = vec![None; shards];
        self.next += 1;
        let open = Open {
            connection,
            links,
            reports,
            urgent: VecDeque::new(),
            owed: Vec::new(),
            owed_rounds: Vec::new(),
            has_vouched: false,
            next: 0,
            // A waiting request may need the answer of this very node.
            asked: 0,
            has_list: false,
            has_reported: false,
            silence: Duration::ZERO,
        };
        self.all.insert(self.next, open);
        self.has_news = true;
        Ok(Some(self.next))
    }

    /// Removes the connections whose task has ended without a message.
    fn drop_closed(&mut self) {
        self.all.retain(|_, open| !open.connection.frames.is_closed());
    }

    pub(crate) fn disconnect(&mut self, connection: u64) {
        self.has_news = true;
        self.all.remove(&connection);
    }

    /// Handles a frame. While the disk fails, the connection is closed instead: the events could
    /// not be stored.
    pub(crate) fn handle(&mut self, connection: u64, frame: &[u8], db: &mut Db) {
        let now = self.now();
        let Some(open) = self.all.get_mut(&connection) else { return };
        open.silence = Duration::ZERO;
        if db.handle_broadcast(frame) {
            return;
        }
        let Some((first, frame)) = frame.split_first() else { return };
        if *first == SWIM {
            db.liveness.handle_packet(frame);
            return;
        }
        if (PROBE..=ROUND).contains(first) {
            open.handle_control(*first, frame, db);
            return;
        }
        if *first == QUESTION || *first == ANSWER {
            let Ok((number, shard, version)) = <(u64, u16, Version)>::decode(frame) else { return };
            // The number comes from another program, and is used as an index below.
            let shard = usize::from(shard);
            if shard >= db.keys.all.len() {
                return;
            }
            if *first == ANSWER {
                db.answered_by(
                    open.connection.id,
                    &open.connection.name,
                    Question { number, shard, version },
                );
            } else if open.owed.len() < MAX_QUESTIONS {
                open.owed.push(Question { number, shard, version });
            }
            return;
        }
        let root = usize::from(*first);
        let Some(link) = open.links.get_mut(root).filter(|_| db.problem.is_none()) else {
            self.all.remove(&connection);
            return;
        };
        // The link of the cluster follows those of the shards.
        let root = if root < db.keys.all.len() { root } else { CLUSTER };
        self.has_news |= root == CLUSTER;
        let before = db.keys.watch(root);
        let replica = db.keys.replica(root);
        let handled = link.handle_frame(replica, now, frame);
        // The peer has reported its version, or has answered and lacks nothing.
        if !link.peer_version().is_empty() || link.is_idle(replica) {
            db.keys.record_peer_version(root);
        }
        if root != CLUSTER && *db.keys.all[root].version() != before {
            db.merged(root, &before);
        }
        if let Err(error) = handled {
            tracing::warn!(peer = %open.connection.name, "a frame was refused: {error}");
            // After some errors the link recovers by itself. Otherwise a new connection begins with
            // a comparison of versions.
            if !error.should_wait() {
                self.all.remove(&connection);
            }
        }
    }

    /// Passes frames to the connections, as many as there is room for.
    pub(crate) fn send(&mut self, db: &mut Db) {
        self.drop_closed();
        let now = self.now();
        let messages: Vec<_> = db.published.drain(..).filter_map(|message| message_frame(&message)).collect();
        db.quorum_waits.new.clear();
        let rights_requests = std::mem::take(&mut db.rights_requests);
        self.is_late = false;
        for question in db.expiry.questions.drain(..) {
            // Without the list, a new node would take itself and this peer for all members.
            self.all
                .values_mut()
                .filter(|open| open.has_list)
                .for_each(|open| open.push(question.frame(ROUND)));
        }
        for Open { connection, links, urgent, next, asked, has_list, .. } in self.all.values_mut() {
            for message in &messages {
                // Published messages have no guarantee. Without room the message is lost, as it is
                // for a slow client.
                _ = connection.frames.try_send(message.clone());
            }
            // Questions are taken only when there is room, so none pile up for a node that hangs.
            // Without the list, a new node would take itself and this peer for a quorum.
            while *has_list
                && db.engine.is_none()
                && urgent.len() < MAX_FRAMES
                && let Some((number, questions)) = db.quorum_waits.first_from(*asked)
            {
                urgent.extend(questions.map(|question| question.frame(QUESTION)));
                *asked = number + 1;
            }
            // A request for rights is repeated when the client tries again.
            urgent.extend(
                rights_requests
                    .iter()
                    .map(rights_request_frame)
                    .take(MAX_URGENT_FRAMES.saturating_sub(urgent.len())),
            );
            while !urgent.is_empty()
                && let Ok(place) = connection.frames.try_reserve()
            {
                if let Some(frame) = urgent.pop_front() {
                    place.send(frame);
                }
            }
            // An iteration begins where the last one has ended, so that a busy shard does not hold
            // up the others.
            let first = *next;
            for root in (first..links.len()).chain(0..first) {
                let (link, begun) = (&mut links[root], Instant::now());
                while let Ok(place) = connection.frames.try_reserve()
                    && let Some(mut frame) = link.poll_frame(db.keys.replica(root), now)
                {
                    frame.insert(0, u8::try_from(root).unwrap_or(MESSAGE));
                    place.send(frame);
                }
                if begun.elapsed() > LONG {
                    (*next, self.is_late) = ((root + 1) % links.len(), true);
                    break;
                }
            }
        }
    }

    /// Answers the questions whose version is covered here. It is called when everything is on the
    /// disk.
    pub(crate) fn answer(&mut self, db: &Db) {
        for Open { urgent, owed, owed_rounds, has_vouched, .. } in self.all.values_mut() {
            // An older copy may have forgotten a reset that is still on its way to the peer.
            if !db.is_older_copy() && !std::mem::replace(has_vouched, true) {
                urgent.extend(db.keys.all.iter().enumerate().map(|(shard, replica)| {
                    Question { number: 0, shard, version: replica.version().clone() }.frame(FIRST_REPORT)
                }));
            }
            owed_rounds.retain(|question| {
                let version = db.keys.all[question.shard].version();
                let is_due = urgent.len() < MAX_URGENT_FRAMES && version.covers(&question.version);
                if is_due {
                    let answer = (question.number, question.shard as u16, version.clone());
                    urgent.push_back(frame(ROUND_ANSWER, &(db.keys.now, answer)));
                }
                !is_due
            });
            owed.retain(|question| {
                let version = db.keys.all[question.shard].version();
                let is_due = urgent.len() < MAX_URGENT_FRAMES && version.covers(&question.version);
                if is_due {
                    let answer = Question { version: version.clone(), ..*question };
                    urgent.push_back(answer.frame(ANSWER));
                }
                !is_due
            });
        }
    }

    /// Returns the time in milliseconds after which a link has something to send, if nothing
    /// happens before.
    pub(crate) fn timeout(&self) -> Option<u64> {
        if self.is_late {
            return Some(0);
        }
        // A connection without room wakes the thread itself when it has written its frames.
        let ready = self.all.values().filter(|open| open.connection.frames.capacity() > 0);
        let first = ready.flat_map(|open| &open.links).filter_map(Link::poll_timeout).min();
        first.map(|at| at.saturating_sub(self.now()))
    }

    /// Settles one shard: combines the increments of counters that every node has. Before that, a
    /// concurrent deletion on another node may have seen some of them and not others, so each is
    /// kept. While a node is away, nothing is settled.
    pub(crate) fn settle(&mut self, db: &mut Db) {
        let ((first, from), begun) = (self.next_settled, Instant::now());
        if begun < from {
            return;
        }
        // Any number of nodes may write to the shards of an engine, and no list has all of them.
        if db.store_has_engine() || db.own_writers().is_some() {
            return;
        }
        // A peer that has not received a retirement may still apply events of the retired node.
        let is_informed = |open: &Open| {
            open.has_list && open.links[db.keys.all.len()].peer_version().covers(&self.retired.1)
        };
        let is_ready =
            |id: &NodeId| self.all.values().any(|open| open.connection.id == *id && is_informed(open));
        if !db.cluster.members.keys().all(is_ready) {
            return;
        }
        for shard in (first..db.keys.all.len()).chain(0..first) {
            let replica = &mut db.keys.all[shard];
            let mut stable = replica.version().clone();
            for open in self.all.values_mut() {
                // This node covers the report now. So every event that is still to arrive was
                // written by a node that already had the events of the report.
                let Some(Report { met, next }) = &mut open.reports[shard] else { return };
                if replica.version().covers(next) {
                    *met = std::mem::replace(next, open.links[shard].peer_version().clone());
                }
                let missing = stable.difference(met);
                stable.subtract(&missing);
            }
            // Settling walks through the whole shard, which is worth it once there are as many new
            // events as keys.
            let changed = stable.difference(replica.state().horizon()).dot_count();
            if changed >= replica.len().max(FEW) as u128 {
                // A peer may have received a deletion from the retired node after its report. New
                // connections begin with new reports.
                if std::mem::take(&mut self.has_old_reports) {
                    self.all.clear();
                    self.has_news = true;
                    return;
                }
                replica.settle(&stable);
                db.keys.changed(shard);
                // A hash with a million fields takes tens of milliseconds. The pause limits
                // settling to a fiftieth of the time.
                self.next_settled = ((shard + 1) % db.keys.all.len(), begun + begun.elapsed() * 50);
                return;
            }
        }
    }

    /// Passes on the first reports of peers, and updates the readiness of the node.
    pub(crate) fn update_readiness(&mut self, db: &mut Db) {
        for open in self.all.values_mut().filter(|open| !open.has_reported) {
            open.has_reported = open.links.iter().all(Link::has_peer_version);
            if open.has_reported {
                let versions = open.links.iter().map(|link| link.peer_version().clone()).collect();
                db.handle_first_report(open.connection.id, versions);
            }
        }
        db.update_readiness(self.all.values().all(|open| open.has_reported));
    }

    /// Advances the time of SWIM and of the breakers.
    pub(crate) fn pass(&mut self, time: Duration, db: &mut Db) {
        self.all.values_mut().for_each(|open| open.silence += time);
        let mut open: Vec<&mut Open> = self.all.values_mut().collect();
        for id in db.liveness.pass(time, open.iter().map(|open| open.connection.id)) {
            if let Some(breaker) = db.cluster.members.get(&id).and_then(|at| db.breakers.get_mut(at)) {
                breaker.hurry();
            }
        }
        while let Some((to, packet)) = db.liveness.poll_packet() {
            if let Some(open) =
                open.iter_mut().find(|open| open.connection.id == to && open.urgent.len() < MAX_URGENT_FRAMES)
            {
                open.urgent.push_back([&[SWIM], &packet[..]].concat());
            }
        }
        self.has_news = true;
        self.survey(db);
        db.pass_breakers(time);
        self.ping(db);
        let listed = self.all.values().filter(|open| open.has_list);
        db.update_catch_up(&listed.map(|open| open.connection.id).collect());
    }

    /// Asks the peers for their clocks, and sends them the next digests.
    fn ping(&mut self, db: &mut Db) {
        let now = db.expiry.uptime;
        if now >= self.ping_at && !self.all.is_empty() {
            self.ping_at = now + PING_INTERVAL;
            let probes = db.poll_probes();
            for open in self.all.values_mut() {
                open.push(frame(PING, &now));
                probes.iter().for_each(|probe| open.push(frame(PROBE, probe)));
            }
        }
    }

    /// Updates the peers, the members and the breakers of the server, if they may have changed.
    pub(crate) fn survey(&mut self, db: &mut Db) {
        if !std::mem::take(&mut self.has_news) {
            return;
        }
        let (keys, is_retired) = (&db.keys, db.keys.is_retired(db.id()));
        // The next handshake reports the reason.
        self.all.retain(|_, open| !is_retired && !keys.is_retired(open.connection.id));
        for open in self.all.values_mut().filter(|open| !open.has_list) {
            let link = &open.links[keys.all.len()];
            let has_reported = !link.peer_version().is_empty() || link.is_idle(&keys.cluster);
            open.has_list = has_reported && keys.cluster.version().covers(link.peer_version());
            if open.has_list {
                // Clients may be waiting for the answers of this peer.
                (db.expiry.next_at, self.ping_at) = (0, 0);
            }
        }
        db.peers = self.peers(db);
        db.read_list();
        db.register();
        db.pass_breakers(Duration::ZERO);
        let retired = db.cluster.retired.keys();
        if retired.clone().ne(&self.retired.0) {
            self.has_old_reports = true;
            self.retired = (retired.copied().collect(), db.keys.cluster.version().clone());
        }
    }

    /// Returns the connected nodes, and the number of events that each lacks.
    fn peers(&self, db: &Db) -> Vec<Peer> {
        let lacks = |links: &Vec<Link<Keys>>| {
            let each = links.iter().zip(&db.keys.all);
            each.map(|(link, shard)| shard.version().difference(link.peer_version()).dot_count()).sum()
        };
        let peer = |open @ Open { connection, links, .. }: &Open| Peer {
            id: connection.id,
            name: connection.name.clone(),
            lacks: lacks(links),
            answers: open.answers(db),
        };
        self.all.values().map(peer).collect()
    }
}

/// Returns the error for a node that has the identity of another one.
pub(crate) fn same_identity(other: &str) -> String {
    format!(
        "it has the identity of {other}. If both are running, a disk was cloned: start the clone with an \
         empty data directory"
    )
}

/// Returns a published message as it is sent, unless it is too large.
fn message_frame(message: &Message) -> Option<Vec<u8>> {
    let Message { channel, text, is_shard } = message;
    let content = (channel.len() + text.len() <= MAX_TEXT_BYTES)
        .then(|| (*is_shard, channel.clone(), text.clone()).encode());
    content.map(|content| [&[MESSAGE], &content[..]].concat())
}

fn frame(first: u8, content: &impl Codec) -> Vec<u8> {
    [&[first], &content.encode()[..]].concat()
}

fn rights_request_frame(rights_request: &RightsRequest) -> Vec<u8> {
    frame(WISH, rights_request)
}

/// Returns the published messages and the requests for rights of this iteration, as they are sent.
pub(crate) fn announcements(db: &Db) -> impl Iterator<Item = Vec<u8>> {
    db.rights_requests.iter().map(rights_request_frame).chain(db.published.iter().filter_map(message_frame))
}

impl Db {
    /// Handles a frame with a published message or a request for rights. Returns false if it is
    /// another one.
    pub(crate) fn handle_broadcast(&mut self, frame: &[u8]) -> bool {
        // A frame that cannot be decoded is ignored: the peer has authenticated itself, and may run a
        // newer version.
        match frame.split_first() {
            Some((&MESSAGE, content)) => {
                if let Ok((is_shard, channel, text)) = <(bool, Blob, Blob)>::decode(content) {
                    self.channels.messages.push_back(Message { channel, text, is_shard });
                }
                true
            }
            Some((&WISH, content)) => {
                _ = RightsRequest::decode(content).map(|rights_request| self.grant(rights_request));
                true
            }
            _ => false,
        }
    }
}

impl Question {
    fn frame(&self, first: u8) -> Vec<u8> {
        let shard = u16::try_from(self.shard).unwrap_or(u16::MAX);
        frame(first, &(self.number, shard, self.version.clone()))
    }
}

#[cfg(test)]
mod tests;
