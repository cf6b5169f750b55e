//! The stream of the documents. Each document is a shard, with its name in base64url as the number.
//!
//! ```text
//! rejoin.shards.documents.bGlzdHMvYQ.delta, .pointer, .part.9f3a.0     the document `lists/a`
//! rejoin.shards.documents.~deleted.bGlzdHMvYQ                          its mark, once it is deleted
//! rejoin.presence.bGlzdHMvYQ                                           its presence, which is not stored
//! ```

use std::collections::BTreeSet;

use async_nats::connection::State;
use async_nats::header;
use async_nats::jetstream::message::PublishMessage;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::stream::iter;
use futures_util::{Stream, StreamExt};
use rejoin_net::protocol::is_name;
use serde_json::json;
use tokio::time::timeout;

use super::{Log, Nats, TIMEOUT, failed, timely};
use crate::jetstream::stream::{ONLY, Result, StreamError, Subject};

/// The number of the stream.
pub(crate) const DOCUMENTS: usize = usize::MAX;
const DELETED: &str = "~deleted";

/// The news that the stream has a message of a document.
pub(crate) struct Notice {
    pub(crate) name: String,
    pub(crate) kind: Kind,
}

pub(crate) enum Kind {
    Delta,
    Snapshot,
    Deleted,
}

impl Notice {
    /// Returns `None` for the subjects of other programs.
    fn of(subject: &str) -> Option<Self> {
        let mut tokens = subject.split('.').skip(3);
        let (token, kind) = match (tokens.next()?, tokens.next()?) {
            (DELETED, token) => (token, Kind::Deleted),
            (token, "delta") => (token, Kind::Delta),
            (token, _) => (token, Kind::Snapshot),
        };
        Some(Notice { name: name_of(token)?, kind })
    }
}

fn name_of(token: &str) -> Option<String> {
    String::from_utf8(URL_SAFE_NO_PAD.decode(token).ok()?).ok().filter(|name| is_name(name))
}

impl Nats {
    /// Sends the presence in a document to the other nodes, without any guarantee.
    pub(crate) async fn send_presence(&self, name: &str, bytes: Vec<u8>) {
        if self.client.connection_state() == State::Connected {
            let subject = format!("rejoin.presence.{}", URL_SAFE_NO_PAD.encode(name));
            _ = timely(&self.client, self.client.publish(subject, bytes.into())).await;
        }
    }

    /// Returns the presence from other nodes, with the names of its documents.
    pub(crate) async fn presence(&self) -> impl Stream<Item = (String, Vec<u8>)> {
        iter(self.client.subscribe("rejoin.presence.*").await).flatten().filter_map(async |message| {
            Some((name_of(message.subject.rsplit('.').next()?)?, message.payload.into()))
        })
    }
}

/// # The whole stream
impl Log {
    pub(crate) fn document(&self, name: &str) -> Log {
        Log { document: Some(URL_SAFE_NO_PAD.encode(name)), ..self.clone() }
    }

    /// Returns the names of all documents, also of deleted ones.
    pub(crate) async fn names(&self) -> Result<BTreeSet<String>> {
        // The servers sort all subjects for each page of 100,000.
        let (list_timeout, mut context, mut names) = (10 * TIMEOUT, self.context.clone(), BTreeSet::new());
        context.set_timeout(list_timeout);
        let read = async {
            let stream = context.get_stream_no_info(&self.stream.cached_info().config.name).await;
            let subjects = stream.map_err(failed)?.info_with_subjects("rejoin.shards.documents.*.*").await;
            let mut subjects = subjects.map_err(failed)?;
            while let Some(subject) = subjects.next().await {
                names.extend(Notice::of(&subject.map_err(failed)?.0).map(|notice| notice.name));
            }
            Ok(names)
        };
        // A server that hangs is noticed by the breaker.
        timeout(10 * list_timeout, read).await.map_err(|_| StreamError::Timeout(10 * list_timeout))?
    }

    /// Returns the sequence numbers of messages as they are stored, except for parts. Any may be lost.
    pub(crate) async fn notices(&self) -> Result<impl Stream<Item = (u64, Notice)> + use<>> {
        let messages = timely(&self.client, self.client.subscribe("rejoin.stored.documents.*.*"))
            .await?
            .map_err(failed)?;
        Ok(messages.filter_map(async |message| {
            let sequence = message.headers?.get(header::NATS_SEQUENCE)?.as_str().parse().ok()?;
            Some((sequence, Notice::of(&message.subject)?))
        }))
    }

    /// Returns the first message after a sequence number.
    pub(crate) async fn notice_after(&self, after: u64) -> Result<Option<(u64, Option<Notice>)>> {
        let message = self.get_raw(json!({ "next_by_subj": ">", "seq": after + 1 })).await?;
        Ok(message.map(|message| (message.sequence, Notice::of(&message.subject))))
    }
}

/// # One document
impl Log {
    /// Returns the sequence number of the last delta, or 0.
    pub(crate) async fn last_delta(&self) -> Result<u64> {
        Ok(self.last(&self.subject(ONLY, Subject::Delta)).await?.map_or(0, |message| message.sequence))
    }

    pub(crate) async fn is_deleted(&self) -> Result<bool> {
        Ok(self.last(&self.mark()).await?.is_some())
    }

    pub(crate) async fn mark_deleted(&self) -> Result {
        self.publish(self.mark(), PublishMessage::build()).await?.map(drop).map_err(failed)
    }

    /// Returns the subject of the mark. A purge of the document does not match it.
    fn mark(&self) -> String {
        format!("rejoin.shards.documents.{DELETED}.{}", self.document.as_deref().unwrap_or_default())
    }

    /// Returns true if a delta or a pointer has at most this sequence number. Parts come before a pointer.
    pub(super) async fn has_message_up_to(&self, last: u64) -> Result<bool> {
        for subject in [Subject::Delta, Subject::Pointer] {
            let request = json!({ "next_by_subj": self.subject(ONLY, subject), "seq": 1 });
            if self.get_raw(request).await?.is_some_and(|first| first.sequence <= last) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
