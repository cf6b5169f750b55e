//! The methods of a replica that need a binary format: those of its log.

#[cfg(feature = "sim")]
use alloc::vec::Vec;

use super::{LogBounds, LogBudget, LogCopy, Replica, Replicated};
use crate::causality::Version;
use crate::codec::Columns;
use crate::codec::name_table::NameTable;
use crate::kernel::{Causal, Data, DeltaOf, Events};

impl<D: Replicated> Replica<D> {
    /// Keeps the latest deltas in a log from now on, within the given bounds. Links do this too,
    /// with [the default ones](LogBounds::default), unless there is a log already.
    ///
    /// ```
    /// use rejoin::replica::LogBounds;
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut shop = Replica::<OrSet<String>>::new();
    /// let mut branch = Replica::<OrSet<String>>::new();
    /// shop.keep_log(LogBounds::default());
    ///
    /// let token = shop.edit(|books| books.insert("Emma".into())).delta.events().clone();
    /// assert!(!branch.has(&token));
    ///
    /// let missing = shop.since(branch.version()).expect("the log reaches back so far");
    /// branch.try_apply(missing)?;
    /// assert!(branch.has(&token) && branch.contains("Emma"));
    /// # Ok::<(), rejoin::kernel::ApplyError>(())
    /// ```
    pub fn keep_log(&mut self, bounds: LogBounds) {
        self.log.turn_on();
        self.log.set_bounds(bounds);
    }

    /// Turns the log on like [`keep_log`](Self::keep_log). It shares a number of bytes with the
    /// logs of other replicas, and with those of its forks.
    pub fn share_log(&mut self, budget: &LogBudget) {
        self.log.turn_on();
        self.log.share(budget);
    }

    /// Turns the log on and flushes it, for links and records.
    #[inline]
    pub(crate) fn need_log(&mut self) {
        if !self.log.is_on() {
            self.log.turn_on();
        }
        self.flush_log();
    }

    /// Returns the events that a replica at version `seen` lacks, as one delta; `None` if the log
    /// does not reach back so far, so only a state will do. Walks through the whole log, and
    /// decodes and joins the deltas.
    pub fn since(&self, seen: &Version) -> Option<DeltaOf<D>> {
        self.reaches(seen).then(|| self.log.since(seen))
    }

    /// Begins to copy the same events from the log, and copies about `max_bytes` of them. A delta counts for
    /// at least 256 bytes. The copy does not borrow the replica, so another thread can decode it.
    ///
    /// ```
    /// use rejoin::replica::LogBounds;
    /// use rejoin::{OrSet, Replica, Version};
    ///
    /// let mut shop = Replica::<OrSet<u32>>::new();
    /// shop.keep_log(LogBounds::default());
    /// (0..30).for_each(|book| _ = shop.edit(|books| books.insert(book)));
    /// // The last 25 edits must arrive together.
    /// shop.combine_since(5);
    ///
    /// let mut copy = shop.begin_log_copy(&Version::new(), 1_000).expect("the log reaches back so far");
    /// while !copy.is_done() {
    ///     // Edits between the steps are no part of the copy.
    ///     shop.edit(|books| books.remove(&7));
    ///     assert!(shop.continue_log_copy(&mut copy, 1_000));
    /// }
    /// assert!(copy.into_deltas(4).map(|delta| delta.events().dot_count()).eq([4, 26]));
    /// ```
    pub fn begin_log_copy(&self, seen: &Version, max_bytes: usize) -> Option<LogCopy<DeltaOf<D>>> {
        let mut copy = self.reaches(seen).then(|| LogCopy::new(&self.log, seen))?;
        self.continue_log_copy(&mut copy, max_bytes).then_some(copy)
    }

    /// Copies about `max_bytes` more. Returns false if the log has dropped some of the deltas meanwhile.
    #[must_use]
    pub fn continue_log_copy(&self, copy: &mut LogCopy<DeltaOf<D>>, max_bytes: usize) -> bool {
        copy.step(&self.log, max_bytes)
    }

    /// Returns true if the log has every event that a replica at version `seen` lacks.
    /// `O(replicas)`.
    pub fn reaches(&self, seen: &Version) -> bool {
        // The facts that the other group had settled before a union only travel as a whole state.
        #[cfg(feature = "sync")]
        if self.group().is_some_and(|group| group.needs_state(seen)) {
            return false;
        }
        // Events that were joined as a state are in the version, and not in the log.
        let mut missing = self.version().difference(seen);
        missing.subtract(self.log.events());
        self.log.coalesced.iter().for_each(|delta| missing.subtract(delta.events()));
        missing.is_empty()
    }

    /// Returns the number of deltas in the log, and the number of bytes that it takes to send them.
    pub fn log_len(&self) -> (usize, u64) {
        (self.log.len(), self.log.bytes())
    }

    /// Returns the number of deltas that were ever appended to the log.
    pub fn log_position(&self) -> u64 {
        self.log.span().1
    }

    /// Returns the number of bytes of these deltas, as [`LogBounds`] counts them. It falls when they
    /// are [compacted](Self::compact_since).
    pub fn logged_bytes(&self) -> u64 {
        self.log.appended_bytes()
    }

    /// Returns the number of their events. A recovery takes a step for each.
    pub fn logged_events(&self) -> u64 {
        self.log.appended_events()
    }

    /// Combines the deltas since a [position](Self::log_position) of the log, so that every peer
    /// applies all of them or none, as if they were one transaction. Call it before the replica is
    /// stored or its links are polled. `O(1)` for each delta.
    ///
    /// ```
    /// use rejoin::replica::LogBounds;
    /// use rejoin::{Counter, Map, Replica};
    ///
    /// let mut bank = Replica::<Map<String, Counter>>::new();
    /// bank.keep_log(LogBounds::default());
    /// let start = bank.log_position();
    /// bank.edit(|accounts| accounts.entry("ada".into()).add(-5));
    /// bank.edit(|accounts| accounts.entry("ben".into()).add(5));
    /// bank.combine_since(start);
    /// ```
    pub fn combine_since(&mut self, position: u64) {
        // Coalesced deltas alone are one delta already, and later ones may still join them.
        if self.log_position() > position {
            self.flush_log();
            self.log.combine_from(position);
        }
    }

    /// Removes the oldest deltas from the log, as long as all their events are in `known`: those
    /// that no peer lacks. `O(log replicas)` for each.
    pub fn forget(&mut self, known: &Version) {
        self.forget_at_most(known, u64::MAX);
    }

    /// Does the same for at most `max` deltas, which bounds the pause after a peer has caught up.
    pub fn forget_at_most(&mut self, known: &Version, max: u64) {
        self.log.drop_known(known, max);
    }

    /// Returns the deltas that this replica has written under its present id and that are not in
    /// `seen`, as far as the log reaches.
    #[cfg(feature = "sim")]
    pub(crate) fn written_since(&self, seen: &Version) -> Vec<DeltaOf<D>> {
        let (first, end) = self.log.span();
        // The latest events are at the end of the log.
        let entries = (first..end).rev().filter_map(|number| self.log.get(number));
        let mut deltas: Vec<_> = entries
            .take_while(|entry| !seen.covers(&entry.events))
            .filter(|entry| entry.events.replicas().eq([self.id()]))
            .map(|entry| self.log.read(entry))
            .collect();
        deltas.reverse();
        deltas
    }

    pub(crate) fn name_table(&mut self) -> &mut NameTable {
        self.log.name_table()
    }
}

impl<S: Columns + 'static> Replica<S>
where
    S: Data<State = Causal<S>>,
{
    /// [Combines](Self::combine_since) the deltas since a position of the log, and drops the values
    /// that later ones among them have replaced or removed. No peer could have read those, and
    /// they are neither stored nor sent. `O(bytes)`.
    ///
    /// Values in sequences and trees stay, and so do those in a delta of more than 1 MiB.
    ///
    /// ```
    /// use rejoin::replica::LogBounds;
    /// use rejoin::{LwwRegister, Replica};
    ///
    /// let mut draft = Replica::<LwwRegister<String>>::new();
    /// draft.keep_log(LogBounds::default());
    /// let start = draft.log_position();
    /// for len in 1_000..1_100 {
    ///     draft.edit(|text| text.set("a".repeat(len)));
    /// }
    /// assert!(draft.logged_bytes() > 100_000);
    /// draft.compact_since(start);
    /// assert!(draft.logged_bytes() < 2_000);
    /// ```
    pub fn compact_since(&mut self, position: u64) {
        self.flush_log();
        self.combine_since(position);
        self.log.compact_from(position);
    }
}
