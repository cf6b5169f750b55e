//! A radix sort for tags. Those of a sequence differ in few bits, so it takes two or three passes.
//! Comparison sorts took a fifth of the time of loading.

use alloc::vec::Vec;

/// The bits of a digit.
const BITS: u32 = 10;

/// Sorts by a number, and keeps the order of equal items.
#[allow(clippy::cast_possible_truncation, reason = "only the lowest bits are used")]
pub(super) fn sort<T: Copy>(items: &mut Vec<T>, key: impl Fn(&T) -> u64) {
    // Few items do not pay for the table of digits.
    if items.len() < 1 << BITS {
        return items.sort_by_key(key);
    }
    let first = key(&items[0]);
    let mut differing = items.iter().fold(0, |bits, item| bits | key(item) ^ first);
    let mut sorted = items.clone();
    while differing != 0 {
        let shift = differing.trailing_zeros();
        differing &= !(((1 << BITS) - 1) << shift);
        let digit = |item: &T| (key(item) >> shift) as usize % (1 << BITS);
        let (mut starts, mut sum) = ([0; 1 << BITS], 0);
        items.iter().for_each(|item| starts[digit(item)] += 1);
        starts.iter_mut().for_each(|start| sum += core::mem::replace(start, sum));
        for item in &*items {
            let start = &mut starts[digit(item)];
            sorted[*start] = *item;
            *start += 1;
        }
        core::mem::swap(items, &mut sorted);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 20, ..crate::proptest_config() })]
        #[test]
        fn items_are_in_the_order_of_a_stable_sort(
            keys in prop::collection::vec(any::<u64>(), 1_000..1_500),
            masks: [u64; 3],
        ) {
            let keys = keys.iter().map(|key| key & masks[0] & masks[1] & masks[2]);
            let mut items: Vec<(u64, usize)> = keys.zip(0..).collect();
            let mut expected = items.clone();
            expected.sort_unstable();
            sort(&mut items, |(key, _)| *key);
            prop_assert_eq!(items, expected);
        }
    }
}
