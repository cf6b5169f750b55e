//! Commands about the expiry of keys.

use super::{Args, Call, Command, Flags, ONE, Outcome, Resets, SYNTAX, read, whole, write};
use crate::cluster::catch_up::Effect;
use crate::keyspace::entry::{LATEST, NEVER};

pub(super) const COMMANDS: &[Command] = &[
    write("expire", -3, ONE, |call| expire_in(call, Unit::Seconds))
        .with(Flags::FREES)
        .with(Flags::QUICK)
        .resets(Resets::Deadline(|args, now| Unit::Seconds.has_passed(args[2], now))),
    write("pexpire", -3, ONE, |call| expire_in(call, Unit::Millis))
        .with(Flags::FREES)
        .resets(Resets::Deadline(|args, now| Unit::Millis.has_passed(args[2], now))),
    write("expireat", -3, ONE, |call| expire_in(call, Unit::SecondsAt))
        .with(Flags::FREES)
        .resets(Resets::Deadline(|args, now| Unit::SecondsAt.has_passed(args[2], now))),
    write("pexpireat", -3, ONE, |call| expire_in(call, Unit::MillisAt))
        .with(Flags::FREES)
        .resets(Resets::Deadline(|args, now| Unit::MillisAt.has_passed(args[2], now))),
    write("persist", 2, ONE, persist).with(Flags::FREES).resets(Resets::Nothing),
    read("ttl", 2, ONE, |call| time(call, Unit::Seconds)).with(Flags::NO_TOUCH),
    read("pttl", 2, ONE, |call| time(call, Unit::Millis)).with(Flags::NO_TOUCH),
    read("expiretime", 2, ONE, |call| time(call, Unit::SecondsAt)).with(Flags::NO_TOUCH),
    read("pexpiretime", 2, ONE, |call| time(call, Unit::MillisAt)).with(Flags::NO_TOUCH),
];

/// The unit of a time, which counts from now or from the Unix epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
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

    /// Returns true if a time in this unit is not in the future.
    fn has_passed(self, time: &[u8], now: u64) -> bool {
        whole(time).is_ok_and(|time| {
            time.saturating_mul(self.millis()).saturating_add(self.since(now, 0)) <= now.cast_signed()
        })
    }

    fn millis(self) -> i64 {
        if matches!(self, Unit::Seconds | Unit::SecondsAt) { 1_000 } else { 1 }
    }

    /// Returns the moment from which the unit counts, in a time that lags behind the system clock.
    fn since(self, now: u64, lag: i64) -> i64 {
        if matches!(self, Unit::Seconds | Unit::Millis) { now.cast_signed() } else { -lag }
    }
}

/// Reads an expiry. Returns it in milliseconds since the Unix epoch; earlier times are 1, as 0 means none.
pub(super) fn deadline(call: &Call<'_>, time: &[u8], unit: Unit, is_future: bool) -> Outcome<u64> {
    let time = whole(time)?;
    let millis = time
        .checked_mul(unit.millis())
        .and_then(|time| time.checked_add(unit.since(call.db.keys.now(), call.db.keys.lag())));
    // `SET` refuses times that are not positive. `EXPIRE` accepts them, and removes the key.
    let millis = millis.filter(|_| !is_future || time > 0);
    let invalid = || format!("ERR invalid expire time in '{}' command", call.word(0)).into();
    millis.map(|millis| u64::try_from(millis).unwrap_or(0).clamp(1, LATEST)).ok_or_else(invalid)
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

/// Returns true if `GETEX` sets a deadline that has passed.
pub(super) fn getex_has_passed(args: Args<'_>, now: u64) -> bool {
    let [_, _, option, time] = args else { return false };
    Unit::named(&String::from_utf8_lossy(option).to_lowercase())
        .is_some_and(|unit| unit.has_passed(time, now))
}

impl Call<'_> {
    /// Sets the expiry of a key, or removes it with [`NEVER`]. If the time has passed, the key is
    /// removed at once.
    pub(super) fn expire(&mut self, key: &[u8], expires_at: u64) {
        // A node that cannot reset a counter yet, or cannot tell at once, hides it by the deadline.
        let may_reset =
            || self.db.keys.search_in_steps(|| self.db.would_reset(key, &Effect::Delete)) == Some(false);
        if expires_at <= self.db.keys.now() && may_reset() {
            self.delete(key);
            return;
        }
        self.db.keys.expire(key, expires_at);
    }
}

fn expire_in(call: &mut Call<'_>, unit: Unit) -> Outcome {
    let key = call.args[1];
    let expires_at = deadline(call, call.args[2], unit, false)?;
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
    let old = call.db.keys.expires_at(key);
    let is_set = old.is_some_and(|old| {
        let is_volatile = old != NEVER;
        (!if_new || !is_volatile)
            && (!if_present || is_volatile)
            // A key without an expiry counts as one that never expires, so no time is later.
            && (!if_later || is_volatile && expires_at > old)
            && (!if_sooner || expires_at < old)
    });
    if is_set {
        call.expire(key, expires_at);
    }
    call.reply.flag(is_set);
    Ok(())
}

fn persist(call: &mut Call<'_>) -> Outcome {
    let is_volatile = call.db.keys.expires_at(call.args[1]).is_some_and(|at| at != NEVER);
    if is_volatile {
        call.expire(call.args[1], NEVER);
    }
    call.reply.flag(is_volatile);
    Ok(())
}

fn time(call: &mut Call<'_>, unit: Unit) -> Outcome {
    let answer = match call.db.keys.expires_at(call.args[1]) {
        // As in Redis, -2 stands for a missing key, and -1 for one that does not expire.
        None => -2,
        Some(NEVER) => -1,
        Some(expires_at) => {
            let millis = expires_at.cast_signed() - unit.since(call.db.keys.now(), call.db.keys.lag());
            // Redis rounds to the nearest second, too.
            (millis + unit.millis() / 2) / unit.millis()
        }
    };
    call.reply.number(answer);
    Ok(())
}
