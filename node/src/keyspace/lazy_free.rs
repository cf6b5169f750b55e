//! Large removals, in several iterations of the event loop. Meanwhile the keys are hidden from readers.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use rejoin::Version;
use rejoin::kernel::Boxed;
use rejoin::kernel::Handle;

use super::entry::{Blob, Collections, ListPosition, NEVER, clear, delete};
use super::expiry::deadline_of;
use super::{Keyspace, Position, after};

/// The maximum number of members that one iteration of the event loop removes: some milliseconds of
/// work.
pub(super) const MAX_REMOVED_MEMBERS: usize = 4_000;

/// A removal of all keys, which takes several iterations.
pub(super) struct Flush {
    /// The version of each shard when it began. Later writes stay.
    before: Vec<Version>,
    /// The position of the next keys to remove.
    next: Position,
    /// The keys that were written since it began. No others are visible.
    pub(super) written: BTreeSet<Blob>,
}

impl Keyspace {
    /// Returns true while keys are removed a part at a time.
    pub(crate) fn is_removing(&self) -> bool {
        !self.hidden.is_empty() || self.flush.is_some()
    }

    /// Returns true if a removal of all keys is under way that has not reached this one, and
    /// nothing was written to the key since it began.
    pub(super) fn is_flushed(&self, key: &[u8]) -> bool {
        self.flush.as_ref().is_some_and(|flush| flush.before[self.of(key)].covers(&self.token(key)))
    }

    /// Hides a key with many members, so that it can be removed a part at a time. Returns false if
    /// it has few.
    pub(crate) fn hide(&mut self, key: &[u8]) -> bool {
        let is_large = self.get(key).is_some_and(|entry| entry.view().len() > MAX_REMOVED_MEMBERS);
        if is_large {
            self.hidden.insert(key.into());
            self.ranks.remove(key);
            self.changes.add(key);
            self.notify(b'g', "del", key);
        }
        is_large
    }

    /// Removes some members of a hidden key. Returns true if the key is gone, or was written to
    /// again.
    pub(crate) fn remove_some(&mut self, key: &Blob) -> bool {
        if !self.hidden.contains(key) {
            return true;
        }
        let (shard, now) = (self.of(key), self.now);
        let entry = self.all[shard].get(key).and_then(Boxed::get);
        // Another node may have replaced the collection by a text in between.
        let Some((entry, more)) = entry.and_then(|entry| Some((entry, entry.more.get()?))) else {
            self.remove(key);
            return true;
        };
        if entry.view().len() <= MAX_REMOVED_MEMBERS {
            self.remove(key);
            return true;
        }
        let members: Vec<Blob> = more.set.iter().take(MAX_REMOVED_MEMBERS).cloned().collect();
        let fields: Vec<Blob> =
            more.hash.iter().take(MAX_REMOVED_MEMBERS).map(|(name, _)| name.clone()).collect();
        let ranked: Vec<Blob> =
            more.sorted.iter().take(MAX_REMOVED_MEMBERS).map(|(member, _)| member.clone()).collect();
        let places: Vec<ListPosition> =
            more.list.iter().take(MAX_REMOVED_MEMBERS).map(|(place, _)| place.clone()).collect();
        self.writer_of(shard).edit_at(now, |keys| {
            let write = |more: &mut Handle<'_, Collections>| {
                members.iter().for_each(|member| _ = more.set.remove(member));
                fields.iter().for_each(|name| _ = more.hash.remove(name));
                ranked.iter().for_each(|member| _ = more.sorted.remove(member));
                places.iter().for_each(|place| _ = more.list.remove(place));
            };
            keys.entry(key.clone()).edit(|entry| entry.more.edit(write));
        });
        self.index(shard, key);
        false
    }

    /// Removes all keys of some shards.
    pub(crate) fn clear(&mut self, shards: Range<usize>) {
        // This removes everything that an unfinished flush would remove.
        self.flush.take_if(|_| shards.len() == self.all.len());
        self.ranks.clear();
        self.changes.add_all();
        let now = self.now;
        for shard in shards {
            // Deadlines stay as tombstones, as with `DEL`.
            let dated: Vec<Blob> =
                self.indexes[shard].due(Bound::Unbounded, NEVER).map(|(_, key)| key.clone()).collect();
            self.writer_of(shard).edit_at(now, |keys| {
                keys.retain(|_, entry| entry.get().is_some_and(|entry| deadline_of(entry.view()).is_some()));
                dated.into_iter().for_each(|key| keys.entry(key).edit(delete));
            });
            self.reindex(shard);
        }
    }

    /// Hides all keys, so that they can be removed a part at a time. Returns false if there are
    /// few.
    pub(crate) fn hide_all(&mut self) -> bool {
        if self.stored() <= MAX_REMOVED_MEMBERS {
            return false;
        }
        let before = self.all.iter().map(|shard| shard.version().clone()).collect();
        self.flush = Some(Flush { before, next: (0, None), written: BTreeSet::new() });
        self.ranks.clear();
        self.changes.add_all();
        true
    }

    /// Removes some of the keys that were hidden together. Returns true if none is left.
    pub(crate) fn flush_some(&mut self) -> bool {
        let Some(Flush { before, next: (shard, last), written }) = self.flush.take() else { return true };
        let keys = after(&self.all[shard], last.as_ref()).take(MAX_REMOVED_MEMBERS);
        let keys: Vec<Blob> = keys.map(|(key, _)| key.clone()).collect();
        let is_old = |key: &&Blob| before[shard].covers(&self.token(key));
        let (old, newer): (Vec<&Blob>, Vec<&Blob>) = keys.iter().partition(is_old);
        let now = self.now;
        if !old.is_empty() {
            self.writer_of(shard)
                .edit_at(now, |keys| old.iter().for_each(|key| keys.entry((*key).clone()).edit(delete)));
            old.iter().for_each(|key| _ = self.index(shard, key));
        }
        for key in newer {
            // Another node has written to the key since the flush began. That write stays, and the
            // older parts are removed. This fails for a number that was added to, which stays as a
            // whole.
            _ = self.write_within(key, &before[shard], clear);
        }
        let next = match keys.last() {
            Some(last) => (shard, Some(last.clone())),
            None => (shard + 1, None),
        };
        self.flush = (next.0 < self.all.len()).then_some(Flush { before, next, written });
        self.flush.is_none()
    }
}
