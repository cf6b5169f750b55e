//! Strings: values that are a text or bytes.

use super::expiry::{Unit, deadline, getex_has_passed, options};
use super::{
    ADDS, ALL, Args, Call, Command, DELETES, Flags, Growth, ONE, OVERWRITES, Outcome, Resets, SYNTAX, Split,
    TWO, is_backwards, positive, read, string_range, whole, write, wrong_number,
};
use crate::cluster::catch_up::Effect;
use crate::db::budget::Lease;
use crate::error::Error;
use crate::keyspace::entry::pages::{Granularity, MAX_STRING_BYTES, Patch, rewritten_bytes};
use crate::keyspace::entry::{NEVER, StringValue};

pub(super) const COMMANDS: &[Command] = &[
    read("get", 2, ONE, get).with(Flags::QUICK),
    write("set", -3, ONE, set_).with(Flags::QUICK).resets(Resets::Keys(effect_of_set)),
    write("setnx", 3, ONE, set_new).resets(ADDS),
    write("setex", 4, ONE, |call| set_for(call, Unit::Seconds)).resets(OVERWRITES),
    write("psetex", 4, ONE, |call| set_for(call, Unit::Millis)).resets(OVERWRITES),
    write("getset", 3, ONE, get_set).resets(OVERWRITES),
    write("getdel", 2, ONE, get_delete).with(Flags::FREES).resets(DELETES),
    write("getex", -2, ONE, get_and_expire).with(Flags::FREES).resets(Resets::Deadline(getex_has_passed)),
    write("delifeq", 3, ONE, delete_if_equal).with(Flags::FREES),
    read("mget", -2, ALL, get_many).splits(Split::Values),
    write("mset", -3, (1, -1, 2), set_many).resets(OVERWRITES).splits(Split::Pairs).grows(Growth::Pairs),
    write("msetnx", -3, (1, -1, 2), set_many_new).resets(ADDS).grows(Growth::Pairs),
    write("append", 3, ONE, append).grows(Growth::Append),
    read("strlen", 2, ONE, len),
    read("getrange", 4, ONE, get_range),
    read("substr", 4, ONE, get_range),
    write("setrange", 4, ONE, set_range)
        .grows(Growth::Padding(|args| positive(args[2]).unwrap_or(0).saturating_add(args[3].len()))),
    read("lcs", -3, TWO, common),
];

fn effect_of_set(args: Args<'_>) -> Effect<'_> {
    let has = |option: &[u8]| args[3..].iter().any(|word| word.eq_ignore_ascii_case(option));
    match () {
        () if has(b"nx") => Effect::Add,
        () if has(b"keepttl") => Effect::Replace,
        () => Effect::Overwrite,
    }
}

const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

impl Call<'_> {
    /// Sets a string with its expiry, or [`NEVER`].
    pub(super) fn put(&mut self, key: &[u8], text: &[u8], expires_at: u64) {
        self.db.keys.set_string(key, StringValue::new(text, expires_at));
    }

    /// Writes bytes into a string. Zeros fill the gaps, as in Redis. Returns the new length.
    pub(super) fn patch(
        &mut self,
        key: &[u8],
        patches: &[Patch<'_>],
        granularity: Granularity,
        event: &'static str,
    ) -> Outcome<usize> {
        let old = self.db.keys.string(key)?.unwrap_or_default();
        let (len, copies) = (old.len_with(patches), old.base_count());
        drop(old);
        if len > MAX_STRING_BYTES {
            return Err(TOO_LONG.into());
        }
        // One copy of the arguments is claimed already.
        let own = || patches.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        self.db.claim(|_| copies * rewritten_bytes(len, self.args.len()) + (copies - 1) * own())?;
        self.db.keys.coalesce_if_small(len);
        self.db.keys.patch_string(key, patches, granularity, event);
        Ok(len)
    }

    /// Returns the string that a write answers with, and counts it as a read.
    fn old_text(&mut self, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let old = self.db.keys.text(key)?.map(std::borrow::Cow::into_owned);
        self.db.keys.count_read(key, old.is_some());
        Ok(old)
    }

    /// Returns the length of a string; 0 if there is none.
    fn string_len(&self, key: &[u8]) -> Outcome<usize> {
        Ok(self.db.keys.string(key)?.map_or(0, |text| text.len()))
    }
}

fn get(call: &mut Call<'_>) -> Outcome {
    let text = call.db.keys.string(call.args[1])?;
    match &text {
        Some(text) => call.reply.string(text),
        None => call.reply.null(),
    }
    Ok(())
}

fn set_(call: &mut Call<'_>) -> Outcome {
    let (key, text) = (call.args[1], call.args[2]);
    // Without options, the old value need not be read.
    if call.args.len() == 3 {
        call.put(key, text, NEVER);
        call.reply.ok();
        return Ok(());
    }
    let mut returns_old = false;
    let (mut if_present, mut if_equal) = (None, None);
    let (mut expires_at, mut keeps) = (None, false);
    let mut at = 3;
    while at < call.args.len() {
        match call.word(at).as_str() {
            "nx" if if_present.is_none() && if_equal.is_none() => if_present = Some(false),
            "xx" if if_present.is_none() && if_equal.is_none() => if_present = Some(true),
            "ifeq" if if_present.is_none() && if_equal.is_none() && at + 1 < call.args.len() => {
                at += 1;
                if_equal = Some(call.args[at]);
            }
            "get" => returns_old = true,
            "keepttl" if expires_at.is_none() => keeps = true,
            word => {
                let unit =
                    Unit::named(word).filter(|_| expires_at.is_none() && !keeps && at + 1 < call.args.len());
                let unit = unit.ok_or(SYNTAX)?;
                at += 1;
                expires_at = Some(deadline(call, call.args[at], unit, true)?);
            }
        }
        at += 1;
    }
    // As in Redis, `SET` with `GET` refuses to replace a value of another type.
    let view = (returns_old || if_present.is_some() || if_equal.is_some()).then(|| call.view(key)).flatten();
    let old = match view.filter(|_| returns_old || if_equal.is_some()) {
        Some(view) => Some(view.read().ok_or(Error::WrongType)?.into_owned()),
        None => None,
    };
    // Both conditions hold only on this node: see `docs/redis.md`.
    let is_set = if_present.is_none_or(|is_present| is_present == view.is_some())
        && if_equal.is_none_or(|expected| old.as_deref() == Some(expected));
    if returns_old {
        call.db.keys.count_read(key, old.is_some());
    }
    if is_set && keeps {
        call.db.keys.rewrite_string(key, text.into(), "set");
    } else if is_set {
        call.put(key, text, expires_at.unwrap_or(NEVER));
    }
    match (returns_old, is_set) {
        // With `GET`, the answer is the old value even if nothing was set.
        (true, _) => call.reply.maybe(old.as_deref()),
        (false, true) => call.reply.ok(),
        (false, false) => call.reply.null(),
    }
    Ok(())
}

fn set_new(call: &mut Call<'_>) -> Outcome {
    let is_new = !call.db.keys.has(call.args[1]);
    if is_new {
        call.put(call.args[1], call.args[2], NEVER);
    }
    call.reply.flag(is_new);
    Ok(())
}

fn set_for(call: &mut Call<'_>, unit: Unit) -> Outcome {
    let expires_at = deadline(call, call.args[2], unit, true)?;
    call.put(call.args[1], call.args[3], expires_at);
    call.reply.ok();
    Ok(())
}

fn get_set(call: &mut Call<'_>) -> Outcome {
    let old = call.old_text(call.args[1])?;
    call.put(call.args[1], call.args[2], NEVER);
    call.reply.maybe(old.as_deref());
    Ok(())
}

fn get_delete(call: &mut Call<'_>) -> Outcome {
    let old = call.old_text(call.args[1])?;
    if old.is_some() {
        call.db.keys.delete(call.args[1]);
    }
    call.reply.maybe(old.as_deref());
    Ok(())
}

fn get_and_expire(call: &mut Call<'_>) -> Outcome {
    let key = call.args[1];
    let old = call.old_text(key)?;
    // As in Redis, a wrong time is no error for a missing key.
    let expires_at = options(call, 2);
    if (old.is_some() || expires_at.as_ref().is_err_and(|error| &**error == SYNTAX))
        && let Some(expires_at) = expires_at?
        && (expires_at != NEVER || call.db.keys.expires_at(key) != Some(NEVER))
    {
        call.expire(key, expires_at);
    }
    call.reply.maybe(old.as_deref());
    Ok(())
}

fn delete_if_equal(call: &mut Call<'_>) -> Outcome {
    let is_equal = call.db.keys.text(call.args[1])?.as_deref() == Some(call.args[2]);
    let is_gone = is_equal && call.db.keys.delete(call.args[1]);
    call.reply.flag(is_gone);
    Ok(())
}

fn get_many(call: &mut Call<'_>) -> Outcome {
    call.reply.list(call.args.len() - 1);
    for key in &call.args[1..] {
        // Reading can copy a large string, and a request can name it many times.
        if call.reply.is_too_long {
            break;
        }
        // As in Redis, a value of another type counts as missing.
        let entry = call.db.keys.peek(key);
        let text = entry.as_ref().and_then(|entry| entry.view().read());
        call.reply.maybe(text.as_deref());
    }
    Ok(())
}

fn set_many(call: &mut Call<'_>) -> Outcome {
    // The arity demands only one pair, so a key without a text is found here.
    if call.args.len().is_multiple_of(2) {
        return Err(wrong_number("mset"));
    }
    for pair in call.args[1..].chunks(2) {
        call.put(pair[0], pair[1], NEVER);
    }
    call.reply.ok();
    Ok(())
}

fn set_many_new(call: &mut Call<'_>) -> Outcome {
    if call.args.len().is_multiple_of(2) {
        return Err(wrong_number("msetnx"));
    }
    // The keys are set only if all of them are new.
    let is_new = call.args[1..].chunks(2).all(|pair| !call.db.keys.has(pair[0]));
    if is_new {
        for pair in call.args[1..].chunks(2) {
            call.put(pair[0], pair[1], NEVER);
        }
    }
    call.reply.flag(is_new);
    Ok(())
}

fn append(call: &mut Call<'_>) -> Outcome {
    let (key, more) = (call.args[1], call.args[2]);
    let end = call.db.keys.string(key)?.map(|text| text.len());
    let len = if let Some(end) = end {
        call.patch(key, &[(end, more)], Granularity::Bytes, "append")?
    } else {
        // As pages, it could mix with a string that another node creates concurrently.
        call.db.keys.rewrite_string(key, more.into(), "append");
        more.len()
    };
    call.reply.number(len);
    Ok(())
}

fn len(call: &mut Call<'_>) -> Outcome {
    call.reply.number(call.string_len(call.args[1])?);
    Ok(())
}

fn get_range(call: &mut Call<'_>) -> Outcome {
    let (start, end) = (whole(call.args[2])?, whole(call.args[3])?);
    let text = call.db.keys.string(call.args[1])?.unwrap_or_default();
    let range = string_range(start, end, text.len()).filter(|_| !is_backwards(start, end));
    call.reply.bulk(&text.get(range.unwrap_or(0..0)));
    Ok(())
}

fn set_range(call: &mut Call<'_>) -> Outcome {
    let (key, part) = (call.args[1], call.args[3]);
    let offset = usize::try_from(whole(call.args[2])?).map_err(|_| "ERR offset is out of range")?;
    // Redis does not create or lengthen a text for an empty part.
    let len = if part.is_empty() {
        call.string_len(key)
    } else {
        call.patch(key, &[(offset, part)], Granularity::Bytes, "setrange")
    }?;
    call.reply.number(len);
    Ok(())
}

/// Finds the longest common subsequence of two strings.
#[allow(clippy::many_single_char_names, reason = "the usual ones of this algorithm")]
fn common(call: &mut Call<'_>) -> Outcome {
    /// The maximum number of pairs of bytes that are compared. The table below has an entry of four
    /// bytes for each.
    const MAX_PAIRS: usize = 16 << 20;

    let read = |key: &[u8]| -> Outcome<Vec<u8>> {
        let text = call.db.keys.text(key).map_err(|_| "ERR The specified keys must contain string values")?;
        Ok(text.unwrap_or_default().into_owned())
    };
    let (a, b) = (read(call.args[1])?, read(call.args[2])?);
    let (mut wants_len, mut wants_places, mut with_len, mut least) = (false, false, false, 0);
    let mut at = 3;
    while at < call.args.len() {
        match call.word(at).as_str() {
            "len" => wants_len = true,
            "idx" => wants_places = true,
            "withmatchlen" => with_len = true,
            "minmatchlen" if at + 1 < call.args.len() => {
                at += 1;
                // As in Redis, a negative length counts as 0.
                least = usize::try_from(whole(call.args[at])?).unwrap_or_default();
            }
            _ => return Err(SYNTAX.into()),
        }
        at += 1;
    }
    if wants_len && wants_places {
        return Err("ERR If you want both the length and indexes, please just use IDX.".into());
    }
    if a.len().saturating_mul(b.len()) > MAX_PAIRS {
        return Err("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len".into());
    }
    let width = b.len() + 1;
    let mut table = Lease::default();
    table.add((a.len() + 1) * width * size_of::<u32>())?;
    let mut lens = vec![0_u32; (a.len() + 1) * width];
    for i in 1..=a.len() {
        for j in 1..=b.len() {
            lens[i * width + j] = if a[i - 1] == b[j - 1] {
                lens[(i - 1) * width + j - 1] + 1
            } else {
                lens[(i - 1) * width + j].max(lens[i * width + j - 1])
            };
        }
    }
    // The way back through the table yields the matches, the last one first.
    let (mut i, mut j, mut found, mut runs) =
        (a.len(), b.len(), Vec::new(), Vec::<(usize, usize, usize)>::new());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            (i, j) = (i - 1, j - 1);
            found.push(a[i]);
            // A run grows to the front while its matches are neighbours in both texts.
            match runs.last_mut() {
                Some((x, y, len)) if *x == i + 1 && *y == j + 1 => (*x, *y, *len) = (i, j, *len + 1),
                _ => runs.push((i, j, 1)),
            }
        } else if lens[(i - 1) * width + j] > lens[i * width + j - 1] {
            i -= 1;
        } else {
            // If both ways are equally good, Redis goes this one, too, and so finds the same
            // matches.
            j -= 1;
        }
    }
    found.reverse();
    if wants_places {
        runs.retain(|(_, _, len)| *len >= least);
        call.reply.map(2);
        call.reply.bulk(b"matches");
        call.reply.list(runs.len());
        for (x, y, len) in runs {
            call.reply.list(2 + usize::from(with_len));
            for place in [x, y] {
                call.reply.list(2);
                call.reply.number(place);
                call.reply.number(place + len - 1);
            }
            if with_len {
                call.reply.number(len);
            }
        }
        call.reply.bulk(b"len");
        call.reply.number(found.len());
    } else if wants_len {
        call.reply.number(found.len());
    } else {
        call.reply.bulk(&found);
    }
    Ok(())
}
