//! The headers that are stored with an object and sent with it, and the conditions on reading it.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use s3s::dto::{ETag, ETagCondition, Timestamp, TimestampFormat};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::checksum;
use super::service::timestamp;
use crate::keyspace::objects::manifest::Head;

/// The headers that are stored, beside `x-amz-meta-*`.
const STORED: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// The maximum size of their names and values. Manifests are in memory.
const MAX_STORED_BYTES: usize = 8 << 10;

/// Returns the value of a header, unless it is empty.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok()).filter(|value| !value.is_empty())
}

pub(super) fn is_aws_chunked(headers: &HeaderMap) -> bool {
    text(headers, "x-amz-content-sha256").is_some_and(|value| value.starts_with("STREAMING-"))
}

/// Returns the length that a request names for its content.
pub(super) fn length(headers: &HeaderMap) -> Option<u64> {
    let name = if is_aws_chunked(headers) { "x-amz-decoded-content-length" } else { "content-length" };
    text(headers, name)?.parse().ok()
}

/// Returns the headers of a request that are stored.
pub(super) fn stored(headers: &HeaderMap) -> S3Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    for (name, value) in headers {
        let (name, value) = (name.as_str(), String::from_utf8_lossy(value.as_bytes()));
        if name == "content-encoding" {
            // This one describes the request, and not the content.
            let codings: Vec<&str> = value.split(',').filter(|it| it.trim() != "aws-chunked").collect();
            all.extend((!codings.is_empty()).then(|| (name.to_owned(), codings.join(",").trim().to_owned())));
        } else if STORED.contains(&name) || name.starts_with("x-amz-meta-") {
            all.push((name.into(), value.into()));
        }
    }
    if all.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > MAX_STORED_BYTES {
        return Err(s3_error!(MetadataTooLarge, "the headers of an object have at most 8 KiB"));
    }
    Ok(all)
}

/// Returns headers with some names and values. Of two with one name, the later one stays.
pub(super) fn header_map(all: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in all {
        // A value that is made from a string must be ASCII.
        if let (Ok(name), Ok(value)) =
            (HeaderName::try_from(name.as_ref()), HeaderValue::from_bytes(value.as_ref().as_bytes()))
        {
            headers.insert(name, value);
        }
    }
    headers
}

/// Returns the headers with the checksum of an object.
pub(super) fn of_checksum(head: &Head) -> HeaderMap {
    header_map(head.checksum.iter().flat_map(|(algorithm, value)| {
        [
            (format!("x-amz-checksum-{algorithm}"), &**value),
            ("x-amz-checksum-type".into(), checksum::kind(value)),
        ]
    }))
}

/// Returns the headers of an object that was written at a time. `response-*` parameters replace stored ones.
pub(super) fn of_object(head: &Head, time: u64, parameters: &[(String, String)]) -> HeaderMap {
    let mut modified = Vec::new();
    _ = timestamp(time).format(TimestampFormat::HttpDate, &mut modified);
    let (etag, modified) = (format!("\"{}\"", head.etag), String::from_utf8_lossy(&modified));
    let own = [
        ("accept-ranges", "bytes"),
        ("content-type", "binary/octet-stream"),
        ("etag", &etag),
        ("last-modified", &modified),
    ];
    let stored = head.headers.iter().map(|(name, value)| (&**name, &**value));
    let replaced =
        parameters.iter().filter_map(|(name, value)| Some((name.strip_prefix("response-")?, &**value)));
    header_map(own.into_iter().chain(stored).chain(replaced.filter(|(name, _)| STORED.contains(name))))
}

/// Checks the conditions whose names begin with a prefix, in the order of RFC 9110. Those that ask for a change
/// fail with `unchanged`.
pub(super) fn check_conditions(
    (headers, prefix): (&HeaderMap, &str),
    (head, time): (&Head, u64),
    unchanged: S3ErrorCode,
) -> S3Result {
    let header = |name: &str| text(headers, &format!("{prefix}if-{name}"));
    let is_equal = |name, tag: &str| match tag.trim().parse() {
        Ok(ETagCondition::ETag(ETag::Weak(_))) if name == "match" => false,
        Ok(ETagCondition::ETag(tag)) => tag.value() == head.etag,
        any => any.is_ok(),
    };
    let matches = |name| header(name).map(|tags| tags.split(',').any(|tag| is_equal(name, tag)));
    let is_later =
        |name| Some(timestamp(time) > Timestamp::parse(TimestampFormat::HttpDate, header(name)?).ok()?);
    if matches("match").map(|matches| !matches).or(is_later("unmodified-since")) == Some(true) {
        return Err(s3_error!(PreconditionFailed, "the object does not meet the condition"));
    }
    if matches("none-match").map(|matches| !matches).or(is_later("modified-since")) == Some(false) {
        let mut error = S3Error::new(unchanged);
        if *error.code() == S3ErrorCode::NotModified {
            error.set_headers(of_object(head, time, &[]));
        }
        return Err(error);
    }
    Ok(())
}
