//! Nodes that evict keys.

use super::*;
use crate::config::Policy;
use crate::keyspace::entry::Blob;

#[test]
fn a_cache_slows_its_writers_for_a_peer_that_answers() {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &["a"])];
    sides[0].db.keys.set_policy(Policy::AllkeysLru);
    let ends = ends(&mut sides);
    exchange(&mut sides, &ends);
    assert!(flood(&mut sides[0]) < 40);
    sides[0].db.cluster.links.all.values_mut().for_each(|open| open.silence = Duration::from_secs(1));
    sides[0].iterate();
    assert_eq!(flood(&mut sides[0]), 40, "the peer is silent");
}

/// Returns true if the writers of a cache wait after its next iteration.
fn holds_writers(side: &mut Side) -> bool {
    side.db.keys.set_policy(Policy::AllkeysLru);
    side.db.limit_memory(Some(1 << 40));
    side.db.resume();
    side.db.keys.is_backlogged()
}

#[test]
fn a_pause_holds_the_writers_of_a_cache_until_it_ends_or_the_peer_is_stuck() {
    let (mut sides, ends) = pair();
    let mut after = |millis, pauses: &[bool]| {
        for is_on in pauses {
            sides[0].db.cluster.pause_peers(*is_on);
        }
        sides[0].db.replicate(&mut sides[0].sent);
        sides[1].db.cluster.uptime += millis;
        for frame in sides[0].take_frames(ends[0]) {
            sides[1].handle(ends[1], &frame);
        }
        holds_writers(&mut sides[1])
    };
    assert!(after(0, &[true]) && !after(0, &[false]) && after(0, &[true]));
    assert!(after(4_000, &[false, true]) && !after(1_000, &[]), "a pause cannot be prolonged");
    assert!(!after(0, &[false]) && after(0, &[true]));
    sides[1].db.cluster.links.all.values_mut().for_each(|open| open.silence = Duration::from_secs(1));
    assert!(!holds_writers(&mut sides[1]), "the peer is silent");
}

#[test]
fn a_cache_shortens_a_long_log_between_ticks() {
    for (policy, is_shortened) in [(Policy::AllkeysLru, true), (Policy::Noeviction, false)] {
        let (mut sides, ends) = pair();
        sides[0].db.keys.set_policy(policy);
        sides[0].db.keys.set_string(b"page", StringValue::new(&vec![0; 11 << 20][..], NEVER));
        // No report is due for a long time.
        sides[0].db.cluster.links.reported = (Version::new(), u64::MAX / 2, u64::MAX / 2);
        (0..3).for_each(|_| exchange(&mut sides, &ends));
        assert!(sides[1].db.keys.has(b"page"));
        assert_eq!(sides[0].db.keys.log_bytes().0 == 0, is_shortened);
    }
}

#[test]
fn the_eviction_of_a_large_key_does_not_overflow_the_log() {
    let (mut sides, ends) = pair();
    sides[0].db.keys.set_policy(Policy::AllkeysLru);
    let members: Vec<String> = (0..4_000).map(|n| format!("{n:500}")).collect();
    let members: Vec<&[u8]> = members.iter().map(String::as_bytes).collect();
    sides[0].db.keys.add_members(b"large", &members).unwrap();
    (0..3).for_each(|_| exchange(&mut sides, &ends));
    let before = sides[0].db.keys.replica(0).version().clone();
    sides[0].db.keys.evict(b"large");
    // After ten ticks the peer would count as silent.
    (0..8).for_each(|_| sides[0].iterate());
    assert!(sides[0].db.keys.is_removing() && sides[0].db.keys.replica(0).reaches(&before));
    assert_ne!(sides[0].db.timeout(&sides[0].sent, 0), Some(Duration::ZERO), "the event loop would spin");
    (0..10).for_each(|_| exchange(&mut sides, &ends));
    assert!(!sides[0].db.keys.is_removing());
    assert!(sides[0].db.keys.replica(0).state() == sides[1].db.keys.replica(0).state());
}

#[test]
fn a_node_that_knows_no_uses_spares_the_keys_that_the_others_have_kept() {
    let (mut sides, old_ends) = pair();
    let write = |side: &mut Side, keys: std::ops::Range<u16>| {
        keys.for_each(|n| side.db.keys.set_string(&n.to_be_bytes(), StringValue::new(&b"page"[..], NEVER)));
    };
    write(&mut sides[0], 0..400);
    (0..3).for_each(|_| exchange(&mut sides, &old_ends));
    (0..2).for_each(|at| sides[at].db.cluster.disconnect(old_ends[at]));
    (1..400_u16).for_each(|n| sides[0].db.keys.evict(&n.to_be_bytes()));
    write(&mut sides[0], 400..600);
    let (ends, mut last) = (ends(&mut sides), Blob::EMPTY);
    let (mut evicted, mut was_awaited) = (0, false);
    sides[1].db.keys.set_policy(Policy::AllkeysLfu);
    for _ in 0..300 {
        turn(&mut sides, &ends);
        was_awaited |= sides[0].db.cluster.has_receiving_peer();
        let keys = &mut sides[1].db.keys;
        let victims = keys.victims_for_transfer(64, &mut last, &mut 1_000);
        let victims: Vec<_> = victims.into_iter().map(|(key, _)| key.clone()).collect();
        evicted += victims.iter().map(|key| keys.evict(key)).count();
    }
    assert!(evicted > 200 && was_awaited, "{evicted}, {was_awaited}");
    assert_eq!(sides[1].db.keys.frequency(&[0, 0]), Some(1), "the kept key counts as used");
    assert_eq!(sides.map(|side| side.db.keys.len()), [201; 2]);
}

#[test]
fn a_node_that_returns_evicts_no_key_whose_expiry_the_others_have_removed() {
    let (mut sides, old_ends) = pair();
    let write = |side: &mut Side, keys: std::ops::Range<u16>| {
        let text = StringValue::new(&b"page"[..], side.db.keys.now() + 1_000_000);
        keys.for_each(|n| side.db.keys.set_string(&n.to_be_bytes(), text.clone()));
    };
    write(&mut sides[0], 0..400);
    (0..3).for_each(|_| exchange(&mut sides, &old_ends));
    (0..2).for_each(|at| sides[at].db.cluster.disconnect(old_ends[at]));
    for n in (0..400_u16).step_by(2) {
        sides[0].db.keys.expire(&n.to_be_bytes(), NEVER);
        sides[0].db.keys.delete(&(n + 1).to_be_bytes());
    }
    write(&mut sides[0], 400..600);
    let (ends, mut last, mut evicted) = (ends(&mut sides), Blob::EMPTY, 0);
    sides[1].db.keys.set_policy(Policy::VolatileLru);
    for _ in 0..300 {
        turn(&mut sides, &ends);
        let keys = &mut sides[1].db.keys;
        let victims = keys.victims_for_transfer(64, &mut last, &mut 1_000);
        let victims: Vec<_> = victims.into_iter().map(|(key, _)| key.clone()).collect();
        evicted += victims.iter().map(|key| keys.evict(key)).count();
    }
    assert!(evicted > 100, "{evicted}");
    assert_eq!(sides.map(|side| side.db.keys.len()), [400; 2]);
}
