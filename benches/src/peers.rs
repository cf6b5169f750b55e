//! The work of the libraries, as traits.

mod automerge;
mod crdts;
mod dson;
mod lattices;
mod loro;
mod ours;
mod standard;
mod yrs;

use std::fmt::Debug;

pub use self::automerge::{AutomergeCounter, AutomergeDocument};
pub use self::crdts::{CrdtsCounter, CrdtsCounters, CrdtsNested, CrdtsRegisters, CrdtsSet};
pub use self::dson::{DsonNested, DsonRegisters, DsonSet};
pub use self::lattices::{LatticesRegisters, LatticesSet};
pub use self::loro::{LoroCounter, LoroDocument};
pub use self::ours::{OurCounter, OurCounters, OurDocument, OurNested, OurRegisters, OurSet};
pub use self::standard::{StdCounter, StdDocument, StdNested, StdSet, StdTable, StdWalk};
pub use self::yrs::YrsDocument;

/// A replica of any data.
pub trait Replica: Sized {
    /// The name of the library.
    const NAME: &'static str;

    /// The most elements that the library can be measured with in some seconds.
    /// `docs/performance.md` explains the gaps in its tables above that.
    const MOST: usize = usize::MAX;

    /// True if a merge needs the other side by value. Then `merge` gets a copy that was made
    /// outside of the clock.
    const MERGES_BY_VALUE: bool = false;

    fn new() -> Self;

    /// Returns a second replica in the same state, which writes under an id of its own.
    fn fork(&self) -> Self;

    /// Merges the other replica, whose content afterwards does not matter.
    fn merge(&mut self, other: &mut Self);

    /// Merges the other replica, and leaves it as it is, if the library can do that.
    fn merge_borrowed(&mut self, other: &mut Self) {
        self.merge(other);
    }

    /// Returns the size of the encoded state, for each format that users of the library would
    /// choose.
    fn encoded(&self) -> Vec<(&'static str, usize)> {
        Vec::new()
    }
}

/// A set whose members can be removed.
pub trait Set<T>: Replica {
    /// The changes of one write, to be sent to others.
    type Delta: Clone + Debug;

    fn insert(&mut self, value: T);

    fn insert_all(&mut self, values: Vec<T>) {
        values.into_iter().for_each(|value| self.insert(value));
    }

    /// Inserts a value, and returns the change for other replicas.
    fn insert_and_tell(&mut self, value: T) -> Self::Delta;

    fn apply(&mut self, delta: Self::Delta);

    fn remove(&mut self, value: &T);

    fn contains(&self, value: &T) -> bool;

    fn visit(&self, each: impl FnMut(&T));
}

/// A map from numbers to numbers: to registers, counters, or records.
pub trait Table: Replica {
    fn write(&mut self, key: u64, value: u64);

    fn count(&self) -> usize;
}

/// A map from texts to numbers.
pub trait TextMap: Replica {
    /// Writes all pairs in one transaction.
    fn set_all(&mut self, pairs: Vec<(String, i64)>);
}

/// A map whose replicas are synchronised by messages.
pub trait Document: TextMap {
    /// The known events or changes of a replica, from which another one computes a difference.
    type Version;

    /// Writes each pair in a transaction of its own, with a message for others. Returns the bytes
    /// of all messages.
    fn set_each(&mut self, pairs: Vec<(String, i64)>) -> usize;

    fn get(&self, key: &str) -> Option<i64>;

    fn version(&mut self) -> Self::Version;

    /// Saves in the fastest format that can still merge every concurrent edit.
    fn save(&mut self) -> Vec<u8>;

    /// Returns the size in the smallest such format.
    fn smallest(&mut self) -> usize {
        self.save().len()
    }

    fn load(bytes: &[u8]) -> Self;

    /// Returns the encoded changes that a replica at `version` lacks.
    fn difference(&mut self, version: &Self::Version) -> Vec<u8>;

    fn apply_bytes(&mut self, bytes: &[u8]);
}

/// A counter that only grows.
pub trait Counter: Replica {
    /// Increments by one, `times` times, in one transaction.
    fn increment(&mut self, times: usize);

    /// Increments by one, `times` times, in a transaction each.
    fn increment_each(&mut self, times: usize);

    fn value(&self) -> u64;
}
