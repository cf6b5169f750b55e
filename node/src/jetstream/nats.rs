//! Shards in NATS JetStream.
//!
//! ```text
//! rejoin-1766450000123-0                 stream 0, with the time of its creation
//!   rejoin.shards.0.7.delta                the subjects of shard 7 in it
//!   rejoin.shards.0.7.pointer
//!   rejoin.shards.0.7.part.9f3a.0
//! rejoin.stored.0.7.delta, .pointer      the server repeats each message here once it is stored
//! rejoin.announcements                   announcements, which are not stored
//! ```
//!
//! JetStream refuses a second stream with the same subjects, so nodes that start at the same moment
//! end up with one.

pub(crate) mod documents;
mod tail;
mod window;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::jetstream::context::{
    CreateStreamErrorKind, GetStreamByNameErrorKind, PublishError, PublishErrorKind,
};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::{self, Config, DiscardPolicy, RawMessage, Republish};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{Client, ConnectOptions, Event, ServerAddr, header};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::stream::{LocalBoxStream, iter};
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tracing::warn;

use self::documents::DOCUMENTS;
use self::window::Window;
use super::stream::{
    Delivery, Info, JetStream, MAX_INLINE_BYTES, MAX_MESSAGE_BYTES, Message, Pace, Result, Stream,
    StreamError, Subject,
};
use crate::config::Serve;
use crate::error::Cause;
use crate::keyspace::sharding::{CLUSTER, Sharding};
use crate::system::clock;

/// The end of the description of a stream. Messages in another format would count as lost, and be purged.
const FORMAT: &str = ", format 2";
const ANNOUNCEMENTS: &str = "rejoin.announcements";
/// The time after which a request has failed.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of such periods for which a request waits behind large messages.
const MAX_TIMEOUTS: u32 = 15;
/// The time without any acknowledgement after which the connection is replaced, if probes are still answered. It doubles
/// each time: the cause may be one slow stream, and a reconnection interrupts the snapshots of all.
const FIRST_ACK_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_ACK_TIMEOUT: Duration = Duration::from_secs(600);
/// The room for the headers of a message, in bytes.
const HEADERS: usize = 1 << 10;
/// The maximum number of messages that wait in a subscription. Later ones are dropped.
const MAX_WAITING: usize = 2_048;
/// The maximum number of parts, or other large messages, that are in flight in one direction.
const MAX_TRANSFERS: usize = 2;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The message leaves the address out, which may contain a password.
    #[error("expected addresses such as nats://one:4222,nats://two:4222")]
    Address,
    #[error(transparent)]
    Client(#[from] async_nats::ConnectError),
}

/// A connection with NATS.
pub(crate) struct Nats {
    client: Client,
    context: Context,
    events: Events,
    /// The end of the message for a failed connection. The client calls all failures of TLS "IO error".
    advice: &'static str,
    uploads: Rc<Window>,
    downloads: Rc<Window>,
    ack_timeout: Rc<Cell<Duration>>,
    has_warned: Cell<bool>,
    pub(crate) sharding: Sharding,
}

/// The number of times that the connection may have lost messages, and its last error.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<(u64, String)>>);

impl Events {
    fn lock(&self) -> MutexGuard<'_, (u64, String)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Nats {
    /// Connects to one of the servers. If none answers, the connection is made later.
    pub(crate) async fn connect(servers: &str, options: &Serve) -> std::result::Result<Self, ConnectError> {
        let servers: Vec<ServerAddr> = (servers.split(',').map(|server| server.trim().parse().ok()))
            .map(|server| server.filter(|server: &ServerAddr| server.clone().into_inner().has_host()))
            .collect::<Option<_>>()
            .ok_or(ConnectError::Address)?;
        let events = Events::default();
        let record = events.clone();
        let mut connect = ConnectOptions::new()
            .name("rejoin")
            // A node knows its own announcements.
            .no_echo()
            // The addresses that servers have among themselves may be out of reach from here.
            .ignore_discovered_servers()
            .retry_on_initial_connect()
            .reconnect_delay_callback(|attempts| Duration::from_millis(20 * attempts.min(10) as u64))
            // A server that hangs is left for another one after three of these.
            .ping_interval(TIMEOUT)
            .connection_timeout(TIMEOUT)
            .subscription_capacity(MAX_WAITING)
            .event_callback(move |event| {
                match event {
                    Event::Connected | Event::SlowConsumer(_) => record.lock().0 += 1,
                    event => record.lock().1 = format!(": {event}"),
                }
                async {}
            });
        let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        connect = match (servers[0].username().map(decoded), servers[0].password().map(decoded)) {
            (Some(user), Some(password)) => connect.user_and_password(user, password),
            (Some(token), None) => connect.token(token),
            _ => connect,
        };
        if let Some(authority) = &options.tls_ca {
            // The authority may be meant for the peers alone. The URL decides whether NATS needs TLS.
            connect = connect.add_root_certificates(authority.clone()).tls_optional();
        }
        let client = connect.connect(&servers).await?;
        let mut context = match &options.nats_domain {
            Some(domain) => jetstream::with_domain(client.clone(), domain),
            None => jetstream::new(client.clone()),
        };
        context.set_timeout(MAX_TIMEOUTS * TIMEOUT);
        let is_tls = servers[0].tls_required();
        let advice =
            if is_tls { ": if it is running, check --tls-ca and the name in its certificate" } else { "" };
        let [uploads, downloads] = [(); 2].map(|()| Window::new(MAX_TRANSFERS).into());
        let (ack_timeout, sharding) = (Rc::new(FIRST_ACK_TIMEOUT.into()), Sharding::IN_ENGINE);
        Ok(Nats {
            client,
            context,
            events,
            advice,
            uploads,
            downloads,
            ack_timeout,
            has_warned: false.into(),
            sharding,
        })
    }

    /// Returns the number of shards of the store in JetStream, if there is one.
    pub(crate) async fn stored_sharding(&self) -> Option<Sharding> {
        sharding_of(&self.find(0).await.ok()??)
    }

    async fn find(&self, number: usize) -> Result<Option<stream::Stream>> {
        match timely(
            &self.client,
            self.context.stream_by_subject(format!("rejoin.shards.{}.>", label(number))),
        )
        .await?
        {
            Ok(name) => Ok(Some(timely(&self.client, self.context.get_stream(name)).await?.map_err(failed)?)),
            Err(error) if error.kind() == GetStreamByNameErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }

    fn description(&self, number: usize) -> String {
        let contents = if number == DOCUMENTS { label(number) } else { format!("{} shards", self.sharding) };
        contents + FORMAT
    }

    async fn create(&self, number: usize) -> Result {
        let (description, number) = (self.description(number), label(number));
        let config = Config {
            // Rule 11: under the name of a deleted stream, JetStream 2.9 may never elect a leader.
            name: format!("rejoin-{}-{number}", clock()),
            description: Some(description),
            subjects: vec![format!("rejoin.shards.{number}.>")],
            // Parts have longer subjects, and are left out.
            republish: Some(Republish {
                source: format!("rejoin.shards.{number}.*.*"),
                destination: format!("rejoin.stored.{number}.$1.$2"),
                headers_only: false,
            }),
            num_replicas: 3,
            // A full disk must not remove what no snapshot covers.
            discard: DiscardPolicy::New,
            allow_direct: true,
            ..Config::default()
        };
        let is_alone = |kind| matches!(kind, CreateStreamErrorKind::JetStream(error) if error.error_code() == ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED);
        let mut created = timely(&self.client, self.context.create_stream(config.clone())).await?;
        if created.as_ref().is_err_and(|error| is_alone(error.kind())) {
            created = timely(&self.client, self.context.create_stream(Config { num_replicas: 1, ..config }))
                .await?;
        }
        created.map(drop).map_err(failed)
    }

    async fn find_or_create(&self, number: usize) -> Result<stream::Stream> {
        if let Some(stream) = self.find(number).await? {
            return Ok(stream);
        }
        // This fails if another node is faster.
        let created = self.create(number).await;
        self.find(number).await?.ok_or_else(|| created.err().unwrap_or(StreamError::Gone))
    }

    /// Returns a stream if it has the shards of this node. Keys would be in the wrong ones otherwise.
    async fn checked(&self, number: usize) -> Result<stream::Stream> {
        let stream =
            self.find_or_create(number).await.map_err(|problem| match self.client.connection_state() {
                State::Connected => StreamError::Unanswered(problem.into()),
                _ => StreamError::Disconnected { event: self.events.lock().1.clone(), advice: self.advice },
            })?;
        // Only the first snapshot of a large shard would fail, long after the start.
        if self.client.max_payload() < MAX_MESSAGE_BYTES + HEADERS {
            return Err(StreamError::SmallPayload);
        }
        let (name, ours) = (&stream.cached_info().config.name, self.sharding);
        match sharding_of(&stream) {
            _ if stream.cached_info().config.description == Some(self.description(number)) => Ok(stream),
            // After a loss of all streams, a new node may have been first, and this one has the data.
            Some(theirs) => Err(StreamError::OtherSharding { stream: name.clone(), theirs, ours }),
            None => Err(StreamError::Foreign(name.clone())),
        }
    }
}

impl JetStream for Nats {
    type Stream = Log;

    async fn stream(&self, number: usize) -> Result<Log> {
        // A node with too many shards would otherwise create streams that no other node reads.
        if number > 0 && number != DOCUMENTS {
            self.checked(0).await?;
        }
        let stream = self.checked(number).await?;
        let version = self.client.server_info().version;
        let is_old = version.split(['.', '-']).map_while(|number| number.parse::<u32>().ok()).lt([2, 9, 21]);
        if is_old && !self.has_warned.replace(true) {
            warn!(%version, "upgrade NATS: before 2.9.21 it miscounts purged messages, and refuses writes as if it were full");
        }
        Ok(Log {
            client: self.client.clone(),
            context: self.context.clone(),
            events: self.events.clone(),
            stream: stream.into(),
            number,
            document: None,
            uploads: self.uploads.clone(),
            downloads: self.downloads.clone(),
            reads: Window::new(1).into(),
            unacknowledged_since: Rc::default(),
            ack_timeout: self.ack_timeout.clone(),
        })
    }

    async fn announce(&self, bytes: Vec<u8>) {
        // The client would keep them, and send them long after their time.
        if self.client.connection_state() == State::Connected {
            _ = timely(&self.client, self.client.publish(ANNOUNCEMENTS, bytes.into())).await;
        }
    }

    async fn announcements(&self) -> LocalBoxStream<'static, Vec<u8>> {
        iter(self.client.subscribe(ANNOUNCEMENTS).await)
            .flatten()
            .map(|message| message.payload.into())
            .boxed_local()
    }
}

/// A stream of JetStream, or the subjects of one document in it.
#[derive(Clone)]
pub(crate) struct Log {
    client: Client,
    context: Context,
    events: Events,
    stream: Rc<stream::Stream>,
    number: usize,
    /// The token that stands for the document in subjects, instead of the number of a shard.
    document: Option<String>,
    uploads: Rc<Window>,
    /// For parts, which any server may answer. One that hangs must not hold up the other requests.
    downloads: Rc<Window>,
    /// For the deltas that are read from the leader of this stream.
    reads: Rc<Window>,
    /// The first timeout of a message since the last acknowledgement. A failed probe replaces the whole `Log`.
    unacknowledged_since: Rc<Cell<Option<Instant>>>,
    ack_timeout: Rc<Cell<Duration>>,
}

impl Log {
    /// Returns the beginning of the subjects of a shard.
    fn prefix(&self, kind: &str, shard: usize) -> String {
        let name = match &self.document {
            Some(token) => token.clone(),
            None if shard == CLUSTER => "cluster".into(),
            None => shard.to_string(),
        };
        format!("rejoin.{kind}.{}.{name}", label(self.number))
    }

    fn subject(&self, shard: usize, subject: Subject) -> String {
        match subject {
            Subject::Delta => self.prefix("shards", shard) + ".delta",
            Subject::Pointer => self.prefix("shards", shard) + ".pointer",
            Subject::Part { snapshot, number } => {
                self.parts(shard, snapshot).replace('*', &number.to_string())
            }
        }
    }

    fn parts(&self, shard: usize, snapshot: u128) -> String {
        format!("{}.part.{snapshot:x}.*", self.prefix("shards", shard))
    }

    /// Returns the subjects that match a filter, and have a message.
    async fn subjects(&self, filter: String) -> Result<Vec<String>> {
        let pages = timely(&self.client, self.stream.info_with_subjects(filter)).await?.map_err(failed)?;
        timely(&self.client, pages.map_ok(|(subject, _)| subject).try_collect()).await?.map_err(failed)
    }

    /// Asks the leader for the last message of a subject.
    async fn last(&self, subject: &str) -> Result<Option<Message>> {
        self.get(json!({ "last_by_subj": subject })).await
    }

    async fn get_delta(&self, request: Value) -> Result<Option<Message>> {
        let _room = self.reads.reserve_estimate().await;
        let delta = self.get(request).await?;
        self.reads.observe(delta.as_ref().map_or(0, |delta| delta.payload.len()));
        Ok(delta)
    }

    async fn get(&self, request: Value) -> Result<Option<Message>> {
        let Some(RawMessage { sequence, time, payload, .. }) = self.get_raw(request).await? else {
            return Ok(None);
        };
        let payload = STANDARD.decode(payload).map_err(failed)?;
        Ok(Some(Message { sequence, time: millis(time.unix_timestamp_nanos()), payload }))
    }

    /// Asks the leader for a message. The methods of the client fail if its headers are malformed, so a
    /// single such message would make a shard unreadable.
    async fn get_raw(&self, request: Value) -> Result<Option<RawMessage>> {
        #[derive(Deserialize)]
        struct Found {
            message: RawMessage,
        }

        let subject = format!("STREAM.MSG.GET.{}", self.stream.cached_info().config.name);
        match timely(&self.client, self.context.request(subject, &request)).await?.map_err(failed)? {
            Response::Ok(Found { message }) => Ok(Some(message)),
            Response::Err { error } if error.error_code() == ErrorCode::NO_MESSAGE_FOUND => Ok(None),
            Response::Err { error } => Err(failed(error)),
        }
    }

    /// Publishes a message. Returns its sequence number, or the stream's refusal.
    async fn publish(
        &self,
        subject: String,
        message: PublishMessage,
    ) -> Result<std::result::Result<u64, PublishError>> {
        // A newer stream has the same subjects, and lacks the events that this node has left out.
        let message = message.expected_stream(&self.stream.cached_info().config.name);
        let sequence = async { Ok(self.context.send_publish(subject, message).await?.await?.sequence) };
        let answer = timely(&self.client, sequence).await;
        let since = self.unacknowledged_since.take().unwrap_or_else(Instant::now);
        if answer.is_err() && since.elapsed() < self.ack_timeout.get() {
            self.unacknowledged_since.set(Some(since));
        } else if answer.is_err() {
            // The other servers may have lost this client's inbox when it reconnected (nats-server issue 8233).
            // Replies of the API take another route, so no probe notices that.
            tracing::warn!("NATS answers requests, but acknowledges no message: reconnecting");
            self.ack_timeout.update(|timeout| MAX_ACK_TIMEOUT.min(2 * timeout));
            _ = timely(&self.client, self.client.force_reconnect()).await;
        }
        answer
    }
}

impl Stream for Log {
    async fn info(&self) -> Result<Info> {
        let info = timely(&self.client, self.stream.get_info()).await?.map_err(failed)?;
        // Without a leader, another server may answer.
        let leader = info.cluster.map(|cluster| cluster.leader.ok_or(StreamError::NoLeader)).transpose()?;
        let term = format!("{} {} {leader:?}", self.events.lock().0, info.created);
        Ok(Info {
            term,
            last: info.state.last_sequence,
            time: millis(info.state.last_timestamp.unix_timestamp_nanos()),
        })
    }

    async fn subscribe(&self, shard: usize) -> Result<LocalBoxStream<'static, Delivery>> {
        let messages = timely(&self.client, self.client.subscribe(self.prefix("stored", shard) + ".*"))
            .await?
            .map_err(failed)?;
        let delivered = async |message: async_nats::Message| {
            let number = |name| message.headers.as_ref()?.get(name)?.as_str().parse().ok();
            let (previous, sequence) = (number(header::NATS_LAST_SEQUENCE)?, number(header::NATS_SEQUENCE)?);
            match message.subject.rsplit('.').next()? {
                "delta" => Some(Delivery::Delta { previous, sequence, payload: message.payload.into() }),
                "pointer" => Some(Delivery::Pointer { sequence }),
                _ => None,
            }
        };
        Ok(messages.filter_map(delivered).boxed_local())
    }

    async fn pointer(&self, shard: usize) -> Result<Option<Message>> {
        self.last(&self.subject(shard, Subject::Pointer)).await
    }

    async fn pointer_after(&self, shard: usize, after: u64) -> Result<Option<Message>> {
        self.get(json!({ "next_by_subj": self.subject(shard, Subject::Pointer), "seq": after + 1 })).await
    }

    fn deltas(&self, shard: usize, after: u64, pace: Pace) -> LocalBoxStream<'_, Result<Vec<Message>>> {
        let subject = self.subject(shard, Subject::Delta);
        let batches = async move {
            let last = self.get_delta(json!({ "last_by_subj": subject })).await?;
            let first_after = async move |after: u64| {
                self.get_delta(json!({ "next_by_subj": subject, "seq": after + 1 })).await
            };
            Ok(tail::read(after, last.map_or(0, |message| message.sequence), pace, first_after))
        };
        batches.try_flatten_stream().boxed_local()
    }

    async fn append(&self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64> {
        // A small write does not wait for the snapshots of other shards.
        let _room =
            if payload.len() > MAX_INLINE_BYTES { self.uploads.reserve(payload.len()).await } else { None };
        let message = PublishMessage::build().payload(payload.into());
        self.publish(self.subject(shard, subject), message).await?.map_err(failed)
    }

    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool> {
        let message = PublishMessage::build().payload(payload.into()).expected_last_subject_sequence(last);
        match self.publish(self.subject(shard, Subject::Pointer), message).await? {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => Ok(false),
            Err(error) => Err(failed(error)),
        }
    }

    async fn part(&self, shard: usize, snapshot: u128, number: u32) -> Result<Option<Vec<u8>>> {
        let subject = self.subject(shard, Subject::Part { snapshot, number });
        let _room = self.downloads.reserve(MAX_MESSAGE_BYTES).await;
        // A part never changes, so any server may answer, and does so without base64. Only the
        // leader knows that a part is missing.
        match timely(&self.client, self.stream.direct_get_last_for_subject(&subject)).await {
            Ok(Ok(message)) => Ok(Some(message.payload.into())),
            _ => Ok(self.last(&subject).await?.map(|message| message.payload)),
        }
    }

    async fn count_parts(&self, shard: usize, snapshot: u128) -> Result<usize> {
        Ok(self.subjects(self.parts(shard, snapshot)).await?.len())
    }

    async fn remove_parts(&self, shard: usize, snapshot: u128) -> Result {
        timely(&self.client, self.stream.purge().filter(self.parts(shard, snapshot)))
            .await?
            .map(drop)
            .map_err(failed)
    }

    async fn snapshots(&self, shard: usize) -> Result<BTreeSet<u128>> {
        // A search for the next message with a wildcard would read the whole stream from the disk.
        let parts = self.subjects(self.prefix("shards", shard) + ".part.*.*").await?;
        Ok(parts.iter().filter_map(|part| u128::from_str_radix(part.rsplit('.').nth(1)?, 16).ok()).collect())
    }

    async fn last_part_time(&self, shard: usize, snapshot: u128) -> Result<Option<u64>> {
        let _room = self.downloads.reserve(MAX_MESSAGE_BYTES).await;
        Ok(self.last(&self.parts(shard, snapshot)).await?.map(|part| part.time))
    }

    async fn purge(&self, shard: usize, last: u64) -> Result {
        // A purge visits all subjects of the stream, which are many if it has documents.
        if self.document.is_some() && !self.has_message_up_to(last).await? {
            return Ok(());
        }
        // JetStream takes the first message that stays.
        let purge = self.stream.purge().filter(self.prefix("shards", shard) + ".>").sequence(last + 1);
        timely(&self.client, purge).await?.map(drop).map_err(failed)
    }
}

/// Returns the token that stands for a stream in its name and subjects.
fn label(number: usize) -> String {
    if number == DOCUMENTS { "documents".into() } else { number.to_string() }
}

/// Waits for a request. The timeout of the client does not include the wait for room in its queue.
///
/// No window holds back the messages of subscriptions, and the reply may be behind them. So the timeout begins
/// anew while large ones arrive. Small ones do not count: they also flow while the leader of a stream hangs.
async fn timely<F: IntoFuture>(client: &Client, request: F) -> Result<F::Output> {
    let (mut request, statistics) = (pin!(request.into_future()), client.statistics());
    let received = || (statistics.in_bytes.load(Relaxed), statistics.in_messages.load(Relaxed));
    for _ in 0..MAX_TIMEOUTS {
        let before = received();
        if let Ok(reply) = timeout(TIMEOUT, &mut request).await {
            return Ok(reply);
        }
        let (bytes, messages) = (received().0 - before.0, received().1 - before.1);
        if bytes < (MAX_MESSAGE_BYTES as u64).max(messages * MAX_INLINE_BYTES as u64) {
            break;
        }
    }
    Err(StreamError::Timeout(TIMEOUT))
}

fn failed(error: impl std::error::Error + Send + Sync + 'static) -> StreamError {
    StreamError::Client(Cause::new(error))
}

fn millis(nanos: i128) -> u64 {
    (nanos / 1_000_000).try_into().unwrap_or(0)
}

fn sharding_of(stream: &stream::Stream) -> Option<Sharding> {
    stream
        .cached_info()
        .config
        .description
        .as_ref()?
        .strip_suffix(FORMAT)?
        .strip_suffix(" shards")?
        .parse()
        .ok()
}
