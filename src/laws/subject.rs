//! The interface between a type under test and the kit.
//!
//! ```text
//! Subject    mutations, readings, and perhaps a specification of a type
//! Hand       the identity and the clock of the replica that writes
//! Known      the events that a replica knows, for the specification
//! ```

use alloc::vec::Vec;
use core::fmt::Debug;

use super::event_set::EventSet;
use crate::causality::{HybridClock, ReplicaId};
use crate::kernel::{Author, EditError, Handle, Root};
use crate::lattice::Crdt;

/// A type under test: its mutations and its readings.
pub trait Subject {
    /// The replicated state.
    type State: Crdt<Delta: Clone> + Clone + PartialEq + Debug;
    /// A mutation.
    type Mutation: Clone + Debug;
    /// The value that a user sees.
    type Reading: PartialEq + Debug;

    /// Returns the mutations to try: few, on one to three elements, so that replicas conflict.
    fn mutations(&self) -> Vec<Self::Mutation>;

    /// Performs a mutation, and returns its delta. Use [`Hand::edit`] for states that a
    /// [`Replica`](crate::Replica) can write to.
    fn write(
        &self,
        state: &mut Self::State,
        hand: &mut Hand,
        mutation: &Self::Mutation,
    ) -> <Self::State as Crdt>::Delta;

    /// Returns more mutations, of many elements. Some replicas do hundreds of mutations in a row,
    /// including these, to catch types that lose data beyond some size.
    fn more_mutations(&self) -> Vec<Self::Mutation> {
        Vec::new()
    }

    /// Returns the value that a user sees.
    fn read(&self, state: &Self::State) -> Self::Reading;

    /// Returns the value that a user with these events should see, if there is a specification. It
    /// is called only for causally closed sets of events, which have everything that happened
    /// before one of them.
    fn specify(&self, known: &Known<'_, Self::Mutation>) -> Option<Self::Reading> {
        let _ = known;
        None
    }

    /// Returns the part of a group of deltas that has the events of `wanted`, if groups can be
    /// split. For a delta of a causal state, return `Some(group.only(wanted.events()))`.
    fn only(
        &self,
        group: &<Self::State as Crdt>::Delta,
        wanted: &<Self::State as Crdt>::Delta,
    ) -> Option<<Self::State as Crdt>::Delta> {
        let _ = (group, wanted);
        None
    }

    /// Settles the events of `stable`, if the type combines or drops facts that are stable. Returns
    /// true if anything was settled. For a causal state, return `state.settle(stable.events())`.
    fn settle(&self, state: &mut Self::State, stable: &<Self::State as Crdt>::Delta) -> bool {
        let _ = (state, stable);
        false
    }

    /// Returns the state as bytes, if equal states have equal bytes.
    fn encode(&self, state: &Self::State) -> Option<Vec<u8>> {
        let _ = state;
        None
    }

    /// Saves and loads the state, if that is possible.
    fn save_and_load(&self, state: &Self::State) -> Option<Self::State> {
        let _ = state;
        None
    }
}

/// The identity and the clock of one replica in a history.
#[derive(Debug)]
pub struct Hand {
    author: Author,
    now: u64,
}

impl Hand {
    pub(super) fn new(replica: ReplicaId) -> Self {
        let mut hand = Hand { author: Author::new(HybridClock::new(replica)), now: 0 };
        // The system's clock is never read, so that a history can be repeated.
        hand.set_clock(0);
        hand
    }

    /// Sets the wall clock, which stands still until it is set again.
    pub(super) fn set_clock(&mut self, now: u64) {
        self.now = now;
        self.author.begin(Some(now));
    }

    /// Returns the hand of the same replica in another history.
    pub(super) fn duplicate(&self) -> Self {
        let mut hand = Hand { author: Author::new(self.author.clock_of(self.replica())), now: 0 };
        hand.set_clock(self.now);
        hand
    }

    /// Returns the id of the replica.
    pub fn replica(&self) -> ReplicaId {
        self.author.replica()
    }

    /// Returns the time on the replica's wall clock, in milliseconds since the Unix epoch. It may
    /// be wrong, and may run backwards.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Runs a transaction on a state, and returns its delta.
    ///
    /// # Panics
    ///
    /// As [`Replica::edit`](crate::Replica::edit).
    pub fn edit<T: Root, R>(
        &mut self,
        state: &mut T,
        write: impl FnOnce(&mut Handle<'_, T::Target>) -> R,
    ) -> T::Delta {
        let mut delta = T::Delta::default();
        // Nothing encodes these deltas for a link, so their depth is not checked further.
        let written = state.edit(&mut self.author, &mut delta, |edit| Ok(write(edit)), |_| true);
        written.unwrap_or_else(EditError::raise);
        delta
    }
}

/// A mutation that a replica has made.
#[derive(Clone, Debug)]
pub struct Event<M> {
    /// The mutation.
    pub mutation: M,
    /// The number of the replica.
    pub by: usize,
    /// The id of the replica, for types to which ids matter.
    pub replica: ReplicaId,
    /// The time on its wall clock, in milliseconds since the Unix epoch.
    pub now: u64,
    /// The events that the replica knew: those that happened before.
    pub(super) knew: EventSet,
    /// True if the replica also knew everything that happened before those.
    pub(super) well_informed: bool,
}

/// The events that a replica knows, and their causal order: the input of a specification.
#[derive(Debug)]
pub struct Known<'a, M> {
    pub(super) all: &'a [Event<M>],
    pub(super) known: &'a EventSet,
}

impl<'a, M> Known<'a, M> {
    /// Returns the known events, by number.
    pub fn events(&self) -> impl Iterator<Item = (usize, &'a Event<M>)> {
        let all = self.all;
        self.known.iter().map(move |event| (event, &all[event]))
    }

    /// Returns true if event `a` happened before event `b`, which means that the writer of `b` knew
    /// `a`.
    pub fn before(&self, a: usize, b: usize) -> bool {
        self.all[b].knew.contains(a)
    }

    /// Returns the known events that `what` accepts and that no later known event replaces,
    /// according to `replaces(earlier, later)`.
    pub fn live(
        &self,
        what: impl Fn(&M) -> bool,
        replaces: impl Fn(&M, &M) -> bool,
    ) -> impl Iterator<Item = (usize, &'a Event<M>)> {
        let kept = move |(n, event): &(usize, &'a Event<M>)| {
            what(&event.mutation)
                && !self
                    .events()
                    // An event replaces only those that its writer knew.
                    .any(|(later, by)| self.before(*n, later) && replaces(&event.mutation, &by.mutation))
        };
        self.events().filter(kept)
    }
}
