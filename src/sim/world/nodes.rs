//! The life of nodes: start, store, stop, join and leave.

use super::{Event, Node, SAVE, Saved, World, ids, kept};
use crate::causality::Version;
use crate::codec::Codec;
use crate::kernel::Root;
use crate::persist::folder::{Durability, Folder};
use crate::replica::Replica;
use crate::sim::SimulatedDisk;
use crate::sim::adversary::is_adversary;
use crate::sim::{StateOf, Topology, Violation, Workload, mix};
use crate::sync::{Gossip, PeerName, Swarm};

/// The name of a node's replica in its folder.
const ROOT: &str = "node";

impl<W: Workload> World<W> {
    /// Schedules the storing of a node's state, before which it may not send.
    pub(super) fn save_soon(&mut self, node: usize) {
        if self.nodes[node].replica.as_ref().is_some_and(|replica| !replica.is_stored()) {
            let delay = 1 + mix(self.digest ^ 1) % SAVE;
            self.push(self.now + delay, Event::Save { node });
        }
    }

    pub(super) fn save(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        if let Some(replica) = &mut node.replica
            && self.options.disks
        {
            let (identity, state) = (replica.identity(), replica.state());
            node.disk = Some(Saved { identity: identity.duplicate(), state: state.clone() });
            if let Some(folder) = &mut node.folder {
                folder.store(ROOT, replica).expect("a disk in memory does not fail");
            }
        }
    }

    /// Returns the replica of a member as its files have it, which is what was saved.
    fn recover(&mut self, at: usize) -> Replica<W::Data> {
        let (ids, node) = (ids(&self.ids, self.seed), &mut self.nodes[at]);
        if node.disk.is_none() {
            node.files = SimulatedDisk::default();
        }
        let folder = Folder::on(Box::new(node.files.clone()), Durability::Always);
        let mut folder = folder.expect("a disk in memory does not fail");
        let replica: Replica<W::Data> = folder.recover_with_ids(ROOT, ids).expect("the files are whole");
        node.folder = Some(folder);
        let is_same = node.disk.as_ref().is_none_or(|saved| {
            replica.state().digest() == saved.state.digest() && *replica.identity() == saved.identity
        });
        if !is_same {
            self.violation(Violation::Forgotten { node: at });
        }
        replica
    }

    /// Starts a node from its disk.
    pub(super) fn start(&mut self, at: usize) {
        let ids = ids(&self.ids, self.seed);
        let has_files = W::IS_GROUP && self.options.disks;
        let node = &mut self.nodes[at];
        if node.replica.is_some() || node.has_left {
            return;
        }
        let replica = if has_files {
            self.recover(at)
        } else if let Some(Saved { identity, state }) = node.disk.as_ref().map(Saved::copy) {
            Replica::resume_with_ids(identity, state, ids)
        } else {
            Replica::with_ids(StateOf::<W>::default(), ids)
        };
        let mut replica = self.workload.replica(replica);
        replica.keep_log(self.options.log);
        let node = &mut self.nodes[at];
        if let Some(before) = node.id.replace(replica.id()).filter(|before| *before != replica.id()) {
            // No node writes under the earlier id any more, so the operator can remove it from the
            // group.
            self.gone.push(before);
        }
        node.checked = replica.version().clone();
        node.replica = Some(replica);
        if has_files {
            self.save(at);
        }
        self.connect(at);
        self.pump(at);
    }

    /// Opens links between a node and its peers.
    pub(super) fn connect(&mut self, node: usize) {
        let (seed, len) = (self.links_seed(), self.nodes.len());
        let mut swarm = Swarm::new(seed, self.options.config.clone());
        // Frames between honest nodes are authenticated here.
        swarm.authenticate_with(|peer: &usize| {
            (!is_adversary(*peer)).then(|| PeerName::from_u128(*peer as u128))
        });
        swarm.set_max_links(self.options.max_links);
        self.nodes[node].swarm = swarm;
        if let Topology::Gossip { fanout, interval } = self.options.topology {
            let peers = (0..len).filter(|peer| *peer != node && !self.nodes[*peer].has_left).collect();
            let gossip = Gossip { peers, fanout, interval, rounds_open: 3 };
            self.nodes[node].swarm.gossip(Some(gossip));
            return;
        }
        for peer in (0..len).filter(|peer| *peer != node && self.options.topology.connects(node, *peer, len))
        {
            if !self.nodes[peer].has_left {
                self.nodes[node].swarm.keep(peer);
                // The other node may have started before this one existed.
                self.nodes[peer].swarm.keep(node);
            }
        }
        for member in self.adversaries.members() {
            self.nodes[node].swarm.keep(member);
        }
    }

    pub(super) fn links_seed(&mut self) -> u64 {
        self.swarms += 1;
        mix(self.seed ^ self.swarms.rotate_left(32))
    }

    /// Stops a node. Received events that only its memory had are lost, which is not a violation.
    pub(super) fn stop(&mut self, node: usize) {
        let mut before = kept(&self.nodes[node]);
        before.subtract(&self.nodes[node].acknowledged);
        self.nodes[node].replica = None;
        let lost = self.excuse(&before);
        // Events that it wrote by itself, as a member, were not stored yet, and it keeps its id.
        let id = self.nodes[node].id;
        let own = lost.dots().filter(|dot| Some(dot.replica()) == id);
        self.journal.forget(&own.collect());
    }

    /// Excuses the events that the node had, and that no node has any more.
    pub(super) fn excuse(&mut self, before: &Version) -> Version {
        let mut lost = before.clone();
        self.nodes.iter().for_each(|node| lost.subtract(&kept(node)));
        self.journal.excuse(&lost);
        self.report.excused += u64::try_from(lost.dot_count()).unwrap_or(u64::MAX);
        lost
    }

    /// Stops a node, and starts it again with other data, under an id of its own.
    pub(super) fn replace(&mut self, at: usize, saved: Option<Saved<StateOf<W>>>) {
        if self.nodes[at].has_left {
            return;
        }
        let before = kept(&self.nodes[at]);
        let node = &mut self.nodes[at];
        node.replica = None;
        // In a group, a node that has forgotten events begins with an empty state: others may have
        // settled what it has forgotten.
        let saved = saved.filter(|_| !W::IS_GROUP);
        // The state is kept, and the identity is not.
        node.disk = saved.map(|saved| {
            let replica = Replica::<W::Data>::with_ids(saved.state, ids(&self.ids, self.seed));
            let (identity, state) = replica.suspend();
            Saved { identity, state }
        });
        self.excuse(&before);
        let left = kept(&self.nodes[at]);
        // A client that has read events here which are lost now must begin anew.
        let excused = before.difference(&left);
        self.sessions.iter_mut().for_each(|token| token.subtract(&excused));
        self.start(at);
    }

    pub(super) fn join(&mut self) {
        self.nodes.push(Node::new(&self.options.config));
        self.start(self.nodes.len() - 1);
    }

    pub(super) fn try_leave(&mut self, at: usize) {
        let Some(replica) = &self.nodes[at].replica else { return };
        let version = replica.version();
        // Others must have the events of the node on a disk. In a group it must be the disk of a
        // member: a node that is not a member may have to start again with an empty state.
        let is_known =
            self.nodes.iter().enumerate().filter(|(other, node)| *other != at && !node.is_leaving).any(
                |(other, node)| {
                    (!W::IS_GROUP || self.is_member(other))
                        && node.disk.as_ref().is_some_and(|saved| saved.state.version().covers(version))
                },
            );
        if is_known || !self.options.disks {
            self.nodes[at].has_left = true;
            self.nodes[at].replica = None;
            self.nodes[at].disk = None;
            for node in &mut self.nodes {
                node.swarm.drop_peer(&at);
            }
        }
    }
}
