//! Runs with random layouts and faults. A seed fixes these choices, but not the timing.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use fastrand::Rng;

use crate::audit::{audit, await_stock};
use crate::client::Client;
use crate::cluster::{Cluster, Layout, program, url};
use crate::fault::Fault;
use crate::history::{Action, Request, TAGS};
use crate::nats::Stream;
use crate::promises::MAX_SKEW;
use crate::sandbox::{
    cpu_time, enter, eventually, figures, from_unix, inside, log, now, report, shell, variable,
};

/// The only node whose clock goes wrong: a majority of wrong clocks would move the time of the store.
const WRONG_CLOCK: usize = 0;

#[test]
fn seeds() {
    match seed() {
        Some(seed) => run(seed),
        None => run_seeds("chaos", 6),
    }
}

/// Returns the seed of the run, if this process is inside its namespaces.
pub(crate) fn seed() -> Option<u64> {
    inside()?.rsplit('-').next()?.parse().ok()
}

/// Runs the test `seeds` of a module with several seeds, and prints the figures of all.
pub(crate) fn run_seeds(module: &str, default_runs: u64) {
    let (first, runs) = (variable("REJOIN_SEED", 0), variable("REJOIN_RUNS", default_runs));
    let seeds = &Mutex::new(first..first + runs);
    let (mut all, mut failed) = (BTreeMap::<String, Vec<u64>>::new(), Vec::new());
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        for job in 0..variable("REJOIN_JOBS", 3).min(runs) {
            let sender = sender.clone();
            scope.spawn(move || {
                // The start is the busiest part of a run.
                thread::sleep(Duration::from_millis(500 * job));
                for seed in std::iter::from_fn(|| seeds.lock().unwrap().next()) {
                    sender
                        .send((seed, enter(&format!("{module}::seeds"), &format!("{module}-{seed}"))))
                        .unwrap();
                }
            });
        }
        drop(sender);
        for (seed, outcome) in outcomes {
            match outcome {
                Ok(output) => {
                    println!("seed {seed} passed");
                    figures(&output)
                        .for_each(|(name, value)| all.entry(name.into()).or_default().push(value));
                }
                Err(failure) => {
                    println!("seed {seed} FAILED: {failure}");
                    failed.push(seed);
                }
            }
        }
    });
    for (name, mut values) in all {
        values.sort_unstable();
        let len = values.len();
        if name.starts_with("ms ") || name.ends_with(" a second") {
            let [least, median, most] = [0, len / 2, len - 1].map(|at| values[at]);
            println!("{name:50} {len:9} times, least {least:5}, median {median:5}, most {most:5}");
        } else {
            println!("{name:50} {:9}", values.iter().sum::<u64>());
        }
    }
    assert!(failed.is_empty(), "{} of {runs} runs have failed: {failed:?}", failed.len());
}

/// Returns the layout of a seed. Any six seeds in a row have all kinds.
fn layout(seed: u64, rng: &mut Rng) -> Layout {
    let none = Layout { has_applications: true, expiry: Some([3, 7]), ..Layout::default() };
    let evicts = rng.bool();
    match seed % 6 {
        0 => Layout { linked: rng.usize(3..=5), ..none },
        1 => Layout { linked: 3, expiry: None, ..none },
        2 => Layout { lazy: 3, servers: 1, evicts: true, ..none },
        3 => Layout { lazy: 2, servers: 3, evicts, ..none },
        4 => Layout { linked: 2, lazy: 1, servers: 1, evicts, has_leaf: rng.bool(), ..none },
        _ => Layout { linked: 2, lazy: 1, servers: if rng.bool() { 3 } else { 1 }, evicts, ..none },
    }
}

fn run(seed: u64) {
    let rng = &mut Rng::with_seed(seed);
    let layout = layout(seed, rng);
    let mut cluster = Cluster::start(layout, rng.u64(..));
    let end = now() + Duration::from_secs(variable("REJOIN_SECONDS", 10));
    // The first six seeds have rolling restarts and older copies, both linked and on an engine.
    let mut next = (seed + seed / 12) % 4;
    while now() < end {
        disturb(&mut cluster, rng, next);
        // Faults would otherwise follow each other so closely that little is acknowledged.
        cluster.load.advance(30);
        next = rng.u64(..12);
    }
    assert_enough(&cluster);
    audit(&mut cluster);
    cluster.finish();
    report("ms of a run", now().as_millis());
    report("ms of CPU in a run", cpu_time().as_millis());
}

/// Causes the trouble of a number, and waits until the cluster works again. Most numbers are rounds of faults.
pub(crate) fn disturb(cluster: &mut Cluster, rng: &mut Rng, number: u64) {
    match number {
        0 => restart(cluster, rng),
        1 => restore(cluster, rng),
        2 if cluster.layout.servers == 0 => retire(cluster, rng),
        4 => misdate(cluster, rng),
        _ => round(cluster, rng),
    }
}

/// Injects up to three faults, mends them, and waits until the cluster works again.
fn round(cluster: &mut Cluster, rng: &mut Rng) {
    let mut nodes: Vec<_> = cluster.layout.nodes().collect();
    rng.shuffle(&mut nodes);
    // The fault of the engine is first, while its servers still answer the operator.
    let mut faults =
        Vec::from_iter((cluster.layout.servers > 0 && rng.bool()).then(|| of_engine(cluster, rng)));
    if rng.u8(..12) == 0 {
        faults.push(("all nodes killed", Fault::Kill(nodes)));
    } else {
        // Each has another node: one that is killed cannot be paused, or start on a full disk.
        let count = rng.usize(1..=3) - faults.len();
        faults.extend(nodes.into_iter().take(count).map(|node| of_node(cluster, node, rng)));
    }
    for (name, fault) in &faults {
        report(&format!("fault: {name}"), 1);
        fault.inject(cluster);
        thread::sleep(Duration::from_millis(rng.u64(..1_000)));
    }
    // Some faults outlast the 15 seconds after which nodes give up a silent connection.
    thread::sleep(Duration::from_millis(if rng.u8(..15) == 0 { 17_000 } else { rng.u64(1_000..4_000) }));
    rng.shuffle(&mut faults);
    // A node that starts with a wrong clock may misdate keys while the others are away.
    faults.sort_by_key(|(_, fault)| !matches!(fault, Fault::Clock(..)));
    faults.iter().for_each(|(_, fault)| fault.mend(cluster));
    let name = if let [(name, _)] = faults[..] { name } else { "several faults" };
    heal(cluster, name, faults.iter().any(|(_, fault)| fault.loses_data()));
}

/// Reports the time until the cluster works again, and has repaired any loss.
fn heal(cluster: &mut Cluster, name: &str, has_lost: bool) {
    let begun = now();
    cluster.probe();
    cluster.await_voters();
    if has_lost {
        cluster.converge();
        cluster.resume();
    }
    report(&format!("ms to heal: {name}"), now().saturating_sub(begun).as_millis());
}

/// Returns the hosts from which a partition separates a node.
fn some_peers(cluster: &Cluster, node: usize, rng: &mut Rng) -> Vec<usize> {
    let mut others: Vec<_> =
        (0..cluster.layout.linked).filter(|other| *other != node && node < cluster.layout.linked).collect();
    others.extend(cluster.layout.servers().start..cluster.hosts.len());
    // Half of the partitions may leave a path over a third host.
    if rng.bool() {
        rng.shuffle(&mut others);
        others.truncate(rng.usize(1..=others.len()));
    }
    others
}

fn of_node(cluster: &Cluster, node: usize, rng: &mut Rng) -> (&'static str, Fault) {
    let others = some_peers(cluster, node, rng);
    match rng.u8(..12) {
        0 | 1 => ("node killed", Fault::Kill(vec![node])),
        2 => ("node paused", Fault::Pause(node)),
        3 | 4 => ("partition", Fault::Partition(vec![node], others)),
        5 => ("one-way partition", Fault::OneWay(vec![node], others)),
        6 => ("one-way partition", Fault::OneWay(others, vec![node])),
        7 => ("clock", Fault::Clock(WRONG_CLOCK, 600)),
        8 => ("clock", Fault::Clock(WRONG_CLOCK, -600)),
        9 => ("full disk", Fault::FullDisk(node)),
        10 => ("large value", Fault::Snapshot(node, rng.usize(..TAGS))),
        _ => ("slow disk", Fault::SlowDisk(node)),
    }
}

fn of_engine(cluster: &Cluster, rng: &mut Rng) -> (&'static str, Fault) {
    let servers = cluster.layout.servers();
    let leader = Stream::find(servers.start).leader;
    let others = (0..cluster.hosts.len()).filter(|other| *other != leader).collect();
    match rng.u8(..7) {
        0 => ("leader killed", Fault::Kill(vec![leader])),
        1 => ("leader paused", Fault::Pause(leader)),
        2 => ("leader cut off", Fault::Partition(vec![leader], others)),
        3 => ("all servers killed", Fault::Kill(servers.collect())),
        4 => ("stream deleted", Fault::DeleteStream),
        5 => ("messages deleted", Fault::DeleteMessages),
        _ => ("old stores restored", Fault::Rewind),
    }
}

/// Restarts one node after the other. Each is away for long enough to miss prolongations.
fn restart(cluster: &mut Cluster, rng: &mut Rng) {
    report("fault: rolling restart", 1);
    for node in cluster.layout.nodes() {
        cluster.hosts[node].stop(if rng.bool() { "KILL" } else { "TERM" });
        thread::sleep(Duration::from_millis(rng.u64(1_000..2_000)));
        // On a real network, a node does not reach its peers within the first millisecond.
        let apart = Fault::Partition(vec![node], some_peers(cluster, node, rng));
        apart.inject(cluster);
        cluster.hosts[node].start();
        thread::sleep(Duration::from_millis(rng.u64(..500)));
        apart.mend(cluster);
        heal(cluster, "restart", false);
    }
}

/// Restarts a node with a wrong clock. The applications avoid it until it has learnt the right time.
fn misdate(cluster: &mut Cluster, rng: &mut Rng) {
    let name = "start with a wrong clock";
    report(&format!("fault: {name}"), 1);
    cluster.load.shared().misdated = Some(WRONG_CLOCK);
    let clock = Fault::Clock(WRONG_CLOCK, if rng.bool() { 600 } else { -600 });
    cluster.hosts[WRONG_CLOCK].stop("TERM");
    clock.inject(cluster);
    cluster.hosts[WRONG_CLOCK].start();
    eventually(|| has_right_time(WRONG_CLOCK));
    cluster.load.shared().misdated = None;
    cluster.load.advance(30);
    heal(cluster, name, false);
    clock.mend(cluster);
}

/// Succeeds if a node dates a key by the true time.
fn has_right_time(node: usize) -> Result<(), String> {
    let start = now();
    let deadline = Client::new(node).redis(&["SET {0}time 1 EX 1", "PEXPIRETIME {0}time"]);
    let deadline = deadline.map_err(|error| error.to_string())?.as_str().unwrap().parse();
    let time = from_unix(deadline.unwrap_or(0)).saturating_sub(Duration::from_secs(1));
    (time.abs_diff(start) < MAX_SKEW)
        .then_some(())
        .ok_or(format!("host {node} has the time {time:?} at {start:?}"))
}

/// Waits until no write depends on a single disk, so that the checks stay exact if one is lost.
fn spread(cluster: &mut Cluster) {
    cluster.converge();
    cluster.probe();
    await_stock(cluster);
}

/// Replaces the data of a node by an older copy, which has elements that were removed since.
fn restore(cluster: &mut Cluster, rng: &mut Rng) {
    let node = rng.usize(cluster.layout.nodes());
    let (rejoin, data) = (program(), cluster.hosts[node].data());
    let (name, save, restore) = match rng.u8(..4) {
        0 | 1 => ("older copy", format!("cp -a {data} /run/copy"), format!("mv /run/copy {data}")),
        2 => ("disk lost", String::new(), String::new()),
        _ => (
            "backup restored",
            // The node may have stopped between the manifest of an object and its chunks.
            format!("'{rejoin}' backup {data} /run/backup || mv /run/backup.incomplete /run/backup"),
            format!("'{rejoin}' restore /run/backup {data}"),
        ),
    };
    report(&format!("fault: {name}"), 1);
    cluster.hosts[node].stop("TERM");
    shell(&save);
    cluster.hosts[node].start();
    cluster.load.advance(60);
    spread(cluster);
    let id = || eventually(|| Client::new(node).get("/v1/status"))["id"].as_str().unwrap().to_owned();
    let former = id();
    cluster.hosts[node].stop("KILL");
    shell(&format!("rm -r {data}; {restore}"));
    cluster.load.shared().disks[node] += 1;
    // The node would otherwise catch up before its clients can do any harm.
    let apart = Fault::Partition(vec![node], some_peers(cluster, node, rng));
    apart.inject(cluster);
    cluster.resume();
    cluster.hosts[node].start();
    // A starting node holds its clients for up to 5 seconds.
    thread::sleep(Duration::from_millis([0, 1_500, 6_500][rng.usize(..3)]));
    apart.mend(cluster);
    heal(cluster, name, false);
    // A node without links is on no list, so only the operator can tell that it was replaced.
    if node >= cluster.layout.linked && id() != former {
        // This fails if the node has never had rights to stock.
        log(&format!("{:?}", change("retire", &former, (node + 1) % cluster.layout.nodes().len())));
    }
}

/// Asks a node to retire or admit another one.
fn change(verb: &str, other: &str, asked: usize) -> Result<(), String> {
    let args = [verb, other, &url(asked), "--yes", "--password", "/run/password"];
    let output = Command::new(program()).args(args).output().unwrap();
    output.status.success().ok_or(format!("{verb}: {output:?}"))
}

/// Retires a node, and starts it again after the others have gone on without it.
fn retire(cluster: &mut Cluster, rng: &mut Rng) {
    let mut members: Vec<_> = cluster.layout.nodes().collect();
    rng.shuffle(&mut members);
    let (node, has_strayed) = (members.pop().unwrap(), rng.bool());
    let name = if has_strayed { "retired node emptied" } else { "retired node admitted" };
    let change = |verb| change(verb, &url(node), members[0]);
    report(&format!("fault: {name}"), 1);
    spread(cluster);
    // A purge at the last moment would be a write that the members lack. A deaf node begins none.
    let deaf = Fault::OneWay(members.clone(), vec![node]);
    deaf.inject(cluster);
    thread::sleep(Duration::from_millis(500));
    cluster.hosts[node].stop("KILL");
    deaf.mend(cluster);
    eventually(|| change("retire"));
    cluster.load.start(&members);
    cluster.load.advance(60);

    let printed = cluster.hosts[node].output().len();
    let apart = Fault::Partition(vec![node], members.clone());
    apart.inject(cluster);
    cluster.hosts[node].start();
    if has_strayed {
        // The checker is not told, so it reports a loss if this ever reaches a member.
        eventually(|| Client::new(node).redis(&["FLUSHALL"]).map_err(|error| error.to_string()));
    }
    apart.mend(cluster);
    let says_retired = |text: &str| text.contains("retired").ok_or(format!("not retired: {text}"));
    eventually(|| says_retired(&cluster.hosts[node].output()[printed..]));
    eventually(|| says_retired(&Client::new(node).put("key", "refused").unwrap_err()));

    if has_strayed {
        change("admit").unwrap_err();
        cluster.hosts[node].stop("TERM");
        shell(&format!("rm -r {}", cluster.hosts[node].data()));
        cluster.load.shared().disks[node] += 1;
        cluster.hosts[node].start();
    } else {
        eventually(|| change("admit"));
    }
    cluster.load.stop();
    cluster.resume();
    heal(cluster, name, false);
}

/// Fails if a kind of request hardly ever succeeds: a store that refuses everything loses nothing.
fn assert_enough(cluster: &Cluster) {
    let kinds = |request: &Request| {
        [
            format!("node {}", request.disk.0),
            format!("{:?}", request.key.0),
            if request.is_quorum { "quorum" } else { "one" }.into(),
            if request.session.is_some() { "HTTP" } else { "Redis" }.into(),
            if request.action == Action::Read { "reads" } else { "writes" }.into(),
        ]
    };
    let mut counts = BTreeMap::<String, usize>::new();
    for request in cluster.load.shared().history.all() {
        for kind in kinds(request) {
            *counts.entry(kind).or_default() += usize::from(request.is_acknowledged());
        }
    }
    assert!(counts.values().all(|count| *count >= 5), "too little was acknowledged: {counts:?}");
}
