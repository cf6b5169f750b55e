//! Tests of the waits of a node, and of too much work of one class.

use std::net::{Ipv4Addr, TcpListener as StdListener};

use futures_util::FutureExt;
use rejoin::Version;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::{Duration, timeout};

use super::*;
use crate::cluster::quorum::{MAX_WAITING, Wanted};
use crate::config::{Durability, Serve};
use crate::db::Db;
use crate::error::Error;
use crate::keyspace::entry::{NEVER, StringValue};

/// The maximum number of connections of clients.
const MAX_CONNECTIONS: usize = 10;

async fn start(redis: Option<u16>) -> Node {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let options = Serve { redis, durability: Durability::None, ..Serve::default() };
    let opened = crate::server::open(&options, listener.local_addr().unwrap().port(), None, || ()).unwrap();
    let node = Node::new(opened.peers, opened.group, None, Vec::new(), None, None);
    tokio::spawn(serve(listener, routes(node.clone()), node.peers().tls, MAX_CONNECTIONS, false));
    node
}

/// Returns the first lines of the answer to a request.
async fn send(port: u16, request: &str, lines: usize) -> String {
    let mut stream = BufReader::new(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap());
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    for _ in 0..lines {
        let line = timeout(Duration::from_secs(60), stream.read_line(&mut answer));
        line.await.unwrap().unwrap();
    }
    answer
}

async fn get(node: &Node, path: &str) -> u16 {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
    send(node.name.port, &request, 1).await[9..12].parse().unwrap()
}

#[tokio::test]
async fn too_many_clients_are_refused_at_once_and_health_checks_are_not() {
    let node = start(None).await;
    let (handle, (release, gate), (stall, stalled)) =
        (node.handle(), oneshot::channel::<()>(), oneshot::channel());
    handle.run(move |_| (stall.send(()), gate.blocking_recv())).now_or_never();
    stalled.await.unwrap();
    while !handle.is_full(Class::Clients) {
        unconstrained(handle.run(|_| ())).now_or_never();
    }
    let others = async {
        for _ in 0..3 {
            assert_eq!([get(&node, "/v1/keys/a").await, get(&node, "/health/live").await], [429, 200]);
        }
        drop(release);
    };
    assert_eq!(tokio::join!(get(&node, "/health/ready"), others).0, 200);
    handle.stop().await;
}

#[tokio::test]
async fn clients_that_take_all_connections_leave_some_for_health_checks_and_nodes() {
    let node = start(None).await;
    let mut clients = Vec::new();
    for _ in 0..MAX_CONNECTIONS {
        clients.push(TcpStream::connect((Ipv4Addr::LOCALHOST, node.name.port)).await.unwrap());
    }
    assert_eq!([get(&node, "/v1/keys/a").await, get(&node, "/health/ready").await], [503, 200]);
    let other = start(None).await;
    let (peers, name) = (other.peers(), node.name.clone());
    tokio::spawn(async move { peers.connect(&name).await });
    other.handle().run(|db| db.keys.set_string(b"a", StringValue::new(&b"x"[..], NEVER))).await.unwrap();
    let arrival = async {
        while !node.handle().run(|db| db.keys.has(b"a")).await.unwrap() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(20), arrival).await.unwrap();
    node.handle().stop().await;
    other.handle().stop().await;
}

#[tokio::test]
async fn a_write_that_changes_nothing_waits_for_a_confirmation() {
    let node = start(None).await;
    for (method, questions) in [("GET", 1), ("DELETE", 1 + 2)] {
        let request = format!("{method} /v1/keys/a?consistency=quorum HTTP/1.1\r\nHost: localhost\r\n\r\n");
        send(node.name.port, &request, 1).await;
        assert_eq!(node.handle().run(|db| db.cluster.waits_begun()).await.unwrap(), questions);
    }
    node.handle().stop().await;
}

#[tokio::test]
async fn too_many_waiting_requests_are_refused_at_once_and_local_ones_are_not() {
    let redis = StdListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap().local_addr().unwrap().port();
    let node = start(Some(redis)).await;
    let commands = "SET a 1\r\nWAIT 0 1\r\nREJOIN.CONSISTENCY quorum\r\nSTRLEN a\r\nPING\r\n";
    let statuses =
        async || [get(&node, "/v1/keys/a").await, get(&node, "/v1/keys/a?consistency=quorum").await];
    assert_eq!(send(redis, commands, 5).await, "+OK\r\n:0\r\n+quorum\r\n:1\r\n+PONG\r\n");
    assert_eq!(statuses().await, [200, 200]);

    let wait = |db: &mut Db| {
        let ticket = db.task_ticket();
        db.ask(ticket, [(0, Version::new())].into(), Wanted::Nodes(1), u64::MAX);
        db.subscribe(ticket)
    };
    let fill = move |db: &mut Db| (0..MAX_WAITING).map(|_| wait(db)).collect::<Vec<_>>();
    let _waiting = node.handle().run(fill).await.unwrap();
    let busy = Error::Busy;
    let refused = format!("+OK\r\n-BUSY {busy}\r\n+quorum\r\n-BUSY nothing was done: {busy}\r\n+PONG\r\n");
    assert_eq!(send(redis, commands, 5).await, refused);
    assert_eq!(statuses().await, [200, 429]);
    node.handle().stop().await;
}
