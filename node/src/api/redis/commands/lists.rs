//! The commands for lists.

use core::ops::Range;

use rejoin::kernel::DotMap;

use super::{
    Call, Command, Flags, Growth, ONE, Outcome, SYNTAX, TWO, count_option, numbered_keys, positive, range,
    read, whole, write,
};
use crate::keyspace::entry::{Item, ListPosition};
use crate::keyspace::trim::Trimmed;
use crate::keyspace::types::list::{End, Items};

pub(super) const COMMANDS: &[Command] = &[
    write("lpush", -3, ONE, |call| push(call, End::Left, false)).grows(Growth::Items).with(Flags::QUICK),
    write("rpush", -3, ONE, |call| push(call, End::Right, false)).grows(Growth::Items).with(Flags::QUICK),
    write("lpushx", -3, ONE, |call| push(call, End::Left, true)).grows(Growth::Items),
    write("rpushx", -3, ONE, |call| push(call, End::Right, true)).grows(Growth::Items),
    write("lpop", -2, ONE, |call| pop(call, End::Left))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::QUICK),
    write("rpop", -2, ONE, |call| pop(call, End::Right))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::QUICK),
    read("llen", 2, ONE, len),
    read("lrange", 4, ONE, get_range),
    read("lindex", 3, ONE, get),
    write("lset", 4, ONE, set).grows(Growth::Items),
    write("linsert", 5, ONE, insert).grows(Growth::Items),
    write("lrem", 4, ONE, remove).with(Flags::FREES),
    write("ltrim", 4, ONE, trim).with(Flags::FREES),
    read("lpos", -3, ONE, position),
    write("rpoplpush", 3, TWO, |call| move_(call, [End::Right, End::Left], None)).grows(Growth::Move),
    write("lmove", 5, TWO, |call| move_(call, ends(call)?, None)).grows(Growth::Move),
    write("brpoplpush", 4, TWO, |call| {
        let deadline = call.timeout(call.args[3])?;
        move_(call, [End::Right, End::Left], Some(deadline))
    })
    .grows(Growth::Move)
    .with(Flags::AWAITS_LIST),
    write("blmove", 6, TWO, |call| move_(call, ends(call)?, Some(call.timeout(call.args[5])?)))
        .grows(Growth::Move)
        .with(Flags::AWAITS_LIST),
    write("blpop", -3, (1, -2, 1), |call| pop_or_wait(call, End::Left))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_LIST),
    write("brpop", -3, (1, -2, 1), |call| pop_or_wait(call, End::Right))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_LIST),
    write("lmpop", -4, super::COUNTED, |call| pop_from_any(call, 1)).with(Flags::FREES).with(Flags::POPS),
    write("blmpop", -5, super::COUNTED_AFTER_ONE, |call| pop_from_any(call, 2))
        .with(Flags::FREES)
        .with(Flags::POPS)
        .with(Flags::AWAITS_LIST),
];

fn end_named(name: &[u8]) -> Outcome<End> {
    match name.to_ascii_lowercase().as_slice() {
        b"left" => Ok(End::Left),
        b"right" => Ok(End::Right),
        _ => Err(SYNTAX.into()),
    }
}

fn ends(call: &Call<'_>) -> Outcome<[End; 2]> {
    Ok([end_named(call.args[3])?, end_named(call.args[4])?])
}

fn push(call: &mut Call<'_>, end: End, only_old: bool) -> Outcome {
    let (keys, key) = (&mut call.db.keys, call.args[1]);
    // `LPUSHX` and `RPUSHX` only push to existing lists.
    call.reply.number(if only_old && keys.list(key)?.is_none() {
        0
    } else {
        keys.push(key, end, &call.args[2..])?
    });
    Ok(())
}

fn pop(call: &mut Call<'_>, end: End) -> Outcome {
    let key = call.args[1];
    let count = match call.args[2..] {
        [] => None,
        [count] => Some(positive(count).map_err(|_| super::OUT_OF_RANGE)?),
        _ => return Err(super::wrong_number(&call.word(0))),
    };
    match (call.db.keys.pop(key, end, count.unwrap_or(1))?, count) {
        // As in Redis, a client that gave a count gets a missing list, and not a missing text.
        (None, Some(_)) => call.reply.no_list(),
        (Some(taken), Some(_)) => call.reply.values(&taken),
        (taken, None) => call.reply.maybe_value(taken.unwrap_or_default().pop()),
    }
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    let len = call.db.keys.list(call.args[1])?.map_or(0, DotMap::len);
    call.reply.number(len);
    Ok(())
}

fn get_range(call: &mut Call<'_>) -> Outcome {
    let (start, end) = (whole(call.args[2])?, whole(call.args[3])?);
    let items = call.db.keys.list(call.args[1])?;
    let range = items.and_then(|items| range(start, end, items.len())).unwrap_or(0..0);
    call.reply.list(range.len());
    let wanted = items.into_iter().flat_map(|items| items.iter().skip(range.start).take(range.len()));
    wanted.for_each(|(_, register)| call.reply.value(&register.value()));
    Ok(())
}

/// Returns the item with an index, and its place. A negative index counts from the end.
fn find(items: &Items, index: i64) -> Option<(&ListPosition, &Item)> {
    match usize::try_from(index) {
        Ok(index) => items.iter().nth(index),
        // -1 is the last item. The addition comes first, since the least number cannot be negated.
        Err(_) => items.iter().nth_back(usize::try_from(-(index + 1)).ok()?),
    }
}

fn get(call: &mut Call<'_>) -> Outcome {
    // As in Redis, the key is looked up before the index is read.
    let found = match call.db.keys.list(call.args[1])? {
        Some(items) => find(items, whole(call.args[2])?),
        None => None,
    };
    call.reply.maybe_value(found.map(|(_, found)| found.value()));
    Ok(())
}

fn set(call: &mut Call<'_>) -> Outcome {
    let (key, new) = (call.args[1], call.args[3]);
    let items = call.db.keys.list(key)?.ok_or(super::NO_KEY)?;
    let place = find(items, whole(call.args[2])?).ok_or("ERR index out of range")?.0.clone();
    call.db.keys.set_item(key, place, new, "lset");
    call.reply.ok();
    Ok(())
}

fn insert(call: &mut Call<'_>) -> Outcome {
    let (key, pivot, new) = (call.args[1], call.args[3], call.args[4]);
    let is_before = match call.word(2).as_str() {
        "before" => true,
        "after" => false,
        _ => return Err(SYNTAX.into()),
    };
    // As in Redis, 0 stands for a missing list, and -1 for a missing pivot.
    let Some(items) = call.db.keys.list(key)? else {
        call.reply.number(0);
        return Ok(());
    };
    let Some((place, _)) = items.iter().find(|(_, register)| register.value() == *pivot) else {
        call.reply.number(-1);
        return Ok(());
    };
    // The new place is between the pivot and its neighbour.
    let before = items.range::<ListPosition>(..place).next_back().map(|(place, _)| place);
    let after = items.range::<ListPosition>(place..).nth(1).map(|(place, _)| place);
    let (before, after) = if is_before { (before, Some(place)) } else { (Some(place), after) };
    let place = ListPosition::between(before, after);
    call.reply.number(call.db.keys.set_item(key, place, new, "linsert"));
    Ok(())
}

fn remove(call: &mut Call<'_>) -> Outcome {
    let (key, count, wanted) = (call.args[1], whole(call.args[2])?, call.args[3]);
    // As in Redis, a count of 0 removes all matching items.
    let max =
        if count == 0 { usize::MAX } else { usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX) };
    let Some(items) = call.db.keys.list(key)? else {
        call.reply.number(0);
        return Ok(());
    };
    let is_wanted = |(_, register): &(&ListPosition, &Item)| register.value() == *wanted;
    // A negative count removes the last matching items.
    let places: Vec<ListPosition> = if count < 0 {
        items.iter().rev().filter(is_wanted).take(max).map(|(place, _)| place.clone()).collect()
    } else {
        items.iter().filter(is_wanted).take(max).map(|(place, _)| place.clone()).collect()
    };
    if !places.is_empty() {
        call.db.keys.remove_items(key, &places, "lrem");
    }
    call.reply.number(places.len());
    Ok(())
}

fn trim(call: &mut Call<'_>) -> Outcome {
    let (key, start, end) = (call.args[1], whole(call.args[2])?, whole(call.args[3])?);
    if let Some(items) = call.db.keys.list(key)? {
        let stays: Range<usize> = range(start, end, items.len()).unwrap_or(0..0);
        if call.trims_in_parts(items.len() - stays.len()) {
            call.db.keys.begin_trim(key, Trimmed::outside_of(items, stays));
        } else {
            let gone = items.iter().take(stays.start).chain(items.iter().skip(stays.end));
            let places: Vec<ListPosition> = gone.map(|(place, _)| place.clone()).collect();
            // As in Redis, the event is published even if all items stay.
            call.db.keys.remove_items(key, &places, "ltrim");
        }
    }
    call.reply.ok();
    Ok(())
}

fn position(call: &mut Call<'_>) -> Outcome {
    let (key, wanted) = (call.args[1], call.args[2]);
    let (mut rank, mut count, mut max) = (1, None, 0);
    for pair in call.args[3..].chunks(2) {
        let [word, value] = pair else { return Err(SYNTAX.into()) };
        match word.to_ascii_lowercase().as_slice() {
            b"rank" => {
                rank = whole(value)?;
                if rank == 0 {
                    return Err("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list".into());
                }
                // Redis refuses this number, since it cannot be negated.
                if rank == i64::MIN {
                    return Err("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807".into());
                }
            }
            b"count" => count = Some(positive(value).map_err(|_| "ERR COUNT can't be negative")?),
            b"maxlen" => max = positive(value).map_err(|_| "ERR MAXLEN can't be negative")?,
            _ => return Err(SYNTAX.into()),
        }
    }
    let items = call.db.keys.list(key)?;
    let len = items.map_or(0, DotMap::len);
    // As in Redis, 0 means that there is no limit, both for `MAXLEN` and for `COUNT`.
    let max = if max == 0 { usize::MAX } else { max };
    let skipped = usize::try_from(rank.unsigned_abs() - 1).unwrap_or(usize::MAX);
    let wants = match count {
        None => 1,
        Some(0) => usize::MAX,
        Some(count) => count,
    };
    let all = items.into_iter().flat_map(DotMap::iter).map(|(_, register)| register.value());
    let found: Vec<usize> = if rank > 0 {
        let found = (0..).zip(all).take(max).filter(|(_, item)| *item == *wanted);
        found.map(|(at, _)| at).skip(skipped).take(wants).collect()
    } else {
        // A negative rank searches from the end, but the answers count from the beginning.
        let found = (0..len).rev().zip(all.rev()).take(max).filter(|(_, item)| *item == *wanted);
        found.map(|(at, _)| at).skip(skipped).take(wants).collect()
    };
    match (count, found.first()) {
        (Some(_), _) => {
            call.reply.list(found.len());
            found.into_iter().for_each(|at| call.reply.number(at));
        }
        (None, Some(at)) => call.reply.number(*at),
        (None, None) => call.reply.null(),
    }
    Ok(())
}

fn move_(call: &mut Call<'_>, ends: [End; 2], deadline: Option<u64>) -> Outcome {
    let (from, to) = (call.args[1], call.args[2]);
    call.db.claim(|db| {
        let next = db.keys.list(from).ok().flatten().and_then(|items| ends[0].of(items));
        next.map_or(0, |(_, register)| register.value().len())
    })?;
    match (call.db.keys.move_item([from, to], ends)?, deadline) {
        (None, Some(deadline)) if !call.session.is_in_transaction => call.wait(&[from], deadline),
        (moved, _) => call.reply.maybe(moved.as_deref()),
    }
    Ok(())
}

fn pop_or_wait(call: &mut Call<'_>, end: End) -> Outcome {
    let args = call.args;
    let (deadline, keys) = (call.timeout(args[args.len() - 1])?, &args[1..args.len() - 1]);
    for key in keys {
        if call.has_waited() && call.db.keys.list(key).is_err() {
            continue;
        }
        if let Some(item) = call.db.keys.pop(key, end, 1)?.unwrap_or_default().first() {
            call.reply.list(2);
            call.reply.key(key);
            call.reply.value(item);
            return Ok(());
        }
    }
    call.wait(keys, deadline);
    Ok(())
}

/// Runs `LMPOP`, or `BLMPOP`, whose first argument is a timeout.
fn pop_from_any(call: &mut Call<'_>, at: usize) -> Outcome {
    // `BLMPOP` has a timeout before the number of keys.
    let deadline = if at == 2 { Some(call.timeout(call.args[1])?) } else { None };
    let (keys, rest) = numbered_keys(call, at)?;
    let end = end_named(rest.first().ok_or(SYNTAX)?)?;
    let count = count_option(&rest[1..])?;
    for key in keys {
        if call.has_waited() && call.db.keys.list(key).is_err() {
            continue;
        }
        if let Some(taken) = call.db.keys.pop(key, end, count)? {
            call.reply.list(2);
            call.reply.key(key);
            call.reply.values(&taken);
            return Ok(());
        }
    }
    match deadline {
        Some(deadline) => call.wait(keys, deadline),
        None => call.reply.no_list(),
    }
    Ok(())
}
