//! The commands for people that run nodes: `rejoin status`, `retire`, `admit`, `replace`, `check`,
//! `salvage`, `log`, `blame`, `backup`, `restore`, `strong` and `token`.

mod backup;
mod check;
mod client;
mod history;
mod members;
mod restore;
mod salvage;
mod status;
mod strong;
mod token;

use std::process::ExitCode;

use clap::Subcommand;

/// A command with its arguments.
#[derive(Debug, PartialEq, Subcommand)]
pub(super) enum Operation {
    Status(status::Status),
    #[command(subcommand)]
    Strong(strong::Strong),
    Token(token::Token),
    Retire(members::Retire),
    Admit(members::Admit),
    Replace(members::Replace),
    Backup(backup::Backup),
    Restore(restore::Restore),
    Check(check::Check),
    Salvage(salvage::Salvage),
    Log(history::Log),
    Blame(history::Blame),
}

impl Operation {
    /// Runs the command. Returns the exit status, or the reason why nothing was done.
    pub(super) fn run(self) -> Result<ExitCode, String> {
        crate::storage::private::new_files();
        match self {
            Operation::Status(status) => status::run(&status),
            Operation::Strong(strong) => strong::run(&strong),
            Operation::Token(token) => token::run(token),
            Operation::Retire(retire) => retire.options.run(Some(retire.node), None),
            Operation::Admit(admit) => admit.options.run(None, Some(admit.node)),
            Operation::Replace(replace) => replace.options.run(Some(replace.old), Some(replace.new)),
            Operation::Backup(backup) => backup::run(&backup),
            Operation::Restore(restore) => restore::run(&restore),
            Operation::Check(check) => check::run(&check),
            Operation::Salvage(salvage) => salvage::run(&salvage),
            Operation::Log(log) => history::log(&log),
            Operation::Blame(blame) => history::blame(&blame),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::Command;
    use crate::cli::args::tests::parsed;

    #[test]
    fn arguments_are_read() {
        let check = check::Check { data: "here".into() };
        assert_eq!(parsed("check here"), Ok(Command::Admin(Operation::Check(check))));
        let restore = restore::Restore { file: "a".into(), data: "b".into(), shards: None, alone: false };
        assert_eq!(parsed("restore a b"), Ok(Command::Admin(Operation::Restore(restore))));
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (args, says) in [
            ("status tea", "a host and a port"),
            ("status --wait tea", "'tea' for '--wait"),
            ("retire", "not provided:\n  <NODE>"),
            ("replace a:1", "not provided:\n  <NEW>"),
            ("check", "not provided:\n  <DIR>"),
            ("check a b", "'b'"),
            ("log", "not provided:\n  <DIR>"),
            ("log a b c", "'c'"),
            ("blame a", "not provided:\n  <KEY>"),
            ("backup a", "not provided:\n  <FILE>"),
            ("backup a b c", "'c'"),
            ("backup ftp://a:1 b", "http:// or https://"),
            ("token --access-key k", "not provided:\n  <--prefix <PREFIX>|--name <NAME>>"),
            ("token --access-key k --prefix a --name b", "cannot be used with"),
            ("token --access-key k --name a --expires 1", "such as 90s"),
            ("restore a", "not provided:\n  <DIR>"),
        ] {
            let message = parsed(args).unwrap_err();
            assert!(message.contains(says), "{args}: {message}");
        }
    }
}
