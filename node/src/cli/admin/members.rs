//! `rejoin retire`, `admit` and `replace`: changes of the list of members.

use std::io::Read;
use std::process::ExitCode;
use std::time::Duration;

use lexopt::{Arg, Parser, ValueExt};
use serde_json::json;

use super::Operation;
use super::client::Files;
use crate::cli::sim::stage::line;
use crate::cluster::membership::change::{Change, Plan};
use crate::config::Address;

/// Appends the part that the three help texts share.
macro_rules! help {
    ($text:literal) => {
        concat!(
            $text,
            "
A node is named by its address or its id, as `rejoin status` shows them. URL is the address of any
running member, which informs the rest [default: http://localhost:5000].

Options:
      --yes             Make the change. Without this, it is only explained
      --json            Print the result as JSON
      --password FILE   A file with the password of clients, if the nodes have one
      --tls-ca FILE     The certificate of the authority (PEM) of nodes with https:// addresses
  -h, --help            Print this

Exit status: 0 if the members are as requested, 1 if --yes is missing, 2 if the change is refused.
"
        )
    };
}

pub(super) const RETIRE_HELP: &str = help!(
    "\
Retires a stopped node that will not return.

Usage: rejoin retire NODE [URL] [OPTIONS]

Until a lost node is retired, it counts for a quorum, and the other nodes store each increment of a
counter separately. Afterwards it is refused, and writes that only it has are lost. So if it can
still run, wait until all nodes have the same data before you stop it.

Another node inherits its rights to bounded counters, once all members know of the retirement. A
retired node that still runs, for example behind a cut network, keeps selling with the same rights:
each of its units can then be sold twice. So can units whose sale no other node has received.
"
);

pub(super) const ADMIT_HELP: &str = help!(
    "\
Makes a node a member: a retired one, or one that was started without the address of a member.

Usage: rejoin admit NODE [URL] [OPTIONS]

A new node that has the address of a member joins by itself.

A retired node must be running at its last address, so that its data can be checked. It is refused
if it has writes that the members lack, since these could corrupt counters. Read the values that you
need from it then, and start it with an empty data directory.
"
);

pub(super) const REPLACE_HELP: &str = help!(
    "\
Retires a stopped node and admits another one. If one of the two is refused, nothing changes.

Usage: rejoin replace OLD NEW [URL] [OPTIONS]

A new node at the address of the old one replaces it without this command.
"
);

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Members {
    change: Change,
    at: Address,
    is_json: bool,
    files: Files,
}

/// Reads the arguments of a command that retires a node, admits one, or does both.
pub(super) fn parse(
    mut parser: Parser,
    retires: bool,
    admits: bool,
) -> Result<Option<Operation>, lexopt::Error> {
    let (mut change, mut at, mut is_json, mut files) = (Change::default(), None, false, Files::default());
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Long("yes") => change.yes = true,
            Arg::Long("json") => is_json = true,
            Arg::Long("password") => files.password = Some(parser.value()?.into()),
            Arg::Long("tls-ca") => files.tls_ca = Some(parser.value()?.into()),
            Arg::Value(node) if retires && change.retire.is_none() => change.retire = Some(node.string()?),
            Arg::Value(node) if admits && change.admit.is_none() => change.admit = Some(node.string()?),
            Arg::Value(url) if at.is_none() => at = Some(url.string()?.parse()?),
            other => return Err(other.unexpected()),
        }
    }
    if (change.retire.is_some(), change.admit.is_some()) != (retires, admits) {
        return Err("expected the address or the id of a node, as `rejoin status` shows them".into());
    }
    let at = at.unwrap_or_else(|| Address::local(5000));
    Ok(Some(Operation::Members(Members { change, at, is_json, files })))
}

pub(super) fn run(members: &Members) -> Result<ExitCode, String> {
    let plan = ask(members);
    if members.is_json {
        let json =
            plan.as_ref().map_or_else(|error| json!({ "done": false, "error": error }), |plan| json!(plan));
        line(&json.to_string());
    } else if let Ok(Plan { done, members, quorum, effects }) = &plan {
        effects.iter().for_each(|effect| line(effect));
        line(&format!("Members afterwards: {members}. A quorum needs {quorum}."));
        line(if *done { "Done." } else { "Nothing was changed. To do it, repeat the command with --yes." });
    }
    Ok(ExitCode::from(u8::from(!plan?.done)))
}

fn ask(Members { change, at, files, .. }: &Members) -> Result<Plan, String> {
    // The list of members is replicated, so one request is enough.
    let answer = files.read()?.post(at, "/v1/members", &json!(change).to_string(), Duration::from_secs(20));
    let answer = answer.map_err(|error| format!("{at}: {error}"))?;
    serde_json::from_reader(answer.take(1 << 20))
        .map_err(|_| format!("{at}: the program that answers there is not a node"))
}
