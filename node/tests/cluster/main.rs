//! Nodes and NATS servers as real processes, with faults of every kind. `cargo xtask cluster` runs
//! these tests, and `docs/chaos.md` describes the method.
//!
//! ```text
//! chaos, engine, regions   the tests
//! strong                   histories of the strong keyspace under the same faults
//! lazy                     tests without faults, of nodes with one shard in memory
//! fault                    faults, and how each is mended
//! cluster                  nodes and servers, and the checks that they have healed
//! audit                    the checks of the applications' keys at the end of a run
//! applications, promises   clients at a high rate, and the checker of expiry, counters and stock
//! documents                clients of the hubs, and the check of their confirmed edits
//! jobs                     a queue of scripts and a consumer group, and the check of its jobs
//! objects                  S3 clients, the check of their objects and chunks, and tests of the disk
//! load, history            clients at a low rate, and the checker of consistency
//! client, nats             requests to nodes and servers
//! host, sandbox            machines and their network, inside namespaces
//! ```

mod applications;
mod audit;
mod chaos;
mod client;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod documents;
mod engine;
mod fault;
mod history;
mod host;
mod jobs;
mod lazy;
mod load;
mod nats;
mod objects;
mod promises;
mod regions;
mod sandbox;
mod strong;
