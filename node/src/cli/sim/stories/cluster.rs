//! Many nodes with their shards in an engine: a partition, a lost zone, and nodes that join.

use std::rc::Rc;
use std::time::Duration;

use rejoin::sim::{Manner, Rumour};
use rejoin::{Codec, Version};
use tokio::time::{Instant, sleep};

use super::gossip::{HOP, spread_to_all};
use crate::cli::output::bytes;
use crate::cli::sim::measure::time;
use crate::cli::sim::plot::{Chart, Series};
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;
use crate::config::Serve;
use crate::jetstream::simulated::{self, DELAY, Node, RATE, Servers, Shard, Traffic};
use crate::keyspace::sharding::Sharding;

/// The shards that each node fills at first, and the keys in each. Clients use the first of them.
const FILLED: usize = 10;
const KEYS: usize = 100;
/// The shards that the clients of a node use: its own, and those of random other nodes.
const OPEN: usize = 4;
const ZONES: usize = 3;
/// The seconds for which clients write: without a fault, and then during the partition.
const WRITING: u32 = 30;
const SECOND: Duration = Duration::from_secs(1);
/// The time after which shards that are still behind are a violation.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A node, with the shards that its clients use.
struct Member {
    node: Node,
    zone: usize,
    open: Vec<Rc<Shard>>,
}

/// The acknowledged writes to a shard.
#[derive(Clone, Default)]
struct Oracle {
    /// The number of each write, which yields its key and its text, and its events.
    writes: Vec<(u64, Version)>,
    /// The events that must not be lost.
    events: Version,
}

/// The way from the end of a fault until no shard is behind.
struct Repair {
    millis: u64,
    bytes: u64,
    /// The number of shards that are behind, by seconds.
    behind: Vec<(f64, f64)>,
}

impl Repair {
    fn rounds(&self) -> u64 {
        self.millis.div_ceil(2 * DELAY.as_millis() as u64)
    }
}

struct Cluster<'a> {
    stage: &'a mut Stage,
    begun: Instant,
    servers: Servers,
    sharding: Sharding,
    members: Vec<Member>,
    oracles: Vec<Oracle>,
    summary: Summary,
}

pub(super) fn run(stage: &mut Stage, setup: &Setup) -> (Summary, String) {
    let nodes = setup.nodes.unwrap_or(4);
    let sharding = Sharding::try_from((nodes * FILLED) as u32).expect("there are at most 1,000 nodes");
    let title = format!(
        "CLUSTER: {nodes} nodes in {ZONES} zones, and {sharding} shards in an engine that handles {RATE} \
        messages a second. A message takes {DELAY:?}."
    );
    stage.begin(&title, 0);
    simulated::run(setup.seed, async {
        let mut cluster = Cluster {
            stage,
            begun: Instant::now(),
            servers: Servers::new(),
            sharding,
            members: Vec::new(),
            oracles: vec![Oracle::default(); sharding.count()],
            summary: Summary { story: "cluster", seed: setup.seed, converged: true, ..Summary::default() },
        };
        cluster.fill(nodes).await;
        cluster.measure_costs().await;
        let repairs = [
            ("a partition", ["partition_ms", "partition_bytes"], cluster.partition().await),
            ("a lost zone", ["zone_ms", "zone_bytes"], cluster.lose_zone().await),
            ("nodes that join", ["join_ms", "join_bytes"], cluster.grow(nodes.div_ceil(10)).await),
        ];
        Traffic { messages: cluster.summary.frames, bytes: cluster.summary.bytes } =
            cluster.servers.traffic();
        cluster.compare_with_gossip(nodes).await;
        cluster.check().await;
        let mut summary = Summary { replicas: cluster.members.len(), ..cluster.summary };
        let mut chart = Chart {
            title: format!("cluster: {nodes} nodes and {sharding} shards heal"),
            x: "seconds since the repair could begin".into(),
            y: "shards of which the engine or a node lacks writes".into(),
            ..Chart::default()
        };
        for (colour, (name, [millis, sent], repair)) in repairs.into_iter().enumerate() {
            summary.measured.extend([(millis, repair.millis as f64), (sent, repair.bytes as f64)]);
            summary.repair_ms = summary.repair_ms.max(repair.millis);
            summary.rounds = summary.rounds.max(repair.rounds());
            chart.series.push(Series::line(name, repair.behind).in_colour(colour));
        }
        (summary, chart.to_svg())
    })
}

/// Returns the time within which the servers write a message to their disks.
fn sync() -> Duration {
    SECOND * Serve::default().nats_sync
}

fn key_and_text(write: u64) -> (String, Vec<u8>) {
    (format!("key:{write:08}"), format!("{write:032}").into())
}

impl Cluster<'_> {
    /// Starts the nodes within ten seconds. Each fills its shards, and closes the unused ones.
    async fn fill(&mut self, nodes: usize) {
        let mut unused = Vec::new();
        for at in 0..nodes {
            let member = self.start(at);
            let others: Vec<_> = (1..FILLED).map(|n| member.node.open(at * FILLED + n)).collect();
            for shard in others.iter().chain(member.open.first()) {
                (0..KEYS).for_each(|_| self.write(shard));
            }
            unused.extend(others);
            self.members.push(member);
            sleep(10 * SECOND / nodes as u32).await;
        }
        self.heal().await;
        unused.iter().for_each(|shard| shard.close());
        let (keys, open, closed) = (self.summary.writes, self.members[0].open.len(), FILLED - 1);
        self.say(&format!("The store has {keys} keys. A node has {open} shards open, and {closed} closed."));
        // From then on, no fault excuses the loss of these keys.
        sleep(sync()).await;
    }

    fn start(&self, at: usize) -> Member {
        let node = Node::start(&self.servers, self.sharding);
        let mut used: Vec<usize> = self.sharding.all().step_by(FILLED).collect();
        used.swap(0, at);
        fastrand::shuffle(&mut used[1..]);
        let open = used.iter().take(OPEN).map(|shard| node.open(*shard)).collect();
        Member { node, zone: at % ZONES, open }
    }

    async fn measure_costs(&mut self) {
        let (before, audit) = (self.servers.traffic(), Serve::default().nats_audit.get());
        sleep(SECOND * audit).await;
        self.say_costs("Without writes", ["idle_messages", "idle_bytes"], before, audit);
        let before = self.servers.traffic();
        self.serve_clients().await;
        self.say_costs(
            "With a write a second on each node",
            ["busy_messages", "busy_bytes"],
            before,
            WRITING,
        );
    }

    /// Records the traffic of the last seconds, for one node and one second.
    fn say_costs(&mut self, when: &str, names: [&'static str; 2], before: Traffic, seconds: u32) {
        let (now, shares) = (self.servers.traffic(), self.members.len() as f64 * f64::from(seconds));
        let costs = [now.messages - before.messages, now.bytes - before.bytes].map(|sum| sum as f64 / shares);
        self.summary.measured.extend(names.into_iter().zip(costs));
        let (messages, sent) = (costs[0], bytes(costs[1] as u64));
        self.say(&format!("{when}, a node exchanges {messages:.1} messages and {sent} a second."));
    }

    async fn partition(&mut self) -> Repair {
        self.say("One zone is cut off from the engine. Clients write on both sides.");
        self.members.iter().filter(|member| member.zone == 1).for_each(|member| member.node.cut());
        self.serve_clients().await;
        self.members.iter().filter(|member| member.zone == 1).for_each(|member| member.node.reconnect());
        self.repair("The zone is connected again.").await
    }

    async fn lose_zone(&mut self) -> Repair {
        let lost = self.members.extract_if(.., |member| member.zone == 0).count();
        // This is the worst case: the other servers usually have what the lost one has not synced.
        let was_led_there = |stream| stream % ZONES == 0;
        self.servers.elect(was_led_there);
        let (copies, mut gone) = (self.copies(), 0);
        for shard in self.servers.rewind(sync(), was_led_there) {
            // A recent write is only safe while some disk has it.
            if copies[shard].is_empty() {
                let Oracle { writes, events } = &mut self.oracles[shard];
                gone += writes.len() - KEYS;
                writes.drain(KEYS..).for_each(|(_, write)| events.subtract(&write));
            }
        }
        self.summary.measured.push(("writes_only_in_lost_zone", gone as f64));
        let text = format!(
            "Another zone is lost: {lost} nodes with their disks, and the last {} of the streams that its \
            server led. {gone} writes were nowhere else.",
            time(sync().as_millis() as u64)
        );
        self.repair(&text).await
    }

    async fn grow(&mut self, nodes: usize) -> Repair {
        (0..nodes).for_each(|at| self.members.push(self.start(at)));
        self.repair(&format!("New nodes join at the same moment, with empty disks: {nodes}.")).await
    }

    async fn compare_with_gossip(&mut self, nodes: usize) {
        // The queue of the engine must not affect this measurement.
        sleep(SECOND).await;
        self.write(&self.members[0].open[0].clone());
        let (hops, seed) = (self.heal().await.millis / DELAY.as_millis() as u64, self.summary.seed);
        let linked = spread_to_all(nodes, 1, seed).0 as f64 / HOP as f64;
        let [push, both] = [Manner::Push, Manner::PushPull]
            .map(|manner| Rumour { nodes, fanout: 1, manner, loss: 0 }.rounds(100, seed).0);
        self.say(&format!(
            "A write reaches the nodes that have its shard open in {hops} hops. Gossip takes it to all \
            {nodes} nodes: in {linked:.1} hops over lasting links, and in theory in {push:.1} rounds of push \
            or {both:.1} of push and pull."
        ));
        self.summary.measured.extend([
            ("hops", hops as f64),
            ("gossip_hops", linked),
            ("push_rounds_in_theory", push),
            ("push_pull_rounds_in_theory", both),
        ]);
    }

    /// Reads each write from each open copy, and from the engine through a new node.
    async fn check(&mut self) {
        let (copies, mut stored, mut keys) = (self.copies(), 0, 0);
        // No other node may repair what the new one does not find.
        self.members.iter().for_each(|member| member.node.cut());
        let reader = Node::start(&self.servers, self.sharding);
        let all: Vec<usize> = self.sharding.all().collect();
        // More shards at a time could overload the engine.
        for shards in all.chunks(RATE as usize / 100) {
            let read: Vec<_> = shards.iter().map(|shard| reader.open(*shard)).collect();
            sleep(SECOND).await;
            for fresh in read {
                let (shard, writes) = (fresh.number, &self.oracles[fresh.number].writes);
                let lacked = writes.iter().map(|(write, _)| key_and_text(*write)).find(|(key, text)| {
                    copies[shard].iter().chain([&fresh]).any(|copy| copy.read(key).as_ref() != Some(text))
                });
                self.summary.violations.extend(lacked.map(|(key, _)| format!("shard {shard} lacks {key}")));
                (stored, keys) =
                    (stored + fresh.replica.borrow().state().encode().len(), keys + writes.len());
                fresh.close();
            }
        }
        self.summary.measured.push(("snapshot_bytes_per_key", stored as f64 / keys as f64));
        self.say(&format!("{keys} acknowledged writes were looked up on a new node, and in each open copy."));
    }

    /// Lets the clients of each node write once a second.
    async fn serve_clients(&mut self) {
        const STEPS: u32 = 100;
        for step in 0..WRITING * STEPS {
            for at in ((step % STEPS) as usize..self.members.len()).step_by(STEPS as usize) {
                let open = &self.members[at].open;
                self.write(&open[fastrand::usize(..open.len())].clone());
            }
            sleep(SECOND / STEPS).await;
        }
    }

    fn write(&mut self, shard: &Shard) {
        let ((key, text), oracle) = (key_and_text(self.summary.writes), &mut self.oracles[shard.number]);
        let events = shard.write(&key, &text).events().clone();
        oracle.events.union(&events);
        oracle.writes.push((self.summary.writes, events));
        self.summary.writes += 1;
    }

    /// Returns the open copies of each shard.
    fn copies(&self) -> Vec<Vec<Rc<Shard>>> {
        let mut copies = vec![Vec::new(); self.sharding.count()];
        for shard in self.members.iter().flat_map(|member| &member.open) {
            copies[shard.number].push(shard.clone());
        }
        copies
    }

    /// Reports an event, and the repair after it.
    async fn repair(&mut self, event: &str) -> Repair {
        self.say(event);
        let repair = self.heal().await;
        let (shards, rounds) = (repair.behind[0].1, repair.rounds());
        let (took, sent) = (time(repair.millis), bytes(repair.bytes));
        self.say(&format!(
            "{shards} shards were behind. The repair took {took} ({rounds} round trips) and {sent}."
        ));
        repair
    }

    /// Waits until the engine and all open copies have all acknowledged writes.
    async fn heal(&mut self) -> Repair {
        let (begun, before, copies) = (Instant::now(), self.servers.traffic().bytes, self.copies());
        let (mut shards, mut behind): (Vec<usize>, _) = (self.sharding.all().collect(), Vec::new());
        loop {
            shards.retain(|shard| {
                let events = &self.oracles[*shard].events;
                let is_read = copies[*shard].iter().all(|copy| copy.is_ready() && copy.has(events));
                !(is_read && self.servers.version(*shard).covers(events))
            });
            behind.push((begun.elapsed().as_secs_f64(), shards.len() as f64));
            if shards.is_empty() || begun.elapsed() > TIMEOUT {
                break;
            }
            // Each look decodes deltas, so times are only exact to 2 %.
            sleep(DELAY.max(begun.elapsed() / 50)).await;
            // The nodes first handle the messages that arrive at this moment.
            tokio::task::yield_now().await;
        }
        if !shards.is_empty() {
            self.summary.converged = false;
            self.summary.violations.push(format!("{} shards are behind after {TIMEOUT:?}", shards.len()));
        }
        Repair {
            millis: begun.elapsed().as_millis() as u64,
            bytes: self.servers.traffic().bytes - before,
            behind,
        }
    }

    fn say(&mut self, text: &str) {
        self.stage.say(&format!("{:.2} s", self.begun.elapsed().as_secs_f64()), text);
    }
}
