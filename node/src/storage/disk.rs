//! The stored form of the keys: a [`Folder`] with one root for each shard.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use rejoin::persist::folder::{Folder, FolderError, Keep};
use rejoin::replica::Mark;
use rejoin::{Replica, ReplicaId};
use tracing::info;

use super::damage;
use crate::config::Durability;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::{CLUSTER, Roots, Sharding};

/// The longest time until a change is on the disk if nothing waits for it.
const SOON: Duration = Duration::from_millis(50);
/// The pause between two attempts while the disk fails.
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Disk {
    folder: Option<Folder>,
    durability: Durability,
    /// For each shard, the last record that was appended and is not known to be on the disk.
    marks: BTreeMap<usize, Mark>,
    /// The time of the next fsync, if anything was appended.
    sync_at: Option<Instant>,
    /// For each shard, the replica id under which this node has last written.
    ids: BTreeMap<usize, ReplicaId>,
}

impl Disk {
    /// Opens the data of a node. If `is_lazy` is true, the shards stay on the disk until they are
    /// [recovered](Self::recover). Fails if the data has another number of shards than `sharding`.
    pub(crate) fn open(
        data: &Path,
        sharding: Option<Sharding>,
        durability: Durability,
        history: Option<u32>,
        is_lazy: bool,
    ) -> Result<(Self, Keyspace), String> {
        if durability == Durability::None {
            return Ok((Disk::new(None, durability), Keyspace::new(sharding.unwrap_or_default())));
        }
        let clear = |error| damage::explain(data, error);
        let found = Sharding::read(data)?;
        let sharding = sharding.or(found).unwrap_or_default();
        match found {
            None => sharding.write(data).map_err(|error| clear(error.into()))?,
            Some(found) if found == sharding => {}
            Some(found) => {
                let advice = "leave the option out, or see `rejoin restore --help` to change the number";
                return Err(format!("--shards {sharding}: {} has {found} shards: {advice}", data.display()));
            }
        }
        let mut folder = Folder::open(data).map_err(clear)?;
        if is_lazy {
            // Otherwise a client would be the first to find a damaged shard.
            folder.verify().map_err(clear)?;
        }
        folder.on_snapshot(|root, bytes| info!(%root, bytes, "snapshot written"));
        if let Some(days) = history {
            folder.keep_history(if days == 0 { Keep::Nothing } else { Keep::Days(days) }).map_err(clear)?;
        }
        Disk::over(folder, sharding, durability, is_lazy).map_err(clear)
    }

    /// Recovers the data in a folder.
    pub(crate) fn over(
        mut folder: Folder,
        sharding: Sharding,
        durability: Durability,
        is_lazy: bool,
    ) -> Result<(Self, Keyspace), FolderError> {
        let mut keys = Keyspace::new(sharding);
        if is_lazy {
            keys.loaded = Roots::from_iter([CLUSTER]);
        }
        for root in keys.loaded.members().to_vec() {
            *keys.replica(root) = folder.recover(&name(root))?;
        }
        sharding.all().for_each(|shard| keys.reindex(shard));
        // The folder appends the events since the last record, which it takes from the log of the
        // replica.
        keys.keep_logs();
        let mut disk = Disk::new(Some(folder), durability);
        for root in keys.loaded.members().to_vec() {
            disk.remember_id(root, keys.replica(root));
        }
        Ok((disk, keys))
    }

    /// Returns the shards that the disk has.
    pub(crate) fn shards(&self) -> impl Iterator<Item = usize> {
        self.folder.iter().flat_map(Folder::roots).filter_map(|name| name.strip_prefix("keys-")?.parse().ok())
    }

    /// Returns a shard as it was last stored, or an empty one.
    pub(crate) fn recover(&mut self, shard: usize) -> Result<Replica<Keys>, FolderError> {
        let replica =
            self.folder.as_mut().map_or_else(|| Ok(Replica::new()), |folder| folder.recover(&name(shard)))?;
        self.remember_id(shard, &replica);
        Ok(replica)
    }

    /// Records the id of a recovered replica, unless that has events and none under this id.
    fn remember_id(&mut self, root: usize, replica: &Replica<Keys>) {
        if replica.version().is_empty() || replica.version().last(replica.id()) > 0 {
            self.ids.insert(root, replica.id());
        }
    }

    /// Writes a snapshot of a shard, after which [`release`](Self::release) has nothing to write.
    pub(crate) fn compact(&mut self, shard: usize, replica: &mut Replica<Keys>) -> Result<(), FolderError> {
        if let Some(folder) = &mut self.folder {
            folder.compact(&name(shard), replica)?;
        }
        self.marks.remove(&shard);
        Ok(())
    }

    /// Drops a shard, so that it can be recovered again.
    pub(crate) fn release(&mut self, shard: usize, replica: Replica<Keys>) -> Result<(), FolderError> {
        self.folder.as_mut().map_or(Ok(()), |folder| folder.release(&name(shard), replica))
    }

    fn new(folder: Option<Folder>, durability: Durability) -> Self {
        Disk { folder, durability, marks: BTreeMap::new(), sync_at: None, ids: BTreeMap::new() }
    }

    /// Stores the writes since the last call. After a failure, the next call tries again.
    pub(crate) fn store(&mut self, keys: &mut Keyspace) -> Result<(), FolderError> {
        while let Some(&root) = keys.unstored.members().last() {
            if let Some(folder) = &mut self.folder {
                let mark = folder.append(&name(root), keys.replica(root));
                // A failure is over only when a sync has succeeded.
                keys.is_awaited |= mark.is_err();
                self.marks.insert(root, mark.inspect_err(|_| self.sync_at = Some(Instant::now() + PAUSE))?);
                self.sync_at.get_or_insert_with(|| Instant::now() + SOON);
                let id = keys.replica(root).id();
                if keys.replica(root).version().last(id) > 0 && self.ids.insert(root, id) != Some(id) {
                    info!(root = %name(root), %id, "writing under a new replica id");
                }
            }
            keys.unstored.remove(root);
        }
        let is_urgent = self.durability == Durability::Always && keys.is_awaited;
        let is_due = self.sync_at.is_some_and(|at| is_urgent || at <= Instant::now());
        if is_due && let Some(folder) = &mut self.folder {
            if let Err(error) = folder.sync() {
                // After a failed sync, the system may have dropped any of the written pages. So all
                // shards are stored again.
                keys.loaded.members().iter().for_each(|root| keys.unstored.insert(*root));
                keys.is_awaited = true;
                self.sync_at = Some(Instant::now() + PAUSE);
                return Err(error);
            }
            self.sync_at = None;
            while let Some((root, mark)) = self.marks.pop_first() {
                // From now on, links may send these events.
                keys.replica(root).stored(mark);
            }
        }
        keys.is_awaited = false;
        Ok(())
    }

    /// Returns the latest time for the next call of [`store`](Self::store).
    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.sync_at
    }

    pub(crate) fn close(self) -> Result<(), FolderError> {
        self.folder.map_or(Ok(()), Folder::close)
    }
}

/// Returns the name of a shard in the folder, or of the replica with everything else.
pub(crate) fn name(root: usize) -> String {
    if root == CLUSTER { "cluster".into() } else { format!("keys-{root}") }
}

#[cfg(test)]
mod tests {
    use rejoin::sim::SimulatedDisk;

    use super::*;
    use crate::keyspace::entry::{NEVER, StringValue};

    fn open(disk: &SimulatedDisk) -> (Disk, Keyspace) {
        Disk::over(Folder::open_simulated(disk).unwrap(), Sharding::default(), Durability::Always, false)
            .unwrap()
    }

    /// The numbers grow, so a reader can tell an older text from a newer one.
    fn read(keys: &Keyspace, key: u8) -> u32 {
        let text = keys.text(&[key]).unwrap().unwrap_or_default().into_owned();
        String::from_utf8(text).unwrap().parse().unwrap_or_default()
    }

    #[test]
    fn only_changes_that_something_waits_for_are_synced_at_once() {
        let disk = SimulatedDisk::default();
        let ((mut store, mut keys), mut other) = (open(&disk), Keyspace::new(Sharding::default()));
        let write = |keys: &mut Keyspace| keys.set_string(b"a", StringValue::new(&b"1"[..], NEVER));
        let shard = keys.of(b"a");
        for _ in 0..2 {
            write(&mut keys);
            store.store(&mut keys).unwrap();
            assert_eq!((disk.unsynced(), store.timeout()), (0, None));
            write(&mut other);
            keys.all[shard].join_ref(other.all[shard].state());
            keys.unstored.insert(shard);
            let begun = Instant::now();
            store.store(&mut keys).unwrap();
            assert!(store.timeout().is_some() || begun.elapsed() >= SOON);
        }
    }

    /// The disk fails now and then, and a crash keeps any part of what it has not confirmed.
    /// `REJOIN_CRASHES` sets how many there are: 10,000 take two minutes.
    #[test]
    fn a_crash_or_a_failing_disk_loses_no_confirmed_write() {
        let crashes =
            std::env::var("REJOIN_CRASHES").map_or(200, |crashes| crashes.parse().expect("a number"));
        let mut disk = SimulatedDisk::default();
        let (mut store, mut keys) = open(&disk);
        // Another node, which receives only stored events.
        let mut told: Vec<Replica<Keys>> = keys.sharding.all().map(|_| Replica::new()).collect();
        let (mut confirmed, mut last, mut failures) = (BTreeMap::new(), 0, 0);
        for crash in 0..crashes {
            let mut written = confirmed.clone();
            for _ in 0..fastrand::usize(1..20) {
                last += 1;
                let key = fastrand::u8(..40);
                keys.set_string(&[key], StringValue::new(last.to_string().into_bytes(), NEVER));
                written.insert(key, last);
                if fastrand::u8(..10) == 0 {
                    disk.fail_in(fastrand::u32(..8));
                }
                if fastrand::bool() {
                    continue;
                }
                if store.store(&mut keys).is_err() {
                    failures += 1;
                    continue;
                }
                confirmed.clone_from(&written);
                told.iter_mut()
                    .enumerate()
                    .for_each(|(root, told)| _ = told.join_ref(keys.replica(root).state()));
            }
            disk = disk.crash(|unsynced| fastrand::usize(..=unsynced));
            (store, keys) = open(&disk);
            for (key, least) in &mut confirmed {
                let found = read(&keys, *key);
                assert!((*least..=written[key]).contains(&found), "crash {crash}: {found} of {least}");
                *least = found;
            }
            assert!(
                keys.sharding.all().all(|root| keys.replica(root).has(told[root].version())),
                "crash {crash}"
            );
        }
        // If one event had two values, equal versions would have different data.
        store.store(&mut keys).unwrap();
        for (root, told) in told.iter_mut().enumerate() {
            told.join_ref(keys.replica(root).state());
            assert_eq!(told.state(), keys.replica(root).state());
        }
        assert!(failures > 0);
    }
}
