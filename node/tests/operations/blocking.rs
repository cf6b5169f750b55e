//! Clients that wait for members get the answers that redis-server 7.0 gives them.

use std::io::Write;

use crate::common::{Data, Redis, free_ports, with_redis};

/// Sends commands in one packet.
fn pipeline(client: &mut Redis, commands: &[&str]) {
    client.0.get_mut().write_all((commands.join("\r\n") + "\r\n").as_bytes()).unwrap();
}

fn await_blocked(client: &mut Redis) {
    while !client.ask("INFO clients").contains("blocked_clients:1") {}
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
