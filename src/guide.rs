//! The guide, in chapters.
//!
//! | chapter | for |
//! |---|---|
//! | [`cookbook`] | common tasks, each with code that runs |
//! | [`your_own_type`] | types that this crate does not have |
//! | [`evolution`] | changing a type while old and new code exchange data |
//! | [`sequences`] | texts and lists: their order, cursors, editors, bold text and links |
//! | [`undo`] | undo and redo for each user, among the edits of others |
//! | [`changes`] | updating only the parts of a view that have changed |
//! | [`history`] | earlier states, and the writer of each change |
//! | [`replicas`] | exchanging changes over a network or any other transport |
#![cfg_attr(
    feature = "sim",
    doc = "| [`simulator`] | testing your types with crashes, partitions and lost messages |"
)]
//! | [`limits`] | problems that CRDTs cannot solve |
//! | [`how_it_works`] | the kernel |
//! | [`format`](mod@format) | reading the bytes in another language |
//!
//! The table in [`types`](crate::types) shows how each type resolves conflicts.

/// Common tasks, each with code that runs.
#[doc = include_str!("../docs/cookbook.md")]
pub mod cookbook {}

/// Three ways to define a type of your own: a record, a newtype over a shape, a lattice by hand.
#[doc = include_str!("../docs/your_own_type.md")]
pub mod your_own_type {}

/// Changing a type later, while old and new code exchange data.
#[doc = include_str!("../docs/evolution.md")]
pub mod evolution {}

/// Texts and lists: how replicas agree on an order, cursors, editors, and marks.
#[doc = include_str!("../docs/sequences.md")]
pub mod sequences {}

/// Undo and redo for each user, among the edits of others.
#[doc = include_str!("../docs/undo.md")]
pub mod undo {}

/// Updating only the parts of a view that have changed.
#[doc = include_str!("../docs/changes.md")]
pub mod changes {}

/// Earlier states, and the writer of each change.
#[doc = include_str!("../docs/history.md")]
pub mod history {}

/// Exchanging changes over any transport.
#[doc = include_str!("../docs/replicas.md")]
pub mod replicas {}

/// A simulated network with faults of every kind, for your own types too.
#[cfg(feature = "sim")]
#[doc = include_str!("../docs/simulator.md")]
pub mod simulator {}

/// Problems that CRDTs cannot solve, and alternatives.
#[doc = include_str!("../docs/limits.md")]
pub mod limits {}

/// An introduction to the kernel.
#[doc = include_str!("../docs/how_it_works.md")]
pub mod how_it_works {}

/// The binary format, in enough detail to implement it in another language.
#[doc = include_str!("../docs/format.md")]
pub mod format {}
