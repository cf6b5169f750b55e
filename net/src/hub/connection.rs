//! The state of a connection that its task shares with the rooms: its channels, and its outbox.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::{Sink, SinkExt};
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use super::Inner;
use super::rate::Limiter;
use super::room::{Input, Mailbox, Permit};
use crate::Refusal;
use crate::protocol::{HEARTBEAT, Message, TIMEOUT};
use crate::runtime::lock;

/// The bytes in an outbox beyond which rooms poll no more frames for it.
const FULL_OUTBOX_BYTES: usize = 128 << 10;
/// The bytes in an outbox beyond which the connection is closed. Only answers to a client that asks and
/// never reads add up to that.
const MAX_OUTBOX_BYTES: usize = 4 << 20;
/// The bytes of a connection's messages that may wait in rooms.
const MAX_WAITING_BYTES: usize = 256 << 10;
/// The memory of a message beside its bytes.
const MESSAGE_OVERHEAD: usize = 128;

pub(super) struct Connection {
    /// For a linked hub, the number of the next channel that this side opens. The dialer has the even ones.
    next_channel: Option<AtomicU32>,
    channels: Mutex<HashMap<u32, Arc<Mailbox>>>,
    outbox: Mutex<Outbox>,
    /// Wakes the writer, and a task that waits for room in the outbox.
    filled: Notify,
    pub(super) drained: Notify,
    budget: Arc<Semaphore>,
    /// The microseconds that rooms have worked for the connection since its reader last looked.
    pub(super) work: AtomicU64,
    /// The rate limits of a client that has introduced itself.
    pub(super) limiter: OnceLock<Limiter>,
    /// The bytes that the links of the connection hold.
    pub(super) buffered: AtomicUsize,
    /// True while the connection has access to a document.
    pub(super) is_trusted: AtomicBool,
    /// True once this hub has fetched what the first catalogue of a linked one has shown.
    pub(super) has_caught_up: AtomicBool,
    pub(super) aborted: Notify,
}

#[derive(Default)]
struct Outbox {
    messages: Vec<Vec<u8>>,
    bytes: usize,
    /// The rooms to wake when there is space, by their channels.
    waiting: HashMap<u32, Arc<Mailbox>>,
    is_closed: bool,
}

impl Connection {
    /// Creates the connection of a client, or of a hub for which this side opens `first_channel`.
    pub(super) fn new(first_channel: Option<u32>) -> Arc<Self> {
        Arc::new(Connection {
            next_channel: first_channel.map(AtomicU32::new),
            channels: Mutex::default(),
            outbox: Mutex::default(),
            filled: Notify::new(),
            drained: Notify::new(),
            budget: Arc::new(Semaphore::new(MAX_WAITING_BYTES)),
            work: AtomicU64::new(0),
            limiter: OnceLock::new(),
            buffered: AtomicUsize::new(0),
            is_trusted: AtomicBool::new(false),
            has_caught_up: AtomicBool::new(false),
            aborted: Notify::new(),
        })
    }

    /// Takes the time that rooms have worked for the connection since the last call.
    pub(super) fn take_work(&self) -> Duration {
        Duration::from_micros(self.work.swap(0, Relaxed))
    }

    pub(super) fn is_peer(&self) -> bool {
        self.next_channel.is_some()
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.outbox).is_closed
    }

    pub(super) fn channel_count(&self) -> usize {
        lock(&self.channels).len()
    }

    pub(super) fn is_open(&self, channel: u32) -> bool {
        lock(&self.channels).contains_key(&channel)
    }

    /// Waits until a message of this length may be passed to a room (backpressure).
    pub(super) async fn reserve(&self, len: usize) -> Option<Permit> {
        let bytes = u32::try_from((len + MESSAGE_OVERHEAD).min(MAX_WAITING_BYTES)).ok()?;
        self.budget.clone().acquire_many_owned(bytes).await.ok()
    }

    /// Passes the other side's `Open` to a room. Returns false if the channel is open already.
    pub(super) fn accept(&self, channel: u32, send: impl FnOnce() -> Arc<Mailbox>) -> bool {
        // With this lock held, the room cannot close the channel before it is listed.
        let mut channels = lock(&self.channels);
        !channels.contains_key(&channel) && channels.insert(channel, send()).is_none()
    }

    /// Opens a channel to a linked hub, unless the connection has ended.
    pub(super) fn open(&self, mailbox: &Arc<Mailbox>) -> Option<u32> {
        let channel = self.next_channel.as_ref()?.fetch_add(2, Relaxed);
        let mut channels = lock(&self.channels);
        if self.is_closed() {
            return None;
        }
        channels.insert(channel, mailbox.clone());
        self.send(Message::Open(channel, &mailbox.name));
        Some(channel)
    }

    /// Passes a message on an open channel to its room. Those that arrive after a refusal are dropped.
    pub(super) async fn route(self: &Arc<Self>, message: Message<'_>) {
        let (channel, input, len) = match message {
            Message::Frame(channel, frame) => {
                (channel, Input::Frame(self.clone(), channel, frame.into()), frame.len())
            }
            Message::Confirm(channel) => (channel, Input::Confirm(self.clone(), channel), 0),
            Message::Close(channel) | Message::Refused(channel, _) => {
                (channel, Input::Close(self.clone(), channel), 0)
            }
            _ => return,
        };
        let permit = self.reserve(len).await;
        if let Some(room) = lock(&self.channels).get(&channel) {
            room.push(input, permit);
        }
    }

    /// Lets the room of a channel close it.
    pub(super) async fn refuse(self: &Arc<Self>, channel: u32, refusal: Refusal) {
        let permit = self.reserve(0).await;
        if let Some(room) = lock(&self.channels).get(&channel) {
            room.push(Input::Refuse(self.clone(), channel, refusal), permit);
        }
    }

    /// Frees the number of a channel. Only its room does so, so a number never stands for two guests.
    pub(super) fn forget(&self, channel: u32) {
        lock(&self.channels).remove(&channel);
    }

    /// Closes a channel from this side, with a reason or without.
    pub(super) fn close_channel(&self, hub: &Inner, channel: u32, refusal: Option<Refusal>) {
        self.forget(channel);
        hub.refusals.fetch_add(u64::from(refusal.is_some()), Relaxed);
        self.send(refusal.map_or(Message::Close(channel), |refusal| Message::Refused(channel, refusal)));
    }

    pub(super) fn send(&self, message: Message<'_>) {
        let (message, mut outbox) = (message.encode(), lock(&self.outbox));
        outbox.bytes += message.len() + MESSAGE_OVERHEAD;
        if outbox.bytes > MAX_OUTBOX_BYTES && !self.is_peer() {
            self.aborted.notify_one();
        } else if !outbox.is_closed {
            outbox.messages.push(message);
            self.filled.notify_one();
        }
    }

    pub(super) fn is_full(&self) -> bool {
        lock(&self.outbox).bytes > FULL_OUTBOX_BYTES
    }

    /// Returns true if there is space for a frame. Otherwise the room is woken once there is.
    pub(super) fn has_space(&self, channel: u32, room: &Arc<Mailbox>) -> bool {
        let mut outbox = lock(&self.outbox);
        let is_full = outbox.bytes > FULL_OUTBOX_BYTES;
        if is_full {
            outbox.waiting.insert(channel, room.clone());
        }
        !is_full
    }

    /// Writes the messages of the outbox and the heartbeats, until the connection fails or stalls.
    pub(super) async fn write(&self, hub: &Inner, sink: impl Sink<Vec<u8>>) -> Option<()> {
        let mut sink = pin!(sink);
        loop {
            if timeout(HEARTBEAT, self.filled.notified()).await.is_err() {
                self.send(Message::Ping);
            }
            let Outbox { messages, waiting, .. } = std::mem::take(&mut *lock(&self.outbox));
            waiting.values().for_each(|room| room.wake());
            self.drained.notify_one();
            for message in messages {
                hub.peer_bytes.fetch_add(if self.is_peer() { message.len() as u64 } else { 0 }, Relaxed);
                timeout(TIMEOUT, sink.feed(message)).await.ok()?.ok()?;
            }
            timeout(TIMEOUT, sink.flush()).await.ok()?.ok()?;
        }
    }

    /// Removes the connection from its rooms, after it has ended.
    pub(super) fn end(self: &Arc<Self>) {
        let mut channels = lock(&self.channels);
        *lock(&self.outbox) = Outbox { is_closed: true, ..Outbox::default() };
        channels.drain().for_each(|(channel, room)| room.push(Input::Close(self.clone(), channel), None));
    }
}

/// Rooms hold the connection until their work for it is done.
impl Drop for Connection {
    fn drop(&mut self) {
        self.limiter.get().inspect(|limiter| limiter.close(self.take_work()));
    }
}
