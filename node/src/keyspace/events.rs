//! The effects of operations on other clients: keyspace notifications, keys that blocked clients may
//! wait for, and statistics.

use super::Keyspace;
use super::entry::{Blob, Kind};
use super::expiry::TOMBSTONE;

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// The letters of the enabled classes, as in `notify-keyspace-events`.
    pub(crate) classes: Vec<u8>,
    /// The notifications that are not published yet: the name of each, and its key.
    pub(crate) pending: Vec<(&'static str, Blob)>,
    /// True while clients block on keys.
    pub(crate) has_waiters: bool,
    /// The keys that have gained members meanwhile.
    pub(crate) ready: Vec<Blob>,
}

impl Events {
    pub(crate) fn is_enabled(&self, class: u8) -> bool {
        self.classes.contains(&class)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stats {
    pub(crate) expired: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

impl Keyspace {
    /// Counts a read of a value, as a hit or a miss.
    pub(crate) fn count_read(&mut self, is_found: bool) {
        *(if is_found { &mut self.stats.hits } else { &mut self.stats.misses }) += 1;
    }

    /// Records a notification, if its class is enabled. By default none is.
    pub(super) fn notify(&mut self, class: u8, event: &'static str, key: &[u8]) {
        if self.events.is_enabled(class) {
            self.events.pending.push((event, key.into()));
        }
    }

    /// Records the removal of members, and that of the key if they were its last ones.
    pub(super) fn notify_removal(&mut self, class: u8, event: &'static str, key: &[u8]) {
        self.notify(class, event, key);
        if self.events.is_enabled(b'g') && !self.has(key) {
            self.notify(b'g', "del", key);
        }
    }

    pub(super) fn notify_expired(&mut self, key: &[u8]) {
        self.stats.expired += 1;
        self.notify(b'x', "expired", key);
    }

    /// Records that a key has new members. Clients may be waiting for them.
    pub(super) fn signal_ready(&mut self, key: &[u8]) {
        if self.events.has_waiters {
            self.events.ready.push(key.into());
        }
    }

    /// Records the writes of another node, given the keys with their former deadlines.
    pub(crate) fn notify_merged(&mut self, touched: Vec<(Blob, Option<u64>)>) {
        if !self.events.has_waiters && self.events.classes.is_empty() {
            return;
        }
        for (key, deadline) in touched {
            // A value that has begun after the deadline has replaced an expired one.
            if let Some(deadline) = deadline.filter(|deadline| *deadline != TOMBSTONE)
                && self.get(&key).is_some_and(|entry| entry.view().began() >= deadline)
            {
                self.notify(b'x', "expired", &key);
            }
            // The delta shows which keys have changed, but not by which command. So the event is
            // that of the usual command for the type.
            let (class, event) = match self.get(&key).and_then(|entry| entry.view().kind()) {
                None if deadline == Some(TOMBSTONE) => continue,
                None if deadline.is_some_and(|deadline| deadline <= self.now) => (b'x', "expired"),
                None => (b'g', "del"),
                Some(Kind::Text) => (b'$', "set"),
                Some(Kind::Set) => (b's', "sadd"),
                Some(Kind::Hash) => (b'h', "hset"),
                Some(Kind::List) => (b'l', "rpush"),
                Some(Kind::Sorted) => (b'z', "zadd"),
            };
            self.notify(class, event, &key);
            self.signal_ready(&key);
        }
    }
}
