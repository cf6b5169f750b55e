//! The greatest value since the last clearing.
//!
//! ```text
//! offers   A:3 = 150   B:2 = 130      reads 150; the next offer that is greater replaces both
//! ```

use core::fmt;

use crate::kernel::{Dots, Edit, Key, Newtype};

/// The greatest value offered since the last clearing, in records and maps.
///
/// The plain [`Max`](crate::Max) takes less memory, but can neither be cleared nor be in a record
/// or a map.
///
/// # When replicas disagree
///
/// Both have seen a 4.
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `offer(5)` | `offer(7)` | 7 |
/// | `offer(7)` | `clear()` | 7 |
/// | `offer(3)` | `clear()` | nothing: the 3 was not greater than the 4, so it is not an event |
/// | `offer(3)` | `offer(5)` | 5 |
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
/// use rejoin::{Highest, Map, Replica};
///
/// let mut a = Replica::<Map<&str, Highest<u32>>>::new();
/// a.edit(|scores| scores.entry("ada").offer(120));
/// let mut b = a.fork();
///
/// a.edit(|scores| scores.entry("ada").offer(150));
/// b.edit(|scores| scores.entry("ada").offer(130));
/// b.edit(|scores| scores.entry("ada").offer(90)); // changes nothing, and sends nothing
///
/// a.join_ref(b.state());
/// assert_eq!(a.get("ada").and_then(Highest::get), Some(&150));
/// ```
///
/// # Cost
///
/// 8 bytes and the value, at least 16; more if there are concurrent offers, until the next event.
/// With `k` of them, reading and writing are `O(k)`. An offer that is not greater than the present
/// value is not an event: it takes no memory, and nothing is sent.
///
/// # Not for
///
/// The greatest value of *all* that were offered, also before and during a clearing: use
/// [`Max`](crate::Max), or a set of the offers.
///
/// # Where it comes from
///
/// The max register of the lattice literature, made of the events of a multi-value register, so
/// that it can be cleared.
#[derive(Clone)]
pub struct Highest<T> {
    /// The concurrent offers.
    offers: Dots<T>,
}

impl<T: Ord> Highest<T> {
    /// Returns the greatest value; `None` if there is none. `O(k)` for `k` concurrent offers.
    pub fn get(&self) -> Option<&T> {
        self.offers.values().max()
    }
}

impl<T> Highest<T> {
    /// Returns true if there is no value.
    pub fn is_empty(&self) -> bool {
        self.offers.is_empty()
    }
}

impl<T: Ord + Clone> Edit<'_, Highest<T>> {
    /// Replaces the present value if this one is greater, or if there is none. Otherwise nothing
    /// happens. `O(k)` for `k` concurrent offers.
    pub fn offer(&mut self, value: T) {
        // An offer that changes no reading would be an event for nothing: it would be sent and
        // stored.
        if self.get().is_none_or(|highest| value > *highest) {
            self.inner().write(value);
        }
    }

    /// Removes the value; if there is none, nothing happens.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<T: Key> Newtype for Highest<T> {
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

impl<T> Default for Highest<T> {
    fn default() -> Self {
        Highest { offers: Dots::default() }
    }
}

impl<T: Ord> PartialEq for Highest<T> {
    fn eq(&self, other: &Self) -> bool {
        // Lesser concurrent offers are never read, so they make no difference.
        self.get() == other.get()
    }
}

impl<T: Ord> Eq for Highest<T> {}

impl<T: Ord + fmt::Debug> fmt::Debug for Highest<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Highest").field(&self.get()).finish()
    }
}
