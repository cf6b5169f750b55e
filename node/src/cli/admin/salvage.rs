//! `rejoin salvage`: lets a node start with what is readable in a damaged data directory.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::check;
use crate::cli::output::line;
use crate::config::Sharding;
use crate::storage::damage;

/// Continue with what is readable in a damaged data directory
///
/// Lets a node start with what is readable in a damaged data directory. The node must be stopped.
///
/// A damaged log loses its writes from the damage on, and a damaged snapshot all of its content.
/// Each damaged file is kept under a name that ends in .damaged. An intact directory is not
/// changed.
///
/// The node then counts as an older copy. Start it with the addresses of the other nodes: it gets
/// the lost writes from them. Writes that no other node has are gone, including sales from bounded
/// counters. For a node without others, a backup may be the better choice.
///
/// A former member is not ready before it has reached another one, or NATS. If none is left, retire them. If
/// it no longer knows them, back up its directory, and restore that with --alone.
///
/// Exit status: 0 if the node can start, else 2.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Salvage {
    /// The data directory of one node: rejoin-data/5000, or the argument of `rejoin serve --data`
    #[arg(value_name = "DIR")]
    data: PathBuf,
    /// The number of shards. It is needed only if the file with this number is damaged
    #[arg(long, value_name = "NUMBER")]
    shards: Option<Sharding>,
}

pub(super) fn run(Salvage { data, shards }: &Salvage) -> Result<ExitCode, String> {
    check::read(data, "stop it first")?;
    let damaged = damage::salvage(data, *shards)?;
    damaged.iter().for_each(|file| line(&format!("{file} was damaged or missing.")));
    if damaged.is_empty() {
        line(
            "No file of the eventual keys is damaged, and nothing was changed. `rejoin check` reads the others too.",
        );
    } else {
        line("Start the node with the addresses of the others. It gets the lost writes from them.");
    }
    Ok(ExitCode::SUCCESS)
}
