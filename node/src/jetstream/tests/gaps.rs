//! Deltas that follow a lost one.

use super::*;

/// Deletes the delta of `a`, which `b` and `c` follow. Another node has written those. Returns the writer of `a`, which
/// lacks them. It is cut off, and the other node is gone.
async fn lose_first_write(servers: &Servers) -> (Node, Rc<Shard>) {
    let ((node, oslo), (_node, lima)) = (following(servers, TIMES).await, following(servers, RARELY).await);
    write(&oslo, "a", 1).await;
    node.cut();
    write(&lima, "b", 1).await;
    write(&lima, "c", 1).await;
    servers.state().remove(0, |_, sequence| sequence == 1);
    (node, oslo)
}

fn requests(servers: &Servers) -> usize {
    servers.state().messages(0, Subject::Delta).filter(|message| message.payload.is_empty()).count()
}

#[test]
fn rule_17_deltas_wait_for_a_lost_one_and_outlast_snapshots() {
    simulate(async |servers| {
        let (absent, _oslo) = lose_first_write(servers).await;
        let (_node, rome) = following(servers, Times { sync: SECOND, ..TIMES }).await;
        write(&rome, "large", MAX_MESSAGE_BYTES).await;
        sleep(4 * TIMES.audit).await;
        assert!(!rome.is_ready(), "a quorum would miss confirmed writes");
        let (_node, kyiv) = following(servers, TIMES).await;
        assert_eq!([keys(&rome), keys(&kyiv)], [["large"]; 2]);
        absent.reconnect();
        within(5 * SECOND, || keys(&rome) == ["a", "b", "c", "large"] && rome.is_ready()).await;
        assert_eq!(keys(&*fresh(servers).await), keys(&rome));
    });
}

#[test]
fn rule_17_a_node_that_finds_a_gap_has_it_repaired_at_once() {
    simulate(async |servers| {
        let (_node, oslo) = following(servers, RARELY).await;
        for key in ["a", "b", "c"] {
            write(&oslo, key, 1).await;
        }
        servers.state().remove(0, |_, sequence| sequence == 2);
        assert_eq!(keys(&*fresh(servers).await), ["a", "b", "c"]);
    });
}

#[test]
fn rule_17_a_gap_behind_a_repaired_one_has_its_own_request() {
    simulate(async |servers| {
        drop(following(servers, RARELY).await);
        let elsewhere = opening(&Servers::new(), RARELY).1;
        let [a, b, c, d] = ["a", "b", "c", "d"].map(|key| elsewhere.write(key, b"1"));
        let [b, d] =
            [(&a, b), (&c, d)].map(|(lost, later)| Published::encode(lost.events().clone(), [&later]));
        // The first gap has had its request and its repair.
        for payload in [b.clone(), Vec::new(), Published::encode(Version::new(), [&a]), b, d] {
            servers.state().append(0, Subject::Delta, payload);
        }
        let _rome = following(servers, RARELY).await;
        assert_eq!(requests(servers), 2);
    });
}

#[test]
fn rule_17_a_loss_during_a_gap_has_its_own_request() {
    simulate(async |servers| {
        drop(lose_first_write(servers).await);
        let _rome = following(servers, RARELY).await;
        sleep(10 * SECOND).await;
        let elsewhere = opening(&Servers::new(), RARELY).1;
        let [lost, later] = ["x", "y"].map(|key| elsewhere.write(key, b"1"));
        servers.state().append(0, Subject::Delta, Published::encode(lost.events().clone(), [&later]));
        sleep(10 * SECOND).await;
        assert_eq!(requests(servers), 2);
    });
}

#[test]
fn rule_17_a_lost_write_that_comes_by_a_link_ends_the_wait() {
    simulate(async |servers| {
        let (_node, rome) = following(servers, RARELY).await;
        let elsewhere = opening(&Servers::new(), RARELY).1;
        let [lost, later] = ["a", "b"].map(|key| elsewhere.write(key, b"1"));
        servers.state().append(0, Subject::Delta, Published::encode(lost.events().clone(), [&later]));
        sleep(10 * SECOND).await;
        assert!(keys(&rome).is_empty());
        rome.replica.borrow_mut().apply(lost);
        write(&rome, "c", 1).await;
        within(5 * SECOND, || keys(&rome) == ["a", "b", "c"]).await;
    });
}

#[test]
fn rule_17_a_write_that_no_node_has_is_given_up() {
    simulate(async |servers| {
        drop(lose_first_write(servers).await);
        let (_node, rome) = following(servers, TIMES).await;
        sleep(4 * TIMES.audit).await;
        servers.elect(|_| true);
        assert!(!rome.is_ready());
        within(3 * TIMES.audit, || rome.is_ready()).await;
        sleep(SECOND).await;
        assert_eq!([keys(&rome), keys(&*fresh(servers).await)], [["b", "c"]; 2]);
    });
}

#[test]
fn rule_17_an_outage_does_not_use_up_the_wait() {
    simulate(async |servers| {
        drop(lose_first_write(servers).await);
        let (node, rome) = following(servers, TIMES).await;
        sleep(TIMES.audit).await;
        node.cut();
        sleep(HOUR).await;
        node.reconnect();
        sleep(TIMES.audit / 2).await;
        assert!(keys(&rome).is_empty());
        within(2 * TIMES.audit, || keys(&rome) == ["b", "c"]).await;
    });
}

#[test]
fn rule_17_a_later_gap_has_a_wait_of_its_own() {
    simulate(async |servers| {
        drop(lose_first_write(servers).await);
        let (_node, rome) = following(servers, TIMES).await;
        sleep(4 * TIMES.audit).await;
        let elsewhere = opening(&Servers::new(), RARELY).1;
        let [lost, later] = ["x", "y"].map(|key| elsewhere.write(key, b"1"));
        servers.state().append(0, Subject::Delta, Published::encode(lost.events().clone(), [&later]));
        sleep(4 * TIMES.audit).await;
        assert_eq!(keys(&rome), ["b", "c"]);
        within(3 * TIMES.audit, || keys(&rome) == ["b", "c", "y"]).await;
    });
}

#[test]
fn rule_17_small_writes_behind_a_gap_cause_no_snapshots() {
    simulate(async |servers| {
        drop(lose_first_write(servers).await);
        let (_node, rome) = following(servers, TIMES).await;
        // Writes during the first wait for the repair would be published together.
        sleep(3 * SECOND).await;
        for _ in 0..20 {
            write(&rome, "page", MAX_MESSAGE_BYTES / 4).await;
        }
        assert!(!subjects(servers).contains(&Subject::Pointer));
    });
}

#[test]
fn rule_17_a_dropped_pointer_is_read_before_the_delta_that_follows_it() {
    simulate(async |servers| {
        let ((_node, oslo), (deaf, lima)) =
            (following(servers, RARELY).await, following(servers, RARELY).await);
        deaf.connection.line().is_deaf = true;
        write(&oslo, "large", MAX_MESSAGE_BYTES).await;
        deaf.connection.line().is_deaf = false;
        write(&oslo, "a", 1).await;
        assert_eq!(keys(&lima), ["a", "large"]);
        assert_eq!(servers.state().messages(0, Subject::Delta).count(), 1, "no repair is requested");
    });
}
