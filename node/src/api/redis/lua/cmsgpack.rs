//! The library `cmsgpack`: `MessagePack`, with the interface of Salvatore Sanfilippo's lua-cmsgpack.

use mlua::{Lua, LuaString, MultiValue, Result, Table, Value};

use super::run::{Library, MAX_DEPTH, MAX_RESULTS, Output, Run, converting, fail, number, position};

/// As in Redis, tables at this depth are packed as nil, which also ends cycles.
const MAX_PACKED_DEPTH: usize = 16;

pub(super) fn open(lua: &Lua) -> Result<()> {
    let cmsgpack = Library::open(lua, "cmsgpack")?;
    cmsgpack.table.set("_NAME", "cmsgpack")?;
    cmsgpack.table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    cmsgpack.add("pack", |lua, values: MultiValue| {
        if values.is_empty() {
            return fail("bad argument #0 to 'pack' (MessagePack pack needs input.)");
        }
        let mut packer = Packer { lua, output: Output::new(lua) };
        values.iter().try_for_each(|value| packer.value(value, 0))?;
        lua.create_string(packer.output.bytes)
    })?;
    cmsgpack.add("unpack", |lua, input: LuaString| {
        Unpacker { lua, rest: &input.as_bytes() }.values(usize::MAX)
    })?;
    cmsgpack.add("unpack_one", |lua, (input, offset)| unpack_from(lua, &input, 1, offset))?;
    cmsgpack.add("unpack_limit", |lua, (input, limit, offset)| unpack_from(lua, &input, limit, offset))
}

/// Returns the offset after some values, or -1 at the end of the input; and then the values.
fn unpack_from(lua: &Lua, input: &LuaString, limit: usize, offset: Option<usize>) -> Result<MultiValue> {
    let (input, offset) = (input.as_bytes(), offset.unwrap_or(0));
    let Some(rest) = input.get(offset..) else {
        return fail(format!("Start offset {offset} greater than input length {}.", input.len()));
    };
    let mut unpacker = Unpacker { lua, rest };
    if (limit, offset) == (0, 0) {
        return unpacker.values(usize::MAX);
    }
    let mut values = unpacker.values(limit)?;
    let next = if unpacker.rest.is_empty() { -1.0 } else { (input.len() - unpacker.rest.len()) as f64 };
    values.push_front(Value::Number(next));
    Ok(values)
}

struct Packer<'a> {
    lua: &'a Lua,
    output: Output,
}

impl Packer<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        Run::visit(self.lua, value)?;
        match (number(value), value) {
            (Some(number), _) => self.number(number),
            (_, Value::Boolean(flag)) => self.output.put(&[0xc2 + u8::from(*flag)]),
            (_, Value::String(text)) => {
                let text = text.as_bytes();
                match text.len() as u64 {
                    len @ ..32 => self.head(0xa0 + len as u8, 0, 0),
                    len @ ..0x100 => self.head(0xd9, len, 1),
                    len @ ..0x1_0000 => self.head(0xda, len, 2),
                    len => self.head(0xdb, len, 4),
                }?;
                self.output.put(&text)
            }
            (_, Value::Table(table)) if depth < MAX_PACKED_DEPTH => self.table(table, depth + 1),
            _ => self.output.put(&[0xc0]),
        }
    }

    #[allow(clippy::float_cmp, reason = "the shortest exact form is wanted")]
    fn number(&mut self, number: f64) -> Result<()> {
        if number.fract() != 0.0 || !(i64::MIN as f64..i64::MAX as f64).contains(&number) {
            return if f64::from(number as f32) == number {
                self.head(0xca, (number as f32).to_bits().into(), 4)
            } else {
                self.head(0xcb, number.to_bits(), 8)
            };
        }
        let (marker, size) = match number as i64 {
            small @ -32..0x80 => (small as u8, 0),
            0x80..0x100 => (0xcc, 1),
            0x100..0x1_0000 => (0xcd, 2),
            0x1_0000..0x1_0000_0000 => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
            -0x80..-32 => (0xd0, 1),
            -0x8000..-0x80 => (0xd1, 2),
            -0x8000_0000..-0x8000 => (0xd2, 4),
            _ => (0xd3, 8),
        };
        self.head(marker, number as i64 as u64, size)
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        let (mut count, mut last) = (0, 0);
        // As a `bool`, a value needs no reference.
        table.for_each(|key: Value, _: bool| {
            (count, last) = (count + 1, last.max(position(&key).unwrap_or(usize::MAX)));
            Ok(())
        })?;
        let is_array = last == count;
        let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
        match count as u64 {
            len @ ..16 => self.head(short + len as u8, 0, 0),
            len @ ..0x1_0000 => self.head(long, len, 2),
            len => self.head(long + 1, len, 4),
        }?;
        if is_array {
            return (1..=count).try_for_each(|at| self.value(&table.raw_get(at)?, depth));
        }
        table.for_each(|key, value| self.value(&key, depth).and_then(|()| self.value(&value, depth)))
    }

    /// Appends a marker, and the lowest `size` bytes of a number.
    fn head(&mut self, marker: u8, number: u64, size: usize) -> Result<()> {
        self.output.put(&[marker])?;
        self.output.put(&number.to_be_bytes()[8 - size..])
    }
}

struct Unpacker<'a> {
    lua: &'a Lua,
    rest: &'a [u8],
}

impl<'a> Unpacker<'a> {
    fn values(&mut self, limit: usize) -> Result<MultiValue> {
        let mut values = MultiValue::new();
        while !self.rest.is_empty() && values.len() < limit {
            if values.len() == MAX_RESULTS {
                return fail("too many return values at once; use unpack_one or unpack_limit instead.");
            }
            values.push_back(converting(self.lua, self.rest.len(), || self.value(0))?);
        }
        Ok(values)
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        Run::step(self.lua)?;
        let marker = self.take(1)?[0];
        let number = match marker {
            ..0x80 | 0xe0.. => f64::from(marker.cast_signed()),
            0xca => f32::from_bits(self.unsigned(4)? as u32).into(),
            0xcb => f64::from_bits(self.unsigned(8)?),
            0xcc..=0xcf => self.unsigned(1 << (marker - 0xcc))? as f64,
            0xd0..=0xd3 => {
                let size = 1 << (marker - 0xd0);
                let unused = 64 - 8 * size;
                ((self.unsigned(size)? << unused).cast_signed() >> unused) as f64
            }
            0xc0 => return Ok(Value::Nil),
            0xc2 | 0xc3 => return Ok(Value::Boolean(marker == 0xc3)),
            0xa0..=0xbf => return self.string((marker - 0xa0).into()),
            0xd9..=0xdb => return self.unsigned(1 << (marker - 0xd9)).and_then(|len| self.string(len)),
            0x80..=0x9f => return self.table((marker % 16).into(), marker >= 0x90, depth),
            0xdc..=0xdf => {
                let len = self.unsigned(2 << (marker % 2))?;
                return self.table(len, marker < 0xde, depth);
            }
            _ => return fail("Bad data format in input."),
        };
        Ok(Value::Number(number))
    }

    fn table(&mut self, len: u64, is_array: bool, depth: usize) -> Result<Value> {
        if depth == MAX_DEPTH {
            return fail("Too many nested tables in input.");
        }
        let table = self.lua.create_table()?;
        for at in 1..=len {
            let key = if is_array { Value::Number(at as f64) } else { self.value(depth + 1)? };
            match (key, self.value(depth + 1)?) {
                (Value::Nil, _) => return fail("table index is nil"),
                (Value::Number(key), _) if key.is_nan() => return fail("table index is NaN"),
                (key, value) => table.raw_set(key, value)?,
            }
        }
        Ok(Value::Table(table))
    }

    fn string(&mut self, len: u64) -> Result<Value> {
        self.lua.create_string(self.take(len as usize)?).map(Value::String)
    }

    fn unsigned(&mut self, size: usize) -> Result<u64> {
        Ok(self.take(size)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn take(&mut self, len: usize) -> Result<&'a [u8]> {
        self.rest.split_off(..len).map_or_else(|| fail("Missing bytes in input."), Ok)
    }
}
