//! The tasks that keep the documents in step with their stream. They have a thread and connections of their
//! own, so that documents do not delay keys.
//!
//! ```text
//!              an edit, here or elsewhere              a round without messages
//!    no task  ---------------------------->  follow  ---------------------------+
//!     ^  |                                                                       v
//!     |  +--- a snapshot, a deletion, a new session, the routine audit --->  compare <---> audit
//!     +---------------------------------------- equal --------------------------+
//! ```
//!
//! To follow and to audit are the work of a shard's [sync task](crate::jetstream::shard_sync). To compare
//! takes three requests, and does not load the document.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::iter;
use rejoin::codec::Limits;
use rejoin::{Codec, Document, Replica};
use rejoin_net::Hub;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc, watch};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{info, warn};

use super::{Engine, Queues, Slot};
use crate::config::Serve;
use crate::error::Cause;
use crate::jetstream::breaker::{Breaker, FIRST_PAUSE, Session, Times, jittered};
use crate::jetstream::local::{Content, Local, Report};
use crate::jetstream::nats::documents::{DOCUMENTS, Kind, Notice};
use crate::jetstream::nats::{Log, Nats};
use crate::jetstream::shard_sync::{audit_idle, follow_until_idle, is_intact};
use crate::jetstream::stream::{ONLY, Pace, Pointer, Result, Stream, StreamError};

/// The maximum number of documents that are compared or audited at a time. Half may be routine work.
const MAX_TURNS: usize = 32;
/// The maximum number of documents that are followed. Each change of another one costs a snapshot.
const MAX_FOLLOWED: usize = 10_000;
/// The number of documents that are compared in each interval of the audit, however many there are.
const AUDITED: usize = 64;
/// The maximum number of messages from before a session that are read one by one.
const MAX_MISSED: u64 = 10_000;
const MAX_BACKOFF: Duration = Duration::from_secs(10);

impl Content for Document {
    // The types of the library take their deltas in any order.
    const NEEDS_CAUSAL_ORDER: bool = false;

    fn limits() -> Limits {
        rejoin_net::protocol::link_config().limits
    }
}

/// Starts the thread. It ends with the process.
pub(crate) fn spawn(options: &Serve, hub: Hub, engine: Arc<Engine>, queues: Queues) -> io::Result<()> {
    let [audit, sync] =
        [options.nats_audit.get(), options.nats_sync].map(|seconds| Duration::from_secs(seconds.into()));
    let (options, times) = (options.clone(), Times { probe: Duration::from_secs(1), audit, sync });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (connected, connection) = std::sync::mpsc::channel();
    std::thread::Builder::new().name("hub-jetstream".into()).spawn(move || {
        LocalSet::new().block_on(&runtime, async {
            let connect = || Nats::connect(options.nats.as_deref().unwrap_or_default(), &options);
            // A connection that drops messages ends its session, and a burst of presence must not do that.
            match tokio::try_join!(connect(), connect()) {
                Ok((nats, for_presence)) => {
                    _ = connected.send(Ok(()));
                    let breaker = Rc::new(Breaker::new(times));
                    tokio::join!(
                        breaker.probe(&nats, DOCUMENTS),
                        exchange_presence(&for_presence, &hub, queues.announced),
                        run_sessions(&breaker, &hub, &engine, queues.begun),
                    );
                }
                Err(error) => _ = connected.send(Err(io::Error::other(error))),
            }
        });
    })?;
    connection.recv().map_err(io::Error::other)?
}

async fn exchange_presence(nats: &Nats, hub: &Hub, mut announced: mpsc::Receiver<(String, Vec<u8>)>) {
    let send = async {
        while let Some((name, bytes)) = announced.recv().await {
            nats.send_presence(&name, bytes).await;
        }
    };
    let receive =
        nats.presence().await.for_each(async |(name, bytes)| hub.handle_announcements(&name, bytes));
    tokio::join!(send, receive);
}

/// Begins all work anew with each session (rule 10).
async fn run_sessions(
    breaker: &Rc<Breaker<Log>>,
    hub: &Hub,
    engine: &Arc<Engine>,
    mut begun: mpsc::UnboundedReceiver<Arc<str>>,
) {
    let (mut states, cursor) = (breaker.state.subscribe(), Cell::new(u64::MAX));
    loop {
        let state = states.borrow_and_update().clone();
        let is_away = matches!(state, Some(Err(_)));
        engine.state.send_modify(|state| (state.is_away, state.is_compared) = (is_away, false));
        let work = async {
            match state {
                Some(Ok(session)) => {
                    let (purge, purges) = mpsc::unbounded_channel();
                    let (breaker, hub, engine) = (breaker.clone(), hub.clone(), engine.clone());
                    let [turns, places] = [MAX_TURNS, MAX_FOLLOWED].map(Semaphore::new);
                    let keeper = Rc::new(Keeper { breaker, session, hub, engine, turns, places, purge });
                    tokio::join!(
                        keeper.clone().spawn_tasks(&mut begun),
                        keeper.follow_stream(&cursor),
                        keeper.compare_all(),
                        keeper.purge_later(purges),
                    );
                }
                Some(Err(problem)) => warn!("the stream of the documents cannot be used: {problem}"),
                None => {}
            }
            pending().await
        };
        tokio::select! {
            _ = states.changed() => {}
            () = work => {}
        }
    }
}

/// The state of one session.
struct Keeper {
    breaker: Rc<Breaker<Log>>,
    session: Rc<Session<Log>>,
    hub: Hub,
    engine: Arc<Engine>,
    turns: Semaphore,
    /// The places of the documents that are followed.
    places: Semaphore,
    /// The documents with a new snapshot, and its time.
    purge: mpsc::UnboundedSender<(Instant, String)>,
}

impl Keeper {
    /// Runs a task for each slot.
    async fn spawn_tasks(self: Rc<Self>, begun: &mut mpsc::UnboundedReceiver<Arc<str>>) {
        let mut tasks = JoinSet::new();
        {
            // Slots are added under this lock, so each gets one task.
            let slots = self.engine.slots();
            while begun.try_recv().is_ok() {}
            slots.keys().for_each(|name| _ = tasks.spawn_local(self.clone().keep(name.clone())));
        }
        loop {
            tokio::select! {
                Some(name) = begun.recv() => drop(tasks.spawn_local(self.clone().keep(name))),
                Some(_) = tasks.join_next() => {}
            }
        }
    }

    /// Passes each new message of the stream to the slot of its document. `cursor` is the sequence number up
    /// to which that is done. It may outlive a session, since it only lets some documents catch up sooner.
    async fn follow_stream(&self, cursor: &Cell<u64>) {
        let (Session { stream, last, .. }, seen) = (&*self.session, RefCell::new(BTreeSet::new()));
        cursor.set(cursor.get().clamp(last.get().saturating_sub(MAX_MISSED), last.get()));
        let receive = async {
            let mut notices = pin!(self.persist(|| stream.notices()).await);
            while let Some((sequence, Notice { name, kind })) = notices.next().await {
                seen.borrow_mut().insert(sequence);
                self.engine.touch(&name, |slot| match kind {
                    Kind::Delta => slot.is_active = true,
                    Kind::Deleted => slot.delete(),
                    Kind::Snapshot => {}
                });
            }
        };
        // NATS drops notices without a sign when a route between its servers breaks.
        let read_missed = async {
            loop {
                let last = last.get();
                sleep(self.breaker.times.probe).await;
                while cursor.get() < last {
                    if seen.borrow().contains(&(cursor.get() + 1)) {
                        cursor.set(cursor.get() + 1);
                        continue;
                    }
                    let next = self.persist(|| stream.notice_after(cursor.get())).await;
                    let (sequence, notice) = next.unwrap_or((last, None));
                    match notice {
                        Some(Notice { name, kind: Kind::Deleted }) => self.engine.touch(&name, Slot::delete),
                        Some(Notice { name, .. }) => _ = self.engine.touch(&name, Slot::ask),
                        None => {}
                    }
                    cursor.set(sequence.max(cursor.get() + 1));
                }
                seen.borrow_mut().retain(|sequence| *sequence > cursor.get());
            }
        };
        tokio::join!(receive, read_missed);
    }

    /// Compares every document of either side once. Afterwards it compares a few in each interval, since the
    /// stream may also lose messages without a sign.
    async fn compare_all(&self) {
        let mut theirs = self.persist(|| self.session.stream.names()).await;
        let mut after = String::new();
        loop {
            let page = self.next_page(&mut after, 1_024).await;
            if page.is_empty() {
                break;
            }
            page.iter().for_each(|name| _ = theirs.remove(name));
            self.compare(page).await;
        }
        self.compare(theirs).await;
        self.engine.state.send_modify(|state| (state.is_compared, state.was_compared) = (true, true));
        info!(documents = self.hub.stats().documents, "the documents were compared with the engine");
        loop {
            sleep(jittered(self.breaker.times.audit)).await;
            let page = self.next_page(&mut after, AUDITED).await;
            if page.len() < AUDITED {
                after.clear();
            }
            self.compare(page).await;
        }
    }

    /// Returns the next names of the hub's catalogue. After the last one it returns none, and begins anew.
    async fn next_page(&self, after: &mut String, limit: usize) -> Vec<String> {
        let page = self.persist(|| async { self.hub.catalogue(after, limit).await.map_err(in_hub) }).await;
        *after = page.last().cloned().unwrap_or_default();
        page
    }

    async fn compare(&self, names: impl IntoIterator<Item = String>) {
        iter(names).for_each_concurrent(MAX_TURNS / 2, async |name| self.engine.read(&name).await).await;
    }

    /// Comes back to a document once the messages before its snapshot may be purged (rule 8).
    async fn purge_later(&self, mut purges: mpsc::UnboundedReceiver<(Instant, String)>) {
        let Times { probe, sync, .. } = self.breaker.times;
        while let Some((saved_at, name)) = purges.recv().await {
            // The session reads the clock of the servers only with each probe.
            sleep_until(saved_at + sync + 2 * probe).await;
            self.engine.read(&name).await;
        }
    }

    /// Repeats a request until it succeeds. If the stream is at fault, the session ends meanwhile.
    async fn persist<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> T {
        let mut pause = FIRST_PAUSE;
        loop {
            match request().await {
                Ok(value) => return value,
                Err(problem) if pause == MAX_BACKOFF => warn!("the documents in the engine: {problem}"),
                Err(_) => self.breaker.probe_now.notify_one(),
            }
            back_off(&mut pause).await;
        }
    }

    /// Works on a document until both sides are equal, and then removes its slot.
    async fn keep(self: Rc<Self>, name: Arc<str>) {
        let (mut pause, mut has_failed) = (FIRST_PAUSE, false);
        loop {
            let turn = Cell::new(self.turns.acquire().await.ok());
            let copy = InHub { keeper: &self, name: &name, turn };
            let (is_active, mut wake) = copy.slot(|slot| {
                let is_active = slot.is_active && !slot.is_deleted;
                (slot.is_dirty, slot.is_active, slot.is_deleted) = (false, false, false);
                (is_active, slot.question.subscribe())
            });
            let question = *wake.borrow();
            // After a failure a comparison comes first, since the document may have been deleted.
            let place = self.places.try_acquire().ok().filter(|_| is_active && !has_failed);
            let result = Box::pin(copy.round(place.is_some(), &mut wake)).await;
            has_failed = result.is_err();
            match result {
                Ok(true) => {
                    // Later questions keep the slot, and must not delay the answer to the earlier ones.
                    copy.slot(|slot| slot.answered.send_replace(question));
                    let mut slots = self.engine.slots();
                    if slots.get(&name).is_none_or(|slot| !slot.is_dirty) {
                        slots.remove(&name);
                        return;
                    }
                    pause = FIRST_PAUSE;
                    continue;
                }
                Ok(false) if place.is_some() => {
                    copy.slot(|slot| slot.is_active = false);
                    pause = FIRST_PAUSE;
                    continue;
                }
                Ok(false) => {}
                Err(problem) => {
                    if pause == MAX_BACKOFF {
                        warn!(document = &*name, "a document is not in step with the engine: {problem}");
                    }
                    self.breaker.probe_now.notify_one();
                    copy.slot(|slot| {
                        slot.unpublished.get_or_insert_default();
                        slot.answered.send_replace(*slot.question.borrow());
                    });
                }
            }
            drop((copy, place));
            back_off(&mut pause).await;
        }
    }
}

async fn back_off(pause: &mut Duration) {
    sleep(jittered(*pause)).await;
    *pause = (*pause * 2).min(MAX_BACKOFF);
}

fn in_hub(error: rejoin_net::Error) -> StreamError {
    StreamError::Hub(Cause::new(error))
}

/// A document in the hub, for one round of its task.
struct InHub<'a> {
    keeper: &'a Keeper,
    name: &'a str,
    /// It is given up once the task only follows.
    turn: Cell<Option<SemaphorePermit<'a>>>,
}

impl InHub<'_> {
    fn slot<R>(&self, change: impl FnOnce(&mut Slot) -> R) -> R {
        change(self.keeper.engine.slots().get_mut(self.name).expect("only its task removes a slot"))
    }

    /// Follows the document, or compares it and audits it if needed. Returns true if both sides were equal.
    async fn round(&self, must_follow: bool, wake: &mut watch::Receiver<u64>) -> Result<bool> {
        let Keeper { session, breaker, .. } = self.keeper;
        let session = session.narrowed(session.stream.document(self.name));
        if must_follow {
            follow_until_idle(&session, ONLY, self, wake, breaker.times.audit).await?;
        } else if self.compare(&session).await? {
            return Ok(true);
        } else {
            self.slot(|slot| _ = slot.unpublished.get_or_insert_default());
            audit_idle(&session, ONLY, self, wake).await?;
        }
        Ok(false)
    }

    /// Returns true if the stream has the stored version as a snapshot, without a tail. Also completes a
    /// deletion of either side, and purges.
    async fn compare(&self, session: &Session<Log>) -> Result<bool> {
        let (log, hub) = (&session.stream, &self.keeper.hub);
        let (is_marked, message, last_delta) =
            tokio::try_join!(log.is_deleted(), log.pointer(ONLY), log.last_delta())?;
        match (hub.version_digest(self.name).await.map_err(in_hub)?, is_marked) {
            (Some(own), false) => {
                let Some(mut pointer) = message.as_ref().map_or(Some(Pointer::default()), Pointer::decode)
                else {
                    return Ok(false);
                };
                if last_delta > pointer.covers
                    || pointer.version.digest() != own
                    || message.is_some() && !is_intact::<Document>(log, ONLY, &pointer).await?
                {
                    return Ok(false);
                }
                session.purge(ONLY, &mut pointer, Pace::Quick).await?;
                return Ok(true);
            }
            (Some(_), true) => hub.delete(self.name).await.map_err(in_hub)?,
            (None, false) => log.mark_deleted().await?,
            (None, true) => {}
        }
        // A node that has not heard of the deletion may still publish. Its notices lead here again.
        if let last @ 1.. = last_delta.max(message.map_or(0, |message| message.sequence)) {
            log.purge(ONLY, last).await?;
        }
        Ok(true)
    }
}

impl Local for InHub<'_> {
    type Data = Document;

    async fn merge<R: Send + 'static>(
        &self,
        merge: impl FnOnce(&mut Replica<Document>) -> R + Send + 'static,
    ) -> Result<R> {
        if self.slot(|slot| slot.is_deleted) {
            return Err(StreamError::ShardClosed);
        }
        self.keeper.hub.merge(self.name, merge).await.map_err(in_hub)
    }

    async fn stored<R: Send + 'static>(
        &self,
        read: impl FnOnce(&mut Replica<Document>) -> R + Send + 'static,
    ) -> Result<R> {
        self.merge(read).await
    }

    async fn report(&self, report: Report) {
        match report {
            Report::Read(question) => self.slot(|slot| _ = slot.answered.send_replace(question)),
            Report::Held(held) => {
                self.turn.take();
                self.slot(|slot| slot.unpublished.take_if(|version| held.covers(version)));
            }
            Report::Skipped => warn!(document = self.name, "a message in the engine was skipped"),
            Report::Failed(_) | Report::Gap(_) => {}
        }
    }

    /// Looks for the mark of a deletion, whose notice this node may have missed.
    async fn check(&self) -> Result {
        let Keeper { session, hub, .. } = self.keeper;
        if session.stream.document(self.name).is_deleted().await? {
            hub.delete(self.name).await.map_err(in_hub)?;
            return Err(StreamError::ShardClosed);
        }
        Ok(())
    }

    fn saved(&self, _: u64) {
        _ = self.keeper.purge.send((Instant::now(), self.name.into()));
    }
}
