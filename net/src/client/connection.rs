//! The task that connects to the hub, and passes messages between the socket and the documents.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::{SinkExt, StreamExt};
use rejoin::ReplicaId;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::http::Uri;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{self, Bytes};
use tokio_tungstenite::{Connector, MaybeTlsStream, WebSocketStream};

use crate::Error;
use crate::protocol::{Device, HEARTBEAT, MAX_MESSAGE_BYTES, Message, TIMEOUT};
use crate::runtime::lock;

const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TOKEN_BYTES: usize = 16 << 10;
/// The number of messages for a document, and of batches for the hub, beyond which their senders wait.
const QUEUE: usize = 64;

type Socket = WebSocketStream<MaybeTlsStream<TcpStream>>;

/// The state of a client's connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// The first attempt to connect with the present token has not ended yet.
    #[default]
    Connecting,
    /// The client is connected.
    Online,
    /// The hub cannot be reached, for this reason. The client keeps trying.
    Offline(String),
    /// The server has rejected the connection, or TLS has failed. The client keeps trying, and meanwhile
    /// [`Doc::synced`](super::Doc::synced) returns this as an error.
    Rejected(String),
}

/// The state that the task shares with the documents.
#[derive(Debug, Default)]
pub(super) struct Connection {
    pub(super) status: watch::Sender<Status>,
    pub(super) session: watch::Sender<Session>,
    token: watch::Sender<String>,
    /// The queue of each document, by the number of its channel.
    routes: Mutex<HashMap<u32, mpsc::Sender<(u64, Bytes)>>>,
    channels: AtomicU32,
}

/// One connection to the hub, or the time between two.
#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    pub(super) number: u64,
    /// The queue for batches of messages, while the client is connected.
    pub(super) outbox: Option<mpsc::Sender<Vec<Vec<u8>>>>,
    /// True once the client was dropped.
    pub(super) is_closed: bool,
}

/// The addresses of the hub, and the settings for TLS.
pub(super) struct Endpoint {
    urls: Vec<Uri>,
    #[cfg_attr(not(feature = "tls"), allow(dead_code, reason = "there is no TLS"))]
    tls: Option<Connector>,
}

impl Connection {
    pub(super) fn set_token(&self, token: String) -> Result<(), Error> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Error::Config("a token has at most 16 KiB"));
        }
        self.token.send_replace(token);
        // From now on, no document reports a refusal of the former token.
        self.begin(None, Status::Connecting);
        Ok(())
    }

    pub(super) fn close(&self) {
        self.session.send_modify(|session| session.is_closed = true);
    }

    /// Returns the number of a new channel, and its messages with the numbers of their sessions.
    pub(super) fn add_route(&self) -> (u32, mpsc::Receiver<(u64, Bytes)>) {
        let (channel, (sender, inbox)) =
            (self.channels.fetch_add(1, Ordering::Relaxed), mpsc::channel(QUEUE));
        lock(&self.routes).insert(channel, sender);
        (channel, inbox)
    }

    pub(super) fn remove_route(&self, channel: u32) {
        lock(&self.routes).remove(&channel);
    }

    /// Begins a session, and returns its number.
    fn begin(&self, outbox: Option<mpsc::Sender<Vec<Vec<u8>>>>, status: Status) -> u64 {
        let mut number = 0;
        self.status.send_replace(status);
        self.session.send_modify(|session| {
            number = session.number + 1;
            (session.number, session.outbox) = (number, outbox);
        });
        number
    }

    pub(super) async fn run(self: Arc<Self>, endpoint: Endpoint, device: Device) {
        let mut tokens = self.token.subscribe();
        loop {
            let hello = Message::Hello(device, &tokens.borrow_and_update()).encode();
            tokio::select! {
                biased;
                _ = tokens.changed() => {}
                () = self.keep_connected(&endpoint, &hello) => {}
            }
        }
    }

    async fn keep_connected(&self, endpoint: &Endpoint, hello: &[u8]) {
        let mut backoff = MIN_BACKOFF;
        for url in endpoint.urls.iter().cycle() {
            let begun = Instant::now();
            let status = match timeout(CONNECT_TIMEOUT, endpoint.connect(url)).await {
                Ok(Ok(socket)) => self.converse(socket, hello).await,
                Ok(Err(error)) => status_of(&error),
                Err(_) => Status::Offline("the hub does not answer".into()),
            };
            self.begin(None, status);
            if begun.elapsed() > MAX_BACKOFF {
                backoff = MIN_BACKOFF;
            }
            // With jitter, the clients of a restarted hub do not all return at the same moment.
            let jitter = u32::from(ReplicaId::random().as_u128().to_le_bytes()[0]);
            sleep(backoff / 2 + backoff * jitter / 512).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    /// Passes messages in both directions until the connection breaks.
    async fn converse(&self, socket: Socket, hello: &[u8]) -> Status {
        let ((mut sink, mut stream), (outbox, mut batches)) = (socket.split(), mpsc::channel(QUEUE));
        let session = self.begin(Some(outbox), Status::Online);
        let write = async {
            let mut batch = vec![hello.to_vec()];
            loop {
                for message in batch {
                    sink.feed(tungstenite::Message::binary(message)).await?;
                }
                if batches.is_empty() {
                    sink.flush().await?;
                }
                let next = timeout(HEARTBEAT, batches.recv()).await;
                let Some(next) = next.unwrap_or_else(|_| Some(vec![Message::Ping.encode()])) else {
                    return Ok(Status::Connecting);
                };
                batch = next;
            }
        };
        let read = async {
            while let Ok(message) = timeout(TIMEOUT, stream.next()).await {
                match message.ok_or(tungstenite::Error::ConnectionClosed)?? {
                    tungstenite::Message::Binary(bytes) => self.route(session, bytes).await,
                    tungstenite::Message::Close(Some(frame)) if frame.code == CloseCode::Protocol => {
                        return Ok(Status::Rejected(frame.reason.to_string()));
                    }
                    _ => {}
                }
            }
            Ok(Status::Offline("the hub has stopped answering".into()))
        };
        let ended = tokio::select! { ended = write => ended, ended = read => ended };
        ended.unwrap_or_else(|error| status_of(&error))
    }

    async fn route(&self, session: u64, bytes: Bytes) {
        let channel = Message::decode(&bytes).and_then(|message| message.channel());
        if let Some(route) = channel.and_then(|channel| lock(&self.routes).get(&channel).cloned()) {
            _ = route.send((session, bytes)).await;
        }
    }
}

fn status_of(error: &tungstenite::Error) -> Status {
    let is_rejected = match error {
        // The two exceptions are timeouts and rate limits, which pass.
        tungstenite::Error::Http(answer) => {
            !answer.status().is_server_error() && ![408, 429].contains(&answer.status().as_u16())
        }
        // rustls reports a certificate that it does not trust in this way.
        tungstenite::Error::Io(error) => error.kind() == std::io::ErrorKind::InvalidData,
        tungstenite::Error::Tls(_) => true,
        _ => false,
    };
    if is_rejected { Status::Rejected(error.to_string()) } else { Status::Offline(error.to_string()) }
}

impl Endpoint {
    pub(super) fn new(urls: &str, tls: Option<Connector>) -> Result<Self, Error> {
        let parse = |url: &str| {
            let url =
                url.trim().parse::<Uri>().ok().filter(|url| matches!(url.scheme_str(), Some("ws" | "wss")));
            url.ok_or(Error::Config("the URL of a hub has the form ws://HOST:PORT/PATH, or wss://HOST/PATH"))
        };
        let urls: Vec<Uri> = urls.split(',').map(parse).collect::<Result<_, _>>()?;
        let needs_tls = tls.is_none() && urls.iter().any(|url| url.scheme_str() == Some("wss"));
        Ok(Endpoint { urls, tls: if needs_tls { Some(system_tls()?) } else { tls } })
    }

    async fn connect(&self, url: &Uri) -> Result<Socket, tungstenite::Error> {
        let limit = Some(MAX_MESSAGE_BYTES);
        let config = WebSocketConfig::default()
            .read_buffer_size(8 << 10)
            .max_message_size(limit)
            .max_frame_size(limit);
        #[cfg(feature = "tls")]
        let connected =
            tokio_tungstenite::connect_async_tls_with_config(url, Some(config), true, self.tls.clone());
        #[cfg(not(feature = "tls"))]
        let connected = tokio_tungstenite::connect_async_with_config(url, Some(config), true);
        Ok(connected.await?.0)
    }
}

/// Returns settings that trust the root certificates of the system. They name their provider, because
/// rustls panics without one if the application has enabled two.
#[cfg(feature = "tls")]
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but needs only a C compiler")]
fn system_tls() -> Result<Connector, Error> {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let builder =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder =
        builder.with_safe_default_protocol_versions().map_err(|_| Error::Config("TLS is not available"))?;
    Ok(Connector::Rustls(Arc::new(builder.with_root_certificates(roots).with_no_client_auth())))
}

#[cfg(not(feature = "tls"))]
fn system_tls() -> Result<Connector, Error> {
    Err(Error::Config("wss:// needs the feature `tls` of rejoin-net"))
}
