//! Histories of the strong keyspace under the faults of [`crate::chaos`]. The program that `PORCUPINE` names
//! judges them: see `xtask/porcupine`.
//!
//! | key | requests |
//! |---|---|
//! | `register` | `SET`, `GET`, and compare-and-set with `WATCH`; also over HTTP |
//! | `counter` | `INCR`, `GET`; also over HTTP |
//! | `pair` | a transaction that increments one key and decrements another; `MGET` of both |
//! | `lock` | `SET NX PX`, a script that releases it, `GET` |
//! | `queue` | `RPUSH`, `LPOP`, `BLPOP`, `LLEN` |

mod request;

use std::fs::{self, File};
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::time::Duration;
use std::{env, io, thread};

use fastrand::Rng;
use serde_json::Value;

use self::request::{Action, LEASE, Request};
use crate::chaos::{disturb, run_seeds, seed};
use crate::client::{Client, Connection, PASSWORD, REDIS, STRONG};
use crate::cluster::{Cluster, Layout, program, url};
use crate::fault::Fault;
use crate::sandbox::{eventually, isolated, now, report, shell, variable};

const KINDS: [&str; 5] = ["register", "counter", "pair", "lock", "queue"];
/// The number of requests after which the clients turn to new keys. The search is fast for short histories.
const GENERATION: i64 = 1_000;
/// The timeout of a request, in milliseconds.
const WAIT: u64 = 1_500;
const UNLOCK: &str = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end";

#[test]
fn seeds() {
    let Some(seed) = seed() else { return run_seeds("strong", 3) };
    let rng = &mut Rng::with_seed(seed);
    let mut cluster = start(if seed % 4 == 3 { 5 } else { 3 }, rng.u64(..));
    let end = now() + Duration::from_secs(variable("REJOIN_SECONDS", 15));
    let history = record(cluster.layout, STRONG, || {
        let mut next = seed % 3;
        while now() < end {
            disturb(&mut cluster, rng, next);
            thread::sleep(Duration::from_millis(rng.u64(500..3_000)));
            next = rng.u64(..12);
        }
    });
    let answered = history.iter().filter(|request| request.end.is_some()).count();
    report("strong requests with an answer", answered);
    report("strong requests that may be done", history.len() - answered);
    for kind in KINDS {
        let is_found = |request: &&Request| request.key.starts_with(kind) && request.answer.is_some();
        assert!(history.iter().filter(is_found).count() >= 20, "too few answers for a {kind}");
    }
    assert_eq!(judge(&history), Some(0), "see strong.jsonl");
    cluster.finish();
}

/// The control: the same clients and the same judge, on healthy nodes at `quorum`.
#[test]
fn the_eventual_port_is_not_linearizable() {
    isolated(|| {
        let cluster = start(3, 0);
        let history = record(cluster.layout, REDIS, || thread::sleep(Duration::from_secs(2)));
        assert_eq!(judge(&history), Some(1));
    });
}

#[test]
fn a_write_waits_for_the_fsync_of_a_majority() {
    isolated(|| {
        let mut cluster = start(3, 0);
        cluster.load.stop();
        [0, 1].into_iter().for_each(|node| Fault::SlowDisk(node).inject(&mut cluster));
        let mut client = Tester { node: 2, port: STRONG, connection: None, http: Client::new(2) };
        let mut write = || {
            let begun = now();
            client.redis(&["INCR n"]).map(|_| now().saturating_sub(begun)).map_err(|error| error.to_string())
        };
        // `strace` takes a moment to attach.
        thread::sleep(Duration::from_secs(2));
        let fastest = (0..4).map(|_| eventually(&mut write)).min().unwrap();
        assert!(fastest >= Duration::from_millis(300), "{fastest:?}");
    });
}

fn start(linked: usize, seed: u64) -> Cluster {
    let cluster = Cluster::start(Layout { linked, has_strong: true, ..Layout::default() }, seed);
    shell(&format!("'{}' strong init {} --password /run/password", program(), url(0)));
    cluster.await_voters();
    cluster
}

/// Returns the exit status of the judge.
fn judge(history: &[Request]) -> Option<i32> {
    let lines: Vec<String> = history.iter().map(|request| serde_json::to_string(request).unwrap()).collect();
    fs::write("strong.jsonl", lines.join("\n")).unwrap();
    let judge = env::var("PORCUPINE").expect("`cargo xtask cluster` names the judge");
    Command::new(judge).stdin(File::open("strong.jsonl").unwrap()).status().unwrap().code()
}

/// Runs three clients on each node while `faults` runs, and reads all keys afterwards.
fn record(layout: Layout, port: u16, faults: impl FnOnce()) -> Vec<Request> {
    /// Stops the clients, also after a panic.
    struct Stop<'a>(&'a AtomicBool);

    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Relaxed);
        }
    }

    let (is_over, numbers) = (&AtomicBool::new(false), &AtomicI64::new(1));
    let tester = move |node| Tester { node, port, connection: None, http: Client::new(node) };
    let pause = Duration::from_millis(variable("REJOIN_PAUSE_MS", 5));
    let mut history: Vec<Request> = thread::scope(|scope| {
        let work = move |node| {
            let (mut tester, mut history) = (tester(node), Vec::new());
            while !is_over.load(Relaxed) {
                tester.step(numbers.fetch_add(1, Relaxed), &mut history);
                thread::sleep(pause);
            }
            history
        };
        let clients: Vec<_> = (0..3 * layout.linked).map(|at| scope.spawn(move || work(at / 3))).collect();
        let stop = Stop(is_over);
        faults();
        drop(stop);
        clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
    });
    let mut reader = tester(0);
    for (generation, kind) in
        (0..=numbers.load(Relaxed) / GENERATION).flat_map(|it| KINDS.map(|kind| (it, kind)))
    {
        let key = format!("{kind}:{generation}");
        history.push(eventually(|| reader.ask(&key, read_of(kind)).ok_or(format!("{key} cannot be read"))));
    }
    history
}

fn read_of(kind: &str) -> Action {
    match kind {
        "lock" => Action::Owner,
        "queue" => Action::Length,
        _ => Action::Get,
    }
}

fn micros() -> i64 {
    now().as_micros().try_into().unwrap()
}

fn number(value: &Value) -> Option<i64> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())
}

/// A client of one node. It connects again after an error.
struct Tester {
    node: usize,
    port: u16,
    connection: Option<Connection>,
    http: Client,
}

impl Tester {
    /// Makes some random requests. No other step has the same number.
    fn step(&mut self, number: i64, history: &mut Vec<Request>) {
        let kind = KINDS[fastrand::usize(..KINDS.len())];
        // An older key shows a write that was lost long after its answer.
        let generation =
            if fastrand::u8(..50) == 0 { fastrand::i64(0..=number) } else { number } / GENERATION;
        let key = format!("{kind}:{generation}");
        let mut ask = |tester: &mut Self, action| {
            let request = tester.ask(&key, action);
            history.extend(request.clone());
            request?.answer
        };
        match (kind, fastrand::u8(..6)) {
            (_, 0 | 1) => _ = ask(self, read_of(kind)),
            ("register", 2 | 3) => _ = ask(self, Action::Set(number)),
            ("register", _) => {
                // A lost connection would take the watch with it.
                if self.redis(&[&format!("WATCH {key}")]).is_ok()
                    && let Some(old) = ask(self, Action::Get)
                    && self.connection.is_some()
                {
                    ask(self, Action::Swap(old, number));
                }
            }
            ("counter" | "pair", _) => _ = ask(self, Action::Increment),
            // Some owners crash, and leave their lock to expire.
            ("lock", _) => {
                if ask(self, Action::Lock(number)).is_some() && fastrand::u8(..20) > 0 {
                    ask(self, Action::Unlock(number));
                }
            }
            (_, 2 | 3) => _ = ask(self, Action::Push(number)),
            _ => _ = ask(self, Action::Pop),
        }
    }

    /// Returns `None` if the request has certainly had no effect.
    fn ask(&mut self, key: &str, action: Action) -> Option<Request> {
        let start = micros();
        let (end, answer) = match self.send(key, action) {
            Ok(answer) => (Some(micros()), answer),
            Err(error) => {
                let (error, is_read) =
                    (error.to_string(), matches!(action, Action::Get | Action::Owner | Action::Length));
                thread::sleep(Duration::from_millis(50));
                let is_refused = ["NOQUORUM nothing was done", "no_quorum", "no_group", "not connected"];
                assert!(!error.starts_with("ERR") && !error.starts_with("WRONGTYPE"), "{key}: {error}");
                if is_read || is_refused.iter().any(|words| error.starts_with(words)) {
                    return None;
                }
                (None, None)
            }
        };
        Some(Request { key: key.into(), action, start, end, answer })
    }

    fn send(&mut self, key: &str, action: Action) -> io::Result<Option<i64>> {
        let (is_pair, is_http) = (key.starts_with("pair"), self.port == STRONG && fastrand::u8(..4) == 0);
        let mut http = |method: &str, path: &str, body: &str| {
            let request = format!("{method} /v1/strong/{path}/{key}?timeout_ms={WAIT}");
            self.http.connect().map_err(|_| io::Error::other("not connected"))?;
            self.http.http(&request, body, &mut String::new()).map(|value| number(&value))
        };
        // No order explains the two halves of a pair if they differ.
        let whole = |pair: Value| {
            let [one, other] = [0, 1].map(|at| number(&pair[at]).unwrap_or(0));
            Some(if one == -other { one } else { -1 })
        };
        let holds = |answer: Value, number| {
            (!answer.is_null() && answer != Value::Array(Vec::new())).then_some(number)
        };
        Ok(match action {
            Action::Get if is_pair => whole(self.redis(&[&format!("MGET {key} {key}:minus")])?),
            Action::Increment if is_pair => whole(self.redis(&[
                "UNWATCH",
                "MULTI",
                &format!("INCR {key}"),
                &format!("DECR {key}:minus"),
                "EXEC",
            ])?),
            Action::Get if is_http => http("GET", "count", "")?,
            Action::Increment if is_http => http("POST", "count", "1")?,
            Action::Set(new) if is_http => http("PUT", "keys", &new.to_string())?.or(Some(new)),
            Action::Get => number(&self.redis(&[&format!("GET {key}")])?).or(Some(0)),
            Action::Increment => number(&self.redis(&[&format!("INCR {key}")])?),
            Action::Set(new) => holds(self.redis(&[&format!("SET {key} {new}")])?, new),
            Action::Swap(_, new) => holds(self.redis(&["MULTI", &format!("SET {key} {new}"), "EXEC"])?, new),
            // The node counts whole milliseconds, so the lease gets one more.
            Action::Lock(owner) => {
                holds(self.redis(&[&format!("SET {key} {owner} NX PX {}", LEASE / 1_000 + 1)])?, owner)
            }
            Action::Unlock(owner) => {
                holds(self.redis(&[&format!("EVAL \"{UNLOCK}\" 1 {key} {owner}")])?, owner)
            }
            Action::Owner => number(&self.redis(&[&format!("GET {key}")])?),
            Action::Push(item) => number(&self.redis(&[&format!("RPUSH {key} {item}")])?),
            Action::Pop if fastrand::u8(..4) == 0 => number(&self.redis(&[&format!("BLPOP {key} 0.02")])?[1]),
            Action::Pop => number(&self.redis(&[&format!("LPOP {key}")])?),
            Action::Length => number(&self.redis(&[&format!("LLEN {key}")])?),
        })
    }

    /// Sends commands in a pipeline, and returns the last answer.
    fn redis(&mut self, commands: &[&str]) -> io::Result<Value> {
        let connect = || {
            let mut connection = Connection::open(self.node, self.port)?;
            connection.send(&format!("AUTH {PASSWORD}\r\nREJOIN.CONSISTENCY quorum {WAIT}\r\n"))?;
            connection.answer().and_then(|_| connection.answer()).map(|_| connection)
        };
        let connection = self.connection.take().map_or_else(connect, Ok);
        let mut connection = connection.map_err(|_| io::Error::other("not connected"))?;
        connection.send(&(commands.join("\r\n") + "\r\n"))?;
        let answer = commands.iter().try_fold(Value::Null, |_, _| connection.answer())?;
        self.connection = Some(connection);
        Ok(answer)
    }
}
