//! Nodes with old and new code in one network, where nodes crash and are upgraded.
//!
//! `REJOIN_SEEDS=1000 cargo test --release --all-features --test worlds evolution` for more worlds.

mod nodes;

use std::cell::Cell;
use std::collections::BTreeMap;

use rejoin::replica::LogBounds;
use rejoin::sim::Random;
use rejoin::sync::{Config, Group};
use rejoin::{Causal, Codec, Crdt, Delta, Version};

use self::nodes::{Code, Disk, Node, Written, after, before, start};
use super::seeds::seeds;

/// The settings of a world.
struct Options {
    config: Config,
    log: LogBounds,
}

/// The frames in flight, by the time and the number of their arrival.
type Frames = BTreeMap<(u64, u64), (usize, usize, Vec<u8>)>;

/// A network of nodes, each of which runs `Old` or `New`.
struct World<Old, New> {
    seed: u64,
    options: Options,
    random: Random,
    now: u64,
    nodes: Vec<Option<Box<dyn Node>>>,
    disks: Vec<Disk>,
    is_new: Vec<bool>,
    frames: Frames,
    sent: u64,
    bytes: u64,
    wakes: u64,
    /// True while frames are lost.
    is_bad: bool,
    journal: Vec<Written>,
    code: std::marker::PhantomData<(Old, New)>,
}

impl<Old: Code, New: Code> World<Old, New> {
    fn new(seed: u64, options: Options) -> Self {
        let mut random = Random::new(seed);
        let len = random.between(2, 5) as usize;
        let mut world = World {
            seed,
            options,
            now: 0,
            nodes: (0..len).map(|_| None).collect(),
            disks: (0..len).map(|_| Disk::default()).collect(),
            // There is one node with old code and one with new code. The others are random.
            is_new: (0..len).map(|at| at == 0 || at > 1 && random.per_mille(500)).collect(),
            random,
            frames: Frames::new(),
            sent: 0,
            bytes: 0,
            wakes: 0,
            is_bad: true,
            journal: Vec::new(),
            code: std::marker::PhantomData,
        };
        (0..len).for_each(|node| world.start(node));
        world
    }

    fn start(&mut self, at: usize) {
        let start = if self.is_new[at] { start::<New> } else { start::<Old> };
        let peers = (0..self.nodes.len()).filter(|peer| *peer != at).collect();
        let (seed, options) = (self.random.number(), &self.options);
        self.nodes[at] = Some(start(at, seed, peers, &self.disks[at], &options.config, options.log));
        self.pump(at);
    }

    fn pump(&mut self, from: usize) {
        let Some(node) = &mut self.nodes[from] else { return };
        while let Some((to, frame)) = node.poll_frame(self.now) {
            (self.sent, self.bytes) = (self.sent + 1, self.bytes + frame.len() as u64);
            if !self.is_bad || !self.random.per_mille(150) {
                let at = self.now + self.random.between(2, 60);
                self.frames.insert((at, self.sent), (from, to, frame));
            }
        }
    }

    fn run_until(&mut self, end: u64) {
        loop {
            let arrival = self.frames.first_key_value().map(|((at, _), _)| *at);
            let wakes = self.nodes.iter().flatten().filter_map(|node| node.poll_timeout());
            let next = wakes.chain(arrival).min().unwrap_or(end).max(self.now + 1);
            if next > end {
                self.now = end;
                return;
            }
            (self.now, self.wakes) = (next, self.wakes + 1);
            while let Some(entry) = self.frames.first_entry().filter(|entry| entry.key().0 <= next) {
                let (from, to, frame) = entry.remove();
                let Some(node) = &mut self.nodes[to] else { continue };
                if node.handle_frame(self.now, from, &frame) {
                    self.check_order(to);
                }
                // Others may settle what is acknowledged, so a member stores it first.
                if New::IS_GROUP || self.random.per_mille(300) {
                    self.save(to);
                }
            }
            (0..self.nodes.len()).for_each(|node| self.pump(node));
        }
    }

    fn save(&mut self, at: usize) {
        if let Some(node) = &mut self.nodes[at] {
            self.disks[at] = node.save();
        }
    }

    fn write(&mut self, at: usize, is_newer: bool) {
        let choice = self.random.number();
        let Some(node) = &mut self.nodes[at] else { return };
        self.journal.extend(node.write(self.now, choice, is_newer));
        self.save(at);
        self.pump(at);
    }

    /// Checks that a node has everything that the writers of its events knew.
    fn check_order(&self, at: usize) {
        let version = self.version(at);
        for Written { events, context, .. } in &self.journal {
            assert!(!version.intersects(events) || version.covers(context), "node {at} has a gap");
        }
    }

    fn version(&self, at: usize) -> Version {
        self.nodes[at].as_ref().expect("the node runs").version()
    }

    fn state(&self, at: usize) -> Vec<u8> {
        self.nodes[at].as_ref().expect("the node runs").state()
    }

    /// Writes at random nodes, which crash, and some of which start again with new code.
    fn live(&mut self, steps: u64) {
        let begins = self.random.below(steps);
        for step in 0..steps {
            let at = self.random.index(self.nodes.len());
            match self.random.below(20) {
                0 => self.nodes[at] = None,
                1 if self.random.per_mille(300) => {
                    (self.nodes[at], self.is_new[at]) = (None, true);
                    self.start(at);
                }
                _ if self.nodes[at].is_none() => self.start(at),
                choice => self.write(at, step >= begins && choice < 6),
            }
            let wait = self.random.between(1, 800);
            self.run_until(self.now + wait);
        }
        self.is_bad = false;
        for at in 0..self.nodes.len() {
            if self.nodes[at].is_none() {
                self.start(at);
            }
        }
        self.run_until(self.now + 120_000);
    }

    /// Returns the nodes with new or with old code.
    fn with(&self, is_new: bool) -> Vec<usize> {
        (0..self.nodes.len()).filter(|at| self.is_new[*at] == is_new).collect()
    }

    /// Checks that all these nodes have the same state, and everything that any node has written.
    fn check_equal(&self, nodes: &[usize], has_all: bool) {
        for at in nodes {
            assert_eq!(self.version(*at), self.version(nodes[0]), "nodes {at} and {}", nodes[0]);
            assert!(self.state(*at) == self.state(nodes[0]), "nodes {at} and {}", nodes[0]);
            let version = self.version(*at);
            assert!(!has_all || self.journal.iter().all(|written| version.covers(&written.events)));
        }
    }
}

impl<Old, New> Drop for World<Old, New> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("with seed {} at {} ms", self.seed, self.now);
        }
    }
}

/// Returns the number of nodes that were outdated.
fn run<Old: Code, New: Code>(seed: u64, options: Options, check: impl Fn(&World<Old, New>)) -> usize {
    let mut world = World::<Old, New>::new(seed, options);
    world.live(60);

    // All writes have reached the new nodes, and the old ones are as far as they can be.
    let (new, old) = (world.with(true), world.with(false));
    world.check_equal(&new, true);
    world.check_equal(&old, false);
    let lacks = old.first().is_some_and(|at| world.version(*at) != world.version(new[0]));
    for at in &old {
        world.check_order(*at);
        assert_eq!(world.nodes[*at].as_ref().unwrap().is_outdated(), lacks, "node {at} reports it");
    }
    check(&world);

    // Nothing but probes: each link sends one in five seconds, and an acknowledgement.
    let (sent, bytes, wakes) = (world.sent, world.bytes, world.wakes);
    world.run_until(world.now + 60_000);
    let links = (world.nodes.len() * (world.nodes.len() - 1)) as u64;
    let [sent, bytes, wakes] = [world.sent - sent, world.bytes - bytes, world.wakes - wakes];
    assert!(sent <= 26 * links && bytes <= 24 * sent, "{sent} frames, {bytes} bytes, {links} links");
    assert!(wakes <= 5 * sent, "{wakes} wakes for {sent} frames");

    // After the upgrade nothing is missing anywhere.
    for at in &old {
        world.save(*at);
        world.is_new[*at] = true;
        world.start(*at);
        let wait = world.random.below(3_000);
        world.run_until(world.now + wait);
    }
    world.run_until(world.now + 60_000);
    world.check_equal(&world.with(true), true);
    assert!(world.nodes.iter().flatten().all(|node| !node.is_outdated()));
    check(&world);
    if lacks { old.len() } else { 0 }
}

/// Checks that the state of each node is what its events yield, with the same bytes in old code.
fn check_states(world: &World<before::Board, after::Board>) {
    for at in 0..world.nodes.len() {
        let (mut state, version) = (Causal::<after::Board>::default(), world.version(at));
        for written in world.journal.iter().filter(|written| version.covers(&written.events)) {
            state.apply(Delta::decode(&written.delta).expect("new code can read it"));
        }
        assert!(state.encode() == world.state(at), "node {at}");
    }
}

fn options(log: LogBounds) -> Options {
    Options { config: Config::default(), log }
}

#[test]
fn with_long_logs() {
    let run = |seed| run(seed, options(LogBounds::default()), check_states);
    let outdated: usize = (0..seeds()).map(run).sum();
    assert!(outdated > 0);
    println!("{outdated} outdated nodes in {} worlds", seeds());
}

/// The nodes compare their states, or send them whole.
#[test]
fn with_short_logs() {
    let short = LogBounds { entries: 3, bytes: 1_000 };
    let outdated: usize = (0..seeds()).map(|seed| run(seed, options(short), check_states)).sum();
    assert!(outdated > 0);
    println!("{outdated} outdated nodes in {} worlds", seeds());
}

/// A group settles what its old members have acknowledged, and the rest after they are updated.
#[test]
fn groups() {
    type Pair = World<Group<before::Board>, Group<after::Board>>;
    let settled = Cell::new(0);
    let check = |world: &Pair| {
        let horizons = || world.nodes.iter().flatten().map(|node| node.horizon());
        // A node whose version is empty was never a member.
        for version in
            world.with(false).into_iter().map(|at| world.version(at)).filter(|seen| !seen.is_empty())
        {
            assert!(
                horizons().all(|horizon| version.covers(&horizon)),
                "an old member has not seen a settled event"
            );
            settled.set(settled.get() + horizons().filter(|horizon| !horizon.is_empty()).count());
        }
    };
    let outdated: usize = (0..seeds()).map(|seed| run(seed, options(LogBounds::default()), check)).sum();
    assert!(outdated > 0 && settled.get() > 0);
    println!("{outdated} outdated nodes in {} worlds", seeds());
}
