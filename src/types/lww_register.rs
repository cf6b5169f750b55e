//! The register in which the latest write wins.
//!
//! ```text
//! writes   A:3 = (4000, "red")   B:7 = (3000, "blue")      concurrent; "red" is read
//! ```

use core::fmt;

use crate::causality::{Dot, Stamp, Ticks};
use crate::kernel::{Causal, DotStore, Dots, Edit, Newtype, Rule, Value};

/// A register in which the latest of concurrent writes wins, by clock.
///
/// Use it in records and maps. For a single value on its own, the plain
/// [`Latest`](crate::Latest) takes less memory.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `set(x)` at 3 o'clock | `set(y)` at 4 o'clock | `y` |
/// | `set(x)` | `set(y)` under the same time | the write of the greater replica id |
/// | `set(x)` at 3, `set(y)` at 4 | `clear()`, having seen `y` | `x`: it was not seen by the clearing |
/// | `set(x)` | `clear()` | `x`, whatever the clocks say |
/// | `clear()` | `clear()` | nothing |
///
/// A write that *replaces* another comes after it, whatever the clocks say. Times are finer than
/// milliseconds: each transaction of a replica has a later time than the one before, and all its
/// writes have that time. (If two replicas with slow clocks both replace a value from the future,
/// their writes have equal times, just after the time of that value.)
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit): `set(value)`,
/// `clear()`.
///
/// # Example
///
/// ```
/// use rejoin::{LwwRegister, Replica};
///
/// let mut a = Replica::<LwwRegister<&str>>::new();
/// let mut b = Replica::<LwwRegister<&str>>::new();
/// a.edit_at(4_000, |color| color.set("red"));
/// b.edit_at(3_000, |color| color.set("blue"));
///
/// b.join_ref(a.state());
/// assert_eq!(b.get(), Some(&"red"));
///
/// b.edit_at(3_500, |color| color.set("green")); // b's clock is slow, but b has seen "red"
/// a.join_ref(b.state());
/// assert_eq!(a.get(), Some(&"green"));
/// ```
///
/// # Cost
///
/// 16 bytes and the value, more while there are concurrent values. With `k` of them, reading and
/// writing are `O(k)`: 10 ns each. A successful write leaves one value. An undone write leaves all
/// `k`, so the next one costs as much.
///
/// # Not for
///
/// Values of which none may be lost: use [`MvRegister`](crate::MvRegister). All but one of the
/// concurrent values are never read.
///
/// # Where it comes from
///
/// The last-writer-wins register of Johnson and Thomas (1975). This one keeps the concurrent
/// writes, as a multi-value register does, and chooses when it is read. A removal therefore removes
/// exactly the writes that it has seen, and the rest reads the same on all replicas.
#[derive(Clone)]
pub struct LwwRegister<V> {
    /// The concurrent writes, each with its time.
    pub(super) writes: Dots<(Ticks, V)>,
}

impl<V> LwwRegister<V> {
    /// Returns the latest value.
    pub fn get(&self) -> Option<&V> {
        self.latest().map(|(_, value)| value)
    }

    /// Returns true if no value is set.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns the time of the latest write, in milliseconds since the Unix epoch, by its writer's
    /// clock.
    ///
    /// ```
    /// use rejoin::{LwwRegister, Replica};
    ///
    /// let mut title = Replica::<LwwRegister<&str>>::new();
    /// title.edit_at(1_700_000_000_000, |title| title.set("On Tea"));
    /// assert_eq!(title.written_at(), Some(1_700_000_000_000));
    /// ```
    pub fn written_at(&self) -> Option<u64> {
        self.latest().map(|(time, _)| time.millis())
    }

    /// Returns the write with the greatest time; of equal ones the last, which has the greatest
    /// dot.
    pub(super) fn latest(&self) -> Option<&(Ticks, V)> {
        self.writes.values().max_by_key(|(time, _)| *time)
    }
}

impl<S: DotStore> Causal<S> {
    /// Returns the event that has written the value of an [`LwwRegister`]. Its replica is the
    /// writer.
    ///
    /// ```
    /// use rejoin::kernel::Newtype;
    /// use rejoin::{LwwMap, Replica};
    ///
    /// let mut ada = Replica::<LwwMap<&str, u32>>::new();
    /// let mut ben = ada.fork();
    /// ada.edit_at(1_000, |prices| prices.insert("tea", 3));
    /// ben.edit_at(2_000, |prices| prices.insert("tea", 4));
    /// ada.join_ref(ben.state());
    /// let writer = ada.writer(|prices| prices.inner().get("tea")).unwrap();
    /// assert_eq!(writer.replica(), ben.id());
    /// ```
    pub fn writer<V: Value + 'static>(
        &self,
        place: impl FnOnce(&S) -> Option<&LwwRegister<V>>,
    ) -> Option<Dot> {
        let register = place(self)?;
        // Facts have no dots of their own, so the write is found by its position among them.
        let writes = register.writes.values().enumerate();
        let (latest, _) = writes.max_by_key(|(_, (time, _))| *time)?;
        // Both are in the order of the dots.
        self.token_of(register).dots().nth(latest)
    }
}

impl<V: Clone + Eq> Edit<'_, LwwRegister<V>> {
    /// Sets the value. The write comes after those that it replaces, whatever the clocks say, even
    /// at the greatest possible time.
    pub fn set(&mut self, value: V) {
        let mut writes = self.inner();
        let time = writes.next_time();
        writes.write((time, value));
    }

    /// Removes the value; if there is none, nothing happens.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<V: Clone + Eq> Edit<'_, Dots<(Ticks, V)>> {
    /// Returns the time of the next write, which is later than the writes that it may replace.
    pub(super) fn next_time(&self) -> Ticks {
        self.time_after(self.replaced().map(|(time, _)| *time).max())
    }

    /// Returns the time of the next write, which is later than a given one.
    pub(super) fn time_after(&self, time: Option<Ticks>) -> Ticks {
        let floor = time.map(|time| Stamp::new(time, self.replica()));
        // At the greatest possible time the write still replaces what it has seen.
        self.cx.stamp_above(floor).map_or(Ticks::MAX, Stamp::time)
    }
}

impl<V: Value> Newtype for LwwRegister<V> {
    type Inner = Dots<(Ticks, V)>;

    fn inner(&self) -> &Self::Inner {
        &self.writes
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.writes
    }

    fn into_inner(self) -> Self::Inner {
        self.writes
    }

    const UNDONE: Option<Rule> = Some(Rule::Register);
}

impl<V> Default for LwwRegister<V> {
    fn default() -> Self {
        LwwRegister { writes: Dots::default() }
    }
}

impl<V: PartialEq> PartialEq for LwwRegister<V> {
    fn eq(&self, other: &Self) -> bool {
        // Concurrent writes that have lost are never read, so they make no difference.
        self.get() == other.get()
    }
}

impl<V: Eq> Eq for LwwRegister<V> {}

impl<V: fmt::Debug> fmt::Debug for LwwRegister<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LwwRegister").field(&self.get()).finish()
    }
}
