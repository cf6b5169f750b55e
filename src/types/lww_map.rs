//! The map of plain values, of which the latest wins: a [`DotMap`] of registers.

use alloc::collections::BTreeMap;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{DotMap, Edit, Entries, Key, Newtype, Value};
use crate::types::LwwRegister;

/// Plain values by key. Of concurrent writes to a key, the latest wins, by clock.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(k, x)` at 3 o'clock | `insert(k, y)` at 4 o'clock | `y` under `k` |
/// | `insert(k, x)` | `remove(k)` | `x` under `k`, whatever the clocks say |
/// | `insert(j, x)` | `insert(k, y)` | both |
/// | `remove(k)` | `remove(k)` | no `k` |
/// | `insert(k, x)` | `clear()` | `x` under `k`, and nothing else that the clearing had seen |
/// | `insert(k, x)` | `retain(keep)`, which rejects `k` | `x` under `k` |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(key, value)`, `remove(&key)`, `retain(keep)`, `clear()`, `extend(pairs)`.
///
/// # Example
///
/// ```
/// use rejoin::{LwwMap, Replica};
///
/// let mut a = Replica::<LwwMap<&str, u32>>::new();
/// let mut b = Replica::<LwwMap<&str, u32>>::new();
/// a.edit_at(1_000, |settings| settings.insert("volume", 3));
/// b.edit_at(2_000, |settings| {
///     settings.insert("volume", 7);
///     settings.insert("brightness", 5);
/// });
///
/// a.join_ref(b.state());
/// assert_eq!(a.get("volume"), Some(&7));
/// assert_eq!(a.len(), 2);
/// ```
///
/// # Cost
///
/// `O(log n)`; 16 bytes per key beside key and value, and the tree's slack. Removed keys leave
/// nothing behind.
///
/// # Not for
///
/// Values that should be merged: use a [`Map`](crate::Map) of a type that merges them.
///
/// # Where it comes from
///
/// The tables of Cassandra and the maps of Akka and Automerge, whose removals are writes with a
/// time of their own. Here a removal removes the writes that it has seen, so a fast clock elsewhere
/// cannot undo a removal, and a removal cannot hide a write that it has not seen.
#[derive(Clone)]
pub struct LwwMap<K, V> {
    values: DotMap<K, LwwRegister<V>>,
}

impl<K: Ord, V> LwwMap<K, V> {
    /// Returns the latest value of `key`. `O(log n)`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.values.get(key)?.get()
    }

    /// Returns true if `key` has a value. `O(log n)`.
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.values.get(key).is_some()
    }
}

impl<K, V> LwwMap<K, V> {
    /// Returns the number of keys. `O(1)`.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Returns true if there are no keys.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the least key with its latest value. `O(log n)`.
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    /// Returns the greatest key with its latest value. `O(log n)`.
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    /// Returns the keys with their latest values, in the order of the keys.
    pub fn iter(&self) -> Iter<'_, K, V> {
        // A key leaves the map with its last write, so each key here has a value.
        self.values.iter().filter_map(|(key, value)| Some((key, value.get()?)))
    }

    /// Returns the keys, in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the latest values, in the order of the keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

type Iter<'a, K, V> = core::iter::FilterMap<
    Entries<'a, K, LwwRegister<V>>,
    fn((&'a K, &'a LwwRegister<V>)) -> Option<(&'a K, &'a V)>,
>;

impl<K: Ord + Clone, V: Clone + Eq> Edit<'_, LwwMap<K, V>> {
    /// Sets the value of `key`. Returns true if it had none before. `O(log n)`.
    pub fn insert(&mut self, key: K, value: V) -> bool {
        let mut place = self.inner().into_place(key);
        let is_new = place.is_empty();
        place.set(value);
        is_new
    }

    /// Removes the key. Returns true if it had a value; otherwise nothing happens. `O(log n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner().remove(key)
    }

    /// Removes the keys for which `keep` returns false. `O(n)`.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &V) -> bool) {
        // Each key has a value, so `keep` decides about all of them.
        self.inner().retain(|key, value| value.get().is_none_or(|value| keep(key, value)));
    }

    /// Removes all keys.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Extend<(K, V)> for Edit<'_, LwwMap<K, V>> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, pairs: I) {
        pairs.into_iter().for_each(|(key, value)| _ = self.insert(key, value));
    }
}

impl<K: Key, V: Value> Newtype for LwwMap<K, V> {
    type Inner = DotMap<K, LwwRegister<V>>;

    fn inner(&self) -> &Self::Inner {
        &self.values
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.values
    }

    fn into_inner(self) -> Self::Inner {
        self.values
    }

    fn is_visible(&self) -> bool {
        // Each key has a value, so the children need not be searched.
        !self.is_empty()
    }
}

impl<K, V> Default for LwwMap<K, V> {
    fn default() -> Self {
        LwwMap { values: DotMap::default() }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for LwwMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for LwwMap<K, V> {}

/// Compares the keys and their latest values, one by one and in order.
impl<K: PartialEq<L>, V: PartialEq<W>, L, W> PartialEq<BTreeMap<L, W>> for LwwMap<K, V> {
    fn eq(&self, other: &BTreeMap<L, W>) -> bool {
        // `zip` ends with the shorter side, so the lengths must be equal.
        self.len() == other.len() && self.iter().zip(other).all(|((key, v), (k, w))| key == k && v == w)
    }
}

impl<'a, K, V> IntoIterator for &'a LwwMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for LwwMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
