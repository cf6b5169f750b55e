//! Rate limits on what one peer may cause here: the work beyond reading its bytes, and the replica
//! ids that it brings. Both bounds outlast a conversation, since a hostile peer would otherwise
//! begin another one.

use super::LinkState;
use crate::causality::{ReplicaId, Version};
use crate::codec::{DecodeError, DecodeErrorKind};
use crate::replica::{Replica, Replicated};
use crate::sync::LinkError;

/// The work that a peer may cause here beyond reading its own bytes: visiting facts, versions and
/// logs.
///
/// Requests of an honest peer are rare and large. So a request is served, however much it costs, if
/// nothing is owed for earlier ones. Its cost is then owed until enough time has passed.
#[derive(Clone, Debug, Default)]
pub(super) struct RateLimit {
    /// The debt, in thousandths.
    owed: u64,
    /// The time up to which the debt is reduced.
    at: u64,
}

impl RateLimit {
    /// Returns true if the peer may ask for something. `rate` is the work that is paid for in a
    /// second.
    pub(super) fn is_open(&mut self, now: u64, rate: u64) -> bool {
        self.owed = self.owed.saturating_sub(now.saturating_sub(self.at).saturating_mul(rate));
        self.at = now;
        self.owed == 0
    }

    pub(super) fn charge(&mut self, work: u64, now: u64) {
        // Time that has passed without a debt does not pay for later work.
        if self.owed == 0 {
            self.at = now;
        }
        self.owed = self.owed.saturating_add(work.saturating_mul(1_000));
    }

    /// Returns the time when the peer may ask again; `None` if it may now.
    pub(super) fn opens_at(&self, rate: u64) -> Option<u64> {
        let wait = self.owed.div_ceil(rate.max(1));
        (self.owed > 0).then(|| self.at.saturating_add(wait))
    }
}

/// The number of unknown replica ids that the peer has brought. Ids stay in the state forever, so a
/// peer may bring [`Config::max_new_ids`](crate::sync::Config::max_new_ids) of them at once, and as
/// many again in each hour.
#[derive(Clone, Debug, Default)]
pub(super) struct Introductions {
    made: usize,
    /// The time when the first ones came or were refused.
    since: Option<u64>,
    /// The time when the peer may bring what was last refused.
    refused_until: u64,
}

impl Introductions {
    const HOUR: u64 = 3_600_000;

    /// Returns true if the peer may bring this many more now.
    pub(super) fn allow(&mut self, more: usize, names: usize, now: u64) -> bool {
        if more == 0 {
            return true;
        }
        let since = *self.since.get_or_insert(now);
        // The first `names` ids are free. Each one after these takes its share of an hour.
        let beyond = (self.made.saturating_add(more) as u64).saturating_sub(names as u64);
        let wait = beyond.saturating_mul(Self::HOUR).div_ceil((names as u64).max(1));
        let at = since.saturating_add(wait);
        if now < at {
            self.refused_until = at;
        }
        now >= at
    }

    pub(super) fn make(&mut self, more: usize) {
        self.made += more;
    }

    /// Returns the time when the peer may bring what was last refused.
    pub(super) fn refused_until(&self) -> u64 {
        self.refused_until
    }
}

impl LinkState {
    /// Returns true if a scan or a long message may be held for the peer. Otherwise the peer waits.
    pub(super) fn finds_room<T: Replicated>(&mut self, replica: &mut Replica<T>, now: u64) -> bool {
        let has_room = replica.shared.cache.has_room(now, &self.config);
        self.waits_for_room = (!has_room).then_some(now);
        has_room
    }

    /// Checks that the peer's earlier events have not caused too much work. Concurrent moves come
    /// in bursts, so the peer may owe the work of ten seconds.
    pub(super) fn check_work(&mut self, now: u64) -> Result<(), LinkError> {
        let rate = self.config.max_work_rate;
        let may_bring = self.applying.is_open(now, rate)
            || self.applying.opens_at(rate).is_none_or(|at| at.saturating_sub(now) <= 10_000);
        if may_bring { Ok(()) } else { Err(LinkError::TooMuchWork) }
    }

    /// Checks that this many version intervals may be held beside those of both sides.
    pub(super) fn check_intervals(&self, intervals: usize) -> Result<(), LinkError> {
        if intervals > self.config.intervals {
            return Err(DecodeError { at: 0, kind: DecodeErrorKind::Limit("intervals") }.into());
        }
        Ok(())
    }

    /// Checks events of replicas that may be unknown here, or that follow a gap, and returns how
    /// many intervals they add to the version, to be [counted](Introductions::make) once the
    /// events are applied. Ids stay forever, and so do gaps if no replica has the events in
    /// between. So their number is bounded, unless the peer is authenticated, or this replica is
    /// empty and begins with the peer's state.
    pub(super) fn introduce<T: Replicated>(
        &mut self,
        replica: &Replica<T>,
        events: &Version,
        now: u64,
    ) -> Result<usize, LinkError> {
        if replica.version().is_empty() || self.peer.is_authenticated() {
            return Ok(0);
        }
        let version = replica.version();
        let has = |id, counter| version.has_run(id, counter, counter);
        // An event that follows known ones extends their interval, and takes no more memory.
        let is_apart = |(id, first, _): &(ReplicaId, u64, u64)| {
            version.last(*id) == 0 || *first > 1 && !has(*id, first - 1) && !has(*id, *first)
        };
        let added = events.intervals().filter(is_apart).count();
        let may_bring = self.introductions.allow(added, self.config.max_new_ids, now);
        if may_bring { Ok(added) } else { Err(LinkError::TooManyNames) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_names_may_come_with_each_hour_as_at_once() {
        let (mut introductions, hour) = (Introductions::default(), Introductions::HOUR);
        assert!(introductions.allow(100, 100, 50));
        assert_eq!(introductions.refused_until(), 0);
        introductions.make(100);
        assert!(!introductions.allow(1, 100, 50) && introductions.allow(0, 100, 50));
        assert_eq!(introductions.refused_until(), 50 + hour / 100);
        assert!(!introductions.allow(250, 100, 50));
        assert_eq!(introductions.refused_until(), 50 + 2 * hour + hour / 2);
        assert!(!introductions.allow(250, 100, 49 + 2 * hour + hour / 2));
        assert!(introductions.allow(250, 100, 50 + 2 * hour + hour / 2));
        introductions.make(250);
        assert!(!introductions.allow(1, 100, 50 + 2 * hour + hour / 2), "nothing is left");
    }

    #[test]
    fn the_first_request_is_free_and_the_next_waits_for_it() {
        let (mut rate_limit, rate) = (RateLimit::default(), 100);
        assert!(rate_limit.is_open(5_000, rate));
        rate_limit.charge(1_000, 5_000);
        assert!(!rate_limit.is_open(5_001, rate));
        assert_eq!(rate_limit.opens_at(rate), Some(15_000));
        assert!(!rate_limit.is_open(14_999, rate));
        assert!(rate_limit.is_open(15_000, rate));
        assert_eq!(rate_limit.opens_at(rate), None);
    }

    #[test]
    fn asking_whether_it_is_open_does_not_delay_it() {
        let mut rate_limit = RateLimit::default();
        rate_limit.charge(10, 0);
        let opens = (1..1_000).find(|now| rate_limit.is_open(*now, 100));
        assert_eq!(opens, Some(100));
    }
}
