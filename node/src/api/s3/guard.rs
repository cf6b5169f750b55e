//! The checks of a request before `s3s` reads it, and after `s3s` has checked its signature.
//!
//! `s3s` takes a request for an operation that it does not know for a plain `PUT` or `DELETE`. It reads a form before
//! it checks a signature, and does not require a signed `host`.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_trait::async_trait;
use axum::extract::Query;
use axum::http::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use s3s::access::{S3Access, S3AccessContext};
use s3s::region::Region;
use s3s::{S3Result, s3_error};

use super::headers::{is_aws_chunked, length, text};
use super::limits::{Budget, Guests, Intake, USUAL_BUFFERED_BYTES};
use super::needs_reference;
use crate::keyspace::objects::manifest::CHUNK_BYTES;
use crate::peers::strangers::{ConnectionPermit, Visitor};

/// The memory for the names of a page while it is being listed.
const LIST_BYTES: usize = 2 << 20;
/// The memory for copies, and that for completions: 64 of each. They may outlive their connections, so the limit on
/// those does not bound them.
const DETACHED_BYTES: usize = 64 * CHUNK_BYTES;

/// The `x-amz-*` headers that are honoured, or that ask for nothing. Any other one is refused, so no client
/// relies on an encryption, a lock or a tag that it did not get.
const HEADERS: &str = "api-version bypass-governance-retention checksum-algorithm checksum-crc32 checksum-crc32c \
    checksum-crc64nvme checksum-mode checksum-sha1 checksum-sha256 checksum-type content-sha256 copy-source \
    copy-source-if-match copy-source-if-modified-since copy-source-if-none-match copy-source-if-unmodified-since \
    copy-source-range date decoded-content-length metadata-directive mp-object-size optional-object-attributes \
    request-payer sdk-checksum-algorithm security-token tagging-directive te trailer user-agent";
/// Those that are accepted with one value.
const DEFAULTS: [(&str, &str); 4] = [
    ("acl", "private"),
    ("bucket-object-lock-enabled", "false"),
    ("object-ownership", "BucketOwnerEnforced"),
    ("storage-class", "STANDARD"),
];
/// The parameters of a presigned URL that stand for no header.
const SIGNATURE: &str = "algorithm content-sha256 credential date expires signature signedheaders";
/// The other headers that the SDK v2 for JavaScript moves into a presigned URL.
const MOVED: &str = "cache-control content-md5 content-type";
/// The parameters with a key, or a part of one.
const KEYS: &str = "delimiter key-marker marker prefix start-after";

/// The operations whose body is XML.
const WITH_XML: [&str; 3] = ["CompleteMultipartUpload", "CreateBucket", "DeleteObjects"];
/// The headers that ask for a part, with the operations that would write the whole.
const RANGES: [(&str, &str); 3] = [
    ("content-range", "PutObject"),
    ("content-range", "UploadPart"),
    ("x-amz-copy-source-range", "CopyObject"),
];

/// Returns the query parameters of an operation; `None` if it is not implemented.
fn parameters_of(operation: &str) -> Option<&'static str> {
    Some(match operation {
        "CreateBucket" | "HeadBucket" | "DeleteBucket" | "PutObject" | "CopyObject" => "",
        "ListBuckets" => "bucket-region continuation-token max-buckets prefix",
        "GetBucketLocation" => "location",
        "GetBucketVersioning" => "versioning",
        "GetObject" | "HeadObject" => "partNumber versionId",
        "DeleteObject" => "versionId",
        "DeleteObjects" => "delete",
        "GetObjectTagging" => "tagging versionId",
        "ListObjects" => "delimiter encoding-type marker max-keys prefix",
        // MinIO's client asks for `metadata`, and does without it, as with Amazon.
        "ListObjectsV2" => {
            "continuation-token delimiter encoding-type fetch-owner list-type max-keys metadata prefix start-after"
        }
        "ListObjectVersions" => {
            "delimiter encoding-type key-marker max-keys prefix version-id-marker versions"
        }
        "ListMultipartUploads" => {
            "delimiter encoding-type key-marker max-uploads prefix upload-id-marker uploads"
        }
        "CreateMultipartUpload" => "uploads",
        "UploadPart" | "UploadPartCopy" => "partNumber uploadId",
        "CompleteMultipartUpload" | "AbortMultipartUpload" => "uploadId",
        "ListParts" => "max-parts part-number-marker uploadId",
        _ => return None,
    })
}

/// Returns true for a parameter that any operation accepts. Names with `x-` are headers, or only for logs. Libcloud
/// sends the `Version` of the protocol, and Bun asks for the `response-` headers of a download also in an upload.
fn is_common(name: &str) -> bool {
    let lowercase = name.to_ascii_lowercase();
    name == "Version"
        || name.starts_with("response-")
        || lowercase.starts_with("x-")
        || lists(MOVED, &lowercase)
}

/// Returns the query parameters of a request, decoded as `s3s` does it.
pub(super) fn parameters(uri: &Uri) -> Vec<(String, String)> {
    Query::try_from_uri(uri).map_or_default(|Query(all)| all)
}

/// Refuses a request, or prepares it for `s3s`.
pub(super) fn admit(head: &mut Parts) -> S3Result {
    let parameters = parameters(&head.uri);
    check_browser(&head.method, &head.headers)?;
    check_characters(&parameters)?;
    check_signed(&head.headers, &parameters)?;
    join_metadata(&mut head.headers);
    let withheld = move_to_headers(&parameters, &mut head.headers)?;
    check_supported(&head.method, &withheld.0)?;
    head.extensions.insert(withheld);
    if head.uri.path().contains("%00") {
        return Err(s3_error!(InvalidURI, "a key cannot contain the byte 0"));
    }
    decode_pluses(&mut head.uri)?;
    // A presigned URL may have set the content type.
    check_browser(&head.method, &head.headers)?;
    check_supported(&head.method, &head.headers)
}

/// Returns the answer to a signature for a region that `s3s` cannot parse, such as `US`, with which s3cmd begins. Many
/// clients then use the one named here.
pub(super) fn correct_region(headers: &HeaderMap) -> Option<Response> {
    let error = "<Error><Code>AuthorizationHeaderMalformed</Code><Message>the region is wrong; expecting \
        us-east-1</Message><Region>us-east-1</Region></Error>";
    let answer = (StatusCode::BAD_REQUEST, [(CONTENT_TYPE, "application/xml"), (CONNECTION, "close")], error);
    let (_, region) = text(headers, "authorization")?.split_once("/s3/aws4_request")?.0.rsplit_once('/')?;
    (!region.is_empty() && region.parse::<Region>().is_err()).then(|| answer.into_response())
}

/// Fails unless the signature has version 4, and covers all headers that change the meaning of the request.
fn check_signed(headers: &HeaderMap, parameters: &[(String, String)]) -> S3Result {
    let parameter = |name: &str| parameters.iter().find(|(key, _)| key == name).map(|(_, value)| &**value);
    let header = headers.get(AUTHORIZATION).map(|value| value.to_str().unwrap_or_default());
    if parameter("Signature").is_some() || header.is_some_and(|header| !header.starts_with("AWS4-")) {
        return Err(s3_error!(
            InvalidRequest,
            "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256. \
             boto3 needs Config(signature_version=s3v4), and the SDK v2 for JavaScript signatureVersion: v4."
        ));
    }
    let signed = match header.map(|header| header.split("SignedHeaders=").collect::<Vec<_>>()).as_deref() {
        _ if parameter("X-Amz-Signature").is_some() => parameter("X-Amz-SignedHeaders"),
        Some([_, rest]) => rest.split(',').next(),
        _ => None,
    };
    let signed = signed.ok_or_else(|| s3_error!(AccessDenied, "the request has no signature"))?;
    let (listed, signed) = (signed.split(';').count(), signed.split(';').collect::<BTreeSet<_>>());
    // Before it compares the signature, `s3s` copies a header for each time that it is listed.
    if signed.len() < listed {
        return Err(s3_error!(AccessDenied, "the signature lists a header twice"));
    }
    // `s3s` would ignore both, and so read a body of another length than the one that is leased.
    if headers.get_all("x-amz-content-sha256").iter().count() > 1 {
        return Err(s3_error!(InvalidArgument, "the header x-amz-content-sha256 is there twice"));
    }
    // The hash of the body can only make a request fail.
    let must_be_signed =
        |name: &str| name == "host" || name.starts_with("x-amz-") && name != "x-amz-content-sha256";
    for name in headers.keys().filter(|name| must_be_signed(name.as_str())) {
        if !signed.contains(name.as_str()) {
            return Err(s3_error!(AccessDenied, "the header {name} is not signed"));
        }
    }
    Ok(())
}

/// Refuses the characters that `s3s` could not repeat in an answer. Only keys may have them.
fn check_characters(parameters: &[(String, String)]) -> S3Result {
    let is_valid = |(name, value): &(String, String)| match &**name {
        _ if lists(KEYS, name) => true,
        // It is repeated in a header.
        "versionId" => value.bytes().all(|byte| byte.is_ascii_graphic()),
        _ => !name.contains(needs_reference) && !value.contains(needs_reference),
    };
    parameters
        .iter()
        .all(is_valid)
        .ok_or_else(|| s3_error!(InvalidArgument, "a parameter has an invalid character"))
}

/// Turns each `+` in a path into a space, as Amazon does. Clients such as `aws4fetch` sign it as one.
fn decode_pluses(uri: &mut Uri) -> S3Result {
    if uri.path().contains('+') {
        let query = uri.query().map_or_default(|query| format!("?{query}"));
        let decoded = uri.path().replace('+', "%20") + &query;
        *uri = decoded.parse().map_err(|_| s3_error!(InvalidURI, "the path is too long"))?;
    }
    Ok(())
}

/// Joins the values of a repeated metadata header with commas, as Amazon does. They are signed in that form.
fn join_metadata(headers: &mut HeaderMap) {
    let names = headers.keys().filter(|name| name.as_str().starts_with("x-amz-meta-"));
    for name in names.cloned().collect::<Vec<_>>() {
        let values: Vec<&[u8]> = headers.get_all(&name).iter().map(HeaderValue::as_bytes).collect();
        if let Ok(joined) = HeaderValue::from_bytes(&values.join(&b',')) {
            headers.insert(name, joined);
        }
    }
}

/// Returns the `x-amz-*` headers that `s3s` must accept without finding them in the signature, since they may come from
/// the parameters of a presigned URL. [`check_signed`] has refused those that the client sent unsigned.
pub(super) fn movable_headers() -> impl Iterator<Item = String> {
    HEADERS.split(' ').chain(DEFAULTS.map(|(name, _)| name)).map(|name| format!("x-amz-{name}"))
}

/// The other `x-amz-*` headers from such parameters, such as metadata. Only the operation gets them.
#[derive(Clone, Default)]
pub(super) struct Withheld(pub(super) HeaderMap);

/// Turns parameters of a presigned URL into the headers that they stand for. The signature covers
/// all parameters, and only the headers that it lists, so it stays valid.
fn move_to_headers(parameters: &[(String, String)], headers: &mut HeaderMap) -> S3Result<Withheld> {
    let mut withheld = Withheld::default();
    // The SDK v2 for JavaScript also lists such a parameter among the signed headers.
    let signed = parameters.iter().find(|(name, _)| name == "X-Amz-SignedHeaders");
    let signed: BTreeSet<&str> = signed.map_or_default(|(_, names)| names.split(';').collect());
    for (name, value) in parameters {
        let name = name.to_ascii_lowercase();
        let is_header =
            name.strip_prefix("x-amz-").map_or(lists(MOVED, &name), |name| !lists(SIGNATURE, name));
        // The SDK for JavaScript signs the checksum of an empty body when it has not seen the real one.
        let is_placeholder = name == "x-amz-checksum-crc32" && value == "AAAAAA==";
        if is_header && !is_placeholder {
            let is_known = lists(MOVED, &name)
                || signed.contains(&*name)
                || movable_headers().any(|known| known == name);
            let headers = if is_known { &mut *headers } else { &mut withheld.0 };
            let invalid = || s3_error!(InvalidArgument, "a parameter is not a valid header");
            let (name, value) = HeaderName::try_from(name)
                .ok()
                .zip(HeaderValue::from_bytes(value.as_bytes()).ok())
                .ok_or_else(invalid)?;
            headers.try_insert(name, value).map_err(|_| invalid())?;
        }
    }
    Ok(withheld)
}

fn check_supported(method: &Method, headers: &HeaderMap) -> S3Result {
    for (name, value) in headers {
        let Some(short) = name.as_str().strip_prefix("x-amz-") else { continue };
        let is_default = |(name, default): &(&str, &str)| {
            *name == short && value.as_bytes().eq_ignore_ascii_case(default.as_bytes())
        };
        if !(value.is_empty()
            || short.starts_with("meta-")
            || lists(HEADERS, short)
            || DEFAULTS.iter().any(is_default))
        {
            return Err(s3_error!(NotImplemented, "this store does not implement {name} with this value"));
        }
    }
    if !method.is_safe()
        && [IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE].iter().any(|it| headers.contains_key(it))
    {
        return Err(s3_error!(
            NotImplemented,
            "conditional writes are refused: another node could accept the same one. For a lock, use a strong key"
        ));
    }
    // The framing would be stored as the content.
    let decoded = text(headers, "x-amz-decoded-content-length");
    if !is_aws_chunked(headers) && decoded.is_some_and(|len| Some(len) != text(headers, "content-length")) {
        return Err(s3_error!(
            InvalidRequest,
            "an aws-chunked body needs an x-amz-content-sha256 of STREAMING-…"
        ));
    }
    Ok(())
}

/// Refuses the requests of browsers that have no signature in the usual places.
fn check_browser(method: &Method, headers: &HeaderMap) -> S3Result {
    if method == Method::OPTIONS {
        return Err(s3_error!(NotImplemented, "CORS is not implemented: add its headers in a proxy"));
    }
    let is_form = |kind: &str| kind.to_ascii_lowercase().contains("multipart/form-data");
    let kinds = headers.get_all(CONTENT_TYPE);
    if method == Method::POST && kinds.iter().any(|kind| is_form(&String::from_utf8_lossy(kind.as_bytes()))) {
        return Err(s3_error!(NotImplemented, "uploads by a form are not implemented: use a presigned PUT"));
    }
    Ok(())
}

fn lists(words: &str, word: &str) -> bool {
    words.split(' ').any(|listed| listed == word)
}

/// The memory for running requests. A request keeps its first lease while it waits for a second one, so a single
/// budget could deadlock. Lists must not wait for slow uploads, nor uploads for slow copies.
pub(super) struct Budgets {
    bodies: Budget,
    completions: Budget,
    copies: Budget,
    large_chunks: Budget,
    large_xml: Budget,
    lists: Budget,
}

impl Budgets {
    pub(super) fn new(memory: Option<u64>) -> Self {
        let [bodies, large_chunks, large_xml, lists] = [memory; 4].map(Budget::share_of);
        let [completions, copies] = [DETACHED_BYTES; 2].map(Budget::new);
        Budgets { bodies, completions, copies, large_chunks, large_xml, lists }
    }
}

pub(super) struct Access {
    /// The budgets of signed requests, and those of presigned URLs.
    pub(super) budgets: [Budgets; 2],
    pub(super) guests: Arc<Guests>,
}

#[async_trait]
impl S3Access for Access {
    async fn check(&self, context: &mut S3AccessContext<'_>) -> S3Result {
        context.credentials().ok_or_else(|| s3_error!(AccessDenied, "the request has no signature"))?;
        let (parameters, extensions) = (parameters(context.uri()), context.extensions_mut());
        let is_presigned = parameters.iter().any(|(name, _)| name == "X-Amz-Signature");
        if let Some(permit) = extensions.get::<ConnectionPermit>().filter(|_| is_presigned) {
            self.guests.admit(permit)?;
        }
        extensions.get::<Visitor>().into_iter().for_each(Visitor::authenticate);
        let intake = extensions.get::<Arc<Intake>>().cloned();
        let (headers, operation) = (context.headers(), context.s3_op().name());
        let known = parameters_of(operation)
            .ok_or_else(|| s3_error!(NotImplemented, "this store does not implement {operation}"))?;
        for (name, _) in &parameters {
            if !(lists(known, name) || is_common(name)) {
                return Err(s3_error!(
                    NotImplemented,
                    "this store does not implement the parameter {name:.40} here"
                ));
            }
        }
        if let Some((name, _)) =
            RANGES.iter().find(|(name, own)| *own == operation && headers.contains_key(*name))
        {
            return Err(s3_error!(NotImplemented, "{operation} writes a whole content, and has no {name}"));
        }
        if let Some(intake) = intake.as_ref().filter(|_| WITH_XML.contains(&operation)) {
            // `s3s` would take the body for incomplete.
            if is_aws_chunked(headers) {
                return Err(s3_error!(
                    NotImplemented,
                    "only PutObject and UploadPart take an aws-chunked body"
                ));
            }
            intake.expect_xml(operation, headers);
        }

        let budgets = &self.budgets[usize::from(is_presigned)];
        let large = if WITH_XML.contains(&operation) { &budgets.large_xml } else { &budgets.large_chunks };
        intake.iter().for_each(|intake| intake.lease_large_buffer_from(large));
        let is_chunked = is_aws_chunked(headers) || headers.contains_key("transfer-encoding");
        let body_bytes = length(headers).unwrap_or(if is_chunked { u64::MAX } else { 0 });
        let body_up_to = |max: usize| body_bytes.min(max as u64) as usize;
        let (budget, bytes) = match operation {
            _ if operation.starts_with("List") => (&budgets.lists, LIST_BYTES),
            "CopyObject" | "UploadPartCopy" => (&budgets.copies, CHUNK_BYTES),
            "CompleteMultipartUpload" => (&budgets.completions, CHUNK_BYTES),
            _ if is_aws_chunked(headers) => (&budgets.bodies, body_up_to(CHUNK_BYTES + USUAL_BUFFERED_BYTES)),
            _ => (&budgets.bodies, body_up_to(CHUNK_BYTES)),
        };
        let lease = budget.lease(bytes).await?;
        context.extensions_mut().insert(Arc::new(lease));
        Ok(())
    }
}
