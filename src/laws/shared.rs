//! The law of shared records: code without the type, or with another version of it, has the same bytes.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::history::{History, search};
use super::ids::Ids;
use super::story::name;
use super::{Failure, Law};
use crate::causality::ReplicaId;
use crate::codec::{Codec, Columns};
use crate::document::Shared;
use crate::kernel::{Causal, Delta, Handle};
use crate::lattice::Lattice;
use crate::replica::{LogBounds, Replica, UndoLog};
use crate::sync::{Config, Link};

/// Performs the mutation that a number stands for.
type Write<'a, T> = &'a dyn Fn(&mut Handle<'_, T>, u8);

/// Checks [`Law::Shared`] on 200 random histories: `Other` has the same bytes as `T`.
///
/// `Other` is [`Document`](crate::Document), or an older or newer version of `T`. `write` performs
/// the mutation that a random number stands for. Each replica has a twin of the other type, which
/// gets the same changes as bytes: edits and undos; deltas that are late, repeated, joined or cut;
/// states; and the frames of links, which send from logs or compare states.
///
/// ```
/// use rejoin::{Counter, Document, OrSet, laws, record};
///
/// record! {
///     #[derive(Shared)]
///     struct Cart {
///         items: OrSet<u8>,
///         visits: Counter,
///     }
/// }
///
/// laws::check_shared::<Cart, Document>(&|cart, n| match n % 3 {
///     0 => _ = cart.items.insert(n % 4),
///     1 => _ = cart.items.remove(&(n % 4)),
///     _ => cart.visits.add(1),
/// });
/// ```
///
/// The environment variables are those of [`check`](super::check).
///
/// # Panics
///
/// If the law is broken: with the shortest history that was found, the bytes, and the seed.
#[cfg(feature = "std")]
pub fn check_shared<T: Shared, Other: Columns + 'static>(write: Write<'_, T>) {
    super::history::with_settings(|histories, seed| check_shared_with::<T, Other>(write, histories, seed));
}

/// Checks [`Law::Shared`] on a number of random histories from a seed.
///
/// # Errors
///
/// The shortest history that was found.
pub fn check_shared_with<T: Shared, Other: Columns + 'static>(
    write: Write<'_, T>,
    histories: u64,
    seed: u64,
) -> Result<(), Failure> {
    search(histories, seed, &|history| run::<T, Other>(write, history))
}

fn run<T: Shared, Other: Columns + 'static>(write: Write<'_, T>, history: &History) -> Result<(), Failure> {
    let (ids, count) = (Ids::new(history.replicas), 2 + usize::from(history.replicas % 3));
    let mut world = World::<T, Other> {
        write,
        replicas: (0..count).map(|n| replica(Causal::new(), ids.id(n), true)).collect(),
        twins: (0..count).map(|n| replica(Causal::new(), ids.id(count + n), true)).collect(),
        undo_logs: (0..count).map(|_| UndoLog::new()).collect(),
        ids,
        deltas: Vec::new(),
        story: Vec::new(),
    };
    let verdict = history.steps.iter().try_for_each(|step| {
        world.take(*step)?;
        world.replicas.iter().zip(&world.twins).try_for_each(|(one, twin)| same(one.state(), twin.state()))
    });
    verdict.map_err(|seen| Failure { law: Law::Shared, story: world.story, seen })
}

fn replica<S: Columns + 'static>(state: Causal<S>, id: ReplicaId, has_log: bool) -> Replica<S> {
    let mut replica = Replica::with_ids(state, move || id);
    if has_log {
        replica.keep_log(LogBounds::default());
    }
    replica
}

/// Checks that two values have the same bytes.
fn same(mine: &impl Codec, other: &impl Codec) -> Result<(), String> {
    let (mine, other) = (mine.encode(), other.encode());
    if mine == other { Ok(()) } else { Err(format!("the type has {mine:?}, and the other one {other:?}")) }
}

/// Returns a value as the other type reads it.
fn convert<Other: Codec>(value: &impl Codec) -> Result<Other, String> {
    let other =
        Other::decode(&value.encode()).map_err(|error| format!("the other type refuses it: {error}"))?;
    same(value, &other).map(|()| other)
}

struct World<'a, T: Shared, Other: Columns + 'static> {
    write: Write<'a, T>,
    replicas: Vec<Replica<T>>,
    twins: Vec<Replica<Other>>,
    undo_logs: Vec<UndoLog<T>>,
    ids: Ids,
    /// The deltas of all transactions, in both types.
    deltas: Vec<(Delta<T>, Delta<Other>)>,
    story: Vec<String>,
}

impl<T: Shared, Other: Columns + 'static> World<'_, T, Other> {
    fn take(&mut self, [kind, who, a, b]: [u8; 4]) -> Result<(), String> {
        let count = self.replicas.len();
        let who = usize::from(who) % count;
        let other = (who + 1 + usize::from(a) % (count - 1)) % count;
        match kind % 16 {
            0..=3 => self.write(who, &[a]),
            4..=6 => self.write(who, &[a, b, a.wrapping_add(b)]),
            7 => self.undo(who),
            8..=11 => self.deliver(who, [a, b], kind % 16 - 8),
            12 => {
                self.tell(who, &format!("joins the state of {}", name(other)));
                self.join(who, other, b % 2 == 0);
                Ok(())
            }
            13 | 14 => self.link(who, other),
            _ => self.restart(who, a % 2 == 0),
        }
    }

    fn tell(&mut self, who: usize, what: &str) {
        self.story.push(format!("{} {what}", name(who)));
    }

    fn now(&self) -> u64 {
        self.story.len() as u64 * 1_000
    }

    fn write(&mut self, who: usize, mutations: &[u8]) -> Result<(), String> {
        self.tell(who, &format!("does {mutations:?}: delta {}", self.deltas.len()));
        let (now, write) = (self.now(), self.write);
        let commit = self.undo_logs[who].edit_at(&mut self.replicas[who], now, |data| {
            mutations.iter().for_each(|mutation| write(data, *mutation));
        });
        self.keep(who, commit.delta)
    }

    fn undo(&mut self, who: usize) -> Result<(), String> {
        let Some(undone) = self.undo_logs[who].undo(&mut self.replicas[who]) else { return Ok(()) };
        self.tell(who, &format!("undoes: delta {}", self.deltas.len()));
        self.keep(who, undone.delta)
    }

    fn keep(&mut self, who: usize, delta: Delta<T>) -> Result<(), String> {
        let other: Delta<Other> = convert(&delta)?;
        self.twins[who].apply(other.clone());
        self.deltas.push((delta, other));
        Ok(())
    }

    /// Applies a delta; by `form`, it is joined with a second one, or cut, or both.
    fn deliver(&mut self, who: usize, choices: [u8; 2], form: u8) -> Result<(), String> {
        let [Some(first), Some(second)] = choices.map(|n| usize::from(n).checked_rem(self.deltas.len()))
        else {
            return Ok(());
        };
        let ((mut mine, mut other), mut what) = (self.deltas[first].clone(), format!("delta {first}"));
        if form & 1 == 1 {
            mine.join(self.deltas[second].0.clone());
            other.join(self.deltas[second].1.clone());
            what = format!("deltas {first} and {second} as one");
        }
        if form & 2 == 2 {
            let wanted = mine.events().dots().step_by(2).collect();
            (mine, other) = (mine.only(&wanted), other.only(&wanted));
            what = format!("every other event of {what}");
        }
        self.tell(who, &format!("applies {what}"));
        same(&mine, &other)?;
        convert::<Delta<Other>>(&mine)?;
        self.replicas[who].apply(mine);
        self.twins[who].apply(other);
        Ok(())
    }

    fn join(&mut self, who: usize, other: usize, is_borrowed: bool) {
        let (state, twin) = (self.replicas[other].state().clone(), self.twins[other].state().clone());
        self.replicas[who].join(state);
        _ = if is_borrowed { self.twins[who].join_ref(&twin) } else { self.twins[who].join(twin) };
    }

    /// Links each of two replicas with the twin of the other one.
    fn link(&mut self, who: usize, other: usize) -> Result<(), String> {
        self.tell(who, &format!("is linked to {}", name(other)));
        let (session, start) = (u32::try_from(2 * self.story.len()).unwrap_or(0), self.now());
        for (one, twin) in [(who, other), (other, who)] {
            let (one, twin) = (&mut self.replicas[one], &mut self.twins[twin]);
            let mut there = Link::new(session + 1, Config::default());
            let mut back = Link::new(session + 2, Config::default());
            for now in (start..).step_by(100).take(20) {
                while let Some(frame) = there.poll_frame(one, now) {
                    back.handle_frame(twin, now, &frame).map_err(|error| error.to_string())?;
                }
                while let Some(frame) = back.poll_frame(twin, now) {
                    there.handle_frame(one, now, &frame).map_err(|error| error.to_string())?;
                }
            }
            same(one.state(), twin.state())?;
        }
        Ok(())
    }

    /// Replaces a replica and its twin by ones with each other's bytes, so that links have to compare
    /// states.
    fn restart(&mut self, who: usize, has_log: bool) -> Result<(), String> {
        self.tell(who, &format!("restarts {} a log", if has_log { "with" } else { "without" }));
        let first = 2 * (self.replicas.len() + self.story.len());
        let (mine, other) = (convert(self.twins[who].state())?, convert(self.replicas[who].state())?);
        self.replicas[who] = replica(mine, self.ids.id(first), has_log);
        self.twins[who] = replica(other, self.ids.id(first + 1), has_log);
        self.undo_logs[who] = UndoLog::new();
        Ok(())
    }
}
