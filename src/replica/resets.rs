//! Resets that do not name each increment, for replicas with causal delivery.

use super::Replica;
use crate::kernel::Data;

impl<D: Data> Replica<D> {
    /// Lets the reset or removal of a [`Counter`](crate::Counter) with more than `max_named` increments
    /// [sweep](crate::kernel::Sweep) them, instead of naming each in its delta. The result is the same, but
    /// the delta has some bytes for each writer, and replicas free the increments in blocks. That matters while
    /// an absent replica keeps a hot counter from being [settled](Self::settle).
    ///
    /// Such a delta needs causal delivery, which [links](crate::sync) provide. A replica that lacks an earlier
    /// event of a writer of that counter [refuses](crate::ApplyError::Behind) it, and [`apply`](Self::apply)
    /// panics. So the default is `usize::MAX`. A transaction that an [undo log](super::UndoLog) follows names all.
    ///
    /// ```
    /// use rejoin::{ApplyError, Codec, Counter, Replica};
    ///
    /// let mut visits = Replica::<Counter>::new();
    /// visits.sweep_resets_beyond(100);
    /// let mut behind = visits.fork();
    /// (0..10_000).for_each(|_| _ = visits.edit(|visits| visits.add(1)));
    /// let mut other = visits.fork();
    /// other.edit(|visits| visits.add(7));
    ///
    /// let reset = visits.edit(|visits| visits.reset()).delta;
    /// assert!(reset.encode().len() < 100);
    /// assert_eq!(behind.try_apply(reset.clone()), Err(ApplyError::Behind));
    /// other.apply(reset);
    /// assert_eq!(other.get(), 7);
    /// ```
    pub fn sweep_resets_beyond(&mut self, max_named: usize) {
        self.writer.author.max_named = max_named;
    }
}
