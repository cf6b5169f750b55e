//! The operations on buckets.

use std::collections::BTreeMap;

use s3s::dto::{
    Bucket, CreateBucketInput, CreateBucketOutput, DeleteBucketInput, DeleteBucketOutput,
    GetBucketLocationInput, GetBucketLocationOutput, GetBucketVersioningInput, GetBucketVersioningOutput,
    HeadBucketInput, HeadBucketOutput, ListBucketsInput, ListBucketsOutput,
};
use s3s::{S3Request, S3Response, S3Result, s3_error};

use super::service::{Answer, Effect, Service, owner, timestamp};
use super::xml_text;
use crate::keyspace::Keyspace;
use crate::keyspace::objects::Path;

/// The maximum number of buckets that a node creates. A list visits all of them.
const MAX_BUCKETS: usize = 10_000;
const MAX_LOCATION_BYTES: usize = 64;

/// Creates a bucket. As in Amazon's first region, it is no error if it exists. The marker has the name of its
/// region, which has no effect.
pub(super) async fn create(
    service: &Service,
    request: S3Request<CreateBucketInput>,
) -> Answer<CreateBucketOutput> {
    let CreateBucketInput { bucket, create_bucket_configuration: configuration, .. } = request.input;
    if configuration.as_ref().is_some_and(|it| it.bucket.is_some() || it.location.is_some()) {
        return Err(s3_error!(NotImplemented, "this store does not implement directory buckets"));
    }
    let region = configuration.and_then(|it| it.location_constraint).map(|it| it.as_str().to_owned());
    let (path, region) = (Path::bucket(&bucket), region.unwrap_or_default());
    if region.len() > MAX_LOCATION_BYTES {
        return Err(s3_error!(InvalidLocationConstraint));
    }
    let create = move |keys: &mut Keyspace| {
        let marker = keys.versions(&path).first().map(|version| version.bytes.clone());
        if marker.is_none() && keys.bucket_count() >= MAX_BUCKETS {
            return Err(s3_error!(TooManyBuckets));
        }
        // The marker is written again, so that the bucket survives a concurrent deletion.
        keys.put_manifest(&path, &marker.unwrap_or_else(|| region.as_bytes().into()));
        Ok(())
    };
    service.run(Effect::Add(MAX_LOCATION_BYTES), create).await?;
    Ok(S3Response::new(CreateBucketOutput { location: Some(format!("/{bucket}")), bucket_arn: None }))
}

pub(super) async fn head(service: &Service, request: S3Request<HeadBucketInput>) -> Answer<HeadBucketOutput> {
    service.expect_bucket(&request.input.bucket).await?;
    Ok(S3Response::new(HeadBucketOutput::default()))
}

pub(super) async fn delete(
    service: &Service,
    request: S3Request<DeleteBucketInput>,
) -> Answer<DeleteBucketOutput> {
    let delete = |keys: &mut Keyspace, bucket: &str| {
        if keys.has_objects_in(bucket) {
            return Err(s3_error!(BucketNotEmpty, "the bucket has objects"));
        }
        Ok(keys.remove_bucket(bucket))
    };
    while !service.in_bucket(&request.input.bucket, Effect::Remove, delete).await? {}
    Ok(S3Response::new(DeleteBucketOutput {}))
}

pub(super) async fn list(
    service: &Service,
    request: S3Request<ListBucketsInput>,
) -> Answer<ListBucketsOutput> {
    let ListBucketsInput { continuation_token: after, max_buckets: max, prefix, bucket_region } =
        request.input;
    let max = max.map_or(Ok(usize::MAX), usize::try_from).ok().filter(|max| *max > 0);
    let max = max.ok_or_else(|| s3_error!(InvalidArgument, "max-buckets is at least 1"))?;
    let all = all_in(service, bucket_region).await?;
    let mut rest = all.into_iter().filter(|(name, _)| {
        Some(name) > after.as_ref() && name.starts_with(prefix.as_deref().unwrap_or_default())
    });
    let bucket =
        |(name, time)| Bucket { name: Some(name), creation_date: Some(timestamp(time)), ..Bucket::default() };
    let buckets: Vec<Bucket> = rest.by_ref().take(max).map(bucket).collect();
    let continuation_token = rest.next().and_then(|_| buckets.last()?.name.clone());
    Ok(S3Response::new(ListBucketsOutput {
        buckets: Some(buckets),
        continuation_token,
        owner: Some(owner()),
        prefix: prefix.as_deref().map(xml_text),
    }))
}

/// Returns the buckets of a region, or all, each with the time of its marker, or else of its first object.
async fn all_in(service: &Service, region: Option<String>) -> S3Result<BTreeMap<String, u64>> {
    let (mut all, mut position) = (BTreeMap::new(), None);
    loop {
        let region = region.clone();
        let read = move |keys: &mut Keyspace| {
            let (mut found, next) = keys.buckets(position);
            if let Some(wanted) = region {
                found.retain(|(name, _)| region_of(keys, name).as_deref().unwrap_or("us-east-1") == wanted);
            }
            Ok((found, next))
        };
        let (found, next) = service.run(Effect::Read, read).await?;
        found.into_iter().for_each(|(name, time)| _ = all.entry(name).or_insert(time));
        if next.is_none() {
            return Ok(all);
        }
        position = next;
    }
}

pub(super) async fn location(
    service: &Service,
    request: S3Request<GetBucketLocationInput>,
) -> Answer<GetBucketLocationOutput> {
    let read = |keys: &mut Keyspace, bucket: &str| Ok(region_of(keys, bucket));
    let region = service.in_bucket(&request.input.bucket, Effect::Read, read).await?;
    Ok(S3Response::new(GetBucketLocationOutput {
        location_constraint: region.map(|region| xml_text(&region).into()),
    }))
}

/// Returns the region that was named at the creation of a bucket.
fn region_of(keys: &Keyspace, bucket: &str) -> Option<String> {
    let markers = keys.versions(&Path::bucket(bucket));
    Some(String::from_utf8_lossy(&markers.first()?.bytes).into_owned()).filter(|region| !region.is_empty())
}

/// Reports that versioning was never enabled: a put replaces all versions that it has seen.
pub(super) async fn versioning(
    service: &Service,
    request: S3Request<GetBucketVersioningInput>,
) -> Answer<GetBucketVersioningOutput> {
    service.expect_bucket(&request.input.bucket).await?;
    Ok(S3Response::new(GetBucketVersioningOutput::default()))
}
