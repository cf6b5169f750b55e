//! Requests in which other nodes take part: the levels `quorum` and `all`, and `WAIT`.
//!
//! ```text
//! a request  ->  ask the others for their versions of its shards      until enough have answered, and this node covers them
//!            ->  execute it
//!            ->  ask the others whether the write is on their disks   until enough have confirmed it
//! ```
//!
//! Any two majorities have a node in common. So a read whose majority has answered sees every write
//! that an earlier majority has confirmed. Missing events arrive by the links, as always, so such a
//! read also repairs this node.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::Version;

use super::breaker::State;
use super::wire::Question;
use super::{Cluster, Event};
pub(crate) use crate::config::Consistency;
use crate::error::{Cause, Error, Shortfall};
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;
use crate::ticket::Ticket;

/// The maximum number of requests that wait for other nodes. More of them are refused at once, so
/// that a node that hangs does not tie up all connections of clients.
pub(crate) const MAX_WAITING: usize = 1_024;

impl Consistency {
    /// Returns the number of other nodes that must answer, given the number of all nodes.
    pub(crate) fn others(self, nodes: usize) -> usize {
        match self {
            Consistency::One => 0,
            // With this node, that is more than half.
            Consistency::Quorum => nodes / 2,
            Consistency::All => nodes.saturating_sub(1),
        }
    }
}

/// The answers that a request needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// The number follows the list of members, which a new node receives while the request waits.
    Level(Consistency),
    Nodes(usize),
}

/// A question to the other nodes, with their answers.
struct QuorumWait {
    /// The shards, each with the version that the others must have on the disk before they answer.
    /// It is empty if they are asked for their versions.
    shards: BTreeMap<usize, Version>,
    wanted: Wanted,
    /// The name of each node that has answered, and its versions.
    answers: BTreeMap<NodeId, (String, BTreeMap<usize, Version>)>,
    /// The timeout, in milliseconds since the Unix epoch.
    deadline: u64,
    ticket: Ticket,
}

/// The outcome of a question.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// The number of other nodes that have answered in time.
    pub(crate) answered: usize,
    /// `None` if they are enough.
    pub(crate) shortfall: Option<Box<Shortfall>>,
}

/// The questions of this node to the others.
#[derive(Default)]
pub(super) struct QuorumWaits {
    open: BTreeMap<u64, QuorumWait>,
    /// The number of the next question.
    next: u64,
    /// The questions that the next iteration examines. The others wait for an answer, or for a
    /// tick.
    due: BTreeSet<u64>,
}

impl QuorumWaits {
    /// Returns the first request from a number on that waits for other nodes: its number, and its
    /// questions.
    pub(super) fn first_from(&self, number: u64) -> Option<(u64, impl Iterator<Item = Question>)> {
        let (number, wait) = self.open.range(number..).next()?;
        Some((*number, wait.questions(*number)))
    }

    /// Schedules all waits for a check.
    pub(super) fn review(&mut self) {
        self.due.extend(self.open.keys());
    }

    pub(super) fn postpone(&mut self, millis: u64) {
        self.open.values_mut().for_each(|wait| wait.deadline = wait.deadline.saturating_add(millis));
    }

    /// Records the answer of another node: its version of a shard.
    pub(super) fn handle_answer(&mut self, id: NodeId, name: &str, answer: Question) {
        // An answer may arrive after the timeout.
        if let Some(wait) = self.open.get_mut(&answer.number) {
            // A node that has connected again answers again, perhaps from another address, and
            // counts once.
            let (_, versions) = wait.answers.entry(id).or_insert_with(|| (name.into(), BTreeMap::new()));
            versions.insert(answer.shard, answer.version);
            self.due.insert(answer.number);
        }
    }
}

impl QuorumWait {
    fn questions(&self, number: u64) -> impl Iterator<Item = Question> {
        self.shards.iter().map(move |(shard, version)| Question {
            number,
            shard: *shard,
            version: version.clone(),
        })
    }
}

impl Cluster {
    /// Asks the other nodes for their versions of some shards, or, with a version that is not
    /// empty, whether they have it on the disk. Returns the questions that JetStream must answer.
    pub(crate) fn ask(
        &mut self,
        ticket: Ticket,
        shards: BTreeMap<usize, Version>,
        wanted: Wanted,
        deadline: u64,
    ) -> Vec<Question> {
        let number = self.quorum_waits.next;
        self.quorum_waits.next += 1;
        let wait = QuorumWait { shards, wanted, answers: BTreeMap::new(), deadline, ticket };
        let asks_jetstream = self.has_jetstream() && self.needed(wanted) > 0;
        let questions = if asks_jetstream { wait.questions(number).collect() } else { Vec::new() };
        self.quorum_waits.open.insert(number, wait);
        self.quorum_waits.due.insert(number);
        questions
    }

    /// Returns the number of requests that wait for other nodes.
    pub(crate) fn waiting(&self) -> usize {
        self.quorum_waits.open.len()
    }

    /// Returns the number of waits since the start.
    #[cfg(test)]
    pub(crate) fn waits_begun(&self) -> u64 {
        self.quorum_waits.next
    }

    /// Drops the waits of clients that have left: `WAIT` may have no timeout.
    pub(crate) fn cancel(&mut self, tickets: &BTreeSet<Ticket>) {
        self.quorum_waits.open.retain(|_, wait| !tickets.contains(&wait.ticket));
    }

    /// Lets the wait of a client end in this iteration, with the answers that it has.
    pub(crate) fn time_out(&mut self, ticket: Ticket) {
        for (number, wait) in self.quorum_waits.open.iter_mut().filter(|(_, wait)| wait.ticket == ticket) {
            wait.deadline = 0;
            self.quorum_waits.due.insert(*number);
        }
    }

    /// Returns the number of other nodes that must answer.
    fn needed(&self, wanted: Wanted) -> usize {
        match wanted {
            // JetStream answers for a majority of its servers.
            Wanted::Level(Consistency::Quorum) if self.has_jetstream() => 1,
            // A salvage may have lost the list.
            Wanted::Level(level) => level.others(self.members.len().max(self.awaits_member().into()) + 1),
            Wanted::Nodes(nodes) => nodes,
        }
    }

    /// Fails if this node cannot offer a level.
    pub(crate) fn offers(&self, level: Consistency) -> Result<(), Error> {
        if level == Consistency::All && self.has_jetstream() { Err(Error::NoLevelAll) } else { Ok(()) }
    }

    /// Records that JetStream has answered a question. This node has the events of that answer.
    pub(crate) fn handle_stream_answer(&mut self, number: u64, shard: usize) {
        let (name, answer) = ("JetStream", Question { number, shard, version: Version::new() });
        self.quorum_waits.handle_answer(NodeId::of(name), name, answer);
    }

    /// Ends a question that JetStream cannot answer.
    pub(crate) fn abandon(&mut self, number: u64, cause: Cause) {
        self.end_wait(number, 0, Some(Shortfall::Engine(cause)));
    }

    fn end_wait(&mut self, number: u64, answered: usize, shortfall: Option<Shortfall>) {
        if let Some(wait) = self.quorum_waits.open.remove(&number) {
            let outcome = Outcome { answered, shortfall: shortfall.map(Box::new) };
            self.events.push_back(Event::QuorumEnded(wait.ticket, outcome));
        }
    }

    /// Returns true if all members have answered but those whose breakers are open.
    fn is_hopeless(&self, wanted: Wanted, answered: &BTreeSet<String>) -> bool {
        let is_done = |name: &String| answered.contains(name) || self.breaker(name) != State::Closed;
        // `WAIT` waits as long as it was asked to, as in Redis.
        matches!(wanted, Wanted::Level(_)) && !self.has_jetstream() && self.members.values().all(is_done)
    }

    /// Ends the questions that have enough answers, that will get no more, or whose time is over. An
    /// answer counts once this node covers the version in it.
    pub(super) fn end_quorum_waits(&mut self, keys: &Keyspace) {
        if self.quorum_waits.due.is_empty() {
            return;
        }
        for number in std::mem::take(&mut self.quorum_waits.due) {
            let Some(wait) = self.quorum_waits.open.get(&number) else { continue };
            let is_here =
                |(shard, version): (&usize, &Version)| keys.replica(*shard).version().covers(version);
            // A node that has answered for some of the shards may lack the writes in the others.
            let whole = wait.answers.iter().filter(|(id, (_, versions))| {
                versions.len() == wait.shards.len() && !self.retired.contains_key(id)
            });
            let (here, ahead): (Vec<_>, Vec<_>) =
                whole.partition(|(_, (_, versions))| versions.iter().all(is_here));
            // A node and its successor at the same address count once as well.
            let answered: BTreeSet<String> = here.into_iter().map(|(_, (name, _))| name.clone()).collect();
            let is_enough = answered.len() >= self.needed(wait.wanted);
            let has_failed = wait.deadline <= keys.now() || self.is_hopeless(wait.wanted, &answered);
            if !is_enough && !has_failed {
                // Any iteration may bring the missing events.
                if !ahead.is_empty() {
                    self.quorum_waits.due.insert(number);
                }
                continue;
            }
            let shortfall = (!is_enough).then(|| {
                if self.has_jetstream() {
                    return Shortfall::EngineTimeout;
                }
                let unknown = self.members.is_empty().then(|| "the members, whose list is not here".into());
                let missing = self.nodes().difference(&answered).cloned().chain(unknown).collect();
                Shortfall::Nodes { answered: answered.len() + 1, missing }
            });
            self.end_wait(number, answered.len(), shortfall);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_is_more_than_half() {
        let others = |level: Consistency| (1..=5).map(|nodes| level.others(nodes)).collect::<Vec<_>>();
        assert_eq!(others(Consistency::One), [0; 5]);
        assert_eq!(others(Consistency::Quorum), [0, 1, 1, 2, 2]);
        assert_eq!(others(Consistency::All), [0, 1, 2, 3, 4]);
    }
}
