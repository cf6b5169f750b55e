//! Delta-state conflict-free replicated data types (CRDTs): several replicas write the same data,
//! online or offline, and are equal once they have exchanged their changes.
//!
//! ```
//! use rejoin::{Counter, LwwRegister, OrSet, Replica, record};
//!
//! record! {
//!     #[derive(Debug)]
//!     struct Cart {
//!         items: OrSet<&'static str>,
//!         note: LwwRegister<&'static str>,
//!         visits: Counter,
//!     }
//! }
//!
//! let mut phone = Replica::<Cart>::new();
//! let mut laptop = Replica::<Cart>::new();
//!
//! // Both write while they are offline.
//! let from_phone = phone.edit(|cart| {
//!     cart.items.extend(["tea", "milk"]);
//!     cart.visits.add(1);
//! }).delta;
//! let from_laptop = laptop.edit(|cart| {
//!     cart.note.set("ring twice");
//!     cart.visits.add(1);
//! }).delta;
//!
//! // Deltas may arrive late, twice and in any order.
//! laptop.apply(from_phone.clone());
//! laptop.apply(from_phone);
//! phone.apply(from_laptop);
//! assert_eq!(phone.visits.get(), 2);
//!
//! // A whole state contains all changes.
//! phone.edit(|cart| cart.items.remove("milk"));
//! laptop.join_ref(phone.state());
//! assert!(laptop.items.iter().eq(&["tea"]));
//! assert_eq!(phone.state(), laptop.state());
//! ```
//!
//! # The idea
//!
//! **Every mutation is an event. A version is a set of events. A version names a state.**
//!
//! An edit returns a [delta](Delta): its events, the fact that each adds, and the earlier facts
//! that each removes. A state records compactly which events it has applied: its version, or causal
//! context. Equal versions mean equal states, so comparing and merging known states costs
//! `O(replicas)`, whatever their size. A delta costs as much as it changes. Removals are events, so
//! comparing versions never misses one. Messages may be lost, duplicated and reordered.
//!
//! # Map of the documentation
//!
//! * **Which type?** A choosing table, with the cost of each type: [`types`].
//! * **How do I ...?** The [cookbook](guide::cookbook): a cart, likes, presence, settings, stock
//!   that is never oversold, two ledgers, saving and restarting.
//! * **A text that people edit?** [Cursors, editors, bold text and links](guide::sequences).
//! * **Undo and redo?** [For each user, among the edits of others](guide::undo): [`UndoLog`].
//! * **What has changed?** [Differences, to update a view](guide::changes): [`observe`]. [Earlier
//!   states, and the writer of each value](guide::history): [`persist::History`].
//! * **My own type?** [Three ways](guide::your_own_type), of which [`record!`] is the first, and
//!   the [`laws`] (behind the feature `laws`) to check it with. It can [change
//!   later](guide::evolution), while old and new code exchange data.
//! * **A server for any type, or data without a schema?** [`Document`], [`Shared`] and [`Json`].
//! * **How do replicas exchange changes?** [Over any transport](guide::replicas): [`sync`].
//! * **What can it not do?** [Read this before you rely on it](guide::limits).
//! * **How does it work?** [An introduction to the kernel](guide::how_it_works); then [`kernel`].
//! * **Writing and reading**: a [`Replica`] runs transactions and returns their deltas, and
//!   dereferences to the data. Its whole state is a [`Causal`], or a [`kernel::Versioned`] for a plain
//!   lattice.
//! * **The traits**: [`Data`] (what a replica can hold); [`Lattice`] (states), [`Crdt`] (deltas),
//!   [`OpBased`] (operations).
//! * **Causality**: identities, versions and clocks in [`causality`]; plain lattices in
//!   [`lattice`].
//!
//! # Guarantees
//!
//! * *Convergence.* Replicas with the same events are equal (`==`), however the events arrived, in
//!   any order and grouping.
//! * *Atomicity.* A state or delta is accepted or refused as a whole. Nothing is dropped silently.
//! * *Determinism.* Equal states iterate, print and serialise alike on every replica. There are no
//!   hash seeds. The system's clock is read only with `std`: by `edit` and `try_edit` of
//!   [`Replica`] and [`UndoLog`], and by a `Folder` that keeps a history.
//! * *No panics* on data from the network, if it is decoded by this crate and passed to
//!   [`Replica::try_apply`] and [`Replica::try_join`]. Each method documents when it can panic.
//! * *No unsafe code*, and no `std` without the feature `std`.
//!
//! The serde format may still change before 1.0.
//!
//! # Features
//!
//! | feature | what it adds |
//! |---|---|
//! | `std` (default) | random ids and the system's clock: [`Replica::new`], `over`, `with_id`, `resume`, `edit`, `try_edit`. On `wasm32-unknown-unknown` both come from JavaScript, and there is no `Folder`. Without it: `with_ids`, `resume_with_ids`, `edit_at`, `try_edit_at` |
//! | `sync` (default) | [`sync`]: anti-entropy over any transport, gossip, and groups that settle |
//! | `persist` (default) | [`persist`]: records for a database, recovery and history; with `std` also a [`Folder`] with a write-ahead log |
//! | `op` (default) | [`op`]: op-based CRDTs, delivered exactly once and in causal order |
//! | `laws` | [`laws`]: the merge laws as functions, to test types of your own |
//! | `serde` | `Serialize` and `Deserialize` for everything that is sent or stored (states, deltas, plain values, versions, identities), with keys of any type in JSON too. Readable formats refuse values that they would change, such as `Some(None)`, which JSON reads as `None` |
//! | `json` | conversion between [`Json`] and `serde_json::Value` |
//! | `sim` | the simulator: replicas of your type in a network with faults of every kind |
//! | `proptest`, `quickcheck` | generators of identities, versions, plain values and histories; [`laws::states`] makes causal states of histories |

#![cfg_attr(not(feature = "std"), no_std)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    any(not(feature = "persist"), not(feature = "std"), all(target_family = "wasm", target_os = "unknown")),
    allow(dead_code, reason = "some functions are only for links, records or folders")
)]
#![cfg_attr(
    not(feature = "sim"),
    allow(rustdoc::broken_intra_doc_links, reason = "the pages link to optional modules")
)]
#![forbid(unsafe_code)]

extern crate alloc;

#[cfg(any(feature = "proptest", feature = "quickcheck"))]
mod arbitrary;
mod blocks;
pub mod causality;
pub mod codec;
mod counts;
pub mod document;
pub mod guide;
pub mod kernel;
pub mod lattice;
#[cfg(feature = "laws")]
pub mod laws;
#[cfg(feature = "serde")]
mod lossless;
pub mod observe;
#[cfg(feature = "op")]
pub mod op;
#[cfg(feature = "persist")]
pub mod persist;
pub mod replica;
#[cfg(feature = "sim")]
pub mod sim;
mod slices;
#[cfg(feature = "serde")]
mod sorted;
mod sorted_map;
#[cfg(feature = "sync")]
pub mod sync;
pub mod types;

pub use causality::{ClockError, Dot, HybridClock, ReplicaId, Stamp, VectorClock, Version};
pub use codec::Codec;
pub use document::{Document, Json, Shared};
#[doc(inline)]
pub use kernel::{Anchor, ApplyError, Causal, Commit, Data, Delta, DotStore, Edit, EditError, Full};
pub use lattice::{Crdt, Lattice, Max, Min, OpBased};
pub use observe::Observe;
#[cfg(all(
    feature = "persist",
    feature = "std",
    not(all(target_family = "wasm", target_os = "unknown"))
))]
pub use persist::Folder;
#[doc(inline)]
pub use replica::{Identity, Renewal, RenewalReason, Replica, UndoLog, Undone};
pub use types::{
    BoundedCounter, Counter, DwFlag, EwFlag, GCounter, GSet, Highest, Latest, List, ListOf, Lowest, LwwMap,
    LwwRegister, Map, MovableList, MovableTree, MvRegister, NotEnough, OrSet, Overflow, Place, PnCounter,
    RichText, RwSet, Text, Total, TtlMap, TwoPhaseSet,
};

/// The items that [`record!`] uses in other crates.
#[doc(hidden)]
pub mod __private {
    pub use alloc::borrow::Cow;
    #[cfg(feature = "serde")]
    pub use serde;

    #[cfg(feature = "serde")]
    pub use crate::kernel::fields::{ReadChange, ReadFields, Within, read_whole};
}

/// Returns the settings of the property tests, which keep their failing cases in `tests/`.
#[cfg(test)]
fn proptest_config() -> ::proptest::test_runner::Config {
    use ::proptest::test_runner::{Config, FileFailurePersistence};
    Config::with_failure_persistence(FileFailurePersistence::SourceParallel("tests/proptest-regressions"))
}
