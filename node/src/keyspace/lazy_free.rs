//! Large removals, in several iterations of the event loop. Meanwhile the keys are hidden from readers.
//!
//! A removal kills only the facts that it has seen. A hidden key has no others: the first write to it, of
//! this node or another, completes its removal at once. After a crash the remaining members are back, but
//! the removal was not confirmed either.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};

use rejoin::Version;
use rejoin::kernel::{DotMap, Handle, Newtype};

use super::entry::{Added, Blob, Collections, ListPosition, NEVER, Sorted, clear_increments, delete};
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

    /// Completes the removal of a key, if one is under way. A write calls this before it relies on the
    /// absence of a value: otherwise it would confirm a removal that a crash can still undo.
    pub(crate) fn finish_removal(&mut self, key: &[u8]) {
        let has_value = || self.view(key).is_some_and(|view| view.kind().is_some());
        if self.hidden.contains(key) || self.is_flushed(key) && has_value() {
            self.erase(key);
        }
    }

    /// Completes the removal of a hidden key to which another node may have written since `before`.
    /// Readers must see that write at once, since a quorum may count on this node.
    pub(super) fn reveal(&mut self, key: &[u8], before: &Version) {
        if self.hidden.remove(key) {
            self.remove_seen(key, before);
        }
    }

    /// Removes the facts of a key that a version covers. A counter cannot be reset in part, so one with
    /// later increments stays as a whole.
    fn remove_seen(&mut self, key: &[u8], seen: &Version) {
        let (Some(view), shard) = (self.view(key), &self.all[self.of(key)]) else { return };
        let is_later = |added: &Added| !seen.covers(&shard.token_of(added));
        let fields = [view.hash(), view.sorted()].into_iter().flatten().flat_map(DotMap::iter);
        let counted = fields.filter(|(_, field)| field.added.get().is_some_and(is_later));
        let kept: BTreeSet<Blob> = counted.map(|(name, _)| name.clone()).collect();
        let keeps_number = view.added().is_some_and(is_later);
        let removed = self.write_within(key, seen, |entry| {
            if kept.is_empty() && !keeps_number {
                return delete(entry);
            }
            if !keeps_number {
                entry.text.clear();
                clear_increments(entry);
            }
            entry.more.edit(|more| {
                more.set.clear();
                more.list.clear();
                more.hash.retain(|name, _| kept.contains(name));
                more.sorted.edit(|sorted| sorted.inner().retain(|member, _| kept.contains(member)));
                more.pages.clear();
            });
        });
        debug_assert!(removed.is_ok(), "only a counter with later increments can be stale");
    }

    /// Hides a key with many members, so that it can be removed a part at a time. Returns false if
    /// it has few.
    pub(crate) fn hide(&mut self, key: &[u8]) -> bool {
        let is_large = self.get(key).is_some_and(|entry| entry.view().len() > MAX_REMOVED_MEMBERS);
        if is_large {
            self.hidden.insert(key.into());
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
        let entry = self.all[shard].get(key);
        let large = entry.filter(|entry| entry.view().len() > MAX_REMOVED_MEMBERS);
        let Some(more) = large.and_then(|entry| entry.more.get()) else {
            self.erase(key);
            return true;
        };
        let members: Vec<Blob> = more.set.iter().take(MAX_REMOVED_MEMBERS).cloned().collect();
        let fields: Vec<Blob> =
            more.hash.iter().take(MAX_REMOVED_MEMBERS).map(|(name, _)| name.clone()).collect();
        let scores = more.sorted.get().into_iter().flat_map(Sorted::inner);
        let ranked: Vec<Blob> = scores.take(MAX_REMOVED_MEMBERS).map(|(member, _)| member.clone()).collect();
        let places: Vec<ListPosition> =
            more.list.iter().take(MAX_REMOVED_MEMBERS).map(|(place, _)| place.clone()).collect();
        self.writer_of(shard).edit_at(now, |keys| {
            let write = |more: &mut Handle<'_, Collections>| {
                members.iter().for_each(|member| _ = more.set.remove(member));
                fields.iter().for_each(|name| _ = more.hash.remove(name));
                more.sorted
                    .edit(|sorted| ranked.iter().for_each(|member| _ = Sorted::remove(sorted, member)));
                places.iter().for_each(|place| _ = more.list.remove(place));
            };
            keys.entry(key.clone()).more.edit(write);
        });
        self.index(shard, key);
        false
    }

    /// Removes all keys of some shards.
    pub(crate) fn clear(&mut self, shards: Range<usize>) {
        // This removes everything that an unfinished flush would remove.
        self.flush.take_if(|_| shards.len() == self.all.len());
        self.changes.add_all();
        let now = self.now;
        for shard in shards {
            // Deadlines stay as tombstones, as with `DEL`.
            let dated: Vec<Blob> =
                self.indexes[shard].due(Bound::Unbounded, NEVER).map(|(_, key)| key.clone()).collect();
            self.writer_of(shard).edit_at(now, |keys| {
                keys.retain(|_, entry| deadline_of(entry.view()).is_some());
                dated.into_iter().for_each(|key| delete(&mut keys.entry(key)));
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
                .edit_at(now, |keys| old.iter().for_each(|key| delete(&mut keys.entry((*key).clone()))));
            old.iter().for_each(|key| _ = self.index(shard, key));
        }
        // The writes since the flush began stay, and the older parts of their keys are removed.
        newer.into_iter().for_each(|key| self.remove_seen(key, &before[shard]));
        let next = match keys.last() {
            Some(last) => (shard, Some(last.clone())),
            None => (shard + 1, None),
        };
        self.flush = (next.0 < self.all.len()).then_some(Flush { before, next, written });
        self.flush.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::entry::StringValue;
    use crate::keyspace::sharding::Sharding;
    use crate::keyspace::types::list::End;
    use crate::keyspace::types::zset::Condition;

    const KEY: &[u8] = b"large";

    fn keyspace() -> Keyspace {
        Keyspace::new(Sharding::try_from(1).unwrap())
    }

    fn merge(to: &mut Keyspace, from: &Keyspace) {
        let before = to.watch(0);
        to.all[0].join_ref(from.all[0].state());
        to.merged(0, &before);
    }

    #[test]
    fn a_large_removal_keeps_a_write_that_it_has_not_seen() {
        let writes: [fn(&mut Keyspace, &[u8]); 5] = [
            |keys, name| _ = keys.add_members(KEY, &[name]).unwrap(),
            |keys, name| _ = keys.set_fields(KEY, &[[name, b"x"]]).unwrap(),
            |keys, name| _ = keys.increment_field(KEY, name, 1).unwrap(),
            |keys, name| _ = keys.push(KEY, End::Right, &[name]).unwrap(),
            |keys, name| _ = keys.set_scores(KEY, &[(1.0, name)], Condition::default()).unwrap(),
        ];
        let len = |keys: &Keyspace| keys.get(KEY).map(|entry| entry.view().len());
        let last = MAX_REMOVED_MEMBERS + 1;
        for (row, write) in writes.into_iter().enumerate() {
            let mut full = keyspace();
            (0..=last).for_each(|n| write(&mut full, &n.to_be_bytes()));
            // The other node writes a member that the first part leaves, or a new one. Without a log,
            // this node does not know which keys have changed.
            for (member, has_log) in [(last, true), (last + 1, false)] {
                let [mut here, mut there] = [keyspace(), keyspace()];
                merge(&mut here, &full);
                merge(&mut there, &full);
                assert!(here.hide(KEY) && !here.remove_some(&KEY.into()));
                let before = there.watch(0);
                there.keep_logs();
                write(&mut there, &member.to_be_bytes());
                if has_log {
                    here.keep_logs();
                    let own = here.watch(0);
                    here.all[0].apply(there.all[0].since(&before).unwrap());
                    assert!(here.touched(0, &own).is_some());
                } else {
                    merge(&mut here, &there);
                }
                assert_eq!(len(&here), Some(1), "row {row}, member {member}");
                assert!(here.remove_some(&KEY.into()) && !here.is_removing());
                merge(&mut there, &here);
                assert_eq!([len(&here), len(&there)], [Some(1); 2], "row {row}, member {member}");
                here.assert_invariants();
            }
        }
    }

    #[test]
    fn a_key_that_is_deleted_during_a_flush_is_removed_at_once() {
        let mut keys = keyspace();
        for n in 0..=MAX_REMOVED_MEMBERS {
            keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], NEVER));
        }
        assert!(keys.hide_all());
        let writes = keys.writes();
        assert!(!keys.delete(b"absent") && keys.writes() == writes);
        assert!(!keys.delete(&7_usize.to_be_bytes()));
        assert!(keys.view(&7_usize.to_be_bytes()).is_none() && keys.writes() > writes);
    }
}
