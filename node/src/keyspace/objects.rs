//! Buckets, objects and multipart uploads. Each is a register of [manifests](manifest) under a key of a
//! database that Redis and HTTP clients cannot select.
//!
//! ```text
//! b bucket                           the marker of a bucket
//! o bucket / key                     an object
//! u bucket / key 00 id               a multipart upload
//! p bucket / key 00 id number        one of its parts
//! ```
//!
//! All these keys have one hash tag. So they are in one shard, and other nodes see an upload become an
//! object in one step.
//!
//! | one node | another node, concurrently | both read |
//! |---|---|---|
//! | puts `a` | puts `b` | the later one, by clock; the other one is a version |
//! | puts `a` | deletes the object | `a` |
//! | puts `a` | deletes the bucket | `a`, in that bucket |
//! | begins an upload | deletes the bucket | no such upload |
//! | uploads a part | aborts or completes the upload | no such part |

mod changes;
pub(crate) mod listing;
pub(crate) mod manifest;

use std::collections::BTreeSet;
use std::ops::Bound::{self, Excluded, Included};

use rejoin::codec::Packed;
use rejoin::kernel::{Handle, Newtype};
use rejoin::{Codec, Dot, LwwRegister, Version};

pub(super) use self::changes::ChangedObjects;
use self::manifest::{ChunkId, Manifest};
use super::Keyspace;
use super::database::Database;
use super::entry::{Blob, Entry, Keys};
use super::sharding::Sharding;

/// The beginning of all these keys: that of [`Database::OBJECTS`], and the hash tag.
const PREFIX: &[u8] = b"\xff\x10{o}";
/// The time after which an unfinished upload is removed, in milliseconds.
const UPLOAD_LIFETIME: u64 = 7 * 24 * 3_600_000;
/// The maximum number of buckets or uploads that one iteration examines, and of uploads or parts that it removes.
const MAX_SWEPT: usize = 1_000;

/// The key of a register.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Path(Vec<u8>);

impl Path {
    pub(crate) fn bucket(bucket: &str) -> Self {
        Path::new(b'b', &[bucket])
    }

    pub(crate) fn object(bucket: &str, key: &str) -> Self {
        Path::new(b'o', &[bucket, "/", key])
    }

    pub(crate) fn upload(bucket: &str, key: &str, id: &str) -> Self {
        Path::new(b'u', &[bucket, "/", key, "\0", id])
    }

    /// Returns the path of a part of this upload.
    pub(crate) fn part(&self, number: u16) -> Self {
        Path([&self.with_kind(b'p').0[..], &number.to_be_bytes()].concat())
    }

    fn new(kind: u8, names: &[&str]) -> Self {
        Path([PREFIX, &[kind], names.concat().as_bytes()].concat())
    }

    fn with_kind(&self, kind: u8) -> Self {
        Path([PREFIX, &[kind], self.0.get(PREFIX.len() + 1..).unwrap_or_default()].concat())
    }

    /// Returns the bucket and the key of an object, an upload or a part.
    pub(crate) fn names(register: &[u8]) -> Option<(&str, &str)> {
        let (kind, names) = register.strip_prefix(PREFIX)?.split_first()?;
        // The id of an upload follows its key, and may be followed by any two bytes.
        let names = if *kind == b'o' { names } else { names.split(|byte| *byte == 0).next()? };
        str::from_utf8(names).ok()?.split_once('/')
    }

    /// Returns a bound after all paths that begin with this one. The byte 255 occurs neither in UTF-8 nor
    /// first in the number of a part.
    fn end(&self) -> Vec<u8> {
        [&self.0[..], &[0xff]].concat()
    }
}

/// One of the concurrent values of a register.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ObjectVersion {
    dot: Dot,
    /// The time of the write, in milliseconds since the Unix epoch.
    pub(crate) time: u64,
    /// The encoded [`Manifest`].
    pub(crate) bytes: Blob,
}

impl ObjectVersion {
    /// Returns a name for the version, which is the same on all nodes.
    pub(crate) fn id(&self) -> String {
        format!("{:032x}", self.dot.digest())
    }
}

impl Sharding {
    /// Returns the shard with all objects.
    pub(crate) fn of_objects(self) -> usize {
        self.of(PREFIX)
    }
}

fn register(entry: &Packed<Entry>) -> Option<&LwwRegister<Blob>> {
    entry.get().view().rare()?.object.get()
}

fn manifests(entry: &Packed<Entry>) -> impl Iterator<Item = &Blob> {
    register(entry).into_iter().flat_map(|register| register.inner().values()).map(|(_, bytes)| bytes)
}

/// Returns the chunks that the manifests of a shard name. `O(n)`.
pub(crate) fn named_chunks(shard: &Keys) -> BTreeSet<ChunkId> {
    let all = Database::OBJECTS.entries(shard, None).flat_map(|(_, entry)| manifests(entry));
    all.flat_map(Manifest::chunks_of).map(|(id, _)| id).collect()
}

impl Keyspace {
    /// Returns the concurrent values of a register, the one that readers see first.
    pub(crate) fn versions(&self, path: &Path) -> Vec<ObjectVersion> {
        let shard = &self.all[self.sharding.of_objects()];
        let mut facts: Vec<_> = shard.facts(|keys| Some(register(keys.get(&path.0[..])?)?.inner())).collect();
        facts.sort_by_key(|(dot, (time, _))| (*time, *dot));
        let latest_first = facts.into_iter().rev();
        latest_first
            .map(|(dot, (time, bytes))| ObjectVersion { dot, time: time.millis(), bytes: bytes.clone() })
            .collect()
    }

    /// Replaces all versions that this node has. Returns the time of the write.
    pub(crate) fn put_manifest(&mut self, path: &Path, manifest: &Blob) -> u64 {
        self.edit_register(path, None, &|register| register.set(manifest.clone()));
        self.versions(path).first().map_or(self.now, |version| version.time)
    }

    /// Removes all versions that this node has.
    pub(crate) fn remove_manifests(&mut self, path: &Path) {
        self.edit_register(path, None, &|register| register.clear());
    }

    /// Removes the version with an [id](ObjectVersion::id), if there is one.
    pub(crate) fn remove_version(&mut self, path: &Path, id: &str) {
        if let Some(version) = self.versions(path).iter().find(|version| version.id() == id) {
            self.edit_register(path, Some(&Version::from_iter([version.dot])), &|register| register.clear());
        }
    }

    /// Returns true if a bucket has its marker or any object.
    pub(crate) fn has_bucket(&self, bucket: &str) -> bool {
        !self.versions(&Path::bucket(bucket)).is_empty() || self.has_objects_in(bucket)
    }

    /// Writes the marker of a bucket that has survived its deletion. Otherwise it would end with its last object,
    /// and take later uploads along.
    pub(crate) fn keep_bucket(&mut self, bucket: &str) {
        let marker = Path::bucket(bucket);
        if self.versions(&marker).is_empty() {
            self.put_manifest(&marker, &Blob::EMPTY);
        }
    }

    pub(crate) fn has_objects_in(&self, bucket: &str) -> bool {
        self.under(&Path::object(bucket, "")).len() > 0
    }

    /// Removes some uploads of a bucket, and after the last one its marker. Returns true if that is done.
    pub(crate) fn remove_bucket(&mut self, bucket: &str) -> bool {
        let is_done = self.remove_under(&Path::new(b'u', &[bucket, "/"]), MAX_SWEPT) < MAX_SWEPT;
        if is_done {
            self.remove_manifests(&Path::bucket(bucket));
        }
        is_done
    }

    /// Removes an upload with its first parts. The [sweep](Self::sweep_uploads) removes the others.
    pub(crate) fn remove_upload(&mut self, upload: &Path) {
        self.remove_manifests(upload);
        self.remove_under(&upload.with_kind(b'p'), MAX_SWEPT);
    }

    /// Returns the numbers of the parts of an upload, in order.
    pub(crate) fn part_numbers(&self, upload: &Path) -> impl Iterator<Item = u16> {
        let parts = self.under(&upload.with_kind(b'p'));
        parts.filter_map(|(key, _)| key.last_chunk().copied().map(u16::from_be_bytes))
    }

    /// Returns the number of objects in all buckets. `O(log n)`.
    pub(crate) fn object_count(&self) -> usize {
        self.under(&Path::new(b'o', &[])).len()
    }

    /// Removes some uploads that have expired or have no bucket, and some parts without an upload. Returns the position for
    /// the next call; `None` at the end. With a wrong clock, all would seem to have expired, so the time must be checked.
    ///
    /// The writer of a part has seen its upload, and links deliver in causal order. So a part without an
    /// upload was left at the end of that, or was concurrent with it.
    pub(crate) fn sweep_uploads(&mut self, position: Option<Path>, has_checked_time: bool) -> Option<Path> {
        let (mut position, mut room) = (position.unwrap_or_else(|| Path::new(b'p', &[])), MAX_SWEPT);
        // Parts and uploads are the last keys.
        let end = Path::new(b'u', &[]).end();
        while room > 0 {
            let key = self.between(Included(&position.0), &end).next()?.0.to_vec();
            let is_part = key[PREFIX.len()] == b'p';
            let path = Path(key[..key.len() - if is_part { 2 } else { 0 }].into());
            let begun = self.versions(&path.with_kind(b'u')).first().map(|version| version.time);
            if begun
                .is_some_and(|begun| !has_checked_time || self.now.saturating_sub(begun) < UPLOAD_LIFETIME)
                && Path::names(&key).is_some_and(|(bucket, _)| self.has_bucket(bucket))
            {
                (position, room) = (Path(path.end()), room - 1);
            } else {
                self.remove_manifests(&path.with_kind(b'u'));
                room = room.saturating_sub(1 + self.remove_under(&path.with_kind(b'p'), room));
            }
        }
        Some(position)
    }

    /// Removes at most `max` registers whose paths begin with one. Returns their number.
    fn remove_under(&mut self, start: &Path, max: usize) -> usize {
        let paths: Vec<Path> = self.under(start).take(max).map(|(key, _)| Path(key.to_vec())).collect();
        paths.iter().for_each(|path| self.remove_manifests(path));
        paths.len()
    }

    fn under<'a>(
        &'a self,
        start: &Path,
    ) -> impl ExactSizeIterator<Item = (&'a Blob, &'a Packed<Entry>)> + use<'a> {
        self.between(Included(&start.0), &start.end())
    }

    fn between<'a>(
        &'a self,
        start: Bound<&[u8]>,
        end: &[u8],
    ) -> impl ExactSizeIterator<Item = (&'a Blob, &'a Packed<Entry>)> + use<'a> {
        self.all[self.sharding.of_objects()].range::<[u8]>((start, Excluded(end)))
    }

    /// Writes to a register. With a token, the write replaces only the versions in that.
    fn edit_register(
        &mut self,
        path: &Path,
        token: Option<&Version>,
        write: &dyn Fn(&mut Handle<'_, LwwRegister<Blob>>),
    ) {
        self.finish_merging(&path.0);
        self.changed_objects.add(&path.0);
        let write = |keys: &mut Handle<'_, Keys>| {
            let mut entry = keys.entry(path.0[..].into());
            entry.more.edit(|more| more.rare.edit(|rare| rare.object.edit(write)));
        };
        let now = self.now;
        self.writer_of(self.sharding.of_objects()).edit_at(now, |keys| match token {
            Some(token) => keys.replacing(token, write),
            None => write(keys),
        });
    }
}

#[cfg(test)]
mod tests;
