//! The names of items and nodes.

use core::fmt;

use crate::causality::Dot;

/// The name of an item in a [`ListOf`](crate::ListOf), or of a node in a
/// [`MovableTree`](crate::MovableTree): the event that has inserted it.
///
/// It is the same on every replica, and stays the same when the item is moved, or is removed and
/// returns by an undo. It takes 24 bytes. The order of places is not that of their items.
///
/// ```
/// use rejoin::{Counter, ListOf, Replica};
///
/// let mut votes = Replica::<ListOf<Counter>>::new();
/// votes.edit(|votes| (1..=3).for_each(|n| votes.push().add(n)));
/// let third = *votes.place(2).unwrap();
///
/// votes.edit(|votes| votes.remove(0));
/// assert_eq!(votes.index_of(&third), Some(1));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub struct Place(pub(crate) Dot);

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
