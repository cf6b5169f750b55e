//! The set that only grows, with its transactions.

use alloc::collections::BTreeSet;
use alloc::collections::btree_set;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{Data, Draft, Edit, EditContext, Editable, Plain, Versioned};
use crate::lattice::{Crdt, Lattice};

/// A set that only grows.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(x)` | `insert(y)` | both are in |
/// | `insert(x)` | `insert(x)` | `x` is in, once |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(value)`, `extend(values)`.
///
/// # Example
///
/// ```
/// use rejoin::{GSet, Lattice};
///
/// let mut here = GSet::from_iter(["a", "b"]);
/// let there = GSet::from_iter(["b", "c"]);
/// assert!(here.join(there.clone()));
/// assert!(!here.join(there));
/// assert!(here.iter().eq(&["a", "b", "c"]));
/// ```
///
/// # Cost
///
/// The same as for a `BTreeSet`. The delta of an insertion is the element, or nothing if it was in.
///
/// # Not for
///
/// Sets with removals: use [`OrSet`](crate::OrSet) or [`TwoPhaseSet`](crate::TwoPhaseSet).
///
/// # Where it comes from
///
/// The G-Set of Shapiro et al. (2011).
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct GSet<T> {
    pub(crate) members: BTreeSet<T>,
}

impl<T> GSet<T> {
    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns true if there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members, in order.
    pub fn iter(&self) -> btree_set::Iter<'_, T> {
        self.members.iter()
    }
}

impl<T: Ord> GSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        GSet::default()
    }

    /// Returns the least member. `O(log n)`.
    pub fn first(&self) -> Option<&T> {
        self.members.first()
    }

    /// Returns the greatest member. `O(log n)`.
    pub fn last(&self) -> Option<&T> {
        self.members.last()
    }

    /// Returns true if `value` is a member. `O(log n)`.
    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.members.contains(value)
    }

    /// Adds a member, and returns the delta, which is empty if it was in. `O(log n)`.
    pub fn insert(&mut self, value: T) -> Self
    where
        T: Clone,
    {
        // A member that was in changes nothing, so there is nothing to send.
        if self.members.insert(value.clone()) { GSet::from_iter([value]) } else { GSet::default() }
    }
}

impl<T: Ord + Clone> Edit<'_, GSet<T>> {
    /// Adds a member. Returns true if it was not in before. `O(log n)`.
    pub fn insert(&mut self, value: T) -> bool {
        if self.state.contains(&value) {
            return false;
        }
        // The change comes first, so that it has everything to undo, whichever comparison panics.
        self.change.is_all |= self.state.is_empty();
        self.change.delta.members.insert(value.clone());
        self.state.members.insert(value)
    }
}

impl<T: Ord + Clone> Extend<T> for Edit<'_, GSet<T>> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        values.into_iter().for_each(|value| _ = self.insert(value));
    }
}

impl<T: Ord + Clone> Editable for GSet<T> {
    type Change = GSetDraft<T>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        T: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

/// The writes of a transaction on a [`GSet`]: the new members.
#[derive(Clone, Debug)]
pub struct GSetDraft<T> {
    delta: GSet<T>,
    /// True if all members are new. The first of them was compared with none, so comparing it may
    /// still panic.
    is_all: bool,
}

impl<T> Default for GSetDraft<T> {
    fn default() -> Self {
        GSetDraft { delta: GSet::default(), is_all: false }
    }
}

impl<T: Ord> Draft<GSet<T>> for GSetDraft<T> {
    fn outline(&self) -> GSet<T> {
        GSet::new()
    }

    fn swap(&mut self, outline: &mut GSet<T>) {
        core::mem::swap(&mut self.delta, outline);
    }

    fn undo(&mut self, set: &mut GSet<T>) {
        if self.is_all {
            // Comparing the first member may panic, so it must not be searched for. The set was
            // empty before.
            *set = GSet::default();
            return;
        }
        // Each member leaves the draft once it is undone. If comparing one panics, the next call
        // resumes there.
        while let Some(value) = self.delta.members.last() {
            set.members.remove(value);
            self.delta.members.pop_last();
        }
    }
}

impl<T: Ord + Clone> Plain for GSet<T> {}

impl<T: Ord + Clone + 'static> Data for GSet<T> {
    type State = Versioned<Self>;
}

impl<T> Default for GSet<T> {
    fn default() -> Self {
        GSet { members: BTreeSet::new() }
    }
}

/// Compares the members, one by one and in order.
impl<T: PartialEq<U>, U> PartialEq<BTreeSet<U>> for GSet<T> {
    fn eq(&self, other: &BTreeSet<U>) -> bool {
        self.iter().eq(other)
    }
}

impl<T: Ord> Lattice for GSet<T> {
    fn join(&mut self, other: Self) -> bool {
        self.members.join(other.members)
    }
}

impl<T: Ord> Crdt for GSet<T> {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl<T: Ord> FromIterator<T> for GSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        GSet { members: values.into_iter().collect() }
    }
}

impl<T: Ord> Extend<T> for GSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        self.members.extend(values);
    }
}

impl<T> IntoIterator for GSet<T> {
    type Item = T;
    type IntoIter = btree_set::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.members.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a GSet<T> {
    type Item = &'a T;
    type IntoIter = btree_set::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for GSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.members.fmt(f)
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for GSet<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::lossless::serialize_each(&self.members, serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de, T: serde::Deserialize<'de> + Ord> serde::Deserialize<'de> for GSet<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::sorted::set::deserialize(deserializer).map(|members| GSet { members })
    }
}
