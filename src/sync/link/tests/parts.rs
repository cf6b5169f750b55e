//! The parts of a link, one by one.

use super::*;
use crate::codec::name_table::NameTable;
use crate::codec::{Element, Output};
use crate::sync::link::exchange::{Exchange, With};
use crate::sync::message::NAMES;

fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

/// A change to an exchange, after which it is checked.
type Change = dyn Fn(&mut Exchange<Set>);

fn link() -> Link<Set> {
    Link::new(1, Config::default())
}

fn with(known: &Known) -> With<'_> {
    With { known, sessions: (1, Some(2)), is_stranger: false, may_ask: true, now: 1_000 }
}

/// Charges the peer with three seconds of work.
fn charge(link_state: &mut LinkState) {
    link_state.rate_limit.charge(link_state.config.max_work_rate * 3, 1_000);
}

#[test]
fn the_pause_after_failed_conversations_grows_with_their_number() {
    let mut link = link();
    let mut pause = || {
        link.fail(10_000);
        link.backoff.until.saturating_sub(10_000)
    };
    assert_eq!([(); 7].map(|()| pause()), [0, 400, 800, 1_600, 3_200, 5_000, 5_000]);
}

#[test]
fn the_name_of_a_number_is_sent_once() {
    let mut name_table = NameTable::default();
    let mut ids = Output::within(Vec::new(), &mut name_table);
    (1..200).for_each(|n| id(n).write(&mut ids));
    drop(ids);
    let mut names = Names::default();
    assert_eq!(names.held(), 0);
    let mut put = |numbers: &[u16]| {
        let mut message = alloc::vec![7];
        names.uses(numbers);
        names.put_ahead(&name_table, &mut message);
        (message.len(), message[0] == NAMES, names.held())
    };
    // A kind and a count, a number and 16 bytes for each name, and the message.
    assert_eq!(put(&[2]), (2 + 17 + 1, true, 8));
    assert_eq!(put(&[2]), (1, false, 8));
    assert_eq!(put(&[3, 2, 63]), (2 + 17 + 17 + 1, true, 8));
    assert_eq!(put(&[64, 63]), (2 + 18 + 1, true, 16));
    assert_eq!(put(&[66, 67]), (2 + 2 * 18 + 1, true, 16));
    assert_eq!(put(&[130]), (2 + 18 + 1, true, 24));
    assert_eq!(put(&[2, 3, 63, 64, 66, 67, 130]), (1, false, 24));
}

#[test]
fn an_exchange_is_idle_without_requests() {
    let is = |change: &Change| {
        let (mut exchange, mut link_state) = (Exchange::<Set>::default(), link().state);
        change(&mut exchange);
        let is_about_to = exchange.is_about_to(1_000, &mut link_state);
        charge(&mut link_state);
        (exchange.is_idle(), is_about_to, exchange.is_about_to(1_000, &mut link_state))
    };
    assert_eq!(is(&|_| ()), (true, false, false));
    assert_eq!(is(&|exchange| exchange.wish()), (false, true, false), "if nothing is owed");
    assert_eq!(is(&|exchange| exchange.wish_whole()), (false, true, false));
    assert_eq!(is(&|exchange| exchange.ask_whole()), (false, true, false));
}

#[test]
fn an_exchange_that_waits_has_a_timeout() {
    let mut link_state = link().state;
    let timeouts = |link_state: &LinkState| {
        let changes: [&Change; 3] = [&|_| (), &|exchange| exchange.wish(), &|exchange| exchange.ask_whole()];
        changes.map(|change| {
            let mut exchange = Exchange::<Set>::default();
            change(&mut exchange);
            exchange.timeout(0, link_state)
        })
    };
    // A link that wants to pull checks again for its turn. One that was asked is polled anyway.
    assert_eq!(timeouts(&link_state), [None, Some(200), None]);
    charge(&mut link_state);
    assert_eq!(timeouts(&link_state), [None, Some(4_000), Some(4_000)], "three seconds are owed");
}

#[test]
fn a_state_is_asked_for_and_awaited_until_the_stall_timeout() {
    let (mut exchange, mut link_state, known) = (Exchange::<Set>::default(), link().state, Known::nothing(2));
    let (mut mine, mut peer_replica) = (replica::<Set>(1), replica::<Set>(2));
    peer_replica.edit_at(0, |set| set.insert(1));
    assert!(exchange.handle_state(peer_replica.state()).is_err(), "nobody has asked for it");
    let mut updated = known;
    updated.has(peer_replica.version(), &link_state.config).unwrap();
    exchange.wish_whole();
    assert!(matches!(
        exchange.next_message(&mut mine, with(&updated), &mut link_state),
        Some(Message::Whole)
    ));
    assert!(exchange.is_busy() && !exchange.is_idle());
    assert_eq!(exchange.timeout(0, &link_state), Some(61_000));
    assert_eq!(exchange.timeout(5_000, &link_state), Some(65_000), "it goes on");
    assert!(!exchange.is_stalled(60_999, 0, 60_000) && exchange.is_stalled(61_000, 0, 60_000));
    assert_eq!(exchange.handle_state(peer_replica.state()).unwrap(), None);
    assert!(exchange.is_idle());
}

#[test]
fn a_state_is_asked_for_if_facts_cannot_be_compared() {
    let asks = |change: &Change, is_stranger: bool, is_empty: bool, yours: u32| {
        let (mut exchange, mut link_state) = (Exchange::<Set>::default(), link().state);
        let (mut mine, mut peer_replica) = (replica::<Set>(1), replica::<Set>(2));
        if !is_empty {
            mine.edit_at(0, |set| set.insert(1));
        }
        peer_replica.edit_at(0, |set| set.insert(2));
        let known = Known::equal(peer_replica.version(), 2);
        change(&mut exchange);
        let with = With { is_stranger, sessions: (1, Some(yours)), ..with(&known) };
        matches!(exchange.next_message(&mut mine, with, &mut link_state), Some(Message::Whole))
    };
    let (compare, whole): (&Change, &Change) =
        (&|exchange| exchange.wish(), &|exchange| exchange.wish_whole());
    assert!(!asks(compare, false, false, 2));
    assert!(asks(whole, false, false, 2));
    assert!(asks(compare, true, false, 2), "nothing else is taken from a stranger");
    assert!(asks(compare, false, true, 2), "there is nothing to compare");
    assert!(asks(compare, false, false, 1), "neither of two equal numbers gives way");
}

#[test]
fn a_state_is_given_once_for_each_version_and_paid_for() {
    let (mut exchange, mut link_state) = (Exchange::<Set>::default(), link().state);
    let mut mine = replica::<Set>(1);
    mine.edit_at(0, |set| set.extend(0..100));
    exchange.ask_whole();
    assert!(
        exchange.next_state(&mut mine, 1_000, &mut link_state).is_none(),
        "the peer does not know the version"
    );
    link_state.reported.report(&mine, 1);
    let state = exchange.next_state(&mut mine, 1_000, &mut link_state).expect("the state");
    assert_eq!((state.first(), link_state.stats.states), (Some(&STATE), 1));
    // 12 bytes stand for a fact, and time pays for 200,000 facts a second.
    let owed = state.len() as u64 / 12;
    assert_eq!(
        link_state.rate_limit.opens_at(link_state.config.max_work_rate),
        Some(1_000 + (owed * 1_000).div_ceil(link_state.config.max_work_rate))
    );
    exchange.ask_whole();
    assert!(exchange.next_state(&mut mine, 1_000, &mut link_state).is_none(), "it is owed");
    assert!(
        exchange.next_state(&mut mine, 2_000, &mut link_state).is_none() && exchange.is_idle(),
        "the peer has it"
    );
    assert_eq!(link_state.stats.states, 1);
}

/// With a salt that is used twice, a peer could prepare facts with colliding hashes.
#[test]
fn each_question_has_a_salt_of_its_own() {
    let mut salts = Vec::new();
    for (mine, yours, now) in [(1, 2, 1_000), (3, 2, 1_000), (1, 3, 1_000), (1, 2, 1_001)] {
        let (mut exchange, mut link_state) = (Exchange::<Set>::default(), link().state);
        let (mut replica, mut other) = (replica::<Set>(1), replica::<Set>(2));
        replica.edit_at(0, |set| set.extend(0..3));
        other.edit_at(0, |set| set.insert(1));
        let mut known = Known::nothing(2);
        known.has(other.version(), &link_state.config).unwrap();
        exchange.wish();
        let with = With { sessions: (mine, Some(yours)), now, ..with(&known) };
        let Some(Message::Reconcile(compare)) = exchange.next_message(&mut replica, with, &mut link_state)
        else {
            panic!("it asks")
        };
        let mut out = Output::default();
        compare.write(&mut out);
        salts.push(out.finish()[1..9].to_vec());
    }
    salts.sort_unstable();
    salts.dedup();
    assert_eq!(salts.len(), 4);
}

/// A link with an open conversation in which nothing is left to send.
fn open() -> Pair<Set> {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.insert(1));
    (0..1_000).for_each(|_| pair.step());
    assert!(pair.is_idle());
    pair
}

fn bytes(messages: &[Message<Set>]) -> Vec<u8> {
    let mut out = Output::default();
    messages.iter().for_each(|message| message.write(&mut out));
    out.finish()
}

/// Returns the next message of the first link.
fn next(pair: &mut Pair<Set>) -> Option<Message<Set>> {
    let Pair { replicas: [replica, _], links: [link, _], now } = pair;
    let Phase::Open(open) = &mut link.phase else { panic!("it is open") };
    open.next_message(replica, *now, (1, Some(2)), &mut link.state)
}

#[test]
fn nothing_is_read_after_a_message_that_is_refused() {
    let mut pair = open();
    let left = Message::Outside(crate::sync::peer::Outside { has_left: true });
    let (link, replica) = (&mut pair.links[0], &mut pair.replicas[0]);
    assert_eq!(link.handle_messages(replica, 1_000, &bytes(&[Message::Repeat])), Ok(false));
    assert_eq!(link.handle_messages(replica, 1_000, &bytes(&[left, Message::Repeat])), Err(LinkError::Left));
}

/// The peer assumes that this side has applied the solution, which it has ignored. So the
/// conversation starts anew.
#[test]
fn nothing_is_read_after_a_message_that_puts_the_sides_at_odds() {
    let mut pair = open();
    let solved = super::exchange::solution();
    let left = Message::Outside(crate::sync::peer::Outside { has_left: true });
    let (link, replica) = (&mut pair.links[0], &mut pair.replicas[0]);
    assert_eq!(link.handle_messages(replica, 1_000, &bytes(&[Message::Reconcile(solved), left])), Ok(false));
    assert!(matches!(&link.phase, Phase::Open(open) if open.is_at_odds()));
}

#[test]
fn a_report_with_a_wrong_fingerprint_is_asked_for_again() {
    let mut pair = open();
    let report = Message::Have(Report { new_events: Version::new(), is_whole: false, print: 7 });
    let (link, replica) = (&mut pair.links[0], &mut pair.replicas[0]);
    assert_eq!(link.handle_messages(replica, 1_000, &bytes(&[report])), Ok(false));
    assert!(matches!(next(&mut pair), Some(Message::Repeat)));
}

/// The peer has received these events, so it knows that this side has them.
#[test]
fn a_report_leaves_out_the_events_that_were_sent() {
    let mut pair = open();
    pair.replicas[0].edit_at(0, |set| set.extend(2..5));
    (0..300).for_each(|_| pair.step());
    pair.links[0].report_version();
    let Some(Message::Have(report)) = next(&mut pair) else { panic!("a report") };
    assert!(report.new_events.is_empty() && !report.is_whole, "{report:?}");
}

#[test]
fn a_report_that_waits_for_the_rate_limit_has_a_timeout() {
    let mut pair = open();
    let (link, now) = (&mut pair.links[0], pair.now);
    assert_eq!(link.poll_timeout(), Some(5_002), "the next probe");
    // As after a frame that has asked for it.
    link.idle_until = 0;
    link.state.reported.set_repeat();
    link.state.rate_limit.charge(link.state.config.max_work_rate * 3, now);
    assert_eq!(link.poll_timeout().map(|at| at - now), Some(3_000));
}

#[test]
fn as_many_intervals_are_held_as_the_limit_says() {
    let LinkState { config, .. } = &link().state;
    assert!(link().state.check_intervals(config.intervals).is_ok());
    assert!(link().state.check_intervals(config.intervals + 1).is_err());
}

/// The log is visited again only if the peer lacks events that were sent to it. That costs eight
/// units for each delta.
#[test]
fn a_report_of_all_that_was_sent_costs_nothing() {
    let mut pair = open();
    (2..500).for_each(|n| drop(pair.replicas[0].edit_at(0, |set| set.insert(n)).delta));
    (0..1_000).for_each(|_| pair.step());
    pair.links[1].report_version();
    (0..2).for_each(|_| pair.step());
    let link_state = &pair.links[0].state;
    assert_eq!(link_state.rate_limit.opens_at(link_state.config.max_work_rate), None);
}
