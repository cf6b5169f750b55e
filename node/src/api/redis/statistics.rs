//! The counters of `INFO` that concern Redis clients.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rustc_hash::FxHashMap;

/// The calls of a command up to which each is timed. Afterwards one of `SAMPLE` stands for the others, since
/// reading the clock takes a tenth of the time of a quick command.
const MAX_TIMED: u64 = 1_024;
const SAMPLE: u32 = 16;
/// The maximum number of error codes that are counted. Scripts can return any.
const MAX_CODES: usize = 128;

#[derive(Default)]
pub(super) struct Statistics {
    /// The commands by the address of their name, which is compared faster than the name.
    commands: FxHashMap<(usize, usize), CommandStats>,
    /// The number of errors, in all and by code.
    pub(super) errors: u64,
    pub(super) codes: BTreeMap<String, u64>,
    /// The number of commands that were executed.
    pub(super) calls: u64,
    pub(super) input_bytes: u64,
    pub(super) output_bytes: u64,
    pub(super) rejected_connections: u64,
    /// The monotonic time of the last sample, and the calls, the input bytes and the output bytes up to it.
    sampled: (u64, [u64; 3]),
    /// The same three per second, between the last two samples.
    pub(super) rates: [u64; 3],
}

#[derive(Default)]
pub(super) struct CommandStats {
    pub(super) name: &'static str,
    pub(super) calls: u64,
    pub(super) time: Duration,
    /// The calls that were refused before their execution, and those that have failed in it.
    pub(super) rejected: u64,
    pub(super) failed: u64,
}

/// The beginning of a call that is timed, and the number of calls that it stands for.
pub(super) type Timer = Option<(Instant, u32)>;

impl Statistics {
    pub(super) fn commands(&self) -> impl Iterator<Item = &CommandStats> {
        let mut all: Vec<_> = self.commands.values().collect();
        all.sort_unstable_by_key(|command| command.name);
        all.into_iter()
    }

    pub(super) fn begin(&mut self, name: &'static str) -> Timer {
        self.calls += 1;
        let command = self.command(name);
        command.calls += 1;
        match command.calls {
            ..=MAX_TIMED => Some((Instant::now(), 1)),
            calls => calls.is_multiple_of(SAMPLE.into()).then(|| (Instant::now(), SAMPLE)),
        }
    }

    pub(super) fn end(&mut self, name: &'static str, timer: Timer, error: Option<&str>) {
        if let Some((begun, weight)) = timer {
            self.command(name).time += begun.elapsed() * weight;
        }
        if let Some(error) = error {
            self.command(name).failed += 1;
            self.count_error(error);
        }
    }

    /// Counts a request that was not executed. An unknown command has no name.
    pub(super) fn reject(&mut self, name: Option<&'static str>, error: &str) {
        name.into_iter().for_each(|name| self.command(name).rejected += 1);
        self.count_error(error);
    }

    /// Takes back an error that a script has passed on, since it is counted again for the script.
    pub(super) fn retract(&mut self, error: &str) {
        self.errors -= 1;
        self.codes
            .get_mut(error.split(' ').next().unwrap_or_default())
            .into_iter()
            .for_each(|count| *count -= 1);
    }

    /// Measures the rates, at most once in a second. `now` is in milliseconds.
    pub(super) fn sample(&mut self, now: u64) {
        let ((at, before), totals) = (self.sampled, [self.calls, self.input_bytes, self.output_bytes]);
        if now >= at + 1_000 {
            self.rates = std::array::from_fn(|n| (totals[n] - before[n]) * 1_000 / (now - at));
            self.sampled = (now, totals);
        }
    }

    fn command(&mut self, name: &'static str) -> &mut CommandStats {
        let entry = self.commands.entry((name.as_ptr().addr(), name.len()));
        entry.or_insert_with(|| CommandStats { name, ..CommandStats::default() })
    }

    fn count_error(&mut self, error: &str) {
        self.errors += 1;
        let code = error.split(' ').next().unwrap_or_default();
        if let Some(count) = self.codes.get_mut(code) {
            *count += 1;
        } else if self.codes.len() < MAX_CODES
            && code.len() <= 32
            && code.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_')
        {
            self.codes.insert(code.into(), 1);
        }
    }
}
