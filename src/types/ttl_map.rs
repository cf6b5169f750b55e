//! The map of values that expire.
//!
//! ```text
//! entries   "ada" -> A:1 = (time, (deadline, 17))   B:2 = (time, (later deadline, 17))
//! ```
//!
//! A register has the value together with its deadline. Of concurrent writes, the latest one gives
//! the value, and the one with the greatest deadline gives the deadline.

use core::borrow::Borrow;
use core::fmt;

use crate::kernel::{DotMap, Edit, Key, Newtype, Value};
use crate::types::LwwRegister;

/// Plain values by key, each with a deadline: sessions, caches, the presence of users.
///
/// Deadlines and `now` are in milliseconds since the Unix epoch. An entry can be read until its
/// deadline. Then it still exists, and takes memory, until a replica [purges](Edit::purge) it.
///
/// # When replicas disagree
///
/// | one does | another does | both read |
/// |---|---|---|
/// | `insert(k, x, 5)` at 3 o'clock | `insert(k, y, 4)` at 4 o'clock | `y` under `k`, until 5 |
/// | `touch(k, 5)` | `touch(k, 6)` | `k` until 6 |
/// | `touch(k, 5)` | `insert(k, y, 4)` | `y` under `k`, until 5: a touch never changes the value |
/// | `touch(k, 5)` | `remove(k)`, or a `purge` that removes `k` | `k` until 5 |
/// | `insert(k, x, 5)` | `remove(k)` | `x` under `k`, until 5 |
/// | `purge` | `purge` | the entries that neither has removed |
///
/// So the latest value wins, by clock, as in an [`LwwMap`](crate::LwwMap), and so does the latest
/// deadline, each on its own.
///
/// # Guarantees
///
/// * A purge removes only writes that it has seen, and whose own deadlines are before its `now`. So
///   an entry that was inserted or touched outlasts the purge of a stale replica, however long that
///   was away. The stale replica misses the entry until the write arrives.
/// * Each write carries a value and a deadline. So no value is without a deadline, and a removed
///   entry leaves no deadline behind for the next one. A concurrent write can only lengthen the life
///   of a value.
/// * Any one replica that purges frees all expired entries, whether or not their writers are there.
///
/// A value that has a longer life only from a concurrent write is not protected until it is touched.
/// If `insert(k, y, 4)` is purged before a concurrent `touch(k, 5)` arrives, `k` has the touched value.
///
/// The map has no clock, and trusts the `now` that it is given. A wrong one in `get` misleads only
/// that reader, but a wrong one in `purge` removes entries early on all replicas. If a clock may be
/// wrong by more than the `grace`, purge with the earliest time of several machines, or only on those
/// that you control.
///
/// # Writing
///
/// In a transaction of a [`Replica`](crate::Replica), through [`Edit`](crate::Edit):
/// `insert(key, value, deadline)`, `touch(&key, deadline)`, `remove(&key)`, `purge(now, grace)`,
/// `clear()`.
///
/// # Example
///
/// ```
/// use rejoin::{Replica, TtlMap};
///
/// const MINUTE: u64 = 60_000;
///
/// let mut east = Replica::<TtlMap<&str, u32>>::new();
/// east.edit(|sessions| {
///     sessions.insert("ada", 17, 10 * MINUTE);
///     sessions.insert("ben", 18, 10 * MINUTE);
/// });
/// let mut west = east.fork();
///
/// west.edit(|sessions| sessions.touch("ada", 90 * MINUTE)); // Ada is active there
/// assert_eq!(east.get("ada", 20 * MINUTE), None);
/// east.edit(|sessions| sessions.purge(20 * MINUTE, 5 * MINUTE)); // the new deadline has not arrived
/// assert!(east.is_empty());
///
/// east.join_ref(west.state());
/// assert_eq!(east.get("ada", 20 * MINUTE), Some(&17));
/// assert_eq!(east.get("ben", 20 * MINUTE), None);
/// ```
///
/// # Purging
///
/// All replicas may purge regularly. The one that wrote an entry last removes it `grace` after its
/// deadline, and the others after three times that, in case the writer is gone. So as a rule an
/// entry is removed once, and not by each of `n` replicas. Choose a `grace` that is longer than the
/// difference between clocks, and longer than a changed deadline takes to arrive. Then an entry is
/// never missing on one replica while it is valid on another.
///
/// # Cost
///
/// `O(log n)`; 24 bytes per key beside key and value, and the tree's slack. Removed keys leave
/// nothing behind.
///
/// `purge` looks at every entry, because there is no index by deadline: 1 ms for 100,000 entries,
/// and 50 ms for a million. An index would be a second map, which every write updates. Calling
/// `purge` once in each `grace` is enough, since expired entries are not read.
///
/// # Not for
///
/// Deadlines that must hold exactly, such as a lock that two replicas must never hold at once: each
/// replica compares the deadline with its own clock, and a touch may still be in flight.
///
/// # Where it comes from
///
/// The expiring columns of Cassandra, which each node drops on its own. Here a replica never drops
/// anything by its clock: to the others that would look like a removal without an event, or have no
/// effect. A purge is an ordinary removal of the writes that it has seen.
#[derive(Clone)]
pub struct TtlMap<K, V> {
    /// The deadline is beside the value.
    entries: DotMap<K, LwwRegister<(u64, V)>>,
}

/// Returns the value of an entry, and its deadline.
pub(super) fn read<V>(entry: &LwwRegister<(u64, V)>) -> Option<(&V, u64)> {
    // The latest deadline may belong to another write than the latest value.
    let deadline = entry.writes.values().map(|(_, (deadline, _))| *deadline).max()?;
    entry.get().map(|(_, value)| (value, deadline))
}

impl<K: Ord, V> TtlMap<K, V> {
    /// Returns the value of `key`, unless it has expired. `O(log n)`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q, now: u64) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (value, deadline) = read(self.entries.get(key)?)?;
        (now < deadline).then_some(value)
    }

    /// Returns the deadline of `key`, also after it has expired, until the entry is purged.
    /// `O(log n)`.
    pub fn deadline<Q: Ord + ?Sized>(&self, key: &Q) -> Option<u64>
    where
        K: Borrow<Q>,
    {
        read(self.entries.get(key)?).map(|(_, deadline)| deadline)
    }
}

impl<K, V> TtlMap<K, V> {
    /// Returns true if there are no entries, not even expired ones.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the keys that have not expired with their values, in the order of the keys. `O(n)`,
    /// expired entries included.
    pub fn iter(&self, now: u64) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.all().filter_map(move |(key, value, deadline)| (now < deadline).then_some((key, value)))
    }

    /// Returns all keys with their values and deadlines.
    fn all(&self) -> impl DoubleEndedIterator<Item = (&K, &V, u64)> {
        self.entries
            .iter()
            .filter_map(|(key, entry)| read(entry).map(|(value, deadline)| (key, value, deadline)))
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Edit<'_, TtlMap<K, V>> {
    /// Sets the value of `key` until `deadline`, which may be earlier than the present one. Returns
    /// true if there was no entry before, not even an expired one. `O(log n)`.
    pub fn insert(&mut self, key: K, value: V, deadline: u64) -> bool {
        let mut entry = self.inner().into_place(key);
        let is_new = entry.is_empty();
        entry.set((deadline, value));
        is_new
    }

    /// Keeps the value of `key` until `deadline` at least; a later deadline stays. Returns true if
    /// there is an entry. `O(log n)`.
    ///
    /// An expired entry that was not purged is valid again. Call [`get`](TtlMap::get) first if it
    /// must not be.
    pub fn touch<Q: Ord + ?Sized>(&mut self, key: &Q, deadline: u64) -> bool
    where
        K: Borrow<Q>,
    {
        let Some(mut entry) = self.inner().into_mut(key) else { return false };
        // The value may have its deadline only from a concurrent write. A replica that lacks that
        // write would purge the value, so the touch must repeat it.
        if entry.writes.values().any(|(_, (own, _))| *own < deadline)
            && let Some((value, present)) = read(&entry)
            && let Some((time, _)) = entry.latest()
        {
            // The write keeps the time of the value, so a concurrent insertion of another value is
            // later, and wins.
            let write = (*time, (deadline.max(present), value.clone()));
            entry.inner().write(write);
        }
        true
    }

    /// Removes the key. Returns true if there was an entry, even an expired one; otherwise nothing
    /// happens. `O(log n)`.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.inner().remove(key)
    }

    /// Removes the entries whose deadline was `grace` milliseconds ago if this replica has written
    /// them last, and three times as long ago otherwise: see [Purging](TtlMap#purging). `O(n)`.
    pub fn purge(&mut self, now: u64, grace: u64) {
        let (replica, names) = (self.replica(), self.cx.names());
        self.inner().retain(|_, entry| {
            let writes = entry.writes.with_dots(names).map(|(dot, (_, (deadline, _)))| (*deadline, dot));
            // If deadlines are equal, the greatest dot counts, so that all replicas name the same
            // writer.
            writes.max().is_some_and(|(deadline, last)| {
                let stall_timeout = if last.replica() == replica { grace } else { grace.saturating_mul(3) };
                now < deadline.saturating_add(stall_timeout)
            })
        });
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.inner().clear();
    }
}

impl<K: Key, V: Value> Newtype for TtlMap<K, V> {
    type Inner = DotMap<K, LwwRegister<(u64, V)>>;

    fn inner(&self) -> &Self::Inner {
        &self.entries
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        &mut self.entries
    }

    fn into_inner(self) -> Self::Inner {
        self.entries
    }

    fn is_visible(&self) -> bool {
        !self.is_empty()
    }
}

impl<K, V> Default for TtlMap<K, V> {
    fn default() -> Self {
        TtlMap { entries: DotMap::default() }
    }
}

/// Compares keys, values and deadlines.
impl<K: PartialEq, V: PartialEq> PartialEq for TtlMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.all().eq(other.all())
    }
}

impl<K: Eq, V: Eq> Eq for TtlMap<K, V> {}

/// Prints keys, values and deadlines.
impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for TtlMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.all().map(|(key, value, deadline)| (key, (value, deadline)))).finish()
    }
}
