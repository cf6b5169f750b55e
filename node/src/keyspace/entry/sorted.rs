//! The members of a sorted set, with their ranks beside them.
//!
//! Local writes and the deltas of other nodes update the ranks member by member. Any other change, such
//! as the join of a state, invalidates them. After a merge in slices they are rebuilt in steps; otherwise
//! the next reader sorts the members again.

use std::ops::Bound;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rejoin::kernel::{Applying, DotMap, EditContext, Editable, Newtype, Settling};
use rejoin::observe::{Comparison, Diff, Observe};
use rejoin::{DotStore, Edit, Total};

use super::{Blob, Field, set_score};
use crate::keyspace::ranks::{MAX_UNRANKED, Ranks, Row};

type Scores = DotMap<Blob, Field>;

#[derive(Debug, Default)]
pub(crate) struct Sorted {
    scores: Scores,
    ranks: Mutex<Ranks>,
}

impl Sorted {
    pub(crate) fn ranks(&self) -> MutexGuard<'_, Ranks> {
        let mut ranks = self.kept();
        if !ranks.is_complete() {
            *ranks = self.rows_after(None).collect();
        }
        ranks
    }

    /// Returns true if the next reader may have to sort more than `max` rows.
    pub(crate) fn needs_ranks(&self, max: usize) -> bool {
        let ranks = self.kept();
        ranks.is_rebuilding() || !ranks.is_complete() && self.scores.len() > max
    }

    /// Ranks the next members of a set that [needs it](Self::needs_ranks). Returns true if they were the last.
    pub(crate) fn rank_some(&self, count: usize) -> bool {
        self.kept().rebuild_some(count, |last| self.rows_after(last))
    }

    /// Builds the ranks if there are many members, so that no reader has to wait for that.
    pub(crate) fn prepare_ranks(&self) {
        if self.scores.len() > MAX_UNRANKED {
            drop(self.ranks());
        }
    }

    /// Calls `write` with the score of the member that it may change, and it returns the new one. Returns both.
    pub(crate) fn edit(
        sorted: &mut Edit<'_, Sorted>,
        member: &Blob,
        write: impl FnOnce(&mut Edit<'_, Scores>, Option<f64>) -> Option<f64>,
    ) -> [Option<f64>; 2] {
        let (mut ranks, len) = (std::mem::take(&mut *sorted.kept()), sorted.scores.len());
        let old = sorted.score(member);
        let new = write(&mut sorted.inner(), old);
        debug_assert_eq!(new, sorted.score(member));
        ranks.update(member, old, new);
        sorted.keep(ranks, len);
        [old, new]
    }

    /// Removes a member. Returns true if it was in the set.
    pub(crate) fn remove(sorted: &mut Edit<'_, Sorted>, member: &Blob) -> bool {
        let [old, _] = Sorted::edit(sorted, member, |scores, old| {
            let len = old.map(|_| scores.len())?;
            scores.remove(member);
            // A removal over a token spares later writes.
            if scores.len() < len { None } else { scores.get(member).map(Field::score) }
        });
        old.is_some()
    }

    /// Adds different members to a set. They are written in their order, and ranked all at once.
    pub(crate) fn fill(sorted: &mut Edit<'_, Sorted>, mut rows: Vec<Row>) {
        rows.sort_by(|(_, a), (_, b)| a.cmp(b));
        let was_empty = sorted.scores.is_empty();
        let scores = &mut sorted.inner();
        for (score, member) in &mut rows {
            *score = Total::new(set_score(scores, member, score.get()));
        }
        if was_empty && rows.len() > MAX_UNRANKED && rows.len() == sorted.scores.len() {
            *sorted.kept() = rows.into_iter().collect();
        }
        sorted.prepare_ranks();
    }

    /// Frees the ranks of a set whose members are all being removed.
    pub(crate) fn drop_ranks(&self) {
        let mut ranks = self.kept();
        // A request may be waiting for the end of a rebuild.
        if ranks.is_complete() {
            ranks.invalidate();
        }
    }

    pub(super) fn rows_after(&self, last: Option<&Blob>) -> impl Iterator<Item = Row> + use<'_> {
        let scores =
            self.scores.range::<Blob>((last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        scores.map(|(member, score)| (Total::new(score.score()), member.clone()))
    }

    fn score(&self, member: &Blob) -> Option<f64> {
        self.scores.get(member).map(Field::score)
    }

    fn kept(&self) -> MutexGuard<'_, Ranks> {
        self.ranks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Puts the ranks back after a change, before which the set had `len` members.
    fn keep(&self, ranks: Ranks, len: usize) {
        *self.kept() = ranks;
        if len <= MAX_UNRANKED {
            self.prepare_ranks();
        }
    }
}

impl Clone for Sorted {
    fn clone(&self) -> Self {
        Sorted { scores: self.scores.clone(), ranks: Mutex::default() }
    }
}

impl Newtype for Sorted {
    type Inner = Scores;

    fn inner(&self) -> &Scores {
        &self.scores
    }

    fn inner_mut(&mut self) -> &mut Scores {
        self.ranks.get_mut().unwrap_or_else(PoisonError::into_inner).invalidate();
        &mut self.scores
    }

    fn into_inner(self) -> Scores {
        self.scores
    }

    fn apply_facts(&mut self, change: <Scores as Editable>::Change, applying: &mut Applying<'_>) {
        let (mut ranks, len) = (std::mem::take(&mut *self.kept()), self.scores.len());
        let members = change.iter().filter(|(member, _)| ranks.covers(member));
        let old: Vec<_> = members.map(|(member, _)| (member.clone(), self.score(member))).collect();
        self.scores.apply(change, applying);
        old.iter().for_each(|(member, old)| ranks.update(member, *old, self.score(member)));
        self.keep(ranks, len);
    }

    fn inner_keeping_caches(&mut self) -> &mut Scores {
        &mut self.scores
    }

    // These two change no score, so the ranks stay.
    fn settle_parts(&mut self, settling: &Settling) {
        self.scores.settle(settling);
    }

    fn tidy_facts(&mut self, change: &mut <Scores as Editable>::Change, cx: &EditContext<'_>) {
        self.scores.tidy(change, cx);
    }
}

impl Observe for Sorted {
    type Diff = Diff<Scores>;

    fn diff(sorted: Comparison<'_, Self>) -> Self::Diff {
        Scores::diff(sorted.inner())
    }
}
