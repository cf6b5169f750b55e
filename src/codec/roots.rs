//! The encoding of roots: a version, the names of replicas, and a single column.

use alloc::vec::Vec;

use super::facts::{FactReader, FactWriter};
use super::{Codec, Columns, DecodeError, DecodeErrorKind, Element, Few, Input, Kind, Output, Shape};
use crate::causality::{Dot, Names, ReplicaId, Version};
use crate::kernel::{Causal, Delta, Sweep, Sweeps};

/// Writes intervals: their number, and for each the distance to the one before, and its length.
pub(super) fn write_runs(runs: impl Iterator<Item = (u64, u64)> + Clone, out: &mut Output<'_>) {
    out.count(runs.clone().count());
    // The first counter is 1, and the gap between two intervals is at least one.
    let mut earliest = 1;
    for (first, last) in runs {
        out.number(first - earliest);
        out.number(last - first);
        earliest = last + 2;
    }
}

/// An interval takes memory in the version itself, in its growth, and in copies while it is
/// checked.
const ROOM_OF_RUNS: usize = 8;

pub(super) fn read_runs(input: &mut Input<'_>) -> Result<Few<(u64, u64)>, DecodeError> {
    let n = input.count()?;
    input.room::<[(u64, u64); ROOM_OF_RUNS]>(n)?;
    let (mut runs, mut earliest) = (Few::with_capacity(n), 1_u64);
    for _ in 0..n {
        let (gap, more): (u64, u64) = (input.number()?, input.number()?);
        // Both numbers may be a hostile claim, so the sums can be out of range.
        let first = earliest.checked_add(gap).filter(|first| *first <= Dot::MAX_COUNTER);
        let first = input.ok(first, DecodeErrorKind::Version)?;
        let last = first.checked_add(more).filter(|last| *last <= Dot::MAX_COUNTER);
        let last = input.ok(last, DecodeErrorKind::Version)?;
        runs.push((first, last));
        earliest = last + 2;
    }
    Ok(runs)
}

/// Writes the replicas, in order, with the intervals of each.
fn write_table(table: &[ReplicaId], version: &Version, out: &mut Output<'_>) {
    out.count(table.len());
    table.iter().for_each(|id| id.write(out));
    table.iter().for_each(|id| write_runs(version.runs_of(*id), out));
}

fn read_table(input: &mut Input<'_>) -> Result<(Few<ReplicaId>, Version), DecodeError> {
    let n = input.count()?;
    input.check(n <= input.limits.replicas, DecodeErrorKind::Limit("replicas"))?;
    // The table grows with the ids that arrive, whatever number was claimed.
    let mut table: Few<ReplicaId> = Few::new();
    for _ in 0..n {
        let id = ReplicaId::read(input)?;
        input.check(table.last().is_none_or(|last| *last < id), DecodeErrorKind::Order)?;
        table.push(id);
    }
    let version = read_version(&table, input)?;
    Ok((table, version))
}

fn read_version(table: &[ReplicaId], input: &mut Input<'_>) -> Result<Version, DecodeError> {
    let mut version = Version::new();
    for id in table {
        let runs = read_runs(input)?;
        if !runs.is_empty() {
            version.push(*id, runs);
        }
    }
    Ok(version)
}

/// Writes the length of each replica's part of a horizon, which has no gaps.
fn write_horizon(table: &[ReplicaId], horizon: &Version, out: &mut Output<'_>) {
    table.iter().for_each(|id| out.number(horizon.last(*id)));
}

fn read_horizon(table: &[ReplicaId], input: &mut Input<'_>) -> Result<Version, DecodeError> {
    let mut horizon = Version::new();
    for id in table {
        let last: u64 = input.number()?;
        // A replica without settled events has a 0 here, and no entry in the version.
        input.check(last == 0 || horizon.push(*id, [(1, last)]), DecodeErrorKind::Version)?;
    }
    // A state in which nothing is settled is of another kind, and each sweep settles something.
    input.check(!horizon.is_empty(), DecodeErrorKind::Empty)?;
    Ok(horizon)
}

/// Writes the events that remove settled facts, with their horizons.
fn write_sweeps(table: &[ReplicaId], sweeps: &Sweeps, out: &mut Output<'_>) {
    // Equal deltas may hold their sweeps in different orders, and must have the same bytes.
    let sweeps = sweeps.in_order();
    out.count(sweeps.len());
    for sweep in sweeps {
        table.iter().for_each(|id| write_runs(sweep.events().runs_of(*id), out));
        write_horizon(table, sweep.horizon(), out);
    }
}

fn read_sweeps(table: &[ReplicaId], events: &Version, input: &mut Input<'_>) -> Result<Sweeps, DecodeError> {
    let n = input.count()?;
    // A delta without sweeps is of another kind.
    input.check(n > 0, DecodeErrorKind::Empty)?;
    input.room::<Sweep>(n)?;
    let mut sweeps = Vec::with_capacity(n);
    for _ in 0..n {
        let events = read_version(table, input)?;
        sweeps.push(Sweep { events, horizon: read_horizon(table, input)?.into() });
    }
    input.ok(Sweeps::checked(sweeps, events), DecodeErrorKind::Settled)
}

/// Returns the replicas of two versions, in order.
fn replicas(a: &Version, b: &Version) -> Vec<ReplicaId> {
    let mut all = a.clone();
    all.union(b);
    all.replicas().collect()
}

/// The version, the facts that were removed early, and the live facts.
impl<S: Columns> Codec for Causal<S> {
    const KINDS: &'static [Kind] = &[Kind::State, Kind::Settled];

    fn kind(&self) -> Kind {
        if self.horizon().is_empty() { Kind::State } else { Kind::Settled }
    }

    fn shape(shape: &mut Shape) {
        S::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        let table = replicas(self.version(), self.ahead());
        write_table(&table, self.version(), out);
        if self.kind() == Kind::Settled {
            write_horizon(&table, self.horizon(), out);
        }
        self.ahead().write(out);
        S::write_column(&[&**self], &mut FactWriter::new(out, &table, self.version(), self.names()));
    }

    fn read_body(kind: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let is_readable = S::CAN_SETTLE || kind != Kind::Settled;
        input.check(is_readable, DecodeErrorKind::Value("a state without settled events"))?;
        let (table, seen) = read_table(input)?;
        let horizon = if kind == Kind::Settled { read_horizon(&table, input)? } else { Version::new() };
        input.check(seen.covers(&horizon), DecodeErrorKind::Settled)?;
        let ahead = Version::read(input)?;
        // Only events that were seen can have killed facts ahead of their own events.
        let is_ahead = !seen.intersects(&ahead) && (ahead.is_empty() || !seen.is_empty());
        input.check(is_ahead, DecodeErrorKind::Ahead)?;
        // A replica without events would be a second form, and take a name in the state.
        input.check(table[..] == replicas(&seen, &ahead), DecodeErrorKind::Replica)?;
        let mut reader = FactReader::new(input, &table, &seen);
        let mut store = None;
        S::read_column(1, &mut reader, &mut |read| store = Some(read))?;
        // An element that a deletion names must arrive as a tombstone.
        let early = Version::from_runs(core::mem::take(&mut reader.early));
        reader.finish()?;
        input.check(ahead.covers(&early.difference(&seen)), DecodeErrorKind::Ahead)?;
        let store = input.ok(store, DecodeErrorKind::Truncated)?;
        input.ok(
            Causal::from_decoded(table.into_vec(), seen, ahead, horizon, store),
            DecodeErrorKind::Limit("replicas"),
        )
    }
}

impl<S: Columns> Delta<S> {
    /// Reads the change of an event.
    pub(crate) fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let change = S::read_event(dot, input)?;
        Ok(Delta { events: Version::of_one(dot), change, sweeps: Sweeps::default() })
    }
}

/// The events and their changes.
impl<S: Columns> Codec for Delta<S> {
    const KINDS: &'static [Kind] = &[Kind::Event, Kind::Delta, Kind::Sweeping];

    fn kind(&self) -> Kind {
        match () {
            () if !self.sweeps.is_empty() => Kind::Sweeping,
            () if self.event().is_some() => Kind::Event,
            () => Kind::Delta,
        }
    }

    fn shape(shape: &mut Shape) {
        S::shape(shape);
    }

    fn write_body(&self, out: &mut Output<'_>) {
        // Most deltas have one event, which needs no table of replicas.
        if let Some(dot) = self.event() {
            dot.write(out);
            S::write_event(self.change(), out);
            return;
        }
        let mut table: Few<ReplicaId> = self.events().replicas().collect();
        let known = table.len();
        crate::kernel::Change::visit(self.change(), &mut |step| {
            // An event may kill facts of replicas that have no event in this delta.
            for dot in step.kills.iter().chain(step.names) {
                if self.events().last(dot.replica()) == 0 && table.last() != Some(&dot.replica()) {
                    table.push(dot.replica());
                }
            }
        });
        table.extend(self.sweeps().flat_map(|sweep| sweep.horizon().replicas()));
        if table.len() > known {
            // The first part is sorted, and so is the second from here on. The stable sort merges
            // the two.
            table[known..].sort_unstable();
            table.sort();
            table.dedup();
        }
        write_table(&table, self.events(), out);
        if self.kind() == Kind::Sweeping {
            write_sweeps(&table, &self.sweeps, out);
        }
        S::write_changes(&[self.change()], &mut FactWriter::new(out, &table, self.events(), &Names::new()));
    }

    fn read_body(kind: Kind, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        if kind == Kind::Event {
            return Delta::read_event(Dot::read(input)?, input);
        }
        let (table, events) = read_table(input)?;
        let sweeps = match kind {
            Kind::Sweeping => read_sweeps(&table, &events, input)?,
            _ => Sweeps::default(),
        };
        let mut reader = FactReader::new(input, &table, &events);
        let mut change = None;
        S::read_changes(1, &mut reader, &mut |read| change = Some(read))?;
        let without_facts = reader.finish()?;
        let has_events =
            |id: &ReplicaId| events.last(*id) > 0 || sweeps.iter().any(|sweep| sweep.horizon().last(*id) > 0);
        // A replica in the table that nothing refers to would be a second form.
        input.check(without_facts.iter().all(has_events), DecodeErrorKind::Replica)?;
        let change = input.ok(change, DecodeErrorKind::Truncated)?;
        let delta = Delta { events, change, sweeps };
        // A single event has a kind of its own.
        input.check(delta.event().is_none(), DecodeErrorKind::Kind(kind as u8))?;
        Ok(delta)
    }
}
