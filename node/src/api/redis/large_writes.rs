//! Backpressure for large writes on a node with a memory limit.
//!
//! A request is in memory from its first byte until it is stored, and nothing is evicted within an iteration. So hundreds
//! of clients that write at once would exceed the limit, and be refused. Large writes get a share of it. While that is
//! taken, only the beginning of each request is read. A large write then stays in its socket until the earlier ones are done.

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
/// The time after which a write that is still arriving no longer counts.
const MAX_ARRIVAL_TIME: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct LargeWrites {
    /// The clients that have some in memory.
    running: BTreeSet<usize>,
    /// Their bytes, and those that this iteration has executed.
    pub(super) bytes: usize,
    /// The clients that wait for room, the oldest first.
    postponed: Vec<usize>,
}

fn room(db: &Db) -> Option<usize> {
    usize::try_from(db.memory.limit()? / SHARE).ok()
}

impl LargeWrites {
    pub(super) fn is_full(&self, db: &Db) -> bool {
        room(db).is_some_and(|room| self.bytes >= room)
    }

    /// Returns true if a client must not be read, and queues it then.
    pub(super) fn postpone(&mut self, client: &mut Client, db: &Db) -> bool {
        let must_wait = self.is_full(db) && client.arriving_write().is_some() && !client.has_begun();
        if must_wait && !std::mem::replace(&mut client.share.is_postponed, true) {
            self.postponed.push(client.session.slot);
        }
        must_wait
    }

    /// Counts the writes that a client has in memory after it was served.
    pub(super) fn count(&mut self, client: &mut Client, db: &Db) {
        let Some(room) = room(db) else { return };
        let bytes = Some(client.write_bytes()).filter(|bytes| *bytes > LARGE_BYTES);
        let (bytes, share) = (bytes.unwrap_or(0).min(room.div_ceil(MIN_CLIENTS)), &mut client.share);
        self.bytes += bytes.saturating_sub(std::mem::replace(&mut share.bytes, bytes));
        share.since = (bytes > 0).then(|| share.since.unwrap_or_else(Instant::now));
        self.running.extend((bytes > 0).then_some(client.session.slot));
    }
}

impl Connections {
    /// Begins an iteration with the clients that have waited for room.
    pub(super) fn resume_large_writes(&mut self, db: &mut Db) {
        let writes = &mut self.large_writes;
        writes
            .running
            .retain(|slot| self.clients.get(*slot).is_some_and(|client| client.counted_bytes() > 0));
        self.large_writes.bytes = self.running_bytes();
        for slot in std::mem::take(&mut self.large_writes.postponed) {
            let Some(mut client) = self.clients.take(slot) else { continue };
            client.share.is_postponed = false;
            self.clients.put(client);
            self.serve(slot, db);
        }
    }

    /// Returns true if the next iteration has room for a client that waits.
    pub(super) fn can_resume_large_writes(&self, db: &Db) -> bool {
        !self.large_writes.postponed.is_empty() && room(db).is_none_or(|room| self.running_bytes() < room)
    }

    fn running_bytes(&self) -> usize {
        let clients = self.large_writes.running.iter().filter_map(|slot| self.clients.get(*slot));
        clients.map(Client::counted_bytes).sum()
    }
}

impl Client {
    /// Returns the estimated size of a large write within which the input ends.
    pub(super) fn arriving_write(&self) -> Option<usize> {
        let (name, bytes) = self.reader.incomplete().filter(|(_, bytes)| *bytes > LARGE_BYTES)?;
        find(name).is_some_and(Command::is_write).then_some(bytes)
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
        let waiting: usize = self.waiting_args().into_iter().flatten().map(Vec::len).sum();
        buffered + arriving + waiting + self.session.queued_bytes()
    }

    fn counted_bytes(&self) -> usize {
        let is_recent = || self.share.since.is_some_and(|since| since.elapsed() < MAX_ARRIVAL_TIME);
        if self.waiting_args().is_some() || self.has_begun() && is_recent() { self.share.bytes } else { 0 }
    }
}
