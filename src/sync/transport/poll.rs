//! The next frame of a stream.

use alloc::vec::Vec;

use super::frame::{Call, Data, HEAD, whole};
use super::incoming::Incoming;
use super::{MAX_UNMET, Owed, Peer, Stream, checked_by};
use crate::sync::{Config, Transport};

impl Stream {
    /// Returns the next frame, except for messages that are yet to be [sent](Self::send).
    #[cfg(any(test, feature = "sim"))]
    #[cfg_attr(not(feature = "sim"), allow(dead_code, reason = "only adversaries use it"))]
    pub(crate) fn poll(&mut self, now: u64, config: &Config) -> Option<Vec<u8>> {
        self.poll_begun(now, config).or_else(|| self.poll_acknowledgement(now, config))
    }

    /// Returns the next frame that is due before another message begins: a call, a retransmission,
    /// or the next fragment of a message.
    #[inline]
    pub(in crate::sync) fn poll_begun(&mut self, now: u64, config: &Config) -> Option<Vec<u8>> {
        // An ordered transport rarely has one.
        let has_none = config.transport == Transport::Ordered
            && self.outgoing.is_empty()
            && !self.is_calling(now, config);
        if has_none { None } else { self.poll_any_begun(now, config) }
    }

    fn poll_any_begun(&mut self, now: u64, config: &Config) -> Option<Vec<u8>> {
        self.polled = now;
        if let Some(call) = self.poll_call(now, config) {
            return Some(call);
        }
        let peer = self.peer?;
        // A peer that is not met gets each fragment once, since it may not have asked for anything.
        if config.transport == Transport::Datagrams
            && peer.is_met
            && let Some(frame) = self.poll_repeated(peer, now, config)
        {
            return Some(frame);
        }
        let max_bytes = max_fragment_bytes(config);
        let len = self.outgoing.next_len(max_bytes)?;
        if !self.window.has_room(config) || !self.may_send(len) {
            return None;
        }
        let (data, sessions) = (self.begin(config), checked_by(config, self.mine, peer));
        let window = &mut self.window;
        self.outgoing.take(max_bytes, |message, range, is_last| {
            let frame = Data { fragment: Some(&message[range.clone()]), is_last, ..data }.write(sessions);
            match config.transport {
                Transport::Datagrams => window.push(message.part(range), is_last, now),
                Transport::Ordered => window.carry(len, now),
            }
            frame
        })
    }

    /// Returns the frame that brings a message over an ordered transport, if it fits into one and
    /// nothing else is due.
    #[inline]
    pub(in crate::sync) fn poll_whole(
        &mut self,
        message: &[u8],
        now: u64,
        config: &Config,
    ) -> Option<Vec<u8>> {
        let fits = config.transport == Transport::Ordered && message.len() <= max_fragment_bytes(config);
        let is_alone = self.outgoing.is_empty() && self.owed.fragments == 0;
        if !fits || !is_alone || !self.peer.is_some_and(|peer| peer.is_met) {
            return None;
        }
        self.window.carry(message.len(), now);
        Some(whole(message))
    }

    /// Returns an acknowledgement if one is due.
    pub(in crate::sync) fn poll_acknowledgement(&mut self, now: u64, config: &Config) -> Option<Vec<u8>> {
        let is_due = self.owed.at.is_some_and(|at| now >= at);
        let peer = self.peer.filter(|_| is_due)?;
        Some(acknowledgement(&self.incoming, &mut self.owed).write(checked_by(config, self.mine, peer)))
    }

    fn poll_repeated(&mut self, peer: Peer, now: u64, config: &Config) -> Option<Vec<u8>> {
        let pace = self.pace(now, config);
        let (number, bytes, is_last) = self.window.repeat(now, pace, config)?;
        // Once the peer is met, lost calls are not repeated otherwise.
        self.must_call |= !peer.has_met && now >= self.call_at;
        let acknowledgement = acknowledgement(&self.incoming, &mut self.owed);
        let data = Data { number, fragment: Some(bytes), is_last, is_again: true, ..acknowledgement };
        Some(data.write(Some((self.mine, peer.session))))
    }

    /// Returns the head of the next fragment's frame. On an ordered transport it acknowledges only
    /// if that is due.
    fn begin(&mut self, config: &Config) -> Data<'static> {
        if config.transport == Transport::Ordered && self.owed.fragments == 0 {
            return Data::default();
        }
        let number = self.window.next();
        Data { number, ..acknowledgement(&self.incoming, &mut self.owed) }
    }

    /// Returns true if the peer has shown that it reads what it is sent, or if the fragment is
    /// small.
    #[inline]
    fn may_send(&self, len: usize) -> bool {
        self.peer.is_some_and(|peer| peer.is_met) || self.window.bytes() + len <= MAX_UNMET
    }

    fn poll_call(&mut self, now: u64, config: &Config) -> Option<Vec<u8>> {
        let (mine, handshake) = (self.mine, self.handshake);
        if let Some(yours) = self.hint.take() {
            return Some(Call { mine, yours, is_met: false, handshake }.write());
        }
        if !self.is_calling(now, config) {
            return None;
        }
        let received_at = *self.received_at.get_or_insert(now);
        let is_met = self.peer.is_some_and(|peer| peer.is_met);
        self.must_call = false;
        // The longer the peer is silent, the longer the next call waits.
        let silence = now.saturating_sub(received_at) / 2;
        let wait =
            silence.clamp(config.retry, config.retry_at_most.max(config.retry)).max(config.retry_calls);
        (self.called_at, self.call_at) = (now, now.saturating_add(wait));
        // The peer has this side's session number from a call, and with it the handshake. Repeated
        // calls are whole all the same, in case that the peer has lost both.
        let is_reply = config.transport == Transport::Ordered
            && self.peer.is_some_and(|peer| peer.is_met && !peer.is_called);
        let yours = self.peer.as_mut().map_or(0, |peer| {
            peer.is_called = true;
            peer.session
        });
        let call = Call { mine, yours, is_met, handshake };
        Some(if is_reply { call.write_as_reply() } else { call.write() })
    }

    #[inline]
    fn is_calling(&self, now: u64, config: &Config) -> bool {
        // A peer that has just sent a frame has not been silent for long enough.
        let is_near = self.peer.is_some_and(|peer| peer.is_met)
            && self
                .received_at
                .is_some_and(|received_at| now <= received_at.saturating_add(config.retry.saturating_mul(4)));
        self.must_call || self.hint.is_some() || !is_near && self.calls_at(config).is_some_and(|at| now >= at)
    }
}

/// Returns the maximum size of a fragment, in bytes.
#[inline]
fn max_fragment_bytes(config: &Config) -> usize {
    config.max_frame.saturating_sub(HEAD).max(1)
}

/// Returns a frame that acknowledges all fragments that have arrived.
pub(super) fn acknowledgement(incoming: &Incoming, owed: &mut Owed) -> Data<'static> {
    let is_of_first = core::mem::take(owed).are_first == Some(true);
    Data { acknowledged: Some(incoming.expected()), is_of_first, later: incoming.later(), ..Data::default() }
}
