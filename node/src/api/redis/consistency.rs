//! Requests that wait: for their shards to be opened, or for other nodes, with `WAIT` and the levels
//! `quorum` and `all`. A request takes the steps that it needs:
//!
//! ```text
//! Hold: the node has caught up after its start
//!   |
//! Open: its shards are in memory -> ReadQuorum: other nodes have reported their versions -> it is executed
//!   ^                                                                                   |
//!   +-- the next part of a multi-shard request, or the answer <- Confirm: they have the write <--------+
//! ```

use std::collections::BTreeMap;

use rejoin::Version;
use smallvec::{SmallVec, smallvec};

use super::Connections;
use super::client::{Client, Session, Step};
use super::commands::{self, Call, keys_of, shard_of_cursor};
use super::multi_shard::MultiShard;
use super::reply::Reply;
use crate::api::redis::error::ErrorReply;
use crate::cluster::catch_up::HOLD_TIMEOUT;
use crate::cluster::quorum::{Asker, BUSY, Consistency, Outcome, Wanted};
use crate::db::Db;
use crate::error::Error;
use crate::jetstream::{Opener, ShardPin};
use crate::keyspace::sharding::Sharding;

/// The maximum number of closed shards that a request opens together, if it could take them one by
/// one: with a limit for memory, and without. Thousands would not open before the request times
/// out.
const MAX_REQUEST_SHARDS: [usize; 2] = [4, 256];

type ShardList = SmallVec<[usize; 4]>;

/// Postpones a request until its shards are open, and other nodes have reported their versions of
/// them. Refuses it if too many are waiting. Returns false if it can be executed now.
pub(super) fn must_postpone(db: &mut Db, session: &mut Session, reply: &mut Reply, args: &[&[u8]]) -> bool {
    if must_hold(db, session, args) {
        session.step = Some(Step::Hold(args.iter().map(|argument| argument.to_vec()).collect()));
        db.catch_up.held.push((session.slot, session.id));
        return true;
    }
    // A client without the password gets an error, and must not make the node open anything.
    if session.level == Consistency::One && !db.is_lazy() || !session.is_known {
        return false;
    }
    // The requests of a transaction are only queued, and `EXEC` waits for all of them.
    if session.transaction.is_some() && !args[0].eq_ignore_ascii_case(b"exec") {
        return false;
    }
    let shards = shards_of(db.keys.sharding, session, args);
    let closed = db.touch(&shards);
    if shards.is_empty() || session.level == Consistency::One && closed == 0 {
        return false;
    }
    if session.level != Consistency::One && db.quorum_waits.is_full() {
        // Clients take any answer to `EXEC` for the end of the transaction.
        if session.transaction.take().is_some() {
            session.watched.clear();
        }
        reply.error(&format!("BUSY nothing was done: {BUSY}"));
        return true;
    }
    if closed > MAX_REQUEST_SHARDS[usize::from(db.node.memory.is_none())] {
        session.walk = MultiShard::new(db.keys.sharding, args).map(Box::new);
    }
    if !open_next_part(db, session) {
        let request = args.iter().map(|argument| argument.to_vec()).collect();
        if closed > 0 {
            open(db, session, shards.to_vec(), request);
        } else {
            session.hold = db.hold(&shards);
            read_quorum(db, session, request);
        }
    }
    true
}

/// Returns true if a request waits until the node has [caught up](crate::cluster::catch_up).
fn must_hold(db: &Db, session: &mut Session, args: &[&[u8]]) -> bool {
    if !db.catch_up.is_starting && db.own_writers().is_none() || !session.is_known {
        return false;
    }
    let is_exec = args[0].eq_ignore_ascii_case(b"exec");
    let would_reset = match &session.transaction {
        Some(_) if !is_exec => return false,
        Some(all) => commands::would_any_reset(db, &all.requests),
        None => commands::would_reset(db, args),
    };
    if !would_reset {
        return db.catch_up.is_starting && (is_exec || commands::uses_data(args));
    }
    // The requests of a pipeline share one timeout, or the last one would wait for hours.
    let now = db.expiry.uptime;
    let until = session.held_until.filter(|until| now < until + 1_000).unwrap_or(now + HOLD_TIMEOUT);
    session.held_until = Some(until.max(now));
    now < until
}

fn shards_of(sharding: Sharding, session: &Session, args: &[&[u8]]) -> ShardList {
    if let Some(shard) = session.only_shard() {
        return smallvec![shard];
    }
    let Some(mut shards) = shards_of_request(sharding, args) else { return sharding.all().collect() };
    if let Some(transaction) = &session.transaction {
        // `EXEC` compares them with what the client has seen.
        shards.extend(session.watched.keys().map(|key| sharding.of(key)));
        for request in &transaction.requests {
            let Some(more) = shards_of_request(sharding, &borrowed(request)) else {
                return sharding.all().collect();
            };
            shards.extend(more);
        }
    }
    shards.sort_unstable();
    shards.dedup();
    shards
}

/// Returns the shards that a request uses; `None` if it may use any.
pub(super) fn shards_of_request(sharding: Sharding, args: &[&[u8]]) -> Option<ShardList> {
    match (commands::find(args[0]).map_or("", |command| command.name), &args[1..]) {
        ("keys" | "dbsize" | "randomkey" | "flushall" | "flushdb", _) => None,
        // The patterns after `BY` and `GET` stand for other keys.
        ("sort" | "sort_ro", [_, options @ ..]) if options.iter().any(|word| word.contains(&b'*')) => None,
        // A key or a pattern may be called `store` as well, so each word after one may be the target.
        ("sort", [key, options @ ..]) => {
            let stores = options.windows(2).filter(|pair| pair[0].eq_ignore_ascii_case(b"store"));
            Some(stores.map(|pair| pair[1]).chain([*key]).map(|key| sharding.of(key)).collect())
        }
        ("scan", [cursor, ..]) => Some(smallvec![shard_of_cursor(sharding, cursor)]),
        // Bounded counters are in no shard.
        ("rejoin.bounded", _) => Some(smallvec![]),
        // The script of a lock has one key, and so has `DEBUG OBJECT`.
        ("evalsha", [_, _, key, ..]) | ("debug", [_, key]) => Some(smallvec![sharding.of(key)]),
        _ => Some(keys_of(args).into_iter().map(|key| sharding.of(key)).collect()),
    }
}

pub(super) fn borrowed(request: &[Vec<u8>]) -> SmallVec<[&[u8]; 8]> {
    request.iter().map(Vec::as_slice).collect()
}

fn open(db: &mut Db, session: &mut Session, shards: Vec<usize>, request: Vec<Vec<u8>>) {
    session.step = Some(Step::Open(request));
    db.open(shards, Opener::Client(session.slot, session.id));
}

/// Begins the next part of a multi-shard request. Returns false if there is none.
fn open_next_part(db: &mut Db, session: &mut Session) -> bool {
    let part = session.walk.as_ref().and_then(|walk| Some((walk.shard()?, walk.request())));
    part.map(|(shard, request)| open(db, session, vec![shard], request)).is_some()
}

fn read_quorum(db: &mut Db, session: &mut Session, request: Vec<Vec<u8>>) {
    let shards = shards_of(db.keys.sharding, session, &borrowed(&request));
    let shards = shards.into_iter().map(|shard| (shard, Version::new())).collect();
    ask(db, session, shards, Step::ReadQuorum(request));
}

/// Withholds the answer to a write until other nodes have its shards on their disks.
pub(super) fn confirm(db: &mut Db, session: &mut Session, shards: &[usize], answer: Vec<u8>) {
    let version = |shard: &usize| (*shard, db.keys.all[*shard].version().clone());
    let versions = shards.iter().map(version).collect();
    session.hold = db.hold(shards);
    ask(db, session, versions, Step::Confirm(answer));
}

fn ask(db: &mut Db, session: &mut Session, shards: BTreeMap<usize, Version>, step: Step) {
    let (wanted, until) = (Wanted::Level(session.level), db.keys.now + session.max_wait);
    session.step = Some(step);
    db.ask(shards, wanted, until, Asker::Client(session.slot, session.id));
}

impl Connections {
    /// Returns true if a client is still connected.
    pub(crate) fn has(&mut self, slot: usize, id: u64) -> bool {
        self.clients.get_mut(slot, id).is_some()
    }

    /// Continues with the requests whose waits have ended, whether well or not.
    pub(crate) fn resume_after_quorum(&mut self, db: &mut Db) {
        let opened = db.engine.as_mut().map(|places| std::mem::take(&mut places.opened));
        for (slot, id, hold) in opened.into_iter().flatten() {
            self.resume_step(slot, id, |all, client, step| all.resume_multi_shard(client, step, hold, db));
        }
        for (slot, id, outcome) in std::mem::take(&mut db.quorum_waits.ended) {
            self.resume_step(slot, id, |all, client, step| all.take_step(client, step, &outcome, db));
        }
    }

    /// Begins the held requests that need not wait any longer.
    pub(crate) fn release_held(&mut self, db: &mut Db) {
        for (slot, id) in std::mem::take(&mut db.catch_up.held) {
            self.resume_step(slot, id, |all, Client { session, reply, .. }, step| {
                let Step::Hold(request) = step else { return };
                let args = borrowed(&request);
                if !must_postpone(db, session, reply, &args) {
                    db.slow.begin();
                    commands::run(&mut Call { db, others: &mut all.clients, session, reply, args: &args });
                }
            });
        }
    }

    fn resume_step(&mut self, slot: usize, id: u64, resume: impl FnOnce(&mut Self, &mut Client, Step)) {
        let Some(mut client) = self.clients.take(slot) else { return };
        // The client may have left, and its slot may have another one.
        if client.session.id == id
            && let Some(step) = client.session.step.take()
        {
            let before = client.reply.bytes.len();
            resume(self, &mut client, step);
            if client.session.step.is_none() {
                client.session.silence(&mut client.reply, before);
            }
            self.clients.replied.push(slot);
            self.unfinished.push(slot);
        }
        self.clients.put(client);
    }

    fn resume_multi_shard(
        &mut self,
        client: &mut Client,
        step: Step,
        hold: Result<ShardPin, String>,
        db: &mut Db,
    ) {
        let Step::Open(request) = step else { return };
        match hold {
            Ok(hold) => client.session.hold = hold,
            // Redis uses this code while it reads its data. Clients try again later.
            Err(problem) => return client.refuse("LOADING", &problem),
        }
        if client.session.level == Consistency::One {
            self.execute_postponed(client, &request, db);
        } else {
            read_quorum(db, &mut client.session, request);
        }
    }

    fn take_step(&mut self, client: &mut Client, step: Step, outcome: &Outcome, db: &mut Db) {
        match step {
            Step::ReadQuorum(request) if outcome.is_enough => self.execute_postponed(client, &request, db),
            Step::ReadQuorum(_) => client.refuse("NOQUORUM", &outcome.to_string()),
            Step::Confirm(answer) if outcome.is_enough => client.finish(&answer, db),
            Step::Confirm(_) if client.session.walk.is_some() => {
                client.refuse("NOQUORUM", &outcome.to_string())
            }
            Step::Confirm(_) => {
                client.session.hold = ShardPin::default();
                client.reply.error(&format!("NOQUORUM {}", outcome.unconfirmed()));
            }
            Step::Wait => client.reply.number(outcome.answered.len()),
            // These steps do not ask other nodes.
            Step::Hold(_) | Step::Open(_) | Step::Remove { .. } | Step::Flush => {
                client.session.step = Some(step)
            }
        }
    }

    fn execute_postponed(&mut self, client: &mut Client, request: &[Vec<u8>], db: &mut Db) {
        let (Client { session, reply, .. }, args) = (&mut *client, borrowed(request));
        let (before, shards) = (reply.bytes.len(), shards_of(db.keys.sharding, session, &args));
        // The wait does not count for `SLOWLOG`.
        db.slow.begin();
        // Only the writes of this request need a confirmation.
        let had_written = std::mem::take(&mut session.has_written);
        commands::run(&mut Call { db, others: &mut self.clients, session, reply, args: &args });
        // An error confirms nothing, so it need not wait for the other nodes. A request that blocks is
        // confirmed when it has its answer.
        let is_done = reply.bytes.get(before) != Some(&b'-') && session.waiting.is_none();
        let must_confirm = session.level != Consistency::One && session.has_written && is_done;
        // Earlier writes of this iteration still need the disk.
        session.has_written |= had_written;
        if must_confirm {
            confirm(db, session, &shards, reply.bytes.split_off(before));
        } else if session.walk.is_some() {
            let answer = reply.bytes.split_off(before);
            client.finish(&answer, db);
        } else {
            // The answer may be large, and stays where it is.
            session.hold = ShardPin::default();
        }
    }
}

impl Client {
    /// Answers a postponed request, or continues with the next part of a multi-shard request.
    fn finish(&mut self, answer: &[u8], db: &mut Db) {
        let Client { session, reply, .. } = self;
        session.hold = ShardPin::default();
        // The error of a part is that of the whole request.
        session.walk.take_if(|_| answer.starts_with(b"-"));
        let taken = session.walk.as_mut().map_or(0, |walk| walk.take(answer));
        reply.bytes.extend(&answer[taken..]);
        if session.walk.take_if(|walk| walk.lease.is_short()).is_some() {
            reply.error(&ErrorReply::from(Error::RequestTooLarge));
        } else if !open_next_part(db, session)
            && let Some(walk) = session.walk.take()
        {
            walk.answer(reply);
        }
    }

    /// Ends a request that could not be executed.
    fn refuse(&mut self, code: &str, problem: &str) {
        let session = &mut self.session;
        session.hold = ShardPin::default();
        // `EXEC` ends a transaction, whatever the outcome is.
        if session.transaction.take().is_some() {
            session.watched.clear();
        }
        let done = if session.walk.take().is_some() { "only a part may be done" } else { "nothing was done" };
        self.reply.error(&format!("{code} {done}: {problem}"));
    }
}
