//! The checks of the package, its dependencies, and its compatibility.

use std::path::PathBuf;

use crate::Result;
use crate::shell::{Run, command, program, require, search_path, target};

/// The minimum Rust version, which this package inherits from the workspace.
const MSRV: &str = env!("CARGO_PKG_RUST_VERSION");

pub(crate) fn package(_: &[&str]) -> Result {
    command("cargo publish --dry-run --allow-dirty --package rejoin --package rejoin-net").run()
}

pub(crate) fn deny(_: &[&str]) -> Result {
    require(&["cargo-deny"])?;
    command("cargo-deny --workspace check --hide-inclusion-graph licenses bans sources").run()
}

pub(crate) fn advisories(_: &[&str]) -> Result {
    require(&["cargo-deny"])?;
    command("cargo-deny --workspace check advisories").run()
}

pub(crate) fn semver(_: &[&str]) -> Result {
    let tags = command("git tag --list v[0-9]* --merged HEAD --sort=-version:refname").read()?;
    let Some(latest) = tags.lines().next() else {
        println!("There is no release tag yet, so there is nothing to compare with.");
        return Ok(());
    };
    require(&["cargo-semver-checks"])?;
    command("cargo semver-checks --package rejoin --all-features --baseline-rev").arg(latest).run()
}

pub(crate) fn msrv(args: &[&str]) -> Result {
    let selection = match args {
        [] => ["--package=rejoin", "--all-features"],
        // Its dependencies take three CPU minutes to check, so `ci` leaves it to the hosted workflow.
        // The feature `s3` needs a later version.
        ["node"] => ["--package=rejoin-node", "--features=nats"],
        _ => return Err("usage: cargo xtask msrv [node]".into()),
    };
    let mut tools = target(&format!("tools/rust-{MSRV}/bin"));
    if !tools.exists() {
        let cargo = command("rustup which cargo --toolchain").arg(MSRV).read().map_err(|_| {
            format!("this step cannot run here without Rust {MSRV}: rustup toolchain install {MSRV}")
        })?;
        tools = PathBuf::from(cargo.trim()).with_file_name("");
    }
    program(tools.join("cargo"))
        .args(["check", "--quiet", "--locked"])
        .args(selection)
        .env("RUSTC", tools.join("rustc"))
        .env("PATH", search_path(Some(&tools)))
        .env("CARGO_TARGET_DIR", target("msrv"))
        .run()
}
