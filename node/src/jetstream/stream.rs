//! The operations that shards need of JetStream, and the pointer to a snapshot.
//!
//! ```text
//! subjects of a shard    delta      the events that a node has published together
//!                        pointer    describes a snapshot, and contains it if it is small
//!                        part       the parts of a large snapshot
//!
//! sequence number        1       2       3      4      5         6       7
//!                        delta   delta   part   part   pointer   delta   delta
//!                        <----------->   <------------------->   <----------->
//!                        covers = 2      the snapshot            the tail
//! ```
//!
//! All subjects of a shard are in one stream, so that they go back together when servers lose their
//! latest writes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::stream::LocalBoxStream;
use rejoin::codec::Codec;
use rejoin::{ReplicaId, Version};

use crate::error::{Cause, Error};
use crate::keyspace::entry::Blob;
use crate::keyspace::sharding::{CLUSTER, Sharding};

/// The largest message, in bytes. JetStream accepts a megabyte by default, with headers.
pub(crate) const MAX_MESSAGE_BYTES: usize = 512 << 10;
/// The bytes of a snapshot in one part, and those of the checksum after them.
pub(crate) const PART_BYTES: usize = MAX_MESSAGE_BYTES - CHECKSUM_BYTES;
pub(crate) const CHECKSUM_BYTES: usize = 8;
/// The largest snapshot that a pointer contains. Each audit and each quorum reads the pointer.
pub(crate) const MAX_INLINE_BYTES: usize = 16 << 10;
/// The bytes of a snapshot or of a tail that are in memory at a time. The next ones are read once these are used.
pub(crate) const MAX_BUFFERED_BYTES: usize = if cfg!(test) { 1 << 20 } else { 16 << 20 };
/// The maximum number of shards in one stream. A stream has one leader, and must fit on the disk of
/// one server.
pub(crate) const SHARDS_IN_STREAM: usize = 256;
/// The number of a document's shard in the [`Stream`] of that document. No shard of keys has it.
pub(crate) const ONLY: usize = usize::MAX;

pub(crate) type Result<T = ()> = std::result::Result<T, StreamError>;

/// The reason why a stream cannot be used. The sync tasks handle all of them alike: they audit again.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum StreamError {
    #[error(transparent)]
    Client(Cause),
    #[error("no answer within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("JetStream does not answer: {0}")]
    Unanswered(Box<StreamError>),
    #[error("no connection with NATS{event}{advice}")]
    Disconnected { event: String, advice: &'static str },
    #[error("the connection has ended")]
    Unsubscribed,
    #[error("the max_payload of NATS is too small: leave it at 1MB")]
    SmallPayload,
    #[error(
        "the store has {theirs} shards, and this node has {ours}: start it with --shards {theirs} and another \
         directory, or delete the stream {stream} if that was created by mistake"
    )]
    OtherSharding { stream: String, theirs: Sharding, ours: Sharding },
    #[error("the stream {0} belongs to another program, or to a version of rejoin with another format")]
    Foreign(String),
    #[error("the stream is gone")]
    Gone,
    #[error("the stream has no leader")]
    NoLeader,
    #[error("the stream has gone back to an earlier state")]
    Rewound,
    #[error("a snapshot was written among the fragments of a delta")]
    VoidDelta,
    #[error("the engine has lost a write that later ones depend on: start the nodes that may have it")]
    Gap,
    #[error("the work on a snapshot was given up")]
    Interrupted,
    #[error(
        "the snapshot of {} is damaged (message {sequence}): start a node that has a full copy", describe(*.shard)
    )]
    DamagedSnapshot { shard: usize, sequence: u64 },
    #[error("the stream does not keep the snapshot of {}", describe(*.0))]
    LostSnapshot(usize),
    #[error("the hub: {0}")]
    Hub(Cause),
    #[error("the shard is closed")]
    ShardClosed,
    #[error("the disk of this node fails: {0}")]
    DiskFailed(Cause),
    #[error(transparent)]
    Node(#[from] Error),
}

pub(super) fn describe(shard: usize) -> String {
    match shard {
        ONLY => "the document".into(),
        CLUSTER => "the shard `cluster`".into(),
        _ => format!("shard {shard}"),
    }
}

/// Returns the number of the stream that has a shard.
pub(crate) fn stream_of(shard: usize) -> usize {
    if shard == CLUSTER { 0 } else { shard / SHARDS_IN_STREAM }
}

/// A connection with JetStream. No operation waits forever: it fails after a timeout.
pub(crate) trait JetStream: 'static {
    type Stream: Stream;

    /// Returns a stream by its number, and creates it if there is none.
    async fn stream(&self, number: usize) -> Result<Self::Stream>;

    /// Sends bytes to the other nodes, without any guarantee.
    async fn announce(&self, bytes: Vec<u8>);

    /// Returns the announcements of other nodes.
    async fn announcements(&self) -> LocalBoxStream<'static, Vec<u8>>;
}

/// A log with the messages of some shards. Once it is deleted, its operations fail.
pub(crate) trait Stream: 'static {
    async fn info(&self) -> Result<Info>;

    /// Returns the deltas and pointers of a shard as they are stored. Any of them may be lost.
    async fn subscribe(&self, shard: usize) -> Result<LocalBoxStream<'static, Delivery>>;

    /// Returns the latest pointer of a shard, as the leader has it (rule 4).
    async fn pointer(&self, shard: usize) -> Result<Option<Message>>;

    /// Returns the first pointer of a shard after a sequence number.
    async fn pointer_after(&self, shard: usize, after: u64) -> Result<Option<Message>>;

    /// Returns the deltas of a shard after a sequence number, up to the last one that the leader
    /// has, in one or more batches of up to about [`MAX_BUFFERED_BYTES`]. Deltas that were removed are skipped without notice.
    fn deltas(&self, shard: usize, after: u64, pace: Pace) -> LocalBoxStream<'_, Result<Vec<Message>>>;

    /// Appends a message, and returns its sequence number once a majority of the servers has it.
    async fn append(&self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64>;

    /// Appends a pointer if the latest one has the sequence number `last`, which is 0 for none.
    /// Returns false if it has another one.
    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool>;

    async fn part(&self, shard: usize, snapshot: u128, number: u32) -> Result<Option<Vec<u8>>>;

    async fn count_parts(&self, shard: usize, snapshot: u128) -> Result<usize>;

    async fn remove_parts(&self, shard: usize, snapshot: u128) -> Result;

    /// Returns the snapshots that have parts, also those that no pointer names.
    async fn snapshots(&self, shard: usize) -> Result<BTreeSet<u128>>;

    /// Returns the time of the last part of a snapshot.
    async fn last_part_time(&self, shard: usize, snapshot: u128) -> Result<Option<u64>>;

    /// Removes all messages of a shard up to a sequence number.
    async fn purge(&self, shard: usize, last: u64) -> Result;
}

/// The pace of work that takes many requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    /// Clients or writes wait for it.
    Quick,
    /// In small steps, so that the servers store new deltas between them.
    Gentle,
}

/// The state of a stream.
#[derive(Clone)]
pub(crate) struct Info {
    /// A text that changes whenever messages may have been lost: with the connection, the leader,
    /// and the time of the stream's creation.
    pub(crate) term: String,
    /// The sequence number of the last message, and its time.
    pub(crate) last: u64,
    pub(crate) time: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Delta,
    Pointer,
    Part { snapshot: u128, number: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) sequence: u64,
    /// The time by the clock of JetStream, in milliseconds since the Unix epoch.
    pub(crate) time: u64,
    pub(crate) payload: Vec<u8>,
}

/// Returns the name of a new snapshot: the sequence number of the pointer that it replaces, 32 bits of its writer,
/// and 32 random ones. So a list of subjects tells which parts no pointer names.
pub(crate) fn new_snapshot_id(latest: u64, writer: ReplicaId) -> u128 {
    u128::from(latest) << 64 | u128::from(writer.as_u128() as u32) << 32 | u128::from(fastrand::u32(..))
}

pub(crate) fn replaced_pointer(snapshot: u128) -> u64 {
    (snapshot >> 64) as u64
}

pub(crate) fn is_written_by(snapshot: u128, writer: ReplicaId) -> bool {
    (snapshot >> 32) as u32 == writer.as_u128() as u32
}

/// A message that a subscriber receives.
#[derive(Clone)]
pub(crate) enum Delivery {
    /// A delta, with the sequence number of the shard's delta before it.
    Delta {
        previous: u64,
        sequence: u64,
        payload: Vec<u8>,
    },
    Pointer {
        sequence: u64,
    },
}

/// The description of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pointer {
    /// The sequence number up to which the snapshot replaces all messages of the shard.
    pub(crate) covers: u64,
    pub(crate) version: Version,
    /// The number that names the parts.
    pub(crate) snapshot: u128,
    /// The size of the snapshot, in bytes.
    pub(crate) size: u64,
    /// The snapshot, if it has no parts.
    pub(crate) inline: Vec<u8>,
    /// The times of earlier pointers, each with the sequence number that it covers. Their messages
    /// are still to be purged.
    pub(crate) earlier: Vec<(u64, u64)>,
}

impl Pointer {
    /// Returns the number of parts.
    pub(crate) fn parts(&self) -> u32 {
        if self.inline.is_empty() { self.size.div_ceil(PART_BYTES as u64) as u32 } else { 0 }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        (self.covers, self.version, self.snapshot, self.size, Blob::from(self.inline), self.earlier).encode()
    }

    /// Decodes a pointer, and adds it to its own list of earlier ones: only the message has its time.
    pub(crate) fn decode(message: &Message) -> Option<Self> {
        let (covers, version, snapshot, size, inline, earlier): (_, _, _, _, Blob, _) =
            Codec::decode(&message.payload).ok()?;
        let mut pointer = Pointer { covers, version, snapshot, size, inline: inline.to_vec(), earlier };
        pointer.earlier.push((message.time, covers));
        // The stream may have gone back while the pointer was on its way. Its numbers would then
        // hide deltas that its writer has never read.
        pointer
            .earlier
            .iter()
            .all(|(_, last)| *last <= covers && covers < message.sequence)
            .then_some(pointer)
    }
}
