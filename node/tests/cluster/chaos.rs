//! Runs with random layouts and faults. A seed fixes these choices, but not the timing.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use fastrand::Rng;

use crate::client::Client;
use crate::cluster::{Cluster, Layout, program, url};
use crate::fault::Fault;
use crate::history::{Action, Request, TAGS};
use crate::nats::Stream;
use crate::sandbox::{enter, eventually, figures, inside, now, report, shell, variable};

#[test]
fn seeds() {
    if let Some(seed) = inside() {
        return run(seed.parse().unwrap());
    }
    let (first, runs) = (variable("REJOIN_SEED", 0), variable("REJOIN_RUNS", 12));
    let seeds = &Mutex::new(first..first + runs);
    let (mut all, mut failed) = (BTreeMap::<String, Vec<u64>>::new(), Vec::new());
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        for job in 0..variable("REJOIN_JOBS", 6).min(runs) {
            let sender = sender.clone();
            scope.spawn(move || {
                // The start is the busiest part of a run.
                thread::sleep(Duration::from_millis(500 * job));
                for seed in std::iter::from_fn(|| seeds.lock().unwrap().next()) {
                    sender.send((seed, enter("chaos::seeds", &seed.to_string()))).unwrap();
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
        if name.starts_with("ms ") {
            println!("{name:50} {len:9} times, median {:5}, longest {:5}", values[len / 2], values[len - 1]);
        } else {
            println!("{name:50} {:9}", values.iter().sum::<u64>());
        }
    }
    assert!(failed.is_empty(), "{} of {runs} runs have failed: {failed:?}", failed.len());
}

/// Returns the layout of a seed. Any six seeds in a row have all kinds.
fn layout(seed: u64, rng: &mut Rng) -> Layout {
    let (none, evicts) = (Layout::default(), rng.bool());
    match seed % 6 {
        0 => Layout { linked: rng.usize(3..=5), ..none },
        1 => Layout { linked: 3, ..none },
        2 => Layout { lazy: 3, servers: 1, evicts: true, ..none },
        3 => Layout { lazy: 2, servers: 3, evicts, ..none },
        4 => Layout { linked: 2, lazy: 1, servers: 1, evicts, has_leaf: rng.bool() },
        _ => Layout { linked: 2, lazy: 1, servers: if rng.bool() { 3 } else { 1 }, evicts, ..none },
    }
}

fn run(seed: u64) {
    let rng = &mut Rng::with_seed(seed);
    let layout = layout(seed, rng);
    let mut cluster = Cluster::start(layout, rng.u64(..));
    let end = now() + Duration::from_secs(variable("REJOIN_SECONDS", 30));
    if layout.servers == 0 {
        retire(&mut cluster, rng);
    }
    while now() < end {
        match rng.u8(..8) {
            0 => restore(&mut cluster, rng),
            1 if layout.servers == 0 => retire(&mut cluster, rng),
            2 => restart(&mut cluster, rng),
            _ => round(&mut cluster, rng),
        }
        // Faults would otherwise follow each other so closely that little is acknowledged.
        cluster.load.advance(30);
    }
    // A short run may have spent most of its time in one fault.
    cluster.load.advance(30);
    assert_enough(&cluster);
    cluster.finish();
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
    faults.iter().for_each(|(_, fault)| fault.mend(cluster));
    let name = if let [(name, _)] = faults[..] { name } else { "several faults" };
    heal(cluster, name, faults.iter().any(|(_, fault)| fault.loses_data()));
}

/// Reports the time until the cluster works again, and has repaired any loss.
fn heal(cluster: &mut Cluster, name: &str, has_lost: bool) {
    let begun = now();
    cluster.probe();
    if has_lost {
        cluster.converge();
        cluster.resume();
    }
    report(&format!("ms to heal: {name}"), now().saturating_sub(begun).as_millis());
}

fn of_node(cluster: &Cluster, node: usize, rng: &mut Rng) -> (&'static str, Fault) {
    let mut others: Vec<_> =
        (0..cluster.layout.linked).filter(|other| *other != node && node < cluster.layout.linked).collect();
    others.extend(cluster.layout.servers().start..cluster.hosts.len());
    // Half of the partitions may leave a path over a third host.
    if rng.bool() {
        rng.shuffle(&mut others);
        others.truncate(rng.usize(1..=others.len()));
    }
    match rng.u8(..12) {
        0 | 1 => ("node killed", Fault::Kill(vec![node])),
        2 => ("node paused", Fault::Pause(node)),
        3 | 4 => ("partition", Fault::Partition(vec![node], others)),
        5 => ("one-way partition", Fault::OneWay(vec![node], others)),
        6 => ("one-way partition", Fault::OneWay(others, vec![node])),
        7 => ("clock", Fault::Clock(node, 600)),
        8 => ("clock", Fault::Clock(node, -600)),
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

/// Restarts one node after the other.
fn restart(cluster: &mut Cluster, rng: &mut Rng) {
    report("fault: rolling restart", 1);
    for node in cluster.layout.nodes() {
        cluster.load.advance(30);
        cluster.hosts[node].stop(if rng.bool() { "KILL" } else { "TERM" });
        cluster.hosts[node].start();
    }
    heal(cluster, "rolling restart", false);
}

/// Replaces the data of a node by a backup, which has elements that were removed since.
fn restore(cluster: &mut Cluster, rng: &mut Rng) {
    let node = rng.usize(cluster.layout.nodes());
    let (rejoin, data) = (program(), cluster.hosts[node].data());
    let (name, save, restore) = match rng.u8(..3) {
        0 => ("copy restored", format!("cp -a {data} /run/copy"), format!("mv /run/copy {data}")),
        1 => ("disk lost", String::new(), String::new()),
        _ => (
            "backup restored",
            format!("'{rejoin}' backup {data} /run/backup"),
            format!("'{rejoin}' restore /run/backup {data}"),
        ),
    };
    report(&format!("fault: {name}"), 1);
    cluster.hosts[node].stop("TERM");
    shell(&save);
    cluster.hosts[node].start();
    cluster.load.advance(60);
    // Writes that only this disk has may be lost with it. With none left, the checks stay exact.
    cluster.converge();
    cluster.hosts[node].stop("KILL");
    shell(&format!("rm -r {data}; {restore}"));
    cluster.load.shared().disks[node] += 1;
    cluster.resume();
    cluster.hosts[node].start();
    heal(cluster, name, false);
}

/// Retires a node, and starts it again after the others have gone on without it.
fn retire(cluster: &mut Cluster, rng: &mut Rng) {
    let mut members: Vec<_> = cluster.layout.nodes().collect();
    rng.shuffle(&mut members);
    let (node, has_strayed) = (members.pop().unwrap(), rng.bool());
    let name = if has_strayed { "retired node emptied" } else { "retired node admitted" };
    let change = |verb: &str| {
        let args = [verb, &url(node), &url(members[0]), "--yes", "--password", "/run/password"];
        let output = Command::new(program()).args(args).output().unwrap();
        output.status.success().then_some(()).ok_or(format!("{verb}: {output:?}"))
    };
    report(&format!("fault: {name}"), 1);
    cluster.converge();
    cluster.hosts[node].stop("KILL");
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
    let says_retired =
        |text: &str| text.contains("retired").then_some(()).ok_or(format!("not retired: {text}"));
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
