//! The requests that nodes send to the leader of the [strong keyspace](super::strong), and the entries of its log.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::wire::Message;
use crate::keyspace::entry::Blob;
use crate::keyspace::events::Notification;

/// The maximum size of the effects and the answers in an entry. A request that exceeds it is not done.
pub(crate) const MAX_ENTRY_BYTES: u64 = 64 << 20;

/// A random number for each start of a node, and a counter.
pub(crate) type RequestId = (u64, u64);

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(super) id: RequestId,
    /// `None` for a read.
    pub(super) write: Option<Write>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) protocol: Protocol,
    /// The operation, as its protocol has encoded it.
    pub(crate) content: Blob,
    pub(crate) watch: Option<Watch>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Protocol {
    Redis,
    Http,
    /// The write is a report of the sender's [subscribers](crate::cluster::subscribers).
    Subscribers,
}

/// The condition that no entry after this one has changed some keys, and that each still exists or does not.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Watch {
    pub(super) epoch: u64,
    pub(super) number: u64,
    pub(super) keys: Vec<(Blob, bool)>,
}

/// Requests for the leader of an epoch.
pub(crate) struct Batch {
    pub(crate) epoch: u64,
    pub(crate) leader: u64,
    pub(crate) requests: Vec<Request>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// The node may read its own keys.
    Read,
    /// The answer of a write, as its protocol has encoded it.
    Done(Blob),
    /// Nothing was done, since a watched key may have changed. The node knows now whether it has.
    Stale,
    /// Nothing was done, since the delta or the answer would not fit in an entry.
    TooLarge,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Record {
    Begin { leader: u64 },
    Turn(Turn),
}

/// The effects of the requests that the leader has executed together.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Turn {
    pub(super) epoch: u64,
    pub(super) number: u64,
    pub(super) now: u64,
    pub(super) lag: i64,
    /// Empty if nothing was written.
    pub(super) delta: Blob,
    pub(super) answers: Vec<(RequestId, Answer)>,
    pub(super) messages: Vec<Message>,
    /// Those of all classes, since each node has its own setting.
    pub(super) notifications: Vec<Notification>,
    /// The reports of subscribers.
    pub(super) reports: Vec<Blob>,
}

/// The state of the log that a snapshot has beside the keys.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(super) epoch: u64,
    pub(super) leader: u64,
    /// The number of the last turn.
    pub(super) number: u64,
    /// The time of the keys. It runs on the monotonic clocks of the leaders, and stands still between them.
    pub(super) now: u64,
    /// The milliseconds by which that is behind the system clock of the leader.
    pub(super) lag: i64,
}

impl Head {
    /// Returns the head of a new group, whose time begins at `now`.
    pub(crate) fn at(now: u64) -> Self {
        Head { now, ..Head::default() }
    }

    pub(crate) fn now(self) -> u64 {
        self.now
    }
}

impl Request {
    /// Returns its approximate size, in bytes.
    pub(crate) fn size(&self) -> usize {
        let keys = self.write.iter().flat_map(|write| &write.watch).flat_map(|watch| &watch.keys);
        let watched: usize = keys.map(|(key, _)| size_of::<Blob>() + key.len()).sum();
        size_of::<Self>() + watched + self.write.as_ref().map_or(0, |write| write.content.len())
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("all sequences have known lengths")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, &'static str> {
    postcard::from_bytes(bytes).map_err(|_| "the bytes are damaged, or those of another version")
}
