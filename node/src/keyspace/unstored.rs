//! The writes that are not on the disk yet.

use rejoin::Replica;

use super::Keyspace;
use super::entry::Keys;
use crate::error::Cause;

impl Keyspace {
    /// Records that a replica has changes to store, and that something waits for their fsync.
    pub(crate) fn changed(&mut self, root: usize) {
        debug_assert!(self.loaded.contains(root), "shard {root} is closed");
        self.unstored.insert(root);
        self.is_awaited = true;
        self.writes += 1;
    }

    /// Records that a replica has changes to store, which nothing waits for.
    pub(crate) fn store_later(&mut self, root: usize) {
        self.unstored.insert(root);
    }

    /// Records that the changes of a replica are in the write-ahead log.
    pub(crate) fn appended(&mut self, root: usize) {
        self.unstored.remove(root);
        self.coupled.remove(&root);
    }

    /// Returns the shards whose changes a crash must keep together. Otherwise it could keep only the removal of
    /// a `RENAME` or an `LMOVE`.
    pub(crate) fn coupled(&mut self) -> Vec<(usize, &mut Replica<Keys>)> {
        let mut all = self.all.iter_mut().enumerate();
        let mut next = 0;
        let skips = self.coupled.iter().map(|shard| shard - std::mem::replace(&mut next, shard + 1));
        skips.filter_map(|skip| all.nth(skip)).collect()
    }

    /// Returns the replicas with changes that are not in the write-ahead log.
    pub(crate) fn unstored(&self) -> &[usize] {
        self.unstored.members()
    }

    /// Returns a number that grows with each write.
    pub(crate) fn writes(&self) -> u64 {
        self.writes
    }

    /// Returns true if something waits for the next fsync.
    pub(crate) fn is_awaited(&self) -> bool {
        self.is_awaited
    }

    pub(crate) fn set_awaited(&mut self, is_awaited: bool) {
        self.is_awaited = is_awaited;
    }

    /// Returns the error of the disk, while it fails.
    pub(crate) fn disk_error(&self) -> Option<&Cause> {
        self.disk_error.as_ref()
    }

    pub(crate) fn set_disk_error(&mut self, error: Option<Cause>) {
        self.disk_error = error;
    }
}
