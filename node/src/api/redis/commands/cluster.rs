//! Commands about all nodes. Redis does not have them.

use super::{Call, Command, Flags, Outcome, Resets, no_subcommand, whole, write};
use crate::db::request::ShardList;
use crate::error::Error;

// Bounded counters are in no shard.
pub(super) const COMMANDS: &[Command] = &[write("rejoin.bounded", -3, (2, 2, 1), bounded)
    .shards(|_, _| ShardList::new())
    .resets(Resets::Nothing)
    .with(Flags::GETS)];

/// Reads or changes a counter that never falls below zero.
fn bounded(call: &mut Call<'_>) -> Outcome {
    let amount =
        |text: &[u8]| -> Outcome<u64> { u64::try_from(whole(text)?).map_err(|_| Error::NotInteger.into()) };
    if call.db.is_strong() {
        return Err(
            "ERR the strong keyspace needs no bounded counters: check and decrement in a script".into()
        );
    }
    let key = call.args[2];
    let stock = match (call.word(1).as_str(), &call.args[3..]) {
        ("get", []) => call.db.stock(key),
        ("incrby", [n]) => call.db.put(key, amount(n)?)?,
        ("decrby", [n]) => call.db.take(key, amount(n)?)?,
        _ => return no_subcommand(call),
    };
    // A decrement can fail although the count is large enough, so the answer also has the part that
    // this node may take.
    call.reply.list(2);
    call.reply.number(stock.count);
    call.reply.number(stock.here);
    Ok(())
}
