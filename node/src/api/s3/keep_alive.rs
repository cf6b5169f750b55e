//! Keeps the connection alive during a long copy, or the completion of a large upload.
//!
//! ```text
//! 200 OK   <?xml …?>   space   space   …   <CopyObjectResult>, or the connection is cut
//! ```
//!
//! Amazon puts a late error in such a body. Some clients take that for a success, and a move then deletes its
//! source. So the answer begins only shortly before a client would time out, and an error never completes it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::header::{CONNECTION, CONTENT_TYPE, USER_AGENT};
use axum::http::{Extensions, HeaderMap};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, stream};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::headers::text;

/// The size of a content from which on its request may be answered early.
const MIN_CONTENT_BYTES: u64 = 64 << 20;
/// The time until that answer begins. Most clients wait for at least 30 s.
const DELAY: Duration = Duration::from_secs(20);
/// The same for Amazon's SDK for C++, and so Arrow, which gives up after three seconds without a byte.
const CPP_DELAY: Duration = Duration::from_secs(1);
/// The time between two spaces.
const INTERVAL: Duration = Duration::from_millis(250);
const DECLARATION: &[u8] = br#"<?xml version="1.0" encoding="UTF-8"?>"#;

/// An extension of a request, through which its operation allows an early answer.
#[derive(Clone)]
pub(super) struct KeepAlive {
    allowed: Arc<Notify>,
    delay: Duration,
}

impl KeepAlive {
    pub(super) fn new(request: &HeaderMap) -> Self {
        let is_cpp = text(request, USER_AGENT.as_str()).is_some_and(|agent| agent.contains("aws-sdk-cpp"));
        KeepAlive { allowed: Arc::default(), delay: if is_cpp { CPP_DELAY } else { DELAY } }
    }

    /// Records that the operation has accepted its request, and will now read a content of a size.
    pub(super) fn allow(extensions: &Extensions, size: u64) {
        if let Some(KeepAlive { allowed, .. }) = extensions.get().filter(|_| size >= MIN_CONTENT_BYTES) {
            allowed.notify_one();
        }
    }

    /// Returns the answer of the operation, or an early one that ends with its body.
    pub(super) async fn run(self, answer: impl Future<Output = Response> + Send + 'static) -> Response {
        let mut answer = Box::pin(answer);
        let is_late = async {
            self.allowed.notified().await;
            sleep(self.delay).await;
        };
        tokio::select! {
            biased;
            answer = &mut answer => return answer,
            () = is_late => {}
        }
        // A client that reads only the status leaves now, which must not cancel the operation.
        let rest = stream::unfold(Some(tokio::spawn(root_element(answer))), |pending| async {
            let mut pending = pending?;
            Some(match timeout(INTERVAL, &mut pending).await {
                Ok(root) => (root.map_err(axum::Error::new).flatten(), None),
                Err(_) => (Ok(Bytes::from_static(b" ")), Some(pending)),
            })
        });
        let body = Body::from_stream(stream::iter([Ok(Bytes::from_static(DECLARATION))]).chain(rest));
        // The real answer may have to end the connection.
        ([(CONTENT_TYPE, "application/xml"), (CONNECTION, "close")], body).into_response()
    }
}

/// Returns the XML of a successful answer without its declaration. An error cuts the connection.
async fn root_element(answer: impl Future<Output = Response>) -> Result<Bytes, axum::Error> {
    let (head, body) = answer.await.into_parts();
    let mut xml = to_bytes(body, usize::MAX).await?;
    let root = if xml.starts_with(DECLARATION) { xml.split_off(DECLARATION.len()) } else { xml };
    if head.status.is_success() {
        return Ok(root);
    }
    let error = String::from_utf8_lossy(&root);
    tracing::warn!(?error, "a long copy or completion has failed, and its connection is cut");
    Err(axum::Error::new(head.status.to_string()))
}

#[cfg(test)]
mod tests {
    use axum::http::StatusCode;
    use tokio::sync::oneshot;

    use super::*;

    /// Runs an operation that takes some milliseconds. The receiver learns of its end.
    async fn run(agent: &str, size: u64, millis: u64, status: u16) -> (Response, oneshot::Receiver<()>) {
        let keep_alive = KeepAlive::new(&HeaderMap::from_iter([(USER_AGENT, agent.parse().unwrap())]));
        let (mut extensions, (end, ended)) = (Extensions::new(), oneshot::channel());
        extensions.insert(keep_alive.clone());
        let operation = async move {
            KeepAlive::allow(&extensions, size);
            sleep(Duration::from_millis(millis)).await;
            _ = end.send(());
            (StatusCode::from_u16(status).unwrap(), [DECLARATION, b"<Root/>"].concat()).into_response()
        };
        (keep_alive.run(operation).await, ended)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_request_for_a_large_content_is_answered_early() {
        for (agent, size, millis, status) in [
            ("aws-sdk-cpp/1.11", MIN_CONTENT_BYTES, 900, 503),
            ("aws-sdk-cpp/1.11", MIN_CONTENT_BYTES, 1_100, 200),
            ("object_store", MIN_CONTENT_BYTES, 19_000, 503),
            ("object_store", MIN_CONTENT_BYTES, 21_000, 200),
            ("object_store", MIN_CONTENT_BYTES - 1, 99_000, 503),
        ] {
            assert_eq!(run(agent, size, millis, 503).await.0.status(), status, "{agent}, {millis} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_answer_is_completed_only_by_a_success() {
        for (status, body) in [(200, Some([DECLARATION, b"    <Root/>"].concat())), (503, None)] {
            let (answer, _) = run("", MIN_CONTENT_BYTES, 21_100, status).await;
            assert_eq!(to_bytes(answer.into_body(), 1_000).await.ok().map(Vec::from), body);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_goes_on_if_its_client_leaves_after_the_status() {
        let (answer, ended) = run("", MIN_CONTENT_BYTES, 30_000, 200).await;
        drop(answer);
        assert_eq!(ended.await, Ok(()));
    }
}
