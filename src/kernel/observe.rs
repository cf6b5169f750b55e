//! Differences between two readings of some data.

use alloc::vec::Vec;
use core::fmt::{self, Debug};

use super::{
    ApplyError, Applying, Between, Boxed, Causal, Change, Delta, DotMap, DotMapChange, DotStore, Earlier,
    Editable, Full, Key, Newtype, Rest, Selection,
};
use crate::causality::Names;

/// A causal type with changes that can be [watched](crate::Replica::watch): every one of this
/// crate, and every [`record!`](crate::record) with `#[derive(Observe)]`.
///
/// For a [`Newtype`] of yours, implement [`diff`](Self::diff) by calling that of the inner store:
///
/// ```
/// use rejoin::observe::{Comparison, Diff, Observe};
/// # use rejoin::kernel::Newtype;
/// # use rejoin::OrSet;
/// # #[derive(Clone, Default)]
/// # struct Guests(OrSet<String>);
/// # impl Newtype for Guests {
/// #     type Inner = OrSet<String>;
/// #     fn inner(&self) -> &OrSet<String> { &self.0 }
/// #     fn inner_mut(&mut self) -> &mut OrSet<String> { &mut self.0 }
/// #     fn into_inner(self) -> OrSet<String> { self.0 }
/// # }
///
/// impl Observe for Guests {
///     type Diff = Diff<OrSet<String>>;
///
///     fn diff(guests: Comparison<'_, Self>) -> Self::Diff {
///         OrSet::diff(guests.inner())
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "changes of `{Self}` cannot be watched",
    note = "for a struct declared with `record!`, add `Observe` to its derives",
    note = "keys and values that are watched must be `Debug`, `Send` and `Sync`"
)]
pub trait Observe: DotStore + 'static {
    /// The difference between two readings. The default value means that there is none.
    type Diff: Clone + Debug + Default + PartialEq + Send + Sync + 'static;

    /// Returns the difference between two readings.
    fn diff(data: Comparison<'_, Self>) -> Self::Diff;

    /// Applies a change, and returns the difference that it makes.
    #[doc(hidden)]
    fn apply_observed(&mut self, mut change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        if change.is_empty() {
            return Self::Diff::default();
        }
        let names = &applying.context.names;
        // Only the places that the change touches are copied, and not the whole store.
        let earlier = Earlier { sweeping: &applying.sweeping, ..Earlier::of_state(names) };
        let before = self.before(&change, &earlier);
        let applied = change.clone();
        self.note_presence(&mut change);
        self.apply(applied, applying);
        let names = Between { before: names, after: names };
        Self::diff(Comparison { before: &before, after: self, change: Some(&change), names })
    }
}

/// A key or value that differences can contain.
#[doc(hidden)]
pub trait Shown: Debug + Send + Sync + 'static {}

#[diagnostic::do_not_recommend]
impl<T: Debug + Send + Sync + 'static> Shown for T {}

/// The difference between two readings of a `T`.
pub type Diff<T> = <T as Observe>::Diff;

/// Two readings of a `T`, of which the earlier one may have only the places that have changed.
pub struct Comparison<'a, T: Editable> {
    pub(crate) before: &'a T,
    pub(crate) after: &'a T,
    /// The places in which they may differ; `None` if that may be everywhere.
    pub(crate) change: Option<&'a T::Change>,
    pub(crate) names: Between<'a>,
}

impl<T: Editable> Clone for Comparison<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: Editable> Copy for Comparison<'_, T> {}

impl<T: Editable> Debug for Comparison<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Comparison").finish_non_exhaustive()
    }
}

impl<'a, T: DotStore> Comparison<'a, T> {
    /// Returns true if there is certainly no difference.
    fn is_over(&self) -> bool {
        self.change.is_some_and(Change::is_empty)
    }

    /// Returns the earlier store, in which only the changed places may be read.
    pub(crate) fn earlier(self) -> &'a T {
        // A place that has not changed may be missing in the copy of the earlier store.
        if self.is_over() { self.after } else { self.before }
    }

    /// Returns the readings of a part.
    #[doc(hidden)]
    pub fn part<U: Editable>(
        self,
        part: impl Fn(&'a T) -> &'a U,
        change: impl FnOnce(&'a T::Change) -> &'a U::Change,
    ) -> Comparison<'a, U> {
        Comparison {
            before: part(self.before),
            after: part(self.after),
            change: self.change.map(change),
            names: self.names,
        }
    }

    /// Returns the difference of a part.
    #[doc(hidden)]
    pub fn of<U: Observe>(
        self,
        part: impl Fn(&'a T) -> &'a U,
        change: impl FnOnce(&'a T::Change) -> &'a U::Change,
    ) -> U::Diff {
        let part = self.part(part, change);
        // Fields that the change does not touch are not compared.
        if part.is_over() { U::Diff::default() } else { U::diff(part) }
    }
}

impl<'a, T: Newtype> Comparison<'a, T> {
    /// Returns the readings of the inner stores.
    pub fn inner(self) -> Comparison<'a, T::Inner> {
        Comparison {
            before: self.before.inner(),
            after: self.after.inner(),
            change: self.change,
            names: self.names,
        }
    }
}

/// A value before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Changed<T> {
    /// The value before the change.
    pub before: T,
    /// The value now.
    pub after: T,
}

impl<T: PartialEq> Changed<T> {
    /// Returns two values if they differ.
    pub fn between(before: T, after: T) -> Option<Self> {
        (before != after).then_some(Changed { before, after })
    }
}

/// The members that a set has gained and lost, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SetDiff<T> {
    /// The new members.
    pub added: Vec<T>,
    /// The former members.
    pub removed: Vec<T>,
}

impl<T> SetDiff<T> {
    /// Returns the members of a set that have changed, from whether they are there now.
    fn of(members: Vec<(T, Changed<Option<()>>)>) -> Self {
        let mut diff = SetDiff::default();
        for (member, Changed { after, .. }) in members {
            if after.is_some() { diff.added.push(member) } else { diff.removed.push(member) }
        }
        diff
    }
}

impl<T> Default for SetDiff<T> {
    fn default() -> Self {
        SetDiff { added: Vec::new(), removed: Vec::new() }
    }
}

/// The change of a key in a [`Map`](crate::Map), or of a node in a
/// [`MovableTree`](crate::MovableTree). `D` is the [`Diff`] of the value.
///
/// ```
/// use rejoin::observe::{Changed, Entry};
/// use rejoin::{Counter, Map, Replica};
///
/// let mut votes = Replica::<Map<&str, Counter>>::new();
/// votes.edit(|votes| votes.entry("tea").add(1));
/// let before = votes.state().clone();
/// votes.edit(|votes| votes.entry("tea").add(1));
///
/// let difference = before.diff_to(votes.state());
/// assert_eq!(difference, [("tea", Entry::Changed(Some(Changed { before: 1, after: 2 })))]);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Entry<D> {
    /// It is new, with these differences from an empty value.
    Added(D),
    /// It was there, and reads differently now.
    Changed(D),
    /// It is gone.
    Removed,
}

impl<D: Default + PartialEq> Entry<D> {
    /// Returns the change of a value, from whether a reader saw it before. `diff` returns its
    /// difference from the earlier value.
    pub(crate) fn between<S: Observe<Diff = D>>(
        was_there: bool,
        after: &S,
        names: Between<'_>,
        diff: impl FnOnce() -> D,
    ) -> Option<Self> {
        match (was_there, is_there(after)) {
            (false, false) => None,
            // A value that a reader no longer sees is gone for an observer, whatever is left of it.
            (true, false) => Some(Entry::Removed),
            // The value may have facts that are older than the change.
            (false, true) => {
                Some(Entry::Added(S::diff(Comparison { before: &S::default(), after, change: None, names })))
            }
            // An event that changes no reading makes no difference.
            (true, true) => Some(diff()).filter(|diff| *diff != D::default()).map(Entry::Changed),
        }
    }
}

/// Returns true if a reader sees the key that has this store.
pub(crate) fn is_there(child: &impl DotStore) -> bool {
    !child.is_empty() && child.is_present()
}

/// Calls `visit` for each key that may read differently, in order, with its stores and its change.
pub(crate) fn each_key<'a, K: Ord + Clone, S: DotStore>(
    map: Comparison<'a, DotMap<K, S>>,
    mut visit: impl FnMut(&'a K, [Option<&'a S>; 2], Option<&'a S::Change>),
) {
    let Comparison { before, after, .. } = map;
    // Only the keys of the change can read differently.
    if let Some(change) = map.change {
        for (key, change) in change.iter() {
            visit(key, [before.get(key), after.get(key)], Some(change));
        }
        return;
    }
    // Without a change, both maps are walked side by side.
    let (mut old, mut new) = (before.iter().peekable(), after.iter().peekable());
    while let Some(key) = match (old.peek(), new.peek()) {
        (Some((old, _)), Some((new, _))) => Some(*old.min(new)),
        // One of the maps has ended.
        (one, other) => one.or(other).map(|(key, _)| *key),
    } {
        let [old, new] = [&mut old, &mut new].map(|keys| keys.next_if(|(other, _)| *other == key));
        visit(key, [old, new].map(|child| child.map(|(_, child)| child)), None);
    }
}

/// Returns the keys with values that read differently. `read` returns the value of a key.
pub(crate) fn changed_values<'a, K: Key, S: DotStore, V: PartialEq>(
    map: Comparison<'a, DotMap<K, S>>,
    read: impl Fn(&'a S) -> Option<V>,
) -> Vec<(K, Changed<Option<V>>)> {
    let mut changed = Vec::new();
    each_key(map, |key, values, _| {
        let [before, after] = values.map(|value| value.and_then(&read));
        changed.extend(Changed::between(before, after).map(|value| (key.clone(), value)));
    });
    changed
}

/// Returns the members that were added and removed. `is_in` returns true for the store of a member.
pub(crate) fn changed_members<K: Key, S: DotStore>(
    map: Comparison<'_, DotMap<K, S>>,
    is_in: impl Fn(&S) -> bool,
) -> SetDiff<K> {
    SetDiff::of(changed_values(map, |store| is_in(store).then_some(())))
}

/// Applies a change, and returns the keys with values that read differently, as
/// [`changed_values`] does.
pub(crate) fn apply_to_values<K: Key, S: DotStore, V: PartialEq>(
    map: &mut DotMap<K, S>,
    change: DotMapChange<K, S::Change>,
    applying: &mut Applying<'_>,
    read: impl Fn(&S) -> Option<V>,
) -> Vec<(K, Changed<Option<V>>)> {
    // A new key has an empty store before, and a removed one has it afterwards.
    let read = |store: &S| if store.is_empty() { None } else { read(store) };
    map.apply_observing(change, |store, change| {
        let before = read(store);
        store.apply(change, applying);
        Changed::between(before, read(store))
    })
}

/// Applies a change, and returns the members that were added and removed, as [`changed_members`]
/// does.
pub(crate) fn apply_to_members<K: Key, S: DotStore>(
    map: &mut DotMap<K, S>,
    change: DotMapChange<K, S::Change>,
    applying: &mut Applying<'_>,
    is_in: impl Fn(&S) -> bool,
) -> SetDiff<K> {
    SetDiff::of(apply_to_values(map, change, applying, |store| is_in(store).then_some(())))
}

impl<S: Observe> Observe for Boxed<S> {
    type Diff = S::Diff;

    fn diff(data: Comparison<'_, Self>) -> Self::Diff {
        let (nothing, no_change) = (S::default(), S::Change::default());
        S::diff(
            data.part(|boxed| boxed.get().unwrap_or(&nothing), |change| change.get().unwrap_or(&no_change)),
        )
    }

    fn apply_observed(&mut self, change: Self::Change, applying: &mut Applying<'_>) -> Self::Diff {
        self.apply_by(change, |content, change| content.apply_observed(change, applying))
    }
}

impl<S: Observe> Causal<S> {
    /// Returns the difference that joining another state would make to a reader. If the other state
    /// is a later version of this one, that is the difference between the two.
    ///
    /// ```
    /// use rejoin::{OrSet, Replica};
    ///
    /// let mut list = Replica::<OrSet<&str>>::new();
    /// list.edit(|list| list.extend(["tea", "milk"]));
    /// let before = list.state().clone();
    /// list.edit(|list| list.remove("milk"));
    /// assert_eq!(before.diff_to(list.state()).removed, ["milk"]);
    /// ```
    ///
    /// `O(n)`
    pub fn diff_to(&self, other: &Self) -> S::Diff {
        // The other state lacks events of this one, so only the joined state has the reading that
        // is asked for.
        if !other.version().covers(self.version()) {
            return self.clone().observe(|state| _ = state.join_ref(other));
        }
        let names = Between { before: self.names(), after: other.names() };
        S::diff(Comparison { before: &self.store, after: &other.store, change: None, names })
    }

    /// Returns the difference that a transaction has made. Its delta still has the facts that it
    /// has killed.
    pub(crate) fn written(&self, delta: &Delta<S>) -> S::Diff {
        let earlier = Earlier { written: delta.events(), ..Earlier::of_state(self.names()) };
        self.diff_from(&self.store.before(&delta.change, &earlier), &delta.change)
    }

    /// Applies a delta like [`try_apply`](Self::try_apply), and returns the difference; `None` if it has
    /// no new events.
    pub(crate) fn try_apply_observed(&mut self, delta: Delta<S>) -> Result<Option<S::Diff>, ApplyError> {
        self.apply_by(delta, Names::FOR_OTHERS, S::apply_observed)
    }

    /// Completes the state like [`complete`](Self::complete), and returns the difference.
    pub(crate) fn complete_observed(&mut self, rest: Rest<Delta<S>>) -> Result<S::Diff, Full> {
        // This state has settled more since the comparison, so the completion settles, too. That may
        // drop the places of removed elements.
        if *self.horizon() != rest.horizon {
            let before = self.clone();
            return self.complete(rest).map(|()| before.diff_to(self));
        }
        // Only the places of the facts that come and go are copied.
        let mut places = self.store.export(self.names(), &Selection::new(self.names(), &rest.dead()));
        places.union(rest.facts.change.clone());
        self.store.note_presence(&mut places);
        let before = self.store.before(&places, &Earlier::of_state(self.names()));
        self.complete(rest)?;
        Ok(self.diff_from(&before, &places))
    }

    /// Returns the difference from a copy of the places that a change has touched.
    fn diff_from(&self, before: &S, change: &S::Change) -> S::Diff {
        // A leaf that nothing has touched was not copied.
        if change.is_empty() {
            return S::Diff::default();
        }
        let names = Between { before: self.names(), after: self.names() };
        S::diff(Comparison { before, after: &self.store, change: Some(change), names })
    }

    /// Changes the state by `work` in any place, and returns the difference.
    pub(crate) fn observe(&mut self, work: impl FnOnce(&mut Self)) -> S::Diff {
        // `work` may write anywhere, so the whole state is copied.
        let before = self.clone();
        work(self);
        before.diff_to(self)
    }
}
