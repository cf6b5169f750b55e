//! Watchers: the differences between the readings of a replica, in order.
//!
//! ```text
//! updates   first                                 end
//!           [ diff | diff | diff | diff | diff ]           shared by all watchers of a replica
//! watchers         ^ next of one         ^ next of another
//! ```

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::any::Any;
use core::fmt;
use core::marker::PhantomData;
use core::sync::atomic::{AtomicUsize, Ordering};

use super::Replica;
use crate::causality::Version;
use crate::kernel::observe::{Diff, Observe};
use crate::kernel::{ApplyError, Causal, Change, Delta, Full, Rest, Root, guarded};

/// The maximum number of updates that are kept for watchers.
const MAX_UPDATES: usize = 10_000;
/// The maximum number of bytes of the deltas of these updates, as they are sent.
const MAX_BYTES: usize = 16 << 20;
/// The size that a joined or compared state counts for. That of its difference is unknown; with
/// this guess, at most four are kept.
const STATE_BYTES: usize = MAX_BYTES / 4;

/// A cursor over the changes of a [`Replica`], to bring what an application shows up to date.
///
/// ```
/// use rejoin::observe::Update;
/// use rejoin::{LwwRegister, OrSet, Replica, record};
///
/// record! {
///     #[derive(Observe)]
///     struct Card {
///         title: LwwRegister<String>,
///         tags: OrSet<String>,
///     }
/// }
///
/// let mut ada = Replica::<Card>::new();
/// let mut ben = ada.fork();
/// let mut watcher = ada.watch();
///
/// ada.apply(ben.edit(|card| card.title.set("Ship it".into())).delta);
///
/// while let Some(update) = watcher.poll(&ada) {
///     match update {
///         Update::Change { diff, .. } => {
///             let title = diff.title.expect("the title has changed");
///             assert_eq!((title.before, title.after), (None, Some("Ship it".into())));
///             assert!(diff.tags.added.is_empty());
///         }
///         Update::State => unreachable!("draw everything again"),
///     }
/// }
/// ```
///
/// Each transaction and each applied delta is one update, and so is each joined state. Those after
/// which everything reads as before are left out. There are no callbacks, so an application can
/// read and write while it handles an update. [`Replica::on_change`] wakes it up.
///
/// # Cost
///
/// Nothing without watchers. Otherwise a change costs `O(log n)` for each place that it
/// touches, and a joined state `O(n)`. Updates are kept until all watchers have returned them: at
/// most 10,000, of deltas that take 16 MiB.
pub struct Watcher<D> {
    /// The number of the next update, which the replica reads to drop those before it.
    next: Arc<AtomicUsize>,
    data: PhantomData<fn() -> D>,
}

impl<D> fmt::Debug for Watcher<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("next", &self.next).finish()
    }
}

/// An update from a [`Watcher`]. `D` is the [`Diff`] of the data.
#[derive(Clone, Debug, PartialEq)]
pub enum Update<D> {
    /// A change.
    Change {
        /// True if this replica has written it.
        is_local: bool,
        /// The events of the change. Their ids are those of the replicas that have written it.
        events: Version,
        /// The differences from the reading before.
        diff: D,
    },
    /// More changes than are kept for watchers. Read the data again; later updates continue from
    /// there.
    State,
}

impl<D: Observe> Watcher<D> {
    /// Returns the next change; `None` if there is none yet.
    ///
    /// # Panics
    ///
    /// If the watcher belongs to another replica.
    pub fn poll(&mut self, replica: &Replica<D>) -> Option<Update<Diff<D>>> {
        let updates = (replica.observer.as_deref()? as &dyn Any).downcast_ref::<Updates<D>>()?;
        let is_mine = updates.watchers.iter().any(|watcher| watcher.as_ptr() == Arc::as_ptr(&self.next));
        assert!(is_mine, "this watcher belongs to another replica");
        let next = self.next.load(Ordering::Relaxed);
        // The watcher's next update was dropped.
        let Some(at) = next.checked_sub(updates.first) else {
            self.next.store(updates.end(), Ordering::Relaxed);
            return Some(Update::State);
        };
        let (_, update) = updates.kept.get(at)?;
        self.next.store(next + 1, Ordering::Relaxed);
        Some(update.clone())
    }
}

/// The latest updates, for the watchers of a replica.
struct Updates<D: Observe> {
    /// Each with its size.
    kept: VecDeque<(usize, Update<Diff<D>>)>,
    /// The number of the first one.
    first: usize,
    bytes: usize,
    /// The number of the next update of each watcher.
    watchers: Vec<Weak<AtomicUsize>>,
}

/// Records the changes of a state for watchers. It is a trait so that replicas can hold data that
/// cannot be watched.
pub(crate) trait Observer<T: Root>: Any + Send + Sync {
    fn has_watchers(&self) -> bool;

    /// Records a transaction. Its delta still has the facts that it has killed, and loses them here
    /// unless `keeps_lost` is true. `size` is that of the encoded delta.
    fn written(&mut self, state: &T, delta: &mut T::Delta, size: usize, keeps_lost: bool);

    /// Applies a delta, which takes `size` bytes when it is encoded, and records the difference.
    fn apply(&mut self, state: &mut T, delta: T::Delta, size: usize) -> Result<bool, ApplyError>;

    /// Completes a state by the result of a reconciliation, and records the difference.
    fn complete(&mut self, state: &mut T, rest: Rest<T::Delta>) -> Result<(), Full>;

    /// Changes a state by `work` in any place, and records the difference.
    fn observe(&mut self, state: &mut T, work: &mut dyn FnMut(&mut T));
}

impl<D: Observe> Updates<D> {
    fn end(&self) -> usize {
        self.first + self.kept.len()
    }

    fn drop_first(&mut self) {
        if let Some((size, _)) = self.kept.pop_front() {
            self.bytes -= size;
            self.first += 1;
        }
    }

    fn push(&mut self, is_local: bool, events: Version, diff: Diff<D>, size: usize) {
        // Some events change nothing that can be read, such as writing the same value again.
        if diff == Diff::<D>::default() {
            return;
        }
        self.watchers.retain(|watcher| watcher.strong_count() > 0);
        let next = self.watchers.iter().filter_map(Weak::upgrade).map(|next| next.load(Ordering::Relaxed));
        let first_wanted = next.min().unwrap_or(usize::MAX);
        while !self.kept.is_empty() && self.first < first_wanted {
            self.drop_first();
        }
        self.bytes += size;
        self.kept.push_back((size, Update::Change { is_local, events, diff }));
        // A watcher that is never polled must not fill the memory.
        while self.kept.len() > MAX_UPDATES || self.bytes > MAX_BYTES && self.kept.len() > 1 {
            self.drop_first();
        }
    }

    /// Drops all updates, and makes watchers read the state.
    fn skip(&mut self) {
        // No update has the number that is left out, so each watcher finds its next one missing.
        self.first = self.end() + 1;
        self.kept.clear();
        self.bytes = 0;
    }
}

/// If something panics before the difference is known, watchers must read the state.
impl<D: Observe> Observer<Causal<D>> for Updates<D> {
    fn has_watchers(&self) -> bool {
        self.watchers.iter().any(|watcher| watcher.strong_count() > 0)
    }

    fn written(&mut self, state: &Causal<D>, delta: &mut Delta<D>, size: usize, keeps_lost: bool) {
        if delta.events().is_empty() {
            return;
        }
        let diff = guarded(self, |_| state.written(delta), Self::skip);
        self.push(true, delta.events().clone(), diff, size);
        if !keeps_lost {
            // The replaced facts were kept for the difference only.
            delta.change.forget();
        }
    }

    fn apply(&mut self, state: &mut Causal<D>, delta: Delta<D>, size: usize) -> Result<bool, ApplyError> {
        // Events that are here already must not be reported a second time.
        let events = delta.events().difference(state.version());
        let applied = guarded(self, |_| state.try_apply_observed(delta), Self::skip);
        let Some(diff) = applied? else { return Ok(false) };
        self.push(false, events, diff, size);
        Ok(true)
    }

    fn complete(&mut self, state: &mut Causal<D>, rest: Rest<Delta<D>>) -> Result<(), Full> {
        let events = rest.seen.difference(state.version());
        let diff = guarded(self, |_| state.complete_observed(rest), Self::skip)?;
        self.push(false, events, diff, STATE_BYTES);
        Ok(())
    }

    fn observe(&mut self, state: &mut Causal<D>, work: &mut dyn FnMut(&mut Causal<D>)) {
        let before = state.version().clone();
        let diff = guarded(self, |_| state.observe(work), Self::skip);
        self.push(false, state.version().difference(&before), diff, STATE_BYTES);
    }
}

impl<D: Observe> Replica<D> {
    /// Returns a [`Watcher`] of the changes from now on.
    pub fn watch(&mut self) -> Watcher<D> {
        let observer = self.observer.get_or_insert_with(|| {
            let (kept, watchers) = (VecDeque::new(), Vec::new());
            Box::new(Updates::<D> { kept, first: 0, bytes: 0, watchers })
        });
        let next = Arc::new(AtomicUsize::new(0));
        if let Some(updates) = (&mut **observer as &mut dyn Any).downcast_mut::<Updates<D>>() {
            // A watcher begins with the next change, and not with those that are kept for others.
            next.store(updates.end(), Ordering::Relaxed);
            updates.watchers.push(Arc::downgrade(&next));
        }
        Watcher { next, data: PhantomData }
    }
}
