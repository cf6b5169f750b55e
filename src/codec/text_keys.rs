//! Texts as keys: each without the prefix that it shares with the previous one (front coding).
//!
//! ```text
//! keys        car   cart   cat
//!
//! a few       3 car   3 1 t   2 1 t       the shared bytes, the remaining ones, and these
//! many        lengths 3 4 3   shared 0 3 2   remaining c a r t t       in three packed columns
//! ```

use alloc::string::String;
use alloc::vec::Vec;

use super::input::CHUNK;
use super::{DecodeError, DecodeErrorKind, Input, Output, bit_packing, pack};

/// The maximum number of bytes that a text may share with the previous key, so that a few bytes
/// cannot stand for many.
const MAX_SHARED_BYTES: u8 = 64;

/// The number of keys from which on those of a column in a state are packed. For fewer, the Huffman codes
/// take too long to build.
pub(super) const MIN_PACKED_KEYS: u64 = 512;

/// Returns the least size of packed keys: half of the plain form, and two bytes for each. These pay for the
/// [memory](super::Limits::memory) of the entries, which may be wide records.
fn min_bytes(keys: usize, suffixes: &[u8]) -> usize {
    keys + keys.max(suffixes.len() / 2)
}

/// Returns the length of the shared prefix. It may end within a character.
fn shared(text: &[u8], previous: &[u8]) -> u8 {
    let max = text.len().min(previous.len()).min(MAX_SHARED_BYTES.into());
    let len = text[..max].iter().zip(&previous[..max]).position(|(a, b)| a != b).unwrap_or(max);
    len.to_le_bytes()[0]
}

/// Checks a key that was read. Its prefix must be as long as possible, so that it has one form.
fn checked(text: Vec<u8>, prefix: u8, previous: &[u8], input: &Input<'_>) -> Result<String, DecodeError> {
    let next = previous.get(usize::from(prefix)).filter(|_| prefix < MAX_SHARED_BYTES);
    input.check(next.is_none() || next != text.get(usize::from(prefix)), DecodeErrorKind::Number)?;
    input.ok(String::from_utf8(text).ok(), DecodeErrorKind::Value("a text"))
}

/// Returns the prefix of a key, with room for `more` bytes.
fn begin(prefix: u8, more: usize, previous: &[u8], input: &Input<'_>) -> Result<Vec<u8>, DecodeError> {
    let shared = previous.get(..prefix.into()).filter(|_| prefix <= MAX_SHARED_BYTES);
    let shared = input.ok(shared, DecodeErrorKind::Number)?;
    let mut text = Vec::with_capacity(shared.len() + more);
    text.extend_from_slice(shared);
    Ok(text)
}

pub(crate) fn write_after(text: &[u8], previous: &[u8], out: &mut Output<'_>) {
    let prefix = usize::from(shared(text, previous));
    out.count(prefix);
    out.count(text.len() - prefix);
    out.put(&text[prefix..]);
}

pub(crate) fn read_after(previous: &[u8], input: &mut Input<'_>) -> Result<String, DecodeError> {
    let (prefix, n): (u8, usize) = (input.number()?, input.number()?);
    // `n` is a mere claim until the bytes have arrived.
    let mut text = begin(prefix, n.min(CHUNK), previous, input)?;
    input.append(n, &mut text)?;
    checked(text, prefix, previous, input)
}

/// Writes a block of keys. They need not ascend, since it may have those of several maps.
pub(crate) fn write_packed(keys: &mut dyn Iterator<Item = &[u8]>, out: &mut Output<'_>) {
    let (mut lengths, mut prefixes, mut suffixes, mut previous) =
        (Vec::new(), Vec::new(), Vec::new(), &[][..]);
    for key in keys {
        let prefix = shared(key, core::mem::replace(&mut previous, key));
        lengths.push((key.len() as u64).cast_signed());
        prefixes.push(prefix);
        suffixes.extend_from_slice(&key[prefix.into()..]);
    }
    let mut block = Output::default();
    bit_packing::write(&lengths, 0, &mut block);
    pack::write(&prefixes, &mut block);
    pack::write(&suffixes, &mut block);
    let mut block = block.finish();
    block.resize(block.len().max(min_bytes(lengths.len(), &suffixes)), 0);
    out.put(&block);
}

/// Reads a block of `n` keys.
pub(crate) fn read_packed(n: usize, input: &mut Input<'_>) -> Result<Vec<String>, DecodeError> {
    let start = input.at();
    let lengths = bit_packing::read(n, 0, input)?;
    let (prefixes, suffixes) = (pack::read(input)?, pack::read(input)?);
    for _ in input.at() - start..min_bytes(n, &suffixes) as u64 {
        let padding = input.byte()?;
        input.check(padding == 0, DecodeErrorKind::Value("0"))?;
    }
    input.check(prefixes.len() == n, DecodeErrorKind::Number)?;
    // The keys get a copy of the suffixes.
    input.room::<u8>(suffixes.len())?;
    let (mut keys, mut rest): (Vec<String>, _) = (Vec::with_capacity(n), &suffixes[..]);
    for (len, prefix) in lengths.into_iter().zip(prefixes) {
        let len = usize::try_from(len).ok().and_then(|len| len.checked_sub(prefix.into()));
        let suffix = input.ok(len.and_then(|len| rest.split_off(..len)), DecodeErrorKind::Number)?;
        let previous = keys.last().map_or(&[][..], String::as_bytes);
        let mut text = begin(prefix, suffix.len(), previous, input)?;
        text.extend_from_slice(suffix);
        keys.push(checked(text, prefix, previous, input)?);
    }
    input.check(rest.is_empty(), DecodeErrorKind::Number)?;
    input.release::<u8>(suffixes.len() + n);
    Ok(keys)
}
