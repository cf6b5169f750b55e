//! The Redis protocol: the connections of its clients.
//!
//! ```text
//! socket -> stream -> reader -> commands -> reply -> stream -> socket
//!           (TLS)     (input)   (the data)  (output)
//! ```
//!
//! All clients share the event loop. In each iteration a client is served for a limited time, and
//! its answers are sent after the writes of the iteration are on the disk.

mod blocking;
mod client;
mod commands;
mod error;
mod large_writes;
mod lua;
mod multi_shard;
mod parser;
mod quorum;
mod reply;
mod request;
mod scripts;
mod statistics;
mod stream;
mod strong;

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::TcpListener;
use mio::{Interest, Registry, Token};
use socket2::{SockRef, TcpKeepalive};

use self::client::{Client, Clients, Session, Share, Silence, Step};
use self::commands::Call;
#[cfg(test)]
pub(crate) use self::commands::would_reset;
use self::error::ErrorReply;
use self::large_writes::{LARGE_BYTES, LargeWrites};
use self::parser::{Reader, borrowed, owned};
use self::reply::Reply;
use self::request::Execution;
use self::stream::{Next, Stream, is_reset};
pub(crate) use self::strong::Executor;
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::db::budget;
use crate::error::Error;
use crate::peers::strangers::{self, Strangers};
use crate::system::{clock, is_reserved};
use crate::tls::Tls;

/// The maximum number of bytes that are read from a client in one iteration.
const MAX_INPUT_BYTES: usize = 1 << 20;
/// Short requests are read in smaller parts, which stay in the processor's cache: about this many, and these bytes at least.
const REQUESTS_PER_READ: usize = 2_048;
const MIN_INPUT_BYTES: usize = 64 << 10;
/// The maximum number of bytes of one read. After each read, the input of a client may move as it grows.
const BUFFER_BYTES: usize = 1 << 18;
/// The size of an unsent reply, in bytes, from which on the client's next requests wait.
const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The same two limits for a client that has not sent the password.
const MAX_STRANGER_BYTES: usize = 2 << 10;
/// The time for which a client may read nothing of a large reply, or leave a large transaction open, while others need the memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which a client must have read nothing before its requests are read ahead.
const READ_AHEAD_DELAY: Duration = Duration::from_millis(50);
/// The maximum number of bytes that a subscriber may leave unread before it is disconnected, and
/// the number that a client may send while it waits for a key.
const MAX_BACKLOG_BYTES: usize = 64 << 20;
/// The time for which the requests of a client are executed in one iteration. Several share it, down to a minimum for each.
const TIME_SLICE: Duration = Duration::from_millis(20);
const MIN_TIME_SLICE: Duration = Duration::from_millis(1);
/// The silence after which TCP checks that the client's machine is still there, as in Redis.
const KEEPALIVE: Duration = Duration::from_secs(300);
/// The silence of the clients after which a node that stops exits.
const LINGER: Duration = Duration::from_millis(200);
/// The maximum number of clients at the same time.
const MAX_CLIENTS: usize = 10_000;

/// The connections of all clients.
pub(crate) struct Connections {
    listener: TcpListener,
    tls: Arc<Tls>,
    clients: Clients,
    /// The clients whose requests were not all executed in their time slice.
    unfinished: Vec<usize>,
    /// The clients whose requests wait until they read their answers. They are served again at the next tick.
    stalled: Vec<usize>,
    large_writes: LargeWrites,
    /// The clients that had not sent the password at first: slots, ids, and times of connection.
    strangers: Strangers<(usize, u64, Instant)>,
    /// The time that TLS handshakes have taken in this iteration. They share one time slice.
    handshake_time: Duration,
    /// The clients whose handshakes wait for the next one, the oldest first.
    handshakes: VecDeque<usize>,
    /// True if more clients may wait for a connection.
    has_backlog: bool,
    /// The token of the client in slot 0.
    first: usize,
    next_id: u64,
    buffer: Vec<u8>,
    /// The time when the first request of this iteration was read.
    begun: Option<Instant>,
    /// While the node stops: the last time that a client has sent bytes, or has got its last answer.
    active_at: Instant,
    /// The origin of the monotonic clock, and the end of the millisecond for which the time was last set.
    origin: Instant,
    stale_at: Instant,
    /// The moment from which on the event loop counts as paused.
    pub(crate) paused_at: Instant,
    /// The time for each client in this iteration.
    time_slice: Duration,
}

impl Connections {
    /// Serves the clients of a registered listener. They get the tokens from `first` on.
    pub(crate) fn new(listener: TcpListener, tls: Arc<Tls>, first: usize, origin: Instant) -> Self {
        Connections {
            listener,
            tls,
            clients: Clients::default(),
            unfinished: Vec::new(),
            stalled: Vec::new(),
            large_writes: LargeWrites::new(),
            strangers: Strangers::new(),
            handshake_time: Duration::ZERO,
            handshakes: VecDeque::new(),
            has_backlog: false,
            first,
            next_id: 1,
            buffer: vec![0; BUFFER_BYTES],
            begun: None,
            active_at: Instant::now(),
            origin,
            stale_at: origin,
            paused_at: origin,
            time_slice: TIME_SLICE,
        }
    }

    /// Accepts the clients that wait for a connection.
    pub(crate) fn accept(&mut self, registry: &Registry, db: &mut Db) {
        self.has_backlog = false;
        if db.is_stopping {
            return;
        }
        // While handshakes wait, a burst stays in the backlog of the system, or it would displace itself.
        for _ in 0..if self.handshakes.is_empty() { strangers::MAX_BURST } else { 1 } {
            // This fails while too many files are open. The next tick tries again.
            let Ok((mut stream, address)) = self.listener.accept() else { return };
            // Redis answers with the same error.
            if self.clients.len() >= MAX_CLIENTS || is_reserved(&stream) {
                _ = stream.write(b"-ERR max number of clients reached\r\n");
                self.clients.statistics.rejected_connections += 1;
                continue;
            }
            let slot = self.clients.reserve();
            let both = Interest::READABLE | Interest::WRITABLE;
            if registry.register(&mut stream, Token(self.first + slot), both).is_err() {
                self.clients.free(slot);
                continue;
            }
            // Without this, small answers could wait for the acknowledgement of earlier ones.
            _ = stream.set_nodelay(true);
            _ = SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE));
            let local_address = stream.local_addr().ok();
            let Ok(stream) = Stream::new(stream, self.tls.redis()) else {
                self.clients.free(slot);
                continue;
            };
            let session = Session {
                id: self.next_id,
                slot,
                address: address.to_string(),
                local_address,
                times: [db.cluster.uptime(); 2],
                is_authenticated: db.node.password.is_none(),
                level: db.node.consistency,
                max_wait: db.default_timeout(),
                ..Session::default()
            };
            let stranger = (!session.is_authenticated).then(|| (slot, session.id, Instant::now()));
            self.next_id += 1;
            db.stats.connections += 1;
            self.clients.slots.insert(session.id, slot);
            self.clients.put(Box::new(Client::new(stream, session)));
            self.unfinished.push(slot);
            if let Some(stranger) = stranger
                && let Some((slot, id, _)) =
                    self.strangers.push(stranger, |(slot, id, _)| self.clients.stranger(*slot, *id).is_some())
            {
                self.expel(slot, id);
            }
        }
        self.has_backlog = true;
    }

    /// Disconnects the clients that have not sent the password in time or exceed `timeout`, and those that keep memory
    /// from the others by not reading. Aborts the idle transactions that do so. The other stalled clients are served again.
    pub(crate) fn expel_idle(&mut self, db: &Db) {
        let now = db.cluster.uptime();
        self.unfinished.append(&mut self.stalled);
        while let Some((slot, id, _)) = self.strangers.pop_if(|(.., at)| at.elapsed() > strangers::TIMEOUT) {
            self.expel(slot, id);
        }
        if self.clients.idle_timeout > 0 {
            let since = now.saturating_sub(self.clients.idle_timeout);
            self.expel_all(|client| {
                client.is_idle(since) && !db.pubsub.monitors.contains(&client.session.slot)
            });
        }
        if budget::is_scarce() {
            let since = now.saturating_sub(STALL_TIMEOUT.as_millis() as u64);
            self.clients.iter_mut().for_each(|client| client.session.abort_if_idle(since));
            let mut stalled = Vec::new();
            for client in
                self.clients.iter_mut().filter(|client| client.reply.bytes.len() > budget::FREE_BYTES)
            {
                if client.stalled_at.is_some_and(|at| at.elapsed() > STALL_TIMEOUT) {
                    client.is_broken = true;
                    tracing::warn!(client = %client.session.address, "disconnected: it reads no answers, and the memory for requests is scarce");
                }
                stalled.push(client.session.slot);
            }
            self.clients.replied.extend(stalled);
        }
    }

    fn expel_all(&mut self, must_go: impl Fn(&Client) -> bool) {
        let mut slots = Vec::new();
        for client in self.clients.iter_mut().filter(|client| must_go(client)) {
            client.is_broken = true;
            slots.push(client.session.slot);
        }
        self.clients.replied.extend(slots);
    }

    /// Disconnects a client at the end of the iteration, unless it has authenticated or left.
    fn expel(&mut self, slot: usize, id: u64) {
        if let Some(client) = self.clients.stranger(slot, id) {
            client.is_broken = true;
            self.clients.replied.push(slot);
        }
    }

    /// Divides the time among the clients with requests left, and those with some events.
    pub(crate) fn share_time(&mut self, events: usize) {
        let clients = (self.unfinished.len() + events).clamp(1, MAX_CLIENTS);
        self.time_slice = (TIME_SLICE / clients as u32).max(MIN_TIME_SLICE);
    }

    /// Notes the end of a connection. It is reported once, and a read may stop before it.
    pub(crate) fn handle_close(&mut self, event: &Event) {
        if let Some(mut client) =
            event.token().0.checked_sub(self.first).and_then(|slot| self.clients.take(slot))
        {
            client.has_left = true;
            client.session.is_abandoned |= client.has_request || client.share.is_postponed;
            self.clients.put(client);
        }
    }

    /// Handles an event of a client.
    pub(crate) fn handle(&mut self, event: &Event, db: &mut Db) {
        let slot = event.token().0 - self.first;
        if event.is_writable() {
            // The rest of an answer can be sent now.
            self.clients.replied.push(slot);
        }
        if event.is_readable() || event.is_read_closed() {
            self.serve(slot, db);
        }
    }

    /// Continues with the clients whose time slice has ended before all of their requests were
    /// executed.
    pub(crate) fn resume(&mut self, registry: &Registry, db: &mut Db) {
        self.handshake_time = Duration::ZERO;
        self.resume_large_writes(db);
        while self.handshake_time < TIME_SLICE
            && let Some(slot) = self.handshakes.pop_front()
        {
            self.serve(slot, db);
        }
        if self.has_backlog {
            self.accept(registry, db);
        }
        let mut slots = std::mem::take(&mut self.unfinished);
        // A client may be in the list several times, but has one time slice.
        slots.sort_unstable();
        slots.dedup();
        slots.into_iter().for_each(|slot| self.serve(slot, db));
    }

    /// Returns true if some client has requests left, so the event loop must not wait for events.
    pub(crate) fn has_work(&self) -> bool {
        !self.unfinished.is_empty() || !self.handshakes.is_empty() || self.has_backlog
    }

    /// Reads and executes the requests of a client.
    fn serve(&mut self, slot: usize, db: &mut Db) {
        let Some(mut client) = self.clients.take(slot) else { return };
        if db.is_stopping {
            self.discard(&mut client);
            client.session.confirm_pipeline(db);
            return self.clients.put(client);
        }
        if self.handshake_time >= TIME_SLICE && client.is_in_handshake() {
            if !self.handshakes.contains(&slot) {
                self.handshakes.push_back(slot);
            }
            return self.clients.put(client);
        }
        client.session.times[1] = db.cluster.uptime();
        if self.large_writes.postpone(&mut client, db) {
            return self.clients.put(client);
        }
        // Events are not repeated. Until a read finds nothing more, bytes may have arrived.
        client.has_input = true;
        let is_full = self.large_writes.is_full(&client, db);
        self.read_and_execute(&mut client, is_full, db);
        // A short read has only shown that no large write comes next.
        if is_full && client.has_input && !client.has_request && client.arriving_write().is_none() {
            self.read_and_execute(&mut client, false, db);
        }
        self.large_writes.count(&mut client, db);
        client.session.is_abandoned |= client.has_left;
        // The wait of a blocked client may have no timeout, and ends with the connection.
        let is_done = !client.has_input && !client.has_request || client.session.is_blocked();
        // A client that has closed its side still gets the answers to what it sent before.
        client.session.is_over |= client.has_left && is_done;
        if client.has_left && client.session.step.is_some() {
            db.withdraw(client.session.ticket());
        }
        // A client with a full reply or an open step continues when that ends. In `unfinished`, it
        // would keep the event loop from sleeping.
        let has_room =
            client.reply.has_room(client.session.limit(MAX_OUTPUT_BYTES)) && client.session.step.is_none();
        if client.has_input && !client.session.is_over && (has_room || self.read_ahead(&mut client)) {
            self.unfinished.push(slot);
        }
        self.clients.replied.push(slot);
        self.clients.put(client);
        // The clients that wait are served before the next client, which could take the new members
        // otherwise.
        self.clients.serve_blocked(db, None);
    }

    /// Reads and executes once. A short read ends soon after the part of a request that is arriving.
    fn read_and_execute(&mut self, client: &mut Client, is_short: bool, db: &mut Db) {
        // Reading continues while a client waits for a key. Otherwise the end of its connection
        // would not be noticed.
        let is_waiting = client.session.blocked.is_some();
        // Further bytes would need a new quorum, and the requests that have arrived would wait for it.
        let max_bytes = if client.session.is_current || is_short { 1 } else { client.max_input() };
        // A single request may be larger, and is complete only if reading continues.
        if client.reader.input.len() < max_bytes || !client.has_request || is_waiting {
            self.read(client, is_short);
            client.session.is_over |= is_waiting && client.reader.input.len() > MAX_BACKLOG_BYTES;
        }
        client.has_request = self.execute(client, db);
    }

    fn read(&mut self, client: &mut Client, is_short: bool) {
        let max_bytes = client.max_input();
        // The rest of a pipeline counts, or its buffer would grow to twice the limit.
        let mut count = client.reader.input.len() % max_bytes;
        if is_short {
            count = count.max(max_bytes.saturating_sub(client.reader.expected() + LARGE_BYTES));
        }
        let begun = client.is_in_handshake().then(Instant::now);
        while count < max_bytes && client.has_input {
            let len = self.buffer.len().min(max_bytes - count);
            let (n, next) = client.stream.read(&mut self.buffer[..len]);
            client.reader.extend(&self.buffer[..n], max_bytes);
            count += n;
            client.session.is_current &= n == 0;
            self.clients.statistics.input_bytes += n as u64;
            match next {
                Next::More if n == len => continue,
                Next::More => break,
                Next::Nothing => {}
                Next::End => client.has_left = true,
                Next::Failure => client.session.is_over = true,
            }
            client.has_input = false;
        }
        self.handshake_time += begun.map_or(Duration::ZERO, |begun| begun.elapsed());
    }

    /// Keeps further requests of a client that reads nothing. Many libraries write a whole pipeline before they read,
    /// and both sides would wait forever. Returns true if more bytes may have arrived.
    fn read_ahead(&mut self, client: &mut Client) -> bool {
        let is_stalled = client.stalled_at.is_some_and(|at| at.elapsed() > READ_AHEAD_DELAY);
        if !is_stalled || !client.session.is_authenticated {
            return false;
        }
        let next = client.stream.read_ahead(&mut self.buffer);
        client.session.is_over |= matches!(next, Next::Failure);
        matches!(next, Next::More)
    }

    /// Sets the time of the next request. After a slow one, that of the iteration would shorten its expiries. Returns
    /// false after a pause: keys may look expired then, so the event loop must handle that first.
    fn update_time(&mut self, db: &mut Db) -> bool {
        let now = db.stats.slow.last_reading();
        if now >= self.paused_at {
            return false;
        }
        if now >= self.stale_at {
            let uptime = (now - self.origin).as_millis() as u64;
            self.stale_at = self.origin + Duration::from_millis(uptime + 1);
            db.set_time(uptime, clock());
        }
        true
    }

    /// Executes the requests that have arrived. Returns true if more of them may be in the input.
    fn execute(&mut self, client: &mut Client, db: &mut Db) -> bool {
        let Client { reader, session, reply, .. } = client;
        let (mut has_more, begun) = (true, db.stats.slow.begin());
        let (mut count, mut requests) = (0_u32, 0);
        while !session.is_over && !session.must_wait() && reply.has_room(session.limit(MAX_OUTPUT_BYTES)) {
            // Reading the clock takes time as well, so it is read for every fourth request.
            count += 1;
            if count.is_multiple_of(4) && db.stats.slow.begin() - begun > self.time_slice
                || !self.update_time(db)
                || count > 1 && db.memory.is_congested()
                || db.pubsub.backlog > 0 && session.is_subscribed()
                || !session.unconfirmed.is_empty() && !reader.is_next(|args| session.shares_quorums(db, args))
            {
                break;
            }
            if let Some(request) = session.regather() {
                Call { db, clients: &mut self.clients, session, reply, args: &borrowed(&request) }
                    .begin_strong();
                continue;
            }
            let args = match reader.request(!session.is_authenticated) {
                Ok(Some(args)) => args,
                Ok(None) => {
                    has_more = false;
                    break;
                }
                Err(error) => {
                    reply.error(&format!("ERR Protocol error: {error}"));
                    // The next request could begin anywhere in the rest of the input.
                    session.is_over = true;
                    break;
                }
            };
            // As in Redis, an empty request has no answer.
            if args.is_empty() {
                continue;
            }
            requests += 1;
            let before = reply.bytes.len();
            let clients = &mut self.clients;
            if db.is_strong() {
                let first = commands::with_keys(session.next_database(), &args, owned);
                drop(args);
                let args = &borrowed(&first);
                session.gather(db, args, reply.is_resp3, reader);
                Call { db, clients, session, reply, args }.begin_strong();
            } else {
                commands::with_keys(session.next_database(), &args, |args| {
                    Execution { clients, session, reply, args }.begin(db);
                });
            }
            if session.silence != Silence::Off {
                session.silence(reply, before);
                commands::deliver(db, &mut self.clients, Some((session.slot, reply)));
            }
            // As in Redis, the clients that wait come before the next request, which could take their members.
            if db.blocked_clients() > 0 && !session.must_wait() {
                self.clients.serve_blocked(db, Some((session.slot, reply)));
            }
        }
        session.confirm_pipeline(db);
        if requests > 0 {
            // A request also waits for those before it in the iteration.
            client.unanswered.get_or_insert((*self.begun.get_or_insert(begun), 0)).1 += requests;
        }
        // This moves the rest of the input, so it is done once for all requests of the iteration.
        let before = reader.input.len();
        reader.forget(self.clients.spare_bytes());
        // Without a whole request, the input is the beginning of a long one.
        client.request_bytes = (before - reader.input.len()).checked_div(requests as usize).unwrap_or(before);
        let executed = before - reader.input.len();
        if !has_more && !session.is_authenticated && reader.input.len() > strangers::MAX_BYTES {
            reply.error("ERR Protocol error: unauthenticated request length");
            session.is_over = true;
        }
        if requests > 0 && client.request_bytes > LARGE_BYTES {
            self.large_writes.count_executed(client, executed);
        }
        has_more
    }

    /// Continues with the clients that wait, and delivers the messages that no request of theirs has
    /// caused.
    pub(crate) fn resume_waiting(&mut self, db: &mut Db) {
        // The scripts that have waited come first, so one client cannot take all the time.
        self.clients.scripts.begin_iteration();
        self.clients.statistics.sample(db.cluster.uptime());
        if db.is_strong() {
            // A subscription that has waited for the log must not get the messages of earlier entries.
            commands::deliver(db, &mut self.clients, None);
            if std::mem::take(&mut db.pubsub.has_gap) {
                self.expel_all(|client| client.session.is_subscribed());
            }
        } else {
            commands::deliver_some(db, &mut self.clients);
        }
        self.resume_steps(db);
        self.clients.serve_blocked(db, None);
        self.clients.time_out_blocked(db);
        db.end_blocked_turn();
        commands::deliver(db, &mut self.clients, None);
    }

    /// Ends the connections whose requests are answered, or block. Returns true once all clients have left or are silent.
    /// Input that arrives after the exit would reset its connection, and discard the answers in the send buffer.
    pub(crate) fn drain(&mut self) -> bool {
        let mut is_answered = true;
        for client in self.clients.iter_mut() {
            let session = &client.session;
            let is_running =
                !session.is_blocked() && (session.step.is_some() || !session.unconfirmed.is_empty());
            if is_running || client.unsent() > 0 {
                is_answered = false;
            } else if client.stream.finish() {
                self.active_at = Instant::now();
            }
        }
        is_answered
            && (self.clients.iter().all(|client| client.has_left) || self.active_at.elapsed() > LINGER)
    }

    /// Drops the input of a client while the node stops.
    fn discard(&mut self, client: &mut Client) {
        client.has_input = true;
        self.read(client, false);
        if !std::mem::take(&mut client.reader).input.is_empty() {
            self.active_at = Instant::now();
        }
        client.has_request = false;
        self.unfinished.extend(client.has_input.then_some(client.session.slot));
    }

    /// Sends the answers of this iteration. If the disk fails, clients that have written
    /// get an error and are disconnected, because part of their requests may be stored later.
    pub(crate) fn answer(&mut self, registry: &Registry, db: &mut Db) {
        // The requests of this iteration are recorded together, with one reading of the clock.
        let (iteration, mut answered) = (self.begun.take(), 0);
        // An event for a request reports the connection as writable too.
        self.clients.replied.dedup();
        while let Some(slot) = self.clients.replied.pop() {
            let Some(mut client) = self.clients.take(slot) else { continue };
            if std::mem::take(&mut client.session.has_written)
                && let Some(cause) = db.keys.disk_error()
            {
                // No answer of this iteration may confirm a write that is not stored.
                client.reply.bytes.truncate(client.answered);
                client.reply.error(&ErrorReply::from(Error::NotStored(cause.clone())));
                client.session.unconfirmed.clear();
                client.session.is_over = true;
            }
            if let Some(first) = client.session.unconfirmed.first() {
                if !client.is_broken {
                    self.clients.put(client);
                    continue;
                }
                client.reply.bytes.truncate(first.start);
            }
            let is_blocked = client.session.is_blocked();
            if let Some((begun, count)) =
                client.unanswered.take_if(|_| is_blocked || client.session.step.is_none())
            {
                // A request that blocks is the last one, and the client has chosen the length of its wait.
                let count = count - u64::from(is_blocked);
                if Some(begun) == iteration {
                    answered += count;
                } else {
                    db.stats.slow.latency.observe(begun.elapsed(), count);
                }
            }
            let unsent = client.unsent();
            let is_stalled = !client.send(self.clients.spare_bytes());
            self.clients.statistics.output_bytes += (unsent - client.unsent()) as u64;
            if client.unsent() < unsent {
                client.session.times[1] = db.cluster.uptime();
            }
            client.answered = client.reply.bytes.len();
            client.reply.lease.set(client.answered);
            // Answers stop by themselves when they are not read, and messages do not.
            let gets_messages = || {
                client.session.subscriptions() + client.session.shard_channels.len() > 0
                    || db.pubsub.monitors.contains(&slot)
            };
            // If a message did not fit, the reply is incomplete, and the client could not read on.
            let is_lost = client.is_broken
                || client.reply.is_too_long
                || client.reply.bytes.len() > MAX_BACKLOG_BYTES && is_stalled && gets_messages();
            // An ending connection stays open until its last answer is sent.
            if client.session.is_over && !is_stalled || is_lost {
                client.stream.close();
                _ = registry.deregister(&mut client.stream.socket);
                client.session.forget(db);
                self.clients.slots.remove(&client.session.id);
                self.clients.free(slot);
                continue;
            }
            // The requests that waited for room in the reply can be executed now.
            if !is_stalled && client.has_request && !client.session.must_wait() {
                self.unfinished.push(slot);
            } else if is_stalled && client.has_input {
                self.stalled.push(slot);
            }
            self.clients.put(client);
        }
        if let Some(begun) = iteration {
            db.stats.slow.latency.observe(begun.elapsed(), answered);
        }
    }
}

impl Session {
    /// Returns true during a blocking command, such as `BLPOP` or `WAIT`.
    fn is_blocked(&self) -> bool {
        self.blocked.is_some() || matches!(self.step, Some(Step::Wait(_)))
    }

    /// Returns a limit in bytes, or a far lower one before the password.
    fn limit(&self, bytes: usize) -> usize {
        if self.is_authenticated { bytes } else { MAX_STRANGER_BYTES }
    }
}

impl Client {
    fn new(stream: Stream, session: Session) -> Self {
        Client {
            stream,
            reader: Reader::default(),
            reply: Reply::default(),
            session,
            sent: 0,
            answered: 0,
            has_input: false,
            has_request: false,
            has_left: false,
            is_broken: false,
            stalled_at: None,
            unanswered: None,
            request_bytes: 0,
            share: Share::default(),
        }
    }

    /// Returns true until a client with TLS has sent the password. So far anybody can cause it costly work.
    fn is_in_handshake(&self) -> bool {
        self.stream.is_handshaking() || self.stream.has_tls() && !self.session.is_authenticated
    }

    /// Returns true if nothing was read or sent since a time. As in Redis, a client that waits is not idle.
    fn is_idle(&self, since: u64) -> bool {
        let session = &self.session;
        let waits = session.must_wait() || session.is_subscribed() || !session.unconfirmed.is_empty();
        // A long wait or a slow request may have ended in this iteration.
        let is_served = self.has_request || self.answered < self.reply.bytes.len();
        session.times[1] < since && !waits && !is_served
    }

    /// Returns the number of bytes that are read in one iteration. Each part of a pipeline needs its own quorum.
    fn max_input(&self) -> usize {
        let requests = if self.session.level == Consistency::One { REQUESTS_PER_READ } else { usize::MAX };
        self.session
            .limit(self.request_bytes.max(1).saturating_mul(requests).clamp(MIN_INPUT_BYTES, MAX_INPUT_BYTES))
    }

    fn unsent(&self) -> usize {
        self.reply.bytes.len().saturating_sub(self.sent)
    }

    /// Sends as much as the connection accepts. Returns true if nothing is left. A buffer of up to `spare`
    /// bytes is kept for the next answers.
    fn send(&mut self, spare: usize) -> bool {
        let before = self.sent;
        let outcome = self.write().or_else(|error| if is_reset(&error) { Ok(()) } else { Err(error) });
        let since = self.stalled_at.filter(|_| self.sent == before);
        self.stalled_at = outcome.is_err().then(|| since.unwrap_or_else(Instant::now));
        let Client { reply, sent, .. } = self;
        match outcome {
            Ok(()) => {
                reply.bytes.clear();
                // One large answer must not keep its memory as long as the client is connected.
                if reply.bytes.capacity() > spare {
                    reply.bytes = Vec::new();
                }
                *sent = 0;
                return true;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                // Sent bytes are removed only when they are more than half, so each byte is moved a
                // few times at most.
                if *sent > reply.bytes.len() / 2 {
                    reply.bytes.drain(..*sent);
                    *sent = 0;
                }
            }
            Err(_) => self.is_broken = true,
        }
        false
    }

    fn write(&mut self) -> io::Result<()> {
        while self.sent < self.reply.bytes.len() {
            match self.stream.write(&self.reply.bytes[self.sent..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(n) => self.sent += n,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        self.stream.flush()
    }
}
