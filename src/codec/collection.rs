//! Collections. Each one charges the input for its memory before it allocates.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{BLOCK, DecodeError, DecodeErrorKind, Element, Few, Input, Output, Shape, shape};

/// Reads `n` values into a short-lived list. The caller [releases](Input::release) their memory.
pub(crate) fn read_few<T: Element>(n: usize, input: &mut Input<'_>) -> Result<Few<T>, DecodeError> {
    input.room::<T>(n)?;
    let mut values = Few::with_capacity(n);
    T::read_column(n, input, &mut |value| values.push(value))?;
    Ok(values)
}

/// Writes any number of values, with a column for each block of them.
pub(super) fn write_blocks<T: Element>(values: &[T], out: &mut Output<'_>) {
    for block in values.chunks(BLOCK) {
        T::write_column(block.iter(), out);
        // Otherwise a few bytes could stand for any number of values.
        if !T::HAS_BYTES {
            block.iter().for_each(|_| out.put(&[0]));
        }
    }
}

/// Reads `n` values that were written by [`write_blocks`].
pub(super) fn read_blocks<T: Element>(n: usize, input: &mut Input<'_>) -> Result<Vec<T>, DecodeError> {
    input.room::<T>(n)?;
    let mut values = Vec::with_capacity(n);
    while values.len() < n {
        let block = BLOCK.min(n - values.len());
        T::read_column(block, input, &mut |value| values.push(value))?;
        for _ in 0..if T::HAS_BYTES { 0 } else { block } {
            let byte = input.byte()?;
            input.check(byte == 0, DecodeErrorKind::Value("0"))?;
        }
    }
    Ok(values)
}

/// Written as its content.
impl<T: Element> Element for Box<T> {
    const HAS_BYTES: bool = T::HAS_BYTES;

    fn shape(shape: &mut Shape) {
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        T::write(self, out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.room::<T>(1)?;
        T::read(input).map(Box::new)
    }

    fn write_key(&self, previous: Option<&Self>, out: &mut Output<'_>) {
        T::write_key(self, previous.map(Box::as_ref), out);
    }

    fn read_key(previous: Option<&Self>, input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.room::<T>(1)?;
        T::read_key(previous.map(Box::as_ref), input).map(Box::new)
    }

    fn write_packed_keys(keys: &mut dyn Iterator<Item = &Self>, out: &mut Output<'_>) -> bool {
        T::write_packed_keys(&mut keys.map(Box::as_ref), out)
    }

    fn read_packed_keys(n: usize, input: &mut Input<'_>) -> Result<Vec<Self>, DecodeError> {
        let keys = T::read_packed_keys(n, input)?;
        input.room::<T>(keys.len())?;
        Ok(keys.into_iter().map(Box::new).collect())
    }

    fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>)
    where
        Self: 'a,
    {
        T::write_column(values.map(Box::as_ref), out);
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        input.room::<T>(n)?;
        T::read_column(n, input, &mut |value| take(Box::new(value)))
    }
}

impl<T: Element> Element for Option<T> {
    fn shape(shape: &mut Shape) {
        shape.code(shape::OPTION);
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        self.is_some().write(out);
        self.iter().for_each(|value| value.write(out));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        if bool::read(input)? { T::read(input).map(Some) } else { Ok(None) }
    }

    fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>)
    where
        Self: 'a,
    {
        // A missing value takes one bit, and no place in the column of the others.
        bool::write_column(values.clone().map(|value| if value.is_some() { &true } else { &false }), out);
        T::write_column(values.filter_map(Option::as_ref), out);
    }

    fn read_column(n: usize, input: &mut Input<'_>, take: &mut dyn FnMut(Self)) -> Result<(), DecodeError> {
        let is_some = read_few::<bool>(n, input)?;
        let values = read_few::<T>(is_some.iter().filter(|is| **is).count(), input)?;
        // Both lists are consumed below, and their values belong to the receiver from then on.
        input.release::<bool>(n);
        input.release::<T>(values.len());
        let mut values = values.into_iter();
        is_some.into_iter().for_each(|is| take(if is { values.next() } else { None }));
        Ok(())
    }
}

/// Writes one part after the other; in a column, each part has a column of its own.
macro_rules! tuples {
    ($(($($part:ident $at:tt),+))+) => {
        $(
            impl<$($part: Element),+> Element for ($($part,)+) {
                const HAS_BYTES: bool = $($part::HAS_BYTES)||+;

                fn shape(shape: &mut Shape) {
                    shape.code(shape::TUPLE);
                    shape.number([$($at),+].len() as u64);
                    $($part::shape(shape);)+
                }

                fn write(&self, out: &mut Output<'_>) {
                    $(self.$at.write(out);)+
                }

                fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                    Ok(($($part::read(input)?,)+))
                }

                fn write_column<'a>(values: impl Iterator<Item = &'a Self> + Clone, out: &mut Output<'_>)
                where
                    Self: 'a,
                {
                    $($part::write_column(values.clone().map(|value| &value.$at), out);)+
                }

                fn read_column(
                    n: usize,
                    input: &mut Input<'_>,
                    take: &mut dyn FnMut(Self),
                ) -> Result<(), DecodeError> {
                    let mut columns = ($(read_few::<$part>(n, input)?.into_iter(),)+);
                    // The columns are consumed below, and their values belong to the receiver from
                    // then on.
                    $(input.release::<$part>(n);)+
                    core::iter::from_fn(|| Some(($(columns.$at.next()?,)+))).for_each(take);
                    Ok(())
                }
            }
        )+
    };
}

tuples! {
    (A 0)
    (A 0, B 1)
    (A 0, B 1, C 2)
    (A 0, B 1, C 2, D 3)
    (A 0, B 1, C 2, D 3, E 4)
    (A 0, B 1, C 2, D 3, E 4, F 5)
}

impl<T: Element> Element for Vec<T> {
    fn shape(shape: &mut Shape) {
        shape.code(shape::VEC);
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.count(self.len());
        write_blocks(self, out);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        read_blocks(input.count()?, input)
    }
}

/// Returns the memory in bytes of a tree of std that is built from `n` entries at once: its nodes
/// are full, and each has room for eleven entries, even if there is only one.
pub(super) fn tree<K, V>(n: usize) -> u64 {
    let leaf = 16 + 11 * (size_of::<K>() as u64 + size_of::<V>() as u64);
    // Between each two leaves there is one entry in the node above them.
    let mut nodes = if n == 0 { 0 } else { (n as u64 + 1).div_ceil(12) };
    let mut bytes = nodes.saturating_mul(leaf);
    while nodes > 1 {
        nodes = nodes.div_ceil(12);
        bytes = bytes.saturating_add(nodes.saturating_mul(leaf + 12 * 8));
    }
    bytes
}

/// Reads `n` sorted keys.
fn read_keys<K: Element + Ord + Clone>(
    n: usize,
    input: &mut Input<'_>,
    mut then: impl FnMut(K, &mut Input<'_>) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    let mut previous: Option<K> = None;
    for _ in 0..n {
        let key = K::read_key(previous.as_ref(), input)?;
        // Any other order would be a second form, and a tree is built at once from sorted keys.
        input.check(previous.as_ref().is_none_or(|previous| *previous < key), DecodeErrorKind::Order)?;
        // The key itself moves into the collection, and the next one is read relative to it.
        previous = Some(key.clone());
        then(key, input)?;
    }
    Ok(())
}

impl<T: Element + Ord + Clone> Element for BTreeSet<T> {
    fn shape(shape: &mut Shape) {
        shape.code(shape::SET);
        T::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.count(self.len());
        let mut previous = None;
        for value in self {
            value.write_key(previous, out);
            previous = Some(value);
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let n = input.count()?;
        // The tree is built from a vector, so both exist for a moment.
        input.hold(tree::<T, ()>(n))?;
        input.room::<T>(n)?;
        let mut set = Vec::with_capacity(n);
        read_keys(n, input, |value, _| {
            set.push(value);
            Ok(())
        })?;
        input.release::<T>(n);
        Ok(set.into_iter().collect())
    }
}

impl<K: Element + Ord + Clone, V: Element> Element for BTreeMap<K, V> {
    fn shape(shape: &mut Shape) {
        shape.code(shape::MAP);
        K::shape(shape);
        V::shape(shape);
    }

    fn write(&self, out: &mut Output<'_>) {
        out.count(self.len());
        let mut previous = None;
        for (key, value) in self {
            key.write_key(previous, out);
            value.write(out);
            previous = Some(key);
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let n = input.count()?;
        // As for sets, the tree and the vector exist at the same time.
        input.hold(tree::<K, V>(n))?;
        input.room::<(K, V)>(n)?;
        let mut map = Vec::with_capacity(n);
        read_keys(n, input, |key, input| {
            map.push((key, V::read(input)?));
            Ok(())
        })?;
        input.release::<(K, V)>(n);
        Ok(map.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;

    use allocation_counter::measure;

    use super::*;

    /// The estimate is charged before a map is built, so it must not be too low; nor should it
    /// refuse much that would fit.
    #[test]
    fn a_tree_takes_the_memory_that_is_charged_for_it() {
        fn check<V: Default>(n: u64) {
            let mut map = BTreeMap::new();
            let taken = measure(|| map = (0..n).map(|key| (key, V::default())).collect()).bytes_current;
            let charged = tree::<u64, V>(map.len()).cast_signed();
            assert!(
                taken <= charged && charged <= taken + taken / 8 + 512,
                "{n}: {taken}, charged {charged}"
            );
        }
        for n in [0, 1, 11, 12, 131, 143, 144, 1_000, 1_727, 1_728, 20_000] {
            check::<()>(n);
            check::<[u64; 3]>(n);
        }
    }
}
