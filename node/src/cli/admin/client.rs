//! A small HTTP client, with which commands ask nodes.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio_rustls::rustls::ClientConfig;

use crate::config::Address;
use crate::server::read_password;
use crate::tls;

/// The timeout for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

// The files that a command needs to ask nodes with a password or a certificate.
#[derive(Debug, PartialEq, clap::Args)]
pub(super) struct Files {
    /// A file with the password of clients, if the nodes have one
    #[arg(long, value_name = "FILE")]
    password: Option<PathBuf>,
    /// The certificate of the authority (PEM) of nodes with `https://` addresses
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
}

impl Files {
    pub(super) fn read(&self) -> Result<Client, String> {
        let password = self.password.as_deref().map(read_password).transpose()?;
        let tls = self.tls_ca.as_deref().map(tls::client).transpose().map_err(|error| error.to_string())?;
        Ok(Client { password, tls })
    }
}

/// An HTTP client for requests to nodes.
pub(super) struct Client {
    password: Option<String>,
    /// The settings for TLS, if a certificate authority was named.
    tls: Option<Arc<ClientConfig>>,
}

impl Client {
    /// Sends a GET request. Returns the body of the answer. `timeout` is the longest pause between
    /// two parts of it.
    pub(super) fn get(
        &self,
        address: &Address,
        path: &str,
        timeout: Duration,
    ) -> Result<impl Read + use<>, String> {
        self.send(address, &format!("GET {path} HTTP/1.0\r\n"), "", timeout)
    }

    /// Sends JSON to a node. Returns the body of the answer.
    pub(super) fn post<T: serde::Serialize>(
        &self,
        address: &Address,
        path: &str,
        json: &T,
        timeout: Duration,
    ) -> Result<impl Read + use<T>, String> {
        let json = serde_json::to_string(json).map_err(|error| error.to_string())?;
        let length = json.len();
        let kind = "Content-Type: application/json";
        let head = format!("POST {path} HTTP/1.0\r\n{kind}\r\nContent-Length: {length}\r\n");
        self.send(address, &head, &json, timeout)
    }

    /// Sends a request by HTTP 1.0, in which the end of the connection ends the answer.
    fn send(
        &self,
        address: &Address,
        head: &str,
        body: &str,
        timeout: Duration,
    ) -> Result<impl Read + use<>, String> {
        let no_answer = |error: io::Error| match error.kind() {
            // A timeout is `WouldBlock` on Unix, and `TimedOut` on Windows.
            ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                format!("no answer within {} s", timeout.as_secs())
            }
            _ => format!("no answer: {error}"),
        };
        let stream = connect(address)?;
        stream.set_read_timeout(Some(timeout)).map_err(|error| error.to_string())?;
        let mut stream = tls::wrap(address, self.tls.as_ref(), stream).map_err(no_answer)?;
        let password = self.password.as_ref();
        let proof = password.map(|password| format!("Authorization: Bearer {password}\r\n"));
        let request = format!(
            "{head}Host: {}:{}\r\n{}\r\n{body}",
            address.host,
            address.port,
            proof.unwrap_or_default()
        );
        stream.write_all(request.as_bytes()).map_err(no_answer)?;
        let mut answer = BufReader::new(stream);
        let mut status = None;
        // A program that is not a node may send lines without an end, so their number and length
        // are bounded.
        for _ in 0..100 {
            let mut line = String::new();
            (&mut answer).take(10_000).read_line(&mut line).map_err(no_answer)?;
            match status {
                None if !line.starts_with("HTTP/") => break,
                None => status = Some(line.split(' ').nth(1).unwrap_or_default().to_owned()),
                Some(status) if line.trim_end().is_empty() => return check(&status, answer),
                Some(_) => {}
            }
        }
        Err("the program that answers there is not a node".into())
    }
}

fn connect(address: &Address) -> Result<TcpStream, String> {
    let found = (address.bare_host(), address.port)
        .to_socket_addrs()
        .map_err(|error| format!("no such host: {error}"))?;
    let mut problem = "no such host".to_owned();
    // A name may have an IPv4 and an IPv6 address, and the node listens on one of them.
    for one in found {
        match TcpStream::connect_timeout(&one, CONNECT_TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
                problem = "no node is running there".into();
            }
            Err(error) => problem = format!("no connection: {error}"),
        }
    }
    Err(problem)
}

fn check<R: Read>(status: &str, mut answer: R) -> Result<R, String> {
    match status {
        "200" | "204" => Ok(answer),
        "401" => Err("the node has another password: name its file with --password FILE".into()),
        "404" => Err("the program that answers there is not a node".into()),
        _ => {
            let mut body = Vec::new();
            // The other program may be anything, and its answer of any length.
            _ = answer.by_ref().take(1_000).read_to_end(&mut body);
            let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            if let Some(message) = problem["message"].as_str() {
                return Err(message.into());
            }
            Err(format!("refused with status {status}: {}", String::from_utf8_lossy(&body).trim()))
        }
    }
}
