//! Sets of strings.

use std::collections::BTreeSet;

use rejoin::OrSet;
use rejoin::kernel::Newtype;

use super::hashes::{sample_options, some};
use super::{
    ALL, Call, Command, Flags, Growth, ONE, Outcome, Resets, TWO, limit_option, optional_count, read, write,
};
use crate::db::budget::size_of_all;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::random;

pub(super) const COMMANDS: &[Command] = &[
    write("sadd", -3, ONE, add).with(Flags::QUICK),
    write("srem", -3, ONE, remove).with(Flags::FREES),
    read("scard", 2, ONE, len),
    read("sismember", 3, ONE, contains).with(Flags::QUICK),
    read("smismember", -3, ONE, contains_each),
    read("smembers", 2, ONE, members),
    read("srandmember", -2, ONE, any),
    write("spop", -2, ONE, pop).with(Flags::FREES).with(Flags::POPS),
    write("smove", 4, TWO, move_).with(Flags::MOVES),
    read("sinter", -2, ALL, |call| combine(call, Combined::Intersection)),
    read("sunion", -2, ALL, |call| combine(call, Combined::Union)),
    read("sdiff", -2, ALL, |call| combine(call, Combined::Difference)),
    write("sinterstore", -3, ALL, |call| store(call, Combined::Intersection, "sinterstore"))
        .resets(Resets::First)
        .grows(Growth::Smallest),
    write("sunionstore", -3, ALL, |call| store(call, Combined::Union, "sunionstore"))
        .resets(Resets::First)
        .grows(Growth::Sum),
    write("sdiffstore", -3, ALL, |call| store(call, Combined::Difference, "sdiffstore"))
        .resets(Resets::First)
        .grows(Growth::FirstSource),
    read("sintercard", -3, super::COUNTED, count_common),
];

fn add(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.add_members(call.args[1], &call.args[2..])?);
    Ok(())
}

fn remove(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.remove_members(call.args[1], &call.args[2..], "srem")?);
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    let len = call.db.keys.set(call.args[1])?.map_or(0, OrSet::len);
    call.reply.number(len);
    Ok(())
}

fn contains(call: &mut Call<'_>) -> Outcome {
    let set = call.db.keys.set(call.args[1])?;
    call.reply.flag(set.is_some_and(|set| set.contains(call.args[2])));
    Ok(())
}

fn contains_each(call: &mut Call<'_>) -> Outcome {
    let set = call.db.keys.set(call.args[1])?;
    call.reply.list(call.args.len() - 2);
    call.args[2..].iter().for_each(|member| call.reply.flag(set.is_some_and(|set| set.contains(*member))));
    Ok(())
}

fn members(call: &mut Call<'_>) -> Outcome {
    let mut members: Vec<&Blob> = call.db.keys.set(call.args[1])?.into_iter().flat_map(OrSet::iter).collect();
    sort_integers(&mut members, |member| member);
    call.reply.set(members.len());
    members.iter().for_each(|member| call.reply.bulk(member));
    Ok(())
}

/// The maximum size of a set of integers that Redis keeps in order.
pub(super) const MAX_INTEGERS: usize = 512;

/// Sorts some members by their values, if they are few and all are integers. Redis returns such a set in that order.
pub(super) fn sort_integers<T>(all: &mut [T], member: impl Fn(&T) -> &Blob) {
    if all.len() <= MAX_INTEGERS && all.iter().all(|it| integer(member(it)).is_some()) {
        all.sort_by_cached_key(|it| integer(member(it)));
    }
}

fn any(call: &mut Call<'_>) -> Outcome {
    let (options, set) = (sample_options(call, None)?, call.db.keys.set(call.args[1])?.map(Newtype::inner));
    let Some((count, _)) = options else {
        call.reply.maybe(set.and_then(random).map(|(member, _)| &**member));
        return Ok(());
    };
    let found = set.map_or_else(Vec::new, |set| some(set, count));
    call.reply.list(found.len());
    found.into_iter().for_each(|(member, _)| call.reply.bulk(member));
    Ok(())
}

fn pop(call: &mut Call<'_>) -> Outcome {
    let key = call.args[1];
    let count = optional_count(call)?;
    let set = call.db.keys.set(key)?;
    let wanted = i64::try_from(count.unwrap_or(1)).unwrap_or(i64::MAX);
    let found: Vec<Blob> = set.map_or_else(Vec::new, |set| {
        some(set.inner(), wanted).into_iter().map(|(member, _)| member.clone()).collect()
    });
    let members: Vec<&[u8]> = found.iter().map(|member| &**member).collect();
    call.db.keys.remove_members(key, &members, "spop")?;
    if count.is_some() {
        call.reply.set(members.len());
        members.iter().for_each(|member| call.reply.bulk(member));
    } else {
        call.reply.maybe(members.first().copied());
    }
    Ok(())
}

fn move_(call: &mut Call<'_>) -> Outcome {
    let (from, to, member) = (call.args[1], call.args[2], call.args[3]);
    // The types of both keys are checked before anything changes.
    let is_there = call.db.keys.set(from)?.map(|set| set.contains(member));
    // As in Redis, the other key may have any type if the first one is missing.
    if is_there.is_some() {
        call.db.keys.set(to)?;
    }
    let is_there = is_there == Some(true);
    // As in Redis, a move within one set changes nothing.
    if is_there && from != to {
        call.db.keys.remove_members(from, &[member], "srem")?;
        call.db.keys.add_members(to, &[member])?;
    }
    call.reply.flag(is_there);
    Ok(())
}

/// The number of lookups that take as long as collecting one member for a difference.
pub(super) const READ_COST: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Combined {
    Union,
    Intersection,
    Difference,
}

/// Combines the sets of some keys. An intersection stops after `max` members.
fn combined(call: &Call<'_>, keys: &[&[u8]], how: Combined, max: usize) -> Outcome<Vec<Blob>> {
    let _lease = call.unpack_all(keys, |view| view.set().is_some())?;
    // Apart from the first key, a repeated one does not change the result.
    let mut seen = BTreeSet::new();
    let keys = keys.iter().enumerate().filter(|(at, key)| *at == 0 || seen.insert(**key));
    let sets: Vec<Option<&OrSet<Blob>>> =
        keys.map(|(_, key)| call.db.keys.set(key)).collect::<Result<_, _>>()?;
    Ok(match how {
        Combined::Union => {
            let all: BTreeSet<&Blob> = sets.into_iter().flatten().flat_map(OrSet::iter).collect();
            all.into_iter().cloned().collect()
        }
        // A missing key is an empty set, so the intersection is empty as well.
        Combined::Intersection => {
            let Some(mut sets) = sets.into_iter().collect::<Option<Vec<_>>>() else { return Ok(Vec::new()) };
            // The smallest set bounds the number of lookups.
            sets.sort_by_key(|set| set.len());
            let Some((first, others)) = sets.split_first() else { return Ok(Vec::new()) };
            let common = first.iter().filter(|member| others.iter().all(|set| set.contains::<Blob>(member)));
            common.take(max).cloned().collect()
        }
        Combined::Difference => {
            let [Some(first), others @ ..] = &sets[..] else { return Ok(Vec::new()) };
            // A lookup in each of many small sets would take longer than reading them.
            let (small, large): (Vec<&OrSet<Blob>>, _) =
                others.iter().flatten().partition(|set| set.len() * READ_COST < first.len());
            let gone: BTreeSet<&Blob> = small.into_iter().flat_map(OrSet::iter).collect();
            let is_left = |member: &&Blob| {
                !gone.contains(member) && !large.iter().any(|set| set.contains::<Blob>(member))
            };
            first.iter().filter(is_left).cloned().collect()
        }
    })
}

fn combine(call: &mut Call<'_>, how: Combined) -> Outcome {
    let mut found = combined(call, &call.args[1..], how, usize::MAX)?;
    sort_integers(&mut found, |member| member);
    call.reply.set(found.len());
    found.iter().for_each(|member| call.reply.bulk(member));
    Ok(())
}

fn store(call: &mut Call<'_>, how: Combined, event: &'static str) -> Outcome {
    let (key, keys) = (call.args[1], &call.args[2..]);
    let found = combined(call, keys, how, usize::MAX)?;
    let len = found.len();
    call.db.claim(|_| size_of_all(&found))?;
    call.db.keys.store_set(key, found, event);
    call.reply.number(len);
    Ok(())
}

fn count_common(call: &mut Call<'_>) -> Outcome {
    let (keys, rest) = super::numbered_keys(call, 1)?;
    let found = combined(call, keys, Combined::Intersection, limit_option(rest)?)?;
    call.reply.number(found.len());
    Ok(())
}
