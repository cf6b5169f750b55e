//! Builds the module of the page, and serves the files in `page`. Any web server can do the latter:
//! the tabs send their edits to a node.

use std::error::Error;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::process::Command;
use std::thread;

use wasm_bindgen_cli_support::Bindgen;

const HERE: &str = env!("CARGO_MANIFEST_DIR");

type Failure = Box<dyn Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8080".into());
    build()?;
    let listener = TcpListener::bind(&address)?;
    println!("The board is at http://{}", listener.local_addr()?);
    for stream in listener.incoming().flatten() {
        // Browsers open connections before they need them, so each has a thread.
        thread::spawn(|| answer(stream));
    }
    Ok(())
}

/// Compiles the library to WebAssembly, and writes the module and its JavaScript to `page/module`.
fn build() -> Result<(), Failure> {
    let target =
        std::env::var_os("CARGO_TARGET_DIR").map_or(Path::new(HERE).join("../../target"), PathBuf::from);
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let status = Command::new(cargo)
        .args(["build", "--profile", "web", "--lib", "--target", "wasm32-unknown-unknown", "--target-dir"])
        .arg(&target)
        .current_dir(HERE)
        .status()?;
    if !status.success() {
        return Err("If Rust lacks the target: rustup target add wasm32-unknown-unknown".into());
    }
    Bindgen::new()
        .input_path(target.join("wasm32-unknown-unknown/web/rejoin_web.wasm"))
        .web(true)?
        .typescript(false)
        .omit_default_module_path(false)
        .remove_name_section(true)
        .generate(Path::new(HERE).join("page/module"))?;
    Ok(())
}

/// Answers one request for a file.
fn answer(mut stream: TcpStream) -> Result<(), Failure> {
    let lines = BufReader::new((&stream).take(64 << 10)).lines().map_while(Result::ok);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    let path = Path::new(match head.split_whitespace().nth(1) {
        Some("/") | None => "index.html",
        Some(path) => path.trim_start_matches('/'),
    });
    let kind = match path.extension().and_then(|extension| extension.to_str()) {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css",
        Some("js") => "text/javascript",
        _ => "application/wasm",
    };
    // A path with `..` could lead to any file.
    let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
    let (status, body) = match is_inside.then(|| fs::read(Path::new(HERE).join("page").join(path))) {
        Some(Ok(body)) => ("200 OK", body),
        _ => ("404 Not Found", Vec::new()),
    };
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {}\r\n", body.len());
    stream.write_all(&[head.as_bytes(), b"Connection: close\r\n\r\n", &body].concat())?;
    Ok(())
}
