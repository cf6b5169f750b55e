//! Nodes and NATS servers as real processes, with faults of every kind. `.ci/cluster.sh` runs these
//! tests, and `docs/chaos.md` describes the method.
//!
//! ```text
//! chaos, engine, regions   the tests
//! lazy                     tests without faults, of nodes with one shard in memory
//! fault                    faults, and how each is mended
//! cluster                  nodes and servers, and the checks that they have healed
//! load, client, nats       requests to nodes and servers
//! history                  the record of requests, and its checker
//! host, sandbox            machines and their network, inside namespaces
//! ```

mod chaos;
mod client;
mod cluster;
#[path = "../common/mod.rs"]
mod common;
mod engine;
mod fault;
mod history;
mod host;
mod lazy;
mod load;
mod nats;
mod regions;
mod sandbox;
