//! Rule 19: a node writes few snapshots at a time.

use super::*;
use crate::jetstream::breaker::MAX_OTHER_SNAPSHOTS;
use crate::jetstream::shard_sync::MIN_TAIL_BYTES;

/// Starts a node that follows all shards.
async fn following_all(servers: &Servers) -> (Node, Vec<Rc<Shard>>) {
    let node = Node::with_times(servers, Sharding::SIXTEEN, Times { probe: HOUR, ..TIMES });
    let shards = Sharding::SIXTEEN.all().map(|shard| node.open(shard)).collect();
    sleep(SECOND).await;
    (node, shards)
}

/// Returns true if a snapshot of the shard was begun.
fn has_parts(servers: &Servers, shard: &Shard) -> bool {
    let state = servers.state();
    let mut messages = state.shards.get(&shard.number).into_iter().flatten();
    messages.any(|(subject, _)| matches!(subject, Subject::Part { .. }))
}

fn is_published(servers: &Servers, shard: &Shard) -> bool {
    servers.version(shard.number).covers(shard.replica.borrow().version())
}

/// Makes a snapshot of each shard due, and lets the first one hang.
async fn stall_routine_snapshots(node: &Node, shards: &[Rc<Shard>]) {
    node.connection.line().stalled = Some(Operation::ReplacePointer);
    for key in ["a", "b", "c", "d"] {
        shards.iter().for_each(|shard| _ = shard.write(key, &vec![b'x'; MIN_TAIL_BYTES as usize]));
        sleep(SECOND).await;
    }
}

#[test]
fn rule_19_a_routine_snapshot_delays_the_deltas_of_no_other_shard() {
    simulate(async |servers| {
        let (node, shards) = following_all(servers).await;
        stall_routine_snapshots(&node, &shards).await;
        assert_eq!(shards.iter().filter(|shard| !is_published(servers, shard)).count(), 1);
        assert_eq!(shards.iter().filter(|shard| has_parts(servers, shard)).count(), 1);
        node.connection.line().stalled = None;
        let is_done = |shard: &Rc<Shard>| has_parts(servers, shard) && is_published(servers, shard);
        within(5 * SECOND, || shards.iter().all(is_done)).await;
    });
}

#[test]
fn rule_19_a_shard_that_waits_for_a_routine_snapshot_is_still_audited() {
    simulate(async |servers| {
        let (node, shards) = following_all(servers).await;
        stall_routine_snapshots(&node, &shards[..2]).await;
        let waiting = shards.iter().find(|shard| !has_parts(servers, shard)).unwrap();
        write(waiting, "lost", 1).await;
        sleep(2 * SECOND).await;
        servers.state().shards.get_mut(&waiting.number).unwrap().pop();
        assert!(!is_published(servers, waiting));
        // The log has dropped the write, so its repair is a snapshot.
        within(3 * TIMES.audit, || has_parts(servers, waiting)).await;
    });
}

#[test]
fn rule_19_an_idle_shard_loses_its_tail_while_busy_ones_wait() {
    simulate(async |servers| {
        let (node, shards) = following_all(servers).await;
        let (idle, busy) = shards.split_first().unwrap();
        write(idle, "once", 2 * MAX_INLINE_BYTES).await;
        stall_routine_snapshots(&node, &busy[..1]).await;
        within(3 * TIMES.audit, || has_parts(servers, idle)).await;
    });
}

#[test]
fn rule_19_shards_that_need_a_snapshot_queue_for_it_and_go_on_reading() {
    simulate(async |servers| {
        let ((node, shards), (_other, others)) = (following_all(servers).await, following_all(servers).await);
        node.connection.line().stalled = Some(Operation::ReplacePointer);
        shards.iter().for_each(|shard| _ = shard.write("large", &vec![b'x'; MAX_MESSAGE_BYTES]));
        sleep(SECOND).await;
        others.iter().for_each(|shard| _ = shard.write("small", b"x"));
        sleep(2 * SECOND).await;
        let waiting: Vec<_> = shards.iter().filter(|shard| !has_parts(servers, shard)).collect();
        assert_eq!(waiting.len(), shards.len() - MAX_OTHER_SNAPSHOTS);
        assert!(waiting.iter().all(|shard| shard.read("small").is_some()));
        node.connection.line().stalled = None;
        within(5 * SECOND, || others.iter().all(|shard| shard.read("large").is_some())).await;
    });
}
