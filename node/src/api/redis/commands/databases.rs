//! Commands about [databases](crate::keyspace::database), and the step from names to keys.

use std::borrow::Cow;

use super::keys::claim_copy;
use super::{
    Args, Call, Command, Flags, Growth, NONE, ONE, Outcome, Resets, SYNTAX, Split, TWO, find, other, whole,
    write,
};
use crate::db::budget::size_of_value;
use crate::db::request::ShardList;
use crate::keyspace::Keyspace;
use crate::keyspace::database::{Database, name_of};
use crate::keyspace::entry::Blob;
use crate::keyspace::sharding::Sharding;

pub(super) const COMMANDS: &[Command] = &[
    other("select", 2, select).with(Flags::SELECT),
    write("move", 3, ONE, move_key)
        .with(Flags::MOVES)
        .shards(|sharding, args| shards(sharding, args[1], args[1], &args[2..]))
        .resets(Resets::Found(|args| vec![args[1].into(), target(args[1], &args[2..])]))
        .grows(Growth::Copy),
    write("copy", -3, TWO, copy)
        .shards(|sharding, args| shards(sharding, args[1], args[2], &args[3..]))
        .resets(Resets::Found(|args| vec![target(args[2], &args[3..])]))
        .grows(Growth::Copy),
    write("swapdb", 3, NONE, swap).shards(|sharding, _| sharding.all().collect()).resets(Resets::Databases),
    write("flushdb", -1, NONE, |call| flush(call, &[call.session.database]))
        .with(Flags::FREES)
        .global(Split::Flush)
        .resets(Resets::Database),
    write("flushall", -1, NONE, |call| flush(call, &Database::all().collect::<Vec<_>>()))
        .with(Flags::FREES)
        .global(Split::Flush)
        .resets(Resets::Everything),
];

/// Calls `run` with a request whose names are replaced by their keys in a database. All later steps see
/// only keys, and commands answer with [their names](crate::api::redis::reply::Reply::key).
pub(in crate::api::redis) fn with_keys<R>(
    database: Database,
    args: Args<'_>,
    run: impl FnOnce(Args<'_>) -> R,
) -> R {
    let may_change = args[1..].iter().any(|argument| database.has_prefix(argument));
    let command = may_change.then(|| find(args[0])).flatten().filter(|command| command.accepts(args));
    let Some(command) = command else { return run(args) };
    let mut all: Vec<Cow<'_, [u8]>> = args.iter().copied().map(Cow::Borrowed).collect();
    command.key_positions(args).for_each(|at| all[at] = database.key(args[at]));
    run(&all.iter().map(|argument| &**argument).collect::<Vec<_>>())
}

/// Reads the number of a database.
pub(super) fn database(text: &[u8]) -> Outcome<Database> {
    Database::new(whole(text)?).ok_or_else(|| "ERR DB index is out of range".into())
}

/// Returns the shards of two keys, of which the second may be in any database that the options name.
fn shards(sharding: Sharding, from: &[u8], to: &[u8], options: Args<'_>) -> ShardList {
    let named = options.iter().filter_map(|word| database(word).ok());
    let others = named.map(|database| sharding.of(&database.key(name_of(to))));
    others.chain([from, to].map(|key| sharding.of(key))).collect()
}

/// Returns the key with the same name in the last database that some options name, if any.
fn target(key: &[u8], options: Args<'_>) -> Blob {
    let named = options.iter().rev().find_map(|word| database(word).ok());
    (*named.unwrap_or(Database::of(key)).key(name_of(key))).into()
}

impl Call<'_> {
    /// Returns the key with the same name in a database, to replace its value.
    fn target_in(&mut self, database: Database, key: &[u8]) -> Vec<u8> {
        let key = database.key(name_of(key));
        self.db.keys.finish_removal(&key);
        key.into()
    }
}

fn select(call: &mut Call<'_>) -> Outcome {
    call.session.database = database(call.args[1])?;
    call.reply.ok();
    Ok(())
}

fn move_key(call: &mut Call<'_>) -> Outcome {
    let from = call.args[1];
    let to = call.target_in(database(call.args[2])?, from);
    if from == to {
        return Err("ERR source and destination objects are the same".into());
    }
    let is_done = !call.db.keys.has(&to) && claim_copy(call, from)?;
    if is_done {
        call.db.keys.rename(from, &to);
    }
    call.reply.flag(is_done);
    Ok(())
}

fn copy(call: &mut Call<'_>) -> Outcome {
    let (from, mut target) = (call.args[1], call.session.database);
    let (mut replaces, mut rest) = (false, call.args[3..].iter());
    while let Some(word) = rest.next() {
        match word.to_ascii_lowercase().as_slice() {
            b"replace" => replaces = true,
            b"db" => target = database(rest.next().ok_or(SYNTAX)?)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    let to = &call.target_in(target, call.args[2]);
    if from == to {
        return Err("ERR source and destination objects are the same".into());
    }
    super::count_reads(call, 1..2);
    // The target must not exist, unless the client replaces it.
    let is_done = (replaces || !call.db.keys.has(to)) && claim_copy(call, from)?;
    if is_done {
        call.db.keys.copy(from, to);
    }
    call.reply.flag(is_done);
    Ok(())
}

fn swap(call: &mut Call<'_>) -> Outcome {
    whole(call.args[1]).map_err(|_| "ERR invalid first DB index")?;
    whole(call.args[2]).map_err(|_| "ERR invalid second DB index")?;
    let both = [database(call.args[1])?, database(call.args[2])?];
    if both[0] != both[1] {
        call.db.claim(|db| {
            let entries = both.iter().flat_map(|database| db.keys.iter(*database, db.keys.sharding().all()));
            entries.map(|(key, entry)| key.len() + size_of_value(entry.peek().view())).sum()
        })?;
        call.db.keys.swap(both[0], both[1]);
    }
    call.reply.ok();
    Ok(())
}

fn flush(call: &mut Call<'_>, databases: &[Database]) -> Outcome {
    // Both options are accepted. The removal is executed in parts in any case.
    if call.args.len() > 2 || call.args.len() == 2 && !["sync", "async"].contains(&call.word(1).as_str()) {
        return Err(SYNTAX.into());
    }
    for database in databases {
        // Other nodes must see the removal together with the other writes of a transaction.
        let clear = if call.session.is_in_transaction { Keyspace::clear } else { Keyspace::clear_lazily };
        let shards = call.shards();
        clear(&mut call.db.keys, *database, shards);
    }
    call.reply.ok();
    Ok(())
}
