//! The description of an object: its head, and its content or the chunks that have it.
//!
//! ```text
//! head    content                                     up to 4 KiB
//! head    hash (32) end (8)    hash (32) end (8) ..   larger: each chunk, and the offset after it
//! ```
//!
//! The rows have a fixed size, so reading a range of a large object decodes only the rows of that range.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::keyspace::entry::Blob;

/// The largest content that is stored in the manifest.
pub(crate) const MAX_INLINE_BYTES: usize = 4 << 10;
/// The largest chunk. A reader holds a whole one in memory, to check its hash.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;
/// The largest object. Its manifest has 40 MiB.
pub(crate) const MAX_OBJECT_BYTES: u64 = 1 << 40;

const ROW_BYTES: usize = 40;

/// The BLAKE3 hash of a chunk. It is written as 64 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ChunkId(pub(crate) [u8; 32]);

impl ChunkId {
    pub(crate) fn of(content: &[u8]) -> Self {
        ChunkId(blake3::hash(content).into())
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut id = ChunkId([0; 32]);
        for (at, byte) in id.0.iter_mut().enumerate() {
            *byte = u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok()?;
        }
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Everything about an object but its content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) size: u64,
    /// Without quotation marks.
    pub(crate) etag: String,
    /// The HTTP headers that readers get.
    pub(crate) headers: Vec<(String, String)>,
    /// The name of an algorithm, and the checksum as S3 writes it.
    pub(crate) checksum: Option<(String, String)>,
    /// The id of the multipart upload that has made the object, and the sizes of its parts.
    pub(crate) upload: Option<(String, Vec<u64>)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content {
    Inline(Blob),
    /// The rows of the chunks.
    Chunked(Blob),
}

/// The part of a chunk that lies within a range of an object.
pub(crate) type Extent = (ChunkId, Range<usize>);

impl Content {
    /// Returns the content that consists of some chunks, each with its length.
    pub(crate) fn chunked(chunks: impl IntoIterator<Item = (ChunkId, usize)>) -> Self {
        let (mut rows, mut end) = (Vec::new(), 0_u64);
        for (id, len) in chunks {
            end += len as u64;
            rows.extend(id.0.into_iter().chain(end.to_le_bytes()));
        }
        Content::Chunked(rows.into())
    }

    /// Returns the chunks that overlap a range. `O(log n)`, and constant time for each.
    pub(crate) fn extents(&self, range: Range<u64>) -> Vec<Extent> {
        let Content::Chunked(rows) = self else { return Vec::new() };
        let (rows, _) = rows.as_chunks::<ROW_BYTES>();
        let end_of = |row: &[u8; ROW_BYTES]| row.last_chunk().copied().map_or(0, u64::from_le_bytes);
        let first = rows.partition_point(|row| end_of(row) <= range.start);
        let mut next = first.checked_sub(1).map_or(0, |before| end_of(&rows[before]));
        let extents = rows[first..].iter().map_while(|row| {
            let start = std::mem::replace(&mut next, end_of(row));
            let [from, to] = [range.start, range.end.min(next)].map(|at| at.saturating_sub(start) as usize);
            (from < to).then_some((ChunkId(*row.first_chunk()?), from..to))
        });
        extents.collect()
    }

    pub(crate) fn chunks(&self) -> Vec<ChunkId> {
        self.extents(0..u64::MAX).into_iter().map(|(id, _)| id).collect()
    }
}

impl Default for Content {
    fn default() -> Self {
        Content::Inline(Blob::EMPTY)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Manifest {
    pub(crate) head: Head,
    pub(crate) content: Content,
}

impl Manifest {
    pub(crate) fn encode(&self) -> Blob {
        let (Content::Inline(rest) | Content::Chunked(rest)) = &self.content;
        let is_inline = matches!(self.content, Content::Inline(_));
        let head = postcard::to_vec(&(is_inline, &self.head)).expect("a vector takes any value");
        [&head[..], rest].concat().into()
    }

    /// Returns `None` for malformed bytes. A large content is not copied.
    pub(crate) fn decode(bytes: &Blob) -> Option<Self> {
        let ((is_inline, head), rest) = postcard::take_from_bytes::<(bool, Head)>(bytes).ok()?;
        let rest = bytes.part(bytes.len() - rest.len()..bytes.len());
        let size = if is_inline {
            rest.len() as u64
        } else {
            rest.last_chunk().copied().map_or(0, u64::from_le_bytes)
        };
        let content = if is_inline { Content::Inline(rest) } else { Content::Chunked(rest) };
        (size == head.size).then_some(Manifest { head, content })
    }

    /// Returns the chunks that an encoded manifest names.
    pub(crate) fn chunks_of(bytes: &Blob) -> Vec<Extent> {
        Manifest::decode(bytes).map_or_default(|manifest| manifest.content.extents(0..u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extents_of_any_range_have_its_bytes() {
        let chunks: [&[u8]; 4] = [b"abc", b"d", b"efghi", b"abc"];
        let content = Content::chunked(chunks.map(|chunk| (ChunkId::of(chunk), chunk.len())));
        let bytes_of = |(id, range): Extent| &chunks.iter().find(|it| ChunkId::of(it) == id).unwrap()[range];
        for end in 0..=12 {
            for start in 0..=end {
                let read: Vec<_> = content.extents(start..end).into_iter().map(bytes_of).collect();
                assert_eq!(read.concat(), chunks.concat()[start as usize..end as usize]);
            }
        }
    }

    #[test]
    fn a_damaged_manifest_causes_no_panic() {
        let content = Content::chunked([3, 4, 5].map(|len| (ChunkId::of(&[len]), len.into())));
        let manifest = Manifest { head: Head { size: 12, etag: "tag".into(), ..Head::default() }, content };
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(&bytes), Some(manifest));
        for at in 0..bytes.len() {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 0xff;
            assert!(Manifest::chunks_of(&damaged.into()).len() <= 3);
            assert_eq!(Manifest::decode(&bytes.part(0..at)), None);
        }
    }

    #[test]
    fn only_the_name_of_a_chunk_is_parsed() {
        let id = ChunkId::of(b"a");
        assert_eq!(ChunkId::parse(&id.to_string()), Some(id));
        for text in [id.to_string().to_uppercase(), format!("{id}0"), "../".repeat(22), "é".repeat(32)] {
            assert_eq!(ChunkId::parse(&text), None);
        }
    }
}
