//! Backups: the state of every shard, the bounded counters and the documents, without the identity of the node.
//!
//! ```text
//! rejoin backup 3 of 1 shards\n
//! a part           its length (8 bytes), its digest (16 bytes), and its content
//! for each shard   a part for each slice of its state, and an empty part
//! the same for the replica of the cluster, of which only the bounded counters are restored
//! the parts of the documents, if the first line ends in "shards and documents"
//! ```
//!
//! If two nodes wrote under one identity, one dot would name two events, and the nodes would differ
//! forever. So a restored directory begins with new ids.

pub(crate) mod documents;

use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::path::Path;

use rejoin::{Causal, Codec, Replica};

use super::StorageError;
use super::disk::Disk;
use super::files::{self, DOCUMENTS, UNFINISHED};
use crate::config::Durability;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Keys};
use crate::keyspace::sharding::{CLUSTER, Sharding};

const HEAD: &str = "rejoin backup 3";
const AND_DOCUMENTS: &str = " and documents";

/// The content of a backup, as its first line names it.
#[derive(Clone, Copy)]
pub(crate) struct Contents {
    pub(crate) sharding: Sharding,
    pub(crate) has_documents: bool,
}

impl Contents {
    pub(crate) fn line(self) -> String {
        format!("{HEAD} of {} shards{}\n", self.sharding, if self.has_documents { AND_DOCUMENTS } else { "" })
    }

    fn parse(line: &str) -> Option<Self> {
        let (count, rest) = line.strip_prefix(HEAD)?.strip_prefix(" of ")?.split_once(" shards")?;
        let contents =
            Contents { sharding: count.parse().ok()?, has_documents: rest.starts_with(AND_DOCUMENTS) };
        (contents.line() == line).then_some(contents)
    }
}

/// Returns the bytes before the content of a part.
pub(crate) fn head(content: &Blob) -> Vec<u8> {
    [&(content.len() as u64).to_le_bytes()[..], &content.digest().to_le_bytes()].concat()
}

fn part(content: &[u8]) -> Vec<u8> {
    [&head(&content.into()), content].concat()
}

/// Reads a backup. Its parts are those of each shard, of the cluster and of the documents.
fn parts(
    input: impl Read,
) -> Result<(Contents, impl Iterator<Item = Result<Vec<u8>, StorageError>>), StorageError> {
    let (mut input, mut head) = (BufReader::new(input), String::new());
    // The file may be anything, and have no line break.
    _ = input.by_ref().take(64).read_line(&mut head);
    let contents =
        Contents::parse(&head).ok_or(if head.starts_with("rejoin backup ") && !head.starts_with(HEAD) {
            StorageError::OtherBackupFormat
        } else {
            StorageError::NoBackup
        })?;
    let mut ends = contents.sharding.count() + 1 + usize::from(contents.has_documents);
    let parts = std::iter::from_fn(move || {
        let part = (ends > 0).then(|| read_part(&mut input))?;
        ends = part.as_ref().map_or(0, |part| ends - usize::from(part.is_empty()));
        // No digest covers the number of shards. If that is too small, parts are left over.
        let has_rest = ends == 0 && part.is_ok() && !input.fill_buf().is_ok_and(<[u8]>::is_empty);
        Some(if has_rest { Err(StorageError::DamagedBackup) } else { part })
    });
    Ok((contents, parts))
}

/// Reads the next state from the parts of a backup.
fn read_state(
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
fn write_state(mut replica: Replica<Keys>, output: &mut impl Write) -> Result<(), StorageError> {
    replica.use_slices(1 << 20);
    let mut snapshot = replica.snapshot().expect("the replica has no other work");
    while let Some(slice) = replica.next_slice(&mut snapshot) {
        output.write_all(&part(&slice))?;
    }
    Ok(output.write_all(&part(&[]))?)
}

fn read_part(input: &mut impl Read) -> Result<Vec<u8>, StorageError> {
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

/// Copies a backup, and checks the length and the digest of each part.
pub(crate) fn copy(input: impl Read, output: &mut impl Write) -> Result<(), StorageError> {
    let (contents, mut parts) = parts(input)?;
    output.write_all(contents.line().as_bytes())?;
    parts.try_for_each(|content| Ok(output.write_all(&part(&content?))?))
}

/// Writes a backup from the data directory of a stopped node.
pub(crate) fn write(data: &Path, output: &mut impl Write) -> Result<(), StorageError> {
    // Opening the directory locks it, so a node cannot write to it meanwhile.
    let (mut disk, keys) = Disk::open(data, None, Durability::Always, None, true)?;
    let has_documents = data.join(DOCUMENTS).exists();
    output.write_all(Contents { sharding: keys.sharding(), has_documents }.line().as_bytes())?;
    for shard in keys.sharding().all() {
        write_state(disk.recover(shard).map_err(|error| files::explain(data, error))?, output)?;
    }
    write_state(keys.cluster().fork(), output)?;
    if has_documents {
        documents::write_stopped(data, output)?;
    }
    Ok(disk.close()?)
}

/// Restores a backup into an empty directory, with one shard in memory at a time. Returns the number
/// of keys, and whether the node will wait for other members. With `is_alone`, it never does.
pub(crate) fn restore(
    mut input: impl Read + Seek,
    data: &Path,
    wanted: Option<Sharding>,
    is_alone: bool,
) -> Result<(usize, bool), StorageError> {
    // A damaged backup must leave the directory as it is, so all of it is read first.
    {
        let (contents, mut parts) = parts(&mut input)?;
        (0..=contents.sharding.count()).try_for_each(|_| read_state(&mut parts).map(drop))?;
        parts.try_for_each(|part| part.map(drop))?;
    }
    input.rewind()?;
    let (Contents { sharding: found, has_documents }, mut parts) = parts(input)?;
    let sharding = wanted.unwrap_or(found);
    // Each new shard then has keys of one old shard only.
    if !sharding.count().is_multiple_of(found.count()) {
        return Err(StorageError::NoMultiple(found));
    }
    files::write(data, UNFINISHED, "").map_err(|error| StorageError::At(data.into(), error.into()))?;
    let ((mut disk, mut keys), mut count) =
        (Disk::open(data, Some(sharding), Durability::Always, None, true)?, 0);
    for old in 0..=found.count() {
        let mut state = read_state(&mut parts)?;
        if old == found.count() {
            let mut backup = Keyspace::new(Sharding::default());
            backup.replica_mut(CLUSTER).join(state);
            keys.restore_counters(&backup);
            if !is_alone {
                keys.restore_origin(&backup);
            }
            disk.store(&mut keys, 0)?;
            break;
        }
        for shard in sharding.all().skip(old).step_by(found.count()) {
            let mut replica = disk.recover(shard)?;
            let is_last = shard + found.count() >= sharding.count();
            replica.join(if is_last { std::mem::take(&mut state) } else { state.clone() });
            replica.edit(|keys| keys.retain(|key, _| sharding.of(key) == shard));
            replica.use_slices(1 << 20);
            count += replica.len();
            disk.release(shard, replica)?;
        }
    }
    disk.close()?;
    if has_documents {
        documents::restore(parts, data)?;
    }
    std::fs::remove_file(data.join(UNFINISHED))?;
    Ok((count, keys.is_from_shared_store()))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::keyspace::entry::{NEVER, StringValue};

    fn backup() -> Vec<u8> {
        let mut keys = Keyspace::new(Sharding::SIXTEEN);
        for n in 0..100_u32 {
            keys.set_string(&n.to_le_bytes(), StringValue::new(&b"x"[..], NEVER));
        }
        let line = Contents { sharding: keys.sharding(), has_documents: false }.line();
        let states = keys.shards().iter().chain([keys.cluster()]);
        line.bytes()
            .chain(states.flat_map(|replica| [part(&replica.state().encode()), part(&[])].concat()))
            .collect()
    }

    #[test]
    fn a_backup_is_restored_into_more_shards() {
        let data = std::env::temp_dir().join(format!("rejoin-more-shards-{}", std::process::id()));
        let restored = |shards: &str| restore(io::Cursor::new(backup()), &data, shards.parse().ok(), false);
        assert!(restored("24").unwrap_err().to_string().contains("multiple") && !data.exists());
        assert_eq!(restored("48").unwrap(), (100, false));
        let mut again = Vec::new();
        write(&data, &mut again).unwrap();
        assert_eq!(parts(&again[..]).unwrap().1.flatten().filter(Vec::is_empty).count(), 49);
        let open = |sharding| Disk::open(&data, sharding, Durability::Always, None, false);
        assert!(
            open(Some(Sharding::default())).is_err_and(|error| error.to_string().contains("has 48 shards"))
        );
        let (_, keys) = open(None).unwrap();
        assert!(keys.len() == 100 && (0..100_u32).all(|n| keys.has(&n.to_le_bytes())));
        std::fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn a_backup_with_documents_must_have_their_end() {
        let keys = backup();
        let states = &keys[keys.iter().position(|byte| *byte == b'\n').unwrap() + 1..];
        let line = Contents { sharding: Sharding::SIXTEEN, has_documents: true }.line();
        let backup = [line.as_bytes(), states, &part(b"documents"), &part(&[])].concat();
        copy(&backup[..], &mut io::sink()).unwrap();
        for len in line.len() + states.len()..backup.len() {
            assert!(copy(&backup[..len], &mut io::sink()).is_err(), "{len} bytes");
        }
        assert!(copy(&[&backup[..], b"x"].concat()[..], &mut io::sink()).is_err());
    }

    #[test]
    fn a_damaged_or_incomplete_backup_is_noticed() {
        let (backup, mut copied) = (backup(), Vec::new());
        copy(&backup[..], &mut copied).unwrap();
        assert_eq!(copied, backup);
        for len in (0..backup.len()).step_by(7) {
            assert!(copy(&backup[..len], &mut io::sink()).is_err(), "{len} bytes");
        }
        for at in (0..backup.len()).step_by(5) {
            let mut damaged = backup.clone();
            damaged[at] ^= 4;
            assert!(copy(&damaged[..], &mut io::sink()).is_err(), "byte {at}");
        }
    }
}
