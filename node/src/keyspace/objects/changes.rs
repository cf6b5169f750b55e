//! The registers that have changed, for the task that follows their chunks.

use std::collections::BTreeSet;

use super::manifests;
use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::Blob;

/// The maximum number of registers that one iteration reports.
const MAX_REPORTED: usize = if cfg!(test) { 4 } else { 2_000 };

pub(crate) struct ChangedObjects {
    /// `None` until the first report, so a node without chunks records nothing.
    keys: Option<BTreeSet<Blob>>,
    scan: Scan,
}

/// The progress of a report of all registers.
#[derive(PartialEq)]
enum Scan {
    Due,
    After(Blob),
    Done,
}

impl ChangedObjects {
    pub(crate) const ALL: Self = ChangedObjects { keys: None, scan: Scan::Due };

    pub(crate) fn add(&mut self, key: &[u8]) {
        if let Some(keys) = self.keys.as_mut().filter(|_| Database::of(key) == Database::OBJECTS) {
            keys.insert(key.into());
        }
    }
}

#[derive(Default)]
pub(crate) struct Report {
    /// True if the earlier reports are void, and all registers follow.
    pub(crate) is_restart: bool,
    /// Keys with their present manifests.
    pub(crate) registers: Vec<(Blob, Vec<Blob>)>,
    /// True if the reports so far add up to the present state.
    pub(crate) is_complete: bool,
}

impl Keyspace {
    /// Returns some of the registers that have changed since they were last reported; `None` during a merge,
    /// in which only some keys have their new values.
    pub(crate) fn take_changed_objects(&mut self) -> Option<Report> {
        if self.is_merging() {
            return None;
        }
        let (ChangedObjects { keys, scan }, shard) =
            (&mut self.changed_objects, &self.all[self.sharding.of_objects()]);
        let (changed, is_restart) = (keys.get_or_insert_default(), *scan == Scan::Due);
        let mut found: Vec<Blob> = Vec::new();
        if *scan != Scan::Done {
            let last = if let Scan::After(last) = scan { Some(&*last) } else { None };
            found.extend(
                Database::OBJECTS.entries(shard, last).take(MAX_REPORTED).map(|(key, _)| key.clone()),
            );
            *scan = found.get(MAX_REPORTED - 1).cloned().map_or(Scan::Done, Scan::After);
        }
        found.extend(std::iter::from_fn(|| changed.pop_first()).take(MAX_REPORTED - found.len()));
        let with_manifests = |key: Blob| {
            let all = shard.get(&key).into_iter().flat_map(manifests).cloned().collect();
            (key, all)
        };
        let is_complete = *scan == Scan::Done && changed.is_empty();
        Some(Report { is_restart, registers: found.into_iter().map(with_manifests).collect(), is_complete })
    }
}
