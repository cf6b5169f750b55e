//! Transactions: requests between `MULTI` and `EXEC`, which are executed together.

use super::{
    ALL, Call, Command, Flags, Kind, Outcome, borrowed, control, execute, find, forecast, may_run, other,
};
use crate::api::redis::client::Transaction;
use crate::api::redis::error::ErrorReply;
use crate::db::budget::{GUARANTEED_BYTES, Lease, MAX_EXCESS_BYTES, excess, guarantee};
use crate::error::Error;

pub(super) const COMMANDS: &[Command] = &[
    control("multi", 1, multi),
    control("exec", 1, exec).with(Flags::EXEC).with(Flags::NO_TOUCH),
    control("discard", 1, discard),
    control("watch", -2, watch).keys(ALL).with(Flags::NO_TOUCH),
    other("unwatch", 1, unwatch),
];

/// The room for the answer of each request that returns no value.
const SHORT_ANSWER_BYTES: usize = 32;

fn multi(call: &mut Call<'_>) -> Outcome {
    if call.session.transaction.is_some() {
        return Err("ERR MULTI calls can not be nested".into());
    }
    call.session.transaction = Some(Transaction::default());
    call.reply.ok();
    Ok(())
}

fn discard(call: &mut Call<'_>) -> Outcome {
    if call.session.transaction.take().is_none() {
        return Err("ERR DISCARD without MULTI".into());
    }
    call.session.watched.clear();
    call.reply.ok();
    Ok(())
}

fn watch(call: &mut Call<'_>) -> Outcome {
    if call.session.transaction.is_some() {
        return Err("ERR WATCH inside MULTI is not allowed".into());
    }
    call.args[1..].iter().try_for_each(|key| call.session.watched.insert(&mut call.db.keys, key))?;
    call.reply.ok();
    Ok(())
}

fn unwatch(call: &mut Call<'_>) -> Outcome {
    call.session.watched.clear();
    call.reply.ok();
    Ok(())
}

fn exec(call: &mut Call<'_>) -> Outcome {
    let transaction = call.session.transaction.take().ok_or("ERR EXEC without MULTI")?;
    // As in Redis, the keys are no longer watched, whatever the outcome is.
    let watched = std::mem::take(&mut call.session.watched);
    if transaction.is_aborted {
        return Err("EXECABORT Transaction discarded because of previous errors.".into());
    }
    // If one write is refused now, none of them is executed.
    let abort =
        |error: Error| format!("EXECABORT Transaction discarded because of: {}", &*ErrorReply::from(error));
    let (mut writes, mut has_script) = (0, false);
    for (command, request) in transaction.requests.iter().filter_map(|it| Some((find(&it[0])?, it))) {
        may_run(call.db, command, request.get(1)).map_err(abort)?;
        writes += usize::from(command.kind == Kind::Write);
        has_script |= command.kind == Kind::Write && command.has(Flags::SCRIPT);
    }
    // A script shows only while it runs whether it adds data.
    if has_script && writes > 1 {
        call.db.admit_write(true).map_err(abort)?;
    }
    // An empty answer tells the client that a watched key has changed.
    if !watched.is_unchanged(&call.db.keys) {
        call.reply.no_list();
        return Ok(());
    }
    let mut lease = Lease::default();
    if call.db.memory.limit().is_some() {
        let unclaimed = |request: &Vec<Vec<u8>>| Some(find(&request[0])?.unclaimed_bytes(&borrowed(request)));
        lease.add(transaction.requests.iter().filter_map(unclaimed).sum()).map_err(abort)?;
        let bytes = forecast::written_bytes(call, &transaction.requests);
        call.db.claim_ahead(bytes).map_err(abort)?;
    }
    // The checks were no uses of their keys, but the requests are.
    call.db.keys.end_command();
    call.session.is_in_transaction = true;
    let is_executed = execute_all(call, &transaction.requests);
    guarantee(0);
    (call.session.is_in_transaction, call.session.script_bytes) = (false, 0);
    call.db.memory.end_transaction();
    if is_executed { Ok(()) } else { Err(abort(Error::RequestTooLarge).into()) }
}

/// Executes the requests of a transaction. Returns false if its answer has become too long while all were reads.
///
/// After a write, the answer may be all that is left of a value, as with `LRANGE` and `LTRIM`. So it has room from then on,
/// even if other clients have taken all memory for requests.
fn execute_all(call: &mut Call<'_>, requests: &[Vec<Vec<u8>>]) -> bool {
    let start = call.reply.bytes.len();
    // The length that the answer may reach in any case; `None` while all requests were reads.
    let mut guaranteed = None;
    call.reply.list(requests.len());
    for request in requests {
        let Some(command) = find(&request[0]) else { continue };
        // A read is useless once the answer is lost.
        if call.reply.is_too_long && command.kind == Kind::Read {
            continue;
        }
        let (args, before) = (borrowed(request), call.reply.bytes.len());
        let room = || {
            before
                + SHORT_ANSWER_BYTES * requests.len()
                + if excess() < MAX_EXCESS_BYTES { GUARANTEED_BYTES } else { 0 }
        };
        if command.kind != Kind::Read {
            guaranteed.get_or_insert_with(room);
        }
        guarantee(guaranteed.unwrap_or(0));
        let mut inner = Call {
            db: &mut *call.db,
            clients: &mut *call.clients,
            session: &mut *call.session,
            reply: &mut *call.reply,
            args: &args,
        };
        if let Err(message) = execute(&mut inner, command) {
            // As in Redis, the other requests are executed although one has failed.
            call.reply.bytes.truncate(before);
            call.reply.error(&message);
        }
        if command.has(Flags::POPS) {
            guaranteed = guaranteed.map(|bytes| bytes + call.reply.bytes.len().saturating_sub(before));
        }
        if call.reply.is_too_long && guaranteed.is_none() {
            call.reply.discard(start);
            return false;
        }
    }
    true
}
