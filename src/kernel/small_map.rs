//! The changes of a map by key, in one of three forms:
//!
//! ```text
//! Sorted   [(a, ..), (b, ..)]             as it is sent; nearly always a single entry
//! Indexed  [(b, ..), (a, ..)] a: 1, b: 0  many entries that did not come in order
//! Loose    [(b, ..), (a, ..), (b, ..)]    as a transaction leaves them; sorted when it ends
//! ```

use alloc::boxed::Box;
use alloc::collections::btree_map::{BTreeMap, Values};
use alloc::vec::{IntoIter, Vec};
use core::cmp::Ordering;
use core::slice::Iter as SliceIter;

use smallvec::SmallVec;

use super::Change;

/// The changes of a map by key: a vector that is sorted, or indexed if many arrive out of order.
///
/// It is a vector rather than inline storage, because records may contain themselves.
#[derive(Clone, Debug)]
pub(crate) enum SmallMap<K, V> {
    Sorted(Vec<(K, V)>),
    Indexed(Vec<(K, V)>, Box<Index<K>>),
    /// Entries as [`push`](SmallMap::push) leaves them: in any order, and possibly two with one
    /// key. They occur only within a transaction.
    Loose(Vec<(K, V)>),
}

/// The position of each key. A tree of the entries themselves would be compiled once for each type of change.
#[derive(Clone, Debug)]
pub(crate) struct Index<K>(BTreeMap<K, usize>);

/// The number of entries beyond which inserting into the middle of a vector costs more than an index.
const FEW: usize = 32;

impl<K, V> SmallMap<K, V> {
    pub(crate) fn of_one(key: K, value: V) -> Self {
        SmallMap::Sorted(alloc::vec![(key, value)])
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        match self {
            SmallMap::Sorted(pairs) | SmallMap::Loose(pairs) => Iter::Vec(pairs.iter()),
            SmallMap::Indexed(pairs, index) => Iter::Indexed(pairs, index.0.values()),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unordered().is_empty()
    }

    pub(crate) fn is_sorted(&self) -> bool {
        !matches!(self, SmallMap::Loose(_))
    }

    pub(crate) fn is_indexed(&self) -> bool {
        matches!(self, SmallMap::Indexed(..))
    }

    /// Returns the entries in any order, which is faster.
    #[inline]
    pub(crate) fn unordered(&self) -> &[(K, V)] {
        let (SmallMap::Sorted(pairs) | SmallMap::Indexed(pairs, _) | SmallMap::Loose(pairs)) = self;
        pairs
    }

    /// Calls a function with each value, in any order.
    #[inline]
    pub(crate) fn for_each_value(&mut self, mut call: impl FnMut(&mut V)) {
        let (SmallMap::Sorted(pairs) | SmallMap::Indexed(pairs, _) | SmallMap::Loose(pairs)) = self;
        pairs.iter_mut().for_each(|(_, value)| call(value));
    }

    /// Returns the last entry, in whatever order they are.
    pub(crate) fn last_mut(&mut self) -> Option<(&K, &mut V)> {
        self.unindexed().last_mut().map(|(key, value)| (&*key, value))
    }

    /// Removes the last entry.
    pub(crate) fn pop(&mut self) {
        self.unindexed().pop();
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.unindexed().retain_mut(|(key, value)| keep(key, value));
    }

    /// Returns the entries, after moving them into the order of the index, if there is one. It compares no keys.
    fn unindexed(&mut self) -> &mut Vec<(K, V)> {
        if let SmallMap::Indexed(pairs, index) = self {
            permute(pairs, &mut index.0.values().copied().collect::<Vec<_>>());
            *self = SmallMap::Sorted(core::mem::take(pairs));
        }
        let (SmallMap::Sorted(pairs) | SmallMap::Indexed(pairs, _) | SmallMap::Loose(pairs)) = self;
        pairs
    }
}

impl<K: Ord + Clone, V: Change> SmallMap<K, V> {
    /// Returns the value of `key`, after inserting a default one if there is none.
    pub(crate) fn entry(&mut self, key: K) -> &mut V {
        if self.is_empty() {
            // The first key is compared with nothing.
            return self.append(key);
        }
        self.prepare_for(&key);
        match self {
            SmallMap::Indexed(pairs, index) => {
                let place = *index.0.entry(key.clone()).or_insert(pairs.len());
                if place == pairs.len() {
                    pairs.push((key, V::default()));
                }
                &mut pairs[place].1
            }
            SmallMap::Sorted(pairs) | SmallMap::Loose(pairs) => {
                // Keys that come in order are appended without a search.
                let place = if pairs.last().is_none_or(|(last, _)| *last < key) {
                    pairs.push((key, V::default()));
                    pairs.len() - 1
                } else {
                    pairs.binary_search_by(|(k, _)| k.cmp(&key)).unwrap_or_else(|place| {
                        pairs.insert(place, (key, V::default()));
                        place
                    })
                };
                &mut pairs[place].1
            }
        }
    }

    /// Sorts the keys, and builds an index if there are many and `key` belongs in their middle.
    fn prepare_for(&mut self, key: &K) {
        let was_loose = !self.is_sorted();
        self.sort();
        // Loose entries are sorted once and get an index, which keeps their order.
        if let SmallMap::Sorted(pairs) = self
            && pairs.len() >= FEW
            && (was_loose || pairs.last().is_some_and(|(last, _)| last >= key))
        {
            // If a key panics meanwhile, nothing has changed.
            let mut index = Box::new(Index(BTreeMap::new()));
            for (place, (key, _)) in pairs.iter().enumerate() {
                index.0.insert(key.clone(), place);
            }
            *self = SmallMap::Indexed(core::mem::take(pairs), index);
        }
    }

    /// Returns a new value for `key`, which may have another one until they are
    /// [sorted](Self::sort). With many entries this is much faster than [`entry`](Self::entry).
    pub(crate) fn push(&mut self, key: K) -> &mut V {
        match self {
            // Inserting each of a few entries in order costs less than sorting them at the end.
            SmallMap::Sorted(pairs) if (1..FEW).contains(&pairs.len()) => self.entry(key),
            // An index has one entry for each key.
            SmallMap::Indexed(..) => self.entry(key),
            SmallMap::Sorted(_) | SmallMap::Loose(_) => self.append(key),
        }
    }

    /// Inserts like [`push`](Self::push), without comparing keys, so that no key can panic. Slow with
    /// an index.
    pub(crate) fn append(&mut self, key: K) -> &mut V {
        if let SmallMap::Sorted(pairs) = self
            && pairs.is_empty()
        {
            // The usual case is a change of one key.
            *pairs = Vec::with_capacity(1);
        } else if self.is_sorted() {
            self.loosen();
        }
        let (SmallMap::Sorted(pairs) | SmallMap::Indexed(pairs, _) | SmallMap::Loose(pairs)) = self;
        // Unlike `push`, this makes room first. So the change of a large record is built in its place.
        pairs.extend(core::iter::once_with(|| (key, V::default())));
        &mut pairs.last_mut().expect("it was pushed").1
    }

    /// Returns a value for `key`: a new one, except with an index.
    pub(crate) fn place(&mut self, key: K) -> &mut V {
        if self.is_indexed() { self.entry(key) } else { self.append(key) }
    }

    /// Adds all entries of `other`, without comparing keys.
    pub(crate) fn append_all(&mut self, other: Self) {
        self.loosen();
        if let SmallMap::Loose(pairs) = self {
            pairs.extend(other);
        }
    }

    /// Allows entries in any order, and two with one key.
    fn loosen(&mut self) {
        *self = SmallMap::Loose(core::mem::take(self.unindexed()));
    }

    /// Sorts the keys, and combines the entries of each key.
    #[inline]
    pub(crate) fn sort(&mut self) {
        if !self.is_sorted() {
            self.sort_loose();
        }
    }

    fn sort_loose(&mut self) {
        if let SmallMap::Loose(pairs) = self {
            // Transactions often write keys in order, which needs no sorting.
            if pairs.is_sorted_by(|(a, _), (b, _)| a < b) {
                *self = SmallMap::Sorted(core::mem::take(pairs));
                return;
            }
            sort_by(pairs, |(a, _), (b, _)| a.cmp(b));
            pairs.dedup_by(|(again, more), (key, value)| {
                let is_same = again == key;
                if is_same {
                    // Keys inside are sorted later, when one of them is looked up.
                    value.append(core::mem::take(more));
                }
                is_same
            });
            *self = SmallMap::Sorted(core::mem::take(pairs));
        }
    }

    /// Adds the entries of `other`.
    pub(crate) fn union(&mut self, mut other: Self) {
        // The entries of the smaller map are looked up.
        if self.iter().len() < other.iter().len() {
            core::mem::swap(self, &mut other);
        }
        other.into_iter().for_each(|(key, value)| self.entry(key).union(value));
    }
}

/// Sorts stably by sorting indices, since items are large. If a key panics when it is compared, no
/// item has moved. A map that is cleared and filled again leaves two sorted runs, which take `O(n)`.
pub(super) fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let mut order: SmallVec<usize, FEW> = (0..items.len()).collect();
    let by_item = |a: &usize, b: &usize| compare(&items[*a], &items[*b]);
    if cfg!(debug_assertions) {
        // Each closure gets its own copy of the sort, which only pays in optimised builds.
        order.sort_by(&by_item as &dyn Fn(&usize, &usize) -> Ordering);
    } else {
        order.sort_by(by_item);
    }
    permute(items, &mut order);
}

/// Moves the item at `order[n]` to `n`, one cycle of the permutation after the other.
fn permute<T>(items: &mut [T], order: &mut [usize]) {
    for first in 0..items.len() {
        let mut at = first;
        loop {
            let from = core::mem::replace(&mut order[at], at);
            if from == first {
                break;
            }
            items.swap(at, from);
            at = from;
        }
    }
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap::Sorted(Vec::new())
    }
}

/// The pairs must be sorted and have different keys.
impl<K: Ord, V> From<Vec<(K, V)>> for SmallMap<K, V> {
    fn from(pairs: Vec<(K, V)>) -> Self {
        debug_assert!(pairs.is_sorted_by(|a, b| a.0 < b.0));
        SmallMap::Sorted(pairs)
    }
}

/// The same holds for these.
impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        Vec::from_iter(pairs).into()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SmallMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SmallMap<K, V> {}

pub(crate) enum Iter<'a, K, V> {
    Vec(SliceIter<'a, (K, V)>),
    Indexed(&'a [(K, V)], Values<'a, K, usize>),
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let (key, value) = match self {
            Iter::Vec(pairs) => pairs.next()?,
            Iter::Indexed(pairs, places) => &pairs[*places.next()?],
        };
        Some((key, value))
    }

    /// Exact, since some formats write the length first.
    fn size_hint(&self) -> (usize, Option<usize>) {
        match self {
            Iter::Vec(pairs) => pairs.size_hint(),
            Iter::Indexed(_, places) => places.size_hint(),
        }
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}

impl<K, V> IntoIterator for SmallMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<(K, V)>;

    fn into_iter(mut self) -> IntoIter<(K, V)> {
        core::mem::take(self.unindexed()).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::kernel::{DotsChange, Event};
    use crate::{Dot, ReplicaId};

    fn event(n: u64) -> Event<()> {
        Event { dot: Dot::trusted(ReplicaId::from_u128(1), n), add: Some(()), kills: SmallVec::new() }
    }

    type Small = SmallMap<u8, DotsChange<()>>;
    type Tree = BTreeMap<u8, DotsChange<()>>;

    /// Each step adds an event under a key, in one of the two ways.
    fn both(steps: &[(u8, bool)], first: u64) -> (Small, Tree) {
        let (mut small, mut tree) = (Small::default(), Tree::default());
        for ((key, pushes), n) in steps.iter().zip(first..) {
            if *pushes { small.push(*key) } else { small.entry(*key) }.insert(event(n));
            tree.entry(*key).or_default().insert(event(n));
        }
        small.sort();
        (small, tree)
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn behaves_as_a_tree(
            steps in prop::collection::vec((0..80u8, prop::bool::weighted(0.9)), 0..120),
            more in prop::collection::vec((0..80u8, any::<bool>()), 0..60),
        ) {
            let ((mut small, mut tree), (small2, tree2)) = (both(&steps, 1), both(&more, 1_000));
            prop_assert!(small.iter().eq(tree.iter()));
            small.union(small2);
            for (key, change) in tree2 {
                tree.entry(key).or_default().union(change);
            }
            prop_assert!(small.iter().eq(tree.iter()));
            prop_assert!(small.clone().into_iter().eq(tree.clone()));
            small.retain(|key, _| key % 3 != 0);
            tree.retain(|key, _| key % 3 != 0);
            prop_assert_eq!(small.is_empty(), tree.is_empty());
            prop_assert!(small.is_sorted());
            prop_assert!(small.into_iter().eq(tree));
        }
    }
}
