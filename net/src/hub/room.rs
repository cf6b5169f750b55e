//! The task of an open document: apply, store, then send.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rejoin::codec::DecodeErrorKind;
use rejoin::replica::LogBounds;
use rejoin::sync::{Link, LinkError, PeerName};
use rejoin::{Codec, Document};
use tokio::sync::{Notify, OwnedSemaphorePermit, oneshot};
use tracing::error;

use super::connection::Connection;
use super::store::{Entry, Stored};
use super::{Inner, peer};
use crate::protocol::{Device, Message, link_config};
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
/// The time after which a room lets other tasks run.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// A share of a budget, which returns when its input has been handled.
pub(super) type Permit = OwnedSemaphorePermit;

pub(super) enum Input {
    /// Messages of a connection, with their channel.
    Open(Arc<Connection>, u32, Role),
    Frame(Arc<Connection>, u32, Box<[u8]>),
    Confirm(Arc<Connection>, u32),
    Close(Arc<Connection>, u32),
    /// Another hub was linked.
    Linked,
    /// A linked hub has another version.
    CatchUp(Arc<Connection>, Permit),
    Delete(oneshot::Sender<Result<(), Error>>),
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
        let name = mailbox.name.clone();
        let result = match hub.read(move |store| store.load(&name).map(Box::new)).await {
            Ok(stored) => Room::new(&hub, &mailbox, stored).serve().await,
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            if !matches!(error, Error::Stopped) {
                error!(document = &*mailbox.name, "{error}");
                tokio::time::sleep(DISK_RETRY).await;
            }
            for (input, _) in mailbox.take() {
                match input {
                    Input::Open(connection, channel, _) => {
                        connection.close_channel(&hub, channel, Some(Refusal::Unavailable));
                    }
                    // A document that cannot be loaded can still be deleted.
                    Input::Delete(done) => _ = done.send(Box::pin(delete(&hub, &mailbox.name)).await),
                    _ => {}
                }
            }
        }
        let mut rooms = lock(&hub.rooms);
        if lock(&mailbox.inputs).is_empty() {
            rooms.remove(&mailbox.name);
            return;
        }
    }
}

async fn delete(hub: &Inner, name: &Arc<str>) -> Result<(), Error> {
    hub.store.write(name.clone(), Entry::Deleted, None).await?;
    let entries = vec![(name.to_string(), Entry::Deleted)];
    hub.peers().iter().for_each(|peer| peer::send_entries(peer, &entries));
    Ok(())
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

struct Room<'a> {
    hub: &'a Arc<Inner>,
    mailbox: &'a Arc<Mailbox>,
    stored: Box<Stored>,
    guests: Vec<Guest>,
    /// The encoded size when it was last measured, and an estimate of the present one.
    size: u64,
    estimate: u64,
    /// True while the room has clients.
    is_in_use: bool,
    /// The time of the last change, or of the last moment with a client.
    active_at: u64,
    /// True if linked hubs without a channel must be sent the entry.
    must_announce: bool,
}

impl<'a> Room<'a> {
    fn new(hub: &'a Arc<Inner>, mailbox: &'a Arc<Mailbox>, mut stored: Box<Stored>) -> Self {
        stored.replica.keep_log(LOG);
        let estimate = stored.snapshot_bytes + stored.log_bytes;
        let size =
            if estimate > hub.options.max_document_bytes { stored.replica.state().encoded_len() } else { 0 };
        Room {
            hub,
            mailbox,
            stored,
            guests: Vec::new(),
            size,
            estimate,
            is_in_use: false,
            active_at: now(),
            must_announce: false,
        }
    }

    /// Runs until the room is released, or must forget changes that are not stored.
    async fn serve(mut self) -> Result<(), Error> {
        loop {
            let (mut inputs, mut slice) = (self.mailbox.take().into_iter(), Instant::now());
            while let Some((input, _permit)) = inputs.next() {
                let goes_on = match input {
                    Input::Delete(done) => {
                        self.dismiss(Some(Refusal::Deleted));
                        _ = done.send(Box::pin(delete(self.hub, &self.mailbox.name)).await);
                        false
                    }
                    input => self.handle(input),
                };
                if !goes_on {
                    // The next load of the document handles the remaining inputs.
                    lock(&self.mailbox.inputs).splice(..0, inputs);
                    return Ok(());
                }
                if slice.elapsed() > TIME_SLICE {
                    tokio::task::yield_now().await;
                    slice = Instant::now();
                }
            }
            self.store().await?;
            let due = self.poll();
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
                    self.guests.swap_remove(at);
                    connection.forget(channel);
                    // The hub may have closed the channel before the last frames arrived.
                    self.must_announce |= connection.is_peer();
                }
            }
            Input::Linked if self.guests.iter().any(|guest| !guest.connection.is_peer()) => self.call_peers(),
            Input::CatchUp(connection, turn) => self.call(connection, Some((turn, now() + MAX_TURN))),
            Input::Linked | Input::Delete(_) => {}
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
            return connection.close_channel(self.hub, channel, Some(Refusal::Deleted));
        }
        // A connection has one channel for a document. If two hubs open one at the same time, both keep
        // that of the dialer.
        if let Some(at) = self.guest_of(&connection) {
            if connection.is_peer() && self.guests[at].channel % 2 < channel % 2 {
                return connection.close_channel(self.hub, channel, None);
            }
            self.remove(at, (!connection.is_peer()).then_some(Refusal::Unavailable));
        }
        if let Role::Client { access, .. } = role {
            connection.send(Message::Opened(channel, access));
            self.call_peers();
        }
        self.add(connection, channel, role);
    }

    fn add(&mut self, connection: Arc<Connection>, channel: u32, role: Role) {
        let (mut config, options) = (link_config(), &self.hub.options);
        let link = if let Role::Client { device, access, .. } = role {
            // A state may carry more than its own encoding, and a document may be somewhat too large.
            config.limits.bytes = options.max_document_bytes.saturating_mul(2);
            config.limits.memory = 1 << 20;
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
            && let Some(channel) = connection.open(self.mailbox)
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
        let result = guest.link.handle_frame(replica, now, frame);
        guest.received += frame.len() as u64;
        let has_grown = replica.mark() != before;
        if has_grown {
            self.estimate += std::mem::take(&mut guest.received);
            self.active_at = now;
        }
        let max_bytes = self.hub.options.max_document_bytes;
        let refusal = match result {
            Err(error) => Some(refusal_for(&error)),
            Ok(_) if guest.link.outdated().is_some() => Some(Refusal::Unreadable),
            // Otherwise a client could begin a long message on each of its channels.
            Ok(_) => (guest.count_buffered() as u64 / 4 > max_bytes.max(4 << 20) && !connection.is_peer())
                .then_some(Refusal::Unavailable),
        };
        let is_too_large = has_grown && !connection.is_peer() && self.has_outgrown(max_bytes);
        if let Some(refusal) = is_too_large.then_some(Refusal::TooLarge).or(refusal) {
            if connection.is_peer() {
                error!(document = &*self.mailbox.name, "a linked hub's data was not accepted: {refusal}");
            }
            self.remove(at, Some(refusal));
        }
        // Forgetting a change means loading the document again, which costs a multiple of measuring it.
        charge(&connection, begun.elapsed() * if is_too_large { 4 } else { 1 });
        !is_too_large
    }

    /// Returns true if the document is beyond its limit, and has not become smaller.
    fn has_outgrown(&mut self, max_bytes: u64) -> bool {
        // Measuring takes time in proportion to the size, so many bytes must arrive between two measurements.
        let next = if self.size > max_bytes { 0 } else { max_bytes.max(self.size + max_bytes / 16) };
        if self.estimate <= next {
            return false;
        }
        self.estimate = self.stored.replica.state().encoded_len();
        let before = std::mem::replace(&mut self.size, self.estimate);
        self.size > max_bytes.max(before)
    }

    async fn store(&mut self) -> Result<(), Error> {
        let Some(record) = self.stored.next_record() else { return Ok(()) };
        let (mark, entry) = (record.mark, Entry::Live(self.stored.replica.version().digest(), None));
        self.hub.store.write(self.mailbox.name.clone(), entry, Some(record)).await?;
        self.stored.replica.stored(mark);
        (self.stored.entry, self.must_announce) = (Some(entry), true);
        Ok(())
    }

    /// Sends the frames of all links. Returns the time of the next poll.
    fn poll(&mut self) -> Option<u64> {
        let (now, mut due) = (now(), None::<u64>);
        while let Some(at) =
            self.guests.iter().position(|guest| guest.expires_at().is_some_and(|at| now >= at))
        {
            self.remove(at, Some(Refusal::Expired));
        }
        for guest in &mut self.guests {
            let (Guest { connection, channel, link, role, .. }, begun) = (guest, Instant::now());
            let mut timeout = None;
            while connection.has_space(*channel, self.mailbox) {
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
    async fn release(mut self) -> Result<(), Error> {
        self.dismiss(None);
        if let Some(Entry::Live(version, None)) = self.stored.entry {
            let entry = Entry::Live(version, Some(self.stored.replica.state().digest()));
            self.hub.store.write(self.mailbox.name.clone(), entry, None).await?;
            self.stored.entry = Some(entry);
            self.announce();
        }
        Ok(())
    }

    fn remove(&mut self, at: usize, refusal: Option<Refusal>) {
        let guest = self.guests.swap_remove(at);
        guest.connection.close_channel(self.hub, guest.channel, refusal);
    }

    fn dismiss(&mut self, refusal: Option<Refusal>) {
        while !self.guests.is_empty() {
            self.remove(0, refusal);
        }
    }
}

impl Drop for Room<'_> {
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
