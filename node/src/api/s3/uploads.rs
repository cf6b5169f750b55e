//! Multipart uploads. The manifest of an upload has the headers of the future object, and in place of a checksum
//! its algorithm and its type. Parts always have chunks, so completing an upload only joins their rows.

use rejoin::ReplicaId;
use s3s::crypto::{Checksum, Md5};
use s3s::dto::{
    self, AbortMultipartUploadInput, AbortMultipartUploadOutput, CompleteMultipartUploadInput,
    CompleteMultipartUploadOutput, CompletedPart, CopyPartResult, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, ETag, ListPartsInput, ListPartsOutput, Part, UploadPartCopyInput,
    UploadPartCopyOutput, UploadPartInput, UploadPartOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::body::{Form, check_size, copy_source};
use super::checksum::{self, COMPOSITE, FULL_OBJECT, fields};
use super::headers;
use super::keep_alive::{KeepAlive, OnDisconnect};
use super::lists::{STORAGE_CLASS, page_size};
use super::service::{Answer, Effect, Service, decode, initiator, owner, timestamp};
use super::xml_text;
use crate::hex::hex;
use crate::keyspace::Keyspace;
use crate::keyspace::objects::manifest::{Content, Head, Manifest};
use crate::keyspace::objects::{ObjectVersion, Path};
use crate::objects::Hold;
use crate::system::clock;

const MAX_PARTS: u16 = 10_000;
/// The smallest part, apart from the last one.
const MIN_PART_BYTES: u64 = 5 << 20;

fn find(keys: &Keyspace, upload: &Path) -> S3Result<ObjectVersion> {
    keys.versions(upload)
        .into_iter()
        .next()
        .ok_or_else(|| s3_error!(NoSuchUpload, "this node has no such upload"))
}

fn part_number(number: i32) -> S3Result<u16> {
    let number = u16::try_from(number).ok().filter(|number| (1..=MAX_PARTS).contains(number));
    number.ok_or_else(|| s3_error!(InvalidArgument, "the number of a part is from 1 to {MAX_PARTS}"))
}

pub(super) async fn create(
    service: &Service,
    request: S3Request<CreateMultipartUploadInput>,
) -> Answer<CreateMultipartUploadOutput> {
    let CreateMultipartUploadInput { bucket, key, checksum_algorithm, checksum_type, .. } = request.input;
    let algorithm = checksum_algorithm.as_ref().map(|name| checksum::algorithm(name.as_str())).transpose()?;
    let default = if algorithm == Some("crc64nvme") { FULL_OBJECT } else { COMPOSITE };
    let kind = checksum_type.as_ref().map_or(default, dto::ChecksumType::as_str);
    if ![COMPOSITE, FULL_OBJECT].contains(&kind)
        || algorithm.is_some_and(|it| checksum::combine(it, kind, &[]).is_none())
    {
        return Err(s3_error!(InvalidRequest, "the algorithm cannot give a checksum of this type"));
    }
    let checksum = algorithm.map(|algorithm| (algorithm.into(), kind.into()));
    let head = Head { headers: headers::stored(&request.headers)?, checksum, ..Head::default() };
    // Lists have the uploads of a key in the order of their ids.
    let id = format!("{:012x}{:032x}", clock(), ReplicaId::random().as_u128());
    let (manifest, hold) = (Manifest { head, ..Manifest::default() }, service.objects.hold(Vec::new()));
    service.publish(&bucket, Path::upload(&bucket, &key, &id), (&manifest, hold), |_| Ok(())).await?;
    Ok(S3Response::new(CreateMultipartUploadOutput {
        bucket: Some(bucket),
        key: Some(xml_text(&key)),
        upload_id: Some(id),
        checksum_type: algorithm.map(|_| kind.to_owned().into()),
        checksum_algorithm,
        ..CreateMultipartUploadOutput::default()
    }))
}

/// A part that is about to be written.
struct NewPart<'a> {
    bucket: &'a str,
    upload: Path,
    number: u16,
    algorithm: Option<String>,
}

impl<'a> NewPart<'a> {
    async fn begin(service: &Service, bucket: &'a str, key: &str, id: &str, number: i32) -> S3Result<Self> {
        let (upload, number) = (Path::upload(bucket, key, id), part_number(number)?);
        let path = upload.clone();
        let found = service.in_bucket(bucket, Effect::Read, move |keys, _| find(keys, &path)).await?;
        Ok(NewPart {
            bucket,
            upload,
            number,
            algorithm: decode(&found)?.head.checksum.map(|(algorithm, _)| algorithm),
        })
    }

    fn form(&self) -> Form<'_> {
        Form { algorithm: self.algorithm.as_deref(), max_inline: 0 }
    }

    /// Writes the part, unless its upload has ended meanwhile. Returns its head and its time.
    async fn finish(self, service: &Service, (manifest, hold): (Manifest, Hold)) -> S3Result<(Head, u64)> {
        let (path, upload) = (self.upload.part(self.number), self.upload);
        let time = service
            .publish(self.bucket, path, (&manifest, hold), move |keys| find(keys, &upload).map(drop))
            .await?;
        Ok((manifest.head, time))
    }
}

pub(super) async fn put_part(
    service: &Service,
    mut request: S3Request<UploadPartInput>,
) -> Answer<UploadPartOutput> {
    let body = request.input.body.take();
    let UploadPartInput { bucket, key, upload_id, part_number, .. } = &request.input;
    let part = NewPart::begin(service, bucket, key, upload_id, *part_number).await?;
    let stored = service.receive(&request, body, part.form()).await?;
    let (head, _) = part.finish(service, stored).await?;
    let mut output = UploadPartOutput::default();
    checksum::fill(fields!(output), &head);
    Ok(S3Response::new(UploadPartOutput { e_tag: Some(ETag::Strong(head.etag)), ..output }))
}

pub(super) async fn copy_part(
    service: &Service,
    request: S3Request<UploadPartCopyInput>,
) -> Answer<UploadPartCopyOutput> {
    let UploadPartCopyInput { bucket, key, upload_id, part_number, copy_source_range, .. } = &request.input;
    let part = NewPart::begin(service, bucket, key, upload_id, *part_number).await?;
    let (source, _) = service.source(&copy_source(&request.headers)?, &request.headers).await?;
    let range = match copy_source_range.as_deref().map(dto::Range::parse) {
        None => 0..source.head.size,
        Some(Ok(dto::Range::Int { first, last: Some(last) })) if last < source.head.size => first..last + 1,
        Some(Ok(dto::Range::Int { last: Some(_), .. })) => return Err(s3_error!(InvalidRange)),
        Some(_) => return Err(s3_error!(InvalidArgument, "the range of a copy is bytes=FIRST-LAST")),
    };
    KeepAlive::allow(&request.extensions, range.end - range.start, OnDisconnect::Cancel);
    let stored = service.copy(&source.content, range, part.form()).await?;
    let (head, time) = part.finish(service, stored).await?;
    let mut result = CopyPartResult { last_modified: Some(timestamp(time)), ..CopyPartResult::default() };
    checksum::fill(fields!(result), &head);
    result.e_tag = Some(ETag::Strong(head.etag));
    Ok(S3Response::new(UploadPartCopyOutput {
        copy_part_result: Some(result),
        ..UploadPartCopyOutput::default()
    }))
}

pub(super) async fn complete(
    service: &Service,
    mut request: S3Request<CompleteMultipartUploadInput>,
) -> Answer<CompleteMultipartUploadOutput> {
    let mut sums: Vec<_> = checksum::take(fields!(request.input)).collect();
    let sent = sums.pop();
    if !sums.is_empty() {
        return Err(s3_error!(InvalidRequest, "a request has at most one checksum"));
    }
    let kind = headers::text(&request.headers, "x-amz-checksum-type");
    let listed = request.input.multipart_upload.take().and_then(|it| it.parts).unwrap_or_default();
    let CompleteMultipartUploadInput { bucket, key, upload_id: id, mpu_object_size: size, .. } =
        request.input;
    let numbers = listed.iter().map(|part| part_number(part.part_number.unwrap_or_default()));
    let numbers: Vec<u16> = numbers.collect::<S3Result<_>>()?;
    if numbers.is_empty() {
        return Err(s3_error!(MalformedXML, "an upload has at least one part"));
    }
    if !numbers.is_sorted_by(|one, next| one < next) {
        return Err(s3_error!(InvalidPartOrder));
    }
    let (upload, object) = (Path::upload(&bucket, &key, &id), Path::object(&bucket, &key));
    let paths = (upload.clone(), object.clone());
    let read = move |keys: &mut Keyspace, _: &str| {
        let parts: Vec<_> = numbers.iter().map(|number| keys.versions(&paths.0.part(*number))).collect();
        Ok((find(keys, &paths.0), parts, keys.versions(&paths.1)))
    };
    let (found, parts, objects) = service.in_bucket(&bucket, Effect::Read, read).await?;
    let manifest = match found {
        Ok(found) => {
            let parts = listed.into_iter().zip(parts).map(|(listed, versions)| choose(listed, &versions));
            let manifest = join(decode(&found)?.head, id, parts.collect::<S3Result<_>>()?, sent.as_ref())?;
            check_expected(&manifest.head, size, kind, sent)?;
            KeepAlive::allow(&request.extensions, manifest.head.size, OnDisconnect::Finish);
            let hold = service.share(&manifest.content).await?;
            let (path, head) = (object.clone(), manifest.head.clone());
            let end = move |keys: &mut Keyspace| {
                // A client may repeat a slow request, and its first attempt has then ended the upload meanwhile.
                find(keys, &upload).map(|_| keys.remove_upload(&upload)).or_else(|error| {
                    let latest = keys.versions(&path).first().map(decode).transpose()?;
                    latest.filter(|latest| latest.head == head).map(drop).ok_or(error)
                })
            };
            service.publish(&bucket, object, (&manifest, hold), end).await?;
            manifest
        }
        // A client repeats the request if it has not got the answer, or if too few nodes have confirmed it.
        Err(error) => {
            let etag = etag_of(listed.iter().map(|part| part.e_tag.as_ref().map_or("", ETag::value)));
            let is_result = |Manifest { head, .. }: &Manifest| {
                head.etag == etag && head.upload.as_ref().is_some_and(|(own, _)| *own == id)
            };
            let manifest = objects.iter().flat_map(decode).find(is_result).ok_or(error)?;
            check_expected(&manifest.head, size, kind, sent)?;
            KeepAlive::allow(&request.extensions, manifest.head.size, OnDisconnect::Finish);
            let hold = service.share(&manifest.content).await?;
            if let Some(staged) = service.objects.stage_on_peers(service.level, &hold).await? {
                staged.confirm().await?;
            }
            manifest
        }
    };
    let Manifest { head, .. } = manifest;
    let mut output = CompleteMultipartUploadOutput {
        location: Some(format!(
            "{}://{}{}",
            service.scheme,
            headers::text(&request.headers, "host").unwrap_or_default(),
            request.uri.path()
        )),
        bucket: Some(bucket),
        key: Some(xml_text(&key)),
        checksum_type: head.checksum.as_ref().map(|(_, value)| checksum::kind(value).to_owned().into()),
        ..CompleteMultipartUploadOutput::default()
    };
    checksum::fill(fields!(output), &head);
    output.e_tag = Some(ETag::Strong(head.etag));
    Ok(S3Response::new(output))
}

/// Returns the version of a part that a client has listed. It may have sent the part to several nodes.
fn choose(mut listed: CompletedPart, versions: &[ObjectVersion]) -> S3Result<Manifest> {
    let sums: Vec<_> = checksum::take(fields!(listed)).collect();
    let is_listed = |Manifest { head, .. }: &Manifest| {
        listed.e_tag.as_ref().is_some_and(|etag| etag.value() == head.etag)
            && sums.iter().all(|(algorithm, value)| checksum::of(head, algorithm) == Some(value))
    };
    versions.iter().flat_map(decode).find(is_listed).ok_or_else(|| {
        s3_error!(
            InvalidPart,
            "this node has no part {} with this ETag and checksum",
            listed.part_number.unwrap_or_default()
        )
    })
}

/// Returns the object that consists of some parts. `sent` is the checksum that the client expects.
fn join(upload: Head, id: String, parts: Vec<Manifest>, sent: Option<&(&str, String)>) -> S3Result<Manifest> {
    let (heads, contents): (Vec<Head>, Vec<Content>) =
        parts.into_iter().map(|part| (part.head, part.content)).unzip();
    if heads.iter().rev().skip(1).any(|head| head.size < MIN_PART_BYTES) {
        return Err(s3_error!(EntityTooSmall, "each part but the last has at least 5 MiB"));
    }
    let sizes: Vec<u64> = heads.iter().map(|head| head.size).collect();
    let size = sizes.iter().copied().fold(0, u64::saturating_add);
    check_size(size)?;

    let wanted =
        upload.checksum.or_else(|| sent.map(|(name, value)| ((*name).into(), checksum::kind(value).into())));
    let checksum = wanted.and_then(|(algorithm, kind)| {
        checksum::combine(&algorithm, &kind, &heads).map(|value| (algorithm, value))
    });
    let etag = etag_of(heads.iter().map(|head| &*head.etag));
    let head = Head { size, etag, headers: upload.headers, checksum, upload: Some((id, sizes)) };
    let extents = contents.iter().flat_map(|content| content.extents(0..u64::MAX));
    Ok(Manifest { head, content: Content::chunked(extents.map(|(id, range)| (id, range.end))) })
}

/// Returns the `ETag` of an object whose parts have these.
fn etag_of<'a>(parts: impl ExactSizeIterator<Item = &'a str>) -> String {
    let (mut md5, count) = (Md5::new(), parts.len());
    for digits in parts.flat_map(|etag| etag.as_bytes().chunks(2)) {
        md5.update(&[u8::from_str_radix(&String::from_utf8_lossy(digits), 16).unwrap_or_default()]);
    }
    format!("{}-{count}", hex(&md5.finalize()))
}

/// Fails unless an object has the size and the checksum that the client expects.
fn check_expected(
    head: &Head,
    size: Option<i64>,
    kind: Option<&str>,
    sent: Option<(&str, String)>,
) -> S3Result {
    // Clients may leave out the number of parts.
    let is_right = |(algorithm, sent): (&str, String)| {
        checksum::of(head, algorithm).is_some_and(|own| own == sent || own.split('-').next() == Some(&sent))
    };
    if !sent.is_none_or(is_right) {
        return Err(s3_error!(BadDigest, "the parts do not match the checksum of the object"));
    }
    if head.checksum.as_ref().zip(kind).is_some_and(|((_, value), kind)| checksum::kind(value) != kind) {
        return Err(s3_error!(BadDigest, "the upload was created for a checksum of another type"));
    }
    if size.is_some_and(|size| u64::try_from(size) != Ok(head.size)) {
        return Err(s3_error!(InvalidRequest, "the parts do not add up to x-amz-mp-object-size"));
    }
    Ok(())
}

pub(super) async fn abort(
    service: &Service,
    request: S3Request<AbortMultipartUploadInput>,
) -> Answer<AbortMultipartUploadOutput> {
    let AbortMultipartUploadInput { bucket, key, upload_id, .. } = &request.input;
    let upload = Path::upload(bucket, key, upload_id);
    let abort = move |keys: &mut Keyspace, _: &str| find(keys, &upload).map(|_| keys.remove_upload(&upload));
    service.in_bucket(bucket, Effect::Remove, abort).await?;
    Ok(S3Response::new(AbortMultipartUploadOutput::default()))
}

pub(super) async fn list_parts(
    service: &Service,
    request: S3Request<ListPartsInput>,
) -> Answer<ListPartsOutput> {
    let ListPartsInput { bucket, key, upload_id, max_parts, part_number_marker, .. } = request.input;
    let (upload, max) = (Path::upload(&bucket, &key, &upload_id), page_size(max_parts)?);
    let read = move |keys: &mut Keyspace, _: &str| {
        let numbers =
            keys.part_numbers(&upload).filter(|number| Some(i32::from(*number)) > part_number_marker);
        let parts = numbers.filter_map(|number| Some((number, find(keys, &upload.part(number)).ok()?)));
        Ok((find(keys, &upload)?, parts.take(max + 1).collect::<Vec<_>>()))
    };
    let (found, all) = service.in_bucket(&bucket, Effect::Read, read).await?;
    let part = |(number, version): &(u16, ObjectVersion)| {
        let head = decode(version)?.head;
        let mut part =
            Part { part_number: Some((*number).into()), size: head.size.try_into().ok(), ..Part::default() };
        checksum::fill(fields!(part), &head);
        Ok(Part {
            e_tag: Some(ETag::Strong(head.etag)),
            last_modified: Some(timestamp(version.time)),
            ..part
        })
    };
    let parts: Vec<Part> = all.iter().take(max).map(part).collect::<S3Result<_>>()?;
    let (algorithm, kind) = decode(&found)?.head.checksum.unzip();
    Ok(S3Response::new(ListPartsOutput {
        bucket: Some(bucket),
        key: Some(xml_text(&key)),
        upload_id: Some(upload_id),
        checksum_algorithm: algorithm.map(|name| name.to_uppercase().into()),
        checksum_type: kind.map(Into::into),
        owner: Some(owner()),
        initiator: Some(initiator()),
        storage_class: Some(STORAGE_CLASS.to_owned().into()),
        max_parts: max.try_into().ok(),
        part_number_marker: part_number_marker.or(Some(0)),
        is_truncated: Some(all.len() > max && max > 0),
        next_part_number_marker: parts.last().and_then(|part| part.part_number).or(Some(0)),
        parts: Some(parts),
        ..ListPartsOutput::default()
    }))
}
