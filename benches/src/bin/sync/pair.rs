//! Two replicas and the links between them, in memory.

use std::time::Duration;

use rejoin::replica::{LogBounds, Replicated};
use rejoin::sync::{Config, Link, Stats};
use rejoin::{Replica, ReplicaId};
use rejoin_benches::data::mix;

use crate::clock::clock;
use crate::wire::{handle, poll};

pub(crate) const NO_LOG: LogBounds = LogBounds { entries: 0, bytes: 0 };
pub(crate) const ALL_LOG: LogBounds = LogBounds { entries: usize::MAX, bytes: u64::MAX };

/// Returns a replica without a log. Its ids are the same in each run.
pub(crate) fn writer<T: Replicated>(n: u64, state: T::State) -> Replica<T> {
    let drawn = std::sync::atomic::AtomicU64::new(n << 32);
    Replica::with_ids(state, move || {
        let next = drawn.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        ReplicaId::from_u128(u128::from(mix(next)) << 64 | u128::from(mix(!next)))
    })
}

/// Starts the log of a replica, as it does for its first link.
pub(crate) fn logged<T: Replicated>(mut replica: Replica<T>) -> Replica<T> {
    replica.keep_log(LogBounds::default());
    replica
}

/// Returns an empty replica with a log. Its ids are the same in each run.
pub(crate) fn replica<T: Replicated>(n: u64) -> Replica<T> {
    logged(writer(n, T::State::default()))
}

/// Returns settings whose window has room for everything in flight, so that only the trips of the
/// protocol count, and not those that a full window causes.
pub(crate) fn config() -> Config {
    let mut config = Config::default();
    config.window = 1 << 30;
    config
}

/// The cost of bringing two replicas together.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) bytes: u64,
    /// The number of one-way trips until both were equal.
    pub(crate) legs: u64,
    /// The processor time of both.
    pub(crate) time: Duration,
}

pub(crate) struct Meeting {
    pub(crate) cost: Cost,
    pub(crate) frames: u64,
    pub(crate) largest_frame: u64,
    pub(crate) stats: [Stats; 2],
    /// The longest time that one side took for a frame.
    pub(crate) longest: Duration,
}

/// Synchronises two replicas, until neither side has more to send.
pub(crate) fn meet<T: Replicated>(replicas: &mut [Replica<T>; 2], session: u64) -> Meeting {
    let mut links = [1, 2].map(|n| Link::new((mix(session * 2 + n) >> 32) as u32, config()));
    let (mut cost, mut frames, mut largest_frame) = (Cost::default(), 0, 0);
    let (mut legs, mut are_equal) = (0, false);
    let mut longest = Duration::ZERO;
    let start = clock();
    for now in 0.. {
        let mut wire = Vec::new();
        for from in [0, 1] {
            let mut polled = Vec::new();
            poll(&mut links[from], &mut replicas[from], now, &mut polled);
            for frame in polled {
                frames += 1;
                largest_frame = largest_frame.max(frame.len() as u64);
                cost.bytes += frame.len() as u64;
                wire.push((1 - from, frame));
            }
        }
        if wire.is_empty() && (0..2).all(|n| links[n].is_idle(&replicas[n])) {
            break;
        }
        assert!(now < 10_000, "the conversation does not end: {links:?}");
        legs += u64::from(!wire.is_empty());
        for (to, frame) in wire {
            let began = clock();
            handle(&mut links[to], &mut replicas[to], now, &frame);
            longest = longest.max(clock() - began);
        }
        // Acknowledgements follow later, and are not counted as trips.
        if !are_equal && replicas[0].version() == replicas[1].version() {
            (cost.legs, are_equal) = (legs, true);
        }
    }
    cost.time = clock() - start;
    assert!(are_equal);
    Meeting { cost, frames, largest_frame, stats: links.each_ref().map(|link| link.stats()), longest }
}
