//! The parts of a large snapshot. Most changes to its values would still decode, so each part has a checksum.
//!
//! ```text
//! bytes (up to PART_BYTES)   BLAKE3 of these bytes, the snapshot's id and the part's number (8)
//! ```

use super::buffer::Buffer;
use super::stream::{CHECKSUM_BYTES, PART_BYTES, Result, Stream, Subject};

/// Appends the bytes of a snapshot as parts, and returns their size.
pub(super) async fn append_parts(
    stream: &impl Stream,
    shard: usize,
    snapshot: u128,
    mut bytes: Buffer<'_>,
) -> Result<u64> {
    let (mut size, mut number) = (0, 0);
    while bytes.len() > 0 {
        let mut part = bytes.take(PART_BYTES);
        size += part.len() as u64;
        part.reserve_exact(CHECKSUM_BYTES);
        part.extend(checksum(snapshot, number, &part));
        bytes.keep_alive(stream.append(shard, Subject::Part { snapshot, number }, part)).await?;
        bytes.fill().await?;
        number += 1;
    }
    Ok(size)
}

/// Returns the bytes of a part; `None` if it is missing or was altered.
pub(super) async fn read_part(
    stream: &impl Stream,
    shard: usize,
    snapshot: u128,
    number: u32,
) -> Result<Option<Vec<u8>>> {
    let Some(mut part) = stream.part(shard, snapshot, number).await? else { return Ok(None) };
    let found = part.split_off(part.len().saturating_sub(CHECKSUM_BYTES));
    Ok((found == checksum(snapshot, number, &part)).then_some(part))
}

fn checksum(snapshot: u128, number: u32, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let (mut hasher, mut checksum) = (blake3::Hasher::new(), [0; CHECKSUM_BYTES]);
    hasher.update(bytes).update(&snapshot.to_le_bytes()).update(&number.to_le_bytes());
    hasher.finalize_xof().fill(&mut checksum);
    checksum
}
