//! The files of a folder in memory, with crashes and faults.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::persist::folder::disk::Disk;
use crate::persist::folder::{Durability, Folder, FolderError};
use crate::slices::Spilled;

/// A disk in memory that loses unsynced bytes in a crash, and fails on request. With it, programs
/// test how they use a [`Folder`](crate::Folder). Clones are the same disk.
///
/// ```
/// use rejoin::sim::SimulatedDisk;
/// use rejoin::{Folder, OrSet, Replica};
///
/// let disk = SimulatedDisk::default();
/// let mut folder = Folder::open_simulated(&disk)?;
/// let mut cart: Replica<OrSet<String>> = folder.recover("cart")?;
/// cart.edit(|cart| cart.insert("tea".into()));
/// folder.store("cart", &mut cart)?;
/// cart.edit(|cart| cart.insert("milk".into()));
/// folder.append("cart", &mut cart)?; // no fsync yet
///
/// let again: Replica<OrSet<String>> = Folder::open_simulated(&disk.crash(|_| 0))?.recover("cart")?;
/// assert!(again.contains("tea") && !again.contains("milk"));
/// # Ok::<(), rejoin::persist::folder::FolderError>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct SimulatedDisk(Arc<Mutex<State>>);

#[derive(Clone, Debug, Default)]
struct State {
    /// The content of each file, and how much of it is durable.
    files: BTreeMap<String, (Vec<u8>, usize)>,
    current: Option<String>,
    /// The number of operations until the disk fails.
    fails_in: Option<u32>,
    /// The time in milliseconds since the Unix epoch.
    now: u64,
}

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

impl Folder {
    /// Opens a folder on a simulated disk (feature `sim`).
    ///
    /// # Errors
    ///
    /// [`FolderError`] if its files are damaged, or if the disk fails meanwhile.
    pub fn open_simulated(disk: &SimulatedDisk) -> Result<Self, FolderError> {
        Folder::on(Box::new(disk.clone()), Durability::Always)
    }
}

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

    fn read_at(&self, name: &str, at: u64, len: u64) -> io::Result<Vec<u8>> {
        let (files, fit) = (self.lock(), |n| usize::try_from(n).unwrap_or(usize::MAX));
        let (content, _) = files.files.get(name).ok_or(io::ErrorKind::NotFound)?;
        let rest = content.get(fit(at)..).unwrap_or_default();
        Ok(rest[..fit(len).min(rest.len())].to_vec())
    }

    fn write_at(&mut self, name: &str, at: u64, bytes: &[u8], syncs: bool) -> io::Result<()> {
        let (mut files, at) = (self.step()?, usize::try_from(at).map_err(io::Error::other)?);
        let (content, synced) = files.files.get_mut(name).ok_or(io::ErrorKind::NotFound)?;
        content.resize(content.len().max(at + bytes.len()), 0);
        content[at..at + bytes.len()].copy_from_slice(bytes);
        *synced = if syncs { content.len() } else { at.min(*synced) };
        Ok(())
    }

    fn sync_file(&self, name: &str) -> io::Result<()> {
        if let Some((content, synced)) = self.step()?.files.get_mut(name) {
            *synced = content.len();
        }
        Ok(())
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

    fn spilled(&self, name: &str, at: u64, bytes: &[u8]) -> Option<Arc<dyn Spilled>> {
        // The copy stands for an open file, which can still be read after its removal.
        Some(Arc::new(self.read_at(name, at, bytes.len() as u64).ok()?))
    }

    fn now(&self) -> u64 {
        self.lock().now
    }
}

impl Spilled for Vec<u8> {
    fn read(&self) -> Option<Vec<u8>> {
        Some(self.clone())
    }
}
