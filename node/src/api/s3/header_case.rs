//! Header names in Amazon's spelling. HTTP ignores their case, but some clients of S3 do not: without `ETag`,
//! htslib aborts its upload, and still reports success.

use std::cell::Cell;
use std::future::ready;
use std::sync::LazyLock;

use axum::http::{Extensions, Request};
use axum::response::Response;
use futures_util::FutureExt;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{join, sink};

/// All other names, such as those of `x-amz-*`, are in lower case.
const NAMES: &str = "Accept-Ranges Cache-Control Connection Content-Disposition Content-Encoding Content-Language \
    Content-Length Content-Range Content-Type Date ETag Expires Last-Modified Location Retry-After";

/// The private extension by which `hyper` spells names. It creates one only for a message that it has parsed.
static SPELLING: LazyLock<Extensions> = LazyLock::new(|| {
    let request = format!("GET / HTTP/1.1\r\n{}: 0\r\n\r\n", NAMES.replace(' ', ": 0\r\n"));
    let parsed = Cell::new(Extensions::new());
    let service = service_fn(|request: Request<_>| {
        parsed.set(request.into_parts().0.extensions);
        ready(Ok::<Response, !>(Response::default()))
    });
    let stream = TokioIo::new(join(request.as_bytes(), sink()));
    let mut server = Builder::new();
    _ = server
        .preserve_header_case(true)
        .header_read_timeout(None)
        .serve_connection(stream, service)
        .now_or_never();
    parsed.take()
});

pub(super) fn apply(mut response: Response) -> Response {
    response.extensions_mut().extend(SPELLING.clone());
    response
}
