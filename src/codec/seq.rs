//! Sequences: runs of elements and their places, in columns, and then all values in one row. The
//! runs and the text of a state are packed.
//!
//! ```text
//! runs        number of runs, then for each block of them:
//!             first dots, lengths, sorts, parents (of those that need one written)
//! deletions   number of deletions, then for each block: dots, numbers of victims, first dots and lengths of these
//! values      of all runs that are not deleted
//! ```

use alloc::string::String;
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::collection::{read_blocks, write_blocks};
use super::element::{read_text, write_text};
use super::facts::{FactReader, FactWriter, read_runs, runs};
use super::{
    BLOCK, Columns, DecodeError, Element, FactList, Few, Input, Output, Shape, Wrong, few, pack, shape,
};
use crate::Dot;
use crate::store::seq::{MOST_ELEMENTS, give_values};
use crate::store::{Chars, Deletion, Run, Seq, SeqChange, Values};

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
        input.check(chars.len() == n, Wrong::Value("a text of this length"))?;
        Ok(chars)
    }

    fn save(&self, out: &mut Output<'_>) {
        pack::write(self.as_str().as_bytes(), out);
    }

    fn load(n: usize, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let text = String::from_utf8(pack::read(input)?);
        let chars = Chars::new(input.ok(text.ok(), Wrong::Value("a text"))?);
        input.check(chars.len() == n, Wrong::Value("a text of this length"))?;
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

fn sort<V>(run: &Run<V>, is_known: impl FnOnce(Dot) -> bool) -> u8 {
    // The first form that applies is the shortest, and the reader refuses the others.
    let parent = match run.parent {
        None => TOP,
        Some(parent) if parent.next() == Some(run.first) => NEXT,
        Some(parent) if is_known(parent) => 0,
        Some(_) => UNKNOWN,
    };
    parent | if run.is_left { LEFT } else { 0 } | if run.values.is_none() { DELETED } else { 0 }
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
                _ => return Err(reader.input.error(Wrong::Number)),
            };
            reader.input.check(len <= MOST_ELEMENTS, Wrong::Limit("elements"))?;
            reader.input.check(sort < 32 && parent.is_some() == (sort & TOP == 0), Wrong::Number)?;
            let run = Run {
                first,
                len,
                parent,
                is_left: sort & LEFT > 0 && parent.is_some(),
                values: (sort & DELETED == 0).then(V::default),
            };
            // The parent must be written in the shortest of its forms.
            reader.input.check(sort == self::sort(&run, |dot| reader.knows(dot)), Wrong::Number)?;
            // Each state has one form.
            let is_new = all.last().is_none_or(|last| last.last() < run.first && !last.goes_on(&run));
            reader.input.check(is_new, Wrong::Order)?;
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

/// Reads the values of all runs that are not deleted, by `read`.
fn read_values<V: Stretch>(
    runs: &[Run<V>],
    input: &mut Input<'_>,
    read: fn(usize, &mut Input<'_>) -> Result<V, DecodeError>,
) -> Result<V, DecodeError> {
    let live = runs.iter().filter(|run| run.values.is_some());
    let total = live.fold(0_u64, |sum, run| sum.saturating_add(run.len));
    // A run can claim any length, so the elements are counted before memory is reserved.
    input.allow(total)?;
    read(usize::try_from(total).unwrap_or(usize::MAX), input)
}

impl<V: Stretch> Columns for Seq<V> {
    fn list_facts(&self, list: &mut FactList) {
        list.is_partial |= !crate::store::Store::is_empty(self);
    }

    fn shape(shape: &mut Shape) {
        V::shape(shape);
    }

    fn write_column(stores: &[&Self], writer: &mut FactWriter<'_, '_>) {
        for seq in stores {
            let (runs, values) = seq.to_saved(writer.names());
            // The runs are packed as a whole, so they are collected first.
            let outer = writer.out.open();
            write_all(&runs, writer);
            let tree = writer.out.close(outer);
            pack::write(&tree, writer.out);
            values.save(writer.out);
        }
    }

    fn read_column(
        n: usize,
        reader: &mut FactReader<'_, '_>,
        take: &mut dyn FnMut(Self),
    ) -> Result<(), DecodeError> {
        let names = reader.names();
        for _ in 0..n {
            let tree = pack::read(reader.input)?;
            reader.input.open(tree);
            let runs = read_all(reader)?;
            reader.input.close()?;
            let values = read_values(&runs, reader.input, V::load)?;
            // For the tree while it is built.
            let n = runs.len();
            reader.input.room::<[Run<V>; 2]>(n)?;
            take(Seq::of_saved(&names, runs, values));
            reader.input.release::<[Run<V>; 2]>(n);
        }
        Ok(())
    }

    fn write_changes(changes: &[&SeqChange<V>], writer: &mut FactWriter<'_, '_>) {
        for change in changes {
            write_all(&change.runs, writer);
            all_values(&change.runs).write(writer.out);
            writer.out.count(change.deletions.len());
            for block in change.deletions.chunks(BLOCK) {
                let dots = few(block.iter().map(|deletion| writer.dot(deletion.dot)));
                writer.dots(&dots);
                runs(block.iter().map(|deletion| deletion.victims.len() as u64), writer.out);
                let victims: Few<_> = block.iter().flat_map(|deletion| &deletion.victims).copied().collect();
                victims.chunks(BLOCK).for_each(|victims| writer.runs(victims.iter().copied()));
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
            reader.input.check(runs.iter().all(|run| run.values.is_some()), Wrong::Number)?;
            let values = read_values(&runs, reader.input, V::read)?;
            // The values of all runs are in one row, and are cut at the lengths of the runs.
            give_values(&mut runs, values);
            let n = reader.input.count()?;
            reader.input.room::<Deletion>(n)?;
            let mut deletions: Vec<Deletion> = Vec::with_capacity(n);
            while deletions.len() < n {
                let count = BLOCK.min(n - deletions.len());
                let dots: Few<Dot> = few(reader.events(count)?.into_iter().map(|tag| reader.full(tag)));
                let sizes: Few<u64> = read_runs(count, reader.input)?;
                // The deleted elements may not have arrived yet, so these can be any dots.
                let mut all = read_victims(&sizes, reader)?.into_iter();
                for (dot, size) in dots.into_iter().zip(sizes) {
                    reader.input.check(deletions.last().is_none_or(|last| last.dot < dot), Wrong::Order)?;
                    let mut victims = SmallVec::new();
                    for victim in all.by_ref().take(usize::try_from(size).unwrap_or(usize::MAX)) {
                        push_victim(victim, &mut victims, reader.input)?;
                    }
                    reader.input.check(!victims.is_empty(), Wrong::Empty)?;
                    deletions.push(Deletion { dot, victims });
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
            out.put(&[DELETION]);
            out.count(deletion.victims.len());
            for (first, len) in &deletion.victims {
                first.write(out);
                out.number(*len);
            }
        }
    }

    fn read_event(dot: Dot, input: &mut Input<'_>) -> Result<SeqChange<V>, DecodeError> {
        let sort = input.byte()?;
        if sort == DELETION {
            let n = input.count()?;
            input.room::<(Dot, u64)>(n)?;
            let mut victims = SmallVec::with_capacity(n);
            for _ in 0..n {
                let (first, len) = (Dot::read(input)?, input.number()?);
                push_victim((first, len), &mut victims, input)?;
            }
            input.check(!victims.is_empty(), Wrong::Empty)?;
            return Ok(SeqChange::of_parts(Vec::new(), Vec::from([Deletion { dot, victims }])));
        }
        let parent = match sort & !LEFT {
            0 => Some(Dot::read(input)?),
            TOP => None,
            // The first event of a replica has none before it, and 0 is refused as a counter.
            NEXT => Some(input.ok(Dot::new(dot.replica(), dot.counter() - 1), Wrong::Number)?),
            _ => return Err(input.error(Wrong::Number)),
        };
        let run = Run {
            first: dot,
            len: 1,
            parent,
            is_left: sort & LEFT > 0 && parent.is_some(),
            values: Some(V::read(1, input)?),
        };
        input.check(sort == self::sort(&run, |_| true), Wrong::Number)?;
        Ok(SeqChange::of_parts(Vec::from([run]), Vec::new()))
    }
}

/// The sort of an event that deletes elements.
const DELETION: u8 = DELETED;

type Victims = SmallVec<[(Dot, u64); 1]>;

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
    input.check(end.is_some(), Wrong::Number)?;
    let is_apart = |(last, len): &(Dot, u64)| {
        // Adjacent runs would be one run, so there is a gap between two of the same replica.
        last.replica() < first.replica()
            || last.replica() == first.replica() && last.counter() + len < first.counter()
    };
    input.check(victims.last().is_none_or(is_apart), Wrong::Order)?;
    victims.push((first, len));
    Ok(())
}

#[cfg(test)]
mod tests;
