//! The snapshots of keys. A snapshot is a row of [slices](crate::keyspace::slices), each after its length. The event loop
//! writes or stages a few of them at a time, and only a [`Buffer`] lies between it and the stream.

use std::time::Duration;

use futures_util::stream::try_unfold;
use rejoin::{Causal, Replica, Version};
use tokio::time::{Instant, sleep};

use super::buffer::Buffer;
use super::local::{Content, Local, Snapshot, begin_copy, finish_copy, has, join_at_once, step_factor};
use super::stream::{Result, StreamError};
use crate::keyspace::entry::Keys;
use crate::keyspace::slices::SHARD_SLICE_BYTES;

/// The pause while a copy has other work.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The largest snapshot that an empty replica joins in one step, in bytes. Slices would be decoded in the event loop.
const MAX_WHOLE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };
/// The bytes of the length of a slice.
const PREFIX_BYTES: usize = size_of::<u32>();

/// Returns one slice or more; `None` if the snapshot was given up.
fn next_slices(
    replica: &mut Replica<Keys>,
    snapshot: &mut rejoin::sync::Snapshot,
    max: usize,
) -> Option<Vec<u8>> {
    let mut bytes = with_length(&replica.next_slice(snapshot)?);
    while bytes.len() < max && !snapshot.is_done() {
        bytes.append(&mut with_length(&replica.next_slice(snapshot)?));
    }
    Some(bytes)
}

/// Returns one slice or more, and none at the end.
async fn read_slices(bytes: &mut Buffer<'_>, max: usize) -> Result<Vec<Vec<u8>>> {
    let (mut slices, mut len) = (Vec::new(), 0);
    while len < max.max(1)
        && let Some(slice) = read_slice(bytes).await?
    {
        len += PREFIX_BYTES + slice.len();
        slices.push(slice);
    }
    Ok(slices)
}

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
        let (snapshot, version, copy) = loop {
            let held = held.clone();
            let begin = move |replica: &mut Replica<Keys>| {
                Some((replica.snapshot()?, replica.version().clone(), begin_copy(replica, &held)))
            };
            match local.stored(begin).await? {
                Some(running) => break running,
                None => sleep(POLL_INTERVAL).await,
            }
        };
        let deltas = finish_copy(local, copy).await?;
        let slices = try_unfold((snapshot, 0), move |(mut snapshot, max)| async move {
            if snapshot.is_done() {
                return Ok(None);
            }
            let requested_at = Instant::now();
            let (bytes, snapshot) =
                local.merge(move |replica| (next_slices(replica, &mut snapshot, max), snapshot)).await?;
            Ok(Some((
                bytes.ok_or(StreamError::Interrupted)?,
                (snapshot, SHARD_SLICE_BYTES * step_factor(requested_at)),
            )))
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
        let mut max = 0;
        while !join.is_over() {
            let slices = read_slices(&mut bytes, max).await?;
            if slices.is_empty() {
                break;
            }
            let (version, requested_at) = (version.clone(), Instant::now());
            // A snapshot with another version must be dropped before the copy joins it.
            let add = move |replica: &mut Replica<Keys>| {
                for slice in slices {
                    replica.join_slice(&mut join, &slice).ok()?;
                    if join.version().is_some_and(|found| *found != version) {
                        return None;
                    }
                }
                Some(join)
            };
            let Some(continued) = local.merge(add).await? else { return Ok(false) };
            (join, max) = (continued, SHARD_SLICE_BYTES * step_factor(requested_at));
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

#[cfg(test)]
mod tests {
    use futures_util::stream::iter;

    use super::*;
    use crate::jetstream::simulated::{Node, Servers, run};
    use crate::keyspace::sharding::Sharding;

    const ITERATION: Duration = Duration::from_millis(200);

    #[test]
    fn a_snapshot_takes_longer_steps_behind_long_commands() {
        run(1, async {
            let [oslo, lima] = [(); 2].map(|()| Node::start(&Servers::new(), Sharding::SIXTEEN).open(0));
            (0..500).for_each(|n| _ = oslo.write(&n.to_string(), &[b'x'; 100]));
            [&oslo, &lima].iter().for_each(|shard| shard.delay.set(ITERATION));
            let begun = Instant::now();
            let Snapshot { mut bytes, version, .. } = Keys::snapshot(&*oslo, Version::new()).await.unwrap();
            bytes.fill().await.unwrap();
            let (slices, written_at) = ((bytes.len() / SHARD_SLICE_BYTES) as u32, Instant::now());
            let bytes = Buffer::new(iter([Ok(bytes.take(usize::MAX))]));
            assert_eq!(Keys::join(&*lima, bytes, &version).await, Ok(true));
            assert!(lima.replica.borrow().state() == oslo.replica.borrow().state());
            for time in [written_at - begun, written_at.elapsed()] {
                assert!(
                    (slices / 12..slices / 4).contains(&(time.div_duration_f64(ITERATION) as u32)),
                    "{time:?}"
                );
            }
        });
    }
}
