//! The entries of a shard that are invisible, or will be, in the order of their deadlines.
//!
//! ```text
//! order    (0, cart)   (900, rate)   |   (4000, login)
//!          tombstone   expired      now  expiring
//! ```

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use rejoin::Version;
use rejoin::codec::Packed;
use rejoin::kernel::SortedMap;

use crate::keyspace::database::Database;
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

/// A number of entries for each database.
type Counts = [usize; Database::COUNT];

#[derive(Default)]
pub(crate) struct Index {
    order: SortedMap<Slot, ()>,
    /// The same by key. After a write of another node, the entry no longer has its former deadline.
    /// A hash table would pause the clients when it grows.
    deadlines: BTreeMap<Blob, u64>,
    /// A recent time, and the number of entries that were invisible then.
    counted: (u64, Counts),
    indexed: Counts,
    /// No deadline lies between that time and this one, so an idle node need not search.
    quiet_until: u64,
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
    /// Indexes all entries of a shard. `O(n)`.
    pub(crate) fn of(keys: &Keys, now: u64) -> Self {
        let slots = keys.iter().filter_map(|(key, entry)| Some((deadline_in(entry)?, key.clone())));
        let mut index = Index { order: slots.map(|slot| (slot, ())).collect(), ..Index::default() };
        let until = |time| index.due(Bound::Unbounded, time);
        (index.deadlines, index.indexed, index.counted) = (
            until(NEVER).map(|(deadline, key)| (key.clone(), *deadline)).collect(),
            count(until(NEVER)),
            (now, count(until(now))),
        );
        index
    }

    /// Sets the deadline of a key, and returns the former one.
    pub(crate) fn set(&mut self, key: &[u8], deadline: Option<u64>) -> Option<u64> {
        let before = match deadline {
            Some(deadline) => self.deadlines.insert(key.into(), deadline),
            None => self.deadlines.remove(key),
        };
        if before != deadline {
            let database = Database::of(key).index();
            if let Some(before) = before {
                self.order.remove(&(before, key.into()));
                self.counted.1[database] -= usize::from(before <= self.counted.0);
                self.indexed[database] -= 1;
            }
            if let Some(deadline) = deadline {
                self.order.insert((deadline, key.into()), ());
                self.counted.1[database] += usize::from(deadline <= self.counted.0);
                self.indexed[database] += 1;
                self.quiet_until = self.quiet_until.min(deadline);
            }
        }
        before
    }

    pub(crate) fn deadline(&self, key: &[u8]) -> Option<u64> {
        self.deadlines.get(key).copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    /// Returns the number of a database's visible entries.
    pub(crate) fn expiring(&self, database: Database, now: u64) -> usize {
        self.indexed[database.index()] - self.invisible(now)[database.index()]
    }

    /// Returns the numbers of invisible entries. It takes a step for each deadline that has passed since the last
    /// call of [`advance`](Self::advance).
    pub(crate) fn invisible(&self, now: u64) -> Counts {
        let (time, counts) = self.counted;
        if (time..self.quiet_until).contains(&now) {
            return counts;
        }
        let (mut between, mut at) = (Counts::default(), self.rank_after(time.min(now)));
        // Millions of keys may have one deadline. They are in the order of their databases.
        let run = |(deadline, key): &Slot| (*deadline, Database::of(key));
        while let Some((deadline, database)) = self.order.iter().nth(at).map(|(slot, ())| run(slot))
            && deadline <= time.max(now)
        {
            let end = self.order.partition_point(|slot| run(slot) <= (deadline, database));
            between[database.index()] += end - std::mem::replace(&mut at, end);
        }
        std::array::from_fn(
            |at| if now >= time { counts[at] + between[at] } else { counts[at] - between[at] },
        )
    }

    pub(crate) fn advance(&mut self, now: u64) {
        if !(self.counted.0..self.quiet_until).contains(&now) {
            self.counted = (now, self.invisible(now));
            let next = self.order.iter().nth(self.rank_after(now));
            self.quiet_until = next.map_or(NEVER, |((deadline, _), ())| *deadline);
        }
    }

    fn rank_after(&self, time: u64) -> usize {
        self.order.partition_point(|(deadline, _)| *deadline <= time)
    }

    /// Returns the entries from a position on whose deadline is not after `time`.
    pub(crate) fn due(&self, from: Bound<&Slot>, time: u64) -> impl Iterator<Item = &Slot> + use<'_> {
        let first = self.order.partition_point(|slot| !(from, Bound::Unbounded).contains(slot));
        self.order
            .iter()
            .skip(first)
            .map(|(slot, ())| slot)
            .take_while(move |(deadline, _)| *deadline <= time)
    }

    /// Checks that the index equals one that is built anew.
    #[cfg(test)]
    pub(crate) fn assert_invariants(&self, keys: &Keys, now: u64) {
        let new = Index::of(keys, now);
        assert!(
            self.order.iter().eq(new.order.iter())
                && self.deadlines == new.deadlines
                && self.indexed == new.indexed
        );
        assert_eq!(self.invisible(now), count(new.due(Bound::Unbounded, now)));
    }
}

fn count<'a>(slots: impl Iterator<Item = &'a Slot>) -> Counts {
    let mut counts = Counts::default();
    slots.for_each(|(_, key)| counts[Database::of(key).index()] += 1);
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_one_deadline_are_counted_without_a_visit_to_each() {
        let mut index = Index::default();
        for (n, database) in (0..30_000_u32).zip([0, 0, 7].into_iter().cycle().filter_map(Database::new)) {
            index.set(&database.key(&n.to_le_bytes()), Some(1_000 + u64::from(n % 2)));
        }
        let visits = rejoin::sim::visits();
        let counts = [999, 1_000, 1_001].map(|now| index.invisible(now)).map(|all| (all[0], all[7]));
        assert_eq!(counts, [(0, 0), (10_000, 5_000), (20_000, 10_000)]);
        assert!(rejoin::sim::visits() - visits < 1_000);
    }
}
