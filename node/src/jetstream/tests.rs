//! The rules for shards in JetStream, in virtual time. `cargo xtask planted` breaks each rule, to
//! show that its test then fails.

mod damage;
mod gaps;
mod permits;
mod reservations;
mod store;

use std::rc::Rc;
use std::time::Duration;

use rejoin::replica::LogBounds;
use rejoin::{Codec, Replica, Version};
use tokio::time::{Instant, sleep};

use super::breaker::{Times, UPLOAD_TIMEOUT};
use super::fragments::split;
use super::gap::Published;
use super::simulated::{DELAY, Node, Operation, Servers, Shard, Traffic, run};
use super::snapshots::with_length;
use super::stream::{MAX_BUFFERED_BYTES, MAX_INLINE_BYTES, MAX_MESSAGE_BYTES, Message, Pointer, Subject};
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::Sharding;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);
const TIMES: Times = Times { probe: SECOND, audit: Duration::from_secs(60), sync: Duration::from_secs(120) };
/// Times with which no probe and no audit makes up for a broken rule.
const RARELY: Times = Times { probe: HOUR, audit: HOUR, ..TIMES };

fn simulate<R>(test: impl AsyncFnOnce(&Servers) -> R) -> R {
    run(1, async { test(&Servers::new()).await })
}

/// Waits for a condition, and returns the time that it took.
async fn within(limit: Duration, is_done: impl Fn() -> bool) -> Duration {
    let begun = Instant::now();
    while !is_done() {
        assert!(begun.elapsed() < limit, "not within {limit:?}");
        sleep(DELAY.max(begun.elapsed() / 100)).await;
    }
    begun.elapsed()
}

/// Starts a node that begins to open shard 0.
fn opening(servers: &Servers, times: Times) -> (Node, Rc<Shard>) {
    let node = Node::with_times(servers, Sharding::SIXTEEN, times);
    let shard = node.open(0);
    (node, shard)
}

/// Starts a node, and waits until it relies on its subscription to shard 0.
async fn following(servers: &Servers, times: Times) -> (Node, Rc<Shard>) {
    let started = opening(servers, times);
    sleep(SECOND).await;
    started
}

/// Returns shard 0 as the first client of a new node finds it.
async fn fresh(servers: &Servers) -> Rc<Shard> {
    let (_node, shard) = opening(servers, RARELY);
    within(SECOND, || shard.is_ready()).await;
    shard
}

/// Writes a text of some size, and leaves time to publish it. [`MAX_MESSAGE_BYTES`] take a snapshot.
async fn write(shard: &Shard, key: &str, size: usize) {
    shard.write(key, &vec![b'x'; size]);
    sleep(SECOND / 5).await;
}

fn keys(shard: &Shard) -> Vec<String> {
    shard.replica.borrow().iter().map(|(key, _)| String::from_utf8_lossy(key).into()).collect()
}

fn subjects(servers: &Servers) -> Vec<Subject> {
    servers.state().shards[&0].iter().map(|(subject, _)| *subject).collect()
}

fn snapshot_of(mut replica: Replica<Keys>) -> Vec<u8> {
    replica.use_slices(100);
    let mut snapshot = replica.snapshot().unwrap();
    std::iter::from_fn(|| replica.next_slice(&mut snapshot)).flat_map(|slice| with_length(&slice)).collect()
}

/// Returns a valid pointer to a copy, which covers no message.
fn pointer_to(shard: &Shard) -> Pointer {
    let replica = shard.replica.borrow();
    let (version, inline) = (replica.version().clone(), snapshot_of(replica.fork()));
    Pointer { version, size: inline.len() as u64, inline, ..Pointer::default() }
}

#[test]
fn rule_1_unacknowledged_writes_join_the_next_delta() {
    simulate(async |servers| {
        let (node, oslo) = following(servers, RARELY).await;
        node.cut();
        write(&oslo, "a", 1).await;
        node.connection.line().loss = 0.0;
        write(&oslo, "b", 1).await;
        write(&oslo, "c", 1).await;
        sleep(3 * SECOND).await;
        assert_eq!(subjects(servers), [Subject::Delta]);
        assert_eq!(keys(&*fresh(servers).await), ["a", "b", "c"]);
    });
}

#[test]
fn rule_2_a_node_publishes_the_lost_events_of_another() {
    simulate(async |servers| {
        let ((writer, oslo), _lima) = (following(servers, TIMES).await, following(servers, TIMES).await);
        write(&oslo, "a", 1).await;
        drop(writer);
        servers.rewind(TIMES.sync, |_| true);
        sleep(TIMES.audit).await;
        assert_eq!(keys(&*fresh(servers).await), ["a"]);
    });
}

#[test]
fn rule_3_a_shard_opens_completely_while_its_tail_is_purged() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        write(&oslo, "a", 1).await;
        let (slow, lima) = opening(servers, RARELY);
        slow.connection.line().stalled = Some(Operation::Deltas);
        slow.connection.line().is_deaf = true;
        within(HOUR, || !subjects(servers).contains(&Subject::Delta)).await;
        slow.connection.line().stalled = None;
        within(SECOND, || lima.is_ready()).await;
        assert_eq!(keys(&lima), ["a"]);
    });
}

#[test]
fn rule_4_the_version_in_the_pointer_spares_audits_the_snapshot() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        let before = servers.traffic().bytes;
        sleep(3 * TIMES.audit).await;
        assert!(servers.traffic().bytes - before < MAX_MESSAGE_BYTES as u64);
    });
}

#[test]
fn rule_5_a_follower_reads_a_snapshot_with_events_that_no_delta_has() {
    simulate(async |servers| {
        let (oslo, lima) = (following(servers, RARELY).await, following(servers, RARELY).await);
        write(&oslo.1, "large", MAX_MESSAGE_BYTES).await;
        assert!(!subjects(servers).contains(&Subject::Delta));
        assert_eq!(keys(&lima.1), ["large"]);
    });
}

#[test]
fn rule_5_a_snapshot_is_joined_before_the_deltas_that_depend_on_it() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        let (slow, lima) = following(servers, RARELY).await;
        slow.connection.line().stalled = Some(Operation::Deltas);
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        write(&oslo, "a", 1).await;
        slow.connection.line().stalled = None;
        within(SECOND, || lima.read("a").is_some()).await;
        assert_eq!(keys(&lima), ["a", "large"]);
    });
}

#[test]
fn rule_6_a_snapshot_does_not_rely_on_an_earlier_cursor() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        write(&oslo, "a", 1).await;
        servers.rewind(HOUR, |_| true);
        // This delta gets the sequence number of the lost one.
        write(&following(servers, RARELY).await.1, "b", 1).await;
        assert_eq!(keys(&oslo), ["a"]);
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        assert_eq!(keys(&*fresh(servers).await), ["a", "b", "large"]);
    });
}

#[test]
fn rule_7_the_slower_of_two_snapshots_is_refused_and_removed() {
    simulate(async |servers| {
        let (slow, oslo) = following(servers, RARELY).await;
        slow.connection.line().stalled = Some(Operation::Append);
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        write(&following(servers, RARELY).await.1, "b", MAX_MESSAGE_BYTES).await;
        slow.connection.line().stalled = Some(Operation::ReplacePointer);
        sleep(SECOND).await;
        let part = subjects(servers).pop().unwrap();
        // The next snapshot would remove the parts too (rule 16).
        slow.connection.line().stalled = Some(Operation::Deltas);
        sleep(SECOND).await;
        assert!(!subjects(servers).contains(&part));
        slow.connection.line().stalled = None;
        sleep(SECOND).await;
        assert_eq!(keys(&*fresh(servers).await), ["a", "b"]);
    });
}

#[test]
fn rule_8_deltas_stay_until_their_snapshot_is_on_the_disks() {
    simulate(async |servers| {
        write(&following(servers, RARELY).await.1, "a", 1).await;
        sleep(TIMES.sync).await;
        let compacting = following(servers, TIMES).await;
        within(HOUR, || subjects(servers).contains(&Subject::Pointer)).await;
        sleep(TIMES.sync.mul_f64(0.9)).await;
        drop(compacting);
        servers.rewind(TIMES.sync, |_| true);
        assert!(!subjects(servers).contains(&Subject::Pointer));
        assert_eq!(keys(&*fresh(servers).await), ["a"]);
    });
}

#[test]
fn rule_9_a_small_idle_shard_becomes_one_message() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        // A node has crashed before it wrote the pointer to this part.
        servers.state().append(0, Subject::Part { snapshot: 7, number: 0 }, vec![7]);
        write(&oslo, "a", 1).await;
        write(&oslo, "b", 1).await;
        sleep(3 * TIMES.audit + TIMES.sync + SECOND).await;
        assert_eq!(subjects(servers), [Subject::Pointer]);
        assert_eq!(keys(&*fresh(servers).await), ["a", "b"]);
    });
}

#[test]
fn rule_10_an_audit_finds_any_message_that_was_deleted_without_a_sign() {
    // The stream has two parts, their pointer, and a delta.
    for (deleted, is_closed) in (1..=4).flat_map(|sequence| [(sequence, false), (sequence, true)]) {
        simulate(async |servers| {
            let (_node, oslo) = following(servers, TIMES).await;
            write(&oslo, "a", MAX_MESSAGE_BYTES).await;
            write(&oslo, "b", 1).await;
            if is_closed {
                oslo.close();
            }
            servers.state().remove(0, |_, sequence| sequence == deleted);
            assert_eq!(subjects(servers).len(), 3);
            sleep(TIMES.audit + SECOND).await;
            assert_eq!(keys(&*fresh(servers).await), ["a", "b"], "{deleted}, {is_closed}");
        });
    }
}

#[test]
fn rule_10_each_sign_of_a_loss_starts_an_audit() {
    type Sign = fn(&Servers, &Node, &Shard);
    let signs: [(&str, Sign); 4] = [
        ("a new connection", |_, node, _| node.reconnect()),
        ("a new leader", |servers, _, _| servers.elect(|_| true)),
        ("a lower last sequence number", |servers, _, _| _ = servers.rewind(HOUR, |_| true)),
        ("an acknowledgement at the cursor", |servers, node, shard| {
            node.connection.line().stalled = Some(Operation::Info);
            servers.rewind(HOUR, |_| true);
            shard.write("c", b"x");
        }),
    ];
    for (name, sign) in signs {
        simulate(async |servers| {
            let (node, oslo) = following(servers, Times { audit: HOUR, ..TIMES }).await;
            write(&oslo, "a", 1).await;
            write(&oslo, "b", 1).await;
            sleep(2 * TIMES.probe).await;
            servers.state().remove(0, |_, sequence| sequence == 1);
            sign(servers, &node, &oslo);
            sleep(2 * TIMES.probe).await;
            assert_eq!(keys(&*fresh(servers).await), keys(&oslo), "{name}");
        });
    }
}

#[test]
fn rule_11_nodes_leave_a_deleted_stream_for_a_new_one() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        write(&oslo, "a", 1).await;
        servers.state().delete_streams();
        write(&oslo, "b", 1).await;
        assert_eq!(keys(&*fresh(servers).await), ["a", "b"]);
    });
}

/// Starts a node whose shard is so large that a text of [`MAX_MESSAGE_BYTES`] takes fragments, and no snapshot.
async fn with_large_shard(servers: &Servers, times: Times) -> (Node, Rc<Shard>) {
    let (node, shard) = following(servers, times).await;
    write(&shard, "large", 3 * MAX_MESSAGE_BYTES).await;
    (node, shard)
}

#[test]
fn a_large_write_to_a_larger_shard_takes_no_snapshot() {
    simulate(async |servers| {
        let ((_node, oslo), (_other, lima)) =
            (with_large_shard(servers, TIMES).await, following(servers, RARELY).await);
        let before = subjects(servers).len();
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        oslo.close();
        sleep(2 * TIMES.audit).await;
        assert_eq!(subjects(servers)[before..], [Subject::Delta; 2]);
        assert!(!oslo.is_ready(), "the audit of a closed shard finds the write too");
        assert_eq!([keys(&lima), keys(&*fresh(servers).await)], [["a", "large"]; 2]);
    });
}

#[test]
fn a_shard_that_is_larger_than_the_buffer_is_saved_and_read_as_it_goes() {
    simulate(async |servers| {
        let (node, oslo) = following(servers, RARELY).await;
        let fill =
            |byte| (0..80).for_each(|n| _ = oslo.write(&n.to_string(), &vec![byte; MAX_BUFFERED_BYTES / 10]));
        // The first write is too large for a delta.
        oslo.write("large", &vec![0; MAX_MESSAGE_BYTES]);
        fill(1);
        within(SECOND, || servers.state().shards.contains_key(&0) && count_parts(servers) > 0).await;
        node.connection.line().stalled = Some(Operation::Append);
        fill(2);
        assert!(oslo.replica.borrow().is_backlogged(), "most slices are not taken yet");
        node.connection.line().stalled = None;
        within(10 * SECOND, || servers.version(0).covers(oslo.replica.borrow().version())).await;
        let lima = fresh(servers).await;
        assert!(lima.replica.borrow().state() == oslo.replica.borrow().state());
    });
}

#[test]
fn the_writes_during_a_slow_snapshot_take_no_further_one() {
    simulate(async |servers| {
        let (node, oslo) = following(servers, RARELY).await;
        oslo.replica.borrow_mut().keep_log(LogBounds { entries: 4, ..LogBounds::default() });
        node.connection.line().stalled = Some(Operation::Append);
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        for n in 0..20 {
            write(&oslo, &n.to_string(), 1).await;
        }
        node.connection.line().stalled = None;
        sleep(SECOND).await;
        assert_eq!(servers.state().messages(0, Subject::Pointer).count(), 1);
        assert_eq!(keys(&*fresh(servers).await).len(), 21);
    });
}

/// Returns the two fragments of a write that no node of the test has.
fn fragments_of(key: &str) -> [Vec<u8>; 2] {
    let delta = opening(&Servers::new(), RARELY).1.write(key, &vec![b'x'; MAX_MESSAGE_BYTES]);
    split(Published::encode(Version::new(), [&delta])).try_into().unwrap()
}

#[test]
fn rule_14_a_snapshot_spares_a_delta_that_it_has_read_in_part() {
    for has_rival in [false, true] {
        simulate(async |servers| {
            let ((node, oslo), [first, last]) = (with_large_shard(servers, RARELY).await, fragments_of("a"));
            let pointer = servers.state().messages(0, Subject::Pointer).next_back().unwrap().payload.clone();
            servers.state().append(0, Subject::Delta, first);
            node.connection.line().is_deaf = true;
            node.connection.line().stalled = Some(Operation::Deltas);
            write(&oslo, "large", 3 * MAX_MESSAGE_BYTES).await;
            // The audit of the snapshot reads the tail now, and then the pointer.
            node.connection.line().stalled = Some(Operation::Other);
            sleep(SECOND).await;
            servers.state().append(0, Subject::Delta, last);
            if has_rival {
                servers.state().append(0, Subject::Pointer, pointer);
            }
            node.connection.line().stalled = None;
            sleep(SECOND).await;
            assert_eq!(keys(&*fresh(servers).await), ["a", "large"], "{has_rival}");
        });
    }
}

#[test]
fn rule_14_the_second_snapshot_covers_an_abandoned_delta() {
    simulate(async |servers| {
        let (_node, _oslo) = with_large_shard(servers, TIMES).await;
        let [first, _] = fragments_of("a");
        servers.state().append(0, Subject::Delta, first);
        sleep(5 * TIMES.audit + TIMES.sync).await;
        assert!(!subjects(servers).contains(&Subject::Delta));
    });
}

#[test]
fn rule_14_a_delta_with_a_pointer_among_its_fragments_is_published_again() {
    simulate(async |servers| {
        let (node, oslo) = with_large_shard(servers, RARELY).await;
        let pointer = servers.state().messages(0, Subject::Pointer).next_back().unwrap().payload.clone();
        node.connection.line().is_deaf = true;
        oslo.write("a", &vec![b'x'; MAX_MESSAGE_BYTES]);
        within(SECOND, || subjects(servers).contains(&Subject::Delta)).await;
        servers.state().append(0, Subject::Pointer, pointer);
        sleep(SECOND).await;
        assert_eq!(servers.state().messages(0, Subject::Delta).count(), 4);
        assert_eq!(keys(&*fresh(servers).await), ["a", "large"]);
    });
}

fn is_part(subject: Subject) -> bool {
    matches!(subject, Subject::Part { .. })
}

fn count_parts(servers: &Servers) -> usize {
    subjects(servers).into_iter().filter(|subject| is_part(*subject)).count()
}

#[test]
fn rule_15_only_a_full_copy_replaces_a_damaged_snapshot() {
    simulate(async |servers| {
        let ((stale, lima), (full, oslo)) =
            (following(servers, TIMES).await, following(servers, TIMES).await);
        write(&lima, "a", 1).await;
        stale.cut();
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        full.cut();
        servers.state().remove(0, |subject, _| is_part(subject));
        let pointer = || servers.state().messages(0, Subject::Pointer).next_back().cloned();
        let damaged = pointer();
        stale.reconnect();
        write(&lima, "b", 1).await;
        sleep(3 * TIMES.audit + TIMES.sync).await;
        assert!(lima.has_failed.get());
        assert_eq!(pointer(), damaged);
        full.reconnect();
        sleep(TIMES.audit).await;
        assert_eq!(keys(&*fresh(servers).await), ["a", "b", "large"]);
    });
}

#[test]
fn rule_15_the_tail_completes_a_copy() {
    simulate(async |servers| {
        let ((stale, lima), (full, oslo)) =
            (following(servers, TIMES).await, following(servers, TIMES).await);
        write(&lima, "large", MAX_MESSAGE_BYTES).await;
        stale.cut();
        write(&oslo, "a", 1).await;
        sleep(3 * TIMES.audit).await;
        drop(full);
        servers.state().remove(0, |subject, _| is_part(subject));
        stale.reconnect();
        sleep(TIMES.audit).await;
        assert_eq!(keys(&*fresh(servers).await), ["a", "large"]);
    });
}

#[test]
fn a_damaged_snapshot_is_not_read_at_each_retry() {
    simulate(async |servers| {
        write(&following(servers, RARELY).await.1, "large", MAX_MESSAGE_BYTES).await;
        servers.state().remove(0, |subject, _| matches!(subject, Subject::Part { number: 1, .. }));
        let ((_node, lima), before) = (following(servers, RARELY).await, servers.traffic().bytes);
        sleep(TIMES.audit).await;
        assert!(lima.has_failed.get() && servers.traffic().bytes - before < MAX_MESSAGE_BYTES as u64);
    });
}

#[test]
fn rule_16_a_writer_removes_the_parts_of_its_last_attempt() {
    simulate(async |servers| {
        let (node, oslo) = following(servers, TIMES).await;
        node.connection.line().stalled = Some(Operation::ReplacePointer);
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        for _ in 0..3 {
            servers.elect(|_| true);
            sleep(2 * TIMES.probe).await;
            assert_eq!(count_parts(servers), 2);
        }
        node.connection.line().stalled = None;
        sleep(SECOND).await;
        assert_eq!(keys(&*fresh(servers).await), ["a"]);
    });
}

#[test]
fn rule_16_the_parts_of_a_dead_writer_are_removed_and_those_of_a_live_one_stay() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, Times { audit: HOUR, ..TIMES }).await;
        let [dead, live] = [1, 2].map(|snapshot| Subject::Part { snapshot, number: 0 });
        for part in [dead, live] {
            servers.state().append(0, part, vec![7]);
        }
        sleep(Duration::from_millis(UPLOAD_TIMEOUT) + SECOND).await;
        servers.state().append(0, Subject::Part { snapshot: 2, number: 1 }, vec![7]);
        oslo.write("a", &vec![b'x'; MAX_MESSAGE_BYTES]);
        within(SECOND, || subjects(servers).contains(&Subject::Pointer)).await;
        assert_eq!([dead, live].map(|part| subjects(servers).contains(&part)), [false, true]);
    });
}

#[test]
fn rule_16_the_parts_that_have_lost_against_the_latest_snapshot_are_removed() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        let (winner, loser) = (subjects(servers)[0], Subject::Part { snapshot: 1, number: 0 });
        servers.state().append(0, loser, vec![7]);
        write(&oslo, "b", MAX_MESSAGE_BYTES).await;
        assert!(is_part(winner));
        assert_eq!([winner, loser].map(|part| subjects(servers).contains(&part)), [true, false]);
    });
}

#[test]
fn rule_16_no_pointer_names_parts_that_were_removed_meanwhile() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        oslo.write("a", &vec![b'x'; 3 * MAX_MESSAGE_BYTES]);
        within(SECOND, || servers.state().shards.contains_key(&0)).await;
        servers.state().remove(0, |subject, _| is_part(subject));
        sleep(SECOND).await;
        assert_eq!(servers.state().messages(0, Subject::Pointer).count(), 1);
        assert_eq!(count_parts(servers), 4);
    });
}

#[test]
fn a_dropped_message_is_read_at_the_next_one_or_at_a_question() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        let (slow, lima) = following(servers, RARELY).await;
        for (key, is_deaf) in [("a", true), ("b", false), ("c", true)] {
            slow.connection.line().is_deaf = is_deaf;
            write(&oslo, key, 1).await;
        }
        assert_eq!(keys(&lima), ["a", "b"]);
        lima.wake.borrow().as_ref().unwrap().send_modify(|question| *question += 1);
        within(SECOND, || lima.is_ready()).await;
        assert_eq!(keys(&lima), ["a", "b", "c"]);
    });
}

#[test]
fn the_breaker_spares_a_hanging_engine_and_lets_requests_fail_at_once() {
    // A breaker whose probe never ends stays closed, as if there were none.
    let [with, without] = [None, Some(Operation::Info)].map(|stalled| {
        simulate(async |servers| {
            let node = Node::with_times(servers, Sharding::SIXTEEN, TIMES);
            let shards: Vec<_> = Sharding::SIXTEEN.all().skip(1).map(|shard| node.open(shard)).collect();
            sleep(SECOND).await;
            node.connection.line().stalled = stalled;
            sleep(SECOND).await;
            node.cut();
            shards.iter().for_each(|shard| _ = shard.write("a", b"x"));
            sleep(10 * SECOND).await;
            node.connection.line().requests = 0;
            sleep(60 * SECOND).await;
            let (requests, late) = (node.connection.line().requests, node.open(0));
            let refused = within(HOUR, || late.has_failed.get()).await;
            node.reconnect();
            within(5 * SECOND, || shards.iter().all(|shard| !servers.version(shard.number).is_empty())).await;
            (requests, refused)
        })
    });
    println!("requests in a minute, and the time until a refusal: {with:?} with, {without:?} without");
    assert!(with.0 * 5 < without.0 && with.1 <= DELAY && without.1 > SECOND);
}

#[test]
fn a_node_returns_after_an_hour_in_which_its_tail_was_purged() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        let (absent, lima) = following(servers, TIMES).await;
        absent.cut();
        for n in 0..12 {
            oslo.write(&format!("oslo {n}"), b"x");
            lima.write(&format!("lima {n}"), b"x");
            sleep(HOUR / 12).await;
        }
        assert!(lima.has_failed.get() && !subjects(servers).contains(&Subject::Delta));
        absent.reconnect();
        within(3 * SECOND, || keys(&oslo).len() == 24 && keys(&lima).len() == 24).await;
    });
}

#[test]
fn a_follower_applies_the_long_message_after_a_slow_one_in_short_steps() {
    simulate(async |servers| {
        let ((node, writer), (_node, follower)) =
            (following(servers, RARELY).await, following(servers, RARELY).await);
        node.connection.line().stalled = Some(Operation::Append);
        (0..5_000).for_each(|key| _ = writer.write(&key.to_string(), b""));
        sleep(4 * SECOND).await;
        node.connection.line().stalled = None;
        within(SECOND, || keys(&follower).len() == 5_000).await;
        let lens = |message: &Message| Published::<Keys>::decode(&message.payload).map(|deltas| deltas.len());
        assert!(servers.state().messages(0, Subject::Delta).filter_map(lens).max() > Some(500));
        assert!((500..=1_000).contains(&follower.max_step.get()), "{:?}", follower.max_step);
    });
}

#[test]
fn garbage_among_the_deltas_is_skipped_and_repeated_ones_change_nothing() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        let old = Published::encode(Version::new(), [&oslo.write("a", b"old")]);
        write(&oslo, "a", 1).await;
        for payload in [vec![0], vec![0xff; 40], old[..old.len() - 1].to_vec(), old] {
            servers.state().append(0, Subject::Delta, payload);
        }
        write(&oslo, "b", 1).await;
        for shard in [oslo, fresh(servers).await] {
            assert_eq!(keys(&shard), ["a", "b"]);
            assert_eq!((shard.read("a").unwrap(), shard.skipped.get()), (b"x".to_vec(), 3));
        }
    });
}

#[test]
fn a_node_with_a_copy_replaces_a_false_pointer() {
    fn empty() -> Vec<u8> {
        snapshot_of(Replica::new())
    }
    type Lie = fn(Pointer) -> Vec<u8>;
    let lies: [(&str, Lie); 8] = [
        ("garbage", |_| vec![0xff; 40]),
        ("covers later messages", |valid| Pointer { covers: 1_000, ..valid }.encode()),
        ("purges later messages", |valid| Pointer { earlier: vec![(0, 1_000)], ..valid }.encode()),
        ("hides a delta", |_| Pointer { covers: 1, inline: empty(), ..Pointer::default() }.encode()),
        ("endless parts", |valid| Pointer { inline: Vec::new(), size: u64::MAX, ..valid }.encode()),
        ("no snapshot", |valid| Pointer { inline: Vec::new(), size: 0, ..valid }.encode()),
        ("a snapshot of garbage", |valid| Pointer { inline: vec![0xff; 40], ..valid }.encode()),
        ("a snapshot without its events", |valid| Pointer { inline: empty(), ..valid }.encode()),
    ];
    for ((name, lie), is_closed) in lies.into_iter().flat_map(|lie| [(lie, false), (lie, true)]) {
        println!("{name}, closed: {is_closed}");
        simulate(async |servers| {
            let (_node, oslo) = following(servers, TIMES).await;
            write(&oslo, "a", 1).await;
            if is_closed {
                oslo.close();
            }
            servers.state().append(0, Subject::Pointer, lie(Pointer { covers: 1, ..pointer_to(&oslo) }));
            sleep(TIMES.audit + SECOND).await;
            write(&following(servers, RARELY).await.1, "b", 1).await;
            assert_eq!(keys(&*fresh(servers).await), ["a", "b"]);
        });
    }
}

#[test]
fn a_node_without_a_copy_has_a_snapshot_of_garbage_replaced() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        write(&oslo, "a", MAX_MESSAGE_BYTES).await;
        servers.state().shards.get_mut(&0).unwrap()[0].1.payload.fill(0xff);
        let (_node, lima) = opening(servers, TIMES);
        within(2 * TIMES.audit, || lima.is_ready()).await;
        assert_eq!(keys(&*fresh(servers).await), ["a"]);
    });
}

#[test]
fn writes_spread_while_an_audit_reads_the_tail() {
    simulate(async |servers| {
        let ((node, oslo), (_node, lima)) =
            (following(servers, TIMES).await, following(servers, TIMES).await);
        node.connection.line().stalled = Some(Operation::Deltas);
        for n in 0..2 * TIMES.audit.as_secs() {
            oslo.write(&n.to_string(), b"x");
            within(10 * DELAY, || lima.read(&n.to_string()).is_some()).await;
            sleep(SECOND).await;
        }
    });
}

#[test]
fn a_node_without_a_copy_does_not_open_a_damaged_shard() {
    simulate(async |servers| {
        servers.state().append(0, Subject::Pointer, vec![0xff; 40]);
        let (_node, oslo) = following(servers, TIMES).await;
        assert!(oslo.has_failed.get() && !oslo.is_ready());
        assert_eq!(subjects(servers), [Subject::Pointer]);
    });
}

/// Lets three nodes write to two shards during random faults. Afterwards, each of them and a new
/// node must have the state that all writes yield.
async fn random_faults() -> Traffic {
    let (servers, times) = (Servers::new(), Times { audit: 5 * SECOND, sync: 10 * SECOND, ..TIMES });
    let start = || {
        let node = Node::with_times(&servers, Sharding::SIXTEEN, times);
        ([0, 1].map(|shard| node.open(shard)), node)
    };
    let (mut nodes, mut oracles) = (vec![start(), start(), start()], [0, 1].map(|_| Replica::<Keys>::new()));
    // Large writes to this shard take fragments, and those to the other one snapshots.
    oracles[0].apply(nodes[0].0[0].write("large", &vec![0; 3 * MAX_MESSAGE_BYTES]));
    for _ in 0..200 {
        let ((shards, node), at) = (&nodes[fastrand::usize(..nodes.len())], fastrand::usize(..oracles.len()));
        let operations = [Operation::Info, Operation::Deltas, Operation::Append, Operation::ReplacePointer];
        match fastrand::u8(..30) {
            0 => node.cut(),
            1 => node.connection.line().loss = 0.2,
            2..=4 => node.reconnect(),
            5 => node.connection.line().stalled = fastrand::choice(operations),
            6 | 7 => node.connection.line().stalled = None,
            8 => servers.elect(|_| true),
            9 => _ = servers.rewind(times.sync.mul_f64(fastrand::f64()), |_| true),
            10 => servers.state().remove(at, |_, _| fastrand::bool()),
            11 => servers.state().delete_streams(),
            12 => _ = servers.state().append(at, Subject::Delta, vec![0xff]),
            13 => _ = servers.state().append(at, Subject::Pointer, vec![0xff]),
            kind => {
                let sizes = [MAX_INLINE_BYTES, MAX_MESSAGE_BYTES];
                let text = vec![fastrand::u8(..); sizes.get(usize::from(kind - 14)).copied().unwrap_or(1)];
                oracles[at].apply(shards[at].write(&fastrand::u8(..20).to_string(), &text));
            }
        }
        // Short pauses put faults between the requests of one audit.
        sleep(DELAY * (1 << fastrand::u32(..13))).await;
    }
    for (_, node) in &nodes {
        let mut line = node.connection.line();
        (line.loss, line.stalled) = (0.0, None);
    }
    sleep(3 * times.audit).await;
    nodes.push(start());
    sleep(SECOND).await;
    for shard in nodes.iter().flat_map(|(shards, _)| shards) {
        assert!(shard.replica.borrow().state().encode() == oracles[shard.number].state().encode());
        assert!(shard.is_ready() && !shard.has_failed.get());
    }
    servers.traffic()
}

#[test]
fn random_faults_lose_no_write() {
    for seed in 0..std::env::var("REJOIN_SEEDS").map_or(10, |seeds| seeds.parse().expect("a number")) {
        println!("seed {seed}");
        run(seed, random_faults());
    }
}

#[test]
fn a_seed_reproduces_random_faults() {
    let [first, again, other] = [1, 1, 2].map(|seed| run(seed, random_faults()));
    assert!(first == again && first != other, "{first:?}, {again:?}, {other:?}");
}
