//! Times in few bytes, relative to a base that the reader knows.
//!
//! ```text
//! time    how many milliseconds later, folded, << 3 | fraction      a fraction of 7 and more follows, less 7
//! ```
//!
//! Most times are the first of their millisecond, or among the first. Within four hours of the
//! base, they take four bytes.

use super::number::{fold, unfold};
use super::{DecodeError, DecodeErrorKind, Input, Output};
use crate::causality::Ticks;

/// The base of times in a delta on its own: a moment in November 2023, in milliseconds since the
/// Unix epoch. Up to the year 2032, such times take six bytes.
pub(super) const ALONE: u64 = 1_700_000_000_000;

/// The bits of the fraction beside the milliseconds. All of them are set if more follow.
const BITS: u32 = 3;
const MORE: u64 = (1 << BITS) - 1;

pub(super) fn write(ticks: Ticks, base: u64, out: &mut Output<'_>) {
    let later = ticks.millis().cast_signed() - base.cast_signed();
    out.number(fold(later) << BITS | ticks.fraction().min(MORE));
    if ticks.fraction() >= MORE {
        out.number(ticks.fraction() - MORE);
    }
}

pub(super) fn read(base: u64, input: &mut Input<'_>) -> Result<Ticks, DecodeError> {
    let number: u64 = input.number()?;
    let more = if number & MORE == MORE { input.number::<u16>()? } else { 0 };
    let fraction = (number & MORE) + u64::from(more);
    // The difference may come from a hostile peer, so the sum can be out of range.
    let millis = base.checked_add_signed(unfold(number >> BITS));
    let ticks = millis.and_then(|millis| Ticks::of_parts(millis, fraction));
    input.ok(ticks, DecodeErrorKind::Value("a time"))
}
