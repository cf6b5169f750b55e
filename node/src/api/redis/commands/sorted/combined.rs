//! Unions, intersections and differences of sorted sets. Plain sets take part with a score of 1 for
//! each member.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::Total;

use super::answer;
use super::ranges::replace;
use crate::api::redis::commands::sets::Combined;
use crate::api::redis::commands::{Args, Call, Outcome, SYNTAX, limit_option, whole};
use crate::error::Error;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::float;
use crate::keyspace::ranks::Row;

#[derive(Clone, Copy, Default)]
enum Aggregate {
    #[default]
    Sum,
    Min,
    Max,
}

impl Aggregate {
    fn of(self, a: f64, b: f64) -> f64 {
        match self {
            // As in Redis, the sum of both infinities is 0.
            Aggregate::Sum => Some(a + b).filter(|sum| !sum.is_nan()).unwrap_or_default(),
            Aggregate::Min => a.min(b),
            Aggregate::Max => a.max(b),
        }
    }
}

/// Reads the number of keys at `at`, and the keys. Returns them, and the options after them.
fn keys<'a>(call: &Call<'a>, at: usize) -> Outcome<(Args<'a>, Args<'a>)> {
    let count = whole(call.args[at])?;
    if count < 1 {
        return Err(format!("ERR at least 1 input key is needed for '{}' command", call.word(0)).into());
    }
    let rest = &call.args[at + 1..];
    let count = usize::try_from(count).ok().filter(|count| *count <= rest.len()).ok_or(SYNTAX)?;
    Ok(rest.split_at(count))
}

type Members = BTreeMap<Blob, f64>;

fn members(call: &Call<'_>, key: &[u8], weight: f64) -> Outcome<Members> {
    let Some(view) = call.view(key) else { return Ok(Members::new()) };
    // As in Redis, infinity times 0 is 0.
    let weighted = |score: f64| Some(score * weight).filter(|score| !score.is_nan()).unwrap_or_default();
    if let Some(members) = view.sorted() {
        return Ok(members.iter().map(|(member, score)| (member.clone(), weighted(score.score()))).collect());
    }
    let set = view.set().ok_or(Error::WrongType)?;
    Ok(set.iter().map(|member| (member.clone(), weighted(1.0))).collect())
}

/// Combines the sets of some keys. Returns the members by score, and whether the scores are wanted.
fn combine(call: &Call<'_>, at: usize, how: Combined) -> Outcome<(Vec<Row>, bool)> {
    let (keys, options) = keys(call, at)?;
    let (mut weights, mut aggregate, mut with_scores) = (vec![1.0; keys.len()], Aggregate::Sum, false);
    let mut rest = options.iter();
    while let Some(option) = rest.next() {
        match option.to_ascii_lowercase().as_slice() {
            // A difference keeps the scores of the first set, so it has neither weights nor an
            // aggregate.
            b"weights" if how != Combined::Difference => {
                for weight in &mut weights {
                    *weight = float(rest.next().ok_or(SYNTAX)?).ok_or("ERR weight value is not a float")?;
                }
            }
            b"aggregate" if how != Combined::Difference => {
                aggregate = match rest.next().map(|how| how.to_ascii_lowercase()).as_deref() {
                    Some(b"sum") => Aggregate::Sum,
                    Some(b"min") => Aggregate::Min,
                    Some(b"max") => Aggregate::Max,
                    _ => return Err(SYNTAX.into()),
                };
            }
            // If the result is stored, the scores always are.
            b"withscores" if at == 1 => with_scores = true,
            _ => return Err(SYNTAX.into()),
        }
    }
    let mut sets = keys.iter().zip(&weights).map(|(key, weight)| members(call, key, *weight));
    let mut all = sets.next().transpose()?.unwrap_or_default();
    for set in sets {
        let set = set?;
        match how {
            Combined::Union => {
                for (member, score) in set {
                    all.entry(member).and_modify(|sum| *sum = aggregate.of(*sum, score)).or_insert(score);
                }
            }
            Combined::Intersection => all.retain(|member, sum| {
                let score = set.get(member);
                score.into_iter().for_each(|score| *sum = aggregate.of(*sum, *score));
                score.is_some()
            }),
            Combined::Difference => all.retain(|member, _| !set.contains_key(member)),
        }
    }
    let mut rows: Vec<Row> = all.into_iter().map(|(member, score)| (Total::new(score), member)).collect();
    rows.sort_unstable();
    Ok((rows, with_scores))
}

pub(super) fn read(call: &mut Call<'_>, how: Combined) -> Outcome {
    let (rows, with_scores) = combine(call, 1, how)?;
    answer(call.reply, rows.len(), rows.iter(), with_scores);
    Ok(())
}

pub(super) fn store(call: &mut Call<'_>, how: Combined, event: &'static str) -> Outcome {
    let (rows, _) = combine(call, 2, how)?;
    replace(call, call.args[1], &rows, event)?;
    call.reply.number(rows.len());
    Ok(())
}

pub(super) fn count(call: &mut Call<'_>) -> Outcome {
    let (keys, options) = keys(call, 1)?;
    let max = limit_option(options)?;
    // Only two sets are copied at a time, since a request can name a large one many times.
    let mut common = members(call, keys[0], 1.0)?;
    for key in keys[1..].iter().collect::<BTreeSet<_>>() {
        let set = members(call, key, 1.0)?;
        common.retain(|member, _| set.contains_key(member));
    }
    call.reply.number(common.len().min(max));
    Ok(())
}
