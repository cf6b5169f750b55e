//! The events that each side is known to have.

use crate::causality::Version;
use crate::codec::{DecodeError, DecodeErrorKind};
use crate::replica::{Replica, Replicated};
use crate::sync::fingerprint::Fingerprint;
use crate::sync::{Config, LinkError};

/// The number of times in a row that a peer may report a version with a wrong fingerprint.
const MAX_MISUNDERSTANDINGS: u32 = 3;

/// The events that the peer has reported, and those that were sent to it. A sent event is recorded
/// once; the two sets are compared when the peer reports.
#[derive(Debug)]
pub(super) struct Known {
    /// The peer's version, as it last reported it, and the events that it has sent since.
    peer_version: Version,
    /// The fingerprint of `peer_version` without `unprinted`, the events that the peer has sent
    /// since its last report.
    print: Fingerprint,
    unprinted: Version,
    /// The events that were sent to the peer and that it has not reported.
    sent: Version,
    /// The number of reports in a row with a wrong fingerprint.
    misunderstandings: u32,
}

/// A replica's report of its version.
#[derive(Debug)]
pub(crate) struct Report {
    /// The events that the peer does not know about.
    pub(crate) new_events: Version,
    /// True if these are all events, so earlier reports are void.
    pub(crate) is_whole: bool,
    /// The fingerprint of the whole version.
    pub(crate) print: u64,
}

/// The consequences of a peer's report.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ReportOutcome {
    /// The peer has not received or has refused events that were sent to it.
    pub(super) lacks_more: bool,
    /// The fingerprint does not match, so the peer must report its version from the beginning.
    pub(super) is_misunderstood: bool,
}

impl Known {
    /// Creates the record of a peer that has not reported anything. `session` is its
    /// session number.
    pub(super) fn nothing(session: u32) -> Self {
        Known {
            peer_version: Version::new(),
            print: Fingerprint::new(session),
            unprinted: Version::new(),
            sent: Version::new(),
            misunderstandings: 0,
        }
    }

    /// Creates the record of a peer that has shown this version in its handshake.
    pub(super) fn equal(version: &Version, session: u32) -> Self {
        Known {
            peer_version: version.clone(),
            print: Fingerprint::of(version, session),
            ..Known::nothing(session)
        }
    }

    pub(super) fn peer_version(&self) -> &Version {
        &self.peer_version
    }

    /// Returns true if the peer's last report had the right fingerprint. Otherwise `peer_version`
    /// lacks events, so the peer has acknowledged others without them.
    pub(super) fn is_understood(&self) -> bool {
        self.misunderstandings == 0
    }

    /// Returns the events that were sent to the peer since its last report, and earlier ones that
    /// it lacks.
    pub(super) fn sent(&self) -> &Version {
        &self.sent
    }

    /// Records that the peer accepts none of the events that were sent to it. Returns true if there
    /// were any.
    pub(super) fn forget_sent(&mut self) -> bool {
        !core::mem::take(&mut self.sent).is_empty()
    }

    /// Returns the peer's version once all events that were sent to it have arrived.
    pub(super) fn expected_version(&self) -> Version {
        let mut expected_version = self.peer_version.clone();
        expected_version.union(&self.sent);
        expected_version
    }

    /// Returns those of these events that the peer will lack once everything that was sent to it
    /// has arrived.
    pub(super) fn lacking(&self, events: &Version) -> Version {
        let mut lacking = events.difference(&self.peer_version);
        lacking.subtract(&self.sent);
        lacking
    }

    /// Returns the number of version intervals that it holds.
    pub(super) fn intervals(&self) -> usize {
        self.peer_version.interval_count() + self.unprinted.interval_count() + self.sent.interval_count()
    }

    /// Handles a report of the peer. `is_idle` is true if everything that was sent to it has
    /// arrived.
    pub(super) fn handle_report(
        &mut self,
        Report { new_events, is_whole, print }: Report,
        is_idle: bool,
        config: &Config,
    ) -> Result<ReportOutcome, LinkError> {
        if is_whole {
            (self.peer_version, self.unprinted) = (Version::new(), Version::new());
            self.print.clear();
        }
        self.has(&new_events, config)?;
        // Only what is new since the last report is compared with the sent events: there may be
        // many of them, and a report may have ten bytes.
        let unprinted = core::mem::take(&mut self.unprinted);
        self.print.add(&unprinted);
        self.sent.subtract(&unprinted);
        let mut outcome = ReportOutcome::default();
        if self.print.short() == print {
            self.misunderstandings = 0;
        } else {
            self.misunderstandings += 1;
            // A whole version does not depend on earlier reports, so a wrong fingerprint cannot be
            // a misunderstanding.
            if is_whole || self.misunderstandings > MAX_MISUNDERSTANDINGS {
                return Err(LinkError::Protocol("a version has another's fingerprint"));
            }
            outcome.is_misunderstood = true;
        }
        // Everything that was sent has arrived, so a peer that does not report it has refused or
        // lost it.
        if is_idle && !self.sent.is_empty() && !outcome.is_misunderstood {
            let mut lacking = core::mem::take(&mut self.sent);
            lacking.subtract(&self.peer_version);
            outcome.lacks_more = !lacking.is_empty();
        }
        Ok(outcome)
    }

    /// Records events that the peer has, because it has reported or sent them.
    pub(super) fn has(&mut self, events: &Version, config: &Config) -> Result<(), LinkError> {
        let new_events = events.difference(&self.peer_version);
        self.unprinted.union(&new_events);
        self.peer_version.union(&new_events);
        // Each interval was paid for by its bytes, but the bytes are gone and the interval stays.
        if self.intervals() > config.intervals {
            return Err(DecodeError { at: 0, kind: DecodeErrorKind::Limit("intervals") }.into());
        }
        Ok(())
    }

    /// Records events that are being sent to the peer, if it is known to have none of them.
    #[inline]
    pub(super) fn pushes(&mut self, events: &Version) -> bool {
        // A peer that has not reported the previous event has not reported these either. If it has
        // them after all, because they arrived in another order, it receives them twice.
        self.sent.append(events) || self.pushes_any(events)
    }

    fn pushes_any(&mut self, events: &Version) -> bool {
        let is_new = !self.peer_version.intersects(events) && !self.sent.intersects(events);
        if is_new {
            self.sent.union(events);
        }
        is_new
    }

    /// Records events that are being sent to the peer. It may have some of them.
    pub(super) fn sends(&mut self, events: &Version) {
        self.sent.union(&events.difference(&self.peer_version));
    }
}

/// The version and the horizon that this side has reported to the peer.
#[derive(Debug, Default)]
pub(super) struct Reported {
    /// This replica's version, as the peer knows it.
    version: Version,
    /// This replica's horizon, as the peer knows it.
    horizon: Version,
    /// True if the next frame must report the version.
    is_due: bool,
    /// True if the peer's record is wrong, so the version must be reported from the beginning once
    /// the peer's rate limit permits it.
    must_repeat: bool,
    /// True if the version was just reported; the horizon follows it.
    was_version: bool,
    /// The number of the replica's changes at the last report, and the fingerprint of the version.
    last: Option<(u64, u64)>,
}

impl Reported {
    /// Creates the record of a peer that is known, from its handshake, to have this version.
    pub(super) fn equal(version: Version) -> Self {
        Reported { version, ..Reported::default() }
    }

    pub(super) fn version(&self) -> &Version {
        &self.version
    }

    pub(super) fn intervals(&self) -> usize {
        self.version.interval_count() + self.horizon.interval_count()
    }

    pub(super) fn is_due(&self) -> bool {
        self.is_due || self.must_repeat
    }

    /// Returns true if the version may be reported now.
    pub(super) fn is_now_due(&self) -> bool {
        self.is_due
    }

    /// Returns true if something must be reported: a version, or the horizon after it.
    pub(super) fn has_pending(&self) -> bool {
        self.is_due || self.must_repeat || self.was_version
    }

    pub(super) fn set_due(&mut self) {
        self.is_due = true;
    }

    /// Records that the peer's record is wrong, so the version must be reported from the beginning.
    pub(super) fn set_repeat(&mut self) {
        self.must_repeat = true;
    }

    pub(super) fn must_repeat(&self) -> bool {
        self.must_repeat
    }

    /// Reports the version from the beginning next.
    pub(super) fn repeat(&mut self) {
        (self.version, self.is_due, self.must_repeat, self.last) = (Version::new(), true, false, None);
    }

    /// Returns a report of the replica's version. `session` is this side's session number. `O(1)`
    /// if nothing has changed since the last one.
    pub(super) fn report<T: Replicated>(&mut self, replica: &Replica<T>, session: u32) -> Report {
        self.is_due = false;
        // Without a change there is nothing to hash again, and an idle link reports often.
        if let Some((_, print)) = self.last.filter(|(changes, _)| *changes == replica.changes()) {
            return Report { new_events: Version::new(), is_whole: false, print };
        }
        let version = replica.version();
        let (new_events, is_whole) = (version.difference(&self.version), self.version.is_empty());
        let print = Fingerprint::of(version, session).short();
        self.version = version.clone();
        self.was_version = true;
        // A peer without a report gets all events the next time.
        self.last = (!version.is_empty()).then(|| (replica.changes(), print));
        Report { new_events, is_whole, print }
    }

    /// Reports the version once more if the replica has changed before its horizon was reported.
    /// The present horizon may depend on events that are not in the reported version.
    pub(super) fn renew<T: Replicated>(&mut self, replica: &Replica<T>) {
        let reported = self.last.map_or(0, |(changes, _)| changes);
        if self.was_version && reported != replica.changes() && !replica.version().is_empty() {
            (self.was_version, self.is_due) = (false, true);
        }
    }

    /// Returns the horizon of the version that was just reported, if the peer does not know it.
    pub(super) fn report_settled(&mut self, horizon: impl FnOnce() -> Version) -> Option<Version> {
        if !core::mem::take(&mut self.was_version) {
            return None;
        }
        let horizon = horizon();
        (self.horizon != horizon).then(|| {
            self.horizon = horizon.clone();
            horizon
        })
    }

    /// Records events that were sent to the peer, which so learns that this side has them.
    pub(super) fn sent(&mut self, events: &Version) {
        self.version.union(events);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Counter, Dot, Replica, ReplicaId};

    fn events(counters: core::ops::RangeInclusive<u64>) -> Version {
        counters.map(|counter| Dot::new(ReplicaId::from_u128(1), counter).unwrap()).collect()
    }

    fn report(new_events: Version, is_whole: bool, print: u64) -> Report {
        Report { new_events, is_whole, print }
    }

    fn print(counters: core::ops::RangeInclusive<u64>) -> u64 {
        Fingerprint::of(&events(counters), 5).short()
    }

    #[test]
    fn events_that_were_sent_and_are_not_reported_are_lacking() {
        let (mut known, config) = (Known::nothing(5), Config::default());
        known.sends(&events(1..=4));
        // They may still be in flight.
        let outcome = known.handle_report(report(events(1..=2), true, print(1..=2)), false, &config).unwrap();
        assert_eq!(outcome, ReportOutcome::default());
        assert_eq!(known.expected_version(), events(1..=4));
        let outcome = known.handle_report(report(events(3..=3), false, print(1..=3)), true, &config).unwrap();
        assert!(outcome.lacks_more);
        assert_eq!((known.peer_version(), known.expected_version()), (&events(1..=3), events(1..=3)));
    }

    #[test]
    fn an_unchanged_version_is_reported_by_its_fingerprint() {
        let writer = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        let (mut replica, mut reported) = (writer, Reported::default());
        replica.edit_at(0, |count| count.add(1));
        let report = |reported: &mut Reported, replica: &Replica<_>| {
            let Report { new_events, is_whole, print } = reported.report(replica, 5);
            (new_events.dot_count(), is_whole, print)
        };
        assert_eq!(report(&mut reported, &replica), (1, true, print(1..=1)));
        assert_eq!(report(&mut reported, &replica), (0, false, print(1..=1)));
        replica.edit_at(0, |count| count.add(1));
        assert_eq!(report(&mut reported, &replica), (1, false, print(1..=2)));
        reported.repeat();
        assert_eq!(report(&mut reported, &replica), (2, true, print(1..=2)));
    }

    #[test]
    fn a_fingerprint_that_stays_wrong_is_refused() {
        let (mut known, config) = (Known::nothing(5), Config::default());
        assert!(known.handle_report(report(events(1..=2), true, 7), true, &config).is_err());
        let mut known = Known::nothing(5);
        for _ in 0..MAX_MISUNDERSTANDINGS {
            assert!(
                known.handle_report(report(events(1..=2), false, 7), true, &config).unwrap().is_misunderstood
            );
        }
        assert!(known.handle_report(report(events(1..=2), false, 7), true, &config).is_err());
    }

    #[test]
    fn the_reported_intervals_of_a_peer_are_bounded() {
        let (mut known, mut config) = (Known::nothing(5), Config::default());
        config.intervals = 100;
        let gaps = |from: u64| (from..from + 20).map(|n| Dot::new(ReplicaId::from_u128(1), 2 * n).unwrap());
        known.has(&gaps(1).collect(), &config).unwrap();
        assert!((1..10).any(|n| known.has(&gaps(100 * n).collect(), &config).is_err()));
        assert!(known.intervals() <= 140);
        for (limit, is_allowed) in [(80, true), (79, false)] {
            (known, config.intervals) = (Known::nothing(5), limit);
            known.has(&gaps(1).collect(), &Config::default()).unwrap();
            assert_eq!(known.has(&gaps(100).collect(), &config).is_ok(), is_allowed);
            assert_eq!(known.intervals(), 80);
        }
    }

    #[test]
    fn events_are_pushed_to_a_peer_that_is_not_known_to_have_them() {
        let (mut known, config) = (Known::nothing(5), Config::default());
        known.has(&events(1..=2), &config).unwrap();
        assert!(!known.pushes(&events(2..=2)), "the peer has it");
        assert!(known.pushes(&events(4..=4)) && known.pushes(&events(5..=5)) && known.pushes(&events(7..=7)));
        assert!(!known.pushes(&events(4..=5)), "they are on their way");
        let mut sent = events(4..=5);
        sent.union(&events(7..=7));
        assert_eq!(*known.sent(), sent);
        assert_eq!(
            known.lacking(&events(1..=8)).dots().map(|dot| dot.counter()).collect::<Vec<_>>(),
            [3, 6, 8]
        );
    }

    /// The peer would settle events although it lacks concurrent ones.
    #[test]
    fn a_horizon_of_a_later_version_follows_that() {
        let mut replica = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        for is_first in [true, false] {
            let mut reported = Reported::default();
            reported.report(&replica, 5);
            reported.renew(&replica);
            assert!(!reported.is_now_due(), "nothing has changed");
            replica.edit_at(0, |count| count.add(1));
            replica.settle(&replica.version().clone());
            reported.renew(&replica);
            assert_eq!(
                (reported.is_now_due(), reported.report_settled(Version::new)),
                (true, None),
                "{is_first}"
            );
            reported.report(&replica, 5);
            reported.renew(&replica);
            assert!(!reported.is_now_due());
            assert!(reported.report_settled(|| replica.state().horizon().clone()).is_some());
        }
    }

    #[test]
    fn a_horizon_follows_the_version_that_was_just_reported() {
        let mut replica = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        let mut reported = Reported::default();
        assert!(
            [(); 2].iter().all(|()| reported.report(&replica, 5).is_whole),
            "a peer without a version gets all of it"
        );
        assert_eq!(reported.report_settled(Version::new), None);
        replica.edit_at(0, |count| count.add(1));
        reported.report(&replica, 5);
        assert!(reported.has_pending());
        assert_eq!(reported.report_settled(|| events(1..=1)), Some(events(1..=1)));
        assert!(!reported.has_pending());
        assert_eq!(reported.report_settled(|| events(1..=2)), None, "no version was reported");
        assert_eq!(reported.intervals(), 2);
        replica.edit_at(0, |count| count.add(1));
        reported.report(&replica, 5);
        assert_eq!(reported.report_settled(|| events(1..=1)), None, "the peer knows it");
        reported.set_repeat();
        assert!(
            reported.must_repeat() && reported.is_due() && reported.has_pending() && !reported.is_now_due()
        );
    }

    #[test]
    fn events_that_were_sent_are_not_reported() {
        let mut replica = Replica::<Counter>::with_id(ReplicaId::from_u128(1));
        replica.edit_at(0, |count| count.add(1));
        let mut reported = Reported::equal(replica.version().clone());
        let sent = replica.edit_at(0, |count| count.add(1)).delta;
        reported.sent(sent.events());
        replica.edit_at(0, |count| count.add(1));
        let report = reported.report(&replica, 5);
        assert_eq!((report.new_events, report.is_whole), (events(3..=3), false));
    }
}
