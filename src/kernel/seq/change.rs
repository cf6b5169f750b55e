//! The changes of a sequence: runs of elements, and deletions. "hey" typed in a row is one run,
//! whatever its length.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use smallvec::SmallVec;

use super::content::Content;
use super::{Deletion, Direction, Values};
use crate::causality::{Dot, Tag, Version};
use crate::kernel::change::{Change, Step};

/// Elements with consecutive dots, each the right child of the one before. Any part of a run is a
/// run, too.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Run<V> {
    pub(crate) first: Dot,
    pub(crate) len: u64,
    /// The parent of the first element; `None` at the top of the tree.
    pub(crate) parent: Option<Dot>,
    /// True if the first element is a left child.
    pub(crate) is_left: bool,
    /// True if the first element is closer to its parent than all siblings without this flag. An
    /// undo puts elements back in this way, next to their tombstones.
    #[cfg_attr(feature = "serde", serde(default))]
    pub(crate) is_adjacent: bool,
    /// `None` if the elements were deleted.
    pub(crate) values: Option<V>,
}

/// The maximum number of elements in a run. A state can have more, because a few bytes can encode
/// as many deleted ones as that.
pub(crate) const MAX_ELEMENTS: u64 = u32::MAX as u64;

impl<V: Values> Run<V> {
    /// Returns the dot of an element.
    pub(crate) fn dot(&self, at: u64) -> Dot {
        self.first.plus(at)
    }

    pub(crate) fn last(&self) -> Dot {
        self.dot(self.len - 1)
    }

    /// Returns the same run without its values.
    pub(super) fn place(&self) -> Run<()> {
        let Run { first, len, parent, is_left, is_adjacent, .. } = *self;
        Run { first, len, parent, is_left, is_adjacent, values: self.values.as_ref().map(|_| ()) }
    }

    /// Removes and returns the elements from `at` on, which must not be 0.
    pub(crate) fn split_off(&mut self, at: u64) -> Self {
        let values = self.values.as_mut().map(|values| values.split_off(whole(at)));
        let rest = Run {
            first: self.dot(at),
            len: self.len - at,
            parent: Some(self.dot(at - 1)),
            is_left: false,
            is_adjacent: false,
            values,
        };
        self.len = at;
        rest
    }

    /// Returns true if `next` continues this run.
    pub(crate) fn can_append(&self, next: &Self) -> bool {
        next.parent == Some(self.last())
            && !next.is_left
            && !next.is_adjacent
            && next.first.replica() == self.first.replica()
            && next.first.counter() == self.first.counter() + self.len
            // The elements of a run are all deleted, or none is.
            && self.values.is_some() == next.values.is_some()
            && self.len.checked_add(next.len).is_some_and(|len| len <= MAX_ELEMENTS)
    }

    /// Adds a run that continues this one.
    pub(crate) fn append(&mut self, next: Self) {
        debug_assert!(self.can_append(&next));
        self.len += next.len;
        if let (Some(values), Some(more)) = (&mut self.values, next.values) {
            values.append(more);
        }
    }

    /// Splits the run by `version`, and passes on the parts in order, each with true if `version`
    /// has its events.
    pub(crate) fn split_by(self, version: &Version, mut take: impl FnMut(Self, bool)) {
        let (first, last) = (self.first.counter(), self.last().counter());
        // Nearly always the run stays whole.
        let has_all = version.has_run(self.first.replica(), first, last);
        if has_all || version.is_empty() {
            return take(self, has_all);
        }
        let parts = version.parts(self.first.replica(), first, last);
        let parts: SmallVec<(u64, bool), 1> = parts.map(|(from, _, is_in)| (from, is_in)).collect();
        self.split_into(&parts, &mut take);
    }

    /// Splits into the given parts, in the middle first, because splitting moves or counts all
    /// values of a run.
    fn split_into(mut self, parts: &[(u64, bool)], take: &mut impl FnMut(Self, bool)) {
        if let [(_, is_in)] = parts {
            return take(self, *is_in);
        }
        // Both halves are split on their own. Cutting off one part after the other would move the
        // rest each time.
        let (left, right) = parts.split_at(parts.len() / 2);
        let rest = self.split_off(right[0].0 - self.first.counter());
        self.split_into(left, take);
        rest.split_into(right, take);
    }
}

/// Distributes values among the runs that are not deleted and have none yet.
pub(crate) fn give_values<V: Values>(runs: &mut [Run<V>], values: V) {
    // The usual case moves all values at once.
    if let [run] = runs {
        run.values = run.values.take().map(|_| values);
        return;
    }
    let lens: Vec<usize> = runs.iter().filter(|run| run.values.is_some()).map(|run| whole(run.len)).collect();
    let without = runs.iter_mut().filter_map(|run| run.values.as_mut());
    without.zip(values.into_parts(lens.into_iter())).for_each(|(values, part)| *values = part);
}

/// Returns a number of elements that are in memory.
pub(super) fn whole(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// The changes of a sequence: runs and deletions, each sorted by dot.
#[derive(Clone, Debug, Default)]
pub struct SeqChange<V> {
    pub(crate) runs: Vec<Run<V>>,
    pub(crate) deletions: Vec<Deletion>,
    /// The elements that the running transaction has deleted; `None` outside of transactions.
    lost: Option<Box<Lost<V>>>,
}

/// Deleted elements, to restore them if the transaction fails.
#[derive(Clone, Default)]
pub(super) struct Lost<V> {
    /// The first elements and the lengths of runs.
    pub(super) runs: SmallVec<(Tag, u64), 1>,
    pub(super) values: V,
    /// For an undo log: the first element of each stretch, and the one before it if that was visible
    /// and easy to find.
    pub(super) lefts: SmallVec<(Tag, Option<Tag>), 1>,
    /// Only in an inverse: the elements within its runs that may have another left neighbour than the
    /// event before them, in order. Words that were typed all over a text are one run.
    pub(super) cuts: Vec<(Dot, Option<Dot>)>,
    /// The tree with the places of all earlier elements, if the transaction has packed these.
    pub(super) emptied: Option<Box<Content<V>>>,
}

impl<V> fmt::Debug for Lost<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lost").field("runs", &self.runs).finish_non_exhaustive()
    }
}

impl<V: PartialEq> PartialEq for SeqChange<V> {
    fn eq(&self, other: &Self) -> bool {
        self.runs == other.runs && self.deletions == other.deletions
    }
}

impl<V: Eq> Eq for SeqChange<V> {}

impl<V: Values> SeqChange<V> {
    /// Creates the change that adds some runs, in any order.
    pub(crate) fn of_runs(mut runs: Vec<Run<V>>) -> Self {
        runs.sort_unstable_by_key(|run| run.first);
        if runs.array_windows().all(|[a, b]| a.last() < b.first && !a.can_append(b)) {
            return SeqChange::of_parts(runs, Vec::new());
        }
        let mut change = SeqChange::default();
        runs.into_iter().for_each(|run| change.push(run));
        change
    }

    /// Creates a change from parts that were read and checked.
    pub(crate) fn of_parts(runs: Vec<Run<V>>, deletions: Vec<Deletion>) -> Self {
        SeqChange { runs, deletions, lost: None }
    }

    /// Returns the elements that the running transaction has deleted, to add more.
    pub(super) fn lost(&mut self) -> &mut Lost<V> {
        self.lost.get_or_insert_default()
    }

    /// Removes and returns the elements that the transaction has deleted.
    pub(super) fn take_lost(&mut self) -> Lost<V> {
        self.lost.take().map_or_default(|lost| *lost)
    }

    fn cuts(&self) -> &[(Dot, Option<Dot>)] {
        self.lost.as_ref().map_or(&[], |lost| &lost.cuts)
    }

    /// Returns the runs, in an inverse cut so that each has one left neighbour.
    pub(crate) fn cut_runs(&self) -> Cow<'_, [Run<V>]> {
        if self.cuts().is_empty() {
            return Cow::Borrowed(&self.runs);
        }
        let (mut cuts, mut runs) = (self.cuts().iter().peekable(), Vec::new());
        for run in &self.runs {
            let (start, mut rest) = (runs.len(), Run { values: None, ..*run });
            while let Some(&(first, parent)) = cuts.next_if(|(first, _)| *first <= run.last()) {
                if first > rest.first && parent.and_then(Dot::next) != Some(first) {
                    let next = Run { parent, ..rest.split_off(first.counter() - rest.first.counter()) };
                    runs.push(core::mem::replace(&mut rest, next));
                }
            }
            runs.push(rest);
            runs[start..].iter_mut().for_each(|part| part.values = Some(V::default()));
            give_values(&mut runs[start..], run.values.clone().unwrap_or_default());
        }
        Cow::Owned(runs)
    }

    /// Returns the tree as it was when the transaction packed it, if it did.
    pub(super) fn emptied(&self) -> Option<&Content<V>> {
        self.lost.as_ref()?.emptied.as_deref()
    }

    /// Returns copies of the elements that the transaction has deleted, with their values.
    pub(super) fn lost_runs(&self) -> impl Iterator<Item = (Tag, V)> {
        let mut start = 0;
        self.lost.iter().flat_map(|lost| lost.runs.iter().map(move |run| (run, &lost.values))).map(
            move |((first, len), values)| {
                let end = start + whole(*len);
                (*first, values.copy(core::mem::replace(&mut start, end)..end))
            },
        )
    }

    /// Adds elements that the running transaction inserts.
    #[inline]
    pub(super) fn insert(
        &mut self,
        first: Dot,
        len: usize,
        (parent, is_left): (Option<Dot>, bool),
        values: &V::Slice,
    ) {
        // Elements that follow the last run of this transaction become a part of it.
        if let Some(Run { first: start, len: before, values: Some(all), .. }) = self.runs.last_mut()
            && start.counter() + *before == first.counter()
            && !is_left
            && parent.is_some_and(|parent| parent.next() == Some(first))
        {
            all.insert_copy(all.len(), values);
            *before += len as u64;
            return;
        }
        let mut all = V::default();
        all.insert_copy(0, values);
        self.runs.push(Run {
            first,
            len: len as u64,
            parent,
            is_left,
            is_adjacent: false,
            values: Some(all),
        });
    }

    /// Adds a run that comes after all others. Elements that are there already are left out.
    pub(super) fn push(&mut self, mut run: Run<V>) {
        if let Some(last) = self.runs.last_mut() {
            if run.first <= last.last() {
                // Joined deltas may share events, and each must be there once.
                let known = last.last().counter() + 1 - run.first.counter();
                if known >= run.len {
                    return;
                }
                run = run.split_off(known);
            }
            if last.can_append(&run) {
                return last.append(run);
            }
        }
        self.runs.push(run);
    }
}

impl<V: Values> Change for SeqChange<V> {
    fn union(&mut self, other: Self) {
        // Joined deltas nearly always come in order, and are appended.
        if let (Some(last), Some(next)) = (self.runs.last(), other.runs.first())
            && last.first > next.first
        {
            let mut runs = core::mem::take(&mut self.runs);
            runs.extend(other.runs);
            self.runs = SeqChange::of_runs(runs).runs;
        } else {
            other.runs.into_iter().for_each(|run| self.push(run));
        }
        let ends = self.deletions.last().zip(other.deletions.first());
        let is_later = ends.is_none_or(|(last, next)| last.dot < next.dot);
        self.deletions.extend(other.deletions);
        if !is_later {
            self.deletions.sort_unstable_by_key(|deletion| deletion.dot);
            // Joined deltas may share events.
            self.deletions.dedup_by_key(|deletion| deletion.dot);
        }
    }

    fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.deletions.is_empty()
    }

    /// Deletions are kept, so a sequence that was written to is never empty.
    fn is_solid(&self) -> bool {
        !self.is_empty()
    }

    fn append(&mut self, mut other: Self) {
        if let Some(lost) = other.lost.take() {
            let mine = self.lost();
            mine.runs.extend(lost.runs);
            mine.values.append(lost.values);
            mine.lefts.extend(lost.lefts);
            mine.emptied = mine.emptied.take().or(lost.emptied);
        }
        self.union(other);
    }

    fn forget(&mut self) {
        self.lost = None;
    }

    fn keep_lost(&mut self) {
        if self.lost.is_none() {
            *self = SeqChange::default();
        }
    }

    const IS_FLAT: bool = true;

    fn depth(&self) -> u32 {
        0
    }

    fn select(&self, wanted: &Version) -> Self {
        let mut selected = SeqChange::default();
        for run in &self.runs {
            run.clone().split_by(wanted, |run, is_wanted| {
                if is_wanted {
                    selected.push(run);
                }
            });
        }
        for deletion in self.deletions.iter().cloned() {
            deletion.split_by(wanted, |deletion, is_wanted| {
                selected.deletions.extend(is_wanted.then_some(deletion))
            });
        }
        selected
    }

    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        for run in &self.runs {
            visit(Step {
                dot: run.first,
                len: run.len,
                adds: true,
                kills: &[],
                names: run.parent.as_slice(),
                is_of_state: run.values.is_none(),
            });
        }
        for (dot, left) in self.cuts() {
            visit(Step {
                dot: *dot,
                len: 1,
                adds: true,
                kills: &[],
                names: left.as_slice(),
                is_of_state: false,
            });
        }
        for deletion @ Deletion { dot, victims, direction, .. } in &self.deletions {
            // A run of victims may have four billion elements, so it is named by its first one.
            let names: SmallVec<Dot, 1> = victims.iter().map(|(first, _)| *first).collect();
            let is_of_state = *direction != Direction::Together;
            visit(Step {
                dot: *dot,
                len: deletion.events(),
                adds: false,
                kills: &[],
                names: &names,
                is_of_state,
            });
        }
    }
}

#[cfg(feature = "serde")]
mod wire {
    use alloc::vec::Vec;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Deletion, Direction, MAX_ELEMENTS, Run, SeqChange, Values, whole};
    use crate::Dot;
    use crate::kernel::fields::{ReadChange, read_whole};

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "SeqChange", deny_unknown_fields)]
    struct Wire<R, D> {
        runs: R,
        deletions: D,
    }

    impl<V: Serialize> Serialize for SeqChange<V> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            Wire { runs: &self.runs, deletions: &self.deletions }.serialize(serializer)
        }
    }

    impl<'de, V: Deserialize<'de> + Values> Deserialize<'de> for SeqChange<V> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            read_whole(deserializer)
        }
    }

    /// Elements contain no records, so there is no depth to limit.
    impl<'de, V: Deserialize<'de> + Values> ReadChange<'de> for SeqChange<V> {
        fn read_change<D: Deserializer<'de>>(deserializer: D, _: u32) -> Result<Self, D::Error> {
            let Wire { runs, deletions } = Wire::<Vec<Run<V>>, Vec<Deletion>>::deserialize(deserializer)?;
            let elements = |run: &Run<V>| {
                run.len <= MAX_ELEMENTS
                    // At the top of the tree there is no element to be left of.
                    && (run.parent.is_some() || !run.is_left && !run.is_adjacent)
                    && run.values.as_ref().is_none_or(|values| values.len() == whole(run.len))
            };
            let fits = |first: Dot, len: u64| {
                let end = first.counter().checked_add(len);
                len > 0 && end.is_some_and(|end| end <= Dot::MAX_COUNTER + 1)
            };
            // Equal changes must have one encoded form, so runs that could be one are refused.
            let is_sound = runs.iter().all(|run| fits(run.first, run.len) && elements(run));
            let is_sorted = || {
                runs.array_windows().all(|[a, b]| a.last() < b.first && !a.can_append(b))
                    && deletions.array_windows().all(|[a, b]| a.last() < b.dot)
            };
            let has_victims = deletions.iter().all(|deletion| {
                let victims = &deletion.victims;
                let are_apart = |pair: &[(Dot, u64)]| {
                    let [(a, len), (b, _)] = pair else { return true };
                    a.replica() < b.replica() || a.replica() == b.replica() && a.counter() + len < b.counter()
                };
                !victims.is_empty()
                    && victims.iter().all(|(first, len)| fits(*first, *len))
                    && victims.windows(2).all(are_apart)
                    && (deletion.direction == Direction::Together
                        || matches!(victims[..], [(_, len @ 2..)] if fits(deletion.dot, len))
                            && deletion.hold.is_none())
            });
            if !is_sound || !has_victims || !is_sorted() {
                return Err(D::Error::custom("these are not the changes of a sequence"));
            }
            Ok(SeqChange::of_parts(runs, deletions))
        }
    }
}
