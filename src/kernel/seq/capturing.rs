//! The inverse of transactions in a sequence.
//!
//! ```text
//! before       a b c d
//! afterwards   a x (b) (c) d       x was inserted, and b and c were deleted
//! inverse      run b c, parent a   elements to be put back, under their former events
//!              deletion of x       elements that were there afterwards
//! ```
//!
//! The parent of a run is its left neighbour before the transactions. It gives the run a place when
//! the tombstones are no longer [held](super::holds).

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::change::{Lost, Run, whole};
use super::content::{Content, Spot, later, small};
use super::{Anchor, Deletion, Seq, SeqChange, Values, Victims};
use crate::causality::{Dot, Names, Version};
use crate::kernel::Capturing;

impl<V: Values> SeqChange<V> {
    pub(super) fn victims(&self) -> impl Iterator<Item = (Dot, u64)> + '_ {
        self.deletions.iter().flat_map(|deletion| deletion.victims.iter().copied())
    }

    /// Returns a change that names some elements.
    pub(super) fn naming(elements: &Version) -> Self {
        let runs = elements.intervals();
        let victims: Victims =
            runs.map(|(replica, first, last)| (Dot::trusted(replica, first), last - first + 1)).collect();
        let deletion = victims.first().map(|(dot, _)| *dot).map(|dot| Deletion::new(dot, victims));
        SeqChange::of_parts(Vec::new(), deletion.into_iter().collect())
    }

    /// Adds sorted runs. Of the earlier ones, only those among them are sorted again.
    fn merge_runs(&mut self, mut runs: Vec<Run<V>>) {
        let Some((first, last)) = runs.first().zip(runs.last()) else { return };
        let from = self.runs.partition_point(|run| run.first < first.first).saturating_sub(1);
        let to = self.runs.len().min(self.runs.partition_point(|run| run.first < last.first) + 1);
        runs.extend(self.runs[from..to].iter_mut().map(|run| Run { values: run.values.take(), ..*run }));
        let runs = SeqChange::of_runs(runs).runs;
        if self.runs.is_empty() { self.runs = runs } else { _ = self.runs.splice(from..to, runs) }
    }
}

impl<V: Values> Seq<V> {
    /// Adds the last transaction to an inverse.
    pub(super) fn capture_elements(
        &self,
        change: &mut SeqChange<V>,
        inverse: &mut SeqChange<V>,
        Capturing { names, all, .. }: Capturing<'_>,
    ) {
        let Lost { runs: lost, values, lefts, emptied, .. } = change.take_lost();
        let inserted = change.runs.iter().map(|run| (run.first, run.len));
        let mut left = Version::from_runs(inverse.victims().chain(inserted));
        let victims = Version::from_runs(change.victims());
        let has_inserted = !left.is_empty();
        left.subtract(&victims);
        inverse.deletions = SeqChange::<V>::naming(&left).deletions;
        let Some(content) = emptied.as_ref().or(self.content.as_ref()).filter(|_| !lost.is_empty()) else {
            return;
        };
        let (mut runs, values) =
            (Vec::with_capacity(lost.len()), values.into_parts(lost.iter().map(|(_, len)| whole(*len))));
        let (mut lefts, mut cuts) =
            (&lefts[..], Vec::with_capacity(lefts.len() - lost.len().min(lefts.len())));
        for ((tag, len), values) in lost.iter().zip(values) {
            let count =
                lefts.iter().take_while(|(first, _)| (*tag..later(*tag, *len)).contains(first)).count();
            let mut within = lefts
                .split_off(..count)
                .unwrap_or_default()
                .iter()
                .map(|(first, left)| (names.dot(*first), left.map(|left| names.dot(left))));
            let (first, parent) = (names.dot(*tag), within.next().and_then(|(_, left)| left));
            cuts.extend(within);
            let run =
                Run { first, len: *len, parent, is_left: false, is_adjacent: false, values: Some(values) };
            // Elements that the same step has inserted do not return.
            run.split_by(all, |run, is_own| runs.extend((!is_own).then_some(run)));
        }
        runs.sort_unstable_by_key(|run| run.first);
        let is_own = |dot| has_inserted && all.contains(dot);
        let neighbour = |runs: &[Run<V>], first: Dot| {
            let former = Former { content, names, own: all, deleted: [&inverse.runs, runs] };
            former.nearest(content.before(content.find(names.tag(first)?)?), false)
        };
        for at in 0..runs.len() {
            if runs[at].parent.is_none_or(is_own) {
                runs[at].parent = neighbour(&runs, runs[at].first);
            }
        }
        if has_inserted {
            cuts.retain(|(first, _)| !all.contains(*first));
        }
        for (first, left) in cuts.iter_mut().filter(|(_, left)| left.is_none_or(is_own)) {
            *left = neighbour(&runs, *first);
        }
        if !cuts.is_empty() {
            let all = &mut inverse.lost().cuts;
            if all.is_empty() {
                *all = cuts
            } else {
                all.append(&mut cuts)
            }
            all.sort_by_key(|(first, _)| *first);
        }
        inverse.merge_runs(runs);
    }

    /// Returns an anchor that was at the same position before the transactions of an inverse, at an
    /// element that was visible then. The sequence must be unpacked.
    pub(crate) fn former_anchor(
        &self,
        anchor: Anchor,
        inverse: &SeqChange<V>,
        Capturing { names, all, .. }: Capturing<'_>,
    ) -> Anchor {
        let Some(content) = &self.content else { return anchor };
        let Some(spot) = anchor.element().and_then(|dot| content.find(names.tag(dot)?)) else {
            return anchor;
        };
        let former = Former { content, names, own: all, deleted: [&inverse.runs, &[]] };
        match anchor {
            Anchor::After(_) => Anchor::After(former.nearest(Some(spot), false)),
            Anchor::Before(_) => Anchor::Before(former.nearest(Some(spot), true)),
        }
    }

    pub(super) fn other_element(&self, names: &Names, own: &Version) -> Option<SeqChange<V>> {
        let mut others = self.content.iter().flat_map(|content| content.visible_spans()).filter_map(|span| {
            let (first, last) = (names.dot(span.first), span.last().counter());
            let mut parts = own.parts(first.replica(), first.counter(), last);
            let (counter, ..) = parts.find(|(.., is_own)| !is_own)?;
            Some(Dot::trusted(first.replica(), counter))
        });
        others.next().map(|dot| SeqChange::naming(&Version::of_one(dot)))
    }
}

/// Returns those of some sorted runs that have events in a range.
fn overlapping<'a, V: Values>(runs: &'a [Run<V>], dots: &RangeInclusive<Dot>) -> &'a [Run<V>] {
    let runs = &runs[..runs.partition_point(|run| run.first <= *dots.end())];
    &runs[runs.partition_point(|run| run.last() < *dots.start())..]
}

/// The elements that were visible before some transactions.
struct Former<'a, V> {
    content: &'a Content<V>,
    names: &'a Names,
    /// The events of the transactions.
    own: &'a Version,
    /// The elements that they have deleted, in two sorted lists.
    deleted: [&'a [Run<V>]; 2],
}

impl<V: Values> Former<'_, V> {
    /// Returns the first one from a spot on, forwards or backwards.
    fn nearest(&self, mut next: Option<Spot>, is_forwards: bool) -> Option<Dot> {
        let (content, mut steps) = (self.content, 0);
        loop {
            let Spot { position, offset } = next?;
            let span = content.span(position);
            let offsets = if is_forwards { offset..=span.len - 1 } else { 0..=offset };
            let dot = |offset| self.names.dot(span.at(offset));
            if !span.is_deleted && !self.own.contains(dot(offset)) {
                return Some(dot(offset));
            }
            let (first, last) = (dot(*offsets.start()), dot(*offsets.end()));
            let end = Spot { position, offset: if is_forwards { span.len - 1 } else { 0 } };
            let found = if span.is_deleted {
                let runs = self.deleted.map(|runs| overlapping(runs, &(first..=last))).into_iter();
                if is_forwards {
                    runs.filter_map(|runs| Some(runs.first()?.first.max(first))).min()
                } else {
                    runs.filter_map(|runs| Some(runs.last()?.last().min(last))).max()
                }
            } else if self.own.has_run(first.replica(), first.counter(), last.counter()) {
                None
            } else {
                let mut others = offsets.map(dot).filter(|dot| !self.own.contains(*dot));
                if is_forwards { others.next() } else { others.next_back() }
            };
            if found.is_some() {
                return found;
            }
            steps += 1;
            // A place that is rewritten again and again has ever more tombstones.
            next = match steps % (16 * (1 + self.deleted[0].len() + self.deleted[1].len())) {
                0 => self.jump(end, is_forwards),
                _ if is_forwards => content.after(end),
                _ => content.before(end),
            };
        }
    }

    /// Returns the nearest element beyond a spot that is visible, or was deleted by the transactions.
    #[cold]
    fn jump(&self, from: Spot, is_forwards: bool) -> Option<Spot> {
        let content = self.content;
        let at = if is_forwards {
            content.count_through(from)
        } else {
            content.count_before(from).wrapping_sub(1)
        };
        let mut spots = Vec::from_iter((at < content.len).then(|| content.visible(at)));
        for run in self.deleted.into_iter().flatten() {
            content.parts(self.names.tag(run.first)?, run.len, |_, len, spot| {
                let skipped = if is_forwards { 0 } else { small(len - 1) };
                spots.extend(spot.map(|spot| Spot { offset: spot.offset + skipped, ..spot }));
            });
        }
        let (rank, from) = (|spot: &Spot| content.rank(*spot), content.rank(from));
        if is_forwards {
            spots.into_iter().filter(|spot| rank(spot) > from).min_by_key(rank)
        } else {
            spots.into_iter().filter(|spot| rank(spot) < from).max_by_key(rank)
        }
    }
}
