//! Short requests that ask for much memory.
#![cfg(target_os = "linux")]

use std::io::{Read, Write};

use crate::common::{Data, Node, Redis, free_ports, url};
use crate::log::start;
use crate::nodes::{run, until};

/// Starts a node with a limit of 100 MiB. Also returns its Redis port, and a client.
fn limited(data: &Data) -> (Node, u16, Redis) {
    limited_with(data, &[])
}

fn limited_with(data: &Data, options: &[&str]) -> (Node, u16, Redis) {
    let [port, redis] = free_ports();
    let usual = ["--memory", "100M", "--durability", "none", "--redis", &redis.to_string()];
    (start(data, port, &[&usual, options].concat()), redis, Redis::connect(redis))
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
    for options in [
        " GET x".repeat(10_000),
        " GET x".repeat(200) + " STORE to",
        " GET value*".into(),
        " BY value*".into(),
    ] {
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
fn a_full_node_takes_writes_again_after_scattered_deletions() {
    let data = Data::new("holes");
    let (node, _, mut client) = limited(&data);
    let fill = |client: &mut Redis, prefix: &str| {
        let value = "x".repeat(8_000);
        let is_refused = |n| {
            // The node checks its limit at each tick.
            std::thread::sleep(std::time::Duration::from_micros(300));
            client.ask(&format!("SET {prefix}{n} {value}")) != "+OK"
        };
        (0..20_000).position(is_refused).unwrap()
    };
    assert_eq!(["SET lock me", "SADD todo a"].map(|command| client.ask(command)), ["+OK", ":1"]);
    assert_eq!(client.ask("XGROUP CREATE jobs old 0 MKSTREAM"), "+OK");
    let count = fill(&mut client, "old");
    // A transaction is refused as a whole, and a script that has written goes on.
    client.ask("MULTI");
    assert_eq!(client.ask("XGROUP DESTROY jobs old"), "+QUEUED");
    assert_refused(&client.ask("XGROUP CREATE jobs new 0"));
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    for command in ["MULTI", "SPOP todo", "EVAL redis.call('sadd','done','a') 0"] {
        client.ask(command);
    }
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    for command in [
        "EVAL redis.call('xgroup','destroy','jobs','old');redis.call('xgroup','create','jobs','new',0);return(1) 0",
        "GETEX lock EX 99",
        "PERSIST lock",
        "DELIFEQ lock me",
        "SMOVE todo done a",
        "RENAME done old",
        "MOVE old 1",
    ] {
        assert!(!client.ask(command).starts_with('-'), "{command}");
    }
    // No page of the allocator becomes empty.
    (0..count).step_by(2).for_each(|n| assert_eq!(client.ask(&format!("DEL old{n}")), ":1"));
    assert!((0..50).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(100));
        client.ask("SET a 1") == "+OK"
    }));
    let added = fill(&mut client, "new");
    assert!(added > count / 4 && peak(&node) < 120, "{added} after {count}, {} MiB", peak(&node));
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
    // JSON has six bytes for each of these, so the batch reaches the limit soon.
    let large = "\x01".repeat(1 << 20);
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
    for (first, answer, exists) in
        [("GET n", "-EXECABORT", ":1"), ("PERSIST n", "-ERR the transaction was executed", ":0")]
    {
        client.ask("MULTI");
        client.ask(first);
        (0..1_000).for_each(|_| assert_eq!(client.ask("SMEMBERS set"), "+QUEUED"));
        client.ask("DEL text");
        assert!(client.ask("EXEC").starts_with(answer), "{first}");
        assert_eq!(client.ask("EXISTS text"), exists);
    }

    let reads = r#"{"method": "GET", "path": "/v1/sets/set"}, "#.repeat(1_000);
    let batch = format!(r#"[{reads}{{"method": "DELETE", "path": "/v1/keys/hash"}}]"#);
    assert_eq!(node.ask("POST", "/v1/batch", "", &batch).0, 507);
    assert_eq!(client.ask("EXISTS hash"), ":0");
    assert!(peak(&node) < 400);
}

#[test]
fn refused_answers_take_no_more_than_the_budget() {
    let data = Data::new("refused");
    let (node, _, mut client) = limited(&data);
    client.ask("SETRANGE text 1000000 x");
    client.ask(&format!("SADD set {}", "x".repeat(1 << 20)));
    let before = peak(&node);
    for command in [&format!("MGET{}", " text".repeat(1_000)), "SRANDMEMBER set -1000"].repeat(3) {
        assert_refused(&client.ask(command));
    }
    assert!(peak(&node) < before + 100, "{before}, {}", peak(&node));
}

#[test]
fn a_transaction_that_would_write_too_much_writes_nothing() {
    let data = Data::new("amplified");
    let (node, _, mut client) = limited(&data);
    let large = "x".repeat(1 << 20);
    for command in ["SET text", "SADD set", "ZADD sorted 1", "RPUSH list text", "RPUSH names text; SET name"]
    {
        command.split("; ").for_each(|command| _ = client.ask(&format!("{command} {large}")));
    }
    client.ask("LTRIM names 0 0");
    // Each transaction has the first commands once, and the last one many times.
    let transactions = [
        "SETBIT new 8000000 1; COPY new #",
        "BITFIELD new GET u8 0 SET u8 8000000 1; COPY new #",
        "COPY text #",
        "BITOP NOT # text",
        "SUNIONSTORE # set",
        "ZINTERSTORE # 2 set sorted",
        "ZRANGESTORE # sorted 0 -1",
        "SORT list ALPHA STORE #",
        "SORT names BY nosort GET * STORE #",
        "LMOVE list list LEFT RIGHT",
        "SETRANGE new 1000000 x; RENAME new other; COPY other #",
        "COPY list new; RPOPLPUSH new new",
    ];
    let mut execute = |commands: &str, times: usize| {
        let (once, repeated) = commands.rsplit_once("; ").unwrap_or(("PING", commands));
        ["MULTI", "SET begun 1"]
            .into_iter()
            .chain(once.split("; "))
            .for_each(|command| _ = client.ask(command));
        (0..times).for_each(|n| _ = client.ask(&repeated.replace('#', &n.to_string())));
        (client.ask("EXEC"), client.ask("DEL begun 0 1 new other"))
    };
    for commands in transactions {
        let (answer, removed) = execute(commands, 300);
        assert!(answer.starts_with("-EXECABORT") && removed == ":0", "{commands}: {answer:.100}");
    }
    // These write only pages.
    for commands in ["SETRANGE far# 1000000 x", "SETBIT bits# 8000000 1", "APPEND text x", "SETBIT text 0 1"]
    {
        assert!(execute(commands, 300).0.starts_with("[+OK"), "{commands}");
    }
    assert!(peak(&node) < 100);
    for commands in transactions {
        assert!(execute(commands, 2).0.starts_with("[+OK"), "{commands}");
    }
}

#[test]
fn large_writes_stay_near_the_limit_until_they_are_stored() {
    let (data, [port, redis]) = (Data::new("rewritten"), free_ports());
    let node = start(&data, port, &["--memory", "100M", "--redis", &redis.to_string()]);
    let mut client = Redis::connect(redis);
    client.ask(&format!("SET text {}", "x".repeat(1_000_000)));
    // A pipeline is stored as it goes, so nothing is refused.
    client.0.get_mut().write_all("BITOP OR text text\n".repeat(60).as_bytes()).unwrap();
    (0..60).for_each(|_| assert!(client.answer().starts_with(':')));
    for count in [3_000, 50, 40, 35, 30, 25, 20, 10] {
        let transaction = format!("MULTI\n{}EXEC\n", "BITOP OR text text\n".repeat(count));
        client.0.get_mut().write_all(transaction.as_bytes()).unwrap();
        let answer = (0..count + 2).map(|_| client.answer()).last().unwrap();
        assert!(answer.starts_with("-EXECABORT") || !answer.contains("OOM"), "{count}");
    }
    assert!(peak(&node) < 150, "{}", peak(&node));
}

#[test]
fn a_script_is_not_stopped_for_memory_that_it_has_freed_again() {
    let data = Data::new("replacing-script");
    let (node, _, mut client) = limited(&data);
    let script = "local\tv=('x'):rep(2e4)for\ti=1,3000\tdo\tredis.call('set','k',v)end\treturn\t1";
    assert_eq!(client.ask(&format!("EVAL {script} 0")), ":1");
    // Under different keys, the values stay.
    let script = "for\ti=1,3e4\tdo\tredis.call('copy','k',i)end";
    assert!(client.ask(&format!("EVAL {script} 0")).contains("OOM"));
    assert!(peak(&node) < 160, "{}", peak(&node));
}

/// Laravel's queue does this with its delayed jobs.
#[test]
fn a_script_that_has_removed_jobs_is_not_stopped_before_it_has_pushed_them() {
    let data = Data::new("moving-script");
    // Without optimisation, the second script can take longer than the default timeout.
    let (node, _, mut client) = limited_with(&data, &["--script-timeout", "20000"]);
    let job = "x".repeat(10_000);
    client.ask("CONFIG SET maxmemory 160mb");
    (0..3_500).for_each(|n| assert_eq!(client.ask(&format!("ZADD delayed 1 {n}{job}")), ":1"));
    client.ask("CONFIG SET maxmemory 100mb");
    let script = "local due = redis.call('zrange', 'delayed', 0, -1) redis.call('zremrangebyrank', 'delayed', 0, -1) \
        for _, job in ipairs(due) do redis.call('rpush', 'ready', job) end return #due";
    assert_eq!(client.ask(&format!("EVAL {} 0", script.replace(' ', "\t"))), ":3500");
    // The garbage of its later calls does not stop it either.
    let script = "redis.call('lpop','ready')local\ta={}for\ti=1,60\tdo\ta[i]=('x'):rep(1e6+i)end\treturn#a";
    assert_eq!(client.ask(&format!("EVAL {script} 0")), ":60");
    // A removal does not lift the limit.
    let script = "redis.call('lpop','ready')for\ti=1,1e3\tdo\tredis.call('copy','ready',i)end";
    assert!(client.ask(&format!("EVAL {script} 0")).contains("OOM"));
    assert!(peak(&node) < 400, "{}", peak(&node));
}

/// The queue asynq does this to run all scheduled tasks.
#[test]
fn a_script_that_has_read_jobs_is_not_stopped_before_it_has_removed_them() {
    let data = Data::new("copying-script");
    let (_node, _, mut client) = limited(&data);
    let job = "x".repeat(10_000);
    (0..1_500).for_each(|n| assert_eq!(client.ask(&format!("ZADD delayed 1 {n}{job}")), ":1"));
    let script = "for n, job in ipairs(redis.call('zrange', 'delayed', 0, -1)) do redis.call('rpush', 'ready', job) \
        redis.call('hset', n, 'job', job) end return redis.call('del', 'delayed')";
    assert_eq!(client.ask(&format!("EVAL {} 0", script.replace(' ', "\t"))), ":1");
}

#[test]
fn scripts_that_remove_little_do_not_fill_a_node_beyond_the_usual_ceiling() {
    let data = Data::new("adding-scripts");
    let (node, _, mut client) = limited(&data);
    client.ask(&format!("RPUSH jobs{}", " 1".repeat(1_000)));
    let script = "EVAL redis.call('lpop','jobs')redis.call('set',ARGV[1],('x'):rep(1e6)) 0";
    assert!((0..1_000).any(|n| client.ask(&format!("{script} {n}")).contains("OOM")));
    assert!(peak(&node) < 180, "{}", peak(&node));
}

#[test]
fn a_script_is_stopped_before_it_exhausts_a_peer() {
    let (data, [a, b, redis]) = (Data::new("script-with-peer"), free_ports());
    let peer = start(&data, b, &["--memory", "100M"]);
    let _node = start(&data, a, &[&url(b), "--memory", "100M", "--redis", &redis.to_string()]);
    run(&["status", &url(a), &url(b), "--wait", "30"]);
    let script = format!("for\ti=1,1e5\tdo\tredis.call('rpush','k'{})end", ",1".repeat(200));
    assert!(Redis::connect(redis).ask(&format!("EVAL {script} 0")).contains("OOM"));
    run(&["status", &url(a), &url(b), "--wait", "60"]);
    assert!(peak(&peer) < 160, "{}", peak(&peer));
}

#[test]
fn a_command_with_many_members_takes_little_more_than_these() {
    let (data, [port, redis]) = (Data::new("many-members"), free_ports());
    let node = start(&data, port, &["--memory", "200M", "--redis", &redis.to_string()]);
    let (mut client, before) = (Redis::connect(redis), peak(&node));
    assert_eq!(client.ask(&format!("RPUSH list{}", " 1234567".repeat(300_000))), ":300000");
    assert!(peak(&node) < before + 75, "{before}, {}", peak(&node));
}

#[test]
fn the_answer_to_a_batch_is_not_copied() {
    let data = Data::new("long-batch");
    let (node, _, mut client) = limited(&data);
    client.ask(&format!("SADD set {}", "x".repeat(100_000)));
    let (before, reads) = (peak(&node), [r#"{"method": "GET", "path": "/v1/sets/set"}"#; 400].join(", "));
    assert!(node.ask("POST", "/v1/batch", "", &format!("[{reads}]")).2.len() > 40_000_000);
    assert!(peak(&node) < before + 70, "{before}, {}", peak(&node));
}

#[test]
fn expiries_of_a_long_name_share_the_budget() {
    let data = Data::new("expiries");
    let (node, _, mut client) = limited(&data);
    let key = "k".repeat(200_000);
    assert_eq!(client.ask(&format!("SET {key} 1")), "+OK");
    let script = "for\ti=1,1000\tdo\tredis.call('expire',KEYS[1],1000+i)end";
    assert!(client.ask(&format!("EVAL {script} 1 {key}")).contains("OOM"));
    client.ask("MULTI");
    (0..300).for_each(|n| assert_eq!(client.ask(&format!("EXPIRE {key} {}", 5_000 + n)), "+QUEUED"));
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    assert!(peak(&node) < 200, "{}", peak(&node));
}

#[test]
fn watched_keys_share_the_budget() {
    let data = Data::new("watched");
    let (node, _, mut client) = limited(&data);
    let (key, before) = ("k".repeat(1 << 20), peak(&node));
    assert_refused(&(0..300).map(|n| client.ask(&format!("WATCH {n}{key}"))).last().unwrap());
    assert!(peak(&node) < before + 140, "{before}, {}", peak(&node));
    // The last keys are not watched, so they may have changed.
    assert_eq!(["MULTI", "GET a", "EXEC"].map(|command| client.ask(command))[2], "*-1");
    assert_eq!(client.ask(&format!("WATCH {key}")), "+OK");
}

#[test]
fn subscriptions_count_as_data() {
    let data = Data::new("subscriptions");
    let (node, redis, mut client) = limited(&data);
    let name = "c".repeat(15_000);
    let mut answers = (0..20_000).map(|n| client.ask(&format!("SUBSCRIBE {n}{name}")));
    assert_refused(&answers.find(|answer| answer.starts_with('-')).unwrap_or_default());
    assert!(peak(&node) < 200, "{}", peak(&node));
    assert_eq!(Redis::connect(redis).ask("SUBSCRIBE news"), "[subscribe news :1]");
}

/// Returns a client whose open transaction leaves less than 3 MB of the memory for requests.
fn take_budget(port: u16, other: &mut Redis) -> Redis {
    let (mut client, echo) = (Redis::connect(port), format!("ECHO {}", "x".repeat(1 << 20)));
    // Requests get half of this. The rest has room for writes, and for the 55 MB of code of a debug build.
    other.ask("CONFIG SET maxmemory 240mb");
    other.ask("SETRANGE text 2999999 x");
    client.ask("MULTI");
    (0..118).for_each(|_| assert_eq!(client.ask(&echo), "+QUEUED"));
    assert_refused(&other.ask("GET text"));
    client
}

#[test]
fn other_clients_stop_no_script_between_a_pop_and_a_write() {
    let data = Data::new("script-reserve");
    let (_node, redis, mut client) = limited(&data);
    client.ask(&format!("RPUSH jobs {}", "x".repeat(3_000_000)));
    let _other = take_budget(redis, &mut client);
    let take = "EVAL redis.call(ARGV[1],KEYS[2],1,redis.call(ARGV[2],KEYS[1])) 2 jobs taken HSET LPOP";
    assert_eq!(client.ask(take), "(nil)");
    assert_eq!(client.ask("HSTRLEN taken 1"), ":3000000");
}

#[test]
fn other_clients_stop_no_command_of_a_script_that_needs_memory_for_its_work() {
    let data = Data::new("script-work");
    let (_node, redis, mut client) = limited(&data);
    client.ask(&format!("RPUSH jobs {}", "x".repeat(3_000_000)));
    let _other = take_budget(redis, &mut client);
    assert_refused(&client.ask("SORT jobs ALPHA STORE sorted"));
    assert_eq!(client.ask("EVAL return(redis.call('sort','jobs','alpha','store','sorted')) 0"), ":1");
}

#[test]
fn a_script_returns_the_job_that_it_has_popped_beyond_the_limit() {
    let data = Data::new("script-answer");
    let (_node, redis, mut client) = limited(&data);
    let job = "x".repeat(3_000_000);
    client.ask(&format!("RPUSH jobs {job}"));
    let _other = take_budget(redis, &mut client);
    assert!(client.ask("EVAL return(redis.call('lindex','jobs',0)) 0").ends_with("answer is too long"));
    let answer = client.ask("EVAL return(redis.call('lpop','jobs')) 0");
    assert!(answer == job, "{answer:.100}");
}

#[test]
fn a_transaction_loses_no_job_when_other_clients_have_taken_the_memory() {
    let data = Data::new("transaction-answer");
    let (_node, redis, mut client) = limited(&data);
    let job = "x".repeat(3_000_000);
    (0..2).for_each(|_| _ = client.ask(&format!("RPUSH jobs {job}")));
    let _other = take_budget(redis, &mut client);
    let mut execute = |commands: &[&str]| {
        client.ask("MULTI");
        commands.iter().for_each(|command| assert_eq!(client.ask(command), "+QUEUED"));
        client.ask("EXEC").replace(&job, "job")
    };
    assert!(execute(&["LRANGE jobs 0 0", "LTRIM jobs 1 -1"]).starts_with("-EXECABORT"));
    assert_eq!(
        execute(&["LPOP jobs", "LRANGE jobs 0 0", "LTRIM jobs 1 -1", "LLEN jobs"]),
        "[job [job] +OK :0]"
    );
}

#[test]
fn a_consumer_takes_over_pending_entries_on_a_node_that_they_have_filled() {
    let data = Data::new("pending");
    let (_node, _, mut client) = limited(&data);
    for command in
        ["XADD s 1-1 a b", "XADD s 1-2 a b", "XGROUP CREATE s g 0", "XGROUP CREATECONSUMER s g two"]
    {
        client.ask(command);
    }
    client.ask("XREADGROUP GROUP g one COUNT 1 STREAMS s >");
    client.ask("CONFIG SET maxmemory 1mb");
    assert_refused(&client.ask("XREADGROUP GROUP g one STREAMS s >"));
    assert_eq!(client.ask("XAUTOCLAIM s g two 0 0 JUSTID"), "[0-0 [1-1] []]");
    assert_eq!(client.ask("XREADGROUP GROUP g two STREAMS s 0"), "[[s [[1-1 [a b]]]]]");
}

#[test]
fn the_unread_answers_of_scripts_exhaust_memory() {
    let data = Data::new("script-answers");
    let (node, redis, mut client) = limited(&data);
    client.ask(&format!("RPUSH jobs{}", " job".repeat(60)));
    let _other = take_budget(redis, &mut client);
    let send = |left| {
        let mut slow = Redis::connect(redis);
        slow.send("EVAL redis.call('lpop','jobs');return(redis.call('mget','text','text')) 0");
        until(|| (client.ask("LLEN jobs") == format!(":{left}")).then_some(()));
        slow
    };
    let _slow: Vec<_> = (0..60).rev().map(send).collect();
    assert!(peak(&node) < 400, "{} MiB", peak(&node));
}

#[test]
fn the_messages_of_the_scripts_in_a_transaction_exhaust_memory() {
    let data = Data::new("script-messages");
    let (node, _, mut client) = limited(&data);
    client.ask("SETRANGE text 9999999 x");
    client.ask("MULTI");
    (0..60).for_each(|_| _ = client.ask("EVAL redis.call('publish','news',redis.call('get','text')) 0"));
    assert!(client.ask("EXEC").starts_with(&format!("[{}-OOM ", "(nil) ".repeat(9))));
    assert!(peak(&node) < 300, "{} MiB", peak(&node));
    assert_eq!(client.ask("EVAL return(redis.call('publish','news',redis.call('get','text'))) 0"), ":0");
}

#[test]
fn no_script_of_a_transaction_stops_halfway_because_of_the_others() {
    let data = Data::new("script-neighbours");
    let (_node, _, mut client) = limited(&data);
    client.ask("CONFIG SET maxmemory 160mb");
    let script = "redis.call('incr','sent');redis.call('publish','news',ARGV[1])";
    let request = format!("EVAL {script} 0 {}", "x".repeat(1 << 20));
    client.ask("MULTI");
    (0..50).for_each(|_| _ = client.ask(&request));
    assert_eq!(client.ask("EXEC"), format!("[{}]", ["(nil)"; 50].join(" ")));
}

#[test]
fn a_group_gets_the_streams_that_fit_into_its_answer() {
    let data = Data::new("long-streams");
    let (_node, redis, mut client) = limited(&data);
    for (stream, value) in [("short", "tea".into()), ("long", "x".repeat(3_000_000))] {
        client.ask(&format!("XADD {stream} 1-1 job {value}"));
        client.ask(&format!("XGROUP CREATE {stream} g 0"));
    }
    let (mut other, read) =
        (take_budget(redis, &mut client), "XREADGROUP GROUP g c NOACK STREAMS short long > >");
    assert_eq!(client.ask(read), "[[short [[1-1 [job tea]]]]]");
    assert_refused(&client.ask(read));
    other.ask("DISCARD");
    assert!(client.ask(read).starts_with("[[long [[1-1 [job xxx"));
}

#[test]
fn idle_transactions_give_their_memory_back() {
    let data = Data::new("idle-transactions");
    let (_node, redis, mut client) = limited(&data);
    client.ask("SETRANGE text 9999999 x");
    let [mut large, mut small] = [(); 2].map(|()| Redis::connect(redis));
    assert_eq!([large.ask("MULTI"), small.ask("MULTI"), small.ask("PING")], ["+OK", "+OK", "+QUEUED"]);
    let echo = format!("ECHO {}", "x".repeat(1 << 20));
    (0..75).for_each(|_| assert_eq!(large.ask(&echo), "+QUEUED"));
    assert_refused(&client.ask("GET text"));
    assert!((0..100).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(300));
        client.ask("GET text").len() > 9_999_999
    }));
    assert!(large.ask("EXEC").starts_with("-EXECABORT"));
    assert_eq!(small.ask("EXEC"), "[+PONG]");
}

#[test]
fn a_sample_that_is_too_large_is_refused() {
    let data = Data::new("samples");
    let (_node, _, mut client) = limited(&data);
    client.ask("SADD s a");
    assert!(client.ask("SRANDMEMBER s -1100000").starts_with("-ERR value is out of range"));
}

#[test]
fn backups_that_are_not_read_share_the_budget() {
    let (data, [port, redis]) = (Data::new("unread-backups"), free_ports());
    let options =
        ["--memory", "100M", "--shards", "1", "--durability", "none", "--redis", &redis.to_string()];
    let (node, mut client) = (start(&data, port, &options), Redis::connect(redis));
    (0..16).for_each(|n| _ = client.ask(&format!("SET {n} {}", "x".repeat(1_000_000))));
    let unread = [(); 20].map(|()| {
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.write_all(b"GET /v1/backup HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
        assert!(stream.read(&mut [0; 10]).unwrap() > 0);
        assert_eq!(client.ask("PING"), "+PONG");
        stream
    });
    assert!(peak(&node) < 200, "{}", peak(&node));
    drop(unread);
    run(&["backup", &url(port), &data.at("backup")]);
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
fn a_client_may_write_a_whole_pipeline_before_it_reads() {
    let data = Data::new("pipeline");
    let (node, _, mut client) = limited(&data);
    client.0.get_ref().set_write_timeout(Some(std::time::Duration::from_secs(30))).unwrap();
    let text = |n: usize| format!("{n:0>50000}");
    (0..700).for_each(|n| client.send(&format!("ECHO {}", text(n))));
    assert!((0..700).all(|n| client.answer() == text(n)));
    // Beyond the memory for requests, the client is disconnected instead of waiting forever.
    let request = format!("ECHO {}\r\n", text(0));
    let error = (0..10_000).find_map(|_| client.0.get_mut().write_all(request.as_bytes()).err());
    assert!(error.is_some_and(|error| error.kind() != std::io::ErrorKind::WouldBlock));
    assert!(peak(&node) < 150);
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

#[test]
fn long_keys_are_shown_only_within_the_budget() {
    let (data, [port, redis]) = (Data::new("long-keys"), free_ports());
    // Requests may take 80 MiB, as with a limit of 100. The rest has room for the code and the copies of the key.
    let node =
        start(&data, port, &["--memory", "160M", "--durability", "none", "--redis", &redis.to_string()]);
    let mut client = Redis::connect(redis);
    let mut watcher = std::net::TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    watcher.write_all(b"GET /v1/watch HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(watcher)).map(Result::unwrap);
    lines.find(|line| line == "event: ready");
    // JSON has six bytes for each of these.
    assert_eq!(client.ask(&format!("SET {} 1", "\x01".repeat(14 << 20))), "+OK");
    assert_eq!(node.ask("GET", "/v1/nodes/here", "", "").0, 429);
    assert!(lines.take_while(|line| !line.starts_with("data: {")).any(|line| line == "event: reset"));
}

#[test]
fn the_memory_of_recovered_keys_is_reused() {
    let (data, [port, redis]) = (Data::new("reused"), free_ports());
    let options = [
        "--durability",
        "relaxed",
        "--memory",
        "200M",
        "--maxmemory-policy",
        "allkeys-lru",
        "--redis",
        &redis.to_string(),
    ];
    let write_all = |letter: &str| {
        let (mut client, page) = (Redis::connect(redis), letter.repeat(20_000));
        (0..1_500).for_each(|n| assert_eq!(client.ask(&format!("SET {n} {page}")), "+OK"));
    };
    let node = start(&data, port, &options);
    write_all("a");
    drop(node);
    let node = start(&data, port, &options);
    let recovered = peak(&node);
    write_all("b");
    assert!(peak(&node) < recovered + 15, "from {recovered} to {} MiB, with 30 MB of values", peak(&node));
}

#[test]
fn a_cache_stays_within_its_limit_and_refuses_nothing() {
    let data = Data::new("cache");
    let (node, _, mut client) = limited(&data);
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    client.ask("SET hot 1");
    // The code of a debug build takes half of the limit.
    let room = (100 - peak(&node)) << 20;
    let page = "x".repeat(50_000);
    for n in 0..6_000 {
        let command = ["SET", "RPUSH", "SADD"][n % 3];
        assert!(!client.ask(&format!("{command} {n} {page}")).starts_with('-'));
        assert_eq!(client.ask("TOUCH hot"), ":1");
    }
    let keys: usize = client.ask("DBSIZE")[1..].parse().unwrap();
    assert!(peak(&node) <= 100 && keys * page.len() > room / 3, "{} MiB, {keys} keys", peak(&node));
}

#[test]
fn a_cache_refuses_nothing_when_many_clients_write_at_once() {
    let data = Data::new("many-writers");
    let (node, port, mut client) = limited(&data);
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    let mut clients: Vec<_> = (0..600).map(|_| Redis::connect(port)).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.ask("PING"), "+PONG"));
    let page = "x".repeat(50_000);
    for round in 0..3 {
        // So all requests arrive in one iteration.
        node.signal("-STOP");
        (0..).zip(&mut clients).for_each(|(n, client)| client.send(&format!("SET {round}:{n} {page}")));
        node.signal("-CONT");
        clients.iter_mut().for_each(|client| assert_eq!(client.answer(), "+OK"));
    }
}

#[test]
fn large_writes_that_stall_stop_no_other() {
    let data = Data::new("stalled-writers");
    let (_node, port, mut client) = limited(&data);
    let beginning = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$9000000\r\n{}", "x".repeat(20_000));
    let mut stalled: Vec<_> = (0..10).map(|_| Redis::connect(port)).collect();
    stalled.iter_mut().for_each(|client| client.0.get_mut().write_all(beginning.as_bytes()).unwrap());
    let write = format!("SET a {}", "x".repeat(50_000));
    assert_eq!(client.ask(&write), "+OK");
    client.ask("CONFIG SET maxmemory 1");
    assert_refused(&client.ask(&write));
}

#[test]
fn transactions_that_keep_growing_stop_no_large_write() {
    let data = Data::new("slow-transactions");
    let (_node, port, mut client) = limited(&data);
    let write = |len: usize| format!("SET a {}", "x".repeat(len));
    let mut slow: Vec<_> = (0..5).map(|_| Redis::connect(port)).collect();
    for slow in &mut slow {
        assert_eq!([slow.ask("MULTI"), slow.ask(&write(500_000))], ["+OK", "+QUEUED"]);
    }
    std::thread::scope(|scope| {
        let other = scope.spawn(|| client.ask(&write(50_000)));
        let has_ended = (0..1_000).any(|_| {
            slow.iter_mut().for_each(|slow| _ = slow.ask(&write(5_000)));
            std::thread::sleep(std::time::Duration::from_millis(2));
            other.is_finished()
        });
        assert!(has_ended && other.join().unwrap() == "+OK");
    });
}

#[test]
fn a_cache_stays_near_its_limit_when_its_values_grow() {
    let data = Data::new("growing");
    let (node, _, mut client) = limited(&data);
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    for size in [4_000, 12_000] {
        let page = "x".repeat(size);
        (0..(60 << 20) / size).for_each(|n| assert_eq!(client.ask(&format!("SET {size}:{n} {page}")), "+OK"));
    }
    assert!(peak(&node) <= 104, "{} MiB", peak(&node));
}

#[test]
fn a_cache_reuses_the_memory_of_values_that_came_over_http() {
    let data = Data::new("both");
    let (node, _, mut client) = limited(&data);
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    let (page, head) = ("x".repeat(50_000), "Content-Type: application/octet-stream\r\n");
    (0..1_500).for_each(|n| assert!(node.ask("PUT", &format!("/v1/keys/{n}"), head, &page).0 < 300));
    (1_500..3_000).for_each(|n| assert_eq!(client.ask(&format!("SET {n} {page}")), "+OK"));
    let keys: usize = client.ask("DBSIZE")[1..].parse().unwrap();
    assert!(peak(&node) <= 100 && keys > 200, "{} MiB, {keys} keys", peak(&node));
}

#[test]
fn http_clients_reuse_the_memory_of_the_values_that_they_replace() {
    let (data, [port, redis]) = (Data::new("replaced"), free_ports());
    let node = start(&data, port, &["--durability", "none", "--redis", &redis.to_string()]);
    let (mut client, page) = (Redis::connect(redis), "x".repeat(50_000));
    (0..3_000).for_each(|n| assert_eq!(client.ask(&format!("SET {n} {page}")), "+OK"));
    let (before, head) = (peak(&node), "Content-Type: application/octet-stream\r\n");
    // No page becomes empty, and new ones would take 75 MB.
    (0..1_500).for_each(|n| assert!(node.ask("PUT", &format!("/v1/keys/{}", 2 * n), head, &page).0 < 300));
    assert!(peak(&node) < before + 35, "from {before} to {} MiB", peak(&node));
}

#[test]
fn a_cache_takes_writes_after_its_limit_was_lowered() {
    let (data, [port, redis]) = (Data::new("lowered"), free_ports());
    let _node = start(&data, port, &["--durability", "none", "--redis", &redis.to_string()]);
    let (mut client, page) = (Redis::connect(redis), "x".repeat(20_000));
    let set = |client: &mut Redis, n: usize| assert_eq!(client.ask(&format!("SET {n} {page}")), "+OK");
    (0..8_000).for_each(|n| set(&mut client, n));
    assert_eq!(client.ask("CONFIG SET maxmemory-policy allkeys-lru maxmemory 100mb"), "+OK");
    (8_000..9_000).for_each(|n| set(&mut client, n));
    let keys: usize = client.ask("DBSIZE")[1..].parse().unwrap();
    assert!((100..5_000).contains(&keys), "{keys} keys");
}

#[test]
fn idle_clients_keep_no_large_buffers() {
    let data = Data::new("idle");
    let (node, port, mut client) = limited(&data);
    let echo = format!("ECHO {}", "x".repeat(50_000));
    client.ask(&echo);
    let before = peak(&node);
    let mut clients: Vec<_> = (0..400).map(|_| Redis::connect(port)).collect();
    clients.iter_mut().for_each(|client| assert!(client.ask(&echo).len() >= 50_000));
    // Their buffers would have 40 MB.
    assert!(peak(&node) < before + 20, "from {before} to {} MiB", peak(&node));
}

#[test]
fn idle_http_clients_keep_no_large_buffers() {
    let data = Data::new("idle-http");
    let (node, ..) = limited(&data);
    let head = "PUT /v1/keys/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n";
    let request = head.to_owned() + &"x".repeat(1_000_000);
    let put = |_| {
        let mut client = Redis::connect(node.port);
        client.0.get_mut().write_all(request.as_bytes()).unwrap();
        assert_eq!(client.line(), "HTTP/1.1 204 No Content");
        client
    };
    (0..10).for_each(|n| drop(put(n)));
    let before = peak(&node);
    let _clients: Vec<_> = (0..100).map(put).collect();
    assert!(peak(&node) < before + 15, "from {before} to {} MiB", peak(&node));
}
