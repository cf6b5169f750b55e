//! Announcements of presence, over links that lose three frames in ten.

use std::collections::BTreeMap;

use rejoin::sync::{Config, Swarm};
use rejoin::{Counter, Replica, ReplicaId};

const NODES: u64 = 8;

/// A random number generator that is good enough to select lost frames.
struct Random(u64);

impl Random {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

#[test]
fn running_replicas_are_present_and_stopped_ones_disappear() {
    for seed in 1..=3 {
        let (mut random, mut air) = (Random(seed), BTreeMap::new());
        let mut nodes: Vec<_> = (0..NODES)
            .map(|n| {
                let mut swarm = Swarm::<Counter, u64>::new(seed * NODES + n, Config::default());
                [1, 2, NODES - 2, NODES - 1].into_iter().for_each(|step| swarm.keep((n + step) % NODES));
                (Replica::<Counter>::with_id(ReplicaId::from_u128(u128::from(n) + 1)), swarm)
            })
            .collect();
        let (dead, died_at) = (random.below(NODES), 60_000 + random.below(60_000));
        for now in (0..240_000).step_by(50) {
            let is_dead = |n| n == dead && now >= died_at;
            for n in (0..NODES).filter(|n| !is_dead(*n)) {
                let (replica, swarm) = &mut nodes[usize::try_from(n).unwrap()];
                if (now + n * 1_000) % 10_000 == 0 {
                    assert!(replica.announce(&(n, now), now));
                }
                if now % 5_000 == 0 {
                    replica.edit_at(now, |count| count.add(1));
                }
                while let Some((to, frame)) = swarm.poll_frame(replica, now) {
                    if random.below(10) >= 3 {
                        air.insert(
                            (now + 10 + random.below(200), random.below(u64::MAX >> 1)),
                            (n, to, frame),
                        );
                    }
                }
            }
            while let Some(arrival) = air.first_entry().filter(|arrival| arrival.key().0 <= now) {
                let (from, to, frame) = arrival.remove();
                if !is_dead(to) {
                    let (replica, swarm) = &mut nodes[usize::try_from(to).unwrap()];
                    swarm.handle_frame(replica, now, from, &frame).unwrap();
                }
            }
            for n in (0..NODES).filter(|n| !is_dead(*n) && now >= 20_000) {
                let present: Vec<u64> = nodes[usize::try_from(n).unwrap()]
                    .0
                    .present::<(u64, u64)>(now)
                    .map(|(_, (n, _))| n)
                    .collect();
                let living = (0..NODES).filter(|other| *other != n && *other != dead);
                assert!(
                    living.clone().all(|other| present.contains(&other)),
                    "{present:?} at {now}, seed {seed}"
                );
                assert!(
                    now < died_at + 60_000 || living.eq(present),
                    "a stopped replica is still present at {now}, seed {seed}"
                );
            }
        }
    }
}

#[test]
fn a_replica_that_departs_or_starts_again_is_seen_as_it_is_now() {
    use rejoin::sync::Link;
    let mut ada = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
    let mut ben = Replica::<Counter>::with_id(ReplicaId::from_u128(2));
    let mut session = 0;
    let mut talk = |ada: &mut Replica<Counter>, ben: &mut Replica<Counter>, now| {
        session += 2;
        let mut links = [Link::new(session, Config::default()), Link::new(session + 1, Config::default())];
        for now in now..now + 10 {
            while let Some(frame) = links[0].poll_frame(ada, now) {
                links[1].handle_frame(ben, now, &frame).unwrap();
            }
            while let Some(frame) = links[1].poll_frame(ben, now) {
                links[0].handle_frame(ada, now, &frame).unwrap();
            }
        }
    };
    let seen =
        |ben: &Replica<Counter>, now| ben.present::<u8>(now).map(|(_, value)| value).collect::<Vec<_>>();
    for value in 1..=5_u8 {
        assert!(ada.announce(&value, 0));
    }
    assert!(!ada.announce(&"x".repeat(2_000), 0), "that is too long");
    talk(&mut ada, &mut ben, 0);
    assert_eq!(seen(&ben, 10), [5]);
    assert_eq!(ben.present::<String>(10).count(), 0, "it is not a text");

    let (identity, state) = ada.suspend();
    let mut ada = Replica::resume(identity, state);
    assert!(ada.announce(&9_u8, 100));
    talk(&mut ada, &mut ben, 100);
    assert_eq!(seen(&ben, 110), [9], "Ben has a later number");

    ada.depart(200);
    talk(&mut ada, &mut ben, 200);
    assert_eq!(seen(&ben, 210), [0_u8; 0]);
}
