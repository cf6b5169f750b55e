//! Links that accept only some writers, or none, on each of the three paths of events.

use rejoin::replica::LogBounds;
use rejoin::sync::{Config, Link, LinkError};
use rejoin::{OrSet, Replica, ReplicaId};

use super::net::Pair;

type Set = OrSet<u64>;

const CLIENT: ReplicaId = ReplicaId::from_u128(2);
const OTHER: ReplicaId = ReplicaId::from_u128(3);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Path {
    Deltas,
    Reconciliation,
    State,
}

const PATHS: [Path; 3] = [Path::Deltas, Path::Reconciliation, Path::State];

/// Returns a server and a client. `writer` has inserted 5,000 at the client.
fn pair(path: Path, writer: ReplicaId, restrict: fn(Link<Set>) -> Link<Set>) -> Pair<Set> {
    let [mut server, mut client, mut other] =
        [ReplicaId::from_u128(1), CLIENT, OTHER].map(Replica::<Set>::with_id);
    if path != Path::State {
        server.edit(|set| set.extend(0..1_000));
        client.join_ref(server.state());
    }
    let entries = if path == Path::Deltas { 100 } else { 0 };
    server.keep_log(LogBounds { entries, bytes: 10_000 });
    client.keep_log(LogBounds { entries, bytes: 10_000 });
    // An empty replica asks for a whole state.
    if path != Path::State {
        server.edit(|set| set.insert(6_000));
    }
    if writer == CLIENT {
        client.edit(|set| set.insert(5_000));
    } else {
        client.apply(other.edit(|set| set.insert(5_000)).delta);
    }
    let mut pair = Pair::new(server, client, 1);
    pair.links[0] = restrict(Link::new(7, Config::default()));
    pair
}

fn only_client(link: Link<Set>) -> Link<Set> {
    link.only_from(|id| id == CLIENT)
}

#[test]
fn a_writer_brings_its_own_events() {
    for path in PATHS {
        let mut pair = pair(path, CLIENT, only_client);
        pair.run();
        assert!(
            pair.replicas[0].contains(&5_000) && pair.replicas[0].state() == pair.replicas[1].state(),
            "{path:?}"
        );
        let states = pair.links[0].stats().states + pair.links[1].stats().states;
        assert_eq!(states > 0, path == Path::State, "{path:?}");
    }
}

#[test]
fn events_of_others_are_refused_until_they_have_arrived_by_another_way() {
    for path in PATHS {
        let mut pair = pair(path, OTHER, only_client);
        assert!(pair.run_until_refused().contains(&LinkError::Forbidden(OTHER)), "{path:?}");
        assert!(!pair.replicas[0].contains(&5_000), "{path:?}");

        let [server, client] = &mut pair.replicas;
        server.join_ref(client.state());
        client.edit(|set| set.insert(7_000));
        pair.now = 100_000;
        pair.run();
        assert!(pair.replicas[0].contains(&7_000), "{path:?}");
    }
}

#[test]
fn a_reader_receives_everything_and_writes_nothing() {
    for path in PATHS {
        let mut pair = pair(path, CLIENT, Link::read_only);
        pair.run();
        pair.replicas[1].edit(|set| set.clear());
        pair.replicas[0].edit(|set| set.insert(8_000));
        pair.run();
        let [server, reader] = &pair.replicas;
        assert!(
            server.contains(&6_000) == (path != Path::State) && server.version().last(CLIENT) == 0,
            "{path:?}"
        );
        assert!(reader.has(server.version()) && reader.contains(&8_000), "{path:?}");
    }
}

#[test]
fn announcements_under_the_ids_of_others_are_dropped() {
    for (id, expected) in [(CLIENT, 1), (OTHER, 0)] {
        let mut pair = Pair::<Set>::new(Replica::with_id(ReplicaId::from_u128(1)), Replica::with_id(id), 1);
        pair.links[0] = only_client(Link::new(7, Config::default())).read_only();
        pair.replicas[1].announce(&7_u32, 0);
        (0..100).for_each(|_| pair.step());
        assert_eq!(pair.replicas[0].present::<u32>(pair.now).count(), expected);
    }
}

#[test]
fn a_writer_cannot_settle_the_state() {
    let mut pair = pair(Path::State, CLIENT, only_client);
    let version = pair.replicas[1].version().clone();
    pair.replicas[1].settle(&version);
    assert!(pair.run_until_refused().iter().any(LinkError::is_fault));
    assert!(pair.replicas[0].state().horizon().is_empty());
}
