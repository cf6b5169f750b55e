//! The operations that shards need of an engine, and the pointer to a snapshot.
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

use futures_util::stream::LocalBoxStream;
use rejoin::Version;
use rejoin::codec::Codec;

use crate::keyspace::entry::Blob;
use crate::keyspace::sharding::CLUSTER;

/// The largest message, in bytes. JetStream accepts a megabyte by default, with headers.
pub(super) const MAX_MESSAGE_BYTES: usize = 512 << 10;
/// The largest snapshot that a pointer contains. Each audit and each quorum reads the pointer.
pub(super) const MAX_INLINE_BYTES: usize = 16 << 10;
/// The maximum number of shards in one stream. A stream has one leader, and must fit on the disk of
/// one server.
pub(super) const SHARDS_IN_STREAM: usize = 256;

/// The result of an operation. An error is a text for people: all are handled alike.
pub(super) type Result<T = ()> = std::result::Result<T, String>;

/// Returns the number of the stream that has a shard.
pub(super) fn stream_of(shard: usize) -> usize {
    if shard == CLUSTER { 0 } else { shard / SHARDS_IN_STREAM }
}

/// A connection with an engine. No operation waits forever: it fails after a timeout.
pub(super) trait Engine: 'static {
    type Stream: Stream;

    /// Returns a stream by its number, and creates it if there is none.
    async fn stream(&self, number: usize) -> Result<Self::Stream>;

    /// Sends bytes to the other nodes, without any guarantee.
    async fn announce(&self, bytes: Vec<u8>);

    /// Returns the announcements of other nodes.
    async fn announcements(&self) -> LocalBoxStream<'static, Vec<u8>>;
}

/// A log with the messages of some shards. Once it is deleted, its operations fail.
pub(super) trait Stream: 'static {
    async fn info(&self) -> Result<Info>;

    /// Returns the deltas and pointers of a shard as they are stored. Any of them may be lost.
    async fn subscribe(&self, shard: usize) -> Result<LocalBoxStream<'static, Heard>>;

    /// Returns the latest pointer of a shard, as the leader has it (rule 4).
    async fn pointer(&self, shard: usize) -> Result<Option<Message>>;

    /// Returns the deltas of a shard after a sequence number, up to the last one that the leader
    /// has. Deltas that were removed are skipped without notice.
    async fn deltas(&self, shard: usize, after: u64, pace: Pace) -> Result<Vec<Message>>;

    /// Appends a message, and returns its sequence number once a majority of the servers has it.
    async fn append(&self, shard: usize, subject: Subject, payload: Vec<u8>) -> Result<u64>;

    /// Appends a pointer if the latest one has the sequence number `last`, which is 0 for none.
    /// Returns false if it has another one.
    async fn replace_pointer(&self, shard: usize, last: u64, payload: Vec<u8>) -> Result<bool>;

    async fn part(&self, shard: usize, snapshot: u64, number: u32) -> Result<Option<Vec<u8>>>;

    async fn count_parts(&self, shard: usize, snapshot: u64) -> Result<usize>;

    async fn remove_parts(&self, shard: usize, snapshot: u64) -> Result;

    /// Removes all messages of a shard up to a sequence number.
    async fn purge(&self, shard: usize, last: u64) -> Result;
}

/// The pace of work that takes many requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// Clients or writes wait for it.
    Quick,
    /// In small steps, so that the servers store new deltas between them.
    Gentle,
}

/// The state of a stream.
#[derive(Clone, Debug)]
pub(super) struct Info {
    /// A text that changes whenever messages may have been lost: with the connection, the leader,
    /// and the time of the stream's creation.
    pub(super) term: String,
    /// The sequence number of the last message, and its time.
    pub(super) last: u64,
    pub(super) time: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Delta,
    Pointer,
    Part { snapshot: u64, number: u32 },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) sequence: u64,
    /// The time by the clock of the engine, in milliseconds since the Unix epoch.
    pub(super) time: u64,
    pub(super) payload: Vec<u8>,
}

/// A message that a subscriber receives.
#[derive(Clone, Debug)]
pub(super) enum Heard {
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
pub(super) struct Pointer {
    /// The sequence number up to which the snapshot replaces all messages of the shard.
    pub(super) covers: u64,
    pub(super) version: Version,
    /// A random number that names the parts.
    pub(super) snapshot: u64,
    /// The size of the snapshot, in bytes.
    pub(super) size: u64,
    /// The snapshot, if it has no parts.
    pub(super) inline: Vec<u8>,
    /// The times of earlier pointers, each with the sequence number that it covers. Their messages
    /// are still to be purged.
    pub(super) earlier: Vec<(u64, u64)>,
}

impl Pointer {
    /// Returns the number of parts.
    pub(super) fn parts(&self) -> u32 {
        if self.inline.is_empty() { self.size.div_ceil(MAX_MESSAGE_BYTES as u64) as u32 } else { 0 }
    }

    pub(super) fn encode(self) -> Vec<u8> {
        (self.covers, self.version, self.snapshot, self.size, Blob::from(self.inline), self.earlier).encode()
    }

    /// Decodes a pointer, and adds it to its own list of earlier ones: only the message has its time.
    pub(super) fn decode(message: &Message) -> Option<Self> {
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
