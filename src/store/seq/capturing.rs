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
//! the tombstones are settled.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use super::change::{Lost, Run, whole};
use super::content::{Content, Spot, later, small};
use super::{Anchor, Deletion, Seq, SeqChange, Values, Victims};
use crate::causality::Names;
use crate::store::Capturing;
use crate::{Dot, Version};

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
        capturing: Capturing<'_>,
    ) {
        let Capturing { names, all, .. } = capturing;
        let Lost { runs: lost, values, emptied } = change.take_lost();
        let inserted = change.runs.iter().map(|run| (run.first, run.len));
        let mut left = Version::from_runs(inverse.victims().chain(inserted));
        left.subtract(&Version::from_runs(lost.iter().map(|(tag, len)| (names.dot(*tag), *len))));
        inverse.deletions = SeqChange::<V>::naming(&left).deletions;
        let Some(content) = emptied.as_ref().or(self.content.as_ref()).filter(|_| !lost.is_empty()) else {
            return;
        };
        // Parts whose tombstones are neighbours, each with the first of these unless the step has
        // inserted it.
        let mut parts = Vec::new();
        for (tag, len) in lost {
            let end = tag.counter() + (len - 1);
            for (from, to, is_own) in all.parts(names.dot(tag).replica(), tag.counter(), end) {
                let first = later(tag, from - tag.counter());
                content.parts(first, to - from + 1, |at, len, spot| {
                    parts.push((later(first, at), len, spot.filter(|_| !is_own)));
                });
            }
        }
        let mut runs = Vec::with_capacity(parts.len());
        let values = values.into_parts(parts.iter().map(|(_, len, _)| whole(*len)));
        for ((tag, len, _), values) in parts.iter().zip(values).filter(|((.., spot), _)| spot.is_some()) {
            runs.push(Run {
                first: names.dot(*tag),
                len: *len,
                parent: None,
                is_left: false,
                values: Some(values),
            });
        }
        runs.sort_unstable_by_key(|run| run.first);
        parts.sort_unstable_by_key(|(tag, ..)| names.dot(*tag));
        for (at, spot) in parts.into_iter().filter_map(|(.., spot)| spot).enumerate() {
            let former = Former { content, names, own: all, deleted: [&inverse.runs, &runs] };
            runs[at].parent = former.nearest(content.before(spot), false);
        }
        if capturing.has_settled {
            content.follow_dropped(names, &inverse.runs, &mut runs);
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

impl<V: Values> Content<V> {
    /// Corrects the left neighbours of new runs, which were found without the tombstones that
    /// settling has dropped since earlier transactions.
    fn follow_dropped(&self, names: &Names, earlier: &[Run<V>], runs: &mut [Run<V>]) {
        let is_dropped = |run: &&Run<V>| names.tag(run.last()).and_then(|tag| self.find(tag)).is_none();
        let mut next: BTreeMap<_, _> =
            earlier.iter().filter(is_dropped).map(|run| (run.parent, run.last())).collect();
        for Run { parent, .. } in runs {
            let around = parent.and_then(|left| overlapping(earlier, &(left..=left)).first());
            *parent = around.filter(is_dropped).map(Run::last).or(*parent);
            while let Some(last) = next.remove(parent) {
                *parent = Some(last);
            }
        }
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
    #[inline]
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
