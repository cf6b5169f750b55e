//! Swarms: the choice of peers, the length of rounds, and the end of links.

use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Gossip, Link, Swarm};
use rejoin::{OrSet, Replica, ReplicaId};

fn replica(id: u128) -> Replica<OrSet<u64>> {
    let mut replica = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(id));
    replica.keep_log(LogBounds::default());
    replica.edit_at(0, |set| set.insert(id as u64));
    replica
}

fn gossip(interval: u64, rounds_open: u64) -> Gossip<u64> {
    Gossip { peers: (0..100).collect(), fanout: 1, interval, rounds_open }
}

/// Polls a swarm whose frames are all lost.
fn run(swarm: &mut Swarm<OrSet<u64>, u64>, replica: &mut Replica<OrSet<u64>>, times: std::ops::Range<u64>) {
    for now in times {
        if swarm.poll_timeout().is_none_or(|at| now >= at) {
            while swarm.poll_frame(replica, now).is_some() {}
        }
    }
}

#[test]
fn each_round_picks_as_many_peers_as_the_fan_out() {
    let (mut swarm, mut replica) = (Swarm::new(1, Config::default()), replica(1));
    swarm.gossip(Some(gossip(60_000, 10)));
    run(&mut swarm, &mut replica, 0..59_999);
    assert_eq!(swarm.links().count(), 1, "one round");
    run(&mut swarm, &mut replica, 59_999..119_999);
    assert!(swarm.links().count() <= 2, "two rounds");
}

#[test]
fn rounds_may_be_of_any_length() {
    for (interval, rounds_open) in [(0, 3), (1_000, u64::MAX), (u64::MAX, 3)] {
        let (mut swarm, mut replica) = (Swarm::new(1, Config::default()), replica(1));
        swarm.gossip(Some(gossip(interval, rounds_open)));
        run(&mut swarm, &mut replica, 0..3_000);
        assert!(swarm.links().count() > 0);
    }
}

/// A kept peer is due at once, whatever the timeout was before.
#[test]
fn a_kept_peer_is_due_at_once() {
    let (mut swarm, mut replica) = (Swarm::new(1, Config::default()), replica(1));
    assert!(swarm.poll_frame(&mut replica, 0).is_none());
    swarm.keep(7);
    assert!(swarm.poll_timeout().is_some());
    assert!(swarm.poll_frame(&mut replica, 5).is_some());
}

/// Returns true if `peer` receives the data within 10 seconds, from time `from` on.
fn comes_through(
    swarm: &mut Swarm<OrSet<u64>, u64>,
    here: &mut Replica<OrSet<u64>>,
    peer: u64,
    from: u64,
) -> bool {
    let (mut there, mut link) = (replica(1_000), Link::new(0x5EED, Config::default()));
    for now in (from..from + 10_000).step_by(100) {
        while let Some(frame) = link.poll_frame(&mut there, now) {
            swarm.handle_frame(here, now, peer, &frame).unwrap();
        }
        while let Some((to, frame)) = swarm.poll_frame(here, now) {
            if to == peer {
                link.handle_frame(&mut there, now, &frame).unwrap();
            }
        }
    }
    there.version() == here.version()
}

#[test]
fn peers_that_send_garbage_do_not_keep_others_out() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), replica(1));
    swarm.set_max_links(8);
    for guest in 0..8 {
        drop(swarm.handle_frame(&mut here, 0, guest, b"rubbish"));
    }
    assert!(comes_through(&mut swarm, &mut here, 99, 1), "garbage does not open a link");
}

#[test]
fn silent_peers_do_not_keep_others_out() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), replica(1));
    swarm.set_max_links(8);
    for guest in 0..8 {
        let mut there = replica(u128::from(guest) + 10);
        let hello = Link::new(guest as u32 + 1, Config::default()).poll_frame(&mut there, 0).unwrap();
        swarm.handle_frame(&mut here, 0, guest, &hello).unwrap();
    }
    run(&mut swarm, &mut here, 0..3_000);
    assert!(comes_through(&mut swarm, &mut here, 99, 3_000), "a silent peer is removed after a while");
}

#[test]
fn a_kept_peer_does_not_take_the_place_of_another() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), replica(1));
    swarm.set_max_links(1);
    (0..5).for_each(|peer| swarm.keep(peer));
    assert!(comes_through(&mut swarm, &mut here, 99, 0));
}

/// A replica has its own address in its list of peers.
#[test]
fn a_connection_of_a_replica_with_itself_ends() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), replica(1));
    swarm.keep(1);
    let mut frames = 0;
    for now in 0..60_000 {
        while let Some((_, frame)) = swarm.poll_frame(&mut here, now) {
            swarm.handle_frame(&mut here, now, 1, &frame).unwrap();
            frames += 1;
            assert!(frames < 1_000);
        }
        if now % 10_000 == 0 {
            here.edit_at(now, |set| set.insert(now));
        }
    }
}
