//! Unions, intersections and differences of sorted sets. Plain sets take part with a score of 1 for
//! each member.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::kernel::DotMap;
use rejoin::{OrSet, Total};

use super::{answer, replace};
use crate::api::redis::commands::sets::{Combined, READ_COST};
use crate::api::redis::commands::{Args, Call, Outcome, SYNTAX, limit_option, whole};
use crate::api::redis::lua::STOPPED;
use crate::error::Error;
use crate::keyspace::entry::decimal::score;
use crate::keyspace::entry::{Blob, Field, View};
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

fn is_source(view: View<'_>) -> bool {
    view.sorted().is_some() || view.set().is_some()
}

/// The value of a key, with its weight. A missing key has neither kind of set.
#[derive(Default)]
struct Source<'a> {
    sorted: Option<&'a DotMap<Blob, Field>>,
    set: Option<&'a OrSet<Blob>>,
    weight: f64,
}

impl<'a> Source<'a> {
    fn of(call: &'a Call<'_>, key: &[u8], weight: f64) -> Outcome<Self> {
        let Some(view) = call.view(key) else { return Ok(Source::default()) };
        Ok(match view.sorted() {
            None => Source { sorted: None, set: Some(view.set().ok_or(Error::WrongType)?), weight },
            sorted => Source { sorted, set: None, weight },
        })
    }

    fn len(&self) -> usize {
        self.sorted.map_or(0, DotMap::len) + self.set.map_or(0, OrSet::len)
    }

    fn iter(&self) -> impl Iterator<Item = (&'a Blob, f64)> {
        let sorted = self.sorted.into_iter().flatten().map(|(member, score)| (member, score.score()));
        let all = sorted.chain(self.set.into_iter().flatten().map(|member| (member, 1.0)));
        all.map(|(member, score)| (member, self.weighted(score)))
    }

    fn members(&self) -> impl Iterator<Item = &'a Blob> {
        self.sorted.into_iter().flatten().map(|(member, _)| member).chain(self.set.into_iter().flatten())
    }

    fn contains(&self, member: &Blob) -> bool {
        self.sorted.is_some_and(|sorted| sorted.get(member).is_some())
            || self.set.is_some_and(|set| set.contains(member))
    }

    /// Returns a weighted score. As in Redis, infinity times 0 is left to the aggregate here.
    fn score(&self, member: &Blob) -> Option<f64> {
        let score = self.sorted.and_then(|sorted| sorted.get(member)).map(Field::score);
        score.or_else(|| self.set?.contains(member).then_some(1.0)).map(|score| score * self.weight)
    }

    fn weighted(&self, score: f64) -> f64 {
        // As in Redis, infinity times 0 is 0.
        Some(score * self.weight).filter(|score| !score.is_nan()).unwrap_or_default()
    }
}

/// Combines the sets of some keys. Returns the members in their order, and whether the scores are wanted.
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
                    *weight = score(rest.next().ok_or(SYNTAX)?).ok_or("ERR weight value is not a float")?;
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
    let _lease = call.unpack_all(keys, is_source)?;
    let sets = keys.iter().zip(weights).map(|(key, weight)| Source::of(call, key, weight));
    let mut sets: Vec<Source<'_>> = sets.collect::<Outcome<_>>()?;
    if how != Combined::Difference {
        // A sum of floats depends on its order, and Redis begins with the smallest set.
        sets.sort_by_key(Source::len);
    }
    let row = |(member, score): (&Blob, f64)| (Total::new(score), member.clone());
    // A request can name a large set many times.
    let in_time = |_: &(&Blob, f64)| !call.is_late();
    let rows: Vec<Row> = match how {
        Combined::Union => {
            let mut all = BTreeMap::new();
            for (member, score) in sets.iter().take_while(|_| !call.is_late()).flat_map(Source::iter) {
                all.entry(member).and_modify(|sum| *sum = aggregate.of(*sum, score)).or_insert(score);
            }
            all.into_iter().map(row).collect()
        }
        Combined::Intersection => {
            let common = sets[0].iter().take_while(in_time).filter_map(|(member, first)| {
                let add = |sum, set: &Source<'_>| Some(aggregate.of(sum, set.score(member)?));
                Some((member, sets[1..].iter().try_fold(first, add)?))
            });
            common.map(row).collect()
        }
        Combined::Difference => {
            // A lookup in each of many small sets would take longer than reading them.
            let (small, large): (Vec<_>, Vec<_>) =
                sets[1..].iter().partition(|set| set.len() * READ_COST < sets[0].len());
            let mut gone = BTreeSet::new();
            gone.extend(
                small.into_iter().flat_map(Source::iter).take_while(in_time).map(|(member, _)| member),
            );
            let is_left = |(member, _): &(&Blob, f64)| {
                !gone.contains(member) && large.iter().all(|set| !set.contains(member))
            };
            sets[0].iter().take_while(in_time).filter(is_left).map(row).collect()
        }
    };
    if call.is_late() {
        return Err(STOPPED.into());
    }
    Ok((rows, with_scores))
}

pub(super) fn read(call: &mut Call<'_>, how: Combined) -> Outcome {
    let (mut rows, with_scores) = combine(call, 1, how)?;
    rows.sort_unstable();
    answer(call.reply, rows.len(), rows.iter(), with_scores);
    Ok(())
}

pub(super) fn store(call: &mut Call<'_>, how: Combined, event: &'static str) -> Outcome {
    let (rows, _) = combine(call, 2, how)?;
    replace(call, call.args[1], rows, event)
}

pub(super) fn count(call: &mut Call<'_>) -> Outcome {
    let (keys, options) = keys(call, 1)?;
    let (max, _lease) = (limit_option(options)?, call.unpack_all(keys, is_source)?);
    // A request can name a large set many times.
    let sets = BTreeSet::from_iter(keys).into_iter().map(|key| Source::of(call, key, 1.0));
    let mut sets: Vec<Source<'_>> = sets.collect::<Outcome<_>>()?;
    // The smallest set bounds the number of lookups.
    sets.sort_by_key(Source::len);
    let is_common = |member: &&Blob| sets[1..].iter().all(|set| set.contains(member));
    let count = sets[0].members().filter(is_common).take(max).count();
    call.reply.number(count);
    Ok(())
}
