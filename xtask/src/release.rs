//! The checks of the package, its dependencies, and its compatibility.

use crate::Result;
use crate::shell::{Run, command, require};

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
