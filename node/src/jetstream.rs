//! Shards that live in NATS JetStream, for data that is larger than the memory of a
//! node. A node opens a shard when a client asks for one of its keys, and closes it when memory runs
//! short. Any number of nodes write to one shard, since their writes merge.
//!
//! ```text
//! client -> shard -> disk -> answer
//!             ^        |
//!             |        +-> events that the stream lacks -> stream -> other nodes with the shard
//!             +------------------------------------------- stream <- other nodes
//! ```
//!
//! The disk of a node keeps every shard that it has opened. So the node continues while JetStream
//! is away, and publishes again what JetStream has lost. `docs/decisions/jetstream.md` lists the
//! rules, to which comments refer by number.
//!
//! ```text
//! stream       the operations of JetStream, and the pointer to a snapshot
//!   nats         these operations in JetStream
//!   simulated    the same in memory, with faults
//! breaker      finds a stream, and notices when it fails or was replaced
//! shard_sync   a task that keeps one open shard in step with its stream
//! local        the copy of a shard, as that task sees it
//! snapshots    snapshots that are written and joined in slices
//! buffer       reads the bytes of a snapshot ahead
//! parts        the messages of a large snapshot, with their checksums
//! fragments    deltas that take several messages
//! gap          withholds the deltas that follow a lost one
//! reservation  gives a slow snapshot its turn
//! sweep        removes unfinished snapshots from a full stream
//! shard_cache  the state of each shard, in the event loop
//! opening      opens and closes shards, within the limit for memory
//! ```

pub(crate) mod breaker;
mod buffer;
mod fragments;
mod gap;
pub(crate) mod local;
#[cfg(feature = "nats")]
pub(crate) mod nats;
mod opening;
mod parts;
mod reservation;
pub(crate) mod shard_cache;
pub(crate) mod shard_sync;
#[cfg(any(test, feature = "demo"))]
pub(crate) mod simulated;
pub(crate) mod snapshots;
pub(crate) mod stream;
pub(crate) mod sweep;
#[cfg(test)]
mod tests;

pub(crate) use self::shard_cache::{ShardCache, ShardPin};
