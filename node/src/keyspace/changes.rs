//! The keys that have changed lately, for clients that watch them.
//!
//! ```text
//! keys       3 -> cart    5 -> name    6 -> visits        the latest change of each key, by number
//! numbers    cart -> 3    name -> 5    visits -> 6        the same by key, to replace the entry at the next change
//! ```
//!
//! A client remembers the number of the last change that it has received, so the node keeps nothing
//! for each client.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, OnceLock};

use super::database::Database;
use super::entry::Blob;

/// The maximum number of keys whose latest change is recorded.
const MAX_KEYS: usize = 100_000;
/// The time after the last request when recording stops, in milliseconds.
const IDLE: u64 = 120_000;

/// The latest change of each key, in order. A key takes one place, however often it changes.
#[derive(Default)]
pub(crate) struct Changes {
    keys: BTreeMap<u64, Blob>,
    numbers: HashMap<Blob, u64>,
    /// The number of the latest change.
    last: u64,
    /// All changes after this number are recorded.
    known: u64,
    /// The number of the latest change for which clients were woken.
    announced: u64,
    /// The time of the last request; `None` while nothing is recorded.
    requested_at: Option<u64>,
    /// The keys that have not changed since a [`Watch`] began.
    watched: HashMap<Blob, Watch>,
    /// The same for absent keys. Only a write ends their watches, and not the purge of an expired value.
    absent: HashMap<Blob, Watch>,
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
        if let Some(before) = self.numbers.insert(key.clone(), self.last) {
            self.keys.remove(&before);
        }
        self.keys.insert(self.last, key);
        if self.keys.len() > MAX_KEYS
            && let Some((number, key)) = self.keys.pop_first()
        {
            self.numbers.remove(&key);
            // A client that has only seen earlier changes has missed this one, and must read all
            // keys again.
            self.known = number;
        }
    }

    /// Records that any key may have changed.
    pub(crate) fn add_all(&mut self) {
        self.end_watches(|_| true);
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
        self.absent.extract_if(|key, _| is_ended(key)).for_each(|(_, watch)| watch.set_end(End::Unknown));
    }

    /// Records that any key of a database may have changed.
    pub(super) fn add_database(&mut self, database: Database) {
        self.end_watches(|key| Database::of(key) == database);
        if database == Database::default() {
            self.last += 1;
            self.forget();
        }
    }

    pub(crate) fn watch(&mut self, key: &Blob) -> Watch {
        self.watched.entry(key.clone()).or_default().clone()
    }

    pub(crate) fn watch_absent(&mut self, key: &Blob) -> Watch {
        self.absent.entry(key.clone()).or_default().clone()
    }

    /// Records that a key has, or has had, a new value.
    pub(super) fn end_absence(&mut self, key: &[u8]) {
        if !self.absent.is_empty() {
            self.absent.remove(key).inspect(|watch| watch.set_end(End::Changed));
        }
    }

    /// Takes the watch of a key out, so that no change ends it.
    pub(super) fn take_watch(&mut self, key: &[u8]) -> Option<Watch> {
        if self.watched.is_empty() { None } else { self.watched.remove(key) }
    }

    /// Puts back a watch that was [taken](Self::take_watch), or ends it.
    pub(super) fn resume(&mut self, key: &[u8], watch: Watch, has_changed: bool) {
        if has_changed {
            watch.set_end(End::Changed);
        } else {
            self.watched.insert(key.into(), watch);
        }
    }

    /// Ends the watches of keys whose changes will not be reported.
    fn end_watches(&mut self, is_ended: impl Fn(&[u8]) -> bool) {
        self.watched.extract_if(|key, _| is_ended(key)).for_each(|(_, watch)| watch.set_end(End::Unknown));
    }

    fn forget(&mut self) {
        self.known = self.last;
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

    /// Stops recording if there was no request for a while, and no client waits.
    pub(crate) fn rest(&mut self, time: u64, is_awaited: bool) {
        self.watched.retain(|_, watch| Arc::strong_count(&watch.0) > 1);
        self.absent.retain(|_, watch| Arc::strong_count(&watch.0) > 1);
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
    fn what_is_forgotten_is_not_passed_over() {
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
