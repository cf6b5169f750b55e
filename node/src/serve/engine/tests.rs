//! The rules for shards in an engine, each with a test that fails without it. ARCHITECTURE.md lists
//! them.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::keeper::Keeper;
use super::simulated::{Operation, Simulated};
use super::stream::{Pointer, Subject};
use super::{Engine, Server};
use crate::serve::agreement::Level;
use crate::serve::disk::{Disk, Durability};
use crate::serve::options::Serve;
use crate::serve::server::Node as Settings;
use crate::serve::sharding::Sharding;
use crate::serve::store::{self, Store};
use crate::serve::tls::Tls;
use crate::serve::value::{NEVER, Text, set};

/// The key in these tests, and its shard.
const KEY: &[u8] = b"visits";

/// A node with an engine, without sockets.
struct Node {
    store: Store,
    stopped: oneshot::Receiver<()>,
    tasks: JoinHandle<()>,
    data: PathBuf,
    is_kept: bool,
}

impl Node {
    fn start(engine: &Simulated) -> Self {
        Node::start_in(engine, directory())
    }

    fn start_in(engine: &Simulated, data: PathBuf) -> Self {
        Node::start_with(engine, data, Duration::from_millis(200), 60_000)
    }

    fn start_with(engine: &Simulated, data: PathBuf, session: Duration, sync: u64) -> Self {
        let (disk, mut keys) = Disk::open(&data, None, Durability::Always, None, true).unwrap();
        keys.expect_nodes();
        let (sender, requests) = mpsc::unbounded_channel();
        let shards = Engine::new(sender, disk.shards().collect(), false);
        let tls = Arc::new(Tls::new(&Serve::default()).unwrap());
        let (store, stopped) =
            store::start(disk, keys, Settings::default(), Some(shards), None, tls).unwrap();
        let keeper = Keeper::new(engine.clone(), store.clone()).with_times(session, sync);
        let tasks = tokio::spawn(keeper.run(requests));
        Node { store, stopped, tasks, data, is_kept: false }
    }

    /// Stops the node, and returns its data directory.
    async fn stop(mut self) -> PathBuf {
        self.is_kept = true;
        self.tasks.abort();
        self.store.stop().await;
        (&mut self.stopped).await.unwrap();
        self.data.clone()
    }

    async fn run<R: Send + 'static>(&self, work: impl FnOnce(&mut Server) -> R + Send + 'static) -> R {
        self.store.run(work).await.unwrap()
    }

    /// Adds to the counter under `KEY`, once its shard is open.
    async fn add(&self, n: i64) {
        self.store.opened(shard()).await.unwrap();
        self.run(move |server| add(server, n)).await;
    }

    async fn count(&self) -> i64 {
        self.store.opened(shard()).await.unwrap();
        self.run(|server| count(server)).await
    }

    /// Waits until the counter has a value.
    async fn expect(&self, expected: i64) {
        let begun = Instant::now();
        loop {
            let count = timeout(Duration::from_secs(10), self.count()).await.expect("the shard opens");
            if count == expected {
                return;
            }
            assert!(begun.elapsed() < Duration::from_secs(10), "{count} of {expected}");
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until the stream has all events of this node.
    async fn publish(&self) {
        self.wait(|server| {
            let version = server.keys.all[shard()].version().clone();
            server.place(shard()).unwrap().held.covers(&version)
        })
        .await;
    }

    async fn wait(&self, is_done: impl Fn(&mut Server) -> bool + Clone + Send + 'static) {
        let begun = Instant::now();
        while !self.run(is_done.clone()).await {
            assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Writes so much that a snapshot follows.
    async fn fill(&self, engine: &Simulated) {
        let pointer = || engine.pointer(shard()).map(|(sequence, _)| sequence);
        let before = pointer();
        for _ in 0..3 {
            self.run(|server| {
                let text: Vec<u8> = (0..super::LEAST_TAIL / 2).map(|_| fastrand::u8(..)).collect();
                server.keys.write(b"{visits}", |entry| set(entry, Text::new(text, NEVER)));
            })
            .await;
            self.publish().await;
        }
        let begun = Instant::now();
        while pointer() == before {
            assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Lets the node close its shards, and waits until it has closed this one.
    async fn close(&self) {
        self.run(|server| server.node.memory = Some(1)).await;
        self.wait(|server| {
            server.place(shard()).unwrap().used = 0;
            !server.has_open(shard())
        })
        .await;
        self.run(|server| server.node.memory = None).await;
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.tasks.abort();
        if !self.is_kept {
            _ = std::fs::remove_dir_all(&self.data);
        }
    }
}

fn directory() -> PathBuf {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    std::env::temp_dir().join(format!("rejoin-engine-{}-{number}", std::process::id()))
}

fn shard() -> usize {
    Sharding::default().of(KEY)
}

fn add(server: &mut Server, n: i64) {
    server.keys.update(KEY, |entry| {
        entry.more.edit(|more| crate::serve::value::add(&mut more.added, n, 0.0));
    });
}

fn count(server: &Server) -> i64 {
    let text = server.keys.text(KEY).unwrap().unwrap_or_default();
    str::from_utf8(&text).unwrap().parse().unwrap_or_default()
}

#[tokio::test]
async fn nodes_that_share_an_engine_agree() {
    let engine = Simulated::new();
    let (oslo, lima) = (Node::start(&engine), Node::start(&engine));
    oslo.add(1).await;
    lima.add(2).await;
    oslo.expect(3).await;
    lima.expect(3).await;
    oslo.fill(&engine).await;
    let kyiv = Node::start(&engine);
    kyiv.expect(3).await;
}

/// Rule 1: the events since the last acknowledgement are one message, and may be published twice.
#[tokio::test]
async fn what_was_not_acknowledged_is_published_again_and_counts_once() {
    let engine = Simulated::new();
    let (oslo, lima) = (Node::start(&engine), Node::start(&engine));
    oslo.add(1).await;
    engine.lose_acks(3);
    oslo.add(10).await;
    lima.expect(11).await;
    oslo.publish().await;
    engine.set_away(true);
    let before = engine.copy().last;
    for _ in 0..100 {
        oslo.add(1).await;
    }
    engine.set_away(false);
    lima.expect(111).await;
    assert!(engine.copy().last - before < 20, "{} messages", engine.copy().last - before);
}

/// Rules 2 and 10: each node keeps the events of others, and gives them back when the engine has lost
/// them.
#[tokio::test]
async fn a_node_gives_back_the_events_of_others_that_the_engine_has_lost() {
    let engine = Simulated::new();
    let (oslo, lima) = (Node::start(&engine), Node::start(&engine));
    oslo.add(1).await;
    lima.expect(1).await;
    let old = engine.copy();
    oslo.add(2).await;
    lima.expect(3).await;
    drop(oslo);
    // The servers restart from old disks, and the stream grows again.
    engine.restore(old);
    lima.add(4).await;
    let kyiv = Node::start(&engine);
    kyiv.expect(7).await;
    // Someone deletes messages, which leaves no sign at all.
    engine.forget(Subject::Delta);
    engine.forget(Subject::Pointer);
    drop(kyiv);
    Node::start(&engine).expect(7).await;
}

/// Rule 2: also if the node has closed the shard since.
#[tokio::test]
async fn a_closed_shard_is_given_back_too() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(5).await;
    oslo.close().await;
    engine.remove();
    let data = oslo.stop().await;
    let oslo = Node::start_in(&engine, data);
    Node::start(&engine).expect(5).await;
    drop(oslo);
}

/// Rule 3: the deltas may be replaced by a snapshot between the two steps of opening.
#[tokio::test]
async fn a_shard_is_complete_although_a_snapshot_was_written_while_it_was_opened() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.publish().await;
    let before = engine.copy();
    oslo.fill(&engine).await;
    engine.forget(Subject::Delta);
    let after = engine.copy();
    drop(oslo);
    engine.restore(before);
    let changing = engine.clone();
    engine.interrupt(Operation::Follow, shard(), move || changing.restore(after));
    Node::start(&engine).expect(1).await;
}

/// Rule 4: a pointer that is not the latest one costs time, and nothing else.
#[tokio::test]
async fn an_older_pointer_leads_to_the_latest_state() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.fill(&engine).await;
    let older = engine.pointer(shard()).unwrap();
    oslo.add(2).await;
    oslo.fill(&engine).await;
    engine.forget(Subject::Delta);
    drop(oslo);
    engine.read_stale(shard(), older);
    Node::start(&engine).expect(3).await;
}

/// Rule 5: deltas that were removed before a node has received them are in the snapshot.
#[tokio::test]
async fn a_node_that_was_behind_reads_the_snapshot() {
    let engine = Simulated::new();
    let lima_engine = engine.for_another();
    // The session does not end by itself, so only the pointer can help.
    let lima = Node::start_with(&lima_engine, directory(), Duration::from_secs(60), 60_000);
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    lima.expect(1).await;
    lima_engine.set_silent(true);
    oslo.add(2).await;
    oslo.fill(&engine).await;
    engine.forget(Subject::Delta);
    lima_engine.set_silent(false);
    lima.expect(3).await;
}

/// Rule 6: the numbers of an earlier stream say nothing about this one.
#[tokio::test]
async fn a_snapshot_covers_only_what_was_read_in_this_stream() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    for _ in 0..50 {
        oslo.add(1).await;
        oslo.publish().await;
    }
    let lima_engine = engine.for_another();
    engine.remove();
    let lima = Node::start(&lima_engine);
    lima.add(100).await;
    lima.publish().await;
    drop(lima);
    oslo.fill(&engine).await;
    let (sequence, payload) = engine.pointer(shard()).unwrap();
    assert!(Pointer::decode(&payload, u64::MAX).unwrap().covers < sequence);
    drop(oslo);
    Node::start(&engine).expect(150).await;
}

/// Rule 7: of two snapshots that are written at the same time, the first one stays.
#[tokio::test]
async fn a_snapshot_does_not_replace_one_that_it_does_not_cover() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.publish().await;
    // Meanwhile, Lima writes a snapshot with an event that Oslo lacks.
    let other = Simulated::new();
    other.restore(engine.copy());
    let lima = Node::start(&other);
    lima.add(10).await;
    lima.fill(&other).await;
    drop(lima);
    other.forget(Subject::Delta);
    let (changing, after) = (engine.clone(), other.copy());
    engine.interrupt(Operation::ReplacePointer, shard(), move || changing.restore(after));
    oslo.fill(&engine).await;
    drop(oslo);
    Node::start(&engine).expect(11).await;
}

/// Rules 8 and 9: a snapshot that the servers have on their disks replaces everything before it.
#[tokio::test]
async fn an_idle_shard_takes_one_message() {
    let engine = Simulated::new();
    let oslo = Node::start_with(&engine, directory(), Duration::from_millis(50), 0);
    for _ in 0..20 {
        oslo.add(1).await;
        oslo.publish().await;
    }
    let begun = Instant::now();
    while engine.copy().messages.values().filter(|message| message.0 == shard()).count() > 1 {
        assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", engine.copy());
        sleep(Duration::from_millis(5)).await;
    }
    drop(oslo);
    // Otherwise the messages are kept.
    let careful = Node::start(&engine);
    careful.expect(20).await;
    careful.add(1).await;
    careful.fill(&engine).await;
    let before = engine.copy().messages;
    careful.fill(&engine).await;
    let (after, is_delta) = (engine.copy().messages, |message: &Subject| *message == Subject::Delta);
    let deltas = before.iter().filter(|(_, message)| is_delta(&message.1));
    assert!(deltas.clone().count() > 0);
    assert!(
        deltas.clone().all(|(sequence, _)| after.contains_key(sequence)),
        "the servers may lose the snapshots"
    );
}

/// Rule 10, for snapshots.
#[tokio::test]
async fn a_snapshot_with_missing_parts_is_replaced() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.fill(&engine).await;
    assert!(engine.count(Subject::Part) > 0);
    engine.forget(Subject::Part);
    Node::start(&engine).expect(1).await;
}

/// Rule 12: each id stays in all versions forever.
#[tokio::test]
async fn a_shard_that_is_opened_again_has_the_same_id() {
    let engine = Simulated::new();
    let mut oslo = Node::start(&engine);
    for count in 1..=5 {
        oslo.add(1).await;
        oslo.close().await;
        oslo.expect(count).await;
        let data = oslo.stop().await;
        oslo = Node::start_in(&engine, data);
    }
    oslo.expect(5).await;
    let ids = oslo.run(|server| server.keys.all[shard()].version().replicas().count()).await;
    assert_eq!(ids, 1);
}

/// Rule 13: until then, nobody else has them.
#[tokio::test]
async fn a_shard_stays_open_until_the_stream_has_its_events() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.publish().await;
    engine.set_away(true);
    oslo.add(2).await;
    oslo.run(|server| server.node.memory = Some(1)).await;
    for _ in 0..30 {
        sleep(Duration::from_millis(10)).await;
        let is_open = oslo.run(|server| {
            server.place(shard()).unwrap().used = 0;
            server.has_open(shard())
        });
        assert!(is_open.await);
    }
    engine.set_away(false);
    oslo.close().await;
    Node::start(&engine).expect(3).await;
}

#[tokio::test]
async fn a_node_continues_with_its_copies_while_the_engine_hangs() {
    let engine = Simulated::new();
    let oslo = Node::start(&engine);
    oslo.add(1).await;
    oslo.publish().await;
    let data = oslo.stop().await;
    engine.set_hanging(true);
    let oslo = Node::start_in(&engine, data);
    oslo.add(2).await;
    assert_eq!(oslo.count().await, 3);
    engine.set_hanging(false);
    Node::start(&engine).expect(3).await;
}

#[tokio::test]
async fn a_quorum_reads_what_another_quorum_has_written() {
    let engine = Simulated::new();
    let (oslo, lima) = (Node::start(&engine), Node::start(&engine));
    for count in 1..=50 {
        oslo.add(1).await;
        assert!(oslo.store.agree(vec![shard()], Level::Quorum, true, 5_000).await.unwrap().is_enough);
        assert!(lima.store.agree(vec![shard()], Level::Quorum, false, 5_000).await.unwrap().is_enough);
        assert_eq!(lima.count().await, count);
    }
    engine.set_away(true);
    oslo.add(1).await;
    let outcome = oslo.store.agree(vec![shard()], Level::Quorum, true, 100).await.unwrap();
    assert_eq!((outcome.is_enough, &*outcome.to_string()), (false, "the engine has not answered in time"));
}
