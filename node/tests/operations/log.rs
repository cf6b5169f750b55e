//! The log of a node, and the end of its process.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::common::{Data, Node, Redis, free_ports, url, with_redis};

/// Starts a node that writes its log to a file.
pub(crate) fn start(data: &Data, port: u16, options: &[&str]) -> Node {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command.args(["serve", &port.to_string(), "--data", &data.at(&port.to_string())]).args(options);
    command.stdout(Stdio::piped()).stderr(File::create(data.at(&format!("{port}.log"))).unwrap());
    let mut node = Node { port, process: command.spawn().unwrap() };
    BufReader::new(node.process.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    node
}

/// Waits until the log of a node contains a text. Returns the log.
pub(crate) fn logged(data: &Data, node: &Node, text: &str) -> String {
    let begun = Instant::now();
    loop {
        let log = fs::read_to_string(data.at(&format!("{}.log", node.port))).unwrap();
        if log.contains(text) {
            return log;
        }
        assert!(begun.elapsed() < Duration::from_secs(30), "no {text:?} in {log}");
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn shutdown_leaves_a_zombie() {
    let (data, [port, redis]) = (Data::new("shutdown"), free_ports());
    let (mut node, mut client) = with_redis(&data, port, redis, &[]);
    assert_eq!([client.ask("SET name Alice"), client.ask("SHUTDOWN")], ["+OK", ""]);
    let begun = Instant::now();
    while node.process.try_wait().unwrap().is_none() {
        assert!(begun.elapsed() < Duration::from_secs(30));
        sleep(Duration::from_millis(20));
    }
    assert_eq!(node.process.wait().unwrap().code(), Some(0));
    assert_eq!(with_redis(&data, port, redis, &[]).1.ask("GET name"), "Alice");
}

#[test]
fn the_log_tells_what_has_happened() {
    let (data, [port, redis, other]) = (Data::new("log"), free_ports());
    let node = start(&data, port, &["--log-format", "json", "--redis", &redis.to_string()]);
    let peer = Node::start(&data, other, &[port]);
    logged(&data, &node, "peer connected");
    let mut client = Redis::connect(redis);
    for _ in 0..70 {
        assert_eq!(client.ask(&format!("SET large {}", "x".repeat(1_000_000))), "+OK");
    }
    logged(&data, &node, "snapshot written");
    drop(peer);
    let log = logged(&data, &node, "breaker opened");
    for event in ["starting", "recovered", "new node id", "peer disconnected: ", &url(other)] {
        assert!(log.contains(event), "no {event:?} in {log}");
    }
    // The last line may be incomplete.
    for line in log.lines().rev().skip(1) {
        let event: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(["timestamp", "level", "message"].iter().all(|field| event[field].is_string()), "{line}");
    }
    drop(node);

    // A node that has not heard of its peers cannot know that its disk is up to date.
    let node = start(&data, port, &[]);
    node.put("large", "1");
    logged(&data, &node, "new replica id");
}

#[test]
fn a_cut_connection_is_not_blamed_on_the_secret() {
    let (data, [port]) = (Data::new("cut"), free_ports());
    let proxy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    fs::write(data.at("secret"), "a secret of 16 bytes and more").unwrap();
    let node =
        start(&data, port, &[&url(proxy.local_addr().unwrap().port()), "--secret", &data.at("secret")]);
    let mut stream = proxy.accept().unwrap().0;
    assert!(stream.read(&mut [0; 1_000]).unwrap() > 0);
    stream.write_all(b"HTTP/1.1 101 Switching Protocols\r\n\r\n").unwrap();
    assert!(stream.read(&mut [0; 1_000]).unwrap() > 0);
    drop(stream);
    let log = logged(&data, &node, "the connection has ended during the handshake");
    assert!(!log.contains("secret"), "{log}");
}

#[test]
fn a_log_that_nobody_reads_does_not_stop_the_node() {
    let (data, [port]) = (Data::new("log-unread"), free_ports());
    let (_reader, writer) = std::io::pipe().unwrap();
    let mut filler = writer.try_clone().unwrap();
    std::thread::spawn(move || while filler.write_all(b"x").is_ok() {});
    sleep(Duration::from_millis(500));
    let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command.args(["serve", &port.to_string(), "--data", &data.at("data")]);
    let _node = Node { port, process: command.stdout(Stdio::null()).stderr(writer).spawn().unwrap() };
    crate::nodes::run(&["status", &url(port), "--wait", "30"]);
}
