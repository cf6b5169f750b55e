//! The keys that have changed lately, for clients that watch them.
//!
//! ```text
//! keys       3 -> cart    5 -> name    6 -> visits        the latest change of each key, by number
//! numbers    cart -> 3    name -> 5    visits -> 6        the same by key, to replace the entry at the next change
//! ```
//!
//! A client remembers the number of the last change that it has received, so the node keeps nothing
//! for each client.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use super::database::Database;
use super::entry::Blob;

/// The maximum memory of the recorded changes, and the bytes that each takes beside two copies of its key. That is
/// room for 100,000 short keys. Eviction cannot free them, so they take at most a small share of a node's limit.
const MAX_BYTES: usize = 16 << 20;
const CHANGE_BYTES: usize = 128;
const MEMORY_SHARE: u64 = 32;
/// The room for changes under any limit, so that a watcher that keeps up is not reset.
const MIN_BYTES: u64 = 256 << 10;
/// The number of watches that a tick visits at least, to drop those whose clients are done.
const MIN_PRUNED: usize = 1_000;
/// The time after the last request when recording stops, in milliseconds.
const IDLE: u64 = 120_000;

/// The latest change of each key, in order. A key takes one place, however often it changes. Hash tables would
/// pause the clients when they grow.
#[derive(Default)]
pub(crate) struct Changes {
    keys: BTreeMap<u64, Blob>,
    numbers: BTreeMap<Blob, u64>,
    /// The memory of both, and the limit of the node.
    bytes: usize,
    memory_limit: Option<u64>,
    /// The number of the latest change.
    last: u64,
    /// All changes after this number are recorded.
    known: u64,
    /// The number of the latest change for which clients were woken.
    announced: u64,
    /// The time of the last request; `None` while nothing is recorded.
    requested_at: Option<u64>,
    /// The keys that have not changed since a [`Watch`] began.
    watched: Watches,
    /// The same for absent keys. Only a write ends their watches, and not the purge of an expired value.
    absent: Watches,
}

#[derive(Default)]
struct Watches {
    all: BTreeMap<Blob, Watch>,
    /// The key at which pruning continues, and the number of watches that have begun since it stopped there.
    next: Blob,
    begun: usize,
}

impl Watches {
    fn begin(&mut self, key: &Blob) -> Watch {
        self.begun += 1;
        self.all.entry(key.clone()).or_default().clone()
    }

    #[inline]
    fn take(&mut self, key: &[u8]) -> Option<Watch> {
        if self.all.is_empty() { None } else { self.all.remove(key) }
    }

    /// Ends the watches of keys whose changes will not be reported.
    fn end(&mut self, is_ended: impl Fn(&[u8]) -> bool) {
        self.all.retain(|key, watch| {
            let is_ended = is_ended(key);
            if is_ended {
                watch.set_end(End::Unknown);
            }
            !is_ended
        });
    }

    /// Drops some watches that no client has any more. It visits them faster than they begin.
    fn prune(&mut self) {
        let mut rest = self.all.range::<Blob, _>(&self.next..);
        let visited = rest.by_ref().take(MIN_PRUNED + 2 * std::mem::take(&mut self.begun));
        let unused = visited.filter(|(_, watch)| Arc::strong_count(&watch.0) == 1);
        let unused: Vec<Blob> = unused.map(|(key, _)| key.clone()).collect();
        self.next = rest.next().map_or(Blob::EMPTY, |(key, _)| key.clone());
        unused.iter().for_each(|key| _ = self.all.remove(key));
    }
}

fn size_of_change(key: &[u8]) -> usize {
    CHANGE_BYTES + 2 * key.len()
}

/// Notices the next change of one key, at no cost that depends on its value.
#[derive(Clone, Default)]
pub(crate) struct Watch(Arc<OnceLock<End>>);

/// The reason why a [`Watch`] has ended.
#[derive(Clone, Copy)]
pub(crate) enum End {
    Changed,
    /// The key may have changed.
    Unknown,
}

impl Watch {
    pub(crate) fn end(&self) -> Option<End> {
        self.0.get().copied()
    }

    fn set_end(&self, end: End) {
        _ = self.0.set(end);
    }
}

impl Changes {
    /// Records a change of a key.
    pub(crate) fn add(&mut self, key: &[u8]) {
        self.take_watch(key).inspect(|watch| watch.set_end(End::Changed));
        // Recording takes time with each write, and usually no client watches. HTTP has the first database.
        if self.requested_at.is_none() || Database::of(key) != Database::default() {
            return;
        }
        self.last += 1;
        let key = Blob::from(key);
        match self.numbers.insert(key.clone(), self.last) {
            Some(before) => _ = self.keys.remove(&before),
            None => self.bytes += size_of_change(&key),
        }
        self.keys.insert(self.last, key);
        let share = self.memory_limit.map_or(u64::MAX, |limit| limit / MEMORY_SHARE);
        let max_bytes = share.clamp(MIN_BYTES, MAX_BYTES as u64);
        while self.bytes as u64 > max_bytes
            && let Some((number, key)) = self.keys.pop_first()
        {
            self.bytes -= size_of_change(&key);
            self.numbers.remove(&key);
            // A client that has only seen earlier changes has missed this one, and must read all
            // keys again.
            self.known = number;
        }
    }

    /// Records that any key may have changed.
    pub(crate) fn add_all(&mut self) {
        self.watched.end(|_| true);
        self.last += 1;
        self.forget();
    }

    /// Does the same, and also ends the watches of absent keys.
    pub(super) fn end_all(&mut self) {
        self.end_absences(|_| true);
        self.add_all();
    }

    /// Ends the watches of some absent keys. One that was set and deleted again leaves no trace in a state.
    pub(super) fn end_absences(&mut self, is_ended: impl Fn(&[u8]) -> bool) {
        self.absent.end(is_ended);
    }

    /// Records that any key of a database may have changed.
    pub(super) fn add_database(&mut self, database: Database) {
        self.watched.end(|key| Database::of(key) == database);
        if database == Database::default() {
            self.last += 1;
            self.forget();
        }
    }

    pub(crate) fn watch(&mut self, key: &Blob) -> Watch {
        self.watched.begin(key)
    }

    pub(crate) fn watch_absent(&mut self, key: &Blob) -> Watch {
        self.absent.begin(key)
    }

    /// Records that a key has, or has had, a new value.
    pub(super) fn end_absence(&mut self, key: &[u8]) {
        self.absent.take(key).inspect(|watch| watch.set_end(End::Changed));
    }

    /// Takes the watch of a key out, so that no change ends it.
    pub(super) fn take_watch(&mut self, key: &[u8]) -> Option<Watch> {
        self.watched.take(key)
    }

    /// Puts back a watch that was [taken](Self::take_watch), or ends it.
    pub(super) fn resume(&mut self, key: &[u8], watch: Watch, has_changed: bool) {
        if has_changed {
            watch.set_end(End::Changed);
        } else {
            self.watched.all.insert(key.into(), watch);
        }
    }

    fn forget(&mut self) {
        (self.known, self.bytes) = (self.last, 0);
        self.keys.clear();
        self.numbers.clear();
    }

    /// Returns the number of the latest change at the last call, and the keys since then; `None` if they are not known.
    pub(crate) fn take_new(&mut self) -> (u64, Option<impl Iterator<Item = &Blob>>) {
        let before = std::mem::replace(&mut self.announced, self.last);
        (before, (before >= self.known).then(|| self.keys.range(before + 1..).map(|(_, key)| key)))
    }

    /// Returns true if changes are recorded.
    pub(crate) fn is_on(&self) -> bool {
        self.requested_at.is_some()
    }

    /// Returns the number of the latest change, and starts recording.
    pub(crate) fn now(&mut self, time: u64) -> u64 {
        if self.requested_at.replace(time).is_none() {
            // Changes before this moment were not recorded.
            self.last += 1;
            self.forget();
        }
        self.last
    }

    /// Returns the keys that have changed after `number`, each with the number of its change;
    /// `None` if they are not known.
    pub(crate) fn since(&mut self, number: u64, time: u64) -> Option<impl Iterator<Item = (u64, &Blob)>> {
        let last = self.now(time);
        let is_known = (self.known..=last).contains(&number);
        is_known.then(|| self.keys.range(number + 1..).map(|(number, key)| (*number, key)))
    }

    /// Returns the key of a change, unless that has changed again.
    pub(crate) fn key(&self, number: u64) -> Option<&Blob> {
        self.keys.get(&number)
    }

    pub(crate) fn set_memory_limit(&mut self, limit: Option<u64>) {
        self.memory_limit = limit;
    }

    /// Stops recording if there was no request for a while, and no client waits.
    pub(crate) fn rest(&mut self, time: u64, is_awaited: bool) {
        self.watched.prune();
        self.absent.prune();
        if is_awaited {
            self.requested_at = self.requested_at.map(|_| time);
        } else if self.requested_at.is_some_and(|requested_at| requested_at + IDLE < time) {
            self.requested_at = None;
            self.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(changes: &mut Changes, number: u64) -> Option<Vec<Vec<u8>>> {
        changes.since(number, 0).map(|keys| keys.map(|(_, key)| key.to_vec()).collect())
    }

    #[test]
    fn a_key_is_told_once_however_often_it_changes() {
        let mut changes = Changes::default();
        changes.add(b"before");
        let start = changes.now(0);
        for key in ["a", "b", "a"] {
            changes.add(key.as_bytes());
        }
        assert_eq!(since(&mut changes, start), Some(vec![b"b".to_vec(), b"a".to_vec()]));
        assert_eq!(since(&mut changes, start + 3), Some(vec![]));
        assert_eq!(since(&mut changes, start + 4), None, "a number of another run");
    }

    #[test]
    fn long_keys_take_a_small_share_of_the_memory() {
        let mut changes = Changes::default();
        changes.set_memory_limit(Some(32_000_000));
        let start = changes.now(0);
        (0..2_000).for_each(|n| changes.add(format!("{n:1000}").as_bytes()));
        assert_eq!((since(&mut changes, start), changes.keys.len(), changes.numbers.len()), (None, 469, 469));
    }

    #[test]
    fn the_smallest_memory_limit_leaves_room_for_changes() {
        let mut changes = Changes::default();
        changes.set_memory_limit(Some(1));
        let start = changes.now(0);
        (0..1_000).for_each(|n| changes.add(format!("city:{n}").as_bytes()));
        assert_eq!(since(&mut changes, start).map(|keys| keys.len()), Some(1_000));
    }

    #[test]
    fn unused_watches_are_dropped_faster_than_they_begin() {
        let mut changes = Changes::default();
        let key = |n: usize| Blob::from(&n.to_be_bytes()[..]);
        let kept: Vec<Watch> = (0..3 * MIN_PRUNED).map(|n| changes.watch(&key(n))).collect();
        for tick in 1..10 {
            (0..5 * MIN_PRUNED).for_each(|n| _ = changes.watch(&key(tick * 5 * MIN_PRUNED + n)));
            changes.rest(0, false);
        }
        assert_eq!(changes.watched.all.len(), kept.len());
        changes.add(&key(0));
        assert!(kept[0].end().is_some() && kept[1].end().is_none());
        drop(kept);
        let left = [(); 3].map(|()| {
            changes.rest(0, false);
            changes.watched.all.len()
        });
        assert_eq!(left, [2 * MIN_PRUNED - 1, MIN_PRUNED - 1, 0]);
    }

    #[test]
    fn what_is_forgotten_is_not_passed_over() {
        const MAX_KEYS: usize = MAX_BYTES / (CHANGE_BYTES + 2 * size_of::<usize>());
        let mut changes = Changes::default();
        let start = changes.now(0);
        (0..=MAX_KEYS).for_each(|n| changes.add(&n.to_be_bytes()));
        assert_eq!(since(&mut changes, start), None);
        assert_eq!(since(&mut changes, start + 1).unwrap().len(), MAX_KEYS);
        changes.rest(IDLE, false);
        assert!(changes.is_on());
        changes.rest(IDLE + 1, true);
        changes.rest(2 * IDLE + 1, false);
        assert!(changes.is_on());
        changes.rest(2 * IDLE + 2, false);
        assert!(!changes.is_on() && since(&mut changes, start + 1).is_none());
        let start = changes.now(0);
        changes.add_all();
        assert_eq!(since(&mut changes, start), None);
    }
}
