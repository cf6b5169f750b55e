//! Documents in a real server of NATS, on nodes without links. `cargo xtask cluster` runs these tests.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use rejoin_net::{Doc, Refusal};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::common::{Node, free_ports, url};
use super::{A, List, Place, add, assert_refused, sees, soon};

struct Nats {
    port: u16,
    process: Child,
}

impl Nats {
    fn start(place: &Place, port: u16) -> Self {
        let mut command = Command::new("nats-server");
        command.args(place.words(&format!("-js -a 127.0.0.1 -p {port} -sd @nats"))).stderr(Stdio::null());
        Nats { port, process: command.spawn().expect("nats-server is installed") }
    }

    /// Sends a request about streams, such as `INFO.name`.
    fn request(&self, subject: &str, body: &Value) -> Value {
        let (mut stream, body) =
            (TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).unwrap(), body.to_string());
        let publish = format!("PUB $JS.API.STREAM.{subject} answer {}\r\n{body}\r\n", body.len());
        write!(stream, "CONNECT {{\"verbose\": false}}\r\nSUB answer 1\r\n{publish}").unwrap();
        let line = BufReader::new(stream).lines().map(Result::unwrap).find(|line| line.starts_with('{'));
        serde_json::from_str(&line.unwrap()).unwrap()
    }

    /// Sends a request about the stream of the documents.
    fn documents(&self, verb: &str, body: &Value) -> Value {
        let names = self.request("NAMES", &json!({"subject": "rejoin.shards.documents.>"}));
        self.request(&format!("{verb}.{}", names["streams"][0].as_str().unwrap()), body)
    }

    fn state(&self, field: &str) -> u64 {
        self.documents("INFO", &json!({}))["state"][field].as_u64().unwrap()
    }
}

impl Drop for Nats {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn node(place: &Place, port: u16, nats: u16, args: &str) -> Node {
    place.node(port, &[], &format!("--nats nats://127.0.0.1:{nats} --shards 1 --nats-sync 0 {args}"))
}

/// Waits until a node has compared its documents with the stream, and the stream has their edits.
fn published(node: &Node) {
    node.expect_that("/v1/status", |status| status.contains(r#""unpublished": 0, "behind": false"#));
}

async fn until(mut condition: impl FnMut() -> bool) {
    soon(async {
        while !condition() {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

fn noise(len: usize) -> String {
    std::iter::repeat_with(fastrand::alphanumeric).take(len).collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn edits_and_presence_pass_through_the_stream_and_an_empty_node_serves_everything() {
    let (place, [n, p, q, r, restored]) = (Place::new("nats-live"), free_ports());
    let (_nats, one, two) = (Nats::start(&place, n), node(&place, p, n, ""), node(&place, q, n, ""));
    let (ada, mut ben) = (place.list("ada", &[p, q]).await, place.list("ben", &[q]).await);
    [&one, &two].into_iter().for_each(published);
    ada.announce(7_u32);
    add(&ada, "tea").await.unwrap();
    sees(&mut ben, "tea").await;
    until(|| ben.present::<u32>().len() == 1).await;

    // This exceeds the maximum payload of a NATS message.
    let (large, cy) = (noise(1_500_000), place.client("cy", &[p]));
    add(&cy.document("lists/ä. *>").await.unwrap(), &large).await.unwrap();
    published(&one);
    drop((one, cy));
    add(&ada, "milk").await.unwrap();
    sees(&mut ben, "milk").await;
    published(&two);
    drop((two, ada, ben));

    let three = node(&place, r, n, "");
    let dan: Doc<List> = place.client("dan", &[r]).document("lists/ä. *>").await.unwrap();
    soon(dan.synced()).await.unwrap();
    assert!(dan.read(|list| list.items.contains(&large)));
    assert_eq!(three.get("/v1/documents"), r#"{"documents": ["lists/a", "lists/ä. *>"]}"#);
    place.run(&format!("backup {} @backup", url(r)));
    place.run(&format!("restore @backup @{restored}"));
    assert_eq!(place.node(restored, &[], "").get(A), r#"{"items": ["milk", "tea"]}"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn nodes_go_on_without_nats_and_repair_what_it_loses() {
    let (place, [n, p, q, r]) = (Place::new("nats-away"), free_ports());
    let (nats, one) = (Nats::start(&place, n), node(&place, p, n, ""));
    let ada = place.client("ada", &[p]);
    add(&ada.document("lists/b").await.unwrap(), "salt").await.unwrap();
    published(&one);
    drop(nats);
    fs::remove_dir_all(place.data.at("nats")).unwrap();
    add(&ada.document("lists/a").await.unwrap(), "tea").await.unwrap();
    let metrics = one.get("/metrics");
    let unpublished = metrics.lines().find_map(|line| line.strip_prefix("rejoin_hub_unpublished_documents "));
    assert_ne!(unpublished.unwrap(), "0");
    drop((one, ada));

    let (one, two) = (node(&place, p, n, "--nats-audit 1"), node(&place, q, n, ""));
    let mut ben = place.list("ben", &[q]).await;
    add(&ben, "milk").await.unwrap();
    let nats = Nats::start(&place, n);
    sees(&mut ben, "tea").await;
    one.expect(A, r#"{"items": ["milk", "tea"]}"#);
    two.expect("/v1/documents/lists/b", r#"{"items": ["salt"]}"#);
    drop((two, ben));

    // Nothing shows this loss, so only the routine audit finds it.
    nats.documents("PURGE", &json!({}));
    node(&place, r, n, "").expect("/v1/documents", r#"{"documents": ["lists/a", "lists/b"]}"#);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn a_deleted_document_leaves_the_stream_and_does_not_return() {
    let (place, [n, p, q, r]) = (Place::new("nats-deleted"), free_ports());
    let (nats, one) = (Nats::start(&place, n), node(&place, p, n, ""));
    let (two, three) = (node(&place, q, n, ""), node(&place, r, n, ""));
    let (ada, mut ben) = (place.list("ada", &[p]).await, place.list("ben", &[q]).await);
    add(&ada, "tea").await.unwrap();
    sees(&mut ben, "tea").await;
    three.expect(A, r#"{"items": ["tea"]}"#);
    drop(three);
    assert_eq!(one.ask("DELETE", A, "", "").0, 204);
    two.expect("/v1/documents", r#"{"documents": []}"#);
    assert_refused(add(&ben, "milk").await, Refusal::Deleted);
    until(|| nats.state("messages") == 1).await;
    drop((one, two));

    // A node with an older copy, and one with an empty directory.
    fs::remove_dir_all(place.data.at(&q.to_string())).unwrap();
    for port in [r, q] {
        let node = node(&place, port, n, "");
        published(&node);
        assert_eq!(node.ask("GET", A, "", "").0, 404);
        assert_refused(add(&place.list(&format!("at-{port}"), &[port]).await, "rum").await, Refusal::Deleted);
    }
    assert_eq!(nats.state("messages"), 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn a_deleted_document_does_not_return_while_it_is_edited() {
    let (place, [n, p, q]) = (Place::new("nats-edited"), free_ports());
    let (nats, one) = (Nats::start(&place, n), node(&place, p, n, ""));
    assert_eq!(one.ask("DELETE", A, "", "").0, 204);
    published(&one);
    let last = nats.state("last_seq");
    drop((one, nats));

    let two = node(&place, q, n, "");
    let ben = place.list("ben", &[q]).await;
    add(&ben, "milk").await.unwrap();
    let nats = Nats::start(&place, n);
    two.expect("/v1/documents", r#"{"documents": []}"#);
    assert_refused(add(&ben, "rum").await, Refusal::Deleted);
    published(&two);
    assert_eq!(nats.state("last_seq"), last, "nothing was uploaded");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn an_idle_document_is_one_message_and_leaves_memory() {
    let (place, [n, p, q]) = (Place::new("nats-idle"), free_ports());
    let (nats, args) = (Nats::start(&place, n), "--nats-audit 1 --hub-linger 0");
    let nodes = [node(&place, p, n, args), node(&place, q, n, args)];
    let ada = place.list("ada", &[p]).await;
    for _ in 0..40 {
        ada.edit(|list| list.items.clear()).await.unwrap();
        add(&ada, &noise(10_000)).await.unwrap();
    }
    drop(ada);
    nodes[1].expect(A, &nodes[0].get(A));
    until(|| nats.state("messages") == 1).await;
    for node in &nodes {
        node.expect_that("/v1/status", |status| status.contains(r#""open": 0, "clients": 0"#));
    }
    let last = nats.state("last_seq");
    sleep(Duration::from_secs(2)).await;
    assert!(nats.state("last_seq") == last && nats.state("bytes") < 12_000);
}

/// Passes connections on to a server. Those that are opened before the first acknowledgement of a message get none.
fn lose_acknowledgements(listener: &TcpListener, server: u16) -> io::Result<()> {
    let has_lost = Arc::new(AtomicBool::new(false));
    loop {
        let (mut client, _) = listener.accept()?;
        let Ok(server) = TcpStream::connect((Ipv4Addr::LOCALHOST, server)) else { continue };
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        let (is_lossy, has_lost) = (!has_lost.load(Relaxed), has_lost.clone());
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        thread::spawn(move || -> io::Result<()> {
            let (mut server, mut line) = (BufReader::new(server), String::new());
            while server.read_line(&mut line)? > 0 {
                let mut payload = Vec::new();
                if let ["MSG" | "HMSG", .., len] = line.split_whitespace().collect::<Vec<_>>()[..] {
                    server.by_ref().take(len.parse::<u64>().unwrap() + 2).read_to_end(&mut payload)?;
                }
                if is_lossy && payload.starts_with(br#"{"stream":"#) {
                    has_lost.store(true, Relaxed);
                } else {
                    client.write_all(&[line.as_bytes(), &payload].concat())?;
                }
                line.clear();
            }
            Ok(())
        });
    }
}

#[test]
#[ignore = "needs nats-server"]
fn a_connection_without_acknowledgements_is_replaced() {
    let (place, [n, proxy, p, q]) = (Place::new("nats-unacknowledged"), free_ports());
    let (_nats, listener) =
        (Nats::start(&place, n), TcpListener::bind((Ipv4Addr::LOCALHOST, proxy)).unwrap());
    thread::spawn(move || lose_acknowledgements(&listener, n));
    let (writer, reader) = (node(&place, p, proxy, ""), node(&place, q, n, ""));
    [&writer, &reader]
        .iter()
        .for_each(|node| node.expect_that("/v1/keys/a", |body| body.contains("not_found")));
    // This takes a snapshot in parts, each of which waits for the acknowledgement of the one before.
    let value = format!("{:?}", noise(600_000));
    writer.put("a", &value);
    reader.expect("/v1/keys/a", &value);
}

#[test]
#[ignore = "needs nats-server"]
fn an_authority_for_the_peers_does_not_force_tls_on_nats() {
    let (place, [n, p]) = (Place::new("nats-authority"), free_ports());
    let certified = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
    fs::write(place.data.at("cert"), certified.cert.pem()).unwrap();
    let _nats = Nats::start(&place, n);
    published(&node(&place, p, n, "--tls-ca @cert"));
}
