//! Rule 18: each snapshot gets its turn.

use super::*;
use crate::jetstream::reservation::LEASE;

const PROBING: Times = Times { audit: HOUR, ..TIMES };
const LARGE: usize = 12 * MAX_MESSAGE_BYTES;

#[test]
fn rule_18_a_slow_snapshot_gets_through_between_frequent_ones() {
    simulate(async |servers| {
        let (_quick, lima) = following(servers, PROBING).await;
        // The clock of the first node runs ahead by more than a lease.
        for _ in 0..LEASE / 200 {
            sleep(SECOND / 2).await;
            servers.state().slow_clock(SECOND / 2);
            write(&lima, "hot", 1).await;
        }
        let (_slow, oslo) = following(servers, PROBING).await;
        sleep(SECOND).await;
        oslo.write("large", &vec![b'x'; LARGE]);
        let begun = Instant::now();
        while lima.read("large").is_none() {
            assert!(begun.elapsed() < SECOND, "the snapshot starves");
            lima.write("hot", &vec![b'x'; MAX_MESSAGE_BYTES]);
            sleep(10 * DELAY).await;
        }
        write(&lima, "last", 1).await;
        sleep(SECOND).await;
        assert_eq!(keys(&*fresh(servers).await), ["hot", "large", "last"]);
    });
}

#[test]
fn rule_18_a_node_that_has_died_hangs_or_keeps_failing_holds_up_no_other() {
    for fault in ["dies", "hangs", "fails"] {
        simulate(async |servers| {
            let (_quick, lima) = following(servers, PROBING).await;
            let (slow, oslo) = following(servers, PROBING).await;
            slow.connection.line().stalled = Some(Operation::ReplacePointer);
            write(&oslo, "large", LARGE).await;
            write(&lima, "hot", MAX_MESSAGE_BYTES).await;
            sleep(SECOND).await;
            servers.state().max_bytes = Some(LARGE / 2);
            slow.connection.line().stalled = None;
            within(SECOND, || subjects(servers).contains(&Subject::Delta)).await;
            oslo.delay.set(if fault == "hangs" { HOUR } else { Duration::ZERO });
            let _slow = (fault != "dies").then_some(slow);
            write(&lima, "hot", MAX_MESSAGE_BYTES + 1).await;
            let is_published = || servers.version(0).covers(lima.replica.borrow().version());
            let lease = Duration::from_millis(LEASE);
            assert!(within(2 * lease, is_published).await > lease / 2, "{fault}: it was reserved");
        });
    }
}

#[test]
fn a_node_that_reads_slower_than_another_one_writes_still_publishes() {
    simulate(async |servers| {
        let (_quick, lima) = with_large_shard(servers, PROBING).await;
        let (_slow, oslo) = following(servers, PROBING).await;
        oslo.delay.set(SECOND / 2);
        let mut written = Version::new();
        for second in 0..60 {
            write(&lima, "hot", MAX_MESSAGE_BYTES).await;
            sleep(SECOND * 4 / 5).await;
            if second == 30 {
                written = oslo.write("small", b"x").events().clone();
            }
        }
        assert!(lima.has(&written));
    });
}
