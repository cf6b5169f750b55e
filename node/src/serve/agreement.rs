//! Requests in which other nodes take part: the levels `quorum` and `all`, and `WAIT`.
//!
//! ```text
//! a request  ->  ask the others for their versions of its shards      until enough have answered, and this node covers them
//!            ->  carry it out
//!            ->  ask the others whether the write is on their disks   until enough have confirmed it
//! ```
//!
//! Any two majorities have a node in common. So a read whose majority has answered sees every write
//! that an earlier majority has confirmed. Missing events arrive by the links, as always, so such a
//! read also repairs this node.

use std::collections::{BTreeMap, BTreeSet};

use rejoin::Version;
use tokio::sync::oneshot;

use super::server::Server;

/// The number of nodes that take part in a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Level {
    /// This node alone.
    #[default]
    One,
    /// More than half of all nodes.
    Quorum,
    All,
}

impl Level {
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "one" => Some(Level::One),
            "quorum" => Some(Level::Quorum),
            "all" => Some(Level::All),
            _ => None,
        }
    }

    /// Returns the number of other nodes that must answer, given the number of all nodes.
    fn others(self, nodes: usize) -> usize {
        match self {
            Level::One => 0,
            // With this node, that is more than half.
            Level::Quorum => nodes / 2,
            Level::All => nodes.saturating_sub(1),
        }
    }
}

/// A question to the other nodes, with their answers.
#[derive(Debug)]
pub(crate) struct Agreement {
    /// The shards, each with the version that the others must have on the disk before they answer.
    /// It is empty if they are asked for their versions.
    shards: BTreeMap<usize, Version>,
    /// The number of answers that are needed.
    wanted: usize,
    answers: BTreeMap<String, BTreeMap<usize, Version>>,
    /// The timeout, in milliseconds since the Unix epoch.
    until: u64,
    asker: Asker,
}

#[derive(Debug)]
pub(crate) enum Asker {
    /// A Redis client: its slot and its id.
    Client(usize, u64),
    Task(oneshot::Sender<Outcome>),
}

/// The outcome of a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) is_enough: bool,
    /// The nodes that have answered in time.
    pub(crate) answered: BTreeSet<String>,
    /// The nodes that have not.
    pub(crate) missing: BTreeSet<String>,
    /// The reason, if the number of answers is not it.
    pub(crate) problem: Option<String>,
}

impl Outcome {
    /// Returns the message for a write that too few have confirmed.
    pub(crate) fn unconfirmed(&self) -> String {
        let but = if self.problem.is_some() { "but" } else { "but only" };
        format!("the write is stored here and will spread, {but} {self}")
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(problem) = &self.problem {
            return f.write_str(problem);
        }
        let names = |names: &BTreeSet<String>| names.iter().cloned().collect::<Vec<_>>().join(", ");
        // This node counts as one that has answered.
        let all = self.answered.len() + self.missing.len() + 1;
        write!(
            f,
            "{} of {all} nodes have answered; missing: {}",
            self.answered.len() + 1,
            names(&self.missing)
        )
    }
}

/// The questions of this node to the others.
#[derive(Debug, Default)]
pub(crate) struct Agreements {
    open: BTreeMap<u64, Agreement>,
    next: u64,
    /// Questions that are not sent yet.
    pub(crate) new: Vec<Question>,
    /// The Redis clients whose questions have ended, with the outcomes.
    pub(crate) ended: Vec<(usize, u64, Outcome)>,
}

/// A question as it is sent: its number, the shard, and the version that the other node must cover.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) number: u64,
    pub(crate) shard: usize,
    pub(crate) version: Version,
}

impl Agreements {
    fn end(&mut self, asker: Asker, outcome: Outcome) {
        match asker {
            Asker::Client(slot, id) => self.ended.push((slot, id, outcome)),
            Asker::Task(answer) => drop(answer.send(outcome)),
        }
    }

    /// Returns the questions that have not ended.
    pub(crate) fn open(&self) -> impl Iterator<Item = Question> {
        self.open.iter().flat_map(|(number, agreement)| agreement.questions(*number))
    }
}

impl Agreement {
    fn questions(&self, number: u64) -> impl Iterator<Item = Question> {
        self.shards.iter().map(move |(shard, version)| Question {
            number,
            shard: *shard,
            version: version.clone(),
        })
    }
}

impl Server {
    /// Asks the other nodes for their versions of some shards, or, with a version that is not
    /// empty, whether they have it on the disk. `wanted` is the number of answers that are needed.
    pub(crate) fn ask(&mut self, shards: BTreeMap<usize, Version>, wanted: usize, until: u64, asker: Asker) {
        let number = self.agreements.next;
        self.agreements.next += 1;
        let agreement = Agreement { shards, wanted, answers: BTreeMap::new(), until, asker };
        if wanted > 0 {
            self.agreements.new.extend(agreement.questions(number));
        }
        self.agreements.open.insert(number, agreement);
        self.ask_engine();
    }

    /// Returns the number of other nodes that a level needs.
    pub(crate) fn others(&self, level: Level) -> usize {
        match level {
            // The engine answers for a majority of its servers.
            Level::Quorum if self.engine.is_some() => 1,
            _ => level.others(self.nodes().len() + 1),
        }
    }

    /// Fails if this node cannot offer a level.
    pub(crate) fn offers(&self, level: Level) -> Result<(), &'static str> {
        if level == Level::All && self.engine.is_some() {
            return Err(
                "the level `all` needs links between all nodes, and these nodes share an engine: use `quorum`",
            );
        }
        Ok(())
    }

    /// Records the answer of another node: its version of a shard.
    pub(crate) fn answered(&mut self, name: &str, number: u64, shard: usize, version: Version) {
        // An answer may arrive after the timeout.
        if let Some(agreement) = self.agreements.open.get_mut(&number) {
            // A node that has connected again answers again, and counts once.
            agreement.answers.entry(name.into()).or_default().insert(shard, version);
        }
    }

    /// Ends a question that cannot be answered.
    pub(crate) fn abandon(&mut self, number: u64, problem: String) {
        if let Some(agreement) = self.agreements.open.remove(&number) {
            let (answered, missing) = Default::default();
            self.agreements.end(
                agreement.asker,
                Outcome { is_enough: false, answered, missing, problem: Some(problem) },
            );
        }
    }

    /// Ends the questions that have enough answers, or whose time is over. An answer counts once
    /// this node covers the version in it. Returns the next timeout.
    pub(crate) fn end_agreements(&mut self) -> Option<u64> {
        // This runs in each turn, and usually no request waits.
        if self.agreements.open.is_empty() {
            return None;
        }
        let (keys, now) = (&self.keys, self.keys.now);
        let count = |agreement: &Agreement| -> BTreeSet<String> {
            let is_here = |(shard, version): (&usize, &Version)| keys.all[*shard].version().covers(version);
            let each = agreement.answers.iter().filter(|(_, versions)| {
                // A node that has answered for some of the shards may lack the writes in the
                // others.
                versions.len() == agreement.shards.len() && versions.iter().all(is_here)
            });
            each.map(|(name, _)| name.clone()).collect()
        };
        let mut over = Vec::new();
        for (number, agreement) in &self.agreements.open {
            let answered = count(agreement);
            if answered.len() >= agreement.wanted || agreement.until <= now {
                over.push((*number, answered));
            }
        }
        for (number, answered) in over {
            let Some(agreement) = self.agreements.open.remove(&number) else { continue };
            let missing = self.nodes().difference(&answered).cloned().collect();
            let is_enough = answered.len() >= agreement.wanted;
            let problem =
                (self.engine.is_some() && !is_enough).then(|| "the engine has not answered in time".into());
            self.agreements.end(agreement.asker, Outcome { is_enough, answered, missing, problem });
        }
        self.agreements.open.values().map(|agreement| agreement.until).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_is_more_than_half() {
        let others = |level: Level| (1..=5).map(|nodes| level.others(nodes)).collect::<Vec<_>>();
        assert_eq!(others(Level::One), [0; 5]);
        assert_eq!(others(Level::Quorum), [0, 1, 1, 2, 2]);
        assert_eq!(others(Level::All), [0, 1, 2, 3, 4]);
    }
}
