//! The memory that is held for a peer is bounded by `Config`.

use core::assert_matches;

use super::reconciling::time_until_equal;
use super::*;
use crate::sim::forger::Part;
use crate::sync::PeerName;
use crate::{Delta, Lattice};

/// 8 MB of versions with gaps once took 138 MB of memory, for as long as the link was open.
#[test]
fn versions_with_gaps_are_refused_beyond_the_bound() {
    let config = Config { intervals: 10_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    let mut most = 0;
    for n in 0..100_u64 {
        let gaps = (0..1_000).map(|at| Dot::new(id(9), 3 + 2 * (1_000 * n + at)).unwrap());
        victim.say(&Message::Have(Report { new_events: gaps.collect(), is_whole: false, print: 0 }));
        most = most.max(victim.link.buffered());
        if !victim.refused.is_empty() {
            break;
        }
    }
    assert!(
        matches!(victim.refused[..], [LinkError::Malformed(_) | LinkError::Protocol(_)]),
        "{:?}",
        victim.refused
    );
    assert!(most <= 32 * config.intervals + config.window, "{most}");
    assert!(victim.link.buffered() < 2_000, "nothing of it stays: {}", victim.link.buffered());
}

/// The same with matching fingerprints, so that only the bound causes a refusal; in events as well
/// as in versions.
#[test]
fn sound_versions_with_gaps_are_refused_beyond_the_bound() {
    let config = Config { intervals: 10_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &Version::new(), &config);
    let (mut all, mut most) = (Version::new(), 0);
    for n in 0..100_u64 {
        let gaps: Version = (0..500).map(|at| Dot::new(id(9), 3 + 2 * (500 * n + at)).unwrap()).collect();
        all.union(&gaps);
        let print = crate::sync::fingerprint::Fingerprint::of(&all, 5).short();
        victim.say(&Message::Have(Report { new_events: gaps, is_whole: false, print }));
        most = most.max(victim.link.buffered());
    }
    assert!(
        victim.refused.iter().any(|refused| matches!(refused, LinkError::Malformed(_))),
        "{:?}",
        victim.refused
    );
    assert!(most <= 32 * (config.intervals + 1_000) + config.window, "{most}");
}

/// A reported horizon is held until it can be settled here.
#[test]
fn reported_horizons_are_held_once() {
    let config = Config { intervals: 10_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    for n in 0..50_u64 {
        let gaps = (0..1_000).map(|at| Dot::new(id(9), 3 + 2 * (1_000 * n + at)).unwrap());
        victim.say(&Message::Settled(gaps.collect()));
        assert!(
            victim.link.buffered() <= 32 * config.intervals + config.window,
            "{}",
            victim.link.buffered()
        );
    }
}

/// In parts of reconciliations and in horizons, they were once held up to the size of a message.
#[test]
fn versions_with_gaps_are_refused_beyond_the_bound_wherever_they_are() {
    let config = Config { intervals: 10_000, ..Config::default() };
    let gaps: Version = (0..20_000).map(|at| Dot::new(id(9), 3 + 2 * at).unwrap()).collect();
    let none = Version::new();
    for (ahead, horizon) in [(&gaps, &none), (&none, &gaps)] {
        let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
        let buckets = [0; 32];
        victim.forger.say_part(&Part::Ask { salt: 1, ahead, horizon, facts: 1, buckets: &buckets });
        victim.exchange();
        assert_matches!(victim.refused[..], [LinkError::Malformed(_)]);
    }
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    victim.say(&Message::Settled(gaps));
    assert_matches!(victim.refused[..], [LinkError::Malformed(_)]);
}

/// A peer may define no more short names than a name table gives.
#[test]
fn short_names_are_bounded() {
    let config = Config::default();
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    let mut most = 0;
    for n in 0..200_u32 {
        // Names, each with a number and 16 bytes.
        let mut bytes = alloc::vec![11, 0x80 | 0x64, 0];
        for at in 0..100 {
            let (mut number, id) = ((1_000 + n * 100 + at) << 1, u128::from(n * 100 + at) + 1_000);
            while number > 127 {
                bytes.push(number as u8 | 128);
                number >>= 7;
            }
            bytes.push(number as u8);
            bytes.extend(id.to_be_bytes());
        }
        bytes[1..3].copy_from_slice(&[0x64 | 0x80, 0]);
        bytes.remove(2);
        bytes[1] = 100;
        victim.say_bytes(&bytes);
        most = most.max(victim.link.buffered());
        if !victim.refused.is_empty() {
            break;
        }
    }
    assert_matches!(victim.refused[..], [LinkError::Malformed(_)]);
    assert!((100_000..1 << 20).contains(&most), "{most}");
}

/// A delta of unknown replicas.
fn strangers(from: u128, count: u128) -> Delta<OrSet<u64>> {
    let mut all = Delta::default();
    for n in from..from + count {
        all.join(Replica::<Set>::with_id(id(n)).edit_at(0, |set| set.insert(n as u64)).delta);
    }
    all
}

/// A delta of 19.9 MB once filled the table of names, so that every newcomer was refused as `Full`.
#[test]
fn strangers_are_refused_beyond_the_bound_and_newcomers_find_room() {
    let config = Config { max_new_ids: 1_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    for n in 0..40 {
        victim.say(&Message::Events(strangers(10_000 + n * 300, 300)));
    }
    let known = victim.replica.version().replicas().count();
    assert!(victim.refused.contains(&LinkError::TooManyNames), "{:?}", victim.refused);
    assert!(victim.refused.iter().all(LinkError::should_wait), "{:?}", victim.refused);
    assert!(known <= 1_001, "{known} names within the life of a link");
    let mut newcomer = set(2, 0..5);
    talk([&mut victim.replica, &mut newcomer], 0);
    assert!(newcomer.contains(&4) && victim.replica.has(&events(2, 1..=1)));
}

/// The bound holds for any lifetime of a link, and for any times of arrival.
#[test]
fn strangers_are_accepted_at_a_limited_rate() {
    let config = Config { max_new_ids: 100, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    let from = victim.now;
    for n in 0..300 {
        victim.now += 100_000;
        victim.exchange();
        victim.forger.say_have(&events(9, 1..=1));
        victim.say(&Message::Events(strangers(10_000 + n * 30, 30)));
        let hours = (victim.now - from) / 3_600_000;
        let known = victim.replica.version().replicas().count() as u64;
        assert!(known <= 1 + 100 * (hours + 2), "{known} names after {hours} hours");
    }
    assert!(victim.replica.version().replicas().count() > 500, "it goes on");
}

/// A delta with too many at once is refused as a whole.
#[test]
fn a_delta_of_too_many_strangers_leaves_nothing_behind() {
    let config = Config { max_new_ids: 1_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    victim.say(&Message::Events(strangers(10_000, 1_001)));
    assert_eq!(victim.refused, [LinkError::TooManyNames]);
    assert_eq!(victim.replica.version().replicas().count(), 1);
    assert_eq!(victim.replica.log_len().0, 1);
}

/// An empty replica begins with any number of names.
#[test]
fn an_empty_replica_takes_any_number_of_ids_from_its_first_peer() {
    let config = Config { max_new_ids: 10, ..Config::default() };
    let mut victim = Victim::new(replica::<Set>(1), &events(9, 1..=1), &config);
    victim.say(&Message::Events(strangers(10_000, 100)));
    assert!(victim.refused.is_empty());
    assert_eq!(victim.replica.len(), 100);
}

/// Several hostile peers have brought names to one of two replicas, each within its bound. If the
/// two have authenticated each other, they become equal at once, and otherwise after the time that
/// so many names take. They once stayed different.
#[test]
fn replicas_that_differ_by_too_many_names_become_equal_with_time() {
    let (config, hour) = (Config { max_new_ids: 100, ..Config::default() }, 3_600_000);
    for (is_authenticated, from, to) in [(true, 0, 1_000), (false, hour * 17 / 10, 4 * hour)] {
        let (mut a, mut b) = (crowd(1, 270), set(2, 0..5));
        a.keep_log(NO_LOG);
        let link = |session| {
            let link = Link::new(session, config.clone());
            if is_authenticated { link.authenticated_as(PeerName::from_u128(7)) } else { link }
        };
        let (mut there, mut back, mut refused, mut bytes) = (link(5), link(6), Vec::new(), 0);
        let mut now = 0;
        while a.state() != b.state() {
            now += if now < 1_000 { 50 } else { 10_000 };
            assert!(now <= to, "they become equal: {there:?} {back:?}");
            while let Some(frame) = there.poll_frame(&mut a, now) {
                bytes += frame.len();
                refused.extend(back.handle_frame(&mut b, now, &frame).err());
            }
            while let Some(frame) = back.poll_frame(&mut b, now) {
                there.handle_frame(&mut a, now, &frame).unwrap();
            }
        }
        assert!(now >= from, "{now}");
        assert_eq!(refused.is_empty(), is_authenticated);
        assert!(refused.iter().all(|refused| *refused == LinkError::TooManyNames), "{refused:?}");
        assert!(refused.len() < 20 && bytes < 400_000, "{} times, {bytes} bytes", refused.len());
    }
}

/// An honest delta that arrives too early is refused, and is sent again until a state has arrived.
#[test]
fn names_that_were_not_applied_are_not_counted() {
    let config = Config { max_new_ids: 4, ..Config::default() };
    let mut ahead = replica::<Counter>(9);
    let before = ahead.edit_at(0, |counter| counter.add(5)).delta;
    ahead.settle(before.events());
    ahead.edit_at(0, |counter| counter.reset());
    let mut delta = ahead.since(before.events()).unwrap();
    for n in 100..102 {
        delta.join(Replica::<Counter>::with_id(id(n)).edit_at(0, |counter| counter.add(1)).delta);
    }
    let mut here = replica::<Counter>(1);
    here.edit_at(0, |counter| counter.add(1));
    let mut victim = Victim::new(here, before.events(), &config);
    for _ in 0..5 {
        victim.say(&Message::Events(delta.clone()));
        victim.wait(10_000);
        victim.forger.say_have(before.events());
        victim.exchange();
    }
    assert!(victim.refused.len() > 3, "{:?}", victim.refused);
    assert!(victim.refused.iter().all(LinkError::should_wait), "{:?}", victim.refused);
}

/// The acknowledged versions of a member were once united, so each new conversation added to them.
#[test]
fn acknowledged_versions_are_held_once() {
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.admit(id(2)).unwrap();
    let base = founder.version().clone();
    let mut victim = Victim::new(founder, &base, &Config::default());
    let held = allocation_counter::measure(|| {
        for n in 0..40 {
            let mut version = base.clone();
            version.extend((0..2_000).map(|at| Dot::new(id(9), 2 * (2_000 * n + at) + 1).unwrap()));
            victim.forger.begin_anew(&version);
            victim.exchange();
            victim.forger.say_name(id(2));
            victim.forger.say_have(&version);
            victim.wait(2_000);
        }
    });
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    // The link itself holds two such versions, and an interval takes up to 64 bytes.
    assert!(held.bytes_current < 4 * 64 * 2_000, "{} bytes", held.bytes_current);
}

/// A peer sends events with gaps in one conversation after the other. The version once became
/// longer than other links hold, and each honest peer refused it from then on.
#[test]
fn gaps_that_a_peer_brings_do_not_stop_two_links() {
    let config = Config { intervals: 1_000, max_new_ids: 100, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..3), &events(9, 1..=1), &config);
    let mut liar = replica::<Set>(9);
    for _ in 0..20 {
        let before = liar.version().clone();
        let last = before.last(id(9));
        liar.edit_at(0, |set| set.extend(last + 1_000..last + 1_100));
        let second = (1..=50).map(|n| Dot::new(id(9), last + 2 * n).unwrap()).collect();
        let delta = liar.since(&before).unwrap().without(&second);
        victim.forger.begin_anew(&events(9, 1..=1));
        victim.exchange();
        victim.forger.say_have(&events(9, 1..=1));
        victim.say(&Message::Events(delta));
    }
    let (mut here, mut there) = (victim.replica, set(2, 5..8));
    let [mut link, mut back] = [11, 12].map(|session| Link::new(session, config.clone()));
    for now in (0..7_200_000).step_by(5_000) {
        while let Some(frame) = link.poll_frame(&mut here, now) {
            drop(back.handle_frame(&mut there, now, &frame));
        }
        while let Some(frame) = back.poll_frame(&mut there, now) {
            drop(link.handle_frame(&mut here, now, &frame));
        }
        if here.state() == there.state() {
            return;
        }
    }
    panic!("they become equal: {} intervals, {link:?}", here.version().interval_count());
}

/// A forged state claims that every second event was removed before it arrived. From then on, each
/// question of the replica once had more intervals than an honest peer reads.
#[test]
fn removals_of_unknown_events_do_not_stop_two_links() {
    let config = Config { intervals: 1_000, ..Config::default() };
    let (mut lie, seen) = (Causal::<Set>::default(), events(9, 1..=1));
    let ahead = (1..=2_000).map(|n| Dot::new(id(9), 2 * n + 1).unwrap()).collect();
    lie.complete(crate::kernel::Rest { seen: seen.clone(), ahead, ..Default::default() }).unwrap();
    let mut victim = Victim::over(set(1, 0..3), Link::new(5, config.clone()), &seen, &config);
    victim.say(&Message::Beyond);
    victim.say(&Message::State(lie));
    assert!(victim.replica.has(&seen), "{:?}", victim.refused);
    let (mut here, mut there) = (victim.replica, set(2, 5..8));
    [&mut here, &mut there].into_iter().for_each(|replica| replica.keep_log(NO_LOG));
    let [mut link, mut back] = [11, 12].map(|session| Link::new(session, config.clone()));
    time_until_equal([&mut here, &mut there], [&mut link, &mut back], 0);
}
