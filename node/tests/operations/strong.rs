//! The strong keyspace on real nodes. `tests/cluster` has its long runs with faults.

use std::fs;
use std::io::{BufRead, Write};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::common::{Data, Node, Redis, free_ports, url};
use crate::nodes::{rejoin, run, until};

/// Nodes that know each other. A stopped one is `None`.
struct Store {
    nodes: Vec<Option<Node>>,
    /// For each node, its ports for HTTP, for Redis and for strong keys.
    ports: Vec<[u16; 3]>,
    data: Data,
}

impl Store {
    fn unfounded(name: &str, count: usize) -> Self {
        let (ports, data) =
            ((0..count).map(|_| free_ports()).collect(), Data::new(&format!("strong-{name}")));
        let mut store = Store { nodes: (0..count).map(|_| None).collect(), ports, data };
        (0..count).for_each(|at| store.start(at));
        store
    }

    fn new(name: &str, count: usize) -> Self {
        let store = Store::unfounded(name, count);
        run(&["strong", "init", &store.url(0)]);
        store.settle();
        store
    }

    fn start(&mut self, at: usize) {
        let [port, redis, strong] = self.ports[at];
        let options = format!("--redis {redis} --strong {strong} --durability relaxed --log-level error");
        let options: Vec<String> = options.split(' ').map(Into::into).collect();
        let others: Vec<u16> = self.ports.iter().take(3).map(|ports| ports[0]).collect();
        self.nodes[at] = Some(Node::start_with(&self.data, port, &others, &options));
    }

    fn node(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().unwrap()
    }

    fn url(&self, at: usize) -> String {
        url(self.ports[at][0])
    }

    fn directory(&self, at: usize) -> String {
        self.data.at(&self.ports[at][0].to_string())
    }

    fn client(&self, at: usize) -> Redis {
        let mut client = Redis::connect(self.ports[at][2]);
        // The machine may be busy with other tests.
        assert_eq!(client.ask("REJOIN.CONSISTENCY quorum 15000"), "+strong");
        client
    }

    fn status(&self, at: usize) -> Value {
        serde_json::from_str::<Value>(&self.node(at).get("/v1/status")).unwrap()["strong"].take()
    }

    fn settle(&self) {
        let running = (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some()).map(|at| self.url(at));
        let args: Vec<String> =
            ["status", "--wait", "30"].map(Into::into).into_iter().chain(running).collect();
        run(&args.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// Returns the leader of three nodes, and the others.
    fn roles(&self) -> [usize; 3] {
        let leader =
            until(|| (0..3).find(|at| self.nodes[*at].is_some() && self.status(*at)["role"] == "leader"));
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }
}

/// Checks the answers to commands, each in a line: `command -> answer`. An error is compared by its beginning.
fn expect(client: &mut Redis, lines: &str) {
    for (command, expected) in lines.lines().filter_map(|line| line.trim().split_once(" -> ")) {
        let answer = client.ask(command);
        assert!(
            answer == expected || expected.starts_with('-') && answer.starts_with(expected),
            "{command}: {answer}"
        );
    }
}

#[test]
fn only_init_founds_a_group_and_only_one() {
    let mut store = Store::unfounded("init", 3);
    sleep(Duration::from_millis(1_500));
    assert!(store.client(0).ask("GET a").contains("rejoin strong init"));
    assert!(store.node(0).get("/v1/strong/keys/a").contains("rejoin strong init"));
    assert!(!fs::exists(store.directory(0) + "/strong").unwrap());
    let named = Redis::connect(store.ports[0][1]).ask("REJOIN.CONSISTENCY strong");
    assert!(named.contains(&store.ports[0][2].to_string()), "{named}");

    store.nodes[2] = None;
    let (status, printed) = rejoin(&["strong", "init", &store.url(0)]);
    assert!(status == 2 && printed.contains(&store.url(2)), "{printed}");
    store.start(2);
    let inits =
        [0, 1, 2].map(|at| store.url(at)).map(|url| thread::spawn(move || run(&["strong", "init", &url])));
    let printed = inits.map(|init| init.join().unwrap());
    assert_eq!(printed.iter().filter(|printed| printed.contains("is ready")).count(), 1, "{printed:?}");
    store.settle();
}

#[test]
fn commands_work_on_every_node_and_share_no_key_with_the_other_port() {
    let store = Store::new("commands", 3);
    let [_, follower, other] = store.roles();
    let (mut one, mut two) = (store.client(follower), store.client(other));
    expect(&mut one, "SET lock me NX PX 60000 -> +OK \n SELECT 3 -> +OK \n INCR n -> :1 \n SELECT 0 -> +OK");
    expect(&mut Redis::connect(store.ports[follower][1]), "EXISTS lock -> :0");
    let hash = two.ask("SCRIPT LOAD return(redis.call('incr',KEYS[1]))");
    expect(
        &mut two,
        &format!(
            "SET lock you NX -> (nil) \n GET n -> (nil) \n LPUSH lock x -> -WRONGTYPE \n WAIT 2 0 -> :1
            PEXPIREAT lock 4000000000123 -> :1 \n PEXPIRETIME lock -> :4000000000123
            MULTI -> +OK \n SELECT 3 -> +QUEUED \n EVALSHA {hash} 1 n -> +QUEUED \n EXEC -> [+OK :2] \n GET n -> 2
            MULTI -> +OK \n INCR n -> +QUEUED \n CLIENT ID -> +QUEUED \n EXEC -> -EXECABORT \n GET n -> 2
            REJOIN.BOUNDED INCRBY n 1 -> -ERR \n CONFIG SET maxmemory-policy allkeys-lru -> -ERR
            SCRIPT FLUSH -> +OK \n EVALSHA {hash} 1 n -> -NOSCRIPT \n SELECT 0 -> +OK"
        ),
    );
    // A key that comes and goes ends a watch, and another key does not.
    for (key, answer) in [("watched", "*-1"), ("other", "[:1]")] {
        expect(&mut one, "WATCH watched -> +OK \n MULTI -> +OK \n INCR count -> +QUEUED");
        expect(&mut two, &format!("SET {key} x -> +OK \n DEL {key} -> :1"));
        assert_eq!(one.ask("EXEC"), answer);
    }
    let pipeline = ["INCR p", "INCR p", "LPOP p", "GET p", "INCR p", "PING", "GET p"];
    std::io::Write::write_all(one.0.get_mut(), (pipeline.join("\r\n") + "\r\n").as_bytes()).unwrap();
    let answers = pipeline.map(|_| one.answer().chars().take(5).collect::<String>());
    assert_eq!(answers, [":1", ":2", "-WRON", "2", ":3", "+PONG", "3"]);

    expect(&mut one, "SUBSCRIBE news -> [subscribe news :1]");
    until(|| (two.ask("PUBSUB NUMSUB news") == "[news :1]").then_some(()));
    expect(
        &mut two,
        "MULTI -> +OK \n SET brief x PX 300 -> +QUEUED \n PUBLISH news 1 -> +QUEUED \n EXEC -> [+OK :1]",
    );
    assert_eq!([one.answer(), store.client(follower).ask("PUBLISH news 2")], ["[message news 1]", ":1"]);
    until(|| (two.ask("GET brief") == "(nil)").then_some(()));
    let mut reader = store.client(follower);
    expect(&mut reader, "BLPOP queue 0.1 -> *-1 \n XGROUP CREATE log g $ MKSTREAM -> +OK");
    reader.send("XREADGROUP GROUP g c BLOCK 0 STREAMS log >");
    sleep(Duration::from_millis(100));
    expect(&mut two, "XADD log 1-1 a b -> 1-1");
    assert_eq!(reader.answer(), "[[log [[1-1 [a b]]]]]");
}

#[test]
fn http_has_conditional_writes_and_batches() {
    let store = Store::new("http", 3);
    let ask = |at: usize, method, path: &str, head: &str, body| {
        store.node(at).ask(method, &format!("/v1/strong/{path}?timeout_ms=15000"), head, body)
    };
    let (status, head, _) = ask(0, "PUT", "keys/name", "If-None-Match: *\r\n", r#""Ada""#);
    assert_eq!([status, ask(1, "PUT", "keys/name", "If-None-Match: *\r\n", "1").0], [204, 412]);
    let if_match =
        format!("If-Match: {}\r\n", head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap());
    assert_eq!([2, 1].map(|at| ask(at, "PUT", "keys/name", &if_match, r#""Ben""#).0), [204, 412]);
    assert_eq!([ask(0, "GET", "keys/name", "", "").2, store.client(1).ask("GET name")], [r#""Ben""#, "Ben"]);
    let batch = r#"[{"method": "POST", "path": "/v1/count/n"}, {"method": "POST", "path": "/v1/lists/l", "body": 7}]"#;
    assert_eq!([0, 1].map(|at| ask(at, "POST", "batch", "", batch).2), ["[1, 1]", "[2, 2]"]);
    assert_eq!([ask(2, "DELETE", "lists/l", "", "").2, ask(0, "GET", "count/n", "", "").2], [r#""7""#, "2"]);
    assert!(ask(1, "GET", "keys", "", "").2.contains(r#""name""#));
    assert_eq!([ask(0, "POST", "count/name", "", "").0, ask(0, "GET", "watch", "", "").0], [409, 404]);
    assert_eq!(store.node(0).all(), "{}");
}

#[test]
fn clients_of_other_nodes_see_only_a_delay_when_the_leader_dies() {
    let mut store = Store::new("failover", 3);
    let [leader, one, two] = store.roles();
    let workers = [one, two].map(|at| store.client(at)).map(|mut client| {
        thread::spawn(move || {
            let jobs = std::iter::repeat_with(|| client.ask("BLPOP jobs 0"));
            jobs.take_while(|job| job != "[jobs end]").collect::<Vec<_>>()
        })
    });
    let mut producer = store.client(one);
    for job in 1..=100 {
        producer.send(&format!("RPUSH jobs {job}"));
        store.nodes[leader].take_if(|_| job == 50);
        assert!(producer.answer().starts_with(':'));
        assert_eq!(producer.ask("INCR count"), format!(":{job}"));
    }
    producer.ask("RPUSH jobs end end");
    let mut jobs = workers.map(|worker| worker.join().unwrap()).concat();
    jobs.sort_by_key(|job| (job.len(), job.clone()));
    assert_eq!(jobs, (1..=100).map(|job| format!("[jobs {job}]")).collect::<Vec<_>>());

    store.nodes[two] = None;
    expect(&mut producer, "REJOIN.CONSISTENCY one 1500 -> +strong \n GET count -> -NOQUORUM");
    expect(&mut producer, "INCR count -> -NOQUORUM nothing was done \n PING -> +PONG");
    expect(&mut Redis::connect(store.ports[one][1]), "SET eventual x -> +OK");
    store.nodes[one] = None;
    (0..3).for_each(|at| store.start(at));
    expect(&mut store.client(leader), "GET count -> 100");
}

#[test]
#[cfg(unix)]
fn a_rolling_restart_loses_no_job_and_repeats_none() {
    let mut store = Store::new("rolling", 3);
    let [leader, follower, other] = store.roles();
    for at in [follower, leader] {
        let jobs: Vec<String> = (0..5_000).map(|n| n.to_string()).collect();
        let mut watcher = store.client(other);
        assert_eq!(watcher.ask(&format!("RPUSH jobs{at} {}", jobs.join(" "))), ":5000");
        let work = |mut worker: Redis| {
            let pop = move || {
                worker.0.get_mut().write_all(format!("LPOP jobs{at}\r\n").as_bytes()).ok()?;
                let mut lines = String::new();
                (0..2).all(|_| worker.0.read_line(&mut lines).is_ok_and(|len| len > 0)).then_some(())
            };
            thread::spawn(move || std::iter::from_fn(pop).count())
        };
        let workers = [(); 8].map(|()| work(store.client(at)));
        until(|| (watcher.ask(&format!("LLEN jobs{at}")) != ":5000").then_some(()));
        store.node(at).signal("-TERM");
        assert!(store.nodes[at].take().unwrap().process.wait().unwrap().success());
        let delivered: usize = workers.into_iter().map(|worker| worker.join().unwrap()).sum();
        assert_eq!(watcher.ask(&format!("LLEN jobs{at}")), format!(":{}", 5_000 - delivered));
        store.start(at);
        store.settle();
    }
}

#[test]
#[cfg(unix)]
fn a_pause_of_a_node_does_not_count_for_the_timeouts_of_its_requests() {
    let store = Store::new("paused", 3);
    let [leader, follower, _] = store.roles();
    let mut worker = store.client(follower);
    expect(&mut worker, "RPUSH jobs a -> :1 \n REJOIN.CONSISTENCY strong 5000 -> +strong");
    store.node(leader).signal("-STOP");
    worker.send("LPOP jobs");
    sleep(Duration::from_millis(100));
    store.node(follower).signal("-STOP");
    store.node(leader).signal("-CONT");
    sleep(Duration::from_millis(5_500));
    store.node(follower).signal("-CONT");
    assert_eq!(worker.answer(), "a");
}

#[test]
#[cfg(unix)]
fn a_pop_whose_try_is_under_way_does_not_time_out() {
    let store = Store::new("pop", 3);
    let [leader, follower, _] = store.roles();
    let mut worker = store.client(follower);
    expect(&mut worker, "RPUSH jobs a -> :1");
    store.node(leader).signal("-STOP");
    worker.send("BLPOP jobs 0.01");
    sleep(Duration::from_millis(300));
    store.node(leader).signal("-CONT");
    assert_eq!(worker.answer(), "[jobs a]");

    // A script keeps the leader busy from the push on, so the second try outlasts the timeout.
    worker.send("BLPOP jobs 1");
    sleep(Duration::from_millis(300));
    let (mut producer, mut busy) = (store.client(leader), store.client(leader));
    store.node(follower).signal("-STOP");
    expect(&mut producer, "RPUSH jobs b -> :1");
    busy.send("EVAL while(true)do\tend 0");
    sleep(Duration::from_millis(50));
    store.node(follower).signal("-CONT");
    let answer = worker.answer();
    assert!(busy.answer().starts_with('-'));
    let len = producer.ask("LLEN jobs");
    // On a busy machine the script also outlasts the wait for the leader. The answer then says that the pop may be done.
    assert!(
        len == if answer == "[jobs b]" { ":0" } else { ":1" } || answer.starts_with("-UNKNOWN"),
        "{answer}"
    );
}

#[test]
fn the_blocked_clients_of_all_nodes_take_turns() {
    let store = Store::new("turns", 3);
    let [leader, follower, other] = store.roles();
    expect(&mut store.client(leader), "RPUSH token t -> :1");
    // Each client passes the token on, until there were 200 turns.
    let take_turns = |mut client: Redis| {
        let turns = std::iter::repeat_with(|| {
            assert_eq!(client.ask("BLPOP token 0"), "[token t]");
            let turn: u32 = client.ask("INCR turns")[1..].parse().unwrap();
            sleep(Duration::from_millis(10));
            expect(&mut client, "RPUSH token t -> :1");
            turn
        });
        turns.take_while(|turn| *turn <= 200).count()
    };
    let clients = [leader, leader, follower, other].map(|at| store.client(at));
    let turns = clients.map(|client| thread::spawn(move || take_turns(client))).map(|it| it.join().unwrap());
    assert!(turns.iter().all(|turns| *turns >= 20), "{turns:?}");
}

#[test]
fn a_new_disk_gets_a_snapshot_and_the_voters_follow_the_members() {
    let mut store = Store::new("members", 3);
    let [leader, lost, retired] = store.roles();
    let (mut client, value) = (store.client(leader), "x".repeat(50_000));
    (0..200).for_each(|n| assert_eq!(client.ask(&format!("SET key{} {value}", n % 10)), "+OK"));
    until(|| {
        let status = store.status(leader);
        (status["log_entries"].as_u64() < status["applied"].as_u64()).then_some(())
    });

    store.nodes[lost] = None;
    fs::remove_dir_all(store.directory(lost)).unwrap();
    store.start(lost);
    store.node(lost).expect("/health/ready", "ok");
    assert_eq!(store.status(lost)["role"], "voter");
    store.settle();
    assert_eq!(store.client(lost).ask("GET key9"), value);

    store.nodes[retired] = None;
    store.ports.push(free_ports());
    store.nodes.push(None);
    store.start(3);
    until(|| (rejoin(&["retire", &store.url(retired), &store.url(leader), "--yes"]).0 == 0).then_some(()));
    let mut voters = [leader, lost, 3].map(|at| store.url(at));
    voters.sort();
    until(|| (store.status(3)["voters"] == serde_json::json!(voters)).then_some(()));
    // Only the two new disks are left.
    store.nodes[leader] = None;
    assert_eq!(store.client(3).ask("DBSIZE"), ":10");
}

#[test]
fn a_backup_founds_a_new_group_after_the_majority_is_lost() {
    let mut store = Store::new("backup", 3);
    let group = store.status(0)["group"].take();
    expect(&mut store.client(0), "SET lock me EX 1000 -> +OK \n INCR n -> :1");
    let [online, offline] = ["online", "offline"].map(|name| store.data.at(name));
    run(&["backup", &store.url(1), &online]);
    expect(&mut store.client(0), "INCR n -> :2");
    store.nodes.fill_with(|| None);
    assert!(run(&["check", &store.directory(0)]).contains("2 keys"));
    run(&["backup", &store.directory(0), &offline]);

    for (file, count) in [(online, 1), (offline, 2)] {
        (0..3).for_each(|at| fs::remove_dir_all(store.directory(at)).unwrap());
        run(&["restore", &file, &store.directory(1)]);
        (0..3).for_each(|at| store.start(at));
        expect(&mut store.client(1), &format!("GET n -> {count}"));
        store.settle();
        expect(&mut store.client(2), "SET lock you NX -> (nil)");
        assert_ne!(store.status(0)["group"], group);
        store.nodes.fill_with(|| None);
    }
}

#[test]
fn two_groups_never_merge() {
    let (mut one, mut other) = (Store::new("one", 1), Store::new("other", 1));
    expect(&mut one.client(0), "SET a one -> +OK");
    expect(&mut other.client(0), "SET a other -> +OK");
    one.ports.push(other.ports[0]);
    one.nodes[0] = None;
    one.start(0);
    until(|| rejoin(&["status", &one.url(0)]).1.contains("different strong keyspaces").then_some(()));
    sleep(Duration::from_secs(1));
    assert_eq!([&mut one, &mut other].map(|store| store.client(0).ask("GET a")), ["one", "other"]);
}

#[test]
fn voters_are_found_at_new_addresses() {
    let mut store = Store::new("moved", 3);
    expect(&mut store.client(0), "SET a 1 -> +OK");
    let [leader, moved, other] = store.roles();
    let change_ports = |store: &mut Store, at: usize| {
        store.nodes[at] = None;
        let old = store.directory(at);
        store.ports[at] = free_ports();
        fs::rename(old, store.directory(at)).unwrap();
    };
    change_ports(&mut store, moved);
    store.start(moved);
    store.nodes[other] = None;
    expect(&mut store.client(moved), "INCR a -> :2");
    expect(&mut store.client(leader), "INCR a -> :3");

    (0..3).for_each(|at| change_ports(&mut store, at));
    (0..3).for_each(|at| store.start(at));
    expect(&mut store.client(other), "INCR a -> :4");
}

#[test]
fn a_group_is_founded_although_its_nodes_are_killed_meanwhile() {
    let mut store = Store::unfounded("killed", 3);
    let (url, snapshot) = (store.url(0), store.directory(0) + "/strong/snapshot");
    let init = thread::spawn(move || rejoin(&["strong", "init", &url]));
    while !fs::exists(&snapshot).unwrap() {
        assert!(!init.is_finished());
    }
    store.nodes[1..].fill_with(|| None);
    (1..3).for_each(|at| store.start(at));
    init.join().unwrap();
    store.settle();
    expect(&mut store.client(1), "SET a 1 -> +OK");
}

#[test]
fn a_leader_replaces_its_damaged_snapshot_and_a_lost_one_is_reported() {
    let mut store = Store::new("snapshot", 3);
    expect(&mut store.client(0), "SET a 1 -> +OK");
    let [leader, emptied, other] = store.roles();
    let path = store.directory(leader) + "/strong/snapshot";
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(path, bytes).unwrap();
    store.nodes[emptied] = None;
    fs::remove_dir_all(store.directory(emptied) + "/strong").unwrap();
    store.start(emptied);
    store.settle();
    expect(&mut store.client(emptied), "GET a -> 1");

    store.nodes[other] = None;
    for file in ["snapshot", "voter"] {
        fs::remove_file(format!("{}/strong/{file}", store.directory(other))).unwrap();
        assert!(rejoin(&["check", &store.directory(other)]).1.contains("DAMAGED"));
    }
    store.start(other);
    expect(&mut Redis::connect(store.ports[other][1]), "SET eventual x -> +OK");
    assert!(store.client(other).ask("GET a").contains("move the directory `strong` away"));
    until(|| {
        rejoin(&["status", &store.url(other)]).1.contains("move the directory `strong` away").then_some(())
    });
    // The leader has looked for new voters meanwhile.
    sleep(Duration::from_secs(2));
    assert!(!fs::exists(store.directory(other) + "/strong/voter").unwrap());
}

#[test]
fn a_single_node_with_a_damaged_voter_gets_its_keys_back_as_advised() {
    let mut store = Store::new("voter", 1);
    expect(&mut store.client(0), "SET a 1 -> +OK");
    let (directory, file) = (store.directory(0), store.data.at("backup"));
    store.nodes[0] = None;
    fs::write(format!("{directory}/strong/voter"), "{").unwrap();
    assert!(rejoin(&["check", &directory]).1.contains("voter is damaged"));
    store.start(0);
    let (status, printed) = rejoin(&["backup", &store.url(0), &file]);
    assert!(status == 2 && printed.contains("stop this one and back up its directory"), "{printed}");
    store.nodes[0] = None;
    run(&["backup", &directory, &file]);
    fs::remove_dir_all(&directory).unwrap();
    run(&["restore", &file, &directory]);
    store.start(0);
    expect(&mut store.client(0), "GET a -> 1");
}

#[test]
fn subscribers_of_all_nodes_are_counted_also_by_a_new_leader() {
    let mut store = Store::new("subscribers", 3);
    let [leader, one, other] = store.roles();
    let mut subscribers = [leader, one, other].map(|at| store.client(at));
    subscribers.iter_mut().for_each(|client| expect(client, "SUBSCRIBE news -> [subscribe news :1]"));
    expect(&mut subscribers[1], "PSUBSCRIBE n* -> [psubscribe n* :2]");
    let mut client = store.client(other);
    assert!(client.ask(&format!("SUBSCRIBE {}", "n".repeat(60_001))).contains("at most 60000 bytes"));
    let mut await_counts = |exact: usize, all: usize| {
        until(|| (client.ask("PUBSUB NUMSUB news") == format!("[news :{exact}]")).then_some(()));
        until(|| {
            (client.ask("EVAL return(redis.call('publish','news',1)) 0") == format!(":{all}")).then_some(())
        });
    };
    await_counts(3, 4);
    store.nodes[leader] = None;
    await_counts(2, 3);
    drop(subscribers);
    await_counts(0, 0);
}

#[test]
fn a_large_collection_is_compared_and_set_with_a_short_etag() {
    let store = Store::new("large-etag", 1);
    let (mut client, node) = (store.client(0), store.node(0));
    (0..100).for_each(|n| _ = ["set", "other"].map(|key| client.ask(&format!("SADD {key} {n}"))));
    let if_match = || {
        let head = node.ask("GET", "/v1/strong/keys/set", "", "").1;
        format!("If-Match: {}\r\n", head.lines().find_map(|line| line.strip_prefix("etag: ")).unwrap())
    };
    let outdated = if_match();
    client.ask("SREM set 5");
    let current = if_match();
    client.ask("SADD other later");
    assert!(current.len() < 200, "{current}");
    assert_eq!(
        [outdated, current].map(|head| node.ask("DELETE", "/v1/strong/keys/set", &head, "").0),
        [412, 204]
    );
}

#[test]
fn a_message_does_not_overtake_an_unconfirmed_subscription() {
    let store = Store::new("early-messages", 3);
    let (mut subscriber, mut publisher) = (store.client(0), store.client(0));
    assert_eq!([subscriber.ask("GET a"), publisher.ask("GET a")], ["(nil)"; 2]);
    for n in 0..20 {
        subscriber.send("SUBSCRIBE news");
        // The node has read the subscription once it has answered a later request.
        publisher.ask("PING");
        publisher.ask(&format!("PUBLISH news {n}"));
        assert_eq!(subscriber.answer(), "[subscribe news :1]");
        assert_eq!(subscriber.ask("UNSUBSCRIBE"), format!("[message news {n}]"));
        subscriber.answer();
    }
}

#[test]
fn an_entry_does_not_overtake_a_reader_of_new_entries() {
    let store = Store::new("early-entries", 1);
    let (mut reader, mut writer) = (store.client(0), store.client(0));
    for n in 1..=20 {
        reader.send("XREAD BLOCK 5000 STREAMS s $");
        // The node has read that request once it has answered a later one.
        writer.ask("PING");
        writer.ask(&format!("XADD s {n} a b"));
        assert_eq!(reader.answer(), format!("[[s [[{n}-0 [a b]]]]]"));
    }
    assert_eq!(reader.ask("XREAD BLOCK 0 STREAMS s idle 19 $"), "[[s [[20-0 [a b]]]]]");
}

#[test]
fn each_script_that_only_reads_has_its_own_timeout() {
    let store = Store::new("reading-scripts", 1);
    // It takes a fifth of the timeout.
    let script = "local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end \
        local later = now() + 4e5 repeat until now() >= later return 1";
    let request = format!("EVAL_RO \"{script}\" 0\r\n");
    let mut clients: Vec<Redis> = (0..8).map(|_| store.client(0)).collect();
    clients.iter_mut().for_each(|client| client.0.get_mut().write_all(request.as_bytes()).unwrap());
    clients.iter_mut().for_each(|client| assert_eq!(client.answer(), ":1"));
    clients[0].0.get_mut().write_all(request.repeat(7).as_bytes()).unwrap();
    (0..7).for_each(|_| assert_eq!(clients[0].answer(), ":1"));
}

#[test]
fn a_watch_that_was_refused_still_guards_its_transaction() {
    let store = Store::unfounded("refused-watch", 1);
    let (mut client, mut other) = (store.client(0), store.client(0));
    assert!(client.ask("WATCH n").starts_with('-'));
    run(&["strong", "init", &store.url(0)]);
    expect(&mut other, "SET n 99 -> +OK");
    expect(&mut client, "MULTI -> +OK \n SET n 1 -> +QUEUED \n EXEC -> *-1 \n GET n -> 99");
}

#[test]
fn a_watch_that_times_out_stays_only_for_a_client_that_has_not_waited() {
    let mut store = Store::new("late-watch", 2);
    let [mut patient, mut hasty, mut reader] = [0; 3].map(|at| store.client(at));
    for client in [&mut patient, &mut hasty, &mut reader] {
        client.ask("REJOIN.CONSISTENCY strong 500");
    }
    store.nodes[1] = None;
    expect(&mut reader, "XREAD BLOCK 0 STREAMS s $ -> -NOQUORUM");
    expect(&mut patient, "WATCH n -> -NOQUORUM");
    hasty.0.get_mut().write_all(b"WATCH n\r\nPING\r\n").unwrap();
    assert!(hasty.answer().starts_with("-NOQUORUM") && hasty.answer() == "+PONG");
    store.start(1);
    until(|| (reader.ask("SET n 99") == "+OK").then_some(()));
    for (client, answer) in [(&mut hasty, "*-1"), (&mut patient, "[99]")] {
        client.ask("REJOIN.CONSISTENCY strong 5000");
        expect(client, &format!("MULTI -> +OK \n GET n -> +QUEUED \n EXEC -> {answer}"));
    }
}

#[test]
fn the_limit_for_memory_follows_the_other_port() {
    let store = Store::new("maxmemory", 1);
    let (mut strong, mut eventual) = (store.client(0), Redis::connect(store.ports[0][1]));
    for (limit, answer) in [(1, "-OOM"), (0, "+OK")] {
        eventual.ask(&format!("CONFIG SET maxmemory {limit}"));
        until(|| strong.ask("SET a 1").starts_with(answer).then_some(()));
        assert_eq!(strong.ask("CONFIG GET maxmemory"), format!("[maxmemory {limit}]"));
    }
}

#[test]
fn a_node_that_catches_up_delivers_no_message_from_before_a_subscription() {
    let mut store = Store::new("old-messages", 3);
    let [leader, one, other] = store.roles();
    let mut publisher = store.client(leader);
    expect(&mut publisher, "PUBLISH news replayed -> :0");
    store.nodes[one] = None;
    expect(&mut publisher, "PUBLISH news missed -> :0");
    [leader, other].into_iter().for_each(|at| store.node(at).signal("-STOP"));
    store.start(one);
    let mut subscriber = store.client(one);
    subscriber.send("SUBSCRIBE news");
    [leader, other].into_iter().for_each(|at| store.node(at).signal("-CONT"));
    assert_eq!(subscriber.answer(), "[subscribe news :1]");
    store.client(one).ask("PUBLISH news new");
    assert_eq!(subscriber.answer(), "[message news new]");
}

#[test]
fn a_node_that_needs_a_snapshot_disconnects_its_subscribers() {
    let store = Store::new("gap", 3);
    let [leader, slow, _] = store.roles();
    let (mut publisher, mut subscriber) = (store.client(leader), store.client(slow));
    assert_eq!(subscriber.ask("SUBSCRIBE news"), "[subscribe news :1]");
    let is_subscribed = || store.client(slow).ask("CLIENT LIST").contains(" sub=1 ");
    assert!(is_subscribed());
    store.node(slow).signal("-STOP");
    let (applied, value) = (store.status(leader)["applied"].as_u64().unwrap(), "x".repeat(50_000));
    // The leader drops the entries that the node lacks.
    until(|| {
        (0..20).for_each(|_| assert_eq!(publisher.ask(&format!("SET key {value}")), "+OK"));
        let status = store.status(leader);
        (status["applied"].as_u64()? > applied + 100 + status["log_entries"].as_u64()?).then_some(())
    });
    store.node(slow).signal("-CONT");
    until(|| (!is_subscribed()).then_some(()));
}

#[test]
fn expiries_and_waits_behave_as_on_the_other_port() {
    let store = Store::new("waits", 1);
    let (mut client, mut reader) = (store.client(0), store.client(0));
    expect(&mut client, "SET a 1 PXAT 1 -> +OK\nTTL a -> :-2\nXGROUP CREATE s g $ MKSTREAM -> +OK");
    reader.send("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    until(|| client.ask("INFO clients").contains("blocked_clients:1").then_some(()));
    expect(&mut client, "XGROUP DESTROY s g -> :1");
    assert!(reader.answer().starts_with("-NOGROUP"));
}

#[test]
fn a_second_process_cannot_take_the_id_of_a_voter() {
    let store = Store::new("twice", 1);
    let ([port], data) = (free_ports(), store.directory(0));
    let output = rejoin(&["serve", &port.to_string(), "--durability", "none", "--data", &data]).1;
    assert!(output.contains("is in use by another node"), "{output}");
}

#[test]
fn a_pipeline_is_executed_although_its_client_closes_without_reading() {
    let store = Store::new("closed", 1);
    let (mut client, mut other) = (store.client(0), store.client(0));
    let pipeline = "MULTI\r\nINCR n\r\nEXEC\r\nEVAL \"redis.call('incr', 'n')\" 0\r\n".repeat(20);
    std::io::Write::write_all(client.0.get_mut(), pipeline.as_bytes()).unwrap();
    drop(client);
    until(|| other.ask("INFO clients").contains("connected_clients:1\r").then_some(()));
    expect(&mut other, "GET n -> 40");
}

#[test]
fn a_pipeline_that_is_too_large_for_one_entry_is_executed_in_order() {
    let store = Store::new("unbatched", 1);
    let mut client = store.client(0);
    let pipeline = "GETEX large\r\n".repeat(8) + "INCR n\r\n";
    client.ask("SETRANGE large 9000000 x");
    std::io::Write::write_all(client.0.get_mut(), (pipeline + "GET n\r\n").as_bytes()).unwrap();
    assert_eq!([(); 10].map(|()| client.answer().len())[..8], [9_000_001; 8]);
    expect(&mut client, "GET n -> 1");
}

#[test]
fn the_scripts_of_a_pipeline_or_a_transaction_travel_together() {
    let store = Store::new("scripts", 1);
    let mut client = store.client(0);
    let applied = || store.status(0)["applied"].as_u64().unwrap();
    let pipe = |client: &mut Redis, requests: String, count: usize| -> Vec<String> {
        client.0.get_mut().write_all(requests.as_bytes()).unwrap();
        (0..count).map(|_| client.answer()).collect()
    };
    // The script counts, and then waits for some microseconds.
    let script = "local function now() local t = redis.call('time') return t[1] * 1e6 + t[2] end \
        local later = now() + ARGV[1] repeat until now() >= later return redis.call('incr', 'n') --";
    let hash = pipe(&mut client, format!("SCRIPT LOAD \"{script}{}\"\r\n", "x".repeat(40_000)), 1).remove(0);
    let calls = |count, micros| format!("EVALSHA {hash} 0 {micros}\r\n").repeat(count);
    let counted = |numbers: std::ops::Range<u32>| numbers.map(|n| format!(":{n}")).collect::<Vec<_>>();

    let (before, begun) = (applied(), Instant::now());
    assert_eq!(pipe(&mut client, calls(500, 0), 500), counted(1..501));
    // A turn ends after 10 ms, however little a busy machine has done by then.
    assert!(u128::from(applied() - before) < 100 + begun.elapsed().as_millis() / 10);
    // The leader serves others after each slow script, and the rest of the batch follows.
    let (before, answers) =
        (applied(), pipe(&mut client, calls(4, 60_000) + "EVALSHA tea 0\r\nINCR n\r\n", 6));
    assert!(answers[..4] == counted(501..505) && answers[4].starts_with("-NOSCRIPT") && answers[5] == ":505");
    assert!(applied() - before >= 5);
    // The texts of these calls would exceed the limit for a request.
    let answers = pipe(&mut client, format!("MULTI\r\n{}EXEC\r\n", calls(500, 0)), 502);
    assert_eq!(answers[501], format!("[{}]", counted(506..1_006).join(" ")));
}

#[test]
fn a_transaction_that_writes_can_load_a_script() {
    let store = Store::new("loading", 3);
    let [_, follower, _] = store.roles();
    let (mut client, hash) = (store.client(follower), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    for request in ["MULTI", "SET a b", "SCRIPT LOAD \"return 1\"", &format!("EVALSHA {hash} 0")] {
        client.0.get_mut().write_all(format!("{request}\r\n").as_bytes()).unwrap();
        assert!(client.answer().starts_with('+'));
    }
    assert_eq!(client.ask("EXEC"), format!("[+OK {hash} :1]"));
    assert_eq!(client.ask(&format!("EVALSHA {hash} 0")), ":1");
}

#[test]
fn a_client_that_has_left_before_its_turn_takes_no_item() {
    let store = Store::new("left", 1);
    let (mut client, mut other) = (store.client(0), store.client(0));
    expect(&mut other, "RPUSH jobs sweep -> :1");
    let pipeline = "MULTI\r\nINCR n\r\nEXEC\r\n".repeat(20) + "BLPOP jobs 0\r\n";
    std::io::Write::write_all(client.0.get_mut(), pipeline.as_bytes()).unwrap();
    drop(client);
    until(|| other.ask("INFO clients").contains("connected_clients:1\r").then_some(()));
    expect(&mut other, "LLEN jobs -> :1");
}

#[test]
fn a_directory_with_only_strong_keys_has_a_backup() {
    let (data, [port, strong]) = (Data::new("strong-only"), free_ports());
    let [old, new, file] = ["old", "new", "backup"].map(|name| data.at(name));
    let options = ["--strong", &strong.to_string(), "--durability", "none"].map(String::from);
    let node = Node::start_in(&old, port, &[], &options);
    run(&["strong", "init", &url(port)]);
    expect(&mut Redis::connect(strong), "SET a 1 -> +OK");
    assert!(rejoin(&["backup", &old, &file]).1.contains("use its address"));
    drop(node);
    run(&["backup", &old, &file]);
    assert_eq!(fs::read_dir(&old).unwrap().count(), 1);
    run(&["restore", &file, &new]);
    let _node = Node::start_in(&new, port, &[], &options);
    until(|| (Redis::connect(strong).ask("GET a") == "1").then_some(()));
}

#[test]
fn each_node_notifies_of_the_commands_that_the_leader_has_executed() {
    let store = Store::new("notifications", 3);
    let [_, writer, reader] = store.roles();
    let mut subscriber = store.client(reader);
    subscriber.ask("CONFIG SET notify-keyspace-events Kglx");
    subscriber.ask("SUBSCRIBE __keyspace@0__:a");
    let mut client = store.client(writer);
    for command in ["SET a 1 EX 100", "PERSIST a", "RENAME a b", "LPUSH a x y", "RPOP a", "PEXPIRE a 50"] {
        client.ask(command);
    }
    for event in ["expire", "persist", "rename_from", "lpush", "rpop", "expire", "expired"] {
        assert_eq!(subscriber.answer(), format!("[message __keyspace@0__:a {event}]"));
    }
}
