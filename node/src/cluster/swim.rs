//! The nodes that answer, according to SWIM (`foca`). Its packets travel inside the connections, so
//! they need no port and no authentication of their own.
//!
//! Each second, a node probes another one, directly and then through others. So it notices a node
//! that hangs, and tells a node that is down from a connection that is cut. The result never changes
//! the [list of members](super::membership).

use std::num::NonZeroUsize;
use std::time::Duration;

use foca::{
    AccumulatingRuntime, Config, Foca, NoCustomBroadcast, OwnedNotification, PeriodicParams, PostcardCodec,
    Timer,
};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};

use crate::keyspace::members::NodeId;

/// The maximum number of nodes, timers and waiting packets. A peer can invent any number of nodes.
const MAX_ENTRIES: usize = 4_096;

/// A node until it is declared down. SWIM never takes that back, so the node continues under the
/// next number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Life(NodeId, u32);

impl foca::Identity for Life {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        Some(Life(self.0, self.1.checked_add(1)?))
    }

    fn addr(&self) -> NodeId {
        self.0
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.1 > other.1
    }
}

pub(crate) struct Liveness {
    foca: Foca<Life, PostcardCodec, SmallRng, NoCustomBroadcast>,
    output: AccumulatingRuntime<Life>,
    timers: Vec<(Duration, Timer<Life>)>,
    now: Duration,
}

impl Liveness {
    pub(crate) fn new(id: NodeId) -> Self {
        let config = Config {
            probe_period: Duration::from_secs(1),
            probe_rtt: Duration::from_millis(400),
            // A node that returns must learn that it was declared down.
            notify_down_members: true,
            remove_down_after: Some(Duration::from_secs(60)),
            // A node that restarts at the end of a chain hears of the others only if it asks.
            periodic_announce: Some(PeriodicParams {
                frequency: Duration::from_secs(3),
                num_members: NonZeroUsize::MIN,
            }),
            ..Config::simple()
        };
        let foca = Foca::new(Life(id, 0), config, SmallRng::seed_from_u64(id.0), PostcardCodec);
        Liveness { foca, output: AccumulatingRuntime::new(), timers: Vec::new(), now: Duration::ZERO }
    }

    /// Returns true if a node answers this one, or one that this one reaches.
    pub(crate) fn answers(&self, id: NodeId) -> bool {
        self.foca.iter_members().any(|member| member.id().0 == id)
    }

    pub(crate) fn handle_packet(&mut self, packet: &[u8]) {
        if self.foca.iter_membership_state().len().max(self.timers.len()) > MAX_ENTRIES {
            // The real nodes are found again within seconds.
            *self = Liveness::new(self.foca.identity().0);
        }
        // SWIM tolerates the loss of packets, so malformed and surplus ones are dropped.
        if self.output.backlog() < MAX_ENTRIES {
            _ = self.foca.handle_data(packet, &mut self.output);
        }
    }

    /// Advances the time. Returns the nodes that have begun to answer.
    pub(crate) fn pass(&mut self, time: Duration, connected: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        while let Some((after, timer)) = self.output.to_schedule() {
            self.timers.push((self.now + after, timer));
        }
        let second = self.now.as_secs();
        self.now += time;
        self.timers.sort();
        let due = self.timers.partition_point(|(at, _)| *at <= self.now);
        for (_, timer) in self.timers.drain(..due) {
            // `foca` recovers from these errors by itself.
            _ = self.foca.handle_timer(timer, &mut self.output);
        }
        if self.now.as_secs() > second {
            for id in connected {
                if !self.answers(id) {
                    _ = self.foca.announce(Life(id, 0), &mut self.output);
                }
            }
        }
        let changed = std::iter::from_fn(|| self.output.to_notify());
        changed
            .filter_map(
                |changed| if let OwnedNotification::MemberUp(life) = changed { Some(life.0) } else { None },
            )
            .collect()
    }

    /// Returns the next packet, with its receiver. Call it after [`pass`](Self::pass).
    pub(crate) fn poll_packet(&mut self) -> Option<(NodeId, Vec<u8>)> {
        self.output.to_send().map(|(to, packet)| (to.0, packet.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs three nodes for 15 seconds. Returns the nodes that answer, according to the first.
    fn run(nodes: &mut [Liveness; 3], lines: &[[u64; 2]]) -> [bool; 2] {
        for from in (0..3).cycle().take(450) {
            let is_connected = |to: &NodeId| lines.contains(&[from.min(to.0), from.max(to.0)]);
            nodes[from as usize].pass(Duration::from_millis(100), (0..3).map(NodeId).filter(is_connected));
            while let Some((to, packet)) = nodes[from as usize].poll_packet() {
                if is_connected(&to) {
                    nodes[to.0 as usize].handle_packet(&packet);
                }
            }
        }
        [1, 2].map(|id| nodes[0].answers(NodeId(id)))
    }

    #[test]
    fn a_cut_connection_is_told_from_a_node_that_is_down() {
        let mut nodes = [0, 1, 2].map(|id| Liveness::new(NodeId(id)));
        let all = [[0, 1], [1, 2], [0, 2]];
        for round in 0..4 {
            assert_eq!(run(&mut nodes, &all), [true, true], "{round}");
            assert_eq!(run(&mut nodes, &all[..2]), [true, true], "{round}");
            assert_eq!(run(&mut nodes, &all[..1]), [true, false], "{round}");
            if round == 2 {
                // A restarted node has forgotten its number.
                nodes[2] = Liveness::new(NodeId(2));
            }
        }
    }

    #[test]
    fn the_end_of_a_chain_learns_of_the_other_one_after_a_restart() {
        let (mut nodes, chain) = ([0, 1, 2].map(|id| Liveness::new(NodeId(id))), [[0, 1], [1, 2]]);
        for restart in 0..20 {
            assert_eq!(run(&mut nodes, &chain), [true, true], "{restart}");
            run(&mut nodes, &chain);
            nodes[0] = Liveness::new(NodeId(0));
            // The probes of its neighbour come at another moment each time.
            nodes[1].pass(Duration::from_millis(100), std::iter::empty());
        }
    }

    #[test]
    fn invented_nodes_and_damaged_packets_take_bounded_memory() {
        let mut node = Liveness::new(NodeId(0));
        for id in 1..MAX_ENTRIES as u64 + 100 {
            let mut stranger = Liveness::new(NodeId(id));
            stranger.pass(Duration::from_secs(1), [NodeId(0)].into_iter());
            let (_, mut packet) = stranger.poll_packet().unwrap();
            node.handle_packet(&packet);
            let at = id as usize % packet.len();
            packet[at] = (id / 7) as u8;
            node.handle_packet(&packet);
            node.pass(Duration::ZERO, std::iter::empty());
            while node.poll_packet().is_some() {}
            assert!(node.foca.iter_membership_state().len() <= MAX_ENTRIES + 1);
        }
    }
}
