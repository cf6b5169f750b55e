//! `rejoin retire`, `admit` and `replace`: changes of the list of members.

use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use serde::Serialize;

use super::client::Files;
use crate::cli::output::{json_line, line};
use crate::cluster::membership::change::{Change, Plan};
use crate::config::Address;

const EXIT_STATUS: &str =
    "Exit status: 0 if the members are as requested, 1 if --yes is missing, 2 if the change is refused.";

/// Remove a stopped node that will not return from the members
///
/// Until a lost node is retired, it counts for a quorum, and the other nodes store each increment
/// of a counter separately. Afterwards it is refused, and writes that only it has are lost. So if
/// it can still run, wait until all nodes have the same data before you stop it.
///
/// Another node inherits its rights to bounded counters, once all members know of the retirement. A
/// retired node that still runs, for example behind a partition, keeps selling with the same
/// rights: each of its units can then be sold twice. So can units whose sale no other node has
/// received.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = EXIT_STATUS)]
pub(crate) struct Retire {
    /// The address or the id of the node, as `rejoin status` shows them
    pub(super) node: String,
    #[command(flatten)]
    pub(super) options: Options,
}

/// Make a node a member, also a retired one
///
/// This is for a retired node, or one that was started without the address of a member. A new node
/// that has the address of a member joins by itself.
///
/// A retired node must be running at its last address, so that its data can be checked. It is
/// refused if it has writes that the members lack, since these could corrupt counters. Read the
/// values that you need from it then, and start it with an empty data directory.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = EXIT_STATUS)]
pub(crate) struct Admit {
    /// The address or the id of the node, as `rejoin status` shows them
    pub(super) node: String,
    #[command(flatten)]
    pub(super) options: Options,
}

/// Retire a stopped node, and admit another one
///
/// If one of the two is refused, nothing changes. A new node at the address of the old one replaces
/// it without this command. If NEW has a copy of the directory of OLD, let it connect first: afterwards,
/// the writes that only it has are refused.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = EXIT_STATUS)]
pub(crate) struct Replace {
    /// The address or the id of the node to retire, as `rejoin status` shows them
    pub(super) old: String,
    /// The address or the id of the node to admit, as `rejoin status` shows them
    pub(super) new: String,
    #[command(flatten)]
    pub(super) options: Options,
}

#[derive(Debug, PartialEq, Args)]
pub(super) struct Options {
    /// The address of any running member, which informs the others
    #[arg(default_value = "http://localhost:5000")]
    url: Address,
    /// Make the change. Without this, it is only explained
    #[arg(long)]
    yes: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    files: Files,
}

/// The JSON for a change that was refused.
#[derive(Serialize)]
struct Refusal<'a> {
    done: bool,
    error: &'a str,
}

impl Options {
    pub(super) fn run(&self, retire: Option<String>, admit: Option<String>) -> Result<ExitCode, String> {
        let plan = self.ask(&Change { retire, admit, yes: self.yes });
        match &plan {
            Ok(plan) if self.json => json_line(plan),
            Err(error) if self.json => json_line(&Refusal { done: false, error }),
            Ok(Plan { done, members, quorum, effects }) => {
                effects.iter().for_each(|effect| line(effect));
                line(&format!("Members afterwards: {members}. A quorum needs {quorum}."));
                line(if *done {
                    "Done."
                } else {
                    "Nothing was changed. To do it, repeat the command with --yes."
                });
            }
            Err(_) => {}
        }
        Ok(ExitCode::from(u8::from(!plan?.done)))
    }

    fn ask(&self, change: &Change) -> Result<Plan, String> {
        let url = &self.url;
        // The list of members is replicated, so one request is enough.
        let answer = self.files.read()?.post(url, "/v1/members", change, Duration::from_secs(20));
        let answer = answer.map_err(|error| format!("{url}: {error}"))?;
        serde_json::from_reader(answer.take(1 << 20))
            .map_err(|_| format!("{url}: the program that answers there is not a node"))
    }
}
