//! Writes over HTTP keep the promises of those over the Redis protocol.

use crate::common::{Data, Node, Redis, free_ports, with_redis};

/// Returns a header of an answer as a line for a request.
fn header(head: &str, name: &str) -> String {
    format!("{}\r\n", head.lines().find(|line| line.starts_with(name)).expect(name))
}

#[test]
fn a_batch_that_fails_has_written_nothing() {
    let (data, [port, redis]) = (Data::new("batch-whole"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let tag = |key: &str| {
        let head = node.ask("GET", &format!("/v1/keys/{key}"), "", "").1;
        serde_json::json!(header(&head, "etag")["etag: ".len()..].trim())
    };
    client.ask("INCR count");
    client.ask("SET text old");
    let (count, text) = (tag("count"), tag("text"));
    client.ask(&format!("MSET text new long 1.{}x large 10000000000000000", "0".repeat(200)));
    let add =
        |key: &str, more: &str| format!(r#"{{"method": "POST", "path": "/v1/count/{key}", "body": {more}}}"#);
    let delete =
        |key: &str, tag| format!(r#"{{"method": "DELETE", "path": "/v1/keys/{key}", "if_match": {tag}}}"#);
    for requests in [
        r#"{"method": "GET", "path": "/v1/count/text"}"#.to_owned(),
        add("long", "0.5"),
        format!("{}, {}", add("large", "0.5"), add("large", "1")),
        format!("{}, {}", add("count", "1"), delete("count", &count)),
        format!("{}, {}", delete("text", &text), add("text", "1")),
    ] {
        let (status, _, body) =
            node.ask("POST", "/v1/batch", "", &format!("[{}, {requests}]", add("begun", "1")));
        assert!(status >= 400 && client.ask("EXISTS begun") == ":0", "{requests}: {body}");
    }
}

#[test]
fn a_batch_is_refused_only_if_one_of_its_requests_would_be() {
    const REQUESTS: [(&str, &str); 9] = [
        ("PUT", "sets/#/a"),
        ("DELETE", "sets/#/a"),
        ("DELETE", "sets/#/b"),
        ("PUT", "hashes/#/a"),
        ("DELETE", "hashes/#/a"),
        ("POST", "sorted/#/a"),
        ("DELETE", "sorted/#/a"),
        ("POST", "lists/#"),
        ("DELETE", "lists/#"),
    ];
    let (data, [port]) = (Data::new("batch-types"), free_ports());
    let node = Node::start_with(&data, port, &[], &["--durability".into(), "none".into()]);
    let send = |key: &str, requests: &[(&str, &str)]| {
        let items = requests.iter().map(|(method, path)| {
            serde_json::json!({"method": method, "path": format!("/v1/{}", path.replace('#', key)), "body": 1})
        });
        node.ask("POST", "/v1/batch", "", &items.collect::<serde_json::Value>().to_string()).0 == 200
    };
    // The first request precedes the batch, or begins it.
    for n in 0..2 * REQUESTS.len().pow(3) {
        let requests = [0, 1, 2].map(|digit| REQUESTS[n / 2 / REQUESTS.len().pow(digit) % REQUESTS.len()]);
        let (single, whole) = (format!("single{n}"), format!("whole{n}"));
        let expected = requests.iter().all(|request| send(&single, &[*request]));
        let (before, batch) = requests.split_at(n % 2);
        assert_eq!(send(&whole, before) && send(&whole, batch), expected, "{before:?}, {batch:?}");
    }
}

#[test]
fn writing_an_equal_value_removes_its_expiry() {
    let (data, [port, redis]) = (Data::new("equal-value"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    client.ask("SET name Alice EX 100");
    node.write("name", r#""Alice""#);
    assert_eq!(client.ask("TTL name"), ":-1");
}

#[test]
fn bounded_counters_follow_tokens_and_refuse_other_levels() {
    let (data, [a, b]) = (Data::new("bounded-token"), free_ports());
    let (one, two) = (Node::start(&data, a, &[]), Node::start(&data, b, &[]));
    assert_eq!(one.ask("POST", "/v1/bounded/tea?consistency=all", "", "5").0, 400);
    let tokens = [("POST", "5"), ("GET", "")]
        .map(|(method, body)| header(&one.ask(method, "/v1/bounded/tea", "", body).1, "rejoin-token"));
    for token in &tokens {
        assert_eq!(two.ask("GET", "/v1/bounded/tea?timeout_ms=0", token, "").0, 503);
    }
    drop(two);
    let answer = Node::start(&data, b, &[a]).ask("GET", "/v1/bounded/tea?timeout_ms=15000", &tokens[0], "").2;
    assert_eq!(answer, r#"{"count": 5, "here": 0}"#);
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_node_refuses_each_kind_of_write() {
    let (data, [port, redis]) = (Data::new("full-http"), free_ports());
    let node = Node::start_with(&data, port, &[], &["--redis".into(), redis.to_string()]);
    assert_eq!(Redis::connect(redis).ask("CONFIG SET maxmemory 1"), "+OK");
    for path in ["PUT keys/k", "POST count/k", "PUT sets/k/m", "POST lists/k", "POST bounded/k"] {
        let (method, path) = path.split_once(' ').unwrap();
        assert_eq!(node.ask(method, &format!("/v1/{path}"), "", "1").0, 503, "{path}");
    }
}
