//! The handle through which other threads reach the event loop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::Waker;
use tokio::sync::{mpsc, oneshot};

use super::Db;
use super::inbox::{Inbox, Source};
use super::proposal::{self, Write};
use super::request::{Operation, Progress, Request};
use super::waits::Wake;
use crate::cluster::membership::Handshake;
use crate::cluster::membership::Refusal;
use crate::config::Consistency;
use crate::error::{Cause, Error};
use crate::jetstream::ShardPin;
use crate::keyspace::sharding::Sharding;
use crate::ticket::Ticket;

/// The maximum number of messages that wait in the lanes of clients, watchers and JetStream.
const WIDE_LANE: usize = 1_024;
/// The same for the lane of a peer, and for that of the administration.
pub(crate) const NARROW_LANE: usize = 256;

/// A class of work. Each has a lane in the inbox, as each connected node has.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    Clients,
    JetStream,
    /// The handshakes with other nodes.
    Peers,
    /// The status, health checks, and changes of the members.
    Admin,
    /// The clients of `/v1/watch`. One write may wake thousands.
    Watchers,
}

/// Sends messages to the event loop, and wakes it.
#[derive(Clone)]
pub(crate) struct Handle {
    /// The lane of this handle, and those of all classes.
    messages: mpsc::Sender<Message>,
    classes: Arc<[mpsc::Sender<Message>; 5]>,
    pub(crate) alarm: Arc<Alarm>,
    pub(crate) sharding: Sharding,
    pub(crate) consistency: Consistency,
    /// True if shards must be [opened](Self::open) before they are used.
    is_lazy: bool,
}

/// Wakes the event loop for its messages.
pub(crate) struct Alarm {
    waker: Waker,
    /// True if a task is about to wake the event loop, so that others need not.
    is_set: AtomicBool,
    /// True if the event loop was woken, and has not looked into its inbox since. Further messages need no system call.
    has_rung: AtomicBool,
}

impl Alarm {
    /// Lets the next message wake the event loop. This must precede each look into the inbox. Returns true if
    /// messages have arrived since the last call.
    pub(crate) fn reset(&self) -> bool {
        // Unlike a store, this makes the messages visible whose senders have found the flag set.
        self.has_rung() && self.has_rung.swap(false, Ordering::AcqRel)
    }

    /// Returns the same. A message that it misses wakes the event loop.
    pub(crate) fn has_rung(&self) -> bool {
        self.has_rung.load(Ordering::Acquire)
    }

    fn ring(&self) {
        if !self.has_rung.swap(true, Ordering::AcqRel) {
            _ = self.waker.wake();
        }
    }
}

/// Wakes the event loop when it is dropped, also if its task is cancelled.
struct Waking<'a>(&'a Alarm);

impl Drop for Waking<'_> {
    fn drop(&mut self) {
        self.0.is_set.swap(false, Ordering::AcqRel);
        self.0.ring();
    }
}

/// A closure that runs on the data. It returns the answer, which is sent once the writes of the
/// iteration are stored, and gets the error of the disk.
pub(crate) type Work = Box<dyn FnOnce(&mut Db) -> Answer + Send>;
pub(crate) type Answer = Box<dyn FnOnce(Option<&Cause>) + Send>;

/// The number of a new connection and its lane, `None` if the node is connected already, or the
/// reason why it is refused.
pub(crate) type Connected<Lane> = Result<Option<(u64, Lane)>, Refusal>;

pub(crate) enum Message {
    Work(Work),
    /// Work for a client. The answers of an iteration travel together.
    Request(Work),
    /// Work whose answer waits until everything that it has seen is on the disk.
    StoredWork(Work),
    Connected {
        peer: Handshake,
        frames: mpsc::Sender<Vec<u8>>,
        answer: oneshot::Sender<Connected<mpsc::Sender<Message>>>,
    },
    Frame {
        connection: u64,
        frame: Vec<u8>,
    },
    /// A connection has written its frames, so links can send more.
    Written,
    Closed {
        connection: u64,
    },
    /// Takes no further requests, and answers once those that have begun are finished.
    Drain(oneshot::Sender<()>),
    Stop,
}

impl Handle {
    /// Adds the lanes of all classes to an inbox, and returns the handle of the clients. While the event
    /// loop is busy, senders wait, so that their messages do not fill the memory.
    pub(crate) fn new(db: &Db, inbox: &mut Inbox<Message>, waker: Waker) -> Self {
        let (wide, narrow) = ((WIDE_LANE, Source::Local), (NARROW_LANE, Source::Local));
        let lanes = [wide, (WIDE_LANE, Source::Remote), narrow, narrow, wide];
        let classes = Arc::new(lanes.map(|(room, source)| inbox.lane(room, source)));
        let messages = classes[Class::Clients as usize].clone();
        Handle {
            messages,
            classes,
            alarm: Arc::new(Alarm { waker, is_set: false.into(), has_rung: false.into() }),
            sharding: db.keys.sharding(),
            consistency: db.node.consistency,
            is_lazy: db.is_lazy(),
        }
    }

    /// Returns true if the node has all shards in memory, as links need it.
    pub(crate) fn takes_links(&self) -> bool {
        !self.is_lazy
    }

    /// Returns all shards, in groups that can be open at the same time.
    pub(crate) fn groups(&self) -> Vec<Vec<usize>> {
        let shards = self.sharding.all();
        if self.is_lazy { shards.map(|shard| vec![shard]).collect() } else { vec![shards.collect()] }
    }

    /// Returns a handle for a class of work.
    pub(crate) fn of(&self, class: Class) -> Handle {
        Handle { messages: self.classes[class as usize].clone(), ..self.clone() }
    }

    /// Returns true if another message would have to wait for room in the lane of a class.
    pub(crate) fn is_full(&self, class: Class) -> bool {
        self.classes[class as usize].capacity() == 0
    }

    /// Runs `work` on the data, and returns its result. If it writes, that is on the disk then.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Error> {
        self.run_as(Message::Work, work).await
    }

    /// Runs `work` on the data, and returns its result once everything that it has seen is on the
    /// disk.
    pub(crate) async fn run_stored<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Error> {
        self.run_as(Message::StoredWork, work).await
    }

    async fn run_as<R: Send + 'static>(
        &self,
        message: impl FnOnce(Work) -> Message,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Error> {
        let (work, result) = with_result(work);
        self.send(message(work)).await;
        result.await
    }

    /// Runs `work` on the data, without waiting for it.
    pub(crate) async fn spawn<R>(&self, work: impl FnOnce(&mut Db) -> R + Send + 'static) {
        let work: Work = Box::new(|db| {
            work(db);
            Box::new(|_| {})
        });
        self.send(Message::Work(work)).await;
    }

    /// Takes a request through the [pipeline](super::request). Returns the operation after it has run.
    pub(crate) async fn submit<O: Operation + Send + 'static>(
        &self,
        request: Request,
        operation: O,
    ) -> Result<O, Error> {
        // Both would be copied some ten times on their way there and back.
        let (mut task, mut wake) = (Box::new((request, operation)), Wake::Retry);
        loop {
            let advance = move |db: &mut Db| {
                let (ticket, (request, operation)) = (db.task_ticket(), &mut *task);
                let progress = db.advance(ticket, request, wake, operation as &mut dyn Operation)?;
                Ok::<_, Error>((task, (progress == Progress::Waiting).then(|| db.subscribe(ticket))))
            };
            let (work, result) = with_result(advance);
            self.send_in_batch(Message::Request(work)).await;
            let woken;
            (task, woken) = result.await??;
            let Some(woken) = woken else { return Ok(task.1) };
            wake = woken.await.map_err(|_| Error::Stopped)?;
        }
    }

    /// Lets a closure begin a wait, and returns its end.
    pub(crate) async fn wait(
        &self,
        begin: impl FnOnce(&mut Db, Ticket) + Send + 'static,
    ) -> Result<Wake, Error> {
        let woken = self.run(|db| {
            let ticket = db.task_ticket();
            begin(db, ticket);
            db.subscribe(ticket)
        });
        woken.await?.await.map_err(|_| Error::Stopped)
    }

    /// Waits until the log of the strong keyspace has the answer to a write, or permits a read without one.
    pub(crate) async fn decide(
        &self,
        write: Option<Write>,
        timeout: Duration,
    ) -> Result<proposal::Answer, Error> {
        let submit = move |db: &mut Db| {
            let (ticket, deadline) = (db.task_ticket(), db.cluster.uptime() + timeout.as_millis() as u64);
            db.submit(ticket, write, deadline).map(|()| db.subscribe(ticket))
        };
        match self.run(submit).await??.await {
            Ok(Wake::Decided(answer)) => answer,
            _ => Err(Error::Stopped),
        }
    }

    /// Opens shards for a client.
    pub(crate) async fn open(&self, shards: &[usize], timeout: Option<Duration>) -> Result<ShardPin, Error> {
        self.load(shards.to_vec(), timeout, true).await
    }

    /// Opens a shard without counting that as a use, so that it does not displace those of clients.
    pub(crate) async fn open_quietly(&self, shard: usize) -> Result<ShardPin, Error> {
        self.load(vec![shard], None, false).await
    }

    async fn load(
        &self,
        shards: Vec<usize>,
        timeout: Option<Duration>,
        is_use: bool,
    ) -> Result<ShardPin, Error> {
        if !self.is_lazy || shards.is_empty() {
            return Ok(ShardPin::default());
        }
        let load = move |db: &mut Db, ticket| {
            if is_use {
                db.touch(&shards);
            }
            db.load(ticket, &shards, timeout);
        };
        match self.wait(load).await? {
            Wake::Loaded(pin) => pin,
            wake => unreachable!("a wait for shards has ended with {wake:?}"),
        }
    }

    /// Adds a connection, whose outgoing frames go to `frames`.
    pub(crate) async fn connected(
        &self,
        peer: Handshake,
        frames: mpsc::Sender<Vec<u8>>,
    ) -> Connected<Handle> {
        let (answer, result) = oneshot::channel();
        self.send(Message::Connected { peer, frames, answer }).await;
        let connected = result.await.unwrap_or(Ok(None))?;
        Ok(connected.map(|(number, messages)| (number, Handle { messages, ..self.clone() })))
    }

    /// Waits until the event loop has finished its requests. It takes no others from now on.
    pub(crate) async fn drain(&self) {
        let (sender, drained) = oneshot::channel();
        self.send(Message::Drain(sender)).await;
        _ = drained.await;
    }

    /// Ends the event loop after this iteration.
    pub(crate) async fn stop(&self) {
        self.send(Message::Stop).await;
    }

    /// Sends a message. If the event loop has ended, the channel for the answer is dropped, and the
    /// caller sees that as an error.
    pub(crate) async fn send(&self, message: Message) {
        if self.messages.send(message).await.is_ok() {
            self.alarm.ring();
        }
    }

    /// Sends a message, and wakes the event loop once the other tasks that are ready have sent theirs.
    /// They then share a system call, and an iteration with its fsync.
    async fn send_in_batch(&self, message: Message) {
        if self.messages.send(message).await.is_ok() && !self.alarm.is_set.swap(true, Ordering::AcqRel) {
            let _waking = Waking(&self.alarm);
            tokio::task::yield_now().await;
        }
    }
}

/// Returns the work for a closure, and its future result.
fn with_result<R: Send + 'static>(
    work: impl FnOnce(&mut Db) -> R + Send + 'static,
) -> (Work, impl Future<Output = Result<R, Error>>) {
    let (answer, result) = oneshot::channel();
    let work: Work = Box::new(move |db| {
        let before = db.keys.writes();
        let value = work(db);
        let has_written = db.keys.writes() != before;
        Box::new(move |disk_error| {
            // A failing disk does not prevent reads.
            let error = disk_error.filter(|_| has_written).map(|cause| Error::NotStored(cause.clone()));
            drop(answer.send(error.map_or(Ok(value), Err)));
        })
    });
    (work, async { result.await.unwrap_or(Err(Error::Stopped)) })
}
