//! The commands for people that run nodes, and the behaviour of nodes over time.

mod apart;
mod blocking;
mod budget;
mod clients;
#[path = "../common/mod.rs"]
mod common;
mod copies;
mod counters;
mod expiry;
mod history;
mod log;
mod members;
mod nodes;
#[cfg(feature = "s3")]
mod objects;
mod protocols;
mod random;
mod replacing;
mod scripts;
mod strangers;
mod strong;
mod transfers;
mod writes;

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use self::common::{Data, Node, free_ports, url};
use self::nodes::{rejoin, run};

#[test]
fn the_status_shows_all_nodes_and_waits_until_they_agree() {
    let (place, ports) = (Data::new("status"), free_ports::<3>());
    let urls = ports.map(url);
    let start = |port: u16, others: &[u16]| Node::start(&place, port, others);
    let [one, two] = [start(ports[0], &[ports[1]]), start(ports[1], &[ports[0]])];
    one.put("name", r#""Alice""#);
    let printed = run(&["status", &urls[0], "--wait", "30"]);
    assert!(printed.contains("All 2 nodes have the same data."), "{printed}");
    assert_eq!(two.all(), r#"{"name": "Alice"}"#);

    // The third node does not run yet. Once it runs, every node knows it.
    let (status, printed) = rejoin(&["status", &urls[0], &urls[2]]);
    assert_eq!(status, 1, "{printed}");
    assert!(printed.contains(&format!("{}  no node is running there", urls[2])), "{printed}");
    let _three = start(ports[2], &ports[..2]);
    run(&["status", &urls[2], "--wait", "30"]);
    // The second node knows the third one after that has connected.
    let begun = Instant::now();
    while !urls.iter().all(|url| rejoin(&["status", &urls[1]]).1.contains(url)) {
        assert!(begun.elapsed() < Duration::from_secs(30), "{}", rejoin(&["status", &urls[1]]).1);
        sleep(Duration::from_millis(50));
    }
    assert_eq!(rejoin(&["status", "tea"]).0, 2);
}

/// Its connections stay open, as they do if the network drops all packets.
#[test]
#[cfg(unix)]
fn a_node_that_hangs_is_not_connected() {
    let (place, ports) = (Data::new("hangs"), free_ports::<2>());
    let [one, two] = [0, 1].map(|n| Node::start(&place, ports[n], &[ports[1 - n]]));
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": 0"#));
    two.signal("-STOP");
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": null"#));
    two.signal("-CONT");
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": 0"#));
}

/// Two empty nodes are equal, but would not be after the next write.
#[test]
fn the_status_names_nodes_that_cannot_connect() {
    let (place, ports) = (Data::new("secrets"), free_ports::<2>());
    let nodes = [0, 1].map(|n| {
        let secret = place.at(&format!("secret-{n}"));
        fs::write(&secret, format!("a secret of 16 bytes and more: {n}")).unwrap();
        Node::start_with(&place, ports[n], &[ports[1 - n]], &["--secret".into(), secret])
    });
    let (status, printed) = rejoin(&["status", &url(ports[0])]);
    assert_eq!((status, printed.contains("are not connected")), (1, true), "{printed}");
    drop(nodes);
}

#[test]
fn a_backup_of_a_running_node_begins_a_new_store() {
    let (place, [old, one, two]) = (Data::new("backup"), free_ports());
    let [file, offline] = ["all.backup", "offline.backup"].map(|name| place.at(name));
    let node = Node::start_in(&place.at("old"), old, &[], &[]);
    for n in 0..100 {
        node.put(&format!("key-{n}"), &n.to_string());
    }
    run(&["backup", &url(old), &file]);
    let all = node.all();

    // A directory in use can only be backed up through its node.
    let (status, printed) = rejoin(&["backup", &place.at("old"), &offline]);
    assert_eq!((status, printed.contains("use its address")), (2, true), "{printed}");
    drop(node);
    run(&["backup", &place.at("old"), &offline]);
    assert!(!fs::exists(format!("{offline}.part")).unwrap());

    // Two nodes that start from the same backup write under different ids.
    run(&["restore", &file, &place.at("one")]);
    run(&["restore", &offline, &place.at("two")]);
    let [one, two] = [("one", one, two), ("two", two, one)]
        .map(|(name, port, other)| Node::start_in(&place.at(name), port, &[other], &[]));
    assert_eq!([one.all(), two.all()], [all.clone(), all]);
    one.put("key-1", "-1");
    two.put("key-2", "-2");
    run(&["status", &url(one.port), &url(two.port), "--wait", "30"]);
    assert_eq!(one.all(), two.all());
    assert!(one.all().contains(r#""key-1": -1"#) && one.all().contains(r#""key-2": -2"#));
}

#[test]
fn a_nearly_empty_backup_keeps_the_former_one() {
    let (place, [port]) = (Data::new("shrunk"), free_ports());
    let [file, previous] = ["a.backup", "a.backup.previous"].map(|name| place.at(name));
    let node = Node::start_in(&place.at("old"), port, &[], &[]);
    (0..300).for_each(|n| node.put(&format!("key-{n}"), &fastrand::u64(..).to_string()));
    (0..2).for_each(|_| _ = run(&["backup", &url(port), &file]));
    assert!(!fs::exists(&previous).unwrap());
    let good = fs::read(&file).unwrap();
    drop(node);
    let _wiped = Node::start_in(&place.at("new"), port, &[], &[]);
    (0..2).for_each(|_| _ = run(&["backup", &url(port), &file]));
    assert!(fs::read(&previous).unwrap() == good && fs::read(&file).unwrap() != good);
}

#[test]
fn a_restored_node_does_not_bring_back_what_others_have_removed() {
    let (place, [one, two]) = (Data::new("zombie"), free_ports());
    let file = place.at("old.backup");
    let node = Node::start_in(&place.at("one"), one, &[two], &[]);
    node.put("deleted", "1");
    node.put("replaced", "1");
    run(&["backup", &url(one), &file]);
    node.ask("DELETE", "/v1/keys/deleted", "", "");
    node.put("replaced", "2");
    run(&["restore", &file, &place.at("two")]);
    let restored = Node::start_in(&place.at("two"), two, &[one], &[]);
    run(&["status", &url(one), &url(two), "--wait", "30"]);
    assert_eq!([node.all(), restored.all()], [r#"{"replaced": 2}"#; 2]);
}

/// An old copy of a directory lacks the writes that its node has made since.
#[test]
fn a_copy_of_a_directory_writes_under_an_identity_of_its_own() {
    let (place, [one, two]) = (Data::new("copy"), free_ports());
    let node = Node::start_in(&place.at("one"), one, &[], &[]);
    node.put("name", "0");
    drop(node);
    fs::create_dir(place.at("copy")).unwrap();
    for file in fs::read_dir(place.at("one")).unwrap().map(|file| file.unwrap().file_name()) {
        let path = |directory: &str| Path::new(&place.at(directory)).join(&file);
        fs::copy(path("one"), path("copy")).unwrap();
    }
    let nodes =
        [("one", one), ("copy", two)].map(|(name, port)| Node::start_in(&place.at(name), port, &[], &[]));
    for (node, value) in nodes.iter().zip(["1", "2"]) {
        node.put("name", value);
        sleep(Duration::from_millis(5));
    }
    drop(nodes);
    let nodes = [("one", one, two), ("copy", two, one)]
        .map(|(name, port, other)| Node::start_in(&place.at(name), port, &[other], &[]));
    run(&["status", &url(one), &url(two), "--wait", "30"]);
    assert_eq!(nodes.each_ref().map(Node::all), [r#"{"name": 2}"#; 2]);
}

#[test]
fn errors_of_backups_name_what_is_wrong_and_change_nothing() {
    let (place, [port]) = (Data::new("errors"), free_ports());
    let file = place.at("a.backup");
    fs::write(&file, "an older backup").unwrap();
    let other = web_server(b"HTTP/1.0 200 OK\r\n\r\nrejoin backup 5 of 16 shards\n\x05\0\0");
    for (args, says) in [
        (&["backup", &url(port), &file][..], "no node is running there"),
        (&["backup", &url(other), &file], "incomplete"),
        (&["backup", &place.at("nowhere"), &file], "not the data directory of a node"),
        (&["restore", &file, &place.at("new")], "not a backup"),
        (&["restore", &place.at("nothing"), &place.at("new")], "nothing"),
        (&["restore", &file, place.0.to_str().unwrap()], "is not empty"),
        (&["check", place.0.to_str().unwrap()], "not the data directory"),
        (&["status", &url(port), "--password", &place.at("nothing")], "--password"),
    ] {
        let (status, printed) = rejoin(args);
        assert_eq!((status, printed.contains(says)), (2, true), "{args:?}: {printed}");
    }
    assert_eq!(fs::read(&file).unwrap(), b"an older backup");
    let mut left: Vec<_> = fs::read_dir(&place.0).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, ["a.backup"]);
}

/// Starts a program that is not a node. Returns its port.
fn web_server(answer: &'static [u8]) -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = [0; 100];
            _ = stream.read(&mut request);
            _ = stream.write_all(answer);
        }
    });
    port
}

#[test]
fn a_node_reports_addresses_that_belong_to_other_programs() {
    let (place, [port]) = (Data::new("nobody"), free_ports());
    let printed = fs::File::create(place.at("printed")).unwrap();
    let mut node = Command::new(env!("CARGO_BIN_EXE_rejoin"))
        .args(["serve", &port.to_string(), "--data", &place.at("data")])
        .args([url(web_server(b"HTTP/1.0 404 Not Found\r\n\r\n")), "http://nowhere.invalid:5000".into()])
        .stdout(Stdio::null())
        .stderr(printed)
        .spawn()
        .unwrap();
    let until = Instant::now() + Duration::from_secs(20);
    let is_told = |text: &str| text.contains("is not a node") && text.contains("nowhere.invalid");
    let mut text = String::new();
    while !is_told(&text) && Instant::now() < until {
        sleep(Duration::from_millis(20));
        text = fs::read_to_string(place.at("printed")).unwrap();
    }
    node.kill().unwrap();
    node.wait().unwrap();
    assert!(is_told(&text), "{text:?}");
}
