//! Large removals, in several iterations of the event loop. Meanwhile the keys are hidden from readers.
//!
//! A removal kills only the facts that it has seen. A write of this node to a hidden key waits for its end.
//! If another node writes to one, the removal spares the later facts, and reads wait too: they must see
//! that write, since a quorum may count on this node. After a crash the remaining members are back, but
//! the removal was not confirmed either.
//!
//! A string is written at once over a large value, since it takes precedence over members. So it stays in one
//! transaction with the other writes of its request. The members or pages are removed afterwards, and all requests for
//! the key wait for that.
//!
//! New members would mix with the old ones. So a new collection waits as the *successor* of the removal, and is
//! written with its last part. Its request has been executed by then, so nothing can refuse it any more. If it was
//! computed from other keys, it spares what other nodes have written meanwhile, since it has not read that.
//!
//! A node that is [catching up](crate::cluster::catch_up) must not reset the increments that arrive meanwhile. It spares
//! later facts beneath a string and with any successor, and leaves a counter whole that has both kinds.
//!
//! The changed pages of a string count as members. Its text goes first, so no node reads a string with holes.
//!
//! A write that finds a large value that has expired is *deferred*: it changes nothing, the value is removed in
//! parts, and the request runs again.

mod counters;
mod flush;

use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Unbounded};

use rejoin::kernel::{DotMap, Handle, Newtype};
use rejoin::{Replica, Version};

pub(super) use self::flush::Flush;
use super::Keyspace;
use super::entry::pages::Base;
use super::entry::registers::Registers;
use super::entry::stream::{self, Part, Stream};
use super::entry::{
    Added, Blob, Collections, Entry, Field, Keys, ListPosition, Sorted, View, edit_stream, view,
};

/// The maximum number of members that one iteration of the event loop removes: some milliseconds of
/// work.
pub(crate) const MAX_REMOVED_MEMBERS: usize = 4_000;
/// The maximum size of their names, unless there is only one. A removal repeats them in its delta.
pub(super) const MAX_REMOVED_BYTES: usize = 512 << 10;
/// The same in a cache. The allocator keeps the buffers of larger deltas resident for a while, on each node.
const MAX_CACHE_BYTES: usize = 64 << 10;
/// The length of a name from which on a cache removes each member in a delta of its own. That is about as large as the
/// member, so the log reuses the memory that the members leave. A larger delta would take new pages.
const MIN_LONG_NAME_BYTES: usize = 512;
/// The bytes of names that take as long as a member, and those that an unsettled increment counts for.
const BYTES_PER_MEMBER: usize = 512;
const INCREMENT_BYTES: usize = 24;
/// The bytes of a key that take as long as a member, since the indexes compare and copy it.
const KEY_BYTES_PER_MEMBER: usize = 64;
/// The weight of a stream beside its members: their blocks are unpacked, and it has several maps.
const STREAM_WEIGHT: usize = 8;
/// The bytes of the name of a page.
const PAGE_NAME_BYTES: usize = 16;
/// The weight up to which a request removes a key at once, however many others it has removed. Hiding it would take as long.
const MAX_UNHIDDEN_WEIGHT: usize = 16;
/// The number of hidden keys that are visited to estimate their size, or to find their shards.
const MAX_MEASURED_KEYS: usize = 256;
/// The maximum number of parts of one key in an iteration, while other nodes add members to it.
const MAX_PARTS: usize = 16;

/// The removal of a hidden key, or of the members beneath a string.
#[derive(Default)]
pub(super) struct Removal {
    /// The version before the first write of another node to the key, if there was one.
    pub(super) seen: Option<Version>,
    /// The number of members that were passed over because of such writes.
    spared: usize,
    /// The number of the others after the last part.
    left: Option<usize>,
    /// The write of the new value. Readers wait for it, since the key is never absent.
    successor: Option<Successor>,
}

/// Writes to a key. It gets the version before the writes of other nodes, if there were any.
type Successor = Box<dyn FnOnce(&mut Keyspace, &[u8], Option<&Version>) + Send>;

impl Removal {
    fn delays_reads(&self) -> bool {
        self.seen.is_some() || self.successor.is_some()
    }
}

/// The members that one step removes.
#[derive(Default)]
pub(super) struct RemovedPart {
    set: Vec<Blob>,
    hash: Vec<Blob>,
    pub(super) sorted: Vec<Blob>,
    pub(super) list: Vec<ListPosition>,
    pub(super) stream: Vec<Part>,
    pages: Vec<(Base, u16)>,
}

impl RemovedPart {
    /// Takes out the members with long names, each as a part of its own.
    fn split_off_long(&mut self) -> Vec<RemovedPart> {
        let is_long = |name: &mut Blob| name.len() >= MIN_LONG_NAME_BYTES;
        let empty = RemovedPart::default;
        let set = self.set.extract_if(.., is_long).map(|name| RemovedPart { set: vec![name], ..empty() });
        let hash = self.hash.extract_if(.., is_long).map(|name| RemovedPart { hash: vec![name], ..empty() });
        let sorted = self.sorted.extract_if(.., is_long);
        set.chain(hash).chain(sorted.map(|name| RemovedPart { sorted: vec![name], ..empty() })).collect()
    }

    pub(super) fn remove_from(&self, more: &mut Handle<'_, Collections>) {
        self.set.iter().for_each(|member| _ = more.set.remove(member));
        self.hash.iter().for_each(|name| _ = more.hash.remove(name));
        more.sorted.edit(|sorted| self.sorted.iter().for_each(|member| _ = Sorted::remove(sorted, member)));
        self.list.iter().for_each(|place| _ = more.list.remove(place));
        if !self.pages.is_empty() {
            more.large.edit(|large| self.pages.iter().for_each(|page| _ = large.pages.inner().remove(page)));
        }
        if !self.stream.is_empty() {
            edit_stream(more, |from| self.stream.iter().for_each(|part| stream::remove(from, part)));
        }
    }
}

pub(super) enum Deferral {
    Refused,
    Allowed,
    Deferred,
}

impl View<'_> {
    /// Returns true if the value is removed in parts.
    pub(super) fn is_large(self) -> bool {
        self.removal_cost(0) > MAX_REMOVED_MEMBERS
    }

    /// Returns the number of members and pages.
    fn removal_len(self) -> usize {
        self.len() + self.pages().map_or(0, DotMap::len)
    }

    /// Returns the share of an iteration that the removal of the whole value takes, from 1 to [`MAX_REMOVED_MEMBERS`].
    /// Unlike the [cost](Self::removal_cost), it includes the increments and registers of a string, which go at once.
    pub(crate) fn removal_weight(self) -> usize {
        let len = self.removal_len() + self.registers().map_or(0, Registers::block_count);
        if len >= MAX_REMOVED_MEMBERS {
            return MAX_REMOVED_MEMBERS;
        }
        let bytes =
            self.removed_sizes(0).sum::<usize>() + INCREMENT_BYTES * self.added().map_or(0, Added::len);
        len.max(bytes / (MAX_REMOVED_BYTES / MAX_REMOVED_MEMBERS)).clamp(1, MAX_REMOVED_MEMBERS)
    }

    /// Returns that weight together with the one of the key itself, for a removal of many keys.
    pub(super) fn weight_with_key(self, key: &[u8]) -> usize {
        let own = key.len() / KEY_BYTES_PER_MEMBER + self.stream_parts().map_or(0, |_| STREAM_WEIGHT);
        (self.removal_weight() + own).min(MAX_REMOVED_MEMBERS)
    }

    /// Returns the number of members from an index on, or more if they have long names or many increments.
    fn removal_cost(self, first: usize) -> usize {
        cost_of(self.removal_len().saturating_sub(first), || self.removed_sizes(first).sum())
    }

    /// Estimates the bytes that the removal of all members repeats, from the first ones.
    pub(crate) fn removal_bytes(self, samples: usize) -> usize {
        let len = self.removal_len();
        self.removed_sizes(0).take(samples).sum::<usize>() * len / len.clamp(1, samples)
    }

    /// Returns the bytes that the removal of each member from an index on repeats: its name and its increments.
    fn removed_sizes(self, first: usize) -> impl Iterator<Item = usize> {
        let members = self.set().into_iter().flat_map(move |set| set.inner().iter().skip(first));
        let fields = [self.hash(), self.sorted()].into_iter().flatten();
        let fields = fields.flat_map(move |fields| fields.iter().skip(first));
        let fields = fields.map(|(name, field)| removed_size(name, field));
        let places = self.list().into_iter().flat_map(move |list| list.iter().skip(first));
        let parts = self.stream_parts().into_iter().flat_map(move |stream| stream.parts().skip(first));
        let names = members.map(|(member, _)| member.len()).chain(fields);
        let pages = (first..self.pages().map_or(0, DotMap::len)).map(|_| PAGE_NAME_BYTES);
        names
            .chain(places.map(|(place, _)| place.size()))
            .chain(parts.map(|part| part.name_size()))
            .chain(pages)
    }
}

impl Keyspace {
    /// Returns true while keys are removed a part at a time.
    pub(crate) fn is_removing(&self) -> bool {
        !(self.hidden.is_empty()
            && self.overwritten.is_empty()
            && self.trims.is_empty()
            && self.flushes.is_empty())
    }

    /// Returns true while members of one key are removed.
    pub(crate) fn is_removing_key(&self, key: &[u8]) -> bool {
        self.hidden.contains_key(key) || self.overwritten.contains_key(key) || self.is_trimming(key)
    }

    /// Returns the keys whose members are being removed.
    pub(super) fn removed_keys(&self) -> impl Iterator<Item = &Blob> {
        self.hidden.keys().chain(self.overwritten.keys()).chain(self.trims.keys())
    }

    /// Returns the shards of these keys; `None` during a flush, and if there are too many keys to visit.
    pub(crate) fn shards_with_removals(&self) -> Option<BTreeSet<usize>> {
        let is_known = self.flushes.is_empty() && self.removed_keys().nth(MAX_MEASURED_KEYS).is_none();
        is_known.then(|| self.removed_keys().map(|key| self.of(key)).collect())
    }

    /// Estimates the total size of the values that are being removed; `None` during a flush.
    pub(crate) fn removed_size(&self, size: impl Fn(View<'_>) -> usize) -> Option<u64> {
        let (keys, len) =
            (self.hidden.keys().chain(self.overwritten.keys()), self.hidden.len() + self.overwritten.len());
        let sum: usize = keys.take(MAX_MEASURED_KEYS).filter_map(|key| self.view(key)).map(size).sum();
        self.flushes.is_empty().then(|| sum as u64 * len as u64 / len.clamp(1, MAX_MEASURED_KEYS) as u64)
    }

    /// Returns true if a request for a key, or for all keys, must wait for a removal.
    pub(crate) fn must_await_removal(&self, key: Option<&[u8]>, is_write: bool) -> bool {
        let Some(key) = key else {
            return !self.overwritten.is_empty()
                || !self.trims.is_empty()
                || self.hidden.values().any(Removal::delays_reads);
        };
        self.hidden.get(key).is_some_and(|removal| is_write || removal.delays_reads())
            || self.overwritten.contains_key(key)
            || self.is_trimming(key)
            || is_write && self.is_flushed(key) && self.is_large(key)
    }

    /// Completes the removal of a key, if one is under way. A write calls this before it relies on the
    /// absence of a value: otherwise it would confirm a removal that a crash can still undo.
    pub(crate) fn finish_removal(&mut self, key: &[u8]) {
        self.finish_trim(key);
        self.finish_overwriting(key);
        self.reveal(key);
        let has_value = || self.view(key).is_some_and(|view| view.kind().is_some());
        if self.hidden.contains_key(key) || self.is_flushed(key) && has_value() {
            self.erase(key);
        }
    }

    /// Records that another node may have written to a key since `before`. Call it before the write is recorded.
    pub(super) fn spare(&mut self, key: &[u8], before: &Version) {
        if let Some(trim) = self.trims.get_mut(key) {
            trim.seen.get_or_insert_with(|| before.clone());
        }
        if let Some(removal) = self.overwritten.get_mut(key).filter(|_| self.is_catching_up) {
            removal.seen.get_or_insert_with(|| before.clone());
        }
        if let Some(removal) = self.hidden.get_mut(key) {
            removal.seen.get_or_insert_with(|| before.clone());
        } else {
            self.hide_flushed(key);
        }
    }

    /// Completes the removal of a hidden key, if it has a successor or another node has written to it.
    pub(super) fn reveal(&mut self, key: &[u8]) {
        let Some(removal) = self.hidden.get_mut(key).filter(|removal| removal.delays_reads()) else { return };
        let Removal { seen, successor, .. } = std::mem::take(removal);
        if let Some(seen) = &seen {
            self.hidden.remove(key);
            self.remove_seen(key, seen);
            if self.has(key) && successor.is_none() {
                self.notify_merged(vec![(key.into(), None)], seen);
            }
        } else {
            self.erase(key);
        }
        successor.into_iter().for_each(|write| write(self, key, seen.as_ref()));
    }

    /// Removes the facts of a key that a version covers.
    fn remove_seen(&mut self, key: &[u8], seen: &Version) {
        let kept = self.reset_mixed(key, seen, 0..usize::MAX);
        let removed = self.write_within(key, seen, |entry| kept.delete_others(entry));
        debug_assert!(removed.is_ok(), "only a counter with later increments can be stale");
    }

    /// Lets the next request begin removals in parts.
    pub(crate) fn allow_parts(&mut self) {
        (self.unfinished, self.deleted_weight) = (Some(Vec::new()), 0);
    }

    /// Returns the keys whose removal that request has begun. Its answer must wait for them.
    pub(crate) fn take_unfinished(&mut self) -> Vec<Blob> {
        self.unfinished.take().unwrap_or_default()
    }

    /// Removes a key. A request that can wait only hides it if it is large, or if its earlier keys were so together.
    /// Returns true if it existed.
    pub(crate) fn delete_lazily(&mut self, key: &[u8]) -> bool {
        let Some(view) = self.unfinished.as_ref().and_then(|_| self.get(key)).map(Entry::view) else {
            return self.delete(key);
        };
        let is_late = self.deleted_weight >= MAX_REMOVED_MEMBERS;
        let is_heavy =
            || view.removal_len() > MAX_UNHIDDEN_WEIGHT || view.removal_weight() > MAX_UNHIDDEN_WEIGHT;
        if !(is_late && is_heavy() || view.is_large()) {
            self.deleted_weight += view.removal_weight();
            return self.delete(key);
        }
        self.hide(key);
        self.unfinished.get_or_insert_default().push(key.into());
        true
    }

    /// Writes the text of a string, and removes the members and pages of the former value: in parts, if they are many.
    /// Those of an expired value go at once, since other nodes would read them beneath the string.
    pub(super) fn overwrite(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>)) {
        let may_wait = self.unfinished.is_some();
        let has_members = self.write(key, |entry| {
            let is_large = may_wait && view(entry).is_large();
            if is_large {
                entry.more.edit(|more| {
                    more.large.edit(|large| large.chunks.clear());
                    more.rare.edit(|rare| Registers::clear(&mut rare.registers));
                });
            } else {
                entry.more.clear();
            }
            write(entry);
            is_large
        });
        if has_members {
            self.overwritten.insert(key.into(), Removal::default());
            self.unfinished.get_or_insert_default().push(key.into());
        }
    }

    /// Removes the members beneath the strings that the present request has written to a key, or to any key. Its
    /// later commands must not find them.
    pub(crate) fn finish_own_overwriting(&mut self, key: Option<&[u8]>) {
        let own = match key {
            Some(key) => Vec::from_iter(self.overwritten.contains_key(key).then(|| key.into())),
            None => self.unfinished.clone().unwrap_or_default(),
        };
        own.iter().for_each(|key| self.finish_overwriting(key));
    }

    /// Returns true if the present request has begun a removal in parts.
    pub(crate) fn has_unfinished(&self) -> bool {
        self.unfinished.as_ref().is_some_and(|keys| !keys.is_empty())
    }

    /// Removes all members beneath the string of a key. The request of that string has no answer yet, so it also
    /// replaces those that other nodes have added meanwhile, unless this one is catching up.
    fn finish_overwriting(&mut self, key: &[u8]) {
        if !self.overwritten.contains_key(key) {
            return;
        }
        self.finish_merging(key);
        let Some((key, Removal { seen, .. })) = self.overwritten.remove_entry(key) else { return };
        if self.has_string(&key) {
            let kept = seen.as_ref().map_or_default(|seen| self.reset_mixed(&key, seen, 0..usize::MAX));
            let pages = self.view(&key).into_iter().flat_map(View::former_pages).collect();
            self.edit_seen(&key, seen.as_ref(), |entry| {
                entry.more.edit(|more| {
                    RemovedPart { pages, ..RemovedPart::default() }.remove_from(more);
                    kept.remove_other_members(more);
                });
            });
            self.signal_ready(&key);
        }
    }

    /// Returns true if a key has a string, visible or not. Once that is deleted, members are those of a later value.
    fn has_string(&self, key: &[u8]) -> bool {
        self.view(key).is_some_and(|view| view.written().is_some())
    }

    pub(super) fn has_paged_string(&self, key: &[u8]) -> bool {
        self.has_string(key) && self.view(key).and_then(View::pages).is_some()
    }

    /// Hides a visible key, so that it can be removed a part at a time.
    fn hide(&mut self, key: &[u8]) {
        self.hidden.insert(key.into(), Removal::default());
        self.changes.add(key);
        self.notify(b'g', "del", key);
        self.signal_ready(key);
    }

    /// Lets the next request defer its write, or leave it to a removal. It must write to a single key.
    /// Returns the number of pending notifications, which are those of earlier writes.
    pub(crate) fn allow_deferral(&mut self) -> usize {
        self.deferral = Deferral::Allowed;
        self.events.pending.len()
    }

    /// Returns true if the write of that request was deferred. Its answer must not be sent then.
    pub(crate) fn end_deferral(&mut self, notifications: usize) -> bool {
        let is_deferred =
            matches!(std::mem::replace(&mut self.deferral, Deferral::Refused), Deferral::Deferred);
        if is_deferred {
            self.events.pending.truncate(notifications);
        }
        is_deferred
    }

    /// Runs a write that replaces a key: at once, or after a large value is removed in parts.
    pub(super) fn store(
        &mut self,
        key: &[u8],
        write: impl FnOnce(&mut Self, &[u8], Option<&Version>) + Send + 'static,
    ) {
        let is_large = matches!(self.deferral, Deferral::Allowed) && self.is_large(key) && self.has(key);
        let Some(unfinished) = self.unfinished.as_mut().filter(|_| is_large) else {
            return write(self, key, None);
        };
        unfinished.push(key.into());
        self.hidden.insert(key.into(), Removal { successor: Some(Box::new(write)), ..Removal::default() });
    }

    /// Removes the key of an empty result: in parts, if a result with members could wait for that.
    pub(super) fn store_nothing(&mut self, key: &[u8]) {
        if matches!(self.deferral, Deferral::Allowed) {
            self.delete_lazily(key)
        } else {
            self.delete(key)
        };
    }

    /// Runs a write on an empty entry of another replica, for its result.
    #[cold]
    pub(super) fn defer(&mut self, key: &[u8], write: &mut dyn FnMut(&mut Handle<'_, Entry>)) {
        let mut scratch = Replica::<Keys>::new();
        scratch.edit_at(self.now, |keys| write(&mut keys.entry(key.into())));
        // Without a new value, removing an expired one would be a purge without a round.
        if scratch.get(key).is_some_and(|entry| entry.get().view().kind().is_some()) {
            self.deferral = Deferral::Deferred;
        }
    }

    /// Hides the expired value of a key, or the remains of a deleted one.
    pub(crate) fn hide_expired(&mut self, key: &[u8]) {
        // A request for all keys does not wait for hidden ones, so it finds this one again. A trimmed one is live.
        if self.hidden.contains_key(key) || self.is_trimming(key) {
            return;
        }
        if self.view(key).and_then(View::kind).is_some() {
            self.notify_expired(key);
        }
        self.hidden.insert(key.into(), Removal::default());
    }

    /// Removes some members of a hidden, overwritten or trimmed key. Returns true if its removal is complete.
    pub(crate) fn remove_some(&mut self, key: &Blob) -> bool {
        let is_trimming = self.is_trimming(key);
        if is_trimming && self.merge(key) {
            self.trim_some(key);
        }
        // The other removals must see all members of their keys.
        if is_trimming || self.is_merging() {
            return !self.is_removing_key(key);
        }
        if let Some(Removal { seen, spared, .. }) = self.overwritten.get(key) {
            let (seen, spared) = (seen.clone(), *spared);
            let has_rest = |view: View<'_>| view.len() > spared || view.former_pages().next().is_some();
            let is_large = self.removal_cost(key, spared) > MAX_REMOVED_MEMBERS;
            if is_large && self.has_string(key) && self.view(key).is_some_and(has_rest) {
                let spared = self.remove_part_after(key, spared, seen.as_ref());
                self.overwritten.entry(key.clone()).and_modify(|removal| removal.spared = spared);
                return false;
            }
            self.finish_overwriting(key);
        }
        let Some(Removal { seen, spared, left, .. }) = self.hidden.get(key) else { return true };
        let (seen, mut spared) = (seen.clone(), *spared);
        // Other nodes may add members faster than one part in each iteration visits them.
        let last_left = left.unwrap_or(usize::MAX);
        let mut left = last_left;
        for _ in 0..MAX_PARTS {
            if self.is_last_part(key, spared) {
                self.reveal(key);
                if self.hidden.contains_key(key) {
                    self.erase(key);
                }
                return true;
            }
            if self.has_paged_string(key) {
                self.edit_seen(key, seen.as_ref(), |entry| entry.text.clear());
            }
            let part_len = self.part_len(key, spared);
            spared = self.remove_part_after(key, spared, seen.as_ref());
            if seen.is_none() {
                break;
            }
            left = self.members_of(key).saturating_sub(spared);
            if left + part_len / 2 <= last_left {
                break;
            }
        }
        self.hidden
            .entry(key.clone())
            .and_modify(|removal| (removal.spared, removal.left) = (spared, Some(left)));
        false
    }

    /// Removes about a number of members of the hidden, overwritten and trimmed keys. They take turns, so a huge
    /// one holds up no other. It ends early once it has logged `max_logged` bytes.
    pub(crate) fn remove_any(&mut self, mut room: usize, max_logged: u64) {
        let before = if self.is_removing() { self.logged_bytes() } else { return };
        while room > 0
            && self.logged_bytes() - before < max_logged
            && let Some(key) =
                self.next_removal(Excluded(&self.last_removed)).or_else(|| self.next_removal(Unbounded))
        {
            // A cache's part of long names is short. Any other has at least a quarter of the maximum.
            let most = if self.is_cache() { 4 * self.part_len(&key, 0) } else { usize::MAX };
            // A key of its own costs as much as several members.
            room = room.saturating_sub(8 + self.view(&key).map_or(0, View::removal_weight).min(most));
            self.remove_some(&key);
            self.last_removed = key;
        }
    }

    fn next_removal(&self, from: Bound<&Blob>) -> Option<Blob> {
        let hidden = self.hidden.range::<Blob, _>((from, Unbounded)).next().map(|(key, _)| key);
        let trimmed = self.trims.range::<Blob, _>((from, Unbounded)).next().map(|(key, _)| key);
        let overwritten = self.overwritten.range::<Blob, _>((from, Unbounded)).next().map(|(key, _)| key);
        [hidden, trimmed, overwritten].into_iter().flatten().min().cloned()
    }

    /// Returns the number of members in the part of a key that begins at an index.
    pub(super) fn part_len(&self, key: &[u8], first: usize) -> usize {
        // The members of a sorted set also leave its ranks, and counters enter the index for settling.
        let is_costly = |view: View<'_>| {
            let field = view.hash().and_then(|fields| fields.iter().nth(first));
            // The entries of a stream are unpacked first, and the pending ones have two facts each.
            view.stream_parts().is_some()
                || view.sorted().is_some()
                || field.is_some_and(|(_, field)| field.added.get().is_some())
        };
        let max = MAX_REMOVED_MEMBERS / if self.view(key).is_some_and(is_costly) { 4 } else { 1 };
        let (mut bytes, max_bytes) = (0, if self.is_cache() { MAX_CACHE_BYTES } else { MAX_REMOVED_BYTES });
        let overflow = self.removed_sizes(key, first).take(max).position(|size| {
            bytes += size;
            bytes > max_bytes
        });
        overflow.map_or(max, |len| len.max(1))
    }

    /// Returns the [sizes](View::removed_sizes) of a key's members, from an index on.
    pub(super) fn removed_sizes(&self, key: &[u8], first: usize) -> impl Iterator<Item = usize> {
        self.view(key).into_iter().flat_map(move |view| view.removed_sizes(first))
    }

    /// Returns the [cost](View::removal_cost) of a key's members from an index on, whether it is visible or not.
    fn removal_cost(&self, key: &[u8], first: usize) -> usize {
        self.view(key).map_or(0, |view| view.removal_cost(first))
    }

    /// Returns true if a key's members from an index on are removed at once.
    pub(super) fn is_last_part(&self, key: &[u8], first: usize) -> bool {
        let cost = self.removal_cost(key, first);
        let may_be_long = self.is_cache() && cost > MAX_CACHE_BYTES / BYTES_PER_MEMBER;
        cost <= MAX_REMOVED_MEMBERS
            && !(may_be_long && self.removed_sizes(key, first).sum::<usize>() > MAX_CACHE_BYTES)
    }

    pub(super) fn is_large(&self, key: &[u8]) -> bool {
        self.view(key).is_some_and(View::is_large)
    }

    /// Returns the number of members and pages of a key, whether it is visible or not.
    pub(super) fn members_of(&self, key: &[u8]) -> usize {
        self.view(key).map_or(0, View::removal_len)
    }

    fn stream_parts_of(&self, key: &[u8]) -> impl Iterator<Item = Part> {
        self.view(key).and_then(View::stream_parts).into_iter().flat_map(Stream::parts)
    }

    /// Removes the part of a key after the members that were spared. Returns their new number.
    fn remove_part_after(&mut self, key: &Blob, spared: usize, seen: Option<&Version>) -> usize {
        if seen.is_none() {
            self.remove_part(key, spared, None);
            return spared;
        }
        let (len, part_len) = (self.members_of(key), self.part_len(key, spared));
        let next = self.stream_parts_of(key).nth(spared + part_len);
        self.remove_part(key, spared, seen);
        // A stream with many groups has no exact length.
        let passed = next.and_then(|next| self.stream_parts_of(key).position(|part| part == next));
        passed.unwrap_or_else(|| spared + part_len.saturating_sub(len.saturating_sub(self.members_of(key))))
    }

    /// Removes the next members of a key from an index on. With `seen`, later facts stay.
    pub(super) fn remove_part(&mut self, key: &Blob, first: usize, seen: Option<&Version>) {
        let (at, len) = (self.of(key), self.part_len(key, first));
        seen.into_iter().for_each(|seen| _ = self.reset_mixed(key, seen, first..first + len));
        let shard = &self.all[at];
        let Some(more) = self.entry(at, key).and_then(|entry| entry.more.get()) else {
            return;
        };
        more.sorted.get().into_iter().for_each(Sorted::drop_ranks);
        // A counter cannot be reset in part.
        let is_later =
            |added: &Added| seen.is_some_and(|seen| !seen.covers(&shard.token_against(added, seen)));
        let names = |fields: &DotMap<Blob, Field>| -> Vec<Blob> {
            let next = fields.iter().skip(first).take(len);
            next.filter(|(_, field)| !field.added.get().is_some_and(is_later))
                .map(|(name, _)| name.clone())
                .collect()
        };
        // Other nodes may have changed a new string already.
        let pages = if self.overwritten.contains_key(key) {
            self.view(key).into_iter().flat_map(View::former_pages).take(len).collect()
        } else {
            let all = more.large.get().into_iter().flat_map(|large| large.pages.inner().iter().skip(first));
            all.take(len).map(|(page, _)| *page).collect()
        };
        let mut part = RemovedPart {
            set: more.set.inner().iter().skip(first).take(len).map(|(member, _)| member.clone()).collect(),
            hash: names(&more.hash),
            sorted: more.sorted.get().map_or_default(|sorted| names(sorted.inner())),
            list: more.list.iter().skip(first).take(len).map(|(place, _)| place.clone()).collect(),
            stream: self.stream_parts_of(key).skip(first).take(len).collect(),
            pages,
        };
        let long_members = if self.is_cache() { part.split_off_long() } else { Vec::new() };
        for part in long_members.iter().chain([&part]) {
            self.edit_seen(key, seen, |entry| entry.more.edit(|more| part.remove_from(more)));
        }
        self.index(at, key);
    }

    /// Removes facts of an entry. With `seen`, later ones stay.
    fn edit_seen(&mut self, key: &Blob, seen: Option<&Version>, remove: impl FnOnce(&mut Handle<'_, Entry>)) {
        let (shard, now) = (self.of(key), self.now);
        let remove = |keys: &mut Handle<'_, Keys>| remove(&mut keys.entry(key.clone()));
        self.writer_of(shard).edit_at(now, |keys| match seen {
            Some(seen) => keys.replacing(seen, remove),
            None => remove(keys),
        });
    }
}

/// Returns the bytes that the removal of a field or a score repeats: its name and its increments.
pub(super) fn removed_size(name: &Blob, field: &Field) -> usize {
    name.len() + INCREMENT_BYTES * field.added.get().map_or(0, Added::len)
}

/// Returns a number of members, or more if their removal repeats many bytes.
pub(super) fn cost_of(len: usize, bytes: impl FnOnce() -> usize) -> usize {
    if (2..=MAX_REMOVED_MEMBERS).contains(&len) { len.max(bytes() / BYTES_PER_MEMBER) } else { len }
}

#[cfg(test)]
mod tests;
