//! The values of enums. Variants may be added, so the type of an enum cannot list them. Each value
//! that is the first of its variant in a column describes the parts instead.
//!
//! ```text
//! value    variant << 1 | described     length, types of the parts?     parts ...
//! ```
//!
//! A variant that is not described has no parts. So a reader without the Rust type can decode every
//! value, and a reader with another type refuses it.

#![allow(clippy::missing_errors_doc, reason = "only called by what `element!` writes")]

use alloc::format;

use super::{DecodeError, DecodeErrorKind, Input, Output, Shape};

/// The descriptions of the parts of a variant.
pub type Parts = &'static [fn(&mut Shape)];

/// An enum of [`element!`](crate::element).
pub trait Enum: Sized {
    /// The name of the type, for errors.
    const NAME: &'static str;

    /// Returns the number of this value's variant.
    fn variant(&self) -> u8;

    /// Returns the parts of a variant, or `None` if there is no such variant.
    fn parts(variant: u8) -> Option<Parts>;

    /// Writes the parts of this value.
    fn write_parts(&self, out: &mut Output<'_>);

    /// Reads the parts of a variant.
    fn read_parts(variant: u8, input: &mut Input<'_>) -> Result<Self, DecodeError>;
}

/// The values of a column so far.
#[derive(Debug, Default)]
pub struct Column {
    /// A bit for each variant that has occurred.
    variants: [u64; 4],
}

impl Column {
    /// Returns the column that a key continues: it has the previous key, if there is one.
    pub fn after<T: Enum>(previous: Option<&T>) -> Self {
        let mut column = Column::default();
        // Keys are sorted by their variants, so no earlier key matters.
        if let Some(previous) = previous {
            column.insert(previous.variant());
        }
        column
    }

    /// Writes the next value.
    pub fn write<T: Enum>(&mut self, value: &T, out: &mut Output<'_>) {
        let variant = value.variant();
        let parts = T::parts(variant).unwrap_or_default();
        let is_described = !parts.is_empty() && self.insert(variant);
        out.number(u16::from(variant) << 1 | u16::from(is_described));
        if is_described {
            describe(parts).write(out);
        }
        if !parts.is_empty() {
            out.enter();
            value.write_parts(out);
            out.leave();
        }
    }

    /// Reads the next value.
    pub fn read<T: Enum>(&mut self, input: &mut Input<'_>) -> Result<T, DecodeError> {
        let head: u16 = input.number()?;
        let variant = input.ok(u8::try_from(head >> 1).ok(), DecodeErrorKind::Number)?;
        let parts = T::parts(variant).ok_or_else(|| unknown::<T>(input))?;
        let is_described = !parts.is_empty() && self.insert(variant);
        input.check(is_described == (head & 1 == 1), DecodeErrorKind::Type)?;
        if is_described {
            describe(parts).check(input)?;
        }
        if parts.is_empty() {
            return T::read_parts(variant, input);
        }
        // A variant can contain its own type, and each level takes room on the stack of the reader.
        input.enter()?;
        let value = T::read_parts(variant, input)?;
        input.leave();
        Ok(value)
    }

    /// Adds a variant. Returns true if it is new.
    fn insert(&mut self, variant: u8) -> bool {
        let (word, bit) = (&mut self.variants[usize::from(variant / 64)], 1 << (variant % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }
}

/// Describes any enum.
pub fn shape(shape: &mut Shape) {
    shape.code(super::shape::ENUM);
}

/// Writes many values.
pub fn write_column<'a, T: Enum + 'a>(values: impl Iterator<Item = &'a T>, out: &mut Output<'_>) {
    let mut column = Column::default();
    values.for_each(|value| column.write(value, out));
}

/// Reads `n` values, and passes them on one by one.
pub fn read_column<T: Enum>(
    n: usize,
    input: &mut Input<'_>,
    take: &mut dyn FnMut(T),
) -> Result<(), DecodeError> {
    let mut column = Column::default();
    (0..n).try_for_each(|_| column.read(input).map(&mut *take))
}

/// Returns the error for a number that no variant has here.
#[cold]
pub fn unknown<T: Enum>(input: &Input<'_>) -> DecodeError {
    input.error(DecodeErrorKind::Newer(format!("a `{}`", T::NAME)))
}

fn describe(parts: Parts) -> Shape {
    let mut shape = Shape::default();
    parts.iter().for_each(|part| part(&mut shape));
    shape
}
