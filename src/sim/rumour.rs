//! Gossip in rounds: a simulation, and what theory expects.

use super::Random;
use crate::sync::choose;

/// A model of gossip in rounds. Nodes pick peers as a [`Swarm`](crate::sync::Swarm) does, and pass
/// on what they knew at the start of the round.
///
/// This is the model of the theory. For what it leaves out (delays, rounds that overlap, digests
/// before payloads), use a [`World`](super::World) with
/// [`Topology::Gossip`](super::Topology::Gossip).
///
/// ```
/// use rejoin::sim::{Manner, Rumour};
///
/// let rumour = Rumour { nodes: 1_000, fanout: 1, manner: Manner::PushPull, loss: 0 };
/// let informed = rumour.spread(7).informed;
/// assert_eq!(informed.first(), Some(&1));
/// assert_eq!(informed.last(), Some(&1_000));
/// assert!((7..=12).contains(&(informed.len() - 1)), "some nine rounds");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rumour {
    /// The number of nodes. One of them knows the rumour at the start.
    pub nodes: usize,
    /// The number of peers that each node picks in a round.
    pub fanout: usize,
    /// The direction in which rumours pass.
    pub manner: Manner,
    /// The number of failed contacts in a thousand.
    pub loss: u64,
}

/// The direction in which rumours pass when one node has picked another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// Informed nodes push to the peers that they pick.
    Push,
    /// Uninformed nodes ask the peers that they pick.
    Pull,
    /// Both.
    PushPull,
}

/// The spread of a rumour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spread {
    /// The number of informed nodes at the start and after each round.
    pub informed: Vec<usize>,
    /// The number of times that it was passed on, also to informed nodes.
    pub messages: u64,
}

impl Rumour {
    /// Spreads the rumour until all nodes know it, or until it has clearly died out.
    pub fn spread(&self, seed: u64) -> Spread {
        let mut random = Random::new(seed);
        let mut knows = vec![false; self.nodes];
        knows[..self.nodes.min(1)].fill(true);
        let mut spread = Spread { informed: vec![self.nodes.min(1)], messages: 0 };
        // If all messages are lost, the rumour never reaches everybody, so there is a last round.
        while spread.informed.last().is_some_and(|informed| *informed < self.nodes)
            && spread.informed.len() < 10_000
        {
            // A node that is informed in this round passes nothing on before the next one.
            let mut next = knows.clone();
            for node in 0..self.nodes {
                // A node without anything to push or to pull picks no peers.
                let (pushes, pulls) = match self.manner {
                    Manner::Push => (knows[node], false),
                    Manner::Pull => (false, !knows[node]),
                    Manner::PushPull => (knows[node], !knows[node]),
                };
                if !pushes && !pulls {
                    continue;
                }
                for peer in choose(self.fanout, self.nodes - 1, || random.number()) {
                    // `choose` counts the other nodes only: those behind this one are one further.
                    let peer = peer + usize::from(peer >= node);
                    if random.per_mille(self.loss) {
                        continue;
                    }
                    if pushes {
                        next[peer] = true;
                        spread.messages += 1;
                    } else if knows[peer] {
                        next[node] = true;
                        spread.messages += 1;
                    }
                }
            }
            knows = next;
            spread.informed.push(knows.iter().filter(|knows| **knows).count());
        }
        spread
    }

    /// Returns the expected number of informed nodes at the start and after each round, with the
    /// mean of each round as the input of the next. It ends after the first round with less than
    /// half an uninformed node.
    ///
    /// ```
    /// use rejoin::sim::{Manner, Rumour};
    ///
    /// let rumour = Rumour { nodes: 1_000, fanout: 1, manner: Manner::Push, loss: 0 };
    /// let theory = rumour.theory();
    /// assert!((theory[1] - 2.0).abs() < 1e-9, "one has informed another");
    /// assert!((16..=21).contains(&(theory.len() - 1)), "some eighteen rounds");
    /// ```
    pub fn theory(&self) -> Vec<f64> {
        let nodes = self.nodes as f64;
        let others = (nodes - 1.0).max(1.0);
        let (fanout, told) = ((self.fanout as f64).min(others), 1.0 - self.loss.min(1_000) as f64 / 1e3);
        let (pushes, pulls) = (self.manner != Manner::Pull, self.manner != Manner::Push);
        let mut informed = vec![nodes.min(1.0)];
        while informed.len() < 10_000 {
            let know = informed[informed.len() - 1];
            if nodes - know < 0.5 {
                break;
            }
            // The probability that no informed node picks an uninformed one, and the probability
            // that all picks of an uninformed node miss the informed ones.
            let missed = if pushes { (1.0 - told * fanout / others).powf(know) } else { 1.0 };
            let in_vain = if pulls { (1.0 - told * (know / others).min(1.0)).powf(fanout) } else { 1.0 };
            informed.push(nodes - (nodes - know) * missed * in_vain);
        }
        informed
    }

    /// Returns the number of rounds until all nodes know the rumour, over several runs: the mean
    /// and the standard deviation.
    pub fn rounds(&self, runs: u64, seed: u64) -> (f64, f64) {
        let rounds = |run| (self.spread(super::mix(seed ^ run)).informed.len() - 1) as f64;
        let all: Vec<f64> = (0..runs).map(rounds).collect();
        let mean = all.iter().sum::<f64>() / runs as f64;
        let variance = all.iter().map(|rounds| (rounds - mean).powi(2)).sum::<f64>() / runs as f64;
        (mean, variance.sqrt())
    }
}
