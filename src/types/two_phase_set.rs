//! The set whose members can be removed once.
//!
//! ```text
//! live      "t2"
//! removed   "t1"      a value moves from the first set to the second, and never back
//! ```

use alloc::collections::BTreeSet;
use alloc::collections::btree_set;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{Data, Draft, Edit, EditContext, Editable, Plain, Versioned, bury};
use crate::lattice::{Crdt, Lattice};

/// A set whose members can be removed once, and never return.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(x)` | `remove(x)`, where `x` was in | `x` is out, forever |
/// | `insert(x)` | `insert(y)` | both are in |
/// | `remove(x)` | `remove(x)` | `x` is out, forever |
///
/// Inserting a removed value does nothing, and neither does removing a value that is not a member.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(value)`, `remove(&value)`, `retain(keep)`, `clear()`, `extend(values)`.
///
/// # Example
///
/// ```
/// use rejoin::{Replica, TwoPhaseSet};
///
/// let mut a = Replica::<TwoPhaseSet<&str>>::new();
/// a.edit(|tickets| tickets.extend(["t1", "t2"]));
/// let mut b = a.fork();
///
/// let used = a.edit(|tickets| tickets.remove("t1")).delta;
/// b.edit(|tickets| tickets.insert("t1"));
/// b.apply(used);
/// assert!(!b.contains("t1"));
///
/// b.edit(|tickets| tickets.insert("t1"));
/// assert!(!b.contains("t1")); // no second use
/// ```
///
/// # Cost
///
/// The same as for two `BTreeSet`s. Removed members are kept forever.
///
/// # Not for
///
/// Sets whose members may be inserted again: use [`OrSet`](crate::OrSet).
///
/// # Where it comes from
///
/// The 2P-Set of Shapiro et al. (2011). This one drops a member from the live set when it enters
/// the removed one.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct TwoPhaseSet<T> {
    /// No value is in both sets.
    pub(crate) live: BTreeSet<T>,
    pub(crate) removed: BTreeSet<T>,
}

impl<T> TwoPhaseSet<T> {
    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.live.len()
    }

    /// Returns true if there are no members.
    pub fn is_empty(&self) -> bool {
        self.live.is_empty()
    }

    /// Returns the members, in order.
    pub fn iter(&self) -> btree_set::Iter<'_, T> {
        self.live.iter()
    }

    /// Returns the removed values, in order.
    pub fn removed(&self) -> btree_set::Iter<'_, T> {
        self.removed.iter()
    }
}

impl<T: Ord> TwoPhaseSet<T> {
    /// Creates an empty set.
    pub fn new() -> Self {
        TwoPhaseSet::default()
    }

    /// Returns the least member. `O(log n)`.
    pub fn first(&self) -> Option<&T> {
        self.live.first()
    }

    /// Returns the greatest member. `O(log n)`.
    pub fn last(&self) -> Option<&T> {
        self.live.last()
    }

    /// Returns true if `value` is a member. `O(log n)`.
    pub fn contains<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.live.contains(value)
    }

    /// Returns true if `value` was removed, and so can never be a member again. `O(log n)`.
    pub fn was_removed<Q: Ord + ?Sized>(&self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.removed.contains(value)
    }

    /// Adds a member, unless it was removed before, and returns the delta. `O(log n)`.
    pub fn insert(&mut self, value: T) -> Self
    where
        T: Clone,
    {
        let mut delta = TwoPhaseSet::new();
        // A value that was removed never returns.
        if !self.removed.contains(&value) && self.live.insert(value.clone()) {
            delta.live.insert(value);
        }
        delta
    }

    /// Removes a member forever, and returns the delta; if it is not in, nothing happens. `O(log
    /// n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, value: &Q) -> Self
    where
        T: Borrow<Q> + Clone,
    {
        let mut delta = TwoPhaseSet::new();
        if let Some(member) = self.live.get(value).cloned() {
            // If comparing panics, the member is out and removed, or neither.
            delta.removed.insert(member.clone());
            self.removed.insert(member);
            bury(&mut self.live, |live| _ = live.remove(value));
        }
        delta
    }
}

impl<T: Ord + Clone> Edit<'_, TwoPhaseSet<T>> {
    /// Adds a member, unless it was removed before. Returns true if it is new. `O(log n)`.
    pub fn insert(&mut self, value: T) -> bool {
        if self.state.removed.contains(&value) || self.state.live.contains(&value) {
            return false;
        }
        // The change comes first, so that it has everything to undo, whichever comparison panics.
        self.change.is_all |= self.state.live.is_empty() && self.state.removed.is_empty();
        self.change.delta.live.insert(value.clone());
        self.state.live.insert(value)
    }

    /// Removes a member forever. Returns true if it was in; otherwise nothing happens. `O(log n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, value: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        let Some(member) = self.state.live.get(value).cloned() else { return false };
        let TwoPhaseDraft { delta, brief, .. } = &mut *self.change;
        // An undo puts removed members back, but not those that the same transaction has inserted.
        if delta.live.contains(value) {
            brief.insert(member.clone());
        }
        delta.removed.insert(member.clone());
        self.state.removed.insert(member);
        self.state.live.remove(value);
        delta.live.remove(value);
        true
    }

    /// Removes the members for which `keep` returns false, forever. `O(n)`, and `O(log n)` for each
    /// removed member.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        let rejected: Vec<T> = self.iter().filter(|value| !keep(value)).cloned().collect();
        rejected.iter().for_each(|value| _ = self.remove(value));
    }

    /// Removes all members forever. `O(n log n)`.
    pub fn clear(&mut self) {
        self.retain(|_| false);
    }
}

impl<T: Ord + Clone> Extend<T> for Edit<'_, TwoPhaseSet<T>> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, values: I) {
        values.into_iter().for_each(|value| _ = self.insert(value));
    }
}

impl<T: Ord + Clone> Editable for TwoPhaseSet<T> {
    type Change = TwoPhaseDraft<T>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        T: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

/// The writes of a transaction on a [`TwoPhaseSet`].
#[derive(Clone, Debug)]
pub struct TwoPhaseDraft<T> {
    /// The new members, and the removed ones.
    delta: TwoPhaseSet<T>,
    /// The members that were inserted and removed again.
    brief: BTreeSet<T>,
    /// True if all values are new. The first of them was compared with none, so comparing it may
    /// still panic.
    is_all: bool,
}

impl<T> Default for TwoPhaseDraft<T> {
    fn default() -> Self {
        TwoPhaseDraft { delta: TwoPhaseSet::default(), brief: BTreeSet::new(), is_all: false }
    }
}

impl<T: Ord + Clone> Draft<TwoPhaseSet<T>> for TwoPhaseDraft<T> {
    fn outline(&self) -> TwoPhaseSet<T> {
        TwoPhaseSet::new()
    }

    fn swap(&mut self, outline: &mut TwoPhaseSet<T>) {
        core::mem::swap(&mut self.delta, outline);
    }

    fn undo(&mut self, set: &mut TwoPhaseSet<T>) {
        if self.is_all {
            // Comparing the first value may panic, so it must not be searched for. Both sets were
            // empty before.
            *set = TwoPhaseSet::default();
            return;
        }
        // A member that was moving from one set to the other may be in both.
        while let Some(value) = self.delta.removed.last() {
            if self.brief.contains(value) {
                set.live.remove(value);
                set.removed.remove(value);
            } else if set.removed.contains(value) {
                // The removal is taken back last. If comparing panics, the next call finds the
                // value there again.
                set.live.insert(value.clone());
                set.removed.remove(value);
            }
            self.delta.removed.pop_last();
        }
        while let Some(value) = self.delta.live.last() {
            set.live.remove(value);
            self.delta.live.pop_last();
        }
    }
}

impl<T: Ord + Clone> Plain for TwoPhaseSet<T> {}

impl<T: Ord + Clone + 'static> Data for TwoPhaseSet<T> {
    type State = Versioned<Self>;
}

impl<T> Default for TwoPhaseSet<T> {
    fn default() -> Self {
        TwoPhaseSet { live: BTreeSet::new(), removed: BTreeSet::new() }
    }
}

/// Compares the members, one by one and in order, and not the removed values.
impl<T: PartialEq<U>, U> PartialEq<BTreeSet<U>> for TwoPhaseSet<T> {
    fn eq(&self, other: &BTreeSet<U>) -> bool {
        self.iter().eq(other)
    }
}

impl<T: Ord + Clone> Lattice for TwoPhaseSet<T> {
    fn join(&mut self, other: Self) -> bool {
        let mut grew = false;
        // Removals come first: they decide which of the live members are taken.
        for value in other.removed {
            if !self.removed.contains(&value) {
                // If comparing panics, the member is out and removed, or neither.
                self.removed.insert(value.clone());
                bury(&mut self.live, |live| _ = live.remove(&value));
                grew = true;
            }
        }
        for value in other.live {
            if !self.removed.contains(&value) {
                grew |= self.live.insert(value);
            }
        }
        grew
    }
}

impl<T: Ord + Clone> Crdt for TwoPhaseSet<T> {
    type Delta = Self;

    fn apply(&mut self, delta: Self) -> bool {
        self.join(delta)
    }
}

impl<T: Ord> FromIterator<T> for TwoPhaseSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Self {
        TwoPhaseSet { live: values.into_iter().collect(), removed: BTreeSet::new() }
    }
}

impl<'a, T> IntoIterator for &'a TwoPhaseSet<T> {
    type Item = &'a T;
    type IntoIter = btree_set::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for TwoPhaseSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TwoPhaseSet").field("live", &self.live).field("removed", &self.removed).finish()
    }
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize> serde::Serialize for TwoPhaseSet<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(serde::Serialize)]
        #[serde(rename = "TwoPhaseSet", bound = "T: serde::Serialize")]
        struct Wire<'a, T> {
            #[serde(serialize_with = "crate::lossless::serialize")]
            live: &'a BTreeSet<T>,
            #[serde(serialize_with = "crate::lossless::serialize")]
            removed: &'a BTreeSet<T>,
        }
        Wire { live: &self.live, removed: &self.removed }.serialize(serializer)
    }
}

#[cfg(feature = "serde")]
impl<'de, T: serde::Deserialize<'de> + Ord> serde::Deserialize<'de> for TwoPhaseSet<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(
            rename = "TwoPhaseSet",
            deny_unknown_fields,
            bound(deserialize = "T: serde::Deserialize<'de> + Ord")
        )]
        struct Wire<T> {
            #[serde(deserialize_with = "crate::sorted::set::deserialize")]
            live: BTreeSet<T>,
            #[serde(deserialize_with = "crate::sorted::set::deserialize")]
            removed: BTreeSet<T>,
        }
        let Wire { live, removed } = Wire::deserialize(deserializer)?;
        // A replica that loads a value in both sets would read it, and one that merges them would
        // not.
        if live.is_disjoint(&removed) {
            Ok(TwoPhaseSet { live, removed })
        } else {
            Err(serde::de::Error::custom("a removed member is live"))
        }
    }
}
