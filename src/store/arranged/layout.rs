//! The facts of a list or a tree, and the index that follows from them.
//!
//! ```text
//! board    the facts, and their slots in order; a fact waits until the slot that it hangs on is there
//! rules    the slot in which each item is shown: those of a list, or those of a tree
//! ```

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{At, Fact, Place, Rules};
use crate::causality::Ticks;
use crate::store::seq::slots::{Iter, List, Slot, Slots};
use crate::{Dot, ReplicaId};

/// Items whose slots have changed, each with the slot in which it was shown before.
pub(super) type Trail = Vec<(Place, Option<Slot>)>;

#[derive(Clone)]
pub(super) struct Layout<R> {
    pub(super) board: Board,
    pub(super) rules: R,
}

#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "only the rules see it")]
pub struct Board {
    facts: BTreeMap<Dot, Held>,
    /// The slots that are missing, each with a fact that hangs on it.
    waiting: BTreeSet<(Dot, Dot)>,
    pub(super) slots: Slots<Place>,
    /// The list of each node that has had children.
    lists: BTreeMap<Place, List>,
    /// The parent of each list.
    parents: Vec<Option<Place>>,
    /// The greatest time of a fact.
    pub(super) latest: Ticks,
}

#[derive(Clone)]
struct Held {
    fact: Fact,
    /// The list of its slot; `None` if it has no slot, or waits.
    list: Option<List>,
}

/// Returns the dots that are paired with `key`.
pub(super) fn paired(pairs: &BTreeSet<(Dot, Dot)>, key: Dot) -> impl Iterator<Item = Dot> + Clone {
    let least = Dot::trusted(ReplicaId::from_u128(0), 1);
    pairs.range((key, least)..).take_while(move |(other, _)| *other == key).map(|(_, dot)| *dot)
}

impl Board {
    /// Returns the facts, in the order of their dots.
    pub(super) fn facts(&self) -> impl ExactSizeIterator<Item = (Dot, &Fact)> + Clone {
        self.facts.iter().map(|(dot, held)| (*dot, &held.fact))
    }

    pub(super) fn fact(&self, dot: Dot) -> Option<&Fact> {
        self.facts.get(&dot).map(|held| &held.fact)
    }

    /// Returns a fact that has its slot.
    pub(super) fn placed(&self, dot: Dot) -> Option<(&Fact, Slot)> {
        let held = self.facts.get(&dot)?;
        Some((&held.fact, Slot { dot, list: held.list? }))
    }

    /// Returns the facts that wait.
    pub(super) fn waiting(&self) -> impl Iterator<Item = Dot> {
        self.waiting.iter().map(|(_, dot)| *dot)
    }

    /// Returns the list of the children of a node, or that at the top.
    pub(super) fn list(&self, parent: Option<&Place>) -> Option<List> {
        parent.map_or(Some(List::FIRST), |parent| self.lists.get(parent).copied())
    }

    pub(super) fn parent(&self, list: List) -> Option<&Place> {
        self.parents[list.index()].as_ref()
    }

    fn add_list(&mut self, parent: Place) -> List {
        *self.lists.entry(parent).or_insert_with(|| {
            self.parents.push(Some(parent));
            self.slots.add_list()
        })
    }

    /// Returns the children of a node, whether or not it is shown.
    pub(super) fn children(&self, parent: Option<&Place>) -> Option<Iter<'_, Place>> {
        self.list(parent).map(|list| self.slots.iter(list))
    }

    /// Returns the place of a new slot between the children at two positions.
    pub(super) fn between(&self, parent: Option<&Place>, before: Option<usize>, after: usize) -> At {
        match self.list(parent).and_then(|list| self.slots.between(list, before, after)) {
            Some((anchor, true)) => At::Before(anchor),
            Some((anchor, false)) => At::After(anchor),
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
    pub(super) fn of(facts: impl IntoIterator<Item = (Dot, Fact)>) -> Self {
        let board = Board {
            facts: facts.into_iter().map(|(dot, fact)| (dot, Held { fact, list: None })).collect(),
            waiting: BTreeSet::new(),
            slots: Slots::new(),
            lists: BTreeMap::new(),
            parents: Vec::from([None]),
            latest: Ticks::default(),
        };
        let dots: Vec<Dot> = board.facts.keys().copied().collect();
        let mut layout = Layout { board, rules: R::default() };
        dots.into_iter().for_each(|dot| layout.place(dot));
        layout
    }

    pub(super) fn into_facts(self) -> impl Iterator<Item = (Dot, Fact)> {
        self.board.facts.into_iter().map(|(dot, held)| (dot, held.fact))
    }

    /// Adds the fact of a new event.
    pub(super) fn add(&mut self, dot: Dot, fact: Fact) {
        self.board.facts.insert(dot, Held { fact, list: None });
        self.place(dot);
    }

    /// Passes a fact on to the rules, and then all that have waited for its slot; or lets it wait.
    fn place(&mut self, first: Dot) {
        let (Layout { board, rules }, mut next, mut ready) = (self, Some(first), Vec::new());
        while let Some(dot) = next.take().or_else(|| ready.pop()) {
            let Some(fact) = board.fact(dot).cloned() else { continue };
            board.latest = board.latest.max(fact.time());
            let list = match fact.at() {
                None => None,
                Some(At::Below(parent)) if R::HAS_PARENTS => Some(board.add_list(parent)),
                Some(At::Top | At::Below(_)) => Some(List::FIRST),
                Some(At::Before(anchor) | At::After(anchor)) => {
                    // Forged slots that hang on one another in a circle wait for ever.
                    let Some((_, slot)) = board.placed(anchor) else {
                        board.waiting.insert((anchor, dot));
                        rules.expect(dot, &fact);
                        continue;
                    };
                    Some(slot.list)
                }
            };
            if let Some(list) = list {
                board.slots.add(Slot { dot, list }, fact.anchor(), matches!(fact.at(), Some(At::Before(_))));
                board.facts.entry(dot).and_modify(|held| held.list = Some(list));
                let start = ready.len();
                ready.extend(paired(&board.waiting, dot));
                ready[start..].iter().for_each(|child| _ = board.waiting.remove(&(dot, *child)));
                // The least sibling comes first, so that the others find their places without a search.
                ready[start..].reverse();
            }
            rules.add(dot, &fact, list, board);
        }
    }

    /// Returns the facts that stay when those in `spare` have no effect any more; `None` if that
    /// changes nothing. `clock` is the fact whose time must stay.
    pub(super) fn without(&self, spare: &BTreeSet<Dot>, clock: Option<Dot>) -> Option<Vec<(Dot, Fact)>> {
        let (board, mut anchors) = (&self.board, BTreeSet::new());
        for (_, fact) in board.facts().filter(|(dot, _)| !spare.contains(dot)) {
            let mut anchor = fact.anchor();
            while let Some(dot) = anchor.filter(|dot| spare.contains(dot) && anchors.insert(*dot)) {
                anchor = board.fact(dot).and_then(Fact::anchor);
            }
        }
        let rest = board.facts().filter_map(|(dot, fact)| {
            if !spare.contains(&dot) {
                return Some((dot, fact.clone()));
            }
            let time = Some(fact.time()).filter(|_| clock == Some(dot));
            let at = fact.at().filter(|_| anchors.contains(&dot));
            (time.is_some() || at.is_some())
                .then(|| (dot, Fact::Spent { time: time.unwrap_or_default(), at }))
        });
        let rest: Vec<_> = rest.collect();
        (!board.facts().eq(rest.iter().map(|(dot, fact)| (*dot, fact)))).then_some(rest)
    }
}
