//! Long messages over network paths with a limited rate and a queue.

use alloc::collections::VecDeque;

use super::*;

/// One direction of a network path. A frame that finds no room in the queue is lost.
struct Path {
    /// Bytes per millisecond.
    rate: u64,
    queue: u64,
    free_at: u64,
    frames: VecDeque<(u64, Vec<u8>)>,
}

impl Path {
    fn put(&mut self, frame: Vec<u8>, now: u64) {
        let (start, len) = (self.free_at.max(now), frame.len() as u64);
        if (start - now) * self.rate + len <= self.queue {
            self.free_at = start + len.div_ceil(self.rate);
            self.frames.push_back((self.free_at + 20, frame));
        }
    }
}

/// Sends a message that takes 100 seconds at this rate. Returns the seconds that it took, and the
/// sent bytes as a multiple of its length.
fn transfer(rate: u64, queue: u64) -> (u64, u64) {
    let config = Config::default();
    let mut sides = [Stream::new(1), Stream::new(2)];
    let mut paths = [0, 1].map(|_| Path { rate, queue, free_at: 0, frames: VecDeque::new() });
    let (len, mut sent, mut now, mut got) = (100_000 * rate, 0, 0, Vec::new());
    sides[0].send(Bytes::Own(alloc::vec![7; usize::try_from(len).unwrap()]), 0);
    while got.is_empty() && now < 3_600_000 {
        for (side, path) in sides.iter_mut().zip(&mut paths) {
            while let Some(frame) = side.poll(now, &config) {
                sent += frame.len() as u64;
                path.put(frame, now);
            }
        }
        let timeouts = sides.iter().filter_map(|side| side.timeout(&config));
        let arrivals = paths.iter().filter_map(|path| path.frames.front()).map(|(at, _)| *at);
        now = timeouts.chain(arrivals).min().expect("something is to come").max(now + 1);
        for (from, path) in paths.iter_mut().enumerate() {
            while path.frames.front().is_some_and(|(at, _)| *at <= now)
                && let Some((_, frame)) = path.frames.pop_front()
            {
                deliver(&mut sides[1 - from], &frame, now, &config, &mut got);
            }
        }
    }
    (now / 1_000, sent / len)
}

/// The peer has no room for more than a window behind a lost fragment. Fragments beyond it once
/// took the place of the lost one in the queue, each time, and the transfer never ended.
#[test]
fn a_short_queue_does_not_stop_a_transfer() {
    for (rate, queue) in [(100, 50_000), (100, 100_000)] {
        let (seconds, sent) = transfer(rate, queue);
        assert!(seconds < 600 && sent < 5, "a queue of {queue}: {seconds} seconds, {sent} times");
    }
}

/// While a fragment waited in the queue, it was once sent again and again, and the queue grew
/// faster than the path could empty it: a megabyte took hours, and gigabytes.
#[test]
fn a_slow_path_is_not_flooded() {
    for rate in [5, 10, 50] {
        let (seconds, sent) = transfer(rate, u64::MAX);
        assert!(seconds < 600 && sent < 10, "{rate} bytes a millisecond: {seconds} seconds, {sent} times");
    }
}
