//! Clients that send random requests at a slow pace, and record them.
//!
//! Each node has a client of the Redis protocol, and a session over HTTP that also visits the other
//! nodes. So a node that hangs does not hold up all clients. The [`applications`] and the clients
//! of [`documents`], [`jobs`] and [`objects`] start and stop with them.

use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use fastrand::Rng;

use crate::applications;
use crate::client::{Client, has_route};
use crate::cluster::Layout;
use crate::documents::{self, Confirmed};
use crate::history::{Action, ELEMENTS, History, Key, Kind, Request, TAGS};
use crate::promises::Ledger;
use crate::sandbox::{eventually, now};
use crate::{jobs, objects};

/// The requests per second of all these clients.
const RATE: u64 = 20;
const KINDS: [Kind; 8] = [
    Kind::Counter,
    Kind::Counter,
    Kind::Set,
    Kind::Set,
    Kind::Stream,
    Kind::Text,
    Kind::Geo,
    Kind::HyperLogLog,
];

pub(crate) struct Load {
    shared: Arc<Mutex<Shared>>,
    clients: Vec<JoinHandle<()>>,
    rng: Rng,
    layout: Layout,
}

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) history: History,
    /// For each node, the number of times that its data was replaced.
    pub(crate) disks: Vec<usize>,
    /// The keys in use, each with its next element.
    keys: Vec<(Key, u8)>,
    pub(crate) is_running: bool,
    pub(crate) ledger: Ledger,
    pub(crate) confirmed: Confirmed,
    pub(crate) jobs: jobs::Confirmed,
    pub(crate) objects: objects::Confirmed,
    /// The hash tags for which no application is waiting for answers.
    pub(crate) idle_tags: Vec<usize>,
    /// A node that has started with a wrong clock, and may not have heard of the right time yet.
    pub(crate) misdated: Option<usize>,
    /// The start of the probe that is under way.
    pub(crate) probe_start: Option<Duration>,
}

impl Load {
    pub(crate) fn new(seed: u64, layout: Layout) -> Self {
        let keys = KINDS.into_iter().enumerate().map(|(at, kind)| (Key(kind, at), 0)).collect();
        let shared = Shared {
            disks: vec![0; layout.nodes().len()],
            keys,
            idle_tags: (0..TAGS).collect(),
            ..Shared::default()
        };
        Load { shared: Arc::new(shared.into()), clients: Vec::new(), rng: Rng::with_seed(seed), layout }
    }

    pub(crate) fn shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    /// Starts the clients of some nodes.
    pub(crate) fn start(&mut self, nodes: &[usize]) {
        self.shared().is_running = true;
        for client in 0..2 * nodes.len() {
            let (shared, rng, nodes) = (self.shared.clone(), self.rng.fork(), nodes.to_vec());
            self.clients.push(thread::spawn(move || run(&shared, rng, &nodes, client)));
        }
        for &node in nodes.iter().filter(|_| self.layout.has_applications) {
            let (shared, rng) = (self.shared.clone(), self.rng.fork());
            // Each pipeline makes an evicting node open a shard, which costs more than all its requests.
            let pause = if self.layout.is_evicting(node) { 800 } else { 40 };
            self.clients.push(thread::spawn(move || applications::run(&shared, rng, node, pause)));
            let (shared, rng) = (self.shared.clone(), self.rng.fork());
            self.clients.push(thread::spawn(move || jobs::run(&shared, rng, node)));
        }
        let with_objects = self.layout.with_objects();
        for &node in nodes.iter().filter(|node| **node < with_objects) {
            let (shared, rng) = (self.shared.clone(), self.rng.fork());
            self.clients.push(thread::spawn(move || objects::run(&shared, rng, node)));
        }
        let count = self.layout.hubs();
        let mut hubs: Vec<usize> = nodes.iter().copied().filter(|node| *node < count).collect();
        for _ in 0..hubs.len() {
            hubs.rotate_left(1);
            let (shared, rng, hubs) = (self.shared.clone(), self.rng.fork(), hubs.clone());
            self.clients.push(thread::spawn(move || documents::run(&shared, rng, &hubs)));
        }
    }

    /// Stops the clients, and waits for their last requests.
    pub(crate) fn stop(&mut self) {
        self.shared().is_running = false;
        self.clients.drain(..).for_each(|client| client.join().unwrap());
    }

    /// Waits until a number of further requests are acknowledged.
    pub(crate) fn advance(&self, count: usize) {
        let done = || self.shared().history.all().filter(|request| request.is_acknowledged()).count();
        let goal = done() + count;
        eventually(|| (done() >= goal).ok_or("too few requests are acknowledged".into()));
    }
}

impl Shared {
    /// Returns true if the applications must pause. Nodes that get too little CPU time take writes
    /// faster than they replicate them, and would never answer at `quorum` again.
    pub(crate) fn is_overloaded(&self) -> bool {
        self.probe_start.is_some_and(|start| now() > start + Duration::from_secs(15))
    }

    /// Returns the next request, or `None` if the clients are to stop.
    fn next(&mut self, rng: &mut Rng) -> Option<(Key, Action)> {
        let (key, next) = &mut self.keys[rng.usize(..KINDS.len())];
        if *next == ELEMENTS {
            (key.1, *next) = (key.1 + KINDS.len(), 0);
        }
        // Resets are rare: a write that is removed can no longer be missed at the end.
        let action = match (rng.u8(..100), key.0) {
            (..2, Kind::Counter) | (..1, Kind::Set | Kind::Stream | Kind::Geo) => Action::Reset,
            (..15, Kind::Set | Kind::Geo) => Action::Remove(rng.u8(..=*next)),
            (..55, _) => Action::Read,
            _ => Action::Add(std::mem::replace(next, *next + 1)),
        };
        self.is_running.then_some((*key, action))
    }
}

fn run(shared: &Mutex<Shared>, mut rng: Rng, nodes: &[usize], number: usize) {
    let shared = || shared.lock().unwrap();
    let (home, is_http) = (number / 2, number % 2 == 1);
    let mut clients: Vec<_> = nodes.iter().copied().map(Client::new).collect();
    let (mut session, mut token, mut failures) = (rng.u32(..), String::new(), 0);
    let pause = 1_000 * 2 * nodes.len() as u64 / RATE;
    loop {
        let Some((key, action)) = shared().next(&mut rng) else { return };
        let is_http = is_http && has_route(key.0, action);
        let at = if is_http && rng.bool() { rng.usize(..nodes.len()) } else { home };
        let (client, node, is_quorum) = (&mut clients[at], nodes[at], rng.u8(..3) == 0);
        let level = if is_quorum { "quorum" } else { "one" };
        let (disk, start) = ((node, shared().disks[node]), now());
        let outcome = if is_http {
            client.over_http(key, action, level, &mut token)
        } else {
            client.over_redis(key, action, level)
        };
        let time = start..now();
        let request =
            Request { key, action, disk, session: is_http.then_some(session), is_quorum, time, outcome };
        failures = if request.is_acknowledged() { 0 } else { failures + 1 };
        shared().history.record(request);
        // A token may stand for writes that only a stopped node has. Near its limit of 1,024
        // characters it omits shards, and promises less.
        if failures >= 8 || token.len() > 900 {
            (session, token) = (rng.u32(..), String::new());
        }
        thread::sleep(Duration::from_millis(rng.u64(..=2 * pause)));
    }
}

/// Returns a text that differs from earlier ones, since writing an equal value may be no event.
pub(crate) fn filling(len: usize) -> String {
    format!("{:016x}", fastrand::u64(..)).repeat(len / 16)
}
