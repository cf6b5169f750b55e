//! Nodes that find each other, move, are retired, and return.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::common::{Data, Node, Redis, free_ports, url, with_redis};
use super::nodes::{rejoin, run};

fn parsed(json: &str) -> Value {
    serde_json::from_str(json).unwrap()
}

fn id(node: &Node) -> String {
    parsed(&node.get("/v1/status"))["id"].as_str().unwrap().into()
}

/// Waits until each node has exactly the others as members, is connected to them, and has stored
/// their lists.
fn united(nodes: &[&Node]) {
    let all: Vec<_> = nodes.iter().map(|node| (id(node), url(node.port))).collect();
    let is_known = |peer: &Value| all.iter().any(|(id, url)| peer["id"] == *id && peer["node"] == *url);
    for node in nodes {
        node.expect_that("/v1/status", |status| {
            let peers = parsed(status)["peers"].as_array().unwrap().clone();
            peers.len() == all.len() - 1 && peers.iter().all(|peer| is_known(peer) && peer["lacks"] == 0)
        });
        node.expect_that("/v1/keys/none?consistency=all", |answer| answer.contains("not_found"));
    }
}

fn copy_directory(data: &Data, name: &str) {
    fs::create_dir(data.at("copy")).unwrap();
    for file in fs::read_dir(data.at(name)).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), Path::new(&data.at("copy")).join(file.file_name())).unwrap();
    }
}

#[test]
fn one_address_is_enough_and_a_restart_needs_none() {
    let (data, [a, b, c]) = (Data::new("discovery"), free_ports());
    let nodes = [Node::start(&data, a, &[]), Node::start(&data, b, &[a]), Node::start(&data, c, &[b])];
    united(&nodes.each_ref());
    let ids = nodes.each_ref().map(id);
    drop(nodes);
    let nodes = [a, b, c].map(|port| Node::start(&data, port, &[]));
    united(&nodes.each_ref());
    let status = parsed(&run(&["status", &url(a), "--json", "--wait", "30"]));
    let found = status["nodes"].as_array().unwrap();
    assert!(ids.iter().all(|id| found.iter().any(|node| node["id"] == *id)), "{status}");
}

#[test]
fn a_node_that_moves_keeps_its_identity_and_a_copy_gets_its_own() {
    let (data, [a, b, moved, copy]) = (Data::new("moves"), free_ports());
    let (one, two) = (Node::start(&data, a, &[b]), Node::start_in(&data.at("two"), b, &[a], &[]));
    united(&[&one, &two]);
    let before = id(&two);
    drop(two);
    copy_directory(&data, "two");
    let two = Node::start_in(&data.at("two"), moved, &[], &[]);
    assert_eq!(id(&two), before);
    // The old address is still in the options of the first node, and does not count.
    united(&[&one, &two]);
    united(&[&one, &two, &Node::start_in(&data.at("copy"), copy, &[], &[])]);
}

#[test]
fn a_node_without_its_data_replaces_the_member_at_its_address() {
    let (data, [a, b]) = (Data::new("successor"), free_ports());
    let one = Node::start(&data, a, &[b]);
    for (directory, durability) in [("first", "always"), ("second", "always"), ("", "none"), ("", "none")] {
        let options = ["--durability".into(), durability.into()];
        united(&[&one, &Node::start_in(&data.at(directory), b, &[], &options)]);
    }
    // Counters may have been settled without the first disk.
    Node::start_in(&data.at("first"), b, &[a], &[])
        .expect_that("/health/ready", |answer| answer.contains("retired"));
}

#[test]
fn a_node_with_two_addresses_counts_once() {
    let (data, [a, b, closed]) = (Data::new("alias"), free_ports());
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command.args(["serve", &b.to_string(), "--durability", "none", "--advertise", &url(closed)]);
    let _two = Node { port: b, process: command.stdout(std::process::Stdio::null()).spawn().unwrap() };
    let one = Node::start(&data, a, &[b]);
    one.expect_that("/v1/keys/none?consistency=all", |answer| answer.contains("not_found"));
    assert!(one.get("/metrics").contains("rejoin_members 2\n"));
}

/// Starts two nodes, and retires the second one.
fn retired(data: &Data, [a, b]: [u16; 2]) -> Node {
    let (one, two) = (Node::start(data, a, &[b]), Node::start(data, b, &[a]));
    two.put("deleted", "1");
    united(&[&one, &two]);
    one.expect("/v1/keys/deleted", "1");
    let id = id(&two);
    drop(two);
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": null"#));
    let (status, printed) = rejoin(&["retire", &id, &url(a)]);
    assert!(status == 1 && printed.contains("--yes"), "{printed}");
    assert!(one.get("/metrics").contains("rejoin_members 2\n"));
    assert_eq!(parsed(&run(&["retire", &id, &url(a), "--yes", "--json"]))["members"], 1);
    assert_eq!(one.ask("DELETE", "/v1/keys/deleted?consistency=all", "", "").0, 204);
    one
}

#[test]
fn a_retired_node_is_refused_until_it_is_admitted() {
    let (data, [a, b]) = (Data::new("retired"), free_ports());
    let one = retired(&data, [a, b]);
    let admit = || rejoin(&["admit", &url(b), &url(a), "--yes"]);
    assert!(admit().1.contains("start it"));
    Node::start(&data, b, &[a]).expect_that("/health/ready", |answer| answer.contains("retired"));

    // The node remembers it without the other one.
    drop(one);
    let two = Node::start(&data, b, &[a]);
    let (status, _, answer) = two.ask("PUT", "/v1/keys/name", "", "1");
    assert!(status == 503 && answer.contains("retired") && answer.contains("rejoin admit"), "{answer}");
    assert_eq!(two.all(), r#"{"deleted": 1}"#);

    let one = Node::start(&data, a, &[]);
    assert_eq!(admit().0, 0);
    two.expect("/health/ready", "ok");
    assert_eq!(two.all(), "{}");
    united(&[&one, &two]);
}

#[test]
fn the_data_of_a_retired_node_is_checked_at_any_address() {
    let (data, [a, b, moved, copy]) = (Data::new("elsewhere"), free_ports());
    let one = retired(&data, [a, b]);
    copy_directory(&data, &b.to_string());
    let [two, three] = [("copy".into(), copy), (b.to_string(), moved)].map(|(directory, port)| {
        let node = Node::start_in(&data.at(&directory), port, &[a], &[]);
        node.expect_that("/health/ready", |answer| answer.contains("retired"));
        run(&["admit", &url(port), &url(a), "--yes"]);
        node.expect("/health/ready", "ok");
        node
    });
    united(&[&one, &two, &three]);
}

#[test]
fn a_retired_node_with_unknown_writes_returns_only_without_its_data() {
    let (data, [a, b]) = (Data::new("unknown"), free_ports());
    drop(retired(&data, [a, b]));
    let two = Node::start(&data, b, &[a]);
    two.put("late", "1");
    let one = Node::start(&data, a, &[]);
    two.expect_that("/health/ready", |answer| answer.contains("retired"));
    let (status, printed) = rejoin(&["admit", &url(b), &url(a), "--yes"]);
    assert!(status == 2 && printed.contains("writes that the members lack"), "{printed}");
    drop(two);
    united(&[&one, &Node::start_in(&data.at("empty"), b, &[a], &[])]);
    assert_eq!(one.all(), "{}");
}

#[test]
fn the_running_one_of_several_retired_nodes_at_an_address_is_admitted() {
    let (data, [a, b]) = (Data::new("namesakes"), free_ports());
    let one = Node::start(&data, a, &[]);
    let start = |directory| Node::start_in(&data.at(directory), b, &[a], &[]);
    let retired = ["first", "second"].map(|directory| {
        let two = start(directory);
        united(&[&one, &two]);
        let id = id(&two);
        drop(two);
        one.expect_that("/v1/status", |status| parsed(status)["peers"][0]["lacks"].is_null());
        run(&["retire", &url(b), &url(a), "--yes"]);
        (id, directory)
    });
    // A search by address alone finds the lesser id.
    let two = start(retired.iter().max().unwrap().1);
    two.expect_that("/health/ready", |answer| answer.contains("retired"));
    run(&["admit", &url(b), &url(a), "--yes"]);
    two.expect("/health/ready", "ok");
}

#[test]
fn a_lost_node_is_replaced_by_one_that_knows_no_address() {
    let (data, [a, lost, new]) = (Data::new("replace"), free_ports());
    let (one, two) = (Node::start(&data, a, &[lost]), Node::start(&data, new, &[]));
    // The open breaker ends this request long before its timeout.
    assert_eq!(one.ask("GET", "/v1/keys/a?consistency=quorum&timeout_ms=60000", "", "").0, 504);
    assert!(rejoin(&["status", &url(a)]).1.contains("open)"));
    assert_eq!(rejoin(&["replace", &url(lost), "nobody", &url(a), "--yes"]).0, 2);
    assert!(one.get("/metrics").contains(&format!("rejoin_peer_breaker{{node=\"{}\"}}", url(lost))));
    run(&["replace", &url(lost), &url(new), &url(a), "--yes"]);
    united(&[&one, &two]);
}

#[test]
fn a_client_that_leaves_frees_its_place_among_the_waiting() {
    let (data, [port, redis]) = (Data::new("leaves"), free_ports());
    let (node, mut client) = with_redis(&data, port, redis, &[]);
    client.ask("SET a 1");
    let mut waiting = Redis::connect(redis);
    waiting.send("WAIT 1 0");
    node.expect_that("/metrics", |metrics| metrics.contains("rejoin_waiting_requests 1\n"));
    drop(waiting);
    node.expect_that("/metrics", |metrics| metrics.contains("rejoin_waiting_requests 0\n"));
}

#[test]
fn a_store_that_was_restored_alone_takes_new_nodes_and_none_of_the_original() {
    let (data, [a, trial, new]) = (Data::new("fork"), free_ports());
    let original = Node::start(&data, a, &[]);
    original.write("user", "1");
    run(&["backup", &url(a), &data.at("backup")]);
    run(&["restore", &data.at("backup"), &data.at("trial"), "--alone"]);
    let fork = Node::start_in(&data.at("trial"), trial, &[], &[]);
    fork.write("user", "2");
    let joined = Node::start(&data, new, &[trial]);
    united(&[&fork, &joined]);
    drop(joined);

    let _joined = Node::start(&data, new, &[a]);
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(original.get("/v1/keys/user"), "1");
    assert_eq!(parsed(&original.get("/v1/status"))["peers"], parsed("[]"));

    let between = Node::start(&data, free_ports::<1>()[0], &[a, trial]);
    between.expect_that("/v1/keys/user", |value| ["1", "2"].contains(&value));
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!([&original, &fork].map(|node| node.get("/v1/keys/user")), ["1", "2"]);
}

#[test]
fn a_node_that_has_used_the_address_of_an_absent_member_is_not_replaced_by_it() {
    let (data, [a, b, c]) = (Data::new("reused-address"), free_ports());
    let start = |name, port| Node::start_in(&data.at(name), port, &[c], &[]);
    let (one, two, three) = (start("one", a), start("two", b), start("three", c));
    united(&[&one, &two, &three]);
    drop((one, two));
    let (two, moved) = (start("two", a), format!(r#""node": "{}""#, url(b)));
    three.expect_that("/v1/status", |status| !status.contains(&moved));
    drop(two);
    let one = start("one", a);
    one.expect_that("/v1/status", |status| !status.contains(&moved));
    united(&[&one, &start("two", b), &three]);
}
