//! The asker's side of a reconciliation.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::common::Common;
use super::estimate::Estimator;
use super::message::{Answer, Ask, Message, Solved};
use super::serving::Shown;
use super::{MAX_TABLES, Outcome, ProtocolError, Reconciling, Scan, Step, check_facts, table_of};
use crate::causality::Version;
use crate::kernel::Rest;
use crate::replica::{Portable, PortableDelta};
use crate::sync::reconcile::iblt::{Solver, Table};

/// A side that waits for the answer, or for the peer's whole state.
#[derive(Debug)]
pub(in crate::sync) struct Asking<D> {
    pub(super) scan: Arc<Scan>,
    pub(super) salt: u64,
    /// The facts that are new to the peer.
    pub(super) new_facts: D,
}

/// An asker that has too few cells.
#[derive(Debug)]
pub(in crate::sync) struct Solving<D> {
    pub(super) scan: Arc<Scan>,
    salt: u64,
    common: Common,
    solver: Solver,
    /// The sum of the hashes of the peer's facts.
    sum: u64,
    /// True if either side has live facts that it does not list.
    hides: bool,
    new_facts: D,
    /// Everything that is missing here, except for the removals.
    rest: Rest<D>,
}

impl<D: PortableDelta> Reconciling<D> {
    /// Asks a peer at version `peer_version`.
    ///
    /// `scan` is of `state`, and the peer must know the version of that. The writers of the facts
    /// must not be able to predict `salt`. The peer may, since it can make up its own facts anyway.
    pub(in crate::sync) fn ask<T: Portable<Delta = D>>(
        scan: Arc<Scan>,
        state: &T,
        peer_version: &Version,
        salt: u64,
    ) -> Step<D> {
        let common = Common::new(&scan.seen, peer_version, salt).filter(|_| !scan.facts.is_partial);
        let Some(common) = common else { return Step::Incomparable };
        let lacking =
            scan.seen.difference(peer_version).dot_count() + peer_version.difference(&scan.seen).dot_count();
        let estimator = Estimator::new(&common, &scan.facts, Estimator::worth(lacking));
        // The peer then pulls this state in its turn.
        if scan.is_mostly_new(estimator.facts()) {
            return Step::Incomparable;
        }
        let ask = Ask { salt, ahead: scan.ahead.clone(), horizon: scan.settled.clone(), estimator };
        let new_facts = scan.new_facts(state, peer_version);
        Step::Go(Reconciling::Asking(Asking { scan, salt, new_facts }), Message::Ask(ask))
    }
}

impl<D: PortableDelta> Asking<D> {
    pub(super) fn answered(
        self,
        answer: Answer<D>,
        peer_version: &Version,
    ) -> Result<Step<D>, ProtocolError> {
        let Asking { scan, salt, new_facts } = self;
        let Answer { hides, ahead, sum, cells, facts } = answer;
        check_facts(&facts, peer_version)?;
        let Some(common) = Common::new(&scan.seen, peer_version, salt) else { return Ok(Step::Incomparable) };
        let rest = Rest { seen: peer_version.clone(), ahead, facts, ..scan.rest() };
        let hides = hides || !scan.facts.hidden.is_empty();
        Solving { scan, salt, common, solver: Solver::default(), sum, hides, new_facts, rest }.solve(&cells)
    }

    pub(super) fn again(self, horizon: Version) -> Result<Step<D>, ProtocolError> {
        let is_seen = horizon.is_prefix() && self.scan.seen.covers(&horizon);
        is_seen.then_some(Step::Again(horizon)).ok_or(ProtocolError("a horizon that the asker has not seen"))
    }

    /// Sends the state: the server has more facts, and most of them differ.
    pub(super) fn give(self, ahead: Version, peer_version: &Version) -> Step<D> {
        Shown { scan: self.scan, salt: self.salt, seen: peer_version.clone(), ahead }.give()
    }

    /// Returns what the peer's state lacks, unless the scan is at another horizon. The peer
    /// may have received more events meanwhile, so events are numbered only now.
    pub(super) fn take<T: Portable<Delta = D>>(self, state: &T) -> Option<Message<D>> {
        let Asking { scan, salt, new_facts } = self;
        if scan.settled != state.horizon() {
            return None;
        }
        let (common, facts) =
            (Common::new(&scan.seen, state.version(), salt)?, state.list_facts(&scan.settled));
        if facts.is_partial || scan.facts.is_partial {
            return None;
        }
        let peer_facts = common.sorted(&facts);
        let mut mine = common.sorted(&scan.facts).into_iter().peekable();
        let (mut gone, mut sum, hidden) = (Vec::new(), 0_u64, scan.hidden());
        let is_hidden = |number| common.event(number).is_some_and(|(dot, _)| hidden.contains(dot));
        for (number, value) in peer_facts {
            while mine.next_if(|(mine, _)| *mine < number).is_some() {}
            if mine.next_if(|(mine, _)| *mine == number).is_some() || is_hidden(number) {
                sum = sum.wrapping_add(value);
            } else {
                gone.push(number);
            }
        }
        Some(Message::Solved(Solved { gone, sum, facts: new_facts }))
    }
}

impl<D: PortableDelta> Solving<D> {
    pub(super) fn solve(mut self, cells: &[u8]) -> Result<Step<D>, ProtocolError> {
        let turn = self.solver.turns();
        let peer_table = Table::read(cells, turn, self.common.width());
        let peer_table = peer_table.ok_or(ProtocolError("cells that are no table"))?;
        let (mine, sum) = table_of(&self.common, &self.scan.facts, turn, peer_table.len());
        self.solver.take(peer_table, &mine, &self.common);
        let Some(items) = self.solver.solution() else { return Ok(self.ask_more()) };
        // Both sides know the events of these items. An item that is live here was removed at the
        // peer, and any other one was removed here.
        let (only_mine, others) = self.common.live(&self.scan.facts, &items);
        let mut gone = items.clone();
        gone.retain(|number| only_mine.binary_search(number).is_err());
        // A wrong item was found in the tables, or the peer's message is false.
        if sum.wrapping_sub(self.sum_of(&only_mine)).wrapping_add(self.sum_of(&gone)) != self.sum {
            return Ok(self.ask_more());
        }
        let events = |numbers| {
            self.common.events(numbers).ok_or(ProtocolError("an IBLT holds events that nobody has"))
        };
        // A fact that is live here only, although the peer knows its event, was removed there.
        self.rest.gone = self.scan.gone(events(&only_mine)?);
        Ok(if !self.hides {
            self.done(gone, others)
        } else if self.scan.hidden().intersects(&events(&gone)?) {
            // The peer keeps a fact that settling would drop here, because of a concurrent event.
            self.ask_whole()
        } else {
            Step::Go(Reconciling::Checking(self.into(), gone, others), Message::Check { items, sum: others })
        })
    }

    /// Ends the reconciliation. `gone` and `others` are the parts of [`Solved`].
    pub(super) fn done(self, gone: Vec<u64>, others: u64) -> Step<D> {
        let Solving { scan, solver, new_facts, rest, .. } = self;
        let solved = Message::Solved(Solved { gone, sum: others, facts: new_facts });
        let (tables, cells) = (solver.turns(), solver.cells() as u64);
        Step::Done(Outcome { rest, scan, agrees: true, tables, cells }, Some(solved))
    }

    /// Returns the sum of the hashes of some events.
    fn sum_of(&self, numbers: &[u64]) -> u64 {
        let hashes = numbers.iter().filter_map(|number| self.common.event(*number)).map(|(_, hash)| hash);
        hashes.fold(0, u64::wrapping_add)
    }

    fn ask_more(self) -> Step<D> {
        if self.solver.turns() < MAX_TABLES {
            // The next table is solved together with those before, so their cells still count.
            return Step::Go(Reconciling::Solving(self.into()), Message::More);
        }
        self.ask_whole()
    }

    fn ask_whole(self) -> Step<D> {
        let ahead = self.scan.ahead.clone();
        Step::Go(Reconciling::Taking(self.taking()), Message::Whole { ahead })
    }

    pub(super) fn taking(self) -> Asking<D> {
        let Solving { scan, salt, new_facts, .. } = self;
        Asking { scan, salt, new_facts }
    }
}
