//! The rules that make the keys linearizable. The tests play Raft: they choose which records are committed,
//! and when each node learns of them.

use std::assert_matches;

use super::*;
use crate::db::proposal::{Answer, Protocol};
use crate::keyspace::entry::StringValue;
use crate::keyspace::types::zset::Condition;

const KEY: &[u8] = b"key";
const CLIENT: Ticket = Ticket::Client { slot: 0, id: 1 };
const START: u64 = 1_000_000;

struct Member {
    db: Db,
    batches: UnboundedReceiver<Batch>,
    records: Option<UnboundedReceiver<Blob>>,
    system_clock: fn() -> u64,
}

/// Two nodes, and the committed entries.
struct Group {
    nodes: [Member; 2],
    log: Vec<Blob>,
}

/// Increments the key, sets it with an expiry of a second, adds members, or writes long names that expire.
/// `packed` asks whether the set is packed.
fn execute(draft: &mut Db, write: &Write, _: std::time::Duration) -> Vec<u8> {
    if *write.content == *b"lock" {
        draft.keys.set_string(KEY, StringValue::new(&b"1"[..], draft.keys.now() + 1_000));
        return Vec::new();
    }
    if let Some(name) = write.content.strip_prefix(b"long ") {
        let name = name.repeat(100_000);
        draft.keys.set_string(&name, StringValue::new(&b"1"[..], START + 1_000));
        draft.keys.add_members(b"set", &[&name]).unwrap();
        draft.keys.expire(b"set", START + 1_000);
        return Vec::new();
    }
    if *write.content == *b"packed" {
        let set = draft.keys.replica(0).get(&Blob::from(&b"set"[..])).unwrap();
        return set.is_packed().to_string().into();
    }
    if *write.content == *b"members" {
        let (keys, later) = (&mut draft.keys, START + 9_000);
        let is_new = keys.add_members(b"set", &[b"a"]).unwrap() > 0;
        keys.set_scores(b"sorted", &[(1.0, b"a")], Condition::default()).unwrap();
        keys.remove_members(b"set", &[b"absent"], "srem").unwrap();
        [&b"set"[..], b"sorted"].into_iter().filter(|_| is_new).for_each(|key| keys.expire(key, later));
        return Vec::new();
    }
    draft.keys.increment(KEY, 1).unwrap().to_string().into()
}

fn write(content: &str) -> Write {
    Write { protocol: Protocol::Redis, content: content.as_bytes().into(), watch: None }
}

fn done(answer: &str) -> Vec<Result<Answer, Error>> {
    vec![Ok(Answer::Done(answer.as_bytes().into()))]
}

impl Member {
    fn new(id: u64) -> Self {
        let mut db = Db::committed(Node::default(), None);
        db.install(1, Head::at(START), Indexed::new(Replica::new()));
        Member { batches: db.connect(id), db, records: None, system_clock: || START }
    }

    fn submit(&mut self, write: Option<Write>) {
        self.db.submit(CLIENT, write, self.db.cluster.uptime() + TIMEOUT).unwrap();
    }

    /// Ends an iteration. Returns the records that it has proposed.
    fn turn(&mut self) -> Vec<Blob> {
        self.db.propose(self.system_clock, &mut execute);
        self.records.iter_mut().flat_map(|records| std::iter::from_fn(|| records.try_recv().ok())).collect()
    }

    fn sent(&mut self) -> Vec<Request> {
        self.turn();
        std::iter::from_fn(|| self.batches.try_recv().ok()).flat_map(|batch| batch.requests).collect()
    }

    fn pass(&mut self, millis: u64) {
        let uptime = self.db.cluster.uptime() + millis;
        self.db.tick(0, [uptime; 2]);
    }

    fn answers(&mut self) -> Vec<Result<Answer, Error>> {
        let decided = |(_, wake)| if let Wake::Decided(answer) = wake { answer } else { panic!("{wake:?}") };
        self.db.take_woken().into_iter().map(decided).collect()
    }

    fn count(&self) -> i64 {
        self.db.keys.get(KEY).and_then(|entry| entry.view().whole()).unwrap_or_default()
    }
}

impl Group {
    /// Returns a group that its first node leads.
    fn new() -> Self {
        let mut group = Group { nodes: [0, 1].map(Member::new), log: vec![Blob::EMPTY] };
        group.elect(0);
        group
    }

    fn epoch(&self) -> u64 {
        self.nodes[0].db.strong().unwrap().head.epoch
    }

    fn elect(&mut self, leader: usize) {
        self.commit(vec![begin(leader as u64)]);
        self.nodes[leader].records = Some(self.nodes[leader].db.lead(self.epoch()));
    }

    fn commit(&mut self, records: Vec<Blob>) {
        for record in records {
            self.nodes
                .iter_mut()
                .for_each(|node| node.db.apply(self.log.len() as u64, Some(&record)).unwrap());
            self.log.push(record);
        }
    }

    /// Lets a leader execute a request of its own client. Returns its entry.
    fn propose(&mut self, leader: usize, write: Write) -> Vec<Blob> {
        self.nodes[leader].submit(Some(write));
        self.nodes[leader].turn()
    }

    fn run(&mut self, leader: usize, write: Write) -> Vec<Result<Answer, Error>> {
        let records = self.propose(leader, write);
        self.commit(records);
        self.nodes[leader].answers()
    }

    /// Passes requests of the second node to the first. Returns its entry.
    fn forward(&mut self, number: u64, requests: Vec<Request>) -> Vec<Blob> {
        let epoch = self.epoch();
        assert!(self.nodes[0].db.receive(epoch, [7, number], requests));
        self.nodes[0].turn()
    }
}

#[test]
fn no_reader_snapshot_or_client_sees_a_write_before_its_commit() {
    let mut group = Group::new();
    let records = group.propose(0, write("increment"));
    let leader = &mut group.nodes[0];
    let (.., mut snapshot) = leader.db.capture().unwrap();
    let slices = std::iter::from_fn(|| leader.db.keys.replica_mut(0).next_slice(&mut snapshot));
    assert!(rejoin::Causal::<Keys>::from_slices(slices).unwrap().is_empty());
    assert_eq!((leader.count(), leader.answers(), leader.sent().len()), (0, vec![], 0));
    group.commit(records);
    assert_eq!((group.nodes[0].answers(), group.nodes[1].count()), (done("1"), 1));
}

#[test]
fn only_the_log_writes_to_the_committed_keys() {
    assert_eq!(Member::new(0).db.admit_write(false), Err(Error::NotLeader));
}

#[test]
fn a_read_waits_for_an_entry_after_it() {
    let mut group = Group::new();
    let earlier = group.propose(0, write("increment"));
    group.nodes[1].submit(None);
    let requests = group.nodes[1].sent();
    group.commit(earlier);
    assert_eq!(group.nodes[1].answers(), []);
    let records = group.forward(1, requests);
    group.commit(records);
    assert_eq!(group.nodes[1].answers(), [Ok(Answer::Read)]);
}

#[test]
fn an_entry_counts_only_after_the_one_before_it_and_in_its_epoch() {
    let mut group = Group::new();
    let [_lost, second] = [(); 2].map(|()| group.propose(0, write("increment")));
    group.commit(second);
    assert_eq!((group.nodes[1].count(), group.nodes[0].answers()), (0, vec![]));
    assert!(group.nodes[0].records.as_ref().unwrap().is_closed(), "a refused entry ends the draft");

    let mut group = Group::new();
    let late = group.propose(0, write("increment"));
    group.elect(1);
    group.commit(late);
    assert_eq!((group.nodes[1].count(), group.nodes[0].answers()), (0, vec![]));
}

#[test]
fn each_epoch_forks_anew_and_gets_the_writes_that_were_not_done() {
    let mut group = Group::new();
    let _lost = group.propose(0, write("increment"));
    group.elect(0);
    let records = group.nodes[0].turn();
    group.commit(records);
    assert_eq!((group.nodes[0].answers(), group.nodes[1].count()), (done("1"), 1));
}

#[test]
fn a_write_is_executed_once_in_an_epoch() {
    let mut group = Group::new();
    group.nodes[1].submit(Some(write("increment")));
    let requests = group.nodes[1].sent();
    group.nodes[1].pass(1_100);
    assert!(group.nodes[1].sent().is_empty());
    // The network may repeat a call.
    let records = [group.forward(1, requests.clone()), group.forward(1, requests)].concat();
    group.commit(records);
    assert_eq!((group.nodes[1].answers(), group.nodes[1].count()), (done("1"), 1));
}

#[test]
fn a_timeout_says_whether_the_write_may_be_done() {
    let mut node = Group::new().nodes.into_iter().nth(1).unwrap();
    node.submit(Some(write("increment")));
    node.submit(None);
    assert_eq!(node.sent().len(), 2);
    node.pass(MAX_SILENCE);
    node.submit(Some(write("increment")));
    assert!(node.sent().is_empty());
    node.pass(TIMEOUT);
    assert_eq!(node.answers(), [Err(Error::Unknown), Err(Error::NoLeader), Err(Error::NoLeader)]);
}

#[test]
fn a_snapshot_makes_the_writes_that_were_sent_unknown() {
    let mut group = Group::new();
    group.nodes[1].submit(Some(write("increment")));
    group.nodes[1].sent();
    group.nodes[1].db.install(9, Head::at(START), Indexed::new(Replica::new()));
    group.nodes[1].db.apply(9, Some(&begin(0))).unwrap();
    assert_eq!((group.nodes[1].answers(), group.nodes[1].sent().len()), (vec![Err(Error::Unknown)], 0));
}

#[test]
fn the_write_of_a_client_that_has_left_waits_for_no_further_leader() {
    let mut group = Group::new();
    group.nodes[1].submit(Some(write("increment")));
    group.nodes[1].db.withdraw(CLIENT);
    assert_eq!(group.nodes[1].sent().len(), 1);
    group.elect(0);
    assert_eq!((group.nodes[1].sent().len(), group.nodes[1].answers()), (0, vec![Err(Error::NoLeader)]));
}

#[test]
fn a_key_expires_by_the_monotonic_clocks_of_the_leaders() {
    let mut group = Group::new();
    group.run(0, write("lock"));
    // The next leader has been running for long, and its clock is an hour ahead.
    group.nodes[1].system_clock = || START + 3_600_000;
    group.nodes[1].pass(60_000);
    group.elect(1);
    let mut is_locked_after = |millis| {
        group.nodes[1].pass(millis);
        let records = group.nodes[1].turn();
        assert_eq!(records.len(), 1);
        group.commit(records);
        group.nodes[0].db.keys.stored() == 1
    };
    assert_eq!([500, 499, 500].map(&mut is_locked_after), [true, true, false]);
    assert_eq!(group.nodes[0].db.keys.wall_clock(), START + 3_600_000);
}

/// A purge that did not fit in an entry would be tried again in each epoch, and no request would ever succeed.
#[test]
fn expired_keys_and_members_with_long_names_are_purged_in_small_entries() {
    let mut group = Group::new();
    (0..30).for_each(|n| drop(group.run(0, write(&format!("long {n}")))));
    group.nodes[0].pass(1_001);
    for _ in 0..100 {
        let records = group.nodes[0].turn();
        assert!(records.iter().all(|record| record.len() < 1 << 20));
        group.commit(records);
    }
    assert_eq!(group.nodes[1].db.keys.stored(), 0);
    assert_eq!(group.run(0, write("increment")), done("1"));
}

#[test]
fn a_watch_fails_for_writes_that_its_node_has_not_seen() {
    let watched = |group: &Group| Write {
        watch: group.nodes[0].db.watch([&KEY.into()].into_iter()),
        ..write("increment")
    };
    let mut group = Group::new();
    group.run(0, write("increment"));
    let (first, second, third) = (watched(&group), watched(&group), watched(&group));
    group.nodes[0].submit(Some(first));
    let answers = group.run(0, second);
    assert_eq!(answers[..1], done("2"));
    assert_eq!(answers[1..], [Ok(Answer::Stale)], "in the same turn");
    assert_eq!(group.run(0, third.clone()), [Ok(Answer::Stale)], "in a later turn");
    [1_000; 2].into_iter().for_each(|millis| group.nodes[0].pass(millis));
    let idle = group.nodes[0].turn();
    group.commit(idle);
    assert_eq!(group.run(0, third.clone()), [Ok(Answer::Stale)], "once the write is forgotten");
    assert_eq!(group.run(0, watched(&group)), done("3"));
}

#[test]
fn a_watch_outlasts_writes_without_effect() {
    let mut group = Group::new();
    group.run(0, write("members"));
    let watch = group.nodes[0].db.watch([&b"set"[..], b"sorted"].map(Blob::from).iter());
    group.run(0, write("members"));
    assert_eq!(group.run(0, Write { watch, ..write("increment") }), done("1"));
}

#[test]
fn the_leader_packs_the_idle_collections_of_its_draft() {
    let mut group = Group::new();
    for _ in 0..2 {
        group.run(0, write("members"));
        group.nodes[0].pass(200);
    }
    assert_eq!(group.run(0, write("packed")), done("false"));
    (0..100).for_each(|_| group.nodes[0].pass(1));
    assert_eq!(group.run(0, write("packed")), done("true"));
}

#[test]
fn all_nodes_combine_increments_at_the_same_entries() {
    let mut group = Group::new();
    (0..40).for_each(|_| drop(group.run(0, write("increment"))));
    let [one, other] = group.nodes.each_ref().map(|node| node.db.keys.replica(0).state());
    assert!(one == other && one.get(KEY).unwrap().get().view().added().unwrap().len() <= 16);
}

#[test]
fn a_node_stops_at_an_entry_that_it_cannot_apply() {
    let bad_delta =
        encode(&Record::Turn(Turn { epoch: 1, number: 1, delta: vec![255; 9].into(), ..Turn::default() }));
    for record in [vec![255; 9], bad_delta] {
        let mut node = Group::new().nodes.into_iter().next().unwrap();
        assert_matches!(node.db.apply(2, Some(&record)), Err(Error::StrongStopped(_)));
        assert!(node.db.apply(3, None).is_err() && node.db.submit(CLIENT, None, 0).is_err());
    }
}

#[test]
fn waiting_requests_are_bounded() {
    let mut node = Member::new(0);
    let mut submit = |write| node.db.submit(CLIENT, write, TIMEOUT);
    assert_eq!(submit(Some(write(&"x".repeat(16 << 20)))), Err(Error::EntryTooLarge));
    assert_eq!((0..10_000).find_map(|_| submit(None).err()), Some(Error::Busy));
}
