//! The hub of a node beside Hocuspocus: `rejoin-hub-bench NODE DIRECTORY [latency]`.
//!
//! The directory has the peer's script and packages. Bytes are those of WebSocket messages in both
//! directions, and memory is the server's resident anonymous memory. Clients keep their replicas in
//! memory, as Hocuspocus's do, so the latency has the node's fsync and not the client's. They keep a log,
//! as a `rejoin_net::Client` does.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs};

use futures_util::future::join_all;
use futures_util::{SinkExt, StreamExt};
use rejoin::replica::LogBounds;
use rejoin::{LwwRegister, Map, Replica, Text, record};
use rejoin_net::protocol::{Channel, Device, Message};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async_with_config};

const DOCUMENTS: usize = 100_000;
const CLIENTS: usize = 1_000;
/// The edits of each of these clients, and the milliseconds after which one that has not arrived is lost.
const ROUNDS: usize = 10;
const LOST_AFTER: u64 = 60_000;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

record! {
    #[derive(Shared)]
    struct Board { cards: Map<u32, Card>, note: Text, round: LwwRegister<u64> }

    #[derive(Shared)]
    struct Card { title: LwwRegister<String> }
}

type Named = (String, Replica<Board>);

fn micros() -> u64 {
    START.elapsed().as_micros() as u64
}

fn millis() -> u64 {
    micros() / 1_000
}

fn board(device: Device, name: String, cards: u32) -> Named {
    let mut board = Replica::<Board>::with_id(device.new_id());
    board.keep_log(LogBounds::default());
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
        command.args(["--data", &format!("data/{port}"), "--hub-linger", "2"]);
        // All clients of the benchmark are one device.
        command.args(["--hub-rate", "1G"]);
        command.args(others).stdout(Stdio::null()).stderr(Stdio::null());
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
        // Each read clears the whole buffer, which by default has 128 KiB.
        let config = WebSocketConfig::default().read_buffer_size(4 << 10);
        let (mut socket, _) = connect_async_with_config(url, Some(config), true).await.unwrap();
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
            if !self.receive(self.documents[at].1.poll_timeout().unwrap_or(u64::MAX)).await {
                self.send(at).await;
            }
        }
    }

    async fn send(&mut self, at: usize) {
        let ((_, board), channel) = &mut self.documents[at];
        while let Some(message) = channel.poll_message(board, millis()) {
            self.bytes += message.len();
            self.socket.feed(message.into()).await.unwrap();
        }
        self.socket.flush().await.unwrap();
    }

    /// Handles a message. Returns false if none has arrived until this time.
    async fn receive(&mut self, until: u64) -> bool {
        // Only the wait may be cancelled: a channel assumes that each of its messages is sent.
        let wait = Duration::from_millis(until.saturating_sub(millis()));
        let Ok(next) = timeout(wait, self.socket.next()).await else { return false };
        let bytes = next.unwrap().unwrap().into_data();
        self.bytes += bytes.len();
        let message = Message::decode(&bytes).unwrap();
        let Some(at) = message.channel().map(|at| at as usize) else {
            self.socket.send(bytes.into()).await.unwrap();
            return true;
        };
        let ((_, board), channel) = &mut self.documents[at];
        channel.handle_message(board, millis(), message);
        self.send(at).await;
        true
    }

    async fn edit(&mut self, write: impl FnOnce(&mut rejoin::kernel::Handle<'_, Board>)) {
        let ((_, board), channel) = &mut self.documents[0];
        board.edit(write);
        channel.handle_edit(board);
        self.send(0).await;
    }

    /// Edits its first document once a second from `start` on, and records the times in `own`. Returns the
    /// latencies of the edits in its second document, whose times are in `other`.
    async fn chat(&mut self, start: u64, [own, other]: [&RefCell<Vec<u64>>; 2]) -> Vec<u64> {
        let mut latencies = Vec::new();
        while latencies.len() < ROUNDS || own.borrow().len() < ROUNDS {
            let round = own.borrow().len();
            let edit_at = start + if round < ROUNDS { 1_000 * round as u64 } else { LOST_AFTER };
            if millis() >= edit_at {
                assert!(round < ROUNDS, "only {} edits have arrived", latencies.len());
                own.borrow_mut().push(micros());
                self.edit(|board| board.round.set(round as u64 + 1)).await;
                continue;
            }
            let timers = self.documents.iter().filter_map(|(_, channel)| channel.poll_timeout());
            if !self.receive(timers.fold(edit_at, u64::min)).await {
                self.send(0).await;
                self.send(1).await;
            }
            // Edits that were delayed arrive together.
            let arrived = self.documents[1].0.1.round.get().map_or(0, |round| *round as usize);
            latencies.extend(other.borrow()[latencies.len()..arrived].iter().map(|sent| micros() - sent));
        }
        latencies
    }

    fn close(self) -> Vec<Named> {
        self.documents.into_iter().map(|(named, _)| named).collect()
    }
}

/// The access to the nodes, and the peer's figures by their keys.
struct Bench {
    device: Device,
    token: String,
    peer: HashMap<String, String>,
}

impl Bench {
    fn new(parts: &[&str]) -> Bench {
        let run = |part: &&str| {
            let peer = Command::new("node")
                .args(["hocuspocus.mjs", part])
                .stderr(Stdio::inherit())
                .output()
                .unwrap();
            assert!(peer.status.success(), "the peer has failed");
            String::from_utf8(peer.stdout).unwrap()
        };
        let peer: String = parts.iter().map(run).collect();
        let peer = peer.lines().filter_map(|line| line.split_once('\t'));
        fs::write("key", "the key of the benchmark, which is long enough").unwrap();
        let token =
            rejoin().args(["token", "--access-key", "key", "--prefix", "", "--write"]).output().unwrap();
        Bench {
            device: Device::random(),
            token: String::from_utf8(token.stdout).unwrap().trim().into(),
            peer: peer.map(|(key, figure)| (key.into(), figure.into())).collect(),
        }
    }

    fn row(&self, title: &str, key: &str, figure: f64, digits: usize) {
        println!("| {title} | {figure:.digits$} | {} |", self.peer.get(key).map_or("–", String::as_str));
    }

    async fn open(&self, node: &Node, documents: Vec<Named>) -> Client {
        Client::open(node, self.device, &self.token, documents).await
    }

    fn small(&self, prefix: &str, numbers: std::ops::Range<usize>) -> Vec<Named> {
        numbers.map(|n| board(self.device, format!("{prefix}/{n}"), 1)).collect()
    }

    async fn opening(&self) {
        let node = Node::start(5791, &[]).await;
        self.open(&node, self.small("warm", 0..1)).await;
        let (before, client) = (node.memory(), self.open(&node, self.small("small", 0..2_000)).await);
        self.row(
            "memory of an open small document, for the first 2,000, B",
            "open",
            (node.memory() - before) / 2e3,
            0,
        );
        let (before, mut others) = (node.memory(), Vec::new());
        for first in (2_000..10_000).step_by(2_000) {
            others.push(self.open(&node, self.small("small", first..first + 2_000)).await);
        }
        assert!(node.metric("open_documents") >= Some(10_000), "a connection has timed out");
        self.row("for the next 8,000, B", "more", (node.memory() - before) / 8e3, 0);
        self.row("opening it for the first time, B", "first", client.bytes as f64 / 2e3, 0);
        self.row(
            "opening it again, B",
            "again",
            self.open(&node, client.close()).await.bytes as f64 / 2e3,
            0,
        );

        let mut large = board(self.device, "large".into(), 5_000);
        large.1.edit(|board| board.note.push(&"a note ".repeat(1_000)));
        let mut reader = board(self.device, "large".into(), 0);
        reader.1.join_ref(large.1.state());
        let mut writer = self.open(&node, vec![large]).await;
        writer.edit(|board| board.note.insert(7, "x")).await;
        writer.sync(0).await;
        drop(node);
        let missed = self.open(&Node::start(5791, &[]).await, vec![reader]).await.bytes;
        self.row("one missed edit of 5,000 cards and a text, B", "missed", missed as f64, 0);
    }

    /// Returns a node with many closed documents.
    async fn many(&self) -> Node {
        let node = Node::start(5791, &[]).await;
        let (empty, begun) = (node.memory(), Instant::now());
        for first in (0..DOCUMENTS).step_by(1_000) {
            self.open(&node, self.small("many", first..first + 1_000)).await;
        }
        self.row("writing 100,000 documents, s", "", begun.elapsed().as_secs_f64(), 1);
        drop(node);
        let begun = Instant::now();
        let node = Node::start(5791, &[]).await;
        self.row("starting with them after `kill -9`, s", "", begun.elapsed().as_secs_f64(), 2);
        self.row(
            "memory of a closed document, B",
            "",
            (node.memory() - empty).max(0.0) / DOCUMENTS as f64,
            0,
        );
        node
    }

    async fn latency(&self, node: &Node) {
        let open = |n: usize| {
            let documents = [n, (n + 1) % CLIENTS].map(|n| board(self.device, format!("many/{n}"), 0));
            self.open(node, documents.into())
        };
        let mut clients = Vec::new();
        for first in (0..CLIENTS).step_by(50) {
            clients.extend(join_all((first..first + 50).map(open)).await);
        }
        let (start, sent) = (millis(), vec![RefCell::default(); CLIENTS]);
        let chats = clients.iter_mut().enumerate();
        let chats =
            chats.map(|(n, client)| client.chat(start + n as u64, [&sent[n], &sent[(n + 1) % CLIENTS]]));
        let mut latencies = join_all(chats).await.concat();
        latencies.sort_unstable();
        let latency = |percent: usize| latencies[latencies.len() * percent / 100] as f64 / 1e3;
        self.row("1,000 clients with an edit a second each: median latency, ms", "median", latency(50), 1);
        self.row("99th percentile, ms", "p99", latency(99), 1);
        self.row("memory of the node then, MB", "", node.memory() / 1e6, 0);
    }

    async fn linked(&self, node: &Node) {
        let (begun, other) = (Instant::now(), Node::start(5792, &["http://localhost:5791"]).await);
        other.wait_for("documents", node.metric("documents").unwrap()).await;
        self.row("a new node receives all documents, s", "", begun.elapsed().as_secs_f64(), 1);
        for node in [node, &other] {
            node.wait_for("open_documents", 0).await;
        }
        sleep(Duration::from_secs(2)).await;
        let sent =
            || [node, &other].map(|node| node.metric("peer_sent_bytes_total").unwrap()).iter().sum::<usize>();
        let before = sent();
        sleep(Duration::from_secs(30)).await;
        self.row("messages between the two idle hubs in 30 s, B", "", (sent() - before) as f64, 0);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    env::set_current_dir(PathBuf::from(env::args().nth(2).expect("a directory"))).unwrap();
    // The documents of an earlier run would count as those of this one.
    _ = fs::remove_dir_all("data");
    let is_latency_only = env::args().nth(3).is_some_and(|part| part == "latency");
    let bench = Bench::new(if is_latency_only { &["latency"] } else { &["opening", "latency"] });
    println!("| | `rejoin serve` | Hocuspocus |\n|---|---:|---:|");
    if is_latency_only {
        return bench.latency(&Node::start(5791, &[]).await).await;
    }
    bench.opening().await;
    let node = bench.many().await;
    bench.latency(&node).await;
    bench.linked(&node).await;
}
