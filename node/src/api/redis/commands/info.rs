//! Commands about the server: its state, its settings, and the list of commands.

mod config;
mod sections;

use std::collections::BTreeMap;

use rejoin::Version;

use super::{
    COMMANDS as ALL_COMMANDS, Call, Command, Flags, Kind, NONE, Outcome, SYNTAX, find, matches,
    no_subcommand, other, positive, read, subcommands, whole,
};
use crate::api::redis::client::Step;
use crate::cluster::quorum::{Consistency, Wanted};
use crate::db::budget::size_from_samples;

pub(super) const COMMANDS: &[Command] = &[
    other("info", -1, sections::info),
    other("command", -1, command).subcommands(subcommands::COMMAND),
    other("config", -2, config::config)
        .subcommands(subcommands::CONFIG)
        .with(Flags::ADMIN)
        .secrets(config::secrets),
    other("time", 1, time),
    other("role", 1, role),
    other("lastsave", 1, |call| {
        // Writes are stored all the time, so the latest save is now.
        call.reply.number(call.db.keys.wall_clock() / 1_000);
        Ok(())
    }),
    other("save", 1, |call| saved(call, "OK")).with(Flags::ADMIN).with(Flags::NO_MULTI),
    other("bgsave", -1, |call| {
        if call.args.len() > 2 || call.args.len() == 2 && call.word(1) != "schedule" {
            return Err(SYNTAX.into());
        }
        saved(call, "Background saving started")
    })
    .with(Flags::ADMIN),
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
    read("memory", -2, (2, 2, 1), memory)
        .subcommands(subcommands::MEMORY)
        .with(Flags::NO_TOUCH)
        .with(Flags::NO_STATS),
    read("lolwut", -1, NONE, |call| {
        call.reply.text("Two nodes write, and both are right.\n");
        Ok(())
    }),
];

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
        ("list", [filter, kind, pattern])
            if filter.eq_ignore_ascii_case(b"filterby") && kind.eq_ignore_ascii_case(b"pattern") =>
        {
            let (pattern, known) = (pattern.to_ascii_lowercase(), all().into_iter().map(|it| it.name));
            call.reply.bulks(&known.filter(|name| matches(&pattern, name.as_bytes())).collect::<Vec<_>>());
        }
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
    let mut shards: BTreeMap<usize, Version> = versions.filter(|(_, version)| !version.is_empty()).collect();
    // A transaction cannot wait. Redis answers at once as well.
    if call.session.is_in_transaction {
        call.reply.waited(has_disk, 0);
        return Ok(());
    }
    if let Some(strong) = call.db.strong() {
        call.reply.waited(has_disk, strong.replicas());
        return Ok(());
    }
    if shards.is_empty() && call.db.cache.is_none() && call.db.cluster.peers().len() < wanted {
        // The client waits for further nodes to connect.
        shards.insert(0, Version::new());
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
