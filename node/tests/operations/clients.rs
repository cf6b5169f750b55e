//! What frameworks and monitors ask a node: its subscribers, its statistics, and its consistency level.

use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::common::{self, Data, Node, free_ports};
use super::nodes::{Redis, with_redis};

fn expect(client: &mut Redis, command: &str, answer: &str) {
    let begun = Instant::now();
    while client.ask(command) != answer {
        assert!(begun.elapsed() < Duration::from_secs(30), "{command}: {}", client.ask(command));
        sleep(Duration::from_millis(20));
    }
}

#[test]
fn pubsub_counts_the_subscribers_of_all_nodes() {
    let (data, [one, two, first, second]) = (Data::new("numsub"), free_ports());
    let (there, mut early) = with_redis(&data, one, first, &[]);
    early.ask("SUBSCRIBE news");
    let (_here, mut client) = with_redis(&data, two, second, &[one]);
    expect(&mut client, "PUBSUB NUMSUB news", "news 1");

    let mut listeners = [first, second, first].map(Redis::connect);
    for (listener, command) in
        listeners.iter_mut().zip(["SUBSCRIBE news", "SUBSCRIBE news", "SSUBSCRIBE own"])
    {
        listener.ask(command);
    }
    expect(&mut client, "PUBSUB NUMSUB news own", "news 3 own 0");
    expect(&mut client, "PUBSUB SHARDCHANNELS", "own");
    listeners[0].ask("PSUBSCRIBE both:*");
    listeners[1].ask("PSUBSCRIBE both:*");
    listeners[2].ask("PSUBSCRIBE there:*");
    drop(early);
    expect(&mut client, "PUBSUB NUMSUB news", "news 2");
    expect(&mut client, "PUBSUB NUMPAT", "2");
    drop(there);
    expect(&mut client, "PUBSUB NUMSUB news", "news 1");
    expect(&mut client, "PUBSUB NUMPAT", "1");
}

#[test]
fn a_flood_from_another_node_keeps_its_order_with_the_requests_of_subscribers() {
    const COUNT: usize = 5_000;

    let (data, [one, two, first, second]) = (Data::new("fan-out"), free_ports());
    let (_there, mut writer) = with_redis(&data, one, first, &[]);
    let (_here, mut client) = with_redis(&data, two, second, &[one]);
    let mut subscribers = [(); 100].map(|()| common::Redis::connect(second));
    subscribers.iter_mut().for_each(|subscriber| _ = subscriber.ask("SUBSCRIBE news"));
    expect(&mut writer, "PUBSUB NUMSUB news", "news 100");
    common::Redis::connect(first)
        .ask(&format!("EVAL for\tn=1,{COUNT}\tdo\tredis.call('publish','news',n)end 0"));
    let ([.., leaving], mut late) = (&mut subscribers, common::Redis::connect(second));
    assert_eq!(leaving.answer(), "[message news 1]");
    assert_eq!(client.ask("PUBLISH news last"), "100");
    leaving.send("UNSUBSCRIBE");
    assert_eq!([late.ask("SUBSCRIBE news"), late.ask("PING")], ["[subscribe news :1]", "[pong ]"]);
    (2..=COUNT).for_each(|n| assert_eq!(leaving.answer(), format!("[message news {n}]")));
    assert_eq!([leaving.answer(), leaving.answer()], ["[message news last]", "[unsubscribe news :0]"]);
}

#[test]
fn info_counts_commands_errors_and_bytes() {
    let (data, [port, redis]) = (Data::new("info"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    let info = client.ask("CONFIG RESETSTAT; SET k a; INCR k; INCR; INCR n; INFO all");
    for line in [
        "arch_bits:",
        "total_net_input_bytes:41\r",
        "total_net_output_bytes:111\r",
        "instantaneous_output_kbps:",
        "errorstat_ERR:count=2\r",
    ] {
        assert!(info.contains(line), "{line}: {info}");
    }
    let line = info.lines().find(|line| line.starts_with("cmdstat_incr:calls=2,"));
    assert!(line.is_some_and(|line| line.ends_with("rejected_calls=1,failed_calls=1")), "{info}");
}

#[test]
fn an_option_sets_the_level_of_clients_that_choose_none() {
    let (data, [port, absent, redis]) = (Data::new("default-level"), free_ports());
    let options = ["--redis".into(), redis.to_string(), "--consistency".into(), "quorum".into()];
    let (node, mut client) = (Node::start_with(&data, port, &[absent], &options), Redis::connect(redis));
    assert!(client.ask("SET k a").starts_with("NOQUORUM"));
    assert_eq!(client.ask("REJOIN.BOUNDED INCRBY tea 2; REJOIN.BOUNDED DECRBY tea 1"), "1 1");
    assert_eq!(client.ask("REJOIN.CONSISTENCY one; SET k a"), "OK");
    assert_eq!(client.ask("RESET; REJOIN.CONSISTENCY"), "quorum");
    let status = |path: &str| node.ask("GET", path, "", "").0;
    assert_eq!(
        ["/v1/keys/k?timeout_ms=50", "/v1/keys/k?consistency=one", "/v1/bounded/k"].map(status),
        [504, 200, 200]
    );
}

#[test]
fn a_pipeline_shares_its_quorums_and_is_answered_after_them() {
    let (data, [one, two, first, second]) = (Data::new("pipelined-quorums"), free_ports());
    let (_here, mut client) = common::with_redis(&data, one, first, &[two]);
    let (there, mut other) = with_redis(&data, two, second, &[one]);
    client.ask("REJOIN.CONSISTENCY all 15000");
    while client.ask("SET ready 1") != "+OK" {}
    let members: Vec<String> = (0..5_000).map(|n| n.to_string()).collect();
    client.ask(&format!("SADD large {}", members.join(" ")));

    // The removal in parts waits by itself, and the answers before the pop do not wait for that.
    let pairs = "INCR n\r\nGET n\r\n".repeat(500);
    let requests = format!("{pairs}DEL large\r\n{pairs}PING\r\n{pairs}BLPOP jobs 0\r\n");
    client.0.get_mut().write_all(requests.as_bytes()).unwrap();
    for n in 1..=1_500 {
        assert_eq!([client.answer(), client.answer()], [format!(":{n}"), n.to_string()]);
        match n {
            1 => assert!(other.ask("GET n").parse::<u32>().unwrap() > 1, "one write had its own quorum"),
            500 => assert_eq!(client.answer(), ":1"),
            1_000 => assert_eq!(client.answer(), "+PONG"),
            _ => {}
        }
    }
    assert_eq!([other.ask("GET n"), other.ask("EXISTS large")], ["1500", "0"]);
    other.ask("RPUSH jobs a");
    assert_eq!(client.answer(), "[jobs a]");

    // A later request needs a read quorum of its own.
    assert_eq!(["REJOIN.CONSISTENCY all 1000", "GET n"].map(|it| client.ask(it)), ["+all", "1500"]);
    there.signal("-STOP");
    assert!(client.ask("GET n").starts_with("-NOQUORUM"));
}

#[test]
fn a_client_that_is_killed_gets_no_answer_to_an_unconfirmed_write() {
    let (data, [one, two, first, second]) = (Data::new("killed-quorum"), free_ports());
    let (_here, mut client) = common::with_redis(&data, one, first, &[two]);
    let (there, _) = with_redis(&data, two, second, &[one]);
    client.ask("REJOIN.CONSISTENCY all 15000");
    while client.ask("SET ready 1") != "+OK" {}
    // The peer is stopped between the two quorums.
    client.send("EVAL local\tt=redis.call('time')[1]+2;repeat\tredis.call('set','k','a')until(redis.call('time')[1]+0>=t) 0");
    sleep(Duration::from_millis(500));
    there.signal("-STOP");
    assert_eq!(Redis::connect(first).ask("CLIENT KILL TYPE normal"), "1");
    assert_eq!(client.line(), "");
}

#[test]
fn a_scan_ends_although_each_page_comes_from_another_node() {
    let (data, [one, two, first, second]) = (Data::new("spread-scan"), free_ports());
    let ((_here, client), (_there, other)) =
        (with_redis(&data, one, first, &[two]), with_redis(&data, two, second, &[one]));
    let mut clients = [client, other];
    let pairs: Vec<String> = (100..400).map(|n| format!("k{n} k{n}")).collect();
    clients[0].ask(&format!("MSET {0}; SELECT 1; SADD s {0}; SELECT 0", pairs.join(" ")));
    clients[1].ask("SELECT 1");
    expect(&mut clients[1], "SCARD s", "300");
    for (database, scan) in [(0, "SCAN"), (1, "SSCAN s")] {
        let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
        for at in 0..30 {
            let page = clients[at % 2].ask(&format!("SELECT {database}; {scan} {cursor}"));
            let mut words = page.split(' ').map(str::to_owned);
            cursor = words.next().unwrap();
            found.extend(words);
        }
        assert!(cursor == "0" && found.into_iter().eq((100..400).map(|n| format!("k{n}"))), "{scan}");
    }
}

#[test]
#[cfg(unix)]
fn notifications_can_be_turned_on_at_the_start_and_a_hangup_is_ignored() {
    let (data, [port, redis]) = (Data::new("notify-option"), free_ports());
    let node =
        super::log::start(&data, port, &["--redis", &redis.to_string(), "--notify-keyspace-events", "EA"]);
    node.signal("-HUP");
    let [mut client, mut listener] = [redis; 2].map(common::Redis::connect);
    assert_eq!(client.ask("CONFIG GET notify-keyspace-events"), "[notify-keyspace-events AE]");
    listener.ask("SUBSCRIBE __keyevent@0__:set");
    client.ask("SET k a");
    assert_eq!(listener.answer(), "[message __keyevent@0__:set k]");
}

#[test]
#[cfg(unix)]
fn a_node_that_is_stopped_completes_large_answers_although_their_clients_keep_sending() {
    let (data, [port, redis]) = (Data::new("stop-answers"), free_ports());
    let (mut node, mut client) = common::with_redis(&data, port, redis, &[]);
    client.ask(&format!("SET large {}", "x".repeat(12_000_001)));
    let mut http = common::Redis::connect(port);
    http.0.get_mut().write_all(b"GET /v1/keys/large HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert_eq!(http.line(), "HTTP/1.1 200 OK");
    client.send("GET large");
    assert_eq!(client.line(), "$12000001");
    node.signal("-TERM");
    for _ in 0..120 {
        client.0.read_exact(&mut vec![0; 100_000]).unwrap();
        client.send("PING");
    }
    assert_eq!(client.line(), "x");
    let mut rest = Vec::new();
    http.0.read_to_end(&mut rest).unwrap();
    assert!(rest.len() > 12_000_000 && node.process.wait().unwrap().success(), "{}", rest.len());
}

#[test]
#[cfg(unix)]
fn clients_leave_file_descriptors_for_the_disk_and_for_health_checks() {
    let (data, [port, redis]) = (Data::new("descriptors"), free_ports());
    let script =
        format!(r#"ulimit -Sn 64; ulimit -Hn 200; exec "$0" serve {port} --redis {redis} --data "$1""#);
    let mut command = Command::new("sh");
    command.args(["-c", &script, env!("CARGO_BIN_EXE_rejoin"), &data.at("node")]).stdout(Stdio::piped());
    let mut node = Node { port, process: command.spawn().unwrap() };
    node.process.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
    let mut clients: Vec<_> = (0..250).map(|_| common::Redis::connect(redis)).collect();
    assert_eq!(clients[249].line(), "-ERR max number of clients reached");
    assert_eq!(clients[100].ask("SET k a"), "+OK");
    assert_eq!(node.get("/health/live").trim(), "ok");
}
