//! Schedules: the steps of a world, written down or drawn from a seed.

use std::fmt;

use super::{Network, Random};

/// A step at a time.
#[derive(Clone, Debug, PartialEq)]
pub struct Timed {
    /// The time, in milliseconds from the start.
    pub at: u64,
    /// The step.
    pub step: Step,
}

/// A step of a schedule.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// A client writes at a node. The workload and the number determine the write.
    Write {
        /// The node.
        node: usize,
        /// The number.
        choice: u64,
    },
    /// A client that moves from node to node reads at this one, if the node has all events that the
    /// client has seen.
    Read {
        /// The client.
        session: usize,
        /// The node.
        node: usize,
    },
    /// A client that moves from node to node writes at this one, if the node has all events that
    /// the client has seen.
    SessionWrite {
        /// The client.
        session: usize,
        /// The node.
        node: usize,
        /// The number that determines the write.
        choice: u64,
    },
    /// Drops all frames from one node to another from now on, in this direction only.
    Cut {
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
    },
    /// Delivers frames from one node to another again.
    Heal {
        /// The sender.
        from: usize,
        /// The receiver.
        to: usize,
    },
    /// A node stops. Its own writes are on its disk; received events may be or not.
    Crash {
        /// The node.
        node: usize,
    },
    /// A node starts again from its disk.
    Start {
        /// The node.
        node: usize,
    },
    /// A node stops and loses its disk. It starts again with an empty state.
    LoseDisk {
        /// The node.
        node: usize,
    },
    /// Makes a backup of a node's disk.
    Backup {
        /// The node.
        node: usize,
    },
    /// A node stops and starts again from the backup, or with an empty state if there is none.
    Restore {
        /// The node.
        node: usize,
    },
    /// Changes a node's clock.
    Skew {
        /// The node.
        node: usize,
        /// The change in milliseconds.
        millis: i64,
    },
    /// Delays everything that comes in at a node.
    Slow {
        /// The node.
        node: usize,
        /// The delay in milliseconds.
        millis: u64,
    },
    /// A node joins with an empty state.
    Join,
    /// A node leaves permanently, once others have everything that it has.
    Retire {
        /// The node.
        node: usize,
    },
    /// In a group: another member removes a node by mistake. The node still runs, and keeps writing
    /// until it is notified.
    Expel {
        /// The node.
        node: usize,
    },
}

/// The events of a world, from start to end.
#[derive(Clone, Debug, PartialEq)]
pub struct Schedule {
    /// The seed of everything random: delays, losses, ids.
    pub seed: u64,
    /// The number of nodes at the start.
    pub nodes: usize,
    /// The faults of the network.
    pub network: Network,
    /// The steps, in order of time.
    pub steps: Vec<Timed>,
}

/// The maximum number of faults of each kind in random schedules.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Faults {
    /// Nodes at the start.
    pub nodes: usize,
    /// Writes.
    pub writes: u64,
    /// Reads and writes of clients that move.
    pub sessions: u64,
    /// The length of the schedule, in milliseconds.
    pub millis: u64,
    /// Lost frames in a thousand.
    pub loss: u64,
    /// Duplicated frames in a thousand.
    pub doubled: u64,
    /// Single connections that are cut and healed.
    pub cuts: u64,
    /// Partitions of all nodes in two, in both directions or one.
    pub partitions: u64,
    /// Crashes.
    pub crashes: u64,
    /// Lost disks.
    pub lost_disks: u64,
    /// Restored backups.
    pub restores: u64,
    /// Wrong clocks.
    pub skews: u64,
    /// Nodes that become slow.
    pub slow: u64,
    /// Nodes that join.
    pub joins: u64,
    /// Nodes that leave.
    pub retirements: u64,
    /// In groups: nodes that others remove although they still run.
    pub expulsions: u64,
}

impl Default for Faults {
    /// Some faults of every kind.
    fn default() -> Self {
        Faults {
            nodes: 5,
            writes: 80,
            sessions: 40,
            millis: 20_000,
            loss: 200,
            doubled: 100,
            cuts: 6,
            partitions: 3,
            crashes: 3,
            lost_disks: 1,
            restores: 1,
            skews: 2,
            slow: 2,
            joins: 2,
            retirements: 1,
            expulsions: 1,
        }
    }
}

impl Faults {
    /// Returns settings without faults.
    pub fn none() -> Self {
        Faults {
            loss: 0,
            doubled: 0,
            cuts: 0,
            partitions: 0,
            crashes: 0,
            lost_disks: 0,
            restores: 0,
            skews: 0,
            slow: 0,
            joins: 0,
            retirements: 0,
            expulsions: 0,
            ..Faults::default()
        }
    }
}

impl Schedule {
    /// Returns a random schedule for a seed.
    pub fn random(seed: u64, faults: &Faults) -> Self {
        let mut draw = Draw { random: Random::new(seed), millis: faults.millis, steps: Vec::new() };
        // A single node would have no peer to synchronise with.
        let nodes = draw.random.between(2, faults.nodes.max(2) as u64) as usize;
        let delay = match draw.random.below(3) {
            0 => super::Delay::Fixed(draw.random.between(1, 100)),
            1 => super::Delay::Uniform(1, draw.random.between(2, 500)),
            _ => super::Delay::LongTail { least: 2, mean: draw.random.between(2, 300) },
        };
        let network = Network {
            delay,
            loss: draw.random.between(0, faults.loss),
            doubled: draw.random.between(0, faults.doubled),
        };
        draw.times(faults.writes, |draw, at| {
            let step = Step::Write { node: draw.random.index(nodes), choice: draw.random.number() };
            draw.push(at, step);
        });
        draw.times(faults.sessions, |draw, at| {
            let (session, node) = (draw.random.index(3), draw.random.index(nodes));
            let choice = draw.random.number();
            let is_read = draw.random.per_mille(500);
            draw.push(
                at,
                if is_read {
                    Step::Read { session, node }
                } else {
                    Step::SessionWrite { session, node, choice }
                },
            );
        });
        draw.times(faults.cuts, |draw, at| {
            let (from, to) = (draw.random.index(nodes), draw.random.index(nodes));
            draw.push(at, Step::Cut { from, to });
            draw.later(at, Step::Heal { from, to });
        });
        draw.times(faults.partitions, |draw, at| {
            let (side, both) = (draw.random.number(), draw.random.per_mille(700));
            let until = draw.after(at);
            // Each bit of `side` puts one node on a side. From the 65th node on, they repeat.
            let side = |node: usize| side >> (node % 64) & 1;
            for from in 0..nodes {
                for to in (0..nodes).filter(|to| (side(from), side(*to)) == (0, 1)) {
                    // The filter yields each pair once. A partition in one direction leaves the way
                    // back open.
                    for (from, to) in [(from, to), (to, from)].into_iter().take(1 + usize::from(both)) {
                        draw.push(at, Step::Cut { from, to });
                        draw.push(until, Step::Heal { from, to });
                    }
                }
            }
        });
        draw.times(faults.crashes, |draw, at| {
            let node = draw.random.index(nodes);
            draw.push(at, Step::Crash { node });
            draw.later(at, Step::Start { node });
        });
        draw.times(faults.lost_disks, |draw, at| {
            let node = draw.random.index(nodes);
            draw.push(at, Step::LoseDisk { node });
        });
        draw.times(faults.restores, |draw, at| {
            let node = draw.random.index(nodes);
            // The backup lacks the writes between these two steps.
            draw.push(at, Step::Backup { node });
            draw.later(at, Step::Restore { node });
        });
        draw.times(faults.skews, |draw, at| {
            let millis = draw.random.between(0, 200_000) as i64 - 100_000;
            let node = draw.random.index(nodes);
            draw.push(at, Step::Skew { node, millis });
        });
        draw.times(faults.slow, |draw, at| {
            let (node, millis) = (draw.random.index(nodes), draw.random.between(10, 2_000));
            draw.push(at, Step::Slow { node, millis });
            draw.later(at, Step::Slow { node, millis: 0 });
        });
        draw.times(faults.joins, |draw, at| draw.push(at, Step::Join));
        draw.times(faults.retirements, |draw, at| {
            let node = draw.random.index(nodes);
            draw.push(at, Step::Retire { node });
        });
        draw.times(faults.expulsions, |draw, at| draw.expulsion(at, nodes));
        draw.writes_after_starts();
        // The steps were drawn kind by kind, and not in the order of time.
        draw.steps.sort_by_key(|timed| timed.at);
        Schedule { seed, nodes, network, steps: draw.steps }
    }
}

struct Draw {
    random: Random,
    millis: u64,
    steps: Vec<Timed>,
}

impl Draw {
    /// Adds a step up to `most` times, each at a random time.
    fn times(&mut self, most: u64, each: impl Fn(&mut Self, u64)) {
        for _ in 0..self.random.between(most / 2, most) {
            let at = self.random.below(self.millis);
            each(self, at);
        }
    }

    /// Cuts a node off from all messages, though some of its own may arrive; others remove it, and
    /// it keeps writing.
    fn expulsion(&mut self, at: u64, nodes: usize) {
        let node = self.random.index(nodes);
        let expelled = at + self.random.below(2_000);
        for from in (0..nodes).filter(|from| *from != node) {
            self.push(at, Step::Cut { from, to: node });
            self.later(expelled, Step::Heal { from, to: node });
        }
        self.push(expelled, Step::Expel { node });
        for _ in 0..6 {
            let write = Step::Write { node, choice: self.random.number() };
            // Some of the writes happen before the removal, and some after it.
            let at = expelled.saturating_sub(300) + self.random.below(600);
            self.push(at, write);
        }
    }

    /// Writes to nodes that have just started and have not caught up.
    fn writes_after_starts(&mut self) {
        let starts = self.steps.iter().filter_map(|timed| match timed.step {
            Step::Start { node } => Some((timed.at, node)),
            _ => None,
        });
        // Such a node may have forgotten writes of its own, and must not use their dots again.
        for (at, node) in starts.collect::<Vec<_>>() {
            for _ in 0..2 {
                let (at, choice) = (at + self.random.below(30), self.random.number());
                self.push(at, Step::Write { node, choice });
            }
        }
    }

    fn push(&mut self, at: u64, step: Step) {
        self.steps.push(Timed { at, step });
    }

    fn after(&mut self, at: u64) -> u64 {
        at + self.random.between(1, self.millis / 3)
    }

    fn later(&mut self, at: u64, step: Step) {
        let at = self.after(at);
        self.push(at, step);
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}, {} nodes, {:?}", self.seed, self.nodes, self.network)?;
        self.steps.iter().try_for_each(|Timed { at, step }| writeln!(f, "{at:>8} ms  {step}"))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Write { node, choice } => write!(f, "node {node} writes ({choice:#x})"),
            Step::Read { session, node } => write!(f, "client {session} reads at node {node}"),
            Step::SessionWrite { session, node, choice } => {
                write!(f, "client {session} writes at node {node} ({choice:#x})")
            }
            Step::Cut { from, to } => write!(f, "the connection from node {from} to node {to} is cut"),
            Step::Heal { from, to } => write!(f, "the connection from node {from} to node {to} is restored"),
            Step::Crash { node } => write!(f, "node {node} crashes"),
            Step::Start { node } => write!(f, "node {node} starts again"),
            Step::LoseDisk { node } => write!(f, "node {node} loses its disk"),
            Step::Backup { node } => write!(f, "node {node} is backed up"),
            Step::Restore { node } => write!(f, "node {node} is restored from its backup"),
            Step::Skew { node, millis } => write!(f, "the clock of node {node} is off by {millis} ms"),
            Step::Slow { node, millis: 0 } => write!(f, "node {node} is no longer slow"),
            Step::Slow { node, millis } => {
                write!(f, "everything that comes in at node {node} takes {millis} ms longer")
            }
            Step::Join => write!(f, "a node joins"),
            Step::Retire { node } => write!(f, "node {node} retires"),
            Step::Expel { node } => write!(f, "node {node} is removed by another member"),
        }
    }
}
