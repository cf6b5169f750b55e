//! The kernel of the delta-state CRDTs: dot stores, whose facts are tagged with their events, and
//! the root with the causal context.
//!
//! ```text
//! Causal<S>        { version, ahead, horizon, store: S }   the root: it is saved, sent, compared and merged
//!   DotMap<K, S>   key -> store                   a set, a map; nested at will
//!     Dots<V>      dot -> V                       a leaf: flag, register, counter
//!   a record       a struct of stores, by record!
//! ```
//!
//! A mutation is an event, named by a dot. The event may add one fact, and may *kill* facts that it
//! has seen, all in one leaf. A fact is live iff its event is in the state's version and no event
//! in the version kills it. `ahead` records the facts that were killed before their own event
//! arrived; with causal delivery it is always empty.
//!
//! The store and `ahead` are therefore functions of the version alone, however deltas and states
//! were ordered, grouped and duplicated on the way. So a merge can be skipped by comparing
//! versions, a peer needs only the events that its version lacks, and two states with equal
//! versions are equal.
//!
//! Data that is needed only against concurrent events can be settled (garbage-collected), up to a
//! horizon. Then the store and `ahead` are functions of version and horizon: see
//! [`Causal::settle`].
//!
//! **In the version and not in the store means removed.** Therefore a change is applied as a whole
//! or not at all, and nothing is dropped silently.
//!
//! A plain lattice has no facts. Its root is a [`Versioned`], which is the value with its version.
//!
//! Applications use the items at the [root of the crate](crate#structs): a
//! [`Replica`](crate::Replica) of the types of this crate, with its [`Delta`]s and [`Commit`]s.
//! This module adds:
//!
//! | item | use it for |
//! |---|---|
//! | [`Dots`], [`DotMap`], [`Boxed`], [`Newtype`] | [types of your own](crate::guide::your_own_type) |
//! | [`Handle`] | functions of yours that write: `fn fill(cart: &mut Handle<Cart>)` |
//! | [`DotStore`] | functions and types that are generic over causal types |
//! | [`Root`], [`DeltaOf`] | functions that are generic over all [`Data`], causal and plain |
//! | [`Settled`], [`Settling`] | [`Newtype`]s of yours that combine or drop settled facts |
//! | [`Plain`], [`Editable`], [`EditContext`] | [plain lattices of yours](crate::guide::your_own_type#a-lattice-by-hand) in a replica |
//! | [`Kept`], [`Draft`] | the same: how their transactions are undone, for small values and for large ones |
//! | [`SortedMap`], [`Entries`] | indexes of yours beside a store, with ranks |
//! | [`Key`], [`Value`] | generic functions over the keys and values of collections |

pub(crate) mod arranged;
pub(crate) mod boxed;
pub(crate) mod causal;
mod change;
mod context;
#[cfg(test)]
mod costs;
pub(crate) mod delta;
pub(crate) mod dot_map;
pub(crate) mod dots;
pub(crate) mod edit;
pub(crate) mod error;
#[cfg(feature = "serde")]
pub(crate) mod fields;
mod key;
pub(crate) mod newtype;
pub(crate) mod observe;
mod part;
mod plain;
mod record;
pub(crate) mod reverting;
pub(crate) mod root;
pub(crate) mod seq;
mod settling;
mod small_map;
mod token;
mod transaction;
pub(crate) mod unwinding;
pub(crate) mod versioned;

use alloc::borrow::Cow;

pub use boxed::Boxed;
pub use causal::Causal;
pub use delta::Delta;
pub use dot_map::DotMap;
pub use dots::Dots;
pub use edit::Edit;
pub use error::{ApplyError, EditError, Full};
pub use newtype::Newtype;
pub use root::{Commit, Data};
pub use seq::Anchor;
pub use versioned::{Versioned, VersionedDelta};

pub use crate::sorted_map::{Entries, SortedMap};

// These are parts of the kernel, which only `record!`, the codec and tests name.
#[doc(hidden)]
pub use {
    boxed::BoxedChange,
    change::{Change, DotMapChange, DotsChange, Event, Step},
    context::{Applying, Between, Earlier, Merging, Selection, Translation},
    edit::Author,
    part::Rest,
    plain::{KeptPart, Partial},
    reverting::{Capturing, Reverting, Rule, Successors},
    root::Events,
    seq::{Chars, Deletion, Run, Seq, SeqChange, Splice, Values},
    settling::Sweep,
};

pub use edit::{EditContext, Editable, Handle};
pub use key::{Key, Value};
#[doc(hidden)]
pub use observe::Comparison;
pub use plain::{Draft, Kept, Plain};
pub use root::{DeltaOf, Root};
pub use settling::{Settled, Settling};
pub(crate) use {settling::Sweeps, unwinding::bury, unwinding::guarded};

use crate::causality::{Names, Version};

/// The maximum nesting depth of records, keys and values that can be written and read. Without a
/// limit, a few bytes for each level could exhaust a reader's stack.
pub(crate) const MAX_DEPTH: u32 = 64;

/// A dot store: a part of a causal state, without a version of its own: all its dots come from the
/// root's.
///
/// The shapes [`Dots`] and [`DotMap`], every causal type of this crate, and every struct declared
/// with [`record!`](crate::record) are stores. Do not implement this trait yourself: see
/// [`Newtype`]. Most of its functions are hidden, because only the kernel calls them.
///
/// ```
/// use rejoin::{Counter, Map, Replica, DotStore};
///
/// fn is_shown<S: DotStore>(map: &Map<u32, S>, key: u32) -> bool {
///     map.contains_key(&key)
/// }
///
/// let mut votes = Replica::<Map<u32, Counter>>::new();
/// votes.edit(|votes| votes.entry(7).add(1));
/// assert!(is_shown(&votes, 7) && !is_shown(&votes, 8));
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a causal type",
    label = "expected a causal type, such as `OrSet`, `Map`, `Counter` or `LwwRegister`",
    note = "for a plain value, write `LwwRegister<{Self}>`, in which the latest write wins; for a count, write `Counter`",
    note = "for a struct, declare it with `record!`; then its fields are merged one by one",
    note = "plain lattices cannot be in records and maps: write `Counter` instead of `GCounter`, `LwwRegister` instead of \
            `Latest`, and `OrSet` instead of `GSet`"
)]
pub trait DotStore: Editable<Change: Change> + Clone {
    /// False for a root that may have fields of unknown meaning, which it could not settle.
    #[doc(hidden)]
    const CAN_SETTLE: bool = true;

    /// Returns true if no fact is live here. Empty children are not kept.
    fn is_empty(&self) -> bool;

    /// Returns true if a reader sees something here. Facts that only record removals do not count.
    fn is_present(&self) -> bool;

    /// Kills every live fact.
    #[doc(hidden)]
    fn clear(&mut self, change: &mut Self::Change, cx: &EditContext<'_>);

    /// Applies the part of a delta that belongs here, place by place. If the code of a key or value
    /// panics, `applying` has the events that were applied, and places may be left empty.
    #[doc(hidden)]
    fn apply(&mut self, change: Self::Change, applying: &mut Applying<'_>);

    /// Adds the new facts of the same part of another state. Facts that are dead there stay; `dead`
    /// becomes a change that removes them.
    #[doc(hidden)]
    fn merge(&mut self, other: Cow<'_, Self>, merging: &Merging<'_>, dead: &mut Self::Change);

    /// Returns true if both have the same facts under the same dots.
    #[doc(hidden)]
    fn same(&self, other: &Self, naming: &Translation<'_>) -> bool;

    /// Returns the wanted facts, as a change that adds them.
    #[doc(hidden)]
    fn export(&self, names: &Names, wanted: &Selection<'_>) -> Self::Change;

    /// Drops the facts that were removed elsewhere, and the places that this leaves empty.
    #[doc(hidden)]
    fn prune(&mut self, gone: &Selection<'_>);

    /// Combines and drops settled facts. No reading changes.
    #[doc(hidden)]
    fn settle(&mut self, settling: &Settling);

    /// Returns true if the events of the running transaction keep the rule for types that settle:
    /// see [`Settled`]. `settled` is the effect of settling in the type around this store. No key
    /// is compared.
    #[doc(hidden)]
    fn keeps_rule(change: &Self::Change, cx: &EditContext<'_>, settled: Settled) -> bool;

    /// Undoes the writes of the running transaction, and removes them from `change`.
    #[doc(hidden)]
    fn undo(&mut self, change: &mut Self::Change, cx: &EditContext<'_>);

    /// Returns a copy of the places that a change touches, as they were before it.
    #[doc(hidden)]
    fn before(&self, change: &Self::Change, earlier: &Earlier<'_>) -> Self;

    /// Notes in a change that is still to be applied which of its keys a reader sees now.
    #[doc(hidden)]
    fn note_presence(&self, _change: &mut Self::Change) {}

    /// Returns true if a reader saw something in the earlier one of two stores, which is whole.
    #[doc(hidden)]
    fn was_present(stores: Comparison<'_, Self>) -> bool {
        stores.earlier().is_present()
    }

    /// Drops the empty places that handles have left in this store and in `change`.
    #[doc(hidden)]
    fn tidy(&mut self, change: &mut Self::Change, cx: &EditContext<'_>);

    /// Adds the last transaction to the [inverse](reverting) of some transactions. The facts that
    /// it has killed move there from its change.
    #[doc(hidden)]
    fn capture(&self, change: &mut Self::Change, inverse: &mut Self::Change, capturing: Capturing<'_>);

    /// Returns an inverse that names a live fact of an event outside of `own`, if there is one.
    #[doc(hidden)]
    fn witness(&self, names: &Names, own: &Version) -> Option<Self::Change>;

    /// Returns an inverse that releases what undo logs have removed from trees and sequences before
    /// a day, so that settling can drop it.
    #[doc(hidden)]
    fn expired(&self, _names: &Names, _before: u32) -> Self::Change {
        Self::Change::default()
    }

    /// Undoes earlier transactions, by writes of the running one.
    #[doc(hidden)]
    fn revert(edit: &mut Self::Edit<'_>, inverse: Self::Change, reverting: &mut Reverting<'_>);
}
