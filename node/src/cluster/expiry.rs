//! Expiry. An entry is invisible from its deadline on, which takes no write. Purging it is a write,
//! and would destroy a prolongation that this node has not received. So a node never purges on the
//! strength of its own copy. docs/redis.md states the promises.
//!
//! ```text
//! clock    the time of the node, which one wrong system clock does not move
//! index    the entries of a shard that expire, or have no value
//! rounds   questions to the other members, whose answers permit a purge
//! ```
//!
//! Nothing here does I/O or reads a clock. [`value`](crate::keyspace::entry) has the rules for writes.

pub(crate) mod clock;
pub(crate) mod rounds;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rejoin::Version;
use tracing::{info, warn};

use self::clock::{Clock, Reading};
use self::rounds::{Periods, Permit, Rounds};
use super::membership::MemberState;
use super::quorum::Question;
use crate::db::Db;
use crate::keyspace::expiry::Slot;
use crate::storage::identity::NodeId;

/// The time between two rounds, in milliseconds.
const INTERVAL: u64 = 1_000;
/// The time for which a node leaves a purge to the member before it, in milliseconds.
const STAGGER: u64 = 1_500;
/// The difference between two clocks from which on it is logged, in milliseconds.
const MAX_CLOCK_OFFSET: u64 = 2_000;
/// The name of the engine among the nodes that have answered a round.
const ENGINE: NodeId = NodeId(0);

#[derive(Debug)]
pub(crate) struct Expiry {
    pub(crate) clock: Clock,
    /// The monotonic time of this iteration of the event loop, in milliseconds since the start.
    pub(crate) uptime: u64,
    /// The system clock less the monotonic one, and its distance from the node's time, at the last tick.
    system_offset: u64,
    pub(crate) clock_offset: u64,
    /// True if a majority of the clocks agrees with the time.
    pub(crate) has_checked_time: bool,
    /// The nodes whose clocks were logged as wrong.
    wrong_clocks: BTreeSet<NodeId>,
    /// The shards that need rounds.
    pub(crate) rounds: BTreeMap<usize, Rounds>,
    /// The number of the latest round, and the monotonic time of the next.
    pub(crate) number: u64,
    pub(crate) next_at: u64,
    /// The questions that are still to be sent to the other nodes.
    pub(crate) questions: Vec<Question>,
    /// The round of each shard that waits for the engine, with the number of its request to the
    /// sync task.
    at_engine: BTreeMap<usize, (Question, Option<u64>)>,
    /// The purges under way: the shard, the permit, and the last entry that was visited.
    purges: VecDeque<(usize, Permit, Option<Slot>)>,
}

impl Expiry {
    pub(crate) fn new(system_clock: u64) -> Self {
        Expiry {
            clock: Clock::new(system_clock),
            uptime: 0,
            system_offset: system_clock,
            clock_offset: 0,
            has_checked_time: false,
            wrong_clocks: BTreeSet::new(),
            rounds: BTreeMap::new(),
            number: 0,
            next_at: 0,
            questions: Vec::new(),
            at_engine: BTreeMap::new(),
            purges: VecDeque::new(),
        }
    }

    pub(crate) fn system_clock(&self) -> u64 {
        self.system_offset.wrapping_add(self.uptime)
    }

    /// Returns true if the event loop must call [`Db::purge`] again at once.
    pub(crate) fn is_purging(&self) -> bool {
        !self.purges.is_empty()
    }

    pub(crate) fn handle_answer(&mut self, member: NodeId, answer: Question, time: u64) {
        if let Some(rounds) = self.rounds.get_mut(&answer.shard) {
            rounds.handle_answer(answer.number, member, answer.version, time);
        }
    }
}

impl Db {
    /// Sets the time from the monotonic clock.
    pub(crate) fn set_uptime(&mut self, uptime: u64) {
        (self.expiry.uptime, self.keys.now) = (uptime, self.expiry.clock.at(uptime));
    }

    /// Sets the time for an iteration of the event loop. A node alone has exactly the time of its system,
    /// which clients on the same machine compare it with.
    pub(crate) fn set_time(&mut self, uptime: u64, system_clock: impl FnOnce() -> u64) {
        if self.has_no_others() {
            self.expiry.clock = Clock::new(system_clock().wrapping_sub(uptime));
        }
        self.set_uptime(uptime);
    }

    fn has_no_others(&self) -> bool {
        self.cluster.members.is_empty() && self.engine.is_none()
    }

    /// Handles a reading of this node's system clock. It is called at each tick.
    pub(crate) fn handle_system_clock(&mut self, time: u64, before: u64, after: u64) {
        let reading = Reading::new(time, before, after);
        if self.engine.is_none() {
            let members = self.cluster.members.len() + 1;
            self.expiry.clock.follow_majority(reading, members);
            self.expiry.has_checked_time =
                self.expiry.clock.agreeing(reading, MAX_CLOCK_OFFSET) > members / 2;
        }
        self.expiry.uptime = after;
        self.expiry.system_offset = time.wrapping_sub(after);
        self.expiry.clock_offset = self.expiry.clock.distance(reading);
        self.check_clock(self.id(), "this node", reading);
    }

    /// Handles a reading of a peer's system clock.
    pub(crate) fn handle_peer_clock(&mut self, peer: NodeId, name: &str, reading: Reading) {
        if self.engine.is_none() {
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
    pub(crate) fn run_rounds(&mut self) {
        self.keys.advance_indexes();
        // A purge is a write, and a backup may be a stale copy of a store whose members are not known yet.
        if self.member_state() != MemberState::Member || self.may_have_members(self.node.periods.grace) {
            self.expiry.purges.clear();
            self.expiry.rounds.clear();
            return;
        }
        if self.has_no_others() || self.expiry.uptime >= self.expiry.next_at {
            self.begin_rounds();
        }
        self.poll_engine();
        // Any number of nodes may write to the shards of an engine, and no list has all of them.
        let (members, knows_all, me) = (&self.cluster.members, !self.store_has_engine(), self.id());
        let judge = |answered: &BTreeSet<NodeId>| {
            if self.engine.is_some() {
                return (answered.contains(&ENGINE), false);
            }
            let count = members.keys().filter(|id| answered.contains(id)).count();
            (count >= members.len().div_ceil(2), knows_all && count == members.len())
        };
        let rank = members.keys().filter(|id| **id < me).count();
        for (&shard, rounds) in &mut self.expiry.rounds {
            // Other nodes can publish a prolongation as long as the stream works, whoever reads it.
            if self.engine.as_ref().is_some_and(|places| places.is_closed_and_reachable(shard)) {
                rounds.continue_grace(self.expiry.uptime);
            }
            let delay = ((rank + shard) % (members.len() + 1)).min(2) as u64 * STAGGER;
            let periods = Periods { delay, ..self.node.periods };
            for permit in rounds.poll(self.expiry.uptime, self.keys.all[shard].version(), periods, judge) {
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

    fn begin_rounds(&mut self) {
        let asks_all = self.engine.is_none() && self.catch_up.is_starting;
        let (expiry, keys) = (&mut self.expiry, &self.keys);
        (expiry.number, expiry.next_at) = (expiry.number + 1, expiry.uptime + INTERVAL);
        let is_needed = |shard: usize| keys.loaded.contains(shard) && (asks_all || keys.has_invisible(shard));
        expiry.rounds.retain(|shard, _| is_needed(*shard) || !keys.loaded.contains(*shard));
        expiry.at_engine.retain(|shard, _| is_needed(*shard));
        for shard in keys.loaded.members().iter().copied().filter(|root| *root < keys.all.len()) {
            if !is_needed(shard) || expiry.at_engine.contains_key(&shard) {
                continue;
            }
            let (number, version) = (expiry.number, keys.all[shard].version().clone());
            expiry.rounds.entry(shard).or_default().begin(number, version.clone(), keys.now);
            let question = Question { number, shard, version };
            if self.engine.is_some() {
                expiry.at_engine.insert(shard, (question, None));
            } else {
                expiry.questions.push(question);
            }
        }
    }

    /// Answers the rounds whose version the stream has, once it was read to its end after that.
    fn poll_engine(&mut self) {
        // Until then the time may be that of a wrong system clock.
        let Some(places) = self.engine.as_mut().filter(|places| places.has_time) else { return };
        let Expiry { at_engine, rounds, .. } = &mut self.expiry;
        at_engine.retain(|shard, (question, request)| {
            let is_answered = places.has_read(*shard, &question.version, request);
            if is_answered && let Some(rounds) = rounds.get_mut(shard) {
                rounds.handle_answer(question.number, ENGINE, Version::new(), self.keys.now);
            }
            !is_answered
        });
    }

    /// Returns true once a round from `first` on has purged in a shard what it permits.
    pub(crate) fn has_purged(&self, shard: usize, first: u64) -> bool {
        let Expiry { rounds, purges, .. } = &self.expiry;
        !self.keys.has_invisible(shard)
            || rounds.get(&shard).is_some_and(|rounds| rounds.last_with_majority >= first)
                && purges.iter().all(|(other, ..)| *other != shard)
    }

    /// Drops the rounds of the shards that were closed. Their permits continue to wait.
    pub(crate) fn drop_closed_rounds(&mut self) {
        let Expiry { at_engine, purges, .. } = &mut self.expiry;
        at_engine.retain(|shard, _| self.keys.loaded.contains(*shard));
        purges.retain(|(shard, ..)| self.keys.loaded.contains(*shard));
    }

    /// Purges some entries: a few milliseconds of work.
    pub(crate) fn purge(&mut self) {
        let Some((shard, permit, last)) = self.expiry.purges.pop_front() else { return };
        if self.may_write().is_err() {
            return;
        }
        let own = self.own_writers().cloned();
        let last = self.keys.purge(shard, &permit, last.as_ref(), own.as_ref());
        if last.is_some() {
            self.expiry.purges.push_back((shard, permit, last));
        }
    }
}
