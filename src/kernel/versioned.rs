//! Plain values with a version.

use alloc::borrow::Cow;
use core::ops::Deref;

use super::unwinding::guarded;
use super::{ApplyError, Author, Draft, EditContext, EditError, Events, Full, Handle, Plain, Root};
use crate::causality::{Dot, ReplicaId, Version};
use crate::lattice::{Crdt, Lattice};

/// A plain lattice with the version that names its state. A [`Replica`](crate::Replica) of a plain
/// lattice holds this.
///
/// A plain lattice does not record its events. The version shows which ones a peer lacks.
///
/// ```
/// use rejoin::kernel::Versioned;
/// use rejoin::{GCounter, Replica};
///
/// let mut likes = Replica::<GCounter>::new();
/// likes.try_edit(|likes| likes.increment(1))?;
/// let state: &Versioned<GCounter> = likes.state();
/// assert_eq!((state.get(), state.version().dot_count()), (1, 1));
/// # Ok::<(), rejoin::EditError<rejoin::Overflow>>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct Versioned<T> {
    pub(crate) version: Version,
    pub(crate) value: T,
}

/// The change of some transactions on a [`Versioned`] value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct VersionedDelta<T> {
    pub(crate) events: Version,
    pub(crate) change: T,
}

impl<T> Versioned<T> {
    /// Gives a version to a value that has none, such as one that was saved without it: the value
    /// becomes the only event of `by`, an id that no replica may use.
    ///
    /// ```
    /// use rejoin::kernel::Versioned;
    /// use rejoin::{GCounter, Replica, ReplicaId};
    ///
    /// let mut saved = GCounter::new();
    /// saved.increment(ReplicaId::random(), 7)?;
    /// let likes = Replica::over(Versioned::new(saved, ReplicaId::random()));
    /// assert_eq!(likes.get(), 7);
    /// # Ok::<(), rejoin::Overflow>(())
    /// ```
    pub fn new(value: T, by: ReplicaId) -> Self {
        Versioned { version: Version::of_one(Dot::trusted(by, 1)), value }
    }

    /// Returns the events of this state.
    pub fn version(&self) -> &Version {
        &self.version
    }
}

impl<T> VersionedDelta<T> {
    /// Returns its events.
    pub fn events(&self) -> &Version {
        &self.events
    }

    /// Returns true if it has no events, so it need not be sent.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns its value: the part of the state that has changed.
    pub fn change(&self) -> &T {
        &self.change
    }
}

impl<T> Deref for Versioned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Lattice> Lattice for Versioned<T> {
    fn join(&mut self, other: Self) -> bool {
        // A version names a value, so a covered version has nothing new.
        !self.version.covers(&other.version) && {
            self.value.join(other.value);
            self.version.join(other.version)
        }
    }
}

impl<T: Lattice> Crdt for Versioned<T> {
    type Delta = VersionedDelta<T>;

    fn apply(&mut self, delta: Self::Delta) -> bool {
        !self.version.covers(&delta.events) && {
            // A covered delta has nothing new: see `join`.
            self.value.join(delta.change);
            self.version.join(delta.events)
        }
    }
}

impl<T: Lattice> Lattice for VersionedDelta<T> {
    fn join(&mut self, other: Self) -> bool {
        self.change.join(other.change);
        self.events.join(other.events)
    }
}

impl<T: Lattice + Clone> Events for VersionedDelta<T> {
    fn events(&self) -> &Version {
        &self.events
    }

    fn without(&self, seen: &Version) -> Self {
        let events = self.events.difference(seen);
        // The change cannot be split. Applying a known part again is harmless.
        if events.is_empty() {
            VersionedDelta::default()
        } else {
            VersionedDelta { events, change: self.change.clone() }
        }
    }
}

/// A transaction on a plain value.
struct Transaction<'a, T: Plain> {
    state: &'a mut Versioned<T>,
    draft: T::Change,
    /// The delta, once it was taken out of the draft.
    delta: Option<VersionedDelta<T>>,
    cx: EditContext<'a>,
    author: &'a mut Author,
}

impl<T: Plain> Transaction<'_, T> {
    /// Writes, and makes the delta. If that fails or is refused, the writes are undone.
    fn run<R, E>(
        &mut self,
        write: impl FnOnce(&mut Handle<'_, T>) -> Result<R, E>,
        admit: impl FnOnce(&VersionedDelta<T>) -> bool,
    ) -> Result<R, EditError<E>> {
        let written = write(&mut self.state.value.edit(&mut self.draft, &self.cx));
        let error = match written {
            Ok(value) if admit(self.finish()) => return Ok(value),
            Ok(_) => EditError::TooDeep,
            Err(error) => EditError::Failed(error),
        };
        self.undo();
        Err(error)
    }

    /// Takes the delta out of the draft. A transaction that changes nothing has no event.
    fn finish(&mut self) -> &VersionedDelta<T> {
        // `outline` may panic, because it clones keys. The draft is still complete then, and
        // undone.
        let replica = self.cx.replica();
        let outline = VersionedDelta { events: Version::new(), change: self.draft.outline() };
        let delta = self.delta.insert(outline);
        self.draft.swap(&mut delta.change);
        if delta.change != T::default() {
            // A transaction is one event, however many parts it has written.
            let next = self.state.version.last(replica) + 1;
            delta.events.insert(Dot::trusted(replica, next));
        }
        delta
    }

    fn undo(&mut self) {
        // `finish` has taken the delta out of the draft, which needs it to undo the writes.
        if let Some(mut delta) = self.delta.take() {
            self.draft.swap(&mut delta.change);
        }
        self.draft.undo(&mut self.state.value);
    }

    /// Lets the writes take effect, and drops the data for undoing them.
    fn close(&mut self) {
        if let Some(delta) = &self.delta {
            self.state.version.union(&delta.events);
        }
        self.cx.put_down(self.author);
        // Dropping a value may panic. Then this stays true, because no delta has the events.
        self.author.is_unreported = true;
        self.draft = T::Change::default();
        self.author.is_unreported = false;
    }
}

impl<T: Plain + 'static> Root for Versioned<T> {
    fn edit<R, E>(
        &mut self,
        author: &mut Author,
        delta: &mut Self::Delta,
        write: impl FnOnce(&mut Handle<'_, T>) -> Result<R, E>,
        admit: impl FnOnce(&Self::Delta) -> bool,
    ) -> Result<R, EditError<E>> {
        let (draft, cx) = (T::Change::default(), EditContext::plain(author));
        let mut transaction = Transaction { state: self, draft, delta: None, cx, author };
        let run = |transaction: &mut Transaction<'_, T>| transaction.run(write, admit);
        let value = guarded(&mut transaction, run, Transaction::undo)?;
        transaction.close();
        *delta = transaction.delta.take().unwrap_or_default();
        Ok(value)
    }

    fn version(&self) -> &Version {
        &self.version
    }

    fn try_apply(&mut self, delta: Self::Delta) -> Result<bool, ApplyError> {
        // A plain lattice settles nothing, so no delta depends on events that are missing here.
        Ok(self.apply(delta))
    }

    fn try_join(&mut self, other: Cow<'_, Self>) -> Result<bool, Full> {
        // A plain lattice has no table of names that could be full.
        Ok(self.join(other.into_owned()))
    }
}
