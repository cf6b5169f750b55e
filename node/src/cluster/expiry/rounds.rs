//! The rounds of one shard, which decide what may be purged. No I/O, and no clock.
//!
//! ```text
//! this node   -- its version -->                 a member, which answers once it has that version
//!             <-- its version and its time --    the answer counts once that version is here
//! ```
//!
//! A member that has answered knows the entries that were asked about, and this node knows each
//! prolongation that the member has made before its time passed the deadline.
//!
//! | answered by | permits to purge |
//! |---|---|
//! | all members | expired entries and tombstones |
//! | a majority without replaced disks, and majorities have kept answering for the grace | expired values |
//! | a majority, and majorities have kept answering for the retention | expired entries and tombstones |

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rejoin::Version;

use crate::keyspace::expiry::Permit;
use crate::keyspace::members::NodeId;

/// The longest pause between two rounds that a majority answers, in milliseconds. After a longer one,
/// the grace begins again: this node may just have returned with a stale copy.
const MAX_GAP: u64 = 6_000;
/// The maximum number of rounds that wait for answers.
pub(crate) const MAX_OPEN: usize = 12;
/// The number of rounds that are kept for each waiting period, which limits their memory.
const STEPS: u64 = 64;

/// The waiting periods of permits, in milliseconds.
#[derive(Clone, Copy, Default)]
pub(crate) struct Periods {
    pub(crate) grace: u64,
    pub(crate) retention: u64,
    /// An additional wait, so that the nodes do not all purge the same entries.
    pub(crate) delay: u64,
}

/// The nodes that have answered a round.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(crate) enum Turnout {
    Minority,
    /// It is one only with nodes whose disks were replaced, and which may have forgotten a prolongation that an absent member has.
    DoubtfulMajority,
    Majority,
    All,
}

struct Round {
    number: u64,
    version: Version,
    /// The earliest time of the nodes that have answered.
    time: u64,
    /// The answers whose versions are not here yet.
    ahead: BTreeMap<NodeId, Version>,
    answered: BTreeSet<NodeId>,
}

#[derive(Default)]
pub(crate) struct Rounds {
    open: VecDeque<Round>,
    /// The numbers of the latest rounds that a majority, and that all members have answered; 0 if none.
    pub(crate) last_with_majority: u64,
    last_with_all: u64,
    /// The same for the last round that has begun a grace.
    last_with_grace: u64,
    /// The monotonic time at which a majority has last answered.
    majority_at: u64,
    /// The permits that wait, each since a monotonic time.
    complete: Waiting,
    in_grace: Waiting,
    in_retention: Waiting,
}

#[derive(Default)]
struct Waiting(VecDeque<(u64, Permit)>);

impl Waiting {
    fn push(&mut self, now: u64, period: u64, round: &Round, keeps_deadlines: bool) {
        if self.0.back().is_none_or(|(since, _)| since + period / STEPS <= now) {
            self.0.push_back((
                now,
                Permit { version: round.version.clone(), time: round.time, keeps_deadlines },
            ));
        }
    }

    /// Returns the latest permit that has waited for a period, and drops the earlier ones.
    fn pop(&mut self, now: u64, period: u64) -> Option<Permit> {
        let count = self.0.partition_point(|(since, _)| since + period <= now);
        self.0.drain(..count).next_back().map(|(_, permit)| permit)
    }
}

impl Rounds {
    /// Begins a round. Numbers grow, and begin with 1.
    pub(crate) fn begin(&mut self, number: u64, version: Version, time: u64) {
        if self.open.len() == MAX_OPEN {
            self.open.pop_front();
        }
        self.open.push_back(Round {
            number,
            version,
            time,
            ahead: BTreeMap::new(),
            answered: BTreeSet::new(),
        });
    }

    pub(crate) fn handle_answer(&mut self, number: u64, member: NodeId, version: Version, time: u64) {
        if let Some(round) = self.open.iter_mut().find(|round| round.number == number) {
            round.time = round.time.min(time);
            round.ahead.insert(member, version);
        }
    }

    /// Records that a majority could answer now, although none is asked.
    pub(crate) fn continue_grace(&mut self, now: u64) {
        if now <= self.majority_at + MAX_GAP {
            self.majority_at = now;
        }
    }

    /// Counts the answers that `version` covers, and returns the permits that are due.
    pub(crate) fn poll(
        &mut self,
        now: u64,
        version: &Version,
        periods: Periods,
        judge: impl Fn(&BTreeSet<NodeId>) -> Turnout,
    ) -> Vec<Permit> {
        let Periods { grace, retention, delay } = periods;
        if self.majority_at + MAX_GAP < now {
            (self.in_grace, self.in_retention) = Default::default();
        }
        let mut has_majority = false;
        for round in &mut self.open {
            round.ahead.retain(|member, theirs| {
                let is_here = version.covers(theirs);
                round.answered.extend(is_here.then_some(*member));
                !is_here
            });
            let turnout = judge(&round.answered);
            if turnout >= Turnout::Majority && round.number > self.last_with_grace {
                self.last_with_grace = round.number;
                self.in_grace.push(now, grace, round, true);
            }
            if turnout >= Turnout::DoubtfulMajority && round.number > self.last_with_majority {
                (self.last_with_majority, self.majority_at, has_majority) = (round.number, now, true);
                self.in_retention.push(now, retention, round, false);
            }
            if turnout == Turnout::All && round.number > self.last_with_all {
                self.last_with_all = round.number;
                self.complete.push(now, delay, round, false);
            }
        }
        self.open.retain(|round| round.number > self.last_with_all);
        // Only an answer shows that the majority has lasted until now.
        let ripe = |waiting: &mut Waiting, period| has_majority.then(|| waiting.pop(now, period + delay))?;
        let permits = [
            self.complete.pop(now, delay),
            ripe(&mut self.in_grace, grace),
            ripe(&mut self.in_retention, retention),
        ];
        permits.into_iter().flatten().collect()
    }
}
