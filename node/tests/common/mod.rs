//! Runs nodes as processes, and talks to them as `curl` and `redis-cli` do.
#![allow(dead_code, reason = "each test binary uses a part")]
#![allow(unreachable_pub, reason = "this is a module of several binaries")]

#[cfg(feature = "s3")]
pub mod s3;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::{Duration, Instant};

/// A directory that is removed at the end.
pub struct Data(pub PathBuf);

impl Data {
    pub fn new(name: &str) -> Self {
        #[cfg(target_os = "linux")]
        uncache_program();
        let path = std::env::temp_dir().join(format!("rejoin-serve-{name}-{}", std::process::id()));
        _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        Data(path)
    }

    pub fn at(&self, name: &str) -> String {
        self.0.join(name).to_str().unwrap().into()
    }
}

impl Drop for Data {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Drops the program from the page cache, once. The linker may have left it there in large pages, and then 12 MB more of it
/// count as a node's memory. The tests with a limit have no room for that.
#[cfg(target_os = "linux")]
fn uncache_program() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let program = std::fs::File::open(env!("CARGO_BIN_EXE_rejoin")).unwrap();
        _ = program.sync_all();
        _ = rustix::fs::fadvise(&program, 0, None, rustix::fs::Advice::DontNeed);
    });
}

pub struct Node {
    pub port: u16,
    pub process: Child,
}

impl Node {
    pub fn start(data: &Data, port: u16, others: &[u16]) -> Self {
        Node::start_with(data, port, others, &[])
    }

    pub fn start_with(data: &Data, port: u16, others: &[u16], options: &[String]) -> Self {
        Node::start_in(&data.at(&port.to_string()), port, others, options)
    }

    pub fn start_in(directory: &str, port: u16, others: &[u16], options: &[String]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
        command
            .args(["serve", &port.to_string(), "--data", directory])
            .args(others.iter().map(|other| url(*other)))
            .args(options);
        let mut process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        // A failed test must not leave the process running.
        let node = Node { port, process };
        let is_renamed = options.iter().any(|option| option == "--advertise");
        assert!(is_renamed || line.contains(&format!("://localhost:{port}")), "{line:?}");
        node
    }

    /// Sends a request. Returns the status, the head and the body.
    pub fn ask(&self, method: &str, path: &str, head: &str, body: &str) -> (u16, String, String) {
        let kind = if body.is_empty() || head.contains("Content-Type:") {
            ""
        } else {
            "Content-Type: application/json\r\n"
        };
        let (status, head, body) = self.ask_bytes(method, path, &format!("{kind}{head}"), body.as_bytes());
        (status, head, String::from_utf8(body).unwrap().trim_end().into())
    }

    pub fn ask_bytes(&self, method: &str, path: &str, head: &str, body: &[u8]) -> (u16, String, Vec<u8>) {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let host =
            if head.contains("Host:") { String::new() } else { format!("Host: localhost:{}\r\n", self.port) };
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{host}{head}Content-Length: {length}\r\nConnection: close\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();
        stream.write_all(body).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let end = answer.windows(4).position(|end| end == b"\r\n\r\n").unwrap();
        let head = String::from_utf8(answer[..end].into()).unwrap();
        (head.split(' ').nth(1).unwrap().parse().unwrap(), head, answer[end + 4..].into())
    }

    pub fn get(&self, path: &str) -> String {
        self.ask("GET", path, "", "").2
    }

    pub fn write(&self, key: &str, value: &str) {
        let (status, _, body) =
            self.ask("POST", "/write", "", &format!(r#"{{"key": "{key}", "value": {value}}}"#));
        assert_eq!(
            (status, &*body),
            (200, &*format!(r#"{{"status":"success","message":"Key {key} updated"}}"#))
        );
    }

    pub fn put(&self, key: &str, value: &str) {
        assert_eq!(self.ask("PUT", &format!("/v1/keys/{key}"), "", value).2, "");
    }

    /// Returns all keys and their values.
    pub fn all(&self) -> String {
        self.get("/replicate")
    }

    /// Waits until the node answers as expected.
    pub fn expect(&self, path: &str, expected: &str) {
        self.expect_that(path, |answer| answer == expected);
    }

    #[track_caller]
    pub fn expect_that(&self, path: &str, is_expected: impl Fn(&str) -> bool) {
        let begun = Instant::now();
        while let answer = self.get(path)
            && !is_expected(&answer)
        {
            assert!(begun.elapsed() < Duration::from_secs(30), "{}{path}: {answer}", self.port);
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn signal(&self, name: &str) {
        // Small images have only the shell's `kill`.
        let kill = format!("kill {name} {}", self.process.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    }

    pub fn kill(mut self) {
        self.process.kill().unwrap();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

pub fn url(port: u16) -> String {
    format!("http://localhost:{port}")
}

/// Returns unused ports. They are below the range from which the system takes ports for outgoing
/// connections, because one of those could take the port of a stopped node.
pub fn free_ports<const N: usize>() -> [u16; N] {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = std::process::id() * 64 % 20_000;
    let mut ports = (0..).map(|_| {
        let next = NEXT.fetch_add(1, Ordering::Relaxed);
        u16::try_from(10_000 + (first + u32::from(next)) % 20_000).unwrap()
    });
    [(); N].map(|()| ports.find(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok()).unwrap())
}

/// A client of the Redis protocol.
pub struct Redis<S = TcpStream>(pub BufReader<S>);

impl Redis {
    pub fn connect(port: u16) -> Self {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        // Some scripts take seconds of CPU time, and the machine may be busy.
        stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        Redis(BufReader::new(stream))
    }
}

impl<S: Read + Write> Redis<S> {
    pub fn send(&mut self, command: &str) {
        let words: Vec<&str> = command.split(' ').collect();
        let parts: Vec<String> = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        let parts = parts.concat();
        self.0.get_mut().write_all(format!("*{}\r\n{parts}", words.len()).as_bytes()).unwrap();
    }

    pub fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().into()
    }

    /// Returns an answer as `redis-cli` would print it in one line.
    pub fn answer(&mut self) -> String {
        let line = self.line();
        match (line.get(..1), line.get(1..).and_then(|rest| rest.parse::<usize>().ok())) {
            (Some("$"), Some(len)) => {
                let mut text = vec![0; len + 2];
                self.0.read_exact(&mut text).unwrap();
                String::from_utf8(text[..len].into()).unwrap()
            }
            (Some("$" | "_"), None) => "(nil)".into(),
            (Some("*"), Some(len)) => {
                format!("[{}]", (0..len).map(|_| self.answer()).collect::<Vec<_>>().join(" "))
            }
            (Some("%"), Some(len)) => {
                format!("{{{}}}", (0..2 * len).map(|_| self.answer()).collect::<Vec<_>>().join(" "))
            }
            _ => line,
        }
    }

    pub fn ask(&mut self, command: &str) -> String {
        self.send(command);
        self.answer()
    }
}

/// Starts a node that also speaks the Redis protocol, and connects a client. The node connects only
/// to `others`, so that a restart without them makes a partition.
pub fn with_redis(data: &Data, port: u16, redis: u16, others: &[u16]) -> (Node, Redis) {
    let node =
        Node::start_with(data, port, others, &["--redis".into(), redis.to_string(), "--no-discovery".into()]);
    (node, Redis::connect(redis))
}
