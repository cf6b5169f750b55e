//! Nodes and NATS servers as real processes, with faults of every kind. `.ci/cluster.sh` runs these
//! tests, and `docs/chaos.md` describes the method.
//!
//! ```text
//! chaos, engine, regions   the tests
//! fault                    faults, and how each is mended
//! cluster                  nodes and servers, and the checks that they have healed
//! load, client, nats       requests to nodes and servers
//! history                  the record of requests, and its checker
//! host, sandbox            machines and their network, inside namespaces
//! ```

mod chaos;
mod client;
mod cluster;
mod engine;
mod fault;
mod history;
mod host;
mod load;
mod nats;
mod regions;
mod sandbox;
