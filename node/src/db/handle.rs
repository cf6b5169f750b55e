//! The handle through which other threads reach the event loop.

use std::sync::Arc;

use mio::Waker;
use rejoin::Version;
use tokio::sync::{mpsc, oneshot};

use super::Db;
use crate::cluster::quorum::{Asker, Consistency, Outcome, Wanted};
use crate::cluster::replication::Connection;
use crate::jetstream::{Opener, ShardPin};
use crate::keyspace::sharding::Sharding;

/// A class of work. Each has a lane in the inbox, as each connected node has.
#[derive(Clone, Copy)]
pub(crate) enum Class {
    Clients,
    Engine,
    /// The handshakes with other nodes.
    Peers,
    /// The status, health checks, and changes of the members.
    Admin,
}

/// A handle to the thread. It sends messages, and wakes the thread.
#[derive(Clone)]
pub(crate) struct Handle {
    /// The lane of this handle, and those of all classes.
    pub(crate) messages: mpsc::Sender<Message>,
    pub(crate) classes: Arc<[mpsc::Sender<Message>; 4]>,
    pub(crate) waker: Arc<Waker>,
    pub(crate) sharding: Sharding,
    /// True if shards must be [opened](Self::open) before they are used.
    pub(crate) is_lazy: bool,
}

/// A closure that runs on the data. It returns the answer, which is sent once the writes of the
/// iteration are stored.
pub(crate) type Work = Box<dyn FnOnce(&mut Db) -> Answer + Send>;
pub(crate) type Answer = Box<dyn FnOnce(Result<(), String>) + Send>;

/// The number of a new connection and its lane, `None` if the node is connected already, or the
/// reason why it is refused.
pub(crate) type Connected<Lane> = Result<Option<(u64, Lane)>, String>;

pub(crate) enum Message {
    Work(Work),
    /// Work whose answer waits until everything that it has seen is on the disk.
    StoredWork(Work),
    Connected {
        connection: Connection,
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
    Stop,
}

/// The reason why a request was not executed.
#[derive(Clone, Debug)]
pub(crate) enum Failure {
    /// The disk has failed. The write is in memory, and is stored and sent once the disk works
    /// again.
    Disk(String),
    Stopped,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Disk(error) => write!(f, "not stored yet: {error}"),
            Failure::Stopped => f.write_str("the node is stopping"),
        }
    }
}

impl From<Failure> for String {
    fn from(failure: Failure) -> Self {
        failure.to_string()
    }
}

impl Handle {
    /// Returns a handle for a class of work. The first handle is that of the clients.
    pub(crate) fn of(&self, class: Class) -> Handle {
        Handle { messages: self.classes[class as usize].clone(), ..self.clone() }
    }

    /// Returns true if another message would have to wait for room in the lane.
    pub(crate) fn is_full(&self) -> bool {
        self.messages.capacity() == 0
    }

    /// Runs `work` on the data, and returns its result. If it writes, that is on the disk then.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        self.run_as(Message::Work, work).await
    }

    /// Runs `work` on the data, and returns its result once everything that it has seen is on the
    /// disk.
    pub(crate) async fn run_stored<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        self.run_as(Message::StoredWork, work).await
    }

    async fn run_as<R: Send + 'static>(
        &self,
        message: impl FnOnce(Work) -> Message,
        work: impl FnOnce(&mut Db) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        let (answer, result) = oneshot::channel();
        let work: Work = Box::new(move |db| {
            let before = db.keys.writes;
            let value = work(db);
            let has_written = db.keys.writes != before;
            Box::new(move |stored| {
                // A failing disk does not prevent reads.
                let stored = stored.or_else(|error| if has_written { Err(error) } else { Ok(()) });
                drop(answer.send(stored.map(|()| value).map_err(Failure::Disk)));
            })
        });
        self.send(message(work)).await;
        result.await.unwrap_or(Err(Failure::Stopped))
    }

    /// Runs `work` on the data, without waiting for it.
    pub(crate) async fn spawn<R>(&self, work: impl FnOnce(&mut Db) -> R + Send + 'static) {
        let work: Work = Box::new(|db| {
            work(db);
            Box::new(drop)
        });
        self.send(Message::Work(work)).await;
    }

    /// Opens shards for a client.
    pub(crate) async fn open(&self, shards: &[usize]) -> Result<ShardPin, String> {
        self.open_after(shards, Db::touch).await
    }

    /// Opens a shard without counting that as a use, so that it does not displace those of clients.
    pub(crate) async fn open_quietly(&self, shard: usize) -> Result<ShardPin, String> {
        self.open_after(&[shard], |_, _| 0).await
    }

    async fn open_after(
        &self,
        shards: &[usize],
        touch: fn(&mut Db, &[usize]) -> usize,
    ) -> Result<ShardPin, String> {
        if !self.is_lazy || shards.is_empty() {
            return Ok(ShardPin::default());
        }
        let ((opener, hold), shards) = (oneshot::channel(), shards.to_vec());
        self.spawn(move |db| {
            touch(db, &shards);
            db.open(shards, Opener::Task(opener));
        })
        .await;
        hold.await.map_err(|_| Failure::Stopped)?
    }

    /// Asks the other nodes which events they have of some shards, or whether this node's events
    /// are on their disks.
    pub(crate) async fn agree(
        &self,
        shards: Vec<usize>,
        level: Consistency,
        is_written: bool,
        millis: u64,
    ) -> Result<Outcome, Failure> {
        let (answer, outcome) = oneshot::channel();
        self.run(move |db| {
            let version = |shard: usize| {
                (shard, if is_written { db.keys.all[shard].version().clone() } else { Version::new() })
            };
            let shards = shards.into_iter().map(version).collect();
            let (wanted, until) = (Wanted::Level(level), db.keys.now.saturating_add(millis));
            db.ask(shards, wanted, until, Asker::Task(answer));
        })
        .await?;
        outcome.await.map_err(|_| Failure::Stopped)
    }

    /// Adds a connection.
    pub(crate) async fn connected(&self, connection: Connection) -> Connected<Handle> {
        let (answer, result) = oneshot::channel();
        self.send(Message::Connected { connection, answer }).await;
        let connected = result.await.unwrap_or(Ok(None))?;
        Ok(connected.map(|(number, messages)| (number, Handle { messages, ..self.clone() })))
    }

    pub(crate) async fn frame(&self, connection: u64, frame: Vec<u8>) {
        self.send(Message::Frame { connection, frame }).await;
    }

    pub(crate) async fn written(&self) {
        self.send(Message::Written).await;
    }

    pub(crate) async fn closed(&self, connection: u64) {
        self.send(Message::Closed { connection }).await;
    }

    /// Ends the event loop after this iteration.
    pub(crate) async fn stop(&self) {
        self.send(Message::Stop).await;
    }

    /// Sends a message. If the thread has ended, the channel for the answer is dropped, and the
    /// caller sees that as an error.
    async fn send(&self, message: Message) {
        if self.messages.send(message).await.is_ok() {
            _ = self.waker.wake();
        }
    }
}
