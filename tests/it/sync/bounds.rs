//! Settings of 0, 1 and the greatest number.

use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Gossip, Swarm};
use rejoin::{OrSet, Replica, ReplicaId};

use super::net::Pair;

fn replica(id: u128, log: LogBounds) -> Replica<OrSet<u64>> {
    let mut replica = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(id));
    replica.keep_log(log);
    replica
}

/// Sets an option to a number, or to the nearest possible one.
type Setting = fn(&mut Config, u64);

fn size(n: u64) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

const SETTINGS: [(&str, Setting); 15] = [
    ("max_frame", |config, n| config.max_frame = size(n)),
    ("window", |config, n| config.window = size(n)),
    ("retry", |config, n| config.retry = n),
    ("retry_at_most", |config, n| config.retry_at_most = n),
    ("probe", |config, n| config.probe = n),
    ("stall_timeout", |config, n| config.stall_timeout = n),
    ("turn", |config, n| config.turn = n),
    ("work", |config, n| config.max_work_rate = n),
    ("held", |config, n| config.max_buffered = size(n)),
    ("intervals", |config, n| config.intervals = size(n)),
    ("names", |config, n| config.max_new_ids = size(n)),
    ("bytes", |config, n| config.limits.bytes = n),
    ("elements", |config, n| config.limits.elements = n),
    ("replicas", |config, n| config.limits.replicas = size(n)),
    ("memory", |config, n| config.limits.memory = n),
];

/// The options that limit the peer. They may prevent any exchange.
const LIMITS: [&str; 5] = ["intervals", "names", "bytes", "elements", "replicas"];

/// All other settings let two replicas become equal, and none causes a panic.
#[test]
fn links_work_with_the_least_and_the_greatest_settings() {
    for (name, set) in SETTINGS {
        for n in [0, 1, u64::MAX] {
            for log in [LogBounds::default(), LogBounds { entries: 0, bytes: 0 }] {
                let mut pair = Pair::new(replica(1, log), replica(2, log), 3);
                pair.config(|config| set(config, n));
                for n in 0..20 {
                    pair.replicas[0].edit_at(0, |set| set.insert(n));
                    pair.replicas[1].edit_at(0, |set| set.insert(n + 10));
                }
                pair.replicas[1].edit_at(0, |set| set.remove(&15));
                for _ in 0..2_000 {
                    let _refused = pair.try_step();
                }
                let is_equal = pair.replicas[0].state() == pair.replicas[1].state();
                assert!(is_equal || n < 2 && LIMITS.contains(&name), "{name} = {n}, {log:?}");
            }
        }
    }
}

#[test]
fn gossip_works_with_the_least_and_the_greatest_settings() {
    for (fanout, interval, rounds_open) in
        [(0, 0, 0), (1, 1, 1), (usize::MAX, u64::MAX, u64::MAX), (9, 1, u64::MAX)]
    {
        for now in [0, 1, u64::MAX / 2] {
            let mut here = replica(1, LogBounds::default());
            let mut swarm = Swarm::<OrSet<u64>, u8>::new(1, Config::default());
            swarm.gossip(Some(Gossip { peers: vec![1, 2, 3], fanout, interval, rounds_open }));
            here.edit_at(0, |set| set.insert(1));
            for _ in 0..9 {
                while swarm.poll_frame(&mut here, now).is_some() {}
            }
            swarm.set_max_links(0);
            assert!(!swarm.handle_frame(&mut here, now, 9, b"no frame").unwrap_or(false));
        }
    }
}
