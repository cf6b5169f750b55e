//! The leaves of a causal state: writing, applying, merging and settling facts.

mod reverting;

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::fmt;

use smallvec::SmallVec;

use super::change::{DotsChange, Event};
use super::context::Context;
use super::settling::Sweeping;
use super::{
    Applying, Capturing, DotStore, Earlier, Edit, EditContext, Editable, Merging, Reverting, Selection,
    Settled, Settling, Translation,
};
use crate::blocks::{Blocks, Few, Place};
use crate::causality::{Dot, Names, Tag, Version};
use crate::counts::compared;

/// The fewest kills of one writer's facts that are removed as a run. It is small in tests, so that these include runs.
const MIN_LONG_RUN: usize = if cfg!(test) { 2 } else { 16 };

/// A leaf of a dot store: live facts, each with the dot of its event.
///
/// ```text
/// Dots<()>     a flag, or the presence of a set's member: live iff there is any fact
/// Dots<V>      a register: one fact, or several that were written concurrently
/// Dots<i64>    a counter: the sum of the facts
/// ```
///
/// Facts are ordered by full dot, so every replica lists them in the same order.
#[derive(Clone)]
pub struct Dots<V> {
    pub(crate) facts: Blocks<(Tag, V)>,
}

impl<V> Dots<V> {
    /// Returns the number of live facts.
    pub fn len(&self) -> usize {
        self.facts.len()
    }

    /// Returns true if no fact is live.
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// Returns the live facts, in the order of their dots.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        self.facts.iter().map(|(_, value)| value)
    }

    /// Combines settled facts of one replica into one, under the last of their dots, as far as
    /// `combine` succeeds. Facts of different replicas stay apart.
    ///
    /// It starts with the first fact, in the order of their dots. Facts that could not be combined
    /// stay apart, and are not tried again, so the result does not depend on how often this was
    /// called. `combine` must be associative as far as it succeeds.
    pub fn fold(&mut self, settling: &Settling, combine: impl Fn(&V, &V) -> Option<V>)
    where
        V: Clone,
    {
        if let Some(part) = settling.part {
            return self.fold_part(settling, part, combine);
        }
        // Most leaves have nothing to combine, and are not copied.
        if self.facts.len() < 2 || !self.facts.iter().any(|(tag, _)| settling.is_new(*tag)) {
            return;
        }
        let mut folded = Few::<(Tag, V)>::new();
        for (tag, value) in self.facts.iter() {
            // Facts are sorted by replica and counter, so those before a settled fact of its
            // replica are settled.
            if settling.is_new(*tag)
                && let Some((last, sum)) = folded.last_mut()
                && last.slot() == tag.slot()
                && let Some(both) = combine(sum, value)
            {
                (*last, *sum) = (*tag, both);
            } else {
                folded.push((*tag, value.clone()));
            }
        }
        // Dropping a value may panic, so this comes last.
        drop(core::mem::replace(&mut self.facts, folded.into()));
    }

    /// Does the same for the facts from one dot on and before another, and visits no others.
    fn fold_part(
        &mut self,
        settling: &Settling,
        [from, to]: [Option<Dot>; 2],
        combine: impl Fn(&V, &V) -> Option<V>,
    ) where
        V: Clone,
    {
        let names = &settling.names;
        let (Ok(place) | Err(place)) =
            from.map_or(Ok((0, 0)), |from| self.facts.find(|(tag, _)| names.dot(*tag).cmp(&from)));
        // The first fact may be combined with the sum of the earlier parts.
        let facts = self.facts.iter_from(self.facts.before(place).unwrap_or(place));
        // Each sum has its first and its last fact.
        let mut sums = Vec::<([Tag; 2], V)>::new();
        for (tag, value) in facts.take_while(|(tag, _)| to.is_none_or(|to| names.dot(*tag) < to)) {
            if settling.is_new(*tag)
                && let Some(([_, last], sum)) = sums.last_mut()
                && last.slot() == tag.slot()
                && let Some(both) = combine(sum, value)
            {
                (*last, *sum) = (*tag, both);
            } else {
                sums.push(([*tag; 2], value.clone()));
            }
        }
        for ([first, last], sum) in sums.into_iter().filter(|([first, last], _)| first != last) {
            // Dropping a value may panic, so these are dropped last.
            let _combined = self.remove_run(names, first, last.counter() - 1);
            if let Ok(place) = self.find(names, last) {
                self.facts.replace(place, (last, sum));
            }
        }
    }

    /// Drops all facts if all of them are settled and `is_over` returns true; never a part of them.
    pub fn drop_settled(&mut self, settling: &Settling, is_over: impl FnOnce(&Self) -> bool) {
        if self.facts.iter().all(|(tag, _)| settling.covers(*tag)) && is_over(self) {
            settling.note_drop();
            self.facts = Blocks::default();
        }
    }

    /// Returns the live facts with their dots, in order. `names` are those of the root.
    pub(crate) fn with_dots<'a>(&'a self, names: &'a Names) -> impl ExactSizeIterator<Item = (Dot, &'a V)> {
        self.facts.iter().map(|(tag, value)| (names.dot(*tag), value))
    }

    /// Returns the first and the last live fact of each replica, in order. `O(log n)` for each.
    pub(super) fn ends<'a>(&'a self, names: &'a Names) -> impl Iterator<Item = [&'a (Tag, V); 2]> {
        let mut next = (0, 0);
        core::iter::from_fn(move || {
            let first = self.facts.get(next)?;
            let writer = names.id(first.0.slot());
            next =
                self.facts.find(|(tag, _)| names.id(tag.slot()).cmp(&writer).then(Ordering::Less)).err()?;
            Some([first, self.facts.get(self.facts.before(next)?)?])
        })
    }

    /// Returns the fact of an event, if it is live here.
    pub(crate) fn get(&self, names: &Names, dot: Dot) -> Option<&V> {
        let place = self.find(names, names.tag(dot)?).ok()?;
        self.facts.get(place).map(|(_, value)| value)
    }

    pub(crate) fn find(&self, names: &Names, tag: Tag) -> Result<Place, Place> {
        self.facts.find(|(fact, _)| by_dot(names, *fact, tag))
    }

    pub(crate) fn insert(&mut self, names: &Names, tag: Tag, value: V) {
        if self.facts.is_empty() {
            self.facts = Blocks::one((tag, value));
        } else if let Err(place) = self.find(names, tag) {
            self.facts.insert(place, (tag, value));
        }
    }

    pub(crate) fn remove(&mut self, names: &Names, tag: Tag) -> Option<(Tag, V)> {
        let place = self.find(names, tag).ok()?;
        self.facts.remove(place)
    }

    /// Removes the facts of one writer, from one fact up to a counter.
    fn remove_run(&mut self, names: &Names, first: Tag, last: u64) -> Vec<Vec<(Tag, V)>> {
        self.facts.remove_run(|(tag, _)| {
            let is_within = tag.slot() == first.slot() && (first.counter()..=last).contains(&tag.counter());
            if is_within { Ordering::Equal } else { by_dot(names, *tag, first) }
        })
    }

    /// Removes many facts of one writer without a search for each, if all are live and no other is between them.
    /// The reset of a hot counter names such a run.
    #[inline]
    fn remove_long_run(&mut self, names: &Names, dots: &[Dot]) -> Option<Vec<Vec<(Tag, V)>>> {
        let first = names.tag(*dots.first().filter(|_| dots.len() >= MIN_LONG_RUN)?)?;
        let live = self.facts.iter_from(self.find(names, first).ok()?).map(|(tag, _)| *tag);
        let is_run = live.take(dots.len()).eq(dots.iter().map(|dot| Tag::new(first.slot(), dot.counter())));
        is_run.then(|| self.remove_run(names, first, dots[dots.len() - 1].counter()))
    }

    /// Removes the facts within a horizon. All of them were seen, so none can be ahead.
    fn sweep(&mut self, horizon: &Version, names: &Names) -> Vec<Vec<(Tag, V)>> {
        // The shorter one of horizon and facts is walked through, and the other one searched.
        if horizon.interval_count() >= self.facts.len() {
            return alloc::vec![self.facts.take_out(|(tag, _)| horizon.contains(names.dot(*tag))).into_vec()];
        }
        let runs = horizon.intervals().filter_map(|(id, first, last)| Some((names.slot(id)?, first, last)));
        runs.flat_map(|(slot, first, last)| self.remove_run(names, Tag::new(slot, first), last)).collect()
    }

    /// Merges with any facts. It is not inlined, because that would slow down the usual case, a
    /// pair of equal facts.
    #[inline(never)]
    fn merge_other(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut DotsChange<V>)
    where
        V: Clone,
    {
        match other {
            Cow::Borrowed(other) => {
                self.merge_facts(other.facts.iter().map(|(tag, v)| (*tag, v)), V::clone, merging, dead);
            }
            Cow::Owned(other) => {
                self.merge_facts(other.facts.into_few().into_iter(), |value| value, merging, dead);
            }
        }
    }

    /// Adds their new facts, which `own` converts. Both sides are sorted by full dot. Dead facts of
    /// this side stay, and `dead` gets events that kill them.
    fn merge_facts<T>(
        &mut self,
        theirs: impl Iterator<Item = (Tag, T)>,
        own: impl Fn(T) -> V,
        merging: &Merging<'_>,
        dead: &mut DotsChange<V>,
    ) {
        let mut theirs = theirs.map(|(tag, value)| (merging.translate(tag), value)).peekable();
        let mut new_facts = Few::new();
        self.facts.for_each_mut(|(mine, value)| {
            let is_before = |(tag, _): &(Tag, T)| by_dot(merging.names, *tag, *mine).is_lt();
            while let Some((tag, value)) = theirs.next_if(is_before) {
                if !merging.known_here(tag) {
                    new_facts.push((tag, own(value)));
                }
            }
            match theirs.next_if(|(tag, _)| tag == mine) {
                // The fact of an event has one value, unless one side has combined others with it.
                Some((_, theirs)) if merging.prefers_theirs(*mine) => *value = own(theirs),
                None if merging.known_there(*mine) && merging.notes_dead(*mine) => {
                    dead.insert(Event::killing_itself(merging.names.dot(*mine)));
                }
                _ => {}
            }
        });
        let rest = theirs.filter(|(tag, _)| !merging.known_here(*tag));
        new_facts.extend(rest.map(|(tag, value)| (tag, own(value))));
        if self.facts.is_empty() {
            self.facts = new_facts.into();
        } else {
            new_facts.into_iter().for_each(|(tag, value)| self.insert(merging.names, tag, value));
        }
    }
}

fn by_dot(names: &Names, a: Tag, b: Tag) -> Ordering {
    compared();
    if a.slot() == b.slot() {
        a.counter().cmp(&b.counter())
    } else {
        names.id(a.slot()).cmp(&names.id(b.slot()))
    }
}

/// Compares what a reader sees: values, without dots.
impl<V: PartialEq> PartialEq for Dots<V> {
    fn eq(&self, other: &Self) -> bool {
        self.values().eq(other.values())
    }
}

impl<V: Eq> Eq for Dots<V> {}

/// Returns the horizons that a change sweeps, each once. The events of one writer have few, and nearly always one.
fn horizons_of<'a, V>(change: &DotsChange<V>, sweeping: &[Sweeping<'a>]) -> Vec<&'a Version> {
    let sweeps = change.events.iter().filter_map(|event| Sweeping::find(sweeping, event.dot));
    let mut horizons: Vec<_> = sweeps.map(|sweeping| sweeping.horizon).collect();
    horizons.sort_unstable_by_key(|horizon| core::ptr::from_ref(*horizon));
    horizons.dedup_by_key(|horizon| core::ptr::from_ref(*horizon));
    horizons
}

impl<V> Default for Dots<V> {
    fn default() -> Self {
        Dots { facts: Blocks::default() }
    }
}

impl<V: fmt::Debug> fmt::Debug for Dots<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.values()).finish()
    }
}

impl<V> Editable for Dots<V> {
    type Change = DotsChange<V>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        V: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<V: Clone + Eq> Edit<'_, Dots<V>> {
    /// Adds a fact that replaces all live ones here.
    pub fn write(&mut self, value: V) {
        self.state.replace(Some(value), self.change, self.cx);
    }

    /// Adds a fact that replaces the live ones for which `is_replaced` returns true. Facts of the running
    /// transaction stay. `O(n)` for `n` live facts, and `O(log n)` for each that is replaced.
    ///
    /// ```
    /// use rejoin::Replica;
    /// use rejoin::kernel::Dots;
    ///
    /// let mut bids = Replica::<Dots<u32>>::new();
    /// for bid in [10, 30, 20] {
    ///     bids.edit(|bids| bids.write_where(bid, |old| *old < bid));
    /// }
    /// assert!(bids.values().eq(&[30, 20]));
    /// ```
    pub fn write_where(&mut self, value: V, is_replaced: impl Fn(&V) -> bool) {
        let replaced = self.state.with_dots(self.cx.names()).filter(|(_, old)| is_replaced(old));
        let victims = replaced.map(|(dot, _)| dot).collect();
        self.write_over(value, victims, |_| {});
    }

    /// Adds a fact that replaces some live ones, and returns its event. Facts of the running
    /// transaction stay, and so do those that its token lacks. `visit` sees the others, and must not
    /// panic.
    pub(crate) fn write_over(&mut self, value: V, mut victims: Vec<Dot>, mut visit: impl FnMut(&V)) -> Dot {
        let (cx, names) = (self.cx, self.cx.names());
        victims.sort_unstable();
        let tags = victims.into_iter().filter_map(|dot| names.tag(dot));
        let tags = tags.filter(|tag| !cx.has_minted(*tag) && cx.replaces(*tag));
        self.write_event(Some(value), |facts| {
            tags.filter_map(|tag| facts.remove(names, tag)).inspect(|(_, value)| visit(value)).collect()
        })
    }

    /// Adds an event that kills some facts, and may add one.
    pub(crate) fn exchange(&mut self, value: Option<V>, is_killed: impl Fn(Tag, &V) -> bool) {
        self.write_event(value, |dots| dots.facts.take_out(|(fact, value)| is_killed(*fact, value)));
    }

    /// Adds an event that kills the facts that `take_out` returns in order, and may add one.
    fn write_event(&mut self, value: Option<V>, take_out: impl FnOnce(&mut Dots<V>) -> Few<(Tag, V)>) -> Dot {
        let (tag, add, cx) = (self.cx.mint(), value.clone(), self.cx);
        let killed = take_out(self.state);
        if !self.state.is_empty() {
            cx.leave_facts(tag);
        }
        let kills = killed.iter().map(|(fact, _)| cx.names().dot(*fact)).collect();
        self.change.insert(Event { dot: cx.dot(tag), add, kills });
        if let Some(value) = value {
            self.state.insert(cx.names(), tag, value);
        }
        self.change.keep(killed.into(), cx);
        cx.dot(tag)
    }

    /// Returns true unless there is a [token](Self::replacing) that lacks an event.
    pub(crate) fn may_replace(&self, dot: Dot) -> bool {
        self.cx.names().tag(dot).is_some_and(|tag| self.cx.replaces(tag))
    }

    /// Returns the facts that the next [`write`](Self::write) replaces: all, or those of the
    /// [token](Self::replacing).
    pub(crate) fn replaced(&self) -> impl Iterator<Item = &V> {
        self.state.facts.iter().filter(|(tag, _)| self.cx.replaces(*tag)).map(|(_, value)| value)
    }

    /// Writes like [`write`](Self::write), in types that [drop](Dots::drop_settled) settled facts.
    /// The fact also replaces those that were dropped here and still exist elsewhere.
    pub fn overwrite(&mut self, value: V) {
        let is_bare = self.state.is_empty();
        let tag = self.state.replace(Some(value), self.change, self.cx);
        // If there were facts, one of them was written over those that were dropped before.
        if is_bare {
            self.cx.sweep(tag);
        }
    }

    /// Adds a fact beside the live ones.
    pub fn add(&mut self, value: V) {
        let tag = self.cx.mint();
        let event = Event { dot: self.cx.dot(tag), add: Some(value.clone()), kills: SmallVec::new() };
        self.change.insert(event);
        // Additions break the rule only where settling drops facts, and no type of this crate adds
        // there. So only debug builds check them, for users' types.
        if cfg!(debug_assertions) && !self.state.is_empty() {
            self.cx.leave_facts(tag);
        }
        self.state.insert(self.cx.names(), tag, value);
    }

    /// Adds a fact beside the live ones, or combines it with one that the same transaction has
    /// added, if `combine` succeeds.
    pub fn add_or_combine(&mut self, value: V, combine: impl Fn(&V, &V) -> Option<V>) {
        let names = self.cx.names();
        // Only the last event can have a fact to combine with: a reset after it would have killed
        // the fact.
        if let Some(Event { dot, add: Some(added), .. }) = self.change.events.last_mut()
            && let Some(tag) = names.tag(*dot)
            && let Ok(place) = self.state.find(names, tag)
            && let Some((_, fact)) = self.state.facts.get(place)
            && let Some(combined) = combine(fact, &value)
        {
            *added = combined.clone();
            self.state.facts.replace(place, (tag, combined));
        } else {
            self.add(value);
        }
    }

    /// Removes all live facts. If there are none, nothing happens.
    pub fn clear(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl<V: Clone + Eq> Dots<V> {
    /// [Applies](DotStore::apply) a change, and returns the facts that it has killed. `added` sees each new fact,
    /// also one that the same change kills, and must not panic. A type can keep a sum up to date with them.
    pub fn apply_and_report<F: FnMut(&V)>(
        &mut self,
        mut change: DotsChange<V>,
        applying: &mut Applying<'_>,
        mut added: F,
    ) -> impl Iterator<Item = V> + use<V, F> {
        drop(change.events.take_out(|event| !applying.fresh.contains(event.dot)));
        change.events.for_each_mut(|event| {
            // A dead fact stays in its event, since dropping it may panic.
            if event.add.is_some()
                && !applying.context.ahead.contains(event.dot)
                && let Some(tag) = applying.context.names.tag(event.dot)
                && let Some(value) = event.add.take()
            {
                added(&value);
                self.insert(&applying.context.names, tag, value);
            }
        });
        // Facts first and kills after them: within one group, an event may kill a fact with a
        // greater dot.
        let Applying { context, fresh, killed, sweeping, .. } = applying;
        let (names, mut dead, mut runs) = (&context.names, Few::new(), Vec::new());
        let by_writer = |a: &Dot, b: &Dot| a.replica() == b.replica();
        for victims in change.events.iter().flat_map(|event| event.kills.chunk_by(by_writer).rev()) {
            if let Some(run) = self.remove_long_run(names, victims) {
                runs.extend(run);
                continue;
            }
            // Starting at the end moves nothing if all of them are removed.
            for victim in victims.iter().rev() {
                let fact = names.tag(*victim).and_then(|tag| self.remove(names, tag));
                if fact.is_none() && !context.seen.contains(*victim) && !fresh.contains(*victim) {
                    killed.push(*victim);
                }
                dead.extend(fact);
            }
        }
        if !sweeping.is_empty() && !self.is_empty() {
            let horizons = horizons_of(&change, sweeping);
            horizons.into_iter().for_each(|horizon| runs.extend(self.sweep(horizon, names)));
        }
        // Dropping a value may panic. By then everything is done here.
        change.events.iter().for_each(|event| applying.applied.push(event.dot));
        dead.into_iter().chain(runs.into_iter().flatten()).map(|(_, value)| value)
    }

    /// Removes all facts, in types that [combine](Self::fold) settled ones. This also removes those
    /// that were combined here and are still several elsewhere.
    pub fn clear_folded(&mut self, change: &mut DotsChange<V>, cx: &EditContext<'_>) {
        if self.len() > cx.max_named() && cx.replaces_all(self) {
            return self.kill_by_sweep(change, cx);
        }
        let settled: Few<Tag> =
            self.facts.iter().map(|(tag, _)| *tag).filter(|tag| cx.has_settled(*tag)).collect();
        // Only facts of one writer are combined. The whole horizon would name every writer that there ever was.
        if let Some(tag) = self.kill(change, cx) {
            settled.into_iter().for_each(|fact| cx.sweep_writer_of(tag, fact));
        }
    }

    /// Returns copies of the facts that a change names or sweeps, as they were before it.
    pub(crate) fn named_by(&self, change: &DotsChange<V>, earlier: &Earlier<'_>) -> Self {
        let (names, horizons) = (earlier.names, horizons_of(change, earlier.sweeping));
        let mut facts: Few<_> = change.lost().cloned().collect();
        facts.sort_unstable_by(|(a, _), (b, _)| by_dot(names, *a, *b));
        for [(first, _), _] in self.ends(names).take_while(|_| !horizons.is_empty()) {
            let last = horizons.iter().map(|horizon| horizon.last(names.id(first.slot()))).max();
            let from = self.find(names, *first).unwrap_or_default();
            let is_swept = |(tag, _): &&(Tag, V)| tag.slot() == first.slot() && Some(tag.counter()) <= last;
            facts.extend(self.facts.iter_from(from).take_while(is_swept).cloned());
        }
        let mut copy = Dots { facts: facts.into() };
        for dot in change.events().flat_map(|event| event.kills.iter().chain([&event.dot])) {
            if let Some(tag) = names.tag(*dot).filter(|tag| !earlier.has_written(*tag))
                && let Some(value) = self.get(names, *dot)
            {
                copy.insert(names, tag, value.clone());
            }
        }
        copy
    }

    /// Adds an event that kills all facts. It names only the last one of each replica, and those that follow a gap
    /// or belong to this transaction. It sweeps the others.
    #[cold]
    fn kill_by_sweep(&mut self, change: &mut DotsChange<V>, cx: &EditContext<'_>) {
        let (tag, names, mut kills) = (cx.mint(), cx.names(), SmallVec::new());
        for [_, (last, _)] in self.ends(names) {
            let swept = cx.sweep_seen_of(tag, *last);
            let (Ok(place) | Err(place)) =
                self.find(names, Tag::new(last.slot(), last.counter().min(swept + 1)));
            let rest = self.facts.iter_from(place).take_while(|(fact, _)| fact.slot() == last.slot());
            kills.extend(rest.map(|(fact, _)| names.dot(*fact)));
        }
        change.insert(Event { dot: cx.dot(tag), add: None, kills });
        change.keep(core::mem::take(&mut self.facts), cx);
    }

    /// Adds an event that kills all facts, or those of the token, unless there are none.
    fn kill(&mut self, change: &mut DotsChange<V>, cx: &EditContext<'_>) -> Option<Tag> {
        self.facts.iter().any(|(tag, _)| cx.replaces(*tag)).then(|| self.replace(None, change, cx))
    }

    /// Adds an event that kills all facts, or those of the token, and may add one.
    #[inline]
    fn replace(&mut self, value: Option<V>, change: &mut DotsChange<V>, cx: &EditContext<'_>) -> Tag {
        let (tag, add) = (cx.mint(), value.clone());
        // The short path: most writes find no fact, or one of an earlier transaction.
        if change.is_unused() && !cx.has_token() {
            let dot = cx.dot(tag);
            let kills = match self.facts.only() {
                Some((old, _)) if !cx.has_minted(*old) => Some(SmallVec::from([cx.names().dot(*old)])),
                _ => self.facts.is_empty().then(SmallVec::new),
            };
            if let Some(kills) = kills {
                let new = value.map_or_else(Blocks::default, |value| Blocks::one((tag, value)));
                change.begin(Event { dot, add, kills }, core::mem::replace(&mut self.facts, new), cx);
                return tag;
            }
        }
        let mut killed = core::mem::take(&mut self.facts);
        if cx.has_token() {
            self.facts = killed.take_out(|(tag, _)| !cx.replaces(*tag)).into();
            if !self.facts.is_empty() {
                cx.leave_facts(tag);
            }
        }
        let kills = killed.iter().map(|(tag, _)| cx.names().dot(*tag)).collect();
        change.insert(Event { dot: cx.dot(tag), add, kills });
        if let Some(value) = value {
            self.insert(cx.names(), tag, value);
        }
        change.keep(killed, cx);
        tag
    }

    /// Applies a change that is one new event, and kills exactly the facts here: one or none. Most
    /// changes are such. Returns false for any other, which is left as it is.
    #[inline]
    fn apply_replacement(&mut self, change: &mut DotsChange<V>, applying: &mut Applying<'_>) -> bool {
        let Context { names, ahead, .. } = applying.context;
        let Some(Event { dot, add, kills }) = change.events.only_mut() else { return false };
        let kills_all = match (self.facts.only(), &kills[..]) {
            (Some((old, _)), [victim]) => names.dot(*old) == *victim,
            _ => self.is_empty() && kills.is_empty(),
        };
        if !kills_all || !applying.fresh.contains(*dot) {
            return false;
        }
        // A dead fact stays in its event, since dropping it may panic. No sweep removes a new one.
        let new = names.tag(*dot).filter(|_| !ahead.contains(*dot)).and_then(|tag| Some((tag, add.take()?)));
        let _dead = core::mem::replace(&mut self.facts, new.map_or_default(Blocks::one));
        applying.applied.push(*dot);
        true
    }
}

impl<V: Clone + Eq> DotStore for Dots<V> {
    fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    fn is_present(&self) -> bool {
        !self.facts.is_empty()
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.kill(change, cx);
    }

    fn apply(&mut self, mut change: Self::Change, applying: &mut Applying<'_>) {
        if !self.apply_replacement(&mut change, applying) {
            drop(self.apply_and_report(change, applying, |_| {}));
        }
    }

    #[inline]
    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        // Most leaves have a single fact, which is the same on both sides.
        if let (Some((mine, _)), Some((theirs, _))) = (self.facts.only(), other.facts.only())
            && *mine == merging.translate(*theirs)
            && !merging.prefers_theirs(*mine)
        {
            return;
        }
        self.merge_other(other, merging, dead);
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        // Facts are in the order of their dots, which is the same under other names.
        self.facts.len() == other.facts.len()
            && self
                .facts
                .iter()
                .zip(other.facts.iter())
                .all(|((mine, a), (theirs, b))| Some(*mine) == naming.translate(*theirs) && a == b)
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        let event = |(tag, value): &(Tag, V)| {
            let (dot, add) = (names.dot(*tag), Some(value.clone()));
            Event { dot, add, kills: SmallVec::new() }
        };
        if wanted.is_ends_only() && self.facts.len() > 2 {
            let ends = self
                .ends(names)
                .flat_map(|ends| ends.into_iter().take(if ends[0].0 == ends[1].0 { 1 } else { 2 }));
            return DotsChange::new(ends.map(event).collect());
        }
        DotsChange::new(self.facts.iter().filter(|(tag, _)| wanted.has(*tag)).map(event).collect())
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        drop(self.facts.take_out(|(tag, _)| gone.has(*tag)));
    }

    fn settle(&mut self, _: &Settling) {}

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        let may_leave_facts = |event: &Event<V>| match settled {
            Settled::Kept => true,
            Settled::Combined => event.kills.is_empty(),
            Settled::Dropped => false,
        };
        change.events.iter().all(|event| may_leave_facts(event) || !cx.leaves_facts(event.dot))
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let names = cx.names();
        let events = core::mem::take(&mut change.events).into_few();
        let tags = events.iter().filter(|event| event.add.is_some()).filter_map(|event| names.tag(event.dot));
        let written: Few<_> = tags.filter_map(|tag| self.remove(names, tag)).collect();
        change.take_lost().into_few().into_iter().for_each(|(tag, value)| self.insert(names, tag, value));
        // Dropping a value may panic, so this comes last.
        drop((events, written));
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        if change.events.is_empty() {
            return Dots::default();
        }
        if earlier.is_for_kills {
            return self.named_by(change, earlier);
        }
        let facts = self.facts.iter().filter(|(tag, _)| !earlier.has_written(*tag));
        let mut before = Dots { facts: facts.cloned().collect() };
        for (tag, value) in change.lost() {
            before.insert(earlier.names, *tag, value.clone());
        }
        before
    }

    fn tidy(&mut self, _: &mut Self::Change, _: &EditContext<'_>) {}

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        if !change.events.is_empty() {
            self.capture_facts(change, inverse, capturing);
        }
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        let (dot, _) = self.with_dots(names).find(|(dot, _)| !own.contains(*dot))?;
        Some(DotsChange::naming(dot))
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        edit.revert_facts(inverse, reverting, |values| {
            let (first, others) = values.split_first()?;
            // One fact can stand for several only if they are equal.
            others.iter().all(|other| other == first).then(|| first.clone())
        });
    }
}
