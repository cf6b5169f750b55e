//! Causality: identities, events, sets of events, and clocks.
//!
//! > Every mutation is an event. A version is a set of events. A version names a state.
//!
//! | item | meaning |
//! |---|---|
//! | [`ReplicaId`] | one incarnation of one replica |
//! | [`Dot`] | one event: a replica and a counter |
//! | [`Version`] | a set of events (a causal context), as intervals per replica |
//! | [`VectorClock`] | the ordinary vector clock: a count per replica |
//! | [`Stamp`], [`Ticks`], [`HybridClock`] | times in a total order, each greater than all that the clock has returned or observed before |

mod dot;
mod hybrid_clock;
mod names;
mod replica_id;
mod stamp;
mod vector_clock;
mod version;

pub use dot::Dot;
pub use hybrid_clock::{ClockError, HybridClock};
#[doc(hidden)]
pub use names::Names;
pub(crate) use names::Tag;
pub use replica_id::ReplicaId;
pub use stamp::{Stamp, Ticks};
pub use vector_clock::VectorClock;
pub(crate) use version::Counters;
pub use version::Version;
