//! The requests on the port of the [strong keyspace](crate::db::strong). A write travels to the leader with all
//! that it needs of its connection, and its answer returns through the log. Everything else runs here.

mod fairness;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::fairness::Fairness;
use super::client::{Clients, Proposed, Session, Silence, Step, Transaction};
use super::commands::{self, Args, Call, Command, Flags, Outcome, awaits_new_entries, find, resolve_ids};
use super::error::ErrorReply;
use super::parser::{Reader, borrowed, owned};
use super::reply::Reply;
use crate::db::Db;
use crate::db::proposal::{Answer, MAX_ENTRY_BYTES, Protocol, Write, decode, encode};
use crate::error::Error;
use crate::keyspace::database::Database;
use crate::keyspace::entry::Blob;

/// The size of the pipelined writes of a connection that travel together, in bytes.
const BATCH_BYTES: usize = 64 << 10;

#[derive(Serialize, Deserialize)]
struct Proposal {
    requests: Vec<Vec<Blob>>,
    /// The texts of their scripts by their hashes. The leader may lack them.
    sources: BTreeMap<String, Blob>,
    is_transaction: bool,
    database: u8,
    is_resp3: bool,
    /// Only a further try of a blocking command has one.
    wait: Option<Wait>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Wait {
    /// The rank among the clients of [all nodes](fairness).
    rank: u64,
    /// The rest of the timeout, in milliseconds.
    timeout: u64,
}

#[derive(Serialize, Deserialize)]
enum Executed {
    /// With the database of the connection afterwards, and the number of requests of a batch that are left.
    Replied(Blob, u8, usize),
    /// With the request to repeat, and its keys.
    Blocked(Vec<Blob>, Vec<Blob>, Wait),
    /// Nothing was done, since other clients have waited longer for the members. The node sends the pop again.
    Deferred,
    /// An `XREAD` with ids for its `$`. Its node executes it, which keeps the answer out of the log.
    Resolved(Vec<Blob>),
}

fn blobs<T: AsRef<[u8]>>(args: &[T]) -> Vec<Blob> {
    args.iter().map(|argument| argument.as_ref().into()).collect()
}

fn slices(args: &[Blob]) -> Vec<&[u8]> {
    args.iter().map(|argument| &**argument).collect()
}

fn database(number: u8) -> Database {
    Database::new(number.into()).unwrap_or_default()
}

/// Returns true if the leader must execute a command. Messages are published after the commit.
fn has_effect(command: &Command) -> bool {
    command.is_write() || command.has(Flags::PUBLISH)
}

/// Returns true if a command begins a subscription. It waits for the log as a read does: a node that starts or
/// catches up applies entries with old messages.
fn subscribes(command: &Command) -> bool {
    matches!(command.name(), "subscribe" | "psubscribe" | "ssubscribe")
}

/// Returns true for a write or a message that needs nothing else of this node, and never waits.
fn may_batch(db: &Db, args: Args<'_>) -> bool {
    let is_enabled = |command: &Command| !command.has(Flags::SCRIPT) || db.node.script_timeout.is_some();
    let is_plain = |command: &Command| has_effect(command) && is_enabled(command) && !command.may_block();
    args.first().and_then(|name| find(name)).is_some_and(|command| command.accepts(args) && is_plain(command))
}

impl Session {
    /// Takes the writes that follow another one in a pipeline. They would wait for each other's commits.
    pub(super) fn gather(&mut self, db: &Db, first: Args<'_>, is_resp3: bool, reader: &mut Reader) {
        let mut bytes: usize = first.iter().map(|argument| argument.len()).sum();
        let is_plain =
            self.transaction.is_none() && self.silence == Silence::Off && !self.only_listens(is_resp3);
        if !self.is_authenticated || !is_plain || !may_batch(db, first) {
            return;
        }
        while let Some(request) = reader.request_if(|args| {
            bytes += args.iter().map(|argument| size_of::<Blob>() + argument.len()).sum::<usize>();
            bytes < BATCH_BYTES && may_batch(db, args)
        }) {
            self.batch.push(commands::with_keys(self.database, &borrowed(&request), owned));
        }
    }

    /// Takes the next of the writes that were put back, and those that travel with it.
    pub(super) fn regather(&mut self) -> Option<Vec<Vec<u8>>> {
        let first = self.unbatched.pop_front()?;
        self.batch = self.unbatched.drain(..self.max_batch.min(self.unbatched.len())).collect();
        Some(first)
    }

    /// Takes the last writes out of the batch, to send them again.
    fn put_back(&mut self, count: usize) {
        let rest = self.batch.drain(self.batch.len().saturating_sub(count)..);
        rest.rev().for_each(|request| self.unbatched.push_front(request));
    }
}

impl Call<'_> {
    /// Executes a request, or leaves it in the session until the log has its answer.
    pub(super) fn begin_strong(&mut self) {
        self.propose(self.db.cluster.uptime() + self.session.max_wait);
    }

    fn propose(&mut self, deadline: u64) {
        let only_listens = self.session.only_listens(self.reply.is_resp3);
        let is_allowed = |command| self.session.is_authenticated && (!only_listens || subscribes(command));
        let command = find(self.args[0]).filter(|command| is_allowed(command) && command.accepts(self.args));
        self.session.command = command.or(self.session.command);
        let write = match (command, &self.session.transaction) {
            (Some(command), Some(all)) if command.has(Flags::EXEC) && !all.is_aborted => {
                if !self.session.watched.is_unchanged(&self.db.keys) {
                    self.end_transaction();
                    return self.reply.no_list();
                }
                self.transaction()
            }
            (Some(command), None) if self.session.would_lose_item(command) => return commands::run(self),
            (Some(command), None) if has_effect(command) => self.write().map(Some),
            // A read runs after later writes of its entry, so `$` would skip what they add.
            (Some(command), None) if command.has(Flags::AWAITS_STREAM) && awaits_new_entries(self.args) => {
                self.write().map(Some)
            }
            (Some(command), None) if command.uses_keys() || subscribes(command) => Ok(None),
            _ => return commands::run(self),
        };
        // The request had arrived when an earlier one was sent, whose entry is applied.
        if self.session.is_current
            && matches!(write, Ok(None))
            && !self.session.must_yield(self.clients, self.args[0])
        {
            return commands::run(self);
        }
        match write.map(|write| self.db.submit(self.session.ticket(), write, deadline)) {
            Ok(Ok(())) => {
                self.session.is_current = true;
                self.session.step =
                    Some(Step::Strong(Box::new(Proposed { args: owned(self.args), deadline })));
            }
            Ok(Err(Error::EntryTooLarge)) => self.split_batch(),
            Ok(Err(error)) => {
                // Further requests have had no time to arrive.
                self.keep_watching();
                self.refuse(&error.into());
            }
            Err(error) => self.refuse(&error),
        }
    }

    /// Sends the writes of a batch that was too large one by one. Nothing was done, and each may fit alone.
    fn split_batch(&mut self) {
        if self.session.batch.is_empty() {
            return self.refuse(&Error::EntryTooLarge.into());
        }
        self.session.put_back(usize::MAX);
        self.session.max_batch = 0;
        self.begin_strong();
    }

    fn write(&mut self) -> Outcome<Write> {
        let mut requests = vec![blobs(self.args)];
        requests.extend(self.session.batch.iter().map(|request| blobs(request)));
        self.proposal(requests, false)
    }

    /// Returns the transaction, unless it only reads.
    fn transaction(&mut self) -> Outcome<Option<Write>> {
        let queued = self.session.transaction.iter().flat_map(|all| &all.requests);
        let queued: Vec<Vec<Blob>> = queued.map(|request| blobs(request)).collect();
        let mut commands = queued.iter().filter_map(|request| Some((find(&request[0])?, request)));
        if !commands.clone().any(|(command, _)| has_effect(command)) {
            return Ok(None);
        }
        if let Some((command, _)) = commands.find(|(command, request)| command.needs_connection(request)) {
            let name = command.name();
            return Err(
                format!("EXECABORT '{name}' cannot be in a transaction that writes strong keys").into()
            );
        }
        Ok(Some(Write { watch: self.db.watch(self.session.watched.keys()), ..self.proposal(queued, true)? }))
    }

    fn proposal(&mut self, mut requests: Vec<Vec<Blob>>, is_transaction: bool) -> Outcome<Write> {
        let database = self.session.database.index() as u8;
        let wait = self.session.tried.map(|(_, deadline)| Wait {
            rank: self.session.leader_rank,
            timeout: deadline.saturating_sub(self.db.cluster.uptime()),
        });
        let (sources, is_resp3) = (self.sources_of(&mut requests)?, self.reply.is_resp3);
        let proposal = Proposal { requests, sources, is_transaction, database, is_resp3, wait };
        Ok(Write { protocol: Protocol::Redis, content: encode(&proposal).into(), watch: None })
    }

    /// Continues a request whose wait for the log has ended.
    pub(super) fn end_strong(&mut self, decided: Result<Answer, Error>, deadline: u64) {
        match decided {
            // The node catches up with the log before the next script, so that other clients get their answers.
            Ok(Answer::Read) if self.session.must_yield(self.clients, self.args[0]) => self.begin_strong(),
            Ok(Answer::Read) => commands::run(self),
            Ok(Answer::Stale) => self.propose(deadline),
            Ok(Answer::Done(answer)) => match decode(&answer).ok().flatten() {
                Some(executed) => self.finish(executed),
                None => self.refuse(&Error::OtherVersion.into()),
            },
            Ok(Answer::TooLarge) => self.split_batch(),
            // `XREAD` travels as a write does, but changes nothing.
            Err(Error::Unknown) if self.args[0].eq_ignore_ascii_case(b"xread") => {
                self.refuse(&Error::NoLeader.into())
            }
            Err(error) => self.refuse(&error.into()),
        }
    }

    fn finish(&mut self, executed: Executed) {
        match executed {
            Executed::Replied(reply, number, left) => {
                self.session.put_back(left);
                // The next batch has twice the requests that were executed, so that few are sent in vain.
                if left > 0 || self.session.max_batch > 0 {
                    self.session.max_batch = 2 * self.session.batch.len() + 1;
                }
                self.count_executed();
                self.session.database = database(number);
                self.end_transaction();
                // The answer may be all that is left of a value.
                self.reply.is_vital = true;
                self.reply.put(&reply);
                self.reply.is_vital = false;
            }
            // The client is not blocked meanwhile, so it cannot time out while the key has members.
            Executed::Deferred => return self.begin_strong(),
            Executed::Blocked(args, keys, Wait { rank, timeout }) => {
                self.session.leader_rank = rank;
                let deadline = self.db.keys.now().saturating_add(timeout);
                self.session.block(self.db, &slices(&args), &slices(&keys), deadline);
                // A later request may have filled a key already.
                self.session.signal_filled_keys(self.db);
            }
            Executed::Resolved(args) => {
                let Call { db, clients, session, reply, .. } = self;
                return commands::run(&mut Call { db, clients, session, reply, args: &slices(&args) });
            }
        }
        (self.session.tried, self.session.batch) = (None, Vec::new());
    }

    /// Shows the requests that the leader has executed to the statistics and the monitors of this node.
    fn count_executed(&mut self) {
        let queued = self.session.transaction.iter().flat_map(|all| &all.requests);
        for args in queued
            .map(|request| borrowed(request))
            .chain([self.args.into()])
            .chain(self.session.batch.iter().map(|it| borrowed(it)))
        {
            commands::record(self.db, &mut self.clients.statistics, self.session, &args);
        }
    }

    /// Lets a refused `WATCH` guard the transaction of a client that may not wait for its answer.
    pub(super) fn keep_watching(&mut self) {
        if self.args[0].eq_ignore_ascii_case(b"watch") {
            self.args[1..].iter().for_each(|key| _ = self.session.watched.insert(&mut self.db.keys, key));
        }
    }

    fn refuse(&mut self, error: &ErrorReply) {
        self.end_transaction();
        (0..=std::mem::take(&mut self.session.batch).len()).for_each(|_| self.reply.error(error));
        (self.session.tried, self.session.is_current) = (None, false);
    }

    fn end_transaction(&mut self) {
        if self.session.transaction.take().is_some() {
            self.session.watched.clear();
        }
    }
}

/// Executes the writes of all nodes on the leader's draft.
#[derive(Default)]
pub(crate) struct Executor {
    clients: Clients,
    fairness: Fairness,
}

impl Executor {
    /// Returns the encoded answer. It is `None` if the request is that of an unknown version.
    pub(crate) fn execute(&mut self, draft: &mut Db, content: &[u8], share: Duration) -> Vec<u8> {
        let proposal =
            decode(content).ok().filter(|it: &Proposal| it.requests.iter().all(|args| !args.is_empty()));
        encode(&proposal.map(|proposal| self.run(draft, proposal, share)))
    }

    fn run(&mut self, db: &mut Db, proposal: Proposal, share: Duration) -> Executed {
        let Proposal { requests, sources, is_transaction, database: number, is_resp3, wait } = proposal;
        if let ([request], false) = (&requests[..], is_transaction)
            && request[0].eq_ignore_ascii_case(b"xread")
        {
            return Executed::Resolved(resolve_ids(db, &slices(request)));
        }
        let awaited = match &requests[..] {
            [request] if !is_transaction => awaited_keys(&slices(request)),
            _ => Vec::new(),
        };
        let (rank, now) = (wait.map(|wait| wait.rank), db.keys.now());
        if let Some((key, entry)) = awaited.iter().find_map(|key| Some((key, db.keys.get(key)?)))
            && self.fairness.defers(key, entry.view().len(), rank, now)
        {
            return Executed::Deferred;
        }
        let (clients, reply) = (&mut self.clients, &mut Reply::default());
        let session = &mut Session {
            is_authenticated: true,
            database: database(number),
            tried: wait.map(|wait| (0, db.cluster.uptime().saturating_add(wait.timeout))),
            ..Session::default()
        };
        (reply.is_resp3, clients.scripts.offered) = (is_resp3, sources);
        clients.scripts.begin_iteration();
        let mut left = 0;
        if is_transaction {
            let mut transaction = Transaction::default();
            transaction.requests = requests.iter().map(|request| owned(&slices(request))).collect();
            session.transaction = Some(transaction);
            commands::run(&mut Call { db, clients, session, reply, args: &[b"exec"] });
        } else {
            left = requests.len();
            for request in &requests {
                commands::run(&mut Call { db, clients, session, reply, args: &slices(request) });
                left -= 1;
                // Other clients come first after slow scripts. Too long a reply is refused anyway.
                if clients.scripts.spent() > share || reply.bytes.len() as u64 > MAX_ENTRY_BYTES {
                    break;
                }
            }
        }
        clients.scripts.offered.clear();
        if let Some(blocked) = session.unblock(db) {
            let timeout = blocked.wait.deadline.saturating_sub(db.cluster.uptime());
            let keys = blocked.wait.queues.into_iter().map(|queue| queue.key).collect();
            let rank = self.fairness.enqueue(&awaited, rank, now, timeout);
            return Executed::Blocked(blobs(&blocked.args), keys, Wait { rank, timeout });
        }
        rank.inspect(|rank| self.fairness.remove(&awaited, *rank));
        Executed::Replied(std::mem::take(&mut reply.bytes).into(), session.database.index() as u8, left)
    }
}

/// Returns the keys from which a blocking pop may take a member. Other requests have none.
fn awaited_keys<'a>(args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    match find(args[0]).filter(|command| command.is_blocking_pop() && command.accepts(args)) {
        Some(command) if matches!(command.name(), "blmove" | "brpoplpush") => vec![args[1]],
        Some(command) => command.all_keys_of(args).unwrap_or_default().into_vec(),
        None => Vec::new(),
    }
}
