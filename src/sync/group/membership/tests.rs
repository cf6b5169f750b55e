use core::cell::Cell;

use super::*;
use crate::sync::Group;
use crate::sync::group::{brought, roster};
use crate::{Counter, Replica};

pub(in crate::sync) type Team = Replica<Group<Counter>>;

pub(in crate::sync) fn id(n: u128) -> ReplicaId {
    ReplicaId::from_u128(n)
}

/// Returns the given number of events for each replica.
pub(in crate::sync) fn events<const N: usize>(of: [(u128, u64); N]) -> Version {
    let mut version = Version::new();
    of.into_iter()
        .filter(|(_, last)| *last > 0)
        .for_each(|(n, last)| assert!(version.insert_run(id(n), 1, last)));
    version
}

/// The founder 1. Its first event founded the group, the second has admitted 2, and the third has
/// united with the group of 9.
pub(in crate::sync) fn team() -> Team {
    let mut team = founder(1);
    team.admit(id(2)).unwrap();
    team.edit_at(0, |shared| shared.united.insert(id(9)));
    team
}

pub(in crate::sync) fn founder(n: u128) -> Team {
    Team::with_id(id(n)).found_group()
}

fn group(team: &Team) -> Members<'_> {
    team.group().unwrap()
}

#[test]
fn acknowledgements_of_a_member_count_once_it_has_seen_its_admission() {
    let mut team = team();
    let counts = |team: &Team, n: u128, seen: Version| group(team).counts(id(n), |dot| seen.contains(dot));
    assert!(counts(&team, 2, events([(1, 2)])) && !counts(&team, 2, events([(1, 1)])));
    assert!(!counts(&team, 3, events([(1, 3)])) && !counts(&team, 9, events([(1, 3)])));
    team.retire(id(2)).unwrap();
    assert!(!counts(&team, 2, events([(1, 4)])));
}

#[test]
fn events_are_taken_from_members_that_have_seen_their_admission() {
    let team = team();
    let mut member = team.fork();
    let founding = member.version().clone();
    member.edit_at(0, |shared| shared.data.add(1));
    let writer = member.id();
    let delta = member.since(&founding).unwrap();
    let check =
        |team: &Team, from: u128, seen: Version| group(team).check_events(id(from), &seen, brought(&delta));
    assert_eq!(
        check(&team, 2, events([(1, 2)])),
        Err(LinkError::Stranger(writer)),
        "nobody has let the writer in"
    );
    let mut team = team;
    team.admit(writer).unwrap();
    assert_eq!(check(&team, 2, events([(1, 2)])), Ok(()));
    assert_eq!(check(&team, 2, events([(1, 1)])), Err(LinkError::Stranger(id(2))));
    assert_eq!(
        check(&team, 9, events([(1, 3)])),
        Err(LinkError::Stranger(id(9))),
        "another founder brings states only"
    );
}

/// One delta has both the admission of the writer and its events.
#[test]
fn events_may_bring_the_admission_of_their_writer() {
    let team = team();
    let mut member = Team::with_ids(team.state().clone(), || id(2)).enter_group();
    let mut newcomer = member.fork();
    member.admit(newcomer.id()).unwrap();
    newcomer.edit_at(0, |shared| shared.data.add(1));
    member.try_apply(newcomer.since(team.version()).unwrap()).unwrap();
    let delta = member.since(team.version()).unwrap();
    assert_eq!(group(&team).check_events(id(2), team.version(), brought(&delta)), Ok(()));
}

#[test]
fn a_state_is_taken_from_members_that_have_reported_or_sent_their_admission() {
    let team = team();
    let state = team.state();
    let check = |peer_version: Version, seen: Version| {
        group(&team).check_state(id(2), &peer_version, roster(state), &seen)
    };
    assert_eq!(check(events([(1, 2)]), events([(1, 1)])), Ok(()));
    assert_eq!(check(events([]), events([(1, 2)])), Ok(()));
    assert_eq!(check(events([(1, 1)]), events([(1, 1)])), Err(LinkError::Stranger(id(2))));
}

/// 9 has a group of its own. Until that has united with this one, it has not waited for this one's
/// members.
#[test]
fn the_state_of_another_group_is_taken_once_it_has_united_with_this_one() {
    let team = team();
    let check = |other: &Team| {
        group(&team).check_state(id(9), other.version(), roster(other.state()), other.version())
    };
    let mut other = founder(9);
    assert_eq!(check(&other), Err(LinkError::Stranger(id(9))));
    other.admit(id(1)).unwrap();
    assert_eq!(
        check(&other),
        Err(LinkError::Stranger(id(9))),
        "to admit a replica is not to unite with its group"
    );
    let mut other = founder(9);
    other.edit_at(0, |shared| shared.united.insert(id(7)));
    assert_eq!(check(&other), Err(LinkError::Stranger(id(9))), "it has united with another one");
    other.edit_at(0, |shared| shared.united.insert(id(1)));
    assert_eq!(check(&other), Ok(()));
}

#[test]
fn a_newcomer_begins_with_a_state_in_which_it_and_the_giver_are_members() {
    let newcomer = |n: u128| Team::with_id(id(n)).enter_group();
    let team = team();
    assert!(group(&newcomer(2)).may_begin_with(roster(team.state()), id(1)));
    assert!(!group(&newcomer(3)).may_begin_with(roster(team.state()), id(1)));
    assert!(!group(&newcomer(2)).may_begin_with(roster(team.state()), id(3)));
    assert!(!group(&founder(2)).may_begin_with(roster(team.state()), id(1)), "it has begun");
}

#[test]
fn a_group_is_apart_if_nothing_of_it_is_known_here_and_it_has_begun() {
    let mut team = team();
    let is_apart = |team: &Team, peer: u128, founder: u128, seen: Version| {
        group(team).is_apart(id(peer), id(founder), &seen)
    };
    assert!(is_apart(&team, 6, 5, events([(5, 1)])));
    assert!(is_apart(&team, 6, 9, events([(9, 1)])), "a union is pending");
    assert!(!is_apart(&team, 2, 5, events([(5, 1)])), "the peer is a member here");
    assert!(!is_apart(&team, 6, 1, events([(5, 1)])), "its founder is this one's");
    assert!(!is_apart(&team, 6, 5, events([(6, 1)])), "it has not seen its founding");
    assert!(!is_apart(&team, 6, 5, events([(1, 1), (5, 1)])), "they have an event in common");
    team.retire(id(9)).unwrap();
    assert!(!is_apart(&team, 6, 9, events([(9, 1)])), "the union was given up");
}

#[test]
fn a_member_is_elsewhere_if_it_has_begun_in_an_unknown_group() {
    let mut team = team();
    let is_elsewhere = |team: &Team, peer: u128, founder: u128, seen: Version| {
        group(team).is_elsewhere(id(peer), id(founder), &seen)
    };
    assert!(is_elsewhere(&team, 2, 5, events([(5, 1)])));
    assert!(!is_elsewhere(&team, 6, 5, events([(5, 1)])), "it is no member here");
    assert!(!is_elsewhere(&team, 2, 1, events([(5, 1)])), "its founder is this one's");
    assert!(!is_elsewhere(&team, 2, 5, events([])), "it has nothing");
    assert!(!is_elsewhere(&team, 2, 5, events([(1, 1), (5, 1)])), "they have an event in common");
    team.retire(id(9)).unwrap();
    assert!(!is_elsewhere(&team, 2, 9, events([(9, 1)])), "the founder is known to have left");
}

/// After a union, the settled facts of the other group travel as a whole.
#[test]
fn a_replica_that_has_not_seen_a_union_needs_a_whole_state() {
    let mut team = team();
    assert!(!group(&team).needs_state(&events([(1, 2)])), "nothing of the other group is here yet");
    team.admit(id(9)).unwrap();
    assert!(group(&team).needs_state(&events([(1, 2)])) && !group(&team).needs_state(&events([(1, 3)])));
}

/// Each replica is admitted by all before it, so the number of paths is exponential. No admission
/// is known.
#[test]
fn each_admission_is_looked_at_once() {
    let looked_at = |n: u128| {
        let (replicas, looks) = (Cell::new(0_u128), Cell::new(0_u128));
        let admissions = |id: ReplicaId| -> Vec<Admission> {
            replicas.set(replicas.get() + 1);
            let by = |earlier| Dot::new(ReplicaId::from_u128(earlier), 1).unwrap();
            (0..id.as_u128()).map(|earlier| Admission { by: by(earlier), is_union: false }).collect()
        };
        let counts = |_: &Admission| {
            looks.set(looks.get() + 1);
            true
        };
        assert!(!leads_back(ReplicaId::from_u128(n), admissions, counts, |_| false, |_| false));
        (replicas.get(), looks.get())
    };
    assert_eq!(looked_at(40), (41, 40 * 41 / 2));
    assert_eq!(looked_at(160), (161, 160 * 161 / 2));
}

#[test]
fn a_chain_does_not_lead_through_a_replica_that_has_left() {
    // 3 <- 2 <- 1, and 1 is known.
    let by = |id: ReplicaId| Dot::new(ReplicaId::from_u128(id.as_u128() - 1), 1).unwrap();
    let admissions = |id| Vec::from([Admission { by: by(id), is_union: false }]);
    let leads = |left: u128| {
        let is_known = |admission: &Admission| admission.by.replica().as_u128() == 0;
        leads_back(ReplicaId::from_u128(3), admissions, |_| true, is_known, |id| id.as_u128() == left)
    };
    assert!(leads(9) && !leads(2) && !leads(1));
    assert!(leads(0), "the admission of the first is known, whoever has left");
}
