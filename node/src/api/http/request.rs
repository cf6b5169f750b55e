//! Requests for a key or a part of its value. A batch consists of the same requests.
//!
//! | path | methods |
//! |---|---|
//! | `/v1/keys/{key}` | PUT, DELETE (GET is in `keys`) |
//! | `/v1/count/{key}` | GET, POST adds |
//! | `/v1/sets/{key}/{member}` | GET, PUT, DELETE |
//! | `/v1/hashes/{key}/{field}` | GET, PUT, DELETE |
//! | `/v1/sorted/{key}/{member}` | GET, PUT, POST adds to the score, DELETE |
//! | `/v1/lists/{key}` | GET, POST adds an item, DELETE takes one |
//!
//! The last name in a path may contain slashes. In an earlier name, a slash is written as `%2F`.

use std::collections::{HashMap, HashSet};

use rejoin::Version;

use super::ApiError;
use super::body::Content;
use super::request_parts::{End, Order, Params, names};
use super::values::text_of;
use crate::api::redis;
use crate::db::Db;
use crate::db::budget::{Lease, size_of_all};
use crate::keyspace::entry::decimal::{Decimal, float, integer};
use crate::keyspace::entry::{Kind, StringValue, delete, set};

#[derive(Debug)]
pub(super) struct Request {
    key: Vec<u8>,
    act: Act,
}

#[derive(Debug)]
enum Act {
    /// Sets the value. With a version, the write replaces only what the version covers.
    Put(StringValue, Option<Version>),
    Delete(Option<Version>),
    /// Runs a Redis command for a type of value. Both interfaces therefore agree on the meaning of
    /// each change.
    Run(Kind, Vec<Vec<u8>>, Shape),
}

/// The conversion of a command's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    Json,
    /// A number that the command returns as a text. A missing key counts as 0.
    Number,
    Flag,
    /// The answer is dropped.
    Nothing,
}

/// The outcome of a request: JSON, or `None` for an empty answer.
pub(super) type Outcome = Result<Option<String>, ApiError>;

const GET: &str = "GET";
const NO_NUMBER: &str = "ERR the value is not a number";

impl Request {
    /// Reads a request.
    pub(super) fn new(
        method: &str,
        path: &str,
        params: &Params,
        over: Option<Version>,
        content: Option<Content>,
    ) -> Result<Self, ApiError> {
        let resource = path.strip_prefix("/v1/").and_then(|path| path.split('/').next()).unwrap_or_default();
        let run = |kind, command: &str, names: Vec<Vec<u8>>, shape| {
            let args = [vec![command.as_bytes().to_vec()], names].concat();
            Ok(Request { key: args[1].clone(), act: Act::Run(kind, args, shape) })
        };
        if resource == "keys" {
            let [key] = names(path)?;
            let act = match method {
                "PUT" => Act::Put(value(content, params)?, over),
                "DELETE" => Act::Delete(over),
                _ => return Err(ApiError::wrong_method("GET, PUT, DELETE")),
            };
            return Ok(Request { key, act });
        }
        // `count` and `lists` have no parts, so everything after their name is the key.
        let is_whole = names::<2>(path).is_err() || ["count", "lists"].contains(&resource);
        if is_whole {
            let [key] = names(path)?;
            return match (resource, method) {
                ("count", GET) => run(Kind::Text, "get", vec![key], Shape::Number),
                ("count", "POST") => {
                    // Most counts are raised by 1, so the body may be missing.
                    let more = number(content, Some("1"))?;
                    // A fraction needs the other command, which also accepts decimal values.
                    let command = if integer(&more).is_some() { "incrby" } else { "incrbyfloat" };
                    run(Kind::Text, command, vec![key, more], Shape::Number)
                }
                ("count", _) => Err(ApiError::wrong_method("GET, POST")),
                ("sets", GET) => run(Kind::Set, "smembers", vec![key], Shape::Json),
                ("hashes", GET) => run(Kind::Hash, "hgetall", vec![key], Shape::Json),
                ("sorted", GET) => {
                    let command = if params.order == Order::Descending { "zrevrange" } else { "zrange" };
                    let args = vec![key, b"0".into(), last(params), b"withscores".into()];
                    run(Kind::Sorted, command, args, Shape::Json)
                }
                ("sets" | "hashes" | "sorted", _) => Err(ApiError::wrong_method(GET)),
                ("lists", GET) => {
                    run(Kind::List, "lrange", vec![key, b"0".into(), last(params)], Shape::Json)
                }
                ("lists", "POST") => {
                    let command = if params.at == End::Start { "lpush" } else { "rpush" };
                    run(Kind::List, command, vec![key, text(content)?], Shape::Json)
                }
                ("lists", "DELETE") => {
                    let command = if params.at == End::Start { "lpop" } else { "rpop" };
                    run(Kind::List, command, vec![key], Shape::Json)
                }
                ("lists", _) => Err(ApiError::wrong_method("GET, POST, DELETE")),
                _ => Err(ApiError::no_such_address()),
            };
        }
        let [key, name] = names(path)?;
        match (resource, method) {
            ("sets", GET) => run(Kind::Set, "sismember", vec![key, name], Shape::Flag),
            ("sets", "PUT") => run(Kind::Set, "sadd", vec![key, name], Shape::Nothing),
            ("sets", "DELETE") => run(Kind::Set, "srem", vec![key, name], Shape::Nothing),
            ("hashes", GET) => run(Kind::Hash, "hget", vec![key, name], Shape::Json),
            ("hashes", "PUT") => run(Kind::Hash, "hset", vec![key, name, text(content)?], Shape::Nothing),
            ("hashes", "DELETE") => run(Kind::Hash, "hdel", vec![key, name], Shape::Nothing),
            ("sorted", GET) => run(Kind::Sorted, "zscore", vec![key, name], Shape::Json),
            ("sorted", "PUT") => {
                run(Kind::Sorted, "zadd", vec![key, number(content, None)?, name], Shape::Nothing)
            }
            ("sorted", "POST") => {
                run(Kind::Sorted, "zincrby", vec![key, number(content, Some("1"))?, name], Shape::Json)
            }
            ("sorted", "DELETE") => run(Kind::Sorted, "zrem", vec![key, name], Shape::Nothing),
            ("sets" | "hashes", _) => Err(ApiError::wrong_method("GET, PUT, DELETE")),
            ("sorted", _) => Err(ApiError::wrong_method("GET, PUT, POST, DELETE")),
            _ => Err(ApiError::no_such_address()),
        }
    }
}

/// Returns the index of the last item or member to return; -1 stands for the end.
fn last(params: &Params) -> Vec<u8> {
    params.limit.map_or(-1, |limit| i64::try_from(limit.max(1) - 1).unwrap_or(-1)).to_string().into()
}

/// Returns the new value of a key, with the time until it expires.
fn value(content: Option<Content>, params: &Params) -> Result<StringValue, ApiError> {
    // Only the event loop knows the time of the node.
    let until = params.lifetime()?;
    Ok(match content {
        Some(Content::Json(json)) => text_of(&json, until),
        Some(Content::Bytes(bytes)) => StringValue::new(bytes, until).file(),
        None => return Err(ApiError::bad("no_body", "there is no value", "send it as the body")),
    })
}

/// Returns the text or number in the body.
fn text(content: Option<Content>) -> Result<Vec<u8>, ApiError> {
    match content {
        // `curl -T -` sends no JSON, and a text need not be quoted then.
        Some(Content::Bytes(bytes)) => return Ok(bytes),
        Some(Content::Json(json)) => match serde_json::from_str(json.get()) {
            Ok(serde_json::Value::String(text)) => return Ok(text.into_bytes()),
            Ok(serde_json::Value::Number(_) | serde_json::Value::Bool(_)) => return Ok(json.get().into()),
            _ => {}
        },
        None => {}
    }
    Err(ApiError::bad("no_text", "the body is not a text", "send a JSON string or number, or bytes"))
}

fn number(content: Option<Content>, usual: Option<&str>) -> Result<Vec<u8>, ApiError> {
    let is_empty = match &content {
        None => true,
        Some(Content::Bytes(bytes)) => bytes.is_empty(),
        Some(Content::Json(_)) => false,
    };
    if let Some(usual) = usual.filter(|_| is_empty) {
        return Ok(usual.into());
    }
    let text = text(content).ok().filter(|text| float(text).is_some_and(f64::is_finite));
    text.ok_or_else(|| ApiError::bad("no_number", "the body is not a number", "send a number, such as 5"))
}

/// Carries out all of the requests, or none. Returns the outcome of each, which the lease covers.
pub(super) fn execute(
    db: &mut Db,
    requests: &[Request],
    lease: &mut Lease,
) -> Result<Vec<Option<String>>, ApiError> {
    for request in requests {
        // A full disk or memory refuses the whole batch, before any part of it is written.
        redis::may_run(db, request.command()).map_err(|problem| ApiError::of_command(&problem))?;
    }
    db.claim(|_| requests.iter().map(Request::added_bytes).sum()).map_err(ApiError::of_command)?;
    // Transactions of several shards cannot be rolled back. So each request is checked against the
    // values that the earlier ones will have left, and only then is anything written.
    let mut checked = Checked { db, values: HashMap::new(), written: HashSet::new() };
    for (at, request) in requests.iter().enumerate() {
        let outcome = checked.check(request);
        outcome.map_err(|problem| {
            // Only a batch needs the number of the wrong request.
            if requests.len() > 1 { problem.in_place(&format!("request {}", at + 1)) } else { problem }
        })?;
    }
    // A read that finds no memory must not stop the writes after it.
    let outcomes: Vec<Outcome> = requests.iter().map(|request| request.run(db, lease)).collect();
    let has_writes = requests.iter().any(|request| !redis::is_read(request.command()));
    outcomes.into_iter().collect::<Result<_, _>>().map_err(|problem| {
        if !has_writes || !lease.is_short() {
            return problem;
        }
        let message = "the batch was carried out, but its answer is too long";
        ApiError::new(
            axum::http::StatusCode::INSUFFICIENT_STORAGE,
            "too_long",
            message,
            "read the keys one by one",
        )
    })
}

/// The values that the keys will have after the requests that were checked so far.
struct Checked<'a> {
    db: &'a Db,
    values: HashMap<Vec<u8>, Option<Found>>,
    /// The keys that these requests write to. No token from before the batch covers that.
    written: HashSet<Vec<u8>>,
}

#[derive(Clone, Debug)]
enum Found {
    Text(Vec<u8>),
    Other(Kind),
}

impl Found {
    /// Returns a short text that is the same number, or none. The check needs no more.
    fn text(text: &[u8]) -> Self {
        let shortened = || float(text).map(|number| format!("{number:e}").into_bytes()).unwrap_or_default();
        Found::Text(if text.len() <= 100 { text.to_vec() } else { shortened() })
    }
}

impl Checked<'_> {
    fn value(&self, key: &[u8]) -> Option<Found> {
        if let Some(value) = self.values.get(key) {
            return value.clone();
        }
        let view = self.db.keys.get(key)?.view();
        let text = view.read().map(|text| Found::text(&text));
        text.or_else(|| view.kind().map(Found::Other))
    }

    fn check(&mut self, request: &Request) -> Result<(), ApiError> {
        let value = match &request.act {
            Act::Put(text, over) => {
                self.check_token(&request.key, over.as_ref())?;
                Some(Found::text(&text.bytes))
            }
            Act::Delete(over) => {
                self.check_token(&request.key, over.as_ref())?;
                // A text that the token does not cover stays.
                let is_stale = |over: &Version| !over.covers(&self.db.keys.token(&request.key));
                self.value(&request.key)
                    .filter(|_| over.as_ref().is_some_and(is_stale))
                    .map(|_| Found::text(b""))
            }
            Act::Run(kind, args, _) => match (self.value(&request.key), kind) {
                // A missing count is 0, so it becomes the number that is added. A read leaves it missing.
                (None, Kind::Text) => args.get(2).cloned().map(Found::Text),
                (Some(Found::Text(text)), Kind::Text) => match args.get(2) {
                    Some(more) => Some(Found::Text(sum(&text, more)?)),
                    None if float(&text).is_some_and(f64::is_finite) => Some(Found::Text(text)),
                    None => return Err(ApiError::of_command(NO_NUMBER)),
                },
                (None, kind) => Some(Found::Other(*kind)).filter(|_| creates(&args[0])),
                (Some(Found::Other(found)), kind) if found == *kind => Some(Found::Other(found)),
                _ => return Err(ApiError::of_command(crate::keyspace::WRONG_TYPE)),
            },
        };
        self.values.insert(request.key.clone(), value);
        self.written.extend((!redis::is_read(request.command())).then(|| request.key.clone()));
        Ok(())
    }

    /// Checks that a write with a token is possible. Of a number that was added to, no part can be
    /// replaced, so such a value must be unchanged.
    fn check_token(&self, key: &[u8], over: Option<&Version>) -> Result<(), ApiError> {
        let Some(over) = over else { return Ok(()) };
        // Plain texts can always be replaced in part: a later text stays as a sibling.
        let is_plain = self.db.keys.get(key).is_none_or(|entry| entry.more.get().is_none());
        if !self.written.contains(key) && (is_plain || over.covers(&self.db.keys.token(key))) {
            return Ok(());
        }
        Err(ApiError::new(
            axum::http::StatusCode::PRECONDITION_FAILED,
            "stale",
            "the key has changed since the ETag was sent",
            "read the key again",
        ))
    }
}

/// Returns true if a command creates a missing key. The others read or remove.
fn creates(command: &[u8]) -> bool {
    [&b"sadd"[..], b"hset", b"lpush", b"rpush", b"zadd", b"zincrby"].contains(&command)
}

/// Returns the sum of two numbers, or the error that the command would return.
fn sum(text: &[u8], more: &[u8]) -> Result<Vec<u8>, ApiError> {
    let impossible = |message: &str| Err(ApiError::of_command(&format!("ERR {message}")));
    if let Some(more) = integer(more) {
        // `INCRBY` refuses decimal numbers, as in Redis.
        let Some(old) = integer(text) else { return impossible("the value is not an integer") };
        return match old.checked_add(more) {
            Some(sum) => Ok(sum.to_string().into()),
            None => impossible("the sum would be too large"),
        };
    }
    match (float(text), float(more)) {
        (Some(old), Some(more)) if (old + more).is_finite() => {
            // The sum of decimal numbers is exact, and a float may round it to an integer.
            let exact =
                Decimal::parse(text).zip(Decimal::of(more)).and_then(|(old, more)| old.checked_add(more));
            Ok(exact.map_or_else(|| format!("{:e}", old + more), |sum| sum.to_string()).into())
        }
        (Some(_), _) => impossible("the sum would be too large"),
        _ => impossible("the value is not a number"),
    }
}

impl Request {
    /// Returns the name of the Redis command that does the same.
    fn command(&self) -> &[u8] {
        match &self.act {
            Act::Put(..) => b"set",
            Act::Delete(_) => b"del",
            Act::Run(_, args, _) => &args[0],
        }
    }

    /// Returns the estimated size of the data that the request adds.
    fn added_bytes(&self) -> usize {
        match &self.act {
            Act::Put(text, _) => size_of_all([&self.key[..], &text.bytes]),
            Act::Run(_, args, _) if creates(&args[0]) => size_of_all(args),
            Act::Run(..) | Act::Delete(_) => 0,
        }
    }

    /// Returns a request that resets the same counters as a write of a text to a key.
    pub(super) fn like_set(key: &[u8]) -> Self {
        Request {
            key: key.into(),
            act: Act::Put(StringValue::new(&b""[..], crate::keyspace::entry::NEVER), None),
        }
    }

    /// Returns true if the request would reset a counter before the node has caught up.
    pub(super) fn would_reset(&self, db: &Db) -> bool {
        match &self.act {
            _ if db.own_writers().is_none() => false,
            Act::Run(_, args, _) => {
                redis::would_reset(db, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())
            }
            _ => redis::would_reset(db, &[self.command(), &self.key]),
        }
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    fn run(&self, db: &mut Db, lease: &mut Lease) -> Outcome {
        let key = &self.key[..];
        match &self.act {
            Act::Put(text, over) => {
                let text = text.clone().counted_from(db.keys.now);
                let written = db.keys.write_over(key, over.as_ref(), |entry| set(entry, text));
                written.map_err(|error| ApiError::of_command(&error))?;
                db.notify(b'$', "set", key);
                Ok(None)
            }
            Act::Delete(over) => {
                if db.keys.has(key) {
                    let written = db.keys.write_over(key, over.as_ref(), delete);
                    written.map_err(|error| ApiError::of_command(&error))?;
                    db.notify(b'g', "del", key);
                }
                Ok(None)
            }
            Act::Run(_, args, shape) => {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                let json = redis::run(db, &args, lease).map_err(|error| ApiError::of_command(&error))?;
                Ok(match shape {
                    Shape::Json => Some(json),
                    // A count that was never written is 0.
                    Shape::Number if json == "null" => Some("0".into()),
                    Shape::Number => {
                        let text = json.trim_matches('"');
                        // The key may hold a text that is not a number.
                        float(text.as_bytes())
                            .filter(|number| number.is_finite())
                            .ok_or_else(|| ApiError::of_command(NO_NUMBER))?;
                        Some(text.into())
                    }
                    Shape::Flag => Some((json == "1").to_string()),
                    Shape::Nothing => None,
                })
            }
        }
    }
}
