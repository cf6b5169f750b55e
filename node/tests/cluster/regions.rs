//! Two regions that hold everything and have both a link and the engine, beside a node that has
//! only the engine.

use crate::client::Client;
use crate::cluster::{Cluster, Layout};
use crate::fault::Fault;
use crate::load::filling;
use crate::sandbox::{eventually, isolated};

const EAST: usize = 0;
const WEST: usize = 1;
const LAZY: usize = 2;
const SERVER: usize = 4;

/// Runs a test during a fault, with the usual load and checks around it.
fn during(fault: &Fault, test: impl FnOnce(&mut Cluster)) {
    isolated(|| {
        let mut cluster = Cluster::start(Layout { linked: 2, lazy: 1, servers: 1, ..Layout::default() }, 0);
        fault.inject(&mut cluster);
        test(&mut cluster);
        cluster.load.advance(30);
        fault.mend(&mut cluster);
        cluster.finish();
    });
}

/// A new key, and the token of its write.
struct Written {
    key: String,
    token: String,
}

impl Written {
    fn on(node: usize) -> Self {
        let (key, mut token) = (filling(16), String::new());
        let request = format!("PUT /v1/keys/{key}");
        eventually(|| Client::new(node).http(&request, "7", &mut token).map_err(|error| error.to_string()));
        Written { key, token }
    }

    /// Reads the key with the token. The node may refuse, but must not answer without the write.
    fn read(&self, node: usize) -> Result<(), String> {
        let request = format!("GET /v1/keys/{}?timeout_ms=500", self.key);
        let value = Client::new(node).http(&request, "", &mut self.token.clone());
        assert_eq!(value.map_err(|error| format!("host {node}: {error}"))?, 7);
        Ok(())
    }
}

/// Checks that each of some nodes reads the writes of each, in random shards.
fn exchange(nodes: &[usize]) {
    for writer in nodes.repeat(8) {
        let written = Written::on(writer);
        nodes.iter().for_each(|reader| eventually(|| written.read(*reader)));
    }
}

#[test]
fn regions_use_their_link_while_the_engine_is_away() {
    during(&Fault::Kill(vec![SERVER]), |_| exchange(&[EAST, WEST]));
}

#[test]
fn regions_use_the_engine_while_their_link_is_cut() {
    during(&Fault::Partition(vec![EAST], vec![WEST]), |cluster| {
        exchange(&[EAST, WEST, LAZY]);
        cluster.converge();
        // A region also receives the shards that none of its clients has asked for.
        (0..32).for_each(|_| _ = Written::on(EAST));
        let state = |node| {
            Ok::<_, String>(Client::new(node).get("/v1/status")?["state"].as_str().unwrap().to_owned())
        };
        eventually(|| (state(EAST)? == state(WEST)?).ok_or("the regions differ".into()));
        cluster.resume();
    });
}

#[test]
fn a_region_reaches_the_engine_through_the_other_one() {
    during(&Fault::Partition(vec![EAST], vec![SERVER]), |cluster| {
        for (writer, reader) in [(EAST, LAZY), (LAZY, EAST)] {
            let written = Written::on(writer);
            eventually(|| written.read(reader));
        }
        cluster.converge();
        cluster.resume();
    });
}

#[test]
fn a_token_is_refused_until_its_write_has_arrived() {
    during(&Fault::Partition(vec![EAST], vec![WEST]), |cluster| {
        let alone = Fault::Partition(vec![EAST], vec![SERVER]);
        alone.inject(cluster);
        let written = Written::on(EAST);
        for reader in [WEST, LAZY] {
            eventually(|| {
                let error = written.read(reader).unwrap_err();
                error.contains("behind").ok_or(error)
            });
        }
        alone.mend(cluster);
        for reader in [WEST, LAZY] {
            eventually(|| written.read(reader));
        }
    });
}
