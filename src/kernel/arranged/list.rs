//! The rules of a list: each item is in the slot of its latest move, until it is removed.
//!
//! An insertion begins a *life* of an item, and so does the undo of a removal. A removal names a
//! life, and a move counts for the lives of its round. A restored item continues the round that its
//! writer has, so it follows a later move that arrives afterwards. If settling has left no life, it
//! begins a new round, in which the dropped moves do not count on any replica.
//!
//! | lives of the item | content | the item is |
//! |---|---|---|
//! | some are not removed | any | in the latest slot of these |
//! | all are removed | present, by a concurrent write | a *remnant*, in the latest slot of its last life |
//! | all are removed | absent | not there |
//!
//! Settling drops the slots of a removed life unless it shows a remnant, and a replica that lacks a
//! later write may see a remnant where others see none. So no slot hangs on a remnant: a writer
//! that touches one, or inserts next to it, first gives it a new life.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::by_dot::{ByDot, push};
use super::layout::{Board, Layout, Trail, paired};
use super::{Act, Arranged, At, Fact, List, Origin, Place, Removal, Rules, Slot, Time, When};
use crate::causality::{Dot, Ticks};
use crate::kernel::{DotStore, Edit};

/// The index of a list. An item that was only inserted has no entry in it.
#[derive(Clone, Debug, Default)]
pub struct ListRules {
    /// For each round, the latest move of each item.
    moves: BTreeMap<u64, ByDot<Option<Timed>>>,
    /// The number of removals of each life.
    removals: ByDot<usize>,
    /// Items, each with a life that is not its first, and not [retired](Self::retire).
    restored: BTreeSet<(Dot, Dot)>,
    remnants: BTreeSet<Place>,
    /// The items whose slots may be out of date.
    touched: ByDot<()>,
    /// The entries that were replaced since the last commit.
    former: Vec<Former>,
}

#[derive(Clone, Debug)]
enum Former {
    /// The latest move of an item in a round.
    Move(Dot, u64, Option<Timed>),
    /// A retired life of an item.
    Life(Dot, Dot),
}

/// A slot with the time of its fact. The greatest one wins.
type Timed = (Ticks, Dot);

#[derive(Clone, Copy)]
struct Life {
    round: u64,
    first: Timed,
    latest: Timed,
    is_removed: bool,
}

impl Life {
    /// Returns the key that orders the lives of its item. A life is later than those that its writer has
    /// seen, even if settling has dropped them.
    fn order(&self) -> (u64, Timed) {
        (self.round, self.first)
    }
}

/// Returns the item of a life and the time at which that began; `None` for other facts.
fn birth(life: Dot, fact: &Fact) -> Option<(Place, Time)> {
    match fact {
        Fact::Insert { time, .. } => Some((Place(life), *time)),
        Fact::Restore { item, time, .. } => Some((*item, *time)),
        _ => None,
    }
}

/// Returns the item of a life that has its slot.
fn item_of(life: Dot, board: &Board) -> Option<Place> {
    birth(life, board.placed(life)?.0).map(|(item, _)| item)
}

impl ListRules {
    fn latest(&self, item: Dot, round: u64) -> Option<Timed> {
        *self.moves.get(&round)?.get(item)?
    }

    fn is_removed(&self, life: Dot) -> bool {
        self.removals.get(life).is_some_and(|count| *count > 0)
    }

    fn is_restored(&self, item: Place) -> bool {
        paired(&self.restored, item.0).next().is_some()
    }

    /// Leaves an item to the next update.
    fn mark(&mut self, item: Place) {
        self.touched.get_or(item.0, ());
    }

    fn lives(&self, item: Place, board: &Board) -> SmallVec<Life, 2> {
        let life = |dot| {
            let (_, Time { round, ticks }) =
                birth(dot, board.placed(dot)?.0).filter(|(of, _)| *of == item)?;
            let first = (ticks, dot);
            let latest = self.latest(item.0, round).map_or(first, |moved| first.max(moved));
            Some(Life { round, first, latest, is_removed: self.is_removed(dot) })
        };
        let later = paired(&self.restored, item.0).filter(|dot| *dot != item.0);
        [item.0].into_iter().chain(later).filter_map(life).collect()
    }

    /// Stops visiting the removed lives that are neither the last to begin nor the last to be moved.
    /// Each undo of a removal would otherwise make the item slower.
    fn retire(&mut self, item: Place, lives: &[Life]) {
        let (first, latest) =
            (lives.iter().map(Life::order).max(), lives.iter().map(|life| life.latest).max());
        for life in lives
            .iter()
            .filter(|life| life.is_removed && Some(life.order()) < first && Some(life.latest) < latest)
        {
            if self.restored.remove(&(item.0, life.first.1)) {
                self.former.push(Former::Life(item.0, life.first.1));
            }
        }
    }

    /// Returns the life that a remnant of the item is shown by; `None` if the item is not removed.
    fn last_life(lives: &[Life]) -> Option<&Life> {
        let last = lives.iter().max_by_key(|life| life.order());
        last.filter(|_| lives.iter().all(|life| life.is_removed))
    }

    /// Returns the events that are not settled, that wait, or whose slots hang on such ones. A
    /// later writer may see no effect of these.
    fn unsure(board: &Board, is_settled: &dyn Fn(Dot) -> bool) -> BTreeSet<Dot> {
        let children = board.facts().filter_map(|(dot, fact)| Some((fact.anchor()?, dot))).collect();
        let unsettled = board.facts().map(|(dot, _)| dot).filter(|dot| !is_settled(*dot));
        let (mut next, mut unsure) = (unsettled.chain(board.waiting()).collect::<Vec<_>>(), BTreeSet::new());
        while let Some(dot) = next.pop() {
            if unsure.insert(dot) {
                next.extend(paired(&children, dot));
            }
        }
        unsure
    }
}

#[allow(private_interfaces, reason = "only the kernel calls it")]
impl Rules for ListRules {
    const HAS_PARENTS: bool = false;

    fn add(&mut self, dot: Dot, fact: &Fact, _: Option<Slot>, board: &mut Board) {
        match *fact {
            Fact::Insert { .. } => self.mark(Place(dot)),
            Fact::Restore { .. } => self.expect(dot, fact),
            Fact::Move { of, time, .. } => {
                let latest = self.moves.entry(time.round).or_default().get_or(of, None);
                push(&mut self.former, Former::Move(of, time.round, *latest));
                *latest = Some((time.ticks, dot)).max(*latest);
                self.mark(Place(of));
            }
            Fact::Remove { of, .. } => {
                *self.removals.get_or(of, 0) += 1;
                item_of(of, board).into_iter().for_each(|item| self.mark(item));
            }
            Fact::Expire { .. } | Fact::Spent { .. } | Fact::Undo(_) => {}
        }
    }

    fn commit(&mut self) {
        self.former.clear();
        self.former.shrink_to(4);
    }

    fn roll_back(&mut self, facts: &[(Dot, Fact)], _: usize, board: &mut Board) {
        for former in core::mem::take(&mut self.former).into_iter().rev() {
            match former {
                Former::Move(item, round, latest) => {
                    *self.moves.entry(round).or_default().get_or(item, None) = latest
                }
                Former::Life(item, life) => _ = self.restored.insert((item, life)),
            }
        }
        for (dot, fact) in facts {
            let item = match *fact {
                Fact::Remove { of, .. } => {
                    *self.removals.get_or(of, 1) -= 1;
                    item_of(of, board)
                }
                _ => fact.subject(*dot).map(Place),
            };
            if let Some(item) = item {
                self.restored.remove(&(item.0, *dot));
                self.mark(item);
            }
        }
    }

    fn expect(&mut self, dot: Dot, fact: &Fact) {
        if let Fact::Restore { item, .. } = *fact {
            self.restored.insert((item.0, dot));
            self.mark(item);
        }
    }

    fn touch(&mut self, item: Option<&Place>, board: &Board) {
        // The content decides only about removed items.
        let Some(item) = item else {
            let removed: Vec<_> = self.removals.iter().filter_map(|(life, _)| item_of(life, board)).collect();
            return removed.into_iter().for_each(|item| self.mark(item));
        };
        if self.is_removed(item.0) || self.is_restored(*item) {
            self.mark(*item);
        }
    }

    fn update(
        &mut self,
        board: &mut Board,
        has_content: &dyn Fn(&Place) -> bool,
        trail: &mut Option<Trail>,
    ) -> u64 {
        let mut work = 0;
        for item in core::mem::take(&mut self.touched).iter().map(|(item, ())| Place(item)) {
            let lives = self.lives(item, board);
            // The lives that wait for their slots were visited, too.
            work += paired(&self.restored, item.0).count() as u64;
            self.retire(item, &lives);
            // The content may belong to a life that waits for its slot.
            let is_complete = || paired(&self.restored, item.0).all(|life| board.placed(life).is_some());
            let remnant = Self::last_life(&lives).filter(|_| has_content(&item) && is_complete());
            let living = lives.iter().filter(|life| !life.is_removed).map(|life| life.latest).max();
            let new =
                living.or(remnant.map(|life| life.latest)).and_then(|(_, dot)| Some(board.placed(dot)?.1));
            let old = self.slot(&item, board);
            _ = if remnant.is_some() { self.remnants.insert(item) } else { self.remnants.remove(&item) };
            if old == new {
                continue;
            }
            trail.iter_mut().for_each(|trail| trail.push((item, old)));
            let item = board.slots.intern(item);
            board.slots.show(item, new.map(|new| new.number));
        }
        work
    }

    fn len(&self, board: &Board) -> usize {
        board.slots.len(List::TOP)
    }

    fn slot(&self, item: &Place, board: &Board) -> Option<Slot> {
        board.slot_of(board.slots.item(item)?)
    }

    fn spare(&self, board: &Board, is_settled: &dyn Fn(Dot) -> bool) -> (BTreeSet<Dot>, Option<Dot>) {
        let unsure = Self::unsure(board, is_settled);
        // The moves and removals that every later writer sees, and the lives with other removals.
        let (mut latest, mut removed, mut contested) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        for (dot, fact) in board.facts() {
            match *fact {
                Fact::Remove { of, .. } if unsure.contains(&dot) => _ = contested.insert(of),
                Fact::Remove { of, .. } => _ = removed.insert(of),
                Fact::Move { of, time, .. } if !unsure.contains(&dot) => {
                    let latest: &mut Option<Timed> = latest.entry((of, time.round)).or_default();
                    *latest = Some((time.ticks, dot)).max(*latest);
                }
                _ => {}
            }
        }
        // A removed life is visible only as a remnant.
        let last_life = |item: &Place| Self::last_life(&self.lives(*item, board)).map(|life| life.first.1);
        let shown: BTreeSet<Dot> = self.remnants.iter().filter_map(last_life).collect();
        let has_ended = |life: Dot| is_settled(life) && removed.contains(&life) && !contested.contains(&life);
        // The last life would show the remnant of a write to an earlier one, so it stays as long as any.
        let (mut last, mut unended) = (BTreeMap::new(), BTreeMap::new());
        for (life, (item, time)) in board.facts().filter_map(|(life, fact)| Some((life, birth(life, fact)?)))
        {
            let order = (time.round, (time.ticks, life));
            if !unsure.contains(&life) && self.is_restored(item) {
                last.entry(item).and_modify(|last| *last = order.max(*last)).or_insert(order);
            }
            if !has_ended(life) && self.is_restored(item) {
                unended.entry(item).and_modify(|least| *least = order.min(*least)).or_insert(order);
            }
        }
        let is_over = |life: Dot| {
            let is_needed = |(item, time): (Place, Time)| {
                let order = (time.round, (time.ticks, life));
                last.get(&item).is_none_or(|last| *last <= order)
                    && unended.get(&item).is_some_and(|least| *least < order)
            };
            has_ended(life)
                && !shown.contains(&life)
                && !board.fact(life).and_then(|fact| birth(life, fact)).is_some_and(is_needed)
        };
        // The earliest life that stays of each item in each round. No earlier move counts for any.
        let mut first = BTreeMap::new();
        for (life, fact) in board.facts().filter(|(life, _)| !is_over(*life)) {
            if let Some((Place(item), time)) = birth(life, fact) {
                let first = first.entry((item, time.round)).or_insert((time.ticks, life));
                *first = (time.ticks, life).min(*first);
            }
        }
        let spare = board.facts().filter(|(dot, _)| is_settled(*dot)).filter(|(dot, fact)| match **fact {
            Fact::Insert { .. } | Fact::Restore { .. } => is_over(*dot),
            Fact::Remove { of, .. } => board.fact(of).is_none_or(Fact::is_spent) || is_over(of),
            Fact::Move { of, time, .. } => {
                let (key, timed) = ((of, time.round), (time.ticks, *dot));
                let is_idle = !unsure.contains(dot) && first.get(&key).is_none_or(|first| *first > timed);
                is_idle || latest.get(&key).is_some_and(|latest| *latest > Some(timed))
            }
            Fact::Expire { .. } | Fact::Spent { .. } | Fact::Undo(_) => true,
        });
        (spare.map(|(dot, _)| dot).collect(), None)
    }

    fn way_back(&self, item: &Place, _: Dot, origin: Origin, board: &Board) -> Option<Origin> {
        let lives = self.lives(*item, board);
        // Another user may have restored the item already, or moved it while it was being removed.
        let latest = lives.iter().map(|life| life.latest).max();
        let moved = latest.filter(|latest| *latest > (origin.time, origin.slot));
        let moved = moved.map(|(time, slot)| Origin { slot, time, before: None, after: None, ..origin });
        lives.iter().all(|life| life.is_removed).then_some(moved.unwrap_or(origin))
    }

    fn put<S: DotStore>(
        edit: &mut Edit<'_, Arranged<Self, S>>,
        item: Place,
        (_, at): (Option<&Place>, usize),
        when: When,
    ) -> Option<Dot> {
        // The neighbours are at these positions, whichever side of them the item is on now.
        (at.saturating_sub(1)..at + 2).for_each(|at| edit.adopt(at, when));
        let Layout { board, rules } = edit.state.layout_mut();
        let (at, lives) = (board.at(None, at, rules.slot(&item, board)), rules.lives(item, board));
        let living = lives.iter().filter(|life| !life.is_removed).max_by_key(|life| life.latest);
        // A forger may have used up the ticks of a round.
        Some(match living.filter(|_| lives.iter().all(|life| life.latest.0 < Ticks::MAX)) {
            Some(life) => {
                let time = Time { round: life.round, ticks: edit.ticks(when, &lives) };
                edit.add_fact(Fact::Move { of: item.0, time, at })
            }
            None => edit.renew(item, at, when),
        })
    }

    fn remove<S: DotStore>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, act: Act, _: When) {
        let origin = edit.origin(&item);
        // An item that is withdrawn reads as empty, but may hold the removals of other users.
        if act != Act::Withdraw {
            edit.contents().remove(&item);
        }
        // The index reads the content anew with the next fact, so the journal has the whole effect.
        if let Some(removal) = edit.end_lives(item, true) {
            edit.note(removal, Act::Withdraw, item, origin);
        }
    }

    fn open<S: DotStore>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, when: When) {
        if edit.layout().is_some_and(|layout| layout.rules.remnants.contains(&item)) {
            edit.index_of(&item).into_iter().for_each(|at| edit.adopt(at, when));
        }
    }
}

impl<S: DotStore> Edit<'_, Arranged<ListRules, S>> {
    /// Inserts an empty item at a position that exists.
    pub(crate) fn insert_item(&mut self, at: usize) -> Place {
        (at.saturating_sub(1)..=at).for_each(|at| self.adopt(at, When::Now));
        let at = self.state.layout_mut().board.at(None, at, None);
        // No other fact about the item is older, so it needs no time.
        let dot = self.begin_life(Fact::Insert { time: Time::default(), at });
        self.note(dot, Act::Insert, Place(dot), None);
        Place(dot)
    }

    /// Returns the ticks of the next slot of an item, whose lives have not used them up.
    fn ticks(&self, when: When, lives: &[Life]) -> Ticks {
        let latest = lives.iter().map(|life| life.latest).max();
        let after = |ticks: Ticks| ticks.next().unwrap_or(ticks);
        match (when, latest) {
            (When::After(ticks), _) => after(latest.map_or(ticks, |(latest, _)| latest.max(ticks))),
            (When::Now, None) => self.now(),
            // The rest of that millisecond is left to the other user's undo and redo, which must lose.
            (When::Now, Some((latest, slot))) if slot.replica() != self.cx.replica() => {
                self.now().max(Ticks::of_parts(latest.millis() + 1, 0).unwrap_or(after(latest)))
            }
            (When::Now, Some((latest, _))) => self.now().max(after(latest)),
        }
    }

    fn begin_life(&mut self, fact: Fact) -> Dot {
        // A forger may have moved or removed the lives of the next events already.
        let rules = &self.state.layout_mut().rules;
        let is_named = |dot| {
            rules.is_removed(dot)
                || rules.latest(dot, 0).is_some()
                || paired(&rules.restored, dot).next().is_some()
        };
        while is_named(self.cx.next_dot()) {
            self.cx.mint();
        }
        self.add_fact(fact)
    }

    /// Removes the lives of an item: all, or those of the token. Returns the last event.
    fn end_lives(&mut self, item: Place, heeds_token: bool) -> Option<Dot> {
        let Layout { board, rules } = self.state.layout_mut();
        let lives = rules.lives(item, board);
        // The life of a remnant is removed once more. Replicas that have settled while they saw the
        // remnant have kept that life, and this event makes those that settle later keep it, too.
        let remnant = ListRules::last_life(&lives).filter(|_| rules.remnants.contains(&item));
        let remnant = remnant.map(|life| life.first.1);
        let living = lives.iter().filter(|life| !life.is_removed).map(|life| life.first.1);
        let living = living.filter(|life| !heeds_token || self.replaces(*life));
        let mut last = None;
        for of in living.chain(remnant).collect::<SmallVec<Dot, 1>>() {
            last = Some(self.write_fact(Fact::Remove { of, time: Time::default(), kind: Removal::Final }));
        }
        // Each update reads all lives of the item, and a forger can give it many.
        last.inspect(|last| self.show_facts(*last))
    }

    /// Begins a new life of an item, and ends the others.
    fn renew(&mut self, item: Place, at: At, when: When) -> Dot {
        let Layout { board, rules } = self.state.layout_mut();
        let mut lives = rules.lives(item, board);
        lives.retain(|life| life.latest.0 < Ticks::MAX);
        let round = lives.iter().max_by_key(|life| life.round).map_or_else(
            || {
                (self.cx.after_horizon()..u64::MAX)
                    .find(|round| rules.latest(item.0, *round).is_none())
                    .unwrap_or(u64::MAX)
            },
            |life| life.round,
        );
        let time = Time { round, ticks: self.ticks(when, &lives) };
        self.end_lives(item, false);
        self.begin_life(Fact::Restore { item, time, at })
    }

    /// Gives new lives to the remnant at `at`, if there is one, and to those in a row with it.
    fn adopt(&mut self, at: usize, when: When) {
        let Some(Layout { board, rules }) = self.layout().filter(|layout| !layout.rules.remnants.is_empty())
        else {
            return;
        };
        let remnant = |at: usize| self.children(None).nth(at).filter(|item| rules.remnants.contains(item));
        if remnant(at).is_none() {
            return;
        }
        let start = at - (0..at).rev().map_while(remnant).count();
        let row: Vec<Place> = (start..self.len()).map_while(remnant).copied().collect();
        let mut at = board.between(None, start.checked_sub(1), start + row.len());
        for item in row {
            at = At::After(self.renew(item, at, when));
        }
    }
}
