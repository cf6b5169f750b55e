//! The hub of a node beside Hocuspocus: `rejoin-hub-bench NODE DIRECTORY`.
//!
//! The directory has the peer's script and packages. Bytes are those of WebSocket messages in both
//! directions, and memory is the server's resident anonymous memory. Clients keep their replicas in
//! memory, as Hocuspocus's do, so the latency has the node's fsync and not the client's.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs};

use futures_util::future::join_all;
use futures_util::{SinkExt, StreamExt};
use rejoin::{LwwRegister, Map, Replica, Text, record};
use rejoin_net::protocol::{Channel, Device, Message};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout, timeout_at};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async_with_config};

const DOCUMENTS: usize = 100_000;
const CLIENTS: usize = 1_000;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

record! {
    #[derive(Shared)]
    struct Board { cards: Map<u32, Card>, note: Text, sent: LwwRegister<u64> }

    #[derive(Shared)]
    struct Card { title: LwwRegister<String> }
}

type Named = (String, Replica<Board>);

fn micros() -> u64 {
    START.elapsed().as_micros() as u64
}

fn board(device: Device, name: String, cards: u32) -> Named {
    let mut board = Replica::<Board>::with_id(device.new_id());
    board.edit(|board| (0..cards).for_each(|n| board.cards.entry(n).title.set("a title".into())));
    (name, board)
}

struct Node {
    process: Child,
    port: u16,
}

impl Node {
    /// Starts a node in the present directory, and waits until it answers.
    async fn start(port: u16, others: &[&str]) -> Node {
        let mut command = rejoin();
        command.args(["serve", &port.to_string(), "--access-key", "key", "--hub-open-documents", "2000"]);
        command.args(["--hub-linger", "2"]).args(others).stdout(Stdio::null()).stderr(Stdio::null());
        let mut node = Node { process: command.spawn().unwrap(), port };
        while node.metric("documents").is_none() {
            assert!(node.process.try_wait().unwrap().is_none(), "the node has ended");
            sleep(Duration::from_millis(5)).await;
        }
        node
    }

    fn metric(&self, name: &str) -> Option<usize> {
        let (mut stream, mut text) =
            (std::net::TcpStream::connect(("127.0.0.1", self.port)).ok()?, String::new());
        stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
        stream.read_to_string(&mut text).ok()?;
        text.lines().find_map(|line| line.strip_prefix(&format!("rejoin_hub_{name} "))?.parse().ok())
    }

    async fn wait_for(&self, metric: &str, value: usize) {
        while self.metric(metric) != Some(value) {
            sleep(Duration::from_millis(100)).await;
        }
    }

    fn memory(&self) -> f64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with("RssAnon")).unwrap();
        1024.0 * line.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        _ = (self.process.kill(), self.process.wait());
    }
}

fn rejoin() -> Command {
    Command::new(env::args().nth(1).expect("the path of the node"))
}

/// A connection with open documents.
struct Client {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    documents: Vec<(Named, Channel<Board>)>,
    bytes: usize,
}

impl Client {
    /// Returns once the node has confirmed all documents.
    async fn open(node: &Node, device: Device, token: &str, documents: Vec<Named>) -> Client {
        let url = format!("ws://localhost:{}/sync", node.port);
        let (mut socket, _) = connect_async_with_config(url, None, true).await.unwrap();
        socket.feed(Message::Hello(device, token).encode().into()).await.unwrap();
        let channels: Vec<_> =
            (0..).zip(&documents).map(|(n, (name, board))| Channel::new(n, name, &device, board)).collect();
        let mut client =
            Client { socket, documents: documents.into_iter().zip(channels).collect(), bytes: 0 };
        for at in 0..client.documents.len() {
            client.send(at).await;
        }
        for at in 0..client.documents.len() {
            client.sync(at).await;
        }
        client
    }

    async fn sync(&mut self, at: usize) {
        let edits = self.documents[at].1.unconfirmed().clone();
        while self.documents[at].1.poll_synced(&edits).transpose().unwrap().is_none() {
            // A link may have a timer.
            if timeout(Duration::from_millis(200), self.receive()).await.is_err() {
                self.send(at).await;
            }
        }
    }

    async fn send(&mut self, at: usize) {
        let ((_, board), channel) = &mut self.documents[at];
        while let Some(message) = channel.poll_message(board, micros() / 1_000) {
            self.bytes += message.len();
            self.socket.feed(message.into()).await.unwrap();
        }
        self.socket.flush().await.unwrap();
    }

    /// Handles a message. Returns true if it has changed a document.
    async fn receive(&mut self) -> bool {
        let bytes = self.socket.next().await.unwrap().unwrap().into_data();
        self.bytes += bytes.len();
        let message = Message::decode(&bytes).unwrap();
        let Some(at) = message.channel().map(|at| at as usize) else {
            self.socket.send(bytes.into()).await.unwrap();
            return false;
        };
        let ((_, board), channel) = &mut self.documents[at];
        let has_changed = channel.handle_message(board, micros() / 1_000, message);
        self.send(at).await;
        has_changed
    }

    async fn edit(&mut self, write: impl FnOnce(&mut rejoin::kernel::Handle<'_, Board>)) {
        let ((_, board), channel) = &mut self.documents[0];
        board.edit(write);
        channel.handle_edit(board);
        self.send(0).await;
    }

    /// Edits its first document once a second, and returns the latencies of the edits in its second one.
    async fn chat(&mut self, start: tokio::time::Instant) -> Vec<u64> {
        let mut latencies = Vec::new();
        for round in 0..12 {
            while let Ok(has_changed) = timeout_at(start + Duration::from_secs(round), self.receive()).await {
                latencies.extend(
                    self.documents[1].0.1.sent.get().filter(|_| has_changed).map(|sent| micros() - sent),
                );
            }
            if round < 10 {
                self.edit(|board| board.sent.set(micros())).await;
            }
        }
        latencies
    }

    fn close(self) -> Vec<Named> {
        self.documents.into_iter().map(|(named, _)| named).collect()
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    env::set_current_dir(PathBuf::from(env::args().nth(2).expect("a directory"))).unwrap();
    let peer = Command::new("node").arg("hocuspocus.mjs").stderr(Stdio::inherit()).output().unwrap();
    assert!(peer.status.success(), "the peer has failed");
    let peer = String::from_utf8(peer.stdout).unwrap();
    let peer: HashMap<&str, &str> = peer.lines().filter_map(|line| line.split_once('\t')).collect();
    println!("| | `rejoin serve` | Hocuspocus |\n|---|---:|---:|");
    let row = |title: &str, key: &str, figure: f64, digits: usize| {
        println!("| {title} | {figure:.digits$} | {} |", peer.get(key).unwrap_or(&"–"));
    };

    fs::write("key", "the key of the benchmark, which is long enough").unwrap();
    let token =
        rejoin().args(["token", "--access-key", "key", "--prefix", "", "--write"]).output().unwrap().stdout;
    let (token, device) = (String::from_utf8(token).unwrap(), Device::random());
    let open = async |node: &Node, documents| Client::open(node, device, token.trim(), documents).await;
    let small = |prefix: &str, numbers: std::ops::Range<usize>| -> Vec<Named> {
        numbers.map(|n| board(device, format!("{prefix}/{n}"), 1)).collect()
    };

    let node = Node::start(5791, &[]).await;
    open(&node, small("warm", 0..1)).await;
    let (before, client) = (node.memory(), open(&node, small("small", 0..2_000)).await);
    row("memory of an open small document, B", "open", (node.memory() - before) / 2_000.0, 0);
    row("opening it for the first time, B", "first", client.bytes as f64 / 2_000.0, 0);
    row("opening it again, B", "again", open(&node, client.close()).await.bytes as f64 / 2_000.0, 0);

    let mut large = board(device, "large".into(), 5_000);
    large.1.edit(|board| board.note.push(&"a note ".repeat(1_000)));
    let mut reader = board(device, "large".into(), 0);
    reader.1.join_ref(large.1.state());
    let mut writer = open(&node, vec![large]).await;
    writer.edit(|board| board.note.insert(7, "x")).await;
    writer.sync(0).await;
    drop(node);
    let node = Node::start(5791, &[]).await;
    let missed = open(&node, vec![reader]).await.bytes;
    row("one missed edit of 5,000 cards and a text, B", "missed", missed as f64, 0);

    let (empty, begun) = (node.memory(), Instant::now());
    for first in (0..DOCUMENTS).step_by(1_000) {
        open(&node, small("many", first..first + 1_000)).await;
    }
    row("writing 100,000 documents, s", "", begun.elapsed().as_secs_f64(), 1);
    let documents = node.metric("documents").unwrap();
    drop(node);
    let begun = Instant::now();
    let node = Node::start(5791, &[]).await;
    row("starting with them after `kill -9`, s", "", begun.elapsed().as_secs_f64(), 2);
    row("memory of a closed document, B", "", (node.memory() - empty).max(0.0) / DOCUMENTS as f64, 0);

    let mut clients = Vec::new();
    for n in 0..CLIENTS {
        let names = [n, (n + 1) % CLIENTS].map(|n| board(device, format!("many/{n}"), 0));
        clients.push(open(&node, names.into()).await);
    }
    let start = tokio::time::Instant::now();
    let chats = clients.iter_mut().zip(0..).map(|(client, n)| client.chat(start + Duration::from_millis(n)));
    let mut latencies = join_all(chats).await.concat();
    latencies.sort_unstable();
    assert!(latencies.len() > 9 * CLIENTS, "only {} edits have arrived", latencies.len());
    let latency = |percent: usize| latencies[latencies.len() * percent / 100] as f64 / 1e3;
    row("1,000 clients with an edit a second each: median latency, ms", "median", latency(50), 1);
    row("99th percentile, ms", "p99", latency(99), 1);
    row("memory of the node then, MB", "", node.memory() / 1e6, 0);
    drop(clients);

    let (begun, other) = (Instant::now(), Node::start(5792, &["http://localhost:5791"]).await);
    other.wait_for("documents", documents).await;
    row("a new node receives all documents, s", "", begun.elapsed().as_secs_f64(), 1);
    for node in [&node, &other] {
        node.wait_for("open_documents", 0).await;
    }
    sleep(Duration::from_secs(2)).await;
    let sent =
        || [&node, &other].map(|node| node.metric("peer_sent_bytes_total").unwrap()).iter().sum::<usize>();
    let before = sent();
    sleep(Duration::from_secs(30)).await;
    row("messages between the two idle hubs in 30 s, B", "", (sent() - before) as f64, 0);
}
