//! Copies, backups and damaged directories, and nodes that catch up.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::common::{Data, Node, free_ports, url};
use super::nodes::{rejoin, run, until, with_redis};

/// Adds to the bounded counter `tea`. Returns true if that was done.
fn add(node: &Node, units: i64) -> bool {
    node.ask("POST", "/v1/bounded/tea", "", &units.to_string()).0 == 200
}

/// Takes units as soon as the node has the rights.
fn sell(node: &Node, units: i64) {
    let begun = Instant::now();
    while !add(node, -units) {
        assert!(begun.elapsed() < Duration::from_secs(30), "{}", node.get("/v1/bounded/tea"));
        sleep(Duration::from_millis(50));
    }
}

fn expect_count(node: &Node, count: u64) {
    node.expect_that("/v1/bounded/tea", |stock| stock.contains(&format!("\"count\": {count},")));
}

pub(crate) fn files(directory: &str) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).unwrap().map(|file| file.unwrap().path())
}

pub(crate) fn copy(from: &str, to: &str) {
    fs::create_dir(to).unwrap();
    files(from).for_each(|file| _ = fs::copy(&file, Path::new(to).join(file.file_name().unwrap())).unwrap());
}

fn flip_bit(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    fs::write(file, bytes).unwrap();
}

/// Returns the line with which a node refuses to start.
fn refusal(directory: &str, port: u16) -> String {
    let (status, printed) = rejoin(&["serve", &port.to_string(), "--data", directory]);
    assert_eq!(status, 2, "{printed}");
    printed
}

#[test]
fn damaged_log_is_silent() {
    let (data, [a, b]) = (Data::new("damaged-log"), free_ports());
    let (directory, two) = (data.at(&a.to_string()), Node::start(&data, b, &[a]));
    let one = Node::start(&data, a, &[b]);
    assert!(add(&one, 100));
    for n in 0..50 {
        one.put(&format!("key-{n}"), "1");
        assert!(add(&one, -1));
    }
    run(&["status", &url(a), &url(b), "--wait", "30"]);
    expect_count(&two, 50);
    assert!(rejoin(&["check", &directory]).1.contains("stop it first"));
    let all = one.all();
    drop((one, two));
    assert!(run(&["salvage", &directory]).contains("nothing was changed"));

    flip_bit(&Path::new(&directory).join("1.log"));
    let (status, printed) = rejoin(&["check", &directory]);
    assert!(status == 1 && printed.contains("DAMAGED"), "{printed}");
    let printed = refusal(&directory, a);
    assert!(printed.contains("1.log is damaged") && printed.contains("rejoin salvage"), "{printed}");
    run(&["salvage", &directory]);
    assert!(files(&directory).any(|file| file.extension().is_some_and(|end| end == "damaged")));

    let one = Node::start(&data, a, &[b]);
    assert!(one.all().contains("key-0") && one.all() != all);
    assert!(!add(&one, -1), "the node has forgotten some of its sales");
    let _two = Node::start(&data, b, &[a]);
    one.expect("/replicate", &all);
    sell(&one, 50);
    expect_count(&one, 0);
}

#[test]
fn each_damaged_or_missing_file_stops_the_start() {
    let (data, [port]) = (Data::new("damaged-files"), free_ports());
    let (first, intact) = (data.at("first"), data.at("intact"));
    Node::start_in(&first, port, &[], &["--shards".into(), "1".into()]).put("name", "1");
    run(&["backup", &first, &data.at("backup")]);
    run(&["restore", &data.at("backup"), &intact]);
    Node::start_in(&intact, port, &[], &[]).put("other", "1");
    for (number, file) in files(&intact).filter(|file| !file.ends_with("lock")).enumerate() {
        // Without an identity, the directory is that of a new node.
        for is_removed in [false, true].into_iter().take(if file.ends_with("identity") { 1 } else { 2 }) {
            let directory = data.at(&format!("{number}-{is_removed}"));
            copy(&intact, &directory);
            let file = Path::new(&directory).join(file.file_name().unwrap());
            if is_removed {
                fs::remove_file(&file).unwrap()
            } else {
                flip_bit(&file)
            }
            assert_eq!(rejoin(&["check", &directory]).0, 1, "{file:?}");
            assert!(refusal(&directory, port).contains("is damaged"), "{file:?}");
            run(&["salvage", &directory, "--shards", "1"]);
            Node::start_in(&directory, port, &[], &[]).put("name", "2");
        }
    }
}

#[test]
fn an_interrupted_restore_stops_the_start() {
    let (data, [port]) = (Data::new("interrupted-restore"), free_ports());
    let (first, backup, restored) = (data.at("first"), data.at("backup"), data.at("restored"));
    Node::start_in(&first, port, &[], &[]).put("name", &"1".repeat(20_000));
    run(&["backup", &first, &backup]);
    // The limit on the size of a file ends the restore at the shard with the value.
    let script = r#"ulimit -c 0; ulimit -f 8; exec "$0" restore "$1" "$2""#;
    let words = ["-c", script, env!("CARGO_BIN_EXE_rejoin"), &backup, &restored];
    assert!(!std::process::Command::new("sh").args(words).output().unwrap().status.success());
    assert!(refusal(&restored, port).contains("did not finish"));
    for (command, status) in
        [(&["check", &restored][..], 1), (&["salvage", &restored], 2), (&["backup", &restored, &backup], 2)]
    {
        let (found, printed) = rejoin(command);
        assert!(found == status && printed.contains("did not finish"), "{printed}");
    }
}

#[test]
#[cfg(unix)]
fn a_copy_that_overwrites_the_files_writes_under_new_ids_and_a_restart_does_not() {
    let (data, [port]) = (Data::new("in-place"), free_ports());
    let (directory, older) = (data.at("node"), data.at("older"));
    let writer = || {
        let node = Node::start_in(&directory, port, &[], &[]);
        node.put("name", "1");
        node.get("/v1/siblings/name").split_once("by").unwrap().1.to_owned()
    };
    let first = writer();
    copy(&directory, &older);
    assert_eq!(writer(), first);
    let is_newer = |file: &PathBuf| !Path::new(&older).join(file.file_name().unwrap()).exists();
    files(&directory).filter(is_newer).for_each(|file| fs::remove_file(file).unwrap());
    files(&older).for_each(|file| _ = fs::copy(&file, Path::new(&directory).join(file.file_name().unwrap())));
    // The start that recognises the copy writes nothing.
    drop(Node::start_in(&directory, port, &[], &[]));
    assert_ne!(writer(), first);
}

#[test]
fn an_older_format_is_refused_and_not_called_damaged() {
    let (data, [port]) = (Data::new("older-format"), free_ports());
    for (file, content) in [("lock", "1 2"), ("1.log", "rejoinL\x01 and a key"), ("b", "rejoin backup 1\n")] {
        fs::write(data.at(file), content).unwrap();
    }
    let restored = rejoin(&["restore", &data.at("b"), &data.at("new")]).1;
    for printed in [refusal(&data.at(""), port), rejoin(&["check", &data.at("")]).1, restored] {
        assert!(printed.contains("another version") && !printed.contains("damaged"), "{printed}");
    }
}

#[test]
fn backup_omits_bounded_counters() {
    let (data, [a, b]) = (Data::new("backup-stock"), free_ports());
    let (one, two) = (Node::start(&data, a, &[b]), Node::start(&data, b, &[a]));
    assert!(add(&one, 70) && add(&two, 40) && add(&two, -10));
    expect_count(&one, 100);
    run(&["backup", &url(a), &data.at("online")]);
    drop((one, two));
    run(&["backup", &data.at(&a.to_string()), &data.at("offline")]);

    run(&["restore", &data.at("online"), &data.at("alone"), "--alone"]);
    let alone = Node::start_in(&data.at("alone"), a, &[], &[]);
    assert_eq!(alone.get("/v1/bounded/tea"), r#"{"count": 100, "here": 100}"#);
    assert!(add(&alone, -100) && !add(&alone, -1));
    drop(alone);

    let [one, two] = [("one", a, b), ("two", b, a)].map(|(name, port, other)| {
        run(&["restore", &data.at("offline"), &data.at(name)]);
        Node::start_in(&data.at(name), port, &[other], &[])
    });
    sell(&one, 100);
    assert!(!add(&two, -1));
}

#[test]
fn moved_disk_strands_stock() {
    let (data, [a, b]) = (Data::new("moved-stock"), free_ports());
    let (one, two) = (Node::start(&data, a, &[b]), Node::start(&data, b, &[a]));
    assert!(add(&one, 100));
    expect_count(&two, 100);
    drop(one);
    copy(&data.at(&a.to_string()), &data.at("moved"));
    sell(&Node::start_in(&data.at("moved"), a, &[b], &[]), 1);
}

#[test]
fn the_stock_of_a_replaced_or_retired_node_passes_on() {
    let (data, [a, b]) = (Data::new("retired-stock"), free_ports());
    let (one, two) = (Node::start(&data, a, &[b]), Node::start(&data, b, &[a]));
    assert!(add(&two, 100));
    expect_count(&one, 100);
    drop(two);
    let two = Node::start_in(&data.at("empty"), b, &[a], &[]);
    sell(&two, 60);
    expect_count(&one, 40);
    drop(two);
    one.expect_that("/v1/status", |status| status.contains(r#""lacks": null"#));
    assert!(run(&["retire", &url(b), &url(a), "--yes"]).contains("sold twice"));
    assert!(add(&one, -40));
}

#[test]
fn token_forgets_after_restarts() {
    let (data, [a, b]) = (Data::new("token-restarts"), free_ports());
    let apart = |port| Node::start_with(&data, port, &[], &["--no-discovery".into()]);
    let write = |n| format!(r#"{{"method": "PUT", "path": "/v1/keys/n{n}", "body": 1}}"#);
    let batch = format!("[{}]", (0..100).map(write).collect::<Vec<_>>().join(","));
    // A node that writes before it has heard from its peer takes new ids.
    for _ in 0..12 {
        assert_eq!(Node::start(&data, a, &[b]).ask("POST", "/v1/batch", "", &batch).0, 200);
    }
    let nodes = (Node::start(&data, a, &[b]), Node::start(&data, b, &[a]));
    run(&["status", &url(a), &url(b), "--wait", "30"]);
    drop(nodes);

    let (one, two) = (apart(a), apart(b));
    let token =
        |head: String| format!("{}\r\n", head.lines().find(|line| line.starts_with("rejoin-token")).unwrap());
    let mut seen = token(one.ask("PUT", "/v1/keys/mine", "", "7").1);
    for n in 0..60 {
        seen = token(one.ask("GET", &format!("/v1/keys/n{n}"), &seen, "").1);
        assert!(seen.len() <= 1_040);
        assert_eq!(two.ask("GET", "/v1/keys/mine?timeout_ms=0", &seen, "").0, 503);
    }
    drop(two);
    assert_eq!(Node::start(&data, b, &[a]).ask("GET", "/v1/keys/mine?timeout_ms=15000", &seen, "").2, "7");
}

#[test]
fn a_node_that_joins_is_ready_only_with_the_data() {
    let (data, [a, b]) = (Data::new("ready"), free_ports());
    let one = Node::start(&data, a, &[b]);
    one.expect("/health/ready", "ok");
    let file = vec![7; 1 << 20];
    for n in 0..20 {
        assert_eq!(one.ask_bytes("PUT", &format!("/v1/keys/{n}"), "", &file).0, 204);
    }
    let two = Node::start(&data, b, &[a]);
    two.expect("/health/ready", "ok");
    assert!(two.get("/metrics").contains("rejoin_keys 20\n"));
}

#[test]
#[ignore = "it takes gigabytes: cargo test --release -p rejoin-node --test operations -- --ignored"]
fn a_shard_above_256_mib_reaches_a_new_node() {
    let (data, [a, b]) = (Data::new("large-shard"), free_ports());
    let options = ["--shards", "1", "--durability", "none"].map(String::from);
    let (one, mut file) = (Node::start_with(&data, a, &[], &options), vec![0; 1 << 20]);
    for n in 0..280 {
        fastrand::fill(&mut file);
        assert_eq!(one.ask_bytes("PUT", &format!("/v1/keys/{n}"), "", &file).0, 204);
    }
    let two = Node::start_with(&data, b, &[a], &options);
    run(&["status", &url(a), &url(b), "--wait", "300"]);
    two.expect("/health/ready", "ok");
    assert!(two.get("/metrics").contains("rejoin_keys 280\n"));
    assert!(two.ask_bytes("GET", "/v1/keys/279", "", b"").2 == file);
}

#[test]
fn a_group_delivers_the_entries_that_an_older_copy_has_forgotten() {
    let (data, [a, b, first, second]) = (Data::new("older-stream"), free_ports());
    let (directory, old) = (data.at(&a.to_string()), data.at("old"));
    let (two, _) = with_redis(&data, b, second, &[a]);
    let (one, mut client) = with_redis(&data, a, first, &[b]);
    client.ask("XGROUP CREATE jobs g 0 MKSTREAM");
    drop(one);
    copy(&directory, &old);
    let (one, mut client) = with_redis(&data, a, first, &[b]);
    client.ask("XADD jobs 1 job forgotten");
    until(|| (client.ask("WAIT 1 100") == "1").then_some(()));
    drop((one, two));
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&old, &directory).unwrap();

    let (one, mut client) = with_redis(&data, a, first, &[b]);
    client.ask("XADD jobs 1 job same");
    // The new writer outlasts a restart.
    drop(one);
    let (_one, mut client) = with_redis(&data, a, first, &[b]);
    client.ask("XADD jobs 2 job later");
    assert!(client.ask("XREADGROUP GROUP g worker STREAMS jobs >").contains("later"));
    let _two = with_redis(&data, b, second, &[a]);
    until(|| (client.ask("XLEN jobs") == "3").then_some(()));
    assert_eq!(client.ask("XREADGROUP GROUP g worker STREAMS jobs >"), "jobs 1-0 job forgotten");
}
