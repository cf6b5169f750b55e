//! Shards in NATS JetStream.
//!
//! ```text
//! stream     rejoin-1766450000123     its name has the time when it was created
//! subjects   rejoin.shards.7.delta    rejoin.shards.7.pointer    rejoin.shards.7.part.of
//!            rejoin.news              announcements, which are not stored
//! ```
//!
//! JetStream refuses a second stream with the same subjects, so there is one at any time, whatever
//! nodes create at the same moment.

use std::time::Duration;

use async_nats::jetstream::consumer::DeliverPolicy;
use async_nats::jetstream::consumer::pull::{Ordered, OrderedConfig};
use async_nats::jetstream::context::{
    CreateStreamErrorKind, GetStreamByNameErrorKind, PublishError, PublishErrorKind,
};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{
    self, Config, DiscardPolicy, LastRawMessageErrorKind, RawMessageErrorKind,
};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{Client, ConnectOptions};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;

use super::stream::{Engine, Error, Message, Stream, Subject, Tail};
use crate::serve::value::clock;

/// The subjects of all shards.
const SHARDS: &str = "rejoin.shards.>";
const NEWS: &str = "rejoin.news";
/// The beginning of the name of each stream.
const NAME: &str = "rejoin-";
/// The time after which a request to JetStream has failed.
const PATIENCE: Duration = Duration::from_secs(2);
/// The most messages that a task takes in at once.
const MOST: usize = 256;

fn failed(error: impl std::fmt::Display) -> Error {
    Error::Other(error.to_string())
}

fn subject(shard: usize, subject: Subject) -> String {
    let last = match subject {
        Subject::Delta => "delta",
        Subject::Pointer => "pointer",
        // The subject has one word more than the others, so that `*` does not match it.
        Subject::Part => "part.of",
    };
    format!("rejoin.shards.{shard}.{last}")
}

/// A connection with NATS.
#[derive(Clone, Debug)]
pub(in crate::serve) struct Nats {
    client: Client,
    context: Context,
}

/// Connects to NATS. If no server answers, the connection is made later.
pub(in crate::serve) async fn connect(servers: &[String]) -> Result<Nats, String> {
    // A node knows its own announcements.
    let options = ConnectOptions::new().name("rejoin").no_echo().retry_on_initial_connect();
    let client = options.request_timeout(Some(PATIENCE)).connect(servers).await;
    let client = client.map_err(|error| format!("--nats {}: {error}", servers.join(",")))?;
    let mut context = jetstream::new(client.clone());
    context.set_timeout(PATIENCE);
    Ok(Nats { client, context })
}

impl Engine for Nats {
    type Stream = Log;

    async fn stream(&self) -> Result<Log, Error> {
        loop {
            match self.context.stream_by_subject(SHARDS).await {
                Ok(name) => {
                    let stream = self.context.get_stream_no_info(&name).await.map_err(failed)?;
                    return Ok(Log { context: self.context.clone(), stream, name });
                }
                Err(error) if error.kind() == GetStreamByNameErrorKind::NotFound => self.create().await?,
                Err(error) => return Err(failed(error)),
            }
        }
    }

    async fn announce(&self, bytes: Vec<u8>) -> Result<(), Error> {
        self.client.publish(NEWS, bytes.into()).await.map_err(failed)
    }

    async fn listen(&self, announcements: mpsc::Sender<Vec<u8>>) -> Error {
        let mut subscriber = match self.client.subscribe(NEWS).await {
            Ok(subscriber) => subscriber,
            Err(error) => return failed(error),
        };
        while let Some(message) = subscriber.next().await {
            if announcements.send(message.payload.into()).await.is_err() {
                break;
            }
        }
        failed("the connection has ended")
    }
}

impl Nats {
    async fn create(&self) -> Result<(), Error> {
        let mut config = Config {
            name: format!("{NAME}{}", clock()),
            subjects: vec![SHARDS.into()],
            num_replicas: 3,
            // A full disk must not remove what no snapshot covers.
            discard: DiscardPolicy::New,
            allow_rollup: true,
            allow_direct: true,
            ..Config::default()
        };
        loop {
            let Err(error) = self.context.create_stream(config.clone()).await else { return Ok(()) };
            match error.kind() {
                // A single server has no others for copies.
                CreateStreamErrorKind::JetStream(error)
                    if error.error_code() == ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED =>
                {
                    config.num_replicas = 1;
                }
                // Another node has created a stream in the meantime.
                CreateStreamErrorKind::JetStream(error)
                    if error.error_code() == ErrorCode::STREAM_SUBJECT_OVERLAP =>
                {
                    return Ok(());
                }
                _ => return Err(failed(error)),
            }
        }
    }
}

/// The stream with the shards.
#[derive(Clone, Debug)]
pub(in crate::serve) struct Log {
    context: Context,
    stream: stream::Stream<()>,
    name: String,
}

impl Log {
    /// Appends a message, unless the engine has another stream now, or the subject another last
    /// message than expected.
    async fn append(&self, subject: String, message: PublishMessage) -> Result<u64, PublishError> {
        let message = message.expected_stream(&self.name);
        Ok(self.context.send_publish(subject, message).await?.await?.sequence)
    }
}

impl Stream for Log {
    type Tail = Messages;

    async fn identity(&self) -> Result<(String, u64), Error> {
        let info = self.stream.get_info().await.map_err(failed)?;
        Ok((self.name.clone(), info.state.last_sequence))
    }

    async fn last(&self, shard: usize, kind: Subject) -> Result<Option<(u64, Vec<u8>)>, Error> {
        match self.stream.get_last_raw_message_by_subject(&subject(shard, kind)).await {
            Ok(message) => Ok(Some((message.sequence, message.payload.into()))),
            Err(error) if error.kind() == LastRawMessageErrorKind::NoMessageFound => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }

    async fn follow(&self, shard: usize, from: u64) -> Result<Messages, Error> {
        let config = OrderedConfig {
            filter_subject: format!("rejoin.shards.{shard}.*"),
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence: from },
            ..OrderedConfig::default()
        };
        let consumer = self.stream.create_consumer(config).await.map_err(failed)?;
        Ok(Messages(consumer.messages().await.map_err(failed)?))
    }

    async fn publish(&self, shard: usize, kind: Subject, payload: Vec<u8>) -> Result<u64, Error> {
        let message = PublishMessage::build().payload(payload.into());
        self.append(subject(shard, kind), message).await.map_err(failed)
    }

    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool, Error> {
        let message = PublishMessage::build().payload(payload.into()).expected_last_subject_sequence(last);
        // This header removes the earlier messages of the subject.
        let replaced =
            self.append(subject(shard, Subject::Pointer), message.header("Nats-Rollup", "sub")).await;
        match replaced {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => Ok(false),
            Err(error) => Err(failed(error)),
        }
    }

    async fn part(&self, sequence: u64) -> Result<Vec<u8>, Error> {
        // Any server may answer this, and the payload comes as it is.
        if let Ok(message) = self.stream.direct_get(sequence).await {
            return Ok(message.payload.into());
        }
        // That server may be behind the leader.
        match self.stream.get_raw_message(sequence).await {
            Ok(message) => Ok(message.payload.into()),
            Err(error) if error.kind() == RawMessageErrorKind::NoMessageFound => Err(Error::Gone),
            Err(error) => Err(failed(error)),
        }
    }

    async fn purge(&self, shard: usize, last: u64) -> Result<(), Error> {
        // The given message itself stays.
        let purge = self.stream.purge().filter(format!("rejoin.shards.{shard}.>")).sequence(last + 1);
        purge.await.map(drop).map_err(failed)
    }
}

/// The messages of a shard.
pub(in crate::serve) struct Messages(Ordered);

impl Tail for Messages {
    async fn next(&mut self) -> Result<Vec<Message>, Error> {
        let mut all = Vec::new();
        let mut next = self.0.next().await;
        // The messages that have arrived meanwhile are taken in together.
        while let Some(message) = next {
            let message = message.map_err(failed)?;
            let info = message.info().map_err(failed)?;
            let subject =
                if message.subject.ends_with(".pointer") { Subject::Pointer } else { Subject::Delta };
            let sequence = info.stream_sequence;
            all.push(Message { sequence, subject, payload: message.payload.to_vec() });
            next = if all.len() < MOST { self.0.next().now_or_never().flatten() } else { None };
        }
        if all.is_empty() { Err(failed("the consumer has ended")) } else { Ok(all) }
    }
}
