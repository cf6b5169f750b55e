//! `CONFIG`: the settings of Redis that apply to a node.

use std::ops::Range;
use std::time::Duration;

use crate::api::redis::commands::{Args, Call, Outcome, matches, no_subcommand, whole};
use crate::api::redis::statistics::Statistics;
use crate::config::{EventClasses, Policy};

/// The settings that clients can read, with their defaults. `true` marks those that they can
/// change.
const SETTINGS: &[(&str, &str, bool)] = &[
    ("appendonly", "yes", false),
    ("cluster-enabled", "no", false),
    ("databases", "16", false),
    ("hash-max-listpack-entries", "512", true),
    ("hash-max-listpack-value", "64", true),
    ("hll-sparse-max-bytes", "3000", true),
    ("list-compress-depth", "0", true),
    ("list-max-listpack-size", "-2", true),
    ("maxclients", "10000", false),
    ("maxmemory", "0", true),
    ("maxmemory-policy", "noeviction", true),
    ("maxmemory-samples", "5", false),
    ("notify-keyspace-events", "", true),
    ("port", "", false),
    ("proto-max-bulk-len", "67108864", false),
    ("replica-read-only", "yes", true),
    ("save", "", true),
    ("set-max-intset-entries", "512", true),
    ("slave-read-only", "yes", true),
    ("slowlog-log-slower-than", "10000", true),
    ("slowlog-max-len", "128", true),
    ("stop-writes-on-bgsave-error", "yes", true),
    ("stream-node-max-bytes", "4096", true),
    ("stream-node-max-entries", "100", true),
    ("tcp-keepalive", "300", false),
    ("timeout", "0", true),
    ("zset-max-listpack-entries", "128", true),
    ("zset-max-listpack-value", "64", true),
];

fn setting(call: &Call<'_>, name: &str, default: &str) -> String {
    match name {
        // `--memory` sets the limit as well, so the node has the present value.
        "maxmemory" => call.db.memory.limit().unwrap_or_default().to_string(),
        "maxmemory-policy" => call.db.keys.policy().name(),
        "notify-keyspace-events" => EventClasses(call.db.keys.notified_classes().into()).to_string(),
        "port" => call.session.local_address.map_or(0, |address| address.port()).to_string(),
        _ => call.clients.settings.get(name).map_or(default, String::as_str).to_owned(),
    }
}

/// Finds the values of passwords. A node refuses these settings, but a tool for Redis may still send them.
pub(super) fn secrets(args: Args<'_>) -> Range<usize> {
    let is_secret =
        |name: &&[u8]| [&b"requirepass"[..], b"masterauth"].contains(&&*name.to_ascii_lowercase());
    args.iter().position(is_secret).map_or(0..0, |name| name + 1..args.len())
}

pub(super) fn config(call: &mut Call<'_>) -> Outcome {
    match (call.word(1).as_str(), &call.args[2..]) {
        ("get", patterns @ [_, ..]) => {
            let mut found = Vec::new();
            for (name, default, _) in SETTINGS {
                // In older versions of Redis, these names contain `ziplist`.
                let older = name.replace("listpack", "ziplist");
                for known in [(*name).to_owned()].into_iter().chain((older != *name).then_some(older)) {
                    if patterns.iter().any(|pattern| matches(&pattern.to_ascii_lowercase(), known.as_bytes()))
                    {
                        found.push((known, setting(call, name, default)));
                    }
                }
            }
            call.reply.map(found.len());
            for (name, value) in found {
                call.reply.bulk(name.as_bytes());
                call.reply.bulk(value.as_bytes());
            }
        }
        ("set", pairs @ [_, _, ..]) if pairs.len().is_multiple_of(2) => {
            // As in Redis, nothing changes unless all pairs are valid.
            let changes: Vec<_> =
                pairs.chunks(2).map(|pair| parse_setting(call, pair[0], pair[1])).collect::<Outcome<_>>()?;
            changes.into_iter().for_each(|(name, value)| apply_setting(call, name, value));
            call.reply.ok();
        }
        ("resetstat", []) => {
            (call.db.stats.commands, call.db.stats.connections) = (0, 0);
            call.db.keys.reset_stats();
            call.clients.statistics = Statistics::default();
            call.reply.ok();
        }
        ("rewrite", []) => return Err("ERR The server is running without a config file".into()),
        _ => return no_subcommand(call),
    }
    Ok(())
}

/// The new value of a setting.
enum Value {
    Number(i64),
    Classes(EventClasses),
    Policy(Policy),
    Text(String),
}

fn parse_setting(call: &Call<'_>, given: &[u8], value: &[u8]) -> Outcome<(&'static str, Value)> {
    let (given, text) = (String::from_utf8_lossy(given).to_lowercase(), String::from_utf8_lossy(value));
    let name = given.replace("ziplist", "listpack");
    let Some(&(name, default, can_change)) = SETTINGS.iter().find(|(known, ..)| *known == name) else {
        return Err(format!("ERR Unknown option or number of arguments for CONFIG SET - '{given}'").into());
    };
    let integer = || whole(value).map_err(|_| "argument couldn't be parsed into an integer");
    let value = match name {
        _ if !can_change && text != setting(call, name, default)
            || name.starts_with("maxmemory") && call.db.is_strong() =>
        {
            Err("can't set immutable config".into())
        }
        "notify-keyspace-events" => text.parse().map(Value::Classes),
        "maxmemory" => memory_value(&text).map(Value::Number).ok_or("argument must be a memory value".into()),
        "maxmemory-policy" => match Policy::named(&text) {
            None => Err("argument(s) must be one of Redis's eight policies".into()),
            Some(policy) if policy != Policy::Noeviction && call.db.cache.is_some() => {
                Err("with --nats, no key is evicted".into())
            }
            Some(policy) => Ok(Value::Policy(policy)),
        },
        "slowlog-max-len" | "timeout" if integer().is_ok_and(i64::is_negative) => {
            Err(format!("argument must be between 0 and {} inclusive", i64::MAX))
        }
        "slowlog-max-len" | "timeout" | "slowlog-log-slower-than" => {
            integer().map(Value::Number).map_err(String::from)
        }
        _ => Ok(Value::Text(text.into())),
    };
    let failed = |why| format!("ERR CONFIG SET failed (possibly related to argument '{given}') - {why}");
    Ok((name, value.map_err(failed)?))
}

fn apply_setting(call: &mut Call<'_>, name: &'static str, value: Value) {
    match value {
        Value::Number(number) => {
            let unsigned = u64::try_from(number).ok();
            match name {
                "maxmemory" => call.db.limit_memory(unsigned.filter(|limit| *limit > 0)),
                "slowlog-log-slower-than" => call.db.stats.slow.limit = unsigned.map(Duration::from_micros),
                "slowlog-max-len" => call.db.stats.slow.bound(number.try_into().unwrap_or(usize::MAX)),
                _ => call.clients.idle_timeout = number.unsigned_abs().saturating_mul(1_000),
            }
            call.clients.settings.insert(name, number.to_string());
        }
        Value::Classes(classes) => call.db.keys.set_notified_classes(classes.0),
        Value::Policy(policy) => call.db.keys.set_policy(policy),
        Value::Text(text) => _ = call.clients.settings.insert(name, text),
    }
}

/// Reads a number of bytes. As in Redis, `1k` is 1,000 and `1kb` is 1,024.
fn memory_value(text: &str) -> Option<i64> {
    let (digits, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match &*unit.to_ascii_lowercase() {
        "" | "b" => 1,
        "k" => 1_000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(factor)?.try_into().ok()
}
