//! Commands about the server: its state, its settings, and the list of commands.

mod sections;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use rejoin::Version;

use super::{
    Args, COMMANDS as ALL_COMMANDS, Call, Command, Flags, Kind, NONE, Outcome, SYNTAX, find, matches,
    no_subcommand, other, positive, read, subcommands, whole,
};
use crate::api::redis::client::Step;
use crate::api::redis::statistics::Statistics;
use crate::cluster::quorum::{Consistency, Wanted};
use crate::config::{EventClasses, Policy};
use crate::db::Db;
use crate::db::budget::size_from_samples;

pub(super) const COMMANDS: &[Command] = &[
    other("info", -1, sections::info),
    other("command", -1, command).subcommands(subcommands::COMMAND),
    other("config", -2, config)
        .subcommands(subcommands::CONFIG)
        .with(Flags::ADMIN)
        .secrets(secrets_of_config),
    other("time", 1, time),
    other("role", 1, role),
    other("lastsave", 1, |call| {
        // Writes are stored all the time, so the latest save is now.
        call.reply.number(call.db.keys.wall_clock() / 1_000);
        Ok(())
    }),
    other("save", 1, |call| saved(call, "OK")).with(Flags::ADMIN).with(Flags::NO_MULTI),
    other("bgsave", -1, |call| saved(call, "Background saving started")).with(Flags::ADMIN),
    other("bgrewriteaof", 1, |call| saved(call, "Background append only file rewriting started"))
        .with(Flags::ADMIN),
    other("shutdown", -1, shut_down).with(Flags::ADMIN).with(Flags::NO_MULTI),
    other("debug", -2, debug).with(Flags::ADMIN),
    other("latency", -2, latency).with(Flags::ADMIN),
    other("acl", -2, acl).with(Flags::ADMIN),
    other("cluster", -2, |_| Err("ERR This instance has cluster support disabled".into())),
    other("module", -2, module).with(Flags::ADMIN),
    other("wait", 3, |call| wait(call, call.args[1], call.args[2], None)),
    other("waitaof", 4, wait_for_disks),
    other("rejoin.consistency", -1, consistency),
    read("memory", -2, (2, 2, 1), memory).subcommands(subcommands::MEMORY),
    read("lolwut", -1, NONE, |call| {
        call.reply.text("Two nodes write, and both are right.\n");
        Ok(())
    }),
];

/// The settings that clients can read, with their defaults. `true` marks those that they can
/// change.
const SETTINGS: &[(&str, &str, bool)] = &[
    ("appendonly", "yes", false),
    ("cluster-enabled", "no", false),
    ("databases", "16", false),
    ("hash-max-listpack-entries", "512", true),
    ("hash-max-listpack-value", "64", true),
    ("hll-sparse-max-bytes", "3000", true),
    ("list-compress-depth", "0", true),
    ("list-max-listpack-size", "-2", true),
    ("maxclients", "10000", false),
    ("maxmemory", "0", true),
    ("maxmemory-policy", "noeviction", true),
    ("maxmemory-samples", "5", false),
    ("notify-keyspace-events", "", true),
    ("port", "", false),
    ("proto-max-bulk-len", "67108864", false),
    ("save", "", true),
    ("set-max-intset-entries", "512", true),
    ("slowlog-log-slower-than", "10000", true),
    ("slowlog-max-len", "128", true),
    ("stream-node-max-bytes", "4096", true),
    ("stream-node-max-entries", "100", true),
    ("tcp-keepalive", "300", false),
    ("timeout", "0", true),
    ("zset-max-listpack-entries", "128", true),
    ("zset-max-listpack-value", "64", true),
];

fn setting(call: &Call<'_>, name: &str, default: &str) -> String {
    match name {
        // `--memory` sets the limit as well, so the node has the present value.
        "maxmemory" => call.db.memory.limit().unwrap_or_default().to_string(),
        "maxmemory-policy" => call.db.keys.policy().name(),
        "notify-keyspace-events" => EventClasses(call.db.keys.notified_classes().into()).to_string(),
        "port" => call.session.local_address.map_or(0, |address| address.port()).to_string(),
        _ => call.clients.settings.get(name).map_or(default, String::as_str).to_owned(),
    }
}

/// Finds the values of passwords. A node refuses these settings, but a tool for Redis may still send them.
fn secrets_of_config(args: Args<'_>) -> Range<usize> {
    let is_secret =
        |name: &&[u8]| [&b"requirepass"[..], b"masterauth"].contains(&&*name.to_ascii_lowercase());
    args.iter().position(is_secret).map_or(0..0, |name| name + 1..args.len())
}

fn config(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        ("get", patterns @ [_, ..]) => {
            let mut found = Vec::new();
            for (name, default, _) in SETTINGS {
                // In older versions of Redis, these names contain `ziplist`.
                let older = name.replace("listpack", "ziplist");
                for known in [(*name).to_owned()].into_iter().chain((older != *name).then_some(older)) {
                    if patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), known.as_bytes()))
                    {
                        found.push((known, setting(call, name, default)));
                    }
                }
            }
            call.reply.map(found.len());
            for (name, value) in found {
                call.reply.bulk(name.as_bytes());
                call.reply.bulk(value.as_bytes());
            }
        }
        ("set", pairs @ [_, _, ..]) if pairs.len().is_multiple_of(2) => {
            // All names are checked before anything changes.
            let mut changes = Vec::new();
            for pair in pairs.chunks(2) {
                let given = String::from_utf8_lossy(pair[0]).to_lowercase();
                let name = given.replace("ziplist", "listpack");
                // Redis refuses unknown names, too.
                let found = SETTINGS.iter().find(|(known, ..)| *known == name);
                let Some((name, default, can_change)) = found else {
                    return Err(format!(
                        "ERR Unknown option or number of arguments for CONFIG SET - '{given}'"
                    )
                    .into());
                };
                if !can_change && pair[1] != setting(call, name, default).as_bytes()
                    || name.starts_with("maxmemory") && call.db.is_strong()
                {
                    return Err(format!("ERR CONFIG SET failed (possibly related to argument '{given}') - can't set immutable config").into());
                }
                changes.push((*name, String::from_utf8_lossy(pair[1]).into_owned()));
            }
            for (name, mut value) in changes {
                match name {
                    "notify-keyspace-events" => {
                        let failed = |error| {
                            format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {error}")
                        };
                        call.db.keys.set_notified_classes(value.parse::<EventClasses>().map_err(failed)?.0);
                    }
                    "maxmemory" => {
                        let limit = memory_value(&value)
                            .ok_or("ERR CONFIG SET failed - argument must be a memory value")?;
                        call.db.limit_memory(Some(limit).filter(|limit| *limit > 0));
                        value = limit.to_string();
                    }
                    "slowlog-log-slower-than" => {
                        let micros = whole(value.as_bytes())?;
                        call.db.stats.slow.limit = u64::try_from(micros).ok().map(Duration::from_micros);
                        value = micros.to_string();
                    }
                    "slowlog-max-len" => {
                        let max = positive(value.as_bytes())?;
                        call.db.stats.slow.bound(max);
                        value = max.to_string();
                    }
                    "timeout" => {
                        let seconds = positive(value.as_bytes())?;
                        call.clients.idle_timeout = (seconds as u64).saturating_mul(1_000);
                        value = seconds.to_string();
                    }
                    "maxmemory-policy" => set_policy(call.db, &value)?,
                    _ => {}
                }
                call.clients.settings.insert(name, value);
            }
            call.reply.ok();
        }
        ("resetstat", []) => {
            (call.db.stats.commands, call.db.stats.connections) = (0, 0);
            call.db.keys.reset_stats();
            call.clients.statistics = Statistics::default();
            call.reply.ok();
        }
        ("rewrite", []) => return Err("ERR The server is running without a config file".into()),
        _ => return no_subcommand(call),
    }
    Ok(())
}

/// Reads a number of bytes. As in Redis, `1k` is 1,000 and `1kb` is 1,024.
fn memory_value(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match &*unit.to_ascii_lowercase() {
        "" | "b" => 1,
        "k" => 1_000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)
}

fn set_policy(db: &mut Db, name: &str) -> Outcome {
    const FAILED: &str = "ERR CONFIG SET failed (possibly related to argument 'maxmemory-policy')";

    match Policy::named(name) {
        None => return Err(format!("{FAILED} - argument(s) must be one of Redis's eight policies").into()),
        Some(policy) if policy != Policy::Noeviction && db.cache.is_some() => {
            return Err(format!("{FAILED} - with --nats, no key is evicted").into());
        }
        Some(policy) => db.keys.set_policy(policy),
    }
    Ok(())
}

fn command(call: &mut Call<'_>) -> Outcome {
    let named =
        |args: &[&[u8]]| -> Vec<Option<&'static Command>> { args.iter().map(|name| find(name)).collect() };
    let all = || {
        let mut all: Vec<&'static Command> = ALL_COMMANDS.values().copied().collect();
        all.sort_unstable_by_key(|command| command.name);
        all
    };
    match (call.word(1).as_str(), call.args.get(2..).unwrap_or_default()) {
        ("count", []) => call.reply.number(ALL_COMMANDS.len()),
        ("list", []) => call.reply.bulks(&all().iter().map(|command| command.name).collect::<Vec<_>>()),
        // `redis-cli` requests this at its start.
        ("docs", wanted) => {
            let found = if wanted.is_empty() { all() } else { named(wanted).into_iter().flatten().collect() };
            call.reply.map(found.len());
            for command in found {
                call.reply.bulk(command.name.as_bytes());
                call.reply.map(1);
                call.reply.bulk(b"group");
                call.reply.bulk(b"generic");
            }
        }
        ("getkeys", [name, rest @ ..]) => get_keys(call, name, rest)?,
        ("" | "info", wanted) => {
            let found = if wanted.is_empty() { all().into_iter().map(Some).collect() } else { named(wanted) };
            call.reply.list(found.len());
            for command in found {
                let Some(command) = command else {
                    // An unknown command has an empty entry, so that the answers match the names in
                    // the request.
                    call.reply.no_list();
                    continue;
                };
                call.reply.list(10);
                call.reply.bulk(command.name.as_bytes());
                call.reply.number(command.arity);
                call.reply.set(1);
                call.reply.simple(if command.kind == Kind::Write { "write" } else { "readonly" });
                let (first, last, step) = command.keys;
                // As in Redis, keys without a fixed position are left out. `COMMAND GETKEYS` finds
                // them.
                for number in if first == 0 { [0; 3] } else { [first, last, step] } {
                    call.reply.number(number);
                }
                // In Redis, these are categories, tips, key specifications and subcommands.
                (0..4).for_each(|_| call.reply.list(0));
            }
        }
        _ => return no_subcommand(call),
    }
    Ok(())
}

fn get_keys(call: &mut Call<'_>, name: &[u8], rest: &[&[u8]]) -> Outcome {
    let command = find(name).ok_or("ERR Invalid command specified")?;
    let args: Vec<&[u8]> = std::iter::once(&name).chain(rest).copied().collect();
    if !command.accepts(&args) {
        return Err("ERR Invalid number of arguments specified for command".into());
    }
    let keys = command.keys_of(&args);
    if keys.is_empty() {
        return Err("ERR The command has no key arguments".into());
    }
    call.reply.bulks(&keys);
    Ok(())
}

fn time(call: &mut Call<'_>) -> Outcome {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    call.reply.bulks(&[now.as_secs().to_string(), now.subsec_micros().to_string()]);
    Ok(())
}

fn role(call: &mut Call<'_>) -> Outcome {
    call.reply.list(3);
    // Other nodes are not replicas in the sense of Redis, so none is listed, and the offset is 0.
    call.reply.bulk(b"master");
    call.reply.number(0);
    call.reply.list(0);
    Ok(())
}

/// Reports success: every write is on the disk before it is answered.
fn saved(call: &mut Call<'_>, answer: &str) -> Outcome {
    call.session.has_written |= call.db.request_sync();
    call.reply.simple(answer);
    Ok(())
}

fn shut_down(call: &mut Call<'_>) -> Outcome {
    // A node that is stopping executes no request, so there is never a shutdown to call off.
    if call.args.len() > 1 && call.word(1) == "abort" {
        return Err("ERR No shutdown in progress.".into());
    }
    // As in Redis, the client gets no answer, and its connection ends.
    tracing::info!(client = %call.session.address, "stopping after SHUTDOWN");
    call.db.node.shutdown.notify_one();
    call.session.is_over = true;
    Ok(())
}

fn debug(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        // Only this client waits, and the others are served.
        ("sleep", [time]) => {
            match call.timeout(time)? {
                // For a blocking command, 0 means no limit. Here it means no pause.
                u64::MAX => call.reply.ok(),
                deadline => call.wait(&[], deadline),
            }
            Ok(())
        }
        ("jmap", []) => Err("ERR DEBUG is for developers of Redis".into()),
        _ => no_subcommand(call),
    }
}

/// Answers without entries: latencies are not recorded.
fn latency(call: &mut Call<'_>) -> Outcome {
    match call.word(1).as_str() {
        "reset" => call.reply.number(0),
        "latest" | "history" => call.reply.list(0),
        "histogram" => call.reply.map(0),
        _ => return no_subcommand(call),
    }
    Ok(())
}

fn acl(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        ("whoami", []) => call.reply.bulk(b"default"),
        ("users", []) => call.reply.bulks(&["default"]),
        ("list", []) => call.reply.bulks(&["user default on ~* &* +@all"]),
        ("cat", []) => call.reply.list(0),
        ("setuser" | "deluser" | "load" | "save", _) => {
            return Err(
                "ERR users are not supported: there is only 'default', whose password --password sets".into(),
            );
        }
        _ => return no_subcommand(call),
    }
    Ok(())
}

fn module(call: &mut Call<'_>) -> Outcome {
    if call.word(1) != "list" {
        return Err("ERR modules are not supported".into());
    }
    call.reply.list(0);
    Ok(())
}

fn wait_for_disks(call: &mut Call<'_>) -> Outcome {
    let local = whole(call.args[1])?;
    if !(0..=1).contains(&local) {
        return Err("ERR value is out of range, value must between 0 and 1".into());
    }
    let has_disk = call.db.request_sync();
    if local == 1 && !has_disk {
        return Err("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.".into());
    }
    // The answer fails if the fsync does.
    call.session.has_written |= has_disk;
    wait(call, call.args[2], call.args[3], Some(has_disk))
}

/// Answers with the number of nodes that have on their disks everything that this node has written.
fn wait(call: &mut Call<'_>, wanted: &[u8], timeout: &[u8], has_disk: Option<bool>) -> Outcome {
    let (wanted, timeout) = (positive(wanted)?, whole(timeout)?);
    let timeout = u64::try_from(timeout).map_err(|_| "ERR timeout is negative")?;
    // As in Redis, 0 means to wait without a limit.
    let timeout = if timeout == 0 { u64::MAX } else { timeout };
    let versions = call.db.keys.shards().iter().map(|shard| shard.version().clone()).enumerate();
    let shards: BTreeMap<usize, Version> = versions.filter(|(_, version)| !version.is_empty()).collect();
    // A transaction cannot wait. Redis answers at once as well.
    if call.session.is_in_transaction {
        call.reply.waited(has_disk, 0);
        return Ok(());
    }
    if let Some(strong) = call.db.strong() {
        call.reply.waited(has_disk, strong.replicas());
        return Ok(());
    }
    // Without writes, every connected node has everything.
    if shards.is_empty() {
        call.reply.waited(has_disk, if call.db.cache.is_some() { 1 } else { call.db.cluster.peers().len() });
        return Ok(());
    }
    call.db.admit_wait().map_err(|error| format!("BUSY {error}"))?;
    call.session.step = Some(Step::Wait(has_disk));
    call.db.ask(call.session.ticket(), shards, Wanted::Nodes(wanted), timeout);
    Ok(())
}

/// Reads or sets the number of nodes that take part in each request of this connection.
fn consistency(call: &mut Call<'_>) -> Outcome {
    let named = |level: &[u8]| -> Outcome<Consistency> {
        if level.eq_ignore_ascii_case(b"strong") {
            return match call.db.node.strong {
                _ if call.db.is_strong() => Ok(Consistency::One),
                Some(port) => {
                    Err(format!("ERR strong keys have a port of their own: connect to {port}").into())
                }
                None => {
                    Err("ERR strong keys have a port of their own: start the node with --strong PORT".into())
                }
            };
        }
        let level = Consistency::named(&String::from_utf8_lossy(level)).ok_or(SYNTAX)?;
        call.db.cluster.offers(level)?;
        Ok(level)
    };
    match call.args[1..] {
        [] => {}
        [level] => call.session.level = named(level)?,
        [level, timeout] => {
            // A wrong timeout must not change the level.
            let max_wait = positive(timeout)?;
            call.session.level = named(level)?;
            // The limit keeps the sum with the present time in range.
            call.session.max_wait = u64::try_from(max_wait).unwrap_or(u64::MAX).min(1 << 40);
        }
        _ => return Err(SYNTAX.into()),
    }
    call.reply.simple(match call.session.level {
        _ if call.db.is_strong() => "strong",
        Consistency::One => "one",
        Consistency::Quorum => "quorum",
        Consistency::All => "all",
    });
    Ok(())
}

fn memory(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        ("usage", [key, options @ ..]) => {
            // As in Redis, five members stand for all by default, and 0 means to measure all.
            let samples = super::only_option(options, "samples", SYNTAX)?.unwrap_or(5);
            let samples = if samples == 0 { usize::MAX } else { samples };
            let size = call.view(key).map(|view| key.len() + size_from_samples(view, samples));
            match size {
                Some(size) => call.reply.number(size),
                None => call.reply.null(),
            }
        }
        ("doctor", []) => call.reply.text("There is no advice about the memory of this node."),
        _ => return no_subcommand(call),
    }
    Ok(())
}
