//! The map of stores, each of which is merged on its own.
//!
//! ```text
//! children   "tea"  -> Counter { A:1 = 5 }
//!            "eve"  -> DwFlag { B:2 = disable }      there, but not present: see `Map`
//! ```

use alloc::collections::BTreeMap;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{DotMap, DotStore, Edit, Entries, Key, Newtype};

/// Values by key, each of which is merged on its own: registers, counters, sets, records, other
/// maps.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | write under `k` | write under `k` | the outcome for the type of the values |
/// | write under `k` | `remove(k)` | `k` with that write alone; earlier writes are gone |
/// | write under `j` | write under `k` | both |
/// | `remove(k)` | `remove(k)` | no `k` |
/// | write under `k` | `clear()` | `k` with that write alone |
/// | write under `k` | `retain(keep)`, which rejects `k` | `k` with that write alone |
///
/// This holds at every level: if an outer key is removed while another replica writes under one of
/// its inner keys, that write alone remains.
///
/// # When a key is present
///
/// A key is present if a reader can see something under it: a member of a set, a value of a
/// register, an enabled flag, an increment of a [`Counter`](crate::Counter) (even if increments sum
/// to 0), a present key of a map, or any of these in a field of a record. Removals that an
/// [`RwSet`](crate::RwSet) or a [`DwFlag`](crate::DwFlag) keeps do not count. They still exist, and
/// [`remove`](Edit::remove) removes them too, even under a key that is not present.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `entry(key)`
/// and `get_mut(&key)`, which return handles to the value, `remove(&key)`, `retain(keep)`,
/// `clear()`.
///
/// # Example
///
/// ```
/// use rejoin::{Counter, Map, Replica};
///
/// let mut a = Replica::<Map<&str, Counter>>::new();
/// a.edit(|votes| votes.entry("tea").add(5));
/// let mut b = a.fork();
///
/// a.edit(|votes| votes.remove("tea"));
/// b.edit(|votes| {
///     votes.entry("tea").add(1);
///     votes.entry("milk").add(1);
/// });
///
/// a.join_ref(b.state());
/// assert_eq!(a.get("tea").map(Counter::get), Some(1)); // not 6: the five were removed
/// assert_eq!(a.get("milk").map(Counter::get), Some(1));
/// ```
///
/// # Cost
///
/// `O(log n)` beside the cost of the value. Removed keys leave nothing behind, unless their values
/// do.
///
/// Looking up a key also checks whether it is present. That is `O(1)` for most values. A record is
/// searched field by field, and a map or an [`RwSet`](crate::RwSet) key by key, until something is
/// found. A set of which all members were removed therefore costs `O(removals)`, until they are
/// [settled](crate::Causal::settle). A stored count would avoid the search, but each merge would
/// have to maintain it.
///
/// # Not for
///
/// Plain lattices such as [`GCounter`](crate::GCounter), which cannot be removed. For maps of those
/// use a `BTreeMap<K, L>`, which is a [lattice](crate::lattice) itself.
///
/// # Where it comes from
///
/// The nested maps of Riak and the delta CRDTs of Almeida, Shoker and Baquero (2018). Here the
/// values have no clocks: all dots belong to the root, so a value that is removed and written again
/// is not confused with the old one.
#[derive(Clone)]
pub struct Map<K, S> {
    children: DotMap<K, S>,
}

impl<K: Ord, S: DotStore> Map<K, S> {
    /// Returns the value of `key`, if the key is present. `O(log n)`, and [the cost](Self#cost) of
    /// checking whether it is present.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&S>
    where
        K: Borrow<Q>,
    {
        // A key may be there only for a removal that its value keeps.
        self.children.get(key).filter(|child| child.is_present())
    }

    /// Returns true if the key is present. Costs as much as [`get`](Self::get).
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }
}

impl<K, S: DotStore> Map<K, S> {
    /// Returns the number of present keys. `O(n)`.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns true if no key is present.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the least key with its value. `O(log n)`, and [the cost](Self#cost) of checking
    /// which key is present.
    pub fn first_key_value(&self) -> Option<(&K, &S)> {
        self.iter().next()
    }

    /// Returns the greatest key with its value. Costs as much as
    /// [`first_key_value`](Self::first_key_value).
    pub fn last_key_value(&self) -> Option<(&K, &S)> {
        self.iter().next_back()
    }

    /// Returns the present keys with their values, in the order of the keys.
    pub fn iter(&self) -> Iter<'_, K, S> {
        self.children.iter().filter(|(_, child)| child.is_present())
    }

    /// Returns the present keys, in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the values of the present keys, in the order of the keys.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &S> {
        self.iter().map(|(_, value)| value)
    }
}

type Iter<'a, K, S> = core::iter::Filter<Entries<'a, K, S>, fn(&(&'a K, &'a S)) -> bool>;

impl<'a, K: Ord + Clone, S: DotStore> Edit<'a, Map<K, S>> {
    /// Returns a handle to the present or future value of `key`. Only writing through it changes
    /// anything. `O(log n)`.
    ///
    /// The handle borrows this one. To bind the end of a longer chain to a variable, see
    /// [`into_entry`](Self::into_entry).
    pub fn entry(&mut self, key: K) -> S::Edit<'_> {
        self.inner().into_entry(key)
    }

    /// Returns a handle to the value of `key`, if the key is present. Costs as much as
    /// [`get`](Map::get).
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<S::Edit<'_>>
    where
        K: Borrow<Q>,
    {
        // A key that is there only for a kept removal counts as missing, as in `get`.
        if self.contains_key(key) { self.inner().into_mut(key) } else { None }
    }

    /// Returns a handle like [`entry`](Self::entry), and consumes this one. So it can end a chain
    /// that is bound to a variable. `O(log n)`.
    ///
    /// ```
    /// use rejoin::{Counter, Map, Replica};
    ///
    /// let mut shop = Replica::<Map<&str, Map<&str, Counter>>>::new();
    /// shop.edit(|carts| {
    ///     let mut tea = carts.entry("ada").into_entry("tea");
    ///     tea.add(2);
    ///     tea.add(1);
    /// });
    /// assert_eq!(shop.get("ada").and_then(|cart| cart.get("tea")).map(Counter::get), Some(3));
    /// ```
    pub fn into_entry(self, key: K) -> S::Edit<'a> {
        self.into_children().into_entry(key)
    }

    /// Returns a handle like [`get_mut`](Self::get_mut), and consumes this one. Costs as much as
    /// [`get`](Map::get).
    pub fn into_mut<Q: Ord + ?Sized>(self, key: &Q) -> Option<S::Edit<'a>>
    where
        K: Borrow<Q>,
    {
        if self.contains_key(key) { self.into_children().into_mut(key) } else { None }
    }

    fn into_children(self) -> Edit<'a, DotMap<K, S>> {
        Edit::new(&mut self.state.children, self.change, self.cx)
    }

    /// Removes everything that this replica has seen under `key`, including kept removals. Returns
    /// true if the key was present. `O(log n)`, and the cost of clearing the value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        // Kept removals under the key go, too, but the answer is about what a reader has seen.
        self.inner().remove_child(key, S::is_present)
    }

    /// Removes the present keys for which `keep` returns false. `O(n)`, and the cost of clearing
    /// their values.
    ///
    /// ```
    /// use rejoin::{Counter, Map, Replica};
    ///
    /// let mut a = Replica::<Map<&str, Counter>>::new();
    /// a.edit(|cart| {
    ///     cart.entry("tea").add(2);
    ///     cart.entry("bread").add(-1);
    /// });
    /// let mut b = a.fork();
    ///
    /// a.edit(|cart| cart.retain(|_, count| count.get() > 0));
    /// b.edit(|cart| cart.entry("bread").add(3));
    ///
    /// a.join_ref(b.state());
    /// assert_eq!(a.get("bread").map(Counter::get), Some(3)); // that write alone
    /// ```
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &S) -> bool) {
        // `keep` decides only about keys that a reader sees.
        self.inner().retain(|key, value| !value.is_present() || keep(key, value));
    }

    /// Removes everything that this replica has seen under any key.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<K: Key, S: DotStore> Newtype for Map<K, S> {
    type Inner = DotMap<K, S>;

    fn inner(&self) -> &Self::Inner {
        &self.children
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.children
    }

    fn into_inner(self) -> Self::Inner {
        self.children
    }
}

impl<K, S> Default for Map<K, S> {
    fn default() -> Self {
        Map { children: DotMap::default() }
    }
}

impl<K: PartialEq, S: DotStore + PartialEq> PartialEq for Map<K, S> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, S: DotStore + Eq> Eq for Map<K, S> {}

/// Compares the present keys and their values, one by one and in order.
///
/// ```
/// use rejoin::{Counter, Map, Replica};
/// use std::collections::BTreeMap;
///
/// let mut votes = Replica::<Map<&str, Counter>>::new();
/// votes.edit(|votes| votes.entry("tea").add(5));
/// assert_eq!(votes, BTreeMap::from([("tea", 5)]));
/// ```
impl<K: PartialEq<L>, S: DotStore + PartialEq<V>, L, V> PartialEq<BTreeMap<L, V>> for Map<K, S> {
    fn eq(&self, other: &BTreeMap<L, V>) -> bool {
        // Comparing the lengths first would walk through the map twice: `len` is `O(n)`.
        let mut others = other.iter();
        self.iter().all(|(key, value)| others.next().is_some_and(|(k, v)| key == k && value == v))
            && others.next().is_none()
    }
}

impl<'a, K, S: DotStore> IntoIterator for &'a Map<K, S> {
    type Item = (&'a K, &'a S);
    type IntoIter = Iter<'a, K, S>;

    fn into_iter(self) -> Iter<'a, K, S> {
        self.iter()
    }
}

impl<K: fmt::Debug, S: DotStore + fmt::Debug> fmt::Debug for Map<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
