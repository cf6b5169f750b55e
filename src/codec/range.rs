//! Ranges of a store: copying the facts in one, and merging those of another store into one.
//!
//! All replicas order the facts of a store alike: by key, by the name of the field, and by dot. A
//! `Path` names a position in that order, so a range may end within one key or one counter.
//!
//! ```text
//! cart.items { milk: A2, rum: B1 | , tea: A1 }   cart.visits { A3, A4 | , B2 }
//!                                [cart, items, tea, A1]               [cart, visits, B2]
//! ```
//!
//! A sequence or a tree cannot be cut like this: see [`Columns::has_ranges`].

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::ops::Bound;

use super::output::Drain;
use super::{Codec, Columns, Element, Output};
use crate::blocks::{Blocks, Few};
use crate::causality::{Dot, Names, Tag};
use crate::kernel::{Boxed, DotMap, Dots, Merging, Newtype, Settled, Settling};
use crate::sorted_map::{Entry, SortedMap};

/// The position before a fact: the keys and fields on the way to it, and its dot, each encoded. An
/// empty one stands for the beginning or the end of the store.
pub(crate) type Path = Vec<Vec<u8>>;

/// The cost of visiting a fact, as the number of bytes that can be copied in that time.
pub(crate) const FACT_COST: usize = 64;

/// The facts from one path on, and before another.
#[derive(Clone, Copy, Debug)]
pub struct Range<'a> {
    pub(crate) from: &'a [Vec<u8>],
    pub(crate) to: &'a [Vec<u8>],
}

impl Range<'_> {
    pub(crate) const ALL: Self = Range { from: &[], to: &[] };

    /// Returns the first steps of both paths. One that cannot be decoded is no bound.
    pub(crate) fn bounds<K: Element>(self) -> [Option<K>; 2] {
        [self.from, self.to].map(|path| K::decode(path.first()?).ok())
    }

    /// Returns the part of the range within a child, unless the child is outside.
    fn child<K: Ord + ?Sized>(self, key: &K, first: Option<&K>, last: Option<&K>) -> Option<Self> {
        let is_outside = first.is_some_and(|first| key < first) || last.is_some_and(|last| key > last);
        let from = if first == Some(key) { &self.from[1..] } else { &[] };
        let to = if last == Some(key) { &self.to[1..] } else { &[] };
        (!is_outside).then_some(Range { from, to })
    }

    #[inline]
    fn field(self, name: &str) -> Option<Self> {
        self.child(name.as_bytes(), self.from.first().map(Vec::as_slice), self.to.first().map(Vec::as_slice))
    }
}

/// A walk that copies the selected facts of a range, until its budget is used up.
#[allow(missing_debug_implementations, reason = "never seen but by what `record!` writes")]
pub struct Copying<'a> {
    names: &'a Names,
    /// Gets the dot of each fact, and true if settling may combine the fact with others.
    select: &'a mut dyn FnMut(Dot, bool) -> bool,
    budget: usize,
    /// The bytes that were copied, and [`FACT_COST`] for each visited fact.
    pub(crate) cost: usize,
    /// The number of keys of the root that were visited to their end.
    pub(crate) keys: u64,
    /// The path at which the walk has stopped, with the last step first.
    stop: Option<Path>,
    is_combined: bool,
    is_root: bool,
    scratch: Vec<u8>,
}

impl<'a> Copying<'a> {
    /// Creates a walk, which visits at least one fact.
    pub(crate) fn new(names: &'a Names, budget: usize, select: &'a mut dyn FnMut(Dot, bool) -> bool) -> Self {
        let (budget, scratch) = (budget.max(1), Vec::new());
        Copying {
            names,
            select,
            budget,
            cost: 0,
            keys: 0,
            stop: None,
            is_combined: false,
            is_root: true,
            scratch,
        }
    }

    /// Returns the path at which the budget was used up, if that was within the range.
    pub(crate) fn into_stop(self) -> Option<Path> {
        self.stop.map(|path| path.into_iter().rev().collect())
    }

    fn charge<T: Element>(&mut self, element: &T) {
        // An element without a destructor has no bytes beside its own.
        if core::mem::needs_drop::<T>() {
            let mut count = |bytes: &[u8]| self.cost += bytes.len();
            let mut drain = Drain(&mut count);
            let mut out = Output::draining(&mut drain);
            out.bytes = core::mem::take(&mut self.scratch);
            element.write(&mut out);
            self.scratch = out.finish();
        }
    }
}

/// The effect of a merge on the facts in its range.
#[derive(Clone, Copy)]
pub(crate) enum Rule<'a> {
    /// The other store's facts are added. Both stores give dots the same tags.
    Add,
    /// The facts are removed.
    Remove,
    Settle(&'a Settling),
    /// The two are joined. The other store has left out the live facts that the function accepts.
    Join(&'a Merging<'a>, &'a dyn Fn(Dot, bool) -> bool),
}

/// A walk that changes the facts of a range.
#[allow(missing_debug_implementations, reason = "never seen but by what `record!` writes")]
pub struct Changing<'a> {
    names: &'a Names,
    rule: Rule<'a>,
    /// Gets the encoded keys of the root under which something has changed.
    changed_keys: Option<&'a mut Vec<Vec<u8>>>,
    has_changed: bool,
    is_combined: bool,
}

impl<'a> Changing<'a> {
    pub(crate) fn new(names: &'a Names, rule: Rule<'a>, changed_keys: Option<&'a mut Vec<Vec<u8>>>) -> Self {
        Changing { names, rule, changed_keys, has_changed: false, is_combined: false }
    }

    #[cfg(feature = "std")]
    pub(super) fn only_settles(&self) -> bool {
        matches!(self.rule, Rule::Settle(_))
    }

    pub(super) fn only_adds(&self) -> bool {
        matches!(self.rule, Rule::Add)
    }
}

/// Returns the facts of a leaf that are in a range.
fn within<'a, V>(
    dots: &'a Dots<V>,
    range: Range<'_>,
    names: &'a Names,
) -> impl Iterator<Item = &'a (Tag, V)> + use<'a, V> {
    let [from, to] = range.bounds::<Dot>();
    let (Ok(place) | Err(place)) =
        from.map_or(Ok((0, 0)), |from| dots.facts.find(|(tag, _)| names.dot(*tag).cmp(&from)));
    dots.facts.iter_from(place).take_while(move |(tag, _)| to.is_none_or(|to| names.dot(*tag) < to))
}

pub(super) fn copy_dots<V: Element + Clone>(
    dots: &Dots<V>,
    range: Range<'_>,
    walk: &mut Copying<'_>,
) -> Dots<V> {
    if dots.is_empty() {
        return Dots::default();
    }
    let mut copies = Few::new();
    for (tag, value) in within(dots, range, walk.names) {
        let dot = walk.names.dot(*tag);
        if walk.cost >= walk.budget {
            walk.stop = Some(Vec::from([dot.encode()]));
            break;
        }
        walk.cost += FACT_COST;
        if (walk.select)(dot, walk.is_combined) {
            walk.charge(value);
            copies.push((*tag, value.clone()));
        }
    }
    Dots { facts: copies.into() }
}

pub(super) fn merge_dots<V>(
    mine: &mut Dots<V>,
    mut theirs: Dots<V>,
    range: Range<'_>,
    walk: &mut Changing<'_>,
) {
    if mine.is_empty() && theirs.is_empty() {
        return;
    }
    // A capture may save a million increments at once.
    if walk.only_adds() && mine.len() < theirs.len() {
        core::mem::swap(mine, &mut theirs);
        walk.has_changed = true;
    }
    let (names, mut theirs) = (walk.names, theirs.facts.into_few());
    let dead: Few<Tag> = match walk.rule {
        Rule::Add | Rule::Settle(_) => Few::new(),
        Rule::Remove => within(mine, range, names).map(|(tag, _)| *tag).collect(),
        Rule::Join(merging, is_omitted) => {
            theirs.iter_mut().for_each(|(tag, _)| *tag = merging.translate(*tag));
            let is_live_there = |dot: Dot| {
                is_omitted(dot, walk.is_combined)
                    || theirs.binary_search_by_key(&dot, |(tag, _)| names.dot(*tag)).is_ok()
            };
            let tags = within(mine, range, names).map(|(tag, _)| *tag);
            tags.filter(|tag| merging.known_there(*tag) && !is_live_there(names.dot(*tag))).collect()
        }
    };
    walk.has_changed |= !dead.is_empty();
    // Starting at the end moves nothing if all of them are removed.
    dead.into_iter().rev().for_each(|tag| drop(mine.remove(names, tag)));
    for (tag, value) in theirs {
        match (mine.find(names, tag), walk.rule) {
            // The other side has combined more facts into this one. No reading changes by itself.
            (Ok(place), Rule::Join(merging, _)) if merging.prefers_theirs(tag) => {
                mine.facts.replace(place, (tag, value))
            }
            (Ok(_), _) => continue,
            (Err(_), Rule::Join(merging, _)) if merging.known_here(tag) => continue,
            (Err(_), _) if mine.is_empty() => mine.facts = Blocks::one((tag, value)),
            (Err(place), _) => mine.facts.insert(place, (tag, value)),
        }
        walk.has_changed = true;
    }
}

pub(super) fn copy_map<K: Element + Ord + Clone, S: Columns>(
    map: &DotMap<K, S>,
    range: Range<'_>,
    walk: &mut Copying<'_>,
) -> DotMap<K, S> {
    if map.is_empty() {
        return DotMap::default();
    }
    let bounds = range.bounds::<K>();
    let entries =
        map.children.range((bounds[0].as_ref().map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
    copy_entries(entries, &bounds, range, walk)
}

/// Copies the entries of a map, which begin at the first of the [bounds](Range::bounds).
pub(super) fn copy_entries<K: Element + Ord + Clone, S: Columns>(
    entries: impl Iterator<Item = (impl Borrow<K>, impl Borrow<S>)>,
    [first, last]: &[Option<K>; 2],
    range: Range<'_>,
    walk: &mut Copying<'_>,
) -> DotMap<K, S> {
    let (is_root, mut copies) = (core::mem::take(&mut walk.is_root), Vec::new());
    for (key, child) in entries {
        let (key, child) = (key.borrow(), child.borrow());
        let Some(range) = range.child(key, first.as_ref(), last.as_ref()) else { break };
        let copy = child.copy_range(range, walk);
        if !copy.is_empty() {
            walk.charge(key);
            copies.push((key.clone(), copy));
        }
        if let Some(stop) = &mut walk.stop {
            stop.push(key.encode());
            break;
        }
        walk.keys += u64::from(is_root && range.to.is_empty());
    }
    DotMap { children: SortedMap::from_sorted(copies) }
}

pub(super) fn merge_map<K: Element + Ord + Clone, S: Columns>(
    mine: &mut DotMap<K, S>,
    theirs: DotMap<K, S>,
    range: Range<'_>,
    walk: &mut Changing<'_>,
) {
    if theirs.is_empty() && (mine.is_empty() || walk.only_adds()) {
        return;
    }
    let (mut changed_keys, [first, last]) = (walk.changed_keys.take(), range.bounds::<K>());
    let (only_adds, inside) = (walk.only_adds(), |key: &K| range.child(key, first.as_ref(), last.as_ref()));
    let mut merge = |key: &K, mine: &mut S, theirs: S| {
        if only_adds && mine.is_empty() {
            (*mine, walk.has_changed) = (theirs, true);
        } else {
            mine.merge_range(theirs, inside(key).unwrap_or(Range::ALL), walk);
        }
        if let Some(keys) = &mut changed_keys
            && core::mem::take(&mut walk.has_changed)
        {
            keys.push(key.encode());
        }
    };
    let (mut theirs, mut others, mut emptied) =
        (theirs.children.into_entries().peekable(), Vec::new(), Vec::new());
    if !only_adds {
        let start = first.as_ref().map_or(0, |first| mine.children.partition_point(|key| key < first));
        let end = last.as_ref().map_or(mine.len(), |last| mine.children.partition_point(|key| key <= last));
        mine.children.for_each_mut_at(start..end, |key, child| {
            others.extend(core::iter::from_fn(|| theirs.next_if(|(other, _)| other < key)));
            merge(key, child, theirs.next_if(|(other, _)| other == key).map_or_default(|(_, child)| child));
            if child.is_empty() {
                emptied.push(key.clone());
            }
        });
    }
    emptied.iter().for_each(|key| drop(mine.children.remove(key)));
    for (key, theirs) in others.into_iter().chain(theirs) {
        match mine.children.entry(key) {
            Entry::Occupied(mut entry) => {
                let (key, child) = entry.pair_mut();
                merge(key, child, theirs);
            }
            Entry::Vacant(place) => {
                let mut child = S::default();
                merge(place.key(), &mut child, theirs);
                if !child.is_empty() {
                    place.insert(child);
                }
            }
        }
    }
}

pub(super) fn copy_boxed<S: Columns>(boxed: &Boxed<S>, range: Range<'_>, walk: &mut Copying<'_>) -> Boxed<S> {
    let copy = boxed.get().map(|content| content.copy_range(range, walk));
    Boxed { content: copy.filter(|copy| !copy.is_empty()).map(Into::into) }
}

pub(super) fn merge_boxed<S: Columns>(
    mine: &mut Boxed<S>,
    theirs: Boxed<S>,
    range: Range<'_>,
    walk: &mut Changing<'_>,
) {
    if theirs.content.is_some() || mine.content.is_some() && !walk.only_adds() {
        let theirs = theirs.content.map_or_default(|content| *content);
        mine.content.get_or_insert_default().merge_range(theirs, range, walk);
        mine.content.take_if(|content| content.is_empty());
    }
}

pub(super) fn copy_newtype<T: Newtype<Inner: Columns>>(
    store: &T,
    range: Range<'_>,
    walk: &mut Copying<'_>,
) -> T {
    let (mut copy, is_combined) = (T::default(), walk.is_combined);
    walk.is_combined |= T::SETTLED == Settled::Combined;
    *copy.inner_mut() = store.inner().copy_range(range, walk);
    walk.is_combined = is_combined;
    copy.follow();
    copy
}

pub(super) fn merge_newtype<T: Newtype<Inner: Columns>>(
    mine: &mut T,
    theirs: T,
    range: Range<'_>,
    walk: &mut Changing<'_>,
) {
    match walk.rule {
        Rule::Settle(settling) if T::SETTLED != Settled::Kept => {
            super::places::settle_range(mine, range, settling, walk.names);
        }
        _ => {
            let (is_combined, had_changed) = (walk.is_combined, core::mem::take(&mut walk.has_changed));
            walk.is_combined |= T::SETTLED == Settled::Combined;
            mine.inner_keeping_caches().merge_range(theirs.into_inner(), range, walk);
            if walk.has_changed {
                mine.inner_mut();
            }
            (walk.is_combined, walk.has_changed) = (is_combined, walk.has_changed || had_changed);
        }
    }
    mine.follow();
}

/// Copies the part of a record's field that is in a range.
pub fn copy_field<S: Columns>(name: &str, field: &S, copy: &mut S, range: Range<'_>, walk: &mut Copying<'_>) {
    if walk.stop.is_none()
        && let Some(range) = range.field(name)
    {
        *copy = field.copy_range(range, walk);
        walk.stop.iter_mut().for_each(|stop| stop.push(name.into()));
    }
}

/// Merges the part of a record's field that is in a range.
pub fn merge_field<S: Columns>(
    name: &str,
    mine: &mut S,
    theirs: S,
    range: Range<'_>,
    walk: &mut Changing<'_>,
) {
    if let Some(range) = range.field(name) {
        mine.merge_range(theirs, range, walk);
    }
}

/// Returns the number of names that come before one. Fields are visited in that order, which does
/// not depend on the order of their declaration.
pub const fn rank(name: &str, mut names: &[&str]) -> usize {
    let mut rank = 0;
    while let [other, rest @ ..] = names {
        let (mut a, mut b) = (other.as_bytes(), name.as_bytes());
        while let ([first, a_rest @ ..], [second, b_rest @ ..]) = (a, b)
            && *first == *second
        {
            (a, b) = (a_rest, b_rest);
        }
        if !b.is_empty() && (a.is_empty() || a[0] < b[0]) {
            rank += 1;
        }
        names = rest;
    }
    rank
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_rank_as_their_bytes_sort() {
        let names = ["b", "ab", "a", "ba", "B"];
        assert_eq!(names.map(|name| rank(name, &names)), [3, 2, 1, 4, 0]);
    }
}
