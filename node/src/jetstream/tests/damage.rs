//! Damaged and unfinished snapshots, in virtual time.

use super::*;
use crate::jetstream::stream::{Message, ONLY, StreamError};
use crate::keyspace::sharding::CLUSTER;

#[test]
fn rule_16_a_full_stream_loses_the_parts_of_a_dead_writer_and_none_that_a_pointer_names() {
    let damaged = Pointer { inline: vec![0xff; 40], ..Pointer::default() }.encode();
    for latest in [None, Some(vec![0xff; 40]), Some(damaged)] {
        simulate(async |servers| {
            for key in ["a", "b"] {
                write(&following(servers, RARELY).await.1, key, MAX_MESSAGE_BYTES).await;
            }
            if let Some(payload) = latest {
                servers.state().append(0, Subject::Pointer, payload);
            }
            let (named, snapshot) = (subjects(servers), u128::from(last_pointer(servers).sequence) << 64);
            servers.state().append(0, Subject::Part { snapshot, number: 0 }, vec![7; 1_000]);
            let bytes = servers.state().bytes();
            servers.state().max_bytes = Some(bytes);

            // No node has shard 0 open.
            let node = Node::with_times(servers, Sharding::SIXTEEN, TIMES);
            let other = node.open(1);
            write(&other, "c", 1).await;
            sleep(Duration::from_millis(UPLOAD_TIMEOUT).mul_f64(0.9)).await;
            assert!(servers.version(1).is_empty(), "the writer may still be alive");
            within(3 * TIMES.audit, || !servers.version(1).is_empty()).await;
            assert_eq!(subjects(servers), named);
        });
    }
}

#[test]
fn rule_15_a_stale_copy_does_not_replace_a_pointer_that_cannot_be_decoded() {
    simulate(async |servers| {
        let ((stale, lima), (full, oslo)) =
            (following(servers, TIMES).await, following(servers, TIMES).await);
        write(&lima, "a", MAX_MESSAGE_BYTES).await;
        stale.cut();
        write(&oslo, "b", MAX_MESSAGE_BYTES).await;
        full.cut();
        servers.state().append(0, Subject::Pointer, vec![0xff; 40]);
        let garbage = servers.state().append(0, Subject::Pointer, Vec::new());
        stale.reconnect();
        sleep(3 * TIMES.audit + TIMES.sync).await;
        assert!(lima.has_failed.get() && last_pointer(servers).sequence == garbage);
        full.reconnect();
        within(TIMES.audit, || keys(&lima) == ["a", "b"]).await;
    });
}

#[test]
fn an_altered_part_is_not_served() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, TIMES).await;
        let text: Vec<u8> = (0..MAX_MESSAGE_BYTES).map(|_| fastrand::u8(..)).collect();
        oslo.write("a", &text);
        sleep(SECOND).await;
        servers.state().shards.get_mut(&0).unwrap()[0].1.payload[MAX_MESSAGE_BYTES / 2] ^= 1;
        let (_node, lima) = opening(servers, TIMES);
        within(2 * TIMES.audit, || lima.is_ready()).await;
        assert!(lima.read("a") == Some(text));
    });
}

#[test]
fn a_stale_copy_seldom_reads_the_tail_of_a_damaged_snapshot() {
    simulate(async |servers| {
        let ((stale, lima), (full, oslo)) =
            (following(servers, TIMES).await, following(servers, TIMES).await);
        write(&lima, "a", 1).await;
        stale.cut();
        write(&oslo, "b", MAX_MESSAGE_BYTES).await;
        full.cut();
        servers.state().remove(0, |subject, _| is_part(subject));
        for _ in 0..80 {
            servers.state().append(0, Subject::Delta, vec![0xff; MAX_MESSAGE_BYTES]);
        }
        stale.reconnect();
        sleep(TIMES.audit).await;
        let before = servers.traffic().bytes;
        sleep(TIMES.audit).await;
        let reads = (servers.traffic().bytes - before) / servers.state().bytes() as u64;
        assert!(lima.has_failed.get() && reads < 8, "{reads}");
        full.reconnect();
        within(TIMES.audit, || keys(&lima) == ["a", "b"]).await;
    });
}

#[test]
fn an_error_names_the_owner_of_a_snapshot() {
    for (shard, name) in [(0, "of shard 0"), (ONLY, "of the document"), (CLUSTER, "of the shard `cluster`")] {
        for error in [StreamError::DamagedSnapshot { shard, sequence: 1 }, StreamError::LostSnapshot(shard)] {
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}

fn last_pointer(servers: &Servers) -> Message {
    servers.state().messages(0, Subject::Pointer).next_back().unwrap().clone()
}
