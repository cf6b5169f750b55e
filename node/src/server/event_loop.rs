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
//!
//! The strong keyspace has a second such thread, without a disk or links. It passes requests to Raft instead.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use mio::net::TcpListener;
use mio::{Events, Interest, Poll, Token, Waker};
use tokio::runtime;
use tokio::sync::{mpsc, oneshot};

use super::ServeError;
use crate::api::http;
use crate::api::redis::{Connections, Executor};
use crate::cluster::TICK;
use crate::cluster::replication::Outbox;
use crate::db::Db;
use crate::db::handle::{Alarm, Answer, Handle, Message, NARROW_LANE};
use crate::db::inbox::{Inbox, Source};
use crate::db::proposal::Protocol;
use crate::system::{clock, thread_time};
use crate::tls::Tls;

/// The maximum number of messages that one iteration handles before its fsync.
const MAX_BATCH_MESSAGES: usize = 1_024;
/// The number of messages for subscribers after which it handles no further one. Each may have hundreds.
const MAX_NEW_MESSAGES: usize = 512;
/// The bounds of the time after which an iteration leaves the remaining messages to the next one.
const MIN_MESSAGE_TIME: Duration = Duration::from_millis(2);
const MAX_MESSAGE_TIME: Duration = Duration::from_millis(10);
/// The time for the frames of one link after which the clients are served first.
const MAX_LINK_TIME: Duration = Duration::from_millis(10);
/// The time for other work after which an iteration also serves the clients whose requests have arrived meanwhile.
const MAX_UNPOLLED_TIME: Duration = Duration::from_millis(2);
/// The delay of a tick from which on it counts as a pause.
const MIN_PAUSE: Duration = Duration::from_secs(2);
/// The longest time for which a node that stops waits for its peers to acknowledge its writes.
const MAX_DELIVERY: Duration = Duration::from_secs(1);

/// The size of the stack. A script can nest 200 calls of C functions, with buffers of 8 KiB and more.
const STACK_BYTES: usize = 32 << 20;

const WAKE: Token = Token(0);
const LISTENER: Token = Token(1);
const FIRST_CLIENT: usize = 2;

/// Receives the result of the thread when it has ended.
pub(crate) type Stopped = oneshot::Receiver<Result<(), ServeError>>;

/// The thread of an event loop, before the loop has started.
///
/// The allocator reuses freed memory only on the thread that has allocated it. So the keys are recovered here
/// too, or their memory would be lost to all later writes.
pub(crate) struct LoopThread(std::sync::mpsc::Sender<Box<dyn FnOnce() + Send>>);

impl LoopThread {
    pub(crate) fn spawn(name: &str) -> io::Result<Self> {
        let (sender, jobs) = std::sync::mpsc::channel::<Box<dyn FnOnce() + Send>>();
        let thread = thread::Builder::new().name(name.into()).stack_size(STACK_BYTES);
        thread.spawn(move || jobs.into_iter().for_each(|job| job()))?;
        Ok(LoopThread(sender))
    }

    /// Runs a function on the thread, and waits for its result.
    pub(crate) fn run<R: Send + 'static>(
        &self,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, ServeError> {
        let (sender, result) = std::sync::mpsc::channel();
        _ = self.0.send(Box::new(move || _ = sender.send(job())));
        result.recv().map_err(|_| ServeError::Panicked)
    }
}

/// Starts the loop on its thread. The time of `db` began at `begun`.
pub(crate) fn start(
    thread: LoopThread,
    db: Db,
    begun: Instant,
    redis: Option<SocketAddr>,
    tls: Arc<Tls>,
) -> Result<(Handle, Stopped), ServeError> {
    let LoopThread(jobs) = thread;
    let (poll, mut inbox, (end, ended)) = (Poll::new()?, Inbox::new(), oneshot::channel());
    let handle = Handle::new(&db, &mut inbox, Waker::new(poll.registry(), WAKE)?);
    let listen = |address| {
        let mut listener = TcpListener::bind(address)?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE).map(|()| listener)
    };
    let listener = redis
        .map(|address| listen(address).map_err(|error| ServeError::listen(address.port(), error)))
        .transpose()?;
    let (alarm, runtime) = (handle.alarm.clone(), runtime::Handle::current());
    // The interpreter of scripts has no locks, so it cannot move between threads.
    let event_loop = move || EventLoop {
        poll,
        db,
        clients: listener.map(|listener| Connections::new(listener, tls, FIRST_CLIENT, begun)),
        peers: Channels { all: BTreeMap::new(), since: begun },
        executor: Executor::default(),
        inbox,
        alarm,
        runtime,
        answers: Vec::new(),
        batch: Vec::new(),
        later: Vec::new(),
        begun,
        message_at: begun,
        tick_at: begun,
        settle_at: begun,
        tick_cpu: Duration::ZERO,
        has_polled_late: false,
        has_messages: false,
        drain: None,
        is_over: false,
    };
    jobs.send(Box::new(move || _ = end.send(event_loop().run()))).map_err(|_| ServeError::Panicked)?;
    Ok((handle, ended))
}

struct EventLoop {
    poll: Poll,
    db: Db,
    clients: Option<Connections>,
    peers: Channels,
    /// Runs the Redis commands of all nodes while this one leads the strong keyspace.
    executor: Executor,
    inbox: Inbox<Message>,
    alarm: Arc<Alarm>,
    /// The runtime of the HTTP clients.
    runtime: runtime::Handle,
    /// The answers to the work of this iteration, and those to its requests.
    answers: Vec<Answer>,
    batch: Vec<Answer>,
    /// The answers that wait until everything is on the disk.
    later: Vec<Answer>,
    /// The origin of the monotonic clock.
    begun: Instant,
    /// The time at which the last message was handled, or at which none was left.
    message_at: Instant,
    /// The time of the next tick, and the earliest one for settling a shard.
    tick_at: Instant,
    settle_at: Instant,
    /// The CPU time of the thread at the last tick.
    tick_cpu: Duration,
    /// True if the last iteration has served clients after its other work. Their requests may have left some.
    has_polled_late: bool,
    /// True if the last look into the inbox has left messages there.
    has_messages: bool,
    /// The task that waits for the last requests, and since when.
    drain: Option<(oneshot::Sender<()>, Instant)>,
    is_over: bool,
}

impl EventLoop {
    fn run(mut self) -> Result<(), ServeError> {
        let mut events = Events::with_capacity(1_024);
        // A stop in the middle of a removal would leave a part of its value.
        while !self.is_over || self.db.keys.is_removing() && self.db.keys.disk_error().is_none() {
            self.wait(&mut events, self.timeout())?;
            self.serve_clients(&events, true);
            let served_at = Instant::now();
            if !self.is_over {
                self.handle_messages();
            }
            if served_at.max(self.message_at) >= self.tick_at {
                self.tick();
            }
            self.db.resume();
            if let Some(clients) = &mut self.clients {
                clients.paused_at = self.tick_at + MIN_PAUSE;
                clients.resume_waiting(&mut self.db);
            } else {
                // Without a Redis port, no client takes notifications, or the messages of other nodes.
                self.db.pubsub.messages.clear();
                self.db.keys.take_notifications();
            }
            // A request that has arrived meanwhile would also wait for that work of the next iteration. A cache
            // must evict between two rounds of writes, and has shorter steps instead.
            let mut now = Instant::now();
            self.has_polled_late = now - served_at > MAX_UNPOLLED_TIME && !self.db.keys.is_cache();
            if self.has_polled_late {
                self.wait(&mut events, Some(Duration::ZERO))?;
                self.serve_clients(&events, false);
                now = Instant::now();
            }
            self.db.cluster.set_uptime(self.uptime_at(now));
            self.db.propose(clock, &mut |draft, write, share| match write.protocol {
                Protocol::Redis => self.executor.execute(draft, &write.content, share),
                Protocol::Http => http::strong::execute(draft, &write.content),
                Protocol::Subscribers => unreachable!("the draft takes reports itself"),
            });
            self.db.commit();
            self.answer();
            self.replicate();
            self.end_drain();
        }
        Ok(self.db.close()?)
    }

    /// Waits for events, and then sets the time of their requests.
    fn wait(&mut self, events: &mut Events, timeout: Option<Duration>) -> io::Result<()> {
        let since = self.has_messages().then_some(self.message_at);
        match self.poll.poll(events, timeout) {
            // A signal may interrupt the wait. Then this iteration finds nothing to do.
            Err(error) if error.kind() != io::ErrorKind::Interrupted => return Err(error),
            _ => {}
        }
        let now = Instant::now();
        // Messages have to make up only for the time in which they have waited.
        self.message_at = since.unwrap_or(now);
        self.set_time(now);
        Ok(())
    }

    fn set_time(&mut self, now: Instant) {
        self.db.set_time(self.uptime_at(now), clock());
        self.notice_pause(now);
    }

    fn uptime(&self) -> u64 {
        self.uptime_at(Instant::now())
    }

    fn uptime_at(&self, now: Instant) -> u64 {
        (now - self.begun).as_millis() as u64
    }

    fn notice_pause(&mut self, now: Instant) {
        if now >= self.tick_at + MIN_PAUSE {
            let late = now - self.tick_at;
            self.tick_at = Instant::now();
            self.db.cluster.set_uptime(self.uptime());
            let suspended = late.saturating_sub(thread_time().saturating_sub(self.tick_cpu));
            self.db.handle_pause(late.as_millis() as u64, suspended.as_millis() as u64);
        }
    }

    fn end_drain(&mut self) {
        let is_drained = self.drain.as_ref().is_some_and(|(_, since)| {
            self.db.pubsub.backlog == 0
                && self.clients.as_mut().is_none_or(Connections::drain)
                && (self.db.has_delivered() || since.elapsed() > MAX_DELIVERY)
        });
        if let Some((task, _)) = self.drain.take_if(|_| is_drained) {
            _ = task.send(());
        }
    }

    fn has_messages(&self) -> bool {
        self.has_messages || self.alarm.has_rung()
    }

    fn timeout(&self) -> Option<Duration> {
        let has_requests = self.clients.as_ref().is_some_and(Connections::has_work) || self.has_messages();
        if has_requests || self.has_polled_late {
            return Some(Duration::ZERO);
        }
        let needs_ticks = self.clients.is_some() || !self.db.is_dormant();
        // The last iteration has read the clock for its links.
        let now = self.peers.since;
        let tick = needs_ticks.then(|| self.tick_at.saturating_duration_since(now));
        let writes = self.clients.as_ref().and_then(|clients| clients.large_write_timeout(&self.db));
        tick.into_iter().chain(writes).chain(self.db.timeout(&self.peers, self.uptime_at(now))).min()
    }

    /// Executes the requests of Redis clients. Those that are left from the last iteration have one turn in this one.
    fn serve_clients(&mut self, events: &Events, is_first: bool) {
        if let Some(clients) = self.clients.as_mut().filter(|_| !self.is_over) {
            clients.paused_at = self.tick_at + MIN_PAUSE;
            clients.share_time(events.iter().count());
            // This comes first, so that no request hands an item to a blocked client that has left.
            events
                .iter()
                .filter(|event| event.is_read_closed())
                .for_each(|event| clients.handle_close(event));
            if is_first {
                clients.resume(self.poll.registry(), &mut self.db);
            }
            for event in events {
                match event.token() {
                    WAKE => {}
                    LISTENER => clients.accept(self.poll.registry(), &mut self.db),
                    _ => clients.handle(event, &mut self.db),
                }
            }
        }
    }

    /// Handles messages for as long as everything else has taken since the last one. So they keep up with busy
    /// clients and a slow fsync, and otherwise delay a client little.
    fn handle_messages(&mut self) {
        // A look into all lanes takes a tenth of an iteration.
        if !self.alarm.reset() && !self.has_messages {
            return;
        }
        let (mut deadline, held) = (None, (self.db.pubsub.backlog > 0).then_some(Source::Remote));
        for _ in 0..MAX_BATCH_MESSAGES {
            let Some(message) = self.inbox.take(held) else { break };
            let now = Instant::now();
            let end = *deadline.get_or_insert_with(|| {
                now + (now - self.message_at).clamp(MIN_MESSAGE_TIME, MAX_MESSAGE_TIME)
            });
            // A message may set an expiry, or have the reading of another clock, which was taken before this moment.
            self.set_time(now);
            self.handle_message(message);
            self.message_at = Instant::now();
            if self.message_at > end || self.db.new_messages() >= MAX_NEW_MESSAGES {
                break;
            }
        }
        self.has_messages = !self.inbox.is_empty();
    }

    fn handle_message(&mut self, message: Message) {
        match message {
            Message::Work(work) => self.answers.push(work(&mut self.db)),
            Message::Request(work) => self.batch.push(work(&mut self.db)),
            Message::StoredWork(work) => {
                self.db.keys.set_awaited(true);
                self.later.push(work(&mut self.db));
            }
            Message::Connected { peer, frames, answer } => {
                self.drop_closed();
                let number = self.db.cluster.connect(&mut self.db.keys, peer);
                if let Ok(Some(number)) = number {
                    self.peers.all.insert(number, frames);
                }
                _ = answer
                    .send(number.map(|number| Some((number?, self.inbox.lane(NARROW_LANE, Source::Remote)))));
            }
            Message::Frame { connection, frame } => self.db.handle_frame(connection, &frame),
            Message::Written => {}
            Message::Closed { connection } => self.db.cluster.disconnect(connection),
            Message::Drain(task) => (self.db.is_stopping, self.drain) = (true, Some((task, Instant::now()))),
            Message::Stop => self.is_over = true,
        }
    }

    /// Does the periodic work, which need not be done in every iteration.
    fn tick(&mut self) {
        self.notice_pause(Instant::now());
        (self.tick_at, self.tick_cpu) = (Instant::now() + TICK, thread_time());
        let (before, time, after) = (self.uptime(), clock(), self.uptime());
        self.db.tick(time, [before, after]);
        let begun = Instant::now();
        if begun >= self.settle_at && !self.db.is_strong() && self.db.cluster.settle(&mut self.db.keys) {
            // A hash with a million fields takes tens of milliseconds. The pause limits settling to a
            // fiftieth of the time.
            self.settle_at = begun + begun.elapsed() * 50;
        }
        if let Some(clients) = &mut self.clients {
            clients.expel_idle(&self.db);
            // Accepting fails while too many files are open. The clients that wait then cause no
            // other event.
            clients.accept(self.poll.registry(), &mut self.db);
        }
    }

    /// Sends the answers of this iteration, after its commit.
    fn answer(&mut self) {
        if let Some(clients) = &mut self.clients {
            clients.answer(self.poll.registry(), &mut self.db);
        }
        // From this thread, each answer would wake the runtime with a system call.
        if self.batch.len() > 1 {
            let (batch, error) = (std::mem::take(&mut self.batch), self.db.keys.disk_error().cloned());
            self.runtime.spawn(async move { batch.into_iter().for_each(|answer| answer(error.as_ref())) });
        }
        self.answers.extend(self.batch.pop());
        self.answers.drain(..).for_each(|answer| answer(self.db.keys.disk_error()));
        if self.db.is_durable() {
            self.later.drain(..).for_each(|answer| answer(None));
        }
    }

    fn replicate(&mut self) {
        self.drop_closed();
        self.peers.since = Instant::now();
        self.db.cluster.set_uptime(self.uptime_at(self.peers.since));
        self.db.replicate(&mut self.peers);
    }

    /// Removes the connections whose task has ended without a message, and those that the cluster has
    /// given up. Dropping a sender closes its connection.
    fn drop_closed(&mut self) {
        self.peers.all.retain(|connection, frames| {
            if frames.is_closed() {
                self.db.cluster.disconnect(*connection);
            }
            self.db.cluster.is_connected(*connection)
        });
    }
}

/// The channels to the tasks that write the frames of each connection.
struct Channels {
    all: BTreeMap<u64, mpsc::Sender<Vec<u8>>>,
    /// The time at which the present link began to send.
    since: Instant,
}

impl Outbox for Channels {
    fn has_room(&self, connection: u64) -> bool {
        self.all.get(&connection).is_some_and(|frames| frames.capacity() > 0)
    }

    fn push(&mut self, connection: u64, frame: Vec<u8>) {
        _ = self.all.get(&connection).map(|frames| frames.try_send(frame));
    }

    fn must_yield(&mut self) -> bool {
        let before = std::mem::replace(&mut self.since, Instant::now());
        self.since - before > MAX_LINK_TIME
    }
}
