//! Lists of buckets, objects and uploads, in the order of their names.

use std::ops::Bound::{Excluded, Included};

use super::{MAX_SWEPT, ObjectVersion, PREFIX, Path};
use crate::keyspace::Keyspace;

/// The names that a page of a list has.
#[derive(Clone, Default)]
pub(crate) struct Query {
    pub(crate) prefix: String,
    /// If this follows the prefix in a name, the name up to there stands for all that begin so.
    pub(crate) delimiter: String,
    /// Only names after this one are listed.
    pub(crate) after: String,
    pub(crate) max: usize,
}

#[derive(Debug)]
pub(crate) enum Listed {
    /// The name of an upload is its key, a zero byte, and its id.
    Entry(String, Vec<ObjectVersion>),
    CommonPrefix(String),
}

impl Keyspace {
    /// Returns some buckets from a position on, and the next position; `None` at the end. Each occurs with the time
    /// of its marker, and later again with that of its first object.
    pub(crate) fn buckets(&self, position: Option<Path>) -> (Vec<(String, u64)>, Option<Path>) {
        let (mut position, mut found) = (position.unwrap_or_else(|| Path::bucket("")), Vec::new());
        let end = Path::new(b'o', &[]).end();
        for _ in 0..MAX_SWEPT {
            let Some((key, _)) = self.between(Excluded(&position.0), &end).next() else {
                return (found, None);
            };
            let (first, rest) = (Path(key.to_vec()), String::from_utf8_lossy(&key[PREFIX.len() + 1..]));
            let name = rest.split('/').next().unwrap_or_default();
            found.extend(self.versions(&first).first().map(|version| (name.into(), version.time)));
            position = if name == rest { first } else { Path(Path::object(name, "").end().max(first.0)) };
        }
        (found, Some(position))
    }

    /// Returns the number of markers of buckets.
    pub(crate) fn bucket_count(&self) -> usize {
        self.under(&Path::bucket("")).len()
    }

    pub(crate) fn list_objects(&self, bucket: &str, query: &Query) -> Vec<Listed> {
        self.list_under(&Path::object(bucket, ""), query)
    }

    pub(crate) fn list_uploads(&self, bucket: &str, query: &Query) -> Vec<Listed> {
        self.list_under(&Path::new(b'u', &[bucket, "/"]), query)
    }

    /// Lists the registers under a root. `O(max log n)`, however many names a common prefix stands for.
    fn list_under(&self, root: &Path, Query { prefix, delimiter, after, max }: &Query) -> Vec<Listed> {
        let path = |name: &str| Path([&root.0, name.as_bytes()].concat());
        let (end, mut found) = (path(prefix).end(), Vec::new());
        let mut start = if after < prefix { Included(path(prefix).0) } else { Excluded(path(after).0) };
        while found.len() < *max
            && !matches!(&start, Excluded(start) if *start >= end)
            && let Some((key, _)) = self.between(start.as_ref().map(Vec::as_slice), &end).next()
        {
            let name = String::from_utf8_lossy(&key[root.0.len()..]);
            let rest = name.split('\0').next().and_then(|key| key.get(prefix.len()..)).unwrap_or_default();
            // Each search begins with a pass over the delimiter, which may be far longer than any name.
            if (1..=rest.len()).contains(&delimiter.len())
                && let Some(at) = rest.find(delimiter)
            {
                let common = &name[..prefix.len() + at + delimiter.len()];
                // An earlier page has had it.
                found.extend((common > after.as_str()).then(|| Listed::CommonPrefix(common.into())));
                start = Excluded(path(common).end().max(key.to_vec()));
            } else {
                found.push(Listed::Entry(name.into(), self.versions(&Path(key.to_vec()))));
                start = Excluded(key.to_vec());
            }
        }
        found
    }
}
