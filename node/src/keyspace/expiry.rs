//! The entries of a shard that are invisible, or will be, in the order of their deadlines.
//!
//! ```text
//! order    (0, cart)   (900, rate)   |   (4000, login)
//!          tombstone   expired      now  expiring
//! ```
//!
//! Each database has such an order. So its visible keys are counted and drawn without a visit to the others.

use std::iter;
use std::ops::{Bound, RangeBounds};

use rejoin::Version;
use rejoin::codec::Packed;
use rejoin::kernel::SortedMap;

use crate::keyspace::database::{Database, Entries};
use crate::keyspace::entry::{Blob, Entry, Keys, NEVER, View};

/// The deadline under which entries without a value are indexed. They are invisible at any time.
pub(crate) const TOMBSTONE: u64 = 0;

/// A deadline and a key.
pub(crate) type Slot = (u64, Blob);

/// The permission to purge the entries that lie wholly within a version, and are invisible at a time.
#[derive(Clone)]
pub(crate) struct Permit {
    pub(crate) version: Version,
    pub(crate) time: u64,
    /// True if only values may go. Their deadlines stay, for the writes that are still to arrive.
    pub(crate) keeps_deadlines: bool,
}

#[derive(Default)]
pub(crate) struct Index {
    /// The order of each database, up to the last one that has needed it.
    orders: Vec<SortedMap<Slot, ()>>,
    /// The same by key. After a write of another node, the entry no longer has its former deadline.
    /// A hash table would pause the clients when it grows.
    deadlines: SortedMap<Blob, u64>,
}

/// Returns the deadline under which an entry belongs in the index; `None` if it does not.
pub(crate) fn deadline_of(entry: View<'_>) -> Option<u64> {
    match entry.kind() {
        Some(_) => Some(entry.expires_at()).filter(|expires_at| *expires_at != NEVER),
        // Pages and groups remain if another node has deleted their text or stream concurrently.
        None => (entry.has_deadline() || entry.has_text_parts() || entry.stream_parts().is_some())
            .then_some(TOMBSTONE),
    }
}

/// Does the same for an entry that may be packed, and leaves it so.
pub(crate) fn deadline_in(entry: &Packed<Entry>) -> Option<u64> {
    if entry.is_packed() && !entry.is_flagged() { None } else { deadline_of(entry.peek().view()) }
}

impl Index {
    /// Indexes all entries of a shard. `O(n log n)`.
    pub(crate) fn of(keys: &Keys) -> Self {
        let deadlines = keys.iter().filter_map(|(key, entry)| Some((key.clone(), deadline_in(entry)?)));
        let deadlines: SortedMap<Blob, u64> = deadlines.collect();
        let mut slots = deadlines.iter().map(|(key, deadline)| ((*deadline, key.clone()), ())).peekable();
        let mut orders = Vec::new();
        while slots.peek().is_some() {
            let is_next = |((_, key), ()): &(Slot, ())| Database::of(key).index() == orders.len();
            let order = iter::from_fn(|| slots.next_if(is_next)).collect();
            orders.push(order);
        }
        drop(slots);
        Index { orders, deadlines }
    }

    /// Sets the deadline of a key, and returns the former one.
    pub(crate) fn set(&mut self, key: &[u8], deadline: Option<u64>) -> Option<u64> {
        let before = match deadline {
            Some(deadline) => self.deadlines.insert(key.into(), deadline),
            None => self.deadlines.remove(key),
        };
        if before != deadline {
            let database = Database::of(key).index();
            self.orders.resize_with(self.orders.len().max(database + 1), SortedMap::default);
            if let Some(before) = before {
                self.orders[database].remove(&(before, key.into()));
            }
            if let Some(deadline) = deadline {
                self.orders[database].insert((deadline, key.into()), ());
            }
        }
        before
    }

    pub(crate) fn deadline(&self, key: &[u8]) -> Option<u64> {
        self.deadlines.get(key).copied()
    }

    pub(crate) fn deadlines(&self) -> impl ExactSizeIterator<Item = (&Blob, &u64)> + Clone {
        self.deadlines.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.deadlines.len()
    }

    /// Returns the number of a database's visible entries. `O(log n)`.
    pub(crate) fn expiring(&self, database: Database, now: u64) -> usize {
        self.orders.get(database.index()).map_or(0, SortedMap::len) - self.invisible(database, now)
    }

    /// Returns the number of its invisible ones. `O(log n)`.
    pub(crate) fn invisible(&self, database: Database, now: u64) -> usize {
        let order = self.orders.get(database.index());
        order.map_or(0, |order| order.partition_point(|(deadline, _)| *deadline <= now))
    }

    pub(crate) fn has_invisible(&self, now: u64) -> bool {
        self.orders.iter().filter_map(|order| order.iter().next()).any(|((first, _), ())| *first <= now)
    }

    /// Returns one of the visible keys of a database in the shard. Those with a deadline come first. `O(log² n)`.
    pub(crate) fn nth_visible<'a>(
        &'a self,
        keys: &'a Keys,
        database: Database,
        now: u64,
        n: usize,
    ) -> Option<&'a Blob> {
        let Some(n) = n.checked_sub(self.expiring(database, now)) else {
            let slot = self.orders[database.index()].iter().nth(self.invisible(database, now) + n);
            return slot.map(|((_, key), ())| key);
        };
        let entries = database.entries(keys, None);
        let key_at = |at| entries.clone().nth(at).map(|(key, _)| key);
        let earlier = self.deadlines.partition_point(|key| Database::of(key) < database);
        // The first entry up to which more than `n` have no deadline.
        key_at(partition_point(entries.len(), |at| {
            let last = key_at(at);
            at < self.deadlines.partition_point(|key| Some(key) <= last) - earlier + n
        }))
    }

    /// Returns the number of tombstones at the beginning of some entries, within one database. `O(log² n)`.
    pub(crate) fn leading_tombstones<'a>(&self, entries: &impl Entries<'a>) -> usize {
        let key_at = |at| entries.clone().nth(at).map(|(key, _)| key);
        let Some(first) = key_at(0) else { return 0 };
        let Some(order) = self.orders.get(Database::of(first).index()) else { return 0 };
        let start = order.partition_point(|(deadline, key)| *deadline == TOMBSTONE && key < first);
        // Tombstones are in the order of their keys too. If the nth of them is the nth entry, so are all before it.
        let is_in_run = |at| {
            let slot = order.iter().nth(start + at);
            slot.is_some_and(|((deadline, key), ())| *deadline == TOMBSTONE && Some(key) == key_at(at))
        };
        partition_point(entries.len(), is_in_run)
    }

    /// Returns the entries of all databases from a position on whose deadline is not after `time`, in order.
    pub(crate) fn due(&self, from: Bound<&Slot>, time: u64) -> impl Iterator<Item = &Slot> + use<'_> {
        let is_before = |slot: &Slot| !(from, Bound::Unbounded).contains(slot);
        let orders = self.orders.iter().filter(|order| !order.is_empty());
        let mut all: Vec<_> =
            orders.map(|order| order.iter().skip(order.partition_point(is_before)).peekable()).collect();
        iter::from_fn(move || {
            let heads = all.iter_mut().filter_map(|slots| Some((slots.peek()?.0, slots)));
            let (slot, slots) = heads.min_by_key(|(slot, _)| *slot)?;
            slots.next();
            Some(slot).filter(|(deadline, _)| *deadline <= time)
        })
        .fuse()
    }

    /// Checks that the index equals one that is built anew.
    #[cfg(test)]
    pub(crate) fn assert_invariants(&self, keys: &Keys) {
        let new = Index::of(keys);
        assert!(self.deadlines.iter().eq(new.deadlines.iter()));
        assert!(self.orders.iter().flatten().eq(new.orders.iter().flatten()));
    }
}

/// Returns the first position below `len` that does not meet a condition, or `len`. All later ones must fail it too.
fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = low.midpoint(high);
        (low, high) = if is_before(middle) { (middle + 1, high) } else { (low, middle) };
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_due_entries_of_all_databases_are_in_one_order() {
        let mut index = Index::default();
        for (deadline, database) in (1..=9).zip([7, 0, 7, 2].into_iter().cycle().filter_map(Database::new)) {
            index.set(&database.key(&[deadline]), Some(deadline.into()));
        }
        let due = index.due(Bound::Included(&(2, Blob::EMPTY)), 8);
        assert!(due.map(|(deadline, _)| *deadline).eq(2..=8));
        assert_eq!([0, 2, 7, 9].map(|at| index.invisible(Database::new(at).unwrap(), 5)), [1, 1, 3, 0]);
    }
}
