//! Errors. All have one form: a status, a code for programs, a message, and advice.

use std::borrow::Cow;

use axum::http::header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::json;
use crate::error::Error;

/// The reason why a request was not executed. Nothing was written, unless the message says
/// otherwise.
#[derive(Clone)]
pub(crate) struct ApiError {
    status: StatusCode,
    /// The code, which programs can compare. It does not change.
    code: &'static str,
    message: Cow<'static, str>,
    /// Advice for the client.
    help: Cow<'static, str>,
    header: Option<Box<(HeaderName, HeaderValue)>>,
}

/// The body of an error.
#[derive(Serialize, ToSchema)]
pub(super) struct ErrorBody<'a> {
    /// Always `error`.
    status: &'a str,
    message: &'a str,
    /// The kind of the problem, for programs.
    code: &'a str,
    /// The remedy that the client can try.
    help: &'a str,
}

impl ApiError {
    pub(crate) fn new(
        status: StatusCode,
        code: &'static str,
        message: impl Into<Cow<'static, str>>,
        help: impl Into<Cow<'static, str>>,
    ) -> Self {
        ApiError { status, code, message: message.into(), help: help.into(), header: None }
    }

    pub(crate) fn bad(
        code: &'static str,
        message: impl Into<Cow<'static, str>>,
        help: impl Into<Cow<'static, str>>,
    ) -> Self {
        ApiError::new(StatusCode::BAD_REQUEST, code, message, help)
    }

    pub(super) fn no_such_key() -> Self {
        ApiError::new(
            StatusCode::NOT_FOUND,
            "not_found",
            "there is no such key",
            "list the keys with GET /v1/keys; another node may have it already: send its Rejoin-Token",
        )
    }

    pub(crate) fn no_such_address() -> Self {
        ApiError::new(
            StatusCode::NOT_FOUND,
            "no_such_address",
            "there is no such address",
            "GET /openapi.json lists them",
        )
    }

    pub(super) fn wrong_method(allow: &'static str) -> Self {
        let error = ApiError::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "wrong_method",
            "this address has no such method",
            format!("use {allow}"),
        );
        error.with_header((ALLOW, HeaderValue::from_static(allow)))
    }

    pub(super) fn busy(message: &'static str) -> Self {
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "busy", message, "try again in a second")
    }

    pub(super) fn too_many_connections() -> Self {
        let help = "close some, or ask another node";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "busy", "too many connections", help)
    }

    /// Returns the error for an answer that the [budget](crate::db::budget) has no room for.
    pub(super) fn too_long() -> Self {
        let message = "the answer needs more memory than is free for requests";
        let help = "try again, or ask for less: with `?limit=`, or with `Accept: application/octet-stream`";
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "busy", message, help)
    }

    pub(super) fn with_header(self, header: (HeaderName, HeaderValue)) -> Self {
        ApiError { header: Some(Box::new(header)), ..self }
    }

    pub(super) fn status(&self) -> StatusCode {
        self.status
    }

    pub(super) fn body(&self) -> String {
        let body = ErrorBody { status: "error", message: &self.message, code: self.code, help: &self.help };
        serde_json::to_string(&body).unwrap_or_default()
    }

    /// Adds the place of the error before its message, such as the number of a request in a batch.
    pub(super) fn in_place(mut self, place: &str) -> Self {
        self.message = format!("{place}: {}", self.message).into();
        self
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        let (status, code, help) = match error {
            Error::RequestTooLarge => return ApiError::too_long(),
            Error::WrongType => (
                StatusCode::CONFLICT,
                "wrong_type",
                "GET /v1/keys?prefix=KEY returns its type; DELETE the key, or choose another one",
            ),
            // These depend on the present value, so the same request may succeed later.
            Error::NotInteger
            | Error::NotNumber
            | Error::NotHyperLogLog
            | Error::DamagedHyperLogLog
            | Error::FieldNotInteger
            | Error::FieldNotNumber
            | Error::Overflow
            | Error::NotFinite
            | Error::ScoreNotNumber => {
                (StatusCode::CONFLICT, "impossible", "nothing was written: read the key first")
            }
            Error::Stale => (StatusCode::PRECONDITION_FAILED, "stale", "read the key again"),
            Error::NotEnough { .. } => (
                StatusCode::CONFLICT,
                "not_enough",
                "if there are more, other nodes were asked for a part of theirs: try again in a moment",
            ),
            // This status tells clients that a later attempt may succeed.
            Error::MemoryFull | Error::WriteTooLarge | Error::DiskFailed(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "no_room",
                "nothing was written: free disk space or memory on this node, or ask another node",
            ),
            Error::Retired | Error::Returning => {
                (StatusCode::SERVICE_UNAVAILABLE, "retired", "nothing was written: ask another node")
            }
            Error::Behind => (StatusCode::SERVICE_UNAVAILABLE, "behind", "try again, or ask another node"),
            Error::Starting => (
                StatusCode::SERVICE_UNAVAILABLE,
                "behind",
                "try again, ask another node, or wait longer with `?timeout_ms=`",
            ),
            Error::TokenAhead => (
                StatusCode::SERVICE_UNAVAILABLE,
                "behind",
                "try again, ask another node, or wait longer with `?timeout_ms=`; drop a token that no node meets",
            ),
            Error::Busy => (StatusCode::TOO_MANY_REQUESTS, "busy", "try again in a second"),
            Error::NoLevelAll => {
                (StatusCode::BAD_REQUEST, "wrong_parameter", "ask with `?consistency=quorum`")
            }
            Error::NotLoaded(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "closed", "try again, or ask another node")
            }
            Error::NoQuorum(_) => (
                StatusCode::GATEWAY_TIMEOUT,
                "no_quorum",
                "start the missing nodes, or ask with `?consistency=one`",
            ),
            // If a client repeated an increment after these, it would count twice.
            Error::Unconfirmed(_) => (StatusCode::GATEWAY_TIMEOUT, "no_quorum", "it need not be sent again"),
            Error::NotStored(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "not_stored",
                "the write will be stored and sent once the disk works again",
            ),
            Error::NoGroup | Error::NeedsLinks => {
                (StatusCode::CONFLICT, "no_group", "see `rejoin strong init --help`")
            }
            Error::NoLeader
            | Error::NoStrongKeys
            | Error::StrongDamaged
            | Error::StrongStopped(_)
            | Error::OtherVersion
            | Error::NotLeader => {
                (StatusCode::SERVICE_UNAVAILABLE, "no_quorum", "try again, or ask another node")
            }
            Error::Unknown => {
                (StatusCode::GATEWAY_TIMEOUT, "unknown", "read the key before you repeat the write")
            }
            Error::EntryTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large", "write less at a time"),
            Error::Stopping | Error::Stopped => {
                (StatusCode::SERVICE_UNAVAILABLE, "stopped", "start the node, or ask another one")
            }
        };
        let prefix = match error {
            Error::NotLoaded(_) | Error::NoQuorum(_) | Error::NoLeader => "nothing was done: ",
            Error::Unknown => "it may be done: ",
            _ => "",
        };
        ApiError::new(status, code, format!("{prefix}{error}"), help)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = json(self.status, self.body());
        let headers = response.headers_mut();
        match self.status {
            StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
                // Clients that repeat requests by themselves wait this long.
                headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
            }
            StatusCode::UNAUTHORIZED => {
                headers.insert(
                    // With this header, a browser asks its user for the password.
                    WWW_AUTHENTICATE,
                    HeaderValue::from_static("Basic realm=\"rejoin\", charset=\"UTF-8\""),
                );
            }
            _ => {}
        }
        headers.extend(self.header.map(|header| *header));
        response
    }
}
