//! Writers that are slowed while a peer receives a transfer.

use super::*;

#[test]
fn writers_are_slowed_so_that_one_transfer_is_enough() {
    let (mut sides, ends) = transferring();
    let (mut written, mut steps) = (0, Vec::new());
    for _ in 0..150 {
        written += flood(&mut sides[0]);
        turn(&mut sides, &ends);
        steps.push(sides[1].db.keys.received_steps());
    }
    let transfers =
        1 + steps.windows(2).filter(|pair| pair[1] > 0 && !(1..=pair[1]).contains(&pair[0])).count();
    assert!(
        transfers == 1 && steps.ends_with(&[0]) && written > 60,
        "{transfers} transfers, {written} writes"
    );
    exchange(&mut sides, &ends);
    assert!(sides[0].db.keys.replica(0).state() == sides[1].db.keys.replica(0).state());
    (0..5).for_each(|_| sides[0].pass_second());
    sides[0].iterate();
    assert_eq!(flood(&mut sides[0]), 40, "the peer has caught up");
}

#[test]
fn a_node_that_gets_no_reports_gets_credit_and_does_not_stop_the_writers_that_relay_it() {
    let ([relay, new], old) = transferring();
    let mut sides = [new, relay, Side::new("far", &["a"])];
    let state = sides[1].db.keys.replica(0).state().clone();
    sides[2].db.keys.replica_mut(0).join(state);
    let edges = [[old[1], old[0]], ends(sides.last_chunk_mut().unwrap())];
    let pass = |sides: &mut [Side; 3], edge: usize, turns| {
        (0..turns).for_each(|_| turn(sides[edge..].first_chunk_mut().unwrap(), &edges[edge]));
    };
    pass(&mut sides, 0, 2);
    pass(&mut sides, 1, 10);
    assert!((1..40).contains(&flood(&mut sides[2])));
    pass(&mut sides, 1, 10);
    assert_eq!(flood(&mut sides[2]), 0, "the relay's confirmation is no credit");
    assert!((1..40).contains(&flood(&mut sides[1])));
    pass(&mut sides, 0, 5);
    pass(&mut sides, 1, 2);
    assert!((1..40).contains(&flood(&mut sides[2])), "the receiver's progress is");
    (0..5).for_each(|_| sides[1].pass_second());
    pass(&mut sides, 1, 3);
    assert_eq!(flood(&mut sides[2]), 40, "the receiver is stalled");
}

#[test]
fn a_stalled_or_disconnected_peer_slows_no_writer() {
    for is_cut in [false, true] {
        let ([mut a, _], ends) = transferring();
        assert!(flood(&mut a) < 40);
        (0..4).for_each(|_| a.pass_second());
        a.iterate();
        assert!(a.db.keys.is_backlogged());
        if is_cut {
            a.db.cluster.disconnect(ends[0])
        } else {
            a.pass_second()
        }
        a.iterate();
        assert_eq!(flood(&mut a), 40);
    }
}
