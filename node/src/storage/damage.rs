//! Damage in a data directory. The folder checks its own files, and the two files of the node have
//! a digest in their second line.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use rejoin::persist::folder::FolderError;
use rejoin::{Codec, Folder};

use super::StorageError;
use super::disk::SHARDS_FILE;
use super::identity::{self, Identity};
use crate::config::Sharding;
use crate::system::clock;

/// Returns the error of a data directory for one of its folder.
pub(crate) fn explain(data: &Path, error: FolderError) -> StorageError {
    match error {
        FolderError::Locked => StorageError::Locked(data.into()),
        FolderError::Damaged { file } => StorageError::Damaged { data: data.into(), file: data.join(file) },
        FolderError::OtherFormat => StorageError::OtherFormat(data.into()),
        FolderError::Io(error) => StorageError::Unusable(data.into(), error),
        error => StorageError::At(data.into(), error),
    }
}

fn with_digest(line: &str) -> String {
    format!("{line}\n{:032x}\n", line.to_owned().digest())
}

/// Returns the line in a file of the node; `None` if there is no such file.
pub(crate) fn read(data: &Path, file: &str) -> Result<Option<String>, FolderError> {
    let bytes = match fs::read(data.join(file)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let line = str::from_utf8(&bytes).ok().and_then(|text| text.lines().next());
    let line = line.filter(|line| with_digest(line).as_bytes() == bytes);
    line.map(|line| Some(line.into())).ok_or_else(|| FolderError::Damaged { file: file.into() })
}

/// Replaces a file of the node. A crash leaves the old one or the new one.
pub(crate) fn write(data: &Path, file: &str, line: &str) -> io::Result<()> {
    fs::create_dir_all(data)?;
    let temporary = data.join(file).with_extension("new");
    let mut output = File::create(&temporary)?;
    output.write_all(with_digest(line).as_bytes())?;
    output.sync_all()?;
    fs::rename(temporary, data.join(file))?;
    // Other systems cannot open a directory, and need not.
    if cfg!(unix) { File::open(data)?.sync_all() } else { Ok(()) }
}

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
            Identity::mark_as_copy(data)?;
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
