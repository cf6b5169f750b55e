//! Commands that run [scripts](crate::api::redis::scripts), and the commands that scripts run.
//!
//! A script is one request, so other nodes receive its effects as one transaction. The pipeline has
//! prepared only the keys that it declares. A script cannot wait, so any other key is made ready at once.
//! If that needs a further shard, a script without effects so far is dropped, and runs again. Otherwise its command fails.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{
    Args, COUNTED_AFTER_ONE, Call, Command, Flags, Kind, Outcome, execute_admitted, find, no_subcommand,
    other, read, subcommands, whole, with_keys, write,
};
use crate::api::redis::lua::{Deadline, STOPPED};
use crate::api::redis::parser::Parts;
use crate::api::redis::reply::Reply;
use crate::api::redis::scripts::Shebang;
use crate::cluster::quorum::Consistency;
use crate::db::Db;
use crate::db::budget::{ELEMENT_BYTES, Lease, MAX_EXCESS_BYTES, excess, let_script_move, pool};
use crate::error::Error;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::pages::MAX_STRING_BYTES;

pub(super) const COMMANDS: &[Command] = &[
    // A full node refuses the commands of a script, and not the script, which may release a lock.
    write("eval", -3, COUNTED_AFTER_ONE, |call| eval(call, Given::Source, false))
        .with(Flags::SCRIPT)
        .with(Flags::FREES),
    write("evalsha", -3, COUNTED_AFTER_ONE, |call| eval(call, Given::Hash, false))
        .with(Flags::SCRIPT)
        .with(Flags::FREES),
    read("eval_ro", -3, COUNTED_AFTER_ONE, |call| eval(call, Given::Source, true))
        .with(Flags::SCRIPT)
        .with(Flags::NO_STATS),
    read("evalsha_ro", -3, COUNTED_AFTER_ONE, |call| eval(call, Given::Hash, true))
        .with(Flags::SCRIPT)
        .with(Flags::NO_STATS),
    other("script", -2, script).subcommands(subcommands::SCRIPT).with(Flags::SCRIPT),
    other("function", -2, function),
    other("fcall", -3, |_| Err(NO_FUNCTIONS.into())),
    other("fcall_ro", -3, |_| Err(NO_FUNCTIONS.into())),
];

const NO_FUNCTIONS: &str = "ERR functions are not supported: use EVAL";
const UNKNOWN: &str = "ERR Unknown Redis command called from script";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";
const UNPREPARED: &str = "ERR Script attempted to access a key in a shard that was not prepared for it: \
    pass the key in KEYS, or give it the {tag} of one of them. A key of another database needs the tag";

/// The maximum number of shards with which a script runs again. Each may take a run, and all must fit in memory.
const MAX_NEEDED_SHARDS: usize = 64;
/// The same for its waits for a merge or a removal. After the first ones it waits for all keys, and not for each.
const MAX_WAITS: usize = 64;
const MAX_SINGLE_WAITS: usize = 8;
/// The size of an answer after which a script that writes is taken to move those values, and not to run away.
const MIN_MOVED_BYTES: usize = 64 << 10;

/// The commands about the connection or the server that a script may run.
const ALLOWED: [&str; 11] = [
    "ping", "echo", "select", "time", "publish", "spublish", "pubsub", "info", "command", "slowlog",
    "lastsave",
];
/// The commands about keys that Redis 7.0 refuses in a script.
const BLOCKING: [&str; 6] = ["blpop", "brpop", "brpoplpush", "blmove", "bzpopmin", "bzpopmax"];

/// The form in which a request names its script.
#[derive(Clone, Copy)]
enum Given {
    Source,
    Hash,
}

fn eval(call: &mut Call<'_>, given: Given, is_read_only: bool) -> Outcome {
    let (timeout, args) = (timeout(call)?, call.args);
    let count = usize::try_from(whole(args[2])?).map_err(|_| "ERR Number of keys can't be negative")?;
    let (keys, rest) =
        args[3..].split_at_checked(count).ok_or("ERR Number of keys can't be greater than number of args")?;
    let names: Parts<'_> = keys.iter().map(|key| name_of(key)).collect();
    // The commands of the script borrow the clients and the session.
    let (mut scripts, mut reply) = (std::mem::take(&mut call.clients.scripts), std::mem::take(call.reply));
    let (database, was_in_transaction) = (call.session.database, call.session.is_in_transaction);
    call.session.is_in_transaction = true;
    // The limit for answers applies, since a script can repeat a value without an end.
    reply.is_vital = false;
    let (before, leased, writes) = (reply.bytes.len(), reply.lease.taken(), call.db.keys.writes());
    let outcome = scripts.limited(timeout, was_in_transaction, |scripts, limits| {
        let hash = match given {
            Given::Source => scripts.add(args[1], false, limits)?,
            Given::Hash => scripts.add_offered(call.word(1), limits)?,
        };
        let (interpreter, script) = scripts.get(&hash).ok_or(NO_SCRIPT)?;
        call.session.script_deadline = Some(limits.deadline.clone());
        let mut host = Host::new(call, script.shebang, is_read_only)?;
        host.repeatable_at.take_if(|_| was_in_transaction);
        let run = &mut |args: &[&[u8]], to: &mut Reply| host.run(args, to);
        let outcome = interpreter.run(&script.compiled, [&names, rest], limits, run, &mut reply);
        if let (Err(error), Some(last)) = (&outcome, &host.last_error)
            && error.starts_with(last.as_str())
        {
            host.call.clients.statistics.retract(last);
        }
        outcome
    });
    if !was_in_transaction {
        call.session.script_bytes = 0;
    }
    // The answer outlives the script. After a write it may be all that is left of a value.
    let max_excess =
        if call.db.keys.writes() == writes && !was_in_transaction { 0 } else { MAX_EXCESS_BYTES };
    reply.is_too_long |= reply.lease.taken() > leased && excess() > max_excess;
    (call.session.is_in_transaction, call.session.script_deadline) = (was_in_transaction, None);
    (call.clients.scripts, *call.reply, call.session.database) = (scripts, reply, database);
    if call.session.needed.is_empty() {
        return outcome;
    }
    call.reply.discard(before);
    Ok(())
}

impl Call<'_> {
    /// Returns the texts of the scripts that some requests name by their hashes, for another node to run them. This
    /// one remembers the new scripts.
    pub(in crate::api::redis) fn sources_of(
        &mut self,
        requests: &mut [Vec<Blob>],
    ) -> Outcome<BTreeMap<String, Blob>> {
        let mut sources = BTreeMap::new();
        for args in requests {
            let Some(command) = find(&args[0]).filter(|command| command.has(Flags::SCRIPT)) else { continue };
            let (timeout, scripts) = (timeout(self)?, &mut self.clients.scripts);
            let is_load = command.loads_script(args);
            if is_load || ["eval", "eval_ro"].contains(&command.name) {
                let source = &args[1 + usize::from(is_load)];
                // The other node reports a wrong one.
                _ = scripts.limited(timeout, false, |scripts, limits| scripts.add(source, is_load, limits));
                continue;
            }
            let hash = String::from_utf8_lossy(&args[1]).to_lowercase();
            match scripts.source(&hash) {
                Some(source) => _ = sources.insert(hash, source),
                // No script has an empty hash, so the answer is `NOSCRIPT` there too.
                None => args[1] = Blob::EMPTY,
            }
        }
        Ok(sources)
    }
}

impl Command {
    /// Returns true if a request concerns the connection or the node of its client.
    pub(in crate::api::redis) fn needs_connection(&self, args: &[Blob]) -> bool {
        let runs_anywhere = ALLOWED.contains(&self.name) || ["unwatch", "wait"].contains(&self.name);
        self.kind == Kind::Other && !runs_anywhere && !self.loads_script(args)
    }

    fn loads_script(&self, args: &[Blob]) -> bool {
        self.name == "script" && matches!(args, [_, word, _] if word.eq_ignore_ascii_case(b"load"))
    }
}

fn timeout(call: &Call<'_>) -> Outcome<Duration> {
    call.db.node.script_timeout.ok_or_else(|| "ERR scripts are turned off on this node (--no-scripts)".into())
}

/// Runs the commands of a script.
struct Host<'a, 'b> {
    call: &'a mut Call<'b>,
    /// The script may run again while the keys have this number of writes.
    repeatable_at: Option<u64>,
    is_read_only: bool,
    /// True if a full node accepts all writes of the script.
    is_admitted: bool,
    /// True once a command has had a [long answer](MIN_MOVED_BYTES).
    has_read_much: bool,
    /// The memory of its writes and messages, which stay until the end of the iteration.
    lease: Lease,
    /// The last error that was counted for one of its commands.
    last_error: Option<String>,
}

impl<'a, 'b> Host<'a, 'b> {
    fn new(call: &'a mut Call<'b>, shebang: Option<Shebang>, is_ro: bool) -> Outcome<Self> {
        // Each script of a transaction has a lease of its own, so that none fails halfway because of the others.
        if call.session.script_bytes > pool() {
            return Err(Error::RequestTooLarge.into());
        }
        // A script with a shebang declares its writes, and is refused as a whole.
        if let Some(Shebang { no_writes: false, allow_oom }) = shebang {
            if is_ro {
                return Err("ERR Can not execute a script with write flag using *_ro command.".into());
            }
            call.db.admit_write(!allow_oom)?;
        }
        let repeatable_at = Some(call.db.keys.writes());
        let is_read_only = is_ro || shebang.is_some_and(|shebang| shebang.no_writes);
        let is_admitted = shebang.is_some();
        Ok(Host {
            call,
            repeatable_at,
            is_read_only,
            is_admitted,
            has_read_much: false,
            lease: Lease::default(),
            last_error: None,
        })
    }

    fn run(&mut self, args: Args<'_>, reply: &mut Reply) -> Outcome {
        let (command, calls) = (find(args[0]), self.call.clients.statistics.calls);
        self.execute(command, args, reply).inspect_err(|error| {
            if !self.call.session.needed.is_empty() {
                // The script runs again, and its client does not see this error.
                return self.call.session.script_deadline.iter().for_each(Deadline::expire);
            }
            if self.call.clients.statistics.calls == calls {
                self.call.clients.statistics.reject(command.map(|command| command.name), error);
            }
            self.last_error = Some(error.to_string());
        })?;
        if reply.is_too_long { Err(Error::RequestTooLarge.into()) } else { Ok(()) }
    }

    fn execute(&mut self, command: Option<&Command>, args: Args<'_>, reply: &mut Reply) -> Outcome {
        let command = command.ok_or(UNKNOWN)?;
        self.admit(command, args)?;
        let (writes, answered) = (self.call.db.keys.writes(), reply.bytes.len());
        with_keys(self.call.session.database, args, |args| {
            self.prepare(command, args)?;
            self.repeatable_at.take_if(|_| command.has(Flags::PUBLISH));
            let Call { db, clients, session, .. } = &mut *self.call;
            db.stats.commands += 1;
            execute_admitted(&mut Call { db, clients, session, reply, args }, command)
        })?;
        // The command may have left out keys.
        if command.kind == Kind::Read && self.call.is_late() {
            return Err(STOPPED.into());
        }
        // As in Redis, a full node does not stop a script halfway.
        self.is_admitted |= command.is_write();
        self.has_read_much |= reply.bytes.len() > answered + MIN_MOVED_BYTES;
        if self.call.db.keys.writes() != writes {
            let is_move = command.has(Flags::FREES) || self.has_read_much;
            self.call.session.script_deadline.iter().for_each(|deadline| deadline.record_write(is_move));
            if is_move {
                let_script_move();
            }
        }
        Ok(())
    }

    /// Fails if this script may not run a command.
    fn admit(&mut self, command: &Command, args: Args<'_>) -> Outcome {
        if !command.subcommands.is_empty()
            && args.get(1).is_some_and(|name| command.subcommand(name).is_none())
        {
            return Err(UNKNOWN.into());
        }
        if !command.accepts(args) {
            return Err("ERR Wrong number of args calling Redis command from script".into());
        }
        let name = command.name;
        let is_allowed = match command.kind {
            Kind::Other => ALLOWED.contains(&name),
            Kind::Read | Kind::Write => !command.has(Flags::SCRIPT) && !BLOCKING.contains(&name),
        };
        if !is_allowed {
            return Err("ERR This Redis command is not allowed from script".into());
        }
        // The options follow the names of the group and the consumer.
        if let Some(first) = [("xread", 1), ("xreadgroup", 4)].iter().find(|read| read.0 == name) {
            let mut options =
                args.iter().skip(first.1).take_while(|word| !word.eq_ignore_ascii_case(b"streams"));
            if options.any(|word| word.eq_ignore_ascii_case(b"block")) {
                return Err(
                    format!("ERR {name} command is not allowed with BLOCK option from scripts").into()
                );
            }
        }
        let has_effect = command.is_write() || command.has(Flags::PUBLISH);
        if has_effect && self.is_read_only {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        }
        if command.is_write() {
            let needs_room = command.needs_room(self.call.db, args.get(1).copied());
            self.call.db.admit_write(needs_room && !self.is_admitted)?;
        }
        // A script can pass one long string many times. The parser has this limit for clients.
        let bytes = args.iter().fold(0, |sum: usize, word| sum.saturating_add(word.len()));
        if bytes > MAX_STRING_BYTES {
            return Err(Error::RequestTooLarge.into());
        }
        if has_effect || !self.call.db.pubsub.monitors.is_empty() || self.call.db.keys.notifies_misses() {
            // A claim has the overhead already, and is corrected by a measurement.
            let Db { memory, pubsub, .. } = &*self.call.db;
            let is_claimed = command.adds_data() && memory.limit().is_some() && pubsub.monitors.is_empty();
            let overhead = if is_claimed { 0 } else { ELEMENT_BYTES };
            let bytes = bytes.max(command.unclaimed_bytes(args)) + overhead;
            self.lease.add(bytes)?;
            self.call.session.script_bytes += bytes;
        }
        Ok(())
    }

    /// Makes the keys of a command ready, as the pipeline does for a request.
    fn prepare(&mut self, command: &Command, args: Args<'_>) -> Outcome {
        let Call { db, session, .. } = &mut *self.call;
        super::finish_own_overwriting(db, command, args);
        if !command.uses_data() || db.runs_inline(session.level) {
            return Ok(());
        }
        let shards = command.shards_of(db.keys.sharding(), args);
        if shards.is_empty() {
            return Ok(());
        }
        let has_quorums = session.level == Consistency::One
            || db.keys.sharding().count() == 1
            || shards.iter().all(|shard| session.prepared.binary_search(shard).is_ok());
        let may_repeat = self.repeatable_at == Some(db.keys.writes()) && !db.keys.has_unfinished();
        let needed = || shards.iter().chain(&session.prepared).copied().collect::<BTreeSet<usize>>();
        if !has_quorums || !db.touch(&shards) {
            let needed = needed();
            if may_repeat && (session.prepared.len() + 1..=MAX_NEEDED_SHARDS).contains(&needed.len()) {
                session.needed = needed.into_iter().collect();
            }
            return Err(UNPREPARED.into());
        }
        let keys = command.all_keys_of(args);
        if may_repeat && session.undeclared.len() < MAX_WAITS {
            let unready = match &keys {
                Some(keys) => {
                    keys.iter().find(|key| !db.keys.prepare_briefly(key, command.is_write())).map(Some)
                }
                None => {
                    (db.keys.must_await_removal(None, false) || !db.keys.are_all_usable()).then_some(None)
                }
            };
            if let Some(key) = unready {
                session.needed = needed().into_iter().collect();
                session.undeclared.push(key.map(|key| Blob::from(*key)));
                session.undeclared.extend((session.undeclared.len() == MAX_SINGLE_WAITS).then_some(None));
                return Err(UNPREPARED.into());
            }
        }
        match keys {
            Some(keys) => keys.iter().for_each(|key| db.keys.make_readable(key)),
            // An error would leave the script half done.
            None => db.keys.make_all_readable(db.cluster.uptime()),
        }
        Ok(())
    }
}

fn script(call: &mut Call<'_>) -> Outcome {
    let timeout = timeout(call)?;
    match (call.word(1).as_str(), &call.args[2..]) {
        ("load", [source]) => {
            let hash = call.clients.scripts.limited(
                timeout,
                call.session.is_in_transaction,
                |scripts, limits| scripts.add(source, true, limits),
            )?;
            call.reply.bulk(hash.as_bytes());
        }
        ("exists", hashes @ [_, ..]) => {
            call.reply.list(hashes.len());
            for at in 2..call.args.len() {
                call.reply.flag(call.clients.scripts.contains(&call.word(at)));
            }
        }
        ("flush", [] | [_]) if ["", "sync", "async"].contains(&call.word(2).as_str()) => {
            call.clients.scripts.flush();
            call.reply.ok();
        }
        ("flush", _) => return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into()),
        // No request is read while a script runs. The timeout stops it.
        ("kill", []) => return Err("NOTBUSY No scripts in execution right now.".into()),
        ("debug", [_]) => return Err("ERR SCRIPT DEBUG is not supported".into()),
        _ => return no_subcommand(call),
    }
    Ok(())
}

fn function(call: &mut Call<'_>) -> Outcome {
    match call.word(1).as_str() {
        "flush" => call.reply.ok(),
        "list" => call.reply.list(0),
        _ => return Err(NO_FUNCTIONS.into()),
    }
    Ok(())
}
