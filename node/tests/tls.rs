//! Nodes and clients that use TLS.

mod common;

use std::io::{BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::{Data, Node, Redis, free_ports};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

type Stream = StreamOwned<ClientConnection, TcpStream>;

/// A certificate authority, with its own certificate in a file.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    file: String,
}

impl Authority {
    fn new(data: &Data, name: &str) -> Self {
        let mut params = CertificateParams::new([]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let file = data.at(name);
        std::fs::write(&file, issuer.pem()).unwrap();
        Authority { issuer, file }
    }

    /// Writes a certificate and its key into files. Returns their names.
    fn certify(&self, data: &Data, name: &str) -> [String; 2] {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(["localhost".into()]).unwrap();
        let files = ["cert", "key"].map(|kind| data.at(&format!("{name}.{kind}")));
        std::fs::write(&files[0], certificate.signed_by(&key, &self.issuer).unwrap().pem()).unwrap();
        std::fs::write(&files[1], key.serialize_pem()).unwrap();
        files
    }

    /// Connects as a client that trusts this authority.
    #[allow(deprecated, reason = "the node uses the same provider")]
    fn connect(&self, port: u16, identity: Option<&[String; 2]>) -> Stream {
        let mut trusted = RootCertStore::empty();
        trusted.add(self.issuer.der().clone()).unwrap();
        let provider = Arc::new(ring::default_provider());
        let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let client = client.unwrap().with_root_certificates(trusted);
        let client = match identity {
            None => client.with_no_client_auth(),
            Some([certificate, key]) => {
                let chain = vec![CertificateDer::from_pem_file(certificate).unwrap()];
                client.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(key).unwrap()).unwrap()
            }
        };
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let client = ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap());
        StreamOwned::new(client.unwrap(), stream)
    }

    fn redis(&self, port: u16, identity: Option<&[String; 2]>) -> Redis<Stream> {
        Redis(BufReader::new(self.connect(port, identity)))
    }

    /// Returns the body of an answer.
    fn get(&self, port: u16, path: &str) -> String {
        let answer = ask(self.connect(port, None), port, path);
        answer.split_once("\r\n\r\n").unwrap().1.trim_end().into()
    }
}

fn ask(mut stream: impl Read + Write, port: u16, path: &str) -> String {
    let request = format!("GET {path} HTTP/1.1\r\nHost: localhost:{port}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn options(redis: u16, [certificate, key]: &[String; 2]) -> Vec<String> {
    let redis = redis.to_string();
    ["--redis", &redis, "--tls-cert", certificate, "--tls-key", key].map(str::to_owned).into()
}

#[test]
fn clients_of_both_ports_are_served() {
    let (data, [port, redis]) = (Data::new("tls"), free_ports());
    let (authority, other) = (Authority::new(&data, "ca"), Authority::new(&data, "other"));
    let _node = Node::start_with(&data, port, &[], &options(redis, &authority.certify(&data, "node")));
    let mut client = authority.redis(redis, None);
    assert_eq!(client.ask("SET name Alice"), "+OK");
    assert_eq!(authority.get(port, "/v1/keys/name"), r#""Alice""#);

    // Many requests at once, with answers that are longer than all buffers together.
    (0..10_000).for_each(|_| client.send("INCR visits"));
    assert_eq!((0..10_000).map(|_| client.answer()).last().unwrap(), ":10000");
    let long = "x".repeat(20 << 20);
    assert_eq!(client.ask(&format!("SET long {long}")), "+OK");
    assert!(client.ask("MGET long long") == format!("[{long} {long}]"));
    assert!(authority.get(port, "/v1/keys/long").len() == long.len() + 2);
    assert_eq!([client.ask("QUIT"), client.line()], ["+OK", ""], "the end is announced");

    // A server with a certificate from another authority is refused.
    for port in [port, redis] {
        let error = other.connect(port, None).write_all(b"PING\r\n").unwrap_err();
        assert!(error.to_string().contains("UnknownIssuer"), "{error}");
    }
}

#[test]
fn clients_of_the_redis_port_show_a_certificate_if_there_is_an_authority() {
    let (data, [port, redis]) = (Data::new("tls-clients"), free_ports());
    let (authority, other) = (Authority::new(&data, "ca"), Authority::new(&data, "other"));
    let mut options = options(redis, &authority.certify(&data, "node"));
    options.extend(["--tls-ca".into(), authority.file.clone()]);
    let _node = Node::start_with(&data, port, &[], &options);
    let known = authority.certify(&data, "client");
    assert_eq!(authority.redis(redis, Some(&known)).ask("PING"), "+PONG");
    assert_eq!(authority.get(port, "/health/live"), "ok");
    for (identity, says) in [(None, "CertificateRequired"), (Some(other.certify(&data, "stranger")), "CA")] {
        let mut stream = authority.connect(redis, identity.as_ref());
        stream.conn.complete_io(&mut stream.sock).unwrap();
        let error = stream.read(&mut [0; 100]).unwrap_err();
        assert!(error.to_string().contains(says), "{error}");
    }
}

#[test]
fn nodes_replicate_over_https() {
    let (data, ports, redis) = (Data::new("tls-nodes"), free_ports::<4>(), free_ports::<4>());
    let (authority, other) = (Authority::new(&data, "ca"), Authority::new(&data, "other"));
    std::fs::write(data.at("secret"), "0123456789abcdef").unwrap();
    let start = |at: usize, authority: &Authority| {
        let mut options = options(redis[at], &authority.certify(&data, &format!("node{at}")));
        options.extend(["--secret".into(), data.at("secret"), "--tls-ca".into(), authority.file.clone()]);
        options.extend(ports[..3].iter().map(|port| format!("https://localhost:{port}")));
        Node::start_with(&data, ports[at], &[], &options)
    };
    let _nodes = [0, 1, 2].map(|at| start(at, &authority));
    let client = authority.certify(&data, "client");
    let mut first = authority.redis(redis[0], Some(&client));
    assert_eq!(first.ask("SET name Alice"), "+OK");
    assert_eq!(first.ask("WAIT 2 20000"), ":2");
    assert_eq!(authority.get(ports[1], "/replicate"), r#"{"name": "Alice"}"#);
    // This node forwards the request to another one.
    let path = format!("/v1/nodes/localhost:{}/keys/name", ports[1]);
    assert_eq!(authority.get(ports[0], &path), r#""Alice""#);

    let run = |args: &[&str]| {
        let output = Command::new(env!("CARGO_BIN_EXE_rejoin")).args(args).output().unwrap();
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    let address = format!("https://localhost:{}", ports[0]);
    let (code, text) = run(&["status", &address, "--tls-ca", &authority.file, "--wait", "20"]);
    assert!(code == Some(0) && text.contains("All 3 nodes have the same data"), "{text}");
    let (code, text) = run(&["backup", &address, &data.at("backup"), "--tls-ca", &authority.file]);
    assert_eq!(code, Some(0), "{text}");
    let (code, text) = run(&["status", &address, "--tls-ca", &other.file]);
    assert!(code == Some(1) && text.contains("unknown authority"), "{text}");
    let (_, text) = run(&["status", &address.replace("https", "http")]);
    assert!(text.contains("this port speaks HTTPS"), "{text}");

    // A node that trusts another authority stays alone: no connection in either direction succeeds.
    let _stranger = start(3, &other);
    let mut stranger = other.redis(redis[3], Some(&other.certify(&data, "client")));
    assert_eq!(stranger.ask("WAIT 1 500"), ":0");
    assert_eq!(stranger.ask("GET name"), "(nil)");
}

#[test]
fn a_client_without_tls_gets_an_error_that_names_the_reason() {
    let (data, [port, redis]) = (Data::new("tls-plain"), free_ports());
    let authority = Authority::new(&data, "ca");
    let _node = Node::start_with(&data, port, &[], &options(redis, &authority.certify(&data, "node")));
    let answer = ask(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap(), port, "/");
    assert!(answer.starts_with("HTTP/1.1 400 ") && answer.contains("this port speaks HTTPS"), "{answer}");
    let mut client = Redis::connect(redis);
    assert!(client.ask("PING").starts_with("-ERR this port speaks TLS"));
    assert_eq!(client.line(), "");
}

#[test]
fn the_password_is_found_in_a_full_record() {
    let (data, [port, redis]) = (Data::new("tls-record"), free_ports());
    let authority = Authority::new(&data, "ca");
    let mut options = options(redis, &authority.certify(&data, "node"));
    std::fs::write(data.at("password"), "tea").unwrap();
    options.extend(["--password".into(), data.at("password")]);
    let _node = Node::start_with(&data, port, &[], &options);
    let body = format!("\"{}\"", "x".repeat(50_000));
    let head =
        format!("Host: localhost:{port}\r\nAuthorization: Bearer tea\r\nContent-Length: {}", body.len());
    let mut stream = authority.connect(port, None);
    stream.write_all(format!("PUT /v1/keys/long HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut status = [0; 10];
    stream.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 2");

    let mut client = authority.redis(redis, None);
    let requests = format!("AUTH tea\r\n{}", "STRLEN long\r\n".repeat(5_000));
    client.0.get_mut().write_all(requests.as_bytes()).unwrap();
    assert_eq!((0..=5_000).map(|_| client.answer()).last().unwrap(), format!(":{}", body.len()));
}

#[test]
fn a_close_notify_behind_a_blocking_command_ends_the_wait() {
    let (data, [port, redis]) = (Data::new("tls-close"), free_ports());
    let authority = Authority::new(&data, "ca");
    let _node = Node::start_with(&data, port, &[], &options(redis, &authority.certify(&data, "node")));
    let mut client = authority.redis(redis, None);
    assert_eq!(client.ask("PING"), "+PONG");
    // Both records leave in one segment, and the socket stays open.
    let stream = client.0.get_mut();
    stream.conn.writer().write_all(b"BLPOP jobs 0\r\n").unwrap();
    stream.conn.send_close_notify();
    stream.conn.write_tls(&mut stream.sock).unwrap();
    assert_eq!(client.line(), "");
    let mut other = authority.redis(redis, None);
    assert_eq!(["RPUSH jobs sweep", "LLEN jobs"].map(|command| other.ask(command)), [":1", ":1"]);
}

#[test]
fn all_clients_of_a_burst_of_handshakes_are_served() {
    let (data, [port, redis]) = (Data::new("tls-burst"), free_ports());
    let authority = Authority::new(&data, "ca");
    let _node = Node::start_with(&data, port, &[], &options(redis, &authority.certify(&data, "node")));
    let mut clients: Vec<_> = (0..100).map(|_| authority.redis(redis, None)).collect();
    for stream in clients.iter_mut().map(|client| client.0.get_mut()) {
        stream.conn.write_tls(&mut stream.sock).unwrap();
    }
    assert!(clients.iter_mut().all(|client| client.ask("PING") == "+PONG"));
}

#[test]
fn a_renewed_certificate_needs_no_restart() {
    let (data, [port, redis]) = (Data::new("tls-renewed"), free_ports());
    let authority = Authority::new(&data, "ca");
    let _node = Node::start_with(&data, port, &[], &options(redis, &authority.certify(&data, "node")));
    let certificate = |port| {
        let mut stream = authority.connect(port, None);
        stream.conn.complete_io(&mut stream.sock).unwrap();
        stream.conn.peer_certificates().unwrap()[0].clone()
    };
    let mut before = authority.redis(redis, None);
    assert_eq!(before.ask("PING"), "+PONG");
    let [file, _] = authority.certify(&data, "node");
    let (renewed, begun) = (CertificateDer::from_pem_file(file).unwrap(), Instant::now());
    while [port, redis].map(certificate) != [renewed.clone(), renewed.clone()] {
        assert!(begun.elapsed() < Duration::from_secs(20));
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(before.ask("PING"), "+PONG", "connections go on");

    // With a damaged file, the node continues with the old certificate.
    std::fs::write(data.at("node.cert"), "tea").unwrap();
    std::thread::sleep(Duration::from_millis(1_500));
    assert_eq!([port, redis].map(certificate), [renewed.clone(), renewed]);
}
