//! `SORT`: the members of a list or a set, ordered by themselves or by the values of other keys.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use rejoin::kernel::Newtype;

use super::sets::{MAX_INTEGERS, sort_integers};
use super::{Args, Call, Command, Growth, ONE, Outcome, Resets, SYNTAX, read, whole, write};
use crate::db::budget::{ELEMENT_BYTES, Lease};
use crate::db::request::ShardList;
use crate::error::Error;
use crate::keyspace::database::Database;
use crate::keyspace::entry::decimal::float;
use crate::keyspace::entry::{Blob, Entry, Field, Value};
use crate::keyspace::sharding::{Sharding, tag_of};

pub(super) const COMMANDS: &[Command] = &[
    write("sort", -2, ONE, |call| sort(call, true))
        .more_keys(target)
        .shards(shards)
        .resets(Resets::Others)
        .grows(Growth::Sort),
    read("sort_ro", -2, ONE, |call| sort(call, false)).shards(shards),
];

/// Finds the key of the result: the word after the last option `STORE`.
fn target(args: Args<'_>) -> Range<usize> {
    let (mut at, mut found) = (2, 0..0);
    while let [option, _, ..] = args[at.min(args.len())..] {
        let option = option.to_ascii_lowercase();
        found = if option == b"store" { at + 1..at + 2 } else { found };
        // A key or a pattern may be called `store` as well.
        at += if [&b"store"[..], b"by", b"get"].contains(&&*option) { 2 } else { 1 };
    }
    found
}

fn shards(sharding: Sharding, args: Args<'_>) -> ShardList {
    // The patterns after `BY` and `GET` stand for other keys. With a tag before the star, those are in one shard.
    let prefixes =
        args[2..].iter().filter_map(|word| Some(&word[..word.iter().position(|byte| *byte == b'*')?]));
    if prefixes.clone().any(|prefix| tag_of(prefix).is_none()) {
        return sharding.all().collect();
    }
    target(args).chain([1]).map(|at| args[at]).chain(prefixes).map(|key| sharding.of(key)).collect()
}

#[derive(Default)]
struct Options<'a> {
    by: Option<&'a [u8]>,
    get: Vec<&'a [u8]>,
    limit: Option<(i64, i64)>,
    is_descending: bool,
    is_text: bool,
    store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn read(args: &[&'a [u8]], may_store: bool) -> Outcome<Self> {
        let (mut options, mut rest) = (Options::default(), args[2..].iter().copied());
        while let Some(word) = rest.next() {
            match word.to_ascii_lowercase().as_slice() {
                b"asc" => options.is_descending = false,
                b"desc" => options.is_descending = true,
                b"alpha" => options.is_text = true,
                b"limit" => {
                    let (offset, count) = rest.next().zip(rest.next()).ok_or(SYNTAX)?;
                    options.limit = Some((whole(offset)?, whole(count)?));
                }
                b"store" if may_store => options.store = Some(rest.next().ok_or(SYNTAX)?),
                b"by" => options.by = Some(rest.next().ok_or(SYNTAX)?),
                b"get" => options.get.push(rest.next().ok_or(SYNTAX)?),
                _ => return Err(SYNTAX.into()),
            }
        }
        Ok(options)
    }

    /// Returns the indices that `LIMIT` selects from `len` members.
    fn window(&self, len: usize) -> Range<usize> {
        // A negative offset counts as 0, and a negative count as all.
        let (offset, count) = self.limit.unwrap_or((0, -1));
        let start = usize::try_from(offset).unwrap_or_default().min(len);
        start..start + usize::try_from(count).unwrap_or(usize::MAX).min(len - start)
    }
}

/// Returns the value that a pattern names for a member: the text of a key, or a field if the
/// pattern contains `->`.
fn look_up<'a>(
    call: &'a Call<'_>,
    database: Database,
    pattern: &[u8],
    member: &'a [u8],
) -> Option<Cow<'a, [u8]>> {
    if pattern == b"#" {
        return Some(Cow::Borrowed(member));
    }
    // As in Redis, `GET` finds nothing with a pattern that has no star.
    let star = pattern.iter().position(|byte| *byte == b'*')?;
    let (before, after) = (&pattern[..star], &pattern[star + 1..]);
    // As in Redis, an arrow at the end of the pattern is a part of the key.
    let arrow = after.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < after.len());
    let name = [before, member, &after[..arrow.unwrap_or(after.len())]].concat();
    let field = arrow.map(|arrow| &after[arrow + 2..]);
    match call.db.keys.peek(&database.key(&name))? {
        Cow::Borrowed(entry) => text_in(entry, field),
        Cow::Owned(entry) => text_in(&entry, field).map(|text| text.into_owned().into()),
    }
}

fn text_in<'a>(entry: &'a Entry, field: Option<&[u8]>) -> Option<Cow<'a, [u8]>> {
    field.map_or_else(|| entry.view().read(), |field| entry.view().hash()?.get(field).map(Field::read))
}

fn sort(call: &mut Call<'_>, may_store: bool) -> Outcome {
    let options = Options::read(call.args, may_store)?;
    let found = rows(call, call.args[1], &options);
    // The last lookup may have been that of a pattern, and says nothing about the key.
    call.db.keys.take_lookup();
    let (rows, lease) = found?;
    if let Some(to) = options.store {
        call.db.claim(|_| lease.added())?;
        let items: Vec<Vec<u8>> = rows.into_iter().map(Option::unwrap_or_default).collect();
        call.db.keys.store_list(to, &items, "sortstore");
        call.reply.number(items.len());
    } else {
        // The reply has a lease of its own, and the rows are freed as it grows.
        drop(lease);
        call.reply.list(rows.len());
        rows.into_iter().for_each(|text| call.reply.maybe(text.as_deref()));
    }
    Ok(())
}

/// Returns the estimated memory for the list that a request would store now; 0 if it would fail.
pub(super) fn stored_size(call: &mut Call<'_>, args: &[&[u8]]) -> usize {
    let rows = Options::read(args, true).and_then(|options| rows(call, args[1], &options));
    rows.map_or(0, |(_, lease)| lease.added())
}

/// Returns the members of a key in its own order, as `DESC` and `LIMIT` select them. The others are not visited.
fn members(call: &Call<'_>, key: &[u8], options: &Options<'_>, copies: &mut Lease) -> Outcome<Vec<Blob>> {
    let Some(view) = call.view(key) else { return Ok(Vec::new()) };
    // In Redis, a set has an order only if the result must be reproducible.
    let has_order = view.set().is_none() || options.store.is_some() || call.session.script_deadline.is_some();
    let is_reversed = options.is_descending && has_order;
    let window = |len: usize| {
        let Range { start, end } = options.window(len);
        if is_reversed { len - end..len - start } else { start..end }
    };
    let mut members: Vec<Blob> = if let Some(set) =
        view.set().filter(|set| !has_order && set.len() <= MAX_INTEGERS)
    {
        let mut all: Vec<Blob> = set.iter().cloned().collect();
        sort_integers(&mut all, |member| member);
        all[window(set.len())].to_vec()
    } else if let Some(set) = view.set() {
        let window = window(set.len());
        set.inner().iter().skip(window.start).take(window.len()).map(|(member, _)| member.clone()).collect()
    } else if let Some(list) = view.list() {
        let window = window(list.len());
        let items = list.iter().skip(window.start).take(window.len()).map(|(_, item)| item.value());
        copies.add(items.clone().filter(|item| item.whole().is_none()).map(|item| item.len()).sum())?;
        items.map(Value::into_blob).collect()
    } else {
        let ranks = view.ranked().ok_or(Error::WrongType)?.ranks();
        ranks.rows(window(ranks.len())).map(|(_, member)| member.clone()).collect()
    };
    if is_reversed {
        members.reverse();
    }
    Ok(members)
}

/// Returns the result, with the lease for it.
fn rows(call: &mut Call<'_>, key: &[u8], options: &Options<'_>) -> Outcome<(Vec<Option<Vec<u8>>>, Lease)> {
    let database = Database::of(key);
    // A pattern without a star names the same key for all members. Redis then keeps their order.
    let is_sorted = options.by.is_none_or(|by| by.contains(&b'*'));
    let (all, mut copies) = (Options::default(), Lease::default());
    let members = members(call, key, if is_sorted { &all } else { options }, &mut copies)?;
    let mut order: Vec<usize> = (0..members.len()).collect();
    if is_sorted {
        let mut weights = Vec::with_capacity(members.len());
        for member in &members {
            let weight = look_up(call, database, options.by.unwrap_or(b"#"), member);
            // A packed value and a text with changed pages are read as copies, and many members can name the same one.
            copies.add(if let Some(Cow::Owned(copy)) = &weight { copy.len() } else { 0 })?;
            weights.push(weight);
        }
        let mut numbers = Vec::new();
        if !options.is_text {
            // As in Redis, a missing or empty weight counts as 0.
            let number = |weight: &Option<Cow<'_, [u8]>>| {
                // As in Redis, a number ends at a zero byte.
                let text = weight.as_deref().and_then(|weight| weight.split(|byte| *byte == 0).next());
                text.filter(|text| !text.is_empty()).map_or(Some(0.0), float)
            };
            let all: Option<Vec<f64>> = weights.iter().map(number).collect();
            numbers = all.ok_or("ERR One or more scores can't be converted into double")?;
        }
        order.sort_by(|a, b| {
            let by_weight = if options.is_text {
                weights[*a].cmp(&weights[*b])
            } else {
                numbers[*a].partial_cmp(&numbers[*b]).unwrap_or(Ordering::Equal)
            };
            // As in Redis, members with equal weights are ordered by themselves.
            by_weight.then_with(|| members[*a].cmp(&members[*b]))
        });
        if options.is_descending {
            order.reverse();
        }
        order = order[options.window(order.len())].to_vec();
    }
    let get: &[&[u8]] = if options.get.is_empty() { &[b"#"] } else { &options.get };
    let found =
        order.iter().flat_map(|at| get.iter().map(|pattern| look_up(call, database, pattern, &members[*at])));
    // The result is counted before it is copied. Its length alone may be too much.
    let (len, mut lease) = (order.len().saturating_mul(get.len()), Lease::default());
    lease.add(len.saturating_mul(if options.store.is_some() {
        ELEMENT_BYTES
    } else {
        size_of::<Vec<u8>>()
    }))?;
    let mut copies = Vec::with_capacity(len);
    for text in found {
        lease.add(text.as_ref().map_or(0, |text| text.len()))?;
        copies.push(text.map(Cow::into_owned));
    }
    Ok((copies, lease))
}
