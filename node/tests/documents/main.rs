//! The hub of a node, with real clients.

#[path = "../common/mod.rs"]
mod common;
#[cfg(all(feature = "nats", target_os = "linux"))]
mod jetstream;

use std::assert_matches;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use common::{Data, Node, Redis, free_ports, url};
use rejoin::{OrSet, record};
use rejoin_net::{Client, Doc, Error, Refusal, Status};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

record! {
    #[derive(Shared)]
    struct List {
        items: OrSet<String>,
    }
}

/// A directory with an access key, and a token that may write all lists.
struct Place {
    data: Data,
    token: String,
}

impl Place {
    fn new(name: &str) -> Self {
        let mut place = Place { data: Data::new(&format!("documents-{name}")), token: String::new() };
        fs::write(place.data.at("key"), "an access key of 32 bytes and more\n").unwrap();
        fs::write(place.data.at("password"), "a password").unwrap();
        place.token = place.token("--prefix lists/ --write");
        place
    }

    /// Splits arguments. A word that begins with `@` names a file in the directory.
    fn words(&self, args: &str) -> Vec<String> {
        let word = |word: &str| word.strip_prefix('@').map_or(word.into(), |file| self.data.at(file));
        args.split_whitespace().map(word).collect()
    }

    /// Runs a command that must succeed.
    fn run(&self, args: &str) -> String {
        let output = Command::new(env!("CARGO_BIN_EXE_rejoin")).args(self.words(args)).output().unwrap();
        assert!(output.status.success(), "{args}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn token(&self, args: &str) -> String {
        self.run(&format!("token --access-key @key {args}"))
    }

    /// Starts a node that connects only to `others`, so that a restart without them makes a partition.
    fn node(&self, port: u16, others: &[u16], args: &str) -> Node {
        let options = self.words(&format!("--access-key @key --no-discovery {args}"));
        Node::start_with(&self.data, port, others, &options)
    }

    fn client(&self, folder: &str, ports: &[u16]) -> Client {
        let urls: Vec<String> = ports.iter().map(|port| format!("ws://127.0.0.1:{port}/sync")).collect();
        Client::open(self.data.at(folder), &urls.join(","), &self.token).unwrap()
    }

    async fn list(&self, folder: &str, ports: &[u16]) -> Doc<List> {
        self.client(folder, ports).document("lists/a").await.unwrap()
    }
}

async fn soon<R>(future: impl Future<Output = R>) -> R {
    timeout(Duration::from_secs(30), future).await.unwrap()
}

/// Inserts an item, and waits until the hub has stored it.
async fn add(list: &Doc<List>, item: &str) -> Result<(), Error> {
    list.edit(|list| _ = list.items.insert(item.into())).await?;
    soon(list.synced()).await
}

async fn sees(list: &mut Doc<List>, item: &str) {
    while !list.read(|list| list.items.contains(item)) {
        soon(list.changed()).await.unwrap();
    }
}

#[track_caller]
fn assert_refused(result: Result<(), Error>, expected: Refusal) {
    let error = result.unwrap_err();
    assert_matches!(error, Error::Refused(refusal) if refusal == expected);
}

/// Asks for a WebSocket. Returns the status of the answer, and the connection.
fn upgrade(port: u16, head: &str) -> (u16, TcpStream) {
    let (mut stream, mut line) = (TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap(), String::new());
    let request = format!(
        "GET /sync HTTP/1.1\r\nHost: hub.example\r\nConnection: upgrade\r\nUpgrade: websocket\r\n{head}\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).unwrap();
    BufReader::new(&stream).read_line(&mut line).unwrap();
    (line[9..12].parse().unwrap(), stream)
}

const A: &str = "/v1/documents/lists/a";

#[tokio::test(flavor = "multi_thread")]
async fn a_client_moves_to_another_node_and_confirmed_edits_survive_a_kill() {
    let (place, [p, q]) = (Place::new("move"), free_ports());
    let (one, two) = (place.node(p, &[q], ""), place.node(q, &[p], ""));
    let (ada, mut ben) = (place.list("ada", &[p, q]).await, place.list("ben", &[q]).await);
    add(&ada, "tea").await.unwrap();
    sees(&mut ben, "tea").await;
    drop(one);
    add(&ada, "milk").await.unwrap();
    drop((two, ada, ben));
    let two = place.node(q, &[], "");
    assert_eq!(two.get(A), r#"{"items": ["milk", "tea"]}"#);
    place.node(p, &[q], "").expect(A, &two.get(A));
}

#[tokio::test(flavor = "multi_thread")]
async fn edits_and_deletions_spread_after_a_partition() {
    let (place, [p, q]) = (Place::new("partition"), free_ports());
    let (one, two) = (place.node(p, &[], ""), place.node(q, &[], ""));
    let ben = place.client("ben", &[q]);
    let (mut kept, gone) = (ben.document("lists/a").await.unwrap(), ben.document("lists/b").await.unwrap());
    add(&place.list("ada", &[p]).await, "tea").await.unwrap();
    add(&kept, "milk").await.unwrap();
    add(&gone, "salt").await.unwrap();
    assert_eq!(one.ask("DELETE", "/v1/documents/lists/b", "", "").0, 204);
    assert_eq!([one.get(A), two.get(A)], [r#"{"items": ["tea"]}"#, r#"{"items": ["milk"]}"#]);
    drop(one);
    let one = place.node(p, &[q], "");
    sees(&mut kept, "tea").await;
    for node in [&one, &two] {
        node.expect(A, r#"{"items": ["milk", "tea"]}"#);
        node.expect("/v1/documents", r#"{"documents": ["lists/a"]}"#);
        assert_eq!(node.ask("GET", "/v1/documents/lists/b", "", "").0, 404);
    }
    assert_refused(add(&gone, "pepper").await, Refusal::Deleted);
    let status = place.run(&format!("status {} --wait 30", url(p)));
    assert!(status.contains(&format!("{} has a hub: 1 documents", url(q))), "{status}");
    assert!(two.get("/metrics").contains("\nrejoin_hub_peers 1\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retired_node_is_not_linked_and_sends_its_clients_away() {
    let (place, [p, q]) = (Place::new("retired"), free_ports());
    // The two never meet before the retirement, so only the address of the second one is known.
    drop(place.node(q, &[p], ""));
    let one = place.node(p, &[q], "");
    let retire = format!(r#"{{"retire": "{}", "yes": true}}"#, url(q));
    soon(async {
        while one.ask("POST", "/v1/members", "", &retire).0 != 200 {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    drop(one);
    // The node learns of its retirement only when it meets a member.
    let (two, ada) = (place.node(q, &[p], ""), place.list("ada", &[q, p]).await);
    add(&ada, "tea").await.unwrap();
    let one = place.node(p, &[], "");
    two.expect_that("/v1/status", |status| status.contains(r#""clients": 0, "peers": 0"#));
    add(&ada, "milk").await.unwrap();
    assert_eq!([one.get(A), two.get(A)], [r#"{"items": ["milk", "tea"]}"#, r#"{"items": ["tea"]}"#]);
    assert_eq!([upgrade(q, "").0, two.ask("DELETE", A, "", "").0], [503; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_key_has_no_hub_and_is_asked_once() {
    let (place, [p, q]) = (Place::new("mixed"), free_ports());
    let (two, one) = (Node::start(&place.data, q, &[]), place.node(p, &[q], "--durability none"));
    add(&place.list("ada", &[p]).await, "tea").await.unwrap();
    assert!(!fs::exists(place.data.at(&p.to_string())).unwrap());
    one.put("name", "1");
    two.expect("/replicate", r#"{"name": 1}"#);
    sleep(Duration::from_millis(500)).await;
    assert!(two.get("/metrics").contains("{status=\"4xx\"} 1\n"));
    assert!(two.get("/sync").contains("--access-key"));
    assert_matches!(add(&place.list("ben", &[q]).await, "tea").await, Err(Error::Rejected(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_is_ready_only_with_all_documents() {
    let (place, [p, q]) = (Place::new("ready"), free_ports());
    let (_old, client, mut writers) = (place.node(p, &[], ""), place.client("ada", &[p]), JoinSet::new());
    for n in 0..300 {
        let client = client.clone();
        writers.spawn(async move { add(&client.document(&format!("lists/{n}")).await?, "tea").await });
    }
    assert!(writers.join_all().await.iter().all(Result::is_ok));
    let new = place.node(q, &[p], "");
    new.expect("/health/ready", "ok");
    assert!(new.get("/v1/status").contains(r#""documents": 300"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn documents_are_apart_from_keys_and_in_backups() {
    let (place, [p, q, r, redis]) = (Place::new("backup"), free_ports());
    let node = place.node(p, &[], &format!("--redis {redis}"));
    // The backup has several parts.
    let (client, long) = (place.client("ada", &[p]), "x".repeat(50_000));
    for name in ["lists/a", "lists/b", "lists/c d", "lists/gone"] {
        add(&client.document(name).await.unwrap(), &long).await.unwrap();
    }
    node.ask("DELETE", "/v1/documents/lists/gone", "", "");
    let mut redis = Redis::connect(redis);
    assert_eq!([redis.ask("KEYS *"), redis.ask("FLUSHALL")], ["[]", "+OK"]);
    node.put("name", "1");
    place.run(&format!("backup {} @running", url(p)));
    drop(node);
    place.run(&format!("backup @{p} @stopped"));
    for (file, port) in [("running", q), ("stopped", r)] {
        place.run(&format!("restore @{file} @{port}"));
        let node = place.node(port, &[], "");
        assert_eq!(node.all(), r#"{"name": 1}"#);
        let page = |query: &str| node.get(&format!("/v1/documents?{query}"));
        assert_eq!(page("limit=2"), r#"{"documents": ["lists/a", "lists/b"], "next": "lists/b"}"#);
        assert_eq!([page("after=lists/b"), page("prefix=lists/c")], [r#"{"documents": ["lists/c d"]}"#; 2]);
        assert_eq!(node.get("/v1/documents/lists/c%20d"), format!(r#"{{"items": ["{long}"]}}"#));
        let gone = place.client(&format!("{file}-client"), &[port]).document("lists/gone").await.unwrap();
        assert_refused(add(&gone, "tea").await, Refusal::Deleted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn check_finds_damaged_documents_and_changes_nothing() {
    let (place, [port]) = (Place::new("check"), free_ports());
    let node = place.node(port, &[], "");
    add(&place.list("ada", &[port]).await, "a packet of tea").await.unwrap();
    add(&place.client("ben", &[port]).document("lists/b").await.unwrap(), "milk").await.unwrap();
    drop(node);
    let (file, check) =
        (place.data.at(&format!("{port}/documents/documents.redb")), format!("check @{port}"));
    let mut bytes = fs::read(&file).unwrap();
    assert!(place.run(&check).contains(" 2 stored   intact"));
    assert!(fs::read(&file).unwrap() == bytes);
    while let Some(at) = bytes.windows(6).position(|part| part == b"packet") {
        bytes[at] = b'j';
    }
    fs::write(&file, bytes).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_rejoin")).args(place.words(&check)).output().unwrap();
    assert!(output.status.code() == Some(1) && String::from_utf8_lossy(&output.stdout).contains("DAMAGED"));
}

#[test]
fn only_pages_of_the_listed_origins_connect() {
    let (place, [port]) = (Place::new("origins"), free_ports());
    let _node = place.node(port, &[], "--hub-origins https://app.example:443/,http://localhost:8080");
    let from = |origin| upgrade(port, &format!("Origin: {origin}\r\n")).0;
    assert_eq!(["https://app.example", "http://localhost:8080"].map(from), [101; 2]);
    assert_eq!(["http://app.example", "https://app.example.org", "null"].map(from), [403; 3]);
    assert_eq!(upgrade(port, "").0, 101);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_and_limits_refuse_with_their_reason() {
    let (place, [port]) = (Place::new("tokens"), free_ports());
    let node = place.node(port, &[], "--hub-document-size 1K --hub-open-documents 2");
    let ada = place.client("ada", &[port]);
    let (own, other) = (ada.document("lists/a").await.unwrap(), ada.document("lists/b").await.unwrap());
    add(&own, "tea").await.unwrap();
    add(&other, "tea").await.unwrap();
    assert_refused(add(&ada.document("lists/c").await.unwrap(), "tea").await, Refusal::TooManyDocuments);
    assert_refused(add(&other, &"x".repeat(5_000)).await, Refusal::TooLarge);

    let ben = place.client("ben", &[port]);
    ben.set_token(place.token("--name lists/a")).unwrap();
    let mut list = ben.document("lists/a").await.unwrap();
    sees(&mut list, "tea").await;
    assert_refused(add(&list, "milk").await, Refusal::ReadOnly);
    assert_refused(add(&ben.document("lists/ab").await.unwrap(), "milk").await, Refusal::Denied);
    ben.set_token(place.token("--name lists/a --expires 1s")).unwrap();
    assert_refused(
        soon(async {
            loop {
                list.changed().await?
            }
        })
        .await,
        Refusal::Expired,
    );
    assert_eq!(node.get(A), r#"{"items": ["tea"]}"#);
}

#[tokio::test(flavor = "multi_thread")]
#[allow(deprecated, reason = "the node uses the same provider")]
async fn clients_need_no_password_also_with_tls() {
    let (place, [p, q]) = (Place::new("password"), free_ports());
    let certified = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
    fs::write(place.data.at("cert"), certified.cert.pem()).unwrap();
    fs::write(place.data.at("cert-key"), certified.signing_key.serialize_pem()).unwrap();
    let _one = place.node(p, &[], "--password @password --tls-cert @cert --tls-key @cert-key");
    let two = place.node(q, &[], &format!("https://localhost:{p} --password @password --tls-ca @cert"));
    let mut roots = RootCertStore::empty();
    roots.add(certified.cert.der().clone()).unwrap();
    let tls =
        ClientConfig::builder_with_provider(Arc::new(tokio_rustls::rustls::crypto::ring::default_provider()));
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots);
    let (address, tls) = (format!("wss://localhost:{p}/sync"), Arc::new(tls.with_no_client_auth()));
    let ada = Client::open_with_tls(place.data.at("ada"), &address, &place.token, tls).unwrap();
    // This is more than a node reads from a stranger.
    let long = "x".repeat(100_000);
    add(&ada.document("lists/a").await.unwrap(), &long).await.unwrap();
    sees(&mut place.list("ben", &[q]).await, &long).await;
    let with = |proof: &str| two.ask("GET", A, &format!("Authorization: Bearer {}\r\n", proof.trim()), "").0;
    assert_eq!([with(&place.token), with("a password")], [401, 200]);
}

/// A node closes the oldest of 512 connections that have not shown its password.
#[tokio::test(flavor = "multi_thread")]
async fn clients_of_the_hub_are_no_strangers() {
    let (place, [port]) = (Place::new("many"), free_ports());
    let node = place.node(port, &[], "--password @password");
    let ada = place.client("ada", &[port]);
    let mut status = ada.status();
    add(&ada.document("lists/a").await.unwrap(), "tea").await.unwrap();
    assert_eq!(*status.borrow_and_update(), Status::Online);
    let _others: Vec<_> = (0..700).map(|_| upgrade(port, "")).collect();
    let is_counted = || {
        node.ask("GET", "/v1/status", "Authorization: Bearer a password\r\n", "")
            .2
            .contains(r#""clients": 701"#)
    };
    assert!((0..100).any(|_| is_counted()) && !status.has_changed().unwrap());
}

#[test]
fn connections_without_a_token_get_a_share_of_the_memory() {
    let (place, [port]) = (Place::new("strangers"), free_ports());
    let node = place.node(port, &[], "--memory 200M");
    let _all: Vec<_> = (0..300).map(|_| upgrade(port, "")).collect();
    assert!((0..100).any(|_| node.ask("GET", "/v1/status", "", "").2.contains(r#""clients": 100,"#)));
}
