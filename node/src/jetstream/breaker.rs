//! The circuit breaker of a stream.
//!
//! ```text
//!              two probes fail
//!    closed  ------------------->  open       sync tasks send nothing; requests that need the stream fail at once
//!      ^                           |  ^
//!      | a probe succeeds          v  | a probe fails
//!      +----------------------  half-open     one probe, after a pause that grows
//! ```
//!
//! The breaker also begins a new [`Session`] whenever the stream may have lost messages. All shards
//! are then audited (rule 10).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rejoin::{ReplicaId, Version};
use tokio::sync::{Mutex, Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use super::gap::RepairWaits;
use super::stream::{
    Info, JetStream, Pace, Pointer, Result, SHARDS_IN_STREAM, Stream, is_written_by, replaced_pointer,
};
use crate::keyspace::sharding::Sharding;

/// The first pause after a failure.
pub(crate) const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The sequence numbers that one step of a gentle purge covers, and the maximum number of steps.
/// The servers store nothing during a purge, which takes them a millisecond for 2,000 messages of
/// any shard.
const PURGE_STEP: u64 = 2_048;
const MAX_STEPS: u64 = 16;
/// The pause between two of these steps.
const PURGE_PAUSE: Duration = Duration::from_millis(5);
/// The time without a new part after which the writer of a snapshot counts as dead, in milliseconds.
pub(super) const UPLOAD_TIMEOUT: u64 = 600_000;
/// The time until a damaged snapshot is read again. Each attempt ends a transfer by a link, which may bring the repair.
const REREAD_INTERVAL: Duration = Duration::from_secs(600);
/// The maximum number of snapshots that a node writes to a stream at a time, beside a routine one.
pub(super) const MAX_OTHER_SNAPSHOTS: usize = 4;

/// The intervals at which a node checks JetStream.
#[derive(Clone, Copy)]
pub(crate) struct Times {
    /// The time between two probes of a stream.
    pub(crate) probe: Duration,
    /// The time after which the next audit of a shard is due.
    pub(crate) audit: Duration,
    /// The time within which the servers write a message to their disks. They acknowledge it before.
    pub(crate) sync: Duration,
}

impl Times {
    /// Returns times with which a node sends about one probe a second, or four with many streams.
    pub(crate) fn new(sharding: Sharding, audit: Duration, sync: Duration) -> Self {
        let streams = sharding.count().div_ceil(SHARDS_IN_STREAM) as u64;
        Times { probe: Duration::from_secs(streams.div_ceil(4)), audit, sync }
    }
}

/// Returns between half of a time and all of it, so that nodes and shards do not act in step.
pub(crate) fn jittered(time: Duration) -> Duration {
    time.mul_f64(0.5 + fastrand::f64() / 2.0)
}

pub(crate) struct Breaker<S> {
    pub(crate) times: Times,
    /// The session, or the reason why the breaker is open; `None` before the first probe.
    pub(crate) state: watch::Sender<Option<Result<Rc<Session<S>>>>>,
    /// Asks for a probe now, because an operation has failed.
    pub(crate) probe_now: Notify,
    /// Asks for a sweep, because the stream has refused a request, and may be full.
    pub(super) refused: Notify,
}

impl<S: Stream> Breaker<S> {
    pub(crate) fn new(times: Times) -> Self {
        Breaker { times, state: watch::Sender::new(None), probe_now: Notify::new(), refused: Notify::new() }
    }

    /// Probes a stream for as long as the node runs.
    pub(crate) async fn probe(&self, jetstream: &impl JetStream<Stream = S>, number: usize) {
        let (mut pause, repairs) = (FIRST_PAUSE, Rc::new(RefCell::new(RepairWaits::new(self.times.audit))));
        loop {
            let found = async {
                let stream = jetstream.stream(number).await?;
                Ok((stream.info().await?, stream))
            };
            match found.await {
                Ok((info, stream)) => {
                    repairs.borrow_mut().resume();
                    let session = Rc::new(Session::new(stream, self.times.sync, repairs.clone()));
                    self.state.send_replace(Some(Ok(session.clone())));
                    self.watch(&session, info).await;
                    pause = FIRST_PAUSE;
                }
                Err(problem) => {
                    // Each change wakes all sync tasks.
                    if !matches!(&*self.state.borrow(), Some(Err(before)) if *before == problem) {
                        self.state.send_replace(Some(Err(problem)));
                    }
                    sleep(jittered(pause)).await;
                    pause = (pause * 2).min(self.times.probe / 4);
                }
            }
        }
    }

    /// Returns once a probe fails, or shows that the stream may have lost messages.
    async fn watch(&self, session: &Session<S>, mut before: Info) {
        loop {
            // The clock of this node drifts, so each new message sets the time, also back.
            if before.time > session.clock.get().0 {
                session.clock.set((before.time, Instant::now()));
            }
            session.last.set(before.last);
            sleep(FIRST_PAUSE).await;
            _ = timeout(jittered(self.times.probe), self.probe_now.notified()).await;
            match session.stream.info().await {
                Ok(info) if info.term == before.term && info.last >= before.last => before = info,
                _ => return,
            }
        }
    }
}

/// A stream, for as long as there is no sign that it has lost anything.
pub(crate) struct Session<S> {
    pub(crate) stream: S,
    /// Sync tasks take turns at gentle work, unless that makes them wait for long.
    pub(crate) turn: Mutex<()>,
    /// The permits for snapshots (rule 19): for one that shortens the tail of a busy shard, and for all others.
    pub(super) routine_snapshots: Semaphore,
    pub(super) other_snapshots: Semaphore,
    /// The sequence number of the stream's last message at the latest probe.
    pub(crate) last: Cell<u64>,
    pub(super) repairs: Rc<RefCell<RepairWaits>>,
    sync: Duration,
    /// A time that the clock of JetStream has shown, and a moment after that.
    clock: Rc<Cell<(u64, Instant)>>,
    /// For each shard, the sequence number up to which this node has purged it.
    purged: RefCell<BTreeMap<usize, u64>>,
    /// For each shard, the last snapshot that could not be read, and the time of that attempt.
    unreadable: RefCell<BTreeMap<usize, (u128, Instant)>>,
}

impl<S: Stream> Session<S> {
    fn new(stream: S, sync: Duration, repairs: Rc<RefCell<RepairWaits>>) -> Self {
        let (turn, clock) = (Mutex::new(()), Rc::new(Cell::new((0, Instant::now()))));
        Session {
            stream,
            turn,
            routine_snapshots: Semaphore::new(1),
            other_snapshots: Semaphore::new(MAX_OTHER_SNAPSHOTS),
            last: Cell::new(0),
            repairs,
            sync,
            clock,
            purged: RefCell::default(),
            unreadable: RefCell::default(),
        }
    }

    /// Returns a session for a part of the stream, with the same clock.
    pub(crate) fn narrowed(&self, stream: S) -> Self {
        Session { clock: self.clock.clone(), ..Session::new(stream, self.sync, self.repairs.clone()) }
    }

    /// Returns a time that JetStream has reached. The clock of this node may be far ahead of it.
    pub(super) fn now(&self) -> u64 {
        let (time, since) = self.clock.get();
        time.saturating_add(since.elapsed().as_millis() as u64)
    }

    pub(crate) fn record_unreadable(&self, shard: usize, snapshot: u128) {
        self.unreadable.borrow_mut().insert(shard, (snapshot, Instant::now()));
    }

    pub(crate) fn is_unreadable(&self, shard: usize, snapshot: u128) -> bool {
        self.unreadable
            .borrow()
            .get(&shard)
            .is_some_and(|(id, at)| *id == snapshot && at.elapsed() < REREAD_INTERVAL)
    }

    /// Returns the version of the last pointer of a shard that can be decoded (rule 15).
    pub(crate) async fn last_decodable_version(&self, shard: usize) -> Result<Version> {
        let (mut version, mut after) = (Version::new(), 0);
        // JetStream only searches forwards.
        while let Some(message) = self.stream.pointer_after(shard, after).await? {
            version = Pointer::decode(&message).map_or(version, |pointer| pointer.version);
            after = message.sequence;
        }
        Ok(version)
    }

    /// Removes the snapshots that have lost against the latest one, and those that a writer or a dead node has
    /// begun since (rule 16). Only a new snapshot would cover them, and they may have taken its room.
    pub(crate) async fn remove_unfinished(
        &self,
        shard: usize,
        latest: u64,
        winner: Option<u128>,
        writer: Option<ReplicaId>,
    ) -> Result {
        let since = winner.map_or(latest, replaced_pointer);
        let is_unfinished =
            |snapshot: &u128| replaced_pointer(*snapshot) >= since && Some(*snapshot) != winner;
        let is_old = |time: u64| time + UPLOAD_TIMEOUT <= self.now();
        for snapshot in self.stream.snapshots(shard).await?.into_iter().filter(is_unfinished) {
            let has_lost = replaced_pointer(snapshot) < latest;
            let is_abandoned = has_lost
                || writer.is_some_and(|writer| is_written_by(snapshot, writer))
                || self.stream.last_part_time(shard, snapshot).await?.is_some_and(is_old);
            if !is_abandoned {
                continue;
            }
            // A pointer that has timed out may still be committed. An empty purge waits behind it in the log.
            self.stream.remove_parts(shard, u128::MAX).await?;
            // A newer pointer may name the parts.
            if self.stream.pointer(shard).await?.map_or(0, |pointer| pointer.sequence) == latest {
                self.stream.remove_parts(shard, snapshot).await?;
            }
        }
        Ok(())
    }

    /// Removes the messages of a shard that are covered by a snapshot which the servers have on
    /// their disks (rule 8). The pointer then lists only younger snapshots.
    pub(crate) async fn purge(&self, shard: usize, pointer: &mut Pointer, pace: Pace) -> Result {
        let synced = self.now().saturating_sub(self.sync.as_millis() as u64);
        let old = pointer.earlier.extract_if(.., |(time, _)| *time <= synced);
        let last = old.map(|(_, covers)| covers).max().unwrap_or(0);
        let mut purged = self.purged.borrow().get(&shard).copied().unwrap_or(0);
        let step = match pace {
            Pace::Quick => u64::MAX,
            Pace::Gentle => PURGE_STEP.max(last.saturating_sub(purged).div_ceil(MAX_STEPS)),
        };
        while purged < last {
            purged = last.min(purged.saturating_add(step));
            self.stream.purge(shard, purged).await?;
            self.purged.borrow_mut().insert(shard, purged);
            if purged < last {
                sleep(PURGE_PAUSE).await;
            }
        }
        Ok(())
    }
}
