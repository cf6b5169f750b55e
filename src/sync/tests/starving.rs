//! Peers that let this replica wait for data that they never send. One of them once kept the
//! replica from pulling from all others.

use super::*;
use crate::sync::reconcile::Message as Part;

/// The behaviour of a peer once it is asked for something.
#[derive(Clone, Copy, Debug)]
enum How {
    Silent,
    /// It sends a fragment of an endless message, once in a while.
    Dripping,
    /// It sends useless cells, once in a while.
    Cells,
    /// It begins a new conversation once in a while, before it is given up.
    Anew,
}

const ONCE_IN_A_WHILE: u64 = 50_000;

/// A peer: its behaviour, its side of the link, the replica's side, and the last session.
type Other = (How, Forger<Set>, Link<Set>, Option<u32>);

/// A replica, its honest peers, and the others.
struct Crowd {
    replica: Replica<Set>,
    honest: Vec<(Replica<Set>, [Link<Set>; 2])>,
    others: Vec<Other>,
    now: u64,
    config: Config,
}

impl Crowd {
    fn new(honest: u32, others: &[How]) -> Self {
        let config = Config::default();
        let mut replica = set(1, 0..100);
        replica.keep_log(NO_LOG);
        let link = |n: u32| Link::new(n, config.clone());
        let honest = (0..honest).map(|n| {
            let mut other = set(u128::from(n) + 2, u64::from(n) * 100..u64::from(n) * 100 + 150);
            other.keep_log(NO_LOG);
            (other, [link(100 + n), link(200 + n)])
        });
        let others = (0..).zip(others).map(|(n, how)| {
            let forger = Forger::new(300 + n, &events(9_000 + u128::from(n), 1..=5), config.clone());
            (*how, forger, link(1_000 + n), None)
        });
        Crowd { honest: honest.collect(), others: others.collect(), now: 0, replica, config: config.clone() }
    }

    fn step(&mut self) {
        let (now, replica) = (self.now, &mut self.replica);
        for (n, (how, forger, link, session)) in (0..).zip(&mut self.others) {
            let version = events(9_000 + n, 1..=5);
            let is_time = now % ONCE_IN_A_WHILE == 0;
            if let (How::Anew, true) = (*how, is_time) {
                forger.begin_anew(&version);
                *session = None;
            }
            for _ in 0..3 {
                while let Some(frame) = forger.poll_frame(now) {
                    drop(link.handle_frame(replica, now, &frame));
                }
                while let Some(frame) = link.poll_frame(replica, now) {
                    drop(forger.handle_frame(now, &frame));
                }
                // In each conversation the peer claims to have events.
                if forger.sessions().1 != *session {
                    *session = forger.sessions().1;
                    forger.say_have(&version);
                    forger.say(&Message::Beyond);
                }
            }
            let is_asked = core::iter::from_fn(|| forger.next_received()).any(|message| {
                matches!(message, Message::Whole | Message::Reconcile(Part::Ask(_) | Part::More))
            });
            match how {
                How::Dripping if is_asked => forger.say_bytes(alloc::vec![6; 4 << 20]),
                How::Cells if is_time => forger.say(&Message::Reconcile(Part::Cells(Vec::new()))),
                _ => {}
            }
        }
        for (other, [there, back]) in &mut self.honest {
            for _ in 0..3 {
                while let Some(frame) = there.poll_frame(replica, now) {
                    back.handle_frame(other, now, &frame).unwrap();
                }
                while let Some(frame) = back.poll_frame(other, now) {
                    there.handle_frame(replica, now, &frame).unwrap();
                }
            }
        }
        self.now += 100;
    }

    fn are_equal(&self) -> bool {
        self.honest.iter().all(|(other, _)| other.state() == self.replica.state())
    }

    /// Returns the time until the honest replicas are equal.
    fn run(&mut self, at_most: u64) -> u64 {
        while !self.are_equal() {
            self.step();
            assert!(self.now <= at_most, "{} of {} are equal", self.count_equal(), self.honest.len());
        }
        self.now
    }

    fn count_equal(&self) -> usize {
        self.honest.iter().filter(|(other, _)| other.state() == self.replica.state()).count()
    }
}

/// A hostile peer delays the honest ones by its turn, and by no more.
#[test]
fn a_peer_that_starves_this_replica_costs_the_others_its_turn() {
    let turn = Config::default().turn;
    for how in [How::Silent, How::Dripping, How::Cells, How::Anew] {
        let mut crowd = Crowd::new(3, &[how]);
        let took = crowd.run(3 * turn);
        assert!(took <= 3 * turn, "{how:?}: {took}");
    }
}

#[test]
fn many_that_starve_this_replica_cost_a_turn_each() {
    let kinds = [How::Silent, How::Dripping, How::Cells, How::Anew];
    for count in [4, 12] {
        let others: Vec<How> = kinds.into_iter().cycle().take(count).collect();
        let mut crowd = Crowd::new(3, &others);
        let turn = crowd.config.turn;
        let took = crowd.run((count as u64 + 2) * turn);
        assert!(took <= (count as u64 + 2) * turn, "{count}: {took}");
    }
}

/// Each of them once took a whole turn, so a thousand links without an answer held up all others
/// for hours.
#[test]
fn a_crowd_that_starves_this_replica_costs_a_few_turns() {
    let mut crowd = Crowd::new(1, &[How::Silent; 60]);
    let turn = crowd.config.turn;
    let took = crowd.run(4 * turn);
    assert!(took <= 4 * turn, "{took}");
}

/// The honest peers arrive late, and write again and again.
#[test]
fn later_writes_of_honest_peers_are_pulled_as_well() {
    let others = [How::Silent, How::Dripping, How::Cells, How::Anew, How::Anew, How::Silent];
    let mut crowd = Crowd::new(2, &others);
    let turn = crowd.config.turn;
    crowd.run((others.len() as u64 + 2) * turn);
    for round in 1..10_u64 {
        let (other, _) = &mut crowd.honest[0];
        other.edit_at(0, |set| set.extend(round * 1_000..round * 1_000 + 10));
        let from = crowd.now;
        crowd.run(from + (others.len() as u64 + 2) * turn);
    }
}
