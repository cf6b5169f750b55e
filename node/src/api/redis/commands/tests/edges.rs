//! Answers at the edges of what commands accept, and the counters of `INFO`.

use super::Node;
use crate::api::redis::client::Silence;

#[test]
fn edge_cases_are_answered_as_in_redis() {
    for (commands, answer) in [
        ("SET k hello; GETRANGE k 0 -100", "h"),
        ("SET k hello; GETRANGE k -100 -200", ""),
        ("SET k hello; BITCOUNT k 0 -100", "3"),
        ("SET k hello; BITCOUNT k -100 -200", "0"),
        ("SET k hello; BITPOS k 1 -100 -200", "1"),
        ("SETBIT k 3 1; SETBIT k 1003 1; SETBIT k 5000 0; BITPOS k 1 4 -1 BIT", "1003"),
        ("SETBIT k 1003 1; BITOP NOT k k; BITPOS k 0", "1003"),
        ("SETBIT k 1003 1; BITOP NOT k k; BITCOUNT k 5 1004 BIT", "999"),
        ("SET a hello; SET b he; BITOP AND k a b; BITCOUNT k", "7"),
        ("SET a hello; SET b he; BITOP OR k b a none; GET k", "hello"),
        ("BITFIELD k OVERFLOW SAT SET u8 0 -1 GET u8 0", "0 255"),
        ("BITFIELD k OVERFLOW SAT INCRBY u8 0 -1", "0"),
        ("INCRBYFLOAT k 1e22", "10000000000000000000000"),
        ("HINCRBYFLOAT k f 0.0033333333333333335", "0.00333333333333333"),
        ("INCRBYFLOAT k 9007199254740993", "9007199254740993"),
        (
            "HINCRBYFLOAT k f 0.12345678901234567; HINCRBYFLOAT k f 0.000000000000000015",
            "0.12345678901234569",
        ),
        (
            "INCRBYFLOAT k -.12345678901234567; INCRBYFLOAT k +90071992547409930E-1",
            "9007199254740992.87654321098765433",
        ),
        ("SET k 007.50; INCRBYFLOAT k 0", "7.5"),
        ("HSET k f 1e2; HINCRBYFLOAT k f 0; HGET k f", "100"),
        ("SET k 123456789012345678.5; INCRBYFLOAT k 1", "123456789012345679.5"),
        ("SET k a; DUMP k; RESTORE k 1 $ ABSTTL REPLACE; DBSIZE", "0"),
        ("ZADD k 2 a 1 b 10 c 1 d; ZSCAN k 0 COUNT 1", "0 b 1 d 1 a 2 c 10"),
        ("SADD k 10 9 100 -1; SMEMBERS k", "-1 9 10 100"),
        ("SADD k 10 9 100 -1; SSCAN k 0 COUNT 1", "0 -1 9 10 100"),
        ("SADD k 10 9 100 -1; SORT k BY nosort LIMIT 1 2", "9 10"),
        ("SADD k 10 9 a; SADD l 9 10; SINTER k l", "9 10"),
        ("ZADD k inf a; ZADD l -inf a 0 b; ZUNION 3 k l k WITHSCORES", "a 0 b 0"),
        ("ZADD k 2 a; ZADD l inf a 1 b; ZINTER 2 k l WEIGHTS 1 0 WITHSCORES", "a 0"),
        ("ZADD k 2 a; ZADD l inf a 1 b; ZINTER 2 k l WEIGHTS 1 0 AGGREGATE MIN WITHSCORES", "a 2"),
        ("ZADD k 1.5 a 2 b; ZREVRANK k a WITHSCORE", "1 1.5"),
        ("GEORADIUSBYMEMBER k a -1 parsec", ""),
        ("ZADD k 0 a 1 b; ZCOUNT k (\t0 \t1", "1"),
        ("SET k a; SCAN ", "0 k"),
        ("SCAN -1", "0"),
        ("MEMORY HELP", "MEMORY DOCTOR MEMORY USAGE"),
        ("ZADD k -0 a; ZSCORE k a", "0"),
        ("CONFIG SET maxmemory 9g; CONFIG GET maxmemory", "maxmemory 9000000000"),
        ("CONFIG SET maxmemory 9GB; CONFIG GET maxmemory", "maxmemory 9663676416"),
        ("COMMAND LIST FILTERBY PATTERN ZRANG*", "zrange zrangebylex zrangebyscore zrangestore"),
        ("ZINCRBY k 1e-18 a", "1e-18"),
        ("ZINCRBY k 0.012345678901234567 a; RENAME k z; ZSCORE z a", "0.012345678901234567"),
        ("ZADD k 1e-300 a; ZINCRBY k 0.5 a; ZINCRBY k -0.5 a", "1e-300"),
        ("SELECT 1; GEOADD store 13 38 store; GEORADIUSBYMEMBER store store 1 m STORE d; KEYS *", "d store"),
    ] {
        assert_eq!(Node::new().ask(commands), answer, "{commands}");
    }
}

#[test]
fn a_refused_write_makes_no_event_and_ends_no_watch() {
    for (value, write, error) in [
        ("SADD k a", "HSET k f v", "WRONGTYPE"),
        ("SET k a", "RPUSH k a", "WRONGTYPE"),
        ("HSET k f 1", "INCR k", "WRONGTYPE"),
        ("SET k a", "INCR k", "ERR value is not"),
        ("ZADD k 1 a", "ZRANGESTORE k k 0 1 BYSCORE BYLEX", "ERR syntax error"),
        ("INCRBY k 9223372036854775807", "INCR k", "ERR increment"),
    ] {
        let mut node = Node::new();
        node.run(&format!("{value}; EXPIRE k 100; WATCH k"));
        let before = (node.version(), node.db.keys.writes());
        let answer = node.ask(&format!("EVAL return(redis.pcall(unpack(ARGV)).err) 0 {write}"));
        assert!(answer.starts_with(error), "{value}; {write}: {answer}");
        assert_eq!((node.version(), node.db.keys.writes()), before, "{value}; {write}");
        assert_eq!(node.ask("MULTI; TTL k; EXEC"), "100");
    }
}

#[test]
fn a_read_of_another_type_is_a_hit() {
    let mut node = Node::new();
    node.run("SADD k a; EVAL redis.pcall('get','k')redis.pcall('lrange','none',0,'x') 0");
    assert_eq!((node.db.keys.stats().hits, node.db.keys.stats().misses), (1, 0));
}

#[test]
fn short_strings_and_items_share_a_delta() {
    for (len, write, deltas) in [
        (1, "APPEND k a", 1),
        (1, "SETBIT k 1 1", 1),
        (1, "RPOPLPUSH l l", 1),
        (600, "APPEND k a", 4),
        (600, "RPOPLPUSH l l", 8),
    ] {
        let [mut node, mut other] = [Node::new(), Node::new()];
        node.db.keys.use_slices();
        let mut run = |request: &str, times| {
            for _ in 0..times {
                node.run(request);
                node.db.keys.end_request();
            }
            node.db.keys.flush_log();
            node.db.keys.replica(0).log_position()
        };
        let before = run(&format!("SET k {0}; RPUSH l {0}", "v".repeat(len)), 1);
        assert_eq!(run(write, 4) - before, deltas, "{write} with {len} bytes");
        other.receive(&node);
        assert!(other.db.keys.replica(0).state() == node.db.keys.replica(0).state());
    }
}

#[test]
fn an_approximate_trim_keeps_about_as_many_entries_as_redis() {
    // Redis 7.0 keeps 43 and 100.
    for (first, left) in [("a b", "44"), ("event completed jobId abc returnvalue null prev active", "100")] {
        let mut node = Node::new();
        node.run(&format!("XADD s * {first}"));
        (0..99).for_each(|_| _ = node.run("XADD s * event completed jobId abc returnvalue null prev active"));
        assert_eq!(node.ask("XTRIM s MAXLEN ~ 20; XLEN s"), left);
        for _ in 0..250 {
            let len = node.ask("XADD s MAXLEN ~ 20 * event completed; XLEN s");
            assert!((20..120).contains(&len.parse::<usize>().unwrap()), "{len}");
        }
    }
}

#[test]
fn small_collections_have_one_page_up_to_the_sizes_of_redis() {
    for (write, member, scan, max) in
        [("HSET", "f# v", "HSCAN", 512), ("SADD", "#", "SSCAN", 512), ("ZADD", "1 m#", "ZSCAN", 128)]
    {
        let mut node = Node::new();
        for n in 1..=max + 1 {
            node.run(&format!("{write} k {}", member.replace('#', &n.to_string())));
            if n >= max {
                assert_eq!(node.ask(&format!("{scan} k 0")).starts_with("0 "), n == max, "{scan}");
            }
        }
    }
}

#[test]
fn the_cursor_of_another_node_skips_no_key() {
    let [mut node, mut other] = [Node::new(), Node::new()];
    let page = node.ask("MSET a 1 b 1 c 1 d 1; SCAN 0 COUNT 1");
    other.run("MSET a 1 b 1 c 1 d 1; SCAN 0 COUNT 3");
    let (cursor, first) = page.split_once(' ').unwrap();
    let rest = other.ask(&format!("SCAN {cursor}"));
    assert!(["a", "b", "c", "d"].iter().all(|key| *key == first || rest.contains(key)), "{page}, {rest}");
}

#[test]
fn settling_keeps_all_digits_of_a_score() {
    let mut node = Node::new();
    let score = node.ask("ZINCRBY z 1e-18 a; ZINCRBY z 3e-18 a");
    let version = node.version();
    node.db.keys.replica_mut(0).settle(&version);
    assert!(score.ends_with("e-18") && node.ask("ZSCORE z a") == score, "{score}");
}

#[test]
fn a_watch_ends_exactly_if_a_reader_could_see_a_change() {
    for (before, change, is_remote, answer) in [
        ("PING", "SET k 1; DEL k", false, "*-1"),
        ("PING", "SET k 1; DEL k", true, "*-1"),
        ("PING", "DEL k; ZADD k XX 1 a; FLUSHALL", false, "PONG"),
        ("SADD k a", "SADD k a", false, "PONG"),
        ("SADD k a", "SADD k b; SREM k b", false, "*-1"),
        ("RPUSH k a", "RPUSH k b; RPOP k", false, "*-1"),
        ("RPUSH k a", "RPUSH k b; RPOP k", true, "*-1"),
        ("SADD k a; EXPIRE k 100", "SREM k b", false, "PONG"),
        ("HSET k f a; EXPIRE k 100", "HDEL k g", false, "PONG"),
        ("ZADD k 1 a", "ZADD k 1 a", false, "PONG"),
        ("ZADD k 1 a", "ZADD k 2 a", false, "*-1"),
        ("SETBIT k 1 1", "SETBIT k 1 1", false, "PONG"),
        ("SETBIT k 1 1", "SETBIT k 2 1", false, "*-1"),
        ("PFADD k a", "PFADD k a", false, "PONG"),
        ("PFADD k a", "PFMERGE k", false, "PONG"),
        ("PFADD k a", "PFADD k b", true, "*-1"),
    ] {
        let [mut node, mut other] = [Node::new(), Node::new()];
        node.run(&format!("{before}; WATCH k"));
        other.receive(&node);
        if is_remote { &mut other } else { &mut node }.run(change);
        node.receive(&other);
        assert_eq!(node.ask("MULTI; PING; EXEC"), answer, "{before}, then {change}");
    }
}

#[test]
fn notifications_at_the_edges_are_those_of_redis() {
    for (before, commands, events) in [
        ("SET k 1", "GET none; MGET k none; TTL none", "keymiss keymiss keymiss"),
        ("PING", "OBJECT ENCODING none; MEMORY USAGE none; EVAL_RO return 1 none; DEL none", ""),
        ("PING", "GETEX k; GETDEL k; GETSET k 1", "keymiss keymiss keymiss new set"),
        ("PING", "COPY none k; BITOP NOT k none; SORT none STORE k", "keymiss keymiss keymiss"),
        ("SADD a 1", "SUNIONSTORE k k a", "keymiss new sunionstore"),
        ("PFADD a 1", "PFMERGE k a none", "keymiss keymiss new pfadd"),
        ("SET k 1", "GETEX k PERSIST", ""),
        ("SET k 1 EX 9", "GETEX k PERSIST", "persist"),
        ("ZADD k 1 a", "ZINCRBY k 0 a; ZINCRBY k 0 b", "zincr"),
        ("SETBIT k 1 1", "SETBIT k 1 1; SETBIT k 2 0; BITFIELD k INCRBY u8 0 0", ""),
        ("SETBIT k 1 1", "SETBIT k 8 0; SETBIT k 1 0", "setbit setbit"),
        ("ZADD k 1 a", "ZUNIONSTORE k 1 k; SWAPDB 0 1", "zunionstore"),
        ("MSET a 1 b 2", "RENAME a b", "new rename_from rename_to"),
    ] {
        let mut node = Node::new();
        node.run(&format!("{before}; CONFIG SET notify-keyspace-events EAmn"));
        // Nothing is delivered to a client that is silenced, so the notifications stay.
        node.session.silence = Silence::On;
        node.run(commands);
        let found: Vec<_> = node.db.keys.take_notifications().into_iter().map(|it| it.event).collect();
        assert_eq!(found.join(" "), events, "{commands}");
    }
}
