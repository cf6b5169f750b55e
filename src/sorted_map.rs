//! The map under every [`DotMap`](crate::kernel::DotMap): a B-tree whose branches count their entries.
//!
//! ```text
//! Leaf     [ a b c ]                        a map of up to 32 entries is one vector
//! Branch   8 entries   [ d    g ]           the entries between its children
//!            [ a b c ]  [ e f ]  [ h ]
//! ```
//!
//! It differs from `BTreeMap` in three ways. The counts find an entry by its index. A node allocates
//! as it fills, so a small map is small. Keys that arrive in order leave the nodes nearly full.
//!
//! Each branch remembers the child of the last write, and a search tries that first (the path hints of
//! Baker's `tidwall/btree`). So a hot key, an end of a queue, and keys in order take two comparisons in a branch.
//!
//! A search compares keys and changes nothing. All changes then follow its [`Path`], and only move
//! entries. So a key that panics when it is compared or dropped leaves the tree intact.

mod iter;
mod node;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::ops::{Bound, Range, RangeBounds};

pub use self::iter::Entries;
use self::iter::IntoEntries;
use self::node::{Node, Path, search};

/// An ordered map that also finds entries by their index: an order-statistic tree.
///
/// It is not replicated. A [`DotMap`](crate::kernel::DotMap) keeps its keys in one, and it can serve as
/// an index beside a store.
///
/// ```
/// use rejoin::kernel::SortedMap;
///
/// let mut squares: SortedMap<u32, u32> = (0..1_000).map(|n| (n, n * n)).collect();
/// squares.remove(&0);
/// assert_eq!(squares.iter().nth(499), Some((&500, &250_000)));
/// assert_eq!(squares.partition_point(|n| *n < 500), 499);
/// ```
#[derive(Clone)]
pub struct SortedMap<K, V> {
    root: Node<K, V>,
}

impl<K, V> SortedMap<K, V> {
    /// Returns the number of entries. `O(1)`.
    pub fn len(&self) -> usize {
        self.root.len()
    }

    /// Returns true if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the entries, in the order of their keys. Skipping any number of them is `O(log n)`.
    #[inline]
    pub fn iter(&self) -> Entries<'_, K, V> {
        Entries::new(&self.root, 0..self.len())
    }

    /// Returns the number of keys for which `is_before` returns true. They must precede all others.
    /// `O(log n)`.
    pub fn partition_point(&self, mut is_before: impl FnMut(&K) -> bool) -> usize {
        let (Ok(path) | Err(path)) =
            self.root.find(|key| if is_before(key) { Ordering::Less } else { Ordering::Greater });
        self.root.index_of_gap(path)
    }

    /// Creates a map from entries with ascending keys. `O(n)`.
    pub(crate) fn from_sorted(entries: Vec<(K, V)>) -> Self {
        SortedMap { root: Node::of(entries) }
    }

    /// Returns the most bytes that [`from_sorted`](Self::from_sorted) allocates for `n` entries.
    pub(crate) fn bytes_of(n: usize) -> u64 {
        Node::<K, V>::bytes_of(n)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn into_entries(self) -> IntoEntries<K, V> {
        IntoEntries::new(self.root)
    }

    /// Returns the entries at some indices. A range that ends before its start has none.
    pub(crate) fn at(&self, indices: Range<usize>) -> Entries<'_, K, V> {
        Entries::new(&self.root, indices.start..indices.end.max(indices.start))
    }

    /// Inserts an entry at the index where its key belongs, without comparing any.
    #[cfg(feature = "std")]
    pub(crate) fn insert_at(&mut self, index: usize, key: K, value: V) {
        self.root.insert(self.root.path_to_gap(index), (key, value));
    }

    #[cfg(feature = "std")]
    pub(crate) fn remove_at(&mut self, index: usize) -> (K, V) {
        self.root.remove(self.root.path_to(index))
    }

    /// Calls `visit` for each entry, in order.
    pub(crate) fn for_each_mut(&mut self, mut visit: impl FnMut(&K, &mut V)) {
        self.root.for_each_mut(&mut visit);
    }

    /// Calls `visit` for the entries at some indices, in order.
    pub(crate) fn for_each_mut_at(&mut self, mut indices: Range<usize>, mut visit: impl FnMut(&K, &mut V)) {
        while !indices.is_empty() {
            let run = self.root.run_mut(self.root.path_to(indices.start));
            let len = run.len().min(indices.len());
            run[..len].iter_mut().for_each(|(key, value)| visit(key, value));
            indices.start += len;
        }
    }

    /// Removes the entries for which `keep` returns false, each before the next one is visited.
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let mut index = 0;
        while index < self.len() {
            let mut path = self.root.path_to(index);
            let run = self.root.run_mut(path);
            let kept = run.iter_mut().position(|(key, value)| !keep(key, value));
            let visited = kept.unwrap_or(run.len());
            crate::counts::visited(visited);
            index += visited;
            if kept.is_some() {
                path.at += visited;
                self.root.remove(path);
            }
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Sets the value of a key, and returns the former one. `O(log n)`.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.entry(key) {
            Entry::Occupied(mut entry) => Some(core::mem::replace(entry.get_mut(), value)),
            Entry::Vacant(place) => {
                place.insert(value);
                None
            }
        }
    }

    /// Removes a key, and returns its value. `O(log n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.remove_entry(key).map(|(_, value)| value)
    }

    pub(crate) fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        self.occupied(key).map(OccupiedEntry::remove)
    }

    /// Returns the value of a key. `O(log n)`.
    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = &self.root;
        while let Some((_, child)) = node.hinted(|other| other.borrow().cmp(key)) {
            node = child;
        }
        loop {
            let entries = node.entries();
            match search(entries, |other| other.borrow().cmp(key)) {
                Ok(at) => return Some(&entries[at].1),
                Err(at) => node = node.children().get(at)?,
            }
        }
    }

    /// Returns the entry of a key, to change or remove it without another search.
    #[inline]
    pub(crate) fn occupied<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<OccupiedEntry<'_, K, V>>
    where
        K: Borrow<Q>,
    {
        let path = self.root.find(|other| other.borrow().cmp(key)).ok()?;
        Some(OccupiedEntry { root: &mut self.root, path })
    }

    #[inline]
    pub(crate) fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.root.find(|other| other.cmp(&key)) {
            Ok(path) => Entry::Occupied(OccupiedEntry { root: &mut self.root, path }),
            Err(path) => Entry::Vacant(VacantEntry { root: &mut self.root, path, key }),
        }
    }

    pub(crate) fn range<Q: Ord + ?Sized>(&self, range: impl RangeBounds<Q>) -> Entries<'_, K, V>
    where
        K: Borrow<Q>,
    {
        self.at(self.indices_of(&range))
    }

    pub(crate) fn indices_of<Q: Ord + ?Sized>(&self, range: &impl RangeBounds<Q>) -> Range<usize>
    where
        K: Borrow<Q>,
    {
        let before = |key: &Q| self.partition_point(|other| other.borrow() < key);
        let through = |key: &Q| self.partition_point(|other| other.borrow() <= key);
        let start = match range.start_bound() {
            Bound::Included(key) => before(key),
            Bound::Excluded(key) => through(key),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(key) => through(key),
            Bound::Excluded(key) => before(key),
            Bound::Unbounded => self.len(),
        };
        start..end
    }
}

/// The outcome of a search.
pub(crate) enum Entry<'a, K, V> {
    Occupied(OccupiedEntry<'a, K, V>),
    Vacant(VacantEntry<'a, K, V>),
}

impl<'a, K, V: Default> Entry<'a, K, V> {
    #[inline]
    pub(crate) fn or_default(self) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut().1,
            Entry::Vacant(place) => place.insert(V::default()),
        }
    }
}

pub(crate) struct OccupiedEntry<'a, K, V> {
    root: &'a mut Node<K, V>,
    path: Path,
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    #[inline]
    pub(crate) fn get_mut(&mut self) -> &mut V {
        self.pair_mut().1
    }

    #[inline]
    pub(crate) fn pair_mut(&mut self) -> (&K, &mut V) {
        let (key, value) = &mut self.root.run_mut(self.path)[0];
        (key, value)
    }

    #[inline]
    pub(crate) fn into_mut(self) -> (&'a K, &'a mut V) {
        let (key, value) = &mut self.root.run_mut(self.path)[0];
        (key, value)
    }

    #[inline]
    pub(crate) fn remove(self) -> (K, V) {
        self.root.remove(self.path)
    }
}

pub(crate) struct VacantEntry<'a, K, V> {
    root: &'a mut Node<K, V>,
    path: Path,
    key: K,
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub(crate) fn key(&self) -> &K {
        &self.key
    }

    #[inline]
    pub(crate) fn insert(self, value: V) -> &'a mut V {
        self.root.insert(self.path, (self.key, value))
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        SortedMap { root: Node::default() }
    }
}

/// The map keeps the first entry of each duplicate key.
impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by(|(a, _), (b, _)| a.cmp(b));
        entries.dedup_by(|(a, _), (b, _)| a == b);
        SortedMap::from_sorted(entries)
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Entries<'a, K, V>;

    fn into_iter(self) -> Entries<'a, K, V> {
        self.iter()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}
