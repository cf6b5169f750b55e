//! Commands that read and write the bits of a string. The first bit is the highest one of the first
//! byte.

use core::ops::Range;
use std::collections::BTreeMap;

use super::{
    Call, Command, Growth, ONE, Outcome, Resets, SYNTAX, is_backwards, positive, read, string_range, whole,
    write,
};
use crate::api::redis::lua::STOPPED;
use crate::keyspace::entry::pages::{Granularity, Patch, Text};

pub(super) const COMMANDS: &[Command] = &[
    read("getbit", 3, ONE, get),
    write("setbit", 4, ONE, set).grows(Growth::Padding(|args| positive(args[2]).unwrap_or(0) / 8 + 1)),
    read("bitcount", -2, ONE, count),
    read("bitpos", -3, ONE, position),
    write("bitop", -4, (2, -1, 1), combine).resets(Resets::First).grows(Growth::Largest),
    write("bitfield", -2, ONE, |call| field(call, true)).grows(Growth::Padding(written_len)),
    read("bitfield_ro", -2, ONE, |call| field(call, false)),
];

fn offset(text: &[u8]) -> Outcome<usize> {
    let offset = whole(text).ok().and_then(|offset| usize::try_from(offset).ok());
    // This is the limit of Redis.
    let offset = offset.filter(|offset| *offset < 1 << 32);
    offset.ok_or_else(|| "ERR bit offset is not an integer or out of range".into())
}

fn bit(text: &[u8], at: usize) -> bool {
    text.get(at / 8).is_some_and(|byte| byte >> (7 - at % 8) & 1 == 1)
}

/// Sets a bit. The text must be long enough.
fn put(text: &mut [u8], at: usize, is_one: bool) {
    let mask = 1 << (7 - at % 8);
    if is_one { text[at / 8] |= mask } else { text[at / 8] &= !mask }
}

fn byte(text: &Text<'_>, at: usize) -> u8 {
    text.get(at..at + 1).first().copied().unwrap_or_default()
}

/// Divides a range of bits into blocks, so that a large string is never copied as a whole. Calls `visit` with
/// the first bit of each block, its bytes and the range in them, until that returns something.
fn search<T>(
    text: &Text<'_>,
    range: &Range<usize>,
    mut visit: impl FnMut(usize, &[u8], Range<usize>) -> Option<T>,
) -> Option<T> {
    const BLOCK_BITS: usize = 8 << 14;

    (range.start / 8 * 8..range.end).step_by(BLOCK_BITS).find_map(|first| {
        let end = range.end.min(first + BLOCK_BITS);
        visit(first, &text.get(first / 8..end.div_ceil(8)), range.start.saturating_sub(first)..end - first)
    })
}

fn get(call: &mut Call<'_>) -> Outcome {
    let at = offset(call.args[2])?;
    let text = call.db.keys.string(call.args[1])?.unwrap_or_default();
    call.reply.flag(bit(&[byte(&text, at / 8)], at % 8));
    Ok(())
}

fn set(call: &mut Call<'_>) -> Outcome {
    let (key, at) = (call.args[1], offset(call.args[2])?);
    let is_one = match call.args[3] {
        b"0" => false,
        b"1" => true,
        _ => return Err("ERR bit is not an integer or out of range".into()),
    };
    let mut byte = [byte(&call.db.keys.string(key)?.unwrap_or_default(), at / 8)];
    let was_one = bit(&byte, at % 8);
    put(&mut byte, at % 8, is_one);
    call.patch(key, &[(at / 8, &byte)], Granularity::Bits, "setbit")?;
    call.reply.flag(was_one);
    Ok(())
}

/// Reads the range in the arguments. Returns it in bits.
fn bits(args: &[&[u8]], len: usize) -> Outcome<Range<usize>> {
    let (ends, size) = match args {
        [] => return Ok(0..len * 8),
        [start] => ([whole(start)?, -1], 8),
        [start, end] => ([whole(start)?, whole(end)?], 8),
        [start, end, unit] => {
            let size = match unit.to_ascii_lowercase().as_slice() {
                b"byte" => 8,
                b"bit" => 1,
                _ => return Err(SYNTAX.into()),
            };
            ([whole(start)?, whole(end)?], size)
        }
        _ => return Err(SYNTAX.into()),
    };
    Ok(string_range(ends[0], ends[1], len * 8 / size)
        .map_or(0..0, |range| range.start * size..range.end * size))
}

fn ones(text: &[u8], range: Range<usize>) -> usize {
    // Whole words and bytes are counted at once, and the bits at both ends one by one.
    let (first, last) = (range.start.div_ceil(8), range.end / 8);
    if first >= last {
        return range.filter(|at| bit(text, *at)).count();
    }
    let (words, bytes) = text[first..last].as_chunks();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones() as usize);
    let whole: usize = words.chain(bytes.iter().map(|byte| byte.count_ones() as usize)).sum();
    let edges = (range.start..first * 8).chain(last * 8..range.end);
    whole + edges.filter(|at| bit(text, *at)).count()
}

fn count(call: &mut Call<'_>) -> Outcome {
    let Some(text) = call.db.keys.string(call.args[1])? else {
        call.reply.number(0);
        return Ok(());
    };
    let range = match &call.args[2..] {
        // As in Redis, a start needs an end here. Only `BITPOS` accepts it alone.
        [_] => return Err(SYNTAX.into()),
        [start, end] | [start, end, _] if is_backwards(whole(start)?, whole(end)?) => 0..0,
        args => bits(args, text.len())?,
    };
    let mut count = 0;
    search(&text, &range, |_, bytes, range| {
        count += ones(bytes, range);
        None::<()>
    });
    call.reply.number(count);
    Ok(())
}

fn position(call: &mut Call<'_>) -> Outcome {
    let wanted = match whole(call.args[2])? {
        0 => false,
        1 => true,
        _ => return Err("ERR The bit argument must be 1 or 0.".into()),
    };
    let Some(text) = call.db.keys.string(call.args[1])? else {
        // As in Redis, a missing key counts as an endless row of zeros.
        call.reply.number(if wanted { -1 } else { 0 });
        return Ok(());
    };
    let range = bits(&call.args[3..], text.len())?;
    let skipped = if wanted { 0 } else { u8::MAX };
    let found = search(&text, &range, |first, bytes, range| {
        let mut at = range.start;
        while at < range.end && bit(bytes, at) != wanted {
            at += if at.is_multiple_of(8) { (8 * run_len(&bytes[at / 8..], skipped)).max(1) } else { 1 };
        }
        (at < range.end).then_some(first + at)
    });
    // Without an explicit end, the text counts as if zeros followed it.
    let after = (!wanted && call.args.len() < 5 && !range.is_empty()).then_some(text.len() * 8);
    match found.or(after) {
        Some(at) => call.reply.number(at),
        None => call.reply.number(-1),
    }
    Ok(())
}

/// Returns how often a byte is repeated at the start.
fn run_len(bytes: &[u8], byte: u8) -> usize {
    let whole = 16 * bytes.as_chunks().0.iter().take_while(|word| **word == [byte; 16]).count();
    whole + bytes[whole..].iter().take_while(|other| **other == byte).count()
}

/// Combines texts byte by byte. As in Redis, zeros follow those that are shorter than `len`.
fn fold(call: &Call<'_>, texts: &[Text<'_>], len: usize, with: impl Fn(u8, u8) -> u8) -> Outcome<Vec<u8>> {
    let mut all = texts[0].get(0..len).into_owned();
    all.resize(len, 0);
    for text in &texts[1..] {
        // A request can name a large string many times.
        if call.is_late() {
            return Err(STOPPED.into());
        }
        let (both, rest) = all.split_at_mut(text.len());
        both.iter_mut().zip(&*text.get(0..len)).for_each(|(into, byte)| *into = with(*into, *byte));
        rest.iter_mut().for_each(|into| *into = with(*into, 0));
    }
    Ok(all)
}

fn combine(call: &mut Call<'_>) -> Outcome {
    let (how, to) = (call.word(1), call.args[2]);
    let texts = call.args[3..].iter().map(|key| Ok(call.db.keys.string(key)?.unwrap_or_default()));
    let texts: Vec<_> = texts.collect::<Outcome<_>>()?;
    let len = texts.iter().map(|text| text.len()).max().unwrap_or_default();
    let combined: Vec<u8> = match how.as_str() {
        "not" if texts.len() == 1 => texts[0].get(0..len).iter().map(|byte| !byte).collect(),
        "not" => return Err("ERR BITOP NOT must be called with a single source key.".into()),
        "and" => fold(call, &texts, len, |a, b| a & b)?,
        "or" => fold(call, &texts, len, |a, b| a | b)?,
        "xor" => fold(call, &texts, len, |a, b| a ^ b)?,
        _ => return Err(SYNTAX.into()),
    };
    // As in Redis, an empty result removes the key.
    if combined.is_empty() {
        call.delete(to);
    } else {
        call.db.claim(|_| len)?;
        call.put(to, &combined, crate::keyspace::entry::NEVER);
    }
    call.reply.number(len);
    Ok(())
}

/// An integer of `bits` bits at a position in a text.
#[derive(Clone, Copy)]
struct Field {
    is_signed: bool,
    bits: usize,
    at: usize,
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

impl Field {
    fn read(kind: &[u8], at: &[u8]) -> Outcome<Self> {
        let wrong = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
        let (is_signed, bits) = match kind {
            [b'i', bits @ ..] => (true, bits),
            [b'u', bits @ ..] => (false, bits),
            _ => return Err(wrong.into()),
        };
        let bits = whole(bits).ok().and_then(|bits| usize::try_from(bits).ok()).ok_or(wrong)?;
        // Integers in answers are signed and have 64 bits, so the unsigned ones have one bit less.
        if !(1..=if is_signed { 64 } else { 63 }).contains(&bits) {
            return Err(wrong.into());
        }
        let at = match at {
            // After `#`, the position counts fields of this size.
            [b'#', index @ ..] => offset(index)?.checked_mul(bits).filter(|at| *at < 1 << 32),
            at => Some(offset(at)?),
        };
        let at = at.ok_or("ERR bit offset is not an integer or out of range")?;
        Ok(Field { is_signed, bits, at })
    }

    fn get(self, text: &[u8]) -> i128 {
        let bits =
            (self.at..self.at + self.bits).fold(0, |sum: i128, at| sum << 1 | i128::from(bit(text, at)));
        if self.is_signed && bits >> (self.bits - 1) & 1 == 1 { bits - (1 << self.bits) } else { bits }
    }

    fn put(self, text: &mut [u8], value: i128) {
        (0..self.bits).for_each(|n| put(text, self.at + n, value >> (self.bits - 1 - n) & 1 == 1));
    }

    /// Returns a value that fits into the field; `None` if the field must stay as it is.
    fn fit(self, value: i128, overflow: Overflow) -> Option<i128> {
        let (min, max) = if self.is_signed {
            (-(1_i128 << (self.bits - 1)), (1_i128 << (self.bits - 1)) - 1)
        } else {
            (0, (1_i128 << self.bits) - 1)
        };
        if (min..=max).contains(&value) {
            return Some(value);
        }
        match overflow {
            Overflow::Wrap => {
                let value = value & ((1 << self.bits) - 1);
                Some(if value > max { value - (1 << self.bits) } else { value })
            }
            Overflow::Saturate => Some(value.clamp(min, max)),
            Overflow::Fail => None,
        }
    }
}

/// Returns the length that a string needs for the writes of a `BITFIELD`.
pub(super) fn written_len(args: &[&[u8]]) -> usize {
    let writes = args.windows(3).filter(|words| !words[0].eq_ignore_ascii_case(b"get"));
    let fields = writes.filter_map(|words| Field::read(words[1], words[2]).ok());
    fields.map(|field| (field.at + field.bits).div_ceil(8)).max().unwrap_or(0)
}

fn field(call: &mut Call<'_>, may_write: bool) -> Outcome {
    enum Act {
        Get,
        Set(i128),
        Add(i128),
    }

    let (key, mut rest, mut overflow, mut acts) = (call.args[1], &call.args[2..], Overflow::Wrap, Vec::new());
    while let [word, after @ ..] = rest {
        let word = word.to_ascii_lowercase();
        rest = match (word.as_slice(), after) {
            (b"get", [kind, at, after @ ..]) => {
                acts.push((Field::read(kind, at)?, Act::Get, overflow));
                after
            }
            (b"set" | b"incrby", [kind, at, value, after @ ..]) => {
                let value = whole(value)?.into();
                let act = if word == b"set" { Act::Set(value) } else { Act::Add(value) };
                acts.push((Field::read(kind, at)?, act, overflow));
                after
            }
            (b"overflow", [how, after @ ..]) => {
                // The rule applies to the operations after it, so each of them is kept with its
                // own.
                overflow = match how.to_ascii_lowercase().as_slice() {
                    b"wrap" => Overflow::Wrap,
                    b"sat" => Overflow::Saturate,
                    b"fail" => Overflow::Fail,
                    _ => return Err("ERR Invalid OVERFLOW type specified".into()),
                };
                after
            }
            _ => return Err(SYNTAX.into()),
        };
    }
    if !may_write && acts.iter().any(|(_, act, _)| !matches!(act, Act::Get)) {
        return Err("ERR BITFIELD_RO only supports the GET subcommand".into());
    }
    let writes = acts.iter().filter(|(_, act, _)| !matches!(act, Act::Get));
    // The union of two numbers would be a third one, which no client has written.
    let granularity = if writes.clone().all(|(field, ..)| field.bits == 1) {
        Granularity::Bits
    } else {
        Granularity::Bytes
    };
    // Reads do not lengthen the text, so only writes count.
    let end = writes.map(|(field, ..)| field.at + field.bits).max();
    let text = call.db.keys.string(key)?.unwrap_or_default();
    // The written bytes, by offset. The text grows even if the write to its new end fails.
    let last = end.map(|end| (end - 1) / 8).filter(|last| *last >= text.len());
    let mut written: BTreeMap<usize, [u8; 1]> = last.map(|last| (last, [0])).into_iter().collect();
    call.reply.list(acts.len());
    for (field, act, overflow) in acts {
        let offsets = field.at / 8..(field.at + field.bits).div_ceil(8);
        let mut bytes = text.get(offsets.clone()).into_owned();
        bytes.resize(offsets.len(), 0);
        written.range(offsets.clone()).for_each(|(at, [byte])| bytes[at - offsets.start] = *byte);
        let field = Field { at: field.at % 8, ..field };
        let old = field.get(&bytes);
        let new = match act {
            Act::Get => {
                call.reply.number(old);
                continue;
            }
            Act::Set(value) if field.is_signed => field.fit(value, overflow),
            // As in Redis, a negative value is read as an unsigned one, and so is too large.
            Act::Set(value) => field.fit(value.rem_euclid(1 << 64), overflow),
            // Both numbers fit into 64 bits, so their sum fits into 128.
            Act::Add(more) => field.fit(old + more, overflow),
        };
        match new {
            Some(new) => {
                field.put(&mut bytes, new);
                written.extend(offsets.zip(bytes).map(|(at, byte)| (at, [byte])));
                call.reply.number(if matches!(act, Act::Set(_)) { old } else { new });
            }
            None => call.reply.null(),
        }
    }
    if !written.is_empty() {
        let patches: Vec<Patch<'_>> = written.iter().map(|(at, byte)| (*at, &byte[..])).collect();
        call.patch(key, &patches, granularity, "setbit")?;
    }
    Ok(())
}
