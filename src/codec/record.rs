//! Records: the fields that are not empty, by name, each with its type and a column of its own.

use alloc::vec::Vec;

use super::facts::{FactReader, FactWriter, read_runs, runs};
use super::{DecodeError, DecodeErrorKind, Few, Input, Output, Shape};

/// The number of records up to which each column has all of them.
const MAX_ALWAYS_DENSE: usize = 32;
/// The maximum number of records in a longer dense column for each one that uses the field. A column
/// with fewer users is sparse: it leaves the others out. Otherwise a few bytes for each field, at any
/// depth, would cost a step for each record.
const MAX_RECORDS_PER_USER: usize = 8;

/// The name of a field, and the function that describes its type.
pub type Declared = (&'static str, fn(&mut Shape));

/// A field of a record, or of a record's change. `record!` creates one for each.
#[allow(missing_debug_implementations, reason = "never seen but by what `record!` writes")]
pub struct Field<T> {
    /// The encoded name.
    pub name: &'static str,
    /// Describes the field's type.
    pub shape: fn(&mut Shape),
    /// Returns true if the field is empty.
    pub is_empty: fn(&T) -> bool,
    /// Writes the field of many records.
    pub write: fn(&[&T], &mut FactWriter<'_, '_>),
    /// Reads the field of many records.
    pub read: fn(&mut [T], &mut FactReader<'_, '_>) -> Result<(), DecodeError>,
}

impl<T> Field<T> {
    /// Writes the column of the field, which some of the records use.
    pub(crate) fn write_column(&self, records: &[&T], writer: &mut FactWriter<'_, '_>) {
        let users = || records.iter().copied().enumerate().filter(|(_, record)| !(self.is_empty)(record));
        if is_dense(records.len(), users()) {
            write_rows(records.len(), &[], writer.out);
            return (self.write)(records, writer);
        }
        let (rows, users): (Vec<_>, Vec<_>) = users().unzip();
        write_rows(records.len(), &rows, writer.out);
        (self.write)(&users, writer);
    }

    /// Reads the column of the field. An empty field is left out, so that a record has one form.
    pub(crate) fn read_column(
        &self,
        records: &mut [T],
        reader: &mut FactReader<'_, '_>,
    ) -> Result<(), DecodeError> {
        let rows = read_rows(records.len(), reader.input)?;
        if rows.is_empty() {
            (self.read)(records, reader)?;
            let users = records.iter().filter(|record| !(self.is_empty)(record));
            return reader.input.check(is_dense(records.len(), users), DecodeErrorKind::Empty);
        }
        with_rows(records, &rows, |users| {
            (self.read)(users, reader)?;
            reader.input.check(!users.iter().any(self.is_empty), DecodeErrorKind::Empty)
        })
    }
}

/// Returns true if the column of a field with these users has all `n` records.
pub(crate) fn is_dense(n: usize, mut users: impl Iterator) -> bool {
    users.nth(if n <= MAX_ALWAYS_DENSE { 0 } else { n / MAX_RECORDS_PER_USER }).is_some()
}

/// Writes the ascending indices of the records in a sparse column, or none for a dense one.
#[inline]
pub(crate) fn write_rows(n: usize, rows: &[usize], out: &mut Output<'_>) {
    if n > MAX_ALWAYS_DENSE {
        let mut next = 0;
        out.count(rows.len());
        runs(rows.iter().map(|row| (row - core::mem::replace(&mut next, row + 1)) as u64), out);
    }
}

/// Reads the indices of some of `n` records. A dense column has none.
#[inline]
pub(crate) fn read_rows(n: usize, input: &mut Input<'_>) -> Result<Few<usize>, DecodeError> {
    if n <= MAX_ALWAYS_DENSE {
        return Ok(Few::new());
    }
    let count = input.count()?;
    input.check(!is_dense(n, 0..count), DecodeErrorKind::Number)?;
    let (mut rows, mut next) = (read_runs::<usize>(count, input)?, 0);
    for row in &mut rows {
        *row = row.saturating_add(next);
        input.check(*row < n, DecodeErrorKind::Order)?;
        next = *row + 1;
    }
    Ok(rows)
}

/// Calls `work` with the records at these ascending indices side by side.
pub(crate) fn with_rows<T, R>(records: &mut [T], rows: &[usize], work: impl FnOnce(&mut [T]) -> R) -> R {
    rows.iter().enumerate().for_each(|(at, row)| records.swap(at, *row));
    let result = work(&mut records[..rows.len()]);
    rows.iter().enumerate().rev().for_each(|(at, row)| records.swap(at, *row));
    result
}

/// Returns the encoded name of a field: `type` for `r#type`.
#[inline]
pub const fn name(field: &'static str) -> &'static str {
    match field.as_bytes() {
        [b'r', b'#', ..] => field.split_at(2).1,
        _ => field,
    }
}

/// Returns true if all names are different.
pub const fn are_distinct(names: &[&str]) -> bool {
    let mut at = 0;
    while at < names.len() {
        let mut other = at + 1;
        while other < names.len() {
            if are_alike(names[at].as_bytes(), names[other].as_bytes()) {
                return false;
            }
            other += 1;
        }
        at += 1;
    }
    true
}

/// Like `==`, which cannot be called in constants.
const fn are_alike(mut a: &[u8], mut b: &[u8]) -> bool {
    while let ([first, a_rest @ ..], [other, b_rest @ ..]) = (a, b) {
        if *first != *other {
            return false;
        }
        (a, b) = (a_rest, b_rest);
    }
    a.is_empty() && b.is_empty()
}

/// Describes the type of any record. The fields that are not empty describe their own types.
pub fn shape(shape: &mut Shape) {
    shape.code(super::shape::RECORD);
}

/// Writes the name and the type of the next field.
pub fn write_field(name: &'static str, shape: fn(&mut Shape), out: &mut Output<'_>) {
    out.declared_field(name, shape);
}

/// Reads which of these fields comes next. Returns its name.
#[allow(clippy::missing_errors_doc, reason = "never called but by what `record!` writes")]
pub fn read_field(fields: &[Declared], input: &mut Input<'_>) -> Result<&'static str, DecodeError> {
    input.field(fields.iter().copied()).map(|at| fields[at].0)
}

#[allow(clippy::missing_panics_doc, reason = "never called but by what `record!` writes")]
pub fn write<T>(records: &[&T], fields: &[Field<T>], writer: &mut FactWriter<'_, '_>) {
    // An empty field is left out, so a new field does not change the bytes of earlier records.
    let mut used = Few::new();
    for (at, field) in fields.iter().enumerate() {
        if !records.iter().all(|record| (field.is_empty)(record)) {
            used.push((field.name, at));
        }
    }
    writer.out.enter();
    // The order of names does not change when fields are declared in another order.
    used.sort_unstable();
    writer.out.count(used.len());
    for (name, at) in used {
        write_field(name, fields[at].shape, writer.out);
        fields[at].write_column(records, writer);
    }
    writer.out.leave();
}

#[allow(clippy::missing_errors_doc, reason = "never called but by what `record!` writes")]
pub fn read<T: Default>(
    n: usize,
    fields: &[Field<T>],
    reader: &mut FactReader<'_, '_>,
    take: &mut dyn FnMut(T),
) -> Result<(), DecodeError> {
    // A record can contain itself, by way of a map.
    reader.input.enter()?;
    reader.input.room::<T>(n)?;
    // Most deltas have one record at each level, which needs no vector.
    if n == 1 {
        let mut record = T::default();
        read_fields(core::slice::from_mut(&mut record), fields, reader)?;
        take(record);
    } else {
        let mut records: Vec<T> = (0..n).map(|_| T::default()).collect();
        read_fields(&mut records, fields, reader)?;
        records.into_iter().for_each(take);
    }
    reader.input.leave();
    reader.input.release::<T>(n);
    Ok(())
}

fn read_fields<T>(
    records: &mut [T],
    fields: &[Field<T>],
    reader: &mut FactReader<'_, '_>,
) -> Result<(), DecodeError> {
    let mut previous = None;
    for _ in 0..reader.input.count()? {
        let field = &fields[reader.input.field(fields.iter().map(|field| (field.name, field.shape)))?];
        reader.input.check(previous < Some(field.name), DecodeErrorKind::Order)?;
        previous = Some(field.name);
        field.read_column(records, reader)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `record!` compares them while it is compiled.
    #[test]
    fn names_are_compared_as_they_are_stored() {
        assert_eq!([name("r#type"), name("run"), name("r")], ["type", "run", "r"]);
        let distinct: [&[&str]; 4] = [&[], &["a"], &["a", "b", "ab"], &["ab", "a", "abc"]];
        assert!(distinct.into_iter().all(are_distinct));
        let alike: [&[&str]; 4] = [&["a", "a"], &["ab", "b", "ab"], &["a", "bc", "bc"], &["", "a", ""]];
        assert!(!alike.into_iter().any(are_distinct));
    }
}
