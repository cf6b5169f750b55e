//! The effects of operations on other clients: keyspace notifications, keys that blocked clients may
//! wait for, and statistics.

use std::borrow::Cow;
use std::collections::BTreeSet;

use rejoin::Version;
use serde::{Deserialize, Serialize};

use super::Keyspace;
use super::database::Database;
use super::entry::{Blob, Kind, View};
use super::expiry::TOMBSTONE;

#[derive(Serialize, Deserialize)]
pub(crate) struct Notification {
    /// Its letter in `notify-keyspace-events`.
    class: u8,
    pub(crate) event: Cow<'static, str>,
    pub(crate) key: Blob,
}

#[derive(Default)]
pub(super) struct Events {
    /// The letters of the enabled classes, as in `notify-keyspace-events`.
    classes: Vec<u8>,
    /// The notifications that are not published yet.
    pub(super) pending: Vec<Notification>,
    /// True while earlier ones are not delivered. Background work then adds as few as it can.
    pub(super) has_backlog: bool,
    /// True while clients block on keys.
    has_waiters: bool,
    /// The keys that have gained members meanwhile.
    ready: Vec<Blob>,
    /// True if any key may have.
    are_all_ready: bool,
    /// The streams that other nodes have changed in this tick, without adding entries, and the keys whose clients
    /// were passed over because of a trim, or until the node has caught up.
    postponed: BTreeSet<Blob>,
}

impl Events {
    pub(super) fn is_enabled(&self, class: u8) -> bool {
        !self.classes.is_empty() && self.classes.contains(&class)
    }
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Stats {
    pub(crate) expired: u64,
    pub(crate) evicted: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
}

impl Keyspace {
    pub(crate) fn stats(&self) -> Stats {
        self.stats
    }

    pub(crate) fn reset_stats(&mut self) {
        self.stats = Stats::default();
    }

    /// Returns the letters of the enabled classes of notifications.
    pub(crate) fn notified_classes(&self) -> &[u8] {
        &self.events.classes
    }

    pub(crate) fn set_notified_classes(&mut self, classes: Vec<u8>) {
        self.events.classes = classes;
    }

    pub(crate) fn set_has_message_backlog(&mut self, has_backlog: bool) {
        self.events.has_backlog = has_backlog;
    }

    pub(crate) fn has_notifications(&self) -> bool {
        !self.events.pending.is_empty()
    }

    /// Returns the key of each notification that is not published yet.
    pub(crate) fn notified_keys(&self) -> impl ExactSizeIterator<Item = &Blob> {
        self.events.pending.iter().map(|notification| &notification.key)
    }

    /// Takes the notifications since the last call.
    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        std::mem::take(&mut self.events.pending)
    }

    /// Records those notifications of the leader's writes whose classes are enabled here.
    pub(crate) fn add_notifications(&mut self, mut all: Vec<Notification>) {
        all.retain(|notification| self.events.is_enabled(notification.class));
        self.events.pending.append(&mut all);
    }

    /// Starts or stops recording the keys that gain members.
    pub(crate) fn set_has_waiters(&mut self, has_waiters: bool) {
        self.events.has_waiters = has_waiters;
    }

    /// Returns true if a key may have gained members.
    pub(crate) fn has_ready(&self) -> bool {
        !self.events.ready.is_empty() || self.events.are_all_ready
    }

    /// Takes the keys that have gained members; `None` if any key may have.
    pub(crate) fn take_ready(&mut self) -> Option<Vec<Blob>> {
        let ready = std::mem::take(&mut self.events.ready);
        (!std::mem::take(&mut self.events.are_all_ready)).then_some(ready)
    }

    /// Records that any key may have new members.
    pub(crate) fn signal_all_ready(&mut self) {
        self.events.are_all_ready = self.events.has_waiters;
    }

    /// Returns whether the last key that was looked up since the last call was found.
    pub(crate) fn take_lookup(&self) -> Option<bool> {
        self.last_lookup.take()
    }

    /// Counts a read of a value, as a hit or a miss.
    pub(crate) fn count_read(&mut self, key: &[u8], is_found: bool) {
        if is_found {
            self.stats.hits += 1;
        } else {
            self.stats.misses += 1;
            self.notify(b'm', "keymiss", key);
        }
    }

    pub(crate) fn notifies_misses(&self) -> bool {
        self.events.is_enabled(b'm')
    }

    /// Records that a copy is about to replace a value, if there is one. Redis deletes that first, so the key is new.
    pub(super) fn notify_replacement(&mut self, key: &[u8]) {
        if self.events.is_enabled(b'n') && self.has(key) {
            self.notify(b'n', "new", key);
        }
    }

    /// Records a notification, if its class is enabled. By default none is.
    pub(super) fn notify(&mut self, class: u8, event: &'static str, key: &[u8]) {
        if self.events.is_enabled(class) {
            // A write may have several, which share a long name.
            let last = self.events.pending.last().filter(|last| *last.key == *key);
            let key = last.map_or_else(|| key.into(), |last| last.key.clone());
            self.events.pending.push(Notification { class, event: event.into(), key });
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
        self.signal_ready(key);
    }

    /// Records that a key has new members, or is gone. Clients may be waiting for them, and readers of a
    /// consumer group must learn of its end.
    pub(crate) fn signal_ready(&mut self, key: &[u8]) {
        if self.events.has_waiters {
            self.events.ready.push(key.into());
        }
    }

    /// Does the same for a key that other nodes have written since `before`. Most writes to a stream are reads and
    /// acknowledgements of its groups, and each would visit all blocked readers. Those that end or move a group are rare, and wait for the tick.
    fn signal_merged(&mut self, key: &Blob, before: &Version) {
        if !self.events.has_waiters {
            return;
        }
        let shard = self.of(key);
        let entry = self.find(shard, key).filter(|entry| !entry.is_packed());
        let view = entry.map(|entry| entry.get().view()).filter(|view| view.kind() == Some(Kind::Stream));
        let stream = view.and_then(View::stream);
        if stream.is_some_and(|stream| before.covers(&self.all[shard].token_of(&stream.heads))) {
            self.postpone_signal(key);
        } else {
            self.signal_ready(key);
        }
    }

    /// Signals a key at the next tick, or when a trim ends.
    pub(crate) fn postpone_signal(&mut self, key: &[u8]) {
        self.events.postponed.insert(key.into());
    }

    pub(crate) fn signal_postponed(&mut self) {
        std::mem::take(&mut self.events.postponed).iter().for_each(|key| self.signal_ready(key));
    }

    /// Turns the notifications for the writes of other nodes to a shard off, or on again.
    pub(crate) fn mute(&mut self, shard: usize, is_muted: bool) {
        if is_muted { self.muted.insert(shard) } else { _ = self.muted.remove(shard) }
    }

    /// Updates the indexes after other nodes have written since `before`, and records notifications.
    pub(crate) fn merged(&mut self, shard: usize, before: &Version) {
        if self.muted.contains(shard) {
            return drop(self.touched(shard, before));
        }
        // If the events came as a state, any key may have changed.
        let touched = self.touched(shard, before).unwrap_or_else(|| {
            self.signal_all_ready();
            // A large write may leave a short log at once, and a shard is small enough to be searched.
            let is_searched = !self.has_one_log() && !self.events.classes.is_empty();
            let written = is_searched.then(|| self.written_since(shard, before));
            written.into_iter().flatten().filter(|key| self.has(key)).map(|key| (key, None)).collect()
        });
        self.notify_merged(touched, before);
    }

    /// Records the notifications for keys that other nodes have written since `before`, given their former deadlines.
    pub(super) fn notify_merged(&mut self, touched: Vec<(Blob, Option<u64>)>, before: &Version) {
        if !self.events.has_waiters && self.events.classes.is_empty() {
            return;
        }
        // The notifications of the strong keys come with the entries of their log.
        if self.is_sequential {
            return touched.iter().for_each(|(key, _)| self.signal_merged(key, before));
        }
        for (key, deadline) in touched {
            // The notification of a hidden key follows when its removal is complete.
            if self.hidden.contains_key(&key) || Database::of(&key) == Database::OBJECTS {
                continue;
            }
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
                // The value has expired. Its notification follows with the last part of its purge.
                None if self.view(&key).is_some_and(|view| view.kind().is_some()) => {
                    self.signal_ready(&key);
                    continue;
                }
                None if deadline.is_some_and(|deadline| deadline <= self.now) => (b'x', "expired"),
                None => (b'g', "del"),
                Some(Kind::Text) => (b'$', "set"),
                Some(Kind::Set) => (b's', "sadd"),
                Some(Kind::Hash) => (b'h', "hset"),
                Some(Kind::List) => (b'l', "rpush"),
                Some(Kind::Sorted) => (b'z', "zadd"),
                Some(Kind::Stream) => (b't', "xadd"),
            };
            self.notify(class, event, &key);
            self.signal_merged(&key, before);
        }
    }
}
