//! `rejoin log` and `rejoin blame`: the writes of a stopped node, and their writers.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;

use super::check;
use crate::cli::output::line;
use crate::storage::history;

/// Show what was written, and when
///
/// Shows the writes that a node has received, in the order in which they arrived there. The node
/// must be stopped. Nothing is changed. The node must have run with `--keep-history DAYS`.
///
/// Each line has a time (UTC), the writer, and the change. The writer is `this node`, or the
/// beginning of another node's replica id, which is not its id in `rejoin status`. A node has a
/// replica id for each shard, so its writes to different keys may have different ids.
///
/// Exit status: 0 if there are writes, 1 if there are none, 2 if the directory could not be read.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Log {
    /// The data directory of one node: rejoin-data/5000, or the argument of `rejoin serve --data`
    #[arg(value_name = "DIR")]
    data: PathBuf,
    /// Show only the writes to this key
    key: Option<String>,
}

/// Show the writer of the value of a key
///
/// Shows the writer and the time of the present value of a key. The node must be stopped. Nothing is
/// changed.
///
/// A set, a hash, a list and a sorted set have a line for each member.
///
/// Exit status: 0 if the key exists, 1 if it does not, 2 if the directory could not be read.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Blame {
    /// The data directory of one node: rejoin-data/5000, or the argument of `rejoin serve --data`
    #[arg(value_name = "DIR")]
    data: PathBuf,
    /// The key whose value is shown
    key: String,
}

pub(super) fn log(Log { data, key }: &Log) -> Result<ExitCode, String> {
    expect_history(data)?;
    let lines = history::log(data, key.as_deref())?;
    lines.iter().for_each(|written| line(written));
    if lines.is_empty() {
        line(&key.as_ref().map_or("nothing was written".into(), |key| format!("{key} was never written")));
    }
    Ok(ExitCode::from(u8::from(lines.is_empty())))
}

pub(super) fn blame(Blame { data, key }: &Blame) -> Result<ExitCode, String> {
    expect_history(data)?;
    let Some(lines) = history::blame(data, key)? else {
        line(&format!(
            "there is no key {key} now. If it was deleted, this shows by which node: rejoin log {} {key}",
            data.display()
        ));
        return Ok(ExitCode::from(1));
    };
    lines.iter().for_each(|written| line(written));
    Ok(ExitCode::SUCCESS)
}

fn expect_history(data: &Path) -> Result<(), String> {
    check::read(data, "stop it first")?;
    // A folder has this file as long as it keeps a history.
    if data.join("history").is_file() {
        return Ok(());
    }
    Err(format!("{} has no history: run the node with `--keep-history DAYS`", data.display()))
}
