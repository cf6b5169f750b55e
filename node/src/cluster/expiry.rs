//! Expiry. An entry is invisible from its deadline on, which takes no write. Purging it is a write,
//! and would destroy a prolongation that this node has not received. So a node never purges on the
//! strength of its own copy. docs/redis.md states the promises.
//!
//! ```text
//! clock    the time of the node, which one wrong system clock does not move
//! rounds   questions to the other members, whose answers permit a purge
//! ```
//!
//! Nothing here does I/O or reads a clock. [`entry`](crate::keyspace::entry) has the rules for writes.

pub(crate) mod clock;
pub(crate) mod rounds;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rejoin::Version;
use tracing::{info, warn};

use self::clock::{Clock, Reading};
use self::rounds::{Periods, Rounds, Turnout};
use super::membership::MemberState;
use super::wire::Question;
use super::{Cluster, Streams};
use crate::keyspace::Keyspace;
use crate::keyspace::expiry::{Permit, Slot};
use crate::keyspace::members::NodeId;

/// The time between two rounds, in milliseconds.
const INTERVAL: u64 = 1_000;
/// The time for which a node leaves a purge to the member before it, in milliseconds.
const STAGGER: u64 = 1_500;
/// The difference between two clocks from which on it is logged, in milliseconds.
const MAX_CLOCK_OFFSET: u64 = 2_000;
/// The name of JetStream among the nodes that have answered a round.
const JETSTREAM: NodeId = NodeId(0);

#[derive(Default)]
pub(super) struct Expiry {
    clock: Clock,
    /// The system clock less the monotonic one, and its distance from the node's time, at the last tick.
    system_offset: u64,
    clock_offset: u64,
    /// True if a majority of the clocks agrees with the time, or if it is that of JetStream.
    pub(super) has_checked_time: bool,
    /// The nodes whose clocks were logged as wrong.
    wrong_clocks: BTreeSet<NodeId>,
    /// The shards that need rounds.
    pub(super) rounds: BTreeMap<usize, Rounds>,
    /// The number of the latest round, and the monotonic time of the next.
    number: u64,
    pub(super) next_at: u64,
    /// The questions that are still to be sent to the other nodes.
    pub(super) questions: Vec<Question>,
    /// The round of each shard that waits for JetStream, with the number of its request to the
    /// sync task.
    at_jetstream: BTreeMap<usize, (Question, Option<u64>)>,
    /// The purges under way: the shard, the permit, and the last entry that was visited.
    purges: VecDeque<(usize, Permit, Option<Slot>)>,
}

impl Expiry {
    pub(super) fn new(system_clock: u64) -> Self {
        Expiry { clock: Clock::new(system_clock), system_offset: system_clock, ..Expiry::default() }
    }

    pub(super) fn system_clock(&self, uptime: u64) -> u64 {
        self.system_offset.wrapping_add(uptime)
    }

    /// Returns true if the event loop must call [`Cluster::purge`] again at once.
    pub(super) fn is_purging(&self) -> bool {
        !self.purges.is_empty()
    }

    pub(super) fn handle_answer(&mut self, member: NodeId, answer: Question, time: u64) {
        if let Some(rounds) = self.rounds.get_mut(&answer.shard) {
            rounds.handle_answer(answer.number, member, answer.version, time);
        }
    }
}

impl Cluster {
    /// Returns the distance of the system clock from the time in use, in milliseconds.
    pub(crate) fn clock_offset(&self) -> u64 {
        self.expiry.clock_offset
    }

    /// Returns false while the time in use may be that of one wrong clock.
    pub(crate) fn has_checked_time(&self) -> bool {
        self.expiry.has_checked_time
    }

    /// Advances the monotonic time within an iteration. The time of the keys stays.
    pub(crate) fn set_uptime(&mut self, uptime: u64) {
        self.uptime = uptime;
    }

    /// Sets the time for an iteration of the event loop. A node alone has exactly the time of its system,
    /// which clients on the same machine compare it with.
    pub(crate) fn set_time(&mut self, keys: &mut Keyspace, uptime: u64, system_clock: u64) {
        if self.has_no_others() {
            self.expiry.clock = Clock::new(system_clock.wrapping_sub(uptime));
        }
        self.uptime = uptime;
        keys.set_now(self.expiry.clock.at(uptime));
    }

    /// Follows the clock of JetStream, which was read after the monotonic time `sent`.
    pub(crate) fn handle_stream_clock(&mut self, time: u64, sent: u64) {
        self.expiry.clock.follow(Reading::new(time, sent, self.uptime));
        self.expiry.has_checked_time = true;
    }

    fn has_no_others(&self) -> bool {
        self.members.is_empty() && !self.has_jetstream()
    }

    /// Handles a reading of this node's system clock. It is called at each tick.
    pub(super) fn handle_system_clock(&mut self, time: u64, before: u64) {
        let reading = Reading::new(time, before, self.uptime);
        if !self.has_jetstream() {
            let members = self.members.len() + 1;
            self.expiry.clock.follow_majority(reading, members);
            self.expiry.has_checked_time =
                self.expiry.clock.agreeing(reading, MAX_CLOCK_OFFSET) > members / 2;
        }
        self.expiry.system_offset = time.wrapping_sub(self.uptime);
        self.expiry.clock_offset = self.expiry.clock.distance(reading);
        self.check_clock(self.id(), "this node", reading);
    }

    /// Handles a reading of a peer's system clock.
    pub(super) fn handle_peer_clock(&mut self, peer: NodeId, name: &str, reading: Reading) {
        if !self.has_jetstream() {
            self.expiry.clock.handle_reading(peer, reading);
        }
        self.check_clock(peer, name, reading);
    }

    fn check_clock(&mut self, id: NodeId, name: &str, reading: Reading) {
        let millis = self.expiry.clock.distance(reading);
        if millis > MAX_CLOCK_OFFSET && self.expiry.wrong_clocks.insert(id) {
            warn!(millis, "wrong clock: the system clock of {name} differs from the time in use here");
        } else if millis <= MAX_CLOCK_OFFSET / 2 && self.expiry.wrong_clocks.remove(&id) {
            info!("the system clock of {name} agrees with the time in use here again");
        }
    }

    /// Begins rounds, counts their answers, and queues the purges that they permit. It is called at
    /// each tick.
    pub(super) fn run_rounds(&mut self, keys: &mut Keyspace, streams: Option<&dyn Streams>) {
        // A purge is a write, and a backup may be a stale copy of a store whose members are not known yet.
        if self.member_state() != MemberState::Member || self.may_have_members(self.periods.grace) {
            self.expiry.purges.clear();
            self.expiry.rounds.clear();
            return;
        }
        if self.has_no_others() || self.uptime >= self.expiry.next_at {
            self.begin_rounds(keys);
        }
        self.poll_streams(keys, streams);
        // Any number of nodes may write to the shards of JetStream, and no list has all of them.
        let (members, knows_all, me) = (&self.members, !self.store_has_jetstream(keys), self.id());
        let peers = self.links.all.values().filter(|open| open.reports[0].is_none()).map(|open| open.peer.id);
        // A node that was only added has nothing that it could have forgotten.
        let is_successor = |id: &NodeId| {
            let address = members.get(id).unwrap_or(&self.name);
            self.retired.values().any(|former| former == address)
        };
        let copies: Vec<NodeId> =
            peers.chain(self.is_older_copy(keys).then_some(me)).filter(is_successor).collect();
        let judge = |answered: &BTreeSet<NodeId>| {
            if streams.is_some() {
                return if answered.contains(&JETSTREAM) { Turnout::Majority } else { Turnout::Minority };
            }
            let is_present = |id: &NodeId| *id == me || answered.contains(id) && members.contains_key(id);
            let count = 1 + members.keys().filter(|id| is_present(id)).count();
            let is_majority = |count: usize| 2 * count > members.len() + 1;
            if knows_all && count > members.len() {
                Turnout::All
            } else if !is_majority(count) {
                Turnout::Minority
            } else if is_majority(count - copies.iter().filter(|id| is_present(id)).count())
                // A member that has never registered has no prolongation.
                || keys.listed().all(|id| is_present(&id))
            {
                Turnout::Majority
            } else {
                Turnout::DoubtfulMajority
            }
        };
        let rank = members.keys().filter(|id| **id < me).count();
        for (&shard, rounds) in &mut self.expiry.rounds {
            // Other nodes can publish a prolongation as long as the stream works, whoever reads it.
            if streams.is_some_and(|streams| streams.is_closed_and_reachable(shard)) {
                rounds.continue_grace(self.uptime);
            }
            let delay = ((rank + shard) % (members.len() + 1)).min(2) as u64 * STAGGER;
            let periods = Periods { delay, ..self.periods };
            for permit in rounds.poll(self.uptime, keys.replica(shard).version(), periods, judge) {
                let is_same = |(at, other, _): &(usize, Permit, _)| {
                    *at == shard && other.keeps_deadlines == permit.keeps_deadlines
                };
                // A slow purge must not let permits pile up. Later ones cover the same entries.
                if !self.expiry.purges.iter().any(is_same) {
                    self.expiry.purges.push_back((shard, permit, None));
                }
            }
        }
    }

    fn begin_rounds(&mut self, keys: &Keyspace) {
        let has_jetstream = self.has_jetstream();
        let asks_all = !has_jetstream && self.catch_up.is_starting;
        let expiry = &mut self.expiry;
        (expiry.number, expiry.next_at) = (expiry.number + 1, self.uptime + INTERVAL);
        let is_needed =
            |shard: usize| keys.loaded().contains(shard) && (asks_all || keys.has_invisible(shard));
        expiry.rounds.retain(|shard, _| is_needed(*shard) || !keys.loaded().contains(*shard));
        expiry.at_jetstream.retain(|shard, _| is_needed(*shard));
        for shard in keys.loaded().members().iter().copied().filter(|root| *root < keys.shards().len()) {
            if !is_needed(shard) || expiry.at_jetstream.contains_key(&shard) {
                continue;
            }
            let (number, version) = (expiry.number, keys.replica(shard).version().clone());
            expiry.rounds.entry(shard).or_default().begin(number, version.clone(), keys.now());
            let question = Question { number, shard, version };
            if has_jetstream {
                expiry.at_jetstream.insert(shard, (question, None));
            } else {
                expiry.questions.push(question);
            }
        }
    }

    /// Answers the rounds whose version the stream has, once it was read to its end after that.
    fn poll_streams(&mut self, keys: &Keyspace, streams: Option<&dyn Streams>) {
        // Until then the time may be that of a wrong system clock.
        let Some(streams) = streams.filter(|streams| streams.has_time()) else { return };
        let Expiry { at_jetstream, rounds, .. } = &mut self.expiry;
        at_jetstream.retain(|shard, (question, request)| {
            let is_answered = streams.has_read(*shard, &question.version, request);
            if is_answered && let Some(rounds) = rounds.get_mut(shard) {
                rounds.handle_answer(question.number, JETSTREAM, Version::new(), keys.now());
            }
            !is_answered
        });
    }

    /// Returns the number of the next round.
    pub(crate) fn next_round(&self) -> u64 {
        self.expiry.number + 1
    }

    /// Returns true once a round from `first` on has purged in a shard what it permits.
    pub(crate) fn has_purged(&self, keys: &Keyspace, shard: usize, first: u64) -> bool {
        let Expiry { rounds, purges, .. } = &self.expiry;
        !keys.has_invisible(shard)
            || rounds.get(&shard).is_some_and(|rounds| rounds.last_with_majority >= first)
                && purges.iter().all(|(other, ..)| *other != shard)
    }

    /// Drops the rounds of the shards that were closed. Their permits continue to wait.
    pub(crate) fn drop_closed_rounds(&mut self, keys: &Keyspace) {
        let Expiry { at_jetstream, purges, .. } = &mut self.expiry;
        at_jetstream.retain(|shard, _| keys.loaded().contains(*shard));
        purges.retain(|(shard, ..)| keys.loaded().contains(*shard));
    }

    /// Purges some entries: a few milliseconds of work, or as much as it takes to keep pace with the writes.
    pub(super) fn purge(&mut self, keys: &mut Keyspace) {
        while let Some((shard, permit, last)) = self.expiry.purges.pop_front()
            && self.may_write(keys).is_ok()
        {
            let own = self.own_writers(keys).cloned();
            let last = keys.purge(shard, &permit, last.as_ref(), own.as_ref());
            if last.is_some() {
                self.expiry.purges.push_back((shard, permit, last));
            }
            if keys.pace().to_purge == 0 {
                break;
            }
        }
    }
}
