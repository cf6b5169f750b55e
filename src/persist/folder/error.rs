//! The errors of folders.

use core::fmt;
use std::io;

use alloc::string::String;

use crate::persist::RecordError;

/// The reason why a folder could not be used.
#[derive(Debug)]
#[non_exhaustive]
pub enum FolderError {
    /// The folder is open already, here or in another process.
    Locked,
    /// A replica was recovered twice; or it is to be written, and was not recovered from this
    /// folder.
    InUse,
    /// A file is missing, or bytes that were durable cannot be read. Restore a backup, or continue
    /// with the rest: see [`Folder::salvage`](super::Folder::salvage).
    Damaged {
        /// Its name.
        file: String,
    },
    /// The files were written by a version of this crate with another format. Nothing was changed.
    OtherFormat,
    /// The records of a replica do not belong to data of this type, or were written by newer code.
    Record {
        /// The name of the replica.
        root: String,
        /// The error.
        error: RecordError,
    },
    /// An error of the disk.
    Io(io::Error),
}

impl fmt::Display for FolderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FolderError::Locked => f.write_str("the folder is open already"),
            FolderError::InUse => {
                f.write_str("the replica was recovered already, or was not recovered from this folder")
            }
            FolderError::Damaged { file } => write!(f, "the file {file} is damaged or missing"),
            FolderError::OtherFormat => f.write_str("the files have the format of another version"),
            FolderError::Record { root, error } => {
                write!(f, "the replica {root} cannot be recovered: {error}")
            }
            FolderError::Io(error) => write!(f, "the disk has failed: {error}"),
        }
    }
}

impl core::error::Error for FolderError {
    fn source(&self) -> Option<&(dyn core::error::Error + 'static)> {
        match self {
            FolderError::Record { error, .. } => Some(error),
            FolderError::Io(error) => Some(error),
            _ => None,
        }
    }
}

impl From<io::Error> for FolderError {
    fn from(error: io::Error) -> Self {
        FolderError::Io(error)
    }
}
