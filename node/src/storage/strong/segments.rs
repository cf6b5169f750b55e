//! An append-only log of records, in files that are removed from the front.
//!
//! ```text
//! log         a part with the salt, the positions of the first and the last segment, and that of the durable end
//! N.segment   [ tag | part | padding ] [ tag | part | padding ] zeros
//! ```
//!
//! A position counts the bytes of all records since the first. A segment is named after that of its first record, so
//! its records lead to the next one. A tag is the position of a record, XOR the random salt: no client can put one
//! into a value.
//!
//! The durable end and the next tag are written only after a record's fsync. So a record that cannot be read is
//! damaged if either follows it, and otherwise the torn tail of a crash, which was never acknowledged.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::{ADVICE, LOG, random_id, with_extension};
use crate::storage::files::sync_directory;
use crate::storage::parts::{part, read_part};

const EXTENSION: &str = "segment";
/// The length of a segment, from its creation on. One for a larger record has a multiple of it.
const SEGMENT_BYTES: u64 = if cfg!(test) { 16 << 10 } else { 4 << 20 };
/// Zeros are written ahead in steps of this size. An fsync within them need not store metadata of the file.
const ZEROED_BYTES: u64 = SEGMENT_BYTES / 16;
/// The size of a tag. Each position is a multiple of it.
const TAG_BYTES: usize = 8;

/// The writer of a log. It locks the log until it is dropped, and must be dropped after an error.
pub(crate) struct Segments {
    directory: PathBuf,
    head: File,
    salt: u64,
    /// The position of the first segment.
    first: u64,
    /// The last segment; `None` while the log is empty.
    last: Option<Segment>,
    /// The location of the next record, if it fits into the last segment.
    end: Location,
}

struct Segment {
    file: File,
    len: u64,
    /// The offset up to which the file has been written.
    zeroed: u64,
}

/// The position of a segment, and the offset of a record in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    segment: u64,
    offset: u64,
}

impl Segments {
    /// Opens a log, and calls `visit` for each record. `O(bytes)`. Fails if the log is damaged or in use.
    pub(crate) fn open(
        directory: &Path,
        mut visit: impl FnMut(Location, &[u8]) -> io::Result<()>,
    ) -> io::Result<Self> {
        let head = open_or_create(&directory.join(LOG))?;
        if let Err(TryLockError::WouldBlock) = head.try_lock() {
            return Err(io::Error::new(ErrorKind::WouldBlock, "the log is in use"));
        }
        let (directory, end) = (directory.to_owned(), Location::default());
        let mut log = Segments { directory, head, salt: random_id(), first: 0, last: None, end };
        if log.head.metadata()?.len() == 0 {
            // A crash may have left the first segment, which has no record before the head names it.
            let is_unused = |file: PathBuf| fs::read(file).is_ok_and(|bytes| bytes.iter().all(|it| *it == 0));
            let is_new = with_extension(&log.directory, EXTENSION).all(is_unused);
            return if is_new { Ok(log) } else { Err(damaged()) };
        }
        let content = read_part(&mut log.head).map_err(|_| damaged())?;
        let (&[salt, first, last, durable], []) = content.as_chunks() else { return Err(damaged()) };
        let [last, durable] = [last, durable].map(u64::from_le_bytes);
        [log.salt, log.first] = [salt, first].map(u64::from_le_bytes);
        let mut segment = log.recover(log.first, &mut visit)?;
        while log.end.segment != last {
            if log.end.offset == 0 {
                return Err(damaged());
            }
            segment = log.recover(log.end.position(), &mut visit)?;
        }
        if log.end.position() < durable {
            return Err(damaged());
        }
        // The process may have died before the fsync of its last record, which counts from now on.
        segment.file.sync_data()?;
        log.head.sync_data()?;
        log.last = Some(segment);
        Ok(log)
    }

    /// Appends a record, and waits for its fsync.
    pub(crate) fn append(&mut self, content: &[u8]) -> io::Result<Location> {
        let mut bytes = [&self.tag(self.end.position())[..], &part(content)].concat();
        let len = bytes.len().next_multiple_of(TAG_BYTES) as u64;
        let mut last = match self.last.take().filter(|last| self.end.offset + len <= last.len) {
            Some(last) => last,
            None => self.begin_segment(len)?,
        };
        let at = self.end;
        if at.offset + len > last.zeroed {
            last.zeroed = (at.offset + len).next_multiple_of(ZEROED_BYTES);
            bytes.resize((last.zeroed - at.offset) as usize, 0);
        }
        write_at(&last.file, at.offset, &bytes).and_then(|()| last.file.sync_data()).inspect_err(|_| {
            // After a failed fsync, the page cache may have a record that never reaches the disk.
            _ = write_at(&last.file, at.offset + TAG_BYTES as u64, &[0xff; TAG_BYTES]);
        })?;
        self.end.offset += len;
        // Otherwise damage to the record would pass for a torn tail. An older head is right too, so this needs no fsync.
        _ = self.write_head();
        self.last = Some(last);
        Ok(at)
    }

    /// Removes the segments before that of a record.
    pub(crate) fn remove_before(&mut self, kept: Location) -> io::Result<()> {
        if kept.segment > self.first {
            self.first = kept.segment;
            self.write_head()?;
            self.head.sync_data()?;
            // The names sort as the positions do. This also finds the files that a crash has left.
            let first = path(&self.directory, self.first);
            let old = with_extension(&self.directory, EXTENSION).filter(|file| *file < first);
            old.for_each(|file| _ = fs::remove_file(file));
        }
        Ok(())
    }

    /// Reads a segment up to its end, or to its torn tail.
    fn recover(
        &mut self,
        segment: u64,
        visit: &mut impl FnMut(Location, &[u8]) -> io::Result<()>,
    ) -> io::Result<Segment> {
        let mut file = match File::options().read(true).write(true).open(path(&self.directory, segment)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(damaged()),
            file => file?,
        };
        let mut bytes = Vec::new();
        let len = file.read_to_end(&mut bytes)? as u64;
        if len == 0 || !len.is_multiple_of(SEGMENT_BYTES) {
            return Err(damaged());
        }
        self.end = Location { segment, offset: 0 };
        loop {
            let rest = &bytes[self.end.offset as usize..];
            let tagged = rest.strip_prefix(&self.tag(self.end.position()));
            let Some((content, after)) = tagged.and_then(|mut it| Some((read_part(&mut it).ok()?, it)))
            else {
                let words = rest.as_chunks().0.iter().zip((self.end.position()..).step_by(TAG_BYTES));
                if words.skip(1).any(|(word, position)| *word == self.tag(position)) {
                    return Err(damaged());
                }
                return Ok(Segment { file, len, zeroed: self.end.offset });
            };
            visit(self.end, &content)?;
            self.end.offset += (rest.len() - after.len()).next_multiple_of(TAG_BYTES) as u64;
        }
    }

    /// Continues in a segment with room for some bytes. If the last one has no record, that one is resized.
    fn begin_segment(&mut self, room: u64) -> io::Result<Segment> {
        self.end = Location { segment: self.end.position(), offset: 0 };
        let (file, len) =
            (open_or_create(&path(&self.directory, self.end.segment))?, room.next_multiple_of(SEGMENT_BYTES));
        file.set_len(len)?;
        file.sync_all()?;
        sync_directory(&self.directory)?;
        self.write_head()?;
        self.head.sync_data()?;
        Ok(Segment { file, len, zeroed: 0 })
    }

    /// Overwrites the head. It lies within one sector, so a crash leaves the old one or the new one. A new file would
    /// make the directory look like a copy.
    fn write_head(&self) -> io::Result<()> {
        let content = [self.salt, self.first, self.end.segment, self.end.position()].map(u64::to_le_bytes);
        write_at(&self.head, 0, &part(content.as_flattened()))
    }

    fn tag(&self, position: u64) -> [u8; TAG_BYTES] {
        (self.salt ^ position).to_le_bytes()
    }
}

impl Location {
    /// Returns the content of the record here.
    pub(crate) fn read(self, directory: &Path) -> io::Result<Vec<u8>> {
        let mut file = File::open(path(directory, self.segment))?;
        file.seek(SeekFrom::Start(self.offset + TAG_BYTES as u64))?;
        read_part(&mut file).map_err(|_| damaged())
    }

    fn position(self) -> u64 {
        self.segment + self.offset
    }
}

pub(crate) fn damaged() -> io::Error {
    io::Error::other(format!("the log is damaged: {ADVICE}"))
}

fn path(directory: &Path, segment: u64) -> PathBuf {
    directory.join(format!("{segment:016x}.{EXTENSION}"))
}

fn open_or_create(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create(true).truncate(false).open(path)
}

fn write_at(mut file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    file.write_all(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Directory(PathBuf);

    impl Directory {
        /// Returns a log with the records, and their locations.
        fn with(records: &[Vec<u8>]) -> (Self, Vec<Location>) {
            let directory = Directory(std::env::temp_dir().join(format!("rejoin-segments-{}", random_id())));
            fs::create_dir(&directory.0).unwrap();
            let mut log = directory.open().unwrap().0;
            (directory, records.iter().map(|record| log.append(record).unwrap()).collect())
        }

        fn open(&self) -> io::Result<(Segments, Vec<Vec<u8>>)> {
            let mut records = Vec::new();
            let log = Segments::open(&self.0, |_, record| {
                records.push(record.to_vec());
                Ok(())
            })?;
            Ok((log, records))
        }

        fn records(&self) -> Option<Vec<Vec<u8>>> {
            self.open().ok().map(|(_, records)| records)
        }

        fn files(&self) -> Vec<PathBuf> {
            with_extension(&self.0, EXTENSION).chain([self.0.join(LOG)]).collect()
        }
    }

    impl Drop for Directory {
        fn drop(&mut self) {
            _ = fs::remove_dir_all(&self.0);
        }
    }

    fn records(lens: &[usize]) -> Vec<Vec<u8>> {
        lens.iter().zip(1..).map(|(len, byte)| vec![byte; *len]).collect()
    }

    #[test]
    fn records_outlast_a_restart_until_their_segment_is_removed() {
        let all = records(&[0, 9_000, 9_001, 50_000, 3, 15_000]);
        let (directory, locations) = Directory::with(&all);
        let (mut log, found) = directory.open().unwrap();
        assert!(found == all && directory.open().is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
        assert!(locations.iter().map(|at| at.read(&directory.0).unwrap()).eq(found));
        log.remove_before(locations[4]).unwrap();
        drop(log);
        assert!(directory.records().unwrap() == all[3..] && locations[2].read(&directory.0).is_err());
    }

    #[test]
    fn a_crash_may_store_any_sectors_of_the_last_record() {
        let all = records(&[100, 2_000]);
        let (directory, locations) = Directory::with(&all[..1]);
        let file = path(&directory.0, 0);
        let (before, head) = (fs::read(&file).unwrap(), fs::read(directory.0.join(LOG)).unwrap());
        let mut log = directory.open().unwrap().0;
        log.append(&all[1]).unwrap();
        let after = fs::read(&file).unwrap();
        drop(log);
        for stored in 0..32 {
            let sector = |n: usize| &(if stored >> n & 1 == 1 { &after } else { &before })[512 * n..][..512];
            fs::write(&file, (0..32).map(sector).collect::<Vec<_>>().concat()).unwrap();
            fs::write(directory.0.join(LOG), &head).unwrap();
            let (mut log, mut found) = directory.open().unwrap();
            assert!(found == all[..=usize::from(stored == 31_u32)], "{stored:b}");
            assert!(log.append(b"next").unwrap() > locations[0]);
            drop(log);
            found.push(b"next".into());
            assert!(directory.records() == Some(found), "{stored:b}");
        }
    }

    #[test]
    fn a_crash_may_interrupt_the_beginning_of_a_segment() {
        for (lens, is_named) in [(&[][..], false), (&[], true), (&[100], false), (&[100], true)] {
            let mut all = records(lens);
            let (directory, _) = Directory::with(&all);
            let head = fs::read(directory.0.join(LOG)).unwrap();
            directory.open().unwrap().0.begin_segment(1).unwrap();
            if !is_named {
                fs::write(directory.0.join(LOG), head).unwrap();
            }
            all.push(vec![7; 20_000]);
            directory.open().unwrap().0.append(&all[lens.len()]).unwrap();
            assert!(directory.records() == Some(all));
        }
    }

    #[test]
    fn no_damage_loses_a_record_unnoticed() {
        let all = records(&[30, 16_200, 100, 40]);
        let (directory, _) = Directory::with(&all);
        assert_eq!(directory.files().len(), 3);
        for file in directory.files() {
            let bytes = fs::read(&file).unwrap();
            for at in (0..bytes.len().min(240)).step_by(3) {
                let mut changed = bytes.clone();
                changed[at] ^= 0x10;
                fs::write(&file, changed).unwrap();
                assert!(directory.records().is_none_or(|found| found == all), "{}: {at}", file.display());
            }
            for kept in [0, 8, 40] {
                fs::write(&file, [&bytes[..kept], &vec![0; bytes.len() - kept]].concat()).unwrap();
                assert!(directory.records().is_none(), "{}: zeros after {kept} bytes", file.display());
            }
            for len in [0, 40, bytes.len() - 1] {
                fs::write(&file, &bytes[..len]).unwrap();
                assert!(directory.records().is_none(), "{}: {len} bytes", file.display());
            }
            fs::remove_file(&file).unwrap();
            assert!(directory.records().is_none(), "{}", file.display());
            fs::write(&file, bytes).unwrap();
        }
    }

    #[test]
    fn a_failed_write_is_not_acknowledged_and_the_log_continues_after_a_restart() {
        let all = records(&[100, 200]);
        let (directory, _) = Directory::with(&all[..1]);
        let mut log = directory.open().unwrap().0;
        log.last.as_mut().unwrap().file = File::open(path(&directory.0, 0)).unwrap();
        assert!(log.append(b"refused").is_err());
        drop(log);
        directory.open().unwrap().0.append(&all[1]).unwrap();
        assert_eq!(directory.records(), Some(all));
    }
}
