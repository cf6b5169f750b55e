//! Fragments in flight: sent, and not yet acknowledged.
//!
//! ```text
//! first                                          next
//! [ in flight | arrived | in flight | in flight ]        fragments leave at the front, once that has arrived
//! ```

use alloc::collections::VecDeque;

use super::outgoing::Fragment;
use crate::sync::Config;

/// The maximum number of fragments in flight. It bounds every walk over them.
pub(super) const MAX_FLIGHTS: usize = 64;
/// The number of later fragments that must arrive before an earlier one counts as lost.
const LOST_AFTER: u32 = 3;

#[derive(Debug)]
pub(super) struct Window {
    flights: VecDeque<Flight>,
    /// The number of fragments in flight on an ordered transport. They are never retransmitted, so
    /// none is kept.
    carried: usize,
    /// The number of the first fragment.
    first: u64,
    /// The bytes of these fragments, including those that have arrived after a missing one.
    bytes: usize,
    /// The bytes of all earlier fragments.
    arrived: usize,
    /// The time when the first fragment was sent, or became the first.
    since: u64,
}

#[derive(Debug)]
struct Flight {
    bytes: Fragment,
    is_last: bool,
    /// The times of the first and the latest transmission.
    first_sent: u64,
    sent: u64,
    tries: u32,
    has_arrived: bool,
    /// The number of later fragments that have arrived in their first transmission.
    passed: u32,
}

/// The inputs of the retransmission backoff.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The time that an acknowledgement may take.
    pub(super) stall_timeout: u64,
    /// The start of the peer's silence, if it is long.
    pub(super) silent_since: Option<u64>,
}

impl Pace {
    /// Returns the number of fragments that may be retransmitted: one at a time to a silent peer.
    fn among(self, flights: &VecDeque<Flight>) -> usize {
        if self.silent_since.is_some() { 1 } else { flights.len() }
    }

    /// Returns the time for the next retransmission. For a peer that responds the wait doubles each
    /// time, up to four times, since its network loses many frames. For a silent one it grows with
    /// the silence, and ends with it.
    fn again_at(self, flight: &Flight, config: &Config) -> u64 {
        let wait = match self.silent_since {
            None => self.stall_timeout.saturating_mul(1 << (flight.tries - 1).min(2)),
            // After an outage, the wait is in proportion to it: short ones end soon, and long ones
            // cost little.
            Some(since) => (flight.sent.saturating_sub(since) / 2).max(self.stall_timeout),
        };
        flight.sent.saturating_add(wait.min(config.retry_at_most.max(config.retry)))
    }
}

/// The result of an acknowledgement.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct AckOutcome {
    /// The round trip, if these fragments arrived in their first transmission.
    pub(super) round_trip: Option<u64>,
    /// The first fragment has arrived.
    pub(super) has_moved: bool,
    /// The peer expects a fragment that is no longer held here, because a forged or damaged
    /// acknowledgement has removed it.
    pub(super) is_stuck: bool,
}

impl Default for Window {
    fn default() -> Self {
        Window { flights: VecDeque::new(), carried: 0, first: 1, bytes: 0, arrived: 0, since: 0 }
    }
}

impl Window {
    pub(super) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Returns the time since which the first fragment waits for an acknowledgement.
    pub(super) fn waits_since(&self) -> Option<u64> {
        (!self.is_empty()).then_some(self.since)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if a part of a shared message is in flight.
    pub(super) fn keeps_shared(&self) -> bool {
        self.flights.iter().any(|flight| matches!(flight.bytes, Fragment::Shared(..)))
    }

    /// Returns true if another fragment may be sent. The window opens as the peer reads: a peer
    /// that reads nothing gets two frames.
    #[inline]
    pub(super) fn has_room(&self, config: &Config) -> bool {
        let open = config.max_frame.saturating_mul(2).saturating_add(self.arrived);
        self.bytes < config.window.min(open) && self.flights.len().max(self.carried) < MAX_FLIGHTS
    }

    /// Returns the number of the next fragment.
    pub(super) fn next(&self) -> u64 {
        self.first + self.flights.len() as u64
    }

    /// Records a fragment that an ordered transport delivers.
    #[inline]
    pub(super) fn carry(&mut self, len: usize, now: u64) {
        self.add(len, now);
        self.carried += 1;
    }

    /// Handles an acknowledgement on an ordered transport: the fragments before `acknowledged` have
    /// arrived. Returns `None` if some of them were never sent. The lengths are not kept, so each
    /// fragment counts as the mean. That suffices, since the transport holds the bytes in flight
    /// and not this side.
    pub(super) fn has_carried(&mut self, acknowledged: u64, now: u64) -> Option<AckOutcome> {
        let gone = usize::try_from(acknowledged.checked_sub(self.first)?).ok()?;
        let left = self.carried.checked_sub(gone)?;
        if gone == 0 {
            return Some(AckOutcome::default());
        }
        // The lengths are not kept, so each fragment counts as the mean.
        let bytes = self.bytes / self.carried * left;
        self.arrived = self.arrived.saturating_add(self.bytes - bytes);
        (self.first, self.carried, self.bytes) = (acknowledged, left, bytes);
        let since = core::mem::replace(&mut self.since, now);
        Some(AckOutcome {
            round_trip: Some(now.saturating_sub(since).max(1)),
            has_moved: true,
            ..AckOutcome::default()
        })
    }

    #[inline]
    fn add(&mut self, len: usize, now: u64) {
        if self.is_empty() {
            self.since = now;
        }
        self.bytes += len;
    }

    /// Records a fragment that is sent, and keeps it for retransmission.
    pub(super) fn push(&mut self, bytes: Fragment, is_last: bool, now: u64) {
        self.add(bytes.len(), now);
        self.flights.push_back(Flight {
            bytes,
            is_last,
            first_sent: now,
            sent: now,
            tries: 1,
            has_arrived: false,
            passed: 0,
        });
    }

    /// Handles an acknowledgement: the peer expects `acknowledged` next, and has the later ones
    /// that have a bit in `later`. Returns `None` if such a fragment was never sent.
    pub(super) fn acknowledge(&mut self, acknowledged: u64, later: u64, now: u64) -> Option<AckOutcome> {
        if acknowledged > self.next() {
            return None;
        }
        let mut outcome = AckOutcome::default();
        let gone = usize::try_from(acknowledged.saturating_sub(self.first)).unwrap_or(usize::MAX);
        for flight in self.flights.iter_mut().take(gone) {
            flight.arrive(now, &mut outcome);
        }
        if later != 0 {
            self.arrive_later(acknowledged, later, now, &mut outcome);
        }
        while let Some(flight) = self.flights.pop_front_if(|flight| flight.has_arrived) {
            let len = flight.bytes.len();
            self.first += 1;
            self.bytes -= len;
            self.arrived = self.arrived.saturating_add(len);
            (outcome.has_moved, self.since) = (true, now);
        }
        Some(outcome)
    }

    /// Records fragments that arrived after a missing one. They stay in the window, since they fill
    /// the peer's until the missing one arrives.
    fn arrive_later(&mut self, acknowledged: u64, later: u64, now: u64, outcome: &mut AckOutcome) {
        let (first, mut arrived) = (self.first, 0);
        // The walk begins at the last fragment, so `arrived` counts those after the present one.
        let flights = self.flights.iter_mut().enumerate().rev();
        for (at, flight) in flights.filter(|(_, flight)| !flight.has_arrived) {
            let bit = (first + at as u64).checked_sub(acknowledged + 1);
            if bit.is_some_and(|bit| bit < 64 && later >> bit & 1 == 1) {
                flight.arrive(now, outcome);
                // A late frame acknowledges nothing that later ones have not acknowledged.
                outcome.is_stuck |= acknowledged < first;
                // A retransmitted fragment may have arrived in its first transmission, or not.
                arrived += u32::from(flight.tries == 1);
            } else {
                flight.passed = flight.passed.saturating_add(arrived);
            }
        }
    }

    /// Returns a fragment that is to be retransmitted, and records the transmission: its number,
    /// its bytes, and whether it is the last of its message.
    pub(super) fn repeat(&mut self, now: u64, pace: Pace, config: &Config) -> Option<(u64, &[u8], bool)> {
        let among = pace.among(&self.flights);
        let is_due = |flight: &Flight| flight.is_overtaken() || now >= pace.again_at(flight, config);
        let at = self.flights.iter().take(among).position(|flight| !flight.has_arrived && is_due(flight))?;
        let flight = &mut self.flights[at];
        (flight.sent, flight.tries) = (now, flight.tries.saturating_add(1));
        Some((self.first + at as u64, &flight.bytes, flight.is_last))
    }

    /// Returns the time of the next retransmission.
    pub(super) fn timeout(&self, pace: Pace, config: &Config) -> Option<u64> {
        let among = pace.among(&self.flights);
        let open = self.flights.iter().take(among).filter(|flight| !flight.has_arrived);
        open.map(|flight| pace.again_at(flight, config)).min()
    }
}

impl Flight {
    /// Records its arrival, and the time since its first transmission.
    #[inline]
    fn arrive(&mut self, now: u64, outcome: &mut AckOutcome) {
        if !core::mem::replace(&mut self.has_arrived, true) {
            let took = now.saturating_sub(self.first_sent).max(1);
            // The fragment that was sent last has waited least for the acknowledgement.
            outcome.round_trip = Some(outcome.round_trip.map_or(took, |before| before.min(took)));
        }
    }

    /// True only once, so a second retransmission waits for its time whatever is acknowledged.
    fn is_overtaken(&self) -> bool {
        self.tries == 1 && self.passed >= LOST_AFTER
    }
}
