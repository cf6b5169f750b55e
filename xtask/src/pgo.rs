//! A build of the node with profile-guided optimisation (PGO).
//!
//! ```text
//! build with counters -> run a training workload -> merge the counts -> build with them
//! ```
//!
//! The compiler takes code that the workload has not run for cold. So the workload has each type of value,
//! HTTP, eviction, a disk, a join and a recovery. It needs no other programs.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io, thread};

use crate::Result;
use crate::shell::{Run, Server, command, empty_directory, host, program, target};

/// The requests of the workload. `#` stands for a number that differs between rounds, and `%` for one of a few.
const REQUESTS: &str = include_str!("pgo/requests.txt");

pub(crate) fn run(_: &[&str]) -> Result {
    let tools = PathBuf::from(command("rustc --print target-libdir").read()?.trim()).with_file_name("bin");
    if !tools.join("llvm-profdata").exists() {
        return Err("this step needs LLVM's tools: `rustup component add llvm-tools`".into());
    }
    let (counts, profile) = (empty_directory("pgo/counts")?, target("pgo/merged.profdata"));
    train(&build(&format!("-Cprofile-generate={}", counts.display()))?)?;
    program(tools.join("llvm-profdata")).arg("merge").arg(counts).arg("-o").arg(&profile).run()?;
    fs::copy(build(&format!("-Cprofile-use={}", profile.display()))?, target("pgo/rejoin"))?;
    println!("The node is {}", target("pgo/rejoin").display());
    Ok(())
}

/// Builds the node with a flag for the compiler, and returns its path.
fn build(flag: &str) -> Result<PathBuf> {
    let host = host()?;
    // With a target, the flag does not apply to build scripts.
    let mut cargo = command("cargo build --release --package rejoin-node --features nats,s3 --target");
    cargo.arg(&host).env("CARGO_ENCODED_RUSTFLAGS", flag).env("CARGO_TARGET_DIR", target("pgo")).run()?;
    Ok(target("pgo").join(host).join("release/rejoin"))
}

fn train(rejoin: &Path) -> Result {
    let data = empty_directory("pgo/data")?;
    let start = |name: &str, options: &str| Node::start(rejoin, &data.join(name), options);

    let alone = start("alone", "--durability none")?;
    alone.load()?;
    alone.stop()?;

    let cache = start("cache", "--durability none --memory 96M --maxmemory-policy allkeys-lru")?;
    Client::new(cache.redis)?.repeat(
        &format!("SET page:# {}; GET page:%", "x".repeat(1_000)),
        200_000,
        16,
    )?;
    cache.stop()?;

    let first = start("first", "--durability relaxed")?;
    let peer = format!("http://localhost:{} --durability relaxed", first.http);
    let second = start("second", &peer)?;
    first.load()?;
    // This node gets all keys by a transfer.
    let third = start("third", &peer)?;
    program(rejoin)
        .arg("status")
        .arg(format!("http://localhost:{}", first.http))
        .args(["--wait", "120"])
        .run()?;
    third.load()?;
    [first, second, third].into_iter().try_for_each(Node::stop)?;
    start("first", "")?.stop()
}

struct Node {
    server: Server,
    http: u16,
    redis: u16,
}

impl Node {
    /// Starts a node on free ports, and waits until it answers.
    fn start(rejoin: &Path, data: &Path, options: &str) -> Result<Node> {
        let listeners = [TcpListener::bind("127.0.0.1:0")?, TcpListener::bind("127.0.0.1:0")?];
        let (http, redis) = (listeners[0].local_addr()?.port(), listeners[1].local_addr()?.port());
        drop(listeners);
        let mut serve = program(rejoin);
        serve
            .args(format!("serve {http} --redis {redis} {options}").split_whitespace())
            .arg("--data")
            .arg(data);
        let mut server = Server(serve.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        while Client::new(redis).and_then(|mut client| client.repeat("DBSIZE", 1, 1)).is_err() {
            if let Some(status) = server.0.try_wait()? {
                return Err(format!("a node with `{options}` has not started: {status}").into());
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(Node { server, http, redis })
    }

    /// Sends each line of [`REQUESTS`] with and without pipelines, and then requests over HTTP.
    fn load(&self) -> Result {
        let mut client = Client::new(self.redis)?;
        for line in REQUESTS.lines().filter(|line| !line.is_empty() && !line.starts_with("//")) {
            let (rounds, requests) = line.trim_start().split_once(' ').ok_or("a line has no count")?;
            let requests = requests.replace("LARGE", &"x".repeat(50_000));
            client.repeat(&requests, rounds.parse()?, 16)?;
            client.repeat(&requests, rounds.parse::<u64>()? / 8, 1)?;
        }
        let mut client = Client::new(self.http)?;
        (0..10_000).try_for_each(|key| ["PUT", "GET"].into_iter().try_for_each(|it| client.http(it, key)))
    }

    /// Ends the node. It writes its counts then.
    fn stop(mut self) -> Result {
        Client::new(self.redis)?.stream.get_mut().write_all(b"SHUTDOWN\r\n")?;
        let status = self.server.0.wait()?;
        if status.success() { Ok(()) } else { Err(format!("a node has ended with {status}").into()) }
    }
}

struct Client {
    stream: BufReader<TcpStream>,
    /// The number of rounds so far.
    round: u64,
}

impl Client {
    fn new(port: u16) -> Result<Client> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(120)))?;
        Ok(Client { stream: BufReader::new(stream), round: 0 })
    }

    /// Repeats some requests, `depth` rounds in each pipeline. Semicolons separate them, and `^` is a space in a word.
    fn repeat(&mut self, requests: &str, rounds: u64, depth: u64) -> Result {
        for _ in 0..rounds.div_ceil(depth) {
            let mut pipeline = Vec::new();
            for _ in 0..depth {
                self.round += 1;
                let number = self.round.wrapping_mul(2_654_435_761) % 100_003;
                let filled =
                    requests.replace('#', &number.to_string()).replace('%', &(number % 997).to_string());
                for request in filled.split("; ") {
                    write!(pipeline, "*{}\r\n", request.split(' ').count())?;
                    for word in request.split(' ') {
                        write!(pipeline, "${}\r\n{}\r\n", word.len(), word.replace('^', " "))?;
                    }
                }
            }
            self.stream.get_mut().write_all(&pipeline)?;
            let replies = depth * requests.split("; ").count() as u64;
            (0..replies).try_for_each(|_| self.skip_reply()).map_err(|it| format!("{requests:.60}: {it}"))?;
        }
        Ok(())
    }

    /// Reads a reply. An error fails the training, which would otherwise optimise the refusal.
    fn skip_reply(&mut self) -> Result {
        let line = self.line()?;
        match line.split_at_checked(1) {
            Some(("+" | ":", _) | ("$" | "*", "-1")) => Ok(()),
            Some(("$", len)) => self.skip(len.parse::<u64>()? + 2),
            Some(("*", len)) => (0..len.parse()?).try_for_each(|_: u64| self.skip_reply()),
            _ => Err(format!("the reply is `{line}`").into()),
        }
    }

    fn http(&mut self, method: &str, key: u32) -> Result {
        let body = if method == "PUT" { "\"a value of some bytes\"" } else { "" };
        let head = format!(
            "{method} /v1/keys/http:{key} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json"
        );
        self.stream
            .get_mut()
            .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())?;
        let (status, mut len) = (self.line()?, 0);
        if !status.starts_with("HTTP/1.1 20") {
            return Err(format!("{method} of a key: {status}").into());
        }
        while let Some((name, value)) = self.line()?.split_once(": ") {
            len = if name.eq_ignore_ascii_case("content-length") { value.parse()? } else { len };
        }
        self.skip(len)
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line)?;
        Ok(line.trim_end().into())
    }

    fn skip(&mut self, len: u64) -> Result {
        io::copy(&mut (&mut self.stream).take(len), &mut io::sink())?;
        Ok(())
    }
}
