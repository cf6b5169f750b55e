//! Commands that observe the requests of other clients: `MONITOR` shows each one after it was
//! executed, and `SLOWLOG` those that took long.

use std::borrow::Cow;
use std::io::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use super::{Call, Command, Outcome, no_subcommand, other, whole};

pub(super) const COMMANDS: &[Command] = &[other("monitor", 1, monitor), other("slowlog", -2, slowlog)];

/// The commands that `MONITOR` does not show. As in Redis, these are about the server itself.
const HIDDEN: &[&str] = &[
    "acl",
    "bgrewriteaof",
    "bgsave",
    "config",
    "debug",
    "latency",
    "monitor",
    "save",
    "shutdown",
    "slowlog",
];

/// The size, in bytes, below which copying takes a negligible time.
const SHORT: usize = 1 << 16;

fn monitor(call: &mut Call<'_>) -> Outcome {
    // As in Redis, this is refused: other requests would come between the answers of the
    // transaction.
    if call.session.is_in_transaction {
        return Err("ERR MONITOR isn't allowed in a transaction".into());
    }
    call.db.channels.monitors.insert(call.session.slot);
    call.reply.ok();
    Ok(())
}

fn slowlog(call: &mut Call<'_>) -> Outcome {
    let log = &mut call.db.slow;
    match (&*call.args[1].to_ascii_lowercase(), &call.args[2..]) {
        (b"len", []) => call.reply.number(log.entries.len()),
        (b"reset", []) => {
            log.entries.clear();
            call.reply.ok();
        }
        (b"get", count @ ([] | [_])) => {
            let count = count.first().map_or(Ok(10), |count| whole(count))?;
            let count = match count {
                // As in Redis, -1 asks for all entries.
                -1 => log.entries.len(),
                _ => usize::try_from(count)
                    .map_err(|_| "ERR count should be greater than or equal to -1")?
                    .min(log.entries.len()),
            };
            call.reply.list(count);
            for entry in log.entries.iter().take(count) {
                call.reply.list(6);
                call.reply.number(entry.id);
                call.reply.number(entry.at / 1_000);
                call.reply.number(entry.took.as_micros());
                call.reply.bulks(&entry.args);
                entry.client.iter().for_each(|text| call.reply.bulk(text.as_bytes()));
            }
        }
        _ => return no_subcommand(call),
    }
    Ok(())
}

impl Call<'_> {
    /// Records a request that was executed, for `SLOWLOG` and for the clients that monitor.
    pub(super) fn observe(&mut self, command: &Command) {
        // Reading the clock takes 4 % of the time of such a request.
        let is_quick = self.db.slow.is_coarse() && self.is_quick(command);
        // The clock is read for every request that is not quick.
        if !is_quick && let Some(took) = self.db.slow.end() {
            let client = [self.session.address.clone(), self.session.name.clone()];
            self.db.slow.add(took, &without_secrets(command, self.args), client);
        }
        if !self.db.channels.monitors.is_empty() && !HIDDEN.contains(&command.name) {
            self.show(command);
        }
    }

    /// Returns true for the most frequent commands with few bytes. They take a few microseconds at
    /// most.
    fn is_quick(&self, command: &Command) -> bool {
        let is_frequent =
            matches!(command.name, "exists" | "expire" | "get" | "hget" | "incr" | "incrby" | "ping" | "set");
        let is_short = |argument: &&[u8]| argument.len() < SHORT;
        is_frequent && self.reply.bytes.len() < SHORT && self.args.len() < 8 && self.args.iter().all(is_short)
    }

    /// Sends the request to all clients that monitor.
    fn show(&mut self, command: &Command) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (seconds, micros, address) = (now.as_secs(), now.subsec_micros(), &self.session.address);
        let mut line = format!("+{seconds}.{micros:06} [0 {address}]").into_bytes();
        for argument in &*without_secrets(command, self.args) {
            line.push(b' ');
            quote(argument, &mut line);
        }
        line.extend(b"\r\n");
        for slot in &self.db.channels.monitors {
            // The client of the request is taken out of the list, so its reply comes separately.
            let is_own = *slot == self.session.slot;
            let reply = if is_own { Some(&mut *self.reply) } else { self.others.reply(*slot) };
            if let Some(reply) = reply {
                reply.put(&line);
            }
        }
    }
}

/// Returns the arguments of a request, with user names and passwords replaced.
fn without_secrets<'a>(command: &Command, args: &'a [&'a [u8]]) -> Cow<'a, [&'a [u8]]> {
    let secret = match command.name {
        "auth" => 1..args.len(),
        "hello" => {
            // Only the user name and the password, which follow the option `AUTH`, are secret.
            let word = args.iter().position(|argument| argument.eq_ignore_ascii_case(b"auth"));
            word.map_or(0..0, |word| word + 1..args.len().min(word + 3))
        }
        // A node refuses these settings, but a tool for Redis may still send them.
        "config" => {
            let is_secret =
                |name: &&[u8]| [&b"requirepass"[..], b"masterauth"].contains(&&*name.to_ascii_lowercase());
            args.iter().position(is_secret).map_or(0..0, |name| name + 1..args.len())
        }
        _ => return args.into(),
    };
    let mut args = args.to_vec();
    args[secret].fill(b"(redacted)");
    args.into()
}

/// Appends a text in quotes, with the escapes of Redis.
fn quote(text: &[u8], line: &mut Vec<u8>) {
    line.push(b'"');
    for byte in text {
        match byte {
            b'\\' | b'"' => line.extend([b'\\', *byte]),
            b'\n' => line.extend(b"\\n"),
            b'\r' => line.extend(b"\\r"),
            b'\t' => line.extend(b"\\t"),
            7 => line.extend(b"\\a"),
            8 => line.extend(b"\\b"),
            b' '..=b'~' => line.push(*byte),
            _ => _ = write!(line, "\\x{byte:02x}"),
        }
    }
    line.push(b'"');
}
