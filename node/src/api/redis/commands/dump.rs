//! Values in the binary format of Redis, so that keys can be copied from Redis and to it.
//!
//! ```text
//! type (1)   value   version (2)   CRC-64 of everything before (8)
//! ```

mod stream;

use super::expiry::{Unit, deadline};
use super::{Call, Command, Growth, ONE, Outcome, SYNTAX, read, write};
use crate::db::budget::{ELEMENT_BYTES, Lease};
use crate::error::Error;
use crate::keyspace::entry::NEVER;
use crate::keyspace::members::NodeId;
use crate::keyspace::types::Value;

pub(super) const COMMANDS: &[Command] =
    &[read("dump", 2, ONE, dump), write("restore", -4, ONE, restore).grows(Growth::Restore)];

const TEXT: u8 = 0;
const LIST: u8 = 1;
const SET: u8 = 2;
const HASH: u8 = 4;
const SORTED: u8 = 5;
// The following types have all members in one block.
const INTEGER_SET: u8 = 11;
const ZIPPED_SORTED: u8 = 12;
const ZIPPED_HASH: u8 = 13;
const ZIPPED_LIST: u8 = 14;
const PACKED_HASH: u8 = 16;
const PACKED_SORTED: u8 = 17;
const PACKED_LIST: u8 = 18;
const PACKED_SET: u8 = 20;

/// The version of the format that is written, and the newest one that is read.
const VERSIONS: [u16; 2] = [10, 12];
/// The version of Valkey 9, in which the types above are the same.
const VALKEY_VERSION: u16 = 80;

fn checksum(bytes: &[u8]) -> u64 {
    // The polynomial of CRC-64/Jones, which Redis uses, with its bits reversed.
    const POLYNOMIAL: u64 = 0x95ac_9329_ac4b_c9b5;
    static TABLE: std::sync::LazyLock<[u64; 256]> = std::sync::LazyLock::new(|| {
        core::array::from_fn(|byte| {
            (0..8).fold(byte as u64, |crc, _| crc >> 1 ^ if crc & 1 == 1 { POLYNOMIAL } else { 0 })
        })
    });
    bytes.iter().fold(0, |crc, byte| TABLE[usize::from(crc as u8 ^ byte)] ^ crc >> 8)
}

fn put_len(out: &mut Vec<u8>, len: usize) {
    match len {
        0..=0x3f => out.push(len as u8),
        0x40..=0x3fff => out.extend((0x4000 | len as u16).to_be_bytes()),
        _ => {
            // Redis writes eight bytes only for lengths of more than 32 bits, but reads them for
            // any.
            out.push(0x81);
            out.extend((len as u64).to_be_bytes());
        }
    }
}

fn put(out: &mut Vec<u8>, text: &[u8]) {
    put_len(out, text.len());
    out.extend_from_slice(text);
}

fn dump(call: &mut Call<'_>) -> Outcome {
    let Some(view) = call.view(call.args[1]) else {
        call.reply.null();
        return Ok(());
    };
    let mut out = Vec::new();
    let mut begin = |kind, len| {
        out.push(kind);
        put_len(&mut out, len);
    };
    if let Some(text) = view.read() {
        out.push(TEXT);
        put(&mut out, &text);
    } else if let Some(members) = view.set() {
        begin(SET, members.len());
        members.iter().for_each(|member| put(&mut out, member));
    } else if let Some(hash) = view.hash() {
        begin(HASH, hash.len());
        for (name, value) in hash {
            put(&mut out, name);
            put(&mut out, &value.read());
        }
    } else if let Some(items) = view.list() {
        begin(LIST, items.len());
        items.iter().for_each(|(_, item)| put(&mut out, &item.value().into_bytes()));
    } else if let Some(members) = view.sorted() {
        begin(SORTED, members.len());
        for (member, score) in members {
            put(&mut out, member);
            out.extend(score.score().to_le_bytes());
        }
    } else if let Some(stream) = view.stream() {
        stream::write(&mut out, stream, call.db.keys.lag());
    }
    // The older version can be restored by more versions of Redis.
    out.extend(VERSIONS[0].to_le_bytes());
    out.extend(checksum(&out).to_le_bytes());
    call.reply.bulk(&out);
    Ok(())
}

/// The bytes that have not been read yet.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(n)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    /// Returns a length, or the number of a special encoding.
    fn len(&mut self) -> Option<Result<usize, u8>> {
        let [first] = self.array()?;
        Some(match first >> 6 {
            0 => Ok(first.into()),
            1 => Ok(usize::from(first & 0x3f) << 8 | usize::from(self.array::<1>()?[0])),
            2 if first == 0x80 => Ok(u32::from_be_bytes(self.array()?) as usize),
            2 if first == 0x81 => Ok(usize::try_from(u64::from_be_bytes(self.array()?)).ok()?),
            // No other forms of this kind exist.
            2 => return None,
            _ => Err(first & 0x3f),
        })
    }

    // A false length must not reserve memory.
    fn count(&mut self) -> Option<usize> {
        // Each member takes at least one byte.
        self.len()?.ok().filter(|count| *count <= self.0.len())
    }

    fn text(&mut self, lease: &mut Lease) -> Option<Vec<u8>> {
        lease.add(ELEMENT_BYTES).ok()?;
        Some(match self.len()? {
            Ok(len) => self.take(len)?.to_vec(),
            // Redis stores short integers in binary form, and compresses long texts.
            Err(0) => i8::from_le_bytes(self.array()?).to_string().into(),
            Err(1) => i16::from_le_bytes(self.array()?).to_string().into(),
            Err(2) => i32::from_le_bytes(self.array()?).to_string().into(),
            Err(3) => {
                let (packed, len) = (self.len()?.ok()?, self.len()?.ok()?);
                lease.add(len).ok()?;
                unpack(self.take(packed)?, len)?
            }
            Err(_) => return None,
        })
    }

    fn texts(&mut self, count: usize, lease: &mut Lease) -> Option<Vec<Vec<u8>>> {
        (0..count).map(|_| self.text(lease)).collect()
    }

    /// Reads a value. The lease covers what it takes beyond the input.
    fn value(&mut self, writer: NodeId, lease: &mut Lease) -> Option<Value> {
        let [kind] = self.array()?;
        let block = if kind < PACKED_HASH { zipped } else { packed };
        Some(match kind {
            TEXT => Value::Text(self.text(lease)?),
            LIST | SET => {
                let count = self.count()?;
                let members = self.texts(count, lease)?;
                if kind == LIST { Value::List(members) } else { Value::Set(members) }
            }
            HASH => {
                let count = self.count()?;
                Value::Hash(self.texts(count * 2, lease)?)
            }
            SORTED => {
                let count = self.count()?;
                let member = |_| {
                    let (member, score) = (self.text(lease)?, f64::from_le_bytes(self.array()?));
                    (!score.is_nan()).then_some((score, member))
                };
                Value::Sorted((0..count).map(member).collect::<Option<_>>()?)
            }
            INTEGER_SET => Value::Set(integers(&self.text(lease)?, lease)?),
            PACKED_SET => Value::Set(packed(&self.text(lease)?, lease)?),
            PACKED_HASH | ZIPPED_HASH => Value::Hash(block(&self.text(lease)?, lease)?),
            PACKED_SORTED | ZIPPED_SORTED => {
                let all = block(&self.text(lease)?, lease)?;
                let pairs = all
                    .as_chunks()
                    .0
                    .iter()
                    .map(|[member, score]| Some((super::float(score)?, member.clone())));
                Value::Sorted(pairs.collect::<Option<_>>()?)
            }
            ZIPPED_LIST => {
                let mut all = Vec::new();
                for _ in 0..self.count()? {
                    all.extend(zipped(&self.text(lease)?, lease)?);
                }
                Value::List(all)
            }
            PACKED_LIST => {
                let mut all = Vec::new();
                for _ in 0..self.count()? {
                    match self.len()?.ok()? {
                        // A long item is on its own, and short ones share a block.
                        1 => all.push(self.text(lease)?),
                        2 => all.extend(packed(&self.text(lease)?, lease)?),
                        _ => return None,
                    }
                }
                Value::List(all)
            }
            _ if stream::TYPES.contains(&kind) => Value::Stream(self.stream(kind, writer, lease)?),
            _ => return None,
        })
    }
}

/// The maximum number of bytes that a compressed text may decode to.
const MAX_DECODED_BYTES: usize = crate::keyspace::entry::pages::MAX_STRING_BYTES;

/// Decompresses LZF: literal bytes, and copies of earlier ones.
fn unpack(bytes: &[u8], len: usize) -> Option<Vec<u8>> {
    let (mut input, mut text) = (Input(bytes), Vec::new());
    // A few bytes can claim any length.
    if len > MAX_DECODED_BYTES {
        return None;
    }
    while let Some([control]) = input.array() {
        let control = usize::from(control);
        if control < 32 {
            text.extend_from_slice(input.take(control + 1)?);
        } else {
            let mut more = control >> 5;
            if more == 7 {
                more += usize::from(input.array::<1>()?[0]);
            }
            let back = (control & 31) << 8 | usize::from(input.array::<1>()?[0]);
            let from = text.len().checked_sub(back + 1)?;
            // The copy may overlap its source, so it goes byte by byte.
            (from..from + more + 2).for_each(|at| text.push(text[at]));
        }
        // A wrong length must not let the text grow further.
        if text.len() > len {
            return None;
        }
    }
    (text.len() == len).then_some(text)
}

/// Reads a sorted array of integers.
fn integers(bytes: &[u8], lease: &mut Lease) -> Option<Vec<Vec<u8>>> {
    let mut input = Input(bytes);
    let (size, count) = (u32::from_le_bytes(input.array()?), u32::from_le_bytes(input.array()?));
    let number = |_| {
        lease.add(ELEMENT_BYTES).ok()?;
        Some(match size {
            2 => i16::from_le_bytes(input.array()?).to_string().into(),
            4 => i32::from_le_bytes(input.array()?).to_string().into(),
            8 => i64::from_le_bytes(input.array()?).to_string().into(),
            _ => return None,
        })
    };
    (0..count).map(number).collect()
}

/// Reads a block of short texts and numbers (a "listpack"). Each is followed by its length.
fn packed(bytes: &[u8], lease: &mut Lease) -> Option<Vec<Vec<u8>>> {
    let (mut input, mut all) = (Input(bytes), Vec::new());
    // The header has the size of the block and the number of elements. The end is marked as well.
    input.take(6)?;
    loop {
        lease.add(ELEMENT_BYTES).ok()?;
        let left = input.0.len();
        let [first] = input.array()?;
        let mut text = |len: usize| input.take(len).map(<[u8]>::to_vec);
        let low = usize::from(first);
        all.push(match first {
            0xff => return input.0.is_empty().then_some(all),
            0..=0x7f => first.to_string().into(),
            0x80..=0xbf => text(low & 0x3f)?,
            0xc0..=0xdf => {
                let number = i32::try_from((low & 0x1f) << 8 | usize::from(input.array::<1>()?[0])).ok()?;
                (if number >= 1 << 12 { number - (1 << 13) } else { number }).to_string().into()
            }
            0xe0..=0xef => {
                let len = (low & 0xf) << 8 | usize::from(input.array::<1>()?[0]);
                input.take(len)?.to_vec()
            }
            0xf0 => {
                let len = u32::from_le_bytes(input.array()?) as usize;
                input.take(len)?.to_vec()
            }
            0xf1 => i16::from_le_bytes(input.array()?).to_string().into(),
            0xf2 => {
                let [a, b, c] = input.array()?;
                (i32::from_le_bytes([0, a, b, c]) >> 8).to_string().into()
            }
            0xf3 => i32::from_le_bytes(input.array()?).to_string().into(),
            0xf4 => i64::from_le_bytes(input.array()?).to_string().into(),
            _ => return None,
        });
        input.take(digits_after(left - input.0.len()))?;
    }
}

/// Reads a block of Redis 6 and earlier (a "ziplist"). Each element begins with the length of the one before.
fn zipped(bytes: &[u8], lease: &mut Lease) -> Option<Vec<Vec<u8>>> {
    let (mut input, mut all) = (Input(bytes), Vec::new());
    input.take(10)?;
    loop {
        lease.add(ELEMENT_BYTES).ok()?;
        match input.array()? {
            [0xff] => return input.0.is_empty().then_some(all),
            [0xfe] => _ = input.take(4)?,
            _ => {}
        }
        // Texts have the lengths of the outer format.
        if *input.0.first()? <= 0x80 {
            let len = input.len()?.ok()?;
            all.push(input.take(len)?.to_vec());
            continue;
        }
        let number: i64 = match input.array()? {
            [0xc0] => i16::from_le_bytes(input.array()?).into(),
            [0xd0] => i32::from_le_bytes(input.array()?).into(),
            [0xe0] => i64::from_le_bytes(input.array()?),
            [0xf0] => input.array().map(|[a, b, c]| i32::from_le_bytes([0, a, b, c]) >> 8)?.into(),
            [0xfe] => i8::from_le_bytes(input.array()?).into(),
            [small @ 0xf1..=0xfd] => (small - 0xf1).into(),
            _ => return None,
        };
        all.push(number.to_string().into());
    }
}

/// Returns the size of the length after an element, which has seven bits in each byte. These limits are
/// those of Redis.
fn digits_after(len: usize) -> usize {
    match len {
        0..=127 => 1,
        128..=16_382 => 2,
        16_383..=2_097_150 => 3,
        2_097_151..=268_435_454 => 4,
        _ => 5,
    }
}

fn parse(bytes: &[u8], writer: NodeId, lease: &mut Lease) -> Outcome<Value> {
    let wrong = "ERR DUMP payload version or checksum are wrong";
    let (content, sum) = bytes.split_last_chunk::<8>().ok_or(wrong)?;
    let (value, version) = content.split_last_chunk::<2>().ok_or(wrong)?;
    // Servers that compute no checksum write 0.
    let has_sum = [0, checksum(content)].contains(&u64::from_le_bytes(*sum));
    let version = u16::from_le_bytes(*version);
    if version > VERSIONS[1] && version != VALKEY_VERSION || !has_sum {
        return Err(wrong.into());
    }
    let mut input = Input(value);
    let value = input.value(writer, lease).filter(|_| input.0.is_empty());
    value.ok_or_else(|| {
        if lease.is_short() { Error::RequestTooLarge.into() } else { "ERR Bad data format".into() }
    })
}

/// Returns the estimated memory for the value in a payload; 0 if it is refused.
pub(super) fn restored_size(payload: &[u8]) -> usize {
    let mut lease = Lease::default();
    parse(payload, NodeId::default(), &mut lease).map_or(0, |_| lease.added())
}

fn restore(call: &mut Call<'_>) -> Outcome {
    let (key, mut replaces, mut unit) = (call.args[1], false, Unit::Millis);
    let (mut rest, mut hint) = (call.args[4..].iter(), None);
    while let Some(word) = rest.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"replace" => replaces = true,
            b"absttl" => unit = Unit::MillisAt,
            // These guide eviction, for which the key counts as just used.
            name @ (b"idletime" | b"freq")
                if hint.replace(word).is_none_or(|old| old.eq_ignore_ascii_case(name)) =>
            {
                match (name, super::whole(rest.next().ok_or(SYNTAX)?)?) {
                    (b"freq", ..0 | 256..) => {
                        return Err("ERR Invalid FREQ value, must be >= 0 and <= 255".into());
                    }
                    (_, ..0) => return Err("ERR Invalid IDLETIME value, must be >= 0".into()),
                    _ => {}
                }
            }
            _ => return Err(SYNTAX.into()),
        }
    }
    if !replaces && call.db.keys.has(key) {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let expires_at = match super::whole(call.args[2])? {
        // As in Redis, 0 means that the key does not expire.
        0 => NEVER,
        ..0 => return Err("ERR Invalid TTL value, must be >= 0".into()),
        _ => deadline(call, call.args[2], unit, true)?,
    };
    let mut lease = Lease::default();
    let mut value = parse(call.args[3], call.db.cluster.stream_writer(), &mut lease)?;
    if let Value::Stream(contents) = &mut value {
        stream::subtract_lag(contents, call.db.keys.lag());
    }
    call.db.claim(|_| lease.added())?;
    call.db.keys.restore(key, value, expires_at);
    call.reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_that_of_redis() {
        assert_eq!(checksum(b"123456789"), 0xe9c6_d914_c4b8_d9ca);
    }

    fn parse(bytes: &[u8]) -> Outcome<Value> {
        super::parse(bytes, NodeId::default(), &mut Lease::default())
    }

    fn dumped(value: &[u8]) -> Vec<u8> {
        let mut bytes = [value, &11_u16.to_le_bytes()].concat();
        bytes.extend(checksum(&bytes).to_le_bytes());
        bytes
    }

    #[test]
    fn packed_values_are_read() {
        let texts = |texts: &[&str]| texts.iter().map(|text| text.as_bytes().to_vec()).collect::<Vec<_>>();
        for (value, expected) in [
            (&b"\x00\xc0\x07"[..], Value::Text(b"7".to_vec())),
            (b"\x00\xc3\x05\x0a\x00a\xe0\x00\x00", Value::Text(b"aaaaaaaaaa".to_vec())),
            (b"\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\x01\x00\xff\xff", Value::Set(texts(&["1", "-1"]))),
            (b"\x10\x0d\x0d\x00\x00\x00\x02\x00\x81f\x02\xdf\xff\x02\xff", Value::Hash(texts(&["f", "-1"]))),
            (
                b"\x0d\x16\x16\0\0\0\x12\0\0\0\x04\0\0\x01a\x03\xf8\x02\x01b\x03\xfe\x9c\xff",
                Value::Hash(texts(&["a", "7", "b", "-100"])),
            ),
            (
                b"\x0e\x01\x14\x14\0\0\0\x0e\0\0\0\x02\0\0\xc0\x2c\x01\x04\xf0\x70\x11\x01\xff",
                Value::List(texts(&["300", "70000"])),
            ),
        ] {
            assert_eq!(parse(&dumped(value)).unwrap(), expected, "{value:?}");
        }
    }

    #[test]
    fn wrong_bytes_are_refused() {
        let sound = dumped(b"\x02\x02\x01a\x01b");
        assert!(parse(&sound).is_ok());
        let scored = |score: f64| parse(&dumped(&[&b"\x05\x01\x01a"[..], &score.to_le_bytes()].concat()));
        assert!(scored(f64::INFINITY).is_ok() && scored(f64::NAN).is_err());
        for at in 0..sound.len() {
            let mut changed = sound.clone();
            changed[at] ^= 1;
            assert!(parse(&changed).is_err() && parse(&sound[..at]).is_err());
        }
        let mut random = fastrand::Rng::with_seed(5);
        for _ in 0..100_000 {
            let kind = [0, 1, 2, 4, 5, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21][random.usize(..16)];
            let value: Vec<u8> =
                core::iter::once(kind).chain((0..random.usize(..40)).map(|_| random.u8(..))).collect();
            _ = parse(&dumped(&value));
        }
    }
}
