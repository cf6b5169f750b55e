//! The rules of a list: each item is in the slot of its latest move, until it is removed.
//!
//! An insertion begins a *life* of an item, and so does the undo of a removal. Moves and removals
//! name a life. So a restored item does not depend on earlier facts, which other replicas may have
//! settled and dropped.
//!
//! | lives of the item | content | the item is |
//! |---|---|---|
//! | some are not removed | any | in the latest slot of these |
//! | all are removed | present, by a concurrent write | a *remnant*, where its last life began |
//! | all are removed | absent | not there |
//!
//! Settling drops the slot of a removed life unless it shows a remnant, and a replica that lacks a
//! later write may see a remnant where others see none. So no slot hangs on a remnant: a writer
//! that touches one, or inserts next to it, first gives it a new life.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use smallvec::SmallVec;

use super::dot_map::{DotMap, push};
use super::layout::{Board, Layout, Trail, paired};
use super::{Act, Arranged, At, Fact, List, Origin, Place, Rules, Slot, When};
use crate::Dot;
use crate::causality::Ticks;
use crate::store::{Edit, Store};

/// The index of a list. An item that was only inserted has no entry in it.
#[derive(Clone, Debug, Default)]
pub struct ListRules {
    /// The lives that were moved or removed.
    fates: DotMap<Fate>,
    /// Items, each with a life that is not its first, and not [retired](Self::retire).
    restored: BTreeSet<(Dot, Dot)>,
    remnants: BTreeSet<Place>,
    /// The items whose slots may be out of date.
    touched: Vec<Place>,
    /// The lives whose items are to be touched.
    changed: Vec<Dot>,
    /// The earlier fates of the lives that have changed since the last commit.
    former: Vec<(Dot, Fate)>,
}

/// A slot with the time of its fact. The greatest one wins.
type Timed = (Ticks, Dot);

#[derive(Clone, Copy, Debug, Default)]
struct Fate {
    latest_move: Option<Timed>,
    is_removed: bool,
    /// True if the life is among the changed ones.
    is_changed: bool,
}

#[derive(Clone, Copy)]
struct Life {
    first: Timed,
    latest: Timed,
    is_removed: bool,
}

/// Returns the item of a life, and the time at which that began.
fn birth(life: Dot, board: &Board) -> Option<(Place, Ticks)> {
    match board.placed(life)?.0 {
        Fact::Insert { time, .. } => Some((Place(life), *time)),
        Fact::Restore { item, time, .. } => Some((*item, *time)),
        _ => None,
    }
}

impl ListRules {
    fn change(&mut self, life: Dot, change: impl FnOnce(&mut Fate)) {
        let fate = self.fates.get_or(life, Fate::default());
        push(&mut self.former, (life, *fate));
        if !fate.is_changed {
            self.changed.push(life);
        }
        change(fate);
        fate.is_changed = true;
    }

    fn lives(&self, item: Place, board: &Board) -> SmallVec<[Life; 2]> {
        let life = |dot| {
            let (_, time) = birth(dot, board).filter(|(of, _)| *of == item)?;
            let Fate { latest_move, is_removed, .. } = self.fates.get(dot).copied().unwrap_or_default();
            let first = (time, dot);
            Some(Life { first, latest: latest_move.map_or(first, |moved| moved.max(first)), is_removed })
        };
        let later = paired(&self.restored, item.0).filter(|dot| *dot != item.0);
        [item.0].into_iter().chain(later).filter_map(life).collect()
    }

    /// Stops visiting the removed lives that are neither the last to begin nor the last to be moved,
    /// until they change. Each undo of a removal would otherwise make the item slower.
    fn retire(&mut self, item: Place, lives: &[Life]) {
        let (first, latest) =
            (lives.iter().map(|life| life.first).max(), lives.iter().map(|life| life.latest).max());
        for life in lives
            .iter()
            .filter(|life| life.is_removed && Some(life.first) < first && Some(life.latest) < latest)
        {
            if self.restored.remove(&(item.0, life.first.1)) {
                // A rollback brings it back like any life that has changed.
                self.former.extend(self.fates.get(life.first.1).map(|fate| (life.first.1, *fate)));
            }
        }
    }

    /// Returns the life that a remnant of the item is shown by; `None` if the item is not removed.
    fn last_life(lives: &[Life]) -> Option<Dot> {
        let last = lives.iter().map(|life| life.first).max().map(|(_, dot)| dot);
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

    fn add(&mut self, dot: Dot, fact: &Fact, _: Option<Slot>, _: &mut Board) {
        match *fact {
            Fact::Insert { .. } => self.touched.push(Place(dot)),
            Fact::Restore { .. } => self.expect(dot, fact),
            Fact::Move { of, time, .. } => {
                self.change(of, |fate| fate.latest_move = fate.latest_move.max(Some((time, dot))));
            }
            Fact::Remove { of, .. } => self.change(of, |fate| fate.is_removed = true),
            Fact::Spent { .. } | Fact::Undo(_) => {}
        }
    }

    fn commit(&mut self) {
        self.former.clear();
        self.former.shrink_to(4);
    }

    fn roll_back(&mut self, facts: &[(Dot, Fact)], _: usize, _: &mut Board) {
        for (life, former) in core::mem::take(&mut self.former).into_iter().rev() {
            self.change(life, |fate| *fate = former);
        }
        for (dot, fact) in facts {
            let item = match *fact {
                Fact::Insert { .. } => Place(*dot),
                Fact::Restore { item, .. } => item,
                _ => continue,
            };
            self.fates.remove(*dot);
            self.restored.remove(&(item.0, *dot));
            self.touched.push(item);
        }
    }

    fn expect(&mut self, dot: Dot, fact: &Fact) {
        if let Fact::Restore { item, .. } = *fact {
            self.restored.insert((item.0, dot));
            self.touched.push(item);
        }
    }

    fn touch(&mut self, item: Option<&Place>, board: &Board) {
        // The content decides only about removed items.
        let Some(item) = item else {
            let removed = self.fates.iter().filter(|(_, fate)| fate.is_removed);
            return self.touched.extend(removed.filter_map(|(life, _)| Some(birth(life, board)?.0)));
        };
        let is_removed = self.fates.get(item.0).is_some_and(|fate| fate.is_removed);
        if is_removed || paired(&self.restored, item.0).next().is_some() {
            self.touched.push(*item);
        }
    }

    fn update(&mut self, board: &mut Board, has_content: &dyn Fn(&Place) -> bool, trail: &mut Trail) -> u64 {
        let (mut touched, mut work) = (core::mem::take(&mut self.touched), 0);
        for life in core::mem::take(&mut self.changed) {
            self.fates.get_mut(life).into_iter().for_each(|fate| fate.is_changed = false);
            let Some((item, _)) = birth(life, board) else { continue };
            self.restored.extend((item.0 != life).then_some((item.0, life)));
            touched.push(item);
        }
        touched.sort_unstable();
        touched.dedup();
        for item in touched {
            let lives = self.lives(item, board);
            // The lives that wait for their slots were visited, too.
            work += paired(&self.restored, item.0).count() as u64;
            self.retire(item, &lives);
            // The content may belong to a life that waits for its slot.
            let is_complete = || paired(&self.restored, item.0).all(|life| board.placed(life).is_some());
            let remnant = Self::last_life(&lives).filter(|_| has_content(&item) && is_complete());
            let living = lives.iter().filter(|life| !life.is_removed).map(|life| life.latest).max();
            let new = living.map(|(_, dot)| dot).or(remnant).and_then(|dot| Some(board.placed(dot)?.1));
            let old = self.slot(&item, board);
            _ = if remnant.is_some() { self.remnants.insert(item) } else { self.remnants.remove(&item) };
            if old == new {
                continue;
            }
            trail.push((item, old));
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
        let (mut sure, mut contested) = (BTreeMap::<Dot, Fate>::new(), BTreeSet::new());
        for (dot, fact) in board.facts() {
            match *fact {
                Fact::Remove { of, .. } if unsure.contains(&dot) => _ = contested.insert(of),
                Fact::Remove { of, .. } => sure.entry(of).or_default().is_removed = true,
                Fact::Move { of, time, .. } if !unsure.contains(&dot) => {
                    let fate = sure.entry(of).or_default();
                    fate.latest_move = fate.latest_move.max(Some((time, dot)));
                }
                _ => {}
            }
        }
        let fate = |life: Dot| sure.get(&life).copied().unwrap_or_default();
        let is_dropped = |life: Dot| board.fact(life).is_none_or(Fact::is_spent);
        // A removed life is visible only as a remnant.
        let is_over = |life: Dot| {
            let is_hidden = !board.is_shown(life);
            is_settled(life) && fate(life).is_removed && !contested.contains(&life) && is_hidden
        };
        let spare = board.facts().filter(|(dot, _)| is_settled(*dot)).filter(|(dot, fact)| match **fact {
            Fact::Insert { .. } | Fact::Restore { .. } => is_over(*dot),
            Fact::Remove { of, .. } => is_dropped(of) || is_over(of),
            Fact::Move { of, time, .. } => {
                is_dropped(of) || fate(of).is_removed || fate(of).latest_move > Some((time, *dot))
            }
            Fact::Spent { .. } | Fact::Undo(_) => true,
        });
        (spare.map(|(dot, _)| dot).collect(), None)
    }

    /// A removal kills the content that it has seen, and the rest is a remnant.
    fn needs_content(&self, _: &Place, _: &Board) -> bool {
        true
    }

    fn way_back(&self, item: &Place, _: Dot, origin: Origin, board: &Board) -> Option<Origin> {
        let lives = self.lives(*item, board);
        // Another user may have restored the item already, or moved it while it was being removed.
        let latest = lives.iter().map(|life| life.latest).max();
        let moved = latest.filter(|latest| *latest > (origin.time, origin.slot));
        let moved = moved.map(|(time, slot)| Origin { slot, time, before: None, after: None, ..origin });
        lives.iter().all(|life| life.is_removed).then_some(moved.unwrap_or(origin))
    }

    fn put<S: Store>(
        edit: &mut Edit<'_, Arranged<Self, S>>,
        item: Place,
        (_, at): (Option<&Place>, usize),
        when: When,
    ) -> Option<Dot> {
        // The neighbours are at these positions, whichever side of them the item is on now.
        (at.saturating_sub(1)..at + 2).for_each(|at| edit.adopt(at, when));
        let Layout { board, rules } = edit.state.layout_mut();
        let (at, lives) = (board.at(None, at, rules.slot(&item, board)), rules.lives(item, board));
        let latest = lives.iter().map(|life| life.latest.0).max().unwrap_or_default();
        let living = lives.iter().filter(|life| !life.is_removed).max_by_key(|life| life.latest);
        // A forger may have used up the times of a life.
        Some(match living.filter(|_| latest < Ticks::MAX) {
            Some(life) => edit.add_fact(Fact::Move { of: life.first.1, time: edit.time(when, latest), at }),
            None => edit.renew(item, at, when),
        })
    }

    fn remove<S: Store>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, _: Act, _: When) {
        let origin = edit.origin(&item);
        edit.contents().remove(&item);
        // The index reads the content anew with the next fact, so the journal has the whole effect.
        if let Some(removal) = edit.end_lives(item, true) {
            edit.note(removal, Act::Withdraw, item, origin);
        }
    }

    fn open<S: Store>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, when: When) {
        if edit.layout().is_some_and(|layout| layout.rules.remnants.contains(&item)) {
            edit.index_of(&item).into_iter().for_each(|at| edit.adopt(at, when));
        }
    }
}

impl<S: Store> Edit<'_, Arranged<ListRules, S>> {
    /// Inserts an empty item at a position that exists.
    pub(crate) fn insert_item(&mut self, at: usize) -> Place {
        (at.saturating_sub(1)..=at).for_each(|at| self.adopt(at, When::Now));
        let at = self.state.layout_mut().board.at(None, at, None);
        // No other fact about the item is older, so it needs no time.
        let dot = self.begin_life(Fact::Insert { time: Ticks::default(), at });
        self.note(dot, Act::Insert, Place(dot), None);
        Place(dot)
    }

    fn begin_life(&mut self, fact: Fact) -> Dot {
        // A forger may have moved or removed the lives of the next events already.
        while self.state.layout_mut().rules.fates.get(self.pen.next_dot()).is_some() {
            self.pen.mint();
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
        let living = lives.iter().filter(|life| !life.is_removed).map(|life| life.first.1);
        let living = living.filter(|life| !heeds_token || self.replaces(*life));
        let mut last = None;
        for of in living.chain(remnant).collect::<SmallVec<[Dot; 1]>>() {
            last = Some(self.write_fact(Fact::Remove { of, time: Ticks::default(), is_kept: false }));
        }
        // Each update reads all lives of the item, and a forger can give it many.
        last.inspect(|last| self.show_facts(*last))
    }

    /// Begins a new life of an item, and ends the others.
    fn renew(&mut self, item: Place, at: At, when: When) -> Dot {
        let Layout { board, rules } = self.state.layout_mut();
        let times = rules.lives(item, board).into_iter().map(|life| life.latest.0);
        let time = self.time(when, times.filter(|time| *time < Ticks::MAX).max().unwrap_or_default());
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
