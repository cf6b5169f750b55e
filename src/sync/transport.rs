//! Ordered, exactly-once messages over a network that loses, duplicates, delays and damages frames.
//!
//! Each side draws a session number and sends *calls* until the other side has shown that it knows
//! it. A side that starts anew draws another one. A call that names the peer's present session
//! number can only come from the peer, so the peer starts anew as well. Late frames of an earlier
//! conversation fail their check and are ignored.
//!
//! ```text
//! messages -> outgoing -> fragments -> window -> frames ~~~ frames -> incoming -> fragments -> messages
//!                                      (until acknowledged)           (in order)
//! ```
//!
//! An [ordered transport](super::Transport) delivers each frame once and in order, or breaks. Its
//! frames are not numbered, checked or retransmitted. Acknowledgements remain, since they bound the
//! number of bytes in flight.

mod frame;
mod incoming;
mod outgoing;
mod poll;
mod window;

use alloc::sync::Arc;
use alloc::vec::Vec;

use self::frame::{Call, Data};
pub(crate) use self::frame::{Frame, Payload};
use self::incoming::{Incoming, Messages};
pub(crate) use self::outgoing::Bytes;
use self::outgoing::Outgoing;
use self::window::{Pace, Window};
use super::hash::{high, mix};
use super::{Config, Transport, first_of};
use crate::codec::{DecodeError, DecodeErrorKind};

/// The number of earlier session numbers of the peer that are remembered.
const REMEMBERED: usize = 16;
/// The number of bytes that are sent to an address before it has shown that it reads them. A call
/// with a forged address must not cause a flood to that address.
const MAX_UNMET: usize = 512;
/// An acknowledgement is sent after this many fragments, after more than a frame of bytes, or after
/// a fraction of `Config::retry`.
const ACKNOWLEDGE_AFTER: u32 = 16;

#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// This side's session number.
    mine: u32,
    handshake: Payload,
    peer: Option<Peer>,
    /// The session number of a call that did not name this side's present one. The next call names
    /// it, in case that it is the peer's.
    hint: Option<u32>,
    /// The peer's earlier session numbers.
    dead: Vec<u32>,
    must_call: bool,
    called_at: u64,
    call_at: u64,
    outgoing: Outgoing,
    window: Window,
    incoming: Incoming,
    owed: Owed,
    /// The smoothed round trip, in milliseconds.
    round_trip: Option<u64>,
    /// The time of the last frame from the peer; before the first one, the time of the first call.
    received_at: Option<u64>,
    polled: u64,
    /// The last time when a message of several fragments made progress, in either direction.
    progress_at: u64,
}

/// The other side.
#[derive(Clone, Copy, Debug)]
struct Peer {
    /// The peer's session number.
    session: u32,
    handshake: Payload,
    /// True if the peer has shown that it knows this side's session number, so it is not an echo
    /// of an earlier conversation.
    is_met: bool,
    /// True if the peer was called by its session number.
    is_called: bool,
    /// True if the peer has shown that it uses this side's session number. Until then it may still
    /// be in an earlier conversation, and ignore everything but calls.
    has_met: bool,
}

/// The acknowledgement that is due.
#[derive(Debug, Default)]
struct Owed {
    fragments: u32,
    bytes: usize,
    /// True if those that had not arrived before all came in their first transmission.
    are_first: Option<bool>,
    at: Option<u64>,
}

/// The effects of a frame.
#[derive(Debug, Default)]
pub(crate) struct Arrival<'a> {
    /// The conversation starts anew: everything that was known of the peer is void. Handle this
    /// first.
    pub(crate) is_anew: bool,
    /// The peer has shown that it is there.
    pub(super) is_met: bool,
    pub(crate) messages: Messages<'a>,
}

impl Stream {
    /// Creates a stream. `session` is this side's session number, and is not 0.
    pub(crate) fn new(session: u32) -> Self {
        Stream { mine: session, ..Stream::default() }
    }

    /// Returns a stream that starts anew under another session number.
    pub(crate) fn renewed(&self) -> Self {
        Stream::new(high(mix(self.mine.into())).max(1))
    }

    /// Returns this side's session number, and the peer's once it is known.
    pub(crate) fn sessions(&self) -> (u32, Option<u32>) {
        (self.mine, self.peer.map(|peer| peer.session))
    }

    /// Returns the peer's handshake, which may still be the echo of another replica.
    pub(super) fn handshake(&self) -> Option<Payload> {
        self.peer.map(|peer| peer.handshake)
    }

    /// Sets this side's handshake. It stays the same as long as the session number does.
    pub(crate) fn set_handshake(&mut self, handshake: Payload) {
        self.handshake = handshake;
    }

    /// Returns true if there is room for another message.
    #[inline]
    pub(super) fn has_room(&self, config: &Config) -> bool {
        self.outgoing.is_empty() && self.window.has_room(config)
    }

    /// Returns true if the last fragment of every message has been sent.
    pub(super) fn has_begun_all(&self) -> bool {
        self.outgoing.is_empty()
    }

    /// Returns true if everything that was sent is acknowledged.
    pub(super) fn is_idle(&self) -> bool {
        self.outgoing.is_empty() && self.window.is_empty()
    }

    /// Returns the last time when a message of several fragments made progress, in either
    /// direction.
    pub(super) fn progress_at(&self) -> u64 {
        self.progress_at
    }

    /// Returns the time since which the peer has read nothing of a shared message, if it is being
    /// sent one.
    pub(super) fn shared_stands_since(&self) -> Option<u64> {
        let is_sent = self.outgoing.has_shared() || self.window.keeps_shared();
        self.window.waits_since().filter(|_| is_sent)
    }

    /// Returns the number of bytes that the stream holds.
    pub(super) fn held(&self) -> usize {
        self.outgoing.held() + self.window.bytes() + self.incoming.held()
    }

    /// Adds a message about this many changes of the replica. It waits until these are stored.
    pub(crate) fn send(&mut self, message: Bytes, changes: u64) {
        self.outgoing.push(message, changes);
    }

    /// Adds a message that waits for nothing, without copying its long end.
    pub(super) fn send_with_tail(&mut self, head: Vec<u8>, tail: &Arc<Vec<u8>>) {
        self.outgoing.push_head(head);
        self.outgoing.push(Bytes::Slice(Arc::clone(tail)), 0);
    }

    /// Sets the number of durable changes.
    #[inline]
    pub(super) fn set_durable(&mut self, changes: u64) {
        self.outgoing.set_limit(changes);
    }

    /// Handles a frame.
    pub(crate) fn handle<'a>(
        &mut self,
        frame: Frame<'a>,
        now: u64,
        config: &Config,
    ) -> Result<Arrival<'a>, DecodeError> {
        match frame {
            Frame::Call(call) => Ok(self.handle_call(call, now, config)),
            Frame::Reply(mine, yours) => {
                let is_ordered = config.transport == Transport::Ordered;
                // Any other reply belongs to a conversation that this side has given up.
                let peer = self.peer.filter(|peer| is_ordered && peer.session == mine);
                let call = peer.map(|peer| Call { mine, yours, is_met: true, handshake: peer.handshake });
                Ok(call.map_or_else(Arrival::default, |call| self.handle_call(call, now, config)))
            }
            Frame::Data(data) => self.handle_data(&data, now, config),
        }
    }

    fn handle_call<'a>(&mut self, call: Call, now: u64, config: &Config) -> Arrival<'a> {
        let is_for_me = call.yours == self.mine;
        let caller = Peer {
            session: call.mine,
            handshake: call.handshake,
            is_met: is_for_me,
            is_called: false,
            has_met: is_for_me && call.is_met,
        };
        match self.peer {
            None => {
                self.peer = Some(caller);
                // The caller does not know yet that its call has arrived.
                (self.must_call, self.received_at) = (true, Some(now));
                Arrival { is_met: is_for_me, ..Arrival::default() }
            }
            Some(peer) if peer.session == call.mine => {
                Arrival { is_met: self.meet(peer, caller, call.is_met, now, config), ..Arrival::default() }
            }
            // A late call of an earlier conversation must not end the present one.
            Some(_) if self.dead.contains(&call.mine) => {
                let is_anew = self.is_lost(now, config) && self.revive(call.mine, is_for_me);
                Arrival { is_anew, ..Arrival::default() }
            }
            // The caller knows this side's session number, or is the only one that can call here,
            // so it is the peer under another session number. It never returns to the old one.
            Some(peer) if is_for_me || config.transport == Transport::Ordered => {
                self.begin_anew_with(caller, peer.session, now);
                Arrival { is_anew: true, is_met: is_for_me, ..Arrival::default() }
            }
            Some(_) => {
                self.hint = Some(call.mine);
                Arrival::default()
            }
        }
    }

    /// Handles a call from the peer. Returns true if it shows for the first time that the peer
    /// knows this side's session number.
    fn meet(&mut self, before: Peer, caller: Peer, knows_it_is_met: bool, now: u64, config: &Config) -> bool {
        let is_for_me = caller.is_met;
        self.peer = Some(Peer {
            is_met: before.is_met || is_for_me,
            has_met: before.has_met || caller.has_met,
            handshake: if before.is_met || is_for_me { before.handshake } else { caller.handshake },
            ..before
        });
        // The caller has not received this side's calls, or does not know that its own have
        // arrived. A call that has crossed one from here needs no answer.
        let has_missed = !knows_it_is_met && now >= self.called_at.saturating_add(config.retry / 2);
        self.must_call |= !is_for_me || !before.is_called || has_missed;
        if is_for_me {
            self.received_at = Some(now);
        }
        is_for_me && !before.is_met
    }

    /// Handles a call with a session number that was given up by mistake, because the peer that
    /// replaced it is gone. Returns true if this side starts anew.
    fn revive(&mut self, session: u32, is_for_me: bool) -> bool {
        if is_for_me {
            *self = self.renewed();
        } else {
            // The caller may have made the same mistake.
            self.hint = Some(session);
        }
        is_for_me
    }

    /// Switches to the peer's new session number; the old one was `before`.
    fn begin_anew_with(&mut self, caller: Peer, before: u32, now: u64) {
        let mut dead = core::mem::take(&mut self.dead);
        dead.truncate(REMEMBERED - 1);
        dead.insert(0, before);
        *self = Stream {
            peer: Some(caller),
            must_call: true,
            dead,
            handshake: self.handshake,
            round_trip: self.round_trip,
            received_at: Some(now),
            ..Stream::new(self.mine)
        };
    }

    fn is_lost(&self, now: u64, config: &Config) -> bool {
        now.saturating_sub(self.received_at.unwrap_or(now)) > self.stall_timeout(config).saturating_mul(10)
    }

    fn handle_data<'a>(
        &mut self,
        data: &Data<'a>,
        now: u64,
        config: &Config,
    ) -> Result<Arrival<'a>, DecodeError> {
        let mut arrival = Arrival::default();
        let is_ordered = config.transport == Transport::Ordered;
        let Some(peer) = self.peer.as_mut().filter(|peer| {
            // An ordered transport delivers the call first. Frames before it belong to an earlier
            // conversation.
            if is_ordered { data.check.is_none() && peer.is_met } else { data.is_of(peer.session, self.mine) }
        }) else {
            return Ok(arrival);
        };
        arrival.is_met = !peer.is_met;
        (peer.is_met, peer.has_met, self.received_at) = (true, true, Some(now));
        if let Some(acknowledged) = data.acknowledged
            && self.acknowledge(acknowledged, data, now, config)?
        {
            // The peer expects a fragment that this side no longer has, so the two start anew.
            *self = self.renewed();
            return Ok(Arrival { is_anew: true, ..Arrival::default() });
        }
        if let Some(fragment) = data.fragment {
            // Fragments on an ordered transport have no numbers, because none is lost or overtaken.
            let number = if is_ordered { self.incoming.expected() } else { data.number };
            if self.incoming.lacks(number) {
                self.owed.are_first = Some(!data.is_again && self.owed.are_first != Some(false));
            }
            let is_next =
                self.incoming.take(number, fragment, data.is_last, config, &mut arrival.messages)?;
            self.owe(is_next, fragment.len(), now, config);
            if self.incoming.is_partial() {
                self.progress_at = now;
            }
        }
        Ok(arrival)
    }

    /// Handles an acknowledgement. Returns true if the peer expects a fragment that is no longer
    /// held.
    fn acknowledge(
        &mut self,
        acknowledged: u64,
        data: &Data<'_>,
        now: u64,
        config: &Config,
    ) -> Result<bool, DecodeError> {
        let outcome = match config.transport {
            Transport::Datagrams => self.window.acknowledge(acknowledged, data.later, now),
            Transport::Ordered => self.window.has_carried(acknowledged, now),
        };
        let outcome =
            outcome.ok_or(DecodeError { at: 0, kind: DecodeErrorKind::Value("an acknowledgement") })?;
        if let Some(took) = outcome.round_trip.filter(|_| data.is_of_first) {
            self.learn(took, config);
        }
        if outcome.has_moved && !self.outgoing.is_empty() {
            self.progress_at = now;
        }
        Ok(outcome.is_stuck)
    }

    /// Updates the round trip after the first transmission of a fragment has arrived. If the round
    /// trip is longer than the wait, that shows as well, although the fragment was retransmitted.
    fn learn(&mut self, took: u64, config: &Config) {
        let wait = self.stall_timeout(config);
        // This side may have slept while the acknowledgement waited for it.
        let took = took.min(wait.saturating_mul(2));
        let mean = self.round_trip.unwrap_or(took);
        self.round_trip =
            Some(if took > wait { took } else { mean.saturating_mul(7).saturating_add(took) / 8 });
    }

    fn owe(&mut self, is_next: bool, bytes: usize, now: u64, config: &Config) {
        self.owed.fragments += 1;
        self.owed.bytes += bytes;
        // A gap, or a fragment that arrived before, shows that frames were lost, so the peer should
        // know soon. Acknowledgements also open the peer's window, so the second full fragment
        // calls for one.
        let is_urgent = !is_next
            || self.owed.fragments >= ACKNOWLEDGE_AFTER
            || self.owed.bytes >= config.max_frame.min(config.window / 4);
        let at = if is_urgent { now } else { now.saturating_add(config.retry / 4) };
        self.owed.at = Some(self.owed.at.map_or(at, |before| before.min(at)));
    }

    /// Returns the time of the next call. A peer that has been met is called again if it does not
    /// acknowledge: after a damaged call, or one of another conversation, one of the two may take a
    /// third replica for its peer.
    fn calls_at(&self, config: &Config) -> Option<u64> {
        if !self.peer.is_some_and(|peer| peer.is_met) {
            return Some(self.call_at);
        }
        // An idle peer is silent for long, and then has as much time to acknowledge as any other.
        let since = self.window.waits_since()?.max(self.received_at.unwrap_or(0));
        let silent =
            since.saturating_add(self.stall_timeout(config).saturating_mul(4).max(config.retry_calls));
        Some(self.call_at.max(silent.saturating_add(1)))
    }

    /// Returns the time of the next poll, if no frame comes in before.
    pub(super) fn timeout(&self, config: &Config) -> Option<u64> {
        let call = self.calls_at(config);
        let flights = match config.transport {
            Transport::Datagrams if self.peer.is_some_and(|peer| peer.is_met) => {
                self.window.timeout(self.pace(self.polled, config), config)
            }
            Transport::Datagrams | Transport::Ordered => None,
        };
        first_of([call, flights, self.owed.at])
    }

    fn pace(&self, now: u64, config: &Config) -> Pace {
        let stall_timeout = self.stall_timeout(config);
        let waits_since = self.window.waits_since();
        // An idle peer has nothing to send until it receives something.
        let silence = self.received_at.max(waits_since).unwrap_or(now);
        let is_silent = now.saturating_sub(silence) > stall_timeout.saturating_mul(4);
        // A peer that sends much and acknowledges nothing counts as silent.
        let stands =
            waits_since.filter(|since| now.saturating_sub(*since) > stall_timeout.saturating_mul(64));
        Pace { stall_timeout, silent_since: stands.or(is_silent.then_some(silence)) }
    }

    /// Returns the time to wait for an acknowledgement: two and a half round trips.
    fn stall_timeout(&self, config: &Config) -> u64 {
        let round_trip = self.round_trip.unwrap_or(0);
        round_trip.saturating_mul(2).saturating_add(round_trip / 2).max(config.retry)
    }
}

/// Returns the session numbers that frames are checked by; none on an ordered transport.
fn checked_by(config: &Config, mine: u32, peer: Peer) -> Option<(u32, u32)> {
    (config.transport == Transport::Datagrams).then_some((mine, peer.session))
}

/// Returns a frame with any acknowledgement, for tests and for the simulator's adversaries.
/// `sessions` are the session numbers of the sender and the receiver, which an ordered transport
/// does not need.
#[cfg(any(test, feature = "sim"))]
pub(crate) fn forged_acknowledgement(acknowledged: u64, later: u64, sessions: Option<(u32, u32)>) -> Vec<u8> {
    Data { acknowledged: Some(acknowledged), later, ..Data::default() }.write(sessions)
}

#[cfg(test)]
mod tests;
