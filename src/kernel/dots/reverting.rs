//! Undoing earlier transactions in a leaf: see [`crate::kernel::reverting`].

use alloc::vec::Vec;

use smallvec::SmallVec;

use super::Dots;
use crate::blocks::{Blocks, Few};
use crate::causality::{Dot, Names};
use crate::kernel::small_map::sort_by;
use crate::kernel::{Capturing, DotsChange, Edit, EditContext, Event, Reverting, Rule};

impl<V> Event<V> {
    /// Creates the event that stands for a fact in an inverse.
    fn of_fact(dot: Dot, add: Option<V>) -> Self {
        Event { dot, add, kills: SmallVec::new() }
    }
}

impl<V> DotsChange<V> {
    /// Returns an inverse that names a fact.
    pub(super) fn naming(dot: Dot) -> Self {
        DotsChange::new(Blocks::one(Event::of_fact(dot, None)))
    }
}

impl<V: Clone + Eq> Dots<V> {
    /// Adds the last transaction to an inverse.
    pub(super) fn capture_facts(
        &self,
        change: &mut DotsChange<V>,
        inverse: &mut DotsChange<V>,
        capturing: Capturing<'_>,
    ) {
        let Capturing { names, events, all, rule, .. } = capturing;
        let lost = change.take_lost().into_few().into_iter().map(|(tag, value)| (names.dot(tag), value));
        if rule == Rule::Sum {
            // There may be a million facts, so only those of the transaction are looked at.
            for (dot, value) in lost {
                if all.contains(dot) {
                    inverse.remove(dot);
                } else {
                    inverse.insert(Event::of_fact(dot, Some(value)));
                }
            }
            let is_here = |dot| names.tag(dot).is_some_and(|tag| self.find(names, tag).is_ok());
            let added = change.events().filter(|event| event.add.is_some() && is_here(event.dot));
            return added.for_each(|event| inverse.insert(Event::of_fact(event.dot, event.add.clone())));
        }
        let (lost, mut facts): (Few<(Dot, V)>, Few<Event<V>>) = (lost.collect(), Few::new());
        // The inverse may have earlier transactions of the same step: facts that they left here,
        // and facts to be put back.
        if !inverse.events.is_empty() {
            let mut before: Few<Dot> = self.with_dots(names).map(|(dot, _)| dot).collect();
            before.retain(|dot| !events.contains(*dot));
            before.extend(lost.iter().map(|(dot, _)| *dot));
            before.sort_unstable();
            let known = core::mem::take(&mut inverse.events).into_few();
            let (left, earlier): (Few<_>, Few<_>) =
                known.into_iter().partition(|event| event.add.is_none() || all.contains(event.dot));
            // If others have written here between two transactions, undoing both leads back to the
            // facts of these others.
            let is_unchanged = left.iter().map(|event| event.dot).eq(before);
            if is_unchanged || rule == Rule::Each {
                facts = earlier;
            }
        }
        let lost = lost.into_iter().filter(|(dot, _)| !all.contains(*dot));
        facts.extend(lost.map(|(dot, value)| Event::of_fact(dot, Some(value))));
        facts.extend(self.with_dots(names).filter_map(|(dot, value)| match rule {
            Rule::Whole => Some(Event::of_fact(dot, Some(value.clone()))),
            Rule::Each if !all.contains(dot) => None,
            _ => Some(Event::of_fact(dot, None)),
        }));
        if !facts.is_sorted_by_key(|event| event.dot) {
            sort_by(&mut facts, |a, b| a.dot.cmp(&b.dot));
        }
        // A fact that was to be put back may be here again.
        facts.dedup_by_key(|event| event.dot);
        inverse.events = facts.into();
    }

    /// Returns true if a fact is live, or was combined with a later one when both were settled.
    pub(crate) fn has_or_folded(&self, dot: Dot, cx: &EditContext<'_>) -> bool {
        let Some(tag) = cx.names().tag(dot) else { return false };
        match self.find(cx.names(), tag) {
            Ok(_) => true,
            Err(place) => self.facts.get(place).is_some_and(|(next, _)| {
                next.slot() == tag.slot() && cx.has_settled(tag) && cx.has_settled(*next)
            }),
        }
    }
}

/// The facts that it takes to undo transactions in a leaf.
struct Facts<V> {
    /// Those to be put back, under their former events.
    earlier: Few<(Dot, V)>,
    /// The events of the facts that were here afterwards, and of those that stand for them now.
    left: Few<Dot>,
    /// The facts of the transactions that are still here.
    own: Few<Dot>,
    /// True if all facts of the transactions are gone.
    has_lost_own: bool,
}

impl<V: Clone + Eq> Facts<V> {
    fn new(leaf: &Dots<V>, names: &Names, inverse: DotsChange<V>, reverting: &Reverting<'_>) -> Self {
        let (mut earlier, mut left, mut own) = (Few::new(), Few::new(), Few::new());
        let mut had_own = false;
        for Event { dot, add, .. } in inverse.events.into_few() {
            let (now, is_own) = (reverting.now(dot), reverting.has_made(dot));
            had_own |= is_own;
            match add {
                Some(value) if !is_own => earlier.push((dot, value)),
                add => {
                    left.push(now);
                    let fact = names.tag(now).and_then(|tag| leaf.facts.get(leaf.find(names, tag).ok()?));
                    // A fact with another value was combined with others.
                    let is_here = fact.is_some_and(|(_, value)| add.is_none_or(|added| added == *value));
                    own.extend((is_own && is_here).then_some(now));
                }
            }
        }
        left.sort_unstable();
        Facts { earlier, left, has_lost_own: had_own && own.is_empty(), own }
    }
}

impl<V: Clone + Eq> Edit<'_, Dots<V>> {
    /// Undoes transactions. Where settling drops facts, `both` returns the value that reads like
    /// several.
    pub(crate) fn revert_facts(
        &mut self,
        inverse: DotsChange<V>,
        reverting: &mut Reverting<'_>,
        both: impl FnOnce(&[V]) -> Option<V>,
    ) {
        let (names, cx) = (self.cx.names(), self.cx);
        let Facts { earlier, left, own, has_lost_own } = Facts::new(self.state, names, inverse, reverting);
        if earlier.is_empty() && own.is_empty() && !has_lost_own {
            return;
        }
        // If the leaf has exactly the facts that the transactions left, no one has written here
        // since.
        let is_same = self.state.with_dots(names).map(|(dot, _)| dot).eq(left.iter().copied());
        let has_settled = |dot: &Dot| names.tag(*dot).is_some_and(|tag| cx.has_settled(tag));
        let is_as_left = match reverting.rule {
            Rule::Leaf | Rule::Register => is_same,
            Rule::Each => !has_lost_own,
            // An event of a type that combines facts kills all of them, or none: see `Settled`.
            Rule::Sum => !has_lost_own && (own.is_empty() || own.len() == self.state.len()),
            // Removals that were dropped are still in effect while there is nothing else.
            Rule::Whole => is_same || self.state.is_empty() && left.iter().all(has_settled),
        };
        match reverting.rule {
            Rule::Whole if is_as_left => self.replace_all(&earlier, reverting, both),
            Rule::Sum if is_as_left => {
                if !own.is_empty() {
                    self.state.clear_folded(self.change, cx);
                }
                self.put_back(earlier, reverting);
            }
            Rule::Leaf | Rule::Register | Rule::Each if is_as_left => {
                self.exchange_own(&own, earlier, reverting);
            }
            Rule::Register if reverting.goes_over_others && !earlier.is_empty() => {
                let here: Few<Dot> = self.state.with_dots(names).map(|(dot, _)| dot).collect();
                self.exchange_own(&here, earlier, reverting);
            }
            Rule::Leaf | Rule::Register | Rule::Each if !own.is_empty() => {
                self.exchange_own(&own, Few::new(), reverting);
            }
            _ => reverting.blocked += 1,
        }
    }

    /// Kills some facts, and puts earlier ones back.
    fn exchange_own(&mut self, killed: &[Dot], earlier: Few<(Dot, V)>, reverting: &mut Reverting<'_>) {
        let (names, mut earlier) = (self.cx.names(), earlier.into_iter());
        if !killed.is_empty() {
            let (dot, value) = earlier.next().unzip();
            self.exchange(value, |tag, _| killed.contains(&names.dot(tag)));
            reverting.note(dot, self.last_event());
        }
        self.put_back(earlier, reverting);
    }

    fn put_back(&mut self, earlier: impl IntoIterator<Item = (Dot, V)>, reverting: &mut Reverting<'_>) {
        for (dot, value) in earlier {
            self.add(value);
            reverting.note(Some(dot), self.last_event());
        }
    }

    /// Puts one fact in the place of all that are here.
    fn replace_all(
        &mut self,
        earlier: &[(Dot, V)],
        reverting: &mut Reverting<'_>,
        both: impl FnOnce(&[V]) -> Option<V>,
    ) {
        let values: Vec<V> = earlier.iter().map(|(_, value)| value.clone()).collect();
        match both(&values) {
            Some(value) => self.overwrite(value),
            None if values.is_empty() => return self.clear(),
            None => return reverting.blocked += 1,
        }
        earlier.iter().for_each(|(dot, _)| reverting.note(Some(*dot), self.last_event()));
    }

    /// Returns the last event that the transaction has made here.
    pub(crate) fn last_event(&self) -> Option<Dot> {
        self.change.events.last().map(|event| event.dot)
    }
}

impl Edit<'_, Dots<bool>> {
    /// Undoes operations that put something in or take it out, of which one that takes it out wins.
    pub(crate) fn revert_operations(&mut self, inverse: DotsChange<bool>, reverting: &mut Reverting<'_>) {
        self.revert_facts(inverse, reverting, |operations| {
            (!operations.is_empty()).then(|| operations.iter().all(|is_in| *is_in))
        });
    }
}
