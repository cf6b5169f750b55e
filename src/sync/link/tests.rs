use alloc::vec::Vec;

use super::*;
use crate::replica::LogBounds;
use crate::sim::forger::Forger;
use crate::sync::Group;
use crate::sync::peer::Name;
use crate::{Counter, GCounter, OrSet, Replica, ReplicaId};

mod busy;
mod exchange;
mod parts;
mod talk;

type Set = OrSet<u64>;

fn replica<T: Replicated>(id: u128) -> Replica<T> {
    let mut replica = Replica::<T>::with_id(ReplicaId::from_u128(id));
    replica.keep_log(LogBounds::default());
    replica
}

const NO_LOG: LogBounds = LogBounds { entries: 0, bytes: 0 };

/// Two replicas and their links.
struct Pair<T: Replicated> {
    replicas: [Replica<T>; 2],
    links: [Link<T>; 2],
    now: u64,
}

impl<T: Replicated> Pair<T> {
    fn new(replicas: [Replica<T>; 2], config: &Config) -> Self {
        let links = [1, 2].map(|session| Link::new(session, config.clone()));
        Pair { replicas, links, now: 0 }
    }

    /// Carries the frames of both directions once.
    fn step(&mut self) {
        let mut frames = [Vec::new(), Vec::new()];
        for (side, frames) in frames.iter_mut().enumerate() {
            while let Some(frame) = self.links[side].poll_frame(&mut self.replicas[side], self.now) {
                frames.push(frame);
            }
        }
        self.now += 1;
        for (side, frames) in frames.iter().enumerate() {
            for frame in frames {
                self.links[1 - side].handle_frame(&mut self.replicas[1 - side], self.now, frame).unwrap();
            }
        }
    }

    fn is_idle(&self) -> bool {
        (0..2).all(|side| self.links[side].is_idle(&self.replicas[side]))
    }

    fn run(&mut self) {
        for _ in 0..20_000 {
            self.step();
            if self.is_idle() {
                return;
            }
        }
        panic!("they come to an end: {:?}", self.links);
    }
}

#[test]
fn beyond_the_log_plain_values_are_sent_whole() {
    let mut pair = Pair::new([replica::<GCounter>(1), replica(2)], &Config::default());
    pair.replicas[0].keep_log(NO_LOG);
    pair.run();
    pair.replicas[0].edit_at(0, |likes| likes.increment(1).unwrap());
    pair.run();
    assert_eq!(pair.replicas[1].get(), 1);
    assert!(pair.now < 1_000, "at {}", pair.now);
}

/// Two replicas that have written since they were equal, and have dropped their logs.
fn beyond_the_log() -> Pair<OrSet<u64>> {
    let mut pair = Pair::new([replica::<Set>(1), replica(2)], &Config::default());
    pair.replicas[0].edit_at(0, |set| set.extend(0..1_000));
    pair.run();
    pair.replicas.iter_mut().for_each(|replica| replica.keep_log(NO_LOG));
    pair.replicas[0].edit_at(0, |set| set.extend(2_000..2_100));
    pair.replicas[1].edit_at(0, |set| (0..50).for_each(|n| _ = set.remove(&n)));
    pair
}

#[test]
fn beyond_the_log_facts_are_compared() {
    let mut pair = beyond_the_log();
    pair.run();
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    assert!(pair.now < 1_000, "at {}", pair.now);
    assert_eq!(pair.links.iter().map(|link| link.stats().comparisons).sum::<u64>(), 1);
}

/// The answer must refer to the version that the peer had when it asked. Later writes of the peer
/// are in no part of the reconciliation, and would count as removed.
#[test]
fn a_write_after_the_question_is_not_removed_by_the_answer() {
    let mut pair = beyond_the_log();
    let has_asked = |link: &Link<OrSet<u64>>| format!("{link:?}").contains("asked: true");
    let server = loop {
        pair.step();
        if let Some(server) = (0..2).find(|side| has_asked(&pair.links[*side])) {
            break server;
        }
        assert!(pair.now < 1_000, "a side asks");
    };
    // The server is slow. Meanwhile the asker writes, and reports its version.
    let asker = 1 - server;
    pair.replicas[asker].edit_at(0, |set| set.insert(5_000));
    pair.links[asker].report_version();
    while let Some(frame) = pair.links[asker].poll_frame(&mut pair.replicas[asker], pair.now) {
        pair.links[server].handle_frame(&mut pair.replicas[server], pair.now, &frame).unwrap();
    }
    for _ in 0..100 {
        pair.step();
        pair.now += 500;
    }
    assert_eq!(pair.replicas[0].state(), pair.replicas[1].state());
    assert!(pair.replicas[server].contains(&5_000));
}

/// Carries frames between a link and a forger until both are silent.
fn converse<T: Replicated>(link: &mut Link<T>, replica: &mut Replica<T>, forger: &mut Forger<T>, now: u64) {
    loop {
        let (there, back) = (link.poll_frame(replica, now), forger.poll_frame(now));
        if there.is_none() && back.is_none() {
            return;
        }
        there.iter().for_each(|frame| forger.handle_frame(now, frame).unwrap());
        back.iter().for_each(|frame| assert!(link.handle_frame(replica, now, frame).is_ok()));
    }
}

/// A limit: an event with two values is not noticed here, because equal versions are not compared.
#[test]
fn one_dot_with_two_payloads_makes_replicas_differ_for_ever() {
    let (mut honest, mut liar, other) = (replica::<Set>(1), replica::<Set>(1), replica::<Set>(2));
    honest.edit_at(0, |set| set.insert(1));
    liar.edit_at(0, |set| set.insert(2));
    let mut pair = Pair::new([other, liar], &Config::default());
    pair.run();
    let [other, _] = pair.replicas;
    let mut pair = Pair::new([other, honest], &Config::default());
    pair.run();
    let [other, honest] = &pair.replicas;
    assert_eq!(other.version(), honest.version());
    assert!(other.contains(&2) && honest.contains(&1) && other.state() != honest.state());
}

/// Outside groups, only the application knows which replicas must have seen the settled events.
#[test]
fn outside_a_group_a_stranger_settles_nothing() {
    for is_authenticated in [false, true] {
        let mut honest = replica::<Counter>(1);
        honest.edit_at(0, |counter| counter.add(1));
        let version = honest.version().clone();
        let mut link = Link::new(1, Config::default());
        if is_authenticated {
            link = link.authenticated_as(PeerName::from_u128(7));
        }
        let mut liar = Forger::new(2, &Version::new(), Config::default());
        liar.say_have(&version);
        liar.say(&Message::Settled(version.clone()));
        for turn in 0..4 {
            converse(&mut link, &mut honest, &mut liar, turn * 1_000);
        }
        assert_eq!(!honest.state().horizon().is_empty(), is_authenticated);
    }
}

/// The peer's other events have not arrived, and may be concurrent to those that it has reported.
#[test]
fn a_member_acknowledges_nothing_by_a_report_that_lacks_events() {
    let [one, two] = [1, 2].map(ReplicaId::from_u128);
    for is_whole in [true, false] {
        let mut honest = Replica::<Group<Counter>>::with_id(one).found_group();
        honest.edit_at(0, |shared| shared.data.add(1));
        honest.admit(two).unwrap();
        let version = honest.version().clone();
        let (mut link, mut member) =
            (Link::new(1, Config::default()), Forger::new(2, &Version::new(), Config::default()));
        member.say(&Message::Name(Name { id: two, founder: Some(one), successor: None }));
        if is_whole {
            member.say_have(&version);
        } else {
            member.say_have(&Version::new());
            member.say(&Message::Have(Report { new_events: version.clone(), is_whole: false, print: 7 }));
        }
        (0..4).for_each(|turn| converse(&mut link, &mut honest, &mut member, turn * 1_000));
        honest.settle_stable();
        assert_eq!(honest.state().horizon().intersects(&version), is_whole);
    }
}

/// A limit: a link cannot verify the name of a member, so transports must authenticate members.
#[test]
fn a_stranger_under_a_members_name_has_others_settle_what_the_member_has_not_seen() {
    let [one, two] = [1, 2].map(ReplicaId::from_u128);
    let mut honest = Replica::<Group<Counter>>::with_id(one).found_group();
    honest.edit_at(0, |shared| shared.data.add(1));
    honest.admit(two).unwrap();
    honest.settle_stable();
    assert!(honest.state().horizon().is_empty(), "the other member has seen nothing");
    let version = honest.version().clone();
    let (mut link, mut liar) =
        (Link::new(1, Config::default()), Forger::new(2, &Version::new(), Config::default()));
    liar.say(&Message::Name(Name { id: two, founder: Some(one), successor: None }));
    liar.say_have(&version);
    for turn in 0..4 {
        converse(&mut link, &mut honest, &mut liar, turn * 1_000);
    }
    honest.settle_stable();
    assert!(honest.state().horizon().intersects(&version));
}
