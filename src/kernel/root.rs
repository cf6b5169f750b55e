//! The traits of data and of its state, through which a replica works with causal types and plain
//! lattices alike.

use alloc::borrow::Cow;
use core::ops::Deref;

use super::{ApplyError, Author, Causal, DotStore, EditError, Editable, Full, Handle};
use crate::causality::{ReplicaId, Version};
use crate::lattice::{Crdt, Lattice};

/// Data that a [`Replica`](crate::Replica) can hold.
///
/// Every [`DotStore`] is such data: the types of this crate and every [`record!`](crate::record). Its
/// state is a [`Causal`]. Plain lattices such as [`GCounter`](crate::GCounter) are such data too.
/// For a [`Plain`](super::Plain) type `Peak` of your own, write
/// `impl Data for Peak { type State = Versioned<Peak>; }`: see
/// [the guide](crate::guide::your_own_type).
#[diagnostic::on_unimplemented(
    message = "a `Replica` cannot hold `{Self}`",
    label = "expected a causal type, such as `OrSet` or a `record!`, or a plain lattice, such as `GCounter`",
    note = "for a plain value, write `LwwRegister<{Self}>`, in which the latest write wins",
    note = "for causal types by key, write `Map` instead of `BTreeMap`",
    note = "members of sets, keys, greatest and least values are `Ord + Clone`; floats are not, so write `Total<f64>`"
)]
pub trait Data: Editable + 'static {
    /// The data with its version: what is saved, sent and compared as a whole.
    type State: Root<Target = Self>;
}

impl<S: DotStore + 'static> Data for S {
    type State = Causal<S>;
}

/// The delta of some data: a [`Delta<S>`](super::Delta) for a [`DotStore`].
pub type DeltaOf<D> = <<D as Data>::State as Crdt>::Delta;

/// A state that a [`Replica`](crate::Replica) can write to: a [`Causal`], or a plain value that is
/// [`Versioned`](crate::kernel::Versioned). It dereferences to its data.
pub trait Root: Crdt<Delta: Events> + Deref<Target: Editable> + Clone + 'static {
    /// Runs `write` as one transaction, and records it in `delta`, which is empty. `admit` sees the
    /// delta before the transaction takes effect, and returns false to refuse one that nests too deep.
    ///
    /// A transaction that fails, panics or is refused is undone: the state is as before, and no dot
    /// is used up.
    ///
    /// It is undone even if a key panics whenever it is compared.
    ///
    /// # Errors
    ///
    /// [`EditError`]; the state is as before, and the delta must not be used.
    #[doc(hidden)]
    fn edit<R, E>(
        &mut self,
        author: &mut Author,
        delta: &mut Self::Delta,
        write: impl FnOnce(&mut Handle<'_, Self::Target>) -> Result<R, E>,
        admit: impl FnOnce(&Self::Delta) -> bool,
    ) -> Result<R, EditError<E>>;

    /// Returns the events of this state.
    fn version(&self) -> &Version;

    /// Applies a delta, or refuses it as a whole.
    ///
    /// # Errors
    ///
    /// [`ApplyError`]; nothing has changed.
    fn try_apply(&mut self, delta: Self::Delta) -> Result<bool, ApplyError>;

    /// Joins with a state, or refuses it as a whole.
    ///
    /// # Errors
    ///
    /// [`Full`] if the state has no room for the replica ids of both; nothing has changed.
    fn try_join(&mut self, other: Cow<'_, Self>) -> Result<bool, Full>;

    /// Settles stable events: see [`Causal::settle`]. Returns true if anything was settled.
    fn settle(&mut self, stable: &Version) -> bool {
        // A plain lattice has no facts that could be settled.
        let _ = stable;
        false
    }

    /// Returns the greatest counter of a dot of `replica` that is known here.
    #[doc(hidden)]
    fn last_of(&self, replica: ReplicaId) -> u64 {
        self.version().last(replica)
    }

    /// Returns true if this state, and a peer with the same names, has room for another replica id.
    #[doc(hidden)]
    fn has_room(&self) -> bool {
        true
    }

    /// Returns a counter of the steps that applying deltas has taken beyond their sizes: moves in
    /// trees that were undone and done again, and nodes that were visited.
    #[doc(hidden)]
    fn work(&self) -> u64 {
        0
    }
}

/// A delta that lists its events.
pub trait Events: Lattice + Clone {
    /// Returns the events of the delta.
    fn events(&self) -> &Version;

    /// Returns the part of the delta for a replica at version `seen`. Its version has no events of
    /// `seen`, even if the change cannot be split and has more.
    fn without(&self, seen: &Version) -> Self;
}

/// The outcome of a transaction.
///
/// ```
/// use rejoin::{Commit, OrSet, Replica};
///
/// let mut phone = Replica::<OrSet<&str>>::new();
/// let Commit { value, delta } = phone.edit(|cart| cart.insert("tea"));
/// assert!(value); // it was not there before
///
/// let mut laptop = Replica::<OrSet<&str>>::new();
/// laptop.apply(delta);
/// assert!(laptop.contains("tea"));
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Commit<R, D> {
    /// The value that the closure has returned.
    pub value: R,
    /// The delta for the other replicas. Links send it by themselves.
    pub delta: D,
}

impl<R, D: Events> Commit<R, D> {
    /// Returns the events of the transaction, a token for [`Replica::has`](crate::Replica::has).
    pub fn events(&self) -> &Version {
        self.delta.events()
    }
}
