//! Backups: the state of every shard, the bounded counters, the chunks and the documents, without the identity of the node.
//!
//! ```text
//! rejoin backup 5 of 1 shards\n
//! for each shard, the parts of its state
//! the same for the replica of the cluster, of which only the bounded counters are restored
//! the head and the state of the strong keyspace, if the first line continues with "and strong keys"
//! the chunks of objects, if it continues with "and chunks"
//! the parts of the documents, if it ends in "and documents"
//! ```
//!
//! If two nodes wrote under one identity, one dot would name two events, and the nodes would differ
//! forever. So a restored directory begins with new ids.

pub(crate) mod chunks;
pub(crate) mod documents;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::path::Path;

use rejoin::{Replica, Version};

use super::StorageError;
use super::disk::{Disk, Options};
use super::files::{self, DOCUMENTS, UNFINISHED};
use super::identity::Identity;
use super::parts::{part, read_part, read_state, write_state};
use super::strong::{self, NewFile};
use crate::config::Durability;
use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::Keys;
use crate::keyspace::objects::named_chunks;
use crate::keyspace::sharding::{CLUSTER, Sharding};

const HEAD: &str = "rejoin backup 5";
const AND_STRONG: &str = " and strong keys";
const AND_CHUNKS: &str = " and chunks";
const AND_DOCUMENTS: &str = " and documents";

/// The content of a backup, as its first line names it.
#[derive(Clone, Copy)]
pub(crate) struct Contents {
    pub(crate) sharding: Sharding,
    pub(crate) has_strong: bool,
    pub(crate) has_chunks: bool,
    pub(crate) has_documents: bool,
}

/// The outcome of a restore.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Restored {
    pub(crate) keys: usize,
    /// True if there is a bucket or an object.
    pub(crate) has_objects: bool,
    /// The chunks that manifests name, and that the backup lacks.
    pub(crate) missing_chunks: usize,
    /// True if the node will wait for other members.
    pub(crate) has_members: bool,
}

impl Contents {
    pub(crate) fn line(self) -> String {
        let more = [
            (self.has_strong, AND_STRONG),
            (self.has_chunks, AND_CHUNKS),
            (self.has_documents, AND_DOCUMENTS),
        ];
        let more: String = more.iter().filter(|(has, _)| *has).map(|(_, words)| *words).collect();
        format!("{HEAD} of {} shards{more}\n", self.sharding)
    }

    fn parse(line: &str) -> Option<Self> {
        let (count, rest) = line.strip_prefix(HEAD)?.strip_prefix(" of ")?.split_once(" shards")?;
        let [has_strong, has_chunks, has_documents] =
            [AND_STRONG, AND_CHUNKS, AND_DOCUMENTS].map(|words| rest.contains(words));
        let contents = Contents { sharding: count.parse().ok()?, has_strong, has_chunks, has_documents };
        (contents.line() == line).then_some(contents)
    }
}

/// Reads a backup. Its parts are those of each shard, of the cluster, of the strong keys, of the chunks and of the documents.
fn parts(
    input: impl Read,
) -> Result<(Contents, impl Iterator<Item = Result<Vec<u8>, StorageError>>), StorageError> {
    let (mut input, mut head) = (BufReader::new(input), String::new());
    // The file may be anything, and have no line break.
    _ = input.by_ref().take(96).read_line(&mut head);
    let contents =
        Contents::parse(&head).ok_or(if head.starts_with("rejoin backup ") && !head.starts_with(HEAD) {
            StorageError::OtherBackupFormat
        } else {
            StorageError::NoBackup
        })?;
    let mut ends = contents.sharding.count()
        + 1
        + usize::from(contents.has_strong)
        + usize::from(contents.has_chunks)
        + usize::from(contents.has_documents);
    let parts = std::iter::from_fn(move || {
        let part = (ends > 0).then(|| read_part(&mut input))?;
        ends = part.as_ref().map_or(0, |part| ends - usize::from(part.is_empty()));
        // No digest covers the number of shards. If that is too small, parts are left over.
        let has_rest = ends == 0 && part.is_ok() && !input.fill_buf().is_ok_and(<[u8]>::is_empty);
        Some(if has_rest { Err(StorageError::DamagedBackup) } else { part })
    });
    Ok((contents, parts))
}

/// Copies a backup, and checks the length and the digest of each part. Returns the number of lost chunks.
pub(crate) fn copy(input: impl Read, output: &mut impl Write) -> Result<usize, StorageError> {
    let (contents, parts) = parts(input)?;
    output.write_all(contents.line().as_bytes())?;
    let of_chunks =
        contents.has_chunks.then_some(contents.sharding.count() + 1 + usize::from(contents.has_strong));
    let (mut section, mut lost) = (0, 0);
    for content in parts {
        let content = content?;
        output.write_all(&part(&content))?;
        lost += usize::from(Some(section) == of_chunks && chunks::is_lost(&content));
        section += usize::from(content.is_empty());
    }
    Ok(lost)
}

/// Returns true if a stopped node lacks data of its store. It was waiting for them after a join or a salvage, or
/// has left shards to the engine.
pub(crate) fn lacks_data(data: &Path) -> Result<bool, StorageError> {
    // A damaged identity must not keep anybody from the data.
    let Some(identity) = Identity::read(data).ok().flatten().filter(|it| it.is_joining || it.was_unlinked)
    else {
        return Ok(false);
    };
    let (disk, keys) = Disk::open(data, None, Durability::Always, Options::default(), true)?;
    if identity.was_unlinked {
        return Ok(disk.shards().count() < keys.sharding().count());
    }
    Ok(identity.is_joining && !identity.has_read_engine && identity.knows_members(&keys))
}

/// Writes a backup from the data directory of a stopped node, with the head and the keys of its strong keyspace.
/// Returns the number of lost chunks.
pub(crate) fn write(
    data: &Path,
    strong: Option<(Vec<u8>, Replica<Keys>)>,
    output: &mut impl Write,
) -> Result<usize, StorageError> {
    let durability = if files::has_folder(data) { Durability::Always } else { Durability::None };
    // Opening the directory locks it, so a node cannot write to it meanwhile.
    let (mut disk, keys) = Disk::open(data, None, durability, Options::default(), true)?;
    let has_documents = data.join(DOCUMENTS).exists();
    output.write_all(
        Contents { sharding: keys.sharding(), has_strong: strong.is_some(), has_chunks: true, has_documents }
            .line()
            .as_bytes(),
    )?;
    let mut named = BTreeSet::new();
    for shard in keys.sharding().all() {
        let replica = disk.recover(shard).map_err(|error| files::explain(data, error))?;
        named.append(&mut named_chunks(&replica));
        write_state(replica, output)?;
    }
    write_state(keys.cluster().fork(), output)?;
    if let Some((head, keys)) = strong {
        output.write_all(&part(&head))?;
        write_state(keys, output)?;
    }
    let lost = chunks::write(data, named, output)?;
    if has_documents {
        documents::write_stopped(data, output)?;
    }
    disk.close()?;
    Ok(lost)
}

/// Restores a backup into an empty directory, with one shard in memory at a time. With `is_alone`, the node
/// will wait for no other members.
pub(crate) fn restore(
    mut input: impl Read + Seek,
    data: &Path,
    wanted: Option<Sharding>,
    is_alone: bool,
) -> Result<Restored, StorageError> {
    // A damaged backup must leave the directory as it is, so all of it is read first.
    {
        let (contents, mut parts) = parts(&mut input)?;
        let is_unlinked =
            wanted.is_some_and(|wanted| wanted.count() > Sharding::MAX_LINKED.max(contents.sharding.count()));
        for _ in 0..=contents.sharding.count() {
            let state = read_state(&mut parts)?;
            if is_unlinked && Database::OBJECTS.entries(&state, None).len() > 0 {
                return Err(StorageError::ObjectsNeedLinks);
            }
        }
        parts.try_for_each(|part| part.map(drop))?;
    }
    input.rewind()?;
    let (Contents { sharding: found, has_strong, has_chunks, has_documents }, mut parts) = parts(input)?;
    let sharding = wanted.unwrap_or(found);
    // Each new shard then has keys of one old shard only.
    if !sharding.count().is_multiple_of(found.count()) {
        return Err(StorageError::NoMultiple(found));
    }
    files::write(data, UNFINISHED, "").map_err(|error| StorageError::At(data.into(), error.into()))?;
    let ((mut disk, mut keys), mut count) =
        (Disk::open(data, Some(sharding), Durability::Always, Options::default(), true)?, 0);
    let (mut wanted_chunks, mut written, mut has_objects) = (BTreeSet::new(), Version::new(), false);
    for old in 0..=found.count() {
        let mut state = read_state(&mut parts)?;
        if old == found.count() {
            let mut backup = Keyspace::new(Sharding::default());
            backup.replica_mut(CLUSTER).join(state);
            keys.restore_counters(&backup);
            keys.restore_fork(&backup, is_alone, &written);
            if !is_alone {
                keys.restore_origin(&backup);
            }
            disk.store(&mut keys, 0)?;
            break;
        }
        written.union(state.version());
        for shard in sharding.all().skip(old).step_by(found.count()) {
            let mut replica = disk.recover(shard)?;
            let is_last = shard + found.count() >= sharding.count();
            replica.join(if is_last { std::mem::take(&mut state) } else { state.clone() });
            replica.edit(|keys| keys.retain(|key, _| sharding.of(key) == shard));
            replica.use_slices(1 << 20);
            let registers = Database::OBJECTS.entries(&replica, None).len();
            count += replica.len() - registers;
            has_objects |= registers > 0;
            wanted_chunks.append(&mut named_chunks(&replica));
            disk.release(shard, replica)?;
        }
    }
    disk.close()?;
    if has_strong {
        restore_strong(&mut parts, data)?;
    }
    if has_chunks {
        chunks::restore(&mut parts, &mut wanted_chunks, data)?;
    }
    if has_documents {
        documents::restore(parts, data)?;
    }
    std::fs::remove_file(data.join(UNFINISHED))?;
    Ok(Restored {
        keys: count,
        has_objects,
        missing_chunks: wanted_chunks.len(),
        has_members: keys.is_from_shared_store(),
    })
}

/// Keeps the strong keys until the node founds a group with them.
fn restore_strong(
    parts: &mut impl Iterator<Item = Result<Vec<u8>, StorageError>>,
    data: &Path,
) -> Result<(), StorageError> {
    let mut file = NewFile::create(&data.join(strong::DIRECTORY))?;
    // They have no position in a log.
    file.write_part(&[])?;
    for content in parts {
        let content = content?;
        file.write_part(&content)?;
        if content.is_empty() {
            break;
        }
    }
    file.finish()?;
    Ok(file.keep(strong::RESTORED)?)
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::members::NodeId;

    fn backup() -> Vec<u8> {
        let mut keys = Keyspace::new(Sharding::SIXTEEN);
        for n in 0..100_u32 {
            keys.set_string(&n.to_le_bytes(), StringValue::new(&b"x"[..], NEVER));
        }
        let line = Contents {
            sharding: keys.sharding(),
            has_strong: false,
            has_chunks: false,
            has_documents: false,
        }
        .line();
        let mut backup = line.into_bytes();
        for replica in keys.shards().iter().chain([keys.cluster()]) {
            write_state(replica.fork(), &mut backup).unwrap();
        }
        backup
    }

    #[test]
    fn a_backup_is_restored_into_more_shards() {
        let data = std::env::temp_dir().join(format!("rejoin-more-shards-{}", std::process::id()));
        let restored = |shards: &str| restore(io::Cursor::new(backup()), &data, shards.parse().ok(), false);
        assert!(restored("24").unwrap_err().to_string().contains("multiple") && !data.exists());
        assert_eq!(restored("48").unwrap(), Restored { keys: 100, ..Restored::default() });
        let mut again = Vec::new();
        write(&data, None, &mut again).unwrap();
        assert_eq!(parts(&again[..]).unwrap().1.flatten().filter(Vec::is_empty).count(), 50);
        let open = |sharding| Disk::open(&data, sharding, Durability::Always, Options::default(), false);
        assert!(
            open(Some(Sharding::default())).is_err_and(|error| error.to_string().contains("has 48 shards"))
        );
        let (_, keys) = open(None).unwrap();
        assert!(keys.len() == 100 && (0..100_u32).all(|n| keys.has(&n.to_le_bytes())));
        std::fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn the_directory_of_a_node_that_lacks_data_is_recognised() {
        let data = std::env::temp_dir().join(format!("rejoin-joining-{}", std::process::id()));
        let open = || Disk::open(&data, None, Durability::Always, Options::default(), false).unwrap();
        let mut identity =
            open().0.close().map(|()| Identity::open(&data, "new", |_| false)).unwrap().unwrap();
        assert!(!lacks_data(&data).unwrap());
        let (mut disk, mut keys) = open();
        keys.edit_members(&|members| _ = members.addresses.insert((NodeId(1), "old".into())));
        disk.store(&mut keys, 0).and(disk.close()).unwrap();
        assert!(lacks_data(&data).unwrap());
        identity.is_joining = false;
        identity.save().unwrap();
        assert!(!lacks_data(&data).unwrap());
        identity.was_unlinked = true;
        identity.save().unwrap();
        assert!(lacks_data(&data).unwrap(), "the disk has no shard");
        let (mut disk, mut keys) = open();
        keys.set_string(b"a", StringValue::new(&b"x"[..], NEVER));
        disk.store(&mut keys, 0).and(disk.close()).unwrap();
        assert!(!lacks_data(&data).unwrap());
        std::fs::remove_dir_all(data).unwrap();
    }

    #[test]
    fn a_backup_with_documents_must_have_their_end() {
        let keys = backup();
        let states = &keys[keys.iter().position(|byte| *byte == b'\n').unwrap() + 1..];
        let line = Contents {
            sharding: Sharding::SIXTEEN,
            has_strong: false,
            has_chunks: false,
            has_documents: true,
        }
        .line();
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
