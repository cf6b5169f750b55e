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

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use axum::http::StatusCode;
use percent_encoding::percent_decode_str;
use rejoin::Version;
use serde::de::IgnoredAny;

use super::ApiError;
use super::body::Content;
use super::params::{self, Order, Params};
use super::values::{
    self, array, fitting, fitting_value, json_of_collection, quoted, quoted_len, raw, text_of, to_store,
};
use crate::cluster::catch_up::Effect;
use crate::db::Db;
use crate::db::budget::{Lease, size_of_all};
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::database::Database;
use crate::keyspace::entry::decimal::{float, integer, respelled};
use crate::keyspace::entry::{Kind, NEVER, Number, StringValue, Value};
use crate::keyspace::ranks::Row;
use crate::keyspace::types::list::End;
use crate::keyspace::types::zset::Condition;

/// The largest size of a key, in bytes.
pub(super) const MAX_KEY_BYTES: usize = 1 << 10;
/// The number of siblings from which on a stale `If-Match` fails. Each write visits them all.
const MAX_SIBLINGS: usize = 100;

pub(super) struct Request {
    key: Vec<u8>,
    /// The member or the field; empty if the request is for the whole value.
    part: Vec<u8>,
    act: Act,
}

enum Act {
    /// Sets the value. With a version, the write replaces only what the version covers.
    Put(StringValue, Option<Version>),
    Delete(Option<Version>),
    Count,
    /// Adds a number, as it was written: an integer, or a decimal one.
    Increment(Vec<u8>),
    /// Reads a whole set or hash.
    All(Kind),
    /// Reads, or removes, a member or a field.
    Get(Kind),
    Remove(Kind),
    AddMember,
    SetField(Vec<u8>),
    /// Reads at most so many members, in the order of their scores.
    Ranks(Order, usize),
    SetScore(f64),
    IncrementScore(f64),
    /// Reads at most so many items.
    Items(usize),
    Push(End, Vec<u8>),
    Pop(End),
}

impl Act {
    /// Returns the type that the key must have, if it exists.
    fn kind(&self) -> Kind {
        match self {
            Act::Put(..) | Act::Delete(_) | Act::Count | Act::Increment(_) => Kind::Text,
            Act::All(kind) | Act::Get(kind) | Act::Remove(kind) => *kind,
            Act::AddMember => Kind::Set,
            Act::SetField(_) => Kind::Hash,
            Act::Ranks(..) | Act::SetScore(_) | Act::IncrementScore(_) => Kind::Sorted,
            Act::Items(_) | Act::Push(..) | Act::Pop(_) => Kind::List,
        }
    }

    fn is_write(&self) -> bool {
        !matches!(self, Act::Count | Act::All(_) | Act::Get(_) | Act::Ranks(..) | Act::Items(_))
    }

    /// Returns true if this creates a missing key.
    fn adds_data(&self) -> bool {
        self.is_write() && !matches!(self, Act::Delete(_) | Act::Remove(_) | Act::Pop(_))
    }
}

const GET: &str = "GET";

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
        // These have no parts, so everything after their name is the key.
        let parts = if ["keys", "count", "lists"].contains(&resource) { None } else { names(path).ok() };
        let has_part = parts.is_some();
        let [key, part] = parts.map_or_else(|| names(path).map(|[key]| [key, Vec::new()]), Ok)?;
        let limit = params.limit.map_or(usize::MAX, |limit| limit.max(1));
        let end = if params.at == params::End::Start { End::Left } else { End::Right };
        let score = |text: Vec<u8>| float(&text).unwrap_or_default();
        if params.expires.is_some() && (resource, method) != ("keys", "PUT") {
            let help = "use EXPIRE on the Redis port";
            return Err(ApiError::bad("wrong_parameter", "only PUT /v1/keys/{key} takes `expires`", help));
        }
        if over.is_some() && resource != "keys" && method != GET {
            let help = "use a strong key for a compare-and-set";
            return Err(ApiError::bad("wrong_token", "If-Match: only /v1/keys/{key} takes it", help));
        }
        let act = match (resource, has_part, method) {
            ("keys", _, "PUT") => Act::Put(value(content, params)?, over),
            ("keys", _, "DELETE") => Act::Delete(over),
            ("count", _, GET) => Act::Count,
            // Most counts are raised by 1, so the body may be missing.
            ("count", _, "POST") => Act::Increment(number(content, Some("1"))?),
            ("sets", false, GET) => Act::All(Kind::Set),
            ("sets", true, GET) => Act::Get(Kind::Set),
            ("sets", true, "PUT") => Act::AddMember,
            ("sets", true, "DELETE") => Act::Remove(Kind::Set),
            ("hashes", false, GET) => Act::All(Kind::Hash),
            ("hashes", true, GET) => Act::Get(Kind::Hash),
            ("hashes", true, "PUT") => Act::SetField(text(content)?),
            ("hashes", true, "DELETE") => Act::Remove(Kind::Hash),
            ("sorted", false, GET) => Act::Ranks(params.order, limit),
            ("sorted", true, GET) => Act::Get(Kind::Sorted),
            ("sorted", true, "PUT") => Act::SetScore(score(number(content, None)?)),
            ("sorted", true, "POST") => Act::IncrementScore(score(number(content, Some("1"))?)),
            ("sorted", true, "DELETE") => Act::Remove(Kind::Sorted),
            ("lists", _, GET) => Act::Items(limit),
            ("lists", _, "POST") => Act::Push(end, text(content)?),
            ("lists", _, "DELETE") => Act::Pop(end),
            // Only a batch comes this way.
            ("keys", _, GET) => {
                let help = "read it in a request of its own, whose answer has its type and its ETag";
                return Err(ApiError::bad("not_in_batch", "a batch cannot read /v1/keys/{key}", help));
            }
            ("sets" | "hashes" | "sorted", false, _) => return Err(ApiError::wrong_method(GET)),
            ("keys" | "sets" | "hashes", ..) => return Err(ApiError::wrong_method("GET, PUT, DELETE")),
            ("count", ..) => return Err(ApiError::wrong_method("GET, POST")),
            ("sorted", ..) => return Err(ApiError::wrong_method("GET, PUT, POST, DELETE")),
            ("lists", ..) => return Err(ApiError::wrong_method("GET, POST, DELETE")),
            _ => return Err(ApiError::no_such_address()),
        };
        Ok(Request { key, part, act })
    }
}

/// Returns the new value of a key, with the time until it expires.
fn value(content: Option<Content>, params: &Params) -> Result<StringValue, ApiError> {
    // Only the event loop knows the time of the node.
    let expires_at = params.lifetime()?;
    Ok(match content {
        Some(Content::Json(json)) => text_of(&json, expires_at),
        Some(Content::Bytes(bytes)) => StringValue::new(bytes, expires_at).file(),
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

fn number(content: Option<Content>, default: Option<&str>) -> Result<Vec<u8>, ApiError> {
    let is_empty = match &content {
        None => true,
        Some(Content::Bytes(bytes)) => bytes.is_empty(),
        Some(Content::Json(json)) => json.get() == "null",
    };
    if let Some(default) = default.filter(|_| is_empty) {
        return Ok(default.into());
    }
    let text = text(content).ok().filter(|text| float(text).is_some_and(f64::is_finite));
    text.ok_or_else(|| ApiError::bad("no_number", "the body is not a number", "send a number, such as 5"))
}

/// Executes all of the requests, or none. Returns the outcome of each, which the lease covers.
pub(super) fn execute(
    db: &mut Db,
    requests: &[Request],
    lease: &mut Lease,
) -> Result<Vec<Option<String>>, ApiError> {
    for request in requests.iter().filter(|request| request.act.is_write()) {
        // A full disk or memory refuses the whole batch, before any part of it is written.
        db.admit_write(request.act.adds_data())?;
    }
    db.claim(|_| requests.iter().map(Request::added_bytes).sum())?;
    // Transactions of several shards cannot be rolled back. So each request is checked against the
    // values that the earlier ones will have left, and only then is anything written.
    let mut checked = Checked { db, values: HashMap::new(), written: HashSet::new() };
    for (at, request) in requests.iter().enumerate() {
        let value = checked.check(request).map_err(|error| {
            // Only a batch needs the number of the wrong request.
            if requests.len() > 1 { error.in_place(&format!("request {}", at + 1)) } else { error }
        })?;
        if at + 1 < requests.len() {
            checked.values.insert(&request.key, value);
            checked.written.extend(request.act.is_write().then_some(&request.key[..]));
        }
    }
    // A read that finds no memory must not stop the writes after it.
    db.stats.commands += requests.len() as u64;
    let is_alone = requests.len() == 1;
    let mut outcomes = Vec::with_capacity(requests.len());
    for request in requests {
        outcomes.push(request.run(&mut db.keys, is_alone, lease));
        db.keys.end_command();
    }
    let has_writes = requests.iter().any(|request| request.act.is_write());
    outcomes.into_iter().collect::<Result<_, _>>().map_err(|error| {
        if !has_writes || !lease.is_short() {
            return error.into();
        }
        let message = "the batch was executed, but its answer is too long";
        ApiError::new(StatusCode::INSUFFICIENT_STORAGE, "too_long", message, "read the keys one by one")
    })
}

/// The values that the keys will have after the requests that were checked so far.
struct Checked<'a> {
    db: &'a Db,
    values: HashMap<&'a [u8], Option<Found<'a>>>,
    /// The keys that these requests write to. No token from before the batch covers that.
    written: HashSet<&'a [u8]>,
}

enum Found<'a> {
    Text(Number<'a>),
    Collection(Collection<'a>),
    /// A removal may have uncovered another value. Only a request that replaces the key is sure to succeed.
    Unknown,
}

/// A collection ends with its last member, and a later request may then use its key for another type.
struct Collection<'a> {
    kind: Kind,
    len: usize,
    /// False if the batch has created it.
    is_stored: bool,
    /// The members that the batch has added (true) or removed.
    members: HashMap<&'a [u8], bool>,
}

impl Collection<'_> {
    fn new(kind: Kind, len: usize) -> Self {
        Collection { kind, len, is_stored: len > 0, members: HashMap::new() }
    }
}

impl<'a> Checked<'a> {
    fn take_value(&mut self, key: &[u8]) -> Option<Found<'a>> {
        self.values.remove(key).unwrap_or_else(|| {
            let entry = self.db.keys.peek(key)?;
            Some(match entry.view().kind()? {
                Kind::Text => Found::Text(Number::of(entry.view())),
                kind => Found::Collection(Collection::new(kind, entry.view().collection_lens().next()?)),
            })
        })
    }

    /// Returns the value that a request will leave.
    fn check(&mut self, request: &'a Request) -> Result<Option<Found<'a>>, ApiError> {
        let Request { key, act, .. } = request;
        let add = |mut number: Number<'a>, by| number.add(by).map(|()| Some(Found::Text(number)));
        Ok(match act {
            Act::Put(text, over) => {
                // Siblings have one expiry, so one of them would end at the wrong time.
                let expires = || text.expires_at() != NEVER || self.db.keys.expires_at(key) != Some(NEVER);
                let siblings = || self.db.keys.peek(key).map_or(0, |entry| entry.view().sibling_count());
                self.check_token(key, over.as_ref(), || !expires() && siblings() < MAX_SIBLINGS)?;
                Some(Found::Text(Number::new(&text.bytes)))
            }
            Act::Delete(over) => {
                self.check_token(key, over.as_ref(), || true)?;
                // A text that the token does not cover stays.
                let is_stale =
                    |over: &Version| self.db.keys.has(key) && !over.covers(&self.db.keys.token(key));
                over.as_ref().is_some_and(is_stale).then_some(Found::Unknown)
            }
            _ => match (self.take_value(key), act) {
                (None, Act::Increment(by)) => add(Number::new(b"0"), by)?,
                (None, _) => self.change(Collection::new(act.kind(), 0), request),
                (Some(Found::Text(number)), Act::Increment(by)) => add(number, by)?,
                (Some(Found::Text(number)), Act::Count) => {
                    finite(&number.read())?;
                    Some(Found::Text(number))
                }
                (Some(Found::Collection(old)), _) if old.kind == act.kind() => self.change(old, request),
                _ => return Err(Error::WrongType.into()),
            },
        })
    }

    /// Returns the value that a request for a collection will leave.
    fn change(&self, mut all: Collection<'a>, Request { key, part, act }: &'a Request) -> Option<Found<'a>> {
        let (is_stored, adds) = (all.is_stored, act.adds_data());
        let stored = || is_stored.then(|| self.db.keys.peek(key)).flatten();
        if act.is_write() {
            let had_member = match act {
                Act::Push(..) => false,
                Act::Pop(_) => all.len > 0,
                _ => (all.members.insert(part, adds))
                    .unwrap_or_else(|| stored().is_some_and(|entry| entry.view().has_member(part))),
            };
            all.len = all.len + usize::from(adds) - usize::from(had_member);
        }
        if all.len > 0 {
            return Some(Found::Collection(all));
        }
        // Nodes may have created collections of several types concurrently.
        stored().filter(|entry| entry.view().collection_lens().count() > 1).map(|_| Found::Unknown)
    }

    /// Checks that a write with a token is possible. Of a number that was added to, no part can be
    /// replaced, so such a value must be unchanged.
    fn check_token(
        &self,
        key: &[u8],
        over: Option<&Version>,
        may_be_sibling: impl Fn() -> bool,
    ) -> Result<(), ApiError> {
        let Some(over) = over else { return Ok(()) };
        // Plain texts can be replaced in part: a later text stays as a sibling.
        let is_plain = self.db.keys.peek(key).is_none_or(|entry| entry.view().is_plain() && may_be_sibling());
        if !self.written.contains(key) && (is_plain || over.covers(&self.db.keys.token(key))) {
            return Ok(());
        }
        Err(Error::Stale.into())
    }
}

/// Returns a text that is a finite number.
fn finite(text: &[u8]) -> Result<&[u8], Error> {
    Some(text).filter(|text| float(text).is_some_and(f64::is_finite)).ok_or(Error::NotNumber)
}

impl Request {
    /// Returns the estimated size of the data that the request adds.
    fn added_bytes(&self) -> usize {
        let value: &[u8] = match &self.act {
            Act::Put(text, _) => &text.bytes,
            Act::SetField(bytes) | Act::Push(_, bytes) => bytes,
            _ => &[],
        };
        if self.act.adds_data() { size_of_all([&self.key[..], &self.part, value]) } else { 0 }
    }

    /// Returns a request that resets the same counters as a write of a text to a key.
    pub(super) fn like_set(key: &[u8]) -> Self {
        let act = Act::Put(StringValue::new(&b""[..], NEVER), None);
        Request { key: key.into(), part: Vec::new(), act }
    }

    /// Returns true if the request would reset a counter or an expired value before the node has caught up.
    pub(super) fn would_reset(&self, db: &Db) -> bool {
        if !db.holds_resets() || !self.act.is_write() {
            return false;
        }
        let effect = match &self.act {
            Act::Increment(_) | Act::IncrementScore(_) => Effect::Add,
            Act::SetField(_) | Act::SetScore(_) => Effect::SetMembers(vec![&self.part]),
            Act::Remove(Kind::Hash | Kind::Sorted) => Effect::RemoveMembers(vec![&self.part]),
            Act::Delete(_) | Act::Remove(_) | Act::Pop(_) => Effect::Delete,
            Act::Put(..) => Effect::Overwrite,
            _ => Effect::Replace,
        };
        db.would_reset(&self.key, &effect)
    }

    /// Returns true if the request cannot fail on a missing key, and creates it.
    pub(super) fn creates_key(&self) -> bool {
        self.act.adds_data() && !matches!(self.act, Act::Put(_, Some(_)))
    }

    pub(super) fn puts_value(&self) -> bool {
        matches!(self.act, Act::Put(..))
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    /// Executes the request. Returns JSON, or `None` for an empty answer.
    fn run(&self, keys: &mut Keyspace, is_alone: bool, lease: &mut Lease) -> Result<Option<String>, Error> {
        let (key, part) = (&*self.key, &*self.part);
        let null = || String::from("null");
        if self.act.is_write() {
            keys.finish_removal(key);
        }
        match &self.act {
            Act::Put(text, None) => keys.set_string(key, to_store(keys, text).counted_from(keys.now())),
            Act::Put(text, Some(token)) => {
                keys.set_string_over(key, to_store(keys, text).counted_from(keys.now()), token)?
            }
            Act::Delete(None) if is_alone => _ = keys.delete_lazily(key),
            // Other nodes must see the removal together with the other writes of the batch.
            Act::Delete(None) => _ = keys.delete(key),
            Act::Delete(Some(token)) => keys.delete_over(key, token)?,
            Act::AddMember => _ = keys.add_members(key, &[part])?,
            Act::SetField(value) => _ = keys.set_fields(key, &[[part, value]])?,
            Act::SetScore(score) => _ = keys.set_scores(key, &[(*score, part)], Condition::default())?,
            Act::Remove(Kind::Set) => _ = keys.remove_members(key, &[part], "srem")?,
            Act::Remove(Kind::Hash) => _ = keys.remove_fields(key, &[part])?,
            Act::Remove(_) => _ = keys.remove_scores(key, &[part], "zrem")?,
            Act::Increment(by) => {
                return Ok(Some(match integer(by) {
                    Some(by) => keys.increment(key, by)?.to_string(),
                    None => String::from_utf8_lossy(&keys.increment_float(key, by)?).into(),
                }));
            }
            Act::IncrementScore(by) => {
                return Ok(keys.increment_score(key, part, *by, Condition::default())?.map(values::number));
            }
            Act::Push(end, item) => return Ok(Some(keys.push(key, *end, &[item])?.to_string())),
            Act::Pop(end) => {
                let taken = keys.pop(key, *end, 1)?.and_then(|mut taken| taken.pop()).map(Value::into_bytes);
                // The answer is all that is left of the item, so it is sent beyond the limit, too.
                _ = lease.add(taken.as_deref().map_or(0, quoted_len));
                return Ok(Some(taken.as_deref().map_or_else(null, quoted)));
            }
            Act::Count | Act::All(_) | Act::Get(_) | Act::Ranks(..) | Act::Items(_) => {
                return self.read(keys, lease)?.ok_or(Error::RequestTooLarge).map(Some);
            }
        }
        Ok(None)
    }

    /// Returns the JSON for a read; `None` if the lease cannot cover it.
    fn read(&self, keys: &mut Keyspace, lease: &mut Lease) -> Result<Option<String>, Error> {
        let (key, part) = (&*self.key, &*self.part);
        keys.count_read(key, keys.has(key));
        let mut fits = |bytes| lease.add(bytes).is_ok();
        let null = || Some(String::from("null"));
        Ok(match self.act {
            Act::All(kind) => match keys.get(key) {
                Some(entry) => json_of_collection(entry.view(), &mut fits),
                None => Some(if kind == Kind::Hash { "{}" } else { "[]" }.into()),
            },
            Act::Get(Kind::Set) => Some(keys.set(key)?.is_some_and(|set| set.contains(part)).to_string()),
            Act::Get(Kind::Hash) => {
                let quote = |value| fitting_value(value, &mut fits).map(|text| quoted(text.as_bytes()));
                keys.field(key, part)?.map_or_else(null, quote)
            }
            Act::Get(_) => keys.score(key, part)?.map(values::number).or_else(null),
            Act::Ranks(order, limit) => {
                let Some(ranks) = keys.ranks(key) else { return Ok(Some("[]".into())) };
                let pair = |(score, member): &Row| {
                    Some((fitting(member, &mut fits)?.into_owned(), raw(values::number(score.get()))))
                };
                let (len, count) = (ranks.len(), limit.min(ranks.len()));
                match order {
                    Order::Descending => array(ranks.rows(len - count..len).rev().map(pair)),
                    Order::Ascending => array(ranks.rows(0..count).map(pair)),
                }
            }
            Act::Items(limit) => {
                let items = keys.list(key)?.into_iter().flat_map(|items| items.iter()).take(limit);
                array(items.map(|(_, register)| fitting_value(register.value(), &mut fits)))
            }
            _ => {
                // A count that was never written is 0.
                let text = keys.text(key)?.unwrap_or(b"0".into());
                let text = finite(&text)?;
                // `007` and `+5` are no JSON.
                let is_json = || serde_json::from_slice::<IgnoredAny>(text).is_ok();
                fits(text.len()).then(|| {
                    respelled(text)
                        .filter(|_| !is_json())
                        .unwrap_or_else(|| String::from_utf8_lossy(text).into())
                })
            }
        })
    }
}

/// Returns the last parts of a path such as `/v1/sets/{key}/{member}`. In every part but the last,
/// a slash is written as `%2F`.
pub(super) fn names<const N: usize>(path: &str) -> Result<[Vec<u8>; N], ApiError> {
    // The first parts are empty, `v1`, and the resource.
    let mut parts = path.splitn(3 + N, '/').skip(3);
    let mut names = [(); N].map(|()| Vec::new());
    for name in &mut names {
        let part = parts.next().ok_or_else(ApiError::no_such_address)?;
        // Keys are bytes, so the decoded name need not be UTF-8.
        *name = Cow::from(percent_decode_str(part)).into_owned();
        check(name)?;
    }
    // The first name is that of a key.
    if let Some(name) = names.first_mut()
        && let Cow::Owned(key) = Database::default().key(name)
    {
        *name = key;
    }
    Ok(names)
}

/// Checks the length of a key.
pub(super) fn check(key: &[u8]) -> Result<(), ApiError> {
    if key.len() <= MAX_KEY_BYTES {
        return Ok(());
    }
    Err(ApiError::new(
        StatusCode::URI_TOO_LONG,
        "key_too_long",
        format!("a key has at most {MAX_KEY_BYTES} bytes"),
        "shorten the key, and put the rest into the value",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_bytes_and_the_last_one_may_have_slashes() {
        let all = |path| {
            names::<2>(path).ok().map(|names| names.map(|name| String::from_utf8_lossy(&name).into_owned()))
        };
        assert_eq!(all("/v1/sets/a%2Fb/c/d%20e"), Some(["a/b".into(), "c/d e".into()]));
        assert_eq!(all("/v1/sets/a/"), Some(["a".into(), String::new()]));
        assert_eq!(all("/v1/sets/a"), None);
        assert_eq!(names::<1>("/v1/keys/%ff/").ok(), Some([Database::default().key(b"\xff/").into()]));
        assert!(names::<1>(&format!("/v1/keys/{}", "k".repeat(MAX_KEY_BYTES + 1))).is_err());
    }
}
