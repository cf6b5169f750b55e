//! The configuration of NATS servers, and requests to them as an operator would send them.

use std::io;
use std::ops::Range;

use serde_json::{Value, json};

use crate::client::Connection;
use crate::host::{Host, address};
use crate::sandbox::eventually;

const PORT: u16 = 4222;
pub(crate) const DOMAIN: &str = "hub";

pub(crate) fn urls(servers: Range<usize>) -> String {
    urls_at(servers, PORT).join(",")
}

fn urls_at(servers: Range<usize>, port: u16) -> Vec<String> {
    servers.map(|server| format!("nats://{}:{port}", address(server))).collect()
}

/// Returns one of the servers that store the streams.
pub(crate) fn server(number: usize, all: Range<usize>) -> Host {
    let routes = format!("cluster {{ name: hub, port: 6222, routes: {:?} }}", urls_at(all.clone(), 6222));
    let routes = if all.len() > 1 { &routes } else { "" };
    host(
        number,
        &format!("jetstream {{ store_dir: data, domain: {DOMAIN} }}\nleafnodes {{ port: 7422 }}\n{routes}"),
    )
}

/// Returns a server that stores nothing, and passes requests on to the hub.
pub(crate) fn leaf(number: usize, hub: Range<usize>) -> Host {
    host(number, &format!("leafnodes {{ remotes: [{{ urls: {:?} }}] }}", urls_at(hub, 7422)))
}

fn host(number: usize, config: &str) -> Host {
    let file = format!("/run/nats{number}.conf");
    // With the default, a consumer counts as slow only after ten seconds.
    std::fs::write(&file, format!("server_name: host{number}\nwrite_deadline: \"2s\"\n{config}\n")).unwrap();
    Host::new(number, PORT, "nats-server", &format!("--config {file}"))
}

pub(crate) struct Subscription(Connection);

impl Subscription {
    pub(crate) fn open(server: usize, subject: &str) -> io::Result<Self> {
        let mut connection = Connection::open(server, PORT)?;
        connection
            .send(&format!("CONNECT {{\"verbose\": false, \"headers\": true}}\r\nSUB {subject} 1\r\n"))?;
        Ok(Subscription(connection))
    }

    /// Returns the headers and the content of the next message.
    pub(crate) fn message(&mut self) -> io::Result<String> {
        loop {
            match self.0.line()?.split(' ').collect::<Vec<_>>()[..] {
                ["MSG" | "HMSG", .., len] => return self.0.body(len.parse().unwrap()),
                ["PING"] => self.0.send("PONG\r\n")?,
                _ => {}
            }
        }
    }
}

/// Sends a request about streams, such as `INFO.name`.
pub(crate) fn request(server: usize, subject: &str, body: &Value) -> Result<Value, String> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let inbox = format!("_INBOX.{}", fastrand::u64(..));
    let answer = Subscription::open(server, &inbox).and_then(|mut answers| {
        answers.0.send(&format!("PUB $JS.API.STREAM.{subject} {inbox} {}\r\n{body}\r\n", body.len()))?;
        answers.message()
    });
    let answer: Value =
        serde_json::from_str(&answer.map_err(|error| format!("{subject}: {error}"))?).unwrap();
    if answer["error"].is_null() { Ok(answer) } else { Err(format!("{subject}: {answer}")) }
}

/// The stream with the shards, or that with the documents.
pub(crate) struct Stream {
    pub(crate) name: String,
    pub(crate) leader: usize,
    pub(crate) last: u64,
}

impl Stream {
    /// Waits until the stream of the shards has a leader.
    pub(crate) fn find(server: usize) -> Self {
        Stream::named("0", server)
    }

    /// Does the same for the stream with this token in its subjects.
    pub(crate) fn named(token: &str, server: usize) -> Self {
        eventually(|| {
            let names = request(server, "NAMES", &json!({"subject": format!("rejoin.shards.{token}.>")}))?;
            let name = names["streams"][0].as_str().ok_or("there is no stream")?.to_owned();
            let info = request(server, &format!("INFO.{name}"), &Value::Null)?;
            let leader = match &info["cluster"] {
                Value::Null => server,
                cluster => {
                    cluster["leader"].as_str().ok_or("there is no leader")?["host".len()..].parse().unwrap()
                }
            };
            Ok(Stream { name, leader, last: info["state"]["last_seq"].as_u64().unwrap() })
        })
    }

    pub(crate) fn request(&self, verb: &str, body: &Value) -> Result<Value, String> {
        request(self.leader, &format!("{verb}.{}", self.name), body)
    }
}
