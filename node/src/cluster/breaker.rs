//! A circuit breaker for each address of another node. It decides when this node connects there,
//! and whether requests wait for that node.
//!
//! ```text
//!          no answer for 3 s           the pause is over
//! closed  ------------------->  open  ------------------->  half-open     one attempt to connect
//!    ^                           ^------------------------------+         it fails: a longer pause
//!    +----------------------------------------------------------+         the node answers
//! ```
//!
//! Time advances with the ticks. A node that was suspended itself therefore does not
//! blame the others.

use std::collections::BTreeSet;
use std::time::Duration;

use tracing::{info, warn};

use crate::cluster::Cluster;
use crate::keyspace::Keyspace;
use crate::keyspace::members::NodeId;

/// The time without an answer after which a breaker opens. Requests outlast a quick restart.
pub(crate) const GRACE: Duration = Duration::from_secs(3);
/// The first pause before the next attempt to connect, and the longest one.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(4)];
/// The maximum number of attempts at the same time. The addresses come from other nodes.
const MAX_ATTEMPTS: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Closed,
    HalfOpen,
    Open,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::Closed => "closed",
            State::HalfOpen => "half-open",
            State::Open => "open",
        }
    }
}

#[derive(Default)]
pub(crate) struct Breaker {
    /// The time since the node has stopped answering.
    away: Duration,
    /// The last pause, without its jitter.
    pause: Duration,
    /// The time until the next attempt.
    wait: Duration,
    /// True from the beginning of an attempt until it fails, or its connection ends.
    is_trying: bool,
    is_connected: bool,
    /// True once an attempt has ended, or none will be made.
    is_tried: bool,
    /// The node that has last answered at this address. It may advertise another one.
    reached: Option<NodeId>,
}

impl Breaker {
    fn state(&self) -> State {
        match () {
            () if self.away < GRACE => State::Closed,
            () if self.is_trying && !self.is_connected => State::HalfOpen,
            () => State::Open,
        }
    }

    /// Returns true while it is not known whether a node runs at the address.
    pub(crate) fn is_untried(&self) -> bool {
        !self.is_tried && !self.is_connected && self.state() == State::Closed
    }

    /// Advances the time. `answers` is `None` without a connection.
    fn pass(&mut self, time: Duration, answers: Option<bool>) {
        self.is_connected = answers.is_some();
        self.wait = self.wait.saturating_sub(time);
        match answers {
            // The pause shrinks gradually, so a node that drops each connection at once gets
            // long pauses too.
            Some(true) => (self.away, self.pause) = (Duration::ZERO, self.pause.saturating_sub(time * 4)),
            // A connected node has had its grace already.
            Some(false) => self.away = GRACE,
            None => self.away += time,
        }
    }

    fn is_due(&self) -> bool {
        !self.is_connected && !self.is_trying && self.wait.is_zero()
    }

    /// Returns true if an attempt begins now.
    fn poll_attempt(&mut self) -> bool {
        let is_due = self.is_due();
        self.is_trying |= is_due;
        is_due
    }

    /// Records that an attempt has failed, or that its connection has ended.
    fn handle_end(&mut self) {
        (self.is_trying, self.is_tried) = (false, true);
        self.pause = (self.pause * 2).clamp(PAUSES[0], PAUSES[1]);
        // The jitter keeps nodes that were started together from connecting at the same moments.
        self.wait = self.pause.mul_f64(0.5 + fastrand::f64());
    }

    /// Ends the pause, because other nodes report that the node answers again.
    pub(crate) fn skip_pause(&mut self) {
        self.wait = Duration::ZERO;
    }
}

impl Cluster {
    pub(crate) fn breaker(&self, address: &str) -> State {
        self.breakers.get(address).map_or(State::Closed, Breaker::state)
    }

    /// Advances the breakers: one for each member, and for each address in the options.
    pub(super) fn pass_breakers(&mut self, time: Duration) {
        let addresses: BTreeSet<&String> = self.members.values().chain(&self.seeds).collect();
        self.breakers.retain(|address, breaker| breaker.is_trying || addresses.contains(address));
        for address in addresses {
            let breaker = self.breakers.entry(address.clone()).or_default();
            let peer = self.peers.iter().find(|peer| peer.name == *address);
            // A former alias may have become the address of another member.
            let is_alias = peer.is_none() && !self.members.values().any(|other| other == address);
            let peer =
                peer.or_else(|| self.peers.iter().find(|peer| is_alias && Some(peer.id) == breaker.reached));
            let was_closed = breaker.state() == State::Closed;
            breaker.pass(time, peer.map(|peer| peer.answers));
            match (was_closed, breaker.state() == State::Closed) {
                (true, false) if peer.is_some() => warn!(peer = %address, "breaker opened: the peer hangs"),
                (true, false) => warn!(peer = %address, "breaker opened: there is no connection"),
                (false, true) => info!(peer = %address, "breaker closed"),
                _ => {}
            }
        }
    }

    /// Records that a node was reached at another address than the one that it advertises.
    pub(crate) fn found_alias(&mut self, keys: &mut Keyspace, address: &str, id: NodeId) {
        self.breakers.entry(address.into()).or_default().reached = Some(id);
        keys.release_address(address);
    }

    /// Records that an attempt to connect has failed, or that its connection has ended. Returns true if
    /// a failure is worth logging.
    pub(crate) fn handle_attempt_end(&mut self, address: &String) -> bool {
        let breaker = self.breakers.get_mut(address).map(Breaker::handle_end);
        // JetStream also brings the members of other regions, which may be out of reach forever.
        breaker.is_some() && (!self.has_jetstream() || self.seeds.contains(address))
    }

    /// Returns true if [`poll_attempts`](Self::poll_attempts) may have work.
    pub(crate) fn has_due_attempts(&self) -> bool {
        self.breakers.values().any(Breaker::is_due)
    }

    /// Returns the addresses to connect to now. Without `discovers`, they are among the options.
    pub(crate) fn poll_attempts(&mut self, discovers: bool) -> Vec<String> {
        let running = self.breakers.values().filter(|breaker| breaker.is_trying && !breaker.is_connected);
        let room = MAX_ATTEMPTS.saturating_sub(running.count());
        let all = self.breakers.iter_mut().filter_map(|(address, breaker)| {
            let is_wanted = *address != self.name && (discovers || self.seeds.contains(address));
            breaker.is_tried |= !is_wanted;
            is_wanted.then_some((address, breaker))
        });
        all.filter_map(|(address, breaker)| breaker.poll_attempt().then(|| address.clone()))
            .take(room)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_breaker_opens_lets_one_attempt_through_and_closes() {
        let mut breaker = Breaker::default();
        breaker.pass(GRACE / 2, None);
        assert_eq!(breaker.state(), State::Closed);
        breaker.pass(GRACE / 2, None);
        assert_eq!(breaker.state(), State::Open);
        assert_eq!([breaker.poll_attempt(), breaker.poll_attempt()], [true, false]);
        assert_eq!(breaker.state(), State::HalfOpen);
        breaker.handle_end();
        assert_eq!((breaker.poll_attempt(), breaker.state()), (false, State::Open));
        breaker.skip_pause();
        assert!(breaker.poll_attempt());
        breaker.pass(Duration::ZERO, Some(true));
        assert_eq!(breaker.state(), State::Closed);
    }

    #[test]
    fn attempts_become_rare_and_differ_between_nodes() {
        let attempts = |has_pauses: bool| -> Vec<u32> {
            let mut breaker = Breaker::default();
            let tick = |_: &u32| {
                breaker.pass(Duration::from_millis(100), None);
                if !has_pauses {
                    breaker.skip_pause();
                }
                breaker.poll_attempt().then(|| breaker.handle_end()).is_some()
            };
            (0..1_200).filter(tick).collect()
        };
        assert_eq!(attempts(false).len(), 1_200);
        assert!((20..70).contains(&attempts(true).len()));
        assert_ne!(attempts(true), attempts(true));
    }
}
