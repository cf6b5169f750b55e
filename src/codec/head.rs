//! The head of encoded bytes: a signature, the format, the kind and the type.
//!
//! ```text
//! format 1    'r'   'j'           1   kind   how long the type is   type ...      states and plain values
//! format 2    'r'   0x20 | kind   the type in 4 bytes                             deltas
//! ```

use core::ops::RangeInclusive;

use super::{Codec, DecodeError, DecodeErrorKind, Input, Kind, Output, Shape, time};

const R: u8 = b'r';
const J: u8 = b'j';

/// The upper half of the kind's byte in format 2.
const TWO: u8 = 0x20;
/// The same byte in formats to come: 3 to 5.
const LATER: RangeInclusive<u8> = 0x30..=0x5F;

impl Kind {
    /// Returns the format in which the kind is written.
    fn format(self) -> u8 {
        match self {
            Kind::Value | Kind::State | Kind::Settled => 1,
            Kind::Delta | Kind::Sweeping | Kind::Event => 2,
        }
    }
}

pub(super) fn write<T: Codec>(kind: Kind, out: &mut Output<'_>) {
    if kind.format() == 1 {
        out.put(&[R, J, 1, kind as u8]);
        Shape::of(T::shape).write(out);
    } else {
        let [a, b, c, d] = Shape::hash_of(T::shape);
        out.put(&[R, TWO | kind as u8, a, b, c, d]);
        // No earlier bytes could define a base for the times of a single delta.
        out.base = Some(time::ALONE);
    }
}

pub(super) fn read<T: Codec>(input: &mut Input<'_>) -> Result<Kind, DecodeError> {
    let (format, kind) = match input.array()? {
        [R, J] => {
            let format = input.byte()?;
            input.check(format == 1, DecodeErrorKind::Format(format))?;
            (format, input.byte()?)
        }
        [R, kind] if kind & 0xF0 == TWO => (2, kind & 0x0F),
        // Applications treat newer bytes differently from damaged ones, so the two have different
        // errors.
        [R, next] if LATER.contains(&next) => return Err(input.error(DecodeErrorKind::Format(next >> 4))),
        _ => return Err(input.error(DecodeErrorKind::NotOurs)),
    };
    let known = T::KINDS.iter().copied().find(|known| *known as u8 == kind && known.format() == format);
    let kind = input.ok(known, DecodeErrorKind::Kind(kind))?;
    if format == 1 {
        Shape::of(T::shape).check(input)?;
    } else {
        let is_same = input.array()? == Shape::hash_of(T::shape);
        input.check(is_same, DecodeErrorKind::Type)?;
        input.base = Some(time::ALONE);
    }
    Ok(kind)
}
