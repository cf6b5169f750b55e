//! The checks and generators of this repository. `cargo xtask` lists them.
//!
//! ```text
//! steps       the table of all steps
//! ci          runs the steps that a change must pass, two at a time
//! shell       runs programs, and finds files
//! library     the checks of the library; layers: its imports
//! node        the checks with real nodes and clients; planted, soak: two of their campaigns
//! frameworks  applications, tests and a fuzzer that compare a node with redis-server
//! book        the site of docs/, and its links
//! release     the package, its dependencies, and its compatibility; pgo: the fastest build of the node
//! benches, fuzz, platforms   long campaigns
//! ```

mod benches;
mod book;
mod ci;
mod frameworks;
mod fuzz;
mod layers;
mod library;
mod node;
mod pgo;
mod planted;
mod platforms;
mod release;
mod s3;
mod shell;
mod soak;
mod steps;

use std::process::ExitCode;
use std::{env, fs};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args[..] {
        [] | ["help" | "--help" | "-h"] => {
            steps::list();
            Ok(())
        }
        ["ci", ref args @ ..] => ci::run(args),
        ["book-links", ref args @ ..] => book::preprocess(args),
        [name, ref args @ ..] => run(name, args),
    };
    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(name: &str, args: &[&str]) -> Result {
    let step = steps::find(name)?;
    if step.arguments().is_empty() && !args.is_empty() {
        return Err(format!("`{name}` takes no arguments").into());
    }
    (step.run)(args)?;
    if let Some(seconds) = cpu_seconds() {
        eprintln!("{name}: passed, {seconds} CPU seconds");
    }
    Ok(())
}

/// Returns the CPU time of the programs that this one has waited for, on Linux.
fn cpu_seconds() -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // The fields `cutime` and `cstime` of proc(5), in hundredths of a second.
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(13).take(2);
    Some(times.map(|time| time.parse::<u64>().ok()).sum::<Option<u64>>()? / 100)
}
