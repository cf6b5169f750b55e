//! The stored form of the keys: a [`Folder`] with one root for each shard.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rejoin::persist::folder::{Folder, FolderError, Keep, PartialRecovery};
use rejoin::replica::{LogBounds, Mark};
use rejoin::{Replica, ReplicaId};
use tracing::info;

use super::StorageError;
use super::files::{self, SHARDS_FILE};
use crate::config::Durability;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::{CLUSTER, Sharding};
use crate::keyspace::slices::SHARD_SLICE_BYTES;
use crate::system::{allocated, clock, free_aside};

/// The longest time until a change is on the disk if nothing waits for it, in milliseconds.
const MAX_SYNC_DELAY: u64 = 50;
/// The pause between two attempts while the disk fails, in milliseconds.
const PAUSE: u64 = 1_000;
/// The size of the log below which a single shard gets no snapshot, as with the append-only file of Redis.
pub(super) const MIN_LOG_BYTES: u64 = 64 << 20;
/// The same for each of several shards. However small they are, each snapshot takes a file and some fsyncs.
const LOG_BYTES_PER_SHARD: u64 = 128 << 10;
/// The number of events after which a shorter log gets one too, since a start replays each.
const MAX_LOG_EVENTS: u64 = 1_000_000;

/// The maximum number of replicas that are asked at a time to begin their snapshots. Some may have other work.
const MAX_TRIED: usize = 32;

/// The number of events beyond which a closed shard may take long to free.
const MAX_FREED_EVENTS: u128 = 100_000;

/// The times of the last two fsyncs of the log, in milliseconds since the Unix epoch.
static SYNCED_AT: [AtomicU64; 2] = [const { AtomicU64::new(0) }; 2];

/// Returns true while keys are written continually. Any thread may ask.
pub(super) fn is_log_busy() -> bool {
    clock().abs_diff(SYNCED_AT[0].load(Relaxed)) < 3 * MAX_SYNC_DELAY
}

/// The options of a node that concern its disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    /// The days for which the history is kept, if that is to change.
    pub(crate) history: Option<u32>,
    /// The limit for the memory of a node without an engine, in bytes.
    pub(crate) memory: Option<u64>,
}

pub(crate) struct Disk {
    folder: Option<Folder>,
    /// The directory, unless the folder is simulated.
    data: Option<PathBuf>,
    durability: Durability,
    /// For each shard, the last record that was appended and is not known to be on the disk.
    marks: BTreeMap<usize, Mark>,
    /// The monotonic time of the next fsync, if anything was appended.
    sync_at: Option<u64>,
    /// The [logged bytes](Keyspace::logged_bytes) of a cache at the last fsync.
    synced_bytes: u64,
    /// The logged events of a single shard at that time.
    synced_events: u64,
    /// The monotonic time at which an idle replica is next given the chance of a snapshot.
    idle_at: u64,
    /// The earliest monotonic time for the next retry.
    retry_at: u64,
    /// For each shard, the replica id under which this node has last written.
    ids: BTreeMap<usize, ReplicaId>,
    /// The large shards that are being read, being stored after that, and being stored before they leave the memory.
    opening: Option<(usize, Box<PartialRecovery<Keys>>)>,
    repairing: BTreeMap<usize, Box<Replica<Keys>>>,
    closing: Option<(usize, Box<Replica<Keys>>)>,
    /// True from a failure of such a close until another one succeeds. Closing then takes one step, so that the shard
    /// stays open if it fails again.
    has_close_failed: bool,
}

impl Disk {
    /// Opens the data of a node. If `is_lazy` is true, the shards stay on the disk until they are
    /// [recovered](Self::recover). Fails if the data has another number of shards than `sharding`.
    pub(crate) fn open(
        data: &Path,
        sharding: Option<Sharding>,
        durability: Durability,
        Options { history, memory }: Options,
        is_lazy: bool,
    ) -> Result<(Self, Keyspace), StorageError> {
        if durability == Durability::None {
            return Ok((Disk::none(), Keyspace::new(sharding.unwrap_or_default())));
        }
        let clear = |error| files::explain(data, error);
        let found = Sharding::read(data)?;
        let sharding = sharding.or(found).unwrap_or_default();
        match found {
            None => sharding.write(data).map_err(|error| clear(error.into()))?,
            Some(found) if found == sharding => {}
            Some(found) => {
                return Err(StorageError::OtherSharding { data: data.into(), wanted: sharding, found });
            }
        }
        let mut folder = Folder::open(data).map_err(clear)?;
        if is_lazy {
            // Otherwise a client would be the first to find a damaged shard.
            folder.verify().map_err(clear)?;
        }
        folder.set_min_log_bytes(match sharding.count() as u64 {
            1 => MIN_LOG_BYTES,
            shards => (shards * LOG_BYTES_PER_SHARD).clamp(MIN_LOG_BYTES / 16, MIN_LOG_BYTES),
        });
        // Only a single shard gets other bounds afterwards.
        if let Some(memory) = memory.filter(|_| sharding.count() == 1) {
            // The peers of a cache lack at most a fortieth of its limit.
            let LogBounds { entries, bytes } = LogBounds::default();
            let share = (memory / 32).min(bytes);
            folder.set_log_bounds(LogBounds {
                entries: (entries as u64 * share / bytes) as usize,
                bytes: share,
            });
        }
        folder.on_snapshot(|root, bytes| info!(%root, bytes, "snapshot written"));
        if let Some(days) = history {
            folder.keep_history(if days == 0 { Keep::Nothing } else { Keep::Days(days) }).map_err(clear)?;
        }
        let (disk, keys) =
            Disk::over(folder, sharding, durability, is_lazy, ReplicaId::random).map_err(clear)?;
        Ok((Disk { data: Some(data.into()), ..disk }, keys))
    }

    /// Returns a disk that stores nothing.
    pub(crate) fn none() -> Self {
        Disk::new(None, Durability::None)
    }

    /// Recovers the data in a folder. The recovered replicas take new ids from `ids`.
    pub(crate) fn over(
        mut folder: Folder,
        sharding: Sharding,
        durability: Durability,
        is_lazy: bool,
        ids: fn() -> ReplicaId,
    ) -> Result<(Self, Keyspace), FolderError> {
        // After a restart, most shards with records in the logs stay closed for a while.
        if is_lazy {
            // A node with a full disk still serves reads. Its first commit reports the error.
            _ = folder.expect_slices();
        }
        let mut keys = if is_lazy { Keyspace::unloaded(sharding) } else { Keyspace::new(sharding) };
        for root in keys.loaded().members().to_vec() {
            keys.load(root, folder.recover_with_ids(&name(root), ids)?);
        }
        // The folder appends the events since the last record, which it takes from the log of the
        // replica.
        keys.keep_logs();
        let mut disk = Disk::new(Some(folder), durability);
        for root in keys.loaded().members().to_vec() {
            disk.remember_id(root, keys.replica(root));
        }
        Ok((disk, keys))
    }

    /// Lets recovered keys use slices, and appends them before clients are served. Otherwise a client would wait
    /// for a whole snapshot: the first append writes one after a torn tail or many starts, and also
    /// if the log became full before the folder knew of the slices.
    pub(crate) fn store_recovered(&mut self, keys: &mut Keyspace) {
        keys.use_slices();
        // The last one is appended first. If the log is full, the folder copies the records of all others.
        for root in keys.loaded().members().to_vec().into_iter().rev() {
            if !keys.replica(root).is_empty() {
                keys.store_later(root);
            }
        }
        // The first commit tries again, and reports the error.
        _ = self.store(keys, 0);
    }

    /// Returns the shards that the disk has.
    pub(crate) fn shards(&self) -> impl Iterator<Item = usize> {
        self.folder.iter().flat_map(Folder::roots).filter_map(root_of).filter(|root| *root != CLUSTER)
    }

    /// Returns a shard as it was last stored, or an empty one.
    pub(crate) fn recover(&mut self, shard: usize) -> Result<Replica<Keys>, FolderError> {
        let replica =
            self.folder.as_mut().map_or_else(|| Ok(Replica::new()), |folder| folder.recover(&name(shard)))?;
        self.remember_id(shard, &replica);
        Ok(replica)
    }

    /// Does the same in steps. Returns `None` until the last one. Another shard that was being read is given up.
    pub(crate) fn recover_some(&mut self, shard: usize) -> Result<Option<Replica<Keys>>, FolderError> {
        let Some(folder) = &mut self.folder else { return Ok(Some(Replica::new())) };
        if let Some((_, replica)) = self.closing.take_if(|(closing, _)| *closing == shard) {
            return Ok(Some(*replica));
        }
        if let Some(replica) = self.repairing.remove(&shard) {
            return Ok(self.repair_recovered(shard, replica));
        }
        self.opening.take_if(|(opening, _)| *opening != shard).into_iter().for_each(free_aside);
        let is_large = self.opening.is_some();
        let partial =
            self.opening.take().map_or_else(|| folder.begin_recovery(&name(shard)), |(_, it)| Ok(*it))?;
        match folder.recover_some(partial)? {
            ControlFlow::Continue(partial) => {
                self.opening = Some((shard, Box::new(partial)));
                Ok(None)
            }
            ControlFlow::Break(replica) => {
                self.remember_id(shard, &replica);
                // A failed snapshot would stop the writes to all shards, and this one may only be read.
                let has_room = || self.data.as_deref().is_none_or(|data| free_bytes(data) > allocated());
                let may_repair = is_large && has_room();
                Ok(if may_repair { self.repair_recovered(shard, Box::new(replica)) } else { Some(replica) })
            }
        }
    }

    /// Writes a slice of the snapshot that a shard needs after a torn log, and returns the shard after the last one.
    /// Its first append would write all of them at once.
    fn repair_recovered(&mut self, shard: usize, mut replica: Box<Replica<Keys>>) -> Option<Replica<Keys>> {
        replica.use_slices(SHARD_SLICE_BYTES);
        // On a failing disk the shard still serves reads. The next commit reports the error.
        let folder = self.folder.as_mut().filter(|_| self.retry_at == 0);
        if folder.is_none_or(|folder| folder.repair(&name(shard), &mut replica).unwrap_or(true)) {
            return Some(*replica);
        }
        self.repairing.insert(shard, replica);
        None
    }

    /// Returns the shards that are read, and whose recovery goes on with a snapshot. They write these one after the other.
    pub(crate) fn repairing(&self) -> impl Iterator<Item = usize> {
        self.repairing.keys().copied()
    }

    /// Returns the shard that is partly read.
    pub(crate) fn opening(&self) -> Option<usize> {
        self.opening.as_ref().map(|(shard, _)| *shard)
    }

    /// Records the id of a recovered replica, unless that has events and none under this id.
    fn remember_id(&mut self, root: usize, replica: &Replica<Keys>) {
        if replica.version().is_empty() || replica.version().last(replica.id()) > 0 {
            self.ids.insert(root, replica.id());
        }
    }

    /// Stores a shard. Returns true if [`release`](Self::release) has nothing to write afterwards, and false
    /// if the shard is too large for that.
    pub(crate) fn compact_some(
        &mut self,
        shard: usize,
        replica: &mut Replica<Keys>,
    ) -> Result<bool, FolderError> {
        let is_done = match &mut self.folder {
            None => true,
            Some(folder) if self.has_close_failed => folder.compact(&name(shard), replica).map(|()| true)?,
            Some(folder) => folder.compact_some(&name(shard), replica)?,
        };
        self.has_close_failed = false;
        self.marks.remove(&shard);
        Ok(is_done)
    }

    /// Deletes a shard. Its replica must then be dropped instead of released.
    pub(crate) fn remove(&mut self, shard: usize) -> Result<(), FolderError> {
        self.folder.as_mut().map_or(Ok(()), |folder| folder.remove(&name(shard)))?;
        self.marks.remove(&shard);
        Ok(())
    }

    /// Drops a shard, so that it can be recovered again.
    pub(crate) fn release(&mut self, shard: usize, replica: Replica<Keys>) -> Result<(), FolderError> {
        let Some(folder) = &mut self.folder else { return Ok(()) };
        let is_large = replica.version().dot_count() > MAX_FREED_EVENTS;
        let state = folder.release(&name(shard), replica)?;
        if is_large {
            free_aside(state);
        }
        Ok(())
    }

    /// Releases a shard after the next calls of [`store`](Self::store) have written its snapshot. No other one may
    /// [wait for that](Self::is_closing).
    pub(crate) fn release_later(&mut self, shard: usize, replica: Replica<Keys>) {
        debug_assert!(!self.is_closing());
        self.closing = Some((shard, Box::new(replica)));
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.closing.is_some()
    }

    /// Returns the shard whose snapshot has failed while it was closing. It must be [recovered](Self::recover_some).
    pub(crate) fn failed_close(&self) -> Option<usize> {
        self.closing.as_ref().filter(|_| self.has_close_failed).map(|(shard, _)| *shard)
    }

    fn continue_closing(&mut self, now: u64) -> Result<(), FolderError> {
        let closing = self.closing.as_mut().filter(|_| !self.has_close_failed);
        let Some((folder, (shard, replica))) = self.folder.as_mut().zip(closing) else { return Ok(()) };
        replica.work(now);
        let is_done =
            folder.compact_some(&name(*shard), replica).inspect_err(|_| self.has_close_failed = true)?;
        // The next snapshot waits for an fsync.
        if !folder.is_saving() {
            self.sync_at = Some(now);
        }
        self.closing.take_if(|_| is_done).map_or(Ok(()), |(shard, replica)| self.release(shard, *replica))
    }

    fn new(folder: Option<Folder>, durability: Durability) -> Self {
        Disk {
            folder,
            data: None,
            durability,
            marks: BTreeMap::new(),
            sync_at: None,
            synced_bytes: 0,
            synced_events: 0,
            idle_at: 0,
            retry_at: 0,
            ids: BTreeMap::new(),
            opening: None,
            repairing: BTreeMap::new(),
            closing: None,
            has_close_failed: false,
        }
    }

    /// Stores the writes since the last call, at a monotonic time. After a failure, the next call
    /// tries again.
    pub(crate) fn store(&mut self, keys: &mut Keyspace, now: u64) -> Result<(), FolderError> {
        let stored = self.try_store(keys, now);
        self.retry_at = if stored.is_err() && keys.disk_error().is_some() { now + PAUSE } else { 0 };
        stored
    }

    /// Lets the next call of [`store`](Self::store) fsync, also with relaxed durability. Returns false without a disk.
    pub(crate) fn request_sync(&mut self) -> bool {
        // After a failure, the time is that of the retry.
        if self.folder.is_some() && self.retry_at == 0 {
            self.sync_at = Some(0);
        }
        self.folder.is_some()
    }

    /// Writes a slice of the snapshots that a failure has made necessary. Returns true once the next
    /// [`store`](Self::store) has no long work, and false also for a while after a retry has failed.
    pub(crate) fn repair(&mut self, keys: &mut Keyspace, now: u64) -> Result<bool, FolderError> {
        // Several shards are saved together, or a crash could keep one half of a `RENAME`.
        let Some(folder) = self.folder.as_mut().filter(|_| keys.shards().len() == 1 && now >= self.retry_at)
        else {
            return Ok(now >= self.retry_at);
        };
        for root in keys.loaded().members().to_vec() {
            let is_done = folder.repair(&name(root), keys.replica_mut(root));
            self.retry_at = if is_done.is_ok() { now } else { now + PAUSE };
            self.sync_at = Some(self.retry_at);
            if !is_done? {
                // A merge or a settling must end first.
                keys.work(now, true);
                keys.work_on_cluster(now, true);
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn try_store(&mut self, keys: &mut Keyspace, now: u64) -> Result<(), FolderError> {
        if let Some(folder) = &mut self.folder
            && let Err(error) = append_coupled(folder, keys)
        {
            keys.set_awaited(true);
            self.sync_at = Some(now + PAUSE);
            return Err(error);
        }
        let saved = self.continue_closing(now).and_then(|()| self.save_idle(keys, now));
        saved.inspect_err(|_| (self.sync_at, self.idle_at) = (Some(now + PAUSE), now + PAUSE))?;
        while let Some(&root) = keys.unstored().last() {
            if let Some(folder) = &mut self.folder {
                let mark = folder.append(&name(root), keys.replica_mut(root));
                // A failure is over only when a sync has succeeded.
                keys.set_awaited(keys.is_awaited() || mark.is_err());
                self.marks.insert(root, mark.inspect_err(|_| self.sync_at = Some(now + PAUSE))?);
                self.sync_at.get_or_insert(now + MAX_SYNC_DELAY);
                let id = keys.replica(root).id();
                if keys.replica(root).version().last(id) > 0 && self.ids.insert(root, id) != Some(id) {
                    info!(root = %name(root), %id, "writing under a new replica id");
                }
            }
            keys.appended(root);
        }
        // Links send only durable events, so writers that wait for a peer also wait for this fsync.
        // Slices and writes are in memory twice until then, and a cache would evict its keys for many.
        let logged = if keys.is_cache() { keys.logged_bytes() } else { 0 };
        let is_urgent = self.durability == Durability::Always && keys.is_awaited()
            || keys.is_backlogged()
            || keys.is_cache()
                && (keys.received_steps() > 0 || logged.abs_diff(self.synced_bytes) > keys.log_bytes().1 / 4);
        let is_due = self.sync_at.is_some_and(|at| is_urgent || at <= now);
        if is_due && let Some(folder) = &mut self.folder {
            if let Err(error) = folder.sync() {
                // After a failed sync, the system may have dropped any of the written pages. So all
                // shards are stored again.
                keys.loaded().members().to_vec().into_iter().for_each(|root| keys.store_later(root));
                keys.set_awaited(true);
                self.sync_at = Some(now + PAUSE);
                return Err(error);
            }
            (self.sync_at, self.synced_bytes) = (None, logged);
            if folder.is_saving() {
                folder.set_spare_log_bytes(self.data.as_deref().map_or(0, free_bytes) / 4);
            }
            if let [only] = keys.shards() {
                let before = std::mem::replace(&mut self.synced_events, only.logged_events());
                let size =
                    min_log_bytes([before, self.synced_events], only.logged_bytes(), self.data.as_deref());
                size.into_iter().for_each(|bytes| folder.set_min_log_bytes(bytes));
            }
            SYNCED_AT[0].store(SYNCED_AT[1].swap(clock(), Relaxed), Relaxed);
            while let Some((root, mark)) = self.marks.pop_first() {
                // From now on, links may send these events.
                keys.replica_mut(root).stored(mark);
            }
        }
        keys.set_awaited(false);
        Ok(())
    }

    /// Continues or begins the snapshot of a replica without changes. The old logs would stay for it.
    fn save_idle(&mut self, keys: &mut Keyspace, now: u64) -> Result<(), FolderError> {
        let is_due = |folder: &&mut Folder| folder.is_saving() || now >= self.idle_at;
        let Some(folder) = self.folder.as_mut().filter(is_due).filter(|_| keys.disk_error().is_none()) else {
            return Ok(());
        };
        let was_saving = folder.is_saving();
        self.idle_at = now + if was_saving { 0 } else { MAX_SYNC_DELAY };
        let due = folder.due_snapshots().filter_map(root_of).take(if was_saving { 1 } else { MAX_TRIED });
        let idle = due.filter(|root| keys.loaded().contains(*root) && !keys.unstored().contains(root));
        for root in idle.collect::<Vec<_>>() {
            folder.append(&name(root), keys.replica_mut(root))?;
            // The next snapshot waits for an fsync.
            if !folder.is_saving() {
                self.sync_at = Some(now);
            }
        }
        Ok(())
    }

    /// Returns true while each call of [`store`](Self::store) writes a part of a snapshot.
    pub(crate) fn is_saving(&self) -> bool {
        self.folder.as_ref().is_some_and(Folder::is_saving)
    }

    /// Returns the latest time for the next call of [`store`](Self::store).
    pub(crate) fn timeout(&self) -> Option<u64> {
        self.sync_at
    }

    pub(crate) fn close(self) -> Result<(), FolderError> {
        self.folder.map_or(Ok(()), Folder::close)
    }
}

/// Returns the size below which the log of a single shard gets no snapshot, from its events at the last two fsyncs and
/// its bytes; `None` if that stays. Few large writes may fill as many bytes as the data occupies in memory, if the disk has room:
/// they are replayed quickly, while a snapshot of small keys has few bytes and takes long.
fn min_log_bytes([before, events]: [u64; 2], bytes: u64, data: Option<&Path>) -> Option<u64> {
    if before / MAX_LOG_EVENTS != events / MAX_LOG_EVENTS {
        // Each event has more than a byte, so the log is larger than this.
        return Some(MAX_LOG_EVENTS);
    }
    // The folder compares the size at an append, so a small one must last until then.
    let has_grown = events != before && (events > MAX_LOG_EVENTS || bytes > MIN_LOG_BYTES / 2);
    has_grown.then(|| allocated().min(data.map_or(0, free_bytes) / 8).max(MIN_LOG_BYTES))
}

/// Returns the room on the disk of a directory; 0 if that is not known.
fn free_bytes(data: &Path) -> u64 {
    cfg_select! {
        unix => rustix::fs::statvfs(data).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
        _ => 0,
    }
}

/// Appends the [coupled](Keyspace::coupled) shards in one batch. Their next `append` has the marks.
fn append_coupled(folder: &mut Folder, keys: &mut Keyspace) -> Result<(), FolderError> {
    let (names, shards): (Vec<_>, Vec<_>) =
        keys.coupled().into_iter().map(|(shard, replica)| (name(shard), replica)).unzip();
    if !names.is_empty() {
        folder.append_batch(&mut names.iter().map(String::as_str).zip(shards).collect::<Vec<_>>())?;
    }
    Ok(())
}

impl Sharding {
    /// Returns the number that a data directory has; `None` if the directory is new.
    pub(crate) fn read(data: &Path) -> Result<Option<Self>, StorageError> {
        let is_used = ["lock", "manifest"].iter().any(|file| data.join(file).is_file());
        let error = match files::read(data, SHARDS_FILE).map(|line| line?.parse().ok()) {
            Ok(found) if found.is_some() || !is_used => return Ok(found),
            Err(error @ FolderError::Io(_)) => error,
            // In another format, the file may be missing or have no digest.
            _ => Folder::check(data).err().unwrap_or(FolderError::Damaged { file: SHARDS_FILE.into() }),
        };
        Err(files::explain(data, error))
    }

    /// Records the number in a new data directory, before anything else is written there.
    pub(crate) fn write(self, data: &Path) -> io::Result<()> {
        files::write(data, SHARDS_FILE, &self.to_string())
    }
}

/// Returns the name of a shard in the folder, or of the replica with everything else.
pub(crate) fn name(root: usize) -> String {
    if root == CLUSTER { "cluster".into() } else { format!("keys-{root}") }
}

fn root_of(name: &str) -> Option<usize> {
    if name == "cluster" { Some(CLUSTER) } else { name.strip_prefix("keys-")?.parse().ok() }
}

#[cfg(test)]
mod tests;
