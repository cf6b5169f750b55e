//! The work of a replica on [slices](crate::slices), and the order in which it may be done.
//!
//! | to begin | there must be no |
//! |---|---|
//! | a capture | merge or settlement, and no complete state that waits for its join |
//! | staging | other staging, merge or settlement |
//! | a join | capture |
//! | a settlement | other work |
//!
//! A capture waits for nothing once it has begun, so two replicas that send to each other both finish.

use alloc::collections::BTreeSet;
use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::any::Any;

use crate::causality::{Dot, Names, Version};
use crate::codec::{Codec, Columns, Element};
use crate::kernel::{ApplyError, Causal, Change, Delta, DotMap, Root};
use crate::lattice::Crdt;
use crate::slices::{
    Base, Capture, Merge, Settlement, Slice, Spilled, Staged, Unsettled, follows_gap, places_in,
};

/// The backlog of a capture, in slices, from which on writers should wait.
const MAX_BACKLOG_SLICES: usize = 128;
/// The time without progress after which a capture or a transfer is given up, in milliseconds; and
/// the same while other work waits for it.
pub(crate) const IDLE_TIMEOUT: u64 = 30_000;
pub(crate) const BLOCKING_TIMEOUT: u64 = 5_000;

/// The right to continue a capture or a staging. The work is dropped with its claim.
#[derive(Debug)]
pub(crate) struct Claim(Arc<()>);

impl Claim {
    fn new() -> (Self, Weak<()>) {
        let claim = Claim(Arc::new(()));
        let weak = Arc::downgrade(&claim.0);
        (claim, weak)
    }

    /// Returns false once the replica has finished the work, or given it up.
    pub(crate) fn is_valid(&self) -> bool {
        Arc::weak_count(&self.0) > 0
    }
}

/// A key that another replica has changed: see [`Replica::take_merged_keys`](crate::Replica::take_merged_keys).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MergedKey<K> {
    /// The key, which may be gone.
    pub key: K,
    /// The [summary](crate::Replica::summarize_merged_keys) of its value right after the change.
    pub summary: Option<u64>,
}

/// The next slice of a capture.
#[derive(Debug)]
pub(crate) struct Captured {
    pub(crate) slice: Slice,
    /// The live facts that it omits.
    pub(crate) omitted: Vec<Dot>,
    /// The number of keys before its end.
    pub(crate) keys: u64,
    /// True if more saved facts wait than the next slices can take along.
    pub(crate) is_behind: bool,
    /// The cost after which it was cut.
    pub(crate) budget: usize,
}

/// A function that applies a delta.
pub(crate) type Apply<'a, T> = &'a mut dyn FnMut(&mut T, <T as Crdt>::Delta) -> Result<bool, ApplyError>;

/// The part of [`Slices`] that code for any data calls.
pub(crate) trait Slicer<T: Root>: Any + Send + Sync {
    fn is_capturing(&self) -> bool;

    /// Saves the facts that the last transaction has killed, for the captures. Its delta loses them unless
    /// `keeps_lost` is true.
    fn written(&mut self, state: &T, delta: &mut T::Delta, keeps_lost: bool);

    /// Notes the places that a transaction has left to be settled.
    fn index(&mut self, state: &T, delta: &T::Delta);

    /// Prepares for a delta of another replica: merges its places, and saves what it kills.
    fn prepare(&mut self, state: &mut T, delta: &T::Delta);

    /// Applies that delta, by `observed` if the replica has watchers, and notes its keys and places.
    fn apply(
        &mut self,
        state: &mut T,
        delta: T::Delta,
        observed: Option<Apply<'_, T>>,
    ) -> Result<bool, ApplyError>;

    /// Returns true if the places of a delta are merged.
    fn is_merged(&self, delta: &T::Delta) -> bool;

    /// Does the same. Otherwise they are merged next, unless those of another delta are still waited for.
    fn request(&mut self, delta: &T::Delta) -> bool;

    fn is_merging(&self) -> bool;

    /// Returns true if all facts are merged and settled.
    fn is_finished(&self) -> bool;

    /// Merges and settles all facts.
    fn finish(&mut self, state: &mut T);

    /// Finishes, and gives up captures and staged slices.
    fn interrupt(&mut self, state: &mut T);

    /// Begins a settlement. Returns true if it has.
    fn settle(&mut self, state: &mut T, stable: &Version) -> bool;

    /// Begins to stage slices.
    fn stage(&mut self, base: &Base) -> Option<Claim>;

    fn is_staging(&self) -> bool;

    /// Drops the staged slice of a jump from the memory.
    fn spill(&mut self, jump: u64, facts: Arc<dyn Spilled>);

    /// Begins a capture for a receiver.
    fn capture(&mut self, state: &T, base: &Base) -> Option<Claim>;

    /// Returns the next slice, unless the capture is over.
    fn next_slice(&mut self, state: &T, claim: &Claim) -> Option<Captured>;
}

pub(crate) struct Slices<K, S> {
    /// The cost of a step.
    pub(crate) budget: usize,
    /// True if staged slices are not spilled.
    pub(crate) stages_in_memory: bool,
    captures: Vec<Running<DotMap<K, S>>>,
    pub(crate) staged: Option<Claimed<Staged<DotMap<K, S>>>>,
    /// The slices of transfers that were given up. Freeing gigabytes takes many steps.
    abandoned: Vec<Staged<DotMap<K, S>>>,
    /// The same for the saved facts of captures.
    abandoned_captures: Vec<Capture<DotMap<K, S>>>,
    pub(crate) merge: Option<Merge<DotMap<K, S>>>,
    pub(crate) settlement: Option<Settlement>,
    pub(crate) unsettled: Unsettled<K>,
    /// The keys that other replicas have changed, and that are completely merged.
    pub(crate) merged_keys: Vec<MergedKey<K>>,
    pub(crate) summarize: fn(&S) -> Option<u64>,
    /// Those that still have parts to merge.
    unfinished_keys: BTreeSet<K>,
    /// The keys for which a delta waits.
    requested_keys: Vec<K>,
}

type Claimed<T> = (Weak<()>, T);

struct Running<S> {
    claim: Weak<()>,
    capture: Capture<S>,
    /// The time of the first check after the last slice.
    idle_since: Option<u64>,
    /// The backlog halfway through the last slice. Writers may fill it again up to there.
    refill: usize,
}

impl<K: Element + Ord + Clone, S: Columns> Slices<K, S> {
    pub(crate) fn new(budget: usize) -> Self {
        let (captures, staged, abandoned, merged_keys, unfinished_keys, requested_keys) = Default::default();
        Slices {
            budget,
            stages_in_memory: false,
            captures,
            staged,
            abandoned,
            abandoned_captures: Vec::new(),
            merge: None,
            settlement: None,
            unsettled: Unsettled::new(),
            merged_keys,
            summarize: |_| None,
            unfinished_keys,
            requested_keys,
        }
    }

    /// Returns true if all slices of a state have arrived.
    pub(crate) fn is_join_due(&self) -> bool {
        self.staged.as_ref().is_some_and(|(_, staged)| staged.is_complete())
    }

    pub(crate) fn is_staging_for(&self, claim: &Claim) -> bool {
        self.staged.as_ref().is_some_and(|(own, _)| own.as_ptr() == Arc::as_ptr(&claim.0))
    }

    /// Returns true if work that was given up still takes memory.
    pub(crate) fn is_freeing(&self) -> bool {
        !self.abandoned.is_empty() || !self.abandoned_captures.is_empty()
    }

    pub(crate) fn is_backlogged(&self) -> bool {
        let max = MAX_BACKLOG_SLICES * self.budget;
        self.captures.iter().any(|running| running.capture.backlog > running.refill.max(max))
    }

    /// Records that the receiver of a capture was busy with earlier slices at a time.
    pub(crate) fn keep_alive(&mut self, claim: &Claim, at: u64) {
        let running =
            self.captures.iter_mut().filter(|running| running.claim.as_ptr() == Arc::as_ptr(&claim.0));
        running.filter_map(|running| running.idle_since.as_mut()).for_each(|since| *since = at.max(*since));
    }

    /// Drops the work that was abandoned, and the captures whose slices nobody takes.
    pub(crate) fn expire(&mut self, now: u64) {
        let timeout =
            if self.is_backlogged() || self.is_join_due() { BLOCKING_TIMEOUT } else { IDLE_TIMEOUT };
        let expired = self.captures.extract_if(.., |Running { claim, idle_since, .. }| {
            claim.strong_count() == 0 || now.saturating_sub(*idle_since.get_or_insert(now)) >= timeout
        });
        self.abandoned_captures.extend(expired.map(|running| running.capture));
        self.abandoned_captures.retain_mut(|capture| !capture.free_some(self.budget));
        let abandoned = self.staged.take_if(|(claim, _)| claim.strong_count() == 0);
        self.abandoned.extend(abandoned.map(|(_, staged)| staged));
        self.abandoned.retain_mut(|staged| !staged.free_some());
    }

    pub(crate) fn finish_merge(&mut self, state: &mut Causal<DotMap<K, S>>) {
        while self.merge.is_some() {
            self.merge_next(state);
        }
    }

    /// Merges a part for which a delta waits, or else the [next one](Merge::next_part).
    pub(crate) fn merge_next(&mut self, state: &mut Causal<DotMap<K, S>>) {
        let at = self.requested_part().or_else(|| self.merge.as_mut()?.next_part(state));
        at.into_iter().for_each(|at| self.merge_part(state, at));
    }

    fn requested_part(&mut self) -> Option<usize> {
        loop {
            if let Some(at) = self.merge.as_ref()?.part_of(self.requested_keys.last()?) {
                return Some(at);
            }
            self.requested_keys.pop();
        }
    }

    /// Merges a part of the state that was joined, or the beginning of that part.
    pub(crate) fn merge_part(&mut self, state: &mut Causal<DotMap<K, S>>, at: usize) {
        let Some(merge) = &mut self.merge else { return };
        let (mut encoded, bounds) = (Vec::new(), merge.bounds(at));
        merge.step(state, at, self.budget, Some(&mut encoded));
        let mut keys: Vec<K> = encoded.iter().filter_map(|key| K::decode(key).ok()).collect();
        // The keys that were new here come last.
        keys.sort();
        // Only the keys at the ends of the range can have facts in other parts.
        let ends = [keys.pop(), (!keys.is_empty()).then(|| keys.remove(0))];
        self.unfinished_keys.extend(ends.iter().flatten().cloned());
        let finished = bounds.into_iter().chain(ends).flatten().filter(|key| merge.part_of(key).is_none());
        let finished = finished.filter(|key| self.unfinished_keys.remove(key)).chain(keys);
        self.merged_keys.extend(finished.map(|key| MergedKey { key, summary: None }));
        if merge.is_done() {
            self.settlement = merge.settlement(state);
            (self.merge, self.requested_keys) = (None, Vec::new());
        }
    }
}

impl<K, S> Slicer<Causal<DotMap<K, S>>> for Slices<K, S>
where
    K: Element + Ord + Clone + Send + Sync + 'static,
    S: Columns + Send + Sync + 'static,
{
    fn is_capturing(&self) -> bool {
        !self.captures.is_empty()
    }

    fn written(&mut self, state: &Causal<DotMap<K, S>>, delta: &mut Delta<DotMap<K, S>>, keeps_lost: bool) {
        self.captures.iter_mut().for_each(|running| running.capture.save(state, delta, true));
        if !keeps_lost {
            delta.change.forget();
        }
    }

    fn index(&mut self, state: &Causal<DotMap<K, S>>, delta: &Delta<DotMap<K, S>>) {
        self.unsettled.add_own(state, delta);
    }

    fn prepare(&mut self, state: &mut Causal<DotMap<K, S>>, delta: &Delta<DotMap<K, S>>) {
        if !self.is_merged(delta) {
            self.finish_merge(state);
        }
        self.captures.iter_mut().for_each(|running| running.capture.save(state, delta, false));
    }

    fn apply(
        &mut self,
        state: &mut Causal<DotMap<K, S>>,
        delta: Delta<DotMap<K, S>>,
        observed: Option<Apply<'_, Causal<DotMap<K, S>>>>,
    ) -> Result<bool, ApplyError> {
        let events = delta.events().clone();
        let follows_gap = follows_gap(state.version(), &events);
        let mut note = |key: &K, child: &S, places| {
            self.unsettled.add_received(key, child, places, follows_gap);
            self.merged_keys.push(MergedKey { key: key.clone(), summary: (self.summarize)(child) });
        };
        let is_new = if let Some(apply) = observed {
            let changed = delta.change.iter().map(|(key, change)| (key.clone(), places_in::<S>(change)));
            let (changed, nothing): (Vec<_>, S) = (changed.collect(), S::default());
            let is_new = apply(state, delta)?;
            for (key, places) in changed {
                note(&key, state.get(&key).unwrap_or(&nothing), places);
            }
            is_new
        } else {
            // In a large map, a second search for a key would take half as long as the first.
            let applied = state.apply_by(delta, Names::FOR_OTHERS, |map, change, applying| {
                map.apply_each(change, |key, child, change| {
                    let places = places_in::<S>(&change);
                    child.apply(change, applying);
                    note(key, child, places);
                });
            });
            applied?.is_some()
        };
        self.unsettled.add_events(&events);
        Ok(is_new)
    }

    fn is_merged(&self, delta: &Delta<DotMap<K, S>>) -> bool {
        self.merge
            .as_ref()
            .is_none_or(|merge| delta.change.iter().all(|(key, _)| merge.part_of(key).is_none()))
    }

    fn request(&mut self, delta: &Delta<DotMap<K, S>>) -> bool {
        if self.requested_part().is_none()
            && let Some(merge) = &self.merge
        {
            let keys = delta.change.iter().map(|(key, _)| key);
            self.requested_keys.extend(keys.filter(|key| merge.part_of(key).is_some()).cloned());
        }
        self.requested_keys.is_empty()
    }

    fn is_merging(&self) -> bool {
        self.merge.is_some()
    }

    fn is_finished(&self) -> bool {
        self.merge.is_none() && self.settlement.is_none() && !self.unsettled.is_settling()
    }

    fn finish(&mut self, state: &mut Causal<DotMap<K, S>>) {
        self.finish_merge(state);
        self.settlement.take().into_iter().for_each(|mut settlement| _ = settlement.step(state, usize::MAX));
        self.unsettled.step(state, usize::MAX);
    }

    fn interrupt(&mut self, state: &mut Causal<DotMap<K, S>>) {
        self.finish(state);
        self.captures.clear();
        self.staged = None;
    }

    fn settle(&mut self, state: &mut Causal<DotMap<K, S>>, stable: &Version) -> bool {
        if !self.is_finished() || self.is_capturing() || self.is_staging() {
            return false;
        }
        let Some(before) = state.advance_horizon(stable) else { return false };
        if !self.unsettled.begin(state, &before) {
            self.settlement = Some(Settlement::since(before));
        }
        true
    }

    fn stage(&mut self, base: &Base) -> Option<Claim> {
        if !self.is_finished() || self.is_staging() {
            return None;
        }
        let (claim, weak) = Claim::new();
        let abandoned = self.staged.replace((weak, Staged::new(base.clone())));
        self.abandoned.extend(abandoned.map(|(_, staged)| staged));
        Some(claim)
    }

    fn is_staging(&self) -> bool {
        self.staged.as_ref().is_some_and(|(claim, _)| claim.strong_count() > 0)
    }

    fn spill(&mut self, jump: u64, facts: Arc<dyn Spilled>) {
        if let Some((_, staged)) = &mut self.staged {
            staged.spill(jump, facts);
        }
    }

    fn capture(&mut self, state: &Causal<DotMap<K, S>>, base: &Base) -> Option<Claim> {
        if !self.is_finished() || self.is_join_due() {
            return None;
        }
        let (claim, weak) = Claim::new();
        self.captures.push(Running {
            claim: weak,
            capture: Capture::new(state, base),
            idle_since: None,
            refill: 0,
        });
        Some(claim)
    }

    fn next_slice(&mut self, state: &Causal<DotMap<K, S>>, claim: &Claim) -> Option<Captured> {
        let at = self.captures.iter().position(|running| running.claim.as_ptr() == Arc::as_ptr(&claim.0))?;
        let Running { capture, idle_since, refill, .. } = &mut self.captures[at];
        let before = capture.backlog;
        let (slice, omitted) = capture.next_slice(state, self.budget);
        let (keys, is_behind) =
            (capture.keys_done(state), capture.backlog / (MAX_BACKLOG_SLICES / 4) > self.budget);
        (*idle_since, *refill) = (None, before.midpoint(capture.backlog));
        if slice.is_last() {
            self.captures.remove(at);
        }
        Some(Captured { slice, omitted, keys, is_behind, budget: self.budget })
    }
}
