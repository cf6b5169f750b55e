//! Real nodes on a simulated network, with simulated clocks and disks, reproducibly from a seed.
//!
//! Each step is one iteration of each node's event loop. Connections are delayed, stalled and cut, clocks
//! jump, disks fail, and nodes crash between the execution of a request and its fsync.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rejoin::persist::folder::Folder;
use rejoin::sim::SimulatedDisk;
use rejoin::{Codec, ReplicaId};
use tokio::sync::oneshot;

use super::request::{Operation, Progress, Request};
use super::waits::Wake;
use super::{Db, Node};
use crate::cluster::membership::Handshake;
use crate::cluster::quorum::Consistency;
use crate::cluster::replication::tests::Queues;
use crate::cluster::{Settings, TICK};
use crate::config::{Durability, Sharding};
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::members::NodeId;
use crate::storage::disk::Disk;
use crate::storage::identity::Identity;

/// The length of a step, in milliseconds.
const STEP: u64 = 25;
/// The time within which the nodes must be equal. It is below the timeout of a stalled transfer.
const MAX_HEALING: u64 = 4_500;
const HOUR: u64 = 3_600_000;

/// The promises that a run has broken.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// An acknowledged write is missing after a restart, or at the end.
    LostWrite,
    /// A read has missed a write that a quorum had confirmed before the read began.
    StaleRead,
    /// The counter does not match the writes that exist.
    WrongCount,
    Diverged,
}

/// A write adds its number to a set, and 1 to a counter in the same shard. A read looks for a write.
struct Client {
    number: u64,
    is_write: bool,
    level: Consistency,
    is_done: bool,
}

fn keys_of(number: u64) -> [Vec<u8>; 2] {
    ["set", "count"].map(|name| format!("{{{}}}{name}", number % 4).into_bytes())
}

fn has(keys: &Keyspace, number: u64) -> bool {
    keys.set(&keys_of(number)[0]).unwrap().is_some_and(|set| set.contains(&number.to_be_bytes()[..]))
}

impl Operation for Client {
    fn would_reset(&self, _: &Db) -> bool {
        false
    }

    fn keys(&self) -> Option<Vec<Blob>> {
        Some(keys_of(self.number).map(Blob::from).into())
    }

    fn is_write(&self) -> bool {
        self.is_write
    }

    fn run(&mut self, db: &mut Db, _: &[usize]) -> bool {
        let [set, count] = keys_of(self.number);
        let counted = db.keys.text(&count).unwrap().and_then(|text| integer(&text)?.try_into().ok());
        assert_eq!(db.keys.set(&set).unwrap().map(|set| set.len()), counted, "a part of a request");
        if !self.is_write {
            self.is_done = has(&db.keys, self.number);
        } else if db.admit_write(true).is_ok() {
            db.keys.add_members(&set, &[&self.number.to_be_bytes()]).unwrap();
            db.keys.increment(&count, 1).unwrap();
            self.is_done = true;
        }
        self.is_write && self.is_done
    }
}

#[derive(Default)]
struct Machine {
    db: Option<Db>,
    disk: SimulatedDisk,
    identity: Identity,
    /// The true time of the start, and the error of the system clock.
    started: u64,
    skew: u64,
    sent: Queues,
    waiting: Vec<(Request, Client, oneshot::Receiver<Wake>)>,
    /// The writes that this machine has acknowledged.
    acknowledged: Vec<u64>,
}

/// One direction of a connection: its number at the receiver, and its frames with their times of arrival.
struct Pipe(u64, VecDeque<(u64, Vec<u8>)>);

struct World {
    machines: Vec<Machine>,
    /// The pipes, by their senders and receivers.
    pipes: BTreeMap<[usize; 2], Pipe>,
    /// The machines on one side of a partition, as bits.
    side: u8,
    now: u64,
    sharding: Sharding,
    durability: Durability,
    read_level: Consistency,
    /// The writes that a quorum has confirmed.
    confirmed: Vec<u64>,
    violations: BTreeSet<Violation>,
    /// A digest of all frames and answers, with their times.
    trace: u128,
}

fn name(at: usize) -> String {
    format!("http://node{at}:5000")
}

impl World {
    fn record(&mut self, at: usize, bytes: Vec<u8>) {
        self.trace = (self.trace, self.now, at as u64, bytes).digest();
    }

    fn start(&mut self, at: usize) {
        let (seeds, machine) =
            ((0..self.machines.len()).filter(|other| *other != at), &mut self.machines[at]);
        let (folder, sharding) = (Folder::open_simulated(&machine.disk).unwrap(), self.sharding);
        let ids = || ReplicaId::from_u128(fastrand::u128(..));
        let (disk, mut keys) = Disk::over(folder, sharding, self.durability, false, ids).unwrap();
        if !machine.acknowledged.iter().all(|number| has(&keys, *number)) {
            self.violations.insert(Violation::LostWrite);
        }
        keys.expect_nodes();
        keys.set_now(self.now + machine.skew);
        let (identity, seeds) = (machine.identity.clone(), seeds.map(name).collect());
        let settings = Settings { name: name(at), identity, seeds, ..Settings::default() };
        (machine.db, machine.started) =
            (Some(Db::new(disk, keys, None, settings, Node::default())), self.now);
    }

    /// Stops a machine. Its disk keeps any part of what was not synced.
    fn crash(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        machine.disk = machine.disk.crash(|unsynced| fastrand::usize(..=unsynced));
        machine.identity = machine.db.take().unwrap().cluster.identity().clone();
        (machine.sent, machine.waiting) = Default::default();
        (0..self.machines.len()).for_each(|other| self.disconnect([at, other]));
    }

    fn disconnect(&mut self, [one, other]: [usize; 2]) {
        for [from, to] in [[one, other], [other, one]] {
            if let (Some(Pipe(connection, _)), Some(db)) =
                (self.pipes.remove(&[from, to]), &mut self.machines[to].db)
            {
                db.cluster.disconnect(connection);
            }
        }
    }

    /// Connects a machine, or passes on the frames that it has sent.
    fn transmit(&mut self, [from, to]: [usize; 2]) {
        if from == to || (self.side >> from ^ self.side >> to) & 1 == 1 || self.machines[to].db.is_none() {
            return;
        }
        let Some(&Pipe(connection, _)) = self.pipes.get(&[to, from]) else {
            for [here, there] in [[from, to], [to, from]] {
                let (id, db) = (self.machines[there].identity.id, self.machines[here].db.as_mut().unwrap());
                let peer = Handshake {
                    id,
                    terms: Default::default(),
                    fork: None,
                    name: name(there),
                    is_incoming: here == to,
                };
                let connection = db.cluster.connect(&mut db.keys, peer).unwrap().unwrap();
                self.pipes.insert([there, here], Pipe(connection, VecDeque::new()));
            }
            return;
        };
        if !self.machines[from].db.as_ref().unwrap().cluster.is_connected(connection) {
            return self.disconnect([from, to]);
        }
        for frame in self.machines[from].sent.0.remove(&connection).unwrap_or_default() {
            self.record(from, frame.clone());
            self.pipes
                .get_mut(&[from, to])
                .unwrap()
                .1
                .push_back((self.now + fastrand::u64(..3 * STEP), frame));
        }
    }

    /// Runs an iteration of the event loop, which a crash may end before its commit.
    fn iterate(&mut self, at: usize, client: Option<Client>, crashes: bool) {
        let machine = &mut self.machines[at];
        let Some(db) = &mut machine.db else { return };
        let (uptime, system_clock) = (self.now - machine.started, self.now + machine.skew);
        db.set_time(uptime, system_clock);
        for (_, Pipe(connection, frames)) in self.pipes.iter_mut().filter(|([_, to], _)| *to == at) {
            while let Some((arrival, frame)) = frames.front()
                && *arrival <= self.now
            {
                db.handle_frame(*connection, frame);
                frames.pop_front();
            }
        }
        let mut due = Vec::from_iter(client.map(|client| {
            let shard = db.keys.of(&keys_of(client.number)[0]);
            (Request::new([shard][..].into(), client.level, 1_000), client, Wake::Retry)
        }));
        for (request, client, mut woken) in std::mem::take(&mut machine.waiting) {
            match woken.try_recv() {
                Ok(wake) => due.push((request, client, wake)),
                Err(_) => machine.waiting.push((request, client, woken)),
            }
        }
        let mut advanced = Vec::new();
        for (mut request, mut client, wake) in due {
            let ticket = db.task_ticket();
            if let Ok(progress) = db.advance(ticket, &mut request, wake, &mut client) {
                advanced.push((
                    request,
                    client,
                    (progress == Progress::Waiting).then(|| db.subscribe(ticket)),
                ));
            }
        }
        if uptime.is_multiple_of(TICK.as_millis() as u64) {
            db.tick(system_clock, [uptime; 2]);
            db.cluster.settle(&mut db.keys);
        }
        db.resume();
        if crashes {
            return self.crash(at);
        }
        db.commit();
        db.replicate(&mut machine.sent);
        if db.keys.disk_error().is_none() {
            for (request, client, woken) in advanced {
                match woken {
                    Some(woken) => self.machines[at].waiting.push((request, client, woken)),
                    None => self.answer(at, &client),
                }
            }
        }
        (0..self.machines.len()).for_each(|to| self.transmit([at, to]));
    }

    fn answer(&mut self, at: usize, client: &Client) {
        self.record(at, (client.number, client.is_write, client.is_done).encode());
        if client.is_write && client.is_done {
            self.machines[at].acknowledged.push(client.number);
            self.confirmed.extend((client.level != Consistency::One).then_some(client.number));
        } else if !client.is_write && !client.is_done {
            self.violations.insert(Violation::StaleRead);
        }
    }

    fn random_client(&self) -> Client {
        if let Some(&number) = self.confirmed.last().filter(|_| fastrand::bool()) {
            return Client { number, is_write: false, level: self.read_level, is_done: false };
        }
        let level = [Consistency::One, Consistency::Quorum, Consistency::All][fastrand::usize(..3)];
        Client { number: fastrand::u64(..), is_write: true, level, is_done: false }
    }

    fn step_with_faults(&mut self) {
        self.now += STEP;
        let [one, other] = [(); 2].map(|()| fastrand::usize(..self.machines.len()));
        match fastrand::u8(..100) {
            0 => self.side = fastrand::u8(..),
            1 | 2 => self.side = 0,
            3 => self.disconnect([one, other]),
            4 => self.machines[one].skew = HOUR - self.machines[one].skew,
            5 if self.machines[one].db.is_some() => self.machines[one].disk.fail_in(fastrand::u32(..4)),
            6..30 if self.machines[one].db.is_none() => self.start(one),
            _ => {}
        }
        for at in 0..self.machines.len() {
            let client = fastrand::bool().then(|| self.random_client());
            self.iterate(at, client, fastrand::u8(..100) == 0);
        }
    }

    /// Restarts all machines, so that only their disks count, and lets them converge.
    fn heal(&mut self) {
        self.side = 0;
        for at in 0..self.machines.len() {
            if self.machines[at].db.is_some() {
                self.crash(at);
            }
            self.start(at);
        }
        for step in 0..MAX_HEALING / STEP {
            self.now += STEP;
            (0..self.machines.len()).for_each(|at| self.iterate(at, None, false));
            let all: Vec<_> =
                self.machines.iter().filter_map(|machine| Some(&machine.db.as_ref()?.keys)).collect();
            let is_done = |keys: &&Keyspace| {
                let mut shards = keys.shards().iter().zip(all[0].shards());
                !keys.has_work() && shards.all(|(shard, first)| shard.version() == first.version())
            };
            if step >= 3_000 / STEP && all.iter().all(is_done) {
                break;
            }
        }
    }

    fn check(&mut self) {
        let all: Vec<&Keyspace> =
            self.machines.iter().map(|machine| &machine.db.as_ref().unwrap().keys).collect();
        for keys in &all {
            keys.assert_invariants();
            if !self
                .machines
                .iter()
                .flat_map(|machine| &machine.acknowledged)
                .all(|number| has(keys, *number))
            {
                self.violations.insert(Violation::LostWrite);
            }
            for [set, count] in (0..4).map(keys_of) {
                let members = |keys: &Keyspace| {
                    keys.set(&set).unwrap().map(|set| set.iter().cloned().collect::<Vec<_>>())
                };
                let count = keys.text(&count).unwrap().and_then(|text| integer(&text)?.try_into().ok());
                if members(keys) != members(all[0]) {
                    self.violations.insert(Violation::Diverged);
                } else if count != members(keys).map(|members| members.len()) {
                    self.violations.insert(Violation::WrongCount);
                }
            }
        }
    }
}

fn run(seed: u64, durability: Durability, read_level: Consistency) -> World {
    // The nodes draw from the generator of this thread, too.
    fastrand::seed(seed);
    let mut machines: Vec<Machine> =
        (0..[3, 3, 2, 5][seed as usize % 4]).map(|_| Machine::default()).collect();
    for machine in &mut machines {
        (machine.identity.id, machine.identity.copy_writers) =
            (NodeId(fastrand::u64(1 << 48..)), Some(BTreeSet::new()));
    }
    let (pipes, confirmed, violations) = Default::default();
    let mut world = World {
        machines,
        pipes,
        side: 0,
        now: 1_000 * HOUR,
        sharding: Sharding::try_from(1 + seed as u32 % 3).unwrap(),
        durability,
        read_level,
        confirmed,
        violations,
        trace: 0,
    };
    (0..world.machines.len()).for_each(|at| world.start(at));
    (0..300).for_each(|_| world.step_with_faults());
    world.heal();
    world.check();
    world
}

/// `REJOIN_SEEDS` sets the number of runs.
#[test]
fn nodes_converge_and_keep_acknowledged_writes() {
    let (seeds, mut confirmed) =
        (std::env::var("REJOIN_SEEDS").map_or(8, |seeds| seeds.parse().expect("a number")), 0);
    for seed in 0..seeds {
        let world = run(seed, Durability::Always, Consistency::Quorum);
        assert!(world.violations.is_empty(), "seed {seed}: {:?}", world.violations);
        confirmed += world.confirmed.len() as u64;
    }
    assert!(confirmed > 10 * seeds, "the faults leave too little to check: {confirmed} confirmed writes");
}

#[test]
fn a_seed_repeats_its_trace() {
    let trace = |seed| run(seed, Durability::Always, Consistency::Quorum).trace;
    let first = trace(0);
    assert!(first == trace(0) && first != trace(1));
}

#[test]
fn weaker_settings_break_the_promises() {
    let breaks = |durability, level, violation| {
        (0..8).any(|seed| run(seed, durability, level).violations.contains(&violation))
    };
    assert!(breaks(Durability::Relaxed, Consistency::Quorum, Violation::LostWrite));
    assert!(breaks(Durability::Always, Consistency::One, Violation::StaleRead));
}
