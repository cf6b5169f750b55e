//! The snapshots that a sync task writes: when one is due, the wait for its turn, and its upload.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use super::{MIN_TAIL_BYTES, ShardSync};
use crate::jetstream::local::{Content, Local, Snapshot, collect_deltas};
use crate::jetstream::parts::append_parts;
use crate::jetstream::stream::{
    MAX_BUFFERED_BYTES, MAX_INLINE_BYTES, Pointer, Result, Stream, StreamError, new_snapshot_id,
};

/// The time between two reads of the stream while a snapshot waits for a permit. All shards of the stream may do so.
const PERMIT_POLL_INTERVAL: Duration = Duration::from_secs(1);

impl<'a, S: Stream, L: Local> ShardSync<'a, S, L> {
    pub(super) fn is_snapshot_due(&self, max_wait: f64) -> bool {
        let is_long =
            |pointer: &Pointer| self.tail as f64 > pointer.size.max(MIN_TAIL_BYTES) as f64 * max_wait;
        // Behind a gap, a snapshot would not shorten the tail.
        self.pointer.as_ref().is_none_or(|pointer| is_long(pointer) && !self.gap.is_open())
    }

    /// Returns true if the next snapshot is reserved for events that the copy lacks (rule 18). The repair of a damaged one does not wait.
    pub(super) fn must_yield(&self) -> bool {
        let reserved = self.reservations.first(&self.held, self.session.now());
        self.pointer.is_some() && reserved.is_some_and(|events| !self.known.covers(events))
    }

    /// Waits for a permit, for as long as `poll` returns true.
    pub(super) async fn acquire(
        &mut self,
        permits: &'a Semaphore,
        mut poll: impl AsyncFnMut(&mut Self) -> Result<bool>,
    ) -> Result {
        // The future keeps the place in the queue.
        let mut acquiring = pin!(permits.acquire());
        loop {
            self.permit = timeout(PERMIT_POLL_INTERVAL, &mut acquiring).await.ok().and_then(|it| it.ok());
            if self.permit.is_some() || !poll(self).await? {
                return Ok(());
            }
        }
    }

    /// Takes a permit for a snapshot, unless it has one. Returns false if none is free.
    pub(super) fn try_acquire(&mut self, permits: &'a Semaphore) -> bool {
        self.permit = self.permit.take().or_else(|| permits.try_acquire().ok());
        self.permit.is_some()
    }

    /// Writes a snapshot, and then the deltas of that time. Only an audit may do so (rule 6).
    pub(super) async fn save(&mut self) -> Result {
        let snapshot = L::Data::snapshot(self.local, self.held.clone()).await?;
        let (version, (sender, mut later)) = (snapshot.version.clone(), mpsc::unbounded_channel());
        // Beyond that size, another snapshot is shorter.
        let max_bytes = self.pointer.as_ref().map_or(0, |it| it.size).max(MAX_BUFFERED_BYTES as u64);
        let collect = collect_deltas(self.local, version.clone(), max_bytes, sender);
        let send = async {
            self.upload(snapshot).await?;
            // If another node's snapshot has won, these deltas may depend on events that the stream lacks.
            let mut is_done = !self.held.covers(&version);
            while !is_done && !later.is_empty() {
                let collected: Vec<_> = std::iter::from_fn(|| later.try_recv().ok()).collect();
                is_done = !self.append_all(Some(Box::new(collected.into_iter().flatten()))).await?;
                let held = self.held.clone();
                is_done |= self.local.merge(move |replica| replica.reaches(&held)).await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            outcome = send => outcome,
            Err(problem) = collect => Err(problem),
        }
    }

    async fn upload(&mut self, Snapshot { mut bytes, version, deltas }: Snapshot<'_, L::Data>) -> Result {
        let writer = self.local.merge(|replica| replica.id()).await?;
        let (stream, shard, snapshot) =
            (&self.session.stream, self.shard, new_snapshot_id(self.latest, writer));
        bytes.fill().await?;
        let has_parts = bytes.len() > MAX_INLINE_BYTES;
        if has_parts {
            let winner = self.pointer.as_ref().map(|pointer| pointer.snapshot);
            bytes
                .keep_alive(self.session.remove_unfinished(shard, self.latest, winner, Some(writer)))
                .await?;
        }
        // With a single event that no delta has, all followers would have to read the snapshot.
        bytes.keep_alive(self.append_all(deltas)).await?;
        let earlier = self.pointer.as_ref().map_or_default(|pointer| pointer.earlier.clone());
        let inline = bytes.take(if has_parts { 0 } else { MAX_INLINE_BYTES });
        let sent = append_parts(stream, shard, snapshot, bytes).await;
        // If the stream is full, other shards need the room.
        if let Err(StreamError::Client(_)) = sent {
            _ = stream.remove_parts(shard, snapshot).await;
        }
        let size = sent? + inline.len() as u64;
        // Rule 14: the beginning of a delta must not be purged while its end may still come.
        let covers =
            self.fragments.first_after(self.latest).map_or(self.cursor, |first| self.cursor.min(first - 1));
        // Rule 17: withheld deltas must stay in the stream.
        let covers =
            if self.gap.is_open() { self.pointer.as_ref().map_or(0, |it| it.covers) } else { covers };
        let pointer = Pointer { covers, version, snapshot, size, inline, earlier };
        // The stream may have gone back, or another node may have won, or taken this one for dead.
        let is_whole = !has_parts || stream.count_parts(shard, snapshot).await? == pointer.parts() as usize;
        // Rule 7: a snapshot that another node has written meanwhile may have other events.
        let has_won = is_whole && stream.replace_pointer(shard, self.latest, pointer.encode()).await?;
        if !has_won && has_parts {
            stream.remove_parts(shard, snapshot).await?;
        }
        let before = self.latest;
        self.read_pointer().await?;
        // Without an error and its pause, this node would write snapshots as fast as it can.
        if self.latest <= before || self.pointer.is_none() {
            return Err(StreamError::LostSnapshot(shard));
        }
        if has_won {
            self.local.saved(size);
        }
        Ok(())
    }
}
