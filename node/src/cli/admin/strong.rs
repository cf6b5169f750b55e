//! `rejoin strong init`: founds the Raft group of the strong keyspace.

use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::client::Files;
use crate::cli::output::line;
use crate::config::Address;
use crate::raft::Founded;

const EXAMPLE: &str = "\
Try it:
  rejoin serve 5000 --strong 7000
  rejoin strong init http://localhost:5000
  redis-cli -p 7000 SET lock me NX EX 30";

/// Manage the strong keyspace, in which every request is linearizable
#[derive(Debug, PartialEq, Subcommand)]
pub(crate) enum Strong {
    /// Found its Raft group
    ///
    /// Run this once, while all members are running. Up to five of them become voters, and requests
    /// need a majority of those. Later members join by themselves, and retired ones leave. If the
    /// store has a group already, nothing changes.
    ///
    /// Exit status: 0 if there is a group with a leader, else 2.
    #[command(after_help = EXAMPLE)]
    Init(Init),
}

#[derive(Debug, PartialEq, Args)]
pub(crate) struct Init {
    /// The address of any member
    #[arg(default_value = "http://localhost:5000")]
    url: Address,
    #[command(flatten)]
    files: Files,
}

pub(super) fn run(Strong::Init(Init { url, files }): &Strong) -> Result<ExitCode, String> {
    let answer = files.read()?.post(url, "/v1/strong/init", &(), Duration::from_secs(60));
    let answer = answer.map_err(|error| format!("{url}: {error}"))?;
    let Founded { is_new, voters } = serde_json::from_reader(answer.take(1 << 20))
        .map_err(|_| format!("{url}: the program that answers there is not a node"))?;
    line(if is_new { "The strong keyspace is ready." } else { "The store has a strong keyspace already." });
    line(&format!("A request needs {} of its voters: {}", voters.len() / 2 + 1, voters.join(", ")));
    Ok(ExitCode::SUCCESS)
}
