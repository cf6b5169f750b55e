//! One side of a reconciliation, and of the transfer of a state.

use super::*;
use crate::sync::link::Names;
use crate::sync::link::exchange::{Exchange, With};
use crate::sync::link::push::Push;
use crate::sync::link::rate_limit::RateLimit;
use crate::sync::reconcile::{Message as Part, Outcome};

type SetDelta = crate::Delta<Set>;

/// One side, which knows the version of the other.
struct Side {
    exchange: Exchange<Set>,
    link_state: LinkState,
    replica: Replica<Set>,
    known: Known,
    sessions: (u32, Option<u32>),
    /// True if the other side is not in its group.
    is_stranger: bool,
}

impl Side {
    fn next(&mut self) -> Option<Message<Set>> {
        let Side { exchange, link_state, replica, known, sessions, is_stranger } = self;
        let (sessions, is_stranger) = (*sessions, *is_stranger);
        let with = With { known, sessions, is_stranger, may_ask: true, now: 1_000 };
        exchange.next_message(replica, with, link_state)
    }

    fn handle(&mut self, part: Part<SetDelta>) -> Result<bool, LinkError> {
        self.outcome(part).map(|outcome| outcome.is_some())
    }

    fn outcome(&mut self, part: Part<SetDelta>) -> Result<Option<Outcome<SetDelta>>, LinkError> {
        let Side { exchange, link_state, known, sessions, is_stranger, .. } = self;
        let (sessions, is_stranger) = (*sessions, *is_stranger);
        exchange.handle_part(
            part,
            With { known, sessions, is_stranger, may_ask: true, now: 1_000 },
            link_state,
        )
    }

    /// Returns the whole state, if it is sent next. The other side knows the version.
    fn state(&mut self) -> Option<alloc::sync::Arc<Vec<u8>>> {
        self.link_state.reported.report(&self.replica, 2);
        self.exchange.next_state(&mut self.replica, 1_000, &mut self.link_state)
    }
}

/// Both sides had `0..1_000`. The second has removed some of these since, and each has inserted
/// one. The first side has asked.
fn asked(removed: u64) -> [Side; 2] {
    let (mut a, mut b) = (replica::<Set>(1), replica::<Set>(2));
    a.edit_at(0, |set| set.extend(0..1_000));
    b.try_join(alloc::borrow::Cow::Borrowed(a.state())).unwrap();
    a.edit_at(0, |set| set.insert(4_000));
    b.edit_at(0, |set| {
        (0..removed).for_each(|n| _ = set.remove(&n));
        set.insert(5_000);
    });
    let versions = [&a, &b].map(|replica| replica.version().clone());
    let mut sides = [(a, 1), (b, 0)].map(|(replica, other)| Side {
        exchange: Exchange::default(),
        link_state: Link::<Set>::new(1, Config::default()).state,
        replica,
        known: Known::equal(&versions[other], 9),
        sessions: (u32::from(other == 0) + 1, Some(u32::from(other == 1) + 1)),
        is_stranger: false,
    });
    sides[0].exchange.wish();
    let Some(Message::Reconcile(question)) = sides[0].next() else { panic!("it asks") };
    assert!(!sides[1].handle(question).unwrap());
    sides
}

#[test]
fn a_side_that_has_answered_takes_no_state() {
    let [asker, mut server] = asked(3);
    assert!(matches!(server.next(), Some(Message::Reconcile(Part::Answer(_)))));
    let refused = server.exchange.handle_state(asker.replica.state());
    assert!(matches!(refused, Err(LinkError::Protocol(_))), "{refused:?}");
}

/// A server that has removed nearly everything sends its state. The asker's reply covers the
/// version that it has scanned.
#[test]
fn a_state_in_place_of_an_answer_ends_the_reconciliation() {
    let [mut asker, mut server] = asked(990);
    assert!(server.next().is_none());
    assert!(
        server.exchange.is_about_to(1_000, &mut server.link_state),
        "the reconciliation has paid for the state"
    );
    assert!(server.state().is_some());
    let shown = asker.exchange.handle_state(server.replica.state()).unwrap();
    assert_eq!(shown.as_ref(), Some(asker.replica.version()));
    let Some(Message::Reconcile(solved @ Part::Solved(_))) = asker.next() else {
        panic!("it reports the removed facts")
    };
    assert!(asker.exchange.is_idle());
    assert!(server.handle(solved).unwrap());
    assert_eq!([asker.link_state.stats.comparisons, server.link_state.stats.comparisons], [0, 0]);
}

/// A solution without a question before it.
pub(super) fn solution() -> Part<SetDelta> {
    let [mut asker, mut server] = asked(3);
    let Some(Message::Reconcile(answer)) = server.next() else { panic!("an answer") };
    assert!(asker.handle(answer).unwrap());
    let Some(Message::Reconcile(solved)) = asker.next() else { panic!("the solution") };
    solved
}

/// Both sides ask at once: the one with the lesser number answers.
#[test]
fn the_side_with_the_lesser_number_answers_if_both_ask_at_once() {
    for (mine, yours, gives_way) in [(1, 2, true), (3, 2, false)] {
        let [mut a, mut b] = asked(3);
        // The second side asks as well, before the first question arrives.
        (a.sessions, b.sessions) = ((mine, Some(yours)), (yours, Some(mine)));
        b.exchange = Exchange::default();
        b.exchange.wish();
        let Some(Message::Reconcile(question)) = b.next() else { panic!("it asks") };
        assert!(!a.handle(question).unwrap());
        let answer = a.next();
        assert_eq!(
            matches!(answer, Some(Message::Reconcile(Part::Answer(_)))),
            gives_way,
            "{mine} and {yours}"
        );
    }
}

#[test]
fn an_unexpected_answer_is_refused_and_an_unexpected_solution_puts_the_sides_at_odds() {
    let [mut asker, mut server] = asked(3);
    let Some(Message::Reconcile(answer)) = server.next() else { panic!("an answer") };
    asker.exchange = Exchange::default();
    assert!(asker.handle(answer).is_err() && !asker.exchange.is_at_odds());
    let [mut asker, mut server] = asked(3);
    let Some(Message::Reconcile(answer)) = server.next() else { panic!("an answer") };
    assert!(asker.handle(answer).unwrap());
    let Some(Message::Reconcile(solved)) = asker.next() else { panic!("the solution") };
    server.exchange = Exchange::default();
    assert!(!server.handle(solved).unwrap() && server.exchange.is_at_odds());
    // The same while the server asks for something itself.
    let [mut asker, mut server] = asked(3);
    let Some(Message::Reconcile(answer)) = server.next() else { panic!("an answer") };
    assert!(asker.handle(answer).unwrap());
    let Some(Message::Reconcile(solved)) = asker.next() else { panic!("the solution") };
    (server.exchange, server.link_state) =
        (Exchange::default(), Link::<Set>::new(1, Config::default()).state);
    server.exchange.wish();
    assert!(matches!(server.next(), Some(Message::Reconcile(Part::Ask(_)))));
    assert!(!server.handle(solved).unwrap() && server.exchange.is_at_odds());
}

/// The asker assumes that the facts of its solution have arrived, and would continue with later
/// events. An ignored answer has no such effect.
#[test]
fn a_solution_that_is_ignored_puts_the_sides_at_odds() {
    let [mut asker, mut server] = asked(3);
    let Some(Message::Reconcile(answer)) = server.next() else { panic!("an answer") };
    let mut other = asked(3);
    other[0].exchange.ignore(&answer);
    assert!(other[0].exchange.is_idle() && !other[0].exchange.is_at_odds());
    assert!(asker.handle(answer).unwrap());
    let Some(Message::Reconcile(solved)) = asker.next() else { panic!("the solution") };
    server.exchange.ignore(&solved);
    assert!(server.exchange.is_at_odds());
}

/// A visit of the log costs one unit for each interval of the version and one for eight entries,
/// less 64. If the peer reports that it lacks sent events, it costs another eight for each entry.
#[test]
fn visits_of_the_log_are_charged() {
    let mut link_state = Link::<Set>::new(1, Config { max_work_rate: 1_000, ..Config::default() }).state;
    let mut replica = replica::<Set>(1);
    (0..900).for_each(|n| drop(replica.edit_at(0, |set| set.insert(n)).delta));
    let mut known = Version::new();
    known.insert_run(ReplicaId::from_u128(1), 1, 100);
    replica.forget(&known);
    let (mut push, mut known) = (Push::new(), Known::equal(replica.version(), 2));
    let mut poll = |push: &mut Push, now| {
        let mut out = Vec::new();
        push.poll(&mut replica, &mut known, true, now, (&mut out, &mut Names::default()), &mut link_state);
        assert!(out.is_empty(), "the peer has all");
        link_state.rate_limit.opens_at(1_000)
    };
    assert_eq!(poll(&mut push, 1_000), Some(1_037));
    assert_eq!(poll(&mut push, 1_000), Some(1_037), "nothing is new");
    push.look_again();
    assert_eq!(poll(&mut push, 1_030), Some(1_037));
    assert!(push.must_look_again(), "it waits until it is paid for");
    assert_eq!(poll(&mut push, 2_000), Some(2_000 + 8 * 800 + 37));
    assert!(!push.must_look_again());
    push.look_back();
    assert_eq!(poll(&mut push, 2_000), Some(2_000 + 8 * 800 + 37 + 37));
}

#[test]
fn a_message_of_events_ends_with_the_delta_that_fills_a_frame() {
    let mut replica = replica::<Set>(1);
    (0..10).for_each(|n| drop(replica.edit_at(0, |set| set.insert(n)).delta));
    let mut deltas = |max_frame| {
        let mut link_state = Link::<Set>::new(1, Config { max_frame, ..Config::default() }).state;
        let mut out = Vec::new();
        Push::new().poll(
            &mut replica,
            &mut Known::nothing(2),
            true,
            0,
            (&mut out, &mut Names::default()),
            &mut link_state,
        );
        assert_eq!(link_state.stats.deltas, link_state.stats.events);
        (link_state.stats.deltas, out.len())
    };
    let (first, len) = deltas(1);
    assert_eq!(first, 1);
    assert_eq!([deltas(len).0, deltas(len + 1).0, deltas(10_000).0], [1, 2, 10]);
}

#[test]
fn a_link_that_pauses_sends_nothing_until_the_pause_is_over() {
    let (mut link, mut replica) = (Link::<Set>::new(1, Config::default()), replica(1));
    (0..2).for_each(|_| link.fail(10_000));
    assert_eq!(link.poll_timeout(), Some(10_400));
    assert!(link.poll_frame(&mut replica, 10_399).is_none());
    assert!(link.poll_frame(&mut replica, 10_400).is_some());
    let stats = link.stats();
    assert_eq!((stats.frames, stats.bytes), (1, 27));
}

/// The state includes writes that the server has made since it was asked.
#[test]
fn a_state_in_place_of_an_answer_is_that_of_the_moment_when_it_is_sent() {
    let [mut asker, mut server] = asked(990);
    assert!(server.next().is_none());
    server.replica.edit_at(0, |set| set.insert(6_000));
    assert!(server.state().is_some());
    asker.exchange.handle_state(server.replica.state()).unwrap();
    let Some(Message::Reconcile(solved)) = asker.next() else { panic!("it reports the removed facts") };
    let outcome = server.outcome(solved).unwrap().expect("the result");
    assert_eq!(outcome.mine(), server.replica.version());
}

#[test]
fn a_peer_that_keeps_settling_is_asked_for_its_state() {
    let [mut asker, mut server] = asked(3);
    for last in 1..=4 {
        let mut horizon = Version::new();
        horizon.insert_run(asker.replica.id(), 1, last);
        assert!(server.replica.settle(&horizon));
        let Some(Message::Reconcile(again @ Part::Again(_))) = server.next() else { panic!("a horizon") };
        assert!(!asker.handle(again).unwrap());
        for side in [&mut asker, &mut server] {
            side.link_state.rate_limit = RateLimit::default();
        }
        match asker.next() {
            Some(Message::Reconcile(question)) if last < 4 => assert!(!server.handle(question).unwrap()),
            message => assert!(last == 4 && matches!(message, Some(Message::Whole))),
        }
    }
}

/// A settled deletion has left no trace.
#[test]
fn a_side_that_has_settled_events_that_the_peer_lacks_sends_its_state() {
    let [_, mut server] = asked(3);
    let version = server.replica.version().clone();
    assert!(server.replica.settle(&version));
    assert!(server.next().is_none());
    assert!(server.state().is_some());
}

/// Nothing but a whole state is taken from a stranger. If another link is sending it, it takes no
/// more memory.
#[test]
fn a_stranger_that_asks_for_a_reconciliation_gets_the_state() {
    for has_room in [true, false] {
        let [_, mut server] = asked(3);
        server.is_stranger = true;
        let state = server.replica.state_message();
        let _held = (!has_room).then(|| fill(&mut server.replica, &mut server.link_state));
        assert!(server.next().is_none());
        assert!(server.state().is_some_and(|sent| alloc::sync::Arc::ptr_eq(&sent, &state)));
    }
}

/// Uses up the memory for long messages, as long as the result is held.
fn fill(replica: &mut Replica<Set>, link_state: &mut LinkState) -> alloc::sync::Arc<Vec<u8>> {
    link_state.config.max_buffered = 0;
    let all = alloc::vec![0; 4 * replica.state_message().len()];
    let held = replica.shared.cache.hold(all, 1_000, &link_state.config);
    assert!(link_state.finds_room(replica, 1_000), "one more in each turn");
    assert_eq!(link_state.waits_for_room, None);
    held
}

#[test]
fn a_state_waits_for_room_unless_another_link_sends_it() {
    let mut link_state = Link::<Set>::new(1, Config::default()).state;
    let mut replica = replica::<Set>(1);
    replica.edit_at(0, |set| set.extend(0..100));
    let _held = fill(&mut replica, &mut link_state);
    link_state.reported.report(&replica, 1);
    let (mut exchange, mut other) = (Exchange::default(), Exchange::default());
    exchange.ask_whole();
    assert!(exchange.next_state(&mut replica, 1_000, &mut link_state).is_none() && !exchange.is_idle());
    assert_eq!(link_state.waits_for_room, Some(1_000));
    let state = replica.state_message();
    let sent = exchange.next_state(&mut replica, 1_000, &mut link_state);
    assert!(sent.is_some_and(|sent| alloc::sync::Arc::ptr_eq(&sent, &state)) && exchange.is_idle());
    drop(state);
    // It is not sent twice, and that needs no room.
    link_state.rate_limit = RateLimit::default();
    exchange.ask_whole();
    assert!(exchange.next_state(&mut replica, 1_000, &mut link_state).is_none() && exchange.is_idle());
    other.ask_whole();
    assert!(other.next_state(&mut replica, 1_000, &mut link_state).is_none() && !other.is_idle());
}

/// The peer has reconciled facts, or got the state, and may have caught up with the log.
#[test]
fn a_peer_beyond_the_log_is_looked_at_anew_after_an_exchange() {
    let mut replica = replica::<Set>(1);
    replica.keep_log(NO_LOG);
    replica.edit_at(0, |set| set.insert(1));
    let mut link_state = Link::<Set>::new(1, Config::default()).state;
    let (mut push, mut known) = (Push::new(), Known::nothing(2));
    push.poll(&mut replica, &mut known, true, 0, (&mut Vec::new(), &mut Names::default()), &mut link_state);
    assert!(push.is_beyond() && !push.is_streaming(&replica));
    push.forget_beyond();
    assert!(!push.is_beyond());
}
