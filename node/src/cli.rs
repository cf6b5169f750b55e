//! The command line: its parser, and the commands other than `rejoin serve`.

mod admin;
mod args;
#[cfg(feature = "demo")]
mod demo;
mod output;
#[cfg(feature = "demo")]
mod sim;

use std::process::ExitCode;

use clap::CommandFactory;
use clap::error::ErrorKind;

use self::args::Command;
use self::output::line;
use crate::server::ServeError;
use crate::storage::StorageError;

/// The exit status for a command that was not understood or executed. It is 1 for a bad result,
/// such as nodes that differ.
const FAILED: u8 = 2;

/// Runs the command that the arguments of the process name.
pub(crate) fn run() -> ExitCode {
    let outcome = match args::parse(std::env::args_os()) {
        Ok(command) => execute(command),
        Err(help)
            if !help.use_stderr() || help.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand =>
        {
            line(help.to_string().trim_end());
            Ok(ExitCode::SUCCESS)
        }
        Err(error) => Err(without_passwords(error.to_string().trim_start_matches("error: ").trim_end())),
    };
    outcome.unwrap_or_else(|message| {
        eprintln!("rejoin: {message}");
        ExitCode::from(FAILED)
    })
}

/// Returns the exit status, or the reason why the command has failed.
fn execute(command: Command) -> Result<ExitCode, String> {
    match command {
        #[cfg(feature = "demo")]
        Command::Demo(options) => return demo::run(&options),
        #[cfg(feature = "demo")]
        Command::Sim(options) => return options.run(),
        #[cfg(feature = "demo")]
        Command::Plots(options) => return options.run(),
        Command::Admin(operation) => return operation.run(),
        Command::Serve(options) => {
            // The log may be JSON.
            let served = crate::server::serve(*options).inspect_err(|error| tracing::error!("{error}"));
            crate::server::log::flush();
            if served.is_err() {
                return Ok(ExitCode::from(FAILED));
            }
        }
        Command::Completions { shell } => {
            // The generator would panic on a closed pipe.
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Command::command(), "rejoin", &mut script);
            output::document(&script)?;
        }
        Command::Man { dir: None } => {
            let mut page = Vec::new();
            clap_mangen::Man::new(Command::command()).render(&mut page).expect("a vector accepts all bytes");
            output::document(&page)?;
        }
        Command::Man { dir: Some(dir) } => std::fs::create_dir_all(&dir)
            .and_then(|()| clap_mangen::generate_to(Command::command(), &dir))
            .map_err(|error| output::unwritable(&dir, &error))?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads a number of seconds up to `max`. The range excludes `nan` and `inf`, which can be read as
/// numbers, and for which `Duration::from_secs_f64` panics.
fn seconds(text: &str, max: f64) -> Result<f64, String> {
    let seconds = text.parse().ok().filter(|seconds| (0.0..=max).contains(seconds));
    seconds.ok_or_else(|| format!("expected a number of seconds, up to {max}"))
}

/// Removes users and passwords from the addresses that a message repeats. It may end up in a log.
fn without_passwords(message: &str) -> String {
    let words = message.split(' ').map(|word| match word.rsplit_once('@') {
        // An address has a colon before the `@`, or no slash. Any other word is a path.
        Some((user, host)) if user.contains(':') || !word.contains('/') => host,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

// The commands print their errors, and handle none.
impl From<StorageError> for String {
    fn from(error: StorageError) -> Self {
        error.to_string()
    }
}

impl From<ServeError> for String {
    fn from(error: ServeError) -> Self {
        error.to_string()
    }
}
