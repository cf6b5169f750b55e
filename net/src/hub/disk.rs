//! The file below the database, which hides failed writes from it.
//!
//! After an error redb refuses all work, also reads, until it has checked the whole file. So a write that
//! fails is held in memory, and the fsync of its transaction repeats it until it succeeds. Readers go on
//! meanwhile, as they do during any fsync.

use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;

use redb::{BackendError, StorageBackend};
use tokio::sync::watch;

use crate::Error;

const RETRY: Duration = Duration::from_millis(500);

type Result<T = ()> = std::result::Result<T, BackendError>;

/// The state that a store shares with its disk.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// True during the transactions of rooms. The start and a restore fail at the first error.
    pub(super) is_patient: AtomicBool,
    pub(super) is_closing: AtomicBool,
    /// The error for which the present transaction waits.
    pub(super) failure: watch::Sender<Option<Error>>,
}

#[derive(Debug)]
pub(super) struct Disk<B> {
    file: B,
    /// `None` if nothing may reach the file.
    health: Option<Arc<Health>>,
    /// Only the thread of the transaction changes this, so it can keep a read lock while it waits.
    unsynced: RwLock<Unsynced>,
}

/// The operations since the last fsync. One that fails may lose all of them, although they have succeeded.
#[derive(Debug, Default)]
struct Unsynced {
    operations: Vec<Operation>,
    /// True if the file may lack them. It gets no further ones before the next fsync.
    is_held: bool,
}

#[derive(Debug)]
enum Operation {
    Write(u64, Vec<u8>),
    Resize(u64),
    Sync,
}

impl<B: StorageBackend> Disk<B> {
    pub(super) fn new(file: B, health: Arc<Health>) -> Self {
        Disk { file, health: Some(health), unsynced: RwLock::default() }
    }

    /// Returns a disk that keeps all writes in memory, such as those of a repair.
    pub(super) fn read_only(file: B) -> Self {
        Disk { file, health: None, unsynced: RwLock::new(Unsynced { is_held: true, ..Unsynced::default() }) }
    }

    fn unsynced(&self) -> RwLockReadGuard<'_, Unsynced> {
        self.unsynced.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn unsynced_mut(&self) -> RwLockWriteGuard<'_, Unsynced> {
        self.unsynced.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn patient(&self) -> Option<&Health> {
        self.health
            .as_deref()
            .filter(|health| health.is_patient.load(SeqCst) && !health.is_closing.load(SeqCst))
    }

    fn perform(&self, operation: &Operation) -> Result {
        match operation {
            Operation::Write(offset, data) => self.file.write(*offset, data),
            Operation::Resize(len) => self.file.set_len(*len),
            Operation::Sync => self.file.sync_data(),
        }
    }

    /// Performs an operation, or holds it. It never waits for a repair: redb may have a lock that readers need.
    fn begin(&self, operation: Operation) -> Result {
        let was_held = self.unsynced().is_held;
        if !was_held && self.patient().is_none() {
            return self.perform(&operation);
        }
        let is_held = was_held || matches!(operation, Operation::Sync) || self.perform(&operation).is_err();
        let mut unsynced = self.unsynced_mut();
        unsynced.is_held = is_held;
        unsynced.operations.push(operation);
        Ok(())
    }
}

impl<B: StorageBackend> StorageBackend for Disk<B> {
    fn len(&self) -> Result<u64> {
        let resized = |operation: &_| if let Operation::Resize(len) = operation { Some(*len) } else { None };
        self.unsynced().operations.iter().rev().find_map(resized).map_or_else(|| self.file.len(), Ok)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result {
        let unsynced = self.unsynced();
        if !unsynced.is_held {
            drop(unsynced);
            return self.file.read(offset, out);
        }
        let len = out.len();
        let within = |at: u64| usize::try_from(at.saturating_sub(offset)).map_or(len, |at| at.min(len));
        let (stored, missing) = out.split_at_mut(within(self.file.len()?));
        missing.fill(0);
        if !stored.is_empty() {
            self.file.read(offset, stored)?;
        }
        for operation in &unsynced.operations {
            match operation {
                Operation::Write(at, data) => {
                    let skipped = usize::try_from(offset.saturating_sub(*at)).unwrap_or(usize::MAX);
                    let data = data.get(skipped..).unwrap_or_default();
                    out[within(*at)..].iter_mut().zip(data).for_each(|(out, byte)| *out = *byte);
                }
                Operation::Resize(end) => out[within(*end)..].fill(0),
                Operation::Sync => {}
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result {
        self.begin(Operation::Resize(len))
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result {
        self.begin(Operation::Write(offset, data.into()))
    }

    fn sync_data(&self) -> Result {
        let unsynced = self.unsynced();
        // The fsync after growing only has to come before later writes, and redb has that lock meanwhile.
        let has_grown = matches!(unsynced.operations.last(), Some(Operation::Resize(_)));
        if self.health.is_none() || has_grown && self.patient().is_some() {
            drop(unsynced);
            return self.begin(Operation::Sync);
        }
        let mut repeated = if unsynced.is_held { &unsynced.operations[..] } else { &[] };
        while let Err(error) = repeated.iter().chain([&Operation::Sync]).try_for_each(|it| self.perform(it)) {
            let Some(health) = self.patient() else { return Err(error) };
            health.failure.send_replace(Some(Error::storage(error)));
            std::thread::sleep(RETRY);
            repeated = &unsynced.operations;
        }
        drop(unsynced);
        *self.unsynced_mut() = Unsynced::default();
        Ok(())
    }

    fn close(&self) -> Result {
        self.file.close()
    }

    /// Locks the whole file, which redb does if it cannot lock parts.
    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool> {
        match (start, end, &self.health) {
            (Bound::Unbounded, Bound::Unbounded, Some(_)) => self.file.try_lock_range(start, end),
            (Bound::Unbounded, Bound::Unbounded, None) => self.file.try_lock_shared_range(start, end),
            _ => Err(BackendError::Unsupported),
        }
    }
}
