//! The directory `strong`, which exists once a node belongs to a group.
//!
//! ```text
//! voter      the ids of the group and of this node in Raft
//! *.mark     an empty file, new at each start and stop, which shows whether the directory is a copy
//! log        the head of Raft's log and vote, which are in the files *.segment
//! snapshot   the committed keys, in the parts of a backup: Raft's position, the head, the slices, an empty part
//! restored   the keys of a backup, in the same form, until their group is founded
//! ```

pub(crate) mod segments;

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};

use rejoin::Causal;
use serde::{Deserialize, Serialize};
use tracing::info;

use super::identity::{changed_at, place};
use super::parts::{part, read_part, read_state};
use super::{StorageError, files};
use crate::keyspace::entry::Keys;
use crate::keyspace::members::NodeId;

pub(crate) const DIRECTORY: &str = "strong";
pub(crate) const LOG: &str = "log";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const RESTORED: &str = "restored";
/// The way back after damage.
pub(crate) const ADVICE: &str = "stop the node, move the directory `strong` away, and start it: it joins its group \
    again. A node without others needs a backup instead";
const VOTER: &str = "voter";
const MARK: &str = "mark";

/// A node in a group. Raft relies on each id never forgetting a vote or an entry, so a copy gets a new one.
#[derive(Serialize, Deserialize)]
pub(crate) struct Voter {
    pub(crate) id: u64,
    /// `None` while the group is being founded.
    pub(crate) group: Option<u64>,
    mark: String,
    place: String,
    /// The time of the last change of the mark. It reveals a copy of this run that was unpacked over the files.
    /// After a stop there is no such copy, so `chown` may change it.
    marked_at: Option<i128>,
}

/// Returns an id for a group, or for a node in one.
pub(crate) fn random_id() -> u64 {
    NodeId::random().0
}

impl Voter {
    pub(crate) fn read(directory: &Path) -> Result<Option<Self>, StorageError> {
        let damaged = || StorageError::DamagedVoter(directory.join(VOTER));
        match files::read(directory, VOTER).map_err(|_| damaged())? {
            Some(line) => serde_json::from_str(&line).map(Some).map_err(|_| damaged()),
            None if fs::metadata(directory.join(LOG)).is_ok_and(|log| log.len() > 0) => Err(damaged()),
            None => Ok(None),
        }
    }

    /// Locks the directory until the file is dropped. Fails if another process has locked it.
    pub(crate) fn lock(directory: &Path) -> Result<Option<File>, StorageError> {
        // It may not exist yet, and not every system can lock a directory.
        let Ok(file) = File::open(directory) else { return Ok(None) };
        match file.try_lock() {
            Err(fs::TryLockError::WouldBlock) => Err(StorageError::Locked(directory.into())),
            _ => Ok(Some(file)),
        }
    }

    /// Returns the id under which a stored voter continues.
    pub(crate) fn next_id(&self, directory: &Path) -> u64 {
        let mark = directory.join(&self.mark);
        let is_unchanged = |time| changed_at(&mark).is_ok_and(|now| now == time);
        if places(&mark).is_ok_and(|place| place == self.place) && self.marked_at.is_none_or(is_unchanged) {
            return self.id;
        }
        info!("the directory `strong` is a copy, so this node joins its group under a new id");
        random_id()
    }

    /// Stores the ids of a node, before it votes or after it has stopped.
    pub(crate) fn store(directory: &Path, id: u64, group: Option<u64>, has_stopped: bool) -> io::Result<()> {
        fs::create_dir_all(directory)?;
        let mark = format!("{:016x}.{MARK}", random_id());
        let (path, log) = (directory.join(&mark), directory.join(LOG));
        if !log.exists() {
            File::create(log)?;
        }
        let file = File::create_new(&path)?;
        file.sync_all()?;
        files::sync_directory(directory)?;
        directory.parent().map_or(Ok(()), files::sync_directory)?;
        // Without the time of its creation, a copy of a file may get the same place.
        let is_unique = has_stopped && file.metadata()?.created().is_ok();
        let marked_at = (!is_unique).then_some(changed_at(&path)?);
        let voter = Voter { id, group, mark, place: places(&path)?, marked_at };
        files::write(directory, VOTER, &serde_json::to_string(&voter)?)?;
        with_extension(directory, MARK).filter(|old| *old != path).try_for_each(fs::remove_file)
    }
}

fn places(mark: &Path) -> io::Result<String> {
    Ok(format!("{} {}", place(mark)?, place(&mark.with_file_name(LOG))?))
}

fn with_extension(directory: &Path, extension: &'static str) -> impl Iterator<Item = PathBuf> {
    let files = fs::read_dir(directory).into_iter().flatten().flatten().map(|file| file.path());
    files.filter(move |file| file.extension().is_some_and(|it| it == extension))
}

/// The content of a snapshot. The layers above encode the first two parts.
pub(crate) struct Image {
    pub(crate) position: Vec<u8>,
    pub(crate) head: Vec<u8>,
    pub(crate) state: Causal<Keys>,
}

impl Image {
    pub(crate) fn read(input: impl Read) -> Result<Self, StorageError> {
        let mut input = BufReader::new(input);
        let (position, head) = (read_part(&mut input)?, read_part(&mut input)?);
        Ok(Image {
            position,
            head,
            state: read_state(&mut std::iter::repeat_with(|| read_part(&mut input)))?,
        })
    }
}

/// A file that is being written. It is removed unless it is [kept](Self::keep).
pub(crate) struct NewFile {
    path: PathBuf,
    output: BufWriter<File>,
}

impl NewFile {
    const EXTENSION: &str = "part";

    pub(crate) fn create(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let path = directory.join(format!("{:016x}.{}", random_id(), Self::EXTENSION));
        Ok(NewFile { output: BufWriter::new(File::create_new(&path)?), path })
    }

    /// Removes those that a crash has left.
    pub(crate) fn remove_all(directory: &Path) {
        with_extension(directory, Self::EXTENSION).for_each(|file| _ = fs::remove_file(file));
    }

    pub(crate) fn output(&mut self) -> &mut impl Write {
        &mut self.output
    }

    pub(crate) fn write_part(&mut self, content: &[u8]) -> io::Result<()> {
        self.output.write_all(&part(content))
    }

    /// Syncs the content, and opens it for reading.
    pub(crate) fn finish(&mut self) -> io::Result<File> {
        self.output.flush()?;
        self.output.get_ref().sync_all()?;
        File::open(&self.path)
    }

    /// Gives a finished file its name.
    pub(crate) fn keep(self, name: &str) -> io::Result<()> {
        fs::rename(&self.path, self.path.with_file_name(name))?;
        self.path.parent().map_or(Ok(()), files::sync_directory)
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        _ = fs::remove_file(&self.path);
    }
}
