//! Submits the work of an operation to the [pipeline](crate::db::request), and turns errors into those of S3.

use std::time::{Duration, UNIX_EPOCH};

use axum::http::StatusCode;
use s3s::dto::{Initiator, Owner, Timestamp};
use s3s::{S3Error, S3ErrorCode, S3Response, S3Result, s3_error};
use tokio::sync::oneshot;

use crate::config::Consistency;
use crate::db::Db;
use crate::db::handle::Handle;
use crate::db::request::{Operation, Request};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::objects::manifest::Manifest;
use crate::keyspace::objects::{ObjectVersion, Path};
use crate::objects::{ChunkError, Hold, Objects};

/// The timeout of each wait for the manifests of other nodes, in milliseconds.
const QUORUM_TIMEOUT: u64 = 10_000;

pub(super) type Answer<T> = S3Result<S3Response<T>>;

#[derive(Clone)]
pub(super) struct Service {
    pub(super) handle: Handle,
    pub(super) objects: Objects,
    pub(super) level: Consistency,
    /// The scheme of the port's URLs.
    pub(super) scheme: &'static str,
}

/// The effect of an operation.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Effect {
    Read,
    Remove,
    /// It adds a manifest with this many bytes.
    Add(usize),
}

/// The work on the event loop. It returns true if it has succeeded.
type Run = Box<dyn FnOnce(&mut Db) -> bool + Send>;

struct Work(Option<Run>, Effect);

impl Operation for Work {
    fn would_reset(&self, _: &Db) -> bool {
        false
    }

    fn is_write(&self) -> bool {
        self.1 != Effect::Read
    }

    fn run(&mut self, db: &mut Db, _: &[usize]) -> bool {
        self.0.take().is_some_and(|run| run(db)) && self.is_write()
    }
}

impl Service {
    /// Runs `work` on the keys, at the level of the port.
    pub(super) async fn run<R: Send + 'static>(
        &self,
        effect: Effect,
        work: impl FnOnce(&mut Keyspace) -> S3Result<R> + Send + 'static,
    ) -> S3Result<R> {
        if let Effect::Add(_) = effect {
            // Small objects too would use up the room for deletions.
            self.objects.check_room()?;
        }
        let (sender, result) = oneshot::channel();
        let run = move |db: &mut Db| {
            let admitted = match effect {
                Effect::Read => Ok(()),
                Effect::Remove => db.admit_write(false),
                Effect::Add(bytes) => db.admit_write(true).and_then(|()| db.claim(|_| bytes)),
            };
            let result = admitted.map_err(S3Error::from).and_then(|()| work(&mut db.keys));
            let is_ok = result.is_ok();
            _ = sender.send(result);
            is_ok
        };
        let request =
            Request::new([self.handle.sharding.of_objects()][..].into(), self.level, QUORUM_TIMEOUT);
        self.handle.submit(request, Work(Some(Box::new(run)), effect)).await?;
        result.await.map_err(|_| Error::Stopped)?
    }

    /// Does the same, and fails if a bucket does not exist.
    pub(super) async fn in_bucket<R: Send + 'static>(
        &self,
        bucket: &str,
        effect: Effect,
        work: impl FnOnce(&mut Keyspace, &str) -> S3Result<R> + Send + 'static,
    ) -> S3Result<R> {
        let bucket = bucket.to_owned();
        let checked = move |keys: &mut Keyspace| {
            if keys.has_bucket(&bucket) {
                work(keys, &bucket)
            } else {
                Err(s3_error!(NoSuchBucket, "there is no bucket {bucket}"))
            }
        };
        self.run(effect, checked).await
    }

    pub(super) async fn expect_bucket(&self, bucket: &str) -> S3Result {
        self.in_bucket(bucket, Effect::Read, |_, _| Ok(())).await
    }

    /// Returns the version of an object with an id, or else the latest, and all its versions.
    pub(super) async fn find(
        &self,
        bucket: &str,
        key: &str,
        id: Option<&str>,
    ) -> S3Result<(ObjectVersion, Vec<ObjectVersion>)> {
        let path = Path::object(bucket, key);
        let versions = self.in_bucket(bucket, Effect::Read, move |keys, _| Ok(keys.versions(&path))).await?;
        let id = real_version(id);
        let found = versions.iter().find(|version| id.is_none_or(|id| version.id() == id));
        let missing = if id.is_some() { S3ErrorCode::NoSuchVersion } else { S3ErrorCode::NoSuchKey };
        let found = found
            .cloned()
            .ok_or_else(|| S3Error::with_message(missing, "there is no such key or version"))?;
        Ok((found, versions))
    }

    /// Writes a manifest, if `prepare` succeeds in the same step. All its chunks must be stored, and in the hold.
    /// Returns the time of the write once enough nodes have the manifest and the chunks.
    pub(super) async fn publish(
        &self,
        bucket: &str,
        path: Path,
        (manifest, hold): (&Manifest, Hold),
        prepare: impl FnOnce(&mut Keyspace) -> S3Result + Send + 'static,
    ) -> S3Result<u64> {
        let staged = self.objects.stage_on_peers(self.level, &hold).await?;
        let bytes = manifest.encode();
        let effect = Effect::Add(bytes.len());
        let write = move |keys: &mut Keyspace, bucket: &str| {
            // If the client leaves, this future is dropped, and the write may still be executed.
            let _hold = hold;
            prepare(keys)?;
            keys.keep_bucket(bucket);
            Ok(keys.put_manifest(&path, &bytes))
        };
        let time = self.in_bucket(bucket, effect, write).await?;
        if let Some(staged) = staged {
            staged.confirm().await?;
        }
        Ok(time)
    }
}

/// Returns the id of a version, unless it is the one by which S3 names the object in a bucket without versioning.
pub(super) fn real_version(id: Option<&str>) -> Option<&str> {
    id.filter(|id| *id != "null")
}

pub(super) fn decode(version: &ObjectVersion) -> S3Result<Manifest> {
    Manifest::decode(&version.bytes)
        .ok_or_else(|| s3_error!(InternalError, "the manifest has an unknown format"))
}

/// Returns a time in whole seconds, as headers have it. Clients compare those with the times in lists.
pub(super) fn timestamp(millis: u64) -> Timestamp {
    // Later dates have no form in HTTP.
    (UNIX_EPOCH + Duration::from_secs((millis / 1_000).min(253_402_300_799))).into()
}

/// Returns the owner of everything.
pub(super) fn owner() -> Owner {
    Owner { display_name: Some("rejoin".into()), id: Some("rejoin".into()) }
}

pub(super) fn initiator() -> Initiator {
    let Owner { display_name, id } = owner();
    Initiator { display_name, id }
}

fn no_room(message: String) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom("InsufficientStorage".into()), message);
    error.set_status_code(StatusCode::INSUFFICIENT_STORAGE);
    error
}

impl From<Error> for S3Error {
    fn from(error: Error) -> Self {
        match error {
            Error::MemoryFull | Error::WriteTooLarge | Error::DiskFailed(_) => no_room(error.to_string()),
            Error::Busy => s3_error!(SlowDown, "{error}"),
            Error::NoQuorum(_) => s3_error!(ServiceUnavailable, "nothing was done: {error}"),
            _ => s3_error!(ServiceUnavailable, "{error}"),
        }
    }
}

impl From<ChunkError> for S3Error {
    fn from(error: ChunkError) -> Self {
        match error {
            // The object exists, so this is never 404.
            ChunkError::Unavailable => s3_error!(ServiceUnavailable, "{error}"),
            ChunkError::Busy => s3_error!(SlowDown, "{error}"),
            ChunkError::Disk(_) => no_room(error.to_string()),
        }
    }
}
