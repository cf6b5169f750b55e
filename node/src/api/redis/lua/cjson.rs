//! The library `cjson`, with the interface and the error texts of Mark Pulford's Lua CJSON. Unlike
//! `serde_json`, it accepts strings that are not UTF-8.

use mlua::{IntoLua, Lua, LuaString, MultiValue, Result, Table, Value};
use smallvec::SmallVec;

use super::run::{Library, MAX_DEPTH, Output, Run, converting, fail, format, number, position};

/// A name, a default, and the range of a number. A flag has no range.
#[derive(Clone, Copy)]
struct Setting(&'static str, usize, Option<[usize; 2]>);

const ANY: Option<[usize; 2]> = Some([0, i32::MAX as usize]);
const SPARSE_CONVERT: Setting = Setting("encode_sparse_array", 0, None);
const SPARSE_RATIO: Setting = Setting("ratio", 2, ANY);
const SPARSE_SAFE: Setting = Setting("safe", 10, ANY);
const ENCODE_DEPTH: Setting = Setting("encode_max_depth", MAX_DEPTH, ANY);
const DECODE_DEPTH: Setting = Setting("decode_max_depth", MAX_DEPTH, ANY);
const PRECISION: Setting = Setting("encode_number_precision", 14, Some([1, 14]));
const KEEP_BUFFER: Setting = Setting("encode_keep_buffer", 1, None);
const ENCODE_INVALID: Setting = Setting("encode_invalid_numbers", 0, None);
const DECODE_INVALID: Setting = Setting("decode_invalid_numbers", 1, None);

/// The value `"null"` of [`ENCODE_INVALID`].
const AS_NULL: usize = 2;

/// The arguments of each function that changes settings. The first one names it.
const SETTERS: [&[Setting]; 7] = [
    &[SPARSE_CONVERT, SPARSE_RATIO, SPARSE_SAFE],
    &[ENCODE_DEPTH],
    &[DECODE_DEPTH],
    &[PRECISION],
    &[KEEP_BUFFER],
    &[ENCODE_INVALID],
    &[DECODE_INVALID],
];

/// The bytes that have a short escape, each with its letter.
const ESCAPES: [(u8, u8); 8] =
    [(b'"', b'"'), (b'\\', b'\\'), (b'/', b'/'), (8, b'b'), (9, b't'), (10, b'n'), (12, b'f'), (13, b'r')];

pub(super) fn open(lua: &Lua) -> Result<()> {
    let cjson = Library::open(lua, "cjson")?;
    cjson.table.set("null", Value::NULL)?;
    cjson.table.set("_NAME", "cjson")?;
    cjson.table.set("_VERSION", "2.1.0")?;
    cjson.add("encode", |lua, value: Value| {
        let mut encoder = Encoder { lua, output: Output::new(lua) };
        encoder.value(&value, 1)?;
        lua.create_string(encoder.output.bytes)
    })?;
    cjson.add("decode", |lua, text: LuaString| {
        let mut decoder = Decoder { lua, text: &text.as_bytes(), at: 0, start: 0 };
        let value = converting(lua, decoder.text.len(), || {
            decoder.token().and_then(|first| decoder.value(first, 1))
        })?;
        match decoder.token()? {
            Token::End => Ok(value),
            other => decoder.unexpected("the end", &other),
        }
    })?;
    SETTERS.into_iter().try_for_each(|settings| {
        cjson.add(settings[0].0, move |lua, mut args: MultiValue| {
            let update = |setting: &Setting| setting.update(lua, &args.pop_front().unwrap_or_default());
            settings.iter().map(update).collect::<Result<MultiValue>>()
        })
    })
}

impl Setting {
    fn get(self, lua: &Lua) -> usize {
        Run::with(lua, |run| run.json.get(self.0).copied().unwrap_or(self.1))
    }

    /// Sets a value unless it is nil, and returns the present one.
    fn update(self, lua: &Lua, value: &Value) -> Result<Value> {
        let new = match (value, self.2) {
            (Value::Nil, _) => Some(self.get(lua)),
            (Value::Boolean(flag), None) => Some(usize::from(*flag)),
            (Value::String(word), None) => ["off", "on", "null"].iter().position(|known| word == known),
            (_, Some([min, max])) => value.as_usize().filter(|new| (min..=max).contains(new)),
            _ => None,
        };
        let Some(new) = new else { return fail(format!("invalid value for '{}'", self.0)) };
        Run::with(lua, |run| run.json.insert(self.0, new));
        match (self.2, new) {
            (Some(_), _) => new.into_lua(lua),
            (None, AS_NULL) => "null".into_lua(lua),
            (None, _) => Ok(Value::Boolean(new == 1)),
        }
    }
}

struct Encoder<'a> {
    lua: &'a Lua,
    output: Output,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        Run::visit(self.lua, value)?;
        match (number(value), value) {
            (Some(number), _) => self.number(number),
            (_, Value::String(text)) => self.string(&text.as_bytes()),
            (_, Value::Boolean(flag)) => self.output.put(if *flag { b"true" } else { b"false" }),
            (_, Value::Table(_)) if depth > ENCODE_DEPTH.get(self.lua).min(MAX_DEPTH) => {
                fail(format!("Cannot serialise, excessive nesting ({depth})"))
            }
            (_, Value::Table(table)) => match self.length(table)? {
                0 => self.object(table, depth + 1),
                len => self.array(table, len, depth + 1),
            },
            _ if value.is_nil() || value.is_null() => self.output.put(b"null"),
            _ => fail(format!("Cannot serialise {}: type not supported", value.type_name())),
        }
    }

    /// Returns the length of a table as an array; 0 if it is an object.
    fn length(&self, table: &Table) -> Result<usize> {
        let (mut len, mut count) = (0, 0_usize);
        for pair in table.pairs::<Value, bool>() {
            // As in Redis, a key beyond an `int` makes an object. Scripts use timestamps as keys.
            let Some(at) = position(&pair?.0).filter(|at| i32::try_from(*at).is_ok()) else { return Ok(0) };
            (len, count) = (len.max(at), count + 1);
        }
        let ratio = SPARSE_RATIO.get(self.lua);
        if ratio == 0 || len <= count.saturating_mul(ratio).max(SPARSE_SAFE.get(self.lua)) {
            Ok(len)
        } else if SPARSE_CONVERT.get(self.lua) == 0 {
            fail("Cannot serialise table: excessively sparse array")
        } else {
            Ok(0)
        }
    }

    fn array(&mut self, table: &Table, len: usize, depth: usize) -> Result<()> {
        for at in 1..=len {
            self.output.put(if at == 1 { b"[" } else { b"," })?;
            self.value(&table.raw_get(at)?, depth)?;
        }
        self.output.put(b"]")
    }

    fn object(&mut self, table: &Table, depth: usize) -> Result<()> {
        self.output.put(b"{")?;
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            self.output.put(if index == 0 { b"" } else { b"," })?;
            match (number(&key), &key) {
                (Some(key), _) => self.string(format(key, PRECISION.get(self.lua)).as_bytes())?,
                (_, Value::String(key)) => self.string(&key.as_bytes())?,
                _ => {
                    let kind = key.type_name();
                    return fail(format!("Cannot serialise {kind}: table key must be a number or string"));
                }
            }
            self.output.put(b":")?;
            self.value(&value, depth)?;
        }
        self.output.put(b"}")
    }

    fn number(&mut self, number: f64) -> Result<()> {
        match (number.is_finite(), ENCODE_INVALID.get(self.lua)) {
            (false, 0) => fail("Cannot serialise number: must not be NaN or Inf"),
            (false, AS_NULL) => self.output.put(b"null"),
            _ => self.output.put(format(number, PRECISION.get(self.lua)).as_bytes()),
        }
    }

    fn string(&mut self, text: &[u8]) -> Result<()> {
        let is_special = |byte: &u8| matches!(byte, b'"' | b'\\' | b'/' | ..0x20 | 0x7f);
        self.output.put(b"\"")?;
        for piece in text.split_inclusive(is_special) {
            let Some((last, plain)) = piece.split_last().filter(|(last, _)| is_special(last)) else {
                self.output.put(piece)?;
                break;
            };
            Run::step(self.lua)?;
            self.output.put(plain)?;
            match ESCAPES.iter().find(|(byte, _)| byte == last) {
                Some((_, letter)) => self.output.put(&[b'\\', *letter])?,
                None => self.output.put(format!("\\u{last:04x}").as_bytes())?,
            }
        }
        self.output.put(b"\"")
    }
}

enum Token {
    /// One of `{}[]:,`.
    Mark(u8),
    Scalar(Value),
    End,
    Invalid(&'static str),
}

struct Decoder<'a> {
    lua: &'a Lua,
    text: &'a [u8],
    at: usize,
    /// The position of the last token.
    start: usize,
}

impl Decoder<'_> {
    fn value(&mut self, first: Token, depth: usize) -> Result<Value> {
        let (end, wanted) = match first {
            Token::Scalar(value) => return Ok(value),
            Token::Mark(b'[') => (b']', "comma or array end"),
            Token::Mark(b'{') => (b'}', "comma or object end"),
            other => return self.unexpected("value", &other),
        };
        if depth > DECODE_DEPTH.get(self.lua).min(MAX_DEPTH) {
            return fail(format!("Found too many nested data structures ({depth}) at character {}", self.at));
        }
        let (table, mut token) = (self.lua.create_table()?, self.token()?);
        if matches!(token, Token::Mark(mark) if mark == end) {
            return Ok(Value::Table(table));
        }
        for index in 1.. {
            Run::step(self.lua)?;
            let key = if end == b']' { Value::Integer(index) } else { self.key(&mut token)? };
            table.raw_set(key, self.value(token, depth + 1)?)?;
            match self.token()? {
                Token::Mark(b',') => token = self.token()?,
                Token::Mark(mark) if mark == end => break,
                other => return self.unexpected(wanted, &other),
            }
        }
        Ok(Value::Table(table))
    }

    /// Reads a key and its colon. `token` is the key, and then the first token of the value.
    fn key(&mut self, token: &mut Token) -> Result<Value> {
        let Token::Scalar(key @ Value::String(_)) = token else {
            return self.unexpected("object key string", token);
        };
        let key = std::mem::take(key);
        match self.token()? {
            Token::Mark(b':') => *token = self.token()?,
            other => return self.unexpected("colon", &other),
        }
        Ok(key)
    }

    fn token(&mut self) -> Result<Token> {
        self.at += self.text[self.at..].iter().take_while(|byte| b" \t\n\r".contains(byte)).count();
        self.start = self.at;
        let Some(&first) = self.text.get(self.at) else { return Ok(Token::End) };
        if b"{}[]:,\"".contains(&first) {
            self.at += 1;
            return if first == b'"' { self.string() } else { Ok(Token::Mark(first)) };
        }
        let is_in_word = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+-.".contains(byte);
        self.at += self.text[self.at..].iter().take_while(is_in_word).count();
        Ok(match str::from_utf8(&self.text[self.start..self.at]).unwrap_or_default() {
            "true" => Token::Scalar(Value::Boolean(true)),
            "false" => Token::Scalar(Value::Boolean(false)),
            "null" => Token::Scalar(Value::NULL),
            word => match self.number(word) {
                Some(number) => Token::Scalar(Value::Number(number)),
                None if first == b'-' || first.is_ascii_digit() => Token::Invalid("invalid number"),
                None => Token::Invalid("invalid token"),
            },
        })
    }

    fn number(&self, word: &str) -> Option<f64> {
        let digits = word.strip_prefix('-').unwrap_or(word);
        let is_valid =
            matches!(digits.as_bytes(), [b'1'..=b'9', ..] | [b'0'] | [b'0', b'.' | b'e' | b'E', ..]);
        if word.starts_with('.') || !is_valid && DECODE_INVALID.get(self.lua) == 0 {
            return None;
        }
        match word.split_once("0x") {
            Some((sign @ ("" | "-"), hex)) => {
                u64::from_str_radix(hex, 16).ok().map(|n| if sign == "-" { -(n as f64) } else { n as f64 })
            }
            _ => word.parse().ok(),
        }
    }

    fn string(&mut self) -> Result<Token> {
        let mut bytes = SmallVec::<u8, 64>::new();
        let problem = loop {
            let plain =
                self.text[self.at..].iter().take_while(|byte| !matches!(byte, b'"' | b'\\' | 0)).count();
            bytes.extend_from_slice_copy(&self.text[self.at..self.at + plain]);
            self.at += plain;
            match self.text[self.at..] {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(Token::Scalar(Value::String(self.lua.create_string(bytes)?)));
                }
                [b'\\', b'u', ..] => {
                    let units = [self.at, self.at + 6].into_iter().map_while(|at| self.unit(at));
                    let Some(Ok(char)) = char::decode_utf16(units).next() else {
                        break "invalid unicode escape code";
                    };
                    bytes.extend(char.encode_utf8(&mut [0; 4]).bytes());
                    self.at += 6 * char.len_utf16();
                }
                [b'\\', letter, ..] => {
                    let Some((byte, _)) = ESCAPES.iter().find(|(_, known)| *known == letter) else {
                        break "invalid escape code";
                    };
                    bytes.push(*byte);
                    self.at += 2;
                }
                _ => break "unexpected end of string",
            }
            Run::step(self.lua)?;
        };
        self.start = self.at;
        Ok(Token::Invalid(problem))
    }

    /// Returns the code unit of an escape such as `\u00e9`.
    fn unit(&self, at: usize) -> Option<u16> {
        let digits = self.text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    }

    fn unexpected<T>(&self, wanted: &str, token: &Token) -> Result<T> {
        let found = match token {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
            Token::Scalar(Value::String(_)) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(problem) => problem,
        };
        fail(format!("Expected {wanted} but found {found} at character {}", self.start + 1))
    }
}
