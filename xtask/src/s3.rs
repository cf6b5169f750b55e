//! The checks of objects with real clients. The programs are in node/tests/s3, and start their own nodes.

use std::process::Command;

use crate::Result;
use crate::node::build;
use crate::shell::{Run, npm, python, require};

pub(crate) fn clients(_: &[&str]) -> Result {
    require(&["python3", "npm", "rclone"])?;
    let mut python = python_with_clients()?;
    python.env("NPM", npm("s3", "node/tests/s3/package.json")?).env("REJOIN", build("quick")?);
    python.args(["-B", "node/tests/s3/clients.py"]).run()?;
    kill("quick", &["20"])
}

pub(crate) fn kills(args: &[&str]) -> Result {
    kill("release", args)
}

fn kill(profile: &str, args: &[&str]) -> Result {
    python_with_clients()?
        .args(["-B", "node/tests/s3/kills.py"])
        .args(args)
        .env("REJOIN", build(profile)?)
        .run()
}

/// Returns a Python with boto3, in whose directory the `aws` command is.
pub(crate) fn python_with_clients() -> Result<Command> {
    python("s3", "node/tests/s3/requirements.txt")
}
