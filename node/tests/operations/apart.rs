//! Commands on both sides of a partition: which ones succeed, and what all nodes read afterwards.
//! The tables of `docs/redis.md` say the same.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

use super::common::{Data, free_ports, url};
use super::nodes::{run, with_redis};

/// The state before the partition; a command on each side with its answer; and a command that both
/// sides answer alike afterwards.
type Row = (&'static str, [(&'static str, &'static str); 2], (&'static str, &'static str));

/// The second side writes a moment after the first one. `k`, `k2` and `k3` stand for keys of the
/// row.
const ROWS: &[Row] = &[
    // A condition is checked against what the node knows.
    ("", [("SETNX k a", "1"), ("SETNX k b", "1")], ("GET k", "b")),
    ("", [("SET k a NX", "OK"), ("SET k b NX", "OK")], ("GET k", "b")),
    ("SET k a", [("SET k b IFEQ a", "OK"), ("SET k c IFEQ a", "OK")], ("GET k", "c")),
    ("SET k a", [("DELIFEQ k a", "1"), ("DELIFEQ k a", "1")], ("EXISTS k", "0")),
    ("", [("MSETNX k a k2 a", "1"), ("MSETNX k2 b k3 b", "1")], ("MGET k k2 k3", "a b b")),
    ("", [("HSETNX k f a", "1"), ("HSETNX k f b", "1")], ("HGET k f", "b")),
    ("SET k a", [("RENAMENX k k2", "1"), ("RENAMENX k k3", "1")], ("EXISTS k k2 k3", "2")),
    (
        "SET k 1",
        [("WATCH k; MULTI; SET k 2; EXEC", "OK"), ("WATCH k; MULTI; SET k 3; EXEC", "OK")],
        ("GET k", "3"),
    ),
    // An item can be taken once on each side.
    ("SADD k x", [("SPOP k", "x"), ("SPOP k", "x")], ("SCARD k", "0")),
    ("RPUSH k x y", [("LPOP k", "x"), ("LPOP k", "x")], ("LRANGE k 0 -1", "y")),
    ("RPUSH k x y", [("BLPOP k 0", "k x"), ("BLPOP k 0", "k x")], ("LRANGE k 0 -1", "y")),
    ("RPUSH k x", [("LMOVE k k2 LEFT LEFT", "x"), ("LMOVE k k2 LEFT LEFT", "x")], ("LRANGE k2 0 -1", "x x")),
    ("SADD k x", [("SMOVE k k2 x", "1"), ("SMOVE k k3 x", "1")], ("EXISTS k k2 k3", "2")),
    ("ZADD k 1 x 2 y", [("ZPOPMIN k", "x 1"), ("ZPOPMIN k", "x 1")], ("ZRANGE k 0 -1", "y")),
    ("SET k a", [("GETDEL k", "a"), ("GETDEL k", "a")], ("EXISTS k", "0")),
    // Strings: the later write wins.
    ("SET k a", [("SET k b", "OK"), ("SET k c", "OK")], ("GET k", "c")),
    ("SET k a", [("APPEND k b", "2"), ("APPEND k c", "2")], ("GET k", "ac")),
    ("SET k a", [("SET k b", "OK"), ("DEL k", "1")], ("GET k", "b")),
    // Bits that are set all stay.
    ("", [("SETBIT k 0 1", "0"), ("SETBIT k 1 1", "0")], ("BITCOUNT k", "2")),
    ("", [("SETBIT k 0 1", "0"), ("BITFIELD k SET u1 900000 1", "0")], ("BITCOUNT k", "2")),
    ("SETBIT k 0 1", [("SETBIT k 1 1", "0"), ("SETBIT k 0 0", "1")], ("BITCOUNT k", "0")),
    ("SETBIT k 0 1", [("SETBIT k 0 0", "1"), ("SETBIT k 1 1", "0")], ("BITCOUNT k", "0")),
    ("", [("BITFIELD k SET u8 0 1", "0"), ("BITFIELD k SET u8 0 2", "0")], ("BITFIELD k GET u8 0", "2")),
    ("SETBIT k 0 1", [("DEL k", "1"), ("SETBIT k 1 1", "0")], ("EXISTS k", "0")),
    // Numbers add up.
    ("", [("INCR k", "1"), ("INCR k", "1")], ("GET k", "2")),
    ("SET k 10", [("SET k 100", "OK"), ("INCRBY k 5", "15")], ("GET k", "105")),
    ("SET k 10", [("INCRBY k 5", "15"), ("SET k 100", "OK")], ("GET k", "105")),
    ("", [("SET k 100", "OK"), ("INCRBY k 0", "0")], ("GET k", "100")),
    ("", [("HSET k f 100", "1"), ("HINCRBY k f 0", "0")], ("HGET k f", "100")),
    ("", [("ZADD k 100 a", "1"), ("ZINCRBY k 0 a", "0")], ("ZSCORE k a", "100")),
    ("", [("SET k 1.0", "OK"), ("INCR k", "1")], ("INCRBY k 0", "2")),
    ("SET k 10", [("DEL k", "1"), ("INCR k", "11")], ("GET k", "1")),
    ("", [("INCRBYFLOAT k 0.1", "0.1"), ("INCRBYFLOAT k 0.2", "0.2")], ("GET k", "0.3")),
    ("", [("HINCRBY k f 1", "1"), ("HINCRBY k f 2", "2")], ("HGET k f", "3")),
    // Members: adding wins over removing.
    ("SADD k x", [("SADD k x", "0"), ("SREM k x", "1")], ("SISMEMBER k x", "1")),
    ("SADD k x", [("SADD k y", "1"), ("DEL k", "1")], ("SMEMBERS k", "y")),
    ("HSET k f a", [("HSET k g b", "1"), ("DEL k", "1")], ("HGETALL k", "g b")),
    ("HSET k f a", [("HSET k f b", "0"), ("HDEL k f", "1")], ("HGET k f", "b")),
    ("HSET k f a", [("HSET k g b", "1"), ("HSET k f c", "0")], ("HGETALL k", "f c g b")),
    ("", [("SUNIONSTORE k a", "0"), ("SADD k x", "1")], ("SMEMBERS k", "x")),
    ("SADD k2 x; SADD k3 y", [("SUNIONSTORE k k2", "1"), ("SUNIONSTORE k k3", "1")], ("SMEMBERS k", "x y")),
    // Scores: the later one wins, and additions count.
    ("ZADD k 1 x", [("ZADD k GT CH 5 x", "1"), ("ZADD k GT CH 3 x", "1")], ("ZSCORE k x", "3")),
    ("ZADD k 1 x", [("ZADD k 5 x", "0"), ("ZINCRBY k 2 x", "3")], ("ZSCORE k x", "7")),
    ("ZADD k 1 x", [("ZREM k x", "1"), ("ZINCRBY k 2 x", "3")], ("ZSCORE k x", "2")),
    // Positions are scores.
    ("", [("GEOADD k 13 38 a", "1"), ("GEOADD k 15 37 b", "1")], ("GEORADIUS k 15 37 500 km ASC", "b a")),
    ("", [("GEOADD k 13 38 a", "1"), ("GEOADD k 15 37 a", "1")], ("GEORADIUS k 15 37 1 km", "a")),
    ("GEOADD k 13 38 a", [("GEOADD k 15 37 a", "0"), ("ZREM k a", "1")], ("GEORADIUS k 15 37 1 km", "a")),
    // HyperLogLogs: additions merge, unless the string is replaced.
    ("", [("PFADD k a b", "1"), ("PFADD k b c", "1")], ("PFCOUNT k", "3")),
    ("PFADD k a", [("PFADD k b", "1"), ("PFADD k c", "1")], ("PFCOUNT k", "3")),
    ("PFADD k a; PFADD k2 b", [("PFMERGE k k2", "OK"), ("PFADD k c", "1")], ("PFCOUNT k", "3")),
    ("PFADD k a", [("DEL k", "1"), ("PFADD k b", "1")], ("EXISTS k", "0")),
    ("PFADD k a", [("DEL k; PFADD k c", "1"), ("PFADD k b", "1")], ("PFCOUNT k", "1")),
    ("PFADD k a", [("SET k x", "OK"), ("PFADD k b", "1")], ("GET k", "x")),
    ("PFADD k a", [("EXPIRE k 5000", "1"), ("PFADD k b", "1")], ("EXPIRE k 9000 NX", "0")),
    ("", [("PFADD k a; EXPIRE k 5000", "1"), ("PFADD k b", "1")], ("EXPIRE k 9000 NX", "0")),
    ("PFADD k2 a b", [("RENAME k2 k", "OK"), ("PFADD k c", "1")], ("PFCOUNT k", "3")),
    ("", [("SET k x", "OK"), ("PFADD k a", "1")], ("GET k", "x")),
    // Lists: all pushed items are kept.
    ("RPUSH k a", [("RPUSH k b", "2"), ("RPUSH k c", "2")], ("LLEN k", "3")),
    ("RPUSH k a", [("DEL k; RPUSH k b", "1"), ("DEL k; RPUSH k b", "1")], ("LRANGE k 0 -1", "b b")),
    ("RPUSH k a", [("LSET k 0 b", "OK"), ("LSET k 0 c", "OK")], ("LRANGE k 0 -1", "c")),
    ("RPUSH k a b", [("LTRIM k 1 -1", "OK"), ("RPUSH k c", "3")], ("LRANGE k 0 -1", "b c")),
    // Expiry: the later time wins, unless a string is set.
    ("SET k a", [("EXPIRE k 5000", "1"), ("EXPIRE k 1000", "1")], ("EXPIRE k 4000 GT", "0")),
    ("SET k a EX 5000", [("PERSIST k", "1"), ("EXPIRE k 1000", "1")], ("TTL k", "-1")),
    ("SET k a", [("EXPIRE k 5000", "1"), ("SET k b", "OK")], ("TTL k", "-1")),
    // Another write does not compete with it.
    ("HSET k f 1; EXPIRE k 5000", [("EXPIRE k 1000", "1"), ("HSET k g 1", "1")], ("EXPIRE k 4000 GT", "1")),
    ("SET k a EX 5000", [("EXPIRE k 1000", "1"), ("APPEND k b", "2")], ("EXPIRE k 4000 GT", "1")),
    ("", [("APPEND k a; EXPIRE k 5000", "1"), ("APPEND k b; APPEND k c", "2")], ("EXPIRE k 9000 NX", "0")),
    ("", [("SET k a EX 5000; APPEND k b", "2"), ("APPEND k c", "1")], ("EXPIRE k 9000 NX", "0")),
    (
        "",
        [("SET k 1; EXPIRE k 5000; APPEND k 1", "2"), ("INCR k; EXPIRE k 1000", "1")],
        ("EXPIRE k 4000 GT", "0"),
    ),
    // Nor does it carry the old expiry into a new value.
    ("SET k a EX 1000", [("SET k b EX 5000", "OK"), ("SET k c KEEPTTL", "OK")], ("EXPIRE k 4000 GT", "0")),
    ("", [("SET k 1", "OK"), ("INCR k; EXPIRE k 1000", "1")], ("EXPIRE k 9000 NX", "0")),
    ("SET k a", [("SET k b EX 5000", "OK"), ("APPEND k c", "2")], ("EXPIRE k 9000 NX", "0")),
    ("SET k a EX 1000", [("SET k b", "OK"), ("APPEND k c", "2")], ("TTL k", "-1")),
    ("SADD k x; EXPIRE k 1000; SADD k2 y", [("RENAME k2 k", "OK"), ("SREM k z", "0")], ("TTL k", "-1")),
    ("HSET k f 1; EXPIRE k 1000", [("DEL k; HSET k g 1", "1"), ("HSET k h 1", "1")], ("TTL k", "-1")),
    ("PFADD k a; EXPIRE k 1000", [("DEL k; PFADD k b", "1"), ("PFADD k c", "1")], ("TTL k", "-1")),
    // An item and its copy are one item.
    (
        "RPUSH k a; COPY k k2",
        [("LSET k2 0 b", "OK"), ("LSET k 0 c; RENAME k k2", "OK")],
        ("LRANGE k2 0 -1", "c"),
    ),
    // One key with two types.
    ("", [("SET k a", "OK"), ("SADD k x", "1")], ("TYPE k", "string")),
];

#[test]
fn both_sides_of_a_partition_answer_as_documented() {
    let (data, [one, two, first, second]) = (Data::new("apart"), free_ports());
    let start = |port, redis, others: &[u16]| with_redis(&data, port, redis, others);
    let agree = || run(&["status", &url(one), &url(two), "--wait", "30"]);

    let (here, there) = (start(one, first, &[two]), start(two, second, &[one]));
    let mut client = here.1;
    for (row, (before, ..)) in ROWS.iter().enumerate().filter(|(_, (before, ..))| !before.is_empty()) {
        client.ask(&named(before, row));
    }
    agree();
    drop((here.0, there));

    let (here, there) = (start(one, first, &[]), start(two, second, &[]));
    let (node, mut sides) = (here.0, [here.1, there.1]);
    for (side, client) in sides.iter_mut().enumerate() {
        for (row, (_, commands, _)) in ROWS.iter().enumerate() {
            let (command, answer) = commands[side];
            assert_eq!(client.ask(&named(command, row)), named(answer, row), "{command} on side {side}");
        }
        sleep(Duration::from_millis(5));
    }

    drop(node);
    let (_node, client) = start(one, first, &[two]);
    sides[0] = client;
    agree();
    for (row, (_, commands, (command, answer))) in ROWS.iter().enumerate() {
        for client in &mut sides {
            assert_eq!(client.ask(&named(command, row)), *answer, "{commands:?}, then {command}");
        }
    }
}

/// Replaces the names of the keys, so that each row has its own.
fn named(text: &str, row: usize) -> String {
    let words = text.split(' ').map(|word| {
        let (key, end) = word.strip_suffix(';').map_or((word, ""), |key| (key, ";"));
        if ["k", "k2", "k3"].contains(&key) { format!("{key}-{row}{end}") } else { word.into() }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[test]
fn the_documentation_lists_the_commands_that_a_node_has() {
    let (data, [port, redis]) = (Data::new("commands"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    let all = client.ask("COMMAND LIST");
    let all: BTreeSet<String> = all.split(' ').map(str::to_uppercase).collect();

    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/redis.md")).unwrap();
    let (_, tables) = text.split_once("## All commands").unwrap();
    let mut listed = BTreeSet::new();
    for row in tables.lines().filter_map(|line| line.strip_prefix("| `")) {
        let (names, meaning) = row.split_once("` | ").unwrap();
        for name in names.split("` `") {
            assert_eq!(all.contains(name), meaning != "no |", "{name}: {meaning}");
            assert!(listed.insert(name.to_owned()), "{name} is there twice");
        }
    }
    assert!(listed.is_superset(&all), "not listed: {:?}", all.difference(&listed));
    assert!(listed.len() > 240, "all of Redis 7.0, and more");
}
