//! Commands about the connection of the client.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;

use subtle::ConstantTimeEq;

use super::{
    Args, Call, Command, Flags, Outcome, SYNTAX, UNBLOCKED, control, no_subcommand, other, subcommands, whole,
};
use crate::api::redis::client::{Session, Silence, Step};
use crate::api::redis::reply::Reply;

pub(super) const COMMANDS: &[Command] = &[
    other("ping", -1, ping).with(Flags::LISTENER).with(Flags::QUICK),
    other("echo", 2, |call| {
        call.reply.bulk(call.args[1]);
        Ok(())
    }),
    control("quit", -1, quit).with(Flags::NO_AUTH),
    control("reset", 1, reset).with(Flags::NO_AUTH),
    other("hello", -1, hello).with(Flags::NO_AUTH).secrets(secrets_of_hello),
    other("auth", -2, auth).with(Flags::NO_AUTH).secrets(|args| 1..args.len()),
    other("client", -2, client).subcommands(subcommands::CLIENT),
    other("readonly", 1, ok),
    other("readwrite", 1, ok),
    other("asking", 1, ok),
];

/// The version of Redis whose commands this node offers.
pub(super) const VERSION: &str = "7.2.0";

fn ok(call: &mut Call<'_>) -> Outcome {
    call.reply.ok();
    Ok(())
}

fn ping(call: &mut Call<'_>) -> Outcome {
    let text = match call.args {
        [_] => None,
        [_, text] => Some(text),
        _ => return Err(super::wrong_number("ping")),
    };
    // Such a client expects messages only, so the answer has their form.
    if call.session.only_listens(call.reply.is_resp3) {
        call.reply.list(2);
        call.reply.bulk(b"pong");
        call.reply.bulk(text.copied().unwrap_or_default());
    } else if let Some(text) = text {
        call.reply.bulk(text);
    } else {
        call.reply.simple("PONG");
    }
    Ok(())
}

fn quit(call: &mut Call<'_>) -> Outcome {
    call.session.is_over = true;
    ok(call)
}

fn reset(call: &mut Call<'_>) -> Outcome {
    // Subscriptions and waits refer to the slot of the client.
    call.session.forget(call.db);
    // As in Redis, the client has to send the password again.
    let is_authenticated = call.db.node.password.is_none();
    // Earlier answers of this iteration may confirm writes, and still need the fsync.
    let Session { id, slot, address, local_address, times, has_written, .. } = std::mem::take(call.session);
    let (level, max_wait) = (call.db.node.consistency, call.db.default_timeout());
    *call.session = Session {
        id,
        slot,
        address,
        local_address,
        times,
        is_authenticated,
        level,
        max_wait,
        has_written,
        ..Session::default()
    };
    call.reply.is_resp3 = false;
    call.reply.simple("RESET");
    Ok(())
}

impl Call<'_> {
    /// Authenticates the client.
    fn authenticate(&mut self, user: &[u8], password: &[u8]) -> Outcome {
        // As in Redis, any password is right if none is set.
        let expected = self.db.node.password.as_deref().map(str::as_bytes);
        // The comparison takes the same time for any wrong password, so the time reveals nothing.
        let is_right = user == b"default" && expected.is_none_or(|expected| expected.ct_eq(password).into());
        if !is_right {
            return Err("WRONGPASS invalid username-password pair or user is disabled.".into());
        }
        self.session.is_authenticated = true;
        Ok(())
    }
}

fn auth(call: &mut Call<'_>) -> Outcome {
    match call.args[1..] {
        [_] if call.db.node.password.is_none() => {
            return Err("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?".into());
        }
        [password] => call.authenticate(b"default", password)?,
        [user, password] => call.authenticate(user, password)?,
        _ => return Err(SYNTAX.into()),
    }
    ok(call)
}

/// Finds the user name and the password, which follow the option `AUTH`.
fn secrets_of_hello(args: Args<'_>) -> Range<usize> {
    let word = args.iter().position(|argument| argument.eq_ignore_ascii_case(b"auth"));
    word.map_or(0..0, |word| word + 1..args.len().min(word + 3))
}

fn hello(call: &mut Call<'_>) -> Outcome {
    // As in Redis, `HELLO` without a version keeps the present one.
    let mut is_resp3 = call.reply.is_resp3;
    if let Some(version) = call.args.get(1) {
        is_resp3 =
            match whole(version).map_err(|_| "ERR Protocol version is not an integer or out of range")? {
                2 => false,
                3 => true,
                _ => return Err("NOPROTO unsupported protocol version".into()),
            };
    }
    let mut rest = call.args.get(2..).unwrap_or_default();
    let mut name = None;
    while let [option, after @ ..] = rest {
        rest = match (option.to_ascii_lowercase().as_slice(), after) {
            (b"auth", [user, password, after @ ..]) => {
                call.authenticate(user, password)?;
                after
            }
            (b"setname", [text, after @ ..]) => {
                name = Some(checked(text)?);
                after
            }
            _ => {
                return Err(format!(
                    "ERR Syntax error in HELLO option '{}'",
                    String::from_utf8_lossy(option)
                )
                .into());
            }
        };
    }
    // The connection may have begun with `HELLO 3` alone, without a password.
    if !call.session.is_authenticated {
        return Err("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time".into());
    }
    if let Some(name) = name {
        call.session.name = name;
    }
    // The answer to `HELLO` has the new version of the protocol already.
    let reply = &mut *call.reply;
    reply.is_resp3 = is_resp3;
    reply.map(7);
    for (field, value) in [("server", "redis"), ("version", VERSION)] {
        reply.bulk(field.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"proto");
    reply.number(if is_resp3 { 3 } else { 2 });
    reply.bulk(b"id");
    reply.number(call.session.id);
    for (field, value) in [("mode", "standalone"), ("role", "master")] {
        reply.bulk(field.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"modules");
    reply.list(0);
    Ok(())
}

/// Returns a name, unless it contains characters that would break the lines of `CLIENT LIST`.
fn checked(name: &[u8]) -> Outcome<String> {
    let is_sound = name.iter().all(|byte| (b'!'..=b'~').contains(byte));
    let name = is_sound.then(|| String::from_utf8_lossy(name).into_owned());
    name.ok_or_else(|| "ERR Client names cannot contain spaces, newlines or special characters.".into())
}

fn client(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        ("id", []) => call.reply.number(call.session.id),
        ("getname", []) => {
            let name = Some(call.session.name.as_bytes()).filter(|name| !name.is_empty());
            call.reply.maybe(name);
        }
        ("setname", [name]) => {
            call.session.name = checked(name)?;
            call.reply.ok();
        }
        ("setinfo", [what, value]) => {
            let at = match what.to_ascii_lowercase().as_slice() {
                b"lib-name" => 0,
                b"lib-ver" => 1,
                _ => return Err("ERR Unrecognized option".into()),
            };
            call.session.library[at] = checked(value)?;
            call.reply.ok();
        }
        // No client is evicted here, and each read counts as a use.
        ("no-evict" | "no-touch", [_]) => match call.word(2).as_str() {
            "on" | "off" => call.reply.ok(),
            _ => return Err(SYNTAX.into()),
        },
        // -1 means that client-side caching is off.
        ("getredir", []) => call.reply.number(-1),
        ("trackinginfo", []) => {
            call.reply.map(3);
            call.reply.bulk(b"flags");
            call.reply.bulks(&["off"]);
            call.reply.bulk(b"redirect");
            call.reply.number(-1);
            call.reply.bulk(b"prefixes");
            call.reply.list(0);
        }
        ("tracking", [word]) if word.eq_ignore_ascii_case(b"off") => call.reply.ok(),
        ("tracking" | "caching", _) => return Err("ERR client-side caching is not supported".into()),
        ("reply", [mode]) => {
            call.session.silence = match mode.to_ascii_lowercase().as_slice() {
                b"on" => Silence::Off,
                b"off" => Silence::On,
                // `SKIP` does not turn answers on again.
                b"skip" if call.session.silence == Silence::On => Silence::On,
                b"skip" => Silence::Next,
                _ => return Err(SYNTAX.into()),
            };
            // As in Redis, only `CLIENT REPLY ON` has an answer.
            if call.session.silence == Silence::Off {
                call.reply.ok();
            }
        }
        ("info", []) => {
            let line = describe(call.session, &Vec::new(), call.reply, call.db.cluster.uptime());
            call.reply.text(&line);
        }
        ("list", options) => list(call, options)?,
        ("kill", options) => kill(call, options)?,
        ("unblock", [id, how @ ..]) => unblock(call, whole(id)?, how)?,
        _ => return no_subcommand(call),
    }
    Ok(())
}

/// Returns the description of a client, as a line of fields. Libraries expect all those of Redis. Requests are
/// parsed in place, and a reply is one buffer, so `argv-mem`, `oll` and `omem` are 0.
fn describe(session: &Session, input: &Vec<u8>, reply: &Reply, now: u64) -> String {
    let mut line = String::new();
    let transaction =
        session.transaction.as_ref().map_or(-1, |some| some.requests.len().try_into().unwrap_or(i64::MAX));
    let flags = match () {
        () if session.is_blocked() => "b",
        () if session.transaction.is_some() => "x",
        () if session.subscriptions() > 0 => "P",
        () => "N",
    };
    _ = writeln!(
        line,
        "id={} addr={} laddr={} fd=-1 name={} age={} idle={} flags={flags} db={} sub={} psub={} ssub={} \
         multi={transaction} qbuf={} qbuf-free={} argv-mem=0 obl={} oll=0 omem=0 tot-mem={} events=r cmd={} \
         user=default redir=-1 resp={} lib-name={} lib-ver={}",
        session.id,
        session.address,
        local_address(session),
        session.name,
        now.saturating_sub(session.times[0]) / 1_000,
        now.saturating_sub(session.times[1]) / 1_000,
        session.database,
        session.channels.len(),
        session.patterns.len(),
        session.shard_channels.len(),
        input.len(),
        input.capacity() - input.len(),
        reply.bytes.len(),
        input.capacity() + reply.bytes.capacity(),
        session.command.map_or("", |command| command.name),
        if reply.is_resp3 { 3 } else { 2 },
        session.library[0],
        session.library[1],
    );
    line
}

fn local_address(session: &Session) -> String {
    session.local_address.map_or_default(|address| address.to_string())
}

/// The clients that `CLIENT LIST` and `CLIENT KILL` select.
#[derive(Default)]
struct Filter<'a> {
    ids: Option<BTreeSet<i64>>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    kind: Option<&'static str>,
}

impl Filter<'_> {
    fn matches(&self, session: &Session) -> bool {
        let kind =
            if session.subscriptions() + session.shard_channels.len() > 0 { "pubsub" } else { "normal" };
        self.ids.as_ref().is_none_or(|ids| ids.contains(&session.id.cast_signed()))
            && self.address.is_none_or(|address| session.address.as_bytes() == address)
            && self.local_address.is_none_or(|address| local_address(session).as_bytes() == address)
            && self.kind.is_none_or(|wanted| wanted == kind)
    }
}

fn client_type(name: &[u8]) -> Outcome<&'static str> {
    let mut types = ["normal", "pubsub", "master", "replica", "slave"].into_iter();
    let found = types.find(|known| name.eq_ignore_ascii_case(known.as_bytes()));
    found.ok_or_else(|| format!("ERR Unknown client type '{}'", String::from_utf8_lossy(name)).into())
}

fn list(call: &mut Call<'_>, options: &[&[u8]]) -> Outcome {
    let mut filter = Filter::default();
    match options {
        [] => {}
        [word, name] if word.eq_ignore_ascii_case(b"type") => filter.kind = Some(client_type(name)?),
        [word, ids @ ..] if word.eq_ignore_ascii_case(b"id") => {
            filter.ids = Some(ids.iter().map(|id| whole(id)).collect::<Result<_, _>>()?);
        }
        _ => return Err(SYNTAX.into()),
    }
    let (others, no_input) =
        (call.clients.iter().map(|it| (&it.session, &it.reader.input, &it.reply)), Vec::new());
    let all = others
        .chain([(&*call.session, &no_input, &*call.reply)])
        .filter(|(session, ..)| filter.matches(session));
    let mut lines: Vec<_> = all
        .map(|(session, input, reply)| {
            (session.id, describe(session, input, reply, call.db.cluster.uptime()))
        })
        .collect();
    lines.sort_unstable();
    call.reply.text(&lines.into_iter().map(|(_, line)| line).collect::<String>());
    Ok(())
}

fn kill(call: &mut Call<'_>, options: &[&[u8]]) -> Outcome {
    // With options, a client does not end its own connection by default.
    let (mut filter, mut spares_itself) = (Filter::default(), true);
    if let [address] = options {
        (filter.address, spares_itself) = (Some(*address), false);
    } else {
        for pair in options.chunks(2) {
            let [word, value] = pair else { return Err(SYNTAX.into()) };
            match &*word.to_ascii_lowercase() {
                b"id" => {
                    let id = whole(value).ok().filter(|id| *id > 0);
                    filter.ids = Some([id.ok_or("ERR client-id should be greater than 0")?].into());
                }
                b"addr" => filter.address = Some(value),
                b"laddr" => filter.local_address = Some(value),
                b"type" => filter.kind = Some(client_type(value)?),
                b"user" if *value == b"default" => {}
                b"user" => {
                    return Err(format!("ERR No such user '{}'", String::from_utf8_lossy(value)).into());
                }
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => spares_itself = true,
                b"skipme" if value.eq_ignore_ascii_case(b"no") => spares_itself = false,
                _ => return Err(SYNTAX.into()),
            }
        }
    }
    let mut killed = Vec::new();
    for other in call.clients.iter_mut().filter(|other| !other.is_broken && filter.matches(&other.session)) {
        // It may never read the rest of its reply.
        (other.session.is_over, other.session.is_abandoned, other.is_broken) = (true, true, true);
        other.session.forget(call.db);
        killed.push(other.session.slot);
    }
    let mut count = killed.len();
    // Connections are closed when their answers are sent, so an idle client must be visited, too.
    call.clients.replied.extend(killed);
    if !spares_itself && filter.matches(call.session) {
        call.session.is_over = true;
        count += 1;
    }
    match options {
        [_] if count == 0 => return Err("ERR No such client".into()),
        [_] => call.reply.ok(),
        _ => call.reply.number(count),
    }
    Ok(())
}

fn unblock(call: &mut Call<'_>, id: i64, how: &[&[u8]]) -> Outcome {
    let is_error = match how {
        // By default, the client gets the answer of a timeout, as in Redis.
        [] => false,
        [word] if word.eq_ignore_ascii_case(b"timeout") => false,
        [word] if word.eq_ignore_ascii_case(b"error") => true,
        _ => return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into()),
    };
    let found = call.clients.with_id(id.cast_unsigned()).filter(|other| other.session.is_blocked());
    let slot = found.map(|other| {
        if other.session.unblock(call.db).is_none() {
            // This is a `WAIT`. It gets its answer when its timeout is noticed.
            call.db.cluster.time_out(other.session.ticket());
            if is_error {
                other.session.step = Some(Step::Unblocked);
            }
            return other.session.slot;
        }
        let before = other.reply.bytes.len();
        if is_error {
            other.reply.error(UNBLOCKED);
        } else {
            other.reply.no_list();
        }
        other.session.silence(&mut other.reply, before);
        other.session.slot
    });
    call.clients.replied.extend(slot);
    call.reply.flag(slot.is_some());
    Ok(())
}
