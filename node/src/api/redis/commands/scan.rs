//! Commands that iterate in pages. A cursor is the number of a remembered key, after which the next
//! page begins.
//!
//! ```text
//! cursor of SCAN = (number of the last key) * shards + shard      0 at the beginning and at the end
//! ```
//!
//! Names often ascend with time, and writers may add them faster than a client scans. So the pages grow once a scan
//! has visited as many names as there were at its beginning, and it ends.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Instant;

use rejoin::kernel::{DotMap, Newtype};

use super::sets::sort_integers;
use super::{Call, Command, NONE, ONE, Outcome, SYNTAX, is_past, matches, positive, read};
use crate::cluster::quorum::Consistency;
use crate::db::request::ShardList;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::decimal::{float, text_of};
use crate::keyspace::entry::{Blob, Kind};
use crate::keyspace::sharding::Sharding;
use crate::keyspace::{Position, after};

pub(super) const COMMANDS: &[Command] = &[
    read("scan", -2, NONE, scan)
        .shards(|sharding, args| ShardList::from_elem(shard_of_cursor(sharding, args[1]), 1)),
    read("sscan", -3, ONE, |call| {
        scan_members(call, |call, page| {
            let set = call.db.keys.set(call.args[1])?.map(Newtype::inner);
            let (mut found, last) = page.of(set, |_| None);
            sort_integers(&mut found, |(member, _)| member);
            Ok((found, last))
        })
    }),
    read("hscan", -3, ONE, |call| {
        scan_members(call, |call, page| {
            Ok(page.of(call.db.keys.hash(call.args[1])?, |field| Some(field.read())))
        })
    }),
    read("zscan", -3, ONE, |call| {
        scan_members(call, |call, page| {
            let scores = call.db.keys.sorted(call.args[1])?;
            let (mut found, last) = page.of(scores, |field| Some(text_of(field.score()).into_bytes().into()));
            // Libraries rely on the order in which Redis returns a small sorted set.
            let score = |text: &Option<Vec<u8>>| text.as_deref().and_then(float).unwrap_or_default();
            found.sort_by(|(_, a), (_, b)| score(a).total_cmp(&score(b)));
            Ok((found, last))
        })
    }),
];

/// The keys after which scans continue, by their numbers. Only the latest are kept. A scan whose cursor is gone
/// begins again.
pub(crate) struct Cursors {
    /// The cursors that no request has used yet. Clients may abandon a scan, and nothing says so.
    unused: Latest,
    /// The others serve repeated requests. They are apart, or a long scan would displace the cursors of all others.
    used: Latest,
    last: u64,
}

#[derive(Clone, Debug, PartialEq)]
struct Cursor {
    last: Blob,
    /// The number of names at the beginning, less those that were visited.
    left: isize,
}

#[derive(Default)]
struct Latest {
    keys: BTreeMap<u64, Cursor>,
    /// The size of the keys, in bytes.
    size: usize,
}

/// The bounds of each [`Latest`].
const MAX_CURSORS: usize = 10_000;
const MAX_CURSOR_BYTES: usize = 8 << 20;
/// As in Redis, a page of `SCAN` visits at most this many times its `COUNT`; and once more for each shard.
const MAX_ROUNDS: usize = 10;
/// As in Redis, a collection with this many members and values of this length has one page.
const MAX_SMALL_MEMBERS: usize = 128;
const MAX_SMALL_BYTES: usize = 64;

impl Default for Cursors {
    /// A cursor of another node, or of an earlier run, must not continue some other scan and skip keys.
    fn default() -> Self {
        Cursors { unused: Latest::default(), used: Latest::default(), last: fastrand::u64(..1 << 30) }
    }
}

/// Returns the size of a page, given its `COUNT` and the names that were [left](Cursor::left).
fn page_size(count: usize, left: isize) -> usize {
    count.saturating_add(left.min(0).unsigned_abs() / 2)
}

impl Cursors {
    /// Keeps a cursor. Returns its number, which is never 0: that is the cursor of a finished scan.
    fn keep(&mut self, cursor: Cursor) -> u64 {
        self.last += 1;
        self.unused.insert(self.last, cursor);
        self.last
    }

    /// Returns the cursor with a number. It may have been dropped, and clients can send any number.
    fn follow(&mut self, number: u64) -> Option<Cursor> {
        if let Some(cursor) = self.unused.keys.remove(&number) {
            self.unused.size -= cursor.last.len();
            self.used.insert(number, cursor);
        }
        self.used.keys.get(&number).cloned()
    }
}

impl Latest {
    fn insert(&mut self, number: u64, cursor: Cursor) {
        self.size += cursor.last.len();
        while (self.keys.len() >= MAX_CURSORS || self.size > MAX_CURSOR_BYTES)
            && let Some((_, oldest)) = self.keys.pop_first()
        {
            self.size -= oldest.last.len();
        }
        self.keys.insert(number, cursor);
    }
}

/// The options of a request for a page.
struct Page<'a> {
    cursor: Option<Cursor>,
    max: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<String>,
    /// The end of the script that asks.
    deadline: Option<Instant>,
}

/// The members of a page, each with its value if it has one; and the next cursor, unless the
/// collection ends there.
type Found = (Vec<(Blob, Option<Vec<u8>>)>, Option<Cursor>);

impl<'a> Page<'a> {
    fn read(call: &Call<'a>, at: usize) -> Outcome<Self> {
        let mut page =
            Page { cursor: None, max: 10, pattern: None, kind: None, deadline: call.session.script_deadline };
        for pair in call.args[at..].chunks(2) {
            match pair {
                [word, pattern] if word.eq_ignore_ascii_case(b"match") => page.pattern = Some(pattern),
                [word, count] if word.eq_ignore_ascii_case(b"count") => {
                    page.max = positive(count)?;
                    if page.max == 0 {
                        return Err(SYNTAX.into());
                    }
                }
                // Only `SCAN` has this option, since members have no types.
                [word, kind] if word.eq_ignore_ascii_case(b"type") && at == 2 => {
                    page.kind = Some(String::from_utf8_lossy(kind).to_lowercase());
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(page)
    }

    fn wants(&self, key: &[u8]) -> bool {
        self.pattern.is_none_or(|pattern| !is_past(self.deadline) && matches(pattern, key))
    }

    /// Returns the next members of a collection.
    fn of<S>(&self, members: Option<&DotMap<Blob, S>>, value: impl Fn(&S) -> Option<Cow<'_, [u8]>>) -> Found {
        let Some(members) = members else { return (Vec::new(), None) };
        let (mut found, mut last) = (Vec::new(), None);
        let is_short = |(member, inner): (&Blob, &S)| {
            member.len().max(value(inner).map_or(0, |value| value.len())) <= MAX_SMALL_BYTES
        };
        let is_small = members.len() <= MAX_SMALL_MEMBERS && members.iter().all(is_short);
        let left = self.cursor.as_ref().map_or(members.len().cast_signed(), |cursor| cursor.left);
        let max = if is_small { MAX_SMALL_MEMBERS } else { page_size(self.max, left) };
        let mut rest = after(members, self.cursor.as_ref().map(|cursor| &cursor.last));
        for (member, inner) in rest.by_ref().take(max) {
            if self.wants(member) {
                found.push((member.clone(), value(inner).map(Cow::into_owned)));
            }
            // Members that the pattern excludes count as well, so a page takes a bounded time.
            last = Some(member);
        }
        // A cursor of 0 tells the client that the collection ends here.
        let last = last.filter(|_| rest.next().is_some()).cloned();
        (found, last.map(|last| Cursor { last, left: left.saturating_sub_unsigned(max) }))
    }
}

fn cursor(call: &Call<'_>, at: usize) -> Outcome<u64> {
    let text = str::from_utf8(call.args[at]).ok();
    text.and_then(|text| text.parse().ok()).ok_or_else(|| "ERR invalid cursor".into())
}

/// Returns the shard in which a scan continues.
fn shard_of_cursor(sharding: Sharding, cursor: &[u8]) -> usize {
    let cursor = str::from_utf8(cursor).ok().and_then(|cursor| cursor.parse::<u64>().ok());
    (cursor.unwrap_or_default() % sharding.count() as u64) as usize
}

fn scan(call: &mut Call<'_>) -> Outcome {
    let (cursor, page) = (cursor(call, 1)?, Page::read(call, 2)?);
    let shards = call.db.keys.shards().len() as u64;
    let (last, left) = call.clients.cursors.follow(cursor / shards).map(|it| (it.last, it.left)).unzip();
    let (mut left, database) = (left.unwrap_or_default(), call.session.database);
    let max = page_size(page.max, left);
    let mut next: Option<Position> = Some(((cursor % shards) as usize, last));
    let (mut found, mut seen) = (Vec::new(), 0);
    // Only the first shard was opened for this request, and only about it were other nodes asked.
    let is_ready = |shard: usize| {
        shard as u64 == cursor % shards || call.session.level == Consistency::One && call.db.has_open(shard)
    };
    // Expired keys and tombstones fill no page, and there may be any number of them.
    let mut rounds = 0..MAX_ROUNDS;
    while let Some(place) = next.take_if(|(shard, last)| {
        seen < max && is_ready(*shard) && (last.is_none() || rounds.next().is_some())
    }) {
        if let (shard, None) = place {
            left = database.entries(call.db.keys.replica(shard), None).len().cast_signed();
        }
        left = left.saturating_sub_unsigned(max - seen);
        let (keys, more) = call.db.keys.page(database, place, max - seen);
        seen += keys.len();
        found.extend(keys.into_iter().filter(|key| page.wants(name_of(key))).cloned());
        next = more;
    }
    // Keys of other types count as well, so a page takes a bounded time.
    if let Some(kind) = &page.kind {
        let is_wanted =
            |key: &Blob| call.view(key).and_then(|view| view.kind()).map(Kind::name) == Some(kind);
        found.retain(is_wanted);
    }
    // At the beginning of a shard there is no last key, and 0 stands for its number.
    let cursor = next.map_or(0, |(shard, last)| {
        last.map_or(0, |last| call.clients.cursors.keep(Cursor { last, left })) * shards + shard as u64
    });
    call.reply.list(2);
    call.reply.bulk(cursor.to_string().as_bytes());
    call.reply.list(found.len());
    found.iter().for_each(|key| call.reply.key(key));
    Ok(())
}

fn scan_members(call: &mut Call<'_>, find: fn(&Call<'_>, &Page<'_>) -> Outcome<Found>) -> Outcome {
    let (cursor, mut page) = (cursor(call, 2)?, Page::read(call, 3)?);
    page.cursor = call.clients.cursors.follow(cursor);
    let (found, next) = find(call, &page)?;
    let cursor = next.map_or(0, |next| call.clients.cursors.keep(next));
    call.reply.list(2);
    call.reply.bulk(cursor.to_string().as_bytes());
    call.reply.list(found.iter().map(|(_, value)| 1 + usize::from(value.is_some())).sum());
    for (member, value) in &found {
        call.reply.bulk(member);
        if let Some(value) = value {
            call.reply.bulk(value);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_scan_displaces_no_other_one() {
        let (mut cursors, key) = (Cursors::default(), Cursor { last: b"outer"[..].into(), left: 1 });
        let outer = cursors.keep(key.clone());
        for _ in 0..3 * MAX_CURSORS {
            let inner = cursors.keep(Cursor { last: Blob::EMPTY, left: 0 });
            assert!(cursors.follow(inner).is_some());
        }
        assert_eq!([cursors.follow(outer), cursors.follow(outer)], [Some(key.clone()), Some(key)]);
        assert_eq!((cursors.unused.keys.len(), cursors.used.keys.len()), (0, MAX_CURSORS));
    }
}
