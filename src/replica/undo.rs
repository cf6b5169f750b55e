//! Undo and redo, for each user.
//!
//! ```text
//! edit    its inverse goes to to_undo; to_redo is emptied
//! undo    the last inverse of to_undo is written; the inverse of these writes goes to to_redo
//! redo    the last inverse of to_redo is written; the inverse of these writes goes to to_undo
//! ```
//!
//! A fact that is put back gets a new event, while other inverses still name the old one.
//! `successors` leads from old events to new ones.

mod saved;
#[cfg(test)]
mod tests;

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use crate::causality::Version;
use crate::kernel::edit::system_time;
use crate::kernel::reverting::{DAY_MILLIS, Inverse, UNDO_DAYS};
use crate::kernel::{Change, Commit, Delta, DotStore, EditError, Handle, Reverting, Successors};
use crate::lattice::Lattice;
use crate::replica::Replica;

/// The latest edits of one user, to undo and redo them.
///
/// Only edits that are made through the log can be undone: those of this user, and not the edits of
/// other users or of the application itself. An undo consists of ordinary writes, which other
/// replicas apply like any others.
///
/// ```
/// use rejoin::{LwwRegister, Replica, Text, UndoLog, record};
///
/// record! {
///     struct Note {
///         title: LwwRegister<&'static str>,
///         text: Text,
///     }
/// }
///
/// let mut note = Replica::<Note>::new();
/// let mut undo = UndoLog::new();
/// undo.edit(&mut note, |note| note.title.set("Tea"));
/// undo.barrier(); // otherwise, edits within half a second are undone together
/// undo.edit(&mut note, |note| note.text.push("Boil water."));
///
/// // Another user writes, too.
/// let mut other = note.fork();
/// note.apply(other.edit(|note| note.text.push(" Wait.")).delta);
///
/// undo.undo(&mut note);
/// assert_eq!(note.text, " Wait.");
/// undo.undo(&mut note);
/// assert_eq!(note.title.get(), None);
///
/// undo.redo(&mut note);
/// undo.redo(&mut note);
/// assert_eq!(note.text, "Boil water. Wait.");
/// assert_eq!(note.title.get(), Some(&"Tea"));
/// ```
///
/// # When others have written since
///
/// An undo removes only what the user has written, and brings nothing back where others have
/// written later. The [guide](crate::guide::undo) explains the rules.
///
/// | the user | others | after the undo |
/// |---|---|---|
/// | replaces `x` by `y` | replace `y` by `z` | `z`, and the place counts as [blocked](Undone::blocked) |
/// | replaces `x` by `y` | replace `x` by `z`, at the same time | `z` |
/// | inserts a member | insert it, too | it stays, as theirs |
/// | removes a map entry | write to one of its fields | the whole entry, with their write |
/// | writes to a map entry | remove the entry | no such entry |
/// | creates a map entry | write to one of its fields | the whole entry, with their write |
/// | adds 5 | add 1 | 1 |
/// | types words | insert or remove characters within them | only theirs |
/// | removes words | insert characters within them | the words, with these characters |
/// | moves an item | move it again | the item, in their place |
///
/// # Cost
///
/// An edit through the log costs as much as without, and `O(log n)` for each place that it changes.
/// Replaced facts move into the log, and are not copied. An undo costs as much as the edits that
/// it undoes. In memory, the log has what they have replaced, and some 100 bytes for each place.
///
/// The first edit through a log, and then one a day, walks through the data in `O(n)`. It releases
/// what was removed more than 30 days ago: the nodes of [trees](crate::MovableTree), and the
/// tombstones of characters.
///
/// # Not for
///
/// Plain lattices, whose values only grow. Undoing the edits of other users: return to an earlier
/// state by edits of your own.
pub struct UndoLog<S: DotStore> {
    /// The latest one comes last.
    to_undo: VecDeque<Inverse<S>>,
    to_redo: Vec<Inverse<S>>,
    successors: Successors,
    /// The size of `successors` at which it is cleaned.
    max_successors: usize,
    config: Config,
    /// The time of the last edit, unless the next one is undone apart from it.
    last_edit: Option<u64>,
    /// The day of the last edit, from the Unix epoch.
    day: u32,
    /// True if that edit has read the system's clock. Then an undo does so, too.
    has_system_time: bool,
    /// True if the expired removals were released on that day.
    has_expired: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Config {
    window: u64,
    limit: usize,
    goes_over_others: bool,
}

/// The outcome of an undo or a redo.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Undone<D> {
    /// The delta for the other replicas. Links send it by themselves.
    pub delta: D,
    /// The number of places that stay as they are, because others have written there since.
    pub blocked: usize,
}

impl<S: DotStore + 'static> UndoLog<S> {
    /// Creates an empty log. Edits that follow one another within 500 ms are undone together, and
    /// the last 100 of these steps can be undone.
    pub fn new() -> Self {
        UndoLog {
            to_undo: VecDeque::new(),
            to_redo: Vec::new(),
            successors: Successors::default(),
            max_successors: MAX_SUCCESSORS,
            config: Config { window: 500, limit: 100, goes_over_others: false },
            last_edit: None,
            day: 0,
            has_system_time: false,
            has_expired: false,
        }
    }

    /// Sets the time in milliseconds within which an edit must follow the one before, so that both
    /// are undone together.
    #[must_use]
    pub fn with_window(mut self, millis: u64) -> Self {
        self.config.window = millis;
        self
    }

    /// Sets the number of steps that can be undone.
    #[must_use]
    pub fn with_limit(mut self, steps: usize) -> Self {
        self.config.limit = steps;
        self
    }

    /// Lets an undo replace values of registers that others have written later, as drawing
    /// programs do. Writes that have not arrived yet still win.
    ///
    /// ```
    /// use rejoin::{LwwRegister, Replica, UndoLog};
    ///
    /// let mut color = Replica::<LwwRegister<&str>>::new();
    /// let mut undo = UndoLog::new().undo_over_others();
    /// color.edit(|color| color.set("red"));
    /// undo.edit(&mut color, |color| color.set("green"));
    /// let mut other = color.fork();
    /// color.apply(other.edit(|color| color.set("blue")).delta);
    ///
    /// undo.undo(&mut color);
    /// assert_eq!(color.get(), Some(&"red"));
    /// undo.redo(&mut color);
    /// assert_eq!(color.get(), Some(&"blue")); // the value that the undo has replaced
    /// ```
    #[must_use]
    pub fn undo_over_others(mut self) -> Self {
        self.config.goes_over_others = true;
        self
    }

    /// Runs a transaction that can be undone, at the system's time: see
    /// [`Replica::edit`](crate::Replica::edit).
    ///
    /// # Panics
    ///
    /// As [`edit_at`](Self::edit_at).
    #[cfg(feature = "std")]
    pub fn edit<R>(
        &mut self,
        replica: &mut Replica<S>,
        write: impl FnOnce(&mut Handle<'_, S>) -> R,
    ) -> Commit<R, Delta<S>> {
        let write = |edit: &mut Handle<'_, S>| Ok::<R, !>(write(edit));
        self.try_edit(replica, write).unwrap_or_else(EditError::raise)
    }

    /// Runs a transaction that may fail, and that can be undone, at the system's time: see
    /// [`Replica::try_edit`](crate::Replica::try_edit).
    ///
    /// # Errors
    ///
    /// As [`try_edit_at`](Self::try_edit_at): all or nothing.
    #[cfg(feature = "std")]
    pub fn try_edit<R, E>(
        &mut self,
        replica: &mut Replica<S>,
        write: impl FnOnce(&mut Handle<'_, S>) -> Result<R, E>,
    ) -> Result<Commit<R, Delta<S>>, EditError<E>> {
        let result = self.try_edit_at(replica, system_time(), write);
        self.has_system_time = true;
        result
    }

    /// Runs a transaction that can be undone, at the given time, in milliseconds since the Unix
    /// epoch: see [`Replica::edit_at`](crate::Replica::edit_at).
    ///
    /// # Panics
    ///
    /// As [`Replica::edit_at`](crate::Replica::edit_at).
    pub fn edit_at<R>(
        &mut self,
        replica: &mut Replica<S>,
        now: u64,
        write: impl FnOnce(&mut Handle<'_, S>) -> R,
    ) -> Commit<R, Delta<S>> {
        let write = |edit: &mut Handle<'_, S>| Ok::<R, !>(write(edit));
        self.try_edit_at(replica, now, write).unwrap_or_else(EditError::raise)
    }

    /// Runs a transaction that may fail, and that can be undone, at the given time, in milliseconds
    /// since the Unix epoch: see [`Replica::try_edit_at`](crate::Replica::try_edit_at).
    ///
    /// # Errors
    ///
    /// As [`Replica::try_edit_at`](crate::Replica::try_edit_at). Nothing is written, and the log is
    /// as before.
    pub fn try_edit_at<R, E>(
        &mut self,
        replica: &mut Replica<S>,
        now: u64,
        write: impl FnOnce(&mut Handle<'_, S>) -> Result<R, E>,
    ) -> Result<Commit<R, Delta<S>>, EditError<E>> {
        let day = day_of(now);
        self.has_system_time = false;
        let mut commit = replica.transact(Some(now), Some(day), write)?;
        // An edit that changes nothing is not a step, and does not end the possibility to redo.
        if commit.delta.is_empty() {
            return Ok(commit);
        }
        let is_within = |last: u64| now.saturating_sub(last) <= self.config.window;
        let same = if self.last_edit.is_some_and(is_within) { self.to_undo.pop_back() } else { None };
        // If a key panics when it is compared, these edits cannot be undone.
        let mut inverse = same.unwrap_or_default();
        replica.state().capture(&mut commit.delta, &mut inverse);
        self.to_redo.clear();
        self.last_edit = Some(now);
        self.to_undo.push_back(inverse);
        while self.to_undo.len() > self.config.limit {
            self.to_undo.pop_front();
        }
        if !self.has_expired || day != self.day {
            (self.day, self.has_expired) = (day, true);
            commit.delta.join(Self::expire(replica, day.saturating_sub(UNDO_DAYS)));
        }
        Ok(commit)
    }

    /// Releases what was removed from trees and sequences before a day, so that settling drops it.
    /// The expiry is an event, because replicas must agree whether an undo has come in time.
    fn expire(replica: &mut Replica<S>, before: u32) -> Delta<S> {
        let state = replica.state();
        let (inverse, successors) = (S::expired(state, state.names(), before), Successors::default());
        if inverse.is_empty() {
            return Delta::default();
        }
        let write = |edit: &mut Handle<'_, S>| {
            S::revert(edit, inverse, &mut Reverting::new(Version::EMPTY, &successors, false));
            Ok::<(), !>(())
        };
        replica.transact(None, None, write).map_or_default(|commit| commit.delta)
    }

    /// Ends a step: the next edit is undone apart from those before.
    pub fn barrier(&mut self) {
        self.last_edit = None;
    }

    /// Undoes the last step. Returns `None` if there is none.
    ///
    /// # Panics
    ///
    /// If the state names about a million replicas and has no room for this one.
    pub fn undo(&mut self, replica: &mut Replica<S>) -> Option<Undone<Delta<S>>> {
        self.undo_at(replica, 0)
    }

    /// Undoes one step and leaves the later ones. 0 is the last one, 1 the one before. Returns
    /// `None` if there is none.
    ///
    /// Places to which the user has written again since count as blocked.
    ///
    /// ```
    /// use rejoin::{OrSet, Replica, UndoLog};
    ///
    /// let mut cart = Replica::<OrSet<&str>>::new();
    /// let mut undo = UndoLog::new().with_window(0);
    /// for (now, item) in (1..).zip(["tea", "milk", "bread"]) {
    ///     undo.edit_at(&mut cart, now, |cart| cart.insert(item));
    /// }
    /// undo.undo_at(&mut cart, 1);
    /// assert!(cart.iter().eq(&["bread", "tea"]));
    /// ```
    ///
    /// # Panics
    ///
    /// As [`undo`](Self::undo).
    pub fn undo_at(&mut self, replica: &mut Replica<S>, step: usize) -> Option<Undone<Delta<S>>> {
        let at = self.to_undo.len().checked_sub(step.checked_add(1)?)?;
        let inverse = self.to_undo.remove(at)?;
        let (undone, inverse) = self.revert(replica, inverse);
        // Without an inverse, the undo has written nothing, and there is nothing to redo.
        self.to_redo.extend(inverse);
        Some(undone)
    }

    /// Redoes the last step that was undone, unless there were edits since. Returns `None` if there
    /// is nothing to redo.
    ///
    /// # Panics
    ///
    /// As [`undo`](Self::undo).
    pub fn redo(&mut self, replica: &mut Replica<S>) -> Option<Undone<Delta<S>>> {
        let inverse = self.to_redo.pop()?;
        let (undone, inverse) = self.revert(replica, inverse);
        self.to_undo.extend(inverse);
        Some(undone)
    }

    /// Returns true if there is a step to undo.
    pub fn can_undo(&self) -> bool {
        !self.to_undo.is_empty()
    }

    /// Returns true if there is a step to redo.
    pub fn can_redo(&self) -> bool {
        !self.to_redo.is_empty()
    }

    /// Undoes a step. Returns the inverse of that, if anything was written.
    fn revert(
        &mut self,
        replica: &mut Replica<S>,
        inverse: Inverse<S>,
    ) -> (Undone<Delta<S>>, Option<Inverse<S>>) {
        // The next edit is a step of its own, however soon it comes.
        self.last_edit = None;
        let Inverse { events, change } = inverse;
        let mut reverting = Reverting::new(&events, &self.successors, self.config.goes_over_others);
        let write = |edit: &mut Handle<'_, S>| {
            S::revert(edit, change, &mut reverting);
            Ok::<(), !>(())
        };
        // Values return with their former times, so only the hold of deleted elements needs one.
        let day = if self.has_system_time { day_of(system_time()) } else { self.day };
        let mut delta = replica.transact(None, Some(day), write).unwrap_or_else(EditError::raise).delta;
        let Reverting { put_back, blocked, .. } = reverting;
        let mut inverse = Inverse::default();
        replica.state().capture(&mut delta, &mut inverse);
        self.successors.extend(put_back);
        let inverse = (!delta.is_empty()).then_some(inverse);
        // Each undo and redo adds successors. Without this, going back and forth would take more
        // and more memory.
        if self.successors.runs.len() > self.max_successors {
            self.successors = self.successors.for_inverses(self.inverses().chain(&inverse));
            // The search visits all steps, so the more steps there are, the less often it runs.
            let least = MAX_SUCCESSORS.max(self.inverses().count());
            self.max_successors = least.max(2 * self.successors.runs.len());
        }
        (Undone { delta, blocked }, inverse)
    }

    fn inverses(&self) -> impl Iterator<Item = &Inverse<S>> {
        self.to_undo.iter().chain(&self.to_redo)
    }
}

fn day_of(millis: u64) -> u32 {
    u32::try_from(millis / DAY_MILLIS).unwrap_or(u32::MAX)
}

/// The number of facts that were put back before the log looks for those that it can forget.
const MAX_SUCCESSORS: usize = if cfg!(test) { 4 } else { 1_024 };

impl<S: DotStore + 'static> Default for UndoLog<S> {
    fn default() -> Self {
        UndoLog::new()
    }
}

impl<S: DotStore> fmt::Debug for UndoLog<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UndoLog")
            .field("to_undo", &self.to_undo.len())
            .field("to_redo", &self.to_redo.len())
            .finish_non_exhaustive()
    }
}
