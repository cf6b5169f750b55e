//! The counters that another node increments during a removal. A counter is reset as a whole, or not at all.

use std::collections::BTreeSet;
use std::ops::Range;

use rejoin::Version;
use rejoin::kernel::{DotMap, Handle};

use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::{
    Added, Blob, Collections, Entry, Field, View, clear_increments, clear_text, delete,
};

/// Some counters of a key: its own number, fields of its hash, and scores.
#[derive(Default)]
pub(super) struct Counters {
    has_number: bool,
    fields: BTreeSet<Blob>,
    scores: BTreeSet<Blob>,
}

impl Counters {
    fn is_empty(&self) -> bool {
        !self.has_number && self.fields.is_empty() && self.scores.is_empty()
    }

    fn reset(self, entry: &mut Handle<'_, Entry>) {
        if self.has_number {
            clear_increments(entry);
        }
        entry.more.edit(|more| {
            self.fields.into_iter().for_each(|name| more.hash.entry(name).added.clear());
            more.sorted.edit(|sorted| {
                self.scores.into_iter().for_each(|name| sorted.inner().entry(name).added.clear());
            });
        });
    }

    /// Removes a value, except for these counters, the texts to which they add, and its deadline.
    pub(super) fn delete_others(&self, entry: &mut Handle<'_, Entry>) {
        if self.is_empty() {
            return delete(entry);
        }
        if !self.has_number {
            clear_text(entry);
            clear_increments(entry);
            entry.more.edit(|more| {
                more.large.clear();
                more.rare.clear();
            });
        }
        entry.more.edit(|more| self.remove_other_members(more));
    }

    pub(super) fn remove_other_members(&self, more: &mut Handle<'_, Collections>) {
        more.set.clear();
        more.list.clear();
        more.rare.edit(|rare| rare.stream.clear());
        more.hash.retain(|name, _| self.fields.contains(name));
        more.sorted.edit(|sorted| sorted.inner().retain(|name, _| self.scores.contains(name)));
    }
}

impl Keyspace {
    /// Returns the events of a shard that any node may settle, as far as this one is concerned. Its removals must tell
    /// earlier increments from later ones, so those cannot be combined yet.
    pub(crate) fn settleable(&self, shard: usize) -> Version {
        let whole = self.hidden.iter().chain(&self.overwritten).map(|(key, removal)| (key, &removal.seen));
        let all = whole.chain(self.trims.iter().map(|(key, trim)| (key, &trim.seen)));
        let own = all.filter_map(|(key, seen)| seen.as_ref().filter(|_| self.of(key) == shard));
        let flushed =
            Database::all().filter_map(|database| Some(&self.flushes.get(&(shard, database))?.before));
        // A removal learns of the writes in a transfer only when its key is merged.
        let joined = self.version_before_join(shard).filter(|_| self.is_removing());
        own.chain(flushed)
            .chain(joined)
            .fold(self.all[shard].version().clone(), |all, seen| all.intersection(seen))
    }

    /// Resets the [mixed](Self::is_mixed) counters among some members of a key, since none can be reset in part. Their
    /// later increments were added to the old value, so they come before the removal.
    ///
    /// A node that is catching up must not reset those increments. It returns the counters, which stay whole.
    pub(super) fn reset_mixed(&mut self, key: &[u8], seen: &Version, members: Range<usize>) -> Counters {
        let (shard, now) = (self.of(key), self.now);
        let counted = |fields: Option<&DotMap<Blob, Field>>| {
            let all = fields.into_iter().flat_map(|all| all.iter().skip(members.start).take(members.len()));
            let mixed =
                all.filter(|(_, field)| field.added.get().is_some_and(|it| self.is_mixed(key, it, seen)));
            mixed.map(|(name, _)| name.clone()).collect()
        };
        let view = self.view(key);
        let mixed = Counters {
            has_number: view.and_then(View::added).is_some_and(|added| self.is_mixed(key, added, seen)),
            fields: counted(view.and_then(View::hash)),
            scores: counted(view.and_then(View::sorted)),
        };
        if self.is_catching_up || mixed.is_empty() {
            return mixed;
        }
        self.writer_of(shard).edit_at(now, |keys| mixed.reset(&mut keys.entry(key.into())));
        Counters::default()
    }

    /// Returns true if a counter in a key has increments both within a version and beyond it.
    fn is_mixed(&self, key: &[u8], added: &Added, seen: &Version) -> bool {
        let token = self.all[self.of(key)].token_against(added, seen);
        !seen.covers(&token) && token.intersects(seen)
    }
}
