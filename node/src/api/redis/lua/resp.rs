//! The conversions between answers and values of Lua, as Redis documents them.

use mlua::{IntoLua, Lua, LuaString, Result, Table, Value};

use super::run::{MAX_DEPTH, Refusal, Run, number};
use crate::api::redis::reply::Reply;

/// Returns a table with one field, such as `{ok = "PONG"}`.
pub(super) fn tagged(lua: &Lua, tag: &str, value: impl IntoLua) -> Result<Value> {
    let table = lua.create_table()?;
    table.raw_set(tag, value)?;
    Ok(Value::Table(table))
}

/// Takes an answer of this node off the front of `rest`.
pub(super) fn value(lua: &Lua, rest: &mut &[u8]) -> Result<Value> {
    let end = rest.iter().position(|byte| *byte == b'\r').unwrap_or_default();
    let Some([kind, line @ .., _, _]) = rest.split_off(..end + 2) else {
        return Err(Refusal::of("ERR the command has no answer"));
    };
    let float = || str::from_utf8(line).ok().and_then(|text| text.parse().ok()).unwrap_or(f64::NAN);
    let add_digit =
        |sum: usize, byte: &u8| sum.checked_mul(10)?.checked_add(char::from(*byte).to_digit(10)? as usize);
    match (*kind, line.iter().try_fold(0, add_digit)) {
        (b'+', _) => tagged(lua, "ok", lua.create_string(line)?),
        (b'-', _) => tagged(lua, "err", lua.create_string(line)?),
        (b':', whole) => Ok(Value::Number(whole.map_or_else(float, |whole| whole as f64))),
        (b',', _) => tagged(lua, "double", float()),
        (b'_', _) => Ok(Value::Nil),
        (b'$' | b'=', Some(len)) => {
            let bytes = rest.split_off(..len + 2).map_or(&[][..], |bytes| &bytes[..len]);
            let Some((format, string)) = bytes.split_at_checked(4).filter(|_| *kind == b'=') else {
                return lua.create_string(bytes).map(Value::String);
            };
            let fields =
                [("format", lua.create_string(&format[..3])?), ("string", lua.create_string(string)?)];
            tagged(lua, "verbatim_string", lua.create_table_from(fields)?)
        }
        (b'*', Some(len)) => {
            let table = lua.create_table_with_capacity(len, 0)?;
            (1..=len).try_for_each(|at| table.raw_set(at, value(lua, rest)?))?;
            Ok(Value::Table(table))
        }
        (b'%', Some(len)) => {
            let table = lua.create_table()?;
            (0..len).try_for_each(|_| table.raw_set(value(lua, rest)?, value(lua, rest)?))?;
            tagged(lua, "map", table)
        }
        (b'~', Some(len)) => {
            let table = lua.create_table()?;
            (0..len).try_for_each(|_| table.raw_set(value(lua, rest)?, true))?;
            tagged(lua, "set", table)
        }
        // The missing string and the missing list of RESP2.
        _ => Ok(Value::Boolean(false)),
    }
}

/// Appends the result of a script. It calls no metamethods.
pub(super) fn answer(lua: &Lua, result: &Value, reply: &mut Reply) -> Result<()> {
    let has_booleans = Run::with(lua, |run| run.is_resp3);
    Answer { lua, reply, has_booleans }.value(result, 0)
}

struct Answer<'a> {
    lua: &'a Lua,
    reply: &'a mut Reply,
    has_booleans: bool,
}

impl Answer<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match (number(value), value) {
            // Redis answers this on x86 for a number that is out of range.
            (Some(number), _) if number.is_nan() || number >= i64::MAX as f64 => self.reply.number(i64::MIN),
            (Some(number), _) => self.reply.number(number as i64),
            (_, Value::String(text)) => self.reply.bulk(&text.as_bytes()),
            (_, Value::Boolean(flag)) if self.has_booleans && self.reply.is_resp3 => {
                self.line(b"#", if *flag { b"t" } else { b"f" });
            }
            (_, Value::Boolean(flag)) if self.has_booleans || *flag => self.reply.flag(*flag),
            (_, Value::Table(_)) if depth == MAX_DEPTH => self.line(b"-", b"ERR reached lua stack limit"),
            // Tables that contain each other twice have an exponential size.
            (_, Value::Table(_)) if self.reply.is_too_long => {}
            (_, Value::Table(table)) if !self.scalar(table)? => self.collection(table, depth + 1)?,
            (_, Value::Table(_)) => {}
            _ => self.reply.null(),
        }
        // A long string is no short step either, but the limit of the reply bounds all of them together.
        if depth == 0 { Run::check(self.lua) } else { Run::visit(self.lua, value) }
    }

    /// Appends a table that stands for a single value. Returns false if it does not.
    fn scalar(&mut self, table: &Table) -> Result<bool> {
        if let Some(error) = string(table, "err")? {
            self.line(b"-", &error.as_bytes());
        } else if let Some(status) = string(table, "ok")? {
            self.line(b"+", &status.as_bytes());
        } else if let Some(float) = number(&table.raw_get("double")?) {
            self.reply.float(float);
        } else if let Some(digits) = string(table, "big_number")? {
            let digits = digits.as_bytes();
            if self.reply.is_resp3 {
                self.line(b"(", &digits);
            } else {
                self.line(b"$", digits.len().to_string().as_bytes());
                self.line(b"", &digits);
            }
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let (Some(format), Some(text)) = (string(&verbatim, "format")?, string(&verbatim, "string")?)
        {
            self.verbatim(&format.as_bytes(), &text.as_bytes());
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn collection(&mut self, table: &Table, depth: usize) -> Result<()> {
        let count = |table: &Table| table.pairs::<Value, Value>().try_fold(0, |n, pair| pair.map(|_| n + 1));
        if let Value::Table(map) = table.raw_get("map")? {
            self.reply.map(count(&map)?);
            map.pairs().try_for_each(|pair| {
                let (key, value) = pair?;
                self.value(&key, depth).and_then(|()| self.value(&value, depth))
            })
        } else if let Value::Table(set) = table.raw_get("set")? {
            self.reply.set(count(&set)?);
            set.pairs::<Value, Value>().try_for_each(|pair| self.value(&pair?.0, depth))
        } else {
            // A list ends before its first nil. Reading each item as a boolean creates no reference to it.
            self.reply.list(table.sequence_values::<bool>().try_fold(0, |len, item| item.map(|_| len + 1))?);
            Run::check(self.lua)?;
            table.sequence_values::<Value>().try_for_each(|item| self.value(&item?, depth))
        }
    }

    fn verbatim(&mut self, format: &[u8], text: &[u8]) {
        if !self.reply.is_resp3 {
            return self.reply.bulk(text);
        }
        let mut prefix = *b"   :";
        prefix[..3].iter_mut().zip(format).for_each(|(to, from)| *to = *from);
        self.line(b"=", (prefix.len() + text.len()).to_string().as_bytes());
        [&prefix[..], text, b"\r\n"].iter().for_each(|part| self.reply.put(part));
    }

    /// Appends a line. A line break in it would let a script forge further answers.
    fn line(&mut self, kind: &[u8], text: &[u8]) {
        self.reply.put(kind);
        let start = self.reply.bytes.len();
        self.reply.put(text);
        self.reply.bytes[start..]
            .iter_mut()
            .filter(|byte| b"\r\n".contains(byte))
            .for_each(|byte| *byte = b' ');
        self.reply.put(b"\r\n");
    }
}

fn string(table: &Table, field: &str) -> Result<Option<LuaString>> {
    Ok(if let Value::String(text) = table.raw_get(field)? { Some(text) } else { None })
}
