//! Real nodes without sockets and clocks. A step is half a second. Questions and answers take one
//! step, and states arrive at random, so that they can lag behind both.

use super::*;
use crate::cluster::catch_up::Effect;
use crate::cluster::{Mode, Settings};
use crate::db::Db;
use crate::keyspace::entry::{NEVER, StringValue};
use crate::storage::identity::Identity;

const STEP: u64 = 500;
const HOUR: u64 = 3_600_000;
/// The times of the tests leave this margin around a deadline.
const MARGIN: u64 = 100;

struct Member {
    db: Db,
    is_up: bool,
    /// The true time of its start, and the error of its system clock.
    started: u64,
    skew: i64,
    /// The questions of other members that wait for an answer.
    owed: Vec<(usize, Question)>,
}

struct World {
    members: Vec<Member>,
    /// The true time.
    now: u64,
    periods: Periods,
    /// The members on one side of a partition, as bits.
    side: u8,
    /// The members that receive questions and answers but no data, and those that send none.
    deaf: u8,
    mute: u8,
    random: fastrand::Rng,
}

impl World {
    fn new(count: usize, grace: u64, retention: u64, seed: u64) -> Self {
        let (periods, random) = (Periods { grace, retention, delay: 0 }, fastrand::Rng::with_seed(seed));
        let mut world =
            World { members: Vec::new(), now: 1_000 * HOUR, periods, side: 0, deaf: 0, mute: 0, random };
        for _ in 0..count {
            let db = Db::in_memory(Keyspace::new("1".parse().unwrap()), Settings::default());
            world.members.push(Member { db, is_up: false, started: 0, skew: 0, owed: Vec::new() });
        }
        (0..count).for_each(|at| world.start(at));
        world
    }

    /// Starts a member with the data that it had.
    fn start(&mut self, at: usize) {
        let (count, member) = (self.members.len(), &mut self.members[at]);
        let keys = &mut member.db.keys;
        keys.set_now(self.now.saturating_add_signed(member.skew));
        let mut identity = Identity::default();
        identity.id = id(at);
        member.db.cluster = Cluster::new(
            keys,
            Settings { identity, periods: self.periods, ..Settings::default() },
            Mode::Links,
        );
        let others = (0..count).filter(|other| *other != at);
        member.db.cluster.members = others.map(|other| (id(other), other.to_string())).collect();
        (member.is_up, member.started) = (true, self.now);
        member.owed.clear();
    }

    fn keys(&mut self, at: usize) -> &mut Keyspace {
        &mut self.members[at].db.keys
    }

    fn reaches(&self, a: usize, b: usize) -> bool {
        a != b && self.members[a].is_up && self.members[b].is_up && (self.side >> a ^ self.side >> b) & 1 == 0
    }

    fn carries_data(&self, from: usize, to: usize) -> bool {
        self.reaches(from, to) && (self.mute >> from | self.deaf >> to) & 1 == 0
    }

    fn send_state(&mut self, from: usize, to: usize) {
        let (state, before) =
            (self.keys(from).replica(0).state().clone(), self.keys(to).replica(0).version().clone());
        if self.keys(to).replica_mut(0).join(state) {
            self.members[to].db.keys.merged(0, &before);
        }
    }

    /// Merges the data of a majority, as a request at `quorum` does. Returns false if there is none.
    fn agree(&mut self, at: usize) -> bool {
        let all = 0..self.members.len();
        let near = all.filter(|other| self.carries_data(at, *other) && self.carries_data(*other, at));
        let quorum: Vec<usize> = near.take(self.members.len() / 2).collect();
        quorum.iter().for_each(|other| self.send_state(*other, at));
        quorum.iter().for_each(|other| self.send_state(at, *other));
        quorum.len() == self.members.len() / 2
    }

    fn step(&mut self) {
        self.now += STEP;
        let up: Vec<usize> = (0..self.members.len()).filter(|at| self.members[*at].is_up).collect();
        for &at in &up {
            let (now, uptime) = (self.now, self.now - self.members[at].started);
            let system_clock = now.saturating_add_signed(self.members[at].skew);
            self.members[at].db.set_time(uptime, system_clock);
            for &other in &up {
                let time = now.saturating_add_signed(self.members[other].skew);
                if self.reaches(at, other) {
                    self.members[at].db.cluster.handle_peer_clock(
                        id(other),
                        "",
                        Reading::new(time, uptime, uptime),
                    );
                }
                if self.carries_data(other, at) && self.random.u8(..4) > 0 {
                    self.send_state(other, at);
                }
            }
            let member = &mut self.members[at];
            member.db.cluster.handle_system_clock(system_clock, uptime);
            member.db.set_time(uptime, system_clock);
        }
        for &at in &up {
            for (sender, question) in std::mem::take(&mut self.members[at].owed) {
                let (version, time) = (self.keys(at).replica(0).version().clone(), self.keys(at).now());
                if !self.reaches(at, sender)
                    || question.number + 20 < self.members[sender].db.cluster.expiry.number
                {
                    // A question ends with its connection.
                } else if version.covers(&question.version) {
                    let answer = Question { version, ..question };
                    self.members[sender].db.cluster.expiry.handle_answer(id(at), answer, time);
                } else {
                    self.members[at].owed.push((sender, question));
                }
            }
        }
        for &at in &up {
            let db = &mut self.members[at].db;
            db.cluster.run_rounds(&mut db.keys, None);
            while db.cluster.expiry.is_purging() {
                db.cluster.purge(&mut db.keys);
            }
            db.keys.assert_invariants();
            for question in std::mem::take(&mut db.cluster.expiry.questions) {
                up.iter().for_each(|other| self.members[*other].owed.push((at, question.clone())));
            }
        }
    }

    fn pass(&mut self, seconds: u64) {
        (0..seconds * 1_000 / STEP).for_each(|_| self.step());
    }

    fn heal(&mut self) {
        (self.side, self.deaf, self.mute) = (0, 0, 0);
        (0..self.members.len())
            .filter(|at| !self.members[*at].is_up)
            .collect::<Vec<_>>()
            .iter()
            .for_each(|at| self.start(*at));
    }

    fn stored(&self) -> Vec<usize> {
        self.members.iter().map(|member| member.db.keys.stored()).collect()
    }
}

fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

fn increment(keys: &mut Keyspace, key: &[u8]) {
    keys.increment(key, 1).unwrap();
}

fn set_in_hash(keys: &mut Keyspace, key: &[u8], field: &[u8]) {
    keys.set_fields(key, &[[field, b"x"]]).unwrap();
}

fn expire_in(keys: &mut Keyspace, key: &[u8], millis: u64) {
    let expires_at = keys.now().saturating_add(millis);
    keys.expire(key, expires_at);
}

fn expires_at(keys: &Keyspace, key: &[u8]) -> Option<u64> {
    keys.get(key).map(|entry| entry.view().expires_at())
}

/// The facts that the clients of a random schedule know.
#[derive(Default)]
struct Clients {
    /// The deadline of the session, which is only written at `quorum`.
    session: u64,
    /// The number of keys that were set with a short life, and those among them that were persisted in time.
    short: usize,
    persisted: BTreeSet<usize>,
}

impl Clients {
    fn request(&mut self, world: &mut World, at: usize) {
        let (now, life) = (world.now, [2_000, 5_000, 12_000, 40_000][world.random.usize(..4)]);
        let (choice, has_quorum) = (world.random.u8(..6), world.random.u8(..4) == 0 && world.agree(at));
        let keys = world.keys(at);
        match choice {
            _ if has_quorum => {
                assert!(keys.has(b"session") || self.session <= now + MARGIN, "a prolonged session is gone");
                set_in_hash(keys, b"session", b"seen");
                expire_in(keys, b"session", life);
                self.session = now + life;
                world.agree(at);
            }
            0 => {
                self.short += 1;
                let text = StringValue::new(&b"x"[..], keys.now() + life);
                keys.set_string(&self.short.to_le_bytes(), text);
            }
            1 if expires_at(keys, &self.short.to_le_bytes())
                .is_some_and(|expires_at| expires_at > now + MARGIN) =>
            {
                expire_in(keys, &self.short.to_le_bytes(), NEVER);
                self.persisted.insert(self.short);
            }
            2 => _ = keys.delete(b"limiter"),
            3 => {
                let is_new = !keys.has(b"reused");
                set_in_hash(keys, b"reused", &now.to_le_bytes());
                let value = keys.get(b"reused").unwrap().view();
                assert!(
                    !is_new || (value.len(), value.expires_at()) == (1, NEVER),
                    "a new value has old parts"
                );
                expire_in(keys, b"reused", life);
            }
            _ => {
                let is_new = !keys.has(b"limiter");
                increment(keys, b"limiter");
                if is_new {
                    expire_in(keys, b"limiter", life);
                }
            }
        }
    }
}

/// With a grace that outlasts all faults, the promises have no exceptions. With a short one, those for
/// requests at `quorum` remain.
fn run_schedule(seed: u64) {
    let (count, is_patient) = ([2, 3, 3, 5][seed as usize % 4], !seed.is_multiple_of(3));
    let mut world =
        if is_patient { World::new(count, HOUR, HOUR, seed) } else { World::new(count, 8_000, 20_000, seed) };
    // A member that has started with a wrong clock may misdate the writes of its clients.
    let (mut clients, mut is_unchecked) = (Clients::default(), false);
    for _ in 0..world.random.usize(2..10) {
        let (at, random) = (world.random.usize(..count), world.random.u8(..));
        match world.random.u8(..9) {
            0 | 1 => world.members[at].is_up = false,
            2 => world.start(at),
            3 => world.side = random,
            4 => world.side = 1 << at,
            5 => (world.deaf, world.mute) = (random & 1 << at, !random & 1 << at),
            6 => world.members[0].skew = [0, 1, -1][usize::from(random) % 3] * HOUR.cast_signed(),
            _ => world.heal(),
        }
        let rate = world.random.u8(..4);
        for _ in 0..[2, 10, 30, 70][world.random.usize(..4)] {
            let first = &world.members[0];
            let is_wrong = first.db.keys.now().abs_diff(world.now) > MARGIN && first.is_up;
            is_unchecked = is_wrong && (is_unchecked || first.started == world.now);
            assert!(is_unchecked || !is_wrong, "a wrong clock has moved the time");
            let at = world.random.usize(..count);
            if world.random.u8(..4) < rate && world.members[at].is_up && (at > 0 || !is_unchecked) {
                clients.request(&mut world, at);
            }
            world.step();
        }
    }
    world.members[0].skew = 0;
    world.heal();
    world.pass(55);
    for at in 0..count {
        let keys = world.keys(at);
        let persisted = clients.persisted.iter().filter(|key| keys.has(&key.to_le_bytes())).count();
        assert!(!is_patient || persisted == clients.persisted.len(), "a persisted key is gone");
        assert!(!is_patient || keys.len() == persisted, "a key never expires");
        assert_eq!(keys.stored(), keys.len(), "an invisible entry stays");
    }
}

/// `REJOIN_SEEDS` sets the number of schedules: 10,000 take some minutes.
#[test]
fn random_schedules_keep_the_promises() {
    for seed in 0..std::env::var("REJOIN_SEEDS").map_or(100, |seeds| seeds.parse().expect("a number")) {
        assert!(std::panic::catch_unwind(|| run_schedule(seed)).is_ok(), "seed {seed}");
    }
}

#[test]
fn a_majority_frees_values_after_the_grace_and_deadlines_after_the_retention() {
    let mut world = World::new(3, 20_000, 60_000, 0);
    increment(world.keys(0), b"rate");
    expire_in(world.keys(0), b"rate", 5_000);
    world.pass(3);
    world.side = 1 << 2;
    let has_value = |world: &mut World, at| {
        world.keys(at).replica(0).get(&b"rate"[..]).is_some_and(|entry| entry.get().view().kind().is_some())
    };
    world.pass(20);
    assert!(has_value(&mut world, 0));
    world.pass(10);
    assert!(!has_value(&mut world, 0) && world.stored() == [1; 3]);
    world.pass(40);
    assert!(world.stored() == [0, 0, 1] && has_value(&mut world, 2), "a minority frees nothing");
}

#[test]
fn the_grace_begins_again_when_the_majority_was_lost() {
    let mut world = World::new(3, 20_000, HOUR, 0);
    let text = StringValue::new(&b"x"[..], world.now + 5_000);
    world.keys(0).set_string(b"login", text);
    world.pass(3);
    world.side = 1 << 2;
    expire_in(world.keys(2), b"login", NEVER);
    world.pass(10);
    world.members[1].is_up = false;
    world.pass(30);
    world.start(1);
    world.pass(10);
    world.heal();
    world.pass(10);
    assert!(world.keys(0).has(b"login"));
}

#[test]
fn clock_ahead_wipes_a_hash() {
    let mut world = World::new(2, HOUR, HOUR, 0);
    world.members[1].skew = HOUR.cast_signed();
    set_in_hash(world.keys(0), b"h", b"user");
    expire_in(world.keys(0), b"h", HOUR / 2);
    world.pass(3);
    set_in_hash(world.keys(1), b"h", b"seen");
    world.pass(3);
    assert_eq!(world.keys(0).get(b"h").unwrap().view().len(), 2);
}

#[test]
fn a_deadline_does_not_apply_to_a_value_that_began_after_it() {
    let mut world = World::new(2, HOUR, HOUR, 0);
    increment(world.keys(0), b"n");
    world.pass(3);
    world.side = 1;
    expire_in(world.keys(0), b"n", 2_000);
    world.keys(1).delete(b"n");
    world.pass(5);
    increment(world.keys(1), b"n");
    world.heal();
    world.pass(10);
    assert_eq!(world.keys(0).text(b"n").unwrap().as_deref(), Some(&b"1"[..]));
}

#[test]
fn requests_that_change_nothing_leave_an_expired_key_to_the_rounds() {
    let mut world = World::new(2, HOUR, HOUR, 0);
    set_in_hash(world.keys(0), b"h", b"user");
    expire_in(world.keys(0), b"h", 5_000);
    world.pass(3);
    world.side = 1;
    expire_in(world.keys(1), b"h", NEVER);
    world.pass(5);
    assert!(!world.keys(0).delete(b"h"));
    world.keys(0).remove_fields(b"h", &[b"other"]).unwrap();
    world.heal();
    world.pass(5);
    assert!(world.keys(0).has(b"h"));
}

#[test]
fn a_removal_leaves_deadlines_for_concurrent_writes() {
    for is_flush in [false, true] {
        let mut world = World::new(2, HOUR, HOUR, 0);
        world.side = 1;
        increment(world.keys(0), b"rate");
        expire_in(world.keys(0), b"rate", 5_000);
        increment(world.keys(0), b"other");
        if is_flush {
            world.keys(0).clear(crate::keyspace::database::Database::default(), 0..1);
        } else {
            assert!(world.keys(0).delete(b"rate") && world.keys(0).delete(b"other"));
        }
        assert_eq!((world.keys(0).len(), world.stored()[0]), (0, 1));
        increment(world.keys(1), b"rate");
        world.heal();
        world.pass(15);
        assert_eq!(world.stored(), [0, 0]);
    }
}

#[test]
fn a_round_purges_no_tombstone_that_was_written_after_its_question() {
    let mut world = World::new(3, 2_000, 10_000, 0);
    let leave_tombstone = |keys: &mut Keyspace, key: &[u8]| {
        increment(keys, key);
        expire_in(keys, key, 20_000);
        keys.delete(key);
    };
    world.side = 1 << 2;
    // The retention of the first tombstone ends soon after the second one is written.
    leave_tombstone(world.keys(0), b"first");
    world.pass(9);
    leave_tombstone(world.keys(0), b"rate");
    increment(world.keys(2), b"rate");
    world.pass(7);
    assert_eq!(world.stored(), [1; 3]);
    world.heal();
    world.pass(25);
    assert_eq!(world.stored(), [0; 3]);
}

#[test]
fn a_restored_node_without_addresses_waits_for_members_before_it_purges_or_resets() {
    let mut world = World::new(2, 20_000, HOUR, 0);
    increment(world.keys(1), b"rate");
    expire_in(world.keys(1), b"rate", 1_000);
    world.send_state(1, 0);
    world.members.truncate(1);
    world.start(0);
    world.members[0].db.cluster.identity.copy_writers = Some(BTreeSet::new());
    let db = &mut world.members[0].db;
    db.cluster.begin_catching_up(&mut db.keys);
    let waits = |world: &World| world.members[0].db.would_reset(b"rate", &Effect::Replace);
    assert!(waits(&world));
    world.pass(19);
    assert!(!waits(&world) && world.stored() == [1]);
    world.pass(3);
    assert_eq!(world.stored(), [0]);
}

#[test]
fn a_node_that_has_lost_its_list_of_members_purges_nothing() {
    let mut world = World::new(1, 1_000, 1_000, 0);
    world.members[0].db.cluster.identity.has_had_members = true;
    increment(world.keys(0), b"rate");
    expire_in(world.keys(0), b"rate", 1_000);
    world.pass(20);
    assert_eq!(world.stored(), [1]);
}

#[test]
fn a_write_that_replaces_an_expired_value_publishes_its_end_on_all_nodes() {
    let mut world = World::new(2, HOUR, HOUR, 0);
    (0..2).for_each(|at| world.keys(at).keep_logs());
    for key in [b"replaced", b"extended"] {
        increment(world.keys(0), key);
        expire_in(world.keys(0), key, 5_000);
    }
    world.pass(3);
    world.side = 1;
    world.members.iter_mut().for_each(|member| member.db.keys.set_notified_classes(b"Ex$".into()));
    let before = world.keys(1).replica(0).version().clone();
    expire_in(world.keys(0), b"extended", HOUR);
    world.pass(5);
    world.keys(0).increment(b"replaced", 1).unwrap();
    let delta = world.keys(0).replica(0).since(&before).unwrap();
    world.keys(1).replica_mut(0).apply(delta);
    world.members[1].db.keys.merged(0, &before);
    let mut events = |at: usize| -> Vec<String> {
        let pending = world.keys(at).take_notifications().into_iter();
        pending.map(|it| format!("{} {}", it.event, it.key.escape_ascii())).collect()
    };
    assert_eq!(events(0), ["expired replaced", "incrby replaced"]);
    assert_eq!(events(1), ["set extended", "expired replaced", "set replaced"]);
}
