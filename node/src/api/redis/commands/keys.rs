//! Commands for keys with values of any type.

use super::{
    ALL, Call, Command, DELETES, Flags, Growth, NO_KEY, NONE, ONE, Outcome, Split, TWO, matches,
    no_subcommand, read, subcommands, write,
};
use crate::db::budget::size_of_value;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::{Entry, Kind};

pub(super) const COMMANDS: &[Command] = &[
    write("del", -2, ALL, delete).with(Flags::FREES).splits(Split::Count).resets(DELETES),
    write("unlink", -2, ALL, delete).with(Flags::FREES).splits(Split::Count).resets(DELETES),
    read("exists", -2, ALL, count).with(Flags::QUICK).with(Flags::NO_TOUCH).splits(Split::Count),
    read("touch", -2, ALL, count).splits(Split::Count),
    read("type", 2, ONE, kind).with(Flags::NO_TOUCH),
    read("keys", 2, NONE, keys).global(Split::ListAll),
    read("randomkey", 1, NONE, random).global(Split::Any),
    read("dbsize", 1, NONE, len).global(Split::CountAll),
    write("rename", 3, TWO, |call| rename(call, true)).with(Flags::MOVES).grows(Growth::Copy),
    write("renamenx", 3, TWO, |call| rename(call, false)).with(Flags::MOVES).grows(Growth::Copy),
    read("object", -2, (2, 2, 1), object)
        .subcommands(subcommands::OBJECT)
        .with(Flags::NO_TOUCH)
        .with(Flags::NO_STATS),
];

impl Call<'_> {
    /// Returns the shards that a command for all keys concerns.
    pub(super) fn shards(&self) -> std::ops::Range<usize> {
        self.session.only_shard().map_or(self.db.keys.sharding().all(), |shard| shard..shard + 1)
    }
}

fn delete(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let count = args[1..].iter().filter(|key| call.delete(key)).count();
    call.reply.number(count);
    Ok(())
}

fn count(call: &mut Call<'_>) -> Outcome {
    // As in Redis, a key that is named twice counts twice.
    let count = call.args[1..].iter().filter(|key| call.db.keys.has(key)).count();
    call.reply.number(count);
    Ok(())
}

fn kind(call: &mut Call<'_>) -> Outcome {
    let kind = call.view(call.args[1]).and_then(|view| view.kind());
    call.reply.simple(kind.map_or("none", Kind::name));
    Ok(())
}

fn keys(call: &mut Call<'_>) -> Outcome {
    let pattern = call.args[1];
    let names = call.db.keys.iter(call.session.database, call.shards()).map(|(key, _)| name_of(key));
    let found: Vec<&[u8]> =
        names.take_while(|_| !call.is_late()).filter(|name| matches(pattern, name)).collect();
    call.reply.bulks(&found);
    Ok(())
}

fn random(call: &mut Call<'_>) -> Outcome {
    call.reply.maybe(call.db.keys.random(call.session.database).map(|key| name_of(key)));
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.count(call.session.database, call.shards()));
    Ok(())
}

fn rename(call: &mut Call<'_>, replaces: bool) -> Outcome {
    let (from, to) = (call.args[1], call.args[2]);
    call.db.keys.has(from).ok_or(NO_KEY)?;
    let is_done = (replaces || !call.db.keys.has(to)) && claim_copy(call, from)?;
    if is_done {
        call.db.keys.rename(from, to);
    }
    if replaces {
        call.reply.ok()
    } else {
        call.reply.flag(is_done && from != to)
    }
    Ok(())
}

/// Claims the memory for a copy of a value. Returns false if there is none.
pub(super) fn claim_copy(call: &mut Call<'_>, key: &[u8]) -> Outcome<bool> {
    call.db.claim(|db| db.keys.get(key).map_or(0, |entry| size_of_value(entry.view())))?;
    Ok(call.db.keys.has(key))
}

fn object(call: &mut Call<'_>) -> Outcome {
    let (what, Some(key)) = (call.word(1), call.args.get(2)) else { return no_subcommand(call) };
    let frequency = call.db.keys.frequency(key);
    // Redis answers so for a missing key.
    let Some(entry) = call.db.keys.get(key) else {
        call.reply.null();
        return Ok(());
    };
    match what.as_str() {
        "encoding" => {
            let encoding = encoding(call, entry);
            call.reply.bulk(encoding.as_bytes());
        }
        // Values are not shared, and the times of access are not recorded.
        "refcount" => call.reply.number(1),
        "idletime" => call.reply.number(0),
        "freq" => {
            let untracked = "ERR An LFU maxmemory policy is not selected, access frequency not tracked.";
            call.reply.number(frequency.ok_or(untracked)?);
        }
        _ => return no_subcommand(call),
    }
    Ok(())
}

/// Returns the encoding that Redis would use for the value. Some programs and tests ask for it.
fn encoding(call: &Call<'_>, entry: &Entry) -> &'static str {
    let view = entry.view();
    // The length is checked first, so that the members of a large collection are not visited.
    let is_within = |kind: &str, len: usize, sizes: &mut dyn Iterator<Item = usize>| {
        let limit = |name: &str, default| {
            let name = format!("{kind}-max-listpack-{name}");
            let value = call.clients.settings.get(name.as_str()).and_then(|value| value.parse().ok());
            value.unwrap_or(default)
        };
        len <= limit("entries", if kind == "hash" { 512_usize } else { 128 })
            && sizes.max().unwrap_or_default() <= limit("value", 64)
    };
    if let Some(text) = view.text() {
        return match text.len() {
            // Redis stores texts of up to 44 bytes together with their header.
            45.. => "raw",
            _ if integer(&text.into_bytes()).is_some() => "int",
            _ => "embstr",
        };
    }
    if let Some(set) = view.set() {
        let max = call.clients.settings.get("set-max-intset-entries").and_then(|max| max.parse().ok());
        let is_intset = set.len() <= max.unwrap_or(512) && set.iter().all(|member| integer(member).is_some());
        return if is_intset { "intset" } else { "hashtable" };
    }
    if let Some(hash) = view.hash() {
        let sizes = &mut hash.iter().map(|(name, value)| name.len().max(value.value().len()));
        return if is_within("hash", hash.len(), sizes) { "listpack" } else { "hashtable" };
    }
    if view.stream().is_some() {
        return "stream";
    }
    if view.list().is_some() {
        return "quicklist";
    }
    let Some(members) = view.sorted() else { return "raw" };
    let sizes = &mut members.iter().map(|(member, _)| member.len());
    if is_within("zset", members.len(), sizes) { "listpack" } else { "skiplist" }
}
