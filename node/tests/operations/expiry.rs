//! Nodes with stale data: they purge no key that others have prolonged, and reset no counter.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use super::common::{self, Data, Node, free_ports, url};
use super::copies::{copy, files};
use super::nodes::{Redis, rejoin, run};

/// Periods after which a majority purges without an absent member. They stand for a day.
const SHORT_PERIODS: &[&str] = &["--expiry-grace", "1", "--expiry-retention", "2"];

/// Three nodes. Each connects only to those that `start` names.
struct Store {
    nodes: [Option<Node>; 3],
    ports: [u16; 3],
    redis: [u16; 3],
    options: &'static [&'static str],
    data: Data,
}

impl Store {
    fn new(name: &str, options: &'static [&'static str]) -> Self {
        let (data, nodes) = (Data::new(name), [None, None, None]);
        let mut store = Store { nodes, ports: free_ports(), redis: free_ports(), options, data };
        store.start(0, &[]);
        store.heal();
        (0..3).for_each(|n| store.expect_metric(n, "rejoin_catching_up 0"));
        store
    }

    fn directory(&self, n: usize) -> String {
        self.data.at(&n.to_string())
    }

    /// Starts or restarts a node.
    fn start(&mut self, n: usize, others: &[usize]) {
        self.stop(&[n]);
        let others: Vec<u16> = others.iter().map(|other| self.ports[*other]).collect();
        let redis = self.redis[n].to_string();
        let options = [&["--redis", &redis, "--no-discovery"], self.options].concat();
        let options: Vec<String> = options.into_iter().map(String::from).collect();
        self.nodes[n] = Some(Node::start_in(&self.directory(n), self.ports[n], &others, &options));
    }

    fn stop(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|n| self.nodes[*n] = None);
    }

    /// Cuts off node 0, which keeps running.
    fn cut(&mut self) {
        self.stop(&[1, 2]);
        self.start(1, &[]);
        self.start(2, &[1]);
    }

    fn heal(&mut self) {
        self.stop(&[1, 2]);
        self.start(1, &[0]);
        self.start(2, &[0, 1]);
        self.agree();
    }

    fn agree(&self) {
        let [a, b, c] = self.ports.map(url);
        run(&["status", &a, &b, &c, "--wait", "30"]);
    }

    fn node(&self, n: usize) -> &Node {
        self.nodes[n].as_ref().unwrap()
    }

    fn ask(&self, n: usize, commands: &str) -> String {
        Redis::connect(self.redis[n]).ask(commands)
    }

    #[track_caller]
    fn assert_all(&self, commands: &str, expected: &str) {
        assert_eq!([0, 1, 2].map(|n| self.ask(n, commands)), [expected; 3], "{commands}");
    }

    fn expect_metric(&self, n: usize, sample: &str) {
        self.node(n).expect_that("/metrics", |metrics| metrics.lines().any(|line| line == sample));
    }

    /// Writes a text, a hash and a key that nobody prolongs. Returns a moment after their deadline.
    fn write_sessions(&self, seconds: u64) -> Instant {
        let writes = format!("SET text v EX {seconds}; HSET hash user ada; EXPIRE hash {seconds}");
        assert_eq!(self.ask(0, &format!("MULTI; {writes}; SET idle v EX {seconds}; EXEC; WAIT 2 0")), "2");
        Instant::now() + Duration::from_secs(seconds)
    }

    fn prolong_sessions(&self) {
        let commands = "REJOIN.CONSISTENCY quorum 10000; MULTI; EXPIRE text 3600; PERSIST hash; EXEC";
        assert_eq!(self.ask(1, commands), "1 1");
    }

    /// Waits until all nodes have purged the idle key, and checks that the others are left.
    fn assert_sessions_are_left(&self) {
        self.agree();
        (0..3).for_each(|n| self.expect_metric(n, "rejoin_keys 2"));
        self.assert_all("MULTI; GET text; HGET hash user; TTL hash; DBSIZE; EXEC", "v ada -1 2");
    }
}

fn sleep_until(moment: Instant) {
    sleep(moment.saturating_duration_since(Instant::now()));
}

fn repeated(count: usize, command: impl Fn(usize) -> String) -> String {
    format!("MULTI; {}; EXEC", (0..count).map(command).collect::<Vec<_>>().join("; "))
}

#[test]
fn restart_deletes_prolonged_keys() {
    let mut store = Store::new("expiry-restart", &[]);
    let deadline = store.write_sessions(4);
    store.stop(&[0]);
    store.prolong_sessions();
    sleep_until(deadline);
    store.start(0, &[1, 2]);
    // On the node's own copy, this write would begin a new hash.
    assert_eq!(store.ask(0, "HSET hash seen 1; HLEN hash"), "2");
    store.assert_sessions_are_left();
}

#[test]
fn any_node_away_for_a_day_deletes_prolonged_keys() {
    let mut store = Store::new("expiry-away", SHORT_PERIODS);
    store.write_sessions(4);
    store.stop(&[2]);
    store.prolong_sessions();
    // The majority purges without the absent node.
    (0..2).for_each(|n| store.expect_metric(n, "rejoin_keys 2"));
    store.start(2, &[0, 1]);
    store.assert_sessions_are_left();
}

#[test]
fn partition_deletes_prolonged_keys() {
    let mut store = Store::new("expiry-partition", SHORT_PERIODS);
    store.write_sessions(6);
    store.cut();
    store.prolong_sessions();
    // By the time that the majority has purged, the periods have passed on the isolated node too.
    store.expect_metric(1, "rejoin_keys 2");
    assert_eq!(store.ask(0, "DBSIZE"), "0");
    store.expect_metric(0, "rejoin_keys 3");
    store.heal();
    store.assert_sessions_are_left();
}

#[test]
fn ghost_expiry() {
    let mut store = Store::new("expiry-ghost", &[]);
    store.ask(0, "SADD s x; SADD t x y; EXPIRE t 500; SADD u x; EXPIRE u 500");
    store.agree();
    store.cut();
    store.ask(0, "DEL s; SREM t x; DEL u; SADD u new");
    assert_eq!(store.ask(1, "MULTI; EXPIRE s 500; SREM t y; SADD u y; EXEC"), "1 1 1");
    store.heal();
    store.assert_all("MULTI; EXISTS s t; DBSIZE; EXEC", "0 1");
    store.ask(0, "RPUSH s new; INCR t");
    store.agree();
    store.assert_all("MULTI; TTL s; TTL t; EXEC", "-1 -1");
    // A concurrent write merges into a new value, without the deadline of the old one.
    store.assert_all("MULTI; SCARD u; TTL u; EXEC", "2 -1");
}

#[test]
fn limiter_never_expires() {
    let mut store = Store::new("expiry-limiter", &[]);
    store.ask(0, "INCR rate");
    store.agree();
    store.cut();
    assert_eq!([store.ask(0, "EXPIRE rate 1"), store.ask(1, "INCR rate")], ["1", "2"]);
    sleep(Duration::from_secs(2));
    store.heal();
    store.assert_all("TTL rate", "-2");
    assert_eq!(store.ask(0, "MULTI; INCR rate; TTL rate; EXEC"), "1 -1");
}

#[test]
fn expired_keys_stay_after_a_restart() {
    let mut store = Store::new("expiry-stay", &[]);
    store.ask(0, &repeated(500, |n| format!("SET old-{n} v EX 3")));
    store.agree();
    store.stop(&[0, 1, 2]);
    // The node hears from no peer, so it writes under new ids.
    store.start(0, &[1, 2]);
    store.ask(0, &repeated(100, |n| format!("SET new-{n} v")));
    store.heal();
    (0..3).for_each(|n| store.expect_metric(n, "rejoin_keys 100"));
    store.assert_all("DBSIZE", "100");
}

#[test]
fn older_copy_revives_increments() {
    older_copy_resets_nothing("older-copy", |older, directory| {
        fs::remove_dir_all(directory).unwrap();
        fs::rename(older, directory).unwrap();
    });
}

#[test]
#[cfg(unix)]
fn an_older_copy_that_overwrites_the_files_is_recognised() {
    older_copy_resets_nothing("overwritten", |older, directory| {
        let is_newer = |file: &PathBuf| !Path::new(older).join(file.file_name().unwrap()).exists();
        files(directory).filter(is_newer).for_each(|file| fs::remove_file(file).unwrap());
        assert!(
            Command::new("cp").args(["-a", &format!("{older}/."), directory]).status().unwrap().success()
        );
    });
}

#[test]
fn a_new_node_resets_counters_without_a_connection_to_each_member() {
    let mut store = Store::new("chain", &[]);
    store.ask(0, "INCR n; WAIT 2 0");
    store.stop(&[2]);
    fs::remove_dir_all(store.directory(2)).unwrap();
    store.start(2, &[1]);
    store.expect_metric(2, "rejoin_catching_up 0");
    assert_eq!(store.ask(2, "GETDEL n"), "1");
}

#[test]
fn a_backup_of_several_nodes_waits_for_one_of_them_unless_it_is_restored_alone() {
    let mut store = Store::new("restored-member", SHORT_PERIODS);
    let (directory, backup) = (store.directory(0), store.data.at("backup"));
    store.ask(0, "INCR n; SET login v EX 3; REJOIN.BOUNDED INCRBY tea 5");
    run(&["backup", &url(store.ports[0]), &backup]);
    store.stop(&[0, 1, 2]);
    let mut restore = |options: &[&str]| {
        store.stop(&[0]);
        fs::remove_dir_all(&directory).unwrap();
        run(&[&["restore", &backup, &directory], options].concat());
        // A backup of the restored directory says the same.
        run(&["backup", &directory, &backup]);
        store.start(0, &[]);
        let answer = store.ask(0, "GETDEL n");
        sleep(Duration::from_secs(1));
        let is_purged = store.ask(0, "INFO stats").contains("expired_keys:1");
        (answer.split(' ').next().unwrap().to_owned(), is_purged, store.ask(0, "REJOIN.BOUNDED GET tea"))
    };
    assert_eq!(restore(&[]), ("TRYAGAIN".into(), false, "5 0".into()));
    assert_eq!(restore(&["--alone"]), ("1".into(), true, "5 5".into()));
}

fn older_copy_resets_nothing(name: &str, put_back: impl Fn(&str, &str)) {
    let mut store = Store::new(name, &[]);
    let (directory, older) = (store.directory(0), store.data.at("older"));
    store.stop(&[1, 2]);
    store.ask(0, &repeated(100, |_| "INCR n".into()));
    store.stop(&[0]);
    copy(&directory, &older);
    store.start(0, &[]);
    store.heal();
    store.ask(0, &repeated(50, |_| "INCR n".into()));
    store.agree();
    store.node(1).expect_that("/metrics", |metrics| {
        let unsettled = metrics.lines().find_map(|line| line.strip_prefix("rejoin_unsettled_events "));
        unsettled.unwrap().parse::<u64>().unwrap() < 32
    });

    store.stop(&[0, 1, 2]);
    put_back(&older, &directory);
    store.start(0, &[]);
    assert_eq!(store.ask(0, "INCR own; GETDEL own"), "1");
    // Another restart does not end the wait.
    store.start(0, &[]);
    store.expect_metric(0, "rejoin_catching_up 1");
    scope(|scope| {
        scope.spawn(|| {
            let (status, _, body) = store.node(0).ask("DELETE", "/v1/keys/n", "", "");
            assert!(status == 503 && body.contains(r#""code":"behind""#), "{status} {body}");
        });
        for ending in ["PEXPIRE n -1", "EXPIREAT n 1", "GETEX n PXAT 1"] {
            let store = &store;
            scope.spawn(move || {
                let answer = store.ask(0, &format!("MULTI; {ending}; INCR n; EXEC"));
                assert!(answer.starts_with("TRYAGAIN") && store.ask(0, "GET n") == "100", "{answer}");
            });
        }
        let answer = store.ask(0, "GETDEL n");
        assert!(answer.starts_with("TRYAGAIN nothing was done"), "{answer}");
    });

    store.heal();
    store.expect_metric(0, "rejoin_catching_up 0");
    assert_eq!(store.ask(0, "GETDEL n"), "150");
    store.agree();
    store.assert_all("GET n", "nil");
}

#[test]
fn a_disk_that_was_rolled_back_fails_the_status_until_it_is_replaced() {
    let mut store = Store::new("rolled-back", &["--shards", "1"]);
    let (directory, snapshot) = (store.directory(0), store.data.at("snapshot"));
    store.ask(0, "SET k first");
    store.agree();
    store.stop(&[0, 1, 2]);
    copy(&directory, &snapshot);

    // Node 0 writes twice with the same dot. Each time its only peer knows of no later write.
    for peer in [1, 2] {
        // After a rollback of the file system, the files by which a node recognises a copy still match.
        let is_data = |file: &Path| !["lock", "shards", "identity"].iter().any(|name| file.ends_with(name));
        files(&directory).filter(|file| is_data(file)).for_each(|file| fs::remove_file(file).unwrap());
        for file in files(&snapshot).filter(|file| is_data(file)) {
            fs::copy(&file, Path::new(&directory).join(file.file_name().unwrap())).unwrap();
        }
        store.start(peer, &[]);
        store.start(0, &[peer]);
        store.node(0).expect_that("/v1/status", |status| status.contains(r#""lacks": 0"#));
        assert_eq!(store.ask(0, &format!("SET k {peer}; WAIT 1 0")), "1");
        store.stop(&[0, peer]);
    }

    store.start(0, &[]);
    store.start(1, &[0]);
    store.start(2, &[0, 1]);
    let differs = format!(r#""differs": ["{}"]"#, url(store.ports[1]));
    store.node(0).expect_that("/v1/status", |status| status.contains(&differs));
    let (status, printed) = rejoin(&["status", &url(store.ports[0])]);
    assert!(status == 1 && printed.contains("at equal versions"), "{printed}");
    assert!(!store.node(0).get("/metrics").contains("rejoin_digest_mismatches_total 0\n"));

    store.stop(&[1]);
    fs::remove_dir_all(store.directory(1)).unwrap();
    store.start(1, &[0, 2]);
    store.agree();
    store.assert_all("GET k", "2");
}

#[test]
#[cfg(unix)]
fn a_node_that_was_paused_replaces_no_session_that_was_prolonged_meanwhile() {
    let store = Store::new("paused", &[]);
    let (deadline, mut client) = (store.write_sessions(4), common::Redis::connect(store.redis[0]));
    assert_eq!(client.ask("PING"), "+PONG");
    store.node(0).signal("-STOP");
    store.prolong_sessions();
    client.send("HSET hash seen 1");
    sleep_until(deadline);
    store.node(0).signal("-CONT");
    assert_eq!([client.answer(), client.ask("HGETALL hash")], [":1", "[seen 1 user ada]"]);
}

#[test]
#[cfg(unix)]
fn a_blocked_move_replaces_no_list_that_was_prolonged_meanwhile() {
    let (store, target) = (Store::new("paused-move", &[]), "RPUSH running old; EXPIRE running 4");
    assert_eq!(store.ask(0, &format!("MULTI; {target}; EXEC; WAIT 2 0")), "2");
    let (deadline, mut worker) =
        (Instant::now() + Duration::from_secs(4), common::Redis::connect(store.redis[0]));
    worker.send("BLMOVE jobs running LEFT RIGHT 0");
    while !store.ask(0, "INFO clients").contains("blocked_clients:1") {}
    store.node(0).signal("-STOP");
    // The large value keeps the two other writes from arriving together.
    let mut producer = common::Redis::connect(store.redis[1]);
    let writes = ["RPUSH jobs new", &format!("SET large {}", "x".repeat(4_000_000)), "PERSIST running"];
    assert_eq!(writes.map(|write| producer.ask(write)), [":1", "+OK", ":1"]);
    sleep_until(deadline);
    store.node(0).signal("-CONT");
    assert_eq!([worker.answer(), worker.ask("LRANGE running 0 -1")], ["new", "[old new]"]);
}
