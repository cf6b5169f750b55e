//! Bytes in fewer bits: Huffman codes, which depend on the byte before.
//!
//! ```text
//! bytes     t h e _ t h e n      a frequent byte, as t and e may be, has codes of its own for the bytes after it
//! packed    the bytes that occur, and which of them are frequent
//!           the lengths of the codes after each frequent byte, and after all others
//!           the codes of the bytes, in four parts
//! ```
//!
//! The codes follow from the bytes. So a reader chooses them again for the bytes that it has read,
//! and refuses any others.

use alloc::vec::Vec;
use core::{array, mem};

use super::{DecodeError, DecodeErrorKind, Input, Output};

/// Fewer bytes are written as they are, because the lengths of codes would take more than they
/// save.
const FEW: usize = 128;

/// The number of occurrences that makes a byte frequent.
const MANY: usize = 512;

/// The maximum length of a code. The minimum is one bit, so hostile input cannot grow to more than
/// 8 times its length.
const MAX_CODE_BITS: usize = 11;

/// The number of codes that are read from one word.
const IN_WORD: usize = 57 / MAX_CODE_BITS;

/// The number of parts that are unpacked side by side.
const PARTS: usize = 4;

/// The lengths of the codes of all bytes; 0 for those without.
type Lengths = [u8; 256];

/// The codes for some bytes.
#[derive(PartialEq)]
struct Book {
    /// The bytes that occur.
    bytes: Vec<usize>,
    /// The place of the codes after each byte: 0 unless it is frequent.
    places: [usize; 256],
    lengths: Vec<Lengths>,
}

impl Book {
    fn of(bytes: &[u8]) -> Self {
        let mut counts = [0; 256];
        bytes.iter().for_each(|byte| counts[usize::from(*byte)] += 1);
        let mut counts_after = alloc::vec![[0; 256]];
        let places = counts.map(|count| {
            // Codes of its own pay only for a byte that occurs often.
            if count < MANY {
                return 0;
            }
            counts_after.push([0; 256]);
            counts_after.len() - 1
        });
        if let [shared] = &mut counts_after[..] {
            *shared = counts;
        } else {
            for part in parts(bytes) {
                pairs(part).for_each(|(before, byte)| counts_after[places[before]][byte] += 1);
            }
        }
        Book {
            bytes: (0..256).filter(|byte| counts[*byte] > 0).collect(),
            places,
            lengths: counts_after.iter().map(lengths).collect(),
        }
    }

    fn write(&self, out: &mut BitWriter) {
        (0..256).for_each(|byte| out.put(self.bytes.contains(&byte).into(), 1));
        self.bytes.iter().for_each(|byte| out.put((self.places[*byte] > 0).into(), 1));
        for len in self.lengths.iter().flat_map(|lengths| self.bytes.iter().map(|byte| lengths[*byte])) {
            if len == 0 {
                out.put(0, 1);
            } else {
                out.put(1 << 4 | usize::from(len - 1), 5);
            }
        }
    }

    /// Reads a book; returns `None` if it has more than `max_frequent` frequent bytes.
    fn read(max_frequent: usize, bits: &mut BitReader<'_>) -> Option<Self> {
        let bytes: Vec<usize> = (0..256).filter(|_| bits.take(1) == 1).collect();
        let (mut places, mut frequent) = ([0; 256], 0);
        for byte in bytes.iter().filter(|_| bits.take(1) == 1) {
            frequent += 1;
            places[*byte] = frequent;
        }
        // Each frequent byte needs a table, which the caller has charged by the number of bytes.
        if frequent > max_frequent {
            return None;
        }
        let mut lengths = alloc::vec![[0; 256]; 1 + frequent];
        for lengths in &mut lengths {
            for byte in &bytes {
                lengths[*byte] = if bits.take(1) == 1 { bits.take(4) + 1 } else { 0 };
            }
        }
        Some(Book { bytes, places, lengths })
    }
}

/// Returns the parts, of which the last ones may be shorter.
fn parts(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.chunks(bytes.len().div_ceil(PARTS))
}

/// Returns the bytes of a part, each after the one before. The first one counts as if it came after
/// 0.
fn pairs(part: &[u8]) -> impl Iterator<Item = (usize, usize)> {
    let mut before = 0;
    part.iter().map(move |byte| (mem::replace(&mut before, usize::from(*byte)), usize::from(*byte)))
}

/// Returns the lengths of Huffman's codes for bytes that occur so often. If one is too long, the
/// counts are made more similar.
fn lengths(counts: &[usize; 256]) -> Lengths {
    let mut leaves: Vec<(usize, usize)> =
        counts.iter().copied().zip(0..).filter(|(count, _)| *count > 0).collect();
    // Equal counts are in the order of their bytes, and a leaf comes before a node. So every writer
    // builds the same tree.
    leaves.sort_unstable();
    // The sums of the leaves, and then of the nodes above them, which are created in ascending
    // order.
    let mut sums: Vec<usize> = leaves.iter().map(|(count, _)| *count).collect();
    let (mut parents, mut leaf, mut node) = (alloc::vec![0; 2 * leaves.len()], 0, leaves.len());
    while sums.len() + 1 < 2 * leaves.len() {
        let mut sum = 0;
        for _ in 0..2 {
            let is_leaf = leaf < leaves.len() && sums.get(node).is_none_or(|sum| sums[leaf] <= *sum);
            let least = if is_leaf { &mut leaf } else { &mut node };
            parents[*least] = sums.len();
            sum += sums[*least];
            *least += 1;
        }
        sums.push(sum);
    }
    let mut depths = alloc::vec![0; sums.len()];
    // A parent comes after its children, so its depth is known.
    for at in (0..sums.len().saturating_sub(1)).rev() {
        depths[at] = depths[parents[at]] + 1;
    }
    if depths.iter().any(|depth| usize::from(*depth) > MAX_CODE_BITS) {
        return lengths(&counts.map(|count| count.div_ceil(2)));
    }
    let mut lengths = [0; 256];
    // A byte that is the only one has a code, too.
    leaves.iter().zip(depths).for_each(|((_, byte), depth)| lengths[*byte] = depth.max(1));
    lengths
}

/// Returns the bytes with codes, ordered by these: each with the length of its code, and the code
/// followed by zeroes.
fn codes(lengths: &Lengths) -> impl Iterator<Item = (u8, u8, usize)> {
    let mut all: Vec<(u8, u8)> = lengths.iter().copied().zip(0..=255).filter(|(len, _)| *len > 0).collect();
    all.sort_unstable();
    all.into_iter().scan(0, |next, (len, byte)| {
        let code = *next;
        *next += (1 << MAX_CODE_BITS) >> len;
        Some((byte, len, code))
    })
}

/// Writes bits, the highest of each byte first.
#[derive(Default)]
struct BitWriter {
    bytes: Vec<u8>,
    /// The last bits, which do not fill a word yet, from the highest on; and their number.
    last: u64,
    count: usize,
}

impl BitWriter {
    #[inline]
    fn put(&mut self, bits: usize, count: usize) {
        self.count += count;
        self.last |= (bits as u64) << (64 - self.count);
        // Fewer than 32 bits stay, so that the next code always fits.
        if self.count >= 32 {
            self.bytes.extend_from_slice(&self.last.to_be_bytes()[..4]);
            self.last <<= 32;
            self.count -= 32;
        }
    }

    fn finish(mut self) -> Vec<u8> {
        self.bytes.extend_from_slice(&self.last.to_be_bytes()[..self.count.div_ceil(8)]);
        self.bytes
    }
}

/// Reads bits, and zeroes after the last one.
struct BitReader<'a> {
    bytes: &'a [u8],
    /// The number of bits that were read.
    at: usize,
}

impl<'a> BitReader<'a> {
    fn new(bytes: &'a [u8]) -> Self {
        BitReader { bytes, at: 0 }
    }

    /// Returns at least 57 next bits, from the highest on.
    #[inline]
    fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.at / 8..).unwrap_or_default();
        let word = rest.first_chunk().copied();
        let word = word.unwrap_or_else(|| array::from_fn(|at| rest.get(at).copied().unwrap_or(0)));
        u64::from_be_bytes(word) << (self.at % 8)
    }

    fn take(&mut self, count: u8) -> u8 {
        let bits = self.peek() >> (64 - count);
        self.at += usize::from(count);
        bits.to_le_bytes()[0]
    }

    /// Returns true if nothing is left but zeroes that fill the last byte.
    fn is_at_end(&self) -> bool {
        self.at.div_ceil(8) == self.bytes.len() && self.peek() == 0
    }
}

/// Returns the book, and the codes of each part.
fn pack(bytes: &[u8]) -> [Vec<u8>; 1 + PARTS] {
    let book = Book::of(bytes);
    let table = |lengths: &Lengths| {
        let mut table = [(0, 0); 256];
        for (byte, len, code) in codes(lengths) {
            table[usize::from(byte)] = (code >> (MAX_CODE_BITS - usize::from(len)), usize::from(len));
        }
        table
    };
    let tables: Vec<_> = book.lengths.iter().map(table).collect();
    let (after, mut parts) = (book.places.map(|place| &tables[place]), parts(bytes));
    array::from_fn(|at| {
        let mut out = BitWriter::default();
        if at == 0 {
            book.write(&mut out);
            return out.finish();
        }
        let (part, mut before) = (parts.next().unwrap_or_default(), 0);
        let mut code = |byte: u8| after[mem::replace(&mut before, usize::from(byte))][usize::from(byte)];
        let (twos, last) = part.as_chunks();
        out.bytes.reserve(part.len() / 2);
        for [(first, first_len), (second, len)] in twos.iter().map(|two| two.map(&mut code)) {
            out.put(first << len | second, first_len + len);
        }
        last.iter().map(|byte| code(*byte)).for_each(|(code, len)| out.put(code, len));
        out.finish()
    })
}

/// Unpacks `n` bytes; returns `None` if they were not packed by [`pack`].
fn unpack(n: usize, packed: &[Vec<u8>; 1 + PARTS]) -> Option<Vec<u8>> {
    let [mut head, mut parts @ ..] = packed.each_ref().map(|packed| BitReader::new(packed));
    let book = Book::read(n / MANY, &mut head)?;
    let table = |lengths: &Lengths| {
        let mut table = [[0; 2]; 1 << MAX_CODE_BITS];
        for (byte, len, code) in codes(lengths) {
            table.get_mut(code..code + ((1 << MAX_CODE_BITS) >> len)).unwrap_or_default().fill([byte, len]);
        }
        table
    };
    // Each entry is for some next bits: the byte with the code that these begin with, and the
    // length of the code.
    let tables: Vec<_> = book.lengths.iter().map(table).collect();
    let after = book.places.map(|place| &tables[place]);
    let mut bytes = alloc::vec![0; n];
    let size = n.div_ceil(PARTS);
    let mut rows = bytes.chunks_mut(size);
    let mut rows: [&mut [u8]; PARTS] = array::from_fn(|_| rows.next().unwrap_or_default());
    let (mut before, mut is_sound) = ([0_u8; PARTS], true);
    let mut unpack = |some: &mut [u8], bits: &mut BitReader<'_>, before: &mut u8| {
        let mut word = bits.peek();
        for next in some {
            let [byte, len] = after[usize::from(*before)][(word >> (64 - MAX_CODE_BITS)) as usize];
            (word, bits.at) = (word << len, bits.at + usize::from(len));
            is_sound &= len > 0;
            (*before, *next) = (byte, byte);
        }
    };
    // Side by side, because each code has to wait for the one before.
    for _ in 0..size.div_ceil(IN_WORD) {
        for ((row, bits), before) in rows.iter_mut().zip(&mut parts).zip(&mut before) {
            match row.split_off_mut(..IN_WORD) {
                Some(some) => unpack(some, bits, before),
                None => unpack(mem::take(row), bits, before),
            }
        }
    }
    let is_at_end = head.is_at_end() && parts.iter().all(BitReader::is_at_end);
    // Other codes for the same bytes would be a second form.
    (is_sound && is_at_end && Book::of(&bytes) == book).then_some(bytes)
}

/// Writes bytes and their number.
pub(super) fn write(bytes: &[u8], out: &mut Output<'_>) {
    out.count(bytes.len());
    if bytes.len() < FEW {
        return out.put(bytes);
    }
    for packed in pack(bytes) {
        out.count(packed.len());
        out.put(&packed);
    }
}

/// Reads bytes that were written by [`write`].
pub(super) fn read(input: &mut Input<'_>) -> Result<Vec<u8>, DecodeError> {
    let n: usize = input.number()?;
    if n < FEW {
        return input.bytes(n);
    }
    let mut packed = [const { Vec::new() }; 1 + PARTS];
    for packed in &mut packed {
        let len = input.number()?;
        *packed = input.bytes(len)?;
    }
    // A code has at least one bit, so fewer bytes than this cannot stand for `n`.
    input.check(n / 8 <= packed.iter().map(Vec::len).sum(), DecodeErrorKind::Number)?;
    input.room::<u8>(n)?;
    // Each set of codes takes a table while the bytes are unpacked.
    let books = 1 + 256.min(n / MANY);
    input.room::<[(u8, u8); 2 << MAX_CODE_BITS]>(books)?;
    let bytes = unpack(n, &packed);
    input.release::<[(u8, u8); 2 << MAX_CODE_BITS]>(books);
    input.ok(bytes, DecodeErrorKind::Number)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::codec::Limits;

    fn unpack(packed: &[u8]) -> Result<Vec<u8>, DecodeError> {
        let mut input = Input::of(packed, &Limits::default());
        let bytes = read(&mut input)?;
        let is_end = input.is_at_end();
        input.check(is_end, DecodeErrorKind::Number)?;
        Ok(bytes)
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn bytes_are_read_as_they_were_written(
            letters in 1..=255_u8,
            bytes in prop::collection::vec(any::<u8>(), 0..2_000),
            change: (prop::sample::Index, u8),
        ) {
            let bytes: Vec<u8> = bytes.iter().map(|byte| byte % letters).collect();
            let mut out = Output::default();
            write(&bytes, &mut out);
            let mut packed = out.finish();
            prop_assert_eq!(&unpack(&packed).unwrap(), &bytes);
            // Any other form is refused, or stands for other bytes.
            let at = change.0.index(packed.len());
            packed[at] ^= change.1;
            if let Ok(others) = unpack(&packed) {
                let mut out = Output::default();
                write(&others, &mut out);
                prop_assert_eq!(out.finish(), packed);
            }
        }
    }

    #[test]
    fn equal_bytes_take_an_eighth_of_their_size() {
        let (zeroes, mut out) = (alloc::vec![0; 100_000], Output::default());
        write(&zeroes, &mut out);
        let packed = out.finish();
        assert!((100_000 / 8..12_600).contains(&packed.len()), "{}", packed.len());
        assert_eq!(unpack(&packed).unwrap(), zeroes);
    }
}
