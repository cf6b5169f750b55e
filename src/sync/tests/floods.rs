//! Many small messages. The work that they cause is in proportion to their bytes, or is paid for by
//! time.

use core::assert_matches;

use super::reconciling::time_until_equal;
use super::*;
use crate::codec::Codec;
use crate::sync::Transport;
use crate::sync::link::Handshake;
use crate::sync::reconcile::{Message as Part, Reconciling, Step};

/// The number of intervals that are compared in one unit of `Config::max_work_rate`, some 50 ns.
const EACH_UNIT: usize = 16;

/// The work for each byte that comes in: a comparison, and a move or two, in each layer, times a
/// logarithm.
const EACH_BYTE: usize = 40;

impl<T: Replicated> Victim<T> {
    /// Checks that the work was in proportion to the bytes, apart from the first request and from
    /// what `Config::max_work_rate` has paid for since `from`.
    fn assert_cheap(&self, first: usize, from: u64, config: &Config) {
        let paid = usize::try_from((self.now - from) * config.max_work_rate / 1_000).unwrap();
        // The peer acknowledges the frames from here, so they have cost it bytes as well.
        let most = EACH_BYTE * self.bytes_in + first + EACH_UNIT * paid;
        assert!(self.work <= most, "{} for {} bytes, not {most}", self.work, self.bytes_in);
    }
}

/// The question of an honest peer to one at version `remote`.
fn ask(asking: &mut Replica<Set>, remote: &Version) -> Message<Set> {
    let scan = asking.scan(Version::EMPTY);
    match Reconciling::ask(scan, asking.state(), remote, 77) {
        Step::Go(_, part) => Message::Reconcile(part),
        other => panic!("it asks: {other:?}"),
    }
}

/// 200 states in 4.9 kB once took 10.9 s.
#[test]
fn a_state_that_was_not_requested_is_refused() {
    let mut victim = Victim::new(set(1, 0..20_000), &events(9, 1..=1), &Config::default());
    let state = Message::State(set(9, 0..1).state().clone());
    for _ in 0..200 {
        victim.say(&state);
    }
    assert!(
        victim.refused.iter().all(|refused| matches!(refused, LinkError::Protocol(_))),
        "{:?}",
        victim.refused
    );
    assert!(!victim.refused.is_empty());
    assert!(victim.work < 20_000, "no state was joined: {}", victim.work);
    assert_eq!(victim.replica.version().replicas().count(), 1);
}

/// 32 questions in 365 bytes once took 4.2 s.
#[test]
fn reconciliations_in_a_row_are_refused() {
    let mut remote = set(9, 0..10);
    let mut victim = Victim::new(set(1, 0..20_000), &remote.version().clone(), &Config::default());
    let question = ask(&mut remote, &Version::new());
    let one = victim.forger.bytes_of(&question);
    let mut bytes = one.clone();
    // Only the first question defines names.
    let again = victim.forger.bytes_of(&question);
    (0..31).for_each(|_| bytes.extend_from_slice(&again));
    victim.say_bytes(&one);
    let of_one = victim.work;
    victim.say_bytes(&bytes);
    assert!(
        victim.refused.iter().any(|refused| matches!(refused, LinkError::Protocol(_))),
        "{:?}",
        victim.refused
    );
    assert!(victim.work <= 3 * of_one, "{} for 33, {of_one} for one", victim.work);
    assert!(victim.link.stats().states <= 1);
}

/// In a new conversation, each reconciliation counts as the first.
#[test]
fn reconciliations_in_new_conversations_wait_until_the_last_is_paid_for() {
    let config = Config::default();
    let mut remote = set(9, 0..10);
    let version = remote.version().clone();
    let mut victim = Victim::new(set(1, 0..20_000), &version, &config);
    let from = victim.now;
    for _ in 0..100 {
        victim.forger.begin_anew(&version);
        victim.exchange();
        victim.forger.say_have(&version);
        let question = ask(&mut remote, &Version::new());
        victim.say(&question);
    }
    victim.assert_cheap(10 * 20_000, from, &config);
}

/// 900 reports once took 73 s.
#[test]
fn versions_reported_again_and_again_cost_their_bytes() {
    let config = Config::default();
    let mut victim = Victim::new(crowd(1, 2_000), &events(9, 1..=1), &config);
    let from = victim.now;
    for n in 0..900 {
        let print = crate::sync::fingerprint::Fingerprint::of(&events(9, 1..=n + 2), 5).short();
        let report = Report { new_events: events(9, n + 2..=n + 2), is_whole: false, print };
        victim.say(&Message::Have(report));
        victim.wait(if n % 10 == 0 { 50 } else { 0 });
    }
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    victim.assert_cheap(30 * 2_000, from, &config);
}

/// A report of the whole version makes earlier reports void.
#[test]
fn whole_versions_again_and_again_cost_their_bytes() {
    let config = Config::default();
    let mut victim = Victim::new(crowd(1, 2_000), &events(9, 1..=1), &config);
    let from = victim.now;
    for _ in 0..900 {
        victim.forger.say_have(&events(9, 1..=1));
        victim.exchange();
    }
    victim.wait(4_000);
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    victim.assert_cheap(30 * 2_000, from, &config);
}

/// Each message has one byte.
#[test]
fn floods_of_a_byte_cost_their_bytes() {
    let config = Config::default();
    let kinds = [(Message::<Set>::Beyond, "beyond"), (Message::Whole, "whole"), (Message::Repeat, "repeat")];
    for (message, name) in kinds {
        for is_one in [true, false] {
            let mut victim = Victim::new(crowd(1, 2_000), &events(9, 1..=1), &config);
            let (from, bytes) = (victim.now, victim.forger.bytes_of(&message));
            if is_one {
                let kind = bytes.last().copied().unwrap();
                victim.say_bytes(&alloc::vec![kind; 2_000]);
            } else {
                (0..200).for_each(|_| victim.say(&message));
            }
            assert!(victim.link.stats().states <= 1, "{name}");
            victim.wait(100);
            assert!(victim.refused.is_empty(), "{name}: {:?}", victim.refused);
            victim.assert_cheap(40 * 2_000, from, &config);
        }
    }
}

#[test]
fn a_peer_that_asks_for_its_version_again_is_not_sent_all_each_time() {
    let config = Config::default();
    let mut victim = Victim::new(crowd(1, 2_000), &events(9, 1..=1), &config);
    victim.say(&Message::Repeat);
    victim.begin_counting();
    for _ in 0..1_000 {
        victim.say(&Message::Repeat);
    }
    assert!(victim.bytes_out < 40 * 2_000 + 40 * victim.bytes_in, "{}", victim.bytes_out);
}

/// Each `Settled` once caused a walk through the state.
#[test]
fn floods_of_settled_cost_their_bytes() {
    let config = Config::default();
    let mut shop = set(1, 0..5_000);
    (0..500).for_each(|n| drop(shop.edit_at(n, |set| set.insert(n)).delta));
    let version = shop.version().clone();
    let mut victim = Victim::new(shop, &version, &config);
    let from = victim.now;
    for n in 0..500 {
        victim.say(&Message::Settled(events(1, 1..=n + 1)));
    }
    victim.assert_cheap(10 * 5_000, from, &config);
}

#[test]
fn floods_of_settled_in_one_message_cost_their_bytes() {
    let config = Config::default();
    let shop = crowd(1, 2_000);
    let version = shop.version().clone();
    let mut victim = Victim::new(shop, &version, &config);
    let (from, mut bytes) = (victim.now, Vec::new());
    for _ in 0..2_000 {
        bytes.extend(victim.forger.bytes_of(&Message::Settled(Version::new())));
    }
    victim.say_bytes(&bytes);
    victim.assert_cheap(10 * 2_000, from, &config);
}

/// The reports of a member count, and this one repeats them.
#[test]
fn floods_of_settled_by_a_member_cost_their_bytes() {
    let config = Config::default();
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.admit(id(2)).unwrap();
    (0..500).for_each(|n| drop(founder.edit_at(n, |shared| shared.data.add(1)).delta));
    let version = founder.version().clone();
    let mut victim = Victim::new(founder, &version, &config);
    victim.forger.say_name(id(2));
    let from = victim.now;
    for n in 0..500 {
        victim.say(&Message::Settled(events(1, 1..=n + 1)));
    }
    victim.assert_cheap(10 * 2_000, from, &config);
}

#[test]
fn a_peer_that_wants_the_whole_state_again_gets_it_once_per_version() {
    let mut victim = Victim::new(set(1, 0..1_000), &events(9, 1..=1), &Config::default());
    for _ in 0..1_000 {
        victim.say(&Message::Whole);
    }
    victim.wait(30_000);
    assert_eq!(victim.link.stats().states, 1);
    victim.replica.edit_at(0, |set| set.insert(5_000));
    for _ in 0..1_000 {
        victim.say(&Message::Whole);
    }
    victim.wait(30_000);
    assert_eq!(victim.link.stats().states, 2);
}

/// In a new conversation the peer may have lost everything. So it gets the state again, as often as
/// time pays for that.
#[test]
fn whole_states_in_new_conversations_wait_until_the_last_is_paid_for() {
    let config = Config { max_work_rate: 10_000, ..Config::default() };
    let mut victim = Victim::new(set(1, 0..20_000), &events(9, 1..=1), &config);
    let from = victim.now;
    for _ in 0..200 {
        victim.forger.begin_anew(&events(9, 1..=1));
        victim.exchange();
        victim.forger.say_have(&events(9, 1..=1));
        victim.say(&Message::Whole);
        victim.wait(50);
    }
    let (states, bytes) = (victim.link.stats().states, victim.replica.state().encode().len() as u64);
    // A fact takes some 12 bytes of a state.
    let paid = (victim.now - from) * config.max_work_rate / 1_000;
    assert!((states - 2) * bytes / 12 <= paid, "{states} states of {bytes} bytes");
}

/// The cells never lead to a solution. The reconciliation ends after as many tables as the protocol
/// allows.
#[test]
fn an_iblt_without_end_is_given_up() {
    let mut config = Config::default();
    config.limits.bytes = 100_000;
    let mut here = set(1, 0..500);
    here.keep_log(NO_LOG);
    let mut remote = set(9, 0..500);
    remote.try_join(alloc::borrow::Cow::Borrowed(here.state())).unwrap();
    remote.edit_at(0, |set| (0..100).for_each(|n| _ = set.remove(&n)));
    let mut victim = Victim::new(here, &remote.version().clone(), &config);
    victim.say(&Message::Beyond);
    victim.wait(100);
    let asked = victim.received().into_iter().find_map(|message| match message {
        Message::Reconcile(Part::Ask(ask)) => Some(ask),
        _ => None,
    });
    let scan = remote.scan(Version::EMPTY);
    let step = Reconciling::serve(
        scan,
        remote.state(),
        victim.replica.version(),
        asked.expect("it asks"),
        1_000_000,
    );
    let Step::Go(_, Part::Answer(answer)) = step else { panic!("it answers: {step:?}") };
    let mut bytes = victim.forger.bytes_of(&Message::Reconcile(Part::Answer(answer)));
    let len = bytes.len();
    bytes[len / 4..len / 3].iter_mut().for_each(|byte| *byte ^= 0x55);
    victim.say_bytes(&bytes);
    for n in 0..2_000_u64 {
        let cells = (0..512).map(|at| crate::sync::hash::mix(n * 512 + at) as u8).collect();
        victim.say(&Message::Reconcile(Part::Cells(cells)));
        victim.wait(50);
    }
    assert!(victim.link.stats().asked < 2_000, "{}", victim.link.stats().asked);
    assert_eq!(victim.link.stats().comparisons, 0);
}

/// The peer asks for one table after the other.
#[test]
fn tables_without_end_are_not_served() {
    let mut remote = set(9, 0..10);
    let mut here = set(1, 0..5_000);
    remote.try_join(alloc::borrow::Cow::Borrowed(here.state())).unwrap();
    here.edit_at(0, |set| (0..50).for_each(|n| _ = set.remove(&n)));
    let mut victim = Victim::new(here, &remote.version().clone(), &Config::default());
    victim.wait(1_000);
    let question = ask(&mut remote, &victim.replica.version().clone());
    victim.begin_counting();
    victim.say(&question);
    assert!(victim.refused.is_empty(), "{:?} {:?}", victim.refused, victim.link);
    let mut answers = 0;
    for _ in 0..50 {
        answers +=
            victim.received().iter().filter(|message| matches!(message, Message::Reconcile(_))).count();
        victim.say(&Message::Reconcile(Part::More));
    }
    assert!((2..=7).contains(&answers), "{answers}");
    assert!(victim.bytes_out < 200_000, "{}", victim.bytes_out);
    assert!(victim.link.stats().states <= 1);
}

/// Parts of a reconciliation and other messages at the wrong time.
#[test]
fn messages_at_the_wrong_time_are_refused() {
    let parts = [[7_u8, 2].as_slice(), &[7, 3, 0], &[7, 4, 0], &[7, 5, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]];
    for part in parts {
        let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
        victim.say_bytes(part);
        assert_eq!(victim.refused.len(), 1, "{part:?}: {:?}", victim.refused);
        assert!(victim.refused[0].is_fault(), "{part:?}: {:?}", victim.refused);
    }
    // Messages before the version.
    for kind in 2..=10 {
        let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
        victim.forger.begin_anew(&events(9, 1..=1));
        victim.exchange();
        victim.say_bytes(&[kind, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
        let is_refused = !victim.refused.is_empty();
        assert!(is_refused || kind == 8, "kind {kind}: {:?}", victim.refused);
    }
}

#[test]
fn bytes_that_are_not_a_message_are_refused() {
    for bytes in [&[12_u8][..], &[255; 100], &[3], &[1, 255, 255], &[11, 255, 255, 255, 255]] {
        let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
        victim.say_bytes(bytes);
        assert_matches!(victim.refused[..], [LinkError::Malformed(_)], "{bytes:?}");
    }
}

/// A call under another number has 27 bytes and begins a new conversation, for which this side
/// hashes its version.
#[test]
fn calls_under_new_numbers_cost_their_bytes() {
    for transport in [Transport::Datagrams, Transport::Ordered] {
        let config = Config { transport, ..Config::default() };
        let mut victim = Victim::new(crowd(1, 500), &events(9, 1..=1), &config);
        let from = victim.now;
        for number in 1_000..1_300_u32 {
            let handshake = Handshake::of::<Set>(&events(9, 1..=1), number).write();
            let numbers = [number, victim.link.sessions().0].map(u32::to_le_bytes);
            let frame = [&[b'r', 5], numbers.as_flattened(), &[0], &handshake].concat();
            victim.take(&frame);
            drop(victim.link.poll_frame(&mut victim.replica, victim.now));
        }
        assert!(victim.refused.is_empty(), "{:?}", victim.refused);
        victim.assert_cheap(10 * 500, from, &config);
        let mut honest = set(2, 5_000..5_010);
        let mut link = Link::new(77, config);
        time_until_equal([&mut victim.replica, &mut honest], [&mut victim.link, &mut link], victim.now);
    }
}

/// While a frame was on its way to the peer, each report of ten bytes once caused a comparison with
/// all events that were sent before.
#[test]
fn reports_while_something_is_in_flight_cost_their_bytes() {
    let config = Config::default();
    let mut victim = Victim::new(crowd(1, 2_000), &events(9, 1..=1), &config);
    victim.replica.edit_at(0, |set| set.insert(77));
    while victim.link.poll_frame(&mut victim.replica, victim.now).is_some() {}
    let print = crate::sync::fingerprint::Fingerprint::of(&events(9, 1..=1), 5).short();
    let report = Message::Have(Report { new_events: Version::new(), is_whole: false, print });
    let bytes = victim.forger.bytes_of(&report).repeat(500);
    victim.begin_counting();
    let from = victim.now;
    victim.say_bytes(&bytes);
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    victim.assert_cheap(30 * 2_000, from, &config);
}

/// Each message of a member, even of one byte, once caused a comparison of its whole version with
/// the last acknowledged one.
#[test]
fn messages_of_a_member_with_a_long_version_cost_their_bytes() {
    let config = Config::default();
    let mut founder = Replica::<Team>::with_id(id(1)).found_group();
    founder.admit(id(2)).unwrap();
    let mut version = founder.version().clone();
    version.extend((0..4_000).map(|n| Dot::new(id(9), 2 * n + 1).unwrap()));
    let mut victim = Victim::new(founder, &version, &config);
    victim.forger.say_name(id(2));
    victim.exchange();
    victim.begin_counting();
    let from = victim.now;
    for counter in 1..=200 {
        let new_events = events(10, counter..=counter);
        version.union(&new_events);
        let print = crate::sync::fingerprint::Fingerprint::of(&version, 5).short();
        victim.say(&Message::Have(Report { new_events, is_whole: false, print }));
    }
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    victim.assert_cheap(10 * 4_000, from, &config);
}

/// A peer with the same session number as this side is asked for whole states. A state may have a
/// hundred bytes, and is joined with all facts here.
#[test]
fn small_states_one_after_the_other_wait_until_the_last_is_paid_for() {
    let config = Config::default();
    let (here, link) = (set(1, 0..20_000), Link::new(5, config.clone()));
    let mut victim = Victim::over(here, link, &events(9, 1..=1), &config);
    let (mut liar, mut asked) = (replica::<Set>(9), 0);
    for n in 0..50 {
        liar.edit_at(0, |set| set.insert(n));
        victim.forger.say_have(liar.version());
        victim.say(&Message::Beyond);
        if victim.received().iter().any(|message| matches!(message, Message::Whole)) {
            asked += 1;
            victim.say(&Message::State(liar.state().clone()));
        }
    }
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    assert_eq!(asked, 1, "one state is asked for, and the next once that is paid for");
}

/// Each of these moves is earlier than all others, which are undone and done again for it.
#[test]
fn late_moves_are_charged_to_the_peer_once_for_each_message() {
    type Tree = crate::MovableTree<crate::Counter>;

    let config = Config { max_work_rate: 1_000, ..Config::default() };
    let mut late = Replica::<Tree>::with_id(id(9));
    let deltas: Vec<_> = (0..50).map(|now| late.edit_at(now, |tree| tree.push(None)).delta).collect();
    let victim = || {
        let mut tree = Replica::<Tree>::with_id(id(1));
        tree.edit_at(1_000, |tree| (0..2_000).for_each(|_| _ = tree.push(None)));
        Victim::new(tree, late.version(), &config)
    };
    let (mut one_by_one, mut at_once, mut all) = (victim(), victim(), crate::Delta::default());
    for delta in deltas {
        crate::Lattice::join(&mut all, delta.clone());
        one_by_one.say(&Message::Events(delta));
    }
    assert_eq!(one_by_one.refused.first(), Some(&LinkError::TooMuchWork));
    assert!(one_by_one.replica.len() < 2_020, "{}", one_by_one.replica.len());
    at_once.say(&Message::Events(all));
    assert_eq!((at_once.replica.len(), &at_once.refused[..]), (2_050, &[][..]));
}
