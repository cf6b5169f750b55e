//! The time of a node. Deadlines, timestamps and the visibility of keys use it.
//!
//! It runs on the monotonic clock, and moves only as far as a majority of the members' system clocks
//! are all ahead of it, or all behind it. So one wrong clock moves no node's time, not even that of its
//! own node. With JetStream, the clock of JetStream stands for the majority.

use std::collections::BTreeMap;

use crate::keyspace::members::NodeId;

/// The time for which the reading of a peer's clock counts, in milliseconds.
const MAX_READING_AGE: u64 = 3_000;

/// The bounds of another clock, as offsets from the monotonic one. It was read at some moment between
/// a request and its answer, so a slow network widens the bounds and does not shift them.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    earliest: i64,
    latest: i64,
    received: u64,
}

impl Reading {
    pub(crate) fn new(time: u64, sent: u64, received: u64) -> Self {
        let offset = |moment: u64| time.cast_signed().saturating_sub(moment.cast_signed());
        // All times are rounded to milliseconds.
        Reading {
            earliest: offset(received).saturating_sub(1),
            latest: offset(sent.min(received)).saturating_add(1),
            received,
        }
    }
}

#[derive(Default)]
pub(crate) struct Clock {
    /// The time less the monotonic clock, in milliseconds.
    offset: i64,
    peers: BTreeMap<NodeId, Reading>,
}

impl Clock {
    /// Creates a clock that shows `time` when the monotonic clock shows 0.
    pub(crate) fn new(time: u64) -> Self {
        Clock { offset: time.cast_signed(), peers: BTreeMap::new() }
    }

    /// Returns the time in milliseconds since the Unix epoch.
    pub(crate) fn at(&self, monotonic: u64) -> u64 {
        monotonic.saturating_add_signed(self.offset)
    }

    pub(crate) fn handle_reading(&mut self, peer: NodeId, reading: Reading) {
        self.peers.insert(peer, reading);
    }

    /// Follows the clocks of this node and its peers, if they are a majority of `members`.
    pub(crate) fn follow_majority(&mut self, own: Reading, members: usize) {
        self.peers.retain(|_, reading| reading.received + MAX_READING_AGE >= own.received);
        let readings: Vec<Reading> = self.peers.values().copied().chain([own]).collect();
        let majority = members.max(readings.len()) / 2 + 1;
        if readings.len() >= majority {
            let (mut earliest, mut latest): (Vec<_>, Vec<_>) =
                readings.iter().map(|reading| (reading.earliest, reading.latest)).unzip();
            earliest.sort_unstable();
            latest.sort_unstable();
            self.follow(Reading {
                earliest: earliest[readings.len() - majority],
                latest: latest[majority - 1],
                ..own
            });
        }
    }

    /// Moves the time as little as possible, so that it agrees with a trusted clock.
    pub(crate) fn follow(&mut self, reading: Reading) {
        self.offset = self.offset.max(reading.earliest).min(reading.latest);
    }

    /// Returns the number of clocks that are within some milliseconds of this one.
    pub(crate) fn agreeing(&self, own: Reading, millis: u64) -> usize {
        self.peers.values().chain([&own]).filter(|reading| self.distance(**reading) <= millis).count()
    }

    /// Returns the least number of milliseconds by which another clock differs from this one.
    pub(crate) fn distance(&self, reading: Reading) -> u64 {
        self.offset.abs_diff(self.offset.max(reading.earliest).min(reading.latest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 100_000_000;
    const HOUR: u64 = 3_600_000;

    /// Returns the time of a node that has started at `start`, and has then read some clocks.
    fn time(start: u64, own: u64, peers: &[u64], members: usize) -> u64 {
        let mut clock = Clock::new(start);
        (0..).zip(peers).for_each(|(id, time)| clock.handle_reading(NodeId(id), Reading::new(*time, 0, 0)));
        clock.follow_majority(Reading::new(own, 0, 0), members);
        (clock.at(0) + 5) / 10 * 10
    }

    #[test]
    fn only_a_majority_moves_the_time() {
        assert_eq!(time(NOW, NOW + HOUR, &[], 1), NOW + HOUR, "a node alone follows its clock");
        assert_eq!(time(NOW, NOW + HOUR, &[], 3), NOW);
        assert_eq!(time(NOW, NOW + HOUR, &[NOW], 2), NOW);
        assert_eq!(time(NOW, NOW, &[NOW - HOUR, NOW], 3), NOW);
        assert_eq!(time(NOW + HOUR, NOW + HOUR, &[NOW, NOW], 3), NOW);
        assert_eq!(time(NOW, NOW, &[NOW + HOUR, NOW + 2 * HOUR], 3), NOW + HOUR);
    }

    #[test]
    fn late_answers_do_not_turn_the_time_back() {
        let mut clock = Clock::new(NOW);
        (0..2).for_each(|id| clock.handle_reading(NodeId(id), Reading::new(NOW, 0, HOUR)));
        clock.follow_majority(Reading::new(NOW + HOUR, HOUR, HOUR), 3);
        assert_eq!(clock.at(HOUR), NOW + HOUR);
    }
}
