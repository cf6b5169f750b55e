//! `rejoin restore`: creates a data directory from a backup.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lexopt::{Arg, Parser, ValueExt};

use super::Operation;
use crate::cli::sim::stage::line;
use crate::keyspace::sharding::Sharding;
use crate::storage::backup;

pub(super) const HELP: &str = "\
Restores a backup into a new directory, for the first node of a new store.

Usage: rejoin restore FILE DIR [--shards NUMBER] [--alone]

If all nodes are lost: restore the backup for one node, and start it. Start the others with empty
directories. They get everything from the first one. Until another node connects, the first one frees
no expired keys and resets no counters, since the old store may still be running. If it is to stay the
only node, restore with --alone. It must then never join the old store.

If one node is lost: restore nothing. Start the node with an empty directory. It gets everything
from the others, including writes that are newer than the backup.

If values were lost by mistake: a restored node that connects to the others does not bring deleted
or older values back, because the others know that these were replaced. So start it alone, without
the addresses of other nodes. Read the old values there, and write them to the store again.

If the store needs more shards: restore the backup with --shards, a multiple of the old number. The
result is a new store, which the old nodes cannot join.

Exit status: 0 if everything was restored, else 2.
";

pub(super) fn parse(mut parser: Parser) -> Result<Option<Operation>, lexopt::Error> {
    let (mut paths, mut shards, mut is_alone) = (Vec::new(), None, false);
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Long("shards") => shards = Some(parser.value()?.parse()?),
            Arg::Long("alone") => is_alone = true,
            Arg::Value(path) if paths.len() < 2 => paths.push(PathBuf::from(path)),
            other => return Err(other.unexpected()),
        }
    }
    let missing = "expected a backup and a new directory, as in `rejoin restore FILE DIR`";
    let [file, data] = paths.try_into().map_err(|_| missing)?;
    Ok(Some(Operation::Restore { file, data, shards, is_alone }))
}

pub(super) fn run(
    file: &Path,
    data: &Path,
    shards: Option<Sharding>,
    is_alone: bool,
) -> Result<ExitCode, String> {
    let named = |error: String| format!("{}: {error}", file.display());
    let input = File::open(file).map_err(|error| named(error.to_string()))?;
    // A restored backup must not be mixed with the data of another node.
    if fs::read_dir(data).is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!("{} is not empty: use a new directory", data.display()));
    }
    crate::storage::private::directory(data);
    let (keys, has_members) = backup::restore(input, data, shards, is_alone).map_err(named)?;
    let data = data.display();
    line(&format!("{data}: {keys} keys. Start the node with `rejoin serve --data {data}`"));
    if has_members {
        line("The store had several nodes. Add the addresses of the others, or restore with --alone.");
    }
    Ok(ExitCode::SUCCESS)
}
