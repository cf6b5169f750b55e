//! The commands for sorted sets.

mod combined;
mod ranges;

use std::borrow::Borrow;

use rejoin::Total;
use rejoin::kernel::DotMap;

use self::ranges::By;
use super::hashes::{sample_options, some};
use super::sets::Combined;
use super::table::counted;
use super::{Args, Call, Command, Flags, Growth, ONE, Outcome, REMOVES_MEMBERS, Resets, SYNTAX, read, write};
use crate::api::redis::reply::Reply;
use crate::cluster::catch_up::Effect;
use crate::db::budget::size_of_all;
use crate::error::Error;
use crate::keyspace::entry::Field;
use crate::keyspace::entry::decimal;
use crate::keyspace::random;
use crate::keyspace::ranks::Row;
use crate::keyspace::types::zset::Condition;

pub(super) const COMMANDS: &[Command] = &[
    write("zadd", -4, ONE, add).resets(Resets::Keys(effect_of_add)).with(Flags::QUICK),
    write("zincrby", 4, ONE, raise).resets(Resets::Keys(effect_of_raise)),
    write("zrem", -3, ONE, remove).with(Flags::FREES).resets(REMOVES_MEMBERS),
    read("zcard", 2, ONE, len),
    read("zscore", 3, ONE, score),
    read("zmscore", -3, ONE, scores),
    read("zrank", -3, ONE, |call| rank(call, false)),
    read("zrevrank", -3, ONE, |call| rank(call, true)),
    read("zrandmember", -2, ONE, any),
    read("zrange", -4, ONE, |call| ranges::range(call, None)),
    read("zrevrange", -4, ONE, |call| ranges::range(call, Some((By::Rank, true)))),
    read("zrangebyscore", -4, ONE, |call| ranges::range(call, Some((By::Score, false)))),
    read("zrevrangebyscore", -4, ONE, |call| ranges::range(call, Some((By::Score, true)))),
    read("zrangebylex", -4, ONE, |call| ranges::range(call, Some((By::Name, false)))),
    read("zrevrangebylex", -4, ONE, |call| ranges::range(call, Some((By::Name, true)))),
    write("zrangestore", -5, super::TWO, ranges::store)
        .resets(Resets::First)
        .grows(Growth::Found(ranges::stored_size)),
    read("zcount", 4, ONE, |call| ranges::count(call, By::Score)),
    read("zlexcount", 4, ONE, |call| ranges::count(call, By::Name)),
    write("zremrangebyrank", 4, ONE, |call| ranges::remove(call, By::Rank, "zremrangebyrank"))
        .with(Flags::FREES),
    write("zremrangebyscore", 4, ONE, |call| ranges::remove(call, By::Score, "zremrangebyscore"))
        .with(Flags::FREES),
    write("zremrangebylex", 4, ONE, |call| ranges::remove(call, By::Name, "zremrangebylex"))
        .with(Flags::FREES),
    write("zpopmin", -2, ONE, |call| ranges::pop(call, false)).with(Flags::FREES).with(Flags::POPS),
    write("zpopmax", -2, ONE, |call| ranges::pop(call, true)).with(Flags::FREES).with(Flags::POPS),
    write("bzpopmin", -3, (1, -2, 1), |call| ranges::pop_or_wait(call, false))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_SORTED),
    write("bzpopmax", -3, (1, -2, 1), |call| ranges::pop_or_wait(call, true))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_SORTED),
    write("zmpop", -4, super::COUNTED, |call| ranges::pop_from_any(call, 1))
        .with(Flags::FREES)
        .with(Flags::POPS),
    write("bzmpop", -5, super::COUNTED_AFTER_ONE, |call| ranges::pop_from_any(call, 2))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_SORTED),
    read("zunion", -3, super::COUNTED, |call| combined::read(call, Combined::Union)),
    read("zinter", -3, super::COUNTED, |call| combined::read(call, Combined::Intersection)),
    read("zdiff", -3, super::COUNTED, |call| combined::read(call, Combined::Difference)),
    read("zintercard", -3, super::COUNTED, combined::count),
    write("zunionstore", -4, ONE, |call| combined::store(call, Combined::Union, "zunionstore"))
        .more_keys(|args| counted(args, 2))
        .resets(Resets::First)
        .grows(Growth::Sum),
    write("zinterstore", -4, ONE, |call| combined::store(call, Combined::Intersection, "zinterstore"))
        .more_keys(|args| counted(args, 2))
        .resets(Resets::First)
        .grows(Growth::Smallest),
    write("zdiffstore", -4, ONE, |call| combined::store(call, Combined::Difference, "zdiffstore"))
        .more_keys(|args| counted(args, 2))
        .resets(Resets::First)
        .grows(Growth::FirstSource),
];

fn effect_of_add(args: Args<'_>) -> Effect<'_> {
    let is = |word: &[u8], option: &[u8]| word.eq_ignore_ascii_case(option);
    let is_option =
        |word: &&&[u8]| [b"nx", b"xx", b"gt", b"lt", b"ch"].iter().any(|option| is(word, *option));
    let only_adds = args[2..].iter().take_while(is_option).any(|word| is(word, b"nx"));
    if only_adds { Effect::Add } else { Effect::SetMembers(args[3..].to_vec()) }
}

fn effect_of_raise(args: Args<'_>) -> Effect<'_> {
    // An infinite score is set, and not added.
    let is_infinite = args[2].last().is_some_and(u8::is_ascii_alphabetic);
    if is_infinite { Effect::SetMembers(args[3..].to_vec()) } else { Effect::Add }
}

fn add(call: &mut Call<'_>) -> Outcome {
    let (key, mut options, mut at) = (call.args[1], Condition::default(), 2);
    let (mut counts_changes, mut adds) = (false, false);
    while at < call.args.len() {
        match call.word(at).as_str() {
            "nx" => options.only_new = true,
            "xx" => options.only_old = true,
            "gt" => options.only_greater = true,
            "lt" => options.only_less = true,
            "ch" => counts_changes = true,
            "incr" => adds = true,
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
    if adds && pairs.len() > 2 {
        return Err("ERR INCR option supports a single increment-element pair".into());
    }
    // All scores are read before anything changes, so a wrong one refuses the whole request.
    let pairs = pairs.chunks(2).map(|pair| Ok((decimal::score(pair[0]).ok_or(Error::NotNumber)?, pair[1])));
    let pairs: Vec<(f64, &[u8])> = pairs.collect::<Result<_, Error>>()?;
    if adds {
        return add_one(call, pairs[0], options);
    }
    let (new, changed) = call.db.keys.set_scores(key, &pairs, options)?;
    call.reply.number(if counts_changes { new + changed } else { new });
    Ok(())
}

/// Replaces the value of a key by a sorted set, and answers with its length.
pub(super) fn replace(call: &mut Call<'_>, key: &[u8], rows: Vec<Row>, event: &'static str) -> Outcome {
    call.db.claim(|_| size_of_all(rows.iter().map(|(_, member)| member)))?;
    call.reply.number(rows.len());
    call.db.keys.store_sorted(key, rows, event);
    Ok(())
}

fn add_one(call: &mut Call<'_>, (by, member): (f64, &[u8]), condition: Condition) -> Outcome {
    call.reply.maybe_float(call.db.keys.increment_score(call.args[1], member, by, condition)?);
    Ok(())
}

fn raise(call: &mut Call<'_>) -> Outcome {
    let more = decimal::score(call.args[2]).ok_or(Error::NotNumber)?;
    add_one(call, (more, call.args[3]), Condition::default())
}

fn remove(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.remove_scores(call.args[1], &call.args[2..], "zrem")?);
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    let len = call.db.keys.sorted(call.args[1])?.map_or(0, DotMap::len);
    call.reply.number(len);
    Ok(())
}

fn score(call: &mut Call<'_>) -> Outcome {
    call.reply.maybe_float(call.db.keys.score(call.args[1], call.args[2])?);
    Ok(())
}

fn scores(call: &mut Call<'_>) -> Outcome {
    let members = call.db.keys.sorted(call.args[1])?;
    call.reply.list(call.args.len() - 2);
    for member in &call.args[2..] {
        call.reply.maybe_float(members.and_then(|members| members.get(*member)).map(Field::score));
    }
    Ok(())
}

fn rank(call: &mut Call<'_>, is_backwards: bool) -> Outcome {
    let (key, member) = (call.args[1], call.args[2]);
    let with_score = match call.args[3..] {
        [] => false,
        [word] if word.eq_ignore_ascii_case(b"withscore") => true,
        _ => return Err(SYNTAX.into()),
    };
    let score = call.db.keys.score(key, member)?;
    let Some((score, ranks)) = score.zip(call.db.keys.ranks(key)) else {
        if with_score {
            call.reply.no_list()
        } else {
            call.reply.null()
        }
        return Ok(());
    };
    // Members with equal scores are ordered by name.
    let row: Row = (Total::new(score), member.into());
    let rank = ranks.count(|other| *other < row);
    let rank = if is_backwards { ranks.len() - 1 - rank } else { rank };
    if with_score {
        call.reply.list(2);
        call.reply.number(rank);
        call.reply.float(score);
    } else {
        call.reply.number(rank);
    }
    Ok(())
}

fn any(call: &mut Call<'_>) -> Outcome {
    let members = call.db.keys.sorted(call.args[1]);
    let Some((count, with_scores)) = sample_options(call, Some("withscores"))? else {
        call.reply.maybe(members?.and_then(random).map(|(member, _)| &**member));
        return Ok(());
    };
    let found = members?.map_or_else(Vec::new, |members| some(members, count));
    let rows = found.iter().map(|(member, score)| (Total::new(score.score()), (*member).clone()));
    answer(call.reply, found.len(), rows, with_scores);
    Ok(())
}

/// Answers with members and their scores. RESP3 has pairs.
fn answer(reply: &mut Reply, len: usize, rows: impl Iterator<Item: Borrow<Row>>, with_scores: bool) {
    // RESP2 has a flat list of members and scores.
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
