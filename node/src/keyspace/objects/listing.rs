//! Lists of buckets, objects and uploads, in the order of their names.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};

use super::{ObjectVersion, Path};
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

impl Listed {
    pub(crate) fn name(&self) -> &str {
        let (Listed::Entry(name, _) | Listed::CommonPrefix(name)) = self;
        name
    }
}

impl Keyspace {
    /// Returns each bucket with the time of its marker, or else of its first object. `O(buckets log n)`.
    pub(crate) fn buckets(&self) -> BTreeMap<String, u64> {
        let query = Query { delimiter: "/".into(), max: usize::MAX, ..Query::default() };
        let listed = [b'o', b'b'].into_iter().flat_map(|kind| {
            let time = move |name: &str| {
                let first = self.under(&Path::new(kind, &[name])).next()?.0;
                Some(self.versions(&Path(first.to_vec())).first()?.time)
            };
            let all = self.list_under(&Path::new(kind, &[]), &query).into_iter();
            all.filter_map(move |it| Some((it.name().trim_end_matches('/').into(), time(it.name())?)))
        });
        // Of two entries with one name, the later one stays.
        listed.collect()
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
