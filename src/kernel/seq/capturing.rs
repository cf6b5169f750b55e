//! The inverse of transactions in a sequence.
//!
//! ```text
//! before       a b c d
//! afterwards   a x (b) (c) d       x was inserted, and b and c were deleted
//! inverse      run b c             elements to be put back, under their former events
//!              deletion of x       elements that were there afterwards
//! ```
//!
//! In place of a parent, a run has the first event that has deleted a part of it. That event tells
//! whether the tombstones are still [held](super::holds).

use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::change::{Lost, Run, whole};
use super::content::{Content, Spot, small};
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

    /// Adds deleted runs to an inverse. Of the earlier ones, only those among them are sorted again.
    fn merge_runs(&mut self, mut runs: Vec<Run<V>>) {
        let firsts = || runs.iter().map(|run| run.first);
        let Some((first, last)) = firsts().min().zip(firsts().max()) else { return };
        let from = self.runs.partition_point(|run| run.first < first).saturating_sub(1);
        let to = self.runs.len().min(self.runs.partition_point(|run| run.first < last) + 1);
        runs.extend(self.runs[from..to].iter_mut().map(|run| Run { values: run.values.take(), ..*run }));
        runs.sort_unstable_by_key(|run| run.first);
        runs.dedup_by(|next, last| {
            let goes_on = last.last().next() == Some(next.first);
            if let Some((all, more)) = last.values.as_mut().zip(next.values.take_if(|_| goes_on)) {
                all.append(more);
                (last.len, last.parent) = (last.len + next.len, last.parent.min(next.parent));
            }
            goes_on
        });
        if self.runs.is_empty() { self.runs = runs } else { _ = self.runs.splice(from..to, runs) }
    }

    /// Adds this change of the last transaction to an inverse.
    pub(super) fn capture(&mut self, inverse: &mut Self, Capturing { names, all, .. }: Capturing<'_>) {
        let Lost { runs: lost, values, .. } = self.take_lost();
        let inserted = self.runs.iter().map(|run| (run.first, run.len));
        let mut left = Version::from_runs(inverse.victims().chain(inserted));
        if !left.is_empty() {
            left.subtract(&Version::from_runs(lost.iter().map(|(tag, len)| (names.dot(*tag), *len))));
        }
        inverse.deletions = Self::naming(&left).deletions;
        let parent = self.deletions.first().map(|deletion| deletion.dot);
        let mut runs = Vec::with_capacity(lost.len());
        for ((tag, len), values) in
            lost.iter().zip(values.into_parts(lost.iter().map(|(_, len)| whole(*len))))
        {
            let (first, values) = (names.dot(*tag), Some(values));
            let run = Run { first, len: *len, parent, is_left: false, is_adjacent: false, values };
            // Elements that the same step has inserted do not return.
            run.split_by(all, |run, is_own| runs.extend((!is_own).then(|| Run { parent, ..run })));
        }
        inverse.merge_runs(runs);
    }
}

impl<V: Values> Seq<V> {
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
        let former = Former { content, names, own: all, deleted: &inverse.runs };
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
    /// The elements that they have deleted, sorted.
    deleted: &'a [Run<V>],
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
                let runs = overlapping(self.deleted, &(first..=last));
                if is_forwards {
                    runs.first().map(|run| run.first.max(first))
                } else {
                    runs.last().map(|run| run.last().min(last))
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
            next = match steps % (16 * (1 + self.deleted.len())) {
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
        for run in self.deleted {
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
