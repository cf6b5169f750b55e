//! The bytes that a node which evicts may allocate.
//!
//! `--memory` limits the resident memory, which does not fall when a key is freed: the allocator keeps
//! the space for the next one. So keys are evicted while the allocated bytes exceed a budget, and the
//! budget follows the resident memory:
//!
//! ```text
//! resident < target      the budget grows by half of the room that is left
//! resident > target      it shrinks as the resident memory reaches new peaks
//! resident > alarm       a part of it is withheld for a while, if fragmentation grows
//! resident > critical    growth during a snapshot, or beside many evictions, counts too
//! ```
//!
//! Buffers come and go, so the resident memory crosses the target again and again. If each crossing counted as a new
//! peak, the cache would shrink until it was empty.
//!
//! Fragmentation grows when the values change their size. The allocator has pages for each size, and reuses a page for
//! another one only when it is empty. Until then, new values take new pages, however many old ones are evicted.
//! A snapshot keeps the old ones until it ends, so above the alarm the writers must not outrun it.
//!
//! A removal repeats the names of the members, which may be most of a set. They stay in the log until the peers have
//! them, and the log cannot use the holes that the members leave. So if samples of the keys have long names, the budget
//! leaves room for a full log, and the log does not count against it. The reserve itself evicts nothing.
//!
//! A large write takes several times its size until it is stored. So the budget leaves room for the largest recent one,
//! and further writers, also those of the peers, wait until keys were evicted for it.

/// The target for the resident memory, in percent of the limit. The rest is for one iteration's writes.
const TARGET_PERCENT: u64 = 88;
/// The resident memory above which fragmentation is counted, in percent of the limit.
const ALARM_PERCENT: u64 = 92;
/// The resident memory above which neither a snapshot nor many evictions explain a growth, in percent of the limit.
const CRITICAL_PERCENT: u64 = 94;
/// The alarm while evictions [log much](HeapBudget::logs_much). Their own buffers need new pages up to there.
const LATE_ALARM_PERCENT: u64 = 98;
/// The resident memory below which former peaks are forgotten, in percent of the limit.
const LOW_PERCENT: u64 = 75;
/// The bytes that are withheld for each byte of new fragmentation. A page becomes empty only after many evictions.
const WITHHELD_PER_BYTE: u64 = 16;
/// The bytes of a snapshot for each byte that is written meanwhile, above the alarm.
const SAVED_PER_BYTE: u64 = 16;
/// The logged share of the evicted bytes up to which eviction frees memory at once, although the log is copied.
const MAX_LOGGED_PERCENT: u64 = 40;
/// The bytes that the removals of an iteration may log beyond those that its writes have allocated.
const MAX_LOGGED_BYTES: u64 = 128 << 10;
/// The logged bytes after which another key is sampled, and the number of samples that the average reflects.
const SAMPLE_BYTES: u64 = 256 << 10;
const SAMPLES: i64 = 16;
/// The room for the messages of peers, which arrive before anything is evicted for them. Removals that log much take
/// as much again.
const PEER_BYTES: u64 = 4 << 20;
/// The memory that a write takes until it is stored, as a multiple of its size.
const WRITE_FACTOR: u64 = 5;
/// Such memory needs no room of its own up to a fortieth of the limit, and gets a third at most.
const SMALL_WRITE_SHARE: u64 = 40;
const LARGE_WRITE_SHARE: u64 = 3;

#[derive(Default)]
pub(super) struct HeapBudget {
    /// The budget while the sizes of the values stay the same.
    pub(super) steady: u64,
    /// The part of it that is withheld for now, so that the allocator's pages become empty.
    withheld: u64,
    /// The resident and the allocated bytes at the last measurement.
    last: [u64; 2],
    /// The most resident memory since it was last low.
    peak: u64,
    /// The most resident memory of the recent measurements.
    recent_peak: u64,
    /// The change in the number of keys since the last measurement, apart from this node's evictions.
    pub(super) turnover: usize,
    /// The number of keys after the last eviction.
    pub(super) keys: usize,
    /// The number of other nodes that send writes.
    pub(super) peers: usize,
    /// The number of absent members. With any, the log takes up to a quarter of the limit.
    pub(super) absent: usize,
    /// The most keys that could be evicted since a member has been absent.
    pub(super) most_evictable: usize,
    /// True if the last iteration has not evicted all that it could and should.
    pub(super) is_behind: bool,
    /// True during a transfer to a peer, or a merge.
    pub(super) is_transferring: bool,
    /// The bytes that the snapshot owes for the writes above the alarm; `None` while none is written.
    debt: Option<u64>,
    /// The bytes that the writes of clients have added since the last eviction.
    pub(super) written: u64,
    /// The allocated bytes at the end of the last iteration.
    pub(super) before_iteration: u64,
    /// True if the last iteration has found no key to evict.
    pub(super) is_exhausted: bool,
    /// The bytes in the log, and those that are reserved for it.
    log: u64,
    log_reserve: u64,
    /// The bytes that the removal of an average key logs beyond [its share](MAX_LOGGED_PERCENT).
    logged_per_key: i64,
    /// The position in the log at which the next key is sampled.
    next_sample: u64,
    /// The bytes that were evicted during a copy beyond those that were written. A large key makes room for many writes.
    pub(super) surplus: u64,
    /// The memory that the largest recent write has taken.
    pub(super) largest_write: u64,
}

impl HeapBudget {
    /// Returns the bytes that may be allocated now.
    fn bytes(&self) -> u64 {
        self.steady - self.withheld
    }

    /// Returns the allocated bytes that count against the budget.
    fn counted(&self, allocated: u64) -> u64 {
        allocated.saturating_sub(self.log.min(self.log_reserve))
    }

    pub(super) fn excess(&self, allocated: u64) -> u64 {
        self.counted(allocated).saturating_sub(self.bytes())
    }

    /// Returns the resident memory at the last measurement.
    pub(super) fn resident(&self) -> u64 {
        self.last[0]
    }

    pub(super) fn is_alarmed(&self, limit: u64) -> bool {
        self.resident() > limit / 100 * ALARM_PERCENT
    }

    /// Returns true if the excess takes a quarter of the room between the target and the limit.
    pub(super) fn is_far_over(&self, limit: u64, allocated: u64) -> bool {
        self.excess(allocated) > limit * (100 - TARGET_PERCENT) / 100 / 4
    }

    /// Counts a write of a client or a peer. Returns true if it is large.
    pub(super) fn note_write(&mut self, limit: u64, bytes: u64) -> bool {
        let memory = bytes.saturating_mul(WRITE_FACTOR);
        let is_large = memory > limit / SMALL_WRITE_SHARE;
        if is_large {
            self.largest_write = self.largest_write.max(memory).min(limit / LARGE_WRITE_SHARE);
        }
        is_large
    }

    pub(super) fn has_large_writes(&self, limit: u64) -> bool {
        self.largest_write > limit / SMALL_WRITE_SHARE
    }

    /// Returns true if freed buffers may not fit below the limit: those of large writes, or of the resets of counters that
    /// have grown for an absent member.
    pub(super) fn lacks_room_for_free_pages(&self, limit: u64) -> bool {
        self.largest_write > limit / 100 * (100 - TARGET_PERCENT)
            || self.absent > 0
            || self.recent_peak > limit / 100 * ALARM_PERCENT
    }

    /// Returns true if a key should be sampled at a position in the log.
    pub(super) fn takes_sample(&mut self, position: u64) -> bool {
        let is_due = self.peers > 0 && position >= self.next_sample;
        if is_due {
            self.next_sample = position + SAMPLE_BYTES;
        }
        is_due
    }

    /// Counts a sampled key: its size, and the bytes that its removal would log.
    pub(super) fn add_sample(&mut self, [bytes, logged]: [u64; 2]) {
        let beyond_share = logged.cast_signed() - (bytes * MAX_LOGGED_PERCENT / 100).cast_signed();
        self.logged_per_key += (beyond_share - self.logged_per_key) / SAMPLES;
    }

    /// Sets the length of the log and its maximum. The reserve is what the removals of all evictable keys would log.
    pub(super) fn set_log(&mut self, (len, max): (u64, u64), evictable: usize) {
        let logged = u64::try_from(self.logged_per_key).unwrap_or(0).saturating_mul(evictable as u64);
        (self.log, self.log_reserve) = (len, if self.peers > 0 { logged.min(max) } else { 0 });
    }

    /// Counts the writes of an iteration, and returns the bytes that it may evict. During a copy eviction may free
    /// nothing, and would go on until the cache is empty. So it only makes room for new writes.
    pub(super) fn allowance(&mut self, written: u64) -> u64 {
        let allowed = written.saturating_sub(self.surplus);
        self.surplus = if self.is_copying() { self.surplus.saturating_sub(written) } else { 0 };
        if self.is_copying() { allowed } else { u64::MAX }
    }

    /// Returns the bytes that the removals of this iteration may log.
    pub(super) fn max_logged(&self, allocated: u64) -> u64 {
        MAX_LOGGED_BYTES + allocated.saturating_sub(self.before_iteration)
    }

    /// Returns true while memory is taken for a while, and what is evicted is kept.
    fn is_copying(&self) -> bool {
        self.is_transferring || self.debt.is_some()
    }

    /// Returns true if an eviction may take more memory than it frees, until the peers have it. Evicting for that memory
    /// would empty the cache.
    fn logs_much(&self) -> bool {
        self.log_reserve > 0
    }

    /// Returns true if eviction waits for the peers, as writers do.
    pub(super) fn follows_peers(&self, limit: u64, allocated: u64) -> bool {
        // The log has an eighth of the limit at most, and cannot explain more.
        self.logs_much() && !self.is_copying() && allocated < self.steady + limit / 8
    }

    /// Counts the writes of an iteration, and its bytes of a snapshot. Returns true if writers must wait for further ones.
    pub(super) fn outruns_snapshot(&mut self, limit: u64, written: u64, saved: Option<u64>) -> bool {
        let owed = if self.is_alarmed(limit) { SAVED_PER_BYTE * written } else { 0 };
        self.debt = saved.map(|saved| (self.debt.unwrap_or(0) + owed).saturating_sub(saved));
        self.debt > Some(limit / 16)
    }

    /// Returns true if writers must wait for eviction: near the limit, their values would take new pages faster than
    /// old ones become empty.
    pub(super) fn outruns_eviction(&self, limit: u64) -> bool {
        self.is_behind && self.withheld > 0 && self.last[0] > limit / 100 * CRITICAL_PERCENT
    }

    /// Returns true if large writes have exceeded the budget. The next one must wait while keys are removed.
    pub(super) fn lacks_room_for_write(&self, limit: u64, allocated: u64) -> bool {
        self.has_large_writes(limit) && self.excess(allocated) > 0
    }

    /// Adjusts the budget after a measurement.
    pub(super) fn follow(&mut self, limit: u64, resident: u64, allocated: u64) {
        let reserve = PEER_BYTES.min(limit / 16) * (u64::from(self.peers > 0) + u64::from(self.logs_much()));
        let [target, alarm] =
            [TARGET_PERCENT, ALARM_PERCENT].map(|share| (limit / 100 * share).saturating_sub(reserve));
        self.largest_write -= self.largest_write.div_ceil(1_024);
        // Memory that is not in keys, or only for a moment, must not empty the cache.
        let absent_log = if self.absent > 0 { (limit / 4).saturating_sub(self.largest_write) } else { 0 };
        let floor = limit / 8 + absent_log;
        let (allocated, mut bytes) = (self.counted(allocated), self.bytes());
        if resident <= target {
            let room = (target - resident)
                .checked_sub(self.log_reserve.saturating_sub(self.log) + self.largest_write);
            if room.is_some() || self.peak == 0 {
                bytes = bytes.max(allocated + room.unwrap_or(0) / 2);
            }
            self.steady = self.steady.max(bytes);
            self.peak = if resident < limit / 100 * LOW_PERCENT { target } else { self.peak.max(target) };
        } else if resident > self.peak {
            // A new budget leaves an eighth for the allocator. An old one keeps room for buffers that are free just now.
            let steady = if self.peak == 0 {
                allocated.min(target / 8 * 7)
            } else {
                self.steady.min(allocated + self.withheld + limit / 25)
            };
            let step = (resident - self.peak.max(target)).min(limit / 64);
            if self.peak == 0 || !self.is_copying() {
                self.steady = steady.saturating_sub(step).max(floor);
                bytes = self.steady.saturating_sub(self.withheld).max(floor);
            }
            self.peak = resident;
        }
        let alarm = if self.logs_much() { limit / 100 * LATE_ALARM_PERCENT } else { alarm };
        let growth = resident.saturating_sub(self.recent_peak.max(alarm));
        let is_critical = resident > limit / 100 * CRITICAL_PERCENT;
        let fragmentation = self.fragmentation(growth, allocated, bytes, is_critical);
        if fragmentation > 0 {
            // The last old value goes when new ones fill the budget. Until then they need room below the limit.
            let room = limit.saturating_sub(resident).clamp(limit / 32, limit / 8);
            let floor = if self.absent > 0 { floor } else { room };
            bytes -= (WITHHELD_PER_BYTE * fragmentation).min(limit / 8).min(bytes.saturating_sub(floor));
        } else if resident <= self.last[0] {
            bytes += (self.steady - bytes).div_ceil(64);
        }
        (self.withheld, self.last, self.turnover) = (self.steady - bytes, [resident, allocated], 0);
        self.recent_peak = resident.max(self.recent_peak.saturating_sub(limit / 4_096));
    }

    /// Returns the part of a growth of the resident memory that has no other cause.
    fn fragmentation(&self, growth: u64, allocated: u64, budget: u64, is_critical: bool) -> u64 {
        let [last_resident, last_allocated] = self.last;
        // Many evictions at once need buffers. If these counted, the nodes would drive each other to evict everything.
        let has_evicted = last_allocated.saturating_sub(allocated) > growth;
        let is_explained = !is_critical && (self.debt.is_some() || has_evicted);
        // If the same keys are only written again, the growth ends by itself.
        if last_resident == 0 || self.is_transferring || is_explained || self.turnover == 0 {
            return 0;
        }
        growth.saturating_sub(allocated.saturating_sub(last_allocated.max(budget)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the budget after each measurement of the resident and the allocated bytes, with a limit of 1,000.
    fn after<const N: usize>(budget: &mut HeapBudget, measurements: [(u64, u64); N]) -> [u64; N] {
        measurements.map(|(resident, allocated)| {
            budget.turnover = 1;
            budget.follow(1_000, resident, allocated);
            budget.bytes()
        })
    }

    #[test]
    fn the_budget_follows_the_resident_memory() {
        let budget = &mut HeapBudget::default();
        assert_eq!(after(budget, [(80, 0), (680, 500), (880, 600)]), [400, 600, 600]);
        // Freed memory stays resident, which is no reason to evict more.
        assert_eq!(after(budget, [(890, 600), (890, 590), (885, 100)]), [590; 3]);
        assert_eq!(after(budget, [(880, 590), (890, 590), (880, 590), (890, 590)]), [590; 4]);
        assert_eq!(after(budget, [(5_000, 4_700)]), [575], "a peak");
        budget.is_transferring = true;
        assert_eq!(after(budget, [(6_000, 900)]), [575]);
    }

    #[test]
    fn the_log_for_an_absent_member_leaves_room_for_keys() {
        let budget = &mut HeapBudget { absent: 1, ..HeapBudget::default() };
        assert_eq!(after(budget, [(680, 300), (960, 400)]), [400, 375]);
    }

    #[test]
    fn large_writes_take_the_room_of_the_log_for_an_absent_member() {
        let budget = &mut HeapBudget { absent: 1, largest_write: 300, ..HeapBudget::default() };
        assert_eq!(after(budget, [(680, 300), (960, 400)]), [300, 285]);
    }

    #[test]
    fn fragmentation_lowers_the_budget_for_a_while() {
        let budget = &mut HeapBudget::default();
        assert_eq!(after(budget, [(680, 500), (925, 585)]), [600, 585 - 16 * 5]);
        assert_eq!(after(budget, [(930, 505)]), [500], "the growth came with evictions");
        assert_eq!(after(budget, [(930, 500); 100])[99], 580);
        budget.follow(1_000, 940, 580);
        assert_eq!(budget.bytes(), 570, "no key was created");
    }

    #[test]
    fn the_buffers_of_evictions_that_log_much_are_no_fragmentation() {
        let budget = &mut HeapBudget { peers: 2, log_reserve: 1, ..HeapBudget::default() };
        let [_, early, late] = after(budget, [(555, 500), (970, 585), (985, 570)]);
        assert_eq!((early, late), (585, 570 - 16 * 5));
    }

    #[test]
    fn room_is_reserved_for_the_log_only_if_keys_have_long_names() {
        for (logged, evictable, bytes) in [(10, 100, 609), (1_000, 100, 500), (1_000, 1, 559)] {
            let budget = &mut HeapBudget { peers: 2, ..HeapBudget::default() };
            budget.add_sample([1_000, logged]);
            budget.set_log((0, 200), evictable);
            assert_eq!(after(budget, [(600, 500)]), [bytes]);
        }
    }

    #[test]
    fn the_reserve_evicts_nothing_and_the_log_does_not_count_within_it() {
        let budget = &mut HeapBudget { peers: 2, ..HeapBudget::default() };
        assert_eq!(after(budget, [(718, 500)]), [550]);
        budget.add_sample([1_000, 1_000]);
        budget.set_log((0, 125), 100);
        assert_eq!((after(budget, [(718, 550)]), budget.excess(550)), ([550], 0));
        budget.set_log((150, 125), 100);
        assert_eq!(budget.excess(700), 25);
    }

    #[test]
    fn a_large_write_gets_room_until_it_is_forgotten() {
        let budget = &mut HeapBudget::default();
        assert!(!budget.note_write(1_000, 5) && budget.note_write(1_000, 40));
        assert_eq!(after(budget, [(480, 400), (800, 500)]), [500, 500]);
        assert_eq!([500, 501].map(|allocated| budget.lacks_room_for_write(1_000, allocated)), [false, true]);
        assert_eq!(after(budget, [(800, 500); 200])[199], 540);
        assert!(!budget.lacks_room_for_write(1_000, 600));
    }

    #[test]
    fn during_a_copy_a_large_key_makes_room_for_many_writes() {
        let budget = &mut HeapBudget { is_transferring: true, ..HeapBudget::default() };
        assert_eq!(budget.allowance(10), 10);
        budget.surplus += 25;
        assert_eq!([10; 4].map(|written| budget.allowance(written)), [0, 0, 5, 10]);
        budget.is_transferring = false;
        assert_eq!(budget.allowance(0), u64::MAX);
    }

    #[test]
    fn near_the_limit_the_budget_falls_to_the_room_that_is_left() {
        let budget = &mut HeapBudget::default();
        after(budget, [(680, 500), (941, 500), (947, 400), (953, 300), (959, 200), (965, 100)]);
        assert_eq!(after(budget, [(975, 50), (985, 40)])[1], 31);
    }

    #[test]
    fn eviction_waits_for_peers_only_if_its_own_log_explains_the_excess() {
        for (log_reserve, allocated, waits) in [(100, 700, true), (100, 750, false), (0, 700, false)] {
            let budget = HeapBudget { steady: 600, log_reserve, ..HeapBudget::default() };
            assert_eq!(budget.follows_peers(1_000, allocated), waits);
        }
    }

    #[test]
    fn writers_wait_for_eviction_only_if_fragmentation_grows_near_the_limit() {
        for (resident, withheld, waits) in [(950, 10, true), (930, 10, false), (2_000, 0, false)] {
            let budget =
                HeapBudget { last: [resident, 0], withheld, is_behind: true, ..HeapBudget::default() };
            assert_eq!(budget.outruns_eviction(1_000), waits);
        }
    }

    #[test]
    fn writers_wait_for_a_snapshot_only_above_the_alarm() {
        for (resident, waits) in [(900, [false; 4]), (930, [true, true, false, false])] {
            let budget = &mut HeapBudget { last: [resident, 0], ..HeapBudget::default() };
            let iterations = [(10, Some(40)), (0, Some(40)), (0, Some(40)), (10, None)];
            assert_eq!(
                iterations.map(|(written, saved)| budget.outruns_snapshot(1_000, written, saved)),
                waits
            );
        }
    }
}
