//! Builds the module of the page, serves the page, and relays: each tab synchronises with the
//! server's replica of the board. So a tab receives the writes that were made while it was offline,
//! even if the tab that made them is closed.

use std::error::Error;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use rejoin::Replica;
use rejoin::sync::Link;
use rejoin_web::{Board, config};
use tungstenite::{Message, WebSocket};
use wasm_bindgen_cli_support::Bindgen;

const HERE: &str = env!("CARGO_MANIFEST_DIR");

type Failure = Box<dyn Error + Send + Sync>;

fn main() -> Result<(), Failure> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:8080".into());
    build()?;
    let listener = TcpListener::bind(&address)?;
    println!("The board is at http://{}", listener.local_addr()?);
    let board = Mutex::new(Replica::new());
    thread::scope(|scope| {
        for stream in listener.incoming().flatten() {
            scope.spawn(|| {
                if let Err(error) = answer(stream, &board) {
                    eprintln!("a connection has ended: {error}");
                }
            });
        }
    });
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

/// Serves a file, or synchronises with a tab.
fn answer(mut stream: TcpStream, board: &Mutex<Replica<Board>>) -> Result<(), Failure> {
    stream.set_nodelay(true)?;
    let mut head = [0; 4096];
    // The request stays in the stream, because `accept` reads it again.
    let length = stream.peek(&mut head)?;
    let head = String::from_utf8_lossy(&head[..length]).into_owned();
    if head.to_ascii_lowercase().contains("upgrade: websocket") {
        return relay(tungstenite::accept(stream)?, board);
    }
    _ = stream.read(&mut [0; 4096])?;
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

/// Synchronises a tab with the server's replica until it disconnects.
fn relay(mut socket: WebSocket<TcpStream>, board: &Mutex<Replica<Board>>) -> Result<(), Failure> {
    // Other tabs change the board, so this thread also has to look for frames to send.
    socket.get_ref().set_read_timeout(Some(Duration::from_millis(20)))?;
    let (mut link, start) = (Link::random(config()), Instant::now());
    loop {
        let message = socket.read();
        let now = start.elapsed().as_millis() as u64;
        let mut frames = Vec::new();
        // The lock ends before the frames are sent, so that a slow tab does not delay the others.
        {
            let mut board = board.lock().expect("no thread panics with the board");
            match message {
                Ok(Message::Binary(frame)) => drop(link.handle_frame(&mut board, now, &frame)?),
                Ok(Message::Close(_)) | Err(tungstenite::Error::ConnectionClosed) => return Ok(()),
                Ok(_) => {}
                Err(tungstenite::Error::Io(error))
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
                Err(error) => return Err(error.into()),
            }
            while let Some(frame) = link.poll_frame(&mut board, now) {
                frames.push(frame);
            }
        }
        for frame in frames {
            socket.send(Message::binary(frame))?;
        }
    }
}
