//! A simulated network with faults of every kind, reproducible from a seed.
//!
//! Nodes with replicas of your type take writes and synchronise over [links](crate::sync::Link).
//! The network delays, loses, duplicates and reorders frames. Nodes are partitioned, crash, lose
//! their disks, are restored from old backups, join, leave and are removed. Time is virtual: an
//! hour takes milliseconds. A checker reports each [`Violation`].
//!
//! ```
//! use rejoin::sim::{self, Faults, Options, Random, Schedule, Workload};
//! use rejoin::kernel::Edit;
//! use rejoin::OrSet;
//!
//! /// A type of your own, and what its users do to it.
//! #[derive(Default)]
//! struct Cart;
//!
//! impl Workload for Cart {
//!     type Data = OrSet<u64>;
//!
//!     fn write(&mut self, random: &mut Random, cart: &mut Edit<'_, OrSet<u64>>) {
//!         let item = random.below(20);
//!         if random.per_mille(300) {
//!             cart.remove(&item);
//!         } else {
//!             cart.insert(item);
//!         }
//!     }
//! }
//!
//! for seed in 0..20 {
//!     let schedule = Schedule::random(seed, &Faults::default());
//!     let report = sim::run(Cart, &schedule, &Options::default());
//!     assert!(report.violations.is_empty(), "{schedule}{report}");
//! }
//! ```
//!
//! [`shrink`] reduces a failing schedule to the steps that matter.

#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    clippy::cast_possible_wrap,
    reason = "random draws are small numbers"
)]

mod adversary;
mod disk;
pub(crate) mod forger;
mod journal;
mod network;
mod random;
mod rumour;
mod schedule;
mod shrink;
mod world;

use std::fmt;

pub use disk::SimulatedDisk;
pub use journal::Violation;
pub use network::{Delay, Network};
pub use random::Random;
pub use rumour::{Manner, Rumour, Spread};
pub use schedule::{Faults, Schedule, Step, Timed};
pub use shrink::shrink;
pub use world::World;

#[cfg(debug_assertions)]
#[doc(hidden)]
pub use crate::counts::visits;

use crate::causality::ReplicaId;
use crate::codec::digest::mix;
use crate::kernel::{Data, Handle};
use crate::replica::{LogBounds, Replica, Replicated};
use crate::sync::{Config, Membership};

/// The state of the nodes of a workload.
pub(crate) type StateOf<W> = <<W as Workload>::Data as Data>::State;

/// A replicated type, and the writes of its clients.
pub trait Workload: Default {
    /// The replicated data.
    type Data: Replicated;

    /// Performs one write of a client. It must depend on nothing but its arguments.
    fn write(&mut self, random: &mut Random, edit: &mut Handle<'_, Self::Data>);

    /// True if the nodes are a [group](crate::sync::Group), which settles stable events. Then
    /// implement the methods below.
    const IS_GROUP: bool = false;

    /// Prepares the replica of a node: puts it [into its group](Replica::enter_group) if `IS_GROUP`
    /// is true.
    fn replica(&self, replica: Replica<Self::Data>) -> Replica<Self::Data> {
        replica
    }

    /// Returns the membership of a replica in the group. Replicas that are not members do not
    /// write.
    fn membership(&self, state: &Self::Data, id: ReplicaId) -> Membership {
        let _ = (state, id);
        Membership::Member
    }

    /// Admits a replica, in a transaction of a member.
    fn admit(&mut self, edit: &mut Handle<'_, Self::Data>, id: ReplicaId) {
        let _ = (edit, id);
    }

    /// Removes a replica, in a transaction of a member.
    fn retire(&mut self, edit: &mut Handle<'_, Self::Data>, id: ReplicaId) {
        let _ = (edit, id);
    }

    /// Settles the stable events of a node.
    fn settle(&self, replica: &mut Replica<Self::Data>) {
        let _ = replica;
    }

    /// Checks a condition that must hold for every state.
    ///
    /// # Errors
    ///
    /// A description of the problem.
    fn check(&self, state: &Self::Data) -> Result<(), String> {
        let _ = state;
        Ok(())
    }
}

/// The connections between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Topology {
    /// All nodes with each other.
    Mesh,
    /// Each node with its two neighbours.
    Ring,
    /// Each node with the one in the middle.
    Star,
    /// Each node with a parent, and with this many children.
    Tree(usize),
    /// Each node with its two neighbours, and with some others at random.
    Random {
        /// The number of others.
        more: usize,
        /// The seed that picks them.
        seed: u64,
    },
    /// Each node with others that it picks anew in each round.
    Gossip {
        /// The number of others.
        fanout: usize,
        /// The length of a round, in milliseconds.
        interval: u64,
    },
}

impl Topology {
    /// Returns true if two of `nodes` nodes are connected.
    pub fn connects(self, a: usize, b: usize, nodes: usize) -> bool {
        let (low, high) = (a.min(b), a.max(b));
        let is_ring = high == low + 1 || (low == 0 && high + 1 == nodes);
        match self {
            Topology::Mesh | Topology::Gossip { .. } => true,
            Topology::Ring => is_ring,
            Topology::Star => low == 0,
            // `Tree(0)` is a chain, like `Tree(1)`: dividing by zero would panic.
            Topology::Tree(below) => high > 0 && (high - 1) / below.max(1) == low,
            Topology::Random { more, seed } => {
                // Each node draws its neighbours from a seed of its own, so that the answer for two
                // nodes needs no table of all connections. A connection exists if either side has
                // drawn it.
                let draws = |from: usize, to: usize| {
                    let mut random = Random::new(seed ^ (from as u64).rotate_left(20));
                    (0..more).any(|_| random.index(nodes) == to)
                };
                is_ring || draws(a, b) || draws(b, a)
            }
        }
    }
}

/// The settings of a world, beside its schedule.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[allow(clippy::struct_excessive_bools, reason = "each is a switch of its own")]
pub struct Options {
    /// The settings of all links.
    pub config: Config,
    /// The bounds of all logs.
    pub log: LogBounds,
    /// The connections between nodes.
    pub topology: Topology,
    /// The time for nodes to converge after the faults have ended, in milliseconds.
    pub stall_timeout: u64,
    /// The interval between samples of the divergence, in milliseconds; 0 for none.
    pub sample: u64,
    /// The initial time of the clients' clocks, in milliseconds since the Unix epoch.
    pub epoch: u64,
    /// True if nodes have disks: each write is stored before it is sent.
    pub disks: bool,
    /// True if received events are also stored, from time to time. In groups they always are,
    /// before anything more is sent.
    pub random_saves: bool,
    /// True if the bounds of logs and links are checked.
    pub check_bounds: bool,
    /// The size of the largest message: a whole state.
    pub largest_message: usize,
    /// The number of additional nodes that forge everything but events. Some are guests of the
    /// honest nodes, and some have links from every honest node. In half of the worlds there is
    /// also a man in the middle that changes frames.
    pub adversaries: usize,
    /// True if adversaries send nothing, and the man in the middle only drops frames, for
    /// comparison.
    pub mute_adversaries: bool,
    /// The number of links that a node may have to guests.
    pub max_links: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            config: Config::default(),
            log: LogBounds::default(),
            topology: Topology::Mesh,
            stall_timeout: 600_000,
            sample: 0,
            epoch: 1_700_000_000_000,
            disks: true,
            random_saves: true,
            check_bounds: true,
            largest_message: 1 << 20,
            adversaries: 0,
            mute_adversaries: false,
            max_links: 1_024,
        }
    }
}

/// The divergence of the nodes at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The time, in milliseconds.
    pub at: u64,
    /// The number of different versions among running nodes.
    pub versions: usize,
    /// The number of events that they lack, in total.
    pub lacking: u64,
    /// The number of bytes sent so far.
    pub bytes: u64,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// The seed of the schedule.
    pub seed: u64,
    /// The number of nodes that run at the end.
    pub replicas: usize,
    /// True if they have the same version.
    pub converged: bool,
    /// The time when the schedule and all faults had ended.
    pub healed: u64,
    /// The last time when a node received something new.
    pub last_change: u64,
    /// The time when the run ended.
    pub ended: u64,
    /// The number of accepted writes.
    pub writes: u64,
    /// The number of events of these writes.
    pub events: u64,
    /// The number of reads by clients.
    pub reads: u64,
    /// The number of times that a client had to wait because a node lacked events that the client
    /// had seen.
    pub waits: u64,
    /// The number of times that a client found a node down.
    pub unavailable: u64,
    /// The number of times that a node refused another because it is not in the group.
    pub turned_away: u64,
    /// The number of times that a node settled something.
    pub settled: u64,
    /// The number of events that were lost with the only disk or memory that had them.
    pub excused: u64,
    /// The number of frames sent.
    pub frames: u64,
    /// The number of bytes in them.
    pub bytes: u64,
    /// The number of these frames that were sent to adversaries.
    pub frames_to_adversaries: u64,
    /// The number of frames from adversaries.
    pub lies: u64,
    /// The number of these that were refused.
    pub lies_refused: u64,
    /// The conditions that were violated.
    pub violations: Vec<Violation>,
    /// The samples of the divergence.
    pub samples: Vec<Sample>,
    /// A digest of everything that happened.
    pub digest: u64,
}

impl Report {
    fn new(seed: u64) -> Self {
        Report {
            seed,
            replicas: 0,
            converged: false,
            healed: 0,
            last_change: 0,
            ended: 0,
            writes: 0,
            events: 0,
            reads: 0,
            waits: 0,
            unavailable: 0,
            turned_away: 0,
            settled: 0,
            excused: 0,
            frames: 0,
            bytes: 0,
            frames_to_adversaries: 0,
            lies: 0,
            lies_refused: 0,
            violations: Vec::new(),
            samples: Vec::new(),
            digest: 0,
        }
    }

    /// Returns the time from the end of the faults until no node received anything new any more, in
    /// milliseconds.
    pub fn repair_time(&self) -> u64 {
        self.last_change.saturating_sub(self.healed)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.converged { "at one version" } else { "at different versions" };
        writeln!(
            f,
            "seed {}: {} replicas {state} after {} writes, {} frames, {} bytes, {} ms of repair",
            self.seed,
            self.replicas,
            self.writes,
            self.frames,
            self.bytes,
            self.repair_time()
        )?;
        self.violations.iter().try_for_each(|violation| writeln!(f, "VIOLATION: {violation}"))
    }
}

/// Runs a schedule, ends all faults, and gives the nodes [`Options::stall_timeout`] to become
/// equal.
pub fn run<W: Workload>(workload: W, schedule: &Schedule, options: &Options) -> Report {
    let mut world = World::new(workload, schedule, options.clone());
    for timed in &schedule.steps {
        // Frames that are due at the time of a step arrive before it.
        world.run_until(timed.at);
        world.step(timed.step);
    }
    world.settle();
    world.finish()
}
