//! Strangers, which are in no group, and guests, which no swarm keeps.

use super::*;
use crate::sync::Swarm;

#[test]
fn a_stranger_cannot_report_settled_events() {
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.admit(id(2)).unwrap(); // which has sent nothing yet
    founder.edit_at(0, |shared| shared.data.add(5));
    let version = founder.version().clone();
    for named in [None, Some(id(9))] {
        let mut victim = Victim::new(founder, &version, &Config::default());
        if let Some(named) = named {
            victim.forger.say_name(named);
        }
        victim.say(&Message::Settled(version.clone()));
        assert!(victim.replica.horizon().is_empty(), "{named:?}");
        founder = victim.replica;
    }
}

/// It can bring neither events nor a state nor facts, with or without a name.
#[test]
fn a_stranger_brings_nothing_into_a_group() {
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.edit_at(0, |shared| shared.data.add(5));
    let mut foreign = Replica::<Team>::with_id(id(9)).found_group();
    foreign.edit_at(0, |shared| shared.data.add(100));
    let delta = foreign.since(&Version::new()).unwrap();
    for named in [None, Some(id(9)), Some(id(1))] {
        for is_state in [false, true] {
            let mut victim = Victim::new(founder, foreign.version(), &Config::default());
            if let Some(named) = named {
                victim.forger.say_name(named);
            }
            victim.exchange();
            let message = if is_state {
                Message::State(foreign.state().clone())
            } else {
                Message::Events(delta.clone())
            };
            victim.say(&message);
            assert_eq!(victim.replica.data.get(), 5, "{named:?} {is_state}");
            assert!(!victim.refused.is_empty(), "{named:?} {is_state}");
            founder = victim.replica;
        }
    }
}

/// A peer that acknowledges `claim` under the name of replica 2.
fn acknowledge(claim: &Version, founder: Replica<Team>) -> Replica<Team> {
    let mut victim = Victim::new(founder, claim, &Config::default());
    victim.forger.say_name(id(2));
    victim.exchange();
    victim.replica
}

/// A peer uses a member's name and acknowledges events that do not exist. This replica once waited
/// for them forever, so nothing was settled any more.
#[test]
fn a_false_acknowledgement_holds_up_settling_until_the_next_true_one() {
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.admit(id(2)).unwrap();
    let mut member = Replica::<Team>::with_id(id(2)).enter_group();
    talk([&mut founder, &mut member], 0);
    let before = founder.version().clone();
    let mut claim = before.clone();
    claim.union(&events(9, 1..=5));
    let mut founder = acknowledge(&claim, founder);
    let delta = founder.edit_at(0, |shared| shared.data.add(5)).delta;
    assert!(!founder.stable().covers(delta.events()));
    // The second time, the member begins with a report of what it has received.
    (0..2).for_each(|_| drop(talk([&mut founder, &mut member], 0)));
    assert!(founder.stable().covers(delta.events()));
    let mut founder = acknowledge(&before, founder);
    assert!(founder.stable().covers(delta.events()), "less than the member has acknowledged changes nothing");
}

/// Runs a swarm with guests that each send a little once in a while. Returns the time after
/// which an honest peer is equal.
fn with_guests(
    swarm: &mut Swarm<Set, u32>,
    here: &mut Replica<Set>,
    count: u32,
    honest: u32,
    until: u64,
) -> u64 {
    let config = Config::default();
    let mut guests: Vec<_> =
        (0..count).map(|n| Forger::<Set>::new(1_000 + n, &events(9, 1..=1), config.clone())).collect();
    let (mut there, mut link) = (set(1_000, 500..510), Link::<Set>::new(0x5EED, config));
    let start = 600_000;
    for now in (0..start + until).step_by(500) {
        for (n, guest) in (0..count).zip(&mut guests) {
            if now == 0 || (now + u64::from(n)) % 50_000 < 500 {
                if now > 0 {
                    guest.say(&Message::Repeat);
                }
                while let Some(frame) = guest.poll_frame(now) {
                    drop(swarm.handle_frame(here, now, n, &frame));
                }
            }
        }
        if now >= start {
            while let Some(frame) = link.poll_frame(&mut there, now) {
                drop(swarm.handle_frame(here, now, honest, &frame));
            }
        }
        while let Some((to, frame)) = swarm.poll_frame(here, now) {
            if to == honest {
                if now >= start {
                    link.handle_frame(&mut there, now, &frame).unwrap();
                }
            } else if let Some(guest) = guests.get_mut(to as usize) {
                drop(guest.handle_frame(now, &frame));
            }
        }
        if there.version() == here.version() {
            return now - start;
        }
    }
    u64::MAX
}

/// 1,024 guests once kept out an honest peer forever.
#[test]
fn guests_that_are_of_no_use_keep_no_honest_peer_out() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), set(1, 0..5));
    swarm.set_max_links(64);
    let took = with_guests(&mut swarm, &mut here, 64, 1_000_000, 120_000);
    assert!(took <= 2 * Config::default().turn, "{took}");
}

#[test]
fn a_kept_peer_has_its_link_whatever_guests_do() {
    let (mut swarm, mut here) = (Swarm::new(1, Config::default()), set(1, 0..5));
    swarm.set_max_links(64);
    swarm.keep(1_000_000);
    let took = with_guests(&mut swarm, &mut here, 64, 1_000_000, 120_000);
    // The longer a peer does not answer, the longer the swarm waits before its next call.
    assert!(took <= 21_000, "{took}");
    assert!(swarm.link(&1_000_000).is_some());
}

/// A guest that reports again and again that it lacks everything is sent the same events each
/// time. That once counted as use, so it kept its link forever.
#[test]
fn guests_that_lack_the_same_again_and_again_keep_no_honest_peer_out() {
    let (config, mut here) = (Config::default(), set(1, 0..5));
    let mut swarm = Swarm::<Set, u32>::new(1, config.clone());
    swarm.set_max_links(8);
    let version = events(9, 1..=1);
    let mut guests: Vec<_> =
        (0..8).map(|n| Forger::<Set>::new(1_000 + n, &version, config.clone())).collect();
    let (mut there, mut link) = (set(2, 500..510), Link::<Set>::new(0x5EED, config.clone()));
    for now in (0..20 * config.turn).step_by(100) {
        for (n, guest) in (0..).zip(&mut guests) {
            if now % (config.turn / 4) == 500 {
                guest.say_have(&version);
            }
            while let Some(frame) = guest.poll_frame(now) {
                drop(swarm.handle_frame(&mut here, now, n, &frame));
            }
        }
        while let Some(frame) = link.poll_frame(&mut there, now).filter(|_| now > config.turn) {
            drop(swarm.handle_frame(&mut here, now, 1_000_000, &frame));
        }
        while let Some((to, frame)) = swarm.poll_frame(&mut here, now) {
            if let Some(guest) = guests.get_mut(to as usize) {
                drop(guest.handle_frame(now, &frame));
            } else {
                link.handle_frame(&mut there, now, &frame).unwrap();
            }
        }
        if there.version() == here.version() {
            return;
        }
    }
    panic!("the honest peer gets a link");
}
