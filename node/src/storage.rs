//! The data directory.
//!
//! ```text
//! disk       the write-ahead log and the snapshots of the shards
//! identity   the id of the node
//! backup     the state of all shards, objects and documents in one file
//! parts      the pieces of such a file, each with its digest
//! strong     the directory of the strong keyspace
//! chunks     the contents of objects
//! history    the recorded writes, for `rejoin log` and `rejoin blame`
//! damage     damaged files, for `rejoin check` and `rejoin salvage`
//! files      the small files of the node, with their digests
//! private    the permissions of files
//! ```

pub(crate) mod backup;
pub(crate) mod chunks;
pub(crate) mod damage;
pub(crate) mod disk;
pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod identity;
pub(crate) mod parts;
pub(crate) mod private;
pub(crate) mod strong;

use std::io;
use std::path::PathBuf;

use rejoin::codec::DecodeError;
use rejoin::persist::folder::FolderError;

use crate::config::Sharding;

/// The reason why a data directory or a backup cannot be used, with what to do.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StorageError {
    #[error("{} is in use by another node: stop it, or choose another --data", .0.display())]
    Locked(PathBuf),
    #[error("a node runs with {}: stop it first", .0.display())]
    Running(PathBuf),
    #[error(
        "{} is damaged or missing. `rejoin check {path}` lists all damage. Run `rejoin salvage {path}` to \
         continue with what is readable, or restore a backup",
        .file.display(),
        path = .data.display()
    )]
    Damaged { data: PathBuf, file: PathBuf },
    #[error("{} has the format of another version of rejoin: run that version, or pass another --data", .0.display())]
    OtherFormat(PathBuf),
    #[error("{} cannot be used: {}. Fix the error, or pass another --data", .0.display(), .1)]
    Unusable(PathBuf, io::Error),
    #[error("{}: {}", .0.display(), .1)]
    At(PathBuf, FolderError),
    #[error(
        "--shards {wanted}: {} has {found} shards: leave the option out, or see `rejoin restore --help` to change \
         the number",
        .data.display()
    )]
    OtherSharding { data: PathBuf, wanted: Sharding, found: Sharding },
    #[error("{} is damaged: {}, which `rejoin backup` can still take from its directory", .0.display(), strong::ADVICE)]
    DamagedVoter(PathBuf),
    #[error("the number of shards is lost: name it with --shards")]
    LostSharding,
    #[error("the restore into {} did not finish: empty it, and repeat", .0.display())]
    UnfinishedRestore(PathBuf),
    #[error("this is not a backup of a node")]
    NoBackup,
    #[error("this backup has the format of another version of rejoin: restore it with that version")]
    OtherBackupFormat,
    #[error("the backup is incomplete: its end is missing")]
    IncompleteBackup,
    #[error("the backup is damaged: take another one")]
    DamagedBackup,
    #[error("the backup cannot be read: {0}")]
    UnreadableBackup(#[from] DecodeError),
    #[error("it has {0} shards, and --shards must be a multiple of that")]
    NoMultiple(Sharding),
    #[error("it has buckets, which need linked nodes, and so at most {} shards", Sharding::MAX_LINKED)]
    ObjectsNeedLinks,
    #[error("the documents: {0}")]
    Documents(#[from] rejoin_net::Error),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(transparent)]
    Io(#[from] io::Error),
}
