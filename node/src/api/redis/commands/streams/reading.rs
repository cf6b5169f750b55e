//! `XREAD` and `XREADGROUP`.

use std::collections::HashMap;
use std::iter::once;
use std::ops::Range;

use super::groups::assign;
use super::{Args, Call, Outcome, SYNTAX, clamped, id, is};
use crate::db::Db;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::Blob;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::stream::{Delivery, Id, Stream};
use crate::keyspace::types::stream::Assignment;

/// The number of entries that a client gets after a wait, unless it has given one. It is that of Redis.
const COUNT_AFTER_WAIT: usize = 1_000;

#[derive(Default)]
struct Request<'a> {
    /// The names of the group and of the consumer.
    reader: Option<(&'a [u8], &'a [u8])>,
    count: Option<usize>,
    deadline: Option<u64>,
    is_unacknowledged: bool,
    keys: Args<'a>,
    ids: Args<'a>,
}

impl<'a> Request<'a> {
    fn parse(args: Args<'a>, now: u64) -> Outcome<Self> {
        let (mut request, mut rest, has_group) = (Request::default(), &args[1..], is(args[0], "xreadgroup"));
        let only_for_groups = |option| {
            format!("ERR The {option} option is only supported by XREADGROUP. You called XREAD instead.")
                .into()
        };
        let streams = loop {
            rest = match rest {
                [word, value, more @ ..] if is(word, "block") => {
                    request.deadline = Some(deadline(value, now)?);
                    more
                }
                [word, value, more @ ..] if is(word, "count") => {
                    request.count = Some(clamped(value)?).filter(|count| *count > 0);
                    more
                }
                [word, group, consumer, more @ ..] if is(word, "group") => {
                    if !has_group {
                        return Err(only_for_groups("GROUP"));
                    }
                    request.reader = Some((*group, *consumer));
                    more
                }
                [word, more @ ..] if is(word, "noack") => {
                    if !has_group {
                        return Err(only_for_groups("NOACK"));
                    }
                    request.is_unacknowledged = true;
                    more
                }
                [word, streams @ ..] if is(word, "streams") && !streams.is_empty() => break streams,
                _ => return Err(SYNTAX.into()),
            };
        };
        if streams.len() % 2 == 1 {
            return Err(
                "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified."
                    .into(),
            );
        }
        if has_group && request.reader.is_none() {
            return Err("ERR Missing GROUP option for XREADGROUP".into());
        }
        (request.keys, request.ids) = streams.split_at(streams.len() / 2);
        Ok(request)
    }

    /// Checks a stream, and returns the id after which to read. [`Id::MAX`] stands for `>`, as in Redis.
    fn start(&self, call: &Call<'_>, key: &[u8], text: &[u8]) -> Outcome<Id> {
        let stream = call.db.keys.stream(key);
        let Some((group, _)) = self.reader else {
            return match (stream?, text) {
                (stream, b"$") => Ok(stream.map_or(Id::MIN, Stream::last_id)),
                (_, b">") => Err("ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.".into()),
                _ => id(text),
            };
        };
        let has_waited = call.session.tried.is_some();
        if has_waited && !matches!(stream, Ok(Some(_))) {
            return Err("UNBLOCKED the stream key no longer exists".into());
        }
        match (stream?.and_then(|stream| stream.group(group)), text) {
            (None, _) if has_waited => Err("NOGROUP the consumer group this client was blocked on no longer exists".into()),
            (None, _) => {
                let [key, group] = [name_of(key), group].map(String::from_utf8_lossy);
                Err(format!("NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option").into())
            }
            (_, b"$") => Err("ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.".into()),
            (_, b">") => Ok(Id::MAX),
            _ => id(text),
        }
    }

    /// Returns true if the answer has a part for a stream. It always has one for a consumer's history.
    fn has_answer(&self, stream: &Stream, start: Id) -> bool {
        match self.reader.and_then(|(group, _)| stream.group(group)) {
            Some(group) => start != Id::MAX || stream.undelivered(group).next().is_some(),
            None => stream.after(start).next().is_some(),
        }
    }

    /// Appends the part of the answer for a stream. Returns false if it has none.
    fn answer(&self, call: &mut Call<'_>, key: &[u8], start: Id) -> Outcome<bool> {
        let Some(stream) = call.db.keys.stream(key)?.filter(|stream| self.has_answer(stream, start)) else {
            return Ok(false);
        };
        let count =
            self.count.unwrap_or(if call.session.tried.is_some() { COUNT_AFTER_WAIT } else { usize::MAX });
        if !call.reply.is_resp3 {
            call.reply.list(2);
        }
        call.reply.key(key);
        let Some((names, group)) = self.reader.and_then(|names| Some((names, stream.group(names.0)?))) else {
            call.reply.entries(stream.after(start).take(count));
            return Ok(true);
        };
        let (now, mut assignment) = (call.db.keys.now(), Assignment::default());
        if start == Id::MAX {
            let (summary, mut position) = (stream.summary(), group.position());
            call.reply.entries(stream.undelivered(group).take(count).inspect(|entry| {
                position = summary.advance(position, entry.id);
                assignment.cursors.insert(entry.writer, position);
                if !self.is_unacknowledged {
                    assignment.pending.insert(entry.id, Delivery { at: now, count: 1 });
                }
            }));
        } else {
            let history = group.pending_of(names.1, Id::from(u128::from(start) + 1)..=Id::MAX);
            // The next request continues after an id, so `COUNT` does not separate the entries that share one.
            let rows = history.take(count).flat_map(|pending| {
                let mut entries = stream.get(pending.id);
                once(entries.next()).chain(entries.map(Some)).map(move |entry| (pending, entry))
            });
            call.reply.list_of(rows, |reply, (pending, entry)| {
                if let Some(entry) = entry {
                    reply.entry(entry);
                    let count = pending.delivery.count.saturating_add(1);
                    assignment.pending.insert(pending.id, Delivery { at: now, count });
                } else {
                    reply.list(2);
                    reply.id(pending.id);
                    reply.no_list();
                }
            });
        }
        assign(call, key, names, &assignment).map(|()| true)
    }
}

/// Reads a timeout in milliseconds, and returns its end.
fn deadline(text: &[u8], now: u64) -> Outcome<u64> {
    match integer(text).ok_or("ERR timeout is not an integer or out of range")? {
        ..0 => Err("ERR timeout is negative".into()),
        // As in Redis, 0 means to wait without a limit.
        0 => Ok(u64::MAX),
        millis => Ok(now.saturating_add(millis.unsigned_abs())),
    }
}

/// Returns the positions of the keys.
pub(super) fn keys(args: Args<'_>) -> Range<usize> {
    let count = Request::parse(args, 0).map_or(0, |request| request.keys.len());
    args.len() - 2 * count..args.len() - count
}

/// Returns true if a request waits for the entries that are added after it, with `$`.
pub(in crate::api::redis) fn awaits_new_entries(args: Args<'_>) -> bool {
    Request::parse(args, 0)
        .is_ok_and(|request| request.deadline.is_some() && request.ids.contains(&&b"$"[..]))
}

/// Returns a request with the last id of its stream for each `$`.
pub(in crate::api::redis) fn resolve_ids(db: &Db, args: Args<'_>) -> Vec<Blob> {
    let Request { keys, ids, .. } = Request::parse(args, 0).unwrap_or_default();
    let resolved = keys.iter().zip(ids).map(|(key, text)| match (db.keys.stream(key), *text) {
        (Ok(stream), b"$") => stream.map_or(Id::MIN, Stream::last_id).to_string().as_bytes().into(),
        _ => Blob::from(*text),
    });
    args[..args.len() - ids.len()].iter().map(|argument| Blob::from(*argument)).chain(resolved).collect()
}

/// The entries for which a blocked request waits. Checking a key does not visit its other keys.
pub(in crate::api::redis) enum StreamWait {
    /// Those after an id, for each key.
    After(HashMap<Blob, Id>),
    /// Those that a group has not delivered.
    Group(Blob),
}

impl StreamWait {
    pub(in crate::api::redis) fn of(args: Args<'_>) -> Self {
        let request = Request::parse(args, 0).unwrap_or_default();
        if let Some((group, _)) = request.reader {
            return StreamWait::Group(group.into());
        }
        // As in Redis, the first id of a repeated key counts.
        let starts = request.keys.iter().zip(request.ids).rev();
        StreamWait::After(starts.filter_map(|(key, text)| Some((Blob::from(*key), id(text).ok()?))).collect())
    }

    pub(in crate::api::redis) fn group(&self) -> Option<&Blob> {
        if let StreamWait::Group(name) = self { Some(name) } else { None }
    }

    /// Returns true if the request gets an answer because of a key: entries, or the end of its group. Other
    /// readers of the group are about to take at least `taken` entries.
    pub(in crate::api::redis) fn is_over(&self, db: &Db, key: &[u8], taken: usize) -> bool {
        match (self, db.keys.stream(key).ok().flatten()) {
            (StreamWait::After(starts), stream) => stream
                .zip(starts.get(key))
                .is_some_and(|(stream, start)| stream.after(*start).next().is_some()),
            (StreamWait::Group(name), Some(stream)) => {
                stream.group(name).is_none_or(|group| stream.undelivered_len(group) > taken)
            }
            (StreamWait::Group(_), None) => true,
        }
    }
}

pub(super) fn read(call: &mut Call<'_>) -> Outcome {
    let request = Request::parse(call.args, call.db.keys.now())?;
    if request.deadline.is_some() && call.session.script_deadline.is_some() {
        return Err(
            format!("ERR {} command is not allowed with BLOCK option from scripts", call.word(0)).into()
        );
    }
    let starts = request.keys.iter().zip(request.ids).map(|(key, text)| request.start(call, key, text));
    let starts: Vec<Id> = starts.collect::<Outcome<_>>()?;
    // A request can name one stream many times. Its entries stay, so the answer may be refused.
    call.reply.is_vital = false;
    let (at, mut len, mut has_delivered) = (call.reply.bytes.len(), 0, false);
    for (key, start) in request.keys.iter().zip(&starts) {
        let (before, outcome) = (call.reply.bytes.len(), request.answer(call, key, *start));
        // A group has passed the entries of the earlier streams, so an error would lose them.
        if has_delivered && (outcome.is_err() || call.reply.is_too_long) {
            call.reply.discard(before);
            break;
        }
        if outcome? {
            len += 1;
            has_delivered |= request.reader.is_some() && *start == Id::MAX && !call.reply.is_too_long;
        }
    }
    call.reply.is_vital = has_delivered;
    match request.deadline {
        _ if len > 0 => {
            call.reply.insert(at, |reply| if reply.is_resp3 { reply.map(len) } else { reply.list(len) })
        }
        Some(deadline) if !call.session.is_in_transaction => {
            // The request is run again later, and `$` must still stand for the last id of this moment.
            let starts: Vec<String> = starts.iter().map(Id::to_string).collect();
            let mut args = call.args[..call.args.len() - starts.len()].to_vec();
            args.extend(starts.iter().map(String::as_bytes));
            call.session.block(call.db, &args, request.keys, deadline);
        }
        _ => call.reply.no_list(),
    }
    Ok(())
}
