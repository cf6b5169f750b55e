//! Consecutive entries of a map, in one string of bytes.
//!
//! ```text
//! bytes   reference | value | value | .. | keys       the value of a key ends at `ends[at + 1]`
//! ```
//!
//! The reference is the [row](rows) of the first value. Each value is compressed against it, as in LZ77 with a
//! dictionary, so it can be read without the others. It consists of pieces: a length and as many literal bytes, and then
//! the length and the position of a part of the reference. Each number is a byte. The last piece may end after its literals.

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use smallvec::SmallVec;

use super::keys::{self, Keys, PackedKey};
use crate::codec::{Pack, rows};
use crate::kernel::MAX_DEPTH;
use crate::sorted_map::Entries;

/// The number of entries in a block.
pub(super) const LEN: usize = 32;
/// The longest row that is packed. All of them fit into 64 KiB, even if they do not compress.
const MAX_ROW_BYTES: usize = 1_900;
/// The shortest part of the reference that takes less room than its literal bytes.
const MIN_MATCH_BYTES: usize = 4;

#[derive(Clone)]
pub(super) struct Block<K, S> {
    pub(super) first: K,
    /// The mask of the [`Keys`].
    mask: u16,
    bytes: Box<[u8]>,
    ends: [u16; LEN + 1],
    /// The tag that each row follows. Those of neighbours are close to it.
    tag: u64,
    /// The values that are not packed, and have no bytes.
    pub(super) kept: Box<[S]>,
    /// A bit for each entry that was removed.
    pub(super) holes: u32,
}

/// A value in a [`PackedMap`](super::PackedMap). It is unpacked only by [`peek`](Self::peek).
pub struct PackedValue<'a, S>(Form<'a, S>);

enum Form<'a, S> {
    Open(&'a S),
    Closed { tag: u64, reference: &'a [u8], pieces: &'a [u8] },
}

impl<K: PackedKey, S: Pack> Block<K, S> {
    /// Packs [`LEN`] entries. The caller adds the values that [are kept](Self::is_kept).
    /// Also returns true if settling may change any.
    pub(super) fn new(entries: Entries<'_, K, S>) -> (Self, bool) {
        let (first, mut keys) = (*entries.clone().next().expect("a block is not empty").0, [0; LEN]);
        let (mut bytes, mut row, mut ends) = (Vec::with_capacity(2_048), Vec::new(), [0; LEN + 1]);
        let (mut tag, mut reference, mut positions, mut may_settle) = (0, Vec::new(), [0; 256], false);
        let end = |bytes: &[u8]| u16::try_from(bytes.len()).expect("rows are short");
        for (at, (key, value)) in entries.enumerate() {
            keys[at] = (*key).into();
            let is_worth_packing = S::has_ranges(MAX_DEPTH) && value.is_worth_packing();
            if is_worth_packing && reference.is_empty() {
                (tag, _) = rows::write_after(0, value, &mut row);
                rows::write_after(tag, value, &mut reference);
                reference.truncate(MAX_ROW_BYTES);
                positions = positions_in(&reference);
                bytes.extend_from_slice(&reference);
                ends[..=at].fill(end(&bytes));
            }
            let written = is_worth_packing.then(|| rows::write_after(tag, value, &mut row));
            if written.is_some() && row.len() <= MAX_ROW_BYTES {
                compress(&row, &reference, &positions, &mut bytes);
            }
            may_settle |=
                written.map_or_else(|| !S::has_ranges(MAX_DEPTH) || rows::may_settle(value), |it| it.1);
            ends[at + 1] = end(&bytes);
        }
        let mask = keys::write(&keys, &mut bytes);
        (
            Block { first, mask, bytes: bytes[..].into(), ends, tag, kept: Box::default(), holes: 0 },
            may_settle,
        )
    }

    #[inline]
    pub(super) fn keys(&self) -> Keys<'_, K> {
        Keys { first: self.first, mask: self.mask, bytes: &self.bytes[self.ends[LEN].into()..] }
    }

    pub(super) fn is_kept(&self, at: usize) -> bool {
        self.ends[at] == self.ends[at + 1]
    }

    /// Returns the value of an entry, unless it was removed.
    #[inline]
    pub(super) fn value(&self, at: usize) -> Option<PackedValue<'_, S>> {
        if self.holes >> at & 1 == 1 {
            return None;
        }
        if self.is_kept(at) {
            return Some(PackedValue::open(&self.kept[(0..at).filter(|at| self.is_kept(*at)).count()]));
        }
        let [reference, start, end] = [0, at, at + 1].map(|at| usize::from(self.ends[at]));
        let (reference, pieces) = (&self.bytes[..reference], &self.bytes[start..end]);
        Some(PackedValue(Form::Closed { tag: self.tag, reference, pieces }))
    }
}

impl<'a, S: Pack> PackedValue<'a, S> {
    /// Returns the value, or a copy of a packed one. `O(size)`.
    ///
    /// # Panics
    ///
    /// If [`Element::read`](crate::codec::Element::read) of a part refuses what its `write` has written.
    pub fn peek(self) -> Cow<'a, S> {
        match self.0 {
            Form::Open(value) => Cow::Borrowed(value),
            Form::Closed { tag, reference, pieces } => {
                let value = rows::read_after(tag, &expand(pieces, reference));
                Cow::Owned(value.expect("values can read what they have written"))
            }
        }
    }

    /// Returns true if the value is in memory only as bytes.
    pub fn is_packed(self) -> bool {
        matches!(self.0, Form::Closed { .. })
    }

    pub(super) fn open(value: &'a S) -> Self {
        PackedValue(Form::Open(value))
    }
}

impl<S> Clone for PackedValue<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for PackedValue<'_, S> {}

impl<S> Clone for Form<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Form<'_, S> {}

impl<S: Pack + fmt::Debug> fmt::Debug for PackedValue<'_, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peek().fmt(f)
    }
}

fn hash(word: [u8; MIN_MATCH_BYTES]) -> usize {
    u32::from_le_bytes(word).wrapping_mul(0x9e37_79b1).to_be_bytes()[0].into()
}

/// Returns for each [`hash`] the first position in the reference that has it.
fn positions_in(reference: &[u8]) -> [u8; 256] {
    let mut positions = [0; 256];
    for at in (0..u8::try_from(reference.len()).unwrap_or(u8::MAX)).rev() {
        if let Some(word) = reference.get(at.into()..).and_then(<[u8]>::first_chunk) {
            positions[hash(*word)] = at;
        }
    }
    positions
}

fn compress(mut row: &[u8], reference: &[u8], positions: &[u8; 256], out: &mut Vec<u8>) {
    while !row.is_empty() {
        let most = u8::try_from(row.len()).unwrap_or(u8::MAX);
        let found = (0..most).find_map(|literals| {
            let rest = &row[literals.into()..];
            let word = rest.first_chunk()?;
            let from = positions[hash(*word)];
            let known = &reference[from.into()..];
            (known.first_chunk() == Some(word))
                .then(|| [literals, u8::try_from(common_prefix(rest, known)).unwrap_or(u8::MAX), from])
        });
        let [count, len, from] = found.unwrap_or([most, 0, 0]);
        let (literals, rest) = row.split_at(count.into());
        out.push(count);
        out.extend_from_slice(literals);
        if !rest.is_empty() {
            out.extend([len, from]);
        }
        row = &rest[len.into()..];
    }
}

fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let words = a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0);
    let whole = 8 * words.take_while(|(a, b)| a == b).count();
    whole + a[whole..].iter().zip(&b[whole..]).take_while(|(a, b)| a == b).count()
}

fn expand(mut pieces: &[u8], reference: &[u8]) -> SmallVec<u8, 128> {
    let mut row = SmallVec::new();
    while let Some((&count, rest)) = pieces.split_first() {
        let (literals, rest) = rest.split_at(count.into());
        row.extend_from_slice_copy(literals);
        let Some((&[len, from], rest)) = rest.split_first_chunk() else { break };
        row.extend_from_slice_copy(&reference[from.into()..][..len.into()]);
        pieces = rest;
    }
    row
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn compressed(row: &[u8], reference: &[u8]) -> Vec<u8> {
        let mut pieces = Vec::new();
        compress(row, reference, &positions_in(reference), &mut pieces);
        pieces
    }

    #[test]
    fn names_are_left_out_also_after_a_value_of_another_length() {
        let pieces = compressed(b"temperature=7.5;humidity=61", b"temperature=19.8;humidity=56");
        assert_eq!(pieces, [&[0, 12, 0, 3][..], b"7.5", &[10, 16, 2], b"61"].concat());
    }

    proptest! {
        #[test]
        fn any_row_is_read_back(runs in prop::array::uniform2(prop::collection::vec((0..4_u8, 1..400_usize), 0..6))) {
            let [row, reference] = runs.map(|runs| -> Vec<u8> {
                runs.into_iter().flat_map(|(step, len)| (0..=u8::MAX).cycle().take(len).map(move |n| n.wrapping_mul(step))).collect()
            });
            prop_assert_eq!(&expand(&compressed(&row, &reference), &reference)[..], row);
        }
    }
}
