//! Replicas that write all the time, while their disks are some steps behind.

use alloc::collections::VecDeque;

use super::*;
use crate::replica::Mark;

/// Writes on both sides at each step, and confirms each write four steps later, until both sides
/// have the events that the other had at the start. Then checks the states.
fn run_busy<T: Replicated>(
    mut pair: Pair<T>,
    write: impl Fn(&mut Replica<T>, u64),
    is_done: impl Fn(&Replica<T>) -> bool,
) -> Pair<T> {
    let mut disks = [(); 2].map(|()| VecDeque::<Mark>::new());
    pair.replicas.iter_mut().for_each(|replica| replica.stored(replica.mark()));
    let before = [0, 1].map(|side: usize| pair.replicas[side].version().clone());
    for step in 0..2_000 {
        for (replica, disk) in pair.replicas.iter_mut().zip(&mut disks) {
            write(replica, step);
            disk.push_back(replica.mark());
            if disk.len() > 4 {
                replica.stored(disk.pop_front().unwrap());
            }
            assert!(!replica.is_stored());
        }
        pair.step();
        if (0..2).all(|side| pair.replicas[side].has(&before[1 - side]) && is_done(&pair.replicas[side])) {
            return pair;
        }
    }
    panic!("they come to an end: {:?}", pair.links);
}

#[test]
fn busy_replicas_exchange_whole_states() {
    let mut pair = Pair::new([replica::<GCounter>(1), replica(2)], &Config::default());
    for replica in &mut pair.replicas {
        replica.keep_log(NO_LOG);
        replica.edit_at(0, |likes| likes.increment(1).unwrap());
    }
    let pair =
        run_busy(pair, |likes, _| drop(likes.edit_at(0, |likes| likes.increment(1).unwrap())), |_| true);
    assert!(pair.links.iter().any(|link| link.stats().states > 0) && pair.now < 1_000, "at {}", pair.now);
}

#[test]
fn busy_replicas_compare_their_states() {
    let pair =
        run_busy(beyond_the_log(), |set, n| drop(set.edit_at(0, |set| set.insert(1_000_000 + n))), |_| true);
    assert!(
        pair.links.iter().any(|link| link.stats().comparisons > 0) && pair.now < 1_000,
        "at {}",
        pair.now
    );
}

#[test]
fn busy_replicas_exchange_events() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas.iter_mut().for_each(|replica| drop(replica.edit_at(0, |set| set.insert(1))));
    let pair = run_busy(pair, |set, n| drop(set.edit_at(0, |set| set.insert(10 + n))), |_| true);
    assert!(pair.now < 100, "at {}", pair.now);
}

#[test]
fn busy_members_settle_common_events() {
    let mut berlin = replica::<Group<Counter>>(1).found_group();
    let lyon = berlin.fork_member();
    let pair = Pair::new([berlin, lyon], &Config { probe: 20, ..Config::default() });
    let write = |member: &mut Replica<Group<Counter>>, _| {
        member.edit_at(0, |shared| shared.data.add(1));
        member.settle_stable();
    };
    let pair = run_busy(pair, write, |member| member.state().horizon().dot_count() > 100);
    assert!(pair.now < 1_000, "at {}", pair.now);
}
