//! False claims to run newer or older code.

use super::*;

fn has_notified(victim: &mut Victim<Set>) -> bool {
    victim.received().iter().any(|message| matches!(message, Message::Outdated))
}

fn delta(n: u128) -> crate::Delta<Set> {
    Replica::<Set>::with_id(id(n)).edit_at(0, |set| set.insert(100)).delta
}

/// The peer only withholds its own events.
#[test]
fn a_peer_that_claims_to_be_newer_gains_nothing() {
    let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
    victim.forger.say_newer();
    victim.exchange();
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    let error = victim.link.outdated().expect("it says so").clone();
    assert!(error.is_newer());

    // The conversation starts anew once, and not again.
    victim.forger.say_have(&events(9, 1..=1));
    victim.exchange();
    assert!(has_notified(&mut victim));
    let sessions = victim.link.sessions();
    victim.begin_counting();
    for _ in 0..100 {
        victim.forger.say_newer();
        victim.forger.say(&Message::Events(delta(9)));
        victim.forger.say(&Message::Beyond);
        victim.exchange();
    }
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
    assert_eq!((victim.link.sessions(), victim.link.outdated()), (sessions, Some(&error)));
    assert!(victim.bytes_out < 2 * victim.bytes_in && !has_notified(&mut victim), "{}", victim.bytes_out);
    assert!(!victim.replica.contains(&100));

    // All other links continue, in both directions.
    let mut other = set(2, 20..30);
    talk([&mut victim.replica, &mut other], victim.now);
    assert_eq!(victim.replica.state(), other.state());
}

#[test]
fn after_an_hour_a_link_tries_again_to_accept_events() {
    let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
    victim.forger.say_newer();
    victim.exchange();
    for (after, accepts) in [(3_590_000, false), (20_000, true)] {
        victim.now += after;
        victim.wait(1_000);
        victim.forger.say_have(&events(9, 1..=1));
        victim.forger.say(&Message::Events(delta(9)));
        victim.exchange();
        assert_eq!((victim.link.outdated().is_none(), victim.replica.contains(&100)), (accepts, accepts));
    }
    assert!(victim.refused.is_empty(), "{:?}", victim.refused);
}

/// The peer receives only reports, and may still send events.
#[test]
fn a_peer_that_claims_to_be_outdated_gains_nothing() {
    let mut victim = Victim::new(set(1, 0..10), &events(9, 1..=1), &Config::default());
    victim.received();
    victim.forger.say(&Message::Outdated);
    victim.exchange();
    victim.begin_counting();
    for n in 0..100 {
        victim.replica.edit_at(0, |set| set.insert(n));
        victim.exchange();
    }
    assert_eq!(victim.bytes_out, 0);
    victim.wait(21_000);
    assert!(victim.link.is_idle(&victim.replica), "{:?}", victim.link);
    assert!(victim.received().iter().all(|message| matches!(message, Message::Have(_))));
    victim.forger.say(&Message::Events(delta(9)));
    victim.exchange();
    assert!(victim.replica.contains(&100) && victim.refused.is_empty());
}
