//! The next frame of a link, and the time for it.

use alloc::vec::Vec;

use super::handshake::{Handshake, Meeting};
use super::{Link, Phase};
use crate::codec::Output;
use crate::replica::{Replica, Replicated};
use crate::sync::first_of;
use crate::sync::message::{Message, put_transfer_head};
use crate::sync::transport::Bytes;

/// The messages that may be due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    Nothing,
    /// Only new events of the log.
    Events,
    Anything,
}

impl<T: Replicated> Link<T> {
    /// Returns the next frame for the peer, if there is one. Call it until there is none: after
    /// frames have come in, after writes, when it is [time](Self::poll_timeout), and after changes
    /// were [stored](Replica::stored), for which frames about them wait.
    #[must_use = "a frame that is not sent is lost, until it is sent again"]
    pub fn poll_frame(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Vec<u8>> {
        // A report would lack events that were acknowledged, and the peer would send them again.
        if self.is_deferring() {
            return None;
        }
        let frame = match self.due(replica, now) {
            Due::Nothing => return None,
            Due::Events => self.poll_events(replica, now),
            Due::Anything => self.poll_all(replica, now),
        };
        self.idle_at = if frame.is_none() { Some(now) } else { None };
        frame
    }

    /// Returns true if there is nothing to send before something happens.
    pub(crate) fn has_nothing_due(&self, replica: &Replica<T>, now: u64) -> bool {
        self.due(replica, now) == Due::Nothing
    }

    /// Returns the time before which only new events become due, if it is known.
    pub(crate) fn idle_until(&self, now: u64) -> Option<u64> {
        (now < self.idle_until).then_some(self.idle_until)
    }

    /// Returns the messages that may be due. Without any, this costs less than looking for them.
    #[inline]
    fn due(&self, replica: &Replica<T>, now: u64) -> Due {
        match &self.phase {
            _ if replica.log.has_coalesced() => Due::Anything,
            Phase::Open(open) if now < self.idle_until && !self.state.has_announcements(replica) => {
                open.due(replica)
            }
            _ => Due::Anything,
        }
    }

    /// Returns the frame with new events of the log, when nothing else is due, which is the usual
    /// case. Its message is built once for all links at the same position in the log.
    #[inline(never)]
    fn poll_events(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Vec<u8>> {
        let Phase::Open(open) = &mut self.phase else { return None };
        if !replica.durable.may_send() || !self.stream.has_room(&self.state.config) {
            return None;
        }
        let Some(batch) = open.next_batch(replica, &self.names, &self.state.config) else {
            return self.poll_all(replica, now);
        };
        self.state.stats.deltas += batch.deltas;
        self.state.stats.events += batch.count;
        self.state.reached = self.state.reached.max(batch.end);
        // The frame may have to be retransmitted.
        self.idle_until = self.idle_until.min(now.saturating_add(self.state.config.retry));
        let mut frame = self.stream.poll_whole(&batch.bytes, now, &self.state.config);
        if frame.is_none() {
            let message = batch.take_bytes();
            self.send(replica, message, 0, now);
            frame = self.stream.poll_begun(now, &self.state.config);
            if !self.stream.has_begun_all() {
                self.idle_until = 0;
            }
        }
        self.state.stats.count(frame)
    }

    /// Looks for every message that may be due, and determines the time before which only events
    /// become due.
    #[inline(never)]
    fn poll_all(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Vec<u8>> {
        replica.need_log();
        self.idle_until = 0;
        if !replica.durable.may_send() || now < self.backoff.until {
            return None;
        }
        let limit = replica.durable.limit();
        self.stream.set_durable(limit);
        if let Phase::Open(open) = &mut self.phase {
            open.note_progress(replica, &self.stream);
            let is_short = replica.shared.cache.is_short(now, &self.state.config);
            if open.poll_time(now, &self.stream, is_short, &mut self.state)
                || self.must_try_newer(replica, now)
            {
                // The peer makes no progress with its task, or may have data that can be read
                // again.
                self.fail(now);
                return self.poll_all(replica, now);
            }
        } else if !self.state.rate_limit.is_open(now, self.state.config.max_work_rate) {
            return None;
        }
        self.set_handshake(replica);
        if self.hello.as_ref().is_some_and(|hello| hello.changes > limit) {
            return None;
        }
        if let Some(begun) = self.stream.poll_begun(now, &self.state.config) {
            return self.state.stats.count(Some(begun));
        }
        // The check after each incoming frame: most need no message.
        let may_have_message = match &self.phase {
            Phase::Open(open) => open.has_message(replica, &self.state) || open.due(replica) != Due::Nothing,
            Phase::Calling { .. } | Phase::Differing { .. } => true,
        };
        let has_room = may_have_message && self.stream.has_room(&self.state.config);
        let frame = if has_room { self.poll_message(replica, now) } else { None };
        let frame = frame.or_else(|| self.stream.poll_acknowledgement(now, &self.state.config));
        let is_idle = matches!(&self.phase, Phase::Open(open) if !open.has_message(replica, &self.state));
        // A peer that does not read a shared message is disconnected after some time, if others
        // wait for room.
        if is_idle && self.stream.has_begun_all() && self.stream.shared_stands_since().is_none() {
            self.idle_until = self.next_due().unwrap_or(u64::MAX);
        }
        self.state.stats.count(frame)
    }

    /// Returns the frame with the next message, or with its first part, if there is one.
    fn poll_message(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        let may_push = self.put_messages(replica, now, &mut bytes);
        // The log only gives events that are stored.
        let changes = if bytes.is_empty() { 0 } else { replica.changes() };
        if let Phase::Open(open) = &mut self.phase
            && may_push
        {
            open.push(replica, now, (&mut bytes, &mut self.names), &mut self.state);
        }
        self.names.put_ahead(replica.name_table(), &mut bytes);
        if !bytes.is_empty() {
            self.send(replica, bytes, changes, now);
        }
        if let Phase::Open(open) = &mut self.phase
            && let Some(message) = open.next_slice(replica, &mut self.state)
        {
            let mut out = Output::within(Vec::new(), replica.name_table());
            let facts = put_transfer_head(&message, &mut out);
            self.names.uses(&out.used());
            let mut head = out.finish();
            self.names.put_ahead(replica.name_table(), &mut head);
            match facts {
                Some(facts) if facts.len() > self.state.config.max_frame => {
                    self.stream.send_with_tail(head, facts)
                }
                Some(facts) => self.stream.send(Bytes::Own([&head[..], facts].concat()), 0),
                None => self.stream.send(Bytes::Own(head), 0),
            }
        }
        self.stream.poll_begun(now, &self.state.config)
    }

    /// Passes a message to the stream. All links that send the same long message share it.
    fn send(&mut self, replica: &mut Replica<T>, message: Vec<u8>, changes: u64, now: u64) {
        let config = &self.state.config;
        let is_long = message.len() > config.max_frame;
        let bytes = if is_long {
            Bytes::Shared(replica.shared.cache.hold(message, now, config))
        } else {
            Bytes::Own(message)
        };
        self.stream.send(bytes, changes);
    }

    /// Returns the time of the next [poll](Self::poll_frame) if nothing happens before; `None` if
    /// there is none.
    ///
    /// It is a point in time on the clock of `now`, and not a duration: wait for `at - now`, or not
    /// at all if `at` has passed. It is later than the last poll, if that returned no frame and
    /// nothing had to be stored first.
    pub fn poll_timeout(&self) -> Option<u64> {
        let at = self.next_due()?.max(self.idle_until);
        // A message that was due at the last poll and was not sent has to wait: for room in the
        // window, or for the peer's rate limit.
        let idle_at = self.idle_at.filter(|idle_at| at <= *idle_at);
        Some(idle_at.map_or(at, |idle_at| idle_at.saturating_add(self.state.config.retry)))
    }

    /// Returns the time when something is due, which may have passed.
    fn next_due(&self) -> Option<u64> {
        let phase = match &self.phase {
            Phase::Open(open) => open.timeout(self.stream.progress_at(), &self.state),
            Phase::Calling { .. } | Phase::Differing { .. } => {
                self.state.rate_limit.opens_at(self.state.config.max_work_rate)
            }
        };
        let first = first_of([self.stream.timeout(&self.state.config), phase])?;
        Some(first.max(self.backoff.until))
    }

    /// Appends the messages that precede events, or sends a whole state. Returns true if events may
    /// follow.
    fn put_messages(&mut self, replica: &mut Replica<T>, now: u64, bytes: &mut Vec<u8>) -> bool {
        while bytes.len() < self.state.config.max_frame
            && let Some(message) = self.next_message(replica, now)
        {
            let mut out = Output::within(core::mem::take(bytes), replica.name_table());
            message.write(&mut out);
            self.names.uses(&out.used());
            *bytes = out.finish();
        }
        let Phase::Open(open) = &mut self.phase else { return false };
        if self.state.peer.must_wait(replica, open.known.peer_version()) {
            return false;
        }
        // A state follows the report of its version. If that waits for an fsync, the next write
        // would come before the state, and require another report.
        let may_follow = bytes.is_empty() || !replica.is_stored();
        let state = if may_follow { open.next_state(replica, now, &mut self.state) } else { None };
        let Some(state) = state else { return true };
        if !bytes.is_empty() {
            self.names.put_ahead(replica.name_table(), bytes);
            self.send(replica, core::mem::take(bytes), replica.changes(), now);
        }
        self.stream.send(Bytes::Shared(state), replica.changes());
        false
    }

    fn next_message(&mut self, replica: &mut Replica<T>, now: u64) -> Option<Message<T>> {
        let (mine, yours) = self.stream.sessions();
        // The introduction comes first, once the peer can receive it.
        if yours.is_some()
            && let Some(name) = self.state.peer.must_name(replica)
        {
            if !self.state.reported.version().is_empty() {
                // After a change of its id, this replica must show that it has seen its admission
                // before it sends events.
                self.state.reported.set_due();
            }
            return Some(Message::Name(name));
        }
        if yours.is_some() && self.must_notify_outdated() {
            return Some(Message::Outdated);
        }
        match &mut self.phase {
            // If the versions differ, this side's version goes along with the first call that
            // answers the peer's.
            Phase::Calling { has_reported } if !*has_reported => {
                let (payload, hello) = (self.stream.handshake()?, &self.hello.as_ref()?.version);
                let meeting = Handshake::read(payload).meets::<T>(hello, yours?).ok()?;
                *has_reported = meeting != Meeting::Equal;
                has_reported.then(|| Message::Have(self.state.reported.report(replica, mine)))
            }
            Phase::Differing { has_reported, .. } if !*has_reported => {
                *has_reported = true;
                Some(Message::Have(self.state.reported.report(replica, mine)))
            }
            Phase::Calling { .. } | Phase::Differing { .. } => None,
            Phase::Open(open) => {
                if let Some(outside) = self.state.peer.must_reject(replica, open.known.peer_version()) {
                    return Some(Message::Outside(outside));
                }
                if self.state.peer.must_wait(replica, open.known.peer_version()) {
                    return None;
                }
                let message = open.next_message(replica, now, (mine, yours), &mut self.state);
                if message.is_some() || !self.state.has_announcements(replica) {
                    return message;
                }
                let notices = replica.shared.presence.since(self.state.announced, mine, now);
                self.state.announced = replica.shared.presence.changes();
                (!notices.is_empty()).then_some(Message::Present(notices))
            }
        }
    }
}
