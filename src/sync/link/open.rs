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
use super::{FREE, LinkState};
use crate::kernel::{DeltaOf, Events, Root};
use crate::replica::{Portable, Replica, Replicated};
use crate::sync::message::Message;
use crate::sync::peer::{Brings, Take, Tell};
use crate::sync::reconcile::Message as Part;
use crate::sync::shared::batch::Batch;
use crate::sync::transport::Stream;
use crate::sync::{Config, LinkError, first_of};

pub(super) struct Open<T: Replicated> {
    pub(super) known: Known,
    push: Push,
    exchange: Exchange<T>,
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
            exchange: Exchange::new(),
            must_ask_again: false,
            next_probe: now.saturating_add(config.probe),
        }
    }

    pub(super) fn is_idle(&self, replica: &Replica<T>, here: &LinkState) -> bool {
        self.exchange.is_idle() && (here.peer.is_outdated || self.known.lacking(replica.version()).is_empty())
    }

    /// Returns true if the peer has a wrong record of this side's events, which only a new
    /// conversation corrects.
    pub(super) fn is_at_odds(&self) -> bool {
        self.exchange.is_at_odds()
    }

    /// Handles a report of the peer's version.
    pub(super) fn hear(
        &mut self,
        report: Report,
        is_idle: bool,
        here: &mut LinkState,
    ) -> Result<(), LinkError> {
        // From the events that it receives, the peer learns that this side has them.
        if is_idle {
            here.told.sent(self.known.sent());
        } else {
            // Others may still be on their way, so only those that the report confirms count.
            here.told.sent(&self.known.sent().intersection(&report.news));
        }
        let heard = self.known.hear(report, is_idle, &here.config)?;
        here.outdated.iter_mut().for_each(Outdated::hear);
        self.must_ask_again |= heard.is_misunderstood;
        // After a report the peer may lack other events than before.
        let may_lack_others = heard.lacks_more || self.exchange.is_idle() && self.push.is_beyond();
        if may_lack_others && !here.peer.is_outdated {
            self.push.look_again();
        }
        Ok(())
    }

    pub(super) fn take(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        message: Message<T>,
        stream: &Stream,
        here: &mut LinkState,
    ) -> Result<bool, LinkError> {
        match message {
            Message::Have(report) => {
                here.peer.hears(replica, &report.news, now);
                self.hear(report, stream.is_idle(), here)?;
            }
            Message::Repeat => here.told.set_repeat(),
            Message::Settled(horizon) => {
                here.check_intervals(horizon.interval_count())?;
                here.peer.settled(horizon);
            }
            // The peer did not know yet that this side takes in nothing.
            Message::Events(_) | Message::Beyond if here.outdated.is_some() => {}
            Message::Events(delta) => return self.take_events(replica, now, delta, here),
            Message::Beyond => self.exchange.wish(),
            Message::Whole => self.exchange.ask_whole(),
            Message::State(state) => return self.take_state(replica, now, state, here),
            Message::Compare(part) => return self.take_part(replica, now, part, stream.sessions(), here),
            Message::Name(_) | Message::Outside(_) | Message::Outdated | Message::Present(_) => {}
        }
        Ok(false)
    }

    fn take_events(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        delta: DeltaOf<T>,
        here: &mut LinkState,
    ) -> Result<bool, LinkError> {
        let take = here.peer.may_bring(replica, self.known.heard(), &Brings::Events(&delta))?;
        let added = here.introduce(replica, delta.events(), now)?;
        // The peer has these events, even if this side takes in none of them.
        self.known.has(delta.events(), &here.config)?;
        if take == Take::Ignore {
            return Ok(false);
        }
        here.check_work(now)?;
        let (has_looked, work) = (self.push.is_at_end(replica), replica.state().work());
        let grew = replica.try_apply(delta)?;
        here.applying.charge(replica.state().work() - work, now);
        if has_looked {
            // Events that came from the peer are not news to it.
            self.push.skip(replica);
        }
        here.introduced(added);
        Ok(grew)
    }

    fn take_state(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        state: T::State,
        here: &mut LinkState,
    ) -> Result<bool, LinkError> {
        let shown = self.exchange.take_state(&state)?;
        let take =
            here.peer.may_bring(replica, self.known.heard(), &Brings::State(&state, state.version()))?;
        // All checks come first, because a joined state cannot be taken out again.
        let added = here.introduce(replica, state.version(), now)?;
        self.known.has(state.version(), &here.config)?;
        if let Some(shown) = shown.filter(|_| !here.peer.is_outdated) {
            self.known.sends(&shown);
        }
        self.is_done(here);
        if take == Take::Ignore {
            return Ok(false);
        }
        let grew = replica.try_join(Cow::Owned(state))?;
        here.introduced(added);
        Ok(grew)
    }

    fn take_part(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        part: Part<DeltaOf<T>>,
        sessions: (u32, Option<u32>),
        here: &mut LinkState,
    ) -> Result<bool, LinkError> {
        if matches!(part, Part::Solved(_)) && here.outdated.is_some() {
            // The peer has what it lacked.
            self.is_done(here);
            return Ok(false);
        }
        if matches!(part, Part::Answer(_) | Part::Solved(_))
            && here.peer.may_bring(replica, self.known.heard(), &Brings::Facts)? == Take::Ignore
        {
            self.exchange.ignore(&part);
            return Ok(false);
        }
        here.check_intervals(part.intervals())?;
        let is_stranger = here.peer.is_stranger(replica, self.known.heard());
        let with = With { known: &self.known, sessions, is_stranger, may_ask: true, now };
        let Some(outcome) = self.exchange.take_part(part, with, here)? else { return Ok(false) };
        let added = here.introduce(replica, outcome.theirs(), now)?;
        self.known.has(outcome.theirs(), &here.config)?;
        if !here.peer.is_outdated {
            self.known.sends(outcome.mine());
        }
        self.is_done(here);
        let (horizon, rest) = (outcome.settled().clone(), outcome.into_rest());
        if replica.group().is_some() {
            // The state that the facts complete shows which events a member may bring.
            let mut state = replica.state().clone();
            state.complete(rest.clone())?;
            let brings = Brings::State(&state, &rest.seen);
            if here.peer.may_bring(replica, self.known.heard(), &brings)? == Take::Ignore {
                return Ok(false);
            }
        }
        let grew = replica.complete(rest)?;
        // As after a join: everything that the peer had seen when it settled is here now.
        replica.settle(&horizon);
        here.introduced(added);
        Ok(grew)
    }

    /// Ends a comparison or a transfer.
    fn is_done(&mut self, here: &mut LinkState) {
        self.exchange.is_done();
        self.push.forget_beyond();
        self.push.look_back();
        here.told.set_due();
    }

    /// Handles the passage of time. Returns true if the peer makes no progress with its task. If
    /// others wait for room, which `is_short` tells, it has only one turn for that, and for reading
    /// what it is sent.
    pub(super) fn poll_time(
        &mut self,
        now: u64,
        stream: &Stream,
        is_short: bool,
        here: &mut LinkState,
    ) -> bool {
        here.waits_for_room = None;
        if now >= self.next_probe {
            self.next_probe = now.saturating_add(here.config.probe);
            here.told.set_due();
        }
        let Config { stall_timeout, turn, .. } = here.config;
        let (stall_timeout, unread) = if is_short {
            (stall_timeout.min(turn), stream.shared_stands_since())
        } else {
            (stall_timeout, None)
        };
        unread.is_some_and(|since| now >= since.saturating_add(stall_timeout))
            || self.exchange.is_stalled(now, stream.went_on(), stall_timeout)
    }

    pub(super) fn timeout(&self, went_on: u64, here: &LinkState) -> Option<u64> {
        let waits = self.push.must_look_again() || here.told.must_repeat();
        // Work that was put off goes on as soon as the allowance has room for it.
        let opens = waits.then(|| here.rate_limit.opens_at(here.config.max_work_rate)).flatten();
        let room = here.waits_for_room.map(|at| at.saturating_add(here.config.retry));
        first_of([Some(self.next_probe), opens, room, self.exchange.timeout(went_on, here)])
    }

    /// Returns true if there may be a message other than new events of the log.
    pub(super) fn has_message(&self, replica: &Replica<T>, here: &LinkState) -> bool {
        // In a group the membership of either side can change with any event, and may require a
        // notice.
        let is_judged = replica.shared.group_data.is_some() || here.peer.is_outdated;
        is_judged
            || self.must_ask_again
            || here.told.has_news()
            || here.has_announcements(replica)
            || !self.exchange.is_idle()
            || !self.push.goes_on(replica)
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
        here: &mut LinkState,
    ) -> Option<Message<T>> {
        if core::mem::take(&mut self.must_ask_again) {
            return Some(Message::Repeat);
        }
        if here.told.must_repeat() && here.rate_limit.is_open(now, here.config.max_work_rate) {
            // The peer asks with one byte, and the answer is the whole version.
            here.rate_limit.charge((replica.version().interval_count() as u64).saturating_sub(FREE), now);
            here.told.repeat();
        }
        let is_newcomer = replica.version().is_empty() && replica.group().is_some();
        if is_newcomer && !self.known.heard().is_empty() && here.outdated.is_none() {
            // A newcomer begins with the state of a member.
            self.exchange.wish_whole();
        }
        here.told.renew(replica);
        let is_about_to = self.exchange.is_about_to(now, here);
        if is_about_to || here.told.is_now_due() {
            // The stream delivers these events before the report, so the report can leave them out.
            here.told.sent(self.known.sent());
        }
        // Both sides must compare from the same version of this replica.
        if is_about_to && here.told.version() != replica.version() {
            here.told.set_due();
        }
        // A newcomer that receives no report asks for nothing.
        let has_told_nothing =
            replica.group().is_some() && here.told.version().is_empty() && !replica.version().is_empty();
        if here.told.is_now_due() || has_told_nothing {
            return Some(Message::Have(here.told.tell(replica, sessions.0)));
        }
        if let Some(horizon) = here.told.tell_settled(|| replica.state().horizon()) {
            return Some(Message::Settled(horizon));
        }
        let is_stranger = here.peer.is_stranger(replica, self.known.heard());
        let may_ask = here.peer.may_ask(replica, self.known.heard());
        let with = With { known: &self.known, sessions, is_stranger, may_ask, now };
        self.exchange.next_message(replica, with, here)
    }

    /// Returns the whole state, if the peer has asked for it.
    pub(super) fn next_state(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        here: &mut LinkState,
    ) -> Option<Arc<Vec<u8>>> {
        let state = self.exchange.next_state(replica, now, here)?;
        self.known.sends(replica.version());
        self.push.forget_beyond();
        Some(state)
    }

    /// Returns the message with the next events of the log, if the peer has none of them and knows
    /// the names that they use.
    #[inline]
    pub(super) fn news<'a>(
        &mut self,
        replica: &'a mut Replica<T>,
        names: &Names,
        config: &Config,
    ) -> Option<&'a Batch> {
        self.push.news(replica, &mut self.known, names, config)
    }

    /// Appends the events that the peer lacks, and records the names that they use.
    pub(super) fn push(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        out: (&mut Vec<u8>, &mut Names),
        here: &mut LinkState,
    ) {
        if self.exchange.is_busy() {
            return;
        }
        let with_events = match here.peer.tell(replica, self.known.heard()) {
            Tell::Nothing => return,
            Tell::Events => true,
            Tell::State => false,
        };
        self.push.poll(replica, &mut self.known, with_events, now, out, here);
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
