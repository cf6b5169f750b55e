//! Requests for keys and their values.

use std::borrow::Cow;

use axum::extract::{Request as HttpRequest, State};
use axum::http::header::{ACCEPT, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, X_CONTENT_TYPE_OPTIONS};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use rejoin::Version;
use rejoin::kernel::Newtype;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa::openapi::ObjectBuilder;

use super::body::{Content, JsonBody, answer, content, joined};
use super::key_info::{KeyInfo, Sibling};
use super::openapi::{Paging, Quorum};
use super::params::{Params, one_of};
use super::request::{Request, check, execute};
use super::request_parts::{RequestParts, read_tag, tag};
use super::session_token::SessionToken;
use super::values::{Value, quoted, quoted_len, text_of, to_json, to_store};
use super::{Answer, ApiError, Node, json};
use crate::db::Db;
use crate::db::budget::Lease;
use crate::keyspace::database::{Database, name_of};
use crate::keyspace::entry::{Blob, Entry, NEVER, View};

/// The maximum number of keys in one answer.
const MAX_PAGE_KEYS: usize = 1_000;
/// The size of the values, in bytes, after which a page ends.
const MAX_PAGE_BYTES: usize = 1 << 20;
/// The maximum number of bytes of keys and values that `GET /replicate` collects.
const MAX_DUMP_BYTES: usize = 256 << 20;
/// The largest value that is listed with its key, in bytes.
const MAX_LISTED_BYTES: usize = 1 << 16;
/// The maximum number of requests in a batch.
const MAX_BATCH_REQUESTS: usize = 10_000;

/// The header with the number of concurrent values, if there are several.
pub(super) const SIBLINGS: HeaderName = HeaderName::from_static("rejoin-siblings");
/// The first of the characters for private use that stand for bytes in `next` and `after`.
const BYTE_CHARS: u32 = 0x10_FE00;

/// The headers of a value. Anyone with the password may have stored it, so a browser must neither
/// guess another type for it, nor run it as a page of this node.
pub(super) const INERT: [(HeaderName, HeaderValue); 2] = [
    (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
    (CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; sandbox")),
];

#[derive(Deserialize, ToSchema)]
pub(super) struct Write {
    key: String,
    /// Any JSON value.
    #[schema(value_type = serde_json::Value)]
    value: Box<RawValue>,
}

#[derive(Serialize, ToSchema)]
struct Written {
    /// Always `success`.
    status: &'static str,
    message: String,
}

/// Write a value, unless this node has it
///
/// So programs can forward each write to all nodes without an end.
#[utoipa::path(post, path = "/replicate", params(Quorum), request_body = Write,
    responses((status = 200, description = "Done.", body = Written)))]
pub(super) async fn replicate(node: State<Node>, parts: RequestParts, body: JsonBody<Write>) -> Answer {
    store(node, parts, body.0, true).await
}

// This interface is a common example of eventual consistency.
/// Write a value
#[utoipa::path(post, path = "/write", params(Quorum), request_body = Write,
    responses((status = 200, description = "Done.", body = Written)))]
pub(super) async fn write(node: State<Node>, parts: RequestParts, body: JsonBody<Write>) -> Answer {
    // An equal value must win over the earlier writes of other nodes too.
    store(node, parts, body.0, false).await
}

async fn store(State(node): State<Node>, parts: RequestParts, write: Write, skips_equal: bool) -> Answer {
    let Write { key, value } = write;
    check(key.as_bytes())?;
    let (message, text) = (format!("Key {key} updated"), text_of(&value, NEVER));
    let shard = node.shard_of(key.as_bytes());
    let parts = parts.with([Request::like_set(key.as_bytes())]);
    let work = move |db: &mut Db| {
        db.stats.commands += 1;
        db.admit_write(true)?;
        let old = db.keys.get(key.as_bytes()).map(Entry::view);
        let is_equal = |view: View<'_>| {
            view.expires_at() == NEVER
                && view.is_json() == text.is_json()
                && view.read().as_deref() == Some(&*text.bytes)
        };
        if !(skips_equal && old.is_some_and(is_equal)) {
            db.claim(|_| key.len() + text.bytes.len())?;
            db.keys.set_string(key.as_bytes(), to_store(&db.keys, &text));
        }
        Ok(())
    };
    let ((), token) = node.run(&parts, &[shard], work).await?;
    let answer = serde_json::to_string(&Written { status: "success", message }).unwrap_or_default();
    Ok((token, json(StatusCode::OK, answer)).into_response())
}

/// Read all keys
///
/// They are read in pages, and other clients are served between two pages.
#[utoipa::path(get, path = "/replicate", params(Quorum), responses(
    (status = 200, description = "An object with all keys and their values.", body = Object),
))]
pub(super) async fn all(State(node): State<Node>, mut parts: RequestParts) -> Answer {
    let (mut pairs, mut size) = (Vec::new(), 0);
    let mut lease = Lease::default();
    for shards in node.handle().groups() {
        let (_pin, mut after) = (node.open(&parts, &shards).await?, None);
        loop {
            let (group, page) = (shards.clone(), pairs.len());
            let work = move |db: &mut Db| Ok((values(db, &group, after.as_ref(), &mut lease)?, lease));
            let ((values, grown), token) = node.run(&parts, &shards, work).await?;
            (lease, parts.token) = (grown, token);
            size += values.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
            // The store may be far larger than the memory.
            if size > MAX_DUMP_BYTES {
                return Err(ApiError::bad(
                    "too_many",
                    "the store is too large for one answer",
                    "read it in pages: GET /v1/keys",
                ));
            }
            pairs.extend(values);
            let Some((last, _)) = pairs[page..].last() else { break };
            after = Some(last.clone());
        }
    }
    pairs.sort_by(|(one, _), (other, _)| one.cmp(other));
    let member = |(key, value): (Blob, Value)| {
        // JSON cannot hold a file that is not UTF-8.
        let is_text = !matches!(&value, Value::Text { bytes, .. } if std::str::from_utf8(bytes).is_err());
        let value = if is_text { value.json(&mut lease)? } else { "null".into() };
        Ok([quoted(name_of(&key)), value].join(": "))
    };
    let members: Vec<String> = pairs.into_iter().map(member).collect::<Result<_, ApiError>>()?;
    Ok((parts.token, joined("{", members, "}")).into_response())
}

/// Returns the next keys of some shards with their values, as many as one iteration may read.
fn values(
    db: &Db,
    shards: &[usize],
    after: Option<&Blob>,
    lease: &mut Lease,
) -> Result<Vec<(Blob, Value)>, ApiError> {
    let (mut pairs, mut size) = (Vec::new(), 0);
    for (key, entry) in page(db, shards, b"", after, MAX_PAGE_KEYS) {
        let Some(value) = Value::of(entry.view(), lease)? else { continue };
        lease.add(quoted_len(key) + size_of::<(Blob, Value)>())?;
        size += value.len();
        pairs.push((key.clone(), value));
        if size > MAX_PAGE_BYTES {
            break;
        }
    }
    Ok(pairs)
}

/// Returns at most `max` keys after `after`, in order.
pub(super) fn page<'a>(
    db: &'a Db,
    shards: &[usize],
    prefix: &[u8],
    after: Option<&Blob>,
    max: usize,
) -> Vec<(&'a Blob, Cow<'a, Entry>)> {
    use std::ops::Bound::{Excluded, Included, Unbounded};

    // `after` may be before the prefix. Then the page begins with the prefix.
    let first =
        after.filter(|after| &***after >= prefix).map_or(Included(prefix), |after| Excluded(&**after));
    let of_shard = |shard: &usize| {
        let keys = db.keys.replica(*shard).range::<[u8]>((first, Unbounded));
        let keys = db
            .keys
            .without_tombstones(*shard, keys)
            .take_while(|(key, _)| key.starts_with(prefix) && Database::of(key) == Database::default());
        keys.filter(|(key, entry)| db.keys.shows(key, entry))
            .map(|(key, entry)| (key, entry.peek()))
            .peekable()
    };
    // Each shard is sorted, so the next key is the least of their first ones.
    let mut shards: Vec<_> = shards.iter().map(of_shard).collect();
    let next = || {
        let next = shards.iter_mut().filter_map(|shard| Some((shard.peek()?.0, shard)));
        next.min_by_key(|(key, _)| *key)?.1.next()
    };
    std::iter::from_fn(next).take(max).collect()
}

#[derive(Serialize, ToSchema)]
struct KeyPage {
    keys: Vec<KeyInfo>,
    /// If there are more keys, the value of `after` for the next request. A page with large values has fewer than `limit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

/// List keys in order
#[utoipa::path(get, path = "/v1/keys", params(Paging, Quorum),
    responses((status = 200, description = "Some keys.", body = KeyPage)))]
pub(super) async fn list(State(node): State<Node>, mut parts: RequestParts) -> Answer {
    let max = parts.params.limit.unwrap_or(100).clamp(1, MAX_PAGE_KEYS);
    // The page ends at the first key after which a group of shards has further ones.
    let (mut found, mut end) = (Vec::<(Blob, String)>::new(), None::<Blob>);
    for shards in node.handle().groups() {
        let (Params { prefix, after, .. }, group) = (parts.params.clone(), shards.clone());
        let work = move |db: &mut Db| {
            let after = after.as_deref().map(key_of_cursor);
            let (mut listed, mut read, mut lease) = (Vec::new(), 0, Lease::default());
            // One more key shows whether there is another page.
            for (key, entry) in page(db, &group, prefix.as_bytes(), after.as_ref(), max + 1) {
                if read > MAX_PAGE_BYTES {
                    return Ok((listed, true, lease));
                }
                // Redis clients can write keys of any length.
                lease.add(quoted_len(key))?;
                let info = KeyInfo::new(key, Some(&entry), db.keys.now(), MAX_LISTED_BYTES);
                let text = to_json(&info);
                lease.add(text.len())?;
                read += text.len() + info.omitted_bytes;
                listed.push((key.clone(), text));
            }
            Ok((listed, false, lease))
        };
        let ((more, is_cut, _lease), token) = node.run(&parts, &shards, work).await?;
        parts.token = token;
        end = end.into_iter().chain(more.last().filter(|_| is_cut).map(|(key, _)| key.clone())).min();
        found.extend(more);
        found.retain(|(key, _)| end.as_ref().is_none_or(|end| key <= end));
        found.sort();
        found.truncate(max + 1);
    }
    let next = found.get(max).map(|_| &found[max - 1].0).or(end.as_ref()).map(|key| cursor_of_key(key));
    // The keys are JSON already, and may be large. They are sent inside the empty array, uncopied.
    let page = to_json(&KeyPage { keys: Vec::new(), next });
    let (start, end) = page.split_at(page.find(']').unwrap_or_default());
    Ok((parts.token, joined(start, found.into_iter().take(max).map(|(_, text)| text), end)).into_response())
}

/// Returns a key as a text that keeps all its bytes, also those that are not UTF-8.
fn cursor_of_key(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if text.chars().all(|char| byte_of(char).is_none()) => text.into(),
        _ => key.iter().filter_map(|byte| char::from_u32(BYTE_CHARS + u32::from(*byte))).collect(),
    }
}

fn key_of_cursor(cursor: &str) -> Blob {
    cursor
        .chars()
        .map(byte_of)
        .collect::<Option<Vec<u8>>>()
        .map_or_else(|| cursor.as_bytes().into(), Blob::from)
}

fn byte_of(char: char) -> Option<u8> {
    u32::from(char).checked_sub(BYTE_CHARS)?.try_into().ok()
}

/// Read a value
#[utoipa::path(get, path = "/v1/keys/{*key}", params(Quorum), responses((
    status = 200,
    description = "The value. A value that was stored as bytes is returned as bytes, unless `Accept` asks for \
        `application/octet-stream` or `application/json`.",
    headers(("ETag", description = "A token of the value that was read: see `If-Match`."), ("Rejoin-Token"),
        ("Rejoin-Siblings", description = "The number of concurrent values, if there are several. The `ETag` covers all.")),
    content((serde_json::Value = "application/json"), ("application/octet-stream")),
)))]
pub(super) async fn read(State(node): State<Node>, parts: RequestParts, request: HttpRequest) -> Answer {
    const BYTES: &str = "application/octet-stream";

    let [key] = parts.names()?;
    // A header with several types, as browsers send it, requests none of them in particular.
    let [wants_bytes, wants_json] =
        [BYTES, "application/json"].map(|kind| request.headers().get(ACCEPT).is_some_and(|it| it == kind));
    let (shard, parts) = (node.shard_of(&key), parts.for_key(&key));
    let work = move |db: &mut Db| {
        db.stats.commands += 1;
        let (entry, mut lease) = (db.keys.get(&key), Lease::default());
        let found = entry.map(|entry| {
            let view = entry.view();
            (Value::of(view, &mut lease), db.keys.short_token_of(&key, Some(entry)), view.sibling_count())
        });
        db.keys.count_read(&key, found.is_some());
        let Some((value, events, texts)) = found else { return Ok(None) };
        Ok(value?.map(|value| (value, events, texts, lease)))
    };
    let (found, token) = node.run(&parts, &[shard], work).await?;
    let Some((value, events, texts, mut lease)) = found else {
        return Ok((token, ApiError::no_such_key()).into_response());
    };
    let (kind, value) = match value {
        Value::Text { bytes, is_file, .. }
            if wants_bytes || !wants_json && (is_file || std::str::from_utf8(&bytes).is_err()) =>
        {
            (BYTES, bytes)
        }
        value => ("application/json", (value.json(&mut lease)? + "\n").into_bytes()),
    };
    let (length, body) = answer(value);
    let mut answer = with_tokens(Response::new(body), &token, &events);
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    INERT.into_iter().for_each(|(name, value)| _ = headers.insert(name, value));
    if texts > 1 {
        headers.insert(SIBLINGS, texts.into());
    }
    if let Some([(name, len)]) = length {
        headers.insert(name, len.into());
    }
    Ok(answer)
}

/// Gives an answer without headers its `Rejoin-Token` and `ETag`. A tuple of them takes twice the instructions.
fn with_tokens(mut answer: Response, token: &SessionToken, events: &Version) -> Response {
    // A map that begins empty would grow twice.
    let (mut headers, (name, token)) = (HeaderMap::with_capacity(6), token.header());
    headers.insert(name, token);
    headers.insert(ETAG, tag(events));
    *answer.headers_mut() = headers;
    answer
}

/// Executes a request for a key or a part of it.
pub(super) async fn change(State(node): State<Node>, parts: RequestParts, request: HttpRequest) -> Answer {
    let (Parts { method, headers, .. }, body) = request.into_parts();
    // A body in another request is ignored.
    let has_body = [Method::PUT, Method::POST].contains(&method);
    let mut lease = Lease::default();
    let content = if has_body { Some(content(&headers, body, &mut lease).await?) } else { None };
    let request = Request::new(method.as_str(), parts.path(), &parts.params, parts.over.clone(), content)?;
    let (shard, is_value) = (node.shard_of(request.key()), parts.path().starts_with("/v1/keys/"));
    let parts = parts.with([request]);
    let (requests, keeps_siblings) = (parts.requests.clone(), parts.over.is_some());
    let work = move |db: &mut Db| {
        // The client has not read the siblings, so its next write must not replace them.
        let unread = if keeps_siblings { db.keys.replica(shard).version().clone() } else { Version::new() };
        let mut outcomes = execute(db, &requests, &mut lease)?;
        Ok((
            outcomes.pop().flatten(),
            is_value.then(|| db.keys.short_token(requests[0].key()).difference(&unread)),
            lease,
        ))
    };
    let ((outcome, events, _lease), token) = node.run(&parts, &[shard], work).await?;
    Ok(match (outcome, events) {
        // The outcome is `null` for a missing key, member or item.
        (Some(value), _) if value == "null" => (token, ApiError::no_such_key()).into_response(),
        (Some(value), _) => (token, json(StatusCode::OK, value)).into_response(),
        (None, Some(events)) => with_tokens(StatusCode::NO_CONTENT.into_response(), &token, &events),
        (None, None) => (token, StatusCode::NO_CONTENT).into_response(),
    })
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BatchRequest)]
pub(super) struct Item {
    #[schema(schema_with = methods)]
    pub(super) method: String,
    #[schema(examples("/v1/keys/name", "/v1/count/visits"))]
    pub(super) path: String,
    /// Any JSON value.
    #[serde(default, deserialize_with = "even_null")]
    #[schema(value_type = serde_json::Value)]
    pub(super) body: Option<Box<RawValue>>,
    pub(super) expires: Option<f64>,
    pub(super) if_match: Option<String>,
}

/// Reads a body. `null` is a value too, which serde would take for a missing one.
fn even_null<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(json).map(Some)
}

pub(super) fn check_batch(parts: &RequestParts, items: &[Item]) -> Result<(), ApiError> {
    if items.len() > MAX_BATCH_REQUESTS {
        let message = format!("a batch has at most {MAX_BATCH_REQUESTS} requests");
        return Err(ApiError::bad("too_many", message, "send several batches"));
    }
    if parts.over.is_some() || parts.params.expires.is_some() {
        let help = "give `if_match` and `expires` to its requests";
        return Err(ApiError::bad("wrong_parameter", "a batch takes neither If-Match nor `expires`", help));
    }
    if items.iter().any(|item| item.path.contains('?')) {
        let help = "write a question mark in a name as %3F, and `expires` as a field";
        return Err(ApiError::bad("wrong_parameter", "a path in a batch has no parameters", help));
    }
    Ok(())
}

fn methods() -> ObjectBuilder {
    one_of(&["GET", "PUT", "POST", "DELETE"])
}

/// Execute several requests as a whole
///
/// Either all requests are executed, or none.
/// A batch has at most 10,000 requests. `GET /v1/keys/{key}` and `GET /v1/siblings/{key}`
/// cannot be part of it.
#[utoipa::path(post, path = "/v1/batch", params(Quorum), request_body = Vec<Item>, responses(
    (status = 200, description = "The answer of each request, or null if it has none.", body = Vec<serde_json::Value>),
))]
pub(super) async fn batch(
    State(node): State<Node>,
    parts: RequestParts,
    body: JsonBody<Vec<Item>>,
) -> Answer {
    let items = body.0;
    check_batch(&parts, &items)?;
    let request = |(at, item): (usize, Item)| {
        let over = item.if_match.map(|tag| read_tag(tag.as_bytes())).transpose();
        let params = Params { expires: item.expires, ..Params::default() };
        let request = over.and_then(|over| {
            Request::new(&item.method, &item.path, &params, over, item.body.map(Content::Json))
        });
        request.map_err(|error| error.in_place(&format!("request {}", at + 1)))
    };
    let requests: Vec<Request> = items.into_iter().enumerate().map(request).collect::<Result<_, _>>()?;
    let mut shards: Vec<usize> = requests.iter().map(|request| node.shard_of(request.key())).collect();
    shards.sort_unstable();
    shards.dedup();
    let mut lease = Lease::default();
    let parts = parts.with(requests);
    let requests = parts.requests.clone();
    let work = move |db: &mut Db| Ok((execute(db, &requests, &mut lease)?, lease));
    let ((outcomes, _lease), token) = node.run(&parts, &shards, work).await?;
    let outcomes = outcomes.into_iter().map(|outcome| outcome.unwrap_or_else(|| "null".into()));
    Ok((token, joined("[", outcomes, "]")).into_response())
}

/// Read all values that were written concurrently
#[utoipa::path(get, path = "/v1/siblings/{*key}", params(Quorum),
    responses((status = 200, description = "The values, the latest one first.", body = Vec<Sibling>, headers(("ETag")))))]
pub(super) async fn siblings(State(node): State<Node>, parts: RequestParts) -> Answer {
    let [key] = parts.names()?;
    let (shard, parts) = (node.shard_of(&key), parts.for_key(&key));
    let work = move |db: &mut Db| {
        let entry = db.keys.get(&key);
        let all = entry.and_then(|entry| Some((entry.view(), entry.text.get()?.inner().values())));
        let mut lease = Lease::default();
        if let Some((view, texts)) = all {
            lease.add(texts.map(|(_, text)| quoted_len(&view.sibling(text).into_bytes())).sum())?;
        }
        Ok((Sibling::all(db, &key, usize::MAX), tag(&db.keys.short_token(&key)), lease))
    };
    let ((siblings, tag, _lease), token) = node.run(&parts, &[shard], work).await?;
    Ok((token, [(ETAG, tag)], json(StatusCode::OK, to_json(&siblings))).into_response())
}
