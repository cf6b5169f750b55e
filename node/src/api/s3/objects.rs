//! The operations on objects.

use std::ops::Range;
use std::time::Duration;

use axum::http::HeaderMap;
use s3s::dto::{
    self, CopyObjectInput, CopyObjectOutput, CopyObjectResult, CopySource, DeleteObjectInput,
    DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, ETag, GetObjectInput,
    GetObjectOutput, GetObjectTaggingInput, GetObjectTaggingOutput, HeadObjectInput, HeadObjectOutput,
    ObjectIdentifier, PutObjectInput, PutObjectOutput, StreamingBlob,
};
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};

use tokio::time::sleep;

use super::body::{Form, copy_source};
use super::checksum::{self, fields};
use super::guard::parameters;
use super::headers::{self, check_conditions, header_map, text};
use super::keep_alive::{KeepAlive, OnDisconnect};
use super::service::{Answer, Effect, Service, decode, real_version, timestamp};
use super::xml_text;
use crate::keyspace::Keyspace;
use crate::keyspace::objects::Path;
use crate::keyspace::objects::manifest::{CHUNK_BYTES, Head, MAX_INLINE_BYTES, Manifest};

/// The maximum number of objects that one request deletes.
const MAX_DELETED: usize = 1_000;
/// How often a read looks for a later version if it cannot get the chunks, and the pause before each time.
const MAX_RETRIES: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn put(
    service: &Service,
    mut request: S3Request<PutObjectInput>,
) -> Answer<PutObjectOutput> {
    let (body, stored) = (request.input.body.take(), headers::stored(&request.headers)?);
    let PutObjectInput { bucket, key, .. } = &request.input;
    // The client need not send a large body in vain.
    if headers::length(&request.headers) > Some(CHUNK_BYTES as u64) {
        service.expect_bucket(bucket).await?;
    }
    let form = Form { algorithm: None, max_inline: MAX_INLINE_BYTES };
    let (mut manifest, hold) = service.receive(&request, body, form).await?;
    manifest.head.headers = stored;
    service.publish(bucket, Path::object(bucket, key), (&manifest, hold), |_| Ok(())).await?;
    let headers = headers::of_checksum(&manifest.head);
    let output =
        PutObjectOutput { e_tag: Some(ETag::Strong(manifest.head.etag)), ..PutObjectOutput::default() };
    Ok(S3Response::with_headers(output, headers))
}

/// The parts of `GetObject` and `HeadObject` that choose bytes.
#[derive(Clone, Copy)]
struct Selection<'a> {
    bucket: &'a str,
    key: &'a str,
    version: Option<&'a str>,
    range: Option<dto::Range>,
    part: Option<i32>,
}

/// Returns the manifest and the range that a request reads, and the answer without its output.
async fn select<T>(
    service: &Service,
    request: &S3Request<T>,
    Selection { bucket, key, version: id, range, part }: Selection<'_>,
) -> S3Result<(Manifest, Range<u64>, S3Response<()>)> {
    let (version, all) = service.find(bucket, key, id).await?;
    let manifest = decode(&version)?;
    let head = &manifest.head;
    check_conditions((&request.headers, ""), (head, version.time), S3ErrorCode::NotModified)?;
    let mut headers = headers::of_object(head, version.time, &parameters(&request.uri));
    // A client that resumes a download of a former version gets all of this one. A date proves nothing, since
    // two versions may have the same second.
    let is_same = request.headers.get("if-range").is_none_or(|it| headers.get("etag") == Some(it));
    let partial = match (range.filter(|_| is_same), part) {
        (Some(_), Some(_)) => {
            return Err(s3_error!(InvalidRequest, "a request has a range or a part, and not both"));
        }
        (Some(range), None) => Some(range.check(head.size).map_err(|_| unsatisfiable(head.size))?),
        (None, Some(number)) => Some(range_of_part(head, number, &mut headers)?),
        (None, None) => None,
    };
    let partial = partial.filter(|range| !range.is_empty() || head.size > 0);
    let range = partial.clone().unwrap_or(0..head.size);
    headers.insert("content-length", (range.end - range.start).into());
    if partial.is_some() {
        let shown = format!("bytes {}-{}/{}", range.start, range.end.saturating_sub(1), head.size);
        headers.extend(header_map([("content-range", shown)]));
    } else if text(&request.headers, "x-amz-checksum-mode") == Some("ENABLED") {
        headers.extend(headers::of_checksum(head));
    }
    if all.len() > 1 || id.is_some() {
        headers.extend(header_map([("x-amz-version-id", version.id())]));
    }
    Ok((manifest, range, S3Response::with_headers((), headers)))
}

fn unsatisfiable(size: u64) -> S3Error {
    let mut error = s3_error!(InvalidRange, "the range begins after the end of the object");
    let headers = [("content-range", format!("bytes */{size}")), ("content-type", "application/xml".into())];
    error.set_headers(header_map(headers));
    error
}

/// Returns the range of a part, and adds the number of parts to the headers.
fn range_of_part(head: &Head, number: i32, headers: &mut HeaderMap) -> S3Result<Range<u64>> {
    let sizes = head.upload.as_ref().map_or(std::slice::from_ref(&head.size), |(_, sizes)| sizes);
    let through = usize::try_from(number).ok().and_then(|number| sizes.get(..number));
    let (size, before) = through.and_then(<[u64]>::split_last).ok_or(S3ErrorCode::InvalidPart)?;
    if head.upload.is_some() {
        headers.insert("x-amz-mp-parts-count", sizes.len().into());
    }
    let start = before.iter().fold(0, |sum: u64, size| sum.saturating_add(*size)).min(head.size);
    Ok(start..start.saturating_add(*size).min(head.size))
}

pub(super) async fn get(service: &Service, request: S3Request<GetObjectInput>) -> Answer<GetObjectOutput> {
    let GetObjectInput { bucket, key, version_id, range, part_number, .. } = &request.input;
    let selection =
        Selection { bucket, key, version: version_id.as_deref(), range: *range, part: *part_number };
    let mut retries = 0..MAX_RETRIES;
    let (body, answer) = loop {
        let (manifest, range, answer) = select(service, &request, selection).await?;
        match service.objects.reader(&manifest.content, range).await {
            // The writer may have replaced this version before any other node has fetched it.
            Err(_) if retries.next().is_some() => sleep(RETRY_PAUSE).await,
            reader => break (StreamingBlob::wrap(reader?), answer),
        }
    };
    Ok(answer.map_output(|()| GetObjectOutput { body: Some(body), ..GetObjectOutput::default() }))
}

pub(super) async fn head(service: &Service, request: S3Request<HeadObjectInput>) -> Answer<HeadObjectOutput> {
    let HeadObjectInput { bucket, key, version_id, range, part_number, .. } = &request.input;
    let selection =
        Selection { bucket, key, version: version_id.as_deref(), range: *range, part: *part_number };
    let (_, _, answer) = select(service, &request, selection).await?;
    Ok(answer.map_output(|()| HeadObjectOutput::default()))
}

/// Copies an object. The copy shares the chunks of its source.
pub(super) async fn copy(service: &Service, request: S3Request<CopyObjectInput>) -> Answer<CopyObjectOutput> {
    let CopyObjectInput { bucket, key, checksum_algorithm, .. } = &request.input;
    let copy_source = &copy_source(&request.headers)?;
    let replaced = match text(&request.headers, "x-amz-metadata-directive") {
        None | Some("COPY") => None,
        Some("REPLACE") => Some(headers::stored(&request.headers)?),
        Some(_) => return Err(s3_error!(InvalidArgument, "the metadata directive is COPY or REPLACE")),
    };
    let algorithm = checksum_algorithm.as_ref().map(|name| checksum::algorithm(name.as_str())).transpose()?;
    let (source, versions) = service.source(copy_source, &request.headers).await?;
    let is_itself = matches!(copy_source, CopySource::Bucket { bucket: from, key: name, .. } if **from == **bucket && **name == **key);
    if is_itself && versions.len() == 1 && replaced.is_none() && algorithm.is_none() {
        return Err(s3_error!(InvalidRequest, "a copy of an object to itself must change its metadata"));
    }
    // A long copy would find a missing bucket only after its early answer.
    if source.head.size > CHUNK_BYTES as u64 {
        service.expect_bucket(bucket).await?;
    }
    KeepAlive::allow(&request.extensions, source.head.size, OnDisconnect::Finish);
    let headers = replaced.unwrap_or_else(|| source.head.headers.clone());
    let (mut manifest, hold) =
        if algorithm.is_some_and(|algorithm| checksum::of(&source.head, algorithm).is_none()) {
            service
                .copy(&source.content, 0..source.head.size, Form { algorithm, max_inline: MAX_INLINE_BYTES })
                .await?
        } else {
            let hold = service.share(&source.content).await?;
            (source, hold)
        };
    manifest.head.headers = headers;
    let path = Path::object(bucket, key);
    // Otherwise the copy would undo a put or a deletion that was confirmed while it ran.
    let check = move |keys: &mut Keyspace| {
        if is_itself && keys.versions(&path) != versions {
            return Err(s3_error!(OperationAborted, "the object has changed while it was copied to itself"));
        }
        Ok(())
    };
    let time = service.publish(bucket, Path::object(bucket, key), (&manifest, hold), check).await?;
    let mut result = CopyObjectResult { last_modified: Some(timestamp(time)), ..CopyObjectResult::default() };
    checksum::fill(fields!(result), &manifest.head);
    result.e_tag = Some(ETag::Strong(manifest.head.etag));
    Ok(S3Response::new(CopyObjectOutput { copy_object_result: Some(result), ..CopyObjectOutput::default() }))
}

fn remove(keys: &mut Keyspace, bucket: &str, key: &str, id: Option<&str>) {
    let path = Path::object(bucket, key);
    match real_version(id) {
        Some(id) => keys.remove_version(&path, id),
        None => keys.remove_manifests(&path),
    }
}

pub(super) async fn delete(
    service: &Service,
    request: S3Request<DeleteObjectInput>,
) -> Answer<DeleteObjectOutput> {
    let DeleteObjectInput { bucket, key, version_id, .. } = request.input;
    // As with Amazon. The deletion would succeed, and delete nothing.
    if version_id.as_deref() == Some("") {
        return Err(s3_error!(InvalidArgument, "a version id cannot be empty"));
    }
    let delete = move |keys: &mut Keyspace, bucket: &str| {
        remove(keys, bucket, &key, version_id.as_deref());
        Ok(DeleteObjectOutput { version_id, ..DeleteObjectOutput::default() })
    };
    service.in_bucket(&bucket, Effect::Remove, delete).await.map(S3Response::new)
}

pub(super) async fn delete_several(
    service: &Service,
    request: S3Request<DeleteObjectsInput>,
) -> Answer<DeleteObjectsOutput> {
    let DeleteObjectsInput { bucket, delete: dto::Delete { objects, quiet }, .. } = request.input;
    if objects.len() > MAX_DELETED {
        return Err(s3_error!(MalformedXML, "a request deletes at most {MAX_DELETED} objects"));
    }
    if objects.iter().any(|it| it.e_tag.is_some() || it.last_modified_time.is_some() || it.size.is_some()) {
        return Err(s3_error!(
            NotImplemented,
            "conditional writes are refused: another node could accept the same one"
        ));
    }
    let delete = move |keys: &mut Keyspace, bucket: &str| {
        let each = objects.into_iter().map(|ObjectIdentifier { key, version_id, .. }| {
            // MinIO's client for JavaScript sends an empty id for an object that it has listed without one.
            let version_id = version_id.filter(|id| !id.is_empty());
            remove(keys, bucket, &key, version_id.as_deref());
            let version_id = version_id.as_deref().map(xml_text);
            DeletedObject { key: Some(xml_text(&key)), version_id, ..DeletedObject::default() }
        });
        Ok(each.collect::<Vec<_>>())
    };
    let deleted = (quiet != Some(true)).then_some(service.in_bucket(&bucket, Effect::Remove, delete).await?);
    Ok(S3Response::new(DeleteObjectsOutput { deleted, ..DeleteObjectsOutput::default() }))
}

/// Reports that an object has no tags. The `aws` command asks for them before it copies a large one.
pub(super) async fn tags(
    service: &Service,
    request: S3Request<GetObjectTaggingInput>,
) -> Answer<GetObjectTaggingOutput> {
    let GetObjectTaggingInput { bucket, key, version_id, .. } = &request.input;
    service.find(bucket, key, version_id.as_deref()).await?;
    Ok(S3Response::new(GetObjectTaggingOutput::default()))
}
