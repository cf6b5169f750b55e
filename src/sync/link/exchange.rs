//! Anti-entropy for peers that the log no longer reaches: set reconciliation, and state transfer.

use crate::kernel::DeltaOf;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::known::Known;
use super::{FREE, LinkState};
use crate::causality::Version;
use crate::replica::{Portable, Replica, Replicated};
use crate::sync::hash::mix;
use crate::sync::message::Message;
use crate::sync::reconcile::{self, Ask, Message as Part, Outcome, Reconciling, Scan, Step};
use crate::sync::shared::turn::{Permit, Ticket};
use crate::sync::{LinkError, first_of};

/// The approximate number of bytes that a fact takes in a whole state.
const FACT_BYTES: u64 = 12;

/// The maximum number of consecutive requests to a peer that has settled more each time.
const MAX_QUESTIONS: u8 = 4;

#[derive(Default)]
pub(super) struct Exchange<T: Replicated> {
    task: Task<T>,
    /// The time when the task began, when the peer last made progress, or when this side's own work
    /// was paid for, whichever is latest: the peer may have to wait as long before it can continue.
    since: u64,
    /// The peer has events beyond its log, so this side is to pull.
    wish: Option<How>,
    /// This link's place in the queue of those that want to pull.
    ticket: Ticket,
    /// The peer's request. It waits until the peer's rate limit permits the work.
    asked: Option<Asked>,
    /// The scan of a reconciliation that this side gave up in favour of the peer's. The work is
    /// done and paid for.
    kept: Option<Arc<Scan>>,
    /// The horizon at which the peer wants to be asked, and the number of times it has said so.
    again: (Version, u8),
    outbox: Option<Part<DeltaOf<T>>>,
    /// True if the peer assumes that this side has events that it lacks. Only a new conversation
    /// corrects that.
    is_at_odds: bool,
    /// The version of the last state that was sent, which is not sent twice.
    sent: Option<Version>,
}

#[derive(Default)]
#[allow(clippy::large_enum_variant, reason = "there is one for each link")]
enum Task<T: Replicated> {
    #[default]
    Idle,
    /// This side waits for a whole state.
    Awaiting { _permit: Permit },
    /// The side that has asked holds a permit.
    Reconciling { reconciling: Reconciling<DeltaOf<T>>, permit: Option<Permit> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum How {
    Reconciling,
    Whole,
}

enum Asked {
    Whole,
    /// A reconciliation has shown that the state must be sent, and has paid for it.
    Given,
    Reconciliation {
        ask: Ask,
        /// The peer's version when it asked. The reconciliation does not cover what the peer has
        /// learned since.
        peer_version: Version,
    },
}

/// The data about the conversation that a task needs.
#[derive(Clone, Copy)]
pub(super) struct With<'a> {
    pub(super) known: &'a Known,
    /// The session numbers of this side and of the peer.
    pub(super) sessions: (u32, Option<u32>),
    /// True if the peer is not in the group, so only a whole state is accepted from it.
    pub(super) is_stranger: bool,
    /// True if the peer may be asked for its events.
    pub(super) may_ask: bool,
    pub(super) now: u64,
}

impl<T: Replicated> Exchange<T> {
    /// Returns true if nothing is being exchanged or about to be.
    pub(super) fn is_idle(&self) -> bool {
        !self.is_busy() && self.wish.is_none() && self.asked.is_none()
    }

    /// Returns true if the peer assumes that this side has events that it lacks.
    pub(super) fn is_at_odds(&self) -> bool {
        self.is_at_odds
    }

    /// Returns true if a task is running, so it is not known yet what the peer lacks.
    pub(super) fn is_busy(&self) -> bool {
        !matches!(self.task, Task::Idle) || self.outbox.is_some()
    }

    /// Records that the peer has events beyond its log.
    pub(super) fn wish(&mut self) {
        self.wish = self.wish.or(Some(How::Reconciling));
    }

    /// Records that this side must begin with the peer's state.
    pub(super) fn wish_whole(&mut self) {
        if !self.is_busy() {
            self.wish = Some(How::Whole);
        }
    }

    /// Records that the peer asks for the whole state.
    pub(super) fn ask_whole(&mut self) {
        // A peer that asks for the whole state has given up the reconciliation.
        if let Task::Reconciling { .. } = self.task {
            self.task = Task::Idle;
        }
        (self.asked, self.kept) = (Some(Asked::Whole), None);
    }

    /// Handles the peer's whole state, which must have been asked for. If it ends a reconciliation,
    /// this side sends what the peer lacks next, and the peer's version after that is returned.
    pub(super) fn handle_state(&mut self, state: &T::State) -> Result<Option<Version>, LinkError> {
        match core::mem::replace(&mut self.task, Task::Idle) {
            Task::Awaiting { .. } => Ok(None),
            Task::Reconciling { reconciling, .. } if reconciling.takes_state() => {
                let mine = reconciling.mine().clone();
                self.outbox = reconciling.handle_state(state);
                Ok(self.outbox.is_some().then_some(mine))
            }
            Task::Reconciling { .. } | Task::Idle => {
                Err(LinkError::Protocol("a state that was not requested"))
            }
        }
    }

    /// Ends a reconciliation or a transfer.
    pub(super) fn is_done(&mut self) {
        (self.task, self.wish, self.again) = (Task::Idle, None, (Version::new(), 0));
    }

    /// Ignores an answer or a solution. An answer ends the reconciliation that this side has asked
    /// for. After a solution the peer assumes that this side has everything in it, and would
    /// continue with later events.
    pub(super) fn ignore(&mut self, part: &Part<DeltaOf<T>>) {
        if matches!(part, Part::Solved(_)) {
            self.is_at_odds = true;
        } else if matches!(&self.task, Task::Reconciling { reconciling, .. } if reconciling.takes_state()) {
            self.is_done();
        }
    }

    /// Returns true if the peer makes no progress with the task. Each fragment of a whole state
    /// counts as progress.
    pub(super) fn is_stalled(&self, now: u64, progress_at: u64, stall_timeout: u64) -> bool {
        self.stalls_at(progress_at, stall_timeout).is_some_and(|at| now >= at)
    }

    fn stalls_at(&self, progress_at: u64, stall_timeout: u64) -> Option<u64> {
        let is_running = !matches!(self.task, Task::Idle);
        is_running.then(|| self.since.max(progress_at).saturating_add(stall_timeout))
    }

    pub(super) fn timeout(&self, progress_at: u64, link_state: &LinkState) -> Option<u64> {
        if self.is_idle() {
            return None;
        }
        let is_waiting = self.asked.is_some() || self.wish.is_some();
        let opens =
            is_waiting.then(|| link_state.rate_limit.opens_at(link_state.config.max_work_rate)).flatten();
        // While another link holds the permit, check now and then whether it still does.
        let is_queued = self.wish.is_some() && opens.is_none() && !self.is_busy();
        let turn = is_queued.then(|| self.since.saturating_add(link_state.config.retry));
        first_of([self.stalls_at(progress_at, link_state.config.stall_timeout), opens, turn])
    }

    /// Returns true if the next step requires that the peer knows this replica's version.
    pub(super) fn is_about_to(&self, now: u64, link_state: &mut LinkState) -> bool {
        let wants = self.asked.is_some() || self.wish.is_some() && !self.is_busy();
        let is_paid = matches!(self.asked, Some(Asked::Given)) || self.kept.is_some();
        is_paid || wants && link_state.rate_limit.is_open(now, link_state.config.max_work_rate)
    }

    /// Returns the next message. The peer knows this replica's version.
    pub(super) fn next_message(
        &mut self,
        replica: &mut Replica<T>,
        with: With<'_>,
        link_state: &mut LinkState,
    ) -> Option<Message<T>> {
        if self.outbox.is_none() && self.is_about_to(with.now, link_state) {
            if self.asked.is_some() {
                self.serve(replica, with, link_state);
            } else if with.may_ask && self.pull(replica, with, link_state) {
                return Some(Message::Whole);
            }
        }
        let part = self.outbox.take()?;
        Some(Message::Reconcile(if link_state.peer.is_outdated { part.without_new_facts() } else { part }))
    }

    /// Answers a reconciliation that the peer has asked for.
    fn serve(&mut self, replica: &mut Replica<T>, with: With<'_>, link_state: &mut LinkState) {
        let is_to_reconcile = matches!(self.asked, Some(Asked::Reconciliation { .. })) && !with.is_stranger;
        if is_to_reconcile && !link_state.finds_room(replica, with.now) {
            return;
        }
        let (ask, peer_version) = match self.asked.take() {
            // Nothing is accepted from a stranger, so it needs the whole state.
            Some(Asked::Reconciliation { ask, peer_version }) if !with.is_stranger => (ask, peer_version),
            Some(Asked::Reconciliation { .. }) => {
                (self.asked, self.kept) = (Some(Asked::Whole), None);
                return;
            }
            asked => {
                self.asked = asked;
                return;
            }
        };
        // The replica has only a weak reference to a scan, so a kept one is dropped after this
        // call.
        let (kept, scan) = (self.kept.take(), replica.scan(&ask.horizon));
        if kept.is_none() {
            link_state.rate_limit.charge(scan.cost(), with.now);
        }
        let step = if fits(replica.state(), link_state) {
            Reconciling::serve(scan, replica.state(), &peer_version, ask, FACT_BYTES)
        } else {
            Step::Incomparable
        };
        let step = match step {
            // It would have to join the peer's state.
            Step::Go(Reconciling::Taking(_), _) if link_state.is_one_way() => Step::Incomparable,
            step => step,
        };
        self.resume(step, None, with.now, link_state);
    }

    /// Begins to pull if there is something to pull and it is this link's turn. Returns true if the
    /// whole state must be asked for.
    fn pull(&mut self, replica: &mut Replica<T>, with: With<'_>, link_state: &mut LinkState) -> bool {
        let peer_version = with.known.peer_version();
        link_state.rate_limit.charge((peer_version.interval_count() as u64).saturating_sub(FREE), with.now);
        if replica.has(peer_version) {
            // The peer does not know it yet: its version was sent just now.
            self.wish = None;
            return false;
        }
        self.since = with.now;
        let Some(permit) = replica.shared.turn.permit(&self.ticket, with.now, link_state.config.turn) else {
            return false;
        };
        let (mine, yours) = with.sessions;
        let compares = T::State::HAS_FACTS
            && self.wish == Some(How::Reconciling)
            && !with.is_stranger
            && !replica.version().is_empty()
            && fits(replica.state(), link_state)
            // If both ask at once, the one with the smaller session number gives way; if they are
            // equal, neither does.
            && Some(mine) != yours;
        self.wish = None;
        if !compares {
            if T::State::HAS_FACTS {
                // A state may have few bytes, but joining it goes through all facts here.
                link_state.rate_limit.charge(replica.scan(Version::EMPTY).cost(), with.now);
            }
            self.task = Task::Awaiting { _permit: permit };
            return true;
        }
        let scan = replica.scan(&self.again.0);
        link_state.rate_limit.charge(scan.cost(), with.now);
        // A salt that is drawn for each reconciliation keeps peers from preparing facts with
        // colliding hashes.
        let salt = mix((u64::from(mine) << 32 | u64::from(yours.unwrap_or(0))) ^ mix(with.now));
        let step = Reconciling::ask(scan, replica.state(), peer_version, salt);
        self.resume(step, Some(permit), with.now, link_state);
        false
    }

    /// Handles a part of a reconciliation. Returns what the state lacks, once that is known.
    pub(super) fn handle_part(
        &mut self,
        part: Part<DeltaOf<T>>,
        with: With<'_>,
        link_state: &mut LinkState,
    ) -> Result<Option<Outcome<DeltaOf<T>>>, LinkError> {
        if let Part::Ask(ask) = part {
            return self.handle_ask(ask, with, link_state).map(|()| None);
        }
        // A side that is sent a state in place of an answer replies with what the sender lacks, as
        // if the sender could accept that. The sender may have asked a question of its own
        // meanwhile.
        let has_shown =
            matches!(&self.task, Task::Reconciling { reconciling, .. } if !reconciling.takes_state());
        if matches!(part, Part::Solved(_)) && !has_shown {
            self.is_at_odds = true;
            return Ok(None);
        }
        let Task::Reconciling { reconciling, permit } = core::mem::replace(&mut self.task, Task::Idle) else {
            return Err(LinkError::Protocol("a part of a reconciliation that was not requested"));
        };
        link_state.stats.visited += reconciling.cost();
        link_state.rate_limit.charge(reconciling.cost(), with.now);
        let is_mine = permit.is_some();
        let step = reconciling.handle(part, with.known.peer_version());
        let step = step.map_err(|reconcile::ProtocolError(what)| LinkError::Protocol(what))?;
        let outcome = self.resume(step, permit, with.now, link_state);
        if let Some(outcome) = &outcome {
            link_state.stats.disagreed += u64::from(!outcome.agrees);
            if is_mine {
                link_state.stats.comparisons += 1;
                link_state.stats.cells += outcome.cells;
                link_state.stats.asked += outcome.tables;
            }
        }
        Ok(outcome)
    }

    fn handle_ask(&mut self, ask: Ask, with: With<'_>, link_state: &mut LinkState) -> Result<(), LinkError> {
        let (mine, yours) = with.sessions;
        match self.task {
            // The peer gives way when it receives this side's question.
            Task::Awaiting { .. } => return Ok(()),
            Task::Reconciling { permit: Some(_), .. } if Some(mine) > yours => return Ok(()),
            Task::Reconciling { permit: None, .. } => {
                return Err(LinkError::Protocol("a second reconciliation within the first"));
            }
            Task::Reconciling { permit: Some(_), .. } | Task::Idle => {}
        }
        if self.asked.is_some() {
            return Err(LinkError::Protocol("questions without waiting for answers"));
        }
        if let Task::Reconciling { reconciling, .. } = core::mem::replace(&mut self.task, Task::Idle) {
            // The scan for this side's own question also serves for the answer.
            self.kept = Some(reconciling.into_scan());
        }
        let peer_version = with.known.peer_version().clone();
        link_state.rate_limit.charge((peer_version.interval_count() as u64).saturating_sub(FREE), with.now);
        self.asked = Some(Asked::Reconciliation { ask, peer_version });
        Ok(())
    }

    fn resume(
        &mut self,
        step: Step<DeltaOf<T>>,
        permit: Option<Permit>,
        now: u64,
        link_state: &LinkState,
    ) -> Option<Outcome<DeltaOf<T>>> {
        // Time in which this side cannot afford the next step does not count as a lack of progress.
        self.since =
            link_state.rate_limit.opens_at(link_state.config.max_work_rate).map_or(now, |at| at.max(now));
        match step {
            Step::Go(reconciling, part) => {
                self.outbox = Some(part);
                self.task = Task::Reconciling { reconciling, permit };
            }
            Step::Give(reconciling) => {
                self.asked = Some(Asked::Given);
                self.task = Task::Reconciling { reconciling, permit };
            }
            // The peer has asked, so it accepts a state in place of an answer. It refuses one that
            // it has not asked for.
            Step::Incomparable if permit.is_none() => self.asked = Some(Asked::Given),
            Step::Incomparable => self.wish = Some(How::Whole),
            Step::Again(horizon) if permit.is_none() => self.outbox = Some(Part::Again(horizon)),
            Step::Again(_) if self.again.1 + 1 >= MAX_QUESTIONS => self.wish = Some(How::Whole),
            Step::Again(horizon) => {
                (self.wish, self.again) = (Some(How::Reconciling), (horizon, self.again.1 + 1));
            }
            Step::Done(outcome, part) => {
                self.outbox = part;
                return Some(outcome);
            }
        }
        None
    }

    /// Returns the whole state as a message, if the peer has asked for it and knows the version.
    pub(super) fn next_state(
        &mut self,
        replica: &mut Replica<T>,
        now: u64,
        link_state: &mut LinkState,
    ) -> Option<Arc<Vec<u8>>> {
        let (may_send, is_new) = match self.asked {
            Some(Asked::Whole) => {
                let is_new = self.sent.as_ref() != Some(replica.version());
                (link_state.rate_limit.is_open(now, link_state.config.max_work_rate), is_new)
            }
            Some(Asked::Given) => (true, true),
            Some(Asked::Reconciliation { .. }) | None => (false, false),
        };
        if !may_send || link_state.reported.version() != replica.version() {
            return None;
        }
        if is_new && replica.shared_state().is_none() && !link_state.finds_room(replica, now) {
            return None;
        }
        self.asked = None;
        // The peer has been sent this very state, and the stream delivers it.
        if !is_new {
            return None;
        }
        if let Task::Reconciling { reconciling, .. } = &mut self.task
            // The replica was written to since the reconciliation began, so the peer gets more than
            // was compared.
            && reconciling.mine() != replica.version()
        {
            let scan = replica.scan(Version::EMPTY);
            link_state.rate_limit.charge(scan.cost(), now);
            reconciling.given(scan);
        }
        self.sent = Some(replica.version().clone());
        let state = replica.state_message();
        link_state.rate_limit.charge(state.len() as u64 / FACT_BYTES, now);
        link_state.stats.states += 1;
        Some(state)
    }
}

/// Returns true if a peer reads this side's parts of a reconciliation, which name the events that
/// were removed before they arrived. A hostile peer may have brought any number of those. Then only
/// whole states are exchanged.
fn fits(state: &impl Portable, link_state: &LinkState) -> bool {
    link_state.check_intervals(state.ahead().interval_count() + state.horizon().interval_count()).is_ok()
}

impl<T: Replicated> fmt::Debug for Exchange<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = match &self.task {
            Task::Idle => "idle",
            Task::Awaiting { .. } => "awaiting",
            Task::Reconciling { permit: Some(_), .. } => "asking",
            Task::Reconciling { permit: None, .. } => "serving",
        };
        f.debug_struct("Exchange")
            .field("task", &task)
            .field("wish", &self.wish)
            .field("asked", &self.asked.is_some())
            .finish_non_exhaustive()
    }
}
