//! Patterns and ranges; and commands on several nodes in one thread: what they cost, and what they read after concurrent writes.

mod edges;
mod estimates;
// Only debug builds count visits.
#[cfg(debug_assertions)]
mod growth;
mod memory;
mod streams;
mod strings;
mod trims;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rejoin::Version;

use super::{COMMANDS, Call, find, matches, range, run, with_keys};
use crate::api::redis::client::{Clients, Session};
use crate::api::redis::reply::Reply;
use crate::cluster::Settings;
use crate::db::Db;
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;
use crate::keyspace::sharding::Sharding;

/// A node with one shard and one client.
struct Node {
    db: Box<Db>,
    clients: Clients,
    session: Session,
}

impl Node {
    fn new() -> Self {
        Node::with(Settings::default())
    }

    fn with(mut settings: Settings) -> Self {
        // Each node writes to a stream under its id.
        static IDS: AtomicU64 = AtomicU64::new(1);
        settings.identity.id = NodeId(IDS.fetch_add(1, Relaxed));
        let mut db = Db::in_memory(Keyspace::new(Sharding::try_from(1).unwrap()), settings);
        db.keys.keep_logs();
        Node {
            db: Box::new(db),
            clients: Clients::default(),
            session: Session { is_authenticated: true, ..Session::default() },
        }
    }

    fn call(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let (Node { db, clients, session }, mut reply) = (self, Reply::default());
        let database = session.next_database();
        with_keys(database, args, |args| run(&mut Call { db, clients, session, reply: &mut reply, args }));
        assert!(!reply.bytes.starts_with(b"-"), "{}: {}", args[0].escape_ascii(), reply.bytes.escape_ascii());
        reply.bytes
    }

    /// Runs commands that `; ` separates, and returns the last answer. `$` stands for the text that the
    /// command before has returned.
    fn run(&mut self, commands: &str) -> Vec<u8> {
        commands.split("; ").fold(Vec::new(), |last, command| {
            let args =
                command.split(' ').map(|word| if word == "$" { text_in(&last) } else { word.as_bytes() });
            self.call(&args.collect::<Vec<_>>())
        })
    }

    /// Returns the numbers and texts in an answer.
    fn ask(&mut self, commands: &str) -> String {
        let answer = String::from_utf8(self.run(commands)).unwrap();
        let lines = answer.lines().filter(|line| *line == "*-1" || !line.starts_with(['*', '$']));
        lines.map(|line| line.trim_start_matches([':', '+'])).collect::<Vec<_>>().join(" ")
    }

    fn version(&self) -> Version {
        self.db.keys.replica(0).version().clone()
    }

    /// Applies the events of another node, as a delta.
    fn receive(&mut self, from: &Node) {
        let before = self.db.keys.watch(0);
        let delta = from.db.keys.replica(0).since(&before).expect("the log has the events");
        self.db.keys.replica_mut(0).apply(delta);
        self.db.keys.merged(0, &before);
    }

    /// Joins the state of another node.
    fn join(&mut self, other: &Node) {
        let before = self.db.keys.watch(0);
        self.db.keys.replica_mut(0).join_ref(other.db.keys.replica(0).state());
        self.db.keys.merged(0, &before);
    }
}

fn text_in(answer: &[u8]) -> &[u8] {
    &answer[answer.iter().position(|byte| *byte == b'\n').unwrap() + 1..answer.len() - 2]
}

/// Returns a command with arguments for the numbers below `n`, each in the place of `#`.
fn repeated(command: &str, arguments: &str, n: usize) -> String {
    (0..n).fold(command.into(), |all, n| all + " " + &arguments.replace('#', &n.to_string()))
}

/// Takes two of some nodes at random.
fn two_of<'a, const N: usize>(nodes: &'a mut [Node; N], random: &mut fastrand::Rng) -> [&'a mut Node; 2] {
    let one = random.usize(..N);
    nodes.get_disjoint_mut([one, (one + random.usize(1..N)) % N]).unwrap()
}

#[test]
fn patterns_match_as_in_redis() {
    for (pattern, text, does) in [
        ("*", "", true),
        ("h?llo", "hello", true),
        ("h*o", "hello to", true),
        ("h[a-c]t", "hat", true),
        ("h[^a-c]t", "hat", false),
        ("h[^a-c]t", "hot", true),
        ("a\\*b", "a*b", true),
        ("a\\*b", "axb", false),
        ("[abc", "b", true),
        ("a*b*c", "a-b-b-c", true),
        ("a*b*c", "a-b-b-d", false),
        ("\\", "\\", true),
    ] {
        assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), does, "{pattern} {text}");
    }
    assert!(!matches(&[b"a*".repeat(200), b"b".to_vec()].concat(), &b"a".repeat(100_000)), "and soon");
}

#[test]
fn a_long_pattern_does_not_hold_up_the_node() {
    let begun = std::time::Instant::now();
    let (text, half) = (b"a".repeat(1 << 17), b"a".repeat(1 << 16));
    assert!(!matches(&[b"*", &half[..], b"b"].concat(), &text));
    assert!(!matches(&[b"*[", &half[..], b"]b"].concat(), &text));
    assert!(matches(&[b"*", &half[..]].concat(), &half));
    assert!(begun.elapsed().as_secs() < 30, "not minutes");
}

#[test]
fn ranges_are_cut_to_what_is_there() {
    for (start, end, found) in [
        (0, -1, Some(0..5)),
        (-2, 9, Some(3..5)),
        (1, 2, Some(1..3)),
        (3, 1, None),
        (5, 9, None),
        (-9, -9, None),
        (0, -9, None),
        (i64::MIN, i64::MAX, Some(0..5)),
    ] {
        assert_eq!(range(start, end, 5), found, "{start} {end}");
    }
    assert_eq!(range(0, -1, 0), None);
}

#[test]
fn every_command_is_found_in_any_case() {
    assert!(COMMANDS.len() > 100 && COMMANDS.keys().all(|name| find(&name.to_ascii_uppercase()).is_some()));
    assert!(find(b"nothing").is_none() && find(&[b'a'; 40]).is_none());
}

#[test]
fn random_members_are_uniform() {
    const N: usize = 2_000;

    let mut node = Node::new();
    // Names that are spread unevenly must not matter.
    for (command, arguments) in [("SADD set", "m#"), ("HSET hash", "m# x"), ("ZADD sorted", "# m#")] {
        node.run(&repeated(command, arguments, N));
    }
    node.run(&repeated("MSET", "key:# x", N - 3));
    for command in ["SRANDMEMBER set", "HRANDFIELD hash", "ZRANDMEMBER sorted", "RANDOMKEY", "SPOP set"] {
        let mut draw = || {
            let member = node.run(command);
            if command == "SPOP set" {
                node.call(&[b"SADD", b"set", text_in(&member)]);
            }
            member
        };
        // The expected number is 1,729, with a standard deviation of 13.
        let different = (0..2 * N).map(|_| draw()).collect::<BTreeSet<_>>().len();
        assert!((1_650..1_810).contains(&different), "{command}: {different}");
    }
    for count in [10, 1_000] {
        let samples = (0..2 * N / count).map(|_| node.ask(&format!("SRANDMEMBER set {count}")));
        let samples: Vec<BTreeSet<String>> =
            samples.map(|all| all.split(' ').map(Into::into).collect()).collect();
        assert!(samples.iter().all(|sample| sample.len() == count));
        assert!(samples.iter().flatten().collect::<BTreeSet<_>>().len() > 1_650, "{count}");
    }
}

#[test]
fn ranks_and_sums_follow_all_writes() {
    let (mut nodes, mut random) = ([(); 3].map(|()| Node::new()), fastrand::Rng::with_seed(1));
    nodes[0].run(&repeated("ZADD z", "# m#", 70));
    for step in 0..900 {
        let [node, other] = two_of(&mut nodes, &mut random);
        let (member, number) = (format!("m{}", random.u8(..4).pow(3) + random.u8(..2)), random.i8(..));
        match random.u8(..40) {
            0..=3 => _ = node.run(&format!("ZADD z {number} {member} {number} new{step}")),
            4..=19 => _ = node.run(&format!("ZINCRBY z {} {member}", f64::from(number) / 10.0)),
            20..=22 => _ = node.run(&format!("ZREM z {member}; EXPIRE z 1000")),
            23 if step % 4 == 0 => _ = node.run("ZREMRANGEBYRANK z 3 -3"),
            // After a join, the log no longer has all events.
            24 if step > 700 => node.join(other),
            _ if other.db.keys.replica(0).since(&node.version()).is_some() => node.receive(other),
            _ => node.join(other),
        }
        // A copy has no ranks and no sums, and computes them from the facts.
        let Some(entry) = node.db.keys.get(b"z").cloned() else { continue };
        let (kept, computed) = (node.db.keys.ranks(b"z").unwrap(), entry.view().ranked().unwrap().ranks());
        assert!(kept.rows(0..kept.len()).eq(computed.rows(0..computed.len())), "step {step}");
    }
}

#[test]
fn a_large_string_reads_as_a_vector_of_bytes() {
    let (mut node, mut model, mut random) = (Node::new(), Vec::new(), fastrand::Rng::with_seed(2));
    for step in 0..400 {
        let bytes: Vec<u8> = (0..1 << random.u8(..12)).map(|_| random.u8(..)).collect();
        let at = match random.u8(..40) {
            0 => {
                model = bytes.repeat(5);
                node.call(&[b"SET", b"k", &model]);
                continue;
            }
            1..=12 => model.len(),
            _ => random.usize(..model.len() + 3_000),
        };
        let mut bytes = &bytes[..];
        if at == model.len() {
            node.call(&[b"APPEND", b"k", bytes]);
        } else if let [a, b, ..] = *bytes
            && step % 2 == 0
        {
            node.run(&format!(
                "BITFIELD k SET u16 {} {} INCRBY u8 #{} {b}",
                8 * at,
                u16::from(a) << 8,
                at + 1
            ));
            bytes = &bytes[..2];
        } else {
            node.call(&[b"SETRANGE", b"k", at.to_string().as_bytes(), bytes]);
        }
        model.resize(model.len().max(at + bytes.len()), 0);
        model[at..at + bytes.len()].copy_from_slice(bytes);
        let bit = random.usize(..8 * model.len());
        let (byte, mask) = (&mut model[bit / 8], 128 >> (bit % 8));
        assert_eq!(node.ask(&format!("SETBIT k {bit} 1")), u8::from(*byte & mask > 0).to_string());
        *byte |= mask;
        assert!(text_in(&node.run("GET k")) == model, "step {step}");
        let start = random.usize(..model.len());
        let part = &model[start..=random.usize(start..model.len())];
        let range = format!("{start} {}", start + part.len() - 1);
        assert!(text_in(&node.run(&format!("GETRANGE k {range}"))) == part, "step {step}");
        let ones: u32 = part.iter().map(|byte| byte.count_ones()).sum();
        assert_eq!(node.ask(&format!("BITCOUNT k {range}")), ones.to_string());
    }
    assert_eq!(node.ask("SETBIT far 999999 1; BITPOS far 1 3 -1 BIT"), "999999");
}

/// The table of `docs/redis.md` says the same.
#[test]
fn concurrent_writes_of_a_large_string_merge_by_pages() {
    let rows = [
        (["SETBIT k 0 1", "SETBIT k 9000 1"], "BITCOUNT k 0 2000", "2"),
        (["SETBIT k 0 1", "SETBIT k 1 1"], "BITCOUNT k 0 0", "2"),
        (["SETRANGE k 0 a", "SETRANGE k 1 b"], "BITPOS k 1", "9"),
        (["SETRANGE k 0 a", "SETRANGE k 2000 b"], "BITCOUNT k 0 2000", "6"),
        (["APPEND k aaa", "APPEND k b"], "GETRANGE k 5000 -1", "xb"),
        (["SET k a", "APPEND k b"], "GET k", "a"),
        (["APPEND k a", "SET k b"], "GET k", "b"),
        (["DEL k", "APPEND k b"], "DBSIZE", "0"),
        (["DEL k", "APPEND k b"], "APPEND k c; GET k", "c"),
        (["EXPIRE k 100", "APPEND k b"], "PERSIST k", "1"),
    ];
    for (commands, read, answer) in rows {
        let [mut one, mut other] = [Node::new(), Node::new()];
        one.run("SETRANGE k 5000 x");
        other.receive(&one);
        let now = one.db.keys.now();
        for (node, later) in [(&mut one, 0), (&mut other, 1)] {
            node.db.keys.set_now(now + 10 + later as u64);
            node.run(commands[later]);
        }
        one.receive(&other);
        other.receive(&one);
        for node in [&mut one, &mut other] {
            node.db.keys.assert_invariants();
            assert_eq!(node.ask(read), answer, "{commands:?}");
        }
    }
}

#[test]
fn concurrent_appends_never_mix() {
    let (mut nodes, mut random) = ([(); 3].map(|()| Node::new()), fastrand::Rng::with_seed(3));
    // Each record is its length in units of 32 bytes, repeated. Some end with a page.
    nodes[0].call(&[b"SET", b"k", &[160; 160 * 32]]);
    for step in 0..300 {
        let now = nodes[0].db.keys.now() + 1;
        nodes.iter_mut().for_each(|node| node.db.keys.set_now(now));
        let [node, other] = two_of(&mut nodes, &mut random);
        if !node.db.keys.has(b"k") || random.u8(..5) == 0 {
            node.receive(other);
        } else {
            let units = 4 * random.u8(1..14);
            node.call(&[b"APPEND", b"k", &vec![units; 32 * usize::from(units)]]);
        }
        let text = node.db.keys.text(b"k").unwrap().unwrap_or_default();
        let mut rest = &*text;
        while let Some(&units) = rest.first() {
            let record = rest.split_off(..32 * usize::from(units));
            assert!(units > 0 && record == Some(&vec![units; 32 * usize::from(units)]), "step {step}");
        }
    }
}

#[test]
fn a_watch_of_a_large_key_ends_with_its_next_change() {
    let (mut node, mut other) = (Node::new(), Node::new());
    node.run(&repeated("SADD set", "m#", 100));
    other.receive(&node);
    for (command, is_remote, answer) in [
        ("SADD another x", true, "PONG"),
        ("SREM set absent", false, "PONG"),
        ("SREM set m1", false, "*-1"),
        ("SREM set m2", true, "*-1"),
        ("EXPIRE set 100", true, "*-1"),
        ("FLUSHALL", false, "*-1"),
    ] {
        node.run("WATCH set");
        if is_remote {
            other.run(command);
            node.receive(&other);
        } else {
            node.run(command);
        }
        assert_eq!(node.ask("MULTI; PING; EXEC"), answer, "{command}");
    }
}

#[test]
fn databases_are_apart_on_all_nodes() {
    let [mut here, mut there] = [Node::new(), Node::new()];
    here.call(&[b"SET", b"\xff\x01k", b"binary"]);
    here.run("RPUSH k job; MULTI; SELECT 1; SET k page EX 100; SELECT 15; SET k last; EXEC");
    there.receive(&here);
    assert_eq!(there.ask("SELECT 1; KEYS *"), "k");
    assert_eq!([there.ask("GET k"), there.ask("RANDOMKEY"), there.ask("SCAN 0")], ["page", "k", "0 k"]);
    assert_eq!([there.ask("MOVE k 15"), there.ask("COPY k k DB 2"), there.ask("FLUSHDB")], ["0", "1", "OK"]);
    here.receive(&there);
    assert!(here.ask("INFO keyspace").ends_with(
        "db0:keys=2,expires=0,avg_ttl=0 db2:keys=1,expires=1,avg_ttl=0 db15:keys=1,expires=0,avg_ttl=0 "
    ));
    assert_eq!(here.ask("SWAPDB 0 15; BLPOP k 0"), "k job");
    assert_eq!(here.call(&[b"KEYS", b"*"]), b"*1\r\n$3\r\n\xff\x01k\r\n");
    here.db.keys.assert_invariants();
}

#[test]
fn a_large_flush_leaves_the_other_databases() {
    let mut node = Node::new();
    node.run(&format!("SET queue 1; SELECT 1; {}", repeated("MSET", "# x", 5_000)));
    node.db.keys.allow_parts();
    node.run("FLUSHDB");
    assert_eq!(node.db.keys.take_unfinished().len(), 1);
    node.run("SET new 1");
    while node.db.keys.is_removing() {
        assert_eq!([node.ask("SELECT 0; KEYS *"), node.ask("SELECT 1; KEYS *")], ["queue", "new"]);
        node.db.resume();
    }
    assert_eq!(node.db.keys.stored(), 2);
}

#[test]
fn the_databases_of_a_flush_share_one_step() {
    let mut node = Node::new();
    node.run(&format!("{0}; SELECT 1; {0}; SELECT 2; SET small 1", repeated("MSET", "# x", 3_000)));
    node.db.keys.allow_parts();
    node.run("FLUSHALL");
    assert_eq!((node.db.keys.len(), node.db.keys.stored()), (0, 3_000));
}

#[test]
fn a_scan_ends_although_ascending_names_are_replaced_faster() {
    for (scan, add, remove) in [("SCAN", "INCR ", "DEL "), ("SSCAN k", "SADD k ", "SREM k ")] {
        let (mut node, mut names, mut cursor) = (Node::new(), 100_000..100_500, "0".to_owned());
        names.clone().for_each(|name| _ = node.run(&format!("{add}{name}")));
        node.run(&format!("{add}user"));
        let last = (0..300).find_map(|_| {
            let page = node.ask(&format!("{scan} {cursor}"));
            let mut words = page.split(' ');
            cursor = words.next()?.into();
            for _ in 0..2 * words.count().max(5) {
                node.run(&format!("{remove}{}; {add}{}", names.start, names.end));
                names = names.start + 1..names.end + 1;
                assert!(names.end < 200_000, "{scan} does not end");
            }
            (cursor == "0").then_some(page)
        });
        assert!(last.is_some_and(|page| page.ends_with("user")), "{scan}");
    }
}
