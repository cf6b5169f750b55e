//! Transactions on causal states: all or nothing.
//!
//! ```text
//! open      handles write to the store and to the change; facts that they kill move into the change
//! undone    written facts are dropped, killed facts move back; no version has the dots, so the next transaction mints them.
//!           After a panic without comparing what was written: it may be what panics when it is compared
//! closed    the version gets the dots, killed facts are dropped, and the change is the delta
//! ```

use alloc::borrow::Cow;

use super::context::Context;
use super::edit::{Author, EditContext};
use super::unwinding::guarded;
use super::{
    ApplyError, Causal, Change, Delta, DotStore, EditError, Full, Handle, MAX_DEPTH, Root, Selection,
    Settled, Sweeps,
};
use crate::causality::{Names, ReplicaId, Version};

/// A transaction on a causal state.
struct Transaction<'a, S: DotStore> {
    author: &'a mut Author,
    store: &'a mut S,
    delta: &'a mut Delta<S>,
    cx: EditContext<'a>,
}

impl<S: DotStore> Transaction<'_, S> {
    /// Writes, and makes the delta. If that fails or is refused, the writes are undone.
    #[inline]
    fn run<R, E>(
        &mut self,
        write: impl FnOnce(&mut Handle<'_, S>) -> Result<R, E>,
        admit: impl FnOnce(&Delta<S>) -> bool,
    ) -> Result<R, EditError<E>> {
        let written = write(&mut self.store.edit(&mut self.delta.change, &self.cx));
        let error = match written {
            Err(error) => EditError::Failed(error),
            Ok(value) => {
                self.finish();
                // Few transactions leave facts in the places that they write to, so the others need
                // no check.
                if self.cx.leaves_any_facts() && self.is_stale() {
                    debug_assert!(
                        self.cx.has_used_token(),
                        "where settled facts are combined or dropped, an event kills all facts: see `kernel::Settled`"
                    );
                    EditError::Stale
                } else if self.is_too_deep() || !admit(self.delta) {
                    EditError::TooDeep
                } else {
                    return Ok(value);
                }
            }
        };
        self.undo();
        Err(error)
    }

    /// Converts the delta to the form in which it is sent. The transaction can still be undone.
    #[inline]
    fn finish(&mut self) {
        if let Some((first, last)) = self.cx.minted() {
            self.delta.events.insert_run(self.cx.replica(), first, last);
        }
        if let Some((events, horizon)) = self.cx.sweeping() {
            self.delta.sweeps.union(Sweeps::one(events, horizon));
        }
        // Handles that wrote nothing have left empty places, which would be sent.
        self.store.tidy(&mut self.delta.change, &self.cx);
    }

    /// Returns true if an event of a type that settles has left facts that it must kill.
    #[cold]
    fn is_stale(&self) -> bool {
        !S::keeps_rule(&self.delta.change, &self.cx, Settled::Kept)
    }

    fn is_too_deep(&self) -> bool {
        !S::Change::IS_FLAT && self.delta.change.depth() > MAX_DEPTH
    }

    /// Undoes the writes, place by place.
    fn undo(&mut self) {
        self.store.undo(&mut self.delta.change, &self.cx);
    }

    /// Undoes the writes after a panic, without comparing keys that are new.
    fn undo_after_panic(&mut self) {
        // A new key may panic whenever it is compared, so written facts are found by their events.
        // Then only places with killed facts are left, and their keys were in the state before.
        let mut written = Version::new();
        if let Some((first, last)) = self.cx.minted() {
            written.insert_run(self.cx.replica(), first, last);
        }
        self.store.prune(&Selection::of_undone(self.cx.names(), &written));
        self.delta.change.keep_lost();
        self.undo();
    }

    /// Returns the first and the last dot, and whether the delta holds killed facts.
    #[inline]
    fn close(self) -> (Option<(u64, u64)>, bool) {
        self.cx.put_down(self.author);
        (self.cx.minted(), self.cx.has_killed())
    }
}

/// A state with a name for its writer. The name is removed if nothing was ever written under it.
struct Named<'a, S> {
    state: &'a mut Causal<S>,
    replica: ReplicaId,
    slot: u32,
    is_new: bool,
}

impl<'a, S> Named<'a, S> {
    /// Names the writer; returns `None` if the state is full.
    #[inline]
    fn new(state: &'a mut Causal<S>, replica: ReplicaId) -> Option<Self> {
        let known = state.context.names.slot(replica);
        let slot = match known {
            Some(slot) => slot,
            // A state that is written to must be readable after it is saved.
            None if state.context.names.len() >= Names::FOR_SAVED as usize => return None,
            None => state.context.names.intern(replica)?,
        };
        Some(Named { state, replica, slot, is_new: known.is_none() })
    }
}

impl<S> Drop for Named<'_, S> {
    fn drop(&mut self) {
        if self.is_new && self.state.context.seen.last(self.replica) == 0 {
            self.state.context.names.give_back(self.replica);
        }
    }
}

impl<S: DotStore + 'static> Root for Causal<S> {
    #[inline]
    fn edit<R, E>(
        &mut self,
        author: &mut Author,
        delta: &mut Delta<S>,
        write: impl FnOnce(&mut Handle<'_, S>) -> Result<R, E>,
        admit: impl FnOnce(&Delta<S>) -> bool,
    ) -> Result<R, EditError<E>> {
        // Dots in `ahead` count, too. They were used by events that this state has never seen or
        // has forgotten.
        let first = self.context.last_of(author.replica()) + 1;
        let named = Named::new(self, author.replica()).ok_or(EditError::Full)?;
        let Causal { context: Context { names, seen, horizon, .. }, store } = &mut *named.state;
        let horizon = Some(&*horizon).filter(|horizon| !horizon.is_empty());
        let cx = EditContext::new(author, names, (seen, horizon), named.slot, first);
        let mut transaction = Transaction { author, store, delta, cx };
        let run = |transaction: &mut Transaction<'_, S>| transaction.run(write, admit);
        let value = guarded(&mut transaction, run, Transaction::undo_after_panic)?;
        let (minted, has_killed) = transaction.close();
        if let Some((first, last)) = minted {
            seen.insert_run(author.replica(), first, last);
        }
        if has_killed && !author.keeps_lost {
            // Dropping a value may panic. Then this stays true, because no delta has the events.
            author.is_unreported = true;
            delta.change.forget();
            author.is_unreported = false;
        }
        Ok(value)
    }

    fn version(&self) -> &Version {
        self.version()
    }

    fn try_apply(&mut self, delta: Delta<S>) -> Result<bool, ApplyError> {
        self.try_apply(delta)
    }

    fn try_join(&mut self, other: Cow<'_, Self>) -> Result<bool, Full> {
        self.try_join(other)
    }

    fn settle(&mut self, stable: &Version) -> bool {
        self.settle(stable)
    }

    #[inline]
    fn last_of(&self, replica: ReplicaId) -> u64 {
        self.context.last_of(replica)
    }

    fn work(&self) -> u64 {
        self.context.work
    }

    fn has_room(&self) -> bool {
        self.context.names.len() < Names::FOR_OTHERS as usize
    }
}
