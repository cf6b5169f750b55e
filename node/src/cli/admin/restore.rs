//! `rejoin restore`: creates a data directory from a backup.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::cli::output::line;
use crate::config::Sharding;
use crate::storage::backup;

/// Start a new store from a backup
///
/// Restores a backup into a new directory, for the first node of a new store.
///
/// If all nodes are lost: restore the backup for one node, and start it. Start the others with
/// empty directories. They get everything from the first one. Until another node connects, the
/// first one frees no expired keys and resets no counters, since the old store may still be
/// running. If it is to stay the only node, restore with --alone. It then refuses links with the
/// old store.
///
/// If one node is lost: restore nothing. Start the node with an empty directory. It gets everything
/// from the others, including writes that are newer than the backup.
///
/// If values were lost by mistake: a restored node that connects to the others does not bring
/// deleted or older values back, because the others know that these were replaced. So start it
/// alone, without the addresses of other nodes. Read the old values there, and write them to the
/// store again.
///
/// If it has strong keys: the node founds a new group with them, which never merges with the old
/// one. This is also the way back after a majority of the voters is lost. Stop the others, take a
/// backup of the directory of the one that has run last, and proceed as if all nodes were lost.
///
/// If the backup has documents: clients may have edits of other devices that it lacks. Start the
/// nodes with --hub-accept-foreign-edits for a while, so that the clients can return those.
///
/// If the store needs more shards: restore the backup with --shards, a multiple of the old number.
/// The result is a new store, which the old nodes cannot join.
///
/// Exit status: 0 if everything was restored, else 2.
#[derive(Debug, PartialEq, Args)]
pub(crate) struct Restore {
    /// A file that `rejoin backup` has written
    pub(super) file: PathBuf,
    /// The new data directory
    #[arg(value_name = "DIR")]
    pub(super) data: PathBuf,
    /// The number of shards of the new store: a multiple of the old number
    #[arg(long, value_name = "NUMBER")]
    pub(super) shards: Option<Sharding>,
    /// Begin a store of its own, which the old nodes cannot join
    #[arg(long)]
    pub(super) alone: bool,
}

pub(super) fn run(Restore { file, data, shards, alone }: &Restore) -> Result<ExitCode, String> {
    let named = |error: String| format!("{}: {error}", file.display());
    let input = File::open(file).map_err(|error| named(error.to_string()))?;
    // A restored backup must not be mixed with the data of another node.
    if fs::read_dir(data).is_ok_and(|mut files| files.next().is_some()) {
        return Err(format!("{} is not empty: use a new directory", data.display()));
    }
    crate::storage::private::directory(data);
    let backup::Restored { keys, has_objects, missing_chunks, has_members } =
        backup::restore(input, data, *shards, *alone).map_err(|error| named(error.to_string()))?;
    let has_documents = data.join(crate::storage::files::DOCUMENTS).exists();
    let has_strong = data.join(crate::storage::strong::DIRECTORY).exists();
    let data = data.display();
    line(&format!("{data}: {keys} keys. Start the node with `rejoin serve --data {data}`"));
    if has_objects {
        line("The objects were restored too. Add --s3 and --s3-key to serve them.");
    }
    if missing_chunks > 0 {
        line(&format!(
            "The backup lacks {missing_chunks} chunks. Their objects cannot be read until a node with them connects."
        ));
    }
    if has_strong {
        line(
            "The strong keys were restored too. The node founds a new group with them once all members run.",
        );
    }
    if has_documents {
        line("The documents were restored too. Add --access-key to serve them.");
    }
    if has_members {
        line("The store had several nodes. Add the addresses of the others, or restore with --alone.");
    }
    Ok(ExitCode::SUCCESS)
}
