//! The files of a folder: on a disk, or in memory for tests and the simulator.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
#[cfg(any(test, feature = "sim"))]
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

#[cfg(any(test, feature = "sim"))]
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
#[cfg(any(test, feature = "sim"))]
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The operations that a folder needs. A file has a name without a path.
pub(crate) trait Disk: Send {
    /// Returns the names of all files, and their sizes.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;

    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Reads a file like [`read`](Self::read), and makes sure that its content is on the disk:
    /// after a crash of the process, the operating system may still have it in memory only.
    fn read_synced(&self, name: &str) -> io::Result<Vec<u8>>;

    /// Makes a file the one that is written to.
    fn select(&mut self, name: &str) -> io::Result<()>;

    /// Appends to the selected file.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Overwrites the first bytes of the selected file. They lie in one sector, so a crash leaves
    /// the old ones or the new ones.
    fn overwrite(&mut self, head: &[u8]) -> io::Result<()>;

    /// Returns once everything that was appended is on the disk.
    fn sync(&mut self) -> io::Result<()>;

    /// Writes a whole file: afterwards it is on the disk, or the earlier one of this name is.
    fn replace(&mut self, name: &str, bytes: &[u8]) -> io::Result<()>;

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&mut self, name: &str) -> io::Result<()>;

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
}

/// The name of the file that is locked while the folder is open.
pub(super) const LOCK: &str = "lock";

/// Returns the options to write a file. If it is missing, it is created for its owner alone.
fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.create(true).truncate(false).write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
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
            Ok(()) => Ok(Some(Directory { path: path.into(), file: None, lock })),
            Err(fs::TryLockError::WouldBlock) => Ok(None),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    /// Returns what tells whether the directory is a copy.
    pub(super) fn origin(&self) -> io::Result<Origin> {
        let (mut lock, mut known) = (self.lock.try_clone()?, Vec::new());
        lock.read_to_end(&mut known)?;
        let about = lock.metadata()?;
        #[cfg(unix)]
        let place = std::os::unix::fs::MetadataExt::ino(&about);
        #[cfg(not(unix))]
        let place = 0;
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

    fn read_synced(&self, name: &str) -> io::Result<Vec<u8>> {
        // Some systems only sync files that are open for writing.
        OpenOptions::new().write(true).open(self.path.join(name))?.sync_all()?;
        self.read(name)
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
        fs::remove_file(self.path.join(name))
    }

    fn now(&self) -> u64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// A disk in memory that loses unsynced bytes in a crash, and fails on request. With it, programs
/// test how they use a [`Folder`](super::Folder). Clones are the same disk.
///
/// ```
/// use rejoin::folder::SimulatedDisk;
/// use rejoin::{Folder, OrSet, Replica};
///
/// let disk = SimulatedDisk::default();
/// let mut folder = Folder::open_simulated(&disk)?;
/// let mut cart: Replica<OrSet<String>> = folder.recover("cart")?;
/// cart.edit(|cart| cart.insert("tea".into()));
/// folder.store("cart", &mut cart)?;
/// cart.edit(|cart| cart.insert("milk".into()));
/// folder.append("cart", &mut cart)?; // the disk has not confirmed it
///
/// let again: Replica<OrSet<String>> = Folder::open_simulated(&disk.crash(|_| 0))?.recover("cart")?;
/// assert!(again.contains("tea") && !again.contains("milk"));
/// # Ok::<(), rejoin::folder::FolderError>(())
/// ```
#[cfg(any(test, feature = "sim"))]
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk(Arc<Mutex<State>>);

#[cfg(any(test, feature = "sim"))]
#[derive(Clone, Debug, Default)]
struct State {
    /// The content of each file, and how much of it is on the disk.
    files: BTreeMap<String, (Vec<u8>, usize)>,
    current: Option<String>,
    /// The number of operations until the disk fails.
    fails_in: Option<u32>,
    /// The time in milliseconds since the Unix epoch.
    now: u64,
}

#[cfg(any(test, feature = "sim"))]
impl SimulatedDisk {
    /// Returns the disk after a crash. `keeps` gets the number of bytes of a file that were not
    /// synced, and returns how many of them remain.
    pub fn crash(&self, mut keeps: impl FnMut(usize) -> usize) -> Self {
        let mut files = self.lock().clone();
        for (content, synced) in files.files.values_mut() {
            let unsynced = content.len() - *synced;
            content.truncate(*synced + keeps(unsynced).min(unsynced));
            *synced = content.len();
        }
        (files.current, files.fails_in) = (None, None);
        SimulatedDisk(Arc::new(Mutex::new(files)))
    }

    /// Returns the number of bytes that are not synced.
    pub fn unsynced(&self) -> usize {
        self.lock().files.values().map(|(content, synced)| content.len() - synced).sum()
    }

    /// Makes the disk fail once, after this many operations.
    pub fn fail_in(&self, operations: u32) {
        self.lock().fails_in = Some(operations);
    }

    /// Advances the time by this many milliseconds.
    #[cfg(test)]
    pub(crate) fn pass(&self, time: u64) {
        self.lock().now += time;
    }

    /// Changes a file.
    #[cfg(test)]
    pub(crate) fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        if let Some((content, synced)) = self.lock().files.get_mut(name) {
            change(content);
            *synced = content.len();
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn step(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut files = self.lock();
        let left = files.fails_in;
        files.fails_in = left.and_then(|left| left.checked_sub(1));
        if left == Some(0) { Err(io::Error::other("the disk is full")) } else { Ok(files) }
    }
}

#[cfg(any(test, feature = "sim"))]
impl Disk for SimulatedDisk {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        Ok(self
            .lock()
            .files
            .iter()
            .map(|(name, (content, _))| (name.clone(), content.len() as u64))
            .collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let files = self.lock();
        files.files.get(name).map(|(content, _)| content.clone()).ok_or(io::ErrorKind::NotFound.into())
    }

    fn read_synced(&self, name: &str) -> io::Result<Vec<u8>> {
        if let Some((content, synced)) = self.step()?.files.get_mut(name) {
            *synced = content.len();
        }
        self.read(name)
    }

    fn select(&mut self, name: &str) -> io::Result<()> {
        self.step()?.current = Some(name.into());
        Ok(())
    }

    fn overwrite(&mut self, head: &[u8]) -> io::Result<()> {
        let mut files = self.step()?;
        let current = files.current.clone().ok_or(io::ErrorKind::NotFound)?;
        if let Some((content, _)) = files.files.get_mut(&current) {
            content[..head.len()].copy_from_slice(head);
        }
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let result = self.step().map(drop);
        // A full disk takes a part of a write.
        let len = if result.is_ok() { bytes.len() } else { bytes.len() / 2 };
        let mut files = self.lock();
        let current = files.current.clone().ok_or(io::ErrorKind::NotFound)?;
        if let Some((content, _)) = files.files.get_mut(&current) {
            content.extend_from_slice(&bytes[..len]);
        }
        result
    }

    fn sync(&mut self) -> io::Result<()> {
        let result = self.step().map(drop);
        let mut files = self.lock();
        let current = files.current.clone().unwrap_or_default();
        if let Some((content, synced)) = files.files.get_mut(&current) {
            if result.is_ok() {
                *synced = content.len();
            } else {
                // As on Linux: the next call succeeds, although the unsynced bytes are lost.
                content.truncate(*synced);
            }
        }
        result
    }

    fn replace(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.step()?.files.insert(name.into(), (bytes.to_vec(), bytes.len()));
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.step()?;
        let file = files.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.step()?.files.remove(name).map(drop).ok_or(io::ErrorKind::NotFound.into())
    }

    fn now(&self) -> u64 {
        self.lock().now
    }
}
