//! The checks of the library, and those of the whole workspace.
//!
//! Cargo resolves features for the packages that a command selects. A step that reuses the build of
//! [`test`] therefore passes `--all-features`, and selects no package.

use std::path::Path;
use std::{env, fs};

use crate::Result;
use crate::shell::{
    Run, command, empty_directory, entries, has_extension, is_update, program, python, require, root, target,
};

const WASM: &str = "wasm32-unknown-unknown";

pub(crate) fn format(_: &[&str]) -> Result {
    command("cargo fmt --check --all").run()?;
    ["benches", "benches/exponents", "benches/hub", "benches/instructions", "fuzz"]
        .iter()
        .try_for_each(|package| command("cargo fmt --check").current_dir(root().join(package)).run())
}

/// Runs README's test command. It must pass without the programs that other steps need, so these fail here.
pub(crate) fn test(_: &[&str]) -> Result {
    let stubs = empty_directory("stubs")?;
    for name in
        "chromium curl ip kill nats-server node python3 rclone redis-cli redis-server strace".split(' ')
    {
        fs::copy("/usr/bin/false", stubs.join(name))?;
    }
    let path = format!("{}:{}", stubs.display(), env::var("PATH")?);
    command("cargo test --all-features --no-fail-fast").env("PATH", path).run()
}

pub(crate) fn unit(_: &[&str]) -> Result {
    command("cargo test --quiet --package rejoin --lib").run()
}

pub(crate) fn worlds(_: &[&str]) -> Result {
    command("cargo test --quiet --all-features --test worlds seeds").env("REJOIN_SEEDS", "200").run()
}

pub(crate) fn clippy(_: &[&str]) -> Result {
    [
        "--all-features --all-targets --profile test",
        "--all-features --test cluster --profile test",
        "--package rejoin",
        "--package rejoin --no-default-features",
        "--package rejoin-net --no-default-features --features client",
        "--package rejoin-node",
        "--package xtask",
    ]
    .iter()
    .try_for_each(|selection| command(&format!("cargo clippy --quiet {selection} -- -D warnings")).run())
}

pub(crate) fn features(_: &[&str]) -> Result {
    // `clippy` checks no features, the default ones, and all.
    let alone = ["std", "sync", "persist", "op", "laws", "sim", "serde", "json", "proptest", "quickcheck"];
    let together = ["serde,op,persist", "serde,sim"];
    // Unlike RUSTFLAGS, `cargo rustc` denies warnings without building the dependencies again.
    let check = "cargo rustc --quiet --profile check --package rejoin --lib --no-default-features";
    alone.iter().chain(&together).try_for_each(|features| {
        // In the shared directory, these builds would wait for the lock that `clippy` holds.
        command(&format!("{check} --features {features} -- -D warnings"))
            .env("CARGO_TARGET_DIR", target("features"))
            .run()
    })
}

pub(crate) fn no_std(_: &[&str]) -> Result {
    // In a shared directory, another step could replace `librejoin.rlib` with one that has std.
    let directory = target("no-std");
    let build = "cargo build --quiet --package rejoin --no-default-features --features op,persist";
    let messages = command(build).arg("--message-format=json").env("CARGO_TARGET_DIR", &directory).read()?;
    // Each dependency has a directory of its own.
    let messages = messages.lines().filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
    let search = messages.filter_map(|message| {
        Some(format!("-Ldependency={}", Path::new(message["filenames"][0].as_str()?).parent()?.display()))
    });
    command("rustc --edition 2024 --crate-type staticlib -C panic=abort --extern rejoin=librejoin.rlib")
        .args(search)
        .arg(root().join("tests/no_std/lib.rs"))
        .current_dir(directory.join("debug"))
        .run()
}

pub(crate) fn examples(_: &[&str]) -> Result {
    command("cargo build --quiet --all-features --profile test --examples").run()?;
    for source in entries("examples")?.iter().filter(|path| has_extension(path, "rs")) {
        let name = source.file_stem().unwrap_or_default();
        let output = program(target("debug/examples").join(name)).read()?;
        println!("{}: {}", name.display(), output.lines().last().unwrap_or_default());
    }
    Ok(())
}

pub(crate) fn stores(_: &[&str]) -> Result {
    command("cargo test --quiet --package rejoin-sqlite --package rejoin-redb").run()
}

pub(crate) fn wasm(_: &[&str]) -> Result {
    require(&["node"])?;
    command("cargo build --quiet --package rejoin --lib --no-default-features --target").arg(WASM).run()?;
    command(&format!("cargo clippy --quiet --package rejoin --lib --target {WASM} -- -D warnings")).run()?;
    command("cargo build --quiet --package wasm-tests").run()?;
    // This runner refuses `--quiet`.
    command("cargo test --package wasm-tests --test node --target")
        .arg(WASM)
        .env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_RUNNER", target("debug/wasm-tests"))
        .run()
}

pub(crate) fn web(_: &[&str]) -> Result {
    require(&["node", "chromedriver"])?;
    command("node --test examples/web/test.mjs").env("REJOIN", crate::node::build("quick")?).run()
}

/// Compares the public items with docs/public.txt, so that each new one is a decision.
pub(crate) fn public(args: &[&str]) -> Result {
    let is_update = is_update(args)?;
    // This output of rustdoc is unstable, and RUSTC_BOOTSTRAP would invalidate other builds.
    command("cargo rustdoc --quiet --package rejoin --lib --all-features -- -Z unstable-options --output-format json")
        .env("RUSTC_BOOTSTRAP", "1")
        .env("CARGO_TARGET_DIR", target("public"))
        .run()?;
    let list = command("cargo run --quiet --package rejoin-public --")
        .arg(target("public/doc/rejoin.json"))
        .read()?;
    if is_update {
        return Ok(fs::write(root().join("docs/public.txt"), list)?);
    }
    let present = target("public/list.txt");
    fs::write(&present, list)?;
    command("diff --unified=0 --label listed --label present docs/public.txt")
        .arg(present)
        .run()
        .map_err(|_| "the public items have changed. If that is intended: cargo xtask public update".into())
}

pub(crate) fn proofs(args: &[&str]) -> Result {
    // -O turns off the checks of arguments in z3. -B writes no compiled files.
    python("proofs", "tests/proofs/requirements.txt")?.args(["-OB", "tests/proofs"]).args(args).run()
}
