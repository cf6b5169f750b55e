//! Checks of the merge laws for your own types.
//!
//! This module needs the cargo feature `laws`. Enable it for tests only:
//!
//! ```toml
//! [dev-dependencies]
//! rejoin = { version = "0.1", features = ["laws"] }
//! ```
//!
//! Describe your type in a [`Subject`], and [`check`] it. The kit lets replicas write; lose,
//! repeat, reorder and group messages; merge old and new states; save and load. After each step it
//! checks the laws. A broken law is reported with the shortest history that the kit finds:
//!
//! ```should_panic
//! use rejoin::laws::{self, Hand, Subject};
//! use rejoin::{Crdt, Lattice};
//!
//! /// A counter that adds on merge. It looks right, until a state arrives twice.
//! #[derive(Clone, Debug, Default, PartialEq)]
//! struct Total(u64);
//!
//! impl Lattice for Total {
//!     fn join(&mut self, other: Self) -> bool {
//!         self.0 += other.0;
//!         other.0 > 0
//!     }
//! }
//!
//! impl Crdt for Total {
//!     type Delta = Self;
//!     fn apply(&mut self, delta: Self) -> bool {
//!         self.join(delta)
//!     }
//! }
//!
//! struct Totals;
//!
//! impl Subject for Totals {
//!     type State = Total;
//!     type Mutation = u64;
//!     type Reading = u64;
//!
//!     fn mutations(&self) -> Vec<u64> {
//!         vec![1, 5]
//!     }
//!     fn write(&self, total: &mut Total, _: &mut Hand, n: &u64) -> Total {
//!         total.0 += n;
//!         Total(*n)
//!     }
//!     fn read(&self, total: &Total) -> u64 {
//!         total.0
//!     }
//! }
//!
//! laws::check(&Totals);
//! // broken law: events that have arrived already change nothing
//! //   A does 1
//! //   A receives it again
//! ```
//!
//! # What is checked
//!
//! See [`Law`]. The kit generates histories and not states, because an arbitrary state need not be
//! reachable, and states without a common history use the same dots for different events.
//!
//! # Ways to call it
//!
//! | | |
//! |---|---|
//! | [`check`] | random histories; panics with the failing history, and with the seed to replay it |
//! | [`run`] | one [`History`], which `proptest` and `quickcheck` generate and shrink (features of those names); [`History::from_bytes`] makes one of any bytes, for fuzzers |
//! | [`states`] | one [`History`], for the states in it: generated values of causal types |
//! | [`exhaust`] | every history up to a [`Scope`] |
//! | [`lattice`] | sample values of a plain lattice, without any history |
//! | [`check_mirror`], [`run_mirror`] | the same as `check` and `run` for a [`Mirror`]: the differences that watchers report |
//! | [`check_shared`] | random histories of a [`Shared`](crate::Shared) record, beside a [`Document`](crate::Document) or another version of it |
//! | [`accept`] | the bytes of one delta or state, which may be forged |

mod event_set;
mod exhaust;
mod history;
mod ids;
mod input;
mod mirror;
mod shared;
mod story;
mod subject;
mod values;
mod world;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

pub use exhaust::{Explored, Scope, exhaust};
#[cfg(feature = "std")]
pub use history::check;
pub use history::{History, check_with, run, states};
pub use input::accept;
#[cfg(feature = "std")]
pub use mirror::check_mirror;
pub use mirror::{Mirror, check_mirror_with, run_mirror};
#[cfg(feature = "std")]
pub use shared::check_shared;
pub use shared::check_shared_with;
pub use subject::{Event, Hand, Known, Subject};
pub use values::lattice;

/// A law that every replicated type keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Law {
    /// a ⊔ b = b ⊔ a
    Commutative,
    /// (a ⊔ b) ⊔ c = a ⊔ (b ⊔ c)
    Associative,
    /// a ⊔ a = a, and a delta that arrives again changes nothing.
    Idempotent,
    /// ⊥ ⊔ a = a ⊔ ⊥ = a
    BottomIsUnit,
    /// A join covers both sides: (a ⊔ b) ⊔ a = a ⊔ b.
    UpperBound,
    /// `join` and `apply` return true iff the state has changed.
    ReportsGrowth,
    /// A mutation only adds: the state after it covers the state before it.
    Inflates,
    /// A mutation equals its delta: m(x) = x ⊔ mδ(x).
    DeltaIsMutation,
    /// Replicas with the same events have equal states and read the same, however the events
    /// arrived: as states, deltas, groups of deltas or operations.
    SameEventsSameState,
    /// Settling changes no reading, neither now nor after further events: see
    /// [`Settled`](crate::kernel::Settled).
    Settling,
    /// Equal states have equal bytes, in whatever order they were merged.
    SameBytes,
    /// A state that was saved and loaded is equal to the original.
    RoundTrip,
    /// A reading matches the specification.
    Specification,
    /// A plain copy that replays the differences of a watcher reads as the replica does: see
    /// [`Mirror`].
    Mirror,
    /// After any accepted input and any later edits, a state reads as its own reload, and as a
    /// second replica that has accepted the same: see [`accept`].
    AcceptedInput,
    /// Code without the type of a record, or with another version of it, has the same bytes for the
    /// same events: see [`check_shared_with`].
    Shared,
}

impl fmt::Display for Law {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Law::Commutative => "a merge has the same result from either side",
            Law::Associative => "several merges have the same result in any order",
            Law::Idempotent => "events that have arrived already change nothing",
            Law::BottomIsUnit => "merging with an empty state changes nothing",
            Law::UpperBound => "a merge covers both sides",
            Law::ReportsGrowth => "a join returns whether anything has changed",
            Law::Inflates => "the state after a mutation covers the state before it",
            Law::DeltaIsMutation => "a delta has the same effect as its mutation",
            Law::SameEventsSameState => "replicas with the same events have the same state",
            Law::Settling => "settling changes no reading, now or later",
            Law::SameBytes => "equal states have equal bytes",
            Law::RoundTrip => "a loaded state is equal to the saved one",
            Law::Specification => "a reading matches the specification",
            Law::Mirror => "a copy that replays the differences reads as its replica",
            Law::AcceptedInput => "replicas that have accepted the same input read the same",
            Law::Shared => "code with another type has the same bytes for the same events",
        })
    }
}

/// A broken law, and the history that breaks it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The law.
    pub law: Law,
    /// The history, step by step.
    pub story: Vec<String>,
    /// The values that break the law.
    pub seen: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "broken law: {}", self.law)?;
        for step in &self.story {
            writeln!(f, "  {step}")?;
        }
        write!(f, "{}", self.seen)
    }
}

impl core::error::Error for Failure {}
