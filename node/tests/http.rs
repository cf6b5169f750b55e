//! The HTTP interface of a node, tested from outside.

mod common;

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use common::{Data, Node, free_ports, with_redis};

/// Returns a header of an answer.
fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[test]
fn files_come_back_as_they_were_put_on_any_node() {
    let (data, ports) = (Data::new("files"), free_ports::<2>());
    let [one, two] = ports.map(|port| Node::start(&data, port, &ports));
    let photo: Vec<u8> = (0..5_000_000_u32).map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()[2]).collect();
    assert_eq!(one.ask_bytes("PUT", "/v1/keys/img/photo", "", &photo).0, 204);
    assert_eq!(one.get("/replicate"), r#"{"img/photo": null}"#);
    let photo_is = r#"{"keys": [{"key": "img/photo", "type": "string", "size": 5000000}]}"#;
    assert_eq!(one.get("/v1/keys"), photo_is);
    let text = b"plain text\n";
    assert_eq!(
        one.ask_bytes("PUT", "/v1/keys/notes", "Content-Type: application/octet-stream\r\n", text).0,
        204
    );
    let begun = Instant::now();
    while two.ask_bytes("GET", "/v1/keys/img/photo", "", b"").2 != photo {
        assert!(begun.elapsed() < Duration::from_secs(30));
    }
    let (status, head, body) = two.ask_bytes("GET", "/v1/keys/notes", "", b"");
    assert_eq!((status, &body[..]), (200, &text[..]));
    assert_eq!(header(&head, "content-type"), Some("application/octet-stream"));
    assert_eq!(two.ask("GET", "/v1/keys/notes", "Accept: application/json\r\n", "").2, r#""plain text\n""#);
    one.ask("PUT", "/v1/keys/name", "", r#""Alice""#);
    assert_eq!(one.ask("GET", "/v1/keys/name", "Accept: application/octet-stream\r\n", "").2, "Alice");
}

#[test]
fn parts_of_a_value_have_addresses() {
    let (data, [port, redis]) = (Data::new("parts"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    for (method, path, body, answer) in [
        ("GET", "/v1/count/visits", "", "200 0"),
        ("POST", "/v1/count/visits", "", "200 1"),
        ("POST", "/v1/count/visits", "41", "200 42"),
        ("POST", "/v1/count/visits", "0.5", "200 42.5"),
        ("POST", "/v1/count/visits", "\"many\"", "400 no_number"),
        ("PUT", "/v1/sets/tags/a%2Fb", "", "204 "),
        ("PUT", "/v1/sets/tags/c/d", "", "204 "),
        ("GET", "/v1/sets/tags", "", r#"200 ["a/b", "c/d"]"#),
        ("GET", "/v1/sets/tags/c%2Fd", "", "200 true"),
        ("DELETE", "/v1/sets/tags/c/d", "", "204 "),
        ("GET", "/v1/sets/tags/c/d", "", "200 false"),
        ("PUT", "/v1/hashes/a%2Fb/name", "\"Ada\"", "204 "),
        ("PUT", "/v1/hashes/a%2Fb/age", "36", "204 "),
        ("GET", "/v1/hashes/a%2Fb", "", r#"200 {"age": "36", "name": "Ada"}"#),
        ("GET", "/v1/hashes/a%2Fb/name", "", "200 \"Ada\""),
        ("GET", "/v1/hashes/a%2Fb/city", "", "404 not_found"),
        ("PUT", "/v1/hashes/a%2Fb/more", "{}", "400 no_text"),
        ("PUT", "/v1/sorted/board/ada", "2", "204 "),
        ("POST", "/v1/sorted/board/ben", "5", "200 5"),
        ("GET", "/v1/sorted/board", "", r#"200 [["ada", 2], ["ben", 5]]"#),
        ("GET", "/v1/sorted/board?order=descending&limit=1", "", r#"200 [["ben", 5]]"#),
        ("POST", "/v1/lists/queue", "\"b\"", "200 1"),
        ("POST", "/v1/lists/queue?at=start", "\"a\"", "200 2"),
        ("POST", "/v1/lists/queue", "\"c\"", "200 3"),
        ("GET", "/v1/lists/queue?limit=2", "", r#"200 ["a", "b"]"#),
        ("DELETE", "/v1/lists/queue?at=start", "", "200 \"a\""),
        ("DELETE", "/v1/lists/none", "", "404 not_found"),
        ("POST", "/v1/lists/visits", "\"b\"", "409 wrong_type"),
        ("GET", "/v1/count/tags", "", "409 wrong_type"),
        ("PATCH", "/v1/keys/a", "", "405 wrong_method"),
        ("GET", "/v1/keys/visits", "", "200 \"42.5\""),
        ("GET", "/v1/keys/tags", "", r#"200 ["a/b"]"#),
        ("GET", "/v1/keys/board", "", r#"200 {"ada": 2, "ben": 5}"#),
        ("PUT", "/v1/keys/", "1", "204 "),
        ("GET", "/v1/keys/", "", "200 1"),
    ] {
        let (status, _, found) = node.ask(method, path, "", body);
        let problem: serde_json::Value = serde_json::from_str(&found).unwrap_or_default();
        let found = problem["code"].as_str().unwrap_or(&found);
        assert_eq!(format!("{status} {found}"), answer, "{method} {path} {body}");
    }
    assert_eq!(client.ask("HGETALL a/b"), "[age 36 name Ada]");
    assert_eq!(client.ask("LRANGE queue 0 -1"), "[b c]");
}

#[test]
fn a_batch_is_carried_out_as_a_whole_or_not_at_all() {
    let (data, [port]) = (Data::new("batch"), free_ports());
    let node = Node::start(&data, port, &[]);
    let batch = r#"[{"method": "PUT", "path": "/v1/keys/name", "body": "Ada"}, {"method": "POST", "path": "/v1/count/visits", "body": 2},
        {"method": "PUT", "path": "/v1/keys/seat", "body": {"row": 3}, "expires": 60}, {"method": "GET", "path": "/v1/count/visits"}]"#;
    let (status, _, body) = node.ask("POST", "/v1/batch", "", batch);
    assert_eq!((status, &*body), (200, "[null, 2, null, 2]"));
    let all = r#"{"name": "Ada", "seat": {"row": 3}, "visits": "2"}"#;
    assert_eq!(node.get("/replicate"), all);

    // Requests that create nothing leave the type of a missing key open.
    let batch = r#"[{"method": "GET", "path": "/v1/count/new"}, {"method": "DELETE", "path": "/v1/sets/new/a"},
        {"method": "POST", "path": "/v1/count/new"}, {"method": "DELETE", "path": "/v1/keys/new"}]"#;
    assert_eq!(node.ask("POST", "/v1/batch", "", batch).0, 200);
    assert_eq!(node.get("/replicate"), all);

    let put = r#"{"method": "PUT", "path": "/v1/keys/name", "body": "Ben"}"#;
    for wrong in [
        r#"{"method": "PUT", "path": "/v1/sets/name/a"}"#,
        r#"{"method": "POST", "path": "/v1/count/name"}"#,
        r#"{"method": "POST", "path": "/v1/count/visits", "body": 9223372036854775807}"#,
        r#"{"method": "PUT", "path": "/v1/nothing/name"}"#,
        r#"{"method": "GET", "path": "/v1/keys/name"}"#,
        r#"{"method": "PUT", "path": "/v1/keys/name", "expires": -1, "body": 1}"#,
    ] {
        let (status, _, answer) = node.ask("POST", "/v1/batch", "", &format!("[{put}, {wrong}]"));
        assert!((400..500).contains(&status) && answer.contains("request 2: "), "{wrong}: {answer}");
        assert!(!answer.contains("use GET"), "{wrong}: {answer}");
        assert_eq!(node.get("/replicate"), all, "{wrong}");
    }

    let batch = r#"[{"method": "PUT", "path": "/v1/keys/name", "body": null},
        {"method": "POST", "path": "/v1/count/new", "body": 1.0}, {"method": "POST", "path": "/v1/count/new", "body": null}]"#;
    assert_eq!(node.ask("POST", "/v1/batch", "", batch).2, "[null, 1, 2]");
    assert_eq!(node.get("/v1/keys/name"), "null");
}

#[test]
fn keys_are_listed_in_pages_and_expire() {
    let (data, [port]) = (Data::new("pages"), free_ports());
    let node = Node::start(&data, port, &[]);
    let puts: Vec<String> = (0..2_500)
        .map(|n| format!(r#"{{"method": "PUT", "path": "/v1/keys/n/{n:04}", "body": {n}}}"#))
        .collect();
    assert_eq!(node.ask("POST", "/v1/batch", "", &format!("[{}]", puts.join(","))).0, 200);
    assert_eq!(node.ask("PUT", "/v1/keys/m?expires=0.2", "", "1").0, 204);
    assert_eq!(node.ask("PUT", "/v1/keys/seat?expires=60", "", "1").0, 204);
    assert_eq!(
        node.get("/v1/keys?prefix=seat"),
        r#"{"keys": [{"key": "seat", "type": "string", "value": 1, "expires": 60}]}"#
    );
    let (mut count, mut after) = (0, String::new());
    loop {
        let page = node.get(&format!("/v1/keys?prefix=n/&limit=700{after}"));
        let page: serde_json::Value = serde_json::from_str(&page).unwrap();
        for key in page["keys"].as_array().unwrap() {
            assert_eq!((&key["key"], &key["value"]), (&format!("n/{count:04}").into(), &count.into()));
            count += 1;
        }
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    assert_eq!(count, 2_500);
    node.expect("/v1/keys?prefix=m", r#"{"keys": []}"#);
    let all: serde_json::Value = serde_json::from_str(&node.get("/replicate")).unwrap();
    assert_eq!(all.as_object().unwrap().len(), 2_501);
}

/// A client of server-sent events.
struct Events(BufReader<TcpStream>);

impl Events {
    fn open(node: &Node, path: &str, head: &str) -> Self {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, node.port)).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost:{}\r\n{head}\r\n", node.port).unwrap();
        Events(BufReader::new(stream))
    }

    /// Returns the name, the data and the id of the next event.
    fn next(&mut self) -> [String; 3] {
        let mut event = [const { String::new() }; 3];
        loop {
            let mut line = String::new();
            assert!(self.0.read_line(&mut line).unwrap() > 0, "the end");
            let line = line.trim_end();
            for (field, name) in event.iter_mut().zip(["event: ", "data: ", "id: "]) {
                line.strip_prefix(name).into_iter().for_each(|text| field.push_str(text));
            }
            if line.is_empty() && !event[1].is_empty() {
                return event;
            }
        }
    }
}

#[test]
fn a_watcher_receives_all_changes_and_continues_after_a_pause() {
    let (data, ports) = (Data::new("watch"), free_ports::<2>());
    let [one, two] = ports.map(|port| Node::start(&data, port, &ports));
    let mut events = Events::open(&one, "/v1/watch?prefix=a/", "");
    let [name, _, start] = events.next();
    assert_eq!(name, "ready");
    two.write("b/1", "0");
    one.expect("/v1/keys/b/1", "0");
    two.write("a/1", r#""here""#);
    let [_, data_, id] = events.next();
    assert_eq!(data_, r#"{"key": "a/1", "type": "string", "value": "here"}"#);
    assert_eq!(one.ask("DELETE", "/v1/keys/a/1", "", "").0, 204);
    assert_eq!(events.next()[1], r#"{"key": "a/1", "type": "none"}"#);
    drop(events);

    one.write("a/2", "1");
    one.write("a/3", "1");
    one.write("a/2", "2");
    let mut events = Events::open(&one, "/v1/watch?prefix=a/", &format!("Last-Event-ID: {id}\r\n"));
    let told = [events.next(), events.next(), events.next()].map(|event| event[1].clone());
    assert!(
        told[0].contains("a/1")
            && told[1].contains("a/3")
            && told[2].contains(r#""a/2", "type": "string", "value": 2"#)
    );
    let mut events = Events::open(&one, "/v1/watch", &format!("Last-Event-ID: {start}\r\n"));
    assert!(events.next()[1].contains("b/1"));

    // The id means nothing to another node.
    assert_eq!(Events::open(&two, "/v1/watch", &format!("Last-Event-ID: {id}\r\n")).next()[0], "reset");
}

#[test]
fn a_token_keeps_a_client_from_reading_an_older_state_on_another_node() {
    let (data, ports) = (Data::new("token"), free_ports::<2>());
    let [one, two] = [Node::start(&data, ports[0], &[]), Node::start(&data, ports[1], &[])];
    one.write("other", "1");
    let (_, head, _) = one.ask("PUT", "/v1/keys/name", "", r#""Ada""#);
    let token = header(&head, "rejoin-token").unwrap();
    let with_token = format!("Rejoin-Token: {token}\r\n");
    let (status, head, body) = two.ask("GET", "/v1/keys/name?timeout_ms=50", &with_token, "");
    assert_eq!((status, header(&head, "retry-after")), (503, Some("1")), "{body}");
    assert_eq!(
        two.ask("GET", "/v1/keys/name", "", "").0,
        404,
        "without the token, the node answers with its present state"
    );
    // An error tells the client something about the data, too.
    one.ask("POST", "/v1/bounded/stock", "", "1");
    for (path, body) in [("/v1/bounded/stock", "-2"), ("/v1/count/name", "1")] {
        let (status, head, _) = one.ask("POST", path, "", body);
        let with_token = format!("Rejoin-Token: {}\r\n", header(&head, "rejoin-token").unwrap());
        assert_eq!((status, two.ask("GET", &format!("{path}?timeout_ms=50"), &with_token, "").0), (409, 503));
    }
    two.kill();
    let two = Node::start(&data, ports[1], &[one.port]);
    let (status, head, body) = two.ask("GET", "/v1/keys/name?timeout_ms=20000", &with_token, "");
    assert_eq!((status, &*body), (200, r#""Ada""#));
    assert!(header(&head, "rejoin-token").unwrap().len() <= 1_024);
    for token in ["tea", "gIABAA", &"A".repeat(2_000)] {
        assert_eq!(two.ask("GET", "/replicate", &format!("Rejoin-Token: {token}\r\n"), "").0, 400);
    }
}

#[test]
fn a_node_with_a_password_answers_only_clients_that_know_it() {
    let (data, [port]) = (Data::new("password"), free_ports());
    let file = data.0.join("password");
    std::fs::write(&file, "tea time\n").unwrap();
    let node = Node::start_with(&data, port, &[], &["--password".into(), file.display().to_string()]);
    let (status, head, _) = node.ask("GET", "/replicate", "", "");
    assert_eq!((status, header(&head, "www-authenticate").is_some()), (401, true));
    for (proof, status) in
        [("Bearer tea time", 200), ("Basic ZGVmYXVsdDp0ZWEgdGltZQ==", 200), ("Bearer tea", 401)]
    {
        assert_eq!(
            node.ask("GET", "/replicate", &format!("Authorization: {proof}\r\n"), "").0,
            status,
            "{proof}"
        );
    }
    assert_eq!(node.ask("GET", "/health/ready", "Host: shop\r\n", "").0, 200);
}

#[test]
fn wrong_requests_change_nothing_and_say_what_to_do() {
    let (data, [port]) = (Data::new("wrong"), free_ports());
    let node = Node::start(&data, port, &[]);
    node.write("a", "1");
    let deep = "[".repeat(200) + &"]".repeat(200);
    for (method, path, head, body, status) in [
        ("PUT", "/v1/keys/a", "", &*deep, 400),
        ("PUT", "/v1/keys/a", "", "{\"b\":", 400),
        ("PUT", "/v1/keys/a", "Content-Type: text/plain\r\n", "b", 415),
        ("PUT", "/v1/keys/a?expires=0", "", "2", 400),
        ("PUT", "/v1/keys/a?expires=1e300", "", "2", 400),
        ("PUT", "/v1/keys/a?expire=60", "", "2", 400),
        ("PUT", "/v1/keys/a?consistency=most", "", "2", 400),
        ("GET", "/v1/nodes/example.org:80/keys/a", "", "", 404),
        ("GET", "/v1/nothing", "", "", 404),
        ("POST", "/v1/demo", "", "\"heal\"", 404),
    ] {
        let (found, _, answer) = node.ask(method, path, head, body);
        assert_eq!(found, status, "{method} {path}: {answer}");
        let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(answer["status"], "error");
        assert!(
            ["message", "code", "help"]
                .iter()
                .all(|field| answer[field].as_str().is_some_and(|text| !text.is_empty()))
        );
    }
    assert_eq!(node.get("/replicate"), r#"{"a": 1}"#);
    assert!(node.get("/metrics").contains("rejoin_http_requests_total{status=\"4xx\"} 10"));
    assert!(node.get("/v1/status").contains(r#""keys": 1"#));
}

/// An outdated `ETag` of a number must not replace what was added later.
#[test]
fn an_outdated_etag_does_not_replace_a_counted_number() {
    let (data, [port]) = (Data::new("stale"), free_ports());
    let node = Node::start(&data, port, &[]);
    node.ask("POST", "/v1/count/n", "", "5");
    let (_, head, _) = node.ask("GET", "/v1/keys/n", "", "");
    let over = format!("If-Match: {}\r\n", header(&head, "etag").unwrap());
    node.ask("POST", "/v1/count/n", "", "5");
    assert_eq!(node.ask("PUT", "/v1/keys/n", &over, "1").0, 412);
    assert_eq!(node.get("/v1/count/n"), "10");
    let (_, head, _) = node.ask("GET", "/v1/keys/n", "", "");
    let over = format!("If-Match: {}\r\n", header(&head, "etag").unwrap());
    assert_eq!(node.ask("PUT", "/v1/keys/n", &over, "1").0, 204);
    assert_eq!(node.get("/v1/count/n"), "1");
}

#[test]
fn an_outdated_etag_makes_no_siblings_with_an_expiry() {
    let (data, [port]) = (Data::new("stale-expiry"), free_ports());
    let node = Node::start(&data, port, &[]);
    for paths in [["/v1/keys/k", "/v1/keys/k?expires=60"], ["/v1/keys/k?expires=60", "/v1/keys/k"]] {
        node.put("k", "0");
        let over = format!("If-Match: {}\r\n", header(&node.ask("GET", paths[0], "", "").1, "etag").unwrap());
        assert_eq!(paths.map(|path| node.ask("PUT", path, &over, "1").0), [204, 412]);
    }
}

#[test]
fn an_outdated_etag_makes_at_most_a_hundred_siblings() {
    let (data, [port]) = (Data::new("many-siblings"), free_ports());
    let node = Node::start(&data, port, &[]);
    let read =
        || format!("If-Match: {}\r\n", header(&node.ask("GET", "/v1/keys/k", "", "").1, "etag").unwrap());
    node.put("k", "0");
    let over = read();
    assert_eq!((0..200).position(|_| node.ask("PUT", "/v1/keys/k", &over, "1").0 == 412), Some(100));
    assert_eq!(node.ask("PUT", "/v1/keys/k", &read(), "2").0, 204);
    assert_eq!(header(&node.ask("GET", "/v1/keys/k", "", "").1, "rejoin-siblings"), None);
}

#[test]
fn a_deletion_with_an_outdated_etag_announces_no_removal() {
    let (data, [port, redis]) = (Data::new("stale-deletion"), free_ports());
    let (node, mut listener) = with_redis(&data, port, redis, &[]);
    node.put("k", "0");
    let over = format!("If-Match: {}\r\n", header(&node.ask("GET", "/v1/keys/k", "", "").1, "etag").unwrap());
    node.put("k", "1");
    node.put("other", "1");
    listener.ask("CONFIG SET notify-keyspace-events Eg");
    listener.ask("SUBSCRIBE __keyevent@0__:del");
    node.ask("DELETE", "/v1/keys/k", &over, "");
    node.ask("DELETE", "/v1/keys/other", "", "");
    assert_eq!(listener.answer(), "[message __keyevent@0__:del other]");
}

#[test]
fn lists_of_keys_show_no_prefix_of_a_database() {
    let (data, [port]) = (Data::new("escaped-key"), free_ports());
    let node = Node::start(&data, port, &[]);
    node.put("%ffa", "1");
    for path in ["/v1/keys", "/replicate"] {
        assert!(node.get(path).contains("\"\u{fffd}a\""), "{}", node.get(path));
    }
}

#[test]
fn an_equal_value_is_written_again_but_not_replicated_again() {
    let (data, [port]) = (Data::new("equal"), free_ports());
    let node = Node::start(&data, port, &[]);
    let [first, replicated, written] = ["/write", "/replicate", "/write"].map(|path| {
        assert_eq!(node.ask("POST", path, "", r#"{"key": "k", "value": 1}"#).0, 200);
        header(&node.ask("GET", "/v1/keys/k", "", "").1, "etag").unwrap().to_owned()
    });
    assert!(first == replicated && first != written);
}

#[test]
fn the_etag_of_a_large_collection_is_short() {
    let (data, [port, redis]) = (Data::new("short-etag"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    (0..200).for_each(|n| _ = ["set", "other"].map(|key| client.ask(&format!("SADD {key} {n}"))));
    let over =
        || format!("If-Match: {}\r\n", header(&node.ask("GET", "/v1/keys/set", "", "").1, "etag").unwrap());
    let outdated = over();
    assert!(outdated.len() < 200, "{outdated}");
    client.ask("SADD set later");
    assert_eq!(node.ask("DELETE", "/v1/keys/set", &outdated, "").0, 412);
    assert_eq!(node.ask("PUT", "/v1/keys/set", &over(), "1").0, 204);
    assert_eq!(node.ask("DELETE", "/v1/keys/set", "", "").0, 204);
    let other =
        format!("If-Match: {}\r\n", header(&node.ask("GET", "/v1/keys/other", "", "").1, "etag").unwrap());
    assert_eq!(node.ask("DELETE", "/v1/keys/other", &other, "").0, 204);
    assert_eq!(client.ask("DBSIZE"), ":0");
}

#[test]
fn pages_with_large_values_end_early_and_leave_out_no_key() {
    let (data, [port, redis]) = (Data::new("large-pages"), free_ports());
    let (node, mut client) = common::with_redis(&data, port, redis, &[]);
    let value = "x".repeat(40_000);
    for n in 100..200 {
        // Such a list is too long to be shown, which is known only after a part of it is read.
        client.ask(&if n < 150 { format!("SET {n} {value}") } else { format!("RPUSH {n} {value} {value}") });
    }
    let (mut after, mut keys) = (Some(String::new()), Vec::new());
    while let Some(key) = after {
        let page: serde_json::Value =
            serde_json::from_str(&node.get(&format!("/v1/keys?after={key}"))).unwrap();
        let listed = page["keys"].as_array().unwrap();
        assert!(listed.len() < 30, "{}", listed.len());
        keys.extend(listed.iter().map(|info| info["key"].as_str().unwrap().parse::<u32>().unwrap()));
        after = page["next"].as_str().map(Into::into);
    }
    assert!(keys.into_iter().eq(100..200));
    client.ask(&format!("RPUSH long{}", " 1".repeat(1_001)));
    assert_eq!(node.get("/v1/keys?prefix=long"), r#"{"keys": [{"key": "long", "type": "list"}]}"#);
}

#[test]
fn pages_pass_keys_that_are_not_utf_8() {
    let (data, [port]) = (Data::new("binary-pages"), free_ports());
    let node = Node::start(&data, port, &[]);
    let keys = ["p", "p%80a", "p%C3%A9", "p%F5a", "q"];
    (0..).zip(keys).for_each(|(n, key)| node.put(key, &format!("{n}")));
    let mut after = String::new();
    for n in 0..keys.len() {
        let page: serde_json::Value =
            serde_json::from_str(&node.get(&format!("/v1/keys?limit=1&after={after}"))).unwrap();
        assert_eq!(page["keys"][0]["value"], n);
        after = page["next"]
            .as_str()
            .unwrap_or_default()
            .bytes()
            .map(|byte| format!("%{byte:02X}"))
            .collect::<Vec<_>>()
            .concat();
    }
    assert_eq!(after, "");
}

#[test]
fn what_has_no_effect_is_refused_and_answers_are_json() {
    let (data, [port, redis]) = (Data::new("no-effect"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    for (method, path, head, body) in [
        ("POST", "/v1/count/n?expires=1", "", "1"),
        ("PUT", "/v1/keys/n", "If-None-Match: *\r\n", "1"),
        ("POST", "/v1/batch", "", r#"[{"method": "PUT", "path": "/v1/keys/n?expires=1", "body": 1}]"#),
    ] {
        assert_eq!(node.ask(method, path, head, body).0, 400, "{path}");
    }
    assert_eq!(client.ask("DBSIZE"), ":0");
    client.ask("SET n +007");
    assert_eq!(node.get("/v1/count/n"), "7");
}

#[test]
fn a_node_without_room_refuses_what_needs_more() {
    let (data, [port]) = (Data::new("full"), free_ports());
    let node = Node::start(&data, port, &[]);
    node.write("a", "1");
    node.kill();
    let node = Node::start_with(&data, port, &[], &["--memory".into(), "1M".into()]);
    let batch =
        r#"[{"method": "DELETE", "path": "/v1/keys/a"}, {"method": "PUT", "path": "/v1/keys/b", "body": 1}]"#;
    let begun = Instant::now();
    while node.ask("PUT", "/v1/keys/a", "", "1").0 != 503 {
        assert!(begun.elapsed() < Duration::from_secs(20), "the memory is checked at intervals");
    }
    for (method, path, body, status) in [
        ("PUT", "/v1/keys/b", "1", 503),
        ("POST", "/v1/batch", batch, 503),
        ("POST", "/write", r#"{"key": "b", "value": 1}"#, 503),
        ("GET", "/v1/keys/a", "", 200),
        ("DELETE", "/v1/keys/a", "", 204),
    ] {
        assert_eq!(node.ask(method, path, "", body).0, status, "{method} {path}");
    }
    assert_eq!(node.get("/replicate"), "{}");
}

/// A browser lets a page ask only the node that it comes from.
#[test]
fn a_node_forwards_requests_to_another_node() {
    let (data, ports) = (Data::new("passes"), free_ports::<2>());
    let [one, two] = ports.map(|port| Node::start(&data, port, &ports));
    let path = format!("/v1/nodes/localhost:{}/keys/name", two.port);
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": 0"#));
    assert_eq!(one.ask("PUT", &path, "", r#""Ada""#).0, 204);
    assert_eq!(two.get("/v1/keys/name"), r#""Ada""#);
    let mut events = Events::open(&one, "/v1/nodes/watch", "");
    let begun = Instant::now();
    loop {
        let seen: serde_json::Value = serde_json::from_str(&events.next()[1]).unwrap();
        let values =
            seen["rows"][0]["nodes"].as_array().map(|nodes| [&nodes[0]["value"], &nodes[1]["value"]]);
        if values == Some([&"Ada".into(); 2]) {
            assert_eq!(seen["nodes"][1]["lacks"], 0);
            let writer = seen["rows"][0]["nodes"][0]["siblings"][0]["by"].as_str();
            assert_eq!(writer, Some(&*format!("localhost:{}", two.port)));
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "{seen}");
    }
    drop(two);
    assert_eq!(one.ask("GET", &path, "", "").0, 502);
}
