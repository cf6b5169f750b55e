//! Ranges of a sorted set, by rank, score or name.

use core::ops::Range;

use rejoin::Total;

use super::answer;
use crate::api::redis::commands::{
    self, Args, Call, Outcome, SYNTAX, count_option, numbered_keys, optional_count, whole,
};
use crate::db::budget::size_of_all;
use crate::keyspace::entry::decimal::float;
use crate::keyspace::ranks::{Ranks, Row};
use crate::keyspace::trim::Trimmed;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Name,
}

/// The options of a request for a range.
struct Wanted {
    by: By,
    is_backwards: bool,
    with_scores: bool,
    /// The number of members to skip, and the maximum number of members after them.
    limit: Option<(i64, i64)>,
}

impl Wanted {
    /// Reads the options. `fixed` is the order that the name of the command implies, and whether it is
    /// backwards.
    fn read(fixed: Option<(By, bool)>, rest: &[&[u8]]) -> Outcome<Self> {
        let (by, is_backwards) = fixed.unwrap_or((By::Rank, false));
        let mut wanted = Wanted { by, is_backwards, with_scores: false, limit: None };
        let mut rest = rest.iter();
        while let Some(option) = rest.next() {
            match option.to_ascii_lowercase().as_slice() {
                b"withscores" => wanted.with_scores = true,
                b"byscore" if fixed.is_none() && matches!(wanted.by, By::Rank) => wanted.by = By::Score,
                b"bylex" if fixed.is_none() && matches!(wanted.by, By::Rank) => wanted.by = By::Name,
                b"rev" if fixed.is_none() && !wanted.is_backwards => wanted.is_backwards = true,
                b"limit" => {
                    let (offset, count) = rest.next().zip(rest.next()).ok_or(SYNTAX)?;
                    wanted.limit = Some((whole(offset)?, whole(count)?));
                }
                _ => return Err(SYNTAX.into()),
            }
        }
        // As in Redis: the ranks themselves limit such a range.
        if wanted.limit.is_some() && wanted.by == By::Rank {
            return Err(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
                    .into(),
            );
        }
        if wanted.with_scores && wanted.by == By::Name {
            return Err("ERR syntax error, WITHSCORES not supported in combination with BYLEX".into());
        }
        Ok(wanted)
    }

    /// Reads the bounds of the range. Backwards, the greater one comes first.
    fn ends<'a>(&self, first: &'a [u8], second: &'a [u8]) -> Outcome<Ends<'a>> {
        let backwards = self.is_backwards && self.by != By::Rank;
        let (from, to) = if backwards { (second, first) } else { (first, second) };
        Ends::read(self.by, from, to)
    }

    /// Returns the ranks of the wanted members.
    fn find(&self, ends: &Ends<'_>, ranks: &Ranks) -> Range<usize> {
        let len = ranks.len();
        let mut range = ends.find(ranks);
        if self.by == By::Rank && self.is_backwards {
            // The ranks in the request count from the end.
            range = len - range.end..len - range.start;
        }
        if let Some((offset, count)) = self.limit {
            // As in Redis, a negative offset yields an empty range.
            let Ok(offset) = usize::try_from(offset) else { return 0..0 };
            // A negative count means all members.
            let max = usize::try_from(count).unwrap_or(usize::MAX);
            let left = range.len().saturating_sub(offset).min(max);
            // The offset skips members at the beginning of the answer, which is the end of the
            // range.
            range = if self.is_backwards {
                let end = range.end - offset.min(range.len());
                end - left..end
            } else {
                let start = range.start + offset.min(range.len());
                start..start + left
            };
        }
        range
    }
}

/// The bounds of a range.
enum Ends<'a> {
    Ranks(i64, i64),
    /// Scores, each with `true` if the score itself is excluded.
    Scores((Total<f64>, bool), (Total<f64>, bool)),
    Names(Name<'a>, Name<'a>),
}

enum Name<'a> {
    First,
    Last,
    With(&'a [u8]),
    Without(&'a [u8]),
}

impl<'a> Ends<'a> {
    fn read(by: By, from: &'a [u8], to: &'a [u8]) -> Outcome<Self> {
        let score = |text: &[u8]| {
            let number = text.strip_prefix(b"(");
            // As in Redis, an empty text counts as 0, and spaces may come first.
            let digits = Some(number.unwrap_or(text)).filter(|digits| !digits.is_empty());
            let score = digits
                .map(<[u8]>::trim_ascii_start)
                .map_or(Some(0.0), float)
                .ok_or("ERR min or max is not a float")?;
            Ok::<_, &str>((Total::new(score), number.is_some()))
        };
        let name = |text: &'a [u8]| match text {
            b"-" => Ok(Name::First),
            b"+" => Ok(Name::Last),
            [b'[', name @ ..] => Ok(Name::With(name)),
            [b'(', name @ ..] => Ok(Name::Without(name)),
            _ => Err("ERR min or max not valid string range item"),
        };
        Ok(match by {
            By::Rank => Ends::Ranks(whole(from)?, whole(to)?),
            By::Score => Ends::Scores(score(from)?, score(to)?),
            By::Name => Ends::Names(name(from)?, name(to)?),
        })
    }

    fn find(&self, ranks: &Ranks) -> Range<usize> {
        let (start, end) = match self {
            Ends::Ranks(start, end) => {
                return commands::range(*start, *end, ranks.len()).unwrap_or(0..0);
            }
            Ends::Scores((from, without_first), (to, without_last)) => (
                ranks.count(|(score, _)| score < from || *without_first && score == from),
                ranks.count(|(score, _)| score < to || !without_last && score == to),
            ),
            // As in Redis, such a range is only defined if all scores are equal.
            Ends::Names(from, to) => (
                ranks.count(|(_, member)| match from {
                    Name::First => false,
                    Name::Last => true,
                    Name::With(name) => **member < **name,
                    Name::Without(name) => **member <= **name,
                }),
                ranks.count(|(_, member)| match to {
                    Name::First => false,
                    Name::Last => true,
                    Name::With(name) => **member <= **name,
                    Name::Without(name) => **member < **name,
                }),
            ),
        };
        // The upper bound may be below the lower one.
        start..end.max(start)
    }
}

pub(super) fn range(call: &mut Call<'_>, fixed: Option<(By, bool)>) -> Outcome {
    let (key, first, second) = (call.args[1], call.args[2], call.args[3]);
    let wanted = Wanted::read(fixed, &call.args[4..])?;
    let ends = wanted.ends(first, second)?;
    call.db.keys.sorted(key)?;
    let Some(ranks) = call.db.keys.ranks(key) else {
        call.reply.list(0);
        return Ok(());
    };
    let range = wanted.find(&ends, &ranks);
    let len = range.len();
    if wanted.is_backwards {
        answer(call.reply, len, ranks.rows(range).rev(), wanted.with_scores);
    } else {
        answer(call.reply, len, ranks.rows(range), wanted.with_scores);
    }
    Ok(())
}

pub(super) fn store(call: &mut Call<'_>) -> Outcome {
    let rows = stored_rows(call, call.args)?;
    super::replace(call, call.args[1], rows, "zrangestore")
}

pub(super) fn stored_size(call: &Call<'_>, args: Args<'_>) -> Outcome<usize> {
    Ok(size_of_all(stored_rows(call, args)?.iter().map(|(_, member)| member)))
}

fn stored_rows(call: &Call<'_>, args: Args<'_>) -> Outcome<Vec<Row>> {
    let (from, wanted) = (args[2], Wanted::read(None, &args[5..])?);
    // As in Redis, this option is refused, since the scores are always stored.
    if wanted.with_scores {
        return Err(SYNTAX.into());
    }
    let ends = wanted.ends(args[3], args[4])?;
    call.db.keys.sorted(from)?;
    Ok(call.db.keys.ranks(from).map_or_else(Vec::new, |ranks| {
        let range = wanted.find(&ends, &ranks);
        ranks.rows(range).cloned().collect()
    }))
}

pub(super) fn count(call: &mut Call<'_>, by: By) -> Outcome {
    let (key, ends) = (call.args[1], Ends::read(by, call.args[2], call.args[3])?);
    call.db.keys.sorted(key)?;
    let count = call.db.keys.ranks(key).map_or(0, |ranks| ends.find(&ranks).len());
    call.reply.number(count);
    Ok(())
}

pub(super) fn remove(call: &mut Call<'_>, by: By, event: &'static str) -> Outcome {
    let (key, ends) = (call.args[1], Ends::read(by, call.args[2], call.args[3])?);
    let (mut count, mut bounds, mut found) = (0, None, Vec::new());
    if let Some((scores, ranks)) = call.db.keys.sorted(key)?.zip(call.db.keys.ranks(key)) {
        let range = ends.find(&ranks);
        count = range.len();
        let cost = Trimmed::cost_of_rows(scores, count, ranks.rows(range.clone()));
        let mut rows = ranks.rows(range).cloned();
        if call.trims_in_parts(cost) {
            bounds = rows.next().zip(rows.next_back());
        } else {
            found.extend(rows);
        }
    }
    if let Some((first, last)) = bounds {
        call.db.keys.begin_trim(key, Trimmed::Rows(first..=last, event));
    } else {
        let members: Vec<&[u8]> = found.iter().map(|(_, member)| &**member).collect();
        call.db.keys.remove_scores(key, &members, event)?;
    }
    call.reply.number(count);
    Ok(())
}

/// Removes the first or the last members of a sorted set. Returns them.
fn pop_from(call: &mut Call<'_>, key: &[u8], count: usize, is_last: bool) -> Outcome<Vec<Row>> {
    call.db.keys.sorted(key)?;
    let rows: Vec<Row> = match call.db.keys.ranks(key) {
        None => Vec::new(),
        Some(ranks) if is_last => {
            ranks.rows(ranks.len() - count.min(ranks.len())..ranks.len()).rev().cloned().collect()
        }
        Some(ranks) => ranks.rows(0..count.min(ranks.len())).cloned().collect(),
    };
    let members: Vec<&[u8]> = rows.iter().map(|(_, member)| &**member).collect();
    call.db.keys.remove_scores(key, &members, if is_last { "zpopmax" } else { "zpopmin" })?;
    Ok(rows)
}

pub(super) fn pop(call: &mut Call<'_>, is_last: bool) -> Outcome {
    let count = optional_count(call)?;
    let rows = pop_from(call, call.args[1], count.unwrap_or(1), is_last)?;
    // As in Redis, the answer has pairs only if the client gave a count.
    if count.is_some() {
        answer(call.reply, rows.len(), rows.iter(), true);
    } else {
        call.reply.list(rows.len() * 2);
        for (score, member) in rows {
            call.reply.bulk(&member);
            call.reply.float(score.get());
        }
    }
    Ok(())
}

pub(super) fn pop_or_wait(call: &mut Call<'_>, is_last: bool) -> Outcome {
    let args = call.args;
    let (timeout, keys) = (call.timeout(args[args.len() - 1])?, &args[1..args.len() - 1]);
    for key in keys {
        if call.has_waited() && call.db.keys.sorted(key).is_err() {
            continue;
        }
        if let Some((score, member)) = pop_from(call, key, 1, is_last)?.first() {
            call.reply.list(3);
            call.reply.key(key);
            call.reply.bulk(member);
            call.reply.float(score.get());
            return Ok(());
        }
    }
    call.wait(keys, timeout);
    Ok(())
}

/// Runs `ZMPOP`, or `BZMPOP`, whose first argument is a timeout.
pub(super) fn pop_from_any(call: &mut Call<'_>, at: usize) -> Outcome {
    let timeout = if at == 2 { Some(call.timeout(call.args[1])?) } else { None };
    // As in Redis, a number that is not positive has an error of its own.
    let is_positive = whole(call.args[at]).is_ok_and(|count| count > 0);
    let (keys, rest) =
        numbered_keys(call, at).map_err(|error| if is_positive { SYNTAX.into() } else { error })?;
    let is_last = match rest.first().map(|end| end.to_ascii_lowercase()).as_deref() {
        Some(b"min") => false,
        Some(b"max") => true,
        _ => return Err(SYNTAX.into()),
    };
    let count = count_option(&rest[1..])?;
    for key in keys {
        if call.has_waited() && call.db.keys.sorted(key).is_err() {
            continue;
        }
        let rows = pop_from(call, key, count, is_last)?;
        if !rows.is_empty() {
            call.reply.list(2);
            call.reply.key(key);
            call.reply.list(rows.len());
            for (score, member) in rows {
                call.reply.list(2);
                call.reply.bulk(&member);
                call.reply.float(score.get());
            }
            return Ok(());
        }
    }
    match timeout {
        Some(timeout) => call.wait(keys, timeout),
        None => call.reply.no_list(),
    }
    Ok(())
}

impl Call<'_> {
    /// Reads a timeout in seconds. Returns its end, in milliseconds since the Unix epoch.
    pub(in super::super) fn timeout(&self, seconds: &[u8]) -> Outcome<u64> {
        let seconds = float(seconds).ok_or("ERR timeout is not a float or out of range")?;
        if seconds < 0.0 {
            return Err("ERR timeout is negative".into());
        }
        let millis = seconds * 1_000.0;
        // This bound keeps the sum with the present time in range.
        if millis > 9e15 {
            return Err("ERR timeout is out of range".into());
        }
        // Rounding down could turn a short timeout into 0, which would have no limit.
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is in bounds")]
        let millis = millis.ceil() as u64;
        // As in Redis, 0 means to wait without a limit.
        Ok(if millis == 0 { u64::MAX } else { self.db.keys.now() + millis })
    }

    /// Lets the client wait until one of the keys has members. In a transaction, it gets an empty
    /// answer at once.
    pub(in super::super) fn wait(&mut self, keys: &[&[u8]], deadline: u64) {
        if self.session.is_in_transaction {
            self.reply.no_list();
            return;
        }
        self.session.block(self.db, self.args, keys, deadline);
    }
}
