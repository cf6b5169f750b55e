//! The format of files: a head, then frames.
//!
//! ```text
//! head     "rejoin", the kind of file, the format (3), a random key (8 bytes),
//!          the length of the file that is durable (8 bytes), a check of all this (8 bytes)
//! frame    length of the content, check (8 bytes), content
//! check    a checksum of the content, seeded by the key and the position, so that bytes from elsewhere are not accepted
//! ```

use std::io;

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use smallvec::SmallVec;

use super::checksum::checksum;
use super::disk::Disk;
use crate::codec::{Input, Limits, Output, append};

const SIGNATURE: &[u8; 6] = b"rejoin";
const FORMAT: u8 = 3;
const HEAD: usize = 32;
const CHECK: usize = 8;
/// The maximum length of a [`number`].
const MAX_NUMBER: u64 = 10;
/// The bounds of the bytes that a [`Reader`] reads at a time, unless a frame is longer.
const READ_AHEAD: Range<u64> = 512..256 << 10;

/// The first byte of a length of several bytes. At the end of a file it is an incomplete frame.
pub(super) const TORN: u8 = 0x80;

/// The number in a log that stands for the time of the following records, and not for a replica.
pub(super) const TIME: u64 = u64::MAX;

/// The number in a log before the name of a replica that has got its first snapshot.
pub(super) const SAVED: u64 = u64::MAX - 1;

/// The number in a log before a count of records, which are void unless all of them follow.
pub(super) const BATCH: u64 = u64::MAX - 2;

/// The size of a file without frames.
pub(super) const EMPTY: u64 = HEAD as u64;

/// The kind of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Log = b'L',
    Snapshot = b'S',
    Text = b'T',
}

/// A writer of frames, which knows the position in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Writer {
    kind: Kind,
    key: u64,
    pub(super) len: u64,
}

impl Writer {
    /// Begins a file. Its [`head`](Self::head) comes before the frames.
    pub(super) fn new(kind: Kind) -> Self {
        Writer { kind, key: u64::from_le_bytes(crate::sync::random()), len: EMPTY }
    }

    /// Returns the head of the file for the time when all frames so far are durable.
    pub(super) fn head(&self) -> Vec<u8> {
        let (key, len) = (self.key.to_le_bytes(), self.len.to_le_bytes());
        let mut head = [&SIGNATURE[..], &[self.kind as u8, FORMAT], &key, &len].concat();
        head.extend(check(self.key, 0, &[&head]));
        head
    }

    /// Appends a frame with the given content, in parts, to `out`.
    pub(super) fn write(&mut self, parts: &[&[u8]], out: &mut Vec<u8>) {
        self.write_start(parts, parts.len(), out);
    }

    /// Appends a frame up to the first `count` parts of its content. The others must follow in the file.
    pub(super) fn write_start(&mut self, parts: &[&[u8]], count: usize, out: &mut Vec<u8>) {
        let len = |parts: &[&[u8]]| parts.iter().map(|part| part.len()).sum::<usize>();
        let length = number(len(parts) as u64);
        out.reserve(length.len() + CHECK + len(&parts[..count]));
        out.extend_from_slice(&length);
        out.extend_from_slice(&check(self.key, self.len, parts));
        parts[..count].iter().for_each(|part| append(out, part));
        self.len += (length.len() + CHECK + len(parts)) as u64;
    }
}

/// Returns a file that is written at once, with a frame for each content.
pub(super) fn file(kind: Kind, contents: &[&[u8]]) -> Vec<u8> {
    let mut writer = Writer::new(kind);
    let mut file = writer.head();
    contents.iter().for_each(|content| writer.write(&[content], &mut file));
    file[..HEAD].copy_from_slice(&writer.head());
    file
}

/// Returns the content of a file of [`Kind::Text`], unless it is damaged.
pub(super) fn text(file: &[u8]) -> Option<&str> {
    let (frames, End::Clean) = read(Kind::Text, file) else { return None };
    core::str::from_utf8(&file[frames.first()?.clone()]).ok()
}

/// Returns true if a file has the present format; `None` if it does not name one.
fn has_format(file: &[u8]) -> Option<bool> {
    Some(*file.strip_prefix(SIGNATURE)?.get(1)? == FORMAT)
}

/// Returns the length of the part of a file that has these frames.
pub(super) fn intact(frames: &[Range<usize>]) -> u64 {
    frames.last().map_or(EMPTY, |frame| frame.end as u64)
}

/// Encodes a number: seven bits to a byte, the lowest first.
pub(super) fn number(number: u64) -> SmallVec<u8, 10> {
    let mut out = Output::default();
    out.number(number);
    SmallVec::from(&out.finish()[..])
}

/// Returns the number at the beginning of a range, and the rest of the range.
pub(super) fn split_number(file: &[u8], range: Range<usize>) -> Option<(u64, Range<usize>)> {
    let (limits, end) = (Limits::default(), range.end);
    let mut input = Input::of(&file[range.clone()], &limits);
    Some((input.number().ok()?, range.start + input.position()..end))
}

fn check(key: u64, at: u64, parts: &[&[u8]]) -> [u8; CHECK] {
    checksum(key ^ at, parts).to_le_bytes()
}

/// The end of the intact part of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The file ends after a whole frame.
    Clean,
    /// Bytes after the durable part cannot be read, as after a crash while they were written.
    Torn,
    /// Bytes of the durable part are wrong or missing.
    Damaged,
}

/// Returns the contents of the frames as ranges of `file`, and what is at their end.
pub(super) fn read(kind: Kind, file: &[u8]) -> (Vec<Range<usize>>, End) {
    let Some(head) = Head::read(kind, file) else { return (Vec::new(), End::Damaged) };
    let (mut frames, mut at) = (Vec::new(), HEAD);
    while let Some(content) = content_of(&file[at..], at as u64, head.key) {
        frames.push(at + content.start..at + content.end);
        at += content.end;
    }
    (frames, head.end(at as u64, at == file.len()))
}

/// The head of a file, as it was read.
#[derive(Clone, Copy)]
struct Head {
    kind: Kind,
    key: u64,
    durable: u64,
    is_intact: bool,
}

impl Head {
    fn read(kind: Kind, file: &[u8]) -> Option<Self> {
        let head = file.first_chunk::<HEAD>()?;
        let [key, durable] =
            [8, 16].map(|at| u64::from_le_bytes(core::array::from_fn(|byte| head[at + byte])));
        Some(Head { kind, key, durable, is_intact: head[..] == Writer { kind, key, len: durable }.head() })
    }

    /// Returns what follows the last intact frame, which ends at a position.
    fn end(self, at: u64, is_last_byte: bool) -> End {
        match () {
            () if !self.is_intact || at < self.durable => End::Damaged,
            () if is_last_byte => End::Clean,
            // Other files get their names only when they are whole.
            () if self.kind == Kind::Log => End::Torn,
            () => End::Damaged,
        }
    }
}

/// A buffered reader of a file's frames. A file may be larger than the memory that is left.
pub(super) struct Reader<'a> {
    disk: &'a dyn Disk,
    name: String,
    head: Option<Head>,
    /// See [`has_format`].
    pub(super) has_format: Option<bool>,
    /// The position of the next frame. It may be set to that of any frame.
    pub(super) at: u64,
    buffer: Vec<u8>,
    buffered_at: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn open(disk: &'a dyn Disk, kind: Kind, name: &str) -> io::Result<Self> {
        let buffer = disk.read_at(name, 0, READ_AHEAD.start)?;
        let (head, has_format) = (Head::read(kind, &buffer), has_format(&buffer));
        Ok(Reader { disk, name: name.into(), head, has_format, at: EMPTY, buffer, buffered_at: 0 })
    }

    /// Returns the positions of the next frame, and its content; `None` after the last intact one.
    pub(super) fn next_frame(&mut self) -> io::Result<Option<(Range<u64>, &[u8])>> {
        let (Some(Head { key, .. }), at) = (self.head, self.at) else { return Ok(None) };
        let start = self.fill(MAX_NUMBER)?;
        let Some((len, _)) = split_number(&self.buffer, start..self.buffer.len()) else { return Ok(None) };
        let start = self.fill(len.saturating_add(MAX_NUMBER + CHECK as u64))?;
        let frame = &self.buffer[start..];
        let Some(content) = content_of(frame, at, key) else { return Ok(None) };
        self.at += content.end as u64;
        Ok(Some((at..self.at, &frame[content])))
    }

    /// Returns what follows the last intact frame, once that was read.
    pub(super) fn end(&mut self) -> io::Result<End> {
        let is_last_byte = self.fill(1)? == self.buffer.len();
        Ok(self.head.map_or(End::Damaged, |head| head.end(self.at, is_last_byte)))
    }

    /// Buffers the next `len` bytes, or the rest of the file. Returns their offset in the buffer.
    fn fill(&mut self, len: u64) -> io::Result<usize> {
        let (buffered, offset) = (self.buffer.len() as u64, self.at.wrapping_sub(self.buffered_at));
        if offset.saturating_add(len) <= buffered {
            return Ok(self.buffer.len() - usize::try_from(buffered - offset).unwrap_or_default());
        }
        // The read-ahead grows only while the reads are sequential, since a log has the frames of many replicas.
        let ahead = if offset <= buffered + READ_AHEAD.start { 2 * buffered } else { 0 };
        self.buffer = Vec::new();
        self.buffer =
            self.disk.read_at(&self.name, self.at, ahead.clamp(READ_AHEAD.start, READ_AHEAD.end).max(len))?;
        self.buffered_at = self.at;
        Ok(0)
    }
}

/// Returns the range of the content, if the bytes from a position of a file on begin with an intact frame.
fn content_of(bytes: &[u8], at: u64, key: u64) -> Option<Range<usize>> {
    let (len, rest) = split_number(bytes, 0..bytes.len())?;
    let start = rest.start + CHECK;
    // The length is not covered by a check yet, and may be any number.
    let content = start..start.checked_add(usize::try_from(len).ok()?)?;
    let expected = check(key, at, &[bytes.get(content.clone())?]);
    (bytes[rest.start..start] == expected).then_some(content)
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    /// Returns a log of which the first two frames are durable, their end, and all contents.
    fn file() -> (Vec<u8>, usize, Vec<Vec<u8>>) {
        let contents = vec![vec![1; 5], vec![], vec![2; 300], vec![3]];
        let mut writer = Writer::new(Kind::Log);
        let (mut file, mut durable) = (writer.head(), 0);
        for content in &contents {
            let (a, b) = content.split_at(content.len() / 2);
            writer.write(&[a, b], &mut file);
            assert_eq!(writer.len, file.len() as u64);
            if content.is_empty() {
                file[..HEAD].copy_from_slice(&writer.head());
                durable = file.len();
            }
        }
        (file, durable, contents)
    }

    #[test]
    fn frames_are_read_as_they_were_written() {
        let (file, _, contents) = file();
        let (frames, end) = read(Kind::Log, &file);
        let frames: Vec<Vec<u8>> = frames.into_iter().map(|frame| file[frame].to_vec()).collect();
        assert_eq!((frames, end), (contents, End::Clean));
        assert_eq!(read(Kind::Snapshot, &file).1, End::Damaged);
    }

    #[test]
    fn a_file_that_was_cut_anywhere_keeps_all_whole_frames() {
        let (file, durable, _) = file();
        let (frames, _) = read(Kind::Log, &file);
        for len in 0..file.len() {
            let (found, end) = read(Kind::Log, &file[..len]);
            assert!(frames.starts_with(&found));
            assert_eq!(found.len(), frames.iter().filter(|frame| frame.end <= len).count());
            let is_whole = len >= durable && frames.iter().any(|frame| frame.end == len);
            assert_eq!((end == End::Clean, end == End::Damaged), (is_whole, len < durable), "{len} bytes");
        }
    }

    #[test]
    fn each_changed_bit_is_damage_in_the_durable_part_and_a_torn_tail_after_it() {
        let (mut file, durable, _) = file();
        let (frames, _) = read(Kind::Log, &file);
        for bit in 0..file.len() * 8 {
            file[bit / 8] ^= 1 << (bit % 8);
            let (found, end) = read(Kind::Log, &file);
            assert_eq!(end, if bit / 8 < durable { End::Damaged } else { End::Torn }, "bit {bit}");
            assert!(frames.starts_with(&found));
            assert!(bit / 8 < HEAD || found.iter().all(|frame| frame.end <= bit / 8));
            file[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn any_length_is_read_without_a_panic() {
        for byte in [0xFF, 0x80] {
            for len in 1..20 {
                let mut file = Writer::new(Kind::Log).head();
                file.extend(vec![byte; len]);
                file.push(0x7F);
                assert!(read(Kind::Log, &file).0.is_empty());
            }
        }
    }
}
