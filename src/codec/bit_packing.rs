//! Long columns of numbers in states, in the shortest of three forms.
//!
//! ```text
//! column    form   the least number, signed   ...
//! form 0    the distance of each number from the least one
//! form 1    the difference to the previous number, signed; the first follows the least one
//! form 2+w  the distances in w bits each, the lowest bit first (frame of reference)
//! ```
//!
//! The form follows from the numbers. So a reader chooses it again, and refuses any other.

use alloc::vec::Vec;

use super::number::{fold, unfold};
use super::{DecodeError, DecodeErrorKind, Input, Output};

/// The length from which on a column is long. For fewer numbers, the choice takes more time than it saves.
const MIN_LEN: usize = 128;

/// The least width of values and dots. Each then takes a byte, which pays for its [memory](super::Limits::memory).
pub(super) const MIN_WIDTH: u8 = 8;

const DISTANCES: u8 = 0;
const DIFFERENCES: u8 = 1;
const PACKED: u8 = 2;

impl Output<'_> {
    /// Returns true if a column of some values is packed. That of a delta never is: a change takes more
    /// memory than a fact, and its bytes must pay for that.
    pub(super) fn packs(&self, mut values: impl Iterator) -> bool {
        !self.is_compact() && values.nth(MIN_LEN - 1).is_some()
    }
}

impl Input<'_> {
    /// Returns true if a column of `n` values is [packed](Output::packs).
    pub(super) fn is_packed(&self, n: usize) -> bool {
        n >= MIN_LEN && !self.is_compact()
    }
}

fn distances(numbers: &[i64], least: i64) -> impl Iterator<Item = u64> {
    numbers.iter().map(move |n| n.abs_diff(least))
}

fn differences(numbers: &[i64], mut previous: i64) -> impl Iterator<Item = u64> {
    numbers.iter().map(move |n| fold(n.wrapping_sub(core::mem::replace(&mut previous, *n))))
}

/// Returns the form and the least number. Of equally short forms, the first one is chosen.
fn choose(numbers: &[i64], min_width: u8) -> (u8, i64) {
    let least = numbers.iter().copied().min().unwrap_or(0);
    let bytes = |n: u64| (n | 1).ilog2() as usize / 7 + 1;
    let (mut all, mut of_distances, mut of_differences) = (0, 0, 0);
    for (distance, difference) in distances(numbers, least).zip(differences(numbers, least)) {
        all |= distance;
        of_distances += bytes(distance);
        of_differences += bytes(difference);
    }
    let width = u64::bit_width(all).to_le_bytes()[0].max(min_width);
    let packed = (numbers.len() * usize::from(width)).div_ceil(8);
    let (_, form) =
        (of_distances, DISTANCES).min((of_differences, DIFFERENCES)).min((packed, PACKED + width));
    (form, least)
}

/// Writes numbers. The reader must know how many there are.
pub(super) fn write(numbers: &[i64], min_width: u8, out: &mut Output<'_>) {
    let (form, least) = choose(numbers, min_width);
    out.put(&[form]);
    out.signed(least);
    match form {
        DISTANCES => distances(numbers, least).for_each(|n| out.number(n)),
        DIFFERENCES => differences(numbers, least).for_each(|n| out.number(n)),
        _ => out.put(&pack(distances(numbers, least), form - PACKED)),
    }
}

fn pack(distances: impl Iterator<Item = u64>, width: u8) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(distances.size_hint().0 * usize::from(width) / 8 + 8);
    let (mut waiting, mut count) = (0_u128, 0);
    for distance in distances {
        (waiting, count) = (waiting | u128::from(distance) << count, count + width);
        if count >= 64 {
            bytes.extend_from_slice(&waiting.to_le_bytes()[..8]);
            (waiting, count) = (waiting >> 64, count - 64);
        }
    }
    bytes.extend_from_slice(&waiting.to_le_bytes()[..count.div_ceil(8).into()]);
    bytes
}

/// Reads `n` numbers, at most a block.
pub(super) fn read(n: usize, min_width: u8, input: &mut Input<'_>) -> Result<Vec<i64>, DecodeError> {
    let (form, least): (u8, i64) = (input.byte()?, input.signed()?);
    let (mut numbers, mut previous) = (Vec::with_capacity(n), least);
    match form {
        DISTANCES | DIFFERENCES => {
            for _ in 0..n {
                previous = match (form, input.number()?) {
                    (DISTANCES, distance) => least.wrapping_add_unsigned(distance),
                    (_, difference) => previous.wrapping_add(unfold(difference)),
                };
                numbers.push(previous);
            }
        }
        PACKED..=66 => {
            let width = usize::from(form - PACKED);
            let mut bytes = input.bytes((n * width).div_ceil(8))?;
            bytes.extend([0; 16]);
            let bits_from = |at: usize| {
                bytes[at / 8..].first_chunk().map_or(0, |word| u128::from_le_bytes(*word) >> (at % 8))
            };
            let distance = |at| u64::try_from(bits_from(at * width) & ((1 << width) - 1)).unwrap_or_default();
            numbers.extend((0..n).map(|at| least.wrapping_add_unsigned(distance(at))));
            // Other bits after the last number would be a second form.
            input.check(bits_from(n * width) == 0, DecodeErrorKind::Number)?;
        }
        _ => return Err(input.error(DecodeErrorKind::Number)),
    }
    input.check(choose(&numbers, min_width) == (form, least), DecodeErrorKind::Number)?;
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::Limits;

    fn written(numbers: &[i64], min_width: u8) -> Vec<u8> {
        let mut out = Output::default();
        write(numbers, min_width, &mut out);
        out.finish()
    }

    #[test]
    fn each_column_takes_its_shortest_form() {
        assert_eq!(written(&[5, 6, 5, 900], 8), [DISTANCES, 10, 0, 1, 0, 0xFF, 6]);
        assert_eq!(written(&[0, 900, 901, 899], 8), [DIFFERENCES, 0, 0, 0x88, 14, 2, 3]);
        assert_eq!(written(&[-1, 0xABB, 0x122, 0x455], 8), [PACKED + 12, 1, 0, 0xC0, 0xAB, 0x23, 0x61, 0x45]);
        assert_eq!(written(&[7; 100], 0), [PACKED, 14]);
        assert_eq!(written(&[7; 100], 8).len(), 102);
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn numbers_are_read_as_they_were_written(
            numbers in prop::collection::vec(any::<i64>(), 1..40),
            (shift, least, is_sorted) in (0..64, any::<i64>(), any::<bool>()),
            min_width in prop::sample::select(&[0, MIN_WIDTH]),
            change: (prop::sample::Index, u8),
        ) {
            let mut numbers: Vec<i64> = numbers.iter().map(|n| least.wrapping_add(n >> shift)).collect();
            if is_sorted {
                numbers.sort_unstable();
            }
            let read = |bytes: &[u8]| read(numbers.len(), min_width, &mut Input::of(bytes, &Limits::default()));
            let mut bytes = written(&numbers, min_width);
            prop_assert_eq!(&read(&bytes).unwrap(), &numbers);
            // Any other form is refused, or stands for other numbers.
            let at = change.0.index(bytes.len());
            bytes[at] ^= change.1;
            if let Ok(others) = read(&bytes) {
                prop_assert!(bytes.starts_with(&written(&others, min_width)));
            }
        }
    }
}
