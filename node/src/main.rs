//! The command `rejoin`: a key-value store on several nodes, and simulated stories of replicas that
//! drift apart and rejoin.
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "times and counts are small, and are rounded to be read"
)]

mod api;
mod cli;
mod cluster;
mod config;
mod db;
mod error;
#[cfg_attr(not(feature = "nats"), allow(dead_code, reason = "no other engine uses these parts"))]
mod jetstream;
mod keyspace;
mod peers;
mod server;
mod storage;
mod tls;

use std::path::Path;
use std::process::ExitCode;

use cli::args::{self, Command, Sim};
use cli::sim::stage::{Stage, line};
use cli::sim::summary::{self, Summary};
use cli::sim::{figures, plot};
use storage::private;

/// The allocator. It takes less memory and time than the system's: see `docs/decisions/server.md`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // The exit status is 2 for a command that was not understood or executed, and 1 for a bad
    // result, such as nodes that differ.
    match args::parse(lexopt::Parser::from_env()) {
        Ok(Command::Help(text)) => {
            line(text.trim_end());
            ExitCode::SUCCESS
        }
        Ok(Command::Version) => {
            line(&format!("rejoin {}", env!("CARGO_PKG_VERSION")));
            ExitCode::SUCCESS
        }
        Ok(Command::Serve(options)) => match server::serve(options) {
            Ok(()) => ExitCode::SUCCESS,
            Err(message) => {
                tracing::error!("{message}");
                ExitCode::from(2)
            }
        },
        Ok(Command::Operate(operation)) => {
            private::new_files();
            operation.run().unwrap_or_else(|message| {
                eprintln!("rejoin: {message}");
                ExitCode::from(2)
            })
        }
        Ok(Command::Demo(seconds)) => match cli::demo::run(seconds) {
            Ok(is_equal) => ExitCode::from(u8::from(!is_equal)),
            Err(message) => {
                eprintln!("rejoin: {message}");
                ExitCode::from(2)
            }
        },
        Ok(Command::Sim(options)) => sim(&options),
        Ok(Command::Plots { dir }) => match figures::write_all(&dir) {
            Ok(summaries) => ExitCode::from(summary::exit_code(&summaries)),
            Err(error) => failed(&dir, &error),
        },
        Err(message) => {
            let message = without_passwords(&message);
            eprintln!("rejoin: {message}\nTry `rejoin --help`, or `--help` after a command.");
            ExitCode::from(2)
        }
    }
}

/// Removes users and passwords from the addresses that a message repeats. It may end up in a log.
fn without_passwords(message: &str) -> String {
    let words = message.split(' ').map(|word| word.rsplit_once('@').map_or(word, |(_, host)| host));
    words.collect::<Vec<_>>().join(" ")
}

fn sim(options: &Sim) -> ExitCode {
    let mut summaries: Vec<Summary> = Vec::new();
    for story in options.story.stories() {
        // Programs read the output with --json, so it must not contain anything else.
        let mut stage = if options.json { Stage::silent() } else { Stage::open(options.fast, options.speed) };
        let told = story.tell(&mut stage, &options.setup);
        if options.json {
            line(&told.summary.to_json());
        } else {
            stage.end(&told.summary);
        }
        if let Some(dir) = &options.plots
            && let Err(error) = plot::save(dir, &told.plots)
        {
            return failed(dir, &error);
        }
        summaries.push(told.summary);
    }
    ExitCode::from(summary::exit_code(&summaries))
}

fn failed(dir: &Path, error: &std::io::Error) -> ExitCode {
    eprintln!("rejoin: cannot write to {}: {error}", dir.display());
    ExitCode::from(2)
}
