//! The small files of the node in a data directory. Each has one line, and its digest in a second one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;

use rejoin::Codec;
use rejoin::persist::folder::FolderError;

use super::StorageError;

/// The file in a data directory that has the number of shards.
pub(super) const SHARDS_FILE: &str = "shards";
/// The directory of the hub in a data directory.
pub(crate) const DOCUMENTS: &str = "documents";
/// The file that marks a directory during a restore. Some of the shards would look like a whole store.
pub(super) const UNFINISHED: &str = "restoring";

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
    sync_directory(data)
}

/// Makes the names of the files in a directory durable.
pub(super) fn sync_directory(directory: &Path) -> io::Result<()> {
    // Other systems cannot open a directory, and need not.
    if cfg!(unix) { File::open(directory)?.sync_all() } else { Ok(()) }
}

fn with_digest(line: &str) -> String {
    format!("{line}\n{:032x}\n", line.to_owned().digest())
}

/// Returns true if a directory has the files of the eventual keys. With `--durability none` it has none.
pub(crate) fn has_folder(data: &Path) -> bool {
    ["lock", "manifest"].iter().any(|file| data.join(file).is_file())
}

/// Fails if a restore into a directory was interrupted.
pub(crate) fn check_finished(data: &Path) -> Result<(), StorageError> {
    if data.join(UNFINISHED).exists() {
        return Err(StorageError::UnfinishedRestore(data.into()));
    }
    Ok(())
}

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
