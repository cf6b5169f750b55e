//! Sorted sets: members with a score each.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | sets the score of `a` | sets it, too | the later one, by clock |
//! | adds 1 to it | adds 2 to it | 3 more |
//! | sets it | removes `a`, or deletes the key | `a` |
//!
//! The ranks of a set are cached. An operation takes them out, updates them, and puts them back.

use rejoin::Total;

use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::decimal::text_of;
use crate::keyspace::entry::{Field, add, set_field};
use crate::keyspace::ranks::{Ranks, Row};

/// The conditions for a new score. By default there are none.
#[allow(clippy::struct_excessive_bools, reason = "each is an option of ZADD")]
#[derive(Clone, Copy, Default)]
pub(crate) struct Condition {
    pub(crate) only_new: bool,
    pub(crate) only_old: bool,
    pub(crate) only_greater: bool,
    pub(crate) only_less: bool,
}

impl Condition {
    fn allows(self, old: Option<f64>, new: f64) -> bool {
        match old {
            None => !self.only_old,
            Some(old) => {
                !self.only_new && (!self.only_greater || new > old) && (!self.only_less || new < old)
            }
        }
    }
}

/// Replaces the score of a member in the cached ranks, if there are any.
fn rerank(ranks: &mut Option<Ranks>, member: &[u8], old: Option<f64>, new: Option<f64>) {
    if let Some(ranks) = ranks {
        old.into_iter().for_each(|old| ranks.remove(&(Total::new(old), member.into())));
        new.into_iter().for_each(|new| ranks.insert((Total::new(new), member.into())));
    }
}

impl Keyspace {
    pub(crate) fn score(&self, key: &[u8], member: &[u8]) -> Result<Option<f64>, Error> {
        Ok(self.sorted(key)?.and_then(|members| members.get(member)).map(Field::score))
    }

    /// Sets scores. Returns the number of new members, and of others that have another score now.
    pub(crate) fn set_scores(
        &mut self,
        key: &[u8],
        pairs: &[(f64, &[u8])],
        condition: Condition,
    ) -> Result<(usize, usize), Error> {
        self.sorted(key)?;
        let (new, changed) = self.write_scores(key, pairs, condition);
        if new + changed > 0 {
            self.notify(b'z', "zadd", key);
        }
        Ok((new, changed))
    }

    fn write_scores(&mut self, key: &[u8], pairs: &[(f64, &[u8])], condition: Condition) -> (usize, usize) {
        let (mut ranks, mut new, mut changed) = (self.ranks.remove(key), 0, 0);
        self.update_members(key, |more| {
            for &(score, member) in pairs {
                let old = more.sorted.get(member).map(Field::score);
                if condition.allows(old, score) {
                    // An equal score is written as well. Otherwise a concurrent removal on another
                    // node would remove the member.
                    set_field(&mut more.sorted, member, text_of(score).into_bytes());
                    new += usize::from(old.is_none());
                    changed += usize::from(old.is_some_and(|old| Total::new(old) != Total::new(score)));
                    rerank(&mut ranks, member, old, Some(score));
                }
            }
        });
        self.keep_ranks(key, ranks);
        if new > 0 {
            self.signal_ready(key);
        }
        (new, changed)
    }

    /// Adds to a score. Returns the sum; `None` if the condition forbids it.
    pub(crate) fn increment_score(
        &mut self,
        key: &[u8],
        member: &[u8],
        by: f64,
        condition: Condition,
    ) -> Result<Option<f64>, Error> {
        let old = self.score(key, member)?;
        let new = old.unwrap_or_default() + by;
        if new.is_nan() {
            return Err(Error::ScoreNotNumber);
        }
        if !condition.allows(old, new) {
            return Ok(None);
        }
        let mut ranks = self.ranks.remove(key);
        let score = self.update_members(key, |more| {
            // Infinity cannot be added as an event of its own, so it replaces the score. Adding 0
            // creates no event.
            if by.is_finite() && by != 0.0 {
                more.sorted.entry(member.into()).added.edit(|added| add(added, 0, by));
            } else if old != Some(new) {
                set_field(&mut more.sorted, member, text_of(new).into_bytes());
            }
            // The stored sum is exact, while `new` may be rounded.
            more.sorted.get(member).map_or(new, Field::score)
        });
        rerank(&mut ranks, member, old, Some(score));
        self.keep_ranks(key, ranks);
        if old.is_none() {
            self.signal_ready(key);
        }
        self.notify(b'z', "zincr", key);
        Ok(Some(score))
    }

    /// Removes members. Returns the number of those that were in the set.
    pub(crate) fn remove_scores(
        &mut self,
        key: &[u8],
        members: &[&[u8]],
        event: &'static str,
    ) -> Result<usize, Error> {
        if self.sorted(key)?.is_none() || members.is_empty() {
            return Ok(0);
        }
        let (mut ranks, mut count) = (self.ranks.remove(key), 0);
        self.update_members(key, |more| {
            for member in members {
                let old = more.sorted.get(*member).map(Field::score);
                count += usize::from(old.is_some() && more.sorted.remove(*member));
                rerank(&mut ranks, member, old, None);
            }
        });
        self.keep_ranks(key, ranks);
        if count > 0 {
            self.notify_removal(b'z', event, key);
        }
        Ok(count)
    }

    /// Replaces a value of any type by a sorted set. There are no empty ones, so the key may be deleted.
    pub(crate) fn store_sorted(&mut self, key: &[u8], rows: &[Row], event: &'static str) {
        if rows.is_empty() {
            self.delete(key);
            return;
        }
        self.remove(key);
        let pairs: Vec<(f64, &[u8])> = rows.iter().map(|(score, member)| (score.get(), &**member)).collect();
        self.write_scores(key, &pairs, Condition::default());
        self.notify(b'z', event, key);
    }

    /// Puts ranks back into the cache. A set without members does not exist, and has none.
    fn keep_ranks(&mut self, key: &[u8], ranks: Option<Ranks>) {
        if let Some(ranks) = ranks.filter(|ranks| ranks.len() > 0) {
            self.ranks.insert(key.into(), ranks);
        }
    }
}
