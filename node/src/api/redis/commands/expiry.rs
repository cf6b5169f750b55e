//! Commands about the expiry of keys.

use super::{Call, Command, ONE, Outcome, SYNTAX, read, whole, write};
use crate::keyspace::entry::{LATEST, NEVER};

pub(super) const COMMANDS: &[Command] = &[
    write("expire", -3, ONE, |call| expire_in(call, Unit::Seconds)),
    write("pexpire", -3, ONE, |call| expire_in(call, Unit::Millis)),
    write("expireat", -3, ONE, |call| expire_in(call, Unit::SecondsAt)),
    write("pexpireat", -3, ONE, |call| expire_in(call, Unit::MillisAt)),
    write("persist", 2, ONE, persist),
    read("ttl", 2, ONE, |call| time(call, Unit::Seconds)),
    read("pttl", 2, ONE, |call| time(call, Unit::Millis)),
    read("expiretime", 2, ONE, |call| time(call, Unit::SecondsAt)),
    read("pexpiretime", 2, ONE, |call| time(call, Unit::MillisAt)),
];

/// The unit of a time, which counts from now or from the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Seconds,
    Millis,
    SecondsAt,
    MillisAt,
}

impl Unit {
    /// Returns the unit that an option of `SET` or `GETEX` stands for.
    pub(super) fn named(option: &str) -> Option<Self> {
        match option {
            "ex" => Some(Unit::Seconds),
            "px" => Some(Unit::Millis),
            "exat" => Some(Unit::SecondsAt),
            "pxat" => Some(Unit::MillisAt),
            _ => None,
        }
    }

    fn millis(self) -> i64 {
        if matches!(self, Unit::Seconds | Unit::SecondsAt) { 1_000 } else { 1 }
    }

    /// Returns the moment from which the unit counts, in milliseconds since the Unix epoch.
    fn since(self, now: u64) -> i64 {
        if matches!(self, Unit::Seconds | Unit::Millis) { now.cast_signed() } else { 0 }
    }
}

/// Reads an expiry. Returns it in milliseconds since the Unix epoch; earlier times are 0.
pub(super) fn deadline(call: &Call<'_>, time: &[u8], unit: Unit, is_future: bool) -> Outcome<u64> {
    let time = whole(time)?;
    let millis =
        time.checked_mul(unit.millis()).and_then(|time| time.checked_add(unit.since(call.db.keys.now)));
    // `SET` refuses times that are not positive. `EXPIRE` accepts them, and removes the key.
    let millis = millis.filter(|_| !is_future || time > 0);
    let invalid = || format!("ERR invalid expire time in '{}' command", call.word(0)).into();
    millis.map(|millis| u64::try_from(millis).unwrap_or(0).min(LATEST)).ok_or_else(invalid)
}

/// Reads the options of `GETEX`. Returns the new expiry; `None` if it does not change.
pub(super) fn options(call: &Call<'_>, at: usize) -> Outcome<Option<u64>> {
    match &call.args[at..] {
        [] => Ok(None),
        [option] if option.eq_ignore_ascii_case(b"persist") => Ok(Some(NEVER)),
        [_, time] => {
            let unit = Unit::named(&call.word(at)).ok_or(SYNTAX)?;
            deadline(call, time, unit, true).map(Some)
        }
        _ => Err(SYNTAX.into()),
    }
}

/// Returns true if a request sets a deadline that has passed.
pub(super) fn ends_at_once(name: &str, args: &[&[u8]], now: u64) -> bool {
    let (unit, time) = match (name, args) {
        ("expire", [_, _, time, ..]) => (Some(Unit::Seconds), time),
        ("pexpire", [_, _, time, ..]) => (Some(Unit::Millis), time),
        ("expireat", [_, _, time, ..]) => (Some(Unit::SecondsAt), time),
        ("pexpireat", [_, _, time, ..]) => (Some(Unit::MillisAt), time),
        ("getex", [_, _, option, time]) => {
            (Unit::named(&String::from_utf8_lossy(option).to_lowercase()), time)
        }
        _ => return false,
    };
    unit.zip(whole(time).ok()).is_some_and(|(unit, time)| {
        time.saturating_mul(unit.millis()).saturating_add(unit.since(now)) <= now.cast_signed()
    })
}

impl Call<'_> {
    /// Sets the expiry of a key, or removes it with [`NEVER`]. If the time has passed, the key is
    /// removed at once.
    pub(super) fn expire(&mut self, key: &[u8], until: u64) {
        // A node that cannot reset a counter yet hides it by the deadline.
        if until <= self.db.keys.now && !self.db.would_reset("del", &[], &[key]) {
            self.db.keys.delete(key);
            return;
        }
        self.db.keys.expire(key, until);
    }
}

fn expire_in(call: &mut Call<'_>, unit: Unit) -> Outcome {
    let key = call.args[1];
    let until = deadline(call, call.args[2], unit, false)?;
    let (mut if_new, mut if_present, mut if_later, mut if_sooner) = (false, false, false, false);
    for at in 3..call.args.len() {
        match call.word(at).as_str() {
            "nx" => if_new = true,
            "xx" => if_present = true,
            "gt" => if_later = true,
            "lt" => if_sooner = true,
            _ => {
                let option = String::from_utf8_lossy(call.args[at]);
                return Err(format!("ERR Unsupported option {option}").into());
            }
        }
    }
    if if_new && (if_present || if_later || if_sooner) {
        return Err("ERR NX and XX, GT or LT options at the same time are not compatible".into());
    }
    if if_later && if_sooner {
        return Err("ERR GT and LT options at the same time are not compatible".into());
    }
    let old = call.view(key).map(|view| view.until());
    let is_set = old.is_some_and(|old| {
        let is_volatile = old != NEVER;
        (!if_new || !is_volatile)
            && (!if_present || is_volatile)
            // A key without an expiry counts as one that never expires, so no time is later.
            && (!if_later || is_volatile && until > old)
            && (!if_sooner || until < old)
    });
    if is_set {
        call.expire(key, until);
    }
    call.reply.flag(is_set);
    Ok(())
}

fn persist(call: &mut Call<'_>) -> Outcome {
    let is_volatile = call.view(call.args[1]).is_some_and(|view| view.until() != NEVER);
    if is_volatile {
        call.expire(call.args[1], NEVER);
    }
    call.reply.flag(is_volatile);
    Ok(())
}

fn time(call: &mut Call<'_>, unit: Unit) -> Outcome {
    let answer = match call.view(call.args[1]).map(|view| view.until()) {
        // As in Redis, -2 stands for a missing key, and -1 for one that does not expire.
        None => -2,
        Some(NEVER) => -1,
        Some(until) => {
            let millis = until.cast_signed() - unit.since(call.db.keys.now);
            // Redis rounds to the nearest second, too.
            (millis + unit.millis() / 2) / unit.millis()
        }
    };
    call.reply.number(answer);
    Ok(())
}
