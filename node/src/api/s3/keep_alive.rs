//! Keeps the connection alive during a long copy, or the completion of a large upload. Amazon's SDK for C++, and
//! so Arrow, gives up after three seconds without a byte.
//!
//! ```text
//! 200 OK   <?xml …?>   space   space   …   <CopyObjectResult>, or <Error>
//! ```
//!
//! Amazon does the same, so its clients look for an error in such a body. Simple ones may not, and therefore
//! a request for a small content, or one that fails early, always gets its real status.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::Extensions;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The size of a content from which on its request may be answered early.
const MIN_CONTENT_BYTES: u64 = 64 << 20;
/// The time until that answer begins, and the time between its spaces.
const DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(250);
const DECLARATION: &[u8] = br#"<?xml version="1.0" encoding="UTF-8"?>"#;

/// An extension of a request, through which its operation allows an early answer.
#[derive(Clone, Default)]
pub(super) struct KeepAlive(Arc<Notify>);

impl KeepAlive {
    /// Records that the operation has accepted its request, and will now read a content of a size.
    pub(super) fn allow(extensions: &Extensions, size: u64) {
        if let Some(KeepAlive(allowed)) = extensions.get().filter(|_| size >= MIN_CONTENT_BYTES) {
            allowed.notify_one();
        }
    }

    /// Returns the answer of the operation, or an early one that ends with its body.
    pub(super) async fn run(self, answer: impl Future<Output = Response> + Send + 'static) -> Response {
        let mut answer = Box::pin(answer);
        let is_late = async {
            self.0.notified().await;
            sleep(DELAY).await;
        };
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            () = is_late => {}
        }
        let rest = stream::unfold(Some(answer), |pending| async {
            let mut pending = pending?;
            Some(match timeout(INTERVAL, &mut pending).await {
                Ok(answer) => (root_element(answer).await, None),
                Err(_) => (Ok(Bytes::from_static(b" ")), Some(pending)),
            })
        });
        let body = Body::from_stream(stream::iter([Ok(Bytes::from_static(DECLARATION))]).chain(rest));
        // The real answer may have to end the connection.
        ([(CONTENT_TYPE, "application/xml"), (CONNECTION, "close")], body).into_response()
    }
}

/// Returns the XML of an answer without its declaration. Fails if there is none, which cuts the connection.
async fn root_element(answer: Response) -> Result<Bytes, axum::Error> {
    let mut xml = to_bytes(answer.into_body(), usize::MAX).await?;
    let root = if xml.starts_with(DECLARATION) { xml.split_off(DECLARATION.len()) } else { xml };
    if root.is_empty() { Err(axum::Error::new("the answer has no body")) } else { Ok(root) }
}

#[cfg(test)]
mod tests {
    use s3s::s3_error;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_request_for_a_large_content_is_answered_early() {
        for (size, millis, status, spaces) in [
            (MIN_CONTENT_BYTES, 2_100, 200, 4),
            (MIN_CONTENT_BYTES, 900, 503, 0),
            (MIN_CONTENT_BYTES - 1, 9_000, 503, 0),
        ] {
            let (keep_alive, mut extensions) = (KeepAlive::default(), Extensions::new());
            extensions.insert(keep_alive.clone());
            let operation = async move {
                KeepAlive::allow(&extensions, size);
                sleep(Duration::from_millis(millis)).await;
                s3_error!(SlowDown).to_http_response().unwrap().map(Body::new)
            };
            let answer = keep_alive.run(operation).await;
            assert_eq!(answer.status(), status);
            let expected =
                [DECLARATION, &b" ".repeat(spaces), b"<Error><Code>SlowDown</Code></Error>"].concat();
            assert_eq!(to_bytes(answer.into_body(), 1_000).await.unwrap(), expected);
        }
    }
}
