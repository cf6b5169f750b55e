//! Stores the content of a request, or a copy of an object's, and computes its checksums.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum, Md5};
use s3s::dto::{CopySource, StreamingBlob};
use s3s::stream::aws_chunked_stream::AwsChunkedStreamError;
use s3s::{S3ErrorCode, S3Request, S3Result, s3_error};

use super::checksum::{self, ALGORITHMS};
use super::headers::{check_conditions, length, text};
use super::limits::{Intake, too_large};
use super::service::{Service, decode};
use crate::hex::hex;
use crate::keyspace::objects::ObjectVersion;
use crate::keyspace::objects::manifest::{Content, Head, MAX_OBJECT_BYTES, Manifest};
use crate::objects::Hold;
use crate::objects::content::Writer;

/// The form that a content is to get.
#[derive(Clone, Copy)]
pub(super) struct Form<'a> {
    /// The algorithm of its checksum.
    pub(super) algorithm: Option<&'a str>,
    /// The size up to which it is in the manifest.
    pub(super) max_inline: usize,
}

/// A content that is being stored.
struct Sink {
    writer: Writer,
    size: u64,
    md5: Md5,
    checksum: ChecksumHasher,
}

impl Sink {
    fn new(service: &Service, expected: u64, algorithm: Option<&str>) -> Self {
        Sink {
            writer: service.objects.writer(expected),
            size: 0,
            md5: Md5::new(),
            checksum: checksum::hasher(algorithm),
        }
    }

    async fn write(&mut self, bytes: &[u8]) -> S3Result {
        self.md5.update(bytes);
        self.checksum.update(bytes);
        self.size += bytes.len() as u64;
        Ok(self.writer.write(bytes).await?)
    }

    async fn finish(self, max_inline: usize) -> S3Result<(Manifest, Hold)> {
        let (etag, checksum) = (hex(&self.md5.finalize()), checksum::finish(self.checksum));
        let (content, hold) = self.writer.finish(max_inline).await?;
        Ok((Manifest { head: Head { size: self.size, etag, checksum, ..Head::default() }, content }, hold))
    }
}

pub(super) fn check_size(size: u64) -> S3Result {
    if size > MAX_OBJECT_BYTES {
        Err(s3_error!(EntityTooLarge, "an object has at most 1 TiB"))
    } else {
        Ok(())
    }
}

/// Returns the algorithm of the checksum that a request has, in a header or in a trailer.
fn sent_algorithm(headers: &HeaderMap) -> S3Result<Option<&'static str>> {
    let in_headers =
        ALGORITHMS.into_iter().filter(|name| text(headers, &format!("x-amz-checksum-{name}")).is_some());
    let trailer = text(headers, "x-amz-trailer")
        .map(|name| checksum::algorithm(name.trim_start_matches("x-amz-checksum-")));
    match in_headers.chain(trailer.transpose()?).collect::<Vec<_>>()[..] {
        [] => Ok(None),
        [one] => Ok(Some(one)),
        _ => Err(s3_error!(InvalidRequest, "a request has at most one checksum")),
    }
}

/// Returns the source of a copy. As with Amazon, a `+` in it is a space; `s3s` would name another object.
pub(super) fn copy_source(headers: &HeaderMap) -> S3Result<CopySource> {
    let header = headers.get("x-amz-copy-source").map(|value| String::from_utf8_lossy(value.as_bytes()));
    CopySource::parse(&header.unwrap_or_default().replace('+', "%20"))
        .map_err(|_| s3_error!(InvalidArgument, "the source of a copy is a bucket and a key"))
}

impl Service {
    /// Stores the body of a request. Fails unless it has the length, the MD5 and the checksum that the request names.
    pub(super) async fn receive<T>(
        &self,
        request: &S3Request<T>,
        body: Option<StreamingBlob>,
        Form { algorithm, max_inline }: Form<'_>,
    ) -> S3Result<(Manifest, Hold)> {
        let headers = &request.headers;
        let len =
            length(headers).ok_or_else(|| s3_error!(MissingContentLength, "the body needs a length"))?;
        check_size(len)?;
        let sent = sent_algorithm(headers)?;
        if algorithm.zip(sent).is_some_and(|(wanted, sent)| wanted != sent) {
            return Err(s3_error!(
                InvalidRequest,
                "the upload was created for checksums of another algorithm"
            ));
        }
        let md5 =
            headers.get("content-md5").map(|md5| STANDARD.decode(md5).ok().filter(|md5| md5.len() == 16));
        let md5 = md5.map(|md5| md5.ok_or(S3ErrorCode::InvalidDigest)).transpose()?;
        // A client may name an algorithm, and leave the value to the node.
        let named =
            ["x-amz-checksum-algorithm", "x-amz-sdk-checksum-algorithm"].map(|name| text(headers, name));
        let named = named.into_iter().flatten().next().map(checksum::algorithm).transpose()?;

        let mut sink = Sink::new(self, len, sent.or(algorithm).or(named));
        let mut body = body.unwrap_or_else(|| s3s::Body::empty().into());
        let too_long = || s3_error!(InvalidRequest, "the body is longer than its length");
        let too_short = || s3_error!(IncompleteBody, "the body is shorter than its length");
        while let Some(bytes) = body.next().await {
            let bytes = bytes.map_err(|error| match error.downcast_ref() {
                Some(AwsChunkedStreamError::LengthMismatch) => too_long(),
                Some(AwsChunkedStreamError::Incomplete) => too_short(),
                Some(AwsChunkedStreamError::ChunkDataTooLarge(..)) => too_large(),
                _ => s3_error!(InvalidRequest, "the body cannot be read: {error}"),
            })?;
            request.extensions.get::<Arc<Intake>>().into_iter().for_each(|intake| intake.drain());
            if sink.size + bytes.len() as u64 > len {
                return Err(too_long());
            }
            sink.write(&bytes).await?;
        }
        if sink.size < len {
            return Err(too_short());
        }
        let (manifest, hold) = sink.finish(max_inline).await?;

        let trailers =
            request.trailing_headers.as_ref().and_then(s3s::TrailingHeaders::take).unwrap_or_default();
        let is_right = |algorithm| {
            let name = format!("x-amz-checksum-{algorithm}");
            text(headers, &name).or(text(&trailers, &name)) == checksum::of(&manifest.head, algorithm)
        };
        if !sent.is_none_or(is_right) || md5.is_some_and(|md5| hex(&md5) != manifest.head.etag) {
            return Err(s3_error!(BadDigest, "the content does not match its MD5 or its checksum"));
        }
        Ok((manifest, hold))
    }

    /// Returns the object that a request copies, if that meets the request's conditions, and all its versions.
    pub(super) async fn source(
        &self,
        source: &CopySource,
        headers: &HeaderMap,
    ) -> S3Result<(Manifest, Vec<ObjectVersion>)> {
        let CopySource::Bucket { bucket, key, version_id } = source else {
            return Err(s3_error!(NotImplemented, "the source of a copy is a bucket and a key"));
        };
        let (version, all) = self.find(bucket, key, version_id.as_deref()).await?;
        let manifest = decode(&version)?;
        let conditions = (headers, "x-amz-copy-source-");
        check_conditions(conditions, (&manifest.head, version.time), S3ErrorCode::PreconditionFailed)?;
        Ok((manifest, all))
    }

    /// Stores a range of a content anew.
    pub(super) async fn copy(
        &self,
        content: &Content,
        range: Range<u64>,
        form: Form<'_>,
    ) -> S3Result<(Manifest, Hold)> {
        let mut sink = Sink::new(self, range.end - range.start, form.algorithm);
        let mut reader = self.objects.reader(content, range.clone()).await?;
        while let Some(bytes) = reader.next().await {
            sink.write(&bytes?).await?;
        }
        if sink.size != range.end - range.start {
            return Err(s3_error!(InternalError, "the source has ended early"));
        }
        sink.finish(form.max_inline).await
    }

    /// Holds the chunks of a content, and fetches those that are missing or damaged. Otherwise another node could
    /// delete the only copy before it learns of the new manifest, or a broken object would replace a whole one.
    pub(super) async fn share(&self, content: &Content) -> S3Result<Hold> {
        let hold = self.objects.hold(content.chunks());
        self.objects.verify(&hold, &mut Duration::default()).await;
        self.objects.fetch_all(&hold, None).await?;
        Ok(hold)
    }
}
