//! A node that has missed writes, and gets them from a peer.

use std::collections::BTreeSet;

use super::*;
use crate::api::redis::would_reset;
use crate::keyspace::database::Database;

pub(super) fn must_wait(side: &Side, request: &str) -> bool {
    would_reset(&side.db, Database::default(), &request.split(' ').map(str::as_bytes).collect::<Vec<_>>())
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
        "EVAL return 0",
        "SWAPDB 0 1",
    ];
    let served = [
        "SET prolonged x",
        "MSET expired x",
        "DEL prolonged",
        "SADD other new",
        "FLUSHALL",
        "EVAL_RO return 0",
    ];
    // A few writes come from the log, and many by a transfer.
    for writes in [1, 1_000] {
        let (mut sides, ends) = behind(writes);
        while !sides[1].db.keys.has(b"prolonged") && !sides[1].db.keys.is_merging() {
            assert_eq!(held.map(|request| must_wait(&sides[1], request)), [true; 6]);
            assert_eq!(served.map(|request| must_wait(&sides[1], request)), [false; 6]);
            assert!(!sides[1].db.runs_inline(Consistency::One));
            turn(&mut sides, &ends);
        }
        (0..3).for_each(|_| exchange(&mut sides, &ends));
        assert!(sides[1].db.keys.has(b"prolonged") && sides[1].db.runs_inline(Consistency::One));
        assert_eq!(held.map(|request| must_wait(&sides[1], request)), [false; 6]);
    }
}

#[test]
fn a_long_absence_holds_only_the_scripts_that_declare_an_expired_key() {
    let ([_, mut side], _) = behind(1_000);
    side.db.keys.set_now(side.db.keys.now() + 5_000);
    assert_eq!(["EVAL return 0", "EVAL return 1 expired"].map(|it| must_wait(&side, it)), [false, true]);
}

#[test]
fn a_node_that_is_cut_off_again_takes_all_writes() {
    let ([_, mut side], ends) = behind(1_000);
    side.db.cluster.disconnect(ends[1]);
    side.iterate();
    assert!(!must_wait(&side, "SADD prolonged new"));
}

#[test]
fn a_salvaged_node_that_has_lost_its_list_is_neither_ready_nor_its_own_quorum() {
    let mut identity = Identity::new("salvaged");
    (identity.has_had_members, identity.is_joining) = (true, true);
    let settings = Settings { name: "salvaged".into(), identity, ..Settings::default() };
    let db = Box::new(Db::in_memory(Keyspace::new(Sharding::default()), settings));
    let mut sides = [Side::new("a", &["salvaged"]), Side { db, sent: Queues::default() }];
    let mut quorum = sides[1].ask(QUORUM);
    (0..50).for_each(|_| sides[1].iterate());
    let Db { cluster, keys, .. } = &mut *sides[1].db;
    assert!(cluster.is_joining() && cluster.lacks_old_writes(keys, false));
    assert!(quorum.outcome().unwrap().shortfall.is_some());
    let ends = ends(&mut sides);
    exchange(&mut sides, &ends);
    assert!(sides[1].db.cluster.is_ready());
}

#[test]
fn a_replaced_node_is_no_part_of_the_majority_that_purges_after_the_grace() {
    for is_replaced in [false, true] {
        let (mut sides, ends) = pair();
        if is_replaced {
            let Db { cluster, keys, .. } = &mut *sides[0].db;
            keys.edit_members(&|members| _ = members.addresses.insert((NodeId(6), "b".into())));
            cluster.set_member_state(keys, NodeId(6), MemberState::Retired);
        }
        let keys = &mut sides[0].db.keys;
        keys.edit_members(&|members| _ = members.addresses.insert((NodeId(7), "away".into())));
        keys.set_string(b"session", StringValue::new(&b"x"[..], keys.now() + 1));
        sides[1].db.cluster.identity.copy_writers = Some(BTreeSet::new());
        sides[0].db.cluster.links.all.values_mut().for_each(|open| open.reports.fill(None));
        sides.iter_mut().for_each(|side| side.db.cluster.periods.retention = 3_600_000);
        (0..14).for_each(|_| exchange(&mut sides, &ends));
        assert_eq!(sides.map(|side| side.db.keys.has_expired_values()), [is_replaced; 2]);
    }
}

#[test]
fn a_node_whose_join_is_cut_before_the_list_of_members_does_not_act_alone() {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &[])];
    (0..2_000_u16).for_each(|n| _ = sides[0].db.put(&n.to_be_bytes(), 10).unwrap());
    let ends = ends(&mut sides);
    (0..8).for_each(|_| turn(&mut sides, &ends));
    let [old, new] = &mut sides;
    assert_eq!(new.db.cluster.transfers(&new.db.keys).len(), 1);
    assert!(new.db.keys.listed().all(|id| id != old.db.cluster.id()));
    new.db.cluster.disconnect(ends[1]);
    (0..2).for_each(|_| new.iterate());
    let mut quorum = new.ask(QUORUM);
    new.iterate();
    assert!(new.db.cluster.is_joining() && new.db.cluster.may_have_members(0));
    assert!(quorum.outcome().unwrap().shortfall.is_some());
}

#[test]
fn a_new_node_is_ready_only_with_the_bounded_counters() {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &["a"])];
    (0..2_000_u16).for_each(|n| _ = sides[0].db.put(&n.to_be_bytes(), 10).unwrap());
    let ends = ends(&mut sides);
    assert!((0..1_000).any(|_| {
        turn(&mut sides, &ends);
        sides[1].db.cluster.is_ready()
    }));
    // The counters are merged in steps. The list, and each counter that is used, comes first.
    let [old, new] = &mut sides;
    assert!(new.db.keys.listed().any(|id| id == old.db.cluster.id()));
    assert_eq!(new.db.stock(&1_999_u16.to_be_bytes()).count, 10);
    assert_eq!(new.db.put(&1_500_u16.to_be_bytes(), 1).unwrap().count, 11);
    (0..2_000_u16).step_by(100).for_each(|n| _ = old.db.take(&n.to_be_bytes(), 3).unwrap());
    (0..2).for_each(|_| turn(&mut sides, &ends));
    assert!(sides[1].db.keys.cluster().is_merging());
    (0..10).for_each(|_| exchange(&mut sides, &ends));
    let [old, new] = &mut sides;
    assert!(old.db.keys.cluster().state() == new.db.keys.cluster().state());
    assert_eq!(old.db.stock(&1_500_u16.to_be_bytes()).count, 8);
}

#[test]
fn a_new_node_has_joined_although_all_events_arrive_with_the_first_report() {
    let mut sides = [Side::new("new", &[]), Side::new("a", &["new"])];
    sides[0].db.cluster.readiness.is_joining = true;
    sides[1].db.keys.set_string(b"key", StringValue::new(&b"old"[..], NEVER));
    let ends = ends(&mut sides);
    // The report is taken only when the events are there.
    for has_reported in [true, false] {
        sides[0].db.cluster.links.all.values_mut().for_each(|open| open.has_reported = has_reported);
        exchange(&mut sides, &ends);
        assert!(sides[0].db.keys.has(b"key"));
    }
    assert!(sides[0].db.cluster.last_catch_up().unwrap().lacks_chunks);
}

#[test]
fn the_log_for_an_absent_member_can_be_given_up() {
    let (mut sides, ends) = pair();
    sides[0].db.keys.set_string(b"known", StringValue::new(&b"x"[..], NEVER));
    exchange(&mut sides, &ends);
    let [side, _] = &mut sides;
    side.db.cluster.disconnect(ends[0]);
    (0..20).for_each(|_| side.iterate());
    side.db.keys.set_string(b"missed", StringValue::new(&b"x"[..], NEVER));
    let mut log_len = |is_given_up| {
        if is_given_up {
            side.db.cluster.keep_no_log_for_absent();
        }
        (0..20).for_each(|_| side.iterate());
        side.db.keys.replica(0).log_len().0
    };
    assert_eq!([false, true].map(|is_given_up| log_len(is_given_up) > 0), [true, false]);
}

#[test]
fn an_older_copy_holds_only_the_requests_for_the_database_of_a_counter() {
    let mut sides = [Side::new("a", &["b"]), Side::new("copy", &["a", "away"])];
    sides[1].db.cluster.identity.copy_writers = Some([].into());
    let second = Database::new(2).unwrap();
    increment(&mut sides[0], &second.key(b"n"));
    let ends = ends(&mut sides);
    pass_seconds(&mut sides, &ends);
    for request in ["COPY a n DB 2 REPLACE", "COPY a n DB 1 DB 2", "MOVE n 2", "SWAPDB 1 2", "FLUSHALL"] {
        assert!(must_wait(&sides[1], request), "{request}");
    }
    for request in ["COPY a n", "COPY n a DB 2", "MOVE n 1", "SWAPDB 0 1", "FLUSHDB"] {
        assert!(!must_wait(&sides[1], request), "{request}");
    }
    assert!(would_reset(&sides[1].db, second, &[b"FLUSHDB"]));
}

#[test]
fn a_large_write_that_was_missed_comes_by_a_transfer() {
    for (count, len, is_transferred) in [(9, 1 << 20, false), (1, 9 << 20, true)] {
        let (mut sides, old_ends) = pair();
        exchange(&mut sides, &old_ends);
        (0..2).for_each(|at| sides[at].db.cluster.disconnect(old_ends[at]));
        for _ in 0..count {
            sides[0].db.keys.set_fields(b"large", &[[b"field", &vec![7; len]]]).unwrap();
            sides[0].db.keys.end_request();
        }
        (0..30).for_each(|_| sides[0].iterate());
        let version = sides[1].db.keys.replica(0).version();
        assert_eq!(sides[0].db.keys.replica(0).reaches(version), !is_transferred);
        let ends = ends(&mut sides);
        (0..3).for_each(|_| exchange(&mut sides, &ends));
        assert_eq!(sides[1].db.keys.field(b"large", b"field").unwrap().unwrap().len(), len);
    }
}
