//! The task of a client's connection: access control, and the limits of a connection.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant, SystemTime};

use axum::extract::ws::{self, CloseFrame, WebSocket, close_code};
use futures_util::stream::SplitStream;
use futures_util::{SinkExt, StreamExt, future};
use tokio::time::timeout;

use super::Inner;
use super::connection::Connection;
use super::room::{Input, Role};
use crate::Refusal;
use crate::protocol::{Device, Message, TIMEOUT};
use crate::runtime::{lock, millis, now};

/// The time within which a client must send `Hello`.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of connections without a valid token. The oldest one is closed for a new one.
const MAX_NEWCOMERS: usize = 4_096;
/// The time for which a client may exceed its rate.
const BURST: Duration = Duration::from_secs(2);
/// The bytes that a message counts for at least, and those that an `Open` counts for.
const MIN_MESSAGE_BYTES: usize = 256;
const OPEN_BYTES: usize = 4 << 10;
/// A client waits for this many times the CPU time that it has taken.
const WORK_FACTOR: u32 = 5;

/// The reason that is sent to a client that does not follow the protocol.
const OTHER_PROTOCOL: &str = "the hub speaks another version of the protocol";

pub(super) async fn run(hub: Arc<Inner>, socket: WebSocket) {
    let (session, (mut sink, stream)) = (Session::new(hub), socket.split());
    let Session { hub, connection } = &session;
    let binary =
        (&mut sink).with(|message: Vec<u8>| future::ok::<_, axum::Error>(ws::Message::binary(message)));
    let violation = tokio::select! {
        violation = session.read(stream) => violation,
        _ = connection.write(hub, binary) => None,
        () = connection.aborted.notified() => None,
        () = hub.dismissed.notified() => None,
        () = hub.closed() => None,
    };
    drop(session);
    if let Some(reason) = violation {
        let frame = CloseFrame { code: close_code::PROTOCOL, reason: reason.into() };
        _ = timeout(Duration::from_secs(1), sink.send(ws::Message::Close(Some(frame)))).await;
    }
}

struct Session {
    hub: Arc<Inner>,
    connection: Arc<Connection>,
}

impl Session {
    fn new(hub: Arc<Inner>) -> Self {
        let connection = Connection::new(None);
        let oldest = {
            let mut newcomers = lock(&hub.newcomers);
            newcomers.push_back(Arc::downgrade(&connection));
            if newcomers.len() > MAX_NEWCOMERS { newcomers.pop_front() } else { None }
        };
        if let Some(oldest) = oldest.and_then(|it| it.upgrade()).filter(|it| !it.is_trusted.load(Relaxed)) {
            oldest.aborted.notify_one();
        }
        hub.clients.fetch_add(1, Relaxed);
        Session { hub, connection }
    }

    /// Handles messages until the connection ends. Returns the reason if the client has broken the protocol.
    async fn read(&self, mut stream: SplitStream<WebSocket>) -> Option<&'static str> {
        let hello = timeout(HELLO_TIMEOUT, stream.next()).await.ok()??.ok()?.into_data();
        let Some(Message::Hello(device, token)) = Message::decode(&hello) else {
            return Some(OTHER_PROTOCOL);
        };
        let (token, mut free_at) = (token.to_owned(), Instant::now());
        drop(hello);
        loop {
            let (bytes, is_binary) = match timeout(TIMEOUT, stream.next()).await.ok()??.ok()? {
                ws::Message::Close(_) => return None,
                ws::Message::Binary(bytes) => (bytes, true),
                other => (other.into_data(), false),
            };
            let mut cost = bytes.len().max(MIN_MESSAGE_BYTES);
            match if is_binary { Message::decode(&bytes) } else { Some(Message::Ping) } {
                Some(Message::Open(channel, name)) => {
                    cost = OPEN_BYTES;
                    if !self.open(channel, name, device, &token).await {
                        return Some("a channel was opened twice");
                    }
                }
                None | Some(Message::Hello(..) | Message::Catalogue(_)) => return Some(OTHER_PROTOCOL),
                Some(message) => self.connection.route(message).await,
            }
            self.throttle(&mut free_at, cost).await;
        }
    }

    /// Asks for access, and opens or refuses the channel. Returns false if it is open already.
    async fn open(&self, channel: u32, name: &str, device: Device, token: &str) -> bool {
        let Session { hub, connection } = self;
        let refusal = if connection.channel_count() >= hub.options.max_documents {
            Refusal::TooManyDocuments
        } else if let Some(grant) = (hub.access)(token.into(), name.into()).await {
            if let Ok(left) = grant.expires_at.map(|at| at.duration_since(SystemTime::now())).transpose() {
                connection.is_trusted.store(true, Relaxed);
                let expires_at = left.map(|left| now().saturating_add(millis(left)));
                let input = Input::Open(
                    connection.clone(),
                    channel,
                    Role::Client { device, access: grant.access, expires_at },
                );
                let permit = connection.reserve(name.len()).await;
                return connection.accept(channel, || hub.send(name, input, permit));
            }
            Refusal::Expired
        } else {
            Refusal::Denied
        };
        // A refusal of an open channel would leave its room with a guest that nobody removes.
        !connection.is_open(channel) && {
            connection.close_channel(hub, channel, Some(refusal));
            true
        }
    }

    /// Waits if the client exceeds its rate (a leaky bucket). `free_at` is the time at which it is empty.
    async fn throttle(&self, free_at: &mut Instant, bytes: usize) {
        let nanos = bytes as u64 * 1_000_000_000 / self.hub.options.max_bytes_per_second.max(1);
        let work = Duration::from_micros(self.connection.work.swap(0, Relaxed));
        let now = Instant::now();
        *free_at = now.max(*free_at) + Duration::from_nanos(nanos) + work * WORK_FACTOR;
        if let Some(excess) = free_at.checked_duration_since(now + BURST) {
            tokio::time::sleep(excess).await;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connection.end();
        self.hub.clients.fetch_sub(1, Relaxed);
    }
}
