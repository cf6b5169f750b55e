//! Each fault of the engine on its own, under load. A node with an empty disk must afterwards read
//! every acknowledged write.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::client::Client;
use crate::cluster::{Cluster, Layout};
use crate::fault::Fault;
use crate::history::TAGS;
use crate::load::filling;
use crate::nats::{Stream, Subscription};
use crate::sandbox::{eventually, isolated, now, report};

/// Declares two tests for each function, which returns a cluster that is about to heal.
macro_rules! tests {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            fn one_server() {
                super::heals(super::$name, 1);
            }

            #[test]
            fn three_servers() {
                super::heals(super::$name, 3);
            }
        }
    )*};
}

tests!(
    all_killed,
    stream_deleted,
    messages_deleted,
    old_stores_restored,
    slow_consumer,
    absent_for_an_hour,
    two_nodes_compact,
    hub_away,
);

fn heals(fault: fn(Layout) -> Cluster, servers: usize) {
    isolated(|| {
        let mut cluster = fault(Layout { lazy: 3, servers, evicts: true, ..Layout::default() });
        let begun = now();
        cluster.converge();
        cluster.probe();
        report("ms to heal", now().saturating_sub(begun).as_millis());
        cluster.resume();
        cluster.load.advance(30);
        cluster.finish();
    });
}

/// Lets a fault last until the nodes have acknowledged some requests in spite of it.
fn during(layout: Layout, fault: &Fault) -> Cluster {
    let mut cluster = Cluster::start(layout, 0);
    fault.inject(&mut cluster);
    cluster.load.advance(30);
    fault.mend(&mut cluster);
    cluster
}

/// Lets the engine lose data while no client writes, so that the nodes must notice by themselves.
fn unnoticed(layout: Layout, fault: &Fault) -> Cluster {
    let mut cluster = Cluster::start(layout, 0);
    cluster.load.stop();
    cluster.probe();
    fault.inject(&mut cluster);
    cluster
}

/// Writes enough to a shard that every second call causes a snapshot.
fn pad(node: usize, tag: usize) {
    eventually(|| Client::new(node).put(&format!("{{{tag}}}padding"), &filling(256 << 10)));
}

/// The leader stays away, so the other two servers must take over.
#[test]
fn leader_killed() {
    let kill = |layout: Layout| {
        let mut cluster = Cluster::start(layout, 0);
        Fault::Kill(vec![Stream::find(layout.servers().start).leader]).inject(&mut cluster);
        cluster
    };
    heals(kill, 3);
}

fn all_killed(layout: Layout) -> Cluster {
    during(layout, &Fault::Kill(layout.servers().collect()))
}

fn stream_deleted(layout: Layout) -> Cluster {
    unnoticed(layout, &Fault::DeleteStream)
}

fn messages_deleted(layout: Layout) -> Cluster {
    unnoticed(layout, &Fault::DeleteMessages)
}

fn old_stores_restored(layout: Layout) -> Cluster {
    during(layout, &Fault::Rewind)
}

fn hub_away(layout: Layout) -> Cluster {
    let fault = Fault::Partition(vec![layout.leaf()], layout.servers().collect());
    let mut cluster = Cluster::start(Layout { has_leaf: true, ..layout }, 0);
    fault.inject(&mut cluster);
    cluster.load.advance(60);
    let mut behind_leaf = Client::new(0);
    eventually(|| behind_leaf.put("{0}apart", "written"));
    behind_leaf.get("/v1/keys/{0}apart?consistency=quorum").unwrap_err();
    fault.mend(&mut cluster);
    cluster
}

/// A node reads nothing, until its server has dropped messages for it.
fn slow_consumer(layout: Layout) -> Cluster {
    let mut cluster = Cluster::start(layout, 0);
    Fault::Pause(0).inject(&mut cluster);
    eventually(|| {
        (0..4).for_each(|tag| pad(1, tag));
        thread::sleep(Duration::from_millis(500));
        let is_dropped = |server: usize| {
            let node = format!("{}:", crate::host::address(0));
            cluster.hosts[server]
                .output()
                .lines()
                .any(|line| line.contains("Slow Consumer") && line.contains(&node))
        };
        layout.servers().any(is_dropped).ok_or("no server reports a slow consumer".into())
    });
    Fault::Pause(0).mend(&mut cluster);
    cluster
}

/// A node is cut off and takes writes, while the others purge messages that it has not read. The
/// hour is faked: the wall clocks of the nodes jump, and those of the servers do not.
fn absent_for_an_hour(layout: Layout) -> Cluster {
    let mut cluster = Cluster::start(layout, 0);
    let fault = Fault::Partition(vec![0], layout.servers().collect());
    fault.inject(&mut cluster);
    cluster.load.advance(30);
    let stream = Stream::find(layout.servers().start);
    layout.nodes().for_each(|node| Fault::Clock(node, 3_600).inject(&mut cluster));
    // The loader only warns if it cannot preload the library that fakes clocks.
    eventually(|| {
        let offset = Client::new(0).metric("rejoin_clock_offset_milliseconds")?;
        (offset >= 3_000_000).ok_or("the clock has not jumped".into())
    });
    eventually(|| {
        (0..TAGS).for_each(|tag| pad(1, tag));
        thread::sleep(Duration::from_secs(1));
        let first = stream.request("MSG.GET", &json!({"seq": 1, "next_by_subj": "rejoin.shards.*.*.delta"}));
        let first = first?["message"]["seq"].as_u64().unwrap();
        (first > stream.last).ok_or(format!("delta {first} is not purged"))
    });
    // No connection survives an hour, and this one would still deliver the purged messages.
    for server in layout.servers() {
        cluster.hosts[server].drop_connections(0);
    }
    fault.mend(&mut cluster);
    cluster
}

/// Two nodes fill one shard, until both have tried to replace the same pointer.
fn two_nodes_compact(layout: Layout) -> Cluster {
    let cluster = Cluster::start(layout, 0);
    // A subscriber also receives the messages that the stream refuses.
    let mut pointers = Subscription::open(layout.servers().start, "rejoin.shards.*.*.pointer").unwrap();
    let mut replaced = BTreeSet::new();
    eventually(|| {
        thread::scope(|scope| {
            for node in [0, 1] {
                scope.spawn(move || (0..4).for_each(|_| pad(node, 0)));
            }
        });
        while let Ok(pointer) = pointers.message() {
            let expected =
                pointer.lines().find_map(|line| line.strip_prefix("Nats-Expected-Last-Subject-Sequence: "));
            // The first pointers of all shards expect 0.
            if expected.is_some_and(|expected| expected != "0" && !replaced.insert(expected.to_owned())) {
                return Ok(());
            }
        }
        Err(format!("none of {} snapshots had a rival", replaced.len()))
    });
    cluster
}
