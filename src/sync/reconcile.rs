//! Anti-entropy: set reconciliation of the facts of two states, where neither log reaches the
//! peer's version.
//!
//! ```text
//! asker                                       server
//!            versions, of both sides
//!   Ask      salt, estimator              ->
//!        <-  Answer   cells, sum, facts
//!   is equal
//!   Solved   gone, sum, facts             ->  is equal
//!
//! rarely, after Answer and Cells, when the cells do not suffice:
//!   More                                  ->
//!        <-  Cells    of another table
//!
//! instead of Answer, where a whole state takes fewer bytes, or is large and nearly all new:
//!        <-  the server's state, or         if the server has fewer facts to compare
//!        <-  Whole                          if the asker has fewer: it sends its state,
//!                                           and the server sends Solved
//!
//! instead of Answer, if the server has settled more:
//!        <-  Again    a horizon             the asker begins anew
//!
//! before Solved, if a side has hidden facts:
//!   Check    the difference, sum          ->
//!        <-  Checked, or the server's state
//! ```
//!
//! **Versions come first.** A fact is *new* if the other side does not know its event, and is sent
//! as it is. The fact of an event that both sides know may be live on one side only, because the
//! other side has removed it. An [estimator](estimate) returns the approximate number of such
//! facts, and an [IBLT](super::reconcile::iblt) of that size finds them. Sequences keep their
//! deletions, so all their differences are new facts.
//!
//! **One horizon.** Both sides list their facts as they would be at the union of their horizons,
//! which both must have seen. Facts that settling would combine or drop are *hidden*. A side
//! settles only after it is completed, since until then it may lack events that are concurrent to
//! the peer's horizon. Such an event may have killed a part of a sum, or may keep a removal alive.
//! Then the lists disagree on a value or on a hidden fact, the check fails, and a state is sent.
//!
//! **One walk.** A [`Scan`] lists the facts of a state once, for all reconciliations of that state;
//! everything else is passes over that list. The state is not held: it may apply events during the
//! reconciliation.
//!
//! **Trust.** The asker accepts a solution only if it agrees with the sum of all hashes that the
//! server has sent. The server checks that all facts in a solution are live before it removes them.
//! A hostile peer can cause a walk for each question and some passes for each answer, and
//! [`Reconciling::cost`] returns the price in advance. It cannot cause any state that it could not
//! cause by sending a whole state.

mod asking;
mod common;
mod estimate;
mod iblt;
mod message;
mod scan;
mod serving;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::asking::{Asking, Solving};
pub(super) use self::common::Common;
pub(super) use self::message::Ask;
pub(crate) use self::message::Message;
pub(super) use self::scan::Scan;
use self::serving::{Serving, Shown};
use super::reconcile::iblt::Table;
use crate::causality::Version;
use crate::codec::FactList;
use crate::counts::moved;
use crate::kernel::Rest;
use crate::replica::{Portable, PortableDelta};

/// A message that no honest peer sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProtocolError(pub(super) &'static str);

/// The next step of a side.
#[derive(Debug)]
pub(super) enum Step<D> {
    /// Send the message, and continue.
    Go(Reconciling<D>, Message<D>),
    /// Send the whole present state, and continue.
    Give(Reconciling<D>),
    /// Complete the state, and send the message, if there is one.
    Done(Outcome<D>, Option<Message<D>>),
    /// The asker must begin anew, and list its facts at this horizon.
    Again(Version),
    /// Exchange whole states: one side lacks events that the other has settled, for example.
    Incomparable,
}

/// Everything that the state of one side lacks.
#[derive(Debug)]
pub(super) struct Outcome<D> {
    rest: Rest<D>,
    scan: Arc<Scan>,
    /// False if an event has different values on the two sides, as far as this side can detect.
    /// Then a replica has forged the event, and no exchange of states repairs that.
    pub(super) agrees: bool,
    /// The number of tables that this side has read, and the number of cells in them.
    pub(super) tables: u64,
    pub(super) cells: u64,
}

impl<D: PortableDelta> Outcome<D> {
    /// Returns the peer's version, which the completed state covers.
    pub(super) fn peer_version(&self) -> &Version {
        &self.rest.seen
    }

    /// Returns the version that was scanned here, which the peer's completed state covers.
    pub(super) fn mine(&self) -> &Version {
        &self.scan.seen
    }

    /// Returns what [completes](Portable::complete) the state that was scanned, possibly with later
    /// events and settlings.
    pub(super) fn into_rest(self) -> Rest<D> {
        self.rest
    }
}

/// One side of a reconciliation.
#[derive(Debug)]
pub(super) enum Reconciling<D> {
    /// The asker waits for the answer.
    Asking(Asking<D>),
    /// The asker waits for more cells.
    Solving(Box<Solving<D>>),
    /// The asker waits for the confirmation of the facts that are gone, and of the others' sum.
    Checking(Box<Solving<D>>, Vec<u64>, u64),
    /// The server has sent cells.
    Serving(Serving),
    /// This side has sent its state or a confirmation, and waits for the solution.
    Giving(Shown),
    /// This side waits for the peer's state.
    Taking(Asking<D>),
}

/// The maximum number of tables that are read together. Each has as many cells as those before it
/// together, so all of them have many times the estimate.
const MAX_TABLES: u64 = 6;

impl<D: PortableDelta> Reconciling<D> {
    /// Handles any other message of the peer, which is at version `peer_version`.
    pub(super) fn handle(
        self,
        message: Message<D>,
        peer_version: &Version,
    ) -> Result<Step<D>, ProtocolError> {
        match (self, message) {
            (Reconciling::Asking(asking), Message::Answer(answer)) => asking.answered(answer, peer_version),
            (Reconciling::Asking(asking), Message::Whole { ahead }) => Ok(asking.give(ahead, peer_version)),
            (Reconciling::Asking(asking), Message::Again(horizon)) => asking.again(horizon),
            (Reconciling::Checking(solving, gone, sum), Message::Checked) => Ok(solving.done(gone, sum)),
            (Reconciling::Serving(serving), Message::Check { items, sum }) => serving.check(&items, sum),
            (Reconciling::Solving(solving), Message::Cells(cells)) => solving.solve(&cells),
            (Reconciling::Serving(serving), Message::More) => Ok(serving.more()),
            (Reconciling::Serving(serving), Message::Whole { .. }) => Ok(serving.shown.give()),
            (
                Reconciling::Serving(Serving { shown, .. }) | Reconciling::Giving(shown),
                Message::Solved(solved),
            ) => shown.solved(solved),
            // Both sides know whose turn it is, and the stream keeps the order of messages.
            _ => Err(ProtocolError("a part of a reconciliation out of turn")),
        }
    }

    /// Handles the whole state of the peer. Returns a message with the facts that the peer lacks,
    /// if the two states can be compared. The caller joins with `state`.
    pub(super) fn handle_state<T: Portable<Delta = D>>(self, state: &T) -> Option<Message<D>> {
        match self {
            Reconciling::Asking(asking) | Reconciling::Taking(asking) => asking.take(state),
            Reconciling::Solving(solving) | Reconciling::Checking(solving, ..) => {
                solving.taking().take(state)
            }
            // These have not asked for a state, so they do not compare it.
            Reconciling::Serving(_) | Reconciling::Giving(_) => None,
        }
    }

    /// Records that the whole state is sent. `scan` is of that state, which may have gained events
    /// since the first scan.
    pub(super) fn given(&mut self, scan: Arc<Scan>) {
        if let Reconciling::Giving(shown) = self {
            shown.scan = scan;
        }
    }

    /// Returns the version that was scanned here.
    pub(super) fn mine(&self) -> &Version {
        &self.scan().seen
    }

    /// Returns the scan of this side, for another reconciliation.
    pub(super) fn into_scan(self) -> Arc<Scan> {
        Arc::clone(self.scan())
    }

    /// Returns true if the peer may send its whole state next.
    pub(super) fn takes_state(&self) -> bool {
        !matches!(self, Reconciling::Serving(_) | Reconciling::Giving(_))
    }

    /// Returns the maximum number of facts that handling the next message visits: see
    /// [`Scan::cost`].
    pub(super) fn cost(&self) -> u64 {
        self.scan().cost()
    }

    fn scan(&self) -> &Arc<Scan> {
        match self {
            Reconciling::Solving(solving) | Reconciling::Checking(solving, ..) => &solving.scan,
            Reconciling::Asking(Asking { scan, .. })
            | Reconciling::Serving(Serving { shown: Shown { scan, .. }, .. })
            | Reconciling::Giving(Shown { scan, .. })
            | Reconciling::Taking(Asking { scan, .. }) => scan,
        }
    }
}

/// Returns a table of the facts of common events, and the sum of their hashes.
fn table_of(common: &Common, facts: &FactList, turn: u64, cells: usize) -> (Table, u64) {
    // The checks of cells are short. The sum shows whether a solution is right as a whole.
    let (mut table, mut sum) = (Table::new(turn, cells), 0_u64);
    moved(facts.facts.len());
    // Everything is computed in one walk over the list, which may have millions of facts.
    common.each(facts, |fact| {
        table.toggle(fact.number, fact.hash);
        sum = sum.wrapping_add(fact.hash);
    });
    (table, sum)
}

/// Checks that facts do nothing but add, and belong to events that their sender has seen.
fn check_facts<D: PortableDelta>(facts: &D, seen: &Version) -> Result<(), ProtocolError> {
    // Removals are part of the solution, and never of the new facts.
    if !facts.only_adds() {
        return Err(ProtocolError("facts that do more than add"));
    }
    if !seen.covers(facts.events()) {
        return Err(ProtocolError("facts of events that the peer has not seen"));
    }
    Ok(())
}
