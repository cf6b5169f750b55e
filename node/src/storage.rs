//! The data directory.
//!
//! ```text
//! disk       the write-ahead log and the snapshots of the shards
//! identity   the id of the node
//! backup     the state of all shards in one file
//! history    the recorded writes, for `rejoin log` and `rejoin blame`
//! damage     damaged files, for `rejoin check` and `rejoin salvage`
//! private    the permissions of files
//! ```

pub(crate) mod backup;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod history;
pub(crate) mod identity;
pub(crate) mod private;
