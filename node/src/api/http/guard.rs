//! The check of each request: it must have the password. On a node without one, it must come from a
//! program on this machine.

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use subtle::ConstantTimeEq;

use super::documents::SYNC;
use super::{ApiError, Node};
use crate::peers::PATH;
use crate::peers::strangers::Visitor;

/// Returns true if a host name stands for this machine.
pub(crate) fn is_this_machine(host: &str) -> bool {
    ["localhost", "127.0.0.1", "[::1]"].contains(&host)
}

pub(super) fn guard(node: &Node, visitor: &Visitor, request: &Request) -> Result<(), ApiError> {
    let password = node.password.as_deref();
    if !visitor.is_authenticated() && password.is_some_and(|password| knows(request.headers(), password)) {
        visitor.authenticate();
    }
    check(request.headers(), request.uri().path(), password)
}

fn check(headers: &HeaderMap, path: &str, password: Option<&str>) -> Result<(), ApiError> {
    // The hub has its own list of origins, and gives nothing without a token.
    if path == SYNC {
        return Ok(());
    }
    let host = text(headers, HOST).unwrap_or_default();
    // A page of another origin can make a browser send requests, and the browser adds the password
    // that it knows.
    let is_of_page = text(headers, ORIGIN).is_some_and(|origin| {
        let from = origin.strip_prefix("http://").or_else(|| origin.strip_prefix("https://"));
        from != Some(host)
    });
    // The name of such a page may also resolve to this machine (DNS rebinding). Then the origin
    // matches the host. The browser knows no password for that name, so only nodes without a
    // password need this check.
    let name = host.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).map_or(host, |(name, _)| name);
    // Health checks reveal nothing, and those of HAProxy name no host.
    let is_health_check = path.starts_with("/health/");
    if is_of_page || password.is_none() && !is_this_machine(name) && !is_health_check {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "forbidden",
            "only programs on this machine may ask, as http://localhost",
            "use http://localhost with the port of the node",
        ));
    }
    // Nodes authenticate each other with the secret, after the upgrade.
    let is_open = is_health_check || path == PATH;
    if is_open || password.is_none_or(|password| knows(headers, password)) {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::UNAUTHORIZED,
        "unauthorized",
        "this node has a password",
        "send `Authorization: Bearer PASSWORD`, or Basic with the user `default`: `curl -u default:PASSWORD`",
    ))
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).map(|value: &HeaderValue| value.to_str().unwrap_or("?"))
}

fn knows(headers: &HeaderMap, password: &str) -> bool {
    let Some((scheme, proof)) = text(headers, AUTHORIZATION).and_then(|value| value.split_once(' ')) else {
        return false;
    };
    if scheme.eq_ignore_ascii_case("bearer") {
        // The time of the comparison must not depend on how many characters are right.
        return proof.trim().as_bytes().ct_eq(password.as_bytes()).into();
    }
    let basic = scheme.eq_ignore_ascii_case("basic").then(|| STANDARD.decode(proof.trim()).ok()).flatten();
    basic.is_some_and(|pair| pair.ct_eq(format!("default:{password}").as_bytes()).into())
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;

    use super::*;

    fn status(path: &str, password: Option<&str>, headers: &[(HeaderName, &'static str)]) -> u16 {
        let headers =
            headers.iter().map(|(name, value)| (name.clone(), HeaderValue::from_static(value))).collect();
        check(&headers, path, password).map_or_else(|error| error.into_response().status().as_u16(), |()| 200)
    }

    #[test]
    fn without_a_password_only_this_machine_may_ask() {
        for (host, status_of) in [
            ("localhost:5000", 200),
            ("127.0.0.1", 200),
            ("[::1]:5000", 200),
            ("[::1]", 200),
            ("example.org:5000", 403),
            ("localhost.example.org", 403),
            ("", 403),
        ] {
            assert_eq!(status("/", None, &[(HOST, host)]), status_of, "{host}");
        }
        assert_eq!(["/health/ready", "/metrics"].map(|path| status(path, None, &[])), [200, 403]);
        let from = |origin| status("/", None, &[(HOST, "localhost:5000"), (ORIGIN, origin)]);
        assert_eq!(["http://localhost:5000", "http://localhost:80", "null"].map(from), [200, 403, 403]);
    }

    #[test]
    fn with_a_password_those_may_ask_that_know_it() {
        let with = |proof| status("/write", Some("tea"), &[(HOST, "shop:5000"), (AUTHORIZATION, proof)]);
        assert_eq!(["Bearer tea", "bearer tea", "Basic ZGVmYXVsdDp0ZWE="].map(with), [200; 3]);
        assert_eq!(["Bearer te", "Basic ZGVmYXVsdDp0ZQ==", "Basic ?", "tea", ""].map(with), [401; 5]);
        assert_eq!(status("/health/live", Some("tea"), &[(HOST, "shop:5000")]), 200);
        let foreign = [(HOST, "shop:5000"), (ORIGIN, "http://example.org"), (AUTHORIZATION, "Bearer tea")];
        assert_eq!(status("/write", Some("tea"), &foreign), 403);
    }
}
