//! Short requests that ask for much memory.
#![cfg(target_os = "linux")]

use std::io::{Read, Write};

use crate::common::{Data, Node, Redis, free_ports};
use crate::log::start;

/// Starts a node with a limit of 100 MiB. Also returns its Redis port, and a client.
fn limited(data: &Data) -> (Node, u16, Redis) {
    let [port, redis] = free_ports();
    let node =
        start(data, port, &["--memory", "100M", "--durability", "none", "--redis", &redis.to_string()]);
    (node, redis, Redis::connect(redis))
}

/// Returns the most memory that a node has taken, in MiB.
pub(crate) fn peak(node: &Node) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.process.id())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<usize>().unwrap() >> 10
}

#[track_caller]
fn assert_refused(answer: &str) {
    assert!(answer.starts_with("-OOM "), "{answer:.100}");
}

#[test]
fn sort_exhausts_memory() {
    let data = Data::new("sort");
    let (node, _, mut client) = limited(&data);
    client.ask(&format!("RPUSH list{}", " 1".repeat(5_000)));
    client.ask("SETRANGE value1 1000000 x");
    for options in [" GET x".repeat(10_000), " GET x".repeat(200) + " STORE to", " GET value*".into()] {
        assert_refused(&client.ask(&format!("SORT list{options}")));
    }
    assert!(peak(&node) < 300);
}

#[test]
fn a_long_answer_arrives_and_leaves_the_node_writable() {
    let data = Data::new("long-answer");
    let (_node, _, mut client) = limited(&data);
    client.ask("SETRANGE text 1048575 x");
    assert!(client.ask(&format!("MGET{}", " text".repeat(75))).len() > 75 << 20);
    let pause = || std::thread::sleep(std::time::Duration::from_millis(300));
    assert!((0..50).any(|_| {
        pause();
        client.ask("SET a 1") == "+OK"
    }));
}

#[test]
fn restore_exhausts_memory() {
    let data = Data::new("restore");
    let (node, _, mut client) = limited(&data);
    // A compressed block of 2.6 million list items.
    let runs = 20_000;
    let block = [&b"\x07\0\0\0\0\0\0\x01\x01"[..], &b"\xe0\xff\x01".repeat(runs), b"\0\xff"].concat();
    let [packed, len] = [block.len(), 9 + 264 * runs].map(|len| u32::try_from(len).unwrap().to_be_bytes());
    let dump = [&b"\x12\x01\x02\xc3\x80"[..], &packed, b"\x80", &len, &block, b"\x0b", &[0; 9]].concat();
    let head = format!("*4\r\n$7\r\nRESTORE\r\n$1\r\nk\r\n$1\r\n0\r\n${}\r\n", dump.len());
    client.0.get_mut().write_all(&[head.as_bytes(), &dump, b"\r\n"].concat()).unwrap();
    assert_refused(&client.answer());
    assert!(peak(&node) < 300);
}

#[test]
fn a_large_value_that_is_named_many_times_is_refused() {
    let data = Data::new("repeated");
    let (node, _, mut client) = limited(&data);
    let large = "x".repeat(1 << 20);
    for command in ["SET text", "HSET hash field", "SADD set", "ZADD sorted 1"] {
        client.ask(&format!("{command} {large}"));
    }
    assert_eq!(client.ask(&format!("ZINTERCARD 1000{}", " sorted".repeat(1_000))), ":1");
    for command in [
        &format!("MGET{}", " text".repeat(1_000)),
        &format!("HMGET hash{}", " field".repeat(1_000)),
        "SRANDMEMBER set -1000",
        "HRANDFIELD hash -1000 WITHVALUES",
        "ZRANDMEMBER sorted -1000",
    ] {
        assert_refused(&client.ask(command));
    }
    client.ask("MULTI");
    (0..1_000).for_each(|_| assert_eq!(client.ask("SMEMBERS set"), "+QUEUED"));
    client.ask("DEL text");
    assert!(client.ask("EXEC").starts_with("-ERR the transaction was executed"));
    assert_eq!(client.ask("EXISTS text"), ":0");

    let reads = r#"{"method": "GET", "path": "/v1/sets/set"}, "#.repeat(1_000);
    let batch = format!(r#"[{reads}{{"method": "DELETE", "path": "/v1/keys/hash"}}]"#);
    assert_eq!(node.ask("POST", "/v1/batch", "", &batch).0, 507);
    assert_eq!(client.ask("EXISTS hash"), ":0");
    assert!(peak(&node) < 400);
}

#[test]
fn writes_stop_near_the_limit_within_one_transaction() {
    let commands = ["SETRANGE # 4000000 x", "SETBIT # 32000000 1", "BITFIELD # SET u8 32000000 1"];
    for command in commands.into_iter().chain(["COPY text #", "SUNIONSTORE # set", "ZUNIONSTORE # 1 set"]) {
        let data = Data::new("amplified");
        let (node, _, mut client) = limited(&data);
        client.ask("SETRANGE text 4000000 x");
        client.ask(&format!("SADD set {}", "x".repeat(4_000_000)));
        client.ask("MULTI");
        (0..100).for_each(|n| _ = client.ask(&command.replace('#', &n.to_string())));
        assert!(client.ask("EXEC").contains("-OOM "), "{command}");
        assert!(peak(&node) < 300, "{command}");
    }
}

#[test]
fn clients_that_do_not_read_share_one_budget() {
    let data = Data::new("subscribers");
    let (node, redis, mut client) = limited(&data);
    let mut subscribers: Vec<Redis> = (0..100).map(|_| Redis::connect(redis)).collect();
    subscribers.iter_mut().for_each(|subscriber| _ = subscriber.ask("SUBSCRIBE news"));
    assert_eq!(client.ask(&format!("PUBLISH news {}", "x".repeat(10 << 20))), ":100");
    assert_eq!(client.ask("PING"), "+PONG");
    // The last subscriber has found no room, and is disconnected.
    assert!(subscribers[99].0.read_to_end(&mut Vec::new()).unwrap() < 100);
    assert!(peak(&node) < 300);
}

#[test]
fn extreme_arguments() {
    let data = Data::new("extreme");
    let (node, _, mut client) = limited(&data);
    let numbers = "0 1 -1 2 3 9223372036854775807 -9223372036854775808 4294967296 inf -inf nan 1e308 1e-320";
    let words = "(1 [a - + * #9999999999 i64 u63 t s h l z withscores withvalues count limit byscore bylex rev \
                 left min before weights aggregate get set incrby overflow sat bit and not match rank idx nx ex \
                 pxat store by alpha replace absttl";
    let pools = [numbers, numbers, words].map(|pool| pool.split(' ').collect::<Vec<_>>());
    // These commands wait, or change the connection or the node.
    let skipped =
        "subscribe bl br bz wait quit shutdown monitor debug client hello multi config rejoin.cons reset";
    let names = client.ask("COMMAND LIST");
    let names = names.trim_matches(['[', ']']).split(' ');
    let names: Vec<&str> = names.filter(|name| !skipped.split(' ').any(|part| name.contains(part))).collect();
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..100 {
        let mut batch =
            "FLUSHALL\nSET t 12\nSADD s 1 a\nHSET h 1 1 a b\nRPUSH l 1 2\nZADD z 1 a inf 2\n".to_owned();
        for _ in 0..100 {
            let mut request =
                vec![*random.choice(&names).unwrap(), random.choice(["t", "s", "h", "l", "z", "1"]).unwrap()];
            for _ in 0..random.usize(..6) {
                let pool = random.choice(&pools).unwrap();
                request.push(random.choice(pool).unwrap());
            }
            batch += &(request.join(" ") + "\n");
        }
        client.0.get_mut().write_all(format!("{batch}ECHO end\n").as_bytes()).unwrap();
        let mut answers = Vec::new();
        while !answers.ends_with(b"$3\r\nend\r\n") {
            assert!(std::io::BufRead::read_until(&mut client.0, b'\n', &mut answers).unwrap() > 0, "{batch}");
        }
    }
    assert!(peak(&node) < 300);
}
