//! The command `rejoin`: a key-value store on several nodes, and simulated stories of replicas that
//! drift apart and rejoin.
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "times and counts are small, and are rounded to be read"
)]
#![allow(clippy::mutable_key_type, reason = "the cached fingerprint of a `Blob` has no effect on its order")]
#![cfg_attr(not(feature = "demo"), allow(dead_code, reason = "the demo stops and restarts its nodes"))]

mod api;
mod cli;
mod cluster;
mod config;
mod db;
mod documents;
mod error;
mod hex;
#[cfg_attr(not(feature = "nats"), allow(dead_code, reason = "no other engine uses these parts"))]
mod jetstream;
mod keyspace;
#[cfg(test)]
mod layers;
mod metrics;
#[cfg_attr(not(feature = "s3"), allow(dead_code, reason = "no other protocol writes objects"))]
mod objects;
mod peers;
mod raft;
mod server;
mod storage;
mod system;
mod ticket;
mod tls;

fn main() -> std::process::ExitCode {
    cli::run()
}
