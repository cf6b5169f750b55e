//! Handles: they point to a place in the state, change it, and record the change.
//!
//! ```text
//! Replica -- owns --> Author (identity, clock)
//! Root::edit(author) -- opens --> EditContext (dots of this transaction)
//! Edit { state, change, cx }      a handle on one place; handles on parts are made from it
//! ```

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::cell::{Cell, OnceCell, RefCell};
use core::fmt;
use core::ops::Deref;

use super::token::Tokens;
use crate::causality::{ClockError, Dot, HybridClock, Names, ReplicaId, Stamp, Tag, Version};

/// A value that a [`Replica`](crate::Replica) can write to.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be written to in a transaction",
    label = "expected a causal type or a plain lattice",
    note = "a record that contains itself is written by its name, not as `Self`"
)]
pub trait Editable: Default {
    /// The change that a write leaves, to be sent.
    type Change: Default;

    /// The handle for writing.
    type Edit<'a>
    where
        Self: 'a;

    /// Returns a handle that writes to this value and to `change`.
    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Self::Edit<'a>;
}

/// A handle to a `T` inside a transaction.
///
/// It dereferences to the `T` for reading, and writes with the methods below, which are listed by
/// type. Later reads in the same transaction see its writes, and all of them are in one delta.
pub struct Edit<'a, T: Editable> {
    pub(crate) state: &'a mut T,
    pub(crate) change: &'a mut T::Change,
    pub(crate) cx: &'a EditContext<'a>,
}

impl<'a, T: Editable> Edit<'a, T> {
    pub(crate) fn new(state: &'a mut T, change: &'a mut T::Change, cx: &'a EditContext<'a>) -> Self {
        Edit { state, change, cx }
    }

    /// Returns the replica that writes.
    pub fn replica(&self) -> ReplicaId {
        self.cx.replica()
    }

    /// Makes the later writes of this transaction greater than `floor`, whatever the clock shows,
    /// and returns their stamp. The clock itself follows only within its [drift
    /// bound](HybridClock#bounds).
    ///
    /// A write is later than the value that it replaces anyway. Call this for a client that has
    /// seen a value elsewhere, which has not arrived here yet:
    ///
    /// ```
    /// use rejoin::{Latest, Replica};
    ///
    /// let mut oslo = Replica::<Latest<&str>>::new();
    /// let mut lima = Replica::<Latest<&str>>::new();
    /// oslo.edit_at(5_000, |address| address.set("1 Mill Lane")).value?;
    /// let seen = oslo.stamp().unwrap();
    ///
    /// // The clock in Lima is slow, and the client corrects the address there.
    /// lima.try_edit_at(4_000, |address| {
    ///     address.stamp_above(seen)?;
    ///     address.set("The Old Dairy")
    /// })?;
    /// oslo.join_ref(lima.state());
    /// assert_eq!(oslo.get(), Some(&"The Old Dairy"));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`ClockError::Exhausted`] if no greater stamp exists.
    pub fn stamp_above(&mut self, floor: Stamp) -> Result<Stamp, ClockError> {
        let stamp = self.cx.stamp_above(Some(floor))?;
        self.cx.stamp.set(Some(stamp));
        Ok(stamp)
    }
}

impl<T: Editable> Deref for Edit<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.state
    }
}

/// Compares the `T`, with whatever it can be compared with:
/// `cart.items == BTreeSet::from(["tea"])`.
impl<T: Editable + PartialEq<U>, U> PartialEq<U> for Edit<'_, T> {
    fn eq(&self, other: &U) -> bool {
        *self.state == *other
    }
}

impl<T: Editable + fmt::Debug> fmt::Debug for Edit<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.fmt(f)
    }
}

/// The author of a transaction: an identity and its clock.
///
/// Only a [`Replica`](crate::Replica) has one, so only a replica can start a transaction.
#[derive(Debug)]
pub struct Author {
    clock: HybridClock,
    /// The time of the next transaction; `None` to read the system's clock when it is needed.
    now: Option<u64>,
    /// True if the last transaction has taken effect and then panicked, so no delta has its events.
    pub(crate) is_unreported: bool,
    /// True if deltas keep the facts that their transactions have killed.
    pub(crate) keeps_lost: bool,
    /// The day, if an undo log follows the transactions.
    pub(crate) undoable_on: Option<u32>,
    /// The number of increments beyond which a reset sweeps them.
    pub(crate) max_named: usize,
}

impl Author {
    pub(crate) fn new(clock: HybridClock) -> Self {
        Author {
            clock,
            now: None,
            is_unreported: false,
            keeps_lost: false,
            undoable_on: None,
            max_named: usize::MAX,
        }
    }

    pub(crate) fn replica(&self) -> ReplicaId {
        self.clock.replica()
    }

    /// Returns the clock for another author that continues from here.
    pub(crate) fn clock_of(&self, replica: ReplicaId) -> HybridClock {
        // The new clock starts at the old one's last time, so that later writes win over earlier
        // ones.
        HybridClock::resume(replica, self.clock.last()).with_max_drift(self.clock.max_drift())
    }

    pub(crate) fn clock(&mut self) -> &mut HybridClock {
        &mut self.clock
    }

    /// Sets the time of the next transaction; `None` to read the system's clock when it is needed.
    pub(crate) fn begin(&mut self, now: Option<u64>) {
        self.now = now;
        self.is_unreported = false;
    }
}

/// On `wasm32-unknown-unknown` the clock of std panics.
#[cfg(all(feature = "std", target_family = "wasm", target_os = "unknown"))]
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the conversion saturates")]
pub(crate) fn system_time() -> u64 {
    (js_sys::Date::now() as u64).min(crate::causality::Ticks::LAST_MILLIS)
}

#[cfg(all(feature = "std", not(all(target_family = "wasm", target_os = "unknown"))))]
pub(crate) fn system_time() -> u64 {
    use crate::causality::Ticks;

    // A system clock that shows a time before 1970 counts as 0.
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).map_or(Ticks::LAST_MILLIS, |now| now.min(Ticks::LAST_MILLIS))
}

/// Without std the time is always given.
#[cfg(not(feature = "std"))]
pub(crate) fn system_time() -> u64 {
    0
}

/// The data that few transactions need, allocated on first use.
#[derive(Debug, Default)]
struct Rarely {
    /// The events that sweep.
    sweeping: RefCell<Version>,
    /// The events that they sweep, beside the whole horizon if one sweeps that.
    swept: RefCell<Version>,
    sweeps_all: Cell<bool>,
    tokens: Tokens,
}

/// The context of a transaction: it creates dots and stamps.
#[derive(Debug)]
pub struct EditContext<'a> {
    // Several handles share one context, so it changes through cells.
    names: &'a Names,
    replica: ReplicaId,
    slot: u32,
    first: u64,
    next: Cell<u64>,
    /// The author's clock, during the transaction.
    clock: RefCell<HybridClock>,
    now: Cell<Option<u64>>,
    /// The last stamp of this transaction.
    stamp: Cell<Option<Stamp>>,
    /// The events of the state before the transaction.
    seen: &'a Version,
    /// The settled events of the state; `None` if there are none.
    horizon: Option<&'a Arc<Version>>,
    /// Nearly always empty.
    rarely: OnceCell<Box<Rarely>>,
    /// True if changes hold facts that this transaction has killed.
    has_killed: Cell<bool>,
    keeps_lost: bool,
    undoable_on: Option<u32>,
    max_named: usize,
}

impl<'a> EditContext<'a> {
    /// Creates a context that mints dots from `first` on. `slot` is that of the author in the names
    /// of the state.
    pub(super) fn new(
        author: &Author,
        names: &'a Names,
        (seen, horizon): (&'a Version, Option<&'a Arc<Version>>),
        slot: u32,
        first: u64,
    ) -> Self {
        EditContext {
            names,
            replica: author.replica(),
            slot,
            first,
            next: Cell::new(first),
            // A copy, so that a transaction that fails leaves the clock as it was.
            clock: RefCell::new(author.clock.duplicate()),
            now: Cell::new(author.now),
            stamp: Cell::new(None),
            seen,
            horizon,
            rarely: OnceCell::new(),
            has_killed: Cell::new(false),
            keeps_lost: author.keeps_lost,
            undoable_on: author.undoable_on,
            max_named: author.max_named,
        }
    }

    /// Creates a context for plain values, which have no dots.
    pub(super) fn plain(author: &Author) -> Self {
        // A plain lattice has no facts, so there is nothing to name.
        static NOBODY: Names = Names::new();
        EditContext::new(author, &NOBODY, (Version::EMPTY, None), 0, 1)
    }

    /// Returns the clock to the author.
    #[inline]
    pub(super) fn put_down(&self, author: &mut Author) {
        author.clock = self.clock.borrow().duplicate();
    }

    /// Returns the replica that writes.
    pub fn replica(&self) -> ReplicaId {
        self.replica
    }

    pub(crate) fn names(&self) -> &'a Names {
        self.names
    }

    /// Returns the next dot of this transaction.
    ///
    /// # Panics
    ///
    /// If the replica has used all its dots. It takes a new id long before that.
    #[inline]
    pub(super) fn mint(&self) -> Tag {
        let counter = self.next.get();
        assert!(counter <= Dot::MAX_COUNTER, "a single transaction has used up all dots of its replica");
        self.next.set(counter + 1);
        Tag::new(self.slot, counter)
    }

    /// Returns the dot that the next write gets.
    ///
    /// # Panics
    ///
    /// As [`mint`](Self::mint).
    pub(crate) fn next_dot(&self) -> Dot {
        let dot = Dot::new(self.replica, self.next.get());
        dot.expect("a single transaction has used up all dots of its replica")
    }

    /// Returns the first of the next `n` dots of this transaction.
    ///
    /// # Panics
    ///
    /// As [`mint`](Self::mint).
    pub(super) fn mint_many(&self, n: u64) -> Tag {
        let first = self.mint();
        let next = self.next.get().saturating_add(n - 1);
        assert!(next <= Dot::MAX_COUNTER, "a single transaction has used up all dots of its replica");
        self.next.set(next);
        first
    }

    pub(super) fn dot(&self, minted: Tag) -> Dot {
        Dot::trusted(self.replica, minted.counter())
    }

    /// Returns true if this transaction has created the dot.
    #[inline]
    pub(super) fn has_minted(&self, tag: Tag) -> bool {
        // The dots of a replica ascend, so those of this transaction begin with `first`.
        tag.slot() == self.slot && tag.counter() >= self.first
    }

    /// Returns the counter of the next event.
    pub(super) fn next_counter(&self) -> u64 {
        self.next.get()
    }

    /// Records that a change holds killed facts.
    pub(super) fn note_kill(&self) {
        self.has_killed.set(true);
    }

    /// Returns true if changes hold killed facts.
    pub(super) fn has_killed(&self) -> bool {
        self.has_killed.get()
    }

    /// Returns true if a watcher or an undo log reads the effects of this transaction from its change.
    pub(super) fn keeps_lost(&self) -> bool {
        self.keeps_lost
    }

    /// Returns true if an undo log follows this transaction.
    pub(super) fn is_undoable(&self) -> bool {
        self.undoable_on.is_some()
    }

    /// Returns the day, if an undo log follows this transaction.
    pub(super) fn undoable_on(&self) -> Option<u32> {
        self.undoable_on
    }

    /// Returns the number of increments beyond which a reset sweeps them.
    pub(super) fn max_named(&self) -> usize {
        // An undo log finds the killed facts by their names.
        if self.is_undoable() { usize::MAX } else { self.max_named }
    }

    /// Returns true if the fact is settled.
    pub(super) fn has_settled(&self, tag: Tag) -> bool {
        self.horizon.is_some_and(|horizon| horizon.contains(self.names.dot(tag)))
    }

    /// Returns a Lamport time that is later than every settled event: it exceeds the number of
    /// events that any of them has followed. Zero if nothing is settled. `O(replicas)`.
    pub(super) fn after_horizon(&self) -> u64 {
        self.horizon.map_or(0, |_| u64::try_from(self.seen.dot_count() + 1).unwrap_or(u64::MAX))
    }

    /// Makes an event of this transaction replace everything that is settled in its place, if
    /// anything is settled at all.
    pub(super) fn sweep(&self, minted: Tag) {
        if self.horizon.is_some() {
            // Without a horizon, nothing was combined or dropped that the event could not name.
            let rarely = self.rarely.get_or_init(Box::default);
            rarely.sweeping.borrow_mut().insert(self.dot(minted));
            rarely.sweeps_all.set(true);
        }
    }

    /// Does the same for the settled events of one fact's writer only.
    pub(super) fn sweep_writer_of(&self, minted: Tag, settled: Tag) {
        self.horizon.inspect(|horizon| _ = self.sweep_prefix(minted, settled, horizon));
    }

    /// Does the same for all events of that writer before this transaction, up to the first gap. Returns their number.
    pub(super) fn sweep_seen_of(&self, minted: Tag, fact: Tag) -> u64 {
        self.sweep_prefix(minted, fact, self.seen)
    }

    fn sweep_prefix(&self, minted: Tag, fact: Tag, events: &Version) -> u64 {
        let writer = self.names.id(fact.slot());
        let last = events.prefix(writer);
        if last > 0 {
            let rarely = self.rarely.get_or_init(Box::default);
            rarely.sweeping.borrow_mut().insert(self.dot(minted));
            rarely.swept.borrow_mut().insert_run(writer, 1, last);
        }
        last
    }

    /// Returns the events that sweep, and their horizon.
    #[inline]
    pub(super) fn sweeping(&self) -> Option<(Version, Arc<Version>)> {
        if self.rarely.get().is_none() { None } else { self.take_sweeping() }
    }

    #[cold]
    fn take_sweeping(&self) -> Option<(Version, Arc<Version>)> {
        let rarely = self.rarely.get()?;
        let (events, mut swept) = (rarely.sweeping.take(), rarely.swept.take());
        if events.is_empty() {
            return None;
        }
        if let Some(horizon) = self.horizon.filter(|horizon| rarely.sweeps_all.get() || swept == ***horizon) {
            if horizon.covers(&swept) {
                return Some((events, Arc::clone(horizon)));
            }
            swept.union(horizon);
        }
        Some((events, Arc::new(swept)))
    }

    /// Returns the tokens of the transaction, if it has used any.
    #[inline]
    pub(super) fn tokens(&self) -> Option<&Tokens> {
        self.rarely.get().map(|rarely| &rarely.tokens)
    }

    /// Returns the tokens of the transaction, to use one.
    pub(super) fn tokens_to_use(&self) -> &Tokens {
        &self.rarely.get_or_init(Box::default).tokens
    }

    /// Returns the first and the last dot of the transaction so far.
    pub(super) fn minted(&self) -> Option<(u64, u64)> {
        (self.next.get() > self.first).then(|| (self.first, self.next.get() - 1))
    }

    /// Returns a stamp for now that is greater than `floor`, the stamp of the replaced value.
    ///
    /// All writes of a transaction have the same stamp, unless one replaces a value that is as
    /// late. Equal times take almost no room when they are stored or sent.
    ///
    /// # Errors
    ///
    /// [`ClockError::Exhausted`] if no greater stamp exists.
    pub fn stamp_above(&self, floor: Option<Stamp>) -> Result<Stamp, ClockError> {
        // The stamp of the transaction so far serves again, unless the replaced value is as late.
        let stamp = self.stamp.get().filter(|stamp| floor.is_none_or(|floor| floor < *stamp));
        if let Some(stamp) = stamp {
            return Ok(stamp);
        }
        let now = self.now.get().unwrap_or_else(system_time);
        // The system's clock is read once, so that the writes of a transaction have one time.
        self.now.set(Some(now));
        let mut clock = self.clock.borrow_mut();
        let stamp = match floor {
            Some(floor) => clock.tick_above(floor, now),
            None => clock.tick(now),
        }?;
        // A time that the clock itself does not follow is not shared, since it would move the other
        // writes there.
        if stamp.time() == clock.last() {
            self.stamp.set(Some(stamp));
        }
        Ok(stamp)
    }
}

/// The handle to a `T` in a transaction, for your own functions that write.
///
/// ```
/// use rejoin::kernel::Handle;
/// use rejoin::{Counter, OrSet, Replica, record};
///
/// record! {
///     struct Cart {
///         items: OrSet<&'static str>,
///         visits: Counter,
///     }
/// }
///
/// fn visit(cart: &mut Handle<'_, Cart>, item: &'static str) {
///     cart.items.insert(item);
///     cart.visits.add(1);
/// }
///
/// let mut phone = Replica::<Cart>::new();
/// phone.edit(|cart| visit(cart, "milk"));
/// assert_eq!(phone.visits.get(), 1);
/// ```
pub type Handle<'a, T> = <T as Editable>::Edit<'a>;

#[cfg(test)]
mod tests {
    use crate::causality::Ticks;
    use crate::kernel::Newtype;
    use crate::{LwwMap, Replica, ReplicaId, Stamp};

    /// Also beyond the drift that the clock follows.
    #[test]
    fn a_stamp_above_a_floor_holds_for_the_rest_of_its_transaction() {
        let mut map = Replica::<LwwMap<u8, u8>>::with_id(ReplicaId::from_u128(1));
        for floor in [5_000, 5_000_000_000] {
            let floor = Stamp::new(Ticks::at_millis(floor), ReplicaId::from_u128(9));
            let written = map.edit_at(1_000, |map| {
                let stamp = map.stamp_above(floor).unwrap();
                map.extend([(1, 1), (2, 2)]);
                stamp
            });
            assert!(written.value > floor);
            let times = [1, 2].map(|key| {
                let write = map.facts(|map| map.inner().get(&key).map(Newtype::inner)).next();
                write.map(|(_, (time, _))| *time)
            });
            assert_eq!(times, [Some(written.value.time()); 2]);
        }
        map.edit_at(6_000, |map| map.insert(3, 3));
        let of_the_third = map.inner().get(&3).and_then(|write| write.written_at());
        assert_eq!(of_the_third, Some(6_000));
    }
}
