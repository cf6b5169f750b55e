//! The [staged slices](crate::slices) that are read back from the write-ahead log.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;

use super::checksum::checksum;
use super::disk::close;
use super::{Folder, LOG};
use crate::persist::Record;
use crate::replica::{Replica, Replicated};
use crate::slices::Spilled;

/// A slice that a replica still has in memory too.
pub(super) struct LoggedSlice {
    /// The number of its change in the replica.
    jump: u64,
    /// The log, and the end of its record there.
    log: u64,
    end: u64,
    facts: Arc<dyn Spilled>,
}

impl Folder {
    /// Notes the slices of the record that was just appended to the log.
    pub(super) fn note_slices(&mut self, name: &str, record: &Record) {
        let (log, end) = (self.last_log(), self.writer.len);
        for (jump, range) in &record.slices {
            let at = end - (record.bytes.len() - range.start) as u64;
            let facts = self.disk.spilled(&alloc::format!("{log}{LOG}"), at, &record.bytes[range.clone()]);
            if let Some((root, facts)) = self.roots.get_mut(name).zip(facts) {
                root.slices.push(LoggedSlice { jump: *jump, log, end, facts });
            }
        }
    }

    /// Lets a replica drop the slices that are durable. Until then, a failing disk may lose them.
    pub(super) fn spill<D: Replicated>(&mut self, name: &str, replica: &mut Replica<D>) {
        let Some((root, slicer)) = self.roots.get_mut(name).zip(replica.slicer.as_mut()) else { return };
        let is_durable =
            |it: &mut LoggedSlice| self.logs.get(&it.log).is_some_and(|log| log.durable >= it.end);
        root.slices.extract_if(.., is_durable).for_each(|slice| slicer.spill(slice.jump, slice.facts));
        if !slicer.is_staging() {
            root.slices.clear();
        }
    }
}

/// The log that slices were last found in. They share one descriptor, which stays valid if the log is removed.
#[derive(Debug, Default)]
pub(super) struct OpenLog(Mutex<(PathBuf, Weak<LogFile>)>);

#[derive(Debug)]
struct LogFile(Mutex<Option<File>>);

/// A part of a file.
#[derive(Debug)]
struct Extent {
    file: Arc<LogFile>,
    at: u64,
    len: usize,
    checksum: u64,
}

impl OpenLog {
    /// Returns the part of a file that has some bytes; `None` if the file cannot be opened.
    pub(super) fn extent(&self, path: &Path, at: u64, bytes: &[u8]) -> Option<Arc<dyn Spilled>> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let open = || Some(Arc::new(LogFile(Mutex::new(Some(File::open(path).ok()?)))));
        let file = last.1.upgrade().filter(|_| last.0 == path).or_else(open)?;
        *last = (path.into(), Arc::downgrade(&file));
        Some(Arc::new(Extent { file, at, len: bytes.len(), checksum: checksum(at, &[bytes]) }))
    }
}

impl Drop for LogFile {
    fn drop(&mut self) {
        self.0.get_mut().unwrap_or_else(PoisonError::into_inner).take().into_iter().for_each(close);
    }
}

impl Spilled for Extent {
    fn read(&self) -> Option<Vec<u8>> {
        let (mut file, mut bytes) = (self.file.0.lock().ok()?, alloc::vec![0; self.len]);
        let file = file.as_mut()?;
        file.seek(SeekFrom::Start(self.at)).and_then(|_| file.read_exact(&mut bytes)).ok()?;
        (checksum(self.at, &[&bytes]) == self.checksum).then_some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extent_outlives_the_name_of_its_log_and_notices_damage() {
        let path = std::env::temp_dir().join(alloc::format!("rejoin-spill-{}", std::process::id()));
        let log = OpenLog::default();
        assert!(log.extent(&path, 0, b"missing").is_none());
        std::fs::write(&path, "fixst second").unwrap();
        let extents = [(0, "first"), (6, "second")].map(|(at, text)| log.extent(&path, at, text.as_bytes()));
        std::fs::remove_file(&path).unwrap();
        assert_eq!(extents.map(|extent| extent.unwrap().read()), [None, Some(b"second".into())]);
        assert!(log.0.lock().unwrap().1.upgrade().is_none(), "the file is closed");
    }
}
