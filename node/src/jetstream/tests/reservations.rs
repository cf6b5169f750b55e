//! Rule 18: each snapshot gets its turn.

use super::*;
use crate::jetstream::reservation::LEASE;

const PROBING: Times = Times { audit: HOUR, ..TIMES };
const LARGE: usize = 12 * MAX_MESSAGE_BYTES;

#[test]
fn rule_18_a_slow_snapshot_gets_through_between_frequent_ones() {
    simulate(async |servers| {
        let (_quick, lima) = following(servers, PROBING).await;
        let (_slow, oslo) = following(servers, PROBING).await;
        write(&lima, "hot", 1).await;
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
fn rule_18_a_node_that_has_died_or_keeps_failing_holds_up_no_other() {
    for has_died in [true, false] {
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
            let _slow = (!has_died).then_some(slow);
            write(&lima, "hot", MAX_MESSAGE_BYTES + 1).await;
            let is_published = || servers.version(0).covers(lima.replica.borrow().version());
            let lease = Duration::from_millis(LEASE);
            assert!(within(2 * lease, is_published).await > lease / 2, "it was reserved");
        });
    }
}
