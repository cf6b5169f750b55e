//! Nodes without sockets and clocks: each iteration is a tick, and passes the frames on by hand.

mod backpressure;
mod caches;
mod removals;
mod returning;
mod shards;

use super::*;
use crate::cluster::Settings;
use crate::cluster::breaker::State;
use crate::cluster::catch_up::roll_call::Reply;
use crate::cluster::membership::{MemberState, Term};
use crate::cluster::quorum::{Consistency, Outcome, Wanted};
use crate::cluster::stability::MIN_EVENTS;
use crate::cluster::wire::Message;
use crate::db::Db;
use crate::db::waits::Wake;
use crate::keyspace::entry::{NEVER, StringValue};
use crate::keyspace::members::Topic;
use crate::keyspace::sharding::Sharding;
use crate::keyspace::types::zset::Condition;
use crate::storage::identity::Identity;

/// The frames that a node has sent on each connection.
#[derive(Default)]
pub(crate) struct Queues(pub(crate) BTreeMap<u64, VecDeque<Vec<u8>>>);

impl Outbox for Queues {
    fn has_room(&self, connection: u64) -> bool {
        self.0.get(&connection).is_none_or(|frames| frames.len() < MAX_FRAMES)
    }

    fn push(&mut self, connection: u64, frame: Vec<u8>) {
        if self.has_room(connection) {
            self.0.entry(connection).or_default().push_back(frame);
        }
    }

    fn must_yield(&mut self) -> bool {
        false
    }
}

struct Side {
    db: Box<Db>,
    sent: Queues,
}

/// The number of a connection at one of its ends.
type End = u64;

/// A request that waits for other nodes.
struct Waiting(tokio::sync::oneshot::Receiver<Wake>);

impl Waiting {
    fn outcome(&mut self) -> Option<Outcome> {
        if let Ok(Wake::Quorum(outcome)) = self.0.try_recv() { Some(outcome) } else { None }
    }
}

impl Side {
    fn new(name: &str, seeds: &[&str]) -> Self {
        Side::with_shards(name, seeds, Sharding::default())
    }

    fn with_shards(name: &str, seeds: &[&str], sharding: Sharding) -> Self {
        let seeds = seeds.iter().map(ToString::to_string).collect();
        let mut settings =
            Settings { name: name.into(), identity: Identity::new(name), seeds, ..Settings::default() };
        settings.identity.copy_writers = None;
        let mut db = Db::in_memory(Keyspace::new(sharding), settings);
        db.cluster.register(&mut db.keys);
        Side { db: Box::new(db), sent: Queues::default() }
    }

    fn connect(&mut self, id: NodeId, name: &str, is_incoming: bool) -> Result<Option<End>, Refusal> {
        let peer = Handshake { id, terms: Default::default(), fork: None, name: name.into(), is_incoming };
        self.db.cluster.connect(&mut self.db.keys, peer)
    }

    fn meet(&mut self, name: &str, terms: [u32; 2]) -> Result<(), Refusal> {
        let peer = Handshake {
            id: NodeId(1),
            terms: terms.map(Term),
            fork: None,
            name: name.into(),
            is_incoming: true,
        };
        self.db.cluster.meet(&mut self.db.keys, &peer)
    }

    fn iterate(&mut self) {
        // Links pause before they pass on the events of a third node.
        let uptime = self.db.cluster.uptime + 10;
        self.db.tick(self.db.cluster.expiry.system_clock(uptime), [uptime; 2]);
        self.db.resume();
        self.db.commit();
        self.db.replicate(&mut self.sent);
    }

    fn pass_second(&mut self) {
        self.db.cluster.uptime += 1_000;
    }

    fn settle(&mut self) {
        self.db.cluster.settle(&mut self.db.keys);
    }

    fn take_frames(&mut self, end: End) -> VecDeque<Vec<u8>> {
        self.sent.0.remove(&end).unwrap_or_default()
    }

    fn handle(&mut self, end: End, frame: &[u8]) {
        self.db.cluster.handle_frame(&mut self.db.keys, end, frame);
    }

    fn retire(&mut self, address: &str) {
        let id = self.db.cluster.id_at(address).unwrap();
        self.db.cluster.set_member_state(&mut self.db.keys, id, MemberState::Retired);
        self.db.keys.release_address(address);
    }

    fn has_replies(&self) -> bool {
        self.db.keys.notices::<Reply>(Topic::Reply).next().is_some()
    }

    fn is_older_copy(&self) -> bool {
        self.db.cluster.is_older_copy(&self.db.keys)
    }

    /// Asks without a timeout.
    fn ask(&mut self, wanted: Wanted) -> Waiting {
        let ticket = self.db.task_ticket();
        self.db.ask(ticket, [(0, Version::new())].into(), wanted, u64::MAX);
        Waiting(self.db.subscribe(ticket))
    }
}

const QUORUM: Wanted = Wanted::Level(Consistency::Quorum);

/// Connects two nodes.
fn ends(sides: &mut [Side; 2]) -> [End; 2] {
    [0, 1].map(|at| {
        let (id, name) = (sides[1 - at].db.cluster.id(), sides[1 - at].db.cluster.name.clone());
        sides[at].connect(id, &name, true).unwrap().unwrap()
    })
}

fn exchange(sides: &mut [Side; 2], ends: &[End; 2]) {
    (0..50).for_each(|_| turn(sides, ends));
}

fn pair() -> ([Side; 2], [End; 2]) {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &[])];
    let ends = ends(&mut sides);
    exchange(&mut sides, &ends);
    (sides, ends)
}

#[test]
fn a_quorum_waits_for_a_peer_that_hangs_only_until_its_breaker_opens() {
    let (mut sides, ends) = pair();
    let a = &mut sides[0];
    // `WAIT` ignores the breaker.
    let (mut with, mut without) = (a.ask(QUORUM), a.ask(Wanted::Nodes(1)));
    (0..10).for_each(|_| a.iterate());
    assert!(with.outcome().is_none());
    (0..60).for_each(|_| a.iterate());
    assert_eq!(a.db.cluster.breaker("b"), State::Open);
    assert!(with.outcome().unwrap().shortfall.is_some());
    assert!(without.outcome().is_none());

    exchange(&mut sides, &ends);
    assert_eq!(sides[0].db.cluster.breaker("b"), State::Closed);
    assert!(without.outcome().unwrap().shortfall.is_none());
}

#[test]
fn a_peer_that_asks_and_does_not_read_takes_bounded_memory() {
    let ([mut a, _], ends) = pair();
    for _ in 0..30 {
        let _waiting: Vec<_> = (0..500).map(|_| a.ask(Wanted::Nodes(1))).collect();
        for number in 0..500 {
            let question = Question { number, shard: 0, version: Version::new() };
            a.handle(ends[0], &Frame::Question(question).encode());
            a.handle(ends[0], &Frame::Ping(number).encode());
        }
        a.iterate();
    }
    // Without the limits, 45,000 frames would wait.
    let open = &a.db.cluster.links.all[&ends[0]];
    assert_eq!((open.urgent.len(), open.owed.len()), (MAX_URGENT_FRAMES, MAX_QUESTIONS));
}

#[test]
fn a_node_reports_its_version_early_after_a_large_write() {
    for (len, is_reported) in [(1 << 20, true), (1_000, false)] {
        let ([mut a, _], _) = pair();
        a.db.keys.set_string(b"page", StringValue::new(&vec![0; len][..], NEVER));
        a.db.cluster.links.reported.1 = u64::MAX / 2;
        a.iterate();
        assert_eq!(a.db.cluster.links.reported.0 == *a.db.keys.replica(0).version(), is_reported);
    }
}

#[test]
fn a_transfer_ends_the_watch_of_an_absent_key() {
    let ([mut a, mut b], old) = pair();
    a.db.cluster.disconnect(old[0]);
    b.db.cluster.disconnect(old[1]);
    let watch = b.db.keys.changes_mut().watch_absent(&b"lock"[..].into());
    a.db.keys.set_string(b"lock", StringValue::new(&b"a"[..], NEVER));
    a.db.keys.delete(b"lock");
    // These push both writes out of the log.
    (0..100).for_each(|n| a.db.keys.set_string(&[n], StringValue::new(&b"a"[..], NEVER)));
    a.iterate();
    let mut sides = [a, b];
    let ends = ends(&mut sides);
    exchange(&mut sides, &ends);
    assert!(sides[1].db.keys.len() == 100 && watch.end().is_some());
}

fn publish(side: &mut Side, text: &[u8]) {
    side.db.publish(Message { channel: b"news"[..].into(), text: text.into(), is_shard: false });
}

fn take_messages(side: &mut Side) -> Vec<Vec<u8>> {
    side.db.pubsub.messages.drain(..).map(|message| message.text.to_vec()).collect()
}

#[test]
fn a_burst_of_messages_of_any_size_reaches_the_peer_in_order() {
    let (mut sides, ends) = pair();
    let len = |n: usize| if n % 1_000 == 7 { 3 << 20 } else { n % 100 };
    let sent: Vec<Vec<u8>> = (0..5_000).map(|n| vec![n as u8; len(n)]).collect();
    sent.iter().for_each(|text| publish(&mut sides[0], text));
    exchange(&mut sides, &ends);
    assert!(take_messages(&mut sides[1]) == sent);
}

#[test]
fn a_message_is_dropped_whole_if_a_part_is_lost_or_the_peer_is_far_behind() {
    let (mut sides, ends) = pair();
    for byte in 0..20 {
        publish(&mut sides[0], &vec![byte; 4 << 20]);
        sides[0].iterate();
    }
    sides[0].sent.0.get_mut(&ends[0]).unwrap().remove(MAX_FRAMES / 2);
    exchange(&mut sides, &ends);
    let received = take_messages(&mut sides[1]).into_iter().map(|text| (text[0], text.len()));
    assert!(received.eq((1..17).map(|byte| (byte, 4 << 20))));
}

#[test]
fn a_message_waits_a_second_for_the_writes_before_it() {
    for do_writes_arrive in [true, false] {
        let ([mut a, mut b], ends) = pair();
        a.db.keys.set_string(b"price", StringValue::new(&b"5"[..], NEVER));
        for text in [&b"the price has changed"[..], b"later"] {
            publish(&mut a, text);
            a.iterate();
        }
        let is_message = |frame: &Vec<u8>| matches!(Frame::decode(frame, 1), Some(Frame::Published(_)));
        let (messages, writes): (Vec<_>, Vec<_>) = a.take_frames(ends[0]).into_iter().partition(is_message);
        messages.iter().for_each(|frame| b.handle(ends[1], frame));
        b.iterate();
        assert!(take_messages(&mut b).is_empty());
        if do_writes_arrive {
            writes.iter().for_each(|frame| b.handle(ends[1], frame));
        } else {
            b.pass_second();
        }
        b.iterate();
        assert_eq!(take_messages(&mut b), [&b"the price has changed"[..], b"later"]);
        assert_eq!(b.db.keys.has(b"price"), do_writes_arrive);
    }
}

#[test]
fn a_new_node_with_one_address_needs_a_quorum_of_all_members() {
    let mut sides = [Side::new("new", &["b"]), Side::new("b", &[])];
    for name in ["c", "d"] {
        sides[1].db.keys.replica_mut(CLUSTER).join_ref(Side::new(name, &["b"]).db.keys.cluster().state());
    }
    let (mut waiting, ends) = (sides[0].ask(QUORUM), ends(&mut sides));
    exchange(&mut sides, &ends);
    let shortfall = waiting.outcome().unwrap().shortfall.unwrap();
    assert_eq!(shortfall.to_string(), "2 of 4 nodes have answered; missing: c, d");
}

#[test]
fn a_node_counts_once_if_its_address_or_its_id_changes() {
    for (second, is_enough) in [((1, "moved"), false), ((2, "b"), false), ((2, "c"), true)] {
        let mut a = Side::new("a", &["b", "c", "d"]);
        let mut waiting = a.ask(QUORUM);
        for (id, name) in [(1, "b"), second] {
            a.db.cluster.quorum_waits.handle_answer(
                NodeId(id),
                name,
                Question { number: 0, shard: 0, version: Version::new() },
            );
        }
        a.iterate();
        assert_eq!(waiting.outcome().is_some(), is_enough, "{second:?}");
    }
}

#[test]
fn requests_without_news_are_examined_only_at_ticks() {
    let mut a = Side::new("a", &["b"]);
    let mut waiting = a.ask(QUORUM);
    a.db.resume();
    a.db.keys.set_now(u64::MAX);
    a.db.resume();
    assert!(waiting.outcome().is_none());
    a.db.cluster.quorum_waits.review();
    a.db.resume();
    assert!(waiting.outcome().is_some());
}

#[test]
fn a_new_node_cannot_take_the_address_of_a_member_that_answers() {
    let ([mut a, _], _ends) = pair();
    let connect = |a: &mut Side| a.connect(NodeId(7), "b", false);
    assert!(connect(&mut a).unwrap_err().to_string().contains("--advertise"));
    (0..100).for_each(|_| a.iterate());
    assert!(connect(&mut a).unwrap().is_some());
}

#[test]
fn an_address_names_the_lost_one_of_two_members() {
    for lost in [NodeId(1), NodeId(u64::MAX)] {
        let ([mut a, _], _ends) = pair();
        a.db.cluster.members.insert(lost, "b".into());
        assert_eq!(a.db.cluster.id_at("b"), Some(lost));
    }
}

#[test]
fn reports_from_before_a_retirement_settle_nothing() {
    let (mut sides, ends) = pair();
    sides[0].db.keys.replica_mut(CLUSTER).join_ref(Side::new("c", &["a"]).db.keys.cluster().state());
    (0..MIN_EVENTS).for_each(|_| sides[0].db.keys.set_string(b"a", StringValue::new(&b"x"[..], NEVER)));
    exchange(&mut sides, &ends);
    let shard = sides[0].db.keys.of(b"a");
    sides[0].retire("c");
    let settle = |sides: &mut [Side; 2], ends: &[End; 2]| {
        // Links acknowledge after a pause.
        for _ in 0..10 {
            sides.iter_mut().for_each(Side::pass_second);
            exchange(sides, ends);
            sides[0].settle();
        }
        !sides[0].db.keys.replica(shard).state().horizon().is_empty()
    };
    assert!(!settle(&mut sides, &ends) && sides[0].db.cluster.links.all.is_empty());
    sides[1].db.cluster.links.all.clear();
    let ends = self::ends(&mut sides);
    assert!(settle(&mut sides, &ends));
}

#[test]
fn a_node_with_the_last_term_is_retired() {
    assert!(Side::new("a", &[]).meet("b", [u32::MAX, 0]).is_err());
}

#[test]
fn a_late_report_of_a_retirement_does_not_undo_an_admission() {
    let mut side = Side::new("a", &["b"]);
    assert!(matches!(side.meet("stranger", [0, 1]), Err(Refusal::Stranger)) && side.db.may_write().is_ok());
    let mut meet = |term| (side.meet("b", [0, term]).is_ok(), side.db.cluster.member_state());
    assert_eq!([meet(1), meet(0)], [(false, MemberState::Retired); 2]);
    assert_eq!([meet(2), meet(1)], [(true, MemberState::Returning); 2]);
    assert!(side.db.may_write().is_err(), "the node has not caught up");
}

fn increment(side: &mut Side, key: &[u8]) {
    side.db.keys.increment(key, 1).unwrap();
}

/// Lets some seconds pass for two connected nodes.
fn pass_seconds(sides: &mut [Side; 2], ends: &[End; 2]) {
    for _ in 0..10 {
        for side in &mut *sides {
            side.pass_second();
            side.settle();
        }
        exchange(sides, ends);
    }
}

#[test]
fn an_older_copy_resets_only_its_own_increments_until_all_members_have_answered() {
    let mut sides = [Side::new("a", &["b"]), Side::new("copy", &["a", "away"])];
    sides[1].db.cluster.identity.copy_writers = Some([].into());
    increment(&mut sides[0], b"theirs");
    increment(&mut sides[1], b"own");
    let ends = ends(&mut sides);
    pass_seconds(&mut sides, &ends);
    let waits = returning::must_wait;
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
    sides[1].retire("away");
    pass_seconds(&mut sides, &ends);
    assert!(!waits(&sides[1], "FLUSHALL"));
}

#[test]
fn the_reports_of_an_older_copy_settle_nothing() {
    for is_copy in [false, true] {
        let mut sides = [Side::new("a", &["b"]), Side::new("b", &["a"])];
        let ends = ends(&mut sides);
        // Only this node knows of the third member, so that the other one could settle.
        sides[1].db.cluster.identity.copy_writers = is_copy.then(Default::default);
        sides[1].db.cluster.seeds.extend(is_copy.then(|| "away".into()));
        (0..MIN_EVENTS).for_each(|_| increment(&mut sides[0], b"n"));
        pass_seconds(&mut sides, &ends);
        pass_seconds(&mut sides, &ends);
        let keys = &sides[0].db.keys;
        assert_eq!(keys.replica(keys.of(b"n")).state().horizon().is_empty(), is_copy);
    }
}

#[test]
fn settling_visits_only_the_counters_that_have_changed() {
    let mut side = Side::new("alone", &[]);
    // A single increment has nothing to be combined with.
    for n in (0..2_000_u16).chain(0..2_000) {
        side.db.keys.increment_field(b"hash", &n.to_be_bytes(), 1).unwrap();
    }
    let steps = |side: &mut Side| {
        (0..MIN_EVENTS).for_each(|_| _ = side.db.keys.increment_field(b"hash", b"hot", 1));
        side.pass_second();
        assert!(side.db.cluster.settle(&mut side.db.keys));
        std::iter::from_fn(|| side.db.keys.has_work().then(|| side.db.keys.work(0, true))).count()
    };
    assert!(steps(&mut side) > 100);
    assert!(steps(&mut side) <= 3, "only the increments of one field");
    let hot = side.db.keys.hash(b"hash").unwrap().unwrap().get(&b"hot"[..]).unwrap();
    assert_eq!((&*hot.read(), hot.added.get().unwrap().len()), (&b"64"[..], 1));
}

#[test]
fn a_shard_is_settled_once_a_second_or_after_many_events() {
    let mut side = Side::new("alone", &[]);
    side.db.keys.bound_buffers(Some(8 << 20), 0);
    let settled = [(1_000, 32), (999, 1_000), (1, 0), (0, 1_023), (0, 1)].map(|(millis, increments)| {
        side.db.cluster.uptime += millis;
        (0..increments).for_each(|_| increment(&mut side, b"n"));
        while side.db.keys.has_work() {
            side.db.keys.work(0, true);
        }
        side.db.cluster.settle(&mut side.db.keys)
    });
    assert_eq!(settled, [true, false, true, false, true]);
}

#[test]
fn different_data_at_equal_versions_is_noticed_until_it_is_overwritten() {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &["a"])];
    let write = |side: &mut Side, text: &[u8]| side.db.keys.set_string(b"k", StringValue::new(text, NEVER));
    // Both write under one id, as a disk does that was rolled back.
    let shard = sides[0].db.keys.of(b"k");
    for (side, text) in sides.iter_mut().zip([b"one", b"two"]) {
        *side.db.keys.replica_mut(shard) = rejoin::Replica::with_id(rejoin::ReplicaId::from_u128(7));
        write(side, text);
    }
    let ends = ends(&mut sides);
    pass_seconds(&mut sides, &ends);
    assert!(sides[0].db.cluster.differing().eq(["b"]) && sides[1].db.cluster.differing().eq(["a"]));
    write(&mut sides[0], b"three");
    pass_seconds(&mut sides, &ends);
    assert!(sides.iter().all(|side| side.db.cluster.differing().next().is_none()));
}

/// Lets the neighbours in a row exchange frames. `edges[n]` connects the sides `n` and `n + 1`.
fn relay(sides: &mut [Side; 3], edges: &[[End; 2]]) {
    for n in (0..edges.len()).cycle().take(12) {
        exchange(sides[n..].first_chunk_mut().unwrap(), &edges[n]);
    }
}

fn row(sides: &mut [Side; 3]) -> [[End; 2]; 2] {
    [0, 1].map(|n| ends(sides[n..].first_chunk_mut().unwrap()))
}

#[test]
fn a_write_is_relayed_to_a_node_with_all_connections_only_if_it_is_late_or_asked_for() {
    let mut sides = [Side::new("a", &["b", "c"]), Side::new("b", &["a", "c"]), Side::new("c", &["a", "b"])];
    let mut ends = BTreeMap::new();
    for (at, other) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
        let (id, name) = (sides[other].db.cluster.id(), sides[other].db.cluster.name.clone());
        ends.insert((at, other), sides[at].connect(id, &name, true).unwrap().unwrap());
    }
    let send = |sides: &mut [Side; 3], from: usize, to: usize| {
        sides[from].iterate();
        for frame in sides[from].take_frames(ends[&(from, to)]) {
            sides[to].handle(ends[&(to, from)], &frame);
        }
    };
    ends.keys().cycle().take(300).for_each(|(from, to)| send(&mut sides, *from, *to));
    // The frames from the first node to the last one stay on their way.
    let ticks = |sides: &mut [Side; 3], key: &[u8], asks: bool| {
        increment(&mut sides[0], key);
        send(sides, 0, 1);
        let _waiting = asks.then(|| sides[2].ask(QUORUM));
        (0..10).position(|_| {
            send(sides, 2, 1);
            send(sides, 1, 2);
            sides[2].db.keys.has(key)
        })
    };
    assert_eq!(ticks(&mut sides, b"late", false), Some(crate::cluster::relays::DELAY_TICKS));
    assert_eq!(ticks(&mut sides, b"asked", true), Some(0));
    sides[2].db.cluster.disconnect(ends[&(2, 0)]);
    assert_eq!(ticks(&mut sides, b"cut", false), Some(0));
}

#[test]
fn an_older_copy_catches_up_with_a_member_that_it_is_not_connected_to() {
    let mut sides = [Side::new("copy", &["b"]), Side::new("b", &["far"]), Side::new("far", &["b"])];
    let edges = row(&mut sides);
    relay(&mut sides, &edges);
    sides[0].db.cluster.identity.copy_writers = Some([].into());
    relay(&mut sides, &edges[..1]);
    assert!(sides[0].is_older_copy(), "a member has not replied");

    let [_, _, far] = &mut sides;
    let old = far.connect(far.db.cluster.id_at("copy").unwrap(), "copy", true).unwrap().unwrap();
    relay(&mut sides, &edges);
    assert!(sides[0].is_older_copy(), "a member is still connected to the predecessor");

    sides[2].db.cluster.disconnect(old);
    relay(&mut sides, &edges);
    assert!(!sides[0].is_older_copy());
    assert!(sides.iter().all(|side| !side.has_replies()));
}

#[test]
fn an_older_copy_waits_for_the_events_in_the_second_replies() {
    let mut sides = [Side::new("a", &["copy"]), Side::new("copy", &["a"])];
    sides[1].db.cluster.identity.copy_writers = Some([].into());
    let (ends, shard) = (ends(&mut sides), sides[0].db.keys.of(b"n") as u8);
    let mut held = Vec::new();
    for from in (0..2).cycle().take(100) {
        sides[from].iterate();
        // An event of the predecessor may reach a member after its first reply.
        if sides[0].has_replies() && !sides[0].db.keys.has(b"n") {
            increment(&mut sides[0], b"n");
        }
        for frame in sides[from].take_frames(ends[from]) {
            if from == 0 && frame.last() == Some(&shard) {
                held.push(frame)
            } else {
                sides[1 - from].handle(ends[1 - from], &frame)
            }
        }
    }
    assert!(sides[1].is_older_copy());
    held.iter().for_each(|frame| sides[1].handle(ends[1], frame));
    exchange(&mut sides, &ends);
    assert!(!sides[1].is_older_copy());
}

#[test]
fn a_restart_does_not_end_a_join() {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &["a"])];
    (0..10).for_each(|_| increment(&mut sides[0], b"n"));
    sides[1].db.cluster.identity.is_joining = true;
    let restart = |side: &mut Side| {
        let keys = std::mem::replace(&mut side.db.keys, Keyspace::new(Sharding::default()));
        let Cluster { name, identity, seeds, periods, .. } = &side.db.cluster;
        let settings = Settings {
            name: name.clone(),
            identity: identity.clone(),
            seeds: seeds.clone(),
            periods: *periods,
        };
        *side = Side { db: Box::new(Db::in_memory(keys, settings)), sent: Queues::default() };
        // The breaker of the absent member opens.
        (0..50).for_each(|_| side.iterate());
        side.db.cluster.is_ready()
    };
    assert!(restart(&mut sides[1]), "a first start waits for nobody");
    let list = sides[0].db.keys.cluster().state().clone();
    sides[1].db.keys.replica_mut(CLUSTER).join(list);
    assert!(!restart(&mut sides[1]));
    let ends = ends(&mut sides);
    for _ in 0..3 {
        exchange(&mut sides, &ends);
    }
    assert!(sides[1].db.cluster.is_ready() && restart(&mut sides[1]));
}

/// Writes as many keys as backpressure permits, up to twice the length of the log. Returns their number.
fn flood(side: &mut Side) -> usize {
    let mut write = |_: &usize| {
        let is_free = !side.db.keys.is_backlogged();
        if is_free {
            side.db.keys.set_string(&[fastrand::u8(..)], StringValue::new(&b"new"[..], NEVER));
        }
        is_free
    };
    (0..40).take_while(&mut write).count()
}

fn turn(sides: &mut [Side; 2], ends: &[End; 2]) {
    for from in 0..2 {
        sides[from].iterate();
        for frame in sides[from].take_frames(ends[from]) {
            sides[1 - from].handle(ends[1 - from], &frame);
        }
    }
}

/// Returns two nodes, of which the second has just begun to receive the keys of the first.
fn transferring() -> ([Side; 2], [End; 2]) {
    let mut sides = [Side::new("a", &["new"]), Side::new("new", &[])];
    (0..1_000_u16)
        .for_each(|n| sides[0].db.keys.set_string(&n.to_be_bytes(), StringValue::new(&b"old"[..], NEVER)));
    let ends = ends(&mut sides);
    while sides[1].db.keys.received_steps() == 0 {
        turn(&mut sides, &ends);
    }
    sides[0].iterate();
    (sides, ends)
}

#[test]
fn nothing_is_logged_for_a_member_that_needs_a_transfer_anyway() {
    let ([mut a, _], ends) = pair();
    a.db.cluster.disconnect(ends[0]);
    let mut is_kept = |writes: u8, seconds| {
        (0..seconds).for_each(|_| a.pass_second());
        a.iterate();
        (0..writes).for_each(|n| a.db.keys.set_string(&[n], StringValue::new(&b"new"[..], NEVER)));
        let before = a.db.keys.replica(0).version().clone();
        a.db.keys.set_string(b"last", StringValue::new(&b"new"[..], NEVER));
        a.pass_second();
        a.iterate();
        a.db.keys.replica(0).reaches(&before)
    };
    assert_eq!([is_kept(1, 1), is_kept(1, 60), is_kept(40, 1)], [true, true, false]);
}

#[test]
fn a_node_lacks_old_writes_also_between_two_transfers() {
    let (mut sides, ends) = transferring();
    let lacks = |side: &mut Side, is_receiving| side.db.cluster.lacks_old_writes(&side.db.keys, is_receiving);
    assert!(lacks(&mut sides[1], true) && lacks(&mut sides[1], false) && sides[1].db.cluster.is_joining());
    (0..3).for_each(|_| exchange(&mut sides, &ends));
    assert!(!lacks(&mut sides[1], false) && !sides[1].db.cluster.is_joining());

    let ([_, mut new], ends) = transferring();
    assert!(lacks(&mut new, true));
    new.db.cluster.disconnect(ends[1]);
    assert!(!lacks(&mut new, false), "no peer can send them");
}

#[test]
fn the_ranks_of_a_merged_set_are_built_in_steps() {
    let mut sides = [Side::new("a", &["b"]), Side::new("b", &[])];
    let score = |side: &mut Side, member: u8, score: u8| {
        side.db.keys.set_scores(b"z", &[(score.into(), &[member])], Condition::default()).unwrap();
    };
    // The second transfer finds complete ranks.
    for factor in [7, 11] {
        (0..=255).for_each(|member| score(&mut sides[0], member, member.wrapping_mul(factor)));
        sides[0].iterate();
        let ends = ends(&mut sides);
        while sides[1].db.keys.is_merging() || sides[1].db.keys.is_usable(b"z") {
            assert!(sides[1].db.cluster.uptime < 10_000, "the ranks are left to a reader");
            turn(&mut sides, &ends);
        }
        assert!(!sides[1].db.keys.merge(b"z"), "a request waits");
        let mut turns = 0;
        while !sides[1].db.keys.is_usable(b"z") {
            // Writes arrive on both sides of the last ranked member.
            [turns, 255 - turns].into_iter().for_each(|member| score(&mut sides[0], member, turns));
            turn(&mut sides, &ends);
            turns += 1;
        }
        assert!(turns > 5 && !sides[1].db.keys.get(b"z").unwrap().view().ranked().unwrap().needs_ranks(0));
        exchange(&mut sides, &ends);
        let rows = |side: &Side| side.db.keys.ranks(b"z").unwrap().rows(0..999).cloned().collect::<Vec<_>>();
        assert_eq!(rows(&sides[0]), rows(&sides[1]));
        (0..2).for_each(|at| sides[at].db.cluster.disconnect(ends[at]));
    }
}

#[test]
fn a_script_merges_a_key_that_it_has_not_waited_for() {
    let ((mut sides, ends), last) = (transferring(), 999_u16.to_be_bytes());
    while !sides[1].db.keys.is_merging() {
        turn(&mut sides, &ends);
    }
    let keys = &mut sides[1].db.keys;
    assert!(!keys.has(&last));
    keys.make_readable(&last);
    assert!(keys.has(&last) && keys.is_merging());
}

#[test]
fn a_quorum_does_not_wait_for_the_end_of_a_merge() {
    let (mut sides, ends) = transferring();
    while !sides[1].db.keys.is_merging() {
        turn(&mut sides, &ends);
    }
    sides[0].db.keys.set_string(b"z", StringValue::new(&b"new"[..], NEVER));
    let mut waiting = sides[1].ask(QUORUM);
    (0..8).for_each(|_| turn(&mut sides, &ends));
    assert!(waiting.outcome().unwrap().shortfall.is_none());
    assert!(sides[1].db.keys.has(b"z") && sides[1].db.keys.is_merging());
}

#[test]
fn the_frames_of_a_quorum_do_not_grow_with_former_writers() {
    let (mut sides, ends) = pair();
    for _ in 0..100 {
        sides[0].db.keys.replica_mut(0).renew_at_next_write();
        increment(&mut sides[0], b"a");
    }
    pass_seconds(&mut sides, &ends);
    increment(&mut sides[0], b"a");
    let (ticket, version) = (sides[0].db.task_ticket(), sides[0].db.keys.replica(0).version().clone());
    sides[0].db.ask(ticket, [(0, version)].into(), QUORUM, u64::MAX);
    let mut waiting = Waiting(sides[0].db.subscribe(ticket));
    for at in [0, 1].repeat(10) {
        sides[at].iterate();
        for frame in sides[at].take_frames(ends[at]) {
            assert!(frame.len() < 200, "{} bytes", frame.len());
            sides[1 - at].handle(ends[1 - at], &frame);
        }
    }
    assert!(waiting.outcome().is_some_and(|outcome| outcome.shortfall.is_none()));
}
