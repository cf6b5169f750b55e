//! The work after writes of other nodes: their keys are indexed, end watches, and are spared by running removals.

use rejoin::Version;
use rejoin::replica::MergedKey;

use super::Keyspace;
use super::entry::Blob;
use super::summary::Summary;

impl Keyspace {
    /// Returns the version of a shard before events of another node are applied, and marks the
    /// shard as unstored.
    pub(crate) fn watch(&mut self, shard: usize) -> Version {
        self.changed(shard);
        self.replica(shard).version().clone()
    }

    /// Updates the index after events of other nodes. Returns the keys to which they have written since
    /// `before`, each with its former deadline in the index; `None` if they are not known.
    pub(crate) fn touched(&mut self, shard: usize, before: &Version) -> Option<Vec<(Blob, Option<u64>)>> {
        self.note_increments_since(shard, before);
        self.measure_write();
        // With slices, the replica has noted the keys, so the log need not be decoded.
        let mut noted = self.all[shard].take_merged_keys();
        self.pack_batch();
        if self.merging.is_some() && self.all[shard].reaches(before) {
            // The last summary of a key counts.
            noted.reverse();
            noted.sort_by(|a, b| a.key.cmp(&b.key));
            noted.dedup_by(|a, b| a.key == b.key);
            return Some(noted.into_iter().map(|it| self.touch(shard, it, before)).collect());
        }
        // The log may not reach back to `before`. Then any key may have changed.
        let Some(delta) = self.all[shard].since(before) else {
            self.changes.add_all();
            self.changes.end_absences(|key| self.sharding.of(key) == shard);
            self.reindex(shard);
            let removed: Vec<Blob> =
                self.removed_keys().filter(|key| self.of(key) == shard).cloned().collect();
            removed.iter().for_each(|key| self.spare(key, before));
            if !self.flushes.is_empty() {
                for key in &self.written_since(shard, before) {
                    self.spare(key, before);
                    self.record_write(key);
                }
            }
            return None;
        };
        let keys = delta.change().iter().map(|(key, _)| MergedKey { key: key.clone(), summary: None });
        Some(keys.map(|key| self.touch(shard, key, before)).collect())
    }

    /// Returns the keys of a shard that have facts beyond a version. It visits all facts.
    pub(super) fn written_since(&self, shard: usize, before: &Version) -> Vec<Blob> {
        let keys = self.all[shard].iter().map(|(key, _)| key);
        keys.filter(|key| !before.covers(&self.token_against(key, before))).cloned().collect()
    }

    /// Updates the index for one key that another node has written.
    pub(super) fn touch(
        &mut self,
        shard: usize,
        merged: MergedKey<Blob>,
        before: &Version,
    ) -> (Blob, Option<u64>) {
        let MergedKey { key, summary } = merged;
        self.spare(&key, before);
        self.record_write(&key);
        self.changed_objects.add(&key);
        let deadline = match summary {
            Some(bits) => self.index_as(shard, &key, Summary::from_bits(bits)),
            None => self.index(shard, &key),
        };
        // With a former deadline, the other node may only have purged the key.
        if deadline.is_none() {
            self.changes.end_absence(&key);
        }
        (key, deadline)
    }
}
