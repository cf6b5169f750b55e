//! Undoing insertions, moves and removals, by new ones in the opposite order.
//!
//! An inverse has a [`Done`] for each of these events. Its other facts name the slots of other
//! events that it refers to, so that the undo log follows these when they are put back.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::layout::Layout;
use super::{Act, Arranged, ArrangedChange, Done, Fact, Origin, Place, Rules, Time, When};
use crate::blocks::Blocks;
use crate::causality::{Dot, Names, Ticks, Version};
use crate::kernel::{Capturing, DotMapChange, DotStore, Edit, Reverting};

/// The time of an undo that follows no particular move.
const AT_ONCE: When = When::After(Ticks::at_millis(0));

/// Adds the last transaction to an inverse, apart from its writes within items.
pub(super) fn capture<C>(
    change: &mut ArrangedChange<C>,
    inverse: &mut ArrangedChange<C>,
    capturing: Capturing<'_>,
    has_emptied: bool,
) {
    for (dot, done) in change.journal.take().into_iter().flat_map(|journal| journal.done) {
        let slots = done.origin.iter().flat_map(|origin| [Some(origin.slot), origin.before, origin.after]);
        for slot in slots.flatten().filter(|slot| !capturing.all.contains(*slot)) {
            inverse.insert(slot, Fact::Spent { time: Time::default(), at: None });
        }
        inverse.insert(dot, Fact::Undo(Some(Box::new(Done { has_emptied, ..done }))));
    }
}

impl<R: Rules, S: DotStore> Arranged<R, S> {
    /// Returns an inverse that names a fact of an item that is outside of `own`.
    pub(super) fn witness_in(
        &self,
        item: &Place,
        names: &Names,
        own: &Version,
    ) -> Option<ArrangedChange<S::Change>> {
        if let Some(slot) = self.slot(item).filter(|slot| !own.contains(slot.dot)) {
            return Some(ArrangedChange::new(
                Blocks::one((slot.dot, Fact::Undo(None))),
                DotMapChange::default(),
            ));
        }
        let content = self.contents.get(item).filter(|content| content.is_present())?;
        Some(ArrangedChange::new(
            Blocks::default(),
            DotMapChange::of_one(*item, content.witness(names, own)?),
        ))
    }

    /// Returns the present position of an origin among the children of its parent, without `item`.
    /// `now` returns the slot that stands for another one.
    fn position(&self, item: &Place, origin: &Origin, now: impl Fn(Dot) -> Dot) -> usize {
        let Some(Layout { board, .. }) = self.layout() else { return 0 };
        let is_there = |slot: &super::Slot| board.parent(slot.list) == origin.parent.as_ref();
        let own = self.slot(item).filter(is_there).map(|own| board.slots.index(own));
        // The position before a slot, and whether that is visible.
        let find = |dot: Dot| {
            let at = board.slots.index(board.placed(dot).map(|(_, slot)| slot).filter(is_there)?);
            Some((at - usize::from(own.is_some_and(|own| own < at)), board.is_shown(dot)))
        };
        let [before, after] = [origin.before, origin.after].map(|slot| find(now(slot?)));
        let known = find(origin.slot).or(before).or(after).map(|(at, _)| at);
        let at = known.unwrap_or(usize::try_from(origin.index).unwrap_or(usize::MAX));
        // A neighbour that was put back has a new slot, which may be on either side of the old one.
        let [before, after] = [before, after].map(|found| found.filter(|(_, is_visible)| *is_visible));
        let len = self.children(origin.parent.as_ref()).len() - usize::from(own.is_some());
        at.max(before.map_or(0, |(at, _)| at + 1)).min(after.map_or(len, |(at, _)| at))
    }
}

impl<R: Rules, S: DotStore> Edit<'_, Arranged<R, S>> {
    /// Returns the position of an item, if an undo log follows this transaction.
    pub(super) fn origin(&self, item: &Place) -> Option<Origin> {
        let board = &self.layout().filter(|_| self.cx.is_undoable())?.board;
        let slot = self.slot(item)?;
        let index = board.slots.index(slot);
        let [before, after] = [index.checked_sub(1), Some(index + 1)].map(|at| board.slot_at(slot.list, at?));
        let (parent, time) = (board.parent(slot.list).copied(), board.fact(slot.dot)?.time().ticks);
        Some(Origin { parent, slot: slot.dot, time, before, after, index: index as u64 })
    }

    /// Records an event for the undo log, if there is one.
    pub(super) fn note(&mut self, dot: Dot, act: Act, item: Place, origin: Option<Origin>) {
        if self.cx.is_undoable() {
            self.change
                .journal
                .get_or_insert_default()
                .done
                .push((dot, Done { act, item, origin, has_emptied: false }));
        }
    }

    /// Moves or restores an item like [`Rules::put`], and records that.
    pub(super) fn put(
        &mut self,
        item: Place,
        to: (Option<&Place>, usize),
        act: Act,
        when: When,
    ) -> Option<Dot> {
        let origin = self.origin(&item).filter(|_| act == Act::Move);
        let dot = R::put(self, item, to, when)?;
        self.note(dot, act, item, origin);
        Some(dot)
    }

    pub(super) fn revert_items(&mut self, inverse: ArrangedChange<S::Change>, reverting: &mut Reverting<'_>) {
        // The slots that were put back just now; and the items that have come, or stay away.
        let (mut put_back, mut added, mut refused) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        for (dot, fact) in inverse.facts.into_few().into_iter().rev() {
            if matches!(fact, Fact::Expire { .. }) {
                self.add_fact(fact);
                continue;
            }
            let Fact::Undo(Some(done)) = fact else { continue };
            let now = |dot| Some(reverting.now(dot)).map_or(dot, |dot| *put_back.get(&dot).unwrap_or(&dot));
            let Some(origin) = done.origin else {
                added.push((now(dot), done));
                continue;
            };
            if let Some(new) = self.take_back(dot, &done, origin, now, reverting.goes_over_others) {
                put_back.insert(origin.slot, new);
                reverting.note(Some(origin.slot), Some(new));
            } else {
                reverting.blocked += 1;
                refused.extend((done.act != Act::Move).then_some(done.item));
            }
        }
        let (mut inserted, names) = (BTreeSet::new(), self.cx.names());
        inserted.extend(added.iter().filter(|(_, done)| done.act == Act::Insert).map(|(_, done)| done.item));
        for (item, part) in inverse.contents.keys {
            // Others have removed the item; or they have added to a new one, of which half would be left.
            let is_new = inserted.contains(&item);
            if refused.contains(&item) || is_new && !reverting.allows(&part, self.contents.get(&item), names)
            {
                continue;
            }
            if reverting.is_expiry() {
                // A tree drops the contents of a removed node as a whole.
                if !R::HAS_PARENTS || self.has(Some(&item)) {
                    S::revert(&mut self.contents().entry(item), part, reverting);
                }
            } else if self.has(Some(&item)) {
                R::open(self, item, AT_ONCE);
                S::revert(&mut self.contents().entry(item), part, reverting);
            } else {
                reverting.blocked += usize::from(!is_new);
            }
        }
        // The empty places that these writes have left would count as content.
        self.state.tidy(self.change, self.cx);
        for (slot, done) in added {
            reverting.blocked += usize::from(!self.take_away(slot, &done));
        }
    }

    /// Returns an item to its origin, unless others have moved, removed or restored it since the
    /// event `dot`, or the parent is gone or below it now. Returns the new slot.
    fn take_back(
        &mut self,
        dot: Dot,
        done: &Done,
        origin: Origin,
        now: impl Fn(Dot) -> Dot,
        goes_over_others: bool,
    ) -> Option<Dot> {
        let (origin, act) = if done.act == Act::Move {
            self.slot(&done.item).filter(|slot| goes_over_others || slot.dot == now(dot))?;
            (origin, Act::Move)
        } else {
            let origin = match self.layout() {
                Some(Layout { board, rules }) => rules.way_back(&done.item, dot, origin, board)?,
                // Settling leaves nothing of a list whose items were all removed.
                None => (!R::HAS_PARENTS).then_some(origin)?,
            };
            (origin, if done.act == Act::Trash { Act::Rescue } else { Act::Insert })
        };
        let parent = Some(origin.parent.as_ref()).filter(|parent| self.has(*parent))?;
        let at = self.position(&done.item, &origin, now);
        self.put(done.item, (parent, at), act, When::After(origin.time))
    }

    /// Removes an item that has come to a slot, and returns true; unless others have removed it,
    /// have added to it if it is new, or have moved it if it is not.
    fn take_away(&mut self, slot: Dot, Done { act, item, .. }: &Done) -> bool {
        let Some(present) = self.slot(item) else { return false };
        let (is_as_left, act) = if *act == Act::Rescue {
            (present.dot == slot, Act::Trash)
        } else {
            let has_content = self.contents.get(item).is_some_and(S::is_present);
            (!has_content && self.children(Some(item)).len() == 0, Act::Withdraw)
        };
        if is_as_left {
            R::remove(self, *item, act, AT_ONCE);
        }
        is_as_left
    }
}
