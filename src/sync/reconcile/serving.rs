//! The server's side of a reconciliation.

use alloc::sync::Arc;

use super::common::Common;
use super::estimate::Estimator;
use super::message::{Answer, Ask, Message, Solved};
use super::{Asking, MAX_TABLES, Outcome, ProtocolError, Reconciling, Scan, Step, check_facts, table_of};
use crate::causality::Version;
use crate::kernel::Rest;
use crate::replica::{Portable, PortableDelta};
use crate::sync::reconcile::iblt::cells_for;

/// A server that has sent cells.
#[derive(Debug)]
pub(in crate::sync) struct Serving {
    pub(super) shown: Shown,
    common: Common,
    /// The number of tables sent, the number of cells in them, and the number of cells at which a
    /// whole state is cheaper.
    tables: u64,
    cells: usize,
    max_cells: usize,
}

/// A side that has sent all its facts, in cells or as a whole state, and waits for the solution.
#[derive(Debug)]
pub(in crate::sync) struct Shown {
    /// The scan of the state that was sent.
    pub(super) scan: Arc<Scan>,
    pub(super) salt: u64,
    /// The peer's version, and the facts that were removed at the peer before they arrived.
    pub(super) seen: Version,
    pub(super) ahead: Version,
}

/// The minimum number of cells of a table after the first.
const MIN_CELLS: usize = 32;

impl<D: PortableDelta> Reconciling<D> {
    /// Answers a peer at version `peer_version`.
    ///
    /// `scan` is of `state`, and the peer must receive the version of that before the answer. Cells
    /// are sent as long as they take fewer bytes than the smaller of the two states, in which a
    /// fact takes `fact_bytes`.
    pub(in crate::sync) fn serve<T: Portable<Delta = D>>(
        scan: Arc<Scan>,
        state: &T,
        peer_version: &Version,
        ask: Ask,
        fact_bytes: u64,
    ) -> Step<D> {
        let Ask { salt, ahead, horizon, estimator } = ask;
        // Settled deletions have left no trace that could be sent, so both must have seen all of
        // them.
        let is_comparable =
            scan.settled.covers(&horizon) && peer_version.covers(&scan.settled) && !scan.facts.is_partial;
        let common = Common::new(&scan.seen, peer_version, salt).filter(|_| is_comparable);
        let Some(common) = common else { return Step::Incomparable };
        if horizon != scan.settled {
            return Step::Again(scan.settled.clone());
        }
        let mine = Estimator::new(&common, &scan.facts, estimator.len());
        if scan.is_mostly_new(mine.facts()) {
            return Shown { scan, salt, seen: peer_version.clone(), ahead }.give();
        }
        // A whole state also repeats the common elements of sequences, at about a byte for each.
        let max_cells = worth_of_state(mine.facts().min(estimator.facts()), fact_bytes, common.width())
            .saturating_add(worth_of_state(scan.facts.elements.min(common.total()), 1, common.width()));
        // A table of this size usually leads to a solution in one round trip.
        let cells = usize::try_from(cells_for(mine.differing(&estimator))).unwrap_or(usize::MAX);
        if cells <= max_cells {
            let (table, sum) = table_of(&common, &scan.facts, 0, cells);
            let (cells, facts) = (table.bytes(common.width()), scan.new_facts(state, peer_version));
            let hides = !scan.facts.hidden.is_empty();
            let answer = Answer { hides, ahead: scan.ahead.clone(), sum, cells, facts };
            let shown = Shown { scan, salt, seen: peer_version.clone(), ahead };
            let serving = Serving { shown, common, tables: 1, cells: table.len(), max_cells };
            Step::Go(Reconciling::Serving(serving), Message::Answer(answer))
        } else if mine.facts() <= estimator.facts() {
            // The states differ too much for cells, so the smaller one is sent.
            Shown { scan, salt, seen: peer_version.clone(), ahead }.give()
        } else {
            let (ahead, new_facts) = (scan.ahead.clone(), scan.new_facts(state, peer_version));
            Step::Go(Reconciling::Taking(Asking { scan, salt, new_facts }), Message::Whole { ahead })
        }
    }
}

/// Returns the number of cells that take as many bytes as a state of `facts` facts.
fn worth_of_state(facts: u64, fact_bytes: u64, width: usize) -> usize {
    let cells = facts.saturating_mul(fact_bytes) / (width as u64 + 2);
    usize::try_from(cells).unwrap_or(usize::MAX)
}

impl Serving {
    /// Sends another table, which doubles the number of cells.
    pub(super) fn more<D>(mut self) -> Step<D> {
        let cells = self.cells.max(MIN_CELLS);
        if self.tables >= MAX_TABLES || self.cells + cells > self.max_cells {
            // More cells would take more bytes than the state, or have led to no solution so often.
            return self.shown.give();
        }
        let (table, _) = table_of(&self.common, &self.shown.scan.facts, self.tables, cells);
        let cells = Message::Cells(table.bytes(self.common.width()));
        (self.tables, self.cells) = (self.tables + 1, self.cells + table.len());
        Step::Go(Reconciling::Serving(self), cells)
    }

    /// Confirms a difference, unless it has a hidden fact, or the sides have combined other facts.
    pub(super) fn check<D>(self, items: &[u64], sum: u64) -> Result<Step<D>, ProtocolError> {
        let Serving { shown, common, .. } = self;
        let events = common.events(items).ok_or(ProtocolError("a check of events that nobody has"))?;
        let (_, others) = common.live(&shown.scan.facts, items);
        Ok(if others == sum && !shown.scan.hidden().intersects(&events) {
            Step::Go(Reconciling::Giving(shown), Message::Checked)
        } else {
            shown.give()
        })
    }
}

impl Shown {
    pub(super) fn give<D>(self) -> Step<D> {
        // The peer can determine what a state lacks only if that has the horizon of the peer's
        // scan.
        if self.scan.is_at_own_horizon() { Step::Give(Reconciling::Giving(self)) } else { Step::Incomparable }
    }

    pub(super) fn solved<D: PortableDelta>(self, solved: Solved<D>) -> Result<Step<D>, ProtocolError> {
        let Shown { scan, salt, seen, ahead } = self;
        let Solved { gone, sum, facts } = solved;
        check_facts(&facts, &seen)?;
        let common =
            Common::new(&scan.seen, &seen, salt).ok_or(ProtocolError("a solution for too many events"))?;
        let (live, others) = common.live(&scan.facts, &gone);
        // A hostile peer must not remove facts that the two sides have not compared.
        if live != gone {
            return Err(ProtocolError("a solution removes facts that are not there"));
        }
        let gone = common.events(&gone).ok_or(ProtocolError("a solution names events that nobody has"))?;
        let rest = Rest { seen, ahead, gone: scan.gone(gone), facts, ..scan.rest() };
        Ok(Step::Done(Outcome { rest, scan, agrees: others == sum, tables: 0, cells: 0 }, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cell has a number of `width` bytes and a check of two.
    #[test]
    fn a_state_is_worth_as_many_cells_as_have_its_bytes() {
        assert_eq!(worth_of_state(100, 12, 3), 240);
        assert_eq!(worth_of_state(u64::MAX, 12, 1), usize::try_from(u64::MAX / 3).unwrap_or(usize::MAX));
    }
}
