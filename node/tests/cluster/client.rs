//! A client of both protocols, which tells refused requests from those with an unknown outcome.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::history::{Action, ELEMENTS, Key, Kind, Outcome, digits};
use crate::host::address;

pub(crate) const HTTP: u16 = 5000;
pub(crate) const REDIS: u16 = 6000;
pub(crate) const STRONG: u16 = 7000;
/// The password of clients, and the secret of nodes.
pub(crate) const PASSWORD: &str = "only-for-these-tests";
/// The time for which a node waits for others, in milliseconds.
pub(crate) const WAIT: u32 = 500;

/// For each element, a name with which `PFADD` raises the register of that number.
const NAMES: [u16; ELEMENTS as usize] = [
    11332, 2219, 1706, 6882, 11768, 22309, 37870, 18343, 25434, 10651, 14615, 3433, 315, 10068, 12492, 7855,
    4706, 13421, 9249, 2974, 63019, 19000, 3297, 4416, 16749, 16071, 9684, 23202,
];

/// A connection for a protocol that consists of lines, and of bodies with a known length.
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(host: usize, port: u16) -> io::Result<Self> {
        Self::with_timeout(host, port, Duration::from_secs(3))
    }

    pub(crate) fn with_timeout(host: usize, port: u16, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect_timeout(&(address(host), port).into(), timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Connection(BufReader::new(stream)))
    }

    pub(crate) fn send(&mut self, text: &str) -> io::Result<()> {
        self.0.get_mut().write_all(text.as_bytes())
    }

    pub(crate) fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line)?;
        line.pop_if(|last| *last == b'\n').ok_or(ErrorKind::UnexpectedEof)?;
        Ok(String::from_utf8_lossy(&line).trim_end().into())
    }

    pub(crate) fn body(&mut self, len: usize) -> io::Result<String> {
        let mut body = vec![0; len];
        self.0.read_exact(&mut body)?;
        Ok(String::from_utf8_lossy(&body).into())
    }

    /// Reads a reply of the Redis protocol, which may be an error: see [`error_in`].
    pub(crate) fn reply(&mut self) -> io::Result<Value> {
        let line = self.line()?;
        match line.split_at(1) {
            ("-", error) => Ok(json!({"error": error})),
            ("$", "-1") => Ok(Value::Null),
            // Each byte becomes a character, since the string of a HyperLogLog is no text.
            ("$", len) => {
                let mut bytes = vec![0; len.parse::<usize>().unwrap() + 2];
                self.0.read_exact(&mut bytes)?;
                Ok(bytes[..bytes.len() - 2].iter().copied().map(char::from).collect::<String>().into())
            }
            ("*", len) => (0..len.parse().unwrap()).map(|_: isize| self.reply()).collect(),
            (_, text) => Ok(text.into()),
        }
    }

    /// Reads a reply of the Redis protocol, and fails if it is or contains an error.
    pub(crate) fn answer(&mut self) -> io::Result<Value> {
        let reply = self.reply()?;
        match error_in(&reply) {
            Some(error) => Err(io::Error::other(error)),
            None => Ok(reply),
        }
    }
}

/// Returns the first error in a reply of the Redis protocol.
pub(crate) fn error_in(reply: &Value) -> Option<&str> {
    reply.as_array().map_or_else(|| reply["error"].as_str(), |each| each.iter().find_map(error_in))
}

/// Returns true if an error of a node means that nothing was done, as all do unless they say otherwise.
pub(crate) fn is_refusal(error: &str) -> bool {
    !["the write is", "not_stored", "stopped"].iter().any(|words| error.contains(words))
}

/// A client of one node. It connects again after an error.
pub(crate) struct Client {
    node: usize,
    http: Option<Connection>,
    redis: Option<Connection>,
}

impl Client {
    pub(crate) fn new(node: usize) -> Self {
        Client { node, http: None, redis: None }
    }

    /// Sends commands in a pipeline, and returns the last answer or the first error.
    pub(crate) fn redis(&mut self, commands: &[&str]) -> io::Result<Value> {
        let mut connection = self.redis.take().map_or_else(|| Connection::open(self.node, REDIS), Ok)?;
        connection.send(&format!("AUTH {PASSWORD}\r\n{}\r\n", commands.join("\r\n")))?;
        let answer = (0..=commands.len()).try_fold(Value::Null, |_, _| connection.answer())?;
        self.redis = Some(connection);
        Ok(answer)
    }

    /// Opens the connection for HTTP, unless there is one.
    pub(crate) fn connect(&mut self) -> io::Result<()> {
        self.http = Some(self.http.take().map_or_else(|| Connection::open(self.node, HTTP), Ok)?);
        Ok(())
    }

    /// Sends a request such as `GET /v1/status`, and replaces the token by that of the answer. A
    /// missing key is null.
    pub(crate) fn http(&mut self, request: &str, body: &str, token: &mut String) -> io::Result<Value> {
        let mut connection = self.http.take().map_or_else(|| Connection::open(self.node, HTTP), Ok)?;
        let session = if token.is_empty() { String::new() } else { format!("Rejoin-Token: {token}\r\n") };
        let kind = if body.is_empty() { "" } else { "Content-Type: application/json\r\n" };
        connection.send(&format!(
            "{request} HTTP/1.1\r\nHost: node\r\nAuthorization: Bearer {PASSWORD}\r\n\
             {session}{kind}Content-Length: {}\r\n\r\n{body}",
            body.len()
        ))?;
        let (status, mut len) = (connection.line()?, 0);
        while let Some((name, value)) = connection.line()?.split_once(':') {
            match &*name.to_lowercase() {
                "content-length" => len = value.trim().parse().unwrap(),
                "rejoin-token" => *token = value.trim().into(),
                _ => {}
            }
        }
        let body = connection.body(len)?;
        self.http = Some(connection);
        let answer = match request {
            _ if body.is_empty() => Value::Null,
            "GET /metrics" => body.into(),
            _ => serde_json::from_str(&body).unwrap(),
        };
        match answer["code"].as_str() {
            _ if status.starts_with("HTTP/1.1 2") => Ok(answer),
            Some("not_found") => Ok(Value::Null),
            code => Err(io::Error::other(format!("{} {}", code.unwrap_or(&status), answer["message"]))),
        }
    }

    pub(crate) fn get(&mut self, path: &str) -> Result<Value, String> {
        let answer = self.http(&format!("GET {path}"), "", &mut String::new());
        answer.map_err(|error| format!("host {}: {path}: {error}", self.node))
    }

    pub(crate) fn metric(&mut self, name: &str) -> Result<usize, String> {
        let metrics = self.get("/metrics")?;
        let value =
            metrics.as_str().unwrap().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.expect(name).parse().unwrap())
    }

    pub(crate) fn put(&mut self, key: &str, text: &str) -> Result<Value, String> {
        let answer = self.http(&format!("PUT /v1/keys/{key}"), &format!("\"{text}\""), &mut String::new());
        answer.map_err(|error| format!("host {}: {key}: {error}", self.node))
    }

    pub(crate) fn over_redis(&mut self, key: Key, action: Action, level: &str) -> Outcome {
        let level = format!("REJOIN.CONSISTENCY {level} {WAIT}");
        let read = match key.0 {
            Kind::Set => format!("SMEMBERS {key}"),
            Kind::Stream => format!("XRANGE {key} - +"),
            Kind::Geo => format!("GEOSEARCH {key} FROMLONLAT 0 0 BYRADIUS 4000 km"),
            Kind::Counter | Kind::HyperLogLog | Kind::Text => format!("GET {key}"),
        };
        let command = match (action, key.0) {
            (Action::Read, _) => read.clone(),
            (Action::Add(element), Kind::Counter) => format!("INCRBY {key} {}", 4_u64.pow(element.into())),
            (Action::Add(element), Kind::Set) => format!("SADD {key} {element}"),
            (Action::Add(element), Kind::Stream) => format!("XADD {key} * element {element}"),
            (Action::Add(element), Kind::Text) => format!("SET {key} {element}"),
            (Action::Add(element), Kind::Geo) => format!("GEOADD {key} {element} 0 {element}"),
            (Action::Add(element), Kind::HyperLogLog) => {
                format!("PFADD {key} {}", NAMES[usize::from(element)])
            }
            (Action::Remove(element), Kind::Geo) => format!("ZREM {key} {element}"),
            (Action::Remove(element), _) => format!("SREM {key} {element}"),
            (Action::Reset, _) => format!("DEL {key}"),
        };
        let answer = match action {
            Action::Read | Action::Add(_) => self.redis(&[&level, &command]),
            _ => self.redis(&[&level, "MULTI", &read, &command, "EXEC"]),
        };
        outcome(key, action, answer)
    }

    pub(crate) fn over_http(&mut self, key: Key, action: Action, level: &str, token: &mut String) -> Outcome {
        let path = match key.0 {
            Kind::Counter => format!("/v1/count/{key}"),
            Kind::Set => format!("/v1/sets/{key}"),
            _ => format!("/v1/keys/{key}"),
        };
        let removal = |of: String| {
            let batch = json!([{"method": "GET", "path": path}, {"method": "DELETE", "path": of}]);
            ("POST /v1/batch".into(), batch.to_string())
        };
        let (request, body) = match (action, key.0) {
            (Action::Read, _) => (format!("GET {path}"), String::new()),
            (Action::Add(element), Kind::Counter) => {
                (format!("POST {path}"), 4_u64.pow(element.into()).to_string())
            }
            (Action::Add(element), Kind::Set) => (format!("PUT {path}/{element}"), String::new()),
            (Action::Add(element), Kind::Text) => (format!("PUT {path}"), format!("\"{element}\"")),
            (Action::Add(_), _) => unreachable!("HTTP has no route for it"),
            (Action::Remove(element), _) => removal(format!("{path}/{element}")),
            (Action::Reset, _) => removal(format!("/v1/keys/{key}")),
        };
        let request = format!("{request}?consistency={level}&timeout_ms={WAIT}");
        outcome(key, action, self.http(&request, &body, token))
    }
}

/// Returns true if HTTP can make a request.
pub(crate) fn has_route(kind: Kind, action: Action) -> bool {
    !matches!(
        (kind, action),
        (Kind::Geo | Kind::HyperLogLog, _) | (Kind::Stream, Action::Add(_) | Action::Reset)
    )
}

fn outcome(key: Key, action: Action, answer: io::Result<Value>) -> Outcome {
    match (answer, action) {
        (Ok(_), Action::Add(_)) => Outcome::Acknowledged(Vec::new()),
        (Ok(value), Action::Read) => Outcome::Acknowledged(elements(key.0, &value)),
        (Ok(both), _) => Outcome::Acknowledged(elements(key.0, &both[0])),
        (Err(error), _) => {
            let text = error.to_string();
            let is_refused = match error.kind() {
                ErrorKind::ConnectionRefused => true,
                ErrorKind::Other => is_refusal(&text),
                _ => false,
            };
            if is_refused { Outcome::Refused(text) } else { Outcome::Unknown(text) }
        }
    }
}

fn elements(kind: Kind, value: &Value) -> Vec<u8> {
    let element = |text: &Value| text.as_str().unwrap().parse().unwrap();
    let mut elements = match kind {
        _ if value.is_null() => Vec::new(),
        Kind::Counter => digits(value.to_string().trim_matches('"').parse().unwrap()),
        Kind::HyperLogLog => registers(value.as_str().unwrap()),
        Kind::Set | Kind::Geo => value.as_array().unwrap().iter().map(element).collect(),
        // HTTP has the fields under their id, and the Redis protocol after it.
        Kind::Stream => match value.as_object() {
            Some(entries) => entries.values().map(|fields| element(&fields[1])).collect(),
            None => value.as_array().unwrap().iter().map(|entry| element(&entry[1][1])).collect(),
        },
        Kind::Text => vec![element(value)],
    };
    elements.sort_unstable();
    elements
}

/// Returns the registers that are not 0 in the sparse string of a HyperLogLog.
fn registers(text: &str) -> Vec<u8> {
    let (mut used, mut next) = (Vec::new(), 0);
    // A long run of zeros follows the last element.
    for run in text.chars().skip(16).map(|run| run as u8).take_while(|run| run >> 6 != 1) {
        let len = 1 + if run < 64 { run } else { run & 3 };
        used.extend((next..next + len).filter(|_| run >= 64));
        next += len;
    }
    used
}
