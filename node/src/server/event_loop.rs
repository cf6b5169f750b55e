//! The event loop: one thread that owns the data, the Redis clients and the links.
//!
//! ```text
//!    +-> poll -> execute requests -> one fsync (group commit) -> reply -> replicate --+
//!    +--------------------------------------------------------------------------------+
//! ```
//!
//! With the durability `always`, a client is answered after the fsync, so a confirmed write
//! survives a crash. Links send only events that are stored. Otherwise a node could forget an event
//! in a crash, and give its dot to another event.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Token, Waker};
use tokio::sync::oneshot;
use tracing::{error, info};

use crate::api::redis::Connections;
use crate::cluster::expiry::Expiry;
use crate::cluster::replication::Links;
use crate::db::handle::{Answer, Class, Handle, Message};
use crate::db::inbox::Inbox;
use crate::db::{Db, Node};
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::clock;
use crate::storage::disk::Disk;
use crate::tls::Tls;

/// The maximum number of messages that one iteration handles before its fsync.
const MAX_BATCH_MESSAGES: usize = 1_024;
/// The maximum number of messages that wait in the lane of a peer, or in that of the
/// administration.
const NARROW: usize = 256;
/// The time after which an iteration leaves the remaining messages to the next one.
const MAX_ITERATION: Duration = Duration::from_millis(20);
/// The time between two ticks, which remove expired keys and settle counters.
pub(crate) const TICK: Duration = Duration::from_millis(100);

const WAKE: Token = Token(0);
const LISTENER: Token = Token(1);
const FIRST_CLIENT: usize = 2;

/// Receives the result of the thread when it has ended.
pub(crate) type Stopped = oneshot::Receiver<Result<(), String>>;

/// Starts the thread.
pub(crate) fn start(
    disk: Disk,
    keys: Keyspace,
    node: Node,
    engine: Option<ShardCache>,
    redis: Option<SocketAddr>,
    tls: Arc<Tls>,
) -> Result<(Handle, Stopped), String> {
    let poll = Poll::new().map_err(|error| format!("no events: {error}"))?;
    let waker = Waker::new(poll.registry(), WAKE).map_err(|error| format!("no events: {error}"))?;
    let clients = redis.map(|address| {
        let clients = Connections::listen(address, tls, poll.registry(), FIRST_CLIENT);
        clients.map_err(|error| super::in_use(address.port(), &error))
    });
    // While the thread is busy, senders wait, so that their messages do not fill the memory.
    let mut inbox = Inbox::new();
    let classes =
        Arc::new([MAX_BATCH_MESSAGES, MAX_BATCH_MESSAGES, NARROW, NARROW].map(|room| inbox.lane(room)));
    let messages = classes[Class::Clients as usize].clone();
    let (end, ended) = oneshot::channel();
    let links = Links::new(node.name.clone());
    let (sharding, is_lazy) = (keys.sharding, engine.as_ref().is_some_and(|places| !places.holds_all));
    let event_loop = EventLoop {
        poll,
        db: Db { engine, ..Db::new(keys, node) },
        disk,
        links,
        clients: clients.transpose()?,
        inbox,
        answers: Vec::new(),
        later: Vec::new(),
        tick_at: Instant::now(),
        begun: Instant::now(),
    };
    let thread = thread::Builder::new().name("store".into()).spawn(move || end.send(event_loop.run()));
    thread.map_err(|error| format!("no thread: {error}"))?;
    Ok((Handle { messages, classes, waker: Arc::new(waker), sharding, is_lazy }, ended))
}

struct EventLoop {
    poll: Poll,
    db: Db,
    disk: Disk,
    links: Links,
    clients: Option<Connections>,
    inbox: Inbox<Message>,
    /// The answers to the requests of this iteration.
    answers: Vec<Answer>,
    /// The answers that wait until everything is on the disk.
    later: Vec<Answer>,
    /// The time of the next tick.
    tick_at: Instant,
    /// The origin of the monotonic clock.
    begun: Instant,
}

impl EventLoop {
    fn run(mut self) -> Result<(), String> {
        let mut events = Events::with_capacity(1_024);
        // The first request needs the size of a quorum, and the member state of this node.
        self.db.read_list();
        self.db.begin_catching_up();
        (self.begun, self.db.expiry) = (Instant::now(), Expiry::new(clock()));
        while !self.db.is_over {
            match self.poll.poll(&mut events, Some(self.timeout())) {
                // A signal may interrupt the wait. Then this iteration finds nothing to do.
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error.to_string()),
                _ => {}
            }
            // All requests of an iteration see the same time, so a key does not expire between two
            // commands of a transaction.
            self.db.set_time(self.uptime(), clock);
            self.handle_events(&events);
            self.links.survey(&mut self.db);
            if Instant::now() >= self.tick_at {
                self.tick();
            }
            // Work that earlier iterations have begun comes after the new requests, and its writes
            // are stored with theirs.
            self.db.open_shards(&mut self.disk, false);
            self.db.end_quorum_waits();
            self.db.purge();
            self.db.free_some();
            if let Some(clients) = &mut self.clients {
                clients.resume_after_quorum(&mut self.db);
                clients.resume_lazy_free(&mut self.db);
                clients.end_waits(&mut self.db);
                clients.serve_waiting(&mut self.db);
            }
            let has_changed = !self.db.keys.unstored.members().is_empty();
            self.db.engine.iter_mut().for_each(|places| places.wake(&mut self.db.keys));
            let stored = self.disk.store(&mut self.db.keys).map_err(|error| error.to_string());
            self.set_problem(stored.as_ref().err());
            if let Some(clients) = &mut self.clients {
                clients.answer(stored.as_ref().err().map(String::as_str), self.poll.registry(), &mut self.db);
            }
            self.answers.drain(..).for_each(|answer| answer(stored.clone()));
            if has_changed {
                // One notification stands for all writes of the iteration.
                self.db.changed.send_replace(());
            }
            // Other nodes ask which events are on the disk here. With relaxed durability, some may
            // not be there yet.
            if stored.is_ok() && self.disk.timeout().is_none() {
                self.db.finish_catching_up();
                self.links.answer(&self.db);
                self.later.drain(..).for_each(|answer| answer(Ok(())));
            }
            self.db.announce();
            self.links.send(&mut self.db);
            self.db.usage.end_iteration();
        }
        self.disk.close().map_err(|error| error.to_string())
    }

    /// Records why the disk fails, and logs when that begins and when it ends.
    fn set_problem(&mut self, problem: Option<&String>) {
        match (&self.db.problem, problem) {
            (None, Some(problem)) => error!("writes are refused: {problem}"),
            (Some(_), None) => info!("the disk works again, and writes are accepted"),
            _ => {}
        }
        self.db.problem = problem.cloned();
    }

    fn uptime(&self) -> u64 {
        self.begun.elapsed().as_millis() as u64
    }

    fn timeout(&self) -> Duration {
        let has_work = self.clients.as_ref().is_some_and(Connections::has_work)
            || self.db.lazy_free.has_work()
            || self.db.expiry.is_purging();
        if has_work || !self.inbox.is_empty() {
            return Duration::ZERO;
        }
        let times = [self.disk.timeout(), self.db.engine.as_ref().and_then(ShardCache::timeout)];
        let at = times.into_iter().flatten().fold(self.tick_at, Instant::min);
        let timeout = at.saturating_duration_since(Instant::now());
        self.links.timeout().map_or(timeout, |millis| timeout.min(Duration::from_millis(millis)))
    }

    /// Executes the requests that have arrived, first those of Redis clients.
    fn handle_events(&mut self, events: &Events) {
        if let Some(clients) = &mut self.clients {
            clients.resume(self.poll.registry(), &mut self.db);
            for event in events {
                match event.token() {
                    WAKE => {}
                    LISTENER => clients.accept(self.poll.registry(), &mut self.db),
                    _ => clients.handle(event, &mut self.db),
                }
            }
        }
        let begun = Instant::now();
        for _ in 0..MAX_BATCH_MESSAGES {
            // Redis clients get their next turn even while other nodes send many events.
            if begun.elapsed() > MAX_ITERATION {
                break;
            }
            let Some(message) = self.inbox.take() else { break };
            // A message may have the reading of another clock, which was taken before this moment.
            self.db.expiry.uptime = self.uptime();
            match message {
                Message::Work(work) => self.answers.push(work(&mut self.db)),
                Message::StoredWork(work) => {
                    self.db.keys.is_awaited = true;
                    self.later.push(work(&mut self.db));
                }
                Message::Connected { connection, answer } => {
                    // A node without peers keeps no log of recent writes. Its links need one from
                    // now on.
                    self.db.keys.keep_logs();
                    let number = self.links.connect(connection, &mut self.db);
                    _ = answer.send(number.map(|number| Some((number?, self.inbox.lane(NARROW)))));
                }
                Message::Frame { connection, frame } => self.links.handle(connection, &frame, &mut self.db),
                Message::Written => {}
                Message::Closed { connection } => self.links.disconnect(connection),
                Message::Stop => self.db.is_over = true,
            }
        }
    }

    /// Does the periodic work, which need not be done in every iteration.
    fn tick(&mut self) {
        self.tick_at = Instant::now() + TICK;
        self.db.open_shards(&mut self.disk, true);
        self.db.record_engine();
        let (before, time, after) = (self.uptime(), clock(), self.uptime());
        self.db.handle_system_clock(time, before, after);
        // The held requests that this tick releases must see the corrected time.
        self.db.set_time(after, || time);
        self.db.keys.changes.rest(self.db.keys.now, self.db.changed.receiver_count() > 0);
        self.db.run_rounds();
        self.db.limit_memory(self.db.node.memory);
        self.links.pass(TICK, &mut self.db);
        self.db.quorum_waits.review(|slot, id| self.clients.as_mut().is_some_and(|all| all.has(slot, id)));
        self.links.settle(&mut self.db);
        self.links.update_readiness(&mut self.db);
        self.db.pass_on_rights();
        if let Some(clients) = &mut self.clients {
            clients.expel_idle();
            clients.release_held(&mut self.db);
            // Accepting fails while too many files are open. The clients that wait then cause no
            // other event.
            clients.accept(self.poll.registry(), &mut self.db);
        }
    }
}
