//! The encoding of a single event, as most deltas are. It needs no table of replicas and no counts.
//!
//! ```text
//! event    dot   the way to its leaf ...   groups << 1 | adds   value?   group ...
//! group    first << 2 | more << 1 | other    id?    how many - 2?    gaps ...      kills of one replica
//! ```

use smallvec::SmallVec;

use super::number::{fold, unfold};
use super::{DecodeError, DecodeErrorKind, Element, Input, Output};
use crate::causality::Dot;
use crate::kernel::Event;

/// Set if a group of kills is of another replica than the event.
const OTHER: u64 = 1;
/// Set if there is more than one kill in a group.
const MORE: u64 = 2;

pub(super) fn write<V: Element>(event: &Event<V>, out: &mut Output<'_>) {
    // Kills are sorted, so those of one replica are adjacent.
    let groups = event.kills.chunk_by(|a, b| a.replica() == b.replica());
    out.number((groups.clone().count() as u64) << 1 | u64::from(event.add.is_some()));
    if let Some(value) = &event.add {
        value.write(out);
    }
    groups.for_each(|group| write_kills(event.dot, group, out));
}

/// Writes kills of one replica. If it is the event's own, the first one is written as the distance
/// to the event.
fn write_kills(dot: Dot, kills: &[Dot], out: &mut Output<'_>) {
    let [first, rest @ ..] = kills else { return };
    let more = if rest.is_empty() { 0 } else { MORE };
    // A replica often replaces a recent fact of its own, and then the distance is short.
    if first.replica() == dot.replica() {
        out.number(fold(dot.counter().cast_signed() - first.counter().cast_signed()) << 2 | more);
    } else {
        out.number(first.counter() << 2 | more | OTHER);
        first.replica().write(out);
    }
    if !rest.is_empty() {
        out.count(rest.len() - 1);
        for pair in kills.windows(2) {
            out.number(pair[1].counter() - pair[0].counter() - 1);
        }
    }
}

pub(super) fn read<V: Element>(dot: Dot, input: &mut Input<'_>) -> Result<Event<V>, DecodeError> {
    let head: u64 = input.number()?;
    let add = if head & 1 == 1 { Some(V::read(input)?) } else { None };
    let mut kills = SmallVec::new();
    for _ in 0..head >> 1 {
        read_kills(dot, &mut kills, input)?;
    }
    Ok(Event { dot, add, kills })
}

/// Reads kills of one replica, which comes after those of the earlier kills.
fn read_kills(dot: Dot, kills: &mut SmallVec<Dot, 1>, input: &mut Input<'_>) -> Result<(), DecodeError> {
    let head: u64 = input.number()?;
    let (replica, mut counter) = if head & OTHER == 0 {
        let counter = dot.counter().checked_add_signed(-unfold(head >> 2));
        (dot.replica(), input.ok(counter, DecodeErrorKind::Number)?)
    } else {
        let replica = crate::ReplicaId::read(input)?;
        // Such a kill has the shorter form above, and no other.
        input.check(replica != dot.replica(), DecodeErrorKind::Replica)?;
        (replica, head >> 2)
    };
    // In another order the same kills would have a second form.
    input.check(kills.last().is_none_or(|last| last.replica() < replica), DecodeErrorKind::Order)?;
    let more: u64 = if head & MORE == 0 { 0 } else { input.number::<u64>()?.saturating_add(1) };
    input.allow(more.saturating_add(1))?;
    kills.push(kill(dot, replica, counter, input)?);
    for _ in 0..more {
        // `kill` refuses a sum that is too large.
        counter = input.number::<u64>()?.saturating_add(counter + 1);
        kills.push(kill(dot, replica, counter, input)?);
    }
    Ok(())
}

/// Returns a dot that the event may kill.
fn kill(event: Dot, replica: crate::ReplicaId, counter: u64, input: &Input<'_>) -> Result<Dot, DecodeError> {
    let dot = input.ok(Dot::new(replica, counter), DecodeErrorKind::Number)?;
    input.check(dot != event, DecodeErrorKind::Twice)?;
    Ok(dot)
}
