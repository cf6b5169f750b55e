//! The snapshots of keys. A snapshot is a list of [slices](crate::keyspace::slices), and the event loop
//! writes or stages one of them at a time.

use std::time::Duration;

use rejoin::codec::Codec;
use rejoin::{Causal, Replica, Version};
use tokio::time::sleep;

use super::shard_sync::{Content, Local, Snapshot, deltas_since, join_at_once};
use super::stream::{Result, StreamError};
use crate::keyspace::entry::{Blob, Keys};

/// The pause while a copy has other work.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The largest snapshot that an empty replica joins in one step, in bytes. Slices would be decoded in the event loop.
const MAX_WHOLE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };

impl Content for Keys {
    fn parse_snapshot(bytes: &[u8]) -> Option<Causal<Keys>> {
        Causal::from_slices(Keys::parse::<Vec<Blob>>(bytes)?.iter().map(|slice| &**slice)).ok()
    }

    async fn snapshot(local: &impl Local<Data = Keys>, held: Version) -> Result<Snapshot<Keys>> {
        let (mut snapshot, version, deltas) = loop {
            let held = held.clone();
            let begin = move |replica: &mut Replica<Keys>| {
                Some((replica.snapshot()?, replica.version().clone(), deltas_since(replica, &held)))
            };
            match local.stored(begin).await? {
                Some(running) => break running,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let mut slices = Vec::new();
        while !snapshot.is_done() {
            let slice;
            (slice, snapshot) = local.merge(|replica| (replica.next_slice(&mut snapshot), snapshot)).await?;
            slices.push(Blob::from(slice.ok_or(StreamError::Interrupted)?));
        }
        Ok(Snapshot { bytes: slices.encode(), version, deltas })
    }

    async fn join(local: &impl Local<Data = Keys>, bytes: Vec<u8>, version: &Version) -> Result<bool> {
        if bytes.len() <= MAX_WHOLE_BYTES && local.merge(|replica| replica.version().is_empty()).await? {
            return join_at_once(local, &bytes, version).await;
        }
        let Some(slices) = Keys::parse::<Vec<Blob>>(&bytes) else { return Ok(false) };
        drop(bytes);
        let mut join = loop {
            if let Some(join) = local.merge(Replica::begin_join).await? {
                break join;
            }
            sleep(POLL_INTERVAL).await;
            // A link, or another sync task, was bringing the same events.
            if has(local, version).await? {
                return Ok(true);
            }
        };
        for slice in slices {
            let version = version.clone();
            // A snapshot with another version must be dropped before the copy joins it.
            let add = move |replica: &mut Replica<Keys>| {
                replica.join_slice(&mut join, &slice).ok()?;
                join.version().is_none_or(|found| *found == version).then_some(join)
            };
            let Some(continued) = local.merge(add).await? else { return Ok(false) };
            join = continued;
        }
        if join.version().is_none() && !join.is_over() {
            return Ok(false);
        }
        loop {
            let is_over = join.is_over();
            match has(local, version).await? {
                true => return Ok(true),
                false if is_over => return Err(StreamError::Interrupted),
                false => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

async fn has(local: &impl Local<Data = Keys>, version: &Version) -> Result<bool> {
    let version = version.clone();
    local.merge(move |replica| replica.has(&version)).await
}
