//! The routes of the [strong keyspace](crate::db::strong). They are those of the keys, after `/v1/strong`.
//!
//! A read has its usual handler, which waits for an entry of the log. A write travels to the leader as it has
//! arrived, and its whole answer returns through the log.

use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Query, Request as HttpRequest, State};
use axum::handler::Handler;
use axum::http::header::{ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::body::{Content, JsonBody, content};
use super::keys::{self, Item, check_batch};
use super::openapi::Conditions;
use super::params::Params;
use super::request::{Request, execute as execute_all};
use super::request_parts::{RequestParts, read_tag, tag};
use super::values::to_json;
use super::{Answer, ApiError, Node, json};
use crate::db::Db;
use crate::db::budget::Lease;
use crate::db::proposal::{self, Protocol, Write, decode, encode};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Kind};
use crate::raft::Founded;

#[derive(Serialize, Deserialize)]
struct Proposal {
    requests: Vec<Part>,
    is_batch: bool,
}

#[derive(Default, Serialize, Deserialize)]
struct Part {
    method: String,
    /// The path without `/strong`, and the query.
    uri: String,
    /// The body, and whether it is JSON.
    body: Option<(Blob, bool)>,
    if_match: Option<Blob>,
    must_be_new: bool,
}

#[derive(Serialize, Deserialize)]
struct Executed {
    status: u16,
    etag: Option<Blob>,
    body: String,
}

/// Found the Raft group of the strong keyspace
///
/// All members must be running. If there is a group already, nothing changes.
#[utoipa::path(post, path = "/v1/strong/init", responses((status = 200, description = "There is a group.", body = Founded)))]
pub(super) async fn init(State(node): State<Node>) -> Answer {
    // The founding continues if the client leaves.
    let founded = tokio::spawn(async move { node.group().init().await }).await.map_err(|_| Error::Stopped)?;
    let refused =
        |why: &dyn ToString| ApiError::new(StatusCode::CONFLICT, "refused", why.to_string(), "try again");
    Ok(json(StatusCode::OK, to_json(&founded.map_err(|why| refused(&why))?)))
}

/// Read or write strong keys
///
/// `/v1/strong/keys/a` is `/v1/keys/a` in the strong keyspace, and likewise for `count`, `sets`, `hashes`,
/// `sorted`, `lists` and `batch`. Each request is linearizable. With `If-Match`, a write is a compare-and-set.
#[utoipa::path(method(get, put, post, delete), path = "/v1/strong/{*path}", params(Conditions), responses(
    (status = 200, description = "The answer of that route."),
    (status = 412, description = "The condition does not hold. Nothing was done."),
    (status = 503, description = "No majority of the voters has answered. Nothing was done."),
    (status = 504, description = "No majority has answered, and the write may be done."),
))]
pub(super) async fn serve(State(node): State<Node>, mut request: HttpRequest) -> Answer {
    let rest = request.uri().path_and_query().and_then(|path| path.as_str().strip_prefix("/v1/strong/"));
    let uri: Uri =
        format!("/v1/{}", rest.unwrap_or_default()).parse().map_err(|_| ApiError::no_such_address())?;
    *request.uri_mut() = uri.clone();
    let (node, is_read) = (node.strong(), request.method() == Method::GET);
    Ok(match uri.path().split('/').collect::<Vec<_>>()[2..] {
        ["keys"] if is_read => keys::list.call(request, node).await,
        ["keys", _, ..] if is_read => keys::read.call(request, node).await,
        ["count" | "sets" | "hashes" | "sorted" | "lists", _, ..] if is_read => {
            keys::change.call(request, node).await
        }
        ["keys" | "count" | "sets" | "hashes" | "sorted" | "lists", _, ..] => write(&node, request).await?,
        ["batch"] if request.method() == Method::POST => batch(node, request).await?,
        _ => return Err(ApiError::no_such_address()),
    })
}

async fn write(node: &Node, request: HttpRequest) -> Answer {
    let (mut head, body) = request.into_parts();
    let (parts, mut lease) = (RequestParts::from_request_parts(&mut head, node).await?, Lease::default());
    let has_body = [Method::PUT, Method::POST].contains(&head.method);
    let body = match if has_body { Some(content(&head.headers, body, &mut lease).await?) } else { None } {
        Some(Content::Json(json)) => Some((json.get().as_bytes().into(), true)),
        Some(Content::Bytes(bytes)) => Some((bytes.into(), false)),
        None => None,
    };
    let part = Part {
        method: head.method.to_string(),
        uri: head.uri.to_string(),
        body,
        if_match: head.headers.get(IF_MATCH).map(|tag| tag.as_bytes().into()),
        must_be_new: must_be_new(&head.headers)?,
    };
    respond(node, &parts, &Proposal { requests: vec![part], is_batch: false }).await
}

fn must_be_new(headers: &HeaderMap) -> Result<bool, ApiError> {
    if headers.get(IF_NONE_MATCH).is_some_and(|tag| tag != "*") {
        return Err(ApiError::bad(
            "wrong_token",
            "If-None-Match: only * is supported",
            "use If-Match with an ETag",
        ));
    }
    Ok(headers.contains_key(IF_NONE_MATCH))
}

async fn batch(node: Node, request: HttpRequest) -> Answer {
    let (mut head, body) = request.into_parts();
    let parts = RequestParts::from_request_parts(&mut head, &node).await?;
    let must_be_new = must_be_new(&head.headers)?;
    let items =
        JsonBody::<Vec<Item>>::from_request(HttpRequest::from_parts(head, Body::new(body)), &()).await?;
    if items.0.iter().all(|item| item.method == "GET") {
        return keys::batch(State(node), parts, items).await;
    }
    check_batch(&parts, &items.0)?;
    let part = |Item { method, path, body, expires, if_match }| Part {
        must_be_new: must_be_new && method != "GET",
        method,
        uri: path + &expires.map_or_default(|seconds| format!("?expires={seconds}")),
        body: body.map(|json| (json.get().as_bytes().into(), true)),
        if_match: if_match.map(|tag| tag.as_bytes().into()),
    };
    respond(&node, &parts, &Proposal { requests: items.0.into_iter().map(part).collect(), is_batch: true })
        .await
}

async fn respond(node: &Node, parts: &RequestParts, proposal: &Proposal) -> Answer {
    let Executed { status, etag, body } = node.propose(proposal, parts.max_wait).await?;
    let status = StatusCode::from_u16(status).map_err(|_| Error::OtherVersion)?;
    let etag = etag.and_then(|tag| HeaderValue::from_bytes(&tag).ok()).map(|tag| [(ETAG, tag)]);
    let answer: Response = if body.is_empty() { status.into_response() } else { json(status, body) };
    Ok((etag, answer).into_response())
}

impl Node {
    async fn propose(&self, proposal: &Proposal, timeout: std::time::Duration) -> Result<Executed, Error> {
        let write = Write { protocol: Protocol::Http, content: encode(proposal).into(), watch: None };
        match self.group().handle.decide(Some(write), timeout).await? {
            proposal::Answer::Done(answer) => decode(&answer).ok().flatten().ok_or(Error::OtherVersion),
            _ => Err(Error::EntryTooLarge),
        }
    }

    /// Executes writes as a client of `/v1/strong` would: a method, a path and JSON for each. Returns true on
    /// success.
    #[cfg(feature = "demo")]
    pub(crate) async fn write_strong(&self, writes: &[(&str, &str, &str)]) -> Result<bool, Error> {
        let part = |(method, path, json): &(&str, &str, &str)| {
            let body = (!json.is_empty()).then(|| (json.as_bytes().into(), true));
            Part { method: (*method).into(), uri: format!("/v1/{path}"), body, ..Part::default() }
        };
        let proposal = Proposal { requests: writes.iter().map(part).collect(), is_batch: writes.len() > 1 };
        Ok(self.propose(&proposal, std::time::Duration::from_secs(2)).await?.status < 300)
    }
}

/// Executes a write on the leader's draft. The encoded answer is `None` if the request is that of an unknown
/// version.
pub(crate) fn execute(draft: &mut Db, content: &[u8]) -> Vec<u8> {
    let failed =
        |error: ApiError| Executed { status: error.status().as_u16(), etag: None, body: error.body() };
    encode(&decode(content).ok().map(|proposal| run(draft, &proposal).unwrap_or_else(failed)))
}

fn run(db: &mut Db, Proposal { requests, is_batch }: &Proposal) -> Result<Executed, ApiError> {
    let read = |(at, part): (usize, &Part)| {
        let request = part.request(&db.keys);
        request
            .map_err(|error| if *is_batch { error.in_place(&format!("request {}", at + 1)) } else { error })
    };
    let requests: Vec<Request> = requests.iter().enumerate().map(read).collect::<Result<_, _>>()?;
    let mut outcomes = execute_all(db, &requests, &mut Lease::default())?;
    if *is_batch {
        let outcomes: Vec<String> =
            outcomes.into_iter().map(|it| it.unwrap_or_else(|| "null".into())).collect();
        return Ok(Executed { status: 200, etag: None, body: format!("[{}]", outcomes.join(", ")) });
    }
    match (outcomes.pop().flatten(), requests.first()) {
        (Some(body), _) if body == "null" => Err(ApiError::no_such_key()),
        (Some(body), _) => Ok(Executed { status: 200, etag: None, body }),
        (None, request) => {
            let value = request.filter(|request| request.puts_value());
            let etag = value.map(|request| tag(&db.keys.short_token(request.key())).as_bytes().into());
            Ok(Executed { status: 204, etag, body: String::new() })
        }
    }
}

impl Part {
    /// Reads the request, and checks its conditions.
    fn request(&self, keys: &Keyspace) -> Result<Request, ApiError> {
        let (path, query) = self.uri.split_once('?').unwrap_or((&self.uri, ""));
        let query: Uri = format!("/?{query}").parse().map_err(|_| Error::OtherVersion)?;
        let Query(params) = Query::<Params>::try_from_uri(&query).map_err(|_| Error::OtherVersion)?;
        let content = self.body.as_ref().map(|(bytes, is_json)| match is_json {
            true => serde_json::from_slice::<Box<RawValue>>(bytes).map(Content::Json),
            false => Ok(Content::Bytes(bytes.to_vec())),
        });
        let content = content.transpose().map_err(|_| Error::OtherVersion)?;
        let request = Request::new(&self.method, path, &params, None, content)?;
        let kind = keys.get(request.key()).and_then(|entry| entry.view().kind());
        if self.must_be_new && kind.is_some() {
            let status = StatusCode::PRECONDITION_FAILED;
            return Err(ApiError::new(
                status,
                "exists",
                "the key exists",
                "choose another key, or try again later",
            ));
        }
        let Some(read) = self.if_match.as_deref().map(read_tag).transpose()? else { return Ok(request) };
        let is_unchanged = match kind {
            // Each write to a text adds an event, and its tag may have those of other keys.
            Some(Kind::Text) => read.covers(&keys.token(request.key())),
            // The removal of a member adds none.
            Some(_) => keys.matches_token(request.key(), &read),
            None => false,
        };
        if is_unchanged { Ok(request) } else { Err(Error::Stale.into()) }
    }
}
