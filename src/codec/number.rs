//! Numbers of two to eight bytes, processed at once: most numbers that do not fit one byte.
//!
//! ```text
//! gathered     0 ... ddddddd ccccccc bbbbbbb aaaaaaa     56 bits in a row
//! spread       .ddddddd .ccccccc .bbbbbbb .aaaaaaa       seven of them to the byte; the dot: whether more bytes follow
//! ```

use alloc::vec::Vec;

/// Maps signed numbers to unsigned ones: 0, −1, 1, −2 to 0, 1, 2, 3.
pub(super) fn fold(n: i64) -> u64 {
    ((n << 1) ^ (n >> 63)).cast_unsigned()
}

/// The inverse of `fold`.
pub(super) fn unfold(n: u64) -> i64 {
    (n >> 1).cast_signed() ^ -(n & 1).cast_signed()
}

/// The highest bit of each byte.
const MORE: u64 = 0x8080_8080_8080_8080;

/// The maximum number of bits in such a number.
pub(super) const BITS: u32 = 56;

/// Spreads the bits, seven to a byte: first to halves, then to quarters, then to bytes.
fn spread(n: u64) -> u64 {
    let n = (n & 0x0000_0000_0FFF_FFFF) | (n & 0x00FF_FFFF_F000_0000) << 4;
    let n = (n & 0x0000_3FFF_0000_3FFF) | (n & 0x0FFF_C000_0FFF_C000) << 2;
    (n & 0x007F_007F_007F_007F) | (n & 0x3F80_3F80_3F80_3F80) << 1
}

/// The inverse of `spread`, which ignores the highest bits.
fn gather(n: u64) -> u64 {
    let n = (n & 0x007F_007F_007F_007F) | (n >> 1 & 0x3F80_3F80_3F80_3F80);
    let n = (n & 0x0000_3FFF_0000_3FFF) | (n >> 2 & 0x0FFF_C000_0FFF_C000);
    (n & 0x0000_0000_0FFF_FFFF) | (n >> 4 & 0x00FF_FFFF_F000_0000)
}

/// Appends a number.
pub(super) fn put(n: u64, bytes: &mut Vec<u8>) {
    debug_assert!(n >= 0x80 && n >> BITS == 0);
    // The usual case with more than one byte.
    if n >> 14 == 0 {
        bytes.extend_from_slice(&[n.to_le_bytes()[0] | 0x80, (n >> 7).to_le_bytes()[0]]);
        return;
    }
    let after_first = n.ilog2() / 7;
    let more = MORE & ((1 << (8 * after_first)) - 1);
    // Appending a whole word and truncating it is faster than appending single bytes.
    bytes.extend_from_slice(&(spread(n) | more).to_le_bytes());
    bytes.truncate(bytes.len() - 7 + after_first as usize);
}

/// Returns the number at the start of these bytes, and its length; `None` if it is longer, or not
/// in its shortest form.
pub(super) fn get(bytes: [u8; 8]) -> Option<(u64, usize)> {
    let word = u64::from_le_bytes(bytes);
    // The first byte whose highest bit is 0 is the last one of the number.
    let last = (!word & MORE).trailing_zeros();
    let n = gather(word & u64::MAX.checked_shr(63_u32.checked_sub(last)?)?);
    let len = last as usize / 8 + 1;
    let is_shortest = len == 1 || n >> (7 * (len - 1)) != 0;
    is_shortest.then_some((n, len))
}

/// Returns the part of a number that continues after all of these bytes; `None` if it does not.
pub(super) fn get_open(bytes: [u8; 8]) -> Option<u64> {
    let word = u64::from_le_bytes(bytes);
    (word & MORE == MORE).then(|| gather(word))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Byte by byte, as the format is defined.
    fn slowly(mut n: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        while n >= 0x80 {
            bytes.push(n.to_le_bytes()[0] | 0x80);
            n >>= 7;
        }
        bytes.push(n.to_le_bytes()[0]);
        bytes
    }

    /// Numbers of all lengths, with equal probability, and those next to the bounds of each length.
    fn numbers() -> impl Strategy<Value = u64> {
        prop_oneof![
            (any::<u64>(), 64 - BITS..57).prop_map(|(n, by)| n >> by),
            (0..8_u32, -1..=1_i64)
                .prop_map(|(len, by)| (1_u64 << (7 * len)).wrapping_add_signed(by) & ((1 << BITS) - 1)),
        ]
    }

    /// Reading eight bytes at once has the same result as reading single ones.
    #[test]
    fn a_number_with_zeroes_at_its_end_is_refused_however_it_is_read() {
        let limits = crate::codec::Limits::default();
        for bytes in [
            &[0x80, 0, 0, 0, 0, 0, 0, 0, 1][..],
            &[0x80, 0],
            &[0x81, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0],
        ] {
            let mut input = crate::codec::Input::of(bytes, &limits);
            assert!(input.number::<u64>().is_err(), "{bytes:x?}");
        }
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn numbers_have_the_same_bytes_as_when_written_byte_by_byte(n in numbers(), next: [u8; 8], before: Vec<u8>) {
            let mut bytes = before.clone();
            let expected = slowly(n);
            if n >= 0x80 {
                put(n, &mut bytes);
                prop_assert_eq!(&bytes[before.len()..], &expected[..]);
            }
            let mut at_hand = next;
            at_hand[..expected.len()].copy_from_slice(&expected);
            prop_assert_eq!(get(at_hand), Some((n, expected.len())));
        }

        #[test]
        fn has_one_form(bytes: [u8; 8], continued in any::<u8>()) {
            // Continuation bytes in runs of every length.
            let bytes: [u8; 8] = core::array::from_fn(|at| if at < usize::from(continued % 9) { bytes[at] | 0x80 } else { bytes[at] });
            let mut zero_at_end = bytes;
            if let Some(last) = bytes.iter().position(|byte| *byte < 0x80) {
                zero_at_end[last] = 0;
                prop_assert_eq!(get(zero_at_end).is_some(), last == 0);
            } else {
                prop_assert_eq!(get(bytes), None);
            }
            if let Some((n, len)) = get(bytes) {
                prop_assert_eq!(slowly(n), &bytes[..len]);
            }
        }
    }
}
