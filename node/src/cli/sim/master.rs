//! A single master: all reads and writes go to one node, which puts them in one order. It is the
//! best case of such a system. The master answers at once and never fails, and clients try again.

use rejoin::sim::{Delay, Random};

/// The time after which a client sends a request again, and the time after which it gives up, in
/// milliseconds.
const RETRY: u64 = 500;
const TIMEOUT: u64 = 2_000;

/// The outcome of a request, as its client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The answer has arrived after some milliseconds.
    After(u64),
    /// There was no answer, and the request was not executed.
    Never,
    /// There was no answer, but the request was executed. The client cannot know that.
    Unknown,
}

/// The connection between a client and the master.
pub(crate) struct Route<'a> {
    pub(crate) delay: Delay,
    /// The number of frames out of 1000 that are lost.
    pub(crate) loss: u64,
    /// Returns true if the connection is cut at a time.
    pub(crate) is_cut: &'a dyn Fn(u64) -> bool,
}

impl Route<'_> {
    /// Returns the time when a frame arrives that is sent at `at`; `None` if it is lost.
    fn transmit(&self, at: u64, random: &mut Random) -> Option<u64> {
        let delay = self.delay.draw(random);
        let is_lost = random.per_mille(self.loss) || (self.is_cut)(at);
        (!is_lost).then_some(at + delay)
    }
}

/// Sends a request at `at`, and repeats it until there is an answer or the client gives up.
pub(crate) fn ask(route: &Route<'_>, at: u64, random: &mut Random) -> Answer {
    let mut is_done = false;
    let mut answered: Option<u64> = None;
    // The client repeats the request without knowing whether the request or the answer was lost.
    for sent in (at..at + TIMEOUT).step_by(RETRY as usize) {
        // The client has its answer, and does not send the request again.
        if answered.is_some_and(|answered| answered <= sent) {
            break;
        }
        let Some(arrived) = route.transmit(sent, random) else { continue };
        // The master has the request, even if its answer is lost.
        is_done = true;
        if let Some(back) = route.transmit(arrived, random) {
            answered = Some(answered.map_or(back, |earlier| earlier.min(back)));
        }
    }
    match answered.filter(|answered| *answered < at + TIMEOUT) {
        Some(answered) => Answer::After(answered - at),
        None if is_done => Answer::Unknown,
        None => Answer::Never,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(loss: u64, is_cut: &dyn Fn(u64) -> bool) -> Answer {
        ask(&Route { delay: Delay::Fixed(40), loss, is_cut }, 1_000, &mut Random::new(1))
    }

    #[test]
    fn a_request_takes_a_round_trip_or_waits() {
        assert_eq!(asked(0, &|_| false), Answer::After(80));
        assert_eq!(asked(0, &|at| at < 1_200), Answer::After(580));
        assert_eq!(asked(0, &|_| true), Answer::Never);
        assert_eq!(asked(1_000, &|_| false), Answer::Never);
        assert_eq!(asked(0, &|at| at > 1_010), Answer::Unknown);
    }
}
