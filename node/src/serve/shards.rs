//! The keys of a node, in shards. Each shard is a replica of its own, so its snapshot takes little
//! time.
//!
//! ```text
//! keys -> hash -> all[0], all[1], ..    one replica for each shard
//!                 cluster               the list of nodes, and the bounded counters
//! ```
//!
//! Large removals take several turns. Meanwhile the keys are hidden from readers.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::convert::Infallible;
use std::ops::{Bound, Range};

use rejoin::store::Handle;
use rejoin::sync::LogBudget;
use rejoin::{Dot, Keyed, LwwRegister, Newtype, OrSet, Rare, Replica, Version};

use super::changes::Changes;
use super::ranks::Ranks;
use super::sharding::{CLUSTER, Roots, Sharding};
use super::value::{Blob, Entry, Field, Keys, More, NEVER, Place, View, clear, clock, expire, view};

/// The size of the log of recent writes, in bytes. In memory they take about four times as much. A
/// node that has missed more than the log holds is brought up to date by a comparison of all facts.
const LOG: usize = 3 << 20;

/// The time in milliseconds after which a node also removes expired keys whose expiry another node
/// has set. Normally the other node removes them, and this one only hides them. The delay prevents
/// a node whose clock is ahead from removing live keys of others. Only keys whose node was lost
/// stay for so long.
const GRACE: u64 = 24 * 60 * 60 * 1_000;

/// The error of a command that does not apply to the type of the key's value.
pub(crate) const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The most members that one turn removes: some milliseconds of work.
const MOST_REMOVED: usize = 4_000;

/// The most sorted sets whose ranks are cached.
const MOST_RANKS: usize = 4_096;

pub(crate) struct Shards {
    pub(crate) sharding: Sharding,
    pub(crate) all: Vec<Replica<Keys>>,
    /// The list of nodes and the bounded counters, in the same form.
    pub(crate) cluster: Replica<Keys>,
    /// The replicas with writes that are not stored yet.
    pub(crate) unstored: Roots,
    /// True if something waits until the changes are on the disk.
    pub(crate) is_awaited: bool,
    /// The number of times that a replica was written to. A request has written if it has grown.
    pub(crate) writes: u64,
    /// The replicas that are in memory. With an engine, the others are empty here.
    pub(crate) loaded: Roots,
    /// The time of this turn, in milliseconds since the Unix epoch.
    pub(crate) now: u64,
    ranks: HashMap<Blob, Ranks>,
    /// The budget that the logs of the shards share; `None` while there are no logs.
    logs: Option<LogBudget>,
    /// Keys that are being removed, and that readers no longer see.
    hidden: BTreeSet<Blob>,
    /// The removal of all keys, until it is complete.
    flush: Option<Flush>,
    /// The shards that have events of an earlier run, and whose version no other node has reported
    /// yet.
    unheard: Roots,
    /// True while clients listen for events of new keys, so that these are collected.
    pub(crate) tells_new: bool,
    pub(crate) new: Vec<Blob>,
    pub(crate) changes: Changes,
    /// The position at which the next search for expired keys begins.
    purged: (usize, Option<Blob>),
}

/// A removal of all keys, which takes several turns.
struct Flush {
    /// The version of each shard when it began. Later writes stay.
    before: Vec<Version>,
    /// The position of the next keys to remove.
    next: Position,
}

impl Shards {
    /// Creates empty shards.
    pub(crate) fn new(sharding: Sharding) -> Self {
        Shards {
            sharding,
            all: sharding.all().map(|_| Replica::new()).collect(),
            cluster: Replica::new(),
            unstored: Roots::default(),
            is_awaited: false,
            writes: 0,
            loaded: sharding.all().chain([CLUSTER]).collect(),
            now: clock(),
            ranks: HashMap::new(),
            logs: None,
            hidden: BTreeSet::new(),
            flush: None,
            unheard: Roots::default(),
            tells_new: false,
            new: Vec::new(),
            changes: Changes::default(),
            purged: (0, None),
        }
    }

    /// Marks the shards that have events of earlier runs, until another node reports its version of
    /// them. The disk may have been reset to an earlier state, and only the other nodes know the
    /// events that are missing since. A write to a marked shard therefore begins with a new id.
    pub(crate) fn expect_nodes(&mut self) {
        let has_written = |shard: &Replica<Keys>| shard.version().last(shard.id()) > 0;
        let may_have_written =
            |shard: &usize| !self.loaded.contains(*shard) || has_written(&self.all[*shard]);
        self.unheard = self.sharding.all().filter(may_have_written).collect();
    }

    /// Records that another node has reported its version of a shard.
    pub(crate) fn heard_of(&mut self, shard: usize) {
        self.unheard.remove(shard);
    }

    /// Returns a shard, or the replica with everything else.
    pub(crate) fn replica(&mut self, root: usize) -> &mut Replica<Keys> {
        self.all.get_mut(root).unwrap_or(&mut self.cluster)
    }

    /// Records that a replica has changes to store.
    pub(crate) fn changed(&mut self, root: usize) {
        debug_assert!(self.loaded.contains(root), "shard {root} is closed");
        self.unstored.insert(root);
        self.is_awaited = true;
        self.writes += 1;
    }

    /// Returns a shard, to write to it.
    fn writer_of(&mut self, shard: usize) -> &mut Replica<Keys> {
        self.changed(shard);
        // If the disk was reset, the next dots under the old id name other events already.
        if self.unheard.remove(shard) {
            self.all[shard].renew_at_next_write();
        }
        &mut self.all[shard]
    }

    /// Keeps recent writes in a log from now on. The links and the disk need it; a node without
    /// either does not.
    pub(crate) fn keep_logs(&mut self) {
        if self.logs.is_none() {
            // The shards share the budget, so a busy one can use what the others leave.
            let budget = self.logs.insert(LogBudget::new(LOG));
            for root in self.loaded.members() {
                self.all.get_mut(*root).unwrap_or(&mut self.cluster).share_log(budget);
            }
        }
    }

    /// Puts a shard into memory.
    pub(crate) fn load(&mut self, shard: usize, mut replica: Replica<Keys>) {
        self.logs.iter().for_each(|budget| replica.share_log(budget));
        self.all[shard] = replica;
        self.loaded.insert(shard);
    }

    /// Takes a shard out of memory, once it is stored.
    pub(crate) fn unload(&mut self, shard: usize) -> Replica<Keys> {
        self.ranks.retain(|key, _| self.sharding.of(key) != shard);
        self.loaded.remove(shard);
        self.unstored.remove(shard);
        std::mem::replace(&mut self.all[shard], Replica::new())
    }

    /// Returns true while keys are removed a part at a time.
    pub(crate) fn is_removing(&self) -> bool {
        !self.hidden.is_empty() || self.flush.is_some()
    }

    /// Returns the shard of a key.
    pub(crate) fn of(&self, key: &[u8]) -> usize {
        self.sharding.of(key)
    }

    /// Returns the entry of a key, unless it has expired.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Entry> {
        debug_assert!(self.loaded.contains(self.of(key)), "the shard is closed");
        let shard = &self.all[self.of(key)];
        // Short keys are compared faster than slices.
        let entry = Blob::short(key).map_or_else(|| shard.get(key), |key| shard.get(&key));
        entry.and_then(Rare::get).filter(|entry| self.shows(key, entry))
    }

    /// Returns true if readers see an entry: it has not expired, and is not being removed.
    pub(crate) fn shows(&self, key: &[u8], entry: &Entry) -> bool {
        entry.view().is_live(self.now)
            && (self.hidden.is_empty() || !self.hidden.contains(key))
            && !self.is_flushed(key)
    }

    /// Returns true if a removal of all keys is under way that has not reached this one, and
    /// nothing was written to the key since it began.
    fn is_flushed(&self, key: &[u8]) -> bool {
        self.flush.as_ref().is_some_and(|flush| flush.before[self.of(key)].covers(&self.token(key)))
    }

    /// Returns a part of a key's value; `None` if there is no such key. Fails if the value has
    /// another type.
    fn part<'a, T>(
        &'a self,
        key: &[u8],
        part: impl FnOnce(View<'a>) -> Option<T>,
    ) -> Result<Option<T>, &'static str> {
        self.get(key).map(|entry| part(entry.view()).ok_or(WRONG_TYPE)).transpose()
    }

    /// Returns the text or number of a key.
    pub(crate) fn text(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, &'static str> {
        self.part(key, View::read)
    }

    pub(crate) fn set(&self, key: &[u8]) -> Result<Option<&OrSet<Blob>>, &'static str> {
        self.part(key, View::set)
    }

    pub(crate) fn hash(&self, key: &[u8]) -> Result<Option<&Keyed<Blob, Field>>, &'static str> {
        self.part(key, View::hash)
    }

    pub(crate) fn list(&self, key: &[u8]) -> Result<Option<&Keyed<Place, LwwRegister<Blob>>>, &'static str> {
        self.part(key, View::list)
    }

    pub(crate) fn sorted(&self, key: &[u8]) -> Result<Option<&Keyed<Blob, Field>>, &'static str> {
        self.part(key, View::sorted)
    }

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Writes to a key. If it has expired, the write finds it empty.
    pub(crate) fn write<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>) -> R) -> R {
        let (shard, now) = (self.of(key), self.now);
        if !self.ranks.is_empty() {
            // They are derived from the value, and computed again when they are needed.
            self.ranks.remove(key);
        }
        if self.tells_new && !self.has(key) {
            self.new.push(key.into());
        }
        self.changes.add(key);
        let is_hidden = !self.hidden.is_empty() && self.hidden.remove(key) || self.is_flushed(key);
        let written = self.writer_of(shard).edit_at(now, |keys| {
            keys.entry(key.into()).edit(|entry| {
                // Readers do not see what is left of the old value, so this write must not bring it
                // back.
                if is_hidden || view(entry).until() <= now {
                    clear(entry);
                }
                write(entry)
            })
        });
        written.value
    }

    /// Writes to a key without changing its expiry. The expiry is written again beside the value:
    /// if another node concurrently removes the expired key, this write survives the removal, and
    /// must expire as well.
    pub(crate) fn update<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>) -> R) -> R {
        self.write(key, |entry| {
            let until = view(entry).until();
            let value = write(entry);
            // The write has removed the last member.
            if view(entry).kind().is_none() {
                clear(entry);
            } else if until != NEVER {
                expire(entry, until);
            }
            value
        })
    }

    /// Writes to a key. With a token, the write replaces only what a client has read under it.
    pub(crate) fn write_over(
        &mut self,
        key: &[u8],
        token: Option<&Version>,
        write: impl FnOnce(&mut Handle<'_, Entry>),
    ) -> Result<(), Cow<'static, str>> {
        let Some(token) = token else {
            self.write(key, write);
            return Ok(());
        };
        // The write makes the key visible, so the rest of a removed value must be gone before.
        if self.hidden.contains(key) {
            self.remove(key);
        }
        let shard = self.of(key);
        self.ranks.remove(key);
        self.changes.add(key);
        let now = self.now;
        let written = self.writer_of(shard).try_edit_at(now, |keys| {
            keys.replacing(token, |keys| keys.entry(key.into()).edit(write));
            Ok::<(), Infallible>(())
        });
        written.map(drop).map_err(|error| error.to_string().into())
    }

    /// Removes a key. Returns true if a reader saw it.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        let shard = self.of(key);
        let Some(entry) = self.all[shard].get(key).and_then(Rare::get) else { return false };
        let was_live = self.shows(key, entry);
        self.hidden.remove(key);
        self.ranks.remove(key);
        self.changes.add(key);
        let now = self.now;
        self.writer_of(shard).edit_at(now, |keys| keys.remove(key));
        was_live
    }

    /// Hides a key with many members, so that it can be removed a part at a time. Returns false if
    /// it has few.
    pub(crate) fn hide(&mut self, key: &[u8]) -> bool {
        let is_large = self.get(key).is_some_and(|entry| entry.view().len() > MOST_REMOVED);
        if is_large {
            self.hidden.insert(key.into());
            self.ranks.remove(key);
            self.changes.add(key);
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
        let entry = self.all[shard].get(key).and_then(Rare::get);
        // Another node may have replaced the collection by a text in between.
        let Some((entry, more)) = entry.and_then(|entry| Some((entry, entry.more.get()?))) else {
            self.remove(key);
            return true;
        };
        if entry.view().len() <= MOST_REMOVED {
            self.remove(key);
            return true;
        }
        let members: Vec<Blob> = more.set.iter().take(MOST_REMOVED).cloned().collect();
        let fields: Vec<Blob> = more.hash.iter().take(MOST_REMOVED).map(|(name, _)| name.clone()).collect();
        let ranked: Vec<Blob> =
            more.sorted.iter().take(MOST_REMOVED).map(|(member, _)| member.clone()).collect();
        let places: Vec<Place> =
            more.list.iter().take(MOST_REMOVED).map(|(place, _)| place.clone()).collect();
        self.writer_of(shard).edit_at(now, |keys| {
            let write = |more: &mut Handle<'_, More>| {
                members.iter().for_each(|member| _ = more.set.remove(member));
                fields.iter().for_each(|name| _ = more.hash.remove(name));
                ranked.iter().for_each(|member| _ = more.sorted.remove(member));
                places.iter().for_each(|place| _ = more.list.remove(place));
            };
            keys.entry(key.clone()).edit(|entry| entry.more.edit(write));
        });
        false
    }

    /// Removes all keys of some shards.
    pub(crate) fn clear(&mut self, shards: Range<usize>) {
        // This removes everything that an unfinished flush would remove.
        self.flush.take_if(|_| shards.len() == self.all.len());
        self.ranks.clear();
        self.changes.add_all();
        let now = self.now;
        shards.for_each(|shard| drop(self.writer_of(shard).edit_at(now, |keys| keys.clear())));
    }

    /// Hides all keys, so that they can be removed a part at a time. Returns false if there are
    /// few.
    pub(crate) fn hide_all(&mut self) -> bool {
        if self.len() <= MOST_REMOVED {
            return false;
        }
        let before = self.all.iter().map(|shard| shard.version().clone()).collect();
        self.flush = Some(Flush { before, next: (0, None) });
        self.ranks.clear();
        self.changes.add_all();
        true
    }

    /// Removes some of the keys that were hidden together. Returns true if none is left.
    pub(crate) fn flush_some(&mut self) -> bool {
        let Some(Flush { before, next: (shard, last) }) = self.flush.take() else { return true };
        let keys = after(&self.all[shard], last.as_ref()).take(MOST_REMOVED);
        let keys: Vec<Blob> = keys.map(|(key, _)| key.clone()).collect();
        let is_old = |key: &&Blob| before[shard].covers(&self.token(key));
        let (old, written): (Vec<&Blob>, Vec<&Blob>) = keys.iter().partition(is_old);
        let now = self.now;
        if !old.is_empty() {
            self.writer_of(shard).edit_at(now, |keys| old.iter().for_each(|key| _ = keys.remove(*key)));
        }
        for key in written {
            // Another node has written to the key since the flush began. That write stays, and the
            // older parts are removed. This fails for a number that was added to, which stays as a
            // whole.
            _ = self.write_over(key, Some(&before[shard]), clear);
        }
        let next = match keys.last() {
            Some(last) => (shard, Some(last.clone())),
            None => (shard + 1, None),
        };
        self.flush = (next.0 < self.all.len()).then_some(Flush { before, next });
        self.flush.is_none()
    }

    /// Returns the keys that have not expired, shard by shard, and in order within each.
    pub(crate) fn iter(&self, shards: Range<usize>) -> impl Iterator<Item = (&Blob, &Entry)> {
        let entries = self.all[shards].iter().flat_map(|shard| shard.iter());
        let entries = entries.filter_map(|(key, entry)| Some((key, entry.get()?)));
        entries.filter(|(key, entry)| self.shows(key, entry))
    }

    /// Returns the number of keys. It may include some that have just expired.
    pub(crate) fn len(&self) -> usize {
        self.all.iter().map(|shard| shard.len()).sum()
    }

    /// Returns at most `most` keys after a position, and the position of the next page.
    pub(crate) fn page(&self, (shard, last): Position, most: usize) -> (Vec<&Blob>, Option<Position>) {
        let mut keys = after(&self.all[shard], last.as_ref());
        let (mut found, mut seen) = (Vec::new(), None);
        for (key, entry) in keys.by_ref().take(most) {
            seen = Some(key);
            if entry.get().is_some_and(|entry| self.shows(key, entry)) {
                found.push(key);
            }
        }
        let next = match seen.filter(|_| keys.next().is_some()) {
            Some(last) => Some((shard, Some(last.clone()))),
            None => Some((shard + 1, None)).filter(|(shard, _)| *shard < self.all.len()),
        };
        (found, next)
    }

    /// Returns a random key.
    pub(crate) fn random(&self) -> Option<&Blob> {
        for _ in 0..100 {
            // A drawn key may have expired. Then another one is drawn.
            let mut at = fastrand::usize(..self.len().max(1));
            let shard = self.all.iter().find(|shard| {
                let is_here = at < shard.len();
                at = at.saturating_sub(if is_here { 0 } else { shard.len() });
                is_here
            })?;
            let (key, entry) = random(shard)?;
            if entry.get().is_some_and(|entry| self.shows(key, entry)) {
                return Some(key);
            }
        }
        // Nearly all keys have expired. The first one that has not is as good as any.
        self.iter(self.sharding.all()).next().map(|(key, _)| key)
    }

    /// Returns the ranks of a sorted set. They are cached until the set changes.
    pub(crate) fn ranks(&mut self, key: &[u8]) -> Option<&Ranks> {
        if !self.ranks.contains_key(key) {
            let ranks = Ranks::of(self.get(key)?.view().sorted()?);
            // Dropping all of them is simple, and a cache this large is rare.
            if self.ranks.len() >= MOST_RANKS {
                self.ranks.clear();
            }
            self.ranks.insert(key.into(), ranks);
        }
        self.ranks.get(key)
    }

    pub(crate) fn has_ranks(&self) -> bool {
        !self.ranks.is_empty()
    }

    /// Takes the ranks out of the cache, so that the caller can update them together with the set.
    pub(crate) fn take_ranks(&mut self, key: &[u8]) -> Option<Ranks> {
        self.ranks.remove(key)
    }

    pub(crate) fn put_ranks(&mut self, key: &[u8], ranks: Option<Ranks>) {
        if let Some(ranks) = ranks {
            self.ranks.insert(key.into(), ranks);
        }
    }

    /// Returns a token of a key's value. It changes with each write to the key, also on other
    /// nodes.
    pub(crate) fn token(&self, key: &[u8]) -> Version {
        self.all[self.of(key)].token(|keys| keys.get(key))
    }

    /// Returns the version of a shard before events of another node are applied, and marks the
    /// shard as unstored.
    pub(crate) fn watch(&mut self, shard: usize) -> Version {
        self.changed(shard);
        self.replica(shard).version().clone()
    }

    /// Returns the keys to which another node has written since `before`; `None` if they are not
    /// known.
    pub(crate) fn touched(&mut self, shard: usize, before: &Version) -> Option<Vec<Blob>> {
        // The log may not reach back to `before`. Then any key may have changed.
        let Some(delta) = self.all[shard].since(before) else {
            self.ranks.clear();
            self.changes.add_all();
            return None;
        };
        let touched: Vec<Blob> = delta.change().iter().map(|(key, _)| key.clone()).collect();
        for key in &touched {
            self.ranks.remove(key);
            self.changes.add(key);
        }
        Some(touched)
    }

    /// Removes the expired keys among the next ones, and returns them. Each node removes the keys
    /// whose expiry it has set, in the shards that are up to date.
    pub(crate) fn purge(&mut self, is_current: impl Fn(usize) -> bool) -> Vec<Blob> {
        // At ten ticks a second, every key is visited within some seconds, however many there are.
        let most = 2_000.max(self.len() / 50);
        let (mut expired, mut count) = (Vec::new(), 0);
        for _ in self.sharding.all() {
            let (shard, last) = self.purged.clone();
            let (mut seen, mut is_done) = (None, true);
            for (key, entry) in
                is_current(shard).then(|| after(&self.all[shard], last.as_ref())).into_iter().flatten()
            {
                if count == most {
                    is_done = false;
                    break;
                }
                (seen, count) = (Some(key), count + 1);
                let until = entry.get().map_or(NEVER, |entry| entry.view().until());
                if until <= self.now && until.saturating_add(self.grace(shard, key)) <= self.now {
                    expired.push(key.clone());
                }
            }
            self.purged =
                if is_done { ((shard + 1) % self.all.len(), None) } else { (shard, seen.cloned().or(last)) };
            if !is_done {
                break;
            }
        }
        expired.iter().for_each(|key| _ = self.remove(key));
        expired
    }

    /// Returns how long this node waits before it removes an expired key: not at all if it has
    /// written the key's text or expiry.
    fn grace(&self, shard: usize, key: &Blob) -> u64 {
        let shard = &self.all[shard];
        // The clock that has set an expiry also decides when it is over.
        let is_own = |(dot, ()): (Dot, ())| dot.replica() == shard.id();
        let texts = shard.facts(|keys| Some(keys.get(&**key)?.get()?.text.inner()));
        let apart = shard.facts(|keys| Some(keys.get(&**key)?.get()?.more.get()?.until.inner()));
        let mut texts = texts.map(|(dot, _)| (dot, ()));
        let mut apart = apart.map(|(dot, _)| (dot, ()));
        if texts.any(is_own) || apart.any(is_own) { 0 } else { GRACE }
    }
}

/// A position in the keys: a shard, and the last key there that was visited.
pub(crate) type Position = (usize, Option<Blob>);

/// Returns the keys after `last`, or all.
pub(crate) fn after<'a, S>(
    keys: &'a Keyed<Blob, S>,
    last: Option<&Blob>,
) -> impl Iterator<Item = (&'a Blob, &'a S)> {
    let first = last.map_or(Bound::Unbounded, |last| Bound::Excluded(&**last));
    keys.range::<[u8]>((first, Bound::Unbounded))
}

/// Returns a random key with its value. In a large map, it draws a byte string between the first
/// and the last key, and then one of the next `NEAR` keys. Keys after a gap are therefore more
/// likely.
pub(crate) fn random<S>(keys: &Keyed<Blob, S>) -> Option<(&Blob, &S)> {
    const NEAR: usize = 1_024;

    let len = keys.len();
    if len <= NEAR {
        return keys.iter().nth(fastrand::usize(..len.max(1)));
    }
    let (first, last) = (keys.iter().next()?.0, keys.iter().next_back()?.0);
    let common = first.iter().zip(&**last).take_while(|(a, b)| a == b).count();
    // All keys begin with the same `common` bytes, so the place is drawn from the eight that
    // follow.
    let number = |key: &[u8]| {
        let mut digits = [0; 8];
        let rest = &key[common..key.len().min(common + 8)];
        digits[..rest.len()].copy_from_slice(rest);
        u64::from_be_bytes(digits)
    };
    let place = fastrand::u64(number(first)..=number(last));
    let start = [&first[..common], &place.to_be_bytes()].concat();
    let skipped = fastrand::usize(..NEAR);
    keys.range::<[u8]>((Bound::Included(&*start), Bound::Unbounded))
        .nth(skipped)
        // There may be fewer keys after the place.
        .or_else(|| keys.iter().nth(skipped))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::serve::value::{Text, set};

    fn shards() -> Shards {
        Shards::new(Sharding::default())
    }

    #[test]
    fn pages_have_every_key_once() {
        let mut shards = shards();
        for n in 0..500_u32 {
            shards.write(&n.to_be_bytes(), |entry| set(entry, Text::new(&b"x"[..], NEVER)));
        }
        let (mut found, mut next) = (Vec::new(), Some((0, None)));
        while let Some(position) = next {
            let (keys, more) = shards.page(position, 7);
            found.extend(keys.into_iter().cloned());
            next = more;
        }
        found.sort();
        assert!(
            found.iter().map(|key| &**key).eq((0..500_u32).map(u32::to_be_bytes).collect::<Vec<_>>().iter())
        );
        assert!((0..100).all(|_| shards.random().is_some_and(|key| found.binary_search(key).is_ok())));
    }

    #[test]
    fn expired_keys_are_removed_by_the_node_that_has_set_the_time() {
        let (mut oslo, mut lima) = (shards(), shards());
        let at = oslo.of(b"seat");
        (oslo.now, lima.now) = (500, 500);
        oslo.write(b"seat", |entry| set(entry, Text::new(&b"taken"[..], 1_000)));
        lima.all[at].join_ref(oslo.all[at].state());
        assert!(lima.has(b"seat"));
        let purge = |shards: &mut Shards, now| {
            shards.now = now;
            shards.purge(|_| true).len()
        };
        assert_eq!(
            (purge(&mut lima, 1_000), lima.has(b"seat"), lima.len()),
            (0, false, 1),
            "the other node does it"
        );
        assert_eq!((purge(&mut lima, 3_600_000), lima.len()), (0, 1), "its clock may be an hour ahead");
        oslo.now = 1_000;
        assert!(oslo.purge(|_| false).is_empty(), "a stale copy may lack a later expiry");
        assert_eq!((purge(&mut oslo, 1_000), oslo.len()), (1, 0));
        assert_eq!((purge(&mut lima, 1_000 + GRACE), lima.len()), (1, 0));
    }

    /// Otherwise a counter that is raised while another node removes it would stay forever.
    #[test]
    fn a_write_beside_a_removal_expires_too() {
        let (mut oslo, mut lima) = (shards(), shards());
        let at = oslo.of(b"rate");
        (oslo.now, lima.now) = (500, 500);
        let add = |shards: &mut Shards| {
            shards.update(b"rate", |entry| {
                entry.more.edit(|more| crate::serve::value::add(&mut more.added, 1, 0.0));
            });
        };
        add(&mut oslo);
        oslo.write(b"rate", |entry| expire(entry, 1_000));
        lima.all[at].join_ref(oslo.all[at].state());
        lima.now = 999;
        add(&mut lima);
        oslo.now = 1_000;
        assert_eq!(oslo.purge(|_| true).len(), 1);
        oslo.all[at].join_ref(lima.all[at].state());
        assert!(!oslo.has(b"rate"), "it has expired");
    }
}
