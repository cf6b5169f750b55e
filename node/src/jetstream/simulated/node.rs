//! A simulated node: the real breakers and sync tasks, over replicas that stand for memory and
//! disk.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use rejoin::replica::LogBounds;
use rejoin::{Delta, Replica, ReplicaId, Version};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::{Connection, Log, Servers};
use crate::config::Serve;
use crate::jetstream::breaker::{Breaker, Times};
use crate::jetstream::local::{Local, Report};
use crate::jetstream::shard_sync::{is_held, keep};
use crate::jetstream::stream::{Result, SHARDS_IN_STREAM, stream_of};
use crate::jetstream::sweep::sweep;
use crate::keyspace::entry::{Keys, NEVER, StringValue, set};
use crate::keyspace::sharding::Sharding;
use crate::keyspace::slices::SHARD_SLICE_BYTES;

type Task = LocalBoxFuture<'static, ()>;

/// A node. It stops when it is dropped.
pub(crate) struct Node {
    pub(in crate::jetstream) connection: Connection,
    /// The breaker of each stream, and the channel that starts tasks beside it.
    streams: Vec<(Rc<Breaker<Log>>, mpsc::UnboundedSender<Task>)>,
}

impl Node {
    /// Starts a node with the default options of `rejoin serve`.
    pub(crate) fn start(servers: &Servers, sharding: Sharding) -> Self {
        let Serve { nats_audit, nats_sync, .. } = Serve::default();
        let [audit, sync] = [nats_audit.get(), nats_sync].map(|seconds| Duration::from_secs(seconds.into()));
        Node::with_times(servers, sharding, Times::new(sharding, audit, sync))
    }

    pub(in crate::jetstream) fn with_times(servers: &Servers, sharding: Sharding, times: Times) -> Self {
        let connection = servers.connect();
        let start = |number| {
            let (breaker, (tasks, started)) = (Rc::new(Breaker::new(times)), mpsc::unbounded_channel());
            let (probing, connection) = (breaker.clone(), connection.clone());
            _ = tasks.send(async move { probing.probe(&connection, number).await }.boxed_local());
            let sweeping = breaker.clone();
            _ = tasks.send(async move { sweep(&sweeping, sharding, number).await }.boxed_local());
            spawn_local(run_in_order(started));
            (breaker, tasks)
        };
        let streams = (0..sharding.count().div_ceil(SHARDS_IN_STREAM)).map(start).collect();
        Node { connection, streams }
    }

    /// Begins to open a shard of which this node has no copy.
    pub(crate) fn open(&self, number: usize) -> Rc<Shard> {
        let mut replica = Replica::<Keys>::with_id(ReplicaId::from_u128(fastrand::u128(..)));
        replica.keep_log(LogBounds::default());
        replica.use_slices(SHARD_SLICE_BYTES);
        let shard = Rc::new(Shard {
            number,
            servers: self.connection.servers.clone(),
            replica: RefCell::new(replica),
            wake: RefCell::default(),
            answered: Cell::default(),
            has_failed: Cell::default(),
            skipped: Cell::default(),
            delay: Cell::default(),
            max_step: Cell::default(),
        });
        let (breaker, tasks) = &self.streams[stream_of(number)];
        _ = tasks.send(shard.clone().run(breaker.clone()).boxed_local());
        shard
    }

    /// Cuts the node off from JetStream.
    pub(crate) fn cut(&self) {
        self.connection.line().loss = 1.0;
    }

    pub(crate) fn reconnect(&self) {
        let mut line = self.connection.line();
        line.loss = 0.0;
        line.reconnects += 1;
    }
}

/// Polls tasks in a fixed order, until their channel is closed. A breaker would wake separate tasks
/// in an order that `tokio` draws from random numbers without a seed.
async fn run_in_order(mut started: mpsc::UnboundedReceiver<Task>) {
    let mut tasks = Vec::new();
    let all = poll_fn(|context| {
        while let Poll::Ready(task) = started.poll_recv(context) {
            let Some(task) = task else { return Poll::Ready(()) };
            tasks.push(task);
        }
        tasks.retain_mut(|task| task.poll_unpin(context).is_pending());
        Poll::Pending
    });
    all.await;
}

/// The copy of a shard on a node.
pub(crate) struct Shard {
    pub(crate) number: usize,
    servers: Servers,
    pub(crate) replica: RefCell<Replica<Keys>>,
    /// `None` while the shard is closed.
    pub(in crate::jetstream) wake: RefCell<Option<watch::Sender<u64>>>,
    /// The last question that the sync task has answered.
    answered: Cell<Option<u64>>,
    pub(in crate::jetstream) has_failed: Cell<bool>,
    pub(in crate::jetstream) skipped: Cell<u64>,
    /// The time for which each step waits for a busy event loop.
    pub(in crate::jetstream) delay: Cell<Duration>,
    /// The most events that one step has added.
    pub(in crate::jetstream) max_step: Cell<u128>,
}

impl Shard {
    /// Sets a key. The write counts as stored and acknowledged at once.
    pub(crate) fn write(&self, key: &str, text: &[u8]) -> Delta<Keys> {
        let (now, text) = (self.servers.state().now(), StringValue::new(text, NEVER));
        self.wake.borrow().iter().for_each(|wake| wake.send_modify(|_| {}));
        let mut replica = self.replica.borrow_mut();
        replica.edit_at(now, |keys| set(&mut keys.entry(key.as_bytes().into()), text)).delta
    }

    pub(crate) fn read(&self, key: &str) -> Option<Vec<u8>> {
        Some(self.replica.borrow().get(key.as_bytes())?.get().view().read()?.into_owned())
    }

    pub(crate) fn has(&self, events: &Version) -> bool {
        self.replica.borrow().has(events)
    }

    /// Returns true if the shard is open, and its sync task has read the stream since the last
    /// question.
    pub(crate) fn is_ready(&self) -> bool {
        self.wake.borrow().as_ref().is_some_and(|wake| self.answered.get() == Some(*wake.borrow()))
    }

    /// Closes the shard, until an audit finds that the stream lacks some of its events.
    pub(crate) fn close(&self) {
        self.wake.take();
        self.answered.take();
    }

    async fn await_turn(&self) {
        if !self.delay.get().is_zero() {
            sleep(self.delay.get()).await;
        }
    }

    async fn run(self: Rc<Self>, breaker: Rc<Breaker<Log>>) {
        loop {
            let woken = self.wake.borrow_mut().insert(watch::Sender::new(0)).subscribe();
            keep(self.number, &*self, &breaker, woken).await;
            self.audit_closed(&breaker).await;
        }
    }

    /// Returns once the stream lacks events of the closed shard.
    async fn audit_closed(&self, breaker: &Breaker<Log>) {
        let (mut states, version) = (breaker.state.subscribe(), self.replica.borrow().version().clone());
        // A real node spreads the audits of its closed shards over the interval.
        let mut pause = breaker.times.audit.mul_f64(fastrand::f64());
        loop {
            if timeout(pause, states.changed()).await.is_err() {
                pause = breaker.times.audit;
            }
            let Some(Ok(session)) = states.borrow_and_update().clone() else { continue };
            if is_held(&session, self.number, &version).await == Ok(false) {
                return;
            }
        }
    }
}

impl Local for Shard {
    type Data = Keys;

    async fn merge<R>(&self, merge: impl FnOnce(&mut Replica<Keys>) -> R) -> Result<R> {
        self.await_turn().await;
        let replica = &mut *self.replica.borrow_mut();
        let before = replica.version().dot_count();
        let result = merge(replica);
        self.max_step.update(|max| max.max(replica.version().dot_count() - before));
        // The first call drops the work that was given up.
        replica.work(0);
        while replica.has_work() {
            replica.work(0);
        }
        replica.take_merged_keys();
        Ok(result)
    }

    async fn stored<R>(&self, read: impl FnOnce(&mut Replica<Keys>) -> R) -> Result<R> {
        self.await_turn().await;
        Ok(read(&mut self.replica.borrow_mut()))
    }

    async fn report(&self, report: Report) {
        match report {
            Report::Read(question) => self.answered.set(Some(question)),
            Report::Gap(_) => self.answered.set(None),
            Report::Held(held) => {
                // As on a real node, events that the stream loses later take a snapshot.
                self.replica.borrow_mut().forget(&held);
                self.has_failed.set(false);
            }
            Report::Skipped => self.skipped.set(self.skipped.get() + 1),
            Report::Failed(_) => self.has_failed.set(true),
        }
    }
}
