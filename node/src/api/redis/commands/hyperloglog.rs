//! Commands that estimate the number of different elements.

use super::{ADDS, ALL, Args, Call, Command, Flags, Growth, ONE, Outcome, read, write};
use crate::keyspace::entry::hyperloglog::{DENSE_BYTES, HyperLogLog, register_of};

pub(super) const COMMANDS: &[Command] = &[
    write("pfadd", -2, ONE, add).resets(ADDS).with(Flags::QUICK),
    read("pfcount", -2, ALL, count),
    write("pfmerge", -2, ALL, merge).resets(ADDS).grows(Growth::Sum),
    write("pfdebug", 3, (2, 2, 1), debug).with(Flags::ADMIN),
];

fn add(call: &mut Call<'_>) -> Outcome {
    let registers = call.args[2..].iter().map(|element| register_of(element));
    call.reply.flag(call.db.keys.raise(call.args[1], registers)?);
    Ok(())
}

fn union(call: &mut Call<'_>, keys: Args<'_>) -> Outcome<HyperLogLog> {
    let mut union = HyperLogLog::default();
    for key in keys {
        call.db.keys.sketch(key)?.iter().for_each(|sketch| sketch.add_to(&mut union));
        call.db.keys.pack_batch();
    }
    Ok(union)
}

fn count(call: &mut Call<'_>) -> Outcome {
    let count = match &call.args[1..] {
        [key] => call.db.keys.sketch(key)?.map_or(0, |sketch| sketch.count()),
        keys => union(call, keys)?.histogram().estimate(),
    };
    call.reply.number(count);
    Ok(())
}

fn merge(call: &mut Call<'_>) -> Outcome {
    super::count_reads(call, 1..call.args.len());
    // As in Redis, the error of the target comes first.
    call.db.keys.sketch(call.args[1])?;
    let union = union(call, &call.args[2..])?;
    call.db.claim(|_| union.used().count().min(DENSE_BYTES))?;
    call.db.keys.merge_registers(call.args[1], union.used())?;
    call.reply.ok();
    Ok(())
}

fn debug(call: &mut Call<'_>) -> Outcome {
    let key = call.args[2];
    let mut all = call.db.keys.sketch(key)?.ok_or("ERR The specified key does not exist")?.read();
    let is_sparse = all.encode().len() < DENSE_BYTES;
    match call.word(1).as_str() {
        "getreg" => {
            call.reply.list(all.values().len());
            all.values().iter().for_each(|value| call.reply.number(*value));
        }
        "encoding" => call.reply.simple(if is_sparse { "sparse" } else { "dense" }),
        "todense" => {
            if is_sparse {
                all.is_dense = true;
                call.db.claim(|_| DENSE_BYTES)?;
                call.db.keys.rewrite_string(key, all.encode(), "pfadd");
            }
            call.reply.flag(is_sparse);
        }
        _ => return Err("ERR PFDEBUG has the subcommands GETREG, ENCODING and TODENSE".into()),
    }
    Ok(())
}
