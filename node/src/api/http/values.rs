//! The conversion of values to JSON, and from it.

use std::borrow::Cow;
use std::convert::identity;
use std::io::{self, Write};
use std::str::Utf8Chunk;

use serde::{Serialize, Serializer};
use serde_json::ser::Formatter;
use serde_json::value::RawValue;

use super::ApiError;
use crate::db::budget::Lease;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::stream::Fields;
use crate::keyspace::entry::{self, Kind, StringValue, View, decimal};

/// Returns the stored text for a JSON value: the content of a string, or the JSON itself for any
/// other value.
pub(super) fn text_of(json: &RawValue, expires_at: u64) -> StringValue {
    match serde_json::from_str::<String>(json.get()) {
        // A string is stored without its quotes, so Redis clients read the same text.
        Ok(text) => StringValue::new(text.into_bytes(), expires_at),
        // The JSON stays as it was written. A float could not hold every number.
        Err(_) => StringValue::new(json.get().as_bytes(), expires_at).json(),
    }
}

/// Returns a text for the keys, on the thread of the event loop. It is a copy, since only the thread that has allocated a
/// block can reuse it. A large one has pages of its own, whose late return matters only to a cache.
pub(super) fn to_store(keys: &Keyspace, text: &StringValue) -> StringValue {
    const MAX_COPIED_BYTES: usize = 1 << 20;

    let mut stored = text.clone();
    if text.bytes.len() <= MAX_COPIED_BYTES || keys.is_cache() {
        stored.bytes = text.bytes[..].into();
    }
    stored
}

/// A value as it leaves the event loop. Texts are converted to JSON later: for a long one, that
/// takes time in which other clients would wait.
pub(super) enum Value {
    Text { bytes: Vec<u8>, is_json: bool, is_file: bool },
    Json(String),
}

impl Value {
    /// Copies a value, if the lease can cover it.
    pub(super) fn of(view: View<'_>, lease: &mut Lease) -> Result<Option<Self>, ApiError> {
        if let Some(text) = view.text() {
            lease.add(text.len())?;
            let (is_json, is_file) = (view.is_json(), view.is_file());
            return Ok(Some(Value::Text { bytes: text.into_bytes().into_owned(), is_json, is_file }));
        }
        match json_of_collection(view, &mut |bytes| lease.add(bytes).is_ok()) {
            None if lease.is_short() => Err(ApiError::too_long()),
            json => Ok(json.map(Value::Json)),
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Value::Text { bytes, .. } => bytes.len(),
            Value::Json(json) => json.len(),
        }
    }

    /// Converts the value, if the lease can cover the escapes as well.
    pub(super) fn json(self, lease: &mut Lease) -> Result<String, ApiError> {
        match self {
            Value::Text { bytes, is_json, .. } => {
                lease.add(quoted_len(&bytes) - bytes.len())?;
                Ok(json_of_text(&bytes, is_json))
            }
            Value::Json(json) => Ok(json),
        }
    }
}

/// Returns a text as JSON.
pub(super) fn json_of_text(text: &[u8], is_json: bool) -> String {
    // Such a text has arrived as JSON, so it is valid, and needs no quotation marks.
    if is_json { String::from_utf8_lossy(text).into_owned() } else { quoted(text) }
}

/// Returns a collection as JSON. `fits` is asked for each text before that is converted, so a large
/// collection that is refused costs no more than a small one.
pub(super) fn json_of_collection(view: View<'_>, fits: &mut dyn FnMut(usize) -> bool) -> Option<String> {
    match view.kind()? {
        Kind::Text => None,
        Kind::Set => array(view.set()?.iter().map(|member| fitting(member, fits))),
        Kind::List => array(view.list()?.iter().map(|(_, item)| fitting_value(item.value(), fits))),
        Kind::Hash => object(
            view.hash()?
                .iter()
                .map(|(name, value)| Some((fitting(name, fits)?, fitting_value(value.value(), fits)?))),
        ),
        Kind::Stream => object(view.stream()?.iter().map(|entry| {
            // A name may occur several times in an entry, so names and values alternate in an array.
            let id = entry.id.to_string();
            let body = entry.body.peek();
            let block = fits(id.len() + body.block().len()).then(|| body.block().into_bytes())?;
            Some((id, raw(array(Fields(&block).map(|text| fitting_escapes(text, fits)))?)))
        })),
        Kind::Sorted => object(view.sorted()?.iter().map(|(member, score)| {
            let (member, score) = (fitting(member, fits)?, number(score.score()));
            fits(score.len()).then(|| (member, raw(score)))
        })),
    }
}

/// Returns a text if its JSON fits. Bytes that are not UTF-8 are replaced.
pub(super) fn fitting<'a>(text: &'a [u8], fits: &mut dyn FnMut(usize) -> bool) -> Option<Cow<'a, str>> {
    // The escapes are counted only if the text itself fits.
    fits(text.len()).then(|| fitting_escapes(text, fits))?
}

fn fitting_escapes<'a>(text: &'a [u8], fits: &mut dyn FnMut(usize) -> bool) -> Option<Cow<'a, str>> {
    fits(quoted_len(text) - text.len()).then(|| String::from_utf8_lossy(text))
}

/// Returns a field or an item if its JSON fits. Its chunks are copied only then.
pub(super) fn fitting_value<'a>(
    value: entry::Value<'a>,
    fits: &mut dyn FnMut(usize) -> bool,
) -> Option<Cow<'a, str>> {
    match fits(value.len()).then(|| value.into_bytes())? {
        Cow::Borrowed(text) => fitting_escapes(text, fits),
        Cow::Owned(text) => fitting_escapes(&text, fits).map(|text| text.into_owned().into()),
    }
}

/// Returns a JSON array; `None` as soon as an item is `None`.
pub(super) fn array(items: impl Iterator<Item = Option<impl Serialize>>) -> Option<String> {
    let mut is_complete = true;
    let items = items.inspect(|item| is_complete &= item.is_some()).map_while(identity);
    let json = written(|json| json.collect_seq(items));
    is_complete.then_some(json)
}

/// Does the same for the members of an object.
fn object(members: impl Iterator<Item = Option<(impl Serialize, impl Serialize)>>) -> Option<String> {
    let mut is_complete = true;
    let members = members.inspect(|member| is_complete &= member.is_some()).map_while(identity);
    let json = written(|json| json.collect_map(members));
    is_complete.then_some(json)
}

/// Returns the JSON of an answer.
pub(super) fn to_json(value: &impl Serialize) -> String {
    written(|json| value.serialize(json))
}

/// Does the same for a value that clients have shaped, and that may have no form in JSON.
pub(super) fn try_to_json(value: &impl Serialize) -> serde_json::Result<String> {
    try_written(|json| value.serialize(json))
}

fn written(
    write: impl FnOnce(&mut serde_json::Serializer<Vec<u8>, Spaced>) -> serde_json::Result<()>,
) -> String {
    try_written(write).expect("the keys of all maps are strings")
}

fn try_written(
    write: impl FnOnce(&mut serde_json::Serializer<Vec<u8>, Spaced>) -> serde_json::Result<()>,
) -> serde_json::Result<String> {
    let mut json = serde_json::Serializer::with_formatter(Vec::new(), Spaced);
    write(&mut json)?;
    let mut json = String::from_utf8(json.into_inner()).expect("JSON is UTF-8");
    // Leases cover the length, and not the capacity.
    json.shrink_to_fit();
    Ok(json)
}

/// A JSON formatter for terminals: one line, with a space after each comma and colon.
struct Spaced;

impl Formatter for Spaced {
    fn begin_array_value<W: Write + ?Sized>(&mut self, output: &mut W, is_first: bool) -> io::Result<()> {
        output.write_all(if is_first { b"" } else { b", " })
    }

    fn begin_object_key<W: Write + ?Sized>(&mut self, output: &mut W, is_first: bool) -> io::Result<()> {
        self.begin_array_value(output, is_first)
    }

    fn begin_object_value<W: Write + ?Sized>(&mut self, output: &mut W) -> io::Result<()> {
        output.write_all(b": ")
    }
}

/// Returns JSON as a value that is embedded unchanged. A float could not hold every number.
pub(super) fn raw(json: String) -> Box<RawValue> {
    RawValue::from_string(json).unwrap_or_default()
}

/// Returns a number as JSON. An infinite one becomes a string, since JSON has none.
pub(super) fn number(number: f64) -> String {
    let text = decimal::text_of(number);
    if number.is_finite() { text } else { quoted(text.as_bytes()) }
}

/// Returns a text as a JSON string. Bytes that are not UTF-8 are replaced.
pub(super) fn quoted(text: &[u8]) -> String {
    let Some(Ok(text)) = is_verbatim(text).then(|| str::from_utf8(text)) else {
        return serde_json::to_string(&String::from_utf8_lossy(text)).unwrap_or_default();
    };
    // An answer adds the end of the line.
    let mut json = String::with_capacity(text.len() + 3);
    json.extend(["\"", text, "\""]);
    json
}

/// Returns true for ASCII that needs no escapes. Without an early exit in a block, the check is vectorised.
fn is_verbatim(text: &[u8]) -> bool {
    let is_special =
        |byte: u8| u8::from(!(b' '..0x80).contains(&byte)) | u8::from(byte == b'"') | u8::from(byte == b'\\');
    text.chunks(64).all(|block| block.iter().fold(0, |any, byte| any | is_special(*byte)) == 0)
}

/// Returns the length of [`quoted`], which can be six times that of the text.
pub(super) fn quoted_len(text: &[u8]) -> usize {
    let escaped = |byte: u8| match byte {
        b'"' | b'\\' | b'\x08' | b'\t' | b'\n' | b'\x0c' | b'\r' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    let len = |chunk: Utf8Chunk<'_>| {
        let replacement = if chunk.invalid().is_empty() { 0 } else { char::REPLACEMENT_CHARACTER.len_utf8() };
        chunk.valid().bytes().map(escaped).sum::<usize>() + replacement
    };
    2 + if is_verbatim(text) { text.len() } else { text.utf8_chunks().map(len).sum() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_is_complete_or_missing() {
        assert_eq!(array([Some(1), Some(2)].into_iter()).unwrap(), "[1, 2]");
        assert_eq!(array([Some(1), None, Some(2)].into_iter()), None);
        let members = [Some(("a", raw("1e400".into()))), Some(("b", raw(number(f64::INFINITY))))];
        assert_eq!(object(members.into_iter()).unwrap(), r#"{"a": 1e400, "b": "inf"}"#);
        assert_eq!(object([Some(("a", 1)), None].into_iter()), None);
    }

    #[test]
    fn the_length_of_a_json_string_is_known_in_advance() {
        let text: Vec<u8> = (0..=u8::MAX).chain("é€".bytes()).collect();
        for text in text.chunks(1).chain([&text[..], b"", &[b'a'; 100]]) {
            let json = serde_json::to_string(&String::from_utf8_lossy(text)).unwrap();
            assert_eq!((quoted_len(text), quoted(text)), (json.len(), json));
        }
    }
}
