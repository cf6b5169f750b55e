//! Listing, counting and sampling the keys of a database.

use std::collections::BTreeSet;
use std::ops::Range;

use rejoin::codec::Packed;
use smallvec::SmallVec;

use super::database::{self, Database, Entries};
use super::entry::{Blob, Entry, Keys, NEVER};
use super::expiry::{TOMBSTONE, deadline_in};
use super::{Keyspace, Position};

/// The maximum number of keys that are looked up to count those that are hidden, or were written during a flush.
const MAX_COUNTED: usize = 20_000;
/// The number of tombstones in a row after which a search for their end is faster than visiting them.
const MAX_VISITED_TOMBSTONES: usize = if cfg!(test) { 4 } else { 64 };

impl Keyspace {
    /// Returns the keys of a database that have not expired, shard by shard, and in order within each.
    pub(crate) fn iter(
        &self,
        database: Database,
        shards: Range<usize>,
    ) -> impl Iterator<Item = (&Blob, &Packed<Entry>)> {
        let entries = move |shard| self.without_tombstones(shard, database.entries(&self.all[shard], None));
        shards.flat_map(entries).filter(|(key, entry)| self.shows(key, entry))
    }

    /// Leaves out the tombstones among some entries of a shard. A run of them takes `O(log² n)`.
    pub(crate) fn without_tombstones<'a>(
        &'a self,
        shard: usize,
        mut entries: impl Entries<'a>,
    ) -> impl Iterator<Item = (&'a Blob, &'a Packed<Entry>)> {
        let is_kept =
            |(_, entry): &(_, &Packed<Entry>)| entry.is_packed() || deadline_in(entry) != Some(TOMBSTONE);
        std::iter::from_fn(move || {
            while entries.len() > 0 {
                if let Some(found) = entries.by_ref().take(MAX_VISITED_TOMBSTONES).find(is_kept) {
                    return Some(found);
                }
                // During a merge, the index is behind the entries.
                if !self.is_merging()
                    && let Some(last) = self.indexes[shard].leading_tombstones(&entries).checked_sub(1)
                {
                    entries.nth(last);
                }
            }
            None
        })
    }

    /// Returns the number of entries, including the invisible ones, and without objects.
    pub(crate) fn stored(&self) -> usize {
        self.all.iter().map(|shard| database::selectable(shard).len()).sum()
    }

    /// Returns the number of visible keys in all databases.
    pub(crate) fn len(&self) -> usize {
        Database::all().map(|database| self.count(database, self.sharding.all())).sum()
    }

    /// Returns the number of a database's visible keys in some shards.
    pub(crate) fn count(&self, database: Database, shards: Range<usize>) -> usize {
        let is_here = |key: &[u8]| Database::of(key) == database && shards.contains(&self.of(key));
        let is_counted = |key: &Blob| {
            is_here(key)
                && !self.is_flushing(key)
                && self.view(key).is_some_and(|view| view.is_live(self.now))
        };
        let hidden = count_in(self.hidden.keys(), self.hidden.len(), is_counted);
        let written = self.count_written(database, |key| is_here(key) && self.has(key));
        shards.map(|shard| self.unexpired(database, shard)).sum::<usize>().saturating_sub(hidden) + written
    }

    /// Returns the keys that were written during a flush, shard by shard. No others are visible there.
    fn written_in_flush(&self, database: Database) -> impl Iterator<Item = &BTreeSet<Blob>> {
        self.flushes.iter().filter(move |((_, other), _)| *other == database).map(|(_, flush)| &flush.written)
    }

    fn count_written(&self, database: Database, is_counted: impl Fn(&Blob) -> bool) -> usize {
        let len = self.written_in_flush(database).map(BTreeSet::len).sum();
        count_in(self.written_in_flush(database).flatten(), len, is_counted)
    }

    /// Returns the number of a database's keys in a shard that have not expired, even hidden ones; 0 during a flush.
    fn unexpired(&self, database: Database, shard: usize) -> usize {
        let keys = &self.all[shard];
        if keys.is_empty() || self.flushes.contains_key(&(shard, database)) {
            return 0;
        }
        // During a merge, the index may still have a key that is gone.
        database.entries(keys, None).len().saturating_sub(self.indexes[shard].invisible(database, self.now))
    }

    /// Returns the number of a database's visible keys that have a deadline.
    pub(crate) fn expiring(&self, database: Database) -> usize {
        let expires = |key: &Blob| self.expires_at(key).is_some_and(|at| at != NEVER);
        let others = self.sharding.all().filter(|shard| !self.flushes.contains_key(&(*shard, database)));
        self.count_written(database, expires)
            + others.map(|shard| self.indexes[shard].expiring(database, self.now)).sum::<usize>()
    }

    /// Returns at most `max` keys after a position, and the position of the next page.
    pub(crate) fn page(
        &self,
        database: Database,
        (shard, last): Position,
        max: usize,
    ) -> (Vec<&Blob>, Option<Position>) {
        let mut keys = self.without_tombstones(shard, database.entries(&self.all[shard], last.as_ref()));
        let (mut found, mut seen) = (Vec::new(), None);
        for (key, entry) in keys.by_ref().take(max) {
            seen = Some(key);
            if self.shows(key, entry) {
                found.push(key);
            }
        }
        let next = match seen.filter(|_| keys.next().is_some()) {
            Some(last) => Some((shard, Some(last.clone()))),
            None => Some((shard + 1, None)).filter(|(shard, _)| *shard < self.all.len()),
        };
        (found, next)
    }

    /// Returns a random key of a database. `O(log² n)`, however many expired ones wait for their purge.
    pub(crate) fn random(&self, database: Database) -> Option<&Blob> {
        let mut drawn = self.draws(|shard| database.entries(shard, None));
        if let Some((key, _)) = drawn.by_ref().take(4).find(|(key, entry)| self.shows(key, entry)) {
            return Some(key);
        }
        // A flush hides all keys but those that were written since. The first of these after a random key is returned.
        for written in self.written_in_flush(database) {
            let later = written.range::<Blob, _>(drawn.next()?.0..);
            if let Some(key) = later.chain(written).find(|key| self.has(key)) {
                return Some(key);
            }
        }
        let counts: Vec<usize> = self.sharding.all().map(|shard| self.unexpired(database, shard)).collect();
        let nth = |n| {
            let (shard, n) = locate(counts.iter().copied(), n)?;
            self.indexes[shard].nth_visible(&self.all[shard], database, self.now, n)
        };
        let total: usize = counts.iter().sum();
        let first = fastrand::usize(..total.max(1));
        // A few keys may be hidden for their removal.
        (first..total).chain(0..first).filter_map(nth).find(|key| !self.is_hidden(key))
    }

    /// [Draws](draws) from some entries of each shard.
    pub(super) fn draws<'a, I: ExactSizeIterator + Clone>(
        &'a self,
        entries: impl Fn(&'a Keys) -> I,
    ) -> impl Iterator<Item = I::Item> {
        draws(self.all.iter().map(move |shard| entries(shard)))
    }
}

/// Draws from the items of all shards, without an end unless there are none. All are equally likely.
pub(super) fn draws<I: ExactSizeIterator + Clone>(
    shards: impl Iterator<Item = I>,
) -> impl Iterator<Item = I::Item> {
    let shards: SmallVec<I, 1> = shards.collect();
    let total: usize = shards.iter().map(I::len).sum();
    std::iter::from_fn(move || {
        let (shard, at) = locate(shards.iter().map(I::len), fastrand::usize(..total.max(1)))?;
        shards[shard].clone().nth(at)
    })
}

/// Returns the shard that has the `n`th of all keys, and the number of that key there.
fn locate(counts: impl Iterator<Item = usize>, mut n: usize) -> Option<(usize, usize)> {
    for (shard, count) in counts.enumerate() {
        if n < count {
            return Some((shard, n));
        }
        n -= count;
    }
    None
}

/// Returns the number of keys that meet a condition. For many, it is extrapolated from a sample.
fn count_in<'a>(
    keys: impl Iterator<Item = &'a Blob>,
    len: usize,
    is_counted: impl Fn(&Blob) -> bool,
) -> usize {
    let step = len.div_ceil(MAX_COUNTED).max(1);
    keys.step_by(step).filter(|key| is_counted(key)).count() * len / len.div_ceil(step).max(1)
}
