//! The purge of expired values and of tombstones, as far as a [`Permit`] covers them.

use std::collections::BTreeSet;
use std::ops::Bound;

use super::Keyspace;
use super::entry::{Blob, NEVER, clear, delete};
use super::expiry::{Permit, Slot, TOMBSTONE};
use super::lazy_free::{MAX_REMOVED_BYTES, MAX_REMOVED_MEMBERS};

/// The maximum number of entries that one step purges.
const MAX_PURGED: usize = 1_000;

impl Keyspace {
    /// Returns the time at which a round may next permit a purge in a shard, if it waits for the periods.
    pub(crate) fn next_purge(&self, shard: usize, grace: u64, retention: u64) -> Option<u64> {
        let first = |from: u64| {
            self.indexes[shard].due(Bound::Included(&(from, Blob::EMPTY)), NEVER).next().map(|slot| slot.0)
        };
        let value = first(TOMBSTONE + 1).map(|deadline| deadline.max(self.now + grace));
        let tombstone = (first(TOMBSTONE) == Some(TOMBSTONE)).then_some(self.now + retention);
        value.into_iter().chain(tombstone).min()
    }

    /// Returns true if a key has a value that began before a time, has expired, and is not purged yet.
    pub(crate) fn has_expired_value(&self, key: &[u8], began_before: u64) -> bool {
        let deadline = self.indexes[self.of(key)].deadline(key);
        deadline.is_some_and(|deadline| deadline != TOMBSTONE && deadline <= self.now)
            && self.view(key).is_some_and(|view| view.began() < began_before)
    }

    /// Returns true if a key has such a value of any age, which must be removed in parts.
    pub(crate) fn has_large_expired_value(&self, key: &[u8]) -> bool {
        self.has_expired_value(key, NEVER) && self.is_large(key)
    }

    /// Returns true if any value has expired, and is not purged yet.
    pub(crate) fn has_expired_values(&self) -> bool {
        let first = (TOMBSTONE + 1, Blob::EMPTY);
        self.indexes.iter().any(|index| index.due(Bound::Included(&first), self.now).next().is_some())
    }

    /// Purges the next entries after `last` that a permit covers. Returns the position to
    /// continue at. With `own`, the counters of other writers stay.
    pub(crate) fn purge(
        &mut self,
        shard: usize,
        permit: &Permit,
        last: Option<&Slot>,
        own: Option<&BTreeSet<u128>>,
    ) -> Option<Slot> {
        let first = (TOMBSTONE + u64::from(permit.keeps_deadlines), Blob::EMPTY);
        let from = last.map_or(Bound::Included(&first), Bound::Excluded);
        // The time may have gone back since the round.
        let due = self.indexes[shard].due(from, permit.time.min(self.now));
        let max_len =
            if self.events.has_backlog { self.pace.to_purge.clamp(1, MAX_PURGED) } else { MAX_PURGED };
        let mut due: Vec<Slot> = due.take(max_len).cloned().collect();
        let (mut weight, mut bytes, len) = (0, 0, due.len());
        let fits = |(_, key): &&Slot| {
            (weight, bytes) =
                (weight + self.view(key).map_or(0, |view| view.weight_with_key(key)), bytes + key.len());
            weight < MAX_REMOVED_MEMBERS && bytes <= MAX_REMOVED_BYTES
        };
        let fit = due.iter().take_while(fits).count();
        let visits = match due.first() {
            Some((_, large)) if fit == 0 => self.part_len(large, 0),
            _ => due[..fit].iter().map(|(_, key)| 1 + self.members_of(key)).sum(),
        };
        self.pace.to_purge = self.pace.to_purge.saturating_sub(visits.max(1));
        if fit == 0
            && let Some(large) = due.first()
            && self.members_of(&large.1) > self.part_len(&large.1, 0)
        {
            let is_purged =
                own.is_none() && !self.hidden.contains_key(&large.1) && self.purge_members(permit, &large.1);
            // The same key follows.
            return Some(if is_purged { (large.0.saturating_sub(1), Blob::EMPTY) } else { large.clone() });
        }
        due.truncate(fit.max(1));
        let next = due.last().filter(|_| due.len() < len || len == max_len).cloned();
        // The members that have answered may not know a later write, and may prolong the key yet.
        due.retain(|(_, key)| {
            permit.version.covers(&self.token_against(key, &permit.version))
                && !self.hidden.contains_key(key)
                && own.is_none_or(|own| !self.has_foreign_increments(key, None, own))
        });
        if !due.is_empty() {
            let (now, remove) = (self.now, if permit.keeps_deadlines { delete } else { clear });
            self.writer_of(shard).edit_at(now, |keys| {
                due.iter().for_each(|(_, key)| remove(&mut keys.entry(key.clone())));
            });
        }
        for (deadline, key) in &due {
            self.changes.add(key);
            self.index(shard, key);
            if *deadline != TOMBSTONE {
                self.notify_expired(key);
            }
        }
        next
    }

    /// Removes some members of a large key that has expired. Returns false if the permit does not cover it.
    fn purge_members(&mut self, permit: &Permit, key: &Blob) -> bool {
        let shard = &self.all[self.of(key)];
        // Each write that has seen the deadline writes it again, so the members need not be visited.
        let is_covered = self.entry(self.of(key), key).is_some_and(|entry| {
            [shard.token_of(&entry.text), shard.token_against(&entry.extras, &permit.version)]
                .iter()
                .all(|token| permit.version.covers(token))
        });
        if is_covered && !self.is_sequential && self.has_paged_string(key) {
            // A late prolongation must not find holes, so the text goes first. As a tombstone, the rest could wait for the retention.
            self.hide_expired(key);
        } else if is_covered {
            self.remove_part(key, 0, None);
        }
        is_covered
    }
}
