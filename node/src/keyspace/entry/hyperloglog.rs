//! The HyperLogLog of Redis: its estimator, and the two forms of its string.
//!
//! ```text
//! header   "HYLL", the form (1 byte), 3 zeros, a cached count (8 bytes; the last bit marks it as stale)
//! dense    16,384 registers of 6 bits, the lowest bits first
//! sparse   runs: 00nnnnnn and 01nnnnnn nnnnnnnn are n + 1 zeros, 1vvvvvnn is n + 1 times v + 1
//! ```
//!
//! The estimator is from Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches".

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::error::Error;
use crate::keyspace::murmur::murmur;

const INDEX_BITS: u32 = 14;
pub(super) const REGISTERS: usize = 1 << INDEX_BITS;
/// The greatest value that an element gives a register.
const MAX_VALUE: usize = 65 - INDEX_BITS as usize;
const HEADER_BYTES: usize = 16;
pub(crate) const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS / 4 * 3;
/// The length up to which Redis keeps the sparse form by default.
const MAX_SPARSE_BYTES: usize = 3_000;
/// The lowest bit of each byte. Eight registers are handled at once, as the bytes of a word (SWAR).
const BYTES: u64 = u64::MAX / 0xff;

/// The string without elements.
pub(crate) const EMPTY: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x7f\xff";

/// The index of a register, and its value.
pub(crate) type Register = (u16, u8);

/// Returns the register that an element raises.
pub(crate) fn register_of(element: &[u8]) -> Register {
    let hash = murmur(element);
    let zeros = (hash >> INDEX_BITS | 1 << (MAX_VALUE - 1)).trailing_zeros();
    ((hash % REGISTERS as u64) as u16, zeros as u8 + 1)
}

/// The values of some registers.
pub(super) enum Run<'a> {
    /// Eight registers in each six bytes, from an index on.
    Packed(u16, Cow<'a, [u8]>),
    /// Three bytes for each register that is not 0, in order: its index and its value.
    Listed(Cow<'a, [u8]>),
}

impl<'a> Run<'a> {
    /// Reads the string of a HyperLogLog.
    pub(super) fn decode(text: Cow<'a, [u8]>) -> Result<Self, Error> {
        // `PFADD` leaves the text empty, so nearly all are.
        if *text == *EMPTY {
            return Ok(Run::Listed(Cow::Borrowed(&[])));
        }
        let (header, runs) = text.split_at_checked(HEADER_BYTES).ok_or(Error::NotHyperLogLog)?;
        match (header.strip_prefix(b"HYLL"), text.len()) {
            (Some([1, ..]), _) => Ok(Run::Listed(read_sparse(runs).ok_or(Error::DamagedHyperLogLog)?.into())),
            (Some([0, ..]), DENSE_BYTES) => Ok(match text {
                Cow::Borrowed(text) => Run::Packed(0, text[HEADER_BYTES..].into()),
                Cow::Owned(mut text) => Run::Packed(0, text.split_off(HEADER_BYTES).into()),
            }),
            _ => Err(Error::NotHyperLogLog),
        }
    }

    pub(super) fn get(&self, index: u16) -> u8 {
        match self {
            Run::Packed(first, bytes) => {
                let at = usize::from(index.wrapping_sub(*first));
                bytes.as_chunks().0.get(at / 8).map_or(0, |group| unpack(*group)[at % 8])
            }
            Run::Listed(bytes) => {
                let all = bytes.as_chunks().0;
                let found = all.binary_search_by_key(&index, |entry| listed(*entry).0);
                found.map_or(0, |at| listed(all[at]).1)
            }
        }
    }

    /// Raises `values`, which are the registers from `first` on, to those of this run.
    pub(super) fn raise(&self, values: &mut [u8], first: u16) {
        match self {
            Run::Packed(own, bytes) => {
                let values = values.get_mut(usize::from(own.wrapping_sub(first))..).unwrap_or_default();
                for (values, group) in values.as_chunks_mut().0.iter_mut().zip(bytes.as_chunks().0) {
                    *values = highest(*values, unpack(*group));
                }
            }
            Run::Listed(bytes) => raise(values, first, entries(bytes)),
        }
    }
}

/// Raises `values`, which are the registers from `first` on, and ignores other registers.
pub(super) fn raise(values: &mut [u8], first: u16, registers: impl Iterator<Item = Register>) {
    for (index, new) in registers {
        if let Some(value) = values.get_mut(usize::from(index.wrapping_sub(first))) {
            *value = new.max(*value);
        }
    }
}

/// Returns a copy of packed registers, from `first` on, in which some of them are raised.
pub(super) fn raise_packed(bytes: &[u8], first: u16, registers: &[Register]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (index, new) in registers {
        let at = usize::from(index - first);
        let group = &mut bytes.as_chunks_mut().0[at / 8];
        let mut values = unpack(*group);
        values[at % 8] = values[at % 8].max(*new);
        *group = pack_eight(values);
    }
    bytes
}

/// Returns a copy of a [`list`] in which one register is raised.
pub(super) fn raise_listed<T: for<'a> From<&'a [u8]>>(bytes: &[u8], (index, new): Register) -> T {
    let mut all = SmallVec::<[u8; 3], 16>::from(bytes.as_chunks().0);
    match all.binary_search_by_key(&index, |entry| listed(*entry).0) {
        Ok(at) => all[at] = entry((index, new.max(listed(all[at]).1))),
        Err(at) => all.insert(at, entry((index, new))),
    }
    all.as_flattened().into()
}

/// Returns the registers among `values` that are not 0.
pub(super) fn used(values: &[u8], first: u16) -> impl Iterator<Item = Register> {
    // A test of each register would often be mispredicted.
    let (mut groups, mut word, mut end) = (values.as_chunks().0.iter(), 0, first);
    std::iter::from_fn(move || {
        while word == 0 {
            (word, end) = (u64::from_le_bytes(*groups.next()?), end + 8);
        }
        let at = word.trailing_zeros() / 8;
        let value = (word >> (8 * at)) as u8;
        word &= !(0xff << (8 * at));
        Some((end - 8 + at as u16, value))
    })
}

pub(super) fn list<T: for<'a> From<&'a [u8]>>(registers: impl IntoIterator<Item = Register>) -> T {
    registers.into_iter().map(entry).collect::<SmallVec<_, 16>>().as_flattened().into()
}

fn entry((index, value): Register) -> [u8; 3] {
    [(index >> 8) as u8, index as u8, value]
}

/// Returns the registers in a [`list`].
pub(super) fn entries(bytes: &[u8]) -> impl Iterator<Item = Register> {
    bytes.as_chunks().0.iter().copied().map(listed)
}

fn listed([high, low, value]: [u8; 3]) -> Register {
    (u16::from_be_bytes([high, low]), value & 63)
}

pub(super) fn pack(values: &[u8]) -> Vec<u8> {
    values.as_chunks().0.iter().copied().map(pack_eight).collect::<Vec<_>>().into_flattened()
}

/// Closes the gaps between neighbours, then between their pairs, and then between both halves.
fn pack_eight(values: [u8; 8]) -> [u8; 6] {
    let word = u64::from_le_bytes(values);
    let word = word & 0x003f_003f_003f_003f | word >> 2 & 0x0fc0_0fc0_0fc0_0fc0;
    let word = word & 0x0000_0fff_0000_0fff | word >> 4 & 0x00ff_f000_00ff_f000;
    let [group @ .., _, _] = (word & 0xff_ffff | word >> 32 << 24).to_le_bytes();
    group
}

fn unpack(group: [u8; 6]) -> [u8; 8] {
    let mut bytes = [0; 8];
    bytes[..6].copy_from_slice(&group);
    let word = u64::from_le_bytes(bytes);
    let word = word & 0xff_ffff | word >> 24 << 32;
    let word = word & 0x0000_0fff_0000_0fff | (word & 0x00ff_f000_00ff_f000) << 4;
    (word & 0x003f_003f_003f_003f | (word & 0x0fc0_0fc0_0fc0_0fc0) << 2).to_le_bytes()
}

fn highest(old: [u8; 8], new: [u8; 8]) -> [u8; 8] {
    let (old, new) = (u64::from_le_bytes(old), u64::from_le_bytes(new));
    // The subtraction clears the highest bit of each byte in which the new value is greater.
    let keeps_old = (((old | BYTES << 7) - new) >> 7 & BYTES) * 0xff;
    (old & keeps_old | new & !keeps_old).to_le_bytes()
}

/// Returns the [`list`] of the registers that are not 0; `None` unless the runs cover exactly all registers.
fn read_sparse(mut runs: &[u8]) -> Option<Vec<u8>> {
    let (mut registers, mut next) = (Vec::with_capacity(runs.len().min(REGISTERS)), 0);
    while next < REGISTERS as u16 {
        let byte = *runs.split_off_first()?;
        next += match byte >> 6 {
            0 => u16::from(byte) + 1,
            1 => u16::from_be_bytes([byte & 63, *runs.split_off_first()?]) + 1,
            _ => {
                let len = u16::from(byte & 3) + 1;
                registers.extend((next..next + len).map(|index| entry((index, (byte >> 2 & 31) + 1))));
                len
            }
        };
    }
    (next == REGISTERS as u16 && runs.is_empty()).then(|| registers.into_flattened())
}

/// All registers, one in each byte.
pub(crate) struct HyperLogLog {
    values: Vec<u8>,
    /// True if the string has the dense form even if the sparse one is shorter.
    pub(crate) is_dense: bool,
}

impl HyperLogLog {
    pub(crate) fn values(&self) -> &[u8] {
        &self.values
    }

    /// Returns the registers that are not 0.
    pub(crate) fn used(&self) -> impl Iterator<Item = Register> {
        used(&self.values, 0)
    }

    pub(super) fn merge(&mut self, run: &Run<'_>) {
        run.raise(&mut self.values, 0);
    }

    pub(crate) fn histogram(&self) -> Histogram {
        let mut histogram = [0; 64];
        for values in self.values.as_chunks::<8>().0 {
            if *values == [0; 8] {
                histogram[0] += 8;
            } else {
                values.iter().for_each(|value| histogram[usize::from(value & 63)] += 1);
            }
        }
        Histogram(histogram.map(|count: u32| count as u16))
    }

    /// Returns the string. Its cached count is always marked as stale.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let sparse =
            if self.is_dense || self.min_runs() > MAX_SPARSE_BYTES { None } else { sparse(self.used()) };
        sparse.unwrap_or_else(|| [b"HYLL\0", &EMPTY[5..HEADER_BYTES], &pack(&self.values)].concat())
    }

    /// Returns a lower bound for the runs of the sparse form: the registers that differ from the next one in their group.
    fn min_runs(&self) -> usize {
        let changes = |values: &[u8; 8]| {
            let word = u64::from_le_bytes(*values);
            let differs = ((word ^ word >> 8) << 8).wrapping_add(0x7f * BYTES) >> 7 & BYTES;
            (differs.wrapping_mul(BYTES) >> 56) as usize
        };
        self.values.as_chunks().0.iter().map(changes).sum()
    }
}

/// Returns the sparse string for the registers that are not 0, in order; `None` if it is too long, or cannot hold a value.
pub(super) fn sparse(registers: impl Iterator<Item = Register>) -> Option<Vec<u8>> {
    let put_zeros = |text: &mut Vec<u8>, len: u16| match len {
        0 => {}
        1..=64 => text.push(len as u8 - 1),
        _ => text.extend((1 << 14 | (len - 1)).to_be_bytes()),
    };
    let (mut text, mut next) = (EMPTY[..HEADER_BYTES].to_vec(), 0);
    for (index, value) in registers {
        if value > 32 || text.len() > MAX_SPARSE_BYTES {
            return None;
        }
        put_zeros(&mut text, index - next);
        let run = 128 | (value - 1) << 2;
        match text[HEADER_BYTES..].last_mut() {
            Some(last) if index == next && (run..run + 3).contains(last) => *last += 1,
            _ => text.push(run),
        }
        next = index + 1;
    }
    put_zeros(&mut text, REGISTERS as u16 - next);
    Some(text).filter(|text| text.len() <= MAX_SPARSE_BYTES)
}

impl Default for HyperLogLog {
    fn default() -> Self {
        HyperLogLog { values: vec![0; REGISTERS], is_dense: false }
    }
}

/// The number of registers with each value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Histogram([u16; 64]);

impl Histogram {
    /// Returns the histogram for the only registers that are not 0. Each occurs once.
    pub(super) fn of(registers: &[Register]) -> Self {
        let mut histogram = Histogram([0; 64]);
        histogram.0[0] = REGISTERS as u16;
        registers.iter().for_each(|(_, value)| histogram.change(0, *value));
        histogram
    }

    /// Records that a register has got a new value.
    pub(super) fn change(&mut self, old: u8, new: u8) {
        // A peer may send a list that is out of order, whose searches find wrong values. The sum must stay.
        if let Some(fewer) = self.0[usize::from(old & 63)].checked_sub(1) {
            self.0[usize::from(old & 63)] = fewer;
            self.0[usize::from(new & 63)] += 1;
        }
    }

    /// Estimates the number of different elements. The standard error is 0.81 %.
    pub(crate) fn estimate(&self) -> i64 {
        let (all, counts) = (REGISTERS as f64, self.0.map(f64::from));
        let highest = all * tau((all - counts[MAX_VALUE]) / all);
        let sum = counts[1..MAX_VALUE].iter().rev().fold(highest, |sum, count| f64::midpoint(sum, *count));
        let alpha = 0.5 / std::f64::consts::LN_2;
        (alpha * all * all / (sum + all * sigma(counts[0] / all))).round() as i64
    }
}

/// The correction for the share of registers that are 0.
#[allow(clippy::float_cmp, reason = "the series ends when a term no longer changes the sum")]
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight, mut sum, mut before) = (share, 1.0, share, -1.0);
    while sum != before {
        power *= power;
        (before, sum, weight) = (sum, sum + power * weight, 2.0 * weight);
    }
    sum
}

/// The correction for the share of registers that are below the greatest value.
#[allow(clippy::float_cmp, reason = "the series ends when a term no longer changes the sum")]
fn tau(share: f64) -> f64 {
    if share == 0.0 {
        return 0.0;
    }
    let (mut root, mut weight, mut sum, mut before) = (share, 1.0, 1.0 - share, -1.0);
    while sum != before {
        (root, weight) = (root.sqrt(), weight / 2.0);
        (before, sum) = (sum, sum - (1.0 - root).powi(2) * weight);
    }
    sum / 3.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_eight_registers_agree_with_single_ones() {
        let mut random = fastrand::Rng::with_seed(1);
        for share in [0, 1, 10, 25, 100] {
            let mut draw = || if random.u8(..100) < share { random.u8(..=32) } else { 0 };
            let [mut old, new] = [(); 2].map(|()| (0..REGISTERS).map(|_| draw()).collect::<Vec<u8>>());
            let all = HyperLogLog { values: new.clone(), is_dense: false };
            let set = || (0..).zip(new.iter().copied()).filter(|(_, value)| *value > 0);
            assert!(all.used().eq(set()));
            assert!(sparse(set()).is_none_or(|text| all.min_runs() <= text.len() && all.encode() == text));
            old[..64].iter_mut().zip(0..).for_each(|(value, n)| *value = n);
            let highest: Vec<u8> = old.iter().zip(&new).map(|(old, new)| *old.max(new)).collect();
            Run::Packed(0, pack(&old).into()).raise(&mut old, 0);
            Run::decode(all.encode().into()).unwrap().raise(&mut old, 0);
            assert_eq!(old, highest);
        }
        // This is Redis's layout.
        assert_eq!(pack(&[1, 2, 3, 63, 0, 0, 0, 32]), [0x81, 0x30, 0xfc, 0, 0, 0x80]);
    }

    #[test]
    fn the_sparse_form_has_runs_of_up_to_four_values() {
        let runs = |registers: &[Register]| Some(sparse(registers.iter().copied())?.split_off(HEADER_BYTES));
        assert_eq!(sparse([].into_iter()).unwrap(), EMPTY);
        assert_eq!(runs(&[0, 1, 2, 3, 4].map(|index| (index, 1))).unwrap(), [0x83, 0x80, 0x7f, 0xfa]);
        // The second byte of the first run looks like the value after it.
        assert_eq!(runs(&[(129, 1), (16_383, 32)]).unwrap(), [0x40, 0x80, 0x80, 0x7f, 0x7c, 0xfc]);
        assert_eq!(runs(&[(7, 33)]), None);
    }
}
