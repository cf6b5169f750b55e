//! Redis commands that the HTTP interface runs. Their answers are converted to JSON.

use std::borrow::Cow;
use std::str::Utf8Chunk;

use super::client::{Clients, Session};
use super::commands::{self, Call, Kind, find};
use super::reply::Reply;
use crate::db::Db;
use crate::db::budget::{Lease, TOO_LARGE};

/// Runs a command that neither waits nor concerns a connection. Returns its answer as JSON, which
/// the lease covers. Only a read fails for want of memory.
pub(crate) fn run(db: &mut Db, args: &[&[u8]], lease: &mut Lease) -> Result<String, Cow<'static, str>> {
    let command = find(args[0]).ok_or("ERR unknown command")?;
    // Like JSON, the third version distinguishes maps from lists, and numbers from texts.
    let mut reply = Reply { is_resp3: true, ..Reply::default() };
    let (mut session, mut others) = (Session { is_known: true, ..Session::default() }, Clients::default());
    if lease.is_short() && command.kind == Kind::Read {
        return Err(TOO_LARGE.into());
    }
    db.stats.commands += 1;
    Call { db, others: &mut others, session: &mut session, reply: &mut reply, args }.execute(command)?;
    // The JSON replaces the reply.
    reply.lease.set(0);
    let size = if reply.is_too_long { usize::MAX } else { quoted_len(&reply.bytes) };
    if lease.add(size).is_err() && command.kind == Kind::Read {
        return Err(TOO_LARGE.into());
    }
    // Growing would leave copies that the allocator returns late.
    let mut json = String::with_capacity(if reply.is_too_long { 0 } else { size });
    write(&mut &reply.bytes[..], &mut json).ok_or("ERR no answer")?;
    Ok(json)
}

pub(crate) fn is_read(name: &[u8]) -> bool {
    find(name).is_some_and(|command| command.kind == Kind::Read)
}

/// Fails if a command would be refused whatever its arguments are, for instance because the disk is
/// full.
pub(crate) fn may_run(db: &Db, name: &[u8]) -> Result<(), Cow<'static, str>> {
    find(name).map_or(Ok(()), |command| commands::may_run(db, command))
}

/// Appends the next part of an answer as JSON.
fn write(rest: &mut &[u8], out: &mut String) -> Option<()> {
    let end = rest.iter().position(|byte| *byte == b'\r')?;
    let (kind, line) = (*rest.first()?, std::str::from_utf8(&rest[1..end]).ok()?);
    *rest = rest.get(end + 2..)?;
    let len = || line.parse::<usize>().ok();
    match kind {
        b'$' => {
            let len = len()?;
            out.push_str(&quoted(rest.get(..len)?));
            *rest = rest.get(len + 2..)?;
        }
        // JSON has no infinite numbers, so they become strings.
        b',' if line.ends_with("inf") => out.push_str(&quoted(line.as_bytes())),
        b':' | b',' => out.push_str(line),
        b'+' => out.push_str(&quoted(line.as_bytes())),
        b'_' => out.push_str("null"),
        b'*' | b'~' => {
            out.push('[');
            for at in 0..len()? {
                out.push_str(if at > 0 { ", " } else { "" });
                write(rest, out)?;
            }
            out.push(']');
        }
        b'%' => {
            out.push('{');
            for at in 0..len()? {
                out.push_str(if at > 0 { ", " } else { "" });
                write(rest, out)?;
                out.push_str(": ");
                write(rest, out)?;
            }
            out.push('}');
        }
        _ => return None,
    }
    Some(())
}

/// Returns a text as a JSON string. Bytes that are not UTF-8 are replaced.
pub(crate) fn quoted(text: &[u8]) -> String {
    serde_json::to_string(&String::from_utf8_lossy(text)).unwrap_or_default()
}

/// Returns the length of [`quoted`], which can be six times that of the text.
pub(crate) fn quoted_len(text: &[u8]) -> usize {
    let escaped = |byte: u8| match byte {
        b'"' | b'\\' | b'\x08' | b'\t' | b'\n' | b'\x0c' | b'\r' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    let len = |chunk: Utf8Chunk<'_>| {
        let replacement = if chunk.invalid().is_empty() { 0 } else { char::REPLACEMENT_CHARACTER.len_utf8() };
        chunk.valid().bytes().map(escaped).sum::<usize>() + replacement
    };
    2 + text.utf8_chunks().map(len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_length_of_a_json_string_is_known_in_advance() {
        let text: Vec<u8> = (0..=u8::MAX).chain("é€".bytes()).collect();
        assert_eq!(quoted_len(&text), quoted(&text).len());
    }

    #[test]
    fn answers_become_json() {
        for (answer, json) in [
            ("$3\r\na\r\n\r\n", "\"a\\r\\n\""),
            (":-5\r\n", "-5"),
            (",1.5\r\n", "1.5"),
            (",-inf\r\n", "\"-inf\""),
            ("_\r\n", "null"),
            ("*2\r\n$1\r\na\r\n_\r\n", "[\"a\", null]"),
            ("%1\r\n$1\r\na\r\n:1\r\n", "{\"a\": 1}"),
        ] {
            let mut out = String::new();
            assert_eq!((write(&mut answer.as_bytes(), &mut out), &*out), (Some(()), json));
        }
        assert_eq!(write(&mut &b"$9\r\na\r\n"[..], &mut String::new()), None);
    }
}
