//! The list of all nodes. It is replicated as the keys are.
//!
//! A node stays in the list while it is away, until it is [forgotten](Server::forget_node). A
//! quorum is more than half of the nodes in the list, and
//! [`Links::settle`](super::links::Links::settle) waits for all of them.
//!
//! ```text
//! nodes    the addresses of the nodes, a set
//! =key     a bounded counter: see `bounded`
//! ```

use std::collections::BTreeSet;

use rejoin::{OrSet, Rare};

use super::server::Server;
use super::sharding::CLUSTER;
use super::value::{Blob, Entry};

const NODES: &[u8] = b"nodes";

impl Server {
    /// Returns the addresses of the other nodes: those in the options, those that are connected,
    /// and those in the replicated list.
    pub(crate) fn nodes(&self) -> BTreeSet<String> {
        let registered = self.registered().into_iter().flat_map(OrSet::iter);
        let registered = registered.map(|name| String::from_utf8_lossy(name).into_owned());
        // A new node has not received the list yet, and must not take itself for the only one: its
        // quorum would be too small.
        let named = self.node.peers.iter().cloned();
        let connected = self.peers.iter().map(|peer| peer.name.clone());
        named.chain(connected).chain(registered).filter(|name| *name != self.node.name).collect()
    }

    fn registered(&self) -> Option<&OrSet<Blob>> {
        self.keys.cluster.get(NODES).and_then(Rare::get).and_then(|entry| entry.view().set())
    }

    /// Adds this node to the list, if there are other nodes.
    pub(crate) fn register(&mut self) {
        let is_alone = self.peers.is_empty() && self.node.peers.is_empty();
        let name = self.node.name.as_bytes();
        // This runs at each tick. Another insertion of the same name would be another event.
        if is_alone || self.registered().is_some_and(|nodes| nodes.contains(name)) {
            return;
        }
        let name = Blob::from(name);
        self.edit_cluster(NODES, |entry| entry.more.edit(|more| more.set.insert(name)));
    }

    /// Removes a node that will not return from the list.
    pub(crate) fn forget_node(&mut self, name: &str) -> Result<(), String> {
        // A running node would add itself again.
        if self.peers.iter().any(|peer| peer.name == name) {
            return Err(format!("ERR {name} is connected: stop it first"));
        }
        if !self.edit_cluster(NODES, |entry| entry.more.edit(|more| more.set.remove(name.as_bytes()))) {
            return Err(format!("ERR there is no node {name}: see `rejoin status`"));
        }
        Ok(())
    }

    /// Writes to the replica that holds the list.
    pub(super) fn edit_cluster<R>(
        &mut self,
        name: &[u8],
        write: impl FnOnce(&mut rejoin::store::Handle<'_, Entry>) -> R,
    ) -> R {
        self.keys.changed(CLUSTER);
        self.keys.cluster.edit_at(self.keys.now, |keys| keys.entry(name.into()).edit(write)).value
    }
}
