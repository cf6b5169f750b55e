//! The commands for streams.

mod groups;
mod info;
mod reading;

use std::ops::RangeInclusive;

pub(in crate::api::redis) use self::reading::{StreamWait, awaits_new_entries, resolve_ids};
use super::table::SECOND;
use super::{
    ADDS, Args, Call, Command, Flags, NO_KEY, NONE, ONE, Outcome, SYNTAX, read, subcommands, whole, write,
    wrong_number,
};
use crate::api::redis::reply::Reply;
use crate::keyspace::entry::stream::{Fields, Id, Mark, Stream, StreamEntry};
use crate::keyspace::members::NodeId;
use crate::keyspace::trim::Trimmed;

// A full node still lets consumers work off a stream, as Redis does. They claim the memory that they need.
pub(super) const COMMANDS: &[Command] = &[
    write("xadd", -5, ONE, add).resets(ADDS),
    write("xtrim", -4, ONE, trim).with(Flags::FREES).resets(ADDS),
    write("xdel", -3, ONE, remove).with(Flags::FREES).resets(ADDS),
    write("xsetid", -3, ONE, set_id).resets(ADDS),
    read("xlen", 2, ONE, len),
    read("xrange", -4, ONE, |call| get_range(call, false)),
    read("xrevrange", -4, ONE, |call| get_range(call, true)),
    read("xread", -4, NONE, reading::read).more_keys(reading::keys).with(Flags::AWAITS_STREAM),
    write("xreadgroup", -7, NONE, reading::read)
        .more_keys(reading::keys)
        .with(Flags::AWAITS_STREAM)
        .with(Flags::FREES)
        .resets(ADDS),
    write("xgroup", -2, SECOND, groups::manage)
        .subcommands(subcommands::XGROUP)
        .with(Flags::FREES)
        .with(Flags::CREATES)
        .resets(ADDS),
    write("xack", -4, ONE, groups::acknowledge).with(Flags::FREES).resets(ADDS),
    write("xclaim", -6, ONE, groups::claim).with(Flags::FREES).resets(ADDS),
    write("xautoclaim", -6, ONE, groups::claim_idle).with(Flags::FREES).resets(ADDS),
    read("xpending", -3, ONE, info::pending),
    read("xinfo", -2, SECOND, info::describe).subcommands(subcommands::XINFO),
];

const INVALID_ID: &str = "ERR Invalid stream ID specified as stream command argument";

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// Reads a number as `strtoull` does, which skips leading spaces.
fn unsigned(text: &[u8]) -> Outcome<u64> {
    Ok(str::from_utf8(text.trim_ascii_start()).ok().and_then(|text| text.parse().ok()).ok_or(INVALID_ID)?)
}

/// Reads an id. `seq` stands in for a missing sequence number.
fn id_or(text: &[u8], seq: u64) -> Outcome<Id> {
    Ok(match text.iter().position(|byte| *byte == b'-') {
        Some(at) => Id { ms: unsigned(&text[..at])?, seq: unsigned(&text[at + 1..])? },
        None => Id { ms: unsigned(text)?, seq },
    })
}

fn id(text: &[u8]) -> Outcome<Id> {
    id_or(text, 0)
}

fn ids(texts: Args<'_>) -> Outcome<Vec<Id>> {
    texts.iter().map(|text| id(text)).collect()
}

/// Reads an end of an interval: `-`, `+`, an id, or `(` and an id that is excluded.
fn bound(text: &[u8], is_start: bool) -> Outcome<Id> {
    let (seq, step, invalid) = if is_start {
        (0, 1, "ERR invalid start ID for the interval")
    } else {
        (u64::MAX, -1, "ERR invalid end ID for the interval")
    };
    match text {
        b"-" => Ok(Id::MIN),
        b"+" => Ok(Id::MAX),
        [b'(', id @ ..] => Ok(Id::from(u128::from(id_or(id, seq)?).checked_add_signed(step).ok_or(invalid)?)),
        _ => id_or(text, seq),
    }
}

fn interval(start: &[u8], end: &[u8]) -> Outcome<RangeInclusive<Id>> {
    Ok(bound(start, true)?..=bound(end, false)?)
}

/// Reads a number, of which a negative one counts as 0.
fn clamped(text: &[u8]) -> Outcome<usize> {
    Ok(usize::try_from(whole(text)?).unwrap_or_default())
}

impl Reply {
    fn id(&mut self, id: Id) {
        let [mut ms, mut seq] = [itoa::Buffer::new(); 2];
        self.joined([ms.format(id.ms).as_bytes(), b"-", seq.format(id.seq).as_bytes()]);
    }

    fn entry(&mut self, entry: StreamEntry<'_>) {
        self.list(2);
        self.id(entry.id);
        let body = entry.body.peek();
        let block = body.block();
        // Chunks are copied only if the answer has room for them.
        if block.whole().is_none() && !self.reserve(block.len()) {
            return;
        }
        let block = block.into_bytes();
        self.list(Fields(&block).count());
        Fields(&block).for_each(|text| self.bulk(text));
    }

    fn entries<'a>(&mut self, entries: impl Iterator<Item = StreamEntry<'a>>) {
        self.list_of(entries, Reply::entry);
    }

    /// Appends a list whose length is not known ahead. It takes no items once the reply is too long.
    fn list_of<T>(&mut self, mut items: impl Iterator<Item = T>, mut append: impl FnMut(&mut Reply, T)) {
        let (start, mut len) = (self.bytes.len(), 0);
        while !self.is_too_long
            && let Some(item) = items.next()
        {
            append(self, item);
            len += 1;
        }
        self.insert(start, |reply| reply.list(len));
    }

    /// Puts what `append` writes before the bytes from `start` on.
    fn insert(&mut self, start: usize, append: impl FnOnce(&mut Reply)) {
        let end = self.bytes.len();
        append(self);
        self.bytes[start..].rotate_left(end - start);
    }
}

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(usize),
    MinId(Id),
}

/// The options of `XADD` and `XTRIM`.
#[derive(Default)]
struct Options {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
    only_old: bool,
}

impl Options {
    /// Reads the options. Returns them, and the arguments from the id of `XADD` on.
    fn parse(mut rest: Args<'_>, is_add: bool) -> Outcome<(Self, Args<'_>)> {
        let mut options = Options::default();
        loop {
            rest = match rest {
                [word, value, more @ ..] if is(word, "maxlen") || is(word, "minid") => {
                    if options.threshold.is_some() {
                        return Err(
                            "ERR syntax error, MAXLEN and MINID options at the same time are not compatible"
                                .into(),
                        );
                    }
                    let (sign, value, more) = match more {
                        [next, more @ ..] if matches!(*value, b"~" | b"=") => (*value, next, more),
                        _ => (&b"="[..], value, more),
                    };
                    options.is_approximate = sign == b"~";
                    options.threshold = Some(if is(word, "minid") {
                        Threshold::MinId(id(value)?)
                    } else {
                        Threshold::MaxLen(
                            whole(value)?.try_into().map_err(|_| "ERR The MAXLEN argument must be >= 0.")?,
                        )
                    });
                    more
                }
                [word, value, more @ ..] if is(word, "limit") => {
                    options.limit =
                        Some(whole(value)?.try_into().map_err(|_| "ERR The LIMIT argument must be >= 0.")?);
                    more
                }
                [word, more @ ..] if is_add && is(word, "nomkstream") => {
                    options.only_old = true;
                    more
                }
                [_, ..] if !is_add => return Err(SYNTAX.into()),
                _ => return Ok((options, rest)),
            };
        }
    }

    fn check(&self, is_add: bool) -> Outcome {
        Err(match (self.threshold, self.limit) {
            (None, Some(1..)) => {
                "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy"
            }
            (None, _) if !is_add => "ERR syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "ERR syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        }
        .into())
    }

    /// Trims a stream. Returns the number of entries that were removed. `added` are the fields of `XADD`.
    fn trim(&self, call: &mut Call<'_>, added: Option<Args<'_>>) -> Outcome<usize> {
        let Some(threshold) = self.threshold else { return Ok(0) };
        let Some(stream) = call.db.keys.stream(call.args[1])? else { return Ok(0) };
        let mut count = match threshold {
            Threshold::MaxLen(max) => stream.len().saturating_sub(max),
            Threshold::MinId(id) => stream.count_before(id),
        };
        if self.is_approximate && count > 0 {
            count = self.in_whole_blocks(call, stream, count, added);
        }
        if call.trims_in_parts(count)
            && let Some(last) = stream.nth(count - 1)
        {
            let entries = (Id::MIN, NodeId(0))..=(last.id, last.writer);
            call.db.keys.begin_trim(call.args[1], Trimmed::Entries(entries));
        } else if count > 0 {
            call.db.keys.trim_stream(call.args[1], count);
        }
        Ok(count)
    }

    /// Returns how many of the first `count` entries Redis would remove for `~`. It stores them in blocks,
    /// and frees only whole ones. Here that also saves events, since removals share their path.
    fn in_whole_blocks(
        &self,
        call: &Call<'_>,
        stream: &Stream,
        count: usize,
        added: Option<Args<'_>>,
    ) -> usize {
        let unless_zero = |number: usize| if number == 0 { usize::MAX } else { number };
        let setting = |name: &str, default: usize| {
            call.clients.settings.get(name).and_then(|value| value.parse().ok()).unwrap_or(default)
        };
        let (max_entries, max_bytes) =
            (setting("stream-node-max-entries", 100), setting("stream-node-max-bytes", 4_096));
        let default_limit = if max_entries == 0 { 10_000 } else { max_entries.min(10_000) * 100 };
        let count = count.min(self.limit.map_or(default_limit, unless_zero));
        let block_of = |size: usize| (unless_zero(max_bytes) / size).clamp(1, unless_zero(max_entries));
        // Most `XADD`s find less than a block of entries like their own, and need not read any.
        if count < stream.len()
            && added.is_some_and(|all| count < block_of(size_in_redis(all.iter().copied())))
        {
            return 0;
        }
        // The second entry stands for all. Redis leaves out its names if they are those of the first one.
        let mut entries = stream.iter().map(|entry| entry.body.peek());
        let bodies = [(); 2].map(|()| entries.next().unwrap_or_default());
        let blocks = bodies.each_ref().map(|body| body.block());
        let [first, second] = blocks.each_ref().map(|block| Fields(block.start()));
        let has_same_names = first.step_by(2).eq(second.step_by(2));
        let texts = second.skip(has_same_names.into()).step_by(1 + usize::from(has_same_names));
        let block =
            block_of(if blocks[1].whole().is_none() { blocks[1].len() } else { size_in_redis(texts) });
        let gone = (stream.added() as usize).saturating_sub(stream.len());
        if count == stream.len() { count } else { count.saturating_sub(gone.saturating_add(count) % block) }
    }
}

/// Estimates the bytes that Redis takes for an entry with these names and values.
fn size_in_redis<'a>(texts: impl Iterator<Item = &'a [u8]>) -> usize {
    const ENTRY_HEADER_BYTES: usize = 10;
    const TEXT_HEADER_BYTES: usize = 2;

    ENTRY_HEADER_BYTES + texts.map(|text| text.len() + TEXT_HEADER_BYTES).sum::<usize>()
}

/// The id of a new entry, as far as the client has chosen it.
enum Wanted {
    Any,
    In(u64),
    Exactly(Id),
}

fn add(call: &mut Call<'_>) -> Outcome {
    let (key, (options, rest)) = (call.args[1], Options::parse(&call.args[2..], true)?);
    let (wanted, fields) = rest.split_first().ok_or_else(|| wrong_number("xadd"))?;
    let wanted = match *wanted {
        b"*" => Wanted::Any,
        [ms @ .., b'-', b'*'] => Wanted::In(unsigned(ms)?),
        text => Wanted::Exactly(id(text)?),
    };
    options.check(true)?;
    if fields.is_empty() || fields.len() % 2 == 1 {
        return Err(wrong_number("xadd"));
    }
    if matches!(wanted, Wanted::Exactly(Id::MIN)) {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let stream = call.db.keys.stream(key)?;
    if stream.is_none() && options.only_old {
        call.reply.null();
        return Ok(());
    }
    let (last, writer) = (stream.map_or(Id::MIN, Stream::last_id), call.db.cluster.stream_writer());
    let node = (!call.db.cluster.is_alone(&call.db.keys)).then_some(writer);
    let exhausted = "ERR The stream has exhausted the last possible ID, unable to add more items";
    let id = match wanted {
        _ if last == Id::MAX => return Err(exhausted.into()),
        Wanted::Any => Some(last.next_from(call.db.keys.wall_clock(), node).ok_or(exhausted)?),
        Wanted::In(ms) => last.next_in(ms, node),
        Wanted::Exactly(id) => Some(id).filter(|id| *id > last),
    };
    let id = id.ok_or("ERR The ID specified in XADD is equal or smaller than the target stream top item")?;
    call.db.keys.add_entry(key, writer, id, fields);
    options.trim(call, Some(fields))?;
    call.reply.id(id);
    Ok(())
}

fn trim(call: &mut Call<'_>) -> Outcome {
    let (options, _) = Options::parse(&call.args[2..], false)?;
    options.check(false)?;
    let count = options.trim(call, None)?;
    call.reply.number(count);
    Ok(())
}

fn remove(call: &mut Call<'_>) -> Outcome {
    let (keys, key) = (&mut call.db.keys, call.args[1]);
    // As in Redis, the ids are not checked without a stream.
    call.reply.number(if keys.stream(key)?.is_some() {
        keys.remove_entries(key, ids(&call.args[2..])?)?
    } else {
        0
    });
    Ok(())
}

fn set_id(call: &mut Call<'_>) -> Outcome {
    let (key, last, mut added, mut max_deleted) = (call.args[1], id(call.args[2])?, None, Id::MIN);
    for pair in call.args[3..].chunks(2) {
        match pair {
            [word, value] if is(word, "entriesadded") => {
                added = Some(u64::try_from(whole(value)?).map_err(|_| "ERR entries_added must be positive")?);
            }
            [word, value] if is(word, "maxdeletedid") => max_deleted = id(value)?,
            _ => return Err(SYNTAX.into()),
        }
        if last < max_deleted {
            return Err(
                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id".into()
            );
        }
    }
    let stream = call.db.keys.stream(key)?.ok_or(NO_KEY)?;
    if stream.after(last).next().is_some() {
        return Err("ERR The ID specified in XSETID is smaller than the target stream top item".into());
    }
    if added.is_some_and(|added| added < stream.len() as u64) {
        return Err(
            "ERR The entries_added specified in XSETID is smaller than the target stream length".into()
        );
    }
    let head = Mark { id: last, count: Some(added.unwrap_or(stream.added())) };
    call.db.keys.set_head(
        key,
        call.db.cluster.stream_writer(),
        head,
        Some(max_deleted).filter(|id| *id != Id::MIN),
    );
    call.reply.ok();
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.db.keys.stream(call.args[1])?.map_or(0, Stream::len));
    Ok(())
}

fn get_range(call: &mut Call<'_>, is_reversed: bool) -> Outcome {
    let (start, end) = if is_reversed { (call.args[3], call.args[2]) } else { (call.args[2], call.args[3]) };
    let (ids, mut count) = (interval(start, end)?, usize::MAX);
    for pair in call.args[4..].chunks(2) {
        match pair {
            [word, value] if is(word, "count") => count = clamped(value)?,
            _ => return Err(SYNTAX.into()),
        }
    }
    match call.db.keys.stream(call.args[1])? {
        None => call.reply.list(0),
        Some(_) if count == 0 => call.reply.no_list(),
        Some(stream) => call.reply.entries(stream.range(ids, is_reversed).take(count)),
    }
    Ok(())
}
