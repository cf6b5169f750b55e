//! The snapshots of keys. A snapshot is a row of [slices](crate::keyspace::slices), each after its length. The event loop
//! writes or stages one of them at a time, and only a [`Buffer`] lies between it and the stream.

use std::time::Duration;

use futures_util::stream::try_unfold;
use rejoin::{Causal, Replica, Version};
use tokio::time::sleep;

use super::buffer::Buffer;
use super::local::{Content, Local, Snapshot, deltas_since, has, join_at_once};
use super::stream::{Result, StreamError};
use crate::keyspace::entry::Keys;

/// The pause while a copy has other work.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The largest snapshot that an empty replica joins in one step, in bytes. Slices would be decoded in the event loop.
const MAX_WHOLE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };
/// The bytes of the length of a slice.
const PREFIX_BYTES: usize = size_of::<u32>();

/// Returns `None` at the end, and if the slice is cut off.
async fn read_slice(bytes: &mut Buffer<'_>) -> Result<Option<Vec<u8>>> {
    bytes.fill_to(PREFIX_BYTES).await?;
    let Ok(prefix) = bytes.take(PREFIX_BYTES).try_into() else { return Ok(None) };
    let len = u32::from_le_bytes(prefix) as usize;
    bytes.fill_to(len).await?;
    Ok((bytes.len() >= len).then(|| bytes.take(len)))
}

pub(super) fn with_length(slice: &[u8]) -> Vec<u8> {
    [&(slice.len() as u32).to_le_bytes(), slice].concat()
}

impl Content for Keys {
    const NEEDS_CAUSAL_ORDER: bool = true;

    fn parse_snapshot(mut bytes: &[u8]) -> Option<Causal<Keys>> {
        let next = || {
            let prefix = bytes.split_off(..PREFIX_BYTES)?.try_into().ok()?;
            bytes.split_off(..u32::from_le_bytes(prefix) as usize)
        };
        Causal::from_slices(std::iter::from_fn(next)).ok()
    }

    async fn snapshot(local: &impl Local<Data = Keys>, held: Version) -> Result<Snapshot<'_, Keys>> {
        let (snapshot, version, deltas) = loop {
            let held = held.clone();
            let begin = move |replica: &mut Replica<Keys>| {
                Some((replica.snapshot()?, replica.version().clone(), deltas_since(replica, &held)))
            };
            match local.stored(begin).await? {
                Some(running) => break running,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let slices = try_unfold(snapshot, move |mut snapshot| async move {
            if snapshot.is_done() {
                return Ok(None);
            }
            let (slice, snapshot) =
                local.merge(|replica| (replica.next_slice(&mut snapshot), snapshot)).await?;
            Ok(Some((with_length(&slice.ok_or(StreamError::Interrupted)?), snapshot)))
        });
        Ok(Snapshot { bytes: Buffer::new(slices), version, deltas })
    }

    async fn join(local: &impl Local<Data = Keys>, mut bytes: Buffer<'_>, version: &Version) -> Result<bool> {
        bytes.fill().await?;
        if bytes.len() <= MAX_WHOLE_BYTES && local.merge(|replica| replica.version().is_empty()).await? {
            return join_at_once(local, &bytes.take(MAX_WHOLE_BYTES), version).await;
        }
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
        while !join.is_over()
            && let Some(slice) = read_slice(&mut bytes).await?
        {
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
