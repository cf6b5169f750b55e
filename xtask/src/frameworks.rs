//! Compares a node with redis-server. The programs are in node/tests/redis, and start both servers.

use std::process::Command;

use crate::Result;
use crate::node::build;
use crate::shell::{Run, command, npm, python, require, target};

/// Runs the programs with real frameworks, or those with one of the names.
pub(crate) fn on_one_node(names: &[&str]) -> Result {
    frameworks()?.args(names).run()
}

/// Runs the same programs, with each instance of an application on another node.
pub(crate) fn on_three_nodes(names: &[&str]) -> Result {
    frameworks()?.arg("--several").args(names).run()
}

/// Runs those that need one place that decides on the strong ports of two nodes. A third one leads, and is killed.
pub(crate) fn on_strong_ports(names: &[&str]) -> Result {
    frameworks()?.arg("--strong").args(names).run()
}

pub(crate) fn redis_py(_: &[&str]) -> Result {
    let python = python("redis-py", "node/tests/redis/redis_py_requirements.txt")?;
    script(python, "redis_py.py")?.arg(target("redis-py")).run()
}

pub(crate) fn differential(args: &[&str]) -> Result {
    script(command("python3"), "differential.py")?.args(args).run()
}

fn frameworks() -> Result<Command> {
    require(&["python3", "npm", "sidekiq", "prometheus-redis-exporter"])?;
    let npm = npm("frameworks", "node/tests/redis/frameworks/package.json")?;
    let old = python("old-redis-py", "node/tests/redis/frameworks/old_requirements.txt")?;
    let mut python = python("frameworks", "node/tests/redis/frameworks/requirements.txt")?;
    python.env("NPM", npm).env("OLD_PYTHON", old.get_program());
    script(python, "frameworks.py")
}

/// Returns the command that runs a script of node/tests/redis in this Python.
fn script(mut python: Command, name: &str) -> Result<Command> {
    require(&["redis-server"])?;
    // `-B` keeps compiled modules out of the repository.
    python.env("REJOIN", build("quick")?).arg("-B").arg(format!("node/tests/redis/{name}"));
    Ok(python)
}
