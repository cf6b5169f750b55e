//! Requests for keys and their values.

use std::fmt::Write as _;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::IntoResponse;
use rejoin::Replica;
use rejoin::causality::Ticks;
use rejoin::kernel::Newtype;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::body::{Content, answer, content, joined, json as json_body};
use super::request::{Request, execute};
use super::request_parts::{Params, RequestParts, check, read_tag, tag};
use super::values::{Value, json_of, json_of_text, text_of};
use super::values::{quoted, quoted_len};
use super::{Answer, ApiError, Node, json};
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::db::budget::Lease;
use crate::db::handle::Failure;
use crate::db::lazy_free::Waiter;
use crate::error::Error;
use crate::keyspace::entry::{Blob, Entry, Keys, NEVER, StringValue, View};

/// The maximum number of keys in one answer.
const MAX_PAGE_KEYS: usize = 1_000;
/// The size of the values, in bytes, after which the rest of an answer is read in another
/// iteration.
const MAX_PAGE_BYTES: usize = 1 << 20;
/// The maximum number of bytes of keys and values that `GET /replicate` collects.
const MAX_DUMP_BYTES: usize = 256 << 20;
/// The largest value that is listed with its key, in bytes.
const MAX_LISTED_BYTES: usize = 1 << 16;
/// The maximum number of requests in a batch.
const MAX_BATCH_REQUESTS: usize = 10_000;

/// The headers of a value. Anyone with the password may have stored it, so a browser must neither
/// guess another type for it, nor run it as a page of this node.
pub(super) const INERT: [(&str, &str); 2] =
    [("x-content-type-options", "nosniff"), ("content-security-policy", "default-src 'none'; sandbox")];

#[derive(Deserialize)]
struct Write {
    key: String,
    value: Box<RawValue>,
}

/// Writes a value by `POST /write`. This interface is a common example of eventual consistency.
pub(super) async fn write(
    State(node): State<Node>,
    asked: RequestParts,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let Write { key, value } = json_body(&headers, body).await?;
    check(key.as_bytes())?;
    let (message, text) = (quoted(format!("Key {key} updated").as_bytes()), text_of(&value, NEVER));
    // Writing an equal value creates no event. So programs can forward each write to all nodes
    // without an end.
    let shard = node.shard_of(key.as_bytes());
    let asked = asked.with([Request::like_set(key.as_bytes())]);
    let work = move |db: &mut Db| {
        db.stats.commands += 1;
        db.admit_write(true)?;
        let old = db.keys.get(key.as_bytes()).map(Entry::view);
        let is_equal = |view: View<'_>| {
            view.until() == NEVER
                && view.is_json() == text.is_json()
                && view.read().as_deref() == Some(&*text.bytes)
        };
        if !old.is_some_and(is_equal) {
            db.claim(|_| key.len() + text.bytes.len())?;
            db.keys.set_string(key.as_bytes(), text);
        }
        Ok::<(), Error>(())
    };
    let (written, seen) = node.run(&asked, &[shard], work).await?;
    written?;
    Ok((seen, json(StatusCode::OK, format!("{{\"status\":\"success\",\"message\":{message}}}")))
        .into_response())
}

/// Returns all keys with their values, as an object. It is read in pages, and other clients are
/// served between two of them.
pub(super) async fn all(State(node): State<Node>, mut asked: RequestParts) -> Answer {
    let (mut pairs, mut size) = (Vec::new(), 0);
    let mut lease = Lease::default();
    for shards in node.groups() {
        let (_hold, mut after) = (node.open(&asked, &shards).await?, None);
        loop {
            let (group, page) = (shards.clone(), pairs.len());
            let work = move |db: &mut Db| (values(db, &group, after.as_ref(), &mut lease), lease);
            let ((values, grown), seen) = node.run(&asked, &shards, work).await?;
            let values = values?;
            lease = grown;
            asked.seen = seen;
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
        Ok([quoted(&key), value].join(": "))
    };
    let members: Vec<String> = pairs.into_iter().map(member).collect::<Result<_, ApiError>>()?;
    Ok((asked.seen, joined("{", members, "}")).into_response())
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
        lease.add(quoted_len(key) + size_of::<(Blob, Value)>()).map_err(|_| ApiError::too_long())?;
        size += value.len();
        pairs.push((key.clone(), value));
        if size > MAX_PAGE_BYTES {
            break;
        }
    }
    Ok(pairs)
}

/// Returns at most `most` keys after `after`, in order.
pub(super) fn page<'a>(
    db: &'a Db,
    shards: &[usize],
    prefix: &[u8],
    after: Option<&Blob>,
    most: usize,
) -> Vec<(&'a Blob, &'a Entry)> {
    use std::ops::Bound::{Excluded, Included, Unbounded};

    // `after` may be before the prefix. Then the page begins with the prefix.
    let first =
        after.filter(|after| &***after >= prefix).map_or(Included(prefix), |after| Excluded(&**after));
    let of_shard = |shard: &'a Replica<Keys>| {
        let keys = shard.range::<[u8]>((first, Unbounded)).take_while(|(key, _)| key.starts_with(prefix));
        let keys = keys.filter_map(|(key, entry)| Some((key, entry.get()?)));
        keys.filter(|(key, entry)| db.keys.shows(key, entry)).peekable()
    };
    // Each shard is sorted, so the next key is the least of their first ones.
    let mut shards: Vec<_> = shards.iter().map(|shard| of_shard(&db.keys.all[*shard])).collect();
    let next = || {
        let next = shards.iter_mut().filter_map(|shard| Some((shard.peek()?.0, shard)));
        next.min_by_key(|(key, _)| *key)?.1.next()
    };
    std::iter::from_fn(next).take(most).collect()
}

/// Lists keys with their types and short values.
pub(super) async fn list(State(node): State<Node>, mut asked: RequestParts) -> Answer {
    let most = asked.params.limit.unwrap_or(100).clamp(1, MAX_PAGE_KEYS);
    let mut found = Vec::<(Blob, String)>::new();
    for shards in node.groups() {
        let (Params { prefix, after, .. }, group) = (asked.params.clone(), shards.clone());
        let work = move |db: &mut Db| {
            let after = after.map(|after| Blob::from(after.as_bytes()));
            let mut lease = Lease::default();
            let one = |(key, entry): (&Blob, &Entry)| {
                // Redis clients can write keys of any length.
                lease.add(quoted_len(key)).map_err(|_| ApiError::too_long())?;
                let text = described(key, Some(entry), db.keys.now, MAX_LISTED_BYTES);
                lease.add(text.len()).map_err(|_| ApiError::too_long())?;
                Ok((key.clone(), format!("{{{text}}}")))
            };
            // One more key shows whether there is another page.
            let page = page(db, &group, prefix.as_bytes(), after.as_ref(), most + 1);
            (page.into_iter().map(one).collect::<Result<Vec<_>, ApiError>>(), lease)
        };
        let ((more, _lease), seen) = node.run(&asked, &shards, work).await?;
        asked.seen = seen;
        found.extend(more?);
        found.sort();
        found.truncate(most + 1);
    }
    let next = found.get(most).map(|_| format!(", \"next\": {}", quoted(&found[most - 1].0)));
    let keys = found.into_iter().take(most).map(|(_, text)| text);
    Ok((asked.seen, joined("{\"keys\": [", keys, &format!("]{}}}", next.unwrap_or_default())))
        .into_response())
}

/// Returns a key as the members of a JSON object: its type, its value (or the size of a long one),
/// and the seconds until it expires.
pub(super) fn described(key: &[u8], entry: Option<&Entry>, now: u64, most: usize) -> String {
    let mut text = format!("\"key\": {}", quoted(key));
    let Some((view, kind)) = entry.and_then(|entry| Some((entry.view(), entry.view().kind()?))) else {
        return text + ", \"type\": \"none\"";
    };
    _ = write!(text, ", \"type\": \"{}\"", kind.name());
    let bytes = view.read().filter(|text| !is_shown(text, most));
    if let Some(bytes) = bytes {
        _ = write!(text, ", \"size\": {}", bytes.len());
    } else if let Some(value) = json_of(view, most) {
        text.push_str(", \"value\": ");
        text.push_str(&value);
    }
    if view.until() != NEVER {
        _ = write!(text, ", \"expires\": {}", view.until().saturating_sub(now).div_ceil(1_000));
    }
    text
}

/// Returns the value of a key, with a token of it as the `ETag`. A value that was stored as bytes
/// is returned as bytes.
pub(super) async fn read(State(node): State<Node>, asked: RequestParts, headers: HeaderMap) -> Answer {
    const BYTES: &str = "application/octet-stream";

    let [key] = asked.names()?;
    // A header with several types, as browsers send it, requests none of them in particular.
    let accepts = |kind: &str| headers.get(ACCEPT).is_some_and(|accept| accept.as_bytes() == kind.as_bytes());
    let (wants_bytes, wants_json) = (accepts(BYTES), accepts("application/json"));
    let shard = node.shard_of(&key);
    let work = move |db: &mut Db| {
        db.stats.commands += 1;
        db.keys.count_read(db.keys.has(&key));
        let (Some(entry), mut lease) = (db.keys.get(&key), Lease::default()) else { return Ok(None) };
        let value = Value::of(entry.view(), &mut lease)?;
        Ok::<_, ApiError>(value.map(|value| (value, tag(&db.keys.token(&key)), lease)))
    };
    let (found, seen) = node.run(&asked, &[shard], work).await?;
    let Some((value, tag, mut lease)) = found? else {
        return Ok((seen, ApiError::no_such_key()).into_response());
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
    Ok((seen, [(ETAG, tag)], [(CONTENT_TYPE, kind)], length, INERT, body).into_response())
}

/// Executes a request for a key or a part of it.
pub(super) async fn change(
    State(node): State<Node>,
    method: Method,
    asked: RequestParts,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    // A body in another request is ignored.
    let has_body = [Method::PUT, Method::POST].contains(&method);
    let mut lease = Lease::default();
    let content = if has_body { Some(content(&headers, body, &mut lease).await?) } else { None };
    let request = Request::new(method.as_str(), asked.path(), &asked.params, asked.over.clone(), content)?;
    let (shard, is_value) = (node.shard_of(request.key()), asked.path().starts_with("/v1/keys/"));
    let name = asked.names::<1>()?;
    // A quorum confirms only complete requests, so there a large key is removed at once.
    let is_lazy = request.deletes_key() && asked.level == Consistency::One;
    let asked = asked.with([request]);
    if is_lazy {
        return delete(&node, &asked, name).await;
    }
    let requests = asked.requests.clone();
    let work = move |db: &mut Db| {
        let mut outcomes = execute(db, &requests, &mut lease)?;
        Ok((outcomes.pop().flatten(), is_value.then(|| tag(&db.keys.token(&name[0]))), lease))
    };
    let (outcome, seen): (Result<_, ApiError>, _) = node.run(&asked, &[shard], work).await?;
    let (outcome, tag, _lease) = outcome?;
    let tag = tag.map(|tag| [(ETAG, tag)]);
    Ok(match outcome {
        // The outcome is `null` for a missing key, member or item.
        Some(value) if value == "null" => (seen, ApiError::no_such_key()).into_response(),
        Some(value) => (seen, json(StatusCode::OK, value)).into_response(),
        None => match tag {
            Some(tag) => (seen, tag, StatusCode::NO_CONTENT).into_response(),
            None => (seen, StatusCode::NO_CONTENT).into_response(),
        },
    })
}

/// Removes a key. Other clients are served while the members of a large one are removed.
async fn delete(node: &Node, asked: &RequestParts, [key]: [Vec<u8>; 1]) -> Answer {
    let (shards, (sender, removed)) = ([node.shard_of(&key)], tokio::sync::oneshot::channel());
    let name = key.clone();
    let work = move |db: &mut Db| {
        db.stats.commands += 1;
        db.admit_write(false)?;
        if db.delete_lazily(&name, Waiter::Task(sender)) {
            return Ok(None);
        }
        db.keys.delete(&name);
        Ok::<_, Error>(Some(tag(&db.keys.token(&name))))
    };
    let (outcome, seen) = node.run(asked, &shards, work).await?;
    let (etag, seen) = if let Some(etag) = outcome? {
        (etag, seen)
    } else {
        removed.await.map_err(|_| Failure::Stopped)?;
        // This answer follows the commit of the last part, and its token covers that.
        let work = move |db: &mut Db| db.may_write().map(|()| tag(&db.keys.token(&key)));
        let (etag, seen) = node.run(asked, &shards, work).await?;
        (etag.map_err(|error| Failure::Disk(error.to_string()))?, seen)
    };
    Ok((seen, [(ETAG, etag)], StatusCode::NO_CONTENT).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item {
    method: String,
    path: String,
    #[serde(default)]
    body: Option<Box<RawValue>>,
    #[serde(default)]
    expires: Option<f64>,
    #[serde(default)]
    if_match: Option<String>,
}

/// Executes all requests of a batch, or none. Returns their answers.
pub(super) async fn batch(
    State(node): State<Node>,
    asked: RequestParts,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let items: Vec<Item> = json_body(&headers, body).await?;
    if items.len() > MAX_BATCH_REQUESTS {
        let message = format!("a batch has at most {MAX_BATCH_REQUESTS} requests");
        return Err(ApiError::bad("too_many", message, "send several batches"));
    }
    let request = |(at, item): (usize, Item)| {
        let over = item.if_match.map(|tag| read_tag(tag.as_bytes())).transpose();
        let params = Params { expires: item.expires, ..Params::default() };
        let request = over.and_then(|over| {
            Request::new(&item.method, &item.path, &params, over, item.body.map(Content::Json))
        });
        request.map_err(|problem| problem.in_place(&format!("request {}", at + 1)))
    };
    let requests: Vec<Request> = items.into_iter().enumerate().map(request).collect::<Result<_, _>>()?;
    let mut shards: Vec<usize> = requests.iter().map(|request| node.shard_of(request.key())).collect();
    shards.sort_unstable();
    shards.dedup();
    let mut lease = Lease::default();
    let asked = asked.with(requests);
    let requests = asked.requests.clone();
    let work = move |db: &mut Db| (execute(db, &requests, &mut lease), lease);
    let ((outcomes, _lease), seen) = node.run(&asked, &shards, work).await?;
    let outcomes = outcomes?.into_iter().map(|outcome| outcome.unwrap_or_else(|| "null".into()));
    Ok((seen, joined("[", outcomes, "]")).into_response())
}

/// Returns the concurrent values of a key, the latest first.
pub(super) async fn siblings(State(node): State<Node>, asked: RequestParts) -> Answer {
    let [key] = asked.names()?;
    let shard = node.shard_of(&key);
    let work = move |db: &mut Db| {
        let texts = db.keys.all[shard].facts(|keys| Some(keys.get(&key[..])?.get()?.text.inner()));
        let mut lease = Lease::default();
        lease
            .add(texts.map(|(_, (_, text))| quoted_len(&text.bytes)).sum())
            .map_err(|_| ApiError::too_long())?;
        Ok::<_, ApiError>((siblings_of(db, &key, usize::MAX), lease))
    };
    let (siblings, seen) = node.run(&asked, &[shard], work).await?;
    let (siblings, _lease) = siblings?;
    Ok((seen, json(StatusCode::OK, siblings)).into_response())
}

/// Returns true if a text is short enough to be shown, and is UTF-8.
fn is_shown(text: &[u8], most: usize) -> bool {
    text.len() <= most && std::str::from_utf8(text).is_ok()
}

pub(super) fn siblings_of(db: &Db, key: &[u8], most: usize) -> String {
    let shard = &db.keys.all[db.keys.of(key)];
    let writes = shard.facts(|keys| Some(keys.get(key)?.get()?.text.inner()));
    let mut writes: Vec<_> = writes.map(|(dot, (time, text))| (*time, dot.replica(), text)).collect();
    // This is the order in which `LwwRegister` decides, so the first text is the one that clients
    // read.
    writes.sort_by_key(|(time, id, _)| std::cmp::Reverse((*time, *id)));
    let one = |(time, id, text): &(Ticks, _, &StringValue)| {
        let value = is_shown(&text.bytes, most).then(|| json_of_text(&text.bytes, text.is_json()));
        let value = value.unwrap_or_else(|| "null".into());
        format!("{{\"value\": {value}, \"at\": {}, \"by\": \"{id}\"}}", time.millis())
    };
    format!("[{}]", writes.iter().map(one).collect::<Vec<String>>().join(", "))
}
