//! Takes the requests of a connection through the [pipeline](crate::db::request), and keeps those that
//! wait.

use smallvec::SmallVec;

use super::Connections;
use super::client::{Clients, Pending, Session, Step};
use super::commands::{self, Call, Flags, find};
use super::error::ErrorReply;
use super::multi_shard::MultiShard;
use super::parser::{borrowed, owned};
use super::reply::Reply;
use crate::db::Db;
use crate::db::request::{Operation, Progress, Request, ShardList};
use crate::db::waits::Wake;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::{integer, score};
use crate::keyspace::sharding::Sharding;

/// A request of a client that is taken out of the others.
pub(super) struct Execution<'a> {
    pub(super) clients: &'a mut Clients,
    pub(super) session: &'a mut Session,
    pub(super) reply: &'a mut Reply,
    pub(super) args: &'a [&'a [u8]],
}

impl Operation for Execution<'_> {
    fn would_reset(&self, db: &Db) -> bool {
        match &self.session.transaction {
            Some(transaction) => commands::would_any_reset(db, self.session.database, &transaction.requests),
            None => commands::would_reset(db, self.session.database, self.args),
        }
    }

    fn keys(&self) -> Option<Vec<Blob>> {
        let mut keys: Vec<Blob> = self.session.undeclared.iter().flatten().cloned().collect();
        let mut add = |args: &[&[u8]]| {
            keys.extend(find(args[0])?.all_keys_of(args)?.into_iter().map(Blob::from));
            Some(())
        };
        let Some(transaction) = &self.session.transaction else { return add(self.args).map(|()| keys) };
        transaction.requests.iter().try_for_each(|request| add(&borrowed(request)))?;
        keys.extend(self.session.watched.keys().map(|key| Blob::from(&key[..])));
        Some(keys)
    }

    fn uses_other_keys(&self) -> bool {
        self.session.undeclared.contains(&None)
    }

    fn is_write(&self) -> bool {
        let writes = |name: &[u8]| find(name).is_some_and(|command| command.is_write());
        let transaction = self.session.transaction.as_ref();
        transaction.map_or(writes(self.args[0]), |all| all.requests.iter().any(|request| writes(&request[0])))
    }

    /// A write to a single key finds that out when it runs. These requests could not be repeated then.
    fn expired_target(&self, keys: &Keyspace) -> Option<&[u8]> {
        let is = |name: &[u8]| self.args[0].eq_ignore_ascii_case(name);
        match &self.session.transaction {
            None if is(b"mset") && self.session.is_authenticated && !self.session.is_subscribed() => {
                expired_target(keys, self.args)
            }
            Some(all) if is(b"exec") && self.args.len() == 1 && !all.is_aborted => {
                // A transaction that watches keys may write nothing.
                let requests = self.session.watched.keys().next().is_none().then_some(&all.requests)?;
                requests.iter().find_map(|request| expired_target(keys, request))
            }
            _ => None,
        }
    }

    fn must_yield(&self) -> bool {
        self.session.must_yield(self.clients, self.args[0])
    }

    fn run(&mut self, db: &mut Db, shards: &[usize]) -> bool {
        self.session.prepared = ShardList::from(shards);
        // Only the writes of this request need a confirmation.
        let (before, earlier) = (self.reply.bytes.len(), std::mem::take(&mut self.session.has_written));
        let shares_quorums = self.session.shares_quorums(db, self.args);
        self.execute(db);
        let has_written = self.session.has_written;
        // Earlier writes of this iteration still need the disk.
        self.session.has_written |= earlier;
        if !self.session.needed.is_empty() {
            return false;
        }
        // An error confirms nothing, so it need not wait for the other nodes. A request that blocks, or
        // removes in parts, is confirmed when it has its answer.
        let confirms =
            has_written && self.reply.bytes.get(before) != Some(&b'-') && !self.session.must_wait();
        if confirms && shares_quorums && !db.keys.has_unfinished() {
            self.session.unconfirmed.push(before..self.reply.bytes.len());
            return false;
        }
        confirms
    }
}

/// Returns a key with a large expired value, if a request is one of the usual writes, and cannot fail on a missing key.
fn expired_target<'a>(keys: &Keyspace, args: &'a [impl AsRef<[u8]>]) -> Option<&'a [u8]> {
    let [name, rest @ ..] = args else { return None };
    let is = |other: &str| name.as_ref().eq_ignore_ascii_case(other.as_bytes());
    let expired = |key: &&[u8]| keys.has_large_expired_value(key);
    if is("mset") && rest.len().is_multiple_of(2) {
        return rest.iter().step_by(2).map(AsRef::as_ref).find(expired);
    }
    let key = rest.first().map(AsRef::as_ref).filter(expired)?;
    let are_pairs = !rest.len().is_multiple_of(2);
    let creates = ["sadd", "lpush", "rpush"].into_iter().any(is)
        || is("set") && rest.len() == 2
        || (is("hset") || is("hmset")) && are_pairs
        || is("hincrby") && integer(rest[2].as_ref()).is_some()
        || (is("zadd") || is("zincrby"))
            && are_pairs
            && rest[1..].iter().step_by(2).all(|text| score(text.as_ref()).is_some());
    creates.then_some(key)
}

impl Execution<'_> {
    /// Executes a request, or leaves it in the session as a step.
    pub(super) fn begin(&mut self, db: &mut Db) {
        if db.runs_inline(self.session.level) && !self.must_yield() && self.expired_target(&db.keys).is_none()
        {
            return self.execute_inline(db);
        }
        let was_current = std::mem::take(&mut self.session.is_current);
        let Some(shards) = self.shards(db.keys.sharding()) else { return self.execute(db) };
        if db.should_split(&shards) {
            let split = find(self.args[0]).and_then(|command| command.split);
            let parts = split.and_then(|split| MultiShard::new(split, db.keys.sharding(), self.args));
            self.session.multi_shard = parts.map(Box::new);
        }
        if !self.queue_next_part(db, false) {
            let mut request = self.session.request(shards);
            request.held_until = self.session.held_until;
            self.session.is_current = request.needs_quorum() && self.session.shares_quorums(db, self.args);
            request.has_read_quorum = was_current && self.session.is_current;
            self.advance(db, request, Wake::Retry, &[]);
        }
    }

    /// Executes a request that enters the pipeline only if it leaves a removal in parts.
    fn execute_inline(&mut self, db: &mut Db) {
        let before = self.reply.bytes.len();
        db.keys.allow_parts();
        self.execute(db);
        let unfinished = db.keys.take_unfinished();
        if !unfinished.is_empty() {
            let mut request = self.session.request(ShardList::new());
            db.await_removal(self.session.ticket(), &mut request, unfinished);
            let answer = self.reply.bytes.split_off(before);
            self.session.step = Some(Step::Request(Box::new(Pending { request, args: Vec::new(), answer })));
        }
    }

    fn execute(&mut self, db: &mut Db) {
        let Execution { clients, session, reply, args } = self;
        commands::run(&mut Call { db, clients, session, reply, args });
        db.keys.end_request();
    }

    /// Returns the shards of the request; `None` if it uses no data now.
    fn shards(&self, sharding: Sharding) -> Option<ShardList> {
        // A client without the password gets an error, and must not make the node open anything.
        let command = find(self.args[0])
            .filter(|command| self.session.is_authenticated && command.accepts(self.args))?;
        let Some(transaction) = &self.session.transaction else {
            return command.uses_data().then(|| command.shards_of(sharding, self.args));
        };
        // The requests of a transaction are only queued, and `EXEC` waits for all of them.
        if !command.has(Flags::EXEC) {
            return None;
        }
        let mut shards: ShardList = self.session.watched.keys().map(|key| sharding.of(key)).collect();
        for args in transaction.requests.iter().map(|request| borrowed(request)) {
            shards.extend(find(args[0])?.shards_of(sharding, &args));
            if shards.len() > 2 * sharding.count() {
                shards.sort_unstable();
                shards.dedup();
            }
        }
        Some(shards)
    }

    /// Continues a request. `withheld` is its answer, if it was executed before.
    fn advance(&mut self, db: &mut Db, mut request: Request, wake: Wake, withheld: &[u8]) {
        let before = self.reply.bytes.len();
        let progress = db.advance(self.session.ticket(), &mut request, wake, self);
        self.session.held_until = request.held_until;
        match progress {
            Ok(Progress::Waiting) => {
                self.reply.bytes.extend(withheld);
                let answer = self.reply.bytes.split_off(before);
                // After its execution, a request needs only its answer.
                let args = if answer.is_empty() { owned(self.args) } else { Vec::new() };
                self.session.step = Some(Step::Request(Box::new(Pending { request, args, answer })));
            }
            Ok(Progress::Done) if !self.session.needed.is_empty() => {
                let shards = std::mem::take(&mut self.session.needed);
                self.session.postpone(db, self.session.request(shards), owned(self.args));
            }
            Ok(Progress::Done) => {
                self.session.undeclared.clear();
                self.reply.bytes.extend(withheld);
                if let Some(multi_shard) = self.session.multi_shard.take() {
                    self.end_part(db, multi_shard, before);
                }
            }
            Err(error) => self.refuse(error),
        }
    }

    /// Lets the next part of a multi-shard request follow after other clients. Returns false if there
    /// is none.
    fn queue_next_part(&mut self, db: &mut Db, is_admitted: bool) -> bool {
        let Some((shard, args)) = self.session.multi_shard.as_ref().and_then(|all| all.part()) else {
            return false;
        };
        let mut request = self.session.request(SmallVec::from([shard]));
        request.is_admitted = is_admitted;
        self.session.postpone(db, request, args);
        true
    }

    /// Takes the answer of a part, which begins at `before` in the reply.
    fn end_part(&mut self, db: &mut Db, mut multi_shard: Box<MultiShard>, before: usize) {
        // The error of a part is that of the whole request.
        if self.reply.bytes.get(before) == Some(&b'-') {
            return;
        }
        let taken = multi_shard.take(&self.reply.bytes[before..]);
        self.reply.bytes.drain(before..before + taken);
        if multi_shard.lease.is_short() {
            self.reply.error(&ErrorReply::from(Error::RequestTooLarge));
        } else if multi_shard.shard().is_none() {
            multi_shard.answer(self.reply);
        } else {
            self.session.multi_shard = Some(multi_shard);
            self.queue_next_part(db, true);
        }
    }

    fn refuse(&mut self, error: Error) {
        // Clients take any answer to `EXEC` for the end of the transaction.
        if self.session.transaction.take().is_some() {
            self.session.watched.clear();
        }
        self.session.is_current = false;
        self.session.undeclared.clear();
        let is_partial = self.session.multi_shard.take().is_some();
        self.reply.error(&if is_partial { ErrorReply::partial(error) } else { error.into() });
    }
}

impl Connections {
    /// Continues with the clients whose waits have ended, whether well or not.
    pub(super) fn resume_steps(&mut self, db: &mut Db) {
        for (ticket, wake) in db.take_woken() {
            if let Wake::Published(messages) = wake {
                db.pubsub.messages.extend(messages);
                commands::deliver(db, &mut self.clients, None);
                continue;
            }
            let Some(mut client) = self.clients.take_waiting(ticket) else { continue };
            let (session, reply) = (&mut client.session, &mut client.reply);
            let before = reply.bytes.len();
            // The answer to a removal must wait until the last part is on the disk.
            session.has_written |= matches!(wake, Wake::Removed);
            match (session.step.take(), wake) {
                (Some(Step::Request(pending)), wake) => {
                    let Pending { request, args, answer } = *pending;
                    // The wait does not count for `SLOWLOG`.
                    db.stats.slow.begin();
                    self.update_time(db);
                    let mut execution =
                        Execution { clients: &mut self.clients, session, reply, args: &borrowed(&args) };
                    execution.advance(db, request, wake, &answer);
                    // Without further requests, the question leaves together with the write.
                    if client.reader.input.is_empty() {
                        session.confirm_pipeline(db);
                    }
                }
                (Some(Step::Confirm), Wake::Quorum(outcome)) => session.handle_confirmation(outcome, reply),
                (Some(Step::Strong(proposed)), Wake::Decided(decided)) => {
                    db.stats.slow.begin();
                    let (clients, args) = (&mut self.clients, &borrowed(&proposed.args));
                    let mut call = Call { db, clients, session, reply, args };
                    if decided.is_err() && !client.reader.input.is_empty() {
                        call.keep_watching();
                    }
                    call.end_strong(decided, proposed.deadline);
                }
                (Some(Step::Wait(has_disk)), Wake::Quorum(outcome)) => {
                    reply.waited(has_disk, outcome.answered)
                }
                (Some(Step::Unblocked), Wake::Quorum(_)) => reply.error(commands::UNBLOCKED),
                (step, _) => session.step = step,
            }
            session.silence(reply, before);
            self.clients.replied.push(session.slot);
            self.unfinished.push(session.slot);
            self.clients.put(client);
        }
    }
}

impl Session {
    /// Returns true if a command would run a script, and those of this iteration have had their time.
    pub(super) fn must_yield(&self, clients: &Clients, name: &[u8]) -> bool {
        if !clients.scripts.must_yield() {
            return false;
        }
        let has = |name: &[u8], flag| find(name).is_some_and(|command| command.has(flag));
        match &self.transaction {
            Some(all) => has(name, Flags::EXEC) && all.requests.iter().any(|it| has(&it[0], Flags::SCRIPT)),
            None => has(name, Flags::SCRIPT),
        }
    }

    /// Lets a request enter the pipeline after those of other clients.
    fn postpone(&mut self, db: &mut Db, request: Request, args: Vec<Vec<u8>>) {
        self.step = Some(Step::Request(Box::new(Pending { request, args, answer: Vec::new() })));
        db.retry(self.ticket());
    }

    /// Begins the write quorum of a request that has ended late. Its answer begins at `before` in the reply,
    /// and is withheld meanwhile.
    pub(super) fn confirm(&mut self, db: &mut Db, shards: ShardList, reply: &mut Reply, before: usize) {
        let mut request = self.request(shards);
        if db.confirm(self.ticket(), &mut request) == Progress::Waiting {
            let answer = reply.bytes.split_off(before);
            self.step = Some(Step::Request(Box::new(Pending { request, args: Vec::new(), answer })));
        }
    }
}

impl Call<'_> {
    /// Removes a key. Returns true if it existed.
    pub(super) fn delete(&mut self, key: &[u8]) -> bool {
        // Other nodes must see the removal together with the other writes of a transaction.
        if self.session.is_in_transaction {
            self.db.keys.delete(key)
        } else {
            self.db.keys.delete_lazily(key)
        }
    }

    /// Returns true if a number of members should be [removed in parts](crate::keyspace::trim).
    pub(super) fn trims_in_parts(&self, count: usize) -> bool {
        self.db.keys.may_trim_in_parts(count) && !self.session.is_in_transaction
    }
}

#[cfg(test)]
mod tests {
    use rejoin::Version;

    use super::*;
    use crate::api::redis::multi_shard::Split;
    use crate::cluster::Settings;
    use crate::cluster::quorum::{Consistency, Wanted};
    use crate::keyspace::entry::stream::{Delivery, Id, Mark};
    use crate::keyspace::entry::{NEVER, StringValue};
    use crate::keyspace::lazy_free::MAX_REMOVED_MEMBERS;
    use crate::keyspace::members::NodeId;
    use crate::keyspace::types::stream::Assignment;
    use crate::ticket::Ticket;

    /// Retries a waiting request after each iteration, until it has its answer. Returns the number of iterations.
    fn finish(db: &mut Db, clients: &mut Clients, session: &mut Session, reply: &mut Reply) -> usize {
        let mut steps = 0;
        while let Some(Step::Request(pending)) = session.step.take() {
            assert!(reply.bytes.is_empty());
            db.resume();
            steps += 1;
            let Pending { request, args, answer } = *pending;
            Execution { clients, session, reply, args: &borrowed(&args) }.advance(
                db,
                request,
                Wake::Retry,
                &answer,
            );
        }
        steps
    }

    /// Runs `EXISTS` at the level `quorum`, shard by shard. After each step, other requests take all room
    /// for waits.
    fn count_in_parts(db: &mut Db) -> String {
        let args: Vec<&[u8]> = "EXISTS a b c d e f".split(' ').map(str::as_bytes).collect();
        let (clients, reply) = (&mut Clients::default(), &mut Reply::default());
        let session =
            &mut Session { is_authenticated: true, level: Consistency::Quorum, ..Session::default() };
        session.multi_shard = MultiShard::new(Split::Count, db.keys.sharding(), &args).map(Box::new);
        assert!(Execution { clients, session, reply, args: &args }.queue_next_part(db, false));
        while let Some(Step::Request(pending)) = session.step.take() {
            db.resume();
            let (_, wake) = db.take_woken().pop().expect("the part was woken");
            let Pending { request, args, answer } = *pending;
            Execution { clients, session, reply, args: &borrowed(&args) }.advance(db, request, wake, &answer);
            while db.admit_wait().is_ok() {
                db.ask(Ticket::Task(0), [(0, Version::new())].into(), Wanted::Nodes(1), u64::MAX);
            }
        }
        String::from_utf8_lossy(&reply.bytes).into()
    }

    #[test]
    fn a_large_key_in_one_of_many_shards_is_removed_in_parts_before_its_quorum() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::SIXTEEN), Settings::default());
        let (clients, reply) = (&mut Clients::default(), &mut Reply::default());
        let session =
            &mut Session { is_authenticated: true, level: Consistency::Quorum, ..Session::default() };
        (0..20_000_u32).for_each(|n| _ = db.keys.add_members(b"large", &[&n.to_be_bytes()]).unwrap());
        Execution { clients, session, reply, args: &[b"DEL", b"large"] }.begin(&mut db);
        let mut parts = 0;
        while let Some(Step::Request(pending)) = session.step.take() {
            assert!(reply.bytes.is_empty());
            let wake = loop {
                parts += usize::from(db.keys.is_removing());
                db.resume();
                db.commit();
                db.cluster.handle_stored(&mut db.keys);
                if let Some((_, wake)) = db.take_woken().pop() {
                    break wake;
                }
            };
            let Pending { request, args, answer } = *pending;
            Execution { clients, session, reply, args: &borrowed(&args) }
                .advance(&mut db, request, wake, &answer);
        }
        assert_eq!((parts, &reply.bytes[..], db.keys.stored()), (5, &b":1\r\n"[..], 0));
    }

    #[test]
    fn a_flush_of_many_shards_is_executed_in_parts_and_confirmed_for_each() {
        for is_split in [false, true] {
            let mut db = Db::in_memory(Keyspace::new(Sharding::SIXTEEN), Settings::default());
            let (clients, reply, args) =
                (&mut Clients::default(), &mut Reply::default(), &[&b"FLUSHALL"[..]]);
            let session =
                &mut Session { is_authenticated: true, level: Consistency::All, ..Session::default() };
            for tag in ["a", "b"] {
                (0..10_000).for_each(|n| _ = db.keys.increment(format!("{{{tag}}}{n}").as_bytes(), 1));
            }
            if is_split {
                session.multi_shard = MultiShard::new(Split::Flush, db.keys.sharding(), args).map(Box::new);
                assert!(Execution { clients, session, reply, args }.queue_next_part(&mut db, false));
            } else {
                Execution { clients, session, reply, args }.begin(&mut db);
            }
            let (mut stored, mut visible) = (vec![20_000], vec![20_000]);
            while session.step.is_some() {
                assert!(reply.bytes.is_empty());
                db.resume();
                db.commit();
                db.cluster.handle_stored(&mut db.keys);
                if let Some((_, wake)) = db.take_woken().pop() {
                    let Some(Step::Request(pending)) = session.step.take() else { unreachable!() };
                    let Pending { request, args, answer } = *pending;
                    let mut execution = Execution { clients, session, reply, args: &borrowed(&args) };
                    execution.advance(&mut db, request, wake, &answer);
                }
                stored.push(db.keys.stored());
                visible.push(db.keys.len());
            }
            visible.dedup();
            assert_eq!(visible, if is_split { &[20_000, 10_000, 0][..] } else { &[20_000, 0] });
            assert!(stored.array_windows().all(|[before, after]| before - after <= MAX_REMOVED_MEMBERS));
            assert_eq!((&reply.bytes[..], db.keys.stored()), (&b"+OK\r\n"[..], 0));
        }
    }

    #[test]
    fn a_request_with_several_writes_waits_until_a_large_expired_value_is_removed_in_parts() {
        for (requests, parts, answer, is_replaced) in [
            ("MSET a 1 k 2", 3, "+OK", true),
            ("MULTI; INCR a; SADD k x; EXPIRE k 60; EXEC", 3, "*3 :1 :1 :1", true),
            ("MULTI; ZADD k 1 x 2 y; EXEC", 3, "*1 :2", true),
            ("MULTI; HINCRBY k x 5; DBSIZE; EXEC", 2, "*2 :5 :1", true),
            // Without a new value, the old one stays for a prolongation that may still arrive.
            ("MSET k 1 a", 0, "-ERR", false),
            ("MULTI; ZADD k XX CH 1 x; SREM k x; EXEC", 0, "*2 :0 :0", false),
            ("MULTI; ZADD k nan x; HINCRBY k x y; HSET k a b c; EXEC", 0, "*3 -ERR", false),
            ("SUBSCRIBE c; MSET k 1", 0, "-ERR", false),
            ("MULTI; SADD k x; UNKNOWN; EXEC", 0, "-EXECABORT", false),
            ("WATCH a; SET a 1; MULTI; SADD k x; EXEC", 0, "*-1", false),
        ] {
            let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
            let (clients, reply) = (&mut Clients::default(), &mut Reply::default());
            let session = &mut Session { is_authenticated: true, ..Session::default() };
            (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(b"k", &[&n.to_be_bytes()]));
            db.keys.expire(b"k", db.keys.now() + 1);
            db.keys.set_now(db.keys.now() + 1);
            for request in requests.split("; ") {
                let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
                reply.bytes.clear();
                Execution { clients, session, reply, args: &args }.begin(&mut db);
            }
            let steps = finish(&mut db, clients, session, reply);
            let reply = String::from_utf8_lossy(&reply.bytes).replace("\r\n", " ");
            assert!(steps == parts && reply.starts_with(answer), "{requests}: {steps} steps, {reply}");
            assert_eq!([db.keys.has(b"k"), !db.keys.has_large_expired_value(b"k")], [is_replaced; 2]);
            assert_eq!(db.keys.stats().expired, u64::from(is_replaced));
        }
    }

    #[test]
    fn a_script_waits_for_a_key_that_it_has_not_declared_unless_it_has_written() {
        for (script, waits, answer) in [
            (
                "redis.call('get','n') redis.call('sadd','k','x') return redis.call('incr','n')",
                true,
                ":1\r\n",
            ),
            ("repeat until pcall(redis.call,'sadd','k','x') return redis.call('incr','n')", true, ":1\r\n"),
            ("return #redis.call('keys','*')", true, ":1\r\n"),
            (
                "redis.call('incr','n') redis.call('sadd','k','x') return redis.call('incr','n')",
                false,
                ":2\r\n",
            ),
        ] {
            let mut db = Db::in_memory(Keyspace::new(Sharding::default()), Settings::default());
            let (clients, reply) = (&mut Clients::default(), &mut Reply::default());
            let session = &mut Session { is_authenticated: true, ..Session::default() };
            (0..3 * MAX_REMOVED_MEMBERS).for_each(|n| _ = db.keys.add_members(b"k", &[&n.to_be_bytes()]));
            db.keys.allow_parts();
            if script.contains("keys") {
                db.keys.set_string(b"k", StringValue::new(&b"new"[..], NEVER));
            } else {
                db.keys.delete_lazily(b"k");
            }
            db.keys.take_unfinished();

            Execution { clients, session, reply, args: &[b"EVAL", script.as_bytes(), b"0"] }.begin(&mut db);
            assert_eq!(db.keys.is_removing(), waits, "{script}");
            assert_eq!(clients.statistics.errors, 0);
            finish(&mut db, clients, session, reply);
            assert_eq!(reply.bytes, answer.as_bytes(), "{script}");
            assert!(session.undeclared.is_empty() && db.keys.has(b"k") && !db.keys.is_removing());
        }
    }

    #[test]
    fn a_group_is_created_after_the_remains_of_a_former_one_are_removed_in_parts() {
        let ends: [fn(&mut Keyspace); 2] =
            [|keys| keys.destroy_group(b"k", b"g"), |keys| _ = keys.delete(b"k")];
        for end in ends {
            let [mut keys, mut other] = [(); 2].map(|()| Keyspace::new(Sharding::default()));
            keys.create_group(b"k", NodeId(1), b"g", Mark::default());
            other.load(0, keys.replica(0).fork());
            let pending = (0..10_000).map(|id| (Id::from(id), Delivery::default())).collect();
            other.assign(b"k", b"g", b"worker", &Assignment { pending, ..Assignment::default() });
            end(&mut keys);
            let mut merged = keys.replica(0).fork();
            merged.join_ref(other.replica(0).state());
            keys.load(0, merged);

            let mut db = Db::in_memory(keys, Settings::default());
            let (clients, reply) = (&mut Clients::default(), &mut Reply::default());
            let session = &mut Session { is_authenticated: true, ..Session::default() };
            let args: Vec<&[u8]> = "XGROUP CREATE k g $ MKSTREAM".split(' ').map(str::as_bytes).collect();
            Execution { clients, session, reply, args: &args }.begin(&mut db);
            let steps = finish(&mut db, clients, session, reply);
            assert!(steps > 2 && reply.bytes == b"+OK\r\n", "{steps}: {}", reply.bytes.escape_ascii());
            assert_eq!(db.keys.stream(b"k").unwrap().unwrap().group(b"g").unwrap().parts_len(), 1);
        }
    }

    #[test]
    fn a_request_for_many_shards_is_refused_before_its_first_part_or_not_at_all() {
        let mut db = Db::in_memory(Keyspace::new(Sharding::SIXTEEN), Settings::default());
        assert_eq!(count_in_parts(&mut db), ":0\r\n");
        assert!(count_in_parts(&mut db).starts_with("-BUSY"));
    }
}
