//! Types with a meaning of their own over the shapes of the kernel.

use alloc::borrow::Cow;

use super::{
    Applying, Capturing, Causal, DotStore, Earlier, Edit, EditContext, Editable, Merging, Reverting, Rule,
    Selection, Settled, Settling, Translation,
};
use crate::causality::{Names, Version};

/// A store with a meaning of its own, made of another store.
///
/// Every causal type of this crate is one: [`OrSet<T>`](crate::OrSet) is a `DotMap<T, Dots<()>>`
/// that is read as a set. Implement it for your own types, and they are [`DotStore`]s like any other:
/// see [the guide](crate::guide::your_own_type).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a causal type",
    label = "expected a causal type, such as `OrSet`, `Map`, `Counter` or `LwwRegister`",
    note = "for a plain value, write `LwwRegister<{Self}>`, in which the latest write wins; for a count, write `Counter`",
    note = "for a struct, declare it with `record!`; then its fields are merged one by one",
    note = "plain lattices cannot be in records and maps: write `Counter` instead of `GCounter`, `LwwRegister` instead of \
            `Latest`, and `OrSet` instead of `GSet`"
)]
pub trait Newtype: Default + Clone {
    /// The inner store.
    type Inner: DotStore;

    /// Returns the inner store, to read.
    fn inner(&self) -> &Self::Inner;

    /// Returns the inner store, to write.
    fn inner_mut(&mut self) -> &mut Self::Inner;

    /// Returns the inner store by value.
    fn into_inner(self) -> Self::Inner;

    /// Returns true if a reader sees something here. By default that is so iff any fact is live;
    /// override it if some facts only record removals.
    fn is_visible(&self) -> bool {
        self.inner().is_present()
    }

    /// Returns a copy of the places that a change touches, as they were before it. A type with a
    /// large leaf copies only as much as its differences need.
    #[doc(hidden)]
    fn copy_before(&self, change: &<Self::Inner as Editable>::Change, earlier: &Earlier<'_>) -> Self {
        let mut before = Self::default();
        *before.inner_mut() = self.inner().before(change, earlier);
        // Data beside the facts is not copied, since it follows from them.
        before.follow();
        before
    }

    /// The effect of settling on the facts. By default, the inner store decides.
    const SETTLED: Settled = Settled::Kept;

    /// Combines or drops settled facts: see [`Causal::settle`](crate::Causal::settle). It is called
    /// unless [`SETTLED`](Self::SETTLED) is `Kept`; then the inner store is settled.
    ///
    /// A type that [combines](crate::kernel::Dots::fold) facts removes them with
    /// [`clear_folded`](crate::kernel::Dots::clear_folded); one that [drops](crate::kernel::Dots::drop_settled)
    /// facts writes with [`overwrite`](crate::kernel::Dots#method.overwrite).
    fn settle_facts(&mut self, settling: &Settling) {
        self.inner_mut().settle(settling);
    }

    /// Settles the inner store of a type whose own facts are [kept](Settled::Kept).
    #[doc(hidden)]
    fn settle_parts(&mut self, settling: &Settling) {
        self.inner_mut().settle(settling);
    }

    /// Returns the inner store, and keeps the data beside the facts. If a reading then changes,
    /// [`inner_mut`](Self::inner_mut) is called.
    #[doc(hidden)]
    fn inner_keeping_caches(&mut self) -> &mut Self::Inner {
        self.inner_mut()
    }

    /// Updates the data that the type keeps beside its facts, after events of other replicas were
    /// applied here.
    #[doc(hidden)]
    fn follow(&mut self) {}

    /// Applies the part of a delta that belongs here.
    #[doc(hidden)]
    fn apply_facts(&mut self, change: <Self::Inner as Editable>::Change, applying: &mut Applying<'_>) {
        self.inner_mut().apply(change, applying);
        self.follow();
    }

    /// Drops the empty places that handles have left.
    #[doc(hidden)]
    fn tidy_facts(&mut self, change: &mut <Self::Inner as Editable>::Change, cx: &EditContext<'_>) {
        self.inner_mut().tidy(change, cx);
    }

    /// Kills every live fact.
    fn clear_facts(&mut self, change: &mut <Self::Inner as Editable>::Change, cx: &EditContext<'_>) {
        self.inner_mut().clear(change, cx);
    }

    /// The way in which facts are undone; `None` if the type around this one decides.
    #[doc(hidden)]
    const UNDONE: Option<Rule> = Rule::of(Self::SETTLED);

    /// Returns an inverse that names a live fact of an event outside of `own`, if there is one.
    #[doc(hidden)]
    fn find_witness(&self, names: &Names, own: &Version) -> Option<<Self::Inner as Editable>::Change> {
        self.inner().witness(names, own)
    }

    /// Adds the last transaction to an inverse. By default, the inner store does.
    #[doc(hidden)]
    fn capture_facts(
        &self,
        change: &mut <Self::Inner as Editable>::Change,
        inverse: &mut <Self::Inner as Editable>::Change,
        capturing: Capturing<'_>,
    ) {
        self.inner().capture(change, inverse, capturing);
    }

    /// Undoes earlier transactions. By default, the inner store does.
    #[doc(hidden)]
    fn revert_facts(
        edit: &mut Edit<'_, Self>,
        inverse: <Self::Inner as Editable>::Change,
        reverting: &mut Reverting<'_>,
    ) {
        Self::Inner::revert(&mut edit.inner(), inverse, reverting);
    }
}

/// No type implements this.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is a state, where data is expected",
    label = "write `{D}` instead of `{Self}`"
)]
#[doc(hidden)]
pub trait AsData<D> {}

/// This never applies. It makes the compiler suggest `Replica<Cart>` for `Replica<Causal<Cart>>`.
#[doc(hidden)]
impl<S: DotStore> Newtype for Causal<S>
where
    Causal<S>: AsData<S>,
{
    type Inner = S;

    fn inner(&self) -> &S {
        &self.store
    }

    fn inner_mut(&mut self) -> &mut S {
        &mut self.store
    }

    fn into_inner(self) -> S {
        self.store
    }
}

impl<T: Newtype> Editable for T {
    type Change = <T::Inner as Editable>::Change;
    type Edit<'a>
        = Edit<'a, T>
    where
        T: 'a;

    fn edit<'a>(&'a mut self, change: &'a mut Self::Change, cx: &'a EditContext<'a>) -> Edit<'a, T> {
        Edit::new(self, change, cx)
    }
}

impl<T: Newtype> Edit<'_, T> {
    /// Returns a handle to the inner store.
    pub fn inner(&mut self) -> <T::Inner as Editable>::Edit<'_> {
        self.state.inner_mut().edit(self.change, self.cx)
    }
}

impl<T: Newtype> DotStore for T {
    const CAN_SETTLE: bool = T::Inner::CAN_SETTLE;

    fn is_empty(&self) -> bool {
        self.inner().is_empty()
    }

    fn is_present(&self) -> bool {
        self.is_visible()
    }

    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        // A type that combines facts must also kill those that are still apart elsewhere.
        self.clear_facts(change, cx);
    }

    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>) {
        self.apply_facts(change, applying);
    }

    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change) {
        let other = match other {
            Cow::Borrowed(other) => Cow::Borrowed(other.inner()),
            Cow::Owned(other) => Cow::Owned(other.into_inner()),
        };
        // Data beside the facts is not updated here, but by the next event that is applied.
        self.inner_mut().merge(other, merging, dead);
    }

    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool {
        self.inner().same(other.inner(), naming)
    }

    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change {
        self.inner().export(names, wanted)
    }

    fn prune(&mut self, gone: &Selection<'_>) {
        self.inner_mut().prune(gone);
    }

    fn settle(&mut self, settling: &Settling) {
        match T::SETTLED {
            // The type may be made of others that settle their facts.
            Settled::Kept => self.settle_parts(settling),
            Settled::Combined | Settled::Dropped => self.settle_facts(settling),
        }
    }

    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool {
        // A type that keeps its facts may be inside one that settles them.
        T::Inner::keeps_rule(change, cx, if T::SETTLED == Settled::Kept { settled } else { T::SETTLED })
    }

    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.inner_mut().undo(change, cx);
    }

    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self {
        if !earlier.is_for_kills {
            return self.copy_before(change, earlier);
        }
        // The copy for a watcher may have other facts with the same reading.
        let mut before = T::default();
        *before.inner_mut() = self.inner().before(change, earlier);
        before
    }

    fn note_presence(&self, change: &mut Self::Change) {
        self.inner().note_presence(change);
    }

    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>) {
        self.tidy_facts(change, cx);
    }

    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>) {
        self.capture_facts(change, inverse, capturing.within(T::UNDONE));
    }

    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change> {
        self.find_witness(names, own)
    }

    fn expired(&self, names: &Names, before: u32) -> Self::Change {
        self.inner().expired(names, before)
    }

    fn revert(edit: &mut Edit<'_, Self>, inverse: Self::Change, reverting: &mut Reverting<'_>) {
        reverting.within(T::UNDONE, |reverting| T::revert_facts(edit, inverse, reverting));
    }
}
