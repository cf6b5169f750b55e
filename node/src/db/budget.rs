//! The memory that requests may take. A short request can ask for a large value many times, or
//! create one from nothing.
//!
//! | memory for                                   | is granted by     | limit                     |
//! |----------------------------------------------|-------------------|---------------------------|
//! | answers, bodies, `MULTI`, `WATCH`, and work  | a [`Lease`]       | half of `--memory` in all |
//! | data that a write adds                       | [`Db::claim`] | 1.5 times `--memory`      |
//!
//! A command asks before it allocates anything that can exceed both its arguments and the values
//! that it reads. A script gets more of both kinds [while it moves values](let_script_move).

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use super::Db;
use super::fragmentation::Fragmentation;
use super::heap::HeapBudget;
use crate::error::Error;
use crate::jetstream::ShardCache;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::stream::Stream;
use crate::keyspace::entry::{Blob, View};
use crate::system::{
    allocated, disable_huge_pages, release_free_memory, resident, resident_code, set_purge_delay,
};

/// The estimated memory for an element of a collection, apart from its bytes.
pub(crate) const ELEMENT_BYTES: usize = 96;
/// The bytes that each lease gets in any case, so that small requests are always served.
pub(crate) const FREE_BYTES: usize = 16 << 10;
const MAX_LEASE_BYTES: usize = 512 << 20;
/// The least size of the pool has room for the largest string.
const MIN_POOL_BYTES: usize = 80 << 20;
const MAX_POOL_BYTES: usize = 2 << 30;
/// The size that each lease of a script gets in any case, and the answer of a transaction after a write.
pub(crate) const GUARANTEED_BYTES: usize = 16 << 20;
/// The bytes by which such answers may exceed the pool while they are not sent.
pub(crate) const MAX_EXCESS_BYTES: usize = 32 << 20;
/// The multiple of the limit up to which a script may write while it moves values. Lua holds a quarter of
/// the limit, and the estimate for moving that is up to nine times as much.
const MOVING_SCRIPT_FACTOR: u64 = 4;
/// The copies of a write that exist until it is stored: in the shard, a record and a frame, and what
/// their buffers leave behind as they grow.
pub(crate) const COPIES: u64 = 4;
/// The part of [`ELEMENT_BYTES`] that is in none of those copies. A long request is encoded as it goes.
const UNCOPIED_BYTES: usize = 64;
/// The claims after which the memory is measured again.
const MAX_UNMEASURED_BYTES: u64 = 1 << 20;
/// The claims of an iteration after which each further client has only one request in it.
const MAX_ITERATION_BYTES: u64 = 8 << 20;
/// The mean size of an iteration's events from which on their buffers have pages of their own.
const MIN_LARGE_EVENT_BYTES: u64 = 16 << 10;
/// The time for which the allocator keeps such pages for the next large values, in milliseconds.
const LONG_PURGE_DELAY: u16 = 1_000;
/// The time for which it keeps free pages otherwise.
const DEFAULT_PURGE_DELAY: u16 = 10;

// All threads share the pool, since `--memory` limits the process.
static POOL: AtomicUsize = AtomicUsize::new(MAX_POOL_BYTES);
static LEASED: AtomicUsize = AtomicUsize::new(0);
static EVICTS: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The size to which each lease can grow even if the pool is empty.
    static GUARANTEED: Cell<usize> = const { Cell::new(0) };
    /// True once the running script moves values.
    static IS_MOVING: Cell<bool> = const { Cell::new(false) };
}

/// Returns true if the node evicts keys.
pub(crate) fn is_cache() -> bool {
    EVICTS.load(Relaxed)
}

/// Returns true if capacity that is never written is free. Eviction counts it, and would make room for it.
pub(crate) fn is_capacity_free() -> bool {
    !is_cache()
}

/// Returns true if more than half of the pool is leased.
pub(crate) fn is_scarce() -> bool {
    LEASED.load(Relaxed) > pool() / 2
}

/// Returns the size of the pool.
pub(crate) fn pool() -> usize {
    POOL.load(Relaxed)
}

/// Returns the bytes of the pool that are not leased.
pub(crate) fn room() -> usize {
    pool().saturating_sub(LEASED.load(Relaxed))
}

/// Returns the bytes that are leased beyond the pool.
pub(crate) fn excess() -> usize {
    LEASED.load(Relaxed).saturating_sub(pool())
}

/// Lets each lease of this thread grow to a size even if the pool is empty, until the next call.
pub(crate) fn guarantee(bytes: usize) {
    GUARANTEED.set(bytes.min(MAX_LEASE_BYTES));
}

/// Runs a script, whose leases can grow even if the pool is empty. Other clients must not stop it between
/// two of its writes, and only one runs at a time.
pub(crate) fn as_script<R>(work: impl FnOnce() -> R) -> R {
    let before = GUARANTEED.replace(GUARANTEED.get().max(GUARANTEED_BYTES));
    let result = work();
    GUARANTEED.set(before);
    IS_MOVING.set(false);
    result
}

/// Raises the limits of the running script after a removal, or a write that follows a large read. It may be moving the jobs
/// of a queue, and those would be lost or run twice if it were stopped.
pub(crate) fn let_script_move() {
    if !IS_MOVING.replace(true) {
        guarantee(2 * Lease::default().limit());
    }
}

/// A share of the pool, until it is dropped.
#[derive(Default)]
pub(crate) struct Lease {
    /// The sum of what [`add`](Self::add) has asked for.
    added: usize,
    /// The bytes taken from the pool: a multiple of [`FREE_BYTES`].
    taken: usize,
}

impl Lease {
    /// Grows the lease to at least `bytes`. Returns false if there is no room.
    #[inline]
    pub(crate) fn cover(&mut self, bytes: usize) -> bool {
        bytes <= self.taken + FREE_BYTES || self.grow(bytes)
    }

    fn grow(&mut self, bytes: usize) -> bool {
        let fits = bytes <= self.limit();
        if fits {
            self.set(bytes);
        }
        fits
    }

    /// Sets the size, even beyond the limit: the memory is in use already.
    pub(crate) fn set(&mut self, bytes: usize) {
        let taken = bytes.saturating_sub(1) / FREE_BYTES * FREE_BYTES;
        if taken != self.taken {
            LEASED.fetch_add(taken, Relaxed);
            LEASED.fetch_sub(std::mem::replace(&mut self.taken, taken), Relaxed);
        }
    }

    /// Asks for further bytes. After a failure, all later calls fail as well.
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), Error> {
        let was_short = self.is_short();
        self.added = self.added.saturating_add(bytes);
        if !was_short && self.cover(self.added) { Ok(()) } else { Err(Error::RequestTooLarge) }
    }

    /// Returns the size to which the lease could grow now.
    pub(crate) fn limit(&self) -> usize {
        (self.taken + room()).clamp(GUARANTEED.get(), MAX_LEASE_BYTES)
    }

    pub(crate) fn added(&self) -> usize {
        self.added
    }

    pub(crate) fn taken(&self) -> usize {
        self.taken
    }

    /// Returns true if [`add`](Self::add) has failed.
    pub(crate) fn is_short(&self) -> bool {
        self.added > self.taken + FREE_BYTES
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Bytes that keep a lease or a permit until they have left the buffer of their connection.
pub(crate) struct Unsent<B, G> {
    bytes: B,
    _guard: G,
}

impl<B, G> Unsent<B, G> {
    pub(crate) fn new(bytes: B, guard: G) -> Self {
        Unsent { bytes, _guard: guard }
    }
}

impl<B: AsRef<[u8]>, G> AsRef<[u8]> for Unsent<B, G> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

/// Returns the estimated memory for some elements.
pub(crate) fn size_of_all<T: AsRef<[u8]>>(elements: impl IntoIterator<Item = T>) -> usize {
    elements.into_iter().map(|element| element.as_ref().len() + ELEMENT_BYTES).sum()
}

/// Returns the estimated memory for a value.
pub(crate) fn size_of_value(view: View<'_>) -> usize {
    size_from_samples(view, usize::MAX)
}

/// Does the same, but measures only the first members of a collection.
pub(crate) fn size_from_samples(view: View<'_>, samples: usize) -> usize {
    let members = view.set().into_iter().flat_map(|set| set.iter());
    let items = view
        .list()
        .into_iter()
        .flat_map(|items| items.iter())
        .map(|(at, item)| at.size() + item.value().len());
    let fields = [view.hash(), view.sorted()].into_iter().flatten().flat_map(|fields| fields.iter());
    let fields = fields.map(|(name, value)| name.len() + value.value().len());
    let parts = fields.chain(view.stream().into_iter().flat_map(Stream::sizes));
    let measured: usize = members.map(|member| member.len()).chain(items).chain(parts).take(samples).sum();
    let contents = if view.len() > samples { measured / samples * view.len() } else { measured };
    (1 + view.len()) * ELEMENT_BYTES + view.text_size() + contents
}

/// The memory of the process, in bytes. Measuring it takes too long for each write.
#[derive(Default)]
pub(crate) struct Memory {
    limit: Option<u64>,
    /// True while writes that add data are refused.
    is_full: bool,
    /// True while they are accepted although the process exceeds the limit.
    fills_holes: bool,
    measured: u64,
    /// The part of it that has been beyond the limit since that was set. Eviction frees it only for reuse.
    inherited: u64,
    /// The claims since then. Their copies may not exist before the end of the iteration.
    claimed: u64,
    /// The bytes that the running transaction has claimed ahead, and not yet written.
    ahead: usize,
    /// The allocated bytes at the last measurement.
    allocated: u64,
    fragmentation: Fragmentation,
    /// The logged bytes and events at the end of the last iteration.
    logged: [u64; 2],
    /// The monotonic time until which large values count as recent.
    has_large_values_until: u64,
    pub(super) heap: HeapBudget,
    /// The last key that eviction has visited during the incoming transfer.
    pub(super) searched: Blob,
    /// The monotonic time since which the writers of a cache wait for a peer.
    pub(super) waiting_since: Option<u64>,
}

impl Memory {
    pub(crate) fn limit(&self) -> Option<u64> {
        self.limit
    }

    /// Returns the allocated bytes from which on half of the limit is in use.
    pub(super) fn half_full_at(&self) -> Option<u64> {
        Some((self.limit? / 2).checked_sub(self.measured).map_or(0, |room| self.allocated + room))
    }

    /// Returns true if the process is further beyond its limit than fragmentation may take it.
    pub(crate) fn is_far_over(&self) -> bool {
        self.limit.is_some_and(|limit| self.measured > self.fragmentation.ceiling(limit))
    }

    fn has_holes(&self) -> bool {
        self.limit.is_some_and(|limit| self.allocated < self.fragmentation.capacity(limit, resident_code()))
            && !self.is_far_over()
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns true if the writes of this iteration should be stored before further ones are
    /// executed.
    pub(crate) fn is_congested(&self) -> bool {
        self.claimed > MAX_ITERATION_BYTES || self.heap.is_behind
    }

    pub(crate) fn end_transaction(&mut self) {
        self.ahead = 0;
    }

    /// Releases the claims. It is called when the writes of an iteration are stored and sent.
    pub(super) fn end_iteration(&mut self, keys: &Keyspace, now: u64) {
        let (bytes, events) = (keys.logged_bytes(), keys.logged_events());
        if bytes.saturating_sub(self.logged[0]) / MIN_LARGE_EVENT_BYTES
            > events.saturating_sub(self.logged[1])
        {
            self.has_large_values_until = now + u64::from(LONG_PURGE_DELAY);
        }
        (self.heap.before_iteration, self.logged) = (allocated(), [bytes, events]);
        // The writes of other nodes claim nothing.
        let has_grown = || self.limit.is_some() && allocated() > self.allocated + MAX_UNMEASURED_BYTES;
        if self.claimed > MAX_UNMEASURED_BYTES || has_grown() {
            (self.claimed, self.ahead) = (0, 0);
            self.measure();
        }
    }

    /// Returns the time for which the allocator keeps free pages, in milliseconds. A page that it has returned to the
    /// system costs a page fault at its next use, and one that it keeps counts against the limit.
    fn purge_delay(&self, is_cache: bool, now: u64) -> u16 {
        match self.limit {
            Some(limit) if is_cache && self.heap.lacks_room_for_free_pages(limit) => 0,
            Some(limit) if is_cache || self.measured > limit / 2 => DEFAULT_PURGE_DELAY,
            _ if now < self.has_large_values_until => LONG_PURGE_DELAY,
            _ => DEFAULT_PURGE_DELAY,
        }
    }

    fn measure(&mut self) {
        (self.measured, self.allocated) = self.limit.map_or((0, 0), |_| (resident(), allocated()));
        if self.limit.is_some_and(|limit| self.measured > limit / 2) {
            release_free_memory();
        }
        self.limit.inspect(|limit| self.fragmentation.follow(*limit, self.measured, self.allocated));
        // Fast writers would get far beyond both bounds before the next tick.
        self.is_full |= self.fills_holes && self.limit < Some(self.measured) && !self.has_holes();
        self.inherited = self.inherited.min(self.measured.saturating_sub(self.limit.unwrap_or(0)));
        self.limit.inspect(|limit| self.heap.follow(*limit, self.measured, self.allocated));
    }
}

impl Db {
    /// Sets the limit for memory. Beyond it, keys are evicted, or writes that need more are refused.
    pub(crate) fn limit_memory(&mut self, limit: Option<u64>) {
        self.node.memory_limit.store(limit.unwrap_or(0), Relaxed);
        self.check_memory();
    }

    /// Measures the memory, and compares it with the present limit of the process.
    pub(super) fn check_memory(&mut self) {
        let limit = Some(self.node.memory_limit.load(Relaxed)).filter(|limit| *limit > 0);
        if std::mem::replace(&mut self.memory.limit, limit) != limit {
            (self.memory.heap, self.memory.inherited) = (HeapBudget::default(), u64::MAX);
            self.memory.fragmentation = Fragmentation::default();
        }
        if !self.is_strong() {
            let evicts = self.keys.is_cache();
            if !EVICTS.swap(evicts, Relaxed) && evicts {
                disable_huge_pages();
            }
            let half = limit.and_then(|limit| usize::try_from(limit / 2).ok()).unwrap_or(usize::MAX);
            POOL.store(half.clamp(MIN_POOL_BYTES, MAX_POOL_BYTES), Relaxed);
            set_purge_delay(self.memory.purge_delay(evicts, self.cluster.uptime()));
        }
        // The new limit applies at once, and not after the next measurement.
        self.memory.measure();
        let exceeded = limit.filter(|limit| self.memory.measured > limit.saturating_add(self.reserve()));
        // Eviction and the closing of shards go on until pages are free.
        let frees_pages = self.keys.is_cache() || self.cache.is_some();
        let memory = &mut self.memory;
        memory.fills_holes = !frees_pages && exceeded.is_some() && memory.has_holes();
        memory.is_full = exceeded.is_some() && !memory.fills_holes;
    }

    /// Fails if a write would take the process far beyond its limit. `is_full` cannot prevent that,
    /// since it changes only at a tick. `bytes` is called only if there is a limit.
    pub(crate) fn claim(&mut self, bytes: impl FnOnce(&Self) -> usize) -> Result<(), Error> {
        self.memory.limit.map_or(Ok(()), |limit| self.claim_below(limit, bytes(self), 0))
    }

    /// Does the same for a write that stores each of its arguments.
    pub(crate) fn claim_arguments(&mut self, args: &[&[u8]]) -> Result<(), Error> {
        let Some(limit) = self.memory.limit else { return Ok(()) };
        let uncopied = if self.are_deltas_decoded() { 0 } else { args.len() * UNCOPIED_BYTES };
        self.claim_below(limit, size_of_all(args), uncopied)
    }

    /// Does the same for a write that replaces as much as it stores. The first ones of an iteration always succeed.
    pub(crate) fn claim_replacing(&mut self, bytes: usize) -> Result<(), Error> {
        let claimed = self.memory.claimed.saturating_add((bytes as u64).saturating_mul(COPIES));
        if self.memory.limit.is_none() || claimed > MAX_ITERATION_BYTES {
            return self.claim(|_| bytes);
        }
        self.memory.claimed = claimed;
        Ok(())
    }

    fn claim_below(&mut self, limit: u64, bytes: usize, uncopied: usize) -> Result<(), Error> {
        let ahead = bytes.min(self.memory.ahead);
        let added = (bytes - ahead) as u64;
        let bytes = added.saturating_add(added.saturating_sub(uncopied as u64).saturating_mul(COPIES - 1));
        // A cache makes room for a write, whatever its allocator has kept of earlier ones.
        let kept = self.memory.measured.saturating_sub(limit.max(self.memory.allocated));
        let reusable = if self.can_evict() {
            self.memory.inherited.max(kept)
        } else if self.memory.fills_holes {
            self.memory.inherited
        } else {
            0
        };
        let usual = limit.saturating_add(limit / 2);
        // Scripts that remove little and add much would keep the process at the higher ceiling. No script changes `measured`.
        let is_moving = IS_MOVING.get() && self.memory.measured < usual;
        let ceiling = if is_moving { limit.saturating_mul(MOVING_SCRIPT_FACTOR) } else { usual };
        let ceiling = ceiling.saturating_add(self.reserve() + reusable);
        let fits = |memory: &Memory| bytes <= ceiling.saturating_sub(memory.measured + memory.claimed);
        if !fits(&self.memory) {
            self.correct_claims();
            if !fits(&self.memory) {
                return Err(Error::WriteTooLarge);
            }
        }
        (self.memory.claimed, self.memory.ahead) = (self.memory.claimed + bytes, self.memory.ahead - ahead);
        self.memory.heap.written += added;
        if self.memory.heap.note_write(limit, added) && self.can_evict() {
            // Other writers wait for the next eviction, which comes at once.
            self.keys.hold_writers(true);
            self.memory.heap.is_behind = true;
        }
        Ok(())
    }

    /// Returns true if all deltas of a request will be in memory at once. A peer decodes them before it applies
    /// the first one, and for Raft and JetStream they are joined.
    fn are_deltas_decoded(&self) -> bool {
        !self.cluster.members().is_empty() || self.is_strong() || self.cache.is_some()
    }

    /// Lowers the claims to the memory that their writes have taken, and that they will take before the iteration ends.
    /// Estimates are too high for small writes and for those that replace each other, and must not stop a script halfway.
    fn correct_claims(&mut self) {
        let (keys, memory) = (&self.keys, &self.memory);
        // A system that reports no resident memory still counts the allocated bytes.
        let taken =
            resident().saturating_sub(memory.measured).max(allocated().saturating_sub(memory.allocated));
        let unwritten = (memory.ahead + size_of_all(keys.notified_keys())) as u64;
        let logged = keys.logged_bytes().saturating_sub(memory.logged[0]);
        let events = keys.logged_events().saturating_sub(memory.logged[1]);
        let decoded = if self.are_deltas_decoded() { events * ELEMENT_BYTES as u64 } else { 0 };
        let to_come = (unwritten + decoded) * COPIES + logged * (COPIES - 1);
        self.memory.claimed = memory.claimed.min(taken + to_come);
    }

    /// Handles a frame of another node. Its writes claim nothing, but a cache leaves room for large ones.
    pub(crate) fn handle_frame(&mut self, connection: u64, frame: &[u8]) {
        let before = allocated();
        self.cluster.handle_frame(&mut self.keys, connection, frame);
        if let Some(limit) = self.memory.limit {
            self.memory.heap.note_write(limit, allocated().saturating_sub(before));
        }
    }

    /// Returns the memory beyond the limit from which on writes are refused.
    fn reserve(&self) -> u64 {
        self.cache.as_ref().map_or(0, ShardCache::reserve)
    }

    /// Claims the memory for a transaction. Claims within that amount succeed until it
    /// [ends](Memory::end_transaction).
    pub(crate) fn claim_ahead(&mut self, bytes: usize) -> Result<(), Error> {
        self.claim(|_| bytes)?;
        self.memory.ahead = bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_pages_are_kept_for_large_values_only_far_from_the_limit() {
        const MB: u64 = 1_000_000;
        // The limit, the resident memory, the largest write, and whether the node evicts.
        for (limit, measured, write, is_cache, delays) in [
            (None, 0, MB, false, [LONG_PURGE_DELAY, DEFAULT_PURGE_DELAY]),
            (Some(100 * MB), 40 * MB, MB, false, [LONG_PURGE_DELAY, DEFAULT_PURGE_DELAY]),
            (Some(100 * MB), 60 * MB, MB, false, [DEFAULT_PURGE_DELAY; 2]),
            (Some(100 * MB), 40 * MB, MB, true, [DEFAULT_PURGE_DELAY; 2]),
            (Some(100 * MB), 40 * MB, 6 * MB, true, [0; 2]),
        ] {
            let mut memory = Memory { limit, measured, has_large_values_until: 1, ..Memory::default() };
            memory.heap.note_write(100 * MB, write);
            assert_eq!(
                [0, 1].map(|now| memory.purge_delay(is_cache, now)),
                delays,
                "{limit:?}, {measured}, {write}"
            );
        }
    }
}
