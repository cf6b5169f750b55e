//! An operation does the same over HTTP and over the Redis protocol.

use crate::common::{Data, Node, Redis, free_ports, with_redis};

/// Each request over HTTP, with its command.
const OPERATIONS: &[(&str, &str, &str, &str)] = &[
    ("GET", "/v1/keys/k", "", "GET k"),
    ("PUT", "/v1/keys/k", "\"a\"", "SET k a"),
    ("GET", "/v1/keys/k", "", "GET k"),
    ("PUT", "/v1/keys/k?expires=600", "\"b\"", "SET k b EX 600"),
    ("PUT", "/v1/sets/k/a", "", "SADD k a"),
    ("DELETE", "/v1/keys/k", "", "DEL k"),
    ("DELETE", "/v1/keys/k", "", "DEL k"),
    ("POST", "/v1/count/k", "5", "INCRBY k 5"),
    ("POST", "/v1/count/k", "0.5", "INCRBYFLOAT k 0.5"),
    ("GET", "/v1/count/k", "", "GET k"),
    ("PUT", "/v1/sets/s/a", "", "SADD s a"),
    ("PUT", "/v1/sets/s/a", "", "SADD s a"),
    ("GET", "/v1/sets/s", "", "SMEMBERS s"),
    ("GET", "/v1/sets/s/a", "", "SISMEMBER s a"),
    ("DELETE", "/v1/sets/s/a", "", "SREM s a"),
    ("PUT", "/v1/hashes/h/f", "\"a\"", "HSET h f a"),
    ("GET", "/v1/hashes/h", "", "HGETALL h"),
    ("GET", "/v1/hashes/h/f", "", "HGET h f"),
    ("DELETE", "/v1/hashes/h/f", "", "HDEL h f"),
    ("PUT", "/v1/sorted/z/a", "2", "ZADD z 2 a"),
    ("POST", "/v1/sorted/z/a", "1.5", "ZINCRBY z 1.5 a"),
    ("GET", "/v1/sorted/z", "", "ZRANGE z 0 -1"),
    ("GET", "/v1/sorted/z/a", "", "ZSCORE z a"),
    ("DELETE", "/v1/sorted/z/a", "", "ZREM z a"),
    ("POST", "/v1/lists/l", "\"a\"", "RPUSH l a"),
    ("POST", "/v1/lists/l?at=start", "\"b\"", "LPUSH l b"),
    ("GET", "/v1/lists/l", "", "LRANGE l 0 -1"),
    ("DELETE", "/v1/lists/l", "", "RPOP l"),
    ("DELETE", "/v1/lists/l?at=start", "", "LPOP l"),
];

struct Observed {
    node: Node,
    client: Redis,
    subscriber: Redis,
}

impl Observed {
    fn new(data: &Data, [port, redis]: [u16; 2]) -> Self {
        let ((node, mut client), mut subscriber) =
            (with_redis(data, port, redis, &[]), Redis::connect(redis));
        client.ask("CONFIG SET notify-keyspace-events EAn");
        subscriber.ask("PSUBSCRIBE *");
        Observed { node, client, subscriber }
    }

    /// Returns the values, the notifications since the last call, and the counts of reads.
    fn effects(&mut self) -> (String, Vec<String>, Vec<String>) {
        self.client.ask("PUBLISH end end");
        let events = std::iter::repeat_with(|| self.subscriber.answer());
        let events = events.take_while(|event| !event.ends_with("end end]")).collect();
        let is_count = |line: &&str| line.starts_with("rejoin_hits") || line.starts_with("rejoin_misses");
        let counts = self.node.get("/metrics").lines().filter(is_count).map(Into::into).collect();
        (self.node.all(), events, counts)
    }
}

#[test]
fn operations_have_the_same_values_notifications_and_metrics() {
    let data = Data::new("protocols");
    let [mut http, mut redis] = [(); 2].map(|()| Observed::new(&data, free_ports()));
    let mut events = 0;
    for (method, path, body, command) in OPERATIONS {
        let is_refused = http.node.ask(method, path, "", body).0 == 409;
        assert_eq!(is_refused, redis.client.ask(command).starts_with('-'), "{command}");
        let effects = http.effects();
        assert_eq!(effects, redis.effects(), "{command}");
        events += effects.1.len();
    }
    assert!(events > OPERATIONS.len() / 2);
}

#[test]
fn other_clients_are_served_while_a_large_key_is_removed() {
    let (data, [port, redis]) = (Data::new("protocols-large"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    let over_http = || assert_eq!(node.ask("DELETE", "/v1/keys/large", "", "").0, 204);
    let http_quorum = || assert_eq!(node.ask("DELETE", "/v1/keys/large?consistency=quorum", "", "").0, 204);
    let over_redis = || assert_eq!(Redis::connect(redis).ask("DEL large"), ":1");
    let by_expiry = || assert_eq!(Redis::connect(redis).ask("EXPIRE large 0"), ":1");
    let at_quorum = || {
        let mut client = Redis::connect(redis);
        assert_eq!(["REJOIN.CONSISTENCY quorum", "DEL large"].map(|it| client.ask(it)), ["+quorum", ":1"]);
    };
    for remove in [&over_http as &(dyn Fn() + Sync), &http_quorum, &over_redis, &by_expiry, &at_quorum] {
        for part in 0..100 {
            let members: Vec<String> = (0..1_000).map(|n| format!("{part}-{n}")).collect();
            client.ask(&format!("SADD large {}", members.join(" ")));
        }
        std::thread::scope(|scope| {
            let removal = scope.spawn(remove);
            // The key is hidden at once, and each iteration removes 4,000 members.
            let answers = std::iter::from_fn(|| (!removal.is_finished()).then(|| client.ask("EXISTS large")));
            assert!(answers.filter(|exists| exists == ":0").count() >= 5);
        });
    }
}

#[test]
fn monitors_see_the_requests_of_both_protocols() {
    let (data, [port, redis]) = (Data::new("protocols-monitor"), free_ports());
    let ((node, mut client), mut monitor) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    assert_eq!(monitor.ask("MONITOR"), "+OK");
    node.ask("PUT", "/v1/sets/s/a", "", "");
    node.all();
    client.ask("SADD s b");
    for end in [r#"[0 http] "PUT" "/v1/sets/s/a""#, r#"[0 http] "GET" "/replicate""#, r#"] "SADD" "s" "b""#] {
        let line = monitor.line();
        assert!(line.ends_with(end), "{line}");
    }
}
