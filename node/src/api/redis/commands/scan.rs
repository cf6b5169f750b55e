//! Commands that iterate in pages. A [cursor](cursors) is the number of a key, after which the next page begins.
//!
//! ```text
//! cursor of SCAN = (number of the last key) * shards + shard      0 at the beginning and at the end
//! ```
//!
//! Names often ascend with time, and writers may add them faster than a client scans. So the pages grow once a scan
//! has visited as many names as there were at its beginning, and it ends.

mod cursors;

use rejoin::Total;
use rejoin::kernel::{DotMap, Newtype};

pub(crate) use self::cursors::Cursors;
use self::cursors::{Cursor, portable};
use super::sets::sort_integers;
use super::{Call, Command, Flags, NONE, ONE, Outcome, SYNTAX, matches, read, whole};
use crate::api::redis::lua::Deadline;
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::db::request::ShardList;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::decimal::{float, integer, text_of};
use crate::keyspace::entry::{Blob, Kind, Value};
use crate::keyspace::murmur::murmur;
use crate::keyspace::sharding::Sharding;
use crate::keyspace::{Position, after};

pub(super) const COMMANDS: &[Command] = &[
    read("scan", -2, NONE, scan)
        .with(Flags::NO_TOUCH)
        .shards(|sharding, args| ShardList::from([shard_of_cursor(sharding, args[1])])),
    read("sscan", -3, ONE, |call| {
        scan_members(call, |db, key, page| {
            let set = db.keys.set(key)?;
            let is_numeric = set.is_some_and(|set| {
                set.len() <= MAX_SMALL_FIELDS && set.iter().all(|it| integer(it).is_some())
            });
            let max_small = if is_numeric { MAX_SMALL_FIELDS } else { MAX_SMALL_MEMBERS };
            let (mut found, next) = page.of(set.map(Newtype::inner), max_small, |_| None);
            sort_integers(&mut found, |(member, _)| member);
            Ok((found, next))
        })
    }),
    read("hscan", -3, ONE, |call| {
        scan_members(call, |db, key, page| {
            Ok(page.of(db.keys.hash(key)?, MAX_SMALL_FIELDS, |field| Some(field.value())))
        })
    }),
    read("zscan", -3, ONE, |call| {
        scan_members(call, |db, key, page| {
            let scores = db.keys.sorted(key)?;
            let (mut found, next) =
                page.of(scores, MAX_SMALL_MEMBERS, |field| Some(text_of(field.score()).into_bytes().into()));
            // Libraries rely on the order in which Redis returns a small sorted set.
            let score = |text: &Option<Value<'_>>| {
                text.as_ref().and_then(|text| float(text.start())).unwrap_or_default()
            };
            found.sort_by_cached_key(|(_, text)| Total::new(score(text)));
            Ok((found, next))
        })
    }),
];

/// As in Redis, a page of `SCAN` visits at most this many times its `COUNT`; and once more for each shard.
const MAX_ROUNDS: usize = 10;
/// As in Redis, a collection with this many members and values of this length has one page.
const MAX_SMALL_MEMBERS: usize = 128;
const MAX_SMALL_BYTES: usize = 64;
/// The number of members up to which a hash, or a set of integers, has one page.
const MAX_SMALL_FIELDS: usize = 512;

/// Returns the size of a page, given its `COUNT` and the names that were [left](Cursor::left).
fn page_size(count: usize, left: isize) -> usize {
    count.saturating_add(left.min(0).unsigned_abs() / 2)
}

/// A request for a page.
struct Page<'a> {
    cursors: &'a mut Cursors,
    cursor: u64,
    scope: u64,
    /// True if there are other nodes, which may get the next request.
    is_shared: bool,
    max: usize,
    pattern: Option<&'a [u8]>,
    kind: Option<String>,
    /// The end of the script that asks.
    deadline: Option<&'a Deadline>,
}

/// The members of a page, each with its value if it has one; and the next cursor.
type Found = (Vec<(Blob, Option<Value<'static>>)>, u64);

impl<'a> Page<'a> {
    /// Reads the cursor, which is at a position, and the options after it.
    fn read(call: &'a mut Call<'_>, at: usize) -> Outcome<(Self, &'a Db)> {
        // As in Redis, an empty cursor is 0. A client with signed numbers may send a negative one.
        let cursor = str::from_utf8(call.args[at]).ok().and_then(|text| match text {
            "" => Some(0),
            _ => text.parse().or_else(|_| text.parse().map(i64::cast_unsigned)).ok(),
        });
        let mut page = Page {
            cursors: &mut call.clients.cursors,
            cursor: cursor.ok_or("ERR invalid cursor")?,
            scope: if at == 1 { call.session.database.index() as u64 } else { murmur(call.args[1]) },
            is_shared: call.db.is_strong()
                || call.db.cache.is_some()
                || !call.db.cluster.members().is_empty(),
            max: 10,
            pattern: None,
            kind: None,
            deadline: call.session.script_deadline.as_ref(),
        };
        for pair in call.args[at + 1..].chunks(2) {
            match pair {
                [word, pattern] if word.eq_ignore_ascii_case(b"match") => page.pattern = Some(pattern),
                [word, count] if word.eq_ignore_ascii_case(b"count") => {
                    page.max = whole(count)?.try_into().unwrap_or_default();
                    if page.max == 0 {
                        return Err(SYNTAX.into());
                    }
                }
                // Only `SCAN` has this option, since members have no types.
                [word, kind] if word.eq_ignore_ascii_case(b"type") && at == 1 => {
                    page.kind = Some(String::from_utf8_lossy(kind).to_lowercase());
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok((page, call.db))
    }

    /// Returns the number for the next page, which begins with the first of the remaining names.
    fn keep<'n, V>(
        &mut self,
        last: Blob,
        left: isize,
        rest: impl ExactSizeIterator<Item = (&'n Blob, V)>,
        shards: u64,
    ) -> u64 {
        let number = self.is_shared.then(|| portable(self.scope, rest, shards)).flatten();
        self.cursors.keep(Cursor { scope: self.scope, last, left }, number)
    }

    fn wants(&self, key: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| !self.deadline.is_some_and(Deadline::is_past) && matches(pattern, key))
    }

    /// Returns the next members of a collection.
    fn of<S>(
        &mut self,
        members: Option<&DotMap<Blob, S>>,
        max_small: usize,
        value: impl Fn(&S) -> Option<Value<'_>>,
    ) -> Found {
        let Some(members) = members else { return (Vec::new(), 0) };
        let cursor = self.cursors.follow(self.cursor, self.scope, || after(members, None));
        let (mut found, mut last) = (Vec::new(), None);
        let is_short = |(member, inner): (&Blob, &S)| {
            member.len().max(value(inner).map_or(0, |value| value.len())) <= MAX_SMALL_BYTES
        };
        let is_small = members.len() <= max_small && members.iter().all(is_short);
        let left = cursor.as_ref().map_or(members.len().cast_signed(), |cursor| cursor.left);
        let max = if is_small { max_small } else { page_size(self.max, left) };
        let mut rest = after(members, cursor.as_ref().map(|cursor| &cursor.last));
        for (member, inner) in rest.by_ref().take(max) {
            if self.wants(member) {
                found.push((member.clone(), value(inner).map(Value::into_owned)));
            }
            // Members that the pattern excludes count as well, so a page takes a bounded time.
            last = Some(member);
        }
        // A cursor of 0 tells the client that the collection ends here.
        let Some(last) = last.filter(|_| rest.len() > 0) else { return (found, 0) };
        (found, self.keep(last.clone(), left.saturating_sub_unsigned(max), rest, 1))
    }
}

/// Returns the shard in which a scan continues.
fn shard_of_cursor(sharding: Sharding, cursor: &[u8]) -> usize {
    let cursor = str::from_utf8(cursor).ok().and_then(|cursor| cursor.parse::<u64>().ok());
    (cursor.unwrap_or_default() % sharding.count() as u64) as usize
}

fn scan(call: &mut Call<'_>) -> Outcome {
    let (database, level) = (call.session.database, call.session.level);
    let (mut page, db) = Page::read(call, 1)?;
    let shards = db.keys.shards().len() as u64;
    let (number, first) = (page.cursor / shards, (page.cursor % shards) as usize);
    let names = |shard, last: Option<&Blob>| database.entries(db.keys.replica(shard), last);
    let cursor = page.cursors.follow(number, page.scope, || names(first, None));
    let (last, left) = cursor.map(|it| (it.last, it.left)).unzip();
    let mut left = left.unwrap_or_default();
    let max = page_size(page.max, left);
    let mut next: Option<Position> = Some((first, last));
    let (mut found, mut seen) = (Vec::new(), 0);
    // Only the first shard was opened for this request, and only about it were other nodes asked.
    let is_ready = |shard: usize| shard == first || level == Consistency::One && db.has_open(shard);
    // Expired keys fill no page, and there may be any number of them.
    let mut rounds = 0..MAX_ROUNDS;
    while let Some(place) = next.take_if(|(shard, last)| {
        seen < max && is_ready(*shard) && (last.is_none() || rounds.next().is_some())
    }) {
        if let (shard, None) = place {
            left = names(shard, None).len().cast_signed();
        }
        left = left.saturating_sub_unsigned(max - seen);
        let (keys, more) = db.keys.page(database, place, max - seen);
        seen += keys.len();
        found.extend(keys.into_iter().filter(|key| page.wants(name_of(key))).cloned());
        next = more;
    }
    // Keys of other types count as well, so a page takes a bounded time.
    if let Some(kind) = &page.kind {
        let is_wanted = |key: &Blob| {
            db.keys.peek(key).and_then(|entry| entry.view().kind()).map(Kind::name) == Some(kind)
        };
        found.retain(is_wanted);
    }
    // At the beginning of a shard there is no last key, and 0 stands for its number.
    let cursor = next.map_or(0, |(shard, last)| {
        let rest = names(shard, last.as_ref());
        last.map_or(0, |last| page.keep(last, left, rest, shards)) * shards + shard as u64
    });
    call.reply.list(2);
    call.reply.bulk(cursor.to_string().as_bytes());
    call.reply.list(found.len());
    found.iter().for_each(|key| call.reply.key(key));
    Ok(())
}

fn scan_members(call: &mut Call<'_>, find: fn(&Db, &[u8], &mut Page<'_>) -> Outcome<Found>) -> Outcome {
    let key = call.args[1];
    let (mut page, db) = Page::read(call, 2)?;
    let (found, cursor) = find(db, key, &mut page)?;
    call.reply.list(2);
    call.reply.bulk(cursor.to_string().as_bytes());
    call.reply.list(found.iter().map(|(_, value)| 1 + usize::from(value.is_some())).sum());
    for (member, value) in &found {
        call.reply.bulk(member);
        if let Some(value) = value {
            call.reply.value(value);
        }
    }
    Ok(())
}
