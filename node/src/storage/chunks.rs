//! The files of chunks. All functions block.
//!
//! ```text
//! objects/3f/3f0a…c2    a chunk, named by its BLAKE3 hash
//! objects/new/…         chunks that are being written
//! ```
//!
//! A path is made only from a parsed hash, and never from a key or the text of a peer.

mod buffer;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

pub(crate) use self::buffer::Buffer;
use super::disk::{MIN_LOG_BYTES, is_log_busy};
use super::files::sync_directory;
use super::{StorageError, history};
use crate::config::Sharding;
use crate::keyspace::objects::manifest::{CHUNK_BYTES, ChunkId};
use crate::keyspace::objects::named_chunks;
use crate::system::allocated;

/// The directory of the chunks in a data directory. It is created with the first one.
pub(crate) const DIRECTORY: &str = "objects";
const NEW: &str = "new";
/// The most space that chunks leave free for further keys.
const MAX_GROWTH_BYTES: u64 = 2 << 30;
/// The inodes that they leave free. Small chunks use these up before the space. A file system without a limit reports none.
#[cfg(unix)]
const RESERVED_INODES: u64 = 1_024;
/// The bytes between two fsyncs of a chunk while keys are being written.
const PACED_BYTES: usize = 64 << 10;

pub(crate) struct ChunkFiles {
    data: PathBuf,
    /// Locked while a chunk is written in pieces.
    paced: Mutex<()>,
}

/// A chunk that is on the disk under another name. The file is removed with this value.
pub(crate) struct NewChunk(PathBuf);

impl ChunkFiles {
    pub(crate) fn new(data: &Path) -> Self {
        ChunkFiles { data: data.into(), paced: Mutex::default() }
    }

    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    pub(crate) fn path(&self, id: ChunkId) -> PathBuf {
        self.directory(id).join(id.to_string())
    }

    /// Returns all chunks, with their lengths.
    pub(crate) fn list(&self) -> io::Result<Vec<(ChunkId, u64)>> {
        let mut all = Vec::new();
        for directory in self.directories() {
            for file in fs::read_dir(directory)? {
                let file = file?;
                let id = file.file_name().to_str().and_then(ChunkId::parse);
                if let Some(id) = id.filter(|id| self.path(*id) == file.path()) {
                    all.push((id, file.metadata()?.len()));
                }
            }
        }
        Ok(all)
    }

    /// Finishes what a crash has interrupted: it removes unfinished chunks, and makes the names of the others
    /// durable.
    pub(crate) fn recover(&self) -> io::Result<()> {
        let root = self.data.join(DIRECTORY);
        if root.exists() {
            _ = fs::remove_dir_all(root.join(NEW));
            self.directories().chain([root]).try_for_each(|directory| sync_directory(&directory))?;
        }
        Ok(())
    }

    /// Reads a chunk, and checks its hash.
    pub(crate) fn read(&self, id: ChunkId) -> io::Result<Buffer> {
        let file = File::open(self.path(id))?;
        let len = file.metadata()?.len().min(CHUNK_BYTES as u64 + 1);
        let mut content = Buffer::with_capacity(len as usize);
        file.take(len).read_to_end(&mut content)?;
        if ChunkId::of(&content) != id {
            return Err(io::Error::new(ErrorKind::InvalidData, "the content does not match the hash"));
        }
        Ok(content)
    }

    /// Checks the chunks that the manifests of a stopped node name. Returns their number, and the files of those
    /// that cannot be read.
    pub(crate) fn check(&self) -> Result<(usize, Vec<(PathBuf, io::Error)>), StorageError> {
        let shard = Sharding::read(&self.data)?.unwrap_or_default().of_objects();
        let named = named_chunks(history::read(&self.data, shard)?.state());
        Ok((
            named.len(),
            named.iter().filter_map(|id| Some((self.path(*id), self.read(*id).err()?))).collect(),
        ))
    }

    /// Fails if the disk is nearly full. The rest is for the write-ahead log: without it, no object could be
    /// deleted to make room.
    pub(crate) fn check_room(&self) -> io::Result<()> {
        #[cfg(unix)]
        if let Ok(disk) = rustix::fs::statvfs(&self.data)
            && let [free, size] =
                [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize))
            && (free < reserve(size, allocated()) || disk.f_favail < RESERVED_INODES.min(disk.f_files / 2))
        {
            return Err(io::Error::new(ErrorKind::StorageFull, "the disk is nearly full"));
        }
        Ok(())
    }

    /// Writes a chunk under another name, with an fsync. [`publish`](Self::publish) and [`sync`](Self::sync)
    /// follow.
    pub(crate) fn prepare(&self, content: &[u8]) -> io::Result<NewChunk> {
        self.check_room()?;
        let directory = self.data.join(DIRECTORY).join(NEW);
        if !directory.exists() {
            fs::create_dir_all(&directory)?;
        }
        let new = NewChunk(directory.join(format!("{:032x}", fastrand::u128(..))));
        let mut file = File::create_new(&new.0)?;
        // An fsync of the write-ahead log waits for all that the disk has queued.
        let turn = (content.len() > PACED_BYTES && is_log_busy()).then(|| self.paced.lock());
        for piece in content.chunks(if turn.is_some() { PACED_BYTES } else { CHUNK_BYTES }) {
            file.write_all(piece)?;
            file.sync_data()?;
        }
        Ok(new)
    }

    /// Gives a chunk its name. Two calls must not overlap: the second could use a directory before that is
    /// durable.
    pub(crate) fn publish(&self, new: &NewChunk, id: ChunkId) -> io::Result<()> {
        if !self.directory(id).exists() {
            fs::create_dir(self.directory(id))?;
            sync_directory(&self.data.join(DIRECTORY))?;
            sync_directory(&self.data)?;
        }
        fs::rename(&new.0, self.path(id))
    }

    /// Makes the name of a chunk durable.
    pub(crate) fn sync(&self, id: ChunkId) -> io::Result<()> {
        sync_directory(&self.directory(id))
    }

    fn directory(&self, id: ChunkId) -> PathBuf {
        self.data.join(DIRECTORY).join(format!("{:02x}", id.0[0]))
    }

    fn directories(&self) -> impl Iterator<Item = PathBuf> {
        (0..=u8::MAX).map(|first| self.directory(ChunkId([first; 32]))).filter(|directory| directory.exists())
    }
}

/// Returns the bytes that chunks leave free on a disk. The log grows to the size of the keys, and the next snapshot
/// is written beside it.
fn reserve(disk_bytes: u64, key_bytes: u64) -> u64 {
    (2 * key_bytes + (disk_bytes / 20).clamp(MIN_LOG_BYTES, MAX_GROWTH_BYTES)).min(disk_bytes / 2)
}

impl Drop for NewChunk {
    fn drop(&mut self) {
        _ = fs::remove_file(&self.0);
    }
}
