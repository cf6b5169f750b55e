//! Values in an order that people choose: a sequence of items.

use alloc::vec::Vec;
use core::fmt;
use core::ops::Range;

use crate::kernel::{Edit, Newtype, Seq, Value};

/// Values in an order that people choose: the steps of a recipe, a playlist, the items of a page.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | inserts `a`, `b` at 3 | inserts `x`, `y` at 3 | `a`, `b`, `x`, `y` or `x`, `y`, `a`, `b` there, never a mixture |
/// | inserts after an item | removes that item | the new one, in its place |
/// | removes an item | removes the same item | no such item |
/// | replaces an item by `a` | replaces the same item by `b` | `a` and `b`, one after the other |
/// | `clear()` | inserts | what was inserted |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(at, value)`, `push(value)`, `extend(values)`, `remove(at)`, `remove_range(range)`,
/// `clear()`. Methods that panic on a position have a checked form, such as `try_insert`.
///
/// # Example
///
/// ```
/// use rejoin::{List, Replica};
///
/// let mut a = Replica::<List<&str>>::new();
/// a.edit(|steps| steps.extend(["boil water", "add tea"]));
/// let mut b = a.fork();
///
/// a.edit(|steps| steps.insert(1, "warm the pot"));
/// b.edit(|steps| steps.push("wait"));
///
/// a.join_ref(b.state());
/// assert_eq!(a, ["boil water", "warm the pot", "add tea", "wait"]);
/// ```
///
/// # Cost
///
/// Finding, inserting and removing take some hundred nanoseconds. An item takes its own size, and
/// 80 bytes more if it was not inserted right after the one before it, by the same replica. Removed
/// items leave tombstones, as in a [`Text`](crate::Text).
///
/// # Not for
///
/// Items that are moved: a removal and an insertion are two items if two replicas do it at once.
/// Values that have an order of their own: use a [`Map`](crate::Map) or an [`OrSet`](crate::OrSet).
///
/// # Where it comes from
///
/// The order is that of Fugue: Weidner and Kleppmann, *The Art of the Fugue* (2023).
#[derive(Clone)]
pub struct List<T> {
    items: Seq<Vec<T>>,
}

impl<T: Clone> List<T> {
    /// Returns the number of items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns true if there are no items.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the item at `at`.
    pub fn get(&self, at: usize) -> Option<&T> {
        // Items are stored in parts. An index finds the part with this position.
        let (part, place) = self.items.part_with(at)?;
        part.get(place)
    }

    /// Returns the items, in order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.items.parts().flatten()
    }
}

impl<T: Value> Edit<'_, List<T>> {
    /// Inserts a value before the item at `at`, or at the end.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end. The transaction then has no effect.
    pub fn insert(&mut self, at: usize, value: T) {
        self.inner().insert(at, &[value]);
    }

    /// Inserts values before the item at `at`, or at the end. They stay together.
    ///
    /// # Panics
    ///
    /// As [`insert`](Self::insert).
    pub fn insert_all(&mut self, at: usize, values: impl IntoIterator<Item = T>) {
        // One insertion, so that nothing of another replica comes between the values.
        self.inner().insert(at, &values.into_iter().collect::<Vec<T>>());
    }

    /// Adds a value at the end.
    pub fn push(&mut self, value: T) {
        self.insert(self.len(), value);
    }

    /// Adds values at the end.
    pub fn extend(&mut self, values: impl IntoIterator<Item = T>) {
        self.insert_all(self.len(), values);
    }

    /// Removes the item at `at`.
    ///
    /// # Panics
    ///
    /// If there is none. The transaction then has no effect.
    pub fn remove(&mut self, at: usize) {
        self.remove_range(at..at + 1);
    }

    /// Removes some items.
    ///
    /// # Panics
    ///
    /// If the range ends beyond the end, or before it begins. The transaction then has no effect.
    pub fn remove_range(&mut self, range: Range<usize>) {
        self.inner().remove(range);
    }

    /// Inserts like [`insert`](Self::insert). Returns false, and writes nothing, if `at` is beyond
    /// the end.
    #[must_use]
    pub fn try_insert(&mut self, at: usize, value: T) -> bool {
        self.try_insert_all(at, [value])
    }

    /// Inserts like [`insert_all`](Self::insert_all). Returns false, and writes nothing, if `at` is
    /// beyond the end.
    #[must_use]
    pub fn try_insert_all(&mut self, at: usize, values: impl IntoIterator<Item = T>) -> bool {
        (at <= self.len()).then(|| self.insert_all(at, values)).is_some()
    }

    /// Removes like [`remove`](Self::remove). Returns false if there is no such item.
    #[must_use]
    pub fn try_remove(&mut self, at: usize) -> bool {
        (at < self.len()).then(|| self.remove(at)).is_some()
    }

    /// Removes like [`remove_range`](Self::remove_range). Returns false, and writes nothing, if the
    /// list does not have the range.
    #[must_use]
    pub fn try_remove_range(&mut self, range: Range<usize>) -> bool {
        (range.start <= range.end && range.end <= self.len()).then(|| self.remove_range(range)).is_some()
    }

    /// Removes all items.
    pub fn clear(&mut self) {
        self.remove_range(0..self.len());
    }
}

impl<T: Value> Newtype for List<T> {
    type Inner = Seq<Vec<T>>;

    fn inner(&self) -> &Seq<Vec<T>> {
        &self.items
    }

    fn inner_mut(&mut self) -> &mut Seq<Vec<T>> {
        &mut self.items
    }

    fn into_inner(self) -> Seq<Vec<T>> {
        self.items
    }
}

impl<T> Default for List<T> {
    fn default() -> Self {
        List { items: Seq::default() }
    }
}

impl<T: Clone + fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<T: Clone + PartialEq> PartialEq for List<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Clone + Eq> Eq for List<T> {}

impl<T: Clone + PartialEq<U>, U, const N: usize> PartialEq<[U; N]> for List<T> {
    fn eq(&self, other: &[U; N]) -> bool {
        self.len() == N && self.iter().zip(other).all(|(mine, other)| mine == other)
    }
}

impl<T: Clone + PartialEq<U>, U> PartialEq<Vec<U>> for List<T> {
    fn eq(&self, other: &Vec<U>) -> bool {
        self.len() == other.len() && self.iter().zip(other).all(|(mine, other)| mine == other)
    }
}
