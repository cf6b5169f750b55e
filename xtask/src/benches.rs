//! The benchmarks, and the checks of costs. All are in the workspace `benches`.

use std::collections::HashMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::shell::{
    Run, command, empty_directory, host, is_update, program, read, report, require, root, target,
};
use crate::{Result, node};

const USAGE: &str = "\
usage: cargo xtask bench NAME. The first build of the other libraries takes some more minutes.

  all                      25 min  up to a million elements; updates docs/performance.md and its plots
  all quick                 3 min  up to 10,000 elements; updates nothing
  sequences                 3 min  texts, on recorded edits; updates docs/performance.md
  moves [SIZE]              1 min  lists, boards and trees; without a size, updates docs/performance.md
  apps                       30 s  watchers, undo and history; updates docs/performance.md
  document                   10 s  a `Document` against the typed record
  persist [DIRECTORY]        30 s  storing and recovering replicas; the directory should be on a disk
  sync                             up to a million elements; updates docs/sync.md and its plots
  sync quick                       up to 100,000 elements; updates nothing
  sync links [keep]          30 s  open links; `keep` adds other libraries, and updates docs/sync.md
  hub [latency]             5 min  the hub of a node beside Hocuspocus; needs npm. The latency alone takes 1 min
  node [PICTURES] [PART]...        the node beside Redis and Valkey, in twelve minutes. The parts are rates, shapes, bulk, types,
                                   scripts, memory, disk, three, working_set, http, eviction, storage, counter, large,
                                   replication, consistency; --quick takes a tenth. With docs/node as PICTURES it updates docs/node.md
  strong [PICTURES] [PART]...      the strong keyspace beside three nodes of etcd, in three minutes. The parts are latency,
                                   throughput, failover and eventual
  objects [PART]...                objects beside three nodes of Garage, in 25 minutes. The parts are large, small,
                                   join and latency; --quick takes an eighth
  cluster [PICTURES] [PART]...     nodes with NATS, in eight minutes. The parts are opening, throughput,
                                   lag, healing, budget and hanging";

pub(crate) fn run(args: &[&str]) -> Result {
    let (docs, performance) = (root().join("docs"), root().join("docs/performance.md"));
    match *args {
        ["all"] => all(false),
        ["all", "quick"] => all(true),
        [name @ ("sequences" | "apps")] => bin(name).arg(performance).run(),
        ["moves"] => bin("moves").arg("100000").arg(performance).run(),
        ["moves", size] => bin("moves").arg(size).run(),
        ["document"] => bin("document --no-default-features").run(),
        ["persist", ref directory @ ..] => bin("persist --no-default-features").args(directory).run(),
        ["sync"] => bin("sync").arg(docs).run(),
        ["sync", "quick"] => bin("sync").arg(draft("sync.md")?).env("QUICK", "1").run(),
        // Building the other libraries takes longer than these measurements.
        ["sync", "links"] => bin("sync --no-default-features").arg(draft("sync.md")?).arg("links").run(),
        ["sync", "links", "keep"] => bin("sync").arg(docs).arg("links").run(),
        ["hub", ref part @ ..] if matches!(part, [] | ["latency"]) => hub(part),
        ["objects", ref parts @ ..] => {
            require(&["garage", "redis-benchmark", "redis-server"])?;
            command("python3 -B benches/objects.py").args(parts).env("REJOIN", node::build("release")?).run()
        }
        [name @ ("node" | "cluster" | "strong"), ref rest @ ..] => {
            require(&["redis-benchmark"])?;
            require(match name {
                "node" => &["redis-server", "valkey-server", "wrk"],
                "strong" => &["etcd"],
                _ => &["nats-server"],
            })?;
            let pictures = rest.first().map_or_else(|| target(&format!("{name}-figures")), PathBuf::from);
            let mut script = command(&format!("python3 -B benches/{name}.py"));
            script.arg(node::build("release")?).arg(pictures).args(rest.iter().skip(1)).run()
        }
        _ => Err(USAGE.into()),
    }
}

fn cargo(arguments: &str) -> Command {
    let mut cargo = command(&format!("cargo {arguments}"));
    cargo.current_dir(root().join("benches")).env("CARGO_TARGET_DIR", target("benches"));
    cargo
}

fn bin(name: &str) -> Command {
    cargo(&format!("run --quiet --release --bin {name} --"))
}

/// Returns a directory with a copy of a page. The figures of short runs are not for publication.
fn draft(page: &str) -> Result<PathBuf> {
    let directory = empty_directory("benches/draft")?;
    fs::copy(root().join("docs").join(page), directory.join(page))?;
    println!("The tables and plots go to {}", directory.display());
    Ok(directory)
}

fn hub(part: &[&str]) -> Result {
    require(&["npm"])?;
    let work = empty_directory("benches/hub-run")?;
    for file in ["package.json", "hocuspocus.mjs"] {
        fs::copy(root().join("benches/hub").join(file), work.join(file))?;
    }
    command("npm install --silent --no-audit --no-fund").current_dir(&work).run()?;
    cargo("run --quiet --package rejoin-hub-bench --profile hub --")
        .arg(node::build("release")?)
        .arg(work)
        .args(part)
        .run()
}

fn all(is_quick: bool) -> Result {
    let out = empty_directory("benches/report")?;
    let (docs, elements) =
        if is_quick { (draft("performance.md")?, "10000") } else { (root().join("docs"), "1000000") };
    let quick = is_quick.then_some(("QUICK", "1"));
    cargo("build --release --bin memory --bin codec --bin pieces --bin report").run()?;
    cargo("bench --quiet --bench all").envs(quick).env("CRITERION_HOME", out.join("criterion")).run()?;
    fs::write(out.join("memory.tsv"), bin("memory").envs(quick).read()?)?;
    fs::write(out.join("codec.md"), bin("codec").envs(quick).arg(elements).read()?)?;
    fs::write(out.join("pieces.md"), bin("pieces").envs(quick).arg(elements).read()?)?;
    let inputs = ["criterion", "memory.tsv", "codec.md", "pieces.md"].map(|name| out.join(name));
    bin("report").envs(quick).args(inputs).arg(docs).run()
}

/// Fails if the cost of a public operation grows faster than n log n without a reason in
/// `listed.txt`, or if the operation has no row. With a name, prints the costs of such operations.
pub(crate) fn exponents(name: &[&str]) -> Result {
    let host = host()?;
    // With a target, build scripts are built without counters.
    cargo(&format!("build --quiet --package rejoin-exponents --profile exponents --target {host}"))
        .env("RUSTFLAGS", "-C profile-generate")
        .run()?;
    program(target(&format!("benches/{host}/exponents/rejoin-exponents")))
        .current_dir(root().join("benches/exponents"))
        .env("LLVM_PROFILE_FILE", "/dev/null")
        .args(name)
        .run()
}

/// Fails if an operation takes 10% more instructions than in the baseline.
///
/// Counts differ a little between compilers and C libraries. Where they do, first update the
/// baseline on the commit before your change.
pub(crate) fn instructions(args: &[&str]) -> Result {
    const BASELINE: &str = "benches/instructions/baseline.txt";
    let is_update = is_update(args)?;
    require(&["valgrind"])?;
    cargo("build --quiet --package rejoin-instructions --profile instructions").run()?;
    let operations = target("benches/instructions/rejoin-instructions");
    let (names, baseline) = (program(&operations).read()?, read(BASELINE)?);
    let baseline: HashMap<&str, &str> = baseline.lines().filter_map(|line| line.split_once('\t')).collect();

    let (mut counts, mut lines, mut problems) = (HashMap::new(), Vec::new(), Vec::new());
    println!("{:<40} {:>14} {:>14} {:>8}", "operation", "baseline", "now", "ratio");
    for name in names.lines() {
        let mut valgrind = command("valgrind --tool=callgrind --callgrind-out-file=/dev/null --log-fd=1");
        valgrind.arg("--toggle-collect=*rejoin_instructions::measured*");
        let log = valgrind.arg(&operations).arg(name).read()?;
        let now = log.lines().find_map(|line| line.split_once("Collected : ")?.1.trim().parse::<f64>().ok());
        let now = now.filter(|now| *now > 0.0).ok_or_else(|| format!("nothing was counted for: {name}"))?;
        if let Some(before) = baseline.get(name) {
            let ratio = now / before.parse::<f64>()?;
            println!("{name:<40} {before:>14} {now:>14} {ratio:>8.3}");
            if ratio > 1.1 {
                problems.push(format!("slower: {name}"));
            }
        } else {
            println!("{name:<40} {:>14} {now:>14} {:>8}", "-", "new");
        }
        counts.insert(name, now);
        lines.push(format!("{name}\t{now}\n"));
    }
    print_link_ratios(&counts);
    if is_update { Ok(fs::write(root().join(BASELINE), lines.concat())?) } else { report(&problems) }
}

/// Prints the ratios for which docs/sync.md has targets.
fn print_link_ratios(counts: &HashMap<&str, f64>) {
    let (applied, bytes) =
        (counts["a write, applied on the other side"], counts["a write, sent as bytes, applied"]);
    println!();
    for name in ["a write over a link, both sides", "a write over a link, 64 at a time"] {
        let (plain, encoded) = (counts[name] / applied, counts[name] / bytes);
        println!("{name}: {plain:.2} x edit and apply, {encoded:.2} x with bytes between");
    }
    for name in ["an insertion over a link, both sides", "an insertion over a link, 64 at a time"] {
        println!(
            "{name}: {:.2} x edit and apply",
            counts[name] / counts["an insertion, applied on the other side"]
        );
    }
    let peer = counts["a further peer told of a write"] / counts["a write, and a first peer told"];
    let swarm =
        (counts["a write, and a swarm of 17 told"] / counts["a write, and a swarm of one told"] - 1.0) / 16.0;
    println!(
        "each further peer: {:.1} % of a write and its first peer, {:.1} % in a swarm",
        100.0 * peer,
        100.0 * swarm
    );
}
