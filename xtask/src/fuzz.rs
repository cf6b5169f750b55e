//! The fuzz targets: see fuzz/README.md.

use std::fs;

use crate::Result;
use crate::shell::{Run, command, files, logged, report, require, root, target};

/// The targets, with their options for cargo-fuzz and for libFuzzer.
const TARGETS: &[(&str, &str, &str)] = &[
    ("histories", "--no-trace-compares", "-max_len=130 -len_control=0"),
    ("decode", "", "-max_len=2048 -dict=json.dict"),
    ("hostile", "--no-trace-compares", "-max_len=800 -len_control=0"),
    ("codec", "", "-max_len=256"),
    ("document", "", "-max_len=2048"),
    ("frames", "", "-max_len=400"),
    ("crossed", "", "-max_len=600"),
    ("costliest", "", "-max_len=400"),
    ("records", "", "-max_len=600"),
    ("forgeries", "--no-trace-compares", "-max_len=800 -len_control=0"),
];

pub(crate) fn seeds(_: &[&str]) -> Result {
    command("cargo test --quiet --manifest-path fuzz/Cargo.toml")
        .env("CARGO_TARGET_DIR", target("fuzz"))
        .run()
}

/// Runs the targets one after the other, and ends with a line for each.
pub(crate) fn run(args: &[&str]) -> Result {
    let (seconds, only): (u32, _) = match *args {
        [seconds] => (seconds.parse()?, None),
        [seconds, name] if TARGETS.iter().any(|target| target.0 == name) => (seconds.parse()?, Some(name)),
        _ => return Err("usage: cargo xtask fuzz SECONDS [TARGET]; fuzz/README.md lists the targets".into()),
    };
    require(&["cargo-fuzz"])?;
    let row = |[name, runs, rate, corpus, crashes]: [&str; 5]| {
        format!("{name:<10} {runs:>14} {rate:>8} {corpus:>8} {crashes:>8}")
    };
    let mut summary = vec![row(["target", "executions", "per-s", "corpus", "crashes"])];
    let mut problems = Vec::new();
    for (name, flags, options) in TARGETS.iter().filter(|target| only.is_none_or(|only| only == target.0)) {
        println!("== {name}, {seconds} s");
        let [corpus, artifacts] = ["corpus", "artifacts"].map(|it| root().join("fuzz").join(it).join(name));
        fs::create_dir_all(&corpus)?;
        fs::create_dir_all(&artifacts)?;
        let before = files(&artifacts)?;
        // The library has no unsafe code, so sanitizers would only cost time.
        let mut fuzzer = command(&format!(
            "cargo fuzz run --fuzz-dir . -s none {flags} {name} corpus/{name} seeds/{name} -- \
             -max_total_time={seconds} -timeout=10 -rss_limit_mb=512 -print_final_stats=1 {options}"
        ));
        // A stable compiler accepts the flags for coverage only with RUSTC_BOOTSTRAP.
        fuzzer.current_dir(root().join("fuzz")).env("RUSTC_BOOTSTRAP", "1");
        let log = artifacts.with_extension("log");
        let (is_success, output) = logged(fuzzer.env("CARGO_TARGET_DIR", target("fuzz")), &log)?;
        if !is_success {
            let is_error = |line: &str| ["panicked at", "ERROR", "error"].iter().any(|it| line.contains(it));
            output.lines().skip_while(|line| !is_error(line)).take(30).for_each(|line| println!("{line}"));
            problems.push(format!("{name} has failed: see {}", log.display()));
        }
        let found: Vec<_> = files(&artifacts)?.into_iter().filter(|file| !before.contains(file)).collect();
        for file in &found {
            let replay = format!("cargo run --manifest-path fuzz/Cargo.toml --bin {name} --");
            println!("replay it with: {replay} {}", file.strip_prefix(root())?.display());
        }
        let [runs, rate] = ["stat::number_of_executed_units:", "stat::average_exec_per_sec:"].map(|label| {
            output.lines().rev().find_map(|line| line.strip_prefix(label)).map_or("0", str::trim)
        });
        summary.push(row([name, runs, rate, &files(corpus)?.len().to_string(), &found.len().to_string()]));
    }
    println!("\n{}", summary.join("\n"));
    report(&problems)
}
