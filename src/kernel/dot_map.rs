//! Maps of dot stores: the inner nodes of a causal state, with the handles for their keys.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::borrow::Borrow;
use core::cmp::Ordering;
use core::fmt;
use core::ops::RangeBounds;

use super::change::{Change, DotMapChange};
use super::observe::is_there;
use super::unwinding::guarded;
use super::{
    Applying, Capturing, DotStore, Earlier, Edit, EditContext, Editable, Merging, Reverting, Selection,
    Settled, Settling, Translation,
};
use crate::causality::{Names, Version};
use crate::sorted_map::{Entries, Entry, SortedMap, VacantEntry};

/// Dot stores by key: `DotMap<T, Dots<()>>` is an add-wins set, `DotMap<K, S>` a map, nested to any
/// depth.
///
/// A key exists as long as a fact under it is live. Keys are ordered, so every replica iterates,
/// prints and encodes them alike.
#[derive(Clone)]
pub struct DotMap<K, S> {
    /// No child is empty, except while a handle is in use.
    pub(crate) children: SortedMap<K, S>,
}

impl<K, S> DotMap<K, S> {
    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.children.len()
    }

    /// Returns true if there are no keys.
    pub fn is_empty(&self) -> bool {
        self.children.is_empty()
    }

    /// Returns the keys and their stores, in the order of the keys. `nth`, `nth_back` and `skip` find
    /// a key by its index in `O(log n)`.
    pub fn iter(&self) -> Entries<'_, K, S> {
        self.children.iter()
    }
}

impl<K: Ord, S> DotMap<K, S> {
    /// Returns the store under `key`. `O(log n)`.
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&S>
    where
        K: Borrow<Q>,
    {
        self.children.get(key)
    }

    /// Returns the keys within `range` and their stores, in order. `O(log n)` to begin.
    ///
    /// ```
    /// use rejoin::kernel::DotMap;
    /// use rejoin::{Counter, Replica};
    ///
    /// let mut votes = Replica::<DotMap<u32, Counter>>::new();
    /// votes.edit(|votes| (1..=5).for_each(|key| votes.entry(key).add(1)));
    /// assert!(votes.range(2..4).map(|(key, _)| key).eq(&[2, 3]));
    /// ```
    pub fn range<Q: Ord + ?Sized>(&self, range: impl RangeBounds<Q>) -> Entries<'_, K, S>
    where
        K: Borrow<Q>,
    {
        self.children.range(range)
    }
}

impl<K: Ord, S: DotStore> DotMap<K, S> {
    /// Calls `settle` for each child. Children that this leaves empty stay until the whole state is
    /// settled, and are removed then.
    pub fn settle_each(&mut self, mut settle: impl FnMut(&mut S)) {
        crate::counts::moved(self.children.len());
        self.children.for_each_mut(|_, child| settle(child));
    }
}

impl<K: Ord + Clone, S: DotStore> DotMap<K, S> {
    #[inline(never)]
    fn tidy_children(&mut self, change: &mut DotMapChange<K, S::Change>, cx: &EditContext<'_>) {
        // Handles append the changes of their keys unsorted, and possibly several for one key.
        change.keys.sort();
        change.keys.retain(|key, change| {
            if change.is_solid() {
                return true;
            }
            match self.children.occupied(key) {
                Some(mut entry) => {
                    let child = entry.get_mut();
                    child.tidy(change, cx);
                    if child.is_empty() {
                        entry.remove();
                    }
                }
                // The child was removed in the same transaction, but the change may contain empty
                // places.
                None => S::default().tidy(change, cx),
            }
            !change.is_empty()
        });
    }

    /// Writes to the children that `is_wanted` accepts, and removes those that this leaves empty.
    fn write_where(
        &mut self,
        change: &mut DotMapChange<K, S::Change>,
        cx: &EditContext<'_>,
        mut is_wanted: impl FnMut(&K, &S) -> bool,
        mut write: impl FnMut(&mut S, &mut S::Change),
    ) {
        self.children.retain(|key, child| {
            if is_wanted(key, child) {
                note(change, cx, key, child);
                // If a key inside panics, the rest of the child is still in the map.
                write(child, change.keys.place(key.clone()));
            }
            !child.is_empty()
        });
    }

    /// Calls `apply` for each changed child.
    #[inline]
    pub(crate) fn apply_each(
        &mut self,
        change: DotMapChange<K, S::Change>,
        mut apply: impl FnMut(&K, &mut S, S::Change),
    ) {
        for (key, change) in change.keys {
            match self.children.entry(key) {
                Entry::Occupied(mut child) => {
                    let (key, store) = child.pair_mut();
                    apply(key, store, change);
                    if store.is_empty() {
                        child.remove();
                    }
                }
                Entry::Vacant(place) => {
                    let mut new = (Some(place), S::default());
                    // If a key inside panics, the facts that were applied before must be in the
                    // map.
                    guarded(
                        &mut new,
                        |(place, child)| place.as_ref().map(|it| apply(it.key(), child, change)),
                        insert,
                    );
                    insert(&mut new);
                }
            }
        }
    }

    /// Calls `apply` for each changed child. It applies the change, and returns the difference that
    /// a reader sees, if there is one. Returns these differences with their keys.
    pub(crate) fn apply_observing<D>(
        &mut self,
        change: DotMapChange<K, S::Change>,
        mut apply: impl FnMut(&mut S, S::Change) -> Option<D>,
    ) -> Vec<(K, D)> {
        let mut seen = Vec::new();
        self.apply_each(change, |key, child, change| {
            seen.extend(apply(child, change).map(|diff| (key.clone(), diff)));
        });
        seen
    }

    /// Merges with their children, which are sorted by key. Returns a change that removes the dead
    /// facts.
    fn merge_children<'o>(
        &mut self,
        theirs: impl Iterator<Item = (Cow<'o, K>, Cow<'o, S>)>,
        merging: &Merging<'_>,
    ) -> DotMapChange<K, S::Change>
    where
        K: 'o,
        S: 'o,
    {
        let nothing = S::default();
        let mut theirs = theirs.peekable();
        // Both sides are sorted, so one walk merges them. New children are inserted after it, since
        // the walk borrows the map.
        let (mut new_children, mut places, mut dead) = (Vec::new(), Vec::new(), S::Change::default());
        let mut has_emptied = false;
        self.children.for_each_mut(|key, mine| {
            loop {
                match theirs.peek().map(|(other, _)| (**other).cmp(key)) {
                    Some(Ordering::Less) => new_children.extend(theirs.next()),
                    Some(Ordering::Equal) => {
                        break if let Some((_, child)) = theirs.next() {
                            mine.merge(child, merging, &mut dead);
                        };
                    }
                    // The other side lacks the key, and may have seen the facts here and killed
                    // them.
                    Some(Ordering::Greater) | None => {
                        break mine.merge(Cow::Borrowed(&nothing), merging, &mut dead);
                    }
                }
            }
            if !dead.is_empty() {
                places.push((key.clone(), core::mem::take(&mut dead)));
            }
            // A list or a tree drops the facts at once that the other side has settled away.
            has_emptied |= !S::Change::IS_FLAT && mine.is_empty();
        });
        if has_emptied {
            self.children.retain(|_, child| !child.is_empty());
        }
        for (key, child) in new_children.into_iter().chain(theirs) {
            let mut mine = S::default();
            mine.merge(child, merging, &mut dead);
            if !mine.is_empty() {
                self.children.insert(key.into_owned(), mine);
            }
        }
        DotMapChange::new(places.into())
    }
}

/// Notes for watchers whether a reader sees a child that is about to be written to.
#[inline]
fn note<K: Ord + Clone, S: DotStore>(
    change: &mut DotMapChange<K, S::Change>,
    cx: &EditContext<'_>,
    key: &K,
    child: &S,
) {
    if !S::Change::IS_LEAF && cx.keeps_lost() {
        change.note(key.clone(), cx.next_counter(), || is_there(child));
    }
}

/// Inserts a new child, unless it is empty.
#[inline]
fn insert<K: Ord, S: DotStore>((place, child): &mut (Option<VacantEntry<'_, K, S>>, S)) {
    if !child.is_empty()
        && let Some(place) = place.take()
    {
        place.insert(core::mem::take(child));
    }
}

/// Compares what a reader sees, without dots.
impl<K: PartialEq, S: PartialEq> PartialEq for DotMap<K, S> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq, S: Eq> Eq for DotMap<K, S> {}

impl<K, S> Default for DotMap<K, S> {
    fn default() -> Self {
        DotMap { children: SortedMap::default() }
    }
}

impl<'a, K, S> IntoIterator for &'a DotMap<K, S> {
    type Item = (&'a K, &'a S);
    type IntoIter = Entries<'a, K, S>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: fmt::Debug, S: fmt::Debug> fmt::Debug for DotMap<K, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(&self.children).finish()
    }
}

impl<K, S: Editable> Editable for DotMap<K, S> {
    type Change = DotMapChange<K, S::Change>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        K: 'a,
        S: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<'a, K: Ord + Clone, S: DotStore> Edit<'a, DotMap<K, S>> {
    /// Returns a handle to the store under `key`. If there is none, the first write creates it.
    pub fn entry(&mut self, key: K) -> S::Edit<'_> {
        Edit::new(&mut *self.state, &mut *self.change, self.cx).into_entry(key)
    }

    /// Returns a handle like [`entry`](Self::entry), and consumes this one.
    pub fn into_entry(self, key: K) -> S::Edit<'a> {
        match self.state.children.entry(key) {
            Entry::Occupied(child) => {
                let (key, child) = child.into_mut();
                note(self.change, self.cx, key, child);
                child.edit(self.change.keys.entry(key.clone()), self.cx)
            }
            // If this transaction has written under the key before, it has also removed the key
            // again, so the earlier change need not be looked up.
            Entry::Vacant(place) => {
                let child = S::default();
                note(self.change, self.cx, place.key(), &child);
                let change = self.change.keys.push(place.key().clone());
                place.insert(child).edit(change, self.cx)
            }
        }
    }

    /// Returns a handle like [`into_entry`](Self::into_entry), for writes that do not depend on
    /// earlier changes of the transaction, so these are not looked up.
    pub(crate) fn into_place(self, key: K) -> S::Edit<'a> {
        debug_assert!(S::Change::IS_LEAF, "watchers need a note of other children");
        let change = self.change.keys.push(key.clone());
        self.state.children.entry(key).or_default().edit(change, self.cx)
    }

    /// Returns a handle to the store under `key`, if there is one.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<S::Edit<'_>>
    where
        K: Borrow<Q>,
    {
        Edit::new(&mut *self.state, &mut *self.change, self.cx).into_mut(key)
    }

    /// Returns a handle like [`get_mut`](Self::get_mut), and consumes this one.
    pub fn into_mut<Q: Ord + ?Sized>(self, key: &Q) -> Option<S::Edit<'a>>
    where
        K: Borrow<Q>,
    {
        let (key, child) = self.state.children.occupied(key)?.into_mut();
        note(self.change, self.cx, key, child);
        Some(child.edit(self.change.keys.entry(key.clone()), self.cx))
    }

    /// Removes everything under `key`. Returns true if there was anything.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.remove_child(key, |_| true)
    }

    /// Removes everything under `key`. Returns true if there was a store for which `is_present`
    /// returned true before.
    #[inline]
    pub(crate) fn remove_child<Q: Ord + ?Sized>(
        &mut self,
        key: &Q,
        is_present: impl FnOnce(&S) -> bool,
    ) -> bool
    where
        K: Borrow<Q>,
    {
        let children = &mut self.state.children;
        // A leaf is cleared as a whole, even if dropping a value panics, so it can leave the map
        // first. That saves a copy of the key.
        if S::Change::IS_LEAF && !self.change.keys.is_indexed() && !self.cx.has_token() {
            let Some((key, mut child)) = children.remove_entry(key) else { return false };
            let was_present = is_present(&child);
            child.clear(self.change.keys.append(key), self.cx);
            was_present
        } else {
            let Some(mut entry) = children.occupied(key) else { return false };
            let (own_key, child) = entry.pair_mut();
            let was_present = is_present(child);
            note(self.change, self.cx, own_key, child);
            // If a key inside panics, the rest of the child must still be in the map.
            child.clear(self.change.keys.place(own_key.clone()), self.cx);
            if child.is_empty() {
                entry.remove();
            }
            was_present
        }
    }

    /// Removes everything under the keys for which `keep` returns false, in one pass: `O(n)`.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, &S) -> bool) {
        let cx = self.cx;
        self.state.write_where(
            self.change,
            cx,
            |key, child| !keep(key, child),
            |child, change| child.clear(change, cx),
        );
    }

    /// Writes to the stores that `is_wanted` accepts, in one pass. The writes must not depend on
    /// earlier changes of the transaction.
    pub(crate) fn write_where(
        &mut self,
        is_wanted: impl FnMut(&K, &S) -> bool,
        mut write: impl FnMut(S::Edit<'_>),
    ) {
        let cx = self.cx;
        self.state.write_where(self.change, cx, is_wanted, |child, change| write(child.edit(change, cx)));
    }

    /// Removes everything under every key.
    pub fn clear(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl<K: Ord + Clone, S: DotStore> DotStore for DotMap<K, S> {
    fn is_empty(&self) -> bool {
        self.children.is_empty()
    }

    fn is_present(&self) -> bool {
        self.children.values().any(S::is_present)
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.write_where(change, cx, |_, _| true, |child, change| child.clear(change, cx));
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        self.apply_each(change, |_, child, change| child.apply(change, applying));
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        *dead = match other {
            Cow::Borrowed(other) => {
                let theirs = other.children.iter().map(|(k, s)| (Cow::Borrowed(k), Cow::Borrowed(s)));
                self.merge_children(theirs, merging)
            }
            Cow::Owned(other) => {
                let theirs = other.children.into_entries().map(|(k, s)| (Cow::Owned(k), Cow::Owned(s)));
                self.merge_children(theirs, merging)
            }
        };
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        self.children.len() == other.children.len()
            && self.children.iter().zip(&other.children).all(|((k, a), (q, b))| k == q && a.same(b, naming))
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        let keys = self.children.iter().filter_map(|(key, child)| {
            let change = child.export(names, wanted);
            (!change.is_empty()).then(|| (key.clone(), change))
        });
        DotMapChange::new(keys.collect())
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        self.children.retain(|_, child| {
            child.prune(gone);
            !child.is_empty()
        });
    }

    fn settle(&mut self, settling: &Settling) {
        self.settle_each(|child| child.settle(settling));
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        change.keys.iter().all(|(_, change)| S::keeps_rule(change, cx, settled))
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        // Each key leaves the change when it is undone, in case a later one panics when it is
        // compared.
        while let Some((key, inner)) = change.keys.last_mut() {
            let child = self.children.entry(key.clone()).or_default();
            child.undo(inner, cx);
            if child.is_empty() {
                self.children.remove(key);
            }
            change.keys.pop();
        }
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        let (nothing, mut children) = (S::default(), SortedMap::default());
        for (key, change) in change.keys.iter() {
            let child = self.children.get(key).unwrap_or(&nothing).before(change, earlier);
            if !child.is_empty() {
                children.insert(key.clone(), child);
            }
        }
        DotMap { children }
    }

    fn note_presence(&self, change: &mut Self::Change) {
        if S::Change::IS_LEAF {
            return;
        }
        let mut notes = Vec::new();
        change.keys.retain(|key, change| {
            if let Some(child) = self.children.get(key) {
                child.note_presence(change);
                notes.push((key.clone(), child.is_present()));
            }
            true
        });
        notes.into_iter().for_each(|(key, is_present)| change.note(key, 0, || is_present));
    }

    #[inline]
    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        // Most maps of a record were not written to.
        if !change.is_empty() {
            self.tidy_children(change, cx);
        }
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        let (nothing, mut has_empty) = (S::default(), false);
        change.presence = None;
        change.keys.retain(|key, change| {
            let (child, part) = (self.children.get(key), inverse.keys.entry(key.clone()));
            // A fact that was noted about the entry stays valid, unless the transaction has killed
            // something in it.
            let mut needs_note = part.is_empty();
            child.unwrap_or(&nothing).capture(change, part, capturing);
            if !S::Change::IS_LEAF {
                change.visit(&mut |step| needs_note |= !step.adds || !step.kills.is_empty());
                let child = child.filter(|child| needs_note && child.is_present());
                child.into_iter().for_each(|child| capturing.note_entry(child, part));
            }
            has_empty |= part.is_empty();
            true
        });
        // Each key got a part, and some have nothing to undo.
        if has_empty {
            inverse.keys.retain(|_, part| !part.is_empty());
        }
    }

    /// An entry that reads as absent is not a witness: for a reader it was removed.
    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        let mut present = self.children.iter().filter(|(_, child)| child.is_present());
        present.find_map(|(key, child)| Some(DotMapChange::of_one(key.clone(), child.witness(names, own)?)))
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        let all = self.children.iter().map(|(key, child)| (key, child.expired(names, before)));
        let some = all.filter(|(_, change)| !change.is_empty());
        DotMapChange { keys: some.map(|(key, change)| (key.clone(), change)).collect(), presence: None }
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        edit.revert_each(inverse, reverting, S::revert);
    }
}

impl<K: Ord + Clone, S: DotStore> Edit<'_, DotMap<K, S>> {
    /// Undoes earlier transactions, in each child by `revert`.
    pub(crate) fn revert_each(
        &mut self,
        inverse: DotMapChange<K, S::Change>,
        reverting: &mut Reverting<'_>,
        mut revert: impl FnMut(&mut S::Edit<'_>, S::Change, &mut Reverting<'_>),
    ) {
        for (key, part) in inverse.keys {
            // An entry with several leaves is undone as a whole or not at all. For a single leaf,
            // `revert` makes this check.
            if S::Change::IS_LEAF || reverting.allows(&part, self.state.get(&key), self.cx.names()) {
                revert(&mut self.entry(key), part, reverting);
            } else {
                reverting.blocked += 1;
            }
        }
    }
}
