//! The identity of a node. It is in the data directory, and stays when the address changes.
//!
//! | a node starts with                             | its id   | among the members            |
//! |------------------------------------------------|----------|------------------------------|
//! | its directory, at any address                  | stays    | its address is updated       |
//! | a copy of a directory, at the same address     | stays    | nothing changes              |
//! | a copy of a directory, at another address      | is new   | it replaces the member that  |
//! | an empty directory, a backup, or no disk       | is new   | had this address, if any     |
//!
//! Events are not written under this id: each shard has a replica id, which changes more often.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use rejoin::Folder;
use rejoin::persist::folder::FolderError;
use serde::{Deserialize, Serialize};
use tracing::info;

use super::StorageError;
use super::files::{self, SHARDS_FILE};
use crate::keyspace::Keyspace;
use crate::keyspace::members::{Fork, NodeId};

pub(crate) const FILE: &str = "identity";
const LOCK: &str = "lock";

#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) id: NodeId,
    /// The node whose directory was copied for this one.
    pub(crate) original: Option<NodeId>,
    /// The id under which it adds to streams, from a start with a copy until it has caught up. It may lack its own latest entries.
    pub(crate) stream_writer: Option<NodeId>,
    /// True if the node has had another address.
    pub(crate) has_moved: bool,
    /// The replica ids under which the node has written since it has started from a copy or from nothing;
    /// `None` once it has [caught up](crate::cluster::catch_up) with all members.
    pub(crate) copy_writers: Option<BTreeSet<u128>>,
    /// True once the list has had another member, or a join has begun. Damage may destroy that entry.
    pub(crate) has_had_members: bool,
    /// True until the node has had the data of a peer, also after a salvage: see `cluster::readiness`.
    pub(crate) is_joining: bool,
    /// True from the beginning of a join until the chunks of the objects are fetched too.
    #[serde(default)]
    pub(crate) lacks_chunks: bool,
    /// True from the first use of JetStream without links until the node has all shards again.
    #[serde(default)]
    pub(crate) was_unlinked: bool,
    /// True once the node has read all shards from JetStream, until it loses some.
    #[serde(default)]
    pub(crate) has_read_engine: bool,
    pub(crate) fork: Option<Fork>,
    /// The data directory, if there is one.
    #[serde(skip)]
    directory: Option<PathBuf>,
    /// The address at the last start.
    address: String,
    /// The place of the directory on the disk. A copy has another one.
    place: String,
    /// The time of the last change of the lock's inode. Each start changes it, and no copy can set it.
    locked_at: i128,
}

impl Identity {
    /// Returns a new identity for a node without a disk.
    pub(crate) fn new(address: &str) -> Self {
        let (id, copy_writers) = (NodeId(NodeId::random().0 >> 16), Some(BTreeSet::new()));
        Identity { id, copy_writers, address: address.into(), ..Identity::default() }
    }

    /// Prepares a data directory for opening. The folder recognises a copy by its place, and so misses
    /// one that has overwritten the files there.
    pub(crate) fn prepare(data: &Path) -> Result<(), StorageError> {
        files::check_finished(data)?;
        let is_here = |stored: &Identity| places(data).is_ok_and(|place| place == stored.place);
        // Opening reports a damaged file.
        if Identity::read(data)
            .ok()
            .flatten()
            .is_some_and(|stored| is_here(&stored) && !stored.is_unchanged(data))
        {
            info!("the files have changed since the last start, so they count as an older copy");
            let renewed = Folder::open(data).and_then(|mut folder| folder.renew_ids());
            renewed.map_err(|error| files::explain(data, error))?;
        }
        Ok(())
    }

    fn is_unchanged(&self, data: &Path) -> bool {
        changed_at(&data.join(LOCK)).is_ok_and(|time| time == self.locked_at)
    }

    /// Reads the identity in an open data directory, or creates it.
    pub(crate) fn open(
        data: &Path,
        address: &str,
        is_retired: impl Fn(NodeId) -> bool,
    ) -> Result<Self, StorageError> {
        let failed = |error: io::Error| StorageError::At(data.join(FILE), error.into());
        let stored = Identity::read(data).map_err(|error| files::explain(data, error))?;
        let place = places(data).map_err(failed)?;
        let is_unchanged = stored.as_ref().is_some_and(|stored| stored.is_unchanged(data));
        let locked_at = touch_lock(data).map_err(failed)?;
        let (id, has_moved) = match &stored {
            Some(stored) if stored.address == address => (stored.id, stored.has_moved),
            // The data of a retired node must not return under another id.
            Some(stored) if stored.place == place || is_retired(stored.id) => (stored.id, true),
            // The directory is new, or a copy whose original may still be running.
            _ => (NodeId::random(), false),
        };
        match &stored {
            None => info!(%id, "new node id: the directory has none"),
            Some(stored) if stored.id != id => {
                info!(%id, before = %stored.id, "new node id: the directory is a copy at another address");
            }
            Some(_) => {}
        }
        let original = stored
            .as_ref()
            .and_then(|stored| if stored.id == id { stored.original } else { Some(stored.id) });
        let same = stored.as_ref().filter(|stored| stored.place == place && is_unchanged);
        let copy_writers = same.map_or(Some(BTreeSet::new()), |same| same.copy_writers.clone());
        let is_copy = stored.as_ref().is_some_and(|stored| stored.id == id);
        let stream_writer = same.map_or_else(|| is_copy.then(NodeId::random), |same| same.stream_writer);
        let has_had_members = stored.as_ref().is_some_and(|stored| stored.has_had_members);
        let identity = Identity {
            id,
            has_had_members,
            is_joining: stored.as_ref().is_none_or(|stored| stored.is_joining),
            lacks_chunks: stored.as_ref().is_none_or(|stored| stored.is_joining || stored.lacks_chunks),
            was_unlinked: stored.as_ref().is_some_and(|stored| stored.was_unlinked),
            has_read_engine: stored.as_ref().is_some_and(|stored| stored.has_read_engine),
            fork: stored.as_ref().and_then(|stored| stored.fork.clone()),
            original,
            stream_writer,
            has_moved,
            copy_writers,
            directory: None,
            address: address.into(),
            place,
            locked_at,
        };
        identity.store(data).map_err(failed)?;
        Ok(Identity { directory: Some(data.into()), ..identity })
    }

    /// Stores a change in the data directory, if there is one.
    pub(crate) fn save(&self) -> io::Result<()> {
        self.directory.as_deref().map_or(Ok(()), |data| self.store(data))
    }

    /// Makes the next start treat a directory as a copy that lacks data.
    pub(crate) fn mark_as_salvaged(data: &Path) -> Result<(), FolderError> {
        let copy = Identity::read(data)?.map(|identity| Identity {
            place: String::new(),
            is_joining: true,
            has_read_engine: false,
            ..identity
        });
        Ok(copy.map_or(Ok(()), |copy| copy.store(data))?)
    }

    /// Returns true if the store has other members, also if their list was lost or has not arrived.
    pub(crate) fn knows_members(&self, keys: &Keyspace) -> bool {
        let has_retired = keys.members().terms.keys().any(|id| keys.is_retired(*id));
        // A backup has no list, and is complete without one.
        keys.listed().any(|id| id != self.id)
            || self.has_had_members && !has_retired && !keys.is_from_shared_store()
    }

    pub(crate) fn read(data: &Path) -> Result<Option<Self>, FolderError> {
        let parse = |line: String| serde_json::from_str(&line).map_err(|_| FolderError::OtherFormat);
        files::read(data, FILE)?.map(parse).transpose()
    }

    fn store(&self, data: &Path) -> io::Result<()> {
        files::write(data, FILE, &serde_json::to_string(self)?)
    }
}

/// Changes the lock, so that an identity from before this start no longer matches it.
fn touch_lock(data: &Path) -> io::Result<i128> {
    let lock = fs::File::options().write(true).open(data.join(LOCK))?;
    // Only the owner may set the time. Without it, fewer copies are recognised.
    _ = lock.set_modified(SystemTime::now());
    lock.sync_all()?;
    changed_at(&data.join(LOCK))
}

pub(super) fn changed_at(file: &Path) -> io::Result<i128> {
    let about = fs::metadata(file)?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::MetadataExt;
        Ok(i128::from(about.ctime()) * 1_000_000_000 + i128::from(about.ctime_nsec()))
    }
    #[cfg(not(unix))]
    Ok(about.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().cast_signed())
}

/// Returns the places of the files that the node never replaces. A copy may be unpacked over them.
fn places(data: &Path) -> io::Result<String> {
    let places = [LOCK, SHARDS_FILE].map(|name| place(&data.join(name)));
    Ok(places.into_iter().collect::<io::Result<Vec<_>>>()?.join(" "))
}

pub(super) fn place(file: &Path) -> io::Result<String> {
    let about = fs::metadata(file)?;
    let inode = cfg_select! {
        unix => std::os::unix::fs::MetadataExt::ino(&about),
        _ => 0,
    };
    // Some file systems do not record the time.
    let created = about.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Ok(format!("{inode} {}", created.unwrap_or_default().as_nanos()))
}
