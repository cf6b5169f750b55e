//! Items in an order that people choose, and can change: see [`crate::kernel::arranged`].

use alloc::vec::Vec;
use core::fmt;

use super::{LwwRegister, Place};
use crate::kernel::arranged::{Arranged, ListRules, Rearranged};
use crate::kernel::observe::{Comparison, Entry, Observe};
use crate::kernel::{Applying, DotStore, Edit, Newtype, Splice};

/// Items in an order that people choose, each of which is merged on its own: the cards of a board,
/// the layers of a drawing, the steps of a recipe. Items can be moved.
///
/// Items are records, registers, sets, maps, other lists. An item exists until it is removed, also
/// while it is empty.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | inserts `a`, `b` at 3 | inserts `x`, `y` at 3 | `a`, `b`, `x`, `y` or `x`, `y`, `a`, `b` there, never a mixture |
/// | writes within an item | writes within the same item | the outcome for the type of the items |
/// | moves an item to 2 | moves the same item to 5 | the item, once, where the later move has put it |
/// | moves an item | writes within it | the item with that write, in its new place |
/// | moves an item | removes it | no such item |
/// | writes within an item | removes it | the item with that write alone, where it was |
/// | `clear()` | inserts | what was inserted |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `insert(at)`,
/// `push()`, `get_mut(at)` and `item_mut(&place)`, which return handles to an item,
/// `move_to(from, to)`, `remove(at)`, `retain(keep)`, `clear()`. The methods that panic on a
/// position have checked forms: `try_insert`, `try_move_to` and `try_remove`.
///
/// # Example
///
/// ```
/// use rejoin::{EwFlag, ListOf, LwwRegister, Replica, record};
///
/// record! {
///     struct Task {
///         title: LwwRegister<&'static str>,
///         is_done: EwFlag,
///     }
/// }
///
/// let mut ada = Replica::<ListOf<Task>>::new();
/// ada.edit(|tasks| {
///     tasks.push().title.set("boil water");
///     tasks.push().title.set("buy tea");
/// });
/// let mut ben = ada.fork();
///
/// ada.edit(|tasks| tasks.move_to(1, 0));
/// ben.edit(|tasks| {
///     tasks.get_mut(1).unwrap().is_done.enable();
///     tasks.push().title.set("pour");
/// });
///
/// ada.join_ref(ben.state());
/// let titles = ada.iter().map(|task| *task.title.get().unwrap());
/// assert!(titles.eq(["buy tea", "boil water", "pour"]));
/// assert!(ada.get(0).unwrap().is_done.is_enabled());
/// ```
///
/// # Cost
///
/// Each insertion, move and removal is one event, and `O(log n)`; so is reading by position or by
/// [`Place`]. An item takes some 200 bytes of memory beside its content, and each move as much. A
/// list with any items takes some 1.2 kB more.
///
/// [Settling](crate::Causal::settle) drops removed items and earlier moves. A few of their positions
/// stay for each remaining item.
///
/// # Not for
///
/// Many small values that never change: a [`List`](crate::List) takes a fraction of the memory.
///
/// # Where it comes from
///
/// Kleppmann, *Moving Elements in List CRDTs* (2020): each move makes a new position in a sequence,
/// and an item is at the latest of its positions. The sequence is that of [`Text`](crate::Text).
#[derive(Clone)]
pub struct ListOf<S: DotStore> {
    items: Arranged<ListRules, S>,
}

/// Values in an order that people choose, which can be moved and replaced: a playlist, a list of
/// keys.
///
/// ```
/// use rejoin::{MovableList, Replica};
///
/// let mut ada = Replica::<MovableList<&str>>::new();
/// ada.edit_at(0, |songs| ["Alpha", "Bravo", "Charlie"].map(|song| songs.push().set(song)));
/// let mut ben = ada.fork();
///
/// ada.edit_at(1_000, |songs| songs.move_to(2, 0));
/// ben.edit_at(2_000, |songs| {
///     songs.move_to(2, 1);
///     songs.get_mut(1).unwrap().set("Charlie (live)");
/// });
///
/// ada.join_ref(ben.state());
/// let songs = ada.iter().filter_map(|song| song.get());
/// assert!(songs.eq(&["Alpha", "Charlie (live)", "Bravo"]));
/// ```
pub type MovableList<T> = ListOf<LwwRegister<T>>;

impl<S: DotStore> ListOf<S> {
    /// Returns the number of items. `O(1)`.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns true if there are no items.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the item at `at`. `O(log n)`.
    pub fn get(&self, at: usize) -> Option<&S> {
        self.items.content(self.place(at)?)
    }

    /// Returns the items, in order. `O(log n)` for each.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &S> {
        self.places().filter_map(|place| self.items.content(place))
    }

    /// Returns the place of the item at `at`. It identifies the item, wherever that is moved.
    /// `O(log n)`.
    pub fn place(&self, at: usize) -> Option<&Place> {
        self.places().nth(at)
    }

    /// Returns the places of the items, in the order of the items.
    pub fn places(&self) -> impl DoubleEndedIterator<Item = &Place> + ExactSizeIterator {
        self.items.children(None)
    }

    /// Returns the item that was inserted at a place. `O(log n)`.
    pub fn item(&self, place: &Place) -> Option<&S> {
        self.items.get(place)
    }

    /// Returns the position of the item that was inserted at a place. `O(log n)`.
    pub fn index_of(&self, place: &Place) -> Option<usize> {
        self.items.index_of(place)
    }
}

impl<'a, S: DotStore> Edit<'a, ListOf<S>> {
    /// Inserts an empty item before the one at `at`, or at the end, and returns a handle to it.
    /// `O(log n)`.
    ///
    /// # Panics
    ///
    /// If `at` is beyond the end. The transaction then has no effect.
    pub fn insert(&mut self, at: usize) -> S::Edit<'_> {
        let len = self.len();
        self.try_insert(at).unwrap_or_else(|| panic!("there is no place {at} in a list of {len}"))
    }

    /// Inserts an item like [`insert`](Self::insert). Returns `None`, and writes nothing, if `at` is
    /// beyond the end.
    pub fn try_insert(&mut self, at: usize) -> Option<S::Edit<'_>> {
        let place = (at <= self.len()).then(|| self.inner().insert_item(at))?;
        Some(self.inner().into_content(place))
    }

    /// Inserts an empty item at the end, and returns a handle to it. `O(log n)`.
    pub fn push(&mut self) -> S::Edit<'_> {
        self.insert(self.len())
    }

    /// Returns a handle to the item at `at`. `O(log n)`.
    pub fn get_mut(&mut self, at: usize) -> Option<S::Edit<'_>> {
        let place = *self.place(at)?;
        Some(self.inner().into_content(place))
    }

    /// Returns a handle to the item that was inserted at a place. `O(log n)`.
    ///
    /// ```
    /// use rejoin::{ListOf, LwwRegister, Replica};
    ///
    /// let mut tasks = Replica::<ListOf<LwwRegister<&str>>>::new();
    /// tasks.edit(|tasks| ["boil water", "buy tea"].map(|task| tasks.push().set(task)));
    /// let tea = *tasks.place(1).unwrap();
    ///
    /// tasks.edit(|tasks| tasks.move_to(1, 0));
    /// tasks.edit(|tasks| tasks.item_mut(&tea).unwrap().set("buy green tea")); // wherever it is
    /// assert_eq!(tasks.get(0).unwrap().get(), Some(&"buy green tea"));
    /// ```
    pub fn item_mut(&mut self, place: &Place) -> Option<S::Edit<'_>> {
        Edit::new(&mut *self.state, &mut *self.change, self.cx).into_item_mut(place)
    }

    /// Returns a handle like [`item_mut`](Self::item_mut), and consumes this one. `O(log n)`.
    pub fn into_item_mut(self, place: &Place) -> Option<S::Edit<'a>> {
        let items = Edit::new(&mut self.state.items, self.change, self.cx);
        items.has(Some(place)).then(|| items.into_content(*place))
    }

    /// Moves the item at `from`, so that it is at `to` afterwards. `O(log n)`.
    ///
    /// # Panics
    ///
    /// If there are no such positions. The transaction then has no effect.
    pub fn move_to(&mut self, from: usize, to: usize) {
        assert!(self.try_move_to(from, to), "there is no item {} in a list of {}", from.max(to), self.len());
    }

    /// Moves an item like [`move_to`](Self::move_to). Returns false, and writes nothing, if there
    /// are no such positions.
    pub fn try_move_to(&mut self, from: usize, to: usize) -> bool {
        let place = self.place(from).copied().filter(|_| to < self.len());
        place.is_some_and(|place| self.inner().move_item(place, None, to))
    }

    /// Removes the item at `at`. `O(log n)`.
    ///
    /// # Panics
    ///
    /// If there is none. The transaction then has no effect.
    pub fn remove(&mut self, at: usize) {
        assert!(self.try_remove(at), "there is no item {at} in a list of {}", self.len());
    }

    /// Removes an item like [`remove`](Self::remove). Returns false, and writes nothing, if there is
    /// none.
    pub fn try_remove(&mut self, at: usize) -> bool {
        let Some(place) = self.place(at).copied() else { return false };
        self.inner().remove_item(place);
        true
    }

    /// Removes the items for which `keep` returns false. `O(n log n)`.
    pub fn retain(&mut self, mut keep: impl FnMut(&S) -> bool) {
        let gone = self.places().zip(self.iter()).filter(|(_, item)| !keep(item)).map(|(place, _)| *place);
        for place in gone.collect::<Vec<_>>() {
            self.inner().remove_item(place);
        }
    }

    /// Removes all items. `O(n log n)`.
    pub fn clear(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl<S: DotStore> Newtype for ListOf<S> {
    type Inner = Arranged<ListRules, S>;

    fn inner(&self) -> &Self::Inner {
        &self.items
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.items
    }

    fn into_inner(self) -> Self::Inner {
        self.items
    }
}

/// The changes of a [`ListOf`]. `D` is the [`Diff`](crate::observe::Diff) of an
/// item.
///
/// An item is identified by the place where it was inserted. A moved one is removed in one splice
/// and inserted in another, and its content is not reported again. So a view keeps the contents by
/// place, and drops those that are not in the order after all splices.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ListDiff<D> {
    /// The items that were inserted, removed or moved.
    pub order: Vec<Splice<Vec<Place>>>,
    /// The items that read differently. New ones are compared with an empty item.
    pub items: Vec<(Place, D)>,
}

impl<D> Default for ListDiff<D> {
    fn default() -> Self {
        ListDiff { order: Vec::new(), items: Vec::new() }
    }
}

impl<D: Default + PartialEq> ListDiff<D> {
    fn of(Rearranged { mut order, items }: Rearranged<D>) -> Self {
        // Items that are gone, and new ones that are empty, are only in the splices.
        let items = items.into_iter().filter_map(|(place, entry)| match entry {
            Entry::Added(diff) | Entry::Changed(diff) if diff != D::default() => Some((place, diff)),
            _ => None,
        });
        ListDiff { order: order.remove(&None).unwrap_or_default(), items: items.collect() }
    }
}

impl<S: Observe> Observe for ListOf<S> {
    type Diff = ListDiff<S::Diff>;

    fn diff(list: Comparison<'_, Self>) -> Self::Diff {
        ListDiff::of(Arranged::diff(list.inner()))
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        ListDiff::of(self.items.apply_observed(change, applying))
    }
}

impl<S: DotStore> Default for ListOf<S> {
    fn default() -> Self {
        ListOf { items: Arranged::default() }
    }
}

impl<S: DotStore + fmt::Debug> fmt::Debug for ListOf<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Compares the items, in order.
impl<S: DotStore + PartialEq> PartialEq for ListOf<S> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<S: DotStore + Eq> Eq for ListOf<S> {}
