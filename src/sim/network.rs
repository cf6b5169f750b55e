//! The network between the nodes: delays, losses, duplicates and cut connections.

use std::collections::{BTreeMap, BTreeSet};

use super::Random;

/// The delay of frames, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Delay {
    /// The same delay for each frame.
    Fixed(u64),
    /// A delay between two bounds, uniformly distributed.
    Uniform(u64, u64),
    /// A minimum delay plus a random one, which is sometimes much longer.
    LongTail {
        /// The minimum delay.
        least: u64,
        /// The mean of the random part.
        mean: u64,
    },
}

impl Delay {
    /// Returns the delay of one frame.
    pub fn draw(self, random: &mut Random) -> u64 {
        match self {
            Delay::Fixed(delay) => delay,
            Delay::Uniform(least, most) => random.between(least, most),
            Delay::LongTail { least, mean } => {
                // `unit` can return 0 and never 1, so the logarithm is finite.
                least + (-(1.0 - random.unit()).ln() * mean as f64).min(1e9) as u64
            }
        }
    }

    /// Returns the mean delay.
    pub fn mean(self) -> u64 {
        match self {
            Delay::Fixed(delay) => delay,
            Delay::Uniform(least, most) => u64::midpoint(least, most),
            Delay::LongTail { least, mean } => least.saturating_add(mean),
        }
    }
}

/// The faults of the network between two nodes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Network {
    /// The delay of each frame. Frames with different delays overtake each other.
    pub delay: Delay,
    /// The number of lost frames in a thousand.
    pub loss: u64,
    /// The number of duplicated frames in a thousand.
    pub doubled: u64,
}

impl Default for Network {
    fn default() -> Self {
        Network { delay: Delay::Uniform(5, 50), loss: 0, doubled: 0 }
    }
}

/// A running network: the connections that are cut, and the faults of each frame.
#[derive(Debug)]
pub(super) struct Wires {
    network: Network,
    seed: u64,
    /// The number of frames sent on each connection.
    sent: BTreeMap<(usize, usize), u64>,
    cut: BTreeSet<(usize, usize)>,
    /// The delays of connections that differ from the others.
    delays: BTreeMap<(usize, usize), Delay>,
}

impl Wires {
    pub(super) fn new(network: Network, seed: u64) -> Self {
        Wires { network, seed, sent: BTreeMap::new(), cut: BTreeSet::new(), delays: BTreeMap::new() }
    }

    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    pub(super) fn heal(&mut self, from: usize, to: usize) {
        self.cut.remove(&(from, to));
    }

    pub(super) fn heal_all(&mut self) {
        self.cut.clear();
    }

    pub(super) fn set_delay(&mut self, from: usize, to: usize, delay: Delay) {
        self.delays.insert((from, to), delay);
    }

    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Returns the delay of each arrival of the next frame: none if it is lost, and two if it is
    /// duplicated.
    pub(super) fn carry(&mut self, from: usize, to: usize) -> impl Iterator<Item = u64> + use<> {
        let sent = self.sent.entry((from, to)).or_default();
        *sent += 1;
        let way = (from as u64) << 32 | to as u64;
        // The faults of a frame depend on its connection and its number there, and not on frames
        // elsewhere. A schedule without some steps keeps the faults of the connections that these
        // steps did not touch.
        let mut random = Random::new(self.seed ^ way.rotate_left(17) ^ sent.rotate_left(40));
        random.number();
        let is_lost = self.is_cut(from, to) || random.per_mille(self.network.loss);
        let delay = self.delays.get(&(from, to)).copied().unwrap_or(self.network.delay);
        let first = delay.draw(&mut random);
        let again = random.per_mille(self.network.doubled).then(|| first + 3 * delay.draw(&mut random));
        [(!is_lost).then_some(first), again.filter(|_| !is_lost)].into_iter().flatten()
    }
}
