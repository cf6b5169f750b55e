//! The least value since the last clearing: [`Highest`](super::Highest) over the reversed order.

use core::fmt;

use crate::kernel::{Dots, Edit, Key, Newtype};

/// The least value offered since the last clearing, in records and maps.
///
/// The plain [`Min`](crate::Min) takes less memory, but can neither be cleared nor be in a record
/// or a map.
///
/// # When replicas disagree
///
/// Both have seen a 4.
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `offer(3)` | `offer(1)` | 1 |
/// | `offer(1)` | `clear()` | 1 |
/// | `offer(5)` | `clear()` | nothing: the 5 was not less than the 4, so it is not an event |
/// | `offer(5)` | `offer(3)` | 3 |
/// | `clear()` | `clear()` | nothing |
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `offer(value)`, `clear()`.
///
/// # Example
///
/// ```
/// use rejoin::{Lowest, Replica, record};
///
/// record! {
///     struct Tender {
///         best_offer: Lowest<u32>,
///     }
/// }
///
/// let mut a = Replica::<Tender>::new();
/// let mut b = Replica::<Tender>::new();
/// a.edit(|tender| tender.best_offer.offer(900));
/// b.edit(|tender| tender.best_offer.offer(850));
///
/// a.join_ref(b.state());
/// assert_eq!(a.best_offer.get(), Some(&850));
/// ```
///
/// # Cost
///
/// The same as for [`Highest`](crate::Highest).
///
/// # Not for
///
/// The least value of *all* that were offered, also before and during a clearing: use
/// [`Min`](crate::Min), or a set of the offers.
///
/// # Where it comes from
///
/// [`Highest`](crate::Highest) over the reversed order.
#[derive(Clone)]
pub struct Lowest<T> {
    /// The concurrent offers.
    offers: Dots<T>,
}

impl<T: Ord> Lowest<T> {
    /// Returns the least value; `None` if there is none. `O(k)` for `k` concurrent offers.
    pub fn get(&self) -> Option<&T> {
        self.offers.values().min()
    }
}

impl<T> Lowest<T> {
    /// Returns true if there is no value.
    pub fn is_empty(&self) -> bool {
        self.offers.is_empty()
    }
}

impl<T: Ord + Clone> Edit<'_, Lowest<T>> {
    /// Replaces the present value if this one is less, or if there is none. Otherwise nothing
    /// happens. `O(k)` for `k` concurrent offers.
    pub fn offer(&mut self, value: T) {
        // An offer that changes no reading would be an event for nothing: it would be sent and
        // stored.
        if self.get().is_none_or(|lowest| value < *lowest) {
            self.inner().write(value);
        }
    }

    /// Removes the value; if there is none, nothing happens.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<T: Key> Newtype for Lowest<T> {
    type Inner = Dots<T>;

    fn inner(&self) -> &Dots<T> {
        &self.offers
    }

    fn inner_mut(&mut self) -> &mut Dots<T> {
        &mut self.offers
    }

    fn into_inner(self) -> Dots<T> {
        self.offers
    }
}

impl<T> Default for Lowest<T> {
    fn default() -> Self {
        Lowest { offers: Dots::default() }
    }
}

impl<T: Ord> PartialEq for Lowest<T> {
    fn eq(&self, other: &Self) -> bool {
        // Greater concurrent offers are never read, so they make no difference.
        self.get() == other.get()
    }
}

impl<T: Ord> Eq for Lowest<T> {}

impl<T: Ord + fmt::Debug> fmt::Debug for Lowest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lowest").field(&self.get()).finish()
    }
}
