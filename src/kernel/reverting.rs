//! Undoing earlier transactions, by new events.
//!
//! ```text
//! transaction    kills x, adds y               its inverse    x = "a"    to be put back
//!                                                             y          was there afterwards
//! undone         the place has y and nothing else:            y is killed, and "a" is written again
//!                others have written there since:             y is killed if it is still there; x stays away
//! ```
//!
//! An inverse is a change, of which each event stands for a fact. If the event adds something, the
//! transaction has killed that fact; where settling combines or drops facts, it may also have added
//! it. Other events name facts that were there afterwards. The kills of an event are elements to which
//! its fact refers.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Causal, Change, Delta, DotStore, EditContext, Selection, Settled};
use crate::causality::{Dot, Names, Version};

pub(crate) const DAY_MILLIS: u64 = 24 * 3_600_000;

/// The days for which trees keep removed nodes, and sequences the places of removed elements.
pub(crate) const UNDO_DAYS: u32 = 30;

/// The way in which the facts of a leaf are undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// The earlier facts return if the leaf is as it was left.
    Leaf,
    /// The same, and a user can choose to replace later writes.
    Register,
    /// Each fact is undone on its own, since later ones win over it wherever both count.
    Each,
    /// Facts are combined when they are settled, and none of them can be killed alone.
    Sum,
    /// Facts are dropped when they are settled, and an event kills all of them.
    Whole,
}

impl Rule {
    /// Returns the rule for a type, or `None` if the rule of the type around it applies.
    pub(super) const fn of(settled: Settled) -> Option<Self> {
        match settled {
            Settled::Kept => None,
            Settled::Combined => Some(Rule::Sum),
            Settled::Dropped => Some(Rule::Whole),
        }
    }
}

/// The facts that it takes to undo some transactions of one user.
#[derive(Default)]
pub(crate) struct Inverse<S: DotStore> {
    /// The events of the transactions.
    pub(crate) events: Version,
    pub(crate) change: S::Change,
}

/// A transaction that has taken effect, while its inverse is being made.
#[derive(Clone, Copy, Debug)]
pub struct Capturing<'a> {
    pub(crate) names: &'a Names,
    /// The events of the transaction.
    pub(super) events: &'a Version,
    /// These events, and those of the transactions that are undone together with it.
    pub(crate) all: &'a Version,
    pub(super) rule: Rule,
}

impl Capturing<'_> {
    #[must_use]
    pub(super) fn within(self, rule: Option<Rule>) -> Self {
        Capturing { rule: rule.unwrap_or(self.rule), ..self }
    }

    /// Records in the inverse that an entry existed before the transactions and after them, by
    /// naming one of its facts from another transaction.
    pub(super) fn note_entry<S: DotStore>(&self, entry: &S, inverse: &mut S::Change) {
        let (mut is_noted, is_other) = (false, |dot: &Dot| !self.all.contains(*dot));
        inverse.visit(&mut |step| {
            is_noted |= !step.adds && (is_other(&step.dot) || step.names.iter().any(is_other));
        });
        // One fact is enough, so later transactions add none.
        if !is_noted && let Some(witness) = entry.witness(self.names, self.all) {
            inverse.union(witness);
        }
    }
}

impl<S: DotStore> Causal<S> {
    /// Adds the last transaction to an inverse. The facts that it has killed move there from its
    /// delta.
    pub(crate) fn capture(&self, delta: &mut Delta<S>, inverse: &mut Inverse<S>) {
        inverse.events.union(&delta.events);
        let (names, events, all) = (self.names(), &delta.events, &inverse.events);
        let capturing = Capturing { names, events, all, rule: Rule::Leaf };
        self.store.capture(&mut delta.change, &mut inverse.change, capturing);
    }
}

/// Transactions that are being undone.
#[derive(Debug)]
pub struct Reverting<'a> {
    /// The events of the transactions.
    pub(super) events: &'a Version,
    /// These events, and those that stand for them now.
    pub(super) own: Version,
    successors: &'a Successors,
    /// The facts that were put back: runs of events, and the first ones of those that stand for
    /// them now.
    pub(crate) put_back: Vec<(Dot, u64, Dot)>,
    /// The number of places where nothing was undone, because others have written there since.
    pub(crate) blocked: usize,
    pub(super) rule: Rule,
    /// True if registers return to their earlier values even if others have written there since.
    pub(super) goes_over_others: bool,
}

impl<'a> Reverting<'a> {
    pub(crate) fn new(events: &'a Version, successors: &'a Successors, goes_over_others: bool) -> Self {
        let mut own = events.clone();
        for (replica, first, last) in events.intervals() {
            successors.of(Dot::trusted(replica, first), last - first + 1, |first, len| {
                own.insert_run(first.replica(), first.counter(), first.counter() + (len - 1));
            });
        }
        Reverting {
            events,
            own,
            successors,
            put_back: Vec::new(),
            blocked: 0,
            rule: Rule::Leaf,
            goes_over_others,
        }
    }

    /// Returns true if the inverse undoes nothing, and only releases what has expired.
    pub(super) fn is_expiry(&self) -> bool {
        self.events.is_empty()
    }

    /// Undoes a part under its own rule, if it has one.
    pub(crate) fn within(&mut self, rule: Option<Rule>, revert: impl FnOnce(&mut Self)) {
        let outer = self.rule;
        self.rule = rule.unwrap_or(outer);
        revert(self);
        // The parts beside this one have their own rules.
        self.rule = outer;
    }

    /// Notes that a fact was put back by an event.
    pub(crate) fn note(&mut self, fact: Option<Dot>, new: Option<Dot>) {
        // A mark that an undo has moved has a successor already, which a redo replaces in turn.
        let Some((fact, new)) = fact.map(|fact| self.now(fact)).zip(new) else { return };
        // Facts that were written in a row are mostly put back in a row, as one run.
        let follows = |dot: Dot, first: Dot, len: u64| {
            dot.replica() == first.replica() && dot.counter() == first.counter() + len
        };
        match self.put_back.last_mut() {
            Some((first, len, now)) if follows(fact, *first, *len) && follows(new, *now, *len) => *len += 1,
            _ => self.put_back.push((fact, 1, new)),
        }
    }

    /// Returns true if the transactions have made the event.
    pub(crate) fn has_made(&self, dot: Dot) -> bool {
        self.events.contains(dot)
    }

    /// Returns the events of the transactions among some elements.
    pub(super) fn made_among(&self, elements: &Version) -> Version {
        elements.intersection(self.events)
    }

    /// Returns the event that stands for this one now.
    pub(crate) fn now(&self, dot: Dot) -> Dot {
        self.successors.now(dot)
    }

    /// Calls `take` for the runs of events that stand for some events now.
    pub(super) fn each_now(&self, first: Dot, len: u64, take: impl FnMut(Dot, u64)) {
        self.successors.of(first, len, take);
    }

    /// Returns true if the user has written the event, under the present id or the id of these
    /// transactions.
    pub(crate) fn is_of_user(&self, dot: Dot, cx: &EditContext<'_>) -> bool {
        dot.replica() == cx.replica() || self.own.last(dot.replica()) > 0
    }

    /// Returns true if `part` can be undone in an entry of a map. Otherwise half of an entry would
    /// be left: others have removed it since, or the transactions have created it and others have
    /// written to it since.
    pub(super) fn allows<S: DotStore>(&self, part: &S::Change, entry: Option<&S>, names: &Names) -> bool {
        let (mut has_any, mut was_there, mut was_left) = (false, false, false);
        part.visit(&mut |step| {
            let is_own = |dot: &Dot| self.events.contains(*dot);
            let has_other = !is_own(&step.dot) || !step.names.iter().all(is_own);
            has_any |= step.adds || is_own(&step.dot) || step.names.iter().any(is_own);
            was_there |= has_other;
            was_left |= !step.adds;
        });
        // The transactions have changed nothing here that is left to undo.
        if !has_any {
            return true;
        }
        // The entry is absent. It returns only if the transactions have removed it, and not if
        // others did so later.
        let Some(entry) = entry.filter(|entry| entry.is_present()) else {
            return !was_left || entry.is_some_and(|entry| self.is_as_left(part, entry, names));
        };
        // If others have written to an entry that the transactions created, removing the user's
        // part would leave half of it.
        let is_new = !S::Change::IS_FLAT && !was_there;
        !is_new || entry.witness(names, &self.own).is_none()
    }

    /// Returns true if an entry still has all facts that the transactions have left there. It may
    /// be absent nevertheless, as a text with marks and without characters is.
    fn is_as_left<S: DotStore>(&self, part: &S::Change, entry: &S, names: &Names) -> bool {
        let (mut left, mut live) = (Vec::new(), Vec::new());
        part.visit(&mut |step| {
            let facts = [&step.dot].into_iter().chain(step.names).filter(|_| !step.adds);
            left.extend(facts.map(|dot| (self.now(*dot), 1)));
        });
        let left = Version::from_runs(left);
        entry.export(names, &Selection::new(names, &left)).visit(&mut |step| {
            live.extend((step.adds && !step.is_of_state).then_some((step.dot, step.len)));
        });
        Version::from_runs(live).covers(&left)
    }
}

/// The events that stand for others: a fact that was put back has another event than before.
#[derive(Clone, Debug, Default)]
pub struct Successors {
    /// Runs of events, by their first ones: their lengths, and the first ones of those that stand
    /// for them.
    pub(crate) runs: BTreeMap<Dot, (u64, Dot)>,
}

impl Successors {
    /// Adds some facts that were put back. That happens to each fact at most once, so the runs do
    /// not overlap.
    pub(crate) fn extend(&mut self, put_back: impl IntoIterator<Item = (Dot, u64, Dot)>) {
        self.runs.extend(put_back.into_iter().map(|(first, len, new)| (first, (len, new))));
    }

    /// Returns the event that stands for this one now.
    pub(crate) fn now(&self, mut dot: Dot) -> Dot {
        while let Some((next, _)) = self.next(dot) {
            dot = next;
        }
        dot
    }

    /// Returns the event that has replaced this one, and the number of events from it on that have
    /// replaced the next ones.
    fn next(&self, dot: Dot) -> Option<(Dot, u64)> {
        let (first, (len, new)) = self.runs.range(..=dot).next_back()?;
        let at = dot.counter().checked_sub(first.counter())?;
        (first.replica() == dot.replica() && at < *len).then(|| (new.plus(at), len - at))
    }

    /// Returns the number of events from this one on that have no successors.
    fn unchanged(&self, first: Dot) -> u64 {
        let next = self.runs.range(first..).next().map(|(next, _)| *next);
        let next = next.filter(|next| next.replica() == first.replica());
        next.map_or(u64::MAX, |next| next.counter() - first.counter())
    }

    /// Calls `take` for the runs of events that stand for some events now, in the order of these;
    /// for the same ones if none do.
    pub(crate) fn of(&self, first: Dot, len: u64, mut take: impl FnMut(Dot, u64)) {
        // A fact may have been put back several times, and only a part of a run with it. So each
        // piece is followed until it has no successor.
        let mut pending = Vec::from([(first, len)]);
        while let Some((first, len)) = pending.pop() {
            let next = self.next(first);
            let count = next.map_or_else(|| self.unchanged(first), |(_, known)| known).min(len);
            if count < len {
                pending.push((first.plus(count), len - count));
            }
            match next {
                Some((new, _)) => pending.push((new, count)),
                None => take(first, count),
            }
        }
    }

    /// Returns the successors that some inverses need, without intermediate events.
    pub(crate) fn for_inverses<'a, S: DotStore + 'a>(
        &self,
        all: impl Iterator<Item = &'a Inverse<S>>,
    ) -> Self {
        // The events are collected first, because a union costs as much as the version is long.
        let mut needed = Vec::new();
        for Inverse { events, change } in all {
            let runs = events.intervals();
            needed
                .extend(runs.map(|(replica, first, last)| (Dot::trusted(replica, first), last - first + 1)));
            change.visit(&mut |step| {
                needed.push((step.dot, step.len));
                needed.extend(step.names.iter().chain(step.kills).map(|dot| (*dot, 1)));
            });
        }
        let needed = Version::from_runs(needed);
        let mut successors = Successors::default();
        for (replica, first, last) in needed.intervals() {
            let mut at = Dot::trusted(replica, first);
            self.of(at, last - first + 1, |new, len| {
                // Events that were never put back stand for themselves.
                if at != new {
                    successors.runs.insert(at, (len, new));
                }
                at = Dot::trusted(replica, at.counter() + len);
            });
        }
        successors
    }
}
