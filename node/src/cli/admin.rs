//! The commands for people that run nodes: `rejoin status`, `retire`, `admit`, `replace`, `check`,
//! `salvage`, `log`, `blame`, `backup` and `restore`.

mod backup;
mod check;
mod client;
mod history;
mod members;
mod restore;
mod salvage;
mod status;

use std::path::PathBuf;
use std::process::ExitCode;

use lexopt::{Arg, Parser};

use self::backup::Backup;
use self::history::Past;
use self::members::Members;
use self::status::Status;
use crate::keyspace::sharding::Sharding;

/// A command with its arguments.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    Status(Status),
    Members(Members),
    Check { data: PathBuf },
    Salvage { data: PathBuf, shards: Option<Sharding> },
    Log(Past),
    Blame(Past),
    Backup(Backup),
    Restore { file: PathBuf, data: PathBuf, shards: Option<Sharding>, is_alone: bool },
}

/// Reads the arguments of a command. Returns `None` for `--help`.
type Parse = fn(Parser) -> Result<Option<Operation>, lexopt::Error>;

/// Reads the arguments of a command, or returns its help text if they ask for it. Returns `None` if
/// there is no such command.
pub(crate) fn parse(
    command: &str,
    parser: Parser,
) -> Option<Result<Result<Operation, &'static str>, lexopt::Error>> {
    let (read, help): (Parse, _) = match command {
        "status" => (status::parse, status::HELP),
        "retire" => (|parser| members::parse(parser, true, false), members::RETIRE_HELP),
        "admit" => (|parser| members::parse(parser, false, true), members::ADMIT_HELP),
        "replace" => (|parser| members::parse(parser, true, true), members::REPLACE_HELP),
        "check" => (check::parse, check::HELP),
        "salvage" => (salvage::parse, salvage::HELP),
        "log" => (|parser| Ok(history::parse(parser)?.map(Operation::Log)), history::LOG_HELP),
        "blame" => (
            |parser| {
                history::parse(parser)?.map(Past::with_key).transpose().map(|past| past.map(Operation::Blame))
            },
            history::BLAME_HELP,
        ),
        "backup" => (backup::parse, backup::HELP),
        "restore" => (restore::parse, restore::HELP),
        _ => return None,
    };
    Some(read(parser).map(|operation| operation.ok_or(help)))
}

impl Operation {
    /// Runs the command. Returns the exit status, or the reason why nothing was done.
    pub(crate) fn run(self) -> Result<ExitCode, String> {
        match self {
            Operation::Status(status) => status::run(&status),
            Operation::Members(members) => members::run(&members),
            Operation::Check { data } => check::run(&data),
            Operation::Salvage { data, shards } => salvage::run(&data, shards),
            Operation::Log(past) => history::log(&past),
            Operation::Blame(past) => history::blame(&past),
            Operation::Backup(backup) => backup::run(&backup),
            Operation::Restore { file, data, shards, is_alone } => {
                restore::run(&file, &data, shards, is_alone)
            }
        }
    }
}

/// Reads the arguments of a command without options. Returns `None` for `--help`.
fn paths<const N: usize>(mut parser: Parser, missing: &str) -> Result<Option<[PathBuf; N]>, lexopt::Error> {
    let mut paths = Vec::new();
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(None),
            Arg::Value(path) if paths.len() < N => paths.push(PathBuf::from(path)),
            other => return Err(other.unexpected()),
        }
    }
    paths.try_into().map(Some).map_err(|_| missing.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(command: &str, args: &str) -> Result<Result<Operation, &'static str>, String> {
        let parser = Parser::from_args(args.split_whitespace());
        parse(command, parser).unwrap().map_err(|error| error.to_string())
    }

    #[test]
    fn arguments_are_read() {
        assert_eq!(parsed("check", "here"), Ok(Ok(Operation::Check { data: "here".into() })));
        let restore =
            Operation::Restore { file: "a".into(), data: "b".into(), shards: None, is_alone: false };
        assert_eq!(parsed("restore", "a b"), Ok(Ok(restore)));
        for (command, help) in [
            ("status", status::HELP),
            ("retire", members::RETIRE_HELP),
            ("admit", members::ADMIT_HELP),
            ("replace", members::REPLACE_HELP),
            ("check", check::HELP),
            ("salvage", salvage::HELP),
            ("log", history::LOG_HELP),
            ("blame", history::BLAME_HELP),
            ("backup", backup::HELP),
            ("restore", restore::HELP),
        ] {
            assert_eq!(parsed(command, "--help"), Ok(Err(help)));
        }
        assert!(parse("fly", Parser::from_args([""; 0])).is_none());
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (command, args, says) in [
            ("status", "tea", "a host and a port"),
            ("status", "--wait tea", "--wait tea"),
            ("retire", "", "expected the address"),
            ("replace", "a:1", "expected the address"),
            ("check", "", "expected a data directory"),
            ("check", "a b", "\"b\""),
            ("log", "", "expected a data directory"),
            ("log", "a b c", "\"c\""),
            ("blame", "a", "expected a key"),
            ("backup", "a", "expected a file"),
            ("backup", "a b c", "\"c\""),
            ("restore", "a", "expected a backup and a new directory"),
        ] {
            let message = parsed(command, args).unwrap_err();
            assert!(message.contains(says), "{command} {args}: {message}");
        }
    }
}
