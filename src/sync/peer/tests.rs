use super::*;
use crate::Delta;
use crate::sync::group::membership::tests::{Team, events, founder, id, team};

const FRIEND: PeerName = PeerName::from_u128(7);

fn name(n: u128, founder: u128) -> Name {
    Name { id: id(n), founder: (founder > 0).then(|| id(founder)), successor: None }
}

/// A peer that has given a name.
fn peer(n: u128, founder: u128) -> Peer {
    let mut peer = Peer::new(Some(FRIEND));
    peer.named(name(n, founder));
    peer
}

/// An event of the founder 1, as a delta.
fn delta() -> Delta<crate::sync::Group<crate::Counter>> {
    founder(1).since(&Version::new()).unwrap()
}

#[test]
fn an_introduction_is_sent_once_and_again_when_it_changes() {
    let mut replica = founder(1);
    let mut peer = Peer::new(None);
    assert_eq!(peer.must_name(&replica), Some(name(1, 1)));
    assert_eq!(peer.must_name(&replica), None);
    // A peer has reported writes of this replica that it does not know, so it asks for another id.
    crate::sync::trust(&mut replica, &events([(1, 9)]));
    let successor = replica.successor();
    assert!(successor.is_some());
    assert_eq!(peer.must_name(&replica), Some(Name { successor, ..name(1, 1) }));
    assert_eq!(peer.must_name(&replica), None);
}

/// The next id was admitted at once, so the name never had it as a successor.
#[test]
fn a_replica_that_has_changed_its_id_introduces_itself_again() {
    let mut replica = founder(1);
    let mut peer = Peer::new(None);
    assert_eq!(peer.must_name(&replica), Some(name(1, 1)));
    crate::sync::trust(&mut replica, &events([(1, 9)]));
    let successor = replica.successor().expect("another id");
    replica.admit(successor).unwrap();
    replica.keep_membership();
    assert_eq!((replica.id(), replica.successor()), (successor, None));
    assert_eq!(peer.must_name(&replica).map(|name| name.id), Some(successor));
}

#[test]
fn a_newcomer_introduces_itself_again_when_it_has_a_group() {
    let mut replica = Team::with_id(id(2)).enter_group();
    let mut peer = Peer::new(None);
    assert_eq!(peer.must_name(&replica), Some(name(2, 0)));
    assert_eq!(peer.must_name(&replica), None);
    replica.try_join(alloc::borrow::Cow::Borrowed(team().state())).unwrap();
    assert_eq!(peer.must_name(&replica), Some(name(2, 1)));
    assert_eq!(peer.must_name(&replica), None);
}

#[test]
fn a_peer_that_has_left_is_informed_once_under_each_id() {
    let mut team = team();
    let mut peer = peer(2, 1);
    let seen = events([(1, 2)]);
    assert_eq!(peer.must_reject(&team, &seen), None);
    team.retire(id(2)).unwrap();
    let left = Some(Outside { has_left: true });
    assert_eq!(peer.must_reject(&team, &seen), left);
    assert_eq!(peer.must_reject(&team, &seen), None);
    peer.named(name(2, 1));
    assert_eq!(peer.must_reject(&team, &seen), None, "it has the same name");
    peer.named(name(3, 1));
    peer.named(name(2, 1));
    assert_eq!(peer.must_reject(&team, &seen), left);
}

#[test]
fn a_stranger_is_informed_after_a_refusal() {
    let team = team();
    let mut peer = peer(6, 5);
    let (seen, delta) = (events([(5, 1)]), delta());
    assert_eq!(peer.must_reject(&team, &seen), None);
    let refused = peer.may_bring(&team, &seen, &Content::Events(&delta));
    assert_eq!(refused, Err(LinkError::Stranger(id(6))));
    // A refusal ends the conversation. The notice follows in the next one, after the peer's report.
    let mut peer = Peer { name: peer.name, ..peer.anew() };
    assert_eq!(peer.must_reject(&team, &Version::new()), None);
    assert_eq!(peer.must_reject(&team, &seen), Some(Outside { has_left: false }));
    assert_eq!(peer.must_reject(&team, &seen), None);
}

#[test]
fn a_member_that_relays_events_of_strangers_stays_a_member() {
    let team = team();
    let mut peer = peer(2, 1);
    let delta = founder(5).since(&Version::new()).unwrap();
    let refused = peer.may_bring(&team, &events([(1, 2)]), &Content::Events(&delta));
    assert_eq!(refused, Err(LinkError::Stranger(id(5))));
    assert!(!peer.was_refused);
}

#[test]
fn a_member_is_not_a_stranger_once_it_has_seen_its_admission() {
    let mut team = team();
    let is_stranger = |team: &Team, n: u128, seen: Version| peer(n, 1).is_stranger(team, &seen);
    assert!(!is_stranger(&team, 2, events([(1, 2)])));
    assert!(is_stranger(&team, 2, events([(1, 1)])) && is_stranger(&team, 3, events([(1, 2)])));
    team.retire(id(2)).unwrap();
    assert!(!is_stranger(&team, 2, events([(1, 2)])), "it has left, which is another answer");
}

#[test]
fn facts_are_taken_from_members_only() {
    let mut team = team();
    let seen = events([(1, 2)]);
    let content = |team: &Team, n: u128| peer(n, 1).may_bring(team, &seen, &Content::Facts);
    assert_eq!(content(&team, 2), Ok(Verdict::Yes));
    assert_eq!(content(&team, 3), Ok(Verdict::Ignore), "it is sent the whole state instead");
    team.retire(id(2)).unwrap();
    assert_eq!(content(&team, 2), Err(LinkError::HasLeft(id(2))));
}

#[test]
fn a_newcomer_takes_a_state_in_which_it_is_a_member() {
    let team = team();
    let newcomer = |n: u128| Team::with_id(id(n)).enter_group();
    let state = Content::State(team.state(), team.version());
    assert_eq!(peer(1, 1).may_bring(&newcomer(2), team.version(), &state), Ok(Verdict::Yes));
    assert_eq!(peer(1, 1).may_bring(&newcomer(3), team.version(), &state), Err(LinkError::Outside));
}

/// A newcomer has nothing, and had nothing at the handshake.
#[test]
fn newcomers_are_admitted_if_they_are_authenticated() {
    let admit_newcomer = |is_new: bool, successor: Option<u128>, peer_version: &Version| {
        let mut team = team();
        let mut peer = peer(6, 0);
        peer.handle_handshake(is_new);
        peer.named(Name { successor: successor.map(id), ..name(6, 0) });
        peer.admit_newcomer(&mut team, peer_version, 0);
        [6, 8].map(|n| team.membership(id(n)) == Membership::Member)
    };
    assert_eq!(admit_newcomer(true, None, &Version::new()), [true, false]);
    assert_eq!(admit_newcomer(false, None, &Version::new()), [false, false]);
    assert_eq!(admit_newcomer(true, None, &events([(5, 1)])), [false, false]);
    assert_eq!(
        admit_newcomer(true, Some(8), &Version::new()),
        [false, false],
        "only a member has a successor"
    );
}

#[test]
fn a_new_conversation_does_not_cause_another_settling_at_once() {
    let mut replica = founder(1);
    let (horizon, seen) = (events([(1, 1)]), events([(1, 1)]));
    let mut peer = peer(1, 1);
    peer.settled(horizon.clone());
    peer.note(&mut replica, &seen, 5_000).unwrap();
    assert_eq!(replica.horizon(), &horizon);
    replica.edit_at(0, |shared| shared.data.add(1));
    let mut peer = Peer { name: peer.name, ..peer.anew() };
    let (horizon, seen) = (events([(1, 2)]), events([(1, 2)]));
    peer.settled(horizon.clone());
    assert_eq!(peer.intervals(), 1);
    peer.note(&mut replica, &seen, 5_999).unwrap();
    assert_ne!(replica.horizon(), &horizon);
    peer.note(&mut replica, &seen, 6_000).unwrap();
    assert_eq!((replica.horizon(), peer.intervals()), (&horizon, 0));
}

#[test]
fn the_intervals_that_a_peer_holds_are_counted() {
    let mut replica = founder(1);
    let mut peer = peer(1, 1);
    peer.settled(events([(1, 1), (2, 1)]));
    assert_eq!(peer.intervals(), 2);
    // This replica lacks some of the events that the peer had seen, so the settling waits.
    peer.note(&mut replica, &events([(1, 1), (2, 1), (3, 1)]), 0).unwrap();
    assert_eq!(peer.intervals(), 5);
}
