//! Nodes as processes, tested with HTTP and Redis clients.

mod common;

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common::{Data, Node, Redis, free_ports, with_redis};

/// This is the usual example of eventual consistency.
#[test]
fn three_nodes_take_writes_offline_and_agree_when_connected() {
    let (data, ports) = (Data::new("three"), free_ports::<3>());
    let start = |port| Node::start(&data, port, &ports);
    let [one, two, three] = ports.map(start);
    one.write("name", r#""Alice""#);
    for node in [&two, &three] {
        node.expect("/replicate", r#"{"name": "Alice"}"#);
    }

    // One node is down, and catches up when it returns.
    three.kill();
    two.write("name", r#""Bob""#);
    two.write("city", r#"{"name": "Lyon", "at": [45.75, 4.85]}"#);
    let all = r#"{"city": {"name": "Lyon", "at": [45.75, 4.85]}, "name": "Bob"}"#;
    one.expect("/replicate", all);
    let three = start(ports[2]);
    three.expect("/replicate", all);

    // Two nodes that are not connected write the same key. Later the later write wins on both, and
    // the other one is still readable.
    [one, two, three].into_iter().for_each(Node::kill);
    let [one, two] =
        [ports[0], ports[1]].map(|port| Node::start_with(&data, port, &[], &["--no-discovery".into()]));
    one.write("name", r#""Carol""#);
    std::thread::sleep(Duration::from_millis(5));
    two.write("name", r#""Dan""#);
    one.expect("/v1/keys/name", r#""Carol""#);
    one.kill();
    let one = Node::start(&data, ports[0], &ports);
    for node in [&one, &two] {
        node.expect_that("/v1/siblings/name", |siblings| {
            siblings.starts_with(r#"[{"value": "Dan""#) && siblings.contains(r#""Carol""#)
        });
        node.expect("/v1/keys/name", r#""Dan""#);
    }
}

#[test]
fn a_write_over_an_etag_replaces_only_what_was_read() {
    let (data, [port]) = (Data::new("etag"), free_ports());
    let node = Node::start(&data, port, &[]);
    assert_eq!(node.ask("PUT", "/v1/keys/a/b%20c", "", "1").0, 204);
    let (status, head, body) = node.ask("GET", "/v1/keys/a/b%20c", "", "");
    assert_eq!((status, &*body), (200, "1"));
    let etag = head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap();
    let if_match = format!("If-Match: {etag}\r\n");
    assert_eq!(node.ask("PUT", "/v1/keys/a/b%20c", &if_match, "2").0, 204);
    let (_, head, _) = node.ask("PUT", "/v1/keys/a/b%20c", &if_match, "9");
    let own = format!("If-Match: {}\r\n", head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap());
    assert_eq!(node.ask("PUT", "/v1/keys/a/b%20c", &own, "3").0, 204);
    assert!(node.ask("GET", "/v1/keys/a/b%20c", "", "").1.contains("rejoin-siblings: 2"));
    let siblings = node.get("/v1/siblings/a/b%20c");
    assert!(siblings.contains(r#""value": 2"#) && siblings.contains(r#""value": 3"#), "{siblings}");
    assert_eq!(node.ask("DELETE", "/v1/keys/a/b%20c", "", "").0, 204);
    assert_eq!(node.ask("GET", "/v1/keys/a/b%20c", "", "").0, 404);
}

#[test]
fn bad_requests_get_a_clear_answer_and_the_next_one_is_served() {
    let (data, [port]) = (Data::new("bad"), free_ports());
    let node = Node::start(&data, port, &[]);
    let long = format!("/v1/keys/{}", "k".repeat(2_000));
    let large = format!(r#"{{"key": "a", "value": "{}"}}"#, "x".repeat(2 << 20));
    for (method, path, head, body, status) in [
        ("POST", "/write", "", "{", 400),
        ("POST", "/write", "", r#"{"key": "a"}"#, 422),
        ("POST", "/write", "Content-Type: text/plain\r\n", "", 415),
        ("POST", "/write", "", &large, 413),
        ("GET", &long, "", "", 414),
        ("PUT", "/v1/keys/a", "If-Match: \"zz\"\r\n", "1", 400),
        ("GET", "/nowhere", "", "", 404),
        ("GET", "/v1/link", "", "", 426),
        ("GET", "/replicate", "Host: example.org\r\n", "", 403),
        ("POST", "/write", "Origin: http://example.org\r\n", r#"{"key": "a", "value": 1}"#, 403),
    ] {
        let (found, _, answer) = node.ask(method, path, head, body);
        assert_eq!(found, status, "{method} {path}: {answer}");
        assert!(answer.starts_with(r#"{"status":"error","message":"#), "{answer}");
    }
    let mut half = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    half.write_all(b"POST /write HTTP/1.1\r\nHost: lo").unwrap();
    node.write("a", "1");
    assert_eq!(node.get("/replicate"), r#"{"a": 1}"#);
}

/// Service managers send this signal to stop a service. Open connections must not delay the end of
/// the node.
#[cfg(unix)]
#[test]
fn a_node_that_is_told_to_stop_ends_and_closes_its_folder() {
    let (data, [port, redis]) = (Data::new("stopped"), free_ports());
    let (mut node, mut client) = with_redis(&data, port, redis, &[]);
    assert_eq!(client.ask("SET name Alice"), "+OK");
    node.signal("-TERM");
    assert_eq!(node.process.wait().unwrap().code(), Some(0));
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    assert_eq!(client.ask("GET name"), "Alice");
}

#[test]
fn a_port_or_a_directory_in_use_is_named() {
    let (data, [port, other]) = (Data::new("used"), free_ports());
    let _node = Node::start(&data, port, &[]);
    let run = |port: u16, directory: u16| {
        let data = data.0.join(directory.to_string());
        let output = Command::new(env!("CARGO_BIN_EXE_rejoin"))
            .arg("serve")
            .arg(port.to_string())
            .arg("--data")
            .arg(data)
            .output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8(output.stderr).unwrap()
    };
    assert!(run(port, other).contains(&format!("port {port} is in use")));
    assert!(run(other, port).contains("is in use by another node"));
}

#[test]
fn options_come_from_a_file_and_those_of_the_command_line_replace_them() {
    let (data, [port, redis, other]) = (Data::new("config"), free_ports());
    let file = data.at("node.toml");
    std::fs::write(&file, format!("port = 1\nredis = {redis}\ndurability = \"none\"\n")).unwrap();
    let options = ["--config".into(), file.clone()];
    let node = Node::start_with(&data, port, &[], &options);
    assert_eq!(Redis::connect(redis).ask("SET name Alice"), "+OK");
    node.kill();
    let _node =
        Node::start_with(&data, port, &[], &[&options[..], &["--redis".into(), other.to_string()]].concat());
    assert_eq!(Redis::connect(other).ask("GET name"), "(nil)");

    std::fs::write(&file, "\nprot = 5000").unwrap();
    let output =
        Command::new(env!("CARGO_BIN_EXE_rejoin")).args(["serve", "--config", &file]).output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(text.contains("node.toml: line 2, `prot = 5000`: unknown field `prot`"), "{text}");
}

#[test]
fn the_latency_of_each_request_is_recorded() {
    let (data, [port, redis]) = (Data::new("latency"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let count = |protocol: &str| -> u64 {
        let name = format!("rejoin_{protocol}_request_duration_seconds_count ");
        node.get("/metrics").lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
    };
    let before = count("redis");
    // The wait of a blocking command is no latency, but the requests before it in a pipeline count.
    let requests = "SET a 1\r\n".repeat(10) + "BLPOP list 0.1\r\n";
    client.0.get_mut().write_all(requests.as_bytes()).unwrap();
    (0..10).for_each(|_| assert_eq!(client.answer(), "+OK"));
    client.answer();
    assert_eq!(count("redis") - before, 10);
    assert_eq!(client.ask("DEBUG SLEEP 0"), "+OK");
    let before = count("http");
    node.get("/v1/keys/a");
    // The first scrape is a request as well.
    assert_eq!(count("http") - before, 2);
    let (_, head, text) = node.ask("GET", "/metrics", "Accept: application/openmetrics-text\r\n", "");
    assert!(head.contains("application/openmetrics-text") && text.trim_end().ends_with("# EOF"), "{head}");
}

#[test]
fn the_command_line_describes_itself() {
    let run = |args: &[&str]| Command::new(env!("CARGO_BIN_EXE_rejoin")).args(args).output().unwrap();
    for (args, says) in [
        (&[][..], "Usage: rejoin"),
        (&["completions", "bash"], "--keep-history"),
        (&["completions", "fish"], "relaxed"),
        (&["man"], ".TH rejoin 1"),
    ] {
        let output = run(args);
        assert!(
            output.status.success() && String::from_utf8_lossy(&output.stdout).contains(says),
            "{args:?}"
        );
    }
    let data = Data::new("man");
    assert!(run(&["man", "--dir", &data.at("man1")]).status.success());
    assert!(std::fs::read_to_string(data.at("man1/rejoin-serve.1")).unwrap().contains("durability"));
    // The message may end up in a log.
    let error = String::from_utf8(run(&["serve", "5000", "nats://user:hidden@here:4222"]).stderr).unwrap();
    assert!(error.contains("here:4222") && !error.contains("hidden"), "{error}");
    let error = String::from_utf8(run(&["serve", "--config", "/a@b/c.toml"]).stderr).unwrap();
    assert!(error.contains("/a@b/c.toml"), "{error}");
}

#[test]
fn redis_commands_answer_as_in_redis() {
    let (data, [port, redis]) = (Data::new("redis"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    for (command, answer) in [
        ("PING", "+PONG"),
        ("SET name Alice", "+OK"),
        ("get name", "Alice"),
        ("GET nobody", "(nil)"),
        ("SET name Bob NX", "(nil)"),
        ("SET name Bob XX GET", "Alice"),
        ("SETNX name Carol", ":0"),
        ("MSET a 1 b 2", "+OK"),
        ("MGET a nobody b", "[1 (nil) 2]"),
        ("INCR a", ":2"),
        ("INCRBY a 40", ":42"),
        ("DECRBY a 2", ":40"),
        ("GET a", "40"),
        ("STRLEN a", ":2"),
        ("INCR name", "-ERR value is not an integer or out of range"),
        ("SET a 9223372036854775807", "+OK"),
        ("INCR a", "-ERR increment or decrement would overflow"),
        ("INCR visits", ":1"),
        ("DECR visits", ":0"),
        ("GET visits", "0"),
        ("EXISTS a a nobody", ":2"),
        ("TYPE a", "+string"),
        ("TTL a", ":-1"),
        ("TTL nobody", ":-2"),
        ("SET seat taken EX 60", "+OK"),
        ("TTL seat", ":60"),
        ("INCR seat", "-ERR value is not an integer or out of range"),
        ("PERSIST seat", ":1"),
        ("TTL seat", ":-1"),
        ("EXPIRE seat 100", ":1"),
        ("SET seat free KEEPTTL", "+OK"),
        ("TTL seat", ":100"),
        ("SET seat taken", "+OK"),
        ("TTL seat", ":-1"),
        ("EXPIRE seat 0", ":1"),
        ("EXISTS seat", ":0"),
        ("SET seat x EX 0", "-ERR invalid expire time in 'set' command"),
        ("PSETEX seat 9223372036854775807 x", "-ERR invalid expire time in 'psetex' command"),
        ("SET seat x EX 5 PX 5", "-ERR syntax error"),
        ("KEYS *i*", "[visits]"),
        ("SCAN 0 MATCH n* COUNT 10", "[0 [name]]"),
        ("DBSIZE", ":4"),
        ("GETDEL b", "2"),
        ("DEL a b name name", ":2"),
        ("GET", "-ERR wrong number of arguments for 'get' command"),
        ("INCRBYFLOAT price 0.1", "0.1"),
        ("INCRBYFLOAT price 0.2", "0.3"),
        ("DEL price", ":1"),
        ("HSET user name Ada age 36", ":2"),
        ("HINCRBY user age 1", ":37"),
        ("HGETALL user", "[age 37 name Ada]"),
        ("SADD tags b a b", ":2"),
        ("SMEMBERS tags", "[a b]"),
        ("ZADD board 2 ada 1 ben", ":2"),
        ("ZINCRBY board 2 ben", "3"),
        ("ZRANGE board 0 -1 WITHSCORES", "[ada 2 ben 3]"),
        ("RPUSH queue a b c", ":3"),
        ("LPOP queue", "a"),
        ("LRANGE queue 0 -1", "[b c]"),
        ("SORT queue BY nosort DESC", "[c b]"),
        ("RPUSH alone x", ":1"),
        ("EXPIRE alone 100", ":1"),
        ("LMOVE alone alone LEFT RIGHT", "x"),
        ("TTL alone", ":100"),
        ("DEL alone", ":1"),
        ("SHUTDOWN ABORT", "-ERR No shutdown in progress."),
        ("GET queue", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("MULTI", "+OK"),
        ("INCR visits", "+QUEUED"),
        ("EXEC", "[:1]"),
        ("SET visits 0", "+OK"),
        ("DEL user tags board queue", ":4"),
    ] {
        assert_eq!(client.ask(command), answer, "{command}");
    }
    assert!(client.ask("JSON.GET a").starts_with("-ERR unknown command 'JSON.GET'"));
    for wrong in ["OBJECT COLOUR k", "XGROUP DESTROY k"] {
        let answers = ["MULTI", "SET k a", wrong, "EXEC"].map(|command| client.ask(command));
        assert!(answers[3].starts_with("-EXECABORT"), "{answers:?}");
    }

    // Requests may arrive all at once. The same data can be read over HTTP.
    (0..1_000).for_each(|_| client.send("INCR visits"));
    assert_eq!((0..1_000).map(|_| client.answer()).last().unwrap(), ":1000");
    assert_eq!(node.get("/replicate"), r#"{"visits": "1000"}"#);
    client.0.get_mut().write_all(b"*1\r\n$999999999\r\n").unwrap();
    assert_eq!(
        (client.answer(), client.line()),
        ("-ERR Protocol error: invalid bulk length".into(), String::new())
    );
}

#[test]
fn monitors_see_requests_without_passwords() {
    let (data, [port, redis]) = (Data::new("monitor"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    let mut monitor = Redis::connect(redis);
    assert_eq!(monitor.ask("MONITOR"), "+OK");
    for command in ["SET name a\"\n\u{1}", "MULTI", "GET name", "EXEC", "CONFIG GET save", "AUTH default tea"]
    {
        client.ask(command);
    }
    client.ask("HELLO 2 AUTH default tea SETNAME me");
    for end in [
        r#"] "SET" "name" "a\"\n\x01""#,
        r#"] "MULTI""#,
        r#"] "GET" "name""#,
        r#"] "EXEC""#,
        r#"] "AUTH" "(redacted)" "(redacted)""#,
        r#"] "HELLO" "2" "AUTH" "(redacted)" "(redacted)" "SETNAME" "me""#,
    ] {
        let line = monitor.line();
        assert!(line.starts_with('+') && line.contains(" [0 127.0.0.1:") && line.ends_with(end), "{line}");
    }
    // A monitor that does not read is disconnected.
    let text = "x".repeat(10 << 20);
    (0..8).for_each(|_| drop(client.ask(&format!("SET name {text}"))));
    assert!(client.ask("INFO clients").contains("connected_clients:1\r"), "{}", client.ask("CLIENT LIST"));
}

#[test]
fn slow_requests_are_kept() {
    let (data, [port, redis]) = (Data::new("slow"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    client.ask("SET name Alice");
    client.ask("CLIENT SETNAME me");
    assert_eq!(client.ask("SLOWLOG LEN"), ":0");
    // Idle time does not make a request slow.
    std::thread::sleep(Duration::from_millis(50));
    assert_eq!([client.ask("PING"), client.ask("SLOWLOG LEN")], ["+PONG", ":0"]);
    client.ask("CONFIG SET slowlog-log-slower-than 0");
    client.ask("AUTH tea");
    client.ask("GET name");
    client.ask("CONFIG SET slowlog-log-slower-than -1");
    client.ask("GET name");
    let entries = client.ask("SLOWLOG GET 2");
    let (first, second) = entries[1..entries.len() - 1].split_once("] [").unwrap();
    let fields: Vec<&str> = first.split(' ').collect();
    assert!(fields[0] == "[:2" && fields[1].len() == 11 && fields[3..5] == ["[GET", "name]"], "{entries}");
    assert!(fields[5].starts_with("127.0.0.1:") && fields[6] == "me", "{entries}");
    assert!(second.contains("[AUTH (redacted)]"), "{entries}");
    assert_eq!(client.ask("SLOWLOG LEN"), ":3");
    client.ask("CONFIG SET slowlog-max-len 1");
    // One wrong value leaves all settings as they were.
    assert!(client.ask("CONFIG SET slowlog-max-len 0 maxmemory x").starts_with("-ERR CONFIG SET failed"));
    assert_eq!([client.ask("SLOWLOG LEN"), client.ask("SLOWLOG RESET")], [":1", "+OK"]);
    assert_eq!(client.ask("SLOWLOG GET -1"), "[]");
    assert!(client.ask("SLOWLOG GET -2").starts_with("-ERR count should be"));
}

/// Short requests with large answers, and clients that leave in the middle of a request, must not
/// slow down the others.
#[test]
fn clients_that_misbehave_are_stopped_and_forgotten() {
    let (data, [port, redis]) = (Data::new("misbehave"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let request = |words: &str| {
        let words: Vec<&str> = words.split(' ').collect();
        let parts: Vec<String> = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
        format!("*{}\r\n{}", words.len(), parts.concat())
    };
    let much = request("BLPOP nothing 0") + &request("SET a 1").repeat(100_000);
    for input in ["*1\r\n", "*2\r\n$3\r\nGET\r\n$5\r\na", &request("CLIENT REPLY OFF"), &much] {
        for _ in 0..10 {
            // With much input, the node may have closed the connection before everything was sent.
            _ = Redis::connect(redis).0.get_mut().write_all(input.as_bytes());
        }
    }
    let begun = Instant::now();
    while !client.ask("INFO clients").contains("connected_clients:1\r") {
        assert!(begun.elapsed() < Duration::from_secs(20), "{}", client.ask("CLIENT LIST"));
        std::thread::sleep(Duration::from_millis(20));
    }
    // An idle client notices at once that it was disconnected.
    let mut idle = Redis::connect(redis);
    let id = idle.ask("CLIENT ID");
    assert_eq!(client.ask(&format!("CLIENT KILL ID {}", id.trim_start_matches(':'))), ":1");
    assert_eq!(idle.line(), "");

    // Requests that have arrived are carried out, even if the client has closed its side.
    let mut last = Redis::connect(redis);
    last.0.get_mut().write_all(b"SET a 1\r\nGET a\r\n").unwrap();
    last.0.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!([last.answer(), last.answer(), last.line()], ["+OK", "1", ""]);

    client.ask("SETRANGE big 20000000 x");
    assert_eq!(
        client.ask(&format!("MGET{}", " big".repeat(1_000))),
        "-OOM the request or its answer needs more memory than is free for requests"
    );
    client.ask("RPUSH list g g g g g g g g g g g g g g g g g g g g g g g g g g g g g g");
    assert_eq!(
        client.ask("SORT list BY nothing GET bi*"),
        "-OOM the request or its answer needs more memory than is free for requests"
    );
    // A key that is named many times is combined only once.
    client.ask("SADD set a b");
    for (command, answer) in [("SUNION", "[a b]"), ("SINTER", "[a b]"), ("SDIFF", "[]")] {
        assert_eq!(client.ask(&format!("{command}{}", " set".repeat(100))), answer);
    }
    // `EXEC` ends the transaction, even if its own arguments are wrong.
    assert_eq!(client.ask("MULTI"), "+OK");
    assert!(client.ask("EXEC now").starts_with("-EXECABORT"));
    assert_eq!(client.ask("PING"), "+PONG");
    drop(node);
}

#[test]
fn a_key_expires_on_all_nodes_and_additions_on_two_nodes_add_up() {
    let (data, [one, two, first, second]) = (Data::new("expiry"), free_ports());
    let (one, mut here) = with_redis(&data, one, first, &[two]);
    let (_two, mut there) = with_redis(&data, two, second, &[one.port]);
    assert_eq!(here.ask("SET page old PX 100"), "+OK");
    assert_eq!(here.ask("SET cached page EX 1000"), "+OK");
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": 0"#));
    let begun = Instant::now();
    while there.ask("GET cached") != "page" {
        assert!(begun.elapsed() < Duration::from_secs(30), "the write arrives");
    }
    let both = [&mut here, &mut there].map(|client| (0..10).map(|_| client.ask("INCR visits")).last());
    assert!(both.iter().flatten().all(|count| count.starts_with(':')));
    let begun = Instant::now();
    while here.ask("GET visits") != "20"
        || there.ask("GET visits") != "20"
        || there.ask("GET page") != "(nil)"
    {
        assert!(begun.elapsed() < Duration::from_secs(30));
    }
}

/// The node that answers a read must have every write that a majority has confirmed.
#[test]
fn a_quorum_sees_what_another_quorum_has_written() {
    let (data, [a, b, c, ra, rb, rc]) = (Data::new("quorum"), free_ports());
    let start = |port, redis| with_redis(&data, port, redis, &[a, b, c]);
    let (one, mut first) = start(a, ra);
    assert_eq!(first.ask("REJOIN.CONSISTENCY quorum 300"), "+quorum");
    assert!(first.ask("SET name Ada").starts_with("-NOQUORUM nothing was done"), "two nodes are missing");
    let (two, mut second) = start(b, rb);
    let (three, mut third) = start(c, rc);
    for client in [&mut first, &mut second, &mut third] {
        client.ask("REJOIN.CONSISTENCY quorum 20000");
    }
    for round in 0..50 {
        assert_eq!(first.ask(&format!("SET name {round}")), "+OK");
        assert_eq!(second.ask("GET name"), round.to_string());
        assert_eq!(second.ask("INCR count"), format!(":{}", 2 * round + 1));
        assert_eq!(third.ask("INCR count"), format!(":{}", 2 * round + 2));
    }
    assert_eq!([first.ask("WAIT 2 20000"), first.ask("WAITAOF 1 2 20000")], [":2", "[:1 :2]"]);
    assert_eq!(first.ask("SCAN 0 COUNT 1000"), "[0 [count name]]");

    // Two of three nodes are enough for `quorum`, but not for `all`.
    two.kill();
    assert_eq!(third.ask("GET name"), "49");
    assert_eq!(first.ask("SET name Ben"), "+OK");
    assert_eq!(third.ask("GET name"), "Ben");
    first.ask("REJOIN.CONSISTENCY all 300");
    let refused = first.ask("SET name Eve");
    assert!(
        refused.starts_with("-NOQUORUM nothing was done: 2 of 3 nodes") && refused.contains(&b.to_string())
    );
    first.ask("REJOIN.CONSISTENCY one");
    assert_eq!(first.ask("GET name"), "Ben");
    first.ask("RESET");
    first.ask("REJOIN.CONSISTENCY quorum");
    assert_eq!(first.ask("GET name"), "Ben", "the client waits for the other nodes again");

    assert_eq!(one.ask("PUT", "/v1/keys/name?consistency=quorum", "", r#""Dan""#).0, 204);
    assert_eq!(three.ask("GET", "/v1/keys/name?consistency=quorum", "", "").2, r#""Dan""#);
    let (status, _, answer) = three.ask("GET", "/v1/keys/name?consistency=all&timeout_ms=300", "", "");
    assert!(status == 504 && answer.contains("nothing was done: 2 of 3 nodes"), "{answer}");
}

#[test]
fn nodes_with_a_secret_connect_only_with_nodes_that_know_it() {
    let (data, [a, b, c, ra, rb, rc]) = (Data::new("secret"), free_ports());
    let secret = |name: &str, text: &str| {
        let path = data.0.join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let (right, wrong) = (secret("right", "0123456789abcdef\n"), secret("wrong", "fedcba9876543210"));
    let start = |port, redis: u16, secret: &String| {
        let options = ["--redis".into(), redis.to_string(), "--secret".into(), secret.clone()];
        (Node::start_with(&data, port, &[a, b, c], &options), Redis::connect(redis))
    };
    let (_one, mut first) = start(a, ra, &right);
    let (_two, mut second) = start(b, rb, &right);
    let (_three, mut third) = start(c, rc, &wrong);
    assert_eq!(first.ask("SET name Ada"), "+OK");
    assert_eq!(first.ask("WAIT 1 20000"), ":1");
    assert_eq!(second.ask("GET name"), "Ada");
    // On a busy machine, even the second node may not answer in time.
    assert!([":0", ":1"].contains(&&*first.ask("WAIT 2 300")));
    assert_eq!(third.ask("GET name"), "(nil)");
}

/// `REJOIN_KILLS` sets the number of kills. The client counts, and remembers the last confirmed
/// number.
#[test]
fn a_node_that_is_killed_has_every_write_that_it_has_confirmed() {
    let kills: u64 = std::env::var("REJOIN_KILLS").map_or(5, |kills| kills.parse().expect("a number"));
    let (data, [port, redis]) = (Data::new("killed"), free_ports());
    let mut confirmed = 0;
    for kill in 0..kills {
        let (node, mut client) = with_redis(&data, port, redis, &[]);
        let count: u64 = client.ask("INCRBY count 0").trim_start_matches(':').parse().unwrap();
        assert!((confirmed..=confirmed + 1).contains(&count), "kill {kill}: {count} of {confirmed}");
        confirmed = count;
        let until = Instant::now() + Duration::from_micros(10_000 + kill * 7_919 % 20_000);
        while Instant::now() < until {
            assert_eq!(client.ask("INCR count"), format!(":{}", confirmed + 1));
            confirmed += 1;
        }
        client.send("INCR count");
        node.kill();
    }
    assert!(confirmed > kills);
}

/// Three nodes take writes, while one after the other is killed at a random moment. `REJOIN_KILLS`
/// sets the number of kills: a thousand take three minutes.
#[test]
fn nodes_that_are_killed_under_load_lose_no_confirmed_write_and_agree() {
    let kills: u64 = std::env::var("REJOIN_KILLS").map_or(6, |kills| kills.parse().expect("a number"));
    let (data, ports, redis) = (Data::new("kills"), free_ports::<3>(), free_ports::<3>());
    let start =
        |at: usize| Node::start_with(&data, ports[at], &ports, &["--redis".into(), redis[at].to_string()]);
    let (mut nodes, is_over) = ([0, 1, 2].map(start), AtomicBool::new(false));
    let written = std::thread::scope(|scope| {
        let writers = redis.map(|port| {
            scope.spawn({
                let is_over = &is_over;
                move || write_until(port, is_over)
            })
        });
        for kill in 0..kills {
            std::thread::sleep(Duration::from_millis(20 + kill * 7_919 % 60));
            let at = usize::try_from(kill * 31 / 7 % 3).unwrap();
            // Dropping the old node kills it, and frees its port.
            nodes[at].process.kill().unwrap();
            nodes[at].process.wait().unwrap();
            nodes[at] = start(at);
        }
        is_over.store(true, Ordering::Relaxed);
        writers.map(|writer| writer.join().unwrap())
    });

    let state = |node: &Node| {
        let status = node.get("/v1/status");
        status.split("\"state\": ").nth(1).unwrap().split(',').next().unwrap().to_owned()
    };
    let begun = Instant::now();
    while state(&nodes[0]) != state(&nodes[1]) || state(&nodes[1]) != state(&nodes[2]) {
        assert!(begun.elapsed() < Duration::from_secs(60), "{:?}", nodes.each_ref().map(state));
        std::thread::sleep(Duration::from_millis(50));
    }
    let mut readers = redis.map(Redis::connect);
    for (port, written) in redis.iter().zip(&written) {
        assert!(written.iter().map(|(_, confirmed)| confirmed).max() > Some(&kills));
        for (key, (sent, confirmed)) in
            written.iter().enumerate().filter(|(_, (_, confirmed))| *confirmed > 0)
        {
            let found = readers.each_mut().map(|reader| reader.ask(&format!("GET {port}-{key}")));
            assert!(found.windows(2).all(|pair| pair[0] == pair[1]), "equal versions, and different data");
            let found: u64 = found[0].parse().unwrap();
            assert!((*confirmed..=*sent).contains(&found), "{port}-{key}: {found} of {confirmed} to {sent}");
        }
    }
}

#[test]
fn a_large_key_is_removed_while_others_are_served() {
    let (data, [port, redis]) = (Data::new("large"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let mut other = Redis::connect(redis);
    for round in 0..2 {
        for start in (0..20_000).step_by(1_000) {
            let members: Vec<String> = (start..start + 1_000).map(|n: u32| n.to_string()).collect();
            client.ask(&format!("SADD large {}", members.join(" ")));
            client.ask(&format!("RPUSH queue {}", members.join(" ")));
        }
        client.send("DEL large small queue");
        // The key is hidden from the first part of the removal on, and can be written again at
        // once.
        while other.ask("EXISTS large queue") != ":0" {}
        if round == 1 {
            assert_eq!(other.ask("SADD large new"), ":1");
        }
        assert_eq!(client.answer(), ":2");
        assert_eq!(other.ask("SMEMBERS large"), if round == 1 { "[new]" } else { "[]" });
        assert_eq!(other.ask("KEYS *"), if round == 1 { "[large]" } else { "[]" });
    }
    node.kill();
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    assert_eq!(client.ask("SMEMBERS large"), "[new]");
}

#[test]
fn a_large_value_is_replaced_in_parts_and_never_absent() {
    let (data, [port, redis]) = (Data::new("replaced"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    let (mut reader, mut other) = (Redis::connect(redis), Redis::connect(redis));
    let members: Vec<String> = (0..30_000).map(|n: u32| n.to_string()).collect();
    let fill = |client: &mut Redis| client.ask(&format!("SADD large {}", members.join(" ")));
    let expired = |client: &mut Redis| {
        let metrics = client.ask("INFO stats");
        metrics.lines().find_map(|line| line.strip_prefix("expired_keys:")).unwrap().to_owned()
    };
    fill(&mut client);
    client.ask("PEXPIRE large 1");
    while client.ask("EXISTS large") != ":0" {}
    assert_eq!(
        ["SADD large 7 new", "SCARD large", "TTL large"].map(|it| client.ask(it)),
        [":2", ":2", ":-1"]
    );
    assert_eq!(expired(&mut client), "1");

    fill(&mut client);
    assert_eq!([client.ask("SET large text XX"), client.ask("GETDEL large")], ["+OK", "text"]);

    fill(&mut client);
    client.send("SET large text");
    // The reader waits from the first part on, and the writer is not answered before the last one.
    let mut served = 0;
    client.0.get_ref().set_nonblocking(true).unwrap();
    let watch = std::thread::spawn(move || {
        std::iter::repeat_with(|| reader.ask("TYPE large")).find(|kind| kind != "+set").unwrap()
    });
    while client.0.get_ref().peek(&mut [0]).is_err() {
        served += usize::from(other.ask("PING") == "+PONG");
    }
    assert!(served >= 4, "{served} requests were served meanwhile");
    assert_eq!([client.answer(), watch.join().unwrap()], ["+OK", "+string"]);
}

#[test]
fn all_keys_are_removed_while_others_are_served() {
    let (data, [port, redis]) = (Data::new("flushed"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let mut other = Redis::connect(redis);
    for start in (0..30_000).step_by(1_000) {
        client.ask(&format!(
            "MSET {}",
            (start..start + 1_000).map(|n: u32| format!("k{n} 1")).collect::<Vec<_>>().join(" ")
        ));
    }
    client.send("FLUSHALL");
    while other.ask("EXISTS k1") != ":0" {}
    // The keys are hidden at once, and later writes stay.
    assert_eq!(other.ask("INCR k29999"), ":1");
    assert_eq!(other.ask("MGET k0 k15000 k29998"), "[(nil) (nil) (nil)]");
    assert_eq!(client.answer(), "+OK");
    assert_eq!(other.ask("KEYS *"), "[k29999]");
    assert_eq!(client.ask("DBSIZE"), ":1");
    node.kill();
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    assert_eq!(client.ask("KEYS *"), "[k29999]");
}

/// A virtual machine that returns to a snapshot sets its disk back in this way. New writes once
/// reused the dots of forgotten ones. Both nodes then had equal versions, and different values
/// forever.
#[test]
fn a_node_whose_disk_was_set_back_does_not_reuse_dots() {
    let (data, ports, [ra, rb]) = (Data::new("back"), free_ports::<2>(), free_ports());
    let start = |at: usize, redis| with_redis(&data, ports[at], redis, &ports);
    let files = || {
        let directory = std::fs::read_dir(data.0.join(ports[0].to_string())).unwrap();
        directory.map(|file| file.unwrap().path()).collect::<Vec<_>>()
    };
    let (one, mut first) = start(0, ra);
    first.ask("SET name Ada");
    one.kill();
    let before: Vec<_> =
        files().into_iter().map(|file| (file.clone(), std::fs::read(file).unwrap())).collect();

    let ((one, mut first), (two, mut second)) = (start(0, ra), start(1, rb));
    second.ask("SET other x");
    assert_eq!(first.ask("WAIT 1 20000"), ":1");
    (0..5).for_each(|n| drop(first.ask(&format!("SET name forgotten-{n}"))));
    assert_eq!(first.ask("WAIT 1 20000"), ":1");
    one.kill();
    two.kill();

    // The files are rewritten in place, since the node would notice a copy of them.
    files()
        .iter()
        .filter(|file| !before.iter().any(|(old, _)| old == *file))
        .for_each(|file| std::fs::remove_file(file).unwrap());
    before.iter().for_each(|(file, content)| std::fs::write(file, content).unwrap());
    let (one, mut first) = start(0, ra);
    (0..5).for_each(|n| drop(first.ask(&format!("SET name new-{n}"))));
    let (two, mut second) = start(1, rb);
    assert_eq!(first.ask("WAIT 1 20000"), ":1");
    assert_eq!(second.ask("WAIT 1 20000"), ":1");
    assert_eq!([first.ask("GET name"), second.ask("GET name")], ["new-4"; 2]);
    assert_eq!(one.get("/v1/siblings/name"), two.get("/v1/siblings/name"));
}

/// Writes growing numbers to a hundred keys of a node, and reconnects when the connection ends.
/// Returns the last number that was sent and the last one that was confirmed, for each key.
fn write_until(port: u16, is_over: &AtomicBool) -> Vec<(u64, u64)> {
    let (mut written, mut next) = (vec![(0, 0); 100], 0);
    while !is_over.load(Ordering::Relaxed) {
        let Ok(stream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else {
            std::thread::sleep(Duration::from_millis(2));
            continue;
        };
        let (mut stream, mut answer) = (BufReader::new(stream), String::new());
        while !is_over.load(Ordering::Relaxed) {
            next += 1;
            let key = usize::try_from(next % 100).unwrap();
            written[key].0 = next;
            answer.clear();
            let sent = stream.get_mut().write_all(format!("SET {port}-{key} {next}\r\n").as_bytes());
            if sent.is_err() || stream.read_line(&mut answer).is_err() || answer != "+OK\r\n" {
                break;
            }
            written[key].1 = next;
        }
    }
    written
}
