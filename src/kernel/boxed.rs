//! Parts of records that take a single pointer until they are used.

mod change;

use alloc::borrow::Cow;
use alloc::boxed::Box;
use core::fmt;

pub use self::change::BoxedChange;
use super::{
    Applying, Capturing, Change, DotStore, Earlier, Edit, EditContext, Editable, Handle, Merging, Reverting,
    Selection, Settled, Settling, Translation,
};
use crate::causality::{Names, Version};

/// A part of a record that few records use. It takes one pointer while nothing is in it.
///
/// A field takes memory in each record, also in those that leave it empty: 16 bytes for a register,
/// 24 for a set or a map, and the sum of its fields for a record. Within a `Boxed`, an empty one
/// takes 8.
///
/// ```
/// use rejoin::kernel::Boxed;
/// use rejoin::{LwwRegister, Map, OrSet, Replica, record};
///
/// record! {
///     struct Card {
///         title: LwwRegister<&'static str>,
///         poll: Boxed<Poll>,
///     }
///
///     struct Poll {
///         yes: OrSet<&'static str>,
///         no: OrSet<&'static str>,
///     }
/// }
///
/// let mut board = Replica::<Map<u32, Card>>::new();
/// board.edit(|cards| {
///     cards.entry(1).title.set("Tea or coffee?");
///     cards.entry(2).title.set("Tea?");
///     cards.entry(2).poll.edit(|poll| poll.yes.insert("ada"));
/// });
/// assert!(board.get(&1).unwrap().poll.get().is_none());
/// assert!(board.get(&2).unwrap().poll.get().unwrap().yes.contains("ada"));
/// ```
///
/// It merges as its content does, and has the same bytes. So a field can be boxed or unboxed while
/// old data and old code are in use.
///
/// # Cost
///
/// 8 bytes while it is empty; then an allocation, and 8 bytes beside the content. The same holds
/// for its part of a delta.
///
/// # Not for
///
/// Parts that most records have. Records that contain themselves: these need a [`Map`](crate::Map).
#[derive(Clone)]
pub struct Boxed<S> {
    /// The content is never empty, except while a handle is in use.
    pub(crate) content: Option<Box<S>>,
}

impl<S> Boxed<S> {
    /// Returns the content; `None` if there is nothing in it.
    pub fn get(&self) -> Option<&S> {
        self.content.as_deref()
    }
}

impl<S: DotStore> Boxed<S> {
    /// Applies a change by calling `apply` with the content.
    pub(super) fn apply_by<R: Default>(
        &mut self,
        change: BoxedChange<S::Change>,
        apply: impl FnOnce(&mut S, S::Change) -> R,
    ) -> R {
        // An empty change must not allocate a content.
        let Some(change) = change.0.filter(|change| !change.is_empty()) else { return R::default() };
        let applied = apply(self.content.get_or_insert_default(), *change);
        self.free();
        applied
    }

    /// Frees the content if it is empty.
    #[inline]
    fn free(&mut self) {
        if self.content.as_ref().is_some_and(|content| content.is_empty()) {
            self.content = None;
        }
    }
}

impl<S: DotStore> Edit<'_, Boxed<S>> {
    /// Runs `write` with a handle to the content. If it writes nothing, nothing happens.
    pub fn edit<R>(&mut self, write: impl FnOnce(&mut Handle<'_, S>) -> R) -> R {
        // A handle needs a content to write to. `free` drops it if nothing was written.
        let content = self.state.content.get_or_insert_default();
        let value = write(&mut content.edit(self.change.open(), self.cx));
        self.state.free();
        value
    }

    /// Removes everything that this replica has seen in it.
    #[inline]
    pub fn clear(&mut self) {
        self.state.clear(self.change, self.cx);
    }
}

impl<S> Default for Boxed<S> {
    fn default() -> Self {
        Boxed { content: None }
    }
}

impl<S: PartialEq + Default> PartialEq for Boxed<S> {
    fn eq(&self, other: &Self) -> bool {
        match (self.get(), other.get()) {
            (Some(a), Some(b)) => a == b,
            (None, None) => true,
            // The content may read as empty.
            (Some(content), None) | (None, Some(content)) => *content == S::default(),
        }
    }
}

impl<S: Eq + Default> Eq for Boxed<S> {}

impl<S: fmt::Debug + Default> fmt::Debug for Boxed<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get() {
            Some(content) => content.fmt(f),
            None => S::default().fmt(f),
        }
    }
}

impl<S: DotStore> Editable for Boxed<S> {
    type Change = BoxedChange<S::Change>;
    type Edit<'a>
        = Edit<'a, Self>
    where
        S: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, Self> {
        Edit::new(self, change, cx)
    }
}

impl<S: DotStore> DotStore for Boxed<S> {
    fn is_empty(&self) -> bool {
        self.get().is_none_or(S::is_empty)
    }

    fn is_present(&self) -> bool {
        self.get().is_some_and(S::is_present)
    }

    #[inline]
    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        if let Some(content) = &mut self.content {
            content.clear(change.open(), cx);
            self.free();
        }
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        self.apply_by(change, |content, change| content.apply(change, applying));
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        // Nearly always both are empty, and nothing is allocated.
        if self.content.is_none() && other.content.is_none() {
            return;
        }
        let other = match other {
            Cow::Borrowed(other) => other.get().map(Cow::Borrowed),
            Cow::Owned(other) => other.content.map(|content| Cow::Owned(*content)),
        };
        let other = other.unwrap_or_else(|| Cow::Owned(S::default()));
        // Few merges find dead facts, so their change is boxed only afterwards.
        let mut found = S::Change::default();
        self.content.get_or_insert_default().merge(other, merging, &mut found);
        dead.union(BoxedChange::new(found));
        self.free();
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        match (self.get(), other.get()) {
            (Some(a), Some(b)) => a.same(b, naming),
            // Settling can empty a content without freeing it.
            _ => self.is_empty() && other.is_empty(),
        }
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        self.get().map_or_default(|content| BoxedChange::new(content.export(names, wanted)))
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        if let Some(content) = &mut self.content {
            content.prune(gone);
            self.free();
        }
    }

    fn settle(&mut self, settling: &Settling) {
        if let Some(content) = &mut self.content {
            content.settle(settling);
        }
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        change.get().is_none_or(|change| S::keeps_rule(change, cx, settled))
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        if !change.is_empty() {
            self.content.get_or_insert_default().undo(change.open(), cx);
            self.free();
        }
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        let Some(change) = change.get().filter(|change| !change.is_empty()) else { return Boxed::default() };
        let content = match self.get() {
            Some(content) => content.before(change, earlier),
            // The change still has the facts that it has killed, and they are the earlier content.
            None => S::default().before(change, earlier),
        };
        let mut before = Boxed { content: Some(Box::new(content)) };
        before.free();
        before
    }

    fn note_presence(&self, change: &mut Self::Change) {
        if let (Some(content), Some(change)) = (&self.content, &mut change.0) {
            content.note_presence(change);
        }
    }

    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        let Some(change) = &mut change.0 else { return };
        match &mut self.content {
            Some(content) => content.tidy(change, cx),
            // It was cleared in the same transaction, but the change may contain empty places.
            None => S::default().tidy(change, cx),
        }
        self.free();
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        match &self.content {
            Some(content) => content.capture(change.open(), inverse.open(), capturing),
            None if change.is_empty() => {}
            None => S::default().capture(change.open(), inverse.open(), capturing),
        }
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.get()?.witness(names, own).map(BoxedChange::new)
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        self.get().map_or_default(|content| BoxedChange::new(content.expired(names, before)))
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        if let Some(inverse) = inverse.0.filter(|inverse| !inverse.is_empty()) {
            // Without an inverse, a handle would allocate a content for nothing.
            edit.edit(|content| S::revert(content, *inverse, reverting));
        }
    }
}
