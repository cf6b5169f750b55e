//! Times in few bytes, relative to a base that the reader knows.
//!
//! ```text
//! time    how many milliseconds later, folded, << 3 | fraction      a fraction of 7 and more follows, less 7
//! ```
//!
//! Most times are the first of their millisecond, or among the first. Within four hours of the
//! base, they take four bytes. The long columns of states need no base.

use alloc::vec::Vec;

use super::bit_packing::{self, MIN_WIDTH};
use super::collection::read_few;
use super::number::{fold, unfold};
use super::{DecodeError, DecodeErrorKind, Element, Input, Output};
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

/// Returns the number of bits in the longest fraction.
fn fraction_bits(times: &[Ticks]) -> u32 {
    times.iter().fold(0, |all, time| all | time.fraction()).bit_width()
}

/// Writes a long column. A time that equals the previous one takes a bit, since all writes of a
/// transaction have one time. The others are bit-packed, without the unused bits of their fractions.
pub(super) fn write_long(mut times: Vec<Ticks>, out: &mut Output<'_>) {
    let repeats: Vec<bool> = times.array_windows().map(|[a, b]| a == b).collect();
    let has_repeats = repeats.contains(&true);
    has_repeats.write(out);
    if has_repeats {
        bool::write_column(repeats.iter(), out);
        times.dedup();
    }
    let bits = fraction_bits(&times);
    out.number(bits);
    let numbers = times.into_iter().map(|time| (time.millis() << bits | time.fraction()).cast_signed());
    bit_packing::write(&numbers.collect::<Vec<_>>(), MIN_WIDTH, out);
}

pub(super) fn read_long(
    n: usize,
    input: &mut Input<'_>,
    take: &mut dyn FnMut(Ticks),
) -> Result<(), DecodeError> {
    let wrong = || DecodeErrorKind::Value("a time");
    let has_repeats = bool::read(input)?;
    let repeats = read_few::<bool>(if has_repeats { n - 1 } else { 0 }, input)?;
    let (repeated, bits): (usize, u32) = (repeats.iter().filter(|is| **is).count(), input.number()?);
    input.check(has_repeats == (repeated > 0) && bits <= 16, wrong())?;
    let time = |n: i64| Ticks::of_parts(n.cast_unsigned() >> bits, n.cast_unsigned() & ((1 << bits) - 1));
    let times: Option<Vec<Ticks>> =
        bit_packing::read(n - repeated, MIN_WIDTH, input)?.into_iter().map(time).collect();
    // An equal time has its bit, and no other form.
    let is_canonical =
        |times: &Vec<Ticks>| fraction_bits(times) == bits && times.array_windows().all(|[a, b]| a != b);
    let (times, mut at) = (input.ok(times.filter(is_canonical), wrong())?, 0);
    take(times[0]);
    for previous in 0..n - 1 {
        at += usize::from(repeats.get(previous) != Some(&true));
        take(times[at]);
    }
    input.release::<bool>(repeats.len());
    Ok(())
}
