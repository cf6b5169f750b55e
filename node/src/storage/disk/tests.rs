use std::sync::Arc;

use rejoin::sim::SimulatedDisk;

use super::*;
use crate::config::Policy;
use crate::keyspace::entry::{NEVER, StringValue, set};

fn open(disk: &SimulatedDisk) -> (Disk, Keyspace) {
    Disk::over(
        Folder::open_simulated(disk).unwrap(),
        Sharding::default(),
        Durability::Always,
        false,
        ReplicaId::random,
    )
    .unwrap()
}

/// The numbers grow, so a reader can tell an older text from a newer one.
fn read(keys: &Keyspace, key: u8) -> u32 {
    let text = keys.text(&[key]).unwrap().unwrap_or_default().into_owned();
    String::from_utf8(text).unwrap().parse().unwrap_or_default()
}

#[test]
fn only_changes_that_something_waits_for_are_synced_at_once() {
    let disk = SimulatedDisk::default();
    let ((mut log, mut keys), mut other) = (open(&disk), Keyspace::new(Sharding::default()));
    let write = |keys: &mut Keyspace| keys.set_string(b"a", StringValue::new(&b"1"[..], NEVER));
    let shard = keys.of(b"a");
    for _ in 0..2 {
        write(&mut keys);
        log.store(&mut keys, 0).unwrap();
        assert_eq!((disk.unsynced(), log.timeout()), (0, None));
        write(&mut other);
        keys.replica_mut(shard).join_ref(other.replica(shard).state());
        keys.store_later(shard);
        log.store(&mut keys, 0).unwrap();
        assert_eq!(log.timeout(), Some(MAX_SYNC_DELAY));
    }
}

#[test]
fn a_million_events_permit_a_snapshot_until_the_next_append() {
    let sizes = [[0, 7], [999_999, 1_000_001], [1_000_001, 1_000_001], [1_000_001, 1_000_002]]
        .map(|events| min_log_bytes(events, 1_000, None));
    assert_eq!(sizes, [None, Some(MAX_LOG_EVENTS), None, Some(MIN_LOG_BYTES)]);
}

#[test]
fn a_cache_syncs_before_its_log_displaces_keys() {
    for (policy, syncs) in [(Policy::AllkeysLru, 2), (Policy::Noeviction, 0)] {
        let disk = SimulatedDisk::default();
        let (mut log, mut keys) = open(&disk);
        log.durability = Durability::Relaxed;
        keys.use_slices();
        keys.set_policy(policy);
        keys.bound_buffers(Some(8 << 20), 0);
        let is_synced = |key: &u8| {
            keys.set_string(&[*key], StringValue::new(vec![*key; 100_000], NEVER));
            keys.end_request();
            log.store(&mut keys, 0).unwrap();
            log.timeout().is_none()
        };
        assert_eq!((0..7).filter(is_synced).count(), syncs);
    }
}

#[test]
fn no_write_after_a_crash_waits_for_a_whole_snapshot() {
    let open = |disk: &SimulatedDisk, min_log_bytes| {
        let ((mut log, mut keys), count) = (open(disk), Arc::new(AtomicU64::new(0)));
        let (folder, snapshots) = (log.folder.as_mut().unwrap(), count.clone());
        folder.set_min_log_bytes(min_log_bytes);
        folder.on_snapshot(move |root, _| _ = snapshots.fetch_add((root == name(0)).into(), Relaxed));
        log.store_recovered(&mut keys);
        (log, keys, move || count.swap(0, Relaxed))
    };
    let write =
        |keys: &mut Keyspace, key| keys.set_string(&[key], StringValue::new(vec![key; 20_000], NEVER));
    for is_torn in [false, true] {
        let disk = SimulatedDisk::default();
        let (mut log, mut keys, _) = open(&disk, u64::MAX);
        for key in 0..200 {
            write(&mut keys, key);
            log.store(&mut keys, 0).unwrap();
        }
        write(&mut keys, 0);
        keys.set_awaited(false);
        log.store(&mut keys, 0).unwrap();

        let (mut log, mut keys, snapshots) = open(&disk.crash(|len| len / 2 * usize::from(is_torn)), 1);
        assert_eq!(snapshots(), u64::from(is_torn));
        keys.edit_cluster(b"members", |entry| entry.text.clear());
        log.store(&mut keys, 0).unwrap();
        write(&mut keys, 1);
        log.store(&mut keys, 0).unwrap();
        assert_eq!((snapshots(), log.is_saving()), (0, !is_torn));
    }
}

#[test]
fn a_start_after_a_crash_does_not_copy_a_full_log() {
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    log.folder.as_mut().unwrap().set_min_log_bytes(u64::MAX);
    keys.edit_cluster(b"a", |entry| set(entry, StringValue::new(&b"1"[..], NEVER)));
    for n in 0..=200 {
        keys.set_string(b"a", StringValue::new(vec![n; 20_000], NEVER));
        keys.set_awaited(n < 200);
        log.store(&mut keys, 0).unwrap();
    }
    let (mut log, mut keys) = open(&disk.crash(|len| len / 2));
    log.folder.as_mut().unwrap().set_min_log_bytes(1);
    let start = allocation_counter::measure(|| log.store_recovered(&mut keys));
    assert!(start.bytes_max < 2_000_000, "{start:?}");
}

#[test]
fn a_disk_that_works_again_gets_its_snapshots_in_slices() {
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    log.store_recovered(&mut keys);
    for key in 0..100 {
        let text = || StringValue::new(format!("{key:01000}").into_bytes(), NEVER);
        keys.set_string(&[key], text());
        keys.edit_cluster(&[key], |entry| set(entry, text()));
    }
    log.store(&mut keys, 0).unwrap();
    keys.set_string(&[0], StringValue::new(&b"7"[..], NEVER));
    disk.fail_in(0);
    assert!(log.store(&mut keys, 0).is_err());
    let steps = (0..1_000).position(|_| log.repair(&mut keys, 0).unwrap());
    assert!(steps > Some(50), "{steps:?}");
    log.folder.as_mut().unwrap().on_snapshot(|root, _| panic!("a second snapshot of {root}"));
    log.store(&mut keys, 0).unwrap();
    let (_, again) = open(&disk.crash(|_| 0));
    assert_eq!((read(&again, 0), read(&again, 99), again.cluster().len()), (7, 99, 100));
}

/// Returns a disk that has begun to close a large shard with 100 keys.
fn closing(disk: &SimulatedDisk) -> (Disk, Keyspace) {
    let (mut log, mut keys) = open(disk);
    log.store_recovered(&mut keys);
    (0..100).for_each(|key| keys.set_string(&[key], StringValue::new(vec![key; 20_000], NEVER)));
    assert!(!log.compact_some(0, keys.replica_mut(0)).unwrap());
    log.release_later(0, keys.unload(0));
    (log, keys)
}

#[test]
fn a_large_shard_is_closed_and_opened_in_steps() {
    let (mut log, mut keys) = closing(&SimulatedDisk::default());
    let steps = (0..1_000).position(|_| log.store(&mut keys, 0).is_ok() && !log.is_closing());
    assert!(steps > Some(20), "{steps:?}");
    let opened = (0..100).find_map(|step| Some((step, log.recover_some(0).unwrap()?.len())));
    assert!(opened.is_some_and(|(steps, keys)| steps > 2 && keys == 100), "{opened:?}");
}

#[test]
fn a_large_shard_is_saved_in_steps_while_it_opens_after_a_torn_log() {
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    for key in 0..=100 {
        keys.set_string(&[key], StringValue::new(vec![key; 20_000], NEVER));
        keys.set_awaited(key < 100);
        log.store(&mut keys, 0).unwrap();
    }
    let open_lazily = |disk: &SimulatedDisk| {
        let folder = Folder::open_simulated(disk).unwrap();
        Disk::over(folder, Sharding::default(), Durability::Always, true, ReplicaId::random).unwrap()
    };
    // The room in a missing directory counts as none.
    let (mut full, _) = open_lazily(&disk.crash(|len| len / 2));
    full.data = Some("missing".into());
    while full.recover_some(0).unwrap().is_none() {
        assert!(!full.is_saving());
    }
    for fails in [false, true] {
        let disk = disk.crash(|len| len / 2);
        let (mut log, mut keys) = open_lazily(&disk);
        while log.repairing().next().is_none() {
            assert!(log.recover_some(0).unwrap().is_none());
        }
        if fails {
            disk.fail_in(0);
        }
        let (steps, replica) =
            (0..1_000).find_map(|step| Some((step, log.recover_some(0).unwrap()?))).unwrap();
        assert_eq!((steps > 20, replica.len()), (!fails, 100));
        keys.load(0, replica);
        log.folder.as_mut().unwrap().on_snapshot(move |root, _| assert!(fails, "a second one of {root}"));
        keys.set_string(&[0], StringValue::new(&b"7"[..], NEVER));
        assert!(log.store(&mut keys, 0).or_else(|_| log.store(&mut keys, 0)).is_ok());
        let (_, again) = open(&disk.crash(|_| 0));
        assert_eq!((read(&again, 0), again.len()), (7, 100));
    }
}

#[test]
fn a_shard_whose_snapshot_fails_is_open_again_at_once() {
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = closing(&disk);
    log.store(&mut keys, 0).unwrap();
    disk.fail_in(0);
    assert!(log.store(&mut keys, 0).is_err() && log.failed_close() == Some(0));
    let mut replica = log.recover_some(0).unwrap().unwrap();
    assert!(replica.len() == 100 && !log.is_closing() && log.compact_some(0, &mut replica).unwrap());
}

#[test]
fn a_requested_sync_is_immediate_with_relaxed_durability() {
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    log.durability = Durability::Relaxed;
    for is_requested in [false, true] {
        keys.set_string(b"a", StringValue::new(&b"1"[..], NEVER));
        assert!(!is_requested || log.request_sync());
        log.store(&mut keys, 0).unwrap();
        assert_eq!(disk.unsynced() == 0, is_requested);
    }
    assert!(!Disk::none().request_sync());
}

#[test]
fn a_crash_at_any_byte_of_a_rename_between_shards_leaves_one_key() {
    let open = |disk: &SimulatedDisk| {
        let folder = Folder::open_simulated(disk).unwrap();
        Disk::over(folder, Sharding::SIXTEEN, Durability::Relaxed, false, ReplicaId::random).unwrap()
    };
    let disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    assert_ne!(keys.of(b"queue"), keys.of(b"done"));
    keys.set_string(b"queue", StringValue::new(&b"job"[..], NEVER));
    keys.end_request();
    [0, MAX_SYNC_DELAY].into_iter().for_each(|now| log.store(&mut keys, now).unwrap());
    keys.rename(b"queue", b"done");
    keys.end_request();
    log.store(&mut keys, MAX_SYNC_DELAY).unwrap();
    assert!(disk.unsynced() > 0);
    for len in 0..=disk.unsynced() {
        let ((_, keys), is_whole) = (open(&disk.crash(|_| len)), len == disk.unsynced());
        assert_eq!([keys.has(b"queue"), keys.has(b"done")], [!is_whole, is_whole], "{len} bytes");
    }
}

/// The disk fails now and then, and a crash keeps any part of what it has not confirmed.
/// `REJOIN_CRASHES` sets how many there are: 10,000 take two minutes.
#[test]
fn a_crash_or_a_failing_disk_loses_no_confirmed_write() {
    let crashes = std::env::var("REJOIN_CRASHES").map_or(200, |crashes| crashes.parse().expect("a number"));
    let mut disk = SimulatedDisk::default();
    let (mut log, mut keys) = open(&disk);
    // Another node, which receives only stored events.
    let mut peer: Vec<Replica<Keys>> = keys.sharding().all().map(|_| Replica::new()).collect();
    let (mut confirmed, mut last, mut failures) = (BTreeMap::new(), 0, 0);
    for crash in 0..crashes {
        let mut written = confirmed.clone();
        for _ in 0..fastrand::usize(1..20) {
            last += 1;
            let key = fastrand::u8(..40);
            keys.set_string(&[key], StringValue::new(last.to_string().into_bytes(), NEVER));
            written.insert(key, last);
            if fastrand::u8(..10) == 0 {
                disk.fail_in(fastrand::u32(..8));
            }
            if fastrand::bool() {
                continue;
            }
            if log.store(&mut keys, 0).is_err() {
                failures += 1;
                continue;
            }
            confirmed.clone_from(&written);
            peer.iter_mut()
                .enumerate()
                .for_each(|(root, peer)| _ = peer.join_ref(keys.replica(root).state()));
        }
        disk = disk.crash(|unsynced| fastrand::usize(..=unsynced));
        (log, keys) = open(&disk);
        for (key, least) in &mut confirmed {
            let found = read(&keys, *key);
            assert!((*least..=written[key]).contains(&found), "crash {crash}: {found} of {least}");
            *least = found;
        }
        assert!(
            keys.sharding().all().all(|root| keys.replica(root).has(peer[root].version())),
            "crash {crash}"
        );
    }
    // If one event had two values, equal versions would have different data.
    log.store(&mut keys, 0).unwrap();
    for (root, peer) in peer.iter_mut().enumerate() {
        peer.join_ref(keys.replica(root).state());
        assert_eq!(peer.state(), keys.replica(root).state());
    }
    assert!(failures > 0);
}
