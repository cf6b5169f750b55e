//! The remove-wins set.
//!
//! ```text
//! operations   "eve" -> { A:3 = out, B:5 = in }      concurrent, so eve is out
//!              "bob" -> { A:6 = in }                 has replaced the operations that A had seen
//! ```

use alloc::collections::BTreeSet;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{
    DotMap, DotMapChange, Dots, DotsChange, Edit, Entries, Key, Newtype, Reverting, Settled, Settling,
};

/// A set in which removing wins.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(x)` | `remove(x)` | `x` is out |
/// | `insert(x)` | `insert(x)` | `x` is in |
/// | `remove(x)` | `remove(x)` | `x` is out |
/// | `insert(x)` | `clear()` | `x` is out if the clearing had seen it in, else in |
/// | `insert(x)` | `retain(keep)`, which rejects `x` | `x` is out |
/// | `insert(x)` | `reset()` | `x` is in: a reset takes away only the operations that it has seen |
/// | `remove(x)` | `reset()` | `x` is out |
///
/// A value is a member if it was inserted, and if every removal of it was seen by some insertion of
/// it. A removal counts even if the value was not a member, because an insertion may be in flight.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(value)`, `remove(value)`, `retain(keep)`, `clear()`, `reset()`, `extend(values)`.
///
/// # Example
///
/// ```
/// use rejoin::{Replica, RwSet};
///
/// let mut a = Replica::<RwSet<&str>>::new();
/// a.edit(|admins| admins.insert("eve"));
/// let mut b = a.fork();
///
/// a.edit(|admins| admins.remove("eve"));
/// b.edit(|admins| admins.insert("eve")); // at the same time
///
/// a.join_ref(b.state());
/// assert!(!a.contains("eve"));
///
/// a.edit(|admins| admins.insert("eve")); // after the removal
/// assert!(a.contains("eve"));
/// ```
///
/// # Cost
///
/// Writing and looking up are `O(log n)`, where `n` includes removed members: a removal leaves 16
/// bytes and the member, until it is [settled](crate::Causal::settle) or the set is
/// [`reset`](Edit::reset). [`len`](Self::len) is `O(n)`.
///
/// # Not for
///
/// Sets with many short-lived members, whose removals stay: use [`OrSet`](crate::OrSet).
///
/// # Where it comes from
///
/// The remove-wins set of Bieniusa et al. (2012), without timestamps: each operation replaces those
/// that it has seen.
#[derive(Clone)]
pub struct RwSet<T> {
    /// For each member the operations that no later operation has seen: true inserts, false
    /// removes.
    operations: DotMap<T, Dots<bool>>,
}

fn is_in(operations: &Dots<bool>) -> bool {
    // One removal is enough, and all operations that are left are concurrent.
    !operations.is_empty() && operations.values().all(|inserts| *inserts)
}

impl<T: Ord> RwSet<T> {
    /// Returns true if `value` is a member. `O(log n)`.
    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.operations.get(value).is_some_and(is_in)
    }
}

impl<T> RwSet<T> {
    /// Returns the number of members. `O(n)`.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns true if there are no members. `O(n)` at worst; it stops at the first member.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the members, in order.
    pub fn iter(&self) -> Iter<'_, T> {
        self.operations.iter().filter_map(|(value, operations)| is_in(operations).then_some(value))
    }
}

type Iter<'a, T> =
    core::iter::FilterMap<Entries<'a, T, Dots<bool>>, fn((&'a T, &'a Dots<bool>)) -> Option<&'a T>>;

impl<T: Ord + Clone> Edit<'_, RwSet<T>> {
    /// Adds a member. Returns true if it was not in before. `O(log n)`.
    pub fn insert(&mut self, value: T) -> bool {
        !self.write(value, true)
    }

    /// Removes a member. Returns true if it was in. The removal counts even if the value is not a
    /// member, so it is taken by value. `O(log n)`.
    pub fn remove(&mut self, value: T) -> bool {
        self.write(value, false)
    }

    /// Returns true if the value was a member before.
    fn write(&mut self, value: T, inserts: bool) -> bool {
        let mut place = self.inner().into_place(value);
        let was_in = is_in(&place);
        // Settled removals were dropped here, and may still exist elsewhere. `overwrite` replaces
        // them, too.
        place.overwrite(inserts);
        was_in
    }

    /// Removes the members for which `keep` returns false. `O(n)`.
    ///
    /// `keep` sees the members, so a value that another replica concurrently inserts for the first
    /// time stays.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.inner().write_where(
            // `keep` decides only about members, so other values get no removal.
            |value, operations| is_in(operations) && !keep(value),
            |mut operations| operations.overwrite(false),
        );
    }

    /// Removes all members. Values that are not members, also because of a conflict, stay as they
    /// are. `O(n)`.
    pub fn clear(&mut self) {
        self.retain(|_| false);
    }

    /// Removes all operations that this replica has seen. `O(n)`.
    ///
    /// Insertions that this replica has not seen survive, even those that a removal would have
    /// beaten. Removing the map key of a set has the same effect.
    ///
    /// ```
    /// use rejoin::{Replica, RwSet};
    ///
    /// let mut a = Replica::<RwSet<&str>>::new();
    /// a.edit(|admins| admins.insert("eve"));
    /// let mut b = a.fork();
    ///
    /// a.edit(|admins| admins.reset());
    /// b.edit(|admins| admins.insert("eve"));
    /// a.join_ref(b.state());
    /// assert!(a.contains("eve")); // a removal would have won
    /// ```
    pub fn reset(&mut self) {
        self.inner().clear();
    }
}

impl<T: Ord + Clone> Extend<T> for Edit<'_, RwSet<T>> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        values.into_iter().for_each(|value| _ = self.insert(value));
    }
}

impl<T: Key> Newtype for RwSet<T> {
    type Inner = DotMap<T, Dots<bool>>;

    fn inner(&self) -> &Self::Inner {
        &self.operations
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.operations
    }

    fn into_inner(self) -> Self::Inner {
        self.operations
    }

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }

    const SETTLED: Settled = Settled::Dropped;

    fn settle_facts(&mut self, settling: &Settling) {
        self.operations
            // Every insertion that is still to come has seen the settled removals, so they cannot
            // win over it.
            .settle_each(|operations| operations.drop_settled(settling, |operations| !is_in(operations)));
    }

    fn revert_facts(
        edit: &mut Edit<'_, Self>,
        inverse: DotMapChange<T, DotsChange<bool>>,
        reverting: &mut Reverting<'_>,
    ) {
        edit.inner().revert_each(inverse, reverting, |operations, inverse, reverting| {
            operations.revert_operations(inverse, reverting);
        });
    }
}

impl<T> Default for RwSet<T> {
    fn default() -> Self {
        RwSet { operations: DotMap::default() }
    }
}

impl<T: PartialEq> PartialEq for RwSet<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Eq> Eq for RwSet<T> {}

/// Compares the members, one by one and in order.
impl<T: PartialEq<U>, U> PartialEq<BTreeSet<U>> for RwSet<T> {
    fn eq(&self, other: &BTreeSet<U>) -> bool {
        self.iter().eq(other)
    }
}

impl<'a, T> IntoIterator for &'a RwSet<T> {
    type Item = &'a T;
    type IntoIter = Iter<'a, T>;

    fn into_iter(self) -> Iter<'a, T> {
        self.iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for RwSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
