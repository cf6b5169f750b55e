//! Single transfers, snapshots and settlements in slices: their steps, their bytes and their failures.

use core::assert_matches;

use super::*;
use crate::replica::MergedKey;

#[test]
fn a_transfer_resumes_after_a_cut_and_a_repair_sends_the_difference() {
    let mut world = World::with_keys(2_000);
    let mut progress = Vec::new();
    while world.nodes[1].replica.len() < 2_000 {
        world.turn();
        progress
            .extend(world.nodes[1].replica.transfers().map(|transfer| (transfer.keys, transfer.total_keys)));
        if progress.len() % 20 == 19 {
            world.cut(0, 1);
            progress.extend(progress.last().copied());
        }
    }
    assert!(progress.is_sorted() && progress.last() == Some(&(2_000, 2_000)), "{progress:?}");
    let whole = core::mem::take(&mut world.bytes);
    assert!((200_000..260_000).contains(&whole), "{whole}");

    world.cut(0, 1);
    world.fill([7, 1_500].into_iter(), "b");
    while world.nodes[1].replica.state() != world.nodes[0].replica.state() {
        world.turn();
    }
    assert!(world.bytes < whole / 50, "{} of {whole}", world.bytes);
}

#[test]
fn a_stalled_transfer_makes_way_once_another_peer_has_waited_and_as_long_as_it_has_run() {
    // The milliseconds for which it has run, that of the cut, and those after which the other peer takes over.
    for (spent, cut, expected) in [(0, 0, 5_000), (0, 10_000, 15_000), (20_000, 0, 20_000)] {
        let mut world = World::with_keys(1_000);
        let state = world.nodes[0].replica.state().clone();
        world.nodes[2].replica.join(state);
        while world.nodes[1].replica.transfers().count() == 0 {
            world.turn();
        }
        for _ in 0..spent / 2_000 {
            world.now += 2_000;
            world.turn();
        }
        let stalled_at = world.now;
        world.now += cut;
        while world.nodes[1].replica.transfers().count() > 0 {
            world.now += 100;
            assert!(world.store(1) && world.store(2));
            [(1, 2), (2, 1)].into_iter().for_each(|(from, to)| world.talk(from, to, usize::MAX));
        }
        assert!((world.now - stalled_at).abs_diff(expected) < 1_000, "{}", world.now - stalled_at);
    }
}

#[test]
fn writers_that_outrun_a_transfer_are_told_to_wait_and_a_stalled_one_is_given_up() {
    let mut world = World::with_keys(4_000);
    while world.nodes[1].replica.transfers().count() == 0 {
        world.turn();
    }
    world.fill(0..4_000, "b");
    assert!(world.nodes[0].replica.is_backlogged());
    world.turn();
    assert!(!world.nodes[0].replica.is_backlogged(), "each slice makes some room");
    while world.nodes[1].replica.version().is_empty() {
        world.turn();
    }
    let replica = &mut world.nodes[1].replica;
    assert_eq!(
        replica.try_edit_at(2, |keys| Ok::<_, ()>(keys.entry(3_999).banned.insert(1))).err(),
        Some(EditError::Unmerged)
    );
    while !replica.merge_key(&3_999) {}
    assert_eq!(replica.get(&3_999).unwrap().text.get(), Some(&"a".repeat(100)), "the state at the start");

    let mut snapshot = world.nodes[0].replica.snapshot().unwrap();
    world.fill(0..4_000, "c");
    let replica = &mut world.nodes[0].replica;
    [0, 4_999].into_iter().for_each(|now| replica.work(now));
    assert!(replica.is_backlogged());
    replica.work(5_000);
    assert!(!replica.is_backlogged() && replica.next_slice(&mut snapshot).is_none() && !snapshot.is_done());
    (0..100).for_each(|_| replica.work(5_000));
    assert!(replica.has_work(), "the saved facts are freed in steps");
    (0..2_000).for_each(|_| replica.work(5_000));
    assert!(!replica.has_work());
}

#[test]
fn keys_that_are_removed_meanwhile_count_for_the_progress() {
    let mut world = World::with_keys(1_000);
    while world.nodes[1].replica.transfers().count() == 0 {
        world.turn();
    }
    world.nodes[0].replica.edit_at(2, |keys| keys.clear());
    let mut tenths = Vec::new();
    while world.nodes[1].replica.version().is_empty() {
        world.turn();
        tenths.extend(world.nodes[1].replica.transfers().map(|transfer| transfer.keys / 100));
    }
    tenths.dedup();
    assert!(tenths.iter().copied().take(10).eq(0..10), "{tenths:?}");
}

#[test]
fn a_snapshot_takes_short_steps_after_a_huge_record_and_large_values_are_transferred() {
    let mut world = World::with_keys(0);
    world.fill(0..64, &"a".repeat(1_000));
    // The log is full now, and the next record begins a snapshot of 6 MB.
    world.fill(0..64, &"b".repeat(1_000));
    let mut steps = 0;
    while world.nodes[0].folder.is_saving() {
        steps += usize::from(world.store(0));
    }
    assert!((8..16).contains(&steps), "{steps}");
    while world.nodes[1].replica.state() != world.nodes[0].replica.state() {
        world.turn();
    }
}

#[test]
fn a_snapshot_takes_short_steps_although_its_slices_pack_into_few_bytes() {
    let mut folder = Folder::open_simulated(&SimulatedDisk::default()).unwrap();
    folder.set_min_log_bytes(1);
    let mut replica = folder.recover::<Keys>("keys").unwrap();
    replica.use_slices(128 << 10);
    while !folder.is_saving() {
        assert!(replica.version().dot_count() < 100_000, "each snapshot has taken one step");
        replica.edit(|all| (0..20_000).for_each(|key| all.entry(key).text.set(String::new())));
        folder.append("keys", &mut replica).unwrap();
        folder.sync().unwrap();
    }
}

#[test]
fn the_snapshots_of_many_busy_replicas_keep_pace_with_the_log() {
    let mut folder = Folder::open_simulated(&SimulatedDisk::default()).unwrap();
    folder.set_min_log_bytes(1);
    let names: Vec<String> = (0..16).map(|n| n.to_string()).collect();
    let mut replicas: Vec<_> = names.iter().map(|name| folder.recover::<Keys>(name).unwrap()).collect();
    let mut rounds_without_due = Vec::new();
    for round in 0..100 {
        for (name, replica) in names.iter().zip(&mut replicas) {
            replica.use_slices(500);
            replica.edit(|all| all.entry(round % 10).text.set("a".repeat(1_000)));
            folder.append(name, replica).unwrap();
        }
        folder.sync().unwrap();
        rounds_without_due.extend((folder.due_snapshots().count() == 0).then_some(round));
    }
    let gaps = rounds_without_due.windows(2).map(|pair| pair[1] - pair[0]);
    assert!(gaps.max() < Some(20) && rounds_without_due.last() > Some(&80), "{rounds_without_due:?}");
}

#[test]
fn a_snapshot_is_joined_in_the_place_of_a_transfer_whose_sender_is_gone() {
    let mut world = World::with_keys(1_000);
    while world.nodes[1].replica.transfers().count() == 0 {
        world.turn();
    }
    let [sender, receiver, _] = &mut world.nodes[..] else { unreachable!() };
    let (mut snapshot, mut join) = sender.replica.snapshot().zip(receiver.replica.begin_join()).unwrap();
    assert!(receiver.replica.begin_join().is_none());
    while let Some(slice) = sender.replica.next_slice(&mut snapshot) {
        receiver.replica.join_slice(&mut join, &slice).unwrap();
    }
    while receiver.replica.has_work() {
        receiver.replica.work(world.now);
    }
    assert!(join.is_over() && receiver.replica.state() == sender.replica.state());
    world.converge();
}

#[test]
fn a_large_replica_is_released_and_recovered_in_steps() {
    let mut world = World::with_keys(0);
    world.fill(0..40, &"a".repeat(1_000));
    let Node { mut replica, mut folder, disk, .. } = world.nodes.remove(0);
    let mut steps = 0;
    while !folder.compact_some("keys", &mut replica).unwrap() {
        folder.sync().unwrap();
        steps += 1;
        // This takes a second snapshot.
        if steps == 5 {
            replica.edit_at(2, |keys| keys.remove(&0));
        }
    }
    assert!((50..100).contains(&steps), "{steps}");
    folder.on_snapshot(|_, _| panic!("another snapshot"));
    let (id, state) = (replica.id(), folder.release("keys", replica).unwrap());

    let [late, first] = [(); 2].map(|()| folder.begin_recovery::<Keys>("keys").unwrap());
    let (mut next, mut steps) = (ControlFlow::Continue(first), 0);
    while let ControlFlow::Continue(partial) = next {
        (next, steps) = (folder.recover_some(partial).unwrap(), steps + 1);
    }
    let replica = next.break_value().unwrap();
    assert!(steps > 5 && replica.id() == id && *replica.state() == state, "{steps}");
    assert!(folder.recover_some(late).is_err());
    assert!(*world.open(disk.crash(|_| 0)).replica.state() == state);
}

#[test]
fn the_snapshots_of_several_replicas_take_turns() {
    let disk = SimulatedDisk::default();
    let mut folder = Folder::open_simulated(&disk).unwrap();
    let names = ["a", "b", "c"];
    let mut replicas = names.map(|name| folder.recover::<Keys>(name).unwrap());
    for (name, replica) in names.iter().zip(&mut replicas) {
        replica.use_slices(4_000);
        replica.edit(|all| (0..500).for_each(|key| all.entry(key).text.set(name.repeat(100))));
        folder.store(name, replica).unwrap();
    }
    folder.set_min_log_bytes(1);
    let mut turns = Vec::new();
    while turns.is_empty() || folder.is_saving() {
        for (name, replica) in names.iter().zip(&mut replicas) {
            replica.edit(|all| all.entry(0).visits.add(1));
            folder.store(name, replica).unwrap();
            turns.extend(folder.due_snapshots().next().map(String::from));
        }
        folder.set_min_log_bytes(u64::MAX);
    }
    assert!(turns.len() > 30 && turns.is_sorted() && folder.due_snapshots().count() == 0, "{turns:?}");
    let mut again = Folder::open_simulated(&disk.crash(|_| 0)).unwrap();
    for (name, replica) in names.iter().zip(&replicas) {
        assert_eq!(again.recover::<Keys>(name).unwrap().state(), replica.state());
    }
}

#[test]
fn the_snapshot_after_a_failure_takes_short_steps_and_keeps_the_writes_meanwhile() {
    let mut world = World::with_keys(1_000);
    let Node { replica, folder, disk, .. } = &mut world.nodes[0];
    replica.edit_at(2, |keys| keys.remove(&0));
    disk.fail_in(0);
    assert!(folder.store("keys", replica).is_err());
    let mut steps = 0;
    while !folder.repair("keys", replica).unwrap() {
        steps += 1;
        replica.edit_at(3, |keys| keys.entry(999 - steps).text.set("later".into()));
    }
    folder.on_snapshot(|_, _| panic!("a second snapshot"));
    folder.store("keys", replica).unwrap();
    let (state, disk) = (replica.state().clone(), disk.crash(|_| 0));
    assert!(steps > 20 && *world.open(disk).replica.state() == state, "{steps}");
}

#[test]
fn a_receiver_learns_which_of_its_keys_the_sender_lacks() {
    let mut world = World::with_keys(1_000);
    while world.nodes[1].replica.state() != world.nodes[0].replica.state() {
        world.turn();
    }
    world.cut(0, 1);
    world.nodes[0].replica.edit_at(2, |keys| {
        for key in (0..1_000).step_by(4) {
            keys.remove(&key);
            keys.entry(key + 1).text.set("replaced".into());
            keys.entry(key + 2).visits.add(1);
        }
    });
    world.nodes[1].replica.edit_at(2, |keys| keys.entry(1_000).visits.add(1));
    let mut found = alloc::collections::BTreeSet::new();
    while !world.nodes[1].replica.is_merging() {
        found.extend((0..=1_000).filter(|key| world.nodes[1].replica.sender_lacks(key) == Some(true)));
        world.turn();
    }
    assert!(found.iter().all(|key| key % 4 < 2), "{found:?}");
    assert!(found.len() > 300 && found.contains(&1_000), "{found:?}");
}

#[test]
fn a_delta_waits_only_for_its_own_keys_during_a_merge() {
    let mut world = World::with_keys(4_000);
    world.nodes[0].replica.keep_log(LogBounds::default());
    while !world.nodes[1].replica.is_merging() {
        world.turn();
    }
    world.fill([2_000, 3_000, 3_999].into_iter(), "b");
    (0..6).for_each(|_| world.turn());
    let replica = &world.nodes[1].replica;
    assert!(replica.version() == world.nodes[0].replica.version() && !replica.is_merged(&1_000));
    assert_eq!(reading(replica, 3_000), reading(&world.nodes[0].replica, 3_000));
}

#[test]
fn abandoned_slices_are_freed_in_steps() {
    let mut world = World::with_keys(2_000);
    while world.nodes[1].replica.transfers().all(|transfer| transfer.keys < 1_500) {
        world.turn();
    }
    world.cut(0, 1);
    let replica = &mut world.nodes[1].replica;
    replica.work(60_000);
    assert!(replica.transfers().count() == 0 && replica.has_work());
    (0..20).for_each(|_| replica.work(60_000));
    assert!(!replica.has_work());
}

#[test]
fn a_complete_transfer_is_dropped_if_its_link_closes_before_the_join() {
    let mut world = World::with_keys(100);
    let snapshot = world.nodes[1].replica.snapshot();
    (0..50).for_each(|_| world.turn());
    let replica = &world.nodes[1].replica;
    assert!(replica.version().is_empty() && replica.transfers().all(|transfer| transfer.keys == 100));
    world.cut(0, 1);
    drop(snapshot);
    let replica = &mut world.nodes[1].replica;
    assert_eq!(replica.transfers().count(), 1);
    replica.work(0);
    assert!(replica.version().is_empty() && !replica.has_work());
}

#[test]
fn a_merge_reports_each_changed_key_once_it_is_complete() {
    let mut world = World::with_keys(300);
    world.nodes[0].replica.edit_at(1, |keys| keys.entry(100).members.edit(|members| members.extend(0..=255)));
    let mut merged = Vec::new();
    while merged.len() < 300 {
        world.turn();
        for MergedKey { key, .. } in world.nodes[1].replica.take_merged_keys() {
            assert_eq!(reading(&world.nodes[1].replica, key), reading(&world.nodes[0].replica, key));
            merged.push(key);
        }
    }
    merged.sort_unstable();
    assert!(merged.into_iter().eq(0..300));
}

#[test]
fn a_merge_begins_with_the_parts_that_make_room_and_reports_each_key() {
    let mut world = World::with_keys(0);
    world.fill((0..2_000).filter(|key| key % 400 < 200), "a");
    (0..500).for_each(|_| world.turn());
    world.nodes[1].replica.take_merged_keys();
    world.fill(0..2_000, "b");
    let mut merged = Vec::new();
    for _ in 0..1_000 {
        world.turn();
        merged.extend(world.nodes[1].replica.take_merged_keys().into_iter().map(|it| it.key));
    }
    let place = |key| merged.iter().position(|other| *other == key);
    assert!(place(1_700) < place(300), "{merged:?}");
    merged.sort_unstable();
    assert!(merged.into_iter().eq(0..2_000));
}

#[test]
fn the_history_has_the_versions_around_a_transfer_and_a_snapshot() {
    let mut world = World::with_keys(100);
    world.nodes[1].folder.keep_history(Keep::Everything).unwrap();
    while world.nodes[1].replica.len() < 100 {
        world.turn();
    }
    let mut states = Vec::from([world.nodes[1].replica.state().clone()]);
    for n in 0..200 {
        world.nodes[1].replica.edit_at(2, |keys| keys.entry(n % 100).text.set("c".repeat(200)));
        assert!(world.store(1));
        states.extend((n % 50 == 49).then(|| world.nodes[1].replica.state().clone()));
    }
    let history = world.nodes[1].folder.history::<Keys>("keys").unwrap();
    assert!(
        world.saves > 0 && states.iter().all(|state| history.at(state.version()).as_ref() == Some(state))
    );
}

#[test]
fn a_peer_without_slices_exchanges_whole_states() {
    for plain in 0..2 {
        let mut world = World::with_keys(50);
        world.nodes[plain].replica.slicer = None;
        world.nodes[1].replica.edit_at(1, |keys| keys.entry(50).visits.add(1));
        (0..100).for_each(|_| world.turn());
        assert!(
            world.nodes[0].replica.len() == 51
                && world.nodes[0].replica.state() == world.nodes[1].replica.state()
        );
    }
}

#[test]
fn settling_visits_all_facts_only_for_events_that_came_with_a_state() {
    let mut world = World::with_keys(2_000);
    let [writer, applier, joiner] = &mut world.nodes[..] else { unreachable!() };
    let [writer, applier, joiner] = [writer, applier, joiner].map(|node| &mut node.replica);
    applier.apply(world.deltas[0].clone());
    let mut versions = Vec::new();
    for _ in 0..3 {
        let commit = writer.edit_at(2, |keys| {
            keys.entry(7).visits.add(1);
            keys.entry(1_500).scores.entry(3).add(2);
            keys.entry(3_000).banned.remove(1);
        });
        applier.apply(commit.delta);
        versions.push(writer.version().clone());
    }
    joiner.join_ref(writer.state());
    let mut plain = writer.state().clone();
    // The second settling finds the places that the first one has not finished.
    for stable in &versions[1..] {
        plain.settle(stable);
        let steps = [&mut *writer, &mut *applier, &mut *joiner].map(|replica| {
            assert!(replica.settle(stable));
            let steps = core::iter::from_fn(|| replica.has_work().then(|| replica.work(0))).count();
            assert_eq!(*replica.state(), plain);
            steps
        });
        assert_matches!(steps, [1, 1, (30..)]);
    }
}

#[test]
fn a_long_counter_is_folded_in_many_steps() {
    let mut world = World::with_keys(0);
    let [writer, other, joiner] = &mut world.nodes[..] else { unreachable!() };
    let [writer, other, joiner] = [writer, other, joiner].map(|node| &mut node.replica);
    let add = |replica: &mut Replica<Keys>, count| {
        // One transaction would combine them.
        let one = |n| replica.edit_at(2, |keys| keys.entry(7).visits.add(n)).delta;
        (1..=count).map(one).collect::<Vec<_>>()
    };
    add(writer, 5_000);
    add(other, 200).into_iter().for_each(|delta| _ = writer.apply(delta));
    let stable = writer.version().clone();
    add(writer, 100);
    // One replica has an index of the places, and the other one visits all facts.
    joiner.join_ref(writer.state());
    let mut plain = writer.state().clone();
    plain.settle(&stable);
    let len = |keys: &Keys| crate::kernel::Newtype::inner(&keys.get(&7).unwrap().visits).len();
    for replica in [writer, joiner] {
        assert!(replica.settle(&stable));
        while replica.has_work() {
            let before = len(replica);
            replica.work(0);
            assert!(before - len(replica) < 500 && reading(replica, 7) == reading(&plain, 7));
        }
        assert!(*replica.state() == plain && len(replica) == 102);
    }
}

#[test]
fn a_snapshot_saves_only_the_increments_that_a_reset_sweeps() {
    let mut world = World::with_keys(0);
    let [here, there, _] = &mut world.nodes[..] else { unreachable!() };
    let (here, there) = (&mut here.replica, &mut there.replica);
    there.sweep_resets_beyond(0);
    (0..10).for_each(|_| _ = here.apply(there.edit_at(2, |keys| keys.entry(7).visits.add(1)).delta));
    (0..10_000).for_each(|n| _ = here.edit_at(2, |keys| keys.entry(7 + n % 2).visits.add(1)));
    let (before, mut snapshot) = (here.state().clone(), here.snapshot().unwrap());
    let reset = there.edit_at(2, |keys| {
        keys.entry(7).visits.reset();
        keys.entry(8).visits.add(1);
    });
    assert!(here.apply(reset.delta) && !here.is_backlogged());
    let slices: Vec<_> = core::iter::from_fn(|| here.next_slice(&mut snapshot)).collect();
    assert!(Causal::<Keys>::from_slices(slices).unwrap() == before);
}

#[test]
fn held_relays_are_sent_when_they_are_released_or_before_an_own_write() {
    let mut world = World::with_keys(1);
    (0..50).for_each(|_| world.turn());
    world.nodes[0].replica.keep_log(LogBounds { entries: 8, ..LogBounds::default() });
    let start = world.nodes[0].replica.log_position();
    // The third replica writes, and the first one relays to the second.
    let mut arrived = |held, relays: u32, writes: u32| {
        for _ in 0..relays {
            let delta = world.nodes[2].replica.edit_at(2, |keys| keys.entry(0).visits.add(1)).delta;
            world.nodes[0].replica.apply(delta);
        }
        (0..writes).for_each(|_| world.fill(0..1, "b"));
        world.links.get_mut(&(0, 1)).unwrap().0.hold_relays(start + held);
        (0..5).for_each(|_| world.turn());
        world.nodes[1].replica.get(&0).unwrap().visits.get()
    };
    assert_eq!([arrived(0, 2, 0), arrived(1, 0, 0), arrived(1, 0, 1), arrived(1, 1, 0)], [0, 1, 2, 2]);
    assert_eq!(arrived(1, 1, 0), 4, "the log is more than half full");
}

#[test]
fn staged_slices_with_long_keys_take_little_more_memory_than_these() {
    const KEY_BYTES: usize = 10_000;

    let [mut sender, mut receiver] = [(); 2].map(|()| Replica::<DotMap<u8, OrSet<String>>>::new());
    [&mut sender, &mut receiver].into_iter().for_each(|replica| replica.use_slices(KEY_BYTES));
    sender.edit_at(1, |keys| keys.entry(0).extend((0..200).map(|n| "x".repeat(KEY_BYTES) + &n.to_string())));
    let (mut snapshot, mut join) = (sender.snapshot().unwrap(), receiver.begin_join().unwrap());
    let slices: Vec<_> = core::iter::from_fn(|| sender.next_slice(&mut snapshot)).collect();
    let staged = allocation_counter::measure(|| {
        slices.iter().for_each(|slice| receiver.join_slice(&mut join, slice).unwrap());
    });
    assert!(staged.bytes_max < 230 * KEY_BYTES as u64, "{staged:?}");
    while receiver.has_work() {
        receiver.work(2);
    }
    assert!(receiver.state() == sender.state());
}

#[test]
fn a_repair_and_its_recovery_take_little_more_memory_than_the_data() {
    const DATA_BYTES: u64 = 4_000 * 1_000;

    let path = std::env::temp_dir().join(alloc::format!("rejoin-repair-{}", std::process::id()));
    let recover = || {
        let mut folder = Folder::open(&path).unwrap();
        folder.set_min_log_bytes(u64::MAX);
        folder.set_log_bounds(LogBounds { entries: 0, bytes: 0 });
        let mut replica: Replica<Keys> = folder.recover("keys").unwrap();
        replica.use_slices(10_000);
        (folder, replica)
    };
    let (mut sender, (mut folder, mut receiver)) = (Replica::<Keys>::new(), recover());
    sender.use_slices(10_000);
    sender.keep_log(LogBounds { entries: 0, bytes: 0 });
    let mut peaks = Vec::new();
    // The keys that are new or grow sort before those that are removed or shrink.
    for (keys, large) in
        [(4_000..8_000, 4_000..8_000), (0..8_000, 0..4_000), (0..8_000, 4_000..8_000), (0..8_000, 0..4_000)]
    {
        // A repetitive text would be compressed.
        let text = |key: u16| {
            let words = 0..if large.contains(&key) { 50 } else { 1 };
            words.map(|n| mix(u64::from(key) << 8 | n).to_string()).collect()
        };
        sender.edit_at(1, |all| {
            all.clear();
            keys.for_each(|key| all.entry(key).text.set(text(key)));
        });
        let (mut out, mut back) = (connect(1, 1), connect(0, 2));
        let repair = allocation_counter::measure(|| {
            while receiver.version() != sender.version() || receiver.has_work() {
                while let Some(frame) = out.poll_frame(&mut sender, 0) {
                    back.handle_frame(&mut receiver, 0, &frame).unwrap();
                }
                folder.store("keys", &mut receiver).unwrap();
                while let Some(frame) = back.poll_frame(&mut receiver, 0) {
                    out.handle_frame(&mut sender, 0, &frame).unwrap();
                }
                sender.work(0);
                (0..3).for_each(|_| receiver.work(0));
                receiver.take_merged_keys();
            }
            // The sender must not keep its part of the transfer for the next link.
            (0..2).for_each(|_| sender.work(u64::MAX / 2));
        });
        peaks.push(repair.bytes_max);
    }
    folder.store("keys", &mut receiver).unwrap();
    drop((folder, receiver));
    let recovery = allocation_counter::measure(|| assert!(recover().1.state() == sender.state()));
    std::fs::remove_dir_all(&path).unwrap();
    assert!(peaks[1..].iter().all(|peak| *peak < DATA_BYTES / 2), "{peaks:?}");
    assert!(recovery.bytes_max < peaks[0] + DATA_BYTES / 2, "{recovery:?} after {peaks:?}");
}

#[test]
#[should_panic(expected = "cannot be cut into slices")]
fn a_text_has_no_slices() {
    Replica::<DotMap<u8, Text>>::new().use_slices(1_000);
}
