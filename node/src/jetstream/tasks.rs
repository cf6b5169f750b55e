//! The tasks of a node with an engine. They have a thread of their own, so that a slow engine and
//! large snapshots do not hold up clients.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use futures_util::StreamExt;
use rejoin::Replica;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};

use super::breaker::{Breaker, Session, Times, jittered};
use super::shard_cache::{DiskCopy, Orders};
use super::shard_sync::{Local, Report, is_held, keep};
use super::stream::{Engine, Result, SHARDS_IN_STREAM, Stream, Subject, stream_of};
use crate::cluster::expiry::clock::Reading;
use crate::config::Serve;
use crate::db::Db;
use crate::db::handle::Handle;
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::{CLUSTER, Sharding};
use crate::server::event_loop::TICK;

/// The maximum number of announcements that wait for the engine.
const MAX_ANNOUNCEMENTS: usize = 1_024;
/// The pause between two shards that are opened for clients that watch all keys.
const WATCHING: Duration = Duration::from_millis(100);
/// The pause between two shards that are opened for a purge, and the longest time for one.
const PURGING: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(30)];

/// The pause before the clock of the engine is read again: after a failure, and otherwise.
const CLOCK_INTERVALS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];
/// The name of the message that is appended for that, among those of snapshots.
const CLOCK: u64 = 0;

/// The thread of the engine, before the data is open. It ends with the event loop.
pub(crate) struct Thread {
    pub(crate) sharding: Sharding,
    pub(crate) orders: Orders,
    pub(crate) start: oneshot::Sender<Handle>,
}

impl Thread {
    /// Connects to NATS. A node that has no number of shards yet takes that of the store there.
    #[cfg(feature = "nats")]
    pub(crate) fn connect(servers: &str, options: &Serve, sharding: Option<Sharding>) -> Result<Self> {
        let (servers, copy) = (servers.to_owned(), options.clone());
        Thread::spawn(options, async move || {
            let mut nats = super::nats::Nats::connect(&servers, &copy).await?;
            let sharding = match sharding {
                Some(sharding) => sharding,
                None => nats.stored_sharding().await.unwrap_or(Sharding::IN_ENGINE),
            };
            nats.sharding = sharding;
            Ok((nats, sharding))
        })
    }

    #[cfg(not(feature = "nats"))]
    pub(crate) fn connect(_: &str, _: &Serve, _: Option<Sharding>) -> Result<Self> {
        Err("--nats: this program was built without it: build it with `--features nats`".into())
    }

    pub(super) fn spawn<E: Engine>(
        options: &Serve,
        connect: impl AsyncFnOnce() -> Result<(E, Sharding)> + Send + 'static,
    ) -> Result<Self> {
        let [audit, sync] =
            [options.nats_audit.get(), options.nats_sync].map(|seconds| Duration::from_secs(seconds.into()));
        let ((keep, kept), (announce, announced)) =
            (mpsc::unbounded_channel(), mpsc::channel(MAX_ANNOUNCEMENTS));
        let ((start, started), (connected, connection)) = (oneshot::channel(), std::sync::mpsc::channel());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("no runtime: {error}"))?;
        let thread = std::thread::Builder::new().name("engine".into()).spawn(move || {
            LocalSet::new().block_on(&runtime, async {
                let found = connect().await;
                _ = connected.send(found.as_ref().map(|(_, sharding)| *sharding).map_err(String::clone));
                if let (Ok((engine, sharding)), Ok(store)) = (found, started.await) {
                    run(Rc::new(engine), store, Times::new(sharding, audit, sync), kept, announced).await;
                }
            })
        });
        thread.map_err(|error| format!("no thread: {error}"))?;
        let sharding = connection.recv().map_err(|error| error.to_string())??;
        Ok(Thread { sharding, orders: Orders { keep, announce }, start })
    }
}

async fn run<E: Engine>(
    engine: Rc<E>,
    store: Handle,
    times: Times,
    mut kept: mpsc::UnboundedReceiver<(usize, watch::Receiver<u64>)>,
    announced: mpsc::Receiver<Vec<u8>>,
) {
    let (mut tasks, mut breakers) = (JoinSet::new(), Vec::new());
    for (number, first) in store.sharding.all().step_by(SHARDS_IN_STREAM).enumerate() {
        let (breaker, engine, store) = (Rc::new(Breaker::new(times)), engine.clone(), store.clone());
        breakers.push(breaker.clone());
        let shards = first..store.sharding.count().min(first + SHARDS_IN_STREAM);
        tasks.spawn_local(async move {
            tokio::join!(breaker.probe(&*engine, number), audit_closed(&breaker, &store, shards));
        });
    }
    tasks.spawn_local(follow_clock(breakers[stream_of(CLUSTER)].clone(), store.clone()));
    tasks.spawn_local(exchange_announcements(engine, store.clone(), announced));
    tasks.spawn_local(open_for_watchers(store.clone()));
    if store.is_lazy {
        tasks.spawn_local(open_for_purges(store.clone()));
    }
    while let Some((root, wake)) = kept.recv().await {
        let (local, breaker) =
            (InStore { store: store.clone(), root, wake: wake.clone() }, breakers[stream_of(root)].clone());
        tasks.spawn_local(async move { keep(root, &local, &breaker, wake).await });
        // Ended tasks would otherwise stay in memory.
        while tasks.try_join_next().is_some() {}
    }
}

/// Lets the time of the node follow the clock of the engine.
async fn follow_clock<S: Stream>(breaker: Rc<Breaker<S>>, store: Handle) {
    let mut states = breaker.state.subscribe();
    loop {
        let session = states.borrow_and_update().clone().and_then(Result::ok);
        let is_read = match session {
            Some(session) => read_clock(&session.stream, &store).await.is_ok(),
            None => false,
        };
        _ = timeout(jittered(CLOCK_INTERVALS[usize::from(is_read)]), states.changed()).await;
    }
}

/// Reads the clock of the engine. It only shows the times of messages, so this appends one.
async fn read_clock(stream: &impl Stream, store: &Handle) -> Result {
    let sent = store.run(|db| db.expiry.uptime).await?;
    let sequence = stream.append(CLUSTER, Subject::Part { snapshot: CLOCK, number: 0 }, Vec::new()).await?;
    let info = stream.info().await?;
    if info.last < sequence || info.time == 0 {
        return Err("the stream has gone back to an earlier state".into());
    }
    let follow = move |db: &mut Db| {
        db.expiry.clock.follow(Reading::new(info.time, sent, db.expiry.uptime));
        db.engine.iter_mut().for_each(|cache| cache.has_time = true);
    };
    store.spawn(follow).await;
    stream.remove_parts(CLUSTER, CLOCK).await
}

/// Audits the closed shards of a stream (rule 2): when a session begins, and then as often as open
/// ones. Also passes on the state of the breaker.
async fn audit_closed<S: Stream>(breaker: &Breaker<S>, store: &Handle, shards: Range<usize>) {
    let (mut states, stream) = (breaker.state.subscribe(), stream_of(shards.start));
    loop {
        let state = states.borrow_and_update().clone();
        let problem = state.clone().and_then(Result::err);
        _ = store.run(move |db| db.engine.as_mut().map(|cache| cache.set_problem(stream, problem))).await;
        let audit = async {
            let Some(Ok(session)) = state else { return std::future::pending().await };
            for (count, shard) in shards.clone().cycle().enumerate() {
                if count >= shards.len() {
                    sleep(breaker.times.audit / shards.len() as u32).await;
                }
                // After a failure, the next round tries again.
                _ = audit(&session, store, shard).await;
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
async fn audit<S: Stream>(session: &Session<S>, store: &Handle, shard: usize) -> Result {
    let copy = store.run(move |db| {
        let place = db.engine.as_mut()?.place(shard);
        place.loaded.is_none().then(|| place.copy.clone())
    });
    match copy.await? {
        None | Some(DiskCopy::Absent) => Ok(()),
        Some(DiskCopy::Held(version)) if is_held(session, shard, &version).await? => Ok(()),
        Some(_) => store.open_quietly(shard).await.map(drop),
    }
}

/// Opens one shard after another while clients watch all keys: a closed shard receives nothing.
async fn open_for_watchers(store: Handle) {
    for shard in store.sharding.all().cycle() {
        sleep(WATCHING).await;
        if store
            .run(|db| db.keys.changes.is_on() || !db.keys.events.classes.is_empty())
            .await
            .unwrap_or(false)
        {
            _ = store.open_quietly(shard).await;
        }
    }
}

/// Opens one shard after another whose expired entries may be purged, and holds it for a round.
async fn open_for_purges(store: Handle) {
    loop {
        sleep(PURGING[0]).await;
        let purge = async {
            let shard = store.run(Db::poll_purge).await.ok()??;
            let _hold = store.open_quietly(shard).await.ok()?;
            let first = store.run(|db| db.expiry.number + 1).await.ok()?;
            while !store.run(move |db| db.has_purged(shard, first)).await.ok()? {
                sleep(TICK).await;
            }
            // Closing the shard sets the next time.
            let end = move |db: &mut Db| Some(db.engine.as_mut()?.place(shard).purge_at.take());
            store.run(end).await.ok()
        };
        _ = timeout(PURGING[1], purge).await;
    }
}

async fn exchange_announcements(
    engine: Rc<impl Engine>,
    store: Handle,
    mut announced: mpsc::Receiver<Vec<u8>>,
) {
    let send = async {
        while let Some(bytes) = announced.recv().await {
            engine.announce(bytes).await;
        }
    };
    let receive = engine.announcements().await.ready_chunks(MAX_ANNOUNCEMENTS).for_each(async |all| {
        _ = store.run(move |db| all.iter().for_each(|bytes| db.handle_announcement(bytes))).await;
    });
    tokio::join!(send, receive);
}

/// A replica in the event loop.
struct InStore {
    store: Handle,
    root: usize,
    wake: watch::Receiver<u64>,
}

impl InStore {
    /// Returns a closure that does nothing once the shard is closed. The shard may have another
    /// sync task by the time that it runs.
    fn while_open<R, F: FnOnce(&mut Db, usize) -> R>(
        &self,
        work: F,
    ) -> impl FnOnce(&mut Db) -> Result<R> + use<R, F> {
        let (root, wake) = (self.root, self.wake.clone());
        move |db| wake.has_changed().map(|_| work(db, root)).map_err(|_| "the shard is closed".into())
    }
}

impl Local for InStore {
    async fn merge<R: Send + 'static>(
        &self,
        merge: impl FnOnce(&mut Replica<Keys>) -> R + Send + 'static,
    ) -> Result<R> {
        self.store.run(self.while_open(|db, root| db.merge(root, merge))).await??
    }

    async fn stored<R: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Replica<Keys>) -> R + Send + 'static,
    ) -> Result<R> {
        self.store.run_stored(self.while_open(|db, root| read(db.keys.replica(root)))).await?
    }

    async fn report(&self, report: Report) {
        self.store.spawn(self.while_open(|db, root| db.handle_report(root, report))).await;
    }
}
