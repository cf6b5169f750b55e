//! `rejoin log` and `rejoin blame`: the writes of a stopped node, and their writers.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lexopt::{Arg, Parser, ValueExt};

use super::check;
use crate::cli::sim::stage::line;
use crate::storage::history;

pub(super) const LOG_HELP: &str = "\
Shows the writes that a node has received, in the order in which they arrived there. The node must
be stopped. Nothing is changed.

Usage: rejoin log DIR [KEY]

DIR is the directory of one node: rejoin-data/5000, or the argument of `rejoin serve --data`. The
node must have run with `--keep-history DAYS`.

Each line has a time (UTC), the writer, and the change. The writer is `this node`, or the beginning
of another node's id. A node has a separate id for each of the 16 parts of the store. So the writes
of one node to one key always have the same id, and those to different keys may have different ids.

Exit status: 0 if there are writes, 1 if there are none, 2 if the directory could not be read.
";

pub(super) const BLAME_HELP: &str = "\
Shows who has written the present value of a key, and when. The node must be stopped. Nothing is
changed.

Usage: rejoin blame DIR KEY

DIR is as for `rejoin log`. A set, a hash, a list and a sorted set have a line for each member.

Exit status: 0 if the key exists, 1 if it does not, 2 if the directory could not be read.
";

/// The arguments of `rejoin log` and `rejoin blame`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Past {
    data: PathBuf,
    key: Option<String>,
}

pub(super) fn parse(mut parser: Parser) -> Result<Option<Past>, lexopt::Error> {
    let (mut data, mut key) = (None, None);
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Value(path) if data.is_none() => data = Some(PathBuf::from(path)),
            Arg::Value(name) if key.is_none() => key = Some(name.string()?),
            other => return Err(other.unexpected()),
        }
    }
    let data = data.ok_or("expected a data directory, as in `rejoin log rejoin-data/5000`")?;
    Ok(Some(Past { data, key }))
}

impl Past {
    /// Returns the arguments of `rejoin blame`, which needs a key.
    pub(super) fn with_key(self) -> Result<Self, lexopt::Error> {
        if self.key.is_none() {
            return Err("expected a key, as in `rejoin blame rejoin-data/5000 name`".into());
        }
        Ok(self)
    }
}

pub(super) fn log(Past { data, key }: &Past) -> Result<ExitCode, String> {
    expect_history(data)?;
    let lines = history::log(data, key.as_deref())?;
    lines.iter().for_each(|written| line(written));
    if lines.is_empty() {
        line(&key.as_ref().map_or("nothing was written".into(), |key| format!("{key} was never written")));
    }
    Ok(ExitCode::from(u8::from(lines.is_empty())))
}

pub(super) fn blame(Past { data, key }: &Past) -> Result<ExitCode, String> {
    expect_history(data)?;
    let key = key.as_deref().unwrap_or_default();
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
