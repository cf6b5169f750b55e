//! The marks of a text by their places: a mark or a keystroke costs as much as the marks around it,
//! and not as all.
//!
//! ```text
//! levels    [ . . . . . . . . . . . ]  [ . . . . ]  [ . ]     each more than twice the next one
//! a level   sorted by the beginnings: a search tree with its root in the middle, in which each
//!           mark knows the furthest end below it
//! ```
//!
//! Positions change with each keystroke, but the order of two anchors never does. So the index has
//! anchors, and looks up positions while it searches.
//!
//! A level is an interval tree (Cormen et al., *Introduction to Algorithms*). Levels are merged as
//! in Bentley and Saxe, *Decomposable Searching Problems* (1980).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

use super::{Mark, Parts};
use crate::causality::{Dot, Names};
use crate::kernel::{Anchor, Chars, Key, Newtype, Seq, Value};

/// All marks of a text, and some that were removed since.
#[derive(Clone)]
pub(super) struct Index<K> {
    levels: Vec<Vec<Entry<K>>>,
    /// The marks with an anchor that has no place yet, by its character.
    waiting: BTreeMap<Dot, Vec<Entry<K>>>,
    /// The numbers of marks that were added, and of those that were removed since.
    added: usize,
    removed: usize,
}

#[derive(Clone)]
struct Entry<K> {
    name: K,
    dot: Dot,
    from: Anchor,
    to: Anchor,
    /// The place of the mark with the furthest end in this one's subtree, from the beginning of that.
    furthest: usize,
}

/// A text with its marks, and the names of their state. The text must be unpacked.
pub(super) struct View<'a, K: Key, V: Value> {
    pub(super) parts: &'a Parts<K, V>,
    pub(super) names: &'a Names,
}

impl<'a, K: Key, V: Value> View<'a, K, V> {
    pub(super) fn text(&self) -> &'a Seq<Chars> {
        self.parts.text.inner()
    }

    /// Returns a live mark.
    pub(super) fn mark(&self, name: &K, dot: Dot) -> Option<&'a Mark<V>> {
        self.parts.marks.get(name)?.get(self.names, dot)
    }

    /// Returns all marks.
    pub(super) fn marks(&self) -> impl Iterator<Item = (&'a K, Dot, &'a Mark<V>)> + use<'a, K, V> {
        let names = self.names;
        let marks = self.parts.marks.iter();
        marks.flat_map(move |(name, marks)| marks.with_dots(names).map(move |(dot, mark)| (name, dot, mark)))
    }

    /// Returns the positions of a mark; `None` if one of its ends has not arrived.
    pub(super) fn range(&self, (_, (from, to, _)): &Mark<V>) -> Option<Range<usize>> {
        Some(self.text().position(self.names, from)?..self.text().position(self.names, to)?)
    }
}

impl<K: Key> Index<K> {
    /// Creates the index of all marks. `O(m log m)`
    pub(super) fn of<V: Value>(view: &View<'_, K, V>) -> Self {
        let mut index = Index { levels: Vec::new(), waiting: BTreeMap::new(), added: 0, removed: 0 };
        index.update(view, view.marks().map(|(name, dot, _)| (name.clone(), dot)), 0);
        index
    }

    /// Adds those of some new marks that are live, and counts removed ones, which searches skip.
    pub(super) fn update<V: Value>(
        &mut self,
        view: &View<'_, K, V>,
        marks: impl IntoIterator<Item = (K, Dot)>,
        removed: usize,
    ) {
        let entries = marks.into_iter().filter_map(|(name, dot)| {
            let (_, (from, to, _)) = view.mark(&name, dot)?;
            Some(Entry { name, dot, from: *from, to: *to, furthest: 0 })
        });
        let entries: Vec<_> = entries.collect();
        self.added += entries.len();
        self.removed += removed;
        self.place(view, entries);
    }

    /// Returns true if most of the index is of removed marks, so that a new one pays.
    pub(super) fn is_stale(&self) -> bool {
        2 * self.removed > self.added
    }

    /// Returns true if some marks were removed since the index was made.
    pub(super) fn has_removed(&self) -> bool {
        self.removed > 0
    }

    /// Returns true if some marks have arrived before their characters.
    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Places the marks that have waited for the elements below some new ones.
    pub(super) fn wake<V: Value>(&mut self, view: &View<'_, K, V>, new: impl IntoIterator<Item = Dot>) {
        if self.has_waiting() {
            let mut woken = Vec::new();
            view.text().each_below(view.names, new, |dots| {
                while let Some((&dot, _)) = self.waiting.range(dots.clone()).next() {
                    woken.extend(self.waiting.remove(&dot).into_iter().flatten());
                }
            });
            self.place(view, woken);
        }
    }

    /// Makes a level of some marks and of the levels that are not much longer.
    fn place<V: Value>(&mut self, view: &View<'_, K, V>, mut entries: Vec<Entry<K>>) {
        while let Some(level) = self.levels.pop_if(|level| level.len() <= 2 * entries.len()) {
            entries.extend(level);
        }
        let mut ranked = Vec::new();
        for entry in entries.into_iter().filter(|entry| view.mark(&entry.name, entry.dot).is_some()) {
            match [entry.from, entry.to].map(|anchor| view.text().rank(view.names, &anchor)) {
                // A forged mark may end before it begins, and never has a character.
                [Ok(from), Ok(to)] => ranked.extend((from < to).then_some((from, to, entry))),
                [Err(missing), _] | [_, Err(missing)] => self.waiting.entry(missing).or_default().push(entry),
            }
        }
        ranked.sort_by_key(|(from, ..)| *from);
        if note_furthest(&mut ranked).is_some() {
            self.levels.push(ranked.into_iter().map(|(.., entry)| entry).collect());
        }
    }

    /// Visits the live marks that overlap or touch a range. `O(log² m)`, and `O(log m)` for each.
    pub(super) fn visit<'a, V: Value>(
        &'a self,
        view: &View<'a, K, V>,
        range: &Range<usize>,
        mut visit: impl FnMut(&'a K, Dot, &'a Mark<V>),
    ) {
        let at = |anchor| view.text().position(view.names, anchor);
        let mut trees: Vec<&[Entry<K>]> = self.levels.iter().map(Vec::as_slice).collect();
        while let Some(tree) = trees.pop() {
            let (left, [root, right @ ..]) = tree.split_at(tree.len() / 2) else { continue };
            // Everything here ends before the range.
            if at(&tree[root.furthest].to) < Some(range.start) {
                continue;
            }
            trees.push(left);
            if at(&root.from) <= Some(range.end) {
                trees.push(right);
                if at(&root.to) >= Some(range.start)
                    && let Some(mark) = view.mark(&root.name, root.dot)
                {
                    visit(&root.name, root.dot, mark);
                }
            }
        }
    }
}

/// Notes the furthest end in each subtree of some marks with the ranks of their ends. Returns its
/// place in the whole tree.
fn note_furthest<R: Ord, K>(tree: &mut [(R, R, Entry<K>)]) -> Option<usize> {
    let middle = tree.len().checked_sub(1).map(|_| tree.len() / 2)?;
    let left = note_furthest(&mut tree[..middle]);
    let right = note_furthest(&mut tree[middle + 1..]).map(|at| middle + 1 + at);
    let furthest = [left, Some(middle), right].into_iter().flatten().max_by_key(|at| &tree[*at].1)?;
    tree[middle].2.furthest = furthest;
    Some(furthest)
}
