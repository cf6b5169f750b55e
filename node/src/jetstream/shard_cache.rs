//! The state of each shard in JetStream, in the event loop. It wakes the sync tasks after writes,
//! takes their reports, and answers the questions of clients with the level `quorum`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rejoin::persist::folder::FolderError;
use rejoin::{Codec, Replica, ReplicaId, Version};
use tokio::sync::{mpsc, watch};

use super::local::Report;
use super::stream::{Result, StreamError, stream_of};
use crate::cluster::messages::Backlog;
use crate::cluster::wire::{Frame, Question};
use crate::cluster::{Cluster, Streams};
use crate::error::Cause;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Keys};
use crate::keyspace::sharding::CLUSTER;
use crate::metrics::Histogram;
use crate::ticket::Ticket;

/// A node with more than [`BUSY`] writes in this time publishes them together at its end. The
/// engine's cost is per message, and a busy node would leave it no time for others.
const WINDOW: Duration = Duration::from_millis(200);
const BUSY: u64 = 600;
/// The number of deltas that an iteration drops from the logs: about a millisecond of work.
const MAX_FORGOTTEN: usize = 8_000;

/// The shards of a node that has JetStream.
pub(crate) struct ShardCache {
    /// True if all shards stay in memory, as links need it.
    pub(crate) holds_all: bool,
    /// True once the clock of JetStream has been read.
    pub(crate) has_time: bool,
    pub(crate) counts: Counts,
    /// The waits for shards that have ended.
    pub(super) opened: Vec<(Ticket, std::result::Result<ShardPin, OpenError>)>,
    /// One entry for each shard, and one for the cluster.
    pub(super) all: Vec<CachedShard>,
    /// The requests that wait for shards, in the order of their arrival.
    pub(super) waits: VecDeque<Wait>,
    /// The allocated bytes at which memory has become short; 0 while it is not.
    pub(super) high_water: u64,
    /// True while each iteration closes a shard, since the data exceeds the limit for memory.
    pub(crate) is_shedding: bool,
    /// The streams whose breaker is open, with the reasons.
    problems: BTreeMap<usize, StreamError>,
    /// The last problem that was printed.
    logged_problem: Option<StreamError>,
    orders: Orders,
    announcements: Backlog,
    /// The shards whose sync tasks are woken at the end of the window.
    lingering: BTreeSet<usize>,
    /// The shards whose logs may have deltas that the stream has.
    forgetting: BTreeSet<usize>,
    /// The number of writes in the previous window and in this one.
    writes: [u64; 2],
    window_end: Instant,
}

/// Keeps shards open until it is dropped.
#[derive(Clone, Debug, Default)]
pub(crate) struct ShardPin(pub(super) Vec<Arc<()>>);

/// The reason why a shard cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    #[error("too many requests wait for shards")]
    Busy,
    #[error("too many shards are being opened: give the node more --memory")]
    Congested,
    #[error("the shard is still being opened")]
    Timeout,
    #[error("the engine cannot be used ({0}), and this node has no copy of the shard")]
    NoCopy(StreamError),
    #[error("the memory is full of shards that are in use, or that the engine lacks writes of")]
    MemoryFull,
    #[error("shard {0} cannot be read: {1}")]
    Read(usize, FolderError),
    #[error("shard {0} cannot be closed: {1}")]
    Close(usize, FolderError),
}

/// A request that waits for shards.
pub(super) struct Wait {
    pub(super) shards: Vec<usize>,
    /// Empty until it is the turn of this request.
    pub(super) pin: ShardPin,
    pub(super) since: Instant,
    /// The timeout of the client, if it has named one.
    pub(super) timeout: Option<Duration>,
    pub(super) ticket: Ticket,
}

/// The channels to the thread of JetStream.
pub(crate) struct Orders {
    /// Starts a sync task. Only a few shards are being opened at a time, which bounds the channel.
    pub(crate) keep: mpsc::UnboundedSender<(usize, watch::Receiver<u64>)>,
    pub(crate) announce: mpsc::Sender<Vec<u8>>,
}

/// Figures for `/metrics`.
#[derive(Default)]
pub(crate) struct Counts {
    /// The times that shards have taken to open.
    pub(crate) opened: Histogram,
    pub(crate) closed: u64,
    pub(crate) skipped: u64,
}

#[derive(Default)]
pub(super) struct CachedShard {
    pub(super) copy: DiskCopy,
    pub(super) loaded: Option<Box<Loaded>>,
    /// Each [`ShardPin`] of the shard has a clone.
    pub(super) holders: Arc<()>,
    /// The time at which a client has last asked for the shard.
    pub(super) used: u64,
    /// True if clients could use the shard at some time in this run.
    pub(super) was_open: bool,
    /// True from the beginning of a session until the first audit in it. The stream may have lost the shard before.
    is_unaudited: bool,
    /// The time at which the shard is opened for a purge.
    pub(super) purge_at: Option<u64>,
}

/// The copy of a closed shard on the disk.
#[derive(Clone, Default, PartialEq)]
pub(crate) enum DiskCopy {
    /// There is none, or only a part of its first opening.
    #[default]
    Absent,
    /// It may have events that the stream lacks.
    Unchecked,
    /// It has these events, and so had the stream at the last audit.
    Held(Version),
}

/// A shard in memory.
pub(super) struct Loaded {
    pub(super) phase: Phase,
    /// The version that the shard had on the disk. If it had any, the events of the first audit are added.
    pub(super) at_first: Version,
    /// The events that the stream has; `None` until the first audit is over.
    pub(super) held: Option<Version>,
    /// The reason why the sync task cannot use the stream.
    pub(super) problem: Option<StreamError>,
    /// [`StreamError::Gap`] while it withholds deltas.
    gap: Option<StreamError>,
    pub(super) owed: Vec<(u64, Owed)>,
    /// The number of the last question that the sync task has answered.
    read: u64,
    /// Wakes the sync task, which ends when this is dropped.
    wake: watch::Sender<u64>,
    /// True if the events that the opening has brought are still to be stored.
    is_unstored: bool,
    /// The last event that this node has written.
    written: (ReplicaId, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Opening {
        since: Instant,
    },
    Open,
    /// New requests wait, so that the stream can catch up with the writes.
    Closing,
}

/// The condition under which JetStream has answered a question.
pub(super) enum Owed {
    /// The sync task has reported this number as read.
    Read(u64),
    /// The stream has these events.
    Held(Version),
}

impl Loaded {
    pub(super) fn begin_closing(&mut self) {
        if self.phase == Phase::Open {
            self.phase = Phase::Closing;
            // A request waits for the room, so the last writes must not linger.
            self.wake.send_modify(|_| {});
        }
    }

    pub(super) fn is_held(&self, version: &Version) -> bool {
        self.held.as_ref().is_some_and(|held| held.covers(version))
    }
}

impl ShardCache {
    /// Creates the cache of a node, and starts sync tasks for the replicas that are in memory.
    pub(crate) fn new(orders: Orders, keys: &Keyspace, on_disk: impl Iterator<Item = usize>) -> Self {
        let mut cache = ShardCache {
            holds_all: keys.loaded().members().len() > keys.shards().len(),
            has_time: false,
            counts: Counts::default(),
            opened: Vec::new(),
            all: (0..=keys.shards().len()).map(|_| CachedShard::default()).collect(),
            waits: VecDeque::new(),
            high_water: 0,
            is_shedding: false,
            problems: BTreeMap::new(),
            logged_problem: None,
            orders,
            announcements: Backlog::default(),
            lingering: BTreeSet::new(),
            forgetting: BTreeSet::new(),
            writes: [0; 2],
            window_end: Instant::now(),
        };
        on_disk.for_each(|shard| cache.cached(shard).copy = DiskCopy::Unchecked);
        for &root in keys.loaded().members() {
            cache.keep(root, keys.replica(root), Phase::Open);
            cache.cached(root).was_open = true;
        }
        cache
    }

    /// Returns the number of shards in memory.
    pub(crate) fn open_shards(&self) -> usize {
        // The cluster is always there.
        self.all.iter().filter(|cached| cached.loaded.is_some()).count() - 1
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waits.len()
    }

    /// Returns a reason why some shards cannot use JetStream.
    pub(crate) fn problem(&self) -> Option<&StreamError> {
        let mut loaded = self.all.iter().filter_map(|cached| cached.loaded.as_ref());
        self.problems.values().next().or_else(|| loaded.find_map(|loaded| loaded.problem.as_ref()))
    }

    /// Does the same, and also reports a shard that waits for a lost write.
    pub(crate) fn problem_or_gap(&self) -> Option<&StreamError> {
        self.problem().or_else(|| self.all.iter().find_map(|cached| cached.loaded.as_ref()?.gap.as_ref()))
    }

    /// Returns the number of events that JetStream has not confirmed. A replica that is still to
    /// be audited counts as at least one, so the number is never 0 before JetStream has answered.
    pub(crate) fn unpublished(&self, keys: &Keyspace) -> u128 {
        let of = |(cached, replica): (&CachedShard, &Replica<Keys>)| match cached.loaded.as_deref() {
            Some(Loaded { held: Some(held), .. }) => {
                replica.version().difference(held).dot_count().max(cached.is_unaudited.into())
            }
            Some(Loaded { at_first, .. }) if cached.copy != DiskCopy::Unchecked => {
                replica.version().difference(at_first).dot_count().max(1)
            }
            Some(_) => replica.version().dot_count().max(1),
            None => match cached.copy {
                DiskCopy::Absent => 0,
                DiskCopy::Unchecked => 1,
                DiskCopy::Held(_) => cached.is_unaudited.into(),
            },
        };
        self.all.iter().zip(keys.shards().iter().chain([keys.cluster()])).map(of).sum()
    }

    /// Wakes the sync tasks of the shards that this iteration has changed. It is called before they
    /// are stored.
    pub(crate) fn wake(&mut self, keys: &Keyspace) {
        let now = Instant::now();
        if now >= self.window_end {
            while let Some(root) = self.lingering.pop_first() {
                if let Some(loaded) =
                    self.loaded(root).filter(|loaded| !loaded.is_held(keys.replica(root).version()))
                {
                    loaded.wake.send_modify(|_| {});
                }
            }
            (self.writes, self.window_end) = ([self.writes[1], 0], now + WINDOW);
        }
        for &root in keys.unstored() {
            let is_busy = self.writes[0].max(self.writes[1]) > BUSY;
            let Some(loaded) = self.loaded(root) else { continue };
            let written = last_written(keys.replica(root));
            let before = std::mem::replace(&mut loaded.written, written);
            // Events that a link has brought can wait: usually their writer publishes them.
            if before != written && !is_busy {
                loaded.wake.send_modify(|_| {});
            } else {
                self.lingering.insert(root);
            }
            self.writes[1] += written.1.saturating_sub(before.1);
        }
    }

    /// Drops some deltas from the logs that the stream has.
    pub(crate) fn forget(&mut self, keys: &mut Keyspace) {
        let mut left = MAX_FORGOTTEN;
        while let Some(&root) = self.forgetting.first() {
            if let Some(held) = self.loaded(root).and_then(|loaded| loaded.held.as_ref()) {
                let replica = keys.replica_mut(root);
                let (before, _) = replica.log_len();
                replica.forget_at_most(held, left as u64);
                left -= before - replica.log_len().0;
            }
            if left == 0 {
                return;
            }
            self.forgetting.pop_first();
        }
    }

    /// Returns the longest time until the next iteration.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        if !self.opened.is_empty() || !self.forgetting.is_empty() || self.is_shedding {
            return Some(Duration::ZERO);
        }
        if !self.waits.is_empty() {
            // Another thread may drop a pin, and does not say so.
            return Some(Duration::from_millis(1));
        }
        (!self.lingering.is_empty()).then(|| self.window_end.saturating_duration_since(Instant::now()))
    }

    /// Starts the sync task of a replica that is in memory now.
    pub(super) fn keep(&mut self, root: usize, replica: &Replica<Keys>, phase: Phase) {
        let (wake, woken) = watch::channel(0);
        let (at_first, written) = (replica.version().clone(), last_written(replica));
        let loaded = Loaded {
            phase,
            at_first,
            held: None,
            problem: None,
            gap: None,
            owed: Vec::new(),
            read: 0,
            wake,
            is_unstored: false,
            written,
        };
        self.cached(root).loaded = Some(Box::new(loaded));
        // This fails only while the node stops.
        _ = self.orders.keep.send((root, woken));
    }

    pub(super) fn cached(&mut self, root: usize) -> &mut CachedShard {
        let cluster = self.all.len() - 1;
        &mut self.all[root.min(cluster)]
    }

    pub(super) fn loaded(&mut self, root: usize) -> Option<&mut Loaded> {
        self.cached(root).loaded.as_deref_mut()
    }

    /// Returns the reason why a shard cannot use JetStream.
    pub(super) fn problem_of(&self, shard: usize) -> Option<&StreamError> {
        let own = self.all[shard].loaded.as_ref().and_then(|loaded| loaded.problem.as_ref());
        own.or(self.problems.get(&stream_of(shard)))
    }

    /// Records that the stream has all events of a closed shard.
    pub(crate) fn record_audit(&mut self, shard: usize) {
        self.all[shard].is_unaudited = false;
    }

    /// Records a new state of a stream's breaker, and logs when the first one opens and the
    /// last one closes.
    pub(crate) fn handle_session(&mut self, stream: usize, problem: Option<StreamError>) {
        let roots = (0..self.all.len() - 1).chain([CLUSTER]);
        for root in roots.filter(|root| problem.is_none() && stream_of(*root) == stream) {
            self.cached(root).is_unaudited = true;
        }
        if let Some(problem) = problem {
            if self.problems.is_empty() {
                self.log_problem(&problem);
            }
            self.problems.insert(stream, problem);
        } else if self.problems.remove(&stream).is_some() && self.problems.is_empty() {
            tracing::info!("the engine works again");
            self.logged_problem = None;
        }
    }

    fn log_problem(&mut self, problem: &StreamError) {
        if self.logged_problem.as_ref() != Some(problem) {
            tracing::error!("the engine cannot be used: {problem}");
            self.logged_problem = Some(problem.clone());
        }
    }

    /// Lets clients use a shard that is being opened.
    fn open(&mut self, shard: usize) {
        if let Some(loaded) = self.loaded(shard)
            && let Phase::Opening { since } = loaded.phase
        {
            loaded.phase = Phase::Open;
            self.cached(shard).was_open = true;
            self.counts.opened.observe(since.elapsed(), 1);
        }
    }
}

fn last_written(replica: &Replica<Keys>) -> (ReplicaId, u64) {
    (replica.id(), replica.version().last(replica.id()))
}

impl ShardCache {
    /// Passes on the question of a quorum.
    pub(crate) fn ask(&mut self, cluster: &mut Cluster, Question { number, shard, version }: Question) {
        match (self.problem_of(shard).cloned(), self.loaded(shard)) {
            (None, Some(loaded)) if version.is_empty() => {
                loaded.wake.send_modify(|question| *question += 1);
                loaded.owed.push((number, Owed::Read(*loaded.wake.borrow())));
            }
            (None, Some(loaded)) if !loaded.is_held(&version) => {
                loaded.wake.send_modify(|_| {});
                loaded.owed.push((number, Owed::Held(version)));
            }
            (None, _) => cluster.handle_stream_answer(number, shard),
            (Some(problem), _) => cluster.abandon(number, Cause::new(problem)),
        }
    }

    /// Sends the broadcasts of this iteration, each with the name of this node if its links carry them
    /// as well.
    pub(crate) fn announce(&mut self, cluster: &Cluster) {
        let name = || self.holds_all.then(|| cluster.name().to_owned());
        let encode = |frame: &Frame<'_>| (name(), Blob::from(frame.encode())).encode().into();
        self.announcements.extend(&cluster.broadcasts().iter().map(encode).collect::<Vec<_>>(), "NATS");
        while self.orders.announce.capacity() > 0
            && let Some(bytes) = self.announcements.pop()
        {
            // This fails only while the node stops.
            _ = self.orders.announce.try_send(bytes);
        }
    }

    /// Handles an announcement, unless it also arrives by a link.
    pub(crate) fn handle_announcement(keys: &mut Keyspace, cluster: &mut Cluster, bytes: &[u8]) {
        if let Ok((name, frame)) = <(Option<String>, Blob)>::decode(bytes)
            && !cluster.peers().iter().any(|peer| Some(&peer.name) == name.as_ref())
            && let Some(frame) = Frame::decode(&frame, keys.shards().len())
        {
            cluster.handle_broadcast(keys, frame);
        }
    }

    /// Lets a sync task add events to a replica.
    pub(crate) fn merge<R>(
        &mut self,
        keys: &mut Keyspace,
        root: usize,
        merge: impl FnOnce(&mut Replica<Keys>) -> R,
    ) -> Result<R> {
        if let Some(cause) = keys.disk_error() {
            return Err(StreamError::DiskFailed(cause.clone()));
        }
        let (before, is_lazy) = (keys.replica(root).version().clone(), !self.holds_all);
        let result = merge(keys.replica_mut(root));
        keys.review(root);
        keys.mute(root, !self.cached(root).was_open);
        let Some(loaded) = self.loaded(root) else { return Ok(result) };
        if *keys.replica(root).version() == before {
            // Staged slices are in memory twice until they are stored.
            if !keys.replica(root).is_stored() && !loaded.is_unstored {
                keys.store_later(root);
            }
            return Ok(result);
        }
        // The sync task reports it later. A shard that others keep writing would never look clean.
        let has_copy = !loaded.at_first.is_empty();
        if let Some(known) = loaded.held.as_mut().or(has_copy.then_some(&mut loaded.at_first)) {
            known.union(&keys.replica(root).version().difference(&before));
        }
        match loaded.phase {
            // The shard is stored once, after the waiting clients have their answers.
            Phase::Opening { .. } => loaded.is_unstored = true,
            // The stream has these events, so readers need not wait for the fsync. Links must.
            _ if is_lazy => keys.store_later(root),
            _ => keys.changed(root),
        }
        if root != CLUSTER {
            keys.merged(root, &before);
        }
        Ok(result)
    }

    pub(crate) fn handle_report(
        &mut self,
        keys: &mut Keyspace,
        cluster: &mut Cluster,
        root: usize,
        report: Report,
    ) {
        let (holds_all, was_open) = (self.holds_all, self.cached(root).was_open);
        let is_absent = self.cached(root).copy == DiskCopy::Absent;
        // The first shard that fails stands for all. It may still have its problem from before the engine worked again.
        if let Report::Failed(problem) = &report
            && (self.problem().is_none() || self.logged_problem.is_none())
        {
            self.log_problem(problem);
        }
        let Some(loaded) = self.loaded(root) else { return };
        let ended = loaded.owed.extract_if(.., |(_, owed)| match (owed, &report) {
            (Owed::Read(question), Report::Read(answered) | Report::Gap(answered)) => *question <= *answered,
            (Owed::Held(version), Report::Held(held)) => held.covers(version),
            (_, report) => matches!(report, Report::Failed(_)),
        });
        let ended: Vec<u64> = ended.map(|(number, _)| number).collect();
        // A copy may be stale, as on any node that is cut off. A part of a first opening is none, and is not stored.
        let has_copy = was_open || !is_absent && !loaded.at_first.is_empty();
        if has_copy
            && !matches!(report, Report::Read(_) | Report::Gap(_))
            && std::mem::take(&mut loaded.is_unstored)
        {
            keys.changed(root);
        }
        match report {
            Report::Read(question) => {
                (loaded.read, loaded.gap) = (question, None);
                // The stream had the events that an older copy of the disk lacks.
                keys.record_peer_version(root);
                self.open(root);
            }
            // The copy is that of a node which is cut off from some writers.
            Report::Gap(_) => {
                loaded.gap = Some(StreamError::Gap);
                self.open(root);
                let cause = Cause::new(StreamError::Gap);
                return ended.into_iter().for_each(|number| cluster.abandon(number, cause.clone()));
            }
            Report::Held(held) => {
                (loaded.held, loaded.problem) = (Some(held), None);
                // Only links would need these deltas again. An audit can use a snapshot.
                if !holds_all {
                    self.forgetting.insert(root);
                }
                self.cached(root).is_unaudited = false;
            }
            Report::Skipped => self.counts.skipped += 1,
            Report::Failed(problem) => {
                loaded.problem = Some(problem.clone());
                if has_copy {
                    self.open(root);
                }
                let cause = Cause::new(problem);
                return ended.into_iter().for_each(|number| cluster.abandon(number, cause.clone()));
            }
        }
        // This node has what JetStream had when it was asked, so there is no version to wait for.
        ended.into_iter().for_each(|number| cluster.handle_stream_answer(number, root));
    }
}

impl Streams for ShardCache {
    fn has_time(&self) -> bool {
        self.has_time
    }

    fn is_reading_all(&self) -> bool {
        let mut loaded = self.all.iter().filter_map(|cached| cached.loaded.as_ref());
        // A new node that has begun to read has most of the data missing, whatever the problem is.
        let is_joining = self.has_time && loaded.clone().all(|loaded| loaded.at_first.is_empty());
        self.holds_all
            && (is_joining || self.problem().is_none())
            && loaded.any(|loaded| loaded.held.is_none())
    }

    fn has_read_all(&self) -> bool {
        let mut loaded = self.all.iter().filter_map(|cached| cached.loaded.as_ref());
        // A lazy node reads each stream before it uses the shard.
        self.has_time && (!self.holds_all || loaded.all(|loaded| loaded.held.is_some()))
    }

    fn has_read(&self, root: usize, version: &Version, question: &mut Option<u64>) -> bool {
        let shard = &self.all[root.min(self.all.len() - 1)];
        let Some(loaded) = shard.loaded.as_ref().filter(|loaded| loaded.is_held(version)) else {
            return false;
        };
        let question = question.get_or_insert_with(|| {
            loaded.wake.send_modify(|question| *question += 1);
            *loaded.wake.borrow()
        });
        loaded.read >= *question
    }

    fn is_closed_and_reachable(&self, shard: usize) -> bool {
        self.phase(shard) != Some(Phase::Open) && self.problem_of(shard).is_none()
    }
}
