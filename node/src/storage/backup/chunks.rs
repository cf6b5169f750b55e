//! The chunks in a backup. Each is a part with its id and its content, and an empty part ends them. A chunk
//! that was lost has no content: the rest of the data is still worth a backup.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;

use crate::keyspace::objects::manifest::ChunkId;
use crate::storage::StorageError;
use crate::storage::chunks::{Buffer, ChunkFiles};
use crate::storage::parts::part;

/// Returns the part for a chunk.
pub(crate) fn part_of(id: ChunkId, content: Option<&Buffer>) -> Vec<u8> {
    part(&[&id.0[..], content.map_or(&[][..], |content| content)].concat())
}

/// Returns true for the content of a part whose chunk was lost.
pub(super) fn is_lost(part: &[u8]) -> bool {
    part.len() == size_of::<ChunkId>()
}

/// Writes some chunks of a stopped node. Returns the number of those that are missing or damaged.
pub(super) fn write(data: &Path, ids: BTreeSet<ChunkId>, output: &mut impl Write) -> io::Result<usize> {
    let (files, mut lost) = (ChunkFiles::new(data), 0);
    for id in ids {
        let content = files.read(id).ok();
        lost += usize::from(content.is_none());
        output.write_all(&part_of(id, content.as_ref()))?;
    }
    output.write_all(&part(&[]))?;
    Ok(lost)
}

/// Restores those of the chunks that are wanted, and removes them from that set.
pub(super) fn restore(
    parts: impl Iterator<Item = Result<Vec<u8>, StorageError>>,
    wanted: &mut BTreeSet<ChunkId>,
    data: &Path,
) -> Result<(), StorageError> {
    let files = ChunkFiles::new(data);
    for part in parts {
        let part = part?;
        let Some((id, content)) = part.split_first_chunk() else { break };
        if ChunkId::of(content).0 == *id && wanted.remove(&ChunkId(*id)) {
            files.publish(&files.prepare(content)?, ChunkId(*id))?;
        }
    }
    Ok(files.recover()?)
}
