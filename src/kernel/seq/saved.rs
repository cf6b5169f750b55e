//! A sequence as it is saved: its events in the order of their dots.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use super::change::Run;
use super::content::small;
use super::span::Span;
use super::{Deletion, Seq, Values, radix};
use crate::causality::{Dot, Names, Tag, Version};

/// A sequence without its tree and its values.
#[derive(Default)]
pub(crate) struct Saved {
    /// All elements, in the order of their dots.
    pub(crate) chains: Vec<Chain>,
    /// The parents whose replicas have no names, by child. The chain names itself instead.
    pub(crate) unnamed: BTreeMap<Tag, Dot>,
    pub(crate) deletions: Vec<Deletion>,
}

/// Elements of which each is the right child of the one before: a [`Span`] without a place.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub(crate) struct Chain {
    pub(crate) first: Tag,
    pub(crate) parent: Option<Tag>,
    pub(crate) len: u32,
    pub(crate) stride: u8,
    pub(crate) is_left: bool,
    pub(crate) is_adjacent: bool,
    pub(crate) is_deleted: bool,
    /// True if the elements are known to wait for their parents.
    pub(crate) is_waiting: bool,
}

impl Chain {
    pub(super) fn span(self, rights: u64, lefts: u32) -> Span {
        let Chain { first, parent, len, stride, is_left, is_adjacent, is_deleted, .. } = self;
        Span { first, stride, parent, len, rights, lefts, is_left, is_adjacent, is_deleted }
    }

    pub(crate) fn last(self) -> Tag {
        self.span(0, 0).last()
    }

    /// Returns true if `next` belongs to the same run.
    pub(super) fn continues(self, next: Self) -> bool {
        self.span(0, 0).continues(&next.span(0, 0))
    }

    /// Returns the number of runs that some sorted chains are, wherever they were cut.
    pub(crate) fn count_runs<'a>(chains: impl IntoIterator<Item = &'a Chain>) -> usize {
        let mut last = None;
        chains
            .into_iter()
            .filter(|next| !last.replace(**next).is_some_and(|last| last.continues(**next)))
            .count()
    }

    /// Returns the elements at some offsets, if there are any.
    fn part(self, offsets: Range<u32>) -> Option<Self> {
        let (span, len) = (self.span(0, 0), offsets.end - offsets.start);
        (len > 0).then(|| match offsets.start {
            0 => Chain { len, ..self },
            at => Chain {
                first: span.at(at),
                parent: Some(span.at(at - 1)),
                len,
                is_left: false,
                is_adjacent: false,
                ..self
            },
        })
    }
}

impl Saved {
    /// Returns true if a tombstone is neither settled nor named by a deletion, as only in a forged
    /// state. Peers that know the element learn of that only from the whole state.
    pub(crate) fn has_stray_tombstones(&self, names: &Names, horizon: &Version) -> bool {
        let mut has_any = false;
        self.cut(names, |chain, is_named| {
            has_any |= chain.is_deleted && !is_named && !horizon.contains(names.dot(chain.last()));
        });
        has_any
    }

    /// Passes on the chains in order, cut where deletions name them, each part with true if one
    /// does.
    pub(crate) fn cut(&self, names: &Names, mut take: impl FnMut(Chain, bool)) {
        let victims = self.deletions.iter().flat_map(|deletion| &deletion.victims);
        let victims = victims
            .filter_map(|(first, len)| names.tag(*first).map(|tag| [tag.bits(), tag.bits() + (len - 1)]));
        let mut victims: Vec<[u64; 2]> = victims.collect();
        radix::sort(&mut victims, |[from, _]| *from);
        victims.dedup_by(|[from, to], [_, end]| {
            let touches = *from - 1 <= *end;
            *end = if touches { *to.max(end) } else { *end };
            touches
        });
        let mut victims = &victims[..];
        for chain in &self.chains {
            let (first, last, mut at) = (chain.first.bits(), chain.last().bits(), 0);
            victims = &victims[victims.iter().take_while(|[_, to]| *to < first).count()..];
            for [from, to] in victims.iter().take_while(|[from, _]| *from <= last) {
                let stride = u64::from(chain.stride);
                let offsets = small((from.max(&first) - first).div_ceil(stride))
                    ..small((to.min(&last) - first) / stride + 1);
                if let Some(part) = chain.part(offsets.clone()) {
                    chain.part(at..offsets.start).into_iter().for_each(|part| take(part, false));
                    take(part, true);
                    at = offsets.end;
                }
            }
            chain.part(at..chain.len).into_iter().for_each(|part| take(part, false));
        }
    }
}

impl<V: Values> Seq<V> {
    /// Returns the events, with tags of `table`. No chain has a stride.
    pub(crate) fn to_saved(&self, names: &Names, table: &Names) -> Saved {
        let (mut chains, mut unnamed) = (Vec::new(), BTreeMap::new());
        let mut add = |run: Run<()>, is_waiting| {
            let first = table.tag(run.first).expect("the replicas of all events have names");
            let parent = run.parent.map(|parent| {
                table.tag(parent).unwrap_or_else(|| {
                    unnamed.insert(first, parent);
                    first
                })
            });
            chains.push(Chain {
                first,
                parent,
                len: small(run.len),
                stride: 1,
                is_left: run.is_left,
                is_adjacent: run.is_adjacent,
                is_deleted: run.values.is_none(),
                is_waiting,
            });
        };
        if let Some(content) = &self.content {
            let spans = content.spans().flat_map(|span| span.pieces());
            spans.for_each(|span| add(span.run(names, (!span.is_deleted).then_some(())), false));
            content.waiting.iter().for_each(|run| add(run.place(), true));
        }
        let deletions = self.removed_events(names, Version::EMPTY, false, |run| add(run.place(), false));
        radix::sort(&mut chains, |chain| chain.first.bits());
        Saved { chains, unnamed, deletions }
    }

    /// Returns the values as they are saved: first those that can be read, in order, and then those
    /// of the elements that wait for their parents.
    pub(crate) fn saved_values(&self) -> V {
        let mut values = self.all();
        let waiting = self.content.iter().flat_map(|content| content.waiting.iter());
        waiting.filter_map(|run| run.values.clone()).for_each(|waiting| values.append(waiting));
        values
    }
}
