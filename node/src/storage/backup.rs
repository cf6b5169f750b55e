//! Backups: the state of every shard and the bounded counters, without the identity of the node.
//!
//! ```text
//! rejoin backup 2 of 16 shards\n
//! for each shard   the length of its state (8 bytes), the digest of the state (16 bytes), and the state
//! the same for the replica of the cluster, of which only the bounded counters are restored
//! ```
//!
//! If two nodes wrote under one identity, one dot would name two events, and the nodes would differ
//! forever. So a restored directory begins with new ids.

use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::path::Path;

use rejoin::{Causal, Codec};

use super::StorageError;
use super::disk::Disk;
use super::files::{self, UNFINISHED};
use crate::config::Durability;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{Blob, Keys};
use crate::keyspace::sharding::{CLUSTER, Sharding};

const HEAD: &str = "rejoin backup 2";
/// Returns the bytes before the state of a shard.
pub(crate) fn head(sharding: Sharding, shard: usize, state: &Blob) -> Vec<u8> {
    let first = if shard == 0 { format!("{HEAD} of {sharding} shards\n") } else { String::new() };
    [first.as_bytes(), &(state.len() as u64).to_le_bytes(), &state.digest().to_le_bytes()].concat()
}

/// Returns the part of a backup that contains a shard.
fn part(sharding: Sharding, shard: usize, state: &[u8]) -> Vec<u8> {
    [&head(sharding, shard, &state.into()), state].concat()
}

/// Reads a backup. Returns the number of shards, and the encoded state of each and of the cluster.
fn parts(
    input: impl Read,
) -> Result<(Sharding, impl Iterator<Item = Result<Vec<u8>, StorageError>>), StorageError> {
    let (mut input, mut head) = (BufReader::new(input), String::new());
    // The file may be anything, and have no line break.
    _ = input.by_ref().take(64).read_line(&mut head);
    let sharding =
        head.strip_prefix(HEAD).and_then(|rest| rest.strip_prefix(" of ")?.strip_suffix(" shards\n"));
    let sharding: Sharding = sharding.and_then(|count| count.parse().ok()).ok_or(
        if head.starts_with("rejoin backup ") && !head.starts_with(HEAD) {
            StorageError::OtherBackupFormat
        } else {
            StorageError::NoBackup
        },
    )?;
    let states = (0..=sharding.count()).map(move |shard| {
        let cut = |_| StorageError::IncompleteBackup;
        let (mut len, mut expected, mut state) = ([0; 8], [0; 16], Vec::new());
        input.read_exact(&mut len).map_err(cut)?;
        input.read_exact(&mut expected).map_err(cut)?;
        let len = u64::from_le_bytes(len);
        // The length may be damaged, so no memory is reserved for it.
        input.by_ref().take(len).read_to_end(&mut state).map_err(cut)?;
        if state.len() as u64 != len {
            return Err(StorageError::IncompleteBackup);
        }
        // No digest covers the number of shards. If that is too small, parts are left over.
        let has_rest = shard == sharding.count() && !input.fill_buf().map_err(cut)?.is_empty();
        if has_rest || Blob::from(&state[..]).digest().to_le_bytes() != expected {
            return Err(StorageError::DamagedBackup);
        }
        Ok(state)
    });
    Ok((sharding, states))
}

/// Copies a backup, and checks the length and the digest of each part.
pub(crate) fn copy(input: impl Read, output: &mut impl Write) -> Result<(), StorageError> {
    let (sharding, states) = parts(input)?;
    for (shard, state) in states.enumerate() {
        output.write_all(&part(sharding, shard, &state?))?;
    }
    Ok(())
}

/// Writes a backup from the data directory of a stopped node.
pub(crate) fn write(data: &Path, output: &mut impl Write) -> Result<(), StorageError> {
    // Opening the directory locks it, so a node cannot write to it meanwhile.
    let (mut disk, keys) = Disk::open(data, None, Durability::Always, None, true)?;
    for shard in keys.sharding().all() {
        let state = disk.recover(shard).map_err(|error| files::explain(data, error))?.state().encode();
        output.write_all(&part(keys.sharding(), shard, &state))?;
    }
    output.write_all(&part(keys.sharding(), CLUSTER, &keys.cluster().state().encode()))?;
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
    let decoded =
        |state: Result<Vec<u8>, StorageError>| Ok::<_, StorageError>(Causal::<Keys>::decode(&state?)?);
    // A damaged backup must leave the directory as it is, so all of it is read first.
    parts(&mut input)?.1.try_for_each(|state| decoded(state).map(drop))?;
    input.rewind()?;
    let (found, states) = parts(input)?;
    let sharding = wanted.unwrap_or(found);
    // Each new shard then has keys of one old shard only.
    if !sharding.count().is_multiple_of(found.count()) {
        return Err(StorageError::NoMultiple(found));
    }
    files::write(data, UNFINISHED, "").map_err(|error| StorageError::At(data.into(), error.into()))?;
    let ((mut disk, mut keys), mut count) =
        (Disk::open(data, Some(sharding), Durability::Always, None, true)?, 0);
    for (old, state) in states.enumerate() {
        let state = decoded(state)?;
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
            replica.join_ref(&state);
            let others = state.iter().filter(|(key, _)| sharding.of(key) != shard);
            replica.edit(|keys| others.for_each(|(key, _)| _ = keys.remove(key)));
            count += replica.len();
            disk.release(shard, replica)?;
        }
    }
    disk.close()?;
    std::fs::remove_file(data.join(UNFINISHED))?;
    Ok((count, keys.is_from_shared_store()))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::keyspace::entry::{NEVER, StringValue};

    fn backup() -> Vec<u8> {
        let mut keys = Keyspace::new(Sharding::default());
        for n in 0..100_u32 {
            keys.set_string(&n.to_le_bytes(), StringValue::new(&b"x"[..], NEVER));
        }
        keys.shards()
            .iter()
            .chain([keys.cluster()])
            .enumerate()
            .flat_map(|(shard, replica)| part(keys.sharding(), shard, &replica.state().encode()))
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
        assert_eq!(parts(&again[..]).unwrap().1.flatten().count(), 49);
        let open = |sharding| Disk::open(&data, sharding, Durability::Always, None, false);
        assert!(
            open(Some(Sharding::default())).is_err_and(|error| error.to_string().contains("has 48 shards"))
        );
        let (_, keys) = open(None).unwrap();
        assert!(keys.len() == 100 && (0..100_u32).all(|n| keys.has(&n.to_le_bytes())));
        std::fs::remove_dir_all(data).unwrap();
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
