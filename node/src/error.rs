//! The errors of operations. Each protocol has one `match` that turns them into its own form.

use std::sync::Arc;

/// The advice for a retired node.
pub(crate) const RETIRED_ADVICE: &str = "start it with an empty data directory, or see `rejoin admit --help`";

/// The reason why an operation has failed. Nothing was written, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Error {
    #[error("the key holds another type of value")]
    WrongType,
    #[error("the value is not an integer")]
    NotInteger,
    #[error("the value is not a number")]
    NotNumber,
    #[error("the field is not an integer")]
    FieldNotInteger,
    #[error("the field is not a number")]
    FieldNotNumber,
    #[error("the sum would be too large")]
    Overflow,
    #[error("the sum would not be finite")]
    NotFinite,
    #[error("the score would not be a number")]
    ScoreNotNumber,
    #[error("the value is not a HyperLogLog")]
    NotHyperLogLog,
    #[error("the HyperLogLog is damaged")]
    DamagedHyperLogLog,
    /// A write over a token cannot replace a part of a counter.
    #[error("the key has changed since its token was read")]
    Stale,
    /// A bounded counter has too few units, or this node too few rights to them.
    #[error("{count} are left, and this node may take {here} of them")]
    NotEnough { count: u64, here: u64 },
    #[error("the node uses more memory than its limit")]
    MemoryFull,
    #[error("the write would take far more memory than the limit")]
    WriteTooLarge,
    #[error("the request or its answer needs more memory than is free for requests")]
    RequestTooLarge,
    #[error("writes are refused while the disk fails: {0}")]
    DiskFailed(Cause),
    #[error("this node was retired: {RETIRED_ADVICE}")]
    Retired,
    #[error("this node was retired, and is catching up")]
    Returning,
    /// The write would reset a counter, or an expired value.
    #[error(
        "nothing was done: until this node has caught up, it cannot reset an expired value, or a counter \
         after a start from a copy, a backup or an empty directory: start or retire any missing members, or \
         ask another node"
    )]
    Behind,
    #[error("nothing was done: this node has just started or resumed, and waits for the other members")]
    Starting,
    #[error("this node has not received yet what the Rejoin-Token stands for")]
    TokenAhead,
    #[error("too many requests wait for other nodes")]
    Busy,
    #[error("the level `all` needs links between all nodes, and these nodes share an engine: use `quorum`")]
    NoLevelAll,
    /// A shard cannot be loaded.
    #[error("{0}")]
    NotLoaded(Cause),
    /// Too few nodes have answered before the operation.
    #[error("{0}")]
    NoQuorum(Box<Shortfall>),
    /// Too few nodes have confirmed a write. It is stored here, and will spread.
    #[error("the write is stored here and will spread, {} {}", .0.conjunction(), .0)]
    Unconfirmed(Box<Shortfall>),
    /// The write is in memory, and is stored and sent once the disk works again.
    #[error("not stored yet: {0}")]
    NotStored(Cause),
    #[error(
        "this node has no strong keyspace yet: run `rejoin strong init` once for the store, or wait until the node \
         has joined an existing one"
    )]
    NoGroup,
    #[error("the strong keyspace needs links: give this node the addresses of other nodes beside --nats")]
    NeedsLinks,
    #[error("no majority of the voters has answered this node in time: `rejoin status` says why")]
    NoLeader,
    /// The write may have been committed, or may be yet.
    #[error("the write was sent to the leader, and its answer has not arrived")]
    Unknown,
    #[error(
        "nothing was done: a strong request has at most 16 MiB and 250,000 writes, and its effects and its answer 64 MiB"
    )]
    EntryTooLarge,
    #[error("this node has stopped serving the strong keyspace: {0}")]
    StrongStopped(Cause),
    /// The keys on its disk may be far behind those of its group.
    #[error(
        "the strong keyspace of this node is damaged: back up another node, or stop this one and back up its \
         directory"
    )]
    StrongDamaged,
    #[error("this node has not received the strong keys yet")]
    NoStrongKeys,
    #[error("the leader does not understand this request: upgrade all nodes")]
    OtherVersion,
    #[error("only the leader writes strong keys")]
    NotLeader,
    #[error("nothing was done: the node is stopping")]
    Stopping,
    /// The operation may have been executed.
    #[error("the node is stopping")]
    Stopped,
}

/// The reason why a quorum was not reached.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Shortfall {
    /// `answered` includes this node.
    #[error("{answered} of {} nodes have answered; missing: {}", answered + missing.len(), missing.join(", "))]
    Nodes { answered: usize, missing: Vec<String> },
    #[error("the engine has not answered in time")]
    EngineTimeout,
    #[error("the engine cannot be used ({0})")]
    Engine(Cause),
}

impl Shortfall {
    fn conjunction(&self) -> &'static str {
        if matches!(self, Shortfall::Nodes { .. }) { "but only" } else { "but" }
    }
}

/// An error of the disk or of JetStream, shared by all requests that it fails.
#[derive(Clone, Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct Cause(Arc<dyn std::error::Error + Send + Sync>);

impl Cause {
    pub(crate) fn new(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Cause(Arc::new(error))
    }
}

/// Errors of I/O cannot be compared. A failure with the same message is not logged again.
impl PartialEq for Cause {
    fn eq(&self, other: &Self) -> bool {
        self.to_string() == other.to_string()
    }
}
