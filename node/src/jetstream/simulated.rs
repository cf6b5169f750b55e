//! JetStream in memory, with faults: for tests, and for `rejoin sim cluster`.
//!
//! ```text
//! Node -- Connection --+--> one queue ----------> streams
//! Node -- Connection --+    RATE, BANDWIDTH       may go back, lose messages, or be deleted
//!         DELAY, and the faults of its Line
//! ```

mod node;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{LocalBoxStream, pending, try_unfold, unfold};
use rejoin::Version;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep, sleep_until};

pub(crate) use self::node::{Node, Shard};
use super::fragments::Reassembly;
use super::gap::Published;
use super::stream::{
    Delivery, Info, JetStream, MAX_BUFFERED_BYTES, Message, Pace, Pointer, Result, Stream, StreamError,
    Subject, stream_of,
};
use crate::error::Cause;
use crate::keyspace::entry::Keys;

/// The time of a message between a node and JetStream.
pub(crate) const DELAY: Duration = Duration::from_millis(1);
/// The messages and the bytes that JetStream can receive or send in a second.
pub(crate) const RATE: u64 = 50_000;
const BANDWIDTH: u64 = 125_000_000;
/// The bytes of a message beside its payload.
const HEADER: u64 = 100;
/// The time after which a request has failed.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which a stalled operation checks whether it may continue.
const STALL: Duration = Duration::from_millis(200);
/// The time at which JetStream starts, in milliseconds since the Unix epoch.
const START: u64 = 1_700_000_000_000;

/// Runs a simulation in virtual time, reproducibly from a seed.
pub(crate) fn run<R>(seed: u64, simulation: impl Future<Output = R>) -> R {
    fastrand::seed(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    LocalSet::new().block_on(&runtime.expect("a runtime without I/O needs no resources"), simulation)
}

/// The servers that all nodes share.
#[derive(Clone)]
pub(crate) struct Servers(Arc<Mutex<State>>);

/// The messages that JetStream has received and sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl Servers {
    pub(crate) fn new() -> Self {
        Servers(Arc::new(Mutex::new(State {
            begun: Instant::now(),
            busy_until: Instant::now(),
            traffic: Traffic::default(),
            max_bytes: None,
            epoch: 0,
            heads: BTreeMap::new(),
            shards: BTreeMap::new(),
            subscribers: BTreeMap::new(),
        })))
    }

    pub(crate) fn traffic(&self) -> Traffic {
        self.state().traffic
    }

    /// Returns the events of a shard that its pointer and its tail name.
    pub(crate) fn version(&self, shard: usize) -> Version {
        let state = self.state();
        let pointer = state.messages(shard, Subject::Pointer).next_back();
        let latest = pointer.map_or(0, |message| message.sequence);
        let Pointer { covers, mut version, .. } = pointer.and_then(Pointer::decode).unwrap_or_default();
        let tail = state.messages(shard, Subject::Delta).filter(|message| message.sequence > covers);
        let mut fragments = Reassembly::default();
        let whole =
            tail.filter_map(|message| fragments.push(message.sequence, message.payload.clone(), latest));
        for Published { delta, .. } in whole.filter_map(|bytes| Published::<Keys>::decode(&bytes)).flatten() {
            version.union(delta.events());
        }
        version
    }

    /// Gives new leaders to some streams, by their numbers.
    pub(crate) fn elect(&self, is_hit: impl Fn(usize) -> bool) {
        self.state().heads.iter_mut().for_each(|(number, head)| head.leader += u64::from(is_hit(*number)));
    }

    /// Removes the messages up to an age from some streams, which then use their sequence numbers
    /// again. Purged messages do not return. Returns the shards of these streams.
    pub(crate) fn rewind(&self, age: Duration, is_hit: impl Fn(usize) -> bool) -> Vec<usize> {
        let state = &mut *self.state();
        let (synced, mut shards) = (state.now() - age.as_millis() as u64, Vec::new());
        for (shard, messages) in state.shards.iter_mut().filter(|(shard, _)| is_hit(stream_of(**shard))) {
            let head = state.heads.entry(stream_of(*shard)).or_default();
            for (_, lost) in messages.extract_if(.., |(_, message)| message.time >= synced) {
                head.last = head.last.min(lost.sequence - 1);
            }
            shards.push(*shard);
        }
        shards
    }

    pub(super) fn connect(&self) -> Connection {
        Connection { servers: self.clone(), line: Arc::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(super) struct State {
    begun: Instant,
    /// The time at which the queue will be empty.
    busy_until: Instant,
    traffic: Traffic,
    /// The size of all payloads beyond which deltas and parts are refused.
    pub(super) max_bytes: Option<usize>,
    /// The number of times that the streams were deleted.
    epoch: u64,
    heads: BTreeMap<usize, Head>,
    /// The messages of each shard, in order.
    pub(super) shards: BTreeMap<usize, Vec<(Subject, Message)>>,
    pub(super) subscribers: BTreeMap<usize, Vec<Subscriber>>,
}

/// The number of a stream's leader, and the sequence number and time of its last message.
#[derive(Clone, Copy, Default)]
struct Head {
    leader: u64,
    last: u64,
    time: u64,
}

/// A connection, and the channel for its messages with the times of their arrival.
type Subscriber = (Arc<Mutex<Line>>, mpsc::UnboundedSender<(Instant, Delivery)>);

impl State {
    pub(super) fn messages(
        &self,
        shard: usize,
        subject: Subject,
    ) -> impl DoubleEndedIterator<Item = &Message> {
        let all = self.shards.get(&shard).into_iter().flatten();
        all.filter(move |(other, _)| *other == subject).map(|(_, message)| message)
    }

    pub(super) fn append(&mut self, shard: usize, subject: Subject, payload: Vec<u8>) -> u64 {
        let (time, previous) = (self.now(), self.last(shard, subject));
        let head = self.heads.entry(stream_of(shard)).or_default();
        let sequence = head.last + 1;
        (head.last, head.time) = (sequence, time);
        match subject {
            Subject::Delta => {
                self.repeat(
                    shard,
                    payload.len(),
                    &Delivery::Delta { previous, sequence, payload: payload.clone() },
                );
            }
            Subject::Pointer => self.repeat(shard, payload.len(), &Delivery::Pointer { sequence }),
            Subject::Part { .. } => {}
        }
        self.shards.entry(shard).or_default().push((subject, Message { sequence, time, payload }));
        sequence
    }

    /// Removes messages of a shard, without any sign.
    pub(super) fn remove(&mut self, shard: usize, is_removed: impl Fn(Subject, u64) -> bool) {
        let messages = self.shards.entry(shard).or_default();
        messages.retain(|(subject, message)| !is_removed(*subject, message.sequence));
    }

    #[cfg(test)]
    pub(super) fn slow_clock(&mut self, by: Duration) {
        self.begun += by;
    }

    #[cfg(test)]
    pub(super) fn delete_streams(&mut self) {
        self.epoch += 1;
        self.heads.clear();
        self.shards.clear();
    }

    pub(super) fn bytes(&self) -> usize {
        self.shards.values().flatten().map(|(_, message)| message.payload.len()).sum()
    }

    fn now(&self) -> u64 {
        START + self.begun.elapsed().as_millis() as u64
    }

    fn last(&self, shard: usize, subject: Subject) -> u64 {
        self.messages(shard, subject).next_back().map_or(0, |message| message.sequence)
    }

    /// Sends a batch of the deltas after a sequence number. Also returns the number of its last one, if more follow.
    fn read_deltas(&mut self, shard: usize, after: u64) -> (Vec<Message>, Option<u64>) {
        let (tail, mut bytes) = (self.messages(shard, Subject::Delta).filter(|it| it.sequence > after), 0);
        let fits = |message: &&Message| {
            let before = bytes;
            bytes += message.payload.len();
            before < MAX_BUFFERED_BYTES
        };
        let batch: Vec<Message> = tail.take_while(fits).cloned().collect();
        batch.iter().for_each(|message| _ = self.enqueue(message.payload.len()));
        let last = batch.last().map(|message| message.sequence);
        (batch, last.filter(|last| *last < self.last(shard, Subject::Delta)))
    }

    /// Sends a message to the subscribers of a shard.
    fn repeat(&mut self, shard: usize, size: usize, delivered: &Delivery) {
        for (line, sender) in self.subscribers.get(&shard).cloned().unwrap_or_default() {
            let line = lock(&line);
            if !sender.is_closed() && !line.is_deaf && !line.loses() {
                _ = sender.send((Instant::now() + self.enqueue(size) + DELAY, delivered.clone()));
            }
        }
    }

    /// Counts a message with a payload of some size. Returns the time that it waits in the queue.
    fn enqueue(&mut self, size: usize) -> Duration {
        let (now, bytes) = (Instant::now(), HEADER + size as u64);
        self.traffic.messages += 1;
        self.traffic.bytes += bytes;
        let work = Duration::from_secs_f64(1.0 / RATE as f64 + bytes as f64 / BANDWIDTH as f64);
        self.busy_until = self.busy_until.max(now) + work;
        // Timers round up, which would add a millisecond to each message.
        Duration::from_millis((self.busy_until - now).as_millis() as u64)
    }
}

/// The connection of one node.
#[derive(Clone)]
pub(super) struct Connection {
    servers: Servers,
    line: Arc<Mutex<Line>>,
}

/// The faults and counts of a connection.
#[derive(Default)]
pub(super) struct Line {
    /// The share of requests, answers and messages for subscribers that are lost.
    pub(super) loss: f64,
    /// True while subscribers receive nothing.
    pub(super) is_deaf: bool,
    /// The operation that waits, without a timeout, so that a test can decide a race.
    pub(super) stalled: Option<Operation>,
    pub(super) requests: u64,
    reconnects: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Info,
    Deltas,
    Append,
    ReplacePointer,
    Other,
}

impl Line {
    fn loses(&self) -> bool {
        fastrand::f64() < self.loss
    }
}

impl Connection {
    pub(super) fn line(&self) -> MutexGuard<'_, Line> {
        lock(&self.line)
    }

    /// Sends a request of some size. `serve` returns the answer with its size.
    async fn request<R>(
        &self,
        operation: Operation,
        size: usize,
        serve: impl FnOnce(&mut State) -> (R, usize),
    ) -> Result<R> {
        while self.line().stalled == Some(operation) {
            sleep(STALL).await;
        }
        self.line().requests += 1;
        sleep(DELAY).await;
        if !self.line().loses() {
            // JetStream also serves requests that will time out, so retries add to an overload.
            let (answer, wait) = {
                let mut state = self.servers.state();
                state.enqueue(size);
                let (answer, size) = serve(&mut state);
                (answer, state.enqueue(size) + DELAY)
            };
            if wait < TIMEOUT && !self.line().loses() {
                sleep(wait).await;
                return Ok(answer);
            }
        }
        sleep(TIMEOUT).await;
        Err(StreamError::Timeout(TIMEOUT))
    }
}

impl JetStream for Connection {
    type Stream = Log;

    async fn stream(&self, number: usize) -> Result<Log> {
        let epoch = self.request(Operation::Other, 0, |state| (state.epoch, 0)).await?;
        Ok(Log { connection: self.clone(), number, epoch })
    }

    // Announcements have no guarantee, so this engine may lose all of them.
    async fn announce(&self, _: Vec<u8>) {}

    async fn announcements(&self) -> LocalBoxStream<'static, Vec<u8>> {
        pending().boxed_local()
    }
}

/// A stream, as one node sees it.
pub(super) struct Log {
    connection: Connection,
    number: usize,
    epoch: u64,
}

impl Log {
    /// Sends a request that fails if the stream was deleted.
    async fn request<R>(
        &self,
        operation: Operation,
        size: usize,
        serve: impl FnOnce(&mut State) -> (R, usize),
    ) -> Result<R> {
        let answer = self.connection.request(operation, size, |state| {
            let (answer, size) = (state.epoch == self.epoch).then(|| serve(state)).unzip();
            (answer, size.unwrap_or(0))
        });
        answer.await?.ok_or(StreamError::Gone)
    }

    async fn last(&self, shard: usize, subject: Subject) -> Result<Option<Message>> {
        let read = |state: &mut State| {
            let last = state.messages(shard, subject).next_back();
            (last.cloned(), last.map_or(0, |message| message.payload.len()))
        };
        self.request(Operation::Other, 0, read).await
    }

    async fn remove(&self, shard: usize, is_removed: impl Fn(Subject, u64) -> bool) -> Result {
        self.request(Operation::Other, 0, |state| (state.remove(shard, is_removed), 0)).await
    }
}

impl Stream for Log {
    async fn info(&self) -> Result<Info> {
        let read = |state: &mut State| (*state.heads.entry(self.number).or_default(), 0);
        let Head { leader, last, time } = self.request(Operation::Info, 0, read).await?;
        Ok(Info { term: format!("{} {leader}", self.connection.line().reconnects), last, time })
    }

    async fn subscribe(&self, shard: usize) -> Result<LocalBoxStream<'static, Delivery>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        // As in NATS, a subscription has no answer.
        let mut state = self.connection.servers.state();
        let subscribers = state.subscribers.entry(shard).or_default();
        subscribers.retain(|(_, sender)| !sender.is_closed());
        subscribers.push((self.connection.line.clone(), sender));
        let delivered = unfold(receiver, |mut receiver| async move {
            let (arrival, delivered) = receiver.recv().await?;
            sleep_until(arrival).await;
            Some((delivered, receiver))
        });
        Ok(delivered.boxed_local())
    }

    async fn pointer(&self, shard: usize) -> Result<Option<Message>> {
        self.last(shard, Subject::Pointer).await
    }

    async fn pointer_after(&self, shard: usize, after: u64) -> Result<Option<Message>> {
        let read = |state: &mut State| {
            let next = state.messages(shard, Subject::Pointer).find(|message| message.sequence > after);
            (next.cloned(), next.map_or(0, |message| message.payload.len()))
        };
        self.request(Operation::Other, 0, read).await
    }

    fn deltas(&self, shard: usize, after: u64, _: Pace) -> LocalBoxStream<'_, Result<Vec<Message>>> {
        let batches = try_unfold(Some(after), move |after| async move {
            let Some(after) = after else { return Ok(None) };
            self.request(Operation::Deltas, 0, |state| (Some(state.read_deltas(shard, after)), 0)).await
        });
        batches.boxed_local()
    }

    async fn append(&self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64> {
        let appended = self.request(Operation::Append, payload.len(), |state| {
            let fits = state.max_bytes.is_none_or(|max| state.bytes() + payload.len() <= max);
            (fits.then(|| state.append(shard, subject, payload)), 0)
        });
        appended.await?.ok_or_else(|| StreamError::Client(Cause::new(io::Error::other("the stream is full"))))
    }

    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool> {
        let replaced = self.request(Operation::ReplacePointer, payload.len(), |state| {
            let is_latest = state.last(shard, Subject::Pointer) == last;
            if is_latest {
                state.append(shard, Subject::Pointer, payload);
            }
            (is_latest, 0)
        });
        replaced.await
    }

    async fn part(&self, shard: usize, snapshot: u128, number: u32) -> Result<Option<Vec<u8>>> {
        Ok(self.last(shard, Subject::Part { snapshot, number }).await?.map(|message| message.payload))
    }

    async fn count_parts(&self, shard: usize, snapshot: u128) -> Result<usize> {
        let count = |state: &mut State| {
            let all = state.shards.get(&shard).into_iter().flatten();
            (all.filter(|(subject, _)| is_part_of(*subject, snapshot)).count(), 0)
        };
        self.request(Operation::Other, 0, count).await
    }

    async fn remove_parts(&self, shard: usize, snapshot: u128) -> Result {
        self.remove(shard, |subject, _| is_part_of(subject, snapshot)).await
    }

    async fn snapshots(&self, shard: usize) -> Result<BTreeSet<u128>> {
        let read = |state: &mut State| {
            let all = state.shards.get(&shard).into_iter().flatten();
            (all.filter_map(|(subject, _)| snapshot_of(*subject)).collect(), 0)
        };
        self.request(Operation::Other, 0, read).await
    }

    async fn last_part_time(&self, shard: usize, snapshot: u128) -> Result<Option<u64>> {
        let read = |state: &mut State| {
            let mut all = state.shards.get(&shard).into_iter().flatten();
            (all.rfind(|(subject, _)| is_part_of(*subject, snapshot)).map(|(_, part)| part.time), 0)
        };
        self.request(Operation::Other, 0, read).await
    }

    async fn purge(&self, shard: usize, last: u64) -> Result {
        self.remove(shard, |_, sequence| sequence <= last).await
    }
}

fn is_part_of(subject: Subject, snapshot: u128) -> bool {
    snapshot_of(subject) == Some(snapshot)
}

fn snapshot_of(subject: Subject) -> Option<u128> {
    if let Subject::Part { snapshot, .. } = subject { Some(snapshot) } else { None }
}
