//! The encoding of records with fields that the code does not know: the known fields and the others,
//! in one order. A [`Document`] knows no field.
#![allow(clippy::missing_errors_doc, reason = "only called by what `record!` writes")]

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::columns::{self, enter_field, leave_field};
use super::fields::Fields;
use super::store::{Store, StoreChange};
use super::{Document, DocumentChange};
use crate::causality::Dot;
use crate::codec::described::Field;
use crate::codec::record::{Declared, Field as Known, is_dense, read_rows, with_rows, write_rows};
use crate::codec::{Columns, DecodeError, DecodeErrorKind, FactReader, FactWriter, Input, Output, Shape};

type Result<T = ()> = core::result::Result<T, DecodeError>;

/// The content of a field: a store, or its change.
pub trait Part: Default + 'static {
    /// Writes a column, in which some part is not empty.
    fn write(parts: &[&Self], writer: &mut FactWriter<'_, '_>);

    /// Reads a column of the type that the input expects.
    fn read(n: usize, reader: &mut FactReader<'_, '_>, take: &mut dyn FnMut(Self)) -> Result;

    /// Returns true for the default, which stands for each empty part that is read.
    fn is_nothing(&self) -> bool;
}

/// The unknown fields of a record, or of its change.
pub trait Record {
    /// The content of a field.
    type Part: Part;

    /// Returns the fields, in order.
    fn fields(&self) -> impl Iterator<Item = (&Field, &Self::Part)>;

    /// Creates a record from sorted fields.
    fn of(fields: Vec<(Field, Self::Part)>) -> Self;
}

impl Record for Document {
    type Part = Store;

    fn fields(&self) -> impl Iterator<Item = (&Field, &Store)> {
        self.fields.iter()
    }

    fn of(fields: Vec<(Field, Store)>) -> Self {
        Document { fields: Fields::new(fields) }
    }
}

impl Record for DocumentChange {
    type Part = StoreChange;

    fn fields(&self) -> impl Iterator<Item = (&Field, &StoreChange)> {
        self.iter()
    }

    fn of(fields: Vec<(Field, StoreChange)>) -> Self {
        DocumentChange::new(fields.into_iter().collect())
    }
}

/// Writes a column of records. `unknown` returns the other fields of one.
pub fn write<T, U: Record>(
    records: &[&T],
    known: &[Known<T>],
    unknown: fn(&T) -> Option<&U>,
    writer: &mut FactWriter<'_, '_>,
) {
    let is_used = |field: &&Known<T>| !records.iter().all(|record| (field.is_empty)(record));
    let mut known: Vec<_> =
        known.iter().filter(is_used).map(|field| (field, Shape::of(field.shape))).collect();
    known.sort_unstable_by_key(|(field, _)| field.name);
    let (others, columns) = columns_of(records.iter().map(|record| unknown(record)));
    writer.out.enter();
    writer.out.count(known.len() + others.len());

    let mut known = known.iter().peekable();
    for other in others.into_iter().map(Some).chain([None]) {
        let is_before = |(field, shape): &&(&Known<T>, Shape)| {
            other.is_none_or(|(other, _)| (field.name, shape.bytes()) < other.key())
        };
        while let Some((field, shape)) = known.next_if(is_before) {
            writer.out.field(field.name, shape.bytes());
            field.write_column(records, writer);
        }
        let Some((other, at)) = other else { break };
        writer.out.field(other.name(), other.types().codes());
        write_other(records.len(), &columns[at], writer);
    }
    writer.out.leave();
}

/// The records that use an unknown field: their indices, and their parts.
type Column<'a, P> = (Vec<usize>, Vec<&'a P>);

/// Returns the fields that any of the records has, each with the index of its column, and the columns.
fn columns_of<'a, U: Record + 'a>(
    records: impl Iterator<Item = Option<&'a U>>,
) -> (BTreeMap<&'a Field, usize>, Vec<Column<'a, U::Part>>) {
    let (mut fields, mut columns, mut previous) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (row, record) in records.enumerate() {
        for (nth, (field, part)) in record.into_iter().flat_map(U::fields).enumerate() {
            // Most records have the fields of their neighbours, which saves the search.
            if previous.get(nth).is_none_or(|(other, _)| *other != field) {
                previous.truncate(nth);
                previous.push((field, *fields.entry(field).or_insert(columns.len())));
                columns.resize_with(fields.len(), Column::default);
            }
            columns[previous[nth].1].extend([(row, part)]);
        }
    }
    (fields, columns)
}

/// Writes the column of an unknown field in `n` records.
fn write_other<P: Part>(n: usize, (rows, parts): &Column<'_, P>, writer: &mut FactWriter<'_, '_>) {
    let is_dense = is_dense(n, rows.iter());
    write_rows(n, if is_dense { &[] } else { rows }, writer.out);
    if !is_dense || rows.len() == n {
        return P::write(parts, writer);
    }
    let nothing = P::default();
    let mut all = alloc::vec![&nothing; n];
    rows.iter().zip(parts).for_each(|(row, part)| all[*row] = part);
    P::write(&all, writer);
}

/// Reads a column of records. `keep` stores the other fields of one.
pub fn read<T: Default, U: Record>(
    n: usize,
    known: &[Known<T>],
    keep: fn(&mut T, U),
    reader: &mut FactReader<'_, '_>,
    take: &mut dyn FnMut(T),
) -> Result {
    reader.input.enter()?;
    reader.input.room::<(T, Vec<()>)>(n)?;
    let mut records: Vec<T> = (0..n).map(|_| T::default()).collect();
    let (mut others, mut previous) = (Vec::new(), None);
    let count = reader.input.count()?;
    for left in (1..=count).rev() {
        let field = reader.input.any_field()?;
        reader.input.check(previous.as_ref() < Some(&field), DecodeErrorKind::Order)?;
        if let Some(known) = known.iter().find(|known| is_field(&field, known.name, known.shape)) {
            known.read_column(&mut records, reader)?;
        } else {
            others.resize_with(n, Vec::new);
            // An empty field is left out, so that a record has one form.
            let rows = read_rows(n, reader.input)?;
            let is_used = if rows.is_empty() {
                is_dense(n, 0..read_other(&field, left, &mut others, reader)?)
            } else {
                with_rows(&mut others, &rows, |users| read_other(&field, left, users, reader))? == rows.len()
            };
            reader.input.check(is_used, DecodeErrorKind::Empty)?;
        }
        previous = Some(field);
    }
    for (record, mut fields) in records.iter_mut().zip(others).filter(|(_, fields)| !fields.is_empty()) {
        reader.input.release::<(Field, U::Part)>(fields.capacity() - fields.len());
        fields.shrink_to_fit();
        // A record with known fields has the others in a box.
        reader.input.room::<U>(usize::from(!known.is_empty()))?;
        keep(record, U::of(fields));
    }
    reader.input.leave();
    reader.input.release::<(T, Vec<()>)>(n);
    records.into_iter().for_each(take);
    Ok(())
}

/// Reads the column of an unknown field, which is the first of `left` fields, into the records.
/// Returns the number of those that use it.
fn read_other<P: Part>(
    field: &Field,
    left: usize,
    records: &mut [Vec<(Field, P)>],
    reader: &mut FactReader<'_, '_>,
) -> Result<usize> {
    // Most records have few fields and use all of them, and so are allocated once.
    let growth =
        |fields: &Vec<_>| if fields.len() < fields.capacity() { 0 } else { left.min(fields.len().max(4)) };
    // The room for records that lack the field is refunded below.
    let mut spare = records.iter().map(growth).sum();
    reader.input.room::<(Field, P)>(spare)?;
    let outer = enter_field(field, reader.input)?;
    let (n, mut records, mut used) = (records.len(), records.iter_mut(), 0);
    P::read(n, reader, &mut |part| {
        let Some(fields) = records.next().filter(|_| !part.is_nothing()) else { return };
        spare -= growth(fields);
        fields.reserve_exact(growth(fields));
        fields.push((field.clone(), part));
        used += 1;
    })?;
    leave_field(field, outer, reader.input);
    reader.input.release::<(Field, P)>(spare);
    Ok(used)
}

fn is_field(field: &Field, name: &str, shape: fn(&mut Shape)) -> bool {
    field.name() == name && field.types().codes() == Shape::of(shape).bytes()
}

/// Writes the field and the change of a single event, if that is in an unknown field.
pub fn write_event(unknown: &DocumentChange, out: &mut Output<'_>) {
    for (field, change) in unknown.iter() {
        out.field(field.name(), field.types().codes());
        Store::write_event(change, out);
    }
}

/// Reads the field of a single event. Returns its name if it is known; otherwise it passes the change
/// to `unknown`.
pub fn read_event(
    known: &[Declared],
    unknown: &mut dyn FnMut(DocumentChange),
    dot: Dot,
    input: &mut Input<'_>,
) -> Result<Option<&'static str>> {
    let field = input.any_field()?;
    if let Some((name, _)) = known.iter().find(|(name, shape)| is_field(&field, name, *shape)) {
        return Ok(Some(name));
    }
    let outer = enter_field(&field, input)?;
    let change = columns::read_event(dot, input)?;
    leave_field(&field, outer, input);
    unknown(DocumentChange::of_one(field, change));
    Ok(None)
}
