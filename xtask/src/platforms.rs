//! Tests on platforms with another layout of integers, and builds for platforms without an
//! operating system. Documentation tests are left out.

use std::env;
use std::process::Command;

use crate::Result;
use crate::shell::{Run, command, require};

pub(crate) fn run(platforms: &[&str]) -> Result {
    for &platform in if platforms.is_empty() { &["powerpc"] } else { platforms } {
        let qemu = match platform {
            "powerpc" => "qemu-ppc", // 32 bits, big-endian
            "s390x" => "qemu-s390x", // 64 bits, big-endian
            _ => return Err(format!("unknown platform `{platform}`: there are powerpc and s390x").into()),
        };
        let (target, linker) = (format!("{platform}-unknown-linux-gnu"), format!("{platform}-linux-gnu-gcc"));
        require(&[qemu, &linker])?;
        let variable = format!("CARGO_TARGET_{}", target.to_uppercase().replace('-', "_"));
        cargo(
            "test --package rejoin --all-features --lib --tests --no-fail-fast",
            &target,
            "std,test,panic_unwind",
        )?
        .env(format!("{variable}_LINKER"), linker)
        .env(format!("{variable}_RUNNER"), format!("{qemu} -L /usr/{platform}-linux-gnu"))
        .env("REJOIN_CASES", env::var_os("REJOIN_CASES").unwrap_or("32".into()))
        // A program under qemu cannot start itself again.
        .args(["--", "--skip", "a_killed_process"])
        .run()?;
    }
    for target in ["thumbv7em-none-eabihf", "wasm32-unknown-unknown"] {
        let build = "build --package rejoin --lib --no-default-features --features op,persist";
        cargo(build, target, "core,alloc")?.run()?;
    }
    Ok(())
}

/// Returns a command of Cargo for a target. If rustup has no standard library for the target, the
/// command builds these crates of it from its source.
fn cargo(arguments: &str, target: &str, crates: &str) -> Result<Command> {
    let mut cargo = command(&format!("cargo {arguments} --target {target}"));
    // The tests are optimised, since qemu is slow. Overflow checks and debug assertions stay on.
    cargo.env("CARGO_PROFILE_TEST_OPT_LEVEL", "1");
    if command("rustup target add").arg(target).run().is_err() {
        command("rustup component add rust-src").run()?;
        cargo.env("RUSTC_BOOTSTRAP", "1").arg(format!("-Zbuild-std={crates}"));
    }
    Ok(cargo)
}
