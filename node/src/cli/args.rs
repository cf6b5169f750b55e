//! The commands, and the parser of the arguments. The comments on commands and options are the text
//! of `--help`, of the completions and of the man pages.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, CommandFactory, FromArgMatches, Parser};

use super::admin::Operation;
use crate::config::{self, ConfigError, Serve};

/// An active-active key-value store. Each node accepts writes during a partition, and all nodes
/// converge once they are connected again.
#[derive(Debug, PartialEq, Parser)]
#[command(name = "rejoin", version, args_override_self = true, max_term_width = 100)]
pub(super) enum Command {
    #[cfg(feature = "demo")]
    Demo(super::demo::Options),
    Serve(Box<Serve>),
    #[command(flatten)]
    Admin(Operation),
    #[cfg(feature = "demo")]
    Sim(super::sim::Sim),
    #[cfg(feature = "demo")]
    Plots(super::sim::Plots),
    /// Print the script with which a shell completes commands and options
    #[command(after_help = "Try it:\n  source <(rejoin completions bash)")]
    Completions {
        /// The shell that runs the script
        shell: clap_complete::Shell,
    },
    /// Print the man page
    #[command(after_help = "Try it:\n  rejoin man | man -l -\n  rejoin man --dir ~/.local/share/man/man1")]
    Man {
        /// Write it into this directory instead, with one page for each command
        #[arg(long)]
        dir: Option<PathBuf>,
    },
}

/// Reads the arguments, of which the first is the name of the program, and the file of `--config`.
pub(super) fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Command, clap::Error> {
    // As with `getopt`, the word after an option is its value, even if it begins with a hyphen.
    let any_value = |option: Arg| {
        let takes_value = !option.is_positional() && option.get_action().takes_values();
        option.allow_hyphen_values(takes_value)
    };
    let parser = Command::command().mut_subcommands(|command| command.mut_args(any_value));
    let matches = parser.try_get_matches_from(args)?;
    let mut command = Command::from_arg_matches(&matches)?;
    if let (Command::Serve(serve), Some((_, given))) = (&mut command, matches.subcommand()) {
        let invalid = |error: ConfigError| clap::Error::raw(ErrorKind::ValueValidation, error);
        if let Some(file) = &serve.config {
            **serve = config::file::read(file).map_err(invalid)?;
            serve.update_from_arg_matches(&without_defaults(given))?;
        }
        serve.check().map_err(invalid)?;
    }
    Ok(command)
}

/// Returns only the options that are on the command line. A default must not replace a value from
/// the file.
fn without_defaults(matches: &ArgMatches) -> ArgMatches {
    let mut given = matches.clone();
    for id in matches.ids().map(clap::Id::as_str) {
        if matches.value_source(id) == Some(ValueSource::DefaultValue) {
            _ = given.try_clear_id(id);
        }
    }
    given
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::config::{Address, Durability};

    pub(in crate::cli) fn parsed(args: &str) -> Result<Command, String> {
        let args = ["rejoin"].into_iter().chain(args.split_whitespace());
        parse(args.map(OsString::from)).map_err(|error| error.to_string())
    }

    fn serve(args: &str) -> Result<Serve, String> {
        let Command::Serve(options) = parsed(&format!("serve {args}"))? else { panic!("{args}") };
        Ok(*options)
    }

    #[test]
    fn every_command_and_option_has_a_help_text() {
        Command::command().debug_assert();
        for command in Command::command().get_subcommands() {
            let about = command.get_about().unwrap().to_string();
            assert!(parsed(&format!("{command} --help")).unwrap_err().starts_with(&about), "{command}");
            assert!(command.get_arguments().all(|option| option.get_help().is_some()), "{command}");
        }
        assert!(parsed("fly").unwrap_err().contains("unrecognized subcommand 'fly'"));
    }

    #[test]
    fn the_command_line_replaces_the_file_and_a_default_does_not() {
        let file = std::env::temp_dir().join(format!("rejoin-precedence-{}", std::process::id()));
        let text =
            "port = 1\npeers = ['a:1', 'b:1']\ndurability = 'none'\nno-discovery = true\ntls-cert = 'c'";
        std::fs::write(&file, text).unwrap();
        let with = |args: &str| serve(&format!("--config {} {args}", file.display()));
        let summary = |all: Serve| (all.port, all.peers.len(), all.durability, all.no_discovery);
        assert!(with("").unwrap_err().contains("together"));
        assert_eq!(with("--tls-key k").map(summary), Ok((1, 2, Durability::None, true)));
        let defaults = with("5000 c:1 --durability always --tls-key k");
        assert_eq!(defaults.map(summary), Ok((5000, 1, Durability::Always, true)));
        std::fs::remove_file(file).unwrap();
    }

    #[test]
    fn options_are_read() {
        let secure = Address { is_https: true, host: "[::1]".into(), port: 5003 };
        let expected = Serve {
            peers: vec![Address::local(5001), Address::local(5002), secure],
            redis: Some(6000),
            data: Some("here".into()),
            durability: Durability::Relaxed,
            keep_history: Some(30),
            memory: Some(4 << 30),
            ..Serve::default()
        };
        let args = "5000 http://localhost:5001 127.0.0.1:5002/ https://[::1]:5003 --redis 6000 --data here --durability relaxed --keep-history 30 --memory 4G";
        assert_eq!(serve(args), Ok(expected));
        assert!(serve("--bind 0.0.0.0 --secret s --password p").is_ok());
        assert_eq!(serve("--redis 1 --redis 2").unwrap().redis, Some(2));
        assert_eq!(serve("--data -x").unwrap().data, Some("-x".into()));
    }

    #[test]
    fn wrong_options_are_named() {
        for (args, says) in [
            ("tea", "comes first"),
            ("70000", "comes first"),
            ("5000 localhost", "a host and a port"),
            ("5000 http://localhost:tea", "not a port"),
            ("5000 ftp://localhost:5001", "http:// or https://"),
            ("--tls-cert a", "together"),
            ("--tls-cert a --tls-key b --advertise one:5000", "https://"),
            ("5000 http://a\u{0}b:5001", "not a host"),
            ("--bind 0.0.0.0", "--secret and --password"),
            ("--bind here", "'here' for '--bind"),
            ("--memory tea", "such as 512M"),
            ("--memory -1", "'-1' for '--memory"),
            ("--keep-history tea", "'tea' for '--keep-history"),
            ("--keep-history 3 --durability none", "nothing is stored"),
            ("--durability never", "always, relaxed, none"),
            ("--nats here --durability none", "needs a disk"),
            ("--hub-origins https://a,app.example", "\"app.example\" is not an origin"),
            ("--hub-origins https://a/page", "not an origin"),
            ("--nats-audit 0", "'0' for '--nats-audit"),
            ("--expiry-grace 0", "'0' for '--expiry-grace"),
            ("--shards 0", "from 1 to"),
            ("--log-format xml", "text, json"),
            ("--loud", "--loud"),
        ] {
            let message = serve(args).unwrap_err();
            assert!(message.contains(says), "{args}: {message}");
        }
    }
}
