//! Writes that replace a large value do not pause the other clients.

use std::thread;

use crate::common::{Data, Node, free_ports};
use crate::nodes::{Redis, with_redis};

/// Adds 30,000 members to the key `k`. `#` stands for the number of each in its arguments.
fn fill(client: &mut Redis, command: &str, arguments: &str) {
    for first in (0..30_000).step_by(1_000) {
        let members: Vec<_> =
            (first..first + 1_000).map(|n| arguments.replace('#', &n.to_string())).collect();
        assert!(client.ask(&format!("{command} k {}", members.join(" "))).parse::<u32>().is_ok());
    }
}

/// Runs a write. Returns the number of different versions that a client of another key has seen meanwhile.
fn steps(node: &Node, write: impl FnOnce() + Send) -> usize {
    let version = || {
        let head = node.ask("GET", "/v1/keys/unrelated", "", "").1;
        head.lines().find(|line| line.starts_with("rejoin-token")).unwrap().to_owned()
    };
    thread::scope(|scope| {
        let write = scope.spawn(write);
        let mut versions: Vec<_> = std::iter::from_fn(|| (!write.is_finished()).then(version)).collect();
        versions.dedup();
        versions.len()
    })
}

#[test]
fn a_string_replaces_a_large_value_in_parts() {
    let (data, [port, redis]) = (Data::new("replacing-string"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let batch = r#"[{"method": "PUT", "path": "/v1/keys/k", "body": "new"}, {"method": "GET", "path": "/v1/count/n"}]"#;
    let mut paused = Vec::new();
    for (add, members, count, write, answer) in [
        ("SADD", "#", "SCARD k", "SET k new XX", "OK"),
        ("HSET", "# x", "HLEN k", "SET k new KEEPTTL", "OK"),
        ("RPUSH", "#", "LLEN k", "MSET a 1 k new", "OK"),
        ("ZADD", "# #", "ZCARD k", "MULTI; SET k new; INCR n; EXEC", "OK 1"),
        ("SADD", "#", "SCARD k", "EVAL \"return redis.call('set', 'k', 'new')\" 0", "OK"),
        ("SADD", "#", "SCARD k", "PUT /v1/keys/k", "\"new\""),
        ("SADD", "#", "SCARD k", "POST /v1/batch", batch),
    ] {
        fill(&mut client, add, members);
        let steps = steps(&node, || match write.split_once(" /") {
            Some((method, path)) => {
                let (status, head, _) = node.ask(method, &format!("/{path}"), "", answer);
                assert!(status < 300 && head.len() < 1_000, "{head}");
            }
            None => assert_eq!(client.ask(write), answer),
        });
        paused.extend((steps <= 2).then_some(write));
        assert!(client.ask(count).starts_with("WRONGTYPE"), "{write}");
        assert_eq!(client.ask("GETDEL k"), "new");
    }
    assert_eq!(paused, [""; 0]);
}

#[test]
fn a_transaction_does_not_find_the_members_that_it_has_replaced() {
    let (data, [port, redis]) = (Data::new("replacing-transaction"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    fill(&mut client, "SADD", "#");
    assert!(client.ask("MULTI; SET k new; SCARD k; EXEC").starts_with("OK WRONGTYPE"));
    client.ask("DEL k");
    fill(&mut client, "SADD", "#");
    assert_eq!(client.ask("EVAL \"redis.call('set', 'k', 1) return redis.call('dbsize')\" 0"), "1");
}

#[test]
fn a_stored_result_replaces_a_large_value_in_parts() {
    let (data, [port, redis]) = (Data::new("replacing-store"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    client.ask("SADD s a b; ZADD z 1 c");
    let mut paused = Vec::new();
    for (write, read, value) in [
        ("SUNIONSTORE k s", "SMEMBERS k", "a b"),
        ("ZUNIONSTORE k 2 s z", "ZRANGE k 0 -1", "a b c"),
        ("SINTERSTORE k s none", "SMEMBERS k", ""),
    ] {
        fill(&mut client, "SADD", "#");
        let len = value.split_whitespace().count().to_string();
        paused.extend((steps(&node, || assert_eq!(client.ask(write), len)) <= 2).then_some(write));
        assert_eq!(client.ask(read), value);
        client.ask("DEL k");
    }
    assert_eq!(paused, [""; 0]);

    // A source is not removed, and may change while the target is.
    fill(&mut client, "SADD", "#");
    assert_eq!(client.ask("SADD s 7; SINTERSTORE k k s; SMEMBERS k"), "7");
    fill(&mut client, "SADD", "#");
    client.ask("CONFIG RESETSTAT");
    thread::scope(|scope| {
        scope.spawn(|| Redis::connect(redis).ask("SUNIONSTORE k s"));
        while !client.ask("INFO commandstats").contains("sunionstore") {}
        client.ask("SET s text");
    });
    assert_eq!(client.ask("SMEMBERS k"), "7 a b");
}
