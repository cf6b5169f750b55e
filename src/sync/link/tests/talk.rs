//! A link's view of itself and of its peer.

use super::*;
use crate::sync::Transport;

#[test]
fn a_link_shows_the_versions_that_each_side_knows() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    for (link, replica) in pair.links.iter().zip(&pair.replicas) {
        assert!(link.peer_version().is_empty() && link.expected_version().is_empty());
        assert!(!link.is_answered() && !link.is_idle(replica));
        assert_eq!(link.buffered(), 0);
    }
    pair.run();
    let all = pair.replicas[0].version().clone();
    assert!(pair.links.iter().all(Link::is_answered));
    assert_eq!((&pair.links[0].expected_version(), pair.links[1].peer_version()), (&all, &all));
    assert!(pair.links[0].peer_version().is_empty(), "the peer has not said so yet");
    pair.links[1].report_version();
    assert!(!pair.links[1].is_idle(&pair.replicas[1]));
    pair.run();
    assert_eq!(pair.links[0].peer_version(), &all);
    pair.replicas[1].edit_at(0, |set| set.insert(2));
    assert!(!pair.links[1].is_idle(&pair.replicas[1]), "the peer lacks something");
}

/// A link holds 32 bytes for each interval of a version, and some for names.
#[test]
fn everything_that_a_link_holds_is_counted() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    pair.replicas[1].edit_at(0, |set| set.insert(2));
    pair.run();
    for _ in 0..100 {
        pair.step();
    }
    // The versions of the handshake and of the last report, the peer's version, and the sent
    // events.
    let link = &pair.links[0];
    assert_eq!([link.peer_version(), &link.expected_version()].map(Version::interval_count), [1, 2]);
    // One name was sent, which takes a word of bits, and one was received.
    assert_eq!(link.buffered(), 32 * (1 + 1 + 1 + 1) + 8 + 24);
}

/// The side that asks counts cells and tables; both count the facts that they visit.
#[test]
fn a_reconciliation_is_counted_on_the_side_that_asks() {
    let mut pair = beyond_the_log();
    let facts = [0, 1].map(|side: usize| pair.replicas[side].len() as u64);
    pair.run();
    let stats = [0, 1].map(|side: usize| pair.links[side].stats());
    let asker = usize::from(stats[1].comparisons > 0);
    let (asking, server) = (stats[asker], stats[1 - asker]);
    assert_eq!((asking.comparisons, asking.asked, asking.disagreed, asking.states), (1, 1, 0, 0));
    assert!(50 < asking.cells && asking.cells < 200, "{asking:?}");
    assert_eq!((server.comparisons, server.asked, server.cells, server.disagreed), (0, 0, 0, 0));
    assert_eq!([asking.visited, server.visited], [3 * facts[asker], 3 * facts[1 - asker]]);
}

#[test]
fn a_replica_and_a_link_can_be_printed() {
    let (replica, mut link) = (replica::<Set>(1), Link::<Set>::new(1, Config::default()));
    assert!(alloc::format!("{replica:?}").starts_with("Replica { id: "));
    assert!(alloc::format!("{link:?}").contains("phase: Calling"));
    link.phase = Phase::Differing { has_reported: false };
    assert!(alloc::format!("{link:?}").contains("phase: Differing"));
}

#[test]
fn a_message_of_several_frames_is_sent_at_once() {
    for transport in [Transport::Datagrams, Transport::Ordered] {
        let config = Config { max_frame: 300, transport, ..Config::default() };
        let mut pair = Pair::new([replica::<Set>(1), replica(2)], &config);
        pair.replicas[0].edit_at(0, |set| set.insert(1));
        (0..300).for_each(|_| pair.step());
        pair.replicas[0].edit_at(0, |set| set.extend(0..1_000));
        let Pair { replicas: [link_state, there], links: [sender, receiver], now } = &mut pair;
        // Two frames, and then as many as the peer acknowledges.
        for _ in 0..20 {
            while let Some(frame) = sender.poll_frame(link_state, *now) {
                receiver.handle_frame(there, *now, &frame).unwrap();
            }
            while let Some(frame) = receiver.poll_frame(there, *now) {
                sender.handle_frame(link_state, *now, &frame).unwrap();
            }
        }
        assert_eq!(link_state.version(), there.version());
    }
}

/// Otherwise the peer would have events without their causes.
#[test]
fn a_peer_beyond_the_log_gets_no_new_events_before_it_has_the_rest() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(0));
    (0..300).for_each(|_| pair.step());
    let events = pair.links[0].stats().events;
    pair.replicas[0].keep_log(LogBounds { entries: 2, bytes: 1 << 20 });
    for n in 1..9 {
        pair.replicas[0].edit_at(0, |set| set.insert(n));
        if n > 4 {
            let Pair { replicas, links, now } = &mut pair;
            while links[0].poll_frame(&mut replicas[0], *now).is_some() {}
        }
    }
    assert_eq!(pair.links[0].stats().events, events);
}

/// Otherwise each duplicate acknowledgement would cause a visit of the whole log.
#[test]
fn an_idle_link_has_nothing_due_until_the_next_probe() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    (0..1_000).for_each(|_| pair.step());
    let Pair { replicas: [link_state, there], links: [sender, receiver], .. } = &mut pair;
    let idle = sender.idle_until(1_000);
    assert_eq!((idle, sender.poll_timeout()), (Some(5_002), idle));
    link_state.edit_at(0, |set| set.insert(2));
    let event = sender.poll_frame(link_state, 2_000).expect("an event");
    assert_eq!((sender.has_nothing_due(link_state, 2_000), sender.idle_until(2_000)), (true, Some(2_200)));
    assert_eq!((sender.stats().deltas, sender.stats().events), (2, 2));
    assert!(receiver.handle_frame(there, 2_010, &event).unwrap());
    let acknowledgement = receiver.poll_frame(there, 2_060).expect("an acknowledgement");
    sender.handle_frame(link_state, 2_070, &acknowledgement).unwrap();
    assert!(sender.poll_frame(link_state, 3_000).is_none());
    for now in [3_000, 4_000] {
        assert_eq!(sender.idle_until(now), idle);
        sender.handle_frame(link_state, now, &acknowledgement).unwrap();
    }
}

#[test]
fn a_link_that_was_idle_does_not_send_unstored_events() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    (0..1_000).for_each(|_| pair.step());
    let (link_state, sender) = (&mut pair.replicas[0], &mut pair.links[0]);
    link_state.stored(link_state.mark());
    link_state.edit_at(0, |set| set.insert(2));
    assert!(sender.poll_frame(link_state, 2_000).is_none());
    link_state.stored(link_state.mark());
    assert!(sender.poll_frame(link_state, 2_000).is_some());
}

/// A delta may have events that the peer has received from elsewhere.
#[test]
fn only_the_missing_part_of_a_delta_is_sent() {
    let [mut link_state, mut there, mut other] = [1, 2, 3].map(replica::<Set>);
    other.edit_at(0, |set| set.insert(1));
    there.try_apply(other.since(&Version::new()).unwrap()).unwrap();
    other.edit_at(0, |set| set.insert(2));
    link_state.try_apply(other.since(&Version::new()).unwrap()).unwrap();
    let mut pair = Pair::new([link_state, there], &Config::default());
    pair.run();
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    assert_eq!((pair.links[0].stats().events, pair.links[0].stats().comparisons), (1, 0));
    assert!(pair.now < 1_000, "at {}", pair.now);
}

/// After a reconciliation, the log continues with the new events.
#[test]
fn after_a_reconciliation_new_events_are_pushed_at_once() {
    let mut pair = beyond_the_log();
    pair.run();
    (0..100).for_each(|_| pair.step());
    for side in [0, 1] {
        assert_eq!(pair.links[side].peer_version(), pair.replicas[1 - side].version(), "it says so at once");
    }
    pair.replicas.iter_mut().for_each(|replica| replica.keep_log(LogBounds::default()));
    for round in 0..3 {
        for (side, replica) in pair.replicas.iter_mut().enumerate() {
            replica.edit_at(0, |set| set.insert(10_000 + 2 * round + side as u64));
        }
        (0..3).for_each(|_| pair.step());
        assert_eq!(pair.replicas[0].state(), pair.replicas[1].state(), "in round {round}");
    }
}

/// Settled states can be compared if they have settled the same events.
#[test]
fn settled_facts_are_compared() {
    let mut pair = beyond_the_log();
    pair.run();
    let version = pair.replicas[0].version().clone();
    assert!(pair.replicas.iter_mut().all(|replica| replica.settle(&version)));
    pair.replicas[0].edit_at(0, |set| set.extend(3_000..3_010));
    pair.replicas[1].edit_at(0, |set| (50..60).for_each(|n| _ = set.remove(&n)));
    pair.run();
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    assert_eq!(pair.links.iter().map(|link| link.stats().comparisons).sum::<u64>(), 2);
    assert_eq!(pair.links.iter().map(|link| link.stats().states).sum::<u64>(), 0);
    assert!(pair.now < 1_000, "at {}", pair.now);
}

/// The peer has acknowledged the frame, and still lacks the event: it has refused it, or was
/// restored from a backup.
#[test]
fn an_event_that_the_peer_lacks_though_it_was_sent_is_sent_again() {
    let (mut honest, mut link) = (replica::<Set>(1), Link::new(1, Config::default()));
    honest.edit_at(0, |set| set.insert(1));
    let mut peer = Forger::new(2, &Version::new(), Config::default());
    for times in 1..4 {
        peer.say_have(&Version::new());
        converse(&mut link, &mut honest, &mut peer, times * 1_000);
        converse(&mut link, &mut honest, &mut peer, times * 1_000 + 100);
        assert_eq!(link.stats().events, times);
    }
}

/// Other peers wait for room, and this one reads nothing of the state that it has asked for.
#[test]
fn a_peer_that_does_not_read_is_given_up_after_a_turn_if_others_wait() {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.extend(0..10_000));
    pair.replicas[0].keep_log(NO_LOG);
    while pair.links[0].stats().states == 0 {
        pair.step();
    }
    let Pair { replicas: [link_state, _], links: [link, _], now } = &mut pair;
    let now = *now - 1;
    link.state.config.max_buffered = 0;
    let all = alloc::vec![0; 4 * link_state.state_message().len()];
    let _held = link_state.shared.cache.hold(all, now, &link.state.config);
    for (after, failures) in [(0, 0), (9_999, 0), (10_000, 1)] {
        while link.poll_frame(link_state, now + after).is_some() {}
        assert_eq!(link.backoff.failures, failures, "after {after} ms");
    }
}

/// A replica has forged an event: one event has two values.
#[test]
fn a_reconciliation_that_does_not_agree_is_counted() {
    type Map = crate::LwwMap<u8, u8>;
    let replicas = [(2, 3), (3, 4)].map(|(id, value)| {
        let mut liar = replica::<Map>(1);
        liar.edit_at(1, |map| map.insert(1, value));
        let mut replica = replica::<Map>(id);
        replica.try_join(alloc::borrow::Cow::Borrowed(liar.state())).unwrap();
        replica.keep_log(NO_LOG);
        replica.edit_at(1, |map| map.insert(value, 0));
        replica
    });
    let mut pair = Pair::new(replicas, &Config::default());
    pair.run();
    assert_eq!(pair.links.iter().map(|link| link.stats().disagreed).sum::<u64>(), 1);
}
