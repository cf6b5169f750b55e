//! Makes room in a full stream (rule 16). The parts of a dead writer may fill it, and belong to a shard that no node
//! has open.

use tokio::time::sleep;

use super::breaker::{Breaker, Session, jittered};
use super::shard_sync::is_intact;
use super::stream::{Pointer, Result, Stream, stream_of};
use crate::keyspace::entry::Keys;
use crate::keyspace::sharding::{CLUSTER, Sharding};

/// Removes the unfinished snapshots of all shards in a stream whenever that has refused a request, with a pause in between.
pub(crate) async fn sweep<S: Stream>(breaker: &Breaker<S>, sharding: Sharding, number: usize) {
    loop {
        breaker.refused.notified().await;
        let Some(Ok(session)) = breaker.state.borrow().clone() else { continue };
        for shard in sharding.all().chain([CLUSTER]).filter(|shard| stream_of(*shard) == number) {
            // A stream that stays full leads to another sweep.
            if sweep_shard(&session, shard).await.is_err() {
                break;
            }
        }
        sleep(jittered(breaker.times.audit)).await;
    }
}

async fn sweep_shard<S: Stream>(session: &Session<S>, shard: usize) -> Result {
    let message = session.stream.pointer(shard).await?;
    let winner = match message.as_ref().and_then(Pointer::decode) {
        Some(pointer) if is_intact::<Keys>(&session.stream, shard, &pointer).await? => Some(pointer.snapshot),
        // Without a winner, all parts stay that this pointer or an earlier one can name.
        _ => None,
    };
    session.remove_unfinished(shard, message.map_or(0, |pointer| pointer.sequence), winner, None).await
}
