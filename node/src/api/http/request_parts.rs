//! The path, the parameters and the headers of a request.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Uri};
use rejoin::{Codec, Version};

use super::params::Params;
use super::request::{Request, names};
use super::session_token::SessionToken;
use super::{ApiError, Node, is_stopping};
use crate::cluster::quorum::Consistency;
use crate::db::strong;
use crate::error::Error;
use crate::hex::{digits, unhex};
use crate::keyspace::entry::Blob;

/// The longest timeout that a client can set for other nodes, and the default.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);

/// The path, the parameters and the headers of a request.
#[derive(Clone)]
pub(super) struct RequestParts {
    /// A request may be forwarded to another node, which needs it as it was sent.
    pub(super) uri: Uri,
    pub(super) params: Params,
    pub(super) token: SessionToken,
    /// The time for which the request waits for other nodes.
    pub(super) max_wait: Duration,
    /// The number of nodes that take part in the request.
    pub(super) level: Consistency,
    pub(super) method: Method,
    /// Set once monitors have seen the request.
    pub(super) observed: OnceLock<()>,
    /// The token in `If-Match`. The write replaces only what the token covers.
    pub(super) over: Option<Version>,
    /// The requests for keys, once the body is read.
    pub(super) requests: Arc<[Request]>,
    /// The key of a handler without such requests. Without either, a handler may use all keys.
    pub(super) key: Option<Blob>,
}

impl FromRequestParts<Node> for RequestParts {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, node: &Node) -> Result<Self, ApiError> {
        if is_stopping() {
            return Err(Error::Stopping.into());
        }
        let query = parts.uri.query().map(|_| Query::<Params>::try_from_uri(&parts.uri));
        let Query(params) = query.unwrap_or_else(|| Ok(Query::default())).map_err(|error| {
            ApiError::bad("wrong_parameter", error.body_text(), "GET /openapi.json lists the parameters")
        })?;
        // A request occupies a connection while it waits.
        let default = if node.is_strong { Duration::from_millis(strong::TIMEOUT) } else { DEFAULT_TIMEOUT };
        let max_wait = params.timeout_ms.map_or(default, Duration::from_millis).min(MAX_TIMEOUT);
        let level = params.consistency.as_deref().filter(|level| !(node.is_strong && *level == "strong"));
        let level = level.map_or(Some(node.consistency), Consistency::named).ok_or_else(|| {
            let help = "use one, quorum or all; strong keys are at /v1/strong/keys/…";
            ApiError::bad("wrong_parameter", "there is no such consistency level", help)
        })?;
        if !node.is_strong && !parts.method.is_safe() && parts.headers.contains_key(IF_NONE_MATCH) {
            let message = "If-None-Match: another node could accept the same write";
            return Err(ApiError::bad("wrong_token", message, "use a strong key: /v1/strong/keys/…"));
        }
        let (token, over) = (SessionToken::read(&parts.headers)?, token_of(&parts.headers)?);
        let (method, observed, requests) = (parts.method.clone(), OnceLock::new(), Arc::default());
        Ok(RequestParts {
            uri: parts.uri.clone(),
            params,
            token,
            max_wait,
            level,
            method,
            observed,
            over,
            requests,
            key: None,
        })
    }
}

impl RequestParts {
    pub(super) fn for_key(self, key: &[u8]) -> Self {
        RequestParts { key: Some(key.into()), ..self }
    }

    pub(super) fn with(self, requests: impl Into<Arc<[Request]>>) -> Self {
        RequestParts { requests: requests.into(), ..self }
    }

    /// Returns the names in the path after `/v1/` and the type of the resource. Only the last one
    /// may contain a slash.
    pub(super) fn names<const N: usize>(&self) -> Result<[Vec<u8>; N], ApiError> {
        names(self.path())
    }

    pub(super) fn path(&self) -> &str {
        self.uri.path()
    }

    /// Returns the parameters as they were sent, with the question mark.
    pub(super) fn query(&self) -> String {
        self.uri.query().map_or_default(|query| format!("?{query}"))
    }
}

/// Returns a token as an `ETag`.
pub(super) fn tag(token: &Version) -> HeaderValue {
    // An `ETag` is quoted, and its characters are restricted. So the version is written in
    // hexadecimal digits.
    let bytes = token.encode();
    let mut tag = Vec::with_capacity(2 * bytes.len() + 2);
    tag.push(b'"');
    tag.extend(digits(&bytes));
    tag.push(b'"');
    tag.try_into().expect("digits are a valid header")
}

fn token_of(headers: &HeaderMap) -> Result<Option<Version>, ApiError> {
    headers.get(IF_MATCH).map(|tag| read_tag(tag.as_bytes())).transpose()
}

/// Reads the token in an `ETag`.
pub(super) fn read_tag(tag: &[u8]) -> Result<Version, ApiError> {
    let digits = tag.strip_circumfix(b"\"", b"\"").unwrap_or_default();
    let token = unhex(digits).and_then(|bytes| Version::decode(&bytes).ok());
    token.ok_or_else(|| {
        ApiError::bad(
            "wrong_token",
            "If-Match: this is not an ETag of this store",
            "send the ETag of an answer as it came",
        )
    })
}
