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
    /// Four registers in each three bytes, from an index on.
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
            (Some([1, ..]), _) => {
                Ok(Run::Listed(list(read_sparse(runs).ok_or(Error::DamagedHyperLogLog)?).into_vec().into()))
            }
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
                bytes.as_chunks().0.get(at / 4).map_or(0, |group| unpack(*group)[at % 4])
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
                for (values, group) in values.as_chunks_mut::<4>().0.iter_mut().zip(bytes.as_chunks().0) {
                    values.iter_mut().zip(unpack(*group)).for_each(|(value, new)| *value = new.max(*value));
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
        let group = &mut bytes.as_chunks_mut().0[at / 4];
        let mut values = unpack(*group);
        values[at % 4] = values[at % 4].max(*new);
        *group = pack_four(values);
    }
    bytes
}

/// Returns the registers among `values` that are not 0.
pub(super) fn used(values: &[u8], first: u16) -> impl Iterator<Item = Register> {
    (first..).zip(values.iter().copied()).filter(|(_, value)| *value > 0)
}

pub(super) fn list(registers: impl IntoIterator<Item = Register>) -> SmallVec<[u8; 64]> {
    registers.into_iter().flat_map(|(index, value)| [(index >> 8) as u8, index as u8, value]).collect()
}

/// Returns the registers in a [`list`].
pub(super) fn entries(bytes: &[u8]) -> impl Iterator<Item = Register> {
    bytes.as_chunks().0.iter().copied().map(listed)
}

fn listed([high, low, value]: [u8; 3]) -> Register {
    (u16::from_be_bytes([high, low]), value & 63)
}

pub(super) fn pack(values: &[u8]) -> Vec<u8> {
    values.as_chunks().0.iter().copied().map(pack_four).collect::<Vec<_>>().into_flattened()
}

fn pack_four([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2]
}

fn unpack([a, b, c]: [u8; 3]) -> [u8; 4] {
    [a & 63, (a >> 6 | b << 2) & 63, (b >> 4 | c << 4) & 63, c >> 2]
}

/// Returns the registers that are not 0; `None` unless the runs cover exactly all registers.
fn read_sparse(mut runs: &[u8]) -> Option<Vec<Register>> {
    let (mut registers, mut next) = (Vec::new(), 0);
    while next < REGISTERS as u16 {
        let byte = *runs.split_off_first()?;
        next += match byte >> 6 {
            0 => u16::from(byte) + 1,
            1 => u16::from_be_bytes([byte & 63, *runs.split_off_first()?]) + 1,
            _ => {
                let len = u16::from(byte & 3) + 1;
                registers.extend((next..next + len).map(|index| (index, (byte >> 2 & 31) + 1)));
                len
            }
        };
    }
    (next == REGISTERS as u16 && runs.is_empty()).then_some(registers)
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

    /// Estimates the number of different elements. The standard error is 0.81 %.
    pub(crate) fn count(&self) -> i64 {
        let mut histogram = [0_u32; 64];
        for values in self.values.as_chunks::<8>().0 {
            if *values == [0; 8] {
                histogram[0] += 8;
            } else {
                values.iter().for_each(|value| histogram[usize::from(value & 63)] += 1);
            }
        }
        estimate(histogram)
    }

    /// Returns the string. Its cached count is always marked as stale.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let sparse = if self.is_dense { None } else { sparse(self.used()) };
        sparse.unwrap_or_else(|| [b"HYLL\0", &EMPTY[5..HEADER_BYTES], &pack(&self.values)].concat())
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

/// Estimates the number of different elements from the only registers that are not 0.
pub(super) fn count_of(registers: &[Register]) -> i64 {
    let mut histogram = [0; 64];
    histogram[0] = REGISTERS.saturating_sub(registers.len()) as u32;
    registers.iter().for_each(|(_, value)| histogram[usize::from(value & 63)] += 1);
    estimate(histogram)
}

/// Estimates the number of different elements from the number of registers with each value.
fn estimate(histogram: [u32; 64]) -> i64 {
    let (all, histogram) = (REGISTERS as f64, histogram.map(f64::from));
    let highest = all * tau((all - histogram[MAX_VALUE]) / all);
    let sum = histogram[1..MAX_VALUE].iter().rev().fold(highest, |sum, count| f64::midpoint(sum, *count));
    let alpha = 0.5 / std::f64::consts::LN_2;
    (alpha * all * all / (sum + all * sigma(histogram[0] / all))).round() as i64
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
    fn the_sparse_form_has_runs_of_up_to_four_values() {
        let runs = |registers: &[Register]| Some(sparse(registers.iter().copied())?.split_off(HEADER_BYTES));
        assert_eq!(sparse([].into_iter()).unwrap(), EMPTY);
        assert_eq!(runs(&[0, 1, 2, 3, 4].map(|index| (index, 1))).unwrap(), [0x83, 0x80, 0x7f, 0xfa]);
        // The second byte of the first run looks like the value after it.
        assert_eq!(runs(&[(129, 1), (16_383, 32)]).unwrap(), [0x40, 0x80, 0x80, 0x7f, 0x7c, 0xfc]);
        assert_eq!(runs(&[(7, 33)]), None);
    }
}
