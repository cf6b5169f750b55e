//! Sequences. A [state](state) has packed entries, and then all values in reading order. A change has
//! columns of runs and deletions:
//!
//! ```text
//! runs        number of runs, then for each block of them:
//!             first dots, lengths, sorts, parents (of those that need one written)
//! values      of all runs that are not deleted
//! deletions   number of deletions, then for each block: dots, forms, first dots and lengths of the victims, holds
//! ```

mod state;

use alloc::string::String;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::collection::{read_blocks, write_blocks};
use super::element::{read_text, write_text};
use super::facts::{FactReader, FactWriter, read_runs, runs};
use super::{
    BLOCK, Columns, DecodeError, DecodeErrorKind, Element, FactList, Few, Input, Output, Shape, few, pack,
    shape,
};
use crate::causality::Dot;
use crate::kernel::seq::{Chain, Direction, Hold, MAX_ELEMENTS, Victims, give_values};
use crate::kernel::{Chars, Deletion, Run, Seq, SeqChange, Values};

/// Values that can be encoded together.
pub trait Stretch: Values + Eq {
    /// Describes a sequence of these values.
    fn shape(shape: &mut Shape);

    /// Writes the values, without their number.
    fn write(&self, out: &mut Output<'_>);

    /// Reads `n` values.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `write` writes.
    fn read(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError>;

    /// Writes the values of a state, which may take more time for fewer bytes.
    fn save(&self, out: &mut Output<'_>) {
        self.write(out);
    }

    /// Reads values that were written by [`save`](Self::save).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not what `save` writes.
    fn load(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Self::read(n, input)
    }
}

impl<T: Element + Clone + Eq> Stretch for Vec<T> {
    fn shape(shape: &mut Shape) {
        shape.code(shape::SEQ);
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        write_blocks(self, out);
    }

    fn read(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        read_blocks(n, input)
    }
}

impl Stretch for Chars {
    fn shape(shape: &mut Shape) {
        shape.code(shape::TEXT);
    }

    fn write(&self, out: &mut Output<'_>) {
        write_text(self.as_str(), out);
    }

    fn read(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let chars = Chars::new(read_text(input)?);
        // Each character belongs to an event, and the runs have `n` of these.
        input.check(chars.len() == n, DecodeErrorKind::Value("a text of this length"))?;
        Ok(chars)
    }

    fn save(&self, out: &mut Output<'_>) {
        pack::write(self.as_str().as_bytes(), out);
    }

    fn load(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let text = String::from_utf8(pack::read(input)?);
        let chars = Chars::new(input.ok(text.ok(), DecodeErrorKind::Value("a text"))?);
        input.check(chars.len() == n, DecodeErrorKind::Value("a text of this length"))?;
        Ok(chars)
    }
}

/// The first element is a left child.
const LEFT: u8 = 1;
/// The elements are deleted.
const DELETED: u8 = 2;
/// The first element has no parent.
const TOP: u8 = 4;
/// The parent is the event before the first element.
const NEXT: u8 = 8;
/// The parent has not arrived, and neither has any event of its writer.
const UNKNOWN: u8 = 16;
/// The first element is adjacent to its parent.
const ADJACENT: u8 = 32;

fn sort<V>(run: &Run<V>, is_known: impl FnOnce(Dot) -> bool) -> u8 {
    // The first form that applies is the shortest, and the reader refuses the others.
    let parent = match run.parent {
        None => TOP,
        Some(parent) if parent.next() == Some(run.first) => NEXT,
        Some(parent) if is_known(parent) => 0,
        Some(_) => UNKNOWN,
    };
    let flag = |is_set, flag| if is_set { flag } else { 0 };
    parent | flag(run.is_left, LEFT) | flag(run.is_adjacent, ADJACENT) | flag(run.values.is_none(), DELETED)
}

fn write_all<V: Stretch>(all: &[Run<V>], writer: &mut FactWriter<'_, '_>) {
    writer.out.count(all.len());
    for block in all.chunks(BLOCK) {
        writer.runs(block.iter().map(|run| (run.first, run.len)));
        let sorts = few(block.iter().map(|run| sort(run, |dot| writer.knows(dot))));
        runs(sorts.iter().map(|sort| u64::from(*sort)), writer.out);
        let parents = block.iter().zip(&sorts).filter(|(_, sort)| *sort & (TOP | NEXT) == 0);
        // Parents of replicas in the table are short. All others have their id in full.
        let (unknown, known): (Few<_>, Few<_>) = parents.partition(|(_, sort)| *sort & UNKNOWN > 0);
        let dots: Few<_> =
            known.iter().filter_map(|(run, _)| run.parent).map(|dot| writer.dot(dot)).collect();
        writer.dots(&dots);
        unknown.iter().filter_map(|(run, _)| run.parent).for_each(|dot| dot.write(writer.out));
    }
}

fn read_all<V: Stretch>(reader: &mut FactReader<'_, '_>) -> Result<Vec<Run<V>>, DecodeError> {
    let n = reader.input.count()?;
    reader.input.room::<Run<V>>(n)?;
    let mut all: Vec<Run<V>> = Vec::with_capacity(n);
    while all.len() < n {
        let count = BLOCK.min(n - all.len());
        let firsts = reader.runs(count)?;
        let sorts: Few<u8> = read_runs(count, reader.input)?;
        // Only these parents are in the table. Others follow from the sort, or are written in full.
        let is_known = |sort: &u8| sort & (TOP | NEXT | UNKNOWN) == 0;
        let known = reader.dots(sorts.iter().filter(|sort| is_known(sort)).count())?;
        let mut known = known.into_iter().map(|tag| reader.full(tag)).collect::<Few<_>>().into_iter();
        for ((first, len), sort) in firsts.into_iter().zip(sorts) {
            let parent = match sort & (TOP | NEXT | UNKNOWN) {
                0 => known.next(),
                TOP => None,
                NEXT => first.counter().checked_sub(1).and_then(|counter| Dot::new(first.replica(), counter)),
                UNKNOWN => Some(Dot::read(reader.input)?),
                _ => return Err(reader.input.error(DecodeErrorKind::Number)),
            };
            reader.input.check(len <= MAX_ELEMENTS, DecodeErrorKind::Limit("elements"))?;
            reader.input.check(parent.is_some() == (sort & TOP == 0), DecodeErrorKind::Number)?;
            let run = Run {
                first,
                len,
                parent,
                is_left: sort & LEFT > 0 && parent.is_some(),
                is_adjacent: sort & ADJACENT > 0 && parent.is_some(),
                values: (sort & DELETED == 0).then(V::default),
            };
            // The parent must be written in the shortest of its forms.
            reader.input.check(sort == self::sort(&run, |dot| reader.knows(dot)), DecodeErrorKind::Number)?;
            // Each state has one form.
            let is_new = all.last().is_none_or(|last| last.last() < run.first && !last.can_append(&run));
            reader.input.check(is_new, DecodeErrorKind::Order)?;
            all.push(run);
        }
    }
    Ok(all)
}

fn all_values<V: Stretch>(runs: &[Run<V>]) -> V {
    let mut all = V::default();
    runs.iter().filter_map(|run| run.values.as_ref()).for_each(|values| all.append(values.clone()));
    all
}

/// Reads the values of some runs, by `read`.
fn read_values<V: Stretch>(
    lens: impl Iterator<Item = u64>,
    input: &mut Input<'_>,
    read: fn(usize, &mut Input<'_>) -> Result<V, DecodeError>,
) -> Result<V, DecodeError> {
    let total = lens.fold(0, u64::saturating_add);
    // A run can claim any length, so the elements are counted before memory is reserved.
    input.allow(total)?;
    read(usize::try_from(total).unwrap_or(usize::MAX), input)
}

/// The bytes after the values for each run that waits for its parent. A reader grants memory for
/// each byte, and such a run needs more than its entry pays for.
const WAITING_PADDING: [u8; 2] = [0; 2];

/// Reads the padding of some waiting runs, and charges their memory.
fn afford_waiting(runs: usize, input: &mut Input<'_>) -> Result<(), DecodeError> {
    for _ in 0..runs {
        let padding = [input.byte()?, input.byte()?];
        input.check(padding == WAITING_PADDING, DecodeErrorKind::Number)?;
    }
    input.room::<[u8; 400]>(runs)
}

impl<V: Stretch> Columns for Seq<V> {
    /// A sequence keeps all its unsettled events, so two states with the same events agree on it.
    fn list_facts(&self, list: &mut FactList) {
        list.elements += self.len() as u64;
        let saved = self.to_saved(&list.names, &list.names);
        list.runs += (saved.chains.len() + saved.deletions.len()) as u64;
        list.is_partial |= saved.has_stray_tombstones(&list.names, &list.horizon);
    }

    fn shape(shape: &mut Shape) {
        V::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        let table = writer.table();
        for seq in stores {
            let saved = seq.to_saved(writer.names(), &table);
            state::write(&saved, &table, writer);
            seq.saved_values().save(writer.out);
            let waiting = Chain::count_runs(saved.chains.iter().filter(|chain| chain.is_waiting));
            (0..waiting).for_each(|_| writer.out.put(&WAITING_PADDING));
        }
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        let names = reader.names();
        for _ in 0..n {
            let (saved, entries) = state::read(&names, reader)?;
            let lens = saved.chains.iter().filter(|chain| !chain.is_deleted).map(|chain| chain.len.into());
            let values = read_values(lens, reader.input, V::load)?;
            let mut afforded = Ok(());
            let seq = Seq::load(&names, saved, values, |waiting| {
                afforded = afford_waiting(waiting, reader.input);
                afforded.is_ok()
            });
            afforded?;
            take(reader.input.ok(seq, DecodeErrorKind::Order)?);
            reader.input.release::<state::EntryRoom>(entries);
        }
        Ok(())
    }

    fn write_changes(changes: &[&SeqChange<V>], writer: &mut FactWriter<'_, '_>) {
        for change in changes {
            write_all(&change.cut_runs(), writer);
            all_values(&change.runs).write(writer.out);
            writer.out.count(change.deletions.len());
            for block in change.deletions.chunks(BLOCK) {
                let dots = few(block.iter().map(|deletion| writer.dot(deletion.dot)));
                writer.dots(&dots);
                runs(block.iter().map(form), writer.out);
                let victims: Few<_> = block.iter().flat_map(|deletion| &deletion.victims).copied().collect();
                victims.chunks(BLOCK).for_each(|victims| writer.runs(victims.iter().copied()));
                block
                    .iter()
                    .filter_map(|deletion| deletion.hold)
                    .for_each(|hold| write_hold(hold, writer.out));
            }
        }
    }

    fn read_changes(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(SeqChange<V>),
    ) -> Result<(), DecodeError> {
        for _ in 0..n {
            let mut runs = read_all(reader)?;
            // A few bytes would stand for any number of dead elements.
            let is_of_state = reader.input.is_of_state;
            reader
                .input
                .check(is_of_state || runs.iter().all(|run| run.values.is_some()), DecodeErrorKind::Number)?;
            let lens = runs.iter().filter(|run| run.values.is_some()).map(|run| run.len);
            let values = read_values(lens, reader.input, V::read)?;
            // The values of all runs are in one row, and are cut at the lengths of the runs.
            give_values(&mut runs, values);
            let n = reader.input.count()?;
            reader.input.room::<Deletion>(n)?;
            let mut deletions: Vec<Deletion> = Vec::with_capacity(n);
            while deletions.len() < n {
                let count = BLOCK.min(n - deletions.len());
                let dots: Few<Dot> = few(reader.events(count)?.into_iter().map(|tag| reader.full(tag)));
                let forms: Few<u64> = read_runs(count, reader.input)?;
                let sizes = few(forms.iter().map(|form| (form / 2).max(1)));
                // The deleted elements may not have arrived yet, so these can be any dots.
                let mut all = read_victims(&sizes, reader)?.into_iter();
                for ((dot, size), form) in dots.into_iter().zip(sizes).zip(forms) {
                    reader.input.check(
                        deletions.last().is_none_or(|last| last.last() < dot),
                        DecodeErrorKind::Order,
                    )?;
                    let mut victims = SmallVec::new();
                    for victim in all.by_ref().take(usize::try_from(size).unwrap_or(usize::MAX)) {
                        push_victim(victim, &mut victims, reader.input)?;
                    }
                    let direction = match form {
                        FORWARDS => Direction::Forwards,
                        BACKWARDS => Direction::Backwards,
                        _ => Direction::Together,
                    };
                    if direction != Direction::Together {
                        let more = victims[0].1 - 1;
                        let next =
                            dot.next().and_then(|next| reader.tag(next)).filter(|_| is_of_state && more > 0);
                        reader.claim(reader.input.ok(next, DecodeErrorKind::Number)?, more)?;
                    }
                    let has_hold = direction == Direction::Together && form % 2 == 1;
                    let hold = has_hold.then(|| read_hold(reader.input)).transpose()?;
                    deletions.push(Deletion { dot, victims, direction, hold });
                }
            }
            take(SeqChange::of_parts(runs, deletions));
        }
        Ok(())
    }

    fn write_event(change: &SeqChange<V>, out: &mut Output<'_>) {
        if let Some(run) = change.runs.first() {
            // There is no table of replicas here that could lack the parent: it is written in full.
            let sort = sort(run, |_| true);
            out.put(&[sort]);
            run.parent.filter(|_| sort & NEXT == 0).iter().for_each(|parent| parent.write(out));
            run.values.iter().for_each(|values| values.write(out));
        }
        // One event either inserts an element or deletes some.
        for deletion in &change.deletions {
            out.put(&[DELETION + u8::from(deletion.hold.is_some())]);
            deletion.hold.into_iter().for_each(|hold| write_hold(hold, out));
            out.count(deletion.victims.len());
            for (first, len) in &deletion.victims {
                first.write(out);
                out.number(*len);
            }
        }
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<SeqChange<V>, DecodeError> {
        let sort = input.byte()?;
        if sort & !1 == DELETION {
            let hold = (sort > DELETION).then(|| read_hold(input)).transpose()?;
            let n = input.count()?;
            input.room::<(Dot, u64)>(n)?;
            let mut victims = SmallVec::with_capacity(n);
            for _ in 0..n {
                let (first, len) = (Dot::read(input)?, input.number()?);
                push_victim((first, len), &mut victims, input)?;
            }
            input.check(!victims.is_empty(), DecodeErrorKind::Empty)?;
            return Ok(SeqChange::of_parts(
                Vec::new(),
                Vec::from([Deletion { hold, ..Deletion::new(dot, victims) }]),
            ));
        }
        // A part of a state may be a single tombstone.
        let is_deleted = input.is_of_state && sort & DELETED > 0;
        let parent = match sort & !(LEFT | ADJACENT) & if is_deleted { !DELETED } else { !0 } {
            0 => Some(Dot::read(input)?),
            TOP => None,
            // The first event of a replica has none before it, and 0 is refused as a counter.
            NEXT => Some(input.ok(Dot::new(dot.replica(), dot.counter() - 1), DecodeErrorKind::Number)?),
            _ => return Err(input.error(DecodeErrorKind::Number)),
        };
        let run = Run {
            first: dot,
            len: 1,
            parent,
            is_left: sort & LEFT > 0 && parent.is_some(),
            is_adjacent: sort & ADJACENT > 0 && parent.is_some(),
            values: if is_deleted { None } else { Some(V::read(1, input)?) },
        };
        input.check(sort == self::sort(&run, |_| true), DecodeErrorKind::Number)?;
        Ok(SeqChange::of_parts(Vec::from([run]), Vec::new()))
    }
}

/// The sort of an event that deletes elements. The next one is that of such an event with a hold.
const DELETION: u8 = UNKNOWN;

/// The forms of several deletions in a part of a state. The form of one event is twice its runs of
/// victims, plus 1 if it has a hold.
const FORWARDS: u64 = 0;
const BACKWARDS: u64 = 1;

fn form(deletion: &Deletion) -> u64 {
    match deletion.direction {
        Direction::Forwards => FORWARDS,
        Direction::Backwards => BACKWARDS,
        Direction::Together => 2 * deletion.victims.len() as u64 + u64::from(deletion.hold.is_some()),
    }
}

fn write_hold(hold: Hold, out: &mut Output<'_>) {
    out.number(if let Hold::Begin { day } = hold { u64::from(day) + 1 } else { 0 });
}

fn read_hold(input: &mut Input<'_>) -> Result<Hold, DecodeError> {
    let Some(day) = input.number::<u64>()?.checked_sub(1) else { return Ok(Hold::End) };
    Ok(Hold::Begin { day: input.ok(day.try_into().ok(), DecodeErrorKind::Number)? })
}

/// Reads the victims of several deletions.
fn read_victims(sizes: &[u64], reader: &mut FactReader<'_, '_>) -> Result<Vec<(Dot, u64)>, DecodeError> {
    let total = sizes.iter().fold(0_u64, |sum, size| sum.saturating_add(*size));
    reader.input.allow(total)?;
    let total = usize::try_from(total).unwrap_or(usize::MAX);
    // They are held twice while they are distributed.
    reader.input.room::<[(Dot, u64); 2]>(total)?;
    let mut all = Vec::with_capacity(total);
    while all.len() < total {
        all.extend(reader.any_runs(BLOCK.min(total - all.len()))?);
    }
    Ok(all)
}

fn push_victim(
    (first, len): (Dot, u64),
    victims: &mut Victims,
    input: &Input<'_>,
) -> Result<(), DecodeError> {
    let end = first.counter().checked_add(len).filter(|end| len > 0 && *end <= Dot::MAX_COUNTER + 1);
    input.check(end.is_some(), DecodeErrorKind::Number)?;
    input.check(is_apart(victims, first), DecodeErrorKind::Order)?;
    victims.push((first, len));
    Ok(())
}

/// Returns true if a run from `first` on can follow some victims. Adjacent runs would be one run.
fn is_apart(victims: &Victims, first: Dot) -> bool {
    victims
        .last()
        .is_none_or(|(last, len)| (last.replica(), last.counter() + len) < (first.replica(), first.counter()))
}

#[cfg(test)]
mod tests;
