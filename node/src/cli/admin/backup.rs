//! `rejoin backup`: writes the data of a node into a file.

use std::fs::{self, File};
use std::io::{BufWriter, Seek, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::{PathBufValueParser, TypedValueParser};

use super::check;
use super::client::Files;
use crate::cli::output::{bytes, line};
use crate::config::{Address, InvalidValue};
use crate::raft::offline;
use crate::storage::backup;
use crate::storage::files::{check_finished, has_folder};
use crate::storage::strong::{DIRECTORY, Voter};

const EXAMPLE: &str = "\
Try it:
  rejoin backup http://localhost:5000 monday.backup
  rejoin restore monday.backup restored
  rejoin serve 5009 --data restored";

/// The timeout for each shard.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Write all data of a node into a file
///
/// The node can keep running. A backup of one node is enough, since all nodes have the same data.
/// FILE is replaced only after the new backup is complete and checked. If that has less than half the
/// size, the former one is kept as FILE.previous. A backup is not encrypted.
///
/// If you lose a node while others are left, you need no backup: start it with an empty directory.
/// A backup helps if all nodes are lost, or if values were deleted or overwritten by mistake: see
/// `rejoin restore --help`.
///
/// Exit status: 0 if the backup is complete, 2 if none was written. With 1, it lacks chunks of objects, or
/// comes from the directory of a node that was still joining or has left shards to NATS, and is in
/// FILE.incomplete.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = EXAMPLE)]
pub(crate) struct Backup {
    /// The address of a running node, or the data directory of a stopped one
    #[arg(value_name = "URL|DIR", value_parser = PathBufValueParser::new().try_map(source))]
    from: Source,
    /// The file to write
    file: PathBuf,
    #[command(flatten)]
    files: Files,
}

#[derive(Clone, Debug, PartialEq)]
enum Source {
    Node(Address),
    Directory(PathBuf),
}

fn source(path: PathBuf) -> Result<Source, InvalidValue> {
    // A directory may have any name, but hardly one with `://`.
    match path.to_str().filter(|text| text.contains("://")) {
        Some(url) => url.parse().map(Source::Node),
        None => Ok(Source::Directory(path)),
    }
}

pub(super) fn run(Backup { from, file, files }: &Backup) -> Result<ExitCode, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", file.display());
    let [part, incomplete, previous] = [".part", ".incomplete", ".previous"].map(|suffix| {
        let mut name = file.clone().into_os_string();
        name.push(suffix);
        PathBuf::from(name)
    });
    // The file is written under another name, so an interrupted backup does not replace an older
    // one.
    // A file that is left there would keep its permissions.
    _ = fs::remove_file(&part);
    let mut output = BufWriter::new(File::create_new(&part).map_err(failed)?);
    // If anything fails, the partial file is removed below.
    let mut written = write(from, files, &mut output);
    // An object may have been deleted before the node had fetched its chunks.
    if matches!((from, &written), (Source::Node(_), Ok(1..))) {
        let emptied = output.rewind().and_then(|()| output.get_ref().set_len(0));
        written = emptied.map_err(failed).and_then(|()| write(from, files, &mut output));
    }
    let written = written.and_then(|lost| {
        let output = output.into_inner().map_err(|error| failed(error.into_error()))?;
        // The content must be on the disk before it replaces an older backup.
        output.sync_all().map_err(failed)?;
        let gap = gap(from, lost)?;
        let file = if gap.is_some() { &incomplete } else { file };
        // A node that has lost its disk, and cannot reach its peers, looks like an empty store.
        let size = output.metadata().map_err(failed)?.len();
        let has_shrunk = fs::metadata(file).is_ok_and(|old| old.is_file() && old.len() / 2 > size);
        if has_shrunk {
            fs::rename(file, &previous).map_err(failed)?;
        }
        fs::rename(&part, file).map_err(failed)?;
        Ok((file, size, gap, has_shrunk))
    });
    let (file, size, gap, has_shrunk) = written.inspect_err(|_| drop(fs::remove_file(&part)))?;
    line(&format!("{}: {}", file.display(), bytes(size)));
    if has_shrunk {
        line(&format!(
            "The former backup was more than twice as large, and is kept as {}.",
            previous.display()
        ));
    }
    gap.iter().for_each(|gap| line(&format!("It lacks {gap}. Back up another node.")));
    Ok(ExitCode::from(u8::from(gap.is_some())))
}

/// Describes what a backup lacks, if it is incomplete.
fn gap(from: &Source, lost_chunks: usize) -> Result<Option<String>, String> {
    Ok(match from {
        Source::Directory(data) if backup::lacks_data(data)? => {
            Some("any data of the store that the node had not fetched".into())
        }
        _ => (lost_chunks > 0)
            .then(|| format!("{lost_chunks} chunks of objects, which the node could not get")),
    })
}

/// Returns the number of chunks that the backup lacks.
fn write(from: &Source, files: &Files, output: &mut impl Write) -> Result<usize, String> {
    match from {
        Source::Node(address) => {
            let named = |error| format!("{address}: {error}");
            let answer = files.read()?.get(address, "/v1/backup", TIMEOUT);
            backup::copy(answer.map_err(named)?, output).map_err(|error| named(error.to_string()))
        }
        Source::Directory(data) => {
            let advice = "use its address, as in `rejoin backup http://localhost:5000 FILE`";
            let directory = data.join(DIRECTORY);
            // With `--durability none`, a node stores only its strong keys.
            if has_folder(data) || !directory.is_dir() {
                check::read(data, advice)?;
            } else {
                check_finished(data)?;
                Voter::lock(&directory)
                    .map_err(|_| format!("a running node uses {}: {advice}", data.display()))?;
            }
            let strong = offline::read(data).map_err(|error| format!("{}: {error}", data.display()))?;
            Ok(backup::write(data, strong, output)?)
        }
    }
}
