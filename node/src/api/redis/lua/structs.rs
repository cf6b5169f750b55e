//! The library `struct`: values as the fields of a C struct, with the formats of Roberto Ierusalimschy's
//! library.

use mlua::{Lua, LuaString, MultiValue, Result, Value};

use super::run::{Library, MAX_RESULTS, Output, Run, fail, number};

const MAX_INTEGER_BYTES: usize = 32;
const TOO_SHORT: &str = "bad argument #2 to 'unpack' (data string too short)";

pub(super) fn open(lua: &Lua) -> Result<()> {
    let library = Library::open(lua, "struct")?;
    library.add("pack", |lua, (format, values): (LuaString, _)| pack(lua, &format.as_bytes(), values))?;
    library.add("unpack", |lua, (format, data, start): (LuaString, LuaString, Option<usize>)| {
        let Some(at) = start.unwrap_or(1).checked_sub(1) else {
            return fail("bad argument #3 to 'unpack' (offset must be 1 or greater)");
        };
        unpack(lua, &format.as_bytes(), &data.as_bytes(), at)
    })?;
    library.add("size", |lua, format: LuaString| {
        let format = format.as_bytes();
        let (mut fields, mut size) = (Fields::new(lua, &format), 0_usize);
        while let Some(field) = fields.next(size)? {
            if matches!((field.letter, field.size), (b's' | b'c', 0)) {
                return fail("bad argument #1 to 'size' (options 'c0' - 's' have undefined sizes)");
            }
            size = size.saturating_add(field.padding + field.size);
        }
        Ok(size as f64)
    })
}

fn pack(lua: &Lua, format: &[u8], mut values: MultiValue) -> Result<LuaString> {
    let (mut fields, mut output) = (Fields::new(lua, format), Output::new(lua));
    while let Some(Field { letter, size, padding }) = fields.next(output.bytes.len())? {
        output.put(&[0; MAX_INTEGER_BYTES][..padding])?;
        let mut next = || values.pop_front().unwrap_or_default();
        match letter {
            b'x' => output.put(&[0])?,
            b'c' | b's' => {
                let text = lua.unpack::<LuaString>(next())?.as_bytes();
                let Some(text) = text.get(..if size == 0 { text.len() } else { size }) else {
                    return fail("bad argument to 'pack' (string too short)");
                };
                output.put(text)?;
                output.put(if letter == b's' { b"\0" } else { b"" })?;
            }
            _ => {
                let number: f64 = lua.unpack(next())?;
                let bits = match letter {
                    b'f' => (number as f32).to_bits().into(),
                    b'd' => number.to_bits(),
                    _ if number < 0.0 => number as i64 as u64,
                    _ => number as u64,
                };
                let mut bytes = bits.to_le_bytes().to_vec();
                bytes.resize(size, 0);
                if fields.is_big_endian {
                    bytes.reverse();
                }
                output.put(&bytes)?;
            }
        }
    }
    lua.create_string(output.bytes)
}

/// Returns the values from an offset on, and then the position after them.
fn unpack(lua: &Lua, format: &[u8], data: &[u8], mut at: usize) -> Result<MultiValue> {
    let (mut fields, mut values) = (Fields::new(lua, format), MultiValue::new());
    while let Some(Field { letter, size, padding }) = fields.next(at)? {
        let Some(rest) = data.get(at.saturating_add(padding)..) else { return fail(TOO_SHORT) };
        let size = match (letter, size) {
            (b's', _) => match rest.iter().position(|byte| *byte == 0) {
                Some(len) => len + 1,
                None => return fail("unfinished string in data"),
            },
            (b'c', 0) => match values.pop_back().as_ref().and_then(number) {
                Some(len) if len >= 0.0 => len as usize,
                _ => return fail("format 'c0' needs a previous size"),
            },
            _ => size,
        };
        let Some(bytes) = rest.get(..size) else { return fail(TOO_SHORT) };
        at += padding + size;
        match letter {
            b'x' => {}
            _ if values.len() == MAX_RESULTS => return fail("stack overflow (too many results)"),
            b'c' => values.push_back(Value::String(lua.create_string(bytes)?)),
            b's' => values.push_back(Value::String(lua.create_string(&bytes[..size - 1])?)),
            _ => values.push_back(Value::Number(fields.number(letter, bytes))),
        }
    }
    values.push_back(Value::Number(at as f64 + 1.0));
    Ok(values)
}

struct Field {
    letter: u8,
    /// The number of bytes; 0 if it depends on the value.
    size: usize,
    /// The number of bytes before the field that align it.
    padding: usize,
}

/// The rest of a format, and the options so far.
struct Fields<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

impl<'a> Fields<'a> {
    fn new(lua: &'a Lua, format: &'a [u8]) -> Self {
        // The sizes and the byte order are those of x86-64, so that all nodes agree.
        Fields { lua, rest: format, is_big_endian: false, alignment: 1 }
    }

    /// Returns the next field, which follows `offset` bytes.
    fn next(&mut self, offset: usize) -> Result<Option<Field>> {
        while let Some(&letter) = self.rest.split_off_first() {
            Run::step(self.lua)?;
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b's' => 0,
                b'c' => self.count(1)?,
                b'i' | b'I' => match self.count(4)? {
                    size @ 1..=MAX_INTEGER_BYTES => size,
                    size => {
                        return fail(format!("integral size {size} is not from 1 to {MAX_INTEGER_BYTES}"));
                    }
                },
                _ => {
                    self.option(letter)?;
                    continue;
                }
            };
            let alignment = if letter == b'c' { 1 } else { size.clamp(1, self.alignment) };
            return Ok(Some(Field { letter, size, padding: offset.wrapping_neg() & (alignment - 1) }));
        }
        Ok(None)
    }

    fn option(&mut self, letter: u8) -> Result<()> {
        match letter {
            b' ' => {}
            b'<' | b'>' | b'=' => self.is_big_endian = letter == b'>',
            b'!' => match self.count(8)? {
                alignment if alignment.is_power_of_two() => self.alignment = alignment,
                alignment => return fail(format!("alignment {alignment} is not a power of 2")),
            },
            _ => return fail(format!("invalid format option '{}'", letter.escape_ascii())),
        }
        Ok(())
    }

    /// Reads the optional number after a letter.
    fn count(&mut self, default: usize) -> Result<usize> {
        let len = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        match str::from_utf8(self.rest.split_off(..len).unwrap_or_default()).unwrap_or_default() {
            "" => Ok(default),
            digits => {
                digits.parse::<i32>().map_or_else(|_| fail("integral size overflow"), |n| Ok(n as usize))
            }
        }
    }

    fn number(&self, letter: u8, bytes: &[u8]) -> f64 {
        let add = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
        let bits = if self.is_big_endian { bytes.iter().fold(0, add) } else { bytes.iter().rfold(0, add) };
        let unused = 64 - 8 * bytes.len().min(8);
        match letter {
            b'f' => f32::from_bits(bits as u32).into(),
            b'd' => f64::from_bits(bits),
            b'a'..=b'z' => ((bits << unused).cast_signed() >> unused) as f64,
            _ => bits as f64,
        }
    }
}
