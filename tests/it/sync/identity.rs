//! Replicas that have forgotten writes, and copies with one id.

use rejoin::replica::LogBounds;
use rejoin::{Causal, Counter, Replica, ReplicaId};

use super::net::Pair;

fn replica(id: u128) -> Replica<Counter> {
    let next = std::sync::atomic::AtomicU32::new(0);
    let ids = move || {
        let n = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        ReplicaId::from_u128(id + u128::from(n) * 1_000)
    };
    let mut replica = Replica::<Counter>::with_ids(Causal::default(), ids);
    replica.keep_log(LogBounds::default());
    replica
}

/// Returns an old copy of the identity and the state, like a backup that is resumed by mistake.
fn copy(of: &Replica<Counter>) -> Replica<Counter> {
    let (identity, state) = (of.identity(), of.state());
    let bytes = serde_json::to_string(identity).unwrap();
    let next = std::sync::atomic::AtomicU32::new(1);
    let ids = move || {
        ReplicaId::from_u128(0xC0_FFEE + u128::from(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed)))
    };
    Replica::resume_with_ids(serde_json::from_str(&bytes).unwrap(), state.clone(), ids)
}

#[test]
fn a_replica_that_learns_of_forgotten_writes_takes_a_new_id() {
    let (mut shop, branch) = (replica(1), replica(2));
    shop.edit_at(0, |count| count.add(1));
    let backup = copy(&shop);
    shop.edit_at(0, |count| count.add(10));
    let mut pair = Pair::new(shop, branch, 5);
    pair.run();

    // The disk of the shop breaks, and the shop continues from the backup under its old id. It
    // receives the version of the branch before the events.
    let old = backup.id();
    pair.replace(0, backup);
    pair.authenticate();
    while pair.replicas[0].renewed().is_none() {
        pair.step();
        assert!(pair.now < 100_000, "it is detected");
    }
    pair.replicas[0].edit_at(0, |count| count.add(100));
    assert_ne!(pair.replicas[0].id(), old);
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.get()), [111, 111]);
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
}

#[test]
fn a_fork_writes_under_an_id_of_its_own() {
    let mut shop = replica(1);
    shop.edit_at(0, |count| count.add(1));
    let fork = shop.fork();
    assert_ne!(shop.id(), fork.id());
    let mut pair = Pair::new(shop, fork, 5);
    pair.replicas[0].edit_at(0, |count| count.add(10));
    pair.replicas[1].edit_at(0, |count| count.add(100));
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.get()), [111, 111]);
}

/// The parent writes without storing, and the fork stores and sends this event. Then the parent
/// crashes, restarts from its disk, and writes again: one event would have two values.
#[test]
fn a_fork_does_not_send_what_its_parent_has_not_stored() {
    let (mut shop, branch) = (replica(1), replica(2));
    shop.edit_at(0, |count| count.add(1));
    let disk = copy(&shop);
    shop.stored(shop.mark());
    shop.edit_at(0, |count| count.add(10));
    let mut fork = shop.fork();
    fork.stored(fork.mark());
    assert!(!fork.is_stored(), "its parent has not stored what it knows");
    let mut fork_of_fork = fork.fork();
    fork_of_fork.stored(fork_of_fork.mark());
    let mut pair = Pair::new(fork, branch, 5);
    for now in (0..100_000).step_by(100) {
        assert!(pair.links[0].poll_frame(&mut pair.replicas[0], now).is_none());
    }
    drop(shop);
    let [fork, branch] = pair.replicas;
    let mut restored = disk;
    restored.edit_at(0, |count| count.add(100));
    let mut pair = Pair::new(restored, branch, 6);
    pair.run();
    assert_eq!(pair.replicas.each_ref().map(|replica| replica.get()), [101, 101]);
    assert!(!fork.is_stored() && !fork_of_fork.is_stored(), "and they never will be");
}

#[test]
fn a_fork_speaks_when_both_are_stored() {
    let mut shop = replica(1);
    let fork = shop.fork();
    assert!(fork.is_stored(), "the application does not store its replicas");
    shop.stored(shop.mark());
    shop.edit_at(0, |count| count.add(1));
    let mut fork = shop.fork();
    fork.stored(fork.mark());
    let mut fork_of_fork = fork.fork();
    fork_of_fork.stored(fork_of_fork.mark());
    shop.edit_at(0, |count| count.add(1));
    assert!(!fork.is_stored() && !fork_of_fork.is_stored());
    shop.stored(shop.mark());
    assert!(fork.is_stored() && fork_of_fork.is_stored());
    shop.edit_at(0, |count| count.add(1));
    assert!(fork.is_stored(), "the fork does not know the later write");
    let fork = shop.fork();
    shop.stored(shop.mark());
    assert!(!fork.is_stored(), "the fork must be stored itself");
}
