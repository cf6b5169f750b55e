//! The reasons why bytes are refused.

use alloc::string::String;
use core::fmt;

use super::Kind;

/// The reason why bytes were refused. Nothing of them was used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodeError {
    /// The number of bytes before the error.
    pub at: u64,
    /// The error.
    pub kind: DecodeErrorKind,
}

impl DecodeError {
    /// Returns true if newer code has written the bytes: of your application, with a field or a
    /// value that is unknown here, or of this crate. They are not damaged, and code of that version
    /// can read them.
    pub fn is_newer(&self) -> bool {
        match self.kind {
            DecodeErrorKind::Newer(_) | DecodeErrorKind::Format(_) => true,
            // Kinds are only ever added, so a greater one is a newer one.
            DecodeErrorKind::Kind(kind) => kind > Kind::Event as u8,
            _ => false,
        }
    }
}

/// An error in encoded bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeErrorKind {
    /// The bytes end too early.
    Truncated,
    /// There are more bytes after the end.
    Trailing,
    /// The bytes were not written by this crate.
    NotOurs,
    /// The bytes are in a newer format, of this version.
    Format(u8),
    /// The bytes are of another kind: for example, a state where a delta is expected.
    Kind(u8),
    /// The bytes are of another type, or of a newer one.
    Type,
    /// Newer code has written this, and it is unknown here: a field of a record, or a value of an
    /// enum.
    Newer(String),
    /// A number is out of range, or not in its shortest form.
    Number,
    /// Something is duplicated or out of order.
    Order,
    /// Something is empty and should have been left out.
    Empty,
    /// A replica is listed and never used, or used and not listed.
    Replica,
    /// A number stands for an undefined name, or for a name of another sort.
    Name,
    /// A version has intervals that are empty, touching or out of bounds.
    Version,
    /// A fact or a change belongs to an event that is not in the version.
    NotSeen,
    /// A fact that was removed early has been seen, or no event removed it.
    Ahead,
    /// A settled event was not seen, or a removal of settled facts is impossible.
    Settled,
    /// An event occurs twice, or removes its own fact.
    Twice,
    /// A value is invalid; this is what it should be.
    Value(&'static str),
    /// There is more of this than the [`Limits`](super::Limits) allow.
    Limit(&'static str),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (at byte {})", self.kind, self.at)
    }
}

impl fmt::Display for DecodeErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DecodeErrorKind::Truncated => f.write_str("the bytes end too early"),
            DecodeErrorKind::Trailing => f.write_str("there are more bytes after the end"),
            DecodeErrorKind::NotOurs => f.write_str("these bytes were not written by rejoin"),
            DecodeErrorKind::Format(format) => write!(f, "format {format} is not known here"),
            DecodeErrorKind::Kind(kind) => write!(f, "this is of another kind ({kind})"),
            DecodeErrorKind::Type => f.write_str("this is of another type"),
            DecodeErrorKind::Newer(what) => write!(f, "{what} is not known here: newer code has written it"),
            DecodeErrorKind::Number => f.write_str("a number does not fit, or could be shorter"),
            DecodeErrorKind::Order => f.write_str("something is repeated, or out of order"),
            DecodeErrorKind::Empty => f.write_str("something is empty"),
            DecodeErrorKind::Replica => {
                f.write_str("a replica is listed and never used, or used and not listed")
            }
            DecodeErrorKind::Name => f.write_str("a number does not stand for a name of the expected sort"),
            DecodeErrorKind::Version => f.write_str("intervals are empty, touching or out of bounds"),
            DecodeErrorKind::NotSeen => f.write_str("a fact belongs to an event that was not seen"),
            DecodeErrorKind::Ahead => f.write_str("the facts that were removed early are inconsistent"),
            DecodeErrorKind::Settled => f.write_str("the settled events are inconsistent"),
            DecodeErrorKind::Twice => f.write_str("an event is in two places, or kills itself"),
            DecodeErrorKind::Value(expected) => write!(f, "this is not {expected}"),
            DecodeErrorKind::Limit("memory") => f.write_str("this takes too much memory for so few bytes"),
            DecodeErrorKind::Limit(what) => write!(f, "too many {what}"),
        }
    }
}

impl core::error::Error for DecodeError {}
