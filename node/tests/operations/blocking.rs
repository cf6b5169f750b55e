//! Clients that wait, leave or are killed get the answers and the effects that redis-server 7.0 gives them.

use std::io::Write;

use crate::common::{Data, Redis, free_ports, with_redis};

/// Sends commands in one packet.
fn pipeline(client: &mut Redis, commands: &[&str]) {
    client.0.get_mut().write_all((commands.join("\r\n") + "\r\n").as_bytes()).unwrap();
}

fn await_blocked(client: &mut Redis) {
    while !client.ask("INFO clients").contains("blocked_clients:1") {}
}

/// Returns a command with so many members that they are removed in parts.
fn large(command: &str) -> String {
    (0..40_000).fold(command.into(), |all, n| all + " " + &n.to_string())
}

#[test]
fn the_timeout_disconnects_only_idle_clients() {
    let (data, [port, redis]) = (Data::new("blocking-timeout"), free_ports());
    let (_node, mut other) = with_redis(&data, port, redis, &[]);
    let [mut blocked, mut subscriber, mut idle] = [(); 3].map(|()| Redis::connect(redis));
    blocked.send("BLPOP k 0");
    subscriber.ask("SUBSCRIBE news");
    idle.ask("CLIENT SETNAME unused");
    await_blocked(&mut other);
    assert_eq!(other.ask("CONFIG SET timeout 2"), "+OK");
    while other.ask("CLIENT LIST").contains("name=unused") {}
    // The script is slow, so a tick follows between the end of the wait and its answer.
    let push = "EVAL redis.call('rpush','k','x')for\ti=1,5e6\tdo\tend\treturn(1) 0";
    assert_eq!(["PUBLISH news a", push].map(|command| other.ask(command)), [":1"; 2]);
    assert_eq!(blocked.answer(), "[k x]");
    // The answer has begun a new period.
    std::thread::sleep(std::time::Duration::from_millis(300));
    assert_eq!(blocked.ask("CONFIG GET port"), format!("[port {redis}]"));
    assert_eq!(blocked.ask("CLIENT KILL LADDR 127.0.0.1:1"), ":0");
    let info = blocked.ask("CLIENT INFO");
    let local = info.split(' ').find_map(|field| field.strip_prefix("laddr=")).unwrap();
    assert_eq!(blocked.ask(&format!("CLIENT KILL LADDR {local} TYPE pubsub")), ":1");
}

#[test]
fn client_reply_suppresses_the_end_of_a_wait() {
    let (data, [port, redis]) = (Data::new("blocking-silence"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    let unblock = format!("CLIENT UNBLOCK {}", &client.ask("CLIENT ID")[1..]);
    for mode in ["CLIENT REPLY OFF", "CLIENT REPLY SKIP"] {
        for end in [None, Some("RPUSH k x"), Some(&unblock)] {
            let pop = if end.is_some() { "BLPOP k 0" } else { "BLPOP k 0.01" };
            let next = if mode.ends_with("OFF") { "CLIENT REPLY ON" } else { "SELECT 0" };
            pipeline(&mut client, &[mode, pop, next]);
            if let Some(end) = end {
                await_blocked(&mut other);
                assert_eq!(other.ask(end), ":1");
            }
            assert_eq!(client.answer(), "+OK", "{mode}, {end:?}");
        }
    }
}

#[test]
fn a_waiting_pop_passes_over_a_key_that_has_got_another_type() {
    let (data, [port, redis]) = (Data::new("blocking-type"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    for (pop, push, answer) in [
        ("BLPOP a b 0", "RPUSH b x", "[b x]"),
        ("BLMPOP 0 2 a b LEFT", "RPUSH b x", "[b [x]]"),
        ("BZPOPMIN a b 0", "ZADD b 1 x", "[b x 1]"),
        ("BZMPOP 0 2 a b MIN", "ZADD b 1 x", "[b [[x 1]]]"),
    ] {
        client.send(pop);
        await_blocked(&mut other);
        assert_eq!([other.ask("SET a text"), other.ask(push)], ["+OK", ":1"]);
        assert_eq!(client.answer(), answer);
        assert!(client.ask(pop).starts_with("-WRONGTYPE"));
        other.ask("DEL a");
    }
}

#[test]
fn a_waiting_client_is_served_before_the_next_request_of_a_pipeline() {
    let (data, [port, redis]) = (Data::new("blocking-pipeline"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    client.send("BLPOP k 0");
    await_blocked(&mut other);
    pipeline(&mut other, &["RPUSH k x", "LPOP k"]);
    assert_eq!([other.answer(), other.answer()], [":1", "(nil)"]);
    assert_eq!(client.answer(), "[k x]");
}

#[test]
fn a_client_that_was_killed_takes_no_item() {
    let (data, [port, redis]) = (Data::new("blocking-killed"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    client.send("BLPOP jobs 0");
    await_blocked(&mut other);
    pipeline(&mut other, &["CLIENT KILL TYPE normal USER default", "RPUSH jobs sweep", "LLEN jobs"]);
    assert_eq!([other.answer(), other.answer(), other.answer(), client.answer()], [":1", ":1", ":1", ""]);
}

#[test]
#[cfg(unix)]
fn a_client_that_has_left_takes_no_item() {
    let (data, [port, redis]) = (Data::new("blocking-left"), free_ports());
    let ((node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    client.send("BLPOP jobs 0");
    await_blocked(&mut other);
    // The node finds both events in one iteration.
    node.signal("-STOP");
    drop(client);
    other.send("RPUSH jobs sweep");
    node.signal("-CONT");
    assert_eq!([other.answer(), other.ask("LPOP jobs")], [":1", "sweep"]);
}

#[test]
fn a_client_that_does_not_read_can_be_killed() {
    let (data, [port, redis]) = (Data::new("blocking-stalled"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    client.ask("SUBSCRIBE news");
    (0..20).for_each(|_| assert_eq!(other.ask(&format!("PUBLISH news {}", "x".repeat(1 << 20))), ":1"));
    assert!(!other.ask("CLIENT LIST TYPE normal").contains("flags=P"));
    assert_eq!([other.ask("CLIENT KILL TYPE pubsub"), other.ask("PUBLISH news tea")], [":1", ":0"]);
}

#[test]
fn client_unblock_ends_a_wait_for_replicas() {
    let (data, [port, redis]) = (Data::new("blocking-wait"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    let id = client.ask("CLIENT ID");
    client.ask("SET name Ada");
    for (how, answer) in [("TIMEOUT", ":0"), ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")] {
        client.send("WAIT 1 0");
        while other.ask(&format!("CLIENT UNBLOCK {} {how}", &id[1..])) == ":0" {}
        assert_eq!(client.answer(), answer);
    }
}

#[test]
fn client_reply_suppresses_no_notification() {
    let (data, [port, redis]) = (Data::new("blocking-notified"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    let subscribe = "SUBSCRIBE __keyevent@0__:rpush __keyevent@0__:lpop";
    pipeline(&mut client, &["RPUSH a x", "CONFIG SET notify-keyspace-events El", "HELLO 3", subscribe]);
    pipeline(&mut client, &["CLIENT REPLY OFF", "LMOVE a b LEFT RIGHT", "CLIENT REPLY ON", "PING end"]);
    let lines = std::iter::repeat_with(|| client.line()).take_while(|line| line != "end" && !line.is_empty());
    let lines: Vec<String> =
        lines.skip_while(|line| line != "message").filter(|line| line.contains('@')).collect();
    assert_eq!(lines, ["__keyevent@0__:rpush", "__keyevent@0__:lpop"]);
}

#[test]
fn a_move_that_is_woken_does_not_push_into_a_key_that_is_being_replaced() {
    let (data, [port, redis]) = (Data::new("blocking-beneath"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    let mut writer = Redis::connect(redis);
    writer.ask("SADD small tea");
    for (command, name) in [("SET done text", "cmd=set "), ("SUNIONSTORE done small", "cmd=sunionstore")] {
        other.ask("DEL done");
        other.ask(&large("RPUSH done"));
        client.send("BLMOVE jobs done LEFT LEFT 0");
        await_blocked(&mut other);
        writer.send(command);
        while !other.ask("CLIENT LIST").contains(name) {}
        other.ask("RPUSH jobs sweep");
        assert!(client.answer().starts_with("-WRONGTYPE"), "{command}");
        assert_eq!(other.ask("LPOP jobs"), "sweep");
        writer.answer();
    }
}

#[test]
fn a_pop_that_was_passed_over_during_a_trim_gets_the_item_of_its_other_key() {
    let (data, [port, redis]) = (Data::new("blocking-trimmed"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    let mut writer = Redis::connect(redis);
    other.ask(&large("RPUSH done"));
    client.send("BLMOVE jobs done LEFT LEFT 0");
    await_blocked(&mut other);
    writer.send("LTRIM done 0 0");
    while !other.ask("CLIENT LIST").contains("cmd=ltrim") {}
    other.ask("RPUSH jobs sweep");
    assert_eq!([client.answer(), other.ask("LRANGE done 0 -1")], ["sweep", "[sweep 0]"]);
}

#[test]
#[cfg(unix)]
fn a_client_that_closes_without_reading_has_its_writes_executed_but_takes_no_item() {
    let (data, [port, redis]) = (Data::new("blocking-reset"), free_ports());
    let ((node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    other.ask(&large("SADD large"));
    other.ask("RPUSH jobs sweep");
    // An answer that is not read turns the close into a reset.
    client.send("PING");
    client.0.get_ref().peek(&mut [0]).unwrap();
    node.signal("-STOP");
    pipeline(&mut client, &["INCR n", "DEL large", "INCR n", "INCR n", "BLPOP jobs 0", "INCR n"]);
    drop(client);
    node.signal("-CONT");
    while other.ask("CLIENT LIST").lines().count() > 1 {}
    assert_eq!(other.ask("GET n"), "3");
    assert_eq!(other.ask("LPOP jobs"), "sweep");
}

#[test]
fn a_client_that_is_killed_finishes_replacing_a_large_key() {
    let (data, [port, redis]) = (Data::new("blocking-replacing"), free_ports());
    let ((_node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    other.ask(&large("SADD large"));
    other.ask("SADD small tea");
    client.send("SUNIONSTORE large small");
    while !other.ask("CLIENT LIST").contains("cmd=sunionstore") {}
    assert_eq!([other.ask("CLIENT KILL TYPE normal"), other.ask("SMEMBERS large")], [":1", "[tea]"]);
}

#[test]
fn a_node_that_is_stopped_finishes_replacing_a_large_key() {
    let (data, [port, redis]) = (Data::new("blocking-stopped"), free_ports());
    let ((mut node, mut other), mut client) = (with_redis(&data, port, redis, &[]), Redis::connect(redis));
    other.ask(&large("SADD large"));
    other.ask("SADD small tea");
    client.send("SUNIONSTORE large small");
    while !other.ask("CLIENT LIST").contains("cmd=sunionstore") {}
    other.send("SHUTDOWN");
    assert_eq!(client.answer(), ":1");
    assert!(node.process.wait().unwrap().success());
    assert_eq!(with_redis(&data, port, redis, &[]).1.ask("SMEMBERS large"), "[tea]");
}

#[test]
fn an_expiry_begins_with_its_request_and_not_with_a_slow_one_before_it() {
    let (data, [port, redis]) = (Data::new("blocking-time"), free_ports());
    let (_node, mut client) = with_redis(&data, port, redis, &[]);
    // It takes 300 ms, and returns the milliseconds since the Unix epoch.
    let slow = "EVAL \"local function now() local time = redis.call('time') \
        return time[1] * 1000 + math.floor(time[2] / 1000) end \
        local start = now() while now() < start + 300 do end return now()\" 0";
    for limit in ["10000", "-1"] {
        client.ask(&format!("CONFIG SET slowlog-log-slower-than {limit}"));
        pipeline(
            &mut client,
            &["SET old x PX 100", slow, "SET new x PX 100", "PEXPIRETIME new", "EXISTS old"],
        );
        let [_, ended, _, deadline, old] = [(); 5].map(|()| client.answer());
        let [ended, deadline] = [ended, deadline].map(|time| time[1..].parse::<i64>().unwrap());
        // On a busy machine, the new key may be gone already.
        assert!(deadline >= ended + 99 || deadline == -2, "{ended}, {deadline}");
        assert_eq!(old, ":0");
    }
}
