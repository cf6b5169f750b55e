//! The encoding of records with fields that the code does not know: the known fields and the others,
//! in one order. A [`Document`] knows no field.
#![allow(clippy::missing_errors_doc, reason = "only called by what `record!` writes")]

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::columns::{self, enter_field, leave_field};
use super::fields::Fields;
use super::store::{Store, StoreChange};
use super::{Document, DocumentChange};
use crate::causality::Dot;
use crate::codec::described::Field;
use crate::codec::record::{Field as Known, is_sparse, read_rows, with_rows, write_rows};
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
    let others = used_fields(records.iter().filter_map(|record| unknown(record)));
    writer.out.enter();
    writer.out.count(known.len() + others.len());

    let (is_sparse, mut sparse) = (is_sparse(records.len(), known.len() + others.len()), BTreeMap::new());
    let (mut known, mut rests, nothing) = (known.iter().peekable(), Vec::new(), U::Part::default());
    if is_sparse {
        for (row, record) in records.iter().enumerate() {
            for (field, part) in unknown(record).into_iter().flat_map(U::fields) {
                let column: &mut (Vec<_>, Vec<_>) = sparse.entry(field).or_default();
                column.extend([(row, part)]);
            }
        }
    } else if !others.is_empty() {
        rests.extend(records.iter().map(|record| unknown(record).map(|record| record.fields().peekable())));
    }
    for other in others.into_iter().map(Some).chain([None]) {
        let is_before = |(field, shape): &&(&Known<T>, Shape)| {
            other.is_none_or(|other| (field.name, shape.bytes()) < other.key())
        };
        while let Some((field, shape)) = known.next_if(is_before) {
            writer.out.field(field.name, shape.bytes());
            field.write_column(records, is_sparse, writer);
        }
        let Some(other) = other else { break };
        writer.out.field(other.name(), other.types().codes());
        if let Some((rows, column)) = sparse.get(other) {
            write_rows(rows, writer.out);
            U::Part::write(column, writer);
            continue;
        }
        // The fields of each record are in order too, so this one is its next one or missing.
        let parts = rests.iter_mut().map(|rest| rest.as_mut()?.next_if(|(field, _)| *field == other));
        let column: Vec<_> = parts.map(|part| part.map_or(&nothing, |(_, part)| part)).collect();
        U::Part::write(&column, writer);
    }
    writer.out.leave();
}

/// Returns the fields that any of the records has.
fn used_fields<'a, U: Record + 'a>(records: impl Iterator<Item = &'a U>) -> BTreeSet<&'a Field> {
    let fields = |record: &'a U| record.fields().map(|(field, _)| field);
    let (mut used, mut previous) = (BTreeSet::new(), None);
    for record in records {
        // Most records have the fields of their neighbours, and comparing these is faster.
        if previous.replace(record).is_none_or(|previous| !fields(previous).eq(fields(record))) {
            used.extend(fields(record));
        }
    }
    used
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
            known.read_column(&mut records, is_sparse(n, count), reader)?;
        } else {
            others.resize_with(n, Vec::new);
            // An empty field is left out, so that a record has one form.
            let is_used = if is_sparse(n, count) {
                let rows = read_rows(n, reader.input)?;
                with_rows(&mut others, &rows, |used| read_other(&field, left, used, reader))? == rows.len()
            } else {
                read_other(&field, left, &mut others, reader)? > 0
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

/// Reads the field of a single event. Returns its name if it is known; otherwise it reads the change
/// into `unknown`.
pub fn read_event(
    mut known: impl Iterator<Item = (&'static str, fn(&mut Shape))>,
    unknown: &mut DocumentChange,
    dot: Dot,
    input: &mut Input<'_>,
) -> Result<Option<&'static str>> {
    let field = input.any_field()?;
    if let Some((name, _)) = known.find(|(name, shape)| is_field(&field, name, *shape)) {
        return Ok(Some(name));
    }
    let outer = enter_field(&field, input)?;
    let change = columns::read_event(dot, input)?;
    leave_field(&field, outer, input);
    *unknown = DocumentChange::of_one(field, change);
    Ok(None)
}
