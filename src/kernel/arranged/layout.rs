//! The facts of a list or a tree, and the index that follows from them.
//!
//! ```text
//! board    the facts, and their slots in order; a fact waits until the slot that it hangs on is there
//! rules    the slot in which each item is shown: those of a list, or those of a tree
//! ```

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Ordering;

use super::by_dot::{ByDot, push};
use super::slots::{Hook, Iter, LEFT, List, RIGHT, Slot, Slots, small};
use super::{At, Fact, Place, Rules, Time};
use crate::causality::{Dot, ReplicaId};

/// Items whose slots have changed, each with the slot in which it was shown before.
pub(super) type Trail = Vec<(Place, Option<Slot>)>;

#[derive(Clone)]
pub(super) struct Layout<R> {
    pub(super) board: Board,
    pub(super) rules: R,
}

/// A board before the latest transaction that has added facts to it.
#[derive(Clone, Copy)]
struct Savepoint {
    /// The first event of the transaction.
    transaction: Dot,
    facts: usize,
    items: usize,
    latest: Time,
}

#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "only the rules see it")]
pub struct Board {
    /// In the order of their arrival, which gives them their numbers.
    facts: Vec<(Dot, Fact)>,
    numbers: ByDot<u32>,
    /// The slots that are missing, each with a fact that hangs on it.
    waiting: BTreeSet<(Dot, Dot)>,
    pub(super) slots: Slots,
    /// The greatest time of a fact.
    pub(super) latest: Time,
    savepoint: Option<Savepoint>,
}

/// Returns the dots that are paired with `key`.
pub(super) fn paired(pairs: &BTreeSet<(Dot, Dot)>, key: Dot) -> impl Iterator<Item = Dot> + Clone {
    let least = Dot::trusted(ReplicaId::from_u128(0), 1);
    pairs.range((key, least)..).take_while(move |(other, _)| *other == key).map(|(_, dot)| *dot)
}

fn by_dots(facts: &[(Dot, Fact)]) -> impl Fn(u32, u32) -> Ordering {
    |a: u32, b: u32| facts[a as usize].0.cmp(&facts[b as usize].0)
}

/// Returns the place where the slot of a fact hangs; `None` if it has no slot, or the fact of its
/// parent is missing.
fn hook<R: Rules>(fact: &Fact, numbers: &ByDot<u32>, slots: &mut Slots) -> Option<Hook> {
    Some(match fact.at()? {
        At::Below(parent) if R::HAS_PARENTS => Hook::Head(List::below(slots.intern(parent))),
        At::Top | At::Below(_) => Hook::Head(List::TOP),
        At::Before(anchor) => Hook::Slot(*numbers.get(anchor)?, LEFT),
        At::After(anchor) => Hook::Slot(*numbers.get(anchor)?, RIGHT),
    })
}

/// Moves the slots that hang on dropped ones to the nearest slot above that stays. `dropped` has the
/// slot on which each of these hangs.
pub(super) fn reattach(facts: &mut [(Dot, Fact)], mut dropped: BTreeMap<Dot, Dot>) {
    for (_, fact) in facts {
        let (Some(mut anchor), mut path) = (fact.anchor(), Vec::new()) else { continue };
        // Taking the entries out ends a forged cycle, too.
        while let Some(above) = dropped.remove(&anchor) {
            path.push(core::mem::replace(&mut anchor, above));
        }
        dropped.extend(path.into_iter().map(|dot| (dot, anchor)));
        fact.set_anchor(anchor);
    }
}

impl Board {
    /// Returns the facts, in the order of their dots.
    pub(super) fn facts(&self) -> impl Iterator<Item = (Dot, &Fact)> + Clone {
        self.numbers.values().map(|number| &self.facts[*number as usize]).map(|(dot, fact)| (*dot, fact))
    }

    pub(super) fn fact(&self, dot: Dot) -> Option<&Fact> {
        self.numbers.get(dot).map(|number| &self.facts[*number as usize].1)
    }

    /// Returns a fact that has its slot.
    pub(super) fn placed(&self, dot: Dot) -> Option<(&Fact, Slot)> {
        let number = *self.numbers.get(dot)?;
        Some((&self.facts[number as usize].1, Slot { dot, list: self.slots.list(number)?, number }))
    }

    fn slot(&self, number: u32) -> Option<Slot> {
        Some(Slot { dot: self.facts[number as usize].0, list: self.slots.list(number)?, number })
    }

    /// Returns the slot of an item, whether or not its parent is shown.
    #[inline]
    pub(super) fn slot_of(&self, item: usize) -> Option<Slot> {
        self.slot(self.slots.slot_of(item)?)
    }

    /// Returns the shown slot at a position.
    pub(super) fn slot_at(&self, list: List, at: usize) -> Option<Dot> {
        self.slots.at(list, at).map(|number| self.facts[number as usize].0)
    }

    /// Returns true if the slot of an event shows an item.
    pub(super) fn is_shown(&self, slot: Dot) -> bool {
        self.numbers.get(slot).is_some_and(|number| self.slots.item_in(*number).is_some())
    }

    /// Returns the facts that wait.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Dot> {
        self.waiting.iter().map(|(_, dot)| *dot)
    }

    /// Returns the list of the children of a node, or that at the top.
    fn list(&self, parent: Option<&Place>) -> Option<List> {
        parent.map_or(Some(List::TOP), |parent| self.slots.item(parent).map(List::below))
    }

    pub(super) fn parent(&self, list: List) -> Option<&Place> {
        list.parent().map(|item| self.slots.place(item))
    }

    /// Returns the children of a node, whether or not it is shown.
    pub(super) fn children(&self, parent: Option<&Place>) -> Option<Iter<'_>> {
        self.list(parent).map(|list| self.slots.iter(list))
    }

    /// Returns the place of a new slot between the children at two positions.
    pub(super) fn between(&self, parent: Option<&Place>, before: Option<usize>, after: usize) -> At {
        match self.list(parent).and_then(|list| self.slots.between(list, before, after)) {
            Some((anchor, LEFT)) => At::Before(self.facts[anchor as usize].0),
            Some((anchor, _)) => At::After(self.facts[anchor as usize].0),
            None => parent.copied().map_or(At::Top, At::Below),
        }
    }

    /// Returns the place of a new slot that has the position `at` once the slot `old` is hidden.
    pub(super) fn at(&self, parent: Option<&Place>, at: usize, old: Option<Slot>) -> At {
        let old = old.filter(|old| self.parent(old.list) == parent).map(|old| self.slots.index(old));
        let with_old = |at: usize| at + usize::from(old.is_some_and(|old| old <= at));
        self.between(parent, at.checked_sub(1).map(with_old), with_old(at))
    }
}

impl<R: Rules> Layout<R> {
    /// Builds the index of some facts. The result shows nothing before it is
    /// [updated](Rules::update).
    pub(super) fn of(mut facts: Vec<(Dot, Fact)>) -> Self {
        if !facts.is_sorted_by(|(a, _), (b, _)| a < b) {
            facts.sort_by_key(|(dot, _)| *dot);
            facts.dedup_by_key(|(dot, _)| *dot);
        }
        facts.shrink_to_fit();
        let mut numbers = ByDot::default();
        facts.iter().zip(0..).for_each(|((dot, _), number)| _ = numbers.get_or(*dot, number));
        let mut slots = Slots::new(facts.len());
        slots.add_all(|number, slots| hook::<R>(&facts[number as usize].1, &numbers, slots));
        let (waiting, latest) = Default::default();
        let board = Board { facts, numbers, waiting, slots, latest, savepoint: None };
        let mut layout = Layout { board, rules: R::default() };
        for number in 0..small(layout.board.facts.len()) {
            layout.pass_on(number);
            layout.rules.commit();
        }
        layout
    }

    pub(super) fn into_facts(self) -> Vec<(Dot, Fact)> {
        self.board.facts
    }

    /// Adds the fact of an event that was received.
    pub(super) fn add(&mut self, dot: Dot, fact: Fact) {
        self.insert(dot, fact);
        self.board.savepoint = None;
        self.rules.commit();
    }

    /// Adds a fact of the transaction that has begun with the event `transaction`.
    pub(super) fn write(&mut self, transaction: Dot, dot: Dot, fact: Fact) {
        let Board { facts, slots, latest, savepoint, .. } = &mut self.board;
        if savepoint.is_none_or(|savepoint| savepoint.transaction != transaction) {
            *savepoint =
                Some(Savepoint { transaction, facts: facts.len(), items: slots.items(), latest: *latest });
            self.rules.commit();
        }
        self.insert(dot, fact);
    }

    /// Drops the facts of the open transaction, which are sorted by dot, in `O(log n)` each. Returns
    /// false, and does nothing, if a forged fact has waited for one of them.
    pub(super) fn roll_back(&mut self, written: &[(Dot, Fact)]) -> bool {
        let Layout { board, rules } = self;
        let savepoint = board.savepoint.take().filter(|savepoint| board.facts[savepoint.facts..] == *written);
        let Some(Savepoint { facts, items, latest, .. }) = savepoint else { return false };
        rules.roll_back(written, items, board);
        board.slots.truncate(facts, items, &by_dots(&board.facts));
        board.facts.drain(facts..).for_each(|(dot, _)| _ = board.numbers.remove(dot));
        board.latest = latest;
        true
    }

    /// Adds a fact and its slot, and then the slots that have waited for that.
    fn insert(&mut self, dot: Dot, fact: Fact) {
        let first = small(self.board.facts.len());
        if *self.board.numbers.get_or(dot, first) != first {
            return;
        }
        push(&mut self.board.facts, (dot, fact));
        self.board.slots.grow();
        let (mut next, mut ready) = (Some(first), Vec::new());
        while let Some(number) = next.take().or_else(|| ready.pop()) {
            let Board { facts, numbers, waiting, slots, savepoint, .. } = &mut self.board;
            let (dot, fact) = &facts[number as usize];
            match hook::<R>(fact, numbers, slots) {
                // Forged slots that hang on one another in a cycle wait forever.
                Some(Hook::Slot(parent, _)) if slots.list(parent).is_none() => {}
                Some(hook) => {
                    slots.add(number, hook, &by_dots(facts));
                    for child in paired(waiting, *dot).collect::<Vec<_>>() {
                        waiting.remove(&(*dot, child));
                        ready.extend(numbers.get(child));
                        *savepoint = None;
                    }
                }
                None => {}
            }
            self.pass_on(number);
        }
    }

    /// Passes a fact on to the rules; or lets it wait, if its slot is missing.
    fn pass_on(&mut self, number: u32) {
        let Layout { board, rules } = self;
        let ((dot, fact), slot) = (board.facts[number as usize].clone(), board.slot(number));
        board.latest = board.latest.max(fact.time());
        if let Some(anchor) = fact.anchor().filter(|_| slot.is_none()) {
            board.waiting.insert((anchor, dot));
            rules.expect(dot, &fact);
        } else {
            rules.add(dot, &fact, slot, board);
        }
    }

    /// Returns the facts that stay when those in `spare` have no effect any more; `None` if that
    /// changes nothing. `clock` is the fact whose time must stay.
    ///
    /// A spare slot stays while others hang on it. But it gets no more children, so one that is the
    /// only child of another can pass its children on to that (path compression):
    ///
    /// ```text
    /// a - (b) - (c) - (d) - e        a - (b) - e        at most two spare slots stay for each other one
    /// ```
    pub(super) fn without(
        &self,
        spare: &BTreeSet<Dot>,
        clock: Option<Dot>,
        is_settled: &dyn Fn(Dot) -> bool,
    ) -> Option<Vec<(Dot, Fact)>> {
        // The number of children that stay of each spare slot, and whether all of them are settled.
        let (board, mut children) = (&self.board, BTreeMap::<Dot, (usize, bool)>::new());
        let anchor = |dot| board.fact(dot)?.anchor().filter(|anchor| spare.contains(anchor));
        for (mut child, _) in board.facts().filter(|(dot, _)| !spare.contains(dot)) {
            while let Some(dot) = anchor(child) {
                let (count, are_settled) = children.entry(dot).or_insert((0, true));
                (*count, *are_settled, child) = (*count + 1, *are_settled && is_settled(child), dot);
                if *count > 1 {
                    break;
                }
            }
        }
        // A child that is not settled may still be sent, and must then be as its writer made it.
        let passing =
            children.iter().filter(|(dot, (_, are_settled))| *are_settled && board.placed(**dot).is_some());
        let passing = passing.filter_map(|(dot, _)| Some((*dot, anchor(*dot)?)));
        let dropped: BTreeMap<Dot, Dot> = passing.filter(|(_, above)| children[above].0 == 1).collect();
        let rest = board.facts().filter_map(|(dot, fact)| {
            if !spare.contains(&dot) {
                return Some((dot, fact.clone()));
            }
            let time = (clock == Some(dot)).then_some(fact.time());
            let at = fact.at().filter(|_| children.contains_key(&dot) && !dropped.contains_key(&dot));
            (time.is_some() || at.is_some())
                .then(|| (dot, Fact::Spent { time: time.unwrap_or_default(), at }))
        });
        let mut rest: Vec<_> = rest.collect();
        reattach(&mut rest, dropped);
        (!board.facts().eq(rest.iter().map(|(dot, fact)| (*dot, fact)))).then_some(rest)
    }
}
