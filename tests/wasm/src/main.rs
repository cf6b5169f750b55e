//! Runs a test binary under Node.js, for Cargo.

#[cfg(not(target_family = "wasm"))]
fn main() {
    if let Err(error) = wasm_bindgen_cli::wasm_bindgen_test_runner::run_cli_with_args(std::env::args_os()) {
        eprintln!("{error:#}");
        std::process::exit(1);
    }
}

#[cfg(target_family = "wasm")]
fn main() {}
