//! Pushing: the events that the peer lacks are sent in the order of the log.

use alloc::vec::Vec;

use super::LinkState;
use super::known::Known;
use super::names::Names;
use super::poll::Due;
use crate::replica::{Replica, Replicated};
use crate::sync::Config;
use crate::sync::message::put_beyond;
use crate::sync::shared::batch::Batch;

/// The cost of sending an entry of the log once more.
const AGAIN: u64 = 8;

/// The position of a link in the replica's log.
#[derive(Debug)]
pub(super) struct Push {
    /// The number of the first entry that was not visited.
    cursor: u64,
    /// The number of changes outside the log when the log was last visited from the beginning.
    jumps: u64,
    look: Look,
    reach: Reach,
    /// The number from which on the entries of other replicas are held back.
    pub(super) held: u64,
}

/// The place to look for events that the peer lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    /// From the cursor on.
    On,
    /// From the beginning.
    Back,
    /// From the beginning, once the peer's rate limit permits it, because the peer has reported
    /// that it lacks sent events.
    Again,
}

/// The extent to which the log covers the events that the peer lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    /// The log has all of them.
    Within,
    /// The log lacks some, and the peer must be notified once it knows this replica's version.
    Beyond,
    /// The log lacks some, and the peer has been notified.
    BeyondAndNotified,
}

impl Push {
    pub(super) fn new() -> Self {
        Push { cursor: 0, jumps: 0, look: Look::Back, reach: Reach::Within, held: u64::MAX }
    }

    /// Records that an entry before the cursor may be new to the peer.
    pub(super) fn look_back(&mut self) {
        self.look = Look::Back;
    }

    /// Records that the peer has reported that it lacks an entry before the cursor.
    pub(super) fn look_again(&mut self) {
        if self.look == Look::On {
            self.look = Look::Again;
        }
    }

    pub(super) fn must_look_again(&self) -> bool {
        self.look == Look::Again
    }

    pub(super) fn is_beyond(&self) -> bool {
        self.reach != Reach::Within
    }

    /// Records that the peer may have caught up with the log, or must be notified again.
    pub(super) fn forget_beyond(&mut self) {
        if self.is_beyond() {
            (self.reach, self.look) = (Reach::Within, Look::Back);
        }
    }

    /// Returns true if it continues from the cursor, and has nothing to send but events.
    pub(super) fn is_streaming<T: Replicated>(&self, replica: &Replica<T>) -> bool {
        // If the log does not reach back far enough, the peer must not receive new events before
        // the earlier ones.
        self.look == Look::On && !self.is_beyond() && self.may_resume(replica)
    }

    /// Returns true if there were no changes outside the log, and the log still has everything from
    /// the cursor on.
    #[inline]
    fn may_resume<T: Replicated>(&self, replica: &Replica<T>) -> bool {
        self.jumps == replica.jumps && self.cursor >= replica.log.span().0
    }

    /// Returns the messages that may be due, if it has [continued](Self::goes_on) until now.
    #[inline]
    pub(super) fn due<T: Replicated>(&self, replica: &Replica<T>) -> Due {
        if self.jumps == replica.jumps && self.cursor >= replica.log.sendable_end_holding(self.held) {
            Due::Nothing
        } else if self.may_resume(replica) {
            Due::Events
        } else {
            Due::Anything
        }
    }

    /// Appends about one frame of the deltas that the peer lacks to `out`, and records the names
    /// that they use. If the log does not reach back far enough, or `with_events` is false, it
    /// appends a notice instead. The peer then asks for a reconciliation or a state.
    pub(super) fn poll<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        known: &mut Known,
        with_events: bool,
        now: u64,
        out: (&mut Vec<u8>, &mut Names),
        link_state: &mut LinkState,
    ) {
        let is_streaming = self.look == Look::On && self.may_resume(replica);
        if !is_streaming && !self.begin(replica, known, with_events, now, link_state) {
            return;
        }
        // The peer asks for a reconciliation by this version, so it must know it first.
        if self.reach == Reach::Beyond && link_state.reported.version() == replica.version() {
            self.reach = Reach::BeyondAndNotified;
            put_beyond(out.0);
        }
        if !self.is_beyond() {
            self.resume(replica, known, out, link_state);
        }
    }

    /// Returns true if it has visited all entries of the log, also those that are not stored.
    #[inline]
    pub(super) fn is_at_end<T: Replicated>(&self, replica: &Replica<T>) -> bool {
        self.jumps == replica.jumps && self.cursor == replica.log.span().1
    }

    /// Moves behind the last entry of the log.
    #[inline]
    pub(super) fn skip<T: Replicated>(&mut self, replica: &Replica<T>) {
        self.cursor = replica.log.span().1;
    }

    /// Returns the message with the next events of the log, if the peer has none of them and knows
    /// the names that they use.
    #[inline]
    pub(super) fn next_batch<'a, T: Replicated>(
        &mut self,
        replica: &'a mut Replica<T>,
        known: &mut Known,
        names: &Names,
        config: &Config,
    ) -> Option<&'a mut Batch> {
        // A shared message reaches to the end of the log.
        if replica.log.sendable_end_holding(self.held) < replica.log.sendable_end() {
            return None;
        }
        let batch = replica.next_batch(self.cursor, config.max_frame);
        if !names.are_defined(&batch.names) || !known.pushes(&batch.events) {
            return None;
        }
        self.cursor = batch.end;
        Some(batch)
    }

    /// Appends the parts that the peer lacks of the deltas from the cursor on.
    fn resume<T: Replicated>(
        &mut self,
        replica: &mut Replica<T>,
        known: &mut Known,
        (bytes, names): (&mut Vec<u8>, &mut Names),
        link_state: &mut LinkState,
    ) {
        let (mut batch, end) = (Batch::default(), replica.log.sendable_end_holding(self.held));
        batch.bytes = core::mem::take(bytes);
        while self.cursor < end
            && let Some((entry, name_table)) = replica.log.get_with_name_table(self.cursor)
            && entry.fits(batch.bytes.len(), link_state.config.max_frame)
        {
            let lacking = known.lacking(&entry.events);
            if lacking == entry.events {
                batch.add(entry, name_table);
            } else if !lacking.is_empty() {
                // The peer has a part of this delta from elsewhere. Splitting it requires decoding
                // it, which is rare.
                let has = entry.events.difference(&lacking);
                let part = replica.part_for(self.cursor, &has);
                part.iter().for_each(|part| batch.add(part, replica.name_table()));
            }
            self.cursor += 1;
        }
        known.sends(&batch.events);
        *bytes = batch.bytes;
        names.uses(&batch.names);
        link_state.stats.deltas += batch.deltas;
        link_state.stats.events += batch.count;
        if batch.deltas > 0 {
            link_state.reached = link_state.reached.max(self.cursor);
        }
    }

    /// Returns to the beginning of the log, and checks whether it has everything that the peer
    /// lacks. Returns false if the peer must wait.
    fn begin<T: Replicated>(
        &mut self,
        replica: &Replica<T>,
        known: &Known,
        with_events: bool,
        now: u64,
        link_state: &mut LinkState,
    ) -> bool {
        let (first, end) = replica.log.span();
        if self.look == Look::Again {
            // A peer that has lost sent events waits, and so do later events, because they are sent
            // in order.
            if !link_state.rate_limit.is_open(now, link_state.config.max_work_rate) {
                return false;
            }
            link_state.rate_limit.charge(AGAIN * (end - first), now);
            self.reach = Reach::Within;
        }
        (self.look, self.jumps, self.cursor) = (Look::On, replica.jumps, first);
        let work = replica.version().interval_count() as u64 + (end - first) / 8;
        link_state.rate_limit.charge(work.saturating_sub(super::FREE), now);
        if with_events && replica.reaches(&known.expected_version()) {
            self.reach = Reach::Within;
        } else if self.reach == Reach::Within {
            // A peer that does not know what it lacks would not ask for it.
            link_state.reported.set_due();
            self.reach = Reach::Beyond;
        }
        true
    }
}
