//! Clients that use the store as applications do, in pipelines and at a high rate.
//!
//! Each node has one client, so a node that hangs holds up no other. A client borrows a hash tag for
//! each pipeline, so the requests for a key never overlap, although they go to different nodes.
//! Each key is in use for some seconds. It is then left alone, so that damage stays until the end.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use std::{io, thread};

use fastrand::Rng;
use serde_json::Value;

use crate::client::{Connection, PASSWORD, REDIS, WAIT, error_in, is_refusal};
use crate::load::Shared;
use crate::promises::{Access, Action, Answer, Entry, Key, NEVER, Pattern, Request, Session};
use crate::sandbox::{from_unix, now};

/// The requests per second that a run of a campaign must average, pauses and faults included. The reads that
/// surround a request for the checker do not count.
const MIN_RATE: u128 = 1_000;
/// The requests per second that the clients aim at. They catch up after a fault.
const RATE: u128 = 1_100;
const PIPELINE: usize = 48;
/// Longer than the 5 seconds for which a node may hold a request before it refuses it.
const TIMEOUT: Duration = Duration::from_secs(7);
/// The longest time to live that ends within a run.
pub(crate) const MAX_SHORT_TTL: Duration = Duration::from_millis(2_500);

/// Runs the client of a node until the load stops. It pauses for up to `pause` milliseconds between
/// pipelines.
pub(crate) fn run(shared: &Mutex<Shared>, mut rng: Rng, node: usize, pause: u64) {
    let shared = || shared.lock().unwrap();
    let (mut connection, mut unlimited) = (None, Vec::new());
    loop {
        thread::sleep(Duration::from_millis(rng.u64(5..pause)));
        let (tag, disk, len) = {
            let mut shared = shared();
            if !shared.is_running {
                return;
            }
            if shared.ledger.rate() >= RATE || shared.misdated == Some(node) || shared.is_overloaded() {
                continue;
            }
            let at = rng.usize(..shared.idle_tags.len());
            // Longer pipelines take less CPU time for each request, so even a busy machine catches up.
            let len = if shared.ledger.rate() < MIN_RATE { 4 * PIPELINE } else { PIPELINE };
            (shared.idle_tags.swap_remove(at), (node, shared.disks[node]), len)
        };
        // A rate limiter sends EXPIRE only once it has seen that INCR has created the key.
        let mut steps: Vec<_> =
            unlimited.drain(..).map(|key| (key, Action::Expire(short(&mut rng)))).collect();
        let is_quorum = steps.is_empty() && rng.u8(..3) > 0;
        steps.extend((0..len).map(|_| {
            let key = key(&mut rng, tag, node, is_quorum);
            (key, action(&mut rng, key.pattern, !shared().ledger.requests.contains_key(&key)))
        }));

        let start = now();
        let answers = send(&mut connection, node, &steps, is_quorum);
        let time = start..now();
        let mut shared = shared();
        for ((key, action), answer) in steps.into_iter().zip(answers) {
            let request = Request { action, disk, is_quorum, time: time.clone(), answer };
            unlimited.extend((key.pattern == Pattern::Limiter && request.has_created()).then_some(key));
            shared.ledger.record(key, request);
        }
        shared.idle_tags.push(tag);
    }
}

fn short(rng: &mut Rng) -> Duration {
    MAX_SHORT_TTL.mul_f64(0.2 + 0.8 * rng.f64())
}

fn key(rng: &mut Rng, tag: usize, node: usize, is_quorum: bool) -> Key {
    let is_hash = rng.bool();
    let session = |access| Pattern::Session(Session { is_hash, access });
    // The pattern, the number of its keys that are in use, and the milliseconds until the next one.
    let (pattern, window, period) = match (is_quorum, rng.u8(..10)) {
        (_, 0 | 1) => (Pattern::Counter, 8, 1_000),
        (true, _) => (session(Access::Quorum), 20, 150),
        (false, 2 | 3) => (session(Access::Pinned(node)), 3, 1_000),
        (false, 4 | 5) => (session(Access::Any), 4, 750),
        (false, 6..9) => (Pattern::Limiter, 8, 300),
        (false, _) => (Pattern::Stock, 2, 2_000),
    };
    Key { tag, pattern, number: now().as_millis() / period + rng.u128(..window) }
}

fn action(rng: &mut Rng, pattern: Pattern, is_new: bool) -> Action {
    let ttl = if is_new || rng.bool() { short(rng) } else { Duration::from_secs(3_600) };
    let (field, value) = (rng.char('a'..='c'), rng.u32(..));
    // A session begins with a short life, and is mostly prolonged: a new value would hide a lost one.
    match (pattern, rng.u8(..20)) {
        (Pattern::Session(_), dice) if is_new || dice < 2 => Action::Write { field, value, ttl: Some(ttl) },
        (Pattern::Session(_), 2..5) => Action::Write { field, value, ttl: None },
        (Pattern::Session(_), 5..14) => Action::Expire(ttl),
        (Pattern::Session(_), 14..17) => Action::Persist,
        (Pattern::Session(_), 17 | 18) => Action::Delete,
        (Pattern::Session(_), _) => Action::Read,
        (Pattern::Counter, 0) if rng.bool() => Action::Delete,
        (Pattern::Counter, 0) => Action::Drain,
        (Pattern::Stock, 0..4) => Action::Add(rng.i64(1..10)),
        (Pattern::Stock, _) => Action::Sell(rng.i64(1..4)),
        (Pattern::Limiter | Pattern::Counter, _) => Action::Add(1),
    }
}

/// Returns the commands of a request. They run in one transaction.
fn commands(key: Key, action: Action) -> Vec<String> {
    let is_hash = matches!(key.pattern, Pattern::Session(Session { is_hash: true, .. }));
    let read = [format!("{} {key}", if is_hash { "HGETALL" } else { "GET" }), format!("PEXPIRETIME {key}")];
    let expire = |ttl: Duration| format!("PEXPIRE {key} {}", ttl.as_millis());
    let commands = match (key.pattern, action) {
        (Pattern::Stock, Action::Read) => vec![format!("REJOIN.BOUNDED GET {key}")],
        (Pattern::Stock, Action::Add(units)) => vec![format!("REJOIN.BOUNDED INCRBY {key} {units}")],
        (_, Action::Sell(units)) => vec![format!("REJOIN.BOUNDED DECRBY {key} {units}")],
        (Pattern::Counter, Action::Delete) => vec![format!("GET {key}"), format!("DEL {key}")],
        (_, Action::Read) => return read.into(),
        (_, Action::Add(amount)) => vec![format!("INCRBY {key} {amount}")],
        (_, Action::Drain) => vec![format!("GETDEL {key}")],
        (_, Action::Write { field, value, ttl }) => match ttl {
            _ if is_hash => {
                [format!("HSET {key} {field} {value}")].into_iter().chain(ttl.map(expire)).collect()
            }
            Some(ttl) => vec![format!("SET {key} {value} PX {}", ttl.as_millis())],
            None => vec![format!("SET {key} {value} KEEPTTL")],
        },
        (_, Action::Expire(ttl)) => vec![expire(ttl)],
        (_, Action::Persist) => vec![format!("PERSIST {key}")],
        (_, Action::Delete) => vec![format!("DEL {key}")],
    };
    if matches!(key.pattern, Pattern::Session(_)) { [&read, &commands[..], &read].concat() } else { commands }
}

/// Sends requests in a pipeline, and returns an answer for each.
pub(crate) fn send(
    connection: &mut Option<Connection>,
    node: usize,
    steps: &[(Key, Action)],
    is_quorum: bool,
) -> Vec<Answer> {
    let Ok(mut open) = connection.take().map_or_else(|| Connection::with_timeout(node, REDIS, TIMEOUT), Ok)
    else {
        return vec![Answer::Refused("connection".into()); steps.len()];
    };
    let commands: Vec<_> = steps.iter().map(|(key, action)| commands(*key, *action)).collect();
    // A quorum takes two round trips for each transaction, so its requests share one.
    let transactions = if is_quorum { &vec![commands.concat()] } else { &commands };
    let mut replies = Vec::new();
    if exchange(&mut open, transactions, is_quorum, &mut replies).is_ok() {
        *connection = Some(open);
    }
    let mut replies = &replies[..];
    let answer = |((key, action), commands): (&(Key, Action), &Vec<String>)| {
        replies.split_off(..commands.len()).map_or(Answer::Unknown, |replies| answer(*key, *action, replies))
    };
    steps.iter().zip(&commands).map(answer).collect()
}

/// Collects a reply for each command, until the connection fails.
fn exchange(
    connection: &mut Connection,
    transactions: &[Vec<String>],
    is_quorum: bool,
    replies: &mut Vec<Value>,
) -> io::Result<()> {
    let level = if is_quorum { "quorum" } else { "one" };
    let text = transactions.iter().map(|commands| match &commands[..] {
        [command] => format!("{command}\r\n"),
        _ => format!("MULTI\r\n{}\r\nEXEC\r\n", commands.join("\r\n")),
    });
    connection.send(&format!(
        "AUTH {PASSWORD}\r\nREJOIN.CONSISTENCY {level} {WAIT}\r\n{}",
        text.collect::<String>()
    ))?;
    (0..2).try_for_each(|_| connection.answer().map(drop))?;
    for commands in transactions {
        if commands.len() == 1 {
            replies.push(connection.reply()?);
            continue;
        }
        connection.answer()?;
        commands.iter().try_for_each(|_| connection.reply().map(drop))?;
        match connection.reply()? {
            Value::Array(each) => replies.extend(each),
            error => replies.extend(vec![error; commands.len()]),
        }
    }
    Ok(())
}

fn answer(key: Key, action: Action, replies: &[Value]) -> Answer {
    if let Some(error) = replies.iter().find_map(error_in) {
        let is_refused = replies.iter().all(|reply| error_in(reply).is_some_and(is_refusal));
        let code = error.split(' ').next().unwrap();
        return if is_refused { Answer::Refused(code.into()) } else { Answer::Unknown };
    }
    let number = |reply: &Value| reply.as_str().map_or(0, |text| text.parse().unwrap());
    let entry = |replies: &[Value]| {
        let fields = match &replies[0] {
            Value::Null => BTreeMap::new(),
            Value::Array(pairs) => pairs
                .chunks(2)
                .map(|pair| (pair[0].as_str().unwrap().parse().unwrap(), number(&pair[1])))
                .collect(),
            text => [(Entry::TEXT, number(text))].into(),
        };
        Entry { fields, deadline: u64::try_from(number(&replies[1])).map_or(NEVER, from_unix) }
    };
    match (key.pattern, action) {
        (Pattern::Stock, _) => Answer::Stock { count: number(&replies[0][0]), here: number(&replies[0][1]) },
        (Pattern::Session(_), _) | (_, Action::Read) => {
            Answer::Entry { before: entry(replies), after: entry(&replies[replies.len() - 2..]) }
        }
        _ => Answer::Number(number(&replies[0])),
    }
}
