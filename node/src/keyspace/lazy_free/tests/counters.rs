//! Removals of counters that other nodes increment.

use super::*;

#[test]
fn a_node_that_catches_up_resets_no_increment_that_arrives_during_a_removal() {
    type Write = fn(&mut Keyspace, &[u8], i64);
    let increments: [Write; 2] = [
        |keys, name, by| _ = keys.increment_field(KEY, name, by).unwrap(),
        |keys, name, by| _ = keys.increment_score(KEY, name, by as f64 / 2.0, Condition::default()).unwrap(),
    ];
    let removals: [fn(&mut Keyspace); 3] = [
        |keys| assert!(keys.delete_lazily(KEY)),
        |keys| assert!(keys.hide_all(Database::default(), keys.sharding.all())),
        |keys| keys.set_string(KEY, StringValue::new(&b"x"[..], NEVER)),
    ];
    let names = || (0..3 * MAX_REMOVED_MEMBERS).map(usize::to_be_bytes);
    for increment in increments {
        let mut full = keyspace();
        names().for_each(|name| increment(&mut full, &name, 1));
        for (row, remove) in removals.into_iter().enumerate() {
            let [mut here, mut there] = [keyspace(), keyspace()];
            [&mut here, &mut there].into_iter().for_each(|keys| merge(keys, &full));
            here.set_catching_up(true);
            here.allow_parts();
            remove(&mut here);
            // More counters stay than a part has. The last one is new.
            let later = names().take(MAX_REMOVED_MEMBERS + 1).chain(names().next_back()).chain([[0xff; _]]);
            let (before, later) = (there.watch(0), later.collect::<Vec<_>>());
            later.iter().for_each(|name| increment(&mut there, name, 100));
            let increments = there.token(KEY);
            merge(&mut here, &there);
            while here.is_removing() {
                let len = here.members_of(KEY);
                here.remove_some(&KEY.into());
                assert!(len - here.members_of(KEY) <= MAX_REMOVED_MEMBERS, "row {row}");
                here.flush_some();
            }
            assert_eq!(here.members_of(KEY), later.len(), "row {row}");
            let mut kept = here.token(KEY);
            kept.union(&before);
            assert!(kept.covers(&increments), "row {row}");
            merge(&mut there, &here);
            assert_eq!(there.token(KEY), here.token(KEY), "row {row}");
            here.assert_invariants();
        }
    }
}

#[test]
fn a_node_that_catches_up_flushes_no_number_that_another_one_increments_meanwhile() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..=MAX_REMOVED_MEMBERS).for_each(|n| _ = here.increment(&n.to_be_bytes(), 1).unwrap());
    here.set_string(KEY, StringValue::new(&b"20"[..], NEVER));
    here.increment(KEY, 3).unwrap();
    merge(&mut there, &here);
    here.set_catching_up(true);
    assert!(here.hide_all(Database::default(), here.sharding.all()));
    there.increment(KEY, 100).unwrap();
    merge(&mut here, &there);
    while !here.flush_some() {}
    assert!(here.len() == 1 && *here.text(KEY).unwrap().unwrap() == *b"123");
}

#[test]
fn a_stored_result_resets_no_increment_that_arrives_while_its_node_catches_up() {
    let stores: [fn(&mut Keyspace); 2] = [
        |keys| {
            keys.store_sorted(
                KEY,
                [b"a", b"z"].map(|it| (Total::new(5.0), it[..].into())).into(),
                "zunionstore",
            )
        },
        |keys| keys.restore(KEY, Value::Sorted([b"a", b"z"].map(|it| (5.0, it[..].into())).into()), NEVER),
    ];
    for store in stores {
        let (mut here, mut there) = (keyspace(), keyspace());
        let add = |keys: &mut Keyspace, name: &[u8], by| {
            keys.increment_score(KEY, name, by, Condition::default()).unwrap();
        };
        (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| add(&mut here, &n.to_be_bytes(), 1.0));
        [b"a", b"z"].into_iter().for_each(|name| add(&mut here, name, 1.0));
        merge(&mut there, &here);
        here.set_catching_up(true);
        here.allow_parts();
        here.allow_deferral();
        store(&mut here);
        assert!(!here.end_deferral(0) && !here.remove_some(&KEY.into()));
        [b"n", b"z"].into_iter().for_each(|name| add(&mut there, name, 100.0));
        merge(&mut here, &there);
        while !here.remove_some(&KEY.into()) {}
        merge(&mut there, &here);
        for keys in [&here, &there] {
            let ranks = keys.ranks(KEY).unwrap();
            let rows: Vec<_> = ranks.rows(0..9).map(|(score, name)| (name[0], score.get())).collect();
            assert_eq!(rows, [(b'a', 5.0), (b'n', 100.0), (b'z', 106.0)]);
        }
    }
}

#[test]
fn the_removal_of_a_hot_counter_names_few_increments() {
    let removals: [fn(&mut Keyspace); 4] = [
        |keys| assert!(keys.delete(KEY)),
        |keys| keys.set_string(KEY, StringValue::new(&b"0"[..], NEVER)),
        |keys| keys.clear(Database::default(), 0..1),
        |keys| {
            keys.expire(KEY, keys.now + 1);
            keys.now += 1;
            let version = keys.all[0].version().clone();
            keys.purge(0, &Permit { version, time: keys.now, keeps_deadlines: false }, None, None);
        },
    ];
    let send = |from: &Keyspace, to: &mut Keyspace| {
        let before = to.watch(0);
        let delta = from.all[0].since(&before).unwrap();
        let len = delta.encode().len();
        to.all[0].apply(delta);
        to.merged(0, &before);
        len
    };
    let other = &*Database::new(1).unwrap().key(b"other");
    for remove in removals {
        let [mut here, mut there] = [keyspace(), keyspace()];
        for keys in [&mut here, &mut there] {
            keys.keep_logs();
            keys.use_slices();
            (0..1_000).for_each(|_| _ = (keys.increment(KEY, 1), keys.increment(other, 1)));
        }
        merge(&mut here, &there);
        merge(&mut there, &here);
        there.increment(KEY, 7).unwrap();
        remove(&mut here);
        assert!(send(&here, &mut there) < 300);
        send(&there, &mut here);
        for keys in [&here, &there] {
            let texts = [KEY, other].map(|key| keys.text(key).unwrap().unwrap().into_owned());
            assert_eq!(texts, [&b"7"[..], b"2000"]);
        }
    }
}
