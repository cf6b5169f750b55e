mod counters;

use std::assert_matches;

use rejoin::{Codec, Total};

use super::*;
use crate::config::Policy;
use crate::keyspace::database::Database;
use crate::keyspace::entry::pages::Granularity;
use crate::keyspace::entry::{NEVER, StringValue, expire};
use crate::keyspace::expiry::Permit;
use crate::keyspace::members::NodeId;
use crate::keyspace::sharding::Sharding;
use crate::keyspace::types::Value;
use crate::keyspace::types::list::End;
use crate::keyspace::types::stream::Assignment;
use crate::keyspace::types::zset::Condition;

const KEY: &[u8] = b"large";

fn keyspace() -> Keyspace {
    Keyspace::new(Sharding::try_from(1).unwrap())
}

fn merge(to: &mut Keyspace, from: &Keyspace) {
    let before = to.watch(0);
    to.all[0].join_ref(from.all[0].state());
    to.merged(0, &before);
}

#[test]
#[cfg(debug_assertions)]
fn a_stream_with_many_groups_is_measured_and_removed_in_short_steps() {
    let mut keys = keyspace();
    for name in (0..3 * MAX_REMOVED_MEMBERS).map(usize::to_be_bytes) {
        keys.create_group(KEY, NodeId(1), &name, stream::Mark::default());
        keys.assign(KEY, &name, b"worker", &Assignment::default());
    }
    let visits = rejoin::sim::visits();
    assert!(keys.is_large(KEY) && rejoin::sim::visits() - visits < 2 * MAX_REMOVED_MEMBERS);
    let mut other = keyspace();
    merge(&mut other, &keys);
    keys.hide(KEY);
    other.add_entry(KEY, NodeId(2), stream::Id { ms: 1, seq: 1 }, &[b"job", b"x"]);
    merge(&mut keys, &other);
    let mut left = usize::MAX;
    while !keys.remove_some(&KEY.into()) {
        left = keys.members_of(KEY);
    }
    assert!(left <= MAX_REMOVED_MEMBERS + 1, "the last step removes {left}");
    assert_eq!(keys.members_of(KEY), 1, "the concurrent entry stays");
}

#[test]
fn a_large_removal_keeps_a_write_that_it_has_not_seen() {
    let writes: [fn(&mut Keyspace, &[u8]); 6] = [
        |keys, name| _ = keys.add_members(KEY, &[name]).unwrap(),
        |keys, name| _ = keys.set_fields(KEY, &[[name, b"x"]]).unwrap(),
        |keys, name| {
            keys.remove_fields(KEY, &[name]).unwrap();
            keys.increment_field(KEY, name, 1).unwrap();
        },
        |keys, name| _ = keys.push(KEY, End::Right, &[name]).unwrap(),
        |keys, name| _ = keys.set_scores(KEY, &[(1.0, name)], Condition::default()).unwrap(),
        |keys, name| {
            let seq = usize::from_be_bytes(name.try_into().unwrap()) as u64;
            keys.add_entry(KEY, NodeId(1), stream::Id { ms: 1, seq }, &[name, b"x"]);
        },
    ];
    let len = |keys: &Keyspace| keys.get(KEY).map(|entry| entry.view().len());
    let last = 2 * MAX_REMOVED_MEMBERS + 1;
    for (row, write) in writes.into_iter().enumerate() {
        let mut full = keyspace();
        (0..=last).for_each(|n| write(&mut full, &n.to_be_bytes()));
        // The other node writes a member that the first part leaves, or a new one. Without a log,
        // this node does not know which keys have changed.
        for (member, has_log) in [(last, true), (last + 1, false)] {
            let [mut here, mut there] = [keyspace(), keyspace()];
            merge(&mut here, &full);
            merge(&mut there, &full);
            here.hide(KEY);
            assert!(!here.remove_some(&KEY.into()));
            let before = there.watch(0);
            there.keep_logs();
            write(&mut there, &member.to_be_bytes());
            if has_log {
                here.keep_logs();
                let own = here.watch(0);
                here.all[0].apply(there.all[0].since(&before).unwrap());
                assert!(here.touched(0, &own).is_some());
            } else {
                merge(&mut here, &there);
            }
            assert!(here.must_await_removal(Some(KEY), false) && len(&here).is_none());
            let steps = std::iter::from_fn(|| (!here.remove_some(&KEY.into())).then_some(())).count();
            assert!((1..=4).contains(&steps) && !here.is_removing(), "row {row}: {steps} steps");
            assert_eq!(len(&here), Some(1), "row {row}, member {member}");
            merge(&mut there, &here);
            assert_eq!([len(&here), len(&there)], [Some(1); 2], "row {row}, member {member}");
            here.assert_invariants();
        }
    }
}

#[test]
fn a_write_of_another_node_during_a_flush_brings_nothing_back() {
    let (mut here, mut there) = (keyspace(), keyspace());
    let write = |keys: &mut Keyspace, by: i64| {
        keys.increment(b"count", by).unwrap();
        keys.increment_field(b"hash", b"f", by).unwrap();
        keys.increment_score(b"scores", b"m", by as f64 / 2.0, Condition::default()).unwrap();
        keys.increment_field(b"hash", &by.to_be_bytes(), by).unwrap();
        keys.add_members(b"set", &[&by.to_be_bytes()]).unwrap();
    };
    (0..=MAX_REMOVED_MEMBERS).for_each(|n| _ = here.increment(&n.to_be_bytes(), 1).unwrap());
    write(&mut here, 1_000);
    merge(&mut there, &here);
    assert!(here.hide_all(Database::default(), here.sharding.all()));
    write(&mut there, 1);
    merge(&mut here, &there);
    assert!(here.must_await_removal(Some(b"set"), false) && !here.has(b"set"));
    here.remove_any(MAX_REMOVED_MEMBERS, u64::MAX);
    assert!(!here.must_await_removal(None, false));
    while !here.flush_some() {}
    merge(&mut there, &here);
    for keys in [here, there] {
        assert_eq!(keys.field(b"hash", &1_i64.to_be_bytes()).unwrap().unwrap().start(), b"1");
        assert_eq!((keys.members_of(b"hash"), keys.members_of(b"set"), keys.len()), (1, 1, 2));
    }
}

#[test]
fn a_flush_and_a_purge_remove_a_large_key_in_parts() {
    for is_flush in [true, false] {
        let (mut keys, names) =
            (keyspace(), (0..3 * MAX_REMOVED_MEMBERS).map(usize::to_be_bytes).collect::<Vec<_>>());
        keys.add_members(KEY, &names.iter().map(|name| &name[..]).collect::<Vec<_>>()).unwrap();
        let deadline = keys.now + 1;
        keys.write(KEY, |entry| crate::keyspace::entry::expire(entry, deadline));
        keys.now += u64::from(!is_flush);
        let permit =
            Permit { version: keys.all[0].version().clone(), time: deadline, keeps_deadlines: false };
        assert!(
            !is_flush
                || keys.hide_all(Database::default(), keys.sharding.all())
                    && keys.must_await_removal(Some(KEY), true)
        );
        let (mut sizes, mut last) = (Vec::new(), None);
        while keys.members_of(KEY) > 0 {
            if is_flush {
                _ = keys.flush_some()
            } else {
                last = keys.purge(0, &permit, last.as_ref(), None)
            }
            sizes.push(keys.members_of(KEY) / MAX_REMOVED_MEMBERS);
        }
        assert_eq!(sizes, [2, 1, 0]);
        keys.assert_invariants();
    }
}

#[test]
fn nothing_is_left_of_a_stream_beneath_a_string() {
    let mut keys = keyspace();
    for seq in 0..=MAX_REMOVED_MEMBERS as u64 {
        keys.add_entry(KEY, NodeId(1), stream::Id { ms: 1, seq }, &[b"f", b"x"]);
    }
    keys.allow_parts();
    keys.set_string(KEY, StringValue::new(&b"x"[..], NEVER));
    assert_eq!([(); 2].map(|()| keys.remove_some(&KEY.into())), [false, true]);
    assert!(keys.get(KEY).is_some_and(|entry| entry.more.get().is_none()));
}

#[test]
fn the_removal_beneath_a_string_spares_the_value_after_it() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = here.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    here.allow_parts();
    here.set_string(KEY, StringValue::new(&b"x"[..], NEVER));
    assert!(here.take_unfinished().len() == 1 && !here.remove_some(&KEY.into()));
    assert!(here.must_await_removal(Some(KEY), false));
    merge(&mut there, &here);
    assert!(*there.text(KEY).unwrap().unwrap() == *b"x" && there.delete(KEY));
    there.add_members(KEY, &[b"later"]).unwrap();
    merge(&mut here, &there);
    assert!(here.remove_some(&KEY.into()) && !here.is_removing());
    assert_eq!(here.members_of(KEY), 1);
    here.assert_invariants();
}

#[test]
fn a_deferred_write_drops_only_its_own_notifications() {
    let mut keys = keyspace();
    (0..=MAX_REMOVED_MEMBERS).for_each(|n| _ = keys.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    keys.expire(KEY, 1);
    keys.set_notified_classes(b"sl".into());
    keys.add_members(b"earlier", &[b"a"]).unwrap();
    let notifications = keys.allow_deferral();
    keys.push(KEY, End::Left, &[b"a"]).unwrap();
    assert!(keys.end_deferral(notifications));
    assert!(
        keys.take_notifications().iter().map(|it| (&*it.event, &*it.key)).eq([("sadd", &b"earlier"[..])])
    );
}

#[test]
fn a_key_that_another_node_purges_in_parts_expires_once() {
    let (mut here, mut there) = (keyspace(), keyspace());
    there.keep_logs();
    here.keep_logs();
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = there.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    let deadline = there.now + 1_000;
    there.write(KEY, |entry| expire(entry, deadline));
    merge(&mut here, &there);
    here.set_notified_classes(b"gsx".into());
    (here.now, there.now) = (deadline, deadline);
    for left in [2, 1, 0] {
        let version = there.all[0].version().clone();
        there.purge(0, &Permit { version, time: deadline, keeps_deadlines: true }, None, None);
        let before = here.watch(0);
        here.all[0].apply(there.all[0].since(&before).unwrap());
        here.merged(0, &before);
        assert_eq!(here.members_of(KEY), left * MAX_REMOVED_MEMBERS);
    }
    assert!(here.take_notifications().iter().map(|it| (&*it.event, &*it.key)).eq([("expired", KEY)]));
}

#[test]
fn pending_entries_are_removed_in_parts() {
    let (mut keys, mut assignment) = (keyspace(), Assignment::default());
    let ids = (0..2 * MAX_REMOVED_MEMBERS as u64).map(|seq| stream::Id { ms: 1, seq });
    assignment.pending.extend(ids.map(|id| (id, stream::Delivery::default())));
    keys.create_group(KEY, NodeId(1), b"group", stream::Mark::default());
    keys.assign(KEY, b"group", b"consumer", &assignment);
    keys.hide(KEY);
    let sizes = std::iter::from_fn(|| (!keys.remove_some(&KEY.into())).then(|| keys.members_of(KEY)));
    assert_eq!(sizes.collect::<Vec<_>>(), [7, 6, 5, 4, 3].map(|parts| parts * MAX_REMOVED_MEMBERS / 4 + 2));
    assert_eq!(keys.stored(), 0);
}

#[test]
fn a_key_that_vanishes_during_a_flush_does_not_stay_hidden() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = here.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    merge(&mut there, &here);
    assert!(
        here.hide_all(Database::default(), here.sharding.all()) && !here.flush_some() && there.delete(KEY)
    );
    merge(&mut here, &there);
    while !here.flush_some() {}
    here.remove_any(MAX_REMOVED_MEMBERS, u64::MAX);
    assert!(!here.is_removing() && !here.must_await_removal(None, true));
}

#[test]
fn a_key_that_is_deleted_during_a_flush_is_removed_at_once() {
    let mut keys = keyspace();
    for n in 0..=MAX_REMOVED_MEMBERS {
        keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], NEVER));
    }
    assert!(keys.hide_all(Database::default(), keys.sharding.all()));
    let writes = keys.writes();
    assert!(!keys.delete(b"absent") && keys.writes() == writes);
    assert!(!keys.delete(&7_usize.to_be_bytes()));
    assert!(keys.view(&7_usize.to_be_bytes()).is_none() && keys.writes() > writes);
}

/// The flush and the removal of hidden keys take turns, so either may make the last step for a key.
#[test]
#[cfg(debug_assertions)]
fn a_flush_ends_although_large_keys_are_written_meanwhile() {
    for (parts, is_remote) in [(1, false), (1, true), (2, true)] {
        let (mut here, mut there) = (keyspace(), keyspace());
        (0..=MAX_REMOVED_MEMBERS).for_each(|n| _ = here.increment(&n.to_be_bytes(), 1).unwrap());
        here.add_members(KEY, &[b"old"]).unwrap();
        merge(&mut there, &here);
        assert!(here.hide_all(Database::default(), here.sharding.all()));
        let names: Vec<_> = (0..=parts * MAX_REMOVED_MEMBERS).map(usize::to_be_bytes).collect();
        let writer = if is_remote { &mut there } else { &mut here };
        writer.add_members(KEY, &names.iter().map(|name| &name[..]).collect::<Vec<_>>()).unwrap();
        merge(&mut here, &there);
        let has_ended = (0..10).any(|_| {
            let has_ended = here.flush_some();
            here.remove_any(MAX_REMOVED_MEMBERS, u64::MAX);
            let visits = rejoin::sim::visits();
            assert!(here.has(KEY) != here.must_await_removal(Some(KEY), false));
            assert!(rejoin::sim::visits() - visits < 100);
            has_ended
        });
        assert!(has_ended && !here.is_removing());
        assert_eq!((here.len(), here.members_of(KEY)), (1, names.len()));
    }
}

#[test]
fn a_flush_removes_the_writes_that_an_earlier_removal_has_spared() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = here.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    there.add_members(KEY, &[b""]).unwrap();
    here.hide(KEY);
    merge(&mut here, &there);
    assert!(!here.remove_some(&KEY.into()) && here.hide_all(Database::default(), here.sharding.all()));
    while !here.flush_some() {}
    assert_eq!(here.stored(), 0);
}

#[test]
fn removals_on_two_nodes_repeat_no_increment() {
    let [mut writer, mut one, mut other] = [(); 3].map(|()| keyspace());
    (0..=MAX_REMOVED_MEMBERS).for_each(|n| _ = writer.increment_field(KEY, &n.to_be_bytes(), 1).unwrap());
    writer.increment_field(KEY, b"count", 100).unwrap();
    for keys in [&mut one, &mut other] {
        merge(keys, &writer);
        keys.hide(KEY);
    }
    writer.increment_field(KEY, b"count", 5).unwrap();
    for keys in [&mut one, &mut other] {
        merge(keys, &writer);
        keys.remove_any(usize::MAX, u64::MAX);
    }
    writer.increment_field(KEY, b"count", 1).unwrap();
    [one, other].iter().for_each(|keys| merge(&mut writer, keys));
    assert_eq!(writer.field(KEY, b"count").unwrap().unwrap().start(), b"1");
}

#[test]
fn a_removal_overtakes_another_node_that_appends() {
    let (mut here, mut there, items) = (keyspace(), keyspace(), vec![&b"x"[..]; 2 * MAX_REMOVED_MEMBERS]);
    [&mut here, &mut there].into_iter().for_each(Keyspace::keep_logs);
    let mut append = |here: &mut Keyspace| {
        let before = here.watch(0);
        let seen = there.all[0].version().clone();
        there.push(KEY, End::Right, &items).unwrap();
        here.all[0].apply(there.all[0].since(&seen).unwrap());
        here.merged(0, &before);
    };
    append(&mut here);
    here.hide(KEY);
    assert!(!here.remove_some(&KEY.into()));
    let appends = (1..4).find(|_| {
        append(&mut here);
        here.remove_some(&KEY.into())
    });
    assert_eq!(appends.map(|appends| appends * items.len()), Some(here.members_of(KEY)));
}

#[test]
fn a_flush_overtakes_clients_that_create_keys_ahead_of_it() {
    let (mut keys, mut names) = (keyspace(), (0_usize..).map(usize::to_be_bytes));
    let mut create = |keys: &mut Keyspace| {
        for name in names.by_ref().take(MAX_REMOVED_MEMBERS + 1) {
            keys.set_string(&name, StringValue::new(&b"x"[..], NEVER));
        }
    };
    create(&mut keys);
    assert!(keys.hide_all(Database::default(), keys.sharding.all()));
    let steps = (1..8).find(|_| {
        create(&mut keys);
        keys.flush_some()
    });
    assert_eq!(steps.map(|steps| steps * (MAX_REMOVED_MEMBERS + 1)), Some(keys.stored()));
}

#[test]
fn hidden_keys_take_turns() {
    let mut keys = keyspace();
    for (key, parts) in [(b"a", 4), (b"b", 1)] {
        (0..=parts * MAX_REMOVED_MEMBERS)
            .for_each(|n| _ = keys.add_members(key, &[&n.to_be_bytes()]).unwrap());
        keys.hide(key);
    }
    (0..4).for_each(|_| keys.remove_any(1, u64::MAX));
    assert!(keys.is_removing_key(b"a") && !keys.is_removing_key(b"b"));
}

#[test]
fn few_members_with_long_names_or_many_increments_are_removed_in_parts() {
    let writes: [fn(&mut Keyspace, u8); 2] = [
        |keys, n| _ = keys.add_members(KEY, &[&vec![n; 30_000]]).unwrap(),
        |keys, n| (0..1_250).for_each(|_| _ = keys.increment_field(KEY, &[n], 1).unwrap()),
    ];
    for write in writes {
        let mut keys = keyspace();
        (0..100).for_each(|n| write(&mut keys, n));
        keys.hide(KEY);
        let sizes = std::iter::from_fn(|| (!keys.remove_some(&KEY.into())).then(|| keys.members_of(KEY)));
        assert_eq!(sizes.collect::<Vec<_>>(), [83, 66]);
        assert_eq!(keys.stored(), 0);
    }
}

#[test]
fn a_cache_evicts_long_members_in_small_deltas() {
    let mut keys = keyspace();
    keys.keep_logs();
    keys.set_policy(Policy::AllkeysLru);
    (0..1_000).for_each(|n| _ = keys.add_members(KEY, &[format!("{n:<1000}").as_bytes()]).unwrap());
    keys.evict(KEY);
    assert!(!keys.has(KEY));
    let iterations = std::iter::from_fn(|| {
        let before = keys.is_removing().then(|| keys.logged_bytes())?;
        keys.remove_any(MAX_REMOVED_MEMBERS, 100_000);
        Some(keys.logged_bytes() - before)
    });
    let logged: Vec<u64> = iterations.collect();
    assert!(logged.len() == 8 && logged.iter().all(|bytes| *bytes < 140_000), "{logged:?}");
    assert_eq!(keys.members_of(KEY), 0);
}

#[test]
fn a_cache_removes_each_long_member_of_a_part_in_a_delta_of_its_own() {
    for (policy, name_len, deltas) in
        [(Policy::AllkeysLru, 1_000, 10), (Policy::AllkeysLru, 100, 1), (Policy::Noeviction, 1_000, 1)]
    {
        let mut keys = keyspace();
        keys.keep_logs();
        keys.set_policy(policy);
        (0..10).for_each(|n| _ = keys.add_members(KEY, &[format!("{n:<name_len$}").as_bytes()]).unwrap());
        let before = keys.replica(0).log_position();
        keys.remove_part(&KEY.into(), 0, None);
        assert_eq!((keys.replica(0).log_position() - before, keys.members_of(KEY)), (deltas, 0));
    }
}

#[test]
fn a_flush_passes_the_keys_of_a_join_in_several_steps_and_counts_them() {
    let (mut keys, len) = (keyspace(), 12 * MAX_REMOVED_MEMBERS);
    let set =
        |keys: &mut Keyspace, n: usize| keys.set_string(&n.to_be_bytes(), StringValue::new(&b"x"[..], NEVER));
    (len..=len + MAX_REMOVED_MEMBERS).for_each(|n| set(&mut keys, n));
    assert!(keys.hide_all(Database::default(), keys.sharding.all()));
    (0..len).for_each(|n| set(&mut keys, n));
    keys.reset_pace();
    assert_eq!(keys.len(), len);
    assert_eq!(std::iter::from_fn(|| (!keys.flush_some()).then_some(())).count(), 3);
    assert_eq!(keys.stored(), len);
}

/// Writes the first byte of some pages.
fn write_pages(keys: &mut Keyspace, key: &[u8], pages: usize) {
    let patches: Vec<_> = (0..pages).map(|page| (page << 10, &b"x"[..])).collect();
    keys.patch_string(key, &patches, Granularity::Bytes, "setbit");
}

/// Runs iterations until no key is left. Returns the most facts that one of them has removed.
fn longest_step(
    keys: &mut Keyspace,
    facts: impl Fn(&Keyspace) -> usize,
    mut step: impl FnMut(&mut Keyspace),
) -> usize {
    let steps = std::iter::from_fn(|| {
        let before = (keys.stored() > 0).then(|| facts(keys))?;
        step(keys);
        keys.assert_invariants();
        Some(before - facts(keys))
    });
    let longest = steps.take(100).max().unwrap();
    assert_eq!(keys.stored(), 0);
    longest
}

#[test]
fn each_kind_of_removal_counts_pages_increments_and_all_its_keys() {
    let names: Vec<[u8; 1]> = (0..40).map(|n| [n]).collect();
    let facts = |keys: &Keyspace| {
        let views = names.iter().filter_map(|key| keys.view(key));
        views.map(|view| view.removal_len() + view.added().map_or(0, Added::len) / 5).sum()
    };
    let fills: [fn(&mut Keyspace, &[u8]); 4] = [
        |keys, key| write_pages(keys, key, 300),
        |keys, key| write_pages(keys, key, if key == [0] { 12_000 } else { 5 }),
        |keys, key| (0..1_500).for_each(|_| _ = keys.increment(key, 1).unwrap()),
        |keys, key| (0..300_u16).for_each(|n| _ = keys.add_members(key, &[&n.to_be_bytes()]).unwrap()),
    ];
    for (row, fill) in fills.into_iter().enumerate() {
        let mut full = keyspace();
        names.iter().for_each(|key| fill(&mut full, key));
        for kind in ["delete", "flush", "purge"] {
            let (mut keys, mut last) = (keyspace(), None);
            merge(&mut keys, &full);
            keys.allow_parts();
            match kind {
                "delete" => assert!(names.iter().all(|key| keys.delete_lazily(key))),
                "flush" => assert!(keys.hide_all(Database::default(), keys.sharding.all())),
                _ => names.iter().for_each(|key| keys.expire(key, full.now + 60_000)),
            }
            assert!(facts(&full) - facts(&keys) <= 4_500, "{kind} of row {row}");
            keys.now += 60_000;
            let longest = longest_step(&mut keys, facts, |keys| {
                if !keys.hidden.is_empty() {
                    keys.remove_any(MAX_REMOVED_MEMBERS, u64::MAX);
                } else if kind == "flush" {
                    keys.flush_some();
                } else {
                    let permit = Permit {
                        version: keys.all[0].version().clone(),
                        time: keys.now,
                        keeps_deadlines: false,
                    };
                    last = keys.purge(0, &permit, last.as_ref(), None);
                }
            });
            assert!(longest <= 4_800, "{kind} of row {row}: {longest}");
        }
    }
}

#[test]
fn no_node_reads_a_string_whose_pages_are_being_removed() {
    for sets_again in [false, true] {
        let (mut here, mut there) = (keyspace(), keyspace());
        write_pages(&mut here, KEY, 3 * MAX_REMOVED_MEMBERS);
        merge(&mut there, &here);
        here.hide(KEY);
        if sets_again {
            there.set_string(KEY, StringValue::new(&b"new"[..], NEVER));
            write_pages(&mut there, KEY, 2 * MAX_REMOVED_MEMBERS);
            merge(&mut here, &there);
        }
        let expected = there.text(KEY).unwrap().filter(|_| sets_again).map(Vec::from);
        while !here.remove_some(&KEY.into()) {
            merge(&mut there, &here);
            assert!(there.text(KEY).unwrap().as_deref() == expected.as_deref());
        }
        assert!(here.text(KEY).unwrap().as_deref() == expected.as_deref());
        assert_eq!(here.stored(), usize::from(sets_again));
    }
}

#[test]
fn the_removal_beneath_a_string_spares_its_pages() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..2 * MAX_REMOVED_MEMBERS).for_each(|n| _ = here.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    here.allow_parts();
    here.set_string(KEY, StringValue::new(&b"x"[..], NEVER));
    merge(&mut there, &here);
    write_pages(&mut there, KEY, 2 * MAX_REMOVED_MEMBERS);
    merge(&mut here, &there);
    assert!((0..5).any(|_| here.remove_some(&KEY.into())));
    assert!(here.text(KEY).unwrap() == there.text(KEY).unwrap() && here.view(KEY).unwrap().len() == 0);
}

#[test]
fn a_string_replaces_the_pages_of_another_in_parts() {
    let mut full = keyspace();
    write_pages(&mut full, KEY, 3 * MAX_REMOVED_MEMBERS);
    full.expire(KEY, full.now + 60_000);
    for expires_at in [NEVER, full.now + 60_000] {
        let (mut here, mut there) = (keyspace(), keyspace());
        merge(&mut here, &full);
        here.allow_parts();
        if expires_at == NEVER {
            here.set_string(KEY, StringValue::new(&b"new"[..], NEVER));
        } else {
            here.rewrite_string(KEY, b"new".into(), "set");
        }
        assert_eq!(here.expires_at(KEY), Some(expires_at));

        // The page that another node writes into the new string stays.
        merge(&mut there, &here);
        there.patch_string(KEY, &[(5_000, b"x")], Granularity::Bytes, "setrange");
        merge(&mut here, &there);
        let expected = [&b"new"[..], &[0; 4_997], b"x"].concat();
        let mut left = vec![here.members_of(KEY)];
        while here.is_removing() {
            here.remove_some(&KEY.into());
            here.assert_invariants();
            assert!(here.text(KEY).unwrap().unwrap() == expected);
            left.push(here.members_of(KEY));
        }
        left.dedup();
        // That write has removed some of the old pages too.
        assert_eq!(
            left.iter().map(|len| (len - 1).div_ceil(MAX_REMOVED_MEMBERS)).collect::<Vec<_>>(),
            [3, 2, 1, 0]
        );
    }
}

#[test]
fn no_node_reads_expired_members_beneath_a_string() {
    let (mut here, mut there) = (keyspace(), keyspace());
    (0..2 * MAX_REMOVED_MEMBERS).for_each(|n| _ = here.add_members(KEY, &[&n.to_be_bytes()]).unwrap());
    here.expire(KEY, here.now + 1);
    here.now += 1;
    here.allow_parts();
    here.set_string(KEY, StringValue::new(&b"x"[..], NEVER));
    merge(&mut there, &here);
    assert_matches!(there.set(KEY), Err(crate::error::Error::WrongType));
}

#[test]
fn strong_keys_purge_a_paged_string_without_hiding_it() {
    let mut keys = Keyspace::sequential();
    write_pages(&mut keys, KEY, 2 * MAX_REMOVED_MEMBERS + 1);
    keys.expire(KEY, keys.now + 1);
    keys.now += 1;
    let permit = Permit { version: keys.all[0].version().clone(), time: keys.now, keeps_deadlines: false };
    assert_eq!(std::iter::from_fn(|| keys.purge(0, &permit, None, None)).take(10).count(), 2);
    assert_eq!((keys.stored(), keys.stats().expired), (0, 1));
}

#[test]
fn a_removal_keeps_only_its_own_shard_open() {
    let mut keys = Keyspace::new(Sharding::SIXTEEN);
    (0..2 * MAX_REMOVED_MEMBERS).for_each(|n| _ = keys.add_members(KEY, &[&n.to_be_bytes()]));
    keys.hide(KEY);
    assert_eq!(keys.shards_with_removals(), Some([keys.of(KEY)].into()));
    while !keys.remove_some(&KEY.into()) {}
    assert_eq!(keys.shards_with_removals(), Some([].into()));
}

#[test]
fn a_single_counter_is_deleted_at_once() {
    let mut keys = keyspace();
    (0..25_000).for_each(|_| _ = keys.increment(KEY, 1).unwrap());
    keys.allow_parts();
    assert!(keys.delete_lazily(KEY) && !keys.is_removing());
}

#[test]
fn a_result_that_is_stored_in_parts_merges_with_other_writes_as_one_that_is_stored_at_once() {
    fn score(keys: &mut Keyspace, score: f64, member: &[u8]) {
        keys.set_scores(KEY, &[(score, member)], Condition::default()).unwrap();
    }
    let stores: [fn(&mut Keyspace); 2] = [
        |keys| keys.store_set(KEY, vec![b"result"[..].into()], "sunionstore"),
        |keys| {
            let rows = (0..100).map(|n| (rejoin::Total::new(n.into()), [n][..].into()));
            keys.store_sorted(KEY, rows.collect(), "zunionstore");
        },
    ];
    let writes: [fn(&mut Keyspace); 6] = [
        |keys| score(keys, 7.5, b"new"),
        |keys| score(keys, 7.5, &MAX_REMOVED_MEMBERS.to_be_bytes()),
        |keys| _ = keys.increment_score(KEY, &[3], 50.5, Condition::default()).unwrap(),
        |keys| keys.expire(KEY, keys.now + 90_000),
        |keys| keys.set_string(KEY, StringValue::new(&b"text"[..], NEVER)),
        |keys| _ = keys.delete(KEY) && keys.add_members(KEY, &[b"new"]).is_ok(),
    ];
    let mut full = keyspace();
    (0..=2 * MAX_REMOVED_MEMBERS).for_each(|n| score(&mut full, 1.0, &n.to_be_bytes()));
    full.expire(KEY, full.now + 60_000);
    for (row, write) in writes.into_iter().enumerate() {
        for store in stores {
            let [at_once, in_parts] = [false, true].map(|waits| {
                let [mut here, mut there] = [keyspace(), keyspace()];
                [here.now, there.now] = [full.now + 2, full.now + 1];
                [&mut here, &mut there].into_iter().for_each(|keys| merge(keys, &full));
                if waits {
                    here.allow_parts();
                    here.allow_deferral();
                }
                store(&mut here);
                assert!(!here.end_deferral(0) && here.is_removing() == waits);
                write(&mut there);
                merge(&mut here, &there);
                while !here.remove_some(&KEY.into()) {}
                here.assert_invariants();
                let view = here.view(KEY).unwrap();
                let members: Vec<_> = view.set().into_iter().flat_map(|set| set.iter()).cloned().collect();
                let rows = view.ranked().map(Sorted::ranks);
                let rows = rows.map(|ranks| ranks.rows(0..ranks.len()).cloned().collect::<Vec<_>>());
                (view.read().map(|text| text.into_owned()), members, rows, view.expires_at())
            });
            assert_eq!(in_parts, at_once, "row {row}");
        }
    }
}

#[test]
fn no_concurrent_expiry_shows_a_part_of_an_evicted_key() {
    let mut full = keyspace();
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = full.add_members(KEY, &[&n.to_be_bytes()]));
    full.expire(KEY, full.now + 60_000);
    for expires_at in [full.now + 90_000, NEVER] {
        let [mut here, mut there] = [keyspace(), keyspace()];
        // The other clock is slow.
        [here.now, there.now] = [full.now + 300, full.now];
        [&mut here, &mut there].into_iter().for_each(|keys| merge(keys, &full));
        let mut apart = keyspace();
        merge(&mut apart, &full);
        there.expire(KEY, expires_at);
        here.evict(KEY);
        assert!(!here.remove_some(&KEY.into()));
        merge(&mut there, &here);
        assert!(there.members_of(KEY) > 0 && !there.has(KEY));

        // A value that begins later is not affected, even if its writer has missed the eviction.
        apart.now = here.now + 1;
        apart.delete(KEY);
        apart.add_members(KEY, &[b"new"]).unwrap();
        apart.expire(KEY, expires_at);
        there.now = apart.now;
        merge(&mut there, &apart);
        assert_eq!((there.members_of(KEY), there.expires_at(KEY)), (1, Some(expires_at)));
    }
}

#[test]
fn an_eviction_goes_on_after_a_crash() {
    let [mut before, mut here, mut there] = [(); 3].map(|()| keyspace());
    (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = before.add_members(KEY, &[&n.to_be_bytes()]));
    before.evict(KEY);
    assert!(!before.remove_some(&KEY.into()));
    here.load(0, Replica::over(before.all[0].state().clone()));
    here.resume_evictions();
    there.now = before.now + 1;
    there.add_members(KEY, &[b"new"]).unwrap();
    merge(&mut here, &there);
    while !here.remove_some(&KEY.into()) {}
    assert_eq!((here.members_of(KEY), here.expires_at(KEY)), (1, Some(NEVER)));
}
