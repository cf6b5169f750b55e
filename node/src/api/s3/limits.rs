//! The bounds on the bodies of requests. `s3s` buffers an XML body, and each signed chunk of an
//! `aws-chunked` one.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, Bytes, HttpBody};
use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt, stream};
use s3s::crypto::{Checksum, Md5, Sha256};
use s3s::{S3Error, S3Result, s3_error};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use super::checksum::{self, ALGORITHMS};
use super::headers::{is_aws_chunked, length, text};
use super::needs_reference;
use crate::hex::hex;
use crate::peers::strangers::ConnectionPermit;

/// The largest XML body, and the largest signed chunk of an `aws-chunked` one.
pub(super) const MAX_BUFFERED_BYTES: usize = 16 << 20;
/// The XML body or chunk that the first lease of a request covers. boto3 sends chunks of this size, and most others less.
pub(super) const USUAL_BUFFERED_BYTES: usize = 1 << 20;
/// The maximum number of tags in an XML body, enough for 10,000 parts. An empty element takes 50 times its size.
const MAX_TAGS: usize = 100_000;
/// The size below which a frame is copied. Otherwise it would keep a whole buffer of the connection in memory.
const MIN_SHARED_BYTES: usize = 32 << 10;
/// The bounds of a [share](Budget::share_of) of the memory, and the size of the bodies that need none.
const BUDGET_BYTES: [u64; 2] = [64 << 20, 256 << 20];
const FREE_BYTES: usize = 64 << 10;
/// The longest wait for a lease, and for the next [`MIN_PROGRESS_BYTES`] of a body.
const TIMEOUT: Duration = Duration::from_secs(30);
const MIN_PROGRESS_BYTES: usize = 16 << 10;
/// The number of [`Guests`] up to which they are kept alive. Each could send 400 kB of a head without any signature.
const MAX_IDLE_GUESTS: usize = 32;

/// The memory for one kind of buffers of running requests.
#[derive(Clone)]
pub(super) struct Budget(Arc<Semaphore>);

impl Budget {
    pub(super) fn new(bytes: usize) -> Self {
        Budget(Arc::new(Semaphore::new(bytes)))
    }

    /// Takes a sixteenth of the node's limit.
    pub(super) fn share_of(memory: Option<u64>) -> Self {
        Budget::new((memory.unwrap_or(u64::MAX) / 16).clamp(BUDGET_BYTES[0], BUDGET_BYTES[1]) as usize)
    }

    pub(super) async fn lease(&self, bytes: usize) -> S3Result<Option<OwnedSemaphorePermit>> {
        if bytes <= FREE_BYTES {
            return Ok(None);
        }
        let permit = timeout(TIMEOUT, self.0.clone().acquire_many_owned(bytes as u32)).await;
        permit.map(Result::ok).map_err(|_| s3_error!(SlowDown, "too many such requests are running"))
    }
}

/// The connections that have used a presigned URL. A limit on their number leaves room for signed requests.
pub(super) struct Guests {
    places: Arc<Semaphore>,
    max: usize,
}

impl Guests {
    /// Takes half of the port's connections.
    pub(super) fn new(max_connections: usize) -> Self {
        let max = max_connections.div_ceil(2);
        Guests { places: Arc::new(Semaphore::new(max)), max }
    }

    pub(super) fn admit(&self, permit: &ConnectionPermit) -> S3Result {
        if permit.get().is_none() {
            let place = self.places.clone().try_acquire_owned();
            _ = permit
                .set(place.map_err(|_| s3_error!(SlowDown, "too many connections use presigned URLs"))?);
        }
        Ok(())
    }

    /// Returns true if a connection must end after its answer.
    pub(super) fn must_close(&self, permit: &ConnectionPermit) -> bool {
        permit.get().is_some() && self.max - self.places.available_permits() > MAX_IDLE_GUESTS
    }
}

/// The state of the body of a request.
#[derive(Default)]
pub(super) struct Intake {
    /// The bytes that `s3s` has read, and has not passed on.
    buffered: AtomicUsize,
    /// The source of a second lease, which is taken only when more than [`USUAL_BUFFERED_BYTES`] have arrived.
    large_buffers: OnceLock<Budget>,
    /// The second lease of an XML body. Its parsed form lives as long as the request.
    xml_lease: OnceLock<Option<OwnedSemaphorePermit>>,
    /// The reason why the body was cut off. `s3s` would report an internal error.
    refusal: Mutex<Option<S3Error>>,
    /// For an XML body, the operation and the headers of its request.
    xml: Mutex<Option<(String, HeaderMap)>>,
    /// The authenticated body of a `DeleteObjects`, if `s3s` can parse it only in this form.
    resolved: Mutex<Option<String>>,
}

impl Intake {
    /// Has the body checked as a whole, before `s3s` parses it.
    pub(super) fn expect_xml(&self, operation: &str, headers: &HeaderMap) {
        _ = self.xml.lock().map(|mut xml| *xml = Some((operation.into(), headers.clone())));
    }

    pub(super) fn lease_large_buffer_from(&self, budget: &Budget) {
        _ = self.large_buffers.set(budget.clone());
    }

    /// Records that `s3s` has passed bytes on. It reads no more until it has passed on all of a chunk.
    pub(super) fn drain(&self) {
        self.buffered.store(0, Relaxed);
    }

    pub(super) fn take_refusal(&self) -> Option<S3Error> {
        self.refusal.lock().ok()?.take()
    }

    pub(super) fn take_resolved(&self) -> Option<String> {
        self.resolved.lock().ok()?.take()
    }

    /// Returns a body that fails if it breaks a limit.
    pub(super) fn limit(self: Arc<Self>, headers: &HeaderMap, body: Body) -> s3s::Body {
        if body.is_end_stream() {
            return s3s::Body::empty();
        }
        // The lease of the request is for the length that it names. `s3s` accepts a chunk beyond that length.
        let len = length(headers).unwrap_or(u64::MAX).min(MAX_BUFFERED_BYTES as u64) as usize;
        let slack = if is_aws_chunked(headers) { len + FREE_BYTES } else { usize::MAX };
        let max_buffered = len + len / 8 + slack.min(1 << 20);
        let frames = Frames {
            inner: body.into_data_stream(),
            intake: self,
            max_buffered,
            lease: None,
            deadline: None,
            progress: 0,
        };
        s3s::Body::http_body_unsync(Body::from_stream(stream::try_unfold(frames, async |mut frames| {
            match frames.next().await {
                Ok(bytes) => Ok(bytes.map(|bytes| (bytes, frames))),
                Err(refusal) => {
                    _ = frames.intake.refusal.lock().map(|mut slot| *slot = Some(refusal));
                    Err(io::Error::other("the body was refused"))
                }
            }
        })))
    }
}

struct Frames {
    inner: BodyDataStream,
    intake: Arc<Intake>,
    max_buffered: usize,
    /// The second lease, from the first large buffer on.
    lease: Option<OwnedSemaphorePermit>,
    /// The end of the present wait for progress, and the bytes since its beginning.
    deadline: Option<Instant>,
    progress: usize,
}

impl Frames {
    /// Returns the next bytes. An XML body comes in one piece, after it was checked.
    async fn next(&mut self) -> S3Result<Option<Bytes>> {
        let expected = self.intake.xml.lock().ok().and_then(|mut xml| xml.take());
        let Some((operation, headers)) = expected else { return self.next_frame().await };
        let mut xml = Vec::new();
        while let Some(bytes) = self.next_frame().await? {
            xml.extend_from_slice(&bytes);
        }
        _ = self.intake.xml_lease.set(self.lease.take());
        check_xml(&xml, &headers, &operation)?;
        if operation == "DeleteObjects" {
            _ = self.intake.resolved.lock().map(|mut resolved| *resolved = resolve_references(&xml));
        }
        Ok(Some(xml.into()))
    }

    async fn next_frame(&mut self) -> S3Result<Option<Bytes>> {
        // The lease precedes the wait, which a stalled client would spend with its last frame.
        if self.intake.buffered.load(Relaxed) > USUAL_BUFFERED_BYTES + USUAL_BUFFERED_BYTES / 8
            && let (Some(budget), None) = (self.intake.large_buffers.get(), &self.lease)
        {
            self.lease = budget.lease(self.max_buffered.min(MAX_BUFFERED_BYTES)).await?;
            // The client is not to blame for that wait.
            self.deadline = None;
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + TIMEOUT);
        let next = timeout_at(deadline, self.inner.next()).await;
        let Some(bytes) = next.map_err(|_| s3_error!(RequestTimeout, "the body arrives too slowly"))? else {
            return Ok(None);
        };
        let bytes =
            bytes.map_err(|_| s3_error!(IncompleteBody, "the connection has failed within the body"))?;
        // Each frame takes memory of its own.
        let cost = bytes.len() + 64;
        let buffered = self.intake.buffered.fetch_add(cost, Relaxed) + cost;
        if buffered > self.max_buffered {
            return Err(too_large());
        }
        self.progress += bytes.len();
        if self.progress >= MIN_PROGRESS_BYTES {
            (self.deadline, self.progress) = (None, 0);
        }
        Ok(Some(if bytes.len() < MIN_SHARED_BYTES { Bytes::copy_from_slice(&bytes) } else { bytes }))
    }
}

pub(super) fn too_large() -> S3Error {
    s3_error!(
        EntityTooLarge,
        "an XML body, and a signed chunk of an aws-chunked one, has at most 16 MiB, and the length of its request"
    )
}

fn check_xml(xml: &[u8], headers: &HeaderMap, operation: &str) -> S3Result {
    // `s3s` drops the text of a CDATA section, and would delete another key.
    if xml.split(|byte| *byte == b'<').count() > MAX_TAGS || xml.windows(3).any(|start| start == b"<![") {
        return Err(s3_error!(MalformedXML, "the XML has too many elements, or a CDATA section"));
    }
    // It also skips the elements that it does not know.
    if operation == "CreateBucket" && xml.windows(5).any(|tag| tag.starts_with(b"<Tag") && tag != b"<Tags") {
        return Err(s3_error!(NotImplemented, "this store does not implement tags"));
    }
    // `s3s` would report an internal error.
    let is_wrong = |sent: &str| match sent.len() {
        44 => sent != STANDARD.encode(Sha256::checksum(xml)),
        64 => !sent.eq_ignore_ascii_case(&hex(&Sha256::checksum(xml))),
        _ => false,
    };
    if text(headers, "x-amz-content-sha256").is_some_and(is_wrong) {
        return Err(s3_error!(BadDigest, "the body does not match its x-amz-content-sha256"));
    }
    // With an upload, `x-amz-checksum-*` is that of the object.
    let has_checksum = operation != "CompleteMultipartUpload";
    // The signature may cover these headers, and not the body.
    let is_right = |algorithm| {
        text(headers, &format!("x-amz-checksum-{algorithm}")).is_none_or(|sent| {
            let mut hasher = checksum::hasher(Some(algorithm));
            hasher.update(xml);
            checksum::finish(hasher).is_some_and(|(_, value)| value == sent)
        })
    };
    let has_md5 = headers.get("content-md5").is_none_or(|sent| *sent == STANDARD.encode(Md5::checksum(xml)));
    if !has_md5 || has_checksum && !ALGORITHMS.into_iter().all(is_right) {
        return Err(s3_error!(BadDigest, "the body does not match its MD5 or its checksum"));
    }
    Ok(())
}

/// Replaces the references that `s3s` refuses, if there are any: those to characters beyond U+FFFF, such as `&#128512;`,
/// and those to control characters, as our own lists have them.
fn resolve_references(xml: &[u8]) -> Option<String> {
    let resolve = |piece: &str| {
        let (number, rest) = piece.split_once(';')?;
        let code =
            number.strip_prefix('x').map_or_else(|| number.parse(), |hex| u32::from_str_radix(hex, 16));
        let character = char::from_u32(code.ok()?)?;
        let is_refused =
            character > '\u{ffff}' || needs_reference(character) && !matches!(character, '\0' | '\r');
        is_refused.then(|| format!("{character}{rest}"))
    };
    let mut pieces = str::from_utf8(xml).ok()?.split("&#");
    let mut resolved = pieces.next()?.to_owned();
    resolved.extend(pieces.map(|piece| resolve(piece).unwrap_or_else(|| format!("&#{piece}"))));
    (resolved.len() < xml.len()).then_some(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `s3s` would pass the first chunk on, and keep the rest of the frame while it waits for more.
    #[tokio::test]
    async fn a_frame_beyond_the_declared_length_is_refused_at_once() {
        let headers = [
            ("x-amz-content-sha256", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"),
            ("x-amz-decoded-content-length", "1"),
        ];
        let headers = headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let (intake, frame) =
            (Arc::new(Intake::default()), [&b"1\r\nX\r\n100000\r\n"[..], &vec![0; 400_000]].concat());
        let mut body = intake.clone().limit(&HeaderMap::from_iter(headers), frame.into());
        assert!(body.next().await.unwrap().is_err());
        assert_eq!(intake.take_refusal().unwrap().code().as_str(), "EntityTooLarge");
    }

    #[test]
    fn guests_leave_half_of_the_connections() {
        let (guests, [first, second, third]) = (Guests::new(4), <[ConnectionPermit; 3]>::default());
        assert_eq!(
            [&first, &second, &third, &first].map(|it| guests.admit(it).is_ok()),
            [true, true, false, true]
        );
        drop(second);
        assert!(guests.admit(&third).is_ok());
    }
}
