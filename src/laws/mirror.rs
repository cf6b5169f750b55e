//! The law of watchers: a plain copy that replays the differences reads as the replica does.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;

use super::history::{History, search};
use super::ids::Ids;
use super::story::name;
use super::{Failure, Law};
use crate::causality::Version;
use crate::codec::Columns;
use crate::kernel::{Causal, Delta, Handle};
use crate::lattice::Lattice;
use crate::observe::{Diff, Observe, Update, Watcher};
use crate::replica::{LogBounds, Replica, UndoLog};
use crate::sync::{Config, Link};

/// A type under test that can be [watched](crate::Replica::watch), with a plain copy of it.
///
/// ```
/// use rejoin::laws::{self, Mirror};
/// use rejoin::observe::Diff;
/// use rejoin::kernel::Handle;
/// use rejoin::{Causal, Text};
///
/// struct Editor;
///
/// impl Mirror for Editor {
///     type Data = Text;
///     type Mutation = (usize, &'static str);
///     type Reading = String;
///
///     fn mutations(&self) -> Vec<Self::Mutation> {
///         vec![(0, "tea"), (1, "é"), (2, "")]
///     }
///     fn write(&self, text: &mut Handle<'_, Text>, (removed, inserted): &Self::Mutation) {
///         text.replace(0..text.len().min(*removed), inserted);
///     }
///     fn read(&self, text: &Causal<Text>) -> String {
///         text.to_string()
///     }
///     fn replay(&self, shown: &mut String, splices: Diff<Text>) -> bool {
///         splices.iter().all(|splice| splice.apply_to(shown))
///     }
/// }
///
/// laws::check_mirror(&Editor);
/// ```
pub trait Mirror {
    /// The replicated data. A record must derive `Observe` and `Codec`.
    type Data: Observe + Columns;
    /// A mutation.
    type Mutation: Debug;
    /// The plain copy: the value that a user sees.
    type Reading: PartialEq + Debug;

    /// Returns the mutations to try: at least one and up to 256, on few elements, so that replicas
    /// conflict.
    fn mutations(&self) -> Vec<Self::Mutation>;

    /// Performs a mutation within a transaction.
    fn write(&self, data: &mut Handle<'_, Self::Data>, mutation: &Self::Mutation);

    /// Returns the value that a user sees.
    fn read(&self, state: &Causal<Self::Data>) -> Self::Reading;

    /// Updates the copy by a difference. Returns false if the difference does not fit it, such as
    /// the removal of a member that the copy lacks.
    fn replay(&self, copy: &mut Self::Reading, diff: Diff<Self::Data>) -> bool;
}

/// Checks [`Law::Mirror`] on 200 random histories.
///
/// Changes reach the replicas by every path: transactions, undo and redo; deltas that are late,
/// repeated, joined, cut or partly known; [`since`](Replica::since); joined states; and links, which
/// send from logs or compare states. Replicas settle, and run with and without a log.
///
/// The environment variables are those of [`check`](super::check).
///
/// # Panics
///
/// If the law is broken: with the shortest history that was found, the readings, and the seed.
#[cfg(feature = "std")]
pub fn check_mirror<M: Mirror>(mirror: &M) {
    super::history::with_settings(|histories, seed| check_mirror_with(mirror, histories, seed));
}

/// Checks [`Law::Mirror`] on a number of random histories from a seed.
///
/// # Errors
///
/// The shortest history that was found.
pub fn check_mirror_with<M: Mirror>(mirror: &M, histories: u64, seed: u64) -> Result<(), Failure> {
    search(histories, seed, &|history| run_mirror(mirror, history))
}

/// Runs one history, and checks [`Law::Mirror`] after every step.
///
/// # Errors
///
/// The history up to the step after which a copy differs from its replica.
pub fn run_mirror<M: Mirror>(mirror: &M, history: &History) -> Result<(), Failure> {
    let ids = Ids::new(history.replicas);
    let new = |n| Watched::new(mirror, Replica::with_ids(Causal::default(), move || ids.id(n)));
    let mut world = World {
        mirror,
        mutations: mirror.mutations(),
        replicas: (0..2 + usize::from(history.replicas % 3)).map(new).collect(),
        ids,
        deltas: Vec::new(),
        versions: Vec::from([Version::new()]),
        story: Vec::new(),
    };
    for step in &history.steps {
        let line = world.take(*step);
        world.story.extend(line);
        for (n, watched) in world.replicas.iter_mut().enumerate() {
            if let Err(seen) = watched.catch_up(mirror) {
                return Err(Failure {
                    law: Law::Mirror,
                    story: world.story,
                    seen: format!("{}: {seen}", name(n)),
                });
            }
        }
    }
    Ok(())
}

/// A replica, and the copy that its watcher feeds.
struct Watched<M: Mirror> {
    replica: Replica<M::Data>,
    undo: UndoLog<M::Data>,
    watcher: Watcher<M::Data>,
    copy: M::Reading,
}

impl<M: Mirror> Watched<M> {
    fn new(mirror: &M, mut replica: Replica<M::Data>) -> Self {
        Watched {
            watcher: replica.watch(),
            copy: mirror.read(replica.state()),
            undo: UndoLog::new(),
            replica,
        }
    }

    /// Replays the updates, and compares the copy with the replica.
    fn catch_up(&mut self, mirror: &M) -> Result<(), String> {
        let mut diffs = Vec::new();
        while let Some(update) = self.watcher.poll(&self.replica) {
            let Update::Change { diff, .. } = update else {
                self.copy = mirror.read(self.replica.state());
                continue;
            };
            if !mirror.replay(&mut self.copy, diff.clone()) {
                return Err(format!("{diff:?} does not fit the copy {:?}", self.copy));
            }
            diffs.push(diff);
        }
        let (copy, reading) = (&self.copy, mirror.read(self.replica.state()));
        if *copy == reading {
            return Ok(());
        }
        Err(format!("the replica reads {reading:?}, and the copy {copy:?} after {diffs:?}"))
    }
}

struct World<'a, M: Mirror> {
    mirror: &'a M,
    mutations: Vec<M::Mutation>,
    replicas: Vec<Watched<M>>,
    ids: Ids,
    /// The deltas of all transactions, and the versions of their writers after them.
    deltas: Vec<Delta<M::Data>>,
    versions: Vec<Version>,
    story: Vec<String>,
}

impl<M: Mirror> World<'_, M> {
    /// Takes a step, and returns its line of the story; `None` if nothing has happened.
    fn take(&mut self, [kind, who, a, b]: [u8; 4]) -> Option<String> {
        let (count, [a, b]) = (self.replicas.len(), [a, b].map(usize::from));
        let who = usize::from(who) % count;
        let other = (who + 1 + a % (count - 1)) % count;
        let (first, second) = (a.checked_rem(self.deltas.len()), b.checked_rem(self.deltas.len()));
        let done = match kind % 20 {
            0..=4 => self.write(who, &[a]),
            5 | 6 => self.write(who, &[a, b]),
            7 => self.fail(who, a),
            8 => self.undo(who, a % 3 == 2)?,
            9 | 10 => self.apply(who, self.deltas[first?].clone(), &format!("delta {}", first?)),
            11 => {
                let mut joined = self.deltas[first?].clone();
                joined.join(self.deltas[second?].clone());
                self.apply(who, joined, &format!("deltas {} and {} as one", first?, second?))
            }
            12 => {
                let delta = &self.deltas[first?];
                let part = delta.only(&delta.events().dots().skip(b % 2).step_by(2).collect());
                self.apply(who, part, &format!("every other event of delta {}", first?))
            }
            13 | 14 => {
                // The answer to an old request is partly known.
                let old = &self.versions[b / 2 % self.versions.len()];
                let seen = if b % 2 == 0 { self.replicas[who].replica.version() } else { old };
                let what = format!("what {} has since {seen:?}", name(other));
                self.apply(who, self.replicas[other].replica.since(seen)?, &what)
            }
            15 => {
                self.join(who, other);
                format!("joins the state of {}", name(other))
            }
            16 | 17 => self.link(who, other),
            18 => self.restart(who, a % 3 > 0),
            _ => self.settle(who),
        };
        Some(format!("{} {done}", name(who)))
    }

    /// Returns the time of the next step.
    fn now(&self) -> u64 {
        self.story.len() as u64 * 1_000
    }

    fn write(&mut self, who: usize, choices: &[usize]) -> String {
        let mutations: Vec<_> = choices.iter().map(|n| &self.mutations[n % self.mutations.len()]).collect();
        let (now, Watched { replica, undo, .. }) = (self.now(), &mut self.replicas[who]);
        let write =
            |data: &mut Handle<'_, M::Data>| mutations.iter().for_each(|one| self.mirror.write(data, one));
        let delta = undo.edit_at(replica, now, write).delta;
        let done = format!("does {mutations:?}");
        self.keep(who, delta, &done)
    }

    fn fail(&mut self, who: usize, choice: usize) -> String {
        let (now, mutation) = (self.now(), &self.mutations[choice % self.mutations.len()]);
        let _ = self.replicas[who].replica.try_edit_at(now, |data| {
            self.mirror.write(data, mutation);
            Err::<(), ()>(())
        });
        format!("does {mutation:?} in a transaction that fails")
    }

    fn undo(&mut self, who: usize, is_redo: bool) -> Option<String> {
        let Watched { replica, undo, .. } = &mut self.replicas[who];
        let undone = if is_redo { undo.redo(replica) } else { undo.undo(replica) }?;
        Some(self.keep(who, undone.delta, if is_redo { "redoes" } else { "undoes" }))
    }

    fn keep(&mut self, who: usize, delta: Delta<M::Data>, done: &str) -> String {
        self.deltas.push(delta);
        self.versions.push(self.replicas[who].replica.version().clone());
        format!("{done}: delta {}", self.deltas.len() - 1)
    }

    fn apply(&mut self, who: usize, delta: Delta<M::Data>, what: &str) -> String {
        // A delta that needs settled events may be refused.
        let verb = if self.replicas[who].replica.try_apply(delta).is_ok() { "applies" } else { "refuses" };
        format!("{verb} {what}")
    }

    fn join(&mut self, who: usize, other: usize) {
        let state = self.replicas[other].replica.state().clone();
        self.replicas[who].replica.join(state);
    }

    /// Connects two replicas for two seconds.
    fn link(&mut self, who: usize, other: usize) -> String {
        let session = u32::try_from(2 * self.story.len()).unwrap_or(0);
        let mut links = [1, 2].map(|n| Link::new(session + n, Config::default()));
        for now in (self.now()..).step_by(100).take(20) {
            for (from, to, side) in [(who, other, 0), (other, who, 1)] {
                while let Some(frame) = links[side].poll_frame(&mut self.replicas[from].replica, now) {
                    // A refused frame changes nothing, which the law checks as well.
                    let _ = links[1 - side].handle_frame(&mut self.replicas[to].replica, now, &frame);
                }
            }
        }
        format!("is linked to {}", name(other))
    }

    /// Replaces a replica by one with its state, so that links have to compare states.
    fn restart(&mut self, who: usize, has_log: bool) -> String {
        let id = self.ids.id(self.replicas.len() + self.story.len());
        let mut replica = Replica::with_ids(self.replicas[who].replica.state().clone(), move || id);
        if has_log {
            replica.keep_log(LogBounds::default());
        }
        self.replicas[who] = Watched::new(self.mirror, replica);
        format!("restarts {} a log", if has_log { "with" } else { "without" })
    }

    /// Makes all events stable, and lets one replica settle them.
    fn settle(&mut self, who: usize) -> String {
        (0..self.replicas.len()).for_each(|other| self.join(who, other));
        (0..self.replicas.len()).for_each(|other| self.join(other, who));
        let replica = &mut self.replicas[who].replica;
        replica.settle(&replica.version().clone());
        "exchanges states with all others, and settles".into()
    }
}
