//! `rejoin check`: looks for damaged files in a data directory.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use rejoin::Folder;
use rejoin::persist::folder::{FileReport, FolderError};
use rejoin_net::Hub;

use crate::cli::output::line;
use crate::raft::offline;
use crate::storage::chunks::{self, ChunkFiles};
use crate::storage::identity::Identity;
use crate::storage::{damage, files, strong};

/// Look for damage in the data directory of a node
///
/// Reads every file of a data directory, and reports the damaged ones. The node must be stopped.
/// Nothing is changed.
///
/// A node with a damaged or missing file does not start: see `rejoin salvage --help`. A torn tail
/// is no damage. A crash during a write leaves one, and that write was never confirmed.
///
/// Exit status: 0 if all files are intact, 1 if one is damaged, 2 if the directory could not be
/// read.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Check {
    /// The data directory of one node: rejoin-data/5000, or the argument of `rejoin serve --data`
    #[arg(value_name = "DIR")]
    pub(super) data: PathBuf,
}

pub(super) fn run(Check { data }: &Check) -> Result<ExitCode, String> {
    if let Err(problem) = files::check_finished(data) {
        line(&format!("DAMAGED: {problem}"));
        return Ok(ExitCode::from(1));
    }
    let (reports, own) = (read(data, "stop it first")?, damage::check(data));
    for FileReport { name, records, lost_bytes, is_damaged, .. } in &reports {
        let state = match (is_damaged, lost_bytes) {
            (false, 0) => "intact".to_owned(),
            (false, _) => format!("intact, with a torn tail of {lost_bytes} bytes"),
            (true, _) if !data.join(name).exists() => "DAMAGED: the file is missing".into(),
            (true, 0) => "DAMAGED: its head is wrong, or its end is missing".into(),
            (true, _) => format!("DAMAGED: the last {lost_bytes} bytes cannot be read"),
        };
        line(&format!("{name:<24} {records:>9} records  {state}"));
    }
    own.iter().for_each(|name| line(&format!("{name:<43} DAMAGED")));
    let is_intact = own.is_empty() && reports.iter().all(|report| !report.is_damaged);
    if !is_intact {
        line("`rejoin salvage --help` explains what to do.");
        // The manifests may be in the damaged files.
        if data.join(chunks::DIRECTORY).exists() {
            line("The chunks of objects were not read. Check again after the salvage.");
        }
    }
    let are_intact = [check_strong(data), check_documents(data), is_intact && check_chunks(data)];
    Ok(ExitCode::from(u8::from(are_intact.contains(&false))))
}

/// Reports on the strong keys, if there are any. Returns false if they are damaged.
fn check_strong(data: &Path) -> bool {
    let name = strong::DIRECTORY;
    let read = strong::Voter::read(&data.join(name))
        .map_err(std::io::Error::other)
        .and_then(|_| offline::read(data));
    match &read {
        Ok(None) => {}
        Ok(Some((_, keys))) => line(&format!("{name:<24} {:>9} keys     intact", keys.len())),
        Err(error) => line(&format!("{name:<43} DAMAGED: {error}")),
    }
    read.is_ok()
}

/// Reports on the chunks of objects, if there are any. Returns false if one is damaged or missing.
fn check_chunks(data: &Path) -> bool {
    let name = chunks::DIRECTORY;
    // A node without links keeps no chunks.
    let is_unlinked = Identity::read(data).ok().flatten().is_some_and(|identity| identity.was_unlinked);
    let exists = data.join(name).exists();
    match (exists || !is_unlinked).then(|| ChunkFiles::new(data).check()) {
        None => return true,
        Some(Ok((0, _))) if !exists => return true,
        Some(Ok((count, damaged))) if damaged.is_empty() => {
            line(&format!("{name:<24} {count:>9} chunks   intact"));
            return true;
        }
        Some(Ok((_, damaged))) => {
            damaged.iter().for_each(|(file, error)| line(&format!("{} DAMAGED: {error}", file.display())));
            line("Delete these files, and start the node. It fetches missing chunks from the other nodes.");
        }
        Some(Err(error)) => line(&format!("{name:<43} DAMAGED: {error}")),
    }
    false
}

/// Reports on the documents of the hub, if there are any. Returns false if they are damaged.
fn check_documents(data: &Path) -> bool {
    let (name, directory) = (files::DOCUMENTS, data.join(files::DOCUMENTS));
    let result = directory.exists().then(|| Hub::check(&directory));
    match &result {
        None => {}
        Some(Ok(count)) => line(&format!("{name:<24} {count:>9} stored   intact")),
        Some(Err(error)) => {
            line(&format!("{name:<43} DAMAGED: {error}"));
            line(
                "Move that directory away. Other nodes or NATS send the documents again; otherwise restore a backup.",
            );
        }
    }
    !matches!(result, Some(Err(_)))
}

/// Reads the files of a data directory, which must have some. `advice` is for the case that a node
/// runs there.
pub(super) fn read(data: &Path, advice: &str) -> Result<Vec<FileReport>, String> {
    let path = data.display();
    files::check_finished(data)?;
    // `Folder::check` would create a missing directory.
    if !files::has_folder(data) {
        return Err(format!(
            "{path} is not the data directory of a node, which has files such as 1.log and lock"
        ));
    }
    let files = Folder::check(data).map_err(|error| match error {
        FolderError::Locked => format!("a running node uses {path}: {advice}"),
        error => files::explain(data, error).to_string(),
    })?;
    if files.is_empty() { Err(format!("{path} has no data")) } else { Ok(files) }
}
