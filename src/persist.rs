//! Durability: a replica as records for a disk or a database, and its recovery after a crash.
//!
//! | item | use |
//! |---|---|
//! | [`Folder`] | replicas in files: a write-ahead log and snapshots |
//! | [`Record`], [`Recovery`] | a replica in your own database: [`Replica::unstored`](crate::Replica::unstored) |
//! | [`History`] | what was written when, and the state at earlier versions |
//!
//! [The guide](crate::guide::cookbook) has examples.

#[cfg(all(feature = "std", not(all(target_family = "wasm", target_os = "unknown"))))]
pub mod folder;
mod history;
mod record;
mod recovery;

#[cfg(all(feature = "std", not(all(target_family = "wasm", target_os = "unknown"))))]
pub use folder::Folder;
pub use history::{Change, History};
pub use record::Record;
pub use recovery::{RecordError, Recovery};
