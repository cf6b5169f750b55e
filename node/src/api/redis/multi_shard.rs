//! Requests for more shards than fit in memory. They are executed one shard after another, and the
//! answers are combined. Other clients may see such a request half done.

use std::collections::BTreeMap;

use super::parser::owned;
use super::reply::Reply;
use crate::db::budget::Lease;
use crate::keyspace::sharding::Sharding;

/// The way in which a request is divided by shards.
#[derive(Clone, Copy)]
pub(crate) enum Split {
    /// These concern all keys. They answer with `OK`, a sum, a list, or the first value.
    Flush,
    CountAll,
    ListAll,
    Any,
    /// The arguments of these are keys. They answer with a sum, or a value for each.
    Count,
    Values,
    /// The arguments are keys with their values.
    Pairs,
}

/// A request that is executed in parts.
pub(super) struct MultiShard {
    request: Vec<Vec<u8>>,
    /// The shards that are left, the present one last, each with the positions of its arguments.
    parts: Vec<(usize, Vec<usize>)>,
    answer: Answer,
    /// The memory of the answers so far.
    pub(super) lease: Lease,
}

/// The answers of the parts so far.
#[derive(Debug)]
enum Answer {
    Ok,
    Sum(usize),
    /// The number of items, and their bytes.
    List(usize, Vec<u8>),
    /// The answer for each key.
    Values(Vec<Vec<u8>>),
    /// The first answer that is not nil.
    Any(Vec<u8>),
}

impl MultiShard {
    /// Divides a request. Returns `None` if a key lacks its value.
    pub(super) fn new(split: Split, sharding: Sharding, args: &[&[u8]]) -> Option<Self> {
        // The width is the number of arguments for each key; 0 if the command concerns all keys.
        let (width, answer) = match split {
            Split::Flush => (0, Answer::Ok),
            Split::CountAll => (0, Answer::Sum(0)),
            Split::ListAll => (0, Answer::List(0, Vec::new())),
            Split::Any => (0, Answer::Any(Vec::new())),
            Split::Count => (1, Answer::Sum(0)),
            Split::Values => (1, Answer::Values(vec![Vec::new(); args.len() - 1])),
            Split::Pairs if args.len() % 2 == 1 => (2, Answer::Ok),
            Split::Pairs => return None,
        };
        let mut parts: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        if width == 0 {
            // These commands take one argument at most. Two are enough for their error.
            parts.extend(sharding.all().map(|shard| (shard, (1..args.len().min(3)).collect())));
        } else {
            (1..args.len())
                .step_by(width)
                .for_each(|at| parts.entry(sharding.of(args[at])).or_default().extend(at..at + width));
        }
        let mut parts = Vec::from_iter(parts);
        // In a fixed order, each such request would close the shards that the next one needs first.
        fastrand::shuffle(&mut parts);
        Some(MultiShard { request: owned(args), parts, answer, lease: Lease::default() })
    }

    /// Returns the shard of the present part; `None` after the last one.
    pub(super) fn shard(&self) -> Option<usize> {
        self.parts.last().map(|(shard, _)| *shard)
    }

    /// Returns the shard and the arguments of the present part.
    pub(super) fn part(&self) -> Option<(usize, Vec<Vec<u8>>)> {
        let (shard, positions) = self.parts.last()?;
        Some((*shard, [&0].into_iter().chain(positions).map(|at| self.request[*at].clone()).collect()))
    }

    /// Takes the answer to the present part, and proceeds to the next one. Returns the number of
    /// bytes that it has used: published messages may follow the answer.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        let positions = self.parts.pop().map_or_default(|(_, positions)| positions);
        _ = self.lease.add(bytes.len());
        let mut rest = bytes;
        let (number, first) = item(&mut rest);
        match &mut self.answer {
            Answer::Ok => {}
            Answer::Sum(sum) => *sum += number.unwrap_or(0),
            Answer::List(count, items) => {
                *count += number.unwrap_or(0);
                (0..number.unwrap_or(0)).for_each(|_| items.extend(item(&mut rest).1));
            }
            Answer::Values(values) => {
                positions.iter().for_each(|at| values[at - 1] = item(&mut rest).1.into())
            }
            Answer::Any(answer) => {
                *answer = first.into();
                self.parts.retain(|_| number.is_none());
            }
        }
        bytes.len() - rest.len()
    }

    pub(super) fn answer(self, reply: &mut Reply) {
        match self.answer {
            Answer::Ok => reply.ok(),
            Answer::Sum(sum) => reply.number(sum),
            Answer::List(count, items) => {
                reply.list(count);
                reply.bytes.extend(items);
            }
            Answer::Values(values) => {
                reply.list(values.len());
                values.into_iter().for_each(|value| reply.bytes.extend(value));
            }
            Answer::Any(answer) => reply.bytes.extend(answer),
        }
    }
}

/// Splits a line off an answer of this node, with the text that belongs to it. Also returns the
/// number in the line.
fn item<'a>(rest: &mut &'a [u8]) -> (Option<usize>, &'a [u8]) {
    let end = rest.iter().position(|byte| *byte == b'\r').unwrap_or(0);
    let number = rest.get(1..end).and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
    let text = number.filter(|_| rest[0] == b'$').map_or(0, |len| len + 2);
    (number, rest.split_off(..end + 2 + text).unwrap_or_default())
}
