//! The files of a folder on a disk.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::spill::OpenLog;
use crate::slices::Spilled;

/// The operations that a folder needs. A file has a name without a path.
pub(crate) trait Disk: Send {
    /// Returns the names of all files, and their sizes.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;

    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads `len` bytes from a position on, or fewer at the end of the file.
    fn read_at(&self, name: &str, at: u64, len: u64) -> io::Result<Vec<u8>>;

    /// Writes bytes at a position of a file that exists. With `syncs`, the file is durable afterwards.
    fn write_at(&mut self, name: &str, at: u64, bytes: &[u8], syncs: bool) -> io::Result<()>;

    /// Makes sure that the content of a file is durable: after a crash of the process, the operating
    /// system may still have it in memory only.
    fn sync_file(&self, name: &str) -> io::Result<()>;

    /// Makes a file the one that is written to.
    fn select(&mut self, name: &str) -> io::Result<()>;

    /// Appends to the selected file.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Overwrites the first bytes of the selected file. They lie in one sector, so a crash leaves
    /// the old ones or the new ones.
    fn overwrite(&mut self, head: &[u8]) -> io::Result<()>;

    /// Returns once everything that was appended is durable.
    fn sync(&mut self) -> io::Result<()>;

    /// Writes a whole file: afterwards it is on the disk, or the earlier one of this name is.
    fn replace(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Returns a way to read some bytes again, which a file has at a position.
    fn spilled(&self, name: &str, at: u64, bytes: &[u8]) -> Option<Arc<dyn Spilled>>;

    /// Returns the time in milliseconds since the Unix epoch.
    fn now(&self) -> u64;
}

/// A directory of the operating system.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    file: Option<File>,
    /// The lock, which the operating system releases when the process ends.
    lock: File,
    open_log: OpenLog,
}

/// The name of the file that is locked while the folder is open.
pub(super) const LOCK: &str = "lock";

/// The size from which on a removed file is closed on a thread of its own, in bytes.
const LARGE: u64 = 16 << 20;

/// Returns the options to write a file. If it is missing, it is created for its owner alone.
fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Closes a file. If it was removed, the system frees it then, which takes some 100 ms for each gigabyte.
pub(super) fn close(file: File) {
    if file.metadata().is_ok_and(|about| about.len() > LARGE) {
        _ = std::thread::Builder::new().spawn(move || drop(file));
    }
}

impl Directory {
    /// Opens a directory, and creates it if it is missing. Returns `None` if it is locked.
    pub(super) fn open(path: &Path) -> io::Result<Option<Self>> {
        let mut directory = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut directory, 0o700);
        directory.recursive(true).create(path)?;
        let lock = private().read(true).open(path.join(LOCK))?;
        match lock.try_lock() {
            Ok(()) => {
                Ok(Some(Directory { path: path.into(), file: None, lock, open_log: OpenLog::default() }))
            }
            Err(fs::TryLockError::WouldBlock) => Ok(None),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns the data that shows whether the directory is a copy.
    pub(super) fn origin(&self) -> io::Result<Origin> {
        let (mut lock, mut known) = (self.lock.try_clone()?, Vec::new());
        lock.read_to_end(&mut known)?;
        let about = lock.metadata()?;
        let place = cfg_select! {
            unix => std::os::unix::fs::MetadataExt::ino(&about),
            _ => 0,
        };
        // Some file systems do not record the time.
        let created = about.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let own = format!("{place} {}", created.unwrap_or_default().as_nanos());
        Ok(Origin { lock, known, own })
    }

    /// Makes created, renamed and removed names durable.
    fn sync_names(&self) -> io::Result<()> {
        // Other systems cannot open a directory, and need not.
        if cfg!(unix) { File::open(&self.path)?.sync_all() } else { Ok(()) }
    }
}

/// The lock of a directory, and its place on the disk. A copy of the directory has another one.
pub(super) struct Origin {
    lock: File,
    /// The place that the lock contains; empty at first.
    known: Vec<u8>,
    own: String,
}

impl Origin {
    /// Returns true if the directory is new, or a copy.
    pub(super) fn is_other(&self) -> bool {
        self.known != self.own.as_bytes()
    }

    /// Records that the directory is not a copy.
    pub(super) fn sign(mut self) -> io::Result<()> {
        self.lock.set_len(0)?;
        self.lock.rewind()?;
        self.lock.write_all(self.own.as_bytes())?;
        self.lock.sync_all()
    }
}

impl Disk for Directory {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            // Names that are not Unicode do not come from this crate.
            if let Ok(name) = entry.file_name().into_string() {
                files.push((name, entry.metadata()?.len()));
            }
        }
        Ok(files)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(name))
    }

    fn read_at(&self, name: &str, at: u64, len: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path.join(name))?;
        // The length may be damaged, and be any number.
        let len = len.min(file.metadata()?.len().saturating_sub(at));
        let mut bytes = alloc::vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.seek(SeekFrom::Start(at))?;
        file.read_exact(&mut bytes).map(|()| bytes)
    }

    fn write_at(&mut self, name: &str, at: u64, bytes: &[u8], syncs: bool) -> io::Result<()> {
        let mut file = OpenOptions::new().write(true).open(self.path.join(name))?;
        file.seek(SeekFrom::Start(at))?;
        file.write_all(bytes)?;
        if syncs { file.sync_data() } else { Ok(()) }
    }

    fn sync_file(&self, name: &str) -> io::Result<()> {
        // Some systems only sync files that are open for writing.
        OpenOptions::new().write(true).open(self.path.join(name))?.sync_all()
    }

    fn select(&mut self, name: &str) -> io::Result<()> {
        // If this fails, later records must not go into the earlier file.
        self.file = None;
        let mut file = OpenOptions::new().write(true).open(self.path.join(name))?;
        file.seek(SeekFrom::End(0))?;
        self.file = Some(file);
        Ok(())
    }

    fn overwrite(&mut self, head: &[u8]) -> io::Result<()> {
        let file = self.file.as_mut().ok_or(io::ErrorKind::NotFound)?;
        file.rewind()?;
        file.write_all(head)?;
        file.seek(SeekFrom::End(0)).map(drop)
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.as_mut().ok_or(io::ErrorKind::NotFound)?.write_all(bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.as_mut().map_or(Ok(()), |file| file.sync_data())
    }

    fn replace(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.join(name).with_extension("tmp");
        let mut file = private().truncate(true).open(&temporary)?;
        file.write_all(bytes)?;
        // The content must be durable before the name refers to it: a crash must not leave an empty
        // file in place of the earlier one.
        file.sync_all()?;
        fs::rename(&temporary, self.path.join(name))?;
        self.sync_names()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))?;
        self.sync_names()
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);
        let file = File::open(&path);
        fs::remove_file(path)?;
        file.into_iter().for_each(close);
        Ok(())
    }

    fn spilled(&self, name: &str, at: u64, bytes: &[u8]) -> Option<Arc<dyn Spilled>> {
        self.open_log.extent(&self.path.join(name), at, bytes)
    }

    fn now(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}
