//! Replicas that links keep equal over unreliable networks.
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "numbers of tests are small, or random"
)]

mod authenticated;
mod bounds;
mod chain;
mod forger;
mod group;
mod groups;
mod hostile;
#[cfg(feature = "serde")]
mod identity;
mod net;
mod outdated;
mod paths;
mod permissions;
mod random_groups;
mod sequences;
mod slices;
mod swarm;
mod time;
mod union;
