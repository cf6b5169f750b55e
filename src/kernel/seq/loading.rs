//! The tree of a saved sequence, built in one pass.
//!
//! ```text
//! runs        A1 "hey"   B1 "ll"   C1 "!"        in the order of their dots
//! children    B1 left of A3,  C1 right of A3     in the order of their parents
//! spans       A1 A2   B1 B2   A3   C1            in reading order, by a walk from the top
//! leaves      some spans in each, with their values
//! ```

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::change::Run;
use super::content::{Content, Leaf, MAX_SPANS, MAX_VALUES, small};
use super::span::Span;
use super::{Chain, Saved, Seq, Values, radix};
use crate::causality::{Names, Tag};

/// The spans of a new leaf, which has room for more.
const SPANS: usize = MAX_SPANS * 3 / 4;

/// A run at its parent.
#[derive(Clone, Copy)]
struct Child {
    parent: Option<Tag>,
    is_right: bool,
    is_adjacent: bool,
    run: u32,
}

/// The rest of a run that the walk has not visited yet.
struct Visit {
    run: u32,
    rest: Span,
    /// The first child with a parent that may be in this run.
    next: usize,
}

/// Returns the spans of all runs that are connected to the top of the tree, in reading order.
fn walk(runs: &[Chain]) -> Vec<Span> {
    let child = |(run, chain): (u32, &Chain)| Child {
        parent: chain.parent,
        is_right: !chain.is_left,
        is_adjacent: chain.is_adjacent,
        run,
    };
    let all = || (0..).zip(runs).map(child);
    let mut children: Vec<Child> = Vec::with_capacity(runs.len());
    // The sort is stable: left children come before right ones, each in ascending order.
    for side in [(false, false), (false, true), (true, false), (true, true)] {
        children.extend(all().filter(|child| (child.is_right, child.is_adjacent) == side));
    }
    radix::sort(&mut children, |child| child.parent.map_or(0, Tag::bits));
    let mut next = 0;
    let first_child = |run: &Chain| {
        // Runs and children are both in the order of events, so one walk finds the first child of
        // each run.
        next += children[next..].iter().take_while(|child| child.parent < Some(run.first)).count();
        next
    };
    let first_children: Vec<usize> = runs.iter().map(first_child).collect();
    let visit = |&Child { run, .. }: &Child, rights, lefts| Visit {
        run,
        rest: runs[run as usize].span(rights, lefts),
        next: first_children[run as usize],
    };

    let mut spans = Vec::with_capacity(runs.len());
    // The walk continues with the visit that was added last.
    let at_top = children.iter().take_while(|child| child.parent.is_none());
    let mut visits: Vec<Visit> = at_top.map(|child| visit(child, 1, 0)).collect();
    while let Some(Visit { run, rest, next }) = visits.pop() {
        // Without another child, the rest of the run is read in one piece.
        let child = children.get(next).filter(|child| child.parent <= Some(rest.last()));
        let Some(Child { parent, is_right, .. }) = child else {
            add(&mut spans, rest);
            continue;
        };
        let is_sibling = |other: &&Child| (other.parent, other.is_right) == (*parent, *is_right);
        let siblings = children[next..].iter().take_while(is_sibling).count();
        let siblings = &children[next..next + siblings];
        // A dot within a stride is no element, so its children wait.
        let Some(offset) = parent.and_then(|parent| rest.offset_of(parent)) else {
            visits.push(Visit { run, rest, next: next + siblings.len() });
            continue;
        };
        // Left children come before their parent, and right ones after it.
        let end = offset + u32::from(*is_right);
        if end > 0 {
            add(&mut spans, Span { len: end, ..rest });
        }
        let after = (end < rest.len).then(|| {
            let rest = if end > 0 { rest.rest(end) } else { rest };
            Visit { run, rest, next: next + siblings.len() }
        });
        let visit = |child| visit(child, rest.rights + u64::from(end), rest.lefts + u32::from(!is_right));
        if *is_right {
            // The rest of the run is one of the siblings.
            // Right siblings are read in descending order, and the last visit is the next one.
            let (lesser, greater) =
                siblings.split_at(siblings.partition_point(|child| !child.is_adjacent && child.run < run));
            visits.extend(lesser.iter().map(visit));
            visits.extend(after);
            visits.extend(greater.iter().map(visit));
        } else {
            visits.extend(after);
            visits.extend(siblings.iter().rev().map(visit));
        }
    }
    spans
}

/// Adds a span after the others, in parts that are not too long.
pub(super) fn add(spans: &mut Vec<Span>, span: Span) {
    match spans.last_mut() {
        Some(last) if last.can_append(&span) => last.len += span.len,
        _ => spans.push(span),
    }
    while let Some(last) = spans.last_mut()
        && last.visible() > MAX_VALUES
    {
        // The values of a span must fit into a leaf.
        let rest = last.rest(small(MAX_VALUES));
        last.len = small(MAX_VALUES);
        spans.push(rest);
    }
}

impl<V: Values> Seq<V> {
    /// Builds a sequence. `values` has first the values of the elements that have a place, in
    /// reading order, and then those of the others. Returns `None` if a chain with a stride has no
    /// place, or one that should wait has one, or if `afford` refuses the number of waiting runs.
    pub(crate) fn load(
        names: &Names,
        saved: Saved,
        mut values: V,
        afford: impl FnOnce(usize) -> bool,
    ) -> Option<Self> {
        let Saved { mut chains, unnamed, deletions } = saved;
        let mut seq = Seq::default();
        deletions.into_iter().for_each(|deletion| seq.keep_deletion(names, &deletion));
        let spans = walk(&chains);
        let others = values.split_off(spans.iter().map(Span::visible).sum());
        let placed: u64 = spans.iter().map(|span| u64::from(span.len)).sum();
        let mut content = Content::of_spans(spans, values);
        let is_sound = |chain: &Chain| {
            chain.stride == 1 && !chain.is_waiting || content.find(chain.first).is_none() == chain.is_waiting
        };
        if !chains.iter().all(is_sound) {
            return None;
        }
        // Elements that the walk has not reached wait for their parents.
        if placed < chains.iter().map(|chain| u64::from(chain.len)).sum() {
            chains.retain(|chain| content.find(chain.first).is_none());
            afford(Chain::count_runs(&chains)).then_some(())?;
            chains.dedup_by(|next, last| {
                let len = last.len.checked_add(next.len).filter(|_| last.continues(*next));
                len.map(|len| last.len = len).is_some()
            });
            let values = others.into_parts(chains.iter().map(|chain| chain.span(0, 0).visible()));
            for (chain, values) in chains.iter().zip(values) {
                let run = chain.span(0, 0).run(names, (!chain.is_deleted).then_some(values));
                let parent = unnamed.get(&chain.first).copied().or(run.parent);
                content.waiting.add(parent?, Run { parent, ..run });
            }
        }
        seq.content = Some(Box::new(content));
        seq.pack();
        Some(seq)
    }
}

impl<V: Values> Content<V> {
    /// Builds the content of some spans in reading order, with the values of the visible ones.
    pub(super) fn of_spans(spans: Vec<Span>, values: V) -> Self {
        let mut leaves = leaves(&spans);
        // The index needs their memory.
        drop(spans);
        let lens: Vec<usize> = leaves.iter().map(|leaf| leaf.before(leaf.spans.len())).collect();
        leaves
            .iter_mut()
            .zip(values.into_parts(lens.into_iter()))
            .for_each(|(leaf, part)| leaf.values = part);
        Content::of(leaves)
    }
}

/// Returns at least one leaf, without values.
fn leaves<V: Values>(mut spans: &[Span]) -> Vec<Leaf<V>> {
    let mut leaves = Vec::with_capacity(spans.len() / SPANS + 1);
    while !spans.is_empty() || leaves.is_empty() {
        let mut visible = 0;
        let fits = |span: &&Span| {
            visible += span.visible();
            visible <= MAX_VALUES
        };
        let (of_leaf, rest) = spans.split_at(spans.iter().take(SPANS).take_while(fits).count());
        leaves.push(Leaf { spans: of_leaf.to_vec(), values: V::default() });
        spans = rest;
    }
    leaves
}
