//! Clocks that stand still or jump, and polls that come late.

use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Link};
use rejoin::{OrSet, Replica, ReplicaId};

use super::net::Pair;

fn replica(id: u128) -> Replica<OrSet<u64>> {
    let mut replica = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(id));
    replica.keep_log(LogBounds::default());
    replica
}

/// Returns two replicas that are connected and equal.
fn pair() -> Pair<OrSet<u64>> {
    let mut pair = Pair::new(replica(1), replica(2), 3);
    pair.replicas[0].edit_at(0, |set| set.insert(0));
    pair.run();
    pair
}

/// A process is suspended for a while, or its timers fire late.
#[test]
fn a_late_poll_does_not_ask_for_another_at_once() {
    for late in [100, 700, 900, 1_500, 10_000, 1_000_000, 100_000_000] {
        let mut pair = pair();
        let (link, replica, start) = (&mut pair.links[0], &mut pair.replicas[0], pair.now);
        for n in 1..=5 {
            replica.edit_at(0, |set| set.insert(n));
            assert!(link.poll_frame(replica, start + n).is_some());
        }
        let mut now = start + late;
        for _ in 0..50 {
            while link.poll_frame(replica, now).is_some() {}
            let next = link.poll_timeout().unwrap();
            assert!(next > now, "at {now}, the next poll is due at {next}");
            now = next;
        }
    }
}

/// The first event that arrives shows that the network works again. So the others must not wait for
/// their timeouts.
#[test]
fn after_an_outage_all_lost_events_arrive_together() {
    for (outage, probe) in [300, 1_000, 3_000, 10_000, 60_000].map(|outage| (outage, 3_600_000)) {
        let mut pair = Pair::new(replica(1), replica(2), 3);
        pair.config(|config| config.probe = probe);
        pair.run();
        pair.loss = 100;
        for n in 1..=3 {
            pair.replicas[0].edit_at(0, |set| set.insert(n));
            pair.step();
        }
        (0..outage).for_each(|_| pair.step());
        pair.loss = 0;
        while !pair.replicas[1].state().contains(&1) {
            pair.step();
        }
        let first = pair.now;
        while pair.replicas[0].version() != pair.replicas[1].version() {
            pair.step();
        }
        let rest = pair.now - first;
        assert!(rest <= 2 * Config::default().retry, "{rest} ms after an outage of {outage} ms");
    }
}

#[test]
fn no_time_is_too_late_and_no_wait_too_long() {
    let waits = [1, 200, u64::MAX / 2, u64::MAX];
    for (retry, stall_timeout) in
        waits.into_iter().flat_map(|retry| waits.map(|stall_timeout| (retry, stall_timeout)))
    {
        for start in [0, 1 << 40, u64::MAX - 100] {
            let mut pair = Pair::new(replica(1), replica(2), 3);
            pair.config(|config| {
                (config.retry, config.retry_at_most, config.probe) = (retry, retry, stall_timeout);
                config.stall_timeout = stall_timeout;
            });
            pair.now = start;
            for n in 0..50 {
                pair.replicas[0].edit_at(0, |set| set.insert(n));
                pair.step();
            }
            assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
        }
    }
}

/// A clock that is set back causes a delay, and nothing else.
#[test]
fn a_clock_may_be_set_back() {
    let mut pair = pair();
    pair.now += 1_000_000;
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    pair.run();
    pair.now -= 1_000_000;
    pair.replicas[1].edit_at(0, |set| set.insert(2));
    pair.run();
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
}

/// The transfer of a state takes longer than the timeout for a peer that makes no progress.
#[test]
fn a_long_transfer_continues_while_it_makes_progress() {
    for first in [0, 1] {
        let mut config = Config::default();
        (config.max_frame, config.window, config.retry, config.stall_timeout) = (1_000, 4_000, 3_000, 5_000);
        let mut replicas = [replica(1), replica(2)];
        replicas[first].edit_at(0, |set| set.extend(0..20_000));
        replicas.iter_mut().for_each(|replica| {
            replica.keep_log(rejoin::replica::LogBounds { entries: 0, bytes: 0 });
        });
        let mut links = [1, 2].map(|n| Link::<OrSet<u64>>::new(n, config.clone()));
        let mut wires = [std::collections::VecDeque::new(), std::collections::VecDeque::new()];
        // Each direction carries one frame in 500 ms.
        for now in (0..200_000).step_by(500) {
            for from in [0, 1] {
                while let Some(frame) = links[from].poll_frame(&mut replicas[from], now) {
                    wires[from].push_back(frame);
                }
            }
            for from in [0, 1] {
                if let Some(frame) = wires[from].pop_front() {
                    links[1 - from].handle_frame(&mut replicas[1 - from], now, &frame).unwrap();
                }
            }
        }
        assert_eq!(replicas[0].version(), replicas[1].version());
    }
}
