//! Requests in which other nodes take part: `WAIT`, and the requests of clients that have chosen
//! the level `quorum` or `all`.
//!
//! ```text
//! request -> Hear: other nodes report their versions -> it is carried out -> Confirm: they have the write -> answer
//! ```

use std::collections::BTreeMap;

use rejoin::Version;
use smallvec::SmallVec;

use super::Connections;
use super::client::{Client, Session, Step};
use super::commands::{self, Call, keys_of, shard_of_cursor};
use crate::serve::agreement::{Asker, Level, Outcome};
use crate::serve::server::Server;
use crate::serve::sharding::Sharding;

/// Postpones a request until other nodes have reported their versions of its shards. Returns false
/// if it can be carried out now.
pub(super) fn must_hear(server: &mut Server, session: &mut Session, args: &[&[u8]]) -> bool {
    // Without an engine, all shards are always open.
    if session.level == Level::One && server.engine.is_none() {
        return false;
    }
    // The requests of a transaction are only queued, and `EXEC` waits for all of them.
    if session.transaction.is_some() && !args[0].eq_ignore_ascii_case(b"exec") {
        return false;
    }
    let shards = shards_of(server.keys.sharding, session, args);
    if shards.is_empty() || session.level == Level::One && server.is_open(shards.iter().copied()) {
        return false;
    }
    let request = args.iter().map(|argument| argument.to_vec()).collect();
    let shards = shards.into_iter().map(|shard| (shard, Version::new())).collect();
    ask(server, session, shards, Step::Hear(request));
    true
}

fn shards_of(sharding: Sharding, session: &Session, args: &[&[u8]]) -> Vec<usize> {
    let mut shards = shards_of_request(sharding, args);
    if args[0].eq_ignore_ascii_case(b"exec") {
        // `EXEC` compares them with what the client has seen.
        shards.extend(session.watched.iter().map(|(key, _)| sharding.of(key)));
    }
    for request in session.transaction.iter().flat_map(|transaction| &transaction.requests) {
        let args: SmallVec<[&[u8]; 8]> = request.iter().map(Vec::as_slice).collect();
        shards.extend(shards_of_request(sharding, &args));
    }
    shards.sort_unstable();
    shards.dedup();
    shards
}

fn shards_of_request(sharding: Sharding, args: &[&[u8]]) -> Vec<usize> {
    match (&*args[0].to_ascii_lowercase(), &args[1..]) {
        (b"keys" | b"dbsize" | b"randomkey" | b"flushall" | b"flushdb", _) => sharding.all().collect(),
        (b"scan", [cursor, ..]) => vec![shard_of_cursor(sharding, cursor)],
        // The script of a lock, with its only key.
        (b"evalsha", [_, _, key, ..]) => vec![sharding.of(key)],
        _ => keys_of(args).into_iter().map(|key| sharding.of(key)).collect(),
    }
}

fn ask(server: &mut Server, session: &mut Session, shards: BTreeMap<usize, Version>, step: Step) {
    let (wanted, until) = (server.others(session.level), server.keys.now + session.patience);
    session.step = Some(step);
    server.ask(shards, wanted, until, Asker::Client(session.slot, session.id));
}

impl Connections {
    /// Continues with the requests whose questions have ended, with enough answers or by a timeout.
    pub(in crate::serve) fn go_on_after_answers(&mut self, server: &mut Server) {
        for (slot, id, outcome) in std::mem::take(&mut server.agreements.ended) {
            let Some(mut client) = self.clients.take(slot) else { continue };
            // The client may have left, and its slot may have another one.
            if client.session.id == id
                && let Some(step) = client.session.step.take()
            {
                self.take_step(&mut client, step, &outcome, server);
                self.clients.replied.push(slot);
                self.unfinished.push(slot);
            }
            self.clients.put(client);
        }
    }

    fn take_step(&mut self, client: &mut Client, step: Step, outcome: &Outcome, server: &mut Server) {
        let Client { session, reply, .. } = client;
        match step {
            Step::Hear(_) if !outcome.is_enough && session.level == Level::One => {
                // Redis uses this code while it reads its data. Clients try again later.
                reply.error(&format!("LOADING nothing was done: {outcome}"));
            }
            Step::Hear(_) if !outcome.is_enough => {
                // The request was not carried out, so the client can repeat it.
                reply.error(&format!("NOQUORUM nothing was done: {outcome}"));
            }
            Step::Hear(request) => {
                let args: SmallVec<[&[u8]; 8]> = request.iter().map(Vec::as_slice).collect();
                let (before, shards) = (reply.bytes.len(), shards_of(server.keys.sharding, session, &args));
                // The wait for other nodes does not count for `SLOWLOG`.
                server.slow.begin();
                // Only the writes of this request need a confirmation.
                let had_written = std::mem::take(&mut session.has_written);
                commands::run(&mut Call { server, others: &mut self.clients, session, reply, args: &args });
                // An error confirms nothing, so it need not wait for the other nodes.
                if session.level != Level::One
                    && session.has_written
                    && reply.bytes.get(before) != Some(&b'-')
                {
                    // The client must not get the answer before the others have the write.
                    let answer = reply.bytes.split_off(before);
                    let version = |shard: usize| (shard, server.keys.all[shard].version().clone());
                    let shards = shards.into_iter().map(version).collect();
                    ask(server, session, shards, Step::Confirm(answer));
                }
                // Earlier writes of this turn still need the disk.
                session.has_written |= had_written;
            }
            Step::Confirm(answer) if outcome.is_enough => reply.bytes.extend(answer),
            Step::Confirm(_) => {
                reply
                    .error(&format!("NOQUORUM the write is stored here and will spread, but only {outcome}"));
            }
            Step::Wait => reply.number(outcome.answered.len()),
            // These steps wait for a removal, and do not ask other nodes.
            Step::Remove { .. } | Step::Flush => session.step = Some(step),
        }
    }
}
