//! The differences between two readings of a sequence.
//!
//! A delta does not show what it changes: some of its elements may be known or deleted already,
//! some may have to wait for their parents, and others may have waited for them. So the differences
//! are read from the tree:
//!
//! ```text
//!         a               x has got its place with this change, and y had waited for it.
//!          \              Nothing below x can have had a place before x,
//!           b             and a subtree is contiguous in the reading order.
//!          /
//!        (x)              So the new elements are whole subtrees: a (x y) b
//!          \
//!          (y)
//! ```
//!
//! Only the elements that the change names are copied before it is applied. Two whole states are
//! compared by their visible elements alone.

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use super::change::{Run, whole};
use super::content::{Content, Position, Spot, later};
use super::{Seq, SeqChange, Values};
use crate::causality::{Dot, Names, Tag, Version};
use crate::kernel::{Between, Change, Comparison, Earlier};

/// Characters or items that were replaced by others at one place.
///
/// Apply the splices of a change in order, from the beginning to the end of the text: each one
/// begins where it will be when all those before it are done. Positions in a text count characters,
/// not bytes.
///
/// ```
/// use rejoin::observe::Splice;
///
/// let mut shown = String::from("é🦀 quick fox");
/// let splice = Splice { at: 3, removed: "quick".to_string(), inserted: "red".to_string() };
/// assert!(splice.apply_to(&mut shown));
/// assert_eq!(shown, "é🦀 red fox");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Splice<V> {
    /// The number of characters or items before it.
    pub at: usize,
    /// The removed values.
    pub removed: V,
    /// The values that are in their place now.
    pub inserted: V,
}

impl Splice<String> {
    /// Applies the splice to a copy of the text. Returns false, and changes nothing, if the copy
    /// does not have the removed characters at this position. `O(n)`
    pub fn apply_to(&self, text: &mut String) -> bool {
        let start = text.char_indices().map(|(byte, _)| byte).chain([text.len()]).nth(self.at);
        let start = start.filter(|start| text[*start..].starts_with(&self.removed));
        start.map(|start| text.replace_range(start..start + self.removed.len(), &self.inserted)).is_some()
    }
}

impl<T: Clone + PartialEq> Splice<Vec<T>> {
    /// Applies the splice to a copy of the list. Returns false, and changes nothing, if the copy
    /// does not have the removed items at this position. `O(n)`
    pub fn apply_to(&self, items: &mut Vec<T>) -> bool {
        let fits = items.get(self.at..).is_some_and(|rest| rest.starts_with(&self.removed));
        if fits {
            items.splice(self.at..self.at + self.removed.len(), self.inserted.iter().cloned());
        }
        fits
    }
}

impl<V: Values> Splice<V> {
    /// Adds values that were removed from or inserted into the later reading, before the element at
    /// `at`.
    pub(crate) fn add(splices: &mut Vec<Self>, at: usize, is_removed: bool, values: V) {
        // Values that are removed and inserted side by side are one splice.
        if splices.last().is_none_or(|last| last.at + last.inserted.len() != at) {
            splices.push(Splice { at, removed: V::default(), inserted: V::default() });
        }
        if let Some(Splice { removed, inserted, .. }) = splices.last_mut() {
            if is_removed { removed.append(values) } else { inserted.append(values) }
        }
    }
}

/// The order of an element among all that have a place: that of its leaf, its span and its offset.
/// It is valid until the sequence changes.
pub(super) type Rank = ((usize, usize), usize, u32);

/// Subtrees that do not overlap, in reading order, each with its first and its last element.
struct Subtrees(Vec<[Spot; 2]>);

impl Subtrees {
    /// Returns the subtrees below some elements, in time proportional to their spans.
    fn below<V: Values>(content: &Content<V>, mut roots: Vec<Spot>) -> Self {
        roots.sort_by_cached_key(|root| content.rank(*root));
        let mut subtrees: Vec<[Spot; 2]> = Vec::with_capacity(roots.len());
        let mut roots = roots.into_iter().peekable();
        while let Some(root) = roots.next() {
            let (span, mut first, mut last) = (content.span(root.position), root, root.position);
            // An element within a span has no left children.
            while first.offset == 0
                && let Some(position) = content.previous(first.position)
                && content.span(position).lefts > span.lefts
            {
                // A subtree within this one is not walked again.
                let inner = subtrees.pop_if(|[_, last]| last.position == position);
                first.position = inner.map_or(position, |[first, _]| first.position);
            }
            loop {
                while roots.next_if(|inner| inner.position == last).is_some() {}
                let next = content.next(Position { at: last.at + 1, ..last });
                let is_below =
                    |next: &Position| content.span(*next).rights > span.rights + u64::from(root.offset);
                let Some(next) = next.filter(is_below) else { break };
                last = next;
            }
            subtrees.push([first, Spot { position: last, offset: content.span(last).len - 1 }]);
        }
        Subtrees(subtrees)
    }

    fn contains<V: Values>(&self, content: &Content<V>, spot: Spot) -> bool {
        let rank = content.rank(spot);
        let before = &self.0[..self.0.partition_point(|[first, _]| content.rank(*first) <= rank)];
        before.last().is_some_and(|[_, last]| rank <= content.rank(*last))
    }

    /// Returns the first element of each subtree, and the positions of its visible ones, if any.
    fn visible<V: Values>(&self, content: &Content<V>) -> impl Iterator<Item = (Spot, Range<usize>)> {
        // Many subtrees are in one leaf, before which the elements are counted once.
        let mut known = None;
        let mut count_before = move |spot: Spot| {
            let leaf = spot.position.leaf;
            known.take_if(|(known, _)| *known != leaf);
            known.get_or_insert_with(|| (leaf, content.order.before(leaf))).1 + content.count_in_leaf(spot)
        };
        self.0.iter().map(move |&[first, last]| {
            (first, count_before(first)..count_before(last) + usize::from(content.is_visible(last)))
        })
    }
}

impl<V: Values> Content<V> {
    pub(super) fn rank(&self, Spot { position, offset }: Spot) -> Rank {
        (self.order.place(position.leaf), position.at, offset)
    }

    /// Returns the number of visible elements before an element.
    pub(super) fn count_before(&self, spot: Spot) -> usize {
        self.order.before(spot.position.leaf) + self.count_in_leaf(spot)
    }

    /// Returns the number of visible elements before an element in its leaf.
    fn count_in_leaf(&self, spot: Spot) -> usize {
        // A deleted span takes no room.
        let within = if self.is_visible(spot) { spot.offset as usize } else { 0 };
        self.leaf(spot.position).before(spot.position.at) + within
    }

    /// Returns the number of visible elements up to an element, with that one.
    pub(super) fn count_through(&self, spot: Spot) -> usize {
        self.count_before(spot) + usize::from(self.is_visible(spot))
    }
}

/// Splits a run as [`Content::parts`] does. A run of a replica without a name has no place.
fn locate<V: Values>(
    content: Option<&Content<V>>,
    first: Option<Tag>,
    len: u64,
    mut take: impl FnMut(u64, u64, Option<Spot>),
) {
    match content.zip(first) {
        Some((content, first)) => content.parts(first, len, take),
        None => take(0, len, None),
    }
}

/// The elements that have got their places by a change, visible or not.
pub(crate) struct Arrivals<'a, V> {
    placed: Option<(&'a Content<V>, Subtrees)>,
    names: &'a Names,
}

impl<V: Values> Arrivals<'_, V> {
    pub(crate) fn contains(&self, element: Dot) -> bool {
        self.placed.as_ref().is_some_and(|(content, placed)| {
            let spot = self.names.tag(element).and_then(|tag| content.find(tag));
            spot.is_some_and(|spot| placed.contains(content, spot))
        })
    }

    /// Returns their positions. Those of deleted elements are empty ranges.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.placed.iter().flat_map(|(content, placed)| placed.visible(content)).map(|(_, range)| range)
    }
}

/// Neighbouring elements that only one of two readings has.
struct Difference {
    /// The number of elements before them in the later reading.
    at: usize,
    /// Their positions in the sequence that has them.
    range: Range<usize>,
    is_removed: bool,
    /// The place of the first one in the later sequence, if it has one.
    spot: Option<Spot>,
}

impl<'a, V: Values> Comparison<'a, Seq<V>> {
    /// Returns the elements that are new in the later sequence.
    pub(crate) fn arrivals(self, change: &SeqChange<V>) -> Arrivals<'a, V> {
        let placed = self.after.content.as_deref().map(|after| (after, self.placed(change, after)));
        Arrivals { placed, names: self.names.after }
    }

    /// Returns the elements that have got their places by a change.
    fn placed(self, change: &SeqChange<V>, after: &Content<V>) -> Subtrees {
        let mut roots = Vec::new();
        for run in &change.runs {
            let Some(first) = self.names.after.tag(run.first) else { continue };
            locate(self.before.content.as_deref(), Some(first), run.len, |at, count, spot| {
                if spot.is_none() {
                    after.parts(later(first, at), count, |_, _, spot| roots.extend(spot));
                }
            });
        }
        Subtrees::below(after, roots)
    }

    /// Returns the differences that a change has made, in reading order.
    fn differences(self, change: &SeqChange<V>) -> Vec<Difference> {
        let (after, mut all) = (self.after.content.as_deref(), Vec::new());
        let placed = after.map(|after| (after, self.placed(change, after)));
        for (first, range) in placed.iter().flat_map(|(after, placed)| placed.visible(after)) {
            if !range.is_empty() {
                all.push(Difference { at: range.start, range, is_removed: false, spot: Some(first) });
            }
        }
        let inserted = all.len();
        // If a transaction has emptied the sequence, the places of the earlier elements are in the
        // tree that it has packed. Their removal comes before all insertions.
        let emptied = change.emptied().map(|emptied| (emptied, self.placed(change, emptied)));
        let tree = emptied.as_ref().or(placed.as_ref());
        self.before.each_visible_in(tree.map(|(tree, _)| *tree), Some, |range, spot| match tree.zip(spot) {
            // A transaction can delete elements that it has placed itself.
            Some(((tree, placed), spot)) if tree.is_visible(spot) || placed.contains(tree, spot) => {}
            Some(((tree, _), spot)) if emptied.is_none() => {
                all.push(Difference {
                    at: tree.count_before(spot),
                    range,
                    is_removed: true,
                    spot: Some(spot),
                });
            }
            _ => all.push(Difference { at: 0, range, is_removed: true, spot: None }),
        });
        if all.len() > inserted {
            all.sort_by_cached_key(|difference| {
                after.zip(difference.spot).map(|(after, spot)| after.rank(spot))
            });
        }
        all
    }
}

impl<V: Values> Seq<V> {
    /// Returns the elements that a change names, as they were before it.
    pub(super) fn touched(&self, change: &SeqChange<V>, earlier: &Earlier<'_>) -> Self {
        let (names, mut touched) = (earlier.names, Seq::default());
        let Some(content) = change.emptied().or(self.content.as_deref()).filter(|_| !change.is_empty())
        else {
            return touched;
        };
        let mut runs = Vec::new();
        let mut add = |spot, len, values| {
            let first = names.dot(content.tag(spot));
            runs.push((
                content.rank(spot),
                Run { first, len, parent: None, is_left: false, is_adjacent: false, values },
            ));
        };
        if earlier.is_past() {
            // The transaction is done, but its change still has the values that it has deleted.
            for (first, values) in change.lost_runs() {
                content.parts(first, values.len() as u64, |at, len, spot| {
                    spot.into_iter()
                        .for_each(|spot| add(spot, len, Some(values.copy(whole(at)..whole(at + len)))));
                });
            }
        } else {
            // Several deletions may name one element, which is copied once.
            let victims = change.deletions.iter().flat_map(|deletion| deletion.victims.iter().copied());
            let elements =
                Version::from_runs(change.runs.iter().map(|run| (run.first, run.len)).chain(victims));
            for (replica, first, last) in elements.intervals() {
                let Some(tag) = names.tag(Dot::trusted(replica, first)) else { continue };
                content.parts(tag, last - first + 1, |_, count, spot| {
                    let Some(spot) = spot else { return };
                    let start = content.is_visible(spot).then(|| content.count_before(spot));
                    add(spot, count, start.map(|start| self.copy(start..start + whole(count))));
                });
            }
        }
        // Each run hangs on the one before, so the copy has the same order.
        runs.sort_unstable_by_key(|(rank, _)| *rank);
        let mut parent = None;
        for (_, run) in runs {
            run.split_by(earlier.written, |run, is_written| {
                if !is_written {
                    let parent = parent.replace(run.last());
                    touched.content().add(names, Run { parent, ..run });
                }
            });
        }
        touched
    }

    /// Returns the positions at which a transaction has inserted and deleted elements.
    pub(crate) fn places(&self, names: &Names, change: &SeqChange<V>) -> Vec<Range<usize>> {
        let (content, mut places) = (self.content.as_deref(), Vec::new());
        for (first, len) in change.runs.iter().map(|run| (run.first, run.len)).chain(change.victims()) {
            locate(content, names.tag(first), len, |_, len, spot| {
                places.extend(content.zip(spot).map(|(content, spot)| {
                    let at = content.count_before(spot);
                    at..at + if content.is_visible(spot) { whole(len) } else { 0 }
                }));
            });
        }
        places
    }

    /// Visits ranges of events that contain some elements and all those below them.
    pub(crate) fn each_below(
        &self,
        names: &Names,
        roots: impl IntoIterator<Item = Dot>,
        mut visit: impl FnMut(RangeInclusive<Dot>),
    ) {
        let Some(content) = &self.content else { return };
        let roots = roots.into_iter().filter_map(|root| content.find(names.tag(root)?));
        for [mut first, last] in Subtrees::below(content, roots.collect()).0 {
            loop {
                let Spot { position, .. } = first;
                visit(names.dot(content.tag(first))..=names.dot(content.span(position).last()));
                let next = content.next(Position { at: position.at + 1, ..position });
                let Some(position) = next.filter(|_| position != last.position) else { break };
                first = Spot { position, offset: 0 };
            }
        }
    }

    /// Returns copies of the values at some positions.
    pub(crate) fn copy(&self, mut range: Range<usize>) -> V {
        let mut values = V::default();
        // The range may begin and end within a leaf, and have others between.
        while !range.is_empty()
            && let Some((part, start)) = self.part_with(range.start)
        {
            let end = part.len().min(start + range.len());
            values.append(part.copy(start..end));
            range.start += end - start;
        }
        values
    }

    /// Visits the visible elements in order, with their positions here and their places in `other`.
    fn each_visible_in(
        &self,
        other: Option<&Content<V>>,
        translate: impl Fn(Tag) -> Option<Tag>,
        mut visit: impl FnMut(Range<usize>, Option<Spot>),
    ) {
        let mut start = 0;
        for (first, len) in self.content.iter().flat_map(|content| content.elements(0..content.len)) {
            locate(other, translate(first), len, |at, count, spot| {
                visit(start + whole(at)..start + whole(at + count), spot);
            });
            start += whole(len);
        }
    }

    /// Returns the positions of the elements that are visible here and not in `other`, in order.
    fn missing_in(&self, names: &Names, other: &Self, other_names: &Names) -> Vec<Range<usize>> {
        let mut missing = Vec::new();
        let translate = |tag| other_names.tag(names.dot(tag));
        self.each_visible_in(other.content.as_deref(), translate, |range, spot| {
            if !other.content.as_ref().zip(spot).is_some_and(|(other, spot)| other.is_visible(spot)) {
                missing.push(range);
            }
        });
        missing
    }
}

impl<V: Values + Eq> Seq<V> {
    /// Returns the differences between two readings. Without a change, all elements are compared.
    pub(crate) fn splices(
        before: &Self,
        after: &Self,
        change: Option<&SeqChange<V>>,
        names: Between<'_>,
    ) -> Vec<Splice<V>> {
        let Some(change) = change else { return Seq::compare(before, after, names) };
        let (seqs, mut splices) = (Comparison { before, after, change: Some(change), names }, Vec::new());
        for Difference { at, range, is_removed, spot } in seqs.differences(change) {
            // Inserted values are mostly in one leaf, which needs no search.
            let near =
                after.content.as_ref().zip(spot).filter(|_| !is_removed).and_then(|(content, spot)| {
                    let (values, start) = (&content.leaf(spot.position).values, content.count_in_leaf(spot));
                    (start + range.len() <= values.len()).then(|| values.copy(start..start + range.len()))
                });
            let values = near.unwrap_or_else(|| if is_removed { before } else { after }.copy(range));
            Splice::add(&mut splices, at, is_removed, values);
        }
        splices
    }

    /// Returns the differences between two whole sequences, by a walk over the visible elements of
    /// both. It needs no deleted ones.
    fn compare(before: &Self, after: &Self, names: Between<'_>) -> Vec<Splice<V>> {
        let mut removed = before.missing_in(names.before, after, names.after).into_iter().peekable();
        let mut inserted = after.missing_in(names.after, before, names.before).into_iter().peekable();
        let (mut splices, mut old, mut new) = (Vec::new(), 0, 0);
        loop {
            while let Some(range) = removed.next_if(|range| range.start == old) {
                old = range.end;
                Splice::add(&mut splices, new, true, before.copy(range));
            }
            while let Some(range) = inserted.next_if(|range| range.start == new) {
                new = range.end;
                Splice::add(&mut splices, range.start, false, after.copy(range));
            }
            let common = usize::min(
                removed.peek().map_or(before.len(), |range| range.start) - old,
                inserted.peek().map_or(after.len(), |range| range.start) - new,
            );
            if common == 0 {
                return splices;
            }
            // Common elements have one order and one value, unless two writers have used one id.
            let (was, is) = (before.copy(old..old + common), after.copy(new..new + common));
            if was != is {
                Splice::add(&mut splices, new, true, was);
                Splice::add(&mut splices, new, false, is);
            }
            (old, new) = (old + common, new + common);
        }
    }
}
