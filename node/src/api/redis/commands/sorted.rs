//! Sorted sets: members with a score each.
//!
//! The ranks of a set are cached. Each command that changes scores takes the cache out, updates it,
//! and puts it back.

mod combined;
mod ranges;

use std::borrow::Borrow;

use rejoin::{Keyed, Total};

use super::hashes::some;
use super::{Call, Command, NOT_FLOAT, ONE, Outcome, SYNTAX, positive, read, whole, write};
use crate::api::redis::reply::Reply;
use crate::keyspace::entry::decimal::{float, text_of};
use crate::keyspace::entry::{Field, add as add_to, set_field};
use crate::keyspace::random;
use crate::keyspace::ranks::Row;

pub(super) const COMMANDS: &[Command] = &[
    write("zadd", -4, ONE, add),
    write("zincrby", 4, ONE, raise),
    write("zrem", -3, ONE, remove),
    read("zcard", 2, ONE, len),
    read("zscore", 3, ONE, score),
    read("zmscore", -3, ONE, scores),
    read("zrank", 3, ONE, |call| rank(call, false)),
    read("zrevrank", 3, ONE, |call| rank(call, true)),
    read("zrandmember", -2, ONE, any),
    read("zrange", -4, ONE, |call| ranges::range(call, ranges::Variant::Any)),
    read("zrevrange", -4, ONE, |call| ranges::range(call, ranges::Variant::RanksBackwards)),
    read("zrangebyscore", -4, ONE, |call| ranges::range(call, ranges::Variant::Scores)),
    read("zrevrangebyscore", -4, ONE, |call| ranges::range(call, ranges::Variant::ScoresBackwards)),
    read("zrangebylex", -4, ONE, |call| ranges::range(call, ranges::Variant::Names)),
    read("zrevrangebylex", -4, ONE, |call| ranges::range(call, ranges::Variant::NamesBackwards)),
    write("zrangestore", -5, super::TWO, ranges::store),
    read("zcount", 4, ONE, |call| ranges::count(call, ranges::By::Score)),
    read("zlexcount", 4, ONE, |call| ranges::count(call, ranges::By::Name)),
    write("zremrangebyrank", 4, ONE, |call| ranges::remove(call, ranges::By::Rank, "zremrangebyrank")),
    write("zremrangebyscore", 4, ONE, |call| ranges::remove(call, ranges::By::Score, "zremrangebyscore")),
    write("zremrangebylex", 4, ONE, |call| ranges::remove(call, ranges::By::Name, "zremrangebylex")),
    write("zpopmin", -2, ONE, |call| ranges::pop(call, false)),
    write("zpopmax", -2, ONE, |call| ranges::pop(call, true)),
    write("bzpopmin", -3, (1, -2, 1), |call| ranges::pop_or_wait(call, false)),
    write("bzpopmax", -3, (1, -2, 1), |call| ranges::pop_or_wait(call, true)),
    write("zmpop", -4, super::COUNTED, |call| ranges::pop_from_any(call, 1)),
    write("bzmpop", -5, super::COUNTED_AFTER_TIMEOUT, |call| ranges::pop_from_any(call, 2)),
    read("zunion", -3, super::COUNTED, |call| combined::read(call, combined::How::Union)),
    read("zinter", -3, super::COUNTED, |call| combined::read(call, combined::How::Intersection)),
    read("zdiff", -3, super::COUNTED, |call| combined::read(call, combined::How::Difference)),
    read("zintercard", -3, super::COUNTED, combined::count),
    write("zunionstore", -4, ONE, |call| combined::store(call, combined::How::Union, "zunionstore")),
    write("zinterstore", -4, ONE, |call| combined::store(call, combined::How::Intersection, "zinterstore")),
    write("zdiffstore", -4, ONE, |call| combined::store(call, combined::How::Difference, "zdiffstore")),
];

const NOT_A_NUMBER: &str = "ERR resulting score is not a number (NaN)";

/// The options of `ZADD`.
#[allow(clippy::struct_excessive_bools, reason = "each is a word of the request")]
#[derive(Clone, Copy, Debug, Default)]
struct Options {
    only_new: bool,
    only_old: bool,
    only_greater: bool,
    only_less: bool,
    counts_changes: bool,
    adds: bool,
}

impl Options {
    /// Returns true if the options let a member with this score get the new one.
    fn allow(self, old: Option<f64>, new: f64) -> bool {
        match old {
            None => !self.only_old,
            Some(old) => {
                !self.only_new && (!self.only_greater || new > old) && (!self.only_less || new < old)
            }
        }
    }
}

fn add(call: &mut Call<'_>) -> Outcome {
    let (key, mut options, mut at) = (call.args[1], Options::default(), 2);
    while at < call.args.len() {
        match call.word(at).as_str() {
            "nx" => options.only_new = true,
            "xx" => options.only_old = true,
            "gt" => options.only_greater = true,
            "lt" => options.only_less = true,
            "ch" => options.counts_changes = true,
            "incr" => options.adds = true,
            // The options end at the first score.
            _ => break,
        }
        at += 1;
    }
    let pairs = &call.args[at..];
    if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        return Err(SYNTAX.into());
    }
    if options.only_new && options.only_old {
        return Err("ERR XX and NX options at the same time are not compatible".into());
    }
    // A new member has no old score that these could be compared with.
    if [options.only_new, options.only_greater, options.only_less].iter().filter(|is_set| **is_set).count()
        > 1
    {
        return Err("ERR GT, LT, and/or NX options at the same time are not compatible".into());
    }
    if options.adds && pairs.len() > 2 {
        return Err("ERR INCR option supports a single increment-element pair".into());
    }
    // All scores are read before anything changes, so a wrong one refuses the whole request.
    let pairs = pairs.chunks(2).map(|pair| Ok((float(pair[0]).ok_or(NOT_FLOAT)?, pair[1])));
    let pairs: Vec<(f64, &[u8])> = pairs.collect::<Result<_, &str>>()?;
    if options.adds {
        return add_one(call, pairs[0], options);
    }
    call.db.keys.sorted(key)?;
    let (new, changed) = put(call, key, &pairs, options);
    if new + changed > 0 {
        call.notify(b'z', "zadd", key);
    }
    call.reply.number(if options.counts_changes { new + changed } else { new });
    Ok(())
}

/// Sets the scores of members. Returns how many members are new, and how many have another score.
fn put(call: &mut Call<'_>, key: &[u8], pairs: &[(f64, &[u8])], options: Options) -> (usize, usize) {
    let mut ranks = call.db.keys.take_ranks(key);
    let counts = call.db.keys.update(key, |entry| {
        entry.more.edit(|more| {
            let (mut new, mut changed) = (0, 0);
            for (score, member) in pairs {
                let old = more.sorted.get(*member).map(Field::score);
                if !options.allow(old, *score) {
                    continue;
                }
                // An equal score is written as well. Otherwise a concurrent removal on another node
                // would remove the member.
                set_field(&mut more.sorted, member, text_of(*score).into_bytes());
                match old {
                    None => new += 1,
                    Some(old) if Total::new(old) != Total::new(*score) => changed += 1,
                    Some(_) => {}
                }
                if let Some(ranks) = &mut ranks {
                    old.into_iter().for_each(|old| ranks.remove(&(Total::new(old), (*member).into())));
                    ranks.insert((Total::new(*score), (*member).into()));
                }
            }
            (new, changed)
        })
    });
    call.db.keys.put_ranks(key, ranks);
    if counts.0 > 0 {
        call.db.grown(key);
    }
    counts
}

/// Adds to the score of a member. Concurrent additions on several nodes add up.
fn add_one(call: &mut Call<'_>, (more, member): (f64, &[u8]), options: Options) -> Outcome {
    let key = call.args[1];
    let old = call.db.keys.sorted(key)?.and_then(|members| members.get(member)).map(Field::score);
    let new = old.unwrap_or_default() + more;
    if new.is_nan() {
        return Err(NOT_A_NUMBER.into());
    }
    // As in Redis, the answer is null if the options forbid the new score.
    if !options.allow(old, new) {
        call.reply.null();
        return Ok(());
    }
    let mut ranks = call.db.keys.take_ranks(key);
    let score = call.db.keys.update(key, |entry| {
        entry.more.edit(|parts| {
            // Infinity cannot be added as an event of its own, so it replaces the score. Adding 0
            // creates no event.
            if more.is_finite() && more != 0.0 {
                parts.sorted.entry(member.into()).added.edit(|added| add_to(added, 0, more));
            } else if old != Some(new) {
                set_field(&mut parts.sorted, member, text_of(new).into_bytes());
            }
            // The stored sum is exact, while `new` may be rounded.
            parts.sorted.get(member).map_or(new, Field::score)
        })
    });
    if let Some(ranks) = &mut ranks {
        old.into_iter().for_each(|old| ranks.remove(&(Total::new(old), member.into())));
        ranks.insert((Total::new(score), member.into()));
    }
    call.db.keys.put_ranks(key, ranks);
    if old.is_none() {
        call.db.grown(key);
    }
    call.notify(b'z', "zincr", key);
    call.reply.float(score);
    Ok(())
}

fn raise(call: &mut Call<'_>) -> Outcome {
    let more = float(call.args[2]).ok_or(NOT_FLOAT)?;
    add_one(call, (more, call.args[3]), Options::default())
}

/// Removes members. Returns how many of them were in the set.
fn take(call: &mut Call<'_>, key: &[u8], members: &[&[u8]], event: &'static str) -> usize {
    let mut ranks = call.db.keys.take_ranks(key);
    let count = call.db.keys.update(key, |entry| {
        entry.more.edit(|more| {
            let mut count = 0;
            for member in members {
                let Some(score) = more.sorted.get(*member).map(Field::score) else { continue };
                more.sorted.remove(*member);
                count += 1;
                ranks.iter_mut().for_each(|ranks| ranks.remove(&(Total::new(score), (*member).into())));
            }
            count
        })
    });
    // A set without members does not exist, and has no ranks.
    call.db.keys.put_ranks(key, ranks.filter(|ranks| ranks.len() > 0));
    if count > 0 {
        call.notify(b'z', event, key);
        call.note_end(key);
    }
    count
}

fn remove(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let is_there = call.db.keys.sorted(args[1])?.is_some();
    let count = if is_there { take(call, args[1], &args[2..], "zrem") } else { 0 };
    call.reply.number(count);
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    let len = call.db.keys.sorted(call.args[1])?.map_or(0, Keyed::len);
    call.reply.number(len);
    Ok(())
}

fn score(call: &mut Call<'_>) -> Outcome {
    match call.db.keys.sorted(call.args[1])?.and_then(|members| members.get(call.args[2])) {
        Some(member) => call.reply.float(member.score()),
        None => call.reply.null(),
    }
    Ok(())
}

fn scores(call: &mut Call<'_>) -> Outcome {
    let members = call.db.keys.sorted(call.args[1])?;
    call.reply.list(call.args.len() - 2);
    for member in &call.args[2..] {
        match members.and_then(|members| members.get(*member)) {
            Some(member) => call.reply.float(member.score()),
            None => call.reply.null(),
        }
    }
    Ok(())
}

fn rank(call: &mut Call<'_>, is_backwards: bool) -> Outcome {
    let (key, member) = (call.args[1], call.args[2]);
    let score = call.db.keys.sorted(key)?.and_then(|members| members.get(member)).map(Field::score);
    let Some((score, ranks)) = score.zip(call.db.keys.ranks(key)) else {
        call.reply.null();
        return Ok(());
    };
    // Members with equal scores are ordered by name.
    let row: Row = (Total::new(score), member.into());
    let rank = ranks.count(|other| *other < row);
    call.reply.number(if is_backwards { ranks.len() - 1 - rank } else { rank });
    Ok(())
}

fn any(call: &mut Call<'_>) -> Outcome {
    let members = call.db.keys.sorted(call.args[1]);
    let Some(count) = call.args.get(2) else {
        call.reply.maybe(members?.and_then(random).map(|(member, _)| &**member));
        return Ok(());
    };
    let with_scores = match call.args.len() {
        3 => false,
        4 if call.word(3) == "withscores" => true,
        _ => return Err(SYNTAX.into()),
    };
    let count = whole(count)?;
    if count < -(i64::MAX / 2) || with_scores && count < -(i64::MAX / 4) {
        return Err("ERR value is out of range".into());
    }
    let found = members?.map_or_else(Vec::new, |members| some(members, count));
    let rows = found.iter().map(|(member, score)| (Total::new(score.score()), (*member).clone()));
    answer(call.reply, found.len(), rows, with_scores);
    Ok(())
}

/// Answers with members and their scores. The third version of the protocol has pairs.
fn answer(reply: &mut Reply, len: usize, rows: impl Iterator<Item: Borrow<Row>>, with_scores: bool) {
    // The older protocol has a flat list of members and scores.
    let has_pairs = with_scores && reply.is_resp3;
    reply.list(if with_scores && !has_pairs { len * 2 } else { len });
    for row in rows {
        if reply.is_too_long {
            return;
        }
        let (score, member) = row.borrow();
        if has_pairs {
            reply.list(2);
        }
        reply.bulk(member);
        if with_scores {
            reply.float(score.get());
        }
    }
}

/// Reads the number after a word such as `LIMIT` or `COUNT`.
fn count_of(text: &[u8], error: &'static str) -> Outcome<usize> {
    positive(text).map_err(|_| error.into())
}
