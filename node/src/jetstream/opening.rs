//! Opens shards for the requests that wait, and closes others to stay within the limit for memory.
//!
//! ```text
//! closed --a request waits--> Opening --the stream is read, or fails and there is a copy--> Open
//!   ^                                                                                        |
//!   +--the stream has all events-- Closing <--memory is short, and it was not used for longest
//! ```
//!
//! Requests are served in order, and each [pins](ShardPin) its shards from its turn until it is done.
//! So a request for several shards ends, however little memory there is.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::shard_cache::{DiskCopy, Loaded, OpenError, Phase, ShardCache, ShardPin, Wait};
use crate::cluster::expiry::rounds::Periods;
use crate::cluster::quorum::MAX_WAITING;
use crate::keyspace::Keyspace;
use crate::keyspace::sharding::CLUSTER;
use crate::storage::disk::Disk;
use crate::system::{allocated, free_aside, resident};
use crate::ticket::Ticket;

/// The maximum number of shards that are being opened at a time: while memory is short, and
/// otherwise. This bulkhead leaves time and memory to the clients of open shards.
pub(super) const MAX_OPENING: [usize; 2] = [1, 4];
/// The longest time for which a request waits for its turn.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The memory beyond the limit that shards may take while none can be closed, in bytes.
const RESERVE: u64 = 256 << 20;
/// The part of it within which further shards are opened. A request for too many must leave room for the writes of others.
const OPENING_RESERVE: u64 = RESERVE / 4 * 3;

type Result<T = ()> = std::result::Result<T, OpenError>;

impl ShardCache {
    /// Returns true if clients can use a shard now.
    pub(crate) fn is_open(&self, shard: usize) -> bool {
        self.phase(shard) == Some(Phase::Open)
    }

    /// Returns true if clients could use a shard at some time since the node has started.
    pub(crate) fn was_open(&self, shard: usize) -> bool {
        self.all[shard].was_open
    }

    /// Records that a client asks for shards. Returns true if all of them are open.
    pub(crate) fn touch(&mut self, shards: &[usize], now: u64) -> bool {
        shards.iter().for_each(|shard| self.all[*shard].used = now);
        self.are_open(shards)
    }

    /// Keeps shards open that are open now.
    pub(crate) fn pin(&self, shards: &[usize]) -> ShardPin {
        ShardPin(shards.iter().map(|shard| self.all[*shard].holders.clone()).collect())
    }

    /// Queues a request for shards, or refuses it if too many are waiting.
    pub(crate) fn request(&mut self, ticket: Ticket, shards: &[usize], timeout: Option<Duration>) {
        if self.are_open(shards) {
            self.opened.push((ticket, Ok(self.pin(shards))));
        } else if self.waits.len() >= MAX_WAITING {
            // Each iteration visits all waits, on the thread that also serves the open shards.
            self.opened.push((ticket, Err(OpenError::Busy)));
        } else {
            let (shards, pin) = (shards.to_vec(), ShardPin::default());
            self.waits.push_back(Wait { shards, pin, since: Instant::now(), timeout, ticket });
        }
    }

    /// Drops the requests of clients that have left.
    pub(crate) fn cancel(&mut self, tickets: &BTreeSet<Ticket>) {
        self.waits.retain(|wait| !tickets.contains(&wait.ticket));
    }

    /// Takes the requests whose wait has ended.
    pub(crate) fn take_opened(&mut self) -> Vec<(Ticket, Result<ShardPin>)> {
        std::mem::take(&mut self.opened)
    }

    /// Opens shards for the requests that wait, and ends the waits that are over. At a tick, it
    /// also closes a shard if the open ones have grown.
    pub(crate) fn serve(
        &mut self,
        keys: &mut Keyspace,
        disk: &mut Disk,
        limit: Option<u64>,
        periods: Periods,
        is_tick: bool,
    ) {
        let limit = limit.filter(|_| !self.holds_all);
        let mut memory = Memory { cache: self, keys, disk, limit, periods, is_blocked: false };
        let unfinished: Vec<_> = memory.disk.repairing().chain(memory.disk.failed_close()).collect();
        unfinished.into_iter().for_each(|shard| _ = memory.load(shard));
        for mut wait in std::mem::take(&mut memory.cache.waits) {
            match memory.serve(&mut wait).transpose() {
                Some(pin) => memory.cache.opened.push((wait.ticket, pin)),
                None => memory.cache.waits.push_back(wait),
            }
        }
        if is_tick {
            // A shard whose request has ended is read to its end, so that it can be closed again.
            if let Some(shard) = memory.disk.opening().filter(|_| !memory.is_blocked) {
                _ = memory.load(shard);
            }
            memory.tidy();
        }
        if is_tick || memory.cache.is_shedding {
            memory.cache.is_shedding = memory.shed();
        }
    }

    /// Returns the copy of a shard on the disk, unless the shard is in memory.
    pub(crate) fn closed_copy(&self, shard: usize) -> Option<DiskCopy> {
        self.all[shard].loaded.is_none().then(|| self.all[shard].copy.clone())
    }

    /// Returns the shard that has waited longest for a purge. If that fails, it is due again after the grace.
    pub(crate) fn poll_purge(&mut self, now: u64, grace: u64) -> Option<usize> {
        let all = self.all.iter().enumerate().filter_map(|(shard, cached)| Some((cached.purge_at?, shard)));
        let (_, shard) = all.filter(|(at, shard)| *at <= now && self.problem_of(*shard).is_none()).min()?;
        self.all[shard].purge_at = Some(now + grace);
        Some(shard)
    }

    /// Records that a shard was purged. Closing it sets the next time.
    pub(crate) fn end_purge(&mut self, shard: usize) {
        self.all[shard].purge_at = None;
    }

    /// Returns the memory beyond the limit from which on writes are refused.
    pub(crate) fn reserve(&self) -> u64 {
        if self.holds_all { 0 } else { RESERVE }
    }

    pub(super) fn phase(&self, shard: usize) -> Option<Phase> {
        self.all[shard].loaded.as_ref().map(|loaded| loaded.phase)
    }

    fn are_open(&self, shards: &[usize]) -> bool {
        shards.iter().all(|shard| self.is_open(*shard))
    }

    /// Returns the reason why a shard cannot be opened: JetStream fails, and there is no copy.
    fn refusal(&self, shard: usize) -> Option<OpenError> {
        let cached = &self.all[shard];
        let problem = match cached.loaded.as_deref() {
            // With a copy, the report of the problem has opened it.
            Some(Loaded { phase: Phase::Opening { .. }, problem, .. }) => problem.as_ref(),
            None if cached.copy == DiskCopy::Absent => self.problem_of(shard),
            _ => None,
        };
        problem.cloned().map(OpenError::NoCopy)
    }
}

/// The shards in memory, during one iteration.
struct Memory<'a> {
    cache: &'a mut ShardCache,
    keys: &'a mut Keyspace,
    disk: &'a mut Disk,
    limit: Option<u64>,
    periods: Periods,
    /// True once no further shard may be loaded in this iteration.
    is_blocked: bool,
}

impl Memory<'_> {
    /// Takes the next step for a request. Returns its pin once all of its shards are open.
    fn serve(&mut self, wait: &mut Wait) -> Result<Option<ShardPin>> {
        if self.cache.are_open(&wait.shards) {
            return Ok(Some(self.cache.pin(&wait.shards)));
        }
        if let Some(refusal) = wait.shards.iter().find_map(|shard| self.cache.refusal(*shard)) {
            return Err(refusal);
        }
        if wait.timeout.is_some_and(|timeout| wait.since.elapsed() > timeout) {
            return Err(OpenError::Timeout);
        }
        if wait.since.elapsed() > MAX_WAIT {
            let has_had_turn = wait.shards.iter().all(|shard| self.cache.phase(*shard).is_some());
            return Err(if has_had_turn { OpenError::Timeout } else { OpenError::Congested });
        }
        if self.is_blocked {
            return Ok(None);
        }
        if wait.pin.0.is_empty() {
            wait.pin = self.cache.pin(&wait.shards);
        }
        for &shard in &wait.shards {
            match self.cache.loaded(shard) {
                Some(loaded) if loaded.phase == Phase::Closing => loaded.phase = Phase::Open,
                Some(_) => {}
                None if self.disk.repairing().any(|other| other == shard) => {}
                None => {
                    // An iteration reads only one shard from the disk, or a part of it.
                    self.is_blocked = true;
                    if self.disk.opening() == Some(shard) || self.make_room()? {
                        self.load(shard)?;
                    }
                    break;
                }
            }
        }
        Ok(None)
    }

    /// Returns true if another shard may be loaded now.
    fn make_room(&mut self) -> Result<bool> {
        let is_opening =
            |loaded: &Loaded| matches!(loaded.phase, Phase::Opening { .. }) && loaded.problem.is_none();
        let opening =
            self.loaded().filter(|(_, loaded)| is_opening(loaded)).count() + self.disk.repairing().count();
        // The allocator returns memory late, so one shard is exchanged for one, and the process
        // keeps its size. Closing shards until it shrinks would close all of them.
        let is_short = self.uses(70);
        if opening >= MAX_OPENING[usize::from(!is_short)] {
            return Ok(false);
        }
        if !is_short {
            return Ok(true);
        }
        if self.disk.is_closing() {
            return Ok(false);
        }
        if let Some(shard) = self.victim() {
            return self.close(shard);
        }
        if self.loaded().next().is_some()
            && self.limit.is_some_and(|limit| resident() > limit.saturating_add(OPENING_RESERVE))
        {
            return Err(OpenError::MemoryFull);
        }
        Ok(true)
    }

    fn tidy(&mut self) {
        // Shards that could not be opened would try again forever.
        let failed =
            self.loaded().map(|(shard, _)| shard).filter(|shard| self.cache.refusal(*shard).is_some());
        // The next write reports a failure of the disk.
        failed.collect::<Vec<_>>().into_iter().for_each(|shard| _ = self.close(shard));
        if !self.uses(90) {
            self.cache.high_water = 0;
            return;
        }
        // A closed shard mostly leaves holes in the allocator's pages, so the next one waits until these are filled.
        let before = allocated();
        let has_grown = before >= self.cache.high_water || self.uses(100);
        // The last shard stays, however low the limit is.
        let victim = self.victim().filter(|_| has_grown && self.loaded().count() > 1);
        if victim.is_some_and(|shard| self.close(shard).unwrap_or(false)) && self.cache.high_water == 0 {
            self.cache.high_water = before;
        }
    }

    /// Closes a shard that needs no wait for the stream, if the data alone exceeds the limit. Returns true if the next iteration
    /// should go on. After an outage all shards take the writes of other nodes at once, and outgrow one close at each tick.
    fn shed(&mut self) -> bool {
        if self.limit.is_none_or(|limit| allocated() <= limit) || self.loaded().nth(1).is_none() {
            return false;
        }
        if self.disk.is_closing() {
            return self.disk.failed_close().is_none() && self.keys.disk_error().is_none();
        }
        let victim = self.victim_among(|shard, loaded| self.is_clean(shard, loaded));
        victim.is_some_and(|shard| self.close(shard).unwrap_or(false))
    }

    /// Returns true if the process takes more than a part of its limit.
    fn uses(&self, percent: u64) -> bool {
        self.limit.is_some_and(|limit| resident() > limit / 100 * percent)
    }

    fn loaded(&self) -> impl Iterator<Item = (usize, &Loaded)> {
        let shards = self.keys.loaded().members().iter().filter(|root| **root != CLUSTER);
        shards.filter_map(|shard| Some((*shard, self.cache.all[*shard].loaded.as_deref()?)))
    }

    /// Returns the shard to close next. There is none while the disk fails.
    fn victim(&self) -> Option<usize> {
        self.victim_among(|_, _| true)
    }

    fn victim_among(&self, is_candidate: impl Fn(usize, &Loaded) -> bool) -> Option<usize> {
        let removing = self.keys.shards_with_removals()?;
        let may_close = |(shard, loaded): &(usize, &Loaded)| {
            let is_free =
                Arc::strong_count(&self.cache.all[*shard].holders) == 1 && !removing.contains(shard);
            let is_stuck = loaded.problem.is_some() && !self.is_clean(*shard, loaded);
            is_free
                && is_candidate(*shard, loaded)
                && !is_stuck
                && !self.keys.is_busy(*shard)
                && self.keys.disk_error().is_none()
                && !matches!(loaded.phase, Phase::Opening { .. })
        };
        let rank = |(shard, loaded): &(usize, &Loaded)| {
            (loaded.phase != Phase::Closing, self.cache.all[*shard].used)
        };
        self.loaded().filter(may_close).min_by_key(rank).map(|(shard, _)| shard)
    }

    /// Returns true if the stream has all events of a shard (rule 13), or cannot be asked about a
    /// shard that clients have not written to.
    fn is_clean(&self, shard: usize, loaded: &Loaded) -> bool {
        let version = self.keys.replica(shard).version();
        let is_unwritten = *version == loaded.at_first || matches!(loaded.phase, Phase::Opening { .. });
        loaded.owed.is_empty() && (loaded.is_held(version) || loaded.problem.is_some() && is_unwritten)
    }

    /// Reads a shard from the disk, or the next part of a large one. It continues under the id that it had (rule 12).
    fn load(&mut self, shard: usize) -> Result {
        let since = Instant::now();
        let read = self.disk.recover_some(shard).map_err(|error| OpenError::Read(shard, error))?;
        let Some(replica) = read else { return Ok(()) };
        self.cache.keep(shard, &replica, Phase::Opening { since });
        self.keys.open(shard, replica);
        Ok(())
    }

    /// Closes a shard. Returns false if that must wait for the stream, or for the disk.
    fn close(&mut self, shard: usize) -> Result<bool> {
        let Some(loaded) = self.cache.all[shard].loaded.as_deref() else { return Ok(true) };
        let version = self.keys.replica(shard).version();
        let copy = match () {
            () if self.disk.is_closing() => return Ok(false),
            () if !self.is_clean(shard, loaded) => {
                self.cache.loaded(shard).into_iter().for_each(Loaded::begin_closing);
                return Ok(false);
            }
            // Its first opening has failed. A snapshot without its tail is no copy.
            () if !self.cache.all[shard].was_open && loaded.at_first.is_empty() => DiskCopy::Absent,
            () if loaded.is_held(version) => DiskCopy::Held(version.clone()),
            () => DiskCopy::Unchecked,
        };
        // If the disk fails here, the shard is still in memory.
        let failed = |error| OpenError::Close(shard, error);
        // After a restart, any events on the disk would count as a copy.
        let is_partial = copy == DiskCopy::Absent && !version.is_empty();
        let is_stored = if is_partial {
            self.disk.remove(shard).map(|()| true)
        } else {
            self.disk.compact_some(shard, self.keys.replica_mut(shard))
        };
        let is_stored = is_stored.map_err(failed)?;
        // A shard that clients open for moments must not postpone its purge each time.
        let purge_at = &mut self.cache.all[shard].purge_at;
        *purge_at = self
            .keys
            .next_purge(shard, self.periods.grace, self.periods.retention)
            .map(|at| at.min(purge_at.unwrap_or(at)));
        let replica = self.keys.unload(shard);
        (self.cache.all[shard].loaded, self.cache.all[shard].copy) = (None, copy);
        self.cache.counts.closed += 1;
        if is_partial {
            free_aside(replica);
        } else if is_stored {
            self.disk.release(shard, replica).map_err(failed)?;
        } else {
            self.disk.release_later(shard, replica);
        }
        Ok(true)
    }
}
