//! The three traits of replicated types, and the plain lattices that larger ones are built from.
//!
//! | replication | trait | messages | delivery |
//! |---|---|---|---|
//! | state-based | [`Lattice`] | whole states | one of them from time to time |
//! | delta-state | [`Crdt`] | deltas | each at least once, in any order and grouping |
//! | op-based | [`OpBased`] | operations | as the type requires; for a [`Crdt`] as for deltas |
//!
//! State and delta have the same meaning at different sizes: `s.join(t)`, `s.apply(d)`, and
//! delivering the events one by one lead to equal states.
//!
//! The lattices here are plain values: they need no identity and no version, and their delta is a
//! small value of the same type.
//!
//! | lattice | join | bottom |
//! |---|---|---|
//! | [`Max<T>`] | the greater | nothing yet |
//! | [`Min<T>`] | the lesser | nothing yet |
//! | `bool` | or | `false` |
//! | `()` | nothing to join | `()` |
//! | `(A, B)`, `(A, B, C)` | each part on its own | both bottoms |
//! | [`Lex<A, B>`] | the second part of the greater first part | both bottoms |
//! | `Option<L>` | the joined insides | `None`, which is below `Some(bottom)` |
//! | `BTreeMap<K, L>` | key by key | the empty map, which is below one with a key, even one of a bottom |
//! | `BTreeSet<T>` | union | the empty set |

mod lex;
mod max;
mod min;
mod product;
mod union;

pub use lex::Lex;
pub use max::Max;
pub use min::Min;
pub(crate) use union::join_counts;

/// A value that can be joined with others of its type, in any order and any number of times.
///
/// `join` is commutative, associative and idempotent, and `Default` is its unit, the bottom. These
/// four laws let replicas exchange whole states over a network that loses, duplicates and reorders
/// them.
///
/// ```
/// use rejoin::{Lattice, Max};
///
/// let mut high_score = Max::new(70);
/// assert!(high_score.join(Max::new(90)));
/// assert!(!high_score.join(Max::new(80)));
/// assert_eq!(high_score.get(), Some(&90));
/// ```
pub trait Lattice: Default {
    /// Joins with `other`. Returns true if `self` has grown.
    ///
    /// A plain value has grown if it has changed. A [`Causal`](crate::Causal) state has grown if it
    /// has learned of an event, even if no reading changes. A gossip protocol passes a value on as
    /// long as this returns true.
    fn join(&mut self, other: Self) -> bool;
}

/// A delta-state CRDT: a lattice whose changes can be sent on their own.
///
/// A delta is itself a lattice, so deltas can be grouped (joined) while they wait to be sent. A
/// receiver that already has a part of a group loses nothing and applies nothing twice.
///
/// ```
/// use rejoin::{Crdt, GSet, Lattice};
///
/// let mut here = GSet::new();
/// let mut group = here.insert("tea"); // the delta
/// group.join(here.insert("milk"));
///
/// let mut there = GSet::new();
/// assert!(there.apply(group.clone()));
/// assert!(!there.apply(group)); // the same again changes nothing
/// assert_eq!(there, here);
/// ```
pub trait Crdt: Lattice {
    /// The change of one or several mutations.
    type Delta: Lattice;

    /// Applies a change. Returns true if `self` has grown.
    fn apply(&mut self, delta: Self::Delta) -> bool;
}

/// A type that is replicated by sending operations.
///
/// Every [`Crdt`] is one: its operations are its deltas, which are idempotent and may arrive in any
/// order. Types that implement only this trait, such as [`OpSet`](crate::op::OpSet), need each
/// operation *exactly once* and *after the operations that its sender had seen*. Their
/// documentation says so, and they have `prepare_*` methods that create the operations.
pub trait OpBased {
    /// An operation.
    type Op;

    /// Applies an operation of this or another replica.
    fn effect(&mut self, op: Self::Op);
}

impl<T: Crdt> OpBased for T {
    type Op = T::Delta;

    fn effect(&mut self, op: Self::Op) {
        // Deltas are idempotent and commute, so they need none of the guarantees of an operation.
        self.apply(op);
    }
}
