//! The other nodes of a store.
//!
//! ```text
//! membership    the replicated list of members
//! swim          failure detection
//! breaker       a circuit breaker for each address
//! replication   anti-entropy: a link to each peer for each shard
//! quorum        the consistency levels `quorum` and `all`, and `WAIT`
//! escrow        counters that never fall below zero
//! expiry        the time of the node, and the rounds that permit a purge
//! catch_up      the requests that wait after a restart, or on an older copy
//! digests       the check that equal versions have equal data
//! readiness     whether the node has caught up
//! ```

pub(crate) mod breaker;
pub(crate) mod catch_up;
pub(crate) mod digests;
pub(crate) mod escrow;
pub(crate) mod expiry;
pub(crate) mod membership;
pub(crate) mod quorum;
pub(crate) mod readiness;
pub(crate) mod replication;
pub(crate) mod swim;
