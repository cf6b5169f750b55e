//! Hashes: fields that have a value each.

use std::collections::BTreeSet;

use rejoin::kernel::DotMap;

use super::{
    ADDS, Call, Command, Flags, ONE, Outcome, REMOVES_MEMBERS, Resets, SYNTAX, read, real, whole, write,
    wrong_number,
};
use crate::cluster::catch_up::Effect;
use crate::keyspace::entry::{Blob, Field};
use crate::keyspace::random;

const SETS_FIELDS: Resets =
    Resets::Keys(|args| Effect::SetMembers(args[2..].iter().step_by(2).copied().collect()));

pub(super) const COMMANDS: &[Command] = &[
    write("hset", -4, ONE, |call| set(call, true)).resets(SETS_FIELDS).with(Flags::QUICK),
    write("hmset", -4, ONE, |call| set(call, false)).resets(SETS_FIELDS),
    write("hsetnx", 4, ONE, set_new).resets(ADDS),
    read("hget", 3, ONE, get).with(Flags::QUICK),
    read("hmget", -3, ONE, get_many),
    read("hgetall", 2, ONE, |call| all(call, true, true)),
    read("hkeys", 2, ONE, |call| all(call, true, false)),
    read("hvals", 2, ONE, |call| all(call, false, true)),
    read("hlen", 2, ONE, len),
    read("hexists", 3, ONE, exists),
    read("hstrlen", 3, ONE, value_len),
    write("hdel", -3, ONE, delete).with(Flags::FREES).resets(REMOVES_MEMBERS),
    write("hincrby", 4, ONE, add_whole).resets(ADDS).with(Flags::QUICK),
    write("hincrbyfloat", 4, ONE, add_real).resets(ADDS),
    read("hrandfield", -2, ONE, any),
];

fn set(call: &mut Call<'_>, counts: bool) -> Outcome {
    if !call.args.len().is_multiple_of(2) {
        return Err(wrong_number(&call.word(0)));
    }
    let new = call.db.keys.set_fields(call.args[1], call.args[2..].as_chunks().0)?;
    // As in Redis, only `HSET` returns the number of new fields.
    if counts {
        call.reply.number(new)
    } else {
        call.reply.ok()
    }
    Ok(())
}

fn set_new(call: &mut Call<'_>) -> Outcome {
    let (key, field, value) = (call.args[1], call.args[2], call.args[3]);
    let is_new = call.db.keys.field(key, field)?.is_none();
    if is_new {
        call.db.keys.set_fields(key, &[[field, value]])?;
    }
    call.reply.flag(is_new);
    Ok(())
}

fn get(call: &mut Call<'_>) -> Outcome {
    call.reply.maybe_value(call.db.keys.field(call.args[1], call.args[2])?);
    Ok(())
}

fn get_many(call: &mut Call<'_>) -> Outcome {
    let hash = call.db.keys.hash(call.args[1])?;
    call.reply.list(call.args.len() - 2);
    for field in &call.args[2..] {
        call.reply.maybe_value(hash.and_then(|hash| hash.get(*field)).map(Field::value));
    }
    Ok(())
}

fn all(call: &mut Call<'_>, with_names: bool, with_values: bool) -> Outcome {
    let hash = call.db.keys.hash(call.args[1])?;
    let len = hash.map_or(0, DotMap::len);
    if with_names && with_values {
        call.reply.map(len)
    } else {
        call.reply.list(len)
    }
    for (name, value) in hash.into_iter().flat_map(DotMap::iter) {
        if with_names {
            call.reply.bulk(name);
        }
        if with_values {
            call.reply.value(&value.value());
        }
    }
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    let len = call.db.keys.hash(call.args[1])?.map_or(0, DotMap::len);
    call.reply.number(len);
    Ok(())
}

fn exists(call: &mut Call<'_>) -> Outcome {
    let is_there = call.db.keys.hash(call.args[1])?.is_some_and(|hash| hash.get(call.args[2]).is_some());
    call.reply.flag(is_there);
    Ok(())
}

fn value_len(call: &mut Call<'_>) -> Outcome {
    let field = call.db.keys.hash(call.args[1])?.and_then(|hash| hash.get(call.args[2]));
    call.reply.number(field.map_or(0, |field| field.value().len()));
    Ok(())
}

fn delete(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.remove_fields(call.args[1], &call.args[2..])?);
    Ok(())
}

fn add_whole(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.increment_field(call.args[1], call.args[2], whole(call.args[3])?)?);
    Ok(())
}

fn add_real(call: &mut Call<'_>) -> Outcome {
    if !real(call.args[3])?.is_finite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    call.reply.value(&call.db.keys.increment_field_float(call.args[1], call.args[2], call.args[3])?);
    Ok(())
}

fn any(call: &mut Call<'_>) -> Outcome {
    let Some((count, with_values)) = sample_options(call, Some("withvalues"))? else {
        let found = call.db.keys.hash(call.args[1])?.and_then(random);
        call.reply.maybe(found.map(|(name, _)| &**name));
        return Ok(());
    };
    let hash = call.db.keys.hash(call.args[1])?;
    let found = hash.map_or_else(Vec::new, |hash| some(hash, count));
    // RESP2 has no pairs here. Names and values alternate in one list.
    if with_values && !call.reply.is_resp3 {
        call.reply.list(found.len() * 2);
    } else {
        call.reply.list(found.len());
    }
    for (name, value) in found {
        if with_values && call.reply.is_resp3 {
            call.reply.list(2);
        }
        call.reply.bulk(name);
        if with_values {
            call.reply.value(&value.value());
        }
    }
    Ok(())
}

/// Reads the count of a request for random members, and whether the word `option` follows it.
pub(super) fn sample_options(call: &Call<'_>, option: Option<&str>) -> Outcome<Option<(i64, bool)>> {
    let (count, with_values) = match call.args[2..] {
        [] => return Ok(None),
        [count] => (whole(count)?, false),
        [count, _] if option == Some(&call.word(3)) => (whole(count)?, true),
        _ => return Err(SYNTAX.into()),
    };
    if count < -MAX_SAMPLES {
        return Err(format!("ERR value is out of range: a negative count is at least -{MAX_SAMPLES}").into());
    }
    if with_values && count > i64::MAX / 2 {
        return Err("ERR value is out of range".into());
    }
    Ok(Some((count, with_values)))
}

/// The maximum number of members of an answer that may contain a member several times.
const MAX_SAMPLES: i64 = 1 << 20;

/// Returns `count` different members at random, or all if there are fewer. With a negative count,
/// members may be repeated.
pub(super) fn some<S>(members: &DotMap<Blob, S>, count: i64) -> Vec<(&Blob, &S)> {
    if count < 0 {
        return (count..0).filter_map(|_| random(members)).collect();
    }
    let (len, count) = (members.len(), usize::try_from(count).unwrap_or(usize::MAX));
    if count >= len {
        return members.iter().collect();
    }
    // With few wanted members, repetitions are rare, and most members need not be visited.
    if count * 8 < len {
        let mut drawn = BTreeSet::new();
        let indices = std::iter::repeat_with(|| fastrand::usize(..len)).filter(|index| drawn.insert(*index));
        return indices.take(count).filter_map(|index| members.iter().nth(index)).collect();
    }
    // Each member is taken with the probability (members still wanted) / (members left), so all
    // choices are equally likely.
    let mut left = count;
    let all = members.iter().zip((1..=len).rev());
    let taken = all.filter(|(_, rest)| {
        let is_taken = fastrand::usize(..*rest) < left;
        left -= usize::from(is_taken);
        is_taken
    });
    let mut found: Vec<_> = taken.map(|(member, _)| member).collect();
    fastrand::shuffle(&mut found);
    found
}
