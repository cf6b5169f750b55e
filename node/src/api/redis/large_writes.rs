//! Backpressure for large writes on a node with a memory limit.
//!
//! A request is in memory from its first byte until it is stored, and nothing is evicted within an iteration. So hundreds
//! of clients that write at once would exceed the limit, and be refused. Large writes get a share of it. While that is
//! taken, only the beginning of each request is read. A large write then stays in its socket until the earlier ones are done.
//!
//! Each consistency level has a share of its own, so writes that wait for other nodes stop no local ones.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::Connections;
use super::client::{Client, Step};
use super::commands::{Command, find};
use crate::db::Db;

/// The size of a large write, and the bytes that are read to recognise one.
pub(super) const LARGE_BYTES: usize = 4 << 10;
/// The share of the limit for all of them. One counts for a part of it at most, so a slow client stops no other.
const SHARE: u64 = 64;
const MIN_CLIENTS: usize = 4;
/// The times after which a write no longer counts: if its client is silent, if it is still arriving, and if it waits.
const MAX_SILENCE: Duration = Duration::from_millis(10);
const MAX_ARRIVAL_TIME: Duration = Duration::from_millis(250);
const MAX_WAITING_TIME: Duration = Duration::from_secs(2);

pub(super) struct LargeWrites {
    /// The clients that have some in memory.
    running: BTreeSet<usize>,
    /// For each level: their bytes, and those that this iteration has executed.
    bytes: [usize; 3],
    /// The clients that wait for room, the oldest first.
    postponed: Vec<usize>,
    /// The beginning of the last iteration. All bytes that had arrived by then were noticed, however long it has taken.
    polled_at: Instant,
}

fn room(db: &Db) -> Option<usize> {
    usize::try_from(db.memory.limit()? / SHARE).ok().map(|room| room.max(LARGE_BYTES))
}

impl LargeWrites {
    pub(super) fn new() -> Self {
        let (running, bytes, postponed) = Default::default();
        LargeWrites { running, bytes, postponed, polled_at: Instant::now() }
    }

    pub(super) fn is_full(&self, client: &Client, db: &Db) -> bool {
        room(db).is_some_and(|room| self.bytes[client.level()] >= room)
    }

    /// Returns true if a client must not be read, and queues it then.
    pub(super) fn postpone(&mut self, client: &mut Client, db: &Db) -> bool {
        if client.has_begun() || client.waiting_args().is_some() {
            return false;
        }
        // Its last write may have ended after a wait, and long ago.
        (client.share.bytes, client.share.times) = (0, None);
        let must_wait = self.is_full(client, db) && client.arriving_write().is_some();
        if must_wait && !std::mem::replace(&mut client.share.is_postponed, true) {
            self.postponed.push(client.session.slot);
        }
        must_wait
    }

    /// Counts some bytes of large requests that were executed.
    pub(super) fn count_executed(&mut self, client: &mut Client, bytes: usize) {
        self.bytes[client.level()] += bytes;
        // A transaction is one write, or a slow one would keep its share.
        client.share.times.take_if(|_| client.session.transaction.is_none());
    }

    /// Counts the writes that a client has in memory after it was served.
    pub(super) fn count(&mut self, client: &mut Client, db: &Db) {
        let Some(room) = room(db).filter(|_| client.session.is_authenticated) else { return };
        let bytes = Some(client.write_bytes()).filter(|bytes| *bytes > LARGE_BYTES);
        let bytes = bytes.unwrap_or(0).min(room.div_ceil(MIN_CLIENTS));
        self.bytes[client.level()] += bytes.saturating_sub(std::mem::replace(&mut client.share.bytes, bytes));
        let now = (bytes > 0).then(Instant::now);
        client.share.times = now.map(|now| [client.share.times.map_or(now, |[begun, _]| begun), now]);
        self.running.extend(now.map(|_| client.session.slot));
    }
}

impl Connections {
    /// Begins an iteration with the clients that have waited for room.
    pub(super) fn resume_large_writes(&mut self, db: &mut Db) {
        let LargeWrites { running, bytes, postponed, polled_at } = &mut self.large_writes;
        *bytes = [0; 3];
        if running.is_empty() && postponed.is_empty() {
            return;
        }
        running.retain(|slot| {
            let client = self.clients.get(*slot).filter(|client| client.is_counted(*polled_at));
            client.inspect(|client| bytes[client.level()] += client.share.bytes).is_some()
        });
        if !running.is_empty() {
            *polled_at = Instant::now();
        }
        for slot in std::mem::take(postponed) {
            let Some(mut client) = self.clients.take(slot) else { continue };
            client.share.is_postponed = false;
            self.clients.put(client);
            self.serve(slot, db);
        }
    }

    /// Returns the time after which a client that waits may have room, if nothing happens before.
    pub(crate) fn large_write_timeout(&self, db: &Db) -> Option<Duration> {
        let LargeWrites { running, postponed, polled_at, .. } = &self.large_writes;
        postponed.first()?;
        let mut bytes = [0; 3];
        let running = running.iter().filter_map(|slot| self.clients.get(*slot));
        running.filter(|it| it.is_counted(*polled_at)).for_each(|it| bytes[it.level()] += it.share.bytes);
        let mut waiting = postponed.iter().filter_map(|slot| self.clients.get(*slot));
        let has_room = waiting.any(|client| room(db).is_none_or(|room| bytes[client.level()] < room));
        Some(if has_room { Duration::ZERO } else { MAX_SILENCE })
    }
}

impl Client {
    /// Returns the estimated size of a large write within which the input ends.
    pub(super) fn arriving_write(&self) -> Option<usize> {
        let (name, bytes) = self.reader.incomplete().filter(|(_, bytes)| *bytes > LARGE_BYTES)?;
        is_write(name).then_some(bytes)
    }

    fn level(&self) -> usize {
        self.session.level as usize
    }

    /// Returns true if more of a write was read than its recognition takes. Only its end frees that memory.
    fn has_begun(&self) -> bool {
        self.reader.input.len() + self.session.queued_bytes() > 2 * LARGE_BYTES
    }

    /// Returns the arguments of a request that waits for other nodes, or for backpressure.
    fn waiting_args(&self) -> Option<&[Vec<u8>]> {
        match self.session.step.as_ref()? {
            Step::Request(pending) => Some(&pending.args),
            Step::Strong(proposed) => Some(&proposed.args),
            _ => None,
        }
    }

    fn write_bytes(&self) -> usize {
        let is_writer =
            self.session.command.is_some_and(Command::is_write) && self.request_bytes > LARGE_BYTES;
        let buffered = if is_writer && self.has_request { self.reader.input.len() } else { 0 };
        let arriving = self.arriving_write().filter(|_| self.has_begun()).unwrap_or(0);
        let waiting = self.waiting_args().filter(|args| args.first().is_some_and(|name| is_write(name)));
        buffered
            + arriving
            + waiting.into_iter().flatten().map(Vec::len).sum::<usize>()
            + self.session.queued_bytes()
    }

    fn is_counted(&self, polled_at: Instant) -> bool {
        let Some([begun, served]) = self.share.times else { return false };
        if self.waiting_args().is_some() {
            return polled_at < begun + MAX_WAITING_TIME;
        }
        self.has_begun() && polled_at < (begun + MAX_ARRIVAL_TIME).min(served + MAX_SILENCE)
    }
}

fn is_write(name: &[u8]) -> bool {
    find(name).is_some_and(Command::is_write)
}
