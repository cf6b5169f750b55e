//! The task of an open document: apply, store, then send.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use rejoin::codec::DecodeErrorKind;
use rejoin::persist::Record;
use rejoin::replica::LogBounds;
use rejoin::sync::{Link, LinkError, PeerName};
use rejoin::{Codec, Document};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tracing::error;

use super::connection::Connection;
use super::mirror::{Merge, Reply};
use super::size::Size;
use super::store::{Entry, Stored};
use super::{Inner, peer};
use crate::protocol::{Device, MAX_MESSAGE_BYTES, Message, link_config};
use crate::runtime::{lock, millis, now, sleep_until};
use crate::{Access, Error, Refusal};

/// The number of rooms without clients beyond which they are released without lingering.
const MAX_LINGERING: usize = 1_000;
/// The deltas that a room keeps for clients that reconnect. Those that lack more reconcile.
const LOG: LogBounds = LogBounds { entries: 4_096, bytes: 256 << 10 };
/// The wait after the disk has failed.
const DISK_RETRY: Duration = Duration::from_secs(1);
/// The time after which a channel that has not caught up gives its turn to the next, in milliseconds.
const MAX_TURN: u64 = 10_000;
/// The size of a document with its input up to which it is handled on the threads of the runtime.
const MAX_INLINE_BYTES: u64 = 2 << 10;
/// The number of waiting inputs beyond which announcements from a mirror are dropped.
const MAX_OFFERED: usize = 256;
/// The shortest time between two repetitions of all announcements for a mirror, in milliseconds.
const MIN_REPEAT_INTERVAL: u64 = 1_000;

/// A share of a budget, which returns when its input has been handled.
pub(super) type Permit = OwnedSemaphorePermit;

type Done = oneshot::Sender<Result<(), Error>>;

pub(super) enum Input {
    /// Messages of a connection, with their channel.
    Open(Arc<Connection>, u32, Role),
    Frame(Arc<Connection>, u32, Box<[u8]>),
    Confirm(Arc<Connection>, u32),
    Close(Arc<Connection>, u32),
    /// The session of a client closes a channel.
    Refuse(Arc<Connection>, u32, Refusal),
    /// Another hub was linked.
    Linked,
    /// A linked hub has another version.
    CatchUp(Arc<Connection>, Option<Permit>),
    Delete(Done),
    Merge(Merge),
    /// The presence on another hub. Without bytes, that hub asks for the presence here.
    Announced(Vec<u8>),
    /// A write has failed, and may be on the disk all the same.
    Unreported,
}

pub(super) enum Role {
    Client {
        device: Device,
        access: Access,
        expires_at: Option<u64>,
    },
    /// A linked hub. While it catches up, it has a turn, and the time at which that ends.
    Peer {
        turn: Option<(Permit, u64)>,
    },
}

pub(super) struct Mailbox {
    pub(super) name: Arc<str>,
    inputs: Mutex<Vec<(Input, Option<Permit>)>>,
    notify: Notify,
}

impl Mailbox {
    pub(super) fn new(name: &str) -> Self {
        Mailbox { name: name.into(), inputs: Mutex::default(), notify: Notify::new() }
    }

    pub(super) fn push(&self, input: Input, permit: Option<Permit>) {
        lock(&self.inputs).push((input, permit));
        self.wake();
    }

    /// Adds an input that may be lost, unless the room is busy.
    pub(super) fn offer(&self, input: Input) {
        if lock(&self.inputs).len() < MAX_OFFERED {
            self.push(input, None);
        }
    }

    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }

    fn take(&self) -> Vec<(Input, Option<Permit>)> {
        std::mem::take(&mut *lock(&self.inputs))
    }
}

/// Serves a document until nobody needs it. After a failure it begins again with what is stored.
pub(super) async fn run(hub: Arc<Inner>, mailbox: Arc<Mailbox>) {
    loop {
        let (own_hub, own_mailbox) = (hub.clone(), mailbox.clone());
        // A task has the size of its largest await all the time, so those beside the idle one are boxed.
        let serve = async {
            let room = Box::pin(hub.read(move |_| Room::load(own_hub, own_mailbox))).await?;
            room.serve().await
        };
        // After a panic the mailbox must still be emptied: its inputs hold the budgets of connections.
        let result = AssertUnwindSafe(serve).catch_unwind().await;
        if let Err(error) = result.unwrap_or_else(|_| Err(Error::storage("the document's task has panicked")))
        {
            Box::pin(fail(&hub, &mailbox, error)).await;
        }
        let mut rooms = lock(&hub.rooms);
        if lock(&mailbox.inputs).is_empty() {
            rooms.remove(&mailbox.name);
            return;
        }
    }
}

/// Answers the inputs of a document that cannot be loaded or stored. Clients try again by themselves. A
/// linked hub does not, so its inputs stay for the next attempt.
async fn fail(hub: &Inner, mailbox: &Mailbox, error: Error) {
    let is_stopped = matches!(error, Error::Stopped);
    if !is_stopped {
        error!(document = &*mailbox.name, "{error}");
        tokio::time::sleep(DISK_RETRY).await;
    }
    for (input, _) in mailbox.take() {
        match input {
            Input::Open(connection, channel, _) => {
                connection.close_channel(hub, channel, Some(Refusal::Unavailable));
            }
            Input::CatchUp(connection, _) if !is_stopped && !connection.is_closed() => {
                mailbox.push(Input::CatchUp(connection, None), None);
            }
            Input::Unreported if !is_stopped => mailbox.push(Input::Unreported, None),
            // A document that cannot be loaded can still be deleted.
            Input::Delete(done) => _ = delete(hub, mailbox, done).await,
            _ => {}
        }
    }
}

/// Deletes a document, and reports the result. If nobody waits for that, a failure is tried again.
async fn delete(hub: &Inner, mailbox: &Mailbox, done: Done) -> Result<(), Error> {
    let result = write(hub, mailbox, Entry::Deleted, None).await;
    if result.is_ok() {
        hub.mirror.get().into_iter().for_each(|mirror| mirror.deleted(&mailbox.name));
        let entries = vec![(mailbox.name.to_string(), Entry::Deleted)];
        hub.peers().iter().for_each(|peer| peer::send_entries(peer, &entries));
    }
    if let Err(Err(Error::Storage(_))) = done.send(result.clone()) {
        mailbox.push(Input::Delete(oneshot::channel().0), None);
    }
    result
}

/// Stores a change. After a failure the document is loaded again, and reported as the disk has it.
async fn write(hub: &Inner, mailbox: &Mailbox, entry: Entry, record: Option<Record>) -> Result<(), Error> {
    let result = hub.store.write(mailbox.name.clone(), entry, record).await;
    result.inspect_err(|_| mailbox.push(Input::Unreported, None))
}

/// The other end of a channel.
struct Guest {
    connection: Arc<Connection>,
    channel: u32,
    role: Role,
    link: Link<Document>,
    /// The bytes of its frames since it last changed the document.
    received: u64,
    /// Its part of [`Connection::buffered`].
    buffered: usize,
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.connection.buffered.fetch_sub(self.buffered, Relaxed);
    }
}

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
struct Room {
    hub: Arc<Inner>,
    mailbox: Arc<Mailbox>,
    stored: Stored,
    size: Size,
    guests: Vec<Guest>,
    /// True while the room has clients.
    is_in_use: bool,
    /// The time of the last change or announcement, or of the last moment with a client.
    active_at: u64,
    /// True if linked hubs without a channel must be sent the entry.
    must_announce: bool,
    /// True if all linked hubs need a channel.
    must_call: bool,
    /// True if the mirror must be told of a change.
    must_mirror: bool,
    /// The last change of the presence that the mirror knows.
    announced: u64,
    /// True if another hub has asked for all announcements, and the earliest time for the answer.
    must_repeat: bool,
    repeat_at: u64,
}

/// The next step after a batch of inputs.
enum Step {
    Store(Option<Record>, Vec<Reply>),
    Delete(Done),
    /// The replica has changes that must not be stored.
    Reload,
}

impl Room {
    fn load(hub: Arc<Inner>, mailbox: Arc<Mailbox>) -> Result<Box<Self>, Error> {
        let mut stored = hub.store.load(&mailbox.name)?;
        stored.replica.keep_log(LOG);
        let bytes = stored.snapshot_bytes + stored.log_bytes;
        let (size, guests) =
            (Size::new(stored.replica.state(), bytes, hub.options.max_document_bytes), Vec::new());
        Ok(Box::new(Room {
            hub,
            mailbox,
            stored,
            size,
            guests,
            is_in_use: false,
            active_at: now(),
            must_announce: false,
            must_call: false,
            must_mirror: false,
            announced: 0,
            must_repeat: false,
            repeat_at: 0,
        }))
    }

    /// Runs until the room is released, or must forget changes that are not stored.
    async fn serve(mut self: Box<Self>) -> Result<(), Error> {
        loop {
            let (step, due);
            let inputs = self.mailbox.take();
            let frames = inputs.iter().map(|(input, _)| match input {
                Input::Frame(.., frame) => frame.len(),
                // A closure may bring any amount of data.
                Input::Merge(_) => MAX_MESSAGE_BYTES,
                _ => 0,
            });
            let input_bytes = frames.sum();
            (self, step) = self.work(input_bytes, |room| room.apply(inputs)).await?;
            match step {
                Step::Store(record, replies) => {
                    Box::pin(self.store(record)).await?;
                    replies.into_iter().for_each(|reply| reply());
                }
                Step::Delete(done) => {
                    self.dismiss(Some(Refusal::Deleted));
                    return Box::pin(delete(&self.hub, &self.mailbox, done)).await;
                }
                Step::Reload => return Ok(()),
            }
            (self, due) = self.work(0, Room::poll).await?;
            if *self.hub.is_closed.borrow() {
                return Err(Error::Stopped);
            }
            let release_at = self.release_at();
            if release_at.is_some_and(|at| now() >= at) {
                return Box::pin(self.release()).await;
            }
            tokio::select! {
                () = self.mailbox.notify.notified() => {}
                () = sleep_until(due.into_iter().chain(release_at).min()) => {}
            }
        }
    }

    /// Runs `work` on this document and so many bytes of input. Unless both are small, it runs on a thread
    /// that may block, so that it delays no other document.
    async fn work<R: Send + 'static>(
        mut self: Box<Self>,
        input_bytes: usize,
        work: impl FnOnce(&mut Room) -> R + Send + 'static,
    ) -> Result<(Box<Self>, R), Error> {
        let is_small = self.size.bytes() + input_bytes as u64 <= MAX_INLINE_BYTES;
        let runtime = self.hub.runtime.clone();
        let run = move || {
            let result = work(&mut self);
            (self, result)
        };
        if is_small { Ok(run()) } else { runtime.spawn_blocking(run).await.map_err(Error::storage) }
    }

    fn apply(&mut self, inputs: Vec<(Input, Option<Permit>)>) -> Step {
        let (mut inputs, mut replies, mut has_merged) = (inputs.into_iter(), Vec::new(), false);
        while let Some((input, _permit)) = inputs.next() {
            let end = match input {
                Input::Delete(done) => Some(Step::Delete(done)),
                Input::Merge(merge) if self.stored.entry != Some(Entry::Deleted) => {
                    let before = self.stored.replica.mark();
                    replies.push(merge(&mut self.stored.replica));
                    has_merged |= self.stored.replica.mark() != before;
                    None
                }
                input => (!self.handle(input)).then_some(Step::Reload),
            };
            if let Some(end) = end {
                // The next load of the document handles the remaining inputs.
                lock(&self.mailbox.inputs).splice(..0, inputs);
                return end;
            }
        }
        let record = self.stored.next_record();
        if let Some(record) = record.as_ref().filter(|_| has_merged) {
            self.size.add(record.bytes.len() as u64, 0);
            self.active_at = now();
        }
        Step::Store(record, replies)
    }

    /// Handles an input. Returns false if the replica has changes that must not be stored.
    fn handle(&mut self, input: Input) -> bool {
        match input {
            Input::Open(connection, channel, role) => self.admit(connection, channel, role),
            Input::Frame(connection, channel, frame) => {
                return self.find(&connection, channel).is_none_or(|at| self.handle_frame(at, &frame));
            }
            Input::Confirm(connection, channel) => {
                self.find(&connection, channel)
                    .into_iter()
                    .for_each(|at| self.guests[at].link.report_version());
            }
            Input::Close(connection, channel) => {
                if let Some(at) = self.find(&connection, channel) {
                    self.guests.swap_remove(at).link.withdraw_announcements(&mut self.stored.replica, now());
                    connection.forget(channel);
                    // The hub may have closed the channel before the last frames arrived.
                    self.must_announce |= connection.is_peer();
                }
            }
            Input::Refuse(connection, channel, refusal) => {
                self.find(&connection, channel).into_iter().for_each(|at| self.remove(at, Some(refusal)));
            }
            Input::Announced(bytes) if bytes.is_empty() => self.must_repeat = true,
            Input::Announced(bytes) => _ = self.stored.replica.handle_announcements(&bytes, now()),
            Input::Unreported => (self.must_announce, self.must_mirror) = (true, true),
            Input::Linked if self.guests.iter().any(|guest| !guest.connection.is_peer()) => self.call_peers(),
            Input::CatchUp(connection, turn) => {
                self.call(connection, turn.map(|turn| (turn, now() + MAX_TURN)))
            }
            Input::Linked | Input::Delete(_) | Input::Merge(_) => {}
        }
        true
    }

    fn find(&self, connection: &Arc<Connection>, channel: u32) -> Option<usize> {
        self.guest_of(connection).filter(|at| self.guests[*at].channel == channel)
    }

    fn guest_of(&self, connection: &Arc<Connection>) -> Option<usize> {
        self.guests.iter().position(|guest| Arc::ptr_eq(&guest.connection, connection))
    }

    fn admit(&mut self, connection: Arc<Connection>, channel: u32, role: Role) {
        if self.stored.entry == Some(Entry::Deleted) {
            return connection.close_channel(&self.hub, channel, Some(Refusal::Deleted));
        }
        // A connection has one channel for a document. If two hubs open one at the same time, both keep
        // that of the dialer.
        if let Some(at) = self.guest_of(&connection) {
            if connection.is_peer() && self.guests[at].channel % 2 < channel % 2 {
                return connection.close_channel(&self.hub, channel, None);
            }
            self.remove(at, (!connection.is_peer()).then_some(Refusal::Unavailable));
        }
        if let Role::Client { access, .. } = role {
            connection.send(Message::Opened(channel, access));
            self.call_peers();
            if let Some(mirror) = self.hub.mirror.get().filter(|_| !self.is_in_use) {
                mirror.announced(&self.mailbox.name, Vec::new());
            }
        }
        self.add(connection, channel, role);
    }

    fn add(&mut self, connection: Arc<Connection>, channel: u32, role: Role) {
        let (mut config, options) = (link_config(), &self.hub.options);
        let link = if let Role::Client { device, access, .. } = role {
            // A state may carry more than its own encoding, and a document may be somewhat too large.
            config.limits.bytes = options.max_document_bytes.saturating_mul(2);
            config.limits.memory = 64 << 20;
            config.intervals = 1 << 16;
            let accepts_all = options.accept_foreign_edits && access == Access::Write;
            let link = Link::random(config).only_from(move |id| accepts_all || device.owns(id));
            if access == Access::Read { link.read_only() } else { link }
        } else {
            Link::random(config).authenticated_as(PeerName::from_u128(0))
        };
        // Most rooms have one or two guests, and each takes more than a kilobyte.
        self.guests.reserve_exact(1);
        self.guests.push(Guest { connection, channel, role, link, received: 0, buffered: 0 });
    }

    fn call_peers(&mut self) {
        self.hub.peers().into_iter().for_each(|peer| self.call(peer, None));
    }

    /// Opens a channel to a linked hub, unless there is one.
    fn call(&mut self, connection: Arc<Connection>, turn: Option<(Permit, u64)>) {
        if self.stored.entry != Some(Entry::Deleted)
            && self.guest_of(&connection).is_none()
            && let Some(channel) = connection.open(&self.mailbox)
        {
            self.add(connection, channel, Role::Peer { turn });
        }
    }

    fn handle_frame(&mut self, at: usize, frame: &[u8]) -> bool {
        let (guest, replica, now) = (&mut self.guests[at], &mut self.stored.replica, now());
        if guest.expires_at().is_some_and(|at| now >= at) {
            return true;
        }
        let (begun, before, connection) = (Instant::now(), replica.mark(), guest.connection.clone());
        let decoded = guest.link.stats().decoded;
        guest.received += frame.len() as u64;
        let result = guest.link.handle_frame(replica, now, frame);
        let has_grown = replica.mark() != before;
        if has_grown {
            self.size.add(std::mem::take(&mut guest.received), guest.link.stats().decoded - decoded);
            self.must_mirror = true;
        }
        if has_grown || result == Ok(true) {
            self.active_at = now;
        }
        // Edits reach other hubs by the catalogue. Presence needs a channel, also on a hub without clients.
        self.must_call |= !has_grown && result == Ok(true);
        if connection.is_peer() {
            // The link tries again with backoff. A refusal would make the other hub call again at once.
            if let Err(error) = result {
                error!(document = &*self.mailbox.name, "a linked hub's data was not accepted: {error}");
            }
            return true;
        }
        // Otherwise a client could begin a long message on each of its channels.
        let is_full = guest.count_buffered() as u64 / 4 > self.hub.options.max_document_bytes.max(4 << 20);
        let is_too_large = has_grown && self.size.is_exceeded(replica.state());
        let refusal = match result {
            _ if is_too_large => Some(Refusal::TooLarge),
            Err(error) => Some(refusal_for(&error)),
            Ok(_) if guest.link.outdated().is_some() => Some(Refusal::Unreadable),
            Ok(_) => is_full.then_some(Refusal::Unavailable),
        };
        if refusal.is_some() {
            self.remove(at, refusal);
        }
        // Forgetting a change means loading the document again, which costs about as much as measuring it.
        charge(&connection, begun.elapsed() * if is_too_large { 2 } else { 1 });
        !is_too_large
    }

    async fn store(&mut self, record: Option<Record>) -> Result<(), Error> {
        let Some(record) = record else { return Ok(()) };
        let (mark, entry) = (record.mark, Entry::Live(self.stored.replica.version().digest(), None));
        write(&self.hub, &self.mailbox, entry, Some(record)).await?;
        self.stored.replica.stored(mark);
        (self.stored.entry, self.must_announce) = (Some(entry), true);
        Ok(())
    }

    /// Sends the frames of all links. Returns the time of the next poll.
    fn poll(&mut self) -> Option<u64> {
        let now = now();
        while let Some(at) =
            self.guests.iter().position(|guest| guest.expires_at().is_some_and(|at| now >= at))
        {
            self.remove(at, Some(Refusal::Expired));
        }
        if std::mem::take(&mut self.must_call) {
            self.call_peers();
        }
        // Any client of another hub can cause this request, and the answer may be large.
        if self.must_repeat && now >= self.repeat_at {
            (self.announced, self.must_repeat, self.repeat_at) = (0, false, now + MIN_REPEAT_INTERVAL);
        }
        let mut due = self.must_repeat.then_some(self.repeat_at);
        self.tell_mirror(now);
        for guest in &mut self.guests {
            let (Guest { connection, channel, link, role, .. }, begun) = (guest, Instant::now());
            let mut timeout = None;
            while connection.has_space(*channel, &self.mailbox) {
                let Some(frame) = link.poll_frame(&mut self.stored.replica, now) else {
                    timeout = link.poll_timeout();
                    break;
                };
                connection.send(Message::Frame(*channel, &frame));
            }
            charge(connection, begun.elapsed());
            let deadline = match role {
                Role::Client { expires_at, .. } => *expires_at,
                Role::Peer { turn } => {
                    turn.take_if(|(_, ends_at)| now >= *ends_at || is_in_step(link, &self.stored));
                    turn.as_ref().map(|(_, ends_at)| *ends_at)
                }
            };
            due = [due, timeout, deadline].into_iter().flatten().min();
        }
        if std::mem::take(&mut self.must_announce) {
            self.announce();
        }
        due.map(|at| at.max(now + 1))
    }

    fn tell_mirror(&mut self, now: u64) {
        let (Some(mirror), name) = (self.hub.mirror.get(), &self.mailbox.name) else { return };
        match (std::mem::take(&mut self.must_mirror), self.stored.entry) {
            (false, _) => {}
            (true, Some(Entry::Deleted)) => mirror.deleted(name),
            (true, _) => mirror.changed(name, self.stored.replica.version()),
        }
        if let Some(bytes) = self.stored.replica.poll_announcements(&mut self.announced, now) {
            mirror.announced(name, bytes);
        }
    }

    /// Sends the entry to the linked hubs that have no channel.
    fn announce(&self) {
        let Some(entry) = self.stored.entry else { return };
        for peer in self.hub.peers().iter().filter(|peer| self.guest_of(peer).is_none()) {
            peer::send_entries(peer, &vec![(self.mailbox.name.to_string(), entry)]);
        }
    }

    /// Returns the time at which the room is released, unless it has clients or is catching up.
    fn release_at(&mut self) -> Option<u64> {
        let has_clients = self.guests.iter().any(|guest| !guest.connection.is_peer());
        if has_clients || self.is_in_use {
            self.active_at = now();
        }
        self.set_in_use(has_clients);
        if has_clients {
            return None;
        }
        let is_idle = self.guests.iter().all(|guest| is_in_step(&guest.link, &self.stored));
        let is_crowded = || lock(&self.hub.rooms).len() > self.hub.rooms_in_use.load(Relaxed) + MAX_LINGERING;
        let linger = match (is_idle, self.stored.entry) {
            // A long transfer changes nothing until it is complete.
            (false, _) => 10 * link_config().stall_timeout,
            (true, None | Some(Entry::Deleted)) => 0,
            (true, _) if is_crowded() => 0,
            (true, _) => millis(self.hub.options.linger),
        };
        Some(self.active_at.saturating_add(linger))
    }

    fn set_in_use(&mut self, is_in_use: bool) {
        match (std::mem::replace(&mut self.is_in_use, is_in_use), is_in_use) {
            (false, true) => _ = self.hub.rooms_in_use.fetch_add(1, Relaxed),
            (true, false) => _ = self.hub.rooms_in_use.fetch_sub(1, Relaxed),
            _ => {}
        }
    }

    /// Closes the channels to linked hubs, and records the digest of the state for them to compare.
    async fn release(mut self: Box<Self>) -> Result<(), Error> {
        self.dismiss(None);
        if let Some(Entry::Live(version, None)) = self.stored.entry {
            let entry;
            (self, entry) = self
                .work(0, move |room| Entry::Live(version, Some(room.stored.replica.state().digest())))
                .await?;
            // After a failure the next release records it. The next reader need not wait for that.
            if self.hub.store.write(self.mailbox.name.clone(), entry, None).await.is_ok() {
                self.stored.entry = Some(entry);
                self.announce();
            }
        }
        Ok(())
    }

    fn remove(&mut self, at: usize, refusal: Option<Refusal>) {
        let guest = self.guests.swap_remove(at);
        guest.link.withdraw_announcements(&mut self.stored.replica, now());
        guest.connection.close_channel(&self.hub, guest.channel, refusal);
    }

    fn dismiss(&mut self, refusal: Option<Refusal>) {
        while !self.guests.is_empty() {
            self.remove(0, refusal);
        }
    }
}

impl Drop for Room {
    /// Links may have recorded events that are now forgotten, so all guests must begin again.
    fn drop(&mut self) {
        self.dismiss(Some(Refusal::Unavailable));
        self.set_in_use(false);
    }
}

impl Guest {
    fn expires_at(&self) -> Option<u64> {
        if let Role::Client { expires_at, .. } = self.role { expires_at } else { None }
    }

    /// Updates and returns the bytes that all links of the connection hold.
    fn count_buffered(&mut self) -> usize {
        let before = std::mem::replace(&mut self.buffered, self.link.buffered());
        self.connection.buffered.fetch_add(self.buffered, Relaxed);
        self.connection.buffered.fetch_sub(before, Relaxed) - before
    }
}

fn is_in_step(link: &Link<Document>, stored: &Stored) -> bool {
    link.is_idle(&stored.replica) && stored.replica.has(link.peer_version())
}

/// Counts long work against the rate of a connection. Short work is covered by the bytes of its messages.
fn charge(connection: &Connection, time: Duration) {
    if time > Duration::from_millis(1) {
        connection.work.fetch_add(u64::try_from(time.as_micros()).unwrap_or(0), Relaxed);
    }
}

fn refusal_for(error: &LinkError) -> Refusal {
    match error {
        LinkError::Forbidden(_) => Refusal::Behind,
        LinkError::Full => Refusal::TooLarge,
        LinkError::Malformed(error) if matches!(error.kind, DecodeErrorKind::Limit(_)) => Refusal::TooLarge,
        error if error.should_wait() => Refusal::Unavailable,
        _ => Refusal::Unreadable,
    }
}
