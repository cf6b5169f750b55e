//! The errors of operations. Each protocol has one `match` that turns them into its own form.

/// The advice for a retired node.
pub(crate) const WAY_BACK: &str = "start it with an empty data directory, or see `rejoin admit --help`";

/// The reason why an operation has failed. Nothing was written, unless the variant says otherwise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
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
    DiskFailed(Box<str>),
    #[error("this node was retired: {WAY_BACK}")]
    Retired,
    #[error("this node was retired, and is catching up")]
    Returning,
    /// The write would reset a counter.
    #[error(
        "nothing was done: this node has started from a copy, a backup or an empty directory, and cannot \
         reset a counter until it has caught up with all members: start or retire the missing ones, or ask \
         another node"
    )]
    Behind,
    #[error("this node has not received yet what the Rejoin-Token stands for")]
    TokenAhead,
    #[error("too many requests wait for other nodes")]
    Busy,
    #[error("the level `all` needs links between all nodes, and these nodes share an engine: use `quorum`")]
    NoLevelAll,
    /// A shard cannot be loaded.
    #[error("{0}")]
    NotLoaded(Box<str>),
    /// Too few nodes have answered before the operation.
    #[error("{0}")]
    NoQuorum(Box<str>),
    /// Too few nodes have confirmed a write. It is stored here, and will spread.
    #[error("{0}")]
    Unconfirmed(Box<str>),
    /// The write is in memory, and is stored and sent once the disk works again.
    #[error("not stored yet: {0}")]
    NotStored(Box<str>),
    /// The operation may have been executed.
    #[error("the node is stopping")]
    Stopped,
}
