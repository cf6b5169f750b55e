//! Replicas with slices in random schedules. The oracle applies the deltas of a version to an empty
//! state, as a plain join would have it.

mod scenarios;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::ops::ControlFlow;

use crate::kernel::{Boxed, DotMap, Handle};
use crate::persist::folder::Keep;
use crate::replica::LogBounds;
use crate::sim::SimulatedDisk;
use crate::sync::hash::mix;
use crate::sync::{Config, Link, PeerName, PendingJoin, Snapshot, Transport};
use crate::{
    Causal, Counter, Crdt, Delta, EditError, Folder, LwwRegister, Map, OrSet, Replica, RwSet, Text, Version,
    record,
};

record! {
    /// The fields are not declared in the order of their names.
    #[derive(Debug, Codec)]
    struct Value {
        text: LwwRegister<String>,
        visits: Counter,
        members: Boxed<OrSet<u8>>,
        scores: Map<u8, Counter>,
        banned: RwSet<u8>,
    }
}

type Keys = DotMap<u16, Value>;

type Frames = VecDeque<Vec<u8>>;

const NODES: usize = 3;

struct Node {
    replica: Replica<Keys>,
    disk: SimulatedDisk,
    folder: Folder,
    /// A snapshot that is being read, its slices so far, and the state at its start.
    snapshot: Option<(Snapshot, Vec<Vec<u8>>, Causal<Keys>)>,
    /// The snapshot of another replica that is being joined, and its remaining slices.
    join: Option<(PendingJoin, Frames)>,
}

struct World {
    seed: u64,
    now: u64,
    keys: u16,
    slice_bytes: usize,
    log: usize,
    nodes: Vec<Node>,
    /// The link of one node to another, and the frames that it has sent.
    links: BTreeMap<(usize, usize), (Link<Keys>, Frames)>,
    /// All deltas in the order of their writes, and the events of the combined ones.
    deltas: Vec<Delta<Keys>>,
    batches: Vec<Version>,
    /// The number of reads during a merge, of snapshots in slices, of joined ones, and of the bytes of frames.
    merging_reads: usize,
    saves: usize,
    joins: usize,
    bytes: usize,
}

fn connect(to: usize, session: u32) -> Link<Keys> {
    let config =
        Config { transport: Transport::Ordered, max_frame: 500, max_work_rate: 1 << 40, ..Config::default() };
    Link::new(session, config).authenticated_as(PeerName::from_u128(to as u128))
}

fn reading(keys: &Keys, key: u16) -> String {
    let Some(Value { text, visits, members, scores, banned }) = keys.get(&key) else {
        return "(None, 0, [], [], [])".into();
    };
    let members: Vec<_> = members.get().into_iter().flat_map(OrSet::iter).collect();
    let scores: Vec<_> = scores.iter().map(|(name, score)| (name, score.get())).collect();
    alloc::format!("{:?}", (text.get(), visits.get(), members, scores, banned.iter().collect::<Vec<_>>()))
}

impl World {
    fn new(seed: u64) -> Self {
        let (nodes, links, deltas, batches) = Default::default();
        let mut world = World {
            seed,
            now: 0,
            keys: 0,
            slice_bytes: 0,
            log: 0,
            nodes,
            links,
            deltas,
            batches,
            merging_reads: 0,
            saves: 0,
            joins: 0,
            bytes: 0,
        };
        world.keys = [3, 12, 40][world.draw(3)];
        world.slice_bytes = [1, 200, 1_000][world.draw(3)];
        world.log = [0, 4, 30][world.draw(3)];
        world.nodes = (0..NODES).map(|_| world.open(SimulatedDisk::default())).collect();
        world
    }

    fn draw(&mut self, below: usize) -> usize {
        self.seed = mix(self.seed);
        usize::try_from(self.seed % below as u64).unwrap()
    }

    fn byte(&mut self, below: usize) -> u8 {
        self.draw(below).try_into().unwrap()
    }

    fn open(&mut self, disk: SimulatedDisk) -> Node {
        let mut folder = Folder::open_simulated(&disk).unwrap();
        folder.set_min_log_bytes(1_000);
        let (seed, count) = (self.draw(usize::MAX) as u64, core::sync::atomic::AtomicU32::new(0));
        let ids = move || {
            let n = count.fetch_add(1, core::sync::atomic::Ordering::Relaxed);
            crate::ReplicaId::from_u128(mix(seed.wrapping_add(n.into())).into())
        };
        let mut replica: Replica<Keys> = folder.recover_with_ids("keys", ids).unwrap();
        replica.use_slices(self.slice_bytes);
        replica.keep_log(LogBounds { entries: self.log, ..LogBounds::default() });
        Node { replica, disk, folder, snapshot: None, join: None }
    }

    fn oracle(&self, of: &Causal<Keys>) -> Causal<Keys> {
        let mut state = Causal::<Keys>::default();
        self.deltas.iter().for_each(|delta| _ = state.apply(delta.only(of.version())));
        state.settle(of.horizon());
        state
    }

    /// Writes to a few keys, in transactions that are combined. Some are coalesced with earlier and later ones.
    fn write(&mut self, at: usize) {
        let (start, mut events) = (self.nodes[at].replica.log_position(), Version::new());
        for _ in 0..=self.draw(3) {
            let (key, kind, n) = (u16::from(self.byte(self.keys.into())), self.draw(12), self.byte(6));
            let replica = &mut self.nodes[at].replica;
            while !replica.merge_key(&key) {}
            // No link may deliver such a reset before its increments.
            replica.sweep_resets_beyond(if n % 2 == 0 { 0 } else { usize::MAX });
            let write = |keys: &mut Handle<'_, Keys>| {
                let mut value = keys.entry(key);
                match kind {
                    0 | 1 => value.text.set(n.to_string().repeat(n.into())),
                    2 | 3 => value.visits.add(n.into()),
                    4 => value.visits.reset(),
                    5 => value.members.edit(|members| members.extend(n..n * 3)),
                    6 => _ = value.members.edit(|members| members.remove(&n)),
                    7 => value.scores.entry(n % 2).add(1),
                    8 => _ = value.scores.remove(&(n % 2)),
                    9 => _ = value.banned.insert(n % 2),
                    10 => _ = value.banned.remove(n % 2),
                    _ => _ = keys.remove(&key),
                }
                Ok::<(), ()>(())
            };
            let delta = if n < 4 {
                let before = replica.version().clone();
                replica.try_edit_coalesced(self.now, write).unwrap();
                replica.since(&before).unwrap()
            } else {
                replica.try_edit_at(self.now, write).unwrap().delta
            };
            events.union(delta.events());
            self.deltas.push(delta);
        }
        if start % 2 == 0 {
            self.nodes[at].replica.combine_since(start);
        } else {
            self.nodes[at].replica.compact_since(start);
        }
        self.batches.push(events);
    }

    fn read(&mut self, at: usize) {
        let key = u16::from(self.byte(self.keys.into()));
        let replica = &mut self.nodes[at].replica;
        self.merging_reads += usize::from(!replica.is_merged(&key));
        while !replica.merge_key(&key) {}
        let state = self.nodes[at].replica.state();
        assert_eq!(reading(state, key), reading(&self.oracle(state), key), "key {key}");
        let is_whole = |batch: &Version| state.version().covers(batch) || !state.version().intersects(batch);
        assert!(self.batches.iter().all(is_whole), "a part of a batch");
    }

    fn store(&mut self, at: usize) -> bool {
        let Node { replica, folder, .. } = &mut self.nodes[at];
        self.saves += usize::from(folder.is_saving());
        // At times a repair is left to `store`, also one that has begun.
        let is_ready =
            self.now.is_multiple_of(100) || folder.repair("keys", replica).is_ok_and(|is_done| is_done);
        is_ready && folder.store("keys", replica).is_ok()
    }

    fn cut(&mut self, a: usize, b: usize) {
        [(a, b), (b, a)].iter().for_each(|pair| drop(self.links.remove(pair)));
    }

    /// Sends the frames that are due, and delivers at most `frames`.
    fn talk(&mut self, from: usize, to: usize, frames: usize) {
        for (a, b) in [(from, to), (to, from)] {
            let session = u32::try_from(self.draw(1 << 30)).unwrap();
            self.links.entry((a, b)).or_insert_with(|| (connect(b, session), VecDeque::new()));
        }
        let (link, sent) = self.links.get_mut(&(from, to)).unwrap();
        sent.extend(core::iter::from_fn(|| link.poll_frame(&mut self.nodes[from].replica, self.now)));
        let (mut sent, replica) = (core::mem::take(sent), &mut self.nodes[to].replica);
        let link = &mut self.links.get_mut(&(to, from)).unwrap().0;
        link.resume(replica, self.now).unwrap();
        for _ in 0..frames {
            // Some schedules hold back frames while a delta waits, and others let them complete the merge.
            let waits = link.is_deferring() && self.log != 4;
            let Some(frame) = (!waits).then(|| sent.pop_front()).flatten() else { break };
            self.bytes += frame.len();
            link.handle_frame(replica, self.now, &frame).unwrap();
        }
        self.links.get_mut(&(from, to)).unwrap().1 = sent;
    }

    fn settle(&mut self, at: usize) {
        let is_stored = (0..NODES).all(|at| self.store(at));
        let versions: Vec<_> = self.nodes.iter().map(|node| node.replica.version().clone()).collect();
        if is_stored && versions.iter().all(|version| versions[at].covers(version)) {
            let stable = versions.iter().fold(versions[at].clone(), |all, version| all.intersection(version));
            self.nodes[at].replica.settle(&stable);
        }
    }

    fn crash(&mut self, at: usize) {
        let keeps = self.draw(200);
        let disk = self.nodes[at].disk.crash(|_| keeps * keeps);
        self.nodes[at] = self.open(disk);
        (0..NODES).for_each(|other| self.cut(at, other));
        let mut known = Version::new();
        self.nodes.iter().for_each(|node| _ = known.union(node.replica.version()));
        self.deltas.retain(|delta| known.covers(delta.events()));
        self.batches.retain(|batch| known.intersects(batch));
        let state = self.nodes[at].replica.state();
        assert_eq!(*state, self.oracle(state), "after a crash");
    }

    /// Reads the next slice of a snapshot, which must end as the state that it began with.
    fn back_up(&mut self, at: usize) {
        let is_stored = self.store(at);
        let Node { replica, snapshot, .. } = &mut self.nodes[at];
        let Some((running, slices, state)) = snapshot else {
            if !is_stored {
                return;
            }
            *snapshot = replica.snapshot().map(|new| (new, Vec::new(), replica.state().clone()));
            return;
        };
        match replica.next_slice(running) {
            Some(slice) => return slices.push(slice),
            None if running.is_done() => {
                assert_eq!(Causal::from_slices(&*slices).unwrap(), *state);
                assert!(Causal::<Keys>::from_slices(&slices[..slices.len() - 1]).is_err());
                let (slices, next) = (core::mem::take(slices), &mut self.nodes[(at + 1) % NODES]);
                next.join = next.join.take().or_else(|| Some((next.replica.begin_join()?, slices.into())));
            }
            None => {}
        }
        self.nodes[at].snapshot = None;
    }

    fn join_slice(&mut self, at: usize) {
        let Node { replica, join, .. } = &mut self.nodes[at];
        if let Some((pending, slices)) = join
            && let Some(slice) = slices.pop_front()
        {
            replica.join_slice(pending, &slice).unwrap();
        }
        let ended = join.take_if(|(pending, _)| pending.is_over());
        self.joins += usize::from(
            ended.is_some_and(|(pending, _)| pending.version().is_some_and(|all| replica.has(all))),
        );
    }

    fn step(&mut self, is_apart: bool) {
        let at = self.draw(NODES);
        let other = (at + 1 + self.draw(NODES - 1)) % NODES;
        self.now += 2;
        match self.draw(1_000) {
            0..80 => self.write(at),
            80..100 => self.read(at),
            100..250 => drop(self.store(at)),
            250..550 if !(is_apart && at * other == 0) => {
                let frames = 1 + self.draw(30);
                self.talk(at, other, frames);
                // Merges are short, so the other reads rarely meet one.
                if self.nodes[other].replica.is_merging() {
                    self.read(other);
                }
            }
            550..920 => (0..=self.draw(8)).for_each(|_| {
                self.join_slice(at);
                self.nodes[at].replica.work(self.now);
            }),
            920..950 => self.settle(at),
            950..990 if self.nodes[at].snapshot.is_some() || self.draw(8) == 0 => {
                (0..4).for_each(|_| self.back_up(at))
            }
            990..996 => self.cut(at, other),
            996 | 997 => self.crash(at),
            998 => {
                let operations = self.byte(6).into();
                self.nodes[at].disk.fail_in(operations);
            }
            _ => {}
        }
    }

    /// Runs without faults until all replicas are equal and idle.
    fn converge(&mut self) {
        self.nodes.iter_mut().for_each(|node| (node.snapshot, node.join) = (None, None));
        for _ in 0..5_000 {
            self.now += 20;
            for at in 0..NODES {
                (0..50).for_each(|_| self.nodes[at].replica.work(self.now));
                self.store(at);
                (0..NODES).filter(|other| *other != at).for_each(|other| self.talk(at, other, usize::MAX));
            }
            let is_done = |node: &Node| {
                !node.replica.has_work() && node.replica.version() == self.nodes[0].replica.version()
            };
            if self.nodes.iter().all(is_done) {
                return self
                    .nodes
                    .iter()
                    .for_each(|node| assert_eq!(*node.replica.state(), self.oracle(node.replica.state())));
            }
        }
        panic!("the replicas do not converge");
    }

    /// Returns replicas without logs, of which the first has some keys with a text.
    fn with_keys(keys: u16) -> Self {
        let mut world = World::new(0);
        (world.slice_bytes, world.log) = (4_000, 0);
        world.nodes = (0..NODES).map(|_| world.open(SimulatedDisk::default())).collect();
        world.fill(0..keys, "a");
        world
    }

    fn fill(&mut self, keys: impl Iterator<Item = u16>, text: &str) {
        let commit = self.nodes[0]
            .replica
            .edit_at(1, |all| keys.for_each(|key| all.entry(key).text.set(text.repeat(100))));
        self.deltas.push(commit.delta);
        assert!(self.store(0));
    }

    /// Lets the first two replicas talk and work once.
    fn turn(&mut self) {
        for at in 0..2 {
            // The receiver needs two steps for a slice.
            (0..=2 * at).for_each(|_| self.nodes[at].replica.work(self.now));
            self.store(at);
            self.talk(at, 1 - at, usize::MAX);
        }
    }
}

/// `REJOIN_CASES` sets the number of schedules.
#[test]
fn transfers_snapshots_and_settlings_in_slices_equal_the_plain_ones() {
    let cases = std::env::var("REJOIN_CASES").map_or(4, |cases| cases.parse().unwrap());
    let (mut merging_reads, mut saves, mut joins) = (0, 0, 0);
    for seed in 0..cases {
        std::println!("seed {seed}");
        let mut world = World::new(seed);
        for phase in 0..6 {
            (0..500).for_each(|_| world.step(phase % 3 == 0));
            if world.draw(3) == 0 {
                world.converge();
            }
        }
        world.converge();
        (0..NODES).for_each(|at| world.crash(at));
        (merging_reads, saves) = (merging_reads + world.merging_reads, saves + world.saves);
        joins += world.joins;
    }
    assert!(
        merging_reads > 0 && saves > 0 && joins > 0,
        "{merging_reads} reads during merges, {saves} steps of snapshots, {joins} joined ones"
    );
}
