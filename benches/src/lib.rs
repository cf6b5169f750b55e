//! The measured work, and the libraries that do it: `rejoin`, the collections of std (the limit),
//! and the peers.
//!
//! Every library does the same work on the same values, in the way that its own documentation
//! recommends. Each kind of work is a trait, and each library has a file in `peers`.

pub mod counting;
pub mod data;
pub mod draw;
pub mod page;
#[cfg(feature = "peers")]
pub mod peers;
#[cfg(feature = "peers")]
pub mod texts;
