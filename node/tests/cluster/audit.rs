//! The checks of the applications' keys at the end of a run.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use crate::applications::{MAX_SHORT_TTL, send};
use crate::client::Client;
use crate::cluster::Cluster;
use crate::promises::{Action, Answer, Checker, Coverage, Key, MAX_SKEW, Pattern, Request};
use crate::sandbox::{eventually, log, now, report, variable};

/// The grace and the retention of a node without options, in seconds.
const DEFAULT_EXPIRY: [u64; 2] = [60, 3_600];

/// Stops the load, and checks all promises.
pub(crate) fn audit(cluster: &mut Cluster) {
    // Unless a campaign asks for more, a slow or busy machine must not fail the run.
    let min_rate = variable("REJOIN_MIN_RATE", 600).into();
    let rate = eventually(|| {
        let rate = cluster.load.shared().ledger.rate();
        (rate >= min_rate).then_some(rate).ok_or(format!("only {rate} requests a second"))
    });
    report("requests a second", rate);
    cluster.load.stop();
    cluster.probe();
    let expired = now() + MAX_SHORT_TTL + MAX_SKEW;
    // A majority must free entries too, and the absent node must then bring none back.
    let layout = cluster.layout;
    let absent = (layout.servers == 0 && layout.expiry.is_some()).then_some(0);
    if let Some(absent) = absent {
        cluster.hosts[absent].stop("KILL");
    }
    thread::sleep(expired.saturating_sub(now()));
    let present: Vec<_> = layout.nodes().filter(|node| Some(*node) != absent).collect();
    judge(cluster, &present);
    for node in present {
        eventually(|| is_freed(node));
    }
    if let Some(absent) = absent {
        cluster.hosts[absent].start();
        cluster.probe();
        eventually(|| is_freed(absent));
    }
    sell_out(cluster);
    let counts = judge(cluster, &layout.nodes().collect::<Vec<_>>());
    counts.iter().for_each(|(name, count)| report(name, count));
}

fn keys(cluster: &Cluster) -> Vec<Key> {
    cluster.load.shared().ledger.requests.keys().copied().collect()
}

/// Sends requests to a node, and returns them with their answers.
fn ask(cluster: &Cluster, node: usize, steps: &[(Key, Action)]) -> Vec<Request> {
    let (disk, mut connection) = ((node, cluster.load.shared().disks[node]), None);
    let mut requests = Vec::new();
    // The answers to a longer pipeline might fill the socket before it is sent.
    for steps in steps.chunks(200) {
        let start = now();
        let answers = send(&mut connection, node, steps, false);
        let time = start..now();
        requests.extend(steps.iter().zip(answers).map(|(&(_, action), answer)| Request {
            action,
            disk,
            is_quorum: false,
            time: time.clone(),
            answer,
        }));
    }
    requests
}

/// Waits until some nodes read the same under some keys, and returns the reads of one of them.
fn agreed(cluster: &Cluster, nodes: &[usize], keys: &[Key]) -> Vec<Request> {
    let steps: Vec<_> = keys.iter().map(|key| (*key, Action::Read)).collect();
    eventually(|| {
        let first = ask(cluster, nodes[0], &steps);
        for &node in &nodes[1..] {
            for ((key, one), other) in keys.iter().zip(&first).zip(ask(cluster, node, &steps)) {
                match (&one.answer, &other.answer) {
                    (Answer::Stock { count, .. }, Answer::Stock { count: same, .. }) if count == same => {}
                    (entry @ Answer::Entry { .. }, same) if entry == same => {}
                    _ => return Err(format!("the nodes differ in {key}:\n{one:?}\n{other:?}")),
                }
            }
        }
        Ok(first)
    })
}

/// Waits until all nodes have the same stock. A probe does not show that, since stock is in no shard.
pub(crate) fn await_stock(cluster: &Cluster) -> Vec<(Key, Request)> {
    let mut keys = keys(cluster);
    keys.retain(|key| key.pattern == Pattern::Stock);
    let reads = agreed(cluster, &cluster.layout.nodes().collect::<Vec<_>>(), &keys);
    keys.into_iter().zip(reads).collect()
}

/// Checks each key, and returns figures of what was checked. Logs an example of each violation.
fn judge(cluster: &Cluster, nodes: &[usize]) -> BTreeMap<String, usize> {
    let keys = keys(cluster);
    let reads = agreed(cluster, nodes, &keys);
    let shared = cluster.load.shared();
    let [grace, retention] = cluster.layout.expiry.unwrap_or(DEFAULT_EXPIRY).map(Duration::from_secs);
    let checker = Checker { grace, retention, probes: &shared.ledger.probes, losses: &shared.history.losses };
    let (mut violations, mut counts) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
    let mut count = |name| *counts.entry(name).or_default() += 1;
    for (key, last) in keys.iter().zip(&reads) {
        let (requests, pattern) = (&shared.ledger.requests[key], key.pattern.name());
        for request in requests {
            count(match &request.answer {
                Answer::Refused(code) => format!("applications: refused: {code}"),
                Answer::Unknown => "applications: unknown outcomes".into(),
                _ => format!("applications: acknowledged: {pattern}"),
            });
        }
        match checker.check(key.pattern, requests, last) {
            Ok(Coverage::Full) => count(format!("keys checked in full: {pattern}")),
            Ok(exception) => count(format!("keys checked in part: {exception:?}")),
            Err(violation) => {
                if !violations.contains_key(&violation) {
                    log(&format!("{violation:?}: {key}"));
                    requests.iter().chain([last]).for_each(|request| println!("        {request:?}"));
                }
                *violations.entry(violation).or_default() += 1;
            }
        }
    }
    // A panic with the lock would keep the cluster from saving the history.
    drop(shared);
    assert!(violations.is_empty(), "promises were broken: {violations:?}");
    // A store that refuses everything breaks no promise.
    for key in keys {
        let name = format!("applications: acknowledged: {}", key.pattern.name());
        assert!(counts.get(&name) >= Some(&100), "too few in {name}: {counts:?}");
    }
    counts
}

/// Succeeds if a node stores no more entries than a client can see.
fn is_freed(node: usize) -> Result<(), String> {
    let mut client = Client::new(node);
    let mut redis = |command| client.redis(&[command]).map_err(|error| format!("host {node}: {error}"));
    let visible = redis("KEYS *")?.as_array().unwrap().len();
    let size: usize = redis("DBSIZE")?.as_str().unwrap().parse().unwrap();
    // The metric omits closed shards.
    let stored = client.metric("rejoin_keys")?;
    (size == visible && stored <= visible)
        .then_some(())
        .ok_or(format!("host {node} shows {visible} keys, DBSIZE is {size}, and it stores {stored}"))
}

/// Sells all stock that is left. None may be stranded with a node that has lost its id.
fn sell_out(cluster: &Cluster) {
    eventually(|| {
        let mut left = await_stock(cluster);
        left.retain(|(_, read)| matches!(read.answer, Answer::Stock { count: 1.., .. }));
        let Some((stranded, read)) = left.first() else { return Ok(()) };
        let reads: Vec<_> = left.iter().map(|(key, _)| (*key, Action::Read)).collect();
        for node in cluster.layout.nodes() {
            let sale = |(&(key, _), read): (&(Key, Action), Request)| match read.answer {
                Answer::Stock { here: here @ 1.., .. } => Some((key, Action::Sell(here))),
                _ => None,
            };
            let sales: Vec<_> = reads.iter().zip(ask(cluster, node, &reads)).filter_map(sale).collect();
            for ((key, _), request) in sales.iter().zip(ask(cluster, node, &sales)) {
                cluster.load.shared().ledger.record(*key, request);
            }
        }
        Err(format!("stock is stranded in {} keys, such as {stranded}: {:?}", left.len(), read.answer))
    });
}
