//! `XPENDING` and `XINFO`.

use std::ops::RangeInclusive;

use super::groups::{group_of, no_group};
use super::{Call, NO_KEY, Outcome, SYNTAX, clamped, interval, is, whole};
use crate::api::redis::commands::no_subcommand;
use crate::api::redis::reply::Reply;
use crate::keyspace::entry::stream::{Group, Id, Pending, Stream};

const HELP: &[&str] =
    &["XINFO STREAM key [FULL [COUNT count]]", "XINFO GROUPS key", "XINFO CONSUMERS key group"];
const ALL: RangeInclusive<Id> = Id::MIN..=Id::MAX;
/// The number of entries in each list of `XINFO STREAM FULL`, unless the client gives one.
const FULL_COUNT: usize = 10;

impl Reply {
    /// Appends the name of a field of a map. The caller appends its value.
    fn field(&mut self, name: &str) -> &mut Self {
        self.bulk(name.as_bytes());
        self
    }

    fn maybe_number(&mut self, number: Option<impl itoa::Integer>) {
        match number {
            Some(number) => self.number(number),
            None => self.null(),
        }
    }
}

pub(super) fn pending(call: &mut Call<'_>) -> Outcome {
    let (min_idle, rest) = match &call.args[3..] {
        [] => {
            summarize_pending(call.reply, group_of(&call.db.keys, call.args)?.1);
            return Ok(());
        }
        rest if rest.len() > 6 => return Err(SYNTAX.into()),
        [word, value, rest @ ..] if is(word, "idle") && !rest.is_empty() => (clamped(value)? as u64, rest),
        rest => (0, rest),
    };
    let [start, end, count, consumer @ ..] = rest else { return Err(SYNTAX.into()) };
    let (count, ids) = (clamped(count)?, interval(start, end)?);
    let ((_, group), now) = (group_of(&call.db.keys, call.args)?, call.db.keys.now());
    let all: &mut dyn Iterator<Item = Pending<'_>> = match consumer.first() {
        Some(name) => &mut group.pending_of(name, ids),
        None => &mut group.pending(ids),
    };
    let idle = |pending: &Pending<'_>| now.saturating_sub(pending.delivery.at);
    call.reply.list_of(all.filter(|pending| idle(pending) >= min_idle).take(count), |reply, pending| {
        reply.list(4);
        reply.id(pending.id);
        reply.bulk(pending.consumer);
        reply.number(idle(&pending));
        reply.number(pending.delivery.count);
    });
    Ok(())
}

fn summarize_pending(reply: &mut Reply, group: &Group) {
    reply.list(4);
    reply.number(group.owners.len());
    let Some((first, last)) = group.owners.first().zip(group.owners.last()) else {
        reply.null();
        reply.null();
        return reply.no_list();
    };
    reply.id(first.0);
    reply.id(last.0);
    let busy = group.consumers.iter().filter(|(_, consumer)| !consumer.pending.is_empty());
    reply.list_of(busy, |reply, (name, consumer)| {
        reply.bulks(&[&name[..], itoa::Buffer::new().format(consumer.pending.len()).as_bytes()]);
    });
}

pub(super) fn describe(call: &mut Call<'_>) -> Outcome {
    let what = &*call.word(1);
    if what == "help" {
        call.reply.bulks(HELP);
        return Ok(());
    }
    let stream = call.db.keys.stream(call.args[2])?.ok_or(NO_KEY)?;
    let (now, lag) = (call.db.keys.now(), call.db.keys.lag());
    match (what, &call.args[3..]) {
        ("groups", _) => call.reply.list_of(stream.all_groups(), |reply, (name, group)| {
            reply.map(6);
            reply.field("name").bulk(name);
            reply.field("consumers").number(group.consumers.len());
            reply.field("pending").number(group.owners.len());
            describe_progress(reply, stream, group);
        }),
        ("consumers", _) => {
            let group = stream.group(call.args[3]).ok_or_else(|| no_group(call.args))?;
            call.reply.list_of(group.consumers.iter(), |reply, (name, consumer)| {
                reply.map(3);
                reply.field("name").bulk(name);
                reply.field("pending").number(consumer.pending.len());
                reply.field("idle").number(now.saturating_sub(consumer.seen_at()));
            });
        }
        (_, []) => describe_briefly(call.reply, stream),
        (_, [full]) if is(full, "full") => describe_fully(call.reply, stream, FULL_COUNT, lag),
        (_, [full, word, count]) if is(full, "full") && is(word, "count") => {
            let count = usize::try_from(whole(count)?).unwrap_or(FULL_COUNT);
            describe_fully(call.reply, stream, if count == 0 { usize::MAX } else { count }, lag);
        }
        _ => return no_subcommand(call),
    }
    Ok(())
}

/// Begins the map for a stream, which has `more` further fields.
fn describe_stream(reply: &mut Reply, stream: &Stream, more: usize) {
    let summary = stream.summary();
    // Redis would have about as many blocks.
    let blocks = summary.len.div_ceil(100);
    reply.map(7 + more);
    reply.field("length").number(summary.len);
    reply.field("radix-tree-keys").number(blocks);
    reply.field("radix-tree-nodes").number(blocks + 1);
    reply.field("last-generated-id").id(summary.last);
    reply.field("max-deleted-entry-id").id(summary.max_deleted);
    reply.field("entries-added").number(summary.added);
    reply.field("recorded-first-entry-id").id(summary.first);
}

fn describe_briefly(reply: &mut Reply, stream: &Stream) {
    describe_stream(reply, stream, 3);
    reply.field("groups").number(stream.group_names.len());
    for (name, is_last) in [("first-entry", false), ("last-entry", true)] {
        match stream.range(ALL, is_last).next() {
            Some(entry) => reply.field(name).entry(entry),
            None => reply.field(name).null(),
        }
    }
}

fn describe_fully(reply: &mut Reply, stream: &Stream, count: usize, lag: i64) {
    let list_pending = |reply: &mut Reply, all: &mut dyn Iterator<Item = Pending<'_>>, has_names: bool| {
        reply.field("pending").list_of(all.take(count), |reply, pending| {
            reply.list(3 + usize::from(has_names));
            reply.id(pending.id);
            if has_names {
                reply.bulk(pending.consumer);
            }
            reply.number(pending.delivery.at.saturating_add_signed(lag));
            reply.number(pending.delivery.count);
        });
    };
    describe_stream(reply, stream, 2);
    reply.field("entries").entries(stream.iter().take(count));
    reply.field("groups").list_of(stream.all_groups(), |reply, (name, group)| {
        reply.map(7);
        reply.field("name").bulk(name);
        describe_progress(reply, stream, group);
        reply.field("pel-count").number(group.owners.len());
        list_pending(reply, &mut group.pending(ALL), true);
        reply.field("consumers").list_of(group.consumers.iter(), |reply, (name, consumer)| {
            reply.map(4);
            reply.field("name").bulk(name);
            reply.field("seen-time").number(consumer.seen_at().saturating_add_signed(lag));
            reply.field("pel-count").number(consumer.pending.len());
            list_pending(reply, &mut group.pending_of(name, ALL), false);
        });
    });
}

fn describe_progress(reply: &mut Reply, stream: &Stream, group: &Group) {
    let (read, lag) = stream.progress(group);
    reply.field("last-delivered-id").id(group.position().id);
    reply.field("entries-read").maybe_number(read);
    reply.field("lag").maybe_number(lag);
}
