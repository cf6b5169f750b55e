//! The simulated world: its nodes, its clock, and the queue of everything that is still to happen.
//!
//! ```text
//!                   write                   pump                 frame and Event::Arrival
//! schedule, step ---------> replica, disk ---------> Wires ----------------------------------> another node
//!                   |
//!                   +-----> Journal: each write, with what its writer knew
//! ```

mod checks;
mod group;
mod nodes;
mod traffic;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::adversary::Adversaries;
use super::journal::{Journal, Violation};
use super::network::Wires;
use super::{Delay, Options, Random, Report, Sample, Schedule, Step, Workload};
use crate::causality::{ReplicaId, Version};
use crate::kernel::{Events, Handle, Root};
use crate::persist::folder::Folder;
use crate::replica::identity::Identity;
use crate::replica::{Portable, Replica, Replicated};
use crate::sim::SimulatedDisk;
use crate::sync::{Config, Swarm};

/// The interval between the operator's rounds in a group, in milliseconds.
const TEND: u64 = 2_000;

/// A world stops checking after this many violations.
const ENOUGH: usize = 100;

/// The maximum time until a node of a group has stored received events, in milliseconds.
const SAVE: u64 = 100;

/// Nodes, a network and a clock. Everything that happens follows from the schedule.
///
/// [`run`](super::run) runs a whole schedule. You can also control a world step by step.
pub struct World<W: Workload> {
    workload: W,
    options: Options,
    seed: u64,
    now: u64,
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    /// The frames in flight, by the number of their arrival.
    frames: BTreeMap<u64, Vec<u8>>,
    count: u64,
    wires: Wires,
    nodes: Vec<Node<W::Data>>,
    journal: Journal<W::Data>,
    sessions: Vec<Version>,
    ids: Arc<AtomicU32>,
    swarms: u64,
    /// Ids under which no node writes any more, and which the group has not removed.
    gone: Vec<ReplicaId>,
    /// The replicas that were admitted, and the events that did it.
    admissions: Vec<(ReplicaId, Version)>,
    /// Ids that the group has removed although a node may still write under them.
    expelled: Vec<ReplicaId>,
    adversaries: Adversaries<W::Data>,
    is_healed: bool,
    report: Report,
    digest: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    /// A frame arrives.
    Arrival {
        from: usize,
        to: usize,
    },
    Wake {
        node: usize,
    },
    /// A node stores its state.
    Save {
        node: usize,
    },
    /// An adversary sends something.
    Lie {
        adversary: usize,
    },
    Tend,
    Sample,
}

struct Node<T: Replicated> {
    replica: Option<Replica<T>>,
    swarm: Swarm<T, usize>,
    disk: Option<Saved<T::State>>,
    /// The files of a member.
    files: SimulatedDisk,
    folder: Option<Folder>,
    backup: Option<Saved<T::State>>,
    skew: i64,
    slow: u64,
    is_leaving: bool,
    has_left: bool,
    wake: Option<u64>,
    /// The version up to which the node was checked.
    checked: Version,
    /// The events that clients have written here, and that were confirmed as durable.
    acknowledged: Version,
    /// The id that the node has, or had.
    id: Option<ReplicaId>,
    /// The bytes that the node has sent.
    sent: u64,
    /// The frames to and from adversaries in this minute.
    with_adversaries: [u64; 2],
    minute: u64,
}

struct Saved<T> {
    identity: Identity,
    state: T,
}

impl<T: Clone> Saved<T> {
    fn copy(&self) -> Self {
        Saved { identity: self.identity.duplicate(), state: self.state.clone() }
    }
}

impl<T: Replicated> Node<T> {
    fn new(config: &Config) -> Self {
        Node {
            replica: None,
            swarm: Swarm::new(0, config.clone()),
            disk: None,
            files: SimulatedDisk::default(),
            folder: None,
            backup: None,
            skew: 0,
            slow: 0,
            is_leaving: false,
            has_left: false,
            wake: None,
            checked: Version::new(),
            acknowledged: Version::new(),
            id: None,
            sent: 0,
            with_adversaries: [0; 2],
            minute: 0,
        }
    }
}

/// Returns the events that a node has, in its memory and on its disk.
fn kept<T: Replicated>(node: &Node<T>) -> Version {
    let mut kept = node.replica.as_ref().map_or_else(Version::new, |replica| replica.version().clone());
    if let Some(saved) = &node.disk {
        kept.union(saved.state.version());
    }
    kept
}

/// Returns a source of ids that is reproducible for a world.
pub(super) fn ids(counter: &Arc<AtomicU32>, seed: u64) -> impl Fn() -> ReplicaId + Send + Sync + use<> {
    let counter = Arc::clone(counter);
    move || {
        let n = u64::from(counter.fetch_add(1, Ordering::Relaxed));
        let mut random = Random::new(seed ^ n.rotate_left(32));
        ReplicaId::from_u128(u128::from(random.number()) << 64 | u128::from(random.number()))
    }
}

impl<W: Workload> World<W> {
    /// Creates a world in the initial state of a schedule.
    pub fn new(workload: W, schedule: &Schedule, options: Options) -> Self {
        let mut world = World {
            workload,
            seed: schedule.seed,
            now: 0,
            events: BinaryHeap::new(),
            frames: BTreeMap::new(),
            count: 0,
            wires: Wires::new(schedule.network, schedule.seed),
            nodes: Vec::new(),
            journal: Journal::default(),
            sessions: vec![Version::new(); 8],
            ids: Arc::new(AtomicU32::new(0)),
            swarms: 0,
            gone: Vec::new(),
            admissions: Vec::new(),
            expelled: Vec::new(),
            adversaries: Adversaries::none(),
            is_healed: false,
            report: Report::new(schedule.seed),
            digest: schedule.seed,
            options,
        };
        let config = world.options.config.clone();
        world.nodes.extend((0..schedule.nodes).map(|_| Node::new(&config)));
        // A node opens its links to adversaries when it starts, so they must exist by then.
        world.let_adversaries_in(&config);
        (0..schedule.nodes).for_each(|node| world.start(node));
        if W::IS_GROUP {
            // The first node founds the group, and knows the initial members.
            let ids: Vec<ReplicaId> =
                world.nodes.iter().filter_map(|node| Some(node.replica.as_ref()?.id())).collect();
            ids.into_iter().for_each(|id| world.admit(0, id));
            world.push(TEND, Event::Tend);
        }
        if world.options.sample > 0 {
            world.push(world.options.sample, Event::Sample);
        }
        world
    }

    /// Returns the time, in milliseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Returns the number of nodes that exist or have existed.
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the replica of a node, if it is running.
    pub fn replica(&self, node: usize) -> Option<&Replica<W::Data>> {
        self.nodes.get(node)?.replica.as_ref()
    }

    /// Returns true if frames from one node to another are dropped.
    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.wires.is_cut(from, to)
    }

    /// Returns the number of links of a node. With gossip these are the peers that it has picked of
    /// late, and those that have picked it.
    pub fn links(&self, node: usize) -> usize {
        self.nodes.get(node).map_or(0, |node| node.swarm.links().count())
    }

    /// Returns the number of bytes that a node has sent.
    pub fn sent(&self, node: usize) -> u64 {
        self.nodes.get(node).map_or(0, |node| node.sent)
    }

    /// Sets the delay of frames from one node to another.
    pub fn set_delay(&mut self, from: usize, to: usize, delay: Delay) {
        self.wires.set_delay(from, to, delay);
    }

    /// Starts a new conversation between two nodes, as over a new connection: at once, where the
    /// old one would wait for its next attempt.
    pub fn reconnect(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            let Some(node) = self.nodes.get_mut(from) else { return };
            node.swarm.drop_peer(&to);
            node.swarm.keep(to);
            self.pump(from);
        }
    }

    /// Returns the results so far.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Returns true if all running nodes have the same version.
    pub fn is_converged(&self) -> bool {
        let mut states =
            self.nodes.iter().filter_map(|node| node.replica.as_ref()).map(|replica| replica.state());
        let Some(first) = states.next() else { return true };
        // Members with equal versions can differ in what they have settled.
        states.all(|state| state.version() == first.version() && state.horizon() == first.horizon())
    }

    /// Returns the number of different versions among the running nodes, and the number of events
    /// that they lack in total.
    pub fn divergence(&self) -> (usize, u64) {
        let versions: Vec<&Version> = self
            .nodes
            .iter()
            .filter_map(|node| node.replica.as_ref())
            .map(|replica| replica.version())
            .collect();
        // Most nodes have the same version, which then has to be united only once.
        let mut distinct: Vec<&Version> = Vec::new();
        for version in &versions {
            if !distinct.contains(version) {
                distinct.push(version);
            }
        }
        let mut all = Version::new();
        distinct.iter().for_each(|version| {
            all.union(version);
        });
        let lacks = versions.iter().map(|version| all.dot_count() - version.dot_count()).sum::<u128>();
        (distinct.len(), u64::try_from(lacks).unwrap_or(u64::MAX))
    }

    /// Advances the time.
    pub fn run_until(&mut self, time: u64) {
        while self.events.peek().is_some_and(|Reverse((at, _, _))| *at <= time) {
            self.step_event();
        }
        self.now = self.now.max(time);
    }

    /// Advances the time until all running nodes have the same version, or until `time`. Returns
    /// true if they have.
    pub fn run_until_converged(&mut self, time: u64) -> bool {
        while !self.is_converged() {
            let next = self.events.peek().map(|Reverse((at, _, _))| *at);
            if next.is_none_or(|at| at > time) {
                self.now = self.now.max(time);
                return false;
            }
            // Nodes with a broken type may never become equal, and each event costs a check.
            if self.report.violations.len() >= ENOUGH {
                return false;
            }
            self.step_event();
        }
        true
    }

    fn step_event(&mut self) {
        let Some(Reverse((at, number, event))) = self.events.pop() else { return };
        self.now = at;
        // The digest covers each event and its time, so two runs with one digest were the same.
        self.digest = super::mix(self.digest ^ at ^ number.rotate_left(32));
        match event {
            Event::Arrival { from, to } => {
                let Some(frame) = self.frames.remove(&number) else { return };
                self.arrive(from, to, &frame);
            }
            Event::Wake { node } => {
                // An earlier wake-up may have replaced this one, which stays in the queue.
                if self.nodes[node].wake == Some(at) {
                    self.nodes[node].wake = None;
                    self.pump(node);
                }
            }
            Event::Save { node } => {
                // Frames that waited for an fsync can be sent now.
                self.save(node);
                self.pump(node);
            }
            Event::Lie { adversary } => {
                let sight = self.sight();
                let (next, letters) = self.adversaries.act(adversary, &sight);
                self.post(letters);
                self.push(next, Event::Lie { adversary });
            }
            Event::Tend => {
                self.tend();
                self.push(at + TEND, Event::Tend);
            }
            Event::Sample => {
                self.sample();
                self.push(at + self.options.sample, Event::Sample);
            }
        }
    }

    fn sample(&mut self) {
        let (versions, lacking) = self.divergence();
        self.report.samples.push(Sample { at: self.now, versions, lacking, bytes: self.report.bytes });
    }

    fn push(&mut self, at: u64, event: Event) -> u64 {
        self.count += 1;
        // The count orders events of the same time, so that a run is reproducible.
        self.events.push(Reverse((at, self.count, event)));
        self.count
    }

    /// Writes at a node as a client. Returns true if the node is running.
    pub fn write(&mut self, node: usize, choice: u64) -> bool {
        let World { workload, .. } = self;
        let mut random = Random::new(choice);
        // The closure needs the workload while `self` is borrowed for the write.
        let mut workload = std::mem::take(workload);
        let done = self.write_with(node, |edit| workload.write(&mut random, edit));
        self.workload = workload;
        done
    }

    /// Writes at a node with a closure. Returns true if the node is running.
    pub fn write_with<R>(&mut self, at: usize, write: impl FnOnce(&mut Handle<'_, W::Data>) -> R) -> bool {
        if at >= self.nodes.len() || !self.may_write(at) {
            self.report.unavailable += 1;
            return false;
        }
        self.edit(at, write)
    }

    fn edit<R>(&mut self, at: usize, write: impl FnOnce(&mut Handle<'_, W::Data>) -> R) -> bool {
        let wall = self.options.epoch.saturating_add(self.now);
        let Some(node) = self.nodes.get_mut(at) else { return false };
        let Some(replica) = &mut node.replica else { return false };
        let context = replica.version().clone();
        let delta = replica.edit_at(wall.saturating_add_signed(node.skew), write).delta;
        // A node has everything that it knew when it wrote, so its own writes need no check of
        // their order.
        node.checked = replica.version().clone();
        node.acknowledged.union(delta.events());
        self.report.writes += 1;
        if let Err(violation) = self.journal.write(delta, context) {
            self.violation(violation);
        }
        // A write is stored before it is sent. Otherwise a crash could lose a write that other
        // nodes have, and its dot would be used again.
        self.save(at);
        self.pump(at);
        true
    }

    /// Performs a step of a schedule.
    pub fn step(&mut self, step: Step) {
        self.digest = super::mix(self.digest ^ self.now);
        let len = self.nodes.len();
        let is_there = |node: usize| node < len;
        match step {
            Step::Write { node, choice } => {
                self.write(node, choice);
            }
            Step::Read { session, node } => self.read(session, node),
            Step::SessionWrite { session, node, choice } => {
                self.read(session, node);
                let session = session % self.sessions.len();
                // A client that waits for the node to catch up does not write meanwhile.
                if self.replica(node).is_some_and(|replica| replica.has(&self.sessions[session]))
                    && self.write(node, choice)
                    && let Some(version) = self.replica(node).map(|replica| replica.version().clone())
                {
                    self.sessions[session] = version;
                }
            }
            Step::Cut { from, to } => self.wires.cut(from, to),
            Step::Heal { from, to } => self.wires.heal(from, to),
            Step::Crash { node } if is_there(node) => self.stop(node),
            Step::Start { node } if is_there(node) => self.start(node),
            // If no other member can admit the node again, it would found a group of its own.
            Step::LoseDisk { node } | Step::Restore { node } if is_there(node) && self.is_last(node) => {}
            Step::LoseDisk { node } if is_there(node) => self.replace(node, None),
            Step::Backup { node } if is_there(node) => {
                self.save(node);
                self.nodes[node].backup = self.nodes[node].disk.as_ref().map(Saved::copy);
            }
            Step::Restore { node } if is_there(node) => {
                let backup = self.nodes[node].backup.as_ref().map(Saved::copy);
                self.replace(node, backup);
            }
            Step::Skew { node, millis } if is_there(node) => self.nodes[node].skew = millis,
            Step::Slow { node, millis } if is_there(node) => self.nodes[node].slow = millis,
            Step::Join => self.join(),
            Step::Retire { node } if is_there(node) => {
                let others = self.nodes.iter().filter(|node| !node.has_left && !node.is_leaving).count();
                if self.nodes[node].replica.is_some() && others > 1 && !self.is_last(node) {
                    // Members wait for the acknowledgements of each member, so the group must
                    // remove a node that leaves.
                    if let Some(id) = self.nodes[node].id.filter(|_| W::IS_GROUP && self.is_member(node)) {
                        self.retire(node, id);
                    }
                    self.nodes[node].is_leaving = true;
                    self.try_leave(node);
                }
            }
            Step::Expel { node } if is_there(node) => self.expel(node),
            // `shrink` removes nodes while steps for them are still in the schedule.
            _ => {}
        }
    }

    /// Ends all faults: heals the network and starts all nodes.
    pub fn heal(&mut self) {
        self.is_healed = true;
        self.wires.heal_all();
        for node in 0..self.nodes.len() {
            self.nodes[node].slow = 0;
            // This has no effect on nodes that are running or have left.
            self.start(node);
        }
    }

    /// Ends all faults, and advances the time until all nodes are equal, or until
    /// [`Options::stall_timeout`] is over. Returns true if they are equal.
    pub fn settle(&mut self) -> bool {
        self.heal();
        self.report.healed = self.now;
        self.run_until_converged(self.now.saturating_add(self.options.stall_timeout))
    }

    /// Checks all nodes, and returns the report.
    pub fn finish(mut self) -> Report {
        if !self.is_converged() {
            let mut all = Version::new();
            self.nodes.iter().filter_map(|node| node.replica.as_ref()).for_each(|replica| {
                all.union(replica.version());
            });
            let lacks = (0..self.nodes.len())
                .filter_map(|node| Some((node, all.difference(self.replica(node)?.version()))))
                .filter(|(_, lacks)| !lacks.is_empty())
                .collect();
            self.violation(Violation::NotConverged { lacks });
        }
        (0..self.nodes.len()).for_each(|node| self.check_state(node));
        // A write on the disk of a stopped node is not lost.
        let mut known = Version::new();
        self.nodes.iter().for_each(|node| {
            known.union(&kept(node));
        });
        let events = self.journal.lost(&known);
        if !events.is_empty() {
            self.violation(Violation::Lost { events });
        }
        self.report.converged = self.is_converged();
        self.report.replicas = self.nodes.iter().filter(|node| node.replica.is_some()).count();
        self.report.events = u64::try_from(self.journal.events().dot_count()).unwrap_or(u64::MAX);
        self.report.ended = self.now;
        self.report.digest = self.digest;
        self.report
    }
}

impl<W: Workload> fmt::Debug for World<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("World").field("now", &self.now).field("report", &self.report).finish_non_exhaustive()
    }
}
