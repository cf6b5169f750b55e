//! The register that keeps concurrent values.
//!
//! ```text
//! siblings   A:3 = "On Tea"   B:7 = "On Coffee"      concurrent; both are read
//! ```

use core::fmt;

use crate::kernel::{Dots, Edit, Newtype, Rule, Value};

/// A register that keeps all concurrent values until a write replaces them.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `set(x)` | `set(y)` | `x` and `y`, in the same order everywhere |
/// | `set(x)` | `set(x)` | `x`, once |
/// | `set(x)` | `clear()` | `x` |
/// | `clear()` | `clear()` | nothing |
///
/// A write replaces the values that it has seen, so the next write after a conflict resolves it.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `set(value)`,
/// `clear()`.
///
/// # Example
///
/// ```
/// use rejoin::{MvRegister, Replica};
///
/// let mut a = Replica::<MvRegister<&str>>::new();
/// let mut b = Replica::<MvRegister<&str>>::new();
/// a.edit(|title| title.set("On Tea"));
/// b.edit(|title| title.set("On Coffee"));
///
/// a.join_ref(b.state());
/// assert!(a.is_conflicted());
/// assert_eq!(a.values().count(), 2);
/// assert_eq!(a.get(), None); // there is not *one* value
///
/// a.edit(|title| title.set("On Tea and Coffee"));
/// b.join_ref(a.state());
/// assert_eq!(b.get(), Some(&"On Tea and Coffee"));
/// ```
///
/// # Cost
///
/// 8 bytes and the value, at least 16; more while there are concurrent writes. With `k` of them, a
/// write is `O(k)`, since it names all that it replaces: 10 ns each, even if the write is undone.
/// [`values`](Self::values) and `==` are `O(k · d)` for `d` different values: values can only be
/// compared for equality, so each is compared with those before it.
///
/// # Not for
///
/// Readers that cannot choose: use [`LwwRegister`](crate::LwwRegister). Counting, where each
/// concurrent count would be a conflict: use [`Counter`](crate::Counter).
///
/// # Where it comes from
///
/// The multi-value register of Amazon's Dynamo (2007), with the dotted siblings of Preguiça,
/// Baquero et al. (2010).
#[derive(Clone)]
pub struct MvRegister<V> {
    siblings: Dots<V>,
}

impl<V> MvRegister<V> {
    /// Returns true if no value is set.
    pub fn is_empty(&self) -> bool {
        self.siblings.is_empty()
    }
}

impl<V: Eq> MvRegister<V> {
    /// Returns the value; `None` if none is set, or if there are several. `O(k)` for `k` concurrent
    /// writes.
    pub fn get(&self) -> Option<&V> {
        self.values().next().filter(|_| !self.is_conflicted())
    }

    /// Returns the different values, in the same order on every replica: by writer and counter.
    ///
    /// Equal values of concurrent writes are returned once. [`Causal::facts`](crate::Causal::facts)
    /// returns each write with its event, and compares nothing. Here each value is compared with
    /// those before it: `O(k²)` for `k` concurrent writes of different values.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        // Values have neither an order nor a hash here, so equal ones are found by comparing pairs.
        let earlier = |upto: usize, value: &V| self.siblings.values().take(upto).any(|other| other == value);
        self.siblings.values().enumerate().filter(move |(at, v)| !earlier(*at, v)).map(|(_, value)| value)
    }

    /// Returns true if there are different values.
    pub fn is_conflicted(&self) -> bool {
        self.values().nth(1).is_some()
    }
}

impl<V: Clone + Eq> Edit<'_, MvRegister<V>> {
    /// Sets the value, and replaces all present ones.
    pub fn set(&mut self, value: V) {
        self.inner().write(value);
    }

    /// Removes all values; if there are none, nothing happens.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<V: Value> Newtype for MvRegister<V> {
    type Inner = Dots<V>;

    fn inner(&self) -> &Dots<V> {
        &self.siblings
    }

    fn inner_mut(&mut self) -> &mut Dots<V> {
        &mut self.siblings
    }

    fn into_inner(self) -> Dots<V> {
        self.siblings
    }

    const UNDONE: Option<Rule> = Some(Rule::Register);
}

impl<V> Default for MvRegister<V> {
    fn default() -> Self {
        MvRegister { siblings: Dots::default() }
    }
}

impl<V: Eq> PartialEq for MvRegister<V> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

impl<V: Eq> Eq for MvRegister<V> {}

impl<V: fmt::Debug> fmt::Debug for MvRegister<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.siblings.values()).finish()
    }
}
