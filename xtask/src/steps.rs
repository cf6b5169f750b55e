//! The table of all steps.

use Kind::{Background, Foreground, Manual};

use crate::{
    Result, benches, book, frameworks, fuzz, layers, library, node, pgo, planted, platforms, release, s3,
    soak,
};

/// A command of `cargo xtask`.
pub(crate) struct Step {
    /// The name, followed by the arguments.
    usage: &'static str,
    pub(crate) kind: Kind,
    /// The approximate time on two idle cores, with the builds that no earlier step has made.
    time: &'static str,
    about: &'static str,
    pub(crate) run: fn(&[&str]) -> Result,
}

/// How `cargo xtask ci` runs a step.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    /// In order, at normal priority. The step is very short, or has timeouts or fixed ports.
    Foreground,
    /// At the lowest priority, on the CPU time that the foreground leaves. It has no timeouts.
    Background,
    /// Not at all.
    Manual,
}

impl Step {
    pub(crate) fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or_default()
    }

    pub(crate) fn arguments(&self) -> &'static str {
        &self.usage[self.name().len()..]
    }
}

const fn step(
    kind: Kind,
    usage: &'static str,
    time: &'static str,
    run: fn(&[&str]) -> Result,
    about: &'static str,
) -> Step {
    Step { usage, kind, time, about, run }
}

/// All steps. The long ones of the background come first, so that no core idles at the end. Those that share the
/// directory of `clippy` come last.
#[rustfmt::skip]
pub(crate) const STEPS: &[Step] = &[
    step(Foreground, "format", "5 s", library::format, "rustfmt, in all three workspaces"),
    step(Foreground, "layers [update]", "1 s", layers::run, "the library's imports and sizes, against ARCHITECTURE.md"),
    step(Foreground, "rules", "1 s", planted::check, "the mistakes of `planted` still fit the code"),
    step(Foreground, "test", "25 min", library::test, "README's test command"),
    step(Foreground, "demo", "5 s", node::demo, "`rejoin demo`: three nodes are partitioned, and converge"),
    step(Foreground, "scenes", "40 s", node::scenes, "node/scenes, with redis-cli, curl and aws"),
    step(Foreground, "page [update]", "10 s", node::page, "the nodes' page in Chromium, its pictures, and docs/http.md"),
    step(Foreground, "redis [FILE]...", "6 min", node::redis, "Redis's own tests, redis-py, node-redis and ioredis"),
    step(Foreground, "frameworks [NAME]...", "40 s", frameworks::on_one_node, "Celery, Sidekiq, BullMQ and others, on a node and on redis-server"),
    step(Foreground, "failover [NAME]...", "1 min", frameworks::on_strong_ports, "those with queues and locks, on strong ports while the leader is killed"),
    step(Foreground, "s3", "1 min", s3::clients, "the AWS SDKs, boto3, aws and rclone on three nodes, and 20 kills"),
    step(Foreground, "cluster [TEST]...", "4 min", node::cluster, "nodes and NATS servers with faults of every kind, and porcupine; needs root"),
    step(Background, "stories", "10 min", node::stories, "all stories of `rejoin sim`; builds the optimised node"),
    step(Background, "clippy", "6 min", library::clippy, "clippy, with warnings denied"),
    step(Background, "features", "2 min", library::features, "combinations of the library's features"),
    step(Background, "public [update]", "40 s", library::public, "the public items are those of docs/public.txt"),
    step(Background, "no-std", "20 s", library::no_std, "a library without std links"),
    step(Background, "docs", "30 s", book::run, "rustdoc, the site of docs/, and their links"),
    step(Background, "examples", "40 s", library::examples, "the examples check their own claims"),
    step(Background, "deny", "10 s", release::deny, "the licences, bans and sources of dependencies"),
    step(Background, "semver", "1 min", release::semver, "the version fits the changes since the latest release"),
    step(Manual, "seeds", "2 min", fuzz::seeds, "the fuzz targets on their seeds"),
    step(Manual, "proofs [--show]", "30 s", library::proofs, "the laws of the kernel, proved for a model"),
    step(Manual, "stores", "2 min", library::stores, "the examples that store replicas in SQLite and redb"),
    step(Manual, "web", "2 min", library::web, "examples/web in Chromium on two nodes, and its size"),
    step(Manual, "wasm", "3 min", library::wasm, "tests in WebAssembly, under Node.js"),
    step(Manual, "package", "30 s", release::package, "`cargo publish --dry-run`"),
    step(Manual, "pgo", "30 min", pgo::run, "builds the node with profile-guided optimisation"),
    step(Manual, "advisories", "10 s", release::advisories, "known vulnerabilities of dependencies; needs the internet"),
    step(Manual, "worlds", "4 min", library::worlds, "200 simulated networks with faults, in each configuration"),
    step(Manual, "unit", "3 min", library::unit, "the library's unit tests once more, without serde"),
    step(Manual, "exponents [NAME]", "6 min", benches::exponents, "no operation grows faster than n log n"),
    step(Manual, "chaos", "30 min", node::chaos, "200 clusters with random faults; needs root"),
    step(Manual, "linearizable", "25 min", node::linearizable, "porcupine on strong requests, with the same faults; needs root"),
    step(Manual, "kills [N]", "10 min", s3::kills, "1,000 or N kills during puts, copies and deletions of objects"),
    step(Manual, "spread [NAME]...", "3 min", frameworks::on_three_nodes, "the programs of `frameworks`, spread over three nodes"),
    step(Manual, "redis-py", "2 min", frameworks::redis_py, "redis-py's own tests, on a node and on redis-server"),
    step(Manual, "differential [N [SEED]]", "1 min", frameworks::differential, "2,000 or N random histories get the replies of redis-server"),
    step(Manual, "planted [NAME]...", "30 min", planted::run, "breaks each rule for shards in JetStream; a test must fail"),
    step(Manual, "soak [MINUTES]", "1 h", soak::run, "three nodes under load; memory and disk must not grow"),
    step(Manual, "platforms [NAME]...", "30 min", platforms::run, "tests under qemu: powerpc (the default), s390x"),
    step(Manual, "fuzz SECONDS [TARGET]", "", fuzz::run, "each of ten fuzz targets, or one, for this long"),
    step(Manual, "instructions [update]", "2 min", benches::instructions, "the instructions of operations, against a baseline"),
    step(Manual, "bench NAME", "", benches::run, "benchmarks; without a name, lists them with their times"),
];

pub(crate) fn find(name: &str) -> Result<&'static Step> {
    let step = STEPS.iter().find(|step| step.name() == name);
    Ok(step.ok_or_else(|| format!("there is no step `{name}`: `cargo xtask` lists them"))?)
}

pub(crate) fn list() {
    println!("cargo xtask STEP\ncargo xtask ci [--from STEP] [--skip STEP]...");
    for (title, is_manual) in [("The steps of `ci`", false), ("Other steps", true)] {
        println!("\n{title}, with approximate times on two cores:");
        for step in STEPS.iter().filter(|step| (step.kind == Manual) == is_manual) {
            println!("  {:<23} {:>6}  {}", step.usage, step.time, step.about);
        }
    }
}
