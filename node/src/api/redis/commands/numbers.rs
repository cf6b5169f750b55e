//! Commands that add to numbers.
//!
//! An increment is stored as an event of its own, so concurrent ones add up.

use super::{Call, Command, NOT_INTEGER, ONE, Outcome, real, whole, write};
use crate::keyspace::WRONG_TYPE;
use crate::keyspace::entry::{Kind, NEVER, StringValue, View, add, set};

pub(super) const COMMANDS: &[Command] = &[
    write("incr", 2, ONE, |call| add_whole(call, 1)),
    write("decr", 2, ONE, |call| add_whole(call, -1)),
    write("incrby", 3, ONE, |call| {
        let more = whole(call.args[2])?;
        add_whole(call, more)
    }),
    write("decrby", 3, ONE, |call| {
        let less = whole(call.args[2])?;
        add_whole(call, less.checked_neg().ok_or("ERR decrement would overflow")?)
    }),
    write("incrbyfloat", 3, ONE, add_real),
];

pub(super) const OVERFLOW: &str = "ERR increment or decrement would overflow";
pub(super) const NOT_FINITE: &str = "ERR increment would produce NaN or Infinity";

fn add_whole(call: &mut Call<'_>, more: i64) -> Outcome {
    let key = call.args[1];
    let old = call.view(key);
    let is_new = old.is_none();
    if old.is_some_and(|view| view.kind() != Some(Kind::Text)) {
        return Err(WRONG_TYPE.into());
    }
    let old = old.map_or(Some(0), View::whole).ok_or(NOT_INTEGER)?;
    let sum = old.checked_add(more).ok_or(OVERFLOW)?;
    call.db.keys.update(key, |entry| {
        if more != 0 {
            entry.more.edit(|parts| add(&mut parts.added, more, 0.0));
        // Adding 0 creates no event, but the command must create the key.
        } else if is_new {
            set(entry, StringValue::new(&b"0"[..], NEVER));
        }
    });
    call.notify(b'$', "incrby", key);
    call.reply.number(sum);
    Ok(())
}

fn add_real(call: &mut Call<'_>) -> Outcome {
    let key = call.args[1];
    let old = call.db.keys.text(key)?;
    let (is_new, old) = (old.is_none(), old.as_deref().map_or(Ok(0.0), real)?);
    let more = real(call.args[2])?;
    if !(old + more).is_finite() {
        return Err(NOT_FINITE.into());
    }
    call.db.keys.update(key, |entry| {
        if more != 0.0 {
            entry.more.edit(|parts| add(&mut parts.added, 0, more));
        // As above.
        } else if is_new {
            set(entry, StringValue::new(&b"0"[..], NEVER));
        }
    });
    call.notify(b'$', "incrbyfloat", key);
    // The stored sum is exact, while `old + more` may be rounded.
    let sum = call.db.keys.text(key)?;
    call.reply.maybe(sum.as_deref());
    Ok(())
}
