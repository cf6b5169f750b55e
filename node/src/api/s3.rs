//! Amazon's S3 protocol. The crate `s3s` checks signatures, and parses requests and XML.
//!
//! ```text
//! guard         the requests that are refused
//! limits        the memory and the time that a body may take, and the connections of presigned URLs
//! service       the way of a request to the data, and the form of errors
//! checksum      the checksums of contents and of multipart uploads
//! headers       the headers that are stored with an object, and conditions
//! header_case   the spelling of their names
//! keep_alive    early answers to slow requests
//! body          receiving and copying contents
//! buckets       the operations on buckets
//! objects       those on objects
//! uploads       those on multipart uploads
//! lists         lists of objects, versions and uploads
//! ```

mod body;
mod buckets;
mod checksum;
mod guard;
mod header_case;
mod headers;
mod keep_alive;
mod limits;
mod lists;
mod objects;
mod service;
mod uploads;

use std::fmt::Write;
use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Extension, Request, State};
use axum::http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_RANGE, EXPECT, HOST};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use s3s::auth::SimpleAuth;
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::host::{S3Host, VirtualHost};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{S3, S3Request, S3Result, dto, s3_error};

use self::guard::{Access, Budgets, Withheld};
use self::keep_alive::KeepAlive;
use self::limits::{Guests, Intake, MAX_BUFFERED_BYTES};
use self::service::{Answer, Service};
use crate::config::Serve;
use crate::db::budget::{Lease, Unsent};
use crate::db::handle::Handle;
use crate::error::Error;
use crate::objects::Objects;
use crate::peers::strangers::{ConnectionPermit, Visitor};

/// Returns the routes of the port, for clients with an access key and its secret.
pub(crate) fn routes(
    handle: Handle,
    objects: Objects,
    options: &Serve,
    [key, secret]: [String; 2],
    max_connections: usize,
    is_stopping: fn() -> bool,
) -> Router {
    let scheme = if options.tls_cert.is_some() { "https" } else { "http" };
    let service = Service { handle, objects, level: options.s3_consistency, scheme };
    let [mut builder, trusting] = [service.clone(), service].map(|service| {
        let (mut builder, mut config) = (S3ServiceBuilder::new(service), S3Config::default());
        config.xml_max_body_size = MAX_BUFFERED_BYTES;
        // The operations have a higher limit.
        config.put_object_max_size = None;
        // A put without a length would overwrite its object with nothing.
        config.normalize_content_length = false;
        // With `?x-id=PutObject`, a copy would overwrite its target with nothing.
        config.operation_id_routing = false;
        // The body of a request for STS is read before its signature is checked.
        config.sig_v4_allowed_services = vec!["s3".into()];
        config.unsigned_amz_header_allowlist = guard::movable_headers().collect();
        builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
        let own = options.advertise.iter().map(|address| address.host.to_ascii_lowercase());
        builder.set_host(Domains(own.chain(["localhost".into()]).collect()));
        builder
    });
    builder.set_auth(SimpleAuth::from_single(key, secret));
    let guests = Arc::new(Guests::new(max_connections));
    builder.set_access(Access { budgets: [options.memory; 2].map(Budgets::new), guests: guests.clone() });
    let (service, trusting) = (builder.build(), trusting.build());
    let answer = async |port, permit, visitor, mut request: Request| {
        let keep_alive = KeepAlive::new(&mut request);
        header_case::apply(keep_alive.run(answer(port, permit, visitor, request)).await)
    };
    Router::new().fallback(answer).with_state(Port { service, trusting, guests, is_stopping })
}

#[derive(Clone)]
struct Port {
    service: S3Service,
    /// The same without a check of signatures, for a body that was changed after that check.
    trusting: S3Service,
    guests: Arc<Guests>,
    is_stopping: fn() -> bool,
}

/// The names of the node. A name below one of them is that of a bucket (virtual-hosted style). With any
/// other host, such as that of a load balancer, the bucket is in the path.
struct Domains(Vec<String>);

impl S3Host for Domains {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        let name = host.split(':').next().unwrap_or_default().to_ascii_lowercase();
        let below = self.0.iter().find_map(|own| name.strip_suffix(own)?.strip_suffix('.'));
        // `s3` is too short for a bucket, and a usual name for an endpoint.
        Ok(match below.filter(|bucket| *bucket != "s3" && !self.0.contains(&name)) {
            Some(bucket) => VirtualHost::new(host).with_bucket(bucket.to_owned()),
            None => VirtualHost::new(host),
        })
    }
}

async fn answer(
    State(Port { service, trusting, guests, is_stopping }): State<Port>,
    Extension(permit): Extension<ConnectionPermit>,
    Extension(visitor): Extension<Visitor>,
    request: Request,
) -> Response {
    if let Some(correction) = guard::correct_region(request.headers()) {
        return correction;
    }
    let ((mut head, body), intake) = (request.into_parts(), Arc::<Intake>::default());
    let (has_content, is_read, mut lease) = (!body.is_end_stream(), head.method.is_safe(), Lease::default());
    // An empty body gets no `100 Continue`. Without one, boto3 misreads the next answer on the connection, and hangs.
    let expects_in_vain = !has_content && head.headers.contains_key(EXPECT);
    let answer = match guard::admit(&mut head) {
        Ok(()) if is_stopping() => Err(Error::Stopping.into()),
        Ok(()) => {
            head.extensions.insert(intake.clone());
            let body = intake.clone().limit(&head.headers, body);
            let target =
                (head.method == Method::POST).then(|| (head.uri.clone(), head.headers.get(HOST).cloned()));
            let mut answer = service.call(Request::from_parts(head, body)).await.ok();
            if let (Some((uri, host)), Some(xml)) = (target, intake.take_resolved())
                && answer.as_ref().is_some_and(|answer| answer.status() == StatusCode::BAD_REQUEST)
            {
                answer = delete_objects(&trusting, uri.path(), host, xml).await;
            }
            let len = answer.as_ref().and_then(|answer| answer.body().bytes()).map_or(0, |xml| xml.len());
            match intake.take_refusal() {
                Some(refusal) => Err(refusal),
                // A write is done, so it is answered in any case.
                None if is_read && !lease.cover(len) => {
                    Err(s3_error!(SlowDown, "unread answers leave no memory for this one"))
                }
                None => Ok(answer),
            }
        }
        Err(refusal) => Err(refusal),
    };
    let answer = answer.unwrap_or_else(|refusal| refusal.to_http_response().ok());
    let Some(answer) = answer else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    let range = headers::text(answer.headers(), "content-range");
    let size = range.and_then(|range| range.strip_prefix("bytes */")?.parse().ok());
    let mut answer = answer.map(|body| match body.bytes() {
        Some(xml) => {
            let xml = correct_xml(xml, size);
            lease.set(xml.len());
            Bytes::from_owner(Unsent::new(xml, lease)).into()
        }
        // Objects come as streams.
        None => Body::new(body),
    });
    // `s3s` ignores the status that an operation has chosen.
    if answer.status() == StatusCode::OK && answer.headers().contains_key(CONTENT_RANGE) {
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    // A body that was not read ends the connection, and so could the timeout for strangers. The client must not
    // send another request on it.
    if has_content && !answer.status().is_success()
        || expects_in_vain
        || !visitor.is_authenticated()
        || guests.must_close(&permit)
    {
        answer.headers_mut().insert(CONNECTION, "close".try_into().expect("this is a valid header"));
    }
    answer
}

async fn delete_objects(
    service: &S3Service,
    path: &str,
    host: Option<HeaderValue>,
    xml: String,
) -> Option<s3s::HttpResponse> {
    let mut request = Request::post(format!("{path}?delete")).header(CONTENT_LENGTH, xml.len());
    request.headers_mut()?.extend(host.map(|host| (HOST, host)));
    service.call(request.body(xml.into()).ok()?).await.ok()
}

/// Stands for the `&` of a character reference until the XML is written. XML has no use for this character.
const AMPERSAND: char = '\u{ffff}';

/// Returns true for the characters that XML forbids, and for a carriage return, which a parser turns into a line feed.
fn needs_reference(character: char) -> bool {
    matches!(character, '\0'..'\t' | '\x0b'..' ' | '\u{fffe}' | '\u{ffff}')
}

/// Returns a text for an answer in XML. As with Amazon, control characters become references: `s3s` would fail on them.
fn xml_text(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if needs_reference(character) {
            _ = write!(escaped, "{AMPERSAND}#{};", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Completes the references of [`xml_text`]. The error for an unsatisfiable range gets the size of the object, by which
/// Amazon's CRT recognises an empty one.
fn correct_xml(xml: Bytes, size: Option<u64>) -> Bytes {
    let text = String::from_utf8_lossy(&xml);
    match size {
        Some(size) => {
            text.replace("</Error>", &format!("<ActualObjectSize>{size}</ActualObjectSize></Error>")).into()
        }
        None if text.contains(AMPERSAND) => text.replace(&format!("{AMPERSAND}#"), "&#").into(),
        None => xml,
    }
}

/// Lists the operations. `s3s` answers all others with 501.
macro_rules! operations {
    ($($name:ident: $input:ident -> $output:ident = $function:path,)*) => {
        #[async_trait]
        impl S3 for Service {
            $(async fn $name(&self, mut request: S3Request<dto::$input>) -> Answer<dto::$output> {
                request.headers.extend(request.extensions.remove::<Withheld>().unwrap_or_default().0);
                $function(self, request).await
            })*
        }
    };
}

operations! {
    create_bucket: CreateBucketInput -> CreateBucketOutput = buckets::create,
    head_bucket: HeadBucketInput -> HeadBucketOutput = buckets::head,
    delete_bucket: DeleteBucketInput -> DeleteBucketOutput = buckets::delete,
    list_buckets: ListBucketsInput -> ListBucketsOutput = buckets::list,
    get_bucket_location: GetBucketLocationInput -> GetBucketLocationOutput = buckets::location,
    get_bucket_versioning: GetBucketVersioningInput -> GetBucketVersioningOutput = buckets::versioning,
    put_object: PutObjectInput -> PutObjectOutput = objects::put,
    get_object: GetObjectInput -> GetObjectOutput = objects::get,
    head_object: HeadObjectInput -> HeadObjectOutput = objects::head,
    copy_object: CopyObjectInput -> CopyObjectOutput = objects::copy,
    delete_object: DeleteObjectInput -> DeleteObjectOutput = objects::delete,
    delete_objects: DeleteObjectsInput -> DeleteObjectsOutput = objects::delete_several,
    get_object_tagging: GetObjectTaggingInput -> GetObjectTaggingOutput = objects::tags,
    list_objects: ListObjectsInput -> ListObjectsOutput = lists::objects,
    list_objects_v2: ListObjectsV2Input -> ListObjectsV2Output = lists::objects_v2,
    list_object_versions: ListObjectVersionsInput -> ListObjectVersionsOutput = lists::versions,
    list_multipart_uploads: ListMultipartUploadsInput -> ListMultipartUploadsOutput = lists::uploads,
    create_multipart_upload: CreateMultipartUploadInput -> CreateMultipartUploadOutput = uploads::create,
    upload_part: UploadPartInput -> UploadPartOutput = uploads::put_part,
    upload_part_copy: UploadPartCopyInput -> UploadPartCopyOutput = uploads::copy_part,
    complete_multipart_upload: CompleteMultipartUploadInput -> CompleteMultipartUploadOutput = uploads::complete,
    abort_multipart_upload: AbortMultipartUploadInput -> AbortMultipartUploadOutput = uploads::abort,
    list_parts: ListPartsInput -> ListPartsOutput = uploads::list_parts,
}
