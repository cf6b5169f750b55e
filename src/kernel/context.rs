//! The causal context of a state, and the data that its store needs to apply a delta or join
//! another state.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cell::RefCell;

use smallvec::SmallVec;

use super::Full;
use super::settling::Sweeping;
use crate::causality::{Counters, Dot, Names, ReplicaId, Tag, Version};

/// The causal context of a state: its events, and the names of their replicas.
#[derive(Clone, Debug, Default)]
pub(crate) struct Context {
    /// Every replica in `seen` has a name. Names have no meaning of their own.
    pub(super) names: Names,
    /// The events of the state.
    pub(super) seen: Version,
    /// The facts that these events have killed before they arrived: their own events are not in
    /// `seen`.
    pub(super) ahead: Version,
    /// The settled events: for each replica all up to some event, within `seen`. Deltas share it.
    pub(super) horizon: Arc<Version>,
    /// See [`Root::work`](super::Root::work). It is no part of the state.
    pub(super) work: u64,
}

impl Context {
    /// Returns the greatest known counter of `replica`.
    #[inline]
    pub(super) fn last_of(&self, replica: ReplicaId) -> u64 {
        // A fact that is ahead was written, too, so its dot must not be used again.
        self.seen.last(replica).max(self.ahead.last(replica))
    }

    /// Names every replica of `version`, or none.
    pub(super) fn name_all(&mut self, version: &Version, max_names: u32) -> Result<(), Full> {
        // Usually all of them have names, and nothing is collected.
        let is_done = version.replicas().all(|id| self.names.slot(id).is_some())
            || self.names.intern_all(version.replicas(), max_names);
        is_done.ok_or(Full)
    }

    /// Adds the events of another state, and the facts that were killed there before they arrived.
    pub(super) fn see(&mut self, seen: &Version, ahead: &Version) {
        self.seen.union(seen);
        self.ahead.union(ahead);
        // A fact is ahead only until its own event arrives, on either side.
        self.ahead.subtract(&self.seen);
    }

    /// Adds the events of a delta, and facts that they have killed before these arrived.
    pub(super) fn add_delta(&mut self, events: &Version, killed: &mut Vec<Dot>, more: &Version) {
        self.seen.union(events);
        // With causal delivery, no fact is ever ahead.
        if !self.ahead.is_empty() {
            self.ahead.subtract(events);
        }
        if !killed.is_empty() {
            self.ahead.extend(killed.drain(..));
        }
        if !more.is_empty() {
            self.ahead.union(more);
        }
        self.assert_invariants();
    }

    /// Checks the invariants that can be checked in `O(replicas)`. Decoding and tests check that
    /// each fact is in `seen`, in one place, and not killed.
    pub(super) fn assert_invariants(&self) {
        let Context { names, seen, ahead, horizon, .. } = self;
        debug_assert!(!ahead.intersects(seen), "no event that was seen is ahead");
        debug_assert!(horizon.is_prefix() && seen.covers(horizon), "settled events were seen");
        debug_assert!(
            seen.replicas().all(|id| names.slot(id).is_some()),
            "the replicas of all events have names"
        );
    }
}

impl PartialEq for Context {
    fn eq(&self, other: &Self) -> bool {
        // Names are left out: equal states may have given them in another order.
        self.seen == other.seen && self.ahead == other.ahead && self.horizon == other.horizon
    }
}

/// A delta that is being applied.
#[derive(Debug)]
pub struct Applying<'a> {
    /// The state's context, without the events of the delta.
    pub(super) context: &'a Context,
    /// The events of the delta that are new here. Their replicas have names.
    pub(super) fresh: &'a Version,
    /// The facts that the delta kills before they have arrived, in any order. They are added to
    /// `ahead` all at once.
    pub(super) killed: &'a mut Vec<Dot>,
    /// The applied events, in any order. If something panics, the others were not applied.
    pub(super) applied: &'a mut SmallVec<Dot, 1>,
    /// The same for runs of events, as sequences have them.
    pub(super) runs: &'a mut AppliedRuns,
    /// The events of the delta that sweep, sorted; nearly always none.
    pub(super) sweeping: Vec<Sweeping<'a>>,
}

impl<'a> Applying<'a> {
    pub(crate) fn names(&self) -> &'a Names {
        &self.context.names
    }

    /// Returns true if an event of the delta is new here.
    pub(crate) fn is_fresh(&self, dot: Dot) -> bool {
        self.fresh.contains(dot)
    }
}

/// See [`Applying`].
#[derive(Debug, Default)]
pub(super) struct AppliedRuns {
    pub(super) killed: Version,
    pub(super) applied: Version,
    /// See [`Root::work`](super::Root::work).
    pub(super) work: u64,
}

/// The moment before a change that is still to be applied, or that a transaction has written.
#[derive(Debug)]
pub struct Earlier<'a> {
    pub(super) names: &'a Names,
    /// The events of the transaction, if the change is one that still has the facts that it has
    /// killed. Otherwise empty.
    pub(super) written: &'a Version,
    /// The events that sweep, if the change is still to be applied; sorted.
    pub(super) sweeping: &'a [Sweeping<'a>],
    /// True if only the facts that the change kills are wanted, and not a reading.
    pub(super) is_for_kills: bool,
}

impl<'a> Earlier<'a> {
    /// Returns the present moment of a state with these names.
    pub(super) fn of_state(names: &'a Names) -> Self {
        Earlier { names, written: Version::EMPTY, sweeping: &[], is_for_kills: false }
    }

    pub(crate) fn names(&self) -> &'a Names {
        self.names
    }

    /// Returns true if the store has the change already.
    pub(crate) fn is_past(&self) -> bool {
        !self.written.is_empty()
    }

    pub(super) fn has_written(&self, tag: Tag) -> bool {
        self.is_past() && self.written.contains(self.names.dot(tag))
    }
}

/// The names of two states that are compared, the earlier one first.
#[derive(Clone, Copy, Debug)]
pub struct Between<'a> {
    pub(crate) before: &'a Names,
    pub(crate) after: &'a Names,
}

/// A selection of facts by their events.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The selected events of each replica, by slot. Without an entry, all events of a replica are
    /// selected.
    by_slot: Vec<Counters<'a>>,
    /// A bit for each value of the lowest bits of a counter, set if a selected event has it. Empty
    /// if there are few intervals, which are searched quickly, or too many events.
    bits: Vec<u64>,
    /// The names of the state, and the events; `None` if everything is selected.
    events: Option<(&'a Names, &'a Version)>,
    /// True if the events are undone, as if they had never arrived. Otherwise their facts were
    /// removed elsewhere.
    is_undone: bool,
    /// True if the first and the last fact of each replica in a leaf may stand for all of them.
    is_ends_only: bool,
}

impl<'a> Selection<'a> {
    /// Selects all facts.
    pub(super) const ALL: Self = Selection {
        by_slot: Vec::new(),
        bits: Vec::new(),
        events: None,
        is_undone: false,
        is_ends_only: false,
    };

    /// Selects at least the first and the last fact of each replica in each leaf.
    pub(super) fn ends() -> Self {
        Selection { is_ends_only: true, ..Selection::ALL }
    }

    /// Selects the facts of events that are undone.
    pub(super) fn of_undone(names: &'a Names, events: &'a Version) -> Self {
        Selection { is_undone: true, ..Selection::new(names, events) }
    }

    /// Returns the names of the state and the selected events; `None` if everything is selected.
    pub(super) fn events(&self) -> Option<(&'a Names, &'a Version)> {
        self.events
    }

    #[cfg(feature = "std")]
    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_some_and(|(_, events)| events.is_empty())
    }

    pub(super) fn is_undone(&self) -> bool {
        self.is_undone
    }

    pub(super) fn is_ends_only(&self) -> bool {
        self.is_ends_only
    }

    /// Selects the facts of `events`, in a state with these names.
    pub fn new(names: &'a Names, events: &'a Version) -> Self {
        let by_slot = names.ids().iter().map(|id| events.of(*id)).collect();
        let (intervals, mut bits) = (events.interval_count(), Vec::new());
        // Pruning asks every fact of a state. If few are selected, a bit rules out most of the
        // others without a search.
        if intervals > 2 && events.dot_count() <= 16 * intervals as u128 {
            bits = alloc::vec![0; intervals.next_power_of_two()];
            for dot in events.dots() {
                let (word, bit) = place(&bits, dot.counter());
                bits[word] |= bit;
            }
        }
        Selection { by_slot, bits, events: Some((names, events)), is_undone: false, is_ends_only: false }
    }

    /// Returns true if an event is selected, given its full dot.
    pub(super) fn contains(&self, dot: Dot) -> bool {
        self.events.is_none_or(|(_, events)| events.contains(dot))
    }

    #[inline]
    pub(super) fn has(&self, tag: Tag) -> bool {
        // Most facts are not selected, and are ruled out here without a search.
        if !self.bits.is_empty() {
            let (word, bit) = place(&self.bits, tag.counter());
            if self.bits[word] & bit == 0 {
                return false;
            }
        }
        self.by_slot.get(tag.slot() as usize).is_none_or(|events| events.contains(tag.counter()))
    }
}

/// Returns the word and the bit of a counter, where the number of words is a power of two.
#[inline]
fn place(bits: &[u64], counter: u64) -> (usize, u64) {
    ((counter / 64) as usize & (bits.len() - 1), 1 << (counter % 64))
}

/// The translation of tags from another state.
#[derive(Debug)]
pub struct Translation<'a> {
    pub(super) mine: &'a Names,
    pub(super) theirs: &'a Names,
    /// This state's slot for each slot of the other one; `None` if the name is missing here.
    slots: Vec<Option<u32>>,
}

impl<'a> Translation<'a> {
    pub(super) fn new(mine: &'a Names, theirs: &'a Names) -> Self {
        // Replicas are looked up once for each state, and not once for each fact.
        Translation { mine, theirs, slots: theirs.ids().iter().map(|id| mine.slot(*id)).collect() }
    }

    /// Translates their tag.
    #[inline]
    pub(super) fn translate(&self, theirs: Tag) -> Option<Tag> {
        self.slots[theirs.slot() as usize].map(|slot| Tag::new(slot, theirs.counter()))
    }
}

/// The maximum number of dead facts for which a join records the places. A place takes some 200
/// bytes and a tag 8, so if there are more dead facts, a second walk through the state finds them.
/// It is small in tests, so that these include the second walk.
const MAX_PLACES: usize = if cfg!(test) { 3 } else { 1 << 15 };

/// Two states that are being joined into the first.
#[derive(Debug)]
pub struct Merging<'a> {
    pub(super) here: &'a Context,
    pub(super) there: &'a Context,
    pub(super) names: &'a Names,
    naming: Translation<'a>,
    /// The events of each replica that the other state has seen, by this state's slot.
    seen_there: Vec<Counters<'a>>,
    /// The events of each replica that this state has seen, by slot.
    seen_here: Vec<Counters<'a>>,
    /// The facts that the other state has killed before they arrived; `None` if there are none, as
    /// nearly always.
    ahead_there: Option<&'a Version>,
    ahead_here: Option<&'a Version>,
    /// True for each replica of which the other state has settled more, by this state's slot;
    /// `None` if there is none, as nearly always.
    settled_there: Option<Vec<bool>>,
    /// The dead facts of this state, in any order.
    dead: RefCell<Vec<Tag>>,
}

impl<'a> Merging<'a> {
    /// Creates the context of a join. All replicas in `there.seen` must have names here.
    pub(super) fn new(here: &'a Context, there: &'a Context) -> Self {
        let by_slot = |version: &'a Version| -> Vec<Counters<'a>> {
            here.names.ids().iter().map(|id: &ReplicaId| version.of(*id)).collect()
        };
        Merging {
            here,
            there,
            names: &here.names,
            naming: Translation::new(&here.names, &there.names),
            seen_there: by_slot(&there.seen),
            seen_here: by_slot(&here.seen),
            ahead_there: Some(&there.ahead).filter(|version| !version.is_empty()),
            ahead_here: Some(&here.ahead).filter(|version| !version.is_empty()),
            settled_there: (!here.horizon.covers(&there.horizon)).then(|| {
                let is_further = |id: &ReplicaId| there.horizon.last(*id) > here.horizon.last(*id);
                here.names.ids().iter().map(is_further).collect()
            }),
            dead: RefCell::default(),
        }
    }

    /// Records that a fact of this state is dead. Returns true if the change must contain its
    /// place.
    pub(super) fn notes_dead(&self, mine: Tag) -> bool {
        // The tags are recorded in any case, for the second walk.
        let mut dead = self.dead.borrow_mut();
        dead.push(mine);
        dead.len() <= MAX_PLACES
    }

    /// Returns the dead facts of this state, and true if the change contains all their places.
    pub(super) fn into_dead(self) -> (Vec<Tag>, bool) {
        let dead = self.dead.into_inner();
        let has_places = dead.len() <= MAX_PLACES;
        (dead, has_places)
    }

    /// Returns true if values of this state's facts may change.
    pub(super) fn changes_values(&self) -> bool {
        self.settled_there.is_some()
    }

    /// Translates their tag.
    ///
    /// # Panics
    ///
    /// If the fact is not in their version, which cannot happen in a state that was built or
    /// decoded.
    #[inline]
    pub(crate) fn translate(&self, theirs: Tag) -> Tag {
        self.naming.translate(theirs).expect("a state's version covers its facts")
    }

    /// Returns true if a common fact gets the other state's value, which may combine more facts.
    pub(crate) fn prefers_theirs(&self, tag: Tag) -> bool {
        self.settled_there.as_ref().is_some_and(|further| further[tag.slot() as usize])
    }

    /// Returns true if the other state has seen or killed this state's fact. If the fact is not
    /// there, it is dead.
    pub(crate) fn known_there(&self, tag: Tag) -> bool {
        self.knows(&self.seen_there, self.ahead_there, tag)
    }

    /// Returns true if this state has seen or killed a fact of the other one, given its translated
    /// tag.
    pub(crate) fn known_here(&self, tag: Tag) -> bool {
        self.knows(&self.seen_here, self.ahead_here, tag)
    }

    fn knows(&self, seen: &[Counters<'_>], ahead: Option<&Version>, tag: Tag) -> bool {
        // Nearly all facts are in the first interval of their replica, which needs no search.
        seen[tag.slot() as usize].contains(tag.counter())
            || ahead.is_some_and(|ahead| ahead.contains(self.names.dot(tag)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::proptest_config())]

        /// Few events and many, with gaps and without.
        #[test]
        fn a_selection_has_the_events_that_it_was_made_of(
            runs in prop::collection::vec((0..3_u8, 1..2_000_u64, 0..20_u64), 0..40),
            probes in prop::collection::vec((0..4_u8, 1..2_100_u64), 0..200),
        ) {
            let id = |n: u8| ReplicaId::from_u128(n.into());
            let mut names = Names::new();
            for n in [2, 0, 3, 1] {
                names.intern(id(n));
            }
            let mut events = Version::new();
            for (n, first, more) in runs {
                events.insert_run(id(n), first, first + more);
            }
            let selection = Selection::new(&names, &events);
            for dot in events.dots().chain(probes.into_iter().map(|(n, counter)| Dot::trusted(id(n), counter))) {
                prop_assert_eq!(selection.has(names.tag(dot).unwrap()), events.contains(dot));
            }
        }
    }
}
