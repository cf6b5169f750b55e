//! Items that are arranged in lists, and moved: the store of [`ListOf`](crate::ListOf) and
//! [`MovableTree`](crate::MovableTree).
//!
//! ```text
//! facts      A1 insert at the top     A3 insert after A1     B1 move A3 before A1
//! slots      B1 A1 A3                 a sequence with an element for each insertion and each move
//! shown      A3 A1 -                  each item in one slot, which the rules choose
//! contents   A1 = "tea"   A3 = "milk"
//! ```
//!
//! Facts and contents are replicated. The slots and the items in them are an index, which follows
//! from the facts alone. So a move and a write within the item are in different places, and both
//! take effect; and no fact can put an item into two slots, or two items into one.
//!
//! No event kills a fact. Only settling drops facts, or reduces them to [their slots](Fact::Spent).
//! It relies on one rule for writers: **a new slot hangs on a slot that shows an item to its
//! writer**, so a slot that is hidden for good gets no more children.

mod ancestry;
mod by_dot;
mod change;
mod fact;
mod layout;
mod list;
mod observing;
mod place;
mod reverting;
mod slots;
mod tree;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

pub(crate) use self::change::ArrangedChange;
pub(crate) use self::fact::{Act, At, Done, Fact, Origin, Removal, Time};
use self::layout::{Board, Layout, Trail, reattach};
pub(crate) use self::list::ListRules;
pub(crate) use self::observing::Rearranged;
pub use self::place::Place;
use self::slots::{Iter, List, Slot};
pub(crate) use self::tree::TreeRules;
use super::reverting::DAY_MILLIS;
use super::{
    Applying, Capturing, Change, Comparison, DotMap, DotMapChange, DotStore, Earlier, Edit, EditContext,
    Editable, Merging, Reverting, Selection, Settled, Settling, Translation,
};
use crate::causality::{Dot, Names, Stamp, Ticks, Version};

/// The steps that a fact may take without counting as [work](super::Root::work).
const FREE_STEPS: u64 = 64;

/// The meaning of the facts: the slot in which each item is shown.
#[allow(private_interfaces, reason = "only this module implements and calls it")]
pub trait Rules: Clone + Default + 'static {
    /// True if items have lists of their own.
    const HAS_PARENTS: bool;

    /// Adds a fact. Its slot is there, if it has one.
    fn add(&mut self, dot: Dot, fact: &Fact, slot: Option<Slot>, board: &mut Board);

    /// Records that the facts so far will not be rolled back.
    fn commit(&mut self) {}

    /// Rolls back all facts since the last `commit`, which are sorted by dot. The board drops them
    /// next, and keeps only its first `items`.
    fn roll_back(&mut self, facts: &[(Dot, Fact)], items: usize, board: &mut Board);

    /// Records a fact that waits for a slot. It is added once that is there.
    fn expect(&mut self, _dot: Dot, _fact: &Fact) {}

    /// Records that the content of an item may have appeared or disappeared; with `None`, that of
    /// any item.
    fn touch(&mut self, _item: Option<&Place>, _board: &Board) {}

    /// Shows and hides slots after `add` and `touch`. Returns the number of steps that this took
    /// beyond one for each fact.
    fn update(
        &mut self,
        board: &mut Board,
        has_content: &dyn Fn(&Place) -> bool,
        trail: &mut Option<Trail>,
    ) -> u64;

    /// Returns the number of items that a reader sees.
    fn len(&self, board: &Board) -> usize;

    /// Returns the slot in which a reader sees an item.
    fn slot(&self, item: &Place, board: &Board) -> Option<Slot>;

    /// Returns the settled facts that have no effect, whichever events follow; and a fact whose
    /// time must stay.
    fn spare(&self, board: &Board, is_settled: &dyn Fn(Dot) -> bool) -> (BTreeSet<Dot>, Option<Dot>);

    /// Returns the removals before a time, in milliseconds, whose items are still kept for an undo.
    fn expired(&self, _before: u64, _board: &Board) -> BTreeSet<Dot> {
        BTreeSet::new()
    }

    /// Returns the origin to which a removed item can return; `None` if the event `removal` cannot
    /// be undone.
    fn way_back(&self, item: &Place, removal: Dot, origin: Origin, board: &Board) -> Option<Origin>;

    /// Moves or restores an item, to the position `at` among the other children of a parent.
    /// Returns the event; `None` if the item would be below itself.
    fn put<S: DotStore>(
        edit: &mut Edit<'_, Arranged<Self, S>>,
        item: Place,
        to: (Option<&Place>, usize),
        when: When,
    ) -> Option<Dot>;

    /// Removes an item that is shown. `act` is the name of this for an undo log.
    fn remove<S: DotStore>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, act: Act, when: When);

    /// Prepares for writes within an item that is shown.
    fn open<S: DotStore>(edit: &mut Edit<'_, Arranged<Self, S>>, item: Place, when: When);
}

/// The time of a move. It wins over the moves that its writer has seen, in any case.
#[derive(Clone, Copy, Debug)]
pub(crate) enum When {
    /// The time of the transaction.
    Now,
    /// Just after a given time. An undo has no time of its own, so it loses against later moves of
    /// its item that have not arrived yet.
    After(Ticks),
}

/// A store of items that are arranged by the rules `R`, each with an `S` as its content.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "only the types around it are printed")]
pub struct Arranged<R, S> {
    /// `None` while there are no facts. The `S` is the content of all empty items.
    layout: Option<Box<(Layout<R>, S)>>,
    pub(crate) contents: DotMap<Place, S>,
    /// True in a [copy](DotStore::before) of the contents that a transaction has changed. The earlier
    /// order is in the journal of its change.
    is_excerpt: bool,
}

impl<R: Rules, S: DotStore> Arranged<R, S> {
    /// Creates a store from facts in the order of their dots.
    pub(crate) fn of(facts: Vec<(Dot, Fact)>, contents: DotMap<Place, S>) -> Self {
        let mut store = Arranged { layout: None, contents, is_excerpt: false };
        store.rebuild(facts);
        store
    }

    fn layout(&self) -> Option<&Layout<R>> {
        self.layout.as_deref().map(|(layout, _)| layout)
    }

    fn layout_mut(&mut self) -> &mut Layout<R> {
        &mut self.layout.get_or_insert_with(|| Box::new((Layout::of(Vec::new()), S::default()))).0
    }

    /// Returns the facts, in the order of their dots.
    pub(crate) fn facts(&self) -> impl Iterator<Item = (Dot, &Fact)> + Clone {
        self.layout().into_iter().flat_map(|layout| layout.board.facts())
    }

    /// Returns the slots that another store has seen and dropped, each with the one that it hangs on.
    fn dropped_by(&self, other: &Self, seen: &Version) -> impl Iterator<Item = (Dot, Dot)> {
        let has_slot = |dot| other.layout().and_then(|layout| layout.board.fact(dot)?.at()).is_some();
        let slots = self.facts().filter_map(|(dot, fact)| Some((dot, fact.anchor()?)));
        slots.filter(move |(dot, _)| seen.contains(*dot) && !has_slot(*dot))
    }

    /// Returns the number of items.
    pub(crate) fn len(&self) -> usize {
        self.layout().map_or(0, |Layout { board, rules }| rules.len(board))
    }

    fn slot(&self, item: &Place) -> Option<Slot> {
        self.layout().and_then(|Layout { board, rules }| rules.slot(item, board))
    }

    /// Returns true if a reader sees the item. `None` stands for the top, which always exists.
    pub(crate) fn has(&self, item: Option<&Place>) -> bool {
        item.is_none_or(|item| self.slot(item).is_some())
    }

    /// Returns the content of an item that is known to exist.
    pub(crate) fn content(&self, item: &Place) -> Option<&S> {
        self.contents.get(item).or(self.layout.as_deref().map(|(_, nothing)| nothing))
    }

    pub(crate) fn get(&self, item: &Place) -> Option<&S> {
        self.slot(item).and_then(|_| self.content(item))
    }

    pub(crate) fn parent(&self, item: &Place) -> Option<&Place> {
        self.layout()?.board.parent(self.slot(item)?.list)
    }

    /// Returns the position of an item among its siblings.
    pub(crate) fn index_of(&self, item: &Place) -> Option<usize> {
        Some(self.layout()?.board.slots.index(self.slot(item)?))
    }

    pub(crate) fn children(&self, parent: Option<&Place>) -> Iter<'_> {
        let layout = self.layout().filter(|_| self.has(parent));
        layout.and_then(|layout| layout.board.children(parent)).unwrap_or_default()
    }

    /// Returns the items below a parent with their depths, each before those below it.
    pub(crate) fn walk(
        &self,
        parent: Option<&Place>,
    ) -> impl Iterator<Item = (usize, &Place)> + use<'_, R, S> {
        // A stack and not recursion, since a tree may be as deep as it has nodes.
        let mut path = Vec::from([self.children(parent)]);
        core::iter::from_fn(move || {
            loop {
                let depth = path.len().checked_sub(1)?;
                if let Some(item) = path[depth].next() {
                    path.extend(self.layout()?.board.children(Some(item)));
                    return Some((depth, item));
                }
                path.pop();
            }
        })
    }

    /// Brings the index up to date. Returns the work: see [`Rules::update`].
    fn update(&mut self, trail: &mut Option<Trail>) -> u64 {
        let Some((Layout { board, rules }, _)) = self.layout.as_deref_mut() else { return 0 };
        rules.update(board, &|item| self.contents.get(item).is_some_and(S::is_present), trail)
    }

    /// Brings the index up to date after the contents of some items have changed.
    fn touch<'a>(
        &mut self,
        items: impl IntoIterator<Item = Option<&'a Place>>,
        trail: &mut Option<Trail>,
    ) -> u64 {
        if let Some((Layout { board, rules }, _)) = self.layout.as_deref_mut() {
            items.into_iter().for_each(|item| rules.touch(item, board));
        }
        self.update(trail)
    }

    /// Replaces all facts, and builds the index anew.
    fn rebuild(&mut self, facts: Vec<(Dot, Fact)>) {
        self.layout = None;
        self.layout = (!facts.is_empty()).then(|| Box::new((Layout::of(facts), S::default())));
        self.update(&mut None);
    }

    /// Drops some facts. `O(n)`.
    fn drop_facts(&mut self, is_gone: impl Fn(Dot) -> bool) {
        if self.facts().any(|(dot, _)| is_gone(dot)) {
            let facts = self.layout.take().into_iter().flat_map(|layout| layout.0.into_facts());
            self.rebuild(facts.filter(|(dot, _)| !is_gone(*dot)).collect());
        }
    }

    /// Applies a change, and `apply` its part within the items. All new facts are added before the
    /// index is updated, so late moves take one pass.
    fn apply_with<T>(
        &mut self,
        change: ArrangedChange<S::Change>,
        applying: &mut Applying<'_>,
        trail: &mut Option<Trail>,
        apply: impl FnOnce(&mut DotMap<Place, S>, DotMapChange<Place, S::Change>, &mut Applying<'_>) -> T,
    ) -> T {
        let free = FREE_STEPS * change.facts.len() as u64;
        for (dot, fact) in change.facts.into_few() {
            if applying.fresh.contains(dot) && !matches!(fact, Fact::Undo(_)) {
                self.layout_mut().add(dot, fact);
                applying.applied.push(dot);
            }
        }
        if let Some((Layout { board, rules }, _)) = self.layout.as_deref_mut() {
            change.contents.iter().for_each(|(item, _)| rules.touch(Some(item), board));
        }
        // If this panics, the root prunes the store, which updates the index.
        let applied = apply(&mut self.contents, change.contents, applying);
        applying.runs.work += self.update(trail).saturating_sub(free);
        applied
    }
}

impl<R, S> Default for Arranged<R, S> {
    fn default() -> Self {
        Arranged { layout: None, contents: DotMap::default(), is_excerpt: false }
    }
}

impl<R, S: Editable> Editable for Arranged<R, S> {
    type Change = ArrangedChange<S::Change>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        Self: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<'a, R: Rules, S: DotStore> Edit<'a, Arranged<R, S>> {
    /// Adds the fact of a new event.
    fn add_fact(&mut self, fact: Fact) -> Dot {
        let dot = self.write_fact(fact);
        self.show_facts(dot);
        dot
    }

    /// Adds the fact of a new event, and leaves the index to [`show_facts`](Self::show_facts).
    fn write_fact(&mut self, fact: Fact) -> Dot {
        let dot = self.cx.dot(self.cx.mint());
        self.change.insert(dot, fact.clone());
        let transaction = self.cx.minted().map_or(dot, |(first, _)| Dot::trusted(dot.replica(), first));
        self.state.layout_mut().write(transaction, dot, fact);
        dot
    }

    /// Brings the index up to date with the facts up to the event `dot`.
    fn show_facts(&mut self, dot: Dot) {
        let mut trail = self.cx.keeps_lost().then(Trail::new);
        self.state.update(&mut trail);
        if let Some(trail) = trail {
            self.cx.note_kill();
            self.change.journal.get_or_insert_default().trails.push((dot, trail));
        }
    }

    /// Returns the time of the transaction.
    fn now(&self) -> Ticks {
        self.cx.stamp_above(None).map_or(Ticks::MAX, Stamp::time)
    }

    /// Returns true if the token, if there is one, has the event.
    fn replaces(&self, dot: Dot) -> bool {
        self.cx.names().tag(dot).is_some_and(|tag| self.cx.replaces(tag))
    }

    fn contents(&mut self) -> Edit<'_, DotMap<Place, S>> {
        Edit::new(&mut self.state.contents, &mut self.change.contents, self.cx)
    }

    /// Returns a handle to the content of an item that is known to exist.
    pub(crate) fn into_content(mut self, item: Place) -> S::Edit<'a> {
        R::open(&mut self, item, When::Now);
        Edit::new(&mut self.state.contents, &mut self.change.contents, self.cx).into_entry(item)
    }

    /// Moves an item that exists, to the position `at` among the other children of a parent.
    /// Returns false if it would be below itself.
    pub(crate) fn move_item(&mut self, item: Place, parent: Option<&Place>, at: usize) -> bool {
        self.put(item, (parent, at), Act::Move, When::Now).is_some()
    }

    /// Removes an item that exists.
    pub(crate) fn remove_item(&mut self, item: Place) {
        R::remove(self, item, Act::Trash, When::Now);
    }
}

impl<R: Rules, S: DotStore> DotStore for Arranged<R, S> {
    fn is_empty(&self) -> bool {
        self.layout.is_none() && self.contents.is_empty() && !self.is_excerpt
    }

    fn is_present(&self) -> bool {
        self.len() > 0
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let items: Vec<Place> = self.children(None).copied().collect();
        let mut edit = self.edit(change, cx);
        items.into_iter().for_each(|item| edit.remove_item(item));
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        if !change.is_empty() {
            self.apply_with(change, applying, &mut None, DotMap::apply);
        }
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        let theirs = |dot| other.layout().and_then(|layout| layout.board.fact(dot));
        // The other state may have settled facts that this one still has. Then the root has a copy
        // of this store, in case something panics.
        let joined = |(dot, mine): (Dot, &Fact)| match theirs(dot) {
            Some(theirs) if theirs.is_spent() && !mine.is_spent() => Some((dot, theirs.clone())),
            None if merging.there.seen.contains(dot) => None,
            _ => Some((dot, mine.clone())),
        };
        let new_facts = other.facts().filter(|(dot, _)| !merging.here.seen.contains(*dot));
        let new_facts = new_facts.map(|(dot, fact)| (dot, fact.clone()));
        let mut dropped = BTreeMap::new();
        dropped.extend(
            other.dropped_by(self, &merging.here.seen).chain(self.dropped_by(&other, &merging.there.seen)),
        );
        let is_kept = |mine: (Dot, &Fact)| joined(mine).is_some_and(|(_, fact)| fact == *mine.1);
        if dropped.is_empty() && self.facts().all(is_kept) {
            new_facts.for_each(|(dot, fact)| self.layout_mut().add(dot, fact));
        } else {
            let mut facts: Vec<_> = self.facts().filter_map(joined).chain(new_facts).collect();
            reattach(&mut facts, dropped);
            self.rebuild(facts);
        }
        let contents = match other {
            Cow::Borrowed(other) => Cow::Borrowed(&other.contents),
            Cow::Owned(other) => Cow::Owned(other.contents),
        };
        self.contents.merge(contents, merging, &mut dead.contents);
        self.touch([None], &mut None);
    }

    fn same(&self, other: &Self, naming: &Translation) -> bool {
        self.facts().eq(other.facts()) && self.contents.same(&other.contents, naming)
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        let facts = self.facts().filter(|(dot, _)| wanted.contains(*dot));
        let facts = facts.map(|(dot, fact)| (dot, fact.clone())).collect();
        ArrangedChange::new(facts, self.contents.export(names, wanted))
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        self.drop_facts(|dot| gone.contains(dot));
        self.contents.prune(gone);
        self.touch([None], &mut None);
    }

    fn settle(&mut self, settling: &Settling) {
        let is_settled = |dot| settling.horizon.contains(dot);
        let rest = self.layout().and_then(|layout| {
            let (spare, clock) = layout.rules.spare(&layout.board, &is_settled);
            layout.without(&spare, clock, &is_settled)
        });
        if let Some(rest) = rest {
            settling.note_drop();
            self.rebuild(rest);
        }
        // A tree drops the contents of the nodes that it has dropped. In a list, a removal kills the
        // content that it has seen, and the rest is a remnant.
        let layout = self.layout.as_deref().map(|(layout, _)| layout);
        let is_needed = |item: &Place| {
            !R::HAS_PARENTS || layout.is_some_and(|layout| layout.board.slots.item(item).is_some())
        };
        self.contents.children.retain(|item, _| {
            let stays = !is_settled(item.0) || is_needed(item);
            // After a join, the contents may be all that was left of this store.
            if !stays {
                settling.note_drop();
            }
            stays
        });
        self.contents.settle(settling);
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        DotMap::<Place, S>::keeps_rule(&change.contents, cx, settled)
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let written = core::mem::take(&mut change.facts).into_few();
        if !written.is_empty() && !self.layout_mut().roll_back(&written) {
            self.drop_facts(|dot| written.binary_search_by_key(&dot, |(dot, _)| *dot).is_ok());
        }
        self.layout.take_if(|layout| layout.0.board.facts().next().is_none());
        let items: Vec<Place> = change.contents.keys.iter().map(|(item, _)| *item).collect();
        self.contents.undo(&mut change.contents, cx);
        self.touch(items.iter().map(Some), &mut None);
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        if change.is_empty() {
            Arranged::default()
        } else if !earlier.is_past() {
            // The effects of a move are known only once it is applied.
            self.clone()
        } else {
            Arranged {
                layout: None,
                contents: self.contents.before(&change.contents, earlier),
                is_excerpt: true,
            }
        }
    }

    fn was_present(stores: Comparison<'_, Self>) -> bool {
        stores.had_items()
    }

    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.contents.tidy(&mut change.contents, cx);
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        reverting::capture(change, inverse, capturing, !self.is_present());
        self.contents.capture(&mut change.contents, &mut inverse.contents, capturing);
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.walk(None).find_map(|(_, item)| self.witness_in(item, names, own))
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        let removals =
            self.layout().map(|layout| layout.rules.expired(u64::from(before) * DAY_MILLIS, &layout.board));
        let facts = removals.into_iter().flatten().map(|removal| (removal, Fact::Expire { removal }));
        ArrangedChange::new(facts.collect(), self.contents.expired(names, before))
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        edit.revert_items(inverse, reverting);
    }
}
