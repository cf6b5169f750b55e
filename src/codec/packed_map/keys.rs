//! The keys of a block. Neighbours share most of their bytes, so only the others are stored.
//!
//! ```text
//! keys     5a 10 00 07     5a 10 00 08     5a 11 00 00
//! mask      .  x  .  x
//! stored      10    07        10    08        11    00
//! ```
//!
//! All keys of a block have the same width, so a binary search decodes only those that it compares.

use alloc::vec::Vec;

use super::block::LEN;

/// The key of a [`PackedMap`](super::PackedMap): an unsigned integer, or a type that converts to a `u128` and back
/// without loss.
pub trait PackedKey: Copy + Ord + Into<u128> + TryFrom<u128> {}

impl<K: Copy + Ord + Into<u128> + TryFrom<u128>> PackedKey for K {}

/// A view of [`LEN`] keys.
#[derive(Clone, Copy)]
pub(super) struct Keys<'a, K> {
    pub(super) first: K,
    /// A bit for each byte in which the keys differ.
    pub(super) mask: u16,
    pub(super) bytes: &'a [u8],
}

impl<K: PackedKey> Keys<'_, K> {
    #[inline]
    pub(super) fn get(self, at: usize) -> K {
        let mut key = self.first.into().to_le_bytes();
        let stored = &self.bytes[at * (self.bytes.len() / LEN)..];
        positions(self.mask).zip(stored).for_each(|(position, byte)| key[position] = *byte);
        K::try_from(u128::from_le_bytes(key)).ok().expect("a key converts back")
    }

    pub(super) fn partition_point(self, is_before: impl Fn(&K) -> bool) -> usize {
        let (mut start, mut end) = (0, LEN);
        while start < end {
            let middle = start.midpoint(end);
            if is_before(&self.get(middle)) { start = middle + 1 } else { end = middle }
        }
        start
    }
}

/// Appends the bytes in which some keys differ. Returns their mask.
pub(super) fn write(keys: &[u128; LEN], out: &mut Vec<u8>) -> u16 {
    let differences = keys.iter().fold(0, |all, key| all | (key ^ keys[0]));
    let mask = differences.to_be_bytes().iter().fold(0, |mask, byte| mask << 1 | u16::from(*byte != 0));
    for key in keys.map(u128::to_le_bytes) {
        positions(mask).for_each(|position| out.push(key[position]));
    }
    mask
}

/// Returns the positions of the bits that are set.
#[inline]
fn positions(mut mask: u16) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let position = mask.trailing_zeros() as usize;
        mask &= mask.checked_sub(1)?;
        Some(position)
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_take_only_the_bytes_that_differ(shared: u128, differs: [bool; 16], noise: [u128; LEN]) {
            let bits = u128::from_le_bytes(differs.map(|differs| u8::from(differs) * 0xff));
            let (mut all, mut bytes) = (noise.map(|noise| shared ^ (noise & bits)), Vec::new());
            all.sort_unstable();
            let keys = Keys { first: all[0], mask: write(&all, &mut bytes), bytes: &bytes };
            prop_assert!(8 * bytes.len() <= LEN * bits.count_ones() as usize);
            for (at, key) in all.iter().enumerate() {
                prop_assert_eq!(keys.get(at), *key);
                prop_assert_eq!(keys.partition_point(|it| it <= key), all.partition_point(|it| it <= key));
            }
        }
    }
}
