//! A line of the histories that `xtask/porcupine` judges.

use serde::{Deserialize, Serialize};

/// The time after which a lock expires, in microseconds.
pub(crate) const LEASE: i64 = 200_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) key: String,
    pub(crate) action: Action,
    /// The microseconds of the run before it was sent, and after its answer. Without an end, it may be done.
    pub(crate) start: i64,
    pub(crate) end: Option<i64>,
    /// `None` for a missing value, and for a condition that does not hold.
    pub(crate) answer: Option<i64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Get,
    Set(i64),
    Increment,
    /// Replaces the first number by the second.
    Swap(i64, i64),
    Lock(i64),
    Unlock(i64),
    Owner,
    Push(i64),
    Pop,
    Length,
}
