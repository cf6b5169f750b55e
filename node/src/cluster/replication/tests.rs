//! Nodes without sockets and clocks: each iteration is a tick, and passes the frames on by hand.

use tokio::sync::oneshot;

use super::*;
use crate::cluster::breaker::State;
use crate::cluster::membership::MemberState;
use crate::cluster::quorum::{Asker, Consistency, Outcome, Wanted};
use crate::db::Node;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{NEVER, StringValue};
use crate::keyspace::sharding::Sharding;
use crate::server::event_loop::TICK;
use crate::storage::identity::Identity;

struct Side {
    db: Db,
    links: Links,
}

/// One end of a connection: its number, and the frames that it has sent.
type End = (u64, mpsc::Receiver<Vec<u8>>);

impl Side {
    fn new(name: &str, peers: &[&str]) -> Self {
        let peers = peers.iter().map(ToString::to_string).collect();
        let mut node = Node { name: name.into(), identity: Identity::new(name), peers, ..Node::default() };
        node.identity.copy_writers = None;
        let mut db = Db::new(Keyspace::new(Sharding::default()), node);
        db.read_list();
        db.register();
        Side { db, links: Links::new(name.into()) }
    }

    fn connect(&mut self, other: &Side) -> End {
        let (frames, sent) = mpsc::channel(MAX_FRAMES);
        let (id, name) = (other.db.id(), other.db.node.name.clone());
        let connection = Connection { id, terms: Default::default(), name, is_incoming: true, frames };
        (self.links.connect(connection, &mut self.db).unwrap().unwrap(), sent)
    }

    fn turn(&mut self) {
        self.db.run_rounds();
        self.links.pass(TICK, &mut self.db);
        self.db.finish_catching_up();
        self.db.quorum_waits.review(|_, _| true);
        self.db.end_quorum_waits();
        self.links.answer(&self.db);
        self.links.send(&mut self.db);
    }

    /// Asks without a timeout.
    fn ask(&mut self, wanted: Wanted) -> oneshot::Receiver<Outcome> {
        let (answer, outcome) = oneshot::channel();
        self.db.ask([(0, Version::new())].into(), wanted, u64::MAX, Asker::Task(answer));
        outcome
    }
}

const QUORUM: Wanted = Wanted::Level(Consistency::Quorum);

/// Connects two nodes.
fn ends(sides: &mut [Side; 2]) -> [End; 2] {
    let [a, b] = sides;
    [a.connect(b), b.connect(a)]
}

fn exchange(sides: &mut [Side; 2], ends: &mut [End; 2]) {
    for from in (0..2).cycle().take(100) {
        sides[from].turn();
        while let Ok(frame) = ends[from].1.try_recv() {
            let Side { db, links } = &mut sides[1 - from];
            links.handle(ends[1 - from].0, &frame, db);
        }
    }
}

fn pair() -> ([Side; 2], [End; 2]) {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &[])];
    let mut ends = ends(&mut sides);
    exchange(&mut sides, &mut ends);
    (sides, ends)
}

#[test]
fn a_quorum_waits_for_a_peer_that_hangs_only_until_its_breaker_opens() {
    let (mut sides, mut ends) = pair();
    let a = &mut sides[0];
    // `WAIT` ignores the breaker.
    let (mut with, mut without) = (a.ask(QUORUM), a.ask(Wanted::Nodes(1)));
    (0..10).for_each(|_| a.turn());
    assert!(with.try_recv().is_err());
    (0..60).for_each(|_| a.turn());
    assert_eq!(a.db.breaker("b"), State::Open);
    assert!(!with.try_recv().unwrap().is_enough);
    assert!(without.try_recv().is_err());

    exchange(&mut sides, &mut ends);
    assert_eq!(sides[0].db.breaker("b"), State::Closed);
    assert!(without.try_recv().unwrap().is_enough);
}

#[test]
fn a_peer_that_asks_and_does_not_read_takes_bounded_memory() {
    let ([mut a, _], ends) = pair();
    for _ in 0..30 {
        let _waiting: Vec<_> = (0..500).map(|_| a.ask(Wanted::Nodes(1))).collect();
        for number in 0..500 {
            let question = Question { number, shard: 0, version: Version::new() };
            a.links.handle(ends[0].0, &question.frame(QUESTION), &mut a.db);
            a.db.rights_requests.push((b"tea"[..].into(), 1, a.db.keys.cluster.id(), 1, "a".into()));
        }
        a.turn();
    }
    // Without the limits, 45,000 frames would wait.
    let open = &a.links.all[&ends[0].0];
    assert_eq!((open.urgent.len(), open.owed.len()), (MAX_URGENT_FRAMES, MAX_QUESTIONS));
}

#[test]
fn a_new_node_with_one_address_needs_a_quorum_of_all_members() {
    let mut sides = [Side::new("new", &["b"]), Side::new("b", &[])];
    for name in ["c", "d"] {
        sides[1].db.keys.cluster.join_ref(Side::new(name, &["b"]).db.keys.cluster.state());
    }
    let (mut outcome, mut ends) = (sides[0].ask(QUORUM), ends(&mut sides));
    exchange(&mut sides, &mut ends);
    let outcome = outcome.try_recv().unwrap();
    assert!(!outcome.is_enough);
    assert_eq!(outcome.to_string(), "2 of 4 nodes have answered; missing: c, d");
}

#[test]
fn a_node_counts_once_if_its_address_or_its_id_changes() {
    for (second, is_enough) in [((1, "moved"), false), ((2, "b"), false), ((2, "c"), true)] {
        let mut a = Side::new("a", &["b", "c", "d"]);
        let mut outcome = a.ask(QUORUM);
        for (id, name) in [(1, "b"), second] {
            a.db.answered_by(NodeId(id), name, Question { number: 0, shard: 0, version: Version::new() });
        }
        a.turn();
        assert_eq!(outcome.try_recv().is_ok(), is_enough, "{second:?}");
    }
}

#[test]
fn requests_without_news_are_examined_only_at_ticks() {
    let mut a = Side::new("a", &["b"]);
    let mut outcome = a.ask(QUORUM);
    a.db.end_quorum_waits();
    a.db.keys.now = u64::MAX;
    a.db.end_quorum_waits();
    assert!(outcome.try_recv().is_err());
    a.turn();
    assert!(outcome.try_recv().is_ok());
}

#[test]
fn a_new_node_cannot_take_the_address_of_a_member_that_answers() {
    let ([mut a, _], _ends) = pair();
    let connect = |a: &mut Side| {
        let (frames, _) = mpsc::channel(MAX_FRAMES);
        let (id, name, terms) = (NodeId(7), "b".into(), Default::default());
        a.links.connect(Connection { id, terms, name, is_incoming: false, frames }, &mut a.db)
    };
    assert!(connect(&mut a).unwrap_err().contains("--advertise"));
    (0..100).for_each(|_| a.turn());
    assert!(connect(&mut a).unwrap().is_some());
}

#[test]
fn an_address_names_the_lost_one_of_two_members() {
    for lost in [NodeId(1), NodeId(u64::MAX)] {
        let ([mut a, _], _ends) = pair();
        a.db.cluster.members.insert(lost, "b".into());
        assert_eq!(a.db.id_at("b"), Some(lost));
    }
}

#[test]
fn reports_from_before_a_retirement_settle_nothing() {
    let (mut sides, mut ends) = pair();
    sides[0].db.keys.cluster.join_ref(Side::new("c", &["a"]).db.keys.cluster.state());
    (0..FEW).for_each(|_| sides[0].db.keys.set_string(b"a", StringValue::new(&b"x"[..], NEVER)));
    exchange(&mut sides, &mut ends);
    let (lost, shard) = (sides[0].db.id_at("c").unwrap(), sides[0].db.keys.of(b"a"));
    sides[0].db.set_member_state(lost, MemberState::Retired);
    sides[0].db.release_address("c");
    let settle = |sides: &mut [Side; 2], ends: &mut [End; 2]| {
        // Links acknowledge after a pause.
        for _ in 0..10 {
            sides.iter_mut().for_each(|side| side.links.begun -= Duration::from_secs(1));
            exchange(sides, ends);
            sides[0].links.settle(&mut sides[0].db);
        }
        !sides[0].db.keys.all[shard].state().horizon().is_empty()
    };
    assert!(!settle(&mut sides, &mut ends) && sides[0].links.all.is_empty());
    sides[1].links.all.clear();
    let mut ends = self::ends(&mut sides);
    assert!(settle(&mut sides, &mut ends));
}

#[test]
fn a_node_with_the_last_term_is_retired() {
    assert!(Side::new("a", &[]).db.meet(NodeId(1), [Term(u32::MAX), Term(0)]).is_err());
}

#[test]
fn a_late_report_of_a_retirement_does_not_undo_an_admission() {
    let mut db = Side::new("a", &["b"]).db;
    let mut meet = |term| (db.meet(NodeId(1), [Term(0), Term(term)]).is_ok(), db.member_state());
    assert_eq!([meet(1), meet(0)], [(false, MemberState::Retired); 2]);
    assert_eq!([meet(2), meet(1)], [(true, MemberState::Returning); 2]);
    assert!(db.may_write().is_err(), "the node has not caught up");
}

fn increment(side: &mut Side, key: &[u8]) {
    side.db.keys.increment(key, 1).unwrap();
}

/// Lets some seconds pass for two connected nodes.
fn pass_seconds(sides: &mut [Side; 2], ends: &mut [End; 2]) {
    for _ in 0..10 {
        for side in &mut *sides {
            side.links.begun -= Duration::from_secs(1);
            side.db.set_uptime(side.db.expiry.uptime + 1_000);
            side.links.settle(&mut side.db);
        }
        exchange(sides, ends);
    }
}

#[test]
fn an_older_copy_resets_only_its_own_increments_until_all_members_have_answered() {
    let mut sides = [Side::new("a", &["b"]), Side::new("copy", &["a", "away"])];
    sides[1].db.node.identity.copy_writers = Some([].into());
    increment(&mut sides[0], b"theirs");
    increment(&mut sides[1], b"own");
    let mut ends = ends(&mut sides);
    pass_seconds(&mut sides, &mut ends);
    let waits = |side: &Side, request: &str| {
        crate::api::redis::would_reset(&side.db, &request.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    };
    for request in
        ["DEL own theirs", "SET theirs 1", "GETDEL theirs", "RENAME theirs x", "COPY own theirs", "FLUSHALL"]
    {
        assert!(waits(&sides[1], request) && !waits(&sides[0], request), "{request}");
    }
    for request in
        ["DEL own", "INCR theirs", "EXPIRE theirs 5", "SET theirs 1 NX", "COPY theirs x", "GET theirs"]
    {
        assert!(!waits(&sides[1], request), "{request}");
    }
    let away = sides[1].db.id_at("away").unwrap();
    sides[1].db.set_member_state(away, MemberState::Retired);
    sides[1].db.release_address("away");
    pass_seconds(&mut sides, &mut ends);
    assert!(!waits(&sides[1], "FLUSHALL"));
}

#[test]
fn the_reports_of_an_older_copy_settle_nothing() {
    for is_copy in [false, true] {
        let mut sides = [Side::new("a", &["b"]), Side::new("b", &["a"])];
        let mut ends = ends(&mut sides);
        // Only this node knows of the third member, so that the other one could settle.
        sides[1].db.node.identity.copy_writers = is_copy.then(Default::default);
        sides[1].db.node.peers.extend(is_copy.then(|| "away".into()));
        (0..FEW).for_each(|_| increment(&mut sides[0], b"n"));
        pass_seconds(&mut sides, &mut ends);
        pass_seconds(&mut sides, &mut ends);
        let keys = &sides[0].db.keys;
        assert_eq!(keys.all[keys.of(b"n")].state().horizon().is_empty(), is_copy);
    }
}

#[test]
fn different_data_at_equal_versions_is_noticed_until_it_is_overwritten() {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &["a"])];
    let write = |side: &mut Side, text: &[u8]| side.db.keys.set_string(b"k", StringValue::new(text, NEVER));
    // Both write under one id, as a disk does that was rolled back.
    let shard = sides[0].db.keys.of(b"k");
    for (side, text) in sides.iter_mut().zip([b"one", b"two"]) {
        side.db.keys.all[shard] = rejoin::Replica::with_id(rejoin::ReplicaId::from_u128(7));
        write(side, text);
    }
    let mut ends = ends(&mut sides);
    pass_seconds(&mut sides, &mut ends);
    assert!(sides[0].db.differing().eq(["b"]) && sides[1].db.differing().eq(["a"]));
    write(&mut sides[0], b"three");
    pass_seconds(&mut sides, &mut ends);
    assert!(sides.iter().all(|side| side.db.differing().next().is_none()));
}

/// Lets the neighbours in a row exchange frames. `edges[n]` connects the sides `n` and `n + 1`.
fn relay(sides: &mut [Side; 3], edges: &mut [[End; 2]]) {
    for n in (0..edges.len()).cycle().take(12) {
        exchange(sides[n..].first_chunk_mut().unwrap(), &mut edges[n]);
    }
}

fn row(sides: &mut [Side; 3]) -> [[End; 2]; 2] {
    [0, 1].map(|n| ends(sides[n..].first_chunk_mut().unwrap()))
}

#[test]
fn an_older_copy_catches_up_with_a_member_that_it_is_not_connected_to() {
    let mut sides = [Side::new("copy", &["b"]), Side::new("b", &["far"]), Side::new("far", &["b"])];
    let mut edges = row(&mut sides);
    relay(&mut sides, &mut edges);
    sides[0].db.node.identity.copy_writers = Some([].into());
    relay(&mut sides, &mut edges[..1]);
    assert!(sides[0].db.is_older_copy(), "a member has not replied");

    let [_, _, far] = &mut sides;
    let (frames, _unread) = mpsc::channel(MAX_FRAMES);
    let id = far.db.id_at("copy").unwrap();
    let old = Connection { id, terms: Default::default(), name: "copy".into(), is_incoming: true, frames };
    let old = far.links.connect(old, &mut far.db).unwrap().unwrap();
    relay(&mut sides, &mut edges);
    assert!(sides[0].db.is_older_copy(), "a member is still connected to the predecessor");

    sides[2].links.disconnect(old);
    relay(&mut sides, &mut edges);
    assert!(!sides[0].db.is_older_copy());
    assert!(sides.iter().all(|side| side.db.keys.lines(b"replies").next().is_none()));
}

#[test]
fn an_older_copy_waits_for_the_events_in_the_second_replies() {
    let mut sides = [Side::new("a", &["copy"]), Side::new("copy", &["a"])];
    sides[1].db.node.identity.copy_writers = Some([].into());
    let (mut ends, shard) = (ends(&mut sides), sides[0].db.keys.of(b"n") as u8);
    let mut held = Vec::new();
    for from in (0..2).cycle().take(100) {
        sides[from].turn();
        // An event of the predecessor may reach a member after its first reply.
        if sides[0].db.keys.lines(b"replies").next().is_some() && !sides[0].db.keys.has(b"n") {
            increment(&mut sides[0], b"n");
        }
        while let Ok(frame) = ends[from].1.try_recv() {
            let Side { db, links } = &mut sides[1 - from];
            if from == 0 && frame[0] == shard {
                held.push(frame)
            } else {
                links.handle(ends[1 - from].0, &frame, db)
            }
        }
    }
    let Side { db, links } = &mut sides[1];
    assert!(db.is_older_copy());
    held.iter().for_each(|frame| links.handle(ends[1].0, frame, db));
    exchange(&mut sides, &mut ends);
    assert!(!sides[1].db.is_older_copy());
}

#[test]
fn a_restart_does_not_end_a_join() {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &["a"])];
    (0..10).for_each(|_| increment(&mut sides[0], b"n"));
    sides[1].db.node.identity.is_joining = true;
    let restart = |side: &mut Side| {
        let keys = std::mem::replace(&mut side.db.keys, Keyspace::new(Sharding::default()));
        let db = Db::new(keys, side.db.node.clone());
        *side = Side { db, links: Links::new("new".into()) };
        side.db.read_list();
        side.db.begin_catching_up();
        // The breaker of the absent member opens.
        for _ in 0..50 {
            side.turn();
            side.links.update_readiness(&mut side.db);
        }
        side.db.readiness.is_ready()
    };
    assert!(restart(&mut sides[1]), "a first start waits for nobody");
    let list = sides[0].db.keys.cluster.state().clone();
    sides[1].db.keys.cluster.join(list);
    assert!(!restart(&mut sides[1]));
    let mut ends = ends(&mut sides);
    for _ in 0..3 {
        exchange(&mut sides, &mut ends);
        sides[1].links.update_readiness(&mut sides[1].db);
    }
    assert!(sides[1].db.readiness.is_ready() && restart(&mut sides[1]));
}
