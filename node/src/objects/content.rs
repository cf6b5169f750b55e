//! Streams contents to and from chunks.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, timeout, timeout_at};

use super::{ChunkError, Hold, Objects};
use crate::db::budget::{Lease, Unsent};
use crate::keyspace::objects::manifest::{CHUNK_BYTES, ChunkId, Content, Extent};
use crate::storage::chunks::Buffer;

/// The number of chunks that an upload writes while it receives the next one, and that of all uploads. So a
/// slow client takes the memory of one chunk.
const WRITES: usize = 2;
pub(super) const MAX_WRITINGS: usize = 24;
/// The longest time for which a read fetches missing chunks before it sends its first byte.
const MAX_PREFETCH: Duration = Duration::from_secs(5);
/// The maximum number of chunks that downloads have in memory. With the writings, they fit in the pool of buffers.
pub(super) const MAX_READINGS: usize = 24;
/// The longest time for each, and the longest wait for a client while all are in use.
const MAX_READING: Duration = Duration::from_millis(250);
const MAX_CONTENDED_WAIT: Duration = Duration::from_millis(20);
/// The size in which they are passed on, the maximum number of such pieces that are unsent, and the size beyond that.
const PIECE_BYTES: usize = 64 << 10;
pub(super) const MAX_PIECES: usize = 256;
const SMALL_PIECE_BYTES: usize = 16 << 10;
/// The bytes of a content whose extents a download has in memory at a time.
const WINDOW_BYTES: u64 = 256 << 20;

/// Splits a content into chunks, and stores them. If it is dropped, they are garbage.
pub(crate) struct Writer {
    objects: Objects,
    /// The bytes that are still to arrive.
    expected: u64,
    buffer: Buffer,
    writes: VecDeque<BoxFuture<'static, io::Result<Hold>>>,
    /// The chunks that are stored, and the lengths of all.
    hold: Hold,
    lengths: Vec<usize>,
}

impl Writer {
    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> Result<(), ChunkError> {
        while !bytes.is_empty() {
            if self.buffer.is_empty() {
                self.buffer = Buffer::with_capacity(self.expected.min(CHUNK_BYTES as u64) as usize);
            }
            let (next, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - self.buffer.len()));
            self.buffer.extend_from_slice(next);
            (bytes, self.expected) = (rest, self.expected.saturating_sub(next.len() as u64));
            if self.buffer.len() == CHUNK_BYTES {
                self.await_writes(WRITES - 1).await?;
                self.begin_write().await;
            }
        }
        Ok(())
    }

    /// Returns the content once all its chunks are durable. One of at most `max_inline` bytes needs none.
    pub(crate) async fn finish(mut self, max_inline: usize) -> Result<(Content, Hold), ChunkError> {
        if self.lengths.is_empty() && self.buffer.len() <= max_inline {
            return Ok((Content::Inline(self.buffer[..].into()), self.hold));
        }
        if !self.buffer.is_empty() {
            self.begin_write().await;
        }
        self.await_writes(0).await?;
        Ok((Content::chunked(self.hold.ids().iter().copied().zip(self.lengths)), self.hold))
    }

    async fn begin_write(&mut self) {
        let room = self.objects.writings.clone().acquire_owned().await;
        let chunk = std::mem::take(&mut self.buffer);
        self.lengths.push(chunk.len());
        self.writes.push_back(Box::pin(self.objects.storing(move |all| {
            let _room = room;
            let id = ChunkId::of(&chunk);
            let is_new = !all.is_stored(id);
            all.store(id, &chunk).inspect(|_| {
                if is_new {
                    all.set_unsent(id, true);
                }
            })
        })));
    }

    async fn await_writes(&mut self, max_running: usize) -> io::Result<()> {
        while self.writes.len() > max_running
            && let Some(write) = self.writes.pop_front()
        {
            self.hold.append(write.await?);
        }
        Ok(())
    }
}

impl Objects {
    pub(crate) fn writer(&self, expected: u64) -> Writer {
        let (buffer, writes, lengths) = Default::default();
        Writer { objects: self.clone(), expected, buffer, writes, hold: self.hold(Vec::new()), lengths }
    }

    /// Begins to read a range within a content. The chunks stay even if the object is deleted meanwhile. An error
    /// is the last item.
    ///
    /// It fetches missing chunks first, since a client understands an error better than a cut connection.
    pub(crate) async fn reader(
        &self,
        content: &Content,
        range: Range<u64>,
    ) -> Result<impl Stream<Item = Result<Bytes, ChunkError>> + Unpin + use<>, ChunkError> {
        let (sender, mut rest) = mpsc::channel(4);
        if let Content::Inline(bytes) = content {
            _ = sender.try_send(Ok(Bytes::from_owner(bytes.part(range.start as usize..range.end as usize))));
        } else {
            let (chunks, mut lease) = ((range.end - range.start) / CHUNK_BYTES as u64, Lease::default());
            lease
                .add((chunks as usize).saturating_mul(size_of::<ChunkId>()))
                .map_err(|_| ChunkError::Busy)?;
            let ids: Box<[ChunkId]> = extents(content.clone(), range.clone()).map(|(id, _)| id).collect();
            let (hold, extents) = (self.hold(ids.into()), extents(content.clone(), range));
            // A full disk does not prevent a read.
            if let Ok(Err(error @ ChunkError::Unavailable)) =
                timeout(MAX_PREFETCH, self.fetch_all(&hold, None)).await
            {
                return Err(error);
            }
            let (objects, own) = (self.clone(), Arc::new(Semaphore::new(1)));
            let download = Download { sender: sender.clone(), shared: self.pieces.clone(), own };
            self.runtime.spawn(async move {
                let _kept = (hold, lease);
                for extent in extents {
                    if let Err(error) = objects.send_extent(extent, &download).await {
                        return drop(download.sender.send(Err(error)).await);
                    }
                }
            });
        }
        drop(sender);
        let first = rest.recv().await.transpose()?;
        Ok(stream::iter(first.map(Ok)).chain(stream::poll_fn(move |context| rest.poll_recv(context))))
    }

    /// Sends copies of the pieces of an extent. A slow client does not keep the whole chunk in memory: it is read
    /// again when the client is ready for more.
    async fn send_extent(&self, (id, mut range): Extent, download: &Download) -> Result<(), ChunkError> {
        while !range.is_empty()
            && let mut next @ Some(_) = download.reserve().await
        {
            // A download that waits for a peer must not keep those that need none from reading.
            self.fetch(id, None).await?;
            let _reading = self.readings.acquire().await;
            let (chunk, deadline) = (self.read(id).await?, Instant::now() + MAX_READING);
            while let Some((place, room, len)) = next.take() {
                let rest = chunk.get(range.clone()).ok_or(ChunkError::Unavailable)?;
                let bytes = rest[..len.min(rest.len())].to_vec();
                range.start += bytes.len();
                place.send(Ok(Bytes::from_owner(Unsent::new(bytes, room))));
                if !range.is_empty() {
                    let is_contended = self.readings.available_permits() == 0;
                    let max_wait = if is_contended { MAX_CONTENDED_WAIT } else { MAX_READING };
                    next = timeout_at(deadline.min(Instant::now() + max_wait), download.reserve())
                        .await
                        .ok()
                        .flatten();
                }
            }
        }
        Ok(())
    }
}

/// Returns the extents of a range without listing all. A chunk at the end of a window may be split in two.
fn extents(content: Content, range: Range<u64>) -> impl Iterator<Item = Extent> {
    let starts = range.clone().step_by(WINDOW_BYTES as usize);
    starts.flat_map(move |start| content.extents(start..range.end.min(start.saturating_add(WINDOW_BYTES))))
}

/// The way to the client of a download. Many clients that do not read only make the others' pieces smaller.
struct Download {
    sender: mpsc::Sender<Result<Bytes, ChunkError>>,
    /// The room for the pieces of all downloads, and that for one small piece of this one.
    shared: Arc<Semaphore>,
    own: Arc<Semaphore>,
}

impl Download {
    /// Waits until a piece can be sent, and also returns its length. Returns `None` if the client has left.
    async fn reserve(
        &self,
    ) -> Option<(mpsc::Permit<'_, Result<Bytes, ChunkError>>, OwnedSemaphorePermit, usize)> {
        let place = self.sender.reserve().await.ok()?;
        tokio::select! {
            biased;
            room = self.shared.clone().acquire_owned() => Some((place, room.ok()?, PIECE_BYTES)),
            room = self.own.clone().acquire_owned() => Some((place, room.ok()?, SMALL_PIECE_BYTES)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_windows_of_a_range_have_each_byte_once() {
        let content =
            Content::chunked((0..700_u16).map(|n| (ChunkId::of(&n.to_be_bytes()), CHUNK_BYTES - 1)));
        for range in [0..0, 0..WINDOW_BYTES, 7..WINDOW_BYTES + 8, 3 << 20..699 << 20] {
            let mut found: Vec<Extent> = extents(content.clone(), range.clone()).collect();
            found.dedup_by(|(id, next), (last_id, last)| {
                (id == last_id && next.start == last.end).then(|| last.end = next.end).is_some()
            });
            assert_eq!(found, content.extents(range));
        }
    }
}
