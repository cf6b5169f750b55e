//! Shards that live in an engine (NATS JetStream), for data that is larger than the memory of a
//! node. A node opens a shard when a client asks for one of its keys, and closes it when memory runs
//! short. Any number of nodes write to one shard, since their writes merge.
//!
//! ```text
//! client -> shard -> disk -> answer
//!             ^        |
//!             |        +-> events that the stream lacks -> stream -> other nodes with the shard
//!             +------------------------------------------- stream <- other nodes
//! ```
//!
//! The disk of a node keeps every shard that it has opened, so the node continues while the engine is
//! away, and gives back what the engine has lost.
//!
//! ```text
//! engine     what a node knows about its shards; on the thread with the data
//! keeper     the tasks that keep open shards in step with the stream
//! stream     the operations that the tasks need
//! nats       these operations in JetStream
//! ```

mod keeper;
#[cfg(feature = "nats")]
mod nats;
#[cfg(test)]
mod simulated;
mod stream;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use rejoin::codec::Codec;
use rejoin::{Causal, Delta, Replica, Version};
use tokio::sync::{mpsc, watch};

#[cfg(feature = "nats")]
pub(super) use self::{keeper::Keeper, nats::connect};
use super::agreement::Question;
use super::links;
use super::server::Server;
use super::sharding::{CLUSTER, Roots};
use super::value::{Blob, Keys};

/// The size of the deltas after a snapshot from which on a new one is written, in bytes. If the
/// snapshot is larger, its size counts.
const LEAST_TAIL: usize = 256 << 10;
/// The time for which an unused shard stays open at least, in milliseconds. A request may consist of
/// several steps.
const REST: u64 = 1_000;

/// What a node knows about its shards in the engine.
#[derive(Debug)]
pub(crate) struct Engine {
    /// One place for each shard, and one for the cluster.
    places: Vec<Place>,
    /// Work for the tasks.
    requests: mpsc::UnboundedSender<Request>,
    /// Questions of clients with the level `quorum`.
    owed: Vec<Owed>,
    /// The reason why the engine does not answer, while that lasts.
    pub(crate) problem: Option<String>,
    /// The number of shards that were opened, and the milliseconds that it took.
    pub(crate) opened: (u64, u64),
    /// The shards that the disk has: a bit for each.
    local: Roots,
    /// True if shards are closed when memory runs short.
    can_close: bool,
}

/// A shard, as far as the engine is concerned.
#[derive(Debug, Default)]
struct Place {
    /// True if clients can use the shard.
    is_open: bool,
    /// Notifies the task of the shard of new writes. The task ends when this is dropped; without a
    /// task, the shard is closed.
    news: Option<watch::Sender<()>>,
    /// The events that the stream has.
    held: Version,
    /// The sequence number of the last message that was taken in.
    cursor: u64,
    /// The last message of the previous session.
    before: u64,
    /// The size of the latest snapshot, and of the deltas after it.
    sizes: (usize, usize),
    /// True if the latest snapshot must be replaced.
    must_save: bool,
    /// The last message that this node has asked to remove, with all before it.
    purged: u64,
    /// The time of the last use.
    used: u64,
}

/// Work for the tasks.
#[derive(Debug)]
pub(super) enum Request {
    /// Open a shard, and keep it in step with the stream until the sender of the news is dropped.
    Open { shard: usize, news: watch::Receiver<()> },
    /// Find the last message of a shard, for the question with this number.
    Last { shard: usize, number: u64 },
    /// Send bytes to all other nodes.
    Announce(Vec<u8>),
}

/// A question of a client that is answered once this node has everything up to a message, or once the
/// stream has a version.
#[derive(Debug)]
struct Owed {
    number: u64,
    shard: usize,
    awaited: Awaited,
}

#[derive(Debug)]
enum Awaited {
    /// This node has taken in the message; `None` until its number is known.
    Message(Option<u64>),
    /// The stream has these events.
    Events(Version),
}

/// The events of a shard that the stream lacks.
#[derive(Debug)]
enum Missing {
    Nothing,
    Events(Vec<u8>, Version),
    /// A snapshot is due, or the events are no longer known one by one.
    Snapshot,
}

impl Engine {
    /// Creates the record of a node that has some of its shards on the disk, each of them a bit. If
    /// `has_all` is true, all shards are in memory, and stay there.
    pub(super) fn new(requests: mpsc::UnboundedSender<Request>, local: Roots, has_all: bool) -> Self {
        let place = |shard| Place { is_open: has_all || shard == CLUSTER, ..Place::default() };
        Engine {
            places: (0..=CLUSTER).map(place).collect(),
            requests,
            owed: Vec::new(),
            problem: None,
            opened: (0, 0),
            // Every node needs the list of nodes.
            local,
            can_close: !has_all,
        }
    }

    /// Notifies the tasks of the shards that have changed, each of them a bit.
    pub(super) fn notify(&self, changed: &Roots) {
        for (shard, place) in self.places.iter().enumerate() {
            if changed.contains(shard) {
                place.news.iter().for_each(|news| _ = news.send_replace(()));
            }
        }
    }

    /// Returns the number of shards that clients can use.
    pub(crate) fn open_shards(&self) -> usize {
        self.places[..CLUSTER].iter().filter(|place| place.is_open).count()
    }

    fn begin_to_open(&mut self, shard: usize) {
        if self.places[shard].news.is_none() {
            let (sender, news) = watch::channel(());
            self.places[shard].news = Some(sender);
            self.request(Request::Open { shard, news });
        }
    }

    fn request(&self, request: Request) {
        // This fails only while the node stops.
        _ = self.requests.send(request);
    }
}

impl Server {
    /// Returns true if all of these shards are open. Begins to open the others.
    pub(crate) fn is_open(&mut self, shards: impl IntoIterator<Item = usize>) -> bool {
        let Some(engine) = &mut self.engine else { return true };
        shards.into_iter().fold(true, |is_open, shard| {
            engine.begin_to_open(shard);
            engine.places[shard].used = self.keys.now;
            is_open && engine.places[shard].is_open
        })
    }

    /// Begins to open a shard if the disk has it.
    fn visit(&mut self, shard: usize) {
        if let Some(engine) = &mut self.engine
            && (engine.local.contains(shard) || self.keys.loaded.contains(shard))
        {
            engine.begin_to_open(shard);
        }
    }

    /// Puts a replica that the disk has returned in its place.
    pub(super) fn recovered(&mut self, shard: usize, replica: Replica<Keys>) {
        self.keys.put(shard, replica);
        self.keys.loaded.insert(shard);
        self.engine.iter_mut().for_each(|engine| engine.local.insert(shard));
    }

    /// Returns true if clients can use a shard now.
    pub(crate) fn has_open(&self, shard: usize) -> bool {
        self.engine.as_ref().is_none_or(|engine| engine.places[shard].is_open)
    }

    /// Returns why a request waits for closed shards.
    pub(crate) fn why_closed(&self) -> Cow<'static, str> {
        match self.engine.as_ref().and_then(|engine| engine.problem.as_ref()) {
            Some(problem) => {
                format!("the engine does not answer ({problem}), and this node has no copy").into()
            }
            None => "the shard is still being opened".into(),
        }
    }

    fn place(&mut self, shard: usize) -> Option<&mut Place> {
        self.engine.as_mut().map(|engine| &mut engine.places[shard])
    }

    /// Begins to read a shard in the stream from the start.
    fn begin_reading(&mut self, shard: usize) {
        if let Some(place) = self.place(shard) {
            (place.held, place.before, place.cursor) = (Version::new(), place.cursor, 0);
            place.sizes = (0, 0);
        }
    }

    /// Takes in deltas from the stream, with the sequence number of the last one.
    fn take_in(&mut self, shard: usize, deltas: &[Vec<u8>], cursor: u64) -> Result<(), String> {
        // The shard may have been closed while the message was on its way.
        if !self.keys.loaded.contains(shard) {
            return Ok(());
        }
        let before = self.keys.replica(shard).version().clone();
        let mut has_news = false;
        for bytes in deltas {
            // An error ends the connection with the stream: without this delta, the rest would be
            // incomplete.
            let delta = Delta::<Keys>::decode(bytes).map_err(|error| {
                format!("a delta of shard {shard} cannot be read ({error}): upgrade all nodes")
            })?;
            let events = delta.events().clone();
            let applied = self.keys.replica(shard).try_apply(delta);
            has_news |= applied.map_err(|error| format!("shard {shard}: {error}"))?;
            if let Some(place) = self.place(shard) {
                place.held.union(&events);
                place.sizes.1 += bytes.len();
            }
        }
        if let Some(place) = self.place(shard) {
            place.cursor = place.cursor.max(cursor);
        }
        if has_news {
            self.changed_by_others(shard, &before);
        }
        Ok(())
    }

    /// Records a snapshot in the stream, with its size. Returns false if this node lacks some of its
    /// events, so that it must read the snapshot.
    fn found_snapshot(&mut self, shard: usize, version: &Version, cursor: u64, size: usize) -> bool {
        let is_covered = self.keys.replica(shard).has(version);
        if is_covered && let Some(place) = self.place(shard) {
            place.held.union(version);
            (place.cursor, place.sizes) = (place.cursor.max(cursor), (size, 0));
        }
        is_covered
    }

    /// Joins a snapshot from the stream.
    fn join_snapshot(&mut self, shard: usize, state: Causal<Keys>) -> Result<(), String> {
        if !self.keys.loaded.contains(shard) {
            return Ok(());
        }
        let before = self.keys.replica(shard).version().clone();
        let joined = self.keys.replica(shard).try_join(Cow::Owned(state));
        if joined.map_err(|error| format!("shard {shard}: {error}"))? {
            self.changed_by_others(shard, &before);
        }
        Ok(())
    }

    fn changed_by_others(&mut self, shard: usize, before: &Version) {
        self.keys.changed(shard);
        if shard != CLUSTER {
            self.merged(shard, before);
        }
    }

    /// Records that this node has read everything that the stream has of a shard. Returns true if
    /// the node should write a snapshot.
    fn caught_up(&mut self, shard: usize, took: u64) -> bool {
        if shard != CLUSTER {
            // The stream had the events that an older copy of the disk lacks.
            self.keys.heard_of(shard);
        }
        self.open(shard, took);
        // Nothing was written since the last session. With a snapshot, the shard opens faster, and
        // takes one message.
        let is_idle =
            self.place(shard).is_some_and(|place| place.cursor == place.before && place.sizes.1 > 0);
        let must_save = self.place(shard).is_some_and(|place| std::mem::take(&mut place.must_save));
        must_save || is_idle || matches!(self.missing(shard), Missing::Snapshot)
    }

    /// Makes this node replace the latest snapshot, which is incomplete.
    fn must_save(&mut self, shard: usize) {
        self.place(shard).into_iter().for_each(|place| place.must_save = true);
    }

    /// Returns true if the messages up to this one are still to be removed, and records that they
    /// are.
    fn must_purge(&mut self, shard: usize, last: u64) -> bool {
        self.place(shard).is_some_and(|place| std::mem::replace(&mut place.purged, last) != last)
    }

    /// Lets clients use a shard.
    fn open(&mut self, shard: usize, took: u64) {
        let Some(engine) = &mut self.engine else { return };
        let place = &mut engine.places[shard];
        // The shard may have been closed in the meantime.
        if place.news.is_some() && !place.is_open {
            place.is_open = true;
            engine.opened.0 += 1;
            engine.opened.1 += took;
            // Requests over HTTP wait for this.
            self.news.send_replace(());
        }
    }

    /// Records whether the engine answers, and prints a line when that changes.
    fn heard_from_engine(&mut self, problem: Option<String>) {
        let Some(engine) = &mut self.engine else { return };
        match (&engine.problem, &problem) {
            (None, Some(problem)) => eprintln!("rejoin: the engine does not answer: {problem}"),
            (Some(_), None) => eprintln!("rejoin: the engine answers again"),
            _ => {}
        }
        engine.problem = problem;
    }

    /// Opens a shard that could not be read from the stream, if this node has a copy.
    fn do_without_engine(&mut self, shard: usize, problem: String, took: u64) {
        self.heard_from_engine(Some(problem));
        if !self.keys.replica(shard).version().is_empty() {
            self.open(shard, took);
        }
    }

    /// Opens a shard at once if the engine does not answer, and this node has a copy.
    fn try_without_engine(&mut self, shard: usize) {
        if let Some(problem) = self.engine.as_ref().and_then(|engine| engine.problem.clone()) {
            self.do_without_engine(shard, problem, 0);
        }
    }

    /// Returns the events of a shard that the stream lacks.
    fn missing(&mut self, shard: usize) -> Missing {
        let Some(engine) = &self.engine else { return Missing::Nothing };
        let (place, is_recovered) = (&engine.places[shard], self.keys.loaded.contains(shard));
        let replica = self.keys.replica(shard);
        if !is_recovered || place.held.covers(replica.version()) {
            return Missing::Nothing;
        }
        let (snapshot, tail) = place.sizes;
        if tail > snapshot.max(LEAST_TAIL) {
            return Missing::Snapshot;
        }
        // Without links to other nodes, nothing else needs these events, and the next search in the log
        // is shorter.
        if self.peers.is_empty() {
            replica.forget(&place.held);
        }
        let Some(delta) = replica.since(&place.held) else { return Missing::Snapshot };
        let bytes = delta.encode();
        if bytes.len() > stream::MOST_BYTES {
            return Missing::Snapshot;
        }
        Missing::Events(bytes, delta.events().clone())
    }

    /// Records that the stream has these events of a shard.
    fn published(&mut self, shard: usize, events: &Version) {
        if let Some(place) = self.place(shard) {
            place.held.union(events);
        }
    }

    /// Sends what links would send to other nodes: published messages, and the questions of clients.
    /// Answers the questions that the engine has settled.
    pub(super) fn tell_engine(&mut self) {
        if !self.relies_on_engine() {
            return;
        }
        let announcements = links::announcements(self);
        let Some(engine) = &mut self.engine else { return };
        announcements.into_iter().for_each(|bytes| engine.request(Request::Announce(bytes)));
        for Question { number, shard, version } in self.agreements.new.drain(..) {
            let awaited = if version.is_empty() {
                engine.request(Request::Last { shard, number });
                Awaited::Message(None)
            } else {
                Awaited::Events(version)
            };
            engine.owed.push(Owed { number, shard, awaited });
        }
        if engine.owed.is_empty() {
            return;
        }
        let places = &engine.places;
        let (settled, owed) = std::mem::take(&mut engine.owed).into_iter().partition(|owed: &Owed| {
            let place = &places[owed.shard];
            match &owed.awaited {
                Awaited::Message(last) => last.is_some_and(|last| place.cursor >= last),
                Awaited::Events(version) => place.held.covers(version),
            }
        });
        engine.owed = owed;
        for Owed { number, shard, .. } in settled {
            // This node has what the engine had when it was asked, so there is no version to wait for.
            self.answered(ENGINE, number, shard, Version::new());
        }
    }

    /// Records the last message of a shard, for a question.
    fn found_last(&mut self, number: u64, shard: usize, last: u64) {
        let owed = self.engine.iter_mut().flat_map(|engine| &mut engine.owed);
        for owed in owed.filter(|owed| (owed.number, owed.shard) == (number, shard)) {
            owed.awaited = Awaited::Message(Some(last));
        }
    }

    /// Returns the open shard that was not used for the longest time, if it can be closed: the stream
    /// has all of its events, and no client needs it.
    pub(super) fn idle_shard(&self) -> Option<usize> {
        let engine = self.engine.as_ref().filter(|engine| engine.can_close)?;
        // These would need the shard again at once, and are rare.
        if !self.removals.is_empty() || !self.flushing.is_empty() || self.keys.is_removing() {
            return None;
        }
        let can_close = |shard: &usize| {
            let place = &engine.places[*shard];
            place.is_open
                && place.used + REST <= self.keys.now
                && place.held.covers(self.keys.all[*shard].version())
                && !self.awaited.keys().any(|key| self.keys.of(key) == *shard)
                && !self.agreements.need(*shard)
        };
        (0..CLUSTER).filter(can_close).min_by_key(|shard| engine.places[*shard].used)
    }

    /// Closes a shard, and returns its replica. The task of the shard ends.
    pub(super) fn close(&mut self, shard: usize) -> Replica<Keys> {
        if let Some(place) = self.place(shard) {
            *place = Place::default();
        }
        self.keys.loaded.remove(shard);
        self.keys.put(shard, Replica::new())
    }

    /// Returns true if a majority of the engine's servers stands for a majority of the nodes: this
    /// node has no links to others.
    pub(super) fn relies_on_engine(&self) -> bool {
        self.engine.is_some() && self.node.peers.is_empty() && self.peers.is_empty()
    }
}

/// The name of the engine among the nodes that have answered a question.
const ENGINE: &str = "the engine";
