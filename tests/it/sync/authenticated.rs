//! A claim about a replica's own identity is accepted only from authenticated peers.

use rejoin::sync::{Config, Link, PeerName};
use rejoin::{OrSet, Replica, ReplicaId, Version};

use super::forger::{Forger, have};
use super::groups::{Meeting, Team, World, sell, sold, writer};

/// Returns a version with writes that the replica has never made.
fn claim(id: ReplicaId, writes: u64) -> Version {
    (1..=writes).map(|counter| rejoin::Dot::new(id, counter).unwrap()).collect()
}

/// The message has 103 bytes, and names a write that a member has never made.
#[test]
fn an_unauthenticated_claim_does_not_evict_a_member() {
    let mut world = World::new(1);
    let founder = world.begin(true);
    let member = world.fork(founder);
    let (id, replica) = (world.id(member), &mut world.replicas[member]);
    let mut link = Link::new(1, Config::default());
    let mut stranger = Forger::meet(&mut link, replica);
    for writes in 10..60 {
        drop(stranger.say(&mut link, replica, &have(&claim(id, writes))));
    }
    assert_eq!(rejoin::sync::claimed(replica), Some(59), "the application can ask for the claim");
    assert!(replica.is_member());
    sell(replica, 5);
    assert_eq!((replica.id(), replica.renewed()), (id, None));
    assert!(world.meet(member, founder, Meeting::PLAIN).is_empty());
    assert_eq!(sold(&world.replicas[founder]), 5);
}

#[test]
fn an_unauthenticated_claim_costs_no_id_outside_groups() {
    let mut replica = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(1));
    replica.edit_at(0, |set| set.insert(1));
    let mut link = Link::new(1, Config::default());
    let mut stranger = Forger::meet(&mut link, &mut replica);
    let (id, lie) = (replica.id(), claim(replica.id(), 9));
    drop(stranger.say(&mut link, &mut replica, &have(&lie)));
    replica.edit_at(0, |set| set.insert(2));
    assert_eq!(replica.id(), id);
    assert_eq!(replica.version().interval_count(), 1);

    // The application has asked a trusted peer.
    assert_eq!(rejoin::sync::claimed(&replica), Some(9));
    rejoin::sync::trust(&mut replica, &lie);
    assert_ne!(replica.id(), id);
    assert_eq!(rejoin::sync::claimed(&replica), None);
}

/// An authenticated peer sends as many false claims as it can, over new connections.
#[test]
fn false_claims_of_an_authenticated_peer_cost_a_few_ids_an_hour() {
    let mut replica = Replica::<OrSet<u64>>::with_id(ReplicaId::from_u128(1));
    let lie = |replica: &mut Replica<OrSet<u64>>, now: u64| {
        let mut link = Link::new(1, Config::default()).authenticated_as(PeerName::from_u128(7));
        let mut liar = Forger::meet(&mut link, replica);
        liar.now = now;
        drop(liar.say(&mut link, replica, &have(&claim(replica.id(), 1_000))));
    };
    let mut ids = std::collections::BTreeSet::from([replica.id()]);
    for n in 0..50 {
        lie(&mut replica, n);
        replica.edit_at(0, |set| set.insert(n));
        ids.insert(replica.id());
    }
    assert_eq!(ids.len(), 1 + 4);
    for hour in 1..100 {
        for n in 0..6 {
            lie(&mut replica, hour * 3_600_000 + n);
            replica.edit_at(0, |set| set.insert(n));
            ids.insert(replica.id());
        }
    }
    assert_eq!(ids.len(), 1 + 64);
}

/// An authenticated peer makes a false claim about the writes of a member. The member continues under
/// another id, which another member admits.
#[test]
fn a_renewed_member_keeps_its_standing_and_its_memory() {
    let mut world = World::new(2);
    let founder = world.begin(true);
    let (member, liar) = (world.fork(founder), world.fork(founder));
    for other in [member, liar] {
        world.meet(founder, other, Meeting::PLAIN);
    }
    world.sell(member, 5); // and nobody has heard of it
    let old = world.id(member);
    let replica = &mut world.replicas[member];
    rejoin::sync::trust(replica, &claim(old, 1_000));
    assert!(replica.is_member() && replica.id() == old, "it is still the same member");
    // Its writes in the meantime are sent later.
    world.sell(member, 7);
    let new = world.id(member);
    assert_ne!(new, old);
    assert!(world.replicas[member].is_member());

    // A member that does not authenticate it receives nothing yet, and refuses nothing.
    assert!(world.meet(member, founder, Meeting::PLAIN).is_empty());
    assert_eq!(sold(&world.replicas[founder]), 0);
    for _ in 0..2 {
        assert!(world.meet(member, founder, Meeting::AUTHENTICATED).is_empty());
    }
    assert_eq!(sold(&world.replicas[founder]), 12);
    let standings = [old, new].map(|id| world.replicas[founder].membership(id));
    assert_eq!(standings, [rejoin::sync::Membership::Left, rejoin::sync::Membership::Member]);

    // No member waits for the old id.
    for _ in 0..3 {
        for (a, b) in [(founder, member), (founder, liar), (member, liar)] {
            assert!(world.meet(a, b, Meeting::PLAIN).is_empty());
        }
        for at in [founder, member, liar] {
            world.settle(at);
        }
    }
    assert!(world.replicas[member].horizon().covers(&claim(old, 1)));
    world.check().unwrap();
    for at in [founder, liar] {
        assert_eq!(world.replicas[at].state(), world.replicas[member].state());
    }
}

/// A member restarts from an old copy of its identity and state. Another member, which is
/// authenticated, has its later writes.
#[cfg(feature = "serde")]
#[test]
fn a_member_learns_of_its_forgotten_writes_before_it_writes() {
    let mut world = World::new(3);
    let founder = world.begin(true);
    let member = world.fork(founder);
    world.sell(member, 1);
    let (identity, state) = (world.replicas[member].identity(), world.replicas[member].state());
    let disk = (serde_json::to_string(identity).unwrap(), state.clone());
    world.sell(member, 10);
    assert!(world.meet(founder, member, Meeting::PLAIN).is_empty());
    let identity = serde_json::from_str(&disk.0).unwrap();
    let next = std::sync::atomic::AtomicU32::new(0xF00D);
    let ids = move || ReplicaId::from_u128(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed).into());
    let restored = Team::resume_with_ids(identity, disk.1, ids).enter_group();
    let old = restored.id();
    let restored = world.restore(restored);
    for _ in 0..2 {
        assert!(world.meet(founder, restored, Meeting::AUTHENTICATED).is_empty());
    }
    assert_ne!(world.id(restored), old);
    world.sell(restored, 100);
    assert!(world.meet(founder, restored, Meeting::PLAIN).is_empty());
    assert_eq!(sold(&world.replicas[founder]), 111);
    assert_eq!(world.replicas[founder].state(), world.replicas[restored].state());
}

#[test]
fn an_authenticated_newcomer_is_admitted() {
    let mut world = World::new(4);
    let founder = world.begin(true);
    world.sell(founder, 5);
    world.settle(founder);
    let newcomer = world.begin(false);
    world.meet(founder, newcomer, Meeting { authenticated: [false, true], ..Meeting::PLAIN });
    assert!(world.replicas[newcomer].version().is_empty(), "the founder does not authenticate it");
    for _ in 0..2 {
        assert!(world.meet(founder, newcomer, Meeting::AUTHENTICATED).is_empty());
    }
    assert!(world.replicas[newcomer].is_member());
    world.sell(newcomer, 1);
    assert!(world.meet(founder, newcomer, Meeting::PLAIN).is_empty());
    assert_eq!([founder, newcomer].map(|at| sold(&world.replicas[at])), [6, 6]);
}

/// An authenticated peer brings an endless number of newcomers.
#[test]
fn newcomers_on_one_name_have_an_allowance() {
    let mut founder = writer(1).found_group();
    for n in 0..20 {
        let mut newcomer = writer(2 + 1_000 * (n + 1)).enter_group();
        super::groups::meet(
            [&mut founder, &mut newcomer],
            [1, 2],
            Meeting::AUTHENTICATED,
            n as u64,
            |_, _| {},
        );
    }
    assert_eq!(founder.admitted.len(), 1 + 4);
}

/// An authenticated peer takes the name of a member, and claims that this member has started
/// elsewhere.
#[test]
fn a_peer_cannot_retire_a_member_by_using_its_name() {
    let mut world = World::new(6);
    let founder = world.begin(true);
    let member = world.begin(false);
    for _ in 0..2 {
        world.meet(founder, member, Meeting::AUTHENTICATED);
    }
    assert!(world.replicas[member].is_member());
    let mut liar = Team::with_id(world.id(member)).found_group();
    sell(&mut liar, 5);
    super::groups::meet(
        [&mut world.replicas[founder], &mut liar],
        [0, 9],
        Meeting::AUTHENTICATED,
        3,
        |_, _| {},
    );
    assert_eq!(world.replicas[founder].members().count(), 2);
    world.sell(member, 1);
    assert!(world.meet(founder, member, Meeting::PLAIN).is_empty());
    assert_eq!(sold(&world.replicas[founder]), 1);
}

/// A newcomer connects with two groups, and both admit it. It starts in one, and the other must not
/// wait for it.
#[test]
fn a_newcomer_that_has_started_elsewhere_is_not_waited_for() {
    // The first meeting ends after the newcomer was admitted, and before it knows.
    let cut_short = |rounds| {
        let mut world = World::new(7);
        let [a, b, newcomer] = [true, true, false].map(|founds| world.begin(founds));
        world.meet(a, newcomer, Meeting { rounds, ..Meeting::AUTHENTICATED });
        let is_admitted = world.replicas[a].members().count() == 2;
        (is_admitted && world.replicas[newcomer].version().is_empty()).then_some((world, [a, b, newcomer]))
    };
    let (mut world, [a, b, newcomer]) = (0..10).find_map(cut_short).expect("there is such a moment");
    for _ in 0..2 {
        world.meet(b, newcomer, Meeting::AUTHENTICATED);
    }
    for _ in 0..4 {
        for (x, y) in [(a, newcomer), (b, newcomer), (a, b)] {
            world.meet(x, y, Meeting::AUTHENTICATED);
        }
        for at in [a, b, newcomer] {
            world.settle(at);
        }
    }
    world.check().unwrap();
    assert_eq!(world.replicas[a].members().count(), 3, "they are one group");
    assert_eq!(world.replicas[a].state(), world.replicas[newcomer].state());
}

/// Invented groups count against the allowance of the peer that names them.
#[test]
fn invented_groups_have_an_allowance() {
    let mut founder = writer(1).found_group();
    for n in 0..20 {
        founder.settle_stable();
        let mut foreign = writer(2 + 1_000 * (n + 1)).found_group();
        super::groups::meet(
            [&mut founder, &mut foreign],
            [1, 2],
            Meeting { rounds: 4, ..Meeting::AUTHENTICATED },
            n as u64,
            |_, _| {},
        );
        let made_up: Vec<_> = founder.united.iter().copied().collect();
        for other in made_up {
            let _ = founder.retire(other);
        }
    }
    assert_eq!(founder.united.len(), 4);
}
