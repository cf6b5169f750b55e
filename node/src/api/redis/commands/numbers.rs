//! Commands that add to numbers.

use super::{ADDS, Call, Command, Flags, ONE, Outcome, whole, write};

pub(super) const COMMANDS: &[Command] = &[
    write("incr", 2, ONE, |call| add_whole(call, 1)).with(Flags::QUICK).resets(ADDS),
    write("decr", 2, ONE, |call| add_whole(call, -1)).with(Flags::QUICK).resets(ADDS),
    write("incrby", 3, ONE, |call| add_whole(call, whole(call.args[2])?)).with(Flags::QUICK).resets(ADDS),
    write("decrby", 3, ONE, |call| {
        let less = whole(call.args[2])?;
        add_whole(call, less.checked_neg().ok_or("ERR decrement would overflow")?)
    })
    .with(Flags::QUICK)
    .resets(ADDS),
    write("incrbyfloat", 3, ONE, add_real).resets(ADDS),
];

fn add_whole(call: &mut Call<'_>, by: i64) -> Outcome {
    call.reply.number(call.db.keys.increment(call.args[1], by)?);
    Ok(())
}

fn add_real(call: &mut Call<'_>) -> Outcome {
    call.reply.bulk(&call.db.keys.increment_float(call.args[1], call.args[2])?);
    Ok(())
}
