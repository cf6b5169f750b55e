//! The library `redis`, apart from `call` and `pcall`; and random numbers that belong to one script.

use mlua::{Lua, LuaString, MultiValue, Result, Value, Variadic};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

use super::resp::tagged;
use super::run::{Library, Refusal, Run, fail};
use crate::hex::hex;

const MAX_LOGGED_BYTES: usize = 1 << 10;

const CONSTANTS: [(&str, i32); 10] = [
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
    ("REDIS_VERSION_NUM", 0x07_02_00),
];

/// Returns the SHA1 of some bytes, in hexadecimal.
pub(in crate::api::redis) fn sha1(bytes: &[u8]) -> String {
    hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref())
}

pub(super) fn open(lua: &Lua) -> Result<()> {
    let redis = Library::open(lua, "redis")?;
    CONSTANTS.iter().try_for_each(|(name, value)| redis.table.set(*name, *value))?;
    redis.table.set("REDIS_VERSION", "7.2.0")?;
    redis.add("sha1hex", |lua, args: MultiValue| match <[Value; 1]>::try_from(args.into_vec()) {
        Ok([value]) => Ok(lua.coerce_string(value)?.map_or_else(|| sha1(b""), |text| sha1(&text.as_bytes()))),
        Err(_) => Err(Refusal::of("ERR wrong number of arguments")),
    })?;
    redis.add("status_reply", |lua, text: Value| match text {
        Value::String(text) => tagged(lua, "ok", text),
        _ => tagged(lua, "err", "ERR wrong number or type of arguments"),
    })?;
    redis.add("error_reply", |lua, text: Value| {
        let Value::String(text) = text else {
            return tagged(lua, "err", "ERR wrong number or type of arguments");
        };
        let text = text.as_bytes();
        let text = text.strip_prefix(b"-").unwrap_or(&text);
        // The first of several words is the code.
        let code: &[u8] = if text.contains(&b' ') { b"" } else { b"ERR " };
        tagged(lua, "err", lua.create_string([code, text].concat().trim_ascii_end())?)
    })?;
    redis.add("setresp", |lua, version: i64| {
        if !(2..=3).contains(&version) {
            return Err(Refusal::of("ERR RESP version must be 2 or 3."));
        }
        Run::with(lua, |run| run.is_resp3 = version == 3);
        Ok(())
    })?;
    redis.add("log", |_, (level, words): (i64, Variadic<Value>)| log(level, &words))?;
    // Nodes always replicate all effects of a script, and have no debugger.
    redis.add("replicate_commands", |_, ()| Ok(true))?;
    redis.add("set_repl", |_, flags: i64| match flags {
        0..=3 => Ok(()),
        _ => Err(Refusal::of(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
    })?;
    redis.add("breakpoint", |_, ()| Ok(false))?;
    redis.add("debug", |_, ()| Ok(()))?;
    // The only user may run all commands.
    redis.add("acl_check_cmd", |_, _: LuaString| Ok(true))?;

    let math = Library::open(lua, "math")?;
    math.add("random", |lua, bounds: Variadic<f64>| random(lua, &bounds))?;
    math.add("randomseed", |lua, seed: f64| {
        Run::with(lua, |run| run.seed = (seed as i64 as u64) << 16 | 0x330e);
        Ok(())
    })
}

fn log(level: i64, words: &[Value]) -> Result<()> {
    if words.is_empty() {
        return Err(Refusal::of("ERR redis.log() requires two arguments or more."));
    }
    if !(0..=3).contains(&level) {
        return Err(Refusal::of("ERR Invalid debug level."));
    }
    let mut line = Vec::new();
    for word in words {
        match word {
            Value::String(text) => line.extend(text.as_bytes().iter().take(MAX_LOGGED_BYTES)),
            Value::Integer(_) | Value::Number(_) => line.extend(word.to_string()?.bytes()),
            _ => {}
        }
        line.push(b' ');
        line.truncate(MAX_LOGGED_BYTES);
    }
    // At any higher level, a client could fill the disk of a node with the default options.
    tracing::debug!("script: {}", line.trim_ascii_end().escape_ascii());
    Ok(())
}

/// Draws from POSIX's `lrand48`, so a seed gives the numbers that it gives in Redis.
fn random(lua: &Lua, bounds: &[f64]) -> Result<f64> {
    const RANGE: u64 = (1 << 31) - 1;
    let state = Run::with(lua, |run| {
        run.seed = run.seed.wrapping_mul(0x5_deec_e66d).wrapping_add(0xb) % (1 << 48);
        run.seed
    });
    let fraction = ((state >> 17) % RANGE) as f64 / RANGE as f64;
    let (low, high) = match bounds {
        [] => return Ok(fraction),
        [high] => (1.0, high.trunc()),
        [low, high] => (low.trunc(), high.trunc()),
        _ => return fail("wrong number of arguments"),
    };
    if low > high {
        return fail(format!("bad argument #{} to 'random' (interval is empty)", bounds.len()));
    }
    Ok((fraction * (high - low + 1.0)).floor() + low)
}
