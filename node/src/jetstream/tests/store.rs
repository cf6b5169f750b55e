//! The rules that need the threads of a real node. These tests run in real time, so they wait for
//! conditions, and never rely on speed.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use rejoin::persist::folder::Folder;
use rejoin::sim::SimulatedDisk;
use rejoin::{Replica, ReplicaId, Version};
use tokio::time::{Instant, sleep};

use crate::cluster::Settings;
use crate::cluster::expiry::rounds::Periods;
use crate::cluster::membership::MemberState;
use crate::cluster::quorum::{Consistency, MAX_WAITING};
use crate::config::{Durability, Serve};
use crate::db::Db;
use crate::db::handle::Handle;
use crate::db::request::{self, Progress, Request};
use crate::db::waits::Wake;
use crate::jetstream::ShardCache;
use crate::jetstream::opening::MAX_OPENING;
use crate::jetstream::shard_cache::Phase;
use crate::jetstream::simulated::{Connection, DELAY, Line, Operation, Servers};
use crate::jetstream::stream::Subject;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Keys, NEVER, StringValue, set};
use crate::keyspace::sharding::{CLUSTER, Sharding};
use crate::peers::jetstream::Thread;
use crate::server::event_loop;
use crate::storage::disk::Disk;
use crate::storage::identity::Identity;
use crate::system::{clock, resident};
use crate::tls::Tls;

/// A node without sockets, with servers of its own.
struct Node {
    servers: Servers,
    connection: Connection,
    disk: SimulatedDisk,
    handle: Handle,
}

impl Node {
    fn start(is_lazy: bool, stalled: Option<Operation>) -> Self {
        Node::start_at(Servers::new(), is_lazy, stalled, Settings::default())
    }

    fn start_at(servers: Servers, is_lazy: bool, stalled: Option<Operation>, settings: Settings) -> Self {
        let connection = servers.connect();
        connection.line().stalled = stalled;
        Node::start_on(SimulatedDisk::default(), servers, connection, is_lazy, settings)
    }

    fn start_on(
        disk: SimulatedDisk,
        servers: Servers,
        connection: Connection,
        is_lazy: bool,
        settings: Settings,
    ) -> Self {
        let options = Serve { nats_audit: NonZeroU32::MIN, ..Serve::default() };
        let jetstream = connection.clone();
        let thread = Thread::spawn(&options, async move || Ok((jetstream, Sharding::SIXTEEN))).unwrap();
        let (folder, mut keys) = recover(&disk, is_lazy);
        let cache = ShardCache::new(thread.orders, &keys, folder.shards());
        keys.expect_nodes();
        let tls = Arc::new(Tls::new(&options).unwrap());
        let db = Db::new(folder, keys, Some(cache), settings, crate::db::Node::default());
        let (handle, _) = event_loop::start(
            event_loop::LoopThread::spawn("test").unwrap(),
            db,
            Instant::now().into_std(),
            None,
            tls,
        )
        .unwrap();
        _ = thread.start.send(handle.clone());
        Node { servers, connection, disk, handle }
    }

    async fn run<R: Send + 'static>(&self, work: impl FnOnce(&mut Db) -> R + Send + 'static) -> R {
        self.handle.run(work).await.unwrap()
    }

    /// Returns a key of shard 0.
    fn key(&self) -> [u8; 4] {
        (0..u32::MAX).map(u32::to_be_bytes).find(|key| self.handle.sharding.of(key) == 0).unwrap()
    }

    /// Writes to shard 0, and returns its version.
    async fn write(&self) -> Version {
        self.write_for(NEVER).await
    }

    async fn write_for(&self, millis: u64) -> Version {
        let _pin = self.handle.open(&[0], None).await.unwrap();
        let key = self.key();
        let written = self.run(move |db| {
            let text = StringValue::new(&b"x"[..], db.keys.now().saturating_add(millis));
            db.keys.set_string(&key, text);
            db.keys.replica(0).version().clone()
        });
        written.await
    }

    async fn published(&self, version: &Version) {
        until(async || self.servers.version(0).covers(version)).await;
    }

    async fn phase(&self) -> Option<Phase> {
        self.run(|db| Some(db.cache.as_mut()?.loaded(0)?.phase)).await
    }

    /// Lets another shard displace shard 0.
    async fn close(&self) {
        let _pin = self.handle.open(&[1], None).await.unwrap();
        self.run(|db| db.limit_memory(Some(1))).await;
        until(async || self.phase().await.is_none()).await;
        self.run(|db| db.limit_memory(None)).await;
    }
}

/// Opens a disk. With relaxed durability, there is a time in which a write is only in memory.
fn recover(disk: &SimulatedDisk, is_lazy: bool) -> (Disk, Keyspace) {
    Disk::over(
        Folder::open_simulated(disk).unwrap(),
        Sharding::SIXTEEN,
        Durability::Relaxed,
        is_lazy,
        ReplicaId::random,
    )
    .unwrap()
}

async fn until(is_done: impl AsyncFn() -> bool) {
    let begun = Instant::now();
    while !is_done().await {
        assert!(begun.elapsed() < Duration::from_secs(120), "the condition does not come true");
        sleep(DELAY).await;
    }
}

#[tokio::test]
async fn rule_1_a_published_write_survives_a_crash() {
    // On a busy machine, the disk may be first by chance.
    for _ in 0..5 {
        let node = Node::start(true, None);
        // The first write to a shard may be stored at once, as a snapshot.
        node.published(&node.write().await).await;
        let version = node.write().await;
        node.published(&version).await;
        assert!(recover(&node.disk.crash(|_| 0), false).1.replica(0).has(&version));
        node.handle.stop().await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn rule_2_a_closed_shard_is_published_again_from_the_disk() {
    let node = Node::start(true, None);
    let version = node.write().await;
    node.close().await;
    node.servers.state().remove(0, |_, _| true);
    node.published(&version).await;
    node.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn rule_12_a_shard_keeps_its_id_while_it_is_closed() {
    let node = Node::start(true, None);
    let before = node.write().await;
    node.close().await;
    let after = node.write().await;
    assert!(after != before && after.replicas().eq(before.replicas()), "{before:?}, {after:?}");
    node.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn rule_13_a_shard_is_closed_only_when_the_stream_has_its_writes() {
    let node = Node::start(true, Some(Operation::Append));
    let version = node.write().await;
    tokio::join!(node.close(), async {
        until(async || node.phase().await != Some(Phase::Open)).await;
        assert_eq!(node.phase().await, Some(Phase::Closing));
        node.connection.line().stalled = None;
    });
    assert!(node.servers.version(0).covers(&version));
    node.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn a_request_that_waits_for_a_removal_keeps_its_shards_open() {
    struct Write([u8; 4]);

    impl request::Operation for Write {
        fn would_reset(&self, _: &Db) -> bool {
            false
        }

        fn keys(&self) -> Option<Vec<Blob>> {
            Some(vec![self.0[..].into()])
        }

        fn run(&mut self, _: &mut Db, _: &[usize]) -> bool {
            panic!("the key is still being removed")
        }
    }

    let node = Node::start(true, None);
    let (pin, key) = (node.handle.open(&[0], None).await.unwrap(), node.key());
    until(async || !node.run(|db| db.cluster.is_starting()).await).await;
    let waiting = node.run(move |db| {
        let members: Vec<_> = (0..5_000_u16).map(u16::to_be_bytes).collect();
        db.keys.add_members(&key, &members.iter().map(|member| &member[..]).collect::<Vec<_>>()).unwrap();
        db.keys.allow_parts();
        assert!(db.keys.delete_lazily(&key) && !db.keys.take_unfinished().is_empty());
        let (ticket, mut request) = (db.task_ticket(), Request::new([0][..].into(), Consistency::One, 0));
        assert_eq!(
            db.advance(ticket, &mut request, Wake::Retry, &mut Write(key)).unwrap(),
            Progress::Waiting
        );
        request
    });
    let waiting = waiting.await;
    drop(pin);
    tokio::join!(node.close(), async {
        sleep(Duration::from_secs(1)).await;
        assert_eq!(node.phase().await, Some(Phase::Open));
        drop(waiting);
    });
    node.handle.stop().await;
}

#[tokio::test]
async fn the_logs_of_a_node_without_links_outlast_a_hanging_engine() {
    let node = Node::start(true, None);
    let (before, key) = (node.write().await, node.key());
    node.published(&before).await;
    node.connection.line().stalled = Some(Operation::Append);
    let write = move |db: &mut Db| {
        for _ in 0..80 {
            db.keys.set_string(&key, StringValue::new(vec![b'x'; 100_000], NEVER));
            db.keys.end_request();
        }
    };
    node.run(write).await;
    // Only stored writes may leave a log.
    until(async || node.run(|db| db.keys.replica(0).is_stored()).await).await;
    let measure = move |db: &mut Db| {
        let has_all = db.keys.replica(0).reaches(&before);
        db.keys.bound_lazy_logs(Some(128 << 20));
        (has_all, db.keys.replica(0).log_len().1)
    };
    let (has_all, bounded) = node.run(measure).await;
    assert!(has_all && (3 << 20..=4 << 20).contains(&bounded), "{bounded}");
    node.handle.stop().await;
}

#[tokio::test]
async fn a_request_is_split_by_the_number_of_its_closed_shards_and_not_of_its_keys() {
    let node = Node::start(true, None);
    let splits = node.run(|db| {
        db.limit_memory(Some(u64::MAX >> 8));
        [db.should_split(&[1, 2, 1, 2, 1, 2]), db.should_split(&[1, 2, 3, 4, 5])]
    });
    assert_eq!(splits.await, [false, true]);
    node.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn a_shard_stays_in_memory_if_the_disk_fails_when_it_is_closed() {
    for operations in 0..6 {
        let node = Node::start(true, None);
        node.published(&node.write().await).await;
        let version = node.write().await;
        node.published(&version).await;
        // The disk has the only copy from now on.
        node.connection.line().stalled = Some(Operation::Append);
        node.servers.state().remove(0, |_, _| true);
        node.disk.fail_in(operations);
        node.run(|db| db.limit_memory(Some(1))).await;
        until(async || node.handle.open(&[1], None).await.is_ok() || node.phase().await.is_some()).await;
        until(async || node.handle.open(&[0], None).await.is_ok()).await;
        let _pin = node.handle.open(&[0], None).await.unwrap();
        assert!(node.run(move |db| db.keys.replica(0).has(&version)).await, "{operations}");
        node.handle.stop().await;
    }
}

#[tokio::test]
async fn a_large_shard_is_saved_and_opened_in_slices() {
    let writer = Node::start(true, None);
    let _pin = writer.handle.open(&[0], None).await.unwrap();
    let key = writer.key();
    let fill = move |db: &mut Db| {
        (0..2_000_u16).for_each(|n| _ = db.keys.add_members(&key, &[&n.to_be_bytes()]));
        db.keys.expire(&key, db.keys.now() + 3_600_000);
    };
    writer.run(fill).await;
    // An idle shard gets a snapshot.
    until(async || writer.servers.state().messages(0, Subject::Pointer).next().is_some()).await;

    let reader = Node::start_at(writer.servers.clone(), true, None, Settings::default());
    let _pin = reader.handle.open(&[0], None).await.unwrap();
    let read = move |db: &mut Db| {
        db.keys.assert_invariants();
        (db.keys.set(&key).unwrap().map(|members| members.len()), db.keys.has_deadlines())
    };
    assert_eq!(reader.run(read).await, (Some(2_000), true));
    for node in [writer, reader] {
        node.handle.stop().await;
    }
}

#[tokio::test]
async fn a_snapshot_without_its_tail_is_no_copy() {
    let writer = Node::start(true, None);
    let version = writer.write().await;
    until(async || writer.servers.state().messages(0, Subject::Pointer).next().is_some()).await;
    writer.handle.stop().await;

    let reader = Node::start_at(writer.servers.clone(), true, Some(Operation::Deltas), Settings::default());
    let (first, ()) = tokio::join!(reader.handle.open(&[0], None), async {
        until(async || reader.run(|db| db.keys.replica(0).version().clone()).await == version).await;
        reader.connection.line().loss = 1.0;
    });
    until(async || reader.phase().await.is_none()).await;
    assert!(first.is_err() && reader.handle.open(&[0], None).await.is_err());

    let (disk, connection) = (reader.disk.crash(|len| len), writer.servers.connect());
    connection.line().loss = 1.0;
    let restarted = Node::start_on(disk, writer.servers.clone(), connection, true, Settings::default());
    assert!(restarted.handle.open(&[0], None).await.is_err());
    restarted.handle.stop().await;

    *reader.connection.line() = Line::default();
    until(async || reader.handle.open(&[0], None).await.is_ok()).await;
    reader.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn closed_shards_count_as_unpublished_until_a_new_session_has_audited_them() {
    let node = Node::start(true, None);
    let unpublished = async || node.run(|db| db.cache.as_ref().unwrap().unpublished(&db.keys)).await;
    let version = node.write().await;
    node.close().await;
    until(async || unpublished().await == 0).await;
    // A real engine takes time to answer for each shard.
    node.connection.line().stalled = Some(Operation::Deltas);
    node.servers.state().remove(0, |_, _| true);
    node.servers.elect(|_| true);
    until(async || unpublished().await > 0).await;
    node.connection.line().stalled = None;
    until(async || unpublished().await == 0).await;
    assert!(node.servers.version(0).covers(&version));
    node.handle.stop().await;
}

#[tokio::test]
async fn events_from_the_stream_never_keep_a_shard_from_closing() {
    let node = Node::start(true, None);
    node.published(&node.write().await).await;
    let is_clean = |db: &mut Db| db.cache.as_ref().unwrap().unpublished(&db.keys) == 0;
    until(async || node.run(is_clean).await).await;
    let merge = move |db: &mut Db| {
        let mut other = Replica::<Keys>::new();
        other.edit(|keys| set(&mut keys.entry(b"a"[..].into()), StringValue::new(&b"x"[..], NEVER)));
        db.cache.as_mut().unwrap().merge(&mut db.keys, 0, |replica| replica.join_ref(other.state())).unwrap();
        is_clean(db)
    };
    assert!(node.run(merge).await);
    node.handle.stop().await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn watchers_are_woken_for_a_shard_that_is_closed_right_after_a_change() {
    let node = Node::start(true, None);
    node.published(&node.write().await).await;
    let _pin = node.handle.open(&[1], None).await.unwrap();
    until(async || node.run(|db| db.cache.as_ref().unwrap().unpublished(&db.keys) == 0).await).await;
    let (key, mut other) = (node.key(), Replica::<Keys>::new());
    let delta =
        other.edit(|keys| set(&mut keys.entry(key[..].into()), StringValue::new(&b"x"[..], NEVER))).delta;
    let merge_and_close = move |db: &mut Db| {
        db.keys.changes_mut().now(0);
        db.commit();
        let mut changed = db.pubsub.watchers.add(Vec::new());
        db.cache.as_mut().unwrap().merge(&mut db.keys, 0, |replica| replica.apply(delta)).unwrap();
        db.limit_memory(Some(1));
        db.tick(clock(), [db.cluster.uptime(); 2]);
        db.commit();
        (db.cache.as_ref().unwrap().phase(0), changed.try_recv().is_ok())
    };
    assert_eq!(node.run(merge_and_close).await, (None, true));
    node.handle.stop().await;
}

#[tokio::test]
async fn too_many_waits_for_shards_are_refused_at_once_and_open_shards_are_served() {
    let node = Node::start(true, None);
    node.write().await;
    node.connection.line().stalled = Some(Operation::Deltas);
    let wait = |db: &mut Db| {
        let ticket = db.task_ticket();
        db.load(ticket, &[1], None);
        db.subscribe(ticket)
    };
    let _waits = node.run(move |db| (0..MAX_WAITING).map(|_| wait(db)).collect::<Vec<_>>()).await;
    assert!(node.handle.open(&[2], None).await.unwrap_err().to_string().contains("too many requests"));
    node.write().await;
    node.handle.stop().await;
}

#[tokio::test]
async fn the_bulkhead_lets_few_shards_wait_for_a_slow_engine() {
    let all: Vec<usize> = Sharding::SIXTEEN.all().collect();
    // A node that holds all shards does not pass the bulkhead.
    for (is_lazy, expected) in [(true, 1 + MAX_OPENING[1]), (false, all.len())] {
        let node = Node::start(is_lazy, None);
        node.write().await;
        node.connection.line().stalled = Some(Operation::Deltas);
        let read = || node.servers.state().subscribers.range(..CLUSTER).count();
        let (opened, ()) = tokio::join!(node.handle.open(&all, None), async {
            until(async || read() >= expected).await;
            // The open shard does not wait for the others. Each of its iterations could load one more.
            for _ in &all {
                node.write().await;
                sleep(DELAY).await;
            }
            assert_eq!(read(), expected);
            node.connection.line().stalled = None;
        });
        opened.unwrap();
        node.handle.stop().await;
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "memory is only measured on Linux")]
async fn a_shard_that_is_never_open_for_the_grace_is_purged() {
    let periods = Periods { grace: 7_000, retention: 7_000, delay: 0 };
    let node = Node::start_at(Servers::new(), true, None, Settings { periods, ..Default::default() });
    until(async || !node.run(|db| db.cluster.is_starting()).await).await;
    node.write_for(1).await;
    let (begun, _other) = (Instant::now(), node.handle.open(&[1], None).await.unwrap());
    // From now on, shard 0 is closed whenever nothing holds it. The other tests share the process, and far beyond
    // its limit a node opens no shard.
    let keep_full = |db: &mut Db| {
        db.limit_memory(Some(resident()));
        db.keys.stats().expired
    };
    until(async || node.run(keep_full).await == 0 && node.phase().await.is_none()).await;
    until(async || node.run(keep_full).await == 1).await;
    assert!(begun.elapsed() > Duration::from_secs(7));
    node.handle.stop().await;
}

#[tokio::test]
async fn a_lazy_node_pins_its_clients_until_it_has_the_time_of_the_engine() {
    let node = Node::start(true, Some(Operation::Append));
    let state = async || node.run(|db| (db.cluster.is_starting(), db.keys.now())).await;
    let (is_starting, system_time) = state().await;
    assert!(is_starting);
    node.connection.line().stalled = None;
    until(async || !state().await.0).await;
    // The clock of the simulated servers is years behind.
    assert!(state().await.1 < system_time - 3_600_000);
    node.handle.stop().await;
}

#[tokio::test]
async fn the_rights_of_a_retired_node_pass_through_the_engine_to_one_heir() {
    let servers = Servers::new();
    let [old, one, two] = ["old", "one", "two"].map(|name| {
        let settings = Settings { name: name.into(), identity: Identity::new(name), ..Default::default() };
        Node::start_at(servers.clone(), true, None, settings)
    });
    let stock = async |node: &Node| node.run(|db| db.stock(b"tea")).await;
    let id = old.run(|db| db.put(b"tea", 100).map(|_| db.cluster.id()).unwrap()).await;
    until(async || stock(&one).await.count == 100 && stock(&two).await.count == 100).await;
    // The others do not receive the last sale before they read the stream.
    [&one, &two].iter().for_each(|node| node.connection.line().is_deaf = true);
    let sold = old.run(|db| db.take(b"tea", 30).map(|_| db.keys.cluster().version().clone())).await;
    until(async || servers.version(CLUSTER).covers(sold.as_ref().unwrap())).await;
    old.handle.stop().await;
    for node in [&one, &two] {
        node.run(move |db| db.cluster.set_member_state(&mut db.keys, id, MemberState::Retired)).await;
    }
    let rights = async || stock(&one).await.here + stock(&two).await.here;
    until(async || rights().await > 0).await;
    assert_eq!(rights().await, 70);
    [&one, &two].iter().for_each(|node| node.connection.line().is_deaf = false);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(rights().await, 70);
    one.handle.stop().await;
    two.handle.stop().await;
}
