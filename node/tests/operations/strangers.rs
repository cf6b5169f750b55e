//! Programs and users without the password.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::common::{Data, Node, Redis, free_ports, url};
use crate::log::{logged, start};
use crate::nodes::run;

const PASSWORD: &str = "tea";
const BEARER: &str = "Authorization: Bearer tea\r\n";

/// Writes a password to a file. Returns the path.
fn file(data: &Data, password: &str) -> String {
    fs::write(data.at(password), password).unwrap();
    data.at(password)
}

#[test]
fn password_without_secret() {
    let (data, [port, friend, open, wrong, called]) = (Data::new("password"), free_ports());
    let called = start(&data, called, &[]);
    let node = start(&data, port, &[&url(called.port), "--password", &file(&data, PASSWORD)]);
    assert_eq!(node.ask("PUT", "/v1/keys/card", BEARER, "4111").0, 204);
    let open = start(&data, open, &[&url(port)]);
    let wrong = start(&data, wrong, &[&url(port), "--password", &file(&data, "coffee")]);
    for stranger in [&called, &open] {
        logged(&data, stranger, "this node has neither");
        assert_eq!(stranger.all(), "{}");
    }
    logged(&data, &wrong, "it does not know the secret");
    assert_eq!(wrong.ask("GET", "/replicate", "Authorization: Bearer coffee\r\n", "").2, "{}");

    let friend = start(&data, friend, &[&url(port), "--password", &file(&data, PASSWORD)]);
    logged(&data, &friend, "peer connected");
    while friend.ask("GET", "/v1/keys/card", BEARER, "").2 != "4111" {
        assert!(!logged(&data, &friend, "").contains("peer disconnected"));
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
#[cfg(unix)]
fn files_are_readable_by_all() {
    use std::os::unix::fs::PermissionsExt;

    let (data, [port]) = (Data::new("modes"), free_ports());
    let [existing, backup, restored] = ["existing", "backup", "restored"].map(|name| data.at(name));
    fs::create_dir(&existing).unwrap();
    let node =
        Node::start_in(&existing, port, &[], &["--shards", "4", "--keep-history", "1"].map(Into::into));
    node.put("card", "4111");
    run(&["backup", &url(port), &backup]);
    run(&["restore", &backup, &restored]);
    let files = [&existing, &restored].into_iter().flat_map(|directory| fs::read_dir(directory).unwrap());
    for path in files.map(|file| file.unwrap().path()).chain([&existing, &backup, &restored].map(Into::into))
    {
        let mode = fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{path:?}");
    }
}

/// Starts a node with the password. Also returns its Redis port, and a client that has sent it.
fn guarded(data: &Data) -> (Node, u16, Redis) {
    let [port, redis] = free_ports();
    let node = start(data, port, &["--password", &file(data, PASSWORD), "--redis", &redis.to_string()]);
    let mut client = Redis::connect(redis);
    assert_eq!(client.ask("AUTH tea"), "+OK");
    (node, redis, client)
}

/// Connects, and sends as much as the system takes at once.
fn flood(port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    stream.set_nonblocking(true).unwrap();
    _ = stream.write(bytes);
    stream.set_nonblocking(false).unwrap();
    stream
}

fn assert_ends(mut stream: TcpStream) {
    stream.set_read_timeout(Some(Duration::from_secs(25))).unwrap();
    let end = io::copy(&mut stream, &mut io::sink());
    assert!(!end.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock));
}

#[test]
#[cfg(target_os = "linux")]
fn strangers_fill_memory() {
    let data = Data::new("strangers");
    let (node, redis, mut client) = guarded(&data);
    let before = crate::budget::peak(&node);
    let link = "GET /v1/link HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: rejoin-link\r\n\r\n";
    let floods = [
        (redis, "a\n".repeat(50_000)),
        (redis, format!("*10\r\n{}", format!("$16000\r\n{}\r\n", "a".repeat(16_000)).repeat(9))),
        (node.port, format!("GET / HTTP/1.1\r\nHost: {}", "a".repeat(300_000))),
        (node.port, link.into()),
    ];
    let strangers: Vec<_> =
        floods.iter().cycle().take(120).map(|(port, text)| flood(*port, text.as_bytes())).collect();
    assert_eq!(node.ask("PUT", "/v1/keys/large", BEARER, &"1".repeat(500_000)).0, 204);
    strangers.into_iter().for_each(assert_ends);
    assert_eq!(client.ask("STRLEN large"), ":500000");
    assert!(crate::budget::peak(&node) < before + 20);
}

#[test]
fn strangers_displace_each_other_and_no_client() {
    let data = Data::new("displaced");
    let (node, redis, mut client) = guarded(&data);
    for port in [redis, node.port] {
        let begun = Instant::now();
        let mut strangers: Vec<_> = (0..513).map(|_| flood(port, b"")).collect();
        assert_eq!(Redis::connect(redis).ask("AUTH tea"), "+OK");
        assert_eq!(node.ask("GET", "/v1/keys", BEARER, "").0, 200);
        assert_ends(strangers.remove(0));
        assert!(begun.elapsed() < Duration::from_secs(10), "this was the timeout");
    }
    assert_eq!(client.ask("PING"), "+PONG");
}

#[test]
fn forwarding_reaches_any_host() {
    let (data, [port]) = (Data::new("forwarding"), free_ports());
    let (node, ..) = guarded(&data);
    let (program, (sender, requests)) =
        (TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap(), mpsc::channel());
    let other = program.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in program.incoming().flatten() {
            let mut request = [0; 2_000];
            let len = stream.read(&mut request).unwrap_or_default();
            _ = sender.send(String::from_utf8_lossy(&request[..len]).into_owned());
            _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 0\r\n\r\n");
        }
    });
    let admit = format!(r#"{{"admit": "{}", "yes": true}}"#, url(other));
    assert_eq!(node.ask("POST", "/v1/members", BEARER, &admit).0, 200);
    let get =
        |port: u16, path: &str| node.ask("GET", &format!("/v1/nodes/localhost:{port}/{path}"), BEARER, "");
    assert_eq!(get(other, "keys/a").0, 502);
    assert!(
        requests
            .try_iter()
            .all(|request| request.starts_with("GET /v1/link ") && !request.contains(PASSWORD))
    );

    let member = start(&data, port, &[&url(node.port), "--password", &file(&data, PASSWORD)]);
    assert_eq!(member.ask("PUT", "/v1/keys/a", BEARER, "1").0, 204);
    logged(&data, &node, "peer connected");
    let (status, head, _) = get(port, "keys/a");
    assert!(status == 200 && head.contains("sandbox"), "{head}");
    for path in ["backup", "status", "../metrics", "keys/../backup", "keys/%2e%2e%2fbackup", "nodes/here"] {
        assert_eq!(get(port, path).0, 404, "{path}");
    }
}

#[test]
fn doors_are_shut() {
    let data = Data::new("doors");
    let (node, redis, mut client) = guarded(&data);
    let api: serde_json::Value =
        serde_json::from_str(&node.ask("GET", "/openapi.json", BEARER, "").2).unwrap();
    let foreign = format!("{BEARER}Origin: http://evil.example\r\n");
    for (path, methods) in
        api["paths"].as_object().unwrap().iter().filter(|(path, _)| !path.contains("health"))
    {
        for method in methods.as_object().unwrap().keys().filter(|name| *name != "parameters") {
            let status = |head| node.ask(&method.to_uppercase(), &path.replace(['{', '}'], ""), head, "").0;
            // The hub checks tokens and origins itself, and this node has none.
            let expected = if path == "/sync" { [404, 403] } else { [401, 403] };
            assert_eq!([status(""), status(&foreign)], expected, "{method} {path}");
        }
    }
    for path in ["/health/../metrics", "/health/%2e%2e/metrics", "/v1/link/../keys", "/v1/link?/../keys"] {
        assert!(node.ask("GET", path, "", "").0 >= 400, "{path}");
    }
    for name in client.ask("COMMAND LIST").trim_matches(['[', ']']).split(' ') {
        let mut stranger = Redis::connect(redis);
        for count in (0..5).filter(|_| !["quit", "reset"].contains(&name)) {
            assert!(stranger.ask(&format!("{name}{}", " k".repeat(count))).starts_with('-'), "{name}");
        }
    }
    // A browser can be made to send this.
    client.0.get_mut().write_all(b"POST / HTTP/1.1\r\nHost: a\r\n\r\nSET forged 1\r\n").unwrap();
    assert_ends(client.0.into_inner());
    assert_eq!(node.ask("GET", "/v1/keys/forged", BEARER, "").0, 404);
}

#[test]
fn a_member_cannot_direct_requests_to_another_program() {
    let (data, [port]) = (Data::new("advertised"), free_ports());
    let (node, ..) = guarded(&data);
    let program = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let other = program.local_addr().unwrap().port();
    let options = [&url(node.port), "--password", &file(&data, PASSWORD), "--advertise", &url(other)];
    let _member = start(&data, port, &options);
    logged(&data, &node, "peer connected");
    let listening = std::thread::spawn(move || {
        let mut request = [0; 2_000];
        let len = program.accept().unwrap().0.read(&mut request).unwrap();
        String::from_utf8_lossy(&request[..len]).into_owned()
    });
    assert_eq!(node.ask("GET", &format!("/v1/nodes/localhost:{other}/keys/a"), BEARER, "").0, 502);
    assert!(listening.join().unwrap().starts_with("GET /v1/link "));
}

#[test]
fn passwords_are_neither_logged_nor_shown() {
    let (data, [port, redis]) = (Data::new("leaks"), free_ports());
    fs::write(data.at("password"), "hunter2").unwrap();
    let options = ["--password", &data.at("password"), "--redis", &redis.to_string(), "--log-level", "trace"];
    let node = start(&data, port, &options);
    let [mut monitor, mut client] = [(); 2].map(|()| Redis::connect(redis));
    assert_eq!([monitor.ask("AUTH hunter2"), monitor.ask("MONITOR")], ["+OK"; 2]);
    let commands = [
        "AUTH hunter2",
        "CONFIG SET slowlog-log-slower-than 0",
        "AUTH default hunter2",
        "AUTH hunter2x",
        "HELLO 2 AUTH default hunter2",
        "CONFIG SET requirepass hunter2",
        "SLOWLOG GET",
        "CONFIG GET *",
        "INFO everything",
        "ECHO end",
    ];
    let mut shown = commands.map(|command| client.ask(command)).concat();
    shown.extend(std::iter::repeat_with(|| monitor.line()).take_while(|line| !line.contains("end")));
    shown += &node.ask("GET", "/v1/status", "Authorization: Bearer hunter2\r\n", "").2;
    shown += &crate::nodes::rejoin(&["serve", "nats://user:hunter2@localhost:4222"]).1;
    shown += &logged(&data, &node, "listening");
    assert!(!shown.contains("hunter2"), "{shown}");
}
