//! The operations on values, in a file for each type. Those for values of any type are here.
//!
//! An operation checks the type of its key, writes, and records its notification. If it fails,
//! nothing is written.

mod counter;
mod hash;
mod hyperloglog;
pub(crate) mod list;
mod set;
pub(crate) mod stream;
mod string;
pub(crate) mod zset;

use std::slice::Chunks;

use rejoin::kernel::Handle;
use rejoin::{Total, Version};

use super::Keyspace;
use super::database::{Database, name_of};
use super::entry::stream::{Contents, fill};
use super::entry::{
    Blob, Collections, Entry, NEVER, Sorted, StringValue, View, begin_without_expiry, copy, delete,
    edit_stream, expire, repeat_expiry, set, set_field, view,
};
use crate::error::Error;

/// The number of members that one transaction adds to a short key.
const PART_MEMBERS: usize = 1_024;

/// A whole value.
#[derive(Debug, PartialEq)]
pub(crate) enum Value {
    Text(Vec<u8>),
    List(Vec<Vec<u8>>),
    Set(Vec<Vec<u8>>),
    /// Names and values, alternating.
    Hash(Vec<Vec<u8>>),
    Sorted(Vec<(f64, Vec<u8>)>),
    Stream(Contents),
}

/// Splits the members that a request adds into transactions. In memory a delta takes several times as much as its
/// members, and in the log a fraction. Other nodes still see all transactions of a request or none.
fn parts<'a, T>(key: &[u8], members: &'a [T]) -> Chunks<'a, T> {
    // Each delta repeats the key, which must not cost more than a byte for each member.
    members.chunks(PART_MEMBERS.max(key.len()))
}

impl Keyspace {
    /// Removes a key. Returns true if it existed.
    pub(crate) fn delete(&mut self, key: &[u8]) -> bool {
        let was_there = self.remove(key);
        if was_there {
            self.notify(b'g', "del", key);
        }
        was_there
    }

    /// Removes the parts of a value that a token covers.
    pub(crate) fn delete_over(&mut self, key: &[u8], token: &Version) -> Result<(), Error> {
        if self.has(key) {
            self.write_within(key, token, delete)?;
            if !self.has(key) {
                self.notify(b'g', "del", key);
            }
        }
        Ok(())
    }

    /// Sets the expiry of a key, or removes it with [`NEVER`].
    pub(crate) fn expire(&mut self, key: &[u8], expires_at: u64) {
        self.write(key, |entry| expire(entry, expires_at.max(1)));
        self.notify(b'g', if expires_at == NEVER { "persist" } else { "expire" }, key);
    }

    /// Copies the value of a key, with its type and its expiry. Does nothing if there is none.
    pub(crate) fn copy(&mut self, from: &[u8], to: &[u8]) {
        if let Some(entry) = self.get(from).cloned() {
            self.put_copy(to, &entry);
            self.notify(b'g', "copy_to", to);
        }
    }

    /// Moves a value to another key, with its type and its expiry. Does nothing if there is none.
    pub(crate) fn rename(&mut self, from: &[u8], to: &[u8]) {
        if let Some(entry) = self.get(from).filter(|_| from != to).cloned() {
            self.put_copy(to, &entry);
            self.remove(from);
            let is_move = Database::of(from) != Database::of(to);
            self.notify(b'g', if is_move { "move_from" } else { "rename_from" }, from);
            self.notify(b'g', if is_move { "move_to" } else { "rename_to" }, to);
        }
    }

    /// Exchanges the keys of two databases. `O(n)`.
    pub(crate) fn swap(&mut self, one: Database, other: Database) {
        let copies = |from, to: Database| {
            let entries = self.iter(from, self.sharding.all());
            entries.map(move |(key, entry)| (Blob::from(&*to.key(name_of(key))), entry.peek().into_owned()))
        };
        let copies: Vec<_> = copies(one, other).chain(copies(other, one)).collect();
        [one, other].into_iter().for_each(|database| self.clear(database, self.sharding.all()));
        let notifications = self.events.pending.len();
        for (key, entry) in copies {
            self.put_copy(&key, &entry);
            self.pack_batch();
        }
        // As in Redis, no key counts as new.
        self.events.pending.truncate(notifications);
    }

    /// Writes to a key without changing its expiry, which it [repeats](repeat_expiry).
    pub(super) fn update<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Handle<'_, Entry>) -> R) -> R {
        let Ok(value) = self.try_update(key, |entry| Ok::<R, !>(write(entry)));
        value
    }

    /// Does the same with a function that checks the value first, and fails before it writes. That saves a search for the key.
    fn try_update<R, E>(
        &mut self,
        key: &[u8],
        write: impl FnOnce(&mut Handle<'_, Entry>) -> Result<R, E>,
    ) -> Result<R, E> {
        let (is_sequential, writes) = (self.is_sequential, self.writes);
        // While no other node has the original, a new one can replace it. That saves the memory for a second fact.
        let keep_expiry = if self.is_alone { expire } else { repeat_expiry };
        let result = self.write(key, |entry| {
            let expires_at = if is_sequential { NEVER } else { view(entry).expires_at() };
            let value = write(entry)?;
            // The write has removed the last member.
            if view(entry).kind().is_none() {
                delete(entry);
            } else if expires_at != NEVER {
                keep_expiry(entry, expires_at);
            }
            Ok(value)
        });
        // A refusal must not wait for an fsync or a write quorum.
        result.inspect_err(|_| self.writes = writes)
    }

    /// Does the same for the members of a collection.
    pub(super) fn update_members<R>(
        &mut self,
        key: &[u8],
        write: impl FnOnce(&mut Handle<'_, Collections>) -> R,
    ) -> R {
        self.update(key, |entry| entry.more.edit(write))
    }

    /// Does the same unless the key has a value for which `has_type` returns false.
    fn update_collection<R>(
        &mut self,
        key: &[u8],
        has_type: impl FnOnce(View<'_>) -> bool,
        write: impl FnOnce(&mut Handle<'_, Collections>) -> R,
    ) -> Result<R, Error> {
        self.try_update(key, |entry| {
            if has_type(view(entry)) || view(entry).kind().is_none() {
                Ok(entry.more.edit(write))
            } else {
                Err(Error::WrongType)
            }
        })
    }

    /// Writes to the members of a collection. `write` returns the number of those that readers see changed.
    /// Without any, transactions that watch the key go on, although a member or the expiry was written again.
    fn change_members(
        &mut self,
        key: &[u8],
        write: impl FnOnce(&mut Handle<'_, Collections>) -> usize,
    ) -> usize {
        let watch = self.changes.take_watch(key);
        let count = self.update_members(key, write);
        if let Some(watch) = watch {
            self.changes.resume(key, watch, count > 0);
        }
        count
    }

    /// Replaces a key by a new value. With `seen`, the write is concurrent to the later ones.
    fn replace_seen(
        &mut self,
        key: &[u8],
        seen: Option<&Version>,
        write: impl FnOnce(&mut Handle<'_, Entry>),
    ) {
        let Some(mut token) = seen.cloned() else { return self.replace(key, write) };
        if self.is_catching_up {
            // The counters that the removal has left stay whole.
            let (shard, counters) =
                (self.replica(self.of(key)), self.view(key).map(|it| it.increments(None)));
            counters.into_iter().flatten().for_each(|added| token = token.difference(&shard.token_of(added)));
        }
        let now = self.now;
        let written = self.write_within(key, &token, |entry| {
            begin_without_expiry(entry, now);
            write(entry);
        });
        debug_assert!(written.is_ok(), "the token has all increments of a counter, or none");
    }

    fn put_copy(&mut self, key: &[u8], from: &Entry) {
        self.begin_rewrite(key);
        self.notify_replacement(key);
        self.replace(key, |entry| copy(entry, from));
        self.signal_ready(key);
    }

    /// Replaces a key by a whole value. As in Redis, one that has expired only removes the key.
    pub(crate) fn restore(&mut self, key: &[u8], value: Value, expires_at: u64) {
        if expires_at <= self.now {
            return self.store_nothing(key);
        }
        self.store(key, move |keys, key, seen| keys.put_value(key, value, expires_at, seen));
    }

    fn put_value(&mut self, key: &[u8], value: Value, expires_at: u64, seen: Option<&Version>) {
        self.notify_replacement(key);
        // The value depends on no other key, so it may replace later writes too, unless that resets their increments.
        self.replace_seen(key, seen.filter(|_| self.is_catching_up), |entry| {
            if let Value::Text(text) = value {
                return set(entry, StringValue::new(text, expires_at));
            }
            entry.more.edit(|more| match value {
                Value::Text(_) => {}
                Value::List(items) => {
                    items.iter().for_each(|item| list::add(&mut more.list, list::End::Right, item))
                }
                Value::Set(members) => more.set.extend(members.into_iter().map(Into::into)),
                Value::Hash(all) => all
                    .as_chunks()
                    .0
                    .iter()
                    .for_each(|[field, value]| set_field(&mut more.hash, field, &**value)),
                Value::Stream(contents) => edit_stream(more, |stream| fill(stream, contents)),
                Value::Sorted(members) => {
                    let rows = members.into_iter().map(|(score, member)| (Total::new(score), member.into()));
                    more.sorted.edit(|sorted| Sorted::fill(sorted, rows.collect()));
                }
            });
            if expires_at != NEVER {
                expire(entry, expires_at);
            }
        });
        self.notify(b'g', "restore", key);
        self.signal_ready(key);
    }
}
