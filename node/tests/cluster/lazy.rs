//! Clients of nodes that have one shard in memory at a time. They must notice nothing but latency.
//! These nodes are debug builds, which panic if a command uses a closed shard.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::common::s3::{KEYS, S3, chunk_files, content};
use crate::common::{Data, Node, Redis, free_ports, url, with_redis};
use crate::sandbox::eventually;

/// One server of NATS, with a password.
struct Engine {
    process: Child,
    port: u16,
    data: Data,
}

impl Engine {
    fn start(name: &str) -> Self {
        let (data, [port]) = (Data::new(name), free_ports());
        let mut command = Command::new("nats-server");
        command.args(["-js", "-a", "127.0.0.1", "-p", &port.to_string(), "-sd", &data.at("nats")]);
        let process =
            command.args(["--user", "shop", "--pass", "t@a"]).stderr(Stdio::null()).spawn().unwrap();
        eventually(|| TcpStream::connect(("127.0.0.1", port)).map_err(|error| error.to_string()));
        Engine { process, port, data }
    }

    fn url(&self) -> String {
        format!("nats://shop:t%40a@127.0.0.1:{}", self.port)
    }

    fn node_with(&self, options: &str) -> (Node, Redis) {
        let [port, redis] = free_ports();
        let options = format!("--redis {redis} --nats {} {options}", self.url());
        let options: Vec<String> = options.split_whitespace().map(Into::into).collect();
        (Node::start_with(&self.data, port, &[], &options), Redis::connect(redis))
    }

    fn node(&self) -> (Node, Redis) {
        self.node_with("--memory 1 --shards 12")
    }

    /// Connects, and sends lines of the protocol. Returns the lines that arrive.
    fn talk(&self, lines: &str) -> impl Iterator<Item = String> + use<> {
        let hello = r#"CONNECT {"user": "shop", "pass": "t@a", "verbose": false, "headers": true}"#;
        lines_after(self.port, &format!("{hello}\r\n{lines}\r\n"))
    }

    fn request(&self, verb: &str) -> Value {
        self.request_with(verb, "")
    }

    fn request_with(&self, verb: &str, body: &str) -> Value {
        let mut lines =
            self.talk(&format!("SUB answer 1\r\nPUB $JS.API.{verb} answer {}\r\n{body}", body.len()));
        lines.find_map(|line| serde_json::from_str(&line).ok()).unwrap()
    }

    /// Sends a request about the first stream, such as `PURGE`.
    fn request_of_stream(&self, verb: &str, body: &Value) -> Value {
        let name = self.request("STREAM.NAMES")["streams"][0].take();
        self.request_with(&format!("STREAM.{verb}.{}", name.as_str().unwrap()), &body.to_string())
    }

    /// Returns the subjects of the first part of each snapshot.
    fn first_parts(&self) -> Vec<String> {
        let info =
            self.request_of_stream("INFO", &json!({ "subjects_filter": "rejoin.shards.0.0.part.*.0" }));
        info["state"]["subjects"].as_object().unwrap().keys().cloned().collect()
    }

    /// Lets the stream refuse all further messages, as on a full disk. It still answers reads.
    fn refuse_messages(&self) {
        let mut config = self.request("STREAM.LIST")["streams"][0]["config"].take();
        config["max_msg_size"] = 1.into();
        let verb = format!("STREAM.UPDATE.{}", config["name"].as_str().unwrap());
        assert!(self.request_with(&verb, &config.to_string())["error"].is_null());
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn lines_after(port: u16, request: &str) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    BufReader::new(stream).lines().map(Result::unwrap)
}

fn rejoin(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_rejoin")).args(args).output().unwrap()
}

fn metric(node: &Node, name: &str) -> u64 {
    let metrics = node.get("/metrics");
    metrics.lines().find_map(|line| line.strip_prefix(&format!("rejoin_{name} "))?.parse().ok()).unwrap()
}

fn publish(node: &Node) {
    node.expect_that("/v1/status", |status| status.contains("\"unpublished\": 0"));
}

/// Each `#` stands for a random digit.
const COMMANDS: &str = "SET t# #;INCR t#;APPEND t# #;MSET t# 1 t# 2 t# 3 t# 4 t# 5 t# 6 t# 7 t# 8 t# 9;\
    MSET t1 1 t2 2 t3 3 t4 4 t5 5 t6 6 t7 7 t8;MGET t# t# s# t# t# t# t# t# t# t#;MSETNX t# 1 t# 2;\
    DEL t# t# s# l# z# x# y# t#;EXISTS t# t# t# s# s# l# l# z# z#;RENAME t# t#;COPY s# s# REPLACE;\
    SADD s# # #;SMOVE s# s# #;SUNIONSTORE s# s# s#;SINTERCARD 2 s# s#;RPUSH l# # #;LMOVE l# l# LEFT RIGHT;\
    LMPOP 2 l# l# LEFT;SORT l# BY t* GET t* STORE l#;ZADD z# # m#;ZUNIONSTORE z# 2 z# z#;ZRANK z# m#;\
    SORT l# STORE store ALPHA;SET {w}# #;SORT l# BY {w}* GET {w}* ALPHA;BITOP OR t# t# t#;LCS t# t#;OBJECT ENCODING t#;DBSIZE;DBSIZE 1;KEYS t*;\
    WATCH t#,GET t#,MULTI,INCR t#,SADD s# #,DBSIZE,EXEC;REJOIN.CONSISTENCY quorum 20000;REJOIN.CONSISTENCY one";

#[test]
fn answers_are_those_of_a_node_that_holds_everything() {
    let (engine, [port, redis]) = (Engine::start("answers"), free_ports());
    let ((lazy, mut to_lazy), (plain, mut to_plain)) =
        (engine.node(), with_redis(&engine.data, port, redis, &[]));
    let mut random = fastrand::Rng::with_seed(1);
    for pattern in (0..5).flat_map(|_| COMMANDS.split([';', ','])) {
        let command: String =
            pattern.chars().map(|letter| if letter == '#' { random.digit(10) } else { letter }).collect();
        // The previous command may have needed several shards at once.
        lazy.expect_that("/v1/status", |status| {
            ["\"open\": 0,", "\"open\": 1,"].iter().any(|open| status.contains(open))
        });
        let [ours, theirs] = [&mut to_lazy, &mut to_plain].map(|client| {
            let mut words: Vec<String> =
                client.ask(&command).split([' ', '[', ']']).map(Into::into).collect();
            if command.starts_with("KEYS") {
                words.sort();
            }
            words
        });
        assert_eq!(ours, theirs, "{command}");
    }
    assert!(metric(&lazy, "shard_closes_total") > 100 && metric(&lazy, "shard_open_seconds_count") > 100);
    publish(&lazy);
    let (new, mut to_new) = engine.node();
    for path in ["/replicate", "/v1/keys?limit=7&after=s3"] {
        assert_eq!([lazy.get(path), new.get(path)], [plain.get(path), plain.get(path)]);
    }
    assert_eq!(to_plain.ask(&format!("EXISTS {}", to_new.ask("RANDOMKEY"))), ":1");
    assert_eq!(
        ["FLUSHALL", "DBSIZE", "RANDOMKEY"].map(|command| to_new.ask(command)),
        ["+OK", ":0", "(nil)"]
    );
    assert!(metric(&new, "open_shards") <= 6, "a walk opens one shard at a time");
    lazy.expect("/replicate", "{}");
}

#[test]
fn a_script_uses_closed_shards_unless_it_has_written() {
    let engine = Engine::start("scripts");
    let ((old, mut writer), (_new, mut reader)) = (engine.node(), engine.node());
    assert_eq!(writer.ask("SET {a}2 tea"), "+OK");
    publish(&old);
    let script = "EVAL redis.call('set',KEYS[1],1);return(redis.call('get','{a}2')) 1";
    assert!(reader.ask(&format!("{script} {{b}}1")).contains("pass the key in KEYS"));
    assert_eq!(reader.ask(&format!("{script} {{a}}1")), "tea");
    // Flask-Limiter resets its counters in this way.
    assert_eq!(reader.ask("EVAL return(redis.call('del',unpack(redis.call('keys','*')))) 0"), ":3");
}

#[test]
fn waiting_and_watching_clients_hear_of_writes_on_other_nodes() {
    let engine = Engine::start("watching");
    let ((oslo, mut waiting), (lima, mut writer)) = (engine.node(), engine.node());
    let mut events =
        lines_after(oslo.port, "GET /v1/watch?prefix=city HTTP/1.0\r\nHost: localhost\r\n\r\n").take(50);
    assert!(events.any(|line| line.contains("ready")));
    waiting.send("BLMOVE jobs done LEFT RIGHT 0");
    // This closes every shard that no client holds.
    assert_eq!(oslo.all(), "{}");
    assert_eq!(writer.ask("RPUSH jobs sweep"), ":1");
    assert_eq!(waiting.answer(), "sweep");
    waiting.send("BLPOP jobs 0");
    // This is too large for a delta, and arrives in a snapshot.
    writer.ask(&format!("RPUSH jobs cook {}", crate::load::filling(1 << 20)));
    assert_eq!(waiting.answer(), "[jobs cook]");
    lima.put("city", "\"Lima\"");
    assert!(events.any(|line| line.contains("\"value\": \"Lima\"")));
    waiting.ask("SUBSCRIBE news");
    writer.ask("PUBLISH news tea");
    assert_eq!(waiting.answer(), "[message news tea]");
}

#[test]
fn a_watch_outlasts_the_closing_of_its_shard() {
    let engine = Engine::start("closing");
    let ((oslo, mut watcher), (lima, mut writer)) = (engine.node(), engine.node());
    let items = " item".repeat(100);
    watcher.ask(&format!("RPUSH {{a}}large{items}"));
    watcher.ask("RPUSH {a}small item");
    publish(&oslo);
    for (watched, answer) in [("{a}small", "*-1"), ("{a}large", "[+PONG]")] {
        assert_eq!(watcher.ask(&format!("WATCH {watched}")), "+OK");
        // This walks through all shards, and closes each.
        assert_eq!(oslo.get("/v1/keys?prefix=none"), lima.get("/v1/keys?prefix=none"));
        assert_eq!(
            ["RPUSH {a}small more", "RPOP {a}small"].map(|command| writer.ask(command)),
            [":2", "more"]
        );
        publish(&lima);
        watcher.ask("REJOIN.CONSISTENCY quorum 20000");
        assert_eq!(["MULTI", "PING", "EXEC"].map(|command| watcher.ask(command))[2], answer, "{watched}");
    }
}

#[test]
fn a_new_node_takes_the_number_of_shards_from_the_engine() {
    let engine = Engine::start("number");
    let (first, _) = engine.node_with("--shards 600");
    (0..20).for_each(|n| first.put(&n.to_string(), "1"));
    publish(&first);
    assert_eq!(engine.request("STREAM.NAMES")["total"], 3);
    let (second, _) = engine.node_with("");
    assert!((0..20).all(|n| second.get(&format!("/v1/keys/{n}")) == "1"));
    let (_third, mut wrong) = engine.node();
    let refusal = wrong.ask("GET 1");
    assert!(refusal.starts_with("-LOADING") && refusal.contains("--shards 600"), "{refusal}");
    // This node would have a fourth stream to itself.
    let (_fourth, mut wrong) = engine.node_with("--shards 1000");
    assert!((0..50).all(|n| wrong.ask(&format!("SET {n} 2")).starts_with("-LOADING")));
    assert_eq!(engine.request("STREAM.NAMES")["total"], 3);
}

#[test]
fn malformed_and_forged_headers_neither_stop_a_shard_nor_hide_writes() {
    let engine = Engine::start("headers");
    let [(_one, mut writer), (_two, mut reader)] = [(); 2].map(|()| engine.node_with("--shards 1"));
    for client in [&mut writer, &mut reader] {
        client.ask("REJOIN.CONSISTENCY quorum 20000");
        client.ask("SET name Ada");
    }
    let forged = format!("NATS/1.0\r\nNats-Sequence: {}\r\nNats-Last-Sequence: 0", u64::MAX);
    for (subject, headers) in [("shards.0.0.delta", "garbage"), ("stored.0.0.delta", &forged)] {
        let len = headers.len() + 4;
        let message = format!("HPUB rejoin.{subject} {len} {}\r\n{headers}\r\n\r\njunk\r\nPING", len + 4);
        assert!(engine.talk(&message).any(|line| line == "PONG"));
        assert_eq!(writer.ask(&format!("SET name {subject}")), "+OK");
        assert_eq!(reader.ask("GET name"), subject);
        assert_eq!(engine.node_with("").1.ask("GET name"), subject);
    }
}

#[test]
fn the_status_tells_nodes_with_the_same_name_apart() {
    let engine = Engine::start("namesakes");
    let [(one, _), (two, _)] = [(); 2].map(|()| engine.node_with("--advertise http://localhost:5000"));
    let status = rejoin(&["status", &url(one.port), &url(two.port), "--json", "--wait", "60"]);
    let status: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert!(status["ok"] == true && status["nodes"].as_array().unwrap().len() == 2, "{status}");
}

#[test]
fn a_node_near_its_limit_keeps_most_shards_open() {
    let engine = Engine::start("near");
    let (node, mut client) = engine.node_with("");
    (0..1_000).for_each(|n| _ = client.ask(&format!("SET {n} {}", "x".repeat(1_000))));
    publish(&node);
    eventually(|| {
        client.ask(&format!("CONFIG SET maxmemory {}", metric(&node, "memory_bytes") * 100 / 91));
        if metric(&node, "shard_closes_total") > 0 { Ok(()) } else { Err("no shard is closed".into()) }
    });
    // A shard may be closed in each tick, which would leave less than half.
    std::thread::sleep(Duration::from_secs(4));
    assert!(metric(&node, "open_shards") > 40);
}

#[test]
fn a_node_whose_data_exceeds_its_limit_closes_several_shards_in_a_tick() {
    let engine = Engine::start("shed");
    let (node, mut client) = engine.node_with("--shards 256");
    (0..1_000).for_each(|n| _ = client.ask(&format!("SET {n} x")));
    publish(&node);
    let (open, begun) = (metric(&node, "open_shards"), Instant::now());
    client.ask("CONFIG SET maxmemory 1");
    eventually(|| if metric(&node, "open_shards") == 1 { Ok(()) } else { Err("shards are open".into()) });
    assert!(begun.elapsed() < Duration::from_millis(100 * (open - 2)), "{open} shards");
    assert_eq!(client.ask("GET 7"), "x");
}

#[test]
fn a_new_node_reads_a_long_tail() {
    let engine = Engine::start("tail");
    let (_first, mut client) = engine.node_with("");
    client.ask("REJOIN.CONSISTENCY quorum 20000");
    // Each write is a message, and those of two shards alternate.
    (0..400).for_each(|n| _ = client.ask(&format!("RPUSH {{{}}} {n}", n % 2)));
    let (_second, mut other) = engine.node_with("");
    assert_eq!(other.ask("LLEN {1}"), ":200");
    assert_eq!(other.ask("LRANGE {1} 0 -1"), client.ask("LRANGE {1} 0 -1"));
}

#[test]
fn a_blocked_pop_at_quorum_is_not_acknowledged_while_the_engine_lacks_it() {
    let engine = Engine::start("unconfirmed");
    let (node, mut client) = engine.node_with("");
    let status: Value = serde_json::from_str(&node.get("/v1/status")).unwrap();
    let mut blocked = Redis::connect(status["redis"].as_u64().unwrap().try_into().unwrap());
    blocked.ask("REJOIN.CONSISTENCY quorum 20000");
    blocked.send("BLPOP jobs 0");
    eventually(|| client.ask("INFO clients").contains("blocked_clients:1").ok_or("no wait".into()));
    publish(&node);
    engine.refuse_messages();
    assert_eq!(client.ask("RPUSH jobs a"), ":1");
    assert!(blocked.answer().starts_with("-NOQUORUM the write is stored here"));
    assert_eq!(blocked.ask("PING"), "+PONG");
}

#[test]
fn a_store_moves_to_the_engine_without_its_retired_node() {
    let (engine, [a, b]) = (Engine::start("moves"), free_ports());
    let (one, two) = (Node::start(&engine.data, a, &[b]), Node::start(&engine.data, b, &[a]));
    (0..50).for_each(|n| two.put(&format!("{n}?consistency=all"), "1"));
    drop(two);
    eventually(|| {
        let retired = rejoin(&["retire", &url(b), &url(a), "--yes"]);
        retired.status.success().ok_or(format!("{retired:?}"))
    });
    Node::start(&engine.data, b, &[a]).expect_that("/health/ready", |answer| answer.contains("retired"));
    drop(one);
    let refused = rejoin(&[
        "serve",
        &b.to_string(),
        "--data",
        &engine.data.at(&b.to_string()),
        "--nats",
        &engine.url(),
    ]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("was retired"), "{refused:?}");
    let one = Node::start_with(&engine.data, a, &[], &["--nats".into(), engine.url()]);
    publish(&one);
    drop(one);
    assert_eq!(engine.node_with("").1.ask("DBSIZE"), ":50");
}

#[test]
fn the_status_fails_until_the_engine_has_answered() {
    let mut engine = Engine::start("unreached");
    engine.process.kill().unwrap();
    let (node, _) = engine.node();
    let status = rejoin(&["status", &url(node.port)]);
    assert_eq!(status.status.code(), Some(1), "{status:?}");
}

#[test]
fn a_node_that_takes_all_shards_is_not_ready_without_the_engine_or_a_member() {
    let (mut engine, [port, absent]) = (Engine::start("all-shards"), free_ports());
    let options = ["--nats".into(), engine.url()];
    let node = Node::start_with(&engine.data, port, &[], &options);
    node.put("name", "1");
    publish(&node);
    drop(node);
    engine.process.kill().unwrap();
    let node = Node::start_with(&engine.data, port, &[absent], &options);
    node.expect_that("/v1/status", |status| status.contains("\"awaits_member\": true"));
    assert_eq!(["/health/ready", "/v1/backup"].map(|path| node.ask("GET", path, "", "").0), [503; 2]);
}

#[test]
fn the_engine_does_not_stand_in_for_the_chunks_of_a_member() {
    let (engine, [a, b, s3]) = (Engine::start("chunks"), free_ports());
    std::fs::write(engine.data.at("key"), KEYS).unwrap();
    let options = [
        "--nats",
        &engine.url(),
        "--shards",
        "1",
        "--s3",
        &s3.to_string(),
        "--s3-key",
        &engine.data.at("key"),
    ];
    let options = options.map(String::from);
    let one = Node::start_with(&engine.data, a, &[b], &options);
    let two = Node::start_with(&engine.data, b, &[a], &options[..4]);
    one.expect_that("/v1/status", |status| status.contains("\"lacks\": 0"));
    assert!(rejoin(&["status", &url(a), "--wait", "60"]).status.success());
    drop(two);
    for (request, body) in [("PUT /shop", Vec::new()), ("PUT /shop/film", content(1, 10_000))] {
        assert_eq!(S3(([127, 0, 0, 1], s3).into()).ask(request, &[], &body).unwrap().status, 200);
    }
    publish(&one);
    assert_eq!(rejoin(&["status", &url(a), "--wait", "2"]).status.code(), Some(1));

    // The node loses its keys, and the chunk has no manifest until the engine or a member brings that back.
    drop(one);
    let directory = engine.data.at(&a.to_string());
    let files = std::fs::read_dir(&directory).unwrap().map(|file| file.unwrap().path());
    for log in files.filter(|path| path.extension().is_some_and(|it| it == "log")) {
        std::fs::write(log, "damaged").unwrap();
    }
    rejoin(&["salvage", &directory]);
    let options =
        options.map(|option| if option == engine.url() { "nats://127.0.0.1:1".into() } else { option });
    let one = Node::start_with(&engine.data, a, &[b], &options);
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!((one.ask("GET", "/health/ready", "", "").0, chunk_files(&directory).len()), (503, 1));
}

#[test]
fn rule_4_pointers_are_read_from_the_leader() {
    let engine = Engine::start("leader");
    let mut lines = engine.talk("SUB $JS.API.STREAM.MSG.GET.> 1\r\nSUB $JS.API.DIRECT.> 2\r\nPING");
    assert!(lines.any(|line| line == "PONG"));
    let _node = engine.node();
    let request = lines
        .inspect(|line| assert!(!line.contains("DIRECT"), "{line}"))
        .find(|line| line.contains(".pointer"));
    assert!(request.is_some_and(|request| request.contains("last_by_subj")));
}

#[test]
fn rule_11_a_deleted_stream_returns_under_another_name() {
    let engine = Engine::start("name");
    let _node = engine.node();
    let name = || {
        eventually(|| {
            engine.request("STREAM.NAMES")["streams"][0]
                .as_str()
                .map(str::to_owned)
                .ok_or_else(|| "no stream".into())
        })
    };
    let first = name();
    assert_eq!(engine.request(&format!("STREAM.DELETE.{first}"))["success"], true);
    assert_ne!(name(), first);
}

/// Writes a value that is too large for a delta, so that the stream gets a snapshot with parts.
fn force_snapshot(client: &mut Redis) {
    client.ask("REJOIN.CONSISTENCY quorum 20000");
    assert_eq!(client.ask(&format!("SET large {}", "x".repeat(1 << 20))), "+OK");
}

#[test]
fn rule_15_deleting_the_message_of_a_damaged_snapshot_restores_the_writes_before_it() {
    let engine = Engine::start("damaged");
    let (first, mut client) = engine.node_with("--shards 1");
    client.ask("SET name Ada");
    publish(&first);
    force_snapshot(&mut client);
    drop(first);
    assert_eq!(engine.request_of_stream("PURGE", &json!({ "filter": engine.first_parts()[0] }))["purged"], 1);

    let (_second, mut client) = engine.node_with("--memory 1");
    let error = client.ask("GET name");
    let (_, rest) = error.split_once("is damaged (message ").expect(&error);
    let sequence: u64 = rest.split_once(')').unwrap().0.parse().unwrap();
    assert_eq!(engine.request_of_stream("MSG.DELETE", &json!({ "seq": sequence }))["success"], true);
    eventually(|| Some(client.ask("GET name")).filter(|name| name == "Ada").ok_or_else(|| error.clone()));
    force_snapshot(&mut client);
}

#[test]
fn rule_17_writes_beside_a_lost_message_erase_nothing_and_a_group_skips_nothing() {
    let engine = Engine::start("gap");
    let (first, mut client) = engine.node_with("--shards 1");
    let port = first.port;
    client.ask("REJOIN.CONSISTENCY quorum 20000");
    client.ask("XGROUP CREATE jobs workers 0 MKSTREAM");
    client.ask("EVAL redis.call('SETBIT','bits',0,1);redis.call('XADD','jobs','1-1','job',1) 0");
    let lost = engine.request_of_stream("MSG.GET", &json!({ "last_by_subj": "rejoin.shards.0.0.delta" }));
    client.ask("SETBIT bits 1 1");
    client.ask("XADD jobs 2-1 job 2");
    first.kill();
    assert_eq!(
        engine.request_of_stream("MSG.DELETE", &json!({ "seq": lost["message"]["seq"] }))["success"],
        true
    );

    let (second, mut client) = engine.node_with("--shards 1");
    client.ask("SETBIT bits 2 1");
    let read = "XREADGROUP GROUP workers ada STREAMS jobs >";
    assert!(!client.ask(read).contains("2-1"));
    client.ask("REJOIN.CONSISTENCY quorum 20000");
    let refusal = client.ask("XLEN jobs");
    assert!(refusal.contains("has lost a write"), "{refusal}");
    assert_eq!(metric(&second, "engine_failed"), 1);

    let _first = Node::start_with(&engine.data, port, &[], &["--nats".into(), engine.url()]);
    eventually(|| {
        let count = client.ask("BITCOUNT bits");
        if count == ":3" { Ok(()) } else { Err(count) }
    });
    let jobs = client.ask(read);
    assert!(jobs.contains("1-1") && jobs.contains("2-1"), "{jobs}");
    assert_eq!(metric(&second, "engine_failed"), 0);
}

#[test]
fn rule_16_a_snapshot_removes_the_unfinished_one_of_its_writer() {
    let engine = Engine::start("unfinished");
    let (_node, mut client) = engine.node_with("--shards 1");
    force_snapshot(&mut client);
    let whole = engine.first_parts().remove(0);
    let pointer =
        engine.request_of_stream("MSG.GET", &json!({ "last_by_subj": "rejoin.shards.0.0.pointer" }));
    // The first snapshot replaces no pointer, so the upper half of its name is 0.
    let first = u128::from_str_radix(whole.rsplit('.').nth(1).unwrap(), 16).unwrap();
    let id = u128::from(pointer["message"]["seq"].as_u64().unwrap()) << 64 | first;
    let [own, foreign] = [id, id ^ 1 << 32].map(|id| format!("rejoin.shards.0.0.part.{id:x}.0"));
    for subject in [&foreign, &own] {
        let mut lines = engine.talk(&format!("SUB answer 1\r\nPUB {subject} answer 1\r\nx"));
        assert!(lines.any(|line| line.contains("\"seq\"")));
    }
    force_snapshot(&mut client);
    let left = engine.first_parts();
    assert_eq!([whole, foreign, own].map(|subject| left.contains(&subject)), [true, true, false]);
}

#[test]
fn rule_16_a_snapshot_that_does_not_fit_leaves_no_parts() {
    let engine = Engine::start("too-large");
    let (_node, mut client) = engine.node_with("--shards 1");
    force_snapshot(&mut client);
    let mut config = engine.request_of_stream("INFO", &json!({}))["config"].take();
    config["max_bytes"] = 2_000_000.into();
    assert!(engine.request_of_stream("UPDATE", &config)["error"].is_null());
    assert!(client.ask(&format!("SET larger {}", "x".repeat(1 << 20))).contains("maximum bytes"));
    eventually(|| {
        Some(engine.first_parts().len()).filter(|count| *count == 1).ok_or_else(|| "two snapshots".into())
    });
}

#[test]
fn a_directory_with_some_shards_is_no_store_without_the_engine() {
    let engine = Engine::start("partial");
    let (node, mut client) = engine.node();
    assert_eq!(client.ask("SET a 1"), "+OK");
    let (port, directory) = (node.port.to_string(), engine.data.at(&node.port.to_string()));
    let identity = || std::fs::read_to_string(format!("{directory}/identity")).unwrap();
    eventually(|| if identity().contains(r#""was_unlinked":true"#) { Ok(()) } else { Err(identity()) });
    drop(node);
    let refusal = rejoin(&["serve", &port, "--data", &directory]).stderr;
    assert!(String::from_utf8_lossy(&refusal).contains("add --nats"));
    assert_eq!(rejoin(&["backup", &directory, &engine.data.at("backup")]).status.code(), Some(1));
}
