//! The path, the parameters and the headers of a request.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::extract::{FromRequestParts, Query};
use axum::http::header::IF_MATCH;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use percent_encoding::percent_decode_str;
use rejoin::{Codec, Version};
use serde::Deserialize;
use utoipa::openapi::ObjectBuilder;
use utoipa::{IntoParams, ToSchema};

use super::openapi::one_of;
use super::request::Request;
use super::session_token::SessionToken;
use super::{ApiError, Node};
use crate::cluster::quorum::Consistency;

/// The parameters of all routes.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
// A misspelt parameter is an error. If it were ignored, `?expire=60` would create a key that stays
// forever.
#[serde(default, deny_unknown_fields)]
pub(super) struct Params {
    /// The beginning of the keys.
    pub(super) prefix: String,
    /// Only keys after this one.
    pub(super) after: Option<String>,
    /// The largest number of keys, members or items.
    pub(super) limit: Option<usize>,
    /// The seconds after which the key expires.
    pub(super) expires: Option<f64>,
    /// The end of the list; `end` by default.
    #[param(inline)]
    pub(super) at: End,
    /// The order of the scores.
    #[param(inline)]
    pub(super) order: Order,
    /// The timeout for `Rejoin-Token` and `consistency`.
    #[param(default = 2_000)]
    pub(super) timeout_ms: Option<u64>,
    #[param(schema_with = levels)]
    pub(super) consistency: Option<String>,
}

fn levels() -> ObjectBuilder {
    let about = "The nodes that take part in the request.";
    one_of(&["one", "quorum", "all"]).default(Some("one".into())).description(Some(about))
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum End {
    Start,
    #[default]
    End,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, ToSchema)]
#[serde(rename_all = "lowercase")]
pub(super) enum Order {
    #[default]
    Ascending,
    Descending,
}

/// The largest size of a key, in bytes.
pub(super) const MAX_KEY_BYTES: usize = 1 << 10;
/// The longest timeout that a client can set for other nodes, and the default.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
const USUAL_WAIT: Duration = Duration::from_secs(2);

/// The path, the parameters and the headers of a request.
#[derive(Clone, Debug)]
pub(super) struct RequestParts {
    path: String,
    query: Option<String>,
    pub(super) params: Params,
    pub(super) seen: SessionToken,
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
}

impl FromRequestParts<Node> for RequestParts {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &Node) -> Result<Self, ApiError> {
        let Query(params) = Query::<Params>::try_from_uri(&parts.uri).map_err(|error| {
            ApiError::bad("wrong_parameter", error.body_text(), "GET /openapi.json lists the parameters")
        })?;
        // A request occupies a connection while it waits.
        let max_wait = params.timeout_ms.map_or(USUAL_WAIT, Duration::from_millis).min(MAX_TIMEOUT);
        let level = params.consistency.as_deref().map_or(Some(Consistency::One), Consistency::named);
        let level = level.ok_or_else(|| {
            ApiError::bad("wrong_parameter", "there is no such consistency level", "use one, quorum or all")
        })?;
        let (seen, over) = (SessionToken::read(&parts.headers)?, token_of(&parts.headers)?);
        // A request may be forwarded to another node, which needs both as they were sent.
        let (path, query) = (parts.uri.path().into(), parts.uri.query().map(Into::into));
        let (method, observed, requests) = (parts.method.clone(), OnceLock::new(), Arc::default());
        Ok(RequestParts { path, query, params, seen, max_wait, level, method, observed, over, requests })
    }
}

impl RequestParts {
    pub(super) fn with(self, requests: impl Into<Arc<[Request]>>) -> Self {
        RequestParts { requests: requests.into(), ..self }
    }

    /// Returns the names in the path after `/v1/` and the type of the resource. Only the last one
    /// may contain a slash.
    pub(super) fn names<const N: usize>(&self) -> Result<[Vec<u8>; N], ApiError> {
        names(&self.path)
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the parameters as they were sent, with the question mark.
    pub(super) fn query(&self) -> String {
        self.query.as_ref().map(|query| format!("?{query}")).unwrap_or_default()
    }
}

/// Returns the last parts of a path such as `/v1/sets/{key}/{member}`. In every part but the last,
/// a slash is written as `%2F`.
pub(super) fn names<const N: usize>(path: &str) -> Result<[Vec<u8>; N], ApiError> {
    // The first parts are empty, `v1`, and the resource.
    let mut parts = path.splitn(3 + N, '/').skip(3);
    let mut names = [(); N].map(|()| Vec::new());
    for name in &mut names {
        let part = parts.next().ok_or_else(ApiError::no_such_address)?;
        // Keys are bytes, so the decoded name need not be UTF-8.
        *name = percent_decode_str(part).collect();
        check(name)?;
    }
    Ok(names)
}

/// Checks the length of a key.
pub(super) fn check(key: &[u8]) -> Result<(), ApiError> {
    if key.len() <= MAX_KEY_BYTES {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::URI_TOO_LONG,
        "key_too_long",
        format!("a key has at most {MAX_KEY_BYTES} bytes"),
        "shorten the key, and put the rest into the value",
    ))
}

impl Params {
    /// Returns the time until a key expires in milliseconds, or `NEVER`.
    pub(super) fn lifetime(&self) -> Result<u64, ApiError> {
        use crate::keyspace::entry::{LATEST, NEVER};

        let Some(seconds) = self.expires else { return Ok(NEVER) };
        let millis = (seconds * 1_000.0).round();
        // Half of the latest expiry leaves room for the present time.
        if millis >= 1.0 && millis < LATEST as f64 / 2.0 {
            return Ok(millis as u64);
        }
        Err(ApiError::bad(
            "wrong_expiry",
            "the time until a key expires must be more than 0 seconds",
            "use `?expires=60`",
        ))
    }
}

/// Returns a token as an `ETag`.
pub(super) fn tag(token: &Version) -> HeaderValue {
    // An `ETag` is quoted, and its characters are restricted. So the version is written in
    // hexadecimal digits.
    let tag = HeaderValue::try_from(format!("\"{}\"", hex(&token.encode())));
    tag.unwrap_or_else(|_| HeaderValue::from_static(""))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

pub(super) fn unhex(digits: &[u8]) -> Option<Vec<u8>> {
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()).collect()
}

fn token_of(headers: &HeaderMap) -> Result<Option<Version>, ApiError> {
    headers.get(IF_MATCH).map(|tag| read_tag(tag.as_bytes())).transpose()
}

/// Reads the token in an `ETag`.
pub(super) fn read_tag(tag: &[u8]) -> Result<Version, ApiError> {
    let digits = tag.strip_prefix(b"\"").and_then(|tag| tag.strip_suffix(b"\"")).unwrap_or_default();
    let token = unhex(digits).and_then(|bytes| Version::decode(&bytes).ok());
    token.ok_or_else(|| {
        ApiError::bad(
            "wrong_token",
            "If-Match: this is not an ETag of this store",
            "send the ETag of an answer as it came",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_bytes_and_the_last_one_may_have_slashes() {
        let all = |path| {
            names::<2>(path).ok().map(|names| names.map(|name| String::from_utf8_lossy(&name).into_owned()))
        };
        assert_eq!(all("/v1/sets/a%2Fb/c/d%20e"), Some(["a/b".into(), "c/d e".into()]));
        assert_eq!(all("/v1/sets/a/"), Some(["a".into(), String::new()]));
        assert_eq!(all("/v1/sets/a"), None);
        assert_eq!(names::<1>("/v1/keys/%ff/").ok(), Some([b"\xff/".to_vec()]));
        assert!(names::<1>(&format!("/v1/keys/{}", "k".repeat(MAX_KEY_BYTES + 1))).is_err());
    }
}
