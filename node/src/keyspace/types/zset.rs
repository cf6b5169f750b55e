//! Sorted sets: members with a score each.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | sets the score of `a` | sets it, too | the later one, by clock |
//! | adds 1 to it | adds 2 to it | 3 more |
//! | sets it | removes `a`, or deletes the key | `a` |

use std::sync::MutexGuard;

use rejoin::Edit;
use rejoin::kernel::DotMap;

use super::parts;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Field, Part, Sorted, add, set_score};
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

/// Sets a score if a condition allows it. Returns the scores before and after.
fn put(sorted: &mut Edit<'_, Sorted>, member: &[u8], score: f64, condition: Condition) -> [Option<f64>; 2] {
    Sorted::edit(sorted, &member.into(), |scores, old| {
        // An equal score is written as well. Otherwise a concurrent removal on another node would remove
        // the member.
        if condition.allows(old, score) { Some(set_score(scores, member, score)) } else { old }
    })
}

impl Keyspace {
    /// Returns the ranks of a sorted set.
    pub(crate) fn ranks(&self, key: &[u8]) -> Option<MutexGuard<'_, Ranks>> {
        self.get(key)?.view().ranked().map(Sorted::ranks)
    }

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
        let is_unchanged = |all: &DotMap<Blob, Field>, &(score, member): &(f64, &[u8])| {
            let old = all.get(member).map(Field::score);
            old == Some(score) || !condition.allows(old, score)
        };
        // Without the key, a write would clear an expired value, create nothing, and be rolled back.
        let has_no_effect = self.sorted(key)?.map_or(condition.only_old, |old| {
            self.is_sequential && pairs.iter().all(|pair| is_unchanged(old, pair))
        });
        if has_no_effect {
            return Ok((0, 0));
        }
        let (mut new, mut changed) = (0, 0);
        for pairs in parts(key, pairs) {
            self.change_members(key, |more| {
                more.sorted.edit(|sorted| {
                    for &(score, member) in pairs {
                        let [before, after] = put(sorted, member, score, condition);
                        let count = if before.is_none() { &mut new } else { &mut changed };
                        *count += usize::from(before != after);
                    }
                });
                new + changed
            });
        }
        if new > 0 {
            self.signal_ready(key);
        }
        if new + changed > 0 {
            self.notify(b'z', "zadd", key);
        }
        Ok((new, changed))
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
        // Integers are added by a counter, which is faster than decimal numbers.
        let (whole, part) = if by.fract() == 0.0 && by.abs() < 1e15 { (by as i64, 0.0) } else { (0, by) };
        // The stored sum is exact, while `new` may be rounded.
        let [_, score] = self.update_sorted(key, |sorted| {
            let name = Blob::from(member);
            Sorted::edit(sorted, &name, |scores, _| {
                // Infinity cannot be added as an event of its own, so it replaces the score.
                if by.is_finite() && (by != 0.0 || old.is_none()) {
                    scores.entry(name.clone()).added.edit(|added| add(added, whole, Part::new(part)));
                } else if old != Some(new) {
                    set_score(scores, member, new);
                }
                scores.get(&name).map(Field::score)
            })
        });
        self.note_increment(key, Some(member));
        if old.is_none() {
            self.signal_ready(key);
        }
        if score != old {
            self.notify(b'z', "zincr", key);
        }
        Ok(score)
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
        let count = self.change_members(key, |more| {
            more.sorted.edit(|sorted| {
                members.iter().filter(|member| Sorted::remove(sorted, &Blob::from(**member))).count()
            })
        });
        if count > 0 {
            self.notify_removal(b'z', event, key);
        }
        Ok(count)
    }

    /// Replaces a value of any type by a sorted set, from rows in any order. Without any, the key is deleted.
    pub(crate) fn store_sorted(&mut self, key: &[u8], rows: Vec<Row>, event: &'static str) {
        if rows.is_empty() {
            return self.store_nothing(key);
        }
        self.store(key, move |keys, key, seen| {
            // Two transactions are faster than one that replaces the members, but make the key look new.
            let (was_there, notifications) = (seen.is_none() && keys.remove(key), keys.events.pending.len());
            keys.replace_seen(key, seen, |entry| {
                entry.more.edit(|more| more.sorted.edit(|sorted| Sorted::fill(sorted, rows)));
            });
            if was_there {
                keys.events.pending.truncate(notifications);
            }
            keys.signal_ready(key);
            keys.notify(b'z', event, key);
        });
    }

    fn update_sorted<R>(&mut self, key: &[u8], write: impl FnOnce(&mut Edit<'_, Sorted>) -> R) -> R {
        self.update_members(key, |more| more.sorted.edit(write))
    }
}
