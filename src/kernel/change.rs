//! Changes: events, arranged like the store that they change.
//!
//! ```text
//! store    DotMap<K, Dots<V>>              change   DotMapChange<K, DotsChange<V>>
//!          "milk" -> { A:7 }                        "milk" -> [ B:3 adds (), kills A:7 ]
//! ```
//!
//! Changes contain full dots, so they mean the same to every receiver. Each event owns its kills. A
//! group of events is their union, and can be split between any two of them.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::fmt;

use smallvec::SmallVec;

use super::EditContext;
use super::small_map::SmallMap;
use crate::blocks::Blocks;
use crate::causality::{Dot, Tag, Version};

/// Events with consecutive dots and the same effect, such as typed characters; usually one.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The first of their dots.
    pub dot: Dot,
    /// The number of events.
    pub len: u64,
    /// True if each of them adds a fact.
    pub adds: bool,
    /// The facts that they kill: none if there are several events.
    pub kills: &'a [Dot],
    /// Other events that they refer to.
    pub names: &'a [Dot],
    /// True for a form that only states have: tombstones, and several deletions as one. A few bytes
    /// of it stand for any number of events, so deltas must not have it.
    pub is_of_state: bool,
}

impl Step<'_> {
    /// Returns true if a state can keep the events: they add facts and kill none, or they delete
    /// elements of a sequence.
    pub(crate) fn can_be_kept(&self) -> bool {
        self.kills.is_empty() && (self.adds || !self.names.is_empty())
    }

    /// Adds the events to a version.
    pub(crate) fn insert_into(&self, version: &mut Version) {
        version.insert_run(self.dot.replica(), self.dot.counter(), self.dot.counter() + (self.len - 1));
    }
}

/// The part of a delta that belongs to one store.
#[diagnostic::on_unimplemented(
    message = "a plain lattice cannot be in a record or a map",
    label = "expected a causal type, such as `OrSet`, `Map`, `Counter` or `LwwRegister`",
    note = "write `Counter` instead of `GCounter` and `PnCounter`, `LwwRegister` instead of `Latest`, and `OrSet` instead of \
            `GSet`"
)]
pub trait Change: Default + Clone {
    /// Adds all events of `other`.
    fn union(&mut self, other: Self);

    /// Returns true if there is no event.
    fn is_empty(&self) -> bool;

    /// Returns true if the running transaction has certainly left no empty places, in this change
    /// and in its store, because the last write everywhere added a fact.
    fn is_solid(&self) -> bool;

    /// Adds all events of `other` within a transaction, without comparing keys.
    fn append(&mut self, other: Self);

    /// Drops the killed facts that are kept in case the transaction fails.
    fn forget(&mut self);

    /// Drops the events of all places in which the running transaction has killed no earlier fact.
    /// These places are undone by event.
    fn keep_lost(&mut self);

    /// May drop the facts that these events add, because others in the same delta kill them. The
    /// events and their kills stay.
    fn drop_facts(&mut self, _dead: &Version) {}

    /// True if changes of this type never contain a record's.
    const IS_FLAT: bool;

    /// True if this is the change of one leaf, which is cleared as a whole even if dropping a value
    /// panics.
    const IS_LEAF: bool = false;

    /// Returns the number of records around the deepest event.
    fn depth(&self) -> u32;

    /// Returns the wanted events.
    fn select(&self, wanted: &Version) -> Self;

    /// Calls `visit` for every event, or once for several.
    fn visit(&self, visit: &mut dyn FnMut(Step<'_>));
}

/// A mutation of one leaf. It may add a fact, and may kill facts that it has seen there.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Event<V> {
    pub(crate) dot: Dot,
    #[cfg_attr(
        feature = "serde",
        serde(
            with = "crate::sorted::none_or_one",
            bound(serialize = "V: serde::Serialize", deserialize = "V: serde::Deserialize<'de>")
        )
    )]
    pub(crate) add: Option<V>,
    #[cfg_attr(feature = "serde", serde(deserialize_with = "crate::sorted::set::deserialize"))]
    pub(crate) kills: SmallVec<Dot, 1>,
}

impl<V> Event<V> {
    /// Creates an event that kills its own fact.
    pub(super) fn killing_itself(dot: Dot) -> Self {
        Event { dot, add: None, kills: SmallVec::from([dot]) }
    }

    /// Returns its dot.
    pub fn dot(&self) -> Dot {
        self.dot
    }

    /// Returns the fact that it adds.
    pub fn add(&self) -> Option<&V> {
        self.add.as_ref()
    }

    /// Returns the facts that it kills, sorted.
    pub fn kills(&self) -> &[Dot] {
        &self.kills
    }
}

/// The changes of a [`Dots`](crate::kernel::Dots): events, sorted by dot.
#[derive(Clone)]
pub struct DotsChange<V> {
    pub(crate) events: Blocks<Event<V>>,
    /// The facts that the running transaction has killed here, except for its own, to restore them
    /// if it fails, in any order. Empty outside of transactions.
    lost: Blocks<(Tag, V)>,
}

impl<V> DotsChange<V> {
    pub(crate) fn new(events: Blocks<Event<V>>) -> Self {
        DotsChange { events, lost: Blocks::default() }
    }

    /// Returns the events, sorted by dot.
    pub fn events(&self) -> impl ExactSizeIterator<Item = &Event<V>> {
        self.events.iter()
    }

    /// Adds an event, unless it exists already.
    #[inline]
    pub(crate) fn insert(&mut self, event: Event<V>) {
        if self.events.is_empty() {
            self.events = Blocks::one(event);
        } else if let Err(place) = self.events.find(|other| other.dot.cmp(&event.dot)) {
            // Joined deltas may share events, and each must be there once.
            self.events.insert(place, event);
        }
    }

    /// Returns true if there is no event, and no killed fact.
    #[inline]
    pub(super) fn is_unused(&self) -> bool {
        self.events.is_empty() && self.lost.is_empty()
    }

    /// Fills an [unused](Self::is_unused) change with an event, and the facts of earlier transactions
    /// that it has killed.
    #[inline]
    pub(super) fn begin(&mut self, event: Event<V>, killed: Blocks<(Tag, V)>, cx: &EditContext<'_>) {
        if !killed.is_empty() {
            cx.note_kill();
        }
        *self = DotsChange { events: Blocks::one(event), lost: killed };
    }

    /// Removes and returns an event.
    pub(crate) fn remove(&mut self, dot: Dot) -> Option<Event<V>> {
        self.events.remove(self.events.find(|other| other.dot.cmp(&dot)).ok()?)
    }

    /// Keeps facts that the transaction has killed, except for those that it wrote itself. The
    /// first kill takes all facts of the place, so later ones find none, except over
    /// [tokens](super::Edit::replacing) and where a write replaces only some.
    #[inline]
    pub(super) fn keep(&mut self, mut killed: Blocks<(Tag, V)>, cx: &EditContext<'_>) {
        // Dropping a value may panic, so these are dropped last.
        // A transaction that fails drops its own facts, so they are never restored.
        let _written = killed.take_out(|(tag, _)| cx.has_minted(*tag));
        if !killed.is_empty() {
            // The transaction must drop these facts when it takes effect.
            cx.note_kill();
            if self.lost.is_empty() {
                self.lost = killed;
            } else {
                self.lose_more(killed);
            }
        }
    }

    #[cold]
    fn lose_more(&mut self, killed: Blocks<(Tag, V)>) {
        let mut all = core::mem::take(&mut self.lost).into_few();
        all.extend(killed.into_few());
        self.lost = all.into();
    }

    /// Returns the kept facts.
    pub(crate) fn lost(&self) -> impl Iterator<Item = &(Tag, V)> {
        self.lost.iter()
    }

    /// Removes and returns the kept facts.
    pub(super) fn take_lost(&mut self) -> Blocks<(Tag, V)> {
        core::mem::take(&mut self.lost)
    }
}

impl<V> Default for DotsChange<V> {
    fn default() -> Self {
        DotsChange::new(Blocks::default())
    }
}

impl<V: PartialEq> PartialEq for DotsChange<V> {
    fn eq(&self, other: &Self) -> bool {
        // `lost` is empty outside of transactions.
        self.events == other.events
    }
}

impl<V: Eq> Eq for DotsChange<V> {}

#[allow(clippy::missing_fields_in_debug, reason = "nothing is lost outside of transactions")]
impl<V: fmt::Debug> fmt::Debug for DotsChange<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DotsChange").field("events", &self.events).finish()
    }
}

impl<V: Clone> Change for DotsChange<V> {
    fn union(&mut self, mut other: Self) {
        // The events of the smaller group are looked up.
        if self.events.len() < other.events.len() {
            core::mem::swap(&mut self.events, &mut other.events);
        }
        other.events.into_few().into_iter().for_each(|event| self.insert(event));
    }

    fn append(&mut self, mut other: Self) {
        // `union` adds events only, and these facts must not be lost with `other`.
        let lost = other.take_lost();
        if !lost.is_empty() {
            self.lose_more(lost);
        }
        self.union(other);
    }

    #[inline]
    fn forget(&mut self) {
        if !self.lost.is_empty() {
            self.lost = Blocks::default();
        }
    }

    fn keep_lost(&mut self) {
        if self.lost.is_empty() {
            self.events = Blocks::default();
        }
    }

    fn drop_facts(&mut self, dead: &Version) {
        self.events.for_each_mut(|event| _ = event.add.take_if(|_| dead.contains(event.dot)));
    }

    const IS_FLAT: bool = true;

    const IS_LEAF: bool = true;

    #[inline]
    fn depth(&self) -> u32 {
        0
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    #[inline]
    fn is_solid(&self) -> bool {
        // The dots of a transaction ascend.
        self.events.last().is_some_and(|event| event.add.is_some())
    }

    fn select(&self, wanted: &Version) -> Self {
        DotsChange::new(self.events.iter().filter(|event| wanted.contains(event.dot)).cloned().collect())
    }

    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        for Event { dot, add, kills } in self.events.iter() {
            visit(Step { dot: *dot, len: 1, adds: add.is_some(), kills, names: &[], is_of_state: false });
        }
    }
}

/// The changes of a [`DotMap`](crate::kernel::DotMap), by key. No key has an empty change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DotMapChange<K, C> {
    pub(crate) keys: SmallMap<K, C>,
    /// Only for watchers; `None` in a delta that has left its replica.
    pub(super) presence: Option<Box<Presence<K>>>,
}

/// Whether a reader saw each key before a change. A type decides that by all of its facts, of which
/// watchers copy only the changed ones. Leaves are copied as a whole, and need no note.
///
/// A transaction may have several changes of one map, so each note has the counter of the next event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Presence<K>(BTreeMap<K, (u64, bool)>);

impl<K: Ord, C> DotMapChange<K, C> {
    /// Returns the changed keys, in order, with their changes.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &C)> {
        self.keys.iter()
    }

    /// Returns whether a reader saw a key before this change, if that was noted.
    pub(crate) fn was_present(&self, key: &K) -> Option<bool> {
        self.presence.as_ref()?.0.get(key).map(|(_, was_present)| *was_present)
    }

    /// Notes whether a reader sees a key before the event with the counter `next`, unless there is
    /// an earlier note.
    pub(super) fn note(&mut self, key: K, next: u64, is_present: impl FnOnce() -> bool) {
        let notes = &mut self.presence.get_or_insert_with(|| Box::new(Presence(BTreeMap::new()))).0;
        if notes.get(&key).is_none_or(|(noted, _)| next < *noted) {
            notes.insert(key, (next, is_present()));
        }
    }
}

impl<K, C> DotMapChange<K, C> {
    pub(crate) fn new(keys: SmallMap<K, C>) -> Self {
        DotMapChange { keys, presence: None }
    }

    pub(crate) fn of_one(key: K, change: C) -> Self {
        DotMapChange::new(SmallMap::of_one(key, change))
    }
}

impl<K, C: Change> DotMapChange<K, C> {
    #[inline(never)]
    fn forget_all(&mut self) {
        self.presence = None;
        self.keys.for_each_value(C::forget);
    }
}

impl<K, C> Default for DotMapChange<K, C> {
    fn default() -> Self {
        DotMapChange::new(SmallMap::default())
    }
}

impl<K: Ord + Clone, C: Change> Change for DotMapChange<K, C> {
    fn union(&mut self, other: Self) {
        self.keys.union(other.keys);
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    fn append(&mut self, other: Self) {
        self.keys.append_all(other.keys);
        for (key, (next, is_present)) in other.presence.into_iter().flat_map(|notes| notes.0) {
            self.note(key, next, || is_present);
        }
    }

    #[inline]
    fn forget(&mut self) {
        // Most maps in the change of a record are unused.
        if !self.keys.is_empty() || self.presence.is_some() {
            self.forget_all();
        }
    }

    fn keep_lost(&mut self) {
        self.keys.retain(|_, change| {
            // No key may have an empty change.
            change.keep_lost();
            !change.is_empty()
        });
    }

    fn drop_facts(&mut self, dead: &Version) {
        self.keys.for_each_value(|change| change.drop_facts(dead));
    }

    const IS_FLAT: bool = C::IS_FLAT;

    #[inline]
    fn depth(&self) -> u32 {
        // Changes without records are not walked.
        if C::IS_FLAT {
            0
        } else {
            self.keys.unordered().iter().fold(0, |max, (_, change)| change.depth().max(max))
        }
    }

    #[inline]
    fn is_solid(&self) -> bool {
        // Loose keys must still be sorted by `tidy`, which skips solid changes.
        !self.is_empty()
            && self.keys.is_sorted()
            && self.keys.unordered().iter().all(|(_, change)| change.is_solid())
    }

    fn select(&self, wanted: &Version) -> Self {
        let selected = self.keys.iter().map(|(key, change)| (key, change.select(wanted)));
        // Most keys have no wanted event, and are not cloned.
        let keys = selected.filter(|(_, change)| !change.is_empty());
        DotMapChange::new(keys.map(|(key, change)| (key.clone(), change)).collect())
    }

    fn visit(&self, visit: &mut dyn FnMut(Step<'_>)) {
        self.keys.iter().for_each(|(_, change)| change.visit(visit));
    }
}

#[cfg(feature = "serde")]
mod wire {
    use core::marker::PhantomData;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Change, DotMapChange, DotsChange, Event};
    use crate::kernel::fields::{ReadChange, Within, read_whole};
    use crate::sorted;

    impl<V: Serialize> Serialize for DotsChange<V> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.events.iter())
        }
    }

    impl<'de, V: Deserialize<'de>> Deserialize<'de> for DotsChange<V> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            read_whole(deserializer)
        }
    }

    /// A leaf contains no records, so it needs no limit on their depth.
    impl<'de, V: Deserialize<'de>> ReadChange<'de> for DotsChange<V> {
        fn read_change<D: Deserializer<'de>>(deserializer: D, _: u32) -> Result<Self, D::Error> {
            let sound = |event: Event<V>| {
                // A join marks dead facts by such events, and no writer makes them.
                if event.kills.binary_search(&event.dot).is_ok() {
                    Err("an event kills itself")
                } else {
                    Ok(event)
                }
            };
            let events = sorted::read(deserializer, PhantomData, sound, |a, b| a.dot < b.dot)?;
            Ok(DotsChange::new(events.into_iter().collect()))
        }
    }

    impl<K: Serialize + Ord, C: Serialize> Serialize for DotMapChange<K, C> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            sorted::pairs::serialize(self.keys.iter(), serializer)
        }
    }

    impl<'de, K, C> Deserialize<'de> for DotMapChange<K, C>
    where
        K: Deserialize<'de> + Ord + Clone,
        C: ReadChange<'de> + Change,
    {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            read_whole(deserializer)
        }
    }

    impl<'de, K, C> ReadChange<'de> for DotMapChange<K, C>
    where
        K: Deserialize<'de> + Ord + Clone,
        C: ReadChange<'de> + Change,
    {
        fn read_change<D: Deserializer<'de>>(deserializer: D, records: u32) -> Result<Self, D::Error> {
            let pair = sorted::Pair(PhantomData, Within::<C>::new(records));
            let sound = |(key, change): (K, C)| {
                // Equal deltas must have one encoded form.
                if change.is_empty() { Err("a key has no change") } else { Ok((key, change)) }
            };
            let keys = sorted::read(deserializer, pair, sound, |a, b| a.0 < b.0)?;
            Ok(DotMapChange::new(keys.into_iter().collect()))
        }
    }
}
