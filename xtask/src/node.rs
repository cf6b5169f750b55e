//! The checks with real nodes and clients. All of them use one optimised build of the node.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use serde_json::Value;

use crate::shell::{
    Run, Server, command, empty_directory, entries, is_update, logged, program, python, read, report,
    require, root, target,
};
use crate::{Result, s3};

/// The files of Redis's test suite that a node passes, in its directory `unit`.
const REDIS_TESTS: &str = "type/string type/incr type/hash type/set type/zset type/list expire scan multi \
    keyspace pubsub protocol quit sort bitops bitfield dump slowlog scripting hyperloglog geo \
    type/stream type/stream-cgroups";

/// Builds the node in a profile, and returns its path. `REJOIN` names a program to use instead.
pub(crate) fn build(profile: &str) -> Result<PathBuf> {
    if let Some(path) = env::var_os("REJOIN") {
        return Ok(fs::canonicalize(path)?);
    }
    command("cargo build --quiet --package rejoin-node --features nats,s3 --profile").arg(profile).run()?;
    Ok(target(profile).join("rejoin"))
}

pub(crate) fn stories(_: &[&str]) -> Result {
    let output = program(build("quick")?).args(["sim", "all", "--json"]).read()?;
    output.lines().for_each(|line| println!("{line:.100}"));
    Ok(())
}

pub(crate) fn demo(_: &[&str]) -> Result {
    program(build("quick")?).args(["demo", "--for", "1"]).run()
}

/// Runs the scenes. Each starts its own nodes, and checks its results.
pub(crate) fn scenes(_: &[&str]) -> Result {
    require(&["redis-cli", "curl"])?;
    let (rejoin, aws) =
        (build("quick")?, PathBuf::from(s3::python_with_clients()?.get_program()).with_file_name("aws"));
    for scene in entries("node/scenes")?.iter().filter(|scene| !scene.ends_with("common.sh")) {
        let start = Instant::now();
        let mut script = command("timeout 60");
        let (is_success, output) =
            logged(script.arg(scene).env("REJOIN", &rejoin).env("AWS", &aws), &target("scene.log"))?;
        if !is_success {
            return Err(format!("{} has failed:\n{output}", scene.display()).into());
        }
        println!("{}: {} s", scene.strip_prefix(root())?.display(), start.elapsed().as_secs());
    }
    Ok(())
}

pub(crate) fn page(args: &[&str]) -> Result {
    require(&["node", "curl", "chromedriver"])?;
    let pictures = if is_update(args)? { root().join("docs/node") } else { empty_directory("page")? };
    command("node node/tests/page.mjs").arg(build("quick")?).arg(pictures).run()
}

/// Runs files of Redis's test suite, such as `unit/type/zset`. Without any, runs all of
/// [`REDIS_TESTS`], and three client libraries.
pub(crate) fn redis(files: &[&str]) -> Result {
    require(&["tclsh", "redis-cli", "npm", "python3"])?;
    let suite = target("tools/redis");
    if !suite.join("runtest").exists() {
        let suite = suite.display();
        return Err(
            format!("this step cannot run here without Redis's source in {suite}: see .ci/run").into()
        );
    }
    let port: u16 = env::var("PORT").map_or(Ok(6900), |port| port.parse())?;
    let (rejoin, work) = (build("quick")?, target("redis"));
    let skipped = read("node/tests/redis/skipped.txt")?;
    let all: Vec<String> = REDIS_TESTS.split_whitespace().map(|file| format!("unit/{file}")).collect();

    let mut problems = Vec::new();
    for file in if files.is_empty() { all.iter().map(String::as_str).collect() } else { files.to_vec() } {
        let _node = serve(&rejoin, port)?;
        let file = if file == "unit/scripting" { without_functions(&suite)? } else { file };
        let mut tests = command("timeout 300 ./runtest --host 127.0.0.1 --ignore-encoding");
        tests.args(["--port", &port.to_string(), "--single", file]).current_dir(&suite);
        tests.args(["--tags", "-needs:debug -needs:config -needs:repl -slow"]);
        tests.args(
            skipped.lines().filter_map(|line| line.split_once('|')).flat_map(|it| ["--skiptest", it.0]),
        );
        let (is_success, output) = logged(&mut tests, &work.join("tests.log"))?;
        let is_pass = |line: &&str| line.split_once("]: ").is_some_and(|(label, _)| label.contains("ok"));
        let passed = output.lines().filter(is_pass).count();
        println!("{file:<22} {passed:>4} tests passed");
        if !is_success || passed == 0 {
            output.lines().filter(|line| !is_pass(line)).for_each(|line| println!("    {line:.300}"));
            problems.push(format!("{file} has failed"));
        }
    }
    if files.is_empty() {
        let _node = serve(&rejoin, port)?;
        let mut python = python("redis", "node/tests/redis/requirements.txt")?;
        let python = python.arg("node/tests/redis/client.py").arg(port.to_string()).run();
        // The packages of npm stay out of the repository.
        for file in ["package.json", "client.mjs"] {
            fs::copy(root().join("node/tests/redis").join(file), work.join(file))?;
        }
        command("npm install --silent --no-audit --no-fund").current_dir(&work).run()?;
        let javascript = command(&format!("node client.mjs {port}")).current_dir(&work).run();
        problems.extend([python, javascript].into_iter().filter_map(|it| Some(it.err()?.to_string())));
    }
    report(&problems)
}

/// Writes a copy of the tests of scripts, and returns its name. The original runs each test with `FCALL`
/// and with `EVAL` under one name, so `--skiptest` cannot separate them.
fn without_functions(suite: &Path) -> Result<&'static str> {
    let tests = read(suite.join("tests/unit/scripting.tcl"))?;
    fs::write(
        suite.join("tests/unit/eval.tcl"),
        tests.replace("foreach is_eval {0 1}", "foreach is_eval {1}"),
    )?;
    Ok("unit/eval")
}

/// Starts an empty node, and waits until it answers Redis clients.
fn serve(rejoin: &Path, port: u16) -> Result<Server> {
    let (data, log) = (empty_directory("redis/data")?, target("redis/node.log"));
    let file = fs::File::create(&log)?;
    let mut node = program(rejoin);
    node.args(["serve", &(port - 1000).to_string(), "--redis", &port.to_string()]);
    // One script packs 200,000 values, which may take seconds in this profile on a busy machine.
    node.args(["--script-timeout", "60000"]);
    // These tests check replies, and would spend most of their time in fsync.
    node.args(["--durability", "relaxed", "--data"]).arg(data);
    let mut node = Server(node.stdout(file.try_clone()?).stderr(file).spawn()?);
    for _ in 0..100 {
        thread::sleep(Duration::from_millis(100));
        if node.0.try_wait()?.is_some() {
            break;
        }
        let mut ping = command(&format!("redis-cli -p {port} ping"));
        if ping.stdout(Stdio::null()).stderr(Stdio::null()).status()?.success() {
            return Ok(node);
        }
    }
    Err(format!("the node has not started:\n{}", read(log)?).into())
}

/// Runs the tests of docs/chaos.md and those of documents in JetStream, or the ones with one of the names.
pub(crate) fn cluster(names: &[&str]) -> Result {
    cluster_tests("quick")?.args(names).run()?;
    command("cargo test --quiet --all-features --test documents -- --ignored").args(names).run()
}

pub(crate) fn chaos(_: &[&str]) -> Result {
    campaign("chaos", &[("REJOIN_RUNS", "200"), ("REJOIN_JOBS", "4"), ("REJOIN_MIN_RATE", "1000")])
}

pub(crate) fn linearizable(_: &[&str]) -> Result {
    let defaults =
        [("REJOIN_RUNS", "56"), ("REJOIN_JOBS", "4"), ("REJOIN_SECONDS", "90"), ("REJOIN_PAUSE_MS", "1")];
    campaign("strong::seeds", &defaults)
}

/// Runs a test with the release build, and with defaults for its variables.
fn campaign(test: &str, defaults: &[(&str, &str)]) -> Result {
    let mut tests = cluster_tests("release")?;
    for (name, default) in defaults {
        tests.env(name, env::var_os(name).unwrap_or(default.into()));
    }
    tests.arg(test).run()
}

fn cluster_tests(profile: &str) -> Result<Command> {
    require(&["nats-server", "ip", "strace"])?;
    if command("id -u").read()?.trim() != "0" {
        return Err("this step cannot run here: it creates network namespaces, which needs root".into());
    }
    let node = build(profile)?;
    let compile = "cargo test --quiet --all-features --test cluster --no-run";
    let messages = command(compile).arg("--message-format=json-render-diagnostics").read()?;
    let tests = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|message| message["target"]["name"] == "cluster")
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .ok_or("Cargo has not built the test `cluster`")?;

    command("cargo build --quiet --package rejoin-porcupine").run()?;

    // Both programs are started again and again, so a build must not replace them meanwhile.
    let work = empty_directory("cluster")?;
    fs::copy(tests, work.join("tests"))?;
    fs::copy(node, work.join("rejoin"))?;
    let mut tests = program(work.join("tests"));
    tests.env("PORCUPINE", target("debug/rejoin-porcupine"));
    // The tests mostly wait, so there are more threads than cores.
    tests.env("REJOIN", work.join("rejoin")).args(["--nocapture", "--test-threads", "4"]);
    Ok(tests)
}
