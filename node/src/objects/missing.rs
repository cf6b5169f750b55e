//! The chunks that manifests name, and that this node lacks. They are fetched in the background, and a
//! starting node is not ready before it has asked for each.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{FETCHERS, Objects, STATUS_TIMEOUT};
use crate::cluster::TICK;
use crate::cluster::readiness::CatchUp;
use crate::db::Db;
use crate::error::Error;
use crate::keyspace::objects::Path;
use crate::keyspace::objects::manifest::ChunkId;

/// The time without a new chunk after which a starting node is ready although it lacks some.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two checks for the end of a join.
const JOIN_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a second failure to fetch a chunk.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// The time without progress after which the log names incomplete objects, and their maximum number.
const LOG_PAUSE: Duration = Duration::from_secs(5);
const MAX_LOGGED: usize = 10;

impl Objects {
    /// Returns true once the peers were asked for each chunk that was missing after a catch-up with their manifests.
    /// Until then, this node does not make up for the loss of another one.
    pub(crate) async fn has_caught_up(&self, CatchUp { number, lacks_chunks, .. }: CatchUp) -> bool {
        let catch_up = async {
            let (mut last, objects) = (self.caught_up.clone().lock_owned().await, self.clone());
            // The task outlives the timeout.
            let task = self.runtime.spawn(async move {
                if *last < Some(number) {
                    objects.catch_up(lacks_chunks).await.ok()?;
                    objects.handle.run(move |db| db.cluster.record_fetched_chunks(number)).await.ok()?;
                    *last = Some(number);
                }
                Some(())
            });
            task.await.ok()?
        };
        matches!(timeout(STATUS_TIMEOUT, catch_up).await, Ok(Some(())))
    }

    /// Records the end of each join, also if no health check asks for it.
    pub(super) async fn end_joins(self) {
        loop {
            sleep(JOIN_PAUSE).await;
            if let Ok(Some(catch_up)) = self.handle.run(|db| db.cluster.last_catch_up()).await
                && catch_up.lacks_chunks
            {
                self.has_caught_up(catch_up).await;
            }
        }
    }

    /// Asks for the missing chunks until that stalls. A new node does not give up while it is cut off or has no room,
    /// since the next disk may be replaced once it is ready.
    async fn catch_up(&self, is_new: bool) -> Result<(), Error> {
        self.count().await?;
        loop {
            tokio::select! {
                () = self.ask_for_all(is_new) => return Ok(()),
                // A peer that cannot be reached takes its time for each chunk that no other one has.
                () = self.stalled() => {}
            }
            let is_cut_off = |db: &mut Db| db.cluster.answering().is_empty() && db.cluster.expects_peers();
            if !is_new || self.chunks.check_writable().is_ok() && !self.handle.run(is_cut_off).await? {
                return Ok(());
            }
        }
    }

    /// Returns once each chunk that is missing now is stored, or all peers have answered that they lack it.
    async fn ask_for_all(&self, is_new: bool) {
        let (mut peers, mut missing, mut needs_peer) =
            (self.exchange.watch_peers(), self.chunks.missing(), is_new);
        loop {
            let (begun, has_peer) = (Instant::now(), !peers.borrow_and_update().is_empty());
            let attempts =
                stream::iter(missing.clone()).map(|id| self.try_fetch(id)).buffer_unordered(FETCHERS);
            let had_room = attempts.fold(true, async |all, had_room| all && had_room).await;
            missing.retain(|id| self.chunks.is_missing(*id));
            needs_peer |= has_peer;
            let have_all_answered = has_peer == needs_peer
                && !peers.has_changed().unwrap_or(false)
                && !self.exchange.has_failed_since(begun);
            // A node that has restarted on a full disk must serve deletions.
            if missing.is_empty() || have_all_answered && (had_room || !is_new) {
                return;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns when no chunk was stored for [`STALL_TIMEOUT`].
    async fn stalled(&self) {
        loop {
            let before = self.chunks.counts().stored;
            sleep(STALL_TIMEOUT).await;
            if self.chunks.counts().stored == before {
                return;
            }
        }
    }

    pub(super) async fn fetch_missing(self) {
        loop {
            let Some((id, is_retry)) = self.chunks.next_missing() else {
                sleep(TICK).await;
                continue;
            };
            self.try_fetch(id).await;
            if !self.chunks.is_stored(id) {
                self.chunks.retry_later(id);
                sleep(if is_retry { RETRY_PAUSE } else { Duration::ZERO }).await;
            }
        }
    }

    /// Returns false if the chunk is missing because the disk has no room, or fails.
    async fn try_fetch(&self, id: ChunkId) -> bool {
        !self.chunks.is_missing(id)
            || self.chunks.check_writable().is_ok()
                && (self.fetch(id, None).await.is_err() || !self.chunks.is_missing(id))
    }

    /// Names some incomplete objects whenever fetching has come to a halt. An operator may have to put them again.
    pub(super) async fn log_missing(self) {
        let (mut before, mut logged) = (self.chunks.counts(), None);
        loop {
            sleep(LOG_PAUSE).await;
            let counts = self.chunks.counts();
            let before = std::mem::replace(&mut before, counts);
            let is_stuck = before.missing > 0 && before.fetched == counts.fetched;
            if !is_stuck || logged.replace(counts.fetched) == Some(counts.fetched) {
                continue;
            }
            let oldest: BTreeSet<ChunkId> = self.chunks.missing().into_iter().take(MAX_LOGGED).collect();
            let named = self.named.lock().await;
            let incomplete = named.iter().filter(|(_, hold)| hold.ids().iter().any(|id| oldest.contains(id)));
            for (bucket, key) in incomplete.filter_map(|(register, _)| Path::names(register)).take(MAX_LOGGED)
            {
                warn!(bucket, key, "a chunk of this object is missing, and has not been fetched yet");
            }
        }
    }
}
