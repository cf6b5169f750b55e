//! The conversation once both versions are known.

use alloc::borrow::Cow;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::exchange::{Exchange, With};
use super::known::{Known, Report};
use super::names::Names;
use super::outdated::Outdated;
use super::poll::Due;
use super::push::Push;
use super::transfer::{Outcome, Transfer};
use super::{FREE, LinkState};
use crate::kernel::{DeltaOf, Events, Root};
use crate::replica::{Portable, Replica, Replicated};
use crate::sync::message::Message;
use crate::sync::peer::{Content, Delivery, Verdict};
use crate::sync::reconcile::Message as Part;
use crate::sync::shared::batch::Batch;
use crate::sync::shared::transfers;
use crate::sync::transport::Stream;
use crate::sync::{Config, LinkError, first_of};

pub(super) struct Open<T: Replicated> {
    pub(super) known: Known,
    pub(super) push: Push,
    exchange: Exchange<T>,
    transfer: Transfer,
    /// True if the peer's version does not match its fingerprint, so the peer must report it from
    /// the beginning.
    must_ask_again: bool,
    next_probe: u64,
}

impl<T: Replicated> Open<T> {
    pub(super) fn new(known: Known, now: u64, config: &Config) -> Self {
        Open {
            known,
            push: Push::new(),
            exchange: Exchange::default(),
            transfer: Transfer::default(),
            must_ask_again: false,
            next_probe: now.saturating_add(config.probe),
        }
    }

    pub(super) fn is_idle(&self, replica: &Replica<T>, link_state: &LinkState) -> bool {
        self.exchange.is_idle()
            && self.transfer.is_idle()
            && (link_state.peer.is_outdated || self.known.lacking(replica.version()).is_empty())
    }

    /// Returns true if the peer has a wrong record of this side's events, which only a new
    /// conversation corrects.
    pub(super) fn is_at_odds(&self) -> bool {
        self.exchange.is_at_odds()
    }

    /// Handles a report of the peer's version.
    pub(super) fn handle_report(
        &mut self,
        report: Report,
        is_idle: bool,
        link_state: &mut LinkState,
    ) -> Result<(), LinkError> {
        // From the events that it receives, the peer learns that this side has them.
        if is_idle {
            link_state.reported.sent(self.known.sent());
        } else {
            // Others may still be on their way, so only those that the report confirms count.
            link_state.reported.sent(&self.known.sent().intersection(&report.new_events));
        }
        let outcome = self.known.handle_report(report, is_idle, &link_state.config)?;
        link_state.outdated.iter_mut().for_each(Outdated::handle_report);
        self.must_ask_again |= outcome.is_misunderstood;
        // After a report the peer may lack other events than before.
        let may_lack_others = outcome.lacks_more || self.exchange.is_idle() && self.push.is_beyond();
        if may_lack_others && !link_state.peer.is_outdated {
            self.push.look_again();
        }
        Ok(())
    }

    pub(super) fn handle_message(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        message: Message<T>,
        stream: &Stream,
        link_state: &mut LinkState,
    ) -> Result<bool, LinkError> {
        match message {
            Message::Have(report) => {
                link_state.peer.handle_claim(replica, &report.new_events, now);
                self.handle_report(report, stream.is_idle(), link_state)?;
            }
            Message::Repeat => link_state.reported.set_repeat(),
            Message::Settled(horizon) => {
                link_state.check_intervals(horizon.interval_count())?;
                link_state.peer.settled(horizon);
            }
            // The peer did not know yet that this side accepts nothing.
            Message::Events(_) | Message::Beyond if link_state.is_one_way() => {}
            Message::Events(delta) => return self.handle_events(replica, now, delta, link_state),
            Message::Beyond if self.transfer.want(replica, now, link_state) => {}
            Message::Beyond => self.exchange.wish(),
            Message::Transfer(message) => {
                if self.transfer.handle(replica, message, now, link_state)? == Outcome::Refused {
                    self.exchange.wish();
                }
            }
            Message::Whole => self.exchange.ask_whole(),
            Message::State(state) => return self.handle_state(replica, now, state, link_state),
            Message::Reconcile(part) => {
                return self.handle_part(replica, now, part, stream.sessions(), link_state);
            }
            Message::Name(_) | Message::Outside(_) | Message::Outdated | Message::Present(_) => {}
        }
        Ok(false)
    }

    fn handle_events(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        delta: DeltaOf<T>,
        link_state: &mut LinkState,
    ) -> Result<bool, LinkError> {
        let verdict =
            link_state.peer.may_bring(replica, self.known.peer_version(), &Content::Events(&delta))?;
        let added = link_state.introduce(replica, delta.events(), now)?;
        // The peer has these events, even if this side accepts none of them.
        self.known.has(delta.events(), &link_state.config)?;
        if verdict == Verdict::Ignore {
            return Ok(false);
        }
        link_state.check_work(now)?;
        let (has_looked, work) = (self.push.is_at_end(replica), replica.state().work());
        let grew = replica.try_apply(delta)?;
        link_state.applying.charge(replica.state().work() - work, now);
        if has_looked {
            // Events that came from the peer are not new to it.
            self.push.skip(replica);
        }
        link_state.introductions.make(added);
        Ok(grew)
    }

    fn handle_state(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        state: T::State,
        link_state: &mut LinkState,
    ) -> Result<bool, LinkError> {
        let shown = self.exchange.handle_state(&state)?;
        let verdict = link_state.peer.may_bring(
            replica,
            self.known.peer_version(),
            &Content::State(&state, state.version()),
        )?;
        // All checks come first, because a joined state cannot be taken out again.
        let added = link_state.introduce(replica, state.version(), now)?;
        self.known.has(state.version(), &link_state.config)?;
        if let Some(shown) = shown.filter(|_| !link_state.peer.is_outdated) {
            self.known.sends(&shown);
        }
        self.is_done(link_state);
        if verdict == Verdict::Ignore {
            return Ok(false);
        }
        let grew = replica.try_join(Cow::Owned(state))?;
        link_state.introductions.make(added);
        Ok(grew)
    }

    fn handle_part(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        part: Part<DeltaOf<T>>,
        sessions: (u32, Option<u32>),
        link_state: &mut LinkState,
    ) -> Result<bool, LinkError> {
        if matches!(part, Part::Solved(_)) && link_state.is_one_way() {
            // The peer has what it lacked.
            self.is_done(link_state);
            return Ok(false);
        }
        if matches!(part, Part::Answer(_) | Part::Solved(_))
            && link_state.peer.may_bring(replica, self.known.peer_version(), &Content::Facts)?
                == Verdict::Ignore
        {
            self.exchange.ignore(&part);
            return Ok(false);
        }
        link_state.check_intervals(part.intervals())?;
        let is_stranger = link_state.peer.is_stranger(replica, self.known.peer_version());
        let with = With { known: &self.known, sessions, is_stranger, may_ask: true, now };
        let Some(outcome) = self.exchange.handle_part(part, with, link_state)? else { return Ok(false) };
        let added = link_state.introduce(replica, outcome.peer_version(), now)?;
        self.known.has(outcome.peer_version(), &link_state.config)?;
        if !link_state.peer.is_outdated {
            self.known.sends(outcome.mine());
        }
        self.is_done(link_state);
        let rest = outcome.into_rest();
        let horizon = rest.settled.clone();
        let is_settled = || !horizon.is_empty();
        if link_state.peer.permissions.judge(replica.version(), &rest.seen, is_settled)? == Verdict::Ignore {
            return Ok(false);
        }
        if replica.group().is_some() {
            // The state that the facts complete shows which events a member may bring.
            let mut state = replica.state().clone();
            state.complete(rest.clone())?;
            let content = Content::State(&state, &rest.seen);
            if link_state.peer.may_bring(replica, self.known.peer_version(), &content)? == Verdict::Ignore {
                return Ok(false);
            }
        }
        let grew = replica.complete(rest)?;
        // As after a join: everything that the peer had seen when it settled is here now.
        replica.settle(&horizon);
        link_state.introductions.make(added);
        Ok(grew)
    }

    /// Ends a reconciliation or a transfer.
    fn is_done(&mut self, link_state: &mut LinkState) {
        self.exchange.is_done();
        self.push.forget_beyond();
        self.push.look_back();
        link_state.reported.set_due();
    }

    /// Handles the passage of time. Returns true if the peer makes no progress with its task. If
    /// others wait for memory (`is_short`), it has only one turn for that, and for reading what it
    /// is sent.
    pub(super) fn poll_time(
        &mut self,
        now: u64,
        stream: &Stream,
        is_short: bool,
        link_state: &mut LinkState,
    ) -> bool {
        link_state.waits_for_room = None;
        if now >= self.next_probe {
            self.next_probe = now.saturating_add(link_state.config.probe);
            link_state.reported.set_due();
        }
        let Config { stall_timeout, turn, .. } = link_state.config;
        let (stall_timeout, unread) = if is_short {
            (stall_timeout.min(turn), stream.shared_stands_since())
        } else {
            (stall_timeout, None)
        };
        unread.is_some_and(|since| now >= since.saturating_add(stall_timeout))
            || self.exchange.is_stalled(now, stream.progress_at(), stall_timeout)
    }

    pub(super) fn timeout(&self, progress_at: u64, link_state: &LinkState) -> Option<u64> {
        let waits = self.push.must_look_again() || link_state.reported.must_repeat();
        // Deferred work resumes as soon as the rate limit permits it.
        let opens = waits.then(|| link_state.rate_limit.opens_at(link_state.config.max_work_rate)).flatten();
        let room = link_state.waits_for_room.map(|at| at.saturating_add(link_state.config.retry));
        first_of([Some(self.next_probe), opens, room, self.exchange.timeout(progress_at, link_state)])
    }

    /// Returns true if there may be a message other than new events of the log.
    pub(super) fn has_message(&self, replica: &Replica<T>, link_state: &LinkState) -> bool {
        // In a group the membership of either side can change with any event, and may require a
        // notice.
        let is_judged = replica.shared.group_data.is_some() || link_state.peer.is_outdated;
        is_judged
            || self.must_ask_again
            || link_state.reported.has_pending()
            || link_state.has_announcements(replica)
            || !self.exchange.is_idle()
            || !self.transfer.is_idle()
            || !self.push.is_streaming(replica)
    }

    /// Returns the messages that may be due, if only events were at the last poll.
    #[inline]
    pub(super) fn due(&self, replica: &Replica<T>) -> Due {
        self.push.due(replica)
    }

    /// Returns the next message, if there is one. `sessions` are the session numbers of this side
    /// and of the peer.
    pub(super) fn next_message(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        sessions: (u32, Option<u32>),
        link_state: &mut LinkState,
    ) -> Option<Message<T>> {
        if core::mem::take(&mut self.must_ask_again) {
            return Some(Message::Repeat);
        }
        if link_state.reported.must_repeat()
            && link_state.rate_limit.is_open(now, link_state.config.max_work_rate)
        {
            // The peer asks with one byte, and the answer is the whole version.
            link_state
                .rate_limit
                .charge((replica.version().interval_count() as u64).saturating_sub(FREE), now);
            link_state.reported.repeat();
        }
        let is_newcomer = replica.version().is_empty() && replica.group().is_some();
        if is_newcomer && !self.known.peer_version().is_empty() && !link_state.is_one_way() {
            // A newcomer begins with the state of a member.
            self.exchange.wish_whole();
        }
        link_state.reported.renew(replica);
        let with = With { known: &self.known, sessions, is_stranger: false, may_ask: true, now };
        let pulls = self.transfer.is_about_to_pull(replica, with, link_state);
        let is_about_to = pulls || self.exchange.is_about_to(now, link_state);
        if is_about_to || link_state.reported.is_now_due() {
            // The stream delivers these events before the report, so the report can leave them out.
            link_state.reported.sent(self.known.sent());
        }
        // Both sides must compare from the same version of this replica.
        if is_about_to && link_state.reported.version() != replica.version() {
            link_state.reported.set_due();
        }
        // A newcomer that receives no report asks for nothing.
        let has_reported_nothing = replica.group().is_some()
            && link_state.reported.version().is_empty()
            && !replica.version().is_empty();
        if link_state.reported.is_now_due() || has_reported_nothing {
            return Some(Message::Have(link_state.reported.report(replica, sessions.0)));
        }
        if let Some(horizon) = link_state.reported.report_settled(|| replica.state().horizon()) {
            return Some(Message::Settled(horizon));
        }
        if pulls {
            return self.transfer.pull(replica, with, link_state).map(Message::Transfer);
        }
        let is_stranger = link_state.peer.is_stranger(replica, self.known.peer_version());
        let may_ask = link_state.peer.may_ask(replica, self.known.peer_version());
        let with = With { known: &self.known, sessions, is_stranger, may_ask, now };
        self.exchange.next_message(replica, with, link_state)
    }

    pub(super) fn note_progress(&self, replica: &mut Replica<T>, stream: &Stream) {
        if !self.transfer.is_idle() {
            self.transfer.note_progress(replica, stream.progress_at());
        }
    }

    /// Returns the next message of a transfer in slices.
    pub(super) fn next_slice(
        &mut self,
        replica: &mut Replica<T>,
        link_state: &mut LinkState,
    ) -> Option<transfers::Message> {
        let (message, outcome) = self.transfer.poll(replica, link_state)?;
        if outcome == Outcome::Served {
            self.push.forget_beyond();
        }
        Some(message)
    }

    /// Returns the whole state, if the peer has asked for it.
    pub(super) fn next_state(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        link_state: &mut LinkState,
    ) -> Option<Arc<Vec<u8>>> {
        let state = self.exchange.next_state(replica, now, link_state)?;
        self.known.sends(replica.version());
        self.push.forget_beyond();
        Some(state)
    }

    /// Returns the message with the next events of the log, if the peer has none of them and knows
    /// the names that they use.
    #[inline]
    pub(super) fn next_batch<'a>(
        &mut self,
        replica: &'a mut Replica<T>,
        names: &Names,
        config: &Config,
    ) -> Option<&'a mut Batch> {
        self.push.next_batch(replica, &mut self.known, names, config)
    }

    /// Appends the events that the peer lacks, and records the names that they use.
    pub(super) fn push(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        out: (&mut Vec<u8>, &mut Names),
        link_state: &mut LinkState,
    ) {
        if self.exchange.is_busy() {
            return;
        }
        let with_events = match link_state.peer.delivery(replica, self.known.peer_version()) {
            Delivery::Nothing => return,
            Delivery::Events => true,
            Delivery::State => false,
        };
        self.push.poll(replica, &mut self.known, with_events, now, out, link_state);
    }
}

impl<T: Replicated> fmt::Debug for Open<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open")
            .field("push", &self.push)
            .field("exchange", &self.exchange)
            .finish_non_exhaustive()
    }
}
