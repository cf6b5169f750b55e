//! The log of a replica, and the data that its links share.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Replica;
use crate::codec::roster::Roster;
use crate::store::{DeltaOf, Events};
use crate::sync::batch::Batch;
use crate::sync::compare::Scan;
use crate::sync::log::{Entry, Log};
use crate::sync::sharing::Sharing;
use crate::sync::turn::{Permit, Ticket};
use crate::sync::{LogBounds, LogBudget, Replicated};
use crate::{ReplicaId, Version};

/// Changes each time that there is something new to send: the state has grown, or the replica has
/// another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sync) struct Revision {
    changes: u64,
    /// The number of changes that links may send.
    limit: u64,
    id: ReplicaId,
    next_id: Option<ReplicaId>,
    announcements: u64,
}

impl<D: Replicated> Replica<D> {
    /// Keeps the latest deltas in a log from now on, within the given bounds. Links do this too,
    /// with [the default ones](LogBounds::default), unless there is a log already.
    ///
    /// ```
    /// use rejoin::sync::LogBounds;
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut shop = Replica::<OrSet<String>>::new();
    /// let mut branch = Replica::<OrSet<String>>::new();
    /// shop.keep_log(LogBounds::default());
    ///
    /// let token = shop.edit(|books| books.insert("Emma".into())).delta.events().clone();
    /// assert!(!branch.has(&token));
    ///
    /// let news = shop.since(branch.version()).expect("the log reaches back so far");
    /// branch.try_apply(news)?;
    /// assert!(branch.has(&token) && branch.contains("Emma"));
    /// # Ok::<(), rejoin::store::ApplyError>(())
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

    /// Turns the log on, for links.
    #[inline]
    pub(in crate::sync) fn need_log(&mut self) {
        if !self.log.is_on() {
            self.log.turn_on();
        }
    }

    /// Returns the events that a replica at version `seen` lacks, as one delta; `None` if the log
    /// does not reach back so far, so only a state will do. Walks through the whole log, and
    /// decodes and joins the deltas.
    pub fn since(&self, seen: &Version) -> Option<DeltaOf<D>> {
        self.reaches(seen).then(|| self.log.since(seen))
    }

    /// Returns true if the log has every event that a replica at version `seen` lacks.
    /// `O(replicas)`.
    pub fn reaches(&self, seen: &Version) -> bool {
        // The facts that the other group had settled before a union only travel as a whole state.
        if self.group().is_some_and(|group| group.needs_state(seen)) {
            return false;
        }
        // Events that were joined as a state are in the version, and not in the log.
        let mut missing = self.version().difference(seen);
        missing.subtract(self.log.events());
        missing.is_empty()
    }

    /// Returns the number of deltas in the log, and the number of bytes that it takes to send them.
    pub fn log_len(&self) -> (usize, u64) {
        (self.log.len(), self.log.bytes())
    }

    /// Removes the oldest deltas from the log, as long as all their events are in `known`: those
    /// that no peer lacks. `O(log replicas)` for each.
    pub fn forget(&mut self, known: &Version) {
        self.log.drop_known(known);
    }

    /// Returns the deltas that this replica has written under its present id and that are not in
    /// `seen`, as far as the log reaches.
    #[cfg(feature = "sim")]
    pub(crate) fn written_since(&self, seen: &Version) -> Vec<DeltaOf<D>> {
        let (first, end) = self.log.span();
        // The latest events are at the end of the log.
        let entries = (first..end).rev().filter_map(|number| self.log.get(number));
        let mut news: Vec<_> = entries
            .take_while(|entry| !seen.covers(&entry.events))
            .filter(|entry| entry.events.replicas().eq([self.id()]))
            .map(|entry| self.log.read(entry))
            .collect();
        news.reverse();
        news
    }

    pub(in crate::sync) fn log(&self) -> &Log<DeltaOf<D>> {
        &self.log
    }

    pub(in crate::sync) fn log_mut(&mut self) -> &mut Log<DeltaOf<D>> {
        &mut self.log
    }

    pub(in crate::sync) fn roster(&mut self) -> &mut Roster {
        self.log.roster()
    }

    /// Returns a message of about `most` bytes with the deltas from an entry of the log on.
    pub(in crate::sync) fn news(&mut self, first: u64, most: usize) -> &Batch {
        self.news.tell(&mut self.log, first, most)
    }

    /// Returns the part of a delta in the log that is not in `theirs`.
    pub(in crate::sync) fn part_for(&mut self, number: u64, theirs: &Version) -> Option<Entry> {
        let part = self.log.read(self.log.get(number)?).without(theirs);
        Some(self.log.prepare(&part).0)
    }

    pub(in crate::sync) fn revision(&self) -> Revision {
        let (changes, limit) = (self.changes(), self.storing.limit());
        Revision {
            changes,
            limit,
            id: self.id(),
            next_id: self.writer.reserved(),
            announcements: self.presence.changes(),
        }
    }

    pub(in crate::sync) fn jumps(&self) -> u64 {
        self.jumps
    }

    /// Returns the facts of the present state, shared by all links that compare them with peers at
    /// the horizon `theirs`.
    pub(in crate::sync) fn scan(&mut self, theirs: &Version) -> Arc<Scan> {
        self.sharing.scan(self.writer.state(), theirs)
    }

    /// Returns the present state as a message, shared by all links that send it.
    pub(in crate::sync) fn state_message(&mut self) -> Arc<Vec<u8>> {
        self.sharing.state_message(self.writer.state())
    }

    /// Returns the present state as a message, if another link is sending it.
    pub(in crate::sync) fn shared_state(&self) -> Option<Arc<Vec<u8>>> {
        self.sharing.shared_state(self.state())
    }

    pub(in crate::sync) fn sharing(&mut self) -> &mut Sharing {
        &mut self.sharing
    }

    /// Returns a permit to pull a state once it is the link's turn.
    pub(in crate::sync) fn permit(&mut self, ticket: &Ticket, now: u64, turn: u64) -> Option<Permit> {
        self.turn.permit(ticket, now, turn)
    }
}
