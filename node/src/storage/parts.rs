//! The parts of backups and of Raft's files: a length (8 bytes), a digest (16 bytes), and the content. A state is
//! a part for each of its slices, and an empty one.

use std::io::{self, Read, Write};

use rejoin::{Causal, Codec, Replica};

use super::StorageError;
use crate::keyspace::entry::{Blob, Keys};

/// Returns the bytes before the content of a part.
pub(crate) fn head(content: &Blob) -> Vec<u8> {
    [&(content.len() as u64).to_le_bytes()[..], &content.digest().to_le_bytes()].concat()
}

/// Returns a whole part.
pub(crate) fn part(content: &[u8]) -> Vec<u8> {
    [&head(&content.into()), content].concat()
}

/// Reads the next state from the parts of a backup.
pub(crate) fn read_state(
    parts: &mut impl Iterator<Item = Result<Vec<u8>, StorageError>>,
) -> Result<Causal<Keys>, StorageError> {
    let mut read = Ok(());
    let slices =
        parts.map_while(|part| part.map_err(|error| read = Err(error)).ok().filter(|part| !part.is_empty()));
    let state = Causal::from_slices(slices);
    read?;
    Ok(state?)
}

/// Writes the parts of a state.
pub(crate) fn write_state(mut replica: Replica<Keys>, output: &mut impl Write) -> io::Result<()> {
    replica.use_slices(1 << 20);
    let mut snapshot = replica.snapshot().expect("the replica has no other work");
    while let Some(slice) = replica.next_slice(&mut snapshot) {
        output.write_all(&part(&slice))?;
    }
    output.write_all(&part(&[]))
}

/// Reads a part, and checks its digest.
pub(crate) fn read_part(input: &mut impl Read) -> Result<Vec<u8>, StorageError> {
    let cut = |_| StorageError::IncompleteBackup;
    let (mut len, mut expected, mut content) = ([0; 8], [0; 16], Vec::new());
    input.read_exact(&mut len).map_err(cut)?;
    input.read_exact(&mut expected).map_err(cut)?;
    let len = u64::from_le_bytes(len);
    // The length may be damaged, so no memory is reserved for it.
    input.take(len).read_to_end(&mut content).map_err(cut)?;
    if content.len() as u64 != len {
        return Err(StorageError::IncompleteBackup);
    }
    if Blob::from(&content[..]).digest().to_le_bytes() != expected {
        return Err(StorageError::DamagedBackup);
    }
    Ok(content)
}
