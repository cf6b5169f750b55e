//! The checksum of frames: XXH64, by Collet.
//!
//! Four lanes take eight bytes each at a time, with two multiplications. Damage goes unnoticed with a
//! probability of 2⁻⁶⁴. It does not authenticate: a program that can write a file can read its key.

const PRIMES: [u64; 5] = [
    0x9E37_79B1_85EB_CA87,
    0xC2B2_AE3D_27D4_EB4F,
    0x1656_67B1_9E37_79F9,
    0x85EB_CA77_C2B2_AE63,
    0x27D4_EB2F_1656_67C5,
];

/// The number of bytes that the lanes take at a time.
const STRIPE: usize = 32;

/// Returns the checksum of the concatenation of some parts.
pub(super) fn checksum(seed: u64, parts: &[&[u8]]) -> u64 {
    let starts = [PRIMES[0].wrapping_add(PRIMES[1]), PRIMES[1], 0, PRIMES[0].wrapping_neg()];
    let mut lanes = starts.map(|start| start.wrapping_add(seed));
    // The first `len % STRIPE` bytes of `rest` do not fill a stripe yet.
    let (mut rest, mut len) = ([0; STRIPE], 0);
    for part in parts {
        let begun = len % STRIPE;
        let (start, others) = part.split_at(part.len().min(STRIPE - begun));
        rest[begun..begun + start.len()].copy_from_slice(start);
        if begun + start.len() == STRIPE {
            let (stripes, end) = others.as_chunks();
            lanes = stripes.iter().fold(absorb(lanes, &rest), absorb);
            rest[..end.len()].copy_from_slice(end);
        }
        len += part.len();
    }
    let hash = if len < STRIPE { seed.wrapping_add(PRIMES[4]) } else { merge(lanes) };
    finish(hash.wrapping_add(len as u64), &rest[..len % STRIPE])
}

#[inline]
fn absorb(lanes: [u64; 4], stripe: &[u8; STRIPE]) -> [u64; 4] {
    let (words, _) = stripe.as_chunks();
    core::array::from_fn(|at| round(lanes[at], u64::from_le_bytes(words[at])))
}

#[inline]
fn round(lane: u64, word: u64) -> u64 {
    lane.wrapping_add(word.wrapping_mul(PRIMES[1])).rotate_left(31).wrapping_mul(PRIMES[0])
}

fn merge(lanes: [u64; 4]) -> u64 {
    let sum = lanes.iter().zip([1, 7, 12, 18]).map(|(lane, bits)| lane.rotate_left(bits));
    lanes.iter().fold(sum.fold(0, u64::wrapping_add), |hash, lane| {
        (hash ^ round(0, *lane)).wrapping_mul(PRIMES[0]).wrapping_add(PRIMES[3])
    })
}

/// Adds the bytes after the last stripe, and makes each bit of the result depend on all others.
fn finish(mut hash: u64, rest: &[u8]) -> u64 {
    let (words, rest) = rest.as_chunks();
    for word in words {
        hash ^= round(0, u64::from_le_bytes(*word));
        hash = hash.rotate_left(27).wrapping_mul(PRIMES[0]).wrapping_add(PRIMES[3]);
    }
    let (halves, bytes) = rest.as_chunks();
    for half in halves {
        hash ^= u64::from(u32::from_le_bytes(*half)).wrapping_mul(PRIMES[0]);
        hash = hash.rotate_left(23).wrapping_mul(PRIMES[1]).wrapping_add(PRIMES[2]);
    }
    for byte in bytes {
        hash = (hash ^ u64::from(*byte).wrapping_mul(PRIMES[4])).rotate_left(11).wrapping_mul(PRIMES[0]);
    }
    hash = (hash ^ hash >> 33).wrapping_mul(PRIMES[1]);
    hash = (hash ^ hash >> 29).wrapping_mul(PRIMES[2]);
    hash ^ hash >> 32
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::checksum;

    /// The expected values are those of the reference implementation, in C.
    #[test]
    fn equals_xxh64_wherever_the_bytes_are_split() {
        let bytes: Vec<u8> = (0..1_000_u32).map(|n| u8::try_from(n * 7 % 251).unwrap()).collect();
        assert_eq!(checksum(0, &[]), 0xEF46_DB37_51D8_E999);
        for (len, expected) in [
            (1, 0x126B_B57A_1236_4AA5),
            (15, 0x778B_ED27_9107_DF97),
            (31, 0x74A5_C408_B232_704D),
            (32, 0xFFED_706A_1999_BB4F),
            (63, 0xB9BF_8B15_66E9_6B86),
            (64, 0x8BE4_947A_F978_F6E7),
            (1000, 0x1A64_2E5B_087D_6D75),
        ] {
            for (first, second) in (0..=len).flat_map(|at| [(at / 3, at), (at, at)]) {
                let parts = [&bytes[..first], &bytes[first..second], &bytes[second..len]];
                assert_eq!(checksum(0x9E37_79B9_7F4A_7C15, &parts), expected, "{first}, {second}, {len}");
            }
        }
    }
}
