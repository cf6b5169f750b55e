//! The removal of all keys of a database. If they are many, they are hidden at once, and then removed in their order.

use std::collections::BTreeSet;
use std::ops::Range;

use rejoin::Version;
use rejoin::codec::Packed;

use super::{MAX_REMOVED_MEMBERS, Removal};
use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::{Blob, Entry, delete};

/// The removal of a database's keys in one shard.
pub(in crate::keyspace) struct Flush {
    /// The version of the shard when it began. Later writes stay.
    pub(super) before: Version,
    /// The last key that it has passed.
    last: Option<Blob>,
    /// The keys that were written since it began. No others are visible. They are hidden, or have no older facts.
    pub(in crate::keyspace) written: BTreeSet<Blob>,
    /// The number of those for which a step was lengthened.
    credited: usize,
}

impl Keyspace {
    /// Removes all keys of a database in some shards. A request that can wait only hides them if they are many.
    pub(crate) fn clear_lazily(&mut self, database: Database, shards: Range<usize>) {
        if self.unfinished.is_none() || !self.hide_all(database, shards.clone()) {
            self.clear(database, shards);
        }
    }

    /// Removes all keys of a database in some shards.
    pub(crate) fn clear(&mut self, database: Database, shards: Range<usize>) {
        for shard in shards {
            // This removes everything that an unfinished flush would remove.
            self.flushes.remove(&(shard, database));
            let all: Vec<Blob> = database
                .entries(&self.all[shard], None)
                .filter(|(_, entry)| !is_tombstone(entry))
                .map(|(key, _)| key.clone())
                .collect();
            self.delete_all(shard, &all);
            for key in &all {
                self.changes.add(key);
                self.signal_ready(key);
            }
        }
    }

    /// Hides those keys, so that they can be removed a part at a time. Returns false if there are few.
    pub(in crate::keyspace) fn hide_all(&mut self, database: Database, shards: Range<usize>) -> bool {
        // Each of many clients would count the same keys again.
        let is_running = shards.clone().any(|shard| self.flushes.contains_key(&(shard, database)));
        if !is_running && let Some(weight) = self.weight_with_all(database, shards.clone()) {
            self.deleted_weight = weight;
            return false;
        }
        // The writes that earlier removals have spared must go as well.
        for (key, removal) in &mut self.hidden {
            let shard = self.sharding.of(key);
            if Database::of(key) == database && shards.contains(&shard) {
                removal.seen.iter_mut().for_each(|seen| seen.clone_from(self.all[shard].version()));
                (removal.spared, removal.left) = (0, None);
            }
        }
        for shard in shards {
            let Some((key, _)) = database.entries(&self.all[shard], None).next() else { continue };
            // For the request, this key stands for all of them.
            self.unfinished.iter_mut().for_each(|unfinished| unfinished.push(key.clone()));
            let before = self.all[shard].version().clone();
            self.flushes.insert(
                (shard, database),
                Flush { before, last: None, written: BTreeSet::new(), credited: 0 },
            );
        }
        self.changes.add_database(database);
        self.signal_all_ready();
        true
    }

    /// Returns the weight of those keys, together with the others that the request has deleted, if one step can remove that.
    fn weight_with_all(&self, database: Database, shards: Range<usize>) -> Option<usize> {
        let mut entries = self.all[shards].iter().flat_map(|shard| database.entries(shard, None));
        entries.try_fold(self.deleted_weight, |sum, (key, entry)| {
            Some(sum + entry.peek().view().weight_with_key(key)).filter(|sum| *sum < MAX_REMOVED_MEMBERS)
        })
    }

    /// Returns true while the database of a key is flushed in its shard.
    pub(crate) fn is_flushing(&self, key: &[u8]) -> bool {
        self.flush_of(key).is_some()
    }

    /// Returns true if that is so, and nothing was written to the key since the flush began.
    pub(in crate::keyspace) fn is_flushed(&self, key: &[u8]) -> bool {
        self.flush_of(key).is_some_and(|flush| !flush.written.contains(key))
    }

    #[inline]
    fn flush_of(&self, key: &[u8]) -> Option<&Flush> {
        if self.flushes.is_empty() { None } else { self.flushes.get(&(self.of(key), Database::of(key))) }
    }

    /// Gives a key a removal of its own, if a flush has not reached it. A write of another node must not show the old value.
    pub(super) fn hide_flushed(&mut self, key: &[u8]) {
        let Some(Flush { before, last, written, .. }) = self.flush_of(key) else { return };
        let may_be_old = || self.is_large(key) || self.token_against(key, before).intersects(before);
        if Some(key) > last.as_deref() && !written.contains(key) && may_be_old() {
            self.hidden.insert(key.into(), Removal { seen: Some(before.clone()), ..Removal::default() });
        }
    }

    /// Removes some of the keys that were hidden together. Returns true if none is left.
    pub(crate) fn flush_some(&mut self) -> bool {
        let Some((&(shard, database), flush)) = self.flushes.first_key_value() else { return true };
        let mut keys = database.entries(&self.all[shard], flush.last.as_ref()).peekable();
        let is_old = |key: &Blob| !flush.written.contains(key);
        if let Some((key, _)) = keys.peek()
            && (self.hidden.contains_key(*key) || is_old(key) && self.is_large(key))
        {
            let key = (*key).clone();
            drop(keys);
            self.hidden.entry(key.clone()).or_default();
            if self.remove_some(&key) {
                self.flushes.entry((shard, database)).and_modify(|flush| flush.last = Some(key));
            }
            return false;
        }
        // Clients may create keys ahead of the flush faster than a fixed step passes them. A join adds many at once.
        let mut room = MAX_REMOVED_MEMBERS;
        let extra = (flush.written.len() - flush.credited).min(4 * room + self.pace.written);
        let (mut old, mut last, credited) = (Vec::new(), flush.last.as_ref(), flush.credited + extra);
        for (key, entry) in keys.take(room + extra) {
            let size = if is_old(key) { entry.peek().view().weight_with_key(key) } else { 0 };
            if size > room
                || size == MAX_REMOVED_MEMBERS && self.is_large(key)
                || self.hidden.contains_key(key)
            {
                break;
            }
            old.extend((is_old(key) && !is_tombstone(entry)).then(|| key.clone()));
            (room, last) = (room - size, Some(key));
        }
        let (has_more, last) = (database.entries(&self.all[shard], last).len() > 0, last.cloned());
        self.delete_all(shard, &old);
        if has_more {
            self.flushes
                .entry((shard, database))
                .and_modify(|flush| (flush.last, flush.credited) = (last, credited));
        } else {
            self.flushes.remove(&(shard, database));
        }
        self.flushes.is_empty()
    }

    /// Deletes keys in one transaction. Deadlines stay as tombstones, as with `DEL`.
    fn delete_all(&mut self, shard: usize, all: &[Blob]) {
        if !all.is_empty() {
            let now = self.now;
            self.writer_of(shard)
                .edit_at(now, |keys| all.iter().for_each(|key| delete(&mut keys.entry(key.clone()))));
            all.iter().for_each(|key| _ = self.index(shard, key));
        }
    }
}

/// Returns true if only the deadline of a deleted value is left. Another removal would leave it too.
fn is_tombstone(entry: &Packed<Entry>) -> bool {
    let is_bare = |entry: &Entry| entry.more.get().is_none() && entry.view().kind().is_none();
    !entry.is_packed() && is_bare(entry.get()) && entry.get().view().leaves_tombstone()
}
