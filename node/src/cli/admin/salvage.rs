//! `rejoin salvage`: lets a node start with what is readable in a damaged data directory.

use std::path::Path;
use std::process::ExitCode;

use lexopt::{Arg, Parser, ValueExt};

use super::{Operation, check};
use crate::cli::sim::stage::line;
use crate::keyspace::sharding::Sharding;
use crate::storage::damage;

pub(super) const HELP: &str = "\
Lets a node start with what is readable in a damaged data directory. The node must be stopped.

Usage: rejoin salvage DIR [--shards NUMBER]

A damaged log loses its writes from the damage on, and a damaged snapshot all of its content. Each
damaged file is kept under a name that ends in .damaged. An intact directory is not changed.

The node then counts as an older copy. Start it with the addresses of the other nodes: it gets the
lost writes from them. Writes that no other node has are gone, including sales from bounded
counters. For a node without others, a backup may be the better choice.

--shards is needed only if the file with the number of shards is damaged.

Exit status: 0 if the node can start, else 2.
";

pub(super) fn parse(mut parser: Parser) -> Result<Option<Operation>, lexopt::Error> {
    let (mut data, mut shards) = (None, None);
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Long("shards") => shards = Some(parser.value()?.parse()?),
            Arg::Value(path) if data.is_none() => data = Some(path.into()),
            other => return Err(other.unexpected()),
        }
    }
    let data = data.ok_or("expected a data directory, as in `rejoin salvage rejoin-data/5000`")?;
    Ok(Some(Operation::Salvage { data, shards }))
}

pub(super) fn run(data: &Path, shards: Option<Sharding>) -> Result<ExitCode, String> {
    check::read(data, "stop it first")?;
    crate::storage::private::new_files();
    let damaged = damage::salvage(data, shards)?;
    damaged.iter().for_each(|file| line(&format!("{file} was damaged or missing.")));
    if damaged.is_empty() {
        line("No file is damaged, and nothing was changed.");
    } else {
        line("Start the node with the addresses of the others. It gets the lost writes from them.");
    }
    Ok(ExitCode::SUCCESS)
}
