//! The add-wins set.
//!
//! ```text
//! members   "milk" -> { A:3, B:1 }      two replicas have inserted it at the same time
//!           "tea"  -> { A:1 }
//! ```
//!
//! A removal kills the insertions that it has seen. A concurrent one has another dot, and survives.

use alloc::collections::BTreeSet;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{DotMap, Dots, Edit, Entries, Key, Newtype};

/// A set in which adding wins.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(x)` | `remove(x)` | `x` is in: the removal had not seen this insertion |
/// | `insert(x)` | `insert(x)` | `x` is in, once |
/// | `remove(x)` | `remove(x)` | `x` is out |
/// | `insert(x)` | `clear()` | `x` is in, and nothing else that the clearing had seen |
/// | `insert(x)` | `retain(keep)`, which rejects `x` | `x` is in |
/// | `insert(x)` | `insert(y)` | both are in |
///
/// A removal removes the insertions that it has seen and no others, so a removed member can be
/// inserted again.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(value)`, `remove(&value)`, `retain(keep)`, `clear()`, `extend(values)`.
///
/// # Example
///
/// ```
/// use rejoin::{OrSet, Replica};
///
/// let mut a = Replica::<OrSet<&str>>::new();
/// a.edit(|set| set.extend(["tea", "milk"]));
/// let mut b = a.fork();
///
/// a.edit(|set| set.remove("milk"));
/// b.edit(|set| set.insert("milk")); // bought again, meanwhile
///
/// a.join_ref(b.state());
/// b.join_ref(a.state());
/// assert!(a.iter().eq(["milk", "tea"].iter()));
/// assert_eq!(a.state(), b.state());
/// ```
///
/// # Cost
///
/// Writing and looking up are `O(log n)`. A member takes 16 bytes beside itself, and the tree's
/// slack. An insertion replaces the earlier ones that it has seen, so inserting a member again does
/// not grow the set, and removed members leave nothing behind.
///
/// # Not for
///
/// Sets in which a removal must hold whatever others do concurrently, such as access rights: use
/// [`RwSet`](crate::RwSet).
///
/// # Where it comes from
///
/// The observed-remove set of Shapiro, Preguiça, Baquero and Zawirski (2011), without tombstones
/// after Bieniusa et al. (2012). Here removals are events of their own, so comparing versions never
/// misses one.
#[derive(Clone)]
pub struct OrSet<T> {
    members: DotMap<T, Dots<()>>,
}

impl<T: Ord> OrSet<T> {
    /// Returns true if `value` is a member. `O(log n)`.
    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        // A key leaves the map with its last fact, so a member is in iff there is a key.
        self.members.get(value).is_some()
    }
}

impl<T> OrSet<T> {
    /// Returns the number of members. `O(1)`.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns true if there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the least member. `O(log n)`.
    pub fn first(&self) -> Option<&T> {
        self.iter().next()
    }

    /// Returns the greatest member. `O(log n)`.
    pub fn last(&self) -> Option<&T> {
        self.iter().next_back()
    }

    /// Returns the members, in order.
    pub fn iter(&self) -> Iter<'_, T> {
        self.members.iter().map(|(value, _)| value)
    }
}

type Iter<'a, T> = core::iter::Map<Entries<'a, T, Dots<()>>, fn((&'a T, &'a Dots<()>)) -> &'a T>;

impl<T: Ord + Clone> Edit<'_, OrSet<T>> {
    /// Adds a member. Returns true if it was not in before. `O(log n)`.
    ///
    /// Inserting a member again is a write too: a concurrent removal does not remove it then.
    pub fn insert(&mut self, value: T) -> bool {
        let mut place = self.inner().into_place(value);
        let is_new = place.is_empty();
        // The new insertion replaces the earlier ones, so a member has one fact, however often it
        // is inserted.
        place.write(());
        is_new
    }

    /// Removes a member. Returns true if it was in; otherwise nothing happens. `O(log n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        // The event names the insertions that are here, and kills no others.
        self.inner().remove(value)
    }

    /// Removes the members for which `keep` returns false. `O(n)`.
    ///
    /// ```
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut a = Replica::<OrSet<u32>>::new();
    /// a.edit(|lots| lots.extend(1..=6));
    /// let mut b = a.fork();
    ///
    /// a.edit(|lots| lots.retain(|lot| lot % 2 == 0));
    /// b.edit(|lots| lots.insert(5)); // offered again, meanwhile
    ///
    /// a.join_ref(b.state());
    /// assert!(a.iter().eq(&[2, 4, 5, 6]));
    /// ```
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        // One walk over the members, without a search for each that goes.
        self.inner().retain(|value, _| keep(value));
    }

    /// Removes all members. `O(n)`.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<T: Ord + Clone> Extend<T> for Edit<'_, OrSet<T>> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        values.into_iter().for_each(|value| _ = self.insert(value));
    }
}

impl<T: Key> Newtype for OrSet<T> {
    type Inner = DotMap<T, Dots<()>>;

    fn inner(&self) -> &Self::Inner {
        &self.members
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.members
    }

    fn into_inner(self) -> Self::Inner {
        self.members
    }

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl<T> Default for OrSet<T> {
    fn default() -> Self {
        OrSet { members: DotMap::default() }
    }
}

impl<T: PartialEq> PartialEq for OrSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for OrSet<T> {}

/// Compares the members, one by one and in order.
impl<T: PartialEq<U>, U> PartialEq<BTreeSet<U>> for OrSet<T> {
    fn eq(&self, other: &BTreeSet<U>) -> bool {
        self.iter().eq(other)
    }
}

impl<'a, T> IntoIterator for &'a OrSet<T> {
    type Item = &'a T;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for OrSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self).finish()
    }
}
