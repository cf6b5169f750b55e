//! Transfers in a store with several shards.

use super::*;

const KEYS: u16 = 1_000;

/// Returns two nodes with four shards, of which the second has just begun to receive the keys of the first.
fn joining() -> ([Side; 2], [End; 2]) {
    let sharding = Sharding::try_from(4).unwrap();
    let mut sides = [Side::with_shards("a", &["new"], sharding), Side::with_shards("new", &[], sharding)];
    let keys = &mut sides[0].db.keys;
    for n in 0..KEYS {
        keys.set_string(&n.to_be_bytes(), StringValue::new(&b"old"[..], keys.now() + 3_600_000));
        keys.add_members(b"large", &[&n.to_be_bytes()]).unwrap();
    }
    let ends = ends(&mut sides);
    while sides[1].db.keys.received_steps() == 0 {
        turn(&mut sides, &ends);
    }
    (sides, ends)
}

fn are_equal([a, new]: &[Side; 2]) -> bool {
    let mut shards = a.db.keys.shards().iter().zip(new.db.keys.shards());
    !new.db.keys.is_merging() && shards.all(|(theirs, own)| theirs.version() == own.version())
}

#[test]
fn shards_arrive_in_small_steps_and_a_key_is_seen_whole() {
    let (mut sides, ends) = joining();
    let (mut stored, mut percents) = (0, Vec::new());
    while !are_equal(&sides) {
        turn(&mut sides, &ends);
        let Db { keys, cluster, .. } = &mut *sides[1].db;
        percents.extend(cluster.transfers(keys).iter().map(|progress| progress.percent));
        let before = std::mem::replace(&mut stored, keys.stored());
        assert!(stored - before < 50, "{before} keys, and then {stored}");
        if keys.merge(b"large") {
            assert!(keys.set(b"large").unwrap().is_none_or(|members| members.len() == usize::from(KEYS)));
        }
    }
    assert!(percents.first() < Some(&20) && percents.iter().max() > Some(&80), "{percents:?}");
    assert_eq!(sides[1].db.keys.len(), usize::from(KEYS) + 1);
    sides[1].db.keys.assert_invariants();
}

#[test]
fn writers_are_slowed_until_the_shards_have_arrived() {
    let (mut sides, ends) = joining();
    turn(&mut sides, &ends);
    assert!(flood(&mut sides[0]) < 40);
    while !are_equal(&sides) {
        turn(&mut sides, &ends);
    }
    (0..5).for_each(|_| sides[0].pass_second());
    exchange(&mut sides, &ends);
    assert_eq!(flood(&mut sides[0]), 40);
}

#[test]
fn writers_go_on_as_the_peer_gets_their_writes_after_a_transfer() {
    let (mut sides, ends) = joining();
    while !are_equal(&sides) {
        turn(&mut sides, &ends);
    }
    for _ in 0..5 {
        flood(&mut sides[0]);
        (0..20).for_each(|_| turn(&mut sides, &ends));
        assert!(!sides[0].db.keys.is_backlogged());
    }
}
