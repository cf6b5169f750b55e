//! The handle through which other threads reach the event loop.

use std::sync::Arc;

use mio::Waker;
use rejoin::Version;
use tokio::sync::{mpsc, oneshot};

use super::Server;
use crate::cluster::quorum::{Asker, Level, Outcome, Wanted};
use crate::cluster::replication::Connection;
use crate::jetstream::{Hold, Opener};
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
pub(crate) struct Store {
    /// The lane of this handle, and those of all classes.
    pub(crate) messages: mpsc::Sender<Message>,
    pub(crate) classes: Arc<[mpsc::Sender<Message>; 4]>,
    pub(crate) waker: Arc<Waker>,
    pub(crate) sharding: Sharding,
    /// True if shards must be [opened](Self::open) before they are used.
    pub(crate) is_lazy: bool,
}

/// A closure that runs on the data. It returns the answer, which is sent once the writes of the
/// turn are stored.
pub(crate) type Work = Box<dyn FnOnce(&mut Server) -> Answer + Send>;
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

/// The reason why a request was not carried out.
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

impl Store {
    /// Returns a handle for a class of work. The first handle is that of the clients.
    pub(crate) fn of(&self, class: Class) -> Store {
        Store { messages: self.classes[class as usize].clone(), ..self.clone() }
    }

    /// Returns true if another message would have to wait for room in the lane.
    pub(crate) fn is_full(&self) -> bool {
        self.messages.capacity() == 0
    }

    /// Runs `work` on the data, and returns its result. If it writes, that is on the disk then.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Server) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        self.run_as(Message::Work, work).await
    }

    /// Runs `work` on the data, and returns its result once everything that it has seen is on the
    /// disk.
    pub(crate) async fn run_stored<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Server) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        self.run_as(Message::StoredWork, work).await
    }

    async fn run_as<R: Send + 'static>(
        &self,
        message: impl FnOnce(Work) -> Message,
        work: impl FnOnce(&mut Server) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        let (answer, result) = oneshot::channel();
        let work: Work = Box::new(move |server| {
            let before = server.keys.writes;
            let value = work(server);
            let has_written = server.keys.writes != before;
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
    pub(crate) async fn tell<R>(&self, work: impl FnOnce(&mut Server) -> R + Send + 'static) {
        let work: Work = Box::new(|server| {
            work(server);
            Box::new(drop)
        });
        self.send(Message::Work(work)).await;
    }

    /// Opens shards for a client.
    pub(crate) async fn open(&self, shards: &[usize]) -> Result<Hold, String> {
        self.open_after(shards, Server::touch).await
    }

    /// Opens a shard without counting that as a use, so that it does not displace those of clients.
    pub(crate) async fn open_quietly(&self, shard: usize) -> Result<Hold, String> {
        self.open_after(&[shard], |_, _| 0).await
    }

    async fn open_after(
        &self,
        shards: &[usize],
        touch: fn(&mut Server, &[usize]) -> usize,
    ) -> Result<Hold, String> {
        if !self.is_lazy || shards.is_empty() {
            return Ok(Hold::default());
        }
        let ((opener, hold), shards) = (oneshot::channel(), shards.to_vec());
        self.tell(move |server| {
            touch(server, &shards);
            server.open(shards, Opener::Task(opener));
        })
        .await;
        hold.await.map_err(|_| Failure::Stopped)?
    }

    /// Asks the other nodes which events they have of some shards, or whether this node's events
    /// are on their disks.
    pub(crate) async fn agree(
        &self,
        shards: Vec<usize>,
        level: Level,
        is_written: bool,
        millis: u64,
    ) -> Result<Outcome, Failure> {
        let (answer, outcome) = oneshot::channel();
        self.run(move |server| {
            let version = |shard: usize| {
                (shard, if is_written { server.keys.all[shard].version().clone() } else { Version::new() })
            };
            let shards = shards.into_iter().map(version).collect();
            let (wanted, until) = (Wanted::Level(level), server.keys.now.saturating_add(millis));
            server.ask(shards, wanted, until, Asker::Task(answer));
        })
        .await?;
        outcome.await.map_err(|_| Failure::Stopped)
    }

    /// Adds a connection.
    pub(crate) async fn connected(&self, connection: Connection) -> Connected<Store> {
        let (answer, result) = oneshot::channel();
        self.send(Message::Connected { connection, answer }).await;
        let connected = result.await.unwrap_or(Ok(None))?;
        Ok(connected.map(|(number, messages)| (number, Store { messages, ..self.clone() })))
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

    /// Ends the thread after this turn.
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
