//! The tasks of a node with JetStream. They have a thread of their own, so that slow servers and
//! large snapshots do not hold up clients.

use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use rejoin::Replica;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};

use crate::cluster::TICK;
use crate::config::Serve;
use crate::db::Db;
use crate::db::handle::Handle;
use crate::jetstream::breaker::{Breaker, Session, Times, jittered};
use crate::jetstream::local::{Local, Report};
use crate::jetstream::shard_cache::{DiskCopy, Orders, ShardCache};
use crate::jetstream::shard_sync::{is_held, keep};
use crate::jetstream::snapshots::POLL_INTERVAL;
use crate::jetstream::stream::{JetStream, SHARDS_IN_STREAM, Stream, StreamError, Subject, stream_of};
use crate::jetstream::sweep::sweep;
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::{CLUSTER, Sharding};

/// The maximum number of announcements that wait for JetStream.
const MAX_ANNOUNCEMENTS: usize = 1_024;
/// The pause between two shards that are opened for clients that watch all keys.
const WATCHING: Duration = Duration::from_millis(100);
/// The pause between two shards that are opened for a purge, and the longest time for one.
const PURGING: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(30)];

/// The pause before the clock of JetStream is read again: after a failure, and otherwise.
const CLOCK_INTERVALS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// The name of the message that is appended for that, among those of snapshots.
const CLOCK: u128 = 0;

#[derive(Debug, thiserror::Error)]
pub(crate) enum StartError {
    #[cfg(feature = "nats")]
    #[error("--nats: {0}")]
    Connect(#[from] crate::jetstream::nats::ConnectError),
    #[cfg(not(feature = "nats"))]
    #[error("--nats: this program was built without it: build it with `--features nats`")]
    NotBuilt,
    #[error("--nats: no thread: {0}")]
    Thread(#[from] io::Error),
}

/// The thread of JetStream, before the data is open. It ends with the event loop.
pub(crate) struct Thread {
    pub(crate) sharding: Sharding,
    pub(crate) orders: Orders,
    pub(crate) start: oneshot::Sender<Handle>,
}

impl Thread {
    /// Connects to NATS. A node that has no number of shards yet takes that of the store there.
    #[cfg(feature = "nats")]
    pub(crate) fn connect(
        servers: &str,
        options: &Serve,
        sharding: Option<Sharding>,
    ) -> Result<Self, StartError> {
        let (servers, copy) = (servers.to_owned(), options.clone());
        Thread::spawn(options, async move || {
            let mut nats = crate::jetstream::nats::Nats::connect(&servers, &copy).await?;
            let sharding = match sharding {
                Some(sharding) => sharding,
                None => nats.stored_sharding().await.unwrap_or(Sharding::IN_ENGINE),
            };
            nats.sharding = sharding;
            Ok((nats, sharding))
        })
    }

    #[cfg(not(feature = "nats"))]
    pub(crate) fn connect(_: &str, _: &Serve, _: Option<Sharding>) -> Result<Self, StartError> {
        Err(StartError::NotBuilt)
    }

    pub(crate) fn spawn<E: JetStream>(
        options: &Serve,
        connect: impl AsyncFnOnce() -> Result<(E, Sharding), StartError> + Send + 'static,
    ) -> Result<Self, StartError> {
        let [audit, sync] =
            [options.nats_audit.get(), options.nats_sync].map(|seconds| Duration::from_secs(seconds.into()));
        let ((keep, kept), (announce, announced)) =
            (mpsc::unbounded_channel(), mpsc::channel(MAX_ANNOUNCEMENTS));
        let ((start, started), (connected, connection)) = (oneshot::channel(), std::sync::mpsc::channel());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name("jetstream".into()).spawn(move || {
            LocalSet::new().block_on(&runtime, async {
                match connect().await {
                    Ok((jetstream, sharding)) => {
                        _ = connected.send(Ok(sharding));
                        if let Ok(handle) = started.await {
                            run(
                                Rc::new(jetstream),
                                handle,
                                Times::new(sharding, audit, sync),
                                kept,
                                announced,
                            )
                            .await;
                        }
                    }
                    Err(error) => _ = connected.send(Err(error)),
                }
            })
        })?;
        let sharding = connection.recv().map_err(io::Error::other)??;
        Ok(Thread { sharding, orders: Orders { keep, announce }, start })
    }
}

async fn run<E: JetStream>(
    jetstream: Rc<E>,
    handle: Handle,
    times: Times,
    mut kept: mpsc::UnboundedReceiver<(usize, watch::Receiver<u64>)>,
    announced: mpsc::Receiver<Vec<u8>>,
) {
    let (mut tasks, mut breakers) = (JoinSet::new(), Vec::new());
    for (number, first) in handle.sharding.all().step_by(SHARDS_IN_STREAM).enumerate() {
        let (breaker, jetstream, handle) = (Rc::new(Breaker::new(times)), jetstream.clone(), handle.clone());
        breakers.push(breaker.clone());
        let shards = first..handle.sharding.count().min(first + SHARDS_IN_STREAM);
        tasks.spawn_local(async move {
            tokio::join!(
                breaker.probe(&*jetstream, number),
                audit_closed(&breaker, &handle, shards),
                sweep(&breaker, handle.sharding, number)
            );
        });
    }
    tasks.spawn_local(follow_clock(breakers[stream_of(CLUSTER)].clone(), handle.clone()));
    tasks.spawn_local(exchange_announcements(jetstream, handle.clone(), announced));
    tasks.spawn_local(open_for_watchers(handle.clone()));
    if !handle.takes_links() {
        tasks.spawn_local(open_for_purges(handle.clone()));
    }
    while let Some((root, wake)) = kept.recv().await {
        let (local, breaker) = (
            InEventLoop { handle: handle.clone(), root, wake: wake.clone() },
            breakers[stream_of(root)].clone(),
        );
        tasks.spawn_local(async move { keep(root, &local, &breaker, wake).await });
        // Ended tasks would otherwise stay in memory.
        while tasks.try_join_next().is_some() {}
    }
}

/// Lets the time of the node follow the clock of JetStream.
async fn follow_clock<S: Stream>(breaker: Rc<Breaker<S>>, handle: Handle) {
    let mut states = breaker.state.subscribe();
    loop {
        let session = states.borrow_and_update().clone().and_then(Result::ok);
        let is_read = match session {
            Some(session) => read_clock(&session.stream, &handle).await.is_ok(),
            None => false,
        };
        _ = timeout(jittered(CLOCK_INTERVALS[usize::from(is_read)]), states.changed()).await;
    }
}

/// Reads the clock of JetStream. It only shows the times of messages, so this appends one.
async fn read_clock(stream: &impl Stream, handle: &Handle) -> Result<(), StreamError> {
    let sent = handle.run(|db| db.cluster.uptime()).await?;
    let sequence = stream.append(CLUSTER, Subject::Part { snapshot: CLOCK, number: 0 }, Vec::new()).await?;
    let info = stream.info().await?;
    if info.last < sequence || info.time == 0 {
        return Err(StreamError::Rewound);
    }
    let follow = move |db: &mut Db| {
        db.cluster.handle_stream_clock(info.time, sent);
        db.cache.iter_mut().for_each(|cache| cache.has_time = true);
    };
    handle.spawn(follow).await;
    stream.remove_parts(CLUSTER, CLOCK).await
}

/// Audits the closed shards of a stream (rule 2): when a session begins, and then as often as open
/// ones. Also passes on the state of the breaker.
async fn audit_closed<S: Stream>(breaker: &Breaker<S>, handle: &Handle, shards: Range<usize>) {
    let (mut states, stream) = (breaker.state.subscribe(), stream_of(shards.start));
    loop {
        let state = states.borrow_and_update().clone();
        let problem = state.clone().and_then(Result::err);
        _ = handle.run(move |db| db.cache.as_mut().map(|cache| cache.handle_session(stream, problem))).await;
        let audit = async {
            let Some(Ok(session)) = state else { return std::future::pending().await };
            for (count, shard) in shards.clone().cycle().enumerate() {
                if count >= shards.len() {
                    sleep(breaker.times.audit / shards.len() as u32).await;
                }
                // After a failure, the next round tries again.
                _ = audit(&session, handle, shard).await;
            }
        };
        tokio::select! {
            _ = states.changed() => {}
            () = audit => {}
        }
    }
}

/// Opens a closed shard if the stream may lack some of its events. Its sync task then publishes
/// them.
async fn audit<S: Stream>(session: &Session<S>, handle: &Handle, shard: usize) -> Result<(), StreamError> {
    match handle.run(move |db| db.cache.as_ref()?.closed_copy(shard)).await? {
        None | Some(DiskCopy::Absent) => Ok(()),
        Some(DiskCopy::Held(version)) if is_held(session, shard, &version).await? => {
            Ok(handle.run(move |db| db.cache.iter_mut().for_each(|cache| cache.record_audit(shard))).await?)
        }
        Some(_) => Ok(handle.open_quietly(shard).await.map(drop)?),
    }
}

/// Opens one shard after another while clients watch all keys: a closed shard receives nothing.
async fn open_for_watchers(handle: Handle) {
    for shard in handle.sharding.all().cycle() {
        sleep(WATCHING).await;
        if handle
            .run(|db| db.keys.changes().is_on() || !db.keys.notified_classes().is_empty())
            .await
            .unwrap_or(false)
        {
            _ = handle.open_quietly(shard).await;
        }
    }
}

/// Opens one shard after another whose expired entries may be purged, and pins it for a round.
async fn open_for_purges(handle: Handle) {
    loop {
        sleep(PURGING[0]).await;
        let purge = async {
            let shard = handle
                .run(|db| db.cache.as_mut()?.poll_purge(db.keys.now(), db.cluster.periods().grace))
                .await
                .ok()??;
            let _pin = handle.open_quietly(shard).await.ok()?;
            let first = handle.run(|db| db.cluster.next_round()).await.ok()?;
            while !handle.run(move |db| db.cluster.has_purged(&db.keys, shard, first)).await.ok()? {
                sleep(TICK).await;
            }
            handle.run(move |db| db.cache.iter_mut().for_each(|cache| cache.end_purge(shard))).await.ok()
        };
        _ = timeout(PURGING[1], purge).await;
    }
}

async fn exchange_announcements(
    jetstream: Rc<impl JetStream>,
    handle: Handle,
    mut announced: mpsc::Receiver<Vec<u8>>,
) {
    let send = async {
        while let Some(bytes) = announced.recv().await {
            jetstream.announce(bytes).await;
        }
    };
    let receive = jetstream.announcements().await.ready_chunks(MAX_ANNOUNCEMENTS).for_each(async |all| {
        _ = handle
            .run(move |db| {
                all.iter()
                    .for_each(|bytes| ShardCache::handle_announcement(&mut db.keys, &mut db.cluster, bytes))
            })
            .await;
    });
    tokio::join!(send, receive);
}

/// A replica in the event loop.
struct InEventLoop {
    handle: Handle,
    root: usize,
    wake: watch::Receiver<u64>,
}

impl InEventLoop {
    /// Returns a closure that does nothing once the shard is closed. The shard may have another
    /// sync task by the time that it runs.
    fn while_open<R, F: FnOnce(&mut Db, usize) -> R>(
        &self,
        work: F,
    ) -> impl FnOnce(&mut Db) -> Result<R, StreamError> + use<R, F> {
        let (root, wake) = (self.root, self.wake.clone());
        move |db| wake.has_changed().map(|_| work(db, root)).map_err(|_| StreamError::ShardClosed)
    }
}

impl Local for InEventLoop {
    type Data = Keys;

    async fn merge<R: Send + 'static>(
        &self,
        mut merge: impl FnOnce(&mut Replica<Keys>) -> R + Send + 'static,
    ) -> Result<R, StreamError> {
        loop {
            let attempt = self.while_open(|db, root| {
                // A delta would complete the merge in one step.
                let unless_merging = |replica: &mut Replica<Keys>| {
                    if replica.is_merging() { Err(merge) } else { Ok(merge(replica)) }
                };
                db.cache.as_mut().ok_or(StreamError::ShardClosed)?.merge(&mut db.keys, root, unless_merging)
            });
            merge = match self.handle.run(attempt).await??? {
                Ok(result) => return Ok(result),
                Err(merge) => merge,
            };
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn stored<R: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Replica<Keys>) -> R + Send + 'static,
    ) -> Result<R, StreamError> {
        self.handle.run_stored(self.while_open(|db, root| read(db.keys.replica_mut(root)))).await?
    }

    async fn report(&self, report: Report) {
        let report = |db: &mut Db, root| {
            db.cache.as_mut().map(|cache| cache.handle_report(&mut db.keys, &mut db.cluster, root, report))
        };
        self.handle.spawn(self.while_open(report)).await;
    }

    fn saved(&self, bytes: u64) {
        tracing::info!(shard = self.root, bytes, "snapshot written to the engine");
    }
}
