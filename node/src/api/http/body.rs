//! The content of requests, and of large answers: types, sizes and timeouts.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes};
use axum::extract::{FromRequest, Request};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

use super::ApiError;
use crate::db::budget::{FREE_BYTES, Lease, is_cache, pool};

/// The largest JSON, in bytes.
const MAX_JSON_BYTES: usize = 1 << 20;
/// The largest value of another type, in bytes.
const MAX_BODY_BYTES: usize = 64 << 20;
/// The timeout for a whole body.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time for which the rest of a refused body is read.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The size of the pieces in which a large answer is sent.
const CHUNK_BYTES: usize = 1 << 16;
/// The deepest nesting of a JSON value. Many programs cannot read a deeper one.
const MAX_DEPTH: usize = 100;
/// The length from which on the body of a request to a cache waits for room, and that for a body without a length.
const MIN_QUEUED_BYTES: usize = 4 << 10;
const CHUNKED_BYTES: usize = 256 << 10;
/// The longest wait, and the time after which a request gives its room back. It may be on a slow way.
const MAX_QUEUED_TIME: Duration = Duration::from_secs(10);
const MAX_ROOM_TIME: Duration = Duration::from_secs(1);
/// The queue has a share of the memory for requests, and gives it out in parts. One request gets a quarter at most.
const QUEUE_SHARE: usize = 32;
const QUEUE_PARTS: usize = 1 << 10;
static QUEUE: Semaphore = Semaphore::const_new(QUEUE_PARTS);

/// Lets a request to a cache wait while the bodies of others are in memory. It would evict all keys for too many.
pub(super) fn queued(
    request: Request,
    handle: impl FnOnce(Request) -> BoxFuture<'static, Response>,
) -> BoxFuture<'static, Response> {
    let headers = request.headers();
    let len = || length(headers).or_else(|| headers.contains_key(TRANSFER_ENCODING).then_some(CHUNKED_BYTES));
    let len = is_cache().then(len).flatten().filter(|len| *len >= MIN_QUEUED_BYTES);
    let Some(len) = len else { return handle(request) };
    let parts = len.div_ceil(pool() / QUEUE_SHARE / QUEUE_PARTS).min(QUEUE_PARTS / 4) as u32;
    let (sender, room) = oneshot::channel();
    let (mut sender, mut arrived) = (Some(sender), 0);
    // A body that never arrives takes no room, and neither does a short one without a length.
    let pass = move |chunk: Bytes| {
        arrived += chunk.len();
        let sender = sender.take_if(|_| arrived >= MIN_QUEUED_BYTES);
        async move {
            if let Some(sender) = sender {
                _ = sender.send(timeout(MAX_QUEUED_TIME, QUEUE.acquire_many(parts)).await);
            }
            Ok(chunk)
        }
    };
    let mut answer = handle(request.map(|body| Body::from_stream(body.into_data_stream().and_then(pass))));
    let hold = async {
        let _room = room.await;
        sleep(MAX_ROOM_TIME).await;
    };
    Box::pin(async move {
        tokio::select! {
            answer = &mut answer => answer,
            () = hold => answer.await,
        }
    })
}

/// The header with the length of a body that is a stream. `hyper` adds it for others.
type Length = Option<[(HeaderName, usize); 1]>;

/// Returns the body of an answer, with its length. It keeps a lease until it is sent.
pub(super) fn answer(value: Vec<u8>) -> (Length, Body) {
    if value.len() <= CHUNK_BYTES { (None, value.into()) } else { answer_in_parts(vec![value]) }
}

/// Does the same for a JSON array or object, without copying its items. They are put between `start`
/// and `end`.
pub(super) fn joined(start: &str, items: impl IntoIterator<Item = String>, end: &str) -> Response {
    let items = items.into_iter().flat_map(|item| [", ".into(), item]).skip(1);
    let parts = [start.into()].into_iter().chain(items).chain([format!("{end}\n")]);
    let (length, body) = answer_in_parts(parts.map(String::into_bytes).collect());
    ([(CONTENT_TYPE, "application/json")], length, body).into_response()
}

fn answer_in_parts(parts: Vec<Vec<u8>>) -> (Length, Body) {
    let len = parts.iter().map(Vec::len).sum();
    if len <= CHUNK_BYTES {
        return (None, parts.concat().into());
    }
    let mut lease = Lease::default();
    lease.set(len);
    let chunks = parts.into_iter().map(Bytes::from).flat_map(|part| {
        (0..part.len()).step_by(CHUNK_BYTES).map(move |at| part.slice(at..part.len().min(at + CHUNK_BYTES)))
    });
    // The stream owns the lease, and is dropped when the answer is sent or the client has left.
    let chunks = stream::unfold((chunks, lease), async |(mut rest, lease)| {
        Some((Ok::<_, !>(rest.next()?), (rest, lease)))
    });
    (Some([(CONTENT_LENGTH, len)]), Body::from_stream(chunks))
}

/// The content of a request.
pub(super) enum Content {
    Json(Box<RawValue>),
    Bytes(Vec<u8>),
}

/// Extracts the JSON in the body of a request.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (parts, body) = request.into_parts();
        json(&parts.headers, body).await.map(JsonBody)
    }
}

/// Reads a value, which is JSON or bytes.
pub(super) async fn content(headers: &HeaderMap, body: Body, lease: &mut Lease) -> Result<Content, ApiError> {
    match kind(headers).as_deref() {
        Some("application/json") => json(headers, body).await.map(Content::Json),
        // `curl -T` sends no type.
        None | Some("application/octet-stream") => {
            read(headers, body, MAX_BODY_BYTES, lease).await.map(Content::Bytes)
        }
        Some(other) => Err(wrong_type(other)),
    }
}

/// Reads JSON, and converts it to a type.
async fn json<T: DeserializeOwned>(headers: &HeaderMap, body: Body) -> Result<T, ApiError> {
    match kind(headers).as_deref() {
        Some("application/json") => {}
        other => return Err(wrong_type(other.unwrap_or("none"))),
    }
    let bytes = read(headers, body, MAX_JSON_BYTES, &mut Lease::default()).await?;
    // This also protects the parsers that read the value later. They call themselves for each
    // level.
    if depth(&bytes) > MAX_DEPTH {
        let message = format!("the JSON is nested more than {MAX_DEPTH} times");
        return Err(ApiError::bad("too_deep", message, "flatten it, or send it as application/octet-stream"));
    }
    serde_json::from_slice(&bytes).map_err(|error| {
        // Valid JSON of another form is a different mistake than invalid JSON.
        let (status, code) = if error.is_data() {
            (StatusCode::UNPROCESSABLE_ENTITY, "wrong_form")
        } else {
            (StatusCode::BAD_REQUEST, "no_json")
        };
        ApiError::new(
            status,
            code,
            format!("the body: {error}"),
            "GET /openapi.json has the form of each request",
        )
    })
}

/// Returns the media type without its parameters.
fn kind(headers: &HeaderMap) -> Option<String> {
    let kind = headers.get(CONTENT_TYPE)?.to_str().unwrap_or("?");
    Some(kind.split(';').next()?.trim().to_ascii_lowercase())
}

fn wrong_type(found: &str) -> ApiError {
    ApiError::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "wrong_content_type",
        format!("the Content-Type is {found}"),
        "send JSON with `Content-Type: application/json`; a value can also be bytes, as application/octet-stream",
    )
}

fn length(headers: &HeaderMap) -> Option<usize> {
    headers.get(CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

async fn read(headers: &HeaderMap, body: Body, max: usize, lease: &mut Lease) -> Result<Vec<u8>, ApiError> {
    let length = length(headers);
    let mut chunks = body.into_data_stream();
    let all = async {
        // A client may announce a length and send nothing, so memory for a large value is reserved
        // only as it arrives.
        let mut bytes = Vec::with_capacity(length.unwrap_or_default().min(FREE_BYTES));
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(|_| {
                ApiError::bad("cut_off", "the body has ended before its announced length", "send it again")
            })?;
            // The announced length can be missing, so the received bytes are counted as well.
            if length.is_some_and(|len| len > max)
                || bytes.len() + chunk.len() > max
                || lease.add(chunk.len()).is_err()
            {
                return Ok(None);
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(Some(bytes))
    };
    let read = timeout(TIMEOUT, all).await.unwrap_or_else(|_| {
        let message = format!("the body has not arrived within {} s", TIMEOUT.as_secs());
        Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "too_slow", message, "send smaller values"))
    });
    if let Some(bytes) = read? {
        return Ok(bytes);
    }
    skip(chunks).await;
    if lease.is_short() {
        return Err(ApiError::busy("too many large values are on their way"));
    }
    let help = if max < MAX_BODY_BYTES {
        "send a larger value as application/octet-stream, and split a larger batch"
    } else {
        "split it, and store the parts under several keys"
    };
    let message = format!("the body has more than {} MiB", max >> 20);
    Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message, help))
}

/// Reads the rest of a refused body for a moment. Many clients read the answer only after they have
/// sent everything.
async fn skip(mut chunks: BodyDataStream) {
    _ = timeout(DRAIN_TIMEOUT, async { while chunks.next().await.is_some_and(|chunk| chunk.is_ok()) {} })
        .await;
}

/// Returns the depth of nesting of a JSON text. It need not be valid.
fn depth(json: &[u8]) -> usize {
    let (mut depth, mut deepest, mut is_text, mut is_escaped) = (0_usize, 0, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_text => is_escaped = true,
            b'"' => is_text = !is_text,
            b'[' | b'{' if !is_text => {
                depth += 1;
                deepest = deepest.max(depth);
            }
            b']' | b'}' if !is_text => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    deepest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_texts_do_not_count() {
        for (json, deep) in
            [("1", 0), ("[]", 1), (r#"{"a": [1, {}], "b": []}"#, 3), (r#"["[[\"[["]"#, 1), ("]]]", 0)]
        {
            assert_eq!(depth(json.as_bytes()), deep, "{json}");
        }
    }
}
