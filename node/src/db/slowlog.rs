//! The durations of Redis requests: the slow ones for `SLOWLOG`, and all of them for `/metrics`.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::metrics::Histogram;
use crate::system::clock;

/// The maximum number of arguments of a request that are recorded, and of bytes in each, as in
/// Redis.
const MAX_ARGUMENTS: usize = 32;
const MAX_ARGUMENT_BYTES: usize = 128;

/// The latest slow requests. Each takes some kilobytes at most.
pub(crate) struct SlowLog {
    /// The time above which a request is recorded. With `None` none is.
    pub(crate) limit: Option<Duration>,
    max: usize,
    /// The recorded requests, the latest one first.
    pub(crate) entries: VecDeque<Entry>,
    next_id: u64,
    /// The end of the previous request, or the beginning of a series. Reading the clock once for
    /// each request is enough.
    last: Instant,
    /// The times until replies are sent. Unlike the entries, they include fsync and quorum waits.
    pub(crate) latency: Histogram,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub(crate) id: u64,
    /// The time when the request ended, in milliseconds since the Unix epoch.
    pub(crate) at: u64,
    pub(crate) took: Duration,
    pub(crate) args: Vec<Vec<u8>>,
    /// The address and the name of the client.
    pub(crate) client: [String; 2],
}

impl Default for SlowLog {
    fn default() -> Self {
        let (limit, entries) = (Some(Duration::from_millis(10)), VecDeque::new());
        SlowLog { limit, max: 128, entries, next_id: 0, last: Instant::now(), latency: Histogram::default() }
    }
}

impl SlowLog {
    /// Begins a series of requests. Returns the present time.
    pub(crate) fn begin(&mut self) -> Instant {
        self.last = Instant::now();
        self.last
    }

    /// Returns the last reading of the clock. Only quick requests have been executed since.
    pub(crate) fn last_reading(&self) -> Instant {
        self.last
    }

    /// Returns true if short requests cannot reach the limit, so that their time need not be
    /// measured.
    pub(crate) fn is_coarse(&self) -> bool {
        // Reading the clock after each request takes 4 % of the time of pipelined `GET`s.
        self.limit.is_none_or(|limit| limit >= Duration::from_millis(1))
    }

    /// Ends a request. Returns its duration, if that is above the limit.
    pub(crate) fn end(&mut self) -> Option<Duration> {
        let now = Instant::now();
        let took = now - std::mem::replace(&mut self.last, now);
        (took > self.limit?).then_some(took)
    }

    pub(crate) fn add(&mut self, took: Duration, args: &[&[u8]], client: [String; 2]) {
        let (shown, more) = match args.len().checked_sub(MAX_ARGUMENTS) {
            None | Some(0) => (args, None),
            // The last place says how many arguments are left out, as in Redis.
            Some(more) => (&args[..MAX_ARGUMENTS - 1], Some(format!("... ({} more arguments)", more + 1))),
        };
        let mut args: Vec<Vec<u8>> = shown.iter().map(|argument| shortened(argument)).collect();
        args.extend(more.map(String::into_bytes));
        let client = client.map(|text| text.chars().take(MAX_ARGUMENT_BYTES).collect());
        self.entries.push_front(Entry { id: self.next_id, at: clock(), took, args, client });
        self.next_id += 1;
        self.entries.truncate(self.max);
    }

    /// Sets the largest number of entries.
    pub(crate) fn bound(&mut self, max: usize) {
        self.max = max;
        self.entries.truncate(max);
    }
}

fn shortened(argument: &[u8]) -> Vec<u8> {
    match argument.len().checked_sub(MAX_ARGUMENT_BYTES) {
        None | Some(0) => argument.into(),
        Some(more) => {
            [&argument[..MAX_ARGUMENT_BYTES], format!("... ({more} more bytes)").as_bytes()].concat()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_few_and_short() {
        let (mut log, text) = (SlowLog::default(), [b'x'; 1_000]);
        for _ in 0..1_000 {
            log.add(Duration::from_secs(1), &[&text[..]; 100], Default::default());
        }
        assert_eq!((log.entries.len(), log.entries[0].id, log.entries[127].id), (128, 999, 872));
        let args = &log.entries[0].args;
        assert_eq!((args.len(), &args[31][..]), (32, &b"... (69 more arguments)"[..]));
        assert!(args[0].ends_with(b"x... (872 more bytes)") && args[0].len() < 160);
        log.bound(1);
        assert_eq!(log.entries.len(), 1);
    }
}
