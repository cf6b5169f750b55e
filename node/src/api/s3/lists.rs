//! Lists of objects, of their versions, and of multipart uploads.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::{
    self, CommonPrefix, ETag, EncodingType, ListMultipartUploadsInput, ListMultipartUploadsOutput,
    ListObjectVersionsInput, ListObjectVersionsOutput, ListObjectsInput, ListObjectsOutput,
    ListObjectsV2Input, ListObjectsV2Output, MultipartUpload, Object,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::service::{Answer, Effect, Service, decode, initiator, owner, real_version, timestamp};
use super::xml_text;
use crate::keyspace::Keyspace;
use crate::keyspace::objects::listing::{Listed, Query};
use crate::keyspace::objects::{ObjectVersion, Path};

/// The maximum number of rows of a page.
const MAX_ROWS: usize = 1_000;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub(super) const STORAGE_CLASS: &str = "STANDARD";

pub(super) fn page_size(wanted: Option<i32>) -> S3Result<usize> {
    let wanted = wanted.map_or(Ok(MAX_ROWS), usize::try_from);
    Ok(wanted.map_err(|_| s3_error!(InvalidArgument, "the size of a page is not negative"))?.min(MAX_ROWS))
}

/// The parameters that all lists have.
struct Listing {
    prefix: String,
    delimiter: Option<String>,
    max: usize,
    /// True if the answer has its names percent-encoded. XML cannot contain all characters.
    is_encoded: bool,
}

/// A name with one of its versions, or a common prefix.
type Row = (String, Option<(ObjectVersion, IsLatest)>);
type IsLatest = bool;

struct Page {
    rows: Vec<Row>,
    is_truncated: bool,
    /// True if the last key has further versions.
    ends_within_key: bool,
}

impl Listing {
    fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        max: Option<i32>,
        encoding: Option<&EncodingType>,
    ) -> S3Result<Self> {
        if encoding.is_some_and(|encoding| encoding.as_str() != EncodingType::URL) {
            return Err(s3_error!(InvalidArgument, "the only encoding type is url"));
        }
        let (prefix, delimiter) =
            (prefix.unwrap_or_default(), delimiter.filter(|delimiter| !delimiter.is_empty()));
        Ok(Listing { prefix, delimiter, max: page_size(max)?, is_encoded: encoding.is_some() })
    }

    /// Returns the query for a page, and for one more row, which shows whether there is a next page.
    fn query(&self, after: String) -> Query {
        Query {
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.clone().unwrap_or_default(),
            after,
            max: self.max + 1,
        }
    }

    /// Returns a page with at most `versions` rows for each entry.
    fn page(&self, first: Vec<Row>, listed: Vec<Listed>, versions: usize) -> Page {
        let rows = listed.into_iter().flat_map(|listed| match listed {
            Listed::Entry(name, all) => rows_of(&name, all).take(versions).collect(),
            Listed::CommonPrefix(prefix) => vec![(prefix, None)],
        });
        let mut rows: Vec<Row> = first.into_iter().chain(rows).collect();
        let is_truncated = rows.len() > self.max && self.max > 0;
        let ends_within_key = matches!(rows.get(self.max), Some((_, Some((_, false)))));
        rows.truncate(self.max);
        Page { rows, is_truncated, ends_within_key }
    }

    async fn objects(&self, service: &Service, bucket: &str, after: String) -> S3Result<Page> {
        let query = self.query(after);
        let listed = service
            .in_bucket(bucket, Effect::Read, move |keys, bucket| Ok(keys.list_objects(bucket, &query)))
            .await?;
        Ok(self.page(Vec::new(), listed, 1))
    }

    fn encode(&self, name: &str) -> String {
        if self.is_encoded { utf8_percent_encode(name, ESCAPED).to_string() } else { xml_text(name) }
    }

    fn encoded(&self, name: Option<&String>) -> Option<String> {
        name.map(|name| self.encode(name))
    }

    fn common_prefixes(&self, page: &Page) -> Vec<CommonPrefix> {
        let prefixes = page.rows.iter().filter(|(_, version)| version.is_none());
        prefixes.map(|(prefix, _)| CommonPrefix { prefix: Some(self.encode(prefix)) }).collect()
    }

    fn object(&self, key: &str, version: &ObjectVersion) -> S3Result<Object> {
        let head = decode(version)?.head;
        Ok(Object {
            key: Some(self.encode(key)),
            size: head.size.try_into().ok(),
            e_tag: Some(ETag::Strong(head.etag)),
            last_modified: Some(timestamp(version.time)),
            owner: Some(owner()),
            storage_class: Some(STORAGE_CLASS.to_owned().into()),
            ..Object::default()
        })
    }

    fn contents(&self, page: &Page) -> S3Result<Vec<Object>> {
        page.entries().map(|(key, version, _)| self.object(key, version)).collect()
    }
}

fn rows_of(name: &str, versions: Vec<ObjectVersion>) -> impl Iterator<Item = Row> {
    versions.into_iter().enumerate().map(move |(at, version)| (name.into(), Some((version, at == 0))))
}

impl Page {
    fn entries(&self) -> impl Iterator<Item = (&str, &ObjectVersion, IsLatest)> {
        self.rows
            .iter()
            .filter_map(|(name, it)| it.as_ref().map(|(version, is_latest)| (&**name, version, *is_latest)))
    }

    /// Returns the row after which the next page begins.
    fn next(&self) -> Option<&Row> {
        self.rows.last().filter(|_| self.is_truncated)
    }
}

pub(super) async fn objects(
    service: &Service,
    request: S3Request<ListObjectsInput>,
) -> Answer<ListObjectsOutput> {
    let ListObjectsInput { bucket, prefix, delimiter, max_keys, encoding_type, marker, .. } = request.input;
    let (list, marker) =
        (Listing::new(prefix, delimiter, max_keys, encoding_type.as_ref())?, marker.unwrap_or_default());
    let page = list.objects(service, &bucket, marker.clone()).await?;
    Ok(S3Response::new(ListObjectsOutput {
        name: Some(bucket),
        prefix: Some(list.encode(&list.prefix)),
        delimiter: list.encoded(list.delimiter.as_ref()),
        max_keys: list.max.try_into().ok(),
        encoding_type,
        marker: Some(list.encode(&marker)),
        next_marker: page.next().map(|(name, _)| list.encode(name)),
        is_truncated: Some(page.is_truncated),
        contents: Some(list.contents(&page)?),
        common_prefixes: Some(list.common_prefixes(&page)),
        ..ListObjectsOutput::default()
    }))
}

pub(super) async fn objects_v2(
    service: &Service,
    request: S3Request<ListObjectsV2Input>,
) -> Answer<ListObjectsV2Output> {
    let ListObjectsV2Input {
        bucket,
        prefix,
        delimiter,
        max_keys,
        encoding_type,
        continuation_token,
        start_after,
        fetch_owner,
        ..
    } = request.input;
    let list = Listing::new(prefix, delimiter, max_keys, encoding_type.as_ref())?;
    let after = match continuation_token.as_ref().filter(|token| !token.is_empty()) {
        Some(token) => URL_SAFE_NO_PAD.decode(token).ok().and_then(|name| String::from_utf8(name).ok()),
        None => Some(start_after.clone().unwrap_or_default()),
    };
    let after =
        after.ok_or_else(|| s3_error!(InvalidArgument, "the continuation token is not one of this store"))?;
    let page = list.objects(service, &bucket, after).await?;
    let mut contents = list.contents(&page)?;
    contents.iter_mut().filter(|_| fetch_owner != Some(true)).for_each(|object| object.owner = None);
    Ok(S3Response::new(ListObjectsV2Output {
        name: Some(bucket),
        prefix: Some(list.encode(&list.prefix)),
        delimiter: list.encoded(list.delimiter.as_ref()),
        max_keys: list.max.try_into().ok(),
        encoding_type,
        start_after: list.encoded(start_after.as_ref()),
        continuation_token,
        next_continuation_token: page.next().map(|(name, _)| URL_SAFE_NO_PAD.encode(name)),
        is_truncated: Some(page.is_truncated),
        key_count: page.rows.len().try_into().ok(),
        contents: Some(contents),
        common_prefixes: Some(list.common_prefixes(&page)),
        ..ListObjectsV2Output::default()
    }))
}

pub(super) async fn versions(
    service: &Service,
    request: S3Request<ListObjectVersionsInput>,
) -> Answer<ListObjectVersionsOutput> {
    let ListObjectVersionsInput {
        bucket,
        prefix,
        delimiter,
        max_keys,
        encoding_type,
        key_marker,
        version_id_marker,
        ..
    } = request.input;
    let list = Listing::new(prefix, delimiter, max_keys, encoding_type.as_ref())?;
    let query = list.query(key_marker.clone().unwrap_or_default());
    let last_id = real_version(version_id_marker.as_deref())
        .filter(|id| !id.is_empty() && query.after.starts_with(&query.prefix))
        .map(String::from);
    let read = move |keys: &mut Keyspace, bucket: &str| {
        // The last page may have ended among the versions of a key. If that version is gone, all others follow.
        let rest = last_id.map_or_else(Vec::new, |id| {
            let all = keys.versions(&Path::object(bucket, &query.after));
            let listed = all.iter().position(|version| version.id() == id).map_or(0, |at| at + 1);
            rows_of(&query.after, all).skip(listed).collect()
        });
        Ok((rest, keys.list_objects(bucket, &query)))
    };
    let (rest, listed) = service.in_bucket(&bucket, Effect::Read, read).await?;
    let page = list.page(rest, listed, usize::MAX);
    let versions = page.entries().map(|(key, version, is_latest)| {
        let Object { key, size, e_tag, last_modified, owner, .. } = list.object(key, version)?;
        let (version_id, is_latest, storage_class) =
            (Some(version.id()), Some(is_latest), Some(STORAGE_CLASS.to_owned().into()));
        Ok(dto::ObjectVersion {
            e_tag,
            is_latest,
            key,
            last_modified,
            owner,
            size,
            storage_class,
            version_id,
            ..Default::default()
        })
    });
    // `null` skips the whole key, so a put between the pages does not list it again.
    let marker =
        |(version, _): &(ObjectVersion, _)| if page.ends_within_key { version.id() } else { "null".into() };
    let next_version_id_marker = page.next().and_then(|(_, version)| version.as_ref().map(marker));
    Ok(S3Response::new(ListObjectVersionsOutput {
        name: Some(bucket),
        prefix: Some(list.encode(&list.prefix)),
        delimiter: list.encoded(list.delimiter.as_ref()),
        max_keys: list.max.try_into().ok(),
        encoding_type,
        key_marker: Some(list.encode(&key_marker.unwrap_or_default())),
        version_id_marker: Some(version_id_marker.unwrap_or_default()),
        next_key_marker: page.next().map(|(name, _)| list.encode(name)),
        next_version_id_marker,
        is_truncated: Some(page.is_truncated),
        versions: Some(versions.collect::<S3Result<_>>()?),
        common_prefixes: Some(list.common_prefixes(&page)),
        ..ListObjectVersionsOutput::default()
    }))
}

pub(super) async fn uploads(
    service: &Service,
    request: S3Request<ListMultipartUploadsInput>,
) -> Answer<ListMultipartUploadsOutput> {
    let ListMultipartUploadsInput {
        bucket,
        prefix,
        delimiter,
        max_uploads,
        encoding_type,
        key_marker,
        upload_id_marker,
        ..
    } = request.input;
    let list = Listing::new(prefix, delimiter, max_uploads, encoding_type.as_ref())?;
    // Without an id, all uploads of the key are passed over.
    let id = upload_id_marker.as_deref().filter(|id| !id.is_empty()).unwrap_or("~");
    let query = list.query(key_marker.as_ref().map_or_default(|key| format!("{key}\0{id}")));
    let listed = service
        .in_bucket(&bucket, Effect::Read, move |keys, bucket| Ok(keys.list_uploads(bucket, &query)))
        .await?;
    let page = list.page(Vec::new(), listed, 1);
    let split = |name: &str| {
        let mut parts = name.split('\0');
        (parts.next().map(|key| list.encode(key)), parts.next().map(String::from))
    };
    let uploads = page.entries().map(|(name, version, _)| {
        let ((key, upload_id), initiated) = (split(name), Some(timestamp(version.time)));
        let storage_class = Some(STORAGE_CLASS.to_owned().into());
        MultipartUpload {
            initiated,
            initiator: Some(initiator()),
            key,
            owner: Some(owner()),
            storage_class,
            upload_id,
            ..MultipartUpload::default()
        }
    });
    let (next_key_marker, next_upload_id_marker) = page.next().map_or_default(|(name, _)| split(name));
    Ok(S3Response::new(ListMultipartUploadsOutput {
        bucket: Some(bucket),
        prefix: Some(list.encode(&list.prefix)),
        delimiter: list.encoded(list.delimiter.as_ref()),
        max_uploads: list.max.try_into().ok(),
        encoding_type,
        key_marker: list.encoded(key_marker.as_ref()),
        upload_id_marker,
        next_key_marker,
        next_upload_id_marker,
        is_truncated: Some(page.is_truncated),
        uploads: Some(uploads.collect()),
        common_prefixes: Some(list.common_prefixes(&page)),
        ..ListMultipartUploadsOutput::default()
    }))
}
