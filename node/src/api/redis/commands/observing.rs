//! Commands that observe the requests of other clients: `MONITOR` shows each one after it was
//! executed, and `SLOWLOG` those that took long.

use std::io::Write as _;
use std::time::{SystemTime, UNIX_EPOCH};

use super::{Call, Command, Flags, Outcome, no_subcommand, other, subcommands, whole};
use crate::api::redis::client::Session;
use crate::api::redis::statistics::Statistics;
use crate::db::Db;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::Blob;

pub(super) const COMMANDS: &[Command] = &[
    other("monitor", 1, monitor).with(Flags::ADMIN),
    other("slowlog", -2, slowlog).subcommands(subcommands::SLOWLOG).with(Flags::ADMIN),
];

/// The size, in bytes, below which copying takes a negligible time.
const SHORT: usize = 1 << 16;

fn monitor(call: &mut Call<'_>) -> Outcome {
    // As in Redis, this is refused: other requests would come between the answers of the
    // transaction.
    if call.session.is_in_transaction {
        return Err("ERR MONITOR isn't allowed in a transaction".into());
    }
    call.db.pubsub.monitors.insert(call.session.slot);
    call.reply.ok();
    Ok(())
}

fn slowlog(call: &mut Call<'_>) -> Outcome {
    let log = &mut call.db.stats.slow;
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
        let is_quick = self.db.stats.slow.is_coarse() && self.is_quick(command);
        // The clock is read for every request that is not quick. A script is measured as a whole.
        if !is_quick
            && self.session.script_deadline.is_none()
            && let Some(took) = self.db.stats.slow.end()
        {
            let client = [self.session.address.clone(), self.session.name.clone()];
            self.db.stats.slow.add(took, &shown(command, self.args), client);
        }
        if !command.has(Flags::SCRIPT) {
            self.show_to_monitors(command);
        }
    }

    pub(super) fn show_to_monitors(&mut self, command: &Command) {
        if !self.db.pubsub.monitors.is_empty() && !command.has(Flags::ADMIN) {
            let client = if self.session.script_deadline.is_some() { "lua" } else { &self.session.address };
            self.db.observe(self.session.database, client, &shown(command, self.args));
        }
    }

    /// Returns true for the most frequent commands with few bytes. They take a few microseconds at
    /// most.
    fn is_quick(&self, command: &Command) -> bool {
        let is_short = |argument: &&[u8]| argument.len() < SHORT;
        // In a transaction, their time would be charged to the next command that is measured.
        command.has(Flags::QUICK)
            && !self.session.is_in_transaction
            && self.reply.bytes.len() < SHORT
            && self.args.len() < 8
            && self.args.iter().all(is_short)
    }
}

/// Returns the line for a request, as monitors receive it.
pub(super) fn monitor_line(client: &str, words: &[Blob]) -> Vec<u8> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut line = format!("+{}.{:06} [{client}]", now.as_secs(), now.subsec_micros()).into_bytes();
    for word in words {
        line.push(b' ');
        quote(word, &mut line);
    }
    line.extend(b"\r\n");
    line
}

/// Counts a request that the leader of the strong keyspace has executed, and shows it to the monitors.
pub(in crate::api::redis) fn record(
    db: &mut Db,
    statistics: &mut Statistics,
    session: &Session,
    args: &[&[u8]],
) {
    let Some(command) = super::find(args[0]) else { return };
    db.stats.commands += 1;
    statistics.begin(command.name);
    if !db.pubsub.monitors.is_empty() {
        db.observe(session.database, &session.address, &shown(command, args));
    }
}

/// Returns the arguments as the client has sent them, with user names and passwords replaced.
fn shown<'a>(command: &Command, args: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let mut shown = args.to_vec();
    command.key_positions(args).for_each(|at| shown[at] = name_of(args[at]));
    shown[command.secrets.map_or(0..0, |find| find(args))].fill(b"(redacted)");
    shown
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
