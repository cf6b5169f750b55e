//! A client of the S3 protocol, which can also send requests that real ones do not.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime};

use ring::{digest, hmac};
use s3s::dto::{Timestamp, TimestampFormat};

/// The content of the file for `--s3-key`.
pub const KEYS: &str = "shop:the-secret-of-the-shop";

pub struct Answer<Body = Vec<u8>> {
    pub status: u16,
    pub head: String,
    pub body: Body,
}

impl Answer {
    /// Returns the contents of the XML elements with a name.
    pub fn elements(&self, name: &str) -> Vec<String> {
        let (text, tag) = (String::from_utf8_lossy(&self.body), format!("<{name}>"));
        text.split(&tag).skip(1).map(|rest| rest.split('<').next().unwrap().into()).collect()
    }
}

#[derive(Clone, Copy)]
pub struct S3(pub SocketAddr);

impl S3 {
    /// Sends a request such as `GET /shop?versions=`. Its parameters must be encoded and sorted.
    pub fn ask(self, request: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Answer> {
        self.send(&self.sign(request, headers, body.len()), body)
    }

    /// Returns the head of a request, with a signature over all its headers, and without the empty line.
    pub fn sign(self, request: &str, headers: &[(&str, &str)], len: usize) -> String {
        let (now, len, host) = (now(), len.to_string(), self.0.to_string());
        let defaults = [
            ("content-length", &*len),
            ("host", &host),
            ("x-amz-content-sha256", "UNSIGNED-PAYLOAD"),
            ("x-amz-date", &now),
        ];
        let headers: BTreeMap<&str, &str> = defaults.iter().chain(headers).copied().collect();
        let (names, signature) = signature(request, &headers, &now);
        let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        format!(
            "{request} HTTP/1.1\r\n{}authorization: AWS4-HMAC-SHA256 Credential=shop/{}, SignedHeaders={names}, Signature={signature}\r\n",
            lines.concat(),
            scope(&now)
        )
    }

    /// Returns the same for a presigned URL, which covers no header but `host`.
    pub fn presign(self, request: &str, len: usize) -> String {
        let (now, host) = (now(), self.0.to_string());
        let request = format!(
            "{request}?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=shop%2F{}&X-Amz-Date={now}&X-Amz-Expires=60&X-Amz-SignedHeaders=host",
            scope(&now).replace('/', "%2F")
        );
        let (_, signature) = signature(&request, &[("host", &*host)].into(), &now);
        format!("{request}&X-Amz-Signature={signature} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {len}\r\n")
    }

    pub fn send(self, head: &str, body: &[u8]) -> io::Result<Answer> {
        let Answer { status, head, body: mut rest } = self.begin(head, body)?;
        let len = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
        let mut body = vec![0; len.unwrap_or(0)];
        rest.read_exact(&mut body)?;
        Ok(Answer { status, head, body })
    }

    /// Sends a request, and reads only the head of its answer.
    pub fn begin(self, head: &str, body: &[u8]) -> io::Result<Answer<BufReader<TcpStream>>> {
        let mut stream = TcpStream::connect_timeout(&self.0, Duration::from_secs(2))?;
        stream.set_read_timeout(Some(Duration::from_secs(20)))?;
        stream.set_write_timeout(Some(Duration::from_secs(20)))?;
        // The node may answer before it has read everything.
        _ = stream.write_all(&[head.as_bytes(), b"\r\n", body].concat());
        let (mut body, mut head) = (BufReader::new(stream), String::new());
        while body.read_line(&mut head)? > 2 {}
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
        Ok(Answer { status: status.ok_or(io::ErrorKind::UnexpectedEof)?, head, body })
    }
}

fn now() -> String {
    let mut text = Vec::new();
    Timestamp::from(SystemTime::now()).format(TimestampFormat::DateTime, &mut text).unwrap();
    String::from_utf8_lossy(&text[..19]).replace(['-', ':'], "") + "Z"
}

fn scope(now: &str) -> String {
    format!("{}/us-east-1/s3/aws4_request", &now[..8])
}

/// Returns the list of the signed headers, and the signature of version 4.
fn signature(request: &str, headers: &BTreeMap<&str, &str>, now: &str) -> (String, String) {
    let (request, query) = request.split_once('?').unwrap_or((request, ""));
    let lines: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
    let names = headers.keys().copied().collect::<Vec<_>>().join(";");
    let payload = headers.get("x-amz-content-sha256").unwrap_or(&"UNSIGNED-PAYLOAD");
    let canonical =
        format!("{}\n{query}\n{}\n{names}\n{payload}", request.replace(' ', "\n"), lines.concat());
    let (scope, secret) = (scope(now), KEYS.replace("shop:", "AWS4").into_bytes());
    let text = format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{}", sha256(canonical.as_bytes()));
    let sign = |key: Vec<u8>, part: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().into()
    };
    (names, hex(&scope.split('/').chain([&*text]).fold(secret, sign)))
}

pub fn sha256(bytes: &[u8]) -> String {
    hex(digest::digest(&digest::SHA256, bytes).as_ref())
}

/// Returns the name of the file that has a content of at most one chunk.
pub fn chunk_name(bytes: &[u8]) -> String {
    hex(blake3::hash(bytes).as_bytes())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    })
}

/// Returns a content that a seed determines.
pub fn content(seed: u64, len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes
}

/// Returns the files of chunks in a data directory, finished or not.
pub fn chunk_files(data: impl AsRef<std::path::Path>) -> Vec<std::path::PathBuf> {
    let list =
        |directory| std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    list(data.as_ref().join("objects")).flat_map(list).collect()
}
