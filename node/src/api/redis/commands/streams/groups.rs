//! The commands that change consumer groups.

use smallvec::SmallVec;

use super::{Call, Outcome, SYNTAX, bound, id, ids, is, whole};
use crate::api::redis::commands::no_subcommand;
use crate::api::redis::error::ErrorReply;
use crate::api::redis::reply::Reply;
use crate::db::budget::{ELEMENT_BYTES, Lease, size_of_all};
use crate::keyspace::Keyspace;
use crate::keyspace::database::name_of;
use crate::keyspace::entry::decimal::integer;
use crate::keyspace::entry::stream::{Delivery, Group, Id, MAX_NAME_BYTES, Mark, Stream, StreamEntry};
use crate::keyspace::trim::Trimmed;
use crate::keyspace::types::stream::Assignment;

const HELP: &[&str] = &[
    "XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD count]",
    "XGROUP SETID key group id|$ [ENTRIESREAD count]",
    "XGROUP DESTROY key group",
    "XGROUP CREATECONSUMER|DELCONSUMER key group consumer",
];

/// Returns the stream and the group that the first two arguments name.
pub(super) fn group_of<'a>(keys: &'a Keyspace, args: &[&[u8]]) -> Outcome<(&'a Stream, &'a Group)> {
    keys.stream(args[1])?.and_then(|stream| Some((stream, stream.group(args[2])?))).ok_or_else(|| {
        let [key, group] = [name_of(args[1]), args[2]].map(String::from_utf8_lossy);
        format!("NOGROUP No such key '{key}' or consumer group '{group}'").into()
    })
}

/// Returns the error of a subcommand whose stream lacks the group.
pub(super) fn no_group(args: &[&[u8]]) -> ErrorReply {
    let [key, group] = [name_of(args[2]), args[3]].map(String::from_utf8_lossy);
    format!("NOGROUP No such consumer group '{group}' for key name '{key}'").into()
}

fn check_name(name: &[u8]) -> Outcome {
    if name.len() > MAX_NAME_BYTES {
        return Err(
            format!("ERR the name of a group or a consumer has at most {MAX_NAME_BYTES} bytes").into()
        );
    }
    Ok(())
}

/// Records what a consumer gets in the reply, unless that is too long to be sent.
pub(super) fn assign(
    call: &mut Call<'_>,
    key: &[u8],
    (group, consumer): (&[u8], &[u8]),
    assignment: &Assignment,
) -> Outcome {
    check_name(consumer)?;
    if !call.reply.is_too_long {
        // Each pending entry is stored with the name of its consumer, which may be long.
        let copies = assignment.pending.len() + 1;
        Lease::default().add(copies.saturating_mul(consumer.len()))?;
        let bytes = copies * (consumer.len() + 2 * ELEMENT_BYTES);
        // A node that pending entries have filled must let consumers take them over.
        if call.db.memory.limit().is_some()
            && only_changes_owners(&call.db.keys, key, (group, consumer), assignment)
        {
            call.db.claim_replacing(bytes)?;
        } else {
            call.db.claim(|_| bytes)?;
        }
        call.db.keys.assign(key, group, consumer, assignment);
    }
    Ok(())
}

/// Returns true if all entries of an assignment are pending already, and the consumer's name adds little to them.
fn only_changes_owners(
    keys: &Keyspace,
    key: &[u8],
    (group, consumer): (&[u8], &[u8]),
    assignment: &Assignment,
) -> bool {
    let group = keys.stream(key).ok().flatten().and_then(|stream| stream.group(group));
    group.is_some_and(|group| {
        let is_pending = |id: &Id| group.owners_of(*id).next().is_some();
        consumer.len() <= ELEMENT_BYTES
            && !assignment.pending.is_empty()
            && assignment.pending.keys().all(is_pending)
    })
}

pub(super) fn manage(call: &mut Call<'_>) -> Outcome {
    let (what, args) = (&*call.word(1), call.args);
    if what == "help" {
        call.reply.bulks(HELP);
        return Ok(());
    }
    let (key, name, mut makes_stream, mut count) = (args[2], args[3], false, None);
    let mut rest = args.get(5..).unwrap_or_default();
    while !rest.is_empty() {
        rest = match rest {
            [word, more @ ..] if what == "create" && is(word, "mkstream") => {
                makes_stream = true;
                more
            }
            [word, value, more @ ..] if is(word, "entriesread") => {
                count = match whole(value)? {
                    ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".into()),
                    number => u64::try_from(number).ok(),
                };
                more
            }
            _ => return no_subcommand(call),
        };
    }
    if what.starts_with("create") {
        check_name(if what == "create" { name } else { args[4] })?;
        call.db.claim(|_| size_of_all(args))?;
    }
    let stream = call.db.keys.stream(key)?;
    if stream.is_none() && !makes_stream {
        return Err("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.".into());
    }
    let last = stream.map_or(Id::MIN, Stream::last_id);
    match (what, stream.and_then(|stream| stream.group(name))) {
        ("create", group) => {
            let id = if args[4] == b"$" { last } else { id(args[4])? };
            if group.is_some() {
                return Err("BUSYGROUP Consumer Group name already exists".into());
            }
            call.db.keys.create_group(key, call.db.cluster.stream_writer(), name, Mark { id, count });
            call.reply.ok();
        }
        ("destroy", None) => call.reply.flag(false),
        ("destroy", Some(group)) => {
            let len = group.parts_len();
            if call.trims_in_parts(len) {
                call.db.keys.begin_trim(key, Trimmed::Group { name: name.into(), consumer: None, len });
            } else {
                call.db.keys.destroy_group(key, name);
            }
            call.reply.flag(true);
        }
        (_, None) => return Err(no_group(args)),
        ("setid", Some(_)) => {
            let id = match args[4] {
                b"$" => last,
                b"-" | b"+" => bound(args[4], true)?,
                text => id(text)?,
            };
            call.db.keys.move_group(key, name, Mark { id, count }, true);
            call.reply.ok();
        }
        ("createconsumer", Some(group)) => {
            let is_new = group.consumers.get(args[4]).is_none();
            if is_new {
                call.db.keys.assign(key, name, args[4], &Assignment::default());
            }
            call.reply.flag(is_new);
        }
        (_, Some(group)) => {
            let len = group.consumers.get(args[4]).map_or(0, |consumer| consumer.pending.len());
            if call.trims_in_parts(len) {
                let consumer = Some(args[4].into());
                call.db.keys.begin_trim(key, Trimmed::Group { name: name.into(), consumer, len });
            } else {
                call.db.keys.remove_consumer(key, name, args[4]);
            }
            call.reply.number(len);
        }
    }
    Ok(())
}

pub(super) fn acknowledge(call: &mut Call<'_>) -> Outcome {
    let (keys, key, name) = (&mut call.db.keys, call.args[1], call.args[2]);
    let count = match ids(&call.args[3..]) {
        Ok(ids) => keys.acknowledge(key, name, &ids)?,
        // Redis reads the ids only if the group exists.
        Err(error) => {
            keys.stream(key)?.and_then(|stream| stream.group(name)).map_or(Ok(0), |_| Err(error))?
        }
    };
    call.reply.number(count);
    Ok(())
}

/// The terms of `XCLAIM` or `XAUTOCLAIM`, and its outcome so far.
#[derive(Default)]
struct Claim {
    now: u64,
    min_idle: u64,
    /// The time of the new deliveries.
    at: u64,
    /// The number of deliveries, if the client has set it.
    count: Option<u64>,
    is_forced: bool,
    only_ids: bool,
    assignment: Assignment,
    /// The pending entries that are no longer in the stream.
    deleted: Vec<Id>,
}

impl Claim {
    fn new(call: &Call<'_>, command: &str) -> Outcome<Self> {
        let min_idle = integer(call.args[4])
            .ok_or_else(|| format!("ERR Invalid min-idle-time argument for {command}"))?;
        let now = call.db.keys.now();
        Ok(Claim { now, min_idle: min_idle.max(0).unsigned_abs(), at: now, ..Claim::default() })
    }

    /// Claims an id if it has been idle for long enough. Returns all of its entries, since one `XACK` ends them all.
    fn take<'a>(
        &mut self,
        stream: &'a Stream,
        group: &Group,
        id: Id,
    ) -> Option<SmallVec<StreamEntry<'a>, 1>> {
        let old = self.assignment.pending.get(&id).copied().or_else(|| group.delivery(id));
        let entries: SmallVec<_, _> =
            stream.get(id).take(if self.only_ids { 1 } else { usize::MAX }).collect();
        if entries.is_empty() {
            self.deleted.extend(old.map(|_| id));
            return None;
        }
        let before = match old {
            Some(old) if self.now.saturating_sub(old.at) >= self.min_idle => old.count,
            None if self.is_forced => 1,
            _ => return None,
        };
        let count = self.count.unwrap_or(before.saturating_add(u64::from(!self.only_ids)));
        self.assignment.pending.insert(id, Delivery { at: self.at, count });
        Some(entries)
    }

    fn answer(&self, reply: &mut Reply, entries: Vec<StreamEntry<'_>>) {
        // A request can name one entry many times. The entries stay, so the answer may be refused.
        reply.is_vital = false;
        reply.list_of(entries.into_iter(), |reply, entry| {
            if self.only_ids { reply.id(entry.id) } else { reply.entry(entry) }
        });
    }

    fn record(&self, call: &mut Call<'_>) -> Outcome {
        let args = call.args;
        if !self.assignment.pending.is_empty() {
            assign(call, args[1], (args[2], args[3]), &self.assignment)?;
        }
        call.db.keys.acknowledge(args[1], args[2], &self.deleted)?;
        Ok(())
    }
}

pub(super) fn claim(call: &mut Call<'_>) -> Outcome {
    let (stream, group) = group_of(&call.db.keys, call.args)?;
    let (mut claim, mut last) = (Claim::new(call, "XCLAIM")?, Id::MIN);
    let ids: Vec<Id> = call.args[5..].iter().map_while(|text| id(text).ok()).collect();
    let mut rest = call.args[5 + ids.len()..].iter();
    while let Some(word) = rest.next() {
        let option = String::from_utf8_lossy(word).to_uppercase();
        let unknown = || format!("ERR Unrecognized XCLAIM option '{}'", String::from_utf8_lossy(word));
        match option.as_str() {
            "FORCE" => claim.is_forced = true,
            "JUSTID" => claim.only_ids = true,
            "LASTID" => last = id(rest.next().ok_or_else(unknown)?)?,
            "IDLE" | "TIME" | "RETRYCOUNT" => {
                let number = integer(rest.next().ok_or_else(unknown)?);
                let number =
                    number.ok_or_else(|| format!("ERR Invalid {option} option argument for XCLAIM"))?;
                let number = u64::try_from(number).ok();
                // As in Redis, a time that is impossible counts as the present one.
                match option.as_str() {
                    "IDLE" => {
                        claim.at = number.and_then(|idle| claim.now.checked_sub(idle)).unwrap_or(claim.now)
                    }
                    "TIME" => {
                        claim.at = number
                            .map_or(claim.now, |at| at.saturating_add_signed(-call.db.keys.lag()))
                            .min(claim.now)
                    }
                    _ => claim.count = number,
                }
            }
            _ => return Err(unknown().into()),
        }
    }
    let entries = ids.into_iter().filter_map(|id| claim.take(stream, group, id)).flatten().collect();
    claim.answer(call.reply, entries);
    let position = group.position();
    claim.record(call)?;
    if last > position.id {
        call.db.keys.move_group(call.args[1], call.args[2], Mark { id: last, ..position }, false);
    }
    Ok(())
}

pub(super) fn claim_idle(call: &mut Call<'_>) -> Outcome {
    /// The number of pending entries that are visited for each one that may be claimed, as in Redis.
    const ATTEMPTS: usize = 10;
    let (mut claim, start, mut count) = (Claim::new(call, "XAUTOCLAIM")?, bound(call.args[5], true)?, 100);
    let mut rest = call.args[6..].iter();
    while let Some(word) = rest.next() {
        if is(word, "justid") {
            claim.only_ids = true;
        } else {
            let number = integer(rest.next().filter(|_| is(word, "count")).ok_or(SYNTAX)?);
            let number = number.filter(|number| (1..=i64::MAX / 16).contains(number));
            count = number.and_then(|number| usize::try_from(number).ok()).ok_or("ERR COUNT must be > 0")?;
        }
    }
    let (stream, group) = group_of(&call.db.keys, call.args)?;
    let (mut entries, mut next, mut previous) = (Vec::new(), Id::MIN, None);
    // An entry that is pending for several consumers counts once.
    let ids = group
        .pending(start..=Id::MAX)
        .map(|pending| pending.id)
        .filter(|id| previous.replace(*id) != Some(*id));
    for (attempt, id) in ids.enumerate() {
        if attempt / ATTEMPTS == count || entries.len() + claim.deleted.len() >= count {
            next = id;
            break;
        }
        entries.extend(claim.take(stream, group, id).unwrap_or_default());
    }
    call.reply.list(3);
    call.reply.id(next);
    claim.answer(call.reply, entries);
    call.reply.list_of(claim.deleted.iter().copied(), Reply::id);
    claim.record(call)
}
