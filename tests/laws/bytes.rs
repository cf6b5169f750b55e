//! Histories from bytes: for the fuzzer, and for the test that runs the histories that it has
//! found.

use rejoin::laws::History;

use super::subject::Run;
use super::{causal, clocks, greatest, lists, nested, plain};

/// The most steps. The time for a history grows with the square of its steps.
const MAX_STEPS: usize = 32;

/// Returns all subjects by name. New ones must go to the end, since seeds refer to them by number.
pub(crate) fn all() -> impl Iterator<Item = &'static (&'static str, Run)> {
    causal::ALL
        .iter()
        .chain(nested::ALL)
        .chain(plain::ALL)
        .chain(clocks::ALL)
        .chain(greatest::ALL)
        .chain(lists::ALL)
}

/// Returns the number of a subject, which is the first byte, and the history in the other bytes.
pub(crate) fn read(bytes: &[u8]) -> (usize, History) {
    let (chosen, bytes) = bytes.split_first().unwrap_or((&0, &[]));
    let mut history = History::from_bytes(bytes);
    history.steps.truncate(MAX_STEPS);
    // Steps with hundreds of mutations take too long for a fuzzer.
    history.steps.iter_mut().for_each(|step| step[0] = step[0].min(253));
    (usize::from(*chosen) % all().count(), history)
}
