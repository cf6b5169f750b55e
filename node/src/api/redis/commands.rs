//! The commands: how they are looked up, checked and run.
//!
//! On one node, a command does what it does in Redis. `docs/redis.md` says what concurrent commands
//! do.
#![allow(clippy::unnecessary_wraps, reason = "all commands have one signature")]

mod bits;
mod cluster;
mod connection;
mod databases;
mod dump;
mod eval;
mod expiry;
mod forecast;
mod geo;
mod hashes;
mod hyperloglog;
mod info;
mod keys;
mod lists;
mod numbers;
mod observing;
mod pubsub;
mod scan;
mod sets;
mod sort;
mod sorted;
mod streams;
mod strings;
mod subcommands;
mod table;
#[cfg(test)]
mod tests;
mod transactions;

pub(super) use self::databases::with_keys;
pub(super) use self::observing::record;
pub(super) use self::pubsub::{deliver, deliver_some};
pub(super) use self::scan::Cursors;
pub(super) use self::streams::{StreamWait, awaits_new_entries, resolve_ids};
pub(super) use self::table::{Command, Flags};

use std::borrow::Cow;
use std::fmt::Write as _;
use std::sync::LazyLock;

use rustc_hash::FxHashMap;

use self::table::{
    ADDS, ALL, COUNTED, COUNTED_AFTER_ONE, DELETES, Growth, Kind, NONE, ONE, OVERWRITES, REMOVES_MEMBERS,
    Resets, TWO, control, other, read, write,
};
use super::client::{Clients, Pending, Session, Silence, Step};
use super::lua::Deadline;
use super::multi_shard::Split;
use super::parser::{borrowed, owned};
use super::reply::Reply;
use crate::api::redis::error::ErrorReply;
use crate::db::Db;
use crate::db::budget::Lease;
use crate::error::Error;
use crate::keyspace::database::Database;
use crate::keyspace::entry::View;
use crate::keyspace::entry::decimal::{float, integer};
use crate::system::allocated;

/// The result of a command. Its answer is in the reply, unless it has failed.
pub(super) type Outcome<T = ()> = Result<T, ErrorReply>;

pub(super) const SYNTAX: &str = "ERR syntax error";
pub(super) const NO_KEY: &str = "ERR no such key";
pub(super) const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
const OUT_OF_RANGE: &str = "ERR value is out of range, must be positive";
/// The number of small values that a command unpacks without a lease: about a megabyte.
const MAX_UNLEASED_KEYS: usize = 1_000;

/// Arguments of a request.
pub(super) type Args<'a> = &'a [&'a [u8]];

/// A command that is being run.
pub(super) struct Call<'a> {
    pub(super) db: &'a mut Db,
    /// All clients except this one.
    pub(super) clients: &'a mut Clients,
    pub(super) session: &'a mut Session,
    pub(super) reply: &'a mut Reply,
    /// The arguments. The first one is the name of the command.
    pub(super) args: &'a [&'a [u8]],
}

const BEHIND: &str = "ERR this command would reset a key before this node has caught up, and was not \
    executed: the other writes of its transaction or script remain";
const EXECUTED: &str = "ERR the transaction was executed, but its answer is too long";

/// All commands by name.
pub(super) static COMMANDS: LazyLock<FxHashMap<&'static [u8], &'static Command>> = LazyLock::new(|| {
    let families = [
        bits::COMMANDS,
        cluster::COMMANDS,
        connection::COMMANDS,
        databases::COMMANDS,
        dump::COMMANDS,
        eval::COMMANDS,
        expiry::COMMANDS,
        geo::COMMANDS,
        hashes::COMMANDS,
        hyperloglog::COMMANDS,
        info::COMMANDS,
        keys::COMMANDS,
        lists::COMMANDS,
        numbers::COMMANDS,
        observing::COMMANDS,
        pubsub::COMMANDS,
        scan::COMMANDS,
        sets::COMMANDS,
        sort::COMMANDS,
        sorted::COMMANDS,
        streams::COMMANDS,
        strings::COMMANDS,
        transactions::COMMANDS,
    ];
    families.into_iter().flatten().map(|command| (command.name.as_bytes(), command)).collect()
});

/// Returns the command with a name, in upper or lower case.
pub(super) fn find(name: &[u8]) -> Option<&'static Command> {
    // Every command fits, so the lookup allocates nothing. A longer name is unknown.
    let mut lower = [0; 32];
    let lower = lower.get_mut(..name.len())?;
    lower.copy_from_slice(name);
    lower.make_ascii_lowercase();
    COMMANDS.get(&*lower).copied()
}

/// Runs a request, or adds it to the client's transaction.
pub(super) fn run(call: &mut Call<'_>) {
    let (before, calls) = (call.reply.bytes.len(), call.clients.statistics.calls);
    let mut outcome = try_run(call);
    if call.reply.is_too_long {
        call.reply.discard(before);
        let is_executed = call.session.ran(Flags::EXEC) || call.session.ran(Flags::SCRIPT);
        outcome = Err(if is_executed { EXECUTED.into() } else { Error::RequestTooLarge.into() });
    }
    if let Err(message) = outcome {
        // The command may have begun its answer before it has failed.
        call.reply.bytes.truncate(before);
        call.reply.error(&message);
        if call.clients.statistics.calls == calls {
            call.clients.statistics.reject(call.session.found.map(|command| command.name), &message);
        }
    }
    // Messages that the command has published follow its answer, and must not be suppressed with it.
    if call.session.silence == Silence::Off {
        deliver(call.db, call.clients, Some((call.session.slot, call.reply)));
    }
}

fn try_run(call: &mut Call<'_>) -> Outcome {
    let name = call.args[0];
    let is_same = |found: &&Command| found.is_named(name);
    call.session.found = call.session.found.filter(is_same).or_else(|| find(name));
    let Some(command) = call.session.found.filter(|command| command.accepts(call.args)) else {
        // A web page can make a browser send requests to this port, but it cannot choose their
        // first word.
        if [&b"post"[..], b"host:"].contains(&&*call.args[0].to_ascii_lowercase()) {
            call.session.is_over = true;
        }
        call.session.abort_transaction();
        // `EXEC` ends the transaction, even if its own arguments are wrong.
        if call.session.found.is_some_and(|command| command.has(Flags::EXEC)) {
            call.session.transaction = None;
            call.session.watched.clear();
            return Err(
                "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"
                    .into(),
            );
        }
        return Err(unknown(call.args));
    };
    call.session.command = Some(command);
    call.db.stats.commands += 1;
    if !call.session.is_authenticated && !command.has(Flags::NO_AUTH) {
        return Err("NOAUTH Authentication required.".into());
    }
    if call.session.only_listens(call.reply.is_resp3) && !command.has(Flags::LISTENER) {
        return Err(format!(
            "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
            command.name
        )
        .into());
    }
    if call.session.transaction.is_some() && command.has(Flags::NO_MULTI) {
        call.session.abort_transaction();
        return Err("ERR Command not allowed inside a transaction".into());
    }
    if !command.has(Flags::UNQUEUED) && call.session.queue(call.args) {
        // The leader of the strong keyspace checks its writes at `EXEC`.
        if let Err(problem) = may_run(call.db, command, call.args.get(1))
            && !call.db.is_strong()
        {
            call.session.abort_transaction();
            return Err(problem.into());
        }
        if let Some(transaction) = call.session.transaction.as_mut().filter(|_| command.has(Flags::SELECT)) {
            transaction.database = databases::database(call.args[1]).ok().or(transaction.database);
        }
        call.reply.simple("QUEUED");
        return Ok(());
    }
    if call.session.would_lose_item(command) {
        // The later requests may rely on the item.
        call.session.is_over = true;
        return Ok(());
    }
    if command.has_one_target(call.args) && !call.db.is_strong() {
        write_key(call, command)
    } else {
        execute(call, command)
    }
}

/// Runs a write to one key. If it finds a large value that has expired, it waits until that is removed in parts.
fn write_key(call: &mut Call<'_>, command: &Command) -> Outcome {
    let before = call.reply.bytes.len();
    let notifications = call.db.keys.allow_deferral();
    let outcome = execute(call, command);
    if !call.db.keys.end_deferral(notifications) {
        return outcome;
    }
    call.reply.bytes.truncate(before);
    // The parts of a request for many shards cannot be repeated.
    if call.session.multi_shard.is_some() {
        return execute(call, command);
    }
    let mut request = call.session.request(command.shards_of(call.db.keys.sharding(), call.args));
    call.db.defer(call.session.ticket(), &mut request, command.keys_of(call.args)[0]);
    let pending = Pending { request, args: owned(call.args), answer: Vec::new() };
    call.session.step = Some(Step::Request(Box::new(pending)));
    Ok(())
}

/// Runs a command that was looked up and checked.
fn execute(call: &mut Call<'_>, command: &Command) -> Outcome {
    may_run(call.db, command, call.args.get(1))?;
    execute_admitted(call, command)
}

/// Runs a command that [may run](may_run).
fn execute_admitted(call: &mut Call<'_>, command: &Command) -> Outcome {
    // An earlier request of the same transaction may have changed what this one resets.
    if call.session.is_in_transaction && would_reset(call.db, call.session.database, call.args) {
        // `TRYAGAIN` would make a client repeat the other writes.
        return Err(BEHIND.into());
    }
    if command.adds_data() {
        call.db.claim_arguments(call.args)?;
    }
    finish_own_overwriting(call.db, command, call.args);
    if command.kind == Kind::Write && call.db.keys.is_removing() {
        command.keys_of(call.args).iter().for_each(|key| call.db.keys.finish_removal(key));
    }
    call.session.has_written |= command.kind == Kind::Write;
    // Monitors see a script before its commands.
    if command.has(Flags::SCRIPT) {
        call.show_to_monitors(command);
    }
    let timer = call.clients.statistics.begin(command.name);
    // A source may be the target too, so it is counted before the write.
    if let Some(sources) = command.sources(call.args) {
        count_reads(call, sources);
    }
    call.db.keys.take_lookup();
    call.db.keys.coalesce(command.writes_little(call.args));
    if command.has(Flags::NO_TOUCH) {
        call.db.keys.ignore_uses();
    }
    let outcome = call.execute(command);
    call.db.keys.coalesce(false);
    if command.kind == Kind::Read && !command.has(Flags::NO_STATS) {
        // Most commands have looked up their only key.
        let has_one_key = command.keys == ONE || command.keys == ALL && call.args.len() == 2;
        match call.db.keys.take_lookup().filter(|_| has_one_key) {
            Some(is_found) => call.db.keys.count_read(call.args[1], is_found),
            None if outcome.is_ok() => count_reads(call, command.key_positions(call.args)),
            None => {}
        }
    }
    call.db.keys.end_command();
    call.clients.statistics.end(command.name, timer, outcome.as_ref().err().map(|error| &**error));
    call.observe(command);
    outcome
}

/// Completes the earlier writes of a transaction or a script to the keys of a command.
fn finish_own_overwriting(db: &mut Db, command: &Command, args: Args<'_>) {
    if db.keys.has_unfinished() {
        match command.all_keys_of(args) {
            Some(keys) => keys.iter().for_each(|key| db.keys.finish_own_overwriting(Some(key))),
            None => db.keys.finish_own_overwriting(None),
        }
    }
}

/// Counts the keys at some positions as hits or misses.
fn count_reads(call: &mut Call<'_>, positions: impl Iterator<Item = usize>) {
    let keys = &mut call.db.keys;
    keys.ignore_uses();
    positions.for_each(|at| keys.count_read(call.args[at], keys.has(call.args[at])));
    keys.end_command();
}

/// Fails for a write if the disk has failed, or if the memory is full.
fn may_run(db: &Db, command: &Command, subcommand: Option<&impl AsRef<[u8]>>) -> Result<(), Error> {
    let subcommand = subcommand.map(AsRef::as_ref);
    let is_get = command.has(Flags::GETS) && subcommand.is_some_and(|it| it.eq_ignore_ascii_case(b"get"));
    if command.kind == Kind::Write && !is_get {
        db.admit_write(command.needs_room(db, subcommand))
    } else {
        Ok(())
    }
}

/// Returns true if a request would reset a counter or an expired value before the node has caught up.
pub(crate) fn would_reset(db: &Db, selected: Database, args: &[&[u8]]) -> bool {
    db.holds_resets()
        && find(args[0])
            .is_some_and(|command| command.accepts(args) && command.would_reset(db, selected, args, false))
}

/// Returns true if one of the requests of a transaction would.
pub(super) fn would_any_reset(db: &Db, mut selected: Database, requests: &[Vec<Vec<u8>>]) -> bool {
    let resets = |request: &Vec<Vec<u8>>| {
        let Some(command) = find(&request[0]) else { return false };
        if command.has(Flags::SELECT) {
            selected = databases::database(&request[1]).unwrap_or(selected);
        }
        command.would_reset(db, selected, &borrowed(request), true)
    };
    db.holds_resets() && requests.iter().any(resets)
}

fn unknown(args: &[&[u8]]) -> ErrorReply {
    let name = String::from_utf8_lossy(args[0]);
    if let Some(command) = find(args[0]) {
        let Some(given) = args.get(1).filter(|_| !command.subcommands.is_empty()) else {
            return wrong_number(command.name);
        };
        return match command.subcommand(given) {
            Some((known, _)) => wrong_number(&format!("{}|{known}", command.name)),
            None => {
                format!("ERR unknown subcommand '{}'. Try {} HELP.", shown(given), name.to_uppercase()).into()
            }
        };
    }
    // The words are those of Redis, whose own tests are run against this node.
    let mut message = format!("ERR unknown command '{}', with args beginning with: ", shown(args[0]));
    for argument in &args[1..] {
        let argument = shown(argument);
        if message.len() + argument.len() > 256 {
            break;
        }
        _ = write!(message, "'{argument}' ");
    }
    message.into()
}

fn wrong_number(command: &str) -> ErrorReply {
    format!("ERR wrong number of arguments for '{command}' command").into()
}

/// Returns the beginning of an argument, for an error.
fn shown(argument: &[u8]) -> String {
    String::from_utf8_lossy(argument).chars().take(128).collect()
}

/// Answers a subcommand that its command does not handle: `HELP` lists the others, and all else fails.
fn no_subcommand(call: &mut Call<'_>) -> Outcome {
    let (name, known) =
        (call.word(0).to_uppercase(), find(call.args[0]).map_or(&[][..], |it| it.subcommands));
    if call.word(1) == "help" && !known.is_empty() {
        let lines = known.iter().map(|(what, _)| format!("{name} {}", what.to_uppercase()));
        call.reply.bulks(&lines.collect::<Vec<_>>());
        return Ok(());
    }
    let what = shown(call.args.get(1).copied().unwrap_or_default());
    Err(format!("ERR unknown subcommand or wrong number of arguments for '{what}'. Try {name} HELP.").into())
}

impl Call<'_> {
    /// Runs a command without any checks.
    pub(super) fn execute(&mut self, command: &Command) -> Outcome {
        // A single write returns a value once. A transaction can repeat that without an end, unless the write removes it.
        self.reply.is_vital =
            command.kind == Kind::Write && (!self.session.is_in_transaction || command.has(Flags::POPS));
        let outcome = (command.run)(self);
        self.reply.is_vital = false;
        outcome
    }

    fn view(&self, key: &[u8]) -> Option<View<'_>> {
        self.db.keys.get(key).map(|entry| entry.view())
    }

    /// Unpacks the values that a command needs at the same time, if they are many. Returns the lease for that memory.
    fn unpack_all(&self, keys: Args<'_>, has_type: fn(View<'_>) -> bool) -> Outcome<Lease> {
        let (before, mut lease) = (allocated(), Lease::default());
        for key in keys.iter().take_while(|_| keys.len() > MAX_UNLEASED_KEYS) {
            if !self.view(key).is_none_or(has_type) {
                return Err(Error::WrongType.into());
            }
            if !lease.cover(allocated().saturating_sub(before) as usize) {
                return Err(Error::RequestTooLarge.into());
            }
        }
        Ok(lease)
    }

    /// Returns true if a script calls this command, and its time is over. Matching many keys takes long.
    fn is_late(&self) -> bool {
        self.session.script_deadline.as_ref().is_some_and(Deadline::is_past)
    }

    /// Returns true for a further try of a blocking command. As in Redis, a pop then passes over the keys that
    /// have got another type meanwhile.
    fn has_waited(&self) -> bool {
        self.session.tried.is_some()
    }

    /// Returns an argument in lower case.
    fn word(&self, at: usize) -> String {
        let word = self.args.get(at).copied().unwrap_or_default();
        // The strict check is several times faster.
        str::from_utf8(word)
            .map_or_else(|_| String::from_utf8_lossy(word), Cow::Borrowed)
            .to_ascii_lowercase()
    }
}

fn whole(text: &[u8]) -> Outcome<i64> {
    integer(text).ok_or_else(|| Error::NotInteger.into())
}

fn real(text: &[u8]) -> Outcome<f64> {
    float(text).ok_or_else(|| Error::NotNumber.into())
}

/// Returns a number that must be positive.
fn positive(text: &[u8]) -> Outcome<usize> {
    let number = whole(text)?;
    usize::try_from(number).map_err(|_| OUT_OF_RANGE.into())
}

/// Reads the optional count after the key.
fn optional_count(call: &Call<'_>) -> Outcome<Option<usize>> {
    match call.args[2..] {
        [] => Ok(None),
        [count] => positive(count).map(Some).map_err(|_| OUT_OF_RANGE.into()),
        _ => Err(SYNTAX.into()),
    }
}

/// Reads the number after a word, such as `COUNT 5`, if these are the only options.
fn only_option(options: Args<'_>, name: &str, invalid: &'static str) -> Outcome<Option<usize>> {
    match options {
        [] => Ok(None),
        [word, number] if word.eq_ignore_ascii_case(name.as_bytes()) => {
            Ok(Some(positive(number).map_err(|_| invalid)?))
        }
        _ => Err(SYNTAX.into()),
    }
}

/// Reads the `COUNT` of `LMPOP` and `ZMPOP`.
fn count_option(options: Args<'_>) -> Outcome<usize> {
    const INVALID: &str = "ERR count should be greater than 0";
    let count = only_option(options, "count", INVALID)?.unwrap_or(1);
    if count > 0 { Ok(count) } else { Err(INVALID.into()) }
}

/// Reads the `LIMIT` of `SINTERCARD` and `ZINTERCARD`. As in Redis, 0 means that there is none.
fn limit_option(options: Args<'_>) -> Outcome<usize> {
    let limit = only_option(options, "limit", "ERR LIMIT can't be negative")?;
    Ok(limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX))
}

/// Reads a number of keys, and the keys. Returns them, and the arguments after them.
fn numbered_keys<'a>(call: &Call<'a>, at: usize) -> Outcome<(Args<'a>, Args<'a>)> {
    let count =
        integer(call.args[at]).filter(|count| *count > 0).ok_or("ERR numkeys should be greater than 0")?;
    let rest = &call.args[at + 1..];
    let count = usize::try_from(count).ok().filter(|count| *count <= rest.len());
    let count = count.ok_or("ERR Number of keys can't be greater than number of args")?;
    Ok(rest.split_at(count))
}

/// Returns the indices of a sequence from `start` to `end`; `None` if there are none. Negative ones
/// count from the end.
fn range(start: i64, end: i64, len: usize) -> Option<std::ops::Range<usize>> {
    let len = i64::try_from(len).ok()?;
    let at = |place: i64| if place < 0 { place.saturating_add(len).max(0) } else { place };
    // As for lists in Redis, an end before the first element leaves nothing, while a start there is
    // moved to it.
    let (start, end) = (at(start), if end < -len { -1 } else { at(end).min(len - 1) });
    if start > end {
        return None;
    }
    Some(usize::try_from(start).ok()?..usize::try_from(end).ok()? + 1)
}

/// Does the same for a string, where Redis moves an end before the first byte to it as well.
fn string_range(start: i64, end: i64, len: usize) -> Option<std::ops::Range<usize>> {
    range(start, end.max(-i64::try_from(len).ok()?), len)
}

/// Returns true for a range that `GETRANGE` and `BITCOUNT` take for empty before they move its ends.
fn is_backwards(start: i64, end: i64) -> bool {
    start < 0 && start > end
}

/// The maximum number of steps of a comparison with a pattern, for each byte of the text. Only a repetitive
/// text or pattern that is longer than this could need more, and it counts as not matching.
const MAX_STEPS: usize = 256;
/// The length of a text beyond which its bytes have only a few steps each.
const LONG_TEXT_BYTES: usize = 64 << 10;

/// Returns true if a text matches a pattern with `*`, `?`, `[a-c]`, `[^x]` and `\`. `O(text)`.
pub(super) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut p, mut t) = (0, 0);
    let mut steps = MAX_STEPS * (text.len().min(LONG_TEXT_BYTES) + 16) + 4 * text.len();
    if pattern.len() > steps {
        return false;
    }
    // The last star, and the position in the text at which to continue if the pattern after the
    // star does not match.
    let mut star = None;
    while t < text.len() {
        let (len, does) = one(&pattern[p..], text[t]);
        // Each step costs the length of the pattern's item, which may be a long class.
        let Some(left) = steps.checked_sub(len.max(1)) else { return false };
        steps = left;
        match does {
            // The star comes first, since `one` compares it like any other byte.
            _ if pattern.get(p) == Some(&b'*') => {
                star = Some((p, t));
                p += 1;
            }
            true => (p, t) = (p + len, t + 1),
            false => {
                let Some((at, from)) = star else { return false };
                star = Some((at, from + 1));
                (p, t) = (at + 1, from + 1);
            }
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

/// Returns the length of the pattern's first item, and whether it matches a byte.
fn one(pattern: &[u8], byte: u8) -> (usize, bool) {
    match pattern {
        [b'?', ..] => (1, true),
        [b'\\', escaped, ..] => (2, *escaped == byte),
        [b'[', rest @ ..] => {
            let (is_not, mut at) = match rest {
                [b'^', ..] => (true, 1),
                _ => (false, 0),
            };
            let mut is_in = false;
            loop {
                match &rest[at..] {
                    // A class without an end continues to the end of the pattern.
                    [] => break,
                    [b']', ..] => {
                        at += 1;
                        break;
                    }
                    [b'\\', escaped, ..] => {
                        is_in |= *escaped == byte;
                        at += 2;
                    }
                    // As in Redis, the ends may be in either order.
                    [from, b'-', to, ..] => {
                        is_in |= (*from.min(to)..=*from.max(to)).contains(&byte);
                        at += 3;
                    }
                    [other, ..] => {
                        is_in |= *other == byte;
                        at += 1;
                    }
                }
            }
            (at + 1, is_in != is_not)
        }
        [other, ..] => (1, *other == byte),
        [] => (0, false),
    }
}
