//! The bytes that it takes to keep replicas equal: with links, and with two simpler protocols.
//! These run in rounds, on a network that loses nothing.

use rejoin::sim::{Delay, Network, Random, Schedule, Topology, Workload, World};
use rejoin::{Causal, Codec, Delta, Lattice, Replica, ReplicaId};

use crate::cli::sim::stories::{Entries, Writes, node_options};

const NODES: usize = 10;
/// The number of rounds in which each node writes once. A round takes a second.
const ROUNDS: u64 = if cfg!(test) { 15 } else { 60 };

/// Returns the topology of all measurements: a ring, and two more links for each node.
fn topology(seed: u64) -> Topology {
    Topology::Random { more: 2, seed }
}

/// Returns the random number for a node's write in a round. It does not depend on the protocol, so
/// all protocols carry the same writes.
fn choice(seed: u64, round: u64, node: usize) -> u64 {
    Random::new(seed ^ round.rotate_left(20) ^ (node as u64).rotate_left(40)).number()
}

struct Node {
    writer: Replica<Entries>,
    /// The deltas that are sent in the next round.
    buffer: Delta<Entries>,
}

impl Node {
    fn write(&mut self, seed: u64, round: u64, node: usize) -> u64 {
        let mut random = Random::new(choice(seed, round, node));
        let delta = self.writer.edit_at(round * 1_000, |entries| Writes.write(&mut random, entries)).delta;
        let len = delta.encoded_len();
        self.buffer.join(delta);
        len
    }
}

fn nodes() -> Vec<Node> {
    // The ids come from a fixed seed as well, so that each run yields the same bytes.
    let writer =
        |n: usize| Replica::with_id(ReplicaId::from_u128(u128::from(Random::new(n as u64).number()) + 1));
    (0..NODES).map(|n| Node { writer: writer(n), buffer: Delta::default() }).collect()
}

/// Runs rounds until all nodes are equal. `exchange` sends between the given pairs, and returns the
/// number of bytes. The result is their sum.
fn rounds(seed: u64, mut exchange: impl FnMut(&mut [Node], &[(usize, usize)]) -> u64) -> u64 {
    let mut nodes = nodes();
    let ways: Vec<(usize, usize)> = (0..NODES)
        .flat_map(|a| (0..NODES).map(move |b| (a, b)))
        .filter(|(a, b)| a != b && topology(seed).connects(*a, *b, NODES))
        .collect();
    let mut bytes = 0;
    for round in 0.. {
        if round < ROUNDS {
            for (n, node) in nodes.iter_mut().enumerate() {
                node.write(seed, round, n);
            }
        } else if nodes.iter().all(|node| node.writer.same_version(&nodes[0].writer)) {
            // This takes some rounds after the last writes.
            break;
        }
        bytes += exchange(&mut nodes, &ways);
    }
    bytes
}

/// Returns the bytes if each node sends its whole state to each neighbour in each round.
pub(crate) fn whole_states(seed: u64) -> u64 {
    rounds(seed, |nodes, ways| {
        let states: Vec<Causal<Entries>> = nodes.iter().map(|node| node.writer.state().clone()).collect();
        ways.iter().for_each(|(from, to)| {
            nodes[*to].writer.join_ref(&states[*from]);
        });
        ways.iter().map(|(from, _)| states[*from].encoded_len()).sum()
    })
}

/// Returns the bytes if each node sends everything that was new to it in the last round to each
/// neighbour, whatever the neighbour knows. This is the basic algorithm of delta-state CRDTs.
pub(crate) fn blind_deltas(seed: u64) -> u64 {
    rounds(seed, |nodes, ways| {
        let groups: Vec<Delta<Entries>> =
            nodes.iter_mut().map(|node| std::mem::take(&mut node.buffer)).collect();
        let mut bytes = 0;
        for (from, to) in ways {
            let group = &groups[*from];
            // The algorithm sends nothing in a round without new deltas.
            if group.is_empty() {
                continue;
            }
            bytes += group.encoded_len();
            // Only new deltas are forwarded. Otherwise each delta would go around forever.
            if nodes[*to].writer.apply(group.clone()) {
                nodes[*to].buffer.join(group.clone());
            }
        }
        bytes
    })
}

/// Returns the bytes of all frames of links, including lost ones and acknowledgements.
pub(crate) fn links(seed: u64, loss: u64) -> u64 {
    let network = Network { delay: Delay::Uniform(10, 90), loss, doubled: 0 };
    let schedule = Schedule { seed, nodes: NODES, network, steps: Vec::new() };
    let mut options = node_options(0);
    options.topology = topology(seed);
    let mut world = World::new(Writes, &schedule, options);
    for round in 0..ROUNDS {
        for node in 0..NODES {
            world.write(node, choice(seed, round, node));
        }
        world.run_until((round + 1) * 1_000);
    }
    world.run_until_converged(1_000_000);
    world.report().bytes
}

/// Returns the lower bound: each delta is sent once to each other node, without any overhead.
pub(crate) fn deltas_alone(seed: u64) -> u64 {
    let mut nodes = nodes();
    let mut bytes = 0;
    for round in 0..ROUNDS {
        for (n, node) in nodes.iter_mut().enumerate() {
            bytes += node.write(seed, round, n) * (NODES as u64 - 1);
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_send_less_than_protocols_that_do_not_know_the_peer() {
        let (least, links, blind, whole) = (deltas_alone(1), links(1, 0), blind_deltas(1), whole_states(1));
        // Without knowledge of the peer, a delta comes back to its sender many times. So this
        // protocol can cost more than whole states.
        assert!(least < links && links < whole.min(blind), "{least} {links} {blind} {whole}");
    }
}
