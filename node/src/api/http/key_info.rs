//! A key with its value, as lists, events and the page show it.

use std::borrow::Cow;

use rejoin::causality::Ticks;
use rejoin::kernel::Newtype;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa::openapi::ObjectBuilder;

use super::params::one_of;
use super::values::{json_of_collection, json_of_text, raw};
use crate::db::Db;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::pages::Text;
use crate::keyspace::entry::stream::Stream;
use crate::keyspace::entry::{Entry, NEVER, StringValue, View};

/// The maximum number of members of a collection that is shown. A watcher gets all of them after each write.
const MAX_SHOWN_MEMBERS: usize = 1_000;

/// A key with its type and its value.
#[derive(Serialize, Deserialize, ToSchema)]
pub(super) struct KeyInfo {
    pub(super) key: String,
    #[schema(schema_with = kinds)]
    #[serde(rename = "type")]
    kind: String,
    /// The size of a value that is not shown, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<usize>,
    /// The value as JSON. It is missing if it is long: read it by its key.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    #[schema(value_type = Value)]
    value: Option<Box<RawValue>>,
    /// The seconds until it expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<u64>,
    /// The concurrent values. Only the answers for the page have them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) siblings: Option<Vec<Sibling>>,
    /// The bytes of a missing value that were read in vain.
    #[serde(skip)]
    pub(super) omitted_bytes: usize,
}

impl KeyInfo {
    /// Describes a key. A value of more than `max_bytes` is left out.
    pub(super) fn new(key: &[u8], entry: Option<&Entry>, now: u64, max_bytes: usize) -> Self {
        let view = entry.map(Entry::view).filter(|view| view.kind().is_some());
        let text = view.and_then(View::text);
        let len = text.as_ref().map(Text::len);
        let (value, read) = match view.zip(text) {
            Some((view, text)) => (
                shown(text, max_bytes).map(|bytes| json_of_text(&bytes, view.is_json())),
                len.filter(|len| *len <= max_bytes).unwrap_or(0),
            ),
            None => view.map_or_default(|view| shown_collection(view, max_bytes)),
        };
        let expires_at = view.map(|view| view.expires_at()).filter(|expires_at| *expires_at != NEVER);
        KeyInfo {
            key: String::from_utf8_lossy(name_of(key)).into(),
            kind: view.and_then(|view| view.kind()).map_or("none", |kind| kind.name()).into(),
            size: len.filter(|_| value.is_none()),
            omitted_bytes: if value.is_none() { read } else { 0 },
            value: value.map(raw),
            expires: expires_at.map(|expires_at| expires_at.saturating_sub(now).div_ceil(1_000)),
            siblings: None,
        }
    }
}

fn kinds() -> ObjectBuilder {
    one_of(&["string", "set", "hash", "list", "zset", "stream", "none"])
}

/// One of the values that were written concurrently.
#[derive(Serialize, Deserialize, ToSchema)]
pub(super) struct Sibling {
    /// Any JSON value; `null` for bytes that are not UTF-8.
    #[schema(value_type = Value)]
    value: Box<RawValue>,
    /// The time of the write, in milliseconds since the Unix epoch.
    at: u64,
    /// The id of the writer. The page gets the name of its node, if that is known.
    pub(super) by: Option<String>,
}

impl Sibling {
    /// Returns the concurrent values of a key, the latest first.
    pub(super) fn all(db: &Db, key: &[u8], max_bytes: usize) -> Vec<Self> {
        let shard = &db.keys.replica(db.keys.of(key));
        let Some(view) = db.keys.get(key).map(Entry::view) else { return Vec::new() };
        let writes = shard.facts(|keys| Some(keys.get(key)?.get().text.get()?.inner()));
        let mut writes: Vec<_> = writes.map(|(dot, (time, text))| (*time, dot.replica(), text)).collect();
        // This is the order in which `LwwRegister` decides, so the first text is the one that clients
        // read.
        writes.sort_by_key(|(time, id, _)| std::cmp::Reverse((*time, *id)));
        let mut has_blank = false;
        writes.retain(|(.., text)| !(text.is_blank() && std::mem::replace(&mut has_blank, true)));
        let one = |(time, id, text): (Ticks, rejoin::ReplicaId, &StringValue)| {
            let value =
                shown(view.sibling(text), max_bytes).map(|bytes| json_of_text(&bytes, text.is_json()));
            Sibling { value: value.map_or_default(raw), at: time.millis(), by: Some(id.to_string()) }
        };
        let mut all: Vec<Sibling> = writes.into_iter().map(one).collect();
        // Clients read the first text with its changed pages.
        let entry = db.keys.get(key).filter(|entry| entry.view().has_pages());
        if let (Some(first), Some(_)) = (all.first_mut(), entry) {
            first.value = KeyInfo::new(key, entry, 0, max_bytes).value.unwrap_or_default();
        }
        all
    }
}

/// Returns a text if it is short enough to be shown, and is UTF-8.
fn shown(text: Text<'_>, max_bytes: usize) -> Option<Cow<'_, [u8]>> {
    (text.len() <= max_bytes).then(|| text.into_bytes()).filter(|bytes| str::from_utf8(bytes).is_ok())
}

/// Returns the JSON of a collection if it is small enough to be shown, and the number of bytes that were read.
fn shown_collection(view: View<'_>, max_bytes: usize) -> (Option<String>, usize) {
    let len = view.collection_lens().next().max(view.stream().map(Stream::len));
    if len > Some(MAX_SHOWN_MEMBERS) {
        return (None, 0);
    }
    let mut read = 0;
    let json = json_of_collection(view, &mut |bytes| {
        read += bytes;
        read <= max_bytes
    });
    (json, read.min(max_bytes))
}

/// Reads a value that may be `null`, which differs from a missing one.
fn present<'de, D: Deserializer<'de>>(value: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(value).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::http::values::to_json;

    #[test]
    fn a_value_of_another_node_is_passed_on_unchanged() {
        for value in ["", r#", "value": null"#, r#", "value": 12345678901234567890123"#] {
            let json = format!(r#"{{"key": "a", "type": "string"{value}}}"#);
            assert_eq!(to_json(&serde_json::from_str::<KeyInfo>(&json).unwrap()), json);
        }
    }
}
