//! Damage in a data directory. The folder checks its own files, and [those of the node](super::files)
//! have digests.

use std::fs;
use std::path::Path;

use rejoin::Folder;
use rejoin::persist::folder::FolderError;

use super::StorageError;
use super::files::{SHARDS_FILE, explain, read};
use super::identity::{self, Identity};
use crate::config::Sharding;
use crate::system::clock;

/// Returns the damaged ones among the files of the node.
pub(crate) fn check(data: &Path) -> Vec<&'static str> {
    // A directory without an identity is that of a new node.
    let has_identity = !matches!(read(data, identity::FILE), Err(FolderError::Damaged { .. }));
    let has_shards = !matches!(read(data, SHARDS_FILE), Ok(None) | Err(FolderError::Damaged { .. }));
    let files = [(identity::FILE, has_identity), (SHARDS_FILE, has_shards)];
    files.into_iter().filter(|(_, is_intact)| !is_intact).map(|(file, _)| file).collect()
}

/// Makes a damaged directory an older copy with what is readable. Returns the damaged files.
pub(crate) fn salvage(data: &Path, sharding: Option<Sharding>) -> Result<Vec<String>, StorageError> {
    let failed = |error| explain(data, error);
    let reports = Folder::check(data).map_err(failed)?.into_iter();
    let mut damaged: Vec<String> = reports.filter(|file| file.is_damaged).map(|file| file.name).collect();
    let own = check(data);
    damaged.extend(own.iter().map(ToString::to_string));
    if damaged.is_empty() {
        return Ok(damaged);
    }
    let sharding =
        own.contains(&SHARDS_FILE).then(|| sharding.ok_or(StorageError::LostSharding)).transpose()?;
    let salvage = || {
        // The node must count as a copy before the damage stops keeping it from starting.
        if !own.contains(&identity::FILE) {
            Identity::mark_as_salvaged(data)?;
        }
        Folder::salvage(data)?;
        Folder::open(data)?.renew_ids()?;
        for file in own.iter().filter(|file| data.join(file).exists()) {
            fs::rename(data.join(file), data.join(format!("{file}.{}.damaged", clock())))?;
        }
        Ok(sharding.map_or(Ok(()), |sharding| sharding.write(data))?)
    };
    salvage().map_err(failed)?;
    Ok(damaged)
}
