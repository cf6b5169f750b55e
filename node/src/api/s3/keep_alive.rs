//! Keeps the connection alive during a long copy, or the completion of a large upload.
//!
//! ```text
//! 200 OK   <?xml …?>   space   space   …   <CopyObjectResult>, or the connection is cut
//! ```
//!
//! Amazon puts a late error in such a body. Some clients take that for a success, and a move then deletes its
//! source. So the answer begins only shortly before a client would time out, and an error never completes it.

use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONNECTION, CONTENT_TYPE, USER_AGENT};
use axum::http::{Extensions, Version};
use axum::response::{IntoResponse, Response};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::mpsc;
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

/// The fate of an operation whose client leaves after an early answer.
#[derive(Clone, Copy)]
pub(super) enum OnDisconnect {
    /// The client may have taken the status for the result.
    Finish,
    /// The operation is of no use without the rest of the answer.
    Cancel,
}

/// The wait of a request for its answer.
pub(super) struct KeepAlive {
    allowed: mpsc::Receiver<OnDisconnect>,
    delay: Duration,
}

impl KeepAlive {
    /// Gives a request the extension through which its operation [allows](Self::allow) an early answer.
    pub(super) fn new(request: &mut Request) -> Self {
        let (sender, allowed) = mpsc::channel(1);
        // In HTTP/1.0, a body that is cut off looks complete.
        if request.version() == Version::HTTP_11 {
            request.extensions_mut().insert(sender);
        }
        let is_cpp =
            text(request.headers(), USER_AGENT.as_str()).is_some_and(|it| it.contains("aws-sdk-cpp"));
        KeepAlive { allowed, delay: if is_cpp { CPP_DELAY } else { DELAY } }
    }

    /// Records that the operation has accepted its request, and will now read a content of a size.
    pub(super) fn allow(extensions: &Extensions, size: u64, on_disconnect: OnDisconnect) {
        if let Some(sender) = extensions.get::<mpsc::Sender<_>>().filter(|_| size >= MIN_CONTENT_BYTES) {
            _ = sender.try_send(on_disconnect);
        }
    }

    /// Returns the answer of the operation, or an early one that ends with its body.
    pub(super) async fn run(mut self, answer: impl Future<Output = Response> + Send + 'static) -> Response {
        let mut answer = Box::pin(answer);
        let late = async {
            let on_disconnect = self.allowed.recv().await?;
            sleep(self.delay).await;
            Some(on_disconnect)
        };
        let on_disconnect = tokio::select! {
            biased;
            answer = &mut answer => return answer,
            Some(on_disconnect) = late => on_disconnect,
        };
        let root = root_element(answer);
        let root = match on_disconnect {
            OnDisconnect::Finish => tokio::spawn(root).map(|root| root.map_err(axum::Error::new)?).boxed(),
            OnDisconnect::Cancel => root.boxed(),
        };
        let rest = stream::unfold(Some(root), |pending| async {
            let mut pending = pending?;
            Some(match timeout(INTERVAL, &mut pending).await {
                Ok(root) => (root, None),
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

    use super::OnDisconnect::{Cancel, Finish};
    use super::*;

    /// Runs an operation that takes some milliseconds. The receiver learns of its end.
    async fn run(
        agent: &str,
        size: u64,
        millis: u64,
        status: u16,
        on_disconnect: OnDisconnect,
    ) -> (Response, oneshot::Receiver<()>) {
        let mut request = Request::builder().header(USER_AGENT, agent).body(Body::empty()).unwrap();
        let (keep_alive, (end, ended)) = (KeepAlive::new(&mut request), oneshot::channel());
        let operation = async move {
            KeepAlive::allow(request.extensions(), size, on_disconnect);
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
            assert_eq!(
                run(agent, size, millis, 503, Finish).await.0.status(),
                status,
                "{agent}, {millis} ms"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_early_answer_is_completed_only_by_a_success() {
        for (status, body) in [(200, Some([DECLARATION, b"    <Root/>"].concat())), (503, None)] {
            for on_disconnect in [Finish, Cancel] {
                let (answer, _) = run("", MIN_CONTENT_BYTES, 21_100, status, on_disconnect).await;
                assert_eq!(to_bytes(answer.into_body(), 1_000).await.ok().map(Vec::from), body);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_operation_chooses_whether_it_outlives_its_client() {
        for (on_disconnect, ends) in [(Finish, true), (Cancel, false)] {
            let (answer, ended) = run("", MIN_CONTENT_BYTES, 30_000, 200, on_disconnect).await;
            drop(answer);
            assert_eq!(ended.await.is_ok(), ends);
        }
    }
}
