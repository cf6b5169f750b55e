//! Deltas that do not form a lattice. Each single delta is right, but a group of them is not.

use std::collections::BTreeSet;

use rejoin::laws::{Hand, Law, Subject};
use rejoin::{Crdt, Lattice};

use super::{AS_USERS_DO, is_rejected};

/// The mistake in a type.
#[repr(u8)]
enum Mistake {
    /// The larger one of two groups is kept.
    LargerGroupWins,
    /// An empty delta empties the group.
    EmptyDeltaFlushes,
    /// Joining a group always returns true.
    AlwaysGrows,
}

/// The replica of an event, and its number there.
type Dot = (u128, usize);

#[derive(Clone, Debug, Default, PartialEq)]
struct Log(BTreeSet<Dot>);

#[derive(Clone, Debug, Default, PartialEq)]
struct Group<const MISTAKE: u8>(BTreeSet<Dot>);

impl Lattice for Log {
    fn join(&mut self, other: Self) -> bool {
        let before = self.0.len();
        self.0.extend(other.0);
        self.0.len() > before
    }
}

impl<const MISTAKE: u8> Lattice for Group<MISTAKE> {
    fn join(&mut self, other: Self) -> bool {
        let before = self.0.len();
        let replaces = (MISTAKE == Mistake::LargerGroupWins as u8 && other.0.len() > before)
            || (MISTAKE == Mistake::EmptyDeltaFlushes as u8 && other.0.is_empty());
        if replaces {
            self.0 = other.0;
        } else {
            self.0.extend(other.0);
        }
        self.0.len() != before || MISTAKE == Mistake::AlwaysGrows as u8
    }
}

/// The state itself is right.
#[derive(Clone, Debug, Default, PartialEq)]
struct Events<const MISTAKE: u8>(Log);

impl<const MISTAKE: u8> Lattice for Events<MISTAKE> {
    fn join(&mut self, other: Self) -> bool {
        self.0.join(other.0)
    }
}

impl<const MISTAKE: u8> Crdt for Events<MISTAKE> {
    type Delta = Group<MISTAKE>;

    fn apply(&mut self, delta: Group<MISTAKE>) -> bool {
        self.0.join(Log(delta.0))
    }
}

struct This<const MISTAKE: u8>;

impl<const MISTAKE: u8> Subject for This<MISTAKE> {
    type State = Events<MISTAKE>;
    type Mutation = ();
    type Reading = usize;

    fn mutations(&self) -> Vec<()> {
        vec![()]
    }

    fn write(&self, events: &mut Events<MISTAKE>, hand: &mut Hand, (): &()) -> Group<MISTAKE> {
        let id = hand.replica().as_u128();
        let event = (id, events.0.0.iter().filter(|event| event.0 == id).count());
        events.0.0.insert(event);
        Group(BTreeSet::from([event]))
    }

    fn read(&self, events: &Events<MISTAKE>) -> usize {
        events.0.0.len()
    }
}

#[test]
fn larger_group_wins() {
    is_rejected(&This::<{ Mistake::LargerGroupWins as u8 }>, AS_USERS_DO, &[Law::SameEventsSameState], 6);
}

#[test]
fn empty_delta_flushes() {
    is_rejected(&This::<{ Mistake::EmptyDeltaFlushes as u8 }>, AS_USERS_DO, &[Law::SameEventsSameState], 6);
}

#[test]
fn always_grows() {
    is_rejected(&This::<{ Mistake::AlwaysGrows as u8 }>, AS_USERS_DO, &[Law::ReportsGrowth], 6);
}
