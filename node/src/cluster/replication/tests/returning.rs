//! A node that has missed writes, and gets them from a peer.

use super::*;
use crate::api::redis::would_reset;

fn must_wait(side: &Side, request: &str) -> bool {
    would_reset(&side.db, &request.split(' ').map(str::as_bytes).collect::<Vec<_>>())
}

/// Returns two nodes, that have just connected again. Both keys look expired on the second one. The first has
/// prolonged one of them, and has made some more writes.
fn behind(writes: u16) -> ([Side; 2], [End; 2]) {
    let (mut sides, old_ends) = pair();
    for key in [&b"prolonged"[..], b"expired"] {
        let keys = &mut sides[0].db.keys;
        keys.add_members(key, &[b"old"]).unwrap();
        keys.expire(key, keys.now() + 2_000);
    }
    exchange(&mut sides, &old_ends);
    (0..2).for_each(|at| sides[at].db.cluster.disconnect(old_ends[at]));
    let keys = &mut sides[0].db.keys;
    keys.expire(b"prolonged", NEVER);
    (0..writes).for_each(|n| keys.set_string(&n.to_be_bytes(), StringValue::new(&b"new"[..], NEVER)));
    for side in &mut sides {
        (0..2).for_each(|_| side.pass_second());
        side.iterate();
    }
    let ends = ends(&mut sides);
    assert!(!sides[1].db.keys.has(b"prolonged") && !sides[1].db.cluster.is_starting());
    (sides, ends)
}

#[test]
fn no_write_begins_a_new_value_in_a_key_that_a_peer_may_have_prolonged() {
    let held = [
        "SADD prolonged new",
        "SET expired x NX",
        "HSET expired f v",
        "EVAL return 1 prolonged",
        "SWAPDB 0 1",
    ];
    let served = ["SET prolonged x", "MSET expired x", "DEL prolonged", "SADD other new", "FLUSHALL"];
    // A few writes come from the log, and many by a transfer.
    for writes in [1, 1_000] {
        let (mut sides, ends) = behind(writes);
        while !sides[1].db.keys.has(b"prolonged") && !sides[1].db.keys.is_merging() {
            assert_eq!(held.map(|request| must_wait(&sides[1], request)), [true; 5]);
            assert_eq!(served.map(|request| must_wait(&sides[1], request)), [false; 5]);
            assert!(!sides[1].db.runs_inline(Consistency::One));
            turn(&mut sides, &ends);
        }
        (0..3).for_each(|_| exchange(&mut sides, &ends));
        assert!(sides[1].db.keys.has(b"prolonged") && sides[1].db.runs_inline(Consistency::One));
        assert_eq!(held.map(|request| must_wait(&sides[1], request)), [false; 5]);
    }
}

#[test]
fn a_node_that_is_cut_off_again_takes_all_writes() {
    let ([_, mut side], ends) = behind(1_000);
    side.db.cluster.disconnect(ends[1]);
    side.iterate();
    assert!(!must_wait(&side, "SADD prolonged new"));
}

#[test]
fn a_new_node_is_ready_only_with_the_bounded_counters() {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &["a"])];
    (0..5_000_u16).for_each(|n| _ = sides[0].db.put(&n.to_be_bytes(), 10).unwrap());
    let ends = ends(&mut sides);
    for _ in 0..150 {
        turn(&mut sides, &ends);
        assert!(!sides[1].db.cluster.is_ready() || sides[1].db.stock(&4_999_u16.to_be_bytes()).count == 10);
    }
    assert!(sides[1].db.cluster.is_ready());
}
