//! The numbers by which clients continue their scans.
//!
//! A node remembers the last name of each page under a number. Behind a load balancer, the next request may reach
//! another node. So where there are several, the number also describes the next name, and they search for that:
//!
//! ```text
//! | the names that follow, in units of 64 (20 bits) | hash of the next name (26 bits) |
//! ```
//!
//! It has at most 14 digits, which Lua prints exactly. A scan whose position is found in neither way begins again.

use std::collections::BTreeMap;

use crate::keyspace::entry::Blob;
use crate::keyspace::murmur::murmur;

/// The bounds of each [`Latest`].
const MAX_CURSORS: usize = 10_000;
const MAX_CURSOR_BYTES: usize = 8 << 20;
const HASH_BITS: u32 = 26;
const UNIT_NAMES: usize = 64;
/// The range of the units. Lower numbers are those of a node that is alone, which fit in 31 bits like those of Redis.
const FIRST_UNIT: u64 = 1 << (31 - HASH_BITS);
const MAX_UNITS: u64 = 1 << 20;
/// The distances from its former place within which a name is searched, and the bytes that each search may hash.
const DISTANCES: [usize; 2] = [UNIT_NAMES, 4_096];
const MAX_SEARCHED_BYTES: usize = 8 << 20;

/// The positions of the latest scans, by their numbers.
pub(crate) struct Cursors {
    /// The cursors that no request has used yet. Clients may abandon a scan, and nothing says so.
    unused: Latest,
    /// The others serve repeated requests. They are apart, or a long scan would displace the cursors of all others.
    used: Latest,
    /// The number of cursors so far, from a random start.
    count: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Cursor {
    /// The hash of the collection's key, or the database.
    pub(super) scope: u64,
    pub(super) last: Blob,
    /// The number of names at the beginning, less those that were visited.
    pub(super) left: isize,
}

#[derive(Default)]
struct Latest {
    /// Each cursor with its age, and the numbers by their ages.
    all: BTreeMap<u64, (u64, Cursor)>,
    by_age: BTreeMap<u64, u64>,
    /// The size of the names, in bytes.
    size: usize,
}

impl Default for Cursors {
    /// A cursor of an earlier run must not continue some other scan and skip keys.
    fn default() -> Self {
        Cursors { unused: Latest::default(), used: Latest::default(), count: fastrand::u64(..1 << 30) }
    }
}

impl Cursors {
    /// Keeps a cursor, if possible under its [`portable`] number. Returns its number, which is never 0: that is the
    /// cursor of a finished scan.
    pub(super) fn keep(&mut self, cursor: Cursor, portable: Option<u64>) -> u64 {
        // An earlier cursor with the same number and scope has had the same next name.
        let is_same = |(_, other): &(u64, Cursor)| other.scope == cursor.scope;
        let is_free =
            |number: &u64| [&self.unused, &self.used].iter().all(|it| it.all.get(number).is_none_or(is_same));
        let number = portable.filter(is_free).unwrap_or(self.count + 1);
        self.count += 1;
        self.unused.insert(number, self.count, cursor);
        number
    }

    /// Returns the cursor with a number; `None` for the beginning. `names` returns all entries of the scope
    /// in order, and its `nth` must be fast.
    pub(super) fn follow<'a, V, I: ExactSizeIterator<Item = (&'a Blob, V)>>(
        &mut self,
        number: u64,
        scope: u64,
        names: impl Fn() -> I,
    ) -> Option<Cursor> {
        if let Some((age, cursor)) = self.unused.remove(number) {
            self.used.insert(number, age, cursor);
        }
        if let Some((_, cursor)) = self.used.all.get(&number).filter(|(_, cursor)| cursor.scope == scope) {
            return Some(cursor.clone());
        }
        let following =
            usize::try_from((number >> HASH_BITS).checked_sub(FIRST_UNIT)?).ok()?.checked_mul(UNIT_NAMES)?;
        let len = names().len();
        let next = DISTANCES.into_iter().find_map(|distance| {
            let (start, mut bytes) = (len.saturating_sub(following).saturating_sub(distance), 0);
            let near = names().skip(start).take(2 * distance).map(|(name, _)| name).take_while(|name| {
                bytes += name.len();
                bytes <= MAX_SEARCHED_BYTES
            });
            near.zip(start..)
                .find(|(name, _)| hash(name, scope) == number % (1 << HASH_BITS))
                .map(|(_, at)| at)
        })?;
        Some(Cursor {
            scope,
            last: names().nth(next.checked_sub(1)?)?.0.clone(),
            left: (len - next).cast_signed(),
        })
    }
}

impl Latest {
    fn insert(&mut self, number: u64, age: u64, cursor: Cursor) {
        self.remove(number);
        self.size += cursor.last.len();
        while (self.all.len() >= MAX_CURSORS || self.size > MAX_CURSOR_BYTES)
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.remove(oldest);
        }
        self.all.insert(number, (age, cursor));
        self.by_age.insert(age, number);
    }

    fn remove(&mut self, number: u64) -> Option<(u64, Cursor)> {
        let (age, cursor) = self.all.remove(&number)?;
        self.by_age.remove(&age);
        self.size -= cursor.last.len();
        Some((age, cursor))
    }
}

/// Returns the number by which other nodes find the first of the remaining names, unless there are too many. A cursor of
/// `SCAN` needs room for its shard as well.
pub(super) fn portable<'a, V>(
    scope: u64,
    mut rest: impl ExactSizeIterator<Item = (&'a Blob, V)>,
    shards: u64,
) -> Option<u64> {
    let (unit, next) = (FIRST_UNIT + (rest.len() / UNIT_NAMES) as u64, rest.next()?.0);
    (unit < MAX_UNITS / shards && next.len() <= MAX_SEARCHED_BYTES)
        .then(|| unit << HASH_BITS | hash(next, scope))
}

fn hash(name: &[u8], scope: u64) -> u64 {
    (murmur(name) ^ scope) % (1 << HASH_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor(last: &Blob, left: isize) -> Cursor {
        Cursor { scope: 7, last: last.clone(), left }
    }

    fn entries(names: &[Blob]) -> impl ExactSizeIterator<Item = (&Blob, ())> {
        names.iter().map(|name| (name, ()))
    }

    #[test]
    fn a_long_scan_displaces_no_other_one() {
        let (mut cursors, key) = (Cursors::default(), cursor(&b"outer"[..].into(), 1));
        let outer = cursors.keep(key.clone(), None);
        for _ in 0..3 * MAX_CURSORS {
            let inner = cursors.keep(cursor(&Blob::EMPTY, 0), None);
            assert!(cursors.follow(inner, 7, || entries(&[])).is_some());
        }
        assert_eq!(
            [(); 2].map(|()| cursors.follow(outer, 7, || entries(&[]))),
            [Some(key.clone()), Some(key)]
        );
        assert_eq!((cursors.unused.by_age.len(), cursors.used.all.len()), (0, MAX_CURSORS));
    }

    #[test]
    fn another_node_finds_the_position_after_changes_or_begins_again() {
        let names: Vec<Blob> = (0..30_000).map(|n| format!("{n:05}").as_bytes().into()).collect();
        let number = portable(7, entries(&names[10_000..20_000]), 1).unwrap();
        assert!(number < 10_u64.pow(14));
        let follow = |scope, there: &[Blob]| Cursors::default().follow(number, scope, || entries(there));
        for (start, end) in [(0, 20_000), (9_999, 20_000), (0, 23_000), (0, 17_000)] {
            assert_eq!(
                follow(7, &names[start..end]),
                Some(cursor(&names[9_999], end.cast_signed() - 10_000))
            );
        }
        assert_eq!(
            [follow(8, &names[..20_000]), follow(7, &names), follow(7, &names[10_001..20_000])],
            [const { None }; 3]
        );
    }

    #[test]
    fn a_number_stays_portable_after_a_change_and_is_not_shared_by_two_collections() {
        let (mut cursors, [old, new]) =
            (Cursors::default(), [b"a", b"b"].map(|name| cursor(&name[..].into(), 0)));
        let other = Cursor { scope: 8, ..old.clone() };
        let numbers = [old, new.clone(), other].map(|it| cursors.keep(it, Some(1 << 40)));
        assert_eq!(numbers.map(|number| number == 1 << 40), [true, true, false]);
        assert_eq!(cursors.follow(1 << 40, 7, || entries(&[])), Some(new));
    }
}
